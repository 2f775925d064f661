"""A kazoo client for support/steady_clients.py, which describes what it does and prints.  Arguments: NAME HOST:PORT."""
import logging
import sys
import threading
import time

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

SESSION_SECONDS = 30
WRITES_IN_FLIGHT = 4
PAUSE_SECONDS = 0.02


def say(*words: object) -> None:
    sys.stdout.write(" ".join(map(str, (sys.argv[1], *words))) + "\n")
    sys.stdout.flush()


def write_round(client: KazooClient, path: str, first: int) -> None:
    changed = threading.Event()
    say("read", client.get(path, watch=lambda _: changed.set())[1].version)
    writes = [(number, client.set_async(path, b"%d" % number)) for number in range(first, first + WRITES_IN_FLIGHT)]
    for number, write in writes:
        try:
            say("written", number, write.get().version)
        except KazooException as failure:
            say("failed", number, type(failure).__name__)
            changed.set()
    changed.wait()


def work(name: str, server: str) -> None:
    client = KazooClient(server, timeout=SESSION_SECONDS, connection_retry={"max_tries": -1, "max_delay": 0.5})
    client.add_listener(lambda state: say("state", state))
    client.start(SESSION_SECONDS)
    signalled = threading.Event()
    signalled.set()
    number = 0
    while True:
        try:
            if signalled.is_set():
                signalled.clear()
                say("signal", client.get("/signal", watch=lambda _: signalled.set())[0].decode())
            write_round(client, "/" + name, number)
            number += WRITES_IN_FLIGHT
        except KazooException as failure:
            say("unread", type(failure).__name__)
            signalled.set()
        time.sleep(PAUSE_SECONDS)


if __name__ == "__main__":
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    threading.Thread(target=work, args=sys.argv[1:], daemon=True).start()
    sys.stdin.read()
