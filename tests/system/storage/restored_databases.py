"""Do Apache and zkd servers, alone and as ensembles, go on with what `zkd restore` has written?

    tests/system/run storage/restored_databases.py --zkd target/release/zkd

An Apache and a zkd server each write all kinds of znodes and changes. Their directories are restored for
other servers, which must show the same znodes, Stats and ACLs as after the end of the writer's session, tell
the writer that it has expired, and accept writes. Takes about 40 seconds.
"""
import os
import subprocess
import sys

from storage.storage_roundtrip import SETTINGS, first_difference, read_tree, write_everything
from support import servers
from support.client import Client, error_code
from support.codes import SESSION_EXPIRED
from support.ensemble import Ensemble, apache39, zkd
from support.program import argument_parser

RESTORED_ZXID = 0x20000 << 32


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
            code = error_code(lambda: Client(server.port, session=client.session, password=client.password, zxid=client.zxid))
            assert code == SESSION_EXPIRED, "%s resumes a session after a restore: %s" % (server.name, code)
            back = Client(server.port)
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
        # Apache servers would accept the writer's password.
        with kind(extra={**SETTINGS, **servers.APACHES_PASSWORDS, "snapCount": "100"}) as server:
            writer = Client(server.port)
            write_everything(writer, "/data")
            writer.close_session()
            # The restore leaves out the end of the session, and must have the same effect under its own zxid.
            tree = read_tree(server.port)
            parent = tree["/data"][1]
            later, parent["pzxid"] = parent["pzxid"], RESTORED_ZXID
            server.stop()
            copy = os.path.join(server.work, "copy")
            restore(binary, server.data_dir, "--data-dir", copy, "--before", "%#x" % later)
            check_standalone(binary, copy, tree, writer)
            check_ensemble(binary, copy, tree, [apache39] * 3 if server.name == "zkd" else [zkd(binary), apache39, zkd(binary)])
    print("10 servers go on with restored databases: no difference")
    return 0


if __name__ == "__main__":
    sys.exit(main())
