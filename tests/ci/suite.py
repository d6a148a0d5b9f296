"""Build the test binaries and run each test in its own process.

Many tests mostly wait, so further ones start while a core is idle. A test's name is BINARY::MODULE::FUNCTION, with
@VARIANT appended when it is repeated under other settings. Patterns are regular expressions on that name.
"""

import argparse
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter, deque
from dataclasses import dataclass

from project import ROOT, TARGET, Json, cargo, output

CLIENTS = r"^system::(cases_(delivery|link|session)|clients_(distribution|events|interop))::"
# Variant: the tests to repeat, and the command to run them under.
VARIANTS = {
    "two-shards": (CLIENTS, ["env", "RINGWAY_TEST_SHARDS=2"]),
    "busy-poll": (CLIENTS, ["env", "RINGWAY_TEST_BUSY_POLL=100"]),
    "epoll": (
        rf"{CLIENTS}|^(security|network)::(?!forwarding::|convergence::)|^ringway::shard::tests::(sockets|several)::",
        ["tests/without-io-uring", "env", "RINGWAY_TEST_SHARDS=2"],
    ),
}
# These compare rates or depend on scheduling, so nothing runs beside them.
EXCLUSIVE = r"^(allocation|stress::(hostile|clients_credit)|system::load|ringway::shard::tests)::|^stress::.*soak"
EXCLUSIVE += r"|^system::clients_management::(ten_thousand|all_rows)|^ringway::.*costs_the_same"
EXCLUSIVE += r"|^network::pipelined_requests::|^stress::management_scale::reading|^system::cli::it_starts_fast"
NOT_QUICK = r"^(allocation|credit_sim|deploy|heap|instructions|simulation|stress|system::load)::|@"

CORES = len(os.sched_getaffinity(0))
TIMEOUT_SECONDS = 600
POLL_SECONDS = 0.005
# How often the CPU's idle time is sampled, and so how often an extra test can start.
SAMPLE_SECONDS = 0.1


@dataclass
class Test:
    name: str
    command: list[str]


