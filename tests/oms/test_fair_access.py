"""Delays and batches beyond their stories (fair_access.txt): random runs, bounds and chance."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from agreement import first_difference
from fair_commands_at_random import with_fair_access
from naive_links import NaiveLinks
from random_accounts import account_commands
from random_commands import RandomCommands, timed_commands
from runaway_market import RunawayMarket
from support.driver import Driver, of_kind
from support.seeds import seeds
from support.twins import Twins, in_a_log
from twin_runs import script_of

from replicated_exchange import native
from replicated_exchange.cluster.codec import pack
from replicated_exchange.oms import dispatch
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import CancelReason, EventKind
from replicated_exchange.oms.handlers import fair_access as fair_commands
from replicated_exchange.oms.state import fair_access, sessions, waiting_commands, work
from replicated_exchange.oms.state_machine import ExchangeStateMachine

MS = 1_000_000
PRICE = 100_0000
needs_core = pytest.mark.skipif(not native.IS_COMPILED, reason="needs the compiled core")


class SlowCommands(RandomCommands):
    step_ns = MS


def script_for(seed: int, count: int) -> list[tuple[int, tuple]]:
    """Orders of all kinds, accounts with limits, or a market that runs away, by the seed."""
    if seed % 3 == 0:
        script = timed_commands(SlowCommands(seed, 0.005, protected=4), count)
    elif seed % 3 == 1:
        script = timed_commands(account_commands(seed), count)
    else:
        script = RunawayMarket(seed, count, is_counted=True).script
    return with_fair_access(script, seed)


def compare_with_the_model(seed: int, monkeypatch) -> None:
    """A seed whose first commands delay few orders gets a longer run as well."""
    monkeypatch.setattr(fair_access, "ORDERS_PER_FIRM", 3)
    monkeypatch.setattr(dispatch, "_NEWCOMER_UNITS", 10**9)  # the oracle has no budget
    for count in (500, 2_000):
        oracle = NaiveLinks(sessions.CLOSED_ORDERS_KEPT)
        oracle.delayed_per_firm = 3
        script = script_for(seed, count)
        assert first_difference(ExchangeStateMachine(), oracle, script, 25, restore_each=150) == ""
        if sum("came" in order for order in (*oracle.orders, *oracle.past)) > 5:
            return
    pytest.fail("the run has delayed too few orders")


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(1, 7), in_ci=2))
def test_random_runs_agree_with_the_independent_model(seed, monkeypatch):
    compare_with_the_model(seed, monkeypatch)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(7, 100))
def test_many_random_runs_agree_with_the_independent_model(seed, monkeypatch):
    compare_with_the_model(seed, monkeypatch)


def play_twins(seed: int, monkeypatch) -> None:
    """Tiny budgets keep instruments busy and sessions paused while orders wait."""
    monkeypatch.setattr(work, "UNITS_TOGETHER", 60)
    monkeypatch.setattr(work, "FEW_ORDERS", 1)
    monkeypatch.setattr(fair_commands, "EVENTS_TOGETHER", 6)
    commands = (in_a_log(command) for _, command in script_of(8 * seed + 4, 600))
    script = with_fair_access([(MS * (1 + n // 3), each) for n, each in enumerate(commands)], seed)
    twins, restored, seen = Twins(), None, Counter()
    for number, (now_ns, command) in enumerate(script):
        for each in (command, twins.reference.continuation() if number % 3 == 0 else None):
            if each is not None:
                events = twins.apply(each, now_ns)
                assert restored is None or pack(restored.apply(each, now_ns)) == pack(events)
                seen.update(event[0] for event in events)
        if number % 60 == 0:
            twins.check_invariants()
            assert restored is None or restored.state_hash() == twins.reference.state_hash()
            restored = ExchangeStateMachine.restore(twins.snapshot_parts())
    assert seen[EventKind.ORDER_RELEASED] > 5


@pytest.mark.slow
@needs_core
@pytest.mark.parametrize("seed", [1, 2])
def test_nodes_agree_with_and_without_the_core_and_after_a_snapshot(seed, monkeypatch):
    play_twins(seed, monkeypatch)


@needs_core
@pytest.mark.long
@pytest.mark.parametrize("seed", range(3, 30))
def test_nodes_agree_in_many_runs(seed, monkeypatch):
    play_twins(seed, monkeypatch)


class Delays(Driver):
    """AAPL has the rule and MSFT has none. The firm BIG has ten sessions, ONE and MAKER one."""

    def __init__(self, delay_ms=0, batch_ms=0, cash=None, twins=True):
        super().__init__(twins=twins, now_ns=MS, step_ns=0)
        firms = {f"BIG{n}": "BIG" for n in range(10)} | {"ONE": "ONE", "MAKER": "MAKER"}
        listed = enumerate(("AAPL", "MSFT"), 1)
        instruments = tuple((name, n, 100, 1, PRICE, 1_000, 999_999) for n, name in listed)
        accounts = tuple((name, firm, 999_999, 10**15) for name, firm in firms.items())
        self.load(instruments, accounts)
        if cash is not None:
            self.do(Kind.START_LEDGER, 10**9, (("ONE", 1, cash),))
        self.do(Kind.RESUME_TRADING, "", "")
        self.do(Kind.SET_ACCESS_RULES, (("AAPL", delay_ms, batch_ms),))

    def enter(self, session, side, quantity, price=PRICE, tif=0, symbol="AAPL"):
        return self.apply(self.new_order(session, side, quantity, price, symbol, tif=tif))

    def release(self, after_ms, number=b""):
        self.now_ns += after_ms * MS
        return self.do(Kind.RELEASE_ORDERS, number, False)


def test_a_delayed_order_holds_its_cash():
    market = Delays(delay_ms=3, cash=10 * PRICE)
    market.enter("MAKER", 2, 100)
    assert market.enter("ONE", 1, 10)[-1].kind == EventKind.ORDER_DELAYED
    (rejected,) = market.enter("ONE", 1, 1, symbol="MSFT")
    assert rejected.kind == EventKind.ORDER_REJECTED


def test_a_market_order_stays_within_its_cash_if_the_price_runs_away_meanwhile():
    market = Delays(delay_ms=3, cash=10 * 110_0000)
    market.enter("MAKER", 2, 1, 110_0000)
    market.enter("MAKER", 2, 100, 120_0000)
    market.enter("BIG0", 1, 1, 110_0000)
    market.enter("ONE", 1, 10, 0)
    *_, canceled = market.release(3)
    assert (canceled.owner, canceled.reason) == ("ONE", CancelReason.BUYING_POWER)
    assert canceled.cum_qty == 0


def test_a_limit_that_the_band_has_left_behind_is_canceled_at_its_release():
    market = Delays(delay_ms=3)
    market.enter("MAKER", 2, 1, 91_0000)
    market.enter("BIG0", 1, 1, 91_0000)
    market.enter("ONE", 1, 10, 109_0000)
    assert market.release(3)[-1].reason == CancelReason.PRICE_OUT_OF_BAND


def test_a_firm_has_a_bounded_number_of_waiting_orders(monkeypatch):
    monkeypatch.setattr(fair_access, "ORDERS_PER_FIRM", 2)
    market = Delays(delay_ms=3)
    market.enter("MAKER", 2, 100)
    last = [market.enter(session, 1, 1)[-1] for session in ("BIG0", "BIG1", "BIG2", "ONE")]
    assert [getattr(event, "reason", 0) for event in last] == [0, 0, 47, 0]


def test_a_large_batch_continues_in_later_entries_in_the_sequence_of_its_first_draw(monkeypatch):
    sequences = []
    for together in (10**6, 7):
        monkeypatch.setattr(fair_commands, "EVENTS_TOGETHER", together)
        market = Delays(batch_ms=3)
        market.enter("MAKER", 2, 100)
        for session in ("BIG0", "BIG1", "BIG2", "ONE", "ONE", "MAKER", "BIG3"):
            market.enter(session, 1, 1)
        entries = [market.release(3, bytes([number])) for number in range(3)]
        assert all(entries) is (together == 7)
        released = of_kind(sum(entries, []), EventKind.ORDER_RELEASED)  # noqa: RUF017
        sequences.append([event.order_id for event in released])
    assert sequences[0] == sequences[1]
    assert sorted(sequences[0]) == list(range(2, 9)) != sequences[0]


def test_a_cancel_that_came_in_time_wins_although_the_instrument_was_busy():
    market = Delays(delay_ms=3)
    for _ in range(1_000):
        market.enter("BIG0", 1, 1, 99_0000)
    (quote, _) = market.enter("MAKER", 2, 10)
    market.enter("BIG1", 2, 1_000, 99_0000)
    market.now_ns += 2 * MS
    market.enter("ONE", 1, 10, tif=3)
    market.release(1)
    assert market.machine.state.listings["AAPL"].is_busy
    market.do(Kind.CANCEL_ORDER, "MAKER", 0, "C1", quote.cl_ord_id, "AAPL", 2)
    events = []
    for _ in range(20):
        events += market.release(1) + market.do(Kind.CONTINUE_WORK)
    ends = [(each.owner, each.cum_qty) for each in of_kind(events, EventKind.ORDER_CANCELED)]
    assert ends == [("MAKER", 0), ("ONE", 0)]


def test_a_command_behind_a_delayed_order_does_not_make_the_leader_spin():
    market = Delays(delay_ms=3)
    market.enter("MAKER", 2, 1)
    accepted, _ = market.enter("ONE", 1, 10)
    market.do(Kind.CANCEL_ORDER_BY_ID, "ONE", 0, "C1", accepted.order_id)
    assert market.machine.state.waiting.count == 1
    assert not market.has_work
    assert fair_commands.next_release_ns(market.machine.state) == 4 * MS


def test_too_many_waiting_commands_end_the_delay_instead_of_the_node(monkeypatch):
    monkeypatch.setattr(waiting_commands, "WAITING_MAX", 1)
    market = Delays(delay_ms=3)
    market.enter("MAKER", 2, 1)
    accepted, _ = market.enter("ONE", 1, 10)
    market.do(Kind.CANCEL_ORDER_BY_ID, "ONE", 0, "C1", accepted.order_id)
    assert of_kind(market.enter("ONE", 1, 1, 90_0000), EventKind.ORDER_RELEASED)
    market.machine.check_invariants()


@needs_core
def test_instruments_without_a_rule_stay_in_the_compiled_core():
    market = Delays(delay_ms=3)

    def left_to_python(symbol):
        before = market.machine.compiled.python_commands
        market.enter("MAKER", 2, 1, symbol=symbol)
        market.enter("ONE", 1, 1, symbol=symbol)
        return market.machine.compiled.python_commands - before

    assert (left_to_python("AAPL"), left_to_python("MSFT")) == (2, 0)
    market.do(Kind.SET_ACCESS_RULES, (("AAPL", 0, 0),))
    market.release(3)
    assert left_to_python("AAPL") == 0
    assert list(market.machine.state.fair_access.rows()) == []


@pytest.mark.parametrize(
    "row",
    [("NOPE", 3, 0), ("", 3, 0), ("AAPL", -1, 0), ("AAPL", 0, 2**63), ("AAPL", None, 2)],
    ids=str,
)
def test_one_wrong_row_refuses_all(row):
    market = Delays(delay_ms=3)
    (refused,) = market.do(Kind.SET_ACCESS_RULES, (("MSFT", 5, 0), row))
    assert refused.kind == EventKind.COMMAND_REFUSED
    assert list(market.machine.state.fair_access.rows()) == [("AAPL", 3, 0)]


def wins_of_the_big_firm(races: int, **rule: int) -> int:
    """Each of its ten sessions is faster than the other firm's only one."""
    market, random, wins = Delays(**rule), Random(1), 0
    for _ in range(races):
        market.enter("MAKER", 2, 1)
        for session in (*(f"BIG{n}" for n in range(10)), "ONE"):
            market.enter(session, 1, 1, tif=3)
        _, taker = of_kind(market.release(3, random.randbytes(16)), EventKind.ORDER_EXECUTED)
        wins += taker.owner != "ONE"
    return wins


@pytest.mark.slow
def test_ten_sessions_win_every_race_under_a_delay_and_half_of_them_in_batches():
    assert wins_of_the_big_firm(10, delay_ms=3) == 10
    assert 170 <= wins_of_the_big_firm(400, batch_ms=3) <= 230


@pytest.mark.long
def test_ten_sessions_win_half_of_ten_thousand_races():
    wins = wins_of_the_big_firm(10_000, batch_ms=3, twins=False)
    print(f"the firm with ten sessions has won {wins:,} of 10,000 races")
    assert 4_800 <= wins <= 5_200
