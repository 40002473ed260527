"""The record of each API call: who, from where, which route, and with what result.

A line never has a header or a body, and of a URL only what cannot be a secret. The event loop puts
lines into bounded queues, and a thread writes them, so a slow or full disk delays no request.
"""

from __future__ import annotations

import asyncio
import re
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.direct_requests import Response
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.cluster.server.websockets import Socket
from replicated_exchange.gateway.http.access_files import (
    OTHERS,
    USERS,
    VERSION,
    AccessLogSettings,
    Series,
    moment,
)
from replicated_exchange.gateway.http.api_keys import is_key_id
from replicated_exchange.gateway.http.authentication import Identity
from replicated_exchange.gateway.http.counters import Counters
from replicated_exchange.gateway.http.errors import Code
from replicated_exchange.gateway.http.proxy import Proxy, connected
from replicated_exchange.oms.events.users import UserRole

WRITE_AFTER_S: Final = 0.2
QUEUED_LINES_MAX: Final = 50_000
"""Of each series. A line has about 300 bytes."""
_RETRY_S: Final = 1.0
_TIDY_S: Final = 3_600.0
_CLOSE_S: Final = 2.0
_WARNS_S: Final = 3_600.0
_HARMLESS: Final = re.compile(
    r"[\w.:,+-]{0,32}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.ASCII
)
"""Names, numbers, times and UUIDs. Tokens and the secrets of keys are longer."""
_PARAMETERS: Final = ("account", "client_order_id", "code_id", "first", "symbol", "symbols")
_SEGMENTS_MAX: Final = 8
_PLAIN_PATH: Final = re.compile(rf"(/\w{{1,32}}){{1,{_SEGMENTS_MAX - 1}}}", re.ASCII)
"""Such a path has no query, and all its segments are harmless."""
_ROLES: Final = {int(role): role.name.lower() for role in UserRole}
_BEFORE_THE_LIMIT: Final = (Code.NOT_AUTHENTICATED, Code.CUT_OFF)
_UNREADABLE: Final = "UNKNOWN"
"""The method of the request that aiohttp makes up for bytes that are not HTTP."""

logger = system.logger(__name__)
_encode: Final = msgspec.json.Encoder().encode


class Line(msgspec.Struct, omit_defaults=True, gc=False):
    """docs/records/audit.md describes the fields."""

    v: int
    time: str
    process: str
    event: str
    user: str | None
    address: str = ""
    method: str = ""
    route: str = ""
    path: str = ""
    status: int = 0
    code: int = 0
    order: str = ""
    duration_us: int = 0
    role: str = ""
    account: str = ""
    key: str = ""
    claimed: str = ""
    action: str = ""
    close_code: int = 0
    aborted: bool = False
    count: int = 0
    file: str = ""


class Note:
    """The facts about a request that only its handler knows."""

    __slots__ = (
        "claimed",
        "close_code",
        "code",
        "head",
        "identity",
        "key_id",
        "log",
        "order",
        "route",
    )

    def __init__(self, log: AccessLog | None = None, route: str = "") -> None:
        self.log = log
        self.route = route
        self.identity: Identity | None = None
        self.claimed = ""
        """The user whom wrong credentials name. Any other text could be a misplaced password."""
        self.key_id = ""
        """As the client has sent it, so it may be a misplaced secret."""
        self.code = self.close_code = 0
        self.order = ""
        self.head: tuple[str, str, str, str] | None = None
        """Address, method, route and path, which the messages of a WebSocket share."""


NOTE: Final = web.RequestKey[Note]("note")
"""Each request to a route of the API has one."""
CODE: Final = web.ResponseKey[int]("code")
"""Of an answer that is a refusal."""
LOGIN: Final = web.ResponseKey[Identity]("login")
"""Of an answer that logs somebody in."""


def is_recorded(request: web.Request) -> bool:
    """Whether the process that has got this request has an access log."""
    return request[NOTE].log is not None


def record_opening(request: web.Request, identity: Identity) -> None:
    """Record that a WebSocket is open for a user. Its end is recorded like any answer."""
    note = request[NOTE]
    note.identity, note.code = identity, 0
    if note.log is not None:
        note.log.record(request, note, 101, event="open")


