"""Examples of what differs between versions of the rules. recorded/ covers every switch."""

from exchange_script import ScriptPlayer
from operator_lab import Operators

from replicated_exchange.oms.commands import SAME_TIME_IN_FORCE, CommandKind
from replicated_exchange.oms.events import EventKind, RejectReason, TradingState
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import RULES


def test_auctions_are_indicated_in_each_second_since_rules_4():
    """The second tick comes less than a second after the first one."""
    indicated = {}
    for version in (3, 4):
        machine = ExchangeStateMachine()
        machine.state.rules = RULES[version]
        machine.apply(
            (
                CommandKind.LOAD_REFERENCE_DATA,
                (("AAPL", 1, 100, 1, 100_0000, 1_000, 1_000),),
                (),
                (),
            ),
            1,
        )
        machine.apply((CommandKind.SET_TRADING_STATE, "", 6, ""), 2)
        ticks_ns = (1_003_000_000, 2_001_000_000, 3_000_000_000)
        indicated[version] = [
            len(machine.apply((CommandKind.CLOCK_TICK,), now_ns)) for now_ns in ticks_ns
        ]
    assert indicated == {3: [1, 0, 1], 4: [1, 1, 1]}


def test_a_replace_by_the_executed_shares_fills_the_order_since_rules_4():
    """Of 100 shares 40 are sold; the replace asks for 30."""
    answers = {}
    for version in (3, 4):
        machine = ExchangeStateMachine()
        machine.state.rules = RULES[version]
        sessions = (("BUYER", "A"), ("SELLER", "B"))
        accounts = tuple((name, name, 1_000, 10**12) for _, name in sessions)
        machine.apply(
            (
                CommandKind.LOAD_REFERENCE_DATA,
                (("AAPL", 1, 100, 1, 100_0000, 1_000, 1_000),),
                accounts,
                sessions,
            ),
            1,
        )
        machine.apply((CommandKind.SET_TRADING_STATE, "", 2, ""), 2)
        machine.apply(
            (CommandKind.ENTER_ORDER, "BUYER", 1, "A", "a", "AAPL", 1, 2, 0, 100, 100_0000), 3
        )
        machine.apply(
            (CommandKind.ENTER_ORDER, "SELLER", 1, "B", "b", "AAPL", 2, 2, 0, 40, 100_0000), 4
        )
        change = (CommandKind.REPLACE_ORDER, "BUYER", 2, "c", "a", "AAPL", 1, 2, 0, 30, 100_0000)
        (answer, _) = machine.apply(change, 5)
        answers[version] = (answer[0], answer[9], answer[11], answer[14])
    canceled, replaced = (3, 100, 40, 4), (4, 40, 40, 2)  # kind, quantity, cum_qty, ord_status
    assert answers == {3: canceled, 4: replaced}


def test_a_mass_cancel_takes_one_kind_of_sale_and_the_orders_without_a_group_since_rules_4():
    """A sale without a group and a short sale of group 7: SELL, then group 0."""
    canceled = {}
    for version in (3, 4):
        for name, choice in (("sales", (2, 0 if version == 3 else -1)), ("group 0", (0, 0))):
            machine = ExchangeStateMachine()
            machine.state.rules = RULES[version]
            market = ((("AAPL", 1, 100, 1, 100_0000, 1_000, 1_000),), (("A", "", 1_000, 10**12),))
            machine.apply((CommandKind.LOAD_REFERENCE_DATA, *market, (("SELLER", "A"),)), 1)
            machine.apply((CommandKind.SET_TRADING_STATE, "", 2, ""), 2)
            for number, side, group in ((1, 2, 0), (2, 5, 7)):
                order = ("AAPL", side, 2, 0, 10, 101_0000, group)
                machine.apply(
                    (CommandKind.ENTER_NUMBERED_ORDER, "SELLER", 0, number, *order, 0, "", b""), 3
                )
            (answer, *_) = machine.apply(
                (CommandKind.MASS_CANCEL, "SELLER", 0, 3, "", *choice, -1, 0, "", b""), 4
            )
            canceled[version, name] = answer[5]
    assert canceled == {(3, "sales"): 2, (3, "group 0"): 2, (4, "sales"): 1, (4, "group 0"): 1}


def test_a_replace_may_omit_the_time_in_force_since_rules_5():
    answers = {}
    for version in (4, 5):
        machine = ExchangeStateMachine()
        machine.state.rules = RULES[version]
        market = ((("AAPL", 1, 100, 1, 100_0000, 1_000, 1_000),), (("A", "", 1_000, 10**12),))
        machine.apply((CommandKind.LOAD_REFERENCE_DATA, *market, (("BUYER", "A"),)), 1)
        machine.apply((CommandKind.SET_TRADING_STATE, "", 2, ""), 2)
        machine.apply(
            (CommandKind.ENTER_ORDER, "BUYER", 1, "A", "a", "AAPL", 1, 2, 1, 100, 100_0000), 3
        )
        change = (
            CommandKind.REPLACE_ORDER,
            "BUYER",
            2,
            "b",
            "a",
            "AAPL",
            1,
            2,
            SAME_TIME_IN_FORCE,
            30,
            100_0000,
        )
        answers[version] = decode(machine.apply(change, 4)[0])
    assert answers[4].reason == RejectReason.ORDER_MISMATCH
    assert (answers[5].time_in_force, answers[5].quantity) == (1, 30)


