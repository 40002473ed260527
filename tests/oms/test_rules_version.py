"""The same commands lead to the same events and the same state, from release to release.

rules.commands has random commands of all kinds of rules 3. When this test fails, entries that a
release wrote have another effect now: nodes with the old and the new program would drift apart on
one log. If the change is meant, raise RULES_VERSION (once between two releases), let only entries
of that version have the new effect, and add their digests here.
"""

import hashlib

import pytest
from random_commands import stored_commands

from oms.commands import SAME_TIME_IN_FORCE
from oms.events import RejectReason
from oms.events.table import decode
from oms.state_machine import ExchangeStateMachine
from oms.version import OLDEST_RULES_VERSION, RULES, RULES_VERSION

DIGESTS = {
    3: (
        "210a2d28e4d69477d0f1193b415458ab016505f7580c8731d21ffbc3624bc6ee",
        "5d8aaf27ea83919ac5bea04fe60f9eeab23cbd920463b8c3456df764f8254a0f",
    ),
    4: (
        "e9b8384ac77dfc7ad2ed99301273a127c315f578f5caf96792c3f98e1e9f40da",
        "b8abcfd7a8cecd71407cf12a20b001341597baba6e9b9e8f112a8d8e36a7b452",
    ),
    5: (
        "be207ff75417d982543cbf478b9310e7921d8112ca08e95cf67509a2b4809509",
        "8ca10f06153c2db04f10b0c8f742a8439184c45f4044de9ffac3b8eb7e9a5c33",
    ),
}


@pytest.mark.parametrize("version", range(OLDEST_RULES_VERSION, RULES_VERSION + 1))
def test_the_rules_are_those_of_their_version(version):
    machine = ExchangeStateMachine()
    machine.state.rules = RULES[version]
    digest = hashlib.sha256()
    kinds = set()
    for now_s, command in enumerate(stored_commands()):
        events = machine.apply(command, now_s * 1_000_000_000)
        kinds |= {event[0] for event in events}
        digest.update(ascii(events).encode())
    assert len(kinds) > 30, "the commands make too little happen"
    assert (digest.hexdigest(), machine.state_hash()) == DIGESTS[version]


def test_auctions_are_indicated_in_each_second_since_rules_4():
    """The second tick comes less than a second after the first one."""
    indicated = {}
    for version in (3, 4):
        machine = ExchangeStateMachine()
        machine.state.rules = RULES[version]
        machine.apply((30, (("AAPL", 1, 100, 1, 100_0000, 1_000, 1_000),), (), ()), 1)
        machine.apply((31, "", 6, ""), 2)
        ticks_ns = (1_003_000_000, 2_001_000_000, 3_000_000_000)
        indicated[version] = [len(machine.apply((20,), now_ns)) for now_ns in ticks_ns]
    assert indicated == {3: [1, 0, 1], 4: [1, 1, 1]}


def test_a_replace_by_the_executed_shares_fills_the_order_since_rules_4():
    """Of 100 shares 40 are sold; the replace asks for 30."""
    answers = {}
    for version in (3, 4):
        machine = ExchangeStateMachine()
        machine.state.rules = RULES[version]
        sessions = (("BUYER", "A"), ("SELLER", "B"))
        accounts = tuple((name, name, 1_000, 10**12) for _, name in sessions)
        machine.apply((30, (("AAPL", 1, 100, 1, 100_0000, 1_000, 1_000),), accounts, sessions), 1)
        machine.apply((31, "", 2, ""), 2)
        machine.apply((1, "BUYER", 1, "A", "a", "AAPL", 1, 2, 0, 100, 100_0000), 3)
        machine.apply((1, "SELLER", 1, "B", "b", "AAPL", 2, 2, 0, 40, 100_0000), 4)
        change = (2, "BUYER", 2, "c", "a", "AAPL", 1, 2, 0, 30, 100_0000)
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
            machine.apply((30, *market, (("SELLER", "A"),)), 1)
            machine.apply((31, "", 2, ""), 2)
            for number, side, group in ((1, 2, 0), (2, 5, 7)):
                order = ("AAPL", side, 2, 0, 10, 101_0000, group)
                machine.apply((5, "SELLER", 0, number, *order, 0, "", b""), 3)
            (answer, *_) = machine.apply((9, "SELLER", 0, 3, "", *choice, -1, 0, "", b""), 4)
            canceled[version, name] = answer[5]
    assert canceled == {(3, "sales"): 2, (3, "group 0"): 2, (4, "sales"): 1, (4, "group 0"): 1}


def test_a_replace_may_omit_the_time_in_force_since_rules_5():
    answers = {}
    for version in (4, 5):
        machine = ExchangeStateMachine()
        machine.state.rules = RULES[version]
        market = ((("AAPL", 1, 100, 1, 100_0000, 1_000, 1_000),), (("A", "", 1_000, 10**12),))
        machine.apply((30, *market, (("BUYER", "A"),)), 1)
        machine.apply((31, "", 2, ""), 2)
        machine.apply((1, "BUYER", 1, "A", "a", "AAPL", 1, 2, 1, 100, 100_0000), 3)
        change = (2, "BUYER", 2, "b", "a", "AAPL", 1, 2, SAME_TIME_IN_FORCE, 30, 100_0000)
        answers[version] = decode(machine.apply(change, 4)[0])
    assert answers[4].reason == RejectReason.ORDER_MISMATCH
    assert (answers[5].time_in_force, answers[5].quantity) == (1, 30)
