"""The data page: reading, searching and changing znodes and their ACLs."""
import base64
import re

from playwright.sync_api import expect

from admin.console_tests.browser import (ALICE, ALL_PERMISSIONS, EPHEMERAL, HOSTILE, HOSTILE_AS_SHOWN, Consoles, digest_id, request,
                                         session)
from support.ensemble import Ensemble
from support.request_bodies import create_body

MANY_CHILDREN = 100_000
BOB = ("bob", "other")
ONLY_BOB = [(ALL_PERMISSIONS, "digest", digest_id(*BOB))]


def data_are_shown_as_text(consoles: Consoles, ensemble: Ensemble) -> None:
    with session(ensemble[1]) as client:
        client.create("/" + HOSTILE, b"</pre><script>alert(2)</script>\x1b[2J")
        client.create("/bytes", bytes(range(256)))
        client.create("/json", b'{"a": [1, 2]}')
    console = consoles.open(ensemble[1])
    console.page.get_by_role("link", name="Data").click()
    expect(console.main).to_contain_text("Log in to see the data")
    console.log_in(HOSTILE, "secret")
    # The address is an operator's. The server has not verified the name, so it does not show it.
    expect(console.page.locator("#account")).to_contain_text("127.0.0.1")
    console.page.get_by_role("treeitem", name=HOSTILE_AS_SHOWN).last.get_by_role("link").click()
    data = console.page.get_by_label("Data", exact=True)
    expect(data).to_have_text("</pre><script>alert(2)</script>\\u{1b}[2J")
    assert "\u202e" not in console.page.locator("body").inner_text()
    console.go("/data/json")
    expect(data).to_contain_text('"a": [ 1')
    console.button("Text").click()
    expect(data).to_have_text('{"a": [1, 2]}')
    console.go("/data/bytes")
    expect(data).to_contain_text("00000010  10 11 12")


def data_are_changed(consoles: Consoles, ensemble: Ensemble) -> None:
    with session(ensemble[1]) as client:
        client.create("/config", b"old")
        console = consoles.of_alice(ensemble, "/data/config")
        console.button("Change").click()
        console.dialog.get_by_label("Data").fill("one\ntwo")
        console.submit("Save")
        expect(console.main.get_by_label("Data", exact=True)).to_have_text("one\ntwo")
        assert client.get("/config")[0] == b"one\ntwo"
        # Somebody else is faster.
        console.button("Change").click()
        client.set("/config", b"other")
    console.submit("Save")
    expect(console.dialog).to_contain_text("This znode has changed")
    console.page.keyboard.press("Escape")
    console.button("Create a child").click()
    console.dialog.get_by_label("Name").fill("child ä%b?")
    console.submit("Create")
    expect(console.page.locator("h2.path")).to_contain_text("child ä%b?")
    console.button("Delete").click()
    console.submit("Delete")
    expect(console.page.locator("h2.path")).to_have_text("/config")
    expect(console.page.locator("#tree")).not_to_contain_text("child")
    for length in 1_200_000, 3_000_000:
        change = {"path": "/config", "czxid": "0x1", "version": 0, "data": base64.b64encode(b"x" * length).decode()}
        response, text = request(ensemble[1], "/console/set", change, console.headers())
        assert response.status == 413 and "jute.maxbuffer" in text, (response.status, text)


def a_search_finds_only_what_the_user_may_list(consoles: Consoles, ensemble: Ensemble) -> None:
    with session(ensemble[1]) as client:
        client.auth(":".join(BOB).encode())
        client.create("/private", acl=ONLY_BOB)
        for path in "/private/open", "/private/open/needle", "/shop", "/shop/a-Needle-b", "/shop/a-Needle-b/below":
            client.create(path)
    console = consoles.of_alice(ensemble, "/data/")
    console.page.get_by_label("Search by path").fill("needle")
    expect(console.page.locator("#found li")).to_have_text(["/shop/a-Needle-b"])
    console.page.get_by_label("Search by path").fill("/shop/a-Needle-b/below")
    console.page.keyboard.press("Enter")
    expect(console.page.get_by_role("treeitem", selected=True)).to_have_text("below")


