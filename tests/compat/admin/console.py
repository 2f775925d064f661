"""Does the web console show and change what it should, and nothing else?

    tests/compat/run admin/console.py --zkd target/release/zkd
    tests/compat/run admin/console.py --zkd target/release/zkd --pictures docs/images     makes the pictures of the documents, and tests nothing

Opens the console of an ensemble of three in Chromium, as people with a mouse, a keyboard or a phone do: members come and go, data
are read and changed, names and data try to be more than text, and other sites try to change something.
"""
import argparse
import http.client
import json
import sys
import threading

from playwright.sync_api import Error, expect, sync_playwright

from support.client import Client
from support.ensemble import Ensemble, add_client_ports, wait_until, zkd
from support.ports import reserve_port
from support.request_bodies import create_body

CHROMIUM = "/usr/bin/chromium"
TRICKY_NAME = "<img src=x onerror=alert(1)>"
TRICKY_DATA = b"</pre><script>alert(2)</script>"
MANY_CHILDREN = 100_000
LOGIN = {"name": "alice", "password": "secret"}
DESKTOP, PHONE = {"width": 1280, "height": 900}, {"width": 390, "height": 844}


class Console:
    """The console of one server in a browser of its own. Fails a test if a script fails or a dialog of the browser opens."""

    def __init__(self, browser, port, viewport=DESKTOP, **options):
        self.port = port
        self.url = "http://127.0.0.1:%d/" % port
        self.problems = []
        self.page = browser.new_context(viewport=viewport, **options).new_page()
        self.page.on("pageerror", lambda error: self.problems.append(str(error)))
        self.page.on("dialog", lambda dialog: (self.problems.append("a dialog: " + dialog.message), dialog.dismiss()))
        self.page.goto(self.url)

    def open(self, path):
        self.page.goto("%s#/data%s" % (self.url, path))

    def log_in(self):
        self.page.get_by_role("button", name="Log in").first.click()
        self.page.get_by_label("Name").fill(LOGIN["name"])
        self.page.get_by_label("Password").fill(LOGIN["password"])
        self.page.keyboard.press("Enter")
        expect(self.page.locator("#account")).to_contain_text(LOGIN["name"])

    def submit(self, button):
        self.page.locator("dialog").get_by_role("button", name=button).click()


def make_ensemble(binary):
    ensemble = Ensemble(zkd(binary), 3)
    for member in ensemble:
        member.admin_port = reserve_port()
        add_client_ports(member, ensemble)
        member.server.extra.update({"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1",
                                    "admin.serverPort": str(member.admin_port), "admin.console": "write"})
    return ensemble


def members_come_and_go(browser, ensemble):
    leader = ensemble.wait_for_roles()
    follower, other = (member for member in ensemble if member is not leader)
    console = Console(browser, other.admin_port)
    verdict = console.page.locator("#verdict")
    expect(console.page.locator("#members tbody tr")).to_have_count(3)
    expect(verdict).to_contain_text("Healthy", timeout=30_000)
    follower.pause()
    expect(verdict).to_contain_text("Server %d does not answer" % follower.number, timeout=30_000)
    expect(verdict).to_contain_text("one more failure would lose the quorum", timeout=30_000)
    follower.resume()
    expect(verdict).to_contain_text("Healthy", timeout=60_000)
    offline = console.page.locator("#offline")
    other.kill()
    expect(offline).to_contain_text("has not answered since", timeout=30_000)
    other.launch()
    expect(offline).to_be_hidden(timeout=60_000)
    expect(verdict).to_contain_text("Healthy", timeout=60_000)
    return console


def data_are_shown_as_text(browser, ensemble):
    with ensemble.wait_for_roles().connect() as client:
        client.create("/" + TRICKY_NAME, TRICKY_DATA)
        client.create("/bytes", bytes(range(256)))
        client.close_session()
    console = Console(browser, ensemble.members[0].admin_port)
    console.page.get_by_role("link", name="Data").click()
    expect(console.page.locator("main")).to_contain_text("Log in to see the data")
    console.log_in()
    console.page.get_by_role("treeitem", name=TRICKY_NAME).get_by_role("link").click()
    data = console.page.get_by_label("Data", exact=True)
    expect(data).to_have_text(TRICKY_DATA.decode())
    console.open("/config")
    expect(data).to_contain_text('"a": [')
    console.page.get_by_role("button", name="Text").click()
    expect(data).to_have_text('{"a": [1, 2]}')
    console.open("/bytes")
    expect(data).to_contain_text("00000010  10 11 12")
    return console


