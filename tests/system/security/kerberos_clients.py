"""Can clients log in with Kerberos exactly as with Apache ZooKeeper 3.9?

    tests/system/run security/kerberos_clients.py --zkd target/release/zkd [--only PART]

    identities  Users and services, also of another realm, log in to zkd and to Apache, under several rules for names.
                Compared are the servers' tokens and the clients' identities.
    refusals    Wrong keys, another service, another realm, a replay, and a wrong clock: zkd refuses them and says why.
    acting      A client cannot choose its identity with an authorization ID.
    keytabs     A keytab that changes is used without a restart.
    settings    Login files and keytabs that cannot work: zkd does not start, and names file and line.
    libraries   Apache's own client logs in, with a keytab and with a ticket cache, and so does kazoo.

Needs a KDC: Debian's krb5-kdc and krb5-admin-server. Takes about half a minute.
"""
import os
import subprocess
import sys
import tempfile
import time

from kazoo.client import KazooClient

from support import servers
from support.client import Client, Refused
from support.codes import AUTH_FAILED
from support.digest_md5 import LOGIN_CONFIG, login_file, send_token
from support.kdc import Kdc
from support.kerberos_login import AUTHENTICATION_ONLY, Ticket, keytab_section, log_in, section
from support.program import argument_parser, run_parts
from support.waiting import PATIENCE_SECONDS, wait_until

SERVICE = "zookeeper/localhost"
PROVIDER = {"authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"}
REMOVE = {"kerberos.removeHostFromPrincipal": "true", "kerberos.removeRealmFromPrincipal": "true"}
CONFIGURATIONS = {
    "defaults": {},
    "rules": {**REMOVE, "security.auth_to_local":
              "RULE:[2:$1;$2](^app;.*$)s/;.*$// RULE:[1:$1@$0](.*@OTHER.ORG)s/(.*)@.*/guest-$1/ RULE:[1:$1](eve)s/e/o/g DEFAULT"},
    "a rule with the realm": {"kerberos.removeRealmFromPrincipal": "true", "security.auth_to_local": "RULE:[1:$1-$0]",
                              "superUser": "bob-EXAMPLE.COM"},
}
# What a client may answer to the server's offer: a security layer, how much it can read, and whom it wants to act as.
CHOICES = {"no layer": AUTHENTICATION_ONLY, "a length": b"\x01\x01\0\0", "another user": AUTHENTICATION_ONLY + b"alice",
           "several layers": b"\x07\0\0\0", "integrity": b"\x02\0\0\0", "encryption": b"\x04\0\xff\0"}


class Realm:
    """Two realms that trust each other, users in both, and the keytab of the service."""

    def __init__(self, directory):
        self.directory = directory
        self.kdc = Kdc(os.path.join(directory, "example"))
        self.other = Kdc(os.path.join(directory, "other"), realm="OTHER.ORG")
        self.kdc.trust(self.other)
        self.keytab = self.kdc.keytab(SERVICE)
        self.caches = {}
        for kdc, name in ((self.kdc, "bob"), (self.kdc, "eve"), (self.kdc, "app/web.example.com"), (self.other, "bob")):
            self.caches["%s@%s" % (name, kdc.realm)] = kdc.log_in(name, kdc.keytab(name))

    def ticket(self, user="bob@EXAMPLE.COM", **options):
        return Ticket(self.kdc, self.caches[user], **options)

    def settings(self, login=None, kdc=None, **more):
        login = login or keytab_section("Server", self.keytab, SERVICE + "@EXAMPLE.COM")
        return {LOGIN_CONFIG: login_file(self.directory, login),
                "java.security.krb5.conf": (kdc or self.kdc).config, **PROVIDER, **more}

    def stop(self):
        self.kdc.stop()
        self.other.stop()


# ---- the parts: each gets the binary and the realm, and returns what it has found out ----

def everybody(port, realm):
    found = {user: log_in(port, realm.ticket(user))[1] for user in realm.caches}
    found["with a proof"] = log_in(port, realm.ticket(mutual=True))[1]
    return found


def choices(port, realm):
    found = {title: log_in(port, realm.ticket(), choice)[1] for title, choice in CHOICES.items()}
    found["an empty token first"] = send_token(Client(port), b"")
    found["no token of Kerberos"] = send_token(Client(port), b"`\x03abc")
    client = Client(port)
    send_token(client, realm.ticket().token)
    found["an answer that is not wrapped"] = send_token(client, AUTHENTICATION_ONLY)
    client, _ = log_in(port, realm.ticket())
    found["a second login"] = send_token(client, realm.ticket().token)
    return found


