"""The servers that scripts/bench compares: their settings, and what is measured on them. All listen on loopback addresses only.

tests/system/support/servers.py starts and stops them.
"""

import contextlib
import copy
import http.client
import json
import os
import random
import re
import shlex
import shutil
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from support import request_bodies as request_bodies
from support import servers as base
from support.client import Client as Client
from support.waiting import wait_until

# Each server is measured with the threads that it chooses itself.
os.environ.setdefault(base.THREADS_VARIABLE, "auto")

APACHE_STANDALONE_MAIN = "org.apache.zookeeper.server.ZooKeeperServerMain"
# {version that can be measured: the tests' class with the same jars}
APACHE = {"3.8.6": base.Apache38, "3.9.6": base.Apache39}
START_SECONDS_MAX = 600
POLL_SECONDS = 0.002
# Long, so that no session expires because a measurement is slow.
SESSION_MS_MAX = 600_000
# How long a load generator may take for its next line.
LINE_SECONDS_MAX = 600
SNAPSHOT_SECONDS_MAX = 1800
# A disk that discards freed blocks is at least this fast.
FREED_BYTES_PER_SECOND = 500e6

_taken: set[int] = set()


def free_port(ports):
    """Returns a free port of this range, a different one each time. So a server that is started again finds its port free."""
    for _ in range(1000):
        port = random.SystemRandom().choice(ports)
        with socket.socket() as s:
            try:
                s.bind(("127.0.0.1", port))
            except OSError:
                continue
        if port not in _taken:
            _taken.add(port)
            return port
    raise RuntimeError(f"there is no free port in {ports}; choose others by --ports")


def status_bytes(pid, field):
    """A memory field of /proc/PID/status, in bytes."""
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith(field + ":"):
            return int(line.split()[1]) * 1024
    raise RuntimeError(f"no {field} in the status of process {pid}")


def zxid_of(path):
    """The zxid in the name of a snapshot or a log."""
    return int(path.suffix[1:], 16)


def delete_and_settle(paths: Sequence[Path]) -> None:
    """Deletes files, and waits until the disk has freed them. Nothing announces that, and until then it stalls every flush."""
    freed = 0
    for path in paths:
        with contextlib.suppress(FileNotFoundError):
            freed += path.stat().st_blocks * 512
            path.unlink()
    if freed:
        os.sync()
        time.sleep(freed / FREED_BYTES_PER_SECOND)


