"""Does `zkd backup` work with an S3 bucket, also if the link is bad or the provider lacks a feature?

    tests/system/run storage/backup_bucket.py --zkd target/release/zkd

A real S3 server runs behind a proxy that injects the faults. `--only` runs one part:

* basics: snapshots, log, a second run that continues, a changed object, and retention without bulk delete.
* damage: missing and truncated objects, which end a backup; a store that fails or lists late, which does not.
* archive: old backups that the store no longer sends.
* housekeeping: deletions that hang while a continuous backup goes on.
* patience: many 503, a cut listing, failing connections, and an address at which nothing listens.
* downloads: connections that break or fall silent far more often than the library retries.
* manifests: writes that were stored but reported as failed, and a second writer.
* providers: Object Lock, which needs checksums, with a snapshot in several pieces; no conditional writes.
* credentials: profiles, the role of a pod, the role of an instance, and what is refused.

Takes about a minute. Nothing is sent outside of this machine: the proxy also plays the services that give credentials.
"""
import contextlib
import hashlib
import json
import os
import random
import re
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

from admin.admin_server import admin_settings
from storage.backup import admin, fill
from support.client import Client
from support.ports import reserve_port
from support.program import argument_parser, run_parts
from support.s3 import BUCKET, KEYS, Exchange, S3Proxy, S3Server
from support.servers import Zkd
from support.waiting import wait_until

KEY_VARIABLES = {"AWS_ACCESS_KEY_ID": KEYS[0], "AWS_SECRET_ACCESS_KEY": KEYS[1]}


class Setup:
    """A zkd server, and a location in the bucket behind a proxy."""

    def __init__(self, zkd: str, s3: S3Server, proxy: S3Proxy, server: Zkd, prefix: str) -> None:
        self.zkd, self.proxy, self.server = zkd, proxy, server
        self.location = "s3://%s/prod/%s" % (BUCKET, prefix)
        self.files = os.path.join(s3.directory, BUCKET, "prod", prefix)
        self.home = tempfile.mkdtemp(dir=os.path.dirname(s3.directory))
        self.variables = {**KEY_VARIABLES, "AWS_ENDPOINT_URL_S3": proxy.url}

    def environment(self) -> dict[str, str]:
        return {"HOME": self.home, "AWS_EC2_METADATA_SERVICE_ENDPOINT": self.proxy.url, **self.variables}

    def run(self, *arguments: str, exit_code: int = 0) -> subprocess.CompletedProcess[str]:
        done = subprocess.run([self.zkd, *arguments], capture_output=True, text=True, env=self.environment(),
                              stdin=subprocess.DEVNULL, check=False)
        assert done.returncode == exit_code, "expected exit code %d of %s, got %d: %s%s" % (
            exit_code, arguments, done.returncode, done.stdout, done.stderr)
        return done

    def back_up(self, *arguments: str, exit_code: int = 0) -> str:
        return self.run("backup", *admin(self.server), self.location, *arguments, exit_code=exit_code).stderr

    def backups(self) -> list[dict[str, str]]:
        return list(json.loads(self.run("backup", "list", self.location, "--json").stdout))

    def create(self, path: str, data: bytes = b"") -> None:
        with Client(self.server.port) as client:
            client.create(path, data)

    def check(self) -> None:
        """The backups are sound, and the newest has the znodes of the server."""
        self.run("backup", "verify", self.location)
        sources = (self.location, "127.0.0.1:%d" % self.server.port)
        stored, live = (sorted(self.run("export", source).stdout.splitlines()[1:]) for source in sources)
        assert stored == live, "the backup has %d lines, and the server %d, or they differ" % (len(stored), len(live))


@contextlib.contextmanager
def setup(zkd: str, s3: S3Server, prefix: str) -> Iterator[Setup]:
    with S3Proxy(s3) as proxy, Zkd(zkd, extra=admin_settings()) as server:
        yield Setup(zkd, s3, proxy, server, prefix)


