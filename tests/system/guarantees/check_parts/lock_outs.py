"""The application and the certificate that are locked out once in each round. Their clients are in checker/lockouts.go."""
import time
from collections.abc import Callable
from pathlib import Path

from guarantees.check_parts.operator import Operator
from support.certificates import Authority, store_settings
from support.logins import digest_id
from support.ports import reserve_port

LOGIN, PATH = "orders:secret", "/orders"
SUBJECT = "CN=reports"


class LockOuts:
    """Configures an ensemble of zkd servers that has not started yet. The certificates are written to `directory`."""

    def __init__(self, operator: Operator, directory: Path) -> None:
        self.operator = operator
        authority = Authority(str(directory))
        stores = store_settings(authority.issue("server", "/CN=server"), authority.pem)
        self.client_options = [f"-certificate={authority.issue('client', '/' + SUBJECT)}"]
        for member in operator.ensemble:
            secure_port = reserve_port()
            self.client_options.append(f"-secure-server={member.host}:{secure_port}")
            member.server.extra.update({**stores, "secureClientPort": str(secure_port)})

    def admit(self) -> None:
        self.operator.run("app", "add", "orders", "--path", PATH, "--identity", f"digest:{digest_id(LOGIN)}")

    def lock_out(self, note: Callable[[str], object]) -> None:
        note("the removal of the application begins")
        self.operator.run("app", "remove", "orders")
        note("the application is removed")
        # This is the change that `zkd cert revoke` makes. That command needs a directory from `zkd init`.
        self.operator.run("config", "set", f"revokedClient.reports={time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime())} for x509:{SUBJECT}")
        note("the certificate is revoked")
