"""Several booted Debians that this program reaches by SSH, as the user `deploy` with sudo.

Call `in_own_network` first. This program is then the router between the hosts, and nothing else can be reached.
"""
import contextlib
import os
import subprocess
import sys
from pathlib import Path

from support.booted_debian import CACHE, BootedDebian
from support.network_namespaces import address, connect_to_router, ip

SSHD = os.path.join(CACHE, "openssh-server", "usr", "sbin", "sshd")
OWN_NETWORK = "ZKD_TEST_HAS_OWN_NETWORK"


def host_name(number: int) -> str:
    return "zk%d.test" % number


def in_own_network() -> None:
    """Starts this program again with mounts and a network of its own."""
    if OWN_NETWORK not in os.environ:
        os.environ[OWN_NETWORK] = "1"
        os.execvp("unshare", ["unshare", "--net", "--mount", "--propagation", "private", sys.executable, *sys.argv])
    ip("link", "set", "lo", "up")
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    os.makedirs("/run/netns", exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run/netns"], check=True)


def publish_names(work: Path, count: int) -> None:
    """Makes the hosts' names resolve for this program. Call it before they boot."""
    lines = ["127.0.0.1 localhost\n", *("%s %s\n" % (address(number), host_name(number)) for number in range(1, count + 1))]
    (work / "hosts").write_text("".join(lines))
    subprocess.run(["mount", "--bind", work / "hosts", "/etc/hosts"], check=True)


def own_control_groups() -> list[Path]:
    """This process's directories in the hierarchies in which systemd keeps track of services."""
    paths = {controllers: path for _, controllers, path in (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().split())}
    if os.path.exists("/sys/fs/cgroup/cgroup.procs"):
        return [Path("/sys/fs/cgroup" + paths[""])]
    return [Path("/sys/fs/cgroup/" + name + paths[controllers]) for name, controllers in (("systemd", "name=systemd"), ("unified", ""))
            if os.path.isdir("/sys/fs/cgroup/" + name)]


class SshHost(BootedDebian):
    def __init__(self, number: int, public_key: str) -> None:
        super().__init__()
        self.number, self.name, self.public_key = number, host_name(number), public_key
        # In a shared control group, each systemd would take the other hosts' zkd.service for its own.
        self.groups = [group / os.path.basename(self.work) for group in own_control_groups()]

    def launcher(self) -> list[str]:
        for group in self.groups:
            group.mkdir(exist_ok=True)
        return ["sh", "-ec", "".join("echo $$ >%s/cgroup.procs; " % group for group in self.groups) + 'exec "$@"', "sh"]

    def boot(self) -> None:
        super().boot()
        ip("netns", "attach", self.name, self.first_process)
        connect_to_router(self.number, self.name)
        self.write("/etc/hosts", Path("/etc/hosts").read_text())
        self.write("/etc/ssh/authorized_keys", self.public_key)
        self.write("/etc/ssh/sshd_config", "AuthorizedKeysFile /etc/ssh/authorized_keys\nSubsystem sftp internal-sftp\n")
        self.write("/etc/sudoers.d/deploy", "Defaults !fqdn\ndeploy ALL=(ALL) NOPASSWD: ALL\n")
        self.run("""set -e
            echo "127.0.1.1 $(hostname)" >>/etc/hosts
            rm -rf /etc/zookeeper /var/lib/zookeeper /run/nologin
            id sshd || useradd --system sshd
            useradd --create-home --password '*' deploy
            mkdir -p /run/sshd
            ssh-keygen -q -N '' -t ed25519 -f /run/host_key""")
        self.start_sshd()

    def start_sshd(self) -> None:
        self.run("systemd-run --collect --unit test-sshd --service-type notify %s -D -h /run/host_key" % SSHD)

    def __exit__(self, *_) -> None:
        super().__exit__()
        for group in self.groups:
            for directory, _, _ in os.walk(group, topdown=False):
                with contextlib.suppress(OSError):
                    os.rmdir(directory)