def basics(zkd: str, s3: S3Server) -> str:
    with setup(zkd, s3, "basics") as it:
        it.proxy.rule = lambda x: x.refuse(501, "NotImplemented", "no bulk delete") if "?delete" in x.path else x.relay()
        fill(it.server, "first")
        it.back_up()
        fill(it.server, "second")
        it.back_up("--snapshot-every", "1h")
        (only,) = it.backups()
        assert int(only["last_zxid"], 16) > int(only["first_zxid"], 16), "expected a log after the snapshot, got %s" % only
        fill(it.server, "third")
        it.back_up()
        it.check()
        newest, oldest = it.backups()
        assert newest["first_zxid"] == oldest["last_zxid"], "a gap between two backups: %s, %s" % (oldest, newest)

        folder = os.path.join(it.files, oldest["name"])
        changed = next(name for name in os.listdir(folder) if name.startswith("log."))
        with open(os.path.join(folder, changed), "r+b") as file:
            file.seek(20)
            file.write(b"changed")
        said = it.run("backup", "verify", it.location, exit_code=1).stdout
        assert "%s/%s is damaged" % (oldest["name"], changed) in said, said

        fill(it.server, "fourth")
        it.back_up("--keep", "1")
        assert len(it.backups()) == 1, it.backups()
        assert not os.path.exists(folder) or not os.listdir(folder), "the files of the old backup are still there"
        it.check()
    return "a bucket keeps snapshots and log, and a changed object is found"


def damage(zkd: str, s3: S3Server) -> str:
    with setup(zkd, s3, "damage") as it:
        incremental = ("--snapshot-every", "1h", "--keep", "1")
        for name in ("/a", "/b"):
            it.create(name)
            it.back_up()
        newest, oldest = (backup["name"] for backup in it.backups())

        def refuses_listing(x: Exchange) -> None:
            if "list-type" in x.path and oldest in x.path:
                return x.refuse(403, "AccessDenied", "not this folder")
            x.relay()

        it.proxy.requests.clear()
        it.proxy.rule = refuses_listing
        said = it.back_up(*incremental, exit_code=1)
        assert "the retention has failed" in said and "damaged" not in said and len(it.backups()) == 2, said

        def lists_late(x: Exchange) -> None:
            status, headers, body = x.forward()
            if "list-type" in x.path:
                body = re.sub(rb"<Contents>.*?</Contents>", b"", body)
                headers.pop("content-length", None)
            x.respond(status, headers, body)

        it.proxy.rule = lists_late
        it.create("/c")
        said = it.back_up("--snapshot-every", "1h")
        assert "damaged" not in said and it.backups()[0]["name"] == newest, said

        it.proxy.rule = Exchange.relay
        for harm in (Path.unlink, lambda path: path.write_bytes(b"short")):
            damaged = it.backups()[0]
            harm(next(Path(it.files, damaged["name"]).glob("snapshot.*")))
            it.proxy.requests.clear()
            said = it.back_up(*incremental)
            # Only the new backup is read, to verify it.
            fetched = [request for request in it.proxy.requests if request.startswith("GET ") and request.endswith(".gz")]
            fetched = [request for request in fetched if "/%s/" % it.backups()[0]["name"] not in request]
            assert "it is left as it is" in said and not fetched, (said, fetched)
            assert it.backups()[1] == damaged, it.backups()
            it.run("backup", "verify", it.location, it.backups()[0]["name"])
        moved_while_running(it)
    return "a damaged backup is neither continued nor removed, and a failed or late listing is not taken for damage"


def moved_while_running(it: Setup) -> None:
    def has(path: str) -> bool:
        command = [it.zkd, "export", it.location, path]
        return subprocess.run(command, env=it.environment(), capture_output=True, check=False).returncode == 0

    command = [it.zkd, "backup", *admin(it.server), it.location, "--continuous", "--log-every", "50ms"]
    with subprocess.Popen(command, env=it.environment(), stderr=subprocess.PIPE, text=True) as follower:
        try:
            it.create("/before-the-move")
            wait_until(lambda: has("/before-the-move"), "the continuous backup has not begun")
            for folder in Path(it.files).iterdir():
                folder.rename(Path(it.home, folder.name))
            it.create("/after-the-move")
            wait_until(lambda: has("/after-the-move"), "the continuous backup has stalled")
        finally:
            follower.terminate()
        said = follower.communicate()[1]
    assert "the current backup is gone" in said, said
    it.check()


