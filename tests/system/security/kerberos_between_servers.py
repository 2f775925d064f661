"""Do servers log in at each other with Kerberos (quorum.auth.*) as Apache ZooKeeper's do, also in mixed ensembles?

    tests/system/run security/kerberos_between_servers.py --zkd target/release/zkd [--only PART]

    mixed       Apache 3.9 and two zkds: each leads once, and all tickets are required.
    outsiders   A server with the ticket of a user, with a wrong key, or with another realm's ticket stays outside; the log of
                the others says why. With the right keytab it gets in.
    renewal     Tickets expire after seconds. Later the servers still find a new leader, and a ticket cache that kinit
                renews is read again.
    failover    The ensemble forms although the first KDC is silent. A server rejoins after its key has been replaced.

Needs a KDC: Debian's krb5-kdc and krb5-admin-server. Takes about a minute.
"""
import os
import socket
import sys
import tempfile
import time

from support.digest_md5 import LOGIN_CONFIG, login_file
from support.ensemble import Ensemble, apache39, zkd
from support.kdc import Kdc
from support.kerberos_login import keytab_section, section
from support.program import argument_parser, run_parts
from support.waiting import wait_until

# In the tests all servers have one address, which is the host in their names.
SERVER = "zkquorum/127.0.0.1"
REQUIRE = {"quorum.auth.enableSasl": "true", "quorum.auth.learnerRequireSasl": "true",
           "quorum.auth.serverRequireSasl": "true", "quorum.auth.kerberos.servicePrincipal": "zkquorum/_HOST"}
REFUSED = "refused a server: it presented no valid Kerberos ticket"
TICKET_SECONDS = 8


def settings(kdc, learner=None):
    """Settings and login file of a server. `learner` is the section for its own logins, if it is not like the others'."""
    keytab = kdc.path("server.keytab")
    if not os.path.exists(keytab):
        kdc.keytab(SERVER, path=keytab)
    principal = "%s@%s" % (SERVER, kdc.realm)
    login = keytab_section("QuorumServer", keytab, principal) + (learner or keytab_section("QuorumLearner", keytab, principal))
    return {"tickTime": "500", LOGIN_CONFIG: login_file(kdc.directory, login), "java.security.krb5.conf": kdc.config, **REQUIRE}


def check_mixed(binary, kdc):
    """Of two servers with the same data, the one with the larger number leads; otherwise the one with more data."""
    with Ensemble([apache39, zkd(binary), zkd(binary)], extra=settings(kdc)) as ensemble:
        apache, second, third = ensemble
        leaders = [ensemble.wait_for_roles()]
        # As a server that is stopped while it connects.
        socket.create_connection(("127.0.0.1", third.ports[0])).close()
        ensemble.write_through_every_member("/all")
        third.stop()
        ensemble.wait_for_roles([apache, second])
        leaders.append(ensemble.leader())
        ensemble.create_through(apache, "/without-the-third")
        second.stop()
        third.launch()
        leaders.append(ensemble.wait_for_roles([apache, third]))
        second.launch()
        ensemble.wait_for_roles()
        ensemble.write_through_every_member("/again")
        ensemble.assert_no_errors()
        numbers = sorted({leader.number for leader in leaders})
        assert numbers == [1, 2, 3], "expected that each server leads once, the leaders are %s" % numbers
        log = "".join(member.log_text() for member in ensemble)
        failures = [line for line in log.splitlines() if "no valid Kerberos ticket" in line or "cannot log in" in line]
        assert not failures, "no login should fail, but the logs have %s" % failures
    return "Apache 3.9 and zkd accept each other's tickets, whoever leads"


