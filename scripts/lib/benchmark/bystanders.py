"""Rows about how long other clients wait while a server does something large."""

import contextlib
import selectors
import struct
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from . import servers
from .bench import Bench
from .rows import Row, load

PARENT = "/parent"
CLIENTS, MISSED = 1000, 500
BATCH = 2000
SET_WATCHES_XID, SET_WATCHES_2, GET_CHILDREN = -8, 105, 8
# The other clients run for this long, which must cover the whole event.
SECONDS = 6
# The event begins when they have written so often.
WRITES_BEFORE = 2000


def measure(bench: Bench, rows: list[Row]) -> None:
    for row in rows:
        is_list = row.name == "beside-list"
        # Apache's watches do not catch up.
        for kind in bench.kinds(rows) if is_list else ["zkd"]:
            with bench.attempt(f"{row.name} of {kind}"), bench.running([kind], large=True) as running, ThreadPoolExecutor() as pool:
                server = running[kind]
                with long_list(server.port, bench.options.znodes) if is_list else catch_up(server.port) as event:
                    args = [*load("get=1,set=1", 4), "--root", "/others", "--warmup", "0", "--seconds", str(SECONDS)]
                    undisturbed = bench.run(server, args, [server])["max_us"]
                    with servers.Client(server.port) as probe:
                        probe.exists("/")
                        under_load = probe.zxid + WRITES_BEFORE
                        others = pool.submit(bench.run, server, args, [server])
                        while probe.zxid < under_load and not others.done():
                            probe.exists("/")
                    began = time.monotonic()
                    event()
                    took = time.monotonic() - began
                    if others.done():
                        raise RuntimeError("the other clients have ended before the event")
                    more = {"event_ms": took * 1000, "undisturbed_us": undisturbed, "children": bench.options.znodes}
                    bench.keep(row, kind, 1, others.result() | more)


def create_children(client: servers.Client, count: int) -> None:
    for first in range(0, count, BATCH):
        numbers = range(first, min(first + BATCH, count))
        client.multi([("create", servers.request_bodies.create_body(f"{PARENT}/child-{number:010}")) for number in numbers])


@contextlib.contextmanager
def long_list(port: int, count: int) -> Iterator[Callable[[], object]]:
    with servers.Client(port) as client:
        client.create(PARENT)
        create_children(client, count)
        request = struct.pack(">ii", 1, GET_CHILDREN) + servers.request_bodies.read_body(PARENT)

        def list_children() -> None:
            """The tests' client would take longer to read the response than the server to send it."""
            client.conn.s.sendall(struct.pack(">i", len(request)) + request)
            with client.conn.s.makefile("rb") as stream:
                response = stream.read(int.from_bytes(stream.read(4)))
            if response[12:20] != struct.pack(">ii", 0, count):
                raise RuntimeError("the list has failed")

        yield list_children


@contextlib.contextmanager
def catch_up(port: int) -> Iterator[Callable[[], object]]:
    with contextlib.ExitStack() as stack, selectors.DefaultSelector() as waiting:
        # Nothing from before a session is replayed.
        sockets = [stack.enter_context(servers.Client(port, timeout_ms=120_000)).conn.s for _ in range(CLIENTS)]
        with servers.Client(port) as writer:
            writer.create(PARENT)
            # Four empty lists, then one recursive watch.
            request = struct.pack(">iiq6i", SET_WATCHES_XID, SET_WATCHES_2, writer.zxid, 0, 0, 0, 0, 1, len(PARENT)) + PARENT.encode()
            create_children(writer, MISSED)

        def set_watches() -> None:
            for one in sockets:
                one.sendall(struct.pack(">i", len(request)) + request)
                waiting.register(one, selectors.EVENT_READ, one)
            tails, received = dict.fromkeys(sockets, b""), 0
            while waiting.get_map():
                for key, _ in waiting.select():
                    if not (piece := key.data.recv(1 << 20)):
                        raise RuntimeError("the server has closed a connection")
                    received += len(piece)
                    # The response is a bare header, and follows the events.
                    tails[key.data] = (tails[key.data] + piece[-20:])[-20:]
                    if tails[key.data].startswith(struct.pack(">ii", 16, SET_WATCHES_XID)):
                        waiting.unregister(key.data)
            if received < CLIENTS * MISSED * len(PARENT):
                raise RuntimeError("the watches have not caught up")

        yield set_watches
