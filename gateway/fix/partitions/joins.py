"""A request that goes to several partitions, and gets one answer.

The request counts as unanswered until the last message of its answer is stored, so the client
resends it after a crash. A query is then asked again. Its commands carry an ID of the gateway, by
which the answers to the first attempt are dropped. Any other request runs once in each partition,
and the gateway reads the answers to the first attempt from the log again.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from typing import Final

from replicated_exchange.gateway.fix.application.accounts import collateral, positions
from replicated_exchange.gateway.fix.application.failed_reports import report_or_news
from replicated_exchange.gateway.fix.application.open_requests import next_page
from replicated_exchange.gateway.fix.application.reports import (
    ORDER_MASS_CANCEL_REPORT,
    application_message,
    instrument_counts,
    mass_cancel_head,
)
from replicated_exchange.gateway.fix.application.requests import (
    MAX_ID_LENGTH,
    NOT_AVAILABLE,
    business_reject,
)
from replicated_exchange.gateway.fix.application.texts import Facts, Message, reject_text
from replicated_exchange.gateway.fix.client_session import ClientSession, TimedEvent
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    CancelList,
    Command,
    FullCancelOrders,
    FullQueryOrders,
    QueryAccount,
    QueryBook,
    QueryInstruments,
    QueryList,
    QueryMarketStatus,
    QueryOrders,
    QueryPositions,
)
from replicated_exchange.oms.events import (
    AccountReported,
    Event,
    EventKind,
    InstrumentsListed,
    MarketStatusReported,
    OrderListed,
    OrdersCanceled,
    OrdStatus,
    PositionListed,
)
from replicated_exchange.oms.events.linked_orders import ListOccasion, ListReported
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.queries.partition_sums import account_report
from replicated_exchange.oms.state.work import ORDERS_PER_PAGE
from replicated_exchange.protocols.fix import FixMessage

_QUERIES: Final = QueryOrders, QueryInstruments, QueryPositions, QueryAccount, QueryMarketStatus
_ANSWERS: Final = (
    OrderListed,
    InstrumentsListed,
    PositionListed,
    AccountReported,
    MarketStatusReported,
)
_ANSWER_KINDS: Final = frozenset(
    (
        EventKind.ORDER_LISTED,
        EventKind.INSTRUMENTS_LISTED,
        EventKind.POSITION_LISTED,
        EventKind.ACCOUNT_REPORTED,
        EventKind.MARKET_STATUS_REPORTED,
    )
)
"""The kinds of _ANSWERS, so that the reports of orders pass without a conversion."""
_ALL_ORDERS, _REJECTED, _OTHER = 7, 0, 99  # MassCancelResponse(531), MassCancelRejectReason(532)


def key_of(event: Event) -> Hashable | None:
    """The `key` of the request that an event answers, if that request went to all partitions."""
    kind = event[0]
    if kind in _ANSWER_KINDS and isinstance(answer := decode(event), _ANSWERS):
        return answer.request_id if len(answer.request_id) > MAX_ID_LENGTH else None
    if (
        kind == EventKind.ORDERS_CANCELED
        and not (canceled := wire.read(OrdersCanceled, event)).symbol
    ):
        return "q", canceled.cl_ord_id
    if kind == EventKind.LIST_REPORTED and not (listed := wire.read(ListReported, event)).orders:
        is_repeated = listed.occasion == ListOccasion.REPEATED
        return None if is_repeated else (listed.msg_seq_num, listed.list_id)
    return None


def unavailable(partitions: Iterable[int]) -> str:
    """The start of a sentence."""
    *others, last = map(str, sorted(partitions))
    if others:
        return f"Partitions {', '.join(others)} and {last} are temporarily unavailable"
    return f"Partition {last} is temporarily unavailable"


class Join:
    """`commands` has those that are not submitted yet, by partition. `numbers` has the last
    submitted command of each partition that has not finished, or 0 for one of an earlier process.
    `seq` becomes 0 when the session's numbers restart."""

    runs_once = True
    key: Hashable = None

    def __init__(
        self,
        session: ClientSession,
        message: FixMessage,
        seq: int,
        commands: Mapping[int, Sequence[Command]],
    ) -> None:
        self.message, self.seq, self.commands = message, seq, dict(commands)
        self.numbers: dict[int, int] = {}
        self.missing: set[int] = set()
        self.answers: dict[int, list[TimedEvent]] = {}
        self._session, self._count, self._seq = session, len(commands), seq
        self._asked = next(iter(commands.values()))[0]

    @property
    def is_complete(self) -> bool:
        return not (self.commands or self.numbers)

    def give_up(self, partition: int) -> None:
        """The partition is unavailable. Nothing changes if it has finished."""
        if partition in self.commands or partition in self.numbers:
            self.missing.add(partition)
            self.commands.pop(partition, None)
            self.numbers.pop(partition, None)

    def take(self, partition: int, answer: TimedEvent) -> Command | None:
        """Take an event with this `key`. Returns a further command for the partition."""
        self.answers.setdefault(partition, []).append(answer)
        self.numbers.pop(partition, None)
        return None

    def on_applied(self, partition: int) -> None:
        """The partition has applied its commands, and has not finished by an event."""
        del self.numbers[partition]

    def due(self, *, is_overtaken: bool = False) -> list[Message]:
        """The messages that need not wait for the end. `is_overtaken`: a later report follows."""
        return []

    def finish(self, now: str) -> list[Message]:
        """The rest of the answer, at the TransactTime(60) `now`."""
        raise NotImplementedError

    def _in_order(self) -> list[TimedEvent]:
        return [each for _, answers in sorted(self.answers.items()) for each in answers]

    def _report(self, answer: TimedEvent, event: Event) -> Message:
        session = self._session
        time, notes = answer.transact_time, session.notes
        return report_or_news(
            application_message, event, answer.event_seq, time, session.dialect, notes
        )

    def _lacking(self, text: str) -> list[Message]:
        """BusinessMessageReject(j) if a partition is missing."""
        if not self.missing:
            return []
        text = f"{unavailable(self.missing)}, so {text}. Send the request again later"
        return [business_reject(self.message, self._seq, NOT_AVAILABLE, text)]


