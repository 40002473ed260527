"""An optional web gateway that has been away for too long starts like a new one.

Its journal would show the orders that ended during the deleted events as canceled, even if they
were filled. A new journal takes those orders from the store.
"""

from __future__ import annotations

import sqlite3
from contextlib import closing, suppress
from typing import Final

from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import disk_steps, system
from replicated_exchange.cluster.storage.database import open_to_read, stored_position
from replicated_exchange.cluster.tools.admin import NoQuorum, Unreachable
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.connections.nodes import Nodes

_PATIENCE_S: Final = 5.0

logger = system.logger(__name__)


async def remove_outdated_journals(config: Config, gateway: Process) -> None:
    """In doubt a journal stays, and the gateway's start reports what is wrong."""
    for nodes in Nodes(config, gateway).partitions().values():
        path = nodes.config.data_dir / gateway.name / "events.db"
        if not (nodes.config.has_store and nodes.config.addresses.posttrade_web and path.exists()):
            continue
        with suppress(sqlite3.Error, OSError, ClientRefused, Unreachable, NoQuorum):
            with closing(open_to_read(path)) as journal:
                last_seq = stored_position(journal).number
            first_seq, _ = await nodes.reader(owners=(), patience_s=_PATIENCE_S).extent()
            if last_seq + 1 < first_seq:
                logger.info("%s starts again: the nodes lack event %d", path, last_seq + 1)
                for suffix in ("", "-wal", "-shm"):
                    disk_steps.remove(path.with_name(path.name + suffix), missing_ok=True)
