"""Real object stores on the loopback interface, each with an empty bucket. scripts/install-test-deps installs them."""
import base64
import contextlib
import email.utils
import hashlib
import hmac
import json
import os
import subprocess
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from support.ports import reserve_port
from support.s3 import BUCKET, KEYS
from support.waiting import wait_until

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "zkd-tests")
AZURE_ACCOUNT = "zkdtest"
AZURE_KEY = base64.b64encode(b"not a secret").decode()


@dataclass(frozen=True)
class Bucket:
    """`variables` lead zkd to it."""

    address: str
    variables: dict[str, str]


@contextlib.contextmanager
def running(directory: Path, command: list[str], variables: dict[str, str], is_ready: Callable[[], bool]) -> Iterator[None]:
    log = directory / "store.log"
    environment = {"HOME": str(directory), "PATH": os.environ["PATH"], **variables}
    with log.open("wb") as output, subprocess.Popen(
            command, env=environment, cwd=directory, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process:

        def has_started() -> bool:
            assert process.poll() is None, "the store has ended: %s" % log.read_text(errors="replace")[-2000:]
            return is_ready()

        try:
            wait_until(has_started, lambda: "the store is not ready: %s" % log.read_text(errors="replace")[-2000:])
            yield
        finally:
            process.kill()


def succeeds(request: urllib.request.Request) -> bool:
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10):
            return True
    except OSError:
        return False


def s3_bucket(port: int) -> Bucket:
    return Bucket("s3://" + BUCKET, {"AWS_ACCESS_KEY_ID": KEYS[0], "AWS_SECRET_ACCESS_KEY": KEYS[1],
                                     "AWS_ENDPOINT_URL_S3": "http://127.0.0.1:%d" % port, "AWS_EC2_METADATA_DISABLED": "true"})


@contextlib.contextmanager
def minio(directory: Path) -> Iterator[Bucket]:
    port = reserve_port()
    # MinIO takes each directory of a single drive for a bucket.
    (directory / "data" / BUCKET).mkdir(parents=True)
    command = [str(CACHE / "minio/bin/minio"), "server", "data", "--address", "127.0.0.1:%d" % port]
    variables = {"MINIO_ROOT_USER": KEYS[0], "MINIO_ROOT_PASSWORD": KEYS[1], "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"}
    health = urllib.request.Request("http://127.0.0.1:%d/minio/health/cluster" % port)
    with running(directory, command, variables, lambda: succeeds(health)):
        yield s3_bucket(port)


@contextlib.contextmanager
def seaweedfs(directory: Path) -> Iterator[Bucket]:
    ports = {part: reserve_port() for part in ("master", "volume", "filer", "s3")}
    identity = {"name": "test", "credentials": [{"accessKey": KEYS[0], "secretKey": KEYS[1]}], "actions": ["Admin"]}
    (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
    command = [str(CACHE / "seaweedfs/bin/weed"), "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3",
               "-s3.config=s3.json", "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=64", "-volume.max=32"]
    for part, port in ports.items():
        command += ["-%s.port=%d" % (part, port), "-%s.port.grpc=%d" % (part, reserve_port())]
    # The filer makes a bucket of each directory in /buckets. Storing a file also shows that a volume is ready.
    first_file = urllib.request.Request("http://127.0.0.1:%d/buckets/%s/ready" % (ports["filer"], BUCKET), b"x", method="PUT")
    health = urllib.request.Request("http://127.0.0.1:%d/status" % ports["s3"])
    with running(directory, command, {}, lambda: succeeds(health) and succeeds(first_file)):
        yield s3_bucket(ports["s3"])


def create_container(endpoint: str) -> urllib.request.Request:
    """The request "Create Container", signed with the account's shared key."""
    headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2021-08-06"}
    standard_headers = [""] * 11
    resource = ["/%s/%s/%s" % (AZURE_ACCOUNT, AZURE_ACCOUNT, BUCKET), "restype:container"]
    signed = "\n".join(["PUT", *standard_headers, *("%s:%s" % header for header in headers.items()), *resource])
    signature = base64.b64encode(hmac.digest(base64.b64decode(AZURE_KEY), signed.encode(), hashlib.sha256)).decode()
    headers["Authorization"] = "SharedKey %s:%s" % (AZURE_ACCOUNT, signature)
    return urllib.request.Request("%s/%s?restype=container" % (endpoint, BUCKET), headers=headers, method="PUT")


@contextlib.contextmanager
def azurite(directory: Path) -> Iterator[Bucket]:
    port = reserve_port()
    endpoint = "http://127.0.0.1:%d/%s" % (port, AZURE_ACCOUNT)
    command = [str(CACHE / "azurite/node_modules/.bin/azurite-blob"), "--blobHost", "127.0.0.1", "--blobPort", str(port),
               "--location", ".", "--disableTelemetry"]
    accounts = {"AZURITE_ACCOUNTS": "%s:%s" % (AZURE_ACCOUNT, AZURE_KEY)}
    with running(directory, command, accounts, lambda: succeeds(create_container(endpoint))):
        yield Bucket("az://" + BUCKET, {"AZURE_STORAGE_ACCOUNT_NAME": AZURE_ACCOUNT, "AZURE_STORAGE_ACCOUNT_KEY": AZURE_KEY,
                                        "AZURE_STORAGE_ENDPOINT": endpoint, "AZURE_ALLOW_HTTP": "true"})


STORES = {"minio": minio, "seaweedfs": seaweedfs, "azurite": azurite}
