"""Does zkd work on a host that refuses it something, or where somebody else has been at work?

    tests/system/run faults/restricted_hosts.py --zkd target/release/zkd [--only PART]

The parts are a start as root, a limit on threads, a file system without locks and fallocate, exhausted inodes, and a first name
server that is down. Needs root, and a network namespace of its own.
"""
import contextlib
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from support.client import Client
from support.ensemble import Ensemble, Member, zkd
from support.name_server import NameServer
from support.ports import reserve_port
from support.program import argument_parser, run_parts
from support.request_bodies import set_data_body
from support.servers import Zkd
from support.small_servers import enter_mount_namespace
from support.waiting import wait_until

USER = 61234
AS_USER = ["setpriv", "--reuid=%d" % USER, "--regid=%d" % USER, "--clear-groups"]


class PrefixedZkd(Zkd):
    """Runs below the command `prefix`. Its directory belongs to USER, who also has a copy of the binary there."""

    def __init__(self, binary: str, prefix: list[str], **kwargs: Any) -> None:
        super().__init__(binary, **kwargs)
        self.prefix, self.binary = prefix, shutil.copy(binary, self.work)
        os.makedirs(self.data_dir)
        for directory in (self.work, self.data_dir):
            os.chown(directory, USER, USER)

    def command(self, config_file: str) -> list[str]:
        return self.prefix + super().command(config_file)


