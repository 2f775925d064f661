"""Reads the output of `zkd status --json`."""
from collections.abc import Callable
from typing import Any

type Record = dict[str, Any]

# A server with one of these notices serves now, but would not after a restart or an election. Notices have no codes.
# The first kind is the fault of its own files. The second may be that of another member's, which a run has yet to reach.
OWN_FAULTS = ("cannot read its changed keys", "does not use its new certificate", "has a revoked certificate", "no longer trusts its own certificate")
SHARED_FAULTS = ("refuse its certificate", "certificate that clients refuse", "CA of its certificate is not trusted")


def member_fault(status: Record, server_id: int, valid_from: int | None = None, faults: tuple[str, ...] = OWN_FAULTS) -> str:
    """Empty if the server works. With `valid_from`, it must also use the certificate whose validity begins then."""
    member = next((member for member in status.get("members", []) if member["id"] == server_id), {})
    if not member or member.get("error"):
        return f"Server {server_id} does not answer: {member.get('error') or status.get('error') or 'it is not listed'}."
    for notice in member.get("notices", []):
        if any(fault in notice for fault in faults):
            return f"Server {server_id} {notice}."
    # 0.6.0 does not report its certificates.
    in_use = [own["not_before"] for own in member.get("certificates", [])]
    if valid_from and in_use and valid_from not in in_use:
        return f"Server {server_id} has not loaded its new certificate."
    return ""


def is_working(status: Record, server_ids: list[int]) -> bool:
    serving = {member["id"] for member in status.get("members", []) if member.get("serves")}
    is_writable = status.get("verdict", {}).get("level") in ("healthy", "degraded")
    has_fault = any(member_fault(status, server_id, faults=OWN_FAULTS + SHARED_FAULTS) for server_id in server_ids)
    return is_writable and serving.issuperset(server_ids) and not has_fault


class FilterModule:
    def filters(self) -> dict[str, Callable[..., Any]]:
        return {"member_fault": member_fault, "is_working": is_working}
