"""Do the playbooks of deploy/ansible take an ensemble through its life, over SSH and with a real systemd?

    tests/system/run deployment/playbooks.py --zkd target/static/zkd --previous "$(scripts/build-earlier f91965e)"

Boots this machine's Debian four times. Each part continues where the one before has ended. Up to the restore, an application
holds a lock and writes. Needs root.
"""
import contextlib
import json
import os
import re
import shutil
import ssl
import subprocess
import sys
import tempfile
from pathlib import Path

from support.certificates import Authority
from support.client import Client
from support.lock_holder import LockHolder
from support.playbooks import Playbooks
from support.program import argument_parser, run_parts
from support.releases import ROOT
from support.ssh_hosts import SshHost, host_name, in_own_network, publish_names
from support.waiting import wait_until

VOLUME = "/mnt/backups"
BACKUPS = VOLUME + "/zk"
BUCKET_KEY = "key-of-a-bucket"
ZOO_CFG = "/etc/zookeeper/conf/zoo.cfg"


class Site:
    """The hosts, the inventory, and what the test sees without Ansible."""

    def __init__(self, work: Path, zkd: str, playbooks: Playbooks, hosts: dict[int, SshHost], packages: list[str]) -> None:
        self.work, self.zkd, self.ansible, self.hosts = work, zkd, playbooks, hosts
        self.old_package, self.new_package = packages
        self.directory = work / "zkd-ensemble"
        self.ca, self.superuser = self.directory / "clients/admin/ca.pem", self.directory / "clients/admin/client.pem"
        self.variables = {"zkd_package": self.old_package, "zkd_executable": zkd, "zkd_wait_seconds": 60,
                          "zkd_backup_environment": {"AWS_SECRET_ACCESS_KEY": BUCKET_KEY},
                          "zkd_backup_location": "{{ '%s' if zkd_id == 1 else '' }}" % BACKUPS}
        self.application: LockHolder | None = None
        self.authority: Authority | None = None
        self.list_hosts([1, 2, 3])

    def list_hosts(self, members: list[int], retired: tuple[int, ...] = ()) -> None:
        self.members = members
        groups = {"zkd": members, "zkd_retired": retired}
        self.ansible.inventory = {group: {"hosts": {host_name(number): {"zkd_id": number} for number in numbers}} for group, numbers in groups.items()}
        self.ansible.inventory["all"] = {"vars": self.variables}

    def tls(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.load_verify_locations(self.ca)
        context.load_cert_chain(self.superuser)
        return context

    def client(self, number: int = 1) -> Client:
        return Client(2181, host=host_name(number), tls=self.tls())

    def ask(self, *command: str) -> dict:
        servers = ",".join(host_name(number) + ":2181" for number in self.members)
        return json.loads(subprocess.run([self.zkd, *command, "--json", "-s", servers, "--cacert", self.ca, "--cert", self.superuser],
                                         capture_output=True, check=False).stdout)

    def processes(self) -> list[str]:
        return [self.hosts[number].run("systemctl show --value -p MainPID zkd") for number in self.members]

    def snapshot(self) -> list[str]:
        """What a run that changes nothing must leave as it is."""
        files = "cat /etc/zookeeper/conf/* /etc/default/zkd-backup /var/cache/zkd/* /usr/bin/zkd 2>&1 | cksum"
        return [host.run(files + "; systemctl show -p MainPID zkd zkd-backup") for host in self.hosts.values()]

    def expect_no_effect(self, playbook: str, *options: str, **more):
        before = self.snapshot()
        run = self.ansible.run(playbook, *options, **more)
        assert self.snapshot() == before
        return run

    def voters(self) -> list[int]:
        return [member["id"] for member in self.ask("member", "list")["members"] if member["voter"]]

    def files(self) -> list[str]:
        return [self.hosts[number].run("cd /etc/zookeeper/conf; cksum zoo.cfg *.pem") for number in self.members]

    def check_application(self) -> None:
        for number in self.members:
            with self.client(number) as reader:
                self.application.check(reader)

    def wipe(self, number: int) -> None:
        self.hosts[number].run("systemctl stop zkd zkd-backup; dpkg --purge zkd; rm -rf /etc/zookeeper /var/lib/zookeeper /var/lib/zkd /var/cache/zkd")


def settings_in(text: str) -> set[str]:
    return {line for line in text.splitlines() if not re.match(r"#|$|server\.\d|dynamicConfigFile", line)}


def check_set_up(site: Site) -> str:
    # The fifth host has a name, but no route.
    site.list_hosts([1, 2, 5])
    site.expect_no_effect("site", fails_with="only if every host answers")
    site.list_hosts([1, 2, 3])
    assert site.expect_no_effect("site", "--check").changes > 0 and not site.directory.exists()
    site.ansible.run("site", kill_at="Make the service restarted")
    site.hosts[1].run("mkdir -p " + VOLUME)
    site.ansible.run("site", fails_with="Permission denied")
    assert not site.hosts[1].run("ls -A " + VOLUME), "nothing may be written into a mount point"
    site.hosts[1].run("mount -t tmpfs -o mode=755 tmpfs " + VOLUME)
    site.ansible.run("site")
    assert json.loads(site.hosts[1].run("zkd backup list --json " + BACKUPS))
    written = settings_in((site.directory / "zk1.test/zoo.cfg").read_text())
    assert settings_in(site.hosts[1].run("cat " + ZOO_CFG)) == written, "the role's settings should be those of zkd init"
    site.application = LockHolder([host_name(number) for number in site.hosts], site.tls())
    assert site.expect_no_effect("site").changes == 0
    site.expect_no_effect("site", zkd_directory=str(site.work / "other"), fails_with="has no CA")
    return "set-up: an interrupted run is finished, a second one changes nothing, and no second CA is created; the backup waits for its volume"


def check_inputs(site: Site) -> str:
    site.expect_no_effect("site", "--limit", host_name(1), fails_with="Run without --limit")
    site.expect_no_effect("site", zkd_setings={}, fails_with="Did you mean zkd_settings?")
    site.expect_no_effect("restore", "-e", "zkd_restore_point=[--zxid,1]", zkd_restore_from=BACKUPS, fails_with="zkd_restore_point must be a list")
    reserved = {"admin.serverAddress": "127.0.0.1", "zookeeper.sslQuorum": False, "clientPort": 2181, "dataLogDir": "/log", "ssl": {"crl": True}}
    refusal = site.expect_no_effect("site", zkd_settings=reserved, fails_with="zkd_settings cannot have").output
    assert all("cannot have %s:" % key in refusal for key in reserved)
    return "inputs: unknown variables, wrong types and keys that the playbooks depend on are refused"


def check_upgrade(site: Site) -> str:
    site.variables["zkd_package"] = site.new_package
    leader = host_name(site.ask("member", "list")["leader"])
    planned = site.expect_no_effect("site", "--check").changed_by("Upload the package")
    assert len(planned) == 3 and planned[-1] == leader, planned
    site.hosts[2].run("printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d")
    site.ansible.run("site", kill_at="Upload the package")
    listing = site.ask("member", "list")
    [drained] = [host_name(member["id"]) for member in listing["members"] if member["draining"]]
    upgraded = site.ansible.run("site").changed_by("Run dpkg")
    assert len(upgraded) == 3 and (upgraded[0], upgraded[-1]) == (drained, host_name(listing["leader"])), upgraded
    for number, process in zip(site.members, site.processes()):
        site.hosts[number].run("cmp /proc/%s/exe %s" % (process, site.hosts[number].copy(site.zkd)))
    site.check_application()
    return "upgrade: from the previous release, the leader last, after an interruption with a drained member"


def check_settings(site: Site) -> str:
    site.expect_no_effect("site", zkd_settings={"initLimit": "soon"}, fails_with="expected a whole number")
    before, files = site.processes(), site.files()
    # A server would start with this value, so only the reload refuses it.
    refusal = site.ansible.run("site", zkd_settings={"jute.maxbuffer": "soon"}, fails_with="keeps its previous settings").output
    assert re.search("The reason: .*jute.maxbuffer", refusal)
    assert site.files() == files and site.processes() == before
    # sshd has this port, which only the restart shows.
    site.ansible.run("site", zkd_settings={"clientPort": 22}, fails_with="keeps its previous settings")
    assert site.files() == files and len(set(site.processes()) - set(before)) == 1
    assert all(member["serves"] for member in site.ask("status")["members"])
    before = site.processes()
    site.variables["zkd_settings"] = {"initLimit": 12, "clientPort": 2182, "skipACL": False, "4lw.commands.whitelist": ["srvr", "ruok"]}
    site.ansible.run("site", kill_at="Reload the settings")
    # After its next start, a server cannot join the others.
    fault = "/etc/systemd/system/zkd.service.d"
    for number in site.members:
        site.hosts[number].run("mkdir %s; printf '[Service]\\nEnvironment=ZKD_SETTINGS=sslQuorum=false\\n' >%s/fault.conf; "
                               "systemctl daemon-reload" % (fault, fault))
    stranded = site.ansible.run("site", zkd_wait_seconds=3, fails_with="has not come back").changed_by("Make the service restarted")
    assert len(stranded) == 1 and len(set(site.processes()) - set(before)) <= 1
    for number in site.members:
        site.hosts[number].run("rm -r %s; systemctl daemon-reload" % fault)
    leader = host_name(site.ask("member", "list")["leader"])
    restarted = site.ansible.run("site").changed_by("Make the service restarted")
    assert len(restarted) == 3 and (restarted[0], restarted[-1]) == (stranded[0], leader), restarted
    assert [member["settings"]["initLimit"] for member in site.ask("status")["members"]] == ["12"] * 3
    assert {"clientPort=2182", "skipACL=no", "4lw.commands.whitelist=srvr,ruok"} <= settings_in(site.hosts[1].run("cat " + ZOO_CFG))
    site.check_application()
    return "settings: an invalid one stops nobody; one that stops a server is undone; a run ends at a member that does not come back, and the next mends it first"


def check_renewal(site: Site) -> str:
    before, old = site.processes(), (site.directory / "zk1.test/server.pem").read_text()
    site.variables["zkd_settings"]["maxClientCnxns"] = 77
    copy = shutil.copytree(site.directory, site.work / "old-copy")
    renewal = site.ansible.run("site", zkd_renew_days=1000, zkd_settings={**site.variables["zkd_settings"], "maxCnxn": 9})
    assert "unknown key maxCnxn; did you mean maxCnxns?" in renewal.output and "no effect in zkd" not in renewal.output
    assert (site.directory / "zk1.test/server.pem").read_text() != old and site.processes() == before
    subprocess.run([site.zkd, "cert", "check", "--dir", site.directory], check=True, capture_output=True)
    limit = next(setting for setting in site.ask("config", "list")["settings"] if setting["key"] == "maxClientCnxns")
    assert (limit["value"], limit["servers"]) == ("77", [1, 2, 3]), limit
    site.expect_no_effect("site", zkd_directory=str(copy), fails_with="directory is out of date")
    site.check_application()
    return "renewal: new certificates and a reloadable setting apply without a restart, and an old copy of the directory does not undo that"


def check_backup(site: Site) -> str:
    site.hosts[2].run("mkdir -p " + BACKUPS)
    moved = "{{ '%s' if zkd_id == 2 else '' }}" % BACKUPS
    site.ansible.run("site", zkd_backup_location=moved, fails_with="--new-ensemble")
    return "backup: a service that is moved away from its backups fails the run with its own message"


def check_replacement(site: Site) -> str:
    site.list_hosts([1, 2, 4])
    site.ansible.run("site", fails_with="not in the inventory")
    site.ansible.inventory["zkd"]["hosts"][host_name(4)]["zkd_id"] = 3
    site.expect_no_effect("site", fails_with="Give a new host a new zkd_id")
    site.list_hosts([1, 2, 3])
    site.hosts[3].run("systemctl stop zkd test-sshd")
    before = site.processes()
    site.ansible.run("site", zkd_settings={"initLimit": 13}, fails_with="was not stopped")
    assert site.processes() == before, "no member may stop while another is down"
    site.hosts[3].start_sshd()
    site.hosts[3].run("systemctl start zkd")
    site.list_hosts([1, 2, 4], retired=(3,))
    site.ansible.run("site", kill_at="Run zkd member replace")
    site.ansible.run("site")
    assert site.voters() == [1, 2, 4]
    assert site.hosts[3].run("systemctl is-active zkd; ls /var/lib/zookeeper/version-2/currentEpoch").startswith("inactive")
    assert site.expect_no_effect("site").changes == 0
    site.list_hosts([1, 2, 3])
    site.expect_no_effect("site", fails_with="If the inventory is out of date")
    site.list_hosts([1, 2, 4], retired=(3,))
    site.check_application()
    site.application.stop()
    return "replacement: only when told to; no restart without a quorum; the lock and %d writes have survived" % site.application.acknowledged


def wait_for_backup(site: Site, path: str, point: str = "") -> None:
    wait_until(lambda: path in site.hosts[1].run("zkd export %s %s %s 2>/dev/null" % (BACKUPS, path, point), check=False),
               "the backup service should copy the change of " + path, poll_seconds=1)


def check_restore(site: Site) -> str:
    with site.client() as client:
        client.create("/precious", b"kept")
        client.delete("/precious")
    wait_for_backup(site, "/precious", "--before-delete /precious")
    point = {"zkd_restore_from": BACKUPS, "zkd_restore_point": ["--before-delete", "/precious"]}
    assert "is lost" in site.expect_no_effect("restore", fails_with="Not confirmed", **point).output
    site.ansible.run("restore", kill_at="Install the database", zkd_confirmed=True, **point)
    site.expect_no_effect("site", fails_with="Run restore.yml again")
    site.ansible.run("restore", zkd_confirmed=True, **point)
    expect_data(site)
    return "restore: to the point before a deletion, only when confirmed, and after an interruption"


def expect_data(site: Site) -> None:
    for number in site.members:
        with site.client(number) as client:
            assert "precious" in client.children("/") and "lock" not in client.children("/")
            assert len(client.children("/writes")) >= site.application.acknowledged


def check_recovery(site: Site) -> str:
    site.expect_no_effect("recover", zkd_confirmed=True, fails_with="has a leader")
    site.hosts[1].run("systemctl stop zkd")
    wait_until(lambda: site.ask("member", "list").get("leader") in (2, 4), "the other two should have a leader")
    site.ask("put", "/only-in-backup", "kept")
    wait_for_backup(site, "/only-in-backup")
    for number in (2, 4):
        site.wipe(number)
    site.hosts[1].run("systemctl start zkd")
    wait_until(lambda: site.ask("member", "list").get("leader") is None, "the survivor should notice that it is alone")
    site.expect_no_effect("site", zkd_wait_seconds=1, fails_with="if those are lost for good, run recover.yml")
    site.expect_no_effect("recover", zkd_backup_location="/mnt/missing", fails_with="to recover from the survivors alone")
    assert site.expect_no_effect("recover", "--check", zkd_backup_location="").changes > 0
    site.ansible.run("recover", kill_at="Install the database", zkd_confirmed=True)
    site.ansible.run("recover", zkd_confirmed=True)
    expect_data(site)
    with site.client(2) as client:
        assert "only-in-backup" in client.children("/")
    assert not list(site.work.glob(".zkd-*")) and not any(host.run("find /home/deploy -name database.tar") for host in site.hosts.values())
    assert site.ansible.run("site").changes == 0
    for number in site.members:
        site.hosts[number].run("systemctl stop zkd")
    site.hosts[2].run("echo tickTime=2s >>" + ZOO_CFG)
    site.hosts[4].run("sed -i '/BEGIN PRIVATE/,/END PRIVATE/d' /etc/zookeeper/conf/server.pem")
    site.ansible.run("site")
    expect_data(site)
    return "recovery: from one survivor and the backup onto two empty hosts, and after an interruption; a stopped ensemble is mended and started"


def check_secrets(site: Site) -> str:
    keys = [file for file in site.directory.rglob("*") if file.is_file() and "PRIVATE KEY" in file.read_text()]
    secrets = {file: re.search(r"PRIVATE KEY-----\n.*\n(.*)", file.read_text())[1] for file in keys}
    in_zoo_cfg = re.findall(r"(?:sessionSecret|superDigest)=(.*)", (site.directory / "zk1.test/zoo.cfg").read_text())
    logs = site.ansible.log.read_text() + "".join(host.run("journalctl --no-pager --all") for host in site.hosts.values())
    assert len(in_zoo_cfg) == 2 and "PRIVATE KEY" not in logs and not any(secret in logs for secret in (*secrets.values(), *in_zoo_cfg, BUCKET_KEY))
    for host in site.hosts.values():
        files = host.run("find /etc/zookeeper/ /home/deploy -type f -exec cat {} + | tr -dc '[:print:]'")
        assert not any(secret in files for file, secret in secrets.items() if file.parent.name == "ca")
    return "secrets: none is in Ansible's output or in a journal, and the CAs' keys are on no host"


def check_total_loss(site: Site) -> str:
    site.hosts[1].run("systemctl stop zkd-backup; cp -a %s /var/production" % BACKUPS)
    for number in site.members:
        site.wipe(number)
    for playbook in ("site", "recover"):
        site.expect_no_effect(playbook, zkd_confirmed=True, fails_with="zk3.test in zkd_retired has")
    site.list_hosts(site.members)
    assert "EMPTY ensemble" in site.expect_no_effect("site", fails_with="Not confirmed").output
    return "total loss: a retired host with data is named, and an empty ensemble needs a confirmation"


def check_staging(site: Site) -> str:
    """Another ensemble, with another CA, gets the data of the first."""
    site.wipe(3)
    authority = site.authority = Authority(str(site.work))
    for number in (1, 2, 3, 4):
        authority.issue(host_name(number), "/CN=" + host_name(number), "DNS:" + host_name(number))
    site.ca, site.superuser = authority.pem, authority.issue("operator", "/CN=operator")
    site.list_hosts([1, 2, 3])
    site.variables.update(zkd_own_certificates=True, zkd_server_pem="%s/{{ inventory_hostname }}.pem" % site.work, zkd_ca_pem=site.ca,
                          zkd_client_cas_pem=site.ca, zkd_superuser_pem=site.superuser, zkd_superuser="CN=operator", zkd_backup_location="")
    site.ansible.run("site", zkd_confirmed=True)
    site.ansible.run("restore", zkd_confirmed=True, zkd_restore_from="/var/production", zkd_restore_options=["--operators", "target"])
    expect_data(site)
    return "staging: an ensemble with its own certificates gets production's data"


def check_own_certificates(site: Site) -> str:
    site.expect_no_effect("site", zkd_server_pem="%s/{{ inventory_hostname }}.crt" % site.work, fails_with="lacks the private key")
    stranger = Authority(str(site.work), "other-authority").issue("stranger", "/CN=stranger")
    site.expect_no_effect("site", zkd_server_pem=stranger, fails_with="CN=other-authority, which is not in")
    # Nothing is wrong with this file but its name, which the control host does not check.
    misnamed = site.authority.issue("misnamed", "/CN=misnamed", "DNS:elsewhere.test")
    before, files = site.processes(), site.files()
    run = site.ansible.run("site", zkd_server_pem=misnamed, zkd_wait_seconds=3, fails_with="keeps its previous settings and certificates")
    assert len(run.changed_by("Write zoo.cfg")) == 1 and site.files() == files and site.processes() == before
    # The next part installs the successors of these two.
    site.ask("cert", "revoke", "x509:CN=" + host_name(4), "--force")
    site.list_hosts([1, 2, 3, 4])
    site.expect_no_effect("site", fails_with="is revoked, so it is not installed")
    for number in (1, 4):
        site.authority.issue(host_name(number), "/CN=" + host_name(number), "DNS:" + host_name(number))
    return "own certificates: none without a key, of another CA or revoked is installed, and one that does not work is taken back"


def check_growth(site: Site) -> str:
    for members, retired in (([1, 2, 3, 4], ()), ([1, 3, 4], (2,))):
        if retired:
            site.wipe(3)
        site.list_hosts(members, retired)
        site.ansible.run("site")
        assert site.voters() == members
    assert site.hosts[1].run("cat /etc/zookeeper/conf/server.pem") == (site.work / "zk1.test.pem").read_text().strip()
    expect_data(site)
    return "members: one is added; then one with a new disk is mended, and one is removed"


def build_package(binary: str, directory: Path) -> str:
    # Compressing an unoptimised binary would take a minute.
    subprocess.run([ROOT / "scripts/release", "--binary", binary, "--only", "deb", "--output", directory], check=True, stdout=subprocess.DEVNULL,
                   env={**os.environ, "DPKG_DEB_COMPRESSOR_LEVEL": "0"})
    return str(next(directory.glob("*.deb")))


PARTS = {"set-up": check_set_up, "inputs": check_inputs, "upgrade": check_upgrade, "settings": check_settings, "backup": check_backup,
         "renewal": check_renewal, "replacement": check_replacement, "restore": check_restore, "recovery": check_recovery,
         "secrets": check_secrets, "total-loss": check_total_loss, "staging": check_staging, "own-certificates": check_own_certificates,
         "members": check_growth}


@contextlib.contextmanager
def booted_site(zkd: str, previous: str):
    work = Path(tempfile.mkdtemp(prefix="zk-test-"))
    packages = [build_package(previous, work / "old"), build_package(zkd, work / "new")]
    playbooks = Playbooks(work)
    print("Ansible's output is in %s, and stays there if the test fails" % playbooks.log, flush=True)
    publish_names(work, 5)
    with contextlib.ExitStack() as stack:
        hosts = {number: stack.enter_context(SshHost(number, playbooks.public_key)) for number in (1, 2, 3, 4)}
        yield Site(work, zkd, playbooks, hosts, packages)
    shutil.rmtree(work)


def main() -> int:
    parser = argument_parser(__doc__)
    parser.add_argument("--previous", required=True, metavar="PATH", help="the binary of the release to upgrade from")
    args = parser.parse_args()
    in_own_network()
    with booted_site(os.path.abspath(args.zkd), os.path.abspath(args.previous)) as site:
        run_parts(PARTS, None, site)
    return 0


if __name__ == "__main__":
    sys.exit(main())
