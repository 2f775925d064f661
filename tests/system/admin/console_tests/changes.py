"""A change applies to the znode that the user has seen, and to the bytes that the user has edited."""
from pathlib import Path

from playwright.sync_api import Locator, expect

from admin.console_tests.browser import ALICE, ALL_PERMISSIONS, Console, Consoles, digest_id, session
from support.client import Client
from support.ensemble import Ensemble
from support.request_bodies import create_body, set_acl_body

READ, CREATE = 1, 4
OPEN = [(ALL_PERMISSIONS, "world", "anyone")]


def side(console: Console, name: str) -> Locator:
    return console.dialog.get_by_role("region", name=name)


def show(console: Console, path: str) -> None:
    console.go("/data" + path)
    expect(console.page.locator("h2.path")).to_have_text(path)


def create_again(client: Client, path: str, data: bytes) -> None:
    client.delete(path)
    client.create(path, data)


def a_znode_that_was_created_again_is_a_conflict(consoles: Consoles, ensemble: Ensemble) -> None:
    with session(ensemble[2]) as client:
        client.create("/elected", b"first")
        console = consoles.of_alice(ensemble, "/data/elected")
        for opens, submits in ("Change", "Save"), ("Edit the ACL", "Save"), ("Create a child", "Create"), ("Delete", "Delete"):
            console.button(opens).click()
            if opens == "Create a child":
                console.dialog.get_by_label("Name").fill("child")
            create_again(client, "/elected", opens.encode())
            before = client.get("/elected")
            console.submit(submits)
            expect(console.dialog).to_contain_text("was deleted and created again")
            assert client.get("/elected") == before, opens
            console.submit("Cancel")
            expect(console.main.get_by_label("Data", exact=True)).to_have_text(opens)


def a_conflict_shows_both_sides_and_keeps_the_input(consoles: Consoles, ensemble: Ensemble) -> None:
    carol, dave = ((READ, "digest", digest_id(name, "secret")) for name in ("carol", "dave"))
    with session(ensemble[1]) as client:
        client.create("/contested", b"loaded", acl=[*OPEN, carol])
        console = consoles.of_alice(ensemble, "/data/contested")
        console.button("Change").click()
        console.dialog.locator("textarea").fill("mine")
        for before, now, button in ("loaded", "theirs", "Save"), ("theirs", "theirs again", "Overwrite"):
            client.set("/contested", now.encode())
            console.submit(button)
            expect(side(console, "As it is now").locator("pre")).to_have_text(now)
            expect(side(console, "As it was loaded").locator("pre")).to_have_text(before)
        console.page.keyboard.press("Escape")
        expect(console.dialog).to_contain_text("Your text is not saved")
        console.submit("Overwrite")
        expect(console.main.get_by_label("Data", exact=True)).to_have_text("mine")

        console.button("Edit the ACL").click()
        console.dialog.locator(".entry", has_text="digest:carol").get_by_label("write").check()
        client.call("setACL", set_acl_body("/contested", [carol, dave, *OPEN]))
        console.submit("Save")
        expect(side(console, "As it is now")).to_contain_text("digest:dave")
        console.submit("Overwrite")
        expect(console.dialog).to_have_count(0)
        assert client.acl("/contested") == [*OPEN, (3, *carol[1:])], client.acl("/contested")


def json_is_only_indented(consoles: Consoles, ensemble: Ensemble) -> None:
    tokens = ['{', '"b":', '1.10,', '"2":', '1e3,', '"b":', '72057594037927937,', '"s":', r'"\u00e4 \" {,:\\",', '"e":', '[],', '"z":', '-0', '}']
    with session(ensemble[1]) as client:
        client.create("/exact", "".join(tokens).encode())
    console = consoles.of_alice(ensemble, "/data/exact")
    expect(console.button("JSON")).to_have_attribute("aria-pressed", "true")
    expect(console.main.get_by_label("Data", exact=True)).to_have_text(" ".join(tokens))


