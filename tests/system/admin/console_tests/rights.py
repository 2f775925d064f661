"""Who may see and do what."""
import json
import subprocess

from playwright.sync_api import expect

from admin.console_tests.browser import ALICE, FROM_ELSEWHERE, SUPER, Consoles, admin_port, request, session
from support.ensemble import Ensemble, Member
from support.waiting import wait_until


def act(route: str, member: Member, **parameters: str) -> dict[str, object]:
    return {"route": route, "calls": [{"member": member.number, "parameters": parameters}]}


def others_change_nothing(consoles: Consoles, ensemble: Ensemble) -> None:
    member = ensemble[1]
    console = consoles.of_alice(ensemble, "/events")
    cookie = {"Cookie": console.headers()["Cookie"]}
    assert ALICE[1] not in cookie["Cookie"]
    assert console.page.evaluate("Object.keys(localStorage).length + Object.keys(sessionStorage).length") == 0
    change = {"path": "/kept", "znodes": 1, "version": 0, "entries": [{"keep": 0}]}
    with session(member) as client:
        client.create("/kept")
        for expected, (response, _) in [
            *((401, request(member, "/console/%s?path=/kept" % name)) for name in ("znode", "children", "search", "subtree")),
            *((401, request(member, "/console/" + name, change)) for name in ("delete", "delete_subtree", "set_acl", "act")),
            # Another site makes the browser send the cookie, and does not know the token.
            *((403, request(member, "/console/" + name, change, cookie)) for name in ("delete", "delete_subtree", "set_acl", "act")),
            (404, request(member, "/console/delete?path=/kept", headers=cookie)),
            (200, request(member, "/")),
        ]:
            assert response.status == expected, "%d instead of %d" % (response.status, expected)
            policy = response.getheader("Content-Security-Policy", "")
            assert "script-src 'self'" in policy and "unsafe" not in policy, policy
        assert client.get("/kept")[1]["aversion"] == 0
        assert json.loads(request(member, "/console/top?members=all")[1]) == {"members": []}


def an_invented_login_from_elsewhere_is_refused(consoles: Consoles, ensemble: Ensemble) -> None:
    console = consoles.open(ensemble[1], None, "/sessions", extra_http_headers=FROM_ELSEWHERE)
    console.button("Log in").click()
    expect(console.dialog.locator("code")).to_have_text("zkd console")
    console.dialog.get_by_label("Name").fill(ALICE[0])
    console.dialog.get_by_label("Password").fill(ALICE[1])
    console.submit("Log in")
    expect(console.dialog).to_contain_text("the configuration does not name this user")
    console.page.keyboard.press("Escape")
    console.log_in(*SUPER)
    expect(console.page.locator("#sessions")).to_contain_text("session")
    expect(console.page.locator("#sessions .notice")).to_have_count(0)


def a_link_logs_in_once(consoles: Consoles, ensemble: Ensemble) -> None:
    member = ensemble[1]
    command = [member.server.binary, "console", "--server", "%s:%d" % (member.host, admin_port(member))]
    link = subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()
    first, second = (consoles.open(member, extra_http_headers=FROM_ELSEWHERE) for _ in range(2))
    first.page.goto(link)
    expect(first.page.locator("#account")).to_contain_text("Log out")
    assert "token" not in first.page.url
    first.go("/sessions")
    expect(first.page.locator("#sessions")).to_contain_text("session")
    expect(first.page.locator("#sessions .notice")).to_have_count(0)
    second.page.goto("about:blank")
    second.page.goto(link)
    expect(second.dialog).to_contain_text("was used before")
    expect(second.page.locator("#account")).to_contain_text("Log in")


def settings_limit_the_console(consoles: Consoles, ensemble: Ensemble) -> None:
    """`read` is the default, and `off` leaves nothing."""
    member = ensemble[3]

    def restart(setting: str) -> None:
        starts = member.log_text().count("the admin server is ready")
        member.stop()
        member.server.extra["admin.console"] = setting
        member.launch()
        ensemble.wait_for_roles()
        wait_until(lambda: member.log_text().count("the admin server is ready") > starts, "the admin server does not start")

    restart("read")
    console = consoles.open(member, ALICE, "/data/zookeeper")
    expect(console.main.locator("dl")).to_contain_text("Created")
    expect(console.button("Change")).to_have_count(0)
    console.go("/member/1")
    expect(console.page.locator("#member")).to_contain_text("Uptime")
    expect(console.button("Drain")).to_have_count(0)
    for route, status in ("drain", 403), ("sessions", 200):
        assert request(member, "/console/act", act(route, ensemble[1]), console.headers())[0].status == status, route
    restart("off")
    assert (request(member, "/")[0].status, request(member, "/commands/history")[0].status) == (404, 403)
