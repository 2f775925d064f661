"""Does `zkd backup` copy Apache servers, and can they start from its files?

    tests/system/run storage/backup.py --zkd target/release/zkd

* An Apache 3.9 server can only send snapshots. `zkd backup` says so, and the server's znodes are in the backup. Another Apache
  server starts from the files of a backup that only `gunzip` has unpacked.
* An Apache server starts from an encrypted snapshot and log of zkd that only `age` and `gunzip` have unpacked.

Takes about 20 seconds.
"""
import gzip
import os
import subprocess
import sys
import tempfile

from admin.admin_server import Apache39WithJetty, admin_port, admin_settings
from support.client import Client
from support.program import argument_parser
from support.servers import Apache39, Zkd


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


def backup(zkd, *arguments, exit_code=0):
    """Runs `zkd backup`; returns what it prints."""
    command = [zkd, "backup", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL, check=False)
    assert done.returncode == exit_code, "expected exit code %d of %s, got %d: %s%s" % (
        exit_code, command, done.returncode, done.stdout, done.stderr)
    return done.stdout


def admin(server):
    return ("--server", "127.0.0.1:%d" % admin_port(server))


def unpack(location, data_dir, key_file):
    """Makes a data directory of the newest backup, without zkd."""
    folder = os.path.join(location, max(os.listdir(location)))
    target = os.path.join(data_dir, "version-2")
    os.makedirs(target)
    for name in os.listdir(folder):
        if name.endswith(".gz.age" if key_file else ".gz"):
            command = ["age", "--decrypt", "--identity", key_file] if key_file else ["cat"]
            packed = subprocess.check_output([*command, os.path.join(folder, name)])
            with open(os.path.join(target, name.split(".gz")[0]), "wb") as file:
                file.write(gzip.decompress(packed))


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


def unpacked(location, directory, name, key_file=None):
    data_dir = os.path.join(directory, name)
    unpack(location, data_dir, key_file)
    return data_dir


def test_log_on_apache(zkd, directory):
    location = os.path.join(directory, "of-zkd")
    key_file = os.path.join(directory, "key.txt")
    subprocess.run(["age-keygen", "-o", key_file], check=True, capture_output=True)
    recipient = subprocess.check_output(["age-keygen", "-y", key_file], text=True).strip()
    with Zkd(zkd, extra=admin_settings()) as server:
        fill(server, "first")
        backup(zkd, *admin(server), location, "--recipient", recipient)
        fill(server, "second")
        backup(zkd, *admin(server), location, "--snapshot-every", "1h")
        expected = tree_of(server)
    backup(zkd, "verify", location, "--identity", key_file)
    with Apache39(data_dir=unpacked(location, directory, "zkd-data", key_file)) as restored:
        assert tree_of(restored) == expected, "an Apache server shows other znodes than the zkd server that was copied"
    return "an Apache server started from an encrypted snapshot and log of zkd"


def main():
    args = argument_parser(__doc__).parse_args()
    zkd = os.path.abspath(args.zkd)
    with tempfile.TemporaryDirectory(prefix="zkd-backup-") as directory:
        for test in (test_log_on_apache, test_apache):
            print(test(zkd, directory), flush=True)


if __name__ == "__main__":
    sys.exit(main())