def test_a_breaker_does_not_trip_a_tick_above_its_level_since_rules_4():
    """The level is 7 % below 1,000.0000, and the trade is at 930.0001."""
    trips = {}
    for version in (3, 4):
        machine = ExchangeStateMachine()
        machine.state.rules = RULES[version]
        market = ((("AAPL", 1, 1, 1, 1000_0000, 1_000, 1_000),), (("A", "", 1_000, 10**12),))
        machine.apply((CommandKind.LOAD_REFERENCE_DATA, *market, (("BOTH", "A"),)), 1)
        rules = (300, 15, 300, 60, 0, 0, 700, 1_300, 2_000, 900, 21_300)
        machine.apply((CommandKind.SET_PROTECTION, rules, (("AAPL", 0, 0, 1),)), 2)
        machine.apply((CommandKind.SET_TRADING_STATE, "", 2, ""), 3)
        for side in (1, 2):
            machine.apply(
                (
                    CommandKind.ENTER_ORDER,
                    "BOTH",
                    side,
                    "A",
                    str(side),
                    "AAPL",
                    side,
                    2,
                    0,
                    1,
                    930_0001,
                ),
                4,
            )
        kinds = [event[0] for event in machine.apply((CommandKind.CLOCK_TICK,), 5)]
        trips[version] = EventKind.CIRCUIT_BREAKER_TRIPPED in kinds
    assert trips == {3: True, 4: False}


def test_an_odd_lot_closes_a_position_since_rules_5():
    answers = {}
    for version in (4, 5):
        machine = ExchangeStateMachine()
        machine.state.rules = RULES[version]
        market = ((("AAPL", 1, 100, 10, 100_0000, 1_000, 1_000),), (("A", "", 1_000, 10**12),))
        machine.apply((CommandKind.LOAD_REFERENCE_DATA, *market, (("SELLER", "A"),)), 1)
        machine.apply((CommandKind.START_LEDGER, 10**9, (("A", 1, 0),)), 2)
        machine.apply((CommandKind.ADJUST_POSITIONS, (("A", "AAPL", 5, 500_0000),)), 3)
        machine.apply((CommandKind.SET_TRADING_STATE, "", 2, ""), 4)
        sale = (CommandKind.ENTER_ORDER, "SELLER", 1, "A", "a", "AAPL", 2, 2, 0, 5, 100_0000)
        answers[version] = machine.apply(sale, 5)[0][0]
    assert answers == {4: EventKind.ORDER_REJECTED, 5: EventKind.ORDER_ACCEPTED}


def test_an_instrument_opens_while_its_split_waits_under_rules_4():
    exchange = Operators(rules=4)
    exchange.act("ann", CommandKind.SPLIT_SHARES, "AAPL", 2, 1, certificate="")
    assert exchange.events[-1][0] == EventKind.CHANGE_PROPOSED
    exchange.act("ann", CommandKind.SET_TRADING_STATE, "", TradingState.TRADING, "", certificate="")
    assert exchange.state.listings["AAPL"].trading_state == TradingState.TRADING


def test_an_order_with_a_child_of_rules_5_waits_for_the_next_price_after_the_finish():
    """The round lot comes in the middle of the wait."""
    player = ScriptPlayer()
    player.machine.state.rules = RULES[5]
    player.play(
        [
            "venues B; protected",
            "B quotes AAPL: ask 100 at 100.00",
            "CLIENT1 buy 300 AAPL at 105.00 as A1 routable",
            "CLIENT2 sell 1000 AAPL at 105.00 as S1",
        ]
    )
    player.machine.state.rules = RULES[6]

    def said(*lines: str) -> str:
        return "\n".join(player.play(["bare", *lines]))

    rest = said("B quotes AAPL: ask 100 at 100.01", "B fills child 2: 100 at 100.00 as E1")
    assert "goes to B: BUY 100 AAPL at 100.01" in rest
    assert "at 105.00, match" not in rest + said("restart", "venues B; protected from 100")
    rest = said("B quotes AAPL: ask 100 at 100.02", "B fills child 5: 100 at 100.01 as E2")
    assert "goes to B: BUY 100 AAPL at 100.02" in rest
    odd = said("B quotes AAPL: ask 99 at 100.03", "CLIENT1 buy 10 AAPL at 105.00 as A2")
    assert "A2 executed 10 at 105.00" in odd
