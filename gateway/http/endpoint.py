"""One table of routes: it registers handlers, authenticates, decodes requests, encodes answers.

A handler takes a Call and returns a value that msgspec encodes, or raises ApiError. Bodies and
parameters are msgspec types, from which gateway/http/openapi.py makes the definition for clients.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar
from enum import StrEnum
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.direct_requests import (
    DIRECT,
    Direct,
    DirectRoutes,
    Reply,
    Response,
)
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.gateway.http.access_log import CODE, NOTE, AccessLog, Note
from replicated_exchange.gateway.http.authentication import (
    KEY_HEADER,
    NOBODY,
    Authentication,
    Identity,
)
from replicated_exchange.gateway.http.counters import Counters
from replicated_exchange.gateway.http.decoding import (
    form,
    json_decoder,
    parameters,
    read_body,
    refuse_body,
    refuse_undefined,
)
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.rate_limit import RateLimit
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.state.users import User

JSON: Final = "application/json"
FORM: Final = "application/x-www-form-urlencoded"
PROBLEM_JSON: Final = "application/problem+json"
ARRIVED_S: Final = ContextVar("arrived_s", default=0.0)
"""When the request of this task was complete. The time that a client takes to send it is not the
gateway's."""
TRANSPORT: Final[ContextVar[asyncio.BaseTransport | None]] = ContextVar("transport", default=None)
"""The connection of that request."""

_encode: Final = msgspec.json.Encoder(decimal_format="string").encode


class Access(StrEnum):
    """The users that may call a route."""

    PUBLIC = "public"
    LOGGING_IN = "logging in"
    """Every user, also with a login that is pending."""
    USER = "user"
    VIEWER = "viewer"
    """Every user but the risk users of firms."""
    RISK = "risk"
    TRADER = "trader"
    OPERATOR = "operator"
    STAFF = "operator or compliance"
    COMPLIANCE = "compliance"

    def admits(self, role: int) -> bool:
        """Whether a user with this role has the access."""
        return self not in _ROLES or role in _ROLES[self]


_ROLES: Final = {
    Access.VIEWER: (UserRole.VIEWER, UserRole.TRADER, UserRole.OPERATOR, UserRole.COMPLIANCE),
    Access.RISK: (UserRole.RISK,),
    Access.TRADER: (UserRole.TRADER,),
    Access.OPERATOR: (UserRole.OPERATOR,),
    Access.STAFF: (UserRole.OPERATOR, UserRole.COMPLIANCE),
    Access.COMPLIANCE: (UserRole.COMPLIANCE,),
}
"""The roles that have an access. USER is open to every user."""
_CALLED: Final = {
    UserRole.OPERATOR: "an operator",
    UserRole.RISK: "a risk user",
    UserRole.COMPLIANCE: "a compliance officer",
}


DECLARED: Final = web.AppKey("access", dict[tuple[str, str], Access])
"""The access of each method and path of an application. A test fails for a route without one."""


class Call(msgspec.Struct, frozen=True):
    """A request, decoded. `body` and `query` have the types that the route declares, else None."""

    identity: Identity
    request: web.Request
    body: Any
    query: Any
    parts: dict[str, str] | None = None
    """The parts of the path, unless aiohttp's router has found them. The `request` of a message on
    a WebSocket is the handshake."""

    def path(self, name: str) -> str:
        """A part of the path."""
        return (self.parts or self.request.match_info)[name]


Handler = Callable[[Call], Awaitable[Any]]
_Serve = Callable[[web.Request], Awaitable[web.StreamResponse]]


class Route(NamedTuple):
    """One method of one path. `answer` is the type of what the handler returns; None: it returns a
    web.StreamResponse, or nothing with status 204."""

    method: str
    path: str
    handler: Handler
    summary: str
    access: Access
    body: Any = None
    query: Any = None
    answer: Any = None
    status: int = 200
    other_statuses: dict[int, str] = {}
    """Further statuses of success, with their meaning."""
    is_oauth: bool = False
    """The body is an HTML form instead of JSON, and errors follow RFC 6749, 5.2."""
    is_frequent: bool = False
    """Plain requests bypass aiohttp's server (cluster/server/direct_requests.py). The route has no
    query, and its handler returns a value."""
    media_types: tuple[str, ...] = ()
    """Those of a download, which the handler sends itself."""
    is_signed: bool = False
    """The handler gets the bytes of the body, and checks their signature before it decodes them."""

    def is_of(self, version: str) -> bool:
        """Whether it belongs to `v1`, or to `v2`, the interface in the shape of Alpaca's."""
        is_alpaca = self.path.startswith(("/v2", "/stream"))
        return is_alpaca is (version == "v2")


class Answer(msgspec.Struct, gc=False):
    """A value with another status, or with headers."""

    value: Any
    status: int = 200
    headers: dict[str, str] | None = None


