"""The overviews and the histories of all partitions as one."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from copy import copy
from operator import itemgetter
from typing import Any, Final

from replicated_exchange.gateway.operations.health import overall_state
from replicated_exchange.gateway.operations.history import Figure, HistoryAnswer
from replicated_exchange.gateway.operations.overview import (
    ACTIONS_SHOWN,
    NAMES_MAX,
    ROWS_SHOWN,
    Overview,
)
from replicated_exchange.gateway.operations.overview_parts import (
    CallsPart,
    ChangesPart,
    LimitsPart,
    MarketPart,
    OverviewAnswer,
    PartitionSummary,
    SessionsPart,
)
from replicated_exchange.gateway.web.page.status import Failover, FeedState, Placed, StageLatency


class PartitionedOverview:
    """Has the methods of Overview that the routes use."""

    def __init__(self, overviews: Sequence[Overview]) -> None:
        self._overviews = overviews

    def on_command(self) -> None:
        for each in self._overviews:
            each.on_command()

    async def symbols(self) -> list[str] | None:
        """None unless all partitions answer."""
        lists = await asyncio.gather(*(each.symbols() for each in self._overviews))
        return None if None in lists else [symbol for each in lists for symbol in each or ()]

    async def limits_of(self, scope: int, name: str) -> dict[str, int] | None:
        return await self._overviews[0].limits_of(scope, name)

    async def names(self) -> dict[str, list[str]]:
        parts = await asyncio.gather(*(each.names() for each in self._overviews))
        found = {key: [*dict.fromkeys(n for each in parts for n in each[key])] for key in parts[0]}
        more = [kind for kind, names in found.items() if len(names) > NAMES_MAX]
        more += ["symbol"] * (await self.symbols() is None)
        found["partial"] = [*dict.fromkeys([*found["partial"], *more])]
        return {kind: names[:NAMES_MAX] for kind, names in found.items()}

    async def connections(self, session: str) -> list[dict[str, Any]]:
        parts = await asyncio.gather(*(each.connections(session) for each in self._overviews))
        return [row for rows in parts for row in rows]

    async def read(self, find: str, session: str, action: str, role: int) -> OverviewAnswer:
        reading = (each.read(find, session, action, role) for each in self._overviews)
        found = joined(await asyncio.gather(*reading), find.upper(), session.upper())
        found["state"] = overall_state(found)
        return found


def joined(parts: Sequence[OverviewAnswer], find: str, session: str) -> OverviewAnswer:
    """A row has the key `partition` unless its name shows it. `topology` is that of home."""
    home = parts[0]
    summaries = [_summary(number, part) for number, part in enumerate(parts)]
    failovers = map(_failover, _placed(part["failovers"] for part in parts))
    # Each partition has a copy of a status that applies to all instruments.
    stopped = {repr(row): row for part in parts for row in part["stopped"] or ()}
    has_statuses = any(part["stopped"] is not None for part in parts)
    audit = _placed(part["audit"] or () for part in parts)
    audit.sort(key=lambda row: row["time"], reverse=True)
    has_audit = any(part["audit"] is not None for part in parts)
    return {
        "timestamp": home["timestamp"],
        "timeZone": home["timeZone"],
        "topology": home["topology"],
        "nodes": _placed(part["nodes"] for part in parts),
        "gateways": _placed(part["gateways"] for part in parts),
        "processes": _placed(part["processes"] for part in parts),
        "postTrade": _placed(part["postTrade"] for part in parts),
        "partitions": summaries,
        "missing_partitions": [each["partition"] for each in summaries if not each["answers"]],
        "failovers": sorted(failovers, key=lambda row: row["timestamp"]),
        "latency": _slowest(_placed(part["latency"] for part in parts)),
        "feed": _feed([part["feed"] for part in parts]),
        "sessions": _sessions([part["sessions"] for part in parts], session),
        "market": _market([part["market"] for part in parts], find),
        "stopped": list(stopped.values()) if has_statuses else None,
        "changes": _changes([part["changes"] for part in parts]),
        "limits": _limits([part["limits"] for part in parts]),
        "audit": audit[:ACTIONS_SHOWN] if has_audit else None,
        "auditCount": {
            "total": sum(part["auditCount"]["total"] for part in parts),
            "found": sum(part["auditCount"]["found"] for part in parts),
        },
        "calls": _calls([part["calls"] for part in parts]),
    }


def _placed[Row: Placed](by_partition: Iterable[Iterable[Row]]) -> list[Row]:
    """The rows of all partitions, each with the number of its own."""
    placed = []
    for number, rows in enumerate(by_partition):
        for row in map(copy, rows):  # an Overview keeps some rows for its next answer
            row["partition"] = number
            placed.append(row)
    return placed


def _summary(number: int, part: OverviewAnswer) -> PartitionSummary:
    market = part["market"]
    of_nodes = (
        market,
        part["stopped"],
        part["changes"],
        part["limits"],
        part["audit"],
        part["calls"],
    )
    return {
        "partition": number,
        "answers": all(each is not None for each in of_nodes),
        "instruments": market["total"] if market else None,
        "tradable": market["tradable"] if market else None,
        "topology": part["topology"],
        "relays": part["relays"],
        "comparing": part["comparing"],
        "unread": part["unread"],
    }


def _failover(row: Failover) -> Failover:
    number = row["partition"]
    return {**row, "fromNode": f"{number}/{row['fromNode']}", "toNode": f"{number}/{row['toNode']}"}


def _slowest(stages: Iterable[StageLatency]) -> list[StageLatency]:
    found: dict[str, StageLatency] = {}
    for row in stages:
        found[row["stage"]] = max(found.get(row["stage"], row), row, key=lambda each: each["p99Us"])
    return list(found.values())


def _feed(feeds: Sequence[FeedState | None]) -> FeedState | None:
    if not (known := [each for each in feeds if each]):
        return None
    problems = [
        f"partition {number}: {each['problem'] if each else 'no answer'}"
        for number, each in enumerate(feeds)
        if not each or each["problem"]
    ]
    lines = _placed(each["lines"] if each else () for each in feeds)
    return {
        "sequence": sum(each["sequence"] for each in known),
        "missing": sum(each["missing"] for each in known),
        "problem": "; ".join(problems) or None,
        "lines": [{**row, "line": f"{row['partition']}/{row['line']}"} for row in lines],
    }


def _sessions(parts: Sequence[SessionsPart], find: str) -> SessionsPart:
    rows = _placed(part["rows"] for part in parts)
    rows.sort(key=lambda row: (row["session"].upper() != find, row["peer"] is None))
    return {
        "total": sum(part["total"] for part in parts),
        "found": sum(part["found"] for part in parts),
        "rows": rows[:ROWS_SHOWN],
    }


def _market(parts: Sequence[MarketPart | None], find: str) -> MarketPart | None:
    """The phases are those of the first partition that answers."""
    if not (known := [part for part in parts if part]):
        return None
    rows = _placed(part["rows"] if part else () for part in parts)
    rows.sort(key=lambda row: (row["symbol"].upper() != find, row["state"] == "TRADING"))
    return {
        **known[0],
        "total": sum(part["total"] for part in known),
        "found": sum(part["found"] for part in known),
        "tradable": sum(part["tradable"] for part in known),
        "halted": sum(part["halted"] for part in known),
        "ended": sum(part["ended"] for part in known),
        "states": dict(sum((Counter(part["states"]) for part in known), Counter[str]())),
        "rows": rows[:ROWS_SHOWN],
    }


def _changes(parts: Sequence[ChangesPart | None]) -> ChangesPart | None:
    if not (known := [part for part in parts if part]):
        return None
    return {**known[0], "waiting": _placed(part["waiting"] if part else () for part in parts)}


def _limits(parts: Sequence[LimitsPart | None]) -> LimitsPart | None:
    if not (known := [part for part in parts if part]):
        return None
    near = _placed(part["near"] if part else () for part in parts)
    near.sort(key=lambda row: row["usedPercent"], reverse=True)
    has_more = len(near) > ROWS_SHOWN or any(part.get("hasMore") for part in known)
    return {**known[0], "near": near[:ROWS_SHOWN], "hasMore": has_more}


def _calls(parts: Sequence[CallsPart | None]) -> CallsPart | None:
    if not (known := [part for part in parts if part]):
        return None
    return {
        "total": sum(part["total"] for part in known),
        "rows": _placed(part["rows"] if part else () for part in parts),
    }


# --- figures over time ----------------------------------------------------------------------------


def joined_history(histories: Sequence[HistoryAnswer]) -> HistoryAnswer:
    """Rates are summed, and durations and levels are the highest. A step has a rate only if all
    partitions have measured it."""
    newest = max(histories, key=itemgetter("startS"))
    count = newest["steps"]

    def aligned(history: HistoryAnswer, values: Sequence[Any] | None) -> list[Any]:
        """The samplers may be a step apart."""
        late = min((newest["startS"] - history["startS"]) // newest["stepS"], count)
        return [*(values or [None] * count)[late:], *[None] * late]

    def figure(name: str) -> Figure:
        keys = {key for each in histories for key in each["figures"][name]}
        lists = {k: [aligned(e, e["figures"][name].get(k)) for e in histories] for k in keys}
        return {
            key: [*map(_RULES.get(key, _highest), zip(*own, strict=True))]
            for key, own in lists.items()
        }

    estimates = zip(*(aligned(each, each["isEstimate"]) for each in histories), strict=True)
    return {
        **newest,
        "figures": {name: figure(name) for name in newest["figures"]},
        "isEstimate": [*map(any, estimates)],
        "marks": [
            mark | {"text": f"Partition {number}: {mark['text']}"}
            for number, each in enumerate(histories)
            for mark in each["marks"]
        ],
    }


def _highest(values: Sequence[Any]) -> Any:
    return max((each for each in values if each is not None), default=None)


_RULES: Final[dict[str, Callable[[Sequence[Any]], Any]]] = {
    "rate": lambda rates: None if None in rates else round(sum(rates), 3),
    "measured": lambda shares: min(each or 0 for each in shares),
}
