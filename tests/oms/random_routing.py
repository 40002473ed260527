"""Random commands with routable orders, and with the reports of a router, among them."""

from __future__ import annotations

from random import Random

from support.twins import Twins

from replicated_exchange import native
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.sources import AUTO_ROUTED_MARK
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.terms import Terms

Machine = Twins if native.IS_COMPILED else ExchangeStateMachine
VENUES = (("B", 0, 0), ("C", 10_000, 0), ("D", -10_000, 0))
WEB = "web-A"


def with_routing(random: Random, command: tuple) -> tuple:
    """Make about every second order routable."""
    plain = {Kind.ENTER_ORDER: 11, Kind.ENTER_NUMBERED_ORDER: 14}.get(command[0])
    if plain is None or random.random() < 0.5:
        return command
    terms = Terms(*(command[plain:] or [()])[0] or ())
    return (*command[:plain], tuple(terms._replace(instructions=terms.instructions | 32)))


def _correction(random: Random, state) -> tuple:
    """A venue or an operator busts a recent fill, or gives it other shares."""
    fill = random.choice(list(state.venue_fills.by_number.values())[-5:])
    values = random.choice((0, fill.quantity // 2, fill.quantity + 1)), fill.price
    if random.random() < 0.5:
        return Kind.CORRECT_FILL, fill.number, *values
    head = OF_THE_ROUTER, state.venue_fills.children[fill.child_id].venue, fill.child_id
    return Kind.CORRECT_CHILD_FILL, *head, f"C{random.randrange(99)}", fill.exec_ids[0], *values


def of_a_router(random: Random, state, corrects: bool = True) -> tuple:
    """Prices near the market, and reports that are right, repeated, late or wrong."""
    children = list(state.routing.children.values())
    if corrects and state.venue_fills.by_number and random.random() < 0.1:
        return _correction(random, state)
    if not children or random.random() < 0.5:
        rows, depth = [], []
        for symbol, listing in list(state.listings.items())[:3]:
            bid = listing.auction_reference + listing.tick_size * random.randint(-6, 4)
            shares = [listing.lot_size * random.randint(0, 6) for _ in range(2)]
            rows.append((symbol, bid, shares[0], bid + 2 * listing.tick_size, shares[1]))
            bids = ((bid - listing.tick_size, 2 * listing.lot_size),)
            depth.append((symbol, bids, ((bid + 4 * listing.tick_size, shares[0] + 3),)))
        venue, is_up = random.choice(VENUES)[0], random.random() < 0.95
        return Kind.REPORT_VENUE, OF_THE_ROUTER, venue, is_up, 5, tuple(rows), tuple(depth)
    child = random.choice(children)
    head = OF_THE_ROUTER, child.venue, child.child_id - (random.random() < 0.05)
    if child.problem:
        return Kind.RESOLVE_CHILD, child.child_id, child.filled_qty, 0
    if random.random() < 0.4:
        return Kind.END_CHILD, *head, child.filled_qty + (random.random() < 0.1), 0
    shares = random.choice((child.quantity, child.quantity, random.randint(0, child.quantity)))
    return Kind.FILL_CHILD, *head, random.choice("ABC"), shares, child.price


def around_lists(random: Random, state, number: int) -> tuple:
    """Lists near the market, and the orders, cancels and halts that meet their children."""
    what, side, shares = random.random(), random.randint(1, 2), random.randint(1, 9)
    price = state.listings["AAPL"].auction_reference + 100 * random.randint(-3, 3)
    head, order_ids = (WEB, 0, f"N{number}"), list(state.sessions[WEB].open_orders)
    if what < 0.4:
        command = of_a_router(random, state)
        is_slow = number % 100 < 60 and command[0] != Kind.REPORT_VENUE
        return (Kind.CONTINUE_WORK,) if is_slow else command
    if what < 0.6:
        gain = 100 if side == 1 else -100
        kinds = (side, 2, price, 0), (3 - side, 2, price + gain, 0), (3 - side, 3, 0, price - gain)
        legs = tuple(
            (f"N{number}-{place}", "", "AAPL", its_side, kind, 1, shares, limit, (stop,), b"")
            for place, (its_side, kind, limit, stop) in enumerate(kinds)
        )
        return Kind.ENTER_LINKED_ORDERS, *head, *random.choice(((1, legs), (2, legs[1:]))), 0
    if what < 0.65 and order_ids:
        return Kind.CANCEL_ORDER_BY_ID, *head, random.choice(order_ids[-6:])
    if what < 0.66:
        return Kind.CANCEL_ORDERS, *head, "AAPL", side
    if what < 0.72:
        trading_state = TradingState.HALTED if what < 0.67 else TradingState.TRADING
        return Kind.SET_TRADING_STATE, "AAPL", trading_state, ""
    order = f"N{number}", "AAPL", side, 2, 0, shares, price
    return Kind.ENTER_ORDER, WEB, 0, "", *order, None, AUTO_ROUTED_MARK
