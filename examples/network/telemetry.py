#!/usr/bin/python3
"""Multicast telemetry from two edge routers over mutual TLS, then kill the interior router that one of them uses.

Needs openssl. The routers' configurations are in telemetry/.
"""

import argparse
import json
import subprocess
import sys
from pathlib import Path

from routers import TIMEOUT_SECONDS, Routers, wait_until

EDGES = ("node-1", "node-2")
RECEIVERS = 3


def create_certificates(directory: Path) -> None:
    issued = "-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1"
    for name, options in (("ca", ""), ("site", issued), ("node", issued)):
        key = f"-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout {name}.key"
        command = f"openssl req -x509 -days 1 -subj /CN={name} -out {name}.pem {key} {options}"
        subprocess.run(command.split(), cwd=directory, check=True, capture_output=True)


def active_uplink(routers: Routers, edge: str) -> str:
    return next((uplink["container"] for uplink in routers.entities(edge, "--edge") if uplink["active"]), "")


def start_load(routers: Routers, stage: str, rate: int, seconds: int) -> list[subprocess.Popen[str]]:
    """Start one sender on each edge, with its receivers on the collector."""
    receivers = f"--receiver-bus {routers.urls['collector']} --receivers {RECEIVERS} --copies {RECEIVERS}"
    pace = f"--rate {rate // len(EDGES)} --count {rate * seconds // len(EDGES)}"
    if stage == "steady":
        # Every message must arrive, however slow the machine is.
        pace += f" --patience {TIMEOUT_SECONDS}"
    shape = f"load --json --quiet --senders 1 --body 1000 {receivers} {pace}".split()
    return [routers.spawn(*shape, "--bus", f"{routers.urls[edge]}/collectd/{stage}/{edge}") for edge in EDGES]


def finish_load(loads: list[subprocess.Popen[str]]) -> int:
    """Print the totals and return the number of messages that were not accepted."""
    results = [json.loads(load.communicate()[0]) for load in loads]
    sent, received, rate = (sum(one[name] for one in results) for name in ("sent", "received", "messages_per_second"))
    accepted = sum(one["outcomes"]["accepted"] for one in results)
    returned = sum(one["outcomes"]["released"] + one["outcomes"]["modified"] for one in results)
    print(f"  {sent} sent, {accepted} accepted, {returned} returned to the sender")
    print(f"  {received} copies received, {rate / RECEIVERS:.0f} messages per second")
    if accepted + returned != sent or received < RECEIVERS * accepted:
        sys.exit("messages were lost")
    return int(returned)


def delivered(routers: Routers, stage: str) -> int:
    key = f"M0collectd/{stage}/{EDGES[0]}"
    return sum(row["deliveriesEgress"] for row in routers.entities("collector", "--address") if row["name"] == key)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rate", type=int, default=20_000, help="messages of 1 kB per second, from both edges")
    parser.add_argument("--seconds", type=int, default=5, help="length of each stage")
    options = parser.parse_args()
    with Routers() as routers:
        create_certificates(routers.directory)
        routers.start("telemetry")
        wait_until("all uplinks are open", lambda: all(routers.entities(edge, "--edge")[1:] for edge in EDGES))
        print(routers.stat(EDGES[0], "--edge"))

        print("Steady load")
        if finish_load(start_load(routers, "steady", options.rate, options.seconds)):
            sys.exit("messages were returned although nothing failed")

        loads = start_load(routers, "failover", options.rate, options.seconds)
        wait_until("messages flow", lambda: delivered(routers, "failover") or loads[0].poll() is not None)
        victim = active_uplink(routers, EDGES[0])
        print(f"Killing {victim} under load")
        routers.processes[victim].kill()
        finish_load(loads)
        for edge in EDGES:
            print(f"{edge} now uses {active_uplink(routers, edge)}")
        print("Nothing accepted was lost")


if __name__ == "__main__":
    main()
