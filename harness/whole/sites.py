"""In a seed with sites, six nodes stand at two sites with a witness, and promotion is automatic.

Only the nodes and the witness know that. All other services stand outside both sites, and keep
running when one is lost. So every view shows whether the promotion has lost or repeated anything.
"""

from __future__ import annotations

from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Any, Final
from unittest.mock import patch

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address, WaitForDisk
from replicated_exchange.cluster.sites.member import SiteMember
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.sites import Sites
from replicated_exchange.harness.whole.draw import Draw

LEASE_S: Final = 2
CALL_S: Final = 1
FIRST_SITE: Final = ("node-1", "node-2", "node-3")
SECOND_SITE: Final = ("node-4", "node-5", "node-6")
SETTINGS: Final[dict[str, Any]] = {
    f"addresses.{key}": [f"127.0.0.1:{port + node}" for node in range(1, 7)]
    for key, port in (("node_raft", 7000), ("node_client", 7100), ("node_http", 7200))
} | {"cluster.observers": [4, 5, 6]}
"""Of the file, which the commands and the other services read."""
_SLEEPING_SEEDS: Final = 0.2


def sleeps(draw: Draw) -> bool:
    """Whether leases end with each jump in time, as if all machines slept. That tests that no site
    is promoted for it. In the other seeds the leader and all sessions last through the nights."""
    return draw.chance("sleep").random() < _SLEEPING_SEEDS


def lasting_leases() -> AbstractContextManager[object]:
    """The nodes that start meanwhile measure their leases without the jumps."""
    return patch.object(SiteMember.__init__, "__defaults__", (system.monotonic_ns,))


def with_sites(config: Config) -> Config:
    """The configuration of the nodes and the witness."""
    of_nodes = ("east",) * len(FIRST_SITE) + ("west",) * len(SECOND_SITE)
    witness, http = (Address("127.0.0.1", free_port()) for _ in range(2))
    return replace(
        config,
        sites=Sites(LEASE_S, WaitForDisk.ALWAYS, True, CALL_S, of_nodes),
        cluster=replace(config.cluster, observers=()),
        addresses=replace(config.addresses, witness=witness, witness_http=http),
    )
