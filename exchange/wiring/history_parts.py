"""Makes the history's parts of the post-trade process."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.marketdata.feed_orders import new_orders
from replicated_exchange.posttrade.consumer import Consumer
from replicated_exchange.posttrade.follower import ConsumerRunner
from replicated_exchange.posttrade.history.recorder import Recorder
from replicated_exchange.posttrade.history.service import HistoryService
from replicated_exchange.posttrade.history.writer import HistoryWriter

_FOLDER = "history"
_PATIENCE_S = 2.0


def history_writer(config: Config, folder: Path | None = None) -> HistoryWriter:
    def new_recorder(state: bytes) -> Recorder:
        return Recorder(config.trading_day.time_zone, ItchFeed(), new_orders(), state)

    keys = config.history
    folder = folder or config.records_dir / _FOLDER
    return HistoryWriter(folder, new_recorder, keys.kept_days, keys.max_bytes)


def history_parts(
    config: Config, process: Process, follow: Callable[[Consumer], ConsumerRunner]
) -> tuple[ConsumerRunner, HistoryService]:
    """The part that records, and the one that makes and serves the files."""
    folder, writer = config.records_dir / _FOLDER, history_writer(config)
    follower = follow(writer)
    reader = Nodes(config, process).reader(patience_s=_PATIENCE_S)
    is_level = partial(_is_level, reader, follower)
    return follower, HistoryService(folder, lambda: writer.calendar, is_level)


async def _is_level(reader: EventReader, follower: ConsumerRunner) -> bool:
    try:
        end = (await reader.extent()).end.number
    except ClientRefused, NoQuorum, Unreachable:
        return False
    await asyncio.tasks.sleep(2 * HistoryWriter.pause_s)
    return follower.cursor is not None and follower.cursor.number >= end