def saving_changes_only_what_was_edited(consoles: Consoles, ensemble: Ensemble) -> None:
    texts = [b"a\r\nb\r\n", b"a\rb", b"\na\nb\n", "\ufeffa\0b\x1b\u2028\U0001f600".encode()]
    console = consoles.of_alice(ensemble, "/data/")
    with session(ensemble[1]) as client:
        for number, text in enumerate(texts):
            path = client.create("/text-%d" % number, text)
            show(console, path)
            console.button("Change").click()
            console.dialog.locator("textarea").press("Control+End")
            console.page.keyboard.type("!")
            console.submit("Save")
            expect(console.dialog).to_have_count(0)
            assert client.get(path)[0] == text + b"!", client.get(path)
        client.create("/null", None)
        show(console, "/null")
        console.button("Change").click()
        console.submit("Save")
        expect(console.dialog).to_have_count(0)
        assert client.get("/null")[0] is None


def any_data_are_downloaded_and_uploaded(consoles: Consoles, ensemble: Ensemble) -> None:
    console = consoles.of_alice(ensemble, "/data/")
    with session(ensemble[1]) as client:
        for name, data in ("binary", bytes(range(256)) * 1000), ("mixed", b"a\r\nb\nc\r"):
            show(console, client.create("/" + name, data))
            with console.page.expect_download() as download:
                console.button("Download").click()
            assert Path(download.value.path()).read_bytes() == data
            console.button("Change").click()
            expect(console.dialog).to_contain_text("upload it here")
            expect(console.dialog.locator("textarea")).to_have_count(0)
            console.dialog.get_by_label("Upload a file").set_input_files({"name": name, "mimeType": "text/plain", "buffer": data[::-1]})
            console.submit("Save")
            expect(console.dialog).to_have_count(0)
            assert client.get("/" + name)[0] == data[::-1]


def a_child_is_offered_its_parents_acl(consoles: Consoles, ensemble: Ensemble) -> None:
    """Without the permission `admin`, the user gets the parent's ACL with masked hashes."""
    acl = [(ALL_PERMISSIONS, "digest", digest_id("owner", "secret")), (READ | CREATE, "digest", digest_id(*ALICE))]
    console = consoles.of_alice(ensemble, "/data/")
    with session(ensemble[1]) as client:
        client.auth(b"owner:secret")
        client.create("/protected", acl=acl)
        for name, expected in ("same", acl), ("open", OPEN):
            show(console, "/protected")
            console.button("Create a child").click()
            expect(console.dialog.get_by_role("table", name="ACL")).to_contain_text("digest:owner")
            console.dialog.get_by_label("Name").fill(name)
            if name == "open":
                console.dialog.get_by_role("combobox").select_option("open")
            console.submit("Create")
            expect(console.page.locator("h2.path")).to_have_text("/protected/" + name)
            assert client.acl("/protected/" + name) == expected, client.acl("/protected/" + name)


def the_tree_shows_what_a_partial_deletion_has_left(consoles: Consoles, ensemble: Ensemble) -> None:
    with session(ensemble[1]) as client:
        client.multi([("create", create_body(path)) for path in ("/partly", "/partly/gone")])
        client.create("/partly/kept", acl=[(READ | CREATE, "world", "anyone")])
        client.create("/partly/kept/child")
    console = consoles.of_alice(ensemble, "/data/partly")
    children = console.page.locator("[data-path^='/partly/'] a")
    expect(children).to_have_text(["gone", "kept"])
    console.button("Delete").click()
    console.dialog.get_by_role("textbox").fill("partly")
    console.submit("Delete 4 znodes")
    expect(console.dialog).to_contain_text("Stopped after deleting 1 of 4 znodes. An ACL does not permit this operation on /partly/kept/child.")
    expect(children).to_have_text(["kept"])
    expect(console.dialog.get_by_role("button", name="Delete 3 znodes")).to_be_visible()
