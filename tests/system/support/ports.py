"""Ports for test servers that neither another test program nor an outgoing connection takes."""
import fcntl
import os
import random
import socket
import tempfile

# Below the ports that outgoing connections get, so that a server finds its ports free when it is started again.
PORTS = range(15000, 32000)

# A byte of this file stands for each port. The program that has reserved the port holds a lock on that byte until it ends.
_lock_file = None
_reserved = set()


def reserve_port(exactly=None):
    """Returns a free port and reserves it for this program. With `exactly`, raises OSError if that port is not free."""
    while True:
        port = exactly or random.SystemRandom().choice(PORTS)
        if port not in _reserved and _is_free(port) and _lock(port):
            _reserved.add(port)
            return port
        if exactly:
            raise OSError("port %d is taken" % port)


def _is_free(port):
    with socket.socket() as s:
        try:
            s.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def _lock(port):
    global _lock_file
    if _lock_file is None:
        path = os.path.join(tempfile.gettempdir(), "zkd-test-ports-%d" % os.getuid())
        _lock_file = open(path, "ab")
    try:
        fcntl.lockf(_lock_file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
    except OSError:
        return False
    return True