def archive(zkd: str, s3: S3Server) -> str:
    with setup(zkd, s3, "archive") as it:
        archived: list[str] = []

        def rule(x: Exchange) -> None:
            if x.command == "GET" and any("/%s/" % name in x.path for name in archived):
                return x.refuse(403, "InvalidObjectState", "The operation is not valid for the object's storage class")
            x.relay()

        it.proxy.rule = rule
        for name in ("/a", "/b", "/c"):
            it.create(name)
            it.back_up()
        archived.append(it.backups()[-1]["name"])
        it.create("/d")
        assert archived[0] in it.back_up("--keep", "2")
        assert len(it.backups()) == 2 and Path(it.files, archived[0], "manifest.json").exists()
        assert archived[0] in it.run("export", it.location, "/d").stderr
        assert archived[0] in it.run("backup", "verify", it.location, exit_code=1).stderr

        # The job has paused for so long that its newest backup is archived, too.
        archived.extend(backup["name"] for backup in it.backups())
        it.run("backup", "list", it.location, exit_code=1)
        it.create("/e")
        it.back_up("--snapshot-every", "1h")
        it.run("export", it.location, "/e")
        archived.clear()
        it.check()
    return "an archived backup is named, stays, and stops neither new backups nor their restore"


def housekeeping(zkd: str, s3: S3Server) -> str:
    with setup(zkd, s3, "housekeeping") as it:
        for name in ("/a", "/b"):
            it.create(name)
            it.back_up()
        is_deleting, may_delete = threading.Event(), threading.Event()

        def rule(x: Exchange) -> None:
            if x.command == "DELETE":
                is_deleting.set()
                may_delete.wait()
            x.relay()

        it.proxy.rule = rule
        it.variables["ZKD_BACKUP_STORAGE_TIMEOUT"] = "1h"
        command = [it.zkd, "backup", *admin(it.server), it.location, "--continuous", "--log-every", "50ms", "--keep", "1"]
        with subprocess.Popen(command, env=it.environment(), stderr=subprocess.DEVNULL) as follower:
            try:
                wait_until(is_deleting.is_set, "the retention has not begun")
                it.create("/while-deleting")
                wait_until(lambda: "while-deleting" in it.run("export", it.location).stdout, "the copy waits for a deletion")
                may_delete.set()
                wait_until(lambda: len(it.backups()) == 1, "the old backup is still there")
            finally:
                may_delete.set()
                follower.terminate()
        it.check()

        oldest = it.backups()[0]["name"]
        it.create("/c")
        it.proxy.rule = lambda x: x.refuse(403, "AccessDenied", "not now") if x.command == "DELETE" and x.path.endswith(".gz") else x.relay()
        assert "is stored, but old files remain" in it.back_up("--keep", "1", exit_code=1)
        it.check()
        it.proxy.rule = Exchange.relay
        it.back_up("--keep", "1")
        assert not list(Path(it.files, oldest).glob("*")), "the removal was not finished"
        removed_while_verified(it)
    return "a continuous backup copies while it deletes, and a failed removal is finished later"


def removed_while_verified(it: Setup) -> None:
    it.create("/d")
    it.back_up()
    oldest = it.backups()[-1]["name"]

    def rule(x: Exchange) -> None:
        if "/%s/snapshot." % oldest in x.path:
            it.proxy.rule = Exchange.relay
            it.back_up("--snapshot-every", "1h", "--keep", "1")
        x.relay()

    it.proxy.rule = rule
    said = it.run("backup", "verify", it.location).stdout
    assert oldest not in said and len(it.backups()) == 1, said


