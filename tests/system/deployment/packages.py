"""Can zkd be installed from its packages, as a user would do it?

    tests/system/run deployment/packages.py --zkd target/static/zkd [--only PART]

The binary must be static: scripts/build-static. `scripts/release` packs it twice, and both results must be the
same. Then:

    static   three servers find each other by host names in a root directory that has nothing else
    debian   in a Debian that boots for this test, the package takes over from Debian's ZooKeeper, and back;
             systemd starts, reloads and restarts the server
    deb, rpm, tarball
             each starts a server on a new machine, and none where there are signs of another server; no installation
             or upgrade changes an existing configuration or data; zkd-backup.service backs the server up
    layout   the tarball works in place of Apache's, with the steps that installers take

The RPM is installed by Debian's rpm, and the tarball by the commands in docs/operator-guide/installation.md. A binary for arm64 runs
under QEMU. deployment/image.py and deployment/wheel.py test the other packages. Needs root. Takes about two minutes.
"""
import filecmp
import os
import re
import shutil
import subprocess
import tempfile
import time
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from support.booted_debian import CACHE, BootedDebian, in_own_mounts
from support.client import Client
from support.comparisons import assert_equal
from support.name_server import NameServer
from support.ports import reserve_port
from support.program import argument_parser, run_parts
from support.releases import MACHINES, ROOT, Release, elf_machine, emulation
from support.servers import four_letter_word
from support.waiting import wait_until

# Nothing else on this machine listens here.
DNS_ADDRESS = "127.90.75.68"
DEBIAN_PACKAGES = os.path.join(CACHE, "debian-zookeeper")


def check_static(zkd, _):
    """Two host names are in /etc/hosts, and DNS knows the third."""
    headers = subprocess.run(["readelf", "--program-headers", zkd], stdout=subprocess.PIPE, text=True, check=True).stdout
    assert "INTERP" not in headers, "expected a static binary (scripts/build-static), but %s needs a dynamic linker" % zkd
    root = tempfile.mkdtemp(prefix="zk-test-")
    servers = []
    name_server = NameServer(DNS_ADDRESS)
    name_server.publish("zk3", "127.0.1.3")
    try:
        shutil.copy(zkd, os.path.join(root, "zkd"))
        os.mkdir(os.path.join(root, "etc"))
        files = {"hosts": "127.0.1.1 zk1\n127.0.1.2 zk2\n", "resolv.conf": "nameserver %s\n" % DNS_ADDRESS,
                 # The binary has no such module, and must not look for one on the machine.
                 "nsswitch.conf": "hosts: mymachines resolve [!UNAVAIL=return]\n"}
        for name, text in files.items():
            with open(os.path.join(root, "etc", name), "w") as f:
                f.write(text)
        ports = {number: reserve_port() for number in (1, 2, 3)}
        lines = "".join("server.%d=zk%d:%d:%d;%d\n" % (n, n, reserve_port(), reserve_port(), port) for n, port in ports.items())
        for number in ports:
            os.mkdir(os.path.join(root, "data%d" % number))
            with open(os.path.join(root, "data%d" % number, "myid"), "w") as f:
                f.write(str(number))
            with open(os.path.join(root, "zoo%d.cfg" % number), "w") as f:
                f.write("dataDir=/data%d\ninitLimit=10\nsyncLimit=5\nadmin.enableServer=false\n%s" % (number, lines))
            with open(os.path.join(root, "log%d" % number), "wb") as log:
                servers.append(subprocess.Popen([*emulation(zkd), "chroot", root, "/zkd", "--config", "/zoo%d.cfg" % number],
                                                env={"PATH": os.environ["PATH"]}, stdin=subprocess.DEVNULL, stdout=log, stderr=log))

        def modes():
            found = []
            for port in ports.values():
                try:
                    found += re.findall("Mode: (.*)", four_letter_word(port, "srvr"))
                except OSError:
                    return None
            return sorted(found) == ["follower", "follower", "leader"]

        wait_until(modes, lambda: "the servers should form an ensemble:\n" + "\n".join(
            open(os.path.join(root, "log%d" % number), errors="replace").read()[-3000:] for number in ports))
        assert name_server.asked == {"zk3"}, "expected only questions for zk3 by DNS, got %s" % name_server.asked
        with Client(ports[1]) as client:
            client.create("/static", b"")
        return "static: three servers found each other by host names in an empty root directory"
    finally:
        for server in servers:
            server.kill()
            server.wait()
        name_server.close()
        shutil.rmtree(root)


