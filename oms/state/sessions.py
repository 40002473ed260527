"""Trading sessions: their used names, open orders and recently closed orders."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, MutableMapping
from dataclasses import dataclass, field
from typing import Final, Protocol, cast

from replicated_exchange.oms.accounts.ledger import SessionGuard
from replicated_exchange.oms.commands import ALL_OF_THE_FIRM
from replicated_exchange.oms.events import OrdStatus
from replicated_exchange.oms.state.expiries import Expiries
from replicated_exchange.oms.state.names import Names
from replicated_exchange.oms.state.open_orders import OpenOrders, Window
from replicated_exchange.oms.state.order_state import Order, SpecialOrder
from replicated_exchange.oms.state.reference_data import Account

CLOSED_ORDERS_KEPT = 1_000
"""Closed orders per session that QueryOrder can still describe. Older orders keep only their name
and final OrdStatus, so for the whole day a cancel is TOO_LATE and the name stays used."""

VISITS_PER_UNIT: Final = 25
"""The orders that `look_through` visits in one unit of work (oms.state.work)."""

_PIECE: Final = 256
_HIGHEST_ID: Final = 2**63 - 1
_FINAL: Final = (int(OrdStatus.FILLED), int(OrdStatus.CANCELED), int(OrdStatus.EXPIRED))


class ClosedOrders(Protocol):
    """A queue of orders: a deque, or that of the compiled core."""

    def append(self, order: Order, /) -> None: ...
    def popleft(self) -> Order: ...
    def __iter__(self) -> Iterator[Order]: ...
    def __len__(self) -> int: ...


@dataclass(slots=True, eq=False)
class Mandate:
    """An account, as one session trades for it."""

    account: Account
    statuses: tuple[dict[str, int], ...] = field(default=(), kw_only=True)
    """See ExchangeState.note_status."""
    guard: SessionGuard | None = field(default=None, kw_only=True)  # None without a ledger
    has_ended: bool = field(default=False, kw_only=True)
    """An ended mandate takes no orders. It stays for the orders and trades that were made."""


@dataclass(slots=True, eq=False)
class Session(Mandate):
    """A session is itself the mandate for its own account, which never ends."""

    name: str
    account_list: dict[str, None] = field(default_factory=dict)  # as SetSessionAccounts gave it
    mandates: dict[str, Mandate] = field(default_factory=dict)  # for further accounts, by name
    gateway_id: str = ""  # the gateway that opened it last
    is_open: bool = False
    cancel_on_disconnect: bool = False
    last_msg_seq_num: int = 0
    order_entry_enabled: bool = True
    is_removed: bool = False  # it cannot be opened, and is therefore locked for good
    is_short_of_disk: bool = False  # a copy of what ShortDisks says
    takes_orders: bool = True  # for its own account; cached, so that order entry needs one test
    waits: bool = False  # Waiting.has, cached for the compiled core
    last_numbers: dict[int, int] = field(default_factory=dict)
    """Today's last used number of each channel, in order of first use."""
    names: Names = field(default_factory=Names)
    open_orders: MutableMapping[int, Order] = field(default_factory=OpenOrders)
    """By order_id, in entry order."""
    closed_orders: ClosedOrders = field(default_factory=deque[Order])
    place: int = 0  # in ExchangeState.session_list
    expiries: Expiries | None = None  # those of the exchange

    @property
    def is_locked(self) -> bool:
        """Whether the session ended with its orders canceled and has not been reopened.

        An order still in flight from a lost gateway must not come to rest after the cancel on
        disconnect, because no client would be monitoring it.
        """
        return self.cancel_on_disconnect and not self.is_open

    def mandate_for(self, account: str) -> Mandate:
        """The mandate for the account of one of the session's orders."""
        return self.mandates.get(account, self)

    def trades_for(self, account: str) -> bool:
        """Whether a new request may name this account."""
        mandate = self.mandates.get(account, self)
        return mandate.account.account == account and not mandate.has_ended

    def list_covers(self, account: Account) -> bool:
        listed = self.account_list
        is_listed = account.account in listed or ALL_OF_THE_FIRM[0] in listed
        return is_listed and account.firm == self.account.firm

    def only(self, account: str) -> str:
        """The filter that selects the orders of one of the session's accounts: "" if it has never
        had another."""
        return account if self.mandates else ""

    def add_mandate(self, mandate: Mandate) -> None:
        self.mandates[mandate.account.account] = mandate

    def decide_whether_it_takes_orders(self) -> None:
        """Recompute `takes_orders`. Call this after any of its inputs changes."""
        is_restricted = self.is_locked or self.statuses or self.is_short_of_disk
        self.takes_orders = self.order_entry_enabled and not is_restricted

    def remove(self) -> None:
        """Close and lock the session. The caller cancels its orders."""
        self.is_removed = self.cancel_on_disconnect = True
        self.is_open = False
        self.decide_whether_it_takes_orders()

    def release(self) -> None:
        """Call it when a session without names and orders leaves the state."""

    def begin_day(self) -> Names:
        """Reset names and numbers, except those of live orders, and forget closed orders. Return
        the previous day's names, for `Names.free_some`."""
        before = self.names
        self.names = Names(self.open_orders.values())
        self.closed_orders = deque()
        self.last_numbers = {}
        return before

    def look_through(
        self, after: int, through: int, most: int, symbol: str, side: int, account: str = ""
    ) -> Window:
        """Visit up to `most` open orders with an order_id above `after` and at most `through`, and
        select those for `symbol` and `account` ("": all), and for `side`: 0 (both), BUY, or SELL
        (every kind of sale). O(log(open orders) + most)."""
        orders = cast(OpenOrders, self.open_orders)
        return orders.window(after, through, most, symbol, side, self.only(account))

    def count_orders(
        self, after: int, through: int, symbol: str, side: int, account: str = ""
    ) -> int:
        """The number of orders that `look_through` would select without a bound. It makes no object
        of any, and without a filter it visits none."""
        return cast(OpenOrders, self.open_orders).count(
            after, through, symbol, side, self.only(account)
        )

    def count_of(self, account: str) -> int:
        """The number of open orders for one of its accounts ("": all)."""
        if self.only(account):
            return self.count_orders(0, _HIGHEST_ID, "", 0, account)
        return len(self.open_orders)

    def open_orders_after(self, order_id: int, symbol: str, account: str = "") -> Iterator[Order]:
        """Yield the open orders for `symbol` and `account` ("": all) that were entered after
        `order_id`."""
        choice = symbol, 0, account
        while (window := self.look_through(order_id, _HIGHEST_ID, _PIECE, *choice)).visited:
            yield from map(self.open_orders.__getitem__, window.order_ids)
            order_id = window.last

    def known_order(self, order_id: int) -> Order | None:
        """Return an order that is open, or closed and still remembered."""
        closed = (order for order in self.closed_orders if order.order_id == order_id)
        return self.open_orders.get(order_id) or next(closed, None)

    def close(self, order: Order) -> None:
        """Move an order that has left its book from the open to the closed ones."""
        del self.open_orders[order.order_id]
        if isinstance(order, SpecialOrder) and self.expiries is not None:
            self.expiries.discard(order)
        self.remember_closed(order)

    def remember_closed(self, order: Order) -> None:
        """Remember a closed order, and forget the oldest one if the bound is exceeded."""
        closed = self.closed_orders
        closed.append(order)
        if len(closed) > CLOSED_ORDERS_KEPT:
            forgotten = closed.popleft()
            status = forgotten.ord_status
            assert status in _FINAL, f"order {forgotten.order_id} is closed with status {status}"
            self.names.forget(forgotten)
