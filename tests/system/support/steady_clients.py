"""Real Java, Curator, kazoo and C clients that write and watch all the time, and a check of what they report.

Each client knows one server. In every round it reads its own znode /NAME with a watch, sends four setData requests
at once, and waits for the responses and for the watch. So a lost response or event stops it. The znode's version
counts the writes that took effect. The client also watches /signal, and reads it again after each event. It ends with
its standard input, and prints lines that begin with its name:

    state STATE              its library has reported a connection state
    read VERSION             the version of its znode
    written NUMBER VERSION   the response to its write of this number
    failed NUMBER ERROR      the same, with an error
    unread ERROR             a read has failed
    signal DATA              what it has read from /signal
    latch gained|lost        Curator's LeaderLatch
"""
import contextlib
import os
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from support.client_programs import HERE, compile_c, compile_java
from support.ensemble import Ensemble, Member
from support.waiting import wait_until

KAZOO_CLIENT = os.path.join(HERE, "..", "clients", "kazoo_client", "steady_client.py")
CONNECTED = ("CONNECTED", "RECONNECTED", "SyncConnected")
DISCONNECTED = ("SUSPENDED", "Disconnected")
# Three rounds: at least two of them have begun after the wait has.
PROGRESS_WRITES = 12


@dataclass
class Report:
    """What one client has printed so far. `faults` is what it should not have seen."""

    name: str
    member: Member
    # Before the first connection, and while its server restarts.
    may_be_disconnected: bool = True
    is_connected: bool = False
    disconnections: int = 0
    responses: int = 0
    written: int = 0
    version: int = 0
    # Failed writes since the version was last seen. Each may have taken effect.
    uncertain: int = 0
    signal: int = -1
    holds_latch: bool = False
    latch_changes: int = 0
    faults: list[str] = field(default_factory=list)

    def take(self, words: list[str]) -> None:
        match words:
            case ["read", version]:
                self.see_version(int(version), self.version)
            case ["written", number, version]:
                if int(number) != self.responses and not self.may_be_disconnected:
                    self.faults.append("expected the response to write %d, got that to write %s" % (self.responses, number))
                self.see_version(int(version), self.version + 1)
                self.responses += 1
                self.written += 1
            case ["signal", data]:
                self.signal = int(data)
            case ["latch", change]:
                self.holds_latch = change == "gained"
                self.latch_changes += 1
            case ["state", state] if self.may_be_disconnected and state in CONNECTED + DISCONNECTED:
                self.disconnections += self.is_connected and state in DISCONNECTED
                self.is_connected = state in CONNECTED
            case ["failed", _, _] if self.may_be_disconnected:
                self.responses += 1
                self.uncertain += 1
            case ["unread", _] if self.may_be_disconnected:
                pass
            case _:
                self.faults.append("it reports " + " ".join(words))

    def see_version(self, version: int, expected: int) -> None:
        if not expected <= version <= expected + self.uncertain:
            self.faults.append("a write is lost or repeated: expected version %d, got %d" % (expected, version))
        self.version, self.uncertain = version, 0


class SteadyClients:
    """One client of each library on each of `members`. A wait fails as soon as any client has reported a fault."""

    def __init__(self, ensemble: Ensemble, members: list[Member]) -> None:
        self.ensemble = ensemble
        self.members = members
        self.reports = {report.name: report for report in (
            Report("%s-%d" % (library, member.number), member)
            for library in ("java", "curator", "kazoo", "c") for member in members)}
        self.signal = 0
        # How often the latch has changed hands. None while it may do so.
        self.latch_changes: int | None = None
        self.resources = contextlib.ExitStack()

    def __enter__(self) -> SteadyClients:
        with self.resources:
            directory = self.resources.enter_context(tempfile.TemporaryDirectory(prefix="zk-client-"))
            java, c = compile_java(directory, "SteadyClients"), compile_c(directory, "steady_client")
            with self.ensemble.client(self.ensemble.wait_for_roles()) as client:
                for name in ("signal", "latch", *self.reports):
                    client.create("/" + name, b"0")
                client.close_session()
            self.start(java, self.using("java") + self.using("curator"))
            for command, library in ((c, "c"), ([sys.executable, KAZOO_CLIENT], "kazoo")):
                for report in self.using(library):
                    self.start(command, [report])
            self.settle(list(self.reports.values()))
            self.resources = self.resources.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self.resources.close()

    def using(self, library: str) -> list[Report]:
        return [self.reports["%s-%d" % (library, member.number)] for member in self.members]

    def start(self, command: list[str], reports: list[Report]) -> None:
        arguments = [word for one in reports for word in (one.name, "%s:%d" % (one.member.host, one.member.port))]
        process = subprocess.Popen(command + arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.resources.callback(process.wait)
        self.resources.callback(process.kill)
        threading.Thread(target=self.read, args=(process.stdout, reports), daemon=True).start()

    def read(self, lines: Iterable[str], reports: list[Report]) -> None:
        try:
            for line in lines:
                name, *words = line.split()
                self.reports[name].take(words)
        finally:
            reports[0].faults.append("its output has ended, or cannot be parsed")

    def wait_for_all(self, condition: Callable[[Report], bool], what: str, reports: list[Report]) -> None:
        def is_reached() -> bool:
            faults = ["%s: %s" % (one.name, one.faults[0]) for one in self.reports.values() if one.faults]
            assert not faults, "clients have noticed something:\n" + "\n".join(faults)
            return all(map(condition, reports))

        wait_until(is_reached, lambda: "expected that every client %s, not so: %s" % (
            what, [one for one in reports if not condition(one)]))

    def wait_for_writes(self, reports: list[Report]) -> None:
        goals = {one.name: one.written + PROGRESS_WRITES for one in reports}
        self.wait_for_all(lambda one: one.is_connected and one.written >= goals[one.name],
                          "gets its responses and events", reports)

    def latch_holders(self) -> list[str]:
        return [one.name for one in self.reports.values() if one.holds_latch]

    def count_latch_changes(self) -> int:
        return sum(one.latch_changes for one in self.reports.values())

    def settle(self, reports: list[Report]) -> None:
        """Waits until these clients are connected. From then on they must stay so, and the latch must stay where it is."""
        self.wait_for_writes(reports)
        wait_until(lambda: len(self.latch_holders()) == 1, lambda: "the latch is held by %s" % self.latch_holders())
        self.latch_changes = self.count_latch_changes()
        for one in reports:
            one.may_be_disconnected = False

    def check(self) -> None:
        """Every client whose server runs must write, and its watch on /signal must still fire."""
        reports = [one for one in self.reports.values() if not one.may_be_disconnected]
        self.wait_for_writes(reports)
        self.signal += 1
        self.ensemble.with_client(reports[0].member, lambda client: client.set("/signal", b"%d" % self.signal))
        self.wait_for_all(lambda one: one.signal == self.signal, "is notified of signal %d" % self.signal, reports)
        assert self.latch_changes in (None, self.count_latch_changes()), (
            "the latch has changed its leader; it is held by %s" % self.latch_holders())

    @contextlib.contextmanager
    def restarting(self, member: Member) -> Iterator[None]:
        """This server's clients must be disconnected within the block, and come back with their sessions after it."""
        reports = [one for one in self.reports.values() if one.member is member]
        before = {one.name: one.disconnections for one in reports}
        for one in reports:
            one.may_be_disconnected = True
            if one.holds_latch:
                self.latch_changes = None
        yield
        self.wait_for_all(lambda one: one.disconnections > before[one.name], "notices that its server stops", reports)
        self.wait_for_writes(reports)
        self.check()
        self.settle(reports)
