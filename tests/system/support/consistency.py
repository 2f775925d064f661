"""Compares everything that the servers of an ensemble hold, once no client writes any more.

All servers that run must show the same tree, Stats, ACLs, ephemerals and gauges, and the clients' models
(mixed_writers) must agree with them. Under one zxid, the txn logs of all servers must hold the same bytes. No
server may complain about a digest, and zkd may log no error.

Apache servers sometimes damage their own database, by known bugs. Such a server shows that in its log; it is
counted, and starts again with an empty database.
"""
import collections
import itertools
import re

from support import txn_log
from support.client import Refused
from support.codes import NO_NODE
from support.mixed_writers import QUOTA, USER
from support.waiting import wait_until

QUIET_SECONDS = 180
# The leader's own timers end sessions and delete znodes.
POLL_SECONDS = 0.2
# Above the ids of sessions: the owners of containers and TTL znodes.
SPECIAL_OWNERS = 0xff << 56

# What an Apache server logs if its database is damaged.
DAMAGE = re.compile(
    r"[Dd]igest mismatch|[Dd]igests are not matching|Committing zxid 0x\w+ but next|Current zxid \d+ is <= \d+ for")
# While an Apache server stops following, two of its threads apply and log what is left (ZOOKEEPER-4712, and what of it is not
# fixed). From then on its digests do not match, or its log has txns after newer ones. These lines show that it stops following.
STOPS_FOLLOWING = re.compile(r"shutdown Follower|shutdown Observer|exception during packet send|Close of session 0x0")
STOPS_FOLLOWING_SECONDS = 2
# A follower of 3.8 fails with this under an Apache leader. Then txns are twice in its log, or missing (ZOOKEEPER-4394).
FOLLOWER_BUG = 'Cannot read field "hdr" because "pif" is null'
# The metrics that must be equal on all servers.
GAUGES = ("znode_count", "ephemerals_count", "global_sessions")


class QuietState:
    """What all servers show while no client writes.

    Waits until every znode and session that the servers delete by themselves is gone.
    """

    def __init__(self, ensemble, writers):
        self.leader = ensemble.wait_for_roles()

        def complaint() -> str:
            return ("without writes the servers still change: the leader has the sessions %s, the clients have %s; "
                    "znodes that should be gone: %s" % (hexes(sessions_of(self.leader)),
                                                        hexes(writer.session for writer in writers), self.pending_deletes))

        wait_until(lambda: self.read_all(ensemble, writers), complaint, QUIET_SECONDS, POLL_SECONDS)
        for writer in writers:
            writer.check(self.tree)

    def read_all(self, ensemble, writers):
        """Reads everything from every server. Returns False if something has changed meanwhile, or still has to."""
        def has_only_clients_sessions():
            for writer in writers:
                writer.keep_alive()
            return sessions_of(self.leader) == {writer.session for writer in writers}

        sessions = [writer.session for writer in writers]
        is_quiet = has_only_clients_sessions()
        self.pending_deletes = [path for writer in writers for path in writer.pending_deletes(read_changing_tree(self.leader))]
        if not is_quiet or self.pending_deletes:
            return False
        self.trees = {}
        for member in ensemble.running():
            self.trees[member.number] = read_changing_tree(member)
            for writer in writers:
                writer.keep_alive()
        self.ephemerals = {member.number: ephemerals_of(member) for member in ensemble.running()}
        self.gauges = {member.number: gauges_of(member) for member in ensemble.running()}
        self.digests = {member.number: digests_of(member) for member in ensemble.running()}
        # The sessions that have read the trees must be gone, and no client may have lost its own.
        return has_only_clients_sessions() and sessions == [writer.session for writer in writers]

    @property
    def tree(self):
        return self.trees[self.leader.number]

    def check(self, ensemble):
        for number, tree in self.trees.items():
            assert_equal_trees(self.tree, "the leader, %s," % self.leader.server.name, tree,
                               "server %d, %s," % (number, ensemble[number].server.name))
        owned = {path: stat["ephemeralOwner"] for path, (_, stat, _) in self.tree.items()
                 if 0 < stat["ephemeralOwner"] < SPECIAL_OWNERS}
        for number, found in self.ephemerals.items():
            assert found == owned, "ephemerals: `dump` of server %d shows %s, the tree has %s" % (number, found, owned)
        assert len(set(self.gauges.values())) == 1, "the servers' metrics %s differ: %s" % (GAUGES, self.gauges)
        for (one, digests), (other, other_digests) in itertools.combinations(self.digests.items(), 2):
            for zxid in digests.keys() & other_digests.keys():
                assert digests[zxid] == other_digests[zxid], "the digest at zxid %#x is %d on server %d and %d on server %d" % (
                    zxid, digests[zxid], one, other_digests[zxid], other)


