"""Do the throttling settings limit clients as they say?

    tests/system/run protocol/throttling.py --zkd target/release/zkd

On one zkd server with real connections: who gets a session, how many requests are processed at once, what
happens to requests that wait, and what `mntr` counts. Takes about 15 seconds.
"""
import sys
import threading

from support.client import Client, error_code, zkwire
from support.codes import NO_NODE, THROTTLED
from support.program import argument_parser
from support.request_bodies import create_body, read_body
from support.servers import Zkd, mntr
from support.waiting import PATIENCE_SECONDS, wait_until

CLIENTS = 8
WRITES = 40
# Far more than the socket buffers of both sides and the backlog of a server with 128 MiB hold.
UNREAD_BYTES_MAX = 48 << 20
# If nothing can be sent for so long, the server does not read.
BLOCKED_SECONDS = 1
# After one flush of the log, the next one waits for 1.5 s. So a write takes so long.
SLOW_WRITES = {"flushDelay": "1500", "maxWriteQueuePollTime": "1500"}


def assert_metric(server, name, expected):
    found = mntr(server.port)[name]
    assert found == expected, "expected that mntr shows %s %s, found %s" % (name, expected, found)


def can_connect(server):
    try:
        Client(server.port).close()
    except (OSError, EOFError):
        return False
    return True


def check_connection_tokens(binary):
    """There are two tokens for connections, and the next one comes after an hour."""
    with Zkd(binary, extra={"connection_throttle_tokens": "2", "connection_throttle_fill_time": "3600000"}) as server:
        connected = [can_connect(server) for _ in range(4)]
        assert connected == [True, True, False, False], "expected that two of four clients connect, got %s" % connected
        assert_metric(server, "connection_rejected", "2")
        assert_metric(server, "connection_request_count", "2")
        assert_metric(server, "max_connection_token_deficit", "2")


def create_many(server, number, failures):
    """Sends many creates at once. All must be answered, in order."""
    try:
        with Client(server.port) as client:
            sent = [client.send("create", create_body("/c%d-%d" % (number, n))) for n in range(WRITES)]
            answers = [client.receive() for _ in sent]
            found, expected = [(xid, error) for xid, _, error, _ in answers], [(xid, 0) for xid in sent]
            assert found == expected, "expected the (xid, error) %s, got %s" % (expected, found)
            client.close_session()
    except Exception as failure:        # the main thread reports it
        failures.append(repr(failure))


def check_waiting_writes(binary):
    """Two requests are processed at once. All others wait, and none is forgotten."""
    settings = {"request_throttle_max_requests": "2", "request_throttle_stall_time": "60000", "flushDelay": "5"}
    with Zkd(binary, extra=settings) as server:
        failures = []
        threads = [threading.Thread(target=create_many, args=(server, n, failures)) for n in range(CLIENTS)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(PATIENCE_SECONDS)
            assert not thread.is_alive(), "a client has got no answer for %d s" % PATIENCE_SECONDS
        assert not failures, "\n".join(failures)
        metrics = mntr(server.port)
        waits, measured = int(metrics["request_throttle_wait_count"]), int(metrics["cnt_request_throttle_queue_time_ms"])
        assert waits > CLIENTS, "expected that more than %d requests have waited, got %d" % (CLIENTS, waits)
        assert measured >= CLIENTS * WRITES, "expected at least %d measured requests, got %d" % (CLIENTS * WRITES, measured)
        assert_metric(server, "throttled_ops", "0")


def send_slow_write(server, client):
    """Returns while the server processes a create of /slow, which takes 1.5 s."""
    client.create("/warm")
    client.send("create", create_body("/slow"))
    wait_until(lambda: mntr(server.port)["outstanding_requests"] == "1",
               "mntr does not show the write as an outstanding request")


def receive_success(client, title):
    error = client.receive()[2]
    assert error == 0, "%s: expected success, got error %d" % (title, error)


def check_waiting_reads(binary):
    """Reads that wait for a write are all answered after it."""
    settings = {"request_throttle_max_requests": "1", "request_throttle_stall_time": "60000", **SLOW_WRITES}
    with Zkd(binary, extra=settings) as server, Client(server.port) as writer:
        readers = [Client(server.port) for _ in range(CLIENTS)]
        send_slow_write(server, writer)
        for reader in readers:
            reader.send("getData", read_body("/slow"))
        for reader in readers:
            receive_success(reader, "a read that was sent after the create of /slow")
            reader.close()


def check_late_requests(binary):
    """A request that waits longer than throttled_op_wait_time is refused."""
    settings = {"request_throttle_max_requests": "1", "throttled_op_wait_time": "1", **SLOW_WRITES}
    with Zkd(binary, extra=settings) as server, Client(server.port) as writer, Client(server.port) as reader:
        send_slow_write(server, writer)
        code = error_code(reader.get, "/")
        assert code == THROTTLED, "expected error %d for a request that has waited too long, got %d" % (THROTTLED, code)
        receive_success(writer, "the slow write")
        assert_metric(server, "throttled_ops", "1")
        reader.get("/")


def check_stale_requests(binary):
    """If a client disconnects while its requests wait, they are dropped."""
    settings = {"request_throttle_max_requests": "1", **SLOW_WRITES}
    with Zkd(binary, extra=settings) as server, Client(server.port) as writer:
        gone = Client(server.port)
        send_slow_write(server, writer)
        gone.send("create", create_body("/stale"))
        gone.close()
        wait_until(lambda: mntr(server.port)["stale_requests_dropped"] == "1",
                   "expected that mntr shows stale_requests_dropped 1")
        receive_success(writer, "the slow write")
        code = error_code(writer.get, "/stale")
        assert code == NO_NODE, "expected that a dropped create has no effect (error %d), got error %d" % (NO_NODE, code)


def check_unread_answers(binary):
    """If a client does not read its answers, the server stops reading its requests when their share of its memory is full.

    All answers come once the client reads again.
    """
    with Zkd(binary, extra={"memoryMaxBytes": "128M"}) as server, Client(server.port) as client:
        client.create("/z", b"x" * 1000)
        request = zkwire.request(1, "getData", read_body("/z"))
        requests, sent = request * 1000, 0
        client.conn.s.settimeout(BLOCKED_SECONDS)
        try:
            while sent < UNREAD_BYTES_MAX:
                sent += client.conn.s.send(requests[sent % len(requests):])
            raise AssertionError("the server has read %d bytes of requests from a client that reads no answer" % sent)
        except TimeoutError:
            pass
        client.conn.s.settimeout(PATIENCE_SECONDS)
        received = bytearray(8 << 20)
        # Each answer has a length, a header, the data with its length, and a Stat.
        left = sent // len(request) * (4 + 16 + 4 + 1000 + 68)
        while left > 0:
            count = client.conn.s.recv_into(received, min(left, len(received)))
            assert count, "the server has closed the connection %d bytes too early" % left
            left -= count


def main():
    binary = argument_parser(__doc__).parse_args().zkd
    for check in (check_connection_tokens, check_waiting_writes, check_waiting_reads, check_late_requests,
                  check_stale_requests, check_unread_answers):
        check(binary)
        print("passed: %s" % check.__doc__.splitlines()[0], flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
