"""Runs `exchange` in a real pseudo-terminal, and reads its screen with a terminal emulator."""

from __future__ import annotations

import fcntl
import os
import re
import select
import signal
import struct
import subprocess
import sys
import termios
import time
from collections.abc import Mapping

import pyte

from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.deadlines import scaled

DOWN = "\x1b[B"
_DEADLINE_S = 30.0
_BRACKETED_PASTE = 2004 << 5  # as pyte keeps a private mode


class Terminal:
    """Use it in `with`, which kills a program that has not ended."""

    def __init__(
        self,
        *words: object,
        size: tuple[int, int] = (80, 24),
        variables: Mapping[str, str] | None = None,
        program: tuple[str, str] = ("-m", "replicated_exchange"),
    ) -> None:
        self.screen = pyte.Screen(*size)
        self._stream = pyte.ByteStream(self.screen)
        self._master, slave = os.openpty()
        self._set_size(*size)
        ignored = ("COLUMNS", "LINES", "NO_COLOR")
        environment = {name: value for name, value in os.environ.items() if name not in ignored}
        environment |= {"TERM": "xterm-256color", "COLORTERM": "truecolor", "LC_ALL": "C.UTF-8"}
        environment |= {"INPUTRC": os.devnull, **(variables or {})}
        self.process = subprocess.Popen(
            # setsid makes it the controlling terminal, so that Ctrl-C and a resize send signals.
            ["setsid", "--ctty", sys.executable, *program, *map(str, words)],
            stdin=slave,
            stdout=slave,
            stderr=slave,
            env=environment,
        )
        os.close(slave)

    def __enter__(self) -> Terminal:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()
        os.close(self._master)

    @property
    def text(self) -> str:
        return "\n".join(line.rstrip() for line in self.screen.display).rstrip()

    def type(self, keys: str) -> None:
        os.write(self._master, keys.encode())

    def has_mode(self, flag: int) -> bool:
        """Whether a local mode of termios is set."""
        return bool(termios.tcgetattr(self._master)[3] & flag)

    @property
    def marks_pastes(self) -> bool:
        return _BRACKETED_PASTE in self.screen.mode

    def paste(self, text: str) -> None:
        self.type(f"\x1b[200~{text}\x1b[201~" if self.marks_pastes else text)

    def resize(self, columns: int, lines: int) -> None:
        self.screen.resize(lines, columns)
        self._set_size(columns, lines)
        self.process.send_signal(signal.SIGWINCH)

    def _set_size(self, columns: int, lines: int) -> None:
        fcntl.ioctl(self._master, termios.TIOCSWINSZ, struct.pack("4H", lines, columns, 0, 0))

    def read(self, timeout_s: float) -> bool:
        """Take the output that arrives in time. False: the program has closed the terminal."""
        if system.blocking(lambda: select.select([self._master], [], [], timeout_s))[0]:
            try:
                data = os.read(self._master, 1 << 16)
            except OSError:
                return False
            self._stream.feed(data)
        return True

    def expect(self, pattern: str) -> re.Match[str]:
        """Wait until the screen matches a regular expression."""
        deadline_s = time.monotonic() + scaled(_DEADLINE_S)
        while (found := re.search(pattern, self.text)) is None:
            is_open = self.read(0.5)
            assert is_open, f"the program has ended without {pattern!r}:\n{self.text}"
            assert time.monotonic() < deadline_s, f"no {pattern!r} on the screen:\n{self.text}"
        return found

    def hang_up(self) -> int:
        """Close the terminal, and return the exit code of the program."""
        with open(os.devnull) as nothing:
            os.dup2(nothing.fileno(), self._master)
        return self.process.wait(scaled(_DEADLINE_S))

    def exit_code(self) -> int:
        deadline_s = time.monotonic() + scaled(_DEADLINE_S)
        while self.read(0.5):
            assert time.monotonic() < deadline_s, f"the program does not end:\n{self.text}"
        return self.process.wait(scaled(_DEADLINE_S))
