"""Do backups, continuous backups, retention and restores work with a real object store?

    tests/system/run storage/backup_stores.py --zkd target/release/zkd --store minio

Each restore goes into a new server, whose znodes and Stats must be those that the original had at that point. One snapshot is
large enough to be sent in pieces, and the continuous backup runs until it has merged parts of its log.

SeaweedFS and Azurite need `scripts/install-test-deps --all-stores`. Takes about 30 seconds.
"""
import json
import os
import random
import subprocess
import tempfile
from pathlib import Path

from admin.admin_server import admin_settings
from storage.backup import admin, fill, tree_of
from support.client import Client
from support.object_stores import STORES
from support.program import argument_parser
from support.servers import Zkd
from support.waiting import wait_until

# More than are merged into one.
LOG_PARTS = 35


class Site:
    """A server, and a location in the store."""

    def __init__(self, zkd, server, bucket, home):
        self.zkd, self.server = zkd, server
        self.location = bucket.address + "/prod/zk"
        self.environment = {"HOME": home, **bucket.variables}

    def run(self, *arguments):
        done = subprocess.run([self.zkd, *arguments], capture_output=True, text=True, env=self.environment, check=False)
        assert done.returncode == 0 and "warn" not in done.stderr.lower(), (arguments, done.stdout, done.stderr)
        return done.stdout

    def back_up(self, *options):
        self.run("backup", self.location, *admin(self.server), *options)

    def backups(self):
        return json.loads(self.run("backup", "list", self.location, "--json"))

    def expect_restore(self, expected, *point):
        restored = Zkd(self.zkd)
        self.run("restore", self.location, *point, "--data-dir", restored.data_dir)
        with restored:
            assert tree_of(restored) == expected, "the restored znodes differ from the server's"


def single_runs(site):
    fill(site.server, "first")
    site.back_up()
    fill(site.server, "second")
    site.back_up("--snapshot-every", "1h")
    (first,) = site.backups()
    earlier = tree_of(site.server)
    fill(site.server, "third")
    site.back_up()
    site.expect_restore(earlier, "--zxid", first["last_zxid"])
    site.expect_restore(tree_of(site.server))


def continuous_run(site):
    command = [site.zkd, "backup", site.location, *admin(site.server), "--continuous", "--log-every", "10ms", "--keep", "1"]
    with subprocess.Popen(command, env=site.environment, stderr=subprocess.PIPE, text=True) as job, Client(site.server.port) as client:
        def has_copied(zxid):
            done = subprocess.run([site.zkd, "backup", "list", site.location, "--json"], capture_output=True, env=site.environment, check=True)
            return int(json.loads(done.stdout)[0]["last_zxid"], 16) >= zxid

        try:
            for number in range(LOG_PARTS):
                client.set("/first", b"%d" % number)
                wait_until(lambda: has_copied(client.zxid), "the continuous backup has stalled")
            wait_until(lambda: len(site.backups()) == 1, "the retention has not removed the old backup")
        finally:
            job.terminate()
        said = job.communicate()[1]
    assert job.returncode == 0 and "WARN" not in said, said
    site.expect_restore(tree_of(site.server))


def large_snapshot(site):
    noise = random.Random(1)
    with Client(site.server.port) as client:
        for number in range(17):
            client.create("/large-%d" % number, noise.randbytes(1_000_000))
    site.back_up("--keep", "1")
    assert len(site.backups()) == 1, site.backups()
    site.run("backup", "verify", site.location)
    site.expect_restore(tree_of(site.server))


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--store", choices=STORES, default="minio")
    args = parser.parse_args()
    zkd = os.path.abspath(args.zkd)
    with (tempfile.TemporaryDirectory(prefix="zkd-store-") as directory, STORES[args.store](Path(directory)) as bucket,
          Zkd(zkd, extra=admin_settings()) as server):
        site = Site(zkd, server, bucket, directory)
        single_runs(site)
        continuous_run(site)
        large_snapshot(site)
    print("%s keeps single and continuous backups, applies the retention, and restores what the server had" % args.store)


if __name__ == "__main__":
    main()
