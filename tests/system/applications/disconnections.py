"""Counts the client connections that a system loses while its ZooKeeper servers are killed or restarted."""

import re
from dataclasses import dataclass
from pathlib import Path

from applications.servers import Connection, Servers

# A row of /proc/net/tcp or tcp6 in the state ESTABLISHED, with its local and its remote port.
ESTABLISHED = re.compile(r"^ *\d+: \w+:(\w{4}) \w+:(\w{4}) 01 ", re.M)


@dataclass
class Tally:
    """The connections to one group of servers, summed over several faults."""

    open_before: int = 0
    lost: int = 0


class Disconnections:
    """A connection is lost if its socket has closed while its session still exists.

    Some systems open a session for each job. Their clients close the session before the socket, so they are not counted. Neither is a
    connection that is lost and whose session ends between two calls of `count`: the figures are lower bounds.
    """

    def __init__(self, servers: Servers) -> None:
        self.at_stopped_server = Tally()
        self.at_other_servers = Tally()
        self._servers = servers
        self._known: set[Connection] = set()

    def before_fault(self, port: int) -> None:
        """Call this just before the server with this client port is stopped."""
        self._known = self._servers.connections()
        for connection in self._known:
            self._tally(connection, port).open_before += 1

    def count(self, stopped_port: int | None = None) -> None:
        """Counts what was lost since the last call. The first call after a fault names the stopped server's client port.

        That call must follow the fault at once: a client such as ClickHouse's abandons its session, which then expires.
        """
        self._servers.wait_for_leader()
        # Only the kernel knows the connections of a server that is not serving yet.
        sockets = established_sockets()
        closed = {one for one in self._known if (one.client_port, one.server_port) not in sockets}
        sessions = self._servers.sessions()
        for connection in closed:
            if connection.session in sessions:
                self._tally(connection, stopped_port).lost += 1
        self._known = (self._known | self._servers.connections()) - closed

    def _tally(self, connection: Connection, stopped_port: int | None) -> Tally:
        return self.at_stopped_server if connection.server_port == stopped_port else self.at_other_servers


def established_sockets() -> set[tuple[int, int]]:
    """The local and the remote port of each established TCP socket in this network namespace."""
    tables = "".join(table.read_text() for table in Path("/proc/net").glob("tcp*"))
    return {(int(local, 16), int(remote, 16)) for local, remote in ESTABLISHED.findall(tables)}
