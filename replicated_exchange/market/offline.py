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
    Event,
    EventKind,
    Liquidity,
    OrderExecuted,
    OrderReplaced,
    TradingState,
)
from replicated_exchange.oms.handlers.fair_access import next_release_ns
from replicated_exchange.oms.handlers.market import clock_is_due
from replicated_exchange.oms.state.reference_data import (
    HIGHEST_QUANTITY,
    Instrument,
    reference_data_problems,
)
from replicated_exchange.oms.state_machine import ExchangeStateMachine

START_NS: Final = 1_767_623_400 * SECOND_NS
"""Monday, 5 January 2026, 09:30 in New York."""
SCENARIO_REASON: Final = "SIM"
"""The reason code of the trading states that agents set."""
BY_NAME: Final = -1
"""The channel of an order that has its number as a name, and is changed by its ID."""

_LARGEST_VALUE: Final = 10**15
_CONTINUE_NS: Final = 100_000
"""The time between two entries that continue long work."""
_ENTER: Final = int(CommandKind.ENTER_NUMBERED_ORDER)
_REDUCE: Final = int(CommandKind.REDUCE_NUMBERED_ORDER)
_REPLACE: Final = int(CommandKind.REPLACE_NUMBERED_ORDER)
_FEE: Final = OrderExecuted._fields.index("fee")
_TERMS: Final = OrderReplaced._fields.index("terms")
_TAKING: Final = (Liquidity.REMOVED, Liquidity.REMOVED_AT_MIDPOINT)

