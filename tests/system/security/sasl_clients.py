"""Can clients log in by SASL (DIGEST-MD5) exactly as with Apache ZooKeeper 3.9?

    tests/system/run security/sasl_clients.py --zkd target/release/zkd [--only login|files|audit|libraries]

    login       The same clients log in to zkd, Apache 3.9 and 3.8, with right, wrong and odd responses, under many
                configurations. Compared are the answers, the clients' identities, and what ACLs of the scheme sasl allow them.
    files       Files with passwords, valid or not: zkd must start or fail as Apache does, and know the same users.
    audit       The audit log must name the same users.
    libraries   kazoo and Apache's own client log in.

Takes about two minutes.
"""
import os
import re
import subprocess
import sys
import tempfile

from kazoo.client import KazooClient
from kazoo.exceptions import AuthFailedError

from support import digest_md5, servers
from support.audit_lines import AUDIT_SETTINGS, Apache39WithAudit, audit_lines
from support.client import Client, error_code, zkwire
from support.codes import AUTH_FAILED
from support.digest_md5 import (LOGIN_CONFIG, LOGIN_MODULE, connect_for_login, identities, login_file, option, respond,
                                section, send_token)
from support.ensemble import apache38, apache39, zkd
from support.program import argument_parser, run_parts
from support.waiting import PATIENCE_SECONDS, wait_until

ALL = 31
PROVIDER = {"authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"}
# In FIPS mode, Apache 3.9.6 does not offer DIGEST-MD5.
NO_FIPS = {"fips-mode": "false"}
PASSWORDS = {"bob": "bobsecret", "super": "adminsecret", "a b": 'x"y\\z', "a/h": "h", "bob@R": "r", "käthe": "grün",
             "日本": "日", "empty": ""}
# Ids in ACLs of the scheme sasl, valid or not.
ACL_IDS = ["bob", "", "a/b@c", "a@b@c", "a/b/c@d", "a/b", "x@", "@", "/@", "@a/b", "a\nb"]


def users(name="Server"):
    """A section of the servers' file with all users."""
    return section(name, *(option("user_" + user, password) for user, password in PASSWORDS.items()))


def login(port, user, password=None, **changed):
    """digest_md5.login with the user's right password, unless told otherwise."""
    return digest_md5.login(port, user, PASSWORDS[user] if password is None else password, **changed)


# ---- what is compared on each server: functions that take the port and return {topic: result} ----

def responses(port):
    """Right, wrong and odd responses to the server's challenge."""
    found = {user: login(port, user)[1] for user in PASSWORDS}
    found["wrong password"], found["unknown user"] = login(port, "bob", "no")[1], login(port, "nobody", "bobsecret")[1]
    found["authzid"] = [login(port, "bob", authzid=one)[1] for one in ("bob", "alice", "")]
    for title, changed in {
            "charset": {"charset": b"iso-8859-1"}, "no charset": {"charset": None}, "nc": {"nc": b"00000002"},
            "no nc": {"nc": None}, "integrity": {"qop": b"auth-int"}, "no qop": {"qop": None}, "no realm": {"realm": b""},
            "no cnonce": {"cnonce": None}, "nonce": {"nonce": b'"x"'}, "no uri": {"digest_uri": None},
            "uri": {"uri": b"zookeeper/other"}, "uri with capitals": {"uri": b"ZooKeeper/ZK-sasl-md5"},
            "no username": {"username": None}, "username twice": {"Username": b'"bob"'},
            "unknown directive": {"stale": b"true"}, "digits with capitals": {"response": b"A" * 32}}.items():
        found[title] = login(port, "bob", **changed)[1]
    for title, edit in {
            "blanks": lambda text: b"  , ," + text.replace(b",", b" ,\r\n\t") + b" ",
            "no commas": lambda text: text.replace(b",", b" "),
            "blanks around =": lambda text: text.replace(b"=", b" = ", 1),
            "a name without =": lambda text: text + b",x", "a name without a value": lambda text: text + b",x=",
            "an open quote": lambda text: text + b',x="y', "a value without a name": lambda text: text + b",=x",
            "escaped letters": lambda text: text.replace(b'"bob"', b'"\\b\\o\\b"'),
            "no quotes": lambda text: text.replace(b'"bob"', b"bob"),
            "4096 bytes": lambda text: text + b",x=" + b"y" * (4096 - len(text) - 3),
            "4097 bytes": lambda text: text + b",x=" + b"y" * (4097 - len(text) - 3),
            "nothing": lambda text: b"", "garbage": lambda text: b"\0\xff\xfe"}.items():
        found[title] = login(port, "bob", edit=edit)[1]
    client, challenge = connect_for_login(port)
    found["a response twice"] = [send_token(client, respond(challenge, "bob", "bobsecret")[0])[0], send_token(client, b""),
                                 identities(client)]
    client, challenge = connect_for_login(port)
    found["a right response after a wrong one"] = [send_token(client, b"x" * 5000),
                                                   send_token(client, respond(challenge, "bob", "bobsecret")[0])[:1]]
    client = Client(port)
    found["a null token first"] = [send_token(client, None), identities(client)]
    client = Client(port)
    found["a response before the challenge"] = send_token(client, b"abc")[0]
    client = Client(port)
    found["an auth packet with the scheme sasl"] = [error_code(client.auth, b"bob", "sasl"), identities(client)]
    return found


