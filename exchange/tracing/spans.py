"""Joins the time stamps that the processes have for one request into spans. Pure.

The stages follow each other without a gap, so their durations add up to that of the request.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, TypedDict

from replicated_exchange.cluster.replication.traces import ClientSample, NodeSample
from replicated_exchange.exchange.tracing.requests import Request

STAGES: Final = (
    *("gateway.read", "gateway.queue", "failover", "to_leader"),
    *("leader.queue", "leader.replicate", "leader.match", "leader.publish"),
    *("to_gateway", "cluster", "gateway.report"),
)
"""In the order of time. "cluster" stands for the leader's stages if its sample is missing."""
FEED: Final = "feed"
FOLLOWER: Final = "follower.apply"
BESIDE: Final = (FEED, FOLLOWER)
"""Spans that the client's answer does not wait for."""


class Span(NamedTuple):
    """One stage in one process, in ns since 1970."""

    name: str
    process: str
    start_ns: int
    end_ns: int

    @property
    def duration_ns(self) -> int:
        return self.end_ns - self.start_ns


@dataclass(frozen=True, slots=True)
class Trace:
    """One request. `root` lasts from its bytes to those of its answer. `clock_shift_ns` was added
    to the leader's times, because they lay outside those of the gateway."""

    trace_id: str
    protocol: str
    request: Request
    root: Span
    spans: Sequence[Span]
    log_index: int
    term: int
    entry_commands: int
    feed_messages: int
    clock_shift_ns: int
    partition: int | None = None

    def as_json(self) -> Mapping[str, object]:
        """All facts, for a printer or an exporter."""
        return {
            "trace_id": self.trace_id,
            "gateway": self.root.process,
            **self.request._asdict(),
            "protocol": self.protocol,
            "log_index": self.log_index,
            "term": self.term,
            "entry_commands": self.entry_commands,
            "feed_messages": self.feed_messages,
            "clock_shift_ns": self.clock_shift_ns,
            **({} if self.partition is None else {"partition": self.partition}),
            "start_ns": self.root.start_ns,
            "duration_ns": self.root.duration_ns,
            "spans": [span._asdict() | {"duration_ns": span.duration_ns} for span in self.spans],
        }


def joined(
    gateway: str,
    protocol: str,
    client: ClientSample,
    nodes: Mapping[str, NodeSample],
    feed: tuple[str, int] | None,
) -> Trace:
    """Make the trace of a request of which at least one node has a sample. `feed` is the
    market-data process with the time at which it applied the entry's last message."""
    leader = next((name for name, sample in nodes.items() if sample.committed_ns), None)
    entry = nodes[leader] if leader else next(iter(nodes.values()))
    # A leader that has proposed the entry before the last resend has lost its role since.
    is_whole = leader is not None and (
        not client.resent_ns or _start_ns(entry) >= client.resent_ns or _is_apart(client, entry)
    )
    ends = [("gateway.read", gateway, client.submitted_ns)]
    ends.append(("gateway.queue", gateway, client.sent_ns))
    if client.resent_ns:
        ends.append(("failover", gateway, client.resent_ns))
    shift_ns = 0
    if leader and is_whole:
        shift_ns = _clock_shift_ns(client, entry)
        ends += [(name, leader, end_ns + shift_ns) for name, end_ns in _leader_ends(entry)]
    ends.append(("to_gateway" if is_whole else "cluster", gateway, client.answered_ns))
    ends.append(("gateway.report", gateway, client.reported_ns))
    spans = list(_in_a_row(client.received_ns, client.reported_ns, ends))
    if leader and feed:
        start_ns = entry.committed_ns + shift_ns  # line B may be ahead of the leader's match
        spans.append(Span(FEED, feed[0], start_ns, max(feed[1], start_ns)))
    for name, sample in nodes.items():
        if name != leader:
            spans.append(Span(FOLLOWER, name, sample.applying_ns, sample.published_ns))
    request = Request(*entry.description)
    end_ns = max(client.reported_ns, client.received_ns)
    return Trace(
        *(client.trace_id, protocol, request),
        Span(request.action, gateway, client.received_ns, end_ns),
        spans,
        *(entry.log_index, entry.term, entry.commands),
        feed_messages=entry.next_message - entry.first_message,
        clock_shift_ns=shift_ns,
    )


def _start_ns(entry: NodeSample) -> int:
    return entry.arrived_ns or entry.proposed_ns


def _is_apart(client: ClientSample, entry: NodeSample) -> bool:
    """Whether the entry starts before the first send, which only different clocks explain."""
    return _start_ns(entry) < client.sent_ns


def _leader_ends(entry: NodeSample) -> Iterator[tuple[str, int]]:
    yield "to_leader", _start_ns(entry)
    if entry.arrived_ns:
        yield "leader.queue", entry.proposed_ns
    yield "leader.replicate", entry.committed_ns
    yield "leader.match", entry.applied_ns
    yield "leader.publish", entry.published_ns


def _clock_shift_ns(client: ClientSample, entry: NodeSample) -> int:
    """The leader works between the gateway's send and its receipt. If the clocks contradict that,
    assume that both ways through the network have taken equally long."""
    before_ns = _start_ns(entry) - (client.resent_ns or client.sent_ns)
    after_ns = client.answered_ns - entry.published_ns
    return 0 if before_ns >= 0 and after_ns >= 0 else (after_ns - before_ns) // 2


def _in_a_row(start_ns: int, last_ns: int, ends: Iterable[tuple[str, str, int]]) -> Iterator[Span]:
    for name, process, stamp_ns in ends:
        end_ns = max(start_ns, min(stamp_ns, last_ns))
        yield Span(name, process, start_ns, end_ns)
        start_ns = end_ns


class StageRow(TypedDict):
    stage: str
    samples: int
    p50_us: float
    p90_us: float
    p99_us: float
    max_us: float
    share: float | None


def summary(traces: Sequence[Trace]) -> list[StageRow]:
    """For each stage that occurs, and for "total": percentiles in microseconds by nearest rank, and
    the stage's share of the time of all requests."""
    durations: dict[str, list[int]] = {name: [] for name in (*STAGES, "total", *BESIDE)}
    for trace in traces:
        durations["total"].append(trace.root.duration_ns)
        for span in trace.spans:
            durations[span.name].append(span.duration_ns)
    total_ns = max(sum(durations["total"]), 1)
    return [
        {
            "stage": name,
            "samples": len(values),
            "p50_us": percentile_us(values, 50),
            "p90_us": percentile_us(values, 90),
            "p99_us": percentile_us(values, 99),
            "max_us": percentile_us(values, 100),
            "share": None if name in BESIDE else round(sum(values) / total_ns, 4),
        }
        for name, values in ((name, sorted(values)) for name, values in durations.items())
        if values
    ]


def percentile_us(ascending: Sequence[int], rank: int) -> float:
    """By nearest rank, of durations in ns."""
    return round(ascending[-(-len(ascending) * rank // 100) - 1] / 1_000, 1)
