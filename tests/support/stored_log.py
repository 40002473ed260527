"""A real state machine whose events go into a real store, without processes."""

from __future__ import annotations

import json
import sys
from datetime import UTC, datetime
from pathlib import Path
from zoneinfo import ZoneInfo

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.reader import Extent, Position, ReadBatch
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.posttrade.reports import questions
from replicated_exchange.posttrade.store.database import Location
from replicated_exchange.posttrade.store.writer import StoreWriter

sys.path.append(str(Path(__file__).parents[1] / "oms"))
from exchange_script import ScriptPlayer

NEW_YORK = ZoneInfo("America/New_York")


def ns(text: str) -> int:
    """A time in New York."""
    return int(datetime.fromisoformat(text).replace(tzinfo=NEW_YORK).timestamp()) * 10**9


class StoredLog(ScriptPlayer):
    """Plays the lines of tests/oms/exchange_script.py, and `at 2030-01-02 10:00`. The nodes have
    deleted the first `deleted` events. The store divides its days in UTC."""

    def __init__(self, location: Location, *lines: str) -> None:
        super().__init__()
        self.location, self.deleted, self.is_away = location, 0, False
        self.batches: list[ReadBatch] = []
        self._stored = 0
        self._now_ns = ns("2030-01-02 09:00")
        self.play(list(lines))

    def _play_line(self, line: str) -> list[tuple]:
        if not line.startswith("at "):
            return super()._play_line(line)
        assert ns(line[3:]) >= self._now_ns
        self._now_ns = ns(line[3:])
        return []

    def _apply(self, command: tuple) -> list[tuple]:
        first = len(self._told) + 1
        events = super()._apply(command)
        if events:
            position = Position(number=len(self._told))
            self.batches.append(
                ReadBatch(0, self._now_ns, [*enumerate(events, first)], position, 0)
            )
        if (following := self.machine.continuation()) is not None:
            events = events + self._apply(following)
        return events

    apply = _apply

    @property
    def end(self) -> int:
        return len(self._told)

    def more(self, *lines: str) -> StoredLog:
        self.play(["bare", *lines])
        return self

    def store(self, after: int = 0, until: int = 2**62) -> StoredLog:
        """Write the events that the store lacks. `after`: an empty store starts behind this one."""
        writer, after = StoreWriter(self.location, UTC), max(after, self._stored)
        writer.lacks_start = after > 0
        writer.open()
        batches = [each for each in self.batches if after < each.position.number <= until]
        writer.write(batches)
        writer.close()
        self._stored = batches[-1].position.number
        return self

    def answer(self, question: str, **values) -> list:
        """The state of the store and the items, as they arrive over the port."""
        values = json.loads(json.dumps(values | {"at_least": 0}))
        return json.loads(json.dumps(list(questions.answer(self.location, question, values))))

    async def ask(self, question: str, values) -> list | None:
        return None if self.is_away else self.answer(question, **values)

    def reader(self, owners=None, kinds=None) -> Reader:
        return Reader(self, owners, kinds)


class Reader:
    """The EventReader of a StoredLog."""

    def __init__(self, log: StoredLog, owners, kinds) -> None:
        self._log, self._owners, self._kinds = log, owners, kinds

    async def extent(self) -> Extent:
        return Extent(self._log.deleted + 1, Position(number=self._log.end))

    async def gaps(self) -> Gaps:
        return Gaps()

    async def ask(self, question: str, *values):
        found = ExchangeService.operator_queries[question](self._log.machine.state, *values)
        return Position(number=self._log.end), found

    async def batches(self, after: Position, until: Position):
        assert after.number >= self._log.deleted, "these events are deleted"
        for batch in self._log.batches:
            events = [each for each in batch.events if after.number < each[0] <= until.number]
            if events:
                yield batch._replace(events=[each for each in events if self._wants(each[1])])

    def _wants(self, event: tuple) -> bool:
        is_of_kind = self._kinds is None or event[0] in self._kinds
        return is_of_kind and (self._owners is None or event[1] in self._owners)
