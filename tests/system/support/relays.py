"""An ensemble whose quorum connections go through relays, which can slow them down, stall them, or break them."""
import contextlib
import socket
import threading
import time
from collections.abc import Callable
from typing import Any

from support.ensemble import Ensemble, Member
from support.ports import reserve_port

PIECE_BYTES = 16384
LINK_TEST_MARK = b"\xffzkdtest"


def shut_down(connection: socket.socket) -> None:
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


class Relay:
    """Forwards connections from `port` to the port `target`. While `flows` is cleared, all bytes wait."""

    def __init__(self, target: int) -> None:
        self.target = target
        self.port = reserve_port()
        self.flows = threading.Event()
        self.flows.set()
        # In each direction.
        self.bytes_per_second: float | None = None
        self.forwarded_bytes = 0
        # An empty result ends the connection.
        self.rewrite: Callable[[bytes], bytes] = bytes
        self.refuses = False
        # The ends at which connections were accepted.
        self.accepted: list[socket.socket] = []
        # How many of them have begun with something else than a link test.
        self.learner_connections = 0
        self.listener = socket.create_server(("127.0.0.1", self.port))
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            caller, _ = self.listener.accept()
            callee = socket.socket()
            # A small buffer: otherwise the kernel would take much of a snapshot from the leader at once.
            callee.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 * PIECE_BYTES)
            if self.refuses or callee.connect_ex(("127.0.0.1", self.target)) != 0:
                caller.close()
                callee.close()
                continue
            self.accepted.append(caller)
            for source, sink in ((caller, callee), (callee, caller)):
                sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.forward, args=(source, sink), daemon=True).start()

    def forward(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            if source in self.accepted and not LINK_TEST_MARK.startswith(source.recv(len(LINK_TEST_MARK), socket.MSG_PEEK)):
                self.learner_connections += 1
            while (piece := source.recv(PIECE_BYTES)) and (piece := self.rewrite(piece)):
                self.flows.wait()
                sink.sendall(piece)
                self.forwarded_bytes += len(piece)
                if rate := self.bytes_per_second:
                    time.sleep(len(piece) / rate)
        self.flows.wait()
        shut_down(sink)

    def disconnect_callers(self) -> None:
        """Closes the callers' connections and refuses new ones. The target notices nothing until `heal`."""
        self.flows.clear()
        self.refuses = True
        for caller in self.accepted:
            shut_down(caller)

    def heal(self) -> None:
        self.bytes_per_second = None
        self.refuses = False
        self.flows.set()


class RelayedEnsemble(Ensemble):
    """`relays[learner, leader]` is between these two members. Election connections are direct."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.relays: dict[tuple[Member, Member], Relay] = {}
        for learner in self:
            for leader in self:
                if leader is not learner and not leader.is_observer:
                    relay = self.relays[learner, leader] = Relay(leader.ports[0])
                    learner.server.extra["server.%d" % leader.number] = "%s:%d:%d" % (leader.host, relay.port, leader.ports[1])

    def relays_to(self, leader: Member) -> list[Relay]:
        return [relay for (_, target), relay in self.relays.items() if target is leader]

    def heal(self) -> None:
        for relay in self.relays.values():
            relay.heal()

    def stop(self) -> None:
        self.heal()
        super().stop()
