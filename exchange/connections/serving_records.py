"""Which of the post-trade process and its spare serves, and whose files a command opens."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import POST_TRADE, Process
from replicated_exchange.exchange.connections.http_client import CONNECT_ERRORS, get_json
from replicated_exchange.exchange.data_files import POST_TRADE_FOLDERS, SERVED_MARK

WAITING_PATH: Final = "/standby"
WAITING_PATHS: Final = ("/waiting", WAITING_PATH)
"""In place of /status, while the process waits. Commands ask the one that every release has."""
_TIMEOUT_S: Final = 1.0


async def first_answer(config: Config, path: str = "/status") -> tuple[Process, Any] | None:
    """The first process that answers with JSON, and that. Only the serving one has /status."""

    async def ask(process: Process) -> tuple[Process, Any]:
        return process, await get_json(process.http, path, _TIMEOUT_S)

    tasks = [asyncio.create_task(ask(each)) for each in config.processes(POST_TRADE)]
    try:
        for each in asyncio.as_completed(tasks):
            with suppress(*CONNECT_ERRORS, ValueError):
                return await each
        return None
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def of_serving(config: Config) -> Config:
    """The configuration whose `records_dir` is that of the process that serves, which may run on
    another machine. If neither serves, it is that of one that follows the log at a waiting site, or
    else of the one that has last served here. This blocks."""
    if config.addresses.posttrade_spare is None:
        return config
    if (found := system.run(first_answer(config))) is not None:
        return replace(config, of_spare=found[0].is_spare)
    both = config.processes(POST_TRADE)
    following = [each for each in both if config.sites.here and system.run(_follows(each))]
    copies = [replace(config, of_spare=each.is_spare) for each in following or both]
    return max(copies, key=lambda each: _recency(each.records_dir))


async def _follows(process: Process) -> bool:
    with suppress(*CONNECT_ERRORS, ValueError):
        return bool(await get_json(process.http, WAITING_PATH, _TIMEOUT_S))
    return False


def serving_process(config: Config) -> Process:
    """The process of `of_serving`. Raises ConfigError if the file has no post-trade process."""
    return config.process(POST_TRADE, is_spare=of_serving(config).of_spare)


def has_records(folder: Path) -> bool:
    return any((folder / name).is_dir() for name in POST_TRADE_FOLDERS)


def _recency(folder: Path) -> tuple[int, bool]:
    with suppress(OSError, ValueError):
        return int((folder / SERVED_MARK).read_bytes().partition(b" ")[0]), True
    return 0, has_records(folder)
