"""The bytes of files that the kernel has not yet sent to the disk, as another process sees them."""

from __future__ import annotations

import ctypes
import mmap
import os
import sys
import tempfile
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

_CACHESTAT: Final = 451
"""The number of the system call, which Linux has from 6.5 on."""
_LOOK_EVERY_S: Final = 0.02
_libc: Final = ctypes.CDLL(None)


def dirty_bytes(path: Path | str) -> int:
    """0 if the system does not report them. It drops the locks that this process has on an SQLite
    file. Raises OSError."""
    whole_file, pages = (ctypes.c_uint64 * 2)(), (ctypes.c_uint64 * 5)()
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    if sys.platform == "linux":
        _libc.syscall(_CACHESTAT, descriptor, whole_file, pages, 0)
    os.close(descriptor)
    return int(pages[1]) * mmap.PAGESIZE


def are_visible() -> bool:
    """Whether the system reports them for temporary files, which tmpfs and overlayfs do not."""
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        return any(file.write(b"x") and dirty_bytes(file.name) for _ in range(3))


@contextmanager
def watching(folder: Path) -> Iterator[Counter[str]]:
    """After the block, the result has the most dirty bytes that each file below the folder was
    seen with. A slow machine can only make it miss some."""
    most: Counter[str] = Counter()
    has_ended = threading.Event()

    def look() -> None:
        for parent, _, names in os.walk(folder):
            for name in names:
                with suppress(OSError):  # it is gone, or a socket
                    if size := dirty_bytes(path := f"{parent}/{name}"):
                        key = path.removeprefix(f"{folder}/")
                        most[key] = max(most[key], size)

    def watch() -> None:
        while not has_ended.wait(_LOOK_EVERY_S):
            look()
        look()

    with ThreadPoolExecutor(1) as thread:
        watched = thread.submit(watch)
        try:
            yield most
        finally:
            has_ended.set()
        watched.result()
