"""With db.autocreate=false, does a server that has lost its database stay out of elections?

    tests/system/run membership/lost_database.py --zkd target/release/zkd [--apache]

With that setting, an empty data directory means that the database is lost, unless a file `initialize` marks a
new server. First, three empty servers without the file must not serve, and with the file they must. Then one
server loses its database. It makes no quorum with one other server; with both others it gets everything back.
At last a server has txn logs but no snapshot: it must refuse to start, unless snapshot.trust.empty is set.
Takes about 20 seconds.
"""
import glob
import os
import sys

from support.ensemble import Ensemble
from support.program import argument_parser, chosen_kind
from support.waiting import wait_until

SETTINGS = {"tickTime": "500", "db.autocreate": "false"}
START_FAILURE = 1


def database_files(member, pattern):
    return glob.glob(os.path.join(member.server.data_dir, "version-2", pattern))


def initialize_file(member):
    return os.path.join(member.server.data_dir, "initialize")


def check_new_servers(ensemble):
    wait_until(lambda: all(member.mode() == "looking" for member in ensemble),
               lambda: "expected that empty servers wait, the modes are %s" % ensemble.modes())
    ensemble.assert_no_service(ensemble)
    for member in ensemble:
        member.kill()
        with open(initialize_file(member), "w"):
            pass
        if member.server.name != "zkd":
            # Apache has written epochs without a database, and does not start with them.
            member.delete_database()
        member.launch()
    ensemble.wait_for_roles()
    left = [member.number for member in ensemble if os.path.exists(initialize_file(member))]
    assert not left, "expected that the file `initialize` is deleted, servers %s still have it" % left


def check_lost_database(ensemble):
    with ensemble.client(ensemble[1]) as client:
        client.create("/kept", b"1")
        client.close_session()
    empty, stopped, intact = ensemble
    for member in ensemble:
        member.kill()
    empty.delete_database()
    empty.launch()
    intact.launch()
    wait_until(lambda: intact.four_letter_word("srvr"), "server %d does not answer" % intact.number)
    ensemble.assert_no_service([empty, intact])
    stopped.launch()
    assert ensemble.wait_for_roles() is not empty, "a server without a database was elected"
    found = ensemble.assert_same_trees()["/kept"][0]
    assert found == b"1", "expected that /kept has the data 1, found %s" % found


def check_missing_snapshot(ensemble):
    member = ensemble[1]
    with ensemble.client(member) as client:
        client.create("/logged")
        client.close_session()
    member.kill()
    snapshots = database_files(member, "snapshot*")
    assert snapshots and database_files(member, "log.*"), "expected snapshots and logs, found %s" % database_files(member, "*")
    for snapshot in snapshots:
        os.remove(snapshot)
    member.launch()
    wait_until(lambda: member.server.process.poll() == START_FAILURE,
               "server 1 has txn logs and no snapshot; expected that it ends with exit code %d" % START_FAILURE)
    assert "snapshot.trust.empty" in member.log_text() or member.server.name != "zkd", (
        "expected that the log names snapshot.trust.empty")
    # The first log continues the snapshot that is lost. So an operator may set this only if nothing was in it.
    member.server.extra["snapshot.trust.empty"] = "true"
    member.launch()
    ensemble.wait_for_roles()


def main():
    kind = chosen_kind(argument_parser(__doc__, with_apache=True).parse_args())
    with Ensemble(kind, 3, SETTINGS) as ensemble:
        check_new_servers(ensemble)
        check_lost_database(ensemble)
        check_missing_snapshot(ensemble)
    print("a server without its database has no vote and gets everything back; logs without a snapshot are refused")
    return 0


if __name__ == "__main__":
    sys.exit(main())
