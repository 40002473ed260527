"""The counters of `exchange dev bench guard` inside the processes of an exchange.

The guard copies this file to their PYTHONPATH as sitecustomize.py, so it also runs in another
installation. The first SIGNAL starts the counters and the second stops them. After each, the
process writes a file beside this one.
"""

from __future__ import annotations

import cProfile
import json
import os
import signal
import sys
from contextlib import suppress
from pathlib import Path
from types import CodeType
from typing import Any, Final

SIGNAL: Final = signal.SIGVTALRM
"""The exchange has no use for it."""


def answer_path(folder: Path, pid: int, signals: int) -> Path:
    """The file of a process after so many signals."""
    return folder / f"{pid}-{signals}.json"


def calls_of(profile: cProfile.Profile) -> dict[str, int]:
    """The number of calls from each function to each other one, built-in functions included."""
    calls: dict[str, int] = {}
    entries: list[Any] = profile.getstats()
    for caller in entries:
        for called in caller.calls or ():
            pair = f"{_name(caller.code)} calls {_name(called.code)}"
            calls[pair] = calls.get(pair, 0) + called.callcount
    return calls


def _name(code: CodeType | str) -> str:
    return code if isinstance(code, str) else f"{Path(code.co_filename).name}:{code.co_qualname}"


class _Counters:
    def __init__(self) -> None:
        self._profile = cProfile.Profile()
        self._signals = 0
        self._most_waiting: int | None = None

    def watch_waiting(self) -> None:
        """Look at the waiting commands after each log entry."""
        from replicated_exchange.oms.state_machine import ExchangeStateMachine  # noqa: PLC0415  only in a node

        apply_packed = ExchangeStateMachine.apply_packed

        def watched(machine: ExchangeStateMachine, *arguments: Any) -> None:
            apply_packed(machine, *arguments)
            with suppress(AttributeError):  # an older program, whose count stays None
                self._most_waiting = max(self._most_waiting or 0, machine.state.waiting.count)

        setattr(ExchangeStateMachine, "apply_packed", watched)  # noqa: B010

    def on_signal(self, *_: object) -> None:
        self._profile.disable()
        self._signals += 1
        path = answer_path(Path(__file__).parent, os.getpid(), self._signals)
        counts = {"most_waiting": self._most_waiting, "calls": calls_of(self._profile)}
        path.with_suffix(".new").write_text(json.dumps(counts))
        path.with_suffix(".new").rename(path)
        if self._signals == 1:
            self._most_waiting = None
            self._profile.enable()


if __name__ == "sitecustomize":
    _counters = _Counters()
    signal.signal(SIGNAL, _counters.on_signal)
    if "node" in sys.orig_argv:
        _counters.watch_waiting()
