#!/usr/bin/python3
"""Usage: with_profile.py PROFILE COMMAND...

Runs a command under a container seccomp profile. A call that the profile does not list kills the process instead of
failing, so that a test notices it.
"""

import json
import os
import sys
from pathlib import Path

import seccomp


def main() -> None:
    rules = seccomp.SyscallFilter(seccomp.KILL_PROCESS)
    for rule in json.loads(Path(sys.argv[1]).read_text())["syscalls"]:
        action = seccomp.ALLOW if rule["action"] == "SCMP_ACT_ALLOW" else seccomp.ERRNO(rule["errnoRet"])
        conditions = []
        for argument in rule.get("args", []):
            operator = getattr(seccomp, argument["op"].removeprefix("SCMP_CMP_"))
            conditions.append(seccomp.Arg(argument["index"], operator, argument["value"], argument.get("valueTwo", 0)))
        for name in rule["names"]:
            rules.add_rule(action, name, *conditions)
    rules.load()
    os.execvp(sys.argv[2], sys.argv[2:])


if __name__ == "__main__":
    main()
