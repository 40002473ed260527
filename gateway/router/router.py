"""The router without its sockets: events of the cluster and messages of venues in, commands and
messages out."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server import bugs
from replicated_exchange.gateway.fix.session_layer.no_store import NoStore
from replicated_exchange.gateway.fix.session_layer.session import SessionState
from replicated_exchange.gateway.router.children import Child, Counters, VenueChildren
from replicated_exchange.gateway.router.initiator import INTERNAL_ERROR, Initiator
from replicated_exchange.gateway.router.prices import VenuePrices
from replicated_exchange.gateway.router.settings import RouterSettings, VenueSettings
from replicated_exchange.gateway.router.subscriptions import ALL
from replicated_exchange.matching.types import Side
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import Command, CommandKind, FullReportVenue
from replicated_exchange.oms.events import (
    ChildEnded,
    ChildRecalled,
    Event,
    OrderRouted,
    VenueReportRefused,
)
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.events.table import decode
from replicated_exchange.protocols.fix import FixMessage

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

REPORT_EVERY_NS: Final = 500 * 10**6
"""Four signs of life fit into the time after which the state machine drops a venue's prices."""
SILENT_NS: Final = 1_500 * 10**6
_OF_THE_CHILD: Final = ("8", "11", "13", "18", "22", "23", "24", "26", "27")
"""OrdRejReason(103): its age, terms, size or tick, or a short sale. Other children would pass."""
_OF_THE_INSTRUMENT: Final = ("1", "2", "4", "16", "19")
"""Unknown, closed, too late, outside the band, or without a reference price."""

logger = system.logger(__name__)


class Venue:
    """The sessions at one venue. `for_prices` is `for_orders` if the venue has only one."""

    def __init__(
        self,
        own: VenueSettings,
        settings: RouterSettings,
        submit: Callable[[Command], int],
        counters: Counters,
    ) -> None:
        self.settings, self._submit = own, submit
        self.children = VenueChildren(own, settings.data_dir, submit, counters, settings.answer_ms)
        self.for_orders = self.for_prices = self.children.initiator
        self._unstored = NoStore()
        if own.market_data_address is not None:
            comp_id = own.market_data_sender_comp_id or own.sender_comp_id
            self.for_prices = Initiator(own, comp_id, self._unstored)
        self.prices = VenuePrices(self.for_prices, settings.symbols[own.name])
        self.for_prices.applications.append(self.prices)
        self.is_up = True  # as last reported; the prices of an earlier router are void
        self._reported_ns = self._report_number = 0
        self._taken: set[str] = set()
        """Instruments in which the state machine has taken shares off the venue's prices."""

    def log_on(self, initiator: Initiator, now_ns: int) -> None:
        if initiator is self.for_orders:
            self.children.log_on(now_ns)
        else:
            self._unstored.next_out = 1
            self._unstored.unwritten.clear()
            initiator.log_on(now_ns)

    def data_to_send(self, initiator: Initiator, now_ns: int) -> bytes:
        """The next bytes of a connection. All that they contain is on the disk."""
        self.children.store.flush()
        data = initiator.data_to_send(now_ns)
        # Messages behind a Logon stay in the store until the venue has answered it.
        if initiator is not self.for_orders and initiator.session.state is not SessionState.OPENING:
            self._unstored.unwritten.clear()
        return data

    @contextmanager
    def containing(self, now_ns: int) -> Iterator[None]:
        """A bug ends the sessions at this venue alone. Its prices are then withdrawn, and the
        router asks about the open children after the next Logon."""
        try:
            yield
        except Exception as error:
            bugs.contain(error, f"the sessions at {self.settings.name} end")
            for each in self.for_orders, self.for_prices:
                if each.is_active:
                    each.end(INTERNAL_ERROR, now_ns)

    def on_event(self, event: wire.EventRecord, time_ns: int, now_ns: int) -> None:
        if isinstance(event, OrderRouted):
            asked = event.symbol, event.side, event.quantity, event.price
            shown = self.prices.shares_at(event.symbol, event.side, event.price)
            self.children.routed(Child(event.child_id, *asked, time_ns, shown=shown), now_ns)
            self._taken.add(event.symbol)
        elif isinstance(event, ChildRecalled):
            self.children.recalled(event.child_id, now_ns)
        elif isinstance(event, ChildEnded) and (child := self.children.ended(event.child_id)):
            self._taken.add(child.symbol)
        elif isinstance(event, VenueReportRefused):
            what = f"{event.venue} about child {event.child_id}"
            logger.error("the report of %s is refused: %s", what, event.problem)

    def on_time(self, now_ns: int) -> None:
        self.children.on_time(now_ns)
        if self.for_prices is not self.for_orders:
            self.for_prices.on_time(now_ns)
        self.prices.on_time(now_ns)

    def report(self, answered: int, now_ns: int) -> None:
        """Submit prices, and the venue's reports. The end of a child follows the present prices of
        its instrument, also while other prices are under way."""
        while self.children.unfilled:
            self._note_unfilled(*self.children.unfilled.pop(), now_ns)
        self._report_prices(answered, now_ns)
        ready = list(self.children.ready_reports(self.prices, now_ns))
        if self.is_up:
            for symbol in dict.fromkeys(each.ended.symbol for each in ready if each.ended):
                self._submit_prices((symbol,))
        self.children.submit_reports(len(ready))

    def _note_unfilled(self, child: Child, end: FixMessage, now_ns: int) -> None:
        """Judge the venue's prices by the message that has ended a child with shares left."""
        is_status = end.get(150) == "I" or end.get(20) == "3"
        if end.msg_type == "8" and end.get(39) != "8":
            self.prices.child_failed(child.symbol, child.side, child.price, now_ns)
        elif not (is_status or end.get(103) in _OF_THE_CHILD or child.side == Side.SELL_SHORT):
            self.prices.pause(child.symbol if end.get(103) in _OF_THE_INSTRUMENT else ALL, now_ns)

    def _report_prices(self, answered: int, now_ns: int) -> None:
        """Submit the changed prices, or a sign of life. One report is under way at a time, so a
        slow cluster gets fewer prices instead of older ones."""
        sessions = self.for_orders, self.for_prices
        is_up = all(each.is_active and now_ns - each.heard_ns < SILENT_NS for each in sessions)
        is_due = now_ns - self._reported_ns >= REPORT_EVERY_NS
        has_news = is_up != self.is_up or (is_up and (is_due or self.prices.changed))
        if answered < self._report_number or not has_news:
            return
        if is_up and not self.is_up:
            self.prices.report_again()
        if is_due:  # not sooner: the venue's prices may not show the children yet
            self.prices.changed |= dict.fromkeys(sorted(self._taken))
            self._taken, self._reported_ns = set(), now_ns
        self.is_up = is_up
        self._report_number = self._submit_prices(self.prices.next_changed() if is_up else ())

    def _submit_prices(self, symbols: Sequence[str]) -> int:
        quotes, depth = self.prices.take(symbols)
        command = FullReportVenue(
            int(CommandKind.REPORT_VENUE),
            OF_THE_ROUTER,
            venue=self.settings.name,
            is_up=self.is_up,
            latency_us=self.for_orders.latency_ns // 1000,
            quotes=quotes,
            depth=depth,
        )
        return self._submit(wire.trimmed(command))