def data_are_changed(browser, ensemble):
    console = Console(browser, ensemble.members[0].admin_port)
    console.log_in()
    console.open("/config")
    data = console.page.get_by_label("Data", exact=True)
    expect(data).to_contain_text('"a": [')
    console.page.get_by_role("button", name="Change").click()
    console.page.locator("textarea").fill("one\ntwo")
    console.submit("Save")
    expect(data).to_have_text("one\ntwo")
    # Somebody else is faster.
    console.page.get_by_role("button", name="Change").click()
    with ensemble.leader().connect() as client:
        assert client.get("/config")[0] == b"one\ntwo"
        client.set("/config", b"other")
        client.close_session()
    console.submit("Save")
    expect(console.page.locator("dialog")).to_contain_text("This znode has changed")
    console.page.keyboard.press("Escape")
    console.page.get_by_role("button", name="Create a child").click()
    console.page.get_by_label("Name").fill("child ä/b?".replace("/", ""))
    console.submit("Create")
    expect(console.page.locator("h2.path")).to_contain_text("child äb?")
    console.page.get_by_role("button", name="Delete").click()
    console.submit("Delete")
    expect(console.page.locator("h2.path")).not_to_contain_text("child")
    expect(console.page.locator("dl")).to_contain_text("none")
    return console


def many_children_are_usable(browser, ensemble):
    return children_are_usable(browser, ensemble, ["/many"])


def a_million_znodes_are_usable(browser, ensemble):
    return children_are_usable(browser, ensemble, ["/many %d" % number for number in range(10)])


def children_are_usable(browser, ensemble, parents):
    """By keyboard alone."""
    with ensemble.wait_for_roles().connect() as client:
        for parent in parents:
            client.create(parent)
            for begin in range(0, MANY_CHILDREN, 1000):
                client.multi([("create", create_body("%s/%06d" % (parent, child))) for child in range(begin, begin + 1000)])
        client.close_session()
    console = Console(browser, ensemble.members[0].admin_port)
    console.log_in()
    console.open(parents[0])
    item = console.page.get_by_role("treeitem", name=parents[0].strip("/"))
    item.focus()
    console.page.keyboard.press("ArrowRight")
    more = console.page.get_by_role("button", name="99,800 more")
    expect(more).to_be_visible(timeout=10_000)
    console.page.keyboard.press("ArrowRight")
    console.page.keyboard.press("Enter")
    expect(console.page.locator("h2.path")).to_contain_text("000000")
    return console


def a_phone_shows_everything_in_its_width(browser, ensemble):
    console = Console(browser, ensemble.members[0].admin_port, PHONE, is_mobile=True, has_touch=True)
    console.log_in()
    for path in "#/", "#/data/config":
        console.page.goto(console.url + path)
        console.page.wait_for_load_state("networkidle")
        widths = console.page.evaluate("[document.documentElement.scrollWidth, innerWidth]")
        assert widths[0] <= widths[1], "%s is %d pixels wide on a phone that has %d" % (path, *widths)
    return console


def others_change_nothing(browser, ensemble):
    port = ensemble.members[0].admin_port
    console = Console(browser, port)
    console.log_in()
    cookie = "; ".join("%s=%s" % (one["name"], one["value"]) for one in console.page.context.cookies())
    assert "secret" not in cookie
    assert console.page.evaluate("Object.keys(localStorage).length + Object.keys(sessionStorage).length") == 0

    def ask(method, path, body=None, **headers):
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
        connection.request(method, path, body, headers)
        answer = connection.getresponse()
        answer.read()
        return answer

    change = json.dumps({"path": "/config"})
    for expected, answer in [
        (401, ask("GET", "/console/znode?path=/config")),
        (401, ask("POST", "/console/delete", change, **{"Content-Type": "application/json"})),
        # Another site makes the browser send the cookie, and does not know the token.
        (403, ask("POST", "/console/delete", change, **{"Content-Type": "application/json", "Cookie": cookie})),
        (404, ask("GET", "/console/delete?path=/config", Cookie=cookie)),
        (200, ask("GET", "/")),
    ]:
        assert answer.status == expected, "%d instead of %d" % (answer.status, expected)
        policy = answer.getheader("Content-Security-Policy")
        assert "script-src 'self'" in policy and "unsafe" not in policy, policy
    with ensemble.leader().connect() as client:
        client.get("/config")
        client.close_session()
    return console


