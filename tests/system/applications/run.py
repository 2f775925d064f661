"""What a system needs to run on ZooKeeper servers, and what its module has to say about it."""

import os
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from applications.disconnections import Disconnections
from applications.servers import Servers
from applications.work import Work
from support.ports import reserve_port
from support.waiting import wait_until

# Only runs that fail wait for so long. On a busy machine, a large Java program may take minutes to start.
PATIENCE_SECONDS = 600
STOP_SECONDS = 60
POLL_SECONDS = 0.05
# A piece of work that fails is tried again after this time.
RETRY_SECONDS = 0.05
# How often the leader is killed. The table shows the median.
KILLS = 3
# How many pieces of each kind of work must be finished between two events, unless a system says otherwise.
PIECES = 5
# Put before a command, this starts the program again whenever it ends, as an installation's supervisor does. Some systems need one:
# their servers exit when they lose their connection to ZooKeeper.
KEEP_RUNNING = ("sh", "-c", 'while :; do "$@"; sleep 0.1; done', "sh")


class Application:
    """A system that is built on ZooKeeper. The package's documentation shows how to write one."""

    name = ""
    about = ""
    # More settings for the ZooKeeper servers, such as {"jute.maxbuffer": "4194304"}.
    settings: Mapping[str, str] = {}
    # Whether it uses something that Apache does not have.
    needs_zkd = False
    # How many hosts of support/named_hosts.py it needs, if it sets up ZooKeeper servers with TLS.
    hosts = 0

    def install(self) -> None:
        """Downloads packages, unless they are there."""

    def play(self, run: Run) -> None:
        """What happens in a run: the system works while the ZooKeeper leader dies and every member restarts."""
        run.measure("ZooKeeper servers: time to start (s)", run.servers.start())
        began = time.monotonic()
        self.start(run)
        run.measure(f"{self.name}: time to start (s)", time.monotonic() - began)

        self.work(run)
        run.wait_for_work()
        run.kill_leaders()
        run.restart_members()
        self.exercise(run)
        run.wait_for_work()
        run.finish_work()
        self.check(run)
        run.measure("ZooKeeper servers: memory of the largest (MB)", run.servers.measure_memory() / 1e6)
        run.servers.check()

    def start(self, run: Run) -> None:
        raise NotImplementedError

    def work(self, run: Run) -> None:
        raise NotImplementedError

    def exercise(self, run: Run) -> None:
        """More that happens while the work goes on. All ZooKeeper servers run."""

    def check(self, run: Run) -> None:
        """Called when the work has been stopped. Everything still runs."""


class Process:
    """A process of the system, in a process group of its own, with its log in the run's directory."""

    def __init__(self, name: str, command: Sequence[str | Path], log: Path, environment: Mapping[str, str] | None,
                 stdin: int = subprocess.DEVNULL, stdout: int | None = None) -> None:
        self.name = name
        self.log = log
        with log.open("ab") as output:
            self.process = subprocess.Popen([str(word) for word in command], stdin=stdin, stdout=stdout or output, stderr=output,
                                            cwd=log.parent, env={**os.environ, **(environment or {})}, start_new_session=True,
                                            text=True)

    @property
    def is_running(self) -> bool:
        return self.process.poll() is None

    def log_text(self) -> str:
        return self.log.read_text(errors="replace")

    def kill(self) -> None:
        """SIGKILL, as if its machine had lost power."""
        self._signal(signal.SIGKILL)
        self.process.wait()

    def stop(self) -> None:
        """SIGTERM, and SIGKILL if it does not end in time or has left processes behind."""
        self._signal(signal.SIGTERM)
        try:
            self.process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            pass
        self.kill()

    def _signal(self, number: signal.Signals) -> None:
        try:
            os.killpg(self.process.pid, number)
        except ProcessLookupError:
            pass


