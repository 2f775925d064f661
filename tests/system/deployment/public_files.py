"""Do other people's Compose files and Helm charts run with only the image changed?

    tests/system/run deployment/public_files.py --zkd target/release/zkd --compose DIR --charts DIR

Each directory below --compose has one Compose file, docker-compose.yml, and the files that it mounts. Each below --charts is a
chart; its zkd-values.yaml, if there is one, is passed to Helm. Such files are not part of this repository. Only the
containers of ZooKeeper are run, in Podman, with the tag that replaces their image. They must serve, pass their own probes, and
keep a znode when they are replaced, if they have volumes for that. A refusal to start passes only if the directory has a file
`refused` with a part of its message. Needs Linux and root. It has a network of its own, and pulls nothing.
"""
import base64
import os
import re
import shutil
import sys
import traceback
from contextlib import ExitStack
from pathlib import Path

import yaml

from support import helm
from support.client import Client
from support.engine import Project, engine, enter_own_host, podman as run_podman
from support.program import argument_parser
from support.waiting import wait_until

# The directories that must be on volumes for the data to outlast a container.
DIRECTORIES = {"official": ("/data", "/datalog"), "bitnami": ("/bitnami/zookeeper/data",),
               "confluent": ("/var/lib/zookeeper/data", "/var/lib/zookeeper/log")}
PORT_VARIABLES = {"official": "ZOO_PORT", "bitnami": "ZOO_PORT_NUMBER", "confluent": "ZOOKEEPER_CLIENT_PORT"}
# What a service needs of other services and of this machine is left out. So is `restart`, which would hide a refusal. This
# program runs the `healthcheck` itself, because Podman needs systemd for that.
KEPT = ("cap_drop", "command", "container_name", "entrypoint", "env_file", "environment", "hostname",
        "network_mode", "read_only", "tmpfs", "user", "volumes", "working_dir")
POD_SUBNET = "10.89.77."
NAMESPACE = "data"


def tag_for(image):
    """The tag that replaces this image; None if it is not one of ZooKeeper."""
    name = re.sub(r":[^/]*$", "", image)
    if name.endswith("cp-zookeeper"):
        return "confluent"
    if re.search(r"(bitnami\w*|signoz)/zookeeper$", name):
        return "bitnami"
    return "official" if name.rpartition("/")[2] == "zookeeper" else None


def client_port(container, tag):
    env = dict(line.split("=", 1) for line in container.inspect()["Config"]["Env"])
    return int(env.get(PORT_VARIABLES[tag], 2181))


def check_servers(containers, tag, *, write, read):
    """Waits until the containers serve. Writes a znode, or expects it, or both."""
    modes = sorted(container.expect_serving(client_port(container, tag)) for container in containers)
    assert modes == ["standalone"] or modes.count("leader") == 1, "expected one server or one ensemble, got %s" % modes
    for container in containers:
        with Client(client_port(container, tag), host=container.address) as client:
            if write and container is containers[0]:
                client.create("/kept")
            client.sync()
            assert client.exists("/kept") or not read, "/kept is missing in " + container.name
            client.close_session()


def is_refused(container, tag, text):
    """A member that has lost transactions does not exit: it says so, and waits for a leader."""
    port = client_port(container, tag)
    wait_until(lambda: container.state(port) or text in container.log_text(), "the server should serve, or log " + text)
    return container.state(port) in ("", "ended") and text in container.log_text()


def expect_success(container, command):
    wait_until(lambda: container.execute(*command).returncode == 0, lambda: "a probe fails: %s" % container.execute(*command), 60)


def health_check(service):
    test = service.get("healthcheck", {}).get("test", ["NONE"])
    kind, *words = ["CMD-SHELL", test] if isinstance(test, str) else test
    words = [word.replace("$$", "$") for word in words]
    return {"NONE": None, "CMD": words, "CMD-SHELL": ["/bin/sh", "-c", " ".join(words)]}[kind]


def own_volume(volume, directory):
    """Moves a path of the author's machine into `directory`, and creates it for root if it is missing, as Docker does."""
    if not isinstance(volume, str):
        volume = "%s:%s" % (volume["source"], volume["target"])
    source, separator, rest = re.sub(r"\$\{?PWD\}?", ".", volume).partition(":")
    if not separator or source[0] not in "./~":
        return volume
    path = directory / os.path.normpath("/" + source).lstrip("/")
    if not path.exists():
        path.mkdir(parents=True)
    return "%s:%s" % (path, rest)


def check_compose_file(podman, source):
    directory = podman.new_directory()
    shutil.copytree(source, directory, dirs_exist_ok=True)
    content, services = yaml.safe_load((source / "docker-compose.yml").read_text()), {}
    for name, service in content["services"].items():
        if own_tag := tag_for(service.get("image", "")):
            tag = own_tag
            services[name] = {key: service[key] for key in KEPT if key in service} | {"image": podman.image(tag)}
            services[name]["volumes"] = [own_volume(volume, directory) for volume in service.get("volumes", [])]
    targets = [volume.split(":")[1] for volume in next(iter(services.values()))["volumes"] if ":" in volume]
    is_stored = all(any(Path(path).is_relative_to(target) for target in targets) for path in DIRECTORIES[tag])
    refusal = (source / "refused").read_text().strip() if (source / "refused").exists() else None
    with Project(directory, {"services": services, "volumes": dict.fromkeys(content.get("volumes") or ())}) as project:
        for is_first in (True, False):
            containers = project.up()
            first = next(iter(containers.values()))
            if refusal and is_refused(first, tag, refusal):
                return "%s, refused at the %s start: %s" % (tag, "first" if is_first else "second", refusal)
            check_servers(list(containers.values()), tag, write=is_first, read=is_first or is_stored)
            probes = {name: health_check(service) for name, service in content["services"].items()
                      if name in services and health_check(service)}
            for name, command in probes.items():
                expect_success(containers[name], command)
            project.down()
    assert not refusal, "expected a refusal"
    return "%s, %d servers, %d health checks, %s" % (tag, len(services), len(probes), "data kept" if is_stored else "no volumes for data")


