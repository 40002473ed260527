"""The questions on the port of the post-trade process (posttrade/gateway_port.py).

A request has the values of a question as a JSON object. Web gateways get one object. Operators get
a stream of lines: each is a list of the next items, and the last is `{}` or has an `error`.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Callable, Mapping
from itertools import islice
from typing import Any, Final, TypeAlias

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.gateway_port import Caller, PortRoute, Refusal
from replicated_exchange.posttrade.reports.questions import (
    OF_ONE_ACCOUNT,
    QUESTIONS,
    Answer,
    answer,
)
from replicated_exchange.posttrade.reports.remote import PATH, AnswerEnd
from replicated_exchange.posttrade.store.database import Database, Location

MEMBERS_AT_ONCE: Final = 2
"""Questions of web users that run at a time. The others wait, so that the store keeps its pace."""
WAITING_MAX: Final = 200
PER_ACCOUNT_MAX: Final = 4
MEMBER_TIMEOUT_S: Final = 10.0
OPERATORS_AT_ONCE: Final = 16
_ITEMS_PER_LINE: Final = 2_000
_UNREAD_S: Final = 300.0
"""A reader that takes nothing for this long is given up: it keeps SQLite from emptying its log."""
OF_ALL_PARTITIONS: Final = ("statement_file", "closing_value")
"""The questions of web gateways that home answers for the whole account."""

OfAllStores: TypeAlias = Callable[[str, Mapping[str, object]], Answer]


class _Reading:
    """An answer that is computed in a thread of its own."""

    def __init__(
        self,
        location: Location,
        question: str,
        values: Mapping[str, object],
        of_all: OfAllStores | None = None,
    ) -> None:
        self._thread = system.executor(1, "report")
        self._databases: list[Database] = []
        self._items = answer(location, question, values, self._databases.append)
        if of_all is not None and question in OF_ALL_PARTITIONS:
            self._items = of_all(question, values)
        self._is_busy = False

    async def take(self, count: int, convert: Callable[[list[Any]], Any] = list) -> Any:
        self._is_busy = True
        work = self._thread.submit(lambda: convert(list(islice(self._items, count))))
        try:
            return await asyncio.wrap_future(work)
        finally:
            self._is_busy = not work.done()

    def close(self) -> None:
        """End a running query, and release the store behind it."""
        self._thread.submit(self._items.close)
        self._thread.shutdown(wait=False)
        for database in self._databases if self._is_busy else ():
            asyncio.get_running_loop().run_in_executor(None, _interrupt, database)


def _interrupt(database: Database) -> None:
    with contextlib.suppress(Exception):  # the query has ended, and has closed the database
        database.interrupt()


class ReportRoutes:
    def __init__(
        self,
        location: Location,
        has_lost_events: Callable[[], object] = bool,
        of_all: OfAllStores | None = None,
    ) -> None:
        self._location, self._has_lost_events, self._of_all = location, has_lost_events, of_all
        self._turns = asyncio.Semaphore(MEMBERS_AT_ONCE)
        self._asking: list[str] = []
        """The account of each question of a web user that runs or waits."""
        self._operators = 0

    def routes(self) -> list[PortRoute]:
        return [
            PortRoute(Caller.WEB_GATEWAY, web.post("/reports/{question}", self._for_member)),
            PortRoute(Caller.OPERATOR, web.post(f"{PATH}{{question}}", self._for_operator)),
        ]

    async def _for_member(self, request: web.Request) -> web.Response:
        question, values = await _asked(request, OF_ONE_ACCOUNT)
        if self._has_lost_events():
            raise Refusal(
                503,
                "the exchange's records are unavailable until an operator acts: try again later",
            )
        try:
            async with asyncio.timeout(MEMBER_TIMEOUT_S), self._turn(values["account"]):
                asked = self._location, question, values, self._of_all
                with contextlib.closing(_Reading(*asked)) as reading:
                    state, item = await reading.take(2)
        except TimeoutError:
            sentence = (
                f"reading the records took more than {MEMBER_TIMEOUT_S:g} s: choose a shorter "
                "period"
            )
            raise Refusal(503, sentence) from None
        except Unavailable:  # its text names the operator's files and servers
            raise Refusal(503, "the exchange's records cannot be read: try again later") from None
        reach = {"event_seq": state["event_seq"]}
        return web.json_response(item | reach)

    @contextlib.asynccontextmanager
    async def _turn(self, account: str) -> AsyncIterator[None]:
        if len(self._asking) >= WAITING_MAX or self._asking.count(account) >= PER_ACCOUNT_MAX:
            raise Refusal(503, "too many requests for old records are waiting: try again")
        self._asking.append(account)
        try:
            async with self._turns:
                yield
        finally:
            self._asking.remove(account)

    async def _for_operator(self, request: web.Request) -> web.StreamResponse:
        question, values = await _asked(request, QUESTIONS)
        if self._operators >= OPERATORS_AT_ONCE:
            raise Refusal(503, f"{OPERATORS_AT_ONCE} reports are running: try again later")
        self._operators += 1
        try:
            with contextlib.closing(_Reading(self._location, question, values)) as reading:
                return await _stream(request, reading)
        finally:
            self._operators -= 1


async def _asked(request: web.Request, known: Mapping[str, object]) -> tuple[str, dict[str, Any]]:
    question = request.match_info["question"]
    if question not in known:
        raise Refusal(404, "the post-trade process does not support this query: update it")
    with contextlib.suppress(ValueError):
        if isinstance(values := json.loads(await request.read()), dict):
            return question, values
    raise Refusal(400, "the body must be a JSON object")


async def _stream(request: web.Request, reading: _Reading) -> web.StreamResponse:
    response = web.StreamResponse(headers={"Content-Type": "application/x-ndjson"})
    await response.prepare(request)
    end: AnswerEnd = {}
    try:
        count = 1  # the state of the store does not wait for the first rows
        while (line := await _next_line(request, reading, count)) != "[]":
            async with asyncio.timeout(_UNREAD_S):
                await response.write(f"{line}\n".encode())
            count = _ITEMS_PER_LINE
    except (Unavailable, ValueError) as error:
        end = {"error": str(error), "is_invalid": isinstance(error, ValueError)}
    await response.write_eof(f"{json.dumps(end)}\n".encode())
    return response


async def _next_line(request: web.Request, reading: _Reading, count: int) -> str:
    """Raises ConnectionError soon after the client has left, which ends a long query."""
    work = asyncio.ensure_future(reading.take(count, json.dumps))
    try:
        while not (await asyncio.wait([work], timeout=1.0))[0]:
            if request.transport is None or request.transport.is_closing():
                raise ConnectionError
        return str(work.result())
    finally:
        work.cancel()