def patience(zkd: str, s3: S3Server) -> str:
    with setup(zkd, s3, "patience") as it:
        it.back_up()
        it.proxy.requests.clear()
        # The library's own limit is ten.
        it.proxy.rule = lambda x: x.refuse(503, "SlowDown", "busy") if len(it.proxy.requests) <= 12 else x.relay()
        assert len(it.backups()) == 1

        def restarts(x: Exchange) -> None:
            """The first listing is cut. After the second, more connections fail than a wrong address is allowed."""
            if len(it.proxy.requests) == 1:
                x.respond(*x.forward(), cut_after=10)
            elif 3 <= len(it.proxy.requests) <= 14:
                x.close_connection = True
            else:
                x.relay()

        it.proxy.requests.clear()
        it.proxy.rule = restarts
        assert len(it.backups()) == 1

        it.variables["ZKD_BACKUP_STORAGE_TIMEOUT"] = "1h"
        it.proxy.requests.clear()
        it.proxy.rule = lambda x: x.refuse(503, "SlowDown", "busy")
        with subprocess.Popen([it.zkd, "backup", *admin(it.server), it.location], env=it.environment(), stderr=subprocess.DEVNULL) as run:
            try:
                wait_until(lambda: it.proxy.requests, "the run has not begun")
                run.terminate()
                wait_until(lambda: run.poll() is not None, "a signal does not end the attempts")
            finally:
                run.kill()

        it.variables["AWS_ENDPOINT_URL_S3"] = "http://127.0.0.1:%d" % reserve_port()
        assert "refused" in it.run("backup", "list", it.location, exit_code=1).stderr
    return "a busy store is asked again until a signal, and a wrong address is given up"


def downloads(zkd: str, s3: S3Server) -> str:
    with setup(zkd, s3, "downloads") as it:
        it.create("/large", random.Random(1).randbytes(60_000))
        it.back_up()
        it.variables["ZKD_BACKUP_STORAGE_TIMEOUT"] = "1s"
        cuts: list[str] = []

        def bad_link(x: Exchange) -> None:
            status, headers, body = x.forward()
            if "/snapshot." not in x.path or len(cuts) >= 12:
                return x.respond(status, headers, body)
            cuts.append(x.headers.get("Range", "all"))
            x.respond(status, headers, body, cut_after=4000)
            if len(cuts) == 12:
                x.stay_silent()

        it.proxy.rule = bad_link
        it.run("snapshot", it.location)
        assert len(cuts) == 12 and cuts[-1].startswith("bytes=4"), "expected each request to resume the last, got %s" % cuts

        def revoked(x: Exchange) -> None:
            if "Range" in x.headers:
                return x.refuse(403, "AccessDenied", "the credentials were revoked")
            x.respond(*x.forward(), cut_after=4000 if "/snapshot." in x.path else None)

        it.proxy.rule = revoked
        del it.variables["ZKD_BACKUP_STORAGE_TIMEOUT"]
        done = it.run("backup", "verify", it.location, exit_code=1)
        said = done.stdout + done.stderr
        assert "damaged" not in said and "broke off after 4000" in said, said
    return "a download resumes for as long as it makes progress, and a failed one is not reported as damage"


def manifests(zkd: str, s3: S3Server) -> str:
    with setup(zkd, s3, "manifests") as it:
        def loses_responses(x: Exchange) -> None:
            """Each write is stored, and its connection is closed without a response."""
            if x.command != "PUT":
                return x.relay()
            x.forward()
            x.close_connection = True

        def loses_one_response(x: Exchange) -> None:
            is_first = it.proxy.requests.count("PUT " + x.path) == 1
            return loses_responses(x) if is_first else x.relay()

        it.proxy.rule = loses_one_response
        for name in ("/a", "/b"):
            it.create(name)
            it.proxy.requests.clear()
            it.back_up("--snapshot-every", "1h")
        it.check()
        outage(it)
        second_writer(it)
        newer_backup(it)
    return "a manifest that was stored but reported as failed is recognised, and so is a second writer"


