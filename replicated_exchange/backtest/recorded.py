"""Recorded order flow in the offline market, by the rules of docs/use/replay.md."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from replicated_exchange.backtest.desk import ACCOUNT
from replicated_exchange.backtest.views import MIDNIGHT_NS
from replicated_exchange.market.floor import Agent, Floor, Order
from replicated_exchange.market.messages import Report, ReportKind, SetState, Trade
from replicated_exchange.matching.types import BUY, SELL, TimeInForce
from replicated_exchange.oms.events import RejectReason, TradingState
from replicated_exchange.oms.terms import Instruction, Terms
from replicated_exchange.play.facts import FlowFacts, RowCounts
from replicated_exchange.play.fidelity import Rejection, execution_facts, file_facts
from replicated_exchange.play.files import FlowFile
from replicated_exchange.play.requests import Action, Request, Skipped, Translator
from replicated_exchange.play.rows import Repair, Row

_STATES: Final = {
    Action.HALT: TradingState.HALTED,
    Action.QUOTE: TradingState.AUCTION_CALL,
    Action.RESUME: TradingState.TRADING,
}
_IOC: Final = int(TimeInForce.IOC)
_HIDDEN: Final = Terms(instructions=Instruction.HIDDEN + Instruction.POST_ONLY)
_POST_ONLY: Final = Terms(instructions=Instruction.POST_ONLY)


class _Trades:
    """Counts the trades of the maker and the taker. The two reports of a trade follow each other,
    so a single one belongs to a trade with the strategy."""

    def __init__(self) -> None:
        self.reproduced = self.between_recorded = self.with_others = 0
        self._aims: dict[Order, tuple[Order, int]] = {}
        """For a taker's order: the recorded order, and the shares that it still owes."""
        self._single: tuple[Order, Report] | None = None

    def expect(self, taker: Order, recorded: Order) -> None:
        self._aims[taker] = recorded, taker.leaves

    def take(self, order: Order, report: Report) -> None:
        earlier, self._single = self._single, None
        if report.kind is not ReportKind.EXECUTED:
            if not order.leaves:
                self._aims.pop(order, None)
        elif earlier and earlier[0].side != order.side and earlier[1][2:4] == report[2:4]:
            self.with_others -= 1
            self.between_recorded += order.agent is earlier[0].agent
            self._count(order, earlier[0], report.quantity)
            self._count(earlier[0], order, report.quantity)
        else:
            self.with_others += 1
            self._single = order, report
        if earlier and not earlier[0].leaves:
            self._aims.pop(earlier[0], None)

    def _count(self, taker: Order, maker: Order, shares: int) -> None:
        recorded, owed = self._aims.pop(taker, (None, 0))
        if maker is recorded and owed > shares:
            self._aims[taker] = maker, owed - shares
        elif maker is recorded:
            self.reproduced += 1


class _Taker(Agent):
    """Sends the incoming orders of recorded trades. Where no order can take the part of a hidden
    one, as between two ticks, it shows the rest of the trade to the agents itself."""

    def __init__(self, floor: Floor, on_report: Callable[[Order, Report], None]) -> None:
        super().__init__(floor, "TAKER", ())
        self._on_report = on_report
        self._hidden: dict[Order, Request] = {}
        self._traded = 0
        """The shares of the present row that the exchange has traded."""
        self._is_second = False
        """A hidden trade can have an order for each side."""

    def take(self, request: Request) -> Order:
        side = BUY if request.is_buy else SELL
        order = self.enter(request.symbol, side, request.quantity, request.price, _IOC)
        if request.hidden_price:
            self._hidden[order] = request
        return order

    def on_report(self, order: Order, report: Report) -> None:
        self._on_report(order, report)
        if order.leaves or (request := self._hidden.pop(order, None)) is None:
            return
        has_side = request.opposite_price or not self._is_second
        self._traded += order.executed
        self._is_second = request.has_second
        if request.has_second:
            return
        rest, self._traded = request.quantity - self._traded, 0
        if rest > 0:
            facts = rest, request.hidden_price, order.side if has_side else 0
            self.floor.add_trade(Trade(self.floor.now_ns, request.symbol, *facts))


