"""The rows of the matrix: the client libraries, and what each can do."""
import sys
from dataclasses import dataclass

from clients.matrix_parts import builds
from support.servers import QUICK_START


@dataclass(frozen=True)
class Library:
    name: str
    title: str
    build: builds.Build
    # {0} stands for the directory of the build.
    command: tuple[str, ...]
    has_tls: bool = True
    # The names of the cache recipes. Without any, the scenario sets the watches itself.
    caches: tuple[str, ...] = ()
    # For each lock recipe, the driver's command and the prefix of a contender's znode.
    locks: tuple[tuple[str, str], ...] = ()
    # ClickHouse never resumes a session, and SQL has no access to its watches and ephemeral znodes.
    is_clickhouse: bool = False

    @property
    def session_seconds(self) -> int:
        """ClickHouse has its default, which is three times its timeout for a request."""
        return 30 if self.is_clickhouse else 15


JAVA = ("java", "-Xmx256m", "-XX:+UseSerialGC", *QUICK_START, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", "{0}:{0}/lib/*")
KAZOO = (sys.executable, "{0}/kazoo_driver.py")
BINARY = ("{0}/driver",)
KAZOO_LOCK = (("lock", "other__lock__"),)


def clickhouse(python: str) -> tuple[str, ...]:
    return "env", "AWS_EC2_METADATA_DISABLED=true", python, "{0}/clickhouse_driver.py"


LIBRARIES = (
    Library("java-3.4", "Java 3.4.12", builds.JAVA_34, (*JAVA, "ApacheDriver"), has_tls=False),
    Library("java-3.6", "Java 3.6.4", builds.JAVA_36, (*JAVA, "ApacheDriver")),
    Library("java-3.9", "Java 3.9.6", builds.JAVA_39, (*JAVA, "ApacheDriver")),
    Library("java-3.10", "Java 3.10.0", builds.JAVA_310, (*JAVA, "ApacheDriver")),
    Library("curator", "Curator 5.9.0", builds.CURATOR, (*JAVA, "CuratorDriver"),
            caches=("CuratorCache", "NodeCache", "TreeCache", "PathChildrenCache"), locks=(("lock", "lock-"), ("latch", "latch-"))),
    Library("zkclient", "ZkClient 0.11", builds.JAVA_34, (*JAVA, "ZkClientDriver"), has_tls=False, caches=("IZkDataListener",)),
    Library("kazoo-2.8", "kazoo 2.8.0", builds.OLD_KAZOO, KAZOO, caches=("DataWatch",), locks=KAZOO_LOCK),
    Library("kazoo", "kazoo 2.11.0", builds.NEWEST_PYTHON, KAZOO, caches=("DataWatch",), locks=KAZOO_LOCK),
    Library("c", "C client 3.8", builds.C, BINARY),
    Library("go", "go-zookeeper 1.0.4", builds.GO, BINARY, locks=(("lock", "lock-"),)),
    Library("node", "node-zookeeper-client 1.1.3", builds.NODE, ("node", "{0}/driver.js"), has_tls=False),
    Library("rust", "zookeeper-client 0.11.2 (Rust)", builds.RUST, BINARY),
    Library("clickhouse-25.8", "ClickHouse 25.8", builds.OLD_CHDB, clickhouse(builds.DEBIANS_PYTHON), is_clickhouse=True),
    Library("clickhouse", "ClickHouse 26.12", builds.NEWEST_PYTHON, clickhouse(sys.executable), is_clickhouse=True),
)
