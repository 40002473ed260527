"""Account types, limits and statuses."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import IntEnum
from typing import Final, NamedTuple

from replicated_exchange.oms.price import format_amount

HIGHEST_VALUE: Final = 2**62
"""An upper bound on all sums of money and shares: events, snapshots and databases carry 63 bits."""


def clamped(value: int) -> int:
    """Clamp a sum of money or shares to the signed 64-bit range of an event or an answer. Splits,
    transfers and auctions can take the ledger's sums beyond it."""
    return max(min(value, 2**63 - 1), -(2**63))


def outgrows(balance: int, amount: int) -> bool:
    """Whether adding an amount leads beyond HIGHEST_VALUE, or further beyond it."""
    return abs(balance + amount) > max(HIGHEST_VALUE, abs(balance))


def stored(value: int) -> int | str:
    """Return a sum as a snapshot carries it: as text if it is beyond 63 bits."""
    return value if abs(value) < 2**63 else str(value)


class AccountType(IntEnum):
    """How an account pays for its purchases."""

    CASH = 1  # buys only with its cash and sells only shares that it holds
    MARGIN = 2
    """Borrows against its equity. Short sales must be marked, and located if hard to borrow."""
    HOUSE = 3
    """The proprietary account of a self-clearing member. Neither cash nor shares are checked."""


class Status(IntEnum):
    """The permissions of a session, an account or a firm. The strictest applicable one wins."""

    ACTIVE = 0
    REDUCING = 1  # only orders that bring a position closer to zero
    SUSPENDED = 2  # new orders and replaces are rejected. Resting orders stay
    HALTED = 3  # as SUSPENDED, and open orders are canceled


class Scope(IntEnum):
    """The target of a status or a limit."""

    EVERYBODY = 0
    FIRM = 1
    ACCOUNT = 2
    SESSION = 3


class Setter(IntEnum):
    """The party that set a limit. The lowest limit of all setters applies."""

    EXCHANGE = 1
    CLEARING_FIRM = 2
    FIRM = 3


class BreachAction(IntEnum):
    """The action taken when trades take a firm or an account above a limit."""

    WARN = 1
    BLOCK = 2  # only orders that reduce a position pass until an operator reinstates it
    KILL = 3  # no order passes, and the open ones are canceled


class Limits(NamedTuple):
    """Limits of an account or a firm; 0 means unlimited. Values are in 1/10,000, and shares are per
    instrument. A firm has only those of OF_FIRMS, which cover all its accounts together."""

    max_long: int = 0  # shares held, with those of open buy orders
    max_short: int = 0  # shares sold short, with those of open sell orders
    max_gross_value: int = 0  # bought and sold in a trading day, with open orders
    max_net_value: int = 0
    """Difference between bought and sold in a trading day; checked after trades."""
    max_orders: int = 0  # orders accepted in a trading day
    max_orders_per_s: int = 0  # orders and replaces of one session in a second
    max_repeats: int = 0  # consecutive identical orders of one session within a second
    max_volume_bps: int = 0
    """Share of the average daily volume that an account may have open and traded in a day."""
    max_concentration_bps: int = 0
    """Share of the credit that one position may be worth, open orders included."""
    max_sector_bps: int = 0  # as max_concentration_bps, for all positions of one sector
    breach_action: int = 0  # a BreachAction; 0: WARN
    max_day_loss: int = 0
    """Fall of the equity in a trading day, without deposits and withdrawals."""

    def values(self) -> tuple[int, ...]:
        """The values for events and snapshots: as under rules 4 unless the loss has a limit."""
        return tuple(self) if self.max_day_loss else self[:-1]

    def replaced_by(self, values: Sequence[int]) -> Limits:
        """The limits after a SetLimits. One of rules 4 leaves the limit on the loss as it is."""
        return Limits(*values, *self[len(values) :])


NO_LIMITS: Final = Limits()
LIMIT_COUNTS: Final = (len(NO_LIMITS.values()), len(NO_LIMITS))
"""The numbers of values that a SetLimits may have."""
IN_MONEY: Final = ("max_gross_value", "max_net_value", "max_day_loss")
OF_FIRMS: Final = (*IN_MONEY, "max_orders", "breach_action")


def lowest(limits: Iterable[Limits]) -> Limits:
    """Combine several Limits: the lowest of each limit, and the strictest action."""
    rows = (NO_LIMITS, *limits)
    least = Limits._make(min(filter(None, each), default=0) for each in zip(*rows, strict=True))
    return least._replace(breach_action=max(each.breach_action for each in rows))


def loosened(old: Limits, new: Limits) -> list[str]:
    """The names of the limits that `new` raises or removes, and of a weaker breach action."""
    tightest = lowest((old, new))
    return [name for name in Limits._fields if getattr(tightest, name) != getattr(new, name)]


def limit_text(name: str, value: int) -> str:
    """The value of a limit as an operator reads it."""
    if name == "breach_action":
        return BreachAction(value or BreachAction.WARN).name.lower()
    return format_amount(value) if name in IN_MONEY else f"{value:,}"


def limit_after_change(of_instrument: int, before: int, now: int) -> int:
    """The limit in shares of an instrument that was split, after the account's limit has changed.
    The new value counts in today's shares, but a lower limit never allows more than before."""
    if now == before:
        return of_instrument
    return now if now > before else min(now, of_instrument)


def limit_problems(scope: int, values: Sequence[int]) -> list[str]:
    """Return one sentence per error in the limits."""
    if scope not in (Scope.FIRM, Scope.ACCOUNT):
        return ["limits are for a firm or for an account"]
    limits = Limits(*values)
    problems = [
        f"{name} {value} is not in 0..{HIGHEST_VALUE}"
        for name, value in limits._asdict().items()
        if not 0 <= value <= HIGHEST_VALUE
    ]
    if limits.breach_action not in (0, *BreachAction):
        problems.append(f"breach_action {limits.breach_action} is none of 1, 2, 3")
    if limits.max_orders_per_s > 1_000_000:
        problems.append(f"max_orders_per_s {limits.max_orders_per_s} is above 1000000")
    if scope == Scope.FIRM:
        problems += [
            f"{name} is a limit of accounts, not of firms"
            for name, value in limits._asdict().items()
            if value and name not in OF_FIRMS
        ]
    return problems
