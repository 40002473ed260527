"""Waiting commands, large sweeps and special orders that stay: the core agrees with Python."""

from itertools import islice
from random import Random

import pytest
from member_commands import MemberCommands, sometimes_by_id
from mixed_commands import MixedCommands
from plain_commands import MIDDLES, STEP_NS, TICKS
from support.seeds import seeds
from support.twins import Twins, in_a_log

from replicated_exchange import native
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.state import waiting_commands, work
from replicated_exchange.oms.terms import Terms
from replicated_exchange.oms.trading import market_change_stages
from replicated_exchange.oms.version import RULES

pytestmark = [pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT), pytest.mark.slow]
CONTINUE = (int(Kind.CONTINUE_WORK),)


class CostlyCommands(MixedCommands):
    """Adds large orders, pegged orders that are objects, and large minimums across the market."""

    def __init__(self, seed):
        super().__init__(seed)
        kinds = ("sweep", "odd_peg", "crossing")
        self._shares |= {kind: self._random.choice((0, 0.005, 0.03, 0.1)) for kind in kinds}

    def _quantity(self):
        return 10_000 if self._has("sweep") else super()._quantity()

    def _kind(self, symbol, side, tif, price):
        random, tick = self._random, TICKS[symbol]
        terms = self._terms(False)
        if self._has("odd_peg"):
            offset = tick * random.choice((0, 1, 3)) * (-1 if side == 1 else 1)
            terms = terms._replace(peg=random.randint(1, 3), peg_offset=offset)
            if random.random() < 0.5:
                return 80, 6, 0, terms._replace(expire_time_ns=(self._count + 900) * STEP_NS)
            least = random.choice(
                ({"min_qty": 100}, {"min_qty": 450}, {"min_qty": 1}, {"instructions": 4})
            )
            return 80, 0, random.choice((0, price)), terms._replace(**least)
        if self._has("crossing"):
            across = tick * random.randint(0, 2 * self._width) * (1 if side == 1 else -1)
            return 2, 0, price + across, terms._replace(instructions=4)
        return super()._kind(symbol, side, tif, price)

    def _enter(self):
        command = super()._enter()
        terms = command[-1]
        is_all_or_none = isinstance(terms, tuple) and len(terms) > 5 and Terms(*terms)[5] == 4
        if is_all_or_none and command[0] == Kind.ENTER_ORDER:
            return *command[:9], self._random.choice((1_000, 3_000, 10_000)), *command[10:]
        return command


class CostlyMembers(CostlyCommands, MemberCommands):
    """The requests of a real market wait behind large orders."""


class CrossingPegs(MixedCommands):
    """Hidden orders cross inside a wide spread, and sizes and groups keep most from trading."""

    def __init__(self, seed):
        super().__init__(seed)
        self._width = 12
        self._shares |= {"peg": 0.02, "market": 0.01, "minimum": 0.25}

    def _price(self, symbol, side):
        away = TICKS[symbol] * self._random.choice((-4, *range(2, self._width)))
        return MIDDLES[symbol] + (-away if side == 1 else away)

    def _quantity(self):
        random, is_large, self._is_large = self._random, self._is_large, False
        return 10 * random.randint(*((50, 150) if is_large else (1, 20)))

    def _enter(self):
        self._has_minimum = self._is_large = self._has("minimum")
        return super()._enter()

    def _kind(self, symbol, side, tif, price):
        if not self._has_minimum:
            return super()._kind(symbol, side, tif, price)
        random, tick = self._random, TICKS[symbol]
        least = random.choice((*[{"instructions": 4}] * 18, {"min_qty": 500}, {"min_qty": 1}))
        terms = self._terms(False)._replace(**least)
        middle = MIDDLES[symbol] + tick * random.randint(-8, 8)
        if random.random() < 0.2:
            return 2, 0, middle, terms
        return 80, 0, random.choice((0, 0, middle)), terms._replace(peg=random.choice((2, 3, 3)))


def play(seed, count, version, source=CostlyCommands):
    """Entries as a leader makes them. Returns how many commands have waited, and how many
    commands Python has run in the machine with the core."""
    random, script = Random(seed), list(islice(source(seed), count))
    twins, event_seq, in_python, waits = Twins(), 1, 0, 0
    twins.reference.state.rules = twins.compiled.state.rules = RULES[version]
    while script:
        size = random.choice((1, 2, 5, 20, 70))
        (now_ns, _), commands = script[0], [in_a_log(each) for _, each in script[:size]]
        del script[:size]
        if source is CostlyMembers and twins.state.is_loaded:
            commands = [in_a_log(sometimes_by_id(each, twins.state, random)) for each in commands]
        commands += [CONTINUE] * random.choice((0, 1, 1, 9)) * bool(twins.reference.continuation())
        events = twins.apply_all(commands, now_ns, event_seq)
        event_seq += len(events)
        waits += sum(each[0] == EventKind.SESSION_WAITS for each in events)
        if random.random() < 0.1:
            twins.check_invariants()
        if random.random() < 0.02:
            in_python += twins.compiled.python_commands
            twins = Twins.restore(twins.snapshot_parts())
    twins.check_invariants()
    return waits, in_python + twins.compiled.python_commands


@pytest.mark.parametrize("version", [5, 6, 7])
@pytest.mark.parametrize("seed", seeds(range(4), in_ci=1))
def test_the_core_agrees_with_python_beside_costly_orders(seed, version):
    _, in_python = play(seed, 2_000, version)
    assert in_python < 2_000


@pytest.mark.parametrize(("version", "few_pegs"), [(5, 1_000), (6, 12), (7, 1_000)])
@pytest.mark.parametrize("seed", seeds(range(20, 26), in_ci=1))
def test_the_core_agrees_with_python_beside_pegs_that_cross(monkeypatch, seed, version, few_pegs):
    monkeypatch.setattr(work, "FEW_PEGS", few_pegs)
    _, in_python = play(seed + 10 * version, 1_000, version, CrossingPegs)
    assert in_python < 1_000


@pytest.mark.parametrize(
    ("version", "source"),
    [(6, CostlyCommands), (7, CostlyCommands), (5, CostlyMembers), (8, CostlyMembers)],
)
@pytest.mark.parametrize(("few", "most_waiting"), [(1, 200_000), (1, 30)])
@pytest.mark.parametrize("seed", seeds(range(10, 14), in_ci=2))
def test_the_core_agrees_with_python_in_lines(
    monkeypatch, seed, few, most_waiting, version, source
):
    monkeypatch.setattr(market_change_stages, "SMALL_MARKET", 0)
    monkeypatch.setattr(waiting_commands, "WAITING_MAX", most_waiting)
    for name, value in ("FEW_ORDERS", few), ("FEW_PEGS", 4), ("FEW_EVENTS", 5):
        monkeypatch.setattr(work, name, value)
    monkeypatch.setattr(work, "UNITS_TOGETHER", 150)
    waits, _ = play(seed, 1_500, version, source)
    if waits <= 10:  # this seed has drawn a market with few costly orders
        waits, _ = play(seed, 9_000, version, source)
    assert waits > 10
