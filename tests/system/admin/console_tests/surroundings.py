"""The console where logins are demanded, confined or replaced, and beside an Apache server."""
import json
import tempfile
from contextlib import suppress
from pathlib import Path

from playwright.sync_api import Error, expect

from admin.console_tests.browser import (ALICE, FROM_ELSEWHERE, SUPER, Console, Consoles, admin_port, digest_id, make_ensemble, request,
                                         session)
from admin.console_tests.verdicts import command
from support.certificates import Authority
from support.ensemble import Ensemble, add_client_ports, apache39, zkd
from support.tls_ensemble import MemberCertificates
from support.waiting import wait_until


def create_and_delete(console: Console, parent: str) -> None:
    """Uses each route of the data page."""
    console.go("/data" + parent)
    path = parent.rstrip("/")
    for name in "made", "below":
        console.button("Create a child").click()
        console.dialog.get_by_label("Name").fill(name)
        console.submit("Create")
        path += "/" + name
        expect(console.page.locator("h2.path")).to_have_text(path)
        expect(console.dialog).to_have_count(0)
    console.button("Change").click()
    console.dialog.locator("textarea").fill("new")
    console.submit("Save")
    expect(console.main.get_by_label("Data", exact=True)).to_have_text("new")
    console.page.locator("#tree").get_by_role("link", name="made").click()
    expect(console.page.locator("h2.path")).to_have_text(path.removesuffix("/below"))
    console.button("Delete").click()
    console.dialog.get_by_role("textbox").fill("made")
    console.submit("Delete 2 znodes")
    expect(console.page.locator("h2.path")).to_have_text(parent)
    expect(console.page.locator("#tree")).not_to_contain_text("made")


def logins_at_two_members_of_one_host_both_hold(consoles: Consoles, ensemble: Ensemble) -> None:
    first = consoles.open(ensemble[1], ALICE, "/data/zookeeper")
    second = Console(first.page.context.new_page(), "http://%s:%d/" % (ensemble[2].host, admin_port(ensemble[2])))
    second.go("/data/zookeeper")
    second.log_in(*SUPER)
    for console in first, second:
        console.page.reload()
        expect(console.main.locator("dl")).to_contain_text("Created")


def an_application_browses_its_subtrees_without_violations(consoles: Consoles, plain: Ensemble) -> None:
    modes = {"orders": "", "trial": "report"}
    rules = {"appRule." + name: "path=/apps/%s read=/shared %s for digest:%s" % (name, mode, digest_id(name, "secret"))
             for name, mode in modes.items()}
    with make_ensemble(plain[1].server.binary, rules) as ensemble:
        ensemble.wait_for_roles()
        with session(ensemble[1]) as client:
            for path in "/apps", "/apps/orders", "/apps/trial", "/apps/orders/needle", "/apps/trial/needle", "/shared", "/other":
                client.create(path)
        for name in modes:
            console = consoles.open(ensemble[1], (name, "secret"), "/data/", extra_http_headers=FROM_ELSEWHERE)
            tree = console.page.locator("#tree").get_by_role("link")
            for opened, shown in ("apps", ["/", "apps", "shared"]), (name, ["/", "apps", name, "shared"]):
                expect(tree).to_have_text(shown)
                tree.filter(has_text=opened).click()
            expect(tree).to_have_text(["/", "apps", name, "needle", "shared"])
            create_and_delete(console, "/apps/" + name)
            console.page.get_by_label("Search by path").fill("needle")
            expect(console.page.locator("#found")).to_contain_text("/apps/%s/needle" % name)
            if name == "orders":
                expect(console.page.locator("#found li")).to_have_count(1)

        def violations() -> list[int]:
            return [one["violations"] for one in json.loads(command(ensemble[1], "app", "list", "--json").stdout)["applications"]]
        assert violations() == [0, 0], violations()
        request(ensemble[1], "/console/children?path=/other", headers=console.headers() | FROM_ELSEWHERE)
        assert violations() == [0, 1], violations()


