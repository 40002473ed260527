"""A process and its spare as the commands see them. Either of the two may be the one that serves,
so each question about a pair goes to both."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping

from cluster.spares import IS_READY
from exchange.config.file import Config
from exchange.config.process_table import Process
from exchange.config.settings import has_https
from exchange.http_client import readiness

Reasons = Mapping[str, str]
"""For each process by its name, the reason why it does not serve; "" if it serves."""


def pair_of(config: Config, process: Process) -> list[Process]:
    """The first process and its spare; only the process itself if it has no spare."""
    if (spare := config.spare_of(process)) is None:
        return [process]
    return [config.places(process.kind)[process.number - 1], spare]


async def reasons_of(
    config: Config,
    processes: Iterable[Process],
    has_started: Callable[[str], bool] = lambda name: True,
) -> dict[str, str]:
    """Ask /readyz of each process. One serves only if it also `has_started`, because until then
    another exchange might answer at its address. A process that waits has no such mark."""

    async def ask(process: Process) -> tuple[str, str]:
        name, reason = process.name, ""
        if (is_up := has_started(name)) or config.spare_of(process):
            reason = await readiness(process.http, has_https=has_https(config, process))
        return name, reason or ("" if is_up else "it is starting")

    return dict(await asyncio.gather(*map(ask, processes)))


def not_ready(reasons: Reasons) -> dict[str, str]:
    """The processes that neither serve nor are ready to take over."""
    return {name: why for name, why in reasons.items() if why and not why.startswith(IS_READY)}


def is_served(config: Config, process: Process, reasons: Reasons) -> bool:
    """Whether the process or the other one of its pair serves."""
    return any(reasons.get(each.name) == "" for each in pair_of(config, process))
