"""Keeps the garbage collector away from what lasts as long as the program.

Imports create some 100,000 objects and hardly any garbage. Scanning them while they are loaded,
and again at the exit, would take a third of a short command's time.
"""

from __future__ import annotations

import atexit
import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def loading() -> Iterator[None]:
    """Collect nothing meanwhile, and never scan the objects that exist at the end."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        if was_enabled:
            gc.enable()


def skip_last_collections() -> None:
    """Leave the memory to the system at the exit. No file waits for a collection to close."""
    atexit.register(gc.freeze)
