"""The input line of the console, by prompt_toolkit: editing, history and completion."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
import termios
import tty
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from prompt_toolkit import PromptSession
from prompt_toolkit.application import get_app
from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document
from prompt_toolkit.key_binding import KeyBindings, KeyPressEvent
from prompt_toolkit.shortcuts import CompleteStyle

_ENDING_SIGNALS: Final = (signal.SIGTERM, signal.SIGHUP)


class LineEditor(Completer):
    """`words_after` gives the words that may follow those of a line. The text of `take_news` is
    fetched every `look_s`, and printed above the line."""

    def __init__(
        self,
        prompt: Callable[[], str],
        words_after: Callable[[list[str]], Iterable[str]],
        take_news: Callable[[], str],
        look_s: float,
    ) -> None:
        self._words_after, self._take_news, self._look_s = words_after, take_news, look_s
        self._signal = 0
        # Otherwise each order would wait for the terminal to report the cursor's position.
        os.environ["PROMPT_TOOLKIT_NO_CPR"] = "1"
        keys = KeyBindings()
        keys.add("c-c")(_drop_line)
        self._session: PromptSession[str] = PromptSession(
            prompt,
            completer=self,
            complete_style=CompleteStyle.READLINE_LIKE,
            complete_while_typing=False,
            enable_suspend=True,
            key_bindings=keys,
        )

    def read(self) -> str:
        """The next line; "" after Ctrl-C. Raises EOFError. SIGTERM and SIGHUP reach their handlers
        after the terminal is restored, because an exception in the event loop can prevent that."""
        handlers = {each: signal.signal(each, self._note) for each in _ENDING_SIGNALS}
        try:
            return self._session.prompt(pre_run=self._start, handle_sigint=False)
        finally:
            for number, handler in handlers.items():
                signal.signal(number, handler)
            if self._signal:
                signal.raise_signal(self._signal)

    def _note(self, number: int, _: object) -> None:
        self._signal = number

    def _start(self) -> None:
        self._session.app.create_background_task(self._show_news())

    async def _show_news(self) -> None:
        """The terminal stays raw. Within the library's `in_terminal`, its driver would swallow a
        Backspace or a Ctrl-C, and Enter would then send an order that the user had corrected."""
        app = self._session.app
        while not app.is_done:
            if self._signal:
                app.exit(result="")
            # Another application runs while a long list of completions is paged.
            elif get_app() is app and (news := self._take_news()):
                app.renderer.erase()
                print(news, end="", flush=True)
                app.invalidate()
            await asyncio.sleep(self._look_s)

    def get_completions(self, document: Document, _: CompleteEvent) -> Iterator[Completion]:
        *before, typed = document.text_before_cursor.lower().split(" ")
        for word in self._words_after([each for each in before if each]):
            if word.lower().startswith(typed):
                yield Completion(f"{word} ", -len(typed))


@contextlib.contextmanager
def keeping_ctrl_d() -> Iterator[None]:
    """Let a Ctrl-D that is typed during a command reach the next line. The terminal's driver would
    turn it into a mark, which is lost when the editor takes over."""
    usual, changed = termios.tcgetattr(sys.stdin), termios.tcgetattr(sys.stdin)
    changed[tty.CC][termios.VEOF] = os.fpathconf(sys.stdin.fileno(), "PC_VDISABLE")
    termios.tcsetattr(sys.stdin, termios.TCSANOW, changed)
    try:
        yield
    finally:
        with contextlib.suppress(termios.error):  # the terminal may have closed
            termios.tcsetattr(sys.stdin, termios.TCSANOW, usual)


def _drop_line(event: KeyPressEvent) -> None:
    event.current_buffer.text += " ^C"
    event.app.exit(result="")
