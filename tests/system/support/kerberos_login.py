"""SASL with GSSAPI for tests: clients that log in with tickets, step by step, and the login files of servers."""
import base64
import os

import kerberos

from support.client import Client
from support.digest_md5 import identities, send_token

LOGIN_MODULE = "com.sun.security.auth.module.Krb5LoginModule"
# RFC 4752: the client chooses no security layer, and can read no wrapped messages.
AUTHENTICATION_ONLY = b"\x01\0\0\0"


def section(name, **options):
    """One section of a JAAS file."""
    return "%s {\n  %s required\n  %s;\n};\n" % (
        name, LOGIN_MODULE, "\n  ".join('%s="%s"' % option for option in options.items()))


def keytab_section(name, keytab, principal):
    """A section with a keytab, as Apache's documentation shows it."""
    return section(name, useKeyTab="true", keyTab=keytab, storeKey="true", useTicketCache="false", principal=principal)


class Ticket:
    """The client's side of a login at a service, made by MIT's library.

    `cache` is a credential cache, which kinit has written. With `mutual` the service has to prove itself.
    """

    def __init__(self, kdc, cache, service="zookeeper@localhost", mutual=False):
        os.environ.update(KRB5_CONFIG=kdc.config, KRB5CCNAME="FILE:" + cache)
        flags = kerberos.GSS_C_SEQUENCE_FLAG | (kerberos.GSS_C_MUTUAL_FLAG if mutual else 0)
        self.context = kerberos.authGSSClientInit(service, gssflags=flags)[1]
        self.token = self.step(b"")

    def step(self, challenge):
        """Answers a token of the service."""
        kerberos.authGSSClientStep(self.context, base64.b64encode(challenge).decode())
        return base64.b64decode(kerberos.authGSSClientResponse(self.context) or "")

    def unwrap(self, token):
        kerberos.authGSSClientUnwrap(self.context, base64.b64encode(token).decode())
        return base64.b64decode(kerberos.authGSSClientResponse(self.context) or "")

    def wrap(self, message):
        kerberos.authGSSClientWrap(self.context, base64.b64encode(message).decode())
        return base64.b64decode(kerberos.authGSSClientResponse(self.context))


def log_in(port, ticket, choice=AUTHENTICATION_ONLY):
    """Logs in with this ticket. Returns the client and what it has got: the service's offer, the last answer, and its
    identities; or the error after which the server has closed the connection."""
    client = Client(port)
    error, token = send_token(client, ticket.token)
    if error == 0 and token[:1] == b"\x60":
        assert ticket.step(token) == b"", "the client should be content with the proof"
        error, token = send_token(client, b"")
    if error != 0:
        return client, error
    offer = ticket.unwrap(token)
    return client, (offer, send_token(client, ticket.wrap(choice)), identities(client))
