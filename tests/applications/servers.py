"""Three ZooKeeper servers, zkd or Apache, with the same interface."""

import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "compat"))
from support.ensemble import Ensemble, apache39, zkd  # noqa: E402

SIZE = 3
# As in the configuration that Apache ships.
SETTINGS = {"tickTime": "2000", "initLimit": "10", "syncLimit": "5", "maxSessionTimeout": "40000"}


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

    def _ask(self, question: Callable[[Any], Any]) -> Any:
        return self.ensemble.with_client(self.ensemble.running()[0], question)

    def start(self) -> float:
        """Returns how long it took until one leads and the others follow."""
        began = time.monotonic()
        self.ensemble.launch()
        self.ensemble.wait_for_roles()
        return time.monotonic() - began

    def kill_leader(self) -> float:
        """Kills the leader with SIGKILL; returns how long it took until another one led."""
        self.measure_memory()
        leader = self.ensemble.wait_for_roles()
        began = time.monotonic()
        leader.kill()
        self.ensemble.wait_for_roles()
        return time.monotonic() - began

    def start_killed(self) -> None:
        for member in self.ensemble:
            if not member.is_running:
                member.launch()
        self.ensemble.wait_for_roles()

    def restart_each(self, between: Callable[[], None]) -> None:
        """Stops and starts each member, one after the other, and calls `between` after each."""
        self.measure_memory()
        for member in self.ensemble:
            member.stop()
            member.launch()
            self.ensemble.wait_for_roles()
            between()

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
