"""Do the container images run wherever those of Apache, Confluent and Bitnami run?

    tests/system/run deployment/image.py --zkd target/release/zkd

Builds all variants with scripts/release, reads them with skopeo and umoci, and runs the default image's entry point in its
own root directory: as root, as another user, with a read-only root, and with the variables and volumes of the three
images. The images for the other architecture get a stand-in for zkd, and are only read. Needs Linux and root, and runs in a
network namespace of its own. Takes about a minute.
"""
import hashlib
import json
import os
import sys
import tarfile
import tempfile
from pathlib import Path

from support.client import Client
from support.comparisons import assert_equal
from support.containers import ROOT, Container, Image, enter_own_network, run
from support.program import argument_parser
from support.releases import MACHINES, Release, elf_machine
from support.servers import four_letter_word
from support.waiting import wait_until

PORT = 2181
# zkd's user in the image, and the group root.
OWN_USER, ROOT_GROUP = 1000, 0
OPEN = {"ALLOW_ANONYMOUS_LOGIN": "yes"}


def wait_until_serving(container, mode="standalone"):
    def answer():
        assert container.is_running, "the container has ended with exit code %s" % container.process.returncode
        try:
            return "Mode: " + mode in four_letter_word(PORT, "srvr")
        except OSError:
            return False

    wait_until(answer, "the server in the container should serve")


def check_container(image, data, uid, log=None, **options):
    """Starts a container twice; what was written in the first must be in the second. Returns what `wait` returns.

    `data` and `log` are the directories in the container where files must appear. They are volumes.
    """
    with tempfile.TemporaryDirectory(prefix="zk-test-") as volumes:
        os.chmod(volumes, 0o755)
        volume = options.pop("volume", data)
        mounts = {}
        for path in (volume, log):
            if path is not None:
                mounts[path] = Path(volumes, path.replace("/", "_"))
                mounts[path].mkdir()
                # An engine gives a new volume to root. Kubernetes gives it to the group of the pod.
                owner, group = options.get("user", "0:0").split(":")
                os.chown(mounts[path], 0, int(group))
                mounts[path].chmod(0o775)
        mounts.update(options.pop("mounts", {}))
        for is_first in (True, False):
            with Container(image, mounts=mounts, **options) as container:
                wait_until_serving(container)
                with Client(PORT) as client:
                    if is_first:
                        client.create("/kept")
                    assert client.exists("/kept"), "/kept is lost with the container"
                    client.close_session()
                assert_equal("the server's user", os.stat("/proc/%d" % container.pid).st_uid, uid)
                assert_equal("exit code after SIGTERM", container.stop(), 0)
        inside = mounts[volume] / os.path.relpath(data, volume)
        assert (inside / "version-2").is_dir() and (inside / "myid").read_text() == "1\n", (
            "expected the database and myid in %s, there is %s" % (data, sorted(os.listdir(inside))))
        if log is not None:
            assert list((mounts[log] / "version-2").glob("log.*")), "expected a transaction log in %s" % log


def check_file(zkd, image, directory):
    """The file is the same if it is built again, and `docker load` finds the same image in it."""
    again = Path(directory, "again.tar")
    run(ROOT / "scripts" / "build-image", "--binary", zkd, "--output", again)
    hashes = [hashlib.sha256(file.read_bytes()).hexdigest() for file in (image.file, again)]
    assert_equal("the hash of an image that is built again", hashes[1], hashes[0])
    for form in ("oci-archive", "docker-archive"):
        run("skopeo", "copy", "--quiet", "%s:%s" % (form, again), "dir:%s" % Path(directory, form))
    assert_equal("exposed ports", sorted(image.config["ExposedPorts"]), ["2181/tcp", "2888/tcp", "3888/tcp", "8080/tcp"])
    assert_equal("volumes", sorted(image.config["Volumes"]), ["/data", "/datalog", "/logs"])


def check_three_images(image):
    """The variables and volumes of the official image, of Confluent's and of Bitnami's."""
    check_container(image, "/data", OWN_USER, log="/datalog")
    check_container(image, "/data", 12345, log="/datalog", user="12345:%d" % ROOT_GROUP)
    confluent = {"ZOOKEEPER_CLIENT_PORT": str(PORT), "ZOOKEEPER_TICK_TIME": "2000"}
    check_container(image, "/var/lib/zookeeper/data", OWN_USER, log="/var/lib/zookeeper/log", env=confluent)
    check_container(image, "/bitnami/zookeeper/data", 1001, volume="/bitnami/zookeeper", env=OPEN, user="1001:%d" % ROOT_GROUP)
    # Without volumes, any user of the group root can write to the directories of the image.
    with Container(image, user="54321:%d" % ROOT_GROUP) as container:
        wait_until_serving(container)
        assert_equal("exit code after SIGTERM", container.stop(), 0)


