"""SASL with DIGEST-MD5 for tests: clients that log in with right and wrong responses, and the files that hold
passwords."""
import hashlib
import os
import re
import tempfile

from support.client import Client, Refused, zkwire

CNONCE = b"OA6MHXh6VqTrRk"
LOGIN_MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule"
# The setting that names the file with the passwords.
LOGIN_CONFIG = "java.security.auth.login.config"


def section(name, *options):
    """One section of a JAAS file. `options` are texts as option() makes them."""
    return "%s {\n  %s required\n  %s;\n};\n" % (name, LOGIN_MODULE, "\n  ".join(options))


def option(name, value):
    return '"%s"="%s"' % (name, value.replace("\\", "\\\\").replace('"', '\\"'))


def login_file(directory, text):
    """Writes a JAAS file with this text; returns its path."""
    with tempfile.NamedTemporaryFile("w", suffix=".jaas", dir=directory, delete=False) as f:
        f.write(text)
    os.chmod(f.name, 0o600)
    return f.name


def md5(data):
    return hashlib.md5(data).digest()


def md5_hex(data):
    return md5(data).hex().encode()


def latin_1_or_utf_8(text):
    """RFC 2831 hashes names and passwords in ISO 8859-1 if that has all their characters."""
    try:
        return text.encode("latin-1")
    except UnicodeEncodeError:
        return text.encode()


def quoted(data):
    return b'"' + data.replace(b"\\", b"\\\\").replace(b'"', b'\\"') + b'"'


def respond(challenge, user, password, uri=b"zookeeper/zk-sasl-md5", realm=b"zk-sasl-md5", authzid=None, **changed):
    """Answers the server's challenge. Returns the response and what the server must answer if it accepts that.

    `changed` replaces directives of the response, or leaves them out if they are None. In their names, _ stands for -.
    """
    nonce = challenge.split(b'nonce="')[1].split(b'"')[0]
    a1 = (md5(latin_1_or_utf_8(user) + b":" + realm + b":" + latin_1_or_utf_8(password)) + b":" + nonce + b":" + CNONCE)
    if authzid is not None:
        a1 += b":" + authzid.encode()

    def value(method):
        return md5_hex(md5_hex(a1) + b":" + nonce + b":00000001:" + CNONCE + b":auth:" + md5_hex(method + b":" + uri))

    directives = {"charset": b"utf-8", "username": quoted(user.encode()), "realm": quoted(realm), "nonce": quoted(nonce),
                  "nc": b"00000001", "cnonce": quoted(CNONCE), "digest-uri": quoted(uri), "maxbuf": b"65536",
                  "response": value(b"AUTHENTICATE"), "qop": b"auth"}
    if authzid is not None:
        directives["authzid"] = quoted(authzid.encode())
    directives.update({name.replace("_", "-"): directive for name, directive in changed.items()})
    response = b",".join(name.encode() + b"=" + directive for name, directive in directives.items() if directive is not None)
    return response, b"rspauth=" + value(b"")


CHALLENGE = re.compile(rb'realm="zk-sasl-md5",nonce="[A-Za-z0-9+/]{40}",charset=utf-8,algorithm=md5-sess')


def send_token(client, data):
    """Sends a SASL token; returns (error, the server's token), or "closed"."""
    client.send("sasl", zkwire.buf(data))
    try:
        _, zxid, error, body = client.receive()
    except (EOFError, OSError):
        return "closed"
    assert zxid == 0, "expected zxid 0 in the answer to a SASL token, got %#x" % zxid
    return error, zkwire.Decoder(body).buffer()


def identities(client):
    """Who the client is for the server: (scheme, id) pairs, an error code, or "closed"."""
    try:
        return client.who_am_i()
    except Refused as refused:
        return refused.code
    except (EOFError, OSError):
        return "closed"


def connect_for_login(port):
    """Returns a new client and the server's challenge."""
    client = Client(port)
    error, challenge = send_token(client, b"")
    assert error == 0 and CHALLENGE.fullmatch(challenge), "expected a challenge for DIGEST-MD5, got error %d and %r" % (
        error, challenge)
    return client, challenge


def login(port, user, password, edit=lambda response: response, **changed):
    """Logs in as this user. `edit` and `changed` (see `respond`) make a wrong response.

    Returns the client and (answer, identities). The answer is "accepted", or what send_token returns.
    """
    client, challenge = connect_for_login(port)
    response, expected = respond(challenge, user, password, **changed)
    answer = send_token(client, edit(response))
    return client, ("accepted" if answer == (0, expected) else answer, identities(client))
