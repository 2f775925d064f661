"""Does a server keep a small volume from filling, and does it recover if the volume fills nevertheless?

    tests/system/run faults/small_volumes.py --zkd target/release/zkd        (as root: it mounts small file systems)

With autopurge, a flood of writes must cost no write and no election, and no retained snapshot as long as snapshots keep up with it.
Without it, the server must warn and delete nothing, and zkCleanup.sh must get writes going again. Takes about a minute.
"""
import contextlib
import errno
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from support import servers
from support.client import Client, Refused
from support.ensemble import Ensemble
from support.program import argument_parser, run_parts
from support.request_bodies import set_data_body
from support.waiting import wait_until

VALUE = os.urandom(512 << 10)
IN_FLIGHT = 8
# The interval is far too long to help.
AUTOPURGE = {"autopurge.purgeInterval": "24", "autopurge.snapRetainCount": "3"}


@contextlib.contextmanager
def volume(mib: int) -> Iterator[str]:
    with tempfile.TemporaryDirectory() as path:
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mib}m", "tmpfs", path], check=True)
        try:
            yield path
        finally:
            subprocess.run(["umount", path], check=True)


@contextlib.contextmanager
def btrfs_volume() -> Iterator[str]:
    with tempfile.NamedTemporaryFile() as image, tempfile.TemporaryDirectory() as path:
        image.truncate(4 << 30)
        subprocess.run(["mkfs.btrfs", "--quiet", image.name], check=True, capture_output=True)
        subprocess.run(["mount", "-o", "loop", image.name, path], check=True)
        try:
            yield path
        finally:
            subprocess.run(["umount", path], check=True)


def used_mib(path: str) -> int:
    subprocess.run(["sync", "--file-system", path], check=True)
    return shutil.disk_usage(path).used >> 20


@contextlib.contextmanager
def ensemble_on_volumes(zkd: str, mib: int, extra: dict[str, str]) -> Iterator[Ensemble]:
    with contextlib.ExitStack() as stack:
        def member(**kwargs: object) -> servers.Zkd:
            return servers.Zkd(zkd, data_dir=stack.enter_context(volume(mib)), **kwargs)
        with Ensemble(member, extra=extra) as ensemble:
            ensemble.wait_for_roles()
            yield ensemble


def create_tree(client: Client, mib: int) -> None:
    for number in range(2 * mib):
        client.create(f"/n{number}", VALUE)


def flood(client: Client, mib: int) -> None:
    """Rewrites /n0 with this many MiB in all."""
    body, count = set_data_body("/n0", VALUE, -1), 2 * mib
    for number in range(count + IN_FLIGHT):
        if number >= IN_FLIGHT and (error := client.receive()[2]):
            raise Refused(error)
        if number < count:
            client.send("setData", body)


def write_until_full(client: Client) -> int:
    """Returns the last version of /n0 that was acknowledged."""
    version = client.get("/n0")[1]["version"]
    with contextlib.suppress(Refused, OSError, EOFError):
        while version < 1000:
            client.set("/n0", VALUE)
            version += 1
    assert version < 1000, "expected that the volume fills"
    return version


def fill(path: str) -> None:
    """Takes all free space, as another program might."""
    with open(os.path.join(path, "filler"), "ab", buffering=0) as filler:
        try:
            while True:
                filler.write(VALUE)
        except OSError as error:
            assert error.errno == errno.ENOSPC, error


def files(server: servers.Server, prefix: str) -> list[str]:
    return [name for name in os.listdir(os.path.join(server.data_dir, "version-2")) if name.startswith(prefix)]


def clean_up(zkd: str, server: servers.Server) -> None:
    subprocess.run(["zkCleanup.sh", "--config", server.work, "-n", "3"], executable=zkd, check=True, capture_output=True)


def expect_writes(port: int, version: int, mib: int) -> None:
    """/n0 must have at least this version, and take this many MiB of writes."""
    def connect() -> Client | None:
        try:
            return Client(port)
        except (Refused, OSError, EOFError):
            return None
    client = wait_until(connect, "expected that the server accepts a session again")
    found = client.get("/n0")[1]["version"]
    assert found >= version, f"version {version} was acknowledged, and /n0 has version {found}"
    flood(client, mib)


def expect_retention(server: servers.Server) -> None:
    assert "keeps fewer snapshots" not in server.log_text(), "expected that three snapshots fit"
    assert len(files(server, "snapshot.")) >= 3, files(server, "")


def flooded_ensemble(zkd: str) -> str:
    with ensemble_on_volumes(zkd, 256, AUTOPURGE) as ensemble:
        epoch, client = ensemble.leader().epoch(), ensemble.leader().connect()
        create_tree(client, 20)
        flood(client, 400)
        assert ensemble.leader().epoch() == epoch, "expected no election"
        ensemble.assert_no_errors()
        for member in ensemble:
            expect_retention(member.server)
    return "three members with 256 MiB each took 400 MiB of writes to a tree of 20 MiB"