def check_misplaced_data(image, directory):
    """A leftover variable of another image must not lead to an empty database. compose.py has more such cases."""
    volume = Path(directory, "misplaced")
    (volume / "version-2").mkdir(parents=True)
    for text in ("a volume is mounted for /var/lib/zookeeper/data", "but /var/lib/zookeeper/data has"):
        with Container(image, env={**OPEN, "ZOOKEEPER_CLIENT_PORT": str(PORT)}, mounts={"/var/lib/zookeeper/data": volume}) as container:
            wait_until(lambda: not container.is_running, "the server should refuse to start")
            reason = container.log_text().splitlines()[-1]
            assert text in reason and "-confluent" in reason, reason
        (volume / "version-2/snapshot.1").touch()


def check_read_only_root(image, directory):
    conf = Path(directory, "conf")
    conf.mkdir()
    os.chown(conf, OWN_USER, OWN_USER)
    check_container(image, "/data", OWN_USER, log="/datalog", user="%d:%d" % (OWN_USER, OWN_USER), read_only=True,
                    mounts={"/conf": conf})


def check_commands(image):
    """What probes and people run in the minimal image."""
    with Container(image) as container:
        wait_until_serving(container)
        for command in (["zkd", "probe", "ready"], ["zkd", "probe", "live", "--config", "/conf/zoo.cfg"], ["zkServer.sh", "status"],
                        ["zkd", "status"], ["zkCli.sh", "ls", "/"], ["./bin/zkServer.sh", "status"],
                        ["./bin/zkCli.sh", "ls", "/"]):
            done = container.execute(*command)
            assert done.returncode == 0, "%s has failed: %s" % (command, done)
        # It does not follow the version that the server reports, because users' probes name it.
        assert_equal("the working directory", image.config["WorkingDir"], "/apache-zookeeper-3.9.3-bin")
        container.stop()
    names = [sorted(file.name for file in directory.glob("zk*.sh"))
             for directory in (image.rootfs / image.config["WorkingDir"][1:] / "bin", image.rootfs / "usr/local/bin")]
    assert_equal("the scripts in ./bin", *names)


def check_relative_paths(image, directory):
    """The first images started in /, so these paths must still lead to the volumes."""
    config = Path(directory, "relative.cfg")
    config.write_text("dataDir=data\ndataLogDir=datalog\nclientPort=%d\n" % PORT)
    check_container(image, "/data", OWN_USER, log="/datalog", mounts={"/conf/zoo.cfg": config})


def check_own_start_script(image):
    """As in Altinity's manifests: bash replaces the entry point and writes the files, and the probe uses a relative path."""
    start = """set -e; data=/var/lib/zookeeper/data; chown -R "$(whoami)" $data; echo 1 >$data/myid
        printf '%s\\n' dataDir=$data clientPort=2181 initLimit=5 syncLimit=2 standaloneEnabled=false \\
            '4lw.commands.whitelist=*' server.1=localhost:2888:3888 >/conf/zoo.cfg
        echo 'JVMFLAGS="-Xmx1G"' >/conf/java.env; exec zkServer.sh start-foreground"""
    probe = "exec 3<>/dev/tcp/127.0.0.1/2181 && printf mntr >&3 && tee <&3 | grep leader && ./bin/zkCli.sh ls /"
    with Container(image, command=["bash", "-c", start], user="%d:%d" % (OWN_USER, OWN_USER)) as container:
        wait_until_serving(container, "leader")
        done = container.execute("bash", "-c", probe)
        assert done.returncode == 0 and "[zookeeper]" in done.stdout, done
        container.stop()


def stand_in(machine, directory):
    """A file that begins like a program for this ELF machine."""
    file = Path(directory, "stand-in")
    file.write_bytes(b"\x7fELF".ljust(18, b"\0") + machine.to_bytes(2, "little"))
    return file


def program_machines(layer):
    """The ELF machines of all programs and libraries in a layer."""
    with tarfile.open(layer) as files:
        headers = [files.extractfile(info).read(20) for info in files if info.isreg()]
    return [int.from_bytes(header[18:], "little") for header in headers if header.startswith(b"\x7fELF")]


