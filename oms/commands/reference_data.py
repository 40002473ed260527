"""Commands that add and change instruments, accounts and sessions."""

from __future__ import annotations

from typing import (
    Any,
    NamedTuple,
)

from replicated_exchange.oms.named_tuples import Fields, named_tuple


class LoadReferenceData(NamedTuple):
    """Instruments, accounts and sessions of a new cluster: the first command in its log.

    The tuples are those of oms.state.reference_data. Ignored if reference data is already loaded,
    so replicas cannot diverge when the nodes' configuration files differ.
    """

    kind: int
    instruments: tuple[tuple[Any, ...], ...]
    accounts: tuple[tuple[Any, ...], ...]
    sessions: tuple[tuple[Any, ...], ...]


@named_tuple
class AddReferenceData(Fields):
    """Operator command: add instruments, accounts and sessions. A new instrument is closed until
    the schedule or an operator opens it.

    The tuples are those of oms.state.reference_data; an instrument has no stock_locate."""

    kind: int
    instruments: tuple[tuple[str, int, int, int, int, int], ...]
    accounts: tuple[tuple[str, str, int, int], ...]
    sessions: tuple[tuple[str, str], ...]


@named_tuple
class FullAddReferenceData(AddReferenceData):
    """`funds` are rows of (account, type, initial cash), which are used if the ledger is enabled.
    Without them, new accounts are house accounts without cash."""

    funds: tuple[tuple[str, int, int], ...] = ()


class ChangeAccounts(NamedTuple):
    """Operator command: set per-order limits, in rows of (account, max_order_quantity,
    max_order_value). None leaves a value as it is. Open orders stay.
    Produces no events, or CommandRefused."""

    kind: int
    accounts: tuple[tuple[str, int | None, int | None], ...]


class ChangeInstruments(NamedTuple):
    """Operator command: rows of (symbol, tick_size, lot_size, price_band_bps, max_quantity) for
    closed instruments. Open orders off the new tick grid are canceled. Answered by an
    InstrumentAdded for each, or by CommandRefused. None leaves a value as it is."""

    kind: int
    instruments: tuple[tuple[str, int | None, int | None, int | None, int | None], ...]
