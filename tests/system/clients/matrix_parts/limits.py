"""How each limit is reached: by the client under test (`own_…`), or by another one (`others_…`)."""
import contextlib
import socket
import threading
import time
from collections.abc import Callable

from clients.matrix_parts.scenario import Application
from clients.matrix_parts.trial import Trial
from support.client import error_code
from support.codes import BAD_ARGUMENTS, EPHEMERAL, NO_NODE
from support.request_bodies import read_body, set_data_body

LARGE = 300_000
# With long paths, a few thousand watches fill their share of the memory.
LONG_NAME = "w" * 4000
ATTEMPTS_MAX = 20_000
REQUESTS_PER_SECOND = 2


def repeat_until_refused(app: Application, command: str, name: str, size: int = 0, attempts: int = ATTEMPTS_MAX) -> None:
    for number in range(attempts):
        response = app.driver.attempt(command, "%s/%s-%d" % (app.home, name, number), size)
        if not response.startswith("ok"):
            assert response == "error %d" % BAD_ARGUMENTS, "`%s` is refused with %s" % (command, response)
            return
    raise AssertionError("`%s` is never refused" % command)


def leak(request: Callable[[int], object]) -> None:
    assert any(error_code(request, number) not in (0, NO_NODE) for number in range(ATTEMPTS_MAX)), "the leak is never refused"


def own_large_creates(trial: Trial) -> None:
    for command in ("create", "multi"):
        trial.each(lambda app: repeat_until_refused(app, command, command, LARGE, attempts=20))


def others_data(trial: Trial) -> None:
    other = trial.enter_context(trial.cluster.connect())
    for size in (LARGE, 5000, 100):
        leak(lambda number: other.create("/leak-%d-%d" % (size, number), bytes(size)))
    # Hadoop's failover needs such a persistent znode.
    trial.each(lambda app: app.driver.call("create", app.home + "/breadcrumb", 200))


def others_request_size(trial: Trial) -> None:
    with trial.cluster.session() as other:
        assert error_code(other.create, "/oversized", bytes(LARGE)) == BAD_ARGUMENTS, "the oversized request is not refused"


def own_ephemerals(trial: Trial) -> None:
    def reach(app: Application) -> None:
        repeat_until_refused(app, "ephemeral", "leak")
        app.work()
        # The lock needs room for one.
        with trial.cluster.session() as other:
            other.delete(app.home + "/leak-0")
    trial.each(reach)


def others_ephemerals(trial: Trial) -> None:
    other = trial.enter_context(trial.cluster.connect())
    leak(lambda number: other.create("/leak-%d" % number, flags=EPHEMERAL))


def own_watch_count(trial: Trial) -> None:
    trial.each(lambda app: repeat_until_refused(app, "exists", "missing"))


def own_watch_memory(trial: Trial) -> None:
    def reach(app: Application) -> None:
        repeat_until_refused(app, "exists", LONG_NAME)
        app.finish()
        # Its watches go with its connection, so the next client becomes the largest holder.
        app.driver.kill()
    trial.each(reach, one_at_a_time=True)


def others_watch_count(trial: Trial) -> None:
    other = trial.enter_context(trial.cluster.connect())
    leak(lambda number: other.call("exists", read_body("/%s-%d" % (LONG_NAME, number), watch=True)))


def others_watch_memory(trial: Trial) -> None:
    def add_watches(app: Application, numbers: range) -> None:
        for number in () if app.library.is_clickhouse else numbers:
            app.driver.call("exists", "%s/service-%d" % (app.home, number))

    trial.each(lambda app: add_watches(app, range(300)))
    others_watch_count(trial)
    trial.each(lambda app: add_watches(app, range(300, 350)))


def own_responses(trial: Trial) -> None:
    trial.each(lambda app: app.driver.call("set", app.scratch, LARGE))
    trial.each(lambda app: app.driver.call("reads", app.scratch, 0, 50))
    trial.each(lambda app: app.driver.call("set", app.scratch, 1))


def others_responses(trial: Trial) -> None:
    """Each of the other clients asks for a znode of its own, so that their responses cannot be shared, and never reads."""
    others = [trial.enter_context(trial.cluster.connect()) for _ in range(10)]
    paths = [other.create("/unread-%d" % number, bytes(3 * LARGE)) for number, other in enumerate(others)]
    for other, path in zip(others, paths):
        other.conn.s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        # The server may already have closed the connection.
        with contextlib.suppress(ConnectionError):
            for _ in range(20):
                other.send("getData", read_body(path))
    own_responses(trial)


def own_writes(trial: Trial) -> None:
    trial.each(lambda app: app.driver.call("writes", app.scratch, LARGE, 20))
    trial.each(lambda app: app.driver.call("set", app.scratch, 1))


def others_writes(trial: Trial) -> None:
    def flood() -> None:
        for _ in range(500):
            other.send("setData", set_data_body("/flood", bytes(LARGE)))

    other = trial.enter_context(trial.cluster.connect())
    other.create("/flood")
    sender = threading.Thread(target=flood)
    sender.start()
    trial.each(Application.work)
    sender.join()
    assert not any(other.receive()[2] for _ in range(500)), "a write of the flood has failed"


def rate_limit(trial: Trial) -> None:
    """All clients share one rate. At that rate, their backlogs take one and a half times the longest session timeout."""
    count = REQUESTS_PER_SECOND * max(app.library.session_seconds for app in trial.survivors) * 3 // 2

    def send_backlog(app: Application) -> None:
        began = time.monotonic()
        # SQL can pipeline only reads.
        app.driver.call("reads" if app.library.is_clickhouse else "writes", app.scratch, 1, count)
        seconds = time.monotonic() - began
        print("    %s: the backlog took %.0f s" % (app.library.name, seconds), flush=True)
        assert seconds > 1, "the rate limit has delayed nothing"

    with trial.cluster.setting("rateLimit.all=requests=%d for ip:*" % (REQUESTS_PER_SECOND * len(trial.survivors))):
        trial.each(send_backlog)
