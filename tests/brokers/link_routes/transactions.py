"""usage: transactions.py CLIENT_PORT BROKER_PORT COUNT

A small transactional broker and its client, each connected to a router. Every transaction accepts one message, sends
two, and is discharged at once, without waiting for outcomes. Every third one is rolled back.
"""

import sys

from proton import Delivery, Described, Event, Message, Terminus, ulong
from proton.handlers import MessagingHandler, TransactionHandler
from proton.reactor import Container

DECLARED, TRANSACTIONAL_STATE = 0x33, 0x34


class Broker(MessagingHandler):
    def __init__(self) -> None:
        super().__init__(auto_accept=False, auto_settle=False)
        self.open: dict[bytes, list[str]] = {}
        self.committed: list[list[str]] = []
        self.rolled_back: list[list[str]] = []
        self.sent = 0

    def on_link_opening(self, event: Event) -> None:
        event.link.source.copy(event.link.remote_source)
        event.link.target.copy(event.link.remote_target)

    def on_sendable(self, event: Event) -> None:
        while event.sender.credit:
            event.sender.send(Message(body=self.sent), tag=str(self.sent))
            self.sent += 1

    def on_delivery(self, event: Event) -> None:
        if event.link.is_sender and event.delivery.remote.type == TRANSACTIONAL_STATE:
            self.open[event.delivery.remote.data[0]].append(f"accept {event.delivery.tag}")
            event.delivery.settle()

    def on_message(self, event: Event) -> None:
        delivery, body = event.delivery, event.message.body
        if event.link.remote_target.type != Terminus.COORDINATOR:
            transaction = delivery.remote.data[0]
            self.open[transaction].append(body)
            delivery.local.data = [transaction, Described(ulong(0x24), [])]
            delivery.update(TRANSACTIONAL_STATE)
        elif body.descriptor == "amqp:declare:list":
            transaction = b"txn-%d" % (len(self.committed) + len(self.rolled_back))
            self.open[transaction] = []
            delivery.local.data = [transaction]
            delivery.update(DECLARED)
        else:
            transaction, failed = body.value
            (self.rolled_back if failed else self.committed).append(sorted(self.open.pop(transaction)))
            delivery.update(Delivery.ACCEPTED)
        delivery.settle()


class Client(MessagingHandler, TransactionHandler):
    def __init__(self, container: Container, port: str, count: int) -> None:
        super().__init__(prefetch=0, auto_accept=False)
        self.container, self.port, self.count, self.done = container, port, count, 0
        self.connect()

    def connect(self) -> None:
        self.connection = self.container.connect(f"127.0.0.1:{self.port}", handler=self, reconnect=False)
        self.sender = self.container.create_sender(self.connection, "queue.out")
        self.receiver = self.container.create_receiver(self.connection, "queue.in")
        self.container.declare_transaction(self.connection, handler=self)
        self.retry = self.container.schedule(2, Retry(self))
        self.refused = False

    def on_link_error(self, event: Event) -> None:
        assert event.link.remote_condition.name == "qd:no-route-to-dest", event.link.remote_condition
        self.refused = True

    def on_transaction_declared(self, event: Event) -> None:
        if not self.refused and event.connection == self.connection:
            self.retry.cancel()
            self.transaction = event.transaction
            self.receiver.flow(1)

    def on_message(self, event: Event) -> None:
        self.transaction.update(event.delivery, Delivery.ACCEPTED)

    def on_settled(self, event: Event) -> None:
        # Proton writes dispositions after transfers, so the discharge has to wait until the acceptance is out.
        if event.link != self.receiver:
            return
        event.delivery.settle()
        for part in "ab":
            self.transaction.send(self.sender, Message(body=f"send {self.done}{part}"))
        self.transaction.discharge(self.done % 3 == 0)

    def on_transaction_committed(self, _event: Event) -> None:
        self.done += 1
        if self.done < self.count:
            self.container.declare_transaction(self.connection, handler=self)
        else:
            self.container.stop()

    on_transaction_aborted = on_transaction_committed


class Retry:
    """Starts again while the routes have not reached the client's router."""

    def __init__(self, client: Client) -> None:
        self.client = client

    def on_timer_task(self, _event: Event) -> None:
        self.client.connection.close()
        self.client.connect()


class Deadline:
    def on_timer_task(self, _event: Event) -> None:
        raise TimeoutError


def main() -> None:
    client_port, broker_port, count = sys.argv[1], sys.argv[2], int(sys.argv[3])
    container, broker = Container(), Broker()
    container.container_id = "broker"
    container.connect(f"127.0.0.1:{broker_port}", handler=broker, reconnect=False)
    Client(container, client_port, count)
    container.schedule(300, Deadline())
    container.run()
    work = [[f"accept {n}", f"send {n}a", f"send {n}b"] for n in range(count)]
    assert broker.rolled_back == work[::3]
    assert broker.committed == [one for n, one in enumerate(work) if n % 3]
    print(f"{len(broker.committed)} committed, {len(broker.rolled_back)} rolled back")


if __name__ == "__main__":
    main()