class StatefulSet:
    """Runs the container of ZooKeeper in each pod as a kubelet would, without a control plane."""

    def __init__(self, podman, objects):
        self.podman, self.objects, self.directories = podman, objects, {}
        self.spec, self.name, self.container = next(
            (each["spec"], each["metadata"]["name"], container) for each in objects["StatefulSet"]
            for container in each["spec"]["template"]["spec"]["containers"] if tag_for(container["image"]))
        self.pod = self.spec["template"]["spec"]
        self.rights = (self.pod.get("securityContext") or {}) | (self.container.get("securityContext") or {})
        self.tag = tag_for(self.container["image"])
        self.pods = ["%s-%d" % (self.name, number) for number in range(self.spec["replicas"])]

    def data_of(self, kind, name):
        return next(each["data"] for each in self.objects[kind] if each["metadata"]["name"] == name)

    def value_of(self, variable, pod):
        source = variable.get("valueFrom", {})
        if key := source.get("secretKeyRef"):
            return base64.b64decode(self.data_of("Secret", key["name"])[key["key"]]).decode()
        if field := source.get("fieldRef"):
            return {"metadata.name": pod, "metadata.namespace": NAMESPACE}[field["fieldPath"]]
        return variable.get("value", "")

    def new_directory(self):
        group = self.rights.get("fsGroup", 0)
        directory = self.podman.new_directory(0, group)
        directory.chmod(0o2775 if group else 0o777)
        return directory

    def source_of(self, mount, pod):
        volume = next((each for each in self.pod.get("volumes") or () if each["name"] == mount["name"]), None)
        if volume is None:
            # It is a claim, and outlasts the pod.
            return self.directories.setdefault((pod, mount["name"]), self.new_directory())
        directory = self.new_directory()
        if "configMap" not in volume:
            return directory
        for name, text in self.data_of("ConfigMap", volume["configMap"]["name"]).items():
            (directory / name).write_text(text)
            (directory / name).chmod(volume["configMap"].get("defaultMode", 0o644))
        return directory / mount.get("subPath", "")

    def options(self, pod):
        options = ["--network=pods", "--hostname=" + pod, "--ip=%s%d" % (POD_SUBNET, 10 + self.pods.index(pod))]
        for number, other in enumerate(self.pods):
            for domain in ("", "." + NAMESPACE, ".%s.svc.cluster.local" % NAMESPACE):
                options.append("--add-host=%s.%s%s:%s%d" % (other, self.spec["serviceName"], domain, POD_SUBNET, 10 + number))
        if "runAsUser" in self.rights:
            options.append("--user=%d:%d" % (self.rights["runAsUser"], self.rights.get("runAsGroup", 0)))
        if "fsGroup" in self.rights:
            options.append("--group-add=%d" % self.rights["fsGroup"])
        if self.rights.get("readOnlyRootFilesystem"):
            options += ["--read-only", "--read-only-tmpfs=false"]
        options += ["--cap-drop=" + name for name in self.rights.get("capabilities", {}).get("drop", ())]
        return options + (["--entrypoint="] if "command" in self.container else [])

    def run(self, pod):
        env = {variable["name"]: self.value_of(variable, pod) for variable in self.container["env"]}
        mounts = {mount["mountPath"]: self.source_of(mount, pod) for mount in self.container["volumeMounts"]}
        command = [*self.container.get("command", ()), *self.container.get("args", ())]
        return self.podman.run(self.podman.image(self.tag), env, mounts, self.options(pod), command)


def check_chart(podman, chart):
    values = chart / "zkd-values.yaml"
    servers = StatefulSet(podman, helm.manifests("3", values.read_text() if values.exists() else None, chart=chart))
    probes = [probe["exec"]["command"] for key, probe in servers.container.items() if key.endswith("Probe") and "exec" in probe]
    for is_first in (True, False):
        with ExitStack() as stack:
            containers = [stack.enter_context(servers.run(pod)) for pod in servers.pods]
            check_servers(containers, servers.tag, write=is_first, read=True)
            for container in containers:
                for command in probes:
                    expect_success(container, command)
    return "%s, %d servers, %d probes each, data kept" % (servers.tag, len(servers.pods), len(probes))


def main():
    parser = argument_parser(__doc__, with_parts=True)
    parser.add_argument("--compose", type=Path, metavar="DIR", help="the directory with the Compose projects")
    parser.add_argument("--charts", type=Path, metavar="DIR", help="the directory with the charts")
    args = parser.parse_args()
    checks = [(check, directory) for check, parent in ((check_compose_file, args.compose), (check_chart, args.charts)) if parent
              for directory in sorted(parent.resolve().iterdir()) if directory.is_dir() and args.only in (None, directory.name)]
    if not checks:
        parser.error("there is nothing to test; name directories with --compose or --charts")
    enter_own_host()
    failed = 0
    with engine(args.zkd) as podman:
        run_podman("network", "create", "--disable-dns", "--subnet", POD_SUBNET + "0/24", "pods")
        for check, directory in checks:
            try:
                print("%s: %s" % (directory.name, check(podman, directory)), flush=True)
            except AssertionError:
                failed += 1
                print("%s: FAILED\n%s" % (directory.name, traceback.format_exc()), flush=True)
    print("%d passed, %d failed" % (len(checks) - failed, failed))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main() if os.geteuid() == 0 else "run this as root")
