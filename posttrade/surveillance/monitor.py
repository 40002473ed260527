"""Turns events into facts, asks the rules, and makes alerts of their findings. Pure.

The handlers read events by index, because they run for every order (docs/reference/event-types.md
has the fields). The alerts depend on the events alone, and not on how they are divided among calls.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from typing import Final

from matching.types import BUY, TimeInForce
from oms import events as e
from oms.attribution import attribution_of
from oms.events import BookingReason, CancelReason, Event, EventKind, Liquidity, TradingState
from oms.linked_orders import Link
from oms.terms import Instruction, as_terms
from posttrade.surveillance import facts
from posttrade.surveillance.alerts import JOINED, VERSION, Alert, Finding, Step, in_order, side_name
from posttrade.surveillance.facts import FILLS_KEPT, PULLED_KEPT, Activity, Fill, Instrument, Placed
from posttrade.surveillance.memory import NEVER, Limits, Memory
from posttrade.surveillance.notes import MANY_CLIENTS, Settings
from posttrade.surveillance.parameters import DAY_NS, MILLISECOND_NS, SECOND_NS
from posttrade.surveillance.rules import cash, false_orders, front_running, marking, pairs, stuffing

_BUY: Final = int(BUY)
_RESTING: Final = frozenset(map(int, (TimeInForce.DAY, TimeInForce.GTC, TimeInForce.GTD)))
_UNDISPLAYED: Final = int(Instruction.HIDDEN | Instruction.ALL_OR_NONE)
_ADDED: Final = int(Liquidity.ADDED)
_TAKING: Final = frozenset(map(int, (Liquidity.REMOVED, Liquidity.REMOVED_AT_MIDPOINT)))
_IN_AUCTION: Final = frozenset(
    map(int, (Liquidity.AUCTION, Liquidity.OPENING_AUCTION, Liquidity.CLOSING_AUCTION))
)
_MEANS: Final = {
    int(CancelReason.USER): facts.CANCEL,
    int(CancelReason.MASS_CANCEL): facts.MASS_CANCEL,
    int(CancelReason.SESSION_CLOSED): facts.DISCONNECT,
}
"""The cancellations that an owner can cause at will."""
_FOR_THE_FIRM: Final = ("principal", "proprietary")
_FOR_A_CLIENT: Final = ("agency", "individual", "agent_for_member", "riskless_principal")
_CLIENT_ID: Final = 3
"""A PartyRole(452)."""
_OUCH: Final = ord("O")
"""The start of a memo that has its capacity in the first four bytes, and differs after them."""
_DESKS_KEPT: Final = 64
_CASES_KEPT: Final = 4
_BAITS_KEPT: Final = 12
_BAITS_COUNT_NS: Final = 600 * SECOND_NS
_NO_PICTURE: Final = {"book_before": None, "book_after": None, "quotes": (), "trades": ()}


class Monitor:
    """`memory` is all of its state. `take` appends to `alerts`, and the number, time and fields of
    each SurveillanceNoted to `notes`. The caller empties both."""

    def __init__(self, memory: Memory | None = None, limits: Limits = Limits()) -> None:  # noqa: B008
        self.memory = memory or Memory()
        self.alerts: list[Alert] = []
        self.notes: list[tuple[int, int, str, str, str, str]] = []
        self._limits = limits
        self._handlers: dict[int, Callable[[int, Event], None]] = {
            kind: getattr(self, name) for kind, name in _HANDLERS.items()
        }
        self.use(self.memory.settings)

    def use(self, settings: Settings) -> None:
        """Judge the next events by these settings."""
        self.memory.settings = settings
        self._rules, self._parties = settings.parameters, settings.parties()
        self._burst_messages = self._rules.quote_stuffing.messages
        self._fleeting_ns = self._rules.quote_stuffing.fleeting_ms * MILLISECOND_NS
        self._block_shares = self._rules.front_running.block_shares

    def take(self, time_ns: int, events: Iterable[tuple[int, Event]]) -> None:
        """Take the numbered events of one log entry. Other kinds than KINDS are skipped."""
        memory, handlers = self.memory, self._handlers
        if time_ns > memory.time_ns:
            memory.time_ns = time_ns
            if time_ns > memory.due_ns:
                self._end_cases()
            if time_ns // SECOND_NS != memory.second:
                self._end_second()
        for event_seq, event in events:
            if (handler := handlers.get(event[0])) is not None:
                memory.event_seq = event_seq
                handler(event_seq, event)
                memory.uncut_events += 1
                if memory.uncut_events >= self._limits.events_per_cut:
                    memory.cut(self._limits)

    def pending(self) -> list[Alert]:
        """The alerts that follow if no event comes for a while. This changes nothing."""
        memory, found = self.memory, []
        for activity, cases in memory.cases.items():
            for case in sorted(cases, key=lambda each: each.due_ns):
                if not self._is_excused(case):
                    found.append((activity, false_orders.finding_of(case, self._rules)))
        quiet = dict(memory.quiet)
        return [
            self._alert_of(finding)
            for activity, finding in (*found, *self._bursts())
            if finding and self._ends_quiet(quiet, activity, finding)
        ]

    # ---- alerts ----

    def _raise(self, finding: Finding | None) -> bool:
        if finding is not None:
            self.alerts.append(self._alert_of(finding))
        return finding is not None

    def _raise_once(self, activity: Activity, finding: Finding | None) -> None:
        if finding and self._ends_quiet(self.memory.quiet, activity, finding):
            self._raise(finding)

    def _ends_quiet(
        self, quiet: dict[tuple[str, str, str], int], activity: Activity, finding: Finding
    ) -> bool:
        """A party that repeats a pattern many times a minute gets one alert a minute."""
        key = finding.rule, activity.party, activity.symbol
        time_ns = max(step.time_ns for step in finding.steps)
        if time_ns < quiet.get(key, 0):
            return False
        quiet.pop(key, None)
        quiet[key] = time_ns + getattr(self._rules, finding.rule).quiet_s * SECOND_NS
        return True

    def _alert_of(self, finding: Finding) -> Alert:
        rule, anchor, symbol, summary, metrics, steps, until = finding
        steps = in_order(steps)
        first, last = steps[0][:2], max(steps[-1][:2], until)
        details = {
            "version": VERSION,
            "parameters": self._rules.of(rule),
            "metrics": metrics,
            "evidence": [step._asdict() for step in steps],
            **(self._instrument(symbol).book.picture(first, last) if symbol else _NO_PICTURE),
        }
        accounts = sorted({step.account for step in steps if step.note != JOINED})
        head = f"{rule}-{anchor}", rule, last[0], first[1], last[1], symbol, accounts, summary
        return Alert(*head, details, self.memory.event_seq)

    # ---- time ----

    def _end_cases(self) -> None:
        memory = self.memory
        memory.due_ns = NEVER
        for activity, cases in list(memory.cases.items()):
            for case in sorted(cases, key=lambda each: each.due_ns):
                if case.due_ns >= memory.time_ns:
                    memory.due_ns = min(memory.due_ns, case.due_ns)
                    continue
                cases.remove(case)
                finding = false_orders.finding_of(case, self._rules)
                if finding:
                    case.leave_routine()
                if finding and self._is_excused(case):
                    memory.disconnects[activity] = case.pulled_ns
                else:
                    self._raise_once(activity, finding)
            if not cases:
                del memory.cases[activity]

    def _is_excused(self, case: false_orders.Case) -> bool:
        """One disconnect at such a moment is an accident. A second one within a day is not."""
        before_ns = self.memory.disconnects.get(case.activity, -DAY_NS)
        return case.is_by_disconnect and case.pulled_ns - before_ns not in range(1, DAY_NS)

    def _bursts(self) -> Iterator[tuple[Activity, Finding | None]]:
        for activity in self.memory.bursts:
            instrument = self._instrument(activity.symbol)
            yield activity, stuffing.finding_of(activity, instrument, self._rules.quote_stuffing)

    def _end_second(self) -> None:
        memory, rules = self.memory, self._rules
        stuffed = set()
        for activity, finding in self._bursts():
            if finding:
                self._raise_once(activity, finding)
                stuffed.add(activity.symbol)
        for instrument in memory.busy:
            stuffing.end_second(instrument, instrument.symbol in stuffed, rules.quote_stuffing)
            instrument.note_depth(memory.second)
        memory.bursts, memory.busy, memory.second = [], [], memory.time_ns // SECOND_NS
        longest_ms = max(
            rules.layering.cancel_ms, rules.layering.paired_cancel_ms, rules.spoofing.cancel_ms
        )
        kept_s = max(
            rules.layering.window_s + longest_ms // 1_000 + 1, rules.front_running.before_s
        )
        memory.drop_orders_before((memory.second - kept_s) * SECOND_NS)

    # ---- parties ----

    def _instrument(self, symbol: str) -> Instrument:
        instruments = self.memory.instruments
        if (instrument := instruments.get(symbol)) is None:
            instrument = instruments[symbol] = Instrument(symbol)
        return instrument

    def _activity(
        self, event_seq: int, instrument: Instrument, account: str, memo: bytes = b""
    ) -> Activity | None:
        """None for an order of an omnibus account that names no client."""
        party = self._parties.get(account, account)
        if party == MANY_CLIENTS:
            named = [each.id for each in attribution_of(memo).parties if each.role == _CLIENT_ID]
            if not named:
                return None
            party = f"{account} for {named[0][:64]}"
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
                self._start_day(instrument)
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
        instrument, memo = self._instrument(event[5]), event[16] if len(event) > 16 else b""
        activity = self._activity(event_seq, instrument, event[4], memo)
        self._count(event_seq, event, "placed", instrument, activity)
        capacity = _capacity_of(memo[:4] if memo[0] == _OUCH else memo) if memo else ""
        is_own = capacity in _FOR_THE_FIRM
        self.memory.incoming = event[3], activity, is_own
        if event[9] >= self._block_shares and capacity in _FOR_A_CLIENT:
            self._note_block(self._step(event_seq, event, "placed", "for a client"), instrument)
        if activity is not None and event[8] in _RESTING:
            shown = _displayed(event[12], *event[17:]) if len(event) > 17 else event[12]
            self._place(event_seq, event, instrument, activity, shown, is_own)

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
            self._note_layer(instrument, activity)

    def _note_layer(self, instrument: Instrument, activity: Activity) -> None:
        """The trade may come before the party has placed all its layers, so it is judged again.
        The party's next cancel ends the layers: later orders are new quotes."""
        fill, pull = activity.fills[-1], activity.pulled[-1].pull if activity.pulled else None
        if pull is not None and pull[0] > fill.event_seq:
            return
        if self.memory.time_ns - fill.time_ns > self._rules.layering.cancel_ms * MILLISECOND_NS:
            return
        if case := false_orders.case_of(activity, fill, instrument, self._rules):
            self._open(case)

    def _canceled(self, event_seq: int, event: Event) -> None:
        order, means = self.memory.orders.get(event[3]), _MEANS.get(event[18])
        if means == facts.CANCEL:
            self._count_change(event_seq, event, "canceled", order)
        if order is not None:
            if means is not None:
                self._pull(event_seq, order, 0, means)
            self.memory.drop_order(order)

    def _reduced(self, event_seq: int, event: Event) -> None:
        order = self.memory.orders.get(event[3])
        if event[0] == EventKind.ORDER_REDUCED and e.OrderReduced(*event).prevented:
            if order is not None:
                order.show_at_most(event[12])
            return
        self._count_change(event_seq, event, "canceled", order)
        if order is not None and event[12] < order.shown:
            self._pull(event_seq, order, event[12], facts.REDUCTION)

    def _replaced(self, event_seq: int, event: Event) -> None:
        memory, leaves = self.memory, event[12]
        order = memory.orders.get(event[3])
        activity = self._count_change(event_seq, event, "replaced", order)
        is_own = order is not None and order.is_own
        memory.incoming = event[3], activity, is_own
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
        order.pulled += order.shown - left
        activity.canceled[order.is_buy] += order.shown - left
        order.pull = event_seq, memory.time_ns, means
        order.show_at_most(left)
        if not left:
            activity.pulled.append(order)
            if len(activity.pulled) > PULLED_KEPT:
                del activity.pulled[0]
            if memory.time_ns - order.time_ns <= self._fleeting_ns:
                activity.fleeting += 2 if means == facts.CANCEL else 1
        if activity in memory.cases:
            for case in memory.cases[activity]:
                case.note_pull(memory.time_ns, self._rules.layering)
                memory.due_ns = min(memory.due_ns, case.due_ns)
        if order.improves and activity in memory.baits:
            self._judge_baits(activity)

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
            self._take_from_book(event_seq, event[15], quantity)

        if (order := memory.orders.get(order_id)) is not None:
            activity: Activity | None = order.activity
            is_own = order.is_own
            order.executed += quantity
            if event[12]:
                order.show_at_most(event[12])
            else:
                memory.drop_order(order)
                order.shown = 0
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
                self._judge_fill(instrument, activity, fill, first[2] if first else None)
            elif liquidity == Liquidity.CLOSING_AUCTION:
                activity.add_closing(
                    self._step(event_seq, event, "executed", "closing auction"), quantity, price
                )
        if first is None:
            memory.first_side = event, activity, order
            return
        instrument.book.note_trade(event_seq, memory.time_ns, price, quantity)
        instrument.last_price = price
        instrument.volume += quantity
        if liquidity not in _IN_AUCTION:
            instrument.continuous_volume += quantity
        if activity is not None and first[1] is not None:
            sides = (event, activity), (first[0], first[1])
            self._pair(event_seq, instrument, *(sides if is_buy else sides[::-1]))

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
        if is_taker := event[19] in _TAKING:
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

    def _judge_fill(
        self, instrument: Instrument, activity: Activity, fill: Fill, against: Placed | None
    ) -> None:
        memory = self.memory
        if activity.shown[not fill.is_buy] or (fill.is_taker and activity.pulled):
            if case := false_orders.case_of(activity, fill, instrument, self._rules):
                self._open(case)
            if fill.is_taker and against is not None and against.activity is not activity:
                self._note_bait(activity, fill, against)
        if fill.is_own and fill.account not in memory.makers:
            self._note_own_fill(activity, fill)

    def _open(self, case: false_orders.Case) -> None:
        """A later execution against the same orders takes the place of the earlier case."""
        memory = self.memory
        others = (
            each
            for each in memory.cases.get(case.activity, ())
            if each.pulled_ns or each.fills[0].is_buy != case.fills[0].is_buy
        )
        kept = [each for each in others if each.fills[0] is not case.fills[0]]
        memory.cases[case.activity] = [*kept[: _CASES_KEPT - 1], case]
        memory.due_ns = min(memory.due_ns, case.due_ns)

    def _note_bait(self, activity: Activity, fill: Fill, against: Placed) -> None:
        baits = self.memory.baits.get(activity, [])
        if not (baits and baits[-1].fill is fill):
            bait = false_orders.bait_of(activity, fill, against, self._rules)
            if bait is None or any(each.order is bait.order for each in baits):
                return
            self.memory.baits[activity] = [*baits[1 - _BAITS_KEPT :], bait]
        self._judge_baits(activity)

    def _judge_baits(self, activity: Activity) -> None:
        memory, rules = self.memory, self._rules
        open_ns = memory.time_ns - rules.spoofing.bait_ms * MILLISECOND_NS
        recent = [
            b for b in memory.baits[activity] if b.fill.time_ns >= memory.time_ns - _BAITS_COUNT_NS
        ]
        worked = [bait for bait in recent if bait.has_worked(rules)]
        left = [bait for bait in recent if bait in worked or bait.fill.time_ns >= open_ns]
        if len(worked) >= rules.spoofing.baits:
            self._raise_once(activity, false_orders.finding_of_baits(activity, worked))
            left = []
        if left:
            memory.baits[activity] = left
        else:
            del memory.baits[activity]

    def _note_own_fill(self, activity: Activity, fill: Fill) -> None:
        memory, rule = self.memory, self._rules.front_running
        key = memory.firms.get(fill.account, fill.account), activity.symbol
        desks = memory.desks[key] = memory.desks.pop(key, {})
        desks[activity.party] = desks.pop(activity.party, None)
        if len(desks) > _DESKS_KEPT:
            del desks[next(iter(desks))]
        if (lead := memory.leads.get(activity)) is not None:
            is_over = fill.time_ns > lead.block.time_ns + rule.after_s * SECOND_NS
            if is_over or self._raise(front_running.finding_of(activity, lead, rule)):
                del memory.leads[activity]

    def _note_block(self, block: Step, instrument: Instrument) -> None:
        memory = self.memory
        key = memory.firms.get(block.account, block.account), instrument.symbol
        for party in memory.desks.get(key, ()):
            activity = instrument.activities.get(party)
            if activity and (
                lead := front_running.lead_of(
                    activity, instrument, block, self._rules.front_running
                )
            ):
                memory.leads[activity] = lead

    def _pair(
        self,
        event_seq: int,
        instrument: Instrument,
        buy: tuple[Event, Activity],
        sale: tuple[Event, Activity],
    ) -> None:
        memory, rules, symbol = self.memory, self._rules, instrument.symbol
        (bought, buyer), (sold, seller), now_ns = buy, sale, memory.time_ns
        first_buys, quantity = buyer.party <= seller.party, bought[16]
        one, other = (buyer, seller) if first_buys else (seller, buyer)
        key = symbol, one.party, other.party
        pair = memory.pairs.get(key)
        if (
            pair is None
            or now_ns - pair.since_ns > rules.one_sided_losses.days * DAY_NS
            or max(one.since_seq, other.since_seq) > pair.since_seq
        ):
            before = one.traded - quantity, other.traded - quantity
            today = pair.today if pair else pairs.Washes(instrument.day_start_ns)
            pair = memory.pairs[key] = pairs.Pair(event_seq, now_ns, before, today)
        if pair.today.day_start_ns != instrument.day_start_ns:
            pair.today = pairs.Washes(instrument.day_start_ns)
        trade = pairs.Trade(
            event_seq,
            now_ns,
            first_buys,
            quantity,
            bought[17],
            bought[4],
            bought[3],
            sold[4],
            sold[3],
        )
        if pair.take(trade, one is other, rules.wash_trades):
            self._judge_washes(key, pair, max(instrument.volume, instrument.previous_volume))
        if pair.turns and not {bought[4], sold[4]} & memory.makers:
            traded = one.traded, other.traded
            if self._raise(pairs.one_sided_losses(pair, symbol, traded, rules.one_sided_losses)):
                memory.pairs[key] = pairs.Pair(event_seq, now_ns, traded, pair.today)

    def _judge_washes(self, key: tuple[str, str, str], pair: pairs.Pair, volume: int) -> None:
        symbol, one, other = key
        if self._raise(
            pairs.wash_trades(pair.today, symbol, one == other, volume, self._rules.wash_trades)
        ):
            pair.today.is_reported = True
        elif not pair.today.is_reported and pair.today.count >= self._rules.wash_trades.trades:
            self.memory.washing[key] = None

    def _busted(self, event_seq: int, event: Event) -> None:
        """A bust changes the position. The conduct that led to the trade still counts."""
        positions, bought = self._instrument(event[5]).positions, event[6] == _BUY
        positions[event[4]] = positions.get(event[4], 0) - (event[16] if bought else -event[16])

    # ---- the displayed book ----

    def _book_added(self, event_seq: int, event: Event) -> None:
        memory = self.memory
        if (book := memory.books.get(event[2])) is not None and event[6]:
            key = event[6] if event[4] == _BUY else -event[6]
            memory.displayed[event[3]] = book, key, event[5]
            book.change(event_seq, memory.time_ns, key, event[5])

    def _book_deleted(self, event_seq: int, event: Event) -> None:
        if (found := self.memory.displayed.pop(event[3], None)) is not None:
            found[0].change(event_seq, self.memory.time_ns, found[1], -found[2])

    def _book_reduced(self, event_seq: int, event: Event) -> None:
        self._take_from_book(event_seq, event[3], event[4])

    def _book_replaced(self, event_seq: int, event: Event) -> None:
        memory = self.memory
        if (found := memory.displayed.pop(event[3], None)) is not None:
            book, key, shares = found
            book.change(event_seq, memory.time_ns, key, -shares)
            key = event[6] if key > 0 else -event[6]
            memory.displayed[event[4]] = book, key, event[5]
            book.change(event_seq, memory.time_ns, key, event[5])

    def _take_from_book(self, event_seq: int, number: int, quantity: int) -> None:
        displayed = self.memory.displayed
        if (found := displayed.get(number)) is not None:
            book, key, shares = found
            book.change(event_seq, self.memory.time_ns, key, -min(quantity, shares))
            if quantity < shares:
                displayed[number] = book, key, shares - quantity
            else:
                del displayed[number]

    # ---- days and instruments ----

    def _instrument_added(self, event_seq: int, event: Event) -> None:
        self.memory.books[event[3]] = self._instrument(event[2]).book

    def _state_changed(self, event_seq: int, event: Event) -> None:
        instrument, is_trading = self._instrument(event[2]), event[4] == TradingState.TRADING
        if instrument.is_trading and not is_trading:
            instrument.stopped_ns = self.memory.time_ns
        instrument.is_trading = is_trading

    def _day_ended(self, event_seq: int, event: Event) -> None:
        memory, ended = self.memory, e.InstrumentDayEnded(*event[:11])
        instrument, rule = self._instrument(ended.symbol), self._rules.marking_the_close
        for activity in instrument.activities.values():
            if activity.fills and ended.last_price:
                position = sum(
                    instrument.positions.get(each, 0) for each in self._accounts_of(activity)
                )
                if finding := marking.finding_of(
                    activity, instrument, position, ended.last_price, rule
                ):
                    self._raise(finding._replace(until=(event_seq, memory.time_ns)))
        self._start_day(instrument)
        instrument.day_start_ns = 0  # the next message starts the day

    def _accounts_of(self, activity: Activity) -> list[str]:
        """The position of one client of an omnibus account is unknown."""
        party = activity.party
        return (
            [name for name, of in self._parties.items() if of == party] if " " in party else [party]
        )

    def _start_day(self, instrument: Instrument) -> None:
        """Now the volume of the day that ends is known, which decides about its wash trades."""
        memory = self.memory
        for key in [key for key in memory.washing if key[0] == instrument.symbol]:
            pair = memory.pairs.get(key)
            if pair is not None and pair.today.day_start_ns == instrument.day_start_ns:
                self._judge_washes(key, pair, instrument.volume)
            del memory.washing[key]
        stuffing.end_day(instrument, self._rules.quote_stuffing)
        instrument.previous_volume = instrument.volume or instrument.previous_volume
        instrument.day_start_ns, instrument.volume = memory.time_ns, 0
        for activity in instrument.activities.values():
            activity.closing, activity.canceled = None, [0, 0]
            activity.made = activity.taken = 0
            activity.fills, activity.pulled = [], []

    def _action_applied(self, event_seq: int, event: Event) -> None:
        """Prices and shares from before a corporate action cannot be compared with later ones."""
        memory, instrument = self.memory, self._instrument(event[2])
        for key in [key for key in memory.pairs if key[0] == instrument.symbol]:
            del memory.pairs[key]
        for activity in instrument.activities.values():
            activity.fills = []
            memory.leads.pop(activity, None)
        instrument.last_price, instrument.depths = 0, []

    # ---- accounts ----

    def _booked(self, event_seq: int, event: Event) -> None:
        memory, booked = self.memory, e.AccountBooked(*event[:13])
        if booked.symbol:
            self._instrument(booked.symbol).positions[booked.account] = booked.position
        party = self._parties.get(booked.account, booked.account)
        if booked.reason == BookingReason.REVERSAL and party in memory.purses:
            memory.purses[party].reverse(booked.reference)
        if party == MANY_CLIENTS or booked.reason not in (
            BookingReason.DEPOSIT,
            BookingReason.WITHDRAWAL,
        ):
            return
        purse = memory.purses.setdefault(party, cash.Purse())
        purse.last_ns, what = memory.time_ns, "deposit" if booked.amount > 0 else "withdrawal"
        step = Step(event_seq, memory.time_ns, what, booked.account, amount=abs(booked.amount))
        move = cash.Move(step, booked.number, purse.traded)
        self._raise(cash.structuring(purse, move, self._rules.structuring))
        self._raise(cash.pass_through(purse, move, self._rules.pass_through))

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
def _capacity_of(memo: bytes) -> str:
    return attribution_of(memo).capacity


