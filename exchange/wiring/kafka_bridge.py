"""Makes the bridge to Kafka from the configuration."""

from __future__ import annotations

from cluster.reader import EventReader
from exchange.config import settings
from exchange.config.file import Config, same_names
from exchange.config.process_table import Process
from exchange.exchange_ids import configured_exchange
from oms.events.table import Category
from posttrade.bus.bridge import Bridge
from posttrade.bus.nodes import Nodes
from posttrade.bus.settings import BusSettings
from posttrade.fence import Fence
from posttrade.restore_confirmation import Takeover

_PATIENCE_S = 5.0


def kafka_bridge(
    config: Config, process: Process, takeover: Takeover, fence: Fence | None
) -> Bridge:
    """The consumer for [kafka]."""
    reader = EventReader(
        process.client_id,
        settings.node_addresses(config),
        categories=[Category.BUSINESS, Category.MARKET],
        kinds=Bridge.kinds,
        tls=settings.client_tls(config, process.name),
        cluster_id=configured_exchange(config),
        patience_s=_PATIENCE_S,
    )
    own = BusSettings(**same_names(BusSettings._fields, config.kafka))
    return Bridge(own, Nodes(reader), takeover=takeover, fence=fence)
