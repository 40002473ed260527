"""The history of the operations page and its overall state, without processes."""

from __future__ import annotations

import copy
from functools import partial

import pytest
from support.embedded import embedded_exchange

from replicated_exchange.cluster.errors import NoQuorum
from replicated_exchange.cluster.machine.timings import Timings
from replicated_exchange.cluster.reader import EventReader, Position, ReadBatch
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.gateway.operations import sampler
from replicated_exchange.gateway.operations.health import count_instruments, overall_state
from replicated_exchange.gateway.operations.history import RANGES, History, Measurement
from replicated_exchange.gateway.operations.overview import _post_trade_parts
from replicated_exchange.gateway.operations.sampler import Reading, Sampler
from replicated_exchange.oms.commands import CommandKind, EnterOrder
from replicated_exchange.oms.events import EventKind

START = 960_000.0


class Events:
    """Of four events, one is an order, two are the sides of a trade, and one is of another kind."""

    is_away = False
    read = 0

    async def batches(self, after: Position, until: Position):
        if self.is_away:
            raise NoQuorum
        kinds = (EventKind.ORDER_ACCEPTED, *[EventKind.ORDER_EXECUTED] * 2)
        numbers = range(after.number + 1, until.number + 1)
        self.read += len(numbers)
        yield ReadBatch(0, 0, [(n, (kinds[n % 4],)) for n in numbers if n % 4 < 3], until, 0)


class Cluster:
    """Two nodes that the test reads every two seconds."""

    def __init__(self) -> None:
        self.events = Events()
        self.sampler = Sampler(None, [1, 2], lambda **_: self.events)
        self.time_s, self.event_seq = START, 0
        self.leader, self.term = 1, 1
        self.started_s = {1: 0.0, 2: 0.0}
        self.timings = {1: Timings(), 2: Timings()}
        self._before = Reading(0.0, {})

    async def read(self, events: int = 0, commit_s: float = 0.0, seconds: float = 2.0) -> None:
        self.time_s, self.event_seq = self.time_s + seconds, self.event_seq + events
        if commit_s:
            self.timings[self.leader].add(commit_s)
        now = Reading(self.time_s, {node: self._status(node) for node in (1, 2)})
        await self.sampler.take(self._before, now)
        self._before = now

    def _status(self, node: int) -> dict:
        counts = list(self.timings[node].counted[1])
        return {
            **dict.fromkeys(("commit_index", "applied_index", "journal_bytes"), 0),
            "executed_commands": int(3 * (self.time_s - self.started_s[node])),
            "node_id": node,
            "role": "leader" if node == self.leader else "follower",
            "term": self.term,
            "event_seq": self.event_seq,
            "uptime_s": self.time_s - self.started_s[node],
            "timings": dict.fromkeys(("replicate", "apply", "fsync"), counts),
        }

    def last(self, count: int, figure: str, key: str) -> list:
        return self.sampler.history.read("5m", [figure])["figures"][figure][key][-count:]


async def test_rates_and_percentiles_are_those_of_each_interval():
    cluster = Cluster()
    await cluster.read(1_000, 0.5)
    for events, commit_s in ((40, 0.002), (0, 0.0), (8, 0.05)):
        await cluster.read(events, commit_s)
    assert cluster.last(4, "orders", "rate") == [None, 5, 0, 1]
    assert cluster.last(4, "trades", "rate") == [None, 5, 0, 1]
    assert cluster.last(4, "commit", "p99Us") == [None, 2_000, None, 50_000]
    assert cluster.last(4, "commit", "measured") == [0, 1, 1, 1]


async def test_a_failover_leaves_a_gap_and_marks_and_a_restart_no_false_value():
    cluster = Cluster()
    await cluster.read()
    await cluster.read(8, 0.001)
    cluster.leader = 0
    await cluster.read()
    cluster.leader, cluster.term = 2, 2
    cluster.started_s[1], cluster.timings[1] = cluster.time_s + 1, Timings()
    await cluster.read(400, 0.003)
    await cluster.read(16, 0.004)
    assert cluster.last(4, "orders", "rate") == [1, None, None, 2]
    assert cluster.last(4, "commit", "p50Us") == [1_000, None, 3_000, 4_000]
    assert cluster.last(4, "commands.1", "rate") == [3, 3, None, 3]
    marks = cluster.sampler.history.read("1h", [])["marks"]
    assert [each["text"] for each in marks] == ["Node 1 has restarted", "Node 2 leads in term 2"]
    assert [each["kind"] for each in marks] == ["restart", "leader"]


