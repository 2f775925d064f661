"""Does zkd tell dead servers from slow ones, and what do clients see meanwhile?

    tests/system/run faults/stalls.py --zkd target/release/zkd [--only PART]

    hung_disk          A leader whose log cannot be written hands over.
    slow_observer      A voter does not wait for its snapshot behind an observer's.
    short_stall        A stall of all quorum connections disconnects no client.
    peer_timeout       With a larger peerTimeoutMs, it does not even cause an election.
    large_packet       A packet that takes longer than peerTimeoutMs on a slow line causes no election.
    bad_link           One follower that loses its leader does not depose it.
    no_quorum          Without a quorum a connection gets no response, and is closed after a third of its session timeout.
    setting_off        With keepClientConnections=false, an election closes connections.
    deposed_leader     sync and a read at a deposed leader do not return old data.
    paused_server      A standalone server that was paused keeps the sessions whose pings have arrived meanwhile.

Needs the permission to ptrace a child process. Takes about 50 seconds.
"""
import contextlib
import ctypes
import os
import select
import signal
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from support.client import Client, data_of
from support.codes import EPHEMERAL
from support.comparisons import assert_equal
from support.ensemble import Ensemble, Member, zkd
from support.program import argument_parser, run_parts
from support.relays import RelayedEnsemble
from support.request_bodies import create_body, read_body, set_data_body, zkwire
from support.servers import NOT_SERVING, Zkd
from support.timing import expect_in_time, run_with_time_limits
from support.waiting import wait_until

SETTINGS = {"tickTime": "2000", "initLimit": "10", "syncLimit": "5"}
# Longer than the default of peerTimeoutMs, and much shorter than syncLimit.
STALL_SECONDS = 2.5
# For what takes a few seconds if the server is right, and for ever if it is not.
GIVE_UP_SECONDS = 40
PING = zkwire.request(-2, "ping", b"")
PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT = 17, 0x4206, 0x4207
WAIT_FOR_THREADS = 0x40000000       # __WALL


class Counter:
    """A client that sets a znode of its own. The znode's version shows that each write took effect once."""

    def __init__(self, member: Member) -> None:
        self.member = member
        self.client = member.connect()
        self.path = self.client.create("/counter-%d" % member.number)
        self.sent = 0

    def send(self, data: bytes = b"") -> None:
        self.client.send("setData", set_data_body(self.path, data))
        self.sent += 1

    def confirm(self) -> None:
        try:
            assert_equal("the error code of a write", self.client.receive()[2], 0)
            assert_equal("the writes that took effect", self.client.get(self.path)[1]["version"], self.sent)
        except (EOFError, ConnectionError):
            raise AssertionError("server %d has closed its client's connection" % self.member.number) from None

    def write(self, data: bytes = b"") -> None:
        self.send(data)
        self.confirm()

    def write_until(self, condition: Callable[[], bool], complaint: str) -> None:
        def write_and_look() -> bool:
            self.write()
            return condition()

        wait_until(write_and_look, complaint, GIVE_UP_SECONDS)


@contextlib.contextmanager
def same_leader(ensemble: Ensemble) -> Iterator[Member]:
    """Fails if a leader is elected within the block."""
    leader = ensemble.wait_for_roles()
    epoch = leader.epoch()
    yield leader
    found = ensemble.wait_for_roles()
    assert_equal("the leader and its epoch", (found.number, found.epoch()), (leader.number, epoch))
    ensemble.assert_no_errors()


@contextlib.contextmanager
def hung_log(member: Member) -> Iterator[None]:
    """Stops the thread that writes the transaction log, and no other."""
    def only_log_thread() -> int | None:
        # A thread that it starts has the same name for a moment, and may end while the names are read.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            names = Path("/proc/%d/task" % member.server.pid).glob("*/comm")
            found = [int(name.parent.name) for name in names if name.read_text() == "txn-log\n"]
            return found[0] if len(found) == 1 else None
        return None

    thread = wait_until(only_log_thread, "expected one thread with the name txn-log")
    ptrace = ctypes.CDLL(None, use_errno=True).ptrace
    for request in (PTRACE_SEIZE, PTRACE_INTERRUPT):
        if ptrace(request, thread, None, None) != 0:
            raise OSError(ctypes.get_errno(), "cannot stop a thread of the server with ptrace")
    os.waitpid(thread, WAIT_FOR_THREADS)
    try:
        yield
    finally:
        ptrace(PTRACE_DETACH, thread, None, None)


def check_hung_disk(binary: str) -> str:
    with Ensemble(zkd(binary), 3, {**SETTINGS, "syncLimit": "2"}) as ensemble:
        leader = ensemble.wait_for_roles()
        others = ensemble.followers()
        counter = Counter(others[0])
        with hung_log(leader):
            began = time.monotonic()
            counter.write_until(lambda: any(other.mode() == "leader" for other in others),
                                "the server with the hung disk has not handed over")
            counter.write()
            seconds = time.monotonic() - began
        expect_in_time(7 < seconds < 13, "expected a new leader 8 s after the disk hangs, it took %.1f s" % seconds)
        ensemble.wait_for_roles()
        counter.write()
        ensemble.assert_same_trees()
    return "a leader with a hung disk hands over after %.1f s" % seconds


