"""Checks the operator's variables, and turns zkd_settings into the lines of zoo.cfg."""
import difflib
import re
from collections.abc import Callable, Mapping
from typing import Any

LIST = (list, "a list. On the command line, write it as JSON: -e '{\"NAME\": [\"--option\", \"value\"]}'")
MAPPING = (Mapping, "a mapping of names to values")
TEXT = (str, "a string")
TYPES: dict[str, tuple[type, str]] = {
    "zkd_settings": MAPPING, "zkd_backup_environment": MAPPING, "zkd_backup_location": TEXT, "zkd_backup_options": TEXT,
    "zkd_restore_point": LIST, "zkd_restore_options": LIST, "zkd_recover_options": LIST,
    "zkd_own_certificates": (bool, "true or false, without quotes"),
}

# Besides zkd_fixed_settings. The first pattern that matches gives the reason.
RESERVED_KEYS = {
    r"(server|group|weight)\.\d+|dynamicConfigFile|peerType|db\.autocreate": "the membership follows from the inventory's hosts",
    r"dataLogDir": "the playbooks support only one data directory, /var/lib/zookeeper",
    r"admin\.(enableServer|serverAddress|commandURL)|secureClientPortAddress": "the control host must reach the ports 2181 and 8080",
    r"ssl\.(quorum\.)?(key|trust)Store\.type": "the playbooks install PEM files",
}
PORTS = {"2181": "clients with TLS", "2888": "replication", "3888": "elections", "8080": "the admin server"}
# YAML reads yes and no as booleans, and for these keys the server understands only those words.
YES_OR_NO = ("forceSync", "leaderServes", "skipACL")


def unknown_variables(names: list[str], documented: list[str], internal: list[str]) -> list[str]:
    problems = []
    for name in sorted(set(names) - {*documented, *internal}):
        similar = difflib.get_close_matches(name, documented, n=1, cutoff=0.8)
        advice = f"Did you mean {similar[0]}?" if similar else "Give variables of your own another prefix."
        problems.append(f"{name} is not a variable of this collection. {advice}")
    return problems


def type_problems(variables: dict[str, Any]) -> list[str]:
    return [f"{name} must be {description.replace('NAME', name)}."
            for name, (expected, description) in TYPES.items() if not isinstance(variables[name], expected)]


def plain_key(key: str) -> str:
    """The server reads each key with this prefix too."""
    return key.removeprefix("zookeeper.")


def setting_problem(key: str, value: Any, fixed: list[str]) -> str | None:
    if not re.fullmatch(r"[^\s=:\\#!]+", key):
        return "it is not a valid key"
    if plain_key(key) in fixed:
        return "the playbooks set it, and depend on its value"
    for pattern, reason in RESERVED_KEYS.items():
        if re.fullmatch(pattern, plain_key(key)):
            return reason
    if any(item is None or isinstance(item, (Mapping, list)) for item in (value if isinstance(value, list) else [value])):
        return "its value must be a string, a number, a boolean or a list of those. Write a key with dots on one line"
    if key.endswith("Port") and str(value) in PORTS:
        return f"port {value} is in use for {PORTS[str(value)]}"
    return None


def setting_problems(settings: Mapping[Any, Any], fixed: list[str]) -> list[str]:
    reasons = {key: setting_problem(str(key), value, fixed) for key, value in settings.items()}
    return [f"zkd_settings cannot have {key}: {reason}." for key, reason in reasons.items() if reason]


def setting_text(key: str, value: Any) -> str:
    if isinstance(value, list):
        return ",".join(setting_text(key, item) for item in value)
    if isinstance(value, bool) and plain_key(key) in YES_OR_NO:
        return "yes" if value else "no"
    if isinstance(value, bool):
        return "true" if value else "false"
    return str(value).replace("\\", "\\\\").replace("\n", "\\n").replace("\r", "\\r")


def setting_lines(settings: Mapping[str, Any]) -> str:
    return "".join(f"{key}={setting_text(key, value)}\n" for key, value in settings.items())


class FilterModule:
    def filters(self) -> dict[str, Callable[..., Any]]:
        return {"unknown_variables": unknown_variables, "type_problems": type_problems, "setting_problems": setting_problems,
                "setting_lines": setting_lines}
