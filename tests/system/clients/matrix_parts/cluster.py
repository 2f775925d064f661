"""The servers of one column, as `zkd init` sets them up, each on a host of its own."""
import contextlib
import os
import re
import socket
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path

from support import ensemble
from support.client import Client
from support.servers import NOT_SERVING, Server
from support.tls_ensemble import InitEnsemble
from support.waiting import PATIENCE_SECONDS, wait_until

# What Apache needs to run with the same files.
APACHE_SETTINGS = ("serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory", "admin.enableServer=false")


class Cluster:
    """Members are numbered from 1. `zkd` writes the files, also for Apache's servers."""

    def __init__(self, zkd: str, directory: Path, size: int, has_tls: bool, settings: tuple[str, ...], is_apache: bool) -> None:
        self.zkd, self.directory = zkd, directory
        options = ["--setting=" + setting for setting in settings + (APACHE_SETTINGS if is_apache else ())]
        options += [] if has_tls else ["--plain-clients"]
        kind = ensemble.apache39 if is_apache else ensemble.zkd(zkd)
        self.ensemble = InitEnsemble(zkd, kind, directory, size, options)
        self.hosts = self.ensemble.hosts
        self.servers = self.ensemble.connection_string
        self.running: dict[int, Server] = {}
        self.run("cert", "client", "app", "--dir", str(directory))
        self.certificates = directory / "clients" / "app" if has_tls else None
        self.tls = None
        if self.certificates:
            self.tls = ssl.create_default_context(cafile=self.certificates / "ca.pem")
            self.tls.check_hostname = False
            self.tls.load_cert_chain(self.certificates / "client.pem")

    def run(self, *words: str) -> str:
        """Runs a command of zkd as the superuser, and returns its output."""
        environment = {**os.environ, "ZKD_CLIENT_CONFIGURATION": str(self.directory / "clients" / "admin" / "client.cfg")}
        done = subprocess.run([self.zkd, *words], env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=PATIENCE_SECONDS)
        assert done.returncode == 0, "zkd %s exits with status %d: %s" % (" ".join(words), done.returncode, done.stdout)
        return done.stdout

    def config(self, member: int) -> Path:
        return Path(self.ensemble.servers[member].work, "zoo.cfg")

    def start(self, *members: int) -> None:
        for member in members:
            self.running[member] = self.ensemble.servers[member]
            self.running[member].launch()
        self.wait_for_leader()

    def kill(self, *members: int) -> None:
        for member in members:
            self.running.pop(member).kill()

    def mode(self, member: int) -> str | None:
        assert self.running[member].process.poll() is None, "server %d has exited" % member
        report = b""
        with contextlib.suppress(OSError), socket.create_connection((self.hosts[member], InitEnsemble.CLIENT_PORT), 10) as plain:
            with self.tls.wrap_socket(plain) if self.tls else plain as connection:
                connection.sendall(b"srvr")
                while report != NOT_SERVING and (piece := connection.recv(4096)):
                    report += piece
        found = re.search(r"Mode: (\w+)", report.decode())
        return found[1] if found else None

    def wait_for_leader(self) -> int:
        def leader() -> int | None:
            modes = {self.mode(member): member for member in self.running}
            return None if None in modes else modes.get("leader")
        return wait_until(leader, "the servers have no leader")

    @contextlib.contextmanager
    def setting(self, line: str) -> Iterator[None]:
        """Adds a line to zoo.cfg of the only server for the time of a `with` block."""
        before = self.config(1).read_text()
        self.config(1).write_text("%s\n%s\n" % (before, line))
        self.run("reload")
        yield
        self.config(1).write_text(before)
        self.run("reload")

    def connect(self) -> Client:
        """A client without a library. It does not ping."""
        member = next(iter(self.running))
        return Client(InitEnsemble.CLIENT_PORT, host=self.hosts[member], tls=self.tls)

    @contextlib.contextmanager
    def session(self) -> Iterator[Client]:
        """A short session that sees all earlier writes."""
        with self.connect() as client:
            client.sync()
            yield client
            client.close_session()
