"""The part that looks after the store beside its writer. It corrects the orders after a gap."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import closing
from typing import Any, Final, TypeVar

from cluster import system
from cluster.access import ORDERS_QUERY
from cluster.errors import ClientRefused
from cluster.reader import EventReader
from oms.events import OrderListed
from posttrade.consumer import Unavailable
from posttrade.follower import ConsumerRunner
from posttrade.missed import Missed
from posttrade.store import mending
from posttrade.store.connect import connect
from posttrade.store.database import Database, Location

_POLL_S: Final = 2.0
_RETRY_S: Final = 30.0
_ORDERS_PER_PAGE: Final = 2_000
_OWNER, _ORDER_ID = map(OrderListed._fields.index, ("owner", "order_id"))
_Result = TypeVar("_Result")

logger = logging.getLogger(__name__)


class Caretaker:
    """A Part of posttrade/server.py. It works only while the `writer` follows the nodes."""

    name = "store_upkeep"

    def __init__(self, location: Location, writer: ConsumerRunner, nodes: EventReader) -> None:
        self.problem = ""
        self._location, self._writer, self._nodes = location, writer, nodes
        self._thread = system.executor(1, self.name)
        self._failures = 0

    def facts(self) -> dict[str, Any]:
        return {"failures": self._failures}

    async def run(self) -> None:
        mended_at = 0
        while True:
            await asyncio.sleep(_RETRY_S if self.problem else _POLL_S)
            if not self._writer.is_following:
                continue
            try:
                if (openings := self._writer.openings) != mended_at:
                    if (gap := await self._change(mending.unmended)) is not None:
                        await self._mend(gap)
                    mended_at = openings
                self.problem = ""
            except (Unavailable, OSError, ClientRefused, ValueError) as error:
                if str(error) != self.problem:
                    logger.error("%s waits: %s", self.name, error)
                self.problem, self._failures = str(error), self._failures + 1

    async def close(self) -> None:
        await asyncio.to_thread(self._thread.shutdown)

    async def _change(self, work: Callable[..., _Result], *arguments: Any) -> _Result:
        """Call `work` with a database, in a transaction of its own."""

        def transaction() -> _Result:
            database: Database = connect(self._location, writes=True)
            with closing(database):
                database.begin()
                result = work(database, *arguments)
                database.commit()
                return result

        return await asyncio.wrap_future(self._thread.submit(transaction))

    async def _mend(self, gap: Missed) -> None:
        after, has_more = ("", 0), True
        while has_more:
            of_all = "", "", "", "", 0
            position, page = await self._nodes.ask(ORDERS_QUERY, *of_all, *after, _ORDERS_PER_PAGE)
            await self._until_stored(position.number)
            if orders := page["orders"]:
                await self._change(mending.note_open, gap, orders)
                after = orders[-1][_OWNER], orders[-1][_ORDER_ID]
            has_more = page["has_more"]
        await self._until_stored((await self._nodes.extent()).end.number)
        await self._change(mending.end_others, gap)
        logger.info("the open orders of the store agree with the nodes again")

    async def _until_stored(self, event_seq: int) -> None:
        while self._writer.number < event_seq:
            if self._writer.problem:
                raise Unavailable("the open orders are corrected when the part store continues")
            await asyncio.sleep(_POLL_S / 10)
