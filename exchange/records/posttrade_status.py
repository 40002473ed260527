"""The post-trade process in `exchange status`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, TypedDict

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.server.readiness import site_text
from replicated_exchange.cluster.tools.consumer_lags import OF_PARTITION
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.connections.http_client import readiness
from replicated_exchange.exchange.connections.serving_records import WAITING_PATH, first_answer
from replicated_exchange.exchange.records.lags import lag_text
from replicated_exchange.exchange.terminal.output import WarningLine
from replicated_exchange.posttrade.status import PartStatus

if TYPE_CHECKING:
    from replicated_exchange.cluster.node_status import NodeStatus

_TIMEOUT_S = 1.0


class PostTradeStatus(TypedDict):
    """`http` is the address of the process. It has no `parts` unless it is `reachable`."""

    reachable: bool
    http: str
    parts: dict[str, PartStatus]


async def post_trade_status(
    config: Config,
    last_event_seq: int,
    gaps: Sequence[Sequence[int]] = (),
    *,
    waits: bool = False,
) -> PostTradeStatus:
    """The /status of the process that serves. A part that waits reads no events and so does not
    know its lag, which is then taken from `last_event_seq`, the last event of the nodes, and their
    `gaps`. The same holds for each part at a site that `waits`, whose nodes may be behind."""
    found = await first_answer(config, WAITING_PATH if waits else "/status")
    if found is None or "parts" not in found[1]:
        return {"reachable": False, "http": str(config.addresses.posttrade), "parts": {}}
    address = found[0].http
    parts: dict[str, PartStatus] = found[1]["parts"]
    for name, part in parts.items():
        if (waits or part["problem"]) and "event_seq" in part and not name.startswith(OF_PARTITION):
            part["behind"] = max(Gaps(gaps).count(part["event_seq"], last_event_seq), 0)
    return {"reachable": True, "http": str(address), "parts": parts}


async def why_it_waits(config: Config) -> str:
    """A refusal for commands that need the serving process; "" unless it waits for its site."""
    here = config.sites.here
    asked = config.processes(POST_TRADE) if here else ()
    answers = [await readiness(each.http, _TIMEOUT_S) for each in asked]
    if not any(answer.site == here for answer in answers):
        return ""
    return (
        f"the post-trade process {site_text(here)}. Run this command at the active site, which "
        "`exchange status` names, or first run `exchange site promote` here"
    )


def post_trade_lines(status: PostTradeStatus) -> list[str]:
    """One line with the lag of all parts, and a warning for each part that waits or alerts."""
    if not status["reachable"]:
        return [WarningLine(f"the post-trade process does not answer at {status['http']}")]
    parts = status["parts"]
    lags = ", ".join(f"{name} {_lag(part)}" for name, part in parts.items() if "behind" in part)
    waiting = ((name, part["problem"]) for name, part in parts.items() if part["problem"])
    warnings: list[str] = [WarningLine(f"{name} waits: {problem}") for name, problem in waiting]
    warnings += [WarningLine(part["alert"]) for part in parts.values() if "alert" in part]
    return [f"post-trade: {lags}", *warnings] if lags else warnings


def _lag(part: PartStatus) -> str:
    """The position of a part that waits may be of another history, so it is never shown as
    up to date."""
    if part["problem"] and "event_seq" in part:
        place = f" after event {part['event_seq']}" if part["event_seq"] else ""
        return f"waits{place} ({lag_text(part)})" if part.get("behind_s") else f"waits{place}"
    if part.get("is_starting"):
        return "is starting"
    drafted = f" ({part['drafted']:,} not yet archived)" if part.get("drafted") else ""
    return lag_text(part) + drafted


def only_copy(status: PostTradeStatus, oldest_event_seq: int) -> list[str]:
    """A warning if the store has events that neither the nodes nor the archive have."""
    firsts = {name: part.get("first_event_seq", 0) for name, part in status["parts"].items()}
    first = firsts.get("store", 0)
    archived = firsts.get("archive", 0)
    oldest = min(oldest_event_seq, archived or oldest_event_seq)
    if not 0 < first < oldest:
        return []
    remedy = "" if "archive" in status["parts"] else ", and configure an archive"
    return [
        WarningLine(
            f"the store is the only copy of the orders and trades before event {oldest}: "
            f"back it up with `exchange backup`{remedy}"
        )
    ]


def hold_warnings(nodes: Sequence[NodeStatus]) -> list[str]:
    """The warnings of further nodes about readers, unless the first node has the like. Their disks
    or their links may differ."""
    found: dict[tuple[str, bool], str] = {}
    for node in nodes:
        for part, hold in node.get("holds", {}).items():
            if hold["warning"]:
                sentence = WarningLine(f"node {node['node_id']}: {hold['warning']}")
                found.setdefault((part, hold["has_lost"]), "" if node is nodes[0] else sentence)
    return [*filter(None, found.values())]
