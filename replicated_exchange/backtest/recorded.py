"""Recorded order flow in the offline market, by the rules of docs/reference/play.md."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final

from matching.types import BUY, SELL, TimeInForce
from oms.events import TradingState
from oms.terms import Instruction, Terms
from replicated_exchange.backtest.views import MIDNIGHT_NS
from replicated_exchange.market.floor import Agent, Floor, Order
from replicated_exchange.market.messages import Report, ReportKind, SetState, Trade
from replicated_exchange.play.requests import Action, Request, Skipped, Translator
from replicated_exchange.play.rows import Row

_STATES: Final = {
    Action.HALT: TradingState.HALTED,
    Action.QUOTE: TradingState.AUCTION_CALL,
    Action.RESUME: TradingState.TRADING,
}
_IOC: Final = int(TimeInForce.IOC)
_HIDDEN: Final = Terms(instructions=Instruction.HIDDEN + Instruction.POST_ONLY)


class _Taker(Agent):
    """Sends the incoming orders of recorded trades. Where no order can take the part of a hidden
    one, as between two ticks, it shows the rest of the trade to the agents itself."""

    def __init__(self, floor: Floor) -> None:
        super().__init__(floor, "TAKER", ())
        self._hidden: dict[Order, Request] = {}
        self._traded = 0
        """The shares of the present row that the exchange has traded."""
        self._is_second = False
        """A row without a side has an order for each side."""

    def take(self, request: Request) -> None:
        side = BUY if request.is_buy else SELL
        order = self.enter(request.symbol, side, request.quantity, request.price, _IOC)
        if request.hidden_price:
            self._hidden[order] = request

    def on_report(self, order: Order, report: Report) -> None:
        if order.leaves or (request := self._hidden.pop(order, None)) is None:
            return
        is_only_order = not (request.is_extra or self._is_second)
        self._traded += order.executed
        self._is_second = request.is_extra
        if request.is_extra:
            return
        rest, self._traded = request.quantity - self._traded, 0
        if rest > 0:
            facts = rest, request.hidden_price, order.side if is_only_order else 0
            self.floor.add_trade(Trade(self.floor.now_ns, request.symbol, *facts))


class RecordedFlow(Agent):
    """Sends each request of a file at its recorded time. It reads the rows as it needs them."""

    def __init__(self, floor: Floor, pieces: Iterable[list[Row]]) -> None:
        super().__init__(floor, "RECORDED", ())
        self._taker = _Taker(floor)
        self._translator = Translator()
        self._requests = self._translate(pieces)
        self._recorded: dict[int, Order] = {}
        self._gone = self._rejected = 0

    @property
    def facts(self) -> dict[str, object]:
        """The rows read, those that were skipped by reason, and rejected requests."""
        skipped = self._translator.skipped + Counter({Skipped.ORDER_GONE: self._gone})
        return {
            "rows": self._translator.rows,
            "skipped": {str(reason): count for reason, count in skipped.most_common()},
            "rejected": self._rejected,
        }

    def on_start(self) -> None:
        self._await_next()

    def on_report(self, order: Order, report: Report) -> None:
        self._rejected += report.kind in (ReportKind.REJECTED, ReportKind.CHANGE_REJECTED)

    def _translate(self, pieces: Iterable[list[Row]]) -> Iterator[Request]:
        for rows in pieces:
            for row in rows:
                yield from self._translator.translate(row)

    def _await_next(self) -> None:
        if (request := next(self._requests, None)) is not None:
            self.wake_at(MIDNIGHT_NS + request.time_ns, self._play, request)

    def _play(self, request: Request) -> None:
        action, side = request.action, BUY if request.is_buy else SELL
        terms = request.symbol, side, request.quantity, request.price
        if action is Action.ENTER:
            more = _HIDDEN if request.hidden_price else None
            self._recorded[request.order] = self.enter(*terms, terms=more)
        elif action is Action.TAKE:
            self._taker.take(request)
        elif action not in _STATES:
            self._change(request)
        elif request.symbol in self.floor.tickers:
            self.send(SetState(request.symbol, _STATES[action]))
        self._await_next()

    def _change(self, request: Request) -> None:
        order = self._recorded[request.order]
        if not order.leaves:
            self._gone += not request.is_extra
        if request.action is Action.CANCEL:
            self.cancel(self._recorded.pop(request.order))
        elif request.action is Action.REDUCE:
            self.reduce(order, request.quantity)
        else:
            self.replace(order, request.quantity, request.price)
