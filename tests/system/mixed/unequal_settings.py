"""Does an ensemble go on while a rolling restart has given one member another setting?

    tests/system/run mixed/unequal_settings.py --zkd target/release/zkd

One member has a higher jute.maxbuffer, as the leader and as a follower, and its client sends a write that the others would
refuse. The others are zkd or Apache. Only zkd can carry such a write. Apache servers
stop following a leader that has logged it. That leader must name the setting, and the ensemble must go on once it is raised.
Then a leader lacks extendedTypesEnabled, and another one lacks reconfigEnabled.
"""
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from support.client import Client, error_code
from support.codes import BAD_ARGUMENTS, TTL
from support.comparisons import assert_equal
from support.ensemble import Ensemble, Member, apache39, zkd
from support.program import argument_parser
from support.request_bodies import create_body
from support.waiting import wait_until

Kind = Callable[..., Any]

HIGH_LIMIT = {"jute.maxbuffer": "4000000"}
LARGE = bytes(3_000_000)
DEPARTURE = "the connection to the leader was lost"
ADVICE = "raise its jute.maxbuffer"
DAY_MS = 86_400_000


def with_settings(kind: Kind, settings: dict[str, str]) -> Kind:
    return lambda extra, **more: kind(extra={**extra, **settings}, **more)


def write_large(member: Member) -> int | None:
    """The error code of a large write; None if it costs the client its connection."""
    try:
        with member.connect() as client:
            code: int = error_code(client.create, "/large", LARGE)
            return code
    except (EOFError, ConnectionError):
        return None


def leader_has_higher_limit_than_zkd(own: Kind) -> str:
    with Ensemble([own, own, with_settings(own, HIGH_LIMIT)]) as ensemble:
        ensemble.make_last_member_lead()
        epoch = ensemble[3].epoch()
        assert_equal("the outcome of the large write", write_large(ensemble[3]), 0)
        ensemble.create_through(ensemble[1], "/small")
        assert_equal("the epoch after the large write", ensemble.wait_for_roles().epoch(), epoch)
        # A member with the lower limit must read its own log.
        ensemble[1].kill()
        ensemble[1].launch()
        ensemble.wait_for_roles()
        assert "/large" in ensemble.assert_same_trees(), "the large znode is gone"
        return "the others carry the write"


def leader_has_higher_limit_than_others(own: Kind, other: Kind) -> str:
    with ThreadPoolExecutor() as pool, Ensemble([other, other, with_settings(own, HIGH_LIMIT)]) as ensemble:
        *others, leader = ensemble
        ensemble.make_last_member_lead()
        ensemble.create_through(leader, "/before")
        # Otherwise the two might elect one of them before they hear from the old leader.
        others[1].kill()
        pool.submit(write_large, leader)
        wait_until(lambda: ADVICE in leader.log_text(), "the leader does not name the setting")
        others[0].kill()
        for member in others:
            member.server.extra.update(HIGH_LIMIT)
            member.launch()
        ensemble.wait_for_roles()
        ensemble.create_through(others[0], "/after")
        assert {"/before", "/after"} <= set(ensemble.assert_same_trees()), "an acknowledged write is gone"
        return "the leader names the setting, and all go on once it is raised"


def follower_has_higher_limit(own: Kind, other: Kind, carries: bool) -> str:
    with Ensemble([with_settings(own, HIGH_LIMIT), other, other]) as ensemble:
        ensemble.make_last_member_lead()
        earlier_departures = ensemble[1].log_text().count(DEPARTURE)
        with ensemble.client(ensemble[1]) as innocent:
            outcome = write_large(ensemble[1])
            assert_equal("the outcome of the large write", outcome, BAD_ARGUMENTS if carries else None)
            ensemble.wait_for_roles()
            if other is apache39:
                # Like an Apache follower, zkd closes all connections when it rejoins the same Apache leader (rule C5).
                with ensemble[1].resume_session(innocent) as resumed:
                    resumed.create("/innocent")
            else:
                innocent.create("/innocent")
        departures = ensemble[1].log_text().count(DEPARTURE) - earlier_departures
        # The write is sent, and sent again once.
        assert departures <= 2, f"the follower has lost its leader {departures} times"
        return f"another client goes on, after {departures} interruptions"


def leader_lacks_ttl(binary: str) -> str:
    with_ttl = with_settings(zkd(binary), {"extendedTypesEnabled": "true"})
    with Ensemble([with_ttl, with_ttl, zkd(binary)]) as ensemble:
        ensemble[3].kill()
        leader = ensemble.wait_for_roles()
        ensemble[3].launch()
        client: Client = ensemble.client(leader)
        client.call("createTTL", create_body("/lease", flags=TTL, ttl_ms=DAY_MS))
        client.close_session()
        ensemble.wait_for_roles()
        ensemble.create_through(ensemble[3], "/seen")
        ensemble.make_last_member_lead()
        assert ensemble.with_client(ensemble[1], lambda client: client.exists("/lease")), "the znode with a TTL is gone"
        assert "set extendedTypesEnabled" in ensemble[3].log_text(), "the leader's log does not name the setting"
        servers = ",".join(f"127.0.0.1:{member.port}" for member in ensemble)
        status = subprocess.run([binary, "status", "--server", servers], capture_output=True, text=True, check=False)
        assert "extendedTypesEnabled" in status.stdout, f"the status does not name the setting:\n{status.stdout}{status.stderr}"
        return "the znode stays, and the log and the status name the setting"


def leader_lacks_reconfig(binary: str) -> str:
    with Ensemble([zkd(binary), zkd(binary), with_settings(zkd(binary), {"reconfigEnabled": "true"})]) as ensemble:
        ensemble[3].server.keeps_config = True
        ensemble.make_last_member_lead()
        ensemble[3].stop()
        ensemble.wait_for_roles()
        ensemble[3].launch()
        ensemble.wait_for_roles()
        ensemble.create_through(ensemble[3], "/after")
        return "a member that has led with it follows"


def main() -> int:
    args = argument_parser(__doc__).parse_args()
    own = zkd(args.zkd)
    others = {"zkd": own, "Apache": apache39}
    for name, other in others.items():
        outcome = leader_has_higher_limit_than_zkd(own) if other is own else leader_has_higher_limit_than_others(own, other)
        print(f"a higher limit at the leader, beside {name}: {outcome}")
        print(f"a higher limit at a follower, beside {name}: {follower_has_higher_limit(own, other, other is own)}")
    print(f"a leader without extendedTypesEnabled: {leader_lacks_ttl(args.zkd)}")
    print(f"a leader without reconfigEnabled: {leader_lacks_reconfig(args.zkd)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
