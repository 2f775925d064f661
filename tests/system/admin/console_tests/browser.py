"""The console of a server in a browser, and the ensemble that the tests share."""
import base64
import hashlib
import http.client
import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from playwright.sync_api import Browser, Locator, Page, expect

from support.client import Client
from support.ensemble import Ensemble, Member, zkd
from support.ports import reserve_port
from support.tls_ensemble import MemberCertificates, TlsEnsemble

SIZE = 3
DESKTOP, PHONE = {"width": 1280, "height": 900}, {"width": 390, "height": 844}
ALICE, SUPER = ("alice", "secret"), ("super", "two words")
# The servers believe this header, as behind a proxy. The address is one for documentation, and nothing connects to it.
FROM_ELSEWHERE = {"X-Forwarded-For": "192.0.2.7"}
EPHEMERAL, SEQUENTIAL = 1, 2
ALL_PERMISSIONS = 31
# Markup, and a character that reverses the text after it.
HOSTILE = "<img src=x onerror=alert(1)>\u202etxt"
HOSTILE_AS_SHOWN = "<img src=x onerror=alert(1)>\\u{202e}txt"


def digest_id(name: str, password: str) -> str:
    return "%s:%s" % (name, base64.b64encode(hashlib.sha1(("%s:%s" % (name, password)).encode()).digest()).decode())


def make_ensemble(binary: str, extra: dict[str, str] | None = None, certificates: MemberCertificates | None = None,
                  kinds: list[Any] | None = None) -> Ensemble:
    """With `certificates`, the members use TLS between each other. Without `kinds`, all run zkd."""
    settings = {"admin.enableServer": "true", "admin.console": "write", "admin.operators": "ip:127.0.0.1",
                "DigestAuthenticationProvider.superDigest": digest_id(*SUPER), "IPAuthenticationProvider.usexforwardedfor": "true"}
    settings |= extra or {}
    if certificates:
        ensemble = TlsEnsemble(zkd(binary), certificates.settings, SIZE, settings)
    else:
        ensemble = Ensemble(kinds or zkd(binary), SIZE, settings)
    for member in ensemble:
        member.server.extra["admin.serverAddress"] = member.host
        member.server.extra["admin.serverPort"] = str(reserve_port())
    return ensemble


def admin_port(member: Member) -> int:
    return int(member.server.extra["admin.serverPort"])


@contextmanager
def session(member: Member) -> Iterator[Client]:
    """A client that has seen all earlier writes."""
    with member.connect() as client:
        client.sync()
        yield client
        client.close_session()


def request(member: Member, path: str, body: object = None, headers: dict[str, str] | None = None) -> tuple[http.client.HTTPResponse, str]:
    """A GET, or with a body a POST of JSON. Returns the response and its text."""
    connection = http.client.HTTPConnection(member.host, admin_port(member), timeout=30)
    connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body),
                       {"Content-Type": "application/json", **(headers or {})})
    response = connection.getresponse()
    return response, response.read().decode()


class Consoles:
    """Opens consoles. `problems` collects failed scripts, violations of the CSP, and dialogs of the browser."""

    def __init__(self, browser: Browser) -> None:
        self.browser = browser
        self.problems: list[str] = []
        self.shared: Console | None = None

    def of_alice(self, ensemble: Ensemble, place: str) -> Console:
        """The console of the first member. Tests share it, because a new one takes a second or two."""
        self.shared = self.shared or self.open(ensemble[1], ALICE, place)
        self.shared.go(place)
        return self.shared

    def open(self, member: Member, login: tuple[str, str] | None = None, place: str = "/", scheme: str = "http", **options: Any) -> Console:
        settings: dict[str, Any] = {"viewport": DESKTOP, **options}
        page = self.browser.new_context(**settings).new_page()
        page.on("pageerror", lambda error: self.problems.append(str(error)))
        page.on("console", lambda line: self.problems.append(line.text) if "Content Security Policy" in line.text else None)
        page.on("dialog", lambda dialog: self.problems.append("a dialog: " + dialog.message))
        console = Console(page, "%s://%s:%d/" % (scheme, member.host, admin_port(member)))
        console.go(place)
        if login:
            console.log_in(*login)
        return console

    def close(self) -> None:
        """Ends a test."""
        for context in self.browser.contexts:
            if self.shared and context is self.shared.page.context:
                self.shared.go("/trace")
                expect(self.shared.button("Start")).to_be_visible()
            else:
                context.close()


class Console:
    def __init__(self, page: Page, url: str) -> None:
        self.page, self.url = page, url
        self.dialog, self.main = page.locator("dialog"), page.locator("main")

    def go(self, place: str) -> None:
        self.page.goto("%s#%s" % (self.url, place))

    def log_in(self, name: str, password: str) -> None:
        self.page.locator("#account").get_by_role("button", name="Log in").click()
        self.dialog.get_by_label("Name").fill(name)
        self.dialog.get_by_label("Password").fill(password)
        self.page.keyboard.press("Enter")
        expect(self.page.locator("#account")).to_contain_text("Log out")
        expect(self.dialog).to_have_count(0)

    def button(self, name: str) -> Locator:
        return self.main.get_by_role("button", name=name, exact=True)

    def submit(self, button: str) -> None:
        self.dialog.get_by_role("button", name=button, exact=True).click()

    def confirm(self, button: str) -> None:
        """Confirms an action after its dry run, waits for its end, and closes the dialog."""
        expect(self.dialog).to_contain_text("Dry run")
        self.submit(button)
        expect(self.dialog).to_contain_text("Finished")
        self.submit("Close")

    def headers(self) -> dict[str, str]:
        """What the page sends with its requests: the cookie and the CSRF token."""
        token = self.page.evaluate("fetch('console/session').then((response) => response.json())")["token"]
        return {"Cookie": "; ".join("%s=%s" % (one["name"], one["value"]) for one in self.page.context.cookies()), "X-Console-Token": token}
