"""A process and its spare as the commands see them. Either of the two may be the one that serves,
so each question about a pair goes to both."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from replicated_exchange.cluster.server.probe import is_listening
from replicated_exchange.cluster.spares import IS_READY, WAITS
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.config.settings import has_https
from replicated_exchange.exchange.config.sites import WAITS_FOR_SITE
from replicated_exchange.exchange.connections.http_client import CONNECT_ERRORS, get_text, readiness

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


async def absent_among(processes: Iterable[Process]) -> set[str]:
    """The names of the optional processes that are scaled down."""
    optional = [each for each in processes if each.is_optional]
    found = await asyncio.gather(*(is_listening(each.http) for each in optional))
    return {each.name for each, listens in zip(optional, found, strict=True) if not listens}


def not_ready(reasons: Reasons) -> dict[str, str]:
    """The processes that neither serve nor are ready to take over."""
    return {name: why for name, why in reasons.items() if why and not why.startswith(IS_READY)}


def is_served(config: Config, process: Process, reasons: Reasons) -> bool:
    """Whether the process or the other one of its pair serves."""
    return any(reasons.get(each.name) == "" for each in pair_of(config, process))


def holds_name(reason: str) -> bool:
    """Whether a process with this reason is the one of its pair that serves, ready or not."""
    return reason != "no answer" and not reason.startswith((WAITS, WAITS_FOR_SITE))


def consent_path(config: Config, process: Process) -> Path:
    """While this empty file exists, a process may take over with a state that may be old."""
    return config.data_dir / "run" / f"{process.name}.take-over"


def consent_text(process: Process) -> str:
    """Ends each reason that an operator can override."""
    return f"run `exchange recovery take-over {process.name}` on its machine"


def doubted_in(metrics: str) -> int:
    """The sessions whose clients would have to reset their numbers if the process with this page of
    metrics took over."""
    found = re.search(r"^exchange_spare_doubted_sessions (\d+)", metrics, re.MULTILINE)
    return int(found[1]) if found else 0


async def doubted_sessions(process: Process) -> int:
    """The same by a request; 0 without an answer."""
    try:
        return doubted_in(await get_text(process.http, "/metrics"))
    except CONNECT_ERRORS:
        return 0
