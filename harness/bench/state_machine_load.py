"""The flows of `exchange dev bench throughput` in one process, for `exchange dev bench engine`.

The state machine starts from the same configuration, and the gateways' own code translates the
requests. They arrive in log entries as under full load, with the leader's own commands among them.
Only the state machine is timed.
"""

from __future__ import annotations

import gc
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from datetime import UTC
from itertools import cycle, islice
from random import Random
from statistics import median
from typing import Final

from replicated_exchange import native
from replicated_exchange.clients.fix_client import BEGIN_STRING, TARGET_COMP_ID
from replicated_exchange.cluster.codec import pack_commands, unpack_commands
from replicated_exchange.exchange.config import file as configuration
from replicated_exchange.exchange.config.settings import node_settings
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.gateway.fix.application import requests as fix_requests
from replicated_exchange.gateway.fix.application.dialects import DIALECTS
from replicated_exchange.gateway.fix.application.open_requests import Notes
from replicated_exchange.gateway.ouch.translate import translate as translate_ouch
from replicated_exchange.harness.bench.figures import NS_PER_S, Facts
from replicated_exchange.harness.bench.fix_load import DEFAULT_VERSION, FixFrames
from replicated_exchange.harness.bench.flow import (
    CYCLE,
    NS_PER_REQUEST,
    SWEEP_EVERY_NS,
    Flow,
    Kind,
    Step,
    Sweeps,
)
from replicated_exchange.harness.bench.load import Market
from replicated_exchange.harness.bench.market_flow import MarketFlow
from replicated_exchange.harness.bench.market_load import LABELS, Tape
from replicated_exchange.harness.bench.ouch_load import ouch_request
from replicated_exchange.harness.bench.rig import temporary_folder
from replicated_exchange.harness.bench.standing_orders import KEEPER, standing_orders
from replicated_exchange.native.events import PackedEvents
from replicated_exchange.oms.commands import Command
from replicated_exchange.oms.events import Event, EventKind
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import RULES, RULES_VERSION
from replicated_exchange.protocols import ouch50
from replicated_exchange.protocols.fix import (
    FixDecoder,
    FixEncoder,
    encode_body,
    format_utc_timestamp,
)

CLIENTS, SYMBOLS = 8, 100
_PIECE: Final = 1_000
"""Requests in one log entry, as under full load."""
_LONGEST_TURN: Final = 100
"""Requests of one client in a row."""
_START_NS: Final = 1_700_000_000 * NS_PER_S
_REFUSALS: Final = (EventKind.ORDER_REJECTED, EventKind.CANCEL_REJECTED, EventKind.NUMBER_REJECTED)


def timed(
    machine: ExchangeStateMachine, commands: bytes, now_ns: int, first_event_seq: int = 1
) -> tuple[Sequence[Event], float]:
    """Apply packed commands as a node does. Returns the events and the CPU seconds: with the
    compiled core from bytes to bytes, else from unpacked commands to unpacked events."""
    events: Sequence[Event]
    if native.IS_COMPILED:
        begun_s = time.process_time()
        events = packed = PackedEvents()
        machine.apply_packed(commands, now_ns, first_event_seq, packed)
    else:
        unpacked = unpack_commands(commands)
        begun_s = time.process_time()
        events = machine.apply_all(unpacked, now_ns, first_event_seq)
    return events, time.process_time() - begun_s


def prepare(machine: ExchangeStateMachine, commands: Iterable[Command], now_ns: int) -> int:
    """Apply each command and all entries that continue it, untimed. Returns the next free time.
    Orders would otherwise only wait behind the opening of a large exchange."""
    for first in commands:
        command: Command | None = first
        while command is not None:
            machine.apply(command, now_ns)
            now_ns += 1  # each time stamp has a budget of its own
            command = machine.continuation()
    return now_ns


def python_commands(machine: ExchangeStateMachine, applied: int) -> int:
    """How many of the `applied` commands that timed() gave to a machine ran in Python."""
    return machine.python_commands if native.IS_COMPILED else applied


def _fix_commands(session: str, account: str, frames: bytes) -> Iterator[Command]:
    sender = fix_requests.Sender(
        session, account, "", DIALECTS[DEFAULT_VERSION], UTC, 60, 0, Notes()
    )
    for message in FixDecoder().feed(frames):
        outcome = fix_requests.translate(message, int(message.get(34) or 0), "", sender)
        assert not isinstance(outcome, fix_requests.Answer), f"{message!r}: {outcome}"
        yield from outcome


