"""Do creates inside a multi have the same results and answers as on Apache ZooKeeper 3.9?

    tests/system/run protocol/multi_creates.py --zkd target/release/zkd [--verbose]

Every kind of create is sent with every flag, with flags that do not exist, and without an ACL. Then come
requests for which Apache 3.8.0 differs from 3.9, so that random_requests.py cannot send them: getEphemerals
and quotas. Takes about 5 seconds.
"""
import sys

from support.client import STAT, Client, Refused, stat_of, zkwire
from support.codes import EPHEMERAL
from support.program import argument_parser
from support.request_bodies import create_body
from support.servers import Apache39, Zkd, four_letter_word
from support.comparisons import count_differences

SETTINGS = {"extendedTypesEnabled": "true", "enforceQuota": "true"}
OPS = ("create", "create2", "createContainer", "createTTL")
FLAGS = (0, 1, 2, 3, 4, 5, 6, 7, 99, -1)
CONTAINER_OWNER, TTL_OWNER_BITS = -1 << 63, 0xff << 56
HARD_COUNT_LIMIT = b"count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=1"
STEPS_MIN = 50


def owner_of(stat, session):
    """In words, as session ids differ."""
    owner = stat["ephemeralOwner"]
    known = {0: "no owner", session: "the session as owner", CONTAINER_OWNER: "a container's owner"}
    return known.get(owner, "a TTL as owner" if owner & TTL_OWNER_BITS == TTL_OWNER_BITS else hex(owner))


def multi_results(client, reply):
    """What a multi answers for each create: the path, and with create2 the Stat."""
    decoder, results = zkwire.Decoder(reply), []
    while True:
        kind, is_end, error = decoder.int(), decoder.bool(), decoder.int()
        if is_end:
            return results
        if kind == -1:
            results.append("error %d" % decoder.int())
        elif kind == zkwire.OPS["create"]:
            results.append("%d %s" % (error, decoder.string()))
        else:
            path, stat = decoder.string(), stat_of(decoder)
            results.append("%d %s with %s, %d bytes" % (kind, path, owner_of(stat, client.session), stat["dataLength"]))


def ask(client, op, body, describe):
    """The reply as `describe` puts it, or the error."""
    try:
        return describe(client.call(op, body))
    except Refused as refused:
        return "error %d" % refused.code


def creates():
    """(title, operation, what follows path and data in its body)"""
    for op in OPS:
        for flags in FLAGS:
            for ttl in (1000, -1) if op == "createTTL" else (None,):
                rest = zkwire.acls(zkwire.OPEN_ACL) + zkwire.i32(flags) + (b"" if ttl is None else zkwire.i64(ttl))
                yield "%s, flags %d, TTL %s" % (op, flags, ttl), op, rest
        yield op + " without an ACL", op, zkwire.i32(-1) + zkwire.i32(0) + (zkwire.i64(-1) if op == "createTTL" else b"")


def transcript(server):
    with server, Client(server.port) as client:
        return [*create_everything(client), *read_ephemerals(client), *create_over_quota(client),
                *read_nested_quotas(client, server)]


def create_everything(client):
    for title, op, rest in creates():
        client.create("/parent")
        body = zkwire.multi([(op, zkwire.ustr("/parent/n") + zkwire.buf(b"data") + rest)])
        answer = ask(client, "multi", body, lambda reply: multi_results(client, reply))
        found = ["%s with %s" % (name, owner_of(client.get("/parent/" + name)[1], client.session))
                 for name in client.children("/parent")]
        yield "%s: answer %s; created: %s" % (title, answer, found)
        for name in client.children("/parent"):
            client.delete("/parent/" + name)
        client.delete("/parent")


def read_ephemerals(client):
    client.create("/e", flags=EPHEMERAL)
    for prefix in ("", "/", " / ", "/e", " /e"):
        count = ask(client, "getEphemerals", zkwire.ustr(prefix), lambda reply: zkwire.Decoder(reply).int())
        yield "ephemerals with the prefix %r: %s" % (prefix, count)


def create_over_quota(client):
    client.create("/quota")
    client.create("/quota/one")
    client.create("/zookeeper/quota/quota")
    client.create("/zookeeper/quota/quota/zookeeper_limits", HARD_COUNT_LIMIT)
    yield "create over a quota without zookeeper_stats: %s" % ask(client, "create", create_body("/quota/two"), len)
    stats = create_body("/zookeeper/quota/quota/zookeeper_stats", b"count=0,bytes=0")
    yield "create zookeeper_stats: %s" % ask(
        client, "create2", stats, lambda reply: stat_of(zkwire.Decoder(reply[-STAT.size:]))["dataLength"])
    yield "create over a quota with zookeeper_stats: %s" % ask(client, "create", create_body("/quota/three"), len)


def read_nested_quotas(client, server):
    """The metrics of two quotas below one top-level znode."""
    client.create("/twice")
    client.create("/zookeeper/quota/twice")
    for name in ("a", "b"):
        client.create("/twice/" + name, b"12345")
        client.create("/zookeeper/quota/twice/" + name)
        client.create("/zookeeper/quota/twice/%s/zookeeper_limits" % name, HARD_COUNT_LIMIT)
        client.create("/zookeeper/quota/twice/%s/zookeeper_stats" % name, b"count=0,bytes=0")
    return sorted(line for line in four_letter_word(server.port, "mntr").splitlines() if "zk_twice_quota" in line)


def main():
    args = argument_parser(__doc__, with_verbose=True).parse_args()
    zkd, apache = transcript(Zkd(args.zkd, extra=SETTINGS)), transcript(Apache39(extra=SETTINGS))
    assert len(apache) > STEPS_MIN, "the test is wrong: it has made only %d steps" % len(apache)
    differences = count_differences(zkd, apache, args.verbose)
    print("%d answers compared with Apache's, %d differ" % (len(apache), differences))
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
