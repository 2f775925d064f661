"""Can an operator run an ensemble that has only TLS from the command line, under load, without harming a client?

    tests/system/run admin/operations.py --zkd target/release/zkd

Twelve kazoo clients write all the time. The operator knows one address, and has a client certificate and the superuser's
password. The operator replaces a member, moves the leader, does a rolling restart with drain and rebalance, frees a lock, and
finds a client that hammers another member. No acknowledged write and no other session may be lost. Needs root.
"""
import argparse
import base64
import hashlib
import json
import logging
import os
import subprocess
import sys
import tempfile
import threading
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss, KazooException

from support.certificates import Authority
from support.named_hosts import enter_network, host_name
from support.network_namespaces import on_host, router_address
from support.ports import reserve_port
from support.servers import Zkd
from support.tls_ensemble import MemberCertificates
from support.waiting import wait_until

WRITERS = 12
# Three members, and the one that replaces the third.
HOSTS = 4
SUPER = "super:secret"


class SecureServer(Zkd):
    """A server on a host of its own, without any port for plain text."""
    keeps_config = True

    def __init__(self, binary: str, directory: Path, number: int) -> None:
        super().__init__(binary, work=str(directory / str(number)))
        self.number = number
        self.host = host_name(number)
        self.command_prefix = on_host(number)
        self.address = "%s:%d" % (self.host, self.port)
        self.entry = "server.%d=%s:%d:%d" % (number, self.host, reserve_port(), reserve_port())

    def configure(self, certificates: MemberCertificates, entries: list[str]) -> None:
        Path(self.data_dir).mkdir(parents=True)
        Path(self.data_dir, "myid").write_text(str(self.number))
        self.extra = {
            "dataDir": self.data_dir, "initLimit": 10, "syncLimit": 5, "reconfigEnabled": "true", "audit.enable": "true",
            "secureClientPortAddress": self.host, "secureClientPort": self.port, "sslQuorum": "true",
            "admin.serverAddress": self.host, "admin.serverPort": reserve_port(), "admin.forceHttps": "true",
            "admin.needClientAuth": "true",
            "DigestAuthenticationProvider.superDigest": "super:" + base64.b64encode(hashlib.sha1(SUPER.encode()).digest()).decode(),
            **certificates.settings(self.number, "ssl."), **certificates.settings(self.number),
            **dict(entry.split("=") for entry in entries)}

    def config(self) -> dict[str, object]:
        """Without the usual settings of tests, which include a port for plain text."""
        return self.extra

    def stop(self) -> None:
        if self.process:
            super().stop()


class Operator:
    """Runs commands, with the connection options in the environment."""

    def __init__(self, binary: str, authority: Authority, server: SecureServer) -> None:
        self.binary = binary
        authority.issue("operator", "/CN=operator")
        self.environment = {
            **os.environ, "ZKD_SERVER": server.address, "ZKD_CACERT": authority.pem, "ZKD_CERT": authority.path("operator.crt"),
            "ZKD_KEY": authority.path("operator.key"), "ZKD_AUTH": "digest:" + SUPER, "ZKD_TIMEOUT": "30s"}

    def run(self, *arguments: object) -> str:
        done = subprocess.run([self.binary, *map(str, arguments)], env=self.environment, capture_output=True, text=True,
                              check=False, timeout=300)
        assert done.returncode == 0, "zkd %s exited with status %d:\n%s%s" % (arguments, done.returncode, done.stdout, done.stderr)
        return done.stdout

    def json(self, *arguments: object) -> Any:
        return json.loads(self.run(*arguments, "--json"))

    def members(self) -> dict[int, Any]:
        """The members by id, once the ensemble is healthy enough."""
        def settled() -> dict[int, Any] | None:
            done = subprocess.run([self.binary, "status", "--json"], env=self.environment, capture_output=True, check=False)
            members = json.loads(done.stdout)["members"]
            # A busy machine can cause warnings, such as that of a slow disk.
            return {member["id"]: member for member in members} if done.returncode in (0, 3) else None
        return wait_until(settled, "the ensemble should tolerate a failure")

    def leader(self) -> int:
        return next(number for number, member in self.members().items() if member["role"] == "leader")


class Application:
    """A client with an ephemeral znode. It can repeat some work in a thread."""

    def __init__(self, authority: Authority, servers: list[SecureServer], name: str) -> None:
        pem = authority.path("application.pem")
        self.client = KazooClient(",".join(server.address for server in servers), timeout=30, use_ssl=True, ca=authority.pem,
                                  certfile=pem, keyfile=pem, connection_retry={"max_tries": -1, "max_delay": 0.2})
        self.name, self.is_lost, self.stopped = name, False, threading.Event()
        self.acknowledged: list[str] = []
        self.failure: KazooException | None = None
        self.thread: threading.Thread | None = None
        self.client.start(timeout=60)
        self.client.add_listener(self.note)
        self.session = "%#x" % self.client.client_id[0]
        self.client.create("/app/alive/" + name, ephemeral=True, makepath=True)

    def note(self, state: str) -> None:
        self.is_lost |= state == KazooState.LOST

    def write(self) -> None:
        self.acknowledged.append(self.client.create("/app/writes/%s-" % self.name, sequence=True, makepath=True))
        self.stopped.wait(0.05)

    def hammer(self) -> None:
        self.client.exists("/app/hot")

    def repeat(self, work: Any) -> Application:
        def loop() -> None:
            try:
                while not self.stopped.is_set():
                    with suppress(ConnectionLoss):
                        work(self)
            except KazooException as error:
                self.failure = error
        self.thread = threading.Thread(target=loop, daemon=True)
        self.thread.start()
        return self

    def stop_work(self) -> None:
        self.stopped.set()
        if self.thread:
            self.thread.join(60)


