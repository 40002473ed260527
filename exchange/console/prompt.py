"""Reads lines from a terminal or a pipe, and prints order updates between them."""

from __future__ import annotations

import contextlib
import os
import sys
import threading
from collections.abc import Iterable
from typing import Any, Final

from cluster.server.plain_text import plain
from exchange.console import language
from exchange.console.gateways import Gateways
from exchange.console.interrupts import BINDING, DROPPED, Interrupts, ctrl_c_as_key
from exchange.console.session import Session
from exchange.output import tell

_ENDS: Final = ("quit", "exit")
_SUBSCRIBE_S: Final = 5.0
_CLEAR_LINE: Final = "\r\x1b[K"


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
    """Line editing, history and completion by readline, where Python has it."""

    def __init__(self, session: Session, gateways: Gateways, user: str, symbols: list[str]) -> None:
        self._session, self._gateways, self._user, self._symbols = session, gateways, user, symbols
        self._turn = threading.Lock()
        """Held while a command runs, so that its answer comes before the updates that follow."""
        self._readline: Any = None
        self._is_typing = False
        """Whether the prompt is on the screen."""
        self._interrupts = Interrupts()
        self._has_ctrl_c_key = False

    @property
    def _text(self) -> str:
        unknown = len(self._session.desk.unknown)
        return f"{self._user}{f' ({unknown} unknown)' if unknown else ''}> "

    def run(self) -> None:
        """Return at `quit` or the end of the input. No update is printed afterwards."""
        from exchange.console.updates import Updates  # noqa: PLC0415  aiohttp takes long to load

        self._set_up_readline()
        updates = Updates(self._gateways, self._on_update, self._on_note)
        updates.start()
        updates.has_tried.wait(_SUBSCRIBE_S)
        try:
            while self._next_line():
                pass
        finally:
            self._turn.acquire()

    def _next_line(self) -> bool:
        try:
            line = self._read().strip()
            if line and line.lower() not in _ENDS:
                with self._turn:
                    self._run(line)
        except EOFError:
            print()
            return False
        except KeyboardInterrupt:
            print()
            return True
        return line.lower() not in _ENDS

    def _read(self) -> str:
        try:
            if self._readline is None:
                self._is_typing = True
            keys = ctrl_c_as_key() if self._has_ctrl_c_key else contextlib.nullcontext()
            with keys, self._interrupts.allowed():
                line = input(self._text)
        finally:
            self._is_typing = False
        if not self._has_ctrl_c_key or DROPPED not in line:
            return line
        last = self._readline.get_current_history_length()
        if self._readline.get_history_item(last) == line:
            self._readline.remove_history_item(last - 1)
        return ""

    def _started(self) -> None:
        self._is_typing = True

    def _run(self, line: str) -> None:
        known = set(self._session.desk.unknown)
        try:
            with self._interrupts.allowed():
                self._session.run(line)
        except KeyboardInterrupt:
            print()
            for name in self._session.desk.unknown.keys() - known:
                tell(f"OUTCOME UNKNOWN of `{line}` ({name}): interrupted. `check` looks for it")

    def _on_update(self, update: dict[str, Any]) -> None:
        with self._turn:
            self._print_above(self._session.update_lines(update))

    def _on_note(self, text: str) -> None:
        with self._turn:
            self._print_above([f"* {text}"])

    def _print_above(self, lines: list[str]) -> None:
        """Replace the prompt by the lines, and write it again with what has been typed."""
        if not lines:
            return
        text = _CLEAR_LINE + "".join(f"{plain(line)}\n" for line in lines)
        if self._is_typing:
            text += self._text + (self._readline.get_line_buffer() if self._readline else "")
        os.write(sys.stdout.fileno(), text.encode(errors="replace"))

    def _set_up_readline(self) -> None:
        try:
            import readline  # noqa: PLC0415  importing it changes `input`
        except ImportError:
            return
        self._readline = readline
        readline.set_startup_hook(self._started)
        readline.set_completer(self._complete)
        readline.set_completer_delims(" ")
        is_libedit = "libedit" in (readline.__doc__ or "")
        readline.parse_and_bind("bind ^I rl_complete" if is_libedit else "tab: complete")
        if not is_libedit and sys.stdout.isatty():  # otherwise `input` does not use readline
            readline.parse_and_bind(BINDING)
            self._has_ctrl_c_key = True

    def _complete(self, typed: str, place: int) -> str | None:
        before = self._readline.get_line_buffer()[: self._readline.get_begidx()].lower().split()
        words: Iterable[str] = self._symbols
        if not before:
            words = (*self._session.commands, "quit")
        elif before[0] in language.SIDES and len(before) > 2:
            words = language.ORDER_WORDS
        elif before[0] == "replace":
            words = language.CHANGE_WORDS
        elif before[0] == "forget":
            words = list(self._session.desk.unknown)
        found = [f"{word} " for word in words if word.lower().startswith(typed.lower())]
        return found[place] if place < len(found) else None