def run_zkd(binary: str, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([binary, *words], text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=120, check=False)


def create(server: Zkd, path: str) -> None:
    with Client(server.port) as client:
        client.create(path)


def check_start_as_root(binary: str) -> str:
    with PrefixedZkd(binary, [], extra={"snapCount": "2"}) as server:
        for number, prefix in enumerate([AS_USER, [], AS_USER]):
            create(server, "/%d" % number)
            server.kill()
            server.prefix = prefix
            server.start()
        with Client(server.port) as client:
            assert client.children("/") == ["0", "1", "2", "zookeeper"]
        assert "WARN" not in server.log_text(), server.log_text()
    return "root: the server's own user starts on what root has written"


def check_thread_limit(binary: str) -> str:
    ports = iter([reserve_port() for _ in range(3)])

    def kind(extra: dict[str, str], **kwargs: Any) -> PrefixedZkd:
        return PrefixedZkd(binary, AS_USER, extra={**extra, "admin.serverPort": str(next(ports))}, **kwargs)

    def status_of(member: Member, path: str) -> int:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        request = urllib.request.Request("http://127.0.0.1:%s%s" % (member.server.extra["admin.serverPort"], path),
                                         headers={"Authorization": "ip"})
        try:
            return int(opener.open(request, timeout=60).status)
        except urllib.error.HTTPError as error:
            return error.code

    def limit_threads(member: Member, count: int) -> None:
        subprocess.run([*AS_USER, "prlimit", "--pid", str(member.server.pid), "--nproc=%d:" % count], check=True)

    with Ensemble(kind, 3, {"admin.enableServer": "true", "admin.rateLimiterIntervalInMS": "0", "admin.operators": "ip:127.0.0.1"}) as ensemble:
        leader = ensemble.wait_for_roles()
        for member in ensemble:
            limit_threads(member, 1)
        paths = ["/console/ensemble", "/commands/snapshot", "/commands/snapshot_file", "/commands/mntr"]
        answers = [status_of(leader, path) for path in paths]
        assert answers[1:] == [500, 500, 200], "expected that only requests that need a thread fail, got %s" % answers
        ensemble.write_through_every_member("/limited")
        lagging = ensemble.followers()[0]
        lagging.pause()
        with ensemble.client(leader) as client:
            for _ in range(60):
                client.set("/", bytes(1_000_000))
        lagging.resume()
        ensemble.write_through_every_member("/caught-up")
        leader.kill()
        ensemble.wait_for_roles(among=ensemble.running())
        ensemble.create_through(ensemble.running()[0], "/elected")
        limit_threads(ensemble.running()[0], 2000)
        assert status_of(ensemble.running()[0], "/commands/snapshot_file") == 200
    return "threads: without a new thread, single requests fail, and the members write and elect a leader"


def check_missing_calls(binary: str) -> str:
    for flock, fallocate in [("ENOLCK", "EINVAL"), ("ENOSYS", "EPERM")]:
        prefix = ["strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null", "-e", "trace=flock,fallocate",
                  "-e", "inject=flock:error=" + flock, "-e", "inject=fallocate:error=" + fallocate]
        with PrefixedZkd(binary, prefix) as server:
            create(server, "/kept")
            server.kill()
            server.start()
            with Client(server.port) as client:
                client.get("/kept")
            assert "has no locks" in server.log_text()
    return "calls: the server works without flock and fallocate"


def check_inodes(binary: str) -> str:
    with tempfile.TemporaryDirectory(prefix="zk-test-") as volume, contextlib.ExitStack() as stack:
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=400m,nr_inodes=200", "tmpfs", volume], check=True)
        stack.callback(subprocess.check_call, ["umount", "--lazy", volume])
        server = stack.enter_context(Zkd(binary, data_dir=volume, extra={"snapCount": "2"}))

        def status() -> str:
            return run_zkd(binary, "status", "127.0.0.1:%d" % server.port).stdout

        client = stack.enter_context(Client(server.port))
        assert "inode" not in status()
        others = [Path(volume, "other%d" % number) for number in range(200)]

        def is_blocked() -> bool:
            with contextlib.suppress(OSError):
                for other in others:
                    other.touch()
            client.send("setData", set_data_body("/", b""))
            return "Writes are blocked until there are free inodes" in status()

        wait_until(is_blocked, lambda: "status should name the inodes: %s" % status())
        assert "no space" not in status() and "has no free inodes (see df -i)" in server.log_text()
        for other in others:
            other.unlink(missing_ok=True)
        wait_until(lambda: not re.search("inode|blocked", status()), lambda: "the warning should end: %s" % status())
        create(server, "/again")
    return "inodes: status and the log name them, and writes go on when there are some"


class NamedMember(Member):
    @property
    def host(self) -> str:  # type: ignore[override]
        return "zk%d.test" % self.number


class NamedEnsemble(Ensemble):
    member = NamedMember


def check_dead_name_server(binary: str) -> str:
    """Each lookup takes 3 s, which is longer than the commands wait for a server."""
    with contextlib.ExitStack() as stack:
        names = NameServer("127.0.53.2")
        stack.callback(names.close)
        for number in (1, 2, 3):
            names.publish("zk%d.test" % number, "127.0.0.1")
        resolv_conf = Path(stack.enter_context(tempfile.NamedTemporaryFile()).name)
        resolv_conf.write_text("nameserver 127.0.53.1\nnameserver 127.0.53.2\noptions timeout:3\n")
        subprocess.run(["mount", "--bind", resolv_conf, "/etc/resolv.conf"], check=True)
        stack.callback(subprocess.check_call, ["umount", "/etc/resolv.conf"])
        ensemble = stack.enter_context(NamedEnsemble(zkd(binary), 3))
        ensemble.wait_for_roles()
        # Until now the first name server has refused at once.
        stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind(("127.0.53.1", 53))
        said = run_zkd(binary, "status", "zk1.test:%d" % ensemble[1].port).stdout
        assert "does not answer" not in said and said.count("follower") == 2, said
        said = run_zkd(binary, "status", "unknown.test:1").stdout
        assert "cannot resolve unknown.test" in said, said
    return "names: status sees all members although the first name server is down"


def main() -> int:
    args = argument_parser(__doc__, with_parts=True).parse_args()
    enter_mount_namespace()
    parts = {"root": check_start_as_root, "threads": check_thread_limit, "calls": check_missing_calls, "inodes": check_inodes,
             "names": check_dead_name_server}
    run_parts(parts, args.only, os.path.abspath(args.zkd))
    return 0


if __name__ == "__main__":
    sys.exit(main())
