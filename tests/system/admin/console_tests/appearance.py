"""Pages fit a desktop and a phone, warnings look like warnings, and commands look like code."""
import json
import re
import subprocess
import tempfile
from pathlib import Path

from playwright.sync_api import Locator, expect

from admin.console_tests.browser import (ALICE, DESKTOP, EPHEMERAL, PHONE, Console, Consoles, admin_port, digest_id, make_ensemble,
                                         request, session)
from support.ensemble import Ensemble, Member
from support.ports import reserve_port
from support.servers import Zkd
from support.waiting import wait_until

LONG_NAME = "payments-reconciliation-production-" + "0f8fad5bd9cb469fa16570867728950e" * 4
BY_ADDRESS = {"Authorization": "ip"}
WARN, NEUTRAL = "tile warn", "tile"

FIND_LAYOUT_FAULTS = """() => {
  const faults = [];
  const all = (selector) => [...document.querySelectorAll(selector)].filter((one) => one.checkVisibility());
  const right = (one) => one.getBoundingClientRect().right;
  const { scrollWidth, clientWidth } = document.documentElement;
  if (scrollWidth > clientWidth) faults.push(`the page is ${scrollWidth} pixels wide`);
  for (const box of all(".tile, .card, .notice, .verdict, dialog, nav, nav a")) {
    if (box.scrollWidth > box.clientWidth + 1) faults.push(`overflows: ${box.textContent.slice(0, 60)}`);
  }
  for (const row of all(".tiles, .charts")) {
    if (right(row) - right(row.lastElementChild) > 1) faults.push(`ends before its row: ${row.lastElementChild.textContent}`);
  }
  for (const cell of all("td")) {
    const range = document.createRange();
    range.selectNodeContents(cell);
    const lines = new Set([...range.getClientRects()].map((line) => line.top)).size;
    if (!cell.children.length && /^[a-z]+$/.test(cell.textContent) && lines > 1) faults.push(`a broken word: ${cell.textContent}`);
  }
  return faults;
}"""


def tile(console: Console, name: str) -> Locator:
    return console.main.locator(".tile").filter(has=console.page.get_by_text(name, exact=True))


def assert_fits(console: Console, place: str) -> None:
    for size in PHONE, DESKTOP:
        console.page.set_viewport_size(size)
        # Charts get their new size a frame later.
        console.page.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
        faults = console.page.evaluate(FIND_LAYOUT_FAULTS)
        assert not faults, "%s at %d pixels: %s" % (place, size["width"], faults)


def report_backup(member: Member, parameters: str) -> None:
    response, text = request(member, "/commands/backup_completed?" + parameters, {}, BY_ADDRESS)
    assert response.status == 200, text


def every_page_fits_a_desktop_and_a_phone(consoles: Consoles, plain: Ensemble) -> None:
    path = "/" + LONG_NAME
    rule = "path=/orders read=%s for digest:%s" % (path, digest_id(LONG_NAME, "secret"))
    with make_ensemble(plain[1].server.binary, {"appRule.orders": rule}) as ensemble:
        ensemble.wait_for_roles()
        ensemble[3].kill()
        ensemble.wait_for_roles([ensemble[1], ensemble[2]])
        # The age with the longest text: 23 h 58 min.
        report_backup(ensemble[1], "zxid=0x1200000345&age_ms=86280000")
        with session(ensemble[2]) as client:
            client.create(path, LONG_NAME.encode() * 10, EPHEMERAL)
            client.auth(("other-%s:secret" % LONG_NAME).encode())
            console = consoles.open(ensemble[1], ALICE)
            pages = {"/": "23 h 58 min", "/member/2": "Last zxid", "/member/3": "does not answer", "/events": "became the leader",
                     "/sessions": LONG_NAME, "/session/%#x" % client.session: path, "/applications": path, "/access": path,
                     "/data" + path: "Lifetime", "/trace": "A trace shows"}
            for place, content in pages.items():
                console.go(place)
                expect(console.main).to_contain_text(content)
                assert_fits(console, place)
                tops = console.main.locator(".tile").evaluate_all("(tiles) => tiles.map((tile) => tile.offsetTop)")
                assert len(set(tops)) <= 1, "%s has more than one row of tiles on a desktop" % place
            console.button("Start").click()
            expect(console.main).to_contain_text("Tracing on 2 members")
            client.get(path)
            expect(console.main).to_contain_text(path)
            assert_fits(console, "a running trace")
            console.go("/data" + path)
            console.button("Delete").click()
            assert_fits(console, "a dialog")