def outage(it: Setup) -> None:
    """A manifest is stored, and from then on nothing works for a while: the writer cannot find out what happened."""
    stored, refused = threading.Event(), threading.Event()

    def rule(x: Exchange) -> None:
        if x.writes_manifest() and "/log." in it.proxy.requests[-2] and not stored.is_set():
            x.forward()
            stored.set()
        elif not stored.is_set() or refused.is_set():
            return x.relay()
        elif x.command == "GET":
            it.create("/during-the-outage")
            refused.set()
        x.refuse(403, "AccessDenied", "an outage that the library does not retry")

    it.proxy.rule = rule
    command = [it.zkd, "backup", *admin(it.server), it.location, "--continuous", "--log-every", "50ms"]
    with subprocess.Popen(command, env=it.environment(), stderr=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as follower:
        try:
            it.create("/before-the-outage")
            wait_until(refused.is_set, "the writer has not tried to read the manifest")
            wait_until(lambda: "during-the-outage" in it.run("export", it.location).stdout, "the continuous backup has stalled")
        finally:
            follower.terminate()
        said = "".join(follower.communicate())
    assert "will be retried" in said and "another zkd backup" not in said, said
    it.check()


def second_writer(it: Setup) -> None:
    """Another process stores a longer part with the same name, and its manifest, just before this one's part arrives."""
    def rule(x: Exchange) -> None:
        if x.command == "PUT" and "/log." in x.path:
            it.proxy.rule = Exchange.relay
            it.create("/only-in-the-longer-part")
            it.back_up("--snapshot-every", "1h")
        x.relay()

    it.create("/in-both-parts")
    it.proxy.rule = rule
    it.proxy.requests.clear()
    it.back_up("--snapshot-every", "1h")
    assert any("/log.0" in request for request in it.proxy.requests), "the late part has not got a name of its own"
    it.check()


def newer_backup(it: Setup) -> None:
    """Another process begins an encrypted backup, while this one is about to add to the unencrypted one."""
    key_file = os.path.join(it.home, "key.txt")
    subprocess.run(["age-keygen", "-o", key_file], check=True, capture_output=True)
    recipient = subprocess.check_output(["age-keygen", "-y", key_file], text=True).strip()
    it.variables["ZKD_BACKUP_IDENTITY"] = key_file
    before = it.backups()[0]
    it.proxy.requests.clear()

    def rule(x: Exchange) -> None:
        response = x.forward()
        if "list-type" in x.path and any("manifest.json" in request for request in it.proxy.requests):
            it.proxy.rule = Exchange.relay
            it.back_up("--recipient", recipient)
            it.create("/secret")
        x.respond(*response)

    it.proxy.rule = rule
    it.back_up("--snapshot-every", "1h")
    encrypted, unencrypted = it.backups()
    assert encrypted["recipients"] and unencrypted["last_zxid"] == before["last_zxid"], (encrypted, unencrypted)
    it.check()


def providers(zkd: str, s3: S3Server) -> str:
    with setup(zkd, s3, "providers") as it:
        def without_conditions(x: Exchange) -> None:
            if x.command == "PUT" and ("If-Match" in x.headers or "If-None-Match" in x.headers):
                return x.refuse(501, "NotImplemented", "A header you provided implies functionality that is not implemented")
            if "x-amz-checksum-sha256" in x.headers:
                return x.refuse(400, "InvalidArgument", "Unsupported header")
            x.relay()

        it.proxy.rule = without_conditions
        for name in ("/a", "/b"):
            it.create(name)
            said = it.back_up("--snapshot-every", "1h")
            assert said.count("does not support conditional writes") == 1, said
        it.check()

        def object_lock(x: Exchange) -> None:
            if x.command == "PUT" and "x-amz-checksum-sha256" not in x.headers:
                return x.refuse(400, "InvalidRequest", "Content-MD5 OR x-amz-checksum- HTTP header is required for Put "
                                                       "Object requests with Object Lock parameters")
            x.relay()

        it.proxy.rule = object_lock
        it.create("/c")
        it.back_up("--snapshot-every", "1h")
        it.check()

        # In a new location, the first write is a piece of the snapshot.
        it.location += "-large"
        noise = random.Random(1)
        for number in range(17):
            it.create("/large-%d" % number, noise.randbytes(1_000_000))
        it.back_up()
        assert any("partNumber=2" in request for request in it.proxy.requests), "the snapshot was sent in one piece"
        (folder,) = Path(it.files + "-large").iterdir()
        snapshot = json.loads((folder / "manifest.json").read_text())["files"][0]
        assert hashlib.sha256((folder / snapshot["name"]).read_bytes()).hexdigest() == snapshot["sha256"], snapshot
    return "providers with Object Lock, and without conditional writes or checksums, get sound backups"


def credentials(zkd: str, s3: S3Server) -> str:
    with setup(zkd, s3, "credentials") as it:
        def listing(exit_code: int = 0, /, **variables: str) -> str:
            it.variables = variables
            it.proxy.requests.clear()
            return it.run("backup", "list", it.location, exit_code=exit_code).stderr

        def write(name: str, text: str) -> str:
            path = os.path.join(it.home, name)
            os.makedirs(os.path.dirname(path), exist_ok=True)
            with open(path, "w") as file:
                file.write(text)
            return path

        def gives_role(x: Exchange) -> None:
            keys = {"AccessKeyId": KEYS[0], "SecretAccessKey": KEYS[1], "Token": "token", "Expiration": "2100-01-01T00:00:00Z"}
            if x.path.endswith("/role") or x.path == "/pod" and x.headers["Authorization"] == "of-the-pod":
                return x.respond(200, {}, json.dumps(keys).encode())
            return x.respond(200, {}, b"role") if x.path.startswith("/latest/") else x.relay()

        it.back_up()
        url = it.proxy.url
        listing(AWS_ENDPOINT_URL=url, AWS_ACCESS_KEY_ID=KEYS[0] + "\n", AWS_SECRET_ACCESS_KEY=KEYS[1] + "\n", AWS_PROFILE="")
        assert "expected https://HOST" in listing(1, AWS_ENDPOINT_URL=url.removeprefix("http://"), **KEY_VARIABLES)

        it.proxy.rule = lambda x: x.refuse(404, "NotFound", "no role")
        assert "no credentials for S3" in listing(1, AWS_ENDPOINT_URL=url)
        assert "no credentials for S3" in listing(1, AWS_ENDPOINT_URL=url, AWS_EC2_METADATA_DISABLED="true")
        assert not it.proxy.requests, it.proxy.requests
        it.proxy.rule = gives_role
        listing(AWS_ENDPOINT_URL=url)
        listing(AWS_ENDPOINT_URL=url, AWS_CONTAINER_CREDENTIALS_FULL_URI=url + "/pod",
                AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=write("token", "of-the-pod"))
        assert "GET /pod" in it.proxy.requests, it.proxy.requests

        it.proxy.rule = Exchange.relay
        write(".aws/config", "[default]\nendpoint_url = %s\n[profile prod]\nregion = eu-west-1\nendpoint_url = %s\n"
                             "[profile work]\nsso_session = company\nendpoint_url = %s\n" % (url, url, url))
        write(".aws/credentials", "[default]\naws_access_key_id = %s\naws_secret_access_key = wrong\n"
                                  "[prod]\r\naws_access_key_id = %s\r\naws_secret_access_key = %s\r\n" % (KEYS[0], *KEYS))
        listing(AWS_PROFILE="prod")
        assert "SignatureDoesNotMatch" in listing(1)
        assert "single sign-on" in listing(1, AWS_PROFILE="work")
        listing(AWS_PROFILE="work", **KEY_VARIABLES)
        assert 'no AWS profile "prd"' in listing(1, AWS_PROFILE="prd", AWS_ENDPOINT_URL=url)
    return "credentials come from the environment, a profile, or a role"


def main() -> None:
    args = argument_parser(__doc__, with_parts=True).parse_args()
    parts = {part.__name__: part for part in (basics, damage, archive, housekeeping, patience, downloads, manifests, providers, credentials)}
    with tempfile.TemporaryDirectory(prefix="zkd-backup-") as directory, S3Server(directory) as s3:
        run_parts(parts, args.only, os.path.abspath(args.zkd), s3)


if __name__ == "__main__":
    main()