def check_slow_observer(binary: str) -> str:
    # Much more than the kernel's buffers hold. The observer would need two minutes.
    values, value_bytes, bytes_per_second = 48, 500_000, 200_000
    ensemble = RelayedEnsemble(zkd(binary), 4, {**SETTINGS, "commitLogCount": "10"}, observers=1)
    with ensemble, same_leader(ensemble) as leader:
        voter, observer = ensemble.followers()[0], ensemble[4]
        for learner in (voter, observer):
            learner.kill()
            learner.delete_database()
        with leader.connect() as client:
            for number in range(values):
                client.create("/%d" % number, os.urandom(value_bytes))
        line = ensemble.relays[observer, leader]
        line.bytes_per_second, line.forwarded_bytes = bytes_per_second, 0
        observer.launch()
        wait_until(lambda: line.forwarded_bytes > bytes_per_second / 2, "the observer gets no snapshot")
        voter.launch()
        wait_until(lambda: voter.mode() == "follower", "the voter waits behind the observer", GIVE_UP_SECONDS)
        assert_equal("the observer's mode", observer.mode(), "looking")
        assert "the leader's snapshot has arrived" in voter.log_text(), "the test is wrong: the voter has needed no snapshot"
        ensemble.heal()
    return "a voter gets its snapshot while an observer still receives its own"


def stall_under_clients(ensemble: RelayedEnsemble) -> None:
    """Each server has a client, with a write in flight during the stall."""
    ensemble.wait_for_roles()
    counters = [Counter(member) for member in ensemble]
    for relay in ensemble.relays.values():
        relay.flows.clear()
    for counter in counters:
        counter.send()
    time.sleep(STALL_SECONDS)
    ensemble.heal()
    for counter in counters:
        counter.confirm()
        counter.write()
    ensemble.assert_no_errors()


def check_short_stall(binary: str) -> str:
    with RelayedEnsemble(zkd(binary), 3, SETTINGS) as ensemble:
        stall_under_clients(ensemble)
    return "a stall of %.1f s disconnects no client" % STALL_SECONDS


def check_peer_timeout(binary: str) -> str:
    with RelayedEnsemble(zkd(binary), 3, {**SETTINGS, "peerTimeoutMs": "8000"}) as ensemble, same_leader(ensemble):
        stall_under_clients(ensemble)
    return "a stall below peerTimeoutMs causes no election"


def check_large_packet(binary: str) -> str:
    value = os.urandom(900_000)
    with RelayedEnsemble(zkd(binary), 3, SETTINGS) as ensemble, same_leader(ensemble) as leader:
        counter = Counter(ensemble.followers()[0])
        lines = ensemble.relays_to(leader)
        connections = [line.learner_connections for line in lines]
        for line in lines:
            line.bytes_per_second = len(value) / STALL_SECONDS
        began = time.monotonic()
        counter.write(value)
        seconds = time.monotonic() - began
        assert seconds > STALL_SECONDS, "the test is wrong: the write has not taken the slow line"
        assert_equal("the followers' connections to the leader", [line.learner_connections for line in lines], connections)
    return "a write that takes %.1f s on slow lines causes no election" % seconds


def check_bad_link(binary: str) -> str:
    with RelayedEnsemble(zkd(binary), 3, SETTINGS) as ensemble, same_leader(ensemble) as leader:
        healthy, victim = ensemble.followers()
        counter = Counter(healthy)
        ensemble.relays[victim, leader].flows.clear()
        counter.write_until(lambda: victim.mode() == "looking", "the follower does not notice that its leader is silent")
        # Meanwhile the follower asks the others for their votes.
        end = time.monotonic() + STALL_SECONDS
        counter.write_until(lambda: time.monotonic() > end, "writes are too slow")
        ensemble.heal()
    return "a follower with a bad link does not depose the leader"


def check_no_quorum(binary: str) -> str:
    timeout_seconds, hold_seconds = 6, 2
    for role in ("follower", "leader"):
        with Ensemble(zkd(binary), 3, SETTINGS) as ensemble:
            leader = ensemble.wait_for_roles()
            survivor = leader if role == "leader" else ensemble.followers()[0]
            client = survivor.connect(timeout_ms=timeout_seconds * 1000)
            first, last = sorted((member for member in ensemble if member is not survivor), key=lambda one: one is leader)
            first.kill()
            client.get("/")
            began = time.monotonic()
            last.kill()
            ensemble.wait_for_no_service()
            assert_equal("srvr", survivor.four_letter_word("srvr"), NOT_SERVING.decode())
            with contextlib.suppress(ConnectionError):
                client.conn.send(PING)
                client.send("getData", read_body("/"))
            assert_equal("what a %s without a quorum sends" % role, client.conn.until_eof(GIVE_UP_SECONDS), b"")
            seconds = time.monotonic() - began
            complaint = "expected that the %s closes the connection after %d s, it took %.1f s" % (role, hold_seconds, seconds)
            assert hold_seconds * 0.75 < seconds, complaint
            expect_in_time(seconds < hold_seconds + 1, complaint)
            with contextlib.suppress(EOFError, ConnectionError), survivor.connect():
                raise AssertionError("a %s without a quorum accepts a new session" % role)
            ensemble.assert_no_errors()
    return "without a quorum, a connection gets no response and is closed after a third of its session timeout"