def settings_limit_the_console(browser, ensemble):
    """`read` is the default, and `off` leaves nothing."""
    member = next(member for member in ensemble if member is not ensemble.leader())
    for setting, expected in ("read", 200), ("off", 404):
        member.stop()
        member.server.extra["admin.console"] = setting
        member.launch()
        ensemble.wait_for_roles()
        wait_until(lambda: status(member.admin_port) == expected, "the console with admin.console=%s" % setting)
        if setting == "read":
            console = Console(browser, member.admin_port)
            console.log_in()
            console.open("/config")
            expect(console.page.locator("dl")).to_contain_text("Created")
            expect(console.page.get_by_role("button", name="Change")).to_have_count(0)
    return console


def status(port):
    try:
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
        connection.request("GET", "/")
        return connection.getresponse().status
    except OSError:
        return None


TESTS = (members_come_and_go, data_are_shown_as_text, data_are_changed, many_children_are_usable,
         a_phone_shows_everything_in_its_width, others_change_nothing, settings_limit_the_console)
# Only with --only.
LONG_TESTS = (a_million_znodes_are_usable,)


def take_pictures(browser, ensemble, directory):
    """An ensemble with some clients, of which one member is away."""
    leader = ensemble.wait_for_roles()
    with leader.connect() as client:
        for path in "/kafka", "/kafka/brokers", "/kafka/brokers/ids", "/kafka/config", "/solr", "/solr/collections":
            client.create(path)
        broker = {"host": "kafka1.example", "port": 9092, "version": 5, "endpoints": ["PLAINTEXT://kafka1.example:9092"]}
        client.create("/kafka/brokers/ids/1", json.dumps(broker).encode())
        client.close_session()
    stopped = threading.Event()

    def load(path):
        with Client(leader.port) as client:
            while not stopped.wait(0.002):
                client.get(path)

    threads = [threading.Thread(target=load, args=(path,)) for path in ("/kafka/brokers", "/kafka/config", "/solr")]
    for thread in threads:
        thread.start()
    away = next(member for member in ensemble if member is not leader)
    console = Console(browser, leader.admin_port, color_scheme="light")
    console.log_in()
    console.page.wait_for_timeout(45_000)       # the charts and lists show the last seconds
    away.pause()
    expect(console.page.locator("#verdict")).to_contain_text("does not answer", timeout=30_000)
    console.page.screenshot(path=directory + "/console-ensemble.png", full_page=True)
    console.open("/kafka/brokers/ids/1")
    expect(console.page.locator("dl")).to_contain_text("Created")
    console.page.screenshot(path=directory + "/console-data.png")
    away.resume()
    stopped.set()
    for thread in threads:
        thread.join()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--zkd", required=True)
    parser.add_argument("--pictures", metavar="DIRECTORY")
    parser.add_argument("--only", help="a test")
    args = parser.parse_args()
    with sync_playwright() as playwright, make_ensemble(args.zkd) as ensemble:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-sandbox"])
        if args.pictures:
            take_pictures(browser, ensemble, args.pictures)
            return 0
        with ensemble.wait_for_roles().connect() as client:
            client.create("/config", b'{"a": [1, 2]}')
            client.close_session()
        for test in TESTS if args.only is None else [test for test in TESTS + LONG_TESTS if test.__name__ == args.only]:
            try:
                console = test(browser, ensemble)
            except (AssertionError, Error) as failure:
                raise AssertionError("%s: %s" % (test.__name__, failure)) from failure
            assert not console.problems, "%s: the page has problems: %s" % (test.__name__, console.problems)
            print("%s: ok" % test.__name__, flush=True)
        browser.close()
    return 0


if __name__ == "__main__":
    sys.exit(main())
