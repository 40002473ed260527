"""The damaged databases of all processes but the nodes, and the archive, for `exchange status`."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from replicated_exchange.cluster.storage.damage import noted_damage
from replicated_exchange.cluster.storage.database import MISSING, damage_of, mark_damaged
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import POST_TRADE, Process
from replicated_exchange.exchange.connections.http_client import CONNECT_ERRORS, get_json
from replicated_exchange.exchange.connections.serving_records import WAITING_PATH
from replicated_exchange.exchange.data_files import DATABASE_DAMAGE, files_of
from replicated_exchange.exchange.status.archive_damage import archive_warnings
from replicated_exchange.exchange.status.missing_databases import note_missing_databases
from replicated_exchange.exchange.terminal.output import WarningLine

_TIMEOUT_S: Final = 1.0


async def damage_warnings(config: Config) -> list[str]:
    """A line for each note on this machine, whose process may be down, and for each one that a
    post-trade process reports. A database that is missing gets its note here."""
    asked = (_reported(each) for each in config.processes(POST_TRADE))
    sentences = [each for found in await asyncio.gather(*asked) for each in found]
    with suppress(OSError):  # the data folder may be that of another user
        for path in note_missing_databases(config):
            if damage_of(path) is None:  # its folder is gone too, or cannot be written
                sentences.append(str(mark_damaged(path, MISSING)))
        for folder in sorted({each.parent for each in files_of(DATABASE_DAMAGE, config.data_dir)}):
            notes = noted_damage(RealDisk(), folder).values()
            sentences += (f"{folder}: {each.sentence()}" for each in notes)
    sentences += archive_warnings(config)
    return [WarningLine(each) for each in dict.fromkeys(sentences)]


async def _reported(process: Process) -> list[str]:
    for path in ("/status", WAITING_PATH):
        with suppress(*CONNECT_ERRORS, ValueError, KeyError):
            parts = (await get_json(process.http, path, _TIMEOUT_S / 2))["parts"]
            return [each for part in parts.values() for each in part.get("damage", ())]
    return []
