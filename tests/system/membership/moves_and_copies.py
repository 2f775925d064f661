"""Operators rename hosts, copy ensembles, put old files back, scale down and up, and restore by hand. What do the servers do?

Each row of TABLE runs without reconfigEnabled, with it, and after a reconfiguration that has replaced server 3 by server 4.
The table has Apache's result beside zkd's; --apache checks that column on Apache 3.9. For zkd, every cell also checks these
promises of docs/reference/edited-files.md:

1. The files still have the entries that the operator has installed.
2. Nobody connects to an address that is no longer in the files, and /zookeeper/config shows the members in effect.
3. If the servers serve, they have every acknowledged write.
4. If they refuse, the log and `zkd status` name a command for each meaning, and the right one ends the refusal.
"""
import contextlib
import re
import select
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from support import program
from support.consent import accept_refused_start
from support.ensemble import Member, apache39, zkd
from support.ports import reserve_port
from support.reconfig_ensemble import ReconfigEnsemble, ReconfigMember, dynamic_file_in_use, keeping_config
from support.txn_log import records_by_zxid
from support.waiting import wait_until

STATIC, ENABLED, RECONFIGURED = VARIANTS = ("static members", "reconfigEnabled", "after a reconfiguration")
SERVES, REFUSES = "serves", "refuses"
SETTINGS = {"tickTime": "500", "snapCount": "20", "skipACL": "yes", "preAllocSize": "64"}
DOUBT = "give no vote to a majority of the voters"
ACCEPT_LOSS = "echo loss-"


class Site:
    """An ensemble of three that has acknowledged writes, and has been stopped. Each server has a loopback address of its own."""

    def __init__(self, kind: Callable, variant: str) -> None:
        self.kind, self.variant = keeping_config(kind), variant
        self.settings = SETTINGS | {"reconfigEnabled": str(variant != STATIC).lower(), "standaloneEnabled": "false"}
        self.ensemble = ReconfigEnsemble(self.kind, 0)
        self.admin_port = reserve_port()
        self.retired: list[ReconfigMember] = []
        self.first_files: dict[int, str] = {}
        self.written: list[str] = []
        self.sentinels: list[socket.socket] = []

    @property
    def members(self) -> list[ReconfigMember]:
        return self.ensemble.members

    def found(self) -> None:
        self.members.extend(self.new_member(number) for number in (1, 2, 3))
        for member in self.members:
            self.first_files[member.number] = self.install(member, self.members)
        self.start()
        if self.variant == RECONFIGURED:
            self.replace(3, by=4)
        self.write()
        self.stop()

    def new_member(self, number: int) -> ReconfigMember:
        member = ReconfigMember(number, self.kind, {"initLimit": "20", "syncLimit": "20"})
        member.host = f"127.77.1.{number}"
        member.configure([])
        return member

    def install(self, member: ReconfigMember, members: list[ReconfigMember], **settings: str) -> str:
        """Writes a zoo.cfg with these members, as configuration management does, and returns its text."""
        own = {"clientPortAddress": member.host, "admin.enableServer": "true", "admin.serverAddress": member.host,
               "admin.serverPort": str(self.admin_port)}
        lines = [f"{key}={value}" for key, value in (member.server.config() | self.settings | own | settings).items()]
        text = "".join(f"{line}\n" for line in lines + [other.server_line() for other in members])
        config_file(member).write_text(text)
        return text

    def replace(self, old: int, by: int) -> None:
        leaving, joining = self.ensemble[old], self.new_member(by)
        self.members.append(joining)
        self.first_files[by] = self.install(joining, self.members)
        joining.launch()
        self.ensemble.wait_for_roles()
        self.members.remove(leaving)
        self.retired.append(leaving)
        lines = ",".join(member.server_line() for member in self.members)
        self.ensemble.with_client(self.members[0], lambda client: client.reconfig(members=lines))
        wait_until(lambda: all(saved_entries(member) == entries(self.members) for member in self.members), "the members are not saved")
        leaving.kill()
        self.ensemble.wait_for_roles()

    def start(self) -> None:
        self.ensemble.launch()
        self.ensemble.wait_for_roles()

    def stop(self) -> None:
        for member in self.ensemble.running():
            member.kill()

    def write(self, through: Member | None = None) -> None:
        """Enough for a snapshot. Every running server has logged these writes afterwards."""
        paths = [f"/written-{len(self.written) + number}" for number in range(25)]
        for path in paths:
            self.ensemble.create_through(through or self.members[0], path)
        self.written += paths
        wait_until(lambda: len({last_logged(member) for member in self.ensemble.running()}) == 1, "the logs end differently")

    def vacate(self, member: Member) -> None:
        """From now on, somebody else listens at the member's present address. A copy would find the original there."""
        self.sentinels += [socket.create_server((member.host, port)) for port in member.ports]

    def move(self, members: list[ReconfigMember]) -> None:
        for member in members:
            self.vacate(member)
            member.host = f"127.77.2.{member.number}"

    def close(self) -> None:
        self.members.extend(self.retired)
        self.stop()
        for sentinel in self.sentinels:
            sentinel.close()
        self.ensemble.clean()


