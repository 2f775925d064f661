"""Do the shell examples of the tutorial and the task pages work as they are written?

    tests/system/run tools/manual_examples.py --zkd target/release/zkd [--only PART] [--verbose]

The examples are taken from the Markdown, and run by bash against real servers, on hosts in namespaces of their own. Only ssh, scp,
sudo and systemctl are stand-ins. The test fails

  * if a command fails, unless its comment says "exits with status N" and it does;
  * if a line of the `text` block directly after an example is not in its output, apart from numbers and who leads;
  * if an example is neither run by a part below nor listed in NOT_RUN.

--verbose prints each example with its output, to copy it into the manual. Needs root. Takes about a minute.
"""
import os
import re
import shutil
import subprocess
import sys
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from support.program import argument_parser
from support.timing import run_with_time_limits
from support.waiting import wait_until
from tools.manual.hosts import Host, Lab
from tools.manual.pages import ROOT, block_text, task_examples
from tools.manual.reader import Reader, Record

MEMBERS = ("zk1", "zk2", "zk3")
CONFIG = "/etc/zookeeper/conf/zoo.cfg"
ADDRESS_LINE = re.compile(r"^127\.0\.0\.1:\d+\n", re.M)
NOT_RUN = {
    "ansible.md: Set up an ensemble": "needs SSH and systemd; see deployment/playbooks.py",
    "ansible.md: Restore a backup": "needs SSH and systemd; see deployment/playbooks.py",
    "ansible.md: Recover after losing a majority": "needs SSH and systemd; see deployment/playbooks.py",
    "ansible.md: After losing all hosts": "needs SSH and systemd; see deployment/playbooks.py",
    "backup.md: Run it as a service": "needs systemd; deployment/packages.py enables that service",
    "backup-storage.md: Back up to object storage": "needs an AWS account; storage/backup_bucket.py uses a local S3 server",
    "connecting.md: Through a tunnel or a published port": "needs sshd; see tests/process/tunnels.rs",
    "containers.md: Build the image": "needs Docker; deployment/compose.py loads the images into Podman",
    "containers.md: Check before you change the image": "needs Docker",
    "containers.md: Accept a loss": "needs Docker; deployment/compose.py runs the commands with Podman",
    "guarantees.md: Check them yourself": "takes more than 20 minutes; scripts/test-peers runs one minute of guarantees/check.py",
    "installation.md: Install on Debian or Ubuntu": "needs the package and systemd; see deployment/packages.py",
    "installation.md: Install the RPM": "needs dnf; deployment/packages.py installs the RPM with rpm",
    "installation.md: Install from the tarball": "deployment/packages.py runs it as it is written",
    "installation.md: Build the packages": "compiles for minutes; deployment/packages.py runs scripts/release",
    "installation.md: Deploy on Kubernetes": "needs a registry and Kubernetes; see deployment/kubernetes.py",
    "testing.md: Install with pip": "compiles for minutes; see deployment/wheel.py",
    "upgrading.md: Tarball or binary": "deployment/packages.py runs it as it is written",
    "upgrading.md: Kubernetes with Helm": "needs Kubernetes; see deployment/helm_upgrades.py",
}


def append(host: Host, path: str, text: str) -> None:
    with host.file(path).open("a") as file:
        file.write(text)


def configure_by_hand(record: Record, host: Host, more: str = "") -> None:
    """Sets a member up without TLS, as installation.md says, with the superuser of security.md. ./zoo.cfg links to its file."""
    lines = block_text("installation.md", "Set up an ensemble", "properties")
    append(host, CONFIG, "tickTime=2000\ndataDir=/var/lib/zookeeper\n" + lines + more)
    host.sh("echo %s >/var/lib/zookeeper/myid; ln -s %s; chown zookeeper: %s" % (host.name[-1], CONFIG, CONFIG))
    Reader(record, host).run("security.md: Set up the superuser")


def wait_until_serving(reader: Reader, *names: str) -> None:
    for name in names:
        wait_until(lambda: reader.sh("zkd status --server %s:2181 &>/dev/null && echo serves || true" % name), name + " should serve")


def start_by_hand(record: Record, lab: Lab, at: str = "desk", more: str = "", service: str = "zkd") -> Reader:
    """Starts three members, and returns a reader whose commands are connected to them."""
    for name in MEMBERS:
        configure_by_hand(record, lab[name], more)
        lab[name].sh("systemctl start " + service)
    reader = Reader(record, lab[at])
    reader.variables = ["ZKD_SERVER=zk1:2181,zk2:2181,zk3:2181", "ZKD_AUTH=digest:super:secret"]
    wait_until_serving(reader, *MEMBERS)
    return reader


