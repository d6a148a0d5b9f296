"""Access to Cargo and Git for the scripts that tests/run calls."""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
# Version 0.1.0. Its public API must keep working, and its files are not linted.
RELEASE = "77d88a9"

Json = dict[str, Any]


def output(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout


def cargo(command: str, *arguments: str) -> list[Json]:
    """Run a Cargo command and return its messages. If it fails, print the errors and exit."""
    line = ["cargo", command, "--quiet", "--features=sim", "--message-format=json", *arguments]
    result = subprocess.run(line, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    messages = [json.loads(line) for line in result.stdout.splitlines() if line.startswith("{")]
    if result.returncode:
        errors = {one["rendered"] for one in diagnostics(messages) if one["level"] == "error"}
        sys.exit("".join(sorted(errors)) + f"cargo {command} failed")
    return messages


def clippy(*targets: str) -> list[Json]:
    """Check targets with clippy. No lint stops the build, since files of the release are exempt."""
    return cargo("clippy", *targets, "--", "--cap-lints=warn")


def diagnostics(messages: list[Json]) -> list[Json]:
    return [message["message"] for message in messages if message["reason"] == "compiler-message"]


def require_history() -> None:
    """Skip the calling step in a source archive or shallow clone that lacks the release commit."""
    if subprocess.run(["git", "cat-file", "-e", RELEASE], cwd=ROOT, capture_output=True, check=False).returncode:
        print(f"SKIPPED: this step needs commit {RELEASE} in the Git history")
        sys.exit(0)