def _client_commands(entry: str, session: str, account: str, flow: Flow) -> Iterator[Command]:
    """The endless commands of a client, as its gateway makes them."""
    frames, first = FixFrames(flow, session), 0
    while True:
        if entry == "fix":
            yield from _fix_commands(session, account, frames.take(first, _PIECE))
        else:
            for number in range(first, first + _PIECE):
                yield translate_ouch(ouch50.encode(ouch_request(flow, number)), session, "")
        first += _PIECE


def _in_turns(market: Market, accounts: dict[str, str]) -> Iterator[tuple[str, Command]]:
    """The requests of all clients, in turns of random length, and between them the sweeps."""

    def requests_of(name: str) -> Iterator[tuple[str, Command]]:
        flow = market.flow_of(name, seed=1)
        commands = _client_commands(market.entry, name, accounts[name], flow)
        return zip(cycle(map(_label, flow.steps)), commands)

    chooser = Random(1)
    sweepers = [requests_of(name) for name in market.sweeper_names]
    swept = since_sweep_ns = 0
    for client in cycle([requests_of(name) for name in market.client_names]):
        turn = chooser.randint(1, _LONGEST_TURN)
        yield from islice(client, turn)
        since_sweep_ns += turn * NS_PER_REQUEST
        if since_sweep_ns >= SWEEP_EVERY_NS:
            size = Sweeps.round_at(swept)
            for sweeper in sweepers:
                yield from islice(sweeper, size)
            swept += size
            since_sweep_ns += size * NS_PER_REQUEST - SWEEP_EVERY_NS


def _of_market(
    flow: MarketFlow, market: Market, accounts: dict[str, str], clock_ns: Callable[[], int]
) -> Iterator[tuple[str, Command]]:
    """The requests of the flow `market`, each with its label."""
    names = market.client_names
    with closing(Tape(flow, names)) as tape:
        while True:
            for session, frame in tape.take(1, clock_ns()):
                kind, note = LABELS[tape.labels[tape.taken - 1]]
                (command,) = _fix_commands(names[session], accounts[names[session]], frame)
                yield f"{kind.value}, {note}" if note else kind.value, command


class Node:
    """The state machine of a market, with the log that a leader would make for it."""

    def __init__(self, market: Market, rules: int = RULES_VERSION) -> None:
        with temporary_folder() as folder:
            config = configuration.load(
                write_exchange_folder(folder, changes=market.changes(), more=market.members())
            )
        accounts = {each.comp_id: each.account for each in config.fix_sessions}
        accounts |= {each.username: each.account for each in config.ouch_users}
        self.requests = _in_turns(market, accounts)
        self.warm_up = market.clients * CYCLE
        """The number of requests after which the books are as they will stay."""
        if market.population is not None:
            flow = MarketFlow(market.population, 1, _START_NS)
            self.requests = _of_market(flow, market, accounts, lambda: self._now_ns)
            self.warm_up = flow.opening + CLIENTS * CYCLE
        self.machine = ExchangeStateMachine()
        self.machine.state.rules = RULES[rules]
        self.applied = 0
        self.most_waiting = 0
        """The most commands that waited at the end of an entry."""
        self.events: Counter[int] = Counter()
        settings = node_settings(config, 1)
        self._due_commands = ExchangeService(self.machine).due_commands
        self._tick_ns = settings.clock_tick_ms * NS_PER_S // 1_000
        self._now_ns = _START_NS
        self.complete(settings.first_commands)
        encoder = FixEncoder(BEGIN_STRING, KEEPER, TARGET_COMP_ID)
        now = format_utc_timestamp(_START_NS)
        for seq, order in enumerate(standing_orders(market.style, market.symbol_names), 2):
            frame = encoder.encode("D", encode_body(order.fields()), seq, now)
            self.complete(list(_fix_commands(KEEPER, KEEPER, frame)))

    @property
    def in_python(self) -> int:
        return python_commands(self.machine, self.applied)

    def apply(self, requests: Sequence[Command]) -> float:
        """Apply one log entry, and return the CPU seconds. Before the requests it has the commands
        that are due if the leader's clock has ticked, and behind them at most one ContinueWork."""
        last_tick = self._now_ns // self._tick_ns
        self._now_ns += len(requests) * NS_PER_REQUEST or 1  # each time stamp has its own budget
        has_ticked = self._now_ns // self._tick_ns > last_tick
        commands = [*(self._due_commands(self._now_ns) if has_ticked else ()), *requests]
        if (following := self.machine.continuation()) is not None:
            commands.append(following)
        packed = pack_commands(commands)
        events, cpu_s = timed(self.machine, packed, self._now_ns, self.events.total() + 1)
        self.applied += len(commands)
        self.most_waiting = max(self.most_waiting, self.machine.state.waiting.count)
        self.events.update(event[0] for event in events)
        return cpu_s

    def complete(self, requests: Sequence[Command] = ()) -> float:
        """Apply one log entry, and further ones until no work is left; returns the CPU seconds."""
        cpu_s = self.apply(requests)
        while self.machine.continuation() is not None:
            cpu_s += self.apply(())
        return cpu_s

    def play(self, count: int) -> list[float]:
        """Apply the next requests; returns the CPU us per request of each entry."""
        commands = [command for _, command in islice(self.requests, count)]
        entries = (commands[first : first + _PIECE] for first in range(0, count, _PIECE))
        return [1e6 * self.apply(entry) / len(entry) for entry in entries]


