"""Large sweeps, chains of stops and moves of pegs go in pieces, and only their commands wait."""

from random import Random

import pytest
from support.driver import CONTINUE, has_work, new_machine, of_kind
from support.twins import difference, in_a_log
from twin_runs import script_of
from waiting_lab import BUY, EVENTS_PER_ENTRY, MANY, PRICE, SELL, TICK, BusyBooks, bought

from replicated_exchange.matching.types import OrderType, PegType, SelfTradeAction, TimeInForce
from replicated_exchange.oms.accounts.limits import Scope, Setter
from replicated_exchange.oms.commands import ALL_GROUPS
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import CancelReason, EventKind, RejectReason
from replicated_exchange.oms.operators.limits import limits_change
from replicated_exchange.oms.state import cancels, waiting_commands, work
from replicated_exchange.oms.state.work_quotas import WorkQuotas
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.terms import Instruction
from replicated_exchange.oms.trading import market_change_stages, terms_checks


@pytest.mark.parametrize("price", [2 * PRICE // 3 * 2 // TICK * TICK, 0], ids=["limit", "market"])
@pytest.mark.parametrize("terms", [{}, {"display_qty": 5}], ids=["plain", "icebergs"])
def test_a_large_sweep_goes_in_pieces_while_another_instrument_trades(price, terms):
    market = BusyBooks()
    market.offer(**terms)
    first = market.apply(market.order("B", BUY, 10 * MANY, price))
    assert 0 < bought(first, "B") < (MANY if terms else 5 * MANY)
    assert first[-1] == (EventKind.SESSION_WAITS, "B")
    other = market.apply(
        market.order("C", SELL, 1, PRICE, "Y"), market.order("D", BUY, 1, PRICE, "Y")
    )
    assert bought(other, "D") == 1
    rest = market.finish(restores=True)
    assert bought(first + rest, "B") == 10 * MANY
    assert rest[-1] == (EventKind.SESSION_CONTINUES, "B")


@pytest.mark.slow
@pytest.mark.parametrize("terms", [{}, {"self_trade_group": 1, "self_trade_action": 1}])
def test_icebergs_return_in_pieces_after_the_order_has_ended(terms):
    market = BusyBooks()
    market.offer(per_level=MANY, display_qty=5)
    market.apply(market.order("B", SELL, 1, PRICE, **terms))
    quantity = 5 * MANY + (2 if terms else 1)  # it is filled, or canceled at its own order
    events = market.apply(market.order("B", BUY, quantity, PRICE, **terms))
    events += market.finish(restores=True)
    assert len(of_kind(events, EventKind.ORDER_RESTATED, "A")) == MANY
    assert market.machine.state.listings["X"].depth(SELL, 1)[0][1] == 5 * MANY + bool(terms)


def test_the_commands_of_a_busy_instrument_wait_in_the_order_of_the_log():
    market = BusyBooks()
    market.offer(MANY + 2, per_level=1)
    market.apply(market.order("B", BUY, 10 * MANY, 0))
    last = (Kind.CANCEL_ORDER, "A", 0, "TOO-LATE", f"N{MANY}", "X", SELL)
    waits = market.apply(market.order("C", BUY, 10, 0), last, market.order("D", BUY, 20, 0))
    assert waits == [(EventKind.SESSION_WAITS, name) for name in "CAD"]
    events = market.finish(restores=True)
    fills = [each for each in of_kind(events, EventKind.ORDER_EXECUTED) if each.owner in "CD"]
    assert [(each.owner, each.last_price) for each in fills] == [
        ("C", PRICE + MANY * TICK),
        ("D", PRICE + (MANY + 1) * TICK),
    ]
    (refused,) = of_kind(events, EventKind.CANCEL_REJECTED)
    assert refused.reason == RejectReason.TOO_LATE


def test_a_session_keeps_its_order_across_instruments():
    market = BusyBooks()
    market.offer()
    market.apply(market.order("B", BUY, 10 * MANY, 0))
    market.apply(market.order("C", BUY, 1, PRICE), market.order("C", BUY, 1, PRICE, "Y"))
    accepted = of_kind(market.finish(), EventKind.ORDER_ACCEPTED, "C")
    assert [each.symbol for each in accepted] == ["X", "Y"]


@pytest.mark.parametrize("terms", [{}, {"self_trade_group": 1, "self_trade_action": 1}])
@pytest.mark.parametrize(("more", "expected"), [(0, 10 * MANY), (1, 0)])
def test_fill_or_kill_is_all_or_nothing(terms, more, expected):
    market = BusyBooks()
    market.offer(per_level=1)
    order = market.order("B", BUY, 10 * MANY + more, 0, tif=TimeInForce.FOK, **terms)
    first = market.apply(order)
    assert bought(first, "B") < (1 if terms else 10 * MANY)  # with a group it is still counting
    cancel = (Kind.CANCEL_ORDERS, "A", 0, "ALL", "", 0)
    events = market.apply(cancel) + market.finish(restores=True)
    assert bought(first + events, "B") == expected
    assert len(of_kind(events, EventKind.ORDER_CANCELED, "A")) == (0 if expected else MANY)


@pytest.mark.slow
@pytest.mark.parametrize("step", [0, TICK], ids=["one trade triggers all", "each the next"])
def test_a_chain_of_stops_goes_in_pieces(step):
    market = BusyBooks()
    market.offer(MANY + 1, per_level=1)
    stops = [PRICE + number * step for number in range(MANY)]
    market.apply(*(market.order("C", BUY, 10, 0, kind=OrderType.STOP, stop_price=s) for s in stops))
    events = market.apply(market.order("B", BUY, 10, PRICE))
    assert len(events) <= EVENTS_PER_ENTRY
    fills = of_kind(events + market.finish(restores=step == 0), EventKind.ORDER_EXECUTED, "C")
    assert [each.last_price for each in fills] == [PRICE + n * TICK for n in range(1, MANY + 1)]
    assert [each.order_id for each in fills] == sorted(each.order_id for each in fills)


@pytest.mark.slow
@pytest.mark.parametrize(("pegs", "waits"), [(work.FEW_PEGS, False), (2 * work.FEW_PEGS, True)])
def test_many_pegged_orders_move_in_pieces(monkeypatch, pegs, waits):
    monkeypatch.setattr(terms_checks, "PEGS_PER_ACCOUNT", pegs)
    market = BusyBooks()
    market.apply(market.order("A", BUY, 1, PRICE))
    peg = {"kind": OrderType.PEGGED, "peg": PegType.PRIMARY}
    market.apply(*(market.order("C", BUY, 1, 0, **peg) for _ in range(pegs)))
    moved = market.apply(market.order("B", BUY, 1, PRICE + TICK))
    assert bool(of_kind(moved, EventKind.SESSION_WAITS)) is waits
    sale = market.apply(market.order("D", SELL, pegs + 1, PRICE + TICK))
    fills = of_kind(sale + market.finish(restores=True), EventKind.ORDER_EXECUTED, "C")
    assert [each.last_price for each in fills] == [PRICE + TICK] * pegs
    assert [each.order_id for each in fills] == sorted(each.order_id for each in fills)


def test_a_session_with_many_expensive_commands_delays_only_itself():
    market = BusyBooks()
    market.offer(3 * MANY + 1)
    sweeps = [market.order("B", BUY, 300, 0) for _ in range(100)]
    first = market.apply(*sweeps, market.order("C", BUY, 10, 0))
    assert 0 < bought(first, "B") <= 20 * 300
    assert bought(first, "C") == 10
    rest = []
    while market.has_work:
        rest += (piece := market.apply(CONTINUE))
        assert bought(piece, "B") <= 20 * 300
    assert bought(first + rest, "B") == 100 * 300


def test_a_line_shrinks_although_commands_keep_arriving():
    market = BusyBooks()
    market.offer()
    market.apply(market.order("B", BUY, 10 * MANY, 0))
    for _ in range(40):
        market.apply(*(market.order("C", BUY, 1, PRICE // 2) for _ in range(150)), CONTINUE)
    assert not market.has_work


def test_a_lost_gateway_ends_a_session_after_its_waiting_commands():
    market = BusyBooks()
    market.offer()
    market.apply(*((Kind.OPEN_SESSION, name, "G", True, False) for name in "CD"))
    market.apply(market.order("B", BUY, 10 * MANY, 0), market.order("C", BUY, 1, PRICE))
    lost = market.apply((Kind.GATEWAY_LOST, "G"))
    assert [each.owner for each in of_kind(lost, EventKind.SESSION_CLOSED)] == ["D"]
    kinds = [each.kind for each in market.finish() if each.owner == "C"]
    assert kinds == [
        EventKind.ORDER_ACCEPTED,
        EventKind.ORDER_CANCELED,
        EventKind.SESSION_CLOSED,
        EventKind.SESSION_CONTINUES,
    ]


def quote_and_wait(market):
    """C has two orders in Y, and a third that waits behind its order for the busy X."""
    market.offer()
    market.apply((Kind.OPEN_SESSION, "C", "G", True, False))
    market.apply(*(market.order("C", SELL, 1, PRICE, "Y") for _ in range(2)))
    market.apply(market.order("B", BUY, 10 * MANY, 0), market.order("C", BUY, 1, PRICE))
    market.apply(market.order("C", SELL, 1, 2 * PRICE, "Y"))


@pytest.mark.parametrize(
    ("command", "later", "total"),
    [
        ((Kind.CANCEL_ORDERS, "C", 0, "ALL", "", 0), 2, 4),
        ((Kind.CANCEL_ORDERS, "C", 0, "ALL", "Y", SELL), 1, 3),
        ((Kind.MASS_CANCEL, "C", 0, 1, "", 0, ALL_GROUPS, -1, 0, "", b""), 2, 4),
        ((Kind.CLOSE_SESSION, "C", "G"), 2, None),
        ((Kind.GATEWAY_LOST, "G"), 2, None),
    ],
)
def test_a_session_that_waits_can_withdraw_its_other_orders_at_once(command, later, total):
    market = BusyBooks()
    quote_and_wait(market)
    assert len(of_kind(market.apply(command), EventKind.ORDER_CANCELED, "C")) == 2
    assert not bought(market.apply(market.order("D", BUY, 1, PRICE, "Y")), "D")
    events = market.finish(restores=True)
    assert len(of_kind(events, EventKind.ORDER_CANCELED, "C")) == later
    answers = of_kind(events, EventKind.ORDERS_CANCELED) + of_kind(events, EventKind.MASS_CANCELED)
    assert [each.canceled for each in answers] == ([total] if total else [])


@pytest.mark.parametrize(
    "command",
    [
        (Kind.CANCEL_ORDER, "C", 0, "OUT", "7", "Y", BUY),
        (Kind.CANCEL_ORDER_BY_ID, "C", 0, "OUT", 1),
        (Kind.REDUCE_NUMBERED_ORDER, "C", 0, 7, 0),
    ],
)
def test_the_cancel_of_an_open_order_in_a_free_instrument_goes_ahead(command):
    market = BusyBooks()
    limit = OrderType.LIMIT, TimeInForce.DAY, 1, PRICE // 2
    market.apply((Kind.ENTER_NUMBERED_ORDER, "C", 0, 7, "Y", BUY, *limit, 0, 0, "", b""))
    quote_and_wait(market)
    (canceled,) = of_kind(market.apply(command), EventKind.ORDER_CANCELED)
    assert canceled.order_id == 1
    late = (Kind.CANCEL_ORDER, "C", 0, "LATE", f"N{MANY + 5}", "Y", SELL)  # its order still waits
    assert market.apply(late) == [(EventKind.SESSION_WAITS, "C")]
    (canceled,) = of_kind(market.finish(), EventKind.ORDER_CANCELED)
    assert canceled.price == 2 * PRICE


@pytest.mark.parametrize(
    "command",
    [
        (Kind.CANCEL_ORDERS, "C", 0, f"N{MANY + 1}", "", 0),  # the name of its first order
        (Kind.MASS_CANCEL, "C", 0, 0, "", 0, ALL_GROUPS, -1, 0, "", b""),
        (Kind.CLOSE_SESSION, "C", "another gateway"),
    ],
)
def test_a_cancel_without_effect_has_none_while_it_waits(command):
    market = BusyBooks()
    quote_and_wait(market)
    assert not of_kind(market.apply(command) + market.finish(), EventKind.ORDER_CANCELED, "C")


def test_many_lasting_orders_keep_their_names_over_night():
    market = BusyBooks()
    market.offer(3 * MANY, tif=TimeInForce.GTC)
    for command in ((Kind.END_DAY,), (Kind.SET_TRADING_STATE, "", 2, "")):
        market.apply(command)
        while market.has_work:
            market.apply(CONTINUE)
    market.machine.check_invariants()
    names = (f"N{number + 1}" for number in range(3 * MANY))
    events = market.apply(*((Kind.CANCEL_ORDER, "A", 0, f"C{n}", n, "X", SELL) for n in names))
    assert len(of_kind(events, EventKind.ORDER_CANCELED)) == 3 * MANY


def test_beyond_the_bound_the_oldest_command_is_carried_out_at_once(monkeypatch):
    monkeypatch.setattr(waiting_commands, "WAITING_MAX", 5)
    market = BusyBooks()
    market.offer()
    events = market.apply(market.order("B", BUY, 10 * MANY, 0))
    events += market.apply(*(market.order("C", BUY, 1, PRICE) for _ in range(20)))
    assert bought(events, "B") == 10 * MANY
    assert market.machine.state.waiting.count <= 5
    assert len(of_kind(events + market.finish(), EventKind.ORDER_ACCEPTED, "C")) == 20


@pytest.mark.parametrize(("own", "is_accepted"), [(400, True), (600, False)])
def test_a_post_only_order_passes_only_so_many_orders_of_its_group(own, is_accepted):
    market = BusyBooks()
    group = {"self_trade_group": 1, "self_trade_action": SelfTradeAction.CANCEL_OLDEST}
    market.offer(own, per_level=MANY, **group)
    order = market.order("A", BUY, 1, PRICE, instructions=Instruction.POST_ONLY, **group)
    events = market.apply(order) + market.finish()
    assert (events[0].kind == EventKind.ORDER_ACCEPTED) is is_accepted
    canceled = of_kind(events, EventKind.ORDER_CANCELED)
    assert [each.reason for each in canceled] == [CancelReason.SELF_TRADE] * own * is_accepted


# --- random commands with tiny pieces -------------------------------------------------------------


def set_pieces(monkeypatch, few: int, units: int) -> None:
    for name in ("FEW_ORDERS", "FEW_PEGS", "FEW_EVENTS"):
        monkeypatch.setattr(work, name, few)
    monkeypatch.setattr(work, "UNITS_TOGETHER", units)


def trades_of_each_command(script):
    """The executions of each command, which is completed before the next one."""
    machine, pieces = ExchangeStateMachine(), 0
    for now_ns, command in script:
        events = machine.apply(command, now_ns)
        while machine.continuation() is not None:
            pieces += machine.state.work.busy
            # A new budget at the same time, because the display sizes of icebergs depend on it.
            machine.state.work.spend(now_ns, -machine.state.work.spent(now_ns))
            machine.state.work_quotas = WorkQuotas()
            machine.state.waiting.end_pauses(-1, lambda name: False)
            events += machine.apply(CONTINUE, now_ns)
        yield [each for each in events if each[0] == EventKind.ORDER_EXECUTED]
    yield pieces


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 8, 16])
def test_tiny_pieces_make_the_trades_of_one_piece(monkeypatch, seed):
    script = script_of(seed, 3_000)
    set_pieces(monkeypatch, 10**6, 10**9)
    *whole, no_pieces = trades_of_each_command(script)
    set_pieces(monkeypatch, 0, 1)
    *in_pieces, pieces = trades_of_each_command(script)
    assert (no_pieces, pieces > 100) == (0, True)
    assert in_pieces == whole


def play_with_interruptions(seed: int, count: int) -> int:
    """Other commands come between the pieces. The core and Python agree, and so does a machine that
    has been restored recently. Returns how often sessions have waited."""
    random, script = Random(seed), [(t, in_a_log(each)) for t, each in script_of(seed, count)]
    machine, restored, waits = new_machine(), ExchangeStateMachine(), 0
    while script:
        size = random.choice((1, 1, 2, 5))
        (now_ns, _), commands = script[0], [each for _, each in script[:size]]
        commands += [CONTINUE] * random.choice((0, 1, 1, 4, 30)) * has_work(machine)
        del script[:size]
        events = machine.apply_all(commands, now_ns)
        assert restored.apply_all(commands, now_ns) == events
        waits += sum(each[0] == EventKind.SESSION_WAITS for each in events)
        if random.random() < 0.1:
            machine.check_invariants()
            parts = list(machine.snapshot_parts())
            assert parts == (its := list(restored.snapshot_parts())), difference(parts, its)
            restored = ExchangeStateMachine.restore(parts)
    return waits


@pytest.mark.slow
@pytest.mark.parametrize("canceled_together", [200, 1])
@pytest.mark.parametrize("seed", [0, 1, 4])
def test_random_commands_between_tiny_pieces(monkeypatch, seed, canceled_together):
    monkeypatch.setattr(cancels, "CANCELED_TOGETHER", canceled_together)
    monkeypatch.setattr(market_change_stages, "SMALL_MARKET", 0)
    set_pieces(monkeypatch, 1, 30)
    assert play_with_interruptions(seed, 800) > 10


def test_a_restored_machine_keeps_the_limits_in_the_same_order():
    def limit(name, most):
        return limits_change(Setter.EXCHANGE, Scope.ACCOUNT, name, {"max_long": most})

    market = BusyBooks()
    market.apply((Kind.END_DAY,), (Kind.START_LEDGER, 0, ()))
    market.apply(limit("A", 5), limit("B", 5), limit("A", 0))
    restored = ExchangeStateMachine.restore(market.machine.snapshot_parts())
    assert of_kind(market.apply(limit("A", 7)), EventKind.LIMITS_SET)
    restored.apply(limit("A", 7), market.now_ns)
    assert list(restored.snapshot_parts()) == list(market.machine.snapshot_parts())
