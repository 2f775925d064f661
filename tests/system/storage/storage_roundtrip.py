"""Do zkd and Apache ZooKeeper open what the other one has written?

    tests/system/run storage/storage_roundtrip.py --zkd target/release/zkd

One data directory goes from server to server. Each server must show exactly what the one before showed:
znodes, Stats, ACLs and sessions. Then it writes more, and is stopped or killed. Snapshots are compressed in
some runs.

At last zkd and Apache 3.9 open TTL znodes in the format of ZooKeeper 3.5.3, with and without
emulate353TTLNodes, and must treat them alike. Takes about 60 seconds.
"""
import os
import struct
import sys
import tempfile
import zlib

from support import servers
from support.client import Client, error_code, zkwire
from support.codes import (BAD_VERSION, CONTAINER, EPHEMERAL_SEQUENTIAL, NO_NODE, NODE_EXISTS, NOT_EMPTY, SEQUENTIAL, TTL)
from support.program import argument_parser
from support.request_bodies import check_body, create_body, delete_body, set_acl_body, set_data_body
from support.waiting import wait_until

SETTINGS = {"extendedTypesEnabled": "true", "preAllocSize": "64",
            "DigestAuthenticationProvider.superDigest": "super:g9oN2HttPfn8MMWJZ2r45Np/LIA="}
# With so few txns between snapshots, each server writes several.
FREQUENT_SNAPSHOTS = {"snapCount": "40"}


def write_everything(client, root):
    """Makes all kinds of znodes and changes below `root`, and sends requests that fail."""
    client.create(root, b"root")
    client.create(root + "/null", None)
    client.create(root + "/empty", b"")
    client.create(root + "/big", os.urandom(500000))
    client.create(root + "/\u00e9\u20ac\u4e2d", "\u00e9".encode())
    for _ in range(3):
        client.create(root + "/seq-", b"s", SEQUENTIAL)
        client.create(root + "/eph-", b"e", EPHEMERAL_SEQUENTIAL)
    # With other flags than this one, Apache logs a digest that its own tree does not have afterwards.
    client.create(root + "/container", b"", CONTAINER, op="createContainer")
    client.create(root + "/container/child")
    client.call("createTTL", create_body(root + "/ttl", b"t", flags=TTL, ttl_ms=3600000))
    client.create(root + "/read-only", b"r", 0, zkwire.READ_ACL)
    client.auth(b"user:secret")
    client.create(root + "/mine", b"m", 0, [(31, "auth", ""), (1, "ip", "127.0.0.0/8")])
    for version in range(20):
        client.set(root + "/empty", b"v%d" % version, version)
    client.call("setACL", set_acl_body(root + "/null", [(31, "world", "anyone"), (1, "digest", "a:b")], 0))
    client.create(root + "/gone")
    client.delete(root + "/gone")
    quota = "/zookeeper/quota" + root
    for path in (quota, quota + "/zookeeper_limits", quota + "/zookeeper_stats"):
        client.create(path, b"count=1000,bytes=-1" if path != quota else b"")

    create, change = create_body(root + "/multi", b"1"), set_data_body(root + "/multi", b"2", 0)
    for ops, expected in (
            ([("create", create), ("setData", change), ("check", check_body(root, 0))], [0, 0, 0]),
            ([("delete", delete_body(root + "/multi")), ("check", check_body(root, 9))], [0, BAD_VERSION])):
        codes = client.multi(ops)
        assert codes == expected, "a multi: expected the error codes %s, got %s" % (expected, codes)
    for op, body, expected in (("delete", delete_body(root), NOT_EMPTY), ("create", create, NODE_EXISTS),
                               ("setData", set_data_body("/no", b""), NO_NODE)):
        code = error_code(client.call, op, body)
        assert code == expected, "%s: expected error %d, got %d" % (op, expected, code)
    for number in range(60):
        client.create(root + "/many-%d" % number, b"%d" % number)


def read_tree(port):
    client = Client(port)
    client.auth(b"super:superpw")
    tree = client.tree()
    client.close_session()
    # Each server writes this znode by itself when it starts.
    del tree["/zookeeper/config"]
    return tree


def first_difference(before, after):
    """The first znode that differs, in words; None if there is none."""
    def shortened(znode):
        return None if znode is None else (znode[0] and znode[0][:40], *znode[1:])

    for path in sorted(set(before) | set(after)):
        if before.get(path) != after.get(path):
            return "%s was %s and is %s" % (path, shortened(before.get(path)), shortened(after.get(path)))
    return None


def pass_on(kinds, has_frequent_snapshots, is_killed, compression=""):
    """Opens one data directory with servers of these kinds in turn; returns the number of znodes at the end."""
    settings = {**SETTINGS, **(FREQUENT_SNAPSHOTS if has_frequent_snapshots else {})}
    if compression:
        settings["snapshot.compression.method"] = compression
    tree, sessions, last = None, [], None
    with tempfile.TemporaryDirectory(prefix="zk-roundtrip-") as directory:
        data_dir = os.path.join(directory, "data")
        for turn, kind in enumerate(kinds):
            with kind(data_dir=data_dir, extra=settings) as server:
                if tree is not None:
                    difference = first_difference(tree, read_tree(server.port))
                    assert difference is None, "%s opens what %s has written: %s" % (server.name, last, difference)
                for session, password in sessions:
                    Client(server.port, session=session, password=password).close()
                writer = Client(server.port)
                write_everything(writer, "/turn%d" % turn)
                sessions.append((writer.session, writer.password))
                writer.close()
                tree, last = read_tree(server.port), server.name
                if is_killed:
                    server.kill()
                else:
                    server.stop()
                assert server.name != "zkd" or "digest differs" not in server.log_text(), (
                    "zkd has found a digest in the log or snapshot that its tree does not have")
        names = os.listdir(os.path.join(data_dir, "version-2"))
        assert not compression or any(name.endswith("." + compression) for name in names), (
            "expected a snapshot that ends with .%s, found %s" % (compression, names))
        return len(tree)


