"""Bookings, statements of balances and reference data (docs/records/statements.md)."""

from __future__ import annotations

from typing import NamedTuple


class AccountBooked(NamedTuple):
    """Cash or shares of an account moved without a trade. Bookings are numbered from 1 on, and
    `reason` is a BookingReason. `amount` is added to the cash, `quantity` to the position in
    `symbol`, and `cost` to the cost of that position. `cash` and `position` are the new balances.

    `reference` is the number of the other half of a transfer or of the booking that is reversed,
    the match number of a busted trade, or 0. `note` is free text.
    """

    kind: int
    owner: str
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


class BookingReported(AccountBooked):
    """A copy of AccountBooked for one session of the account. A reader of all events ignores it."""

    __slots__ = ()


class BalancesStated(NamedTuple):
    """The balances of one account at this point in the event stream. `occasion` is an Occasion, and
    `date` the trading date as YYYYMMDD. `positions` are rows of (symbol, quantity, cost, mark);
    `remaining` more follow in the next events.

    In a partition under rules 7 or later, `moved` has one amount: all cash that the sub-account has
    received from the others, less all that it has sent. Otherwise it is empty.
    """

    kind: int
    owner: str
    occasion: int
    date: int
    account: str
    cash: int
    remaining: int
    positions: tuple[tuple[str, int, int, int], ...]
    moved: tuple[int, ...] = ()


class BalancesReported(BalancesStated):
    """A copy of the opening BalancesStated for one session of the account. A reader of all events
    ignores it."""

    __slots__ = ()


class StatementEnded(NamedTuple):
    """The balances of all `accounts` are stated for this Occasion; their number is 0 if the
    exchange does not track balances. `date` is the trading date as YYYYMMDD. `day` counts the
    trading days from 1 on, because an exchange without a schedule may have several on one date.
    From rules 6 on, `names_calls` is true, and `called` lists up to 5,000 accounts that are below
    their margin."""

    kind: int
    owner: str
    occasion: int
    date: int
    day: int
    accounts: int
    names_calls: bool = False
    called: tuple[str, ...] = ()


class AccountsDefined(NamedTuple):
    """Accounts that are new or have changed, as rows of (account, firm, AccountType,
    max_order_quantity, max_order_value). The type is 0 if the exchange does not track balances. A
    firm exists from its first account on."""

    kind: int
    owner: str
    accounts: tuple[tuple[str, str, int, int, int], ...]


class SessionsDefined(NamedTuple):
    """Sessions that are new or added again, as rows of (session, account). A session never
    changes its own account."""

    kind: int
    owner: str
    sessions: tuple[tuple[str, str], ...]


class MandatesStarted(NamedTuple):
    """Sessions trade for further accounts from now on, as rows of (session, account)."""

    kind: int
    owner: str
    mandates: tuple[tuple[str, str], ...]


class MandatesEnded(NamedTuple):
    """Sessions no longer trade for further accounts, as rows of (session, account). The cancels of
    their open orders for these accounts follow."""

    kind: int
    owner: str
    mandates: tuple[tuple[str, str], ...]


class PayoutsBlocked(NamedTuple):
    """An operator has blocked all payouts of an account, or has lifted the block."""

    kind: int
    owner: str
    account: str
    is_blocked: bool
    note: str
