"""The market of a backtest on bars: its days, auctions and margin, and when a request arrives.

The path within a bar is invented, and a strategy that could trade on it would buy at each low. So a
new or changed order arrives only at an open. A cancel takes effect at once.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Sequence
from contextlib import ExitStack
from typing import Any, Final

from replicated_exchange.backtest.bar_book import ALL, OTHERS, BarBook
from replicated_exchange.backtest.desk import ACCOUNT
from replicated_exchange.backtest.market import BacktestMarket
from replicated_exchange.bars.symbols import LONGEST_IN_BACKTEST
from replicated_exchange.market.messages import (
    SECOND_NS,
    Cancel,
    Enter,
    Reduce,
    Replace,
    Report,
    ReportKind,
    SetState,
    Trade,
)
from replicated_exchange.matching.types import BUY, OrderType, TimeInForce
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.commands import ClockTick, Command, CommandKind, EndDay
from replicated_exchange.oms.events import (
    CancelReason,
    Event,
    OrderAccepted,
    OrderCanceled,
    OrderExecuted,
    TradingState,
)
from replicated_exchange.oms.linked_orders import Link, LinkRole
from replicated_exchange.oms.state.reference_data import HIGHEST_QUANTITY, Instrument
from replicated_exchange.oms.state.trading_state import price_band

ROUNDS: Final = 3
"""At one open, the strategy can answer the reports of its orders, and then those of the answers."""
WAITING_MAX: Final = 10_000
_BAND_BPS: Final = 1_000
_LIQUIDATION_ROUNDS: Final = 20
_ORDERS_OF_A_DAY: Final = 1_000
"""The exchange remembers the orders of a day until its close."""
_FOR_EVER_NS: Final = 2**64
_NO_DEPTH: Final = (CancelReason.NO_LIQUIDITY, CancelReason.NO_MORE_SHARES)
_TIME_IS_UP: Final = (
    CancelReason.IMMEDIATE_OR_CANCEL,
    CancelReason.FILL_OR_KILL,
    CancelReason.AUCTION_OVER,
    CancelReason.EXPIRED,
)


def bar_instruments(symbols: Iterable[str]) -> list[Instrument]:
    """Adjusted prices are on no tick. The first bar replaces the reference price."""
    return [
        Instrument(symbol, locate, 1, 1, 100, _BAND_BPS, HIGHEST_QUANTITY)
        for locate, symbol in enumerate(symbols, 1)
    ]


class BarMarket(BacktestMarket):
    """Takes `bar_instruments`. `spread_cost` is what the strategy's fills have cost beyond the
    prices of the path. `adopt` numbers an order with which the exchange liquidates."""

    adopt: Callable[[Enter], Enter]
    longest_symbol = LONGEST_IN_BACKTEST

    def __init__(self, instruments: Sequence[Instrument], *arguments: Any) -> None:
        self.spread_cost = self.expired_exits = self.guessed_exits = self._revalued_ns = 0
        self.guessed_cancels = self.unsent_orders = 0
        self.liquidations: list[int] = []
        self._waiting: list[Enter | Reduce | Replace] = []
        self._trails: set[int] = set()
        """The trailing stops that were sent before this open, and so start at the last close."""
        super().__init__(instruments, *arguments)
        for account in OTHERS.values():
            self.add_account(account)
        self.books = {x.symbol: BarBook(self, x.symbol, self._new_number) for x in instruments}
        ledger = self.machine.state.ledger
        assert ledger is not None, "an offline market tracks balances"
        self._ledger = ledger
        ledger.revalue_ns = 0  # a close that was left out has the time of the next open
        self._is_day_over = False
        self._counts_days = ledger.accounts[ACCOUNT].account_type == AccountType.CASH
        """Only a cash account waits for its sales to settle."""
        self._orders_of_day = 0
        self.floor.patience_ns = _FOR_EVER_NS  # an order that waits for its bar is not lost

    def pass_to(self, time_ns: int) -> None:
        """Let the strategy do all that is due. Timers that fall between two calls run now."""
        floor = self.floor
        floor.now_ns = time_ns
        if floor.orders and self.machine.state.expiries.is_due(time_ns):
            self.command(ClockTick(CommandKind.CLOCK_TICK))
        if floor.next_ns <= time_ns:
            self.run(time_ns)

    def trade_at_open(self, books: Sequence[BarBook], starting: Container[str]) -> None:
        """The prices of `books` have jumped to their opens. The symbols of `starting` have their
        opening auction."""
        now_ns = self.floor.now_ns
        self.pass_to(now_ns)
        if not (self.floor.orders or self._is_called):
            self._waiting.clear()
            return
        if self._counts_days or self._orders_of_day > _ORDERS_OF_A_DAY:
            self._start_day()
        self._trails = {each.order for each in self._waiting if _trails(each)}
        if self._is_called:
            self._liquidate()
        positions = [self._position(book) for book in books]  # a changed exit may trade at once
        self._send_waiting(lambda request: not isinstance(request, Enter))
        for book, held in zip(books, positions, strict=True):
            if book.symbol in starting and any(_is_for_the_open(x, book) for x in self._waiting):
                self._auction(book, TradingState.OPENING_AUCTION)
            elif book.is_crossed():
                self._auction(book, TradingState.AUCTION_CALL)
            book.trade(book.price)
            self._fit_closing_orders(book, held)
        for _ in range(ROUNDS):
            if self._send_waiting(lambda request: not _is_for_the_open(request)):
                for book in books:
                    book.trade(book.price)
            if self._is_called:
                self._liquidate()
            self.pass_to(now_ns)
            if not self._waiting:
                break

    def trade_at_close(self, book: BarBook) -> None:
        if book.listing.for_close:
            self._auction(book, TradingState.CLOSING_AUCTION)

    def end_day(self, traded: Container[str]) -> None:
        """Day orders expire, and the account is valued. A day in which nothing could happen to it
        is left out, because a close costs more than an order. A cash account gets it before its
        next order."""
        for each in list(self._waiting):
            if isinstance(each, Enter) and each.symbol not in traded and _is_for_a_day(each):
                self.unsent_orders += 1
                self._change(Cancel(ACCOUNT, each.order))
        self._is_day_over = True
        account = self._ledger.accounts[ACCOUNT]
        if (
            self._by_order
            or account.cash < 0
            or any(x.holding.position < 0 for x in self.books.values())
        ):
            self._start_day()

    def _start_day(self) -> None:
        if self._is_day_over:
            self._is_day_over, self._orders_of_day = False, 0
            for book in self.books.values():
                self._set_mark(book, book.seen_price if book.bar else book.price)
            self.command(EndDay(CommandKind.END_DAY))
            self._set_state(SetState("", TradingState.TRADING))

    def command(self, command: Command) -> Sequence[Event]:
        """Long work ends at once, since no time passes at a point of the path. Only an entry with
        a time of its own gets a new budget of work."""
        self._is_continuing = True
        events = self._apply(command, self.machine.last_time_ns + 1)
        while (more := self.machine.continuation()) is not None:
            self._apply(more, self.machine.last_time_ns + 1)
        self._is_continuing = False
        return events

    # ---- requests ----

    def _enter(self, request: Enter) -> None:
        self._orders_of_day += 1
        self._wait(request)

    def _change(self, request: Cancel | Reduce | Replace) -> None:
        if not isinstance(request, Cancel):
            self._wait(request)
        elif request.order in self._by_order:
            self.guessed_cancels += self._may_have_traded(request.order)
            super()._change(request)
        else:  # as in the exchange, the cancel of an exit ends its whole list
            for first in [x for x in self._waiting if request.order in _numbers(x)]:
                self._waiting.remove(first)
                self.floor.report(self.floor.now_ns, Report(ReportKind.CANCELED, first.order))

    def _may_have_traded(self, number: int) -> bool:
        """Whether only the invented path has kept an order from trading so far."""
        order, known = self.floor.orders.get(number), self._by_order[number]
        if order is None or order.executed:
            return False
        found = self.machine.state.sessions[ACCOUNT].known_order(known.order_id)
        price = getattr(found, "stop_price", 0) or order.price
        return self.books[order.symbol].may_have_passed(price)

    def _position(self, book: BarBook) -> int:
        """With the fills whose reports have not reached the strategy."""
        position = self._ledger.accounts[ACCOUNT].positions.get(book.symbol)
        return position.quantity if position else 0

    def _fit_closing_orders(self, book: BarBook, held: int) -> None:
        """A market order that was to close the `held` shares must not open a position, because an
        exit has closed them in the gap."""
        left = max(self._position(book) * (1 if held > 0 else -1), 0)
        for each in list(self._waiting) if left < abs(held) else ():
            if not isinstance(each, Enter) or each.symbol != book.symbol:
                continue
            closes = (each.side == BUY) == (held < 0) and each.quantity <= abs(held)
            is_plain = not (each.ticket and (each.ticket.exits or each.ticket.notional))
            if closes and is_plain and each.order_type == OrderType.MARKET:
                if not left:
                    self._change(Cancel(ACCOUNT, each.order))
                elif left < each.quantity:
                    self._waiting[self._waiting.index(each)] = each._replace(quantity=left)
                    lowered = Report(ReportKind.REDUCED, each.order, each.quantity - left)
                    self.floor.report(self.floor.now_ns, lowered)
                left = max(left - each.quantity, 0)
                held += each.quantity if held < 0 else -each.quantity

    def _wait(self, request: Enter | Reduce | Replace) -> None:
        if len(self._waiting) == WAITING_MAX:
            raise ValueError(f"{WAITING_MAX:,} requests wait for the next bar: send fewer")
        self._waiting.append(request)

    def _send_waiting(self, is_due: Callable[[Enter | Reduce | Replace], bool]) -> bool:
        """Return whether any was sent. A change waits for the entry of its order."""
        waiting, self._waiting, has_sent = self._waiting, [], False
        for request in waiting:
            if (order := self.floor.orders.get(request.order)) is None:
                continue
            book = self.books[order.symbol]
            is_at_open = book.bar is not None and book.opened_ns == self.floor.now_ns
            is_known = isinstance(request, Enter) or request.order in self._by_order
            if is_at_open and is_known and is_due(request):
                self._send(book, request, order.side == BUY)
                has_sent = True
            else:
                self._waiting.append(request)
        return has_sent

    def _send(self, book: BarBook, request: Enter | Reduce | Replace, is_buy: bool) -> None:
        """The strategy has chosen its prices before the gap, so the gap rejects none of them."""
        self._revalue()
        listing = book.listing
        if _is_for_the_open(request):
            assert isinstance(request, Enter)
            super()._enter(request)
            return
        with book.quoted(_unknown_shares(request)):
            low, high = price_band(book.seen_price, _BAND_BPS)
            for buys, limit in _limits(request, is_buy):
                if buys:
                    listing.band_high = max(listing.band_high, min(high, limit))
                else:
                    listing.band_low = min(listing.band_low, max(low, limit))
            low, high = sorted((book.seen_price, book.price))
            passed = self._passed_stops(request, book.price)
            if request.order in self._trails or any(low <= stop <= high for stop in passed):
                listing.last_price = book.seen_price
            if isinstance(request, Enter):
                super()._enter(request)
            else:
                super()._change(request)

    def _passed_stops(self, request: Enter | Reduce | Replace, price: int) -> list[int]:
        """The prices of the request's stop-losses that `price` would trigger."""
        stops: list[tuple[int, int | None]] = []
        if isinstance(request, Enter) and request.ticket:
            stops = [(x.side, x.terms.stop_price) for x in request.ticket.exits if x.terms]
        elif isinstance(request, Replace) and request.amendment:
            stops = [(self.floor.orders[request.order].side, request.amendment.terms[0])]
        return [x for side, x in stops if x and (price >= x if side == BUY else price <= x)]

    # ---- auctions and margin ----

    def _auction(self, book: BarBook, call: TradingState) -> None:
        book.withdraw()
        book.set_last_price()
        self._set_state(SetState(book.symbol, call))
        if call == TradingState.OPENING_AUCTION:
            self._send_waiting(lambda request: _is_for_the_open(request, book))
        book.join_auction()
        self._set_state(SetState(book.symbol, TradingState.TRADING))
        book.withdraw()

    def _revalue(self) -> None:
        """Let the account count at the present prices, which no trade has shown to the exchange."""
        if self._revalued_ns != self.floor.now_ns:
            self._revalued_ns = self.floor.now_ns
            for book in self.books.values():
                self._set_mark(book, book.price)
            self.command(ClockTick(CommandKind.CLOCK_TICK))

    def _set_mark(self, book: BarBook, price: int) -> None:
        """The prices of a file are true, so the credit values follow them at once. A tick or a
        close must follow, which revalues the position."""
        book.listing.restart_mark(price)
        security = self._ledger.securities[book.symbol]
        security.close = security.long_limit = security.short_limit = price

    @property
    def _is_called(self) -> bool:
        return ACCOUNT in self._ledger.calls.open

    def _liquidate(self) -> None:
        held = [each for each in self.books.values() if each.bar and each.holding.position]
        with ExitStack() as quotes:
            for book in held:
                quotes.enter_context(book.quoted(ALL))
            self._revalue()
            for _ in range(min(len(held), _LIQUIDATION_ROUNDS)):
                self._ledger.calls.visited_ns = self.floor.now_ns - SECOND_NS
                self.command(ClockTick(CommandKind.CLOCK_TICK))

    # ---- events ----

    def _accepted(self, event: OrderAccepted) -> None:
        """The strategy's own orders have numbers as names. Any other is a liquidation."""
        if event.owner == ACCOUNT and not event.cl_ord_id.isdecimal():
            liquidation = Enter(
                account=ACCOUNT,
                order=0,
                symbol=event.symbol,
                side=event.side,
                quantity=event.quantity,
                price=event.price,
                time_in_force=event.time_in_force,
                order_type=event.order_type,
                terms=None,
            )
            number = self._register(self.adopt(liquidation))
            self.liquidations.append(self.floor.now_ns)
            event = event._replace(cl_ord_id=str(number))
        super()._accepted(event)

    def _executed(self, event: OrderExecuted) -> None:
        if event.owner == ACCOUNT:
            book = self.books[event.symbol]
            is_buy = event.side == BUY
            book.note_fill(is_buy, event.last_qty, event.last_price)
            bought = event.last_qty if is_buy else -event.last_qty
            self.spread_cost += bought * (event.last_price - book.price)
            known = self._by_order_id.get(event.order_id)
            is_first_fill = event.cum_qty == event.last_qty
            if known and known.request.ticket and is_first_fill:
                exits = (x for x in known.request.ticket.exits if (x.side == BUY) != is_buy)
                prices = ((x.terms and x.terms.stop_price) or x.price for x in exits)
                self.guessed_exits += any(map(book.lies_behind, prices))
            super()._executed(event)

    def _canceled(self, event: OrderCanceled) -> None:
        if event.owner == ACCOUNT:
            link = Link(*event.link) if event.link else None
            is_active_exit = link and link.role != LinkRole.ENTRY and not link.is_held
            if is_active_exit and event.reason == CancelReason.EXPIRED:
                self.expired_exits += 1
            elif self._is_cut(event):
                self.books[event.symbol].note_cut(
                    event.cum_qty + event.canceled_qty, event.canceled_qty
                )
            super()._canceled(event)

    def _is_cut(self, event: OrderCanceled) -> bool:
        """Whether other backtesters would have filled the whole order, since its price was met."""
        if event.reason in _TIME_IS_UP:
            return event.cum_qty > 0 or event.order_type == OrderType.MARKET
        return event.reason in _NO_DEPTH

    def _tick(self) -> None:
        """The clock has no work between the points of the path."""

    def _show_book(self, symbol: str) -> None:
        """Market data comes from the BarBook, which also knows the orders that have not entered."""

    def _show_trade(self, trade: Trade, event: OrderExecuted) -> None:
        """See `_show_book`."""

    def _state_changed(self, event: Event) -> None:
        """See `_show_book`."""

    def _auction_ended(self, event: Event) -> None:
        """See `_show_book`."""


