"""What stories say about other venues (tests/oms/exchange_script.py has all other commands).

    venues B, C fee 0.003[; protected[ from 100, 10 in MSFT]]             venues none
    B quotes AAPL: [bid 100 at 9.99][ ask 200 at 10.01][ in 300 us]       B is down
    B fills child 3: 50 at 10.01 as E1             B ends child 3 with 50[ worth 500.50]
    resolve child 3: 50[ at 10.01]                 B fills child 3: 50 at 10.01 as E1 up to 80
    B busts E1 of child 3 as E2                    B corrects E1 of child 3 to 40 at 10.00 as E2
    void fill 1                                    correct fill 1 to 40 at 10.00

A side may have several levels: `ask 7 at 10.01, 200 at 10.02`.
An order may be `routable`, or an `intermarket-sweep`; one of a web session also `auto-routed`.
A child is overdue after 5 seconds.
"""

from __future__ import annotations

import re

from replicated_exchange.oms.accounts.fee_rates import Rate, parse_rate
from replicated_exchange.oms.commands import (
    CommandKind,
    EndChild,
    FillChild,
    ReportVenue,
    ResolveChild,
    SetRouting,
)
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.price import format_price, parse_price

ROUTING_COMMANDS = {
    "venues": re.compile(
        r"venues (?P<venues>[^;]+)(?P<protected>; protected)?(?: from (?P<lots>.+))?"
    ),
    "quotes": re.compile(
        r"(?P<venue>\w+) quotes (?P<symbol>\w+):(?: bid (?P<bids>\d+ at [\d., at]*\d))?"
        r"(?: ask (?P<asks>\d+ at [\d., at]*\d))?(?: in (?P<latency>\d+) us)?"
    ),
    "down": re.compile(r"(?P<venue>\w+) is down"),
    "fills": re.compile(
        r"(?P<venue>\w+) fills child (?P<child>\d+): (?P<quantity>\d+) at (?P<price>\S+)"
        r" as (?P<exec_id>\S+)(?: up to (?P<cum_qty>\d+))?"
    ),
    "venue_corrects": re.compile(
        r"(?P<venue>\w+) (?:busts|corrects) (?P<ref>\S+) of child (?P<child>\d+)"
        r"(?: to (?P<quantity>\d+) at (?P<price>\S+))? as (?P<exec_id>\S+)"
        r"(?: with (?P<last_qty>\d+) leaving (?P<cum_qty>\d+))?"
    ),
    "correct_fill": re.compile(
        r"(?:void|correct) fill (?P<fill>\d+)(?: to (?P<quantity>\d+) at (?P<price>\S+))?"
    ),
    "ends": re.compile(
        r"(?P<venue>\w+) ends child (?P<child>\d+) with (?P<filled>\d+)(?: worth (?P<value>\S+))?"
    ),
    "resolve": re.compile(r"resolve child (?P<child>\d+): (?P<filled>\d+)(?: at (?P<price>\S+))?"),
}


def _price(text):
    return parse_price(text) if text else 0


def _levels(text):
    said = (each.split(" at ") for each in (text or "0 at ").split(", "))
    return [(_price(price), int(shares)) for shares, price in said]


class RoutingLines:
    def _venues(self, venues, protected, lots):
        said = [] if venues == "none" else [each.split(" fee ") for each in venues.split(", ")]
        rows = tuple((name, *parse_rate(fee[0] if fee else "0")) for name, *fee in said)
        command = SetRouting(CommandKind.SET_ROUTING, bool(protected), 5_000, rows)
        if not lots:
            return command
        parts = (each.partition(" in ") for each in lots.split(", "))
        return *command, tuple((symbol, int(shares)) for shares, _, symbol in parts)

    def _quotes(self, venue, symbol, bids, asks, latency):
        (bid, *bids), (ask, *asks) = _levels(bids), _levels(asks)
        head = CommandKind.REPORT_VENUE, OF_THE_ROUTER, venue
        report = ReportVenue(*head, True, int(latency or 0), ((symbol, *bid, *ask),))
        return (*report, ((symbol, tuple(bids), tuple(asks)),)) if bids or asks else report

    def _down(self, venue):
        return ReportVenue(CommandKind.REPORT_VENUE, OF_THE_ROUTER, venue, False, 0, ())

    def _fills(self, venue, child, quantity, price, exec_id, cum_qty):
        head = CommandKind.FILL_CHILD, OF_THE_ROUTER, venue, int(child)
        fill = FillChild(*head, exec_id, int(quantity), _price(price))
        return fill if cum_qty is None else (*fill, int(cum_qty))

    def _venue_corrects(self, venue, ref, child, quantity, price, exec_id, last_qty, cum_qty):
        stated = () if cum_qty is None else (int(cum_qty), int(last_qty))
        head = CommandKind.CORRECT_CHILD_FILL, OF_THE_ROUTER, venue, int(child)
        return *head, exec_id, ref, int(quantity or 0), _price(price), *stated

    def _correct_fill(self, fill, quantity, price):
        return CommandKind.CORRECT_FILL, int(fill), int(quantity or 0), _price(price)

    def _ends(self, venue, child, filled, value):
        head = CommandKind.END_CHILD, OF_THE_ROUTER, venue, int(child)
        return EndChild(*head, int(filled), _price(value))

    def _resolve(self, child, filled, price):
        return ResolveChild(CommandKind.RESOLVE_CHILD, int(child), int(filled), _price(price))


def _describe_routing(_, protects, answer_ms, venues, round_lots=()):
    named = ", ".join(f"{name} with the fee {Rate(*fee)}" for name, *fee in venues)
    lots = ", ".join(f"{shares}{symbol and ' in '}{symbol}" for symbol, shares in round_lots)
    return f"the venues are {named or 'none'}{'; protected' * protects}{lots and ' from '}{lots}"


ROUTING_DESCRIPTIONS = {
    EventKind.ROUTING_SET: _describe_routing,
    EventKind.ORDER_ROUTED: lambda _, child, venue, owner, order_id, account, *asked: (
        f"router: child {child} of order {order_id} goes to {venue}:"
        f" {'BUY' if asked[1] == 1 else 'SELL'} {asked[2]} {asked[0]} at {format_price(asked[3])}"
    ),
    EventKind.CHILD_RECALLED: lambda _, child, venue: f"router: recall child {child} from {venue}",
    EventKind.CHILD_ENDED: lambda _, child, venue, order_id, filled, returned: (
        f"router: child {child} has ended at {venue}: {filled} filled, {returned} return"
    ),
    EventKind.VENUE_REPORT_REFUSED: lambda _, child, venue, exec_id, quantity, price, problem: (
        f"router: the report of {venue} about child {child} is refused: {problem}"
    ),
}
