"""Applies [tuning] to a process: its cores, and huge pages for its heap."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from typing import Final

from replicated_exchange.cluster.machine.cores import pin
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.config.tuning import Tuning, ranges_text

_TUNABLES: Final = "GLIBC_TUNABLES"
_HUGE_PAGES: Final = "glibc.malloc.hugetlb"
_STARTED_AGAIN: Final = "EXCHANGE_STARTED_AGAIN"
"""Prevents a loop where glibc removes its variable, as it does for a program with capabilities."""


def environment_of(tuning: Tuning, process: Process) -> dict[str, str]:
    """The environment in which a process starts. glibc reads the setting for huge pages only when a
    program starts. An operator's own value of that setting takes precedence."""
    environment = dict(os.environ)
    if tuning.wants_huge_pages(process) and not _decides_huge_pages(environment):
        others = environment.get(_TUNABLES, "").split(":")
        environment[_TUNABLES] = ":".join(filter(None, [*others, f"{_HUGE_PAGES}=1"]))
    return environment


def _decides_huge_pages(environment: Mapping[str, str]) -> bool:
    return f"{_HUGE_PAGES}=" in environment.get(_TUNABLES, "")


def use_huge_pages(tuning: Tuning, process: Process) -> None:
    """Replace this program by itself, with the same pid, if the file asks for huge pages and it was
    started without them."""
    is_due = tuning.names_for_huge_pages(process) and not _decides_huge_pages(os.environ)
    if is_due and _STARTED_AGAIN not in os.environ:
        environment = environment_of(tuning, process) | {_STARTED_AGAIN: "1"}
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], environment)


def use_cores(tuning: Tuning, process: Process) -> None:
    """Pin this process. Raises ConfigError if the machine does not give it all of its cores."""
    if not (tuning.cores or tuning.other_cores):
        return
    shared = tuning.shared_cores(os.sched_getaffinity(0))
    own = tuning.own_cores(process)
    allowed = allowed_cores()
    for key, cores in (("cores", own), ("other_cores", shared)):
        if missing := cores - allowed:
            problem = (
                f"{process.name} cannot use core {ranges_text(missing)}: this machine and its "
                f"cpuset allow {ranges_text(allowed)}"
            )
            entry = f'["{process.name}={max(allowed)}"]' if key == "cores" else f'"{min(allowed)}"'
            raise ConfigError(f"tuning.{key}", problem, entry)
    pin(own or shared, shared)


def allowed_cores() -> frozenset[int]:
    """The cores to which this process could pin itself. Isolated cores are among them, although no
    process starts there. The kernel reveals them only by reducing a request for all cores."""
    before = os.sched_getaffinity(0)
    try:
        os.sched_setaffinity(0, {*range(os.sysconf("SC_NPROCESSORS_CONF")), *before})
        return frozenset(os.sched_getaffinity(0))
    finally:
        os.sched_setaffinity(0, before)
