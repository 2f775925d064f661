"""Backups, and the snapshots and purges that leave the same files after each cycle."""

from collections import Counter
from pathlib import Path

from support.waiting import wait_until

from old_age.servers import SNAPSHOTS_KEPT, SUPERUSER, OperatedMember, Servers, addresses

BACKUPS_KEPT = 1


class Backups:
    def __init__(self, servers: Servers, location: Path, amounts: Counter[str]) -> None:
        self.servers = servers
        self.location = location
        self.amounts = amounts

    def back_up(self, member: OperatedMember, is_incremental: bool) -> None:
        schedule = ("--snapshot-every", "24h") if is_incremental else ()
        self.servers.tool("backup", self.location, "--server", addresses([member]), "--auth", f"digest:{SUPERUSER}",
                          "--keep", BACKUPS_KEPT, *schedule)
        self.amounts["backups"] += 1

    def verify(self) -> None:
        """Restores each backup in memory, and compares the digests of its txns."""
        self.servers.tool("backup", "verify", self.location)

    def purge(self) -> None:
        """Members take snapshots at random times, so the size of their logs varies. New snapshots let autopurge remove them all."""
        old = {member: {*member.database.glob("snapshot.*"), *member.database.glob("log.*")} for member in self.servers}
        clients = {member: self.servers.client(member) for member in self.servers}
        # Autopurge also keeps the log that was begun before the oldest snapshot.
        for _ in range(SNAPSHOTS_KEPT + 1):
            for member, client in clients.items():
                client.set("/tree", b"")
                member.command("snapshot", streaming="false")
        for member, client in clients.items():
            client.close_session()
            wait_until(lambda: not any(map(Path.exists, old[member])) and len([*member.database.glob("snapshot.*")]) == SNAPSHOTS_KEPT,
                       lambda: f"server {member.number} does not purge: {sorted(path.name for path in member.database.iterdir())}")
        self.amounts["purges"] += 1
