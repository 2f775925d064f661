"""Real containers: Podman and podman-compose, with storage and networks that belong to one test program. Needs Linux and root.

Images are loaded from files. Nothing is pulled, and no container can reach another machine.
"""
import json
import os
import shutil
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

import yaml

from support.containers import ROOT, run
from support.servers import four_letter_word
from support.waiting import wait_until

# First, because deployment/packages.py has the same name.
sys.path.insert(0, str(ROOT / "scripts"))
from packages import oci  # noqa: E402
from packages.machines import native  # noqa: E402

INSIDE_VARIABLE = "ZKD_TEST_OWN_HOST"
COMMAND_SECONDS = 180
# Podman keeps locks and network namespaces in these directories. The shell stays, to reap the processes that Podman detaches.
ENTER = 'ip link set lo up && mount -t tmpfs tmpfs /run && mount -t tmpfs tmpfs /dev/shm && { "$@"; exit $?; }'
CONTAINERS_CONF = """
[containers]
# Podman's defaults are above the hard limits of some hosts.
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
[network]
network_backend = "netavark"
network_config_dir = "{directory}/networks"
"""
STORAGE_CONF = """
[storage]
driver = "overlay"
graphroot = "{directory}/storage"
runroot = "/run/storage"
"""


def enter_own_host():
    """Runs this program again with its own network, mounts and processes. So all containers end with it."""
    if INSIDE_VARIABLE not in os.environ:
        command = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-c", ENTER, "bash"]
        os.execvpe("unshare", [*command, sys.executable, *sys.argv], {**os.environ, INSIDE_VARIABLE: "1"})


def podman(*words, check=True):
    done = subprocess.run(["podman", *map(str, words)], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, errors="replace", timeout=COMMAND_SECONDS, check=False)
    assert done.returncode == 0 or not check, "podman %s has failed:\n%s" % (words, done.stdout)
    return done


class Engine:
    def __init__(self, zkd, directory):
        self.directory, self.images = Path(directory), {}
        self.directory.chmod(0o755)
        self.zkd = self.stripped(zkd)
        for variable, text in (("CONTAINERS_CONF", CONTAINERS_CONF), ("CONTAINERS_STORAGE_CONF", STORAGE_CONF)):
            file = self.directory / variable.lower()
            file.write_text(text.format(directory=directory))
            os.environ[variable] = str(file)

    def image(self, variant):
        """The name of this variant of the image, which is built and loaded when it is first needed."""
        if variant not in self.images:
            # This is what scripts/build-image does. In one process, the layers that the variants share are made only once.
            file = self.directory / "image.tar"
            file.write_bytes(oci.archive([oci.Image(variant, native(), self.zkd)], "zkd:" + variant))
            self.images[variant] = self.load(file)
        return self.images[variant]

    def load(self, file):
        """Returns the name of the image in this file."""
        return podman("load", "--quiet", "--input", file).stdout.split()[-1]

    def stripped(self, binary):
        """Without debug information, an image is built and loaded much faster."""
        file = self.new_directory() / "zkd"
        run("strip", "-o", file, binary)
        return file

    def obstacle(self):
        """Why this host cannot run containers; None if it can. The trial uses the host's own programs, and nothing of zkd."""
        root = self.new_directory()
        for name in ("bin", "lib", "lib64"):
            (root / name).symlink_to("usr/" + name)
        done = podman("run", "--rm", "--volume=/usr:/usr:ro", "--rootfs", "%s:O" % root, "/usr/bin/true", check=False)
        return " ".join(done.stdout.split()) if done.returncode else None

    def new_directory(self, owner=0, group=0):
        directory = Path(tempfile.mkdtemp(dir=self.directory))
        directory.chmod(0o755)
        os.chown(directory, owner, group)
        return directory

    def new_file(self, text):
        file = self.new_directory() / "file"
        file.write_text(text)
        file.chmod(0o644)
        return file

    @contextmanager
    def run(self, image, env=None, mounts=None, options=(), command=()):
        """One container, as from `docker run`. `mounts` are {path in the container: path here}."""
        words = [f"--env={name}={value}" for name, value in (env or {}).items()]
        words += [f"--volume={source}:{target}" for target, source in (mounts or {}).items()]
        started = podman("run", "--detach", "--pull=never", *words, *options, image, *command)
        container = RealContainer(started.stdout.split()[-1])
        try:
            yield container
        except BaseException:
            container.print_log()
            raise
        finally:
            podman("rm", "--force", "--volumes", container.name)


