"""Reads lines from a terminal or a pipe, and prints order updates between them."""

from __future__ import annotations

import contextlib
import os
import queue
import select
import signal
import sys
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final

from replicated_exchange.cluster.server.plain_text import plain
from replicated_exchange.exchange.console import language
from replicated_exchange.exchange.console.gateways import Gateways
from replicated_exchange.exchange.console.session import Session
from replicated_exchange.exchange.terminal.output import tell

_ENDS: Final = ("quit", "exit")
_SUBSCRIBE_S: Final = 5.0
_LOOK_S: Final = 0.05
_NEWS_MAX: Final = 1_000
"""While so many updates wait, the stream is not read."""
_LINE_BYTES: Final = 1 << 16


def run_script(session: Session, lines: Iterable[str]) -> bool:
    """Carry out lines until one fails, because later ones may depend on it."""
    for number, line in enumerate(lines, 1):
        if (text := line.partition("#")[0].strip()).lower() in _ENDS:
            break
        if text and not session.run(text):
            tell(f"stopped at line {number}")
            return False
    return True


class Prompt:
    """Only the main thread prints, so the answer to a command comes before the updates that follow
    it. From the constructor on, SIGINT interrupts only a command or a plain line."""

    def __init__(self, session: Session, gateways: Gateways, user: str, symbols: list[str]) -> None:
        self._session, self._gateways, self._user, self._symbols = session, gateways, user, symbols
        self._news: queue.Queue[Callable[[], list[str]]] = queue.Queue(_NEWS_MAX)
        self._may_interrupt = self._was_interrupted = False
        signal.signal(signal.SIGINT, self._on_interrupt)

    def run(self) -> None:
        """Return at `quit` or the end of the input."""
        from replicated_exchange.exchange.console.updates import Updates  # noqa: PLC0415  aiohttp takes long to load

        updates = Updates(
            self._gateways,
            lambda update: self._news.put(partial(self._session.update_lines, update)),
            lambda note: self._news.put(lambda: [f"* {note}"]),
        )
        updates.start()
        with self._line_reader() as read, contextlib.suppress(EOFError):
            updates.has_tried.wait(_SUBSCRIBE_S)
            while True:
                self._run_lines(read())

    def _run_lines(self, text: str) -> None:
        """A paste may have several lines. Like a script, it stops at the first that fails."""
        lines = [line.strip() for line in text.splitlines() if line.strip()]
        self._was_interrupted = False
        for number, line in enumerate(lines, 1):
            if line.lower() in _ENDS:
                raise EOFError
            print(self._take_news(), end="")
            if (not self._run(line) or self._was_interrupted) and number < len(lines):
                tell(f"stopped at line {number} of {len(lines)}; the later lines were not run")
                return

    @contextlib.contextmanager
    def _line_reader(self) -> Iterator[Callable[[], str]]:
        if not sys.stdout.isatty() or os.environ.get("TERM", "").lower() in ("dumb", "unknown"):
            yield self._read_plain
            return
        from replicated_exchange.exchange.console.line_editor import LineEditor  # noqa: PLC0415  slow to load

        def read() -> str:
            if self._was_interrupted:  # the terminal's driver has dropped the later keys
                editor.drop_keys()
            return editor.read()

        editor = LineEditor(self._text, self._words_after, self._take_news, _LOOK_S)
        with contextlib.closing(editor):
            yield read

    def _text(self) -> str:
        unknown = len(self._session.desk.unknown)
        return f"{self._user}{f' ({unknown} unknown)' if unknown else ''}> "

    def _take_news(self) -> str:
        waiting = [self._news.get() for _ in range(self._news.qsize())]
        return "".join(f"{plain(line)}\n" for lines_of in waiting for line in lines_of())

    def _read_plain(self) -> str:
        """Without control sequences. The terminal's driver edits the line."""
        print(self._take_news() + self._text(), end="", flush=True)
        while True:
            try:
                with self._interruptible():
                    if select.select([sys.stdin], [], [], _LOOK_S)[0]:
                        break
            except KeyboardInterrupt:
                print()
                return ""
            if news := self._take_news():
                print(f"\n{news}{self._text()}", end="", flush=True)
        if not (line := os.read(sys.stdin.fileno(), _LINE_BYTES)):
            print()
            raise EOFError
        return line.decode(errors="replace")

    def _run(self, line: str) -> bool:
        known = set(self._session.desk.unknown)
        try:
            with self._interruptible():
                return self._session.run(line)
        except KeyboardInterrupt:
            print()
            for name in self._session.desk.unknown.keys() - known:
                tell(f"OUTCOME UNKNOWN of `{line}` ({name}): interrupted. `check` looks for it")
            return False

    @contextlib.contextmanager
    def _interruptible(self) -> Iterator[None]:
        self._may_interrupt = True
        try:
            yield
        finally:
            self._may_interrupt = False

    def _on_interrupt(self, *_: object) -> None:
        """Raise once, so that a second Ctrl-C cannot cut short the report of the first."""
        self._was_interrupted = True
        if self._may_interrupt:
            self._may_interrupt = False
            raise KeyboardInterrupt

    def _words_after(self, before: list[str]) -> Iterable[str]:
        if not before:
            return (*self._session.commands, "quit")
        if before[0] in language.SIDES and len(before) > 2:
            return language.ORDER_WORDS
        if before[0] == "replace":
            return language.CHANGE_WORDS
        return list(self._session.desk.unknown) if before[0] == "forget" else self._symbols
