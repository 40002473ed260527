"""What a child of the user's program does about an embedded exchange that it has inherited.

The exchange runs only in the parent. A copy of its sockets and locks in a child, such as a worker
of multiprocessing, would keep a killed service's connections open and prevent its restart.
"""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import os
import socket
import stat
import sys
from collections.abc import Collection
from pathlib import Path


def let_go(owner: object, descriptors: Collection[int], ports: Collection[int], data: Path) -> None:
    """In the child: give up these descriptors, the sockets on these ports and the files in `data`.
    Their numbers stay in use, because objects still hold them."""
    # The child's end must not close the services, which would write the parent's files.
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(owner))
    nowhere = os.open(os.devnull, os.O_RDWR)
    for number in map(int, os.listdir("/dev/fd")):
        with contextlib.suppress(OSError):
            if number in descriptors or _is_of_exchange(number, ports, data):
                os.dup2(nowhere, number, inheritable=False)
    os.close(nowhere)


def _is_of_exchange(number: int, ports: Collection[int], data: Path) -> bool:
    if not stat.S_ISSOCK(os.fstat(number).st_mode):
        return _path_of(number).is_relative_to(data.resolve())
    with socket.socket(fileno=os.dup(number)) as link:
        return link.family == socket.AF_INET and link.getsockname()[1] in ports


def _path_of(number: int) -> Path:
    if sys.platform == "darwin":
        return Path(
            os.fsdecode(fcntl.fcntl(number, fcntl.F_GETPATH, bytes(1024)).partition(b"\0")[0])
        )
    return Path(os.readlink(f"/proc/self/fd/{number}"))