def _label(step: Step) -> str:
    """The kind of a request, with the rarest of its terms."""
    kind = "market" if step.kind is Kind.CROSS and not step.price else step.kind.value
    terms = {
        "iceberg": step.display_qty,
        "post-only": step.is_post_only,
        "self-trade prevention": step.self_trade_group,
    }
    return next((f"{kind}, {name}" for name, has in terms.items() if has), kind)


def measure_flow(
    flow: str,
    entry: str,
    commands: int,
    clients: int = CLIENTS,
    fees: bool = False,
    rules: int = RULES_VERSION,
) -> Facts:
    """measure_market() with a flow that repeats its cycle."""
    market = Market(entry=entry, clients=clients, symbols=SYMBOLS, flow=flow, fees=fees)
    return measure_market(market, commands, rules)


def measure_market(market: Market, commands: int, rules: int = RULES_VERSION) -> Facts:
    """CPU time per command of a flow, after a warm-up.

    `python_by_kind` comes from up to 40,000 further requests, applied one by one: for each kind of
    request, its commands that left the core as a share of all commands. `python_us_by_kind` is the
    mean CPU time of these commands.
    """
    gc.disable()
    node = Node(market, rules)
    cycles = min(market.clients, CLIENTS) * CYCLE
    node.play(node.warm_up)
    applied, in_python, events = node.applied, node.in_python, node.events.copy()
    costs_us: list[float] = []
    for first in range(0, commands, cycles):
        costs_us += node.play(min(cycles, commands - first))
    share = (node.in_python - in_python) / (node.applied - applied)
    events, most_waiting = node.events - events, node.most_waiting
    node.complete()
    by_kind: Counter[str] = Counter()
    sample = min(cycles, commands)
    python_s: defaultdict[str, float] = defaultdict(float)
    for label, command in islice(node.requests, sample):
        before = node.in_python
        cpu_s = node.complete([command])
        if node.in_python > before:
            by_kind[label] += node.in_python - before
            python_s[label] += cpu_s
    node.machine.check_invariants()
    refused = sum(node.events[kind] for kind in _REFUSALS)
    assert market.population or not refused, f"{refused} requests of {market.flow} were refused"
    return {
        "orders_per_s": round(1e6 / median(costs_us)),
        "us_per_command": round(median(costs_us), 3),
        "us_per_command_mean": round(sum(costs_us) / len(costs_us), 3),
        "us_per_command_max": round(max(costs_us), 3),
        "most_waiting": most_waiting,
        "python_share": round(share, 4),
        "python_by_kind": {kind: round(n / sample, 4) for kind, n in by_kind.most_common() if n},
        "python_us_by_kind": {
            kind: round(1e6 * python_s[kind] / n, 1) for kind, n in by_kind.most_common()
        },
        "commands": commands,
        "refused": sum(events[kind] for kind in _REFUSALS),
        "executions": events[EventKind.ORDER_EXECUTED] // 2,
        "entry": market.entry,
        "fees": market.fees,
        "rules": rules,
    }
