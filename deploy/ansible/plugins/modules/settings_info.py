"""Has zkd judge the settings before any host gets them."""
import json
import re
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = """
module: settings_info
short_description: Check the lines of a zoo.cfg
description:
  - Fails if a server would not start with one of the values, and warns of unknown keys and of values without an effect.
author: The zkd maintainers
options:
  settings:
    description: The lines, without the data directory and the membership.
    type: str
    required: true
  executable:
    description: The zkd binary.
    type: str
    default: zkd
"""

EXAMPLES = """
- name: Check the settings
  zkd.ensemble.settings_info:
    settings: maxClientCnxns=200
"""


def main() -> None:
    module = AnsibleModule(
        argument_spec={"settings": {"type": "str", "required": True, "no_log": True}, "executable": {"type": "str", "default": "zkd"}},
        supports_check_mode=True,
    )
    file = Path(module.tmpdir, "zoo.cfg")
    file.write_text(f"dataDir={module.tmpdir}\nclientPort=2181\n{module.params['settings']}", encoding="utf-8")
    # Its exit status says that there are no data to take over. Only what it says about the lines matters here.
    _, stdout, stderr = module.run_command([module.params["executable"], "migrate", "check", "--config", str(file), "--no-jvm-options", "--json"],
                                           expand_user_and_vars=False)
    report = json.loads(stdout or "{}")
    if "keys" not in report:
        module.fail_json(msg=f"zkd_settings cannot be checked: {report.get('error') or stderr.strip()}")
    place = re.compile(rf"{re.escape(str(file))}(:\d+)?: ")
    for warning in report["keys"]["ignored"] + list(filter(place.match, report["warnings"])):
        module.warn("zkd_settings: " + place.sub("", warning))
    if refused := report["keys"]["refused"]:
        module.fail_json(msg=f"zkd_settings: {place.sub('', '; '.join(refused))}. Nothing was changed.")
    module.exit_json(changed=False)


if __name__ == "__main__":
    main()
