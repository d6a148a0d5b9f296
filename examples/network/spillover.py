#!/usr/bin/python3
"""Start three routers in a line, and show work spilling over from a local consumer to a remote one.

Needs python3-qpid-proton. The routers' configurations are in spillover/.
"""

import argparse
from contextlib import suppress
from itertools import cycle

from proton import Message, Timeout
from proton.utils import BlockingConnection
from routers import TIMEOUT_SECONDS, Routers, wait_until

ADDRESS = "work"
CREDIT = 100
BATCHES = 4
BATCH_SIZE = 10


def connect(routers: Routers, name: str) -> BlockingConnection:
    connection = BlockingConnection(routers.urls[name], timeout=TIMEOUT_SECONDS)
    routers.callback(connection.close)
    return connection


def figure(routers: Routers, name: str, attribute: str) -> int:
    return sum(row[attribute] for row in routers.entities(name, "--address") if row["name"] == f"M0{ADDRESS}")


def show_distribution(routers: Routers, sent: int) -> None:
    def held() -> list[int]:
        return [figure(routers, name, "deliveriesEgress") for name in ("west", "east")]

    wait_until("the jobs have arrived", lambda: sum(held()) == sent)
    local, remote = held()
    print(f"{sent} jobs: {local} at west, {remote} at east")


def stay(*connections: BlockingConnection) -> None:
    """Keep the connections alive until Ctrl-C."""
    print("Press Ctrl-C to stop")
    with suppress(KeyboardInterrupt):
        for connection in cycle(connections):
            with suppress(Timeout):
                connection.wait(lambda: False, timeout=0.5)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--stay", action="store_true", help="keep running, so that the console can be opened")
    options = parser.parse_args()
    with Routers() as routers:
        routers.start("spillover")
        west, east = connect(routers, "west"), connect(routers, "east")
        consumers = [connection.create_receiver(ADDRESS, credit=CREDIT) for connection in (west, east)]
        wait_until("west knows the remote consumer", lambda: figure(routers, "west", "remoteCount"))
        route = next(node for node in routers.entities("west", "--nodes") if node["id"] == "east")
        print(f"west reaches east through {route['nextHop']} at cost {route['cost']}")
        print(f"{len(consumers)} consumers take jobs and finish none")

        sender = west.create_sender(ADDRESS, name="jobs").link
        wait_until("west knows the remote credit", lambda: figure(routers, "west", "remoteOutCapacity") == CREDIT)
        for batch in range(1, BATCHES + 1):
            for _ in range(BATCH_SIZE):
                sender.send(Message(body="job"))
            west.wait(lambda: sender.queued == 0 and west.conn.transport.pending() == 0)
            show_distribution(routers, batch * BATCH_SIZE)
        if options.stay:
            stay(west, east)


if __name__ == "__main__":
    main()
