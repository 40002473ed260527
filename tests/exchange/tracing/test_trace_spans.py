"""The samples of one request become spans, a summary and OpenTelemetry spans."""

from __future__ import annotations

from replicated_exchange.cluster.replication.traces import ClientSample, NodeSample
from replicated_exchange.exchange.tracing.spans import STAGES, Trace, joined, summary

ID = "0123456789abcdef" * 2
CLIENT = ClientSample(ID, 1_000, 1_010, 1_020, 0, 1_900, 1_950)
REQUEST = ("order", "CLIENT1", "o1", "AAPL")


def node(*times_ns: int, ahead_ns: int = 0) -> NodeSample:
    shifted = (time_ns and time_ns + ahead_ns for time_ns in times_ns)
    return NodeSample(1, ID, "fix-1", REQUEST, 7, 2, 3, 40, 42, *shifted)


LEADER = (1_100, 1_150, 1_600, 1_610, 1_700, 1_820)
FOLLOWER = node(0, 0, 0, 1_800, 1_850, 1_880)


def trace_of(client: ClientSample = CLIENT, **nodes: NodeSample) -> Trace:
    return joined("gateway-fix", "fix", client, nodes, ("marketdata", 1_830))


def stages(trace: Trace) -> dict[str, int]:
    found = {span.name: span.duration_ns for span in trace.spans if span.name in STAGES}
    assert sum(found.values()) == trace.root.duration_ns
    return found


WHOLE = {
    "gateway.read": 10,
    "gateway.queue": 10,
    "to_leader": 80,
    "leader.queue": 50,
    "leader.replicate": 450,
    "leader.match": 100,
    "leader.publish": 120,
    "to_gateway": 80,
    "gateway.report": 50,
}


def test_the_stages_add_up_to_the_request() -> None:
    trace = trace_of(a=FOLLOWER, b=node(*LEADER))
    assert stages(trace) == WHOLE
    assert trace.spans[-2:] == [
        ("feed", "marketdata", 1_600, 1_830),
        ("follower.apply", "a", 1_800, 1_880),
    ]
    assert (trace.clock_shift_ns, trace.feed_messages) == (0, 2)


def test_a_leader_with_another_clock_is_moved_between_send_and_receipt() -> None:
    for ahead_ns in (-700, 5_000):
        trace = trace_of(b=node(*LEADER, ahead_ns=ahead_ns))
        assert (stages(trace), trace.clock_shift_ns) == (WHOLE, -ahead_ns)


def test_without_the_leaders_sample_the_nodes_are_one_stage() -> None:
    assert stages(trace_of(a=FOLLOWER))["cluster"] == 880


def test_the_wait_for_a_new_leader_is_a_stage() -> None:
    found = stages(trace_of(CLIENT._replace(resent_ns=1_090), b=node(*LEADER)))
    assert (found["failover"], found["to_leader"]) == (70, 10)


def test_a_former_leaders_times_are_not_put_behind_the_failover() -> None:
    found = stages(trace_of(CLIENT._replace(resent_ns=1_850), b=node(*LEADER)))
    assert (found["failover"], found["cluster"]) == (830, 50)


def test_the_summary_has_percentiles_and_shares() -> None:
    late = [CLIENT._replace(reported_ns=1_900 + 1_000 * rank) for rank in range(1, 101)]
    rows = {row["stage"]: row for row in summary([trace_of(c, b=node(*LEADER)) for c in late])}
    report = rows["gateway.report"]
    assert [report[f"{name}_us"] for name in ("p50", "p90", "p99", "max")] == [50, 90, 99, 100]
    assert (report["share"], rows["total"]["share"], rows["feed"]["share"]) == (0.9825, 1, None)
    assert summary([]) == []