def config_file(member: Member) -> Path:
    return Path(member.server.work, "zoo.cfg")


def last_logged(member: Member) -> int:
    return max(records_by_zxid(member.server.data_dir), default=0)


def entries(members: list[ReconfigMember]) -> set[str]:
    return {member.server_line() for member in members}


def entries_in(text: str) -> set[str]:
    return {line for line in text.splitlines() if line.startswith("server.")}


def saved_entries(member: Member) -> set[str]:
    try:
        return entries_in(Path(dynamic_file_in_use(member) or config_file(member)).read_text())
    except FileNotFoundError:
        # Apache replaces its files in several steps.
        return set()


@dataclass
class Outcome:
    """The members that the operator has asked for, and the command that says so if the servers refuse."""

    wanted: set[str]
    command: str = ACCEPT_LOSS
    # What a standalone server has shown in /zookeeper/config on the way.
    shown_alone: frozenset[str] = frozenset()


def rename(site: Site, count: int) -> Outcome:
    site.move(site.members[-count:])
    for member in site.members:
        site.install(member, site.members)
    site.ensemble.launch()
    return Outcome(entries(site.members))


def copy_all(site: Site) -> Outcome:
    """The addresses are replaced in every file, also in those that the servers have written."""
    site.move(site.members)
    for member in site.members:
        for file in Path(member.server.work).glob("zoo.cfg*"):
            file.write_text(file.read_text().replace("127.77.1.", "127.77.2."))
    site.ensemble.launch()
    return Outcome(entries(site.members))


def copy_one(site: Site, edits_in_place: bool) -> Outcome:
    copy, *others = site.members
    site.move([copy])
    for other in others:
        site.vacate(other)
        site.members.remove(other)
        site.retired.append(other)
    if edits_in_place:
        file = Path(dynamic_file_in_use(copy) or config_file(copy))
        kept = [line for line in file.read_text().splitlines() if not line.startswith("server.")]
        file.write_text("\n".join([*kept, copy.server_line()]))
        config_file(copy).write_text(config_file(copy).read_text().replace("127.77.1.", "127.77.2."))
    else:
        site.install(copy, [copy])
    copy.launch()
    return Outcome(entries([copy]))


def split_off_one(site: Site) -> Outcome:
    """It keeps its address, which is all that its new entries have in common with the old ones."""
    alone, *others = site.members
    for other in others:
        site.vacate(other)
        site.members.remove(other)
        site.retired.append(other)
    site.install(alone, [alone])
    alone.launch()
    return Outcome(entries([alone]))


def old_file_on_one(site: Site) -> Outcome:
    """The other members run, and tell this one who the members are by now."""
    config_file(site.members[0]).write_text(site.first_files[1])
    for member in site.members[1:]:
        member.launch()
    site.ensemble.wait_for_roles()
    site.members[0].launch()
    return Outcome(entries(site.members))


def old_files_on_all(site: Site) -> Outcome:
    """A server that has been added since has no old file, and stays off."""
    for member in [member for member in site.members if member.number > 3]:
        site.members.remove(member)
        site.retired.append(member)
    for member in site.members:
        config_file(member).write_text(site.first_files[member.number])
    site.ensemble.launch()
    return Outcome(entries_in(site.first_files[1]))


