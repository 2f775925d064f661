"""A kazoo client for clients/refused_requests.py, which describes what it does and prints.  Argument: HOST:PORT."""
import sys
import threading
import time
from collections.abc import Callable

from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import ZookeeperError
from kazoo.retry import KazooRetry

PATH = "/kazoo"
LARGE, OVERSIZED = bytes(500_000), bytes(2_000_000)


def raise_first_error(results: list[object]) -> None:
    """kazoo returns the errors of a multi's parts. Those before the one that failed have the code 0."""
    for result in results:
        if isinstance(result, ZookeeperError) and result.code:
            raise result


def main(server: str) -> None:
    retries: list[float] = []
    states: list[str] = []
    changed = threading.Event()

    def sleep_before_retry(seconds: float) -> None:
        retries.append(seconds)
        time.sleep(seconds)

    def step(name: str, call: Callable[[], object]) -> None:
        try:
            KazooRetry(max_tries=3, sleep_func=sleep_before_retry)(call)
            print("kazoo %s: 0" % name, flush=True)
        except Exception as failure:
            print("kazoo %s: %s" % (name, getattr(failure, "code", repr(failure))), flush=True)

    def multi(data: bytes) -> TransactionRequest:
        transaction = client.transaction()
        transaction.set_data(PATH, b"")
        transaction.create(PATH + "-new", data)
        return transaction

    client = KazooClient(server, timeout=60)
    client.start(60)
    client.add_listener(states.append)
    step("ephemeral", lambda: client.create(PATH, ephemeral=True))
    step("large create", lambda: client.create(PATH + "-new", LARGE))
    step("large multi", lambda: raise_first_error(multi(LARGE).commit()))
    step("first watch", lambda: client.get(PATH, watch=lambda _: changed.set()))
    step("second watch", lambda: client.get("/", watch=lambda _: None))
    step("oversized set", lambda: client.set(PATH, OVERSIZED))
    step("oversized multi", lambda: raise_first_error(multi(OVERSIZED).commit()))
    step("oversized asynchronous multi", lambda: raise_first_error(multi(OVERSIZED).commit_async().get()))
    step("small set", lambda: client.set(PATH, b"1", version=0))
    print("kazoo events: %d" % changed.wait(30))
    print("kazoo retries: %d" % len(retries))
    print("kazoo disconnections: %d" % sum(state != "CONNECTED" for state in states))
    client.stop()


if __name__ == "__main__":
    main(sys.argv[1])
