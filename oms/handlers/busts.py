"""Trade busts: the operator commands and their effect on orders and statistics.

See docs/rules/corporate-actions.md, "Bust an erroneous trade".
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, Final

from replicated_exchange.matching.types import Side
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.ledger import Ledger, Position
from replicated_exchange.oms.commands import (
    BustTrade,
    BustTrades,
    ExecutedSide,
    FullBustTrades,
)
from replicated_exchange.oms.events import (
    BustRefusal,
    BustRefused,
    Event,
    EventKind,
    ExecutionBusted,
    OrderExecuted,
    OrdStatus,
    TradeBusted,
)
from replicated_exchange.oms.events.order_fields import OrderFields
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.operator_tasks import Findings
from replicated_exchange.oms.state.reference_data import HIGHEST_QUANTITY
from replicated_exchange.oms.state.trades import Bust
from replicated_exchange.oms.state.trading_state import HIGHEST_VALUE, Listing
from replicated_exchange.oms.state.venue_fills import as_forgotten, with_more_executed
from replicated_exchange.oms.trading import gain_holds_old_rules, reports
from replicated_exchange.oms.trading.account_descriptions import report_positions
from replicated_exchange.oms.trading.allocations import follow_busts
from replicated_exchange.oms.trading.bust_day_prices import Counted, DayPrices, count_further
from replicated_exchange.oms.trading.bust_days import is_before_the_session
from replicated_exchange.oms.trading.bust_past_prices import correct_lit_prices, correct_past_prices
from replicated_exchange.oms.trading.bust_reversal import (
    allocation_of,
    refusal_of_reversal,
    reverse_trade,
)
from replicated_exchange.oms.trading.corporate_action_checks import price_after
from replicated_exchange.oms.trading.freezes import as_partners
from replicated_exchange.oms.trading.linked_orders import exits_of
from replicated_exchange.oms.trading.special_trading import SpecialTrading
from replicated_exchange.oms.trading.split_orders import shares_of_busted_entry

_EXECUTION_BUSTED: Final = int(EventKind.EXECUTION_BUSTED)


def _refused(match_number: int, refusal: BustRefusal) -> Event:
    return wire.whole(BustRefused(EventKind.BUST_REFUSED, "", match_number, int(refusal)))


def bust_trade(state: ExchangeState, command: BustTrade) -> list[Event]:
    match_number = command.match_number
    trades = state.trades
    if match_number in trades.busted:
        return [_refused(match_number, BustRefusal.BUSTED_ALREADY)]
    sides = [
        _remembered_side(state, event_seq, wire.read(OrderExecuted, event))
        for event_seq, event in trades.find(match_number)
    ]
    # A BustTrades with wrong facts may have taken the shares of this trade off an order.
    if not sides or (
        state.rules.busts_reach_the_previous_day
        and not all(_is_possible(state, each) for each in sides)
    ):
        return [_refused(match_number, BustRefusal.UNKNOWN_TRADE)]
    if refusal := refusal_of_reversal(state, sides):
        return [_refused(match_number, refusal)]
    events = _bust(state, sides, command.reason) + follow_busts(state, sides)
    listing = state.listings[sides[0].symbol]
    _take_off_statistics(state, listing, sides[0])
    (counted,) = _surveyed(state) or _count(state, [_nothing_of(listing.symbol)])
    _correct_prices(state, listing, counted.prices)
    return events + correct_past_prices(state, sides) + reduce_exits(state, sides)


def bust_trades(state: ExchangeState, command: FullBustTrades) -> list[Event]:
    trades: dict[int, list[ExecutedSide]] = {}
    for fields in command.sides:
        side = ExecutedSide(*fields)
        trades.setdefault(side.match_number, []).append(side)
    events: list[Event] = []
    _, _, last_uncounted = state.trades.last_numbers
    busted: list[ExecutedSide] = []
    standing: set[str] = set()  # instruments whose `prices` lack a trade that stays
    for match_number, sides in trades.items():
        refusal = _refusal(state, match_number, sides)
        if refusal is None and (refusal := refusal_of_reversal(state, sides)):
            standing.add(sides[0].symbol)
        if refusal is not None:
            events.append(_refused(match_number, refusal))
            continue
        events += _bust(state, sides, command.reason)
        busted += sides
        listing = state.listings[sides[0].symbol]
        if match_number > last_uncounted and listing.day.trade_count > 0:
            _take_off_statistics(state, listing, sides[0])
    events += follow_busts(state, busted)
    told = _told(state, command.prices)
    counted = _surveyed(state) or _count(state, told)
    are_all_void = all(number in state.trades.busted for number in trades)
    from_the_start = {row.symbol: row for row in counted[len(told) :] if are_all_void}
    for given, (symbol, _, day) in zip(told, counted, strict=False):
        listing = state.listings[symbol]
        # While the command waited, another bust or a new day may have outdated its prices.
        is_outdated = day.trades > listing.day.trade_count and state.rules.ignores_outdated_prices
        if symbol in standing or is_outdated:
            kept = from_the_start.get(symbol) or _count(state, [_nothing_of(symbol)])[0]
            _correct_prices(state, listing, kept.prices, command.earlier)
        elif all(0 <= price <= HIGHEST_PRICE for price in given.prices[1:]):
            _correct_prices(state, listing, day, command.earlier)
    events += correct_past_prices(state, busted, command.earlier)
    return events + reduce_exits(state, busted)


def reduce_exits(state: ExchangeState, sides: Iterable[ExecutedSide]) -> list[Event]:
    """Let the exits of busted entries follow, or they would close shares that are gone. Other
    orders get their turns only afterwards."""
    events: list[Event] = []
    unsettled: dict[str, SpecialTrading] = {}
    for side in sides:
        exits = exits_of(state, side.owner, side.order_id)
        if exits and exits[0].symbol == side.symbol:
            if side.symbol not in unsettled:
                unsettled[side.symbol] = SpecialTrading(state, state.listings[side.symbol])
            trading = unsettled[side.symbol]
            trading.follow_bust(exits, shares_of_busted_entry(state, side))
            events += trading.events
            trading.events = []
    for trading in unsettled.values():
        events += trading.settle()
    return events


def survey_prices(
    state: ExchangeState, command: BustTrade | BustTrades, findings: Findings, room: int
) -> tuple[Findings, int, bool]:
    """The survey of both commands: the prices of the day's trades without the busted ones.
    BustTrades has one row for each of its `prices`, and a further one if these are outdated."""
    if findings and findings[0] != state.trades.last_numbers:  # the day's trades are others now
        findings = ()
    rows = _rows_in(findings)
    if isinstance(command, BustTrade):
        if not rows and (found := state.trades.find(command.match_number)):
            _, executed = found[0]
            rows = [_nothing_of(wire.read(OrderExecuted, executed).symbol)]
        rows, units, is_done = count_further(state, rows, [command.match_number], room)
        return _as_findings(state, rows), units, is_done
    told = _told(state, command.prices)
    sides = [ExecutedSide(*side) for side in command.sides]
    void = {side.match_number: side.symbol for side in sides}
    if any(row.through < max(void, default=0) for row in told):  # which no verb sends
        return (), 0, True
    rows, units, is_done = count_further(state, rows or told, void, room)
    if is_done and len(rows) == len(told):
        leaving = Counter(void.values())
        outdated = [
            _nothing_of(symbol)
            for symbol, _, day in rows
            if day.trades > state.listings[symbol].day.trade_count - leaving[symbol]
        ]
        if outdated:
            rows, more, is_done = count_further(state, rows + outdated, void, room)
            units += more
    return _as_findings(state, rows), units, is_done


def _nothing_of(symbol: str) -> Counted:
    return Counted(symbol, 0, DayPrices())


def _as_findings(state: ExchangeState, rows: list[Counted]) -> Findings:
    return state.trades.last_numbers, *((*row[:2], *row.prices) for row in rows)


def _rows_in(findings: Findings) -> list[Counted]:
    return [Counted(symbol, through, DayPrices(*rest)) for symbol, through, *rest in findings[1:]]


def _surveyed(state: ExchangeState) -> list[Counted]:
    return _rows_in(state.findings)


def _count(state: ExchangeState, rows: list[Counted]) -> list[Counted]:
    """Like the survey, in one piece. O(events kept)."""
    return count_further(state, rows, ())[0]


def _told(state: ExchangeState, prices: Iterable[Sequence[Any]]) -> list[Counted]:
    """The rows of BustTrades.prices whose instruments exist."""
    return [
        Counted(symbol, max(through, 0), DayPrices(min(max(count, 0), HIGHEST_QUANTITY), *ends))
        for symbol, through, count, *ends in prices
        if symbol in state.listings
    ]


def _refusal(
    state: ExchangeState, match_number: int, sides: list[ExecutedSide]
) -> BustRefusal | None:
    """Return why a trade that an operator's program looked up cannot be busted. Its values must be
    plausible, because events repeat them."""
    if match_number in state.trades.busted:
        return BustRefusal.BUSTED_ALREADY
    last_number, _, _ = state.trades.last_numbers
    is_known = last_number < match_number <= state.match_numbers.last
    if not is_known or len(sides) != 2 or not all(_is_possible(state, each) for each in sides):
        return BustRefusal.UNKNOWN_TRADE
    one, other = sides
    facts = [(each.symbol, each.last_qty, each.last_price) for each in sides]
    is_one_trade = facts[0] == facts[1] and one.order_id != other.order_id
    is_one_trade &= one.fee + other.fee >= 0  # no trade costs the exchange money
    return None if is_one_trade else BustRefusal.UNKNOWN_TRADE


def _is_possible(state: ExchangeState, side: ExecutedSide) -> bool:
    if side.owner not in state.sessions or side.symbol not in state.listings:
        return False
    mandate = state.sessions[side.owner].mandate_for(side.account)
    if state.ledger is not None and side.account != mandate.account.account:
        return False
    if side.last_qty > HIGHEST_QUANTITY:  # a few such busts would overflow the day's volume
        return False
    value = side.last_qty * side.last_price
    if abs(side.fee) > (0 if state.ledger is None else value):
        return False
    cum_qty, cum_value = side.cum_qty, side.cum_value
    order = state.sessions[side.owner].known_order(side.order_id)
    if order is None:
        quantity, taken_off = state.trades.taken_off(side.order_id, side.last_match_number)
        cum_qty, cum_value = cum_qty - quantity, cum_value - taken_off
    elif order.symbol == side.symbol:
        cum_qty, cum_value = order.cum_qty, order.cum_value
    else:
        return False
    return 0 < side.last_qty <= cum_qty and 0 < value <= cum_value <= HIGHEST_VALUE


def _remembered_side(state: ExchangeState, event_seq: int, side: OrderExecuted) -> ExecutedSide:
    """Describe a remembered execution in the form that BustTrades uses."""
    last = side
    if state.sessions[side.owner].known_order(side.order_id) is None:
        last = state.trades.last_of_order(side.order_id)
    of_the_trade = ("last_qty", "last_price", "match_number", "fee")
    trade = {name: getattr(side, name) for name in of_the_trade}
    known = dict(last._asdict(), **trade, event_seq=event_seq, last_match_number=last.match_number)
    return ExecutedSide._make(known[name] for name in ExecutedSide._fields)


def _bust(state: ExchangeState, sides: list[ExecutedSide], reason: str) -> list[Event]:
    trade = sides[0]
    is_of_today = trade.match_number > state.trades.last_numbers[1]
    busted: list[Event] = []
    changed: list[Position] = []
    with as_partners(state, [side.account for side in sides]):
        for side in sides:
            busted.append(reports.with_fee(_bust_order(state, side), side.fee))
            if state.ledger is not None:
                bookings, positions = _bust_position(state, state.ledger, side, is_of_today)
                busted += bookings
                changed += positions
    if not any(allocation_of(state, side) for side in sides):
        gain_holds_old_rules.note_bust(state, sides)
    order_ids = tuple(side.order_id for side in sides)
    bust = Bust(state.match_numbers.last, trade.last_qty, trade.last_price, order_ids)
    state.trades.add_bust(trade.match_number, bust)
    busted += report_positions(state, changed)
    listing = state.listings[trade.symbol]
    return [
        wire.whole(
            TradeBusted(
                EventKind.TRADE_BUSTED,
                "",
                listing.stock_locate,
                listing.symbol,
                trade.match_number,
                quantity=trade.last_qty,
                price=trade.last_price,
                reason=reason,
            )
        ),
        *busted,
    ]


def _bust_position(
    state: ExchangeState, ledger: Ledger, side: ExecutedSide, is_of_today: bool
) -> tuple[list[Event], list[Position]]:
    """Remove the trade from an account. Return the bookings and the changed positions."""
    account, security = ledger.accounts[side.account], ledger.securities[side.symbol]
    account.pay_fee(-side.fee)
    if state.rules.busts_reverse_actions:
        return reverse_trade(state, ledger, side, is_of_today)
    position = account.position_in(security)
    quantity = security.shares_now(side.last_qty, side.match_number)
    position.bust(side.side == Side.BUY, quantity, side.last_qty * side.last_price, is_of_today)
    return [], [position]


def _bust_order(state: ExchangeState, side: ExecutedSide) -> Event:
    """Remove the trade from an order and report it. The total of a live order falls by the busted
    shares, which are not reopened."""
    order = state.sessions[side.owner].known_order(side.order_id)
    if order is None:
        return _execution_busted(state, side, _without_trade(state, side), b"")
    order.record_bust(side.last_qty, side.last_price)
    busted = _execution_busted(state, side, reports.order_fields(order), order.echo)
    state.venue_fills.note_order(busted)
    return reports.with_lasting_terms(busted, order, state.rules)


def event_start(
    kind: EventKind, order: OrderFields
) -> tuple[int, str, str, int, str, str, int, int, int, int, int, int, int, int, int, int]:
    """The first arguments of an order event's class. Their number is in the type, so that the type
    checker can check the others."""
    return (
        kind, order.owner, order.cl_ord_id, order.order_id, order.account, order.symbol,
        order.side, order.order_type, order.time_in_force, order.quantity, order.price,
        order.cum_qty, order.leaves_qty, order.cum_value, order.ord_status,
        order.order_reference_number,
    )  # fmt: skip


def _execution_busted(
    state: ExchangeState, side: ExecutedSide, order: OrderFields, echo: bytes
) -> Event:
    busted = ExecutionBusted(
        *event_start(EventKind.EXECUTION_BUSTED, order),
        last_qty=side.last_qty,
        last_price=side.last_price,
        match_number=side.match_number,
        execution_seq=side.event_seq,
        days_before=int(is_before_the_session(state, side.match_number)),
        echo=echo,
    )
    return wire.trimmed(busted)


def _without_trade(state: ExchangeState, side: ExecutedSide) -> OrderFields:
    """A forgotten order as of its last execution, minus this trade and others busted since. The
    note of an order with fills at other venues also knows their busts."""
    noted = state.venue_fills.orders.get(side.order_id)
    if noted is not None and noted.cum_qty >= side.last_qty:
        noted = with_more_executed(as_forgotten(noted), -side.last_qty, side.last_price)
        state.venue_fills.note_order(noted)
        return noted
    quantity, value = state.trades.taken_off(side.order_id, side.last_match_number)
    return OrderFields(
        kind=_EXECUTION_BUSTED,
        owner=side.owner,
        cl_ord_id=side.cl_ord_id,
        order_id=side.order_id,
        account=side.account,
        symbol=side.symbol,
        side=side.side,
        order_type=side.order_type,
        time_in_force=side.time_in_force,
        quantity=side.quantity,
        price=side.price,
        cum_qty=side.cum_qty - quantity - side.last_qty,
        leaves_qty=0,
        cum_value=side.cum_value - value - side.last_qty * side.last_price,
        ord_status=int(OrdStatus.CANCELED),
        order_reference_number=side.order_reference_number,
    )


def _take_off_statistics(state: ExchangeState, listing: Listing, trade: ExecutedSide) -> None:
    for action in state.recent_actions.since(trade.match_number):
        if action.terms.symbol == listing.symbol:
            action.trades_before -= 1
    day = listing.day
    day.volume -= trade.last_qty
    # The value may have been capped at HIGHEST_VALUE.
    day.value = max(day.value - trade.last_qty * trade.last_price, 0)
    day.trade_count -= 1


def _correct_prices(
    state: ExchangeState, listing: Listing, known: DayPrices, earlier: Iterable[Sequence[Any]] = ()
) -> None:
    """Take the day's prices from the remaining trades if all are known. Otherwise correct only the
    last price. If the day has ended, also correct its close."""
    day = listing.day
    knows_all = known.trades == day.trade_count
    if knows_all:
        day.open_price, day.high_price, day.low_price = known[1:4] if known.trades else (0, 0, 0)
        day.midpoint_low = day.midpoint_low and day.low_price
    day.midpoint_price = day.midpoint_count = 0
    if day.midpoint_low:
        correct_lit_prices(state, listing, earlier, knows_all)
        if known.trades:  # whichever book it is from, this is the last sale
            day.midpoint_price = _last_price_now(state, listing, known.last)
            day.midpoint_count = day.trade_count
    elif known.trades:
        listing.record_last_price(_last_price_now(state, listing, known.last))
    elif day.trade_count == 0:
        listing.record_last_price(listing.price_before)
    if not state.market_hours_started:
        listing.set_previous_close(listing.auction_reference)


def _last_price_now(state: ExchangeState, listing: Listing, price: int) -> int:
    """The price of the day's last trade, after the corporate actions that followed it."""
    price = listing.price_after_split(price, *listing.split)  # the splits of rules 3 and 4
    _, _, last_uncounted = state.trades.last_numbers
    for action in state.recent_actions.since(last_uncounted + 1):
        if (
            action.terms.symbol == listing.symbol
            and action.trades_before >= listing.day.trade_count
        ):
            price = price_after(listing, action.terms, action.prices.into, price)
    return price
