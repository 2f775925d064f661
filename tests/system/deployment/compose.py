"""Is it enough to change only the image, in a real container engine?

    tests/system/run deployment/compose.py --zkd target/release/zkd
    tests/system/run deployment/compose.py --zkd target/release/zkd --only tags
    tests/system/run deployment/compose.py --zkd target/release/zkd --only upgrade --previous ZKD_0_6_0

Builds the images, loads them into Podman, and runs Compose files in the style of the documentation of the official image, of
Bitnami's and of Confluent's. Needs Linux and root. It has a network of its own, and pulls nothing.

    tags        one server of each tag, with a login and without capabilities, through `down` and `up`
    apache      one server on data that Apache wrote; Apache then takes them back
    ensembles   three servers of each tag, with variables of other images among their own, through `down` and `up`
    volumes     no server starts on an empty database while its data are elsewhere
    losses      the step that accepts a loss works in a container that exits at once
    logins      no demand for a login and no server ID is dropped
    scripts     the images' scripts, called by a shell; users; orphans
    upgrade     from the image of 0.6.0; only with --previous, and needs git's history
"""
import io
import os
import re
import subprocess
import sys
import tarfile
from dataclasses import dataclass
from pathlib import Path

from support.client import Client, error_code
from support.codes import NO_AUTH, SESSION_CLOSED_REQUIRE_SASL_AUTH
from support.comparisons import assert_equal
from support.containers import ROOT, run
from support.engine import Project, engine, enter_own_host
from support.engine import podman as run_podman
from support.program import argument_parser, run_parts
from support.servers import Apache39
from support.waiting import wait_until

PORT = 2181
RELEASE_0_6_0 = "f91965e"
ZNODES = ["topic%d" % number for number in range(20)]
JAAS = """Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_app="secret"; };
Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="app" password="secret"; };
"""
JAAS_FLAGS = ("-Djava.security.auth.login.config=/etc/jaas.conf "
              "-Dzookeeper.authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider")
DEMAND = "sessionRequireClientSASLAuth=true"
LOGIN_FLAGS = JAAS_FLAGS + " -Dzookeeper." + DEMAND
TEMPLATE = "/etc/confluent/docker/zookeeper.properties.template"
OPEN = {"ALLOW_ANONYMOUS_LOGIN": "yes"}
HOSTS = ("zk1", "zk2", "zk3")


@dataclass(frozen=True)
class Model:
    """An image that zkd replaces. `data` is the directory of the snapshots in the first of its `volumes`."""

    tag: str
    uid: int
    gid: int
    volumes: tuple[str, ...]
    data: str
    env: dict[str, str]
    login: dict[str, str]
    shell: tuple[str, ...]
    id_variable: str
    members: dict[str, str]


OFFICIAL = Model("official", 1000, 1000, ("/data", "/datalog"), ".", {}, {"JVMFLAGS": LOGIN_FLAGS}, ("zkCli.sh",), "ZOO_MY_ID",
                 {"ZOO_SERVERS": " ".join("server.%d=%s:2888:3888;2181" % server for server in enumerate(HOSTS, 1))})
BITNAMI = Model("bitnami", 1001, 0, ("/bitnami",), "zookeeper/data", OPEN,
                {"ZOO_ENABLE_AUTH": "yes", "ZOO_SERVER_USERS": "app", "ZOO_SERVER_PASSWORDS": "secret", "ZOO_CLIENT_USER": "app",
                 "ZOO_CLIENT_PASSWORD": "secret"},
                ("zkCli.sh",), "ZOO_SERVER_ID", {"ZOO_SERVERS": ",".join(host + ":2888:3888" for host in HOSTS)})
