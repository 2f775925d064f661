"""Do the servers of the Helm chart start, and survive upgrades without losing a session or a write?

    tests/system/run deployment/kubernetes.py --zkd target/release/zkd [--only PART]

Needs Linux, root, and what scripts/install-test-deps installs. Helm and the control plane are real; this program plays the kubelet,
and runs the pods in network namespaces. Each part has another combination of Kubernetes 1.33 or 1.34 and Helm 3 or 4:

    scaling    Three servers become five and three again while clients write. Each is drained, and waited for.
    from_one   One server becomes three, with TLS and passwords everywhere and without a plaintext port.
    values     A release of Bitnami's chart keeps its data. Servers start with each kind of TLS secret, and with a user's zoo.cfg.
    repairs    A stuck rollout is taken back. Changes that cannot be rolled out are made with a full restart.
    losses     The value acceptLoss reaches a pod without a rolling restart.

Takes about two minutes.
"""
import base64
import os
import re
import socket
import ssl
import struct
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from deployment.helm_values import EVERYTHING
from support.certificates import PASSWORD, Authority
from support.client import Client, Refused
from support.client_threads import ClientThreads
from support.codes import EPHEMERAL, SESSION_EXPIRED, SESSION_MOVED
from support.comparisons import assert_equal
from support.containers import Image, enter_own_network
from support.control_plane import KUBERNETES_VERSIONS, ControlPlane, path_of
from support.helm import BITNAMI_CHART, CHART, Release
from support.kubelet import MISSING_TAG, Kubelet
from support.program import argument_parser
from support.servers import four_letter_word
from support.timing import expect_in_time, run_with_time_limits
from support.waiting import wait_until

PORT, TLS_PORT = 2181, 3181
SESSION_TIMEOUT_MS = 10000
WRITERS = 3
WRITE_PAUSE_SECONDS = 0.02
RETRY_SECONDS = 0.05
# A client that gets no response for so long tries another server.
ANSWER_SECONDS = 2
# The chart's defaults are longer: real clusters learn of new addresses later than this one (DNS_DELAY_SECONDS).
QUICK = ("--set", "minReadySeconds=2,terminationGracePeriodSeconds=6")
TLS_ONLY = "service: {disableBaseClientPort: true}\n"
# The tests are about the servers' settings, so clients accept any certificate.
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname, TLS.verify_mode = False, ssl.CERT_NONE


def connect(pod, **options):
    """A client of the plaintext port, or of the one with TLS if there is no other."""
    if any(port["name"] == "client-tls" for port in pod.spec.get("ports", ())) and pod.spec["ports"][0]["name"] != "client":
        return Client(TLS_PORT, host=pod.address, tls=TLS, **options)
    return Client(PORT, host=pod.address, **options)


class Ensemble(Release):
    """A release whose pods run."""

    def __init__(self, kubelet, version, namespace, name="zk-zkd"):
        super().__init__(kubelet.cluster, version, namespace, name)
        self.kubelet, self.notes = kubelet, ""

    def ready_pods(self):
        return self.kubelet.ready_pods(self.namespace)

    def roll_out(self, values, *options, chart=CHART):
        self.notes = self.apply(values, *QUICK, *options, chart=chart)
        wait_until(lambda: self.kubelet.check() or self.is_rolled_out(),
                   lambda: "the rollout of %s does not finish: %s" % (values, self.stateful_set()["status"]))

    def expect_voters(self, count):
        def voters(pod):
            listed = pod.container.execute("zkd", "member", "list", "--server", "/conf/zoo.cfg").stdout
            return len(re.findall(r"^\d+ +voter ", listed, re.M))

        wait_until(lambda: {voters(pod) for pod in self.ready_pods()} == {count}, "expected that all servers know %d voters" % count)

    def write(self, path):
        with connect(self.ready_pods()[0]) as client:
            client.create(path)
            client.close_session()

    def expect_data(self, paths):
        """Every pod must have these children of the root."""
        assert_equal("the number of ready pods", len(self.ready_pods()), self.stateful_set()["spec"]["replicas"])
        for pod in self.ready_pods():
            with connect(pod) as client:
                client.sync()
                missing = set(paths) - {"/" + name for name in client.children("/")}
                client.close_session()
            assert not missing, "%s lacks acknowledged writes: %s" % (pod.name, sorted(missing)[:20])

    def follow_notes(self):
        """The commands that Helm has printed must work."""
        status, shell, console = re.findall(r"exec .* -- (.*)", self.notes)
        self.expect_output(status.replace("60", "0"), "follower" if len(self.ready_pods()) > 1 else "leader")
        self.expect_output(shell + " ls /", "zookeeper]")
        self.expect_output(console, "token=")

    def expect_output(self, command, expected):
        """On a busy machine a member may answer too late, so the command is repeated."""
        runs = []

        def is_printed():
            runs.append(self.ready_pods()[0].container.execute(*command.split()))
            return expected in runs[-1].stdout and "not answer" not in runs[-1].stdout

        wait_until(is_printed, lambda: "%s prints %s" % (command, runs[-1].stdout + runs[-1].stderr))

    def hooks(self):
        """What the preStop hook of each deleted pod has printed, in the order in which they stopped."""
        return [(pod.name, printed) for pod, printed, _ in list(self.kubelet.stopped) if pod.namespace == self.namespace]


