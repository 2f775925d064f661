"""Runs zkd's commands and reconfigurations as the superuser."""
import subprocess

from support.client import Refused
from support.ensemble import Ensemble
from support.logins import digest_id
from support.ports import reserve_port
from support.waiting import wait_until

SUPERUSER = "super:secret"


class Operator:
    """Configures an ensemble of zkd servers that has not started yet."""

    def __init__(self, binary: str, ensemble: Ensemble) -> None:
        self.binary, self.ensemble = binary, ensemble
        admin_port = reserve_port()
        for member in ensemble:
            member.server.keeps_config = True
            member.server.extra.update({"reconfigEnabled": "true", "sharedSettings": "true",
                                        "admin.enableServer": "true", "admin.serverPort": str(admin_port),
                                        "DigestAuthenticationProvider.superDigest": digest_id(SUPERUSER)})

    def attempt(self, *words: str) -> subprocess.CompletedProcess[str]:
        leader = self.ensemble.wait_for_roles()
        return subprocess.run([self.binary, *words, "--server", f"{leader.host}:{leader.port}", "--auth", f"digest:{SUPERUSER}"],
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120)

    def run(self, *words: str) -> str:
        """Repeats a command until it succeeds, and returns its output.

        It refuses while a member is missing, as one may be for a moment on a busy machine.
        """
        attempts = []

        def succeeds() -> bool:
            attempts.append(self.attempt(*words))
            return attempts[-1].returncode == 0

        wait_until(succeeds, lambda: f"zkd {' '.join(words)} keeps failing: {attempts[-1].stdout}")
        return attempts[-1].stdout

    def reconfigure(self, server_lines: list[str]) -> None:
        """Repeats the request until it is acknowledged."""
        failures: list[object] = ["there is no leader"]

        def succeeds() -> bool:
            if not (leader := self.ensemble.leader()):
                return False
            try:
                with leader.connect() as client:
                    client.auth(SUPERUSER.encode())
                    client.reconfig(members=",".join(server_lines))
            except (OSError, EOFError, Refused) as failure:
                failures.append(failure)
                return False
            return True

        wait_until(succeeds, lambda: f"the reconfiguration keeps failing: {failures[-1]}")
