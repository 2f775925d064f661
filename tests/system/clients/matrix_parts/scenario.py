"""What every client does in every column.

It registers an ephemeral znode, caches a znode, and waits for a lock. After the column's disturbance it must still see changes,
read and write without a stall, get the lock, and have its session and its connection.
"""
import base64
import contextlib
import time
from collections.abc import Iterator

from clients.matrix_parts.cluster import Cluster
from clients.matrix_parts.driver import HANG_SECONDS, Driver
from clients.matrix_parts.libraries import Library
from support.codes import NODE_EXISTS, SEQUENTIAL
from support.waiting import wait_until

# A client that has missed a message stalls until its next ping, which takes a third of its session timeout.
STALL_SECONDS = 4
PIPELINED_REQUESTS = 10


class Application:
    def __init__(self, library: Library, cluster: Cluster) -> None:
        self.library, self.cluster = library, cluster
        self.home = "/" + library.name
        self.watched, self.scratch = self.home + "/watched/value", self.home + "/scratch/value"
        # The size of the watched znode. It shrinks with each change, because no limit may refuse that.
        self.size = 100
        # The znodes of those who hold the locks first. They are persistent, so they need no session.
        self.holders: list[str] = []
        self.stalls: list[str] = []
        self.has_new_session = self.is_finished = False
        self.driver = Driver(library, cluster.servers, cluster.certificates, cluster.directory / library.name)

    def connect(self) -> None:
        self.driver.response("connect")
        # Some libraries report a failed first attempt.
        self.driver.take_disconnections()

    def begin(self) -> None:
        for path in (self.home, self.home + "/watched", self.home + "/scratch", self.watched):
            self.driver.call("create", path, self.size)
        self.driver.call("multi", self.scratch, 1)
        if self.library.caches:
            self.driver.call("cache", self.watched)
        self.expect_value()
        if not self.library.is_clickhouse:
            self.driver.call("ephemeral", self.home + "/alive", 1)
            self.queue_for_locks()

    def queue_for_locks(self) -> None:
        with self.cluster.session() as other:
            for recipe, prefix in self.library.locks:
                path = other.create("%s/%s" % (self.home, recipe))
                self.holders.append(other.create("%s/%s" % (path, prefix), flags=SEQUENTIAL))
                self.driver.call(recipe, path)
                wait_until(lambda: len(other.children(path)) == 2, "does not queue for its " + recipe, HANG_SECONDS)
            if not self.library.locks:
                # Without a recipe, the lock is one ephemeral znode, as in Hadoop's failover.
                self.holders.append(other.create(self.home + "/lock"))
                response = self.driver.attempt("ephemeral", self.home + "/lock", 1)
                assert response == "error %d" % NODE_EXISTS, "takes a lock that is held: " + response
                self.driver.call("exists", self.home + "/lock")

    def acquire_locks(self) -> None:
        events = ["acquired %s/%s" % (self.home, recipe) for recipe, _ in self.library.locks] or ["fired %s/lock" % self.home]
        with self.cluster.session() as other:
            for holder, event in zip(self.holders, events):
                assert not self.driver.events[event], "`%s` while the lock is held" % event
                other.delete(holder)
                with self.promptly("getting the lock"):
                    self.driver.take_event(event)
            if not self.library.locks:
                self.driver.call("ephemeral", self.home + "/lock", 1)

    def expect_value(self) -> None:
        for cache in self.library.caches:
            self.driver.take_event("cached %s %d" % (cache, self.size))
        if self.library.is_clickhouse:
            # It has no watch to tell it when its server has the write.
            wait_until(lambda: self.driver.call("get", self.watched) == str(self.size), "stale: reads an old value", HANG_SECONDS)
        elif not self.library.caches:
            assert self.driver.call("get", self.watched) == str(self.size), "stale: reads an old value"

    def expect_change(self) -> None:
        if not self.library.caches and not self.library.is_clickhouse:
            self.driver.take_event("fired " + self.watched)
        self.expect_value()

    @contextlib.contextmanager
    def promptly(self, step: str, seconds: float = STALL_SECONDS) -> Iterator[None]:
        began = time.monotonic()
        yield
        if (took := time.monotonic() - began) > seconds:
            self.stalls.append("%s takes %.1f s" % (step, took))

    def let_another_client_write(self) -> None:
        path, data = self.watched, bytes(self.size)
        if self.library.is_clickhouse:
            # KeeperMap has a znode for each row, and puts the length before each string.
            key = base64.urlsafe_b64encode(bytes([len(path)]) + path.encode()).decode()
            path, data = "/tables%s/data/%s" % (self.home, key), bytes([len(data)]) + data
        with self.cluster.session() as other:
            other.set(path, data)

    def work(self) -> None:
        self.size -= 1
        self.let_another_client_write()
        with self.promptly("seeing a change"):
            self.expect_change()
        self.size -= 1
        # The event and the response arrive together.
        with self.promptly("writing a watched znode"):
            self.driver.call("set", self.watched, self.size)
            self.expect_change()
        for command in ("reads", "writes"):
            with self.promptly("a pipeline of " + command):
                self.driver.call(command, self.scratch, 1, PIPELINED_REQUESTS)
        assert not self.driver.take_disconnections(), "has lost its connection"

    def recover(self) -> None:
        """After its server may have gone. Only here may a request fail, or the connection be lost."""
        with self.promptly("reconnecting", self.library.session_seconds * 2 / 3):
            wait_until(lambda: self.driver.attempt("set", self.scratch, 1).startswith("ok"), "does not reconnect", HANG_SECONDS)
        if self.driver.take_disconnections() and self.library.is_clickhouse:
            self.has_new_session = True

    def finish(self) -> None:
        if self.is_finished:
            return
        self.work()
        if not self.library.is_clickhouse:
            self.acquire_locks()
            with self.cluster.session() as other:
                assert other.exists(self.home + "/alive"), "has lost its session"
        assert not self.driver.take_disconnections(), "has lost its connection"
        self.is_finished = True