def check_setting_off(binary: str) -> str:
    with Ensemble(zkd(binary), 3, {**SETTINGS, "keepClientConnections": "false"}) as ensemble:
        leader = ensemble.wait_for_roles()
        clients = [member.connect() for member in ensemble.followers()]
        leader.kill()
        ensemble.wait_for_roles()
        for client in clients:
            with contextlib.suppress(EOFError, ConnectionError):
                client.get("/")
                raise AssertionError("with keepClientConnections=false, a connection has outlived an election")
        ensemble.assert_no_errors()
    return "keepClientConnections=false closes connections at an election"


def check_deposed_leader(binary: str) -> str:
    # With this timeout the old leader takes its followers for alive until the end of the test.
    with RelayedEnsemble(zkd(binary), 3, {**SETTINGS, "peerTimeoutMs": "10000"}) as ensemble:
        old = ensemble.wait_for_roles()
        others = ensemble.followers()
        reader = old.connect()
        reader.create("/value", b"old")
        for relay in ensemble.relays_to(old):
            relay.disconnect_callers()
        wait_until(lambda: any(other.mode() == "leader" for other in others), "the followers elect no new leader")
        ensemble.with_client(others[0], lambda client: client.set("/value", b"new"))
        mode = old.mode()
        try:
            reader.send("sync", zkwire.ustr("/value"))
            reader.send("getData", read_body("/value"))
            # Time for a wrong response.
            select.select([reader.conn.s], [], [], 1)
            ensemble.heal()
            assert_equal("the error code of sync", reader.receive()[2], 0)
            assert_equal("the data after sync", data_of(reader.receive()[3])[0], b"new")
        except (EOFError, ConnectionError):
            raise AssertionError("the deposed leader has closed its client's connection") from None
        ensemble.assert_no_errors()
    return "sync and a read at a deposed leader (mode: %s) return the new data" % mode


def check_paused_server(binary: str) -> str:
    timeout_ms, pause_seconds, count = 3000, 4, 800
    with Zkd(binary, extra={"tickTime": "500"}) as server, contextlib.ExitStack() as stack:
        clients: list[Client] = []
        last_pings = time.monotonic()

        def ping_if_due() -> None:
            nonlocal last_pings
            if time.monotonic() > last_pings + timeout_ms / 6000:
                last_pings = time.monotonic()
                for client in clients:
                    with contextlib.suppress(ConnectionError):
                        client.conn.send(PING)

        def ping_until(condition: Callable[[], bool], complaint: str) -> None:
            def ping_and_look() -> bool:
                ping_if_due()
                return condition()

            wait_until(ping_and_look, complaint, GIVE_UP_SECONDS)

        observer = stack.enter_context(Client(server.port))
        observer.create("/locks")
        for number in range(count):
            clients.append(stack.enter_context(Client(server.port, timeout_ms)))
            clients[-1].send("create", create_body("/locks/%d" % number, flags=EPHEMERAL))
            ping_if_due()
        ping_until(lambda: len(observer.children("/locks")) == count, "not all clients get their locks")
        stack.enter_context(Client(server.port, timeout_ms)).create("/silent", flags=EPHEMERAL)
        server.signal(signal.SIGSTOP)
        try:
            end = time.monotonic() + pause_seconds
            ping_until(lambda: time.monotonic() > end, "the pause does not end")
        finally:
            server.signal(signal.SIGCONT)
        ping_until(lambda: not observer.exists("/silent"), "after a pause, the session of a silent client does not expire")
        observer.sync()
        assert_equal("the locks that are left after the pause", len(observer.children("/locks")), count)
    return "a paused server keeps %d live sessions, and expires a silent one" % count


PARTS = {"hung_disk": check_hung_disk, "slow_observer": check_slow_observer, "short_stall": check_short_stall,
         "peer_timeout": check_peer_timeout, "large_packet": check_large_packet, "bad_link": check_bad_link,
         "no_quorum": check_no_quorum, "setting_off": check_setting_off, "deposed_leader": check_deposed_leader,
         "paused_server": check_paused_server}


def main() -> None:
    args = argument_parser(__doc__, with_parts=True).parse_args()
    run_parts(PARTS, args.only, args.zkd)


if __name__ == "__main__":
    sys.exit(run_with_time_limits(main))
