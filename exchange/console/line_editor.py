"""The input line of the console, by prompt_toolkit: editing, history and completion."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import string
import sys
import termios
import tty
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from prompt_toolkit import PromptSession
from prompt_toolkit.application import get_app
from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document
from prompt_toolkit.input.typeahead import clear_typeahead
from prompt_toolkit.key_binding import KeyBindings, KeyPressEvent
from prompt_toolkit.output import ColorDepth
from prompt_toolkit.output.vt100 import Vt100_Output
from prompt_toolkit.search import stop_search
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
        for digit in string.digits:  # after a stray Esc, it would be a count of repetitions
            keys.add("escape", digit)(_insert)
        self._usual_modes = termios.tcgetattr(sys.stdin)
        self._output = _Output.from_pty(sys.stdout, os.environ.get("TERM"), ColorDepth.from_env())
        self._session: PromptSession[str] = PromptSession(
            prompt,
            completer=self,
            complete_style=CompleteStyle.READLINE_LIKE,
            complete_while_typing=False,
            enable_suspend=True,
            key_bindings=keys,
            output=self._output,
        )

    def close(self) -> None:
        """Restore the terminal, unless it has closed."""
        with contextlib.suppress(termios.error, OSError):
            termios.tcsetattr(sys.stdin, termios.TCSANOW, self._usual_modes)
            Vt100_Output.disable_bracketed_paste(self._output)
            self._output.flush()

    def drop_keys(self) -> None:
        """Forget the keys that were read together with the last Enter."""
        clear_typeahead(self._session.input)

    def read(self) -> str:
        """The next line; "" after Ctrl-C. Raises EOFError. SIGTERM and SIGHUP reach their handlers
        after the terminal is restored, because an exception in the event loop can prevent that."""
        _leave_keys_to_the_editor()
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
            await asyncio.tasks.sleep(self._look_s)

    def get_completions(self, document: Document, _: CompleteEvent) -> Iterator[Completion]:
        *before, typed = document.text_before_cursor.lower().split(" ")
        for word in self._words_after([each for each in before if each]):
            if word.lower().startswith(typed):
                yield Completion(f"{word} ", -len(typed))


class _Output(Vt100_Output):
    def disable_bracketed_paste(self) -> None:
        """The library would do so after each line. A paste would then run without Enter."""


def _leave_keys_to_the_editor() -> None:
    """During a command, the terminal's driver only echoes keys and sends signals. Its own editing
    differs: Ctrl-W leaves `1,` of `1,000`, and Ctrl-D is lost. A shell undoes this after Ctrl-Z."""
    with contextlib.suppress(termios.error):  # the terminal may have closed
        modes = termios.tcgetattr(sys.stdin)
        modes[tty.LFLAG] &= ~(termios.ICANON | termios.IEXTEN)
        termios.tcsetattr(sys.stdin, termios.TCSANOW, modes)


def _drop_line(event: KeyPressEvent) -> None:
    if event.app.layout.is_searching:  # the next line would start in a search that cannot end
        stop_search()
    event.current_buffer.text += " ^C"
    event.app.exit(result="")


def _insert(event: KeyPressEvent) -> None:
    event.current_buffer.insert_text(event.data)
