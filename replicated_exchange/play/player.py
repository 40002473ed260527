"""One play from the logon to the logout: the clock, the rate limits, and the end in order."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools.admin import NoQuorum
from replicated_exchange.play.entries import Entry, FixEntry, Login, Obstacle, OuchEntry
from replicated_exchange.play.facts import PlayerFacts
from replicated_exchange.play.fidelity import execution_facts
from replicated_exchange.play.market import PATIENCE_S, Market, python_share
from replicated_exchange.play.requests import OF_OPERATOR, Action, Request
from replicated_exchange.play.rows import SECOND_NS, Row
from replicated_exchange.play.sequencer import NO_ROW, Message, Sequencer
from replicated_exchange.play.survey import Profile

_ROWS_AHEAD: Final = 2_000
_STALL_S: Final = 0.25
"""After this long without an answer nothing more is sent, so that few requests meet an outage."""
_PROBE_S: Final = 1.0
_RETRY_S: Final = 0.2
_LONGEST_SLEEP_S: Final = 0.1
_OPERATOR_ACTIONS: Final = tuple(OF_OPERATOR.values())


class Pace(NamedTuple):
    """`speed` is a multiple of the recorded one; infinite: as fast as possible. Requests before
    `from_ns` are sent as fast as possible."""

    speed: float
    from_ns: int = 0


class RateLimit:
    """Keeps a session at nine tenths of its limit, since requests can bunch on their way."""

    def __init__(self, per_s: int) -> None:
        self._interval_s = 1 / (0.9 * per_s) if per_s else 0.0
        self._next_s = 0.0

    def take(self, now_s: float) -> float:
        """Count a request and return 0, or return the seconds until one may be sent."""
        if now_s < self._next_s:
            return self._next_s - now_s
        self._next_s = max(self._next_s, now_s - _STALL_S / 5) + self._interval_s
        return 0.0


class Player:
    """Methods raise Obstacle, Unreachable and NoQuorum. `facts` is valid at any time."""

    def __init__(self, market: Market, entry: str, logins: list[Login], pace: Pace) -> None:
        """`logins` are those of the maker and the taker, or one for both."""
        is_fix = entry == "fix"
        self.sequencer = Sequencer(has_two_sessions=len(logins) > 1, reduction_renames=is_fix)
        self.is_stopping = False
        self.time_ns = 0
        """The recorded time of the latest request."""
        self._market = market
        self._pace = pace
        self._reported = asyncio.Event()
        kind = FixEntry if is_fix else OuchEntry
        self._entries: list[Entry] = [
            kind(login, self.sequencer, self._reported.set) for login in logins
        ]
        self._limits = {entry: RateLimit(entry.login.per_s) for entry in self._entries}
        self._origin: tuple[float, int] | None = None
        """The moment and the recorded time of the first request that follows the clock."""
        self._symbols: Collection[str] = ()
        self._started_s = self._ended_s = 0.0
        self._open_orders = 0
        self._behind_s_max = 0.0
        self._python_share: float | None = None
        self._answers = 0
        self._answered_s = self._tried_s = system.monotonic()
        """When the exchange last answered or owed nothing; when a probe or retry was last sent."""
        self._sent_s = 0.0
        """When the oldest of the requests since the last answer was sent."""

    @property
    def has_started(self) -> bool:
        return self._started_s > 0

    async def log_on(self) -> None:
        for entry in self._entries:
            await entry.start()
        self._market.patience_s = PATIENCE_S
        await self._settle()

    async def log_out(self) -> None:
        await asyncio.gather(*(entry.stop() for entry in self._entries))

    async def move_bands(self, lot_sizes: dict[str, int], profiles: dict[str, Profile]) -> None:
        """Move the price bands of instruments to the file's prices. Only a trade moves a band, and
        only an auction trades beyond it: the maker trades one lot with itself there."""
        symbols = await self._market.set_states(list(lot_sizes), Action.QUOTE)
        for place, symbol in enumerate(symbols, 1):
            for is_buy in (False, True):
                order = -2 * place - is_buy  # the translator counts from 1
                terms = (is_buy, lot_sizes[symbol], profiles[symbol].opening_price)
                self.sequencer.waiting.append(
                    Request(NO_ROW, 0, Action.ENTER, symbol, order, *terms)
                )
        await self._send_all()
        await self.resume_trading()
        await self._settle()
        await self.cancel_open_orders()

    async def play(self, pieces: Iterable[list[Row]], symbols: Collection[str]) -> None:
        """Send the rows, until they end or `is_stopping` is set, and wait for all reports."""
        self._symbols = symbols
        before = await self._market.command_counts()
        self._started_s = system.monotonic()
        try:
            await self._send_all(iter(pieces))
            await self._settle()
        finally:
            self._ended_s = system.monotonic()
            self._open_orders = self.sequencer.open_orders
            self.sequencer.stop()
        after = await self._market.command_counts()
        self._python_share = python_share(before, after)

    async def resume_trading(self) -> None:
        """End the halts and auction calls that this play has started."""
        if self._market.interrupted:
            await self._market.set_states(list(self._market.interrupted), Action.RESUME)

    async def cancel_open_orders(self) -> None:
        if self.sequencer.cancel_all():
            await self._send_all()

    def facts(self) -> PlayerFacts:
        """The counts of the result, with the keys of --json."""
        sequencer, translator = self.sequencer, self.sequencer.translator
        rejections = sorted(sequencer.rejections.values(), key=lambda each: -each.count)
        trades = sequencer.reproduced, sequencer.crossed, sequencer.trades_with_others
        return {
            "rows": translator.rows,
            "played": translator.rows - sequencer.skipped.total(),
            "skipped": {str(why): count for why, count in sequencer.skipped.most_common()},
            "requests": sequencer.requests,
            "rejected": sum(each.count for each in rejections),
            "rejections": [
                {"reason": each.reason, "count": each.count, "first_row": each.first_row}
                for each in rejections
            ],
            "out_of_order": sequencer.out_of_order,
            **execution_facts(translator, *trades),
            "open_orders": self._open_orders,
            "orders_left": sequencer.open_orders,
            "seconds": round(self._ended_s - self._started_s, 3),
            "behind_s_max": None if math.isinf(self._pace.speed) else round(self._behind_s_max, 3),
            "python_share": self._python_share,
        }

    # ---- sending ----

    async def _send_all(self, pieces: Iterator[list[Row]] | None = None) -> None:
        """Send the waiting requests and those of `pieces`; return when all are answered."""
        sequencer = self.sequencer
        may_stop = pieces is not None
        self._answered_s = system.monotonic()
        while True:
            if may_stop and self.is_stopping:
                sequencer.stop()
                pieces = None
            self._reported.clear()
            self._watch()
            pause_s = self._send_due()
            if pause_s is None:
                await self._operate()
            elif pieces is not None and len(sequencer.rows) < _ROWS_AHEAD:
                if (rows := next(pieces, None)) is None:
                    pieces = None
                sequencer.rows.extend(rows or ())
                await asyncio.tasks.sleep(0)
            elif sequencer.peek() or sequencer.unanswered or sequencer.deferred:
                await self._wait(pause_s)
            elif pieces is None:
                return

    def _send_due(self) -> float | None:
        """Send all requests that may go now. Returns the seconds until the next one is due, or None
        if it is an operator's and due now."""
        sequencer, now_s = self.sequencer, system.monotonic()
        if not sequencer.unanswered:
            self._sent_s = now_s
        elif now_s - self._sent_s > _STALL_S:
            return math.inf
        messages: list[Message] = []
        entry = self._entries[0]
        try:
            while (request := sequencer.peek()) is not None and sequencer.may_send(request):
                if (early_s := self._early_s(request, now_s)) > 0:
                    return early_s
                if request.action in _OPERATOR_ACTIONS:
                    return None
                entry = self._entry_of(request)  # the same for all that may go together
                if early_s := self._limits[entry].take(now_s):
                    return early_s
                self.time_ns = request.time_ns or self.time_ns
                if (message := sequencer.send()) is not None:
                    messages.append(message)
            return math.inf
        finally:
            if messages:
                entry.send(messages)

    def _entry_of(self, request: Request) -> Entry:
        return self._entries[-1 if request.action is Action.TAKE else 0]

    def _early_s(self, request: Request, now_s: float) -> float:
        """Seconds until a request is due."""
        if request.row == NO_ROW or request.time_ns < self._pace.from_ns:
            return 0.0
        if self._origin is None:
            self._origin = (now_s, request.time_ns)
        started_s, first_ns = self._origin
        early_s = started_s + (request.time_ns - first_ns) / SECOND_NS / self._pace.speed - now_s
        self._behind_s_max = max(self._behind_s_max, -early_s)
        return early_s

    async def _operate(self) -> None:
        request = self.sequencer.waiting[0]
        has_changed = request.symbol in self._symbols and bool(
            await self._market.set_states([request.symbol], request.action)
        )
        self.sequencer.operated(has_changed)
        self._answered_s = system.monotonic()

    # ---- waiting ----

    async def _wait(self, pause_s: float) -> None:
        """Wait for a report, or for the time."""
        loop = asyncio.get_running_loop()
        timer = loop.call_later(min(pause_s, _LONGEST_SLEEP_S), self._reported.set)
        await self._reported.wait()
        timer.cancel()

    def _watch(self) -> None:
        """Retry or probe where answers are missing. Raises Obstacle and NoQuorum."""
        sequencer, now_s = self.sequencer, system.monotonic()
        if sequencer.answers != self._answers or not (sequencer.unanswered or sequencer.deferred):
            self._answers = sequencer.answers
            self._answered_s = self._tried_s = self._sent_s = now_s
        self._check(now_s - self._answered_s)
        if sequencer.unanswered and now_s - self._tried_s > _PROBE_S:
            self._tried_s = now_s
            self._entry_of(next(iter(sequencer.unanswered.values())).request).probe()
        elif sequencer.deferred and not sequencer.unanswered and now_s - self._tried_s > _RETRY_S:
            self._tried_s = now_s
            sequencer.retry()

    def _check(self, silent_s: float) -> None:
        for entry in self._entries:
            if entry.failure:
                raise Obstacle(entry.failure)
        if silent_s > PATIENCE_S:
            words = next((f" ({each.last_words})" for each in self._entries if each.last_words), "")
            raise NoQuorum(
                f"the exchange has not answered for {PATIENCE_S:g} s{words}: see "
                f"{self._market.command('status')} and the gateway's log"
            )

    async def _settle(self) -> None:
        """Wait until both sessions have the reports of everything that has been answered."""
        started_s = system.monotonic()
        sent = {entry: entry.probes_sent for entry in self._entries}
        probed_s = dict.fromkeys(sent, -math.inf)
        while behind := [entry for entry in sent if entry.probes_answered <= sent[entry]]:
            now_s = system.monotonic()
            self._check(now_s - started_s)
            for entry in behind:
                if now_s - probed_s[entry] > _PROBE_S and not self._limits[entry].take(now_s):
                    probed_s[entry] = now_s
                    entry.probe()
            self._reported.clear()
            await self._wait(math.inf)
