"""The consumer that publishes to Kafka. It commits records and its cursor together."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from msgspec.structs import replace

from replicated_exchange.cluster.gaps import Gap, Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.extras import missing_extra
from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.posttrade.bus.bookmark import Bookmark, Restore, decode, encode
from replicated_exchange.posttrade.bus.formats import Topic
from replicated_exchange.posttrade.bus.nodes import History, Nodes
from replicated_exchange.posttrade.bus.records import KINDS, Record, Recorder, skipped
from replicated_exchange.posttrade.bus.settings import BusSettings
from replicated_exchange.posttrade.consumer import Consumer, Unavailable
from replicated_exchange.posttrade.fence import Fence
from replicated_exchange.posttrade.restore_confirmation import LaterEvents, Takeover
from replicated_exchange.posttrade.status import PartFacts

if TYPE_CHECKING:
    from replicated_exchange.posttrade.bus.broker import Broker

_OTHER_TOPICS = "set another kafka.topic_prefix; these topics then keep their records"

logger = system.logger(__name__)


class Bridge(Consumer):
    """A new bridge takes the topics over. The old one then waits, and never takes them back. Of two
    bridges with a `fence`, the one with the higher token is the new one."""

    name = "kafka"
    kinds = KINDS
    pause_s = 0.05

    _recorder: Recorder

    def __init__(
        self,
        settings: BusSettings,
        nodes: Nodes,
        timeout_s: float = 10.0,
        takeover: Takeover | None = None,
        fence: Fence | None = None,
    ) -> None:
        self._takeover, self._fence = takeover, fence
        self._settings, self._nodes, self._timeout_s = settings, nodes, timeout_s
        self._id = fence.name if fence else system.token_hex(8)
        self._topics = f"Kafka ({settings.topic_prefix}.*)"
        self._has_written = False
        self._admitted_epoch: int | None = None
        self._broker: Broker | None = None
        self._bookmark = Bookmark("")

    def facts(self) -> PartFacts:
        return {"dead_letters": self._bookmark.dead_letters} if self._has_written else {}

    def open(self) -> Position | None:
        broker = self._broker = _connect(self._settings, self._timeout_s)
        history = self._nodes.history()
        created = broker.prepare_topics()
        if created:
            logger.info("the Kafka bridge has created %s", ", ".join(created))
        # A bridge that cannot continue must not fence one that can, so it looks twice.
        if earlier := self._stored(broker, history, is_settled=False):
            self._admit(self._continuation(earlier, history)[0])
        self._admitted_epoch = None
        broker.take_over()
        stored = self._stored(broker, history, is_settled=True)
        if stored is None:
            self._check_without_cursor(broker, history)
            self._admit(Bookmark(history.exchange_id))
        elif created:
            logger.warning(
                "the Kafka bridge does not publish the deleted records of %s again",
                ", ".join(created),
            )
        bookmark, records = self._continuation(stored or Bookmark(history.exchange_id), history)
        self._recorder = Recorder(
            broker.limits,
            self._nodes.symbols,
            bookmark.first_side,
            self._nodes.account_of,
            self._nodes.has_mandate,
        )
        self._commit(records, replace(bookmark, bridge=self._id))
        if stored and (old := stored.cursor) and (new := bookmark.cursor) and old != new:
            why = (
                "because of kafka.first_event"
                if new.number > old.number
                else "because a restore has lost events"
            )
            logger.warning(
                "the Kafka bridge moves from event %d to %d %s", old.number, new.number, why
            )
        return bookmark.cursor

    def write(self, batches: Sequence[ReadBatch]) -> None:
        epoch = batches[-1].position.epoch
        if epoch != self._admitted_epoch:
            self._admit(self._bookmark)
            self._admitted_epoch = epoch  # each restore starts an epoch
        records = self._recorder.records(batches)
        dead = [record for record in records if record.topic is Topic.DEAD_LETTERS]
        if dead:  # they cannot be taken back, and an operator may have repaired their cause
            assert self._broker is not None
            self._broker.confirm_limits()
        bookmark = self._bookmark.advanced(batches, self._recorder.first_side, len(dead))
        self._commit(records, bookmark)
        if dead:
            logger.error(
                "the Kafka bridge has published %d dead letters from event %d on: read %s.%s",
                *(len(dead), dead[0].event_seq, self._settings.topic_prefix, Topic.DEAD_LETTERS),
            )

    def check(self) -> None:
        """This also keeps the transactional id from expiring in a quiet week."""
        self._commit([], self._bookmark)

    def close(self) -> None:
        broker, self._broker = self._broker, None
        if broker is not None:
            broker.close()

    def on_lost_history(self, after: Position, sentence: str) -> None:
        if self._nodes.history().gaps.around(after.number) or self._copy_in(self._bookmark):
            return
        raise Unavailable(self._other_history(after.number))

    def _commit(self, records: list[Record], bookmark: Bookmark) -> None:
        assert self._broker is not None
        self._broker.commit(bookmark.exchange_id, records, encode(bookmark))
        self._bookmark, self._has_written = bookmark, True

    def _stored(self, broker: Broker, history: History, is_settled: bool) -> Bookmark | None:
        """The last bookmark, if this bridge may continue behind it."""
        prefix = self._settings.topic_prefix
        if (data := broker.last_cursor(is_settled)) is None:
            return None
        try:
            stored = decode(data)
        except ValueError as error:
            raise Unavailable(
                f"the last record of {prefix}.position {error}: upgrade this process, or else "
                "delete that topic, which loses nothing but the position "
                "(docs/connect/kafka.md, Lost position)"
            ) from None
        self._check_exchange(stored.exchange_id, history)
        is_displaced = self._has_written and stored.bridge != self._id
        if (fence := self._fence) is not None and stored.bridge.startswith(fence.prefix):
            is_displaced = stored.bridge > self._id
        if is_displaced:
            raise Unavailable(
                f"another bridge has taken over the topics {prefix}.*: remove [kafka] from this "
                "process, or restart it to take them back"
            )
        return stored

    def _check_exchange(self, found: str, history: History) -> None:
        if found != history.exchange_id:
            raise Unavailable(
                f"the topics {self._settings.topic_prefix}.* belong to exchange {found!r}, and "
                f"this is {history.exchange_id!r}: {_OTHER_TOPICS}"
            )

    def _check_without_cursor(self, broker: Broker, history: History) -> None:
        """Refuse to publish events that the topics have already."""
        prefix, newest = self._settings.topic_prefix, 0
        for headers in broker.last_headers():
            number = headers.get("event_seq") or b""
            if not number.isdigit():
                raise Unavailable(f"another program writes the topics {prefix}.*: {_OTHER_TOPICS}")
            self._check_exchange((headers.get("exchange_id") or b"").decode("latin-1"), history)
            newest = max(newest, int(number))
        if newest and self._settings.first_event <= newest:
            gap = history.gaps.around(newest)
            advice = _OTHER_TOPICS if gap else f"set kafka.first_event = {newest + 1} to continue"
            raise Unavailable(
                f"{prefix}.position is empty, but the topics have events up to {newest}: {advice}"
            )

    def _continuation(self, bookmark: Bookmark, history: History) -> tuple[Bookmark, list[Record]]:
        """The bookmark in the nodes' present history, and the records that announce the move."""
        records: list[Record] = []
        is_ahead = bookmark.cursor and bookmark.cursor.number > history.last_event_seq
        if is_ahead and (copy := self._copy_in(bookmark)):
            assert self._broker is not None
            self._require_confirmation(bookmark, copy.gap, is_of_copy=True)
            # Its repetition makes consumers discard everything that the copy has published.
            records = Recorder(self._broker.limits, self._nodes.symbols).records([copy.batch()])
            bookmark = bookmark.rewound(copy.gap.kept)
        while (cursor := bookmark.cursor) and (gap := history.gaps.around(cursor.number)):
            self._require_confirmation(bookmark, gap, is_of_copy=False)
            bookmark = bookmark.rewound(gap.kept)
        if bookmark.witness:
            event_seq, time_ns = bookmark.witness
            # The other bridge may have published events after `history` was taken.
            end = self._nodes.history().last_event_seq
            if event_seq > end or self._nodes.time_of(event_seq) not in (None, time_ns):
                raise Unavailable(self._other_history(event_seq))
        first, passed = self._settings.first_event, cursor.number if cursor else 0
        if first == bookmark.first_event or first <= passed + 1:
            return replace(bookmark, first_event=first), records
        if first > history.last_event_seq + 1 or history.gaps.around(first - 1):
            raise Unavailable(
                f"kafka.first_event is {first}, and the exchange has no such event: choose one "
                "that `exchange records events read` shows"
            )
        if cursor is None:
            return bookmark.moved(first), records
        moved = replace(bookmark.moved(first), dead_letters=bookmark.dead_letters + 1)
        return moved, [*records, skipped(passed + 1, first - 1, system.time_ns())]

    def _copy_in(self, bookmark: Bookmark) -> Restore | None:
        """The restore with which a copy of this exchange has continued in the topics."""
        if not (self._takeover and bookmark.witness and bookmark.restores):
            return None
        gap = self._takeover.copy_among((one.gap for one in bookmark.restores), *bookmark.witness)
        return next((one for one in bookmark.restores if one.gap == gap), None)

    def _admit(self, bookmark: Bookmark) -> None:
        if self._takeover:
            last = bookmark.cursor.number if bookmark.cursor else 0
            self._takeover.admit(self._topics, last)

    def _require_confirmation(self, bookmark: Bookmark, gap: Gap, *, is_of_copy: bool) -> None:
        if self._takeover and (cursor := bookmark.cursor):
            events = Gaps(one.gap for one in bookmark.restores).count(gap.kept, cursor.number)
            time_ns = bookmark.witness[1] if bookmark.witness else 0
            later = LaterEvents(self._topics, gap, gap.kept, events, time_ns, is_of_copy=is_of_copy)
            self._takeover.require(later)

    def _other_history(self, event_seq: int) -> str:
        return (
            f"the topics {self._settings.topic_prefix}.* have an event {event_seq} that this "
            f"exchange never had, for example after a reset: {_OTHER_TOPICS}"
        )


def _connect(settings: BusSettings, timeout_s: float) -> Broker:
    try:
        from replicated_exchange.posttrade.bus.broker import Broker  # noqa: PLC0415  it needs the extra
    except ImportError:
        raise Unavailable(missing_extra("the bridge to Kafka", "kafka")) from None
    return Broker(settings, timeout_s)
