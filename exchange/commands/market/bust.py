"""bust: declare trades void."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, TypedDict

import click

from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.exchange.commands.breaches import breach_lines, breaches
from replicated_exchange.exchange.commands.nodes import (
    act,
    ask,
    ask_one,
    end_if_waiting,
    on_nodes,
    proposals_in,
    reason,
)
from replicated_exchange.exchange.commands.options import Failed, acting_verb, cli
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.node_queries import read_events
from replicated_exchange.exchange.terminal.output import LONGEST_LIST, first_lines, report
from replicated_exchange.gateway.records.trade_history import KINDS, WHY_NOT, TradeHistory
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import BustTrade, Command, CommandKind
from replicated_exchange.oms.events import (
    AccountBooked,
    BookingReason,
    BustRefusal,
    BustRefused,
    Event,
    EventKind,
    TradeBusted,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.price import format_exactly, format_price
from replicated_exchange.oms.queries import catalog


def _match_numbers(text: str) -> range:
    """Parse 4711 or 4711-4720. The error says where to find match numbers."""
    numbers = text.split("-", 1)
    if all(each.isascii() and each.isdigit() and len(each) < 20 for each in numbers):
        found = range(int(numbers[0]), int(numbers[-1]) + 1)
        if found and found[0] > 0 and found[-1] < 2**63:
            return found
    raise click.BadParameter(
        f"{text!r} is not a match number, such as 4711, or a range, such as 4711-4720: FIX has it "
        "in TrdMatchID(880), OUCH and ITCH in Match Number. `exchange trades` lists them"
    )


@acting_verb(cli, "market bust", "exchange market bust 4711 4720-4731 --reason 'clearly erroneous'")
@click.argument("trades", metavar="MATCH...", nargs=-1, required=True, type=_match_numbers)
def bust(config: Config, trades: tuple[range, ...]) -> None:
    """Bust (cancel) trades.

    MATCH is a match number: TrdMatchID(880) or SecondaryExecID(527) in FIX, Match Number in OUCH
    and ITCH; a range of them, such as 4711-4720; or the number of an auction, in ITCH's Cross Trade
    (Q), for all its trades. Both sides get a report, their orders do not regain the quantity, and
    the day's statistics exclude the trade. A trade can be busted once: on its trading day, on the
    next one, and then until it settles. Both accounts get the cash, shares and cost that they would
    have had without it, also after corporate actions. So do the accounts to which it was allocated.
    """
    is_one = len(trades) == 1 and len(trades[0]) == 1
    events: list[wire.EventRecord] = []
    unknown: list[int] = []
    waiting: list[int] = []
    for each, own in _by_partition(config, trades):
        more, not_found = _bust_all(each, own, is_one)
        waiting += proposals_in(more)
        events += map(decode, more)
        unknown += not_found
    end_if_waiting(waiting)
    busted = [event for event in events if isinstance(event, TradeBusted)]
    refused = [
        (each.match_number, each.refusal) for each in events if isinstance(each, BustRefused)
    ]
    refused += [(number, BustRefusal.UNKNOWN_TRADE) for number in unknown]
    causes = [f"trade {number} {WHY_NOT[why]}" for number, why in refused[:LONGEST_LIST]]
    if not busted:
        none = f"none of these trades can be busted: each {WHY_NOT[BustRefusal.UNKNOWN_TRADE]}"
        raise Failed("; ".join(causes) or none)
    rows = [
        {name: getattr(trade, name) for name in ("match_number", "symbol", "quantity")}
        | {"price": format_price(trade.price)}
        for trade in busted
    ]
    facts = {"busted": rows, "refused": [number for number, _ in refused]}
    lines = ["busted {match_number}: {quantity} {symbol} at {price}".format(**row) for row in rows]
    adjusted, calls = _adjustments(events), breaches(config, events)
    allocated = _allocated(events)
    report(
        (rows[0] if is_one and len(rows) == 1 else facts)
        | {"allocated": allocated, "adjusted": adjusted, "in_breach": calls},
        *first_lines(lines),
        *first_lines([_moved_text(row, "allocations") for row in allocated]),
        *first_lines([_moved_text(row, "corporate actions") for row in adjusted]),
        *causes,
        *breach_lines(calls),
    )


def _by_partition(
    config: Config, trades: tuple[range, ...]
) -> Iterator[tuple[Config, tuple[range, ...]]]:
    """A number that no partition has counts for the last one."""
    places = config.all_partitions()
    for each in places:
        first = each.partition * SHARD_NUMBERS
        end = 2**63 if each is places[-1] else first + SHARD_NUMBERS
        parts = (range(max(one.start, first), min(one.stop, end)) for one in trades)
        if own := tuple(filter(None, parts)):
            yield each, own


def _bust_all(
    config: Config, trades: tuple[range, ...], is_one: bool
) -> tuple[list[Event], list[int]]:
    """Return the events of the busts in a partition, and the single numbers that name no trade."""
    # A bust that waits carries its trade, which the nodes may forget and the approver must see.
    waits = ask_one(config, catalog.PROPOSALS)["approvals"] > 1
    # A bust of a trade that the nodes have forgotten would stand in the audit list as refused.
    reach = ask(config, catalog.BUSTS)
    by_number = is_one and not waits and 0 < reach["oldest_remembered"] <= trades[0][0]
    if by_number:
        events = _give(config, [BustTrade(CommandKind.BUST_TRADE, trades[0][0], reason())])
        forgotten = BustRefused(EventKind.BUST_REFUSED, "", trades[0][0], BustRefusal.UNKNOWN_TRADE)
        if forgotten not in map(tuple, events):
            return events, []
    singles = {one[0] for one in trades if len(one) == 1}
    history = TradeHistory(_AnyOf(trades), auctions=singles)
    on_nodes(config, read_events, history.take, kinds=KINDS, days_back=reach.get("days_back", 1))
    unknown = sorted(singles - {*history.found, *history.auctions_found})
    if is_one and not by_number and unknown:  # the nodes may remember it without its events
        return _give(config, [BustTrade(CommandKind.BUST_TRADE, unknown[0], reason())]), []
    return _give(config, history.commands(reason())), unknown


def _give(config: Config, commands: Iterable[Command]) -> list[Any]:
    return [event for command in commands for event in act(config, command)]


class _Moved(TypedDict):
    account: str
    symbol: str
    quantity: int
    amount: int


class _Adjusted(_Moved):
    match_number: int


def _bookings(events: Sequence[wire.EventRecord], why: BookingReason) -> list[AccountBooked]:
    # BookingReported is a subclass, and is no booking.
    return [each for each in events if type(each) is AccountBooked and each.reason == why]


def _adjustments(events: Sequence[wire.EventRecord]) -> list[_Adjusted]:
    """The cash and shares that the busts have moved beyond those of the trades."""
    return [
        _Adjusted(
            match_number=each.reference,
            account=each.account,
            symbol=each.symbol,
            quantity=each.quantity,
            amount=each.amount,
        )
        for each in _bookings(events, BookingReason.BUST_ADJUSTMENT)
        if each.quantity or each.amount
    ]


def _allocated(events: Sequence[wire.EventRecord]) -> list[_Moved]:
    """The cash and shares, as they were traded, that the corrections of allocations have moved."""
    rows: dict[tuple[str, str], _Moved] = {}
    for each in _bookings(events, BookingReason.ALLOCATION):
        empty = _Moved(account=each.account, symbol=each.symbol, quantity=0, amount=0)
        row = rows.setdefault((each.account, each.symbol), empty)
        row["quantity"] += each.quantity
        row["amount"] += each.amount
    return [row for row in rows.values() if row["quantity"] or row["amount"]]


def _moved_text(row: _Moved, cause: str) -> str:
    quantity, amount = row["quantity"], row["amount"]
    shares = [f"{quantity:+,} share{'s' * (abs(quantity) != 1)}"] if quantity else []
    moved = " and ".join(shares + [f"{format_exactly(amount)} in cash"] * bool(amount))
    return f"{row['account']}: {moved} for {cause} of {row['symbol']}"


@dataclass
class _AnyOf:
    """The numbers in any of some ranges."""

    ranges: tuple[range, ...]

    def __contains__(self, number: object) -> bool:
        return any(number in each for each in self.ranges)
