"""The steps that sign-up and password reset share: the request for a mail, and its link.

The token of a link is an encrypted ticket, so no process stores it or needs to look it up. It works
once because its use changes the replicated state: the user's name is taken, or the password's
generation has passed.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Annotated, Any, Final

from msgspec import Meta, Struct

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.addresses import origin
from replicated_exchange.cluster.server.admission.delays import bound
from replicated_exchange.cluster.server.admission.passwords import hash_user_password
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.gateway.http.authentication import Authentication
from replicated_exchange.gateway.http.counters import Counters
from replicated_exchange.gateway.http.endpoint import Call
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.rate_limit import RateLimit
from replicated_exchange.gateway.login.sealing import Tickets
from replicated_exchange.gateway.web.post_trade import NotServed, PostTrade
from replicated_exchange.gateway.web.signup.digests import digests_of
from replicated_exchange.gateway.web.signup.registry import Registry
from replicated_exchange.gateway.web.signup_settings import SignupSettings
from replicated_exchange.protocols.mail_addresses import ONE_ADDRESS, bare_address

ANSWER_S: Final = 0.25
"""A request for a mail takes at least this long, which hides the few steps that depend on whether
the address is registered."""
_NOTICE_S: Final = 2.0
_USES_AT_ONCE: Final = 20
"""Of one link, and one more each minute. A use may cost a password hash."""
_CODES_PER_MINUTE: Final = 600
"""Of one client. Each is a query to the leader. Nobody can guess a code, and a wrong one sends no
mail, so requests with a code need no lower limit."""
_AGAIN_S: Final = 3_600

_of_limits = LimitedLog(system.logger(__name__))

Email = Annotated[str, Meta(max_length=300, examples=["ann@example.com"])]
Token = Annotated[str, Meta(max_length=1_024, description="The part of the link after `=`.")]


class MailRequested(Struct):
    """The answer is the same whether the address is registered or not."""

    linkMinutes: int


class LinkToken(Struct, forbid_unknown_fields=True):
    """Showing a link does not use it."""

    token: Token


class Links:
    """All methods raise ApiError."""

    def __init__(
        self,
        settings: SignupSettings,
        authentication: Authentication,
        post_trade: PostTrade,
        counters: Counters,
        registry: Registry,
    ) -> None:
        self.settings, self._registry = settings, registry
        self._proxy, self._post_trade, self._counters = authentication.proxy, post_trade, counters
        self._tickets = Tickets(authentication.tokens.ticket_key, 60 * settings.link_minutes)
        self._of_clients = RateLimit(
            settings.attempts_per_client / 60, settings.attempts_per_client
        )
        self._of_invited = RateLimit(_CODES_PER_MINUTE, _CODES_PER_MINUTE)
        self._may_repeat: dict[tuple[str, str], float] = {}
        """By client and address: until when one repetition of a counted request is free."""
        self._of_links = RateLimit(1, _USES_AT_ONCE)
        self._hashing = asyncio.Lock()

    @asynccontextmanager
    async def request(
        self, call: Call, purpose: str, *, has_code: bool = False
    ) -> AsyncIterator[str]:
        """Admit a request for a mail, and yield its address in small letters. Mail goes to that
        form, so a link proves the address under which it is registered."""
        self._admit(call)
        if (address := bare_address(call.body.email.strip())) is None:
            raise ApiError(Code.INVALID_FIELD, f"email is not valid: {ONE_ADDRESS}")
        client = origin(self._proxy.peer(call.request))
        if has_code:
            self._count(self._of_invited, client, "from your IP address")
        else:
            self._count_stranger(f"{purpose} from {client}", address.lower())
        end_s = system.monotonic() + ANSWER_S
        try:
            yield address.lower()
        finally:
            await asyncio.tasks.sleep(end_s - system.monotonic())

    def token(self, purpose: str, *values: str | int) -> str:
        text = json.dumps(values, separators=(",", ":"))
        # At other lengths base64 ends in a letter or digit. Mail programs drop a last - or _.
        return self._tickets.make((text if len(text) % 3 else f"{text} ").encode(), purpose)

    def values_of(self, call: Call, purpose: str) -> list[Any]:
        """The values of the request's token. The first is an address."""
        self._admit(call)
        if (text := self._tickets.read(call.body.token, purpose)) is None:
            raise ApiError(
                Code.LINK_ENDED, "the link is incomplete or has expired: ask for a new one"
            )
        self._count(self._of_links, text.decode(), "with this link")
        return list(json.loads(text))

    async def mail(self, kind: str, address: str, **more: str) -> None:
        """Return when the post-trade process has counted the request, and has stored the mail. It
        also stores the key of the addresses, so it has that before a link can be used."""
        key = self._registry.key
        more |= {"key_id": digests_of("", key).key_id, "key": key.hex()}
        await self._post_trade.call(
            "POST", "/letters", body={"kind": kind, "address": address} | more
        )

    async def report_confirmation(self, address: str, user: str) -> None:
        """Hasten the welcome mail. The post-trade process also finds the new user by itself."""
        with suppress(ApiError, TimeoutError):
            async with asyncio.timeout(_NOTICE_S):
                await self.mail("confirmed", address, user=user)

    async def hashed(self, password: str) -> str:
        async with self._hashing:  # a hash occupies a core for 50 ms
            return str(await asyncio.to_thread(hash_user_password, password))

    def _admit(self, call: Call) -> None:
        if not self.settings.is_enabled:
            raise NotServed
        if "Origin" in call.request.headers:
            self._proxy.check_origin(call.request)

    def _count_stranger(self, client: str, address: str) -> None:
        if system.time() < self._may_repeat.pop((client, address), 0):
            return
        try:
            self._count(self._of_clients, client, "from your IP address")
        except ApiError:
            _of_limits.warning(
                "a %s exceeds signup.attempts_per_client: give a class an invitation code, and set "
                "web.trusted_proxies behind a proxy",
                client,
            )
            raise
        self._may_repeat[client, address] = system.time() + _AGAIN_S
        bound(self._may_repeat)

    def _count(self, limit: RateLimit, key: str, which: str) -> None:
        if wait_s := limit.take(key, system.time()).wait_s:
            self._counters.refused += 1
            detail = f"there were too many attempts {which}: wait {wait_s} s"
            raise ApiError(Code.TOO_MANY_REQUESTS, detail, headers={"Retry-After": str(wait_s)})
