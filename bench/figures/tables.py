"""The tables of the manual and the README, from the results of one run."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from statistics import median
from typing import Any, Final

from bench.figures.measurements import FAILOVER, LATENCY, MARKET, MEASUREMENTS, PEAK, WEB, WHOLE

Facts = dict[str, Any]
Rows = Iterator[Sequence[str]]
"""The first row is the head of the table."""

_PLACE: Final = re.compile(r"(<!-- table: ([\w-]+) -->\n).*?(<!-- end -->)", re.DOTALL)
_DEAREST: Final = 6


def rounded(value: float) -> str:
    """Two significant digits, because runs differ by more than that."""
    short = float(f"{value:.2g}")
    return f"{short:,.0f}" if short >= 10 or not short else f"{short:#.2g}"


def _ms(times_us: Facts, *names: str) -> list[str]:
    return [f"{rounded(times_us[name] / 1000)} ms" for name in names]


def _us(value: float) -> str:
    return f"{rounded(value)} µs"


def _p50_p99(times_us: Facts) -> str:
    return "p50 {}, p99 {}".format(*_ms(times_us, "p50", "p99"))


def _variants(run: Facts, command: str) -> Iterator[tuple[str, Facts]]:
    """The measurements that add options to a command: these options, and the result."""
    for each in (run[name] for name in MEASUREMENTS):
        if each["command"].startswith(f"{command} "):
            yield f"`{each['command'].removeprefix(command).strip()}`", each


def _command(result: Facts) -> str:
    return f"`{result['command']}`"


def _sustained(result: Facts) -> str:
    return (
        f"{result['orders_per_s']:,} requests/s. At half of that, acknowledged in "
        f"{_p50_p99(result['ack_us'])}"
    )


def _headline(run: Facts) -> Rows:
    mixed, gaps = run["peak, mixed"], run["failover, kill"]["gap_ms"]
    yield "load", "result"
    yield (
        "**The flow of a real market, sustained by the exchange of `exchange init` with all its "
        "records**",
        f"**{_sustained(run['sustained, market'])}**",
    )
    yield "The same with a simple flow of eight accounts", _sustained(run["sustained, mixed"])
    yield (
        "Peak of the simple flow without the records",
        f"{rounded(mixed['orders_per_s'])} requests/s",
    )
    yield "One order in flight, without the records", _p50_p99(run["latency, FIX"]["ack_us"])
    yield (
        "From the kill of the leader to the next acknowledged order",
        f"p50 {rounded(gaps['p50'])} ms, at most {rounded(gaps['max'])} ms",
    )


def _whole(run: Facts) -> Rows:
    def row(name: str, rate: int, result: Facts) -> list[str]:
        lag_s, cpu = result["followed"]["store"]["behind_s_max"], result["cpu_us_by_role"]
        return [
            *(name, f"{rate:,}", *_ms(result["ack_us"], "p50", "p99", "max")),
            *(f"{rounded(lag_s)} s", _us(cpu["total"]), _us(cpu["posttrade"])),
            f"{rounded(result['written_bytes_per_order'] / 1000)} kB",
        ]

    yield (
        *("run", "requests/s", "p50", "p99", "max", "the store's largest lag", "CPU per request"),
        *("of that, post-trade", "written per request"),
    )
    for flow in ("market", "mixed"):
        sustained = run[f"sustained, {flow}"]
        yield row(f"`sustained --flow {flow}`", sustained["orders_per_s"], sustained["at_the_rate"])
        yield row("half of that rate", sustained["orders_per_s"] // 2, sustained["at_half"])
    for options, result in _variants(run, WHOLE):
        yield row(options, result["rate"], result)


def _properties(run: Facts) -> Rows:
    plain_us = run["market, none"]["cpu_us_caught_up"]["total"]
    yield (
        *("options", "requests/s", "CPU per request", "times the first row"),
        *("leader", "gateway", "post-trade", "in Python"),
    )
    for options, result in _variants(run, MARKET):
        cpu = result["cpu_us_caught_up"]
        yield (
            *(options, rounded(result["orders_per_s"]), _us(cpu["total"])),
            rounded(cpu["total"] / plain_us),
            *(_us(cpu[role]) for role in ("leader", "gateway-fix", "posttrade")),
            f"{100 * result['python_share']:.1f} %",
        )


def _peaks(run: Facts) -> Rows:
    yield "options", "requests/s", "p50", "p99", "CPU per request", "leader", "gateway"
    for options, result in _variants(run, PEAK):
        cpu = result["cpu_us_by_role"]
        times = cpu["total"], cpu["leader"], cpu[f"gateway-{result['entry']}"]
        rate, waits = rounded(result["orders_per_s"]), _ms(result["ack_us"], "p50", "p99")
        yield options, rate, *waits, *map(_us, times)


def _latency(run: Facts) -> Rows:
    yield "options", "p50", "p99", "mean replication", "of that, the sync", "a bare group of three"
    for options, result in _variants(run, LATENCY):
        stages = result["leader_stages_us"]
        times = stages["replicate"]["mean_us"], stages["fsync"]["mean_us"], result["group_us"]
        yield options, *_ms(result["ack_us"], "p50", "p99"), *map(_us, times)


def _web(run: Facts) -> Rows:
    yield "options", "answered in p50", "p99", "gateway CPU per order", "ticks/s", "tick delay"
    for options, result in _variants(run, WEB):
        answers = (f"{rounded(result['latency_ms'][name])} ms" for name in ("p50", "p99"))
        if result["readers"]:
            yield options, *answers, "", rounded(result["ticks_per_s"]), _p50_p99(result["tick_us"])
        else:
            yield options, *answers, _us(result["cpu_us_per_order"]["gateway-web-1"]), "", ""


def _failover(run: Facts) -> Rows:
    yield "options", "p50", "p90", "max"
    for options, result in _variants(run, FAILOVER):
        yield options, *(f"{rounded(result['gap_ms'][name])} ms" for name in ("p50", "p90", "max"))


def _partitions(run: Facts) -> Rows:
    yield "exchange", "requests/s in each round", "median"
    for name, rates in run["partitions"]["scaling"]["orders_per_s"].items():
        yield name, "; ".join(map(rounded, rates)), rounded(median(rates))


def _cash_moves(run: Facts) -> Rows:
    yield "accounts that alternate between two partitions", "orders", "rejected", "acknowledged in"
    for key, name in (
        ("unfunded", "each order must fetch cash"),
        ("funded", "enough cash in both"),
    ):
        result = run["partitions"]["waits"][key]
        yield name, f"{result['orders']:,}", f"{result['rejected']:,}", _p50_p99(result["ack_us"])


def _engine(run: Facts) -> Rows:
    builds = run["engine"], run["engine, Python"]
    yield "measurement", "compiled core", "Python"
    for flow in ("plain", "mixed"):
        times = (each["flows"][flow]["us_per_command_mean"] for each in builds)
        yield f"a request of the {flow} flow", *map(_us, times)
    for kind, name in (("rest", "an order that rests"), ("trade", "an order that trades")):
        yield f"{name}, without accounts", *(_us(each["plain_order_us"][kind]) for each in builds)
    sizes = (f"{each['bytes_per_resting_order']} bytes" for each in builds)
    yield "memory of a resting order", *sizes


def _members(run: Facts) -> Rows:
    costs = {
        name: each["us_per_request"]
        for name, each in run["members"].items()
        if isinstance(each, dict) and "us_per_request" in each
    }
    alone = costs.pop("none")
    ranked = sorted(costs, key=lambda name: -costs[name])
    others = [costs[name] for name in ranked[_DEAREST:]]
    yield "member", "CPU per request of the others"
    yield "none", _us(alone)
    yield from ((f"`{name}`", _us(costs[name])) for name in ranked[:_DEAREST])
    yield f"the other {len(others)}", f"{rounded(min(others))} to {_us(max(others))}"


def _stalls(run: Facts) -> Rows:
    waits = {name: each["wait_cpu_ms"] for name, each in run["stalls"]["scenarios"].items()}
    floor = waits.pop("nothing")
    ranked = sorted(waits, key=lambda name: -waits[name])
    others = [waits[name] for name in ranked[_DEAREST:]]
    yield "scenario", "longest wait, in CPU time of the leader"
    yield "none", f"{rounded(floor)} ms"
    yield from ((f"`{name}`", f"{rounded(waits[name])} ms") for name in ranked[:_DEAREST])
    yield f"the other {len(others)}", f"{rounded(min(others))} to {rounded(max(others))} ms"


def _others(run: Facts) -> Rows:
    yield "command", "result"
    feed = run["fanout"]
    on_line_a = _p50_p99(feed["commit_to_socket_us"]["A"])
    yield _command(feed), f"From the commit to a subscriber's socket on line A: {on_line_a}."
    node = run["recovery"]
    yield (
        _command(node),
        f"The snapshot has {rounded(node['snapshot_bytes'] / 1e6)} MB, and takes "
        f"{rounded(node['snapshot_cpu_s'])} s of CPU time to write. A node loads it, replays "
        f"{node['commands']:,} requests and is back in {rounded(node['restart_s'])} s.",
    )
    rate = rounded(run["reader"]["catch_up_events_per_s"])
    yield _command(run["reader"]), f"An `EventReader` catches up at {rate} events/s."
    store = run["store"]
    yield (
        _command(store),
        f"The store catches up at {rounded(store['events_per_s'])} events/s, and an order takes "
        f"{rounded(store['bytes_per_order'])} bytes in SQLite.",
    )
    names = "ready_cpu_s", "idle_minute_cpu_s", "week_cpu_s"
    start, minute, week = (rounded(run["embedded"][name]) for name in names)
    yield (
        _command(run["embedded"]),
        f"The embedded exchange takes {start} s of CPU time to start, {minute} s for a virtual "
        f"minute without orders, and {week} s for a week of jumps with settlement.",
    )
    if day_s := run["embedded"].get("day_cpu_s"):  # a result of an earlier commit lacks it
        yield (
            _command(run["embedded"]),
            f"A virtual trading day of 390 minutes with one order a minute takes {rounded(day_s)} "
            "s of CPU time.",
        )


def _peers(
    kind: str, head: Sequence[str], cells: Callable[[Facts], Sequence[str]]
) -> Callable[[Facts], Rows]:
    def table(run: Facts) -> Rows:
        yield head
        for each in run["peers"][kind]:
            if "not_measured" not in each:
                yield f"{each['name']} {each['version']}".strip(), *cells(each)

    return table


_TABLES: Final[dict[str, Callable[[Facts], Rows]]] = {
    "headline": _headline,
    "whole": _whole,
    "properties": _properties,
    "peaks": _peaks,
    "latency": _latency,
    "web": _web,
    "failover": _failover,
    "partitions": _partitions,
    "cash-moves": _cash_moves,
    "engine": _engine,
    "members": _members,
    "stalls": _stalls,
    "others": _others,
    "logs": _peers(
        "replicated",
        ("log", "commands/s", "one in flight, p50", "CPU per command"),
        lambda each: (
            rounded(each["commands_per_s"]),
            *_ms(each["one_in_flight_us"], "p50"),
            _us(each["nodes_cpu_us_per_command"]),
        ),
    ),
    "acceptors": _peers(
        "acceptors",
        ("acceptor", "requests/s", "one in flight, p50", "CPU per request", "in all servers"),
        lambda each: (
            rounded(each["requests_per_s"]),
            *_ms(each["one_in_flight_us"], "p50"),
            _us(each["acceptor_cpu_us_per_request"]),
            _us(each["servers_cpu_us_per_request"]),
        ),
    ),
    "books": _peers(
        "books", ("order book", "messages/s"), lambda each: (rounded(each["messages_per_s"]),)
    ),
}


def _conditions(record: Facts) -> Rows:
    host, results = record["host"], record["results"].values()
    stolen = max(each.get("stolen_share") or 0 for each in results)
    build = "with" if host["compiled"] else "without"
    yield "condition", "value"
    yield "commit and date", f"{record['commit']}, {record['date']}"
    for commit, names in record.get("kept", {}).items():
        yield f"figures of the earlier commit {commit}", "; ".join(names)
    yield "processor", f"{host['usable_cpus']} cores of {host['cpu']}"
    yield "software", f"Python {host['python']}, {build} the compiled core"
    yield "a fixed loop of Python", f"{rounded(record['calibration']['python_loop_ms'])} ms"
    yield "an fdatasync", _us(record["calibration"]["fdatasync_us"])
    yield "most time that the host took from a load", f"{100 * stolen:.1f} %"


def with_tables(page: str, record: Facts) -> str:
    """The page with each table between `<!-- table: NAME -->` and `<!-- end -->` written again."""

    def table(place: re.Match[str]) -> str:
        name = place[2]
        rows = _conditions(record) if name == "conditions" else _TABLES[name](record["results"])
        head, *body = (f"| {' | '.join(row)} |" for row in rows)
        rule = "|---" * (head.count(" | ") + 1) + "|"
        return "\n".join((place[1], head, rule, *body, "", place[3]))

    return _PLACE.sub(table, page)
