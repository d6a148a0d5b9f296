"""Lint the files added since the release: clippy for Rust, ruff for Python, and mypy for Python other than tests.

Arguments select Cargo targets; the default is --all-targets.
"""

import os
import subprocess
import sys

from project import RELEASE, ROOT, TARGET, Json, clippy, diagnostics, output, require_history

TOOLS = ["ruff==0.14.0", "mypy==1.18.2"]


def new_files() -> set[str]:
    current = output("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
    released = output("git", "ls-tree", "-z", "-r", "--name-only", RELEASE).split("\0")
    return {path for path in set(current) - set(released) if (ROOT / path).is_file()}


def is_in(span: Json, files: set[str]) -> bool:
    """Return whether a span, or a macro call that produced it, is in one of the files."""
    expansion = span["expansion"]
    return os.path.normpath(span["file_name"]) in files or (expansion is not None and is_in(expansion["span"], files))


def lint_rust(files: set[str], targets: list[str]) -> bool:
    findings = {
        diagnostic["rendered"]
        for diagnostic in diagnostics(clippy(*targets))
        if any(span["is_primary"] and is_in(span, files) for span in diagnostic["spans"])
    }
    print("".join(sorted(findings)) + f"clippy: {len(findings)} warnings in new files", flush=True)
    return not findings


def is_python(path: str) -> bool:
    with open(ROOT / path, "rb") as file:
        first = file.readline(100)
    return path.endswith(".py") or (first.startswith(b"#!") and b"python" in first)


def lint_python(files: list[str]) -> bool:
    environment = TARGET / "lint"
    if not (environment / "bin/pip").exists():
        output(sys.executable, "-m", "venv", str(environment))
    output(str(environment / "bin/pip"), "install", "--quiet", "--disable-pip-version-check", *TOOLS)

    def run(tool: str, *arguments: str) -> bool:
        command = [str(environment / "bin" / tool), *arguments, f"--cache-dir={environment / tool}"]
        return subprocess.run(command, cwd=ROOT, check=False).returncode == 0

    sources = [path for path in files if not path.startswith("tests/") or path.startswith("tests/ci/")]
    return all([run("ruff", "check", *files), run("mypy", "--config-file=tests/ci/mypy.ini", *sources)])


def main() -> int:
    require_history()
    files = new_files()
    results = [lint_rust(files, sys.argv[1:] or ["--all-targets"]), lint_python(sorted(filter(is_python, files)))]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
