"""Does every server of an ensemble answer all requests in order, when clients have many of them in flight?

    tests/system/run protocol/pipelined_requests.py --zkd target/release/zkd [--apache] [--seed N]

Several clients of each server send batches of writes, syncs, reads and requests that fail, mixed at random.
Each client must read what it has written itself; after a sync it must read what all clients had written
before. Takes about 10 seconds.
"""
import random
import sys
import threading

from support.client import data_of, stat_of, zkwire
from support.codes import BAD_VERSION, NO_NODE
from support.ensemble import Ensemble
from support.program import argument_parser, chosen_kind
from support.request_bodies import delete_body, read_body, set_data_body

CLIENTS_PER_SERVER = 2
BATCHES = 60
REQUESTS_PER_BATCH = 40


def send_batches(client, path, seed):
    """Sends batches of requests, each at once, and checks every answer."""
    rng = random.Random(seed)
    version = client.get(path)[1]["version"]
    for _ in range(BATCHES):
        expected, requests = [], b""
        for _ in range(REQUESTS_PER_BATCH):
            kind = rng.choice(("set", "set", "get", "sync", "set with a wrong version", "delete of a missing znode"))
            client.xid += 1
            error = 0
            if kind == "set":
                version += 1
                request = ("setData", set_data_body(path, b"%d" % version, version - 1))
            elif kind == "get":
                request = ("getData", read_body(path))
            elif kind == "sync":
                request = ("sync", zkwire.ustr(path))
            elif kind == "set with a wrong version":
                request, error = ("setData", set_data_body(path, b"", version + 7)), BAD_VERSION
            else:
                request, error = ("delete", delete_body(path + "-missing")), NO_NODE
            requests += zkwire.request(client.xid, *request)
            expected.append((client.xid, kind, error, version))
        client.conn.send(requests)
        for request in expected:
            check_answer(request, client.receive())


def check_answer(request, answer):
    sent_xid, kind, expected_error, version = request
    xid, zxid, error, reply = answer
    assert (xid, error) == (sent_xid, expected_error), "%s: expected the answer to request %d with error %d, got %d with %d" % (
        kind, sent_xid, expected_error, xid, error)
    if kind == "set":
        stat = stat_of(zkwire.Decoder(reply))
        assert (stat["version"], stat["mzxid"]) == (version, zxid), "set: expected version %d and mzxid %#x, got %s" % (
            version, zxid, stat)
    elif kind == "get":
        data, stat = data_of(reply)
        assert (data, stat["version"]) == (b"%d" % version, version), "get: expected version %d, got %s with %s" % (
            version, data, stat)


def check_syncs(writer, readers, path):
    """After a sync, every other client must read what `writer` was acknowledged."""
    for number in range(50):
        data = b"%d" % number
        writer.set(path, data)
        for reader in readers:
            reader.sync(path)
            found = reader.get(path)[0]
            assert found == data, "after a sync: expected the acknowledged data %s, got %s" % (data, found)


def main():
    parser = argument_parser(__doc__, with_apache=True)
    parser.add_argument("--seed", type=int, default=1, help="of the random requests")
    args = parser.parse_args()
    failures = []

    def run(client, path, seed):
        try:
            send_batches(client, path, seed)
        except BaseException as failure:
            failures.append("the client of %s: %r" % (path, failure))

    with Ensemble(chosen_kind(args)) as ensemble:
        ensemble.wait_for_roles()
        clients = [member.connect() for member in ensemble for _ in range(CLIENTS_PER_SERVER)]
        threads = []
        for number, client in enumerate(clients):
            path = client.create("/pipelined-%d" % number, b"0")
            threads.append(threading.Thread(target=run, args=(client, path, args.seed * 100 + number)))
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert not failures, "\n".join(failures)
        check_syncs(clients[0], clients[1:], "/pipelined-0")
        ensemble.assert_same_trees()
        ensemble.assert_no_errors()
        for client in clients:
            client.close_session()
    print("%d requests of %d clients were answered in order" % (BATCHES * REQUESTS_PER_BATCH * len(clients), len(clients)))
    return 0


if __name__ == "__main__":
    sys.exit(main())
