"""Runs one command of zkd, by the contract for scripts."""
import json

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = """
module: run
short_description: Run a zkd command, and return its JSON
description:
  - Adds C(--json), and in check mode C(--dry-run). The task has changed if the command says so.
  - Shows the warnings of a reload.
author: The zkd maintainers
options:
  argv:
    description: The subcommand and its arguments.
    type: list
    elements: str
    required: true
  executable:
    description: The zkd binary.
    type: str
    default: zkd
  read_only:
    description: The command changes nothing, so it has no C(--dry-run).
    type: bool
    default: false
  variables:
    description:
      - Environment variables, as a JSON object. Ansible would log the values of a task's C(environment).
    type: str
"""

EXAMPLES = """
- name: Create a znode
  zkd.ensemble.run:
    argv: [put, /app/mode, fast, --parents, --server, "zk1:2181"]
"""

RETURN = """
output:
  description: The object that the command has printed.
  type: dict
  returned: always
"""


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "argv": {"type": "list", "elements": "str", "required": True},
            "executable": {"type": "str", "default": "zkd"},
            "read_only": {"type": "bool", "default": False},
            # One string, because Ansible also blanks each secret value in the result, where a short one could be part of a zxid.
            "variables": {"type": "str", "no_log": True},
        },
        supports_check_mode=True,
    )
    command = [module.params["executable"], *module.params["argv"], "--json"]
    if module.check_mode and not module.params["read_only"]:
        command.append("--dry-run")
    variables = {name: str(value) for name, value in json.loads(module.params["variables"] or "{}").items()}
    status, stdout, stderr = module.run_command(command, environ_update=variables, expand_user_and_vars=False)
    try:
        output = json.loads(stdout)
    except ValueError:
        module.fail_json(msg=f"{command[0]} exited with status {status}, and printed no JSON: {stderr.strip()}", output={})
    reloaded = output.get("members", []) if module.params["argv"][0] == "reload" else []
    for member in reloaded:
        for warning in member.get("warnings", []):
            module.warn(f"Server {member['id']}: {warning}")
    changed = output.get("changed", False)
    if status != 0:
        reason = output.get("error") or output.get("message") or output.get("verdict", {}).get("text") or stderr.strip()
        # A reload's own error only sums up those of the members.
        reason = "; ".join(member["error"] for member in reloaded if member["error"]) or reason
        module.fail_json(msg=reason, changed=changed, output=output)
    module.exit_json(changed=changed, output=output)


if __name__ == "__main__":
    main()
