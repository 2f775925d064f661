"""Reports what a host has of a zkd server."""
import re
import ssl
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.zkd.ensemble.plugins.module_utils import host

DOCUMENTATION = """
module: host_info
short_description: Report a host's zkd package, service and data
description:
  - Changes nothing, and returns no secret.
author: The zkd maintainers
"""

EXAMPLES = """
- name: Inspect the host
  zkd.ensemble.host_info:
"""

RETURN = """
state:
  description: What the playbooks base their decisions on.
  type: dict
  returned: success
"""


def package_checksum(module: AnsibleModule) -> str:
    """Empty if the installation was interrupted, or if somebody has installed another version since."""
    if not host.INSTALLED_PACKAGE.exists():
        return ""
    _, version, _ = module.run_command(["dpkg-deb", "--field", str(host.INSTALLED_PACKAGE), "Version"])
    _, installed, _ = module.run_command(["dpkg-query", "--show", "--showformat", "${db:Status-Status} ${Version}", "zkd"],
                                         expand_user_and_vars=False)
    return module.sha256(str(host.INSTALLED_PACKAGE)) if installed == f"installed {version.strip()}" else ""


def runs_replaced_binary(pid: int) -> bool:
    try:
        return str(Path(f"/proc/{pid}/exe").readlink()).endswith(" (deleted)")
    except FileNotFoundError:
        return False


def certificates_in(name: str) -> str:
    """Without the key, which must not leave the host."""
    return "".join(re.findall(r"-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----\s?", host.read(host.CONF / name)))


def has_key() -> bool:
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(host.CONF / "server.pem", password="")
    except OSError:
        return False
    return True


def main() -> None:
    module = AnsibleModule(argument_spec={}, supports_check_mode=True)
    module.get_bin_path("dpkg", required=True)
    settings = host.parse_settings(host.read(host.ZOO_CFG))
    pid = int(module.run_command(["systemctl", "show", "--value", "--property", "MainPID", "zkd"], check_rc=True)[1])
    is_ready = pid != 0 and module.run_command([host.ZKD, "probe", "ready", "--server", str(host.ZOO_CFG)])[0] == 0
    is_configured = any(host.is_membership_key(key) for key in settings)
    epoch = host.current_epoch()
    module.exit_json(changed=False, state={
        "package_checksum": package_checksum(module),
        "is_running": pid != 0,
        "is_ready": is_ready,
        "is_enabled": module.run_command(["systemctl", "is-enabled", "zkd"])[0] == 0,
        "runs_replaced_binary": runs_replaced_binary(pid),
        "is_configured": is_configured,
        "has_certificate": (host.CONF / "server.pem").exists(),
        "certificates": {name: certificates_in(name) for name in ("server.pem", "ca.pem", "client-cas.pem")},
        "has_key": has_key(),
        "unfinished": host.read(host.UNFINISHED).strip(),
        "epoch": epoch,
        "myid": host.read(host.DATA / "myid").strip(),
        "has_standalone_data": epoch == 0 and not is_configured and any((host.DATA / "version-2").glob("*")),
        "other_directories": sorted({settings.get(key, str(host.DATA)) for key in ("dataDir", "dataLogDir")} - {str(host.DATA)}),
        "has_managed_backup": host.read(Path("/etc/default/zkd-backup")).startswith("# Ansible"),
    })


if __name__ == "__main__":
    main()