class Process:
    """A running test, in a process group of its own so that its routers end with it."""

    def __init__(self, test: Test) -> None:
        self.name = test.name
        self.started = time.monotonic()
        self._log = tempfile.TemporaryFile("w+", errors="replace")
        self._child = subprocess.Popen(
            test.command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=self._log, stderr=self._log, start_new_session=True
        )

    def is_over(self) -> bool:
        # WNOWAIT keeps the process id reserved until `finish` has signalled the group.
        exited = os.waitid(os.P_PID, self._child.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        return exited is not None or time.monotonic() - self.started > TIMEOUT_SECONDS

    def finish(self) -> tuple[str, str]:
        """End the process group. Return the verdict and the test's output."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._child.pid, signal.SIGKILL)
        code = self._child.wait()
        with self._log:
            self._log.seek(0)
            text = self._log.read()
        if code != 0 or "test result: ok. 1 passed" not in text:
            return "failed", f"{text}exit status {code}\n"
        if reason := re.search(r"^skipped\b.*\n", text, re.IGNORECASE | re.MULTILINE):
            return "skipped", reason[0]
        return "passed", ""


def idle_seconds() -> float:
    """Return the total idle time of the cores that this process may use."""
    cores = {f"cpu{core}" for core in os.sched_getaffinity(0)}
    with open("/proc/stat") as file:
        ticks = sum(int(row[4]) + int(row[5]) for row in map(str.split, file) if row[0] in cores)
    return ticks / os.sysconf("SC_CLK_TCK")


def run(tests: list[Test], least: int, most: int) -> list[tuple[float, str, str]]:
    """Run `least` tests at a time, and up to `most` while the CPU is idle. Return seconds, verdict and name of each."""
    waiting = deque(tests)
    running: list[Process] = []
    results = []
    limit, sampled, idle = least, time.monotonic(), idle_seconds()
    try:
        while waiting or running:
            if (elapsed := time.monotonic() - sampled) >= SAMPLE_SECONDS:
                before, idle, sampled = idle, idle_seconds(), time.monotonic()
                limit = min(most, max(least, limit + (1 if (idle - before) / elapsed > 0.5 else -1)))
            while waiting and len(running) < limit:
                running.append(Process(waiting.popleft()))
            time.sleep(POLL_SECONDS)
            for process in [process for process in running if process.is_over()]:
                running.remove(process)
                verdict, text = process.finish()
                seconds = time.monotonic() - process.started
                results.append((seconds, verdict, process.name))
                if verdict != "passed" or seconds >= 10:
                    print(f"{verdict.upper()} {process.name} ({seconds:.0f} s)\n{text}", end="", flush=True)
    finally:
        for process in running:
            process.finish()
    return results


def list_tests(binary: str, program: str) -> list[Test]:
    def names(*options: str) -> set[str]:
        return set(re.findall(r"^(.*): test$", output(program, "--list", *options), re.MULTILINE))

    options = ["--exact", "--nocapture", "--quiet"]
    tests = [Test(f"{binary}::{name}", [program, *options, name]) for name in sorted(names() - names("--ignored"))]
    return tests + [
        Test(f"{test.name}@{variant}", wrapper + test.command)
        for variant, (pattern, wrapper) in VARIANTS.items()
        for test in tests
        if re.search(pattern, test.name)
    ]


def compile_targets(profile: str, command: str, *arguments: str) -> list[Json]:
    if profile == "release-fast":
        os.environ["RUSTC_WORKSPACE_WRAPPER"] = str(ROOT / "tests/ci/rustc-wrapper")
    messages = cargo(command, f"--profile={profile}", *arguments)
    os.environ.pop("RUSTC_WORKSPACE_WRAPPER", None)
    return messages


def build(profile: str, binaries: list[str]) -> list[Test]:
    targets = ["--lib" if binary == "ringway" else f"--test={binary}" for binary in binaries]
    messages = compile_targets(profile, "test", "--no-run", *targets)
    programs = {
        message["target"]["name"]: message["executable"]
        for message in messages
        if message.get("executable") and message["profile"]["test"]
    }
    # Reversed, `system` and `stress` come early, and short tests fill the time that theirs spend waiting.
    return [test for binary in sorted(programs, reverse=True) for test in list_tests(binary, programs[binary])]


def with_jitter(tests: list[Test], profile: str) -> list[Test]:
    """Return the tests that do not measure time, set up to run with random delays."""
    messages = compile_targets(profile, "build", "--example=jitter")
    library = next(file for message in messages for file in message.get("filenames", []) if "libjitter" in file)
    wrapper = ["env", f"LD_PRELOAD={library}"]
    return [Test(test.name, wrapper + test.command) for test in tests if not re.search(EXCLUSIVE, test.name)]


def set_environment() -> None:
    """Set the variables that the tests rely on."""
    os.environ.setdefault("PROPTEST_RNG_SEED", "30")
    os.environ["CARGO_MANIFEST_DIR"] = str(ROOT)
    # Some tests build crates. Without this, rustup would obey a dependency's own rust-toolchain file.
    if shutil.which("rustup"):
        os.environ["RUSTUP_TOOLCHAIN"] = output("rustup", "show", "active-toolchain").split()[0]


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/run test", description=__doc__)
    parser.add_argument("pattern", nargs="?", default="", help="run only the tests that match")
    parser.add_argument("--binary", action="append", help="build only this test binary (ringway: the unit tests)")
    parser.add_argument("--profile", default="release-fast", help="the Cargo profile")
    parser.add_argument("--quick", action="store_true", help="leave out load tests, simulations and variants")
    parser.add_argument("--repeat", type=int, default=1, help="run each test this often; every run must pass")
    parser.add_argument("--jitter", action="store_true", help="delay threads at random, to expose races")
    parser.add_argument("--no-run", action="store_true", help="only build")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    tests = build(options.profile, options.binary or ["ringway", "*"])
    if options.no_run:
        return 0
    tests = [test for test in tests if re.search(options.pattern, test.name)]
    tests = [test for test in tests if not (options.quick and re.search(NOT_QUICK, test.name))]
    if options.jitter:
        tests = with_jitter(tests, options.profile)
    tests *= options.repeat
    set_environment()
    results = run([test for test in tests if not re.search(EXCLUSIVE, test.name)], CORES, 6 * CORES)
    results += run([test for test in tests if re.search(EXCLUSIVE, test.name)], 1, 1)

    lines = [f"{seconds:6.1f} {verdict} {name}\n" for seconds, verdict, name in sorted(results, reverse=True)]
    (TARGET / "test-times.txt").write_text("".join(lines))
    counts = Counter(verdict for _, verdict, _ in results)
    print(f"{counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped")
    return 0 if results and not counts["failed"] else 1


if __name__ == "__main__":
    sys.exit(main())