def old_files_after_a_replaced_majority(site: Site) -> Outcome:
    site.start()
    site.replace(2, by=5)
    site.write()
    site.stop()
    for member in site.members:
        config_file(member).write_text(site.first_files[member.number])
    site.ensemble.launch()
    return Outcome(entries(site.members), command="sed")


def scale_down_and_up(site: Site) -> Outcome:
    alone, *others = site.members
    site.install(alone, [], standaloneEnabled="true")
    if alone.server.name == "zkd":
        accept_refused_start(alone.server, "those of a member of an ensemble")
    alone.launch()
    site.write(through=alone)
    shown_alone = entries_in((site.ensemble.tree(alone)["/zookeeper/config"][0] or b"").decode())
    alone.stop()
    for member in site.members:
        site.install(member, site.members)
    # As in a StatefulSet, each server is there before the next one starts.
    alone.launch()
    wait_until(lambda: alone.four_letter_word("ruok"), "the first server does not answer")
    for member in others:
        member.launch()
        site.ensemble.wait_for_roles()
    return Outcome(entries(site.members), shown_alone=frozenset(shown_alone))


def database(member: Member) -> Path:
    return Path(member.server.data_dir, "version-2")


def snapshots_and_logs(member: Member) -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in database(member).iterdir() if file.name.startswith(("snapshot.", "log."))}


def replace_databases(site: Site, files: dict[str, bytes]) -> None:
    for member in site.members:
        shutil.rmtree(database(member))
        database(member).mkdir()
        for name, content in files.items():
            (database(member) / name).write_bytes(content)


def restore_by_hand(site: Site) -> Outcome:
    """One member's snapshots and logs are saved. Later they replace the database of every member."""
    saved = snapshots_and_logs(site.members[0])
    restored = list(site.written)
    site.start()
    site.write()
    site.stop()
    site.written = restored
    replace_databases(site, saved)
    site.ensemble.launch()
    return Outcome(entries(site.members))


def refresh_by_hand(site: Site) -> Outcome:
    """An ensemble on other hosts has files of its own. It gets snapshots and logs with a later reconfiguration than those."""
    saved = snapshots_and_logs(site.members[0])
    site.move(site.members)
    replace_databases(site, {})
    for member in site.members:
        site.install(member, site.members)
    site.start()
    wait_until(lambda: all(dynamic_file_in_use(member) for member in site.members), "the members are not saved")
    site.stop()
    replace_databases(site, saved)
    site.ensemble.launch()
    return Outcome(entries(site.members))


@dataclass
class Row:
    name: str
    action: Callable[[Site], Outcome]
    zkd: str
    apache: str
    variants: tuple[str, ...] = VARIANTS


TABLE = (
    Row("rename one host", lambda site: rename(site, 1), zkd=SERVES, apache=SERVES),
    Row("rename two hosts", lambda site: rename(site, 2), zkd=SERVES, apache=SERVES),
    Row("rename all hosts", lambda site: rename(site, 3), zkd=SERVES, apache=SERVES),
    Row("copy all members", copy_all, zkd=SERVES, apache=SERVES),
    # The one member may lack acknowledged writes, and the others may still serve.
    Row("copy one member", lambda site: copy_one(site, edits_in_place=False), zkd=REFUSES, apache=SERVES),
    Row("copy one member and edit its files", lambda site: copy_one(site, edits_in_place=True), zkd=REFUSES, apache=SERVES),
    Row("split one member off", split_off_one, zkd=REFUSES, apache=SERVES, variants=(STATIC, ENABLED)),
    Row("put an old file back on one", old_file_on_one, zkd=SERVES, apache=SERVES),
    Row("put old files back on all", old_files_on_all, zkd=SERVES, apache=SERVES),
    Row("put old files back after most were replaced", old_files_after_a_replaced_majority, zkd=REFUSES, apache=REFUSES, variants=(RECONFIGURED,)),
    # zkd serves alone only after the operator has accepted the loss of what the others may have.
    Row("scale down and up", scale_down_and_up, zkd=SERVES, apache=SERVES),
    Row("restore by hand", restore_by_hand, zkd=SERVES, apache=SERVES),
    Row("refresh another ensemble by hand", refresh_by_hand, zkd=SERVES, apache=SERVES, variants=(RECONFIGURED,)),
)


