"""Every reject reason and cancel reason has a meaning and a remedy in the manual."""

from enum import IntEnum

import pytest
from support.markdown import ROOT

from replicated_exchange.exchange.command_line.reject_reasons import explanations, reference_page
from replicated_exchange.gateway.web.refusals import rejected
from replicated_exchange.oms.events import OrderRejected, RejectReason


class Unexplained(IntEnum):
    FIRST = 1
    """It has both. Remedy: Nothing needs to be done."""
    SECOND = 2


class WithoutRemedy(IntEnum):
    SECOND = 2
    """It has only a meaning."""


def test_the_page_is_that_of_the_code():
    page = (ROOT / "docs/reference/reject-reasons.md").read_text()
    assert page == reference_page(), "run: make reference"


def test_a_row_has_the_remedy_and_the_code_of_each_protocol():
    (row,) = (line for line in reference_page().splitlines() if "TOO_MANY_OF_A_KIND" in line)
    assert "| Cancel one of them" in row
    assert row.endswith("| FIX 3/99, OUCH 0x000F, REST 42210003 |")


@pytest.mark.parametrize("reasons", [Unexplained, WithoutRemedy])
def test_a_reason_without_a_remedy_is_refused(reasons):
    with pytest.raises(ValueError, match="SECOND needs a docstring"):
        explanations(reasons)


@pytest.mark.parametrize("reason", range(RejectReason.BUYING_POWER, RejectReason.RESTRICTED + 1))
def test_the_web_explains_each_limit_of_an_account_in_a_sentence(reason):
    blank = OrderRejected._make([0] * len(OrderRejected._fields))
    error = rejected(blank._replace(reason=reason, found="ACC1", limit="900", symbol="AAPL"))
    assert "ACC1" in str(error)
    assert not str(error).startswith(RejectReason(reason).name.lower().replace("_", " ") + ":")
