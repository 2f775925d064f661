"""A real Kubernetes control plane on loopback: etcd, kube-apiserver and kube-controller-manager. It has no nodes.

Its ports are fixed, so it needs a network namespace of its own (containers.enter_own_network).
"""
import http.client
import json
import os
import secrets
import shutil
import ssl
import subprocess
import tempfile
import threading
from pathlib import Path

from support.containers import run
from support.waiting import PATIENCE_SECONDS, wait_until

# Where scripts/install-test-deps puts the programs.
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "zkd-tests")
KUBERNETES_VERSIONS = ("1.33", "1.34")
PORT = 6443
ETCD, ETCD_PEERS = "http://127.0.0.1:2379", "http://127.0.0.1:2380"
GROUPS = {"statefulsets": "apis/apps/v1", "customresourcedefinitions": "apis/apiextensions.k8s.io/v1"}


def path_of(namespace, kind, name=""):
    """The path of an object, or of all of a `kind`, such as pods. `name` may end in a subresource."""
    parts = (GROUPS.get(kind, "api/v1"), namespace and "namespaces/" + namespace, kind, name)
    return "/" + "/".join(filter(None, parts))


class ControlPlane:
    """Runs until the `with` block ends."""

    def __init__(self, version):
        self.version, self.programs = version, CACHE / ("kubernetes-" + version) / "bin"
        self.work = Path(tempfile.mkdtemp(prefix="zk-test-"))
        self.kubeconfig, self.certificate = self.work / "kubeconfig", self.work / "apiserver.crt"
        self.token = secrets.token_hex(16)
        self.processes = {}
        self.tls, self.connection, self.lock = None, None, threading.Lock()

    def __enter__(self):
        try:
            self.start()
        except BaseException as failure:
            self.__exit__(type(failure))
            raise
        return self

    def start(self):
        key, tokens = self.work / "key.pem", self.work / "tokens.csv"
        run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2", "-keyout", key,
            "-out", self.certificate, "-subj", "/CN=apiserver", "-addext", "subjectAltName=IP:127.0.0.1")
        self.tls = ssl.create_default_context(cafile=self.certificate)
        tokens.write_text("%s,admin,admin,system:masters\n" % self.token)
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "clusters": [{"name": "test", "cluster": {"server": "https://127.0.0.1:%d" % PORT,
                                                      "certificate-authority": str(self.certificate)}}],
            "users": [{"name": "test", "user": {"token": self.token}}]}))
        self.launch("etcd", "--data-dir", self.work / "etcd", "--unsafe-no-fsync", "--listen-client-urls", ETCD,
                    "--advertise-client-urls", ETCD, "--listen-peer-urls", ETCD_PEERS, "--initial-advertise-peer-urls", ETCD_PEERS,
                    "--initial-cluster", "default=" + ETCD_PEERS)
        # Without that plugin, a deleted claim is gone at once.
        self.launch("kube-apiserver", "--etcd-servers", ETCD, "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
                    "--endpoint-reconciler-type=none", "--secure-port=%d" % PORT, "--tls-cert-file", self.certificate,
                    "--tls-private-key-file", key, "--token-auth-file", tokens, "--service-cluster-ip-range=10.96.0.0/16",
                    "--service-account-issuer=https://127.0.0.1", "--service-account-key-file", self.certificate,
                    "--service-account-signing-key-file", key, "--disable-admission-plugins=StorageObjectInUseProtection",
                    "--enable-priority-and-fairness=false")
        wait_until(self.is_ready, "the API server does not become ready")
        self.launch("kube-controller-manager", "--kubeconfig", self.kubeconfig, "--secure-port=0", "--leader-elect=false",
                    "--controllers=statefulset,serviceaccount,garbagecollector", "--kube-api-qps=500", "--kube-api-burst=500")

    def launch(self, program, *arguments):
        with open(self.work / (program + ".log"), "wb") as log:
            # Go's garbage collector would take a third of the CPU time.
            self.processes[program] = subprocess.Popen([self.programs / program, *arguments], stdin=subprocess.DEVNULL, stdout=log,
                                                       stderr=log, env={**os.environ, "GOGC": "300"})

    def is_ready(self):
        ended = [program for program, process in self.processes.items() if process.poll() is not None]
        assert not ended, "%s has exited" % ended
        try:
            return self.request("GET", "/readyz")[0] == 200
        except OSError:
            return False

    def __exit__(self, kind, *_):
        for program, process in self.processes.items():
            if kind is not None and process.poll() is not None:
                print("---- %s ----\n%s" % (program, (self.work / (program + ".log")).read_text()[-3000:]))
            process.kill()
            process.wait()
        shutil.rmtree(self.work, ignore_errors=True)

    # ---- the API ----

    def connect(self, seconds=PATIENCE_SECONDS):
        return http.client.HTTPSConnection("127.0.0.1", PORT, timeout=seconds, context=self.tls)

    def send(self, connection, method, path, body=None):
        """Sends a request; returns its response."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        connection.request(method, path, body and json.dumps(body), {"Authorization": "Bearer " + self.token, "Content-Type": kind})
        return connection.getresponse()

    def request(self, method, path, body=None):
        """(status, body) of the response. The connection is kept, because handshakes would take most of the CPU time."""
        with self.lock:
            self.connection = self.connection or self.connect()
            try:
                response = self.send(self.connection, method, path, body)
                return response.status, response.read()
            except OSError:
                self.connection.close()
                raise

    def call(self, method, path, body=None, missing=(404,)):
        """The object in the response; None for a status in `missing`."""
        status, text = self.request(method, path, body)
        assert status < 300 or status in missing, "%s %s has failed: %s" % (method, path, text.decode())
        return json.loads(text) if status < 300 else None

    def get(self, namespace, kind, name):
        return self.call("GET", path_of(namespace, kind, name))

    def all(self, namespace, kind):
        return self.call("GET", path_of(namespace, kind))["items"]

    def create(self, namespace, kind, name, **fields):
        return self.call("POST", path_of(namespace, kind), {"metadata": {"name": name}, **fields}, missing=())

    def delete_set(self, namespace, name, policy="Foreground"):
        """Does what `kubectl delete statefulset --cascade=POLICY` does."""
        self.call("DELETE", path_of(namespace, "statefulsets", name), {"propagationPolicy": policy})
        wait_until(lambda: self.get(namespace, "statefulsets", name) is None, "the StatefulSet %s is not deleted" % name)

    def report_ready(self, pod, is_ready=True):
        """Reports the state of a pod as its kubelet would, unless it has been replaced."""
        metadata = pod["metadata"]
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready)}]}
        self.call("PATCH", path_of(metadata["namespace"], "pods", metadata["name"] + "/status"),
                  {"metadata": {"uid": metadata["uid"]}, "status": status}, missing=(404, 409, 422))

    def is_rolled_out(self, namespace, name):
        """Whether all pods of this StatefulSet are up to date and ready."""
        found = self.get(namespace, "statefulsets", name)
        status = found["status"]
        counts = {status.get(count, 0) for count in ("replicas", "updatedReplicas", "readyReplicas")}
        return status.get("observedGeneration") == found["metadata"]["generation"] and counts == {found["spec"]["replicas"]}
