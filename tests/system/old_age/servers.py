"""The three members, their settings, and the tools that operate them."""

import json
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from support.client import Client
from support.ensemble import BUG_LINES, Ensemble, Member, zkd
from support.logins import digest_id
from support.ports import reserve_port
from support.waiting import PATIENCE_SECONDS

SUPERUSER = "super:old-age"
SNAPSHOTS_KEPT = 3
# The top byte of a session ID is the myid, so these put session IDs at both ends of a signed long, and just below zero.
MYIDS = (127, 128, 254)

SETTINGS = {
    # Abandoned sessions expire within seconds, and a busy machine causes no timeouts.
    "tickTime": "250", "initLimit": "240", "syncLimit": "120",
    "autopurge.purgeInterval": "1s", "autopurge.snapRetainCount": str(SNAPSHOTS_KEPT), "scrubInterval": "1m",
    # With the default of 64 MiB, the padding of one log would hide a growth of the other files.
    "preAllocSize": "4096",
    "extendedTypesEnabled": "true", "znode.container.checkIntervalMs": "250", "znode.container.maxPerMinute": "600000",
    "enforceQuota": "true", "sharedSettings": "true", "DigestAuthenticationProvider.superDigest": digest_id(SUPERUSER),
    # Nobody reaches these rates, but the server keeps a bucket for each user and address.
    "rateLimit.users": "requests=100000000 for digest:*", "rateLimit.addresses": "requests=100000000 for ip:*",
    "clientPortAddress": Member.host, "admin.enableServer": "true", "admin.serverAddress": Member.host,
    "admin.rateLimiterIntervalInMS": "0", "metricsProvider.httpHost": Member.host,
    "metricsProvider.className": "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
}

# Never through a proxy that the environment names.
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class OperatedMember(Member):
    """A member with an admin server and a Prometheus port."""

    def __init__(self, number: int, kind: Any, extra: dict[str, str], is_observer: bool = False) -> None:
        self.admin_port, self.metrics_port = reserve_port(), reserve_port()
        ports = {"admin.serverPort": str(self.admin_port), "metricsProvider.httpPort": str(self.metrics_port)}
        super().__init__(MYIDS[number - 1], kind, {**extra, **ports}, is_observer)
        self.log_offset = 0

    @property
    def database(self) -> Path:
        return Path(self.server.data_dir, "version-2")

    def try_command(self, command: str, post: bool = False, **parameters: object) -> dict[str, Any]:
        """Calls a route of the admin server as the superuser. Returns the last line of the response."""
        url, query = f"http://{self.host}:{self.admin_port}/commands/{command}", urllib.parse.urlencode(parameters)
        request = urllib.request.Request(url, query.encode()) if post else urllib.request.Request(f"{url}?{query}")
        request.add_header("Authorization", f"digest {SUPERUSER}")
        try:
            response = HTTP.open(request, timeout=PATIENCE_SECONDS)
        except urllib.error.HTTPError as refusal:
            response = refusal
        with response:
            text = response.read().decode().strip()
        result: dict[str, Any] = json.loads(text.splitlines()[-1] if text.startswith('{"') else text)
        return result

    def command(self, command: str, post: bool = False, **parameters: object) -> dict[str, Any]:
        result = self.try_command(command, post, **parameters)
        assert result["error"] is None, f"{command} has failed on server {self.number}: {result['error']}"
        return result

    def metric(self, name: str) -> float | None:
        """A value of `mntr`; None while the server does not serve."""
        text = self.mntr().get(name)
        return None if text is None else float(text)

    def metric_series(self) -> list[str]:
        with HTTP.open(f"http://{self.host}:{self.metrics_port}/metrics", timeout=PATIENCE_SECONDS) as response:
            return [line for line in response.read().decode().splitlines() if not line.startswith("#")]

    def assert_no_new_errors(self) -> None:
        """Reads only what was logged since the last call, so that late cycles take no longer than early ones."""
        self.assert_not_crashed()
        with open(self.server.log_file, "rb") as log:
            log.seek(self.log_offset)
            lines = log.read().rpartition(b"\n")[0]
        self.log_offset += len(lines)
        errors = [line for line in lines.decode(errors="replace").splitlines() if BUG_LINES.search(line)]
        assert not errors, f"server {self.number} has logged:\n" + "\n".join(errors[:20])


class Servers(Ensemble):
    """The package's docstring explains `steady`, `paused` and `restarted`."""

    member = OperatedMember

    def __init__(self, binary: Path) -> None:
        super().__init__(zkd(binary), extra=SETTINGS)
        self.binary = binary
        self.steady: OperatedMember
        self.paused: OperatedMember
        self.restarted: OperatedMember
        self.steady, self.paused, self.restarted = self.members

    def __getitem__(self, number: int) -> OperatedMember:
        member: OperatedMember = self.members[MYIDS.index(number)]
        return member

    def superuser(self, member: Member) -> Client:
        client: Client = self.client(member)
        client.auth(SUPERUSER.encode())
        return client

    def tool(self, *arguments: object) -> str:
        """Runs a subcommand of zkd, and returns its output."""
        command = [str(self.binary), *map(str, arguments)]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{' '.join(command)} has exited with status {done.returncode}:\n{done.stdout}{done.stderr}"
        return done.stdout


def addresses(members: Iterable[Member]) -> str:
    return ",".join(f"{member.host}:{member.port}" for member in members)
