"""The console says about an action and about the members what the command line says, and carries out the plan that it has shown."""
import re
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from playwright.sync_api import expect

from admin.console_tests.appearance import tile
from admin.console_tests.browser import ALICE, Consoles, admin_port, make_ensemble
from support.ensemble import Ensemble, Member
from support.ports import reserve_port
from support.waiting import wait_until

RECONFIG = {"reconfigEnabled": "true", "standaloneEnabled": "false"}


def command(member: Member, *words: str) -> subprocess.CompletedProcess[str]:
    server = "%s:%d" % (member.host, admin_port(member))
    return subprocess.run([member.server.binary, *words, "--server", server], capture_output=True, text=True, check=False)


@contextmanager
def clients_of(ensemble: Ensemble, counts: tuple[int, int]) -> Iterator[None]:
    """Clients of the first two members. One whose connection is closed resumes its session at the other."""
    has_ended = threading.Event()
    clients = [(number, ensemble[number].connect()) for number, count in enumerate(counts, 1) for _ in range(count)]

    def keep_connected() -> None:
        while not has_ended.wait(0.1):
            for at, (number, client) in enumerate(clients):
                try:
                    client.exists("/")
                except (OSError, EOFError):
                    client.close()
                    clients[at] = 3 - number, ensemble[3 - number].resume_session(client)

    thread = threading.Thread(target=keep_connected)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()
        for _, client in clients:
            with suppress(OSError, EOFError):
                client.close_session()


def a_rebalance_that_achieves_nothing_says_why(consoles: Consoles, plain: Ensemble) -> None:
    reason = "Server 3 has gained nothing from moving"
    with make_ensemble(plain[1].server.binary) as ensemble:
        ensemble.wait_for_roles()
        console = consoles.open(ensemble[1], ALICE)
        console.button("Rebalance").click()
        expect(console.dialog).to_contain_text("Nothing to change")
        with clients_of(ensemble, (12, 6)):
            console.submit("Rebalance")
            expect(console.dialog).to_contain_text("The plan has changed")
            expect(console.dialog).to_contain_text("would send 6 of its 12 clients")
            console.submit("Rebalance")
            expect(console.dialog).to_contain_text("Not completed", timeout=120_000)
            expect(console.dialog).to_contain_text(reason)
            expect(console.dialog).to_contain_text("The clients could not be spread evenly.")
            done = command(ensemble[1], "rebalance", "--over", "0")
            assert done.returncode == 1 and reason in done.stdout, done


def a_crash_is_a_recent_event_and_ends_a_members_trace(consoles: Consoles, plain: Ensemble) -> None:
    with make_ensemble(plain[1].server.binary) as ensemble:
        leader = ensemble.wait_for_roles()
        own, crashing = ensemble.followers()
        console = consoles.open(own, ALICE, "/trace")
        console.button("Start").click()
        expect(console.main).to_contain_text("Tracing on 3 members")
        crashing.kill()
        expect(console.main).to_contain_text("Tracing on 2 members")
        console.go("/")
        expect(console.page.locator("#events")).to_contain_text("Server %d lost its connection to server %d." % (leader.number, crashing.number))


def the_leader_moves_to_the_member_of_the_dry_run(consoles: Consoles, ensemble: Ensemble) -> None:
    leader = ensemble.wait_for_roles()
    console = consoles.of_alice(ensemble, "/")
    console.button("Move the leader").click()
    expect(console.dialog).to_contain_text("would hand over")
    planned = ensemble[int(re.findall(r"would hand over to server (\d)", console.dialog.inner_text())[0])]
    # Now the other follower is the best candidate.
    assert command(leader, "member", "drain", str(planned.number), "--over", "0").returncode == 0
    with console.page.expect_request("**/console/act") as sent:
        console.submit("Move the leader")
    assert sent.value.post_data_json["calls"][0]["parameters"] == {"to": str(planned.number)}
    expect(console.dialog).to_contain_text(re.compile("Finished|Not completed"))
    assert ensemble.wait_for_roles() in (leader, planned)
    assert command(leader, "member", "resume", str(planned.number)).returncode == 0


def a_drain_asks_again_if_its_member_has_become_the_leader(consoles: Consoles, ensemble: Ensemble) -> None:
    ensemble.wait_for_roles()
    member = ensemble.followers()[0]
    console = consoles.of_alice(ensemble, "/member/%d" % member.number)
    console.button("Drain").click()
    expect(console.dialog).to_contain_text("/readyz fail and")
    assert command(member, "leader", "move", str(member.number)).returncode == 0
    assert command(member, "status", "--wait", "60", "--only-members").returncode == 0
    console.submit("Drain")
    expect(console.dialog).to_contain_text("The plan has changed")
    assert ensemble.leader() is member


def a_reload_applies_only_the_changes_that_were_shown(consoles: Consoles, ensemble: Ensemble) -> None:
    member = ensemble[2]
    config = Path(member.server.work, "zoo.cfg")
    before = config.read_text()
    config.write_text(before + "maxClientCnxns=555\n")
    console = consoles.of_alice(ensemble, "/member/2")
    console.button("Reload").click()
    expect(console.dialog).to_contain_text("555")
    config.write_text(before + "maxClientCnxns=666\n")
    console.submit("Reload")
    expect(console.dialog).to_contain_text(re.compile("666.*The plan has changed.*555"))
    assert "maxClientCnxns=666" not in member.four_letter_word("conf")
    console.confirm("Reload")
    assert "maxClientCnxns=666" in member.four_letter_word("conf")


def members_change_as_planned_and_shown(consoles: Consoles, plain: Ensemble) -> None:
    with make_ensemble(plain[1].server.binary, RECONFIG) as ensemble:
        ensemble.wait_for_roles()
        removing = consoles.open(ensemble[1], ALICE, "/member/3")
        removing.button("Remove").click()
        expect(removing.dialog).to_contain_text("the checks have passed")

        adding = consoles.open(ensemble[1], ALICE)
        adding.button("Add a member").click()
        adding.dialog.get_by_label("New member").fill("4=127.0.0.1:%d:%d;%d" % (reserve_port(), reserve_port(), reserve_port()))
        adding.submit("Check")
        adding.submit("Add the member")
        expect(adding.dialog).to_contain_text("If you stop waiting, server 4 remains an observer")
        adding.page.keyboard.press("Escape")
        expect(adding.dialog).to_contain_text("the change stays unfinished")
        adding.submit("Stop anyway")
        wait_until(lambda: "server 4 remains an observer: the caller has disconnected" in ensemble[1].log_text(), "the change goes on")

        removing.submit("Remove server 3")
        expect(removing.dialog).to_contain_text("The plan has changed")
        assert command(ensemble[1], "member", "list").stdout.count("voter") == 3
        with removing.page.expect_request(lambda request: request.url.endswith("/act") and "dry_run" not in request.post_data) as sent:
            removing.confirm("Remove server 3")
        assert "version" in sent.value.post_data_json["calls"][0]["parameters"]

        removed = consoles.open(ensemble[3])
        expect(removed.page.locator("#verdict")).to_contain_text("Server 3 is not a member")
        expect(removed.page.locator("#members tbody")).not_to_contain_text("Server 3")
        expect(tile(removed, "Members serving").locator("strong")).to_have_text(re.compile("^2 of"))