def start_with_init(record: Record, lab: Lab) -> Reader:
    reader = Reader(record, lab["desk"])
    reader.run("certificates.md: Install three servers")
    return reader


def connect_client(reader: Reader, servers: str, command: str = "ls /") -> subprocess.Popen[str]:
    """Returns a client that has run a command, and keeps its session until the lab ends."""
    client = reader.host.start("env", *reader.variables, "zkd", "cli", "-quiet", "-server", servers,
                               stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert client.stdin and client.stdout
    print(command, file=client.stdin, flush=True)
    assert client.stdout.readline(), "a client of %s has ended" % servers
    return client


def tutorial(record: Record, lab: Lab) -> None:
    reader = Reader(record, lab["desk"])
    reader.variables = ["ZKD_SETTINGS=preAllocSize=256"]      # for the same reason as in manual/bin/systemctl
    # What the tutorial needs of a clone.
    reader.sh("mkdir -p scripts tests/system/support")
    for file in ("scripts/pseudo-cluster", "tests/system/support/waiting.py"):
        shutil.copy(ROOT / file, reader.host.file(file))
    for heading in ("Start three servers", "Write and read a znode", "Kill the leader", "Lose the quorum", "Restart the servers",
                    "Restart the servers (2)", "Start three servers by hand", "Start three servers by hand (2)"):
        reader.run("tutorial.md: " + heading)


def one_host(record: Record, lab: Lab) -> None:
    reader = Reader(record, lab["desk"])
    reader.run("testing.md: Start a temporary server", until=ADDRESS_LINE.search)
    reader.run("testing.md: Start a temporary server (2)", until=ADDRESS_LINE.search)

    # A zkd server stands in for ClickHouse Keeper.
    for port in (9181, 2181):
        reader.sh(f"zkd --set clientPort={port} --set dataDir={port} --set admin.enableServer=false &>/run/{port}.log & "
                  f"zkd status --wait 60 localhost:{port}")
    reader.sh("zkd cli -server localhost:9181 create /clickhouse tables")
    for heading in ("Write and read", "Change a znode only if nobody else has", "Delete a subtree"):
        reader.run("znodes.md: " + heading)
    reader.run("clickhouse.md: Migrate from ClickHouse Keeper")
    assert reader.sh("zkd cli -quiet get /clickhouse") == "tables\n"

    reader.sh("rm -rf /etc/krb5.conf /etc/krb5kdc/* /var/lib/krb5kdc/*; mkdir -p /etc/zkd; "
              "printf '[libdefaults]\\ndefault_realm=EXAMPLE.COM\\n' >/etc/krb5.conf; kdb5_util create -s -P secret")
    reader.run("kerberos.md: Authenticate clients")
    assert "zookeeper/zk1.example.com@EXAMPLE.COM" in reader.sh("klist -k /etc/zkd/zk.keytab")


def operations(record: Record, lab: Lab) -> None:
    start_with_init(record, lab)
    reader = Reader(record, lab["desk"])
    reader.run("connecting.md: Set the variables")
    reader.run("console.md: Log in")
    reader.sh("zkd leader move 3")
    reader.run("operations.md: Move the leader")
    reader.sh("zkd leader move 2")
    for name in MEMBERS:
        append(lab[name], CONFIG, "maxClientCnxns=200\ninitLimit=20\n")
    reader.run("reloading.md: Reload the configuration")

    # Each client knows only one other server, so a rebalance does not depend on its choice.
    clients = [connect_client(reader, servers) for servers in ["zk1:2181,zk2:2181", "zk3:2181,zk2:2181"] * 6]
    reader.run("operations.md: Rolling restart")
    reader.sh("zkd leader move 3")
    reader.run("operations.md: Drain a member")
    reader.run("operations.md: Drain a member (2)")
    reader.sh("zkd member drain 2; zkd member resume 2")
    reader.run("operations.md: Rebalance the clients")
    for client in clients:
        client.communicate()

    reader.run("troubleshooting.md: Digest mismatch")
    on_member = Reader(record, lab["zk1"])
    on_member.run("disk-space.md: Purge old snapshots and transaction logs")
    on_member.sh("mkdir -p /path/to/new; ln -s /usr/local/bin/zkd /path/to/new")
    on_member.run("upgrading.md: Before you upgrade")
    lab["zk3"].sh("systemctl stop zkd")
    reader.run("monitoring.md: Check the health of an ensemble")


def certificates(record: Record, lab: Lab) -> None:
    reader = start_with_init(record, lab)
    reader.run("certificates.md: What the configuration protects", typed="secret\nsecret\n")
    reader.run("certificates.md: Connect clients")
    reader.run("membership.md: Add a server")
    reader.sh("zkd member add 4=zk4")
    reader.run("membership.md: Remove a server")


def run_steps(reader: Reader, heading: str, *numbers: int) -> None:
    """Runs these examples, counted from 1, of a procedure in incidents.md."""
    for number in numbers:
        reader.run("incidents.md: " + heading + (" (%d)" % number if number > 1 else ""))


def is_admitted(reader: Reader, certificate: str, command: str = "config list") -> bool:
    """Whether a command works with this certificate. It trusts the servers' present CA, so only they can refuse."""
    options = f"--server zk1:2181,zk2:2181,zk3:2181 --cacert zkd-ensemble/clients/admin/ca.pem --cert {certificate}"
    return reader.host.sh(f"zkd {command} {options} &>/dev/null && echo admitted || true") == "admitted\n"


def assert_keeps_session(client: subprocess.Popen[str], path: str) -> None:
    """`path` is an ephemeral znode of this client."""
    output, _ = client.communicate("stat %s\n" % path)
    assert "ephemeralOwner" in output, output


def replace_secrets(reader: Reader, client: subprocess.Popen[str]) -> None:
    """Between the two steps, the manual waits for as long as a client can take to reconnect. This waits until it has."""
    assert client.stdin and client.stdout
    run_steps(reader, "Replace the secrets", 1)
    print("ls /", file=client.stdin, flush=True)
    assert "owned" in client.stdout.readline()
    run_steps(reader, "Replace the secrets", 2)


def assert_all_restarted(lab: Lab) -> None:
    """A loop that stops at a failure exits with status 0, so this looks for what it does on its last host."""
    assert "superDigest" not in lab["zk3"].sh("cat " + CONFIG)


def lost_directory(record: Record, lab: Lab) -> None:
    start_with_init(record, lab).sh("zkd cli create /app kept; mv zkd-ensemble old")
    desk, heading = Reader(record, lab["desk"]), "The certificate directory is lost or stolen"
    run_steps(desk, heading, 1, 2, 3, 4)
    old_operators = ("old/clients/admin/client.pem", "old/zk1/server.pem")
    assert all(is_admitted(desk, certificate) for certificate in old_operators)
    client = connect_client(desk, "zk1:2181,zk2:2181,zk3:2181", "create -e /owned")
    run_steps(desk, heading, 5)
    replace_secrets(desk, client)
    assert_all_restarted(lab)
    assert not any(is_admitted(desk, certificate) for certificate in old_operators)
    assert is_admitted(desk, "zkd-ensemble/clients/kafka/client.pem", "export /app")
    assert_keeps_session(client, "/owned")
    assert desk.sh("zkd cli -quiet get /app") == "kept\n"


def stolen_keys(record: Record, lab: Lab) -> None:
    start_with_init(record, lab).sh("zkd cli create /app kept; zkd cert client ann --superuser; zkd app add kafka --path /app")
    desk, heading = Reader(record, lab["desk"]), "A member's or an operator's key is stolen"

    def assert_revokes(file: str, procedure: str, number: int, command: str = "config list") -> None:
        desk.sh("cp zkd-ensemble/%s old.pem" % file)
        assert is_admitted(desk, "old.pem", command)
        run_steps(desk, procedure, number)
        assert not is_admitted(desk, "old.pem", command)
        assert is_admitted(desk, "zkd-ensemble/" + file, command)

    assert_revokes("clients/kafka/client.pem", "An application's key is stolen", 1, "export /app")
    run_steps(desk, heading, 1)
    assert_revokes("clients/ann/client.pem", heading, 2)
    assert_revokes("zk2/server.pem", heading, 3)

    desk.sh("cp zkd-ensemble/zk2/server.pem old.pem")
    lose_disks(lab, "zk2")
    wait_until(lambda: "Writable" in desk.sh("zkd status || true"), "the other members should have a leader")
    run_steps(desk, heading, 4)
    desk.run("certificates.md: Reinstall a host")
    desk.sh("zkd status --wait 60 --only-members")
    assert not is_admitted(desk, "old.pem")

    client = connect_client(desk, "zk1:2181,zk2:2181,zk3:2181", "create -e /owned")
    replace_secrets(desk, client)
    assert_all_restarted(lab)
    assert_keeps_session(client, "/owned")


def expired_certificates(record: Record, lab: Lab) -> None:
    reader = start_with_init(record, lab)
    reader.sh("zkd cli create /app kept; zkd cert renew --valid-for 1s")
    for name in MEMBERS:
        reader.sh(f"ssh {name} 'cat >/etc/zookeeper/conf/server.pem' <zkd-ensemble/{name}/server.pem")
    wait_until(lambda: not is_admitted(reader, "zkd-ensemble/clients/admin/client.pem"), "the certificates should expire")
    for name in MEMBERS:
        lab[name].sh("systemctl restart zkd")
    desk = Reader(record, lab["desk"])
    run_steps(desk, "Certificates have expired", 1)
    assert desk.sh("zkd cli -quiet get /app") == "kept\n"


def staging(record: Record, lab: Lab) -> None:
    production = Reader(record, lab["desk"])
    production.sh("zkd --set clientPort=2181 --set dataDir=data --set sharedSettings=true --set preAllocSize=64 &>/run/production.log & "
                  "zkd status --wait 60; zkd cli create /app live; zkd config set superUser=bob; zkd backup production")
    reader = start_with_init(record, lab)
    assert "superUser of the source does not apply" in reader.run("backup.md: Clone production into staging")
    assert reader.sh("zkd cli -quiet get /app") == "live\n"
    assert "bob" not in reader.sh("zkd config list")


def applications(record: Record, lab: Lab) -> None:
    reader = start_with_init(record, lab)
    for heading in ("Add an application", "Add an application (2)", "Try a rule before you enforce it",
                    "Try a rule before you enforce it (2)", "Change an application", "Lock a client out", "Lock a client out (2)"):
        reader.run("confinement.md: " + heading)
    reader.sh("zkd cert renew kafka")
    reader.run("confinement.md: Replace a key without an outage")
    assert "revokedClient.kafka" in Reader(record, lab["zk1"]).run("security.md: See who can get in")
    reader.run("confinement.md: Lift a revocation")
    assert "revokedClient" not in reader.sh("zkd config list")
    reader.run("confinement.md: Give each operator a certificate")
    for heading in ("Change a setting for the whole ensemble", "Read a setting", "Change the superuser's password"):
        reader.run("shared-settings.md: " + heading)
    reader.sh("zkd config set maxCnxns=1")
    Reader(record, lab["zk1"]).run("incidents.md: You are locked out")


def own_ca(record: Record, lab: Lab) -> None:
    reader = Reader(record, lab["desk"])
    reader.run("security.md: Create certificates")
    reader.sh("openssl req -x509 -newkey rsa:2048 -nodes -subj /O=zkd/CN=alice -addext extendedKeyUsage=clientAuth "
              "-addext basicConstraints=CA:FALSE -CA ca.pem -CAkey ca.key -keyout alice.key -out alice.crt; "
              "cat alice.key alice.crt >alice.pem; echo digest:super:secret >super.auth")
    tls = "".join(block_text("security.md", heading, "properties") for heading in ("Enable TLS for clients", "Enable TLS between servers"))
    for name in MEMBERS:
        reader.sh(f"tar -c ca.pem {name}.pem | ssh {name} 'mkdir -p /etc/zkd && tar -xC /etc/zkd'")
        configure_by_hand(record, lab[name], tls.replace("zk1", name) + "admin.forceHttps=true\n")
        lab[name].sh("systemctl start zkd")
    reader.run("connecting.md: Set the variables (2)")
    reader.sh("zkd status --wait 60")
    reader.run("connecting.md: Set the variables (3)")


def clients_and_limits(record: Record, lab: Lab) -> None:
    reader = start_by_hand(record, lab, more="sharedSettings=true\n")
    reader.sh("for path in /locks /locks/orders /jobs /jobs/done; do zkd cli create $path; done")
    clients = [connect_client(reader, name + ":2181", "create -e -s /locks/orders/lock-") for name in ("zk1", "zk2")]
    for heading in ("Find busy clients, slow requests and large znodes", "List sessions", "Find the holder of a lock"):
        reader.run("sessions.md: " + heading)

    def has_traced(output: str) -> object:
        reader.sh("printf '%s\\n' 'ls -w /locks/orders' 'create -e -s /locks/orders/lock-' | zkd cli -server zk1:2181")
        return re.search(r"(?s)getChildren.* create.*NodeChildrenChanged|getChildren.*NodeChildrenChanged.* create", output)

    reader.run("sessions.md: Trace a path", until=has_traced)
    for client in clients:
        client.communicate()

    reader.sh("zkd config set dataMaxBytes=1M; for job in {1..90}; do printf 'create /jobs/done/%d %010000d\\n' $job 0; done | zkd cli")
    wait_until(lambda: "/jobs/done" in reader.sh("zkd status || true"), "zkd status should name the subtree that grows")
    for heading in ("What to do at the limit", "What to do at the limit (2)", "What to do at the limit (3)", "Quotas", "Rate limits",
                    "Watches"):
        reader.run("overload.md: " + heading)
    reader.run("security.md: Introduce or change the session secret")
    reader.run("security.md: Introduce or change the session secret (2)")


def membership(record: Record, lab: Lab) -> None:
    reader = start_by_hand(record, lab, more="reconfigEnabled=true\n")
    reader.run("membership.md: Add, remove and replace servers")
    configure_by_hand(record, lab["zk4"], "reconfigEnabled=true\nserver.4=zk4:2888:3888:observer;2181\n")
    lab["zk4"].sh("systemctl start zkd")
    wait_until_serving(reader, "zk4")
    reader.run("membership.md: Use reconfig directly")
    assert "server.4=zk4:2888:3888:participant" in reader.sh("printf '%s\\n' 'sync /' config | zkd cli")

    for name in (*MEMBERS, "zk4"):
        lab[name].sh("systemctl stop zkd")
    lab["zk4"].sh("sed -i /^dynamicConfigFile=/d " + CONFIG)
    append(lab["zk4"], CONFIG, block_text("sites.md", "A standby site", "properties"))
    Reader(record, lab["zk4"]).run("sites.md: A standby site")


def backups(record: Record, lab: Lab) -> None:
    reader = start_by_hand(record, lab, at="zk1")
    reader.sh("ln -s /var/lib/zookeeper data; zkd cli create /app fast")

    def is_following(output: str) -> bool:
        """Whether a write after the first command has reached the backup."""
        if "transactions up to" in output:
            reader.sh("zkd cli set /app fast")
        return "setData" in reader.sh("zkd log backups || true")

    reader.run("backup.md: Back up", until=is_following)
    reader.run("backup.md: List and verify backups")
    reader.sh("zkd cli delete /app")
    reader.run("backup.md: Undelete a subtree")
    assert "\nfast\n" in reader.sh("printf '%s\\n' 'sync /' 'get /app' | zkd cli")
    reader.run("backup.md: Restore from a data directory")
    reader.run("inspecting.md: Inspect transaction logs and snapshots")
    reader.sh("zkd --set clientPort=2182 --set dataDir=other --set admin.enableServer=false &>/run/other.log & "
              "zkd status --wait 60 localhost:2182")
    reader.run("export.md: Export and import a subtree")
    for name in MEMBERS:
        lab[name].sh("systemctl stop zkd")
    reader.run("backup.md: Restore")
    reader.run("backup.md: Point-in-time restore")


def encrypted_backups(record: Record, lab: Lab) -> None:
    reader = start_by_hand(record, lab, at="zk1")
    reader.run("backup-storage.md: Encrypt backups")
    for name in MEMBERS:
        lab[name].sh("systemctl stop zkd")
    reader.run("backup-storage.md: Encrypt backups (2)")
    reader.sh("cp backups/*/*.age .")
    reader.run("backup-storage.md: Encrypt backups (3)")
    reader.sh("zkd snapshot .")


def lose_disks(lab: Lab, *names: str) -> None:
    for name in names:
        lab[name].sh("systemctl stop zkd; rm -r /var/lib/zookeeper/*")


def recover_on_zk1(record: Record, lab: Lab) -> None:
    survivor = Reader(record, lab["zk1"])
    printed = re.findall(r"^ +(sudo zkd recover .*--send .*?)\r?$", survivor.run("recovery.md: Steps", typed="yes\n"), re.M)
    assert len(printed) == 2, printed
    survivor.sh("set -o pipefail\n" + "\n".join(printed))
    survivor.run("recovery.md: Steps (2)")


def recovery(record: Record, lab: Lab) -> None:
    reader = start_by_hand(record, lab, at="zk1")
    reader.sh("zkd backup /backups; zkd cli -server zk1:2181 create /app kept")
    lose_disks(lab, "zk2", "zk3")
    recover_on_zk1(record, lab)
    assert reader.sh("zkd cli -quiet -server zk3:2181 get /app") == "kept\n"


def recovery_after_init(record: Record, lab: Lab) -> None:
    reader = start_with_init(record, lab)
    lab["zk1"].sh("zkd backup /backups --server " + CONFIG)
    reader.sh("zkd cli -server zk1:2181 create /app kept")
    lose_disks(lab, "zk2", "zk3")
    reinstall = "certificates.md: Reinstall a host"
    reader.run(reinstall)
    reader.sh(record.examples[reinstall].commands.replace("zk2", "zk3"))
    recover_on_zk1(record, lab)
    assert reader.sh("zkd cli -quiet -server zk3:2181 get /app") == "kept\n"


def migration(record: Record, lab: Lab) -> None:
    desk = start_by_hand(record, lab, more="admin.enableServer=false\n", service="zookeeper")
    desk.sh("zkd cli create /app kept")
    reader = Reader(record, lab["zk1"])
    shutil.copy(ROOT / "conf/zkd.service", reader.host.file("/etc/systemd/system"))
    reader.run("migration.md: Migrate")
    assert "Migrate by hand" in reader.sh("zkd migrate check --fix")

    def has_compared(output: str) -> object:
        desk.sh("zkd cli set /app kept")
        return re.search(r"[1-9]\d* digests compared", output)

    reader.run("migration.md: Try zkd beside the ensemble", until=has_compared)
    # Here Apache has no unit.
    reader.sh("systemctl stop zookeeper")
    reader.run("migration.md: Migrate by hand")
    reader.run("migration.md: Roll back to Apache ZooKeeper")
    reader.sh("systemctl stop zookeeper")
    reader.run("migration.md: Roll back to Apache ZooKeeper (2)")
    wait_until_serving(desk, "zk1")
    assert desk.sh("zkd cli -quiet -server zk1:2181 get /app") == "kept\n"


# The longest come first.
PARTS = (lost_directory, stolen_keys, migration, operations, applications, recovery_after_init, certificates, tutorial, backups,
         clients_and_limits, expired_certificates, membership, staging, own_ca, recovery, encrypted_backups, one_host)
# The parts mostly wait.
PARTS_AT_ONCE = 3


def run_part(part: Callable[[Record, Lab], None], record: Record, zkd: str) -> bool:
    began = time.monotonic()
    with Lab(zkd, *MEMBERS, "zk4", "desk") as lab:
        try:
            part(record, lab)
            print("%s: %.0f s" % (part.__name__, time.monotonic() - began), flush=True)
            return True
        except Exception:
            logs = "".join(host.log_tails() for host in lab.hosts.values())
            record.complaints.append("%sthe part %s has failed: %s" % (logs, part.__name__, traceback.format_exc()))
            return False


def unaccounted(record: Record) -> list[str]:
    forgotten = [example for name, example in record.examples.items() if name not in record.ran and name not in NOT_RUN]
    stale = [name for name in NOT_RUN if name not in record.examples or name in record.ran]
    return ["%s: run the example %r in a part of this test, or give a reason in NOT_RUN" % (example.place, example.name)
            for example in forgotten] + ["remove %r from NOT_RUN" % name for name in stale]


def main() -> int:
    parser = argument_parser(__doc__)
    parser.add_argument("--only", choices=[part.__name__ for part in PARTS], help="run only this part of the test")
    parser.add_argument("--verbose", action="store_true", help="print each example with its output")
    args = parser.parse_args()
    began, record = time.monotonic(), Record(task_examples(), args.verbose)
    parts = [part for part in PARTS if args.only in (None, part.__name__)]
    with ThreadPoolExecutor(PARTS_AT_ONCE) as pool:
        finished = list(pool.map(lambda part: run_part(part, record, os.path.abspath(args.zkd)), parts))
    if all(finished) and not args.only:
        record.complaints += unaccounted(record)
    if record.complaints:
        print("\n\n".join(record.complaints))
        return 1
    print("%d examples work as they are written, and %d are not run; %.0f s" % (len(record.ran), len(NOT_RUN), time.monotonic() - began))
    return 0


if __name__ == "__main__":
    sys.exit(run_with_time_limits(main))
