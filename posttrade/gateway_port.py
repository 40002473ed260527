"""The port at which web gateways send the requests of their users to the post-trade process.

A gateway has checked the user's login, so routes trust the user and the account that it names. The
port therefore admits only web gateways: by their certificates, or without TLS by a shared key.
A route for operators is the exception. With TLS it admits only operators and their page.
"""

from __future__ import annotations

import asyncio
import hmac
import json
import re
import ssl
from collections.abc import Awaitable, Callable, Sequence
from enum import Enum, auto
from typing import Final, NamedTuple

from replicated_exchange.cluster.members.access import Names
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.http_server import HttpServer
from replicated_exchange.cluster.server.tls import Listener, PeerRefused, is_client, names_of
from replicated_exchange.cluster.settings import Address
from replicated_exchange.posttrade.gateway_roles import GatewayRoles

_CONNECTIONS_MAX: Final = 800
"""A quarter of them may come from one machine."""
_IDLE_S: Final = 75.0
"""Longer than gateways keep idle connections."""
_BODY_BYTES_MAX: Final = 1 << 20


class Refusal(Exception):
    """A route refuses a request. The user reads the sentence. `status` is 400 (invalid), 403 (not
    allowed), 404 (not found), 429 (too often) or 503 (try again). `code` is for a caller that
    acts on one particular cause."""

    def __init__(self, status: int, sentence: str, code: str = "") -> None:
        super().__init__(sentence)
        self.status = status
        self.code = code


class Caller(Enum):
    """The certificates that may call a route."""

    WEB_GATEWAY = auto()
    OPERATOR = auto()
    """Also the operations page, which checks the role of its user."""


class PortRoute(NamedTuple):
    caller: Caller
    route: web.RouteDef


class Certificates(NamedTuple):
    """Admission with TLS."""

    context: ssl.SSLContext
    gateways: re.Pattern[str]
    """The names in the certificates of the web gateways, also of those that are added later."""
    is_operator: Callable[[Names], Awaitable[bool]]
    """Whether a certificate has the role of an operator or a page now. May raise Refusal."""
    roles: GatewayRoles | None = None
    may_read: Callable[[Names, str], Awaitable[bool]] | None = None
    """Whether another certificate may call the route for operators with this path."""


class GatewayPort:
    """Serves routes to peers that show one of the certificates, or else the key."""

    def __init__(
        self,
        bind: Address,
        http_names: Sequence[str],
        admission: Certificates | str,
        routes: Sequence[PortRoute],
    ) -> None:
        self._bind, self._admission = bind, admission
        application = web.Application(middlewares=[self._guard], client_max_size=_BODY_BYTES_MAX)
        self.callers = {
            added.resource: caller
            for caller, route in routes
            for added in application.add_routes([route])
        }
        self._http = HttpServer(application, http_names, _CONNECTIONS_MAX, _IDLE_S)
        context = admission.context if isinstance(admission, Certificates) else None
        self._listener = Listener("the port for web gateways", self._admit, context)

    @property
    def address(self) -> Address:
        """Where it listens, after start()."""
        return self._listener.address

    async def start(self) -> None:
        """Listen. Raises OSError if the port is taken."""
        await self._http.set_up()
        await self._listener.start(self._bind)

    async def close(self) -> None:
        self._listener.close()
        await self._http.close()

    def _admit(self, names: Names | None) -> asyncio.Protocol:
        if names is not None and not is_client(names):
            raise PeerRefused(f"{', '.join(sorted(names))} is not the name of a client")
        return self._http.connection()

    @web.middleware
    async def _guard(
        self, request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
    ) -> web.StreamResponse:
        if isinstance(self._admission, str):
            shown = request.headers.get("Authorization", "").encode(errors="replace")
            if not hmac.compare_digest(shown, f"Bearer {self._admission}".encode()):
                return _refused(401, "this port is for web gateways with the same web-logins.key")
        else:
            try:
                caller = self.callers.get(request.match_info.route.resource)
                await _check_certificate(self._admission, caller, request)
            except Refusal as refusal:
                return _refused(refusal.status, str(refusal), refusal.code)
        return await answer_refusals(request, handler)


@web.middleware
async def answer_refusals(
    request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
) -> web.StreamResponse:
    """Turn a route's Refusal into its answer."""
    try:
        return await handler(request)
    except Refusal as refusal:
        return _refused(refusal.status, str(refusal), refusal.code)


async def _check_certificate(
    admission: Certificates, caller: Caller | None, request: web.Request
) -> None:
    """Without a `caller` there is no such route, and the request can only get 404 or 405."""
    names = names_of(request.transport) if request.transport else Names()
    found = ", ".join(sorted(names))
    if caller is None:
        return
    if caller is Caller.OPERATOR:
        if admission.may_read is not None and await admission.may_read(names, request.path):
            return
        if not await admission.is_operator(names):
            raise Refusal(
                401,
                f"{found} is not an operator: grant that role with `exchange cluster access grant`",
            )
    elif not (own := Names(filter(admission.gateways.fullmatch, names))):
        raise Refusal(401, f"{found} is not the name of a web gateway: see web.gateway_id")
    elif admission.roles is not None:
        is_allowed = await admission.roles.allows(own)
        if is_allowed is None:
            raise Refusal(503, "the post-trade process cannot reach the exchange: try again")
        if not is_allowed:
            raise Refusal(
                401, "this certificate lacks the role web: see `exchange cluster access list`"
            )


def _refused(status: int, sentence: str, code: str = "") -> web.Response:
    body = json.dumps({"error": sentence, "code": code} if code else {"error": sentence})
    return web.Response(status=status, text=body, content_type="application/json")
