"""Does a server write only into its own directories, whatever happens to their paths?

    tests/system/run storage/moved_directories.py --zkd target/release/zkd [--only PART]        (as root: it mounts)

Under a server that takes writes, dataDir or dataLogDir is exchanged, renamed, mounted over or unmounted. A standalone server must
stop, and a member serve on until it is stopped. Both must leave the other directory as it was, and have every acknowledged
write in their own. What only looks like that must not stop it,
and a volume that hangs must not silence its reports.
"""
import contextlib
import ctypes
import itertools
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from support.client import Client, Refused
from support.consent import accept_refused_start
from support.ensemble import Ensemble, zkd
from support.program import argument_parser, run_parts
from support.servers import Zkd, four_letter_word
from support.small_servers import enter_mount_namespace
from support.waiting import wait_until

DISPLACED_STATUS = 16
# Longer than a server waits for a path to lead to its directory again.
GRACE_SECONDS = 8
# New logs and snapshots all the time, and purges.
BUSY = {"snapCount": "20", "preAllocSize": "64", "autopurge.purgeInterval": "1s"}
KEYS = ("dataDir", "dataLogDir")


def run(*words: object) -> None:
    subprocess.run([str(word) for word in words], check=True)


class Place:
    """The path of a data directory, the server's `own` directory once it is displaced, and an `other` server's."""

    def __init__(self, path: Path, other_data: Path) -> None:
        self.path, self.own, self.other = path, path.with_name(path.name + ".own"), path.with_name(path.name + ".other")
        path.mkdir(exist_ok=True)
        shutil.copytree(other_data, self.other)


# Each of these prepares a place, displaces it at the first `next`, and undoes that at the second. It yields the directory that
# must not change.
def exchange(place: Place) -> Iterator[Path]:
    yield place.other
    place.path.rename(place.own)
    place.other.rename(place.path)
    yield place.path
    place.path.rename(place.other)
    place.own.rename(place.path)


def rename(place: Place) -> Iterator[Path]:
    yield place.path.with_name("nothing")
    place.path.rename(place.own)
    yield place.path
    place.own.rename(place.path)


def mount_over(place: Place) -> Iterator[Path]:
    yield place.other
    run("mount", "--bind", place.other, place.path)
    yield place.other
    run("umount", place.path)


def unmount(place: Place) -> Iterator[Path]:
    place.path.rename(place.own)
    place.other.rename(place.path)
    below = place.path.with_name(place.path.name + ".below")
    below.mkdir()
    run("mount", "--bind", place.path, below)
    run("mount", "--make-private", below)
    run("mount", "--bind", place.own, place.path)
    yield below
    run("umount", "--lazy", place.path)
    yield below
    run("mount", "--bind", place.own, place.path)


def contents(directory: Path) -> dict[Path, tuple[int, bytes]]:
    """With times, so that a file that came and went shows in its directory."""
    return {path.relative_to(directory): (path.stat().st_mtime_ns, path.read_bytes() if path.is_file() else b"")
            for path in directory.rglob("*")}


@contextlib.contextmanager
def writing(port: int) -> Iterator[list[str]]:
    """Creates znodes until the block ends or the server stops. Yields the names of those that are acknowledged."""
    names: list[str] = []
    done = threading.Event()

    def write() -> None:
        with contextlib.suppress(OSError, EOFError, Refused), Client(port) as client:
            while not done.wait(0.05):
                client.create(f"/n{len(names)}")
                names.append(f"n{len(names)}")

    thread = threading.Thread(target=write)
    thread.start()
    try:
        wait_until(lambda: names, "no write is acknowledged")
        yield names
    finally:
        done.set()
        thread.join()


def data_of_another_server(binary: str, work: Path) -> Path:
    data = work / "another"
    with Zkd(binary, data_dir=str(data), extra=BUSY) as server, Client(server.port) as client:
        for number in range(100):
            client.create(f"/theirs{number}")
    return data