class Server(base.Server):
    """One server process with a data directory of its own.

    `extra` has more settings for zoo.cfg, and `environment` more variables for the process. `bench` is the command of the load
    generator, which connects to `load_port` with `load_options`.
    """

    name = ""
    load_options: Sequence[str] = ()
    # How many of the newest snapshots include a complete one. Apache writes a snapshot under its final name.
    snapshots_kept = 2

    def __init__(self, bench, directory, ports, **kwargs):
        super().__init__(work=directory, port=free_port(ports), **kwargs)
        # Paths on the command line of scripts/bench may be relative.
        self.cwd = None
        self.bench = bench
        self.directory = Path(directory)
        self.data = Path(self.data_dir)
        self.data.mkdir(parents=True)
        self.load_port = self.port
        self.ensemble_lines = []

    @property
    def address(self):
        return f"127.0.0.1:{self.load_port}"

    @property
    def is_java(self):
        return self.name.startswith("Apache")

    @property
    def pids(self):
        return [self.process.pid]

    def config(self) -> dict[str, object]:
        """Independent of the tests' settings, so that a change to those does not change a measurement."""
        return {
            "tickTime": 2000,
            "dataDir": self.data,
            "clientPort": self.port,
            "clientPortAddress": "127.0.0.1",
            "maxClientCnxns": 0,
            "maxSessionTimeout": SESSION_MS_MAX,
            "admin.enableServer": "false",
            "4lw.commands.whitelist": "*",
            **self.extra,
            **dict(line.split("=", 1) for line in self.ensemble_lines),
        }

    def start(self, path="/zookeeper"):
        """Starts the server; returns how many seconds it took until it answered a read of `path`."""
        began = time.monotonic()
        self.launch()
        self.wait(path)
        return time.monotonic() - began

    def wait(self, path):
        """Waits until the server answers a read of `path`. Fails if it ends instead."""
        waiting = self.start_bench(["wait", "--root", path, "--seconds", str(START_SECONDS_MAX)])
        # The load generator has the timeout, and says why it has failed.
        wait_until(lambda: waiting.poll() is not None or self.process.poll() is not None, "the load generator hangs",
                   2 * START_SECONDS_MAX, POLL_SECONDS)
        if self.process.poll() is not None:
            waiting.kill()
        _, errors = waiting.communicate(timeout=START_SECONDS_MAX)
        if waiting.returncode != 0:
            log = self.log_text()[-2000:]
            raise RuntimeError(f"{self.name} does not answer a read of {path}: {shlex.join(self.process.args)}\n{errors}\n"
                               f"The end of its log:\n{log}")

    def stop(self):
        if self.process is not None:
            # A row may have left the server paused.
            self.signal(signal.SIGCONT)
            super().stop()

    def kill(self):
        if self.process is not None:
            super().kill()

    def remove(self):
        """Stops the server and deletes its files."""
        self.stop()
        delete_and_settle([path for path in self.directory.rglob("*") if path.is_file()])
        shutil.rmtree(self.directory, ignore_errors=True)

    def obsolete_files(self) -> list[Path]:
        """The snapshots and logs that a restart does not need."""
        snapshots: list[Path] = self.snapshots()
        if len(snapshots) <= self.snapshots_kept:
            return []
        oldest_kept = zxid_of(snapshots[-self.snapshots_kept])
        logs = [path for path in self.logs() if zxid_of(path) <= oldest_kept]
        return snapshots[:-self.snapshots_kept] + logs[:-1]

    def purge(self):
        """Deletes the obsolete files between two measurements. Otherwise the disk would soon be full."""
        delete_and_settle(self.obsolete_files())

    def cleanup_command(self) -> list[str]:
        """The server's own command that purges all but three snapshots."""
        raise NotImplementedError

    def enable_admin(self, ports):
        """Enables the admin server and its `snapshot` command from the next start on."""
        self.extra |= {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": free_port(ports),
                       "admin.snapshot.enabled": "true", "admin.rateLimiterIntervalInMS": 1,
                       # Apache ignores this key, and admits the caller by the ACL of /.
                       "admin.operators": "ip:127.0.0.1"}

    def take_snapshot(self):
        """Returns when a new snapshot is on disk."""
        connection = http.client.HTTPConnection("127.0.0.1", self.extra["admin.serverPort"], timeout=SNAPSHOT_SECONDS_MAX)
        try:
            connection.request("GET", "/commands/snapshot?streaming=false", headers={"Authorization": "ip"})
            response = connection.getresponse()
            body = response.read()
        finally:
            connection.close()
        if response.status != 200:
            raise RuntimeError(f"{self.name} responds to the snapshot command with status {response.status}: {body[:500]!r}")

    def run_bench(self, args, seconds_max):
        """Runs the load generator against this server; returns its report."""
        command = self.bench_command(args)
        done = subprocess.run(command, capture_output=True, text=True, timeout=seconds_max, check=False)
        if done.returncode != 0:
            raise RuntimeError(f"exit code {done.returncode} of {shlex.join(command)}\n{done.stderr[-2000:]}")
        return json.loads(done.stdout)

    def start_bench(self, args):
        """Starts the load generator without waiting for it.

        `read_line` reads the next line of its progress, `send_cue` lets it go on, and `finish_bench` returns its report.
        """
        pipe = subprocess.PIPE
        return subprocess.Popen(self.bench_command(args), stdin=pipe, stdout=pipe, stderr=pipe, text=True)

    def start_holding(self, args):
        """Starts a mode of the load generator that opens something and then holds it. Returns when everything is open."""
        process = self.start_bench(args)
        read_line(process, "holding")
        return process

    def bench_command(self, args):
        pids = ",".join(map(str, self.pids))
        return [*self.bench, *args, *self.load_options, "--server", self.address, "--server-pid", pids, "--json"]

    def word(self, word):
        """The answer to a four-letter word."""
        return base.four_letter_word(self.port, word)

    def mode(self):
        """standalone, leader or follower, as `srvr` says."""
        return re.search(r"^Mode: (\S+)$", self.word("srvr"), re.M)[1]

    def snapshots(self):
        """The snapshot files, the newest one last."""
        return self.files("snapshot")

    def logs(self):
        """The log files, the newest one last."""
        return self.files("log")

    def files(self, prefix):
        found = (self.data / "version-2").glob(f"{prefix}.*")
        return sorted((path for path in found if re.fullmatch("[0-9a-f]+", path.suffix[1:])), key=zxid_of)

    def resident(self):
        """Resident memory in bytes."""
        return sum(status_bytes(pid, "VmRSS") for pid in self.pids)

    def peak(self):
        """The highest resident memory since the start or the last reset_peak, in bytes."""
        return sum(status_bytes(pid, "VmHWM") for pid in self.pids)

    def reset_peak(self):
        for pid in self.pids:
            Path(f"/proc/{pid}/clear_refs").write_text("5")

    def live(self):
        """The memory that live data needs, in bytes. For most servers only the resident memory is known."""
        return self.resident()


def read_line(process, word, seconds_max=LINE_SECONDS_MAX):
    """Waits for the next line of a load generator. It must begin with this word; returns the rest."""
    watchdog = threading.Timer(seconds_max, process.kill)
    watchdog.start()
    try:
        line = process.stderr.readline()
    finally:
        watchdog.cancel()
    if not line.startswith(word):
        process.kill()
        raise RuntimeError(f"expected a line with {word!r} from {shlex.join(process.args)}, got:\n"
                           f"{line}{process.communicate(timeout=30)[1][-2000:]}")
    return line.removeprefix(word).strip()