def acls_are_edited_without_losing_hashes(consoles: Consoles, ensemble: Ensemble) -> None:
    with session(ensemble[1]) as client:
        client.auth(":".join(BOB).encode())
        client.create("/guarded", acl=[*ONLY_BOB, (ALL_PERMISSIONS, "digest", digest_id(*ALICE))])
        console = consoles.of_alice(ensemble, "/data/guarded")
        _, text = request(ensemble[1], "/console/znode?path=/guarded", headers=console.headers())
        assert '"bob"' in text and digest_id(*BOB).split(":")[1] not in text, text
        console.button("Edit the ACL").click()
        console.submit("Add an entry")
        console.dialog.get_by_label("Id", exact=True).fill("carol")
        console.dialog.get_by_label("Password").fill("third")
        console.dialog.locator(".entry", has_text="digest:alice").get_by_label("admin").uncheck()
        console.submit("Save")
        expect(console.dialog).to_contain_text("you cannot undo the change")
        assert client.get("/guarded")[1]["aversion"] == 0
        console.submit("Save anyway")
        expect(console.page.get_by_role("table", name="ACL")).to_contain_text("digest:carol")
        expected = [*ONLY_BOB, (15, "digest", digest_id(*ALICE)), (1, "digest", digest_id("carol", "third"))]
        assert client.acl("/guarded") == expected, client.acl("/guarded")


def a_subtree_is_deleted_as_confirmed(consoles: Consoles, ensemble: Ensemble) -> None:
    with session(ensemble[1]) as client:
        client.multi([("create", create_body(path)) for path in ("/old", "/old/a", *("/old/a/%d" % child for child in range(450)))])
        client.create("/old/lock", flags=EPHEMERAL)
        console = consoles.of_alice(ensemble, "/data/old")
        console.button("Delete").click()
        expect(console.dialog).to_contain_text("1 ephemeral")
        console.dialog.get_by_role("textbox").fill("other")
        console.submit("Delete 453 znodes")
        expect(console.dialog).to_contain_text("not the name")
        client.set("/old/a/1", b"new")
        console.dialog.get_by_role("textbox").fill("old")
        console.submit("Delete 453 znodes")
        expect(console.dialog).to_contain_text("Nothing was deleted")
        # As many znodes as before, but not the same.
        client.delete("/old/a/0")
        client.create("/old/late")
        console.submit("Delete 453 znodes")
        expect(console.dialog).to_contain_text("Nothing was deleted, because znodes were created or changed below /old")
        assert client.exists("/old/a/1") and client.exists("/old/late")
        console.submit("Delete 453 znodes")
        expect(console.page.locator("h2.path")).to_have_text("/")
        assert not client.exists("/old")


def many_children_are_usable(consoles: Consoles, ensemble: Ensemble) -> None:
    children_are_usable(consoles, ensemble, ["/many"])


def a_million_znodes_are_usable(consoles: Consoles, ensemble: Ensemble) -> None:
    children_are_usable(consoles, ensemble, ["/many %d" % number for number in range(10)])


def children_are_usable(consoles: Consoles, ensemble: Ensemble, parents: list[str]) -> None:
    with session(ensemble[1]) as client:
        for parent in parents:
            client.create(parent)
            for begin in range(0, MANY_CHILDREN, 1000):
                client.multi([("create", create_body("%s/%06d" % (parent, child))) for child in range(begin, begin + 1000)])
    console = consoles.of_alice(ensemble, "/data" + parents[0])
    expect(console.button("99,800 more")).to_be_visible()
    console.page.get_by_role("treeitem", selected=True).focus()
    console.page.keyboard.press("ArrowRight")
    console.page.keyboard.press("Enter")
    expect(console.page.locator("h2.path")).to_contain_text("000000")
    console.page.get_by_label("Filter the children of " + parents[0]).fill("98765")
    expect(console.page.locator("[data-path^='%s/']" % parents[0])).to_have_text(["098765"])
    console.go("/data" + parents[0])
    expect(console.page.locator("h2.path")).to_have_text(parents[0])
    console.button("Delete").click()
    console.dialog.get_by_role("textbox").fill(parents[0][1:])
    console.submit("Delete 100,001 znodes")
    expect(console.dialog).to_contain_text(re.compile("Deleted [1-9]"))
    console.submit("Cancel")
    expect(console.dialog).to_contain_text("Stopped after deleting")
    deleted = int(re.findall(r"deleting ([\d,]+)", console.dialog.inner_text())[0].replace(",", ""))
    with session(ensemble[1]) as client:
        assert client.get(parents[0])[1]["numChildren"] == MANY_CHILDREN - deleted > 0, deleted
    console.submit("Close")
    console.button("Delete").click()
    console.dialog.get_by_role("textbox").fill(parents[0][1:])
    console.page.keyboard.press("Enter")
    expect(console.page.locator("h2.path")).to_have_text("/", timeout=300_000)
