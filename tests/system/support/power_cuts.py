"""A volume that loses everything unflushed when its power is cut. Needs root, and two loop devices.

A kill loses nothing, because the kernel keeps the page cache. Dropping that is not enough either: direct writes (O_DIRECT) bypass
it, and rest in the disk's own cache. So the volume is ext4 on a loop device whose image lies on a second ext4. The page cache of
the second one is the disk's write cache: the loop device writes into it, and calls fsync for each flush. To cut the power, that
file system is shut down without writing anything back.
"""
import contextlib
import fcntl
import mmap
import os
import struct
import subprocess
import tempfile
from pathlib import Path

from support.waiting import wait_until

MIB = 1 << 20
BLOCK_BYTES = 4096
# From linux/ext4.h: EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH.
SHUTDOWN, WITHOUT_FLUSH = 0x8004587D, 2
# The journals would otherwise be committed every 5 s, which flushes the disk.
MOUNT_OPTIONS = "loop,commit=600"


def make_file_system(image: Path, mib: int) -> None:
    with image.open("wb") as file:
        file.truncate(mib * MIB)
    subprocess.run(["mkfs.ext4", "-q", "-b", str(BLOCK_BYTES), "-m", "0", "-N", "4096", "-J", "size=4",
                    "-E", "nodiscard,assume_storage_prezeroed=1", image], check=True)


def unmount(directory: Path) -> None:
    """A loop device lets go of its image a moment after it is unmounted, so this may take several attempts."""
    wait_until(lambda: not directory.is_mount() or subprocess.run(["umount", directory], capture_output=True).returncode == 0,
               "%s is still in use" % directory)


def mount(image: Path, directory: Path) -> None:
    wait_until(lambda: not subprocess.run(["losetup", "--associated", image], capture_output=True, check=True).stdout,
               "%s is still attached to a loop device" % image)
    subprocess.run(["mount", "-t", "ext4", "-o", MOUNT_OPTIONS, image, directory], check=True)


class VolatileVolume(contextlib.ExitStack):
    """`path` is its mount point until the end of the `with` block. It is kept in memory."""

    def __init__(self, mib: int) -> None:
        super().__init__()
        with contextlib.ExitStack() as stack:
            base = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="zkd-test-")))
            # Shared, so that an unmount also reaches the copies in the mount namespaces of other servers.
            subprocess.run(["mount", "--make-shared", "-t", "tmpfs", "-o", "size=%dm" % (2 * mib), "tmpfs", base], check=True)
            stack.callback(subprocess.check_call, ["umount", "--lazy", str(base)])
            self.medium, self.cache, self.path = base / "medium", base / "cache", base / "volume"
            self.image = self.cache / "image"
            self.cache.mkdir()
            self.path.mkdir()
            make_file_system(self.medium, mib + 32)
            mount(self.medium, self.cache)
            make_file_system(self.image, mib)
            mount(self.image, self.path)
            self.push(stack.pop_all())

    def flush(self) -> None:
        subprocess.run(["sync", "--file-system", self.path], check=True)

    def cut_power(self) -> None:
        """Loses all unflushed writes, and mounts the volume again. The programs that use it must have been killed."""
        assert self.cache.is_mount(), "the test is wrong: this would shut down another file system"
        descriptor = os.open(self.cache, os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, SHUTDOWN, struct.pack("I", WITHOUT_FLUSH))
        finally:
            os.close(descriptor)
        unmount(self.path)
        unmount(self.cache)
        mount(self.medium, self.cache)
        mount(self.image, self.path)

    def assert_loses_unflushed_writes(self) -> None:
        """Checks that this kernel behaves as described above, for direct writes and others."""
        files = {self.path / "buffered": 0, self.path / "direct": os.O_DIRECT}
        for byte in (b"f", b"u"):
            for file, flags in files.items():
                # A direct write needs aligned memory.
                with mmap.mmap(-1, BLOCK_BYTES) as block, open(os.open(file, os.O_CREAT | os.O_WRONLY | flags), "wb", 0) as out:
                    block.write(byte * BLOCK_BYTES)
                    out.write(block)
            if byte == b"f":
                self.flush()
        self.cut_power()
        for file in files:
            found = file.read_bytes()
            assert found == b"f" * BLOCK_BYTES, "after a power cut, expected only the flushed write in %s, got %r" % (file, found[:8])
            file.unlink()
