"""How a process of the exchange starts another one."""

from __future__ import annotations

import sys


def run_module(module: str) -> list[str]:
    """The command line that runs a module of this very build in a process of its own.

    The current folder stays off its path: it may hold a user's secrets.py, or another checkout.
    """
    return [sys.executable, "-P", "-m", module]
