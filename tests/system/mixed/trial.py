"""Does `zkd migrate trial` follow a running Apache ensemble under load, and leave it and the host as they were?

    tests/system/run mixed/trial.py --zkd target/release/zkd [--only PART] [--swap]

    plain       Apache 3.8: Ctrl-C, a new leader, clients, a slow and a hanging observer, a killed command.
    secure      Apache 3.9 with quorum TLS and SASL; a trial that cannot join says why.
    reconfig    Apache 3.9 with a reconfiguration during the trial, whose ID is below the members'.
    verdicts    Apache 3.9 behind a relay: a slow, a broken and a falsified snapshot, a falsified txn, no writes, a lost leader.

--swap exchanges the versions. Needs root. Takes about a minute.
"""
import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from support.certificates import Authority
from support.client import Client, Refused
from support.digest_md5 import LOGIN_CONFIG, login_file, option, section
from support.ensemble import Ensemble, apache38, apache39
from support.named_hosts import enter_network
from support.ports import reserve_port
from support.program import argument_parser, run_parts
from support.reconfig_ensemble import ReconfigEnsemble, keeping_config, wait_for_version
from support.relays import Relay
from support.tls_ensemble import MemberCertificates, TlsEnsemble
from support.waiting import PATIENCE_SECONDS, wait_until

SETTINGS = {"tickTime": "1000"}


class Trial(contextlib.ExitStack):
    def __init__(self, binary, member, *options):
        super().__init__()
        work = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.temporary, self.live = work / "tmp", work / "live"
        self.temporary.mkdir()
        command = [binary, "migrate", "trial", "--config", Path(member.server.work) / "zoo.cfg", "--json", *options]
        # A trial uses the member's certificate, so it has to run on the member's host.
        command = [*member.server.command_prefix, *command]
        self.process = subprocess.Popen(command, env={**os.environ, "TMPDIR": str(self.temporary)}, stdout=subprocess.PIPE,
                                        stderr=self.enter_context(self.live.open("w")))
        self.callback(self.process.wait)
        self.callback(self.process.terminate)

    def applied(self, leader):
        counts = re.findall(r"observing server %d: ([\d,]+) transactions" % leader.number, self.live.read_text())
        return int(counts[-1].replace(",", "")) if counts else 0

    def wait_for_progress(self, leader):
        before = self.applied(leader)
        wait_until(lambda: self.applied(leader) > before + 20 or self.process.poll() is not None, self.live.read_text)
        assert self.process.poll() is None, self.process.stdout.read()

    def wait_for_line(self, text):
        wait_until(lambda: text in self.live.read_text().rstrip().rpartition("\n")[2], self.live.read_text)

    def observer(self):
        return int(subprocess.check_output(["ps", "-o", "pid=", "--ppid", str(self.process.pid)]))

    def report(self, status):
        report = json.loads(self.process.communicate(timeout=PATIENCE_SECONDS)[0])
        assert (self.process.returncode, report["passed"]) == (status, status == 0), report
        assert not list(self.temporary.iterdir()), "the trial has left files"
        return report

    def interrupt(self):
        self.process.send_signal(signal.SIGINT)
        report = self.report(0)
        assert report["digests_compared"] > 0 and report["digests_wrong"] == 0, report
        return report


@contextlib.contextmanager
def load(ensemble):
    """Fails if a write fails, as it would in an election."""
    stopped = threading.Event()

    def write():
        while not stopped.wait(0.002):
            client.set(client.create("/n-", b"x" * 100, flags=2), b"y")

    with ensemble.client(ensemble.followers()[0]) as client, ThreadPoolExecutor() as pool:
        writing = pool.submit(write)
        try:
            yield
        finally:
            stopped.set()
        writing.result()


def wait_until_gone(leader):
    wait_until(lambda: leader.mntr()["synced_observers"] == "0", "the leader still has an observer")


