"""The questions that the bridge asks the nodes from its own thread. Each call blocks."""

from __future__ import annotations

from collections.abc import Coroutine
from contextlib import aclosing
from typing import Any, NamedTuple

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import EventReader, Position
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.public_facts import LOCATES_PER_ANSWER
from replicated_exchange.posttrade.consumer import Unavailable


class History(NamedTuple):
    """The exchange, its newest event, and the numbers that restores have skipped."""

    exchange_id: str
    last_event_seq: int
    gaps: Gaps


class Nodes:
    """`reader` needs a `patience_s`. Every call raises Unavailable."""

    def __init__(self, reader: EventReader) -> None:
        self._reader = reader

    def history(self) -> History:
        end, gaps = _run(self._reader.extent()).end, _run(self._reader.gaps())
        return History(self._reader.cluster_id, end.number, gaps)

    def time_of(self, event_seq: int) -> int | None:
        """The time of an event that is not beyond the end; None if the nodes have deleted it."""
        return _run(self._time_of(event_seq))

    async def _time_of(self, event_seq: int) -> int | None:
        batches = self._reader.batches(Position(number=event_seq - 1), Position(number=event_seq))
        try:
            async with aclosing(batches):
                return (await anext(batches)).time_ns
        except ClientRefused as refused:
            if refused.lacks_event:
                return None
            raise

    def symbols(self) -> dict[int, str]:
        """The symbol of every stock locate."""
        found: dict[int, str] = {}
        while True:
            try:
                _, page = _run(catalog.STOCK_LOCATES.read(self._reader.ask, len(found)))
            except ValueError as error:
                raise Unavailable(
                    f"the nodes cannot list the symbols ({error}): upgrade them"
                ) from None
            found.update(page)
            if len(page) < LOCATES_PER_ANSWER:
                return found

    def account_of(self, session: str) -> str:
        """The account of a session; empty if the exchange has no such session."""
        try:
            _, rows = _run(catalog.SESSION_ACCOUNTS.read(self._reader.ask, "*", session))
        except ValueError as error:
            raise Unavailable(
                f"the nodes cannot list the accounts ({error}): upgrade them"
            ) from None
        return str(rows[0][1]) if rows else ""

    def has_mandate(self, session: str, account: str) -> bool:
        """Whether a session trades for a further account, or has done so."""
        try:
            return _run(catalog.HAS_MANDATE.read(self._reader.ask, "*", session, account))[1]
        except ValueError:  # a node of release 1652e47a, whose sessions have one account
            return False


def _run[Answer](question: Coroutine[Any, Any, Answer]) -> Answer:
    try:
        return system.run(question)
    except (Unreachable, NoQuorum, ClientRefused, OSError) as error:
        raise Unavailable(str(error)) from None
