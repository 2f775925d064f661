"""Plays the scheduler and the kubelet of a control plane: starts the pods that its controllers create, reports their readiness, and
stops them when they are deleted."""
import json
import socket
import threading
import time

from support.control_plane import path_of
from support.pods import Node, Pod

# A pod with this tag never starts.
MISSING_TAG = "missing"
# Probes run more often than the pods ask for, so that the tests wait less.
UNREADY_PROBE_SECONDS, READY_PROBE_SECONDS = 0.2, 2


class Kubelet:
    """Runs until the `with` block ends. `check` and the end of the block fail if a container has exited by itself."""

    def __init__(self, cluster, image):
        self.cluster, self.node = cluster, Node(cluster, image)
        # The pods that services lead to.
        self.ready = set()
        # (pod, what its preStop hook has printed, its log) for each pod that was deleted.
        self.stopped = []
        self.failures = []
        # {uid: (thread, the event that the pod is to stop)}
        self.workers = {}
        self.is_over = False
        self.has_failed = False
        self.watch = cluster.connect(seconds=None)
        events = cluster.send(self.watch, "GET", path_of("", "pods") + "?watch=true&resourceVersion=0")
        self.watcher = threading.Thread(target=self.follow, args=(events,), daemon=True)

    def __enter__(self):
        self.watcher.start()
        return self

    def __exit__(self, kind, *_):
        self.is_over, self.has_failed = True, kind is not None
        self.watch.sock.shutdown(socket.SHUT_RDWR)
        self.watcher.join()
        for thread, deleted in self.workers.values():
            deleted.set()
            thread.join()
        self.node.close()
        if kind is None:
            self.check()

    def check(self):
        if self.failures:
            raise self.failures[0]

    def ready_pods(self, namespace):
        return sorted((pod for pod in list(self.ready) if pod.namespace == namespace), key=lambda pod: pod.name)

    def follow(self, events):
        try:
            for line in events:
                event = json.loads(line)
                assert event["type"] != "ERROR", event
                manifest, metadata = event["object"], event["object"]["metadata"]
                if metadata["uid"] not in self.workers:
                    deleted = threading.Event()
                    thread = threading.Thread(target=self.work, args=(manifest, deleted), daemon=True)
                    self.workers[metadata["uid"]] = (thread, deleted)
                    thread.start()
                if event["type"] == "DELETED" or "deletionTimestamp" in metadata:
                    self.workers[metadata["uid"]][1].set()
        except Exception as failure:
            if not self.is_over:
                self.failures.append(failure)

    def work(self, manifest, deleted):
        metadata = manifest["metadata"]
        path = path_of(metadata["namespace"], "pods", metadata["name"])
        try:
            # A pod without a node is deleted without a grace period.
            binding = {"metadata": {"name": metadata["name"], "uid": metadata["uid"]}, "target": {"name": "node"}}
            is_bound = self.cluster.call("POST", path + "/binding", binding, missing=(404, 409))
            if is_bound and not manifest["spec"]["containers"][0]["image"].endswith(":" + MISSING_TAG):
                self.run(manifest, deleted)
            deleted.wait()
            self.cluster.call("DELETE", path, {"gracePeriodSeconds": 0, "preconditions": {"uid": metadata["uid"]}}, missing=(404, 409))
        except Exception as failure:
            self.failures.append(failure)

    def run(self, manifest, deleted):
        pod = Pod(self.node, manifest)
        try:
            self.probe(pod, manifest, deleted)
            self.ready.discard(pod)
            if self.has_failed:
                print("---- %s/%s at %s ----\n%s" % (pod.namespace, pod.name, pod.address, pod.container.log_text()[-4000:]))
            if not self.is_over:
                self.stop(pod, manifest["spec"]["terminationGracePeriodSeconds"])
        finally:
            self.ready.discard(pod)
            pod.clean()

    def probe(self, pod, manifest, deleted):
        probe, failures = pod.spec["readinessProbe"], 0
        pause = max(probe.get("initialDelaySeconds", 0), UNREADY_PROBE_SECONDS)
        while not deleted.wait(pause):
            assert pod.container.is_running, "%s/%s has exited with status %s:\n%s" % (
                pod.namespace, pod.name, pod.container.process.returncode, pod.container.log_text()[-3000:])
            failures = 0 if pod.perform(probe).returncode == 0 else failures + 1
            if failures == 0 and pod not in self.ready:
                live = pod.perform(pod.spec["livenessProbe"])
                assert live.returncode == 0, "%s is ready, and fails its liveness probe: %s" % (pod.name, live.stdout + live.stderr)
                self.ready.add(pod)
                self.cluster.report_ready(manifest)
            elif failures == probe["failureThreshold"] and pod in self.ready:
                self.ready.discard(pod)
                self.cluster.report_ready(manifest, False)
            pause = READY_PROBE_SECONDS if pod in self.ready else UNREADY_PROBE_SECONDS

    def stop(self, pod, grace_seconds):
        hook, printed = pod.spec.get("lifecycle", {}).get("preStop"), ""
        if hook:
            began = time.monotonic()
            done = pod.perform(hook)
            printed = "%s%s(%.1f s of %d)" % (done.stderr, done.stdout, time.monotonic() - began, grace_seconds)
        code = pod.container.stop()
        assert code == 0, "expected exit status 0 of %s after SIGTERM, got %s" % (pod.name, code)
        self.stopped.append((pod, printed, pod.container.log_text()))