CONFLUENT = Model("confluent", 1000, 1000, ("/var/lib/zookeeper/data", "/var/lib/zookeeper/log"), ".",
                  {"ZOOKEEPER_CLIENT_PORT": str(PORT), "ZOOKEEPER_TICK_TIME": "2000"}, {"KAFKA_OPTS": LOGIN_FLAGS},
                  ("zookeeper-shell", "localhost:2181"), "ZOOKEEPER_SERVER_ID",
                  {"ZOOKEEPER_SERVERS": ";".join(host + ":2888:3888" for host in HOSTS)})
MODELS = (OFFICIAL, BITNAMI, CONFLUENT)


def fill(address, port=PORT):
    with Client(port, host=address) as client:
        for name in ZNODES:
            client.create("/" + name)
        client.close_session()


def expect_znodes(address, *more, port=PORT):
    with Client(port, host=address) as client:
        client.sync()
        assert_equal("the znodes", sorted(client.children("/")), sorted([*ZNODES, "zookeeper", *more]))
        client.close_session()


def expect_login_required(container):
    with Client(PORT, host=container.address) as client:
        assert_equal("a create without a login", error_code(client.create, "/anonymous"), SESSION_CLOSED_REQUIRE_SASL_AUTH)


def expect_output(container, command, text):
    done = container.execute(*command)
    assert done.returncode == 0 and text in done.stdout, "expected %r from %s" % (text, done)


def new_volumes(podman, model):
    return {path: podman.new_directory(model.uid, model.gid) for path in model.volumes}


def apache_on(model, volumes):
    data, *log = volumes.values()
    return Apache39(data_dir=str(data / model.data), extra={"dataLogDir": str(log[0])} if log else {})


def written_by_apache(podman, model):
    """The model's volumes, as its own image leaves them."""
    volumes = new_volumes(podman, model)
    with apache_on(model, volumes) as apache:
        fill("127.0.0.1", apache.port)
    run("chown", "-R", "%d:%d" % (model.uid, model.gid), *volumes.values())
    return volumes


def owners(volumes):
    return {file.stat().st_uid for volume in volumes.values() for file in (volume, *volume.rglob("*"))}


def compose_file(services):
    """Gives each service its name as its host name, and declares the named volumes."""
    sources = [volume.split(":")[0] for service in services.values() for volume in service["volumes"]]
    return {"services": {name: {"hostname": name, **service} for name, service in services.items()},
            "volumes": {source: {} for source in sources if not source.startswith("/")}}


def named_volumes(model, service):
    return ["%s%d:%s" % (service, number, path) for number, path in enumerate(model.volumes)]


def check_tags(podman):
    jaas = "%s:/etc/jaas.conf:ro" % podman.new_file(JAAS)
    services = {model.tag: {"image": podman.image(model.tag), "environment": {**model.env, **model.login}, "cap_drop": ["ALL"],
                            "volumes": [*named_volumes(model, model.tag), jaas]} for model in MODELS}
    # Like the official image, that tag starts as root.
    services["official"]["user"] = "zookeeper"
    with Project(podman.new_directory(), compose_file(services)) as project:
        containers = project.up()
        for model in MODELS:
            container = containers[model.tag]
            container.expect_serving()
            assert_equal("the user of the tag " + model.tag, container.uid, model.uid)
            expect_login_required(container)
            expect_output(container, [*model.shell, "create", "/kept", model.tag], "Created /kept")
        project.down()
        containers = project.up()
        for model in MODELS:
            containers[model.tag].expect_serving()
            expect_output(containers[model.tag], [*model.shell, "get", "/kept"], model.tag)
    return "each tag demands its login, needs no capabilities, and keeps its data through down and up"


