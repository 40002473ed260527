"""The reports of venues about children: their fills, corrections of these, and their ends.

A report is judged at once, so the order of a venue's reports holds. It is booked when its
instrument is not busy. Time alone never ends a child.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Final, TypeAlias

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.fee_rates import Rate
from replicated_exchange.oms.commands import (
    Command,
    CommandKind,
    EndChild,
    FullCorrectChildFill,
    FullFillChild,
)
from replicated_exchange.oms.events import (
    ChildEnded,
    Event,
    EventKind,
    VenueReportRefused,
)
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.handlers.routing import drop_used_price, reporting_venue
from replicated_exchange.oms.handlers.routing_fill_corrections import (
    correct_fill,
    note_order,
    problem_of_correction,
    problem_of_price,
)
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.operator_tasks import LedgerUse, Needs
from replicated_exchange.oms.state.order_state import LinkedOrder, Order
from replicated_exchange.oms.state.routing import Child, Venue
from replicated_exchange.oms.state.venue_fills import Fill, FilledChild
from replicated_exchange.oms.state.work import Cursor, JobKind
from replicated_exchange.oms.trading import reports
from replicated_exchange.oms.trading.routing import fee_of
from replicated_exchange.oms.trading.special_trading import SpecialTrading
from replicated_exchange.oms.trading.work import Piece, has_needs, queue_job, spend, step_of

_BOOKING_UNITS: Final = 40
_MOST_WAITING: Final = 200
"""Children whose reports wait with a correction, and such reports of one child."""


Report: TypeAlias = FullFillChild | EndChild | FullCorrectChildFill

_READERS: Final[dict[int, Callable[[Command], Report]]] = {
    CommandKind.FILL_CHILD: wire.reader(FullFillChild),
    CommandKind.END_CHILD: wire.reader(EndChild),
    CommandKind.CORRECT_CHILD_FILL: wire.reader(FullCorrectChildFill),
}
REPORT_KINDS: Final = tuple(_READERS)


def read_report(command: Command) -> Report:
    """Raises ValueError for a wrong number of fields."""
    return _READERS[command[0]](command)


def take_report(state: ExchangeState, command: Command) -> list[Event]:
    """The handler of FillChild, EndChild and CorrectChildFill. A correction waits for long work, as
    a bust does. It changes the venue's CumQty(14), so the child's later reports wait behind it.
    The handler takes the plain command, because the state keeps a waiting one as it has arrived."""
    report = read_report(command)
    venue = reporting_venue(state, report.session, report.venue)
    if venue is None:
        return []
    child_id = report.child_id
    waiting = state.venue_fills.waiting
    is_correction = isinstance(report, FullCorrectChildFill)
    if child_id not in waiting and (not is_correction or _can_correct(state, child_id)):
        return _judge(state, venue, report)
    if len(waiting) >= _MOST_WAITING or len(waiting.get(child_id, ())) >= _MOST_WAITING:
        return refused(venue, child_id, "", 0, 0, "too many corrections wait for long work")
    waiting.setdefault(child_id, []).append(tuple(command))
    queue_job(state, JobKind.BOOK_REPORTS, "", ())
    return []


def _can_correct(state: ExchangeState, child_id: int) -> bool:
    filled = state.venue_fills.children.get(child_id)
    if filled is None:
        return True
    needs = Needs(int(LedgerUse.ALL_ACCOUNTS), (filled.symbol,))
    return child_id not in state.routing.due and has_needs(state, needs)


def _fills_at(state: ExchangeState, venue: Venue, child_id: int) -> FilledChild | None:
    filled = state.venue_fills.children.get(child_id)
    return filled if filled is not None and filled.venue == venue.name else None


def _fill_child(state: ExchangeState, venue: Venue, report: FullFillChild) -> list[Event]:
    child_id, exec_id = report.child_id, report.exec_id
    quantity, price, cum_qty = report.quantity, report.price, report.cum_qty
    problem = report.problem
    child, filled = venue.children.get(child_id), _fills_at(state, venue, child_id)
    if (child_id, exec_id) in state.routing.old_fills or (filled and filled.fill_named(exec_id)):
        return []
    if child is not None and exec_id in child.exec_ids:
        return []
    if child is not None and child.has_ended:
        child = None
    if cum_qty is not None and not problem:
        if filled and (same := _repeated(filled, quantity, price, cum_qty)):
            same.add_exec_id(exec_id)
            return []
        problem = _problem_of_place(child, filled, quantity, cum_qty) if child else ""
    if child is None:
        return refused(venue, child_id, exec_id, quantity, price, "the child is not open")
    if problem := problem or problem_of_fill(state, child, quantity, price):
        return refused(venue, child_id, exec_id, quantity, price, problem)
    add_fill(state, child, exec_id, quantity, price, cum_qty or child.filled_qty + quantity)
    return book_or_wait(state, child)


def _repeated(child: FilledChild, quantity: int, price: int, cum_qty: int) -> Fill | None:
    """The fill that has the shares of a report already. A report is about the child's shares up to
    `cum_qty`. A final status or an operator has stated all those that no report had."""
    if found := _sharing(child, quantity, cum_qty):
        is_same = (found.quantity, found.price, found.cum_qty) == (quantity, price, cum_qty)
        return found if is_same else None
    if not 0 < quantity <= cum_qty <= child.filled_qty:
        return None
    return next((each for each in child.fills if each.is_unplaced), None)


def _sharing(child: FilledChild, quantity: int, cum_qty: int) -> Fill | None:
    """A fill that has some of the `quantity` shares up to `cum_qty`."""
    for each in child.fills:
        if max(each.cum_qty - each.quantity, cum_qty - quantity, 0) < min(each.cum_qty, cum_qty):
            return each
    return None


def _problem_of_place(child: Child, filled: FilledChild | None, quantity: int, cum_qty: int) -> str:
    """Why the CumQty(14) of a new fill contradicts its child or the other fills, or ""."""
    if not 0 < quantity <= child.quantity:
        return ""  # problem_of_fill names that cause
    if not quantity <= cum_qty <= child.quantity:
        return f"its CumQty(14) is {cum_qty}, and not between {quantity} and {child.quantity}"
    stated = f"it has {quantity} shares up to CumQty(14) {cum_qty}"
    if filled and (other := _sharing(filled, quantity, cum_qty)):
        booked = f"{other.quantity} at {format_price(other.price)} up to {other.cum_qty}"
        return f"{stated}, and {booked} are booked"
    earlier = child.filled_qty - (filled.filled_qty if filled else 0)  # under rules 5
    return f"{stated}, and the first {earlier} are booked" if cum_qty - quantity < earlier else ""


def _correct_child_fill(
    state: ExchangeState, venue: Venue, report: FullCorrectChildFill
) -> list[Event]:
    child_id, exec_id, exec_ref_id = report.child_id, report.exec_id, report.exec_ref_id
    quantity, price = report.quantity, report.price
    filled = _fills_at(state, venue, child_id)
    fill = filled.fill_named(exec_ref_id) if filled else None
    if filled and filled.fill_named(exec_id) and exec_id != exec_ref_id:
        return []
    unplaced = [each for each in filled.fills if each.is_unplaced] if filled else []
    is_unsure = bool(unplaced) and (
        fill is None or (fill.is_unplaced and report.cum_qty is not None)
    )
    if filled and is_unsure:
        fill = _changed_fill(filled, [fill] if fill else unplaced, report)
    if fill is None and is_unsure:
        problem = (
            f"fill {unplaced[0].number} was booked from a status or by an operator, and the shares "
            "and CumQty(14) of this bust or correction do not identify it: ask the venue, then use "
            "`exchange market routes bust` or `exchange market routes correct`"
        )
    elif fill is None:
        problem = "it corrects or busts a fill that is not booked, or is final"
    elif quantity == fill.quantity and (price == fill.price or not quantity):
        fill.add_exec_id(exec_id)
        return []
    elif quantity > fill.quantity > 0:
        problem = f"it raises fill {fill.number} to {quantity} shares, which needs an operator"
    elif problem := problem_of_correction(state, fill, quantity, price):
        problem = f"fill {fill.number} cannot be corrected or busted: {problem}"
    else:
        if exec_ref_id not in fill.exec_ids:
            fill.add_exec_id(exec_ref_id)
        fill.add_exec_id(exec_id)
        return correct_fill(state, fill, quantity, price)
    return refused(venue, child_id, exec_id, quantity, price, problem)


def _changed_fill(
    child: FilledChild, fills: list[Fill], report: FullCorrectChildFill
) -> Fill | None:
    """The one of these fills to which a report gives its shares. Such a fill may stand for
    several of the venue, so the venue's CumQty(14) must show that the report is about all of it."""
    if report.cum_qty is None:
        return None
    shares_before = report.quantity + child.filled_qty - report.cum_qty
    found = [each for each in fills if each.quantity == shares_before]
    fits_last_qty = report.last_qty == (report.quantity or shares_before)
    return found[0] if len(found) == 1 and fits_last_qty else None


