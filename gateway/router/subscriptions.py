"""The router's requests for the prices of one venue. They adapt to what the venue supports, and
are repeated at a bounded rate."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Final, NamedTuple

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.router.initiator import Initiator
from replicated_exchange.gateway.router.venue_book import BID, OFFER
from replicated_exchange.oms.commands import VENUE_LEVELS
from replicated_exchange.protocols.fix import FixMessage
from replicated_exchange.protocols.fix_validation import printable

ALL: Final = "*"
REPEAT_NS: Final = 10**9
"""The least time between two snapshots of an instrument."""
RETRY_NS: Final = 60 * 10**9
"""A refused subscription is tried again after this time."""
REQUESTS_PER_S: Final = 50
FAULTS_TOLERATED: Final = 3
"""After so many snapshots for entries that were not understood, each within RETRY_NS of the one
before, the router prefers full refreshes."""

_SNAPSHOT, _SUBSCRIBE, _UNSUBSCRIBE = 0, 1, 2  # SubscriptionRequestType(263)
_DUPLICATE_ID, _BAD_DEPTH, _BAD_UPDATE_TYPE = "1", "5", "6"  # MDReqRejReason(281)

logger = system.logger(__name__)


class _Form(NamedTuple):
    depth: int  # MarketDepth(264); 0 for all levels
    is_incremental: bool


_FORMS: Final = tuple(
    _Form(depth, kind) for depth in (VENUE_LEVELS, 0, 1) for kind in (True, False)
)
"""In the order of preference."""


@dataclass(slots=True, eq=False)
class _Subscription:
    symbol: str
    request_id: str
    forms: list[_Form] = field(default_factory=lambda: list(_FORMS))
    """Those that the venue has not refused. The first is the next to be asked for."""
    active: _Form | None = None
    faults: int = 0
    fault_ns: int = 0


class Subscriptions:
    """A snapshot is fetched by subscribing again, because only that fixes its place among the
    updates. A subscription to all instruments is too large for that."""

    def __init__(self, initiator: Initiator, symbols: Sequence[str]) -> None:
        self._initiator, self._symbols = initiator, symbols
        self._by_symbol: dict[str, _Subscription] = {}
        self._due_ns: dict[str, int] = {}
        """By symbol: when its next request may be sent."""
        self._asked_ns: dict[str, int] = {}
        self._second = self._sent = 0

    def start(self, now_ns: int) -> None:
        """Subscribe to each instrument on its own, so that an unknown one harms no other."""
        self._by_symbol = {each: _Subscription(each, f"P{each}") for each in self._symbols}
        self._due_ns.clear()
        for symbol, subscription in self._by_symbol.items():
            self._subscribe(subscription, now_ns)
            self._initiator.send("e", ((324, f"S{symbol}"), (55, symbol), (263, 1)), now_ns)

    def symbol_of(self, message: FixMessage) -> str:
        """The symbol of the request that a message answers, or ""."""
        symbol = (request_id := _request_id(message))[1:].partition(":")[0]
        return symbol if symbol in self._by_symbol or request_id[:1] == "R" else ""

    def is_replaced(self, message: FixMessage) -> bool:
        """Whether a message belongs to a subscription that now has another ID."""
        known, request_id = self._by_symbol.get(self.symbol_of(message)), _request_id(message)
        return known is not None and request_id[:1] == "P" and request_id != known.request_id

    def depth(self, symbol: str) -> int:
        subscription = self._covering(symbol)
        return subscription.active.depth if subscription and subscription.active else VENUE_LEVELS

    def _covering(self, symbol: str) -> _Subscription | None:
        return self._by_symbol.get(symbol) or self._by_symbol.get(ALL)

    def want_snapshot(self, symbol: str, earliest_ns: int) -> None:
        asked_ns = self._asked_ns.get(symbol)
        due_ns = earliest_ns if asked_ns is None else max(earliest_ns, asked_ns + REPEAT_NS)
        self._due_ns[symbol] = min(due_ns, self._due_ns.get(symbol, due_ns))

    def got_snapshot(self, symbol: str) -> None:
        """The prices of an instrument are right. Only a change of its subscription stays due."""
        subscription = self._by_symbol.get(symbol)
        if subscription is None or subscription.active == subscription.forms[0]:
            self._due_ns.pop(symbol, None)

    def note_fault(self, symbol: str, now_ns: int) -> None:
        """A message about an instrument was not understood."""
        self.want_snapshot(symbol, now_ns)
        if (subscription := self._covering(symbol)) is None:
            return
        is_recent = now_ns - subscription.fault_ns < RETRY_NS
        subscription.faults, subscription.fault_ns = is_recent * subscription.faults + 1, now_ns
        if subscription.faults == FAULTS_TOLERATED:
            subscription.forms.sort(key=lambda form: form.is_incremental)
            self.want_snapshot(subscription.symbol, now_ns)

    def refused(self, message: FixMessage, now_ns: int) -> str:
        """Take a MarketDataRequestReject(Y) or a BusinessMessageReject(j). Return the symbol whose
        subscription it ends, or ""."""
        subscription = self._by_symbol.get(self.symbol_of(message))
        is_current = subscription and subscription.request_id == _request_id(message)
        if not (subscription and is_current and (form := subscription.active)):
            return ""
        symbol, reason, subscription.active = subscription.symbol, message.get(281), None
        forms = subscription.forms
        if reason == _BAD_DEPTH:
            forms = [each for each in forms if each.depth != form.depth]
        elif reason == _BAD_UPDATE_TYPE:
            forms = [each for each in forms if each.is_incremental != form.is_incremental]
        elif reason == _DUPLICATE_ID:
            subscription.request_id = f"P{symbol}:{now_ns // 10**6:x}"
        else:
            forms = [each for each in forms if each != form and reason is None]
        subscription.forms = forms or list(_FORMS)
        pause_ns = REPEAT_NS * (reason == _DUPLICATE_ID) if forms else RETRY_NS
        self._due_ns[symbol] = now_ns + pause_ns
        if not forms:
            why = printable(message.get(58) or f"MDReqRejReason(281) is {reason}")
            logger.warning("%s gets no prices for %s: %s", self._initiator.name, symbol, why)
        return symbol

    def send_due(self, now_ns: int) -> list[str]:
        """Send the requests that are due, and return their symbols."""
        if self._second != (second := now_ns // 10**9):
            self._second, self._sent = second, 0
        due = (symbol for symbol, due_ns in self._due_ns.items() if due_ns <= now_ns)
        symbols = list(islice(due, REQUESTS_PER_S - self._sent))
        self._sent += len(symbols)
        for symbol in symbols:
            del self._due_ns[symbol]
            self._asked_ns[symbol] = now_ns
            if subscription := self._by_symbol.get(symbol):
                self._subscribe(subscription, now_ns)
            else:
                self._send(
                    f"R{symbol}", _SNAPSHOT, _Form(self.depth(symbol), False), symbol, now_ns
                )
        return symbols

    def _subscribe(self, subscription: _Subscription, now_ns: int) -> None:
        request_id, symbol = subscription.request_id, subscription.symbol
        if subscription.active:
            self._send(request_id, _UNSUBSCRIBE, subscription.active, symbol, now_ns)
        subscription.active = subscription.forms[0]
        self._send(request_id, _SUBSCRIBE, subscription.active, symbol, now_ns)

    def _send(self, request_id: str, kind: int, form: _Form, symbol: str, now_ns: int) -> None:
        updates = [(265, int(form.is_incremental))] if kind != _SNAPSHOT else []
        head = (262, request_id), (263, kind), (264, form.depth), *updates
        wanted = (267, 2), (269, BID), (269, OFFER), (146, 1), (55, symbol)
        self._initiator.send("V", (*head, *wanted), now_ns)


def _request_id(message: FixMessage) -> str:
    """A letter and the symbol: P for prices, R for one snapshot, S for the status."""
    return message.get(262) or message.get(324) or message.get(379) or ""
