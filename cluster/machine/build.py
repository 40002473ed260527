"""How a process of the exchange starts another one."""

from __future__ import annotations

import sys

from replicated_exchange import native


def run_module(module: str) -> list[str]:
    """The command line that runs a module of this very build in a process of its own.

    A compiled build must not come upon the source in the folder that it happens to be started in.
    """
    return [sys.executable, *(["-P"] if native.IS_COMPILED else []), "-m", module]
