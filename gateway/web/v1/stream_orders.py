"""Orders over `/v1/stream`. A message stands for a request to `/v1/orders`: it passes the same
checks and the same handler, and its answer has the same status and body.

Each request runs in a task. Tasks start in the order of the messages, and a handler sends its
command before it first waits, so the commands of one connection reach the log in that order.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Annotated, Any, Final, Literal

import msgspec
from msgspec import Meta, Raw, Struct, structs

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server import bugs
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.gateway.http.access_log import record_answer, record_message
from replicated_exchange.gateway.http.decoding import invalid, json_decoder
from replicated_exchange.gateway.http.endpoint import ARRIVED_S, Answer, Call, Endpoints, Route
from replicated_exchange.gateway.http.errors import ApiError, Code, Problem
from replicated_exchange.gateway.http.readers import Reader
from replicated_exchange.gateway.web.lookup import Lookup
from replicated_exchange.gateway.web.v1.models import ClientOrderId
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.protocols.event_positions import Position

ACTIONS: Final = {
    "enter": ("POST", "/v1/orders"),
    "replace": ("PATCH", "/v1/orders/{orderId}"),
    "cancel": ("DELETE", "/v1/orders/{orderId}"),
}
_FIELDS: Final = {
    "enter": "only `order`",
    "replace": "`order` with the new values, and either orderId or origClientOrderId",
    "cancel": "either orderId or origClientOrderId, and nothing else",
}
IN_FLIGHT_MAX: Final = 1_000
"""Unanswered requests of one connection."""
_STOP_S: Final = 1.0
"""How long a gateway that stops waits for the exchange, before it answers PENDING."""
_RETRY: Final = {"Retry-After": "1"}

RequestId = (
    Annotated[str, Meta(min_length=1, max_length=64)] | Annotated[int, Meta(ge=0, le=2**53 - 1)]
)


class _Head(Struct, gc=False):
    """The part of a request that its answer needs."""

    action: Literal["enter", "replace", "cancel"]
    id: RequestId | None = None


class OrderMessage(Struct, forbid_unknown_fields=True, gc=False):
    """`order` is the body of the REST request. `orderId` or `origClientOrderId` names the order
    that is replaced or canceled."""

    action: Literal["enter", "replace", "cancel"]
    id: RequestId
    order: Raw = Raw()
    orderId: str | None = None
    origClientOrderId: ClientOrderId | None = None


class AnswerMessage(Struct, omit_defaults=True, gc=False, tag_field="type", tag="ANSWER"):
    """The status and body of the REST answer. `sequence`, `remaining` and `retryAfter` are its
    headers Exchange-Sequence, X-RateLimit-Remaining and Retry-After."""

    id: str | int | None
    status: int
    body: Any
    sequence: Position
    remaining: int | None = None
    retryAfter: int | None = None


_encode: Final = msgspec.json.Encoder().encode
_decode: Final = msgspec.json.Decoder(OrderMessage).decode
_decode_head: Final = msgspec.json.Decoder(_Head).decode
_NOT_DECODED: Final = (msgspec.DecodeError, ValueError, RecursionError)


@dataclass(slots=True)
class Sender:
    """One connection."""

    reader: Reader
    handshake: web.Request
    is_recorded: bool
    """Whether the process has an access log."""
    in_flight: int = 0
    answers: list[tuple[bytes, int]] = field(default_factory=list)

    def answer(self, message: bytes) -> None:
        """The requests that one batch of events completes are answered with one write."""
        self.answers.append((message, 0))
        if not self.in_flight:
            self._write()
        elif len(self.answers) == 1:
            asyncio.get_running_loop().call_soon(self._write)

    def _write(self) -> None:
        if self.answers:
            self.reader.put_all(self.answers)
            self.answers.clear()


class StreamOrders:
    """Carries out the orders, replaces and cancels of all connections."""

    def __init__(self, endpoints: Endpoints, routes: Sequence[Route], lookup: Lookup) -> None:
        """`routes` are those of /v1/orders."""
        self._endpoints = endpoints
        self._counters = lookup.entries[0].counters
        self._lookup = lookup
        by_path = {(route.method, route.path): route for route in routes}
        self._routes = {action: by_path[path] for action, path in ACTIONS.items()}
        self._decoders: dict[str, Callable[[Any], Any]] = {
            action: json_decoder(route.body) for action, route in self._routes.items() if route.body
        }
        self._loop = asyncio.get_running_loop()
        self._tasks: dict[int, asyncio.Task[None]] = {}
        """By the identity of the message."""
        self._is_stopping = False

    async def take(self, sender: Sender, text: str) -> bool:
        """Start a request, and return when the next one may follow. False if the message is none
        of ACTIONS."""
        try:
            message = _decode(text)
        except _NOT_DECODED as error:
            return self._refuse(sender, text, error)
        is_found = None if message.origClientOrderId is None else asyncio.Event()
        self._tasks[id(message)] = self._loop.create_task(self._serve(sender, message, is_found))
        if is_found is not None:
            await is_found.wait()
        return True

    async def close(self) -> None:
        """Refuse further requests, and return when the others have their answers."""
        self._is_stopping = True
        for _ in range(2):
            if self._tasks:
                await asyncio.wait(self._tasks.values(), timeout=_STOP_S)
            for entry in self._lookup.entries if self._tasks else ():
                entry.give_up()

    def _refuse(self, sender: Sender, text: str, error: Exception) -> bool:
        """Answer a request that has a wrong field. Its `id` is null if that cannot be read."""
        try:
            request_id = _decode_head(text).id
        except _NOT_DECODED as in_head:
            if not (isinstance(error, RecursionError) or str(in_head).endswith("`$.id`")):
                return False
            request_id, error = None, in_head
        refusal = invalid(error, OrderMessage)
        answer = AnswerMessage(request_id, refusal.status, refusal.problem, self._lookup.position())
        sender.reader.put(_encode(answer))
        record_message(sender.handshake, "")
        return True

    async def _serve(
        self, sender: Sender, message: OrderMessage, is_found: asyncio.Event | None
    ) -> None:
        """Answer a request. `is_found` is set when it no longer looks for the ID of its order."""
        started_s, code = system.monotonic(), 0
        ARRIVED_S.set(started_s)
        route = self._routes[message.action]
        headers: dict[str, str] = {}
        sender.in_flight += 1
        try:
            identity = self._endpoints.admit_again(sender.reader.identity, route.access, headers)
            body, order_id = self._checked(sender, message), message.orderId or ""
            further: list[str] = []
            if is_found is not None:
                order_id, *further = await self._ids_of(identity.user.account, message)
                is_found.set()
            call = Call(identity, sender.handshake, body, None, {"orderId": order_id})
            found: Answer = await (
                _cancel_each(route, call, further) if further else route.handler(call)
            )
            body, status = found.value, found.status
        except Exception as error:
            body = _problem_of(error, headers)
            status, code = body.status, body.code
            self._counters.errors += 1
        finally:
            sender.in_flight -= 1
            del self._tasks[id(message)]
            if is_found is not None:
                is_found.set()
        answer = AnswerMessage(message.id, status, body, self._lookup.position())
        if remaining := headers.get("X-RateLimit-Remaining"):
            answer.remaining = int(remaining)
        if wait_s := headers.get("Retry-After"):
            answer.retryAfter = int(wait_s)
        sender.answer(_encode(answer))
        if sender.is_recorded:
            record_answer(sender.handshake, message.action, status, code, body.orderId, started_s)

    def _checked(self, sender: Sender, message: OrderMessage) -> Any:
        """The decoded body of a request that may be carried out. Raises ApiError."""
        if self._is_stopping:
            detail = "the gateway is stopping, so this request was not sent: use another gateway"
            raise ApiError(Code.EXCHANGE_AWAY, detail, headers=_RETRY)
        if sender.in_flight > IN_FLIGHT_MAX * (2 if message.action == "cancel" else 1):
            detail = f"{IN_FLIGHT_MAX} requests of this connection have no answer: wait for them"
            raise ApiError(Code.TOO_MANY_REQUESTS, detail, headers=_RETRY)
        decode = self._decoders.get(message.action)
        names = (message.orderId is not None) + (message.origClientOrderId is not None)
        if names != (message.action != "enter") or bool(message.order) != (decode is not None):
            detail = f"besides action and id, {message.action} takes {_FIELDS[message.action]}"
            raise ApiError(Code.INVALID_FIELD, detail)
        return None if decode is None else decode(message.order)

    async def _ids_of(self, account: str, message: OrderMessage) -> list[str]:
        """The ID of the order that has or had the `origClientOrderId` today. Two partitions may
        each have an open one, and a cancel then means both. Raises ApiError."""
        name, order = message.origClientOrderId or "", None
        for entry in self._lookup.entries:
            request = entry.under_way(web_session(account), name)
            if request is not None and entry.is_current and await entry.answer(request):
                order = request.changes[0].order if request.changes else order
        if (order := order or await self._lookup.named_today(account, name)) is None:
            raise ApiError(Code.NOT_FOUND, f"no order of today has the client order ID {name}")
        if not self._lookup.entries[1:]:
            return [order.order_id]
        ids = [x.order_id for x in (order, *self._lookup.namesakes(order, name)) if x.is_open]
        if len(ids) > 1 and message.action != "cancel":
            detail = f"the orders {' and '.join(ids)} have the client order ID {name}: give orderId"
            raise ApiError(Code.NAME_USED, detail)
        return ids or [order.order_id]


async def _cancel_each(route: Route, call: Call, further: Sequence[str]) -> Any:
    """Cancel the order of a call and further ones. The answer is the least successful one."""
    calls = call, *(structs.replace(call, parts={"orderId": each}) for each in further)
    results = await asyncio.gather(*map(route.handler, calls), return_exceptions=True)
    worst = max(results, key=lambda each: getattr(each, "status", 500))
    if isinstance(worst, BaseException):
        raise worst
    return worst


def _problem_of(error: Exception, headers: dict[str, str]) -> Problem:
    """The body of the answer to a request that has failed. Adds the headers of a refusal."""
    if not isinstance(error, ApiError):
        bugs.report(error, "a request on /v1/stream failed")
        return ApiError(Code.FAILED).problem
    headers |= error.headers
    return error.problem
