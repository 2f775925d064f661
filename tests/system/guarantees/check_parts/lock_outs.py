"""The application and the certificate that are locked out once in each round. Their clients are in checker/lockouts.go."""
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from support.certificates import Authority, store_settings
from support.ensemble import Ensemble
from support.logins import digest_id
from support.ports import reserve_port
from support.waiting import wait_until

SUPERUSER, LOGIN, PATH = "super:secret", "orders:secret", "/orders"
SUBJECT = "CN=reports"


class LockOuts:
    """Configures an ensemble of zkd servers that has not started yet. The certificates are written to `directory`."""

    def __init__(self, binary: str, ensemble: Ensemble, directory: Path) -> None:
        self.binary, self.ensemble = binary, ensemble
        authority = Authority(str(directory))
        stores = store_settings(authority.issue("server", "/CN=server"), authority.pem)
        self.client_options = [f"-certificate={authority.issue('client', '/' + SUBJECT)}"]
        for member in ensemble:
            secure_port = reserve_port()
            self.client_options.append(f"-secure-server={member.host}:{secure_port}")
            member.server.extra.update({**stores, "secureClientPort": str(secure_port), "sharedSettings": "true",
                                        "admin.enableServer": "true", "admin.serverPort": str(reserve_port()),
                                        "DigestAuthenticationProvider.superDigest": digest_id(SUPERUSER)})

    def admit(self) -> None:
        self.run("app", "add", "orders", "--path", PATH, "--identity", f"digest:{digest_id(LOGIN)}")

    def lock_out(self, note: Callable[[str], object]) -> None:
        self.run("app", "remove", "orders")
        note("the application is removed")
        # This is the change that `zkd cert revoke` makes. That command needs a directory from `zkd init`.
        self.run("config", "set", f"revokedClient.reports={time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime())} for x509:{SUBJECT}")
        note("the certificate is revoked")

    def run(self, *words: str) -> None:
        """Repeats a command until it succeeds. It refuses while a member is missing, as one may be for a moment on a busy machine."""
        outputs = []

        def succeeds() -> bool:
            leader = self.ensemble.wait_for_roles()
            done = subprocess.run([self.binary, *words, "--server", f"{leader.host}:{leader.port}", "--auth", f"digest:{SUPERUSER}"],
                                  stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120)
            outputs.append(done.stdout)
            return done.returncode == 0

        wait_until(succeeds, lambda: f"zkd {' '.join(words)} keeps failing: {outputs[-1]}")