def replace_member(operator: Operator, old: SecureServer, new: SecureServer) -> None:
    new.launch()
    operator.run("member", "replace", old.number, new.entry)
    members = operator.members()
    assert old.number not in members and members[new.number]["voter"], members
    old.stop()


def move_leader(operator: Operator) -> None:
    successor = min(set(operator.members()) - {operator.leader()})
    operator.run("leader", "move", successor)
    assert operator.leader() == successor


def rolling_restart(operator: Operator, servers: list[SecureServer]) -> None:
    operator.environment["ZKD_SERVER"] = ",".join(server.address for server in servers)
    for server in servers:
        operator.run("member", "drain", server.number, "--over", "1s")
        drained = operator.members()[server.number]
        assert (drained["clients"], drained["role"], drained["draining"]) == (0, "follower", True), drained
        server.stop()
        server.launch()
        operator.members()
    assert operator.members()[servers[-1].number]["clients"] == 0
    operator.run("rebalance", "--over", "1s")
    clients = [member["clients"] for member in operator.members().values()]
    assert max(clients) <= WRITERS / len(servers) + 1, clients
    operator.environment["ZKD_SERVER"] = servers[0].address


def free_lock(operator: Operator, holder: Application, waiter: Application) -> None:
    assert holder.client.Lock("/app/lock").acquire(timeout=60)
    lock, acquired = waiter.client.Lock("/app/lock"), threading.Event()
    threading.Thread(target=lambda: lock.acquire() and acquired.set(), daemon=True).start()
    wait_until(lambda: len(lock.contenders()) == 2, "the second client should wait for the lock")
    queue = operator.json("session", "show", "/app/lock")
    assert [[one["session"] for one in queue[name]] for name in ("holders", "waiters")] == [[holder.session], [waiter.session]], queue
    assert "x509:CN=application" in queue["holders"][0]["client"]["identities"], queue
    assert not acquired.is_set()
    operator.run("session", "close", holder.session)
    assert acquired.wait(60), "the waiter should get the lock"
    wait_until(lambda: holder.is_lost, "the holder should learn that its session has ended")


def find_hammering_client(operator: Operator, hammering: Application, server: SecureServer) -> None:
    busiest = operator.json("session", "list", "--sort", "rate")["sessions"][0]
    assert (busiest["id"], busiest["member"]) == (hammering.session, server.number), busiest
    wait_until(lambda: hammering.session in operator.run("top", "--once", "--rows", 1), "`zkd top` should name the client")
    events = [json.loads(line) for line in operator.run("trace", "/app/hot", "--limit", 5, "--json").splitlines()]
    assert {(event["session"], event["member"]) for event in events if "path" in event} == {(hammering.session, server.number)}, events


def run(binary: str, directory: Path, cleanup: ExitStack) -> None:
    authority = Authority(str(directory))
    authority.issue("application", "/CN=application")
    *first, new = everybody = [SecureServer(binary, directory, number) for number in range(1, HOSTS + 1)]
    certificates = MemberCertificates(authority)
    for server in everybody:
        cleanup.callback(server.stop)
        server.configure(certificates, [one.entry for one in first] + [new.entry + ":observer"] * (server is new))
    for server in first:
        server.launch()
    servers = [first[0], first[1], new]
    operator = Operator(binary, authority, servers[0])
    operator.members()

    def connect(name: str, to: list[SecureServer]) -> Application:
        application = Application(authority, to, name)
        cleanup.callback(application.client.stop)
        cleanup.callback(application.stop_work)
        return application

    writers = [connect("writer%d" % number, everybody).repeat(Application.write) for number in range(WRITERS)]
    replace_member(operator, first[2], new)
    move_leader(operator)
    rolling_restart(operator, servers)
    free_lock(operator, connect("holder", [new]), writers[0])
    hammering = connect("hammer", [servers[1]]).repeat(Application.hammer)
    find_hammering_client(operator, hammering, servers[1])

    for application in [*writers, hammering]:
        application.stop_work()
        assert not application.is_lost and not application.failure, "%s: %r" % (application.name, application.failure)
    reader = writers[0].client
    reader.sync("/app")
    assert set(reader.get_children("/app/alive")) == {application.name for application in [*writers, hammering]}
    acknowledged = {path.rsplit("/", 1)[1] for writer in writers for path in writer.acknowledged}
    lost = acknowledged - set(reader.get_children("/app/writes"))
    assert acknowledged and not lost, "acknowledged writes are lost: %s" % lost
    logs = "".join(server.log_text() for server in everybody)
    for action in "member_replace", "leader_move", "drain", "rebalance", "session_close", "trace":
        lines = ["user=super\tip=%s\toperation=%s\t" % (router_address(server.number), action) for server in everybody]
        assert any(line in logs for line in lines), "%s is not in the audit log" % action
    print("all operations with TLS only: %d writes acknowledged, and no write and no session is lost" % len(acknowledged))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--zkd", required=True)
    args = parser.parse_args()
    enter_network(HOSTS)
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory, ExitStack() as cleanup:
        try:
            run(os.path.abspath(args.zkd), Path(directory), cleanup)
        except AssertionError:
            for log in sorted(Path(directory).glob("*/server.log")):
                lines = [line for line in log.read_text().splitlines() if "operation=create" not in line]
                print("== %s\n%s" % (log, "\n".join(lines[-30:])))
            raise
    return 0


if __name__ == "__main__":
    sys.exit(main())