def _end_child(state: ExchangeState, venue: Venue, report: EndChild) -> list[Event]:
    child_id = report.child_id
    cum_qty, cum_value = report.cum_qty, report.cum_value
    child = venue.children.get(child_id)
    if child is None or child.has_ended:
        return []
    problem, missing = "", cum_qty - child.filled_qty
    if not child.filled_qty <= cum_qty <= child.quantity:
        problem = f"it ended with {cum_qty} shares, after fills of {child.filled_qty}"
        problem += f" of {child.quantity}"
    elif missing and cum_value:
        price, rest = divmod(cum_value - child.filled_value, missing)
        problem = f"the price of {missing} shares is not known" if rest else ""
        if not (problem := problem or problem_of_fill(state, child, missing, price)):
            add_fill(state, child, "status", missing, price)
    if problem:
        return refused(venue, child_id, "", cum_qty, 0, problem)
    child.final_qty = cum_qty
    return book_or_wait(state, child)


def _judge(state: ExchangeState, venue: Venue, report: Report) -> list[Event]:
    if isinstance(report, FullFillChild):
        return _fill_child(state, venue, report)
    if isinstance(report, EndChild):
        return _end_child(state, venue, report)
    return _correct_child_fill(state, venue, report)


def problem_of_fill(state: ExchangeState, child: Child, quantity: int, price: int) -> str:
    """Why a fill cannot be one of this child, or ""."""
    left = child.quantity - child.filled_qty
    if not 0 < quantity <= left:
        return f"it has {quantity} shares, and {left} are open"
    return problem_of_price(state, child, price)