class Writer:
    """A client that keeps one session. If its connection breaks, it takes the session to another pod that is ready."""

    def __init__(self, number, ensemble):
        self.name, self.ensemble = "writer%d" % number, ensemble
        self.client = None
        # What a new connection takes over from the one before.
        self.session = {}
        self.ephemeral = None
        # Also chooses the pod.
        self.attempts = number
        self.acknowledged = []
        self.last_ack = time.monotonic()
        self.longest_pause = 0

    @property
    def acks(self):
        return len(self.acknowledged)

    def run(self, stopped):
        while not stopped.is_set():
            self.attempts += 1
            try:
                if self.client is None:
                    self.connect()
                self.create("/%s-%d" % (self.name, self.attempts))
                stopped.wait(WRITE_PAUSE_SECONDS)
            except (OSError, EOFError, struct.error):
                self.disconnect()
                stopped.wait(RETRY_SECONDS)
            except Refused as refused:
                if refused.code == SESSION_MOVED:
                    # A slow server has taken up a handshake that this client had abandoned. Real clients reconnect, too.
                    self.disconnect()
                    continue
                pause = time.monotonic() - self.last_ack
                complaint = "the session of %s is lost, %.1f s after its last write" % (self.name, pause)
                if refused.code != SESSION_EXPIRED or pause < SESSION_TIMEOUT_MS / 1000:
                    raise AssertionError("%s: %s" % (complaint, refused)) from refused
                # The session was due to expire, so the fault is the length of the pause. The writes must still be checked.
                expect_in_time(False, complaint)
                self.forget_session()

    def create(self, path, flags=0):
        self.client.create(path, flags=flags)
        self.acknowledged.append(path)
        now = time.monotonic()
        self.longest_pause, self.last_ack = max(self.longest_pause, now - self.last_ack), now

    def connect(self):
        pods = self.ensemble.ready_pods()
        if not pods:
            raise ConnectionError("no pod is ready")
        pod = pods[self.attempts % len(pods)]
        self.client = connect(pod, timeout_ms=SESSION_TIMEOUT_MS, seconds=ANSWER_SECONDS, **self.session)
        if not self.session:
            self.ephemeral = "/%s-lives-%d" % (self.name, self.attempts)
            self.create(self.ephemeral, EPHEMERAL)

    def forget_session(self):
        self.disconnect()
        self.session = {}
        self.acknowledged = [path for path in self.acknowledged if path != self.ephemeral]
        self.last_ack = time.monotonic()

    def disconnect(self):
        if self.client is not None:
            client, self.client = self.client, None
            self.session = {"session": client.session, "password": client.password, "zxid": client.zxid, "xid": client.xid}
            client.close()


def upgrade_under_load(ensemble, steps):
    """Rolls out each (values, number of voters) while clients write. Returns the clients."""
    writers = [Writer(number, ensemble) for number in range(WRITERS)]
    with ClientThreads(writers) as load:
        load.wait_for_acks()
        for values, voters in steps:
            ensemble.roll_out(values)
            ensemble.expect_voters(voters)
            load.wait_for_acks()
    ensemble.expect_data([path for writer in writers for path in writer.acknowledged])
    return writers


def expect_drained(hooks):
    """These pods were replaced from the last to the first, and each has sent its clients away."""
    assert_equal("the order of the restarts", [name for name, _ in hooks], ["zk-zkd-2", "zk-zkd-1", "zk-zkd-0"])
    for name, printed in hooks:
        assert "will make /readyz fail" in printed or "Waiting, because" in printed, "%s was not drained: %s" % (name, printed)
        expect_in_time(re.search(r"Sent \d+ clients? away", printed), "the drain of %s has not finished: %s" % (name, printed))