class MassCancel(Join):
    """OrderMassCancelRequest(q). It succeeds only if it does in all partitions."""

    @property
    def key(self) -> Hashable:  # type: ignore[override]
        return "q", wire.read(FullCancelOrders, self._asked).cl_ord_id

    def on_applied(self, partition: int) -> None:
        """The answer to a large cancel comes later."""

    def finish(self, now: str) -> list[Message]:
        asked = wire.read(FullCancelOrders, self._asked)
        answers = self._in_order()
        parts = [wire.read(OrdersCanceled, each.event) for each in answers]
        canceled, text = sum(each.canceled for each in parts), ""
        if self.missing:
            text = (
                f"{unavailable(self.missing)}, so orders there may still be open. Send the request "
                "again later, with a new ClOrdID(11)"
            )
        elif refused := next((each for each in parts if each.reason), None):
            text = reject_text(refused.reason, Facts(refused.found, refused.limit))
        result = f"531={_REJECTED}\x01532={_OTHER}\x01" if text else f"531={_ALL_ORDERS}\x01"
        is_counted = len(parts) + len(self.missing) == self._count  # two crashes may lose an answer
        if is_counted and (canceled or not text):
            result += f"533={canceled}\x01"
        if text:
            others = f". Canceled in other partitions: {canceled}" if canceled else ""
            result += f"58={text}{others}\x01"
        own_id = f"{self._session.sender.exec_id_prefix}{self._seq}"
        report_id = str(answers[0].event_seq) if answers else own_id
        head = mass_cancel_head(report_id, asked.cl_ord_id, _ALL_ORDERS, self._session.dialect)
        side = f"54={asked.side}\x01" if asked.side else ""
        return [(ORDER_MASS_CANCEL_REPORT, f"{head}{result}{side}60={now}\x01")]