def check_service(site: Site, outcome: Outcome, is_zkd: bool) -> None:
    assert not (is_zkd and outcome.shown_alone), f"a standalone server has shown {outcome.shown_alone}"
    site.ensemble.wait_for_roles()
    for member in site.members:
        tree = site.ensemble.tree(member)
        found = sorted(path for path in tree if path.startswith("/written-"))
        assert found == sorted(site.written), f"server {member.number} has {len(found)} znodes of {len(site.written)}"
        if is_zkd:
            shown = entries_in(tree["/zookeeper/config"][0].decode())
            assert shown == outcome.wanted, f"/zookeeper/config of server {member.number} is {shown}"
            wait_until(lambda: saved_entries(member) == outcome.wanted, lambda: f"server {member.number} has saved {saved_entries(member)}")


def end_refusal(site: Site, outcome: Outcome, binary: str) -> None:
    """Runs the command that each refusing server names, as an operator would, and restarts the servers."""
    first = site.members[0]
    installed = config_file(first).read_text()
    wait_until(lambda: DOUBT in first.log_text(), "the server does not say that its files can mean two things")
    outputs = []

    def is_in_status() -> bool:
        status = subprocess.run([binary, "status", "--server", config_file(first)], capture_output=True, text=True, check=False)
        outputs.append(status.stdout + status.stderr)
        return status.returncode != 0 and all(part in outputs[-1] for part in (DOUBT, f"`{ACCEPT_LOSS}", "`sed"))

    wait_until(is_in_status, lambda: f"zkd status says:\n{outputs[-1]}")
    assert set(site.ensemble.modes().values()) == {"looking"}, site.ensemble.modes()
    assert config_file(first).read_text() == installed
    site.stop()
    commands = re.findall(r"`([^`]+)`", first.log_text().partition(DOUBT)[2].partition("\n")[0])
    command = next(command for command in commands if command.startswith(outcome.command))
    if outcome.command == "sed":
        # Each member has an outdated file.
        for member in site.members:
            subprocess.run(command, shell=True, cwd=member.server.work, check=True)
    else:
        subprocess.run(command, shell=True, cwd=first.server.work, check=True)
    site.ensemble.launch()


@contextlib.contextmanager
def stopped_site(kind: Callable, variant: str) -> Iterator[Site]:
    site = Site(kind, variant)
    try:
        site.found()
        yield site
    except BaseException:
        for member in site.members:
            member.server.print_log(f"server {member.number}")
        raise
    finally:
        site.close()


def main() -> int:
    parser = program.argument_parser(__doc__, with_parts=True)
    parser.add_argument("--apache", action="store_true", help="check Apache's column instead")
    args = parser.parse_args()
    binary = str(Path(args.zkd).resolve())
    cells = [(row, variant) for row in TABLE for variant in row.variants if (args.only or "") in f"{row.name}, {variant}"]
    for row, variant in cells:
        with stopped_site(apache39 if args.apache else zkd(binary), variant) as site:
            outcome = row.action(site)
            if args.apache and row.apache == REFUSES:
                site.ensemble.assert_no_service(site.members, seconds=10)
            else:
                if not args.apache and row.zkd == REFUSES:
                    end_refusal(site, outcome, binary)
                check_service(site, outcome, is_zkd=not args.apache)
            called = [sentinel.getsockname() for sentinel in select.select(site.sentinels, [], [], 0)[0]]
            assert not called, f"a server has connected to {called}, which its files do not name"
        print(f"{row.name}, {variant}: zkd {row.zkd}, Apache {row.apache}", flush=True)
    print(f"{len(cells)} cells of the table hold for {'Apache' if args.apache else 'zkd'}")
    return 0 if cells else 1


if __name__ == "__main__":
    sys.exit(main())
