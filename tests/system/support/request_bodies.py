"""The bodies of ZooKeeper requests, as bytes: what follows the xid and the type. A version of -1 matches every
version."""
import importlib.util
from pathlib import Path
from types import ModuleType

# The encoder is kept with the recorded exchanges, whose tools need it too.
ZKWIRE = Path(__file__).resolve().parents[2] / "data" / "vectors" / "client" / "zkwire.py"


def load_zkwire() -> ModuleType:
    spec = importlib.util.spec_from_file_location("zkwire", ZKWIRE)
    assert spec and spec.loader, "cannot load %s" % ZKWIRE
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


zkwire = load_zkwire()


def create_body(path, data=b"", acl=zkwire.OPEN_ACL, flags=0, ttl_ms=None):
    """For create, create2 and createContainer; with `ttl_ms` for createTTL."""
    body = zkwire.ustr(path) + zkwire.buf(data) + zkwire.acls(acl) + zkwire.i32(flags)
    return body if ttl_ms is None else body + zkwire.i64(ttl_ms)


def delete_body(path, version=-1):
    return zkwire.ustr(path) + zkwire.i32(version)


def check_body(path, version=-1):
    return zkwire.ustr(path) + zkwire.i32(version)


def set_data_body(path, data, version=-1):
    return zkwire.ustr(path) + zkwire.buf(data) + zkwire.i32(version)


def set_acl_body(path, acl, acl_version=-1):
    return zkwire.ustr(path) + zkwire.acls(acl) + zkwire.i32(acl_version)


def read_body(path, watch=False):
    """For exists, getData, getChildren and getChildren2."""
    return zkwire.ustr(path) + zkwire.boolean(watch)
