"""The deadlines of the harness and the tests. None of them may measure the machine."""

from __future__ import annotations

import asyncio
import os
from typing import Final

VARIABLE: Final = "EXCHANGE_DEADLINE_FACTOR"
FACTOR_MAX: Final = 1_000
PATIENCE_S: Final = 150.0


def read_factor(text: str) -> float:
    """Return the factor that the variable's value means; 1 if it is empty. Raises ValueError."""
    try:
        factor = float(text or 1)
    except ValueError:
        factor = 0.0
    if not 1 <= factor <= FACTOR_MAX:
        raise ValueError(
            f"{VARIABLE} is {text!r}; set it to a number from 1 to {FACTOR_MAX}, such as 3"
        )
    return factor


def scaled(deadline_s: float) -> float:
    """Return how long to wait for something that must happen, and that takes at most `deadline_s`
    on an idle machine. That is always minutes, because only a failure waits to the end."""
    return strict(max(deadline_s, PATIENCE_S))


def on_this_loop(deadline_s: float) -> float:
    """The same for the running loop. Virtual time is alike on all machines, so it stays strict."""
    is_virtual = getattr(asyncio.get_running_loop(), "clock", None) is not None
    return strict(deadline_s) if is_virtual else scaled(deadline_s)


def strict(deadline_s: float) -> float:
    """Return a time that is itself the check, or that a passing test waits to the end."""
    return deadline_s * read_factor(os.environ.get(VARIABLE, ""))
