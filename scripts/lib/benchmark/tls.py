"""Rows about clients that use mutual TLS. Both sides have P-256 certificates of one CA."""

from support.certificates import Authority, store_settings

from . import loads, servers
from .bench import Bench
from .rows import Row

# Apache supports TLS only with Netty. zkd accepts the setting and ignores it.
NETTY = {"serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory"}


def measure(bench: Bench, rows: list[Row]) -> None:
    authority = Authority(bench.directory)
    own = authority.issue("server", "/CN=server")
    stores = store_settings(own, authority.pem)
    client = authority.issue("client", "/CN=client")

    def secure(server: servers.Server) -> None:
        server.load_options = ["--cacert", authority.pem, "--cert", client]
        if isinstance(server, servers.Floor):
            server.serve_options = ("--cacert", authority.pem, "--cert", own)
            return
        server.load_port = servers.free_port(bench.options.ports)
        server.extra |= {"secureClientPort": server.load_port, "secureClientPortAddress": "127.0.0.1", **stores, **NETTY}

    loads.measure(bench, rows, secure)