class Service:
    """zkd or Apache's server in the booted Debian, asked through `zkd cli`."""

    def __init__(self, debian):
        self.debian = debian

    def get(self, name):
        """The data of a znode, or what the shell says instead."""
        output = self.debian.run("/zkd-static cli get /%s" % name, check=False)
        lines = [line for line in output.splitlines() if line and not line.startswith(("Connecting", "WATCHER", "WatchedEvent"))]
        return "\n".join(lines)

    def create(self, name, data):
        def is_created():
            self.debian.run("/zkd-static cli create /%s %s" % (name, data), check=False)
            return self.get(name) == data

        wait_until(is_created, lambda: "the server should create /%s: %s" % (name, self.get(name)))

    def expect(self, title, **znodes):
        for name, data in znodes.items():
            wait_until(lambda: self.get(name) == data, lambda: "%s: expected %r in /%s, got %r\n%s" % (
                title, data, name, self.get(name), self.debian.run("journalctl --no-pager | tail -n 60")))

    def property(self, name):
        return self.debian.run("systemctl show --value --property %s zkd" % name)


@contextmanager
def booted(zkd):
    """A machine that accepts packages for this binary's architecture, and has the binary as a client."""
    with BootedDebian(emulation(zkd)) as debian:
        shutil.copy(zkd, debian.path("/zkd-static"))
        debian.run("dpkg --add-architecture %s" % MACHINES[elf_machine(zkd)][1])
        yield debian


def check_debian(zkd, release):
    with booted(zkd) as debian:
        service = Service(debian)
        zkd_package = debian.copy(release.file("*.deb"))
        apaches = " ".join(debian.copy(os.path.join(DEBIAN_PACKAGES, name)) for name in sorted(os.listdir(DEBIAN_PACKAGES)))

        debian.write("/etc/zookeeper/conf_example/zoo.cfg",
                     "dataDir=/var/lib/zookeeper\nclientPort=2181\nadmin.enableServer=false\ntickTime=1500\n")
        debian.write("/etc/zookeeper/conf_example/myid", "7\n")
        # An overlay cannot rename a directory of its lower layer, and the package never copies data.
        debian.run("rm -rf /var/lib/zookeeper; dpkg --install %s" % apaches)
        service.create("by-apache", "one")

        said = debian.run("apt-get install --yes --no-install-recommends %s" % zkd_package)
        assert os.path.islink(debian.path("/var/lib/zookeeper")), said
        assert service.property("ActiveState") == "inactive", "zkd must not start while Apache's server is in use"
        debian.run("systemctl disable zookeeper; systemctl enable --now zkd")
        assert service.property("StatusText") == "standalone; serves clients", service.property("StatusText")
        service.expect("after the change to zkd", **{"by-apache": "one"})
        service.create("by-zkd", "two")
        debian.run("systemctl disable --now zkd; systemctl enable zookeeper; systemctl start zookeeper")
        service.expect("after the return to Apache's server", **{"by-apache": "one", "by-zkd": "two"})
        debian.run("systemctl disable zookeeper; systemctl enable --now zkd")

        # This deletes /var/lib/zookeeper, its configuration and its user.
        debian.run("systemctl stop zkd; dpkg --purge zookeeperd zookeeper; systemctl start zkd")
        service.expect("after Debian's package was purged", **{"by-apache": "one", "by-zkd": "two"})
        assert debian.run("cat /var/lib/zookeeper/myid") == "7"

        check_reload(debian, service)
        check_restarts(debian, service)

        debian.run("dpkg --remove zkd; dpkg --install %s; dpkg --purge zkd" % apaches)
        service.expect("after zkd was purged", **{"by-apache": "one", "by-zkd": "two"})
        assert debian.run("cat /var/lib/zookeeper/myid") == "7"
        assert "tickTime=1500" in debian.run("cat /etc/zookeeper/conf/zoo.cfg")
    return "debian: the package took over from Debian's ZooKeeper, and back"


# A process with Apache's command line.
LIKE_APACHE = ("systemd-run --unit=other --service-type=exec "
               "sh -c 'sleep infinity; :' org.apache.zookeeper.server.quorum.QuorumPeerMain")
