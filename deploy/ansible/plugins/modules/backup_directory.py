"""Lets the backup service write to its directory, where that takes no guess."""
import os
import pwd
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.zkd.ensemble.plugins.module_utils import host

DOCUMENTATION = """
module: backup_directory
short_description: Give the directory for backups to the user zookeeper
description:
  - Takes over an empty directory of root. Creates a missing one only in a directory on a mounted volume, because a path on the
    root file system may be a mount point whose volume is missing.
  - Fails if C(/etc/fstab) has a volume for the path that is not mounted. In all other cases, it leaves the verdict to the service.
author: The zkd maintainers
options:
  path:
    description: The directory.
    type: path
    required: true
"""

EXAMPLES = """
- name: Prepare the directory
  zkd.ensemble.backup_directory:
    path: /mnt/backups/zk
"""

RETURN = """
is_missing:
  description: The directory still does not exist.
  type: bool
  returned: success
"""


def missing_volumes(path: Path) -> list[str]:
    entries = [line.split() for line in host.read(Path("/etc/fstab")).splitlines() if not line.lstrip().startswith("#")]
    targets = {Path(entry[1].replace("\\040", " ")) for entry in entries if len(entry) > 1}
    mounted = {Path(line.split()[1].replace("\\040", " ")) for line in host.read(Path("/proc/self/mounts")).splitlines()}
    return [str(target) for target in targets if target.is_absolute() and path.is_relative_to(target.resolve()) and target.resolve() not in mounted]


def needs_owner(path: Path) -> bool:
    if path.is_dir():
        return path.stat().st_uid == 0 and all(entry.name == "lost+found" for entry in path.iterdir())
    return path.parent.is_dir() and path.parent.stat().st_dev != Path("/").stat().st_dev


def main() -> None:
    module = AnsibleModule(argument_spec={"path": {"type": "path", "required": True}}, supports_check_mode=True)
    path = Path(module.params["path"]).resolve()
    if missing := missing_volumes(path):
        module.fail_json(msg=f"{', '.join(missing)} is in /etc/fstab, but is not mounted. Mount it, so that the backup can use {path}.")
    try:
        changed = needs_owner(path)
        if changed and not module.check_mode:
            path.mkdir(mode=0o700, exist_ok=True)
            user = pwd.getpwnam(host.OWNER)
            os.chown(path, user.pw_uid, user.pw_gid)
    except OSError as error:
        # A file server may refuse root, and still admit the service.
        module.warn(f"Cannot give {path} to the user {host.OWNER}: {error}")
        changed = False
    module.exit_json(changed=changed, is_missing=not os.path.exists(path))


if __name__ == "__main__":
    main()