class ConsistencyChecker:
    """Checks an ensemble several times, and counts what it has compared.

    `may_restart(member)` tells whether an Apache server that has damaged its database may start again.
    """

    def __init__(self, ensemble, may_restart=lambda _: True):
        self.ensemble, self.may_restart = ensemble, may_restart
        self.compared_txns = self.rewritten_multis = 0
        # How many Apache servers had damaged their databases, by kind.
        self.damaged = collections.Counter()
        # How much of each server's log was already looked at.
        self.log_lengths = collections.Counter()

    def check(self, writers):
        """Checks everything while no client writes; returns the QuietState."""
        self.ensemble.wait_for_roles()
        self.replace_damaged()
        state = QuietState(self.ensemble, writers)
        state.check(self.ensemble)
        self.compared_txns, self.rewritten_multis = compare_txn_logs(self.ensemble)
        self.ensemble.assert_no_errors()
        return state

    def replace_damaged(self):
        """Lets each damaged Apache server start with an empty database. The others have everything."""
        for member in self.ensemble:
            if member.server.name == "zkd" or not member.is_running:
                continue
            if not is_damaged(member, self.log_lengths[member.number]):
                continue
            self.ensemble.wait_for_roles()
            member.kill()
            self.ensemble.wait_for_roles()
            member.delete_database()
            self.log_lengths[member.number] = len(member.log_text())
            if self.may_restart(member):
                member.launch()
            self.damaged[member.server.name] += 1

    def check_restart(self, writers):
        """Stops and starts all servers that run. They must show the same before and after."""
        before, sessions = self.check(writers).tree, {writer.root: writer.session for writer in writers}
        running = self.ensemble.running()
        for member in running:
            member.stop()
        for member in running:
            member.launch()
        after = self.check(writers).tree
        # Some sessions were too short for the restart, so their ephemerals are gone.
        changed = [writer.root for writer in writers if writer.session != sessions[writer.root]]
        changed += [QUOTA + root for root in changed]
        before, after = ({path: znode for path, znode in tree.items() if not path.startswith(tuple(changed))}
                         for tree in (before, after))
        assert_equal_trees(before, "the leader before the restart", after, "the leader after it")


def hexes(numbers):
    return sorted("%#x" % number for number in numbers)


def read_tree(member):
    with member.connect(seconds=30) as client:
        client.auth(USER.encode())
        client.sync()
        try:
            tree = client.tree()
        finally:
            client.close_session()
    # Each server writes this znode by itself when it starts.
    tree["/zookeeper/config"][1].pop("mtime")
    return tree


def read_changing_tree(member):
    """Reads the tree again if a znode is deleted meanwhile."""
    while True:
        try:
            return read_tree(member)
        except Refused as refused:
            if refused.code != NO_NODE:
                raise
        except (OSError, EOFError) as failure:
            raise AssertionError("server %d has closed the connection of a client that reads the whole tree"
                                 % member.number) from failure