# What a machine may have before the package is installed, and what the package must say about it.
OTHER_SERVERS = (
    ("a stopped member", "/var/lib/zookeeper already has files",
     "mkdir -p /var/lib/zookeeper/version-2; cd /var/lib/zookeeper; echo 2 >myid; printf 1 >version-2/currentEpoch"),
    ("a standalone server on another disk", "/var/lib/zookeeper already has files",
     "mkdir -p /srv/zk/version-2; touch /srv/zk/version-2/log.1; ln -s /srv/zk /var/lib/zookeeper"),
    ("a configuration with another dataDir", "/etc/zookeeper/conf/zoo.cfg already exists",
     "mkdir -p /etc/zookeeper/conf; printf 'dataDir=/srv/zk\\nclientPort=2181\\n' >/etc/zookeeper/conf/zoo.cfg"),
    ("a link to a configuration", "/etc/zookeeper/conf/zoo.cfg already exists",
     "mkdir -p /etc/zookeeper /srv/zk; echo dataDir=/srv/zk >/srv/zk/zoo.cfg; ln -s /srv/zk /etc/zookeeper/conf"),
    ("disks that are not mounted", "is a link to a directory that is missing",
     "mkdir /etc/zookeeper; ln -s /srv/zk/conf /etc/zookeeper/conf; ln -s /srv/zk/data /var/lib/zookeeper"),
    ("Bigtop's service", "zookeeper-server.service is installed",
     "printf '[Service]\\nExecStart=/bin/true\\n' >/etc/systemd/system/zookeeper-server.service"),
    ("a running server of another unit", "listens on port 2181",
     "systemd-run --unit=other --service-type=notify /zkd-static --set dataDir=/srv/zk --set admin.enableServer=false"),
    ("Apache on another port", "Apache ZooKeeper is running", LIKE_APACHE),
)


def check_backup(debian: BootedDebian, install: str) -> None:
    """The backup's service is disabled. Once it is enabled, it works as installed, and an upgrade keeps its settings."""
    def state() -> list[str]:
        return debian.run("systemctl is-enabled zkd-backup; systemctl is-active zkd-backup", check=False).split()

    assert state() == ["disabled", "inactive"], state()
    debian.run("echo '# mine' >>/etc/default/zkd-backup; systemctl enable --now zkd-backup")
    wait_until(lambda: "Last backup: " in debian.run("zkd status localhost:2181", check=False),
               lambda: "the server should learn of a backup: %s" % debian.run("journalctl --no-pager --unit zkd-backup"))
    debian.run("systemd-analyze security --threshold=20 zkd-backup")
    debian.run(install)
    assert state() == ["enabled", "active"], state()
    assert debian.run("stat --format %a /etc/default/zkd-backup; tail -n 1 /etc/default/zkd-backup") == "600\n# mine"


@dataclass
class Installer:
    """Shell commands for one kind of package."""

    install: str
    # As on minimal systems.
    install_without_documents: str
    upgrade: str
    purge: str


def existing_files(debian: BootedDebian) -> set[str]:
    """The configuration and the data, with their contents and owners, and where they really are."""
    return set(debian.run("""for top in /etc/zookeeper/conf /var/lib/zookeeper; do
            readlink $top; find -H $top -type f -printf '%p %U %m\\n' -exec sha256sum {} +
        done 2>/dev/null""", check=False).splitlines())


def expect_state(debian: BootedDebian, title: str, *expected: str) -> None:
    found = tuple(Service(debian).property(name) for name in ("UnitFileState", "ActiveState"))
    assert found == expected, "%s: expected that zkd.service is %s, it is %s\n%s" % (
        title, expected, found, debian.run("journalctl --no-pager --lines=30"))