def check_displaced(binary: str, other_data: Path, displace: Callable[[Place], Iterator[Path]], key: str, size: int) -> None:
    what = f"{displace.__name__} of {key} with {size} server(s)"
    ensemble = Ensemble(zkd(binary), size=size, extra=BUSY)
    server = ensemble[size].server
    if size == 1:
        del server.extra["server.1"]
    server.extra["dataLogDir"] = os.path.join(server.work, "logs")
    place = Place(Path(server.config()[key]), other_data)
    steps = displace(place)
    before = contents(next(steps))
    with ensemble:
        server.wait_until_serving()
        with writing(server.port) as names:
            untouched, written = next(steps), len(names)
            if size > 1:
                # These writes take longer than a standalone server would go on.
                wait_until(lambda: len(names) > written + 150, f"{what}: the member does not serve on")
                server.process.terminate()
            wait_until(lambda: server.process.poll() is not None, f"{what}: the server does not stop")
        assert server.process.returncode == DISPLACED_STATUS, f"{what}: status {server.process.returncode}"
        # A purge on another thread may still log a line while the process exits.
        errors = [line for line in server.log_text().splitlines() if " ERROR " in line]
        assert errors and f"{place.path}/version-2 no" in errors[-1], f"{what}: the reason is not logged"
        assert len(names) > written, f"{what}: the test is wrong, nothing was written afterwards"
        assert contents(untouched) == before, f"{what}: the other directory has changed"
        next(steps, None)
        # Alone, so that no other member can make up for what its files lack.
        ensemble.stop()
        server.extra = {key: value for key, value in server.extra.items() if not key.startswith("server.")}
        if size > 1:
            accept_refused_start(server, "those of a member of an ensemble")
        with Client(server.start().port) as client:
            found = set(client.children("/"))
        assert found >= set(names), f"{what}: {set(names) - found} are lost"
        assert not any(name.startswith("theirs") for name in found), f"{what}: it has the other server's znodes"
        server.stop()
        unmount_all_below(Path(server.work))


def unmount_all_below(directory: Path) -> None:
    for path in directory.iterdir():
        subprocess.run(["umount", "--lazy", path], stderr=subprocess.DEVNULL, check=False)


def check_all_displacements(binary: str, work: Path) -> str:
    other_data = data_of_another_server(binary, work)
    cases = list(itertools.product((exchange, rename, mount_over, unmount), KEYS, (1, 3)))
    with ThreadPoolExecutor(8) as pool:
        for case in [pool.submit(check_displaced, binary, other_data, *case) for case in cases]:
            case.result()
    return f"{len(cases)} servers have stopped, with every acknowledged write in their own directories and none elsewhere"


def check_harmless_changes(binary: str, work: Path) -> str:
    volume, point, link = work / "volume", work / "point", work / "link"
    layers = {name: work / name for name in ("lowerdir", "upperdir", "workdir")}
    overlay = work / "overlay"
    for directory in (volume, point, overlay, *layers.values(), layers["lowerdir"] / "version-2"):
        directory.mkdir()
    run("mount", "-t", "overlay", "-o", ",".join(f"{name}={path}" for name, path in layers.items()), "overlay", overlay)
    run("mount", "--bind", volume, point)
    link.symlink_to(point)
    with Zkd(binary, data_dir=str(link), extra={**BUSY, "dataLogDir": str(overlay)}) as server, writing(server.port) as names:
        run("umount", "--lazy", point)
        wait_until(lambda: "was moved, unmounted or mounted over" in server.log_text(), "the unmount is not noticed")
        run("mount", "--bind", volume, point)
        run("mount", "--bind", volume, point)
        link.unlink()
        link.symlink_to(volume)
        time.sleep(GRACE_SECONDS)
        written = len(names)
        wait_until(lambda: len(names) > written, "the server does not write any more")
        assert server.stop() == 0
    return "links, an overlay and a volume that is mounted again stop no server"


def check_deletion_on_an_overlay(binary: str, work: Path) -> str:
    """An overlay keeps the link count of a removed directory from its lower layer."""
    layers = {name: work / "deletion" / name for name in ("lowerdir", "upperdir", "workdir")}
    overlay = work / "deletion" / "overlay"
    for directory in (overlay, *layers.values(), layers["lowerdir"] / "version-2"):
        directory.mkdir(parents=True)
    run("mount", "-t", "overlay", "-o", ",".join(f"{name}={path}" for name, path in layers.items()), "overlay", overlay)
    with Zkd(binary, data_dir=str(overlay)) as server:
        with Client(server.port) as client:
            client.create("/kept")
        # Until then, the server may be replacing one of its small files.
        wait_until(lambda: shutil.rmtree(overlay / "version-2", ignore_errors=True) or not (overlay / "version-2").exists(),
                   "the directory cannot be deleted")
        wait_until(lambda: "the files are complete again" in server.log_text(), "the files are not written again")
        assert server.stop() == 0, server.log_text()
    with Zkd(binary, data_dir=str(overlay)) as server, Client(server.port) as client:
        assert client.exists("/kept")
    return "a directory that is deleted from an overlay is written again"


