"""Does a well-behaved client keep its session and its lock while other clients overload the servers and files are damaged?

    tests/system/run faults/overload_soak.py --zkd target/release/zkd [--minutes 20]        (as root)

Three servers have 256 MiB of memory and a volume of 512 MiB each (support/small_servers.py), with autopurge on. All the time:

  * a client leaks large and tiny, persistent and ephemeral znodes, and cleans up a while after they are refused;
  * twelve connections flood the servers with writes of 512 KiB;
  * on each server, a client leaks watches, and four clients do not read their responses;
  * on one server at a time, a bit is flipped in the newest log or snapshot, either while it runs or between a kill and a
    restart. The flood and the leak make files obsolete within seconds, so they pause for some of the flips, which the scrub must find.

A kazoo client holds one lock, and takes and releases another. If its server is killed, it fails over. It must keep its
session and its lock, none of its requests may be refused, and no server may exit. In the end all servers must have the same
tree. The test goes on beyond --minutes until each kind of overload and damage has happened once.
"""
import argparse
import itertools
import os
import random
import re
import statistics
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable
from pathlib import Path

from support import txn_log
from support.client import error_code
from support.client_programs import HERE
from support.client_threads import ClientThreads
from support.ensemble import Ensemble, Member
from support.greedy_clients import FLOOD_BYTES, NonReader, WatchLeaker, ZnodeLeaker, delete_leak, make_flood
from support.program import argument_parser
from support.small_servers import MIB, SmallServers, enter_mount_namespace
from support.waiting import wait_until

LOCK_HOLDER = os.path.join(HERE, "..", "clients", "kazoo_client", "lock_holder.py")
# A purge every hour never comes, so the servers have to purge because space is short.
SETTINGS = {"autopurge.purgeInterval": "1", "scrubInterval": "2s", "initLimit": "10", "syncLimit": "5"}
# How long a leak stays at its limit, and the time between two flips. A short run takes a tenth of its length.
PHASE_SECONDS_MAX = 15
PROGRESS_SECONDS = 60
OVERTIME_SECONDS_MAX = 300
# A server repairs itself at most 30 times a day. The servers are killed in turn.
KILLS_MAX = 3 * 25
# Damaged files are logged as errors, so ensemble.BUG_LINES does not fit.
BUG_LINES = re.compile(r"panicked|something is missing|out of its turn")
BLOCK_BYTES = 4096
FILE_KINDS = ("log", "snapshot")
SCRUB_METRIC = "file_damage_found"