def a_replaced_password_keeps_the_users_text(consoles: Consoles, plain: Ensemble) -> None:
    with make_ensemble(plain[1].server.binary) as ensemble:
        ensemble.wait_for_roles()
        with session(ensemble[1]) as client:
            client.create("/edited", b"old")
        console = consoles.open(ensemble[1], SUPER, "/data/edited", extra_http_headers=FROM_ELSEWHERE)
        console.button("Change").click()
        console.dialog.locator("textarea").fill("mine")
        config = Path(ensemble[1].server.work, "zoo.cfg")
        config.write_text(config.read_text().replace(digest_id(*SUPER), digest_id("super", "replaced")))
        assert command(ensemble[1], "reload").returncode == 0
        console.submit("Save")
        login = console.page.get_by_role("dialog", name="Log in")
        login.get_by_label("Name").fill("super")
        login.get_by_label("Password").fill(SUPER[1])
        console.page.keyboard.press("Enter")
        expect(login).to_contain_text("The name or the password is wrong")
        login.get_by_label("Password").fill("replaced")
        console.page.keyboard.press("Enter")
        expect(login).to_have_count(0)
        console.submit("Save")
        expect(console.main.get_by_label("Data", exact=True)).to_have_text("mine")


def sasl_is_required(consoles: Consoles, plain: Ensemble) -> None:
    """A password is no way around it, but the server's owner gets in."""
    settings = {"sessionRequireClientSASLAuth": "true", "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"}
    with make_ensemble(plain[1].server.binary, settings) as ensemble:
        ensemble.wait_for_roles()
        console = consoles.open(ensemble[1], SUPER, "/data/", extra_http_headers=FROM_ELSEWHERE)
        expect(console.page.locator("#znode")).to_contain_text("does not accept this login from clients")
        for route in "children?path=/", "subtree?path=/zookeeper/quota", "search?text=quota":
            _, text = request(ensemble[1], "/console/" + route, headers=console.headers() | FROM_ELSEWHERE)
            assert "quota" not in text and '"name"' not in text, text
        owner = consoles.open(ensemble[1], extra_http_headers=FROM_ELSEWHERE)
        owner.page.goto(command(ensemble[1], "console").stdout.strip())
        expect(owner.page.locator("#account")).to_contain_text("Log out")
        create_and_delete(owner, "/")


def client_certificates_are_required_of_a_browser_on_another_host(consoles: Consoles, plain: Ensemble) -> None:
    with tempfile.TemporaryDirectory() as directory:
        authority = Authority(directory)
        certificates = MemberCertificates(authority)
        settings = {"admin.forceHttps": "true", "admin.needClientAuth": "true", "appRule.alice": "path=/alice for digest:" + digest_id(*ALICE)}
        ensemble = make_ensemble(plain[1].server.binary, settings, certificates)
        for member in ensemble:
            config = member.server.config() | certificates.settings(member.number, "ssl.") | {"secureClientPort": str(member.port)}
            del config["clientPort"]
            member.server.config = config.copy
        authority.issue("browser", "/CN=browser")
        origin = "https://%s:%d" % (ensemble[1].host, admin_port(ensemble[1]))
        own = [{"origin": origin, "certPath": authority.path("browser.crt"), "keyPath": authority.path("browser.key")}]
        with ensemble:
            wait_until(lambda: all("the admin server is ready" in member.log_text() for member in ensemble), "no admin servers")
            with suppress(Error):
                consoles.open(ensemble[1], scheme="https", ignore_https_errors=True)
                raise AssertionError("a browser without a certificate has opened the console")
            options = {"scheme": "https", "ignore_https_errors": True, "client_certificates": own}
            operator = consoles.open(ensemble[1], SUPER, **options)
            expect(operator.page.locator("#verdict")).to_contain_text("Healthy")
            operator.go("/member/2")
            operator.button("Drain").click()
            operator.confirm("Drain")
            operator.go("/data/")
            operator.button("Create a child").click()
            operator.dialog.get_by_label("Name").fill("alice")
            operator.submit("Create")
            expect(operator.page.locator("h2.path")).to_have_text("/alice")
            create_and_delete(consoles.open(ensemble[1], ALICE, **options), "/alice")


def an_apache_server_leads(consoles: Consoles, plain: Ensemble) -> None:
    binary = plain[1].server.binary
    ensemble = make_ensemble(binary, kinds=[zkd(binary), zkd(binary), apache39])
    ensemble[3].server.extra["admin.enableServer"] = "false"
    # An Apache leader does not pass on the ports that members announce.
    for member in ensemble:
        add_client_ports(member, ensemble)
    with ensemble:
        ensemble.make_last_member_lead()
        console = consoles.open(ensemble[1], ALICE)
        expect(console.page.locator("#members tbody tr").last).to_contain_text("leader")
        expect(console.page.locator("#verdict")).to_contain_text("Healthy")
        create_and_delete(console, "/")
        console.go("/member/3")
        expect(console.page.locator("#member")).to_contain_text("Charts and events of Server 3 are missing")
        console.button("Drain").click()
        expect(console.dialog).to_contain_text("runs Apache ZooKeeper")
