"""Sessions, traces and actions, on other members than that of the console."""
import re
import tempfile

from playwright.sync_api import expect

from admin.console_tests.browser import (ALICE, EPHEMERAL, FROM_ELSEWHERE, HOSTILE, HOSTILE_AS_SHOWN, SEQUENTIAL, SUPER, Consoles,
                                         digest_id, make_ensemble, request, session)
from support.certificates import Authority
from support.ensemble import Ensemble
from support.ports import reserve_port
from support.tls_ensemble import MemberCertificates
from support.waiting import wait_until


def the_holder_of_a_lock_is_found_and_closed(consoles: Consoles, ensemble: Ensemble) -> None:
    with ensemble[2].connect() as holder, session(ensemble[3]) as waiter:
        holder.auth((HOSTILE + ":secret").encode())
        holder.create("/lock")
        held, waiting = (client.create("/lock/lock-", flags=EPHEMERAL | SEQUENTIAL) for client in (holder, waiter))
        name = "%#x" % holder.session
        console = consoles.of_alice(ensemble, "/sessions")
        rows = console.page.locator("#sessions tbody tr")
        expect(rows.filter(has_text=name)).to_contain_text(HOSTILE_AS_SHOWN)
        expect(rows.filter(has_text="%#x" % waiter.session)).to_contain_text("Server 3")
        console.page.get_by_label("Filter").fill("onerror")
        expect(rows).to_have_count(1)
        console.go("/data/lock")
        console.button("Who holds this lock?").click()
        expect(console.dialog.get_by_role("table", name="Holders")).to_contain_text(name)
        console.go("/data" + held)
        console.main.get_by_role("link", name=name).click()
        expect(console.page.locator("#session")).to_contain_text("MemberServer 2")
        console.button("Close the session").click()
        expect(console.dialog).to_contain_text(held)
        assert waiter.exists(held), "the dry run has closed the session"
        holder.create("/other-lock", flags=EPHEMERAL)
        console.submit("Close the session")
        expect(console.dialog).to_contain_text(re.compile("/other-lock.*The plan has changed", re.S))
        console.confirm("Close the session")
        waiter.sync()
        assert not waiter.exists(held) and waiter.exists(waiting)
    console.go("/events")
    expect(console.page.locator("#events")).to_contain_text("Server 2 handled an operator's request to close a session.")
    _, text = request(ensemble[1], "/console/history?members=all")
    assert "close a session" in text and not any(secret in text for secret in (name, "/lock", "alice", "onerror")), text


def a_trace_shows_the_requests_to_all_members(consoles: Consoles, ensemble: Ensemble) -> None:
    console = consoles.of_alice(ensemble, "/trace?path=/traced")
    console.button("Start").click()
    expect(console.main).to_contain_text("Tracing on 3 members")
    with session(ensemble[1]) as one, session(ensemble[3]) as other:
        one.create("/traced")
        other.create("/traced/" + HOSTILE)
    rows = console.page.locator("#trace tbody tr")
    expect(rows.filter(has_text="Server 3")).to_contain_text("/traced/" + HOSTILE_AS_SHOWN)
    expect(rows.filter(has_text="Server 1")).to_contain_text("create")
    console.button("Stop").click()
    expect(console.main).to_contain_text("Ended at")