def check_scaling(kubelet):
    ensemble = Ensemble(kubelet, "3", "scaling")
    # These pods are to finish their drains, so they get the usual time.
    ensemble.roll_out("", "--set", "terminationGracePeriodSeconds=30")
    ensemble.follow_notes()
    writers = upgrade_under_load(ensemble, (("replicaCount: 5", 5), ("replicaCount: 3", 3)))
    expect_drained(ensemble.hooks()[:3])
    return "three servers became five and three again: %d writes acknowledged and none lost, no client waited longer than %.1f s" % (
        sum(writer.acks for writer in writers), max(writer.longest_pause for writer in writers))


def check_from_one(kubelet):
    ensemble, values = Ensemble(kubelet, "4", "from-one"), EVERYTHING.replace("serviceMonitor: {enabled: true", "serviceMonitor: {enabled: false")
    values += TLS_ONLY
    ensemble.roll_out(values + "replicaCount: 1")
    writers = upgrade_under_load(ensemble, ((values + "voters: 1", 1), (values + "podAnnotations: {}", 3)))
    ensemble.follow_notes()
    for pod in ensemble.ready_pods():
        with socket.socket() as plain:
            assert plain.connect_ex((pod.address, PORT)) != 0, "the plaintext port of %s is open" % pod.name
    # The last voter of the earlier configuration cannot be drained: there is no quorum without it.
    drained = [name for name, printed in ensemble.hooks() if "will make /readyz fail" in printed]
    expect_in_time(drained[:2] == ["zk-zkd-2", "zk-zkd-1"], "the observers were not drained: %s" % ensemble.hooks())
    return "with TLS only, one server became three: %d writes acknowledged and none lost" % sum(writer.acks for writer in writers)


def check_from_bitnami(kubelet):
    ensemble = Ensemble(kubelet, "3", "bitnami", "zk-zookeeper")
    ensemble.roll_out("", chart=BITNAMI_CHART)
    ensemble.write("/before")
    ensemble.roll_out("nameOverride: zookeeper\nreadinessProbe: {initialDelaySeconds: 0}", "--reuse-values")
    ensemble.expect_data(["/before"])


def check_own_config(kubelet):
    ensemble = Ensemble(kubelet, "3", "own-config")
    ensemble.roll_out("replicaCount: 1\nconfiguration: |\n  dataDir=/bitnami/zookeeper/data\n  clientPort=%d\n"
                      "  4lw.commands.whitelist=conf\n  tickTime=1234\n" % PORT)
    answer = four_letter_word(PORT, "conf", host=ensemble.ready_pods()[0].address)
    assert "tickTime=1234\n" in answer, "expected that the server uses its own zoo.cfg, got %s" % answer


def tls_cases(directory):
    """{namespace: (the files of the secret `stores`, the values of both sides, other values)}"""
    authority = Authority(directory)
    pem = authority.issue("server", "/CN=server", "DNS:elsewhere")
    files = {"tls.crt": authority.path("server.crt"), "tls.key": authority.path("server.key"), "ca.crt": authority.pem}
    # zkd recognises a store by its contents.
    stores = {"zookeeper.keystore.jks": authority.pkcs12(pem), "zookeeper.truststore.jks": authority.pem}
    existing, passwords = {"existingSecret": "stores"}, {"keystorePassword": PASSWORD, "truststorePassword": PASSWORD}
    return {
        "generated": ({}, {"autoGenerated": True, "existingSecretKeystoreKey": "k.jks", **passwords}, {"podSecurityContext": {"enabled": False}}),
        "pem": (files, {**existing, **passwords, "auth": "want"}, {"zooServers": "server.7=elsewhere:2888:3888;2181", "minServerId": 7}),
        "stores": (stores, {**existing, **passwords, "auth": "need", "passwordsSecretKeystoreKey": "unused"}, {"zooServers": "zk-zkd-0:2888:3888::1"}),
    }


