"""The offline market: agents trade through the real state machine, in virtual time.

Each request is a log entry of its own, with the command that the OUCH gateway would make of it. The
result depends on the agents alone: the compiled core changes only the speed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Any, Final, NamedTuple, TypeAlias
from zlib import crc32

from replicated_exchange import native
from replicated_exchange.cluster.codec import pack_commands
from replicated_exchange.market.floor import Floor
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
from replicated_exchange.matching.types import BUY, SELL, TimeInForce
from replicated_exchange.native.events import PackedEvents, unpack
from replicated_exchange.oms import commands
from replicated_exchange.oms.accounts.fee_rates import RateRow
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.commands import CHANNEL_BITS, Command, CommandKind
from replicated_exchange.oms.events import (
    AuctionExecuted,
    BookAdded,
    BookDeleted,
    BookExecuted,
    BookReduced,
    BookReplaced,
    CancelRejected,
    CommandRefused,
    Event,
    EventKind,
    Liquidity,
    NumberRejected,
    OrderAccepted,
    OrderCanceled,
    OrderExecuted,
    OrderReduced,
    OrderRejected,
    OrderReplaced,
    PriceBandSet,
    TradingAction,
    TradingState,
)
from replicated_exchange.oms.handlers.fair_access import next_release_ns
from replicated_exchange.oms.handlers.market import clock_is_due
from replicated_exchange.oms.state.reference_data import (
    HIGHEST_QUANTITY,
    LONGEST_SYMBOL,
    Instrument,
    reference_data_problems,
)
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.terms import Terms
from replicated_exchange.oms.wire import EventRecord, read, trimmed

START_NS: Final = 1_767_623_400 * SECOND_NS
"""Monday, 5 January 2026, 09:30 in New York."""
SCENARIO_REASON: Final = "SIM"
"""The reason code of the trading states that agents set."""
BY_NAME: Final = -1
"""The channel of an order that has its number as a name, and is changed by its ID."""

_LARGEST_VALUE: Final = 10**15
_CONTINUE_NS: Final = 100_000
"""The time between two entries that continue long work."""
_TAKING: Final = (Liquidity.REMOVED, Liquidity.REMOVED_AT_MIDPOINT)

Observer: TypeAlias = Callable[[int, Sequence[Event]], None]
_BookEvent: TypeAlias = BookAdded | BookReduced | BookDeleted | BookReplaced | BookExecuted


class SetupError(ValueError):
    """The exchange refuses the instruments, the funds, the fees or a command of the setup."""


class Funds(NamedTuple):
    """The type of an account, and its cash at the start in 1/10,000."""

    type: AccountType
    cash: int


def usual_instruments(symbols: Iterable[str]) -> list[Instrument]:
    """Instruments with the default rules, and a price of 20 to 600 that follows from the symbol."""
    return [
        Instrument(symbol, locate, 100, 1, _usual_price(symbol), 1_000, 999_999)
        for locate, symbol in enumerate(symbols, 1)
    ]


def _usual_price(symbol: str) -> int:
    return int(20 * 30 ** (crc32(symbol.encode()) / 2**32)) * 10_000


@dataclass(slots=True)
class _Open:
    """The exchange's names of an order of the floor."""

    request: Enter
    channel: int
    number: int
    order_id: int = 0
    replacing: int = 0
    """The number of the replace that awaits its answer."""
    held: list[Cancel | Reduce | Replace] = field(default_factory=list)
    """Requests behind that replace: its answer decides which number they must name."""