def check_apache(podman):
    for model in MODELS:
        volumes = written_by_apache(podman, model)
        service = {"environment": model.env, "volumes": ["%s:%s" % (source, path) for path, source in volumes.items()]}
        with Project(podman.new_directory(), compose_file({"zk": service})) as project:
            for number, variant in enumerate((model.tag, "shell")):
                project.content["services"]["zk"]["image"] = podman.image(variant)
                container = project.up()["zk"]
                container.expect_serving()
                expect_znodes(container.address, *["new0"][:number])
                expect_output(container, ["zkCli.sh", "create", "/new%d" % number], "Created")
                project.down()
                assert_equal("the owners after the tag " + variant, owners(volumes), {model.uid})
        with apache_on(model, volumes) as apache:
            expect_znodes("127.0.0.1", "new0", "new1", port=apache.port)
    return "each tag and the default image serve Apache's data, change no owner, and Apache takes the data back"


def ensemble_file(model, image, stray):
    return compose_file({host: {"image": image, "volumes": named_volumes(model, host),
                                "environment": {**stray, **model.env, **model.members, model.id_variable: str(number)}}
                         for number, host in enumerate(HOSTS, 1)})


def start_ensemble(project):
    containers = list(project.up().values())
    assert_equal("the modes", sorted(container.expect_serving() for container in containers), ["follower", "follower", "leader"])
    return containers


def check_ensembles(podman):
    stray = {**OPEN, **CONFLUENT.env, **{model.id_variable: "9" for model in MODELS}}
    for model in MODELS:
        with Project(podman.new_directory(), ensemble_file(model, podman.image(model.tag), stray)) as project:
            fill(start_ensemble(project)[0].address)
            project.down()
            for container in start_ensemble(project):
                expect_znodes(container.address)
                for other in MODELS:
                    assert_equal("a warning about " + other.id_variable,
                                 other.id_variable + " has no effect" in container.log_text(), other != model)
    return "three servers of each tag name the variables of other images, and keep their data through down and up"


def check_volumes(podman):
    default, confluent = podman.image("shell"), podman.image("confluent")
    volumes = written_by_apache(podman, CONFLUENT)
    data, log = CONFLUENT.volumes
    for image, env in ((default, OPEN), (default, {"ZOO_MY_ID": "1"}), (podman.image("official"), {}), (podman.image("bitnami"), {})):
        with podman.run(image, {**CONFLUENT.env, **env}, volumes) as container:
            container.expect_refusal("but %s has" % log, "-confluent")
    for image, env in ((confluent, OPEN), (confluent, {"ZOOKEEPER_DATA_DIR": "/data"}), (default, {"ZOOKEEPER_DATA_DIR": "/data"})):
        with podman.run(image, {**CONFLUENT.env, **env}, volumes) as container:
            container.expect_serving()
            expect_znodes(container.address)

    # Compose hands an unnamed volume on to the next image if that declares it too.
    volumes = written_by_apache(podman, CONFLUENT)
    with podman.run(default, CONFLUENT.env, {data: volumes[data]}) as container:
        container.expect_refusal("its transaction logs are not in " + log, "-confluent")
        (volumes[data] / "initialize").write_text(loss_of(container))
    with podman.run(confluent, CONFLUENT.env, {data: volumes[data]}) as container:
        container.expect_serving()
        assert "no named volume is mounted for " + log in container.log_text()
        assert_equal("the volumes", sorted(mount["Destination"] for mount in container.inspect()["Mounts"]),
                     ["/etc/zookeeper/secrets", data, log])

    for image, env, path in ((default, OPEN, "/data"), (confluent, CONFLUENT.env, "/var/lib/zookeeper"),
                             (podman.image("official"), {}, "/bitnami")):
        with podman.run(image, env, {path: podman.new_directory(1000)}) as container:
            container.expect_refusal("a volume is mounted for " + path)
    # A command that replaces the entry point does not get around the check.
    script = "echo dataDir=/tmp/zk >/conf/zoo.cfg; echo clientPort=2181 >>/conf/zoo.cfg; exec zkServer.sh start-foreground"
    with podman.run(default, {}, {"/data": podman.new_directory()}, ["--entrypoint=bash"], ["-c", script]) as container:
        container.expect_refusal("a volume is mounted for /data")
    # No volume at all, one with other files, and one beside the right one.
    for mounts in ({}, {"/data": podman.new_file("a script").parent}, {"/data": podman.new_directory(), **new_volumes(podman, BITNAMI)}):
        with podman.run(default, OPEN, mounts) as container:
            container.expect_serving()
    with podman.run(confluent, CONFLUENT.env, options=["--tmpfs=/var/lib/zookeeper"]) as container:
        container.expect_serving()
    [volume] = written_by_apache(podman, BITNAMI).values()
    for mounts in ({"/bitnami/zookeeper": volume}, {"/bitnami": volume / "zookeeper"}):
        with podman.run(podman.image("bitnami"), OPEN, mounts) as container:
            container.expect_refusal("has no data, but")
    # The path of a fourth image, and a backup below the right one.
    own = {path: podman.new_directory(1000) for path in OFFICIAL.volumes}
    for path, found in (("/opt/zk", "/opt/zk/zookeeper/data"), ("/data/backup", "/data/backup/zookeeper/data")):
        with podman.run(podman.image("official"), {}, {**own, path: volume}) as container:
            container.expect_refusal("but %s has" % found, "> /data/initialize")

    template = podman.new_file("dataDir=%s\nclientPort=2181\n" % data)
    mounts = {data: podman.new_directory(1000), TEMPLATE: template}
    for use in (fill, expect_znodes):
        with podman.run(confluent, CONFLUENT.env, mounts) as container:
            container.expect_serving()
            use(container.address)
    return "no server starts on an empty database while its data are elsewhere, and the others start"


