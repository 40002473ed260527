"""How a process of one partition reaches the nodes of all."""

from __future__ import annotations

from collections.abc import Callable

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.connections.nodes import Nodes


def connectors(config: Config, process: Process) -> dict[int, Callable[..., ClusterClient]]:
    """By partition: a function that takes the options of ClusterClient, and makes a client with the
    name and the certificate of this process."""
    partitions = Nodes(config, process).partitions().items()
    return {n: nodes.connector(trace_one_in=config.trace.one_in) for n, nodes in partitions}