def _numbers(request: Enter | Reduce | Replace) -> list[int]:
    """The orders that a request enters."""
    if not isinstance(request, Enter):
        return []
    return [x.order for x in (request, *(request.ticket.exits if request.ticket else ()))]


def _limits(request: Enter | Reduce | Replace, is_buy: bool) -> list[tuple[bool, int]]:
    """Each limit of a request, with whether it is that of a purchase."""
    if isinstance(request, Reduce):
        return []
    exits = request.ticket.exits if isinstance(request, Enter) and request.ticket else ()
    limits = (is_buy, request.price), *((each.side == BUY, each.price) for each in exits)
    return [each for each in limits if each[1]]


def _trails(request: Enter | Reduce | Replace) -> bool:
    return isinstance(request, Enter) and bool(request.terms and request.terms.trail_amount)


def _is_for_a_day(request: Enter) -> bool:
    return request.time_in_force not in (TimeInForce.GTC, TimeInForce.GTD)


def _is_for_the_open(request: object, book: BarBook | None = None) -> bool:
    if not isinstance(request, Enter) or request.time_in_force != TimeInForce.AT_THE_OPEN:
        return False
    return book is None or request.symbol == book.symbol


def _unknown_shares(request: Enter | Reduce | Replace) -> int:
    """The shares that a request may need beyond those of the open orders."""
    if not isinstance(request, Enter):
        return request.quantity
    is_amount = request.ticket and request.ticket.notional
    return ALL if is_amount else int(request.order_type == OrderType.PEGGED)