def check_installations(debian: BootedDebian, installer: Installer) -> None:
    """Beside other servers, on a new machine, as an upgrade, and after a purge. Leaves a running server."""
    clean = """systemctl stop other; %s
        rm -rf /var/lib/zookeeper /var/lib/zkd /etc/zookeeper /srv/zk /etc/systemd/system/zookeeper-server.service""" % installer.purge
    debian.run("dpkg --purge zookeeper")
    for title, reason, commands in OTHER_SERVERS:
        debian.run(clean)
        debian.run(commands)
        before = existing_files(debian)
        said = debian.run(installer.install)
        expect_state(debian, title, "disabled", "inactive")
        assert reason in said and "sudo zkd migrate check" in said, "%s: expected %r and advice in:\n%s" % (title, reason, said)
        assert_equal("%s: what the installation has changed" % title, before - existing_files(debian), set())
    debian.run(installer.upgrade)
    expect_state(debian, "an upgrade beside another server", "disabled", "inactive")

    service = Service(debian)
    debian.run(clean + "; userdel zookeeper")
    debian.run(installer.install_without_documents)
    expect_state(debian, "a new machine", "enabled", "active")
    service.create("kept", "data")
    process = service.property("MainPID")
    assert_equal("the server's user", debian.run("stat --format %%U /proc/%s" % process), "zookeeper")

    debian.run("""set -e; cp -rL /etc/zookeeper/conf /srv/zk; echo '# mine' >>/srv/zk/zoo.cfg
        rm -r /etc/zookeeper/conf; ln -s /srv/zk /etc/zookeeper/conf""")
    debian.run(installer.upgrade)
    expect_state(debian, "an upgrade", "enabled", "active")
    assert service.property("MainPID") != process, "an upgrade must restart the server"
    assert_equal("zoo.cfg after an upgrade", debian.run("tail -n 1 /etc/zookeeper/conf/zoo.cfg"), "# mine")

    # The data may be those of a member, and a purge of the Debian package removes the configuration.
    debian.run(installer.purge)
    assert_equal("the service after a purge", service.property("ActiveState"), "inactive")
    debian.run(installer.install)
    expect_state(debian, "an installation after a purge", "disabled", "inactive")
    debian.run("/zkd-static migrate check --config /etc/zookeeper/conf/zoo.cfg && systemctl enable --now zkd")
    service.expect("after the operator has enabled the service", kept="data")


def check_deb(zkd: str, release: Release) -> str:
    with booted(zkd) as debian:
        install = "dpkg --install %s" % debian.copy(release.file("*.deb"))
        check_installations(debian, Installer(install, install.replace(" ", " --path-exclude='/usr/share/doc/*' ", 1), install,
                                              "dpkg --purge zkd"))
        check_backup(debian, install)
        debian.run("""dpkg --purge zkd; rm -rf /var/lib/zookeeper /var/lib/zkd /etc/zookeeper; %s
            echo 3 >/var/lib/zookeeper/myid; dpkg --purge zkd""" % install)
        assert_equal("myid after a purge", debian.run("cat /var/lib/zookeeper/myid"), "3")

        listing = "find /var/lib/zookeeper /var/lib/zkd -printf '%p %y %i\\n' 2>/dev/null"
        debian.run("rm /var/lib/zookeeper/myid; " + LIKE_APACHE)
        before = debian.run(listing, check=False)
        said = debian.run(install + "; dpkg --purge zkd")
        assert_equal("the directory of a running Apache", debian.run(listing, check=False), before)
        assert "delete" not in said, said

        # As 0.5.0 left a host.
        debian.run("systemctl stop other; mv /var/lib/zookeeper /var/lib/zkd; ln -s zkd /var/lib/zookeeper; " + install)
        debian.run("systemctl enable --now zkd; test -L /var/lib/zookeeper && test -d /var/lib/zkd/version-2")

        apaches = " ".join(debian.copy(os.path.join(DEBIAN_PACKAGES, name)) for name in os.listdir(DEBIAN_PACKAGES) if "zookeeperd" not in name)
        said = debian.run("systemctl stop zkd; rm /var/lib/zookeeper; mkdir /var/lib/zookeeper; dpkg --install %s; %s" % (apaches, install))
        assert "Never purge" in said, "expected a warning that the data are not protected, in:\n" + said
        debian.run("rm -f /var/lib/zookeeper/myid; %s; test ! -L /var/lib/zookeeper/myid" % install)
    return "deb: the package starts a server only on data and a configuration that it has created"


def check_rpm(zkd: str, release: Release) -> str:
    with booted(zkd) as debian:
        package, machine = debian.copy(release.file("*.rpm")), MACHINES[elf_machine(zkd)][0]
        rpm = "rpm --dbpath /var/lib/rpm"
        assert_equal("the architecture", debian.run("%s --query --queryformat '%%{ARCH}' --package %s" % (rpm, package)), machine)
        # Debian's packages are not in rpm's database.
        write = "%s --nodeps --ignorearch" % rpm
        upgrade = "%s --reinstall %s" % (write, package)
        check_installations(debian, Installer("%s --upgrade %s" % (write, package), "%s --upgrade --excludedocs %s" % (write, package),
                                              upgrade, "%s --erase zkd" % rpm))
        debian.run("%s --verify --nodeps zkd" % rpm)
        assert "[kept, zookeeper]" in debian.run("/usr/share/zkd/bin/zkCli.sh ls /")
        check_backup(debian, upgrade)
    return "rpm: the package starts a server only on data and a configuration that it has created"


