"""One connection to Kafka: topics, their last records, and transactions. Every call blocks, and
raises Unavailable with a sentence. The connection is unusable after that."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from importlib import metadata
from typing import Any, Final, TypeAlias

from confluent_kafka import (
    Consumer,
    IsolationLevel,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic, OffsetSpec

from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.extras import EXTRAS, how_to_install
from replicated_exchange.cluster.machine.versions import is_older, lowest_of
from replicated_exchange.posttrade.bus.formats import VERSION, Topic
from replicated_exchange.posttrade.bus.records import SMALLEST_LIMIT_BYTES, Record
from replicated_exchange.posttrade.bus.settings import BusSettings
from replicated_exchange.posttrade.consumer import Unavailable

_Place: TypeAlias = tuple[str, int]
"""The name of a topic, and a partition."""

POSITION: Final = "position"
_TAIL: Final = 16
_RETRY_S: Final = 0.05
_NO_LEADER: Final = (
    KafkaError.NOT_LEADER_FOR_PARTITION,
    KafkaError.LEADER_NOT_AVAILABLE,
    KafkaError.UNKNOWN_LEADER_EPOCH,
    KafkaError.FENCED_LEADER_EPOCH,
    KafkaError.UNKNOWN_TOPIC_OR_PART,
)
"""A new partition has no leader for a moment, and the admin client does not retry."""
_OF_DATA: Final = {"cleanup.policy": "delete"}
_OF_POSITION: Final = {"cleanup.policy": "compact", "segment.bytes": str(16 << 20)}
_COPIES: Final = 3
_VARYING: Final = re.compile(r" \(after \d+ms in state (\(s\)|[^)])*\)|, \d+ identical \S+ \w+")
_AWAY: Final = "check the brokers, kafka.brokers and kafka.tls"
_ADVICE: Final = {
    "AUTHENTICATION": "check kafka.sasl, kafka.user and kafka.password_file",
    "AUTHORIZATION": "give the bridge's user the rights that docs/connect/kafka.md lists",
    "SSL": "check kafka.authority and the names in the brokers' certificates",
    "REPLICATION_FACTOR": "start more brokers, or lower kafka.replication_factor",
    "FENCED": "another bridge has started, or the transaction took too long",
    "TOPIC_OR_PART": "the topic is deleted, or not ready yet",
}
"""By a part of the error's name."""

logger = system.logger(__name__)


def _check_library() -> None:
    """With an older one, Kafka 4 answers a correct SCRAM login as it does a wrong password."""
    (requirement,) = EXTRAS["kafka"]
    name, lowest = lowest_of(requirement)
    if is_older(version := metadata.version(name), lowest):
        raise Unavailable(
            f"{name} is {version}, but a login by SCRAM needs {lowest} or newer. "
            f"{how_to_install(requirement)}"
        )


