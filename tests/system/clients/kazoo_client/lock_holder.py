"""The well-behaved client of faults/overload_soak.py.  Arguments: HOST:PORT,... SESSION_SECONDS.

It holds the lock /held all the time. In each round it takes the lock /turn, increments /counter, releases the lock, and waits
for the event of that release. It ends with its standard input, and prints:

    round SECONDS     how long a round took
    state STATE       kazoo has reported a connection state
    failed TEXT       something that must not happen
"""
import logging
import sys
import threading
import time

from kazoo.client import KazooClient

PAUSE_SECONDS = 0.05


def say(*words: object) -> None:
    sys.stdout.write(" ".join(map(str, words)) + "\n")
    sys.stdout.flush()


def take_turn(client: KazooClient, count: int) -> None:
    released = threading.Event()
    with client.Lock("/turn"):
        names = client.retry(client.get_children, "/turn", watch=lambda _: released.set())
        assert len(names) == 1, "expected one contender for /turn, found %s" % names
        found = int(client.retry(client.get, "/counter")[0])
        assert found == count, "an acknowledged write is lost: /counter was set to %d, and is %d" % (count, found)
        client.retry(client.set, "/counter", b"%d" % (count + 1))
    released.wait()


def work(hosts: str, session_seconds: str) -> None:
    try:
        retry = {"max_tries": -1, "max_delay": 0.5}
        client = KazooClient(hosts, timeout=float(session_seconds), connection_retry=retry, command_retry=retry)
        client.add_listener(lambda state: say("state", state))
        client.start(60)
        session = client.client_id[0]
        held = client.Lock("/held")
        held.acquire()
        for count in range(sys.maxsize):
            began = time.monotonic()
            take_turn(client, count)
            say("round", time.monotonic() - began)
            stat = client.retry(client.exists, "/held/" + held.node)
            assert stat and stat.ephemeralOwner == session, "the lock /held is lost"
            time.sleep(PAUSE_SECONDS)
    except Exception as failure:
        say("failed", repr(failure))


if __name__ == "__main__":
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    threading.Thread(target=work, args=sys.argv[1:], daemon=True).start()
    sys.stdin.read()
