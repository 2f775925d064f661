"""Writes a server's zoo.cfg, certificates and myid."""
import os
import shutil
import tempfile
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.zkd.ensemble.plugins.module_utils import host

DOCUMENTATION = """
module: server_files
short_description: Write the configuration and the certificates of a zkd server
description:
  - Replaces each file atomically. Once the server has data, its membership in zoo.cfg stays as the server has written it.
  - Keeps each file that it replaces as C(NAME.previous). Returns the names of files and keys, but no values.
author: The zkd maintainers
options:
  id:
    description: The server's ID.
    type: int
    required: true
  settings:
    description: The lines of zoo.cfg, without the membership.
    type: str
    required: true
  membership:
    description: The lines of the membership, for a server that has no data or has lost its zoo.cfg.
    type: list
    elements: str
    required: true
  server_pem:
    description: The server's certificate and key.
    type: str
    required: true
  ca_pem:
    description: The CA of the servers.
    type: str
    required: true
  client_cas_pem:
    description: The CAs that the client port trusts.
    type: str
    required: true
"""

EXAMPLES = """
- name: Write the files
  zkd.ensemble.server_files:
    id: 1
    settings: "{{ lookup('template', 'zoo.cfg.j2') }}"
    membership: ["server.1=zk1:2888:3888", "server.2=zk2:2888:3888", "server.3=zk3:2888:3888"]
    server_pem: "{{ lookup('file', 'zk1.pem') }}"
    ca_pem: "{{ lookup('file', 'ca.pem') }}"
    client_cas_pem: "{{ lookup('file', 'ca.pem') }}"
"""

RETURN = """
files:
  description: The names of the files that have changed.
  type: list
  returned: success
replaced:
  description: The paths of the files that have a previous version now.
  type: list
  returned: success
settings:
  description: The keys of zoo.cfg that have changed.
  type: list
  returned: success
"""

HEADER = "# Ansible owns this file: change zkd_settings in the inventory. The server maintains only the membership.\n"
CERTIFICATES = {"ca.pem": "ca_pem", "client-cas.pem": "client_cas_pem", "server.pem": "server_pem"}


def write(file: Path, text: str) -> None:
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", dir=file.parent, prefix=".ansible-", delete=False) as new:
        new.write(text)
        new.flush()
        os.fsync(new.fileno())
    shutil.chown(new.name, host.OWNER, host.OWNER)
    os.replace(new.name, file)


def main() -> None:
    secret = {"type": "str", "required": True, "no_log": True}
    module = AnsibleModule(
        argument_spec={
            "id": {"type": "int", "required": True},
            "membership": {"type": "list", "elements": "str", "required": True},
            **dict.fromkeys(("settings", *CERTIFICATES.values()), secret),
        },
        supports_check_mode=True,
    )
    old = host.parse_settings(host.read(host.ZOO_CFG))
    new = host.parse_settings(module.params["settings"])
    membership = {key: value for key, value in old.items() if host.is_membership_key(key)}
    if not membership or host.current_epoch() == 0:
        membership = host.parse_settings("\n".join(module.params["membership"]))
    new.update(membership)

    wanted = {host.CONF / name: module.params[option].strip() for name, option in CERTIFICATES.items()}
    wanted[host.DATA / "myid"] = str(module.params["id"])
    writes = {file: text + "\n" for file, text in wanted.items() if host.read(file).strip() != text}
    # By keys and not as text, because the server rewrites the file after each change of the membership.
    changed_keys = sorted(key for key in {*old, *new} if old.get(key) != new.get(key))
    if changed_keys:
        writes[host.ZOO_CFG] = HEADER + "".join(f"{key}={value}\n" for key, value in new.items())

    replaced = [file for file in writes if file.parent == host.CONF and host.read(file)]
    if not module.check_mode:
        shutil.chown(host.CONF, host.OWNER, host.OWNER)
        for file in replaced:
            write(file.with_name(file.name + ".previous"), host.read(file))
        for file, text in writes.items():
            write(file, text)
    module.exit_json(changed=bool(writes), files=[file.name for file in writes], replaced=list(map(str, replaced)), settings=changed_keys)


if __name__ == "__main__":
    main()
