"""Does a server have every acknowledged write after kill -9, and nothing that was never sent?

    tests/system/run storage/crash_recovery.py --zkd target/release/zkd [--rounds 200] [--seed N]

Several clients keep requests in flight. At a random moment the server is killed, and started again with the
files that it has left. In every second round it writes snapshots all the time, so that it is killed during
those, too. Each client counts: what is found must lie between the last number that was acknowledged and the
last one that was sent. A round takes about a second.
"""
import os
import random
import struct
import sys
import tempfile
import threading
import time

from support import servers
from support.client import Client, zkwire
from support.codes import NODE_EXISTS
from support.program import argument_parser
from support.request_bodies import create_body, set_data_body

CLIENTS = 6
IN_FLIGHT = 16
# Above this number a client deletes its children, so that the database stays small.
CHILDREN_MAX = 2000


class CountingClient:
    """Owns the znode /kill/<name>, its children, and two more znodes that one multi sets to the same number."""

    def __init__(self, name, seed):
        self.root = "/kill/%s" % name
        self.random = random.Random(seed)
        # The last numbers written to the root.
        self.set_sent = self.set_acked = -1
        # How many children were created.
        self.created_sent = self.created_acked = 0
        # The last numbers written by the multi.
        self.multi_sent = self.multi_acked = -1
        self.acks = 0

    def run(self, port, stopped):
        """Writes until the server is killed."""
        try:
            client = Client(port)
            in_flight = []
            while not stopped.is_set():
                while len(in_flight) < IN_FLIGHT:
                    in_flight.append(self.send(client))
                self.receive(client, in_flight)
        except (OSError, EOFError, struct.error):
            pass

    def send(self, client):
        choice = self.random.random()
        if choice < 0.5:
            self.set_sent += 1
            client.send("setData", set_data_body(self.root, b"%d" % self.set_sent))
            return "set", self.set_sent
        if choice < 0.8:
            number = self.created_sent
            self.created_sent += 1
            client.send("create", create_body("%s/n%08d" % (self.root, number), b"x" * self.random.randrange(2000)))
            return "create", number
        self.multi_sent += 1
        client.send("multi", zkwire.multi([("setData", set_data_body(self.root + half, b"%d" % self.multi_sent))
                                           for half in ("-a", "-b")]))
        return "multi", self.multi_sent

    def receive(self, client, in_flight):
        _, _, error, _ = client.receive()
        kind, number = in_flight.pop(0)
        if error == NODE_EXISTS and kind == "create":
            error = 0           # it was sent before the server was killed, and carried out without an answer
        assert error == 0, "expected that the %s of number %d succeeds, got error %d" % (kind, number, error)
        self.acks += 1
        if kind == "set":
            self.set_acked = number
        elif kind == "create":
            self.created_acked = number + 1
        else:
            self.multi_acked = number

    def check(self, client):
        """Compares what the server has after its restart with what was sent and acknowledged."""
        found = int(client.get(self.root)[0])
        self.assert_between("sets", self.set_acked, found, self.set_sent)
        self.set_acked = self.set_sent = found
        children = client.children(self.root)
        self.assert_between("creates", self.created_acked, len(children), self.created_sent)
        # The server carries out one client's requests in order, so none in the middle may be missing.
        expected = ["n%08d" % number for number in range(len(children))]
        assert children == expected, "some children of %s are missing: %s" % (self.root, sorted(set(expected) - set(children)))
        self.created_acked = self.created_sent = len(children)
        a, b = (int(client.get(self.root + half)[0]) for half in ("-a", "-b"))
        assert a == b, "a multi was carried out by half: %d and %d" % (a, b)
        self.assert_between("multis", self.multi_acked, a, self.multi_sent)
        self.multi_acked = self.multi_sent = a

    def assert_between(self, what, acked, found, sent):
        assert acked <= found <= sent, "%s of %s: %d were acknowledged, %d were sent, the server has %d" % (
            what, self.root, acked, sent, found)

    def delete_children(self, client):
        if self.created_sent < CHILDREN_MAX:
            return
        for child in client.children(self.root):
            client.delete(self.root + "/" + child)
        self.created_acked = self.created_sent = 0


def set_up(port, clients):
    client = Client(port)
    client.create("/kill")
    for one in clients:
        for path in (one.root, one.root + "-a", one.root + "-b"):
            client.create(path, b"-1")
    client.close_session()


def kill_under_load(server, clients, seconds):
    """Lets the clients write for so long, and kills the server."""
    stopped = threading.Event()
    failures = []

    def run(client):
        try:
            client.run(server.port, stopped)
        except BaseException as failure:
            failures.append(failure)

    threads = [threading.Thread(target=run, args=(client,)) for client in clients]
    for thread in threads:
        thread.start()
    time.sleep(seconds)
    server.kill()
    stopped.set()
    for thread in threads:
        thread.join()
    if failures:
        raise failures[0]


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--rounds", type=int, default=200, help="how often to kill the server (default 200)")
    parser.add_argument("--seed", type=int, default=1, help="of the writes and the moments")
    args = parser.parse_args()
    rng = random.Random(args.seed)
    clients = [CountingClient("w%d" % n, rng.random()) for n in range(CLIENTS)]
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="zk-kill-") as directory:
        for number in range(args.rounds + 1):
            settings = {"preAllocSize": "256", **({"snapCount": "300"} if number % 2 else {})}
            try:
                with servers.Zkd(args.zkd, data_dir=os.path.join(directory, "data"), extra=settings) as server:
                    if number == 0:
                        set_up(server.port, clients)
                    client = Client(server.port)
                    for one in clients:
                        one.check(client)
                        one.delete_children(client)
                    client.close_session()
                    if number < args.rounds:
                        kill_under_load(server, clients, rng.uniform(0.05, 0.6))
                    errors = [line for line in server.log_text().splitlines() if " ERROR " in line]
                    assert not errors, "expected no errors in the log, found:\n%s" % "\n".join(errors[:20])
            except BaseException:
                print("failed in round %d with seed %d" % (number, args.seed))
                raise
    print("the server was killed %d times: %d writes acknowledged, and none is lost; %.0f s" % (
        args.rounds, sum(one.acks for one in clients), time.monotonic() - began))
    return 0


if __name__ == "__main__":
    sys.exit(main())