def _displayed(leaves: int, fields: tuple[int, ...] | None, link: Event = ()) -> int:
    """Only shares that others see can mislead them."""
    if not fields:
        return leaves
    if link and Link(*link).is_held:
        return 0
    terms = as_terms(fields)
    if terms.instructions & _UNDISPLAYED or terms.min_qty or terms.stop_price or terms.trail_amount:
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
        EventKind.BOOK_ADDED: "_book_added",
        EventKind.BOOK_DELETED: "_book_deleted",
        EventKind.BOOK_REDUCED: "_book_reduced",
        EventKind.BOOK_EXECUTED: "_book_reduced",
        EventKind.BOOK_REPLACED: "_book_replaced",
        EventKind.INSTRUMENT_ADDED: "_instrument_added",
        EventKind.TRADING_ACTION: "_state_changed",
        EventKind.INSTRUMENT_DAY_ENDED: "_day_ended",
        EventKind.CORPORATE_ACTION_APPLIED: "_action_applied",
        EventKind.ACCOUNT_BOOKED: "_booked",
        EventKind.BALANCES_STATED: "_balances_stated",
        EventKind.ACCOUNTS_DEFINED: "_accounts_defined",
        EventKind.ACCOUNT_MOVED: "_account_moved",
        EventKind.MARKET_MAKER_SET: "_maker_set",
        EventKind.SURVEILLANCE_NOTED: "_noted",
    }.items()
}
KINDS: Final = frozenset(_HANDLERS)
"""The events that surveillance reads."""