class OfflineMarket:
    """An exchange in continuous trading, with a `floor` that agents join.

    Every account has one session of the same name, and is a firm unless `add_account` names one.
    An account without `funds` is a house account. `fee_rates` are those of SetFees. The `setup`
    commands run before the instruments open. Each of the `observers` gets the time and the events
    of every entry. Raises SetupError.
    """

    longest_symbol = LONGEST_SYMBOL

    def __init__(
        self,
        instruments: Sequence[Instrument],
        funds: Mapping[str, Funds] | None = None,
        fee_rates: Iterable[RateRow] = (),
        setup: Iterable[Command] = (),
        start_ns: int = START_NS,
        observers: Iterable[Observer] = (),
    ) -> None:
        self.floor = Floor(instruments, start_ns)
        self.machine = ExchangeStateMachine()
        self.machine.state.longest_symbol = self.longest_symbol
        self.observers = list(observers)
        self.request_count = 0
        self._event_seq = 1
        self._last_number = 0
        self._by_order: dict[int, _Open] = {}
        self._by_number: dict[int, _Open] = {}  # until the request is answered
        self._by_order_id: dict[int, _Open] = {}
        self._symbols = {each.stock_locate: each.symbol for each in instruments}
        self._changed: dict[int, None] = {}  # the books that an entry has touched
        self._is_continuing = False
        self._release_ns = 0  # for which a release of delayed orders is scheduled
        self._draws = Random(start_ns)
        self._memos: dict[str, bytes] = {}
        self._senders: dict[type, Callable[[Any], None]] = {
            Enter: self._enter,
            Cancel: self._change,
            Reduce: self._change,
            Replace: self._change,
            SetState: self._set_state,
        }
        self._readers = self._event_readers()
        first = _first_commands(instruments, funds or {}, tuple(fee_rates), self.longest_symbol)
        for command in (*first, *setup):
            self._set_up(command)
        self._set_up(commands.ResumeTrading(CommandKind.RESUME_TRADING, "", ""))
        self.floor.schedule(start_ns + SECOND_NS, self._tick, ())

    def run(self, until_ns: int) -> None:
        """Let the time pass up to and including `until_ns`."""
        floor, senders = self.floor, self._senders
        while (now_ns := floor.next_ns) <= until_ns:
            for request in floor.run(now_ns):
                self.request_count += 1
                senders[type(request)](request)
        floor.run(until_ns)

    def skip_to(self, time_ns: int) -> None:
        """Let a night pass at no cost. All that falls due until then happens at its end."""
        self.floor.now_ns = max(time_ns, self.floor.now_ns)

    def add_account(self, name: str, firm: str = "", memo: bytes = b"") -> None:
        """Add a house account. Its new orders carry `memo`, which may state their capacity."""
        added = (_account(name, firm),), ((name, name),)
        self.command(commands.AddReferenceData(CommandKind.ADD_REFERENCE_DATA, (), *added))
        self._memos[name] = memo

    def command(self, command: Command) -> Sequence[Event]:
        """Apply any command now, pass its events to agents and observers, and return them.
        Delayed orders whose time has come go first, as in a leader's entry."""
        self._release_due()
        return self._apply(command)

    def _release_due(self) -> None:
        state = self.machine.state
        if state.fair_access.waiting and (next_release_ns(state) or 0) <= self.floor.now_ns:
            number = self._draws.randbytes(16)
            self._apply(commands.ReleaseOrders(CommandKind.RELEASE_ORDERS, number, False))

    def _apply(self, command: Command, earliest_ns: int = 0) -> Sequence[Event]:
        machine, floor = self.machine, self.floor
        entry_ns = max(floor.now_ns, earliest_ns)
        events: Sequence[Event]
        if native.IS_COMPILED:
            packed = PackedEvents()
            machine.apply_packed(pack_commands([command]), entry_ns, self._event_seq, packed)
            events = unpack(packed.packed(0, len(packed)))
        else:
            events = machine.apply(command, entry_ns, self._event_seq)
        self._event_seq += len(events)
        readers = self._readers
        for event in events:
            if (reader := readers.get(event[0])) is not None:
                reader(event)
        while self._changed:
            self._show_book(self._symbols[self._changed.popitem()[0]])
        for observer in self.observers:
            observer(floor.now_ns, events)
        if not self._is_continuing and machine.continuation() is not None:
            self._is_continuing = True
            floor.schedule(floor.now_ns + _CONTINUE_NS, self._continue, ())
        if machine.state.fair_access.waiting:
            due_ns = next_release_ns(machine.state) or 0
            due_ns = due_ns if due_ns > floor.now_ns else floor.now_ns + _CONTINUE_NS
            if due_ns != self._release_ns:
                self._release_ns = due_ns
                floor.schedule(due_ns, self._release_due, ())
        return events

    def _set_up(self, command: Command) -> None:
        for event in self.command(command):
            if event[0] == EventKind.COMMAND_REFUSED:
                raise SetupError(read(CommandRefused, event).problem)
        while self._is_continuing:
            self.run(self.floor.next_ns)

    def _continue(self) -> None:
        self._is_continuing = False
        if (command := self.machine.continuation()) is not None:
            self.command(command)

    def _tick(self) -> None:
        now_ns = self.floor.now_ns
        self.floor.schedule(now_ns + SECOND_NS, self._tick, ())
        if clock_is_due(self.machine.state, now_ns):
            self.command(commands.ClockTick(CommandKind.CLOCK_TICK))

    # ---- requests to commands ----

    def _new_number(self) -> int:
        self._last_number += 1
        return self._last_number

    def _register(self, request: Enter, channel: int = BY_NAME) -> int:
        """The number with which the exchange will answer an order."""
        number = self._new_number()
        self._by_order[request.order] = self._by_number[number] = _Open(request, channel, number)
        return number

    def _enter(self, request: Enter) -> None:
        account, terms = request.account, request.terms
        state = self.machine.state
        if account not in state.sessions:
            self.add_account(account)
        if terms is not None and request.time_in_force == TimeInForce.GTD:
            # A numbered order states a duration in place of its expire time.
            lifetime_ns = max(terms.expire_time_ns - self.floor.now_ns, 0)
            terms = terms._replace(expire_time_ns=lifetime_ns)
        channel = state.days_before << CHANNEL_BITS
        order = commands.FullEnterNumberedOrder(
            CommandKind.ENTER_NUMBERED_ORDER,
            session=account,
            channel=channel,
            number=self._register(request, channel),
            symbol=request.symbol,
            side=int(request.side),
            order_type=int(request.order_type),
            time_in_force=int(request.time_in_force),
            quantity=request.quantity,
            price=request.price,
            group_id=0,
            refusal=0,
            found="",
            memo=self._memos.get(account, b""),
            terms=() if terms is None else tuple(map(int, terms)),
        )
        self.command(trimmed(order))

    def _change(self, request: Cancel | Reduce | Replace) -> None:
        known = self._by_order.get(request.order)
        if known is None:
            return
        if known.replacing:
            known.held.append(request)
        elif known.channel >> CHANNEL_BITS != self.machine.state.days_before:
            self._change_by_id(request, known)
        elif isinstance(request, Replace):
            self._replace(request, known)
        else:
            quantity = request.quantity if isinstance(request, Reduce) else 0
            kind = CommandKind.REDUCE_NUMBERED_ORDER
            self.command(
                commands.ReduceNumberedOrder(
                    kind, request.account, known.channel, known.number, quantity
                )
            )

    def _replace(self, request: Replace, known: _Open) -> None:
        known.replacing = self._new_number()
        self._by_number[known.replacing] = known
        replace = commands.FullReplaceNumberedOrder(
            CommandKind.REPLACE_NUMBERED_ORDER,
            session=request.account,
            channel=known.channel,
            orig_number=known.number,
            number=known.replacing,
            time_in_force=int(known.request.time_in_force),
            quantity=request.quantity,
            price=request.price,
            order_type=int(known.request.order_type),
            refusal=0,
            found="",
            memo=b"",
        )
        # An empty change of the terms keeps those of the order, so only a plain order omits it.
        self.command(trimmed(replace) if known.request.terms is None else replace)

    def _change_by_id(self, request: Cancel | Reduce | Replace, known: _Open) -> None:
        """The number of an order names it only on its first trading day."""
        name = f"change-{self._new_number()}"
        if isinstance(request, Cancel):
            kind = CommandKind.CANCEL_ORDER_BY_ID
            self.command(commands.CancelOrderById(kind, request.account, 0, name, known.order_id))
            return
        price = request.price if isinstance(request, Replace) else 0
        amendment = request.amendment if isinstance(request, Replace) else None
        change = commands.ChangeOrder(
            CommandKind.CHANGE_ORDER,
            session=request.account,
            msg_seq_num=0,
            cl_ord_id=name,
            order_id=known.order_id,
            renames=0,
            quantity=request.quantity,
            price=price or None,
            time_in_force=amendment.time_in_force if amendment else None,
            terms=amendment.terms if amendment else (),
            memo=b"",
            is_late=0,
        )
        self.command(change)

    def _set_state(self, request: SetState) -> None:
        symbol, state = request
        if state == TradingState.TRADING:
            self.command(commands.ResumeTrading(CommandKind.RESUME_TRADING, symbol, ""))
        else:
            kind = CommandKind.SET_TRADING_STATE
            self.command(commands.SetTradingState(kind, symbol, int(state), SCENARIO_REASON))

    # ---- events to reports and market data ----

    def _event_readers(self) -> dict[int, Callable[[Event], None]]:
        readers = {
            EventKind.ORDER_ACCEPTED: _reading(OrderAccepted, self._accepted),
            EventKind.ORDER_REJECTED: _reading(OrderRejected, self._rejected),
            EventKind.ORDER_EXECUTED: _reading(OrderExecuted, self._executed),
            EventKind.ORDER_CANCELED: _reading(OrderCanceled, self._canceled),
            EventKind.ORDER_REDUCED: _reading(OrderReduced, self._reduced),
            EventKind.ORDER_REPLACED: _reading(OrderReplaced, self._replaced),
            EventKind.NUMBER_REJECTED: _reading(NumberRejected, self._replace_rejected),
            EventKind.CANCEL_REJECTED: _reading(CancelRejected, self._change_rejected),
            EventKind.AUCTION_EXECUTED: _reading(AuctionExecuted, self._auction_ended),
            EventKind.TRADING_ACTION: _reading(TradingAction, self._state_changed),
            EventKind.PRICE_BAND_SET: _reading(PriceBandSet, self._band_set),
            EventKind.BOOK_ADDED: _reading(BookAdded, self._book_changed),
            EventKind.BOOK_REDUCED: _reading(BookReduced, self._book_changed),
            EventKind.BOOK_DELETED: _reading(BookDeleted, self._book_changed),
            EventKind.BOOK_REPLACED: _reading(BookReplaced, self._book_changed),
            EventKind.BOOK_EXECUTED: _reading(BookExecuted, self._book_changed),
        }
        return {int(kind): reader for kind, reader in readers.items()}

    def _report(
        self,
        known: _Open | None,
        kind: ReportKind,
        quantity: int = 0,
        price: int = 0,
        fee: int = 0,
        code: int = 0,
    ) -> None:
        if known is not None:
            report = Report(kind, known.request.order, quantity, price, fee, code)
            self.floor.report(self.floor.now_ns, report)

    def _answered(self, event: OrderAccepted | OrderRejected) -> _Open | None:
        """The order whose entry an event answers; None for an order that no agent has sent."""
        name = event.cl_ord_id
        return self._by_number.pop(int(name), None) if name.isdecimal() else None

    def _forget(self, known: _Open | None) -> None:
        if known is not None:
            del self._by_order[known.request.order]
            self._by_order_id.pop(known.order_id, None)
            self._by_number.pop(known.replacing, None)

    def _accepted(self, event: OrderAccepted) -> None:
        if known := self._answered(event):
            known.order_id = event.order_id
            self._by_order_id[known.order_id] = known
            self._report(known, ReportKind.ACCEPTED)

    def _rejected(self, event: OrderRejected) -> None:
        known = self._answered(event)
        self._report(known, ReportKind.REJECTED, code=event.reason)
        self._forget(known)

    def _executed(self, event: OrderExecuted) -> None:
        known = self._by_order_id.get(event.order_id)
        quantity, price = event.last_qty, event.last_price
        self._report(known, ReportKind.EXECUTED, quantity, price, event.fee, event.liquidity)
        if not event.leaves_qty:
            self._forget(known)
        if event.symbol in self.floor.tickers:
            self._changed[self.floor.tickers[event.symbol].instrument.stock_locate] = None
        if event.liquidity in _TAKING:
            side = BUY if event.side == BUY else SELL
            self._show_trade(Trade(self.floor.now_ns, event.symbol, quantity, price, side), event)

    def _show_trade(self, trade: Trade, event: OrderExecuted) -> None:
        """`event` is the execution of the incoming order."""
        self.floor.add_trade(trade)

    def _canceled(self, event: OrderCanceled) -> None:
        known = self._by_order_id.get(event.order_id)
        self._report(known, ReportKind.CANCELED, code=event.reason)
        self._forget(known)

    def _reduced(self, event: OrderReduced) -> None:
        self._report(self._by_order_id.get(event.order_id), ReportKind.REDUCED, event.canceled_qty)

    def _replaced(self, event: OrderReplaced) -> None:
        if known := self._by_order_id.get(event.order_id):
            stop_price = Terms(*event.terms).stop_price if event.terms else 0
            self._report(known, ReportKind.REPLACED, event.leaves_qty, event.price, code=stop_price)
            known.number = known.replacing or known.number
            self._release(known)
            if not event.leaves_qty:
                self._forget(known)

    def _replace_rejected(self, event: NumberRejected) -> None:
        if (known := self._by_number.get(event.number)) and known.replacing:
            self._report(known, ReportKind.CHANGE_REJECTED, code=event.reason)
            self._release(known)

    def _change_rejected(self, event: CancelRejected) -> None:
        known = self._by_order_id.get(event.order_id)
        self._report(known, ReportKind.CHANGE_REJECTED, code=event.reason)

    def _release(self, known: _Open) -> None:
        self._by_number.pop(known.replacing, None)
        for request in known.held:
            self.floor.schedule(self.floor.now_ns, self._change, (request,))
        known.replacing, known.held = 0, []

    def _auction_ended(self, event: AuctionExecuted) -> None:
        if event.quantity:
            trade = Trade(self.floor.now_ns, event.symbol, event.quantity, event.price, 0)
            self.floor.add_trade(trade)

    def _state_changed(self, event: TradingAction) -> None:
        floor = self.floor
        price = self.machine.state.listings[event.symbol].auction_reference
        floor.set_reference(floor.now_ns, event.symbol, price)
        floor.set_state(floor.now_ns, event.symbol, int(event.trading_state))

    def _band_set(self, event: PriceBandSet) -> None:
        self.floor.set_band(self.floor.now_ns, event.symbol, event.band_low, event.band_high)

    def _book_changed(self, event: _BookEvent) -> None:
        if event.stock_locate in self._symbols:
            self._changed[event.stock_locate] = None

    def _show_book(self, symbol: str) -> None:
        floor, listing = self.floor, self.machine.state.listings[symbol]
        depth = floor.tickers[symbol].depth
        bids, asks = listing.depth(BUY, depth or 1), listing.depth(SELL, depth or 1)
        bid, bid_size, _ = bids[0] if bids else (0, 0, 0)
        ask, ask_size, _ = asks[0] if asks else (0, 0, 0)
        best = bid, bid_size, ask, ask_size
        if depth:
            sides = (tuple([level[:2] for level in side]) for side in (bids, asks))
            floor.set_book(floor.now_ns, symbol, best, *sides)
        else:
            floor.set_book(floor.now_ns, symbol, best)


def _reading[Record: EventRecord](
    event_class: Callable[..., Record], reader: Callable[[Record], None]
) -> Callable[[Event], None]:
    return lambda event: reader(read(event_class, event))


def _account(name: str, firm: str = "") -> tuple[str, str, int, int]:
    return name, firm or name, HIGHEST_QUANTITY, _LARGEST_VALUE


def _first_commands(
    instruments: Sequence[Instrument],
    funds: Mapping[str, Funds],
    fee_rates: tuple[RateRow, ...],
    longest_symbol: int,
) -> list[Command]:
    data = tuple(instruments), tuple(map(_account, funds)), tuple((name, name) for name in funds)
    if problems := reference_data_problems(*data, longest_symbol):
        raise SetupError("; ".join(problems))
    balances = tuple((name, int(each.type), each.cash) for name, each in funds.items())
    first: list[Command] = [
        commands.LoadReferenceData(CommandKind.LOAD_REFERENCE_DATA, *data),
        commands.StartLedger(CommandKind.START_LEDGER, SECOND_NS, balances),
    ]
    if fee_rates:
        first.append(commands.SetFees(CommandKind.SET_FEES, (), fee_rates, (), at_once=True))
    return first