def check_identities(binary, realm):
    for title, changed in CONFIGURATIONS.items():
        def results(server):
            with server:
                found = everybody(server.port, realm)
                return {**found, **choices(server.port, realm)} if not changed else found

        settings = realm.settings(**changed)
        apache, ours = results(servers.Apache39(extra=settings)), results(servers.Zkd(binary, extra=settings))
        assert len(apache["bob@EXAMPLE.COM"]) == 3, "bob should be able to log in to Apache, and gets %s" % (
            apache["bob@EXAMPLE.COM"],)
        for topic, expected in apache.items():
            assert ours[topic] == expected, "with %s, %s: zkd answers %s, Apache %s" % (title, topic, ours[topic], expected)
    return "users and services of two realms have the same identities as with Apache, under %d configurations" % len(
        CONFIGURATIONS)


def refusal(server, token):
    """Sends the first token of a login, which must be refused; returns the reason that the log names."""
    known = len(server.log_text())
    answer = send_token(Client(server.port), token)
    assert answer == (AUTH_FAILED, None), "expected that the login is refused, got %s" % (answer,)
    return server.log_text()[known:]


def check_refusals(binary, realm):
    def assert_refused(server, token, *reasons):
        log = refusal(server, token)
        assert all(reason in log for reason in reasons), "expected %s in the log, which has:\n%s" % (" and ".join(reasons), log)

    with servers.Zkd(binary, extra=realm.settings()) as server:
        realm.kdc.keytab("zookeeper/elsewhere")
        assert_refused(server, realm.ticket(service="zookeeper@elsewhere").token,
                       "zookeeper/elsewhere@EXAMPLE.COM", "this server is zookeeper/localhost@EXAMPLE.COM")
        # The other realm has a service of the same name.
        realm.other.keytab(SERVICE)
        stranger = Kdc(os.path.join(realm.directory, "stranger"), realm="STRANGER.ORG")
        twin = Kdc(os.path.join(realm.directory, "twin"))
        try:
            for kdc, reason in ((stranger, "STRANGER.ORG"), (twin, "does not decrypt the ticket")):
                kdc.keytab(SERVICE)
                cache = kdc.log_in("bob", kdc.keytab("bob"))
                assert_refused(server, Ticket(kdc, cache).token, reason)
        finally:
            stranger.stop()
            twin.stop()
        ticket = realm.ticket()
        assert log_in(server.port, ticket)[1][1] == (0, None), "bob should be able to log in"
        assert_refused(server, ticket.token, "bob@EXAMPLE.COM has sent a token that was used before")
        assert_refused(server, b"", "no Kerberos ticket")
    strict = realm.kdc.write("strict.conf", open(realm.kdc.config).read().replace(
        "[libdefaults]\n", "[libdefaults]\n    clockskew = 1\n"))
    with servers.Zkd(binary, extra=realm.settings(**{"java.security.krb5.conf": strict})) as server:
        token = realm.ticket().token
        time.sleep(2.1)     # The token has to become older than the server allows.
        assert_refused(server, token, "the clock of bob@EXAMPLE.COM differs by -")
    return "tickets for others, wrong keys, replays and wrong clocks are refused with the reason"


def check_acting_as_another(binary: str, realm: Realm) -> str:
    """No rule gives a user of the other realm a name. Apache up to 3.9.6 then takes the name that the client asks for."""
    as_superuser = AUTHENTICATION_ONLY + b"root"
    with servers.Zkd(binary, extra=realm.settings(superUser="root")) as server:
        for user in ("bob@EXAMPLE.COM", "bob@OTHER.ORG"):
            _, plain = log_in(server.port, realm.ticket(user))
            _, acting = log_in(server.port, realm.ticket(user), as_superuser)
            assert acting == plain and "root" not in str(acting), "%s asks to act as root, and gets %s" % (user, acting)
    return "a client is who its ticket says, whoever it asks to act as"


