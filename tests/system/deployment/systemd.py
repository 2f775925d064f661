"""Does zkd work with a real systemd and journald, and does install.sh leave a running server?

    tests/system/run deployment/systemd.py --zkd target/release/zkd [--only PART]

Boots this machine's Debian a second time. Needs root.
"""
import os
import re
import sys

from support.booted_debian import BootedDebian, in_own_mounts
from support.program import argument_parser, run_parts
from support.releases import ROOT
from support.waiting import wait_until

ZKD = "/usr/local/bin/zkd"
# More than journald accepts in 30 s with any amount of free space.
WRITES = 70_000


def prepare(debian: BootedDebian, binary: str) -> None:
    debian.run("id zookeeper || useradd --system zookeeper; mv %s %s" % (debian.copy(binary), ZKD))
    debian.run("rm -rf /etc/zookeeper /var/lib/zookeeper; install -d -o zookeeper /etc/zookeeper/conf /var/lib/zookeeper")
    debian.write("/etc/hosts", "127.0.0.1 localhost zk1.test\n127.0.0.2 zk2.test\n127.0.0.3 zk3.test\n")


def flood(debian: BootedDebian, unit: str) -> tuple[int, int]:
    """Returns how many audit entries of a flood the journal has, and how many lines the server has counted as dropped."""
    debian.write("/etc/systemd/system/zkd.service", unit)
    debian.write("/etc/zookeeper/conf/zoo.cfg", "dataDir=/var/lib/zookeeper\nclientPort=2181\naudit.enable=true\nforceSync=no\n"
                                                "4lw.commands.whitelist=*\n")
    debian.run("systemctl daemon-reload; systemctl restart systemd-journald zkd")
    journal = "journalctl -o cat _PID=%s" % debian.run("systemctl show --value -p MainPID zkd")
    debian.run("%s bench --server localhost:2181 --ops set=1 --connections 4 --warmup 0 --count %d" % (ZKD, WRITES))
    debian.run("echo maxClientCnxns=many >>/etc/zookeeper/conf/zoo.cfg; systemctl reload zkd", check=False)
    wait_until(lambda: "maxClientCnxns=many" in debian.run(journal + " -p warning"), "a problem should get past the flood")
    assert "INFO" not in debian.run(journal + " -p warning") and not debian.run(journal + " | grep '^<'", check=False)
    metrics = debian.run("bash -c 'exec 3<>/dev/tcp/127.0.0.1/2181; echo mntr >&3; cat <&3'")
    logged = int(debian.run(journal + " -p info..info | grep -c operation=setData"))
    dropped = int(metrics.partition("log_lines_dropped")[2].split()[0])
    assert ("journald's rate limit" in debian.run(journal + " -p warning")) == ("LogRateLimit" not in unit)
    debian.run("systemctl stop zkd")
    return logged, dropped


def check_journal(debian: BootedDebian) -> str:
    unit = (ROOT / "conf" / "zkd.service").read_text()
    logged, dropped = flood(debian, unit)
    # On a busy machine, journald can be so slow that the server's own queue overflows.
    assert logged + dropped >= WRITES and (dropped == 0 or logged < WRITES), "%d entries logged, %d dropped" % (logged, dropped)
    limited, counted = flood(debian, re.sub(r"LogRateLimit.*", "", unit))
    assert limited < WRITES <= limited + counted, "without the unit's settings: %d entries logged, %d dropped" % (limited, counted)
    return "journal: %d of %d audit entries with zkd's unit; with the default limit %d, and the loss is counted" % (
        logged, WRITES, limited)


def check_install_script(debian: BootedDebian) -> str:
    """`script` gives the command a terminal, and hangs up when it ends. There is no sudo."""
    def install(has_systemd: bool) -> str:
        hide = "" if has_systemd else "mount -t tmpfs none /run/systemd; "
        return debian.run("unshare --mount sh -c '%sscript -qec \"sh /root/zkd-ensemble/zk1.test/install.sh\" /dev/null'; echo status $?" % hide)

    debian.run("rm -f /usr/bin/sudo; cd /root; %s init zk1.test zk2.test zk3.test --install-dir /opt/zkd --data-dir /opt/data" % ZKD)
    stops = [(True, "systemctl stop zkd-1"), (False, "%s server --config /opt/zkd stop" % ZKD)]
    for has_systemd, stop in stops:
        for _ in range(2):
            said = install(has_systemd)
            assert said.endswith("status 0"), said
        status = "%s status --client-configuration /root/zkd-ensemble/clients/admin/client.cfg zk1.test:2181" % ZKD
        assert "looking" in debian.run(status, check=False), "the server should run: %s" % debian.run(status, check=False)
        assert debian.run("ps -o user= -C zkd") == "zookeeper"
        debian.run(stop)
        debian.run("systemd-run --unit other --service-type exec socat TCP-LISTEN:3888,fork,reuseaddr /dev/null")
        wait_until(lambda: debian.run("ss -Hltn sport = :3888"), "another program should take the election port")
        said = install(has_systemd)
        assert not said.endswith("status 0"), "the server cannot run without its election port:\n%s" % said
        debian.run("systemctl stop zkd-1; systemctl stop other; systemctl reset-failed", check=False)

    # A single voter joins its ensemble at once.
    debian.run("cd /root; rm -r zkd-ensemble /opt/zkd /opt/data; %s init zk1.test --install-dir /opt/zkd --data-dir /opt/data" % ZKD)
    for has_systemd, stop in stops:
        assert install(has_systemd).endswith("status 0")
        wait_until(lambda: debian.run("grep -s '[1-9]' /opt/data/version-2/currentEpoch", check=False), "the server should lead")
        process = debian.run("echo '# kept' >>/opt/zkd/zoo.cfg; ps -o pid= -C zkd")
        said = install(has_systemd)
        assert said.endswith("status 0") and "keeps its zoo.cfg" in said, said
        assert debian.run("tail -n 1 /opt/zkd/zoo.cfg") == "# kept" and debian.run("ps -o pid= -C zkd") == process
        debian.run(stop)
    return "install.sh: with and without systemd, the server outlasts the terminal, a failed start is reported, and a member runs on"


def main() -> int:
    args = argument_parser(__doc__, with_parts=True).parse_args()
    in_own_mounts()
    with BootedDebian() as debian:
        prepare(debian, os.path.abspath(args.zkd))
        run_parts({"journal": check_journal, "install": check_install_script}, args.only, debian)
    return 0


if __name__ == "__main__":
    sys.exit(main())
