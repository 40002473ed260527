"""How a process of one partition reaches the nodes of all."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.exchange.config import settings
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.exchange_ids import configured_exchange


def connectors(config: Config, process: Process) -> dict[int, Callable[..., ClusterClient]]:
    """By partition: a function that takes the options of ClusterClient, and makes a client with the
    name and the certificate of this process."""
    tls = settings.client_tls(config, process.name)
    return {
        each.partition: partial(
            ClusterClient,
            process.client_id,
            settings.node_addresses(each),
            tls=tls,
            cluster_id=configured_exchange(each),
            trace_one_in=config.trace.one_in,
        )
        for each in config.all_partitions()
    }