def loss_of(container):
    container.expect_refusal("To accept the loss instead")
    return re.findall(r"echo (loss-\w+) >", container.log_text())[-1]


def check_losses(podman):
    [other] = written_by_apache(podman, BITNAMI).values()
    default = podman.image("shell")
    # The data of another image, a database in any volume, and a volume that the server would not use.
    for image, env, data, mounts in (
            (default, {}, "/data", {"/data": podman.new_directory(1000), "/bitnami": other}),
            (podman.image("confluent"), CONFLUENT.env, CONFLUENT.volumes[0], {**new_volumes(podman, CONFLUENT), "/opt/zk": other}),
            (podman.image("bitnami"), OPEN, "/bitnami/zookeeper/data", {"/data": podman.new_directory(1000)})):
        with podman.run(image, env, mounts) as container:
            name = loss_of(container)
            # The commands of docs/operator-guide/containers.md.
            for text in ("", "loss-00000000\n", name + "\n"):
                assert_equal("the name of the loss", loss_of(container), name)
                run_podman("cp", podman.new_file(text), "%s:%s/initialize" % (container.name, data))
                run_podman("start", container.name)
            container.expect_serving()
            run_podman("restart", container.name)
            container.expect_serving()

    own = {path: podman.new_directory(1000) for path in OFFICIAL.volumes}
    with podman.run(default, {}, {**own, "/bitnami": other}) as container:
        name = loss_of(container)
    with podman.run(default, {"ZKD_ACCEPT_LOSS": "yes"}, own) as container:
        container.expect_refusal("expected the name of a loss")
    for env in ({"ZKD_ACCEPT_LOSS": name}, {"ZKD_ACCEPT_LOSS": name}, {}):
        with podman.run(default, env, {**own, "/bitnami": other}) as container:
            container.expect_serving()
    with podman.run(default, {"ZKD_ACCEPT_LOSS": name}, {**own, "/var/lib/zookeeper/data": other / BITNAMI.data}) as container:
        assert loss_of(container) != name, "another loss has the same name"
    return "only the name of a loss accepts it, from a copied file or from the variable, and the server can then restart"


