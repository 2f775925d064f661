"""How long does a client wait while the server does something for thousands of others?

    tests/system/run faults/latency_under_bursts.py --zkd target/release/zkd [--apache] [--only sessions|handshakes]

First, thousands of sessions with ephemerals expire at once after a restart, and a client reads meanwhile.
Then hundreds of TLS handshakes with long keys begin at once, and a client writes meanwhile. No request may
take longer than a second. Takes about a minute.
"""
import concurrent.futures
import os
import socket
import ssl
import subprocess
import sys
import time

from support import servers
from support.client import Client
from support.codes import EPHEMERAL
from support.ports import reserve_port
from support.program import argument_parser
from support.request_bodies import create_body

LATENCY_SECONDS_MAX = 1.0
SETTINGS = {"maxClientCnxns": "0", "admin.enableServer": "false", "4lw.commands.whitelist": "*"}
SESSIONS, EPHEMERALS_PER_SESSION = 10000, 10
# All sessions have to be created before the first one expires.
SESSION_TIMEOUT_MS = 30000
THREADS = 16
HANDSHAKES, HANDSHAKES_SECONDS = 400, 6
# Between two requests that are measured.
PAUSE_SECONDS = 0.002
COUNT_PERIOD_SECONDS = 0.5


def longest_call(call, is_over):
    """Calls `call` until `is_over()`; returns the seconds of the longest call."""
    longest = 0
    while not is_over():
        began = time.monotonic()
        call()
        longest = max(longest, time.monotonic() - began)
        time.sleep(PAUSE_SECONDS)
    return longest


def expire_sessions(kind):
    """Returns a title and the longest call."""
    with kind(extra=SETTINGS) as server:
        with Client(server.port) as client:
            client.create("/crowd")

        def leave_session(number):
            with Client(server.port, timeout_ms=SESSION_TIMEOUT_MS) as client:
                client.multi([("create", create_body("/crowd/%d-%d" % (number, at), flags=EPHEMERAL))
                              for at in range(EPHEMERALS_PER_SESSION)])

        with concurrent.futures.ThreadPoolExecutor(THREADS) as pool:
            list(pool.map(leave_session, range(SESSIONS)))
        server.stop()
        server.start()
        client = Client(server.port, timeout_ms=40000, seconds=120)

        def ephemerals():
            return client.get("/crowd")[1]["numChildren"]

        found = ephemerals()
        assert found == SESSIONS * EPHEMERALS_PER_SESSION, "expected %d ephemerals after the restart, found %d" % (
            SESSIONS * EPHEMERALS_PER_SESSION, found)
        next_count = time.monotonic() + COUNT_PERIOD_SECONDS

        def is_over():
            nonlocal next_count
            if time.monotonic() < next_count:
                return False
            next_count = time.monotonic() + COUNT_PERIOD_SECONDS
            return ephemerals() == 0

        longest = longest_call(lambda: client.get("/crowd"), is_over)
        client.close()
    return "%d sessions with %d ephemerals each expire" % (SESSIONS, EPHEMERALS_PER_SESSION), longest


def begin_handshakes(kind):
    """Returns a title and the longest call."""
    server = kind()
    key, secure_port = os.path.join(server.work, "key.pem"), reserve_port()
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:4096", "-nodes", "-subj", "/CN=zk", "-days", "2", "-keyout", key,
                    "-out", key + ".crt"], check=True, stderr=subprocess.DEVNULL)
    with open(key, "a") as both, open(key + ".crt") as certificate:
        both.write(certificate.read())
    server.extra = {**SETTINGS, "secureClientPort": str(secure_port), "ssl.keyStore.location": key,
                    "ssl.trustStore.location": key, "ssl.clientAuth": "none",
                    "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory"}
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with server:
        client = Client(server.port, seconds=60)
        client.create("/a")
        connections = []
        for _ in range(HANDSHAKES):
            received, to_send = ssl.MemoryBIO(), ssl.MemoryBIO()
            try:
                context.wrap_bio(received, to_send).do_handshake()
            except ssl.SSLWantReadError:        # the client's first message is complete
                connections.append((socket.create_connection(("127.0.0.1", secure_port)), to_send.read()))
        for connection, hello in connections:
            connection.sendall(hello)
        end = time.monotonic() + HANDSHAKES_SECONDS
        longest = longest_call(lambda: client.set("/a", b"1"), lambda: time.monotonic() > end)
        for connection, _ in connections:
            connection.close()
        client.close()
    return "%d TLS handshakes begin" % HANDSHAKES, longest


BURSTS = {"sessions": expire_sessions, "handshakes": begin_handshakes}


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--apache", action="store_true", help="measure Apache ZooKeeper 3.9 instead")
    parser.add_argument("--only", choices=BURSTS, help="only this part")
    args = parser.parse_args()
    kind = servers.Apache39 if args.apache else lambda **kwargs: servers.Zkd(args.zkd, **kwargs)
    is_slow = False
    for name, measure in BURSTS.items():
        if args.only in (None, name):
            title, longest = measure(kind)
            print("while %s, another client waits %.3f s at most (allowed: %.1f s)" % (
                title, longest, LATENCY_SECONDS_MAX), flush=True)
            is_slow |= longest > LATENCY_SECONDS_MAX
    return 1 if is_slow else 0


if __name__ == "__main__":
    sys.exit(main())