class Router:
    """The owner calls `report`, awaits the answers, reads the open children and calls `start`.
    Only then may it connect to the venues."""

    def __init__(self, settings: RouterSettings, submit: Callable[[Command], int]) -> None:
        self.counters, self._submit = Counters(), submit
        self.venues = {
            each.name: Venue(each, settings, submit, self.counters) for each in settings.venues
        }
        self._answered = 0
        self._new: set[int] | None = set()
        """Until the start: the children of which events have told."""

    def start(self, exchange_id: str, rows: Iterable[answers.Child]) -> None:
        """`rows` are those of oms.operators.routing.children_page."""
        found: dict[str, list[Child]] = {name: [] for name in self.venues}
        for row in rows:
            if row["venue"] in found and row["child_id"] not in (self._new or ()):
                child = Child(
                    row["child_id"],
                    row["symbol"],
                    row["side"],
                    row["quantity"],
                    row["price"],
                    row["routed_ns"],
                    row["is_recalled"],
                )
                found[row["venue"]].append(child)
        self._new = None
        for name, venue in self.venues.items():
            venue.children.start(exchange_id, found[name])

    def report_depth(self) -> None:
        """The active rules know several levels of a venue."""
        for venue in self.venues.values():
            venue.prices.report_depth()

    def on_events(self, events: Iterable[Event], answered: int, time_ns: int, now_ns: int) -> None:
        self._answered = answered
        for event in map(decode, events):
            if self._new is not None and isinstance(event, OrderRouted | ChildEnded):
                self._new.add(event.child_id)
            if (venue := self.venues.get(getattr(event, "venue", ""))) is not None:
                with venue.containing(now_ns):
                    venue.on_event(event, time_ns, now_ns)
        for venue in self.venues.values():
            venue.children.answered(answered)

    def report(self, now_ns: int) -> None:
        for venue in self.venues.values():
            with venue.containing(now_ns):
                venue.report(self._answered, now_ns)

    def on_time(self, now_ns: int) -> None:
        for venue in self.venues.values():
            with venue.containing(now_ns):
                venue.on_time(now_ns)