def check_outsiders(binary, kdc):
    other = Kdc(os.path.join(kdc.directory, "other"), realm="OTHER.ORG")
    twin = Kdc(os.path.join(kdc.directory, "twin"))
    try:
        with Ensemble(zkd(binary), extra=settings(kdc)) as ensemble:
            ensemble.wait_for_roles()
            *others, outsider = ensemble
            right = dict(outsider.server.extra)
            user = keytab_section("QuorumLearner", kdc.keytab("bob"), "bob@EXAMPLE.COM")
            for wrong, reason in ((settings(kdc, user), "bob@EXAMPLE.COM is not the name of a server of this ensemble"),
                                  (settings(twin), "the key in the keytab does not decrypt the ticket"),
                                  (settings(other), "OTHER.ORG")):
                outsider.stop()
                known = {member: len(member.log_text()) for member in others}
                outsider.server.extra = {**right, **wrong}
                outsider.launch()

                def refusals():
                    new = "".join(member.log_text()[known[member]:] for member in others)
                    return [line for line in new.splitlines() if REFUSED in line and reason in line]

                wait_until(refusals, lambda: "a server should log that it refuses one because %r, and logs:\n%s" % (
                    reason, others[0].log_text()[known[others[0]]:]))
                ensemble.assert_no_service([outsider], seconds=1)
            outsider.stop()
            outsider.server.extra = right
            outsider.launch()
            ensemble.wait_for_roles()
            ensemble.write_through_every_member("/let-in")
    finally:
        other.stop()
        twin.stop()
    return "a server with another name, key or realm stays outside"


def check_renewal(binary, kdc):
    kdc = Kdc(os.path.join(kdc.directory, "short"), lifetime="%ds" % TICKET_SECONDS)
    try:
        server = settings(kdc)
        with Ensemble(zkd(binary), extra=server) as ensemble:
            ensemble.wait_for_roles()
            # The second server gets its tickets from a cache. Nobody renews that, so it must not wait for the others to start.
            ensemble[2].stop()
            ensemble.wait_for_roles(ensemble.running())
            cache = kdc.log_in(SERVER, kdc.path("server.keytab"))
            learner = section("QuorumLearner", useTicketCache="true", ticketCache=cache, doNotPrompt="true")
            ensemble[2].server.extra.update(settings(kdc, learner))
            ensemble[2].launch()
            first = ensemble.wait_for_roles()
            time.sleep(TICKET_SECONDS + 1)      # All tickets of the first logins have to expire.
            kdc.log_in(SERVER, kdc.path("server.keytab"))
            first.kill()
            ensemble.wait_for_roles(ensemble.running())
            first.launch()
            ensemble.wait_for_roles()
            ensemble.write_through_every_member("/later")
    finally:
        kdc.stop()
    return "servers renew their tickets"


def check_failover(binary: str, kdc: Kdc) -> str:
    kdc = Kdc(os.path.join(kdc.directory, "second"), defaults="udp_preference_limit = 1")
    with kdc, socket.create_server(("127.0.0.1", 0), backlog=64) as silent:
        server = settings(kdc)
        first = "127.0.0.1:%d" % silent.getsockname()[1]
        with open(kdc.config) as config:
            text = config.read().replace("kdc = " + kdc.address, "kdc = %s\nkdc = %s" % (first, kdc.address))
        server["java.security.krb5.conf"] = kdc.write("two-kdcs.conf", text)
        with Ensemble(zkd(binary), extra=server) as ensemble:
            ensemble.wait_for_roles()
            log = "".join(member.log_text() for member in ensemble)
            assert "a KDC does not work" in log and first in log, "the logs should name the silent KDC:\n%s" % log
            # The others connect to the first server, with tickets for a key that it no longer has.
            ensemble[1].kill()
            os.replace(kdc.keytab(SERVER, path=kdc.path("new.keytab")), kdc.path("server.keytab"))
            ensemble[1].launch()
            ensemble.wait_for_roles()
    return "servers get past a silent KDC and a replaced key"


def main():
    args = argument_parser(__doc__, with_parts=True).parse_args()
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory, Kdc(directory) as kdc:
        parts = {"mixed": check_mixed, "outsiders": check_outsiders, "renewal": check_renewal, "failover": check_failover}
        run_parts(parts, args.only, args.zkd, kdc)


if __name__ == "__main__":
    sys.exit(main())
