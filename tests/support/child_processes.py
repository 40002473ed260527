"""The processes that tests start: which tests may start an exchange, and which processes remain."""

from __future__ import annotations

import contextlib
import os
import signal
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from replicated_exchange.exchange.command_line.command_index import with_new_name
from replicated_exchange.harness.deadlines import strict

OWNER = "EXCHANGE_TEST_OWNER"
"""A variable that all descendants of one pytest process inherit, also after their parent's end."""
SERVING_COMMANDS = (
    *("up", "demo", "sim traders", "dev bench"),
    *("run node", "run gateway", "run marketdata", "run posttrade", "run operations"),
)
ENDING_S = 10.0
"""Time for a process to notice that its parent has ended."""


class Leftover(NamedTuple):
    """A process that still runs, and the test that has started it."""

    pid: int
    command: str
    test: str


def starts_an_exchange(arguments: Sequence[object]) -> bool:
    """Whether a command line starts an exchange, or one of its processes."""
    words = [Path(str(argument)).name.removeprefix("replicated_") for argument in arguments]
    if "exchange" in words:
        typed = with_new_name(words[words.index("exchange") + 1 :])
        return any(" ".join(typed[:count]) in SERVING_COMMANDS for count in (1, 2))
    return "node_process.py" in words


def descendants(owner: str) -> list[Leftover]:
    """The other processes in which OWNER has this value. Without /proc the list is empty."""
    found = []
    for folder in Path("/proc").glob("[0-9]*"):
        try:
            variables = (folder / "environ").read_text(errors="replace").split("\0")
            command = (folder / "cmdline").read_text(errors="replace").replace("\0", " ")
        except OSError:
            continue
        environment = dict(each.partition("=")[::2] for each in variables)
        is_tracker = "multiprocessing.resource_tracker" in command  # it ends with this process
        if environment.get(OWNER) == owner and not is_tracker:
            test = environment.get("PYTEST_CURRENT_TEST", "")
            found.append(Leftover(int(folder.name), command.strip(), test))
    return found


def end_leftovers(owner: str, ending_s: float = ENDING_S) -> list[Leftover]:
    """Kill the descendants that do not end by themselves in time, and return them."""
    deadline_s = time.monotonic() + strict(ending_s)
    while (found := descendants(owner)) and time.monotonic() < deadline_s:
        time.sleep(0.05)
    for leftover in found:
        with contextlib.suppress(ProcessLookupError):
            os.kill(leftover.pid, signal.SIGKILL)
    return found
