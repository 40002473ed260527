"""Account types, limits and statuses."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from enum import Enum, IntEnum, auto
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
    instrument. A firm has only those of OF_FIRMS, which cover all its accounts together.

    The order of the fields is a format, so a new limit goes last. It also needs a row in
    LIMIT_TABLE.
    """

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


class Unit(Enum):
    """The unit of a limit, which decides how each interface reads and shows its value."""

    MONEY = auto()
    COUNT = auto()  # shares or orders
    PER_SECOND = auto()
    BPS = auto()  # 1/100 percent


class FormField(NamedTuple):
    """A field of a form. An empty field shows `hint`."""

    label: str
    hint: str


class Limit(NamedTuple):
    """All that the command line, the configuration, the APIs and the pages know about a limit."""

    name: str
    """Its field in Limits, its key in [signup] and, with dashes, its option."""
    unit: Unit
    help: str
    """The help of its option of `exchange risk set`."""
    signup_text: str
    """The text of its key in the reference of the configuration, where "it" is a new account."""
    label: str
    """Its name on the page of risk users."""
    is_of_firms: bool = False
    """Whether a firm can have it too, for all its accounts together."""
    leads_form: bool = False
    """Whether the form of risk users shows it first."""
    operators_field: FormField | None = None
    """Its field on the operations page; None if operators set it only on the command line."""

    @property
    def json_name(self) -> str:
        """Its name in requests and answers: maxDayLoss for max_day_loss."""
        first, *others = self.name.split("_")
        return first + "".join(map(str.title, others))


LIMIT_TABLE: Final = (
    Limit(
        "max_long",
        Unit.COUNT,
        help="Long position in one instrument, including open buy orders.",
        signup_text="Shares that it may hold of one instrument.",
        label="Shares held",
    ),
    Limit(
        "max_short",
        Unit.COUNT,
        help="Short position in one instrument, including open sell orders.",
        signup_text="Shares of one instrument that it may be short.",
        label="Shares sold short",
    ),
    Limit(
        "max_gross_value",
        Unit.MONEY,
        help="Value bought plus value sold in a day, including open orders.",
        signup_text="Value that it may buy and sell in a trading day.",
        label="Bought, sold and open",
        is_of_firms=True,
        operators_field=FormField("Bought and sold", "5,000,000.00"),
    ),
    Limit(
        "max_net_value",
        Unit.MONEY,
        help="Difference between bought and sold in a day.",
        signup_text="Difference between the values that it buys and sells in a trading day.",
        label="Net bought or sold",
        is_of_firms=True,
        operators_field=FormField("Difference between bought and sold", "1,000,000.00"),
    ),
    Limit(
        "max_day_loss",
        Unit.MONEY,
        help="Daily loss: the fall in equity from trades, fees and prices.",
        signup_text="Fall of its equity in a trading day.",
        label="Daily loss",
        is_of_firms=True,
        leads_form=True,
        operators_field=FormField("Daily loss", "50,000.00"),
    ),
    Limit(
        "max_orders",
        Unit.COUNT,
        help="Orders accepted in a day.",
        signup_text="Its orders in a trading day.",
        label="Orders per day",
        is_of_firms=True,
        operators_field=FormField("Orders", "100,000"),
    ),
    Limit(
        "max_orders_per_s",
        Unit.PER_SECOND,
        help="Orders and replaces of one session in a second.",
        signup_text="Its orders and replaces in a second.",
        label="Orders per second",
        operators_field=FormField("Orders per second and session", "500"),
    ),
    Limit(
        "max_repeats",
        Unit.PER_SECOND,
        help="Identical orders in a row within a second.",
        signup_text="Its identical orders in a row within a second.",
        label="Identical orders in a row",
    ),
    Limit(
        "max_volume_bps",
        Unit.BPS,
        help="Share of the average daily volume, in 1/100 percent.",
        signup_text="Its share of the average daily volume, in 1/100 percent.",
        label="Daily volume, in bps",
    ),
    Limit(
        "max_concentration_bps",
        Unit.BPS,
        help="Share of the credit in one instrument, in 1/100 percent.",
        signup_text="Share of its credit that one position may be worth, in 1/100 percent.",
        label="One instrument, in bps",
    ),
    Limit(
        "max_sector_bps",
        Unit.BPS,
        help="Share of the credit in one sector, in 1/100 percent.",
        signup_text="The same for all positions of one sector.",
        label="One sector, in bps",
    ),
)
"""The limits in the order in which the interfaces list them. The breach action is no limit, so each
interface declares that itself."""

IN_MONEY: Final = tuple(limit.name for limit in LIMIT_TABLE if limit.unit is Unit.MONEY)
OF_FIRMS: Final = (*(limit.name for limit in LIMIT_TABLE if limit.is_of_firms), "breach_action")


def lowest(limits: Iterable[Limits]) -> Limits:
    """Combine several Limits: the lowest of each limit, and the strictest action."""
    rows = (NO_LIMITS, *limits)
    least = Limits._make(min(filter(None, each), default=0) for each in zip(*rows, strict=True))
    return least._replace(breach_action=max(each.breach_action for each in rows))


def with_breach_action(new: Mapping[str, int], in_force: Mapping[str, int]) -> dict[str, int]:
    """The limits that a person has named, with BLOCK if one of them would otherwise only warn
    because nobody has chosen an action. Stored limits without an action keep their meaning."""
    needs_action = new.get("max_day_loss") or new.get("max_net_value")
    if not needs_action or "breach_action" in new or in_force.get("breach_action"):
        return dict(new)
    return {**new, "breach_action": int(BreachAction.BLOCK)}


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
