"""Stored texts that have no code beside them become values. They are literal here, because logs of
earlier releases hold exactly these."""

import pytest

from replicated_exchange.oms.events.stop_faults import StopFault, stop_fault_in
from replicated_exchange.oms.operators.declaration import Details, details_in
from replicated_exchange.oms.operators.outcomes import Outcome, Result


@pytest.mark.parametrize(
    ("found", "fault", "amount"),
    [
        (-5, StopFault.STOP_PRICE, "-5"),
        ("100", StopFault.STOP_PRICE, "100"),
        ("trail_amount 5", StopFault.TRAIL_AMOUNT, "5"),
        ("trail_percent 0", StopFault.TRAIL_PERCENT, "0"),
        ("beside_percent 7", StopFault.BESIDE_PERCENT, "7"),
        ("other_unit 5", StopFault.OTHER_UNIT, "5"),
        ("reached 9", StopFault.REACHED, "9"),
        ("too_wide", StopFault.TOO_WIDE, ""),
        ("triggered", StopFault.TRIGGERED, ""),
    ],
)
def test_the_fault_of_a_stop_order(found, fault, amount):
    assert stop_fault_in(found) == (fault, amount)


def test_the_lines_of_a_proposal_are_sorted_by_kind():
    lines = ["effect: A is called", "cash 5 -> 6", "warning: it is large"]
    assert details_in(lines) == Details(["cash 5 -> 6"], ["A is called"], ["it is large"])


@pytest.mark.parametrize(
    ("problem", "is_repetition"),
    [
        ("reference 'W' is booked already, as booking 4: nothing new was booked", True),
        ("reference 'W' has other values in booking 4", False),
    ],
)
def test_only_an_equal_payment_is_a_repetition(problem, is_repetition):
    assert Result(Outcome.REFUSED, problem, 0, "", ()).is_repetition is is_repetition
