"""Runs a directory of router configurations on free loopback ports."""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
TIMEOUT_SECONDS = 60
PORT = re.compile(r"(?<=port: )\d+")


def find_ringway() -> str:
    """Return $RINGWAY, or else this clone's release build, or else the installed program."""
    for candidate in (os.environ.get("RINGWAY", ""), HERE.parents[1] / "target/release/ringway", "ringway"):
        if found := shutil.which(candidate):
            return str(Path(found).resolve())
    sys.exit("ringway not found: run `cargo build --release` or set RINGWAY")


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting until {what}")
        time.sleep(0.05)


class Routers(ExitStack):
    """Stops its processes and removes its temporary directory on exit."""

    def __init__(self) -> None:
        super().__init__()
        self.program = find_ringway()
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="ringway-example-")))
        self.processes: dict[str, subprocess.Popen[str]] = {}
        self.urls: dict[str, str] = {}
        self._ports: dict[str, str] = {}

    def start(self, example: str) -> None:
        for source in sorted((HERE / example).glob("*.conf")):
            self._start_router(source.stem, PORT.sub(self._free_port, source.read_text()))

    def spawn(self, *arguments: str) -> subprocess.Popen[str]:
        process = subprocess.Popen([self.program, *arguments], cwd=self.directory, stdout=subprocess.PIPE, text=True)
        self.enter_context(process)
        self.callback(process.kill)
        return process

    def stat(self, name: str, *arguments: str) -> str:
        command = [self.program, "stat", "--timeout", str(TIMEOUT_SECONDS), "--bus", self.urls[name], *arguments]
        return subprocess.check_output(command, text=True)

    def entities(self, name: str, option: str) -> list[dict[str, Any]]:
        return list(json.loads(self.stat(name, option, "--json")))

    def _start_router(self, name: str, configuration: str) -> None:
        log = self.directory / f"{name}.log"
        log.touch()
        logging = f"log {{\nmodule: DEFAULT\noutputFile: {log}\n}}\n"
        (self.directory / f"{name}.conf").write_text(configuration + logging)
        self.urls[name] = f"127.0.0.1:{PORT.findall(configuration)[0]}"
        process = self.processes[name] = self.spawn("-c", f"{name}.conf", "--shards", "1", "--pin", "off")
        wait_until(f"{name} starts", lambda: "Operational" in log.read_text() or process.poll() is not None)
        if process.poll() is not None:
            sys.exit(f"{name} did not start")
        for place in re.findall(r"Listening for HTTP on (\S+)", log.read_text()):
            print(f"Console: http://{place}/console/", file=sys.stderr)

    def _free_port(self, written: re.Match[str]) -> str:
        if written[0] not in self._ports:
            # While this socket is bound, the kernel gives the port to nobody else. A router can still listen on it.
            reservation = self.enter_context(socket.socket())
            reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            reservation.bind(("127.0.0.1", 0))
            self._ports[written[0]] = str(reservation.getsockname()[1])
        return self._ports[written[0]]
