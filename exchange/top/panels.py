"""Turns the facts of monitor.py into lines of text for a given size. Pure.

Colors only repeat what words and positions say, so the screen can be read without them.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from datetime import datetime, tzinfo
from decimal import Decimal
from typing import Final

from rich.text import Text

from replicated_exchange.cluster.server.plain_text import plain
from replicated_exchange.cluster.tools import topology
from replicated_exchange.exchange.config.partitions import FOLDER_PREFIX
from replicated_exchange.exchange.top.facts import (
    ClusterFacts,
    LatencyRow,
    MarketFacts,
    NodeRow,
    Rates,
)
from replicated_exchange.marketdata.answers import LevelJson

Cell = str | tuple[str, str]
"""A text, or a text with its style."""

_BAD, _WARN, _GOOD, _HEAD = "bold red", "yellow", "green", "dim"
_NONE: Final = "-"
_PARTITIONS_IN_FULL: Final = 2
_LEVELS: Final = " ▁▂▃▄▅▆▇"
"""Without the full block, so that the charts of two lines do not touch."""
_STATES: Final = {"T": "trading", "H": "halted", "P": "paused", "Q": "quoting"}
"""ITCH's trading states."""


def _grid(rows: Sequence[Sequence[Cell]], aligns: str, width: int) -> list[Text]:
    """The first row is the heading. Columns that do not fit are left out from the right, so that no
    number is cut."""
    styled = [[(cell, "") if isinstance(cell, str) else cell for cell in row] for row in rows]
    cells = [[(plain(text), style) for text, style in row] for row in styled]
    widths = [max(len(row[column][0]) for row in cells) for column in range(len(aligns))]
    while len(widths) > 1 and sum(widths) + len(widths) - 1 > width:
        widths.pop()
    gap = " " * min(4, max(1, (width - sum(widths)) // max(len(widths) - 1, 1)))
    lines = [
        Text(gap).join(
            Text(f"{text:{align}{size}}", style)
            for (text, style), align, size in zip(row, aligns, widths, strict=False)
        )
        for row in cells
    ]
    lines[0].stylize(_HEAD)
    return lines


def _number(value: float | None) -> str:
    if value is None:
        return _NONE
    return f"{value:.1f}" if 0 < value < 10 and value != int(value) else f"{value:,.0f}"


def _ms(microseconds: float | None) -> str:
    if microseconds is None:
        return _NONE
    return f"{microseconds / 1_000:,.{2 if microseconds < 100_000 else 0}f}"


def _age(seconds: float) -> str:
    for unit, length in (("d", 86_400), ("h", 3_600), ("min", 60)):
        if seconds >= 2 * length:
            return f"{seconds // length:.0f} {unit}"
    return f"{seconds:.0f} s"


def _in_zone(time: str, zone: tzinfo) -> datetime:
    return datetime.fromisoformat(time).astimezone(zone)


def headline(cluster: ClusterFacts, zone: tzinfo, width: int, is_paused: bool = False) -> Text:
    """The state of the cluster on the left, and the time of the facts on the right."""
    nodes, processes = cluster["nodes"], cluster["processes"]
    answering = sum(node["reachable"] for node in nodes)
    state = Text(f"leader: node {cluster['leader']}", f"bold {_GOOD}")
    partitions = cluster.get("partitions", ())
    if partitions:
        state = Text(f"{len(partitions)}/{len(partitions)} partitions", f"bold {_GOOD}")
    if not cluster["quorum"]:
        away = ", ".join(str(each["partition"]) for each in partitions if not each["quorum"])
        lack = f"NO QUORUM IN PARTITION {away}" if away else "NO QUORUM"
        state = Text(lack if answering else "NO NODE ANSWERS", f"{_BAD} reverse")
    ready = sum(each["ready"] for each in processes)
    line = Text("  ").join(
        [
            state,
            Text(f"{answering}/{len(nodes)} nodes", "" if answering == len(nodes) else _BAD),
            Text(f"{ready}/{len(processes)} services", "" if ready == len(processes) else _BAD),
        ]
    )
    right = Text(f"{_in_zone(cluster['time'], zone):%H:%M:%S %Z}")
    if is_paused:
        right = Text("PAUSED", f"{_WARN} reverse") + " " + right
    name = Text(f"exchange {plain(cluster['cluster_id'] or '')}  ", _HEAD)
    if cluster["cluster_id"] and len(line) + len(name) + len(right) < width:
        right = name + right
    return line + " " * max(width - len(line) - len(right), 1) + right


def problems(cluster: ClusterFacts) -> list[Text]:
    """A line for each process that is not ready, and for each warning of the nodes."""
    silent = [each["name"] for each in cluster["processes"] if each.get("silent")]
    lines = [f"no answer from {', '.join(silent)}"] if silent else []
    lines += [
        f"{each['name']}: {each['problem']}"
        for each in cluster["processes"]
        if not each["ready"] and each["name"] not in silent
    ]
    return [Text(f"! {plain(line)}", _WARN) for line in (*lines, *cluster["warnings"])]


def with_few_nodes(cluster: ClusterFacts) -> ClusterFacts:
    """For a screen: of many partitions, only the leaders and the nodes that do not answer."""
    if len(cluster.get("partitions", ())) <= _PARTITIONS_IN_FULL:
        return cluster
    kept = [each for each in cluster["nodes"] if each.get("role", "leader") == "leader"]
    return {**cluster, "nodes": kept}


def _labelled(row: NodeRow | LatencyRow, name: object) -> str:
    """1/2 is node 2 of partition 1."""
    return f"{row['partition']}/{name}" if "partition" in row else str(name)


def nodes(cluster: ClusterFacts, width: int) -> list[Text]:
    heading = ("node", "role", "term", "commit", "lag", "cmds/s", "fsync p99", "disk free", "up")
    rows: list[Sequence[Cell]] = [(*heading, "events")]
    leaders: dict[int | None, int | None] = {
        each["partition"]: each["leader"] for each in cluster.get("partitions", ())
    }
    for node in cluster["nodes"]:
        label = _labelled(node, node["node_id"])
        leader = leaders.get(node.get("partition"), cluster["leader"])
        if not node["reachable"]:
            rows.append((label, ("DOWN", _BAD), *[""] * 8))
            continue
        fsync_us = node["fsync_p99_us"]
        rows.append(
            (
                label,
                (node["role"], "bold" if node["node_id"] == leader else ""),
                f"{node['term']:,}",
                f"{node['commit_index']:,}",
                f"{node['lag']:,}",
                _number(node["commands_per_s"]),
                _NONE if fsync_us is None else f"{_ms(fsync_us)} ms",
                _NONE if (free := node["disk_free_bytes"]) is None else f"{free / 2**30:,.1f} GiB",
                _age(node["uptime_s"]),
                f"{node['event_seq']:,}",
            )
        )
    return _grid(rows, "<<>>>>>>>>", width) + [Text(plain(line)) for line in member_lines(cluster)]


def member_lines(cluster: ClusterFacts) -> list[str]:
    """The lines below the nodes: epoch, sites and witness. A plain cluster has none. The lag of an
    observer is in its row."""
    facts = cluster["topology"]
    return [] if topology.is_plain(facts) else [*topology.lines(facts | {"observers": []})]


def rates(cluster: ClusterFacts, history: Sequence[Rates], width: int) -> list[Text]:
    """Each rate with a chart of its history, scaled to its own peak. A dot is an interval that was
    not measured."""
    mark = "~" if cluster["rates_are_estimates"] else ""
    shown = {name: mark + _number(rate) for name, rate in cluster["rates_per_s"].items()}
    size = max(7, *map(len, shown.values()))
    room = max(width - size - 12, 0)
    lines = []
    for name, text in shown.items():
        values = [each[name] for each in history][-room:] if room else []
        peak = max((value or 0 for value in values), default=0)
        chart = "".join(
            "·" if value is None else _LEVELS[math.ceil(7 * (value / peak)) if value else 0]
            for value in values
        )
        style = _WARN if name == "rejections" else "cyan"
        lines.append(Text.assemble(f"{name:<10} ", (f"{text:>{size}} ", "bold"), (chart, style)))
    return lines


def latency(cluster: ClusterFacts, width: int, height: int) -> list[Text]:
    """If not all fit, the gateways with the fewest answers are left out."""
    *gateways, commit, apply, fsync = cluster["latency"]
    busiest = sorted(gateways, key=lambda each: -each["count"])[: max(height - 4, 0)]
    rows: list[Sequence[Cell]] = [("", "p50", "p99", "count")]
    for each in (*(one for one in gateways if one in busiest), commit, apply, fsync):
        name = each["stage"]
        label = f"{name.removeprefix('gateway-')} answer" if each in gateways else name
        label = _labelled(each, label)
        rows.append((label, _ms(each["p50_us"]), _ms(each["p99_us"]), f"{each['count']:,}"))
    return _grid(rows, "<>>>", width)


def ladder_title(market: MarketFacts, is_current: bool) -> str:
    if (book := market["book"]) is None:
        return "Book"
    state = book["tradingState"].lower() if is_current else "MAY BE STALE"
    return plain(f"{book['symbol']} {book['last'] or _NONE} {state}")


def ladder(market: MarketFacts, width: int, height: int) -> list[Text]:
    """Asks above bids, with the spread in the middle line, which does not move."""
    if (book := market["book"]) is None:
        return [_missing(market)]
    depth = max((height - 1) // 2, 1)
    asks, bids = book["asks"][:depth], book["bids"][:depth]
    if not (asks or bids):
        return [Text("no orders", _HEAD)]
    price_size = max(len(level["price"]) for level in (*asks, *bids)) + 2
    side = max((width - price_size) // 2, 1)
    largest = max(level["quantity"] for level in (*asks, *bids))

    def line(level: LevelJson, is_bid: bool) -> Text:
        color, size = ("green" if is_bid else "red"), f"{level['quantity']:,}"
        orders = f"({level['orders']})"
        room = side - len(f"{largest:,}") - 7
        bar = "■" * max(1, room * level["quantity"] // largest) if room > 0 else ""
        size = size.rjust(len(f"{largest:,}"))
        price = Text(f"{level['price']:>{price_size - 1}} ", "bold")
        if is_bid:
            left = Text.assemble((bar, color), (f" {orders:>4} ", _HEAD), (size, color))
            return Text(" " * (side - len(left))) + left + price
        right = Text.assemble((size, color), (f" {orders:<4} ", _HEAD), (bar, color))
        return Text(" " * side) + price + right

    spread = _NONE
    if asks and bids:
        spread = str(Decimal(asks[0]["price"]) - Decimal(bids[0]["price"]))
    middle = Text(f"{'bids':>{side}}{spread:>{price_size - 1}} asks", _HEAD)
    above = [Text()] * (depth - len(asks)) + [line(level, False) for level in reversed(asks)]
    return [*above, middle, *(line(level, True) for level in bids)]


def trades(market: MarketFacts, zone: tzinfo, width: int, height: int) -> list[Text]:
    """The newest first. The sign compares a price with that of the trade before."""
    if (found := market["trades"]) is None:
        return [_missing(market)]
    if not found:
        return [Text("no trades", _HEAD)]
    rows: list[Sequence[Cell]] = [
        (f"{_in_zone(found[0]['timestamp'], zone):%Z}", "price", "shares")
    ]
    for trade, before in list(zip(found, [*found[1:], found[-1]], strict=True))[: height - 1]:
        change = Decimal(trade["price"]).compare(Decimal(before["price"]))
        sign, style = {1: ("+", "green"), -1: ("-", "red"), 0: (" ", "")}[int(change)]
        time = _in_zone(trade["timestamp"], zone).isoformat(timespec="milliseconds")
        time = time[11 : 23 if width >= 32 else 19]
        rows.append((time, (trade["price"] + sign, style), f"{trade['quantity']:,}"))
    return _grid(rows, "<>>", width)


def instruments(market: MarketFacts, symbol: str | None, width: int, height: int) -> list[Text]:
    """The part of the list that has the chosen instrument."""
    if not (found := market["instruments"]):
        return [_missing(market)]
    chosen = next((place for place, each in enumerate(found) if each["symbol"] == symbol), 0)
    first = max(min(chosen - (height - 1) // 2, len(found) - height + 1), 0)
    rows: list[Sequence[Cell]] = [("symbol", "last", "volume", "state")]
    for each in found[first : first + height - 1]:
        state = _STATES.get(each["trading_state"], each["trading_state"])
        style = "" if state == "trading" else _WARN
        name = (each["symbol"] + ("" if state == "trading" else "*"), style)
        rows.append((name, each["last_price"] or _NONE, f"{each['volume']:,}", (state, style)))
    lines = _grid(rows, "<>><", width)
    if chosen - first + 1 < len(lines):
        lines[chosen - first + 1].stylize("reverse")
    return lines


def _missing(market: MarketFacts) -> Text:
    if market["instruments"] is None:
        return Text("no market data", _WARN)
    return Text("not available" if market["instruments"] else "no instruments", _HEAD)


def is_market_current(cluster: ClusterFacts, market: MarketFacts) -> bool:
    """Whether a market-data process reports the book as complete."""
    number = market.get("partition")
    name = f"{FOLDER_PREFIX}{number}/marketdata" if number else "marketdata"
    return any(one["name"].startswith(name) and one["ready"] for one in cluster["processes"])


def report(
    cluster: ClusterFacts, market: MarketFacts, zone: tzinfo, width: int, depth: int
) -> Iterable[Text]:
    """All panels below each other, for a pipe or a ticket."""
    yield headline(cluster, zone, width)
    yield from problems(cluster)
    title = ladder_title(market, is_market_current(cluster, market))
    sections = {
        "Nodes": nodes(cluster, width),
        "Per second": rates(cluster, [], width),
        "Latency, ms": latency(cluster, width, 100),
        title: ladder(market, 50, 2 * depth + 1),
        "Trades": trades(market, zone, 40, depth + 1),
    }
    for title, lines in sections.items():
        yield from (Text(), Text(title, "bold"), *filter(None, lines))