def check_tls(kubelet, namespace, files, side, others):
    ensemble = Ensemble(kubelet, "3", namespace)
    data = {name: base64.b64encode(Path(file).read_bytes()).decode() for name, file in files.items()}
    ensemble.cluster.create(namespace, "secrets", "stores", data=data)
    ensemble.roll_out({"replicaCount": 1, "service": {"disableBaseClientPort": True}, **others,
                       "tls": {name: {"enabled": True, **side} for name in ("client", "quorum")}})
    (pod,) = ensemble.ready_pods()
    done = pod.container.execute("zkd", "cli", "-client-configuration", "/conf/client.cfg", "ls", "/")
    assert "[zookeeper]" in done.stdout, "%s: the shell prints %s" % (namespace, done.stdout + done.stderr)
    with socket.socket() as plain:
        assert plain.connect_ex((pod.address, PORT)) != 0, "%s: the plaintext port is open" % namespace


def check_values(kubelet):
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        cases = tls_cases(directory)
        for namespace, case in cases.items():
            check_tls(kubelet, namespace, *case)
    check_from_bitnami(kubelet)
    check_own_config(kubelet)
    return "a release of Bitnami's chart keeps its data; servers start with %d kinds of TLS secrets, and with a user's zoo.cfg" % len(cases)


def check_repairs(kubelet):
    ensemble = Ensemble(kubelet, "4", "repairs")
    ensemble.roll_out("")
    ensemble.write("/before")
    ensemble.apply("{replicaCount: 5, image: {tag: %s}}" % MISSING_TAG, *QUICK)
    wait_until(lambda: len(ensemble.pods()) == 5, "the new pods are not created")
    ensemble.expect_refused("replicaCount: 7", "is not finished")
    ensemble.write("/stuck")
    ensemble.roll_out("replicaCount: 3")

    values = EVERYTHING.replace("dataLogDir: /datalog", "containerPorts: {follower: 2889, election: 3889}")
    values = values.replace("serviceMonitor: {enabled: true", "serviceMonitor: {enabled: false")
    ensemble.expect_refused(values, "delete statefulset zk-zkd --cascade=foreground")
    ensemble.cluster.delete_set(ensemble.namespace, ensemble.name)
    ensemble.roll_out(values)
    ensemble.expect_data(["/before", "/stuck"])
    return "a stuck rollout was taken back; ports, TLS and passwords were changed with a full restart"


def check_accepted_loss(kubelet):
    """The commands of the chart's README. compose.py checks that the name accepts a loss."""
    ensemble = Ensemble(kubelet, "4", "losses")

    def pods_with_name():
        return [pod.name for pod in ensemble.ready_pods() if {"name": "ZKD_ACCEPT_LOSS", "value": "loss-5d1e07a3"} in pod.spec["env"]]

    ensemble.roll_out("")
    ensemble.write("/before")
    others = ensemble.ready_pods()[1:]
    ensemble.apply("", "--reuse-values", "--set", "acceptLoss=loss-5d1e07a3,updateStrategy.type=OnDelete")
    wait_until(lambda: ensemble.stateful_set()["status"]["observedGeneration"] == 2, "the controller does not see the upgrade")
    ensemble.cluster.call("DELETE", path_of(ensemble.namespace, "pods", "zk-zkd-0"))
    wait_until(lambda: kubelet.check() or pods_with_name() == ["zk-zkd-0"], "the deleted pod does not get the name")
    ensemble.expect_data(["/before"])
    ensemble.roll_out("", "--reuse-values", "--set", "acceptLoss=,updateStrategy.type=RollingUpdate")
    assert_equal("the pods with the name, and those that were not restarted", (pods_with_name(), ensemble.ready_pods()[1:]), ([], others))
    return "acceptLoss reaches one pod, and does no harm there if it names no loss"


# The version of Kubernetes for each part.
PARTS = {"scaling": ("1.33", check_scaling), "from_one": ("1.33", check_from_one), "values": ("1.34", check_values),
         "repairs": ("1.34", check_repairs), "losses": ("1.33", check_accepted_loss)}


def main():
    parser = argument_parser(__doc__, with_parts=True)
    args = parser.parse_args()
    if args.only not in (None, *PARTS):
        parser.error("expected one of the parts %s" % ", ".join(PARTS))
    enter_own_network()
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        image = Image(os.path.abspath(args.zkd), "minimal", directory)
        for version in KUBERNETES_VERSIONS:
            checks = [check for name, (own, check) in PARTS.items() if own == version and args.only in (None, name)]
            if checks:
                # The parts mostly wait, so those of a cluster run at the same time.
                with ControlPlane(version) as cluster, Kubelet(cluster, image) as kubelet, ThreadPoolExecutor() as threads:
                    for result in threads.map(lambda check: check(kubelet), checks):
                        print(result, flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(run_with_time_limits(main))