def check_keytabs(binary, realm):
    """The key of the service is changed, and the new one is exported later."""
    service = "zookeeper/localhost"
    kdc = Kdc(os.path.join(realm.directory, "rotation"))
    try:
        keytab = kdc.keytab(service)
        user = kdc.keytab("bob")
        login = keytab_section("Server", keytab, service + "@EXAMPLE.COM")
        with servers.Zkd(binary, extra=realm.settings(login, kdc)) as server:
            cache = kdc.log_in("bob", user)
            old = Ticket(kdc, cache)
            kdc.administer("change_password", "-randkey", service)
            cache = kdc.log_in("bob", user)
            reason = refusal(server, Ticket(kdc, cache).token)
            assert "needs version 3 of the key" in reason, "the log should name the version of the key, it has:\n%s" % reason
            kdc.keytab(service, path=keytab)
            wait_until(lambda: "its keys are in use" in server.log_text(), "zkd should read the changed keytab")
            cache = kdc.log_in("bob", user)
            for ticket in (Ticket(kdc, cache), old):
                assert log_in(server.port, ticket)[1][1] == (0, None), "tickets for the old and the new key should be valid"
    finally:
        kdc.stop()
    return "a changed keytab is used without a restart"


def check_settings(binary, realm):
    keytab, principal = realm.keytab, SERVICE + "@EXAMPLE.COM"
    for login, changed, reason in (
            (section("Server", useKeyTab="true", keyTab=keytab), {}, ":2: there is no principal; add principal="),
            (section("Server", useKeyTab="true", principal=principal), {}, "krb5.keytab"),
            (keytab_section("Server", "/nowhere/zk.keytab", principal), {}, ":2: cannot read the keytab /nowhere/zk.keytab"),
            (keytab_section("Server", keytab, "zk/localhost"), {}, "has no key for zk/localhost@EXAMPLE.COM (it has keys for " + principal),
            (None, {"security.auth_to_local": "RULE:[1:$2]"}, "not followed by a number from 0 to 1"),
            (None, {"java.security.krb5.conf": "/nowhere/krb5.conf"}, "/nowhere/krb5.conf")):
        server = servers.Zkd(binary, extra=realm.settings(login, **changed))
        server.launch()
        exit_code = server.process.wait(PATIENCE_SECONDS)
        log = server.log_text()
        server.clean()
        assert exit_code != 0 and reason in log, "expected that zkd does not start, and says %r; exit code %d, log:\n%s" % (
            reason, exit_code, log)
    return "zkd does not start with login files and keytabs that cannot work, and says why"


def who_am_i(server, realm, login):
    """What Apache's shell prints after a login with this file."""
    properties = {LOGIN_CONFIG: login_file(realm.directory, login), "java.security.krb5.conf": realm.kdc.config}
    command = ["java", "-XX:TieredStopAtLevel=1", *("-D%s=%s" % pair for pair in properties.items()), "-cp",
               servers.Apache39.class_path(), "org.apache.zookeeper.ZooKeeperMain", "-server", "localhost:%d" % server.port,
               "whoami"]
    return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          timeout=PATIENCE_SECONDS, check=False).stdout


def check_libraries(binary, realm):
    kdc, cache = realm.kdc, realm.caches["bob@EXAMPLE.COM"]
    with servers.Zkd(binary, extra=realm.settings(sessionRequireClientSASLAuth="true")) as server:
        for title, login in {
                "a keytab": keytab_section("Client", kdc.path("eve.keytab"), "eve@EXAMPLE.COM"),
                "a ticket cache": section("Client", useTicketCache="true", ticketCache=cache, doNotPrompt="true")}.items():
            user = "eve@EXAMPLE.COM" if title == "a keytab" else "bob@EXAMPLE.COM"
            printed = who_am_i(server, realm, login)
            assert "sasl: " + user in printed, "Apache's client should log in with %s, it prints:\n%s" % (title, printed)
        os.environ.update(KRB5_CONFIG=kdc.config, KRB5CCNAME="FILE:" + cache)
        client = KazooClient("localhost:%d" % server.port, sasl_options={"mechanism": "GSSAPI", "service": "zookeeper"})
        client.start(PATIENCE_SECONDS)
        client.create("/of-bob", acl=None)
        client.stop()
        client.close()
        with Client(server.port) as anonymous:
            try:
                anonymous.get("/of-bob")
                raise AssertionError("a client without a login can read")
            except Refused:
                pass
    return "Apache's client and kazoo log in"


def main():
    args = argument_parser(__doc__, with_parts=True).parse_args()
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        realm = Realm(directory)
        try:
            run_parts({"identities": check_identities, "refusals": check_refusals, "acting": check_acting_as_another,
                       "keytabs": check_keytabs, "settings": check_settings, "libraries": check_libraries}, args.only, args.zkd, realm)
        finally:
            realm.stop()


if __name__ == "__main__":
    sys.exit(main())
