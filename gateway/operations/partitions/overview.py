"""The overviews and the histories of all partitions as one."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from operator import itemgetter
from typing import Any, Final

from replicated_exchange.gateway.operations.health import overall_state
from replicated_exchange.gateway.operations.overview import (
    ACTIONS_SHOWN,
    NAMES_MAX,
    ROWS_SHOWN,
    Overview,
)
from replicated_exchange.gateway.operations.partitions.sources import MISSING

Row = dict[str, Any]
_OF_THE_NODES: Final = ("market", "stopped", "changes", "limits", "audit", "calls")
"""The parts of an overview that are None if no node has answered."""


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

    async def has_limits(self, scope: int, name: str) -> bool:
        return await self._overviews[0].has_limits(scope, name)

    async def names(self) -> dict[str, list[str]]:
        parts = await asyncio.gather(*(each.names() for each in self._overviews))
        found = {key: [*dict.fromkeys(n for each in parts for n in each[key])] for key in parts[0]}
        more = [kind for kind, names in found.items() if len(names) > NAMES_MAX]
        more += ["symbol"] * (await self.symbols() is None)
        found["partial"] = [*dict.fromkeys([*found["partial"], *more])]
        return {kind: names[:NAMES_MAX] for kind, names in found.items()}

    async def connections(self, session: str) -> list[Row]:
        parts = await asyncio.gather(*(each.connections(session) for each in self._overviews))
        return [row for rows in parts for row in rows]

    async def read(self, find: str, session: str, action: str, role: int) -> Row:
        reading = (each.read(find, session, action, role) for each in self._overviews)
        found = joined(await asyncio.gather(*reading), find.upper(), session.upper())
        return found | {"state": overall_state(found)}


def joined(parts: Sequence[Row], find: str, session: str) -> Row:
    """A row has the key `partition` unless its name shows it. `topology` is that of home."""

    def rows(*path: str) -> list[Row]:
        return [
            row | {"partition": number}
            for number, part in enumerate(parts)
            for row in _at(part, path) or ()
        ]

    def total(*path: str) -> int:
        return sum(_at(part, path) or 0 for part in parts)

    def first(key: str) -> Any:
        return next((part[key] for part in parts if part[key] is not None), None)

    def changed(key: str, **values: Any) -> Any:
        return first(key) and first(key) | values

    sessions, instruments = rows("sessions", "rows"), rows("market", "rows")
    sessions.sort(key=lambda row: (row["session"].upper() != session, row["peer"] is None))
    instruments.sort(key=lambda row: (row["symbol"].upper() != find, row["state"] == "TRADING"))
    near = sorted(rows("limits", "near"), key=itemgetter("usedPercent"), reverse=True)
    audit = sorted(rows("audit"), key=itemgetter("time"), reverse=True)
    stopped = {repr(row): row for part in parts for row in part["stopped"] or ()}
    states = sum((Counter(_at(part, ("market", "states"))) for part in parts), Counter[str]())
    counts = ("total", "found", "tradable", "halted", "ended")
    summaries = [_summary(number, part) for number, part in enumerate(parts)]
    return {
        **{key: parts[0][key] for key in ("timestamp", "timeZone", "topology")},
        **{key: rows(key) for key in ("nodes", "gateways", "processes", "postTrade")},
        "partitions": summaries,
        MISSING: [each["partition"] for each in summaries if not each["answers"]],
        "failovers": sorted(map(_failover, rows("failovers")), key=itemgetter("timestamp")),
        "latency": _slowest(rows("latency")),
        "feed": _feed([part["feed"] for part in parts], rows("feed", "lines")),
        "sessions": {name: total("sessions", name) for name in ("total", "found")}
        | {"rows": sessions[:ROWS_SHOWN]},
        "market": changed(
            "market",
            **{name: total("market", name) for name in counts},
            states=dict(states),
            rows=instruments[:ROWS_SHOWN],
        ),
        "stopped": None if first("stopped") is None else list(stopped.values()),
        "changes": changed("changes", waiting=rows("changes", "waiting")),
        "limits": changed(
            "limits",
            near=near[:ROWS_SHOWN],
            hasMore=bool(total("limits", "hasMore") or near[ROWS_SHOWN:]),
        ),
        "audit": None if first("audit") is None else audit[:ACTIONS_SHOWN],
        "auditCount": {name: total("auditCount", name) for name in ("total", "found")},
        "calls": changed("calls", total=total("calls", "total"), rows=rows("calls", "rows")),
    }


def _at(found: Any, path: Iterable[str]) -> Any:
    for key in path:
        found = found and found.get(key)
    return found


def _summary(number: int, part: Row) -> Row:
    market = part["market"] or {}
    return {
        "partition": number,
        "answers": all(part[key] is not None for key in _OF_THE_NODES),
        "instruments": market.get("total"),
        "tradable": market.get("tradable"),
        **{key: part[key] for key in ("topology", "relays", "comparing", "unread")},
    }


def _failover(row: Row) -> Row:
    return row | {key: f"{row['partition']}/{row[key]}" for key in ("fromNode", "toNode")}


def _slowest(stages: Iterable[Row]) -> list[Row]:
    found: dict[str, Row] = {}
    for row in stages:
        found[row["stage"]] = max(found.get(row["stage"], row), row, key=itemgetter("p99Us"))
    return list(found.values())


def _feed(feeds: Sequence[Row | None], lines: list[Row]) -> Row | None:
    known = [each for each in feeds if each]
    problems = [
        f"partition {number}: {each['problem'] if each else 'no answer'}"
        for number, each in enumerate(feeds)
        if not each or each["problem"]
    ]
    sums = {name: sum(each[name] for each in known) for name in ("sequence", "missing")}
    named = [row | {"line": f"{row['partition']}/{row['line']}"} for row in lines]
    return sums | {"problem": "; ".join(problems) or None, "lines": named} if known else None


# --- figures over time ----------------------------------------------------------------------------


def joined_history(histories: Sequence[Mapping[str, Any]]) -> Row:
    """Rates are summed, and durations and levels are the highest. A step has a rate only if all
    partitions have measured it."""
    newest = max(histories, key=itemgetter("startS"))
    count = newest["steps"]

    def aligned(history: Mapping[str, Any], values: Sequence[Any] | None) -> list[Any]:
        """The samplers may be a step apart."""
        late = min((newest["startS"] - history["startS"]) // newest["stepS"], count)
        return [*(values or [None] * count)[late:], *[None] * late]

    def figure(name: str) -> Row:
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
