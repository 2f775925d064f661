"""Does every backup in a bucket survive the failure of any one request?

    tests/system/run storage/backup_faults.py --zkd target/release/zkd --seed 1

The seed chooses the backups that the location has, and the options of a run. That run is repeated on a copy of the location once for
each of its requests and each way to fail: 404, 403, 503, a reply that is cut, and one that is lost. Afterwards:

* every backup that was complete still restores, unless the retention has removed it;
* a run that reports success has stored all transactions;
* a restore under the same faults either fails, or gives the newest data.

Takes about three minutes.
"""
import itertools
import json
import os
import random
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from storage.backup import admin
from storage.backup_bucket import setup
from support.client import Client
from support.program import argument_parser
from support.s3 import Exchange, S3Server

# That many parts of the log are merged into one.
MERGED_PARTS = 32


def cut_reply(x):
    status, headers, body = x.forward()
    x.respond(status, headers, body, cut_after=len(body) // 2)


def lose_reply(x):
    x.forward()
    x.close_connection = True


FAULTS = {
    "404": lambda x: x.refuse(404, "NoSuchKey", "not on this replica"),
    "403": lambda x: x.refuse(403, "AccessDenied", "not just now"),
    "503": lambda x: x.refuse(503, "SlowDown", "too many requests"),
    "cut": cut_reply,
    "lost": lose_reply,
}


def failing_once(number, fault):
    counter = itertools.count()
    return lambda x: fault(x) if next(counter) == number else x.relay()


class Trial:
    """A location that can be put back as it was, and the server that it belongs to."""

    def __init__(self, it):
        self.it = it
        self.written_zxid = 0
        self.original = Path(it.home, "original")
        self.before = []

    def write(self):
        # A session that expired later would add a transaction.
        with Client(self.it.server.port) as client:
            client.set("/", b"%d" % self.written_zxid)
            self.written_zxid = client.zxid
            client.close_session()

    def add_parts(self, count):
        for _ in range(count):
            self.write()
            self.it.back_up("--snapshot-every", "1h")

    def save(self):
        self.before = self.it.backups()
        shutil.rmtree(self.original, ignore_errors=True)
        shutil.copytree(self.it.files, self.original)

    def run(self, rule, arguments):
        """Puts the location back, with files that are old enough to be removed, and runs a command."""
        shutil.rmtree(self.it.files)
        shutil.copytree(self.original, self.it.files)
        for file in Path(self.it.files).glob("*/*"):
            os.utime(file, (time.time() - 7200,) * 2)
        self.it.proxy.requests.clear()
        self.it.proxy.rule = rule
        done = self.call(*arguments)
        self.it.proxy.rule = Exchange.relay
        return done

    def call(self, *arguments):
        return subprocess.run([self.it.zkd, *arguments], capture_output=True, text=True, env=self.it.environment(), check=False)

    def each_failure(self, arguments, choose=None):
        """Yields the result of a command under each fault. `choose` picks among the numbers of its requests."""
        done = self.run(Exchange.relay, arguments)
        assert done.returncode == 0, done.stderr
        requests = list(self.it.proxy.requests)
        numbers = range(len(requests))
        for number in choose(numbers) if choose else numbers:
            for name, fault in FAULTS.items():
                done = self.run(failing_once(number, fault), arguments)
                assert done.returncode in (0, 1), done.stderr
                yield "%s for request %d, %s: %s" % (name, number, requests[number], done.stderr), done

    def check_backup_run(self, options, keep, choose=None):
        arguments = ["backup", self.it.location, *admin(self.it.server), "--keep", str(keep), *options]
        runs = 0
        for fault, done in self.each_failure(arguments, choose):
            verified = self.call("backup", "verify", self.it.location, "--json")
            whole = {backup["name"]: backup for backup in json.loads(verified.stdout) if backup["state"] == "ok"}
            newer = len(whole.keys() - {backup["name"] for backup in self.before})
            for backup in self.before[:max(keep - newer, 0)]:
                assert backup["name"] in whole, "%s is lost after %s" % (backup["name"], fault)
                assert last_zxid(whole[backup["name"]]) >= last_zxid(backup), "%s is shorter after %s" % (backup["name"], fault)
            if done.returncode == 0:
                assert max(map(last_zxid, whole.values())) >= self.written_zxid, "transactions are missing after " + fault
            runs += 1
        return runs

    def check_restore(self):
        arguments = ["restore", self.it.location, "--data-dir", os.path.join(self.it.home, "restored"), "--dry-run"]
        runs = 0
        for fault, done in self.each_failure(arguments):
            is_newest = "after transaction %s:" % self.before[0]["last_zxid"] in done.stdout
            assert done.returncode == 1 or is_newest, "older data are restored after %s%s" % (fault, done.stdout)
            runs += 1
        return runs


def last_zxid(backup):
    return int(backup["last_zxid"], 16)


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--seed", type=int, default=1)
    args = parser.parse_args()
    chance = random.Random(args.seed)
    with (tempfile.TemporaryDirectory(prefix="zkd-backup-") as directory, S3Server(directory) as s3,
          setup(os.path.abspath(args.zkd), s3, "faults") as it):
        trial = Trial(it)
        count = chance.randint(2, 3)
        for _ in range(count):
            trial.write()
            it.back_up()
            trial.add_parts(chance.randint(0, 1))
        trial.save()
        runs = trial.check_restore()
        trial.write()
        runs += trial.check_backup_run([], keep=chance.randint(1, count))

        # The next part causes a merge, and its requests are too many to try them all.
        shutil.rmtree(it.files)
        trial.write()
        it.back_up("--new-ensemble")
        for parts in (MERGED_PARTS - 1, 1):
            trial.add_parts(parts)
            trial.save()
            trial.write()
            runs += trial.check_backup_run(["--snapshot-every", "1h"], keep=1, choose=lambda numbers: chance.sample(numbers, 6))
    print("seed %d: no backup is lost in %d runs with a failed request" % (args.seed, runs))


if __name__ == "__main__":
    main()
