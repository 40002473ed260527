"""Bounds that a short random run reaches, for the exchange and for its independent model."""

from __future__ import annotations

import pytest
from naive_links import NaiveLinks
from random_accounts import AccountCommands

from replicated_exchange.oms.handlers import market as market_commands
from replicated_exchange.oms.handlers import queries as query_commands
from replicated_exchange.oms.state import cancels, price_protection, sessions, trades
from replicated_exchange.oms.trading import band_pauses, terms_checks

CLOSED_KEPT = 20
PAGE, ROWS, LEVELS = 3, 2, 4
INTERVAL = 20
REFERENCE_HOLDS = 30
EVENTS_KEPT = 200
PEGS, WITH_MINIMUM = 3, 4
TOGETHER = 4
REPEAT_FROM = 3


@pytest.fixture(autouse=True)
def small_bounds(monkeypatch):
    """Closed orders are forgotten early and answers are cut short, so that runs get to see it."""
    monkeypatch.setattr(sessions, "CLOSED_ORDERS_KEPT", CLOSED_KEPT)
    monkeypatch.setattr(query_commands, "ORDERS_PER_PAGE", PAGE)
    monkeypatch.setattr(query_commands, "INSTRUMENTS_PER_EVENT", ROWS)
    monkeypatch.setattr(query_commands, "BOOK_LEVELS_MAX", LEVELS)
    # A command is a nanosecond after the one before.
    monkeypatch.setattr(market_commands, "INDICATION_INTERVAL_NS", INTERVAL)
    monkeypatch.setattr(price_protection, "REFERENCE_HOLDS_NS", REFERENCE_HOLDS)
    monkeypatch.setattr(band_pauses, "REPEAT_FROM_NS", REPEAT_FROM)
    monkeypatch.setattr(NaiveLinks, "repeat_from", REPEAT_FROM)
    monkeypatch.setattr(trades, "EVENTS_KEPT", EVENTS_KEPT)
    monkeypatch.setattr(cancels, "CANCELED_TOGETHER", TOGETHER)
    monkeypatch.setattr(terms_checks, "PEGS_PER_ACCOUNT", PEGS)
    monkeypatch.setattr(terms_checks, "MINIMUM_QUANTITY_ORDERS_PER_ACCOUNT", WITH_MINIMUM)


def account_steps(monkeypatch) -> int:
    """The time between commands about accounts, for bounds that are told in commands."""
    step_ns = AccountCommands.step_ns
    monkeypatch.setattr(market_commands, "INDICATION_INTERVAL_NS", INTERVAL * step_ns)
    monkeypatch.setattr(price_protection, "REFERENCE_HOLDS_NS", REFERENCE_HOLDS * step_ns)
    return step_ns


def small_oracle(step_ns: int = 1, kind: type = NaiveLinks) -> NaiveLinks:
    """The oracle with the same bounds."""
    return kind(
        CLOSED_KEPT,
        PAGE,
        ROWS,
        LEVELS,
        INTERVAL * step_ns,
        REFERENCE_HOLDS * step_ns,
        EVENTS_KEPT,
        PEGS,
        WITH_MINIMUM,
        TOGETHER,
    )
