"""kazoo, with its DataWatch and its Lock."""
import sys
import threading

from kazoo.client import KazooClient
from kazoo.protocol.states import WatchedEvent
from line_protocol import say, serve


def report(event: WatchedEvent) -> None:
    if event.path:
        say("fired", event.path)


def acquire(client: KazooClient, path: str) -> None:
    if client.Lock(path).acquire():
        say("acquired", path)


def execute(client: KazooClient, command: str, path: str, size: int, count: int) -> object:
    data = bytes(size)
    match command:
        case "create" | "ephemeral":
            client.retry(client.create, path, data, ephemeral=command == "ephemeral")
        case "multi":
            transaction = client.transaction()
            transaction.create(path, data)
            if isinstance(result := transaction.commit()[0], Exception):
                raise result
        case "set":
            client.retry(client.set, path, data)
        case "get":
            return len(client.get(path, report)[0])
        case "exists":
            client.retry(client.exists, path, report)
        case "reads" | "writes":
            results = [client.get_async(path) if command == "reads" else client.set_async(path, data) for _ in range(count)]
            for result in results:
                result.get()
        case "cache":
            client.DataWatch(path, lambda value, _: say("cached DataWatch", len(value)))
        case "lock":
            threading.Thread(target=acquire, args=(client, path)).start()
        case _:
            raise ValueError(command)
    return ""


def main(servers: str, timeout_ms: str, directory: str = "") -> None:
    pem = directory + "/client.pem"
    tls = {"use_ssl": True, "ca": directory + "/ca.pem", "certfile": pem, "keyfile": pem} if directory else {}
    # With endless retries, a refusal that kazoo takes for a transient error shows as a hang.
    client = KazooClient(servers, timeout=int(timeout_ms) / 1000, command_retry={"max_tries": -1}, **tls)
    client.start(None)
    client.add_listener(lambda state: None if state == "CONNECTED" else say("disconnected"))
    serve(lambda *words: execute(client, *words), lambda failure: getattr(failure, "code", repr(failure)))


if __name__ == "__main__":
    main(*sys.argv[1:])