def check_plain(binary, older, _):
    with Ensemble(older, 3, SETTINGS) as ensemble:
        leader, port = ensemble.wait_for_roles(), reserve_port()
        member, snapshots = ensemble.followers()[0], int(leader.mntr()["snap_count"])
        with Trial(binary, member, "--serve", "127.0.0.1:%d" % port, "--set", "audit.enable=true") as trial:
            with load(ensemble):
                trial.wait_for_progress(leader)
                metrics = leader.mntr()
                assert (metrics["synced_observers"], metrics["synced_followers"]) == ("1", "2"), metrics
                assert int(metrics["snap_count"]) <= snapshots + 1
                with Client(port) as client:
                    assert len(client.children("/")) > 10
                    client.create("/audited")
                wait_until(lambda: "\tznode=/audited\t" in trial.live.read_text(), trial.live.read_text)
            leader.stop()
            leader = ensemble.wait_for_roles()
            with load(ensemble):
                trial.wait_for_progress(leader)
            report = trial.interrupt()
            assert report["memory_bytes"] > 0 and report["data_room_bytes"] > 0 and report["check"]["ready"], report
        with load(ensemble):
            with Trial(binary, member) as trial:
                trial.wait_for_progress(leader)
                observer = trial.observer()
                os.kill(observer, signal.SIGSTOP)
                with contextlib.suppress(subprocess.TimeoutExpired):
                    trial.process.wait(3)
                os.kill(observer, signal.SIGCONT)
                trial.wait_for_progress(leader)
                os.kill(observer, signal.SIGSTOP)
                assert "hung" in trial.report(1)["failure"]
                wait_until_gone(leader)
            with Trial(binary, member) as trial:
                trial.wait_for_progress(leader)
                trial.process.kill()
                wait_until(lambda: not list(trial.temporary.iterdir()), "a killed trial leaves its files")
                wait_until_gone(leader)
        with Trial(binary, member, "--id", "2") as trial:
            assert "server 2 is a member" in trial.report(1)["log"][-1]
        with tempfile.TemporaryDirectory() as directory:
            copy = Path(directory) / "zoo.cfg"
            copy.write_text((Path(member.server.work) / "zoo.cfg").read_text() + "\ndataDir=%s\n" % directory)
            refused = subprocess.run([binary, "migrate", "trial", "--config", copy, "--serve", "127.0.0.1:%d" % port, "--duration", "1s"],
                                     capture_output=True, text=True, timeout=PATIENCE_SECONDS)
            assert refused.returncode == 2 and "could admit clients that Apache refuses" in refused.stderr, refused
        for options in (("--id", "255"), ("--id", "128", "--serve", "127.0.0.1:%d" % port)):
            with Trial(binary, member, *options) as trial:
                assert "can harm an ensemble with TTL znodes" in trial.report(1)["log"][-1]
    return "a trial follows two leaders, survives a pause, and ends when it hangs or is killed"


def check_secure(binary, _, newer):
    with tempfile.TemporaryDirectory() as directory:
        def logins(password):
            return login_file(directory, section("QuorumServer", option("user_zk", password))
                              + section("QuorumLearner", option("username", "zk"), option("password", password)))

        certificates = MemberCertificates(Authority(directory), as_jks=True)
        sasl = {"quorum.auth.%s" % key: "true" for key in ("enableSasl", "learnerRequireSasl", "serverRequireSasl")}
        settings = {**SETTINGS, **sasl, "fips-mode": "false", LOGIN_CONFIG: logins("right")}
        with TlsEnsemble(newer, certificates.settings, extra=settings) as ensemble:
            leader = ensemble.wait_for_roles()
            with load(ensemble):
                with Trial(binary, leader, "--duration", "2s") as trial:
                    assert trial.report(0)["digests_compared"] > 0
                with Trial(binary, leader, "--join-timeout", "5s", "--set", "%s=%s" % (LOGIN_CONFIG, logins("wrong"))) as trial:
                    report = trial.report(1)
                    assert "cannot join" in report["failure"] and "refused the login" in "".join(report["log"]), report
    return "a trial joins with TLS and SASL, or says why it cannot"


