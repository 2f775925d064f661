"""Can malformed requests harm the server?

    tests/system/run protocol/malformed_requests.py --zkd target/release/zkd [--seed N]

Thousands of connections send broken frames, requests and four-letter words, or end in the middle of one.
Afterwards the server must serve as before, with little memory and without an error in its log. At last a
client asks for far more than it reads: the server must close its connection when its session expires. Takes
about 15 seconds.
"""
import random
import socket
import struct
import sys

from support import servers
from support.client import Client, zkwire
from support.program import argument_parser
from support.request_bodies import read_body
from support.waiting import wait_until

CONNECTIONS = 3000
UNFINISHED_CONNECTIONS = 200
RESIDENT_MIB_MAX = 100
SOCKET_SECONDS = 10
LARGE_BYTES = 1_000_000
UNREAD_ANSWERS = 100
SESSION_TIMEOUT_MS = 4000


def resident_mib(pid):
    with open("/proc/%d/status" % pid) as f:
        return next(int(line.split()[1]) for line in f if line.startswith("VmRSS")) / 1024


def malformed_beginning(rng):
    """Bytes in place of the connect request."""
    choice = rng.randrange(6)
    if choice == 0:         # a frame with an impossible length, or more than there is
        return struct.pack(">i", rng.choice([-1, -2**31, 2**31 - 1, 1048576, 0x7fffff])) + rng.randbytes(rng.randrange(64))
    if choice == 1:
        return rng.randbytes(rng.randrange(1, 200))
    if choice == 2:         # half a connect request
        return zkwire.connect_request()[:rng.randrange(1, 49)]
    if choice == 3:         # four-letter words, or nearly
        return rng.choice([b"ruo", b"stmk", b"stmkabc", b"xxxx", b"RUOK", b"\xff\xf4\xff\xfd", b"wchp\n\n"])
    if choice == 4:         # a frame with a body of the wrong length
        return zkwire.frame(rng.randbytes(rng.choice([0, 1, 20, 44, 45, 100])))
    return zkwire.connect_request(session=rng.getrandbits(63), passwd=rng.randbytes(rng.choice([0, 16, 40])))


def malformed_request(rng, xid):
    """A frame with a random operation and random fields, which rarely fit each other."""
    op = rng.choice([*zkwire.OPNAME, rng.randrange(-20, 200), 10, 2**31 - 1])
    fields = [
        lambda: zkwire.i32(rng.choice([-1, -2, 0, 1, 5, 2**31 - 1, -2**31, rng.getrandbits(31)])),
        lambda: zkwire.ustr(rng.choice(["/", "/a", "", None, "/a/b"])),
        lambda: rng.randbytes(rng.randrange(20)),
        lambda: zkwire.acls(zkwire.OPEN_ACL),
        lambda: zkwire.boolean(rng.random() < 0.5)]
    body = b"".join(rng.choice(fields)() for _ in range(rng.randrange(6)))
    return zkwire.frame(struct.pack(">ii", xid, op) + body)


def attack(port, rng):
    """One connection that misbehaves. The server may close it at any time."""
    with socket.create_connection(("127.0.0.1", port), SOCKET_SECONDS) as s:
        s.settimeout(SOCKET_SECONDS)
        try:
            if rng.random() < 0.4:
                s.sendall(malformed_beginning(rng))
            else:
                s.sendall(zkwire.connect_request(timeout=SESSION_TIMEOUT_MS)
                          + b"".join(malformed_request(rng, xid) for xid in range(rng.randrange(1, 12))))
                if rng.random() < 0.2:
                    s.sendall(struct.pack(">i", rng.choice([2**31 - 1, -5, 1048575])) + b"cut")
            if rng.random() < 0.5:
                s.shutdown(socket.SHUT_WR)
                while s.recv(65536):
                    pass
        except OSError:
            pass


def client_connections(server):
    """The connections with a session, as `cons` shows them."""
    return [line for line in servers.four_letter_word(server.port, "cons").splitlines() if "sid=" in line]


def check_client_that_does_not_read(server):
    with Client(server.port) as other:
        other.create("/large", b"x" * LARGE_BYTES)
        before = len(client_connections(server))
        silent = Client(server.port, timeout_ms=SESSION_TIMEOUT_MS)
        # Far more than the sockets' buffers hold.
        for _ in range(UNREAD_ANSWERS):
            silent.send("getData", read_body("/large"))
        wait_until(lambda: len(client_connections(server)) > before, "`cons` does not show a new connection")
        # The requests keep the other session alive while the silent one expires.
        wait_until(lambda: other.get("/large") and len(client_connections(server)) == before,
                   lambda: "a client that reads nothing keeps its connection; `cons` shows:\n%s" % "\n".join(
                       client_connections(server)))
        silent.close()
        other.close_session()


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--seed", type=int, default=1, help="of the random bytes")
    args = parser.parse_args()
    rng = random.Random(args.seed)
    with servers.Zkd(args.zkd) as server:
        client = Client(server.port)
        client.create("/witness", b"here")
        # These frames begin and never end.
        unfinished = [socket.create_connection(("127.0.0.1", server.port)) for _ in range(UNFINISHED_CONNECTIONS)]
        for s in unfinished:
            s.sendall(struct.pack(">i", 1000000) + b"begun")
        before = resident_mib(server.pid)
        for _ in range(CONNECTIONS):
            attack(server.port, rng)
        after = resident_mib(server.pid)
        found = client.get("/witness")[0]
        assert found == b"here", "expected that /witness has the data b'here', found %s" % found
        Client(server.port).close_session()
        answer = servers.four_letter_word(server.port, "ruok")
        assert answer == "imok", "expected the answer imok to ruok, got %r" % answer
        assert after < RESIDENT_MIB_MAX, "expected less than %d MiB of resident memory, found %.0f MiB" % (
            RESIDENT_MIB_MAX, after)
        check_client_that_does_not_read(server)
        errors = [line for line in server.log_text().splitlines() if " ERROR " in line or "panicked" in line]
        assert not errors, "expected no errors in the log, found:\n%s" % "\n".join(errors[:20])
        for s in unfinished:
            s.close()
    print("after %d malformed connections zkd serves as before; resident memory was %.0f MiB before, and %.0f MiB after" % (
        CONNECTIONS, before, after))
    return 0


if __name__ == "__main__":
    sys.exit(main())
