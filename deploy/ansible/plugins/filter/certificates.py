"""Judges the control host's certificates before any is installed. ansible-core itself depends on the library that reads them.

Hosts are as in plan.py. `files` has the paths on the control host, under the names that the files have on a host, and `superuser`.
"""
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_pem_private_key

type Record = dict[str, Any]
type Certificates = list[x509.Certificate]

CA_FILES = ("ca.pem", "client-cas.pem")


def parse(pem: bytes) -> Certificates:
    try:
        return x509.load_pem_x509_certificates(pem)
    except ValueError:
        return []


def load(file: str) -> Certificates:
    """A file that is yet to be issued has none."""
    return parse(Path(file).read_bytes()) if Path(file).is_file() else []


def installed(host: Record, name: str) -> Certificates:
    return parse(host["state"]["certificates"][name].encode())


def has_signed(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except (InvalidSignature, TypeError, ValueError):
        return False
    return True


def is_trusted(chain: Certificates, authorities: Certificates) -> bool:
    first, *rest = chain
    if any(first == authority or has_signed(authority, first) for authority in authorities):
        return True
    return any(has_signed(issuer, first) and is_trusted([issuer, *(other for other in rest if other != issuer)], authorities) for issuer in rest)


def has_key(file: str) -> bool:
    try:
        return load_pem_private_key(Path(file).read_bytes(), None).public_key() == load(file)[0].public_key()
    except (TypeError, UnsupportedAlgorithm):
        # There is a key that cannot be read here, such as an encrypted one. The first server judges it.
        return True
    except ValueError:
        return False


def host_names(certificate: x509.Certificate) -> set[x509.GeneralName]:
    return {name for extension in certificate.extensions if isinstance(extension.value, x509.SubjectAlternativeName) for name in extension.value}


def is_for_other_host(one: x509.Certificate, other: x509.Certificate) -> bool:
    return one.subject != other.subject and not host_names(one) & host_names(other)


def expiring(files: dict[str, str], days: int) -> list[str]:
    """The names in {name: PEM file} whose certificate expires within `days`."""
    limit = datetime.now(UTC) + timedelta(days=days)
    return [name for name, file in files.items() if (chain := load(file)) and chain[0].not_valid_after_utc < limit]


def unusable(files: dict[str, str], is_own: bool) -> str | None:
    """A certificate directory may still get new servers' files, and have expired ones renewed."""
    required = files.values() if is_own else (files["ca.pem"], files["superuser"])
    for file in files.values():
        if not Path(file).is_file() and file in required:
            return f"The control host lacks {file}."
        if Path(file).is_file() and not load(file):
            return f"{file} has no certificate in PEM format."
    for file in (files["server.pem"], files["superuser"]):
        chain = load(file)
        if not chain:
            continue
        if not has_key(file):
            return f"{file} lacks the private key of its first certificate."
        for trust in (files[name] for name in CA_FILES):
            if load(trust) and not is_trusted(chain, load(trust)):
                return f"{file} was issued by {chain[0].issuer.rfc4514_string()}, which is not in {trust}."
        start, end = chain[0].not_valid_before_utc, chain[0].not_valid_after_utc
        if is_own and not start <= datetime.now(UTC) <= end:
            return f"{file} is valid only from {start} to {end}."
    return None


def foreign(host: Record, files: dict[str, str]) -> str | None:
    """Without a leader, only this shows that the control host has the files of this ensemble."""
    theirs = installed(host, "ca.pem")
    if not host["state"]["epoch"] or not theirs:
        return None
    if any(one.public_key() == other.public_key() for one in theirs for other in load(files["ca.pem"])):
        return None
    return (f"{host['name']} trusts none of the CAs in {files['ca.pem']}, so one of them belongs to another ensemble. To change the CA, "
            "list both the old and the new one first. If the host's file is wrong, delete its /etc/zookeeper/conf/ca.pem.")


def untrusted_by_members(hosts: list[Record], files: dict[str, str]) -> str | None:
    chain = load(files["server.pem"])
    serving = [host for host in hosts if host["state"].get("is_ready") and not host["is_retired"] and installed(host, "ca.pem")]
    doubting = [host["name"] for host in serving if chain and not is_trusted(chain, installed(host, "ca.pem"))]
    if not doubting:
        return None
    return (f"The CA of {files['server.pem']} is not yet trusted on {', '.join(doubting)}. "
            "Add the CA in one run, and replace the servers' certificates in the next.")


def outdated(host: Record, files: dict[str, str], is_own: bool) -> str | None:
    ours, theirs = load(files["server.pem"]), installed(host, "server.pem")
    if is_own:
        advice = "Use the current file, or issue a new certificate. To go back on purpose, delete the host's file in /etc/zookeeper/conf."
    else:
        advice = "The certificate directory is out of date: use its current copy. If that is lost, run `zkd cert renew --ca` with this one."
    # A certificate with which the server cannot work must not keep the previous one out.
    works = theirs and host["state"]["has_key"] and is_trusted(theirs, load(files["ca.pem"]))
    if works and ours and ours[0].not_valid_before_utc < theirs[0].not_valid_before_utc and not is_for_other_host(ours[0], theirs[0]):
        return f"{host['name']} has a newer certificate than {files['server.pem']}. {advice}"
    for name in CA_FILES:
        for authority in installed(host, name):
            starts = [own.not_valid_before_utc for own in load(files[name]) if own.public_key() == authority.public_key()]
            if starts and max(starts) < authority.not_valid_before_utc:
                return f"{host['name']} has a newer certificate of a CA than {files[name]}. {advice}"
    if works and not ours and host["state"]["epoch"]:
        return (f"{host['name']} has a certificate, but {files['server.pem']} is missing. The certificate directory is out of date: use its "
                f"current copy. If that is lost, run `zkd cert server {host['id']}={host['address']} --offline` with this one.")
    return None


def certificate_problem(host: Record, hosts: list[Record], files: dict[str, str], is_own: bool) -> str:
    """The first reason not to install `files` on this host, or an empty string."""
    return unusable(files, is_own) or foreign(host, files) or untrusted_by_members(hosts, files) or outdated(host, files, is_own) or ""


def is_installed(file: str, host: Record) -> bool:
    return load(file) == installed(host, "server.pem")


def is_revoked(file: str, settings: list[Record]) -> bool:
    """`settings` is from `zkd config list --json`."""
    revocations = [setting["value"].partition(" for ") for setting in settings if setting["key"].startswith("revokedClient.")]
    return any(identity == "x509:" + certificate.subject.rfc4514_string() and certificate.not_valid_before_utc <= datetime.fromisoformat(until)
               for certificate in load(file)[:1] for until, _, identity in revocations)


def valid_from(file: str) -> int:
    """In seconds, as `zkd status` identifies the certificate that a server uses."""
    return int(load(file)[0].not_valid_before_utc.timestamp())


class FilterModule:
    def filters(self) -> dict[str, Callable[..., Any]]:
        return {"expiring": expiring, "certificate_problem": certificate_problem, "is_installed": is_installed, "is_revoked": is_revoked,
                "valid_from": valid_from}
