"""Reads the message logs of the FIX gateways whose folders this machine has."""

from __future__ import annotations

import heapq
from operator import attrgetter
from pathlib import Path

from replicated_exchange.exchange.commands.nodes import concerned
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import DROP_COPY, FIX, FIX_MARKET_DATA
from replicated_exchange.exchange.folders.other_folders import data_folders
from replicated_exchange.gateway.fix.message_log.files import (
    FolderReader,
    LoggedMessage,
    refused_folder,
    session_folder,
)


class MessageReader:
    """The messages of one session at all gateways and spares, with the refused Logons that name it.
    Without a name: all refused connections.

    A gateway writes its log at each tick, so a message appears a moment after it crossed the wire.
    """

    def __init__(self, config: Config, name: str | None) -> None:
        folders = gateway_folders(config)
        self._readers = [FolderReader(refused_folder(each), name) for each in folders]
        if name is not None:
            self._readers += [FolderReader(session_folder(each, name)) for each in folders]

    def poll(self) -> list[LoggedMessage]:
        """All past entries at the first call, and then the new ones, oldest first. Raises
        OSError."""
        found = [reader.poll() for reader in self._readers]
        return list(heapq.merge(*found, key=attrgetter("time_ns")))


def gateway_folders(config: Config) -> list[Path]:
    """Where this machine may have the folder of a FIX gateway of any kind, each once."""
    folders = (
        (folder / gateway.name).resolve()
        for each in concerned(config)
        for gateway in each.processes(FIX, DROP_COPY, FIX_MARKET_DATA)
        for folder in data_folders(each)
    )
    return list(dict.fromkeys(folders))