def check_deletion_on_fuse(binary: str, work: Path) -> str:
    """With hard_remove, every call on a removed file or directory fails, even through a handle that was open before."""
    if not shutil.which("bindfs") or not os.path.exists("/dev/fuse"):
        return "the deletion on FUSE is left out: it needs bindfs and /dev/fuse"
    for number, (is_busy, removes_directory) in enumerate(itertools.product((False, True), repeat=2)):
        below, volume = work / f"below{number}", work / f"fuse{number}"
        below.mkdir()
        volume.mkdir()
        run("bindfs", "-o", "hard_remove", below, volume)
        try:
            with Zkd(binary, data_dir=str(volume), extra={"preAllocSize": "64"}) as server, contextlib.ExitStack() as load:
                names = load.enter_context(writing(server.port))
                if not is_busy:
                    load.close()
                server.signal(signal.SIGSTOP)
                os.waitid(os.P_PID, server.pid, os.WSTOPPED)
                run("find", volume / "version-2", "-mindepth", 0 if removes_directory else 1, "-delete")
                server.signal(signal.SIGCONT)
                wait_until(lambda server=server: "the files are complete again" in server.log_text(), "the files are not written again")
                with Client(server.port) as client:
                    client.create("/later")
                load.close()
                assert server.stop() == 0
                with Client(server.start().port) as client:
                    assert set(client.children("/")) >= {"later", *names}
        finally:
            run("umount", "--lazy", volume)
    return "files and directories that are deleted from FUSE are written again, with and without writes meanwhile"


def check_hung_volume(binary: str, _work: Path) -> str:
    """A FUSE mount that nobody serves answers no call."""
    libc = ctypes.CDLL(None, use_errno=True)
    with Zkd(binary) as server:
        def status() -> subprocess.CompletedProcess[str]:
            return subprocess.run([binary, "status", f"127.0.0.1:{server.port}"], capture_output=True, text=True, check=False)

        sizes = four_letter_word(server.port, "dirs")
        try:
            fuse = os.open("/dev/fuse", os.O_RDWR)
        except OSError as error:
            return f"the hung volume is left out: {error}"
        options = f"fd={fuse},rootmode=40000,user_id=0,group_id=0".encode()
        assert libc.mount(b"hung", server.data_dir.encode(), b"fuse", 0, options) == 0, os.strerror(ctypes.get_errno())
        try:
            wait_until(lambda: f"does not respond: that of {server.data_dir}" in status().stdout, "status does not name the disk")
            for word in ("mntr", "conf", "envi", "srvr", "stat", "lgif", "info", "ruok"):
                assert four_letter_word(server.port, word), word
            assert four_letter_word(server.port, "dirs") == sizes
            assert "zk_data_dir_free_bytes" in four_letter_word(server.port, "mntr")
        finally:
            libc.umount2(server.data_dir.encode(), 2)
            os.close(fuse)
        wait_until(lambda: "does not respond" not in status().stdout, "the warning stays")
    return "while a volume hangs, all words answer and status names it"


def main() -> int:
    args = argument_parser(__doc__, with_parts=True).parse_args()
    enter_mount_namespace()
    parts = {"displaced": check_all_displacements, "harmless": check_harmless_changes, "overlay": check_deletion_on_an_overlay,
             "fuse": check_deletion_on_fuse, "hung": check_hung_volume}
    with tempfile.TemporaryDirectory() as work:
        # An overlay needs a file system below it that is no overlay itself.
        run("mount", "-t", "tmpfs", "tmpfs", work)
        try:
            run_parts(parts, args.only, args.zkd, Path(work))
        finally:
            run("umount", "--lazy", work)
    return 0


if __name__ == "__main__":
    sys.exit(main())
