#!/usr/bin/python3
"""Back up a multicast address until its alert fires, then let it recover.

    examples/alert.py [HOST:PORT]

Needs python3-qpid-proton and a router with the configuration from docs/getting-started.md.
"""

import sys

from proton import Delivery, Event, Message
from proton.handlers import MessagingHandler
from proton.reactor import Container

ADDRESS = "news"
MESSAGES = 5
SUBSCRIBERS = 2
TIMEOUT_SECONDS = 20


class Alert(MessagingHandler):
    def __init__(self, url: str) -> None:
        super().__init__(auto_accept=False)
        self.url = url
        self.sent = 0
        self.accepted = 0
        self.events = 0
        self.copies: list[Delivery] = []

    def on_start(self, event: Event) -> None:
        self.timer = event.container.schedule(TIMEOUT_SECONDS, self)
        connection = event.container.connect(self.url)
        for number in range(SUBSCRIBERS):
            event.container.create_receiver(connection, ADDRESS, name=f"subscriber-{number}")
        self.alerts = event.container.create_receiver(connection, "$events.threshold")

    def on_link_opened(self, event: Event) -> None:
        if event.link == self.alerts:
            event.container.create_sender(event.connection, ADDRESS)

    def on_sendable(self, event: Event) -> None:
        while event.sender.credit and self.sent < MESSAGES:
            self.sent += 1
            event.sender.send(Message(body=f"headline {self.sent}"))

    def on_message(self, event: Event) -> None:
        if event.receiver == self.alerts:
            body = event.message.body
            print(f"{body['event']}: {body['address']} has {int(body['depthMessages'])} deliveries outstanding")
            self.accept(event.delivery)
            self.events += 1
        else:
            self.copies.append(event.delivery)
        if self.events == 1 and len(self.copies) == MESSAGES * SUBSCRIBERS:
            for delivery in self.copies:
                self.accept(delivery)
        self.close_if_done(event)

    def on_accepted(self, event: Event) -> None:
        self.accepted += 1
        self.close_if_done(event)

    def close_if_done(self, event: Event) -> None:
        if self.events == 2 and self.accepted == MESSAGES:
            print(f"{self.accepted} messages accepted, {len(self.copies)} copies received")
            self.timer.cancel()
            event.connection.close()

    def on_timer_task(self, event: Event) -> None:
        sys.exit(f"no alert: is '{ADDRESS}' a multicast address with alertCountUp: {MESSAGES * SUBSCRIBERS}?")

    def on_transport_error(self, event: Event) -> None:
        sys.exit(f"no router at {self.url}: {event.transport.condition.description}")


if __name__ == "__main__":
    Container(Alert(sys.argv[1] if len(sys.argv) > 1 else "127.0.0.1:5672")).run()
