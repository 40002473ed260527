"""Shares the processors between trading and the work beside it. docs/operate/capacity.md has the
rules. Each call acts on the calling thread, and on the threads that it starts afterwards."""

from __future__ import annotations

import contextlib
import os
import sys
import time
from pathlib import Path
from typing import Final

NICENESS: Final = 5
"""A third of the share of a node. With less, snapshots and signers fall behind under full load."""
SLICE_NS: Final = 300_000
"""An order needs a processor a dozen times, and may each time wait for the end of a slice."""
_SCHED_SETATTR: Final = {"x86_64": 314, "aarch64": 274}
_SESSION: Final = Path("/proc/self/autogroup")
_SESSION_EVERY_S: Final = 0.11
"""Linux lets users change the niceness of one session in a tenth of a second, on the whole
machine. The helpers of several nodes often start together."""
_SESSION_TRIES: Final = 5


def give_way() -> None:
    """Take a smaller share in short slices, and interrupt no other process after a sleep. A command
    stays in its session, so that Ctrl-C reaches it."""
    os.nice(NICENESS)
    if sys.platform == "linux":
        with contextlib.suppress(OSError):  # only root may leave SCHED_IDLE
            os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
            _take_short_slices()


def _take_short_slices() -> None:
    """Linux follows this from version 6.12 on. Python and most C libraries lack the call."""
    import ctypes  # noqa: PLC0415  most commands do without

    if sys.maxsize > 1 << 32 and (number := _SCHED_SETATTR.get(os.uname().machine)):
        fields = ctypes.c_int32 * 12  # struct sched_attr, whose halves of 64 bits are little-endian
        attributes = fields(ctypes.sizeof(fields), os.SCHED_BATCH, 0, 0, os.nice(0), 0, SLICE_NS)
        ctypes.CDLL(None).syscall(ctypes.c_long(number), 0, attributes, 0)


def give_way_as_helper() -> None:
    """The same in a child that ends with its parent.

    Linux may divide a processor among sessions first. In its parent's session, the time of a helper
    would count against the parent, and its niceness would mean nothing to any other process.
    """
    give_way()
    with contextlib.suppress(OSError):
        os.setsid()
        for _ in range(_SESSION_TRIES):
            with contextlib.suppress(BlockingIOError):
                _SESSION.write_bytes(b"%d" % NICENESS)
                return
            time.sleep(_SESSION_EVERY_S)
