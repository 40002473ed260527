"""The internal errors of all processes (cluster/server/bugs.py), for `exchange status`."""

from __future__ import annotations

import asyncio
import re
from datetime import UTC, datetime
from typing import Final, TypedDict

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server import bugs
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import NODE, Process
from replicated_exchange.exchange.config.settings import has_https
from replicated_exchange.exchange.connections.http_client import metrics_of
from replicated_exchange.exchange.terminal.output import WarningLine, counted

_TIMEOUT_S: Final = 1.0
_WARNING_S: Final = 24 * 3600


class InternalErrors(TypedDict):
    process: str
    count: int
    last_s: int
    """The time of the latest one, in seconds since 1970."""


async def internal_errors(config: Config) -> list[InternalErrors]:
    """A row for each process that has had any since its start. A bug in a command stops a node, so
    the nodes are not asked."""

    async def ask(process: Process) -> InternalErrors:
        page = await metrics_of(process.http, _TIMEOUT_S, has_https=has_https(config, process))
        count, last_s = (
            int(found[1]) if (found := re.search(rf"^{name} (\d+)$", page, re.MULTILINE)) else 0
            for name in (bugs.COUNT_METRIC, bugs.TIME_METRIC)
        )
        return {"process": process.name, "count": count, "last_s": last_s}

    asked = (ask(each) for each in config.processes() if each.kind is not NODE)
    return [row for row in await asyncio.gather(*asked) if row["count"]]


def bug_warnings(rows: list[InternalErrors]) -> list[str]:
    """A line for each process that has had one within a day."""
    return [
        WarningLine(
            f"{row['process']} has had {counted(row['count'], 'internal error')}, the latest "
            f"at {datetime.fromtimestamp(row['last_s'], UTC):%Y-%m-%d %H:%M:%S} UTC. Its log "
            f"says what was affected: see {bugs.RUNBOOK}"
        )
        for row in rows
        if system.time() - row["last_s"] < _WARNING_S
    ]