def record_message(request: web.Request, action: str) -> None:
    """Record a client's message on a WebSocket. `action` is a valid one, or "" for a refusal."""
    note = request[NOTE]
    if note.log is not None:
        note.code = 0 if action else int(Code.INVALID_FIELD)
        note.log.record(request, note, 0, event="message", action=action)
        note.code = 0


def record_answer(
    request: web.Request, action: str, status: int, code: int, order: str, started_s: float
) -> None:
    """Record a message on a WebSocket that was answered like a call."""
    note = request[NOTE]
    if note.log is not None:
        note.code, note.order = code, order
        duration_s = system.monotonic() - started_s
        note.log.record(request, note, status, duration_s, event="message", action=action)
        note.code, note.order = 0, ""


class AccessLog:
    """The log of one process. It is used on the event loop, from start() to close()."""

    def __init__(
        self, folder: Path, settings: AccessLogSettings, proxy: Proxy, counters: Counters
    ) -> None:
        """`folder` has the name of the process."""
        self._process, self._proxy, self._counters = folder.name, proxy, counters
        self._series = {name: Series(folder, name, settings) for name in (USERS, OTHERS)}
        self._queued: dict[str, list[bytes]] = {name: [] for name in self._series}
        self._writing: dict[str, deque[bytes]] = {name: deque() for name in self._series}
        """The thread takes lines from these. Those that it could not write stay."""
        self._idle = asyncio.Event()
        self._idle.set()
        self._timer: asyncio.TimerHandle | None = None
        self._is_due = False
        self._is_closed = False
        self._tidy_at_s = 0.0
        self._lost = 0
        """Since the last line that reports a loss."""
        self._warnings = LimitedLog(logger)
        self._problem = "", 0.0

    @property
    def problem(self) -> str:
        """The latest trouble of the last hour, or ""."""
        text, until_s = self._problem
        return text if system.monotonic() < until_s else ""

    def start(self) -> None:
        """Remove old files, now and once an hour."""
        self._hand_over()

    async def close(self) -> None:
        """Write the rest, unless the disk takes too long."""
        self._is_closed = True
        with suppress(TimeoutError):
            async with asyncio.timeout(_CLOSE_S):
                await self._idle.wait()
                for _ in range(2):  # the line that reports a loss follows the others
                    self._hand_over()
                    await self._idle.wait()
        if left := self._lost + sum(map(len, (*self._queued.values(), *self._writing.values()))):
            logger.error("the process ends before %d lines of the access log are written", left)

    # --- lines ---

    def on_answer(
        self, request: web.BaseRequest, response: Response | None, duration_s: float
    ) -> None:
        """The Observer of the HTTP server. Files of the page and probes count only if they fail."""
        note, status = request.get(NOTE), 0 if response is None else response.status
        if note is None and 0 < status < 400:
            return
        note = note or Note()
        if isinstance(response, web.StreamResponse):
            note.code = response.get(CODE, note.code)
            note.identity = response.get(LOGIN, note.identity)
        if isinstance(response, Socket):
            note.close_code = response.first_close_code or int(response.close_code or 0)
        self.record(request, note, status, duration_s, event="close" if status == 101 else "call")

    def record(
        self,
        request: web.BaseRequest,
        note: Note,
        status: int,
        duration_s: float = 0,
        *,
        event: str = "call",
        action: str = "",
    ) -> None:
        """Queue the line of a request. `status` is 0 if there is no answer."""
        if note.head is None:
            note.head = self._head_of(request, note.route)
        line = Line(
            *(VERSION, moment(system.time_ns()), self._process, event, None, *note.head),
            *(status, note.code, note.order, round(duration_s * 1e6)),
            action=action,
            close_code=note.close_code,
        )
        is_answer = event == "message" and status > 0
        if event == "call" or is_answer:
            transport = request.transport
            line.aborted = not status or transport is None or transport.is_closing()
        if note.identity is not None:
            user, line.key = note.identity.user, note.identity.key_id
            line.user, line.role, line.account = user.name, _ROLES[user.role], user.account
        elif is_key_id(note.key_id):
            line.key = note.key_id
        line.claimed = "" if note.claimed == line.user else note.claimed
        # No rate limit bounds the other lines.
        is_limited = line.user is not None and status != 429
        if event == "message":
            is_limited = is_limited and is_answer and note.code not in _BEFORE_THE_LIMIT
        self._put(USERS if is_limited else OTHERS, line)

    def _head_of(self, request: web.BaseRequest, route: str) -> tuple[str, str, str, str]:
        assert isinstance(request, web.Request), "an application makes the requests"
        if request.method == _UNREADABLE and not request.headers:
            return connected(request), "", "", ""
        address = self._proxy.client(request)
        if _PLAIN_PATH.fullmatch(request.raw_path):
            return address, _harmless(request.method), route, request.raw_path
        path = "/".join(map(_harmless, request.path.split("/")[:_SEGMENTS_MAX]))
        query = request.query if request.query_string else {}
        if known := [f"{name}={_harmless(query[name])}" for name in _PARAMETERS if name in query]:
            path += f"?{'&'.join(known)}"
        return address, _harmless(request.method), route, path

    def _put(self, series: str, line: Line) -> None:
        queued = self._queued[series]
        if len(queued) + len(self._writing[series]) >= QUEUED_LINES_MAX:
            self._lost += 1
            self._counters.access_lines_lost += 1
            if self._lost == 1:
                self._warn("the access log loses lines, because its disk does not take them")
            return
        queued.append(_encode(line))
        if not self._is_due and self._idle.is_set():
            self._schedule(WRITE_AFTER_S)

    def _own_line(self, event: str) -> Line:
        return Line(VERSION, moment(system.time_ns()), self._process, event, None)

    def _warn(self, text: str) -> None:
        self._problem = text, system.monotonic() + _WARNS_S
        self._warnings.warning("%s", text)

    # --- the thread ---

    def _schedule(self, after_s: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._is_due = after_s < _TIDY_S
        if not self._is_closed:
            self._timer = asyncio.get_running_loop().call_later(after_s, self._hand_over)

    def _hand_over(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._idle.clear()
        for name, queued in self._queued.items():
            self._writing[name] += queued
            queued.clear()
        loop, now_ns, now_s = asyncio.get_running_loop(), system.time_ns(), system.monotonic()
        must_tidy = now_s >= self._tidy_at_s
        if must_tidy:
            self._tidy_at_s = now_s + _TIDY_S

        def write() -> None:
            errors: list[Exception] = []
            for name, series in self._series.items():
                with _collected(errors):
                    series.write(self._writing[name], now_ns)
                with _collected(errors):
                    if must_tidy:
                        series.tidy(now_ns)
            with suppress(RuntimeError):  # the loop has ended
                loop.call_soon_threadsafe(self._on_written, errors)

        try:
            system.start_thread(write, "access log")  # a daemon: a hung disk must not delay a stop
        except RuntimeError as error:
            self._on_written([error])

    def _on_written(self, errors: list[Exception]) -> None:
        for series in self._series.values():
            for name in series.removed_early:
                self._counters.access_files_removed_early += 1
                self._warn(f"access_log.max_bytes is reached: {name} is removed before its time")
                self._put(USERS, msgspec.structs.replace(self._own_line("removed"), file=name))
            series.removed_early.clear()
        if errors:
            self._counters.access_write_errors += 1
            self._warn(f"the access log cannot be written, and its lines wait: {errors[0]}")
        elif self._lost:
            line = msgspec.structs.replace(self._own_line("lost"), count=self._lost)
            self._queued[USERS].append(_encode(line))
            self._lost = 0
        self._idle.set()
        has_lines = any(self._queued.values())
        self._schedule(_RETRY_S if errors else WRITE_AFTER_S if has_lines else _TIDY_S)


@contextmanager
def _collected(errors: list[Exception]) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # whatever fails, the process goes on and reports it
        errors.append(error)


def _harmless(text: str) -> str:
    return text if _HARMLESS.fullmatch(text) else "*"
