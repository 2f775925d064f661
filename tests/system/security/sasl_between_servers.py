"""Do servers show each other passwords (quorum.auth.*) as Apache ZooKeeper's do, also in mixed ensembles?

    tests/system/run security/sasl_between_servers.py --zkd target/release/zkd [--only PART]

    zkd, mixed                    All servers have the right password, also an observer, and two of them lead in turn.
    outsiders, apache_outsider    A server with a wrong password, or with none, stays outside; with the right one it gets in.
    roll_out, mixed_roll_out      An ensemble without passwords gets them server by server.
    with_tls                      Passwords inside TLS.
    unknown_authority             A wrong certificate is reported as such, and not as a wrong password.

Needs root. Takes about three minutes.
"""
import re
import socket
import sys
import tempfile

from support.certificates import Authority
from support.digest_md5 import LOGIN_CONFIG, login_file, option, section
from support.ensemble import Ensemble, apache38, apache39, zkd
from support.named_hosts import enter_network
from support.program import argument_parser, run_parts
from support.tls_ensemble import MemberCertificates, TlsEnsemble
from support.waiting import wait_until

# The three steps in which an ensemble gets passwords: ask for them, show them, require them.
ASK = {"quorum.auth.enableSasl": "true"}
SHOW = {**ASK, "quorum.auth.learnerRequireSasl": "true"}
REQUIRE = {**SHOW, "quorum.auth.serverRequireSasl": "true"}
# The beginning of a learner's first packet, which a server must not read before it has seen a password.
LEARNER_PACKET = bytes.fromhex("0000000b00000000")
REFUSAL = re.compile("presented no valid password|Failed to authenticate using SASL")


def password_file(password="mypassword", shown_password=None):
    """A server's file: the password that it expects of others, and the one that it shows them."""
    return section("QuorumServer", option("user_test", password)) + section(
        "QuorumLearner", option("username", "test"), option("password", shown_password or password))


def settings(directory, step, **passwords):
    return {"tickTime": "500", LOGIN_CONFIG: login_file(directory, password_file(**passwords)), "fips-mode": "false", **step}


def requires_password(port):
    """Whether the server closes this connection to its quorum port, which shows no password."""
    with socket.create_connection(("127.0.0.1", port), 5) as s:
        s.sendall(LEARNER_PACKET)
        try:
            return s.recv(4096) == b""
        except TimeoutError:
            return False
        except OSError:
            return True


def assert_requires_password(leader):
    assert requires_password(leader.ports[0]), "server %d, %s, accepts a learner without a password" % (
        leader.number, leader.server.name)


def check_ensemble(kinds, directory):
    """The last server observes."""
    with Ensemble(kinds, extra=settings(directory, REQUIRE), observers=1) as ensemble:
        return "servers with the right password work together, led by %s" % ensemble.check_two_leaders(assert_requires_password)


def check_outsider(kinds, directory):
    """The last server has another password, or none."""
    with Ensemble(kinds, extra=settings(directory, REQUIRE)) as ensemble:
        ensemble.wait_for_roles()
        *others, outsider = ensemble

        def refusals():
            return sum(len(REFUSAL.findall(member.log_text())) for member in others)

        right = dict(outsider.server.extra)
        for title, wrong in {
                "another password": settings(directory, REQUIRE, password="mypassword", shown_password="another"),
                "no password": {key: "false" for key in REQUIRE}}.items():
            outsider.stop()
            before = refusals()
            outsider.server.extra = {**right, **wrong}
            outsider.launch()
            wait_until(lambda: refusals() > before + 1, "no server logs that it refuses one with " + title)
            ensemble.assert_no_service([outsider])
            ensemble.wait_for_roles(others)
        outsider.stop()
        outsider.server.extra = right
        outsider.launch()
        ensemble.wait_for_roles()
        ensemble.write_through_every_member("/let-in")
    return "%s with a wrong password or none stays outside" % outsider.server.name


def check_roll_out(kinds, directory):
    with Ensemble(kinds, extra={"tickTime": "500"}) as ensemble:
        ensemble.roll_out([settings(directory, step) for step in (ASK, SHOW, REQUIRE)])
        assert_requires_password(ensemble.wait_for_roles())
        return "passwords are introduced server by server: %s" % ", ".join(member.server.name for member in ensemble)


def check_with_tls(binary, directory):
    certificates = MemberCertificates(Authority(directory), as_jks=True)
    with TlsEnsemble([zkd(binary), apache39, zkd(binary)], certificates.settings, extra=settings(directory, REQUIRE)) as ensemble:
        ensemble.wait_for_roles()
        ensemble.write_through_every_member("/with-tls")
        ensemble.assert_no_errors()
    return "passwords work inside TLS"


def check_unknown_authority(binary, directory):
    """The last server has a certificate of an authority that the others do not trust."""
    known = MemberCertificates(Authority(directory))
    unknown = MemberCertificates(Authority(directory, "stranger"))
    with TlsEnsemble(zkd(binary), known.settings, extra=settings(directory, REQUIRE)) as ensemble:
        ensemble.wait_for_roles()
        *others, last = ensemble
        last.stop()
        last.server.extra["ssl.quorum.keyStore.location"] = unknown.key_store(last.number)
        log_lengths = {member.number: len(member.log_text()) for member in ensemble}
        last.launch()

        def new_log(member):
            return member.log_text()[log_lengths[member.number]:]

        wait_until(lambda: "another server has refused this server's certificate" in new_log(last),
                   lambda: "the server with the wrong certificate should say so in its log, which has:\n%s" % new_log(last))
        wait_until(lambda: any("any authority in this server's ssl.quorum.trustStore" in new_log(other) for other in others),
                   lambda: "another server should name the trust store in its log, server 1 logs:\n%s" % new_log(others[0]))
        for member in ensemble:
            assert "password" not in new_log(member), "server %d should not speak of a password, it logs:\n%s" % (
                member.number, new_log(member))
    return "a certificate of an unknown authority is reported as such"


def main():
    args = argument_parser(__doc__, with_parts=True).parse_args()
    enter_network(3)
    ours = zkd(args.zkd)
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        parts = {"zkd": lambda: check_ensemble([ours] * 4, directory),
                 "mixed": lambda: check_ensemble([apache38, ours, apache39, ours], directory),
                 "outsiders": lambda: check_outsider([ours, apache39, ours], directory),
                 "apache_outsider": lambda: check_outsider([ours, ours, apache39], directory),
                 "roll_out": lambda: check_roll_out([ours] * 3, directory),
                 "mixed_roll_out": lambda: check_roll_out([apache38, ours, apache39], directory),
                 "with_tls": lambda: check_with_tls(args.zkd, directory),
                 "unknown_authority": lambda: check_unknown_authority(args.zkd, directory)}
        run_parts(parts, args.only)
    return 0


if __name__ == "__main__":
    sys.exit(main())
