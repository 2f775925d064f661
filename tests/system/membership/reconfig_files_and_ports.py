"""After a reconfiguration, do servers write the same files as Apache's, and listen where the new configuration
says?

    tests/system/run membership/reconfig_files_and_ports.py --zkd target/release/zkd [--apache] [--only PART]

    files     The configuration files of zkd are compared with those of Apache 3.8: after the first start, after a
              reconfiguration, and after a restart.
    ports     Client, quorum and election ports change while clients are connected, also those of the leader.
    mixed     The same with an Apache server in the ensemble.
    tls       The TLS port of a server.N entry opens and moves.
    growth    A server that runs alone, with standaloneEnabled=false, grows to three.

Takes about 60 seconds.
"""
import os
import re
import sys
import tempfile

from support.certificates import Authority, client_context, store_settings
from support.client import Client
from support.ensemble import LIMITS, Ensemble, apache38
from support.ports import reserve_port
from support.program import argument_parser, chosen_kind, run_parts
from support.reconfig_ensemble import ReconfigEnsemble, ReconfigMember, dynamic_file, keeping_config, wait_for_version
from support.waiting import wait_until

SETTINGS = {"tickTime": "500", "reconfigEnabled": "true", "skipACL": "yes"}
# The members that the servers start with.
FIRST_VERSION = "100000000"
CONNECT_SECONDS = 3


def config_files(member, port_names, second_version):
    """The server's configuration files: {name: text, or sorted lines of zoo.cfg}. Ports and directory have names.

    Apache writes the lines of zoo.cfg in any order. `second_version` has a name too: zkd uses a zxid to begin the epoch.
    """
    found = {}
    for name in sorted(os.listdir(member.server.work)):
        if not name.startswith("zoo.cfg"):
            continue
        with open(os.path.join(member.server.work, name)) as f:
            text = f.read().replace(member.server.work, "DIR").replace(second_version, "SECOND")
        text = re.sub(r"\d{5}", lambda port: port_names.get(port[0], port[0]), text)
        found[name.replace(second_version, "SECOND")] = sorted(text.splitlines(True)) if name == "zoo.cfg" else text
    return found


def files_after_each_step(kind, ensemble_class):
    """{step: {server's number: its files}}.

    Only if the members' lines name client ports (ReconfigEnsemble) can there be a reconfiguration.
    """
    steps = {}
    with ensemble_class(keeping_config(kind), 3, SETTINGS) as ensemble:
        port_names = {}
        for member in ensemble:
            port_names[str(member.port)] = "CLIENT%d" % member.number
            port_names.update(zip(map(str, member.ports), ("QUORUM%d" % member.number, "ELECTION%d" % member.number)))

        def read_files(step, second_version="SECOND"):
            steps[step] = {member.number: config_files(member, port_names, second_version) for member in ensemble}

        ensemble.wait_for_roles()
        wait_for_version(ensemble, FIRST_VERSION)
        read_files("first start")
        if ensemble_class is not ReconfigEnsemble:
            return steps
        with ensemble[1].connect() as client:
            version = client.reconfig(joining="server.4=127.0.0.1:1:2:observer;127.0.0.1:3").rpartition("version=")[2]
            client.close_session()
        wait_for_version(ensemble, version)
        wait_until(lambda: not any(os.path.exists(dynamic_file(member, "next")) for member in ensemble), "zoo.cfg.dynamic.next stays")
        read_files("reconfiguration", version)
        ensemble.stop()
        ensemble.launch()
        ensemble.wait_for_roles()
        read_files("restart", version)
        ensemble.assert_no_errors()
    return steps


def check_files(kind):
    for ensemble_class in ReconfigEnsemble, Ensemble:
        found = files_after_each_step(kind, ensemble_class)
        expected = files_after_each_step(apache38, ensemble_class)
        for step, by_server in expected.items():
            for number, files in by_server.items():
                assert found[step][number] == files, "%s, server %d: Apache has written\n%s\nand zkd\n%s" % (
                    step, number, files, found[step][number])
    return "configuration files are the same as Apache's"


def is_closed(member, port):
    """Whether this server does not accept clients on this port."""
    try:
        Client(port, host=member.host, seconds=CONNECT_SECONDS).close()
    except (OSError, EOFError):
        return True
    return False


