"""Sends the requests that the web console's page sends."""

import base64
import hashlib
import http.client
import json
import urllib.parse
from typing import Any

USER, PASSWORD = "bench", "bench"
RESPONSE_SECONDS_MAX = 600


class Console:
    """A login at the console of a server that has `settings()`."""

    @staticmethod
    def settings() -> dict[str, str]:
        digest = base64.b64encode(hashlib.sha1(f"{USER}:{PASSWORD}".encode()).digest()).decode()
        return {"admin.console": "write", "admin.operators": f"ip:127.0.0.1,digest:{USER}:{digest}"}

    def __init__(self, port: int) -> None:
        self.port = port
        self.headers = {"Content-Type": "application/json"}
        self.request("POST", "login", {"name": USER, "password": PASSWORD})
        self.headers["X-Console-Token"] = self.get("session")["token"]

    def get(self, route: str, **parameters: str) -> Any:
        return self.request("GET", f"{route}?{urllib.parse.urlencode(parameters)}")

    def request(self, method: str, route: str, body: object = None) -> Any:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=RESPONSE_SECONDS_MAX)
        try:
            connection.request(method, f"/console/{route}", None if body is None else json.dumps(body), self.headers)
            response = connection.getresponse()
            text = response.read()
        finally:
            connection.close()
        if response.status != 200:
            raise RuntimeError(f"the console responds to {route} with status {response.status}: {text[:500]!r}")
        if cookie := response.getheader("set-cookie"):
            self.headers["Cookie"] = cookie.split(";")[0]
        return json.loads(text)

    def delete_subtree(self, path: str, znodes: int) -> None:
        """Counts a subtree of this many znodes, and deletes it in steps."""
        stat, size = self.get("znode", path=path)["stat"], self.get("subtree", path=path)
        deletion = {"path": path, "czxid": stat["czxid"], "version": stat["version"], "newest": size["newest"]}
        deleted = 0
        while deleted < znodes:
            step = self.request("POST", "delete_subtree", deletion | {"is_begun": deleted > 0})
            deleted += step["deleted"]
            if step["failure"] or step["is_done"] != (deleted == znodes):
                raise RuntimeError(f"the console has deleted {deleted} of {znodes} znodes, and responds with {step}")
