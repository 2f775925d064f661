"""An application that holds a lock and writes all the time, while servers restart around it."""
import itertools
import ssl
import threading
import time

from support.client import Client, Refused
from support.codes import EPHEMERAL, NODE_EXISTS, SESSION_EXPIRED, SESSION_MOVED
from support.waiting import wait_until

SESSION_MS = 30_000
SECONDS_MAX = 1800
WRITE_INTERVAL_SECONDS = 0.1


class LockHolder:
    """One session, which owns the ephemeral znode /lock and creates /writes/0, /writes/1 and so on."""

    def __init__(self, hosts: list[str], tls: ssl.SSLContext) -> None:
        self.hosts, self.tls = itertools.cycle(hosts), tls
        self.client = Client(2181, SESSION_MS, host=hosts[0], tls=tls, seconds=5)
        self.client.create("/lock", flags=EPHEMERAL)
        self.client.create("/writes")
        self.acknowledged = 0
        self.failure: Exception | None = None
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def write(self) -> None:
        deadline = time.monotonic() + SECONDS_MAX
        is_connected = True
        while time.monotonic() < deadline and not self.stopping.wait(WRITE_INTERVAL_SECONDS):
            try:
                if not is_connected:
                    old = self.client
                    old.close()
                    self.client = Client(2181, SESSION_MS, old.session, old.password, 5, old.zxid, old.xid, next(self.hosts), self.tls)
                    is_connected = True
                self.client.create("/writes/%d" % self.acknowledged)
                self.acknowledged += 1
            except (OSError, EOFError):
                is_connected = False
            except Refused as refusal:
                if refusal.code == NODE_EXISTS:
                    self.acknowledged += 1      # only the response was lost
                elif refusal.code == SESSION_MOVED:
                    is_connected = False
                else:
                    self.failure = AssertionError("the session has expired") if refusal.code == SESSION_EXPIRED else refusal
                    return

    def check(self, reader: Client) -> None:
        """The session still writes and has its lock, and no acknowledged write is missing."""
        before = self.acknowledged
        wait_until(lambda: self.failure or self.acknowledged > before, "the application should go on writing")
        assert self.failure is None, self.failure
        reader.sync()
        assert {"lock", "writes"} <= set(reader.children("/"))
        missing = set(map(str, range(before))) - set(reader.children("/writes"))
        assert not missing, "acknowledged writes are lost: %s" % sorted(missing)

    def stop(self) -> None:
        self.stopping.set()
        self.thread.join()
        self.client.close()
