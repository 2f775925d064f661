"""The pages about the ensemble and its members say what is known, and no more."""
import re

from playwright.sync_api import expect

from admin.console_tests.browser import ALICE, PHONE, Consoles, session
from support.ensemble import Ensemble
from support.waiting import wait_until


def every_member_has_its_own_figures(consoles: Consoles, ensemble: Ensemble) -> None:
    leader = ensemble.wait_for_roles()
    busy = ensemble.followers()[-1]
    console = consoles.of_alice(ensemble, "/")
    expect(console.page.locator("#verdict")).to_contain_text("Healthy")
    expect(console.page.locator("#age")).to_have_text(re.compile(r"Updated \d s ago"))
    expect(console.page.locator("#events")).to_contain_text("Server %d became the leader." % leader.number)
    expect(console.page.locator("#events")).to_contain_text("Server %d began to follow server %d." % (busy.number, leader.number))
    requests = console.page.locator("#members tbody tr").nth(busy.number - 1).locator("[data-title='Requests/s']")
    clients = console.page.get_by_role("table", name="Busiest clients")
    with session(busy) as client:
        def is_shown() -> bool:
            for _ in range(200):
                client.get("/")
            return bool(re.fullmatch(r"[\d,]{2,}", requests.inner_text())) and clients.get_by_text("%#x" % client.session).is_visible()
        wait_until(is_shown, "the page does not show the requests to another member", 60)
        expect(clients.get_by_role("row").nth(1)).to_contain_text("Server %d" % busy.number)
    chart = console.page.locator(".u-over").first
    box = chart.bounding_box()
    assert box
    chart.hover(position={"x": box["width"] - 1, "y": 20})
    expect(chart.locator(".tip")).to_contain_text(re.compile(r"Server %d[\d,.]+" % busy.number))
    console.page.get_by_role("navigation", name="Members").get_by_text("Server %d" % busy.number, exact=False).first.click()
    expect(console.page.locator("#member")).to_contain_text("FollowsServer %d" % leader.number)
    console.go("/events")
    expect(console.page.locator("#events")).to_contain_text("loaded its database")
    expect(console.page.locator("#events ol")).not_to_contain_text("=")


def frozen_servers_are_noticed(consoles: Consoles, ensemble: Ensemble) -> None:
    ensemble.wait_for_roles()
    follower, own = ensemble.followers()
    console = consoles.open(own)
    verdict, offline = console.page.locator("#verdict"), console.page.locator("#offline")
    expect(verdict).to_contain_text("Healthy")
    follower.pause()
    expect(verdict).to_contain_text("Server %d does not answer" % follower.number)
    expect(verdict).to_contain_text("one more failure would lose the quorum")
    expect(console.page.get_by_role("img", name="Client connections")).to_have_accessible_name(re.compile("Server %d no data" % follower.number))
    expect(console.page.locator("#members tbody tr").nth(follower.number - 1).locator("[data-title=Clients]")).to_be_empty()
    follower.resume()
    own.pause()
    expect(verdict).to_contain_text("Cannot tell")
    expect(offline).to_contain_text("has not answered since")
    expect(console.page.locator("#members")).to_have_class("stale")
    own.resume()
    expect(verdict).to_contain_text("Healthy")
    expect(offline).to_be_hidden()


def a_phone_shows_everything_in_its_width(consoles: Consoles, ensemble: Ensemble) -> None:
    console = consoles.open(ensemble[1], ALICE, viewport=PHONE, is_mobile=True, has_touch=True)
    for place, content in ("/", "canvas"), ("/member/2", "canvas"), ("/events", ".events"), ("/sessions", "#sessions"), ("/data/zookeeper", "dl"):
        console.go(place)
        expect(console.main.locator(content).first).to_be_visible()
        width = console.page.evaluate("document.documentElement.scrollWidth")
        assert width <= PHONE["width"], "%s is %d pixels wide on a phone that has %d" % (place, width, PHONE["width"])
