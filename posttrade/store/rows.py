"""The rows that mapping.py makes. The fields of each class are the columns of its table in
schema.py, in their order. docs/reference/sql-schema.md explains them.

The compiled core makes the frequent rows too (native/src/records/order_rows.c).
"""

from __future__ import annotations

from typing import NamedTuple


class DayRow(NamedTuple):
    day: int
    event_seq: int
    time_ns: int


class OrderDayRow(NamedTuple):
    day: int
    event_seq: int
    first_order_id: int


class OrderRow(NamedTuple):
    """An order as its latest event has left it. `is_whole` is 0 if the store lacks its entry."""

    order_id: int
    day: int
    event_seq: int
    time_ns: int
    session: str
    firm: str
    account: str
    symbol: str
    first_cl_ord_id: str
    gateway: str
    source_address: str
    user_name: str
    capacity: str
    parties: str
    is_whole: int
    cl_ord_id: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int
    cum_qty: int
    leaves_qty: int
    cum_value: int
    ord_status: int
    reason: int
    terms: str
    last_event_seq: int
    last_time_ns: int


class OrderEventRow(NamedTuple):
    """An event of an order, and the state of the order after it."""

    event_seq: int
    day: int
    time_ns: int
    order_id: int
    kind: int
    account: str
    symbol: str
    cl_ord_id: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int
    cum_qty: int
    leaves_qty: int
    cum_value: int
    ord_status: int
    changed_qty: int
    orig_cl_ord_id: str
    reason: int
    detail: str
    terms: str


class OrderAttributesRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    restrictions: str
    origination: int
    attributes: str


class RequestPartiesRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    session: str
    parties: str
    attributes: str


class FixFieldsRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    fields: str


class CancelRejectRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    order_id: int
    session: str
    account: str
    symbol: str
    cl_ord_id: str
    orig_cl_ord_id: str
    response_to: int
    reason: int
    detail: str


class RouteRow(NamedTuple):
    """A step of a child order at another venue. Each `kind` fills only the columns that it has."""

    event_seq: int
    day: int
    time_ns: int
    kind: int
    child_id: int
    venue: str
    order_id: int = 0
    symbol: str = ""
    quantity: int = 0
    price: int = 0
    exec_id: str = ""
    detail: str = ""


class ExecutionRow(NamedTuple):
    """One side of a trade, or a fill at another `venue`, which has no match number."""

    event_seq: int
    day: int
    time_ns: int
    match_number: int
    order_id: int
    session: str
    firm: str
    account: str
    symbol: str
    cl_ord_id: str
    side: int
    quantity: int
    price: int
    liquidity: int
    fee: int
    is_busted: int = 0
    venue: str = ""


class TradeRow(NamedTuple):
    """`event_seq` is that of the first execution. In an auction, `aggressor_side` is 0."""

    match_number: int
    day: int
    event_seq: int
    time_ns: int
    symbol: str
    quantity: int
    price: int
    aggressor_side: int
    buy_event_seq: int
    buy_order_id: int
    buy_account: str
    sell_event_seq: int
    sell_order_id: int
    sell_account: str
    is_busted: int = 0


class BustRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    match_number: int
    execution_seq: int
    order_id: int
    session: str
    account: str
    symbol: str
    cl_ord_id: str
    side: int
    quantity: int
    price: int
    fee: int
    bust_reason: str


class InstrumentDayRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    symbol: str
    open_price: int
    high_price: int
    low_price: int
    close_price: int
    volume: int
    value: int
    trade_count: int


class PhaseRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    symbol: str
    trading_state: int


class IndicationRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    symbol: str
    trading_state: int
    quantity: int
    price: int


class ClosingPriceRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    symbol: str
    price: int


class BookingRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    number: int
    account: str
    reason: int
    amount: int
    symbol: str
    quantity: int
    cost: int
    cash: int
    position: int
    reference: int
    note: str


class AllocationRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    account: str
    name: str
    symbol: str
    is_reversal: int
    quantity: int
    value: int


class CorporateActionRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    symbol: str
    action: int
    into_symbol: str
    new_shares: int
    old_shares: int
    cash_per_share: int
    price_before: int
    price_after: int
    paid: int


class BalanceRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    account: str
    occasion: int
    cash: int
    market_value: int
    equity: int


class PositionRow(NamedTuple):
    event_seq: int
    day: int
    account: str
    symbol: str
    quantity: int
    cost: int
    mark: int


class MovedCashRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    account: str
    amount: int


class CloseRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    trading_date: int
    number: int
    accounts: int


class NoteRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    subject: str
    operator: str
    account: str
    asset: str
    amount: int
    content: str


class AccountRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    account: str
    firm: str
    account_type: int


class SessionRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    session: str
    account: str


class MandateRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    session: str
    account: str
    is_active: int


class LogonRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    session: str
    gateway: str
    source_address: str


class MarkRulesRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    min_value: int


class IdentifierRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    from_date: int
    scope: str
    name: str
    field: str
    setting: str


class RestoreRow(NamedTuple):
    event_seq: int
    day: int
    time_ns: int
    is_rescue: int
    last_event_seq: int
