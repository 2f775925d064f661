"""Are children and ephemerals listed in the same order as by Apache ZooKeeper 3.8, also after a restart?

    tests/system/run protocol/children_order.py --zkd target/release/zkd [--seed N]

Apache's order is stable, so some programs depend on the first child. All requests that list names are
compared. Only lists that grow are compared: after deletes, Apache's order depends on names that were there
before, until the server restarts. Takes about 10 seconds.
"""
import itertools
import random
import sys

from support.client import Client, zkwire
from support.codes import EPHEMERAL
from support.program import argument_parser
from support.request_bodies import create_body, read_body
from support.servers import Apache38, Zkd
from support.comparisons import count_differences

# Around the sizes at which Apache's hash tables grow.
SIZES = (1, 2, 5, 6, 7, 8, 12, 13, 24, 25, 48, 100, 700)
NAMES = ("lock-%010d", "member_%d", "m\u00fcller-%d", "%d", "\u65e5\u672c%d", "_c_9f3a-%05d")


def names_of(decoder):
    return [decoder.string() for _ in range(decoder.int())]


def lists(seed):
    """(path, names of children in the order in which they are created): two lists of each size."""
    rng = random.Random(seed)
    for number, size in enumerate(itertools.chain(SIZES, SIZES)):
        patterns = [rng.choice(NAMES)] if number % 2 else NAMES
        names = {rng.choice(patterns) % rng.randrange(10 * size) for _ in range(size)}
        yield "/list%d" % number, sorted(names, key=lambda name: rng.random())


def fill(client, seed):
    """The first half of the lists is created one by one, with ephemerals; the second half by one multi for each list."""
    for number, (path, names) in enumerate(lists(seed)):
        client.create(path)
        if number < len(SIZES):
            for name in names:
                client.create("%s/%s" % (path, name), flags=EPHEMERAL if number % 2 else 0)
        else:
            client.multi([("create", create_body("%s/%s" % (path, name))) for name in names])


def read_lists(client, seed):
    """One text for each list and kind of request."""
    for path, _ in lists(seed):
        body = read_body(path)
        found = {"getChildren": names_of(zkwire.Decoder(client.call("getChildren", body))),
                 "getChildren2": names_of(zkwire.Decoder(client.call("getChildren2", body))),
                 "getEphemerals": names_of(zkwire.Decoder(client.call("getEphemerals", zkwire.ustr(path))))}
        decoder = zkwire.Decoder(client.call("multiRead", zkwire.multi([("getChildren", body)])))
        decoder.int(), decoder.bool(), decoder.int()        # the header of the multi's first part
        found["multiRead"] = names_of(decoder)
        for op, names in found.items():
            yield "%s %s: %s" % (op, path, " ".join(names))


def all_lists(server, seed):
    with server:
        with Client(server.port) as client:
            fill(client, seed)
            found = list(read_lists(client, seed))
            session, password = client.session, client.password
        server.stop()
        server.start()
        with Client(server.port, session=session, password=password) as client:
            return found + ["after a restart, " + text for text in read_lists(client, seed)]


def main():
    parser = argument_parser(__doc__, with_verbose=True)
    parser.add_argument("--seed", type=int, default=1, help="of the random names")
    args = parser.parse_args()
    zkd, apache = all_lists(Zkd(args.zkd), args.seed), all_lists(Apache38(), args.seed)
    assert len(apache) == 2 * 4 * 2 * len(SIZES), "the test is wrong: it has compared %d lists" % len(apache)
    differences = count_differences(zkd, apache, args.verbose)
    print("%d lists of names compared with Apache's, %d differ" % (len(apache), differences))
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