@pytest.mark.parametrize("fault", ["unreadable", "paused", "numbers go back"])
async def test_what_was_not_counted_is_a_gap_and_not_zero(fault):
    cluster = Cluster()
    await cluster.read(100)
    cluster.events.is_away = fault == "unreadable"
    await cluster.read(-8 if "back" in fault else 8, seconds=60 if fault == "paused" else 2)
    cluster.events.is_away = False
    await cluster.read(8)
    assert cluster.last(2, "orders", "rate") == [None, 1]


@pytest.mark.parametrize(("watched_s", "read"), [(0, 2_000), (120, 10_000)])
async def test_a_busy_exchange_costs_a_bounded_read_and_its_rates_are_marked_as_estimates(
    watched_s, read, monkeypatch
):
    monkeypatch.setattr(sampler, "WATCHED_S", watched_s)
    cluster = Cluster()
    cluster.sampler.note_viewer()
    await cluster.read()
    await cluster.read(800_000)
    assert cluster.events.read == read
    assert cluster.last(1, "orders", "rate") == [100_000]
    assert cluster.sampler.history.read("5m", [])["isEstimate"][-2:] == [False, True]


@pytest.mark.slow
@pytest.mark.embedded
async def test_the_packed_events_of_real_nodes_are_counted(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        nodes = node_addresses(exchange.config)
        for name in "abc":
            order = EnterOrder(
                CommandKind.ENTER_ORDER, "CLIENT1", 0, "ACC1", name, "NONE", 1, 2, 3, 1, 100
            )
            await admin.submit(nodes, order, owners=("CLIENT1",))
        last = (await exchange.wait_until_level())[1]["event_seq"]
        counting = Sampler(None, nodes, partial(EventReader, admin.tool_name(), nodes))
        counts = await counting._count(last, last, last)
        assert {name: count for name, count in counts.items() if count} == {"rejectedOrders": 3}


def test_long_steps_tell_how_much_was_measured_and_old_ones_are_dropped():
    history = History()
    for start_s in (START - 200_000, START + 1, START + 3, START + 19):
        history.add(Measurement(start_s, start_s + 2, {"orders": 10}, {}, {"lag": start_s % 10}))
    figures = history.read("1h", ["orders", "lag"])["figures"]
    assert figures["orders"]["rate"][-3:] == [None, 5, 5]
    assert figures["orders"]["measured"][-3:] == [0, 0.25, 1]
    assert figures["lag"]["level"][-2] == 9
    for second in range(0, 90_000, 100):
        history.add(Measurement(START + second, START + second + 2, {"orders": 1}))
    assert all(len(history._steps[name]) <= count + 1 for name, (_, count) in RANGES.items())


def node(number: int, role: str) -> dict:
    return {"node": number, "role": role, "isReady": True, "warnings": [], "isShortOfDisk": False}


def process(name: str, takes_orders: bool) -> dict:
    facts = {"title": "a process", "task": "", "answers": True, "problem": None}
    return {"name": name, "takesOrders": takes_orders, "partner": None, "waits": False, **facts}


WELL = {
    "nodes": [node(1, "leader"), node(2, "standby"), node(3, "follower")],
    "processes": [process("fix", True), process("web", True), process("new", False)],
    "feed": {"missing": 0},
    "stopped": [],
    "states": ["TRADING", "TRADING"],
}
SILENT = {"answers": False, "problem": "no answer"}
GONE = {"role": None, "isReady": False}


def stop(scope: str, symbol: str = "") -> dict:
    return {"scope": scope, "name": "X", "symbol": symbol, "status": "HALTED"}


@pytest.mark.parametrize(
    ("changes", "level", "title"),
    [
        ({}, "ok", None),
        ({"states": ["TRADING", "ENDED"]}, "ok", None),
        ({("nodes", 0): GONE}, "down", "The exchange has no leader"),
        ({("nodes", 0): {"isReady": False}}, "down", "The exchange has no leader"),
        ({("nodes", 1): GONE, ("nodes", 2): GONE}, "unknown", "The leader may have no majority"),
        ({("nodes", 2): GONE}, "degraded", "Node 3 does not answer"),
        ({("nodes", 1): {"warnings": ["clock"]}}, "degraded", "Node 2 has a warning"),
        ({("nodes", 0): {"lostHistory": "payouts wait"}}, "degraded", "History was lost"),
        ({("nodes", 1): {"isShortOfDisk": True}}, "down", "The disk of node 2 is nearly full"),
        ({"stopped": [stop("everybody")]}, "down", "The kill switch is on for everybody"),
        ({"stopped": [stop("firm")]}, "degraded", "Members are stopped"),
        ({"stopped": [stop("everybody", each) for each in "01"]}, "down", "No instrument is"),
        ({"stopped": None}, "unknown", "The state of the market is unknown"),
        ({"states": ["HALTED", "EMERGENCY_CLOSED"]}, "down", "No instrument is trading"),
        ({"states": ["HALTED", "TRADING"]}, "degraded", "1 instrument is halted"),
        ({"states": ["CLOSED", "PRE_OPEN"]}, "closed", "No instrument is trading"),
        ({"states": []}, "closed", "No instrument is trading"),
        ({("processes", 0): SILENT}, "degraded", "No answer from 1 gateway"),
        (
            {("processes", 0): SILENT, ("processes", 1): {"problem": "cut off"}},
            "down",
            "No service",
        ),
        ({("processes", 2): SILENT}, "degraded", "A process does not answer"),
        ({("processes", 0): {"waits": True, "partner": "web"}}, "ok", None),
        ({("processes", 0): SILENT | {"partner": "web"}}, "degraded", "web has no spare"),
        (
            {("processes", 0): SILENT | {"partner": "web"}, ("processes", 1): SILENT},
            "down",
            "No answer from 2 gateways",
        ),
        ({"feed": {"missing": 3}}, "degraded", "The feed has a gap"),
    ],
)
def test_the_state_is_ok_only_if_nothing_is_wrong(changes, level, title):
    overview = copy.deepcopy(WELL)
    for key, value in changes.items():
        if isinstance(key, tuple):
            overview[key[0]][key[1]] |= value
        else:
            overview[key] = value
    states = overview["states"]
    rows = [
        {"symbol": str(n), "trading_state": state, "has_ended": state == "ENDED"}
        for n, state in enumerate(states)
    ]
    overview["market"] = count_instruments(rows, overview["stopped"]) | {
        "total": len(rows),
        "states": {state: states.count(state) for state in states},
        "nextPhase": None,
    }
    found = overall_state(overview)
    assert found["level"] == level
    assert found["reasons"][0]["title"].startswith(title) if title else not found["reasons"]


def test_the_next_phase_has_the_time_of_the_exchange():
    following = {"phase": "PRE_OPEN", "time": "2027-03-02T13:00:00.000Z"}
    market = count_instruments([], []) | {"total": 0, "states": {}, "nextPhase": following}
    found = overall_state(WELL | {"market": market, "timeZone": "America/New_York"})
    assert found["reasons"][0]["text"].endswith("pre open at 08:00:00 New York time.")


@pytest.mark.parametrize(
    ("part", "has_bug"),
    [
        ({"problem": "it has failed", "has_bug": True}, True),
        ({"problem": "the database is away", "has_bug": False}, False),
        ({"problem": "internal error (KeyError): store cannot continue"}, True),  # earlier release
        ({"problem": "the database is away"}, False),
        ({"problem": ""}, False),
    ],
)
def test_a_part_with_a_bug_degrades_the_state(part, has_bug):
    rows = _post_trade_parts({"parts": {"store": part}}, None)
    assert [row["hasBug"] for row in rows] == [has_bug]
    expected = ("degraded", "The part store waits") if has_bug else ("ok", None)
    test_the_state_is_ok_only_if_nothing_is_wrong({"postTrade": rows}, *expected)