def check_logins(podman):
    default, confluent, official = (podman.image(variant) for variant in ("shell", "confluent", "official"))
    jaas = {"/etc/jaas.conf": podman.new_file(JAAS)}
    plain, demanding = podman.new_file("clientPort=2181\n"), podman.new_file("clientPort=2181\n%s\n" % DEMAND)
    for image in (default, confluent):
        for env, mounts in (({"EXTRA_ARGS": "-name zookeeper " + LOGIN_FLAGS}, {}), ({"KAFKA_OPTS": JAAS_FLAGS}, {TEMPLATE: demanding})):
            with podman.run(image, {**CONFLUENT.env, **env}, {**jaas, **mounts}) as container:
                container.expect_serving()
                expect_login_required(container)
    for image, env, mounts, text in (
            (confluent, CONFLUENT.env, {TEMPLATE: podman.new_file("clientPort={{ env['PORT'] }}")}, "uses Jinja"),
            (confluent, CONFLUENT.env, {"/etc/kafka/zookeeper.properties": demanding}, "is replaced at every start"),
            (confluent, {**CONFLUENT.env, "JVMFLAGS": LOGIN_FLAGS}, {}, "JVMFLAGS requires authentication"),
            (default, {**CONFLUENT.env, **OPEN}, {TEMPLATE: demanding}, TEMPLATE + " requires authentication"),
            (default, {}, {"/opt/bitnami/zookeeper/conf/zoo.cfg": demanding}, "-bitnami"),
            (default, {**CONFLUENT.env, **CONFLUENT.members, **OPEN}, {}, "ZOOKEEPER_SERVERS names the members"),
            (official, {"ZOO_CFG_EXTRA": DEMAND}, {"/conf/zoo.cfg": plain}, "ask for sessionRequireClientSASLAuth")):
        with podman.run(image, env, mounts) as container:
            container.expect_refusal(text)
    with podman.run(official, {"ZOO_CFG_EXTRA": "snapCount=9"}, {"/conf/zoo.cfg": plain, TEMPLATE: plain}) as container:
        container.expect_serving()
        assert TEMPLATE + " has no effect" in container.log_text()
    with podman.run(official, {"JVMFLAGS": "@/options"}, {"/options": podman.new_file(LOGIN_FLAGS), **jaas}) as container:
        container.expect_serving()
        expect_login_required(container)
    with podman.run(official, OFFICIAL.members, {"/conf/zoo.cfg": plain}) as container:
        container.expect_serving()
        assert "the servers in the variables have no effect" in container.log_text()
    with podman.run(official, {}, {"/apache-zookeeper-3.9.3-bin/conf/zoo.cfg": podman.new_file("clientPort=2999")}) as container:
        container.expect_serving()
    named = {"/own.cfg": podman.new_file("dataDir=/bitnami/zookeeper/data\nclientPort=2181\nenforce.auth.enabled=true\n"
                                         "enforce.auth.schemes=digest\n")}
    with podman.run(podman.image("bitnami"), OPEN, named, command=["/run.sh", "/own.cfg"]) as container:
        container.expect_serving()
        expect_login_required(container)
        expect_output(container, ["curl", "-s", "localhost:8080/commands/ruok"], "ruok")
    with podman.run(podman.image("bitnami"), BITNAMI.login, named, command=["/run.sh", "/own.cfg"]) as container:
        container.expect_refusal("ask for sessionRequireClientSASLAuth")
    # The second `configure` is that of a restart.
    append = "./configure && echo %s >>/etc/kafka/zookeeper.properties && " % DEMAND
    command = ["bash", "-c", "cd /etc/confluent/docker; %sexec ./launch" % (append * 2)]
    with podman.run(confluent, {**CONFLUENT.env, "KAFKA_OPTS": JAAS_FLAGS}, jaas, command=command) as container:
        container.expect_serving()
        expect_login_required(container)
    edited_copy = podman.new_file("# The container writes this file at every start.\nclientPort=2181\n%s\n" % DEMAND)
    with podman.run(confluent, CONFLUENT.env, {"/etc/kafka/zookeeper.properties": edited_copy}) as container:
        container.expect_refusal("is replaced at every start")
    # As Bitnami's image writes it.
    old = podman.new_file("clientPort=2181\nauthProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n"
                          "dataDir=/bitnami/zookeeper/data\njava.security.auth.login.config=/etc/jaas.conf\n")
    admits = {**BITNAMI.login, "ZOO_CFG_sessionRequireClientSASLAuth": "false"}
    with podman.run(podman.image("bitnami"), admits, {"/opt/bitnami/zookeeper/conf/zoo.cfg": old, **jaas}) as container:
        container.expect_serving()
        with Client(PORT, host=container.address) as client:
            assert_equal("an anonymous create below /", error_code(client.create, "/anonymous"), NO_AUTH)

    for model in MODELS:
        volumes = new_volumes(podman, model)
        my_id = next(iter(volumes.values())) / model.data / "myid"
        for number in ("1", "2"):
            with podman.run(podman.image(model.tag), {**model.env, model.id_variable: number}, volumes) as container:
                container.expect_serving()
        assert_equal("myid of the tag " + model.tag, my_id.read_text(), "2\n" if model is CONFLUENT else "1\n")
        if model is not CONFLUENT:
            with podman.run(podman.image(model.tag), {**model.env, **model.members, model.id_variable: "2"}, volumes) as container:
                container.expect_refusal(model.id_variable + " is 2, but")
    with podman.run(default, {**OPEN, **OFFICIAL.members, "ZOO_MY_ID": "2"}) as container:
        container.expect_refusal("ZOO_MY_ID is 2, but other variables are for Bitnami's image", "-official")
    return "a template, EXTRA_ARGS and a server ID apply, or the start is refused"