def acls(port):
    """Which ids an ACL may have, and whom such ACLs allow to read."""
    anonymous = Client(port)
    found = {"ids": [error_code(anonymous.create, "/id-%d" % at, acl=[(ALL, "sasl", one)]) for at, one in enumerate(ACL_IDS)]}
    found["a null id"] = error_code(anonymous.create, "/null", acl=[(ALL, "sasl", None)])
    clients = {user: login(port, user)[0] for user in ("bob", "super", "a/h", "bob@R")}
    for path, entry in (("/bob", ("sasl", "bob")), ("/any", ("sasl", "anybody")), ("/digest", ("digest", "a:b"))):
        error_code(anonymous.create, path, acl=[(ALL, *entry)])
    found["create with the scheme auth"] = error_code(clients["a/h"].create, "/mine", acl=[(ALL, "auth", "")])
    if found["create with the scheme auth"] == 0:
        found["its ACL"] = clients["a/h"].acl("/mine")
    for path in ("/bob", "/any", "/digest", "/mine"):
        found["read " + path] = {user: error_code(client.get, path)
                                 for user, client in (*clients.items(), ("anonymous", anonymous))}
    return found


def some_logins(port):
    found = {"users": [login(port, user)[1] for user in PASSWORDS], "wrong password": login(port, "bob", "no")[1],
             "unknown user": login(port, "nobody", "")[1], "malformed": login(port, "bob", edit=lambda text: b"x=")[1],
             "anonymous read": error_code(Client(port).get, "/")}
    client, challenge = connect_for_login(port)
    found["a right response after a wrong one"] = [
        send_token(client, b"no"), send_token(client, respond(challenge, "bob", "bobsecret")[0]), identities(client)]
    return found


def super_passwords(port):
    return {password: login(port, "super", password)[1] for password in ("adminsecret", "property")}


def ensemble_names(port):
    """Clients that name the ensemble that they want, by the scheme ensemble."""
    found = {}
    for name in (None, b"", b"a", b"b", b" b", b"c", b"a,b"):
        client = Client(port)
        client.send("auth", zkwire.i32(0) + zkwire.ustr("ensemble") + zkwire.buf(name))
        try:
            found[str(name)] = client.receive()[:3], identities(client)
        except (EOFError, OSError):
            found[str(name)] = "closed"
    client = Client(port)
    found["in an ACL"] = [error_code(client.create, "/ensemble", acl=[(ALL, "ensemble", one)]) for one in ("a", "")]
    metrics = servers.mntr(port)
    found["metrics"] = sorted(item for item in metrics.items() if re.match("ensemble_auth_|auth_failed_count", item[0]))
    return found


ENSEMBLE_PROVIDER = {"authProvider.1": "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider"}
# {title: (settings, what is compared with them)}
CONFIGURATIONS = {
    "no provider": ({}, [responses, acls]),
    "SASL provider": (PROVIDER, [responses, acls]),
    "letAnySaslUserDoX": ({**PROVIDER, "letAnySaslUserDoX": "anybody"}, [acls]),
    "super users": ({**PROVIDER, "superUser": "bob", "superUser.x.y": "a b", "superUser1": "super"}, [some_logins, acls]),
    "sessionRequireClientSASLAuth": ({**PROVIDER, "sessionRequireClientSASLAuth": "true", "allowSaslFailedClients": "true"},
                                     [some_logins]),
    "enforced digest or sasl": ({**PROVIDER, "enforce.auth.enabled": "true", "enforce.auth.schemes": "digest,sasl"},
                                [some_logins]),
    "enforced digest": ({**PROVIDER, "enforce.auth.enabled": "true", "enforce.auth.schemes": "digest"}, [some_logins]),
    "allowSaslFailedClients": ({**PROVIDER, "allowSaslFailedClients": "true"}, [some_logins]),
    "superPassword": ({**PROVIDER, "SASLAuthenticationProvider.superPassword": "property"}, [super_passwords]),
    "any ensemble": (ENSEMBLE_PROVIDER, [ensemble_names]),
    "named ensembles": ({**ENSEMBLE_PROVIDER, "ensembleAuthName": "a, b"}, [ensemble_names]),
    "ensemble with an empty name": ({**ENSEMBLE_PROVIDER, "ensembleAuthName": ""}, [ensemble_names]),
}