class LockHolder:
    """The process of the well-behaved client, and what it has reported."""

    def __init__(self, ensemble: Ensemble, session_seconds: float) -> None:
        hosts = ",".join("%s:%d" % (member.host, member.port) for member in ensemble)
        self.process = subprocess.Popen([sys.executable, LOCK_HOLDER, hosts, str(session_seconds)],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.rounds: list[float] = []
        self.disconnections = 0
        self.faults: list[str] = []
        threading.Thread(target=self.read, args=(self.process.stdout,), daemon=True).start()

    def read(self, lines: Iterable[str]) -> None:
        for line in lines:
            match line.split():
                case ["round", seconds]:
                    self.rounds.append(float(seconds))
                case ["state", "CONNECTED" | "SUSPENDED" as state]:
                    self.disconnections += state == "SUSPENDED"
                case _:
                    self.faults.append(line.strip())
        self.faults.append("its output has ended")

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()

    def summary(self) -> str:
        ms = sorted(1000 * seconds for seconds in self.rounds) or [0.0]
        return "%d rounds with three writes each (median %.0f ms, 99th percentile %.0f ms, longest %.0f ms), %d disconnections" % (
            len(self.rounds), statistics.median(ms), ms[len(ms) * 99 // 100], ms[-1], self.disconnections)


def newest(member: Member, kind: str) -> tuple[int, Path | None]:
    """The zxid in the name of the newest log or snapshot, and its path."""
    files = [(int(found[1], 16), path) for path in Path(member.server.data_dir, "version-2").iterdir()
             if (found := re.fullmatch(kind + r"\.([0-9a-f]+)", path.name))]
    return max(files) if files else (-1, None)


def flip_bit(member: Member, kind: str, rng: random.Random) -> int | None:
    """Damages what the next start would read. Returns the zxid from which a snapshot makes the damage harmless.

    Returns None if the server has no such file at the moment.
    """
    zxid, path = newest(member, kind)
    if path is None:
        return None
    try:
        if kind == "snapshot":
            zxid, places = zxid + 1, range(path.stat().st_size)
        else:
            at, records, snapshot = txn_log.FILE_HEADER.size, [], newest(member, "snapshot")[0]
            for record_zxid, record in txn_log.records(path):
                end = at + txn_log.RECORD_HEADER.size + len(record) + 1
                if record_zxid > snapshot:
                    records.append((record_zxid, range(at, end)))
                at = end
            # Damage at the very end would look like a write that a crash has interrupted.
            earlier = records[:len(records) // 2]
            # A running server writes its last block again with each txn, which would undo the damage.
            last_block = at - at % BLOCK_BYTES
            lasting = [(record_zxid, span) for record_zxid, span in earlier if span.stop <= last_block]
            if not lasting:
                return None
            zxid, places = rng.choice(lasting)
        if not places:
            return None
        with path.open("r+b", buffering=0) as f:
            place = rng.choice(places)
            os.pwrite(f.fileno(), bytes([os.pread(f.fileno(), 1, place)[0] ^ 1 << rng.randrange(8)]), place)
            os.fsync(f.fileno())
    except FileNotFoundError:
        return None
    print("server %d: flipped a bit of byte %d of %s" % (member.number, place, path.name), flush=True)
    return zxid


class Soak:
    def __init__(self, ensemble: Ensemble, args: argparse.Namespace) -> None:
        self.ensemble, self.args = ensemble, args
        self.rng = random.Random(args.seed)
        self.phase_seconds = min(PHASE_SECONDS_MAX, args.minutes * 6)
        self.flows = threading.Event()
        self.flows.set()
        members = ensemble.members
        with ensemble.client(ensemble.wait_for_roles()) as client:
            for path in ("/held", "/turn", "/counter", "/leak"):
                client.create(path, b"0")
            self.flood = make_flood(client, members, self.flows)
            client.close_session()
        self.leaker = ZnodeLeaker(members, self.phase_seconds, self.flows)
        # They stay at their limit for another time than the znodes, so that the two leaks meet in every order.
        self.watchers = [WatchLeaker(member, self.phase_seconds * (1 + member.number / 3)) for member in members]
        self.non_readers = [NonReader(member, number % 2 == 1, 5 + number) for member in members for number in range(4)]
        self.load = ClientThreads([*self.flood, self.leaker, *self.watchers, *self.non_readers])
        self.holder = LockHolder(ensemble, args.session_seconds)
        self.damage: Counter[str] = Counter()
        self.least_free_mib = {member: member.server.free_mib() for member in members}
        self.began = self.reported = time.monotonic()

    def check(self) -> None:
        for member in self.ensemble:
            member.server.note_peak()
            self.least_free_mib[member] = min(self.least_free_mib[member], member.server.free_mib())
            assert member.is_running, "server %d has died with status %d" % (member.number, member.server.process.returncode)
        assert not self.holder.faults, "the well-behaved client reports: %s" % self.holder.faults[0]
        if self.load.failures:
            raise self.load.failures[0]
        if time.monotonic() > self.reported + PROGRESS_SECONDS:
            self.report()

    def wait(self, condition: Callable[[], object], complaint: str) -> None:
        """Like wait_until, but fails as soon as something has gone wrong."""
        def is_reached() -> object:
            self.check()
            return condition()

        wait_until(is_reached, lambda: "%s; the modes are %s" % (complaint, self.ensemble.modes()))

    def wait_for_health(self) -> None:
        self.wait(lambda: sorted(self.ensemble.modes().values()) == ["follower", "follower", "leader"], "not all servers serve")
        goal = len(self.holder.rounds) + 2
        self.wait(lambda: len(self.holder.rounds) >= goal, "the well-behaved client is stuck")

    def damage_running(self, member: Member, kind: str, pauses_flood: bool) -> None:
        def findings() -> int:
            return int(wait_until(member.mntr, "server %d does not answer mntr" % member.number).get(SCRUB_METRIC, 0))

        if pauses_flood:
            self.flows.clear()
            self.wait(lambda: not any(one.in_flight for one in self.flood), "the flood's writes get no responses")
        before = findings()
        if (zxid := flip_bit(member, kind, self.rng)) is not None:
            self.wait(lambda: newest(member, "snapshot")[0] >= zxid, "server %d still needs its damaged %s" % (member.number, kind))
            self.damage["found by the scrub" if findings() > before else "obsolete before the scrub came"] += 1
        self.flows.set()

    def damage_and_restart(self, member: Member, kind: str) -> None:
        print("server %d: killed as %s" % (member.number, member.mode()), flush=True)
        self.check()
        member.kill()
        self.damage["kills"] += 1
        if flip_bit(member, kind, self.rng) is not None:
            self.damage["restarts with a damaged " + kind] += 1
        member.launch()

    def damage_files(self) -> None:
        """Until the time is over, and both the scrub and a start have met damage."""
        end = self.began + self.args.minutes * 60
        victims = itertools.cycle(self.rng.sample(self.ensemble.members, 3))
        for turn in itertools.count():
            pause_end = min(end, time.monotonic() + self.phase_seconds)
            self.wait(lambda: time.monotonic() > pause_end, "the test is wrong: a pause is too long")
            self.wait_for_health()
            overtime = time.monotonic() - end
            needs_scrub, needs_restart = not self.damage["found by the scrub"], not self.damage["restarts with a damaged log"]
            if overtime > 0 and not needs_scrub and not needs_restart:
                return
            assert overtime < OVERTIME_SECONDS_MAX, "some damage is never noticed: %s" % dict(self.damage)
            if needs_restart or (overtime < 0 and turn % 2 == 0 and self.damage["kills"] < KILLS_MAX):
                self.damage_and_restart(next(victims), "log" if needs_restart else self.rng.choice(FILE_KINDS))
            else:
                self.damage_running(self.rng.choice(self.ensemble.members), self.rng.choice(FILE_KINDS),
                                    pauses_flood=needs_scrub or turn % 4 == 1)
            self.wait_for_health()

    def run(self) -> None:
        self.wait_for_health()
        with self.load:
            try:
                self.damage_files()
                self.wait(lambda: self.leaker.recoveries, "expected that creates are refused, and accepted after a cleanup")
                self.wait(lambda: all(one.refusals for one in self.watchers), "expected that each server refuses watches")
                self.wait(lambda: all(one.acks for one in (*self.flood, *self.non_readers)), "some clients were never served")
                self.wait_for_health()
            except BaseException:
                # Clients that wait for a stuck server would delay the report.
                for member in self.ensemble.running():
                    member.kill()
                raise
        self.ensemble.with_client(self.ensemble[1], delete_leak)
        self.wait_for_health()
        self.holder.stop()
        self.check_servers()

    def check_servers(self) -> None:
        # The client's session outlives its process. Its expiry must not change the tree during the comparison.
        with self.ensemble.client(self.ensemble[1]) as client:
            for parent in ("/held", "/turn"):
                for name in client.children(parent):
                    error_code(client.delete, parent + "/" + name)
        self.ensemble.assert_same_trees()
        for member in self.ensemble:
            found = member.mntr().get("memory_max_bytes")
            assert found == str(self.args.memory_mib * MIB), "server %d takes %s for its memory limit" % (member.number, found)
            bad = [line for line in member.log_text().splitlines() if BUG_LINES.search(line)]
            assert not bad, "server %d has logged:\n%s" % (member.number, "\n".join(bad[:20]))

    def report(self) -> None:
        self.reported = time.monotonic()
        seconds = self.reported - self.began
        print("after %.0f s:\n  the well-behaved client: %s" % (seconds, self.holder.summary()))
        print("  the flood: %.1f MB/s, %d disconnections" % (
            sum(one.acks for one in self.flood) * FLOOD_BYTES / 1e6 / seconds, sum(one.disconnections for one in self.flood)))
        print("  leaked znodes: %d requests accepted, %d refused, %d cleanups" % (
            self.leaker.acks, self.leaker.refusals, self.leaker.cleanups))
        print("  leaked watches: %d accepted, %d refused; connections that did not read: %d" % (
            sum(one.acks for one in self.watchers), sum(one.refusals for one in self.watchers),
            sum(one.acks for one in self.non_readers)))
        print("  damage: %s" % (", ".join("%s: %d" % pair for pair in self.damage.items()) or "none"))
        for member in self.ensemble:
            print("  server %d: peak resident memory %.0f MiB, least free space %.0f MiB" % (
                member.number, member.server.peak_mib, self.least_free_mib[member]), flush=True)


def main() -> int:
    parser = argument_parser(__doc__)
    parser.add_argument("--minutes", type=float, default=20, help="how long to run (default 20)")
    parser.add_argument("--memory-mib", type=int, default=256, metavar="N", help="of each server (default 256)")
    parser.add_argument("--volume-mib", type=int, default=512, metavar="N", help="of each server (default 512)")
    parser.add_argument("--rlimit", action="store_true", help="limit memory with RLIMIT_DATA even if a cgroup is possible")
    parser.add_argument("--session-seconds", type=float, default=10, metavar="N",
                        help="the well-behaved client's session timeout (default 10, at most 60)")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30), help="for the choice of servers and bits")
    parser.add_argument("--logs", type=Path, metavar="DIRECTORY", help="copy the servers' logs there, also if the test passes")
    args = parser.parse_args()
    enter_mount_namespace()
    with (SmallServers(args.zkd, args.memory_mib, args.volume_mib, may_use_cgroup=not args.rlimit) as small,
          Ensemble(small.make, 3, SETTINGS) as ensemble):
        print("seed %d; each server has %s" % (args.seed, ensemble[1].server.limits), flush=True)
        soak = Soak(ensemble, args)
        try:
            soak.run()
        finally:
            soak.holder.stop()
            soak.report()
            if args.logs:
                args.logs.mkdir(parents=True, exist_ok=True)
                for member in ensemble:
                    (args.logs / ("server-%d.log" % member.number)).write_text(member.log_text())
    print("the well-behaved client has kept its session and its lock, and no server has died; peak resident memory %.0f MiB"
          % max(member.server.peak_mib for member in ensemble))
    return 0


if __name__ == "__main__":
    sys.exit(main())
