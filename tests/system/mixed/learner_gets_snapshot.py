"""Does a server work after it has got its whole database from the leader (SNAP)?

    tests/system/run mixed/learner_gets_snapshot.py --zkd target/release/zkd [--apache]

Apache servers must open the files that such a server has written. And a slow transfer must not be given up:
initLimit limits how long the leader may be silent, not how long the whole database takes. Takes about 40
seconds.
"""
import os
import shutil
import sys
import tempfile
import time

from support.client import Client
from support.ensemble import Ensemble
from support.program import argument_parser, chosen_kind
from support.relays import Relay
from support.servers import Apache38, Apache39
from support.waiting import wait_until

TICK_MS = 500
LIMIT_TICKS = 8
LIMIT_SECONDS = TICK_MS * LIMIT_TICKS / 1000
SETTINGS = {"tickTime": str(TICK_MS), "initLimit": str(LIMIT_TICKS), "syncLimit": str(LIMIT_TICKS),
            "forceSnapshotSync": "true"}
# The database is large, so that the kernel's buffers (up to 4 MB) hold only a small part of it. The transfer takes three times
# as long as the leader may be silent.
VALUE = bytes(250_000)
VALUES = 144
BYTES_PER_SECOND = len(VALUE) * VALUES / (3 * LIMIT_SECONDS)


def fill(ensemble, member, count, value):
    with ensemble.client(member) as client:
        for number in range(count):
            client.create("/value-%d" % number, value)
        client.close_session()


def check_apache_opens_files(kind):
    with Ensemble(kind, 3, SETTINGS) as ensemble:
        fill(ensemble, ensemble.wait_for_roles(), 20, b"1")
        learner = ensemble.followers()[0]
        learner.kill()
        learner.delete_database()
        learner.launch()
        ensemble.wait_for_roles()
        expected = ensemble.assert_same_trees()
        learner.kill()
        files = os.listdir(os.path.join(learner.server.data_dir, "version-2"))
        assert any(name.startswith("snapshot.") and name != "snapshot.0" for name in files), (
            "expected a snapshot with the leader's database, found the files %s" % files)
        for apache in (Apache38, Apache39):
            with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
                data_dir = os.path.join(directory, "data")
                shutil.copytree(learner.server.data_dir, data_dir)
                with apache(data_dir=data_dir) as server, Client(server.port) as client:
                    found = client.tree()
                    client.close_session()
            missing = [path for path in expected if path not in found]
            assert not missing, "%s has opened the files %s, and does not show %s" % (server.name, files, missing)


def check_slow_transfer(kind):
    """Returns how many seconds the learner took."""
    with Ensemble(kind, 3, SETTINGS) as ensemble:
        first, leader, learner = ensemble
        learner.kill()
        found = ensemble.wait_for_roles([first, leader])
        assert found is leader, "expected that server 2 leads, server %d does" % found.number
        fill(ensemble, leader, VALUES, VALUE)
        relay = Relay(leader.ports[0])
        relay.bytes_per_second = BYTES_PER_SECOND
        learner.server.extra["server.%d" % leader.number] = "%s:%d:%d" % (leader.host, relay.port, leader.ports[1])
        began = time.monotonic()
        learner.launch()
        wait_until(lambda: learner.mode() == "follower",
                   lambda: "expected that server 3 becomes a follower, it is %s" % learner.mode())
        seconds = time.monotonic() - began
        connections = relay.learner_connections
        assert connections == 1, "expected one connection to the leader, the learner has made %d" % connections
        assert seconds > 2 * LIMIT_SECONDS, "the test is too fast to show anything: the transfer took %.1f s" % seconds
        tree = ensemble.tree(learner)
        wrong = [number for number in range(VALUES) if tree.get("/value-%d" % number, (None,))[0] != VALUE]
        assert not wrong, "the learner does not show the values %s" % wrong
        return seconds


def main():
    kind = chosen_kind(argument_parser(__doc__, with_apache=True).parse_args())
    check_apache_opens_files(kind)
    seconds = check_slow_transfer(kind)
    print("Apache opens the database that a leader has sent; a transfer of %.1f s succeeds with an initLimit of %.1f s" % (
        seconds, LIMIT_SECONDS))
    return 0


if __name__ == "__main__":
    sys.exit(main())