def check_login(binary, directory):
    file, topics = login_file(directory, users()), 0
    for title, (settings, comparisons) in CONFIGURATIONS.items():
        results = []
        for kind in (zkd(binary), apache39, apache38):
            with kind(extra={LOGIN_CONFIG: file, **NO_FIPS, **settings}) as server:
                results.append({compared.__name__: compared(server.port) for compared in comparisons})
        ours, of_39, of_38 = results
        for name, by_topic in of_39.items():
            for topic, expected in by_topic.items():
                found = ours[name][topic]
                assert found == expected, "%s, %s, %s: expected %s as on Apache 3.9, zkd answers %s" % (
                    title, name, topic, expected, found)
                topics += 1
        if "responses" in of_38:
            # 3.8.0 accepts an unknown user with the password of whoever has logged in before.
            of_unknown_user = [results["responses"].pop("unknown user")[0] for results in (of_38, of_39)]
            assert of_unknown_user == ["accepted", (AUTH_FAILED, None)], (
                "Apache 3.8 and 3.9 do not answer an unknown user as expected: %s" % of_unknown_user)
        assert of_38 == of_39, "%s: Apache 3.8 answers %s\nand 3.9 %s" % (title, of_38, of_39)
    return "%d answers to clients are the same as Apache's" % topics


# {title: (text of the file, more settings)}
PASSWORD_FILES = {
    "no section": (section("Client", 'username="x"', 'password="y"'), {}),
    "empty section": ("Server { };", {}),
    "section named by sasl.serverconfig": (users("Foo"), {"sasl.serverconfig": "Foo"}),
    "missing section named by sasl.serverconfig": (users(), {"sasl.serverconfig": "Foo"}),
    "no users": (section("Server", ""), {}),
    "two modules": ('Server { %s required user_x="1"; %s OPTIONAL user_bob="bobsecret"; };' % (LOGIN_MODULE, LOGIN_MODULE), {}),
    "a user twice": (section("Server", 'user_bob="x"', 'user_bob="bobsecret"'), {}),
    "comments": ("// a\n/* Server\n */ Server { / b\n %s required user_bob=bobsecret // }\n;};" % LOGIN_MODULE, {}),
    "escapes": (section("Server", r'user_bob="bob\163ec\ret"'), {}),
    "everything quoted": ('"Server" { "%s" "required" "user_bob"="bobsecret"; };' % LOGIN_MODULE, {}),
    "a number": (section("Server", "user_bob=12"), {}),
    "no end": (users().rstrip(";\n"), {}),
    "a section twice": (users() + users(), {}),
    "no flag": ('Server { %s user_bob="bobsecret"; };' % LOGIN_MODULE, {}),
    "a comment with #": ("# users\n" + users(), {}),
    "a missing system property": (section("Server", 'user_bob="${no.such.property}"'), {}),
    "unknown module": ("Server { com.example.Mine required; };", {}),
    "Kerberos": ("Server { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true; };", {}),
    "no file": (None, {}),
    "SASL required, no provider": (users(), {"sessionRequireClientSASLAuth": "true"}),
    "SASL enforced, no provider": (users(), {"enforce.auth.enabled": "true", "enforce.auth.schemes": "sasl"}),
}
ALL_OUTCOMES = {"knows bob", "does not know bob", "does not start", "offers no SASL (error 0)"}


def outcome_of_file(kind, directory, text, settings):
    """What a server of this kind does with such a file."""
    file = os.path.join(directory, "no-such-file") if text is None else login_file(directory, text)
    server = kind(extra={LOGIN_CONFIG: file, **NO_FIPS, **settings})
    try:
        server.start()
    except RuntimeError:
        assert server.process.returncode not in (0, None), "%s should serve or fail, and does neither:\n%s" % (
            server.name, server.log_text())
        return "does not start"
    else:
        client = Client(server.port)
        error, challenge = send_token(client, b"")
        if challenge is None:
            return "offers no SASL (error %d)" % error
        response, expected = respond(challenge, "bob", "bobsecret")
        return "knows bob" if send_token(client, response) == (0, expected) else "does not know bob"
    finally:
        server.stop()
        server.clean()


