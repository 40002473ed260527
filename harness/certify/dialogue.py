"""The steps of which checks consist: give the client an instruction, and wait for a message.

An instruction goes to the terminal for a person, and to the client as a News(B) for a program.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.fix.session_layer.session import (
    CANCEL,
    HEARTBEAT,
    LOGON,
    LOGOUT,
    REJECT,
    TEST_REQUEST,
)
from replicated_exchange.harness.certify.result import CheckFailed, NotJudged
from replicated_exchange.harness.certify.stage import Stage
from replicated_exchange.harness.certify.transcript import Seen, Transcript
from replicated_exchange.oms.faults import Fault, FaultName
from replicated_exchange.oms.price import format_price
from replicated_exchange.protocols.fix import parse_fix_price

ORDER: Final = "D"
REPORT: Final = "8"
MESSAGES_MAX: Final = 1_000
"""Of one check."""

_NEWS: Final = "B"
_REJECTS: Final = (REJECT, "j")
_REJECTED: Final = "8"
_LIMIT: Final = "2"
_SIDES: Final = {"buy": ("1",), "sell": ("2", "5", "6")}
_RESTING: Final = ("", "0", "1")
"""TimeInForce(59): day, or good till cancel."""
_REACTION_S: Final = 30
_EXCHANGE_S: Final = 30
_POLL_S: Final = 0.02
_QUIET_S: Final = 2.0
"""A longer wait is announced."""

Match = Callable[[Seen], object]


class Misunderstood(NotJudged):
    """The client has sent another request than it was asked for, as after a typing error."""


class Interrupted(Exception):
    """The user has asked the certification to stop."""


@dataclass
class Run:
    """What the checks of one certification share. `tell` gets each line of the progress."""

    stage: Stage
    transcript: Transcript
    tell: Callable[[str], None]
    timeout_s: int
    is_kill_manual: bool
    leftovers: list[str] = field(default_factory=list)
    is_stopping: bool = False

    def until[T](self, found: Callable[[], T], what: str, timeout_s: float) -> T:
        """Poll for a true value, and return a false one after the time. Raises Interrupted."""
        started_s, is_announced = system.monotonic(), False
        while True:
            if self.is_stopping:
                raise Interrupted
            waited_s = system.monotonic() - started_s
            if (value := found()) or waited_s >= timeout_s:
                return value
            if waited_s >= _QUIET_S and not is_announced:
                self.tell(f"  waiting up to {timeout_s:,.0f} s for {what}")
                is_announced = True
            system.sleep(_POLL_S)


class Order(NamedTuple):
    cl_ord_id: str
    quantity: int
    seq: int
    time_ns: int


class Dialogue:
    """One attempt at a check. It reads the session's messages once, in their order. The methods
    raise CheckFailed, NotJudged, Interrupted and the errors of a Stage."""

    def __init__(self, run: Run) -> None:
        self.run = run
        self.may_reconnect = False
        """Whether the check expects the connection to end."""
        self.reaction_s = min(run.timeout_s, _REACTION_S)
        """The time for that which an engine does without its user."""
        self._instrument = run.stage.instrument
        self._lots = 100 if self._instrument.lot_size == 1 else 10
        self.quantity = self._lots * self._instrument.lot_size
        """Of the order with which a check starts."""
        self._next = len(run.transcript.messages)
        self._news_seqs: set[int] = set()
        self._order_ids: set[str] = set()
        self.forbids_other_orders = False
        """Whether an order that was not asked for fails the check."""

    def provoke(self, name: FaultName, variant: str = "", **terms: Any) -> None:
        self.run.stage.provoke(Fault(name, variant, **terms))

    # ---- waiting ----

    def from_client(self, what: str, match: Match, timeout_s: float = 0) -> Seen:
        """The next such message, which the engine must cause by itself."""
        return self._expect(what, match, timeout_s or self.reaction_s, CheckFailed)

    def from_exchange(self, what: str, match: Match) -> Seen:
        """The next such message, whose absence is not the engine's fault."""
        return self._expect(what, match, _EXCHANGE_S, NotJudged)

    def _expect(self, what: str, match: Match, timeout_s: float, blame: type[Exception]) -> Seen:
        if seen := self.run.until(lambda: self._read_until(match), what, timeout_s):
            return seen
        if not (self.may_reconnect or self.run.stage.is_logged_on()):
            raise CheckFailed(f"the connection ended before {what}")
        raise blame(f"waited {timeout_s:,.0f} s in vain for {what}")

    def _read_until(self, match: Match) -> Seen | None:
        transcript = self.run.transcript
        transcript.read()
        if len(transcript.entries) > MESSAGES_MAX:
            raise NotJudged(f"the session had over {MESSAGES_MAX:,} messages: stop its other work")
        while self._next < len(transcript.messages):
            seen = transcript.messages[self._next]
            self._next += 1
            if match(seen):
                return seen
            self._check_harmless(seen)
        return None

    def _check_harmless(self, seen: Seen) -> None:
        """Apply the rules that hold in every check."""
        text = f": {seen.text(58)}" if seen.text(58) else ""
        if seen.is_out(*_REJECTS):
            raise CheckFailed(f"the exchange rejected the client's message {seen.text(45)}{text}")
        # A blotter need not know News.
        if seen.is_in(*_REJECTS) and seen.number(45) not in self._news_seqs:
            if seen.text(372) != _NEWS:
                raise CheckFailed(f"the client rejected message {seen.text(45)}{text}")
        elif seen.message.msg_type in (LOGON, LOGOUT) and not self.may_reconnect:
            who = "client" if seen.is_from_client else "exchange"
            what = "on again" if seen.message.msg_type == LOGON else "out"
            raise CheckFailed(f"the session did not continue, and the {who} logged {what}{text}")
        elif seen.is_in(ORDER) and self.forbids_other_orders and not self._is_copy(seen):
            raise CheckFailed(f"the client sent a second order, {seen.text(11)}")

    def _is_copy(self, order: Seen) -> bool:
        return order.text(11) in self._order_ids and (order.is_poss_dup or order.text(97) == "Y")

    def test_request(self) -> str:
        """Let the engine show that it has processed all messages. Returns the TestReqID(112)."""
        self.provoke(FaultName.TEST_REQUEST)
        name = self.from_exchange("the TestRequest", lambda one: one.is_out(TEST_REQUEST)).text(112)
        self.from_client(
            f"a Heartbeat with TestReqID(112)={name}",
            lambda one: one.is_in(HEARTBEAT) and one.text(112) == name,
        )
        return name

    # ---- instructions ----

    def _instruct(self, words: str, sentence: str) -> None:
        headline = f"certify {words}"
        self.run.stage.send_news(headline, sentence)
        self.run.tell(f"  > {sentence}")
        news = self.from_exchange(
            "the News with the instruction",
            lambda one: one.is_out(_NEWS) and one.text(148) == headline,
        )
        self._news_seqs.add(news.seq)

    def ask_to_buy(self) -> None:
        symbol, price = self._instrument.symbol, format_price(self._instrument.price)
        self._instruct(
            f"buy {symbol} {price} {self.quantity}",
            f"Send a limit order to buy {self.quantity} {symbol} at {price}.",
        )

    def take_buy(self) -> Order:
        """The order that follows `ask_to_buy`."""
        order = self._take_order("buy", self._instrument.price)
        if order.quantity != self.quantity:
            raise Misunderstood(f"the order has {order.quantity} shares, not {self.quantity}")
        return order

    def buy(self) -> Order:
        self.ask_to_buy()
        return self.take_buy()

    def _take_order(self, side: str, price: int) -> Order:
        seen = self._expect(
            "the order of the instruction",
            lambda one: one.is_in(ORDER) and not self._is_copy(one),
            self.run.timeout_s,
            NotJudged,
        )
        symbol = self._instrument.symbol
        is_as_asked = {
            (55, symbol): seen.text(55) in (symbol, ""),  # SecurityID(48) may name it
            (54, side): seen.text(54) in _SIDES[side],
            (40, "limit"): seen.text(40) == _LIMIT,
            (44, format_price(price)): parse_fix_price(seen.text(44)) == price,
            (59, "day"): seen.text(59) in _RESTING,
        }
        for (tag, asked), is_right in is_as_asked.items():
            if not is_right:
                raise Misunderstood(f"the order has {tag}={seen.text(tag)} instead of {asked}")
        self._order_ids.add(seen.text(11))
        return Order(seen.text(11), seen.number(38), seen.seq, seen.time_ns)

    def report_of(self, order: Order, what: str, match: Match = bool) -> Seen:
        """The order's next ExecutionReport of this kind."""
        return self.from_exchange(
            f"{what} of order {order.cl_ord_id}",
            lambda one: one.is_out(REPORT) and one.text(11) == order.cl_ord_id and match(one),
        )

    def accepted(self, order: Order) -> Seen:
        report = self.report_of(order, "the acceptance")
        if report.text(39) == _REJECTED:
            raise NotJudged(f"the exchange rejected order {order.cl_ord_id}: {report.text(58)}")
        return report

    def resting_order(self) -> Order:
        self.accepted(order := self.buy())
        return order

    def cancel(self, order: Order) -> None:
        """Return when the client has sent its cancel."""
        self._instruct(f"cancel {order.cl_ord_id}", f"Cancel order {order.cl_ord_id}.")
        self._expect(
            "the cancel of the instruction",
            lambda one: one.is_in(CANCEL),
            self.run.timeout_s,
            NotJudged,
        )

    # ---- the client's books ----

    def secret_quantity(self) -> int:
        """The shares of a partial fill, which the client can learn only from its reports."""
        lots = system.chance().randrange(self._lots // 10 + 1, self._lots // 2)
        return lots * self._instrument.lot_size

    def check_filled(self, order: Order, filled: int) -> str:
        """Make the client sell the shares that it believes to have bought with an order."""
        symbol, price = self._instrument.symbol, self._instrument.price + self._instrument.tick_size
        self._instruct(
            f"sell-filled {symbol} {format_price(price)} {order.cl_ord_id}",
            f"Send a limit order to sell {symbol} at {format_price(price)}: as many shares as your "
            f"engine has booked for order {order.cl_ord_id}.",
        )
        sale = self._take_order("sell", price)
        if sale.quantity != filled:
            twice = ", so it has counted the fill twice" if sale.quantity == 2 * filled else ""
            raise CheckFailed(f"the client sold {sale.quantity} shares, but bought {filled}{twice}")
        if self.report_of(sale, "the acceptance").text(39) != _REJECTED:
            self.provoke(FaultName.FILL, subject=sale.cl_ord_id)  # it closes the position
        return f"the client sold the {filled} shares that it had bought"

    def check_open(self, order: Order, shares: int) -> str:
        """Make the client reveal the shares that it believes to be open in an order. The answer is
        a difference, because no order can have 0 shares."""
        symbol, price = self._instrument.symbol, self._instrument.price
        total = 3 * self.quantity
        self._instruct(
            f"top-up {symbol} {format_price(price)} {total} {order.cl_ord_id}",
            f"Send a limit order to buy {symbol} at {format_price(price)}: {total} shares, less "
            f"those that your engine shows as open in order {order.cl_ord_id}.",
        )
        answer = self._take_order("buy", price)
        believed = total - answer.quantity
        seen = f"the client topped up with {answer.quantity} shares, so it has {believed} as open"
        if believed != shares:
            raise CheckFailed(f"{seen}, but {shares} are")
        return seen
