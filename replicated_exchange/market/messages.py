"""The messages between agents and an exchange, whatever protocol carries them.

Prices and amounts are in 1/10,000, quantities are shares, and times are ns since the epoch.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.oms.terms import Terms

MILLISECOND_NS: Final = 1_000_000
SECOND_NS: Final = 1_000_000_000


class Enter(NamedTuple):
    """A new order. `order` identifies it among the orders of all accounts until it ends, also
    across replaces. Side, type and time in force are those of matching.types."""

    account: str
    order: int
    symbol: str
    side: int
    quantity: int
    price: int
    time_in_force: int
    order_type: int
    terms: Terms | None
    ticket: Ticket | None = None


class Ticket(NamedTuple):
    """The options of a strategy's order, as `Trader.buy` takes them, and those of them that OUCH
    cannot carry. Only the drivers of strategies read it."""

    options: Mapping[str, Any]
    notional: int
    reduces_only: bool
    order_class: int
    exits: tuple[Enter, ...]


class Amendment(NamedTuple):
    """The same for `Trader.replace`. The values are those of oms.commands.ChangeOrder."""

    options: Mapping[str, Any]
    time_in_force: int | None
    terms: tuple[int | None, ...]


class Cancel(NamedTuple):
    """Cancel an order. It needs no answer if the order has ended."""

    account: str
    order: int


class Reduce(NamedTuple):
    """Lower an order's total, executed shares included. The order keeps its priority."""

    account: str
    order: int
    quantity: int


class Replace(NamedTuple):
    """Give an order a new total and a new price. The order loses its priority."""

    account: str
    order: int
    quantity: int
    price: int
    amendment: Amendment | None = None


class SetState(NamedTuple):
    """An operator's command: put an instrument into a TradingState. TRADING resumes it."""

    symbol: str
    state: int


Request: TypeAlias = Enter | Cancel | Reduce | Replace | SetState


class ReportKind(IntEnum):
    """The kind of a Report, with the fields that it fills."""

    ACCEPTED = 1
    EXECUTED = 2  # quantity and price of the execution, fee, code: Liquidity
    CANCELED = 3  # code: CancelReason, or 0
    REJECTED = 4  # code: RejectReason, or 0
    REDUCED = 5  # quantity: the shares taken off
    REPLACED = 6  # quantity: the open shares; price; code: the stop price, or 0
    CHANGE_REJECTED = 7  # the order stays as it was; code: RejectReason, or 0
    LOST = 8  # no answer has come, and the order counts as ended


class Report(NamedTuple):
    """An event of one order."""

    kind: ReportKind
    order: int
    quantity: int = 0
    price: int = 0
    fee: int = 0
    code: int = 0


Levels: TypeAlias = tuple[tuple[int, int], ...]
"""(price, displayed shares), the best price first."""


class Quote(NamedTuple):
    """The public state of an instrument since `time_ns`. An empty side has price and size 0.

    `last` is the price of the last trade, or the reference price. `volume` counts all shares seen.
    The exchange rejects a sale below `band_low` and a purchase above `band_high`. `bids` and `asks`
    are empty unless an agent has asked for depth.
    """

    time_ns: int
    symbol: str
    bid: int
    bid_size: int
    ask: int
    ask_size: int
    last: int
    volume: int
    state: int
    band_low: int
    band_high: int
    bids: Levels = ()
    asks: Levels = ()

    @property
    def middle(self) -> int:
        """The midpoint, or `last` while a side is empty or the book is crossed."""
        return (self.bid + self.ask) // 2 if 0 < self.bid < self.ask else self.last


class Trade(NamedTuple):
    """A trade. `side` is that of the incoming order, BUY or SELL, and 0 if it is unknown.
    `weight` scales its effect on the prices of simulated market makers."""

    time_ns: int
    symbol: str
    quantity: int
    price: int
    side: int
    weight: float = 1.0
