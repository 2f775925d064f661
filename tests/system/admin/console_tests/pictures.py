"""Makes the pictures of the manual."""
import json
import math
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from playwright.sync_api import expect

from admin.console_tests.browser import ALICE, EPHEMERAL, SEQUENTIAL, Consoles, session
from support.ensemble import Ensemble, Member
from support.request_bodies import read_body

# The charts show so much time.
LOAD_SECONDS = 290
# A user, the path that it uses, and its requests per second.
APPLICATIONS = (("kafka", "/kafka/brokers/ids", 40), ("solr", "/solr/collections", 15), ("kafka", "/kafka/config", 25),
                ("billing", "/billing/lock", 90), ("solr", "/solr/live_nodes", 10), ("kafka", "/kafka/brokers", 20), ("billing", "/billing", 5))


@contextmanager
def applications(ensemble: Ensemble) -> Iterator[None]:
    """Some znodes, and clients that use them."""
    with session(ensemble.wait_for_roles()) as client:
        for path in sorted({"/kafka", "/solr", *(path for _, path, _ in APPLICATIONS)}):
            client.create(path)
    stopped = threading.Event()

    def run(number: int, member: Member, user: str, path: str, rate: int) -> None:
        with session(member) as client:
            client.auth((user + ":secret").encode())
            if user == "kafka":
                broker = {"host": "kafka%d.example" % number, "port": 9092, "endpoints": ["PLAINTEXT://kafka%d.example:9092" % number]}
                client.create("/kafka/brokers/ids/%d" % number, json.dumps(broker).encode(), EPHEMERAL)
            elif user == "billing":
                client.create("/billing/lock/lock-", flags=EPHEMERAL | SEQUENTIAL)
            client.call("getChildren", read_body(path, watch=True))
            while not stopped.wait(10 / rate / (1.3 + math.sin(time.monotonic() / 25 + number))):
                client.set(path, b"{}")
                for _ in range(9):
                    client.get(path)

    threads = [threading.Thread(target=run, args=(number, ensemble.members[number % 3], *application))
               for number, application in enumerate(APPLICATIONS, 1)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stopped.set()
        for thread in threads:
            thread.join()


def take_pictures(consoles: Consoles, ensemble: Ensemble, directory: str) -> None:
    with applications(ensemble):
        time.sleep(LOAD_SECONDS)
        console = consoles.open(ensemble[1], ALICE, color_scheme="light", locale="en-GB")
        console.button("5 min").click()
        expect(console.page.get_by_role("table", name="Busiest clients")).to_be_visible()
        console.page.set_viewport_size({"width": 1280, "height": 1160})
        console.page.locator(".u-over").first.hover()
        console.page.screenshot(path=directory + "/console-ensemble.png")
        console.page.set_viewport_size({"width": 1280, "height": 720})
        for place, name, content in ("/sessions", "sessions", "table"), ("/data/kafka/brokers/ids/1", "data", "[aria-selected=true][aria-label='1']"):
            console.go(place)
            expect(console.main.locator(content)).to_be_visible()
            console.page.screenshot(path="%s/console-%s.png" % (directory, name))
