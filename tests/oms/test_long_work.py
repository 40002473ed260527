"""Work that continues in later entries: the same result as in one piece, whatever comes between."""

import gc
from random import Random

import pytest
from support.driver import CONTINUE, Check, Driver
from support.seeds import seeds

from replicated_exchange.harness.bench.revaluation import measure_revaluation
from replicated_exchange.oms.accounts.margin import US_RULES
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state import work
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading.work import STEPS

pytestmark = pytest.mark.slow

SECOND_NS = 10**9
NAMES = [f"A{number}" for number in range(40)]
SYMBOLS = ("AAPL", "MSFT")
TICK, OPEN, END_DAY = (Kind.CLOCK_TICK,), (Kind.SET_TRADING_STATE, "", 2, ""), (Kind.END_DAY,)


class Crowd(Driver):
    """Forty margin accounts that owe more and more against 100 shares of each instrument."""

    def __init__(self, liquidates: int = 0) -> None:
        super().__init__(check=Check.SNAPSHOT)
        everybody = [*NAMES, "X", "Y"]
        listed = [(name, n, 100, 1, 100_0000, 5_000, 10**6) for n, name in enumerate(SYMBOLS, 1)]
        members = [(name, f"F{name}", 10**6, 10**15) for name in everybody]
        self.load(listed, members)
        self.apply(
            (Kind.START_LEDGER, SECOND_NS, [(a, 2, -n * 300_0000) for n, a in enumerate(NAMES)])
        )
        self.apply(
            (Kind.SET_MARGIN_RULES, *US_RULES._replace(liquidates=liquidates, call_deadline_s=0))
        )
        self.apply((Kind.ADJUST_POSITIONS, [(a, s, 100, 0) for a in NAMES[1:] for s in SYMBOLS]))
        self.apply(OPEN)
        self.finish()

    def order(self, session, side, quantity, price, symbol="AAPL") -> tuple:
        return self.new_order(session, side, quantity, price * 10_000, symbol)

    def trade_at(self, price: int, symbols=SYMBOLS) -> None:
        for symbol in symbols:
            self.apply(self.order("X", 1, 100, price, symbol))
            self.apply(self.order("Y", 2, 100, price, symbol))

    def equities(self) -> list[int]:
        return [self.machine.state.ledger.accounts[name].equity for name in NAMES]


@pytest.fixture
def small_pieces(monkeypatch):
    return lambda units=100: monkeypatch.setattr(work, "UNITS_TOGETHER", units)


def test_every_kind_of_job_has_a_step():
    assert set(STEPS) == set(JobKind)


