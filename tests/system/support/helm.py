"""Runs Helm 3 or 4, with or without a cluster."""
import json
import os
import subprocess
from pathlib import Path

import yaml

from support.containers import ROOT
from support.control_plane import CACHE, KUBERNETES_VERSIONS

HELM_VERSIONS = ("3", "4")
CHART = ROOT / "deploy" / "helm" / "zkd"
# This chart as it was released at bc81cc7.
FIRST_CHART = Path(__file__).resolve().parents[1] / "deployment" / "charts" / "zkd-0.1.0.tgz"
# It has the names, the defaults and the variables of Bitnami's chart 13 that matter for an upgrade.
BITNAMI_CHART = FIRST_CHART.with_name("zookeeper")


def helm(version, *words, values=None, kubeconfig=os.devnull):
    """`values` are YAML, or a dictionary."""
    text = values if isinstance(values, str) else json.dumps(values or {})
    return subprocess.run([CACHE / ("helm-" + version) / "bin" / "helm", *words, *(("--values", "-") if values else ())], input=text,
                          capture_output=True, text=True, check=False, env={**os.environ, "KUBECONFIG": str(kubeconfig), "GOGC": "off"})


def template(version, values, *options, chart=CHART, release="zk"):
    return helm(version, "template", release, chart, "--namespace", "data", "--kube-version", KUBERNETES_VERSIONS[-1], *options,
                values=values)


class ManifestLoader(yaml.CSafeLoader):
    """Refuses a key that a map has twice, as Kubernetes does."""

    def construct_mapping(self, node, deep=False):
        keys = [key.value for key, _ in node.value]
        assert len(keys) == len(set(keys)), "a map has a key twice: %s" % keys
        return super().construct_mapping(node, deep)


def manifests(version, values, *options, **names):
    """The objects that `helm template` gives, as {kind: [object]}."""
    done = template(version, values, *options, **names)
    assert done.returncode == 0, "helm template has failed for the values %s:\n%s" % (values, done.stderr)
    found = {}
    for manifest in filter(None, yaml.load_all(done.stdout, ManifestLoader)):
        found.setdefault(manifest["kind"], []).append(manifest)
    return found


def expect_refusal(done, reason, what):
    assert done.returncode != 0 and reason in done.stderr, "expected that %s is refused with %r, got %s" % (
        what, reason, done.stderr or "no error")


class Release:
    """The release zk in a new namespace. `name` is that of its StatefulSet."""

    def __init__(self, cluster, version, namespace, name="zk-zkd"):
        self.cluster, self.version, self.namespace, self.name = cluster, version, namespace, name
        cluster.create("", "namespaces", namespace)

    def helm(self, *words, values=None):
        return helm(self.version, *words, "--namespace", self.namespace, values=values, kubeconfig=self.cluster.kubeconfig)

    def attempt(self, values, *options, chart=CHART):
        # Helm's own validation takes more than half of its time. The API server validates the objects too.
        return self.helm("upgrade", "--install", "zk", chart, "--disable-openapi-validation", *options,
                         *(() if values or "--reuse-values" in options else ("--reset-values",)), values=values)

    def apply(self, values, *options, chart=CHART):
        """Installs or upgrades the release, and does not wait for its pods. Returns what Helm prints."""
        done = self.attempt(values, *options, chart=chart)
        # The API server warns of unknown fields and of duplicates.
        assert done.returncode == 0 and (chart != CHART or "warning" not in done.stderr.lower()), (
            "Helm %s on Kubernetes %s does not accept the values %s:\n%s" % (self.version, self.cluster.version, values, done.stderr))
        return done.stdout

    def expect_accepted(self, values, *options):
        """Changes nothing."""
        self.apply(values, "--dry-run=server", *options)

    def expect_refused(self, values, reason, *options):
        expect_refusal(self.attempt(values, *options), reason, "in the namespace %s, the upgrade to %s" % (self.namespace, values))

    def uninstall(self):
        done = self.helm("uninstall", "zk")
        assert done.returncode == 0, done.stderr

    def stateful_set(self):
        return self.cluster.get(self.namespace, "statefulsets", self.name)

    def pods(self):
        return self.cluster.all(self.namespace, "pods")

    def is_rolled_out(self):
        return self.cluster.is_rolled_out(self.namespace, self.name)
