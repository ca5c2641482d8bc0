#!/usr/bin/env python3
"""Simulates a slow network or a slow disk for scripts/bench.sh. It needs neither root nor kernel modules.

usage: scripts/slow.py network MS PORT:TARGET_PORT...   forwards loopback ports, and adds MS to each round trip
       scripts/slow.py disk MS COMMAND...               becomes COMMAND, and adds MS to each fsync and fdatasync (Linux 5.8)
"""

import contextlib
import ctypes
import fcntl
import os
import queue
import select
import socket
import struct
import sys
import threading
import time

# Limits the memory for one direction of a connection to 64 MiB.
CHUNK_BYTES, CHUNK_COUNT_MAX = 65536, 1024

# The numbers of seccomp, fsync and fdatasync.
SYSTEM_CALLS = {"x86_64": (317, 74, 75), "aarch64": (277, 82, 83)}
# From linux/prctl.h, linux/filter.h and linux/seccomp.h.
SET_NO_NEW_PRIVS = 38
LOAD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
SET_MODE_FILTER, NEW_LISTENER, ALLOW, NOTIFY, CONTINUE = 1, 8, 0x7FFF0000, 0x7FC00000, 1
NOTIF_RECV, NOTIF_SEND, NOTIF_BYTES = 0xC0502100, 0xC0182101, 80


def spawn(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def when_due(items):
    """Yields each item of a queue at its time, until one is empty."""
    while True:
        due, item = items.get()
        time.sleep(max(0, due - time.monotonic()))
        if not item:
            return
        yield item


def network(round_trip_s, routes):
    for route in routes:
        port, target = map(int, route.split(":"))
        spawn(forward, socket.create_server(("127.0.0.1", port)), target, round_trip_s / 2)
    threading.Event().wait()


def forward(listener, target, delay_s):
    while True:
        near, _ = listener.accept()
        try:
            far = socket.create_connection(("127.0.0.1", target))
        except OSError:
            near.close()
            continue
        for source, sink in (near, far), (far, near):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            chunks = queue.Queue(CHUNK_COUNT_MAX)
            spawn(receive, source, chunks, delay_s)
            spawn(send, sink, chunks)


def receive(source, chunks, delay_s):
    with contextlib.suppress(OSError):
        while chunk := source.recv(CHUNK_BYTES):
            chunks.put((time.monotonic() + delay_s, chunk))
    chunks.put((0, b""))


def send(sink, chunks):
    with contextlib.suppress(OSError):
        for chunk in when_due(chunks):
            sink.sendall(chunk)
        sink.shutdown(socket.SHUT_WR)


def disk(delay_s, command):
    """The command keeps this process ID. A child process delays its calls, and exits with it."""
    ended, listener = os.pidfd_open(os.getpid()), intercept_syncs()
    if os.fork():
        os.execvp(command[0], command)
    # Each thread of the command has at most one call in this queue.
    calls = queue.SimpleQueue()
    spawn(resume, listener, calls)
    while ended not in select.select([ended, listener], [], [])[0]:
        # A signal can interrupt the call.
        with contextlib.suppress(FileNotFoundError):
            call = fcntl.ioctl(listener, NOTIF_RECV, bytes(NOTIF_BYTES))
            calls.put((time.monotonic() + delay_s, call))


def intercept_syncs():
    """Returns a descriptor that reports each sync of this process. The sync waits for an answer."""
    seccomp, fsync, fdatasync = SYSTEM_CALLS[os.uname().machine]
    steps = [
        (LOAD, 0, 0, 0),
        (JUMP_IF_EQUAL, 2, 0, fsync),
        (JUMP_IF_EQUAL, 1, 0, fdatasync),
        (RETURN, 0, 0, ALLOW),
        (RETURN, 0, 0, NOTIFY),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    libc = ctypes.CDLL(None, use_errno=True)
    libc.prctl(SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    listener = libc.syscall(seccomp, SET_MODE_FILTER, NEW_LISTENER, program)
    if listener < 0:
        sys.exit(f"cannot install a seccomp filter: {os.strerror(ctypes.get_errno())}")
    return listener


def resume(listener, calls):
    for call in when_due(calls):
        with contextlib.suppress(FileNotFoundError):
            fcntl.ioctl(listener, NOTIF_SEND, struct.pack("8sqiI", call[:8], 0, 0, CONTINUE))


if __name__ == "__main__":
    modes = {"network": network, "disk": disk}
    if len(sys.argv) < 4 or sys.argv[1] not in modes or not sys.argv[2].isdecimal():
        sys.exit(__doc__)
    modes[sys.argv[1]](int(sys.argv[2]) / 1000, sys.argv[3:])