def check_scripts(podman):
    edit = "echo 4lw.commands.whitelist=srvr,ruok >>"
    for model, script, probe in (
            (OFFICIAL, "exec sh /docker-entrypoint.sh zkServer.sh start-foreground", "sh ./bin/zkServer.sh status"),
            (BITNAMI, edit + "/opt/bitnami/zookeeper/conf/zoo.cfg; exec /run.sh", "/opt/bitnami/scripts/zookeeper/healthcheck.sh"),
            (CONFLUENT, "cd /etc/confluent/docker; ./configure; %s/etc/kafka/zookeeper.properties; exec ./launch" % edit,
             "cub zk-ready localhost:2181 60 && ! cub zk-ready localhost:1 1 && echo ruok | nc localhost 2181 | grep imok")):
        with podman.run(podman.image(model.tag), model.env, command=["bash", "-c", script]) as container:
            container.expect_serving()
            assert_equal("the user of the tag " + model.tag, container.uid, model.uid)
            expect_output(container, ["bash", "-c", probe], "")

    # An engine creates a missing host directory for root.
    for model, uid in ((OFFICIAL, 1000), (BITNAMI, 1001), (CONFLUENT, 0)):
        volumes = {path: podman.new_directory() for path in model.volumes}
        if model is not OFFICIAL:
            with podman.run(podman.image(model.tag), model.env, volumes) as container:
                container.expect_refusal("user %d" % model.uid, "change its owner")
        with podman.run(podman.image(model.tag), model.env, volumes, ["--user=0"]) as container:
            container.expect_serving()
            assert_equal("the user of the tag %s, started as root" % model.tag, container.uid, uid)
    with podman.run(podman.image("official"), options=["--cap-drop=ALL"]) as container:
        container.expect_serving()
        assert "the server runs as root" in container.log_text()
    volumes = {path: podman.new_directory() for path in OFFICIAL.volumes}
    for use in (fill, expect_znodes):
        with podman.run(podman.image("official"), {}, volumes, ["--cap-drop=ALL", "--cap-add=CHOWN,SETGID,SETUID"]) as container:
            container.expect_serving()
            use(container.address)
            expect_output(container, ["zkServer.sh", "status"], "Mode: standalone")
    with podman.run(podman.image("shell"), CONFLUENT.env, new_volumes(podman, CONFLUENT), ["--cap-drop=ALL"]) as container:
        container.expect_refusal("-confluent")

    with podman.run(podman.image("official")) as container:
        container.expect_serving()
        orphan = container.execute("bash", "-c", "sleep 1000 >/dev/null 2>&1 & echo $!").stdout.strip()
        expect_output(container, ["bash", "-c", "grep PPid /proc/%s/status && kill %s" % (orphan, orphan)], "\t1\n")
        wait_until(lambda: container.execute("test", "-e", "/proc/" + orphan).returncode == 1, "the orphan should be reaped")
        # A reload runs a child process, whose exit status must not be taken from it.
        expect_output(container, ["zkd", "reload", "--config", "/conf/zoo.cfg"], "")
    return "shells can call each image's scripts, each tag runs as its user, and orphans are reaped"


