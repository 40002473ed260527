"""The operator command that adds and removes midpoint books."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.matching.midpoint_book import MidpointBook
from replicated_exchange.oms import wire
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import CommandKind, SetMidpointBooks
from replicated_exchange.oms.events import CancelReason, Event, EventKind, MidpointBookSet
from replicated_exchange.oms.handlers.accounts import RefusedError, find
from replicated_exchange.oms.operators.declaration import ByValues, OperatorCommand
from replicated_exchange.oms.operators.settings import Field, Setting, row_settings, table_text
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.trading.fair_access_delays import has_rule
from replicated_exchange.oms.trading.market_change_stages import (
    StageKind,
    StageRun,
    Stages,
    for_each_order,
    stage,
    stage_of,
    submit_for,
)
from replicated_exchange.oms.trading.special_trading import SpecialTrading
from replicated_exchange.oms.trading.work import CANCEL_UNITS

_FIELDS: Final = (Field("midpoint_book", shown=lambda has_book: "yes" if has_book else "no"),)
_REMOVAL: Final = stage(StageKind.EMPTY_MIDPOINT_BOOK, 0, 0), stage(StageKind.END_MIDPOINT_BOOK)


def _has_book(state: ExchangeState, symbol: str) -> bool:
    return find("instrument", symbol, state.listings).midpoint is not None


def _changes(state: ExchangeState, command: SetMidpointBooks) -> dict[str, bool]:
    changes = {}
    for symbol, wanted in dict(command.books).items():
        if wanted not in (_has_book(state, symbol), None):
            changes[symbol] = bool(wanted)
        if wanted and has_rule(state.listings[symbol]):
            raise RefusedError(
                f"{symbol} has a delay or batches, which orders in a midpoint book would avoid: "
                f"first type `exchange market fair-access set {symbol} --off`"
            )
    return changes


def _set_books(state: ExchangeState, command: SetMidpointBooks) -> list[Event]:
    events: list[Event] = []
    for symbol, has_book in _changes(state, command).items():
        events.append(
            wire.whole(MidpointBookSet(EventKind.MIDPOINT_BOOK_SET, "", symbol, has_book))
        )
        listing = state.listings[symbol]
        if listing.midpoint:
            events += submit_for(state, listing, _REMOVAL)
        else:
            listing.midpoint = MidpointBook() if has_book else None
    return events


@for_each_order(StageKind.EMPTY_MIDPOINT_BOOK, lambda each: each.midpoint or (), CANCEL_UNITS)
def _cancel(turn: StageRun, trading: SpecialTrading, order: Order) -> None:
    trading.cancel(order, CancelReason.MIDPOINT_BOOK_REMOVED)
    turn.listing.decide_whether_it_is_plain()


@stage_of(StageKind.END_MIDPOINT_BOOK)
def _end(turn: StageRun) -> Stages:
    turn.listing.midpoint = None
    return ()


def _settings(state: ExchangeState, command: SetMidpointBooks) -> Iterator[Setting]:
    return row_settings(
        command, "books", "instrument", _FIELDS, lambda each: (_has_book(state, each),)
    )


def _row_text(symbol: str, has_book: bool | None) -> str:
    return symbol + {True: " --midpoint-book", False: " --no-midpoint-book", None: ""}[has_book]


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SET_MIDPOINT_BOOKS,
        handler=_set_books,
        text=lambda command: table_text("instruments change", command.books, _row_text),
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        check=_changes,
        settings=_settings,
    ),
)
