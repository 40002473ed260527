"""How far the records and the signers are behind, for `exchange status`.

A consumer that is slow or stuck does not see the end of the log, so the nodes give both figures.
`behind_s` is the age of the oldest event that it lacks, which is 0 on an idle exchange. It is None
if the node cannot say: it has deleted that event, is of release 0.4, or needs a certificate.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final, TypedDict

from replicated_exchange.cluster.tools import admin
from replicated_exchange.cluster.tools.consumer_lags import events_after, position_of
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.terminal.output import WarningLine, counted
from replicated_exchange.posttrade.status import PartStatus

if TYPE_CHECKING:
    from replicated_exchange.cluster.node_status import NodeStatus

LATE_S: Final = 60.0
"""As for the alert ExchangeReaderLags."""
_TIMEOUT_S: Final = 1.0
_RUNBOOK: Final = "see 'A reader is stopped or behind' in docs/operate/runbooks-records.md"


class Lag(TypedDict):
    behind: int
    behind_s: float | None


class SignerLag(TypedDict):
    """`behind` is None until the node knows the position of its signer."""

    node_id: int
    behind: int | None
    behind_s: float | None


async def _ask(config: Config, node_id: int, *request: int | str) -> Any:
    """None if the node cannot answer."""
    nodes = Nodes(config)
    try:
        asked = nodes.addresses[node_id], "node", request
        return await admin.query(*asked, timeout_s=_TIMEOUT_S, node_id=node_id, tls=nodes.tls)
    except admin.Unreachable, ConfigError, KeyError, ValueError:
        return None


async def _lag(config: Config, node: NodeStatus, position: int) -> Lag:
    behind = events_after(position, node)
    if not behind:
        return {"behind": 0, "behind_s": 0.0}
    age_ns = await _ask(config, node["node_id"], "age", position)
    return {"behind": behind, "behind_s": None if age_ns is None else round(age_ns / 1e9, 1)}


async def add_lags(config: Config, node: NodeStatus, parts: dict[str, PartStatus]) -> None:
    """Measure the parts of the post-trade process against a node. It is asked again, because
    under load the parts have passed the last event of an earlier status."""
    fresh: NodeStatus | None = await _ask(config, node["node_id"], "status")
    node = node | fresh if fresh else node

    async def add(name: str, part: PartStatus) -> None:
        part["behind_s"] = None
        if (position := position_of(name, part)) is None:
            return
        if part.get("is_starting"):  # a script must not take it for up to date
            part["behind"] = events_after(position, node)
        else:
            lag = await _lag(config, node, position)
            part["behind"] = lag["behind"]
            part["behind_s"] = lag["behind_s"]

    await asyncio.gather(*(add(name, part) for name, part in parts.items() if "behind" in part))


async def signer_lags(config: Config, nodes: Sequence[NodeStatus]) -> list[SignerLag]:
    """The events of each node that its signer has yet to hash."""

    async def of(node: NodeStatus) -> SignerLag:
        position = max(node.get("hashed_event_seq", 0), node["signed_event_seq"])
        # A node learns the position when it first gives its signer work.
        is_known = position or node["uptime_s"] > config.audit.checkpoint_s + LATE_S
        if not is_known:
            return {"node_id": node["node_id"], "behind": None, "behind_s": None}
        lag = await _lag(config, node, position)
        return {"node_id": node["node_id"], "behind": lag["behind"], "behind_s": lag["behind_s"]}

    return await asyncio.gather(*(of(node) for node in nodes if "signed_event_seq" in node))


def lag_text(lag: PartStatus | SignerLag) -> str:
    seconds = f" and {lag['behind_s']:,.1f} s" if lag.get("behind_s") else ""
    return f"{counted(lag['behind'] or 0, 'event')}{seconds} behind"


def _is_late(lag: PartStatus | SignerLag, uptime_s: float, limit_s: float) -> bool:
    """The time during which the exchange was stopped does not count."""
    return min(lag.get("behind_s") or 0, uptime_s) > limit_s


def late_parts(parts: dict[str, PartStatus], uptime_s: float) -> list[str]:
    """Warnings. The nodes have their own for the archive."""
    return [
        WarningLine(f"{name} is {lag_text(part)}: {_RUNBOOK}")
        for name, part in parts.items()
        if name != "archive" and not part["problem"] and _is_late(part, uptime_s, LATE_S)
    ]


def signer_lines(
    lags: Sequence[SignerLag], nodes: Sequence[NodeStatus], checkpoint_s: int
) -> list[str]:
    """One line for the slowest signer, and warnings. A few events wait for the next checkpoint."""
    if not (known := [each for each in lags if each["behind"] is not None]):
        return ["signers: before their first checkpoint"] if lags else []
    slowest = max(known, key=lambda each: each["behind"] or 0)
    uptimes_s = {one["node_id"]: one["uptime_s"] for one in nodes if "signer_warning" not in one}
    return [f"signers: {lag_text(slowest)}; they sign every {checkpoint_s} s"] + [
        WarningLine(
            f"the signer of node {each['node_id']} is {lag_text(each)}: check the log of that "
            "node, and the load of its machine"
        )
        for each in known
        if _is_late(each, uptimes_s.get(each["node_id"], 0), checkpoint_s + LATE_S)
    ]
