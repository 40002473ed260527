"""Turns events into facts, and hands them to the judge. Pure.

The handlers read events by index, because they run for every order (docs/reference/event-types.md
has the fields). The alerts depend on the events alone, and not on how they are divided among calls.

The compiled core takes the frequent ones among packed events, and makes the same changes in the
same memory (native/src/surveillance/surveillance.h). This file is its reference.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterable
from functools import lru_cache, partial
from types import MethodType
from typing import Final

from replicated_exchange import native
from replicated_exchange.matching.types import BUY, STOPS, TimeInForce
from replicated_exchange.native.events import NumberedEvents
from replicated_exchange.oms import events as e
from replicated_exchange.oms.accounts.limits import Status
from replicated_exchange.oms.attribution import attribution_of
from replicated_exchange.oms.events import CancelReason, Event, EventKind, Liquidity, TradingState
from replicated_exchange.oms.events.codes import IN_MIDPOINT_BOOK, REMOVING
from replicated_exchange.oms.linked_orders import Link
from replicated_exchange.oms.state.trading_state import AUCTIONS
from replicated_exchange.oms.terms import Instruction, as_terms
from replicated_exchange.posttrade.surveillance import counterparties, displayed, facts, payments
from replicated_exchange.posttrade.surveillance.alerts import Alert, Step, side_name
from replicated_exchange.posttrade.surveillance.books import Book
from replicated_exchange.posttrade.surveillance.facts import (
    FILLS_KEPT,
    PULLED_KEPT,
    Activity,
    Fill,
    Instrument,
    Placed,
)
from replicated_exchange.posttrade.surveillance.judge import Judge
from replicated_exchange.posttrade.surveillance.memory import Limits, Memory
from replicated_exchange.posttrade.surveillance.notes import MANY_CLIENTS, Settings
from replicated_exchange.posttrade.surveillance.parameters import (
    DAY_NS,
    MILLISECOND_NS,
    SECOND_NS,
    Parameters,
)
from replicated_exchange.posttrade.surveillance.rules import kyc
from replicated_exchange.posttrade.surveillance.rules.cash import Purse
from replicated_exchange.posttrade.surveillance.rules.false_orders import Bait
from replicated_exchange.posttrade.surveillance.rules.pairs import Pair, Trade, Washes

_BUY: Final = int(BUY)
_RESTING: Final = frozenset(map(int, (TimeInForce.DAY, TimeInForce.GTC, TimeInForce.GTD)))
_UNDISPLAYED: Final = int(Instruction.HIDDEN | Instruction.ALL_OR_NONE | Instruction.MIDPOINT_BOOK)
_ADDED: Final = int(Liquidity.ADDED)
_AT_MIDPOINT: Final = frozenset((*IN_MIDPOINT_BOOK, int(Liquidity.REMOVED_AT_MIDPOINT)))
_IN_AUCTION: Final = frozenset(
    map(int, (Liquidity.AUCTION, Liquidity.OPENING_AUCTION, Liquidity.CLOSING_AUCTION))
)
_FOR_AUCTIONS: Final = frozenset(map(int, (TimeInForce.AT_THE_OPEN, TimeInForce.AT_THE_CLOSE)))
_MEANS: Final = {
    int(reason): means
    for reason, means in {
        CancelReason.USER: facts.CANCEL,
        CancelReason.MASS_CANCEL: facts.MASS_CANCEL,
        CancelReason.SESSION_CLOSED: facts.DISCONNECT,
        CancelReason.SELF_TRADE: facts.SELF_TRADE,
        CancelReason.REPLACE_INVALID: "invalid replace",
        CancelReason.POST_ONLY_WOULD_TRADE: "post-only",
        CancelReason.LINKED: "linked order",
        CancelReason.POSITION_REDUCED: "linked order",
        CancelReason.SHARES_CLOSED_TWICE: "linked order",
        CancelReason.BUYING_POWER: "no buying power",
        CancelReason.RISK_LIMIT: "risk limit",
        CancelReason.MARGIN_CALL: "margin call",
    }.items()
}
"""The cancellations that an owner can cause at will. `_means_of` knows two more."""
_DEPENDS: Final = (CancelReason.EXPIRED, CancelReason.HALTED_BY_STATUS)
"""The reasons whose means depends on the order or on the memory."""
_FOR_THE_FIRM: Final = ("principal", "proprietary")
_FOR_A_CLIENT: Final = ("agency", "individual", "agent_for_member", "riskless_principal")
_CLIENT_ID: Final = 3
"""A PartyRole(452)."""
_LONGEST_CLIENT: Final = 64
_OUCH: Final = ord("O")
"""The start of a memo that has its capacity in the first four bytes, and differs after them."""


class Monitor:
    """`memory` is all of its state. `take` appends to `alerts`, and the number, time and fields of
    each SurveillanceNoted to `notes`. The caller empties both."""

    def __init__(self, memory: Memory | None = None, limits: Limits = Limits()) -> None:  # noqa: B008
        self.memory = memory or Memory()
        self._judge, self._instrument = Judge(self.memory), self.memory.instrument
        self.alerts = self._judge.alerts
        self.notes: list[tuple[int, int, str, str, str, str]] = []
        self._limits = limits
        self._handlers: dict[int, Callable[[int, Event], None]] = {
            kind: getattr(self, name) for kind, name in _HANDLERS.items()
        } | {kind: MethodType(each, self.memory) for kind, each in displayed.HANDLERS.items()}
        if native.IS_COMPILED:
            self._take_in_core = partial(native.core.watch, self._judge, limits.events_per_cut)
        self.use(self.memory.settings)

    def use(self, settings: Settings) -> None:
        """Judge the next events by these settings."""
        self.memory.settings = settings
        self._rules, self._parties = settings.parameters, settings.parties()
        self._judge.rules, self._judge.parties = self._rules, self._parties
        self._burst_messages = self._rules.quote_stuffing.messages
        self._fleeting_ns = self._rules.quote_stuffing.fleeting_ms * MILLISECOND_NS

    def take(self, time_ns: int, events: Iterable[tuple[int, Event]]) -> None:
        """Take the numbered events of one log entry. Other kinds than KINDS are skipped."""
        memory, handlers = self.memory, self._handlers
        if time_ns > memory.time_ns:
            memory.time_ns = time_ns
            if time_ns > memory.due_ns:
                self._judge.end_cases()
            if time_ns // SECOND_NS != memory.second:
                self._judge.end_second()
        if type(events) is NumberedEvents:
            events = events.left_by(self._take_in_core)
        for event_seq, event in events:
            if (handler := handlers.get(event[0])) is not None:
                memory.event_seq = event_seq
                handler(event_seq, event)
                memory.uncut_events += 1
                if memory.uncut_events >= self._limits.events_per_cut:
                    memory.cut(self._limits)

    def pending(self) -> list[Alert]:
        """The alerts that follow if no event comes for a while. This changes nothing."""
        return self._judge.pending()

    # ---- parties ----

    def _activity(
        self, event_seq: int, instrument: Instrument, account: str, memo: bytes = b""
    ) -> Activity | None:
        """None for an order of an omnibus account that names no client."""
        party = self._parties.get(account, account)
        if party == MANY_CLIENTS:
            if not (client := _attribution(memo)[2]):
                return None
            party = f"{account} for {client}"
        if (activity := instrument.activities.get(party)) is None:
            activity = instrument.activities[party] = Activity(party, instrument.symbol, event_seq)
        return activity

    def _count(
        self,
        event_seq: int,
        event: Event,
        what: str,
        instrument: Instrument,
        activity: Activity | None,
    ) -> None:
        """Count a message of a member."""
        memory = self.memory
        if not instrument.messages:
            memory.busy.append(instrument)
            if memory.time_ns - instrument.day_start_ns >= DAY_NS:  # it may never close
                self._judge.start_day(instrument)
        instrument.messages += 1
        if activity is None:
            return
        if activity.second != memory.second:
            activity.start_second(memory.second, event_seq)
        activity.messages += 1
        if activity.messages == self._burst_messages:
            activity.burst = self._step(event_seq, event, what)
            memory.bursts.append(activity)

    def _step(self, event_seq: int, event: Event, what: str, note: str = "") -> Step:
        order = event[4], event[3], side_name(event[6] == _BUY), event[9], event[10]
        return Step(event_seq, self.memory.time_ns, what, *order, 0, note)

    # ---- orders ----

    def _accepted(self, event_seq: int, event: Event) -> None:
        memory, instrument = self.memory, self._instrument(event[5])
        memo = event[16] if len(event) > 16 else b""
        activity = self._activity(event_seq, instrument, event[4], memo)
        self._count(event_seq, event, "placed", instrument, activity)
        is_own = False
        if memo:
            is_own, is_for_a_client, client = _attribution(memo[:4] if memo[0] == _OUCH else memo)
            if client:
                memory.clients[event[3]] = client
            if is_for_a_client:
                key = memory.firms.get(event[4], event[4]), event[5]
                if key in memory.desks:
                    step = self._step(event_seq, event, "placed", "for a client")
                    self._judge.take_client_order(key, step, instrument)
        memory.incoming, memory.evicted = (event[3], activity, is_own), None
        if activity is None:
            return
        if event[8] in _RESTING:
            shown = _displayed(event[12], *event[17:]) if len(event) > 17 else event[12]
            self._place(event_seq, event, instrument, activity, shown, is_own)
        if not instrument.is_trading or event[8] in _FOR_AUCTIONS:
            self._call(event_seq, event, activity.party)

    def _place(
        self,
        event_seq: int,
        event: Event,
        instrument: Instrument,
        activity: Activity,
        shown: int,
        is_own: bool,
    ) -> None:
        memory, order_id, is_buy, price = self.memory, event[3], event[6] == _BUY, event[10]
        if order_id in memory.orders:
            memory.drop_order(memory.orders[order_id])
        keys = instrument.book.keys[is_buy]
        improves = bool(keys) and (price if is_buy else -price) > keys[-1]
        memory.orders[order_id] = activity.resting[order_id] = Placed(
            activity,
            order_id,
            event[4],
            event_seq,
            memory.time_ns,
            is_buy,
            price,
            shown,
            shown,
            is_own,
            improves,
        )
        activity.shown[is_buy] += shown
        if shown and activity.fills and activity.fills[-1].is_buy != is_buy:
            self._judge.take_layer(instrument, activity)

    def _canceled(self, event_seq: int, event: Event) -> None:
        memory = self.memory
        order, means = memory.orders.get(event[3]), _MEANS.get(event[18])
        if means == facts.CANCEL:
            self._count_change(event_seq, event, "canceled", order)
        elif means == facts.SELF_TRADE:
            means = self._prevention(event[19] if len(event) > 19 else (), order)
        elif means is None:
            means = self._means_of(event)
        if order is not None:
            if means is not None:
                self._pull(event_seq, order, 0, means)
            memory.drop_order(order)
        if memory.clients:
            memory.clients.pop(event[3], None)
        if event[3] in memory.called:
            self._withdraw(event_seq, event, means)

    def _means_of(self, event: Event) -> str | None:
        if event[18] == CancelReason.EXPIRED and event[8] == TimeInForce.GTD:
            return "expiry"
        return self.memory.halt_means if event[18] == CancelReason.HALTED_BY_STATUS else None

    def _status_set(self, event_seq: int, event: Event) -> None:
        """A halt that comes with a trade is that of a quote protection or of a limit."""
        memory, status = self.memory, e.StatusSet(*event[:8])
        if status.status == Status.HALTED and not status.owner:
            by_trade = "protection or limit" if memory.traded_ns == memory.time_ns else None
            memory.halt_means = "kill switch" if status.by_firm else by_trade

    def _prevention(self, prevented: tuple[int, ...], order: Placed | None) -> str | None:
        """The means of a resting order. The incoming one loses shares that nobody has seen."""
        if order is None or not prevented or prevented[2] in REMOVING:
            return None
        self.memory.evicted = order
        return facts.SELF_TRADE

    def _reduced(self, event_seq: int, event: Event) -> None:
        order = self.memory.orders.get(event[3])
        means: str | None = facts.REDUCTION
        if event[0] == EventKind.ORDER_REDUCED and (prevented := e.OrderReduced(*event).prevented):
            means = self._prevention(prevented, order)
        else:
            self._count_change(event_seq, event, "canceled", order)
        if order is not None and event[12] < order.shown:
            if means is None:
                order.show_at_most(event[12])
            else:
                self._pull(event_seq, order, event[12], means)
        if event[3] in self.memory.called:
            self._withdraw(event_seq, event, means)

    def _replaced(self, event_seq: int, event: Event) -> None:
        memory, leaves = self.memory, event[12]
        order = memory.orders.get(event[3])
        activity = self._count_change(event_seq, event, "replaced", order)
        is_own = order is not None and order.is_own
        memory.incoming, memory.evicted = (event[3], activity, is_own), None
        if event[3] in memory.called:
            self._withdraw(event_seq, event, facts.REPLACE)
        elif activity is not None and not self._instrument(event[5]).is_trading:
            self._call(event_seq, event, activity.party)
        if order is not None:
            if order.price == event[10] and 0 < leaves <= order.shown:
                if leaves < order.shown:
                    self._pull(event_seq, order, leaves, facts.REDUCTION)
                return
            self._pull(event_seq, order, 0, facts.REPLACE)
            memory.drop_order(order)
        if activity is not None and leaves and event[8] in _RESTING:
            shown = _displayed(leaves, *event[18:]) if len(event) > 18 else leaves
            self._place(event_seq, event, self._instrument(event[5]), activity, shown, is_own)

    def _count_change(
        self, event_seq: int, event: Event, what: str, order: Placed | None
    ) -> Activity | None:
        instrument = self._instrument(event[5])
        activity = order.activity if order else self._activity(event_seq, instrument, event[4])
        self._count(event_seq, event, what, instrument, activity)
        return activity

    def _pull(self, event_seq: int, order: Placed, left: int, means: str) -> None:
        """The owner has removed displayed shares of an order."""
        if not order.shown:
            return
        memory, activity = self.memory, order.activity
        shares = order.shown - left
        order.pulled += shares
        activity.canceled[order.is_buy] += shares
        activity.removed += shares
        order.pull = event_seq, memory.time_ns, means
        order.show_at_most(left)
        if not left:
            activity.pulled.append(order)
            if len(activity.pulled) > PULLED_KEPT:
                del activity.pulled[0]
            if memory.time_ns - order.time_ns <= self._fleeting_ns:
                activity.fleeting += 2 if means == facts.CANCEL else 1
        if activity in memory.cases or activity in memory.baits:
            self._judge.take_pull(activity, order)

    # ---- auctions ----

    def _call(self, event_seq: int, event: Event, party: str) -> None:
        """Remember an order for the next auction. Hidden shares move its indicative result too."""
        if event[12] and event[7] not in STOPS:
            step = self._step(event_seq, event, "placed")._replace(quantity=event[12])
            self.memory.called[event[3]] = party, step

    def _withdraw(self, event_seq: int, event: Event, means: str | None) -> None:
        """An order of `called` has ended or changed. A changed one is entered again."""
        memory, instrument = self.memory, self._instrument(event[5])
        party, placed = memory.called.pop(event[3])
        activity = instrument.activities.get(party)
        if activity is not None and means is not None and instrument.is_calling:
            what, note = ("replaced", "") if means == facts.REPLACE else ("canceled", means)
            removed = Step(event_seq, memory.time_ns, what, *placed[3:-1], note)
            activity.add_withdrawal(facts.Withdrawal(placed, removed, instrument.indicated))
        if event[0] != EventKind.ORDER_CANCELED:
            self._call(event_seq, event, party)

    def _note_late(
        self, instrument: Instrument, activity: Activity, placed: Step, shares: int
    ) -> None:
        """An order is late only if the auction has been open for a while before it."""
        late_ns = self._rules.marking_the_close.late_s * SECOND_NS
        if placed.time_ns >= max(self.memory.time_ns - late_ns, instrument.stopped_ns + late_ns):
            activity.late_order = activity.late_order or placed
            activity.late_bought += shares if placed.side == "buy" else -shares

    def _indicated(self, event_seq: int, event: Event) -> None:
        self._instrument(event[3]).indicated = event[6]

    def _auction_ended(self, event_seq: int, event: Event) -> None:
        ended = e.AuctionExecuted(*event[:8])
        instrument = self._instrument(ended.symbol)
        self._judge.end_auction(instrument, ended.quantity, ended.price)
        instrument.is_calling, instrument.indicated = False, 0
        if is_closing := ended.auction == TradingState.CLOSING_AUCTION:
            instrument.closing_volume = ended.quantity
        for activity in instrument.activities.values():
            if is_closing:
                activity.closing = activity.crossed or activity.closing
            activity.crossed, activity.pulled = None, []

    # ---- executions ----

    def _executed(self, event_seq: int, event: Event) -> None:
        memory, instrument = self.memory, self._instrument(event[5])
        account: str = event[4]
        order_id, is_buy = event[3], event[6] == _BUY
        quantity, price, match_number, liquidity = event[16:20]
        positions = instrument.positions
        positions[account] = positions.get(account, 0) + (quantity if is_buy else -quantity)
        if memory.purses and (purse := memory.purses.get(self._parties.get(account, account))):
            purse.traded += quantity * price
        if liquidity == _ADDED:
            displayed.take(memory, event_seq, event[15], quantity)

        if (order := memory.orders.get(order_id)) is not None:
            activity: Activity | None = order.activity
            is_own = order.is_own
            order.executed += quantity
            order.show_at_most(event[12])
            if not event[12]:
                memory.drop_order(order)
        elif memory.incoming[0] == order_id:
            _, activity, is_own = memory.incoming
        else:
            activity, is_own = self._activity(event_seq, instrument, account), False

        first, memory.first_side = memory.first_side, None
        if first is not None and first[0][18] != match_number:
            first = None
        if activity is not None:
            activity.traded += quantity
            if liquidity not in _IN_AUCTION:
                fill = self._fill(event_seq, event, instrument, activity, order, is_own)
                against = first[2] if first else None
                self._judge.take_fill(instrument, activity, fill, quantity, against)
                if liquidity in _AT_MIDPOINT and activity.shown[not is_buy]:
                    self._judge.note_bait(instrument, activity, fill, None)
                if (
                    memory.evicted
                    and fill.is_taker
                    and (owner := self._co_owner(activity, account))
                ):
                    fill = self._fill(event_seq, event, instrument, owner, order, False)
                    self._judge.suspect(instrument, owner, fill, against)
            else:
                note = "closing auction" if liquidity == Liquidity.CLOSING_AUCTION else "auction"
                step = self._step(event_seq, event, "executed", note)
                activity.add_crossed(step._replace(quantity=quantity, price=price))
                if liquidity == Liquidity.CLOSING_AUCTION and order_id in memory.called:
                    self._note_late(instrument, activity, memory.called[order_id][1], quantity)
        if first is None:
            memory.first_side = event, activity, order
        else:
            self._traded(event_seq, instrument, first, (event, activity))

    def _co_owner(self, taker: Activity, account: str) -> Activity | None:
        """The other party whose order the taker has just removed. Orders of one self-trade group
        have one owner. A stop order of another firm may trade in the same command."""
        order, firms = self.memory.evicted, self.memory.firms
        if not (order and order.pull and order.pull[1] == self.memory.time_ns):
            return None
        is_other = order.activity is not taker and order.activity.symbol == taker.symbol
        return (
            order.activity if is_other and firms.get(account) == firms.get(order.account) else None
        )

    def _traded(
        self,
        event_seq: int,
        instrument: Instrument,
        first: tuple[Event, Activity | None, Placed | None],
        second: tuple[Event, Activity | None],
    ) -> None:
        """Both sides of a trade are known. In continuous trading the second one is the taker."""
        memory, (resting, maker, order), (event, taker) = self.memory, first, second
        quantity, price, is_buy = event[16], event[17], event[6] == _BUY
        instrument.book.note_trade(event_seq, memory.time_ns, price, quantity)
        if price != instrument.last_price and instrument.last_price:
            instrument.note_change(price - instrument.last_price)
        instrument.last_price = price
        instrument.volume += quantity
        memory.traded_ns = memory.time_ns
        if is_continuous := event[19] not in _IN_AUCTION:
            instrument.continuous_volume += quantity
            instrument.traded_ns = memory.time_ns
        if maker is not None and taker is not None:
            sides = (event, taker), (resting, maker)
            (buy, buyer), (sale, seller) = sides if is_buy else sides[::-1]
            first_buys, orders = buyer.party <= seller.party, (buy[4], buy[3], sale[4], sale[3])
            trade = Trade(event_seq, memory.time_ns, first_buys, buy[16], buy[17], *orders)
            parties = (buyer, seller) if first_buys else (seller, buyer)
            first_takes = is_buy == first_buys if is_continuous else None
            counterparties.take_trade(self._judge, instrument, trade, *parties, first_takes)
            if is_continuous and order is not None and order.improves and maker is not taker:
                largest = max(resting[9], event[9])
                counterparties.take_match(self._judge, order, taker, quantity, largest)
        if is_continuous:
            instrument.sizes.append(quantity)
            del instrument.sizes[: -facts.USUAL_KEPT]
        if memory.clients or memory.called:
            for each in resting, event:
                if not each[12]:
                    memory.forget_order(each[3])

    def _executed_away(self, event_seq: int, event: Event) -> None:
        """The party has traded, but not in this book: no price, volume or counterparty counts."""
        memory, instrument = self.memory, self._instrument(event[5])
        account: str = event[4]
        quantity: int = event[16]
        shares = quantity if event[6] == _BUY else -quantity
        instrument.positions[account] = instrument.positions.get(account, 0) + shares
        party = self._parties.get(account) or account
        if purse := memory.purses.get(party):
            purse.traded += quantity * event[17]
        order = memory.orders.get(event[3])
        activity = order.activity if order else self._activity(event_seq, instrument, account)
        if activity is not None:
            if activity.second != memory.second:
                activity.start_second(memory.second, event_seq)
            activity.executions += 1
        if not event[12]:
            memory.forget_order(event[3])
        if order is not None:
            order.executed += quantity
            order.show_at_most(event[12])
            if not event[12]:
                memory.drop_order(order)

    def _fill(
        self,
        event_seq: int,
        event: Event,
        instrument: Instrument,
        activity: Activity,
        order: Placed | None,
        is_own: bool,
    ) -> Fill:
        memory, fills, quantity = self.memory, activity.fills, event[16]
        if activity.second != memory.second:
            activity.start_second(memory.second, event_seq)
        activity.executions += 1
        if is_taker := event[19] in REMOVING:
            activity.taken += quantity
        else:
            activity.made += quantity
        if fills and (fill := fills[-1]).order_id == event[3] and fill.time_ns == memory.time_ns:
            fill.quantity += quantity
            fill.value += quantity * event[17]
            return fill
        fill = Fill(
            *(event[3], event[4], event_seq, memory.time_ns, event[6] == _BUY),
            *(quantity, quantity * event[17], is_taker, is_own),
            *(instrument.continuous_volume, instrument.last_price, order),
        )
        fills.append(fill)
        if len(fills) > FILLS_KEPT:
            del fills[0]
        return fill

    def _busted(self, event_seq: int, event: Event) -> None:
        """A bust changes the position. The conduct that led to the trade still counts."""
        positions, bought = self._instrument(event[5]).positions, event[6] == _BUY
        positions[event[4]] = positions.get(event[4], 0) - (event[16] if bought else -event[16])

    # ---- days and instruments ----

    def _instrument_added(self, event_seq: int, event: Event) -> None:
        instrument = self._instrument(event[2])
        self.memory.books[event[3]] = instrument.book
        if len(event) > 6:
            instrument.tick_size = event[5]
            instrument.last_price = instrument.last_price or event[6]

    def _state_changed(self, event_seq: int, event: Event) -> None:
        instrument, is_trading = self._instrument(event[2]), event[4] == TradingState.TRADING
        if instrument.is_trading and not is_trading:
            instrument.stopped_ns = self.memory.time_ns
        instrument.is_trading = is_trading
        if event[4] in AUCTIONS:
            instrument.is_calling, instrument.call_price = True, instrument.last_price

    def _day_ended(self, event_seq: int, event: Event) -> None:
        ended = e.InstrumentDayEnded(*event[:11])
        instrument = self._instrument(ended.symbol)
        instrument.is_calling = False
        if instrument.is_trading:  # a date ends at midnight, and trading goes on
            instrument.stopped_ns = self.memory.time_ns
        self._judge.end_day(instrument, ended.last_price)

    def _action_applied(self, event_seq: int, event: Event) -> None:
        """Prices and shares from before a corporate action cannot be compared with later ones."""
        memory, instrument = self.memory, self._instrument(event[2])
        for key in [key for key in memory.pairs if key[0] == instrument.symbol]:
            del memory.pairs[key]
        for activity in instrument.activities.values():
            activity.fills = []
            memory.leads.pop(activity, None)
        instrument.last_price, instrument.depths = 0, []
        instrument.sizes, instrument.bounces = [], []

    # ---- accounts ----

    def _booked(self, event_seq: int, event: Event) -> None:
        booked = e.AccountBooked(*event[:13])
        if booked.symbol:
            self._instrument(booked.symbol).positions[booked.account] = booked.position
        payments.take_booking(self._judge, booked)

    def _turnover_stated(self, event_seq: int, event: Event) -> None:
        payments.take_turnover(self._judge, e.TurnoverStated(*event[:6]))

    def _kyc_finding(self, event_seq: int, event: Event) -> None:
        self._judge.report(kyc.finding_of(event_seq, self.memory.time_ns, event))

    def _balances_stated(self, event_seq: int, event: Event) -> None:
        stated = e.BalancesStated(*event[:8])
        for symbol, quantity, *_ in stated.positions:
            self._instrument(symbol).positions[stated.account] = quantity

    def _accounts_defined(self, event_seq: int, event: Event) -> None:
        self.memory.firms.update(row[:2] for row in event[2])

    def _account_moved(self, event_seq: int, event: Event) -> None:
        self.memory.firms[event[2]] = event[4]

    def _maker_set(self, event_seq: int, event: Event) -> None:
        makers = self.memory.makers
        (makers.add if event[3] else makers.discard)(event[2])

    def _noted(self, event_seq: int, event: Event) -> None:
        memory, (topic, subject, text, operator) = self.memory, event[2:6]
        self.notes.append((event_seq, memory.time_ns, topic, subject, text, operator))
        memory.settings.take(topic, subject, text)
        self.use(memory.settings)


@lru_cache(maxsize=1_024)
def _attribution(memo: bytes) -> tuple[bool, bool, str]:
    """Whether an order is for the firm, whether it is for a client, and its client code or ""."""
    found = attribution_of(memo)
    client = next((p.id[:_LONGEST_CLIENT] for p in found.parties if p.role == _CLIENT_ID), "")
    return found.capacity in _FOR_THE_FIRM, found.capacity in _FOR_A_CLIENT, client


def _displayed(leaves: int, fields: tuple[int, ...] | None, link: Event = ()) -> int:
    """Only shares that others see can mislead them."""
    if not fields:
        return leaves
    if link and Link(*link).is_held:
        return 0
    terms = as_terms(fields)
    is_stop = terms.stop_price or terms.trail_amount
    if terms.instructions & _UNDISPLAYED or terms.min_qty or terms.peg or is_stop:
        return 0
    return min(leaves, terms.display_qty or leaves)


_HANDLERS: Final = {
    int(kind): name
    for kind, name in {
        EventKind.ORDER_ACCEPTED: "_accepted",
        EventKind.ORDER_CANCELED: "_canceled",
        EventKind.ORDER_REDUCED: "_reduced",
        EventKind.ORDER_MODIFIED: "_reduced",
        EventKind.ORDER_REPLACED: "_replaced",
        EventKind.ORDER_EXECUTED: "_executed",
        EventKind.ORDER_EXECUTED_AWAY: "_executed_away",
        EventKind.EXECUTION_BUSTED: "_busted",
        EventKind.AUCTION_INDICATED: "_indicated",
        EventKind.AUCTION_EXECUTED: "_auction_ended",
        EventKind.STATUS_SET: "_status_set",
        EventKind.INSTRUMENT_ADDED: "_instrument_added",
        EventKind.TRADING_ACTION: "_state_changed",
        EventKind.INSTRUMENT_DAY_ENDED: "_day_ended",
        EventKind.CORPORATE_ACTION_APPLIED: "_action_applied",
        EventKind.ACCOUNT_BOOKED: "_booked",
        EventKind.TURNOVER_STATED: "_turnover_stated",
        EventKind.BALANCES_STATED: "_balances_stated",
        EventKind.ACCOUNTS_DEFINED: "_accounts_defined",
        EventKind.ACCOUNT_MOVED: "_account_moved",
        EventKind.KYC_FINDING_REPORTED: "_kyc_finding",
        EventKind.MARKET_MAKER_SET: "_maker_set",
        EventKind.SURVEILLANCE_NOTED: "_noted",
    }.items()
}
KINDS: Final = frozenset((*_HANDLERS, *displayed.HANDLERS))
"""The events that surveillance reads."""

if native.IS_COMPILED:
    _CLASSES = Memory, Instrument, Book, Activity, Placed, Fill, Pair, Washes, Trade, Purse, Bait
    native.core.learn_surveillance(
        {each.__name__: each for each in (*_CLASSES, array, Parameters, *map(type, Parameters()))},
        attribution=_attribution,
        take_trade=counterparties.take_trade,
        judge_pair=counterparties.judge_pair,
        take_match=counterparties.take_match,
        means={int(each): _MEANS.get(each) for each in CancelReason if each not in _DEPENDS},
        replace=facts.REPLACE,
        reduction=facts.REDUCTION,
        blank_activity=Activity("", "", 0),
        blank_pair=Pair(0, 0, (0, 0), Washes(0)),
    )
