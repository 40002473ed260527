"""[sites] of exchange.toml."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from typing import Annotated, Final

from replicated_exchange.cluster.settings import Address, SiteRules, Text
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.keys import Kind, list_of, matching, toml_text

_EXAMPLE: Final = '["east", "east", "east", "west", "west", "west"]'
_SITES: Final = Kind(
    list_of(matching("[A-Za-z][A-Za-z0-9_-]{0,19}")),
    "a name of up to 20 letters, digits, '-' and '_', in a list",
    _EXAMPLE,
)
_NAMES: Final = Kind(list_of(matching("[A-Za-z0-9_-]+")), "a name, in a list", '["alice", "bob"]')


@dataclass(frozen=True)
class Sites(SiteRules):
    """A second site for [disaster recovery](../operate/disaster-recovery.md). All machines need the
    same values, except for `here`."""

    of_nodes: Annotated[tuple[str, ...], _SITES] = ()
    """The site of each node, starting with node 1; []: the exchange has one site. A new exchange
    trades at the site of node 1. The site that is named next waits, and a third one only reads."""
    here: Annotated[str, Text(20, "east", may_be_empty=True)] = ""
    """The site of the processes that use this file; "" for the witness."""
    operators: Annotated[tuple[str, ...], _NAMES] = ()
    """With TLS: the operators whose promotions the witness accepts, besides tls.operator."""

    @property
    def by_node(self) -> dict[int, str]:
        return dict(enumerate(self.of_nodes, 1))

    @property
    def observer_ids(self) -> tuple[int, ...]:
        """The nodes that do not vote in a new exchange because of their site."""
        return tuple(node for node, site in self.by_node.items() if site != self.of_nodes[0])


def check_sites(sites: Sites, node_count: int, cluster_id: str, witness: Address | None) -> None:
    """There are no sites, or two that could each hold the voters, and perhaps a third."""
    if lacked := sites.safety(witness).lacks:
        problem = f"is true, but needs {lacked}. Otherwise a promotion could lose orders"
        raise ConfigError("sites.automatic_promotion", problem, "false")
    if not sites.of_nodes:
        if sites.here or witness:
            needs = "sites.here" if sites.here else "addresses.witness"
            raise ConfigError("sites.of_nodes", f"is not set, but {needs} is", _EXAMPLE)
        return
    if len(sites.of_nodes) != node_count:
        problem = f"{len(sites.of_nodes)} names, but addresses.node_raft has {node_count} nodes"
        raise ConfigError("sites.of_nodes", problem, _EXAMPLE)
    sizes = Counter(sites.of_nodes)
    if len(sizes) not in (2, 3):
        raise ConfigError("sites.of_nodes", f"it names {len(sizes)} sites, not 2 or 3", _EXAMPLE)
    for name, size in [*sizes.items()][:2]:
        if size not in (3, 5):
            raise ConfigError(
                "sites.of_nodes", f"site {name} has {size} nodes, not 3 or 5", _EXAMPLE
            )
    if sites.here and sites.here not in sizes:
        problem = f"{sites.here!r} is not {' or '.join(sizes)}"
        raise ConfigError("sites.here", problem, toml_text(sites.of_nodes[0]))
    if not cluster_id:
        problem = "is not set, but both sites and the witness need the id of their exchange"
        raise ConfigError("cluster.id", problem, "the id that `exchange status` shows")


def check_here(sites: Sites) -> None:
    """Raise ConfigError if there are two sites, and the file is for neither."""
    if sites.of_nodes and not sites.here:
        problem = "is not set, so this file is only for the witness"
        raise ConfigError("sites.here", problem, toml_text(sites.of_nodes[0]))
