"""Operator commands for routing to other venues, and the answers to questions about it."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import TYPE_CHECKING, Final, cast

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.fee_rates import HIGHEST_PER_SHARE, HIGHEST_PER_VALUE, Rate
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    CommandKind,
    CorrectFill,
    FullSetRouting,
    ResolveChild,
)
from replicated_exchange.oms.events import Event, EventKind, RoutingSet
from replicated_exchange.oms.events.routing import (
    LARGEST_ROUND_LOT,
    MOST_ROUND_LOTS,
    MOST_VENUES,
    OF_THE_ROUTER,
    VENUE_NAME,
)
from replicated_exchange.oms.handlers import routing_children as handlers
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.handlers.routing_fill_corrections import (
    correct_fill,
    problem_of_correction,
)
from replicated_exchange.oms.operators.declaration import OperatorCommand, is_same_kind
from replicated_exchange.oms.operators.settings import row_count
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.routing import Child, Venue
from replicated_exchange.oms.state.venue_fills import Fill
from replicated_exchange.oms.trading.routing_protection import follow_venues

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

ANSWER_MS: Final = range(100, 600_001)
ROWS_PER_PAGE: Final = 500


def _check_rules(state: ExchangeState, command: FullSetRouting) -> None:
    answer_ms = command.answer_ms
    names = [name for name, _, _ in command.venues]
    if answer_ms not in ANSWER_MS:
        raise RefusedError(f"the time for an answer is {answer_ms} ms: give 0.1 to 600 seconds")
    if len(names) > MOST_VENUES or len(set(names)) < len(names):
        raise RefusedError(f"give at most {MOST_VENUES} venues, and each name once")
    for name, per_share, per_value in command.venues:
        if not VENUE_NAME.fullmatch(name):
            raise RefusedError(f"a venue is named {name!r}: give 1 to 8 capitals or digits")
        if abs(per_share) > HIGHEST_PER_SHARE or abs(per_value) > HIGHEST_PER_VALUE:
            raise RefusedError(f"the fee of {name} is too large: give at most 1.00 a share and 5%")
    lots = dict(command.round_lots)
    if len(lots) > MOST_ROUND_LOTS or not all(1 <= n <= LARGEST_ROUND_LOT for n in lots.values()):
        raise RefusedError(
            f"give at most {MOST_ROUND_LOTS:,} round lots, each of 1 to {LARGEST_ROUND_LOT:,} "
            "shares"
        )
    for venue in state.routing.venues.values():
        if venue.children and venue.name not in names:
            raise RefusedError(
                f"venue {venue.name} has open children: wait for their end, or use "
                "`exchange market routes resolve`, before you remove it"
            )


def _set_routing(state: ExchangeState, command: FullSetRouting) -> list[Event]:
    _check_rules(state, command)
    routing, before = state.routing, state.routing.venues
    routing.protects = command.protects
    routing.answer_ms = command.answer_ms
    routing.round_lots = dict(command.round_lots)
    routing.venues = {
        name: before.get(name) or Venue(name, Rate()) for name, _, _ in command.venues
    }
    for name, *fee in command.venues:
        routing.venues[name].fee = Rate(*fee)
    for listing in state.listings.values():
        state.note_away_prices(listing)
    answer = wire.trimmed(RoutingSet(EventKind.ROUTING_SET, "", *routing.rules()))
    return [answer, *follow_venues(state, state.listings.values())]


def _rules_text(command: FullSetRouting) -> str:
    count = row_count(command.venues)
    protection = "on" if command.protects else "off"
    named = f"{count} venue{'s' * (count != 1)}"
    return f"apply [routing]: {named}, protection {protection}, answers in {command.answer_ms} ms"


def _rules_rows(state: ExchangeState, command: FullSetRouting) -> Iterator[str]:
    after = {name: Rate(*fee) for name, *fee in command.venues}
    before = {name: venue.fee for name, venue in state.routing.venues.items()}
    for name in {**before, **after}:
        if before.get(name) != after.get(name):
            yield f"venue {name}: fee {before.get(name, 'none')} -> {after.get(name, 'removed')}"
    lots, earlier = dict(command.round_lots), state.routing.round_lots
    for symbol in {**earlier, **lots}:
        if earlier.get(symbol) != lots.get(symbol):
            change = f"{earlier.get(symbol, 'none')} -> {lots.get(symbol, 'none')}"
            yield f"round lot of {symbol or 'all other instruments'}: {change}"


def _checked_child(state: ExchangeState, command: ResolveChild) -> Child:
    child_id = command.child_id
    filled_qty = command.filled_qty
    child = state.routing.children.get(child_id)
    if child is None or child.has_ended:
        raise RefusedError(
            f"child {child_id} is not open: `exchange market routes` lists the open ones"
        )
    if not state.routing.is_overdue(child, state.last_time_ns):
        raise RefusedError(f"child {child_id} is not overdue: wait for the answer of its venue")
    if 0 <= filled_qty < child.filled_qty and state.rules.keeps_venue_fills:
        _surplus(state, child, filled_qty)
        return child
    if not child.filled_qty <= filled_qty <= child.quantity:
        raise RefusedError(
            f"child {child_id} cannot have {filled_qty} filled shares: give "
            f"{child.filled_qty}, which are booked, to {child.quantity}"
        )
    more = filled_qty - child.filled_qty
    if more and (problem := handlers.problem_of_fill(state, child, more, command.price)):
        raise RefusedError(f"the fill of {more} further shares is refused: {problem}")
    return child


def _surplus(state: ExchangeState, child: Child, filled_qty: int) -> list[tuple[Fill, int]]:
    """The newest fills of a child, each with the shares that it keeps if so many remain in all."""
    filled, surplus = state.venue_fills.children.get(child.child_id), child.filled_qty - filled_qty
    found = []
    for fill in reversed(filled.fills if filled else []):
        if lost := min(surplus, fill.quantity):
            if fill.number:
                _check_correction(state, fill, fill.quantity - lost, fill.price)
            found.append((fill, fill.quantity - lost))
            surplus -= lost
    if surplus:
        least = filled_qty + surplus
        raise RefusedError(
            f"{least} shares of child {child.child_id} were booked before the upgrade, and cannot "
            f"be busted: give {least} to {child.quantity}"
        )
    return found


def _resolve_child(state: ExchangeState, command: ResolveChild) -> list[Event]:
    child = _checked_child(state, command)
    events: list[Event] = []
    if (more := command.filled_qty - child.filled_qty) > 0:
        handlers.add_fill(state, child, "operator", more, command.price)
    elif more:
        events += handlers.book_fills(state, child)
        for fill, quantity in _surplus(state, child, command.filled_qty):
            events += correct_fill(state, fill, quantity, fill.price)
    child.final_qty, child.problem = command.filled_qty, ""
    return events + handlers.book_or_wait(state, child)


def _resolve_text(command: ResolveChild) -> str:
    price = command.price
    at_price = f" --price {'-' * (price < 0)}{format_price(abs(price))}" if price else ""
    return f"routes resolve {command.child_id} --filled {command.filled_qty}{at_price}"


def _resolve_rows(state: ExchangeState, command: ResolveChild) -> Iterator[str]:
    if (child := state.routing.children.get(command.child_id)) is not None:
        yield (
            f"order {child.order_id} of {child.owner}: {child.quantity} {child.symbol} at "
            f"{format_price(child.price)} went to {child.venue}, and {child.filled_qty} are booked"
        )
        if (surplus := child.filled_qty - command.filled_qty) > 0:
            yield f"its newest fills lose {surplus} shares"


def _check_correction(state: ExchangeState, fill: Fill, quantity: int, price: int) -> None:
    if problem := problem_of_correction(state, fill, quantity, price):
        verb = "corrected" if quantity else "busted"
        raise RefusedError(f"fill {fill.number} cannot be {verb}: {problem}")


def _checked_fill(state: ExchangeState, command: CorrectFill) -> Fill:
    number = command.fill_number
    fill = state.venue_fills.by_number.get(number)
    if fill is None:
        raise RefusedError(
            f"there is no fill {number} that can be changed: `exchange market routes fills` "
            "lists them"
        )
    if command.quantity and (command.quantity, command.price) == (fill.quantity, fill.price):
        raise RefusedError(f"fill {number} has these shares and this price already")
    _check_correction(state, fill, command.quantity, command.price)
    return fill


def _correct_fill(state: ExchangeState, command: CorrectFill) -> list[Event]:
    return correct_fill(state, _checked_fill(state, command), command.quantity, command.price)


def _correction_text(command: CorrectFill) -> str:
    if not command.quantity:
        return f"routes bust {command.fill_number}"
    at_price = f"{'-' * (command.price < 0)}{format_price(abs(command.price))}"
    return f"routes correct {command.fill_number} --quantity {command.quantity} --price {at_price}"


def _correction_rows(state: ExchangeState, command: CorrectFill) -> Iterator[str]:
    if (fill := state.venue_fills.by_number.get(command.fill_number)) is not None:
        row = _fill_row(state, fill)
        verb = "bought" if row["side"] == BUY else "sold"
        yield (
            f"order {row['order_id']} of {row['session']} has {verb} {fill.quantity} "
            f"{row['symbol']} at {format_price(fill.price)} at {row['venue']}"
        )


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SET_ROUTING,
        handler=_set_routing,
        text=_rules_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check_rules,
        rows=_rules_rows,
        overtakes=is_same_kind,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.RESOLVE_CHILD,
        handler=_resolve_child,
        text=_resolve_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_checked_child,
        rows=_resolve_rows,
        subject=lambda command: command.child_id,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.CORRECT_FILL,
        handler=_correct_fill,
        text=_correction_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_checked_fill,
        rows=_correction_rows,
        subject=lambda command: command.fill_number,
        is_idempotent=True,
    ),
)


def _fill_row(state: ExchangeState, fill: Fill) -> answers.VenueFill:
    child = state.venue_fills.children[fill.child_id]
    order = state.venue_fills.orders[child.order_id]
    return {
        "fill_number": fill.number,
        "child_id": child.child_id,
        "venue": child.venue,
        "exec_id": fill.exec_ids[0],
        "session": order.owner,
        "account": order.account,
        "order_id": order.order_id,
        "symbol": child.symbol,
        "side": child.side,
        "quantity": fill.quantity,
        "price": fill.price,
    }


def fills_page(
    state: ExchangeState, session: str, child_id: int, number: int
) -> list[answers.VenueFill]:
    """The fills that are not final, the newest first: those of one child, the one with this number,
    or (0 and 0) the last ROWS_PER_PAGE. `session` is as for `children_page`."""
    kept, found = state.venue_fills, list[Fill]()
    if number:
        found += filter(None, [kept.by_number.get(number)])
    elif child_id:
        found += kept.children[child_id].fills if child_id in kept.children else ()
    else:
        children = islice(reversed(kept.children.values()), ROWS_PER_PAGE)
        found += islice((one for each in children for one in reversed(each.fills)), ROWS_PER_PAGE)
    found = [each for each in found if each.number > state.trades.last_numbers[0]]
    found.sort(key=lambda each: -each.number)
    most = ROWS_PER_PAGE if session == OF_THE_ROUTER else 0
    return [_fill_row(state, each) for each in found[:most]]


def children_page(state: ExchangeState, session: str, after: int) -> list[answers.Child]:
    """The next open children behind the child_id `after`. `session` is OF_THE_ROUTER, which only
    the certificates of routers and operators may name."""
    routing = state.routing
    later = (each for each in routing.children.values() if each.child_id > after)
    return [
        {
            "child_id": child.child_id,
            "venue": child.venue,
            "session": child.owner,
            "order_id": child.order_id,
            "symbol": child.symbol,
            "side": child.side,
            "quantity": child.quantity,
            "price": child.price,
            "filled_qty": child.filled_qty,
            "routed_ns": child.routed_ns,
            "is_recalled": routing.is_canceling(child.order_id),
            "is_overdue": routing.is_overdue(child, state.last_time_ns),
            "problem": child.problem,
        }
        for child in islice(later, ROWS_PER_PAGE if session == OF_THE_ROUTER else 0)
    ]


def routing_facts(state: ExchangeState, symbol: str) -> answers.Routing:
    """The settings and the venues, with their prices in one instrument, or ("") in the first
    ROWS_PER_PAGE."""
    routing, now_ns = state.routing, state.last_time_ns

    def facts_of(venue: Venue) -> answers.Venue:
        symbols = [symbol] if symbol in venue.quotes else [] if symbol else venue.quotes
        return {
            "venue": venue.name,
            "fee": str(venue.fee),
            "is_usable": routing.is_usable(venue, now_ns),
            "alive_ns": venue.alive_ns,
            "latency_us": venue.latency_us,
            "open_children": len(venue.children),
            "refused_reports": venue.refused,
            "instruments": len(venue.quotes),
            "quotes": [
                cast("answers.VenueQuote", {"symbol": each, **venue.quotes[each]._asdict()})
                for each in islice(symbols, ROWS_PER_PAGE)
            ],
        }

    venues = [facts_of(venue) for venue in routing.venues.values()]
    lots = dict(routing.round_lots)
    return {
        "protects": routing.protects,
        "answer_ms": routing.answer_ms,
        "default_round_lot_qty": lots.pop("", 1),
        "round_lot_qty": lots,
        "venues": venues,
    }


def routing_metrics(state: ExchangeState) -> list[tuple[str, str, str, int]]:
    """(name, help, type, value) of each metric. A node has them, so that the alerts also
    work without a router. There are none while routing is off."""
    routing, now_ns = state.routing, state.last_time_ns
    if not routing.venues:
        return []
    overdue = sum(routing.is_overdue(child, now_ns) for child in routing.children.values())
    unusable = sum(not routing.is_usable(venue, now_ns) for venue in routing.venues.values())
    refused = sum(venue.refused for venue in routing.venues.values())
    return [
        ("open_children", "Child orders at other venues", "gauge", len(routing.children)),
        ("overdue_children", "Child orders that wait for an operator", "gauge", overdue),
        ("unusable_venues", "Venues whose quotes are currently ignored", "gauge", unusable),
        ("refused_venue_reports_total", "Venue reports that were not booked", "counter", refused),
    ]
