"""python -m bench.peers: our cluster, FIX gateway, codec and book beside others', with ratios."""

from __future__ import annotations

import asyncio
import json
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import click
import uvloop

from bench.peers.acceptors import FixLoad, measure_exchange, measure_quickfixj
from bench.peers.aeron_peer import Aeron
from bench.peers.books import make_operations, measure_books
from bench.peers.codecs import measure_codecs
from bench.peers.etcd_peer import Etcd
from bench.peers.nats_peer import Nats
from bench.peers.ours import Ours
from bench.peers.pysyncobj_peer import Pysyncobj
from bench.peers.replicator import Load, NotInstalled, Replicator, measure
from replicated_exchange.harness.bench.figures import host_facts

REPLICATORS: Final[dict[str, Callable[[], Replicator]]] = {
    "this exchange": Ours,
    "pysyncobj": Pysyncobj,
    "etcd": Etcd,
    "NATS JetStream": Nats,
    "Aeron Cluster (yield)": lambda: Aeron("yield"),
    "Aeron Cluster (park)": lambda: Aeron("park"),
}
PARTS: Final = ("replicated", "acceptors", "codecs", "books")
_LATENCIES: Final = ("one_in_flight_us", "answer_us")
_COMPARED: Final = {
    # part: (title, the figure of which more is better, those of which less is better)
    "replicated": ("replicated", "commands_per_s", (*_LATENCIES, "nodes_cpu_us_per_command")),
    "acceptors": (
        "FIX acceptors",
        "requests_per_s",
        (*_LATENCIES, "acceptor_cpu_us_per_request", "servers_cpu_us_per_request"),
    ),
    "codecs": ("FIX codecs", "", ("decode_us", "encode_us")),
    "books": ("books", "messages_per_s", ()),
}


async def measure_replicators(load: Load) -> list[dict[str, Any]]:
    """One after the other, each with three nodes on this machine; what is not installed is named
    with "not_measured"."""
    figures = []
    for name, make in REPLICATORS.items():
        say(f"{name}: three nodes, {load.in_flight} commands in flight, {load.seconds:g} s")
        with tempfile.TemporaryDirectory(prefix="peers-") as folder:
            try:
                figures.append(await measure(make(), Path(folder), load))
            except NotInstalled as missing:
                figures.append({"name": name, "not_measured": str(missing)})
    return figures


async def measure_acceptors(load: FixLoad) -> list[dict[str, Any]]:
    """This exchange, then QuickFIX/J, under the same FIX clients."""
    say(f"FIX acceptors: {load.clients} clients, window {load.window}, {load.seconds:g} s each")
    figures = [await measure_exchange(load)]
    with tempfile.TemporaryDirectory(prefix="peers-") as folder:
        try:
            figures.append(await measure_quickfixj(load, Path(folder)))
        except NotInstalled as missing:
            figures.append({"name": "QuickFIX/J", "not_measured": str(missing)})
    return figures


def _value(item: dict[str, Any], key: str) -> Any:
    """A figure; of percentiles, the median."""
    found = item.get(key)
    return found["p50"] if isinstance(found, dict) else found


def with_ratios(figures: list[dict[str, Any]], key: str, *, less_is_better: bool) -> None:
    """Add `ratio` of `key` to each peer: above 1 where ours is better. The first is ours."""
    for peer in figures[1:]:
        if (theirs := _value(peer, key)) and (ours := _value(figures[0], key)):
            peer[f"{key} ratio"] = round(theirs / ours if less_is_better else ours / theirs, 2)


def say(text: str) -> None:
    """Progress goes to stderr."""
    print(text, file=sys.stderr, flush=True)


def _cell(item: dict[str, Any], key: str) -> str:
    ratio = item.get(f"{key} ratio")
    return f"{_value(item, key) or ''}" + ("" if ratio is None else f" ({ratio})")


def _table(title: str, columns: list[str], figures: list[dict[str, Any]]) -> str:
    rows = [[title, *(f"{key} p50" if key in _LATENCIES else key for key in columns), ""]]
    for item in figures:
        name = f"{item['name']} {item.get('version', '')}".strip()
        if "not_measured" in item:
            rows.append([name, f"not measured: {item['not_measured']}"])
        else:
            remark = item.get("durability") or item.get("work") or item.get("problem", "")
            rows.append([name, *(_cell(item, column) for column in columns), remark])
    widths = [
        max(len(row[place]) for row in rows if len(row) == len(rows[0]))
        for place in range(len(rows[0]))
    ]
    lines = [
        "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=False)).rstrip()
        for row in rows
    ]
    return "\n".join(lines)


@click.command()
@click.option("--seconds", type=click.FloatRange(0.5, 600), default=5.0, show_default=True)
@click.option("--clients", type=click.IntRange(1, 64), default=4, show_default=True)
@click.option("--window", type=click.IntRange(1, 1_000), default=64, show_default=True)
@click.option(
    "--only", type=click.Choice(PARTS), multiple=True, help="Measure only this part; repeatable."
)
@click.option("--json", "as_json", is_flag=True, help="One JSON object on stdout.")
def main(seconds: float, clients: int, window: int, only: tuple[str, ...], as_json: bool) -> None:
    """Replicated logs, FIX acceptors, FIX codecs and order books, ours and others'.

    Each log has CLIENTS times WINDOW commands of 48 bytes in flight, and each acceptor as many
    requests. Ratios are above 1 where this exchange is better.
    """
    load = Load(seconds, clients * window)
    measures: dict[str, Callable[[], list[dict[str, Any]]]] = {
        "replicated": lambda: uvloop.run(measure_replicators(load)),
        "acceptors": lambda: asyncio.run(measure_acceptors(FixLoad(seconds, clients, window))),
        "codecs": measure_codecs,
        "books": lambda: measure_books(make_operations()),
    }
    facts: dict[str, Any] = {"seconds": seconds, "in_flight": load.in_flight}
    tables = []
    for part in only or PARTS:
        title, rate, costs = _COMPARED[part]
        say(f"--- {title}")
        facts[part] = figures = measures[part]()
        columns = [rate, *costs] if rate else [*costs]
        for key in columns:
            with_ratios(figures, key, less_is_better=key != rate)
        tables.append(_table(title, columns, figures))
    if as_json:
        print(json.dumps(facts | {"host": host_facts()}))
    else:
        print(
            *tables, "In parentheses: the ratio, above 1 where this exchange is better.", sep="\n\n"
        )


if __name__ == "__main__":
    main()