class OfList(Join):
    """ListCancelRequest(K) and ListStatusRequest(M). The partition that has the list answers as
    usual. `answers` has those that do not know it."""

    @property
    def key(self) -> Hashable:  # type: ignore[override]
        asked = wire.read_command(self._asked)
        assert isinstance(asked, CancelList | QueryList), f"{asked} concerns no list"
        return self._seq, asked.list_id

    def finish(self, now: str) -> list[Message]:
        if len(self.answers) + len(self.missing) < self._count:
            return []
        if self.missing:
            return self._lacking("the list may be there, and its orders may be open")
        first = self._in_order()[0]
        return [self._report(first, first.event)]


class Books(Join):
    """MarketDataRequest(V). Each partition answers for its symbols as usual."""

    def give_up(self, partition: int) -> None:
        self.forget(partition)
        super().give_up(partition)

    def forget(self, partition: int) -> None:
        """Drop the notes of commands that are never submitted."""
        for command in self.commands.get(partition, ()):
            book = wire.read(QueryBook, command)
            self._session.notes.take(f"W{book.request_id}:{book.symbol}")

    def finish(self, now: str) -> list[Message]:
        return self._lacking("some books are missing")


class Query(Join):
    """A request that changes nothing."""

    runs_once = False

    def name(self, token: str) -> None:
        """Give the commands an ID that is too long for a client."""
        self.key = key = f"joined-{token}".ljust(MAX_ID_LENGTH + 1, ".")
        asked = wire.read_command(self._asked)
        assert isinstance(asked, _QUERIES), f"{asked} has no request_id"
        self._request_id = asked.request_id
        command = wire.trimmed(asked._replace(request_id=key))
        self.commands = dict.fromkeys(self.commands, (command,))

    def on_applied(self, partition: int) -> None:
        """A partition that no longer has the session gives no answer."""
        self.give_up(partition)

    def _keep(self, partition: int, answer: TimedEvent, remaining: int) -> None:
        self.answers.setdefault(partition, []).append(answer)
        if not remaining:
            del self.numbers[partition]


class Orders(Query):
    """OrderMassStatusRequest(AF). An order waits for the total, and the last one for the end. None
    waits beyond the next report of the session, which may be newer."""

    def name(self, token: str) -> None:
        super().name(token)
        self._query = wire.read(FullQueryOrders, self._asked)
        self._totals: dict[int, int] = {}
        self._listed = dict.fromkeys(self.commands, 0)
        self._held: list[TimedEvent] = []
        self._latest: TimedEvent | None = None

    def take(self, partition: int, answer: TimedEvent) -> Command | None:
        listed, self._latest = wire.read(OrderListed, answer.event), answer
        if listed.order_id:
            self._held.append(answer)
            self._listed[partition] += 1
        self._totals[partition] = self._listed[partition] + listed.remaining
        if not listed.remaining:
            del self.numbers[partition]
        elif self._listed[partition] % ORDERS_PER_PAGE == 0:
            return next_page(self._query, listed._replace(request_id=str(self.key)))
        return None

    def due(self, *, is_overtaken: bool = False) -> list[Message]:
        count = len(self._held) if is_overtaken else len(self._held) - 1
        if count <= 0 or not (is_overtaken or len(self._totals) + len(self.missing) >= self._count):
            return []
        held, self._held = self._held[:count], self._held[count:]
        return [self._order(each, wire.read(OrderListed, each.event), 1) for each in held]

    def finish(self, now: str) -> list[Message]:
        if self.missing or self._latest is None:
            return self.due(is_overtaken=True) + self._lacking("the list of orders is incomplete")
        messages = self.due()
        last = self._held[0] if self._held else self._latest
        listed = wire.read(OrderListed, last.event)
        if not self._held:
            listed = listed._replace(
                order_id=0,
                symbol=self._query.symbol,
                side=self._query.side,
                ord_status=int(OrdStatus.REJECTED),
            )
        return [*messages, self._order(last, listed, 0)]

    def _order(self, answer: TimedEvent, listed: OrderListed, remaining: int) -> Message:
        is_known = len(self._totals) == self._count and not self.missing
        total = sum(self._totals.values()) if is_known else -1
        listed = listed._replace(request_id=self._request_id, total=total, remaining=remaining)
        return self._report(answer, listed)