class Run:
    """One system on one kind of ZooKeeper servers."""

    def __init__(self, servers: Servers, directory: Path) -> None:
        self.servers = servers
        # For files of the system. Also the working directory of its processes.
        self.directory = directory
        self.work = Work()
        self.pieces = PIECES
        # {what was measured, with its unit: value}
        self.measured: dict[str, float] = {}
        self._processes: list[Process] = []
        self._drivers: list[Process] = []
        self._threads: list[threading.Thread] = []
        self._is_over = threading.Event()

    def step(self, text: str) -> None:
        print(f"    {time.strftime('%H:%M:%S')}  {text}", flush=True)

    def measure(self, what: str, value: float) -> None:
        """Keeps a figure for the table. `what` ends with the unit: "time to start (s)". A count is an int and has no unit."""
        self.measured[what] = value
        self.step(f"{what}: {format_figure(value, 2)}")

    def port(self) -> int:
        """A free port that nobody else gets."""
        return int(reserve_port())

    def start(self, name: str, command: Sequence[str | Path], environment: Mapping[str, str] | None = None) -> Process:
        """Starts a process of the system. Its output goes to NAME.log. It is stopped at the end of the run."""
        process = Process(name, command, self.directory / f"{name}.log", environment)
        self._processes.append(process)
        return process

    def command(self, name: str, command: Sequence[str | Path], environment: Mapping[str, str] | None = None) -> str:
        """Runs a command to its end; returns what it prints. It must succeed."""
        done = subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              cwd=self.directory, env={**os.environ, **(environment or {})}, timeout=PATIENCE_SECONDS, check=False)
        with (self.directory / f"{name}.log").open("a") as log:
            log.write(done.stdout + done.stderr)
        if done.returncode != 0:
            raise AssertionError(f"{name} has failed with exit code {done.returncode}: {(done.stdout + done.stderr)[-2000:]}")
        return done.stdout

    def wait_for(self, condition: Callable[[], object], complaint: str, seconds: float = PATIENCE_SECONDS) -> None:
        """Like wait_until, but fails at once if a process of the system has ended, or if its work has failed."""
        def is_reached() -> bool:
            if condition():
                return True
            for process in self._processes:
                if process.process.poll() not in (None, -signal.SIGKILL, -signal.SIGTERM, 0, 143):
                    raise AssertionError(f"{process.name} has ended with exit code {process.process.returncode}")
            self.work.raise_failure()
            return False

        wait_until(is_reached, complaint, seconds, POLL_SECONDS)

    def wait_for_port(self, port: int) -> None:
        """Waits until a process listens on this port."""
        def accepts() -> bool:
            with socket.socket() as s:
                return s.connect_ex(("127.0.0.1", port)) == 0

        self.wait_for(accepts, f"nobody listens on port {port}")

    # The work.

    def repeat(self, kind: str, piece: Callable[[], None], pause_seconds: float = 0.0) -> None:
        """Calls a function again and again in a thread. Each call that returns is a finished piece of work.

        One that raises an OSError is tried again, because the system may be choosing a new leader. Any other exception means that
        the system did something wrong.
        """
        self.work.expect(kind)

        def repeat() -> None:
            while not self._is_over.wait(pause_seconds):
                try:
                    piece()
                    self.work.done(kind)
                except OSError:
                    self._is_over.wait(RETRY_SECONDS)
                except Exception as failure:
                    self.work.fail(f"{kind}: {type(failure).__name__}: {failure}")
                    return

        thread = threading.Thread(target=repeat, daemon=True)
        thread.start()
        self._threads.append(thread)

    def drive(self, name: str, kinds: Sequence[str], command: Sequence[str | Path],
              environment: Mapping[str, str] | None = None) -> None:
        """Starts a program that works until its standard input ends, checks what it did, and exits with 0.

        It prints "done KIND" for each finished piece, and "measured WHAT: NUMBER" for figures. All else goes to its log.
        """
        for kind in kinds:
            self.work.expect(kind)
        driver = Process(name, command, self.directory / f"{name}.log", environment, subprocess.PIPE, subprocess.PIPE)

        def read() -> None:
            assert driver.process.stdout is not None
            with driver.log.open("a") as log:
                for line in driver.process.stdout:
                    word, _, rest = line.strip().partition(" ")
                    if word == "done":
                        self.work.done(rest)
                        continue
                    log.write(line)
                    log.flush()
                    if word == "measured":
                        what, _, value = rest.rpartition(": ")
                        self.measure(what, float(value))
            if driver.process.wait() != 0 and not self._is_over.is_set():
                self.work.fail(f"{name} has ended with exit code {driver.process.returncode}: {driver.log_text()[-2000:]}")

        reader = threading.Thread(target=read, daemon=True)
        reader.start()
        self._drivers.append(driver)
        self._threads.append(reader)

    @contextmanager
    def pause_of(self, kind: str, event: str, more: int = 3) -> Iterator[None]:
        """Measures the longest pause of this work from here until `more` pieces were finished after the block."""
        since = time.monotonic()
        yield
        self.work.wait_for_more(kind, more, PATIENCE_SECONDS)
        self.measure(f"{event}: longest time without a {kind} (s)", self.work.longest_pause(kind, since))

    def wait_for_work(self) -> None:
        """Waits until more work of each kind is finished."""
        for kind in self.work.kinds():
            self.work.wait_for_more(kind, self.pieces, PATIENCE_SECONDS)

    def kill_leaders(self) -> None:
        elections: list[float] = []
        pauses: dict[str, list[float]] = {kind: [] for kind in self.work.kinds()}
        disconnections = Disconnections(self.servers)
        for _ in range(KILLS):
            leader = self.servers.leader_port()
            disconnections.before_fault(leader)
            since = time.monotonic()
            elections.append(self.servers.kill(leader))
            disconnections.count(leader)
            self.wait_for_work()
            for kind, longest in pauses.items():
                longest.append(self.work.longest_pause(kind, since))
            disconnections.count()
            self.servers.start_killed()
            self.wait_for_work()
            disconnections.count()
        self.measure("the leader is killed: time until another leads (s)", median(elections))
        for kind, longest in pauses.items():
            self.measure(f"the leader is killed: longest time without a {kind} (s)", median(longest))
        self.measure_disconnections(f"the leader is killed {KILLS} times", disconnections)

    def restart_members(self) -> None:
        since = time.monotonic()
        disconnections = Disconnections(self.servers)
        for port in self.servers.ports:
            disconnections.before_fault(port)
            self.servers.restart(port)
            disconnections.count(port)
            self.wait_for_work()
            disconnections.count()
        for kind in self.work.kinds():
            self.measure(f"each member restarts: longest time without a {kind} (s)", self.work.longest_pause(kind, since))
        self.measure_disconnections("each member restarts", disconnections)

    def measure_disconnections(self, event: str, counted: Disconnections) -> None:
        for where, tally in (("the stopped server", counted.at_stopped_server), ("the other servers", counted.at_other_servers)):
            self.measure(f"{event}: connections to {where}", tally.open_before)
            self.measure(f"{event}: disconnections from {where}", tally.lost)

    def finish_work(self) -> None:
        """Stops all work. Drivers check what they have done before they end."""
        self.work.raise_failure()
        self._is_over.set()
        for driver in self._drivers:
            assert driver.process.stdin is not None
            driver.process.stdin.close()
        for driver in self._drivers:
            code = driver.process.wait(PATIENCE_SECONDS)
            if code != 0:
                raise AssertionError(f"{driver.name} has ended with exit code {code}: {driver.log_text()[-2000:]}")
        for thread in self._threads:
            thread.join(PATIENCE_SECONDS)
        self.work.raise_failure()
        for kind in self.work.kinds():
            self.step(f"{self.work.count(kind)} × {kind}")

    def stop(self) -> None:
        """Kills everything that the run has started."""
        self._is_over.set()
        for process in [*self._drivers, *self._processes]:
            process.kill()


def format_figure(value: float, decimals: int) -> str:
    return str(value) if isinstance(value, int) else f"{value:.{decimals}f}"


def median(values: list[float]) -> float:
    return sorted(values)[len(values) // 2]
