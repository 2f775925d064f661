"""Runs the containers of Kubernetes pods: each in its own network namespace, with a new address at each start.

A container gets its command, environment, volumes and user from the pod's specification, and the names of the other pods from a
small DNS server. Needs a network namespace of its own (containers.enter_own_network) and root.
"""
import base64
import os
import shutil
import signal
import tempfile
from pathlib import Path

from support.containers import HOSTS, Container, run
from support.name_server import NameServer

GATEWAY = "10.77.0.1"
# A cluster's DNS server learns of a new address only after a while.
DNS_DELAY_SECONDS = 1


class Node:
    """The network and the disk of the pods of a `cluster`. All of them run this `image`."""

    def __init__(self, cluster, image):
        self.cluster, self.image = cluster, image
        self.work = Path(tempfile.mkdtemp(prefix="zk-test-"))
        self.work.chmod(0o755)
        # With a fixed address. Otherwise the bridge takes one from its pods, and the others lose it when that pod ends.
        run("ip", "link", "add", "pods", "address", "02:00:00:00:00:01", "type", "bridge")
        run("ip", "address", "add", GATEWAY + "/16", "dev", "pods")
        run("ip", "link", "set", "pods", "up")
        self.dns = NameServer(GATEWAY)
        self.numbers = iter(range(2, 255))

    def close(self):
        self.dns.close()
        run("ip", "link", "del", "pods")
        shutil.rmtree(self.work, ignore_errors=True)

    def secret(self, namespace, name):
        return {key: base64.b64decode(value) for key, value in self.cluster.get(namespace, "secrets", name)["data"].items()}

    def value_of(self, namespace, variable):
        if "valueFrom" not in variable:
            return variable.get("value", "")
        key = variable["valueFrom"]["secretKeyRef"]
        return self.secret(namespace, key["name"])[key["key"]].decode()

    def make_volume(self, namespace, volume, group):
        """The directory of a volume. That of a claim stays when the pod is replaced. `group` is the pod's fsGroup, or 0."""
        if "persistentVolumeClaim" in volume:
            claim = self.cluster.get(namespace, "persistentvolumeclaims", volume["persistentVolumeClaim"]["claimName"])
            directory = self.work / claim["metadata"]["uid"]
            directory.mkdir(exist_ok=True)
        else:
            directory = Path(tempfile.mkdtemp(dir=self.work))
        files, source = {}, volume.get("secret") or volume.get("configMap")
        if "secret" in volume:
            files = self.secret(namespace, source["secretName"])
        elif "configMap" in volume:
            files = {name: text.encode() for name, text in self.cluster.get(namespace, "configmaps", source["name"])["data"].items()}
        for name, content in files.items():
            (directory / name).write_bytes(content)
            (directory / name).chmod(source["defaultMode"])
            os.chown(directory / name, 0, group)
        os.chown(directory, 0, group)
        directory.chmod(0o2775 if group else 0o777)
        return directory


def source_of(mount, volumes):
    path = volumes[mount["name"]] / mount.get("subPath", "")
    if not path.exists():
        path.mkdir()
        shutil.copystat(path.parent, path)
        os.chown(path, 0, path.parent.stat().st_gid)
    return path


class Pod:
    """The first container of the pod with this `manifest`."""

    def __init__(self, node, manifest):
        spec, number = manifest["spec"], next(node.numbers)
        self.name, self.namespace = manifest["metadata"]["name"], manifest["metadata"]["namespace"]
        self.spec = container = spec["containers"][0]
        self.address, self.network, self.link = "10.77.0.%d" % number, "zkd%d-%d" % (os.getpid(), number), "pod%d" % number
        volumes = {volume["name"]: node.make_volume(self.namespace, volume, spec["securityContext"].get("fsGroup", 0))
                   for volume in spec["volumes"]}
        env = {variable["name"]: node.value_of(self.namespace, variable) for variable in container["env"]}
        run("ip", "netns", "add", self.network)
        run("ip", "link", "add", self.link, "type", "veth", "peer", "name", "eth0", "netns", self.network)
        run("ip", "link", "set", self.link, "master", "pods", "up")
        run("ip", "-n", self.network, "address", "add", self.address + "/16", "dev", "eth0")
        for device in ("lo", "eth0"):
            run("ip", "-n", self.network, "link", "set", device, "up")
        host = "%s.%s.%s.svc.cluster.local" % (spec["hostname"], spec["subdomain"], self.namespace)
        node.dns.publish(host, self.address, DNS_DELAY_SECONDS)
        config, rights = node.image.config, container["securityContext"]
        command = container.get("command") or config["Entrypoint"]
        args = container.get("args") or ([] if container.get("command") else config["Cmd"])
        self.container = Container(
            node.image, command=[*command, *args], env=env,
            mounts={mount["mountPath"]: source_of(mount, volumes) for mount in container["volumeMounts"]},
            user="%d:%d" % (rights["runAsUser"], rights["runAsGroup"]), read_only=rights["readOnlyRootFilesystem"],
            host_name=self.name, network=self.network, hosts="%s%s %s %s\n" % (HOSTS, self.address, host, self.name),
            resolver="search %s.svc.cluster.local svc.cluster.local cluster.local\nnameserver %s\noptions ndots:5\n" % (
                self.namespace, GATEWAY))

    def perform(self, action):
        """Runs a probe or a hook."""
        return self.container.execute(*action["exec"]["command"])

    def clean(self):
        self.container.stop(signal.SIGKILL)
        self.container.clean()
        # The kernel removes the links of a network later, and the next node uses the same names.
        run("ip", "link", "del", self.link)
        run("ip", "netns", "del", self.network)