class Endpoints:
    """Serves routes."""

    def __init__(
        self,
        authentication: Authentication,
        limit_of: Callable[[User], RateLimit],
        counters: Counters,
        last_seq: Callable[[], int | str],
        *,
        has_seen: Callable[[str], bool] | None = None,
        how_to_log_in: str = "",
        observe_read_s: Callable[[float], None] = lambda took_s: None,
        on_admission: Callable[[str], None] = lambda account: None,
        log: AccessLog | None = None,
    ) -> None:
        """`last_seq()` is the number of the last event that the gateway has seen: each answer has
        it, so that a client can ask another gateway for at least as much. `how_to_log_in` is a
        sentence for requests without valid credentials; "": they need an API key. `observe_read_s`
        gets the time of each GET for JSON, and `on_admission` the account of a user who may go on.
        `has_seen` judges a client's Exchange-Sequence where that is more than one number."""
        self._has_seen = has_seen or self._has_seen_event
        self._authentication = authentication
        self._limit_of = limit_of
        self._counters = counters
        self._last_seq = last_seq
        self._how_to_log_in = how_to_log_in
        self._observe_read_s = observe_read_s
        self._on_admission = on_admission
        self._log = log

    def register(self, application: web.Application, routes: Sequence[Route]) -> None:
        """Add routes to an application. HEAD is answered like GET, except for WebSockets."""
        for route in routes:
            respond = self._responding(route)
            if route.is_frequent:
                assert route.query is None, "a direct request has no query"
                application.setdefault(DIRECT, DirectRoutes()).add(
                    route.method, route.path, respond
                )
            serve = partial(_serve, respond)
            _add(application, route.method, route.path, serve, route.access)
            if route.method == "GET" and route.status != 101:
                _add(application, "HEAD", route.path, serve, route.access)

    def _responding(self, route: Route) -> Direct:
        decode: Callable[[bytes], Any] | None = None
        if route.body is not None:
            decode = partial(form, route.body) if route.is_oauth else json_decoder(route.body)
        if route.is_signed:
            decode = bytes
        counters, authentication, log = self._counters, self._authentication, self._log
        is_strict = route.method != "GET" and not route.is_oauth  # RFC 6749, 3.2
        is_read = route.method == "GET" and route.answer is not None and route.status != 101

        async def respond(
            request: web.Request, parts: dict[str, str], data: bytes | None
        ) -> Response:
            """`data` is the body, if it was read already."""
            counters.requests += 1
            headers = {"Cache-Control": "no-store"}
            note = request[NOTE] = Note(log, route.path)
            try:
                note.identity = authentication.identify(request)
                if note.identity is None:
                    note.key_id = request.headers.get(KEY_HEADER, "")
                    note.claimed = authentication.owner_of(note.key_id)
                identity = self.admit(note.identity, route.access, headers)
                if "Exchange-Sequence" in request.headers:
                    await self._wait_for_event(request.headers["Exchange-Sequence"])
                if is_strict and data is None:
                    await refuse_undefined(request, route.query, has_body=decode is not None)
                elif data and decode is None:
                    refuse_body(data)
                body = None
                if decode is not None:
                    body = decode(await read_body(request) if data is None else data)
                query = None if route.query is None else parameters(route.query, request)
                ARRIVED_S.set(arrived_s := system.monotonic())
                TRANSPORT.set(request.transport)
                try:
                    found = await route.handler(Call(identity, request, body, query, parts))
                finally:
                    if is_read:
                        self._observe_read_s(system.monotonic() - arrived_s)
            except ApiError as error:
                counters.errors += 1
                note.order = error.problem.orderId
                return problem_response(error.for_oauth() if route.is_oauth else error, headers)
            headers["Exchange-Sequence"] = str(self._last_seq())
            status = route.status
            if isinstance(found, Answer):
                if found.headers:
                    headers |= found.headers
                found, status = found.value, found.status
            elif isinstance(found, web.StreamResponse):
                if not found.prepared:
                    found.headers.update(headers)
                return found
            if log is not None:
                note.order = _order_in(found)
            if status == 204:
                return Reply(status, headers, b"")
            headers["Content-Type"] = JSON
            return Reply(status, headers, _encode(found))

        return respond

    def admit_again(self, identity: Identity, access: Access, headers: dict[str, str]) -> Identity:
        """`admit` for a message on an open WebSocket, whose credentials may have ended."""
        self._counters.requests += 1
        return self.admit(self._authentication.renewed(identity), access, headers)

    def admit(self, identity: Identity | None, access: Access, headers: dict[str, str]) -> Identity:
        """Count a request of this sender, and add the rate limit to the `headers` of its answer.
        Raises ApiError without permission, above the rate limit, and while the process is cut off
        from the exchange."""
        if identity is None:
            if distrust := self._authentication.directory.distrust:
                detail = f"this process accepts no credentials: {distrust}"
                raise ApiError(Code.CUT_OFF, detail, headers={"Retry-After": "5"})
            if access is not Access.PUBLIC:
                scheme = {} if self._how_to_log_in else {"WWW-Authenticate": "Bearer"}
                raise ApiError(Code.NOT_AUTHENTICATED, self._how_to_log_in, headers=scheme)
            return NOBODY
        if identity.pending and access is not Access.LOGGING_IN:
            if access is not Access.PUBLIC:
                raise ApiError(Code.LOGIN_PENDING)
            return NOBODY
        limit = self._limit_of(identity.user)
        allowance = limit.take(identity.rate_key, system.client_time())
        headers["X-RateLimit-Limit"] = f"{limit.burst}"
        headers["X-RateLimit-Remaining"] = f"{allowance.remaining}"
        headers["X-RateLimit-Reset"] = f"{allowance.reset_s}"
        if wait_s := allowance.wait_s:
            self._counters.refused += 1
            raise ApiError(
                Code.TOO_MANY_REQUESTS,
                f"more than {limit.burst} requests at once or {limit.per_minute} per minute: wait "
                f"{wait_s} s",
                headers={"Retry-After": str(wait_s)},
            )
        if not access.admits(identity.user.role):
            role = UserRole(identity.user.role)
            called = _CALLED.get(role, f"a {role.name.lower()}")
            detail = f"{identity.user.name} is {called}, and this request needs the role {access}"
            raise ApiError(Code.NOT_ALLOWED, detail)
        self._on_admission(identity.user.account)
        return identity

    async def _wait_for_event(self, text: str) -> None:
        """Return when the gateway has seen the event that a client knows from another gateway."""
        for _ in range(100):
            if self._has_seen(text):
                return
            await asyncio.tasks.sleep(0.01)
        raise ApiError(Code.BEHIND, headers={"Retry-After": "1"})

    def _has_seen_event(self, text: str) -> bool:
        if not (text.isascii() and text.isdigit() and len(text) < 20):
            raise ApiError(Code.INVALID_FIELD, "Exchange-Sequence must be the number of an event")
        return int(self._last_seq()) >= int(text)


