"""Installs deploy/ansible as a user would, and runs its playbooks."""
import json
import os
import re
import signal
import subprocess
import threading
import time
from dataclasses import dataclass
from pathlib import Path

from support.booted_debian import CACHE
from support.releases import ROOT

ANSIBLE = Path(CACHE, "ansible", "bin")
RUN_SECONDS = 900


@dataclass
class Run:
    status: int
    output: str

    @property
    def changes(self) -> int:
        return sum(map(int, re.findall(r" changed=(\d+)", self.output)))

    def changed_by(self, task: str) -> list[str]:
        """The hosts that the tasks of this name have changed, in order."""
        sections = [section for section in self.output.split("\nTASK [") if task in section.partition("\n")[0]]
        return re.findall(r"(?m)^changed: \[([^] ]+)", "\n".join(sections))


class Playbooks:
    """`inventory` is written before each run. `log` collects the output of all runs."""

    def __init__(self, work: Path) -> None:
        self.work, self.log = work, work / "ansible.log"
        self.inventory: dict = {}
        subprocess.run(["ssh-keygen", "-q", "-N", "", "-t", "ed25519", "-f", work / "key"], check=True)
        self.public_key = (work / "key.pub").read_text()
        self.environment = {
            **os.environ, "LC_ALL": "C.UTF-8", "PYTHONUNBUFFERED": "1", "PYTHONPATH": "", "ANSIBLE_HOME": str(work / "home"), "ANSIBLE_PIPELINING": "1",
            "ANSIBLE_SSH_ARGS": "-F none -o ControlMaster=auto -o ControlPersist=60s -o StrictHostKeyChecking=accept-new "
                                "-o UserKnownHostsFile=%s/known_hosts -o IdentityAgent=none" % work,
            # With the default directory, two tests would share their connections to hosts of the same name.
            "ANSIBLE_SSH_CONTROL_PATH_DIR": str(work / "ssh"),
            "ANSIBLE_REMOTE_USER": "deploy", "ANSIBLE_PRIVATE_KEY_FILE": str(work / "key"), "ANSIBLE_PYTHON_INTERPRETER": "/usr/bin/python3"}
        subprocess.run([ANSIBLE / "ansible-galaxy", "collection", "install", "--offline", ROOT / "deploy/ansible"], env=self.environment,
                       stdin=subprocess.DEVNULL, capture_output=True, check=True)

    def run(self, playbook: str, *options: str, fails_with: str = "", kill_at: str = "", **variables: object) -> Run:
        """`kill_at` is a part of a line of output, at which Ansible is killed."""
        (self.work / "inventory.json").write_text(json.dumps(self.inventory))
        # With these options, Ansible shows all that it ever shows.
        command = [ANSIBLE / "ansible-playbook", "-vvv", "--diff", "-i", self.work / "inventory.json", "zkd.ensemble." + playbook,
                   "-e", json.dumps(variables), *options]
        began, lines = time.monotonic(), []
        with self.log.open("a", buffering=1) as log, subprocess.Popen(
                command, env=self.environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                start_new_session=True) as ansible:
            limit = threading.Timer(RUN_SECONDS, os.killpg, (ansible.pid, signal.SIGKILL))
            limit.daemon = True
            limit.start()
            for line in ansible.stdout:
                log.write(line)
                lines.append(line)
                if kill_at and kill_at in line:
                    os.killpg(ansible.pid, signal.SIGKILL)
                    break
            limit.cancel()
        run = Run(ansible.returncode, "".join(lines))
        print("  %s: status %d, %d changes, %d s" % (" ".join((playbook, *options)), run.status, run.changes, time.monotonic() - began), flush=True)
        if kill_at:
            is_expected = kill_at in lines[-1]
        elif fails_with:
            is_expected = run.status != 0 and any(fails_with in line for line in lines if line.lstrip().startswith('"msg"'))
        else:
            is_expected = run.status == 0 and "FAILED!" not in run.output
        assert is_expected, "%s\nexpected: %s" % ("".join(line[:400] for line in lines[-120:]), kill_at or fails_with or "success")
        return run
