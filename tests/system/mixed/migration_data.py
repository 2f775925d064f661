"""Does `zkd migrate check` notice that a running Apache server has data that its files lack, and only then?

    tests/system/run mixed/migration_data.py --zkd target/release/zkd [--only PART]

    busy     servers that write and begin new logs during the check are ready
    deleted  a cleanup job has deleted the files of a standalone server, or of a member
    cut      the log that Apache has open was truncated, or overwritten by an older copy
    edited   zoo.cfg names an older copy of the data or a longer history, and Apache has no log open
    secure   Apache has no log open, and no port without TLS at which it could be asked
"""
import json
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from support.certificates import Authority, store_settings
from support.client import Client
from support.ensemble import Ensemble, apache39
from support.ports import reserve_port
from support.program import argument_parser, run_parts
from support.servers import Apache39

# Apache begins a new log after each hundred txns or so.
SMALL_LOGS = {"snapCount": "100", "preAllocSize": "64"}
CHECKS = 5
WRITES_MAX = 20_000


def problems(zkd, server):
    command = [zkd, "migrate", "check", "--json", "--config", Path(server.work, "zoo.cfg")]
    report = json.loads(subprocess.run(command, capture_output=True, text=True, check=False).stdout)
    assert report["ready"] == (not report["problems"]), report
    return report["problems"]


def expect_ready(zkd, server):
    found = problems(zkd, server)
    assert not found, found


def expect_problem(zkd, server, *texts):
    found = problems(zkd, server)
    assert found and all(text in found[0] for text in texts), found


def create(server, path):
    with Client(server.port) as client:
        client.create(path)


def delete(server, pattern):
    for file in Path(server.data_dir, "version-2").glob(pattern):
        file.unlink()


def expect_ready_while_writing(zkd, servers):
    def check_all():
        for server in servers * CHECKS:
            expect_ready(zkd, server)

    with Client(servers[0].port) as client, ThreadPoolExecutor() as pool:
        client.create("/busy")
        checks = pool.submit(check_all)
        for number in range(WRITES_MAX):
            if checks.done():
                break
            # Apache writes a large record in several pieces.
            client.set("/busy", bytes(20_000 if number % 10 == 0 else 1))
        checks.result()


def check_busy(zkd):
    with Apache39(extra=SMALL_LOGS) as server:
        expect_ready(zkd, server)
        expect_ready_while_writing(zkd, [server])
    with Ensemble(apache39, extra=SMALL_LOGS) as ensemble:
        # A new leader reports a zxid that no txn has.
        expect_ready(zkd, ensemble.wait_for_roles().server)
        expect_ready_while_writing(zkd, [member.server for member in ensemble])
    return "busy: a standalone server and three members are ready while they write"


def check_deleted(zkd):
    with Apache39() as server:
        create(server, "/only-in-memory")
        delete(server, "log.*")
        expect_problem(zkd, server, "log.1 (deleted)", "zkd export")
        delete(server, "snapshot.*")
        expect_problem(zkd, server, "log.1 (deleted)")
    with Apache39() as server:
        create(server, "/logged")
        delete(server, "snapshot.*")
        # The advice for files that do not load would discard data.
        expect_problem(zkd, server, "change no file", "zkd export")
    with Ensemble(apache39) as ensemble:
        leader = ensemble.wait_for_roles().server
        create(leader, "/everywhere")
        delete(leader, "log.*")
        expect_problem(zkd, leader, "(deleted)", "restart this member")
    return "deleted: a server that writes to a deleted log is not ready"


def check_cut(zkd):
    with Apache39(extra={"preAllocSize": "64"}) as server:
        create(server, "/in-both")
        log = Path(server.data_dir, "version-2", "log.1")
        older = log.read_bytes()
        create(server, "/later")
        for content in older, b"":
            log.write_bytes(content)
            expect_problem(zkd, server, "log.1 was truncated or overwritten", "zkd export")
    return "cut: a server whose open log has lost its end is not ready"


def check_edited(zkd):
    with Apache39() as server:
        create(server, "/in-both")
        copy = shutil.copytree(server.data_dir, Path(server.work, "copy"))
        create(server, "/later")
        config = Path(server.work, "zoo.cfg")
        names_copy = config.read_text().replace(server.data_dir, str(copy))
        config.write_text(names_copy)
        expect_problem(zkd, server, "which is not in %s" % copy)

        server.stop()
        server.start()
        expect_ready(zkd, server)
        config.write_text(names_copy)
        expect_problem(zkd, server, "Apache has data up to zxid")

        with Apache39() as other:
            for number in range(5):
                create(other, "/other-%d" % number)
            other.stop()
            config.write_text(names_copy.replace(str(copy), other.data_dir))
            expect_problem(zkd, server, "Apache has loaded different files")
    return "edited: a file that names other data is not ready, even if Apache has not written since its start"


def check_secure(zkd):
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        authority = Authority(directory)
        tls = {"secureClientPort": str(reserve_port()), "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
               **store_settings(authority.issue("server", "/CN=localhost"), authority.pem)}
        with Apache39(extra=tls) as server:
            # The test keeps the plain port, and hides it from the check.
            config = Path(server.work, "zoo.cfg")
            config.write_text(config.read_text().replace("clientPort=%d\n" % server.port, ""))
            expect_problem(zkd, server, "connect any client")
            create(server, "/opens-a-log")
            expect_ready(zkd, server)
    return "secure: a server that cannot be asked is ready once it has a log open"


def main():
    options = argument_parser(__doc__, with_parts=True).parse_args()
    parts = {"busy": check_busy, "deleted": check_deleted, "cut": check_cut, "edited": check_edited, "secure": check_secure}
    run_parts(parts, options.only, options.zkd)
    return 0


if __name__ == "__main__":
    sys.exit(main())
