"""An order keeps the fields that describe it (oms/attribution.py), and a cancel may omit its side.
The stories in tests/gateway/fix/described_orders.txt show the reports."""

from __future__ import annotations

import pytest

from replicated_exchange.oms.attribution import LONGEST_FIX_MEMO, echo_of, further_fields
from replicated_exchange.oms.commands import SAME_SIDE, CommandKind
from replicated_exchange.oms.events import EventKind, RejectReason, TradingState
from replicated_exchange.oms.events.schema import as_json
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import CURRENT_RULES, RULES

ECHO = b"F526=second\x019001=x\x01"
BUY, SELL, LIMIT, DAY, PRICE = 1, 2, 2, 0, 100_0000


def memo(text: str) -> bytes:
    return b"F" + text.replace("|", "\x01").encode()


def new_market(rules=CURRENT_RULES):
    state = ExchangeState()
    state.rules = rules
    machine = ExchangeStateMachine(state)
    instruments = (("AAPL", 1, 100, 1, PRICE, 1_000, 10**6),)
    accounts = (("ACC1", "FIRM1", 10**6, 10**15),)
    machine.apply((CommandKind.LOAD_REFERENCE_DATA, instruments, accounts, (("S", "ACC1"),)), 1)
    machine.apply((CommandKind.SET_TRADING_STATE, "", int(TradingState.TRADING), ""), 1)
    return machine


def enter(machine, name, side, its_memo=b""):
    order = "S", 0, "", name, "AAPL", side, LIMIT, DAY, 10, PRICE, None, its_memo
    return [decode(each) for each in machine.apply((CommandKind.ENTER_ORDER, *order), 2)]


def cancel(machine, side):
    answer, *_ = machine.apply((CommandKind.CANCEL_ORDER, "S", 0, "c", "a", "AAPL", side), 3)
    return decode(answer)


def echoes_of_the_trade(machine):
    return [
        each.echo for each in enter(machine, "b", SELL) if each.kind == EventKind.ORDER_EXECUTED
    ]


def test_an_echo_survives_a_snapshot():
    machine = new_market()
    enter(machine, "a", BUY, ECHO)
    restored = ExchangeStateMachine.restore(machine.snapshot_parts())
    assert restored.state_hash() == machine.state_hash()
    assert echoes_of_the_trade(restored) == echoes_of_the_trade(machine) == [ECHO, b""]


def test_under_rules_7_an_order_keeps_nothing():
    machine = new_market(RULES[7])
    accepted, _ = enter(machine, "a", BUY, ECHO)
    assert accepted.memo == ECHO
    assert echoes_of_the_trade(machine) == [b"", b""]


def test_a_cancel_may_omit_its_side_but_not_contradict_it():
    machine = new_market()
    enter(machine, "a", BUY)
    assert cancel(machine, SAME_SIDE).kind == EventKind.ORDER_CANCELED
    for rules, side in ((CURRENT_RULES, SELL), (RULES[7], SAME_SIDE)):
        machine = new_market(rules)
        enter(machine, "a", BUY)
        assert cancel(machine, side).reason == RejectReason.ORDER_MISMATCH


@pytest.mark.parametrize(
    ("before", "replace", "after"),
    [
        ("526=a|77=O|", "526=b|", "77=O|526=b|"),
        ("453=1|448=A|802=1|523=x|77=O|", "453=1|448=B|", "77=O|453=1|448=B|"),
        ("9001=a|9002=b|", "9001=c|", "9002=b|9001=c|"),
        ("9100=2|9101=a|9102=1|9101=b|9102=2|77=O|", "9100=1|9101=c|", "77=O|9100=1|9101=c|"),
        ("9100=1|9101=a|9102=1|", "9100=2|9101=b|9101=c|", "9100=2|9101=b|9101=c|"),
        ("9100=2|9101=a|9101=b|", "9001=c|", "9100=2|9101=a|9101=b|9001=c|"),
        ("1868=1|1869=1|1870=0|", "1868=0|", "1868=0|"),
    ],
)
def test_a_replace_changes_the_fields_and_groups_that_it_has(before, replace, after):
    assert echo_of(memo(replace), CURRENT_RULES, memo(before)) == memo(after)


def test_replaces_cannot_grow_an_echo_beyond_the_bound_of_a_memo():
    fits = memo(f"526={'x' * (LONGEST_FIX_MEMO - len('F526=|77=O|'))}|")
    assert len(echo_of(memo("77=O|"), CURRENT_RULES, fits)) == LONGEST_FIX_MEMO
    assert echo_of(memo("581=1|"), CURRENT_RULES, fits) == memo("581=1|")


def test_the_memo_of_another_gateway_leaves_the_echo():
    assert echo_of(b"Sweb-1", CURRENT_RULES, ECHO) == ECHO


def test_the_records_have_each_further_field_under_its_tag():
    said = memo("528=A|453=1|448=C|452=3|526=s|9001=a|9001=b|")
    expected = {"526": "s", "9001": "a", "9001#2": "b"}
    assert further_fields(said) == expected
    order = "S", 0, "", "a", "AAPL", BUY, LIMIT, DAY, 10, PRICE, None, said
    accepted, _ = new_market().apply((CommandKind.ENTER_ORDER, *order), 2)
    assert as_json(accepted)["fix_fields"] == expected


@pytest.mark.parametrize("encoding", ["utf-8", "latin-1"])
def test_the_records_have_a_text_beyond_ascii_as_it_was_written(encoding):
    assert further_fields(b"F58=" + "Größe".encode(encoding) + b"\x01") == {"58": "Größe"}
