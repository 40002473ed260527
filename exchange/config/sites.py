"""[sites] of exchange.toml."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from typing import Annotated, Final

from msgspec import Meta

from cluster.settings import SiteRules, Text
from exchange.config.keys import ConfigError, Kind, list_of, matching, toml_text

_EXAMPLE: Final = '["east", "east", "east", "west", "west", "west"]'
_SITES: Final = Kind(
    list_of(matching("[A-Za-z][A-Za-z0-9_-]{0,19}")),
    "a name of up to 20 letters, digits, '-' and '_', in a list",
    _EXAMPLE,
)
_NAMES: Final = Kind(list_of(matching("[A-Za-z0-9_-]+")), "a name, in a list", '["alice", "bob"]')


@dataclass(frozen=True)
class Sites(SiteRules):
    """A second site for [disaster recovery](disaster-recovery.md). All machines need the same
    values, except for `here`."""

    of_nodes: Annotated[tuple[str, ...], _SITES] = ()
    """The site of each node, starting with node 1; []: the exchange has one site. A new exchange
    trades at the site of node 1, and the other nodes observe."""
    here: Annotated[str, Text(20, "east", may_be_empty=True)] = ""
    """The site of the processes that use this file; "" for the witness."""
    reopening_call_s: Annotated[int, Meta(ge=1, le=86_400)] = 10
    """After a disaster, orders are collected for this long, and an auction reopens the market."""
    operators: Annotated[tuple[str, ...], _NAMES] = ()
    """With TLS: the operators whose promotions the witness accepts, besides tls.operator."""

    @property
    def by_node(self) -> dict[int, str]:
        return dict(enumerate(self.of_nodes, 1))

    @property
    def observer_ids(self) -> tuple[int, ...]:
        """The nodes that do not vote in a new exchange because of their site."""
        return tuple(node for node, site in self.by_node.items() if site != self.of_nodes[0])


def check_sites(sites: Sites, node_count: int, cluster_id: str, *, has_witness: bool) -> None:
    """There are two sites or none, and each could hold the voters."""
    if not sites.of_nodes:
        if sites.here or has_witness:
            needs = "sites.here" if sites.here else "addresses.witness"
            raise ConfigError("sites.of_nodes", f"is not set, but {needs} is", _EXAMPLE)
        return
    if len(sites.of_nodes) != node_count:
        problem = f"{len(sites.of_nodes)} names, but addresses.node_raft has {node_count} nodes"
        raise ConfigError("sites.of_nodes", problem, _EXAMPLE)
    sizes = Counter(sites.of_nodes)
    if len(sizes) != 2:
        raise ConfigError("sites.of_nodes", f"it names {len(sizes)} sites, not 2", _EXAMPLE)
    for name, size in sizes.items():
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


WAITS_FOR_SITE = "waits until site "


def waiting_text(sites: Sites) -> str:
    """The answer of /readyz at a process of the site that does not take orders."""
    return f"{WAITS_FOR_SITE}{sites.here} takes orders"
