"""fairness: whether some gateways or members reach the log later than others."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from replicated_exchange.cluster.errors import Unreachable
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.replication.traces import FIRST_SAMPLED
from replicated_exchange.exchange.commands.cluster.trace import (
    about_unmatched,
    period_of,
    sampling_of,
)
from replicated_exchange.exchange.commands.dates import (
    local_calendar,
    time_range,
    time_range_options,
)
from replicated_exchange.exchange.commands.options import (
    EXIT_OK,
    EXIT_PROBLEM,
    cli,
    config_verb,
    named_partition,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.supervision.lifecycle import chosen_partitions
from replicated_exchange.exchange.terminal.output import Table, counted, report, warn
from replicated_exchange.exchange.tracing.collector import Collector
from replicated_exchange.exchange.tracing.fairness import (
    BURSTS,
    FEW,
    OF_GATEWAY,
    SAMPLES_MIN,
    SLOW,
    compared,
)
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.standing import NAMES_PER_QUERY

_MEANINGS: Final = {
    SLOW: "it reaches the leader much later than the fastest one. `exchange cluster trace "
    "--gateway NAME` shows the stages",
    OF_GATEWAY: "the member's gateway is slow",
    BURSTS: "its late requests came in bursts, in which they wait for each other",
    FEW: f"a comparison needs {SAMPLES_MIN} samples. On a small exchange, set trace.one_in = 1 "
    "to sample each request, and restart with `exchange cluster roll --all`",
}
_OF_THE_START: Final = (
    "so a gateway's rows can show mostly the time after its start. To see a later delay, use "
    "--from. On a small exchange, also set trace.one_in = 1"
)
_COLUMNS: Final = (
    "p50, p99: the whole delay. The next columns are the medians of its parts",
    "inside: in the gateway; network: on the way to the leader; leader: in the leader's queue",
)
_TIMES: Final = {
    **{"p50": "p50_us", "p99": "p99_us"},
    **{"inside": "gateway_us", "network": "network_us", "leader": "leader_us"},
}


@config_verb(cli, "cluster fairness", "exchange cluster fairness --from 1h")
@time_range_options
def fairness(config: Config, start: str | None, end: str | None) -> int:
    """Compare the delay from socket to log among gateways and members.

    Uses the samples of `exchange cluster trace`, and marks the outliers. Exit 1 if a gateway or a
    member is marked as slow.
    """
    sampling = sampling_of(config)
    first_ns, end_ns = time_range(start, end, local_calendar(config))
    partitions = chosen_partitions(config, named_partition())
    collector = Collector(partitions)
    traces = [one for one in system.run(collector.read()) if first_ns <= one.root.start_ns < end_ns]
    problems = list(collector.problems.values())
    rows: dict[str, list[dict[str, Any]]] = {"gateways": [], "members": []}
    parts: list[str | Table] = []
    has_compared = False
    for each in partitions:  # only the requests to one leader compete
        own = [one for one in traces if (one.partition or 0) == each.partition]
        try:
            firms = system.run(_firms(Nodes(each), sorted({one.request.session for one in own})))
        except Unreachable as error:
            firms = {}
            problems.append(f"the members are named by their sessions: {error}")
        where = f" of partition {each.partition}" if config.partitions else ""
        label = {"partition": each.partition} if config.partitions else {}
        for title, found in compared(own, firms).items():
            has_compared |= sum(row["sample_count"] >= SAMPLES_MIN for row in found) > 1
            rows[title] += [row | label for row in found]
            parts += ["", Table(title.capitalize() + where, map(_shown, found))] if found else []
    for problem in problems:
        warn(problem)
    left_out = len(traces) - sum(row["sample_count"] for row in rows["gateways"])
    marks = {row["mark"] for found in rows.values() for row in found}
    unmatched = sum(first_ns <= each < end_ns for each in collector.unmatched_ns)
    if parts:
        parts = [f"From socket to log: {period_of(traces)}, in ms", *parts, "", *_COLUMNS]
    if traces or unmatched:
        parts += _notes(marks, left_out, unmatched, has_compared=has_compared)
    else:
        parts = [f"no request has been sampled{' in that time' * bool(start or end)}: {sampling}"]
    is_young = any(row["sample_count"] < 2 * FIRST_SAMPLED for row in rows["gateways"])
    if has_compared and is_young and config.trace.one_in > 1 and not start:
        parts.append(f"{sampling}, {_OF_THE_START}")
    left_out += unmatched
    facts = {"problems": problems, "has_compared": has_compared, "left_out_count": left_out}
    report(facts | rows, *parts)
    return EXIT_PROBLEM if SLOW in marks else EXIT_OK


async def _firms(nodes: Nodes, sessions: Sequence[str]) -> dict[str, str]:
    """The firm of each session."""
    found: dict[str, str] = {}
    for first in range(0, len(sessions), NAMES_PER_QUERY):
        names = sessions[first : first + NAMES_PER_QUERY]
        accounts = dict(await nodes.ask(catalog.SESSION_ACCOUNTS, "*", *names, of_leader=False))
        rows = await nodes.ask(catalog.NAMED_ACCOUNTS, *accounts.values(), of_leader=False)
        firms = {account: firm for account, firm, *_ in rows}
        found |= {session: firms.get(account) or account for session, account in accounts.items()}
    return found


def _shown(row: Mapping[str, Any]) -> dict[str, Any]:
    names = {key: row[key] for key in ("member", "gateway") if key in row}
    times = {name: f"{row[key] / 1_000:.3f}" for name, key in _TIMES.items()}
    return names | {"samples": row["sample_count"]} | times | {"mark": row["mark"]}


def _notes(marks: set[str], left_out: int, unmatched: int, *, has_compared: bool) -> Iterator[str]:
    if not has_compared:
        yield f"nothing was compared: that needs two gateways or members with {SAMPLES_MIN} samples"
    elif marks - {FEW} == {""}:
        yield "no outlier was found"
    yield from (f"{mark}: {text}" for mark, text in _MEANINGS.items() if mark in marks)
    if left_out:
        yield (
            f"{counted(left_out, 'request', 'is', 'are')} left out, because of a failover, or "
            "because the leader of that time has stopped or restarted, and has lost its samples"
        )
    if unmatched:
        yield about_unmatched(unmatched)