class RecordedFlow(Agent):
    """Sends each request of a file at its recorded time. It reads the rows as it needs them.

    A strategy joins at `from_ns` after midnight. `hides_at(symbol, side, price)` reports whether it
    has a hidden order there.
    """

    def __init__(
        self,
        floor: Floor,
        file: FlowFile,
        from_ns: int = 0,
        hides_at: Callable[[str, int, int], bool] = lambda *_: False,
    ) -> None:
        super().__init__(floor, "RECORDED", ())
        self._from_ns, self._hides_at = from_ns, hides_at
        self._file, self._trades = file, _Trades()
        self._taker = _Taker(floor, self._trades.take)
        self._translator = Translator()
        self._requests = self._translate(file.pieces())
        self._recorded: dict[int, Order] = {}
        self._gone = 0
        self._rejections = Counter[int]()

    @property
    def facts(self) -> FlowFacts:
        """The counts of rows and trades, and the warnings, with the keys of a play."""
        skipped = self._translator.skipped + Counter({Skipped.ORDER_GONE: self._gone})
        trades = self._trades.reproduced, self._trades.between_recorded, self._trades.with_others
        counts: RowCounts = {
            "rows": self._translator.rows,
            "skipped": {str(reason): count for reason, count in skipped.most_common()},
            "rejected": self._rejections.total(),
            **execution_facts(self._translator, *trades),
        }
        reason = Rejection()
        if self._rejections:
            [(code, _)] = self._rejections.most_common(1)
            text = RejectReason(code).name.lower().replace("_", " ")
            reason = Rejection(text, is_of_band=code == RejectReason.PRICE_OUT_OF_BAND)
        return {**counts, **file_facts(self._file, self._translator, counts, reason, self._from_ns)}

    def on_start(self) -> None:
        self._await_next()

    def on_report(self, order: Order, report: Report) -> None:
        if report.kind in (ReportKind.REJECTED, ReportKind.CHANGE_REJECTED):
            self._rejections[report.code] += 1
        self._trades.take(order, report)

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
            more = _HIDDEN if request.hidden_price else _POST_ONLY if request.is_post_only else None
            self._recorded[request.order] = self.enter(*terms, terms=more)
        elif action is Action.TAKE:
            self._take(request)
        elif action not in _STATES:
            self._change(request)
        elif request.symbol in self.floor.tickers:
            self.send(SetState(request.symbol, _STATES[action]))
        self._await_next()

    def _take(self, request: Request) -> None:
        recorded = self._recorded.get(request.order)
        holding = self.floor.holding(ACCOUNT, request.symbol)
        if request.opposite_price and (holding.bids if request.is_buy else holding.asks):
            # The unseen order would have traded with a better order of the strategy on arrival.
            unseen = request._replace(is_buy=not request.is_buy, price=request.opposite_price)
            self._taker.take(unseen._replace(has_second=True))
        if recorded and self._is_behind_user(recorded, request):
            # An order of unknown age counts as the older one, but the book would put it second.
            self.cancel(recorded)
            tick = self.floor.tickers[request.symbol].instrument.tick_size
            better = request.price + (-tick if request.is_buy else tick)
            request = request._replace(price=max(better, tick), hidden_price=request.price)
        order = self._taker.take(request)
        if recorded and request.can_reproduce:
            self._trades.expect(order, recorded)

    def _is_behind_user(self, order: Order, take: Request) -> bool:
        if take.hidden_price:
            return self._hides_at(order.symbol, order.side, order.price)
        holding = self.floor.holding(ACCOUNT, order.symbol)
        prices = holding.bids if order.side == BUY else holding.asks
        return take.repair is Repair.STAND_IN and order.price in prices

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