def check_upgrade(podman, previous):
    sources = podman.new_directory()
    archive = subprocess.run(["git", "-C", ROOT, "archive", RELEASE_0_6_0], capture_output=True, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        files.extractall(sources)
    run("env", "SOURCE_DATE_EPOCH=1", sources / "scripts/build-image", "--binary", podman.stripped(previous), "--variant", "shell",
        "--output", sources / "image.tar")
    old = podman.load(sources / "image.tar")
    for model in MODELS:
        with Project(podman.new_directory(), ensemble_file(model, old, {})) as project:
            fill(start_ensemble(project)[0].address)
            for variant in ("shell", model.tag):
                project.down()
                for service in project.content["services"].values():
                    service["image"] = podman.image(variant)
                    # The default image has given Bitnami's volumes to its own user.
                    service.update({"user": "1000:0"} if variant == "bitnami" else {})
                for container in start_ensemble(project):
                    expect_znodes(container.address)
    # Places where the default image puts data, and the images that it replaced do not.
    for env, paths in (({**CONFLUENT.env, "ZOOKEEPER_DATA_DIR": "/data", "ZOOKEEPER_DATA_LOG_DIR": "/datalog"}, OFFICIAL.volumes),
                       (CONFLUENT.env, ["/var/lib/zookeeper"]), ({**OPEN, **CONFLUENT.env}, BITNAMI.volumes),
                       ({**OPEN, "ZOO_DATA_DIR": "/zk"}, ["/zk"])):
        volumes = {path: podman.new_directory(1000) for path in paths}
        with podman.run(old, env, volumes) as container:
            container.expect_serving()
            fill(container.address)
        with podman.run(podman.image("shell"), env, volumes) as container:
            container.expect_serving()
            expect_znodes(container.address)
        with podman.run(podman.image("bitnami" if env.keys() & OPEN else "confluent"), env, volumes) as container:
            container.expect_refusal("change its owner" if paths == BITNAMI.volumes else paths[0])
    return "the default image and the tags serve what the image of 0.6.0 wrote, or say where it is"


def main():
    parser = argument_parser(__doc__, with_parts=True)
    parser.add_argument("--previous", type=Path, metavar="PATH", help="the binary of 0.6.0")
    parser.add_argument("--if-possible", action="store_true", help="if this host cannot run containers, say why, and pass")
    args = parser.parse_args()
    enter_own_host()
    parts = {"tags": check_tags, "apache": check_apache, "ensembles": check_ensembles, "volumes": check_volumes,
             "losses": check_losses, "logins": check_logins, "scripts": check_scripts}
    if args.previous:
        parts["upgrade"] = lambda podman: check_upgrade(podman, args.previous.resolve())
    with engine(args.zkd) as podman:
        if obstacle := podman.obstacle():
            print("NOT TESTED, because this host cannot run containers: " + obstacle)
            return 0 if args.if_possible else 1
        run_parts(parts, args.only, podman)
    return 0


if __name__ == "__main__":
    sys.exit(main() if os.geteuid() == 0 else "run this as root")
