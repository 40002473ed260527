"""The archive at a stop of the exchange.

The post-trade process flushes it when it gets SIGTERM. That covers Ctrl-C, `exchange down`,
containers and systemd alike, as long as the nodes stop after it.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Final

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.retention.client import NodeFailure
from replicated_exchange.exchange.config.archive import FLUSH_S
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import NODE, Process
from replicated_exchange.exchange.connections.http_client import node_statuses
from replicated_exchange.exchange.records.archive_location import (
    FEW_ATTEMPTS,
    archive_client,
    open_archive,
)
from replicated_exchange.exchange.records.posttrade_status import post_trade_status
from replicated_exchange.posttrade.consumer import Unavailable

_LEADER_S: Final = 2.0
_POLL_S: Final = 0.1


async def flush_briefly(config: Config, process: Process | None = None) -> str:
    """Let the archive take the present events. Returns the reason if it cannot, and else ""."""
    if not config.archive.is_configured:
        return ""
    nodes, cause = archive_client(config, process), "no leader answers"
    with suppress(TimeoutError, NodeFailure, ClientRefused, NoQuorum, Unreachable):
        wanted = (await asyncio.wait_for(nodes.extent(), _LEADER_S)).end.number
        cause = f"it has not taken event {wanted} within {FLUSH_S:.0f} s"
        async with asyncio.timeout(FLUSH_S):
            while await nodes.flush(wanted) < wanted:
                status = await post_trade_status(config, wanted)
                if (archiver := status["parts"].get("archive")) and archiver["problem"]:
                    return archiver["problem"]
                await asyncio.tasks.sleep(_POLL_S)
        return ""
    return cause


async def last_event(config: Config) -> int:
    """That of the running nodes; 0 if none answers, or if the other site writes the archive."""
    found = await node_statuses({each.number: each.http for each in config.processes(NODE)})
    here = config.sites.here
    active = (each for each in found.values() if not here or each.get("active_site") == here)
    return max((each.get("event_seq", 0) for each in active), default=0)


def shortfall(config: Config, event_seq: int) -> str:
    """A sentence unless the archive reaches this event."""
    without_key = replace(config, archive=replace(config.archive, key=None))  # manifests are plain
    try:
        archive = open_archive(without_key, attempts=FEW_ATTEMPTS)
        assert archive is not None, "the caller has an archive"
        end = archive.segment(numbers[-1]).last_event if (numbers := archive.numbers()) else 0
    except (Unavailable, OSError, ConfigError) as error:
        return f"the archive may lack the last events, and cannot be read ({error})"
    if end >= event_seq:
        return ""
    return f"the archive could not be flushed, and ends at event {end} of {event_seq}"