def two_volumes(zkd: str) -> str:
    with volume(64) as data, volume(64) as logs, servers.Zkd(zkd, data_dir=data, extra={**AUTOPURGE, "dataLogDir": logs}) as server:
        client = Client(server.port)
        create_tree(client, 10)
        # A client can fill this volume in the time of two snapshots, and then writes take precedence over retention.
        for _ in range(100):
            flood(client, 2)
            wait_until(lambda: not files(server, "tmp.snapshot."), "expected that the snapshot is finished")
        expect_retention(server)
        flood(client, 200)
        server.kill()
        expect_writes(server.start().port, 800, 1)
    return "snapshots and logs fit on two volumes of 64 MiB"


def filled_by_others(zkd: str) -> str:
    with volume(128) as path, servers.Zkd(zkd, data_dir=path, extra=AUTOPURGE) as server:
        client = Client(server.port)
        create_tree(client, 4)
        flood(client, 60)
        fill(path)
        flood(client, 60)
        server.stop()
        fill(path)
        expect_writes(server.start().port, 240, 20)
    return "writes go on after another program has filled the volume, also across a restart"


def large_tree(zkd: str) -> str:
    with volume(64) as path, servers.Zkd(zkd, data_dir=path, extra=AUTOPURGE) as server:
        client = Client(server.port)
        create_tree(client, 18)
        flood(client, 80)
        assert "keeps fewer snapshots" in server.log_text(), "expected a warning"
        server.kill()
        expect_writes(server.start().port, 160, 1)
    return "if three snapshots do not fit, the server keeps fewer and warns"


def without_autopurge(zkd: str) -> str:
    with volume(64) as path, servers.Zkd(zkd, data_dir=path) as server:
        create_tree(Client(server.port), 5)
        for is_stopped in (False, True):
            before = files(server, "snapshot.") + files(server, "log.")
            version = write_until_full(Client(server.port, seconds=3))
            assert set(before) <= set(files(server, "")), "expected that the server deletes nothing"
            log = server.log_text()
            assert 0 <= log.find("autopurge is off") < log.find("the disk is full"), "expected a warning in time"
            assert servers.mntr(server.port)["disk_needs_purge"] == "1"
            if is_stopped:
                server.kill()
            clean_up(zkd, server)
            if is_stopped:
                server.start()
            expect_writes(server.port, version, 5)
    return "zkCleanup.sh frees a full volume, with the server running or stopped"


def ensemble_without_autopurge(zkd: str) -> str:
    with ensemble_on_volumes(zkd, 64, {}) as ensemble:
        client = ensemble.leader().connect(seconds=3)
        create_tree(client, 5)
        version = write_until_full(client)
        for member in ensemble:
            clean_up(zkd, member.server)
        ensemble.wait_for_roles()
        expect_writes(ensemble.leader().port, version, 5)
    return "zkCleanup.sh brings back an ensemble whose volumes are all full"


def leaders_snapshot(zkd: str) -> str:
    with ensemble_on_volumes(zkd, 128, {**AUTOPURGE, "forceSnapshotSync": "true"}) as ensemble:
        follower, client = ensemble.followers()[0], ensemble.leader().connect()
        follower.stop()
        create_tree(client, 16)
        filler = os.path.join(follower.server.data_dir, "filler")
        fill(follower.server.data_dir)
        os.truncate(filler, os.path.getsize(filler) - (8 << 20))

        def reports_full_disk(times: int) -> bool:
            assert follower.is_running, "expected that the follower waits for space"
            return follower.log_text().count("the disk is full") >= times

        follower.launch()
        wait_until(lambda: reports_full_disk(1), "expected that the follower reports its full disk")
        follower.stop()
        assert follower.server.process.returncode == 0, "expected that a waiting server can be stopped"
        follower.launch()
        wait_until(lambda: reports_full_disk(2), "expected that the follower reports its full disk after a restart")
        flood(client, 1)
        os.remove(filler)
        ensemble.wait_for_roles()
        assert follower.mntr()["disk_full"] == "0"
        ensemble.assert_same_trees()
    return "a member without room for its leader's snapshot waits, and joins once there is space"


def read_positions(server: servers.Server, name: str) -> list[int]:
    """The position of each descriptor that the server has for a file."""
    positions = []
    for number in os.listdir(f"/proc/{server.pid}/fd"):
        with contextlib.suppress(FileNotFoundError), open(f"/proc/{server.pid}/fdinfo/{number}") as info:
            if os.readlink(f"/proc/{server.pid}/fd/{number}").endswith("/" + name):
                positions.append(int(info.readline().split()[1]))
    return positions


