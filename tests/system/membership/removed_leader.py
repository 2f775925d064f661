"""Do members with new server lines follow a leader that these lines have removed, until it stops?

    tests/system/run membership/removed_leader.py --zkd target/release/zkd

Four voters and an observer lose the voter that leads. One member after the other restarts with the new lines; two of them
have lost their data, and so know nothing of the old lines. This runs with and without observerMasterPort. Takes about 10
seconds.
"""
import sys
from pathlib import Path

from membership.observer_masters import EnsembleWithAddresses
from support.ensemble import zkd
from support.ports import reserve_port
from support.program import argument_parser


def restart_without(ensemble, member, leader, keeps_data=True):
    member.stop()
    member.server.extra.pop("server.%d" % leader.number, None)
    if not keeps_data:
        member.delete_database()
    member.launch()
    found = ensemble.wait_for_roles()
    assert found is leader, "expected that server %d still leads, server %d does" % (leader.number, found.number)


def check(kind, settings):
    with EnsembleWithAddresses(kind, size=5, extra={"tickTime": "500", **settings}, observers=1) as ensemble:
        leader = ensemble.wait_for_roles()
        followers, observer = ensemble.followers(), ensemble[5]
        ensemble.create_through(leader, "/before")
        for member in (*followers, observer):
            restart_without(ensemble, member, leader)
        for member in (followers[0], observer):
            restart_without(ensemble, member, leader, keeps_data=False)
            ensemble.create_through(member, "/through-%d" % member.number)
            record = Path(member.server.data_dir, "version-2", "ensembleRecord").read_text()
            assert "server.%d=" % leader.number in record, "server %d has not noted the leader's lines:\n%s" % (
                member.number, record)
        leader.stop()
        ensemble.wait_for_roles()
        for member in ensemble.running():
            children = ensemble.with_client(member, lambda client: client.children("/"))
            assert {"before", "through-%d" % followers[0].number, "through-5"} <= set(children), children
        ensemble.assert_no_errors()


def main():
    args = argument_parser(__doc__).parse_args()
    check(zkd(args.zkd), {})
    check(zkd(args.zkd), {"observerMasterPort": str(reserve_port())})
    print("members with new server lines follow a leader that these lines have removed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