def check_files(binary, directory):
    outcomes = set()
    for title, (text, settings) in PASSWORD_FILES.items():
        found, expected = (outcome_of_file(kind, directory, text, settings) for kind in (zkd(binary), apache39))
        assert found == expected, "a file with passwords (%s): Apache %s, zkd %s" % (title, expected, found)
        outcomes.add(found)
    assert outcomes == ALL_OUTCOMES, "the test is wrong: expected the outcomes %s, there were only %s" % (ALL_OUTCOMES, outcomes)
    return "%d files with passwords have the same effect as on Apache" % len(PASSWORD_FILES)


def check_audit(binary, directory):
    """Without a provider a client that has logged in is audited by its address alone, with one by its name, too."""
    logs = []
    for kind in (zkd(binary), Apache39WithAudit):
        settings = {LOGIN_CONFIG: login_file(directory, users()), **NO_FIPS, **AUDIT_SETTINGS, "extendedTypesEnabled": "true"}
        for provider in ({}, PROVIDER):
            with kind(extra={**settings, **provider}) as server:
                client, _ = login(server.port, "bob")
                client.create("/mine")
                wait_until(lambda: "/mine" in server.log_text(), "%s does not audit a create" % server.name)
                logs.append([line for _, line in audit_lines(server, [client.session]) if "/mine" in line])
    assert logs[:2] == logs[2:], "the audit log without and with a provider: Apache has %s, zkd has %s" % (logs[2:], logs[:2])
    for log, expected in zip(logs, ("user=127.0.0.1\t", "user=127.0.0.1,bob\t")):
        assert expected in log[0], "expected %r in the audit log, found %s" % (expected, log[0])
    return "the audit log names the same users as Apache's"


def kazoo_reads(port, user, password):
    """The data of /bob, or "failed"."""
    client = KazooClient("127.0.0.1:%d" % port, timeout=10, sasl_options={
        "mechanism": "DIGEST-MD5", "username": user, "password": password})
    try:
        client.start(timeout=PATIENCE_SECONDS)
        return client.get("/bob")[0]
    except AuthFailedError:
        return "failed"
    finally:
        client.stop()
        client.close()


def java_identities(port, directory, user, password):
    """What whoami of Apache's own shell prints about SASL, or "failed"."""
    file = login_file(directory, section("Client", option("username", user), option("password", password)))
    command = ["java", *servers.QUICK_START, "-D%s=%s" % (LOGIN_CONFIG, file), "-Dzookeeper.fips-mode=false",
               "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", servers.Apache39.class_path(),
               "org.apache.zookeeper.ZooKeeperMain", "-server", "127.0.0.1:%d" % port, "whoami"]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          timeout=PATIENCE_SECONDS, check=False)
    found = re.findall(r"^(sasl|super): ?(.*)$", done.stdout, re.M)
    has_failed = "AuthFailed" in done.stdout or "AUTH_FAILED" in done.stdout
    return sorted(found) if found else "failed" if has_failed else done.stdout


def check_libraries(binary, directory):
    """Both clients also check that the server knows the password."""
    results = []
    for kind in (zkd(binary), apache39):
        settings = {LOGIN_CONFIG: login_file(directory, users()), **NO_FIPS, **PROVIDER, "superUser": "super"}
        with kind(extra=settings) as server:
            with Client(server.port) as client:
                client.create("/bob", b"for bob", acl=[(ALL, "sasl", "bob")])
            results.append([kazoo_reads(server.port, "bob", "bobsecret"), kazoo_reads(server.port, "bob", "no"),
                            java_identities(server.port, directory, "bob", "bobsecret"),
                            java_identities(server.port, directory, "super", "adminsecret"),
                            java_identities(server.port, directory, "bob", "no")])
    ours, apaches = results
    assert ours == apaches, "kazoo and Apache's client: expected %s as on Apache, got %s" % (apaches, ours)
    expected = [b"for bob", "failed", [("sasl", "bob")], [("sasl", "super"), ("super", "")]]
    assert ours[:4] == expected, "kazoo and Apache's client: expected %s, got %s" % (expected, ours)
    return "kazoo and Apache's own client log in"


PARTS = {"login": check_login, "files": check_files, "audit": check_audit, "libraries": check_libraries}


def main():
    args = argument_parser(__doc__, with_parts=True).parse_args()
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        run_parts(PARTS, args.only, args.zkd, directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
