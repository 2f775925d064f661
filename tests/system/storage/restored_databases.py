"""Do Apache and zkd servers, alone and as ensembles, go on with what `zkd restore` has written?

    tests/system/run storage/restored_databases.py --zkd target/release/zkd

An Apache and a zkd server each write all kinds of znodes and changes. Their directories are restored for
other servers, which must show exactly the same znodes, Stats and ACLs, keep the session of a client that has
seen later txns, and accept writes. Takes about 40 seconds.
"""
import os
import subprocess
import sys

from storage.storage_roundtrip import SETTINGS, first_difference, read_tree, write_everything
from support import servers
from support.client import Client
from support.ensemble import Ensemble, apache39, zkd
from support.program import argument_parser


def restore(binary, source, *options):
    done = subprocess.run([binary, "restore", source, *options], capture_output=True, text=True)
    assert done.returncode == 0, "zkd restore ends with %d: %s" % (done.returncode, done.stderr)


def check_standalone(binary, source, tree, client):
    """Restores for one server of each kind. `client` was connected to the source."""
    for kind in (servers.Apache38, servers.Apache39, zkd(binary)):
        with kind(extra=SETTINGS) as server:
            server.stop()
            restore(binary, source, "--data-dir", server.data_dir, "--force")
            server.start()
            difference = first_difference(tree, read_tree(server.port))
            assert difference is None, "%s opens a restored directory: %s" % (server.name, difference)
            back = Client(server.port, session=client.session, password=client.password, zxid=client.zxid, xid=client.xid)
            back.create("/after-restore-%s" % server.name.replace(" ", "-"))
            back.close()


def write_config(server):
    path = os.path.join(server.work, "zoo.cfg")
    with open(path, "w") as f:
        f.writelines("%s=%s\n" % pair for pair in server.config().items())
    return path


def check_ensemble(binary, source, tree, kinds):
    ensemble = Ensemble(kinds, extra=SETTINGS)
    configs = [write_config(member.server) for member in ensemble]
    restore(binary, source, *(word for config in configs for word in ("--config", config)))
    with ensemble:
        ensemble.wait_for_roles()
        ensemble.assert_same_trees()
        difference = first_difference(tree, read_tree(ensemble[1].port))
        assert difference is None, "an ensemble opens restored directories: %s" % difference
        ensemble.write_through_every_member("/written-after-restore")


def main():
    binary = argument_parser(__doc__).parse_args().zkd
    for kind in (zkd(binary), servers.Apache39):
        # The writer's session goes on at Apache servers.
        with kind(extra={**SETTINGS, **servers.APACHES_PASSWORDS, "snapCount": "100"}) as server:
            writer = Client(server.port)
            write_everything(writer, "/data")
            tree = read_tree(server.port)
            writer.create("/data/later")
            # The last txn that the tree has; the one after it is /data/later.
            later = writer.get("/data/later")[1]["czxid"]
            writer.close()
            server.stop()
            copy = os.path.join(server.work, "copy")
            restore(binary, server.data_dir, "--data-dir", copy, "--before", "%#x" % later)
            check_standalone(binary, copy, tree, writer)
            check_ensemble(binary, copy, tree, [apache39] * 3 if server.name == "zkd" else [zkd(binary), apache39, zkd(binary)])
    print("10 servers go on with restored databases: no difference")
    return 0


if __name__ == "__main__":
    sys.exit(main())