class Broker:
    """Its clients connect in the background."""

    def __init__(self, settings: BusSettings, timeout_s: float) -> None:
        if settings.sasl.startswith("scram"):
            _check_library()
        self.names = {each: f"{settings.topic_prefix}.{each}" for each in (*Topic, POSITION)}
        self.limits: dict[Topic, int] = {}
        """max.message.bytes of each topic, after `prepare_topics`."""
        self._settings, self._timeout_s = settings, timeout_s
        self._causes: dict[str, Any] = {}
        """The latest error of each name that the clients have reported while they retry."""
        self._options = settings.client_options() | {"error_cb": self._note}
        self._producer: Any = None
        with self._errors("connect"):
            self._admin: Any = AdminClient(self._options)

    def close(self) -> None:
        """Leave an open transaction to the next `take_over`, which aborts it."""
        if self._producer is not None:
            self._producer.purge(blocking=False)
            self._producer.poll(0)
        self._producer = self._admin = None

    # --- topics ---

    def prepare_topics(self) -> list[str]:
        """Create the missing topics and return their names. Check the settings of all."""
        with self._errors("list the topics"):
            cluster = self._admin.list_topics(timeout=self._timeout_s)
        missing = [each for each, name in self.names.items() if name not in cluster.topics]
        if missing:
            with self._errors("create the topics"):
                self._create(missing, self._raised_copies([*cluster.brokers]))
        if len(cluster.brokers) > 1 and self._settings.replication_factor != 1:
            with self._errors("list the topics"):
                self._warn_of_single_copies()
        with self._errors("read the settings of the topics"):
            for each in self.names:
                self._check(each)
        return [self.names[each] for each in missing]

    def confirm_limits(self) -> None:
        """Raise Unavailable unless all topics still exist, with the `limits` of this connection.
        The producer's own limits depend on them, so other ones need a new connection."""
        before = dict(self.limits)
        with self._errors("read the settings of the topics"):
            known = self._admin.list_topics(timeout=self._timeout_s).topics
            for topic, limit in before.items():
                if (name := self.names[topic]) not in known:
                    raise Unavailable(f"{name} was deleted: the bridge creates it again")
                self._check(topic)
                if self.limits[topic] != limit:
                    raise Unavailable(
                        f"max.message.bytes of {name} has changed from {limit} to "
                        f"{self.limits[topic]}: the bridge connects again"
                    )

    def _raised_copies(self, brokers: list[int]) -> int:
        """The copies of a new topic in place of the brokers' default, if that is Kafka's own single
        copy; else 0. A default that the bridge may not read stays."""
        if self._settings.replication_factor or not brokers[1:]:
            return 0
        resource = ConfigResource("broker", str(brokers[0]))
        answers = self._admin.describe_configs([resource], request_timeout=self._timeout_s)
        try:
            default = answers[resource].result().get("default.replication.factor")
        except KafkaException:
            return 0
        return min(_COPIES, len(brokers)) if default and default.value == "1" else 0

    def _warn_of_single_copies(self) -> None:
        topics = self._admin.list_topics(timeout=self._timeout_s).topics
        if single := [
            name
            for name in self.names.values()
            if name in topics
            and any(len(p.replicas) == 1 for p in topics[name].partitions.values())
        ]:
            logger.warning(
                "Kafka has only one copy of %s, so the loss of a broker loses records: add copies "
                "with kafka-reassign-partitions, and set kafka.replication_factor for new topics",
                ", ".join(single),
            )

    def _create(self, missing: list[str], raised_copies: int) -> None:
        in_sync = {"min.insync.replicas": "2"} if raised_copies == _COPIES else {}
        topics = [
            NewTopic(
                self.names[each],
                1 if each in (POSITION, Topic.DEAD_LETTERS) else self._settings.partitions,
                self._settings.replication_factor or raised_copies or -1,
                config=(_OF_POSITION if each == POSITION else _OF_DATA) | in_sync,
            )
            for each in missing
        ]
        for made in self._admin.create_topics(topics, request_timeout=self._timeout_s).values():
            try:
                made.result()
            except KafkaException as error:
                if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
                    raise
        deadline_s = system.monotonic() + self._timeout_s
        for topic in topics:  # the brokers learn of a topic a moment after the controller
            while not self._partitions(topic.topic) and system.monotonic() < deadline_s:
                system.sleep(_RETRY_S)

    def _check(self, each: str) -> None:
        name = self.names[each]
        resource = ConfigResource("topic", name)
        answers = self._admin.describe_configs([resource], request_timeout=self._timeout_s)
        found = {key: entry.value for key, entry in answers[resource].result().items()}
        policy = (_OF_POSITION if each == POSITION else _OF_DATA)["cleanup.policy"]
        if found["cleanup.policy"] != policy:
            raise Unavailable(
                f"{name} has cleanup.policy={found['cleanup.policy']}, with which Kafka would drop "
                f"records that are needed: set it to {policy}"
            )
        limit = int(found["max.message.bytes"])
        if each in (POSITION, Topic.DEAD_LETTERS) and limit < SMALLEST_LIMIT_BYTES:
            raise Unavailable(
                f"{name} has max.message.bytes={limit}: set it to at least {SMALLEST_LIMIT_BYTES}"
            )
        if each != POSITION:
            self.limits[Topic(each)] = limit

    def _partitions(self, name: str) -> list[int]:
        return sorted(self._admin.list_topics(name, self._timeout_s).topics[name].partitions)

    # --- reading ---

    def last_cursor(self, is_settled: bool = True) -> bytes | None:
        """The last committed record of the topic `position`. `is_settled`: no transaction is open,
        so wait for the outcome of all that were."""
        name = self.names[POSITION]
        with self._errors(f"read {name}"):
            found = self._last([(name, 0)], is_settled)
        return found[0].value() or b"" if found else None

    def last_headers(self) -> list[dict[str, bytes]]:
        """Those of the last committed record in each partition of the other topics."""
        with self._errors("read the topics"):
            names = [self.names[topic] for topic in Topic]
            places = [(name, number) for name in names for number in self._partitions(name)]
            return [dict(message.headers() or ()) for message in self._last(places, True)]

    def _last(self, places: list[_Place], is_settled: bool) -> list[Any]:
        """Markers and aborted records take offsets, too, so the search may have to go back."""
        level = IsolationLevel.READ_UNCOMMITTED if is_settled else IsolationLevel.READ_COMMITTED
        firsts = self._offsets(places, OffsetSpec.earliest(), level)
        ends = self._offsets(places, OffsetSpec.latest(), level)
        found: dict[_Place, Any] = {}
        starts, count = ends, _TAIL
        while starts := {
            place: max(firsts[place], ends[place] - count)
            for place, start in starts.items()
            if place not in found and start > firsts[place]
        }:
            found |= self._last_between(starts, ends)
            count *= 8
        return list(found.values())

    def _offsets(self, places: list[_Place], which: Any, level: Any) -> dict[_Place, int]:
        deadline_s = system.monotonic() + self._timeout_s
        while True:
            question = {TopicPartition(*place): which for place in places}
            answers = self._admin.list_offsets(
                question, isolation_level=level, request_timeout=self._timeout_s
            )
            try:
                return {
                    (at.topic, at.partition): one.result().offset for at, one in answers.items()
                }
            except KafkaException as error:
                if error.args[0].code() not in _NO_LEADER or system.monotonic() > deadline_s:
                    raise
            system.sleep(_RETRY_S)

    def _last_between(
        self, starts: dict[_Place, int], ends: dict[_Place, int]
    ) -> dict[_Place, Any]:
        options = {
            "group.id": self._options["client.id"],  # required, but never joined
            "isolation.level": "read_committed",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "auto.offset.reset": "earliest",
            "fetch.wait.max.ms": 10,
        }
        last, left = {}, set(starts)
        with contextlib.closing(Consumer(self._options | options)) as consumer:
            consumer.assign([TopicPartition(*place, start) for place, start in starts.items()])
            while left:
                if (message := consumer.poll(self._timeout_s)) is None:
                    raise KafkaException(KafkaError(KafkaError._TIMED_OUT))
                place, error = (message.topic(), message.partition()), message.error()
                if error is None:
                    last[place] = message
                elif error.code() == KafkaError.GROUP_AUTHORIZATION_FAILED:
                    continue
                elif error.code() != KafkaError._PARTITION_EOF:
                    raise KafkaException(error)
                if message.offset() >= ends[place]:
                    left.discard(place)
        return last

    # --- writing ---

    def take_over(self) -> None:
        """Fence every earlier producer of these topics, and end its transaction."""
        with self._errors("start transactions"):
            self._producer = Producer(
                self._options
                | {
                    "transactional.id": f"{self._settings.topic_prefix}.bridge.0",
                    "transaction.timeout.ms": 60_000,
                    "partitioner": "murmur2_random",  # as in Java, so Kafka Streams can join topics
                    "compression.type": "lz4",
                    "linger.ms": 50,  # a commit sends at once
                    "batch.size": max(1, min(1_000_000, *self.limits.values())),
                    "message.max.bytes": min(10**9, max(self.limits.values())),
                    "queue.buffering.max.messages": 10_000_000,  # the size of a write is the bound
                    "delivery.report.only.error": True,
                    "retry.backoff.ms": 10,
                }
            )
            self._producer.init_transactions(self._timeout_s)
            for name in self.names.values():  # or the first records wait for a periodic refresh
                self._producer.list_topics(name, self._timeout_s)

    def commit(self, exchange_id: str, records: Iterable[Record], cursor: bytes) -> None:
        """Write the records and the cursor in one transaction."""
        produce, names = self._producer.produce, self.names
        constant: list[tuple[str, bytes]] = []
        self._causes.clear()
        with self._errors("commit a transaction"):
            self._producer.begin_transaction()
            for topic, key, value, name, event_seq in records:
                constant = constant or [
                    ("exchange_id", exchange_id.encode()),
                    ("shard", b"%d" % (event_seq // SHARD_NUMBERS)),
                    ("schema_version", b"%d" % VERSION),
                ]
                headers = [("type", name.encode()), ("event_seq", b"%d" % event_seq), *constant]
                if key is not None:
                    produce(names[topic], value, key, headers=headers)
                    continue
                for partition in self._partitions(names[topic]) or [0]:
                    produce(names[topic], value, partition=partition, headers=headers)
            produce(names[POSITION], cursor, b"0", partition=0)
            self._producer.commit_transaction(self._timeout_s)

    # --- errors ---

    def _note(self, error: Any) -> None:
        self._causes[error.name()] = error

    @contextlib.contextmanager
    def _errors(self, doing: str) -> Iterator[None]:
        try:
            yield
        except KafkaException as failure:
            raise Unavailable(self._sentence(doing, failure.args[0])) from None

    def _sentence(self, doing: str, error: Any) -> str:
        """A timeout has a cause, such as a wrong password, which the clients report separately."""
        for client in (getattr(self, "_admin", None), self._producer):
            if client is not None:
                with contextlib.suppress(KafkaException):
                    client.poll(0)
        advice = _AWAY
        for each in (error, *self._causes.values()):
            if found := [text for word, text in _ADVICE.items() if word in each.name()]:
                error, advice = each, found[0]
                break
        else:
            if error.code() in (KafkaError._TIMED_OUT, KafkaError._TRANSPORT):
                error = self._causes.get("_TRANSPORT", error)
            else:
                advice = "see the log of the brokers"
        brokers = ", ".join(self._settings.brokers)
        return f"cannot {doing} at {brokers} ({_VARYING.sub('', error.str())}): {advice}"
