"""Lets the lower half of the zxid run over in running servers.

Every leader starts its epoch with the counter at 0, whatever its files say, and 2^32 txns take most of a day. So the members
of the main ensemble only start from a used-up epoch. Two kinds of server can start near the end: a standalone server, which
continues the zxid of its snapshot, and an Apache leader with `testingonly.initialZxid`. The scenarios in src/core/tests/scenario show a
zkd leader stepping down, with a lower limit.
"""

from pathlib import Path

from support.client import Client
from support.ensemble import Ensemble, apache39, zkd
from support.servers import Zkd
from support.waiting import wait_until

from old_age.counters import expect
from old_age.seed import LAST_COUNTER, Znode, write_snapshot

AHEAD = 200
PATH = "/rollover"
ENDS = ("zxid on a standalone server: into the next epoch", "zxid in an ensemble with an Apache leader: into a new election")


def roll_over_standalone(binary: Path) -> str:
    first = 7 << 32 | LAST_COUNTER - AHEAD
    server = Zkd(binary)
    write_snapshot(server.data_dir, first, [Znode(PATH)])
    with server:
        with Client(server.port) as client:
            for version in range(2 * AHEAD):
                client.set(PATH, b"", version)
                # The session secret of a new database has taken one zxid, and the session another.
                expect(client.zxid, first + 3 + version, "zxid of a write")
            before = client.get(PATH)
        server.kill()
        server.start()
        with Client(server.port, zxid=client.zxid) as client:
            expect(client.get(PATH), before, "the znode after the log is replayed")
    return ENDS[0]


def roll_over_in_ensemble(binary: Path) -> str:
    """zkd refuses the gap that Apache's setting leaves in the log. So two Apache servers begin, and zkd joins with a snapshot."""
    ensemble = Ensemble([apache39, apache39, zkd(binary)])
    leader, replaced, _ = ensemble.members
    leader.server.extra["testingonly.initialZxid"] = str(LAST_COUNTER - AHEAD)
    # The newer snapshot makes it the leader although it has the lowest myid.
    write_snapshot(leader.server.data_dir, 2, [Znode(PATH)])
    write_snapshot(replaced.server.data_dir, 1, [Znode(PATH)])
    ensemble.launch = lambda: [member.launch() for member in (leader, replaced)]
    with ensemble:
        expect(ensemble.wait_for_roles().number, leader.number, "the first leader")
        ensemble.with_client(leader, lambda client: client.set(PATH, b"", 0))
        ensemble[3].launch()
        ensemble.wait_for_roles()
        replaced.stop()
        replaced.server.clean()
        replaced.server = Zkd(binary, extra=replaced.server.extra, port=replaced.port)
        replaced.configure(ensemble.members)
        replaced.launch()
        ensemble.wait_for_roles()

        epoch, zxids = leader.epoch(), []
        client = ensemble.client(replaced)
        try:
            while len(zxids) <= AHEAD:
                client.set(PATH, b"", len(zxids) + 1)
                zxids.append(client.zxid)
        except EOFError:
            pass    # An Apache leader does not say what became of the last write, so its client is disconnected.
        client.close()
        assert (epoch << 32 | LAST_COUNTER) in zxids, f"no write got the last zxid of epoch {epoch}; the last got {zxids[-1]:#x}"
        wait_until(lambda: replaced.epoch() > epoch, "no new epoch has begun")
        ensemble.wait_for_roles()
        with replaced.resume_session(client) as client:
            client.set(PATH, b"", len(zxids) + 1)
            assert client.zxid >> 32 > epoch, f"a write after the end of epoch {epoch} got the zxid {client.zxid:#x}"
        ensemble.assert_same_trees()
        ensemble.assert_no_errors()
    return ENDS[1]
