"""Prometheus finds what it shall monitor in ZooKeeper, where services register as "server sets"."""

import itertools
import json
import logging
import urllib.request
from typing import Any

from applications.maven import CACHE
from applications.run import PATIENCE_SECONDS, Application, Run

# scripts/install-test-deps unpacks Debian's package there.
PROGRAM = CACHE.parent / "prometheus" / "usr" / "bin" / "prometheus"
SERVICES = "/services/orders"
# Prometheus takes over changes every five seconds. So many services come and go at a time.
SERVICES_AT_ONCE = 10
REQUEST_SECONDS_MAX = 60


class Prometheus(Application):
    name = "prometheus"
    about = "Prometheus 2.42: service discovery with serverset_sd_configs"

    def start(self, run: Run) -> None:
        # Not at the top: this module is imported before kazoo is installed.
        from kazoo.client import KazooClient

        # It would print each lost connection.
        logging.getLogger("kazoo").setLevel(logging.ERROR)
        # Any numbers: nobody listens there.
        self.numbers = itertools.count(1)
        self.client = KazooClient(run.servers.address, timeout=40)
        self.client.start(PATIENCE_SECONDS)
        self.client.ensure_path(SERVICES)
        self.port = run.port()
        # YAML, which JSON is a part of.
        (run.directory / "prometheus.yml").write_text(json.dumps({"scrape_configs": [{
            "job_name": "orders",
            "serverset_sd_configs": [{"servers": run.servers.address.split(","), "paths": [SERVICES], "timeout": "10s"}],
        }]}))
        run.start("prometheus", [PROGRAM, "--config.file=prometheus.yml", "--storage.tsdb.path=data",
                                 f"--web.listen-address=127.0.0.1:{self.port}"])
        run.wait_for(self.is_ready, "Prometheus does not answer")

    def is_ready(self) -> bool:
        try:
            return self.targets() == set()
        except OSError:
            return False

    def targets(self) -> set[str]:
        """HOST:PORT of all services that Prometheus knows."""
        with urllib.request.urlopen(f"http://127.0.0.1:{self.port}/api/v1/targets?state=active", timeout=REQUEST_SECONDS_MAX) as answer:
            found: dict[str, Any] = json.load(answer)
        return {target["discoveredLabels"]["__address__"] for target in found["data"]["activeTargets"]}

    def work(self, run: Run) -> None:
        def come_and_go() -> None:
            address = f"127.0.0.1:{next(self.numbers)}"
            path = self.register(address)
            run.wait_for(lambda: address in self.targets(), f"Prometheus does not find {address}")
            self.unregister(path)
            run.wait_for(lambda: address not in self.targets(), f"Prometheus does not forget {address}")

        for _ in range(SERVICES_AT_ONCE):
            run.repeat("service", come_and_go)

    def register(self, address: str) -> str:
        from kazoo.exceptions import KazooException

        host, _, port = address.partition(":")
        member = {"serviceEndpoint": {"host": host, "port": int(port)}, "additionalEndpoints": {}, "status": "ALIVE", "shard": 0}
        try:
            return str(self.client.create(f"{SERVICES}/member_", json.dumps(member).encode(), ephemeral=True, sequence=True))
        except KazooException as error:
            raise OSError(f"cannot register: {error!r}") from error

    def unregister(self, path: str) -> None:
        # If the session has expired, the znode is gone, too.
        self.client.retry(lambda: self.client.exists(path) and self.client.delete(path))

    def check(self, run: Run) -> None:
        address = f"127.0.0.1:{next(self.numbers)}"
        self.register(address)
        run.wait_for(lambda: address in self.targets(), "Prometheus does not find a service any more")
        self.client.stop()
        run.wait_for(lambda: self.targets() == set(), "Prometheus does not forget services whose session has ended")
