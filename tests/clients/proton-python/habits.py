"""Client habits that depend on flow control. Usage: habits.py HOST:PORT CASE"""

import sys

from proton import Delivery, Event, Message
from proton.handlers import MessagingHandler
from proton.reactor import AtMostOnce, Container
from proton.utils import BlockingConnection, LinkDetached

URL = sys.argv[1]


def connect() -> BlockingConnection:
    return BlockingConnection(URL, timeout=30)


def stalled_caller() -> None:
    """A server replies over one anonymous link to a caller that stalls and to one that does not."""
    for replies, size in [(300, 100), (30, 200_000), (1, 6_000_000)]:
        client = connect()
        stalled, healthy = (client.create_receiver(None, dynamic=True, name=name) for name in "ab")
        server = client.create_sender(None, options=AtMostOnce())
        for receiver, count, body in [(stalled, replies, bytes(size)), (healthy, 20, b"")]:
            for number in range(count):
                server.link.send(Message(address=receiver.remote_source.address, id=number, body=body))
        assert [healthy.receive().id for _ in range(20)] == list(range(20))
        assert [stalled.receive().id for _ in range(replies)] == list(range(replies))
        client.close()


class CreditAfterDrain(MessagingHandler):
    """The sender ignores the drain flag and sends one message per on_sendable."""

    def __init__(self) -> None:
        super().__init__(prefetch=0)
        self.to_send, self.received, self.is_drained = 10, 0, False

    def on_start(self, event: Event) -> None:
        self.receiver = event.container.create_receiver(f"{URL}/drained")
        event.container.create_sender(f"{URL}/drained", options=AtMostOnce())
        self.receiver.flow(10)

    def on_sendable(self, event: Event) -> None:
        if self.to_send:
            self.to_send -= 1
            event.sender.send(Message())

    def on_link_flow(self, event: Event) -> None:
        if event.link.is_receiver and self.received == 10 and not event.link.credit and not self.is_drained:
            self.is_drained, self.to_send = True, 10
            self.receiver.drain_mode = False
            self.receiver.flow(10)

    def on_message(self, event: Event) -> None:
        self.received += 1
        if self.received == 10:
            self.receiver.drain(20)
        elif self.received == 20:
            event.container.stop()


def credit_after_drain() -> None:
    handler = CreditAfterDrain()
    Container(handler).run()
    assert handler.received == 20


def first_credit() -> None:
    """Prints the first credit of a sender to each of three addresses, whose consumers have credit 10."""
    client = connect()
    for address in ["plain", "multicast", "shared"]:
        receiver = client.create_receiver(address)
        receiver.flow(10)
        sender = client.create_sender(address)
        client.wait(lambda sender=sender: sender.credit > 1)
        print(sender.credit, end=" ")
        receiver.close()


def silent_subscriber() -> None:
    """Prints what becomes of a subscriber that gives no credit."""
    silent, publisher = connect(), connect()
    receiver = silent.create_receiver("multicast")
    reader = publisher.create_receiver("multicast", credit=10, options=AtMostOnce())
    sender = publisher.create_sender("multicast")
    assert sender.send(Message(body=1)).remote_state == Delivery.ACCEPTED
    assert reader.receive().body == 1
    try:
        silent.create_sender("multicast")
        receiver.close()
        print("attached")
    except LinkDetached as error:
        print(error.condition)


globals()[sys.argv[2]]()