class Instruments(Query):
    """SecurityListRequest(x)."""

    def take(self, partition: int, answer: TimedEvent) -> None:
        self._keep(partition, answer, wire.read(InstrumentsListed, answer.event).remaining)

    def finish(self, now: str) -> list[Message]:
        parts = [(each, wire.read(InstrumentsListed, each.event)) for each in self._in_order()]
        parts = [part for part in parts if part[1].rows] or ([] if self.missing else parts[:1])
        total, messages = sum(len(listed.rows) for _, listed in parts), []
        for place, (answer, listed) in enumerate(parts, 1):
            remaining = len(parts) - place + len(self.missing)
            joined = listed._replace(request_id=self._request_id, total=total, remaining=remaining)
            messages.append(self._report(answer, joined))
        return messages + self._lacking("the list of instruments is incomplete")


class Positions(Query):
    """RequestForPositions(AN)."""

    def take(self, partition: int, answer: TimedEvent) -> None:
        self._keep(partition, answer, wire.read(PositionListed, answer.event).remaining)

    def finish(self, now: str) -> list[Message]:
        parts = [(each, wire.read(PositionListed, each.event)) for each in self._in_order()]
        if not parts:
            return self._lacking("the positions are not known")
        rows = sorted((part for part in parts if part[1].symbol), key=lambda part: part[1].symbol)
        total = len(rows) if parts[0][1].total >= 0 else -1
        omitted = sum(listed.omitted for _, listed in parts)
        lacking = ""
        if self.missing:
            lacking = f"{unavailable(self.missing)}, so the positions there are missing"
        messages = []
        for answer, listed in (parts[0], *rows):
            joined = listed._replace(request_id=self._request_id, total=total, omitted=omitted)
            messages.append(positions(joined, answer.event_seq, answer.transact_time, lacking))
        return messages


class Collateral(Query):
    """CollateralInquiry(BB)."""

    def take(self, partition: int, answer: TimedEvent) -> None:
        if not wire.read(AccountReported, answer.event).remaining:  # each event has the sums
            self._keep(partition, answer, 0)

    def finish(self, now: str) -> list[Message]:
        if self.missing:
            return self._lacking("the sums of the account are not known")
        answers = self._in_order()
        parts = [wire.read(AccountReported, each.event) for each in answers]
        refused = next((each for each in parts if not each.firm), None)
        joined = (refused or account_report(parts))._replace(request_id=self._request_id)
        return [collateral(joined, answers[0].event_seq)]


class MarketStatus(Query):
    """TradingSessionStatusRequest(g)."""

    def finish(self, now: str) -> list[Message]:
        if not (answers := self._in_order()):
            return self._lacking("the status is not known")
        parts = [wire.read(MarketStatusReported, each.event) for each in answers]
        counts = map(sum, zip(*map(instrument_counts, parts), strict=True))
        joined = MarketStatusReported(parts[0].kind, parts[0].owner, self._request_id, *counts)
        msg_type, body = self._report(answers[0], joined)
        if self.missing:  # Text(58) is the last field
            body = f"{body[:-1]}. {unavailable(self.missing)} and not counted\x01"
        return [(msg_type, body)]


JOINS: Final[dict[str, Callable[..., Join]]] = {
    "q": MassCancel,
    "K": OfList,
    "M": OfList,
    "V": Books,
    "AF": Orders,
    "x": Instruments,
    "AN": Positions,
    "BB": Collateral,
    "g": MarketStatus,
}
"""By MsgType."""