def check_architectures(release, directory):
    """Each architecture finds its own image in the multi-architecture one, and all programs in it are for that architecture."""
    for suffix, programs_min in (("", 1), ("-shell", 100), ("-official", 100), ("-bitnami", 100), ("-confluent", 100)):
        for machine, (name, architecture) in MACHINES.items():
            copy = Path(directory, architecture + suffix)
            run("skopeo", "--override-arch", architecture, "copy", "--quiet",
                "oci-archive:%s" % release.file("zkd-*.[0-9]-image%s.tar" % suffix), "dir:%s" % copy)
            manifest = json.loads((copy / "manifest.json").read_text())
            single = run("skopeo", "inspect", "--raw", "oci-archive:%s" % release.file("*-%s-image%s.tar" % (name, suffix)))
            assert_equal("the manifest for %s" % architecture, manifest, json.loads(single))
            config, *layers = (copy / blob["digest"].split(":")[1] for blob in (manifest["config"], *manifest["layers"]))
            assert_equal("the architecture", json.loads(config.read_text())["architecture"], architecture)
            found = [machine for layer in layers for machine in program_machines(layer)]
            assert set(found) == {machine} and len(found) >= programs_min, "the ELF machines in %s are %s" % (copy.name, found)


def check_shell(image, directory):
    """What charts and compose files run in other images. At last, how Bitnami's chart starts the image."""
    with Container(image) as container:
        wait_until_serving(container)
        for script, output in (
                ('[[ $(echo srvr | nc -w 30 localhost 2181) =~ Mode:\\ ([a-z]+) ]] && echo "${BASH_REMATCH[1]}"', "standalone\n"),
                ("curl --silent --fail localhost:8080/commands/ruok | grep -c '\"error\" *: *null'", "1\n"),
                ("echo srvr | timeout 30 nc localhost 2181 | awk '/^Mode/ {print $2}' | sed s/alone//", "stand\n"),
                ("hostname -s; test -s $SSL_CERT_FILE /etc/ssl/certs/ca-certificates.crt", "container\n")):
            done = container.execute("bash", "-c", script)
            assert_equal("the output of %s (%s)" % (script, done.stderr), done.stdout, output)
        container.stop()
    mounts = {}
    for path in ("/tmp", "/opt/bitnami/zookeeper/conf", "/opt/bitnami/zookeeper/logs"):
        mounts[path] = Path(directory, path.replace("/", "_"))
        mounts[path].mkdir()
        mounts[path].chmod(0o777)
    start = "export ZOO_SERVER_ID=1; exec /entrypoint.sh /run.sh"
    check_container(image, "/bitnami/zookeeper/data", 1001, volume="/bitnami/zookeeper", env=OPEN, user="1001:1001", read_only=True,
                    mounts=mounts, command=["/bin/bash", "-ec", start])
    with Container(image, env={**OPEN, "ZOO_4LW_COMMANDS_WHITELIST": "srvr, ruok"}) as container:
        wait_until_serving(container)
        for port, expected in ((PORT, 0), (PORT + 1, 1)):
            done = container.execute("/opt/bitnami/scripts/zookeeper/healthcheck.sh", ZOO_PORT_NUMBER=str(port),
                                     ZOO_HC_TIMEOUT="30")
            assert_equal("exit code of healthcheck.sh for port %d" % port, done.returncode, expected)
        container.stop()


def main():
    args = argument_parser(__doc__).parse_args()
    enter_own_network()
    zkd = os.path.abspath(args.zkd)
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        own = elf_machine(zkd)
        (other,) = MACHINES.keys() - {own}
        release = Release([zkd, stand_in(other, directory)], Path(directory, "dist"), "--only=images")
        check_architectures(release, directory)
        minimal, shell = (Image(zkd, variant, directory, release.file("*-%s-image%s.tar" % (MACHINES[own][0], suffix)))
                          for variant, suffix in (("minimal", ""), ("shell", "-shell")))
        check_file(zkd, minimal, directory)
        for image in (minimal, shell):
            check_three_images(image)
        check_misplaced_data(minimal, directory)
        check_read_only_root(minimal, directory)
        check_commands(minimal)
        check_relative_paths(minimal, directory)
        check_shell(shell, directory)
        check_own_start_script(shell)
        sizes = [os.path.getsize(image.file) / 1e6 for image in (minimal, shell)]
    print("both images run like three others, as root and as other users, also with a read-only root; %.0f and %.0f MB" % tuple(sizes))
    return 0


if __name__ == "__main__":
    sys.exit(main() if os.geteuid() == 0 else "run this as root")
