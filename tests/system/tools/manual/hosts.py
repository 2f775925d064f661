"""Hosts with their own names, addresses and files, on a network that leads nowhere else. Needs root.

    with Lab(zkd, "desk", "zk1") as lab: lab["desk"].sh("ssh zk1 zkd --version")

The scripts in bin/ make the hosts, and stand in for ssh, scp, sudo and systemctl on them.
"""
import subprocess
from pathlib import Path
from typing import IO, Any

BIN = Path(__file__).resolve().parent / "bin"
# Only a test that fails waits for so long.
COMMAND_SECONDS = 180
LOG_LINES = 30


class Host:
    def __init__(self, lab_pid: int, name: str) -> None:
        self.lab_pid, self.name = lab_pid, name
        lab = Path("/proc/%d/root" % lab_pid)
        self.root = lab / "proc" / (lab / "run/lab" / (name + ".pid")).read_text().strip() / "root"

    def file(self, path: str) -> Path:
        """Where this program finds a file of the host. A relative path is in the home directory. It must not lead through a
        symbolic link with an absolute target, which would be looked up on this machine."""
        return self.root / Path("/home/reader", path).relative_to("/")

    def start(self, *command: str, stdin: int, stdout: IO[Any] | int) -> subprocess.Popen[str]:
        """Starts a command in a process group of its own. SIGINT to that group reaches only the command."""
        spaces = "/proc/%d/ns/" % self.lab_pid
        enter = ["env", "--ignore-signal=INT", "nsenter", "--pid=%spid_for_children" % spaces, "--mount=%smnt" % spaces]
        return subprocess.Popen([*enter, "/run/lab/bin/on-host", self.name, *command], stdin=stdin, stdout=stdout,
                                stderr=subprocess.STDOUT, text=True, start_new_session=True)

    def sh(self, commands: str) -> str:
        """Runs shell commands, which must succeed, and returns their output."""
        process = self.start("bash", "-ec", commands, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
        output, _ = process.communicate(timeout=COMMAND_SECONDS)
        assert process.returncode == 0, "on %s, `%s` exits with status %d:\n%s" % (self.name, commands, process.returncode, output)
        return output

    def log_tails(self) -> str:
        logs = sorted(self.file("/run").glob("*.log"))
        return "".join("---- %s on %s ----\n%s" % (log.name, self.name, "".join(log.read_text().splitlines(True)[-LOG_LINES:]))
                       for log in logs)


class Lab:
    """No process and no file of its hosts outlasts it."""

    def __init__(self, zkd: str, *names: str) -> None:
        self.process = subprocess.Popen(["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--net",
                                         BIN / "boot-lab", zkd, *names], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self.process.stdout and self.process.stdout.readline() == "ready\n", "cannot make the hosts; is this run by root?"
        self.hosts = {name: Host(self.process.pid, name) for name in names}

    def __getitem__(self, name: str) -> Host:
        return self.hosts[name]

    def __enter__(self) -> Lab:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.communicate(timeout=COMMAND_SECONDS)