def documented_commands(page: str, heading: str, tarball: str) -> str:
    """The first commands below this heading of the manual, for root and for this tarball, which must be of their version."""
    commands = (ROOT / "docs/operator-guide" / page).read_text().split("# %s\n" % heading)[1].split("```")[1].removeprefix("sh\n")
    documented = os.path.basename(tarball).replace("aarch64", "x86_64")
    assert documented in commands, "expected %s in %s:\n%s" % (documented, page, commands)
    return "set -e\n" + commands.replace("sudo ", "").replace(documented, tarball)


def check_links(manual: Path) -> None:
    """Each file that the installed manual links to is installed too."""
    links = [(page, target) for page in manual.rglob("*.md") for target in re.findall(r"\]\(([\w./-]+)[#)]", page.read_text())]
    dead = [link for link in links if not (link[0].parent / link[1]).exists()]
    assert links and not dead, "of %d links in %s, these are dead: %s" % (len(links), manual, dead[:10])


def check_tarball(zkd: str, release: Release) -> str:
    with booted(zkd) as debian:
        tarball = debian.copy(release.file("*64.tar.gz"))
        install = documented_commands("installation.md", "Install from the tarball", tarball)
        # Apart from its files and the service, there is nothing to upgrade.
        upgrade = install + "systemctl try-restart zkd"
        check_installations(debian, Installer(install, install.replace("tar ", "tar --exclude=doc ", 1), upgrade,
                                              "systemctl disable --now zkd; rm -rf /usr/local/share/zkd"))
        debian.run("sed -i 's/^clientPort=.*/clientPort=181/' /etc/zookeeper/conf/zoo.cfg")
        debian.run(documented_commands("upgrading.md", "Tarball or binary", tarball))
        status = debian.run("/usr/local/bin/zkd status --wait 30 localhost:181")
        assert "Healthy" in status, "ports below 1024 need a capability: %s" % status
        # Exposures from 0 to 100; up to 20 counts as OK.
        debian.run("systemd-analyze security --threshold=20 zkd")
        assert "zkd-status" in debian.run("man /usr/local/share/man/man1/zkd.1")
        check_links(Path(debian.path("/usr/local/share/doc/zkd")))
    return "tarball: the manual's commands start a server only on data and a configuration that they have created"


def check_layout(zkd: str, release: Release) -> str:
    """Installers unpack Apache's tarball into a directory of its own, write conf/zoo.cfg, and call the scripts in bin."""
    with booted(zkd) as debian:
        tarball = debian.copy(release.file("*64.tar.gz"))
        top = os.path.basename(tarball).removesuffix(".tar.gz")
        assert_equal("the top directories", {name.split("/")[0] for name in debian.run("tar -tf %s" % tarball).splitlines()}, {top})
        debian.run("tar -C /opt -xzf %s && ln -s %s /opt/zk" % (tarball, top))
        assert_equal("conf, where an upgrade must not overwrite a configuration", debian.run("ls -A /opt/zk/conf"), "zoo_sample.cfg")
        debian.run("cp /opt/zk/conf/zoo_sample.cfg /opt/zk/conf/zoo.cfg && /opt/zk/bin/zkServer.sh start")
        wait_until(lambda: "Mode: standalone" in debian.run("/opt/zk/bin/zkServer.sh status", check=False), "the server should start")
        debian.run("/opt/zk/bin/zkCli.sh create /installed yes && /opt/zk/bin/zkServer.sh stop && /opt/zk/bin/zkCleanup.sh -n 3")
        # The manual's replacement for a unit that runs java.
        debian.run("systemd-run /opt/zk/bin/zkServer.sh --config /opt/zk/conf start-foreground")
        Service(debian).expect("after a start by systemd", installed="yes")
    return "layout: the scripts in bin run a server with a copy of conf/zoo_sample.cfg"


