"""Reports whether the backup service works."""
import json
import time
from datetime import datetime

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.zkd.ensemble.plugins.module_utils import host

DOCUMENTATION = """
module: backup_info
short_description: Report whether zkd-backup.service runs, and has written to its location
description:
  - Changes nothing. A service that runs proves nothing, because it retries after most errors.
author: The zkd maintainers
options:
  location:
    description: The location of the backups.
    type: str
    required: true
  variables:
    description: Environment variables, as a JSON object.
    type: str
"""

EXAMPLES = """
- name: Inspect the backup
  zkd.ensemble.backup_info:
    location: /mnt/backups/zk
"""

RETURN = """
is_running:
  description: False also while systemd waits to start it again.
  type: bool
  returned: success
has_copied:
  description: Whether the location was complete at some time since the service last started.
  type: bool
  returned: success
log:
  description: The last lines that the service has logged since then.
  type: str
  returned: success
"""


def complete_until(module: AnsibleModule) -> float:
    variables = {name: str(value) for name, value in json.loads(module.params["variables"] or "{}").items()}
    # The service's home, where a bucket's profile may be.
    variables.setdefault("HOME", "/var/lib/zkd-backup")
    # As the service's user, because a file server may refuse root.
    command = ["setpriv", "--reuid", host.OWNER, "--regid", host.OWNER, "--init-groups", host.ZKD, "backup", "list", module.params["location"], "--json"]
    backups = json.loads(module.run_command(command, environ_update=variables, expand_user_and_vars=False, cwd="/")[1] or "[]")
    if not isinstance(backups, list):
        return 0
    return max((datetime.fromisoformat(backup["complete_until"]).timestamp() for backup in backups), default=0)


def main() -> None:
    module = AnsibleModule(argument_spec={"location": {"type": "str", "required": True}, "variables": {"type": "str", "no_log": True}},
                           supports_check_mode=True)
    unit = host.parse_settings(module.run_command(
        ["systemctl", "show", "--property", "SubState,ExecMainStartTimestampMonotonic", "zkd-backup"], check_rc=True)[1])
    started = time.time() - time.monotonic() + int(unit["ExecMainStartTimestampMonotonic"]) / 1e6
    is_running = unit["SubState"] == "running"
    if not is_running:
        module.run_command(["journalctl", "--sync"])
    _, log, _ = module.run_command(["journalctl", "--output", "cat", "--lines", "5", "--unit", "zkd-backup", "--identifier", "zkd",
                                    "--since", f"@{int(started)}"])
    module.exit_json(changed=False, is_running=is_running, has_copied=is_running and complete_until(module) >= started, log=log.strip())


if __name__ == "__main__":
    main()