def fall_and_close() -> tuple[list, list[int], int]:
    crowd = Crowd()
    events, entries = [], 0
    for price, last in ((60, TICK), (55, END_DAY)):
        crowd.trade_at(price)
        for command in (TICK, last):
            start_ns = crowd.now_ns = (crowd.now_ns // SECOND_NS + 2) * SECOND_NS
            events += crowd.apply(command) + crowd.finish()
            entries += crowd.now_ns - start_ns
    called = sorted(event[2:7] for event in events if event[:2] == (EventKind.ACCOUNT_CALLED, ""))
    return called, crowd.equities(), entries


def test_pieces_give_the_calls_and_equities_of_one_piece(small_pieces):
    *whole, entries = fall_and_close()
    assert (entries, len(whole[0])) == (4, 12)
    small_pieces()
    *in_pieces, entries = fall_and_close()
    assert entries > 10
    assert in_pieces == whole


def test_an_account_never_mixes_old_and_new_marks_and_trades_meanwhile(small_pieces):
    crowd = Crowd()
    before = crowd.equities()
    small_pieces(30)
    crowd.trade_at(110)
    crowd.apply(TICK, after_ns=SECOND_NS)
    gains = [now - then for now, then in zip(crowd.equities(), before, strict=True)]
    assert (gains[1], gains[-1], set(gains)) == (2_000_0000, 0, {0, 2_000_0000})
    crowd.apply(crowd.order("X", 1, 50, 110))
    assert EventKind.ORDER_EXECUTED in [
        event[0] for event in crowd.apply(crowd.order("A39", 2, 50, 110))
    ]
    crowd.finish()
    assert crowd.equities()[-1] - before[-1] == 2_000_0000


def test_further_continuations_in_one_entry_do_no_more_work(small_pieces):
    crowd = Crowd()
    small_pieces()
    crowd.trade_at(110)
    crowd.apply(TICK, after_ns=SECOND_NS)
    equities = crowd.equities()
    assert crowd.has_work
    crowd.apply(CONTINUE, after_ns=0)
    assert crowd.equities() == equities


def test_the_day_ends_with_the_last_piece_also_if_a_revaluation_is_under_way(small_pieces):
    crowd = Crowd()
    small_pieces()
    crowd.trade_at(110)
    crowd.apply(TICK, after_ns=SECOND_NS)
    crowd.trade_at(120)
    assert EventKind.TRADING_DAY_ENDED not in [event[0] for event in crowd.apply(END_DAY)]
    ended = [event for event in crowd.apply(END_DAY) + crowd.finish() if event[:2] == (51, "X")]
    assert len(ended) == 1
    accounts = crowd.machine.state.ledger.accounts
    assert [accounts[name].equity_before for name in NAMES] == crowd.equities()
    assert crowd.equities()[1] == 24_000_0000 - 300_0000


@pytest.mark.parametrize("command", [OPEN, (Kind.LOCATE_SHARES, "A39", "AAPL", 7)])
def test_the_next_day_and_its_locates_wait_for_the_close(small_pieces, command):
    crowd = Crowd()
    small_pieces()
    crowd.apply(END_DAY)
    assert EventKind.TRADING_DAY_ENDED in [
        event[0] for event in crowd.apply(command) + crowd.finish()
    ]
    assert not crowd.machine.state.work.has(JobKind.CLOSE_ACCOUNTS)
    located = crowd.machine.state.ledger.accounts["A39"].positions["AAPL"].located
    assert located == (0 if command is OPEN else 7)


@pytest.mark.parametrize("seed", seeds(range(4), in_ci=1))
def test_a_node_that_takes_over_at_any_entry_gives_the_same_events(seed, small_pieces):
    random, crowd, price = Random(seed), Crowd(liquidates=1), 70
    small_pieces()
    crowd.trade_at(price)
    successor, kinds = crowd.restored(), set()
    for _ in range(160):
        price = min(max(price + random.randint(-3, 2), 45), 90)
        symbol, name = random.choice(SYMBOLS), random.choice(("A0", *NAMES))
        commands = random.choices(
            [
                [CONTINUE if crowd.has_work else TICK],
                [TICK],
                [crowd.order("X", 1, 200, price, symbol), crowd.order("Y", 2, 100, price, symbol)],
                [crowd.order(name, random.choice((1, 2, 5)), 10, price + 1, symbol)],
                [(Kind.ADJUST_CASH, name, random.randint(-5, 5) * 100_0000)],
                [END_DAY, CONTINUE if crowd.has_work else TICK, OPEN],
            ],
            (12, 3, 3, 4, 1, 0.2),
        )[0]
        for command in commands:
            first_seq = len(crowd.log) + 1
            events = crowd.apply(command, after_ns=SECOND_NS if command is TICK else 1)
            assert [*map(decode, successor.apply(command, crowd.now_ns, first_seq))] == events
            kinds |= {event[0] for event in events}
        if random.random() < 0.3:
            successor = crowd.restored()
    assert {EventKind.ACCOUNT_CALLED, EventKind.LIQUIDATION_ORDERED} <= kinds


def test_the_benchmark_does_what_its_cases_say():
    try:
        facts = measure_revaluation(5_000)
    finally:
        gc.enable()
    calls = [facts[case]["calls"] for case in ("one_instrument", "all_called", "end_of_day")]
    assert calls == [0, 5_000, 0]
    assert all(case["entries"] > 1 for case in facts.values() if isinstance(case, dict))
