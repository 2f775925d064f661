"""Do both ends of a server's Unix sockets prove who the other is?

    tests/system/run security/host_sockets.py --zkd target/release/zkd

Needs root, setpriv, unshare, and Linux 6.5 or later. Takes about 5 seconds.
"""
import contextlib
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

from support.ports import reserve_port
from support.program import argument_parser
from support.waiting import wait_until

ROOT, OWNER, STRANGER, NOBODY = 0, 61001, 61002, 65534
AS_NOBODY_IN_A_NAMESPACE = ["unshare", f"--map-user={NOBODY}", f"--map-group={NOBODY}"]


def as_user(uid: int) -> list[str]:
    return ["setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups"]


def succeeds(binary: str, uid: int, *words: object) -> bool:
    command = [*as_user(uid), binary, *map(str, words)]
    return subprocess.run(command, env={"PATH": os.environ["PATH"]}, cwd="/", capture_output=True, timeout=60).returncode == 0


def operates(binary: str, uid: int, port: int) -> bool:
    return succeeds(binary, uid, "config", "set", "maxCnxns=77", "--server", f"127.0.0.1:{port}", "--timeout", "10s")


@contextlib.contextmanager
def server(binary: str, uid: int, prefix: list[str]) -> Iterator[tuple[int, int]]:
    """Runs a server with a superuser, so that an operator needs a login or the socket. Yields its process ID and client port."""
    with tempfile.TemporaryDirectory(dir=Path(binary).parent) as data:
        os.chown(data, uid, uid)
        port = reserve_port()
        settings = [f"dataDir={data}", f"clientPort={port}", f"admin.serverPort={reserve_port()}", "preAllocSize=64",
                    "sharedSettings=true", "DigestAuthenticationProvider.superDigest=super:" + "A" * 27 + "="]
        process = subprocess.Popen([*as_user(uid), *prefix, binary, *(f"--set={line}" for line in settings)], cwd=data,
                                   stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            wait_until(lambda: operates(binary, uid, port), "the server should obey its own user")
            yield process.pid, port
        finally:
            process.kill()
            process.wait()


def check_callers(binary: str, uid: int, prefix: list[str], admitted: list[int]) -> None:
    with server(binary, uid, prefix) as (pid, port):
        for caller in (*admitted, STRANGER):
            wait_until(lambda: succeeds(binary, caller, "reload", "--pid", pid) == (caller in admitted), f"reload by {caller}")
            assert operates(binary, caller, port) == (caller in admitted), (uid, prefix, caller)


def check_listener(binary: str) -> None:
    """A forwarded port leads to a server elsewhere, whose socket's name a stranger has taken here."""
    with server(binary, OWNER, []) as (_, port), socket.create_connection(("127.0.0.1", port), 20) as link:
        link.sendall(b"info")
        info = json.load(link.makefile())
    received: list[bytes] = []
    with socket.create_server(("127.0.0.1", 0)) as forwarded, socket.socket(socket.AF_UNIX) as taken:
        taken.bind("\0zkd/admin/" + info["host_socket"])
        os.seteuid(STRANGER)
        try:
            taken.listen()
        finally:
            os.seteuid(ROOT)

        def tell_info() -> None:
            with contextlib.suppress(OSError):
                while True:
                    with forwarded.accept()[0] as caller:
                        caller.recv(4)
                        caller.sendall(json.dumps(info).encode())

        def greet() -> None:
            with taken.accept()[0] as caller:
                try:
                    caller.sendall(b"\n")
                    received.append(caller.recv(4096))
                except ConnectionError:
                    received.append(b"")

        for task in (tell_info, greet):
            threading.Thread(target=task, daemon=True).start()
        assert not operates(binary, ROOT, forwarded.getsockname()[1])
        wait_until(lambda: received, "the command should try the socket")
        assert received == [b""], received


def main() -> int:
    args = argument_parser(__doc__).parse_args()
    with tempfile.TemporaryDirectory() as work:
        os.chmod(work, 0o755)
        binary = shutil.copy(args.zkd, work + "/zkd")
        check_callers(binary, OWNER, [], [OWNER, ROOT])
        check_callers(binary, NOBODY, [], [NOBODY, ROOT])
        check_callers(binary, OWNER, AS_NOBODY_IN_A_NAMESPACE, [OWNER])
        check_listener(binary)
    print("the sockets admit only root and the server's user, and the commands talk only to the server")
    return 0


if __name__ == "__main__":
    sys.exit(main())
