"""Commands for routing to other venues (docs/rules/routing.md)."""

from __future__ import annotations

from typing import (
    Annotated,
    Final,
    NamedTuple,
    TypeAlias,
)

from replicated_exchange.oms.commands.bounds import AtMost
from replicated_exchange.oms.named_tuples import Fields, named_tuple

QUOTES_TOGETHER: Final = 200
"""The most instruments in one ReportVenue."""
VENUE_LEVELS: Final = 10
"""The most prices that the state has of one side of an instrument at a venue."""

_DeeperLevels: TypeAlias = Annotated[tuple[tuple[int, int], ...], AtMost(VENUE_LEVELS - 1)]


@named_tuple
class SetRouting(Fields):
    """Operator command: replace the settings of routing. `venues` are rows of a name and the Rate
    of the venue's fee; without any, routing is off. `protects` forbids trades at a worse price than
    a venue's. A child is overdue after `answer_ms`. Answered by RoutingSet or CommandRefused."""

    kind: int
    protects: bool
    answer_ms: int
    venues: tuple[tuple[str, int, int], ...]


@named_tuple
class FullSetRouting(SetRouting):
    """`round_lots` are rows of a symbol and the fewest shares that are protected in it. The symbol
    "" stands for all other instruments."""

    round_lots: tuple[tuple[str, int], ...] = ()


class ResolveChild(NamedTuple):
    """Operator command: end an overdue child, of which its venue has filled `filled_qty` shares in
    all. Those that are not yet booked have traded at `price`. If more are booked, the newest fills
    lose them. Answered as EndChild and CorrectFill, or by CommandRefused."""

    kind: int
    child_id: int
    filled_qty: int
    price: int


@named_tuple
class ReportVenue(Fields):
    """The router's sign of life for a venue, with the best prices that have changed: rows of
    (symbol, bid, its shares, offer, its shares). Without `is_up`, all its prices are void.
    `session` is OF_THE_ROUTER. It has no answer."""

    kind: int
    session: str
    venue: str
    is_up: bool
    latency_us: int
    quotes: Annotated[tuple[tuple[str, int, int, int, int], ...], AtMost(QUOTES_TOGETHER)]


@named_tuple
class FullReportVenue(ReportVenue):
    """`depth` has rows of (symbol, bids, offers) with the levels behind the best prices, each as
    (price, shares), and the best first."""

    depth: Annotated[
        tuple[tuple[str, _DeeperLevels, _DeeperLevels], ...], AtMost(QUOTES_TOGETHER)
    ] = ()


@named_tuple
class FillChild(Fields):
    """A venue has reported a fill. Answered by OrderExecutedAway and the resulting events, or by
    VenueReportRefused. Ignored if the child already has a fill with this `exec_id`."""

    kind: int
    session: str
    venue: str
    child_id: int
    exec_id: str
    quantity: int
    price: int


@named_tuple
class FullFillChild(FillChild):
    """`cum_qty` is the venue's CumQty(14), by which a repeated fill is also recognized under
    another `exec_id`. `problem` says why the router cannot read the report."""

    cum_qty: int | None = None
    problem: str = ""


class EndChild(NamedTuple):
    """A venue has ended a child with `cum_qty` filled shares. The child stays open until fills of
    so many shares have come, unless `cum_value`, their value, gives the price of the missing ones.
    Answered by ChildEnded and the order's turn, or by VenueReportRefused. Ignored for a child that
    is not open."""

    kind: int
    session: str
    venue: str
    child_id: int
    cum_qty: int
    cum_value: int


@named_tuple
class CorrectChildFill(Fields):
    """A venue has given the fill with the ExecID `exec_ref_id` other shares or another price, or
    has busted it, if `quantity` is 0. Answered as CorrectFill, or by VenueReportRefused. Ignored if
    the fill has these values already."""

    kind: int
    session: str
    venue: str
    child_id: int
    exec_id: str
    exec_ref_id: str
    quantity: int
    price: int


@named_tuple
class FullCorrectChildFill(CorrectChildFill):
    """`cum_qty` is the venue's CumQty(14) after the change (-1: none), and `last_qty` its
    LastQty(32). They identify a fill that was booked from a status or by an operator, and therefore
    has no ExecID."""

    cum_qty: int | None = None
    last_qty: int | None = None


class CorrectFill(NamedTuple):
    """Operator command: give a fill at a venue other shares or another price, or bust it, if
    `quantity` is 0. Answered by ExecutionBusted, then by OrderExecutedAway unless it is a bust, and
    by the resulting events; or by CommandRefused."""

    kind: int
    fill_number: int
    quantity: int
    price: int