def send_cue(process):
    """Lets a load generator that waits for cues do its next step."""
    process.stdin.write("\n")
    process.stdin.flush()


def end_cues(process):
    """Lets a load generator that waits for cues end."""
    process.stdin.close()
    process.stdin = None


def kill_all(processes):
    """Kills the load generators that still run."""
    for process in processes:
        if process.poll() is None:
            process.kill()
            process.wait(timeout=30)


def finish_bench(process, seconds_max):
    """Waits until a load generator has ended; returns its report."""
    try:
        out, errors = process.communicate(timeout=seconds_max)
    except subprocess.TimeoutExpired:
        process.kill()
        process.communicate(timeout=30)
        raise
    if process.returncode != 0:
        raise RuntimeError(f"exit code {process.returncode} of {shlex.join(process.args)}\n{errors[-2000:]}")
    return json.loads(out)


class Zkd(Server, base.Zkd):
    name = "zkd"
    snapshots_kept = 1

    def cleanup_command(self) -> list[str]:
        script = self.directory / "zkCleanup.sh"
        script.unlink(missing_ok=True)
        script.symlink_to(self.binary)
        return [str(script), "--config", str(self.directory), "-n", "3"]


class Floor(Server):
    """Answers every request at once from one thread, with one fdatasync for each batch of writes. No server can be faster."""

    name = "floor"
    serve_options: tuple[str, ...] = ()

    def command(self, config_file):
        sync = str(self.directory / "sync")
        return [*self.bench, "floor", "--listen", self.address, "--size", "1024", "--sync-file", sync, *self.serve_options]

    def purge(self):
        """A restart truncates its log."""
        self.kill()
        self.start()


class MeasuredApache(base.Apache):
    """Apache with the JVM options of a benchmark. Those of the tests choose a small heap, the serial collector and detailed logs."""

    def __init__(self, version: str, java_options: list[str], **kwargs: Any) -> None:
        super().__init__(**kwargs)
        self.name = f"Apache {version}"
        self.version = version
        self.java_options = java_options

    def class_path(self) -> str:
        return APACHE[self.version].class_path()

    def jvm_options(self) -> list[str]:
        return [*self.java_options, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]


class Apache(Server, MeasuredApache):
    @property
    def main(self) -> str:
        return base.Apache.main if self.ensemble_lines else APACHE_STANDALONE_MAIN

    def wait(self, path):
        super().wait(path)
        version_line = self.word("srvr").split("\n", 1)[0]
        if self.version not in version_line:
            raise RuntimeError(f"expected {self.name}, but the server answers {version_line!r} to srvr")

    def cleanup_command(self) -> list[str]:
        """What zkCleanup.sh runs."""
        return ["java", "-cp", self.class_path(), "org.apache.zookeeper.server.PurgeTxnLog", str(self.data), "-n", "3"]

    def live(self):
        """The heap in use after a full garbage collection. Without jcmd, the resident memory."""
        try:
            self.jcmd("GC.run")
            text = self.jcmd("GC.heap_info")
        except (OSError, subprocess.SubprocessError):
            return self.resident()
        used = re.findall(r"total \d+K, used (\d+)K", text)
        return sum(map(int, used)) * 1024

    def jcmd(self, word):
        command = ["jcmd", str(self.pid), word]
        return subprocess.run(command, capture_output=True, text=True, timeout=120, check=True).stdout


class Several(Server):
    """Several servers of one kind that are measured as one. The load generator distributes its connections to them."""

    def __init__(self, members):
        self.members = members
        self.bench = members[0].bench
        self.name = members[0].name
        self.directory = members[0].directory

    @property
    def address(self):
        return ",".join(member.address for member in self.members)

    @property
    def pid(self):
        return "+".join(str(pid) for pid in self.pids)

    @property
    def pids(self):
        return [member.pid for member in self.members]

    def launch(self):
        for member in self.members:
            member.launch()

    def wait(self, path):
        for member in self.members:
            member.wait(path)

    def live(self):
        return sum(member.live() for member in self.members)

    def stop(self):
        for member in self.members:
            member.stop()

    def kill(self):
        for member in self.members:
            member.kill()

    def purge(self):
        for member in self.members:
            member.purge()

    def remove(self):
        for member in self.members:
            member.remove()


class Ensemble(Several):
    def __init__(self, members, ports, init_limit=60):
        super().__init__(members)
        lines = [f"server.{n}=127.0.0.1:{free_port(ports)}:{free_port(ports)}" for n in range(1, len(members) + 1)]
        for number, member in enumerate(members, 1):
            member.ensemble_lines = [f"initLimit={init_limit}", "syncLimit=5", *lines]
            (member.data / "myid").write_text(f"{number}\n")

    def leader(self):
        return next(member for member in self.members if member.mode() == "leader")

    def followers(self):
        return [member for member in self.members if member.mode() == "follower"]

    def only(self, members):
        """The same ensemble, but the load generator uses these members only."""
        some = copy.copy(self)
        some.members = members
        return some
