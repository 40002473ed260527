"""Ctrl-C at the prompt drops a line, and during a command it ends the wait.

A signal has no place among the typed characters. Python's readline notices one only while it waits
for a key, so it would join the abandoned text with the next line and then drop both. At the prompt
Ctrl-C is therefore an ordinary key, which marks the line and ends it.
"""

from __future__ import annotations

import contextlib
import signal
import sys
import termios
from collections.abc import Iterator
from typing import Final

DROPPED: Final = " ^C"
BINDING: Final = rf'"\C-c": "\C-e{DROPPED}\C-j"'
"""For GNU readline: go to the end of the line, add the mark, and accept the line."""
_NO_KEY: Final = b"\0" if sys.platform == "linux" else b"\xff"
"""_POSIX_VDISABLE."""


@contextlib.contextmanager
def ctrl_c_as_key() -> Iterator[None]:
    """Within the block the terminal passes Ctrl-C on, and sends no signal."""
    before = _set_interrupt_key(_NO_KEY)
    try:
        yield
    finally:
        _set_interrupt_key(before)


def _set_interrupt_key(key: bytes) -> bytes:
    """Return the former key. A terminal that has hung up is left alone."""
    with contextlib.suppress(termios.error):
        modes = termios.tcgetattr(sys.stdin)
        key, modes[-1][termios.VINTR] = modes[-1][termios.VINTR], key
        termios.tcsetattr(sys.stdin, termios.TCSANOW, modes)
    return key


class Interrupts:
    """From now on SIGINT raises KeyboardInterrupt only within `allowed`, and once. A second Ctrl-C
    therefore cannot cut short the report of the first."""

    def __init__(self) -> None:
        self._is_allowed = False
        signal.signal(signal.SIGINT, self._on_signal)

    @contextlib.contextmanager
    def allowed(self) -> Iterator[None]:
        self._is_allowed = True
        try:
            yield
        finally:
            self._is_allowed = False

    def _on_signal(self, *_: object) -> None:
        if self._is_allowed:
            self._is_allowed = False
            raise KeyboardInterrupt
