"""The row about clients with persistent watches that all lose their connections, beside a busy writer."""

import heapq
import itertools
import random
import selectors
import socket
import struct
import time
from collections.abc import Callable
from dataclasses import dataclass

from . import servers
from .bench import Bench, cpu_seconds
from .rows import SETS_PER_SECOND, Row

CLIENTS, QUICK_CLIENTS = 10_000, 1000
TIMEOUT_SECONDS = 6
# The CPU time is that of this period, in which the writer runs at a fixed rate.
SECONDS = 10
WATCHED = b"/config"
ADD_WATCH, SET_WATCHES_2, SET_WATCHES_XID, RECURSIVE = 106, 105, -8, 1
PING = struct.pack(">iii", 8, -2, 11)


def framed(body: bytes) -> bytes:
    return struct.pack(">i", len(body)) + body


@dataclass
class Listener:
    """Behaves like the Java client: it comes back after 1 to 2 s, and gives up a connection that is silent for too long."""

    session: int
    password: bytes
    zxid: int
    link: socket.socket | None = None
    has_session: bool = False


class Crowd:
    def __init__(self, port: int, listeners: list[Listener]) -> None:
        self.port = port
        self.selector = selectors.DefaultSelector()
        self.timers: list[tuple[float, int, Callable[[], None]]] = []
        self.order = itertools.count()
        self.random = random.Random(1)
        self.served: list[socket.socket] = []
        self.given_up = 0
        for listener in listeners:
            self.return_later(listener)

    def later(self, seconds: float, action: Callable[[], None]) -> None:
        heapq.heappush(self.timers, (time.monotonic() + seconds, next(self.order), action))

    def return_later(self, listener: Listener) -> None:
        self.later(1 + self.random.random(), lambda: self.connect(listener))

    def connect(self, listener: Listener) -> None:
        link = listener.link = socket.create_connection(("127.0.0.1", self.port))
        listener.has_session = False
        request = struct.pack(">iqiq", 0, listener.zxid, TIMEOUT_SECONDS * 1000, listener.session)
        link.sendall(framed(request + framed(listener.password) + b"\0"))
        self.selector.register(link, selectors.EVENT_READ, (listener, link))
        self.later(TIMEOUT_SECONDS * 2 / 3, lambda: self.give_up(listener, link))

    def give_up(self, listener: Listener, link: socket.socket) -> None:
        if listener.link is link:
            self.selector.unregister(link)
            link.close()
            self.given_up += 1
            self.return_later(listener)

    def ping(self, link: socket.socket) -> None:
        link.sendall(PING)
        self.later(TIMEOUT_SECONDS / 3, lambda: self.ping(link))

    def receive(self, listener: Listener, link: socket.socket) -> None:
        response = link.recv(4096)
        if not response or not listener.has_session and response[8:12] == bytes(4):
            raise RuntimeError("the server has closed a connection, or a session has expired")
        if listener.has_session:
            self.selector.unregister(link)
            listener.link = None
            self.served.append(link)
            self.later(TIMEOUT_SECONDS / 3, lambda: self.ping(link))
        else:
            listener.has_session = True
            # Four empty lists, then one recursive watch.
            link.sendall(framed(struct.pack(">iiq5i", SET_WATCHES_XID, SET_WATCHES_2, listener.zxid, 0, 0, 0, 0, 1) + framed(WATCHED)))

    def step(self) -> None:
        for key, _ in self.selector.select(0.005):
            self.receive(*key.data)
        for _ in range(100):
            if self.timers and self.timers[0][0] < time.monotonic():
                heapq.heappop(self.timers)[2]()


def measure(bench: Bench, rows: list[Row]) -> None:
    (row,) = rows
    count = QUICK_CLIENTS if bench.options.quick else CLIENTS
    for number in range(1, bench.options.rounds + 1):
        for kind in bench.contenders:
            with bench.attempt(f"{row.name} of {kind}"):
                server = bench.started(kind, prepare=lambda server: server.extra.update(clientPortListenBacklog=4096))
                try:
                    bench.keep(row, kind, number, reconnect(server, count))
                finally:
                    server.remove()


def reconnect(server: servers.Server, count: int) -> dict[str, float]:
    with servers.Client(server.port) as owner:
        owner.create(WATCHED.decode())
    clients = [servers.Client(server.port, timeout_ms=120_000) for _ in range(count)]
    for client in clients:
        client.send(ADD_WATCH, framed(WATCHED) + struct.pack(">i", RECURSIVE))
    if any(client.receive()[2] for client in clients):
        raise RuntimeError("a watch was refused")
    # A history that the clients' zxids reach back into.
    server.run_bench(["load", "--ops", "set", "--znodes", "50000", "--size", "16", "--depth", "16", "--warmup", "0", "--seconds", "3"], 300)
    writer = server.start_bench(["load", "--ops", "set", "--root", "/busy", "--rate", str(SETS_PER_SECOND), "--warmup", "0",
                                 "--seconds", str(SECONDS)])
    try:
        began, cpu_before, served_after = time.monotonic(), cpu_seconds(server.pid), None
        for client in clients:
            client.close()
        crowd = Crowd(server.port, [Listener(client.session, client.password, client.zxid) for client in clients])
        while served_after is None or time.monotonic() < began + SECONDS:
            crowd.step()
            if served_after is None and len(crowd.served) == count:
                served_after = time.monotonic() - began
            if time.monotonic() > began + 6 * SECONDS:
                raise RuntimeError(f"only {len(crowd.served)} clients are served")
        cpu = cpu_seconds(server.pid) - cpu_before
        servers.finish_bench(writer, 300)
    finally:
        servers.kill_all([writer])
    for link in crowd.served:
        link.close()
    return {"clients": count, "cpu_seconds": cpu, "seconds": served_after, "given_up": crowd.given_up}