# What follows the znodes in a snapshot of 3.5.3: the checksum, and a path with its length.
SNAPSHOT_END = struct.Struct(">qi1s")


def convert_to_3_5_3(data_dir, owners):
    """Replaces owners, {new: old}, in the only snapshot, and deletes the logs."""
    directory = os.path.join(data_dir, "version-2")
    for name in os.listdir(directory):
        path = os.path.join(directory, name)
        if name.startswith("log."):
            os.remove(path)
        elif name.startswith("snapshot."):
            with open(path, "rb") as f:
                body = f.read()[:-SNAPSHOT_END.size]
            for new, old in owners.items():
                pattern = struct.pack(">Q", new)
                assert body.count(pattern) == 1, "the test is wrong: the owner %#x is %d times in %s" % (
                    new, body.count(pattern), name)
                body = body.replace(pattern, struct.pack(">Q", old))
            with open(path, "wb") as f:
                f.write(body + SNAPSHOT_END.pack(zlib.adler32(body), 1, b"/"))


def open_old_ttls(kind, zkd):
    """The trees that a server of this kind shows with emulate353TTLNodes=true and =false.

    `zkd` makes the znodes: /stays has a TTL of an hour, /goes is due at once.
    """
    # Without these, a snapshot has more at its end than one of 3.5.3.
    settings = {"extendedTypesEnabled": "true", "digest.enabled": "false", "serializeLastProcessedZxid.enabled": "false"}
    # In 3.5.3, bit 63 marks a TTL, and the lower 40 bits are milliseconds.
    owners = {0xff << 56 | 3600001: 1 << 63 | 3600001, 0xff << 56 | 3600002: 1 << 63 | 1 << 50 | 1}
    trees = []
    for emulates in ("true", "false"):
        with tempfile.TemporaryDirectory(prefix="zk-roundtrip-") as data_dir:
            with zkd(data_dir=data_dir, extra=settings) as server, Client(server.port) as client:
                for path, ttl_ms in (("/stays", 3600001), ("/goes", 3600002)):
                    client.call("createTTL", create_body(path, b"t", flags=TTL, ttl_ms=ttl_ms))
                client.close_session()
            # Apache writes a snapshot when it starts.
            with servers.Apache39(data_dir=data_dir, extra=settings):
                pass
            snapshots = [name for name in os.listdir(os.path.join(data_dir, "version-2")) if name.startswith("snapshot.")]
            for name in sorted(snapshots, key=lambda name: int(name.split(".")[1], 16))[:-1]:
                os.remove(os.path.join(data_dir, "version-2", name))
            convert_to_3_5_3(data_dir, owners)
            extra = {**settings, "emulate353TTLNodes": emulates, "znode.container.checkIntervalMs": "100"}
            with kind(data_dir=data_dir, extra=extra) as server, Client(server.port) as client:
                if emulates == "true":
                    wait_until(lambda: not client.exists("/goes"),
                               "%s does not delete a TTL znode of 3.5.3 that is due" % server.name)
                    client.create("/stays/child")
                    client.delete("/stays/child")
                trees.append(client.tree())
                client.close_session()
    for tree in trees:
        del tree["/zookeeper/config"]
    return trees


def check_old_ttls(zkd):
    ours, apaches = open_old_ttls(zkd, zkd), open_old_ttls(servers.Apache39, zkd)
    paths, apaches_paths = ([sorted(tree) for tree in trees] for trees in (ours, apaches))
    assert paths[0] == apaches_paths[0] and "/stays" in paths[0], (
        "TTL znodes of 3.5.3, with emulation: Apache shows %s, zkd shows %s" % (apaches_paths[0], paths[0]))
    # Without emulation, Apache takes them for the ephemeral znodes of dead sessions. zkd does so only for /goes, whose TTL of over
    # 34 years makes its owner look like the ID of a session.
    assert paths[1] == sorted([*apaches_paths[1], "/stays"]), (
        "TTL znodes of 3.5.3, without emulation: Apache shows %s, zkd shows %s" % (apaches_paths[1], paths[1]))
    owners = [trees[0]["/stays"][1]["ephemeralOwner"] for trees in (ours, apaches)]
    assert owners == [0, 0], "expected that zkd and Apache show no owner of a TTL znode of 3.5.3, they show %s" % owners


def main():
    binary = argument_parser(__doc__).parse_args().zkd

    def zkd(extra=None, **kwargs):
        return servers.Zkd(binary, extra=servers.APACHES_PASSWORDS | (extra or {}), **kwargs)

    apache38, apache39 = servers.Apache38, servers.Apache39
    znodes = turns = 0
    for kinds, has_frequent_snapshots, is_killed, compression in (
            ((zkd, apache39, zkd, apache38, zkd), False, True, ""),
            ((apache39, zkd, apache39), True, False, ""),
            ((zkd, apache39, zkd), True, True, "gz"),
            ((zkd, apache38, zkd), True, True, "snappy")):
        znodes += pass_on(kinds, has_frequent_snapshots, is_killed, compression)
        turns += len(kinds)
    check_old_ttls(zkd)
    print("%d times a server has opened a data directory of another kind or its own, with %d znodes at the ends: no difference"
          % (turns, znodes))
    return 0


if __name__ == "__main__":
    sys.exit(main())
