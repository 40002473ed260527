"""The routes with which a person who has a mail address replaces a forgotten password.

The link stands for the old password, and for nothing more. A second factor is needed as for any new
password: otherwise each reset would end the delay after wrong codes.
"""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from replicated_exchange.gateway.http.access_log import NOTE
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.login.logins import Logins
from replicated_exchange.gateway.login.passkey_json import Assertion
from replicated_exchange.gateway.login.password_routes import NewPassword, Text, check_new_password
from replicated_exchange.gateway.web.signup.links import (
    Email,
    Links,
    LinkToken,
    MailRequested,
    Token,
)
from replicated_exchange.gateway.web.signup.registry import Registry
from replicated_exchange.oms.state.users import User

_PURPOSE: Final = "password reset"
_USED: Final = "the link has been used, or the user's credentials have changed: ask for a new one"


class ResetRequest(Struct, forbid_unknown_fields=True):
    """The address gets a link, if a user has it."""

    email: Email


class ResetLink(Struct):
    """`needsFactor`: the user has a second factor, which the reset needs."""

    email: str
    needsFactor: bool
    hasPasskeys: bool


class Reset(Struct, forbid_unknown_fields=True):
    """A user with a second factor adds a code, a recovery code, or the answer of a passkey to
    `POST /v1/login/challenge`."""

    token: Token
    password: NewPassword
    code: Text = ""
    passkey: Assertion | None = None


class ResetHandlers:
    """Any gateway can take any step."""

    def __init__(self, links: Links, registry: Registry, logins: Logins) -> None:
        self._links, self._registry, self._logins = links, registry, logins
        self._directory = logins.directory

    def routes(self) -> list[Route]:
        """The routes of this file."""
        path, public = "/v1/password-reset", Access.PUBLIC
        return [
            Route(
                *("POST", path, self.request, "Ask for the mail that resets a password", public),
                body=ResetRequest,
                answer=MailRequested,
                status=202,
            ),
            Route(
                *("POST", f"{path}/link", self.show_link, "Show the link of a reset", public),
                body=LinkToken,
                answer=ResetLink,
            ),
            Route(
                *("POST", f"{path}/confirm", self.confirm, "Set a password, and end all logins"),
                access=public,
                body=Reset,
                status=204,
            ),
        ]

    async def request(self, call: Call) -> MailRequested:
        """POST /v1/password-reset. An unknown address is counted as a known one is."""
        async with self._links.request(call, _PURPOSE) as address:
            digests, facts = await self._registry.look_up(address, makes_key=True)
            user = self._user(facts.user)
            name, generation = ("", 0) if user is None else (user.name, user.generation)
            letter = {"user": name, "token": self._links.token(_PURPOSE, address, name, generation)}
            kind = "reset" if name else "unknown"
            await self._links.mail(kind, address, counted_as=digests.address.hex(), **letter)
        return MailRequested(self._links.settings.link_minutes)

    async def show_link(self, call: Call) -> ResetLink:
        """POST /v1/password-reset/link."""
        address, user = await self._holder(call)
        return ResetLink(address, user.has_factor, bool(user.passkeys and self._logins.passkeys))

    async def confirm(self, call: Call) -> None:
        """POST /v1/password-reset/confirm."""
        asked: Reset = call.body
        address, user = await self._holder(call)
        check_new_password("password", asked.password, user.name, address)
        if user.has_factor and not await self._logins.by_factor(
            call, user, asked.code, asked.passkey
        ):
            raise ApiError(Code.WRONG_CODE)
        hashed = await self._links.hashed(asked.password)
        if await self._directory.change_password(user, hashed) is None:
            raise ApiError(Code.LINK_ENDED, _USED)
        if self._logins.mail:
            await self._logins.mail.report("changed", user.name, address)

    async def _holder(self, call: Call) -> tuple[str, User]:
        """The address and the user of a link that is still valid. Raises ApiError."""
        address, name, generation = self._links.values_of(call, _PURPOSE)
        call.request[NOTE].claimed = name
        _, facts = await self._registry.look_up(address)
        user = self._user(facts.user)
        if user is None or (user.name, user.generation) != (name, generation):
            raise ApiError(Code.LINK_ENDED, _USED)
        return address, user

    def _user(self, name: str) -> User | None:
        """A user who logs in at a provider must not get a password beside it."""
        user = self._directory.users.get(name)
        return None if user is None or user.subject else user