def add_fill(
    state: ExchangeState, child: Child, exec_id: str, quantity: int, price: int, cum_qty: int = 0
) -> None:
    if state.rules.keeps_venue_fills:
        fills = state.venue_fills
        fills.drop_oldest(state.trades.last_numbers[0], state.routing.children)
        if child.child_id not in fills.children:
            asked = child.symbol, child.side, child.quantity, child.price, child.fee
            order = state.sessions[child.owner].open_orders[child.order_id]
            is_linked = isinstance(order, LinkedOrder)
            fills.add_child(
                FilledChild(child.child_id, child.venue, child.order_id, *asked, is_linked)
            )
        fills.add(Fill(child.child_id, (exec_id,), quantity, price, cum_qty))
    child.filled_qty += quantity
    child.filled_value += quantity * price
    child.exec_ids.append(exec_id)
    child.unbooked.append((exec_id, quantity, price))


def refused(
    venue: Venue, child_id: int, exec_id: str, quantity: int, price: int, problem: str
) -> list[Event]:
    """An open child then waits for an operator."""
    if (child := venue.children.get(child_id)) is not None and not child.has_ended:
        child.problem = problem
    venue.refused += 1
    refusal = VenueReportRefused(
        EventKind.VENUE_REPORT_REFUSED,
        OF_THE_ROUTER,
        child_id,
        venue.name,
        exec_id,
        quantity,
        price,
        problem,
    )
    return [wire.whole(refusal)]


def book_or_wait(state: ExchangeState, child: Child) -> list[Event]:
    """Book a child's fills and its end, now or when its instrument is free. Returned shares
    trade here, so they wait while a partition catches up."""
    if state.partitions.returned_ns:
        state.routing.due[child.child_id] = None
        return []
    if not state.listings[child.symbol].is_busy:
        return _book(state, child)
    state.routing.due[child.child_id] = None
    queue_job(state, JobKind.BOOK_REPORTS, "", ())
    return []


