"""Compares the inventory with the hosts and the ensemble, and decides what the playbooks do.

A host is {name, id, address, is_retired, backup_location, state}. `state` is from the module host_info, or empty if the host does not answer.
A listing is the output of `zkd member list --json`.
"""
from collections.abc import Callable
from typing import Any

type Record = dict[str, Any]

SERVING_STATES = ("leader", "follower", "observer")


def host_problems(hosts: list[Record]) -> list[str]:
    """The reasons to change nothing that the hosts alone show."""
    problems = []
    for key in ("id", "address"):
        if len({host[key] for host in hosts}) < len(hosts):
            problems.append(f"Each host needs its own zkd_{key}, and belongs to either zkd or zkd_retired.")
    current = [host for host in hosts if not host["is_retired"]]
    if len(current) < 3:
        problems.append("The group zkd needs at least three hosts, so that one can restart while the others serve.")
    for host in hosts:
        name, state = host["name"], host["state"]
        if not state:
            continue
        if state["has_standalone_data"]:
            problems.append(f"{name} has the data of a standalone server. Stop it, and move /var/lib/zookeeper/version-2 away.")
        if state["other_directories"]:
            problems.append(f"{name} keeps data in {', '.join(state['other_directories'])}. The playbooks support only /var/lib/zookeeper.")
        if state["epoch"] and state["myid"] != str(host["id"]):
            problems.append(f"{name} has the data of server {state['myid']}, but its zkd_id is {host['id']}.")
    silent = [host["name"] for host in hosts if not host["state"]]
    if silent and not any(host["state"].get("epoch") for host in hosts):
        problems.append(f"No answer from {', '.join(silent)}. A new ensemble is created only if every host answers and none has data.")
    with_data = [host["name"] for host in hosts if host["is_retired"] and host["state"].get("epoch")]
    if with_data and all(host["state"] and not host["state"]["epoch"] for host in current):
        problems.append(f"No host of the group zkd has data, but {', '.join(with_data)} in zkd_retired has. If that is still a member, "
                        "put it back into zkd. Otherwise its data end where it was removed: take it out of the inventory, and follow "
                        "'After losing all hosts' in the manual's page on Ansible.")
    return problems


def unfinished(hosts: list[Record], playbook: str) -> list[str]:
    """The hosts on which this playbook has begun to replace the database."""
    return [host["name"] for host in hosts if not host["is_retired"] and host["state"].get("unfinished") == playbook]


def no_leader_advice(hosts: list[Record]) -> str:
    current = [host for host in hosts if not host["is_retired"]]
    ready = [host["name"] for host in current if host["state"].get("is_ready")]
    silent = [host["name"] for host in current if not host["state"]]
    empty = [host["name"] for host in current if host["state"] and not host["state"]["epoch"]]
    if ready:
        return (f"Clients are served on {', '.join(ready)}, so no member was changed. Check that the control host reaches the ports 2181 and "
                "8080, that no edit of zoo.cfg has closed them, and that the superuser's certificate is current.")
    if len(empty) < len(current) <= 2 * len(empty):
        return f"There are no data on {', '.join(empty)}. Mount their disks, or if those are lost for good, run recover.yml."
    if silent:
        return f"No answer from {', '.join(silent)}. Bring those hosts back. Only if their disks are lost for good, replace them and run recover.yml."
    return "`zkd status`, and `journalctl -u zkd` on the hosts, tell why."


def is_serving(listing: Record, server_id: int) -> bool:
    return any(member["id"] == server_id and member["state"] in SERVING_STATES for member in listing.get("members", []))


def member_problems(hosts: list[Record], listing: Record) -> list[str]:
    """The reasons to change nothing that the membership shows."""
    problems = []
    by_id = {host["id"]: host for host in hosts}
    for member in listing["members"]:
        address = member["quorum_addresses"][0].rpartition(":")[0]
        host = by_id.get(member["id"])
        if host is None:
            problems.append(f"Server {member['id']} on {address} is a member, but not in the inventory. If the inventory is out of date, "
                            "use the current one. To remove the member, list it in zkd_retired.")
        elif host["address"] != address:
            problems.append(f"Server {member['id']} runs on {address}, not on {host['address']}. Give a new host a new zkd_id, and list "
                            f"{address} in zkd_retired with zkd_id {member['id']}.")
        elif host["state"].get("is_ready") and not is_serving(listing, host["id"]):
            problems.append(f"{host['name']} serves clients, but the control host cannot reach its ports 2181 and 8080.")
    return problems


def plan(hosts: list[Record], listing: Record) -> Record:
    """What is to be done in an ensemble that has a leader."""
    members = {member["id"]: member for member in listing["members"]}
    present = [host for host in hosts if host["state"] and not host["is_retired"]]
    # An observer is a server whose addition was interrupted.
    joining = [host for host in present if not members.get(host["id"], {}).get("voter")]
    # Those that are down go first, because each replacement of one adds a working voter.
    leaving = sorted((host["id"] for host in hosts if host["is_retired"] and host["id"] in members),
                     key=lambda server_id: is_serving(listing, server_id))
    changes = []
    for host in joining:
        entry = f"{host['id']}={host['address']}"
        if leaving:
            old = leaving.pop(0)
            changes.append({"argv": ["replace", str(old), entry], "drain": old if is_serving(listing, old) else None})
        else:
            changes.append({"argv": ["add", entry], "drain": None})
    # A replacement that does not answer must not turn into a removal.
    if all(host["state"] or host["is_retired"] or host["id"] in members for host in hosts):
        changes += [{"argv": ["remove", str(old)], "drain": old if is_serving(listing, old) else None} for old in leaving]
    return {
        "problems": member_problems(hosts, listing),
        # A draining member is not ready, and a new server is not listed, so it takes both views to call a server down.
        "down": [host["name"] for host in present if not is_serving(listing, host["id"]) and not host["state"]["is_ready"]],
        "changes": changes,
    }


class FilterModule:
    def filters(self) -> dict[str, Callable[..., Any]]:
        return {"host_problems": host_problems, "is_serving": is_serving, "plan": plan, "unfinished": unfinished,
                "no_leader_advice": no_leader_advice}