async def _serve(respond: Direct, request: web.Request) -> web.StreamResponse:
    """Answer a request that has passed aiohttp's router."""
    found = await respond(request, {}, None)
    if not isinstance(found, Reply):
        return found
    return web.Response(body=found.body or None, status=found.status, headers=found.headers)


def _order_in(value: Any) -> str:
    """The order that an answer describes, as `exchange orders` finds it. The ids of Alpaca's
    interface are not those of the exchange."""
    name = (
        value.get("client_order_id") if isinstance(value, dict) else getattr(value, "orderId", "")
    )
    return name if isinstance(name, str) else ""


def add_public(application: web.Application, path: str, serve: _Serve) -> None:
    """Add a page that everybody may read, also while the process accepts no credentials."""
    for method in ("GET", "HEAD"):
        _add(application, method, path, serve, Access.PUBLIC)


def _add(
    application: web.Application, method: str, path: str, serve: _Serve, access: Access
) -> None:
    application.router.add_route(method, path, serve)
    application.setdefault(DECLARED, {})[method, path] = access


def json_response(
    value: Any, status: int = 200, headers: dict[str, str] | None = None
) -> web.Response:
    """The answer with a value; status 204 has none."""
    if status == 204:
        return web.Response(status=status, headers=headers)
    return web.Response(body=_encode(value), status=status, headers=headers, content_type=JSON)


def problem_response(error: ApiError, headers: dict[str, str] | None = None) -> web.Response:
    """The answer for an error."""
    response = web.Response(
        body=_encode(error.problem),
        status=error.status,
        headers={"Cache-Control": "no-store", **(headers or {}), **error.headers},
        content_type=JSON if error.problem.error else PROBLEM_JSON,
    )
    response[CODE] = int(error.code)
    if error.code in (Code.TOO_SLOW, Code.TOO_LARGE):  # the rest of the body is of no use
        response.force_close()
    return response


def error_as_problem(request: web.BaseRequest, error: web.HTTPError) -> web.Response:
    """The errors of aiohttp and of the HTTP server get the same body as all others."""
    path = request.path[:200]
    if isinstance(error, web.HTTPNotFound):
        refusal = ApiError(Code.NOT_FOUND, f"there is no path {path}")
    elif isinstance(error, web.HTTPMethodNotAllowed):
        allowed = ", ".join(sorted(error.allowed_methods))
        detail = f"{path} has no method {error.method}; it has {allowed}"
        refusal = ApiError(Code.WRONG_METHOD, detail, headers={"Allow": allowed})
    elif isinstance(error, web.HTTPClientError):
        refusal = ApiError(Code.INVALID_HTTP, (error.text or "").strip())
    else:
        refusal = ApiError(Code.FAILED)
    return problem_response(refusal)
