"""Steps in the market of holds_lab.py, for the tests of marks."""

from __future__ import annotations

from holds_lab import BUY, SELL, Holds
from support.driver import of_kind

from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.commands import CommandKind as Kind


def mark(lab) -> float:
    """The mark after the next revaluation."""
    lab.do(Kind.CLOCK_TICK)
    return lab.machine.state.ledger.securities["AAPL"].mark / 10_000


def holder() -> Holds:
    """A has paid in 10,000.00, and bought 390 shares at 100.00."""
    lab = Holds(AccountType.MARGIN, 10_000)
    lab.trade("A", "X", 390, 100)
    return lab


def after(lab, seconds: int) -> float:
    """The mark after a tick in each of so many seconds."""
    return [mark(lab) for _ in range(seconds)][-1]


def later(lab, seconds: int = 12) -> float:
    """The mark after so many seconds in which nothing happens."""
    mark(lab)
    lab.now_ns += (seconds - 2) * 10**9
    return mark(lab)


def quote(lab, bid: float, offer: float, shares: int = 100, firm: str = "Y") -> None:
    assert lab.order(firm, BUY, shares, bid) == lab.order(firm, SELL, shares, offer) == ""


def closing_prices(events) -> list:
    return [row[:2] for each in of_kind(events, "CLOSING_PRICES_STATED") for row in each.prices]