def members_are_drained_reloaded_and_made_leader(consoles: Consoles, ensemble: Ensemble) -> None:
    leader = ensemble.wait_for_roles()
    follower = ensemble.followers()[-1]
    console = consoles.of_alice(ensemble, "/member/%d" % follower.number)
    console.button("Make it the leader").click()
    expect(console.dialog.get_by_role("button", name="Move the leader")).to_be_enabled()
    assert ensemble.leader() is leader, "the dry run has moved the leader"
    console.confirm("Move the leader")
    assert ensemble.wait_for_roles() is follower
    console.go("/member/%d" % leader.number)
    for action, status in ("Drain", 503), ("Resume", 200):
        console.button(action).click()
        console.confirm(action)
        assert request(leader, "/readyz")[0].status == status, action
    console.go("/")
    console.button("Rebalance").click()
    console.confirm("Rebalance")
    with open(leader.server.work + "/zoo.cfg", "a") as file:
        file.write("maxClientCnxns=777\n")
    console.button("Reload").click()
    expect(console.dialog).to_contain_text("777")
    console.confirm("Reload")
    assert "maxClientCnxns=777" in leader.four_letter_word("conf")
    console.button("Add a member").click()
    console.dialog.get_by_label("New member").fill("4=127.0.0.1:%d:%d;%d" % (reserve_port(), reserve_port(), reserve_port()))
    console.submit("Check")
    expect(console.dialog).to_contain_text("without reconfigEnabled=true")


def an_application_is_shown_against_its_limits(consoles: Consoles, plain: Ensemble) -> None:
    rule = "path=/orders for digest:" + digest_id("orders", "secret")
    with make_ensemble(plain[1].server.binary, {"appRule.orders": rule, "rateLimit.app.orders": "requests=500 for digest:orders"}) as ensemble:
        ensemble.wait_for_roles()
        with session(ensemble[2]) as client:
            client.create("/zookeeper/quota/orders", b"")
            client.create("/zookeeper/quota/orders/zookeeper_limits", b"count=-1,bytes=-1=;byteHardLimit=%d;countHardLimit=-1" % (1500 << 20))
            client.create("/zookeeper/quota/orders/zookeeper_stats", b"count=0,bytes=0")
            client.auth(b"orders:secret")
            client.create("/orders", b"12345")
            row = consoles.open(ensemble[1], ALICE, "/applications").page.locator("#applications tbody tr")
            expect(row).to_contain_text(re.compile(r"digest:orders.*enforce.*/orders.*5\sB of 1500M.*1.* of 500"))
            access = consoles.open(ensemble[1], ALICE, "/access").page.locator("#access tbody")
            expect(access).to_contain_text(re.compile(r"digest:ordersappRule.orders: enforce /orders.*application.*1, 2, 3"))


def everything_works_with_tls_only(consoles: Consoles, plain: Ensemble) -> None:
    """Only the admin server of the third member has no TLS."""
    with tempfile.TemporaryDirectory() as directory:
        certificates = MemberCertificates(Authority(directory))
        rule = "path=/alice report for digest:" + digest_id(*ALICE)
        ensemble = make_ensemble(plain[1].server.binary, {"admin.forceHttps": "true", "appRule.alice": rule}, certificates)
        ensemble[3].server.extra["admin.forceHttps"] = "false"
        for member in ensemble:
            settings = member.server.config() | certificates.settings(member.number, "ssl.") | {"secureClientPort": str(member.port)}
            del settings["clientPort"]
            member.server.config = settings.copy
        with ensemble:
            wait_until(lambda: all("the admin server is ready" in member.log_text() for member in ensemble), "no admin servers")
            console = consoles.open(ensemble[1], ALICE, scheme="https", ignore_https_errors=True, extra_http_headers=FROM_ELSEWHERE)
            expect(console.page.locator("#verdict")).to_contain_text("Healthy")
            # On the first page, the warnings about the certificates take three of the six lines.
            console.go("/events")
            expect(console.page.locator("#events")).to_contain_text("became the leader")
            # An application's login is no way around the client certificates.
            console.go("/data/zookeeper")
            expect(console.main).to_contain_text("accepts clients only over TLS")
            assert console.page.evaluate("fetch('console/znode?path=/').then((response) => response.status)") == 403
            console.page.get_by_role("button", name="Log out").click()
            console.log_in(*SUPER)
            expect(console.main.locator("dl")).to_contain_text("Created")
            console.go("/member/2")
            console.button("Drain").click()
            console.confirm("Drain")
            assert "draining" in ensemble[2].log_text()
            console.go("/sessions")
            expect(console.main.locator(".notice")).to_have_text(re.compile("Server 3 are missing.* your password was not sent"))
