"""The traffic shapes that perf/compare measures."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Setup:
    """The routers that a shape needs. Senders connect to the first of the line, and receivers to the last."""

    routers: int = 1
    # None leaves the number to the router.
    threads: int | None = 1
    # On every connection, those of clients included.
    tls: bool = False
    annotations: bool = False
    multicast: bool = False
    # Applies only to Ringway.
    epoll: bool = False


@dataclass(frozen=True)
class Shape:
    title: str
    # Arguments of `ringway load`.
    load: str = ""
    setup: Setup = Setup()
    # Whether the relay of perf/floor can carry it.
    relay: bool = False


SHAPES = {
    "pair": Shape("One pair", relay=True),
    "epoll": Shape("One pair, epoll", setup=Setup(epoll=True)),
    "fan-in": Shape("64 senders, one receiver", "--senders 64 --receivers 1"),
    "fan-in-wide": Shape("64 senders, credit 10,000", "--senders 64 --receivers 1 --credit 10000"),
    "multicast": Shape("Multicast to 8, per copy", "--senders 1 --receivers 8 --copies 8", Setup(multicast=True)),
    "annotated": Shape("stripAnnotations: no", setup=Setup(annotations=True)),
    "jms": Shape("JMS headers and annotations", "--jms"),
    "credit-10": Shape("Credit 10", "--credit 10", relay=True),
    "4-kb": Shape("4 kB bodies", "--body 4000", relay=True),
    "1-mb": Shape("1 MB bodies, credit 10", "--body 1000000 --credit 10", relay=True),
    "anonymous": Shape("Anonymous sender, 1,000 addresses", "--anonymous --links 1000"),
    "links": Shape("100 links per connection, two threads", "--links 100", Setup(threads=2)),
    "two-routers": Shape("Two routers", setup=Setup(routers=2)),
    "three-routers": Shape("Three routers", setup=Setup(routers=3)),
    "three-tls": Shape("Three routers, TLS", setup=Setup(routers=3, tls=True)),
    "trunk-1": Shape("Two routers, 8 pairs", "--pairs 8", Setup(routers=2)),
    "trunk-2": Shape("Two routers, 8 pairs, two threads", "--pairs 8", Setup(routers=2, threads=2)),
}
