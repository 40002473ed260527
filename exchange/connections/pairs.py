"""A process and its spare as the commands see them. Either of the two may be the one that serves,
so each question about a pair goes to both."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.server.probe import is_listening
from replicated_exchange.cluster.server.readiness import SILENT, ProcessState, Readiness
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.config.settings import has_https
from replicated_exchange.exchange.connections.http_client import CONNECT_ERRORS, get_text, readiness

Reasons = Mapping[str, Readiness]
"""For each process by its name, whether it serves, and otherwise why not."""
_STARTING: Final = Readiness(ProcessState.NOT_READY, "it is starting")


def pair_of(config: Config, process: Process) -> list[Process]:
    """The first process and its spare; only the process itself if it has no spare."""
    if (spare := config.spare_of(process)) is None:
        return [process]
    return [config.places(process.kind)[process.number - 1], spare]


async def reasons_of(
    config: Config,
    processes: Iterable[Process],
    has_started: Callable[[str], bool] = lambda name: True,
) -> dict[str, Readiness]:
    """Ask /readyz of each process. One serves only if it also `has_started`, because until then
    another exchange might answer at its address. A process that waits has no such mark."""

    async def ask(process: Process) -> tuple[str, Readiness]:
        is_up = has_started(process.name)
        if is_up or config.spare_of(process):
            answer = await readiness(process.http, has_https=has_https(config, process))
            if is_up or not answer.serves:
                return process.name, answer
        return process.name, _STARTING

    return dict(await asyncio.gather(*map(ask, processes)))


async def absent_among(processes: Iterable[Process]) -> set[str]:
    """The names of the optional processes that are scaled down."""
    optional = [each for each in processes if each.is_optional]
    found = await asyncio.gather(*(is_listening(each.http) for each in optional))
    return {each.name for each, listens in zip(optional, found, strict=True) if not listens}


def not_ready(reasons: Reasons) -> dict[str, str]:
    """The processes that neither serve nor are ready to take over, each with its reason."""
    return {name: each.reason for name, each in reasons.items() if not each.is_well}


def is_served(config: Config, process: Process, reasons: Reasons) -> bool:
    """Whether the process or the other one of its pair serves."""
    return any(reasons.get(each.name, SILENT).serves for each in pair_of(config, process))


def consent_path(config: Config, process: Process) -> Path:
    """While this empty file exists, a process may take over with a state that may be old."""
    return config.data_dir / "run" / f"{process.name}.take-over"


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
