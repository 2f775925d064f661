"""Do `zkd export` and `zkd import` work with Apache ZooKeeper 3.9 on either side?

    tests/system/run storage/export_import.py --zkd target/release/zkd

A subtree with all kinds of znodes goes from Apache to zkd and back to Apache, from server to server and from
data directories. What arrives must be the same. An Apache follower must apply the versions and
sequence numbers that a zkd leader has raised for an import. Takes about 30 seconds.
"""
import os
import re
import subprocess
import sys
import tempfile

from support.client import Client
from support.codes import CONTAINER, EPHEMERAL, SEQUENTIAL, TTL
from support.ensemble import Ensemble, apache39
from support.ensemble import zkd as zkd_kind
from support.program import argument_parser
from support.request_bodies import create_body
from support.servers import Apache39, Zkd

SETTINGS = {"extendedTypesEnabled": "true"}
AUTH = ("--auth", "digest:user:secret")
READ, ALL = 1, 31
# More than one transaction of an import.
MANY = 1000


def fill(client):
    """Creates znodes of all kinds below /app. The client stays connected, so that its ephemeral znode stays."""
    client.auth(b"user:secret")
    client.create("/app", b"root")
    client.create("/app/null", None)
    client.create("/app/empty", b"")
    client.create("/app/binary", os.urandom(1000))
    client.create("/app/large", b"x" * 900_000)
    client.create("/app/\u00e9\u20ac\u4e2d", "\u00e9".encode())
    client.create("/app/container", b"", CONTAINER, op="createContainer")
    client.create("/app/container/child")
    client.call("createTTL", create_body("/app/ttl", b"t", flags=TTL, ttl_ms=3600000))
    client.create("/app/ephemeral", b"e", EPHEMERAL)
    client.create("/app/secret", b"s", 0, [(ALL, "auth", ""), (READ, "ip", "10.0.0.0/8")])
    client.create("/app/secret/below", b"s", 0, [(ALL, "auth", "")])
    client.create("/app/read-only", b"r", 0, [(READ, "world", "anyone")])
    client.create("/app/queue")
    for _ in range(3):
        client.delete(client.create("/app/queue/item-", b"", SEQUENTIAL))
        client.set("/app/queue", b"changed")
    client.create("/app/many")
    for number in range(MANY):
        client.create("/app/many/%d" % number, b"%d" % number)


def export(zkd, *arguments):
    """The lines of an export without the first one, which names the source."""
    lines = subprocess.run([zkd, "export", *arguments], check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout
    return lines.split("\n", 1)[1]


def run_import(zkd, lines, to, *arguments):
    with tempfile.NamedTemporaryFile("w", suffix=".jsonl", encoding="utf-8") as file:
        file.write(lines)
        file.flush()
        return subprocess.run([zkd, "import", file.name, "--server", to, *arguments], check=False).returncode


def require_same(what, found, expected):
    if found != expected:
        for ours, theirs in zip(found.splitlines(), expected.splitlines()):
            if ours != theirs:
                sys.exit("%s: expected %s, found %s" % (what, theirs[:300], ours[:300]))
        sys.exit("%s: expected %d lines, found %d" % (what, expected.count("\n"), found.count("\n")))


def without_counters(lines):
    return re.sub(r',"(version|next_sequence)":\d+', "", lines)


def restart(ensemble, member):
    """Afterwards the member follows."""
    member.stop()
    ensemble.wait_for_roles(ensemble.running())
    member.launch()
    ensemble.wait_for_roles()


def check_apache_follower(binary, lines):
    with Ensemble([apache39, zkd_kind(binary), zkd_kind(binary)], extra=SETTINGS) as ensemble:
        follower = ensemble[1]
        if ensemble.wait_for_roles() is follower:
            restart(ensemble, follower)
        address = "127.0.0.1:%d" % follower.port
        assert run_import(binary, lines, address, "--to", "/app") == 0, "the import through Apache has failed"
        found = export(binary, address, "/app/queue")
        assert '"version":3,"next_sequence":3' in found, found
        assert follower.mntr()["digest_mismatches_count"] == "0", "Apache has another digest than its leader"
        restart(ensemble, follower)
        assert export(binary, address, "/app/queue") == found, "Apache has read other numbers from its log"
        created = ensemble.with_client(follower, lambda client: client.create("/app/queue/item-", b"", SEQUENTIAL))
        assert created == "/app/queue/item-0000000003", created
        ensemble.assert_no_errors()


def check_lower_counters(zkd, whole, address, client):
    """Apache cannot raise counters, so it gets only those imports that need no raising."""
    for to in (address, address + "/chroot"):
        assert run_import(zkd, whole, to, "--to", "/copies/1", "--parents") == 1, "an import has reset counters without the flag"
    assert not {"copies", "chroot"} & set(client.children("/")), "a refused import has written"
    queue = '{"path":"/","data":"%s","version":%d,"next_sequence":%d}\n{"path":"/a"}\n'
    for fields, expected in ((("x", 0, 2), 1), (("x", 1, 1), 1), (("x", 0, 1), 0), (("x", 0, 1), 0), (("x", 0, 2), 1), (("x", 1, 1), 1),
                             (("y", 2, 1), 1), (("y", 1, 1), 0)):
        code = run_import(zkd, queue % fields, address, "--to", "/plain", "--on-conflict", "replace")
        assert code == expected, "the import of %s exited with status %d" % (fields, code)
    assert run_import(zkd, whole, address, "--to", "/app", *AUTH) == 0, "znodes that have their counters already were refused"


def main():
    args = argument_parser(__doc__).parse_args()
    with Apache39(extra=SETTINGS) as apache, Zkd(args.zkd, extra=SETTINGS) as zkd:
        client = Client(apache.port)
        fill(client)
        apache_address, zkd_address = ("127.0.0.1:%d" % server.port for server in (apache, zkd))

        seen = export(args.zkd, apache_address, "/app", *AUTH)
        piped = subprocess.Popen([args.zkd, "export", apache_address, "/app", *AUTH], stdout=subprocess.PIPE)
        code = subprocess.run([args.zkd, "import", "--server", zkd_address], stdin=piped.stdout, check=False).returncode
        piped.stdout.close()
        assert (piped.wait(), code) == (0, 0), "export and import in a pipe ended with %s" % code
        require_same("from Apache to zkd through servers", export(args.zkd, zkd_address, "/app", *AUTH), seen)

        whole = export(args.zkd, apache.data_dir, "/app")
        assert '"ttl_ms":3600000' in whole and '"container":true' in whole, "TTL or container is missing"
        check_lower_counters(args.zkd, whole, apache_address, client)
        for server, address, options in ((zkd, zkd_address, []), (apache, apache_address, ["--reset-counters"])):
            code = run_import(args.zkd, whole, address, "--to", "/copies/1", "--parents", *options)
            assert code == 0, "the import into %s ended with %d" % (server.name, code)
            copy = export(args.zkd, server.data_dir, "/copies/1")
            # Apache cannot raise counters.
            compared = (copy, whole) if server is zkd else map(without_counters, (copy, whole))
            require_same("the copy on " + server.name, *compared)
            differs = run_import(args.zkd, whole, address, "--to", "/copies/1", "--diff", "--delete", *AUTH)
            assert differs == 0, "--diff on %s ended with %d" % (server.name, differs)
        client.close_session()
    check_apache_follower(args.zkd, whole)
    print("%d znodes went from Apache to zkd and back" % (whole.count("\n") - 1))


if __name__ == "__main__":
    main()
