"""Three ZooKeeper servers, zkd or Apache, with the same interface."""

import random
import re
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from support.ensemble import Ensemble, apache39, zkd
from support.waiting import wait_until

SIZE = 3
# As in the configuration that Apache ships.
SETTINGS = {"tickTime": "2000", "initLimit": "10", "syncLimit": "5", "maxSessionTimeout": "40000"}
# A line of `cons` that has a session, with the client's port and the session id.
CONNECTION = re.compile(r":(\d+)\[\d+\]\(.*\bsid=0x(\w+)")


class Connection(NamedTuple):
    server_port: int
    client_port: int
    session: int


class Servers:
    """An ensemble on loopback ports. Its members are killed and restarted while a system works."""

    def __init__(self, name: str, settings: dict[str, str], binary: Path | None = None) -> None:
        kind: Callable[..., Any] = apache39 if binary is None else zkd(str(binary))
        self.name = name
        self.ensemble = Ensemble(kind, size=SIZE, extra={**SETTINGS, **settings})
        self._memory_max = 0

    @property
    def address(self) -> str:
        """What systems call the connection string: HOST:PORT,HOST:PORT,HOST:PORT."""
        return ",".join(f"127.0.0.1:{member.port}" for member in self.ensemble)

    @property
    def ports(self) -> list[int]:
        return [member.port for member in self.ensemble]

    def command(self) -> list[str]:
        """The command that starts a server, without its last word: the configuration file."""
        return [str(word) for word in self.ensemble[1].server.command("")[:-1]]

    def data(self, path: str) -> bytes:
        """What is in this znode."""
        return bytes(self._ask(lambda client: client.get(path))[0])

    def children(self, path: str) -> list[str]:
        """The names of the znode's children; none if it does not exist."""
        return [str(name) for name in self._ask(lambda client: client.children(path) if client.exists(path) else [])]

    def write(self, path: str, data: bytes) -> None:
        """Sets the data of a znode, through whichever server takes it."""
        def attempt() -> bool:
            try:
                with random.choice(self.ensemble.running()).connect(seconds=1) as client:
                    client.set(path, data)
                    client.close_session()
            except (OSError, EOFError):
                return False
            return True

        wait_until(attempt, f"no server writes {path}")

    def _ask(self, question: Callable[[Any], Any]) -> Any:
        return self.ensemble.with_client(self.ensemble.running()[0], question)

    def start(self) -> float:
        """Returns how long it took until one leads and the others follow."""
        began = time.monotonic()
        self.ensemble.launch()
        self.ensemble.wait_for_roles()
        return time.monotonic() - began

    def leader_port(self) -> int:
        """Waits until one server leads and the others follow; returns the leader's client port."""
        return int(self.ensemble.wait_for_roles().port)

    def wait_for_leader(self) -> None:
        """Does not wait for a server that is still starting."""
        wait_until(self.ensemble.leader, "no server leads")

    def kill(self, port: int) -> float:
        """Kills the server with this client port by SIGKILL; returns how long it took until one of the others led."""
        self.measure_memory()
        began = time.monotonic()
        self._member(port).kill()
        self.ensemble.wait_for_roles()
        return time.monotonic() - began

    def start_killed(self) -> None:
        for member in self.ensemble:
            if not member.is_running:
                member.launch()
        self.ensemble.wait_for_roles()

    def restart(self, port: int) -> None:
        """Stops the server with this client port by SIGTERM and starts it again. Does not wait until it serves."""
        self.measure_memory()
        self._member(port).stop()
        self._member(port).launch()

    def _member(self, port: int) -> Any:
        return next(member for member in self.ensemble if member.port == port)

    def connections(self) -> set[Connection]:
        """The connections that have a session. Waits until every running server serves."""
        self.ensemble.wait_for_roles()
        return {Connection(member.port, int(port), int(session, 16))
                for member in self.ensemble.running() for port, session in CONNECTION.findall(self._cons(member))}

    @staticmethod
    def _cons(member: Any) -> str:
        def answer() -> str:
            text = str(member.four_letter_word("cons"))
            # A server that serves lists at least the connection that asks.
            return text if "queued=" in text else ""

        return str(wait_until(answer, f"server {member.number} does not list its connections"))

    def sessions(self) -> set[int]:
        """The sessions that are neither closed nor expired, according to the leader."""
        def answer() -> str:
            leader = self.ensemble.leader()
            tracked, end, _ = (leader.four_letter_word("dump") if leader else "").partition("ephemeral nodes dump:")
            return str(tracked) if end else ""

        return {int(session, 16) for session in re.findall(r"\t0x(\w+)", wait_until(answer, "no leader lists its sessions"))}

    def measure_memory(self) -> int:
        """The most memory, in bytes, that any member has needed up to now."""
        for member in self.ensemble.running():
            for line in Path(f"/proc/{member.server.pid}/status").read_text().splitlines():
                if line.startswith("VmHWM:"):
                    self._memory_max = max(self._memory_max, int(line.split()[1]) * 1024)
        return self._memory_max

    def check(self) -> None:
        """No zkd server may have logged an error."""
        self.ensemble.assert_no_errors()

    def stop(self) -> None:
        self.ensemble.stop()

    def keep_logs(self, directory: Path) -> None:
        for member in self.ensemble:
            (directory / f"{self.name}-{member.number}.log").write_text(member.log_text())

    def clean(self) -> None:
        self.ensemble.clean()
