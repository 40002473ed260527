"""A helper of a measurement that runs in its own process."""

from __future__ import annotations

import multiprocessing
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from multiprocessing.connection import Connection
from typing import Any, Final, NamedTuple

_START_TIMEOUT_S: Final = 20.0


class Child(NamedTuple):
    """A running helper. `greeting` is the first value that it sent, such as its port."""

    pipe: Connection
    greeting: Any

    def result(self) -> Any:
        """Ask the helper to end, and return its last value. Raises EOFError if it has died."""
        self.pipe.send("end")
        return self.pipe.recv()


@contextmanager
def child(work: Callable[..., None], *arguments: Any) -> Iterator[Child]:
    """Run `work(*arguments, pipe)` in a new process, which is killed at the end of the block.

    Blocks until `work` has sent its first value. Raises OSError if it sends none.
    """
    context = multiprocessing.get_context("spawn")
    pipe, other = context.Pipe()
    process = context.Process(target=work, args=(*arguments, other), daemon=True)
    process.start()
    other.close()
    try:
        if not pipe.poll(_START_TIMEOUT_S):
            raise OSError(f"the helper process {work.__name__} did not start")
        yield Child(pipe, pipe.recv())
    finally:
        process.kill()
        process.join()
        pipe.close()