@contextmanager
def engine(zkd):
    directory = tempfile.mkdtemp(prefix="zk-test-")
    made = Engine(os.path.abspath(zkd), directory)
    try:
        yield made
    finally:
        podman("rm", "--all", "--force", "--time=0", check=False)
        subprocess.run(["umount", "--lazy", "--quiet", directory + "/storage/overlay"], check=False)
        shutil.rmtree(directory, ignore_errors=True)


class RealContainer:
    def __init__(self, name):
        self.name = name

    def inspect(self):
        return json.loads(podman("container", "inspect", self.name).stdout)[0]

    @property
    def address(self):
        networks = self.inspect()["NetworkSettings"].get("Networks") or {}
        return next((network["IPAddress"] for network in networks.values() if network["IPAddress"]), "127.0.0.1")

    @property
    def uid(self):
        return os.stat("/proc/%d" % self.inspect()["State"]["Pid"]).st_uid

    def execute(self, *command):
        return podman("exec", self.name, *command, check=False)

    def log_text(self):
        return podman("logs", self.name, check=False).stdout

    def print_log(self):
        print("---- the log of %s ----\n%s" % (self.name, self.log_text()[-5000:]))

    def state(self, port):
        """The server's mode, "ended" if the container has ended, or "" while the server does not serve."""
        try:
            answer = four_letter_word(port, "srvr", timeout=2, host=self.address)
        except OSError:
            return "" if self.inspect()["State"]["Running"] else "ended"
        return answer.partition("Mode: ")[2].partition("\n")[0]

    def outcome(self, port=2181):
        return wait_until(lambda: self.state(port), "the server in %s should serve on port %d, or end" % (self.name, port))

    def expect_serving(self, port=2181):
        mode = self.outcome(port)
        assert mode != "ended", "the server should serve, but its container has ended:\n" + self.log_text()
        return mode

    def expect_refusal(self, *texts):
        assert self.outcome() == "ended", "the server should not start, because of %s" % (texts,)
        log = self.log_text()
        assert self.inspect()["State"]["ExitCode"] != 0, "the container should fail:\n" + log
        assert all(text in log.splitlines()[-1] for text in texts), "expected %s in the last line of:\n%s" % (texts, log)


class Project:
    """A Compose file with this `content`, in `directory`. Leaving it removes its containers and volumes."""

    def __init__(self, directory, content):
        self.directory, self.content = directory, content
        self.name = "zk" + "".join(filter(str.isalnum, directory.name)).lower()

    def compose(self, *words):
        (self.directory / "compose.yaml").write_text(yaml.safe_dump(self.content))
        # It would pass the caller's variables to a service that names them without a value.
        env = {name: value for name, value in os.environ.items() if name == "PATH" or name.startswith("CONTAINERS_")}
        done = subprocess.run([shutil.which("podman-compose"), "--project-name", self.name, "--file", "compose.yaml",
                               "--podman-run-args=--pull=never", *words],
                              cwd=self.directory, env={**env, "PWD": str(self.directory)}, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=COMMAND_SECONDS, check=False)
        assert done.returncode == 0, "podman-compose %s has failed:\n%s" % (words, done.stdout)
        return done.stdout

    def container(self, service):
        return RealContainer(self.content["services"][service].get("container_name", f"{self.name}_{service}_1"))

    def up(self):
        """Returns the containers by the names of their services."""
        output = self.compose("up", "--detach")
        containers = {service: self.container(service) for service in self.content["services"]}
        for container in containers.values():
            # podman-compose exits with status 0 even if it could not create one.
            assert podman("container", "exists", container.name, check=False).returncode == 0, output
        return containers

    def down(self):
        self.compose("down")

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        names = [self.container(service).name for service in self.content["services"]]
        if kind is not None:
            for name in names:
                RealContainer(name).print_log()
        podman("rm", "--force", "--ignore", "--time=0", *names)
        podman("volume", "prune", "--force")
