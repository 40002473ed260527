"""Makes the client for the notes that a process leaves at the nodes
(cluster/client_port/notes.py)."""

from __future__ import annotations

from replicated_exchange.cluster.client_port.notes import Notes
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.folders.exchange_ids import exchange_of_gateway


def notes_of(config: Config, process: Process, site: str = "", *, is_own: bool = True) -> Notes:
    """The notes of a process at `site`, by default that of the file. Unless they are the caller's
    own, it uses the operator's certificate, and can only list them. Raises ConfigError."""
    site, known = site or config.sites.here, config.cluster.id

    def cluster_id() -> str:
        """A gateway with an empty folder may learn it only from its first welcome."""
        nonlocal known
        known = known or exchange_of_gateway(config, process.name)
        return known

    nodes = Nodes(config, process) if is_own else Nodes(config)
    everywhere, near = nodes.at_site("").addresses, nodes.at_site(site).addresses
    return Notes(process.client_id, site, everywhere, near, nodes.tls, cluster_id)
