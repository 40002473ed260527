"""The routes that send a browser to the OpenID provider, and take it back."""

from __future__ import annotations

import asyncio
import hmac
from typing import Final

import msgspec

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.known_hosts import is_same_origin
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.gateway.http.access_log import CODE
from replicated_exchange.gateway.http.authentication import Pending
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import Code
from replicated_exchange.gateway.login.id_tokens import Refused
from replicated_exchange.gateway.login.logins import LOGGED_OUT, PENDING_S, Logins
from replicated_exchange.gateway.login.provider import Flow, Provider, Unavailable
from replicated_exchange.gateway.login.subjects import forms_of
from replicated_exchange.oms.state.users import User

CALLBACK: Final = "/v1/login/callback"
_PURPOSE: Final = "login through the provider"

logger = system.logger(__name__)


class LoginOptions(msgspec.Struct):
    """`provider` is the name of the OpenID provider; null: there is none."""

    provider: str | None
    passkeys: bool


class ProviderHandlers:
    """A browser learns only that a login has failed. The log has the reason."""

    def __init__(self, logins: Logins) -> None:
        self._logins = logins
        self._settings = logins.settings
        self._provider = Provider(logins.settings)
        self._cookie = f"{logins.authentication.cookie}_flow"
        self._log = LimitedLog(logger)

    def routes(self) -> list[Route]:
        """The routes of this file."""
        public = Access.PUBLIC
        options = Route(
            *("GET", "/v1/login/options", self.options, "Show the ways to log in", public),
            answer=LoginOptions,
        )
        if not self._settings.provider_issuer:
            return [options]
        return [
            options,
            Route(
                "GET", "/v1/login/provider", self.start, "Go to the provider", public, status=303
            ),
            Route("GET", CALLBACK, self.finish, "Return from the provider", public, status=303),
        ]

    async def options(self, _: Call) -> LoginOptions:
        """GET /v1/login/options."""
        settings = self._settings
        provider = settings.provider_name if settings.provider_issuer else None
        return LoginOptions(provider, settings.passkeys)

    async def start(self, call: Call) -> web.Response:
        """GET /v1/login/provider."""
        page = self._page_url(call.request.host)
        must_ask = self._settings.provider_always_asks or LOGGED_OUT in call.request.cookies
        flow = Flow.new(page + CALLBACK, must_ask=must_ask)
        try:
            response = _to(await self._provider.authorization_url(flow))
        except Unavailable as error:
            return self._failed(error)
        ticket = self._logins.tickets.make(msgspec.json.encode(flow), _PURPOSE)
        # A browser sends no Strict cookie when it returns from another site.
        response.set_cookie(
            *(self._cookie, ticket),
            max_age=PENDING_S,
            path=CALLBACK,
            httponly=True,
            samesite="Lax",
            secure=page.startswith("https:") or None,
        )
        return response

    async def finish(self, call: Call) -> web.Response:
        """GET /v1/login/callback."""
        try:
            user = await self._user(call.request)
        except (Refused, Unavailable) as error:
            response = self._failed(error)
        else:
            pending = Pending.CODE if user.has_factor else Pending.NOTHING
            if not user.has_factor and await self._logins.needs_factor(user):
                pending = Pending.ENROLMENT
            response = self._logins.with_login(_to("/"), user, pending)
            response.del_cookie(LOGGED_OUT)
        response.del_cookie(self._cookie, path=CALLBACK)
        return response

    async def _user(self, request: web.Request) -> User:
        issuer, query, directory = (
            self._settings.provider_issuer,
            request.query,
            self._logins.directory,
        )
        ticket = self._logins.tickets.read(request.cookies.get(self._cookie, ""), _PURPOSE)
        if ticket is None:
            raise Refused("this browser has started no login in the last ten minutes")
        flow = msgspec.json.decode(ticket, type=Flow)
        state, code = query.get("state", ""), query.get("code", "")
        if not (state.isascii() and hmac.compare_digest(state, flow.state)):
            raise Refused("the state parameter does not match this browser's latest login")
        if query.get("iss", issuer) != issuer:  # RFC 9207
            raise Refused("the answer is from another issuer")
        if not (code and code.isascii()):
            raise Refused(f"the provider answers with the error {query.get('error')!r:.100}")
        subject = await self._provider.subject_of(flow, code)
        try:
            key_file = self._settings.subject_key_file
            forms = await asyncio.to_thread(forms_of, subject, issuer, key_file)
        except ValueError as error:
            raise Unavailable(str(error)) from error
        linked = (directory.users.with_subject(directory.owner, issuer, each) for each in forms)
        user = next(filter(None, linked), None)
        if user is None:
            raise Refused(f"subject {subject!r:.300} has no user here: see `exchange users link`")
        return user

    def _page_url(self, host: str) -> str:
        """The provider accepts only the URLs that are registered with it, whatever `host` is."""
        known = (url for url in self._settings.page_urls if is_same_origin(url, host))
        own = f"{'https' if self._logins.is_secure else 'http'}://{host}"
        return next(known, self._logins.authentication.proxy.public_url or own)

    def _failed(self, error: Refused | Unavailable) -> web.Response:
        self._log.warning("a login through the provider has failed: %s", error)
        is_refused = isinstance(error, Refused)
        response = _to(f"/?login={'refused' if is_refused else 'unavailable'}")
        response[CODE] = int(Code.NOT_AUTHENTICATED if is_refused else Code.FAILED)
        return response


def _to(url: str) -> web.Response:
    return web.Response(status=303, headers={"Location": url, "Referrer-Policy": "no-referrer"})
