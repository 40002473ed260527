"""The options of a run, drawn from its seed, so that runs differ in kind and not only in timing."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from pathlib import Path
from random import Random

from replicated_exchange.cluster.settings import Address, NodeSettings
from replicated_exchange.cluster.snapshots.node_storage import NodeFolders
from replicated_exchange.harness.simulation.network import Faults
from replicated_exchange.oms.commands import CommandKind, LoadReferenceData, SetTradingState
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.state.reference_data import Account, Instrument, SessionDefinition

SESSIONS = ("CLIENT1", "CLIENT2", "CLIENT3")
REFERENCE_DATA = (
    tuple(
        tuple(Instrument(symbol, locate, 100, 1, 1_000_000, 1000, 1_000_000))
        for locate, symbol in enumerate(("AAPL", "MSFT"), start=1)
    ),
    tuple(tuple(Account(f"ACC{i}", "FIRM", 1_000_000, 10**15)) for i in (1, 2, 3)),
    tuple(tuple(SessionDefinition(name, f"ACC{i}")) for i, name in enumerate(SESSIONS, start=1)),
)
FOLDERS = NodeFolders(Path("node"), {})
NOWHERE = Address("simulated", 0)
_NODES = NodeSettings(
    node_id=0,
    raft_addresses={},
    client_addresses={},
    raft_bind=NOWHERE,
    client_bind=NOWHERE,
    http_bind=NOWHERE,
    data_dir=FOLDERS.wal.parent,
    clock_tick_ms=0,
    suspect_after_ms=60,
    segment_bytes=32 << 10,
    snapshot_after_bytes=1 << 30,
    snapshot_chunk_bytes=4 << 10,
    replay_check_interval_s=0,
    gateway_grace_ms=2_000,
    max_clock_difference_ms=1 << 40,
    first_commands=(
        LoadReferenceData(CommandKind.LOAD_REFERENCE_DATA, *REFERENCE_DATA),
        SetTradingState(CommandKind.SET_TRADING_STATE, "", int(TradingState.TRADING), ""),
    ),
)
SAME_LEADER_AGAIN = "same leader again"
"""It needs five members."""
DISK_LOST = "disk lost, leader cut off"
SCENARIO_NAMES = (
    SAME_LEADER_AGAIN,
    "alone with a stale node",
    DISK_LOST,
    "disk lost after an acknowledgement",
    "terms that nobody sees",
    "a vote that comes twice",
)
_NO_LIMIT = 1 << 40


@dataclass(slots=True)
class Options:
    """One draw; by default three nodes and one gateway without faults, with the limits of live
    ones. Times are virtual seconds."""

    members: tuple[int, ...] = (1, 2, 3)
    observers: tuple[int, ...] = ()
    links: Faults = field(default_factory=Faults)
    nodes: NodeSettings = _NODES
    """The settings that all nodes share."""
    fault_weights: list[int] = field(default_factory=list)
    """How often each kind of fault happens."""
    scenario_weights: list[int] = field(default_factory=list)
    """How often each of SCENARIO_NAMES is tried; none at all in some runs."""
    pause_s: float = 0.1
    """Mean time between two faults."""
    safety_s: float = 1.0
    """How long faults are injected."""
    slow_disks_s: float = 0.0
    send_bytes: int = 1 << 20
    apply_entries: int = 512
    backlog_bytes: int = 4 << 20
    sessions: tuple[str, ...] = SESSIONS[:1]
    orders_max: int = 3


def with_members(settings: NodeSettings, members: tuple[int, ...]) -> NodeSettings:
    """The settings with these voters beside their observers. The addresses are never used."""
    addresses = dict.fromkeys((*members, *settings.observer_ids), NOWHERE)
    return replace(settings, raft_addresses=addresses, client_addresses=addresses)


def draw_options(rng: Random, fault_kinds: int) -> Options:
    """The options of a run with so many kinds of faults."""
    members = (1, 2, 3) if rng.random() < 0.6 else (1, 2, 3, 4, 5)
    links = Faults(
        delay_s=rng.choice((0.0001, 0.0005, 0.005)),
        jitter_s=rng.choice((0.0002, 0.001, 0.01)),
    )
    if rng.random() < 0.5:
        links.unruly = rng.choice((0.01, 0.03, 0.1))
        links.echo_s = rng.choice((0.02, 0.2))
        kinds = ("", "append_entries", "next_node_idx", "request_vote", "response_vote")
        links.dropped, links.doubled = rng.choice(kinds), rng.choice(kinds)
    heartbeat_ms, suspect_after_ms = rng.choice(((10, 60), (20, 60), (25, 60), (25, 100)))
    return Options(
        members=members,
        links=links,
        nodes=replace(
            _NODES,
            heartbeat_ms=heartbeat_ms,
            suspect_after_ms=suspect_after_ms,
            segment_bytes=rng.choice((1 << 10, 4 << 10, 32 << 10)),
            snapshot_after_bytes=rng.choice((1_000, 4_000, 1 << 30, 1 << 30)),
            snapshot_chunk_bytes=rng.choice((512, 4 << 10)),
        ),
        fault_weights=_some(rng, fault_kinds),
        scenario_weights=_some(rng, len(SCENARIO_NAMES)) if rng.random() < 0.6 else [],
        pause_s=rng.choice((0.02, 0.05, 0.1, 0.2)),
        safety_s=rng.choice((0.5, 1.0, 1.0, 2.0)),
        slow_disks_s=rng.choice((0.0, 0.0, 0.0, 0.0, 0.0, 0.03, 0.15)),
        send_bytes=rng.choice((1 << 20, 1 << 20, 1_000, 1)),
        apply_entries=rng.choice((512, 512, 1, 4)),
        backlog_bytes=rng.choice((_NO_LIMIT, _NO_LIMIT, 0, 500)),
        sessions=SESSIONS[: rng.choice((1, 1, 2, 3))],
        orders_max=rng.choice((1, 1, 2, 4)),
    )


def _some(rng: Random, number: int) -> list[int]:
    """Weights, most of them 0: a few kinds of faults at a time meet one another more often."""
    weights = [rng.choice((0, 0, 0, 1, 3)) for _ in range(number)]
    if not any(weights):
        weights[rng.randrange(number)] = 1
    return weights