def a_standalone_server_fits_too(consoles: Consoles, plain: Ensemble) -> None:
    port = reserve_port()
    settings = {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": str(port)}
    with Zkd(plain[1].server.binary, extra=settings):
        console = Console(consoles.browser.new_page(viewport=DESKTOP), "http://127.0.0.1:%d/" % port)
        for place in "/", "/member/standalone":
            console.go(place)
            expect(console.main.locator(".badge")).to_have_text("standalone")
            assert_fits(console, place)


def tiles_warn_when_zkd_status_does(consoles: Consoles, plain: Ensemble) -> None:
    binary = plain[1].server.binary
    with make_ensemble(binary, {"dataMaxBytes": "1M"}) as ensemble, tempfile.TemporaryDirectory() as location:
        ensemble.wait_for_roles()
        member, address = ensemble[1], "%s:%d" % (ensemble[1].host, admin_port(ensemble[1]))
        console = consoles.open(member)

        def status() -> str:
            output = subprocess.run([binary, "status", address, "--json"], capture_output=True, text=True, check=False).stdout
            return json.loads(output)["verdict"]["text"]

        def record() -> str:
            file = Path(member.server.data_dir, "version-2", "lastBackup")
            return file.read_text() if file.exists() else ""

        backup = subprocess.Popen([binary, "backup", location, "--continuous", "--server", address], stderr=subprocess.DEVNULL)
        try:
            wait_until(lambda: "maxAge=123000" in record(), "the continuous backup has not said when it is overdue")
        finally:
            backup.kill()
            backup.wait()
        expect(tile(console, "Last backup")).to_contain_text("up to")
        expect(console.main.locator(".tile.warn, .tile.bad")).to_have_count(0)
        # The same report with a shorter limit saves two minutes of waiting.
        for one in ensemble:
            report_backup(one, "zxid=0x7f00000000&age_ms=0&max_age_ms=1")
        expect(tile(console, "Last backup")).to_have_class(WARN)
        expect(console.page.locator("#verdict")).to_contain_text("The continuous backup is overdue")
        assert "The continuous backup is overdue" in status()

        with session(member) as client:
            client.create("/large", b"x" * 960_000)
        expect(tile(console, "Znodes")).to_have_class(WARN)
        expect(tile(console, "Members serving")).to_have_class(NEUTRAL)
        expect(console.page.locator("#members .badge.good")).to_have_count(0)
        assert "for data" in status()

        ensemble[3].kill()
        expect(tile(console, "Members serving")).to_have_class("tile bad")


def commands_are_code_and_names_are_text(consoles: Consoles, ensemble: Ensemble) -> None:
    path = '/a "b `zkd status` --force'
    with session(ensemble[1]) as client:
        client.create(path, b"run `zkd status`")
        client.create(path + "/child")
        client.create(path + "/ephemeral `zkd top`", flags=EPHEMERAL)
        console = consoles.of_alice(ensemble, "/data" + path)
        expect(console.main.get_by_label("Data", exact=True)).to_have_text("run `zkd status`")
        console.button("Who holds this lock?").click()
        expect(console.dialog.locator(".notice")).to_contain_text(json.dumps(path) + " is not a lock")
        expect(console.page.locator("code")).to_have_text(["zkd session list --path"])
        console.go("/session/%#x" % client.session)
        console.button("Close the session").click()
        expect(console.dialog.get_by_role("log")).to_contain_text(path + "/ephemeral `zkd top`")
        expect(console.dialog.locator("code")).to_have_count(0)
    console.go("/")
    console.button("Add a member").click()
    console.dialog.get_by_label("New member").fill("4=127.0.0.1:2888:3888;2181")
    console.submit("Check")
    expect(console.dialog.locator("code").filter(has_text=re.compile("^zkd member drain")).first).to_be_attached()
    expect(console.dialog).not_to_contain_text("`")
    console.submit("Cancel")

    config = Path(ensemble[1].server.work, "zoo.cfg")
    valid = config.read_text()
    config.write_text(valid + "maxClientCnxns=see `zkd top` --force\n")
    try:
        console.button("Reload").click()
        expect(console.dialog).to_contain_text("maxClientCnxns=see `zkd top` --force: expected")
    finally:
        config.write_text(valid)
