"""Thousands of sessions. All send, and then all receive, so that their requests are in flight together."""
import socket
import ssl
import struct
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import batched

from support.client import NO_PASSWORD, zkwire
from support.waiting import wait_until

# They send no pings, so a session must outlast the longest step of a test.
SESSION_MS = 900_000
RESPONSE_SECONDS = 180
# Fewer than a listening socket's backlog.
CONNECTING_MAX = 100
HANDSHAKES_MAX = 8
# The kernel takes little of what such a client leaves unread.
RECEIVE_BUFFER_BYTES = 4096


@dataclass(frozen=True)
class Endpoint:
    """A client port on this machine, and the clients' TLS settings if it needs them."""

    port: int
    tls: ssl.SSLContext | None = None


class CrowdClient:
    """A session. `socket` is None while it has no connection."""

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self.socket: socket.socket | None = None
        self.session, self.password, self.xid = 0, NO_PASSWORD, 0

    def disconnect(self) -> None:
        if self.socket:
            self.socket.close()
        self.socket = None

    def ask_for_session(self) -> None:
        self.socket = socket.socket()
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.settimeout(RESPONSE_SECONDS)
        try:
            self.socket.connect(("127.0.0.1", self.endpoint.port))
            if self.endpoint.tls:
                self.socket = self.endpoint.tls.wrap_socket(self.socket)
            self.socket.sendall(zkwire.connect_request(timeout=SESSION_MS, session=self.session, passwd=self.password))
        except (ConnectionError, ssl.SSLError):
            self.disconnect()

    def take_session(self) -> None:
        if response := self.receive():
            _, timeout_ms, session = struct.unpack(">iiq", response[:16])
            assert timeout_ms > 0, "session 0x%x has expired" % self.session
            self.session, self.password = session, response[20:36]

    def send(self, op: str, body: bytes, times: int) -> None:
        if self.socket:
            try:
                self.socket.sendall(b"".join(zkwire.request(self.xid + n + 1, op, body) for n in range(times)))
            except (ConnectionError, ssl.SSLError):
                self.disconnect()
            self.xid += times

    def receive(self) -> bytes | None:
        """The next frame; None if the server has closed the connection."""
        length = self.read(4)
        return self.read(int.from_bytes(length)) if length else None

    def read(self, count: int) -> bytes | None:
        data = b""
        while self.socket and len(data) < count:
            try:
                piece = self.socket.recv(count - len(data))
            except (ConnectionError, ssl.SSLError):
                piece = b""
            if not piece:
                self.disconnect()
            data += piece
        return data if self.socket else None


def connect(clients: Iterable[CrowdClient]) -> int:
    """Opens or resumes the sessions of those without a connection, in one attempt each. Returns how many were refused."""
    absent = [client for client in clients if not client.socket]
    with ThreadPoolExecutor(HANDSHAKES_MAX) as threads:
        for batch in batched(absent, CONNECTING_MAX, strict=False):
            list(threads.map(CrowdClient.ask_for_session, batch))
            for client in batch:
                client.take_session()
    return sum(not client.socket for client in absent)


def reconnect(clients: list[CrowdClient]) -> None:
    """Resumes all sessions. A server without a leader refuses them, so it may take several attempts."""
    wait_until(lambda: connect(clients) == 0,
               lambda: "%d clients cannot resume their sessions" % sum(not client.socket for client in clients), RESPONSE_SECONDS)


def send(clients: Iterable[CrowdClient], op: str, body: bytes, times: int = 1) -> None:
    for client in clients:
        client.send(op, body, times)


def receive(clients: list[CrowdClient], times: int = 1) -> int:
    """Takes `times` responses for each client, none of which may be an error. Returns how many clients were disconnected."""
    for client in clients:
        for expected in range(client.xid - times + 1, client.xid + 1):
            if response := client.receive():
                xid, _, error = struct.unpack(">iqi", response[:16])
                assert (xid, error) == (expected, 0), "expected success for request %d, got error %d for %d" % (expected, error, xid)
    return sum(not client.socket for client in clients)
