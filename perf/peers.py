"""Starts the peers that perf/compare measures. All of them listen on loopback only."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from abc import ABC, abstractmethod
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from common import FLOOR, LOAD_CORES, ROUTER, ROUTER_CORES, free_port, pinned
from shapes import Setup, Shape

START_SECONDS = 120
# The JSON output of one `ringway load`.
Figures = dict[str, Any]


@dataclass
class Target:
    """A running peer, as `ringway load` reaches it."""

    url: str
    pids: list[int]
    options: list[str] = field(default_factory=list)

    def measure(self, arguments: list[str], timeout: float | None = None) -> Figures:
        """Run one load. Raise SubprocessError if it fails or does not end within `timeout` seconds."""
        command = [ROUTER, "load", "--json", "--quiet", "--bus", self.url, *self.options, *arguments]
        if "--receiver-bus" in self.options:
            # The network may still be withdrawing the previous run's address.
            command += ["--address", f"load.{time.monotonic_ns()}-"]
        if self.pids:
            command += ["--router-pid", ",".join(map(str, self.pids))]
        figures: Figures = json.loads(subprocess.check_output(pinned(LOAD_CORES, command), timeout=timeout))
        return figures


class Peer(ABC):
    @abstractmethod
    def start(self, shape: Shape, stack: ExitStack) -> Target | None:
        """Return a target that lasts as long as `stack`, or None if this peer cannot carry the shape."""


def scratch(stack: ExitStack) -> Path:
    return Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ringway-perf-")))


def serve(command: list[str], port: int, stack: ExitStack, cores: str = ROUTER_CORES) -> int:
    """Run a server until `stack` closes. Return its process id once it listens on `port`."""
    log = scratch(stack) / "log"
    with log.open("w") as file:
        process = subprocess.Popen(pinned(cores, command), stdout=file, stderr=file, start_new_session=True)

    @stack.callback
    def stop() -> None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()

    deadline = time.monotonic() + START_SECONDS
    while process.poll() is None and time.monotonic() < deadline:
        with suppress(OSError), socket.create_connection(("127.0.0.1", port)):
            return process.pid
        time.sleep(0.02)
    sys.exit(f"{' '.join(command)} did not start:\n{log.read_text()}")


def section(entity: str, **attributes: object) -> str:
    return entity + " {\n" + "".join(f"    {key}: {value}\n" for key, value in attributes.items()) + "}\n"


def ssl_profile(directory: Path) -> str:
    """Create a CA and a certificate for localhost, and return the section that uses them."""
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1"
    for arguments in (
        "-subj /CN=ca -keyout ca.key -out ca.pem",
        "-subj /CN=localhost -keyout key.pem -out cert.pem -CA ca.pem -CAkey ca.key"
        " -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE",
    ):
        subprocess.run(f"{request} {arguments}".split(), cwd=directory, check=True, capture_output=True)
    files = {"caCertFile": "ca.pem", "certFile": "cert.pem", "privateKeyFile": "key.pem"}
    return section("sslProfile", name="tls", **{key: directory / name for key, name in files.items()})


def configuration(setup: Setup, number: int, port: int, trunks: list[int]) -> str:
    """Return the file of router `number` in a line. Router n + 1 connects to port `trunks[n]`."""
    common = {"host": "127.0.0.1", "saslMechanisms": "ANONYMOUS"}
    if setup.tls:
        common |= {"host": "localhost", "sslProfile": "tls"}
    threads = {"workerThreads": setup.threads} if setup.threads else {}
    text = section("router", mode="interior" if trunks else "standalone", id=f"R{number}", **threads)
    text += section("log", module="DEFAULT", enable="warning+")
    if setup.multicast:
        text += section("address", prefix="load", distribution="multicast")
    if number < len(trunks):
        text += section("listener", role="inter-router", port=trunks[number], **common)
    if number > 0:
        text += section("connector", role="inter-router", port=trunks[number - 1], **common)
    return text + section("listener", port=port, stripAnnotations="no" if setup.annotations else "both", **common)


@dataclass
class Program(Peer):
    """A router that takes a qdrouterd configuration with -c."""

    path: str
    is_ringway: bool

    def start(self, shape: Shape, stack: ExitStack) -> Target:
        setup, directory = shape.setup, scratch(stack)
        profile = ssl_profile(directory) if setup.tls else ""
        # Several threads need several cores, even if one is the load's.
        lacks_cores = (setup.threads or 1) > 1 and ROUTER_CORES.isdigit()
        cores = f"{ROUTER_CORES},{LOAD_CORES}" if lacks_cores else ROUTER_CORES
        flags = ["--io", "epoll"] if setup.epoll and self.is_ringway else []
        trunks = [free_port() for _ in range(setup.routers - 1)]
        urls, pids = [], []
        for number in range(setup.routers):
            port, file = free_port(), directory / f"{number}.conf"
            file.write_text(profile + configuration(setup, number, port, trunks))
            pids.append(serve([self.path, "-c", str(file), *flags], port, stack, cores))
            urls.append(f"amqps://localhost:{port}" if setup.tls else f"127.0.0.1:{port}")
        options = ["--ssl-trustfile", str(directory / "ca.pem")] if setup.tls else []
        if trunks:
            options += ["--receiver-bus", urls[-1], "--patience", "30"]
        return Target(urls[0], pids, options)


class Relay(Peer):
    """The relay of perf/floor, which copies frames without routing them."""

    def start(self, shape: Shape, stack: ExitStack) -> Target | None:
        if not shape.relay:
            return None
        port = free_port()
        return Target(f"127.0.0.1:{port}", [serve([FLOOR, f"127.0.0.1:{port}"], port, stack)])


@dataclass
class Endpoint(Peer):
    """A peer that is already running, and so can only carry shapes that need no configuration."""

    target: Target

    def start(self, shape: Shape, stack: ExitStack) -> Target | None:
        return self.target if shape.setup in (Setup(), Setup(threads=None)) else None


def start_rabbitmq(program: str, stack: ExitStack) -> Target:
    """Start a private RabbitMQ 4 node with a classic queue for each address of the shapes."""
    directory, port, epmd_port = scratch(stack), free_port(), free_port()
    queue = {"vhost": "/", "durable": True, "auto_delete": False, "arguments": {}}
    definitions = {
        "vhosts": [{"name": "/"}],
        "users": [{"name": "guest", "password": "guest", "tags": []}],
        "permissions": [{"user": "guest", "vhost": "/", "configure": ".*", "read": ".*", "write": ".*"}],
        "queues": [{"name": f"load{number}", **queue} for number in ["", *range(1000)]],
    }
    (directory / "definitions.json").write_text(json.dumps(definitions))
    (directory / "rabbitmq.conf").write_text(
        f"listeners.tcp.default = 127.0.0.1:{port}\ndistribution.listener.interface = 127.0.0.1\n"
        f"load_definitions = {directory}/definitions.json\nlink_max_per_session = 1024\n"
    )
    variables = {
        "HOME": directory,
        "PATH": f"{Path(program).parent}:{os.environ['PATH']}",
        "ERL_EPMD_ADDRESS": "127.0.0.1",
        "ERL_EPMD_PORT": epmd_port,
        "RABBITMQ_NODENAME": "perf@localhost",
        "RABBITMQ_DIST_PORT": free_port(),
        "RABBITMQ_CONFIG_FILE": directory / "rabbitmq.conf",
        "RABBITMQ_ENABLED_PLUGINS_FILE": directory / "plugins",
        "RABBITMQ_MNESIA_BASE": directory,
        "RABBITMQ_LOG_BASE": directory,
        "RABBITMQ_PID_FILE": directory / "pid",
    }
    environment = ["env", *(f"{name}={value}" for name, value in variables.items())]
    # Otherwise Erlang starts its port mapper as a daemon, which would outlive the run.
    serve([*environment, "epmd"], epmd_port, stack)
    serve([*environment, program], port, stack)
    url = f"amqp://guest:guest@127.0.0.1:{port}//queues/load"
    return Target(url, [int((directory / "pid").read_text())])


def parse(text: str, stack: ExitStack) -> tuple[str, Peer]:
    """Return the name and the peer for a PEER argument of perf/compare."""
    name, _, value = text.partition("=")
    if name.startswith("ringway") and ":" not in value:
        return (text if name == "ringway" else name), Program(value or ROUTER, is_ringway=True)
    if text == "relay":
        return name, Relay()
    if text == "rabbitmq":
        pids = subprocess.run(["pgrep", "-o", "beam.smp"], capture_output=True, text=True, check=False).stdout.split()
        return name, Endpoint(Target("amqp://guest:guest@127.0.0.1:5672//queue/load", list(map(int, pids))))
    if program := shutil.which(value or name):
        if Path(program).name == "rabbitmq-server":
            return name, Endpoint(start_rabbitmq(program, stack))
        return name, Program(program, is_ringway=False)
    if not value or value.startswith(("/", ".")):
        sys.exit(f"{text}: no such program; see perf/compare -h")
    url, *pids = value.split(",")
    return name, Endpoint(Target(url, list(map(int, pids))))


def start_all(peers: dict[str, Peer], shape: Shape, stack: ExitStack) -> dict[str, Target]:
    """Start the peers that can carry `shape`."""
    return {name: target for name, peer in peers.items() if (target := peer.start(shape, stack))}
