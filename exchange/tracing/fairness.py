"""Compares the delays from the socket to the log among gateways and members. Pure.

docs/operate/tracing.md explains the figures and the marks.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from math import sqrt
from statistics import median_low
from typing import Final, NamedTuple, TypedDict

from replicated_exchange.exchange.tracing.spans import Trace, percentile_us

SLOW, OF_GATEWAY, BURSTS, FEW = "slow", "its gateway", "bursts", "few samples"
SAMPLES_MIN: Final = 20
_MARGIN_NS: Final = 1_000_000
"""The protocols differ by less than this on a healthy exchange."""
_BURST_FACTOR: Final = 3
_DEVIATIONS: Final = 2.5
"""Of the sign test. Chance marks less than 1 in 100 rows whose true median is at the limit."""


class Delay(NamedTuple):
    """The way of one request to its place in the log."""

    gateway_ns: int
    network_ns: int
    leader_ns: int
    log_index: int
    entry_commands: int

    @property
    def way_ns(self) -> int:
        """The part that can change the order of requests. The wait at the leader depends on the
        load of the moment, and is the same for all who arrive then."""
        return self.gateway_ns + self.network_ns


class Figures(TypedDict):
    """Percentiles of the whole delay, and the median of each of its parts."""

    sample_count: int
    p50_us: float
    p90_us: float
    p99_us: float
    gateway_us: float
    network_us: float
    leader_us: float


class GatewayRow(Figures):
    gateway: str
    mark: str


class MemberRow(GatewayRow):
    member: str


def delay_of(trace: Trace) -> Delay | None:
    """None if the request has met a failover, or the leader's sample is lost. The network counts
    with half of the round trip, in which the difference of the two clocks cancels out."""
    ns = {span.name: span.duration_ns for span in trace.spans}
    if "failover" in ns or "leader.queue" not in ns:
        return None
    return Delay(
        ns["gateway.read"] + ns["gateway.queue"],
        (ns["to_leader"] + ns["to_gateway"]) // 2,
        ns["leader.queue"],
        trace.log_index,
        trace.entry_commands,
    )


def compared(traces: Iterable[Trace], firms: Mapping[str, str]) -> dict[str, list[GatewayRow]]:
    """The rows of the gateways and of the members of one partition, with the slowest first. `firms`
    has the firm of each session. Any other session is a member of its own."""
    by_member: dict[str, dict[str, list[Delay]]] = defaultdict(lambda: defaultdict(list))
    for trace in traces:
        if delay := delay_of(trace):
            session = trace.request.session
            by_member[trace.root.process][firms.get(session, session)].append(delay)
    whole = {name: [x for one in own.values() for x in one] for name, own in by_member.items()}
    best = {name: _fastest([whole[name], *own.values()]) for name, own in by_member.items()}
    fastest = _fastest(best.values())
    gateways: list[GatewayRow] = []
    members: list[GatewayRow] = []
    for name, own in by_member.items():
        # One fast member shows that the gateway is not the cause.
        of_gateway = _mark(best[name], fastest) and _mark(whole[name], fastest)
        gateways.append({"gateway": name, **_figures(whole[name]), "mark": of_gateway})
        for member, delays in own.items():
            mark = _mark(delays, fastest)
            if mark and of_gateway == SLOW and _mark(delays, best[name]) != SLOW:
                mark = OF_GATEWAY
            row: MemberRow = {"member": member, "gateway": name, **_figures(delays), "mark": mark}
            members.append(row)
    return {
        title: sorted(rows, key=lambda row: -row["p50_us"])
        for title, rows in (("gateways", gateways), ("members", members))
    }


def _way_ns(delays: Sequence[Delay]) -> int:
    return median_low(each.way_ns for each in delays)


def _fastest(groups: Iterable[Sequence[Delay]]) -> Sequence[Delay]:
    return min((each for each in groups if len(each) >= SAMPLES_MIN), key=_way_ns, default=())


def _mark(delays: Sequence[Delay], fastest: Sequence[Delay]) -> str:
    if len(delays) < SAMPLES_MIN:
        return FEW
    limit_ns = _way_ns(fastest) + max(_way_ns(fastest), _MARGIN_NS)
    calm_max = _BURST_FACTOR * median_low(each.entry_commands for each in fastest)
    # The requests of one entry share their luck, so they count once.
    calm = {each.log_index: each for each in delays if each.entry_commands <= calm_max}
    if _are_late([*calm.values()], limit_ns):
        return SLOW
    return BURSTS if _are_late(delays, limit_ns) else ""


def _are_late(delays: Sequence[Delay], limit_ns: int) -> bool:
    count, late = len(delays), sum(each.way_ns > limit_ns for each in delays)
    return count >= SAMPLES_MIN and 2 * late > count + _DEVIATIONS * sqrt(count)


def _figures(delays: Sequence[Delay]) -> Figures:
    totals = sorted(each.way_ns + each.leader_ns for each in delays)
    return {
        "sample_count": len(delays),
        "p50_us": percentile_us(totals, 50),
        "p90_us": percentile_us(totals, 90),
        "p99_us": percentile_us(totals, 99),
        "gateway_us": percentile_us(sorted(each.gateway_ns for each in delays), 50),
        "network_us": percentile_us(sorted(each.network_ns for each in delays), 50),
        "leader_us": percentile_us(sorted(each.leader_ns for each in delays), 50),
    }
