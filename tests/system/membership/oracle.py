"""Does one of two servers serve alone if its oracle says so, beside a zkd and beside an Apache server?

    tests/system/run membership/oracle.py --zkd target/release/zkd

Each server is killed in turn, and the oracle allows the other one to go on. That one takes a write. The first comes back, must
follow, and must get the write. A server that the oracle does not allow must not serve. Takes about 30 seconds.
"""
import os
import sys

from support.ensemble import Ensemble, apache39, zkd
from support.program import argument_parser
from support.servers import APACHES_PASSWORDS

# Apache asks its oracle when a wait for votes ends, and these waits double.
SETTINGS = {"tickTime": "500", "fastleader.maxNotificationInterval": "1000", **APACHES_PASSWORDS}


def answer(member, text):
    file = member.server.extra["oraclePath"]
    with open(file + ".new", "w") as f:
        f.write(text + "\n")
    os.replace(file + ".new", file)


def fail_over(ensemble, lost, path, is_allowed_before):
    survivor = next(member for member in ensemble if member is not lost)
    if is_allowed_before:
        answer(survivor, "1")
        lost.kill()
    else:
        lost.kill()
        ensemble.wait_for_no_service()
        ensemble.assert_no_service([survivor], seconds=1)
        answer(survivor, "1")
    ensemble.wait_for_roles()
    ensemble.create_through(survivor, path)
    lost.launch()
    assert ensemble.wait_for_roles() is survivor, "expected that server %d still leads" % survivor.number
    answer(survivor, "0")
    ensemble.create_through(lost, path + "/together")


def check(kinds):
    ensemble = Ensemble(kinds, extra=SETTINGS)
    for member in ensemble:
        member.server.extra["oraclePath"] = os.path.join(member.server.work, "oracle")
        answer(member, "0")
    with ensemble:
        paths = set()
        for turn in range(2):
            fail_over(ensemble, ensemble.wait_for_roles(), "/without-leader-%d" % turn, is_allowed_before=False)
            fail_over(ensemble, ensemble.followers()[0], "/without-follower-%d" % turn, is_allowed_before=True)
            paths |= {"/without-leader-%d/together" % turn, "/without-follower-%d/together" % turn}
        missing = paths - set(ensemble.assert_same_trees())
        assert not missing, "these writes are lost: %s" % missing
        ensemble.assert_no_errors()


def main():
    ours = zkd(argument_parser(__doc__).parse_args().zkd)
    check([ours, ours])
    check([ours, apache39])
    print("each of two servers serves alone when its oracle allows it, and the other one follows when it is back")
    return 0


if __name__ == "__main__":
    sys.exit(main())
