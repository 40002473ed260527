"""Makes the bridge to Kafka from the configuration."""

from __future__ import annotations

from replicated_exchange.exchange.config.file import Config, same_names
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.oms.events.table import Category
from replicated_exchange.posttrade.bus.bridge import Bridge
from replicated_exchange.posttrade.bus.nodes import Nodes as BusNodes
from replicated_exchange.posttrade.bus.settings import BusSettings
from replicated_exchange.posttrade.fence import Fence
from replicated_exchange.posttrade.restore_confirmation import Takeover

_PATIENCE_S = 5.0


def kafka_bridge(
    config: Config, process: Process, takeover: Takeover, fence: Fence | None
) -> Bridge:
    """The consumer for [kafka]."""
    reader = Nodes(config, process).reader(
        categories=[Category.BUSINESS, Category.MARKET], kinds=Bridge.kinds, patience_s=_PATIENCE_S
    )
    own = BusSettings(**same_names(BusSettings._fields, config.kafka))
    return Bridge(own, BusNodes(reader), takeover=takeover, fence=fence)
