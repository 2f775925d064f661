"""Patroni: two PostgreSQL servers agree in ZooKeeper which of them takes writes."""

import itertools
import json
import shutil
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

from applications.run import Application, Process, Run

PACKAGES = ("patroni", "postgresql", "python3-kazoo")
USER = "postgres"
NODES = ("a", "b")
COMMAND_SECONDS_MAX = 60
# Each server's processes get a PID namespace of their own, in which PostgreSQL dies with Patroni, as on a machine that loses power.
OWN_PROCESSES = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc")


class Patroni(Application):
    name = "patroni"
    about = "Patroni 3.0 with PostgreSQL 15: a primary and its synchronous replica"

    def install(self) -> None:
        installed = subprocess.run(["dpkg-query", "--show", "--showformat=${db:Status-Status}\n", *PACKAGES], capture_output=True, text=True,
                                   check=False).stdout.split()
        if installed.count("installed") < len(PACKAGES):
            subprocess.run(["apt-get", "update", "-qq"], check=True)
            # At this runlevel the packages start no services.
            subprocess.run(["env", "RUNLEVEL=1", "DEBIAN_FRONTEND=noninteractive", "apt-get", "install", "-y", "-qq",
                            "--no-install-recommends", *PACKAGES], stdout=subprocess.DEVNULL, check=True)

    def start(self, run: Run) -> None:
        self.ports = {node: (run.port(), run.port()) for node in NODES}
        self.numbers = itertools.count(1)
        self.inserted: list[int] = []
        # PostgreSQL refuses to run as root, and its user must get into its directory.
        run.directory.parent.chmod(0o755)
        run.directory.chmod(0o755)
        self.nodes = {}
        for node in NODES:
            self.nodes[node] = self.start_node(run, node)
            run.wait_for(lambda: self.role(node) in ("primary", "replica"), f"PostgreSQL server {node} does not run")
        self.sql("CREATE TABLE orders (number bigint PRIMARY KEY)")
        run.wait_for(self.is_replicated, "there is no synchronous replica")
        self.primary = self.find_primary()

    def start_node(self, run: Run, node: str) -> Process:
        port, rest_port = self.ports[node]
        directory = run.directory / f"node-{node}"
        directory.mkdir(exist_ok=True)
        shutil.chown(directory, USER, USER)
        accounts = {kind: {"username": name, "password": "secret"} for kind, name in (
            ("superuser", "postgres"), ("replication", "replicator"), ("rewind", "rewinder"))}
        # YAML, which JSON is a part of.
        (run.directory / f"{node}.yml").write_text(json.dumps({
            "scope": "orders",
            "name": node,
            "restapi": {"listen": f"127.0.0.1:{rest_port}", "connect_address": f"127.0.0.1:{rest_port}"},
            "zookeeper": {"hosts": run.servers.address.split(",")},
            "bootstrap": {
                # The ttl is the session timeout. Patroni allows no shorter one.
                "dcs": {"ttl": 20, "loop_wait": 2, "retry_timeout": 5, "synchronous_mode": True, "postgresql": {"use_pg_rewind": True}},
                "initdb": [{"encoding": "UTF8"}, "data-checksums"],
            },
            "postgresql": {
                "listen": f"127.0.0.1:{port}",
                "connect_address": f"127.0.0.1:{port}",
                "data_dir": str(directory / "data"),
                "bin_dir": str(self.programs()),
                "pgpass": str(directory / "pgpass"),
                "authentication": accounts,
                "parameters": {"unix_socket_directories": str(directory)},
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust", "local all all trust"],
            },
        }))
        return run.start(f"patroni-{node}", [*OWN_PROCESSES, "setpriv", f"--reuid={USER}", f"--regid={USER}", "--init-groups",
                                             "patroni", run.directory / f"{node}.yml"])

    @staticmethod
    def programs() -> Path:
        return max(Path("/usr/lib/postgresql").glob("*/bin"))

    def role(self, node: str) -> str:
        """What Patroni says this server is: "primary", "replica", or nothing if it does not run."""
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.ports[node][1]}/patroni", timeout=COMMAND_SECONDS_MAX) as answer:
                status = json.load(answer)
        except (OSError, ValueError):
            return ""
        return {"master": "primary"}.get(status["role"], status["role"]) if status["state"] == "running" else ""

    def find_primary(self) -> str:
        return next((node for node in NODES if self.role(node) == "primary"), "")

    def is_replicated(self) -> bool:
        return self.sql("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'") == "1"

    def sql(self, statement: str) -> str:
        """Runs a statement on the primary."""
        hosts = ",".join(f"127.0.0.1:{port}" for port, _ in self.ports.values())
        address = f"postgresql://postgres@{hosts}/postgres?target_session_attrs=read-write&connect_timeout=5"
        try:
            done = subprocess.run([self.programs() / "psql", "-XqAt", "-v", "ON_ERROR_STOP=1", "-c", statement, address],
                                  capture_output=True, text=True, timeout=COMMAND_SECONDS_MAX, check=False)
        except subprocess.TimeoutExpired as timeout:
            raise OSError("PostgreSQL does not answer") from timeout
        if done.returncode != 0:
            raise OSError(done.stderr.strip())
        return done.stdout.strip()

    def work(self, run: Run) -> None:
        run.repeat("transaction", self.insert, 0.02)

    def insert(self) -> None:
        number = next(self.numbers)
        self.sql(f"INSERT INTO orders VALUES ({number})")
        self.inserted.append(number)

    def exercise(self, run: Run) -> None:
        primary = self.find_primary()
        assert primary == self.primary, f"{self.primary} was the primary, and {primary or 'none'} is, although only ZooKeeper servers died"
        with run.pause_of("transaction", "the primary is killed"):
            self.nodes[primary].kill()
        other = self.find_primary()
        assert other not in ("", primary), f"expected another primary than {primary}, it is {other or 'none'}"
        self.nodes[primary] = self.start_node(run, primary)
        run.wait_for(self.is_replicated, "the old primary does not become a replica")

    def check(self, run: Run) -> None:
        found = {int(number) for number in self.sql("SELECT number FROM orders").splitlines()}
        missing = set(self.inserted) - found
        assert not missing, f"{len(missing)} of {len(self.inserted)} transactions are missing, such as {min(missing)}"
