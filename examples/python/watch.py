"""Prints the data of a znode, and prints it again whenever it changes.

    python3 watch.py                           or: python3 watch.py zk1:2281,zk2:2281,zk3:2281

Change it with: zkd cli create /example-config one; zkd cli set /example-config two

A watch reports that something has changed, not what. Of several quick changes only the last may be seen.
"""
import sys
import threading

from kazoo.client import KazooClient

SERVERS = sys.argv[1] if len(sys.argv) > 1 else "localhost:2281"
zk = KazooClient(SERVERS, timeout=10, use_ssl=True, check_hostname=True, ca="../certificates/ca.pem",
                 certfile="../certificates/client.pem", keyfile="../certificates/client.pem")
zk.start()


# kazoo reads the znode again after each change, and after it was disconnected or its session has expired. A plain
# zk.get(path, watch) reports one change only, and none after the session has expired.
@zk.DataWatch("/example-config")
def on_change(data, stat):
    # A znode that was created without data has None.
    print("there is no /example-config" if stat is None else "/example-config is %s" % (data or b"").decode(), flush=True)


threading.Event().wait()
