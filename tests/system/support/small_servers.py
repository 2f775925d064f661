"""zkd servers with a real limit on their memory, each on a small volume of its own. Needs root.

The limit is a memory cgroup below the test's own if one can be made, otherwise RLIMIT_DATA. No setting tells the server
about it. The volume is ext4 on a loop device, because the files of a tmpfs would be charged to the cgroup and could not be
evicted. Without loop devices, it is a tmpfs and the limit is RLIMIT_DATA.
"""
import contextlib
import errno
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from support.servers import Zkd
from support.waiting import wait_until

MIB = 1 << 20
NAMESPACE_VARIABLE = "ZKD_TEST_OWN_MOUNTS"
CGROUPS = Path("/sys/fs/cgroup")


def enter_mount_namespace() -> None:
    """Starts this program again in a new mount namespace, so that its mounts end with it."""
    if NAMESPACE_VARIABLE not in os.environ:
        os.execvpe("unshare", ["unshare", "--mount", sys.executable, *sys.argv], {**os.environ, NAMESPACE_VARIABLE: "1"})


def cgroup_candidates() -> list[tuple[Path, str, str]]:
    """This process's cgroups that may control memory: (directory, file for the limit, file that turns swapping off)."""
    found = []
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if "memory" in controllers.split(","):
            found.append((CGROUPS / "memory" / path[1:], "memory.limit_in_bytes", "memory.swappiness"))
        elif not controllers:
            found.append((CGROUPS / path[1:], "memory.max", "memory.swap.max"))
    return [one for one in found if (one[0] / "cgroup.procs").exists()]


def remove_cgroup(cgroup: Path) -> None:
    """Waits for its last process. A tracer ends after its server, and is no child of the test."""
    def try_to_remove() -> bool:
        try:
            cgroup.rmdir()
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise
        return not cgroup.exists()

    wait_until(try_to_remove, lambda: "%s still has the processes %s" % (cgroup, (cgroup / "cgroup.procs").read_text().split()))


class SmallZkd(Zkd):
    """`limiter` is a command that runs its arguments within the memory limit; `limits` describes it and the volume."""

    def __init__(self, binary: str, limiter: list[str], limits: str, **kwargs: Any) -> None:
        super().__init__(binary, **kwargs)
        self.limiter, self.limits = limiter, limits
        self.peak_mib = 0.0

    def command(self, config_file: str) -> list[str]:
        return self.limiter + super().command(config_file)

    def note_peak(self) -> None:
        """Updates `peak_mib`, the highest resident memory of all of this server's processes so far."""
        with contextlib.suppress(OSError):
            if found := re.search(r"VmHWM:\s*(\d+)", Path("/proc/%d/status" % self.pid).read_text()):
                self.peak_mib = max(self.peak_mib, int(found[1]) / 1024)

    def free_mib(self) -> float:
        volume = os.statvfs(self.data_dir)
        return volume.f_bavail * volume.f_frsize / MIB


class SmallServers(contextlib.ExitStack):
    """`make` is a kind of server for an Ensemble. The cgroups and volumes are removed at the end of the `with` block."""

    def __init__(self, binary: str, memory_mib: int, volume_mib: int, may_use_cgroup: bool) -> None:
        super().__init__()
        self.binary, self.memory_mib, self.volume_mib, self.may_use_cgroup = binary, memory_mib, volume_mib, may_use_cgroup

    def make(self, **kwargs: Any) -> SmallZkd:
        volume, file_system = self.make_volume()
        cgroup = self.make_cgroup(volume.parent.name) if self.may_use_cgroup and file_system != "tmpfs" else None
        if cgroup:
            limiter = ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(cgroup / "cgroup.procs")]
        else:
            limiter = ["prlimit", "--data=%d" % (self.memory_mib * MIB)]
        limits = "%d MiB of memory (%s) and a volume of %d MiB (%s)" % (
            self.memory_mib, "cgroup" if cgroup else "RLIMIT_DATA", self.volume_mib, file_system)
        return SmallZkd(self.binary, limiter, limits, data_dir=str(volume / "data"), **kwargs)

    def mount(self, directory: Path, *arguments: str) -> None:
        subprocess.run(["mount", *arguments, directory], check=True)
        self.callback(subprocess.check_call, ["umount", "--lazy", str(directory)])

    def make_volume(self) -> tuple[Path, str]:
        """Returns the mount point and the type of its file system."""
        directory = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="zkd-test-")))
        # The image is in memory, so that a long flood does not wear out a disk.
        self.mount(directory, "-t", "tmpfs", "-o", "size=%dm" % self.volume_mib, "tmpfs")
        image, volume = directory / "image", directory / "volume"
        volume.mkdir()
        try:
            with image.open("wb") as f:
                # Its pages are charged to whoever allocates them, which must not be the server.
                os.posix_fallocate(f.fileno(), 0, self.volume_mib * MIB)
            subprocess.run(["mkfs.ext4", "-q", "-b", "4096", "-m", "0", "-N", "4096", "-J", "size=4",
                            "-E", "nodiscard,assume_storage_prezeroed=1", image], check=True)
            self.mount(volume, "-o", "loop", str(image))
        except (OSError, subprocess.CalledProcessError):
            image.unlink()
            return volume, "tmpfs"
        return volume, "ext4"

    def make_cgroup(self, name: str) -> Path | None:
        for parent, limit_file, swap_file in cgroup_candidates():
            cgroup = parent / name
            with contextlib.suppress(OSError):
                cgroup.mkdir()
                self.callback(remove_cgroup, cgroup)
                (cgroup / limit_file).write_text(str(self.memory_mib * MIB))
                if (cgroup / swap_file).exists():
                    (cgroup / swap_file).write_text("0")
                return cgroup
        return None