def check_reload(debian: BootedDebian, service: Service) -> None:
    """`systemctl reload` needs no admin server. With an invalid file it fails, and the server keeps running."""
    process = service.property("MainPID")
    debian.run("cp /etc/zookeeper/conf/zoo.cfg /zoo.cfg; echo maxClientCnxns=many >>/etc/zookeeper/conf/zoo.cfg")
    said = debian.run("systemctl reload zkd || echo refused")
    assert said.endswith("refused"), "expected that the reload of an invalid file fails, got: %s" % said
    debian.run("sed -i s/=many/=77/ /etc/zookeeper/conf/zoo.cfg; systemctl reload zkd")
    for text in ("maxClientCnxns=many: expected a whole number", "maxClientCnxns: (not set) -> 77"):
        wait_until(lambda: text in debian.run("journalctl --no-pager"), "the journal should have %r" % text)
    assert service.property("MainPID") == process, "a reload must not restart the server"
    debian.run("mv /zoo.cfg /etc/zookeeper/conf/zoo.cfg")


def check_restarts(debian, service):
    """systemd restarts a server that hangs, and one whose disk comes late."""
    debian.run("mkdir -p /run/systemd/system/zkd.service.d; "
               "printf '[Service]\\nWatchdogSec=2\\nRestartSec=200ms\\n' >/run/systemd/system/zkd.service.d/test.conf; "
               "systemctl daemon-reload; systemctl restart zkd")
    process = service.property("MainPID")
    debian.run("kill -STOP %s" % process)
    wait_until(lambda: service.property("MainPID") not in ("0", process), "systemd should restart a server that hangs")
    service.expect("after a restart by the watchdog", **{"by-zkd": "two"})

    # A member needs its file myid, which is on the disk of the data.
    debian.run("cd /var/lib/zookeeper; systemctl stop zkd; cp /etc/zookeeper/conf/zoo.cfg /zoo.cfg; mv myid late; "
               "printf 'initLimit=5\\nsyncLimit=2\\nserver.7=127.0.0.1:2888:3888\\nserver.8=127.0.0.1:2889:3889\\n' "
               ">>/etc/zookeeper/conf/zoo.cfg")
    failed = debian.run("systemctl start zkd", check=False)
    assert "systemctl status zkd.service" in failed, "expected that the start fails at once, got: %s" % failed
    wait_until(lambda: int(service.property("NRestarts")) > 6, "systemd should try again and again")
    debian.run("mv /var/lib/zookeeper/late /var/lib/zookeeper/myid")
    wait_until(lambda: service.property("ActiveState") == "active", "the server should start when its disk is there")
    assert service.property("StatusText").startswith("looking for a leader"), service.property("StatusText")
    debian.run("mv /zoo.cfg /etc/zookeeper/conf/zoo.cfg; systemctl restart zkd")


def check_other_files_stay(zkd: str, directory: str) -> None:
    before = sorted(os.listdir(directory))
    done = subprocess.run([ROOT / "scripts" / "release", "--binary", zkd, "--output", directory], capture_output=True, text=True, check=False)
    assert done.returncode == 2 and "not part of a release" in done.stderr, done
    assert_equal("the output directory", sorted(os.listdir(directory)), before)


def main():
    parser = argument_parser(__doc__, with_parts=True)
    options = parser.parse_args()
    in_own_mounts()
    began = time.monotonic()
    # The usual level takes most of the time of a release.
    os.environ["DPKG_DEB_COMPRESSOR_LEVEL"] = "1"
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        zkd = os.path.abspath(options.zkd)
        release = Release([zkd], os.path.join(directory, "one"), "--no-images")
        os.umask(0o077)
        again = Release([zkd], os.path.join(directory, "two"), "--no-images")
        os.umask(0o022)
        names = os.listdir(release.directory)
        same, different, missing = filecmp.cmpfiles(release.directory, again.directory, names, shallow=False)
        assert len(same) == len(names) >= 6, "two releases of the same binary differ in %s" % (different + missing or names)
        print("release: %d files, the same in both runs (%.0f s)" % (len(names), time.monotonic() - began), flush=True)
        check_other_files_stay(zkd, directory)
        parts = {"static": check_static, "debian": check_debian, "deb": check_deb, "rpm": check_rpm, "tarball": check_tarball,
                 "layout": check_layout}
        run_parts(parts, options.only, zkd, release)


if __name__ == "__main__":
    main()
