"""What readers of the records ask the running nodes: whether a store or an archive has their
history, and in which zone its dates are."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import OPERATOR
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.connections.serving_records import of_serving
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.dates import ZoneChanges, changes_at
from replicated_exchange.posttrade.same_history import check_store, if_nodes_answer

if TYPE_CHECKING:
    from replicated_exchange.posttrade.archive.manifest import Manifest


def confirm_store(config: Config, event_seq: int, time_ns: int, process: str = OPERATOR) -> bool:
    """Whether the nodes confirm the end of the store; False if they cannot be asked. Raises
    Unavailable if they contradict it."""
    with suppress(ConfigError):  # this machine has no certificate
        nodes, store = _nodes(config, process), store_location(config)
        return event_seq > 0 and if_nodes_answer(check_store(nodes, store, event_seq, time_ns))
    return False


def confirm_archive(config: Config, location: str, parts: Sequence[Manifest]) -> None:
    """Raises Unavailable if the nodes contradict the archive, and ConfigError."""
    from replicated_exchange.posttrade.archive.source import check_archive  # noqa: PLC0415

    if_nodes_answer(check_archive(_nodes(config, OPERATOR), location, parts))


def zone_changes(config: Config) -> ZoneChanges:
    """As the nodes have them, or else the store. They are empty if neither can be read."""
    with suppress(ClientRefused, NoQuorum, Unreachable, ConfigError):
        return system.run(changes_at(_nodes(config, OPERATOR)))
    from replicated_exchange.posttrade.reports.selection import Store  # noqa: PLC0415
    from replicated_exchange.posttrade.store.connect import read_store  # noqa: PLC0415

    with suppress(Unavailable, OSError), read_store(store_location(of_serving(config))) as database:
        return Store(database).calendar.changes
    return ()


def _nodes(config: Config, process: str) -> EventReader:
    return Nodes(config, process).reader(patience_s=0)
