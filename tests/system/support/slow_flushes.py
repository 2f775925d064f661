"""Runs a program whose fsync and fdatasync take longer.  Arguments: FILE PROGRAM [ARGUMENT...].

FILE has two numbers, which may change at any time: the seconds that each flush takes, and a time on the monotonic clock before
which none ends. A seccomp filter stops the calls, because LD_PRELOAD does not reach a static binary. The program keeps this
process's ID. Needs libseccomp.
"""
import ctypes
import os
import select
import struct
import sys
import threading
import time
from pathlib import Path

# From seccomp.h.
ACT_ALLOW, ACT_NOTIFY, FLAG_CONTINUE = 0x7FFF0000, 0x7FC00000, 1
NOTIFICATION_BYTES = 256
# Not every build of Python has os.pidfd_open. The number is the same on x86-64 and arm64.
SYS_PIDFD_OPEN = 434


def set_delay(file: Path, each_seconds: float = 0, until: float = 0) -> None:
    file.with_suffix(".new").write_text("%f %f" % (each_seconds, until))
    file.with_suffix(".new").replace(file)


def supervise(seccomp: ctypes.CDLL, listener: int, program: int, file: Path) -> None:
    while program not in select.select([listener, program], [], [])[0]:
        notification = ctypes.create_string_buffer(NOTIFICATION_BYTES)
        if seccomp.seccomp_notify_receive(listener, notification) == 0:
            each_seconds, until = map(float, file.read_text().split())
            response = notification.raw[:8] + struct.pack("qiI", 0, 0, FLAG_CONTINUE)
            if (seconds := max(each_seconds, until - time.monotonic())) > 0:
                threading.Timer(seconds, seccomp.seccomp_notify_respond, (listener, response)).start()
            else:
                seccomp.seccomp_notify_respond(listener, response)


def main() -> None:
    seccomp = ctypes.CDLL("libseccomp.so.2")
    seccomp.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(seccomp.seccomp_init(ACT_ALLOW))
    for call in (b"fsync", b"fdatasync"):
        assert seccomp.seccomp_rule_add(rules, ACT_NOTIFY, seccomp.seccomp_syscall_resolve_name(call), 0) == 0
    assert seccomp.seccomp_load(rules) == 0, "this kernel has no seccomp notifications"
    program = ctypes.CDLL(None).syscall(SYS_PIDFD_OPEN, os.getpid(), 0)
    assert program >= 0, "this kernel has no pidfd_open"
    if os.fork() == 0:
        supervise(seccomp, seccomp.seccomp_notify_fd(rules), program, Path(sys.argv[1]))
    else:
        os.execvp(sys.argv[2], sys.argv[2:])


if __name__ == "__main__":
    main()