def check_reconfig(binary, _, newer):
    with ReconfigEnsemble(keeping_config(newer), 3, {**SETTINGS, "reconfigEnabled": "true", "skipACL": "yes"}) as ensemble:
        leader = ensemble.wait_for_roles()
        wait_for_version(ensemble, "100000000")
        with load(ensemble), Trial(binary, leader, "--id", "0") as trial, leader.connect() as client:
            trial.wait_for_progress(leader)
            client.reconfig(joining="server.4=127.0.0.1:%d:%d:observer;127.0.0.1:%d" % tuple(reserve_port() for _ in range(3)))
            trial.wait_for_progress(leader)
            assert leader.mntr()["synced_observers"] == "1"
            trial.interrupt()
        for member in ensemble:
            files = "".join(file.read_text() for file in Path(member.server.work).glob("zoo.cfg*[0-9a-g]"))
            assert "server.4" in files and "server.0" not in files + member.four_letter_word("conf"), files
        with Trial(binary, leader) as trial:
            trial.wait_for_line("observing")
            with leader.connect() as client:
                client.reconfig(leaving=str(ensemble.followers()[1].number))
                client.create("/after")
            wait_until(lambda: re.search(r"; [1-9]\d* digests compared", trial.live.read_text()), trial.live.read_text)
            trial.interrupt()
    return "a trial remains an observer while members and voters change, and enters no member's configuration"


def check_verdicts(binary, _, newer):
    # The client sends no pings, and its expiry would be a txn.
    settings = {**SETTINGS, "minSessionTimeout": "600000", "maxSessionTimeout": "600000"}
    with Ensemble(newer, 3, settings) as ensemble, ensemble.client(leader := ensemble.wait_for_roles()) as client:
        client.create("/old", b"old." * 150_000)
        relay = Relay(leader.ports[0])

        def start(*options):
            return Trial(binary, leader, "--set", "server.%d=127.0.0.1:%d:%d" % (leader.number, relay.port, leader.ports[1]), *options)

        relay.bytes_per_second = 100_000
        with start("--join-timeout", "4s", "--duration", "1s") as trial:
            report = trial.report(4)
            assert (report["failure"], report["tree"], report["txns_applied"]) == (None, "unverified", 0), report
        relay.heal()
        with start() as trial:
            trial.wait_for_line("observing")
            with contextlib.suppress(Refused):
                client.create("/old")
            trial.wait_for_line(" 1 transactions applied")
            client.set("/old", b"old." * 150_000)
            trial.wait_for_line(" 1 digests compared")
            trial.interrupt()
        for falsified in (b"old.", b"new."):
            relay.rewrite = lambda piece, falsified=falsified: piece.replace(falsified, b"bad.")
            with start() as trial:
                trial.wait_for_line("observing")
                client.create("/new")
                client.set("/new", b"new." * 10)
                client.delete("/new")
                report = trial.report(1)
                assert "differs" in report["failure"] and report["digests_compared"] >= report["digests_wrong"] > 0, report
        relay.rewrite = lambda piece: b"" if b"old." in piece else piece
        snapshots = int(leader.mntr()["snap_count"])
        with start() as trial:
            assert "after 3 attempts" in trial.report(1)["failure"]
            assert int(leader.mntr()["snap_count"]) <= snapshots + 4
        relay.rewrite = bytes
        with load(ensemble), start() as trial:
            trial.wait_for_progress(leader)
            relay.disconnect_callers()
            trial.wait_for_line("not joined")
            trial.process.send_signal(signal.SIGINT)
            assert trial.report(1)["tree"] == "verified"
    return "a trial passes only with a leader and a confirmed tree, and waits for a slow snapshot"


def main():
    parser = argument_parser(__doc__, with_parts=True)
    parser.add_argument("--swap", action="store_true", help="exchange Apache's versions")
    args = parser.parse_args()
    enter_network(3)
    kinds = (apache39, apache38) if args.swap else (apache38, apache39)
    parts = {"plain": check_plain, "secure": check_secure, "reconfig": check_reconfig, "verdicts": check_verdicts}
    run_parts(parts, args.only, args.zkd, *kinds)


if __name__ == "__main__":
    sys.exit(main())
