"""This machine's Debian, booted a second time with systemd as its first process, to install packages and start services in.

    with BootedDebian() as debian: debian.run("systemctl is-active zkd")

Its files are those of this machine; what it changes goes to a temporary directory. It sees no network. Needs root, and
systemd-nspawn from scripts/install-test-deps. Call `in_own_mounts` first.
"""
import os
import shutil
import subprocess
import sys
import tempfile

from support.waiting import wait_until

COMMAND_SECONDS = 180
CACHE = os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "zkd-tests")
NSPAWN = os.path.join(CACHE, "systemd-container", "usr", "bin", "systemd-nspawn")
OWN_MOUNTS = "ZKD_TEST_HAS_OWN_MOUNTS"


def in_own_mounts():
    """Starts this program again where its mounts are its own. They vanish with its last process."""
    if OWN_MOUNTS not in os.environ:
        os.environ[OWN_MOUNTS] = "1"
        os.execvp("unshare", ["unshare", "--mount", "--propagation", "private", sys.executable, *sys.argv])


class BootedDebian:
    """`emulation` is a command such as scripts/with-qemu, through which the system can run another architecture's programs."""

    def __init__(self, emulation=()):
        self.emulation = emulation
        # On a file system of its own, because this machine's root may itself be an overlay, which cannot hold another one.
        self.work = tempfile.mkdtemp(prefix="zk-test-")
        self.root = os.path.join(self.work, "root")
        self.log_file = os.path.join(self.work, "boot.log")
        self.nspawn = None
        self.first_process = None

    def __enter__(self):
        try:
            self.boot()
        except BaseException:
            self.__exit__()
            raise
        return self

    def boot(self):
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", self.work], check=True)
        for name in ("changes", "overlay", "root"):
            os.mkdir(os.path.join(self.work, name))
        subprocess.run(["mount", "-t", "overlay", "overlay", "-o", "lowerdir=/,upperdir=%s/changes,workdir=%s/overlay" % (
            self.work, self.work), self.root], check=True)
        # The first file forbids packages to start services. With the second one, each package takes half a minute for an index of
        # all man pages.
        for name in ("/usr/sbin/policy-rc.d", "/var/lib/man-db/auto-update"):
            if os.path.exists(self.path(name)):
                os.remove(self.path(name))
        self.write("/etc/machine-id", "")
        # This machine's own services stay off after a reboot.
        wanted = self.path("/etc/systemd/system/multi-user.target.wants")
        for name in os.listdir(wanted) if os.path.isdir(wanted) else ():
            if name.endswith(".service"):
                os.remove(os.path.join(wanted, name))
        self.start()

    def reboot(self) -> None:
        """Shuts down in order, and boots with the services that a test has enabled. It does not wait for those."""
        self.run("systemctl poweroff", check=False)
        self.nspawn.wait(COMMAND_SECONDS)
        self.start()
        self.run("systemctl start --no-block multi-user.target")

    def launcher(self) -> list[str]:
        """A command that systemd-nspawn is started through."""
        return []

    def start(self):
        prefix = []
        if self.emulation:
            # systemd-nspawn moves the root's mount. In a user namespace it may only move one that was made there.
            prefix = [*self.emulation, "sh", "-c", 'mount --bind "$0" "$0" && exec "$@"', self.root]
            # QEMU compiles the code that it runs.
            os.makedirs(self.path("/etc/systemd/system/service.d"), exist_ok=True)
            self.write("/etc/systemd/system/service.d/qemu.conf", "[Service]\nMemoryDenyWriteExecute=false\n")
        with open(self.log_file, "wb") as log:
            self.nspawn = subprocess.Popen(
                [*self.launcher(), *prefix, NSPAWN, "--register=no", "--keep-unit", "--private-network", "--console=pipe", "--directory",
                 self.root, "--boot", "systemd.unit=basic.target"], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.first_process = wait_until(self.find_first_process, "systemd should start; %s has its output" % self.log_file)
        wait_until(lambda: self.run("systemctl is-active basic.target", check=False) == "active", "systemd should boot")

    def find_first_process(self):
        """The process id of the container's systemd, as this program sees it."""
        assert self.nspawn.poll() is None, "systemd-nspawn has ended:\n%s" % self.log_text()
        for pid in filter(str.isdigit, os.listdir("/proc")):
            try:
                with open("/proc/%s/status" % pid) as f:
                    fields = dict(line.split(":", 1) for line in f)
                if os.path.samefile("/proc/%s/root" % pid, self.root) and fields["NSpid"].split()[-1] == "1":
                    return pid
            except OSError:
                pass                    # it has just ended
        return None

    def path(self, name):
        return self.root + name

    def write(self, name, text):
        with open(self.path(name), "w") as f:
            f.write(text)

    def copy(self, file):
        """Copies a file into the root directory of the container; returns its path there."""
        shutil.copy(file, self.root)
        return "/" + os.path.basename(file)

    def run(self, command, check=True):
        """Runs a shell command and returns its output."""
        done = subprocess.run(["nsenter", "--target", self.first_process, "--all", "sh", "-c", command], text=True,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=COMMAND_SECONDS,
                              env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND": "noninteractive", "LANG": "C.UTF-8"})
        assert not check or done.returncode == 0, "%s: exit code %d\n%s" % (command, done.returncode, done.stdout)
        return done.stdout.strip()

    def log_text(self):
        with open(self.log_file, errors="replace") as f:
            return f.read()

    def __exit__(self, *_):
        if self.nspawn and self.nspawn.poll() is None:
            self.nspawn.terminate()
            try:
                self.nspawn.wait(20)
            except subprocess.TimeoutExpired:
                self.nspawn.kill()
                self.nspawn.wait()
        subprocess.run(["umount", "--lazy", self.root, self.work], check=False)
        os.rmdir(self.work)