def check_ports(kind):
    with ReconfigEnsemble(keeping_config(kind), 3, SETTINGS) as ensemble:
        leader = ensemble.wait_for_roles()
        wait_for_version(ensemble, FIRST_VERSION)
        follower, other = [member for member in ensemble if member is not leader]

        # The client port: connected clients stay, new ones use the new port.
        connected, old_port = follower.connect(), follower.port
        follower.server.port = reserve_port()
        writer = leader.connect()
        writer.reconfig(joining=follower.server_line())
        new_client = ensemble.client(follower)
        connected.create("/by-old-connection")
        new_client.sync()
        assert new_client.exists("/by-old-connection"), "a client on the new port does not see a write on the old port"
        wait_until(lambda: is_closed(follower, old_port), "the old client port %d is still open" % old_port)
        conf = follower.four_letter_word("conf")
        assert "clientPort=%d\n" % follower.port in conf, "expected clientPort=%d in the answer to conf:\n%s" % (
            follower.port, conf)

        # The quorum and election ports: first of a follower, then of the leader, who has to step down for that.
        follower.ports = reserve_port(), reserve_port()
        writer.reconfig(joining=follower.server_line())
        ensemble.wait_for_roles()
        leader.ports = reserve_port(), reserve_port()
        try:
            other.connect().reconfig(joining=leader.server_line())
        except EOFError:
            # Apache closes all connections when the leader steps down, which may be before the response is sent.
            assert other.server.name != "zkd", "a reconfiguration that moves the leader has closed a follower's connection"
        assert ensemble.wait_for_roles() is not leader, "the leader's ports have changed, and it still leads"

        # After a restart, all servers find each other at the new ports.
        for member in ensemble:
            member.kill()
        ensemble.launch()
        ensemble.wait_for_roles()
        assert ensemble.client(leader).exists("/by-old-connection"), "a write from before the restart is lost"
        ensemble.assert_no_errors()
    return "ports change while clients are connected"


def check_tls_port(kind):
    """Apache has this part of an entry only from 3.10 on."""
    if kind is apache38:
        return "left out: the TLS port"

    class TlsMember(ReconfigMember):
        def __init__(self, *args, **kwargs):
            super().__init__(*args, **kwargs)
            self.tls_port = reserve_port()

        def line(self):
            return "%s;%s:%d" % (super().line(), self.host, self.tls_port)

    class TlsEnsemble(ReconfigEnsemble):
        member = TlsMember

    with tempfile.TemporaryDirectory() as directory:
        authority = Authority(directory)
        pem = authority.issue("server", "/CN=server")

        def accepts(port):
            try:
                Client(port, tls=client_context(authority, pem)).close_session()
            except (OSError, EOFError):
                return False
            return True

        stores = store_settings(authority.jks(pem), authority.trust_store("JKS"))
        with TlsEnsemble(keeping_config(kind), 3, {**SETTINGS, **stores}) as ensemble:
            leader = ensemble.wait_for_roles()
            wait_for_version(ensemble, FIRST_VERSION)
            follower = ensemble.followers()[0]
            old_port, follower.tls_port = follower.tls_port, reserve_port()
            assert accepts(old_port), "the TLS port of the entry is closed"
            leader.connect().reconfig(joining=follower.server_line())
            wait_for_version(ensemble, "%x" % leader.connect().get("/zookeeper/config")[1]["mzxid"])
            wait_until(lambda: accepts(follower.tls_port) and not accepts(old_port), "the TLS port does not move")
            assert "secureClientPort=%d\n" % follower.tls_port in follower.four_letter_word("conf")
            follower.stop()
            follower.launch()
            wait_until(lambda: accepts(follower.tls_port), "the new TLS port is closed after a restart")
    return "the TLS port of an entry opens, and moves with a reconfiguration"


def check_growth(kind):
    """Server 2 runs alone. Then server 1 joins, which it has to connect to, and server 3, which connects to it."""
    settings = {**SETTINGS, **LIMITS, "standaloneEnabled": "false"}
    ensemble = ReconfigEnsemble([], extra=settings)
    first, *joiners = (ReconfigMember(number, keeping_config(kind), settings) for number in (2, 1, 3))
    ensemble.members.append(first)
    first.configure([first])
    with ensemble:
        ensemble.wait_for_roles()
        with first.connect() as client:
            client.create("/alone")
        for joiner in joiners:
            joiner.server.extra["peerType"] = "observer"
            joiner.is_observer = True
            joiner.configure([*ensemble, joiner])
            joiner.launch()
            ensemble.members.append(joiner)
            # The others do not count it as a member yet. So it has no vote, and it may call itself observer or follower.
            wait_until(lambda: joiner.mode() in ("observer", "follower"),
                       lambda: "expected that server %d follows, it is %s" % (joiner.number, joiner.mode()))
            joiner.is_observer = False
            with first.connect() as client:
                config = client.reconfig(joining=joiner.server_line())
            # As long as a server does not know that the new members are in force, it needs a quorum of the old ones, too.
            wait_for_version(ensemble, re.search("version=(.*)", config)[1])
            wait_until(lambda: joiner.mode() == "follower",
                       lambda: "expected that server %d is a follower, it is %s" % (joiner.number, joiner.mode()))
        first.kill()
        leader = ensemble.wait_for_roles(among=joiners)
        assert ensemble.client(leader).exists("/alone"), "a write from before the ensemble has grown is lost"
        ensemble.assert_no_errors()
    return "one server grows to three"


PARTS = {"files": check_files, "ports": check_ports, "tls": check_tls_port, "mixed": lambda kind: check_ports([kind, apache38, kind]),
         "growth": check_growth}


def main():
    args = argument_parser(__doc__, with_apache=True, with_parts=True).parse_args()
    run_parts(PARTS, args.only, chosen_kind(args))
    return 0


if __name__ == "__main__":
    sys.exit(main())