def book_fills(state: ExchangeState, child: Child) -> list[Event]:
    """Book the waiting fills of an open child whose instrument is free."""
    return _book(state, child) if child.unbooked else []


@step_of(JobKind.BOOK_REPORTS)
def _book_some(state: ExchangeState, subject: str, cursor: Cursor, room: int) -> Piece:
    routing = state.routing
    events: list[Event] = []
    due = [routing.children[child_id] for child_id in routing.due]
    free = (child for child in due if not state.listings[child.symbol].is_busy)
    for child in islice(free, room // _BOOKING_UNITS + 1):
        spend(state, _BOOKING_UNITS)
        events += _book(state, child)
    events += _take_waiting(state)
    return events, () if routing.due or state.venue_fills.waiting else None


def _take_waiting(state: ExchangeState) -> list[Event]:
    """Take one of the reports that wait with a correction."""
    waiting = state.venue_fills.waiting
    child_id = next((each for each in waiting if _can_correct(state, each)), None)
    if child_id is None:
        return []
    spend(state, _BOOKING_UNITS)
    report = read_report(waiting[child_id].pop(0))
    if not waiting[child_id]:
        del waiting[child_id]
    venue = state.routing.venues.get(report.venue)
    return [] if venue is None else _judge(state, venue, report)


def _book(state: ExchangeState, child: Child) -> list[Event]:
    routing, listing = state.routing, state.listings[child.symbol]
    routing.due.pop(child.child_id, None)
    order = listing.routed[child.order_id]
    trading = SpecialTrading(state, listing)
    trading.events += [_executed(state, order, child, *fill) for fill in child.unbooked]
    child.unbooked.clear()
    if order.leaves_qty:  # the list of a filled order follows once that is closed
        trading.follow(order)
    if child.has_ended:
        routing.remove(child)
        returned_qty = child.quantity - child.filled_qty
        ended = ChildEnded(
            EventKind.CHILD_ENDED,
            OF_THE_ROUTER,
            child.child_id,
            child.venue,
            order.order_id,
            child.filled_qty,
            returned_qty,
        )
        trading.events.append(wire.whole(ended))
        if returned_qty:
            routing.parents[child.order_id].missed.append((child.venue, child.price))
        drop_used_price(state, child)
        if order.position is not None:
            order.position.account.review_after_trade()  # a call may have waited for this
            order.position.check_exits()  # and so may an exit that is too large
    trading.stop_routed_entry(order)
    parent = routing.parents.get(child.order_id)
    if parent is not None and (child.has_ended or parent.awaited):
        trading.continue_parent(order)
    events = trading.settle()
    note_order(state, order)
    return events


def _executed(
    state: ExchangeState, order: Order, child: Child, exec_id: str, quantity: int, price: int
) -> Event:
    """Book one fill in the order and its account. It is no trade of this exchange, so it sets no
    price."""
    position, fee, number, fills = order.position, 0, 0, state.venue_fills
    filled = fills.children.get(child.child_id)
    named = (each for each in (filled.fills if filled else ()) if each.exec_ids[0] == exec_id)
    if kept := next((each for each in named if not each.number), None):
        number = kept.number = state.match_numbers.next()
        fills.by_number[number], fills.is_unnumbered = kept, True
    elif position is not None:
        shares = quantity if order.side == BUY else -quantity
        position.note_transfer(shares, shares * price)  # the bust of another trade needs the row
    order.leaves_qty -= quantity
    order.record_execution(quantity, price, order.leaves_qty, number)
    if position is not None:
        position.account.pay_fee(fee := fee_of(Rate(*child.fee), quantity, price))
        if order.side != BUY and position.security.is_hard_to_borrow:
            position.use_locate(quantity)
        if position.account.lends_at_marks:
            step_bps = state.mark_rules.credit_step_bps
            position.security.note_venue_fill(order.side == BUY, price, step_bps)
    if kept is not None:
        kept.fee = fee
    return reports.order_executed_away(order, child, exec_id, quantity, price, fee, number)
