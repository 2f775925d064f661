"""Ensembles with quorum TLS. Each member has a host of its own (named_hosts.py), and a certificate for that host's name.

    enter_network(3)
    with TlsEnsemble(zkd(binary), MemberCertificates(Authority(directory)).settings) as ensemble:
        ensemble.wait_for_roles()

InitEnsemble has the files that `zkd init` writes instead.
"""
import shutil
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from support.certificates import Authority, store_settings
from support.ensemble import Ensemble
from support.named_hosts import host_name, require_host
from support.network_namespaces import RemoteMember, on_host
from support.servers import Server

QUORUM_PREFIX = "ssl.quorum."
# Mounts the first argument on the second, and runs the rest.
WITH_MOUNT = ("sh", "-c", 'mount --bind "$1" "$2" && shift 2 && exec "$@"', "sh")


class MemberCertificates:
    """A certificate for each member that names its host and nothing else. The stores are PEM files, or with `as_jks` Java's own."""

    def __init__(self, authority: Authority, as_jks: bool = False) -> None:
        self.authority = authority
        self.as_jks = as_jks
        # keytool takes most of a second, so each store is made once, and only if it is used.
        self._key_stores: dict[int, str] = {}
        self._trust_store: str | None = None

    def key_store(self, number: int) -> str:
        if number not in self._key_stores:
            file = "%s-server%d" % (self.authority.name, number)
            pem = self.authority.issue(file, "/CN=server%d" % number, "DNS:" + host_name(number))
            self._key_stores[number] = self.authority.jks(pem) if self.as_jks else pem
        return self._key_stores[number]

    def trust_store(self) -> str:
        if self._trust_store is None:
            self._trust_store = self.authority.trust_store("JKS") if self.as_jks else self.authority.pem
        return self._trust_store

    def settings(self, number: int, prefix: str = QUORUM_PREFIX) -> dict[str, str]:
        """The stores of this member, for zoo.cfg. With the prefix "ssl." they are for its clients."""
        return store_settings(self.key_store(number), self.trust_store(), prefix)


class TlsMember(RemoteMember):
    """A server that the other members and the clients know by the name of its host."""

    @property
    def host(self) -> str:
        require_host(self.number)
        return host_name(self.number)


class TlsEnsemble(Ensemble):
    """`stores` returns the settings for the stores of a member, given its number. `extra` may turn sslQuorum off."""
    member = TlsMember

    def __init__(self, kind: Any, stores: Callable[[int], dict[str, str]], size: int = 3, extra: dict[str, str] | None = None,
                 observers: int = 0) -> None:
        super().__init__(kind, size, {"sslQuorum": "true", **(extra or {})}, observers)
        for member in self:
            member.server.extra.update(stores(member.number))


class InitEnsemble:
    """The servers that `zkd init` sets up in `directory`, each installed on its host. `options` are for that command.

    `servers` has them by number, not yet started. Their files and logs are in `directory`/installed, and stay there.
    """
    CLIENT_PORT = 2181

    def __init__(self, binary: str, kind: Callable[..., Server], directory: Path, size: int = 3, options: Sequence[str] = ()) -> None:
        require_host(size)
        self.directory = directory
        # Every zoo.cfg has the same paths. Each server sees its own files there.
        self.install_dir = directory / "installed" / "own"
        self.hosts = {number: host_name(number) for number in range(1, size + 1)}
        places = ["--output", directory, "--install-dir", self.install_dir, "--data-dir", self.install_dir / "data"]
        done = subprocess.run([binary, "init", *self.hosts.values(), *places, *options], stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        assert done.returncode == 0, "zkd init exits with status %d: %s" % (done.returncode, done.stdout)
        self.install_dir.mkdir(parents=True)
        self.servers = {number: self.install(number, kind) for number in self.hosts}

    def install(self, number: int, kind: Callable[..., Server]) -> Server:
        work = self.install_dir.with_name(str(number))
        shutil.copytree(self.directory / self.hosts[number], work)
        server = kind(work=str(work), port=self.CLIENT_PORT)
        server.keeps_config = True
        server.command_prefix = [*on_host(number), *WITH_MOUNT, str(work), str(self.install_dir)]
        return server

    @property
    def connection_string(self) -> str:
        return ",".join("%s:%d" % (host, self.CLIENT_PORT) for host in self.hosts.values())

    def launch(self) -> None:
        for server in self.servers.values():
            server.launch()

    def kill(self) -> None:
        for server in self.servers.values():
            if server.process is not None:
                server.kill()

    def __enter__(self) -> InitEnsemble:
        try:
            self.launch()
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        self.kill()
        if kind is not None:
            for number, server in self.servers.items():
                server.print_log("server %d" % number)
