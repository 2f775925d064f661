"""Counters that start near their ends, and a model of how they run over (docs/internals/protocol/semantics.md 1.3 to 1.5).

Every write names the version that the model expects, so the model also notices a write that an election has lost.
"""

from support.client import Client, error_code, stat_of
from support.codes import BAD_VERSION, NODE_EXISTS, SEQUENTIAL
from support.ensemble import Member
from support.request_bodies import create_body, set_acl_body, set_data_body, zkwire

from old_age.seed import INT_MAX, Znode

INT_MIN = -INT_MAX - 1
# Each counter moves by this much in a step, and starts two and a half steps before its end. So a member has restarted or
# synced on either side of the end by the second cycle.
STEP = 4
AHEAD = 10

ROOT = "/counters"
VERSIONS = {f"{ROOT}/positive": INT_MAX - AHEAD, f"{ROOT}/negative": -1 - AHEAD}
# Clients see twice the stored cversion, so that overflows at half the sequence numbers.
CREATES = {f"{ROOT}/half": 2**30 - AHEAD, f"{ROOT}/full": INT_MAX - AHEAD}
# The last session IDs before and after the sign changes.
INHERITED = [Znode(f"{ROOT}/session{owner}", owner=owner) for owner in (2**63 - 1, -(2**63) + 1)]
ZNODES = [
    Znode(ROOT),
    *(Znode(path, version=version, aversion=version) for path, version in VERSIONS.items()),
    *(Znode(path, creates=creates) for path, creates in CREATES.items()),
    *INHERITED,
]

ENDS = (
    "version: 2147483647 to -2147483648", "version: -2 to 0",
    "aversion: 2147483647 to -2147483648", "aversion: -2 to 0",
    "cversion: 2147483647 to -2147483648",
    "sequence number: stops at 2147483647",
    "xid at a leader: 2147483647 to 1", "xid at a follower: 2147483647 to 1",
)


def wrap(number: int) -> int:
    return (number - INT_MIN) % 2**32 + INT_MIN


def next_version(version: int) -> int:
    """Skips -1, which means "any version", as Apache does after 3.9 (docs/reference/compatibility.md)."""
    return 0 if version == -2 else wrap(version + 1)


def expect(found: object, expected: object, what: str) -> None:
    assert found == expected, f"{what}: expected {expected}, found {found}"


class Counters:
    """`seen` has every change of a counter that was not an ordinary increment, in the words of ENDS."""

    def __init__(self) -> None:
        self.versions = dict(VERSIONS)
        self.creates = dict(CREATES)
        self.seen: set[str] = set()

    def step(self, member: Member, client: Client) -> None:
        """Advances every counter through this client of `member`."""
        for path in self.versions:
            self.advance_versions(client, path, member.mode())
        for path in self.creates:
            for _ in range(STEP):
                self.advance_sequence(client, path)

    def note(self, counter: str, before: int, after: int) -> None:
        if after != before + 1:
            self.seen.add(f"{counter}: {before} to {after}")

    def advance_versions(self, client: Client, path: str, role: str) -> None:
        """The writes are pipelined, so that the leader checks them against uncommitted versions while the xid wraps."""
        first = self.versions[path]
        client.xid, sent = INT_MAX - STEP, []
        for _ in range(STEP):
            version = self.versions[path]
            for counter, op, body in (("version", "setData", set_data_body(path, b"", version)),
                                      ("aversion", "setACL", set_acl_body(path, zkwire.OPEN_ACL, version))):
                # Java's client continues with 1, because negative xids have other meanings.
                client.xid %= INT_MAX
                sent.append((client.send(op, body), counter, version))
            self.versions[path] = next_version(version)
        previous_xid = INT_MAX - STEP
        for sent_xid, counter, version in sent:
            xid, _, error, reply = client.receive()
            expect((xid, error), (sent_xid, 0), f"xid and error of the write to {path} at {counter} {version}")
            found = stat_of(zkwire.Decoder(reply))[counter]
            expect(found, next_version(version), f"{counter} of {path} after {version}")
            self.note(counter, version, found)
            self.note(f"xid at a {role}", previous_xid, xid)
            previous_xid = xid
        expect(error_code(client.set, path, b"", first), BAD_VERSION, f"error of a write to {path} with an old version")

    def advance_sequence(self, client: Client, parent: str) -> None:
        number, before = self.creates[parent], client.get(parent)[1]
        expect(before["cversion"], wrap(2 * number), f"cversion of {parent}")
        if number == INT_MAX:
            self.check_end(client, parent, before["pzxid"])
            return
        child = client.create(f"{parent}/n", flags=SEQUENTIAL)
        expect(child, f"{parent}/n{number:010}", "sequential name")
        after = client.get(parent)[1]
        self.creates[parent] += 1
        expect((after["cversion"], after["pzxid"]), (wrap(2 * number + 1), client.get(child)[1]["czxid"]),
               f"cversion and pzxid of {parent}")
        client.delete(child)
        self.note("cversion", after["cversion"], client.get(parent)[1]["cversion"])

    def check_end(self, client: Client, parent: str, pzxid: int) -> None:
        """The stored counter has stopped. Only sequential creates fail, also behind an uncommitted create."""
        expect(error_code(client.create, f"{parent}/n", flags=SEQUENTIAL), NODE_EXISTS, "error of a sequential create")
        creates = [("create", create_body(f"{parent}/m", flags=flags)) for flags in (0, SEQUENTIAL)]
        expect(client.multi(creates), [0, NODE_EXISTS], "errors of a multi")
        child = client.create(f"{parent}/plain")
        after = client.get(parent)[1]
        expect((after["cversion"], after["pzxid"]), (wrap(2 * INT_MAX - 1), pzxid), f"cversion and pzxid of {parent}")
        client.delete(child)
        self.seen.add(f"sequence number: stops at {INT_MAX}")
