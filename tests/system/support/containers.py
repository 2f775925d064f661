"""Container images and containers without a container engine. Needs Linux, root, skopeo and umoci.

scripts/build-image makes the image, skopeo and umoci unpack it. A container gets what an engine gives it: its own
root directory (with an overlay, so that the image stays as it is), mounts, host name, processes and user.
"""
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
STOP_SECONDS = 30
EXEC_SECONDS = 60
# Runs with: the container's directory here, the unpacked image, ro or rw, UID:GID, the working directory, and the command.
START = """
set -e
work=$1 image=$2 mode=$3 user=$4 directory=$5 root=$1/root
shift 5
hostname "$HOSTNAME"
mount -t overlay overlay -o "lowerdir=$image,upperdir=$work/upper,workdir=$work/overlay" "$root"
mkdir -p "$root/proc" "$root/dev"
mount -t proc proc "$root/proc"
mount --rbind /dev "$root/dev"
while read -r source target; do
    if [ -d "$source" ]; then mkdir -p "$root$target"; else mkdir -p "${root}${target%/*}"; : >> "$root$target"; fi
    mount --bind "$source" "$root$target"
done < "$work/mounts"
mount -o "remount,bind,$mode" "$root"
exec unshare --root="$root" --wd="$directory" --setuid="${user%:*}" --setgid="${user#*:}" -- "$@"
"""
HOSTS = "127.0.0.1 localhost\n::1 localhost\n"
INSIDE_VARIABLE = "ZKD_TEST_OWN_NETWORK"


def run(*command):
    """Runs a command that must succeed; returns its output."""
    done = subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == 0, "%s has failed with exit code %d:\n%s" % (command, done.returncode, done.stdout)
    return done.stdout


def enter_own_network():
    """Runs this program again in a new network namespace, where every port is free and only the loopback interface works."""
    if INSIDE_VARIABLE not in os.environ:
        os.execvpe("unshare", ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", sys.executable, *sys.argv],
                   {**os.environ, INSIDE_VARIABLE: "1"})


class Image:
    """An image with this binary, unpacked below `directory`. `config` has its entry point and variables.

    It is built, unless `file` names one.
    """

    def __init__(self, zkd, variant, directory, file=None):
        self.file = file or Path(directory, variant + ".tar")
        if file is None:
            run(ROOT / "scripts" / "build-image", "--binary", zkd, "--variant", variant, "--output", self.file)
        layout, bundle = Path(directory, variant + "-layout"), Path(directory, variant)
        run("skopeo", "copy", "--quiet", "oci-archive:%s" % self.file, "oci:%s:image" % layout)
        run("umoci", "unpack", "--image", "%s:image" % layout, bundle)
        self.rootfs = bundle / "rootfs"
        self.config = json.loads(run("skopeo", "inspect", "--config", "oci-archive:%s" % self.file))["config"]
        for library in dynamic_libraries(zkd):
            target = self.rootfs / library.lstrip("/")
            if not target.exists():
                target.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(library, target)

    @property
    def environment(self):
        return dict(variable.split("=", 1) for variable in self.config["Env"])


def dynamic_libraries(program):
    """The libraries that a program needs. Only test builds need any, and the minimal image has none."""
    listed = subprocess.run(["ldd", program], capture_output=True, text=True, check=False)
    return [word for word in listed.stdout.split() if word.startswith("/")] if listed.returncode == 0 else []


class Container:
    """A container of this image. `mounts` are {path in the container: directory or file here}; `user` is UID:GID.

    `command` takes the place of entry point and arguments. `network` is the name of a network namespace; without it, the
    container shares that of the caller.
    """

    def __init__(self, image, command=None, env=None, mounts=None, user="0:0", read_only=False, host_name="container",
                 network=None, hosts=HOSTS, resolver=""):
        self.user, self.network = user, network
        self.work = Path(tempfile.mkdtemp(prefix="zk-test-"))
        self.work.chmod(0o755)
        self.env = {**image.environment, "HOSTNAME": host_name, **(env or {})}
        for name in ("upper/etc", "overlay", "root"):
            (self.work / name).mkdir(parents=True)
        (self.work / "upper/etc/hosts").write_text(hosts)
        (self.work / "upper/etc/resolv.conf").write_text(resolver)
        # Sorted, so that a mount comes before those inside it.
        lines = ["%s %s\n" % (source, target) for target, source in sorted((mounts or {}).items())]
        (self.work / "mounts").write_text("".join(lines))
        command = command or [*image.config["Entrypoint"], *image.config["Cmd"]]
        with open(self.work / "log", "wb") as log:
            self.process = subprocess.Popen(
                [*(["ip", "netns", "exec", network] if network else []),
                 "unshare", "--mount", "--uts", "--pid", "--fork", "--kill-child", "sh", "-c", START, "sh",
                 str(self.work), str(image.rootfs), "ro" if read_only else "rw", user, image.config["WorkingDir"], *command],
                env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    @property
    def pid(self):
        """The process 1 of the container; None if there is none."""
        try:
            with open("/proc/%d/task/%d/children" % (self.process.pid, self.process.pid)) as f:
                return int(f.read().split()[0])
        except (OSError, IndexError):
            return None

    @property
    def is_running(self):
        return self.process.poll() is None

    def execute(self, *command, **variables):
        """Runs a command in the container, as `docker exec` does."""
        uid, _, gid = self.user.partition(":")
        return subprocess.run(["nsenter", "--target", str(self.pid), "--mount", "--uts", "--pid", "--net", "--root", "--wd",
                               "--setgid", gid, "--setuid", uid, "--", *command], env={**self.env, **variables}, text=True,
                              stdin=subprocess.DEVNULL, capture_output=True, timeout=EXEC_SECONDS, check=False)

    def log_text(self):
        return (self.work / "log").read_text(errors="replace")

    def stop(self, number=signal.SIGTERM):
        """Stops the container; returns its exit code."""
        if self.is_running and self.pid:
            os.kill(self.pid, number)
        try:
            return self.process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            raise

    def clean(self):
        if self.is_running:
            self.process.kill()
            self.process.wait()
        shutil.rmtree(self.work, ignore_errors=True)

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if kind is not None:
            print("---- the container's log ----\n%s" % self.log_text()[-6000:])
        self.clean()
