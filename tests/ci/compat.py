"""Check that programs written against the release still compile.

Type-checks the release's benches and example against the current library, then compares the two public APIs.
Both reuse the metadata that clippy produced, so no dependency is compiled again.
"""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from api import Api
from project import RELEASE, ROOT, clippy, output, require_history

PROGRAMS = [
    "benches/copy.rs",
    "benches/instructions/main.rs",
    "benches/rooms.rs",
    "benches/wire.rs",
    "perf/floor/main.rs",
]


def libraries() -> dict[str, Path]:
    """Return the metadata files of this crate and its direct dependencies, by crate name."""
    host = output("rustc", "--print=host-tuple").strip()
    graph = json.loads(output("cargo", "metadata", "--format-version=1", f"--filter-platform={host}"))["resolve"]
    root = next(node for node in graph["nodes"] if node["id"] == graph["root"])
    names = {dependency["pkg"]: dependency["name"] for dependency in root["deps"]} | {root["id"]: "ringway"}
    return {
        names[message["package_id"]]: Path(message["filenames"][0])
        for message in clippy("--bench=copy")
        if message["reason"] == "compiler-artifact"
        and message["package_id"] in names
        and {"lib", "rlib"} & set(message["target"]["kind"])
        and message["filenames"][0].endswith(".rmeta")
    }


def compile_with(externs: dict[str, Path], tool: str, tree: Path, *arguments: str) -> None:
    command = [tool, "--edition=2021", "--cap-lints=allow", '--cfg=feature="sim"', *arguments]
    command += [f"-Ldependency={directory}" for directory in {path.parent for path in externs.values()}]
    command += [f"--extern={name}={path}" for name, path in externs.items()]
    variables = {"CARGO_MANIFEST_DIR": str(tree), "CARGO_PKG_NAME": "ringway", "CARGO_PKG_VERSION": "0.0.0"}
    # rustdoc's JSON output is not stable yet.
    variables["RUSTC_BOOTSTRAP"] = "1"
    if subprocess.run(command, cwd=tree, env=os.environ | variables, check=False).returncode:
        sys.exit(f"{tool} {arguments[0]} failed")


def read_api(externs: dict[str, Path], tree: Path, scratch: Path) -> Api:
    options = ["--crate-name=ringway", "-Zunstable-options", "--output-format=json", "--document-hidden-items"]
    compile_with(externs, "rustdoc", tree, "src/lib.rs", *options, f"--out-dir={scratch}")
    return Api(json.loads((scratch / "ringway.json").read_text()))


def main() -> int:
    require_history()
    externs = libraries()
    with tempfile.TemporaryDirectory() as directory:
        tree = Path(directory)
        output("git", "archive", f"--output={tree / 'release.tar'}", RELEASE)
        output("tar", "-xf", str(tree / "release.tar"), "-C", directory)
        for program in PROGRAMS:
            compile_with(externs, "rustc", tree, program, "--emit=metadata")
        del externs["ringway"]
        released = read_api(externs, tree, tree)
        findings = read_api(externs, ROOT, tree).breaks(released)
    for finding in findings:
        print(finding)
    print(f"{len(PROGRAMS)} programs of {RELEASE} compile; {len(findings)} of {len(released.signatures)} API items broke")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
