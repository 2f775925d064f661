"""Finds the certificates that are due for renewal. ansible-core itself depends on the library that reads them."""
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from cryptography import x509


def expiring(files: dict[str, str], days: int) -> list[str]:
    """The names in {name: PEM file} whose certificate expires within `days`. A dry run may have left a file unwritten."""
    limit = datetime.now(UTC) + timedelta(days=days)
    paths = {name: Path(file) for name, file in files.items()}
    return [name for name, path in paths.items()
            if path.exists() and x509.load_pem_x509_certificate(path.read_bytes()).not_valid_after_utc < limit]


class FilterModule:
    def filters(self) -> dict[str, Callable[..., Any]]:
        return {"expiring": expiring}
