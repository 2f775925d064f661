"""A local S3 server, and a proxy in front of it that is slow, loses responses, or behaves like another provider."""
import http.client
import http.server
import os
import socket
import subprocess
import threading
from collections.abc import Callable

from support.ports import reserve_port
from support.waiting import wait_until

KEYS = ("backup-test", "not-a-secret")
BUCKET = "backups"


class S3Server:
    """The program s3s-fs with one bucket."""

    def __init__(self, directory: str) -> None:
        self.directory = os.path.join(directory, "s3")
        self.port = reserve_port()
        os.makedirs(os.path.join(self.directory, BUCKET))

    def __enter__(self) -> S3Server:
        cache = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
        program = os.path.join(cache, "zkd-tests", "s3s-fs", "bin", "s3s-fs")
        with open(self.directory + ".log", "wb") as log:
            self.process = subprocess.Popen(
                [program, "--host", "127.0.0.1", "--port", str(self.port), "--access-key", KEYS[0], "--secret-key", KEYS[1],
                 self.directory], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_until(self.is_listening, "the S3 server does not listen")
        return self

    def is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def __exit__(self, kind: object, *_: object) -> None:
        self.process.terminate()
        self.process.wait()
        if kind is not None:
            with open(self.directory + ".log", errors="replace") as log:
                print(log.read()[-2000:])


class Exchange(http.server.BaseHTTPRequestHandler):
    """One request to the proxy. A rule responds by calling one of the methods."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: S3Proxy

    def do_GET(self) -> None:
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append("%s %s" % (self.command, self.path))
        try:
            self.server.rule(self)
        except ConnectionError:
            self.close_connection = True

    do_HEAD = do_PUT = do_POST = do_DELETE = do_GET

    def log_message(self, format: str, *_: object) -> None:
        pass

    def forward(self) -> tuple[int, dict[str, str], bytes]:
        """Sends the request to the S3 server. Returns its response, which the client does not get."""
        connection = http.client.HTTPConnection("127.0.0.1", self.server.s3_port)
        try:
            connection.request(self.command, self.path, self.body or None, dict(self.headers))
            response = connection.getresponse()
            headers = {name.lower(): value for name, value in response.getheaders() if name.lower() != "transfer-encoding"}
            return response.status, headers, response.read()
        finally:
            connection.close()

    def respond(self, status: int, headers: dict[str, str], body: bytes, cut_after: int | None = None) -> None:
        """With `cut_after`, only that many bytes of the body are sent, and the connection is closed after the rule."""
        self.send_response_only(status)
        for name, value in {"content-length": str(len(body)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body[:cut_after])
        self.close_connection = cut_after is not None

    def relay(self) -> None:
        self.respond(*self.forward())

    def refuse(self, status: int, code: str, message: str) -> None:
        self.respond(status, {}, ("<Error><Code>%s</Code><Message>%s</Message></Error>" % (code, message)).encode())

    def stay_silent(self) -> None:
        """Sends nothing until the client gives up."""
        self.rfile.read()
        self.close_connection = True

    def writes_manifest(self) -> bool:
        return self.command == "PUT" and self.path.endswith("/manifest.json")


class S3Proxy(http.server.ThreadingHTTPServer):
    """Passes each request to `rule`. `requests` has the method and path of each."""

    def __init__(self, s3: S3Server) -> None:
        super().__init__(("127.0.0.1", reserve_port()), Exchange)
        self.s3_port = s3.port
        self.url = "http://127.0.0.1:%d" % self.server_port
        self.rule: Callable[[Exchange], None] = Exchange.relay
        self.requests: list[str] = []

    def __enter__(self) -> S3Proxy:
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def handle_error(self, request: object, client_address: object) -> None:
        """Clients close connections at any time."""
