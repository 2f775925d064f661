"""Does `zkd backup` copy Apache servers, and copy into an S3 bucket?

    tests/compat/run storage/backup.py --zkd target/release/zkd

* An Apache 3.9 server can only send snapshots. `zkd backup` says so, and the server's znodes are in the backup. Another Apache
  server starts from the files of a backup that only `gunzip` has unpacked.
* A bucket of a real S3 server: snapshots, log, a second run that goes on, a changed file, and old backups that go.

Takes about 30 seconds. Nothing is sent outside of this machine: all addresses and credentials are given.
"""
import gzip
import json
import os
import shutil
import subprocess
import sys
import tempfile

from admin.admin_server import Apache39WithJetty, admin_port, admin_settings
from support.client import Client
from support.ensemble import wait_until
from support.ports import reserve_port
from support.program import argument_parser
from support.servers import Apache39, Zkd

KEYS = ("backup-test", "not-a-secret")
BUCKET = "backups"


def tree_of(server):
    """The znodes and their Stats. The server itself writes /zookeeper/config."""
    with Client(server.port) as client:
        tree = client.tree()
    del tree["/zookeeper/config"]
    return tree


def fill(server, name):
    with Client(server.port) as client:
        client.create("/" + name)
        for number in range(200):
            client.create("/%s/%d" % (name, number), b"data" * number)
        client.close_session()


def backup(zkd, *arguments, environment=None, exit_code=0):
    """Runs `zkd backup`; returns what it prints."""
    command = [zkd, "backup", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, env=environment, stdin=subprocess.DEVNULL, check=False)
    assert done.returncode == exit_code, "expected exit code %d of %s, got %d: %s%s" % (
        exit_code, command, done.returncode, done.stdout, done.stderr)
    return done.stdout


def admin(server):
    return ("--server", "127.0.0.1:%d" % admin_port(server))


def unpack(location, data_dir):
    """Makes a data directory of the newest backup, without zkd."""
    folder = os.path.join(location, max(os.listdir(location)))
    target = os.path.join(data_dir, "version-2")
    os.makedirs(target)
    for name in os.listdir(folder):
        if name.endswith(".gz"):
            with gzip.open(os.path.join(folder, name)) as packed, open(os.path.join(target, name[:-3]), "wb") as file:
                shutil.copyfileobj(packed, file)


def test_apache(zkd, directory):
    location = os.path.join(directory, "of-apache")
    with Apache39WithJetty(extra=admin_settings()) as server:
        fill(server, "apache")
        said = backup(zkd, *admin(server), location)
        assert "cannot send their log" in said, said
        expected = tree_of(server)
    backup(zkd, "verify", location)
    with Apache39(data_dir=unpacked(location, directory, "apache-data")) as restored:
        assert tree_of(restored) == expected, "an Apache server shows other znodes than the one that was copied"
    return "an Apache server was copied, and another one started from the files"


def unpacked(location, directory, name):
    data_dir = os.path.join(directory, name)
    unpack(location, data_dir)
    return data_dir


def test_log_on_apache(zkd, directory):
    location = os.path.join(directory, "of-zkd")
    with Zkd(zkd, extra=admin_settings()) as server:
        fill(server, "first")
        backup(zkd, *admin(server), location)
        fill(server, "second")
        backup(zkd, *admin(server), location, "--snapshot-every", "1h")
        expected = tree_of(server)
    with Apache39(data_dir=unpacked(location, directory, "zkd-data")) as restored:
        assert tree_of(restored) == expected, "an Apache server shows other znodes than the zkd server that was copied"
    return "an Apache server started from a snapshot and a log of zkd"


class S3Server:
    """The program s3s-fs with one bucket. `environment` is for programs that use it."""

    def __init__(self, directory):
        self.directory = os.path.join(directory, "s3")
        self.port = reserve_port()
        os.makedirs(os.path.join(self.directory, BUCKET))
        cache = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
        self.program = os.path.join(cache, "zkd-tests", "s3s-fs", "bin", "s3s-fs")
        own = {name: value for name, value in os.environ.items() if not name.startswith("AWS_") and "proxy" not in name.lower()}
        self.environment = {**own, "AWS_ACCESS_KEY_ID": KEYS[0], "AWS_SECRET_ACCESS_KEY": KEYS[1], "AWS_REGION": "us-east-1",
                            "AWS_ENDPOINT_URL": "http://127.0.0.1:%d" % self.port}

    def __enter__(self):
        with open(self.directory + ".log", "wb") as log:
            self.process = subprocess.Popen(
                [self.program, "--host", "127.0.0.1", "--port", str(self.port), "--access-key", KEYS[0], "--secret-key", KEYS[1],
                 self.directory], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        return self

    def __exit__(self, kind, *_):
        self.process.terminate()
        self.process.wait()
        if kind is not None:
            with open(self.directory + ".log", errors="replace") as log:
                print(log.read()[-4000:])


def test_bucket(zkd, directory):
    location = "s3://%s/prod/zk" % BUCKET
    with S3Server(directory) as s3, Zkd(zkd, extra=admin_settings()) as server:
        def run(*arguments, **more):
            return backup(zkd, *arguments, environment=s3.environment, **more)

        def backups():
            return json.loads(run("list", location, "--json"))

        wait_until(lambda: subprocess.run([zkd, "backup", "list", location], env=s3.environment, capture_output=True,
                                          check=False).returncode == 0, "the S3 server does not answer")
        fill(server, "first")
        run(*admin(server), location)
        fill(server, "second")
        run(*admin(server), location, "--snapshot-every", "1h")
        (only,) = backups()
        assert int(only["last_zxid"], 16) > int(only["first_zxid"], 16), "expected a log after the snapshot, got %s" % only
        fill(server, "third")
        run(*admin(server), location)
        run("verify", location)
        newest, oldest = backups()
        assert newest["first_zxid"] == oldest["last_zxid"], "a gap between two backups: %s, %s" % (oldest, newest)

        folder = os.path.join(s3.directory, BUCKET, "prod", "zk", oldest["name"])
        changed = next(name for name in os.listdir(folder) if name.startswith("log."))
        with open(os.path.join(folder, changed), "r+b") as file:
            file.seek(20)
            file.write(b"changed")
        said = run("verify", location, exit_code=1)
        assert "%s/%s is damaged" % (oldest["name"], changed) in said, said

        fill(server, "fourth")
        run(*admin(server), location, "--keep", "1")
        assert len(backups()) == 1, backups()
        assert os.listdir(os.path.dirname(folder)).count(oldest["name"]) == 0 or not os.listdir(folder), "its files are still there"
        run("verify", location)
    return "a bucket keeps snapshots and log, and a changed object is found"


def main():
    args = argument_parser(__doc__).parse_args()
    zkd = os.path.abspath(args.zkd)
    with tempfile.TemporaryDirectory(prefix="zkd-backup-") as directory:
        for test in (test_log_on_apache, test_apache, test_bucket):
            print(test(zkd, directory), flush=True)


if __name__ == "__main__":
    sys.exit(main())