def assert_equal_trees(tree, name, other_tree, other_name):
    for path in sorted(tree.keys() | other_tree.keys()):
        assert tree.get(path) == other_tree.get(path), "%s is %s on %s and %s on %s" % (
            path, tree.get(path), name, other_tree.get(path), other_name)


def sessions_of(leader):
    """The sessions whose timeouts the leader watches."""
    text = leader.four_letter_word("dump").partition("ephemeral nodes dump")[0]
    return {int(found, 16) for found in re.findall(r"^\t(0x\w+)$", text, re.M)}


def ephemerals_of(member):
    """{path: session}, as `dump` shows them."""
    found, owner = {}, None
    text = member.four_letter_word("dump").partition("Sessions with Ephemerals")[2].partition("Connections dump")[0]
    for line in text.splitlines():
        if line.startswith("0x"):
            owner = int(line.rstrip(":"), 16)
        elif line.startswith("\t/"):
            found[line[1:]] = owner
    return found


def gauges_of(member):
    metrics = member.mntr()
    return tuple(metrics.get(name) for name in GAUGES)


def digests_of(member):
    """{zxid: digest of the tree}. A server has one for every 128th txn that it has applied since it started."""
    return {int(zxid, 16): int(digest)
            for zxid, digest in re.findall(r"^([0-9a-f]+): (-?\d+)$", member.four_letter_word("hash"), re.M)}


def compare_txn_logs(ensemble):
    """Fails if two servers have logged different bytes under one zxid.

    Returns how many txns were in several logs, and how many were failed multis that Apache had written differently.
    """
    logs = {member.number: txn_log.records_by_zxid(member.server.data_dir) for member in ensemble}
    compared = rewritten = 0
    for zxid in sorted(set().union(*logs.values())):
        records = {(number, record) for number, log in logs.items() for record in log.get(zxid, ())}
        compared += len({number for number, _ in records}) > 1
        if len({record for _, record in records}) == 1:
            continue
        # Once Apache has applied a failed multi, it logs the parts before the error without their types.
        essentials = {repr(txn_log.failed_multi(record)) for _, record in records}
        assert len(essentials) == 1 and "None" not in essentials, "the txn %#x is not the same in all logs:\n%s" % (
            zxid, "\n".join("server %d, %s: %s" % (number, ensemble[number].server.name, record.hex())
                            for number, record in sorted(records)))
        rewritten += 1
    return compared, rewritten


def is_damaged(member, log_start):
    """Whether the log of an Apache server, from `log_start` on, shows that its database is damaged.

    Fails if the log complains about digests for any other reason than the known bugs.
    """
    # [main] loads the server's own files: a snapshot that was written under writes, and then the txns logged since. Their
    # digests do not match on the way.
    lines = [line for line in member.log_text()[log_start:].splitlines() if "[main]" not in line]
    complaint = next(filter(DAMAGE.search, outside_snapshots(lines)), None)
    if complaint:
        stops = [at for at in map(second_of_day, filter(STOPS_FOLLOWING.search, lines)) if at]
        assert any(abs(second_of_day(complaint) - at) <= STOPS_FOLLOWING_SECONDS for at in stops), (
            "server %d, %s, complains about its database, and not because it has stopped following: %s" % (
                member.number, member.server.name, complaint))
    return complaint is not None or any(FOLLOWER_BUG in line for line in lines)


def outside_snapshots(lines):
    """Leaves out what a learner logs while it applies the leader's snapshot and what follows it.

    An Apache leader writes its snapshot while it applies txns, so that its digest does not match at first.
    """
    is_inside = False
    for line in lines:
        is_inside = "Getting a snapshot from leader" in line or (is_inside and "Learner received UPTODATE" not in line)
        if not is_inside:
            yield line


def second_of_day(line):
    """When a line of Apache's log was written; None if it does not begin with a time."""
    found = re.match(r"(\d\d):(\d\d):(\d\d\.\d+) ", line)
    return found and 3600 * int(found[1]) + 60 * int(found[2]) + float(found[3])