def purge_during_scrub(zkd: str) -> str:
    with volume(1024) as path, servers.Zkd(zkd, data_dir=path, extra={"scrubInterval": "1s"}) as server:
        create_tree(Client(server.port), 64)
        server.stop()
        before = set(files(server, "snapshot."))
        server.start()
        (name,) = wait_until(lambda: set(files(server, "snapshot.")) - before, "expected a snapshot after the start")
        wait_until(lambda: any(1 << 20 < at < 16 << 20 for at in read_positions(server, name)), "expected that a scrub begins")
        os.remove(os.path.join(path, "version-2", name))

        def is_closed() -> bool:
            positions = read_positions(server, name + " (deleted)")
            assert all(at < 56 << 20 for at in positions), "the scrub reads a deleted snapshot to its end"
            return not positions

        wait_until(is_closed, "expected that the scrub closes the deleted snapshot")
    return "a scrub does not keep the space of a snapshot that is removed"


def purge_of_a_mounted_file(zkd: str) -> str:
    """As after `docker run -v FILE:FILE`. The directory is no tmpfs, because a real disk is where a purge could spare the flushes."""
    with servers.Zkd(zkd, extra={"snapCount": "4", "preAllocSize": "64"}) as server, tempfile.NamedTemporaryFile() as mounted:
        client = Client(server.port)
        create_tree(client, 6)
        before = set(files(server, "snapshot."))
        wait_until(lambda: (client.set("/n0", b""), len(set(files(server, "snapshot.")) - before) > 5)[1], "expected more snapshots")
        server.stop()
        newer = sorted(set(files(server, "snapshot.")) - before, key=lambda name: int(name.split(".")[1], 16))
        snapshot = Path(server.data_dir, "version-2", newer[1])
        content = snapshot.read_bytes()
        subprocess.run(["mount", "--bind", "-o", "ro", snapshot, mounted.name], check=True)
        try:
            server.extra.update(AUTOPURGE)
            server.start()
            wait_until(lambda: not snapshot.exists(), "expected a purge")
            wait_until(lambda: not read_positions(server, snapshot.name + " (deleted)"), "expected that the server closes the file")
            assert Path(mounted.name).read_bytes() == content, "the purge has changed the mounted snapshot"
        finally:
            subprocess.run(["umount", mounted.name], check=True)
    return "a purged snapshot stays whole where it is mounted"


def truncation_of_a_linked_log(zkd: str) -> str:
    with volume(32) as path, servers.Zkd(zkd, data_dir=path, extra={"preAllocSize": "64"}) as server:
        create_tree(Client(server.port), 4)
        server.stop()
        link, filler = Path(path, "backup"), Path(path, "filler")
        link.hardlink_to(Path(path, "version-2", max(files(server, "log."), key=lambda name: int(name[4:], 16))))
        torn = link.read_bytes() + bytes([0, 0, 0, 0, 1, 2, 3])
        link.write_bytes(torn)
        filler.write_bytes(bytes(shutil.disk_usage(path).free - len(torn) // 2))
        logged = len(server.log_text())
        server.launch()
        wait_until(lambda: "No space left" in server.log_text()[logged:] or link.stat().st_size != len(torn), "expected an error")
        server.stop()
        filler.unlink()
        assert Client(server.start().port).exists("/n7")
        assert link.read_bytes() == torn, "the linked copy has changed"
    return "a log with a hard link is truncated only once there is room for a copy"


def btrfs(zkd: str) -> str:
    with open("/proc/filesystems") as known:
        if "btrfs" not in known.read() or not shutil.which("mkfs.btrfs") or not os.path.exists("/dev/loop-control"):
            return "skipped: this needs btrfs in the kernel, mkfs.btrfs and loop devices"
    with btrfs_volume() as path, servers.Zkd(zkd, data_dir=path) as server:
        before = used_mib(path)
        for number, end in enumerate((server.stop, server.kill)):
            Client(server.port).create(f"/log{number}", b"")
            end()
            server.start()
        assert (taken := used_mib(path) - before) < 16, f"two short logs take {taken} MiB"

        def reserve_mib() -> int:
            return int(servers.mntr(server.port)["disk_reserve_bytes"]) >> 20
        create_tree(Client(server.port), 32)
        # After a start, the whole reserve is allocated at once.
        server.stop()
        snapshots = len(files(server, "snapshot."))
        client = Client(server.start().port)
        wait_until(lambda: len(files(server, "snapshot.")) > snapshots, "expected a snapshot after the start")
        wait_until(lambda: reserve_mib() >= 32, "expected a reserve for the tree")
        before = used_mib(path)
        for number in range(64):
            client.set(f"/n{number}", b"")
        wait_until(lambda: used_mib(path) < before - 24, "expected that a smaller reserve frees space")
    return "on btrfs, closed logs, the log of a killed server and the reserve keep no unused space"


def main() -> int:
    args = argument_parser(__doc__, with_parts=True).parse_args()
    parts = (flooded_ensemble, two_volumes, filled_by_others, large_tree, without_autopurge, ensemble_without_autopurge,
             leaders_snapshot, purge_during_scrub, purge_of_a_mounted_file, truncation_of_a_linked_log, btrfs)
    run_parts({part.__name__: part for part in parts}, args.only, os.path.abspath(args.zkd))
    return 0


if __name__ == "__main__":
    sys.exit(main())