Observer: TypeAlias = Callable[[int, Sequence[Event]], None]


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
        for command in (*_first_commands(instruments, funds or {}, tuple(fee_rates)), *setup):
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
                raise SetupError(event[2])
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
        account, _, symbol, side, quantity, price, time_in_force, order_type, terms, _ = request
        state = self.machine.state
        if account not in state.sessions:
            self.add_account(account)
        channel = state.days_before << CHANNEL_BITS
        number = self._register(request, channel)
        command: Command = (
            *(_ENTER, account, channel, number, symbol),
            *(int(side), int(order_type), int(time_in_force), quantity, price, 0, 0, ""),
            self._memos.get(account, b""),
        )
        if terms is not None:
            if time_in_force == TimeInForce.GTD:  # a numbered order states a duration
                lifetime_ns = max(terms.expire_time_ns - self.floor.now_ns, 0)
                terms = terms._replace(expire_time_ns=lifetime_ns)
            command += (tuple(map(int, terms)),)
        self.command(command)

    def _change(self, request: Cancel | Reduce | Replace) -> None:
        known = self._by_order.get(request.order)
        if known is None:
            return
        account, channel = request.account, known.channel
        if known.replacing:
            known.held.append(request)
        elif channel >> CHANNEL_BITS != self.machine.state.days_before:
            self._change_by_id(request, known)
        elif isinstance(request, Replace):
            number = known.replacing = self._new_number()
            self._by_number[number] = known
            entered = known.request
            time_in_force = int(entered.time_in_force)
            new = (time_in_force, request.quantity, request.price, int(entered.order_type))
            command = (_REPLACE, account, channel, known.number, number, *new, 0, "", b"")
            self.command(command if entered.terms is None else (*command, ()))
        else:
            quantity = request.quantity if isinstance(request, Reduce) else 0
            self.command((_REDUCE, account, channel, known.number, quantity))

    def _change_by_id(self, request: Cancel | Reduce | Replace, known: _Open) -> None:
        """The number of an order names it only on its first trading day."""
        head = request.account, 0, f"change-{self._new_number()}", known.order_id
        if isinstance(request, Cancel):
            self.command(commands.CancelOrderById(CommandKind.CANCEL_ORDER_BY_ID, *head))
        else:
            price, more = request[3:] if isinstance(request, Replace) else (None, None)
            new = 0, request.quantity, price or None, *(more[1:] if more else (None, ())), b"", 0
            self.command((int(CommandKind.CHANGE_ORDER), *head, *new))

    def _set_state(self, request: SetState) -> None:
        symbol, state = request
        if state == TradingState.TRADING:
            self.command(commands.ResumeTrading(CommandKind.RESUME_TRADING, symbol, ""))
        else:
            kind = CommandKind.SET_TRADING_STATE
            self.command(commands.SetTradingState(kind, symbol, int(state), SCENARIO_REASON))

    # ---- events to reports and market data; the positions are those of oms.events ----

    def _event_readers(self) -> dict[int, Callable[[Event], None]]:
        of_books = (
            *(EventKind.BOOK_ADDED, EventKind.BOOK_REDUCED, EventKind.BOOK_DELETED),
            *(EventKind.BOOK_REPLACED, EventKind.BOOK_EXECUTED),
        )
        readers = {
            EventKind.ORDER_ACCEPTED: self._accepted,
            EventKind.ORDER_REJECTED: self._rejected,
            EventKind.ORDER_EXECUTED: self._executed,
            EventKind.ORDER_CANCELED: self._canceled,
            EventKind.ORDER_REDUCED: self._reduced,
            EventKind.ORDER_REPLACED: self._replaced,
            EventKind.NUMBER_REJECTED: self._replace_rejected,
            EventKind.CANCEL_REJECTED: self._change_rejected,
            EventKind.AUCTION_EXECUTED: self._auction_ended,
            EventKind.TRADING_ACTION: self._state_changed,
            EventKind.PRICE_BAND_SET: self._band_set,
            **dict.fromkeys(of_books, self._book_changed),
        }
        return {int(kind): reader for kind, reader in readers.items()}

    def _report(self, known: _Open | None, kind: ReportKind, *facts: int) -> None:
        if known is not None:
            self.floor.report(self.floor.now_ns, Report(kind, known.request.order, *facts))

    def _answered(self, event: Event) -> _Open | None:
        """The order whose entry an event answers; None for an order that no agent has sent."""
        name = event[2]
        return self._by_number.pop(int(name), None) if name.isdecimal() else None

    def _forget(self, known: _Open | None) -> None:
        if known is not None:
            del self._by_order[known.request.order]
            self._by_order_id.pop(known.order_id, None)
            self._by_number.pop(known.replacing, None)

    def _accepted(self, event: Event) -> None:
        if known := self._answered(event):
            known.order_id = event[3]
            self._by_order_id[known.order_id] = known
            self._report(known, ReportKind.ACCEPTED)

    def _rejected(self, event: Event) -> None:
        known = self._answered(event)
        self._report(known, ReportKind.REJECTED, 0, 0, 0, event[16])
        self._forget(known)

    def _executed(self, event: Event) -> None:
        known = self._by_order_id.get(event[3])
        quantity, price, _, liquidity = event[16:20]
        fee = event[_FEE] if len(event) > _FEE else 0
        self._report(known, ReportKind.EXECUTED, quantity, price, fee, liquidity)
        if not event[12]:
            self._forget(known)
        symbol = event[5]
        if symbol in self.floor.tickers:
            self._changed[self.floor.tickers[symbol].instrument.stock_locate] = None
        if liquidity in _TAKING:
            side = BUY if event[6] == BUY else SELL
            self._show_trade(Trade(self.floor.now_ns, symbol, quantity, price, side), event)

    def _show_trade(self, trade: Trade, event: Event) -> None:
        """`event` is the execution of the incoming order."""
        self.floor.add_trade(trade)

    def _canceled(self, event: Event) -> None:
        known = self._by_order_id.get(event[3])
        self._report(known, ReportKind.CANCELED, 0, 0, 0, event[18])
        self._forget(known)

    def _reduced(self, event: Event) -> None:
        self._report(self._by_order_id.get(event[3]), ReportKind.REDUCED, event[16])

    def _replaced(self, event: Event) -> None:
        if known := self._by_order_id.get(event[3]):
            stop_price = event[_TERMS][0] if len(event) > _TERMS and event[_TERMS] else 0
            self._report(known, ReportKind.REPLACED, event[12], event[10], 0, stop_price)
            known.number = known.replacing or known.number
            self._release(known)
            if not event[12]:
                self._forget(known)

    def _replace_rejected(self, event: Event) -> None:
        if (known := self._by_number.get(event[3])) and known.replacing:
            self._report(known, ReportKind.CHANGE_REJECTED, 0, 0, 0, event[4])
            self._release(known)

    def _change_rejected(self, event: Event) -> None:
        known = self._by_order_id.get(event[4])
        self._report(known, ReportKind.CHANGE_REJECTED, 0, 0, 0, event[9])

    def _release(self, known: _Open) -> None:
        self._by_number.pop(known.replacing, None)
        for request in known.held:
            self.floor.schedule(self.floor.now_ns, self._change, (request,))
        known.replacing, known.held = 0, []

    def _auction_ended(self, event: Event) -> None:
        _, _, _, symbol, quantity, price, _, _ = event
        if quantity:
            self.floor.add_trade(Trade(self.floor.now_ns, symbol, quantity, price, 0))

    def _state_changed(self, event: Event) -> None:
        _, _, symbol, _, state, _ = event
        floor, price = self.floor, self.machine.state.listings[symbol].auction_reference
        floor.set_reference(floor.now_ns, symbol, price)
        floor.set_state(floor.now_ns, symbol, int(state))

    def _band_set(self, event: Event) -> None:
        self.floor.set_band(self.floor.now_ns, event[3], event[5], event[6])

    def _book_changed(self, event: Event) -> None:
        if event[2] in self._symbols:
            self._changed[event[2]] = None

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


def _account(name: str, firm: str = "") -> tuple[str, str, int, int]:
    return name, firm or name, HIGHEST_QUANTITY, _LARGEST_VALUE


def _first_commands(
    instruments: Sequence[Instrument], funds: Mapping[str, Funds], fee_rates: tuple[RateRow, ...]
) -> list[Command]:
    data = tuple(instruments), tuple(map(_account, funds)), tuple((name, name) for name in funds)
    if problems := reference_data_problems(*data):
        raise SetupError("; ".join(problems))
    balances = tuple((name, int(each.type), each.cash) for name, each in funds.items())
    first: list[Command] = [
        commands.LoadReferenceData(CommandKind.LOAD_REFERENCE_DATA, *data),
        commands.StartLedger(CommandKind.START_LEDGER, SECOND_NS, balances),
    ]
    if fee_rates:
        first.append(commands.SetFees(CommandKind.SET_FEES, (), fee_rates, (), at_once=True))
    return first
