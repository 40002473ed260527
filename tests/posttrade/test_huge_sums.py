"""The check of a ledger whose transfers sum to more than 63 bits on their way."""

from __future__ import annotations

from contextlib import closing
from datetime import UTC

from clearing_lab import HOUSE, Lab, feed_writer

from oms.commands import CommandKind
from oms.version import RULES
from posttrade.ledger import questions
from posttrade.ledger.writer import LedgerWriter
from posttrade.store.connect import read_store
from posttrade.store.database import Location


def test_a_ledger_that_once_held_too_much_can_be_checked(tmp_path):
    names = [f"A{number}" for number in range(10)]
    lab = Lab(dict.fromkeys(names, (HOUSE, "1")), {"ACME": "10"})
    lab.machine.state.rules = RULES[5]
    for amount in (10**18, -(10**18)):
        for name in names:
            lab.do(CommandKind.ADJUST_CASH, name, amount)
    location = Location(tmp_path / "store.sqlite")
    with closing(LedgerWriter(location, UTC)) as writer:
        writer.open()
        feed_writer(writer, lab)
    with read_store(location) as database:
        (found,) = questions.check(database)
    assert (found["problems"], found["transfers"]) == ([], 30)
