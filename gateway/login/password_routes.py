"""The routes with which a person logs in to a page, logs out, and changes the password."""

from __future__ import annotations

import asyncio
from typing import Annotated, Final

from msgspec import Meta, Struct

from replicated_exchange.cluster.server.admission.passwords import (
    MAX_PASSWORD_LENGTH,
    hash_user_password,
)
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.gateway.http.authentication import NOBODY
from replicated_exchange.gateway.http.endpoint import Access, Call, Route, problem_response
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.login.logins import Logins
from replicated_exchange.gateway.login.passkey_json import Assertion
from replicated_exchange.gateway.login.weak_passwords import weakness

NEW_PASSWORD_LENGTH_MIN: Final = 8

Text = Annotated[str, Meta(max_length=256)]
NewPassword = Annotated[
    str,
    Meta(
        min_length=NEW_PASSWORD_LENGTH_MIN,
        max_length=MAX_PASSWORD_LENGTH,
        description="Printable characters. A password that is easy to guess is refused.",
    ),
]


def check_new_password(field: str, password: str, *names: str) -> None:
    """Raise ApiError for a NewPassword that cannot be hashed, or is easy to guess from `names`."""
    if not password.isprintable():
        raise ApiError(Code.INVALID_FIELD, f"{field} must consist of printable characters")
    if cause := weakness(password, names):
        detail = f"the new password {cause}: choose another, such as three unrelated words"
        raise ApiError(Code.INVALID_FIELD, detail)


class Login(Struct, forbid_unknown_fields=True):
    """User name and password. A user with a second factor adds a code, a recovery code or the
    answer of a passkey."""

    user: Text
    password: Text
    code: Text = ""
    passkey: Assertion | None = None


class PasswordChange(Struct, forbid_unknown_fields=True):
    """The present password of the user, the new one, and a second factor as for a login."""

    password: Text
    newPassword: NewPassword
    code: Text = ""
    passkey: Assertion | None = None


class PasswordHandlers:
    """Logins with a password, which a cookie carries."""

    def __init__(self, logins: Logins, person: type[Struct]) -> None:
        self._logins = logins
        self._directory = logins.directory
        self._person = person
        self._hashing = asyncio.Lock()

    def routes(self) -> list[Route]:
        """The routes of this file."""
        public, person = Access.PUBLIC, self._person
        return [
            Route(
                *("POST", "/v1/login", self.log_in, "Log in with a password", public),
                body=Login,
                answer=person,
            ),
            Route("POST", "/v1/logout", self.log_out, "End a login", public, status=204),
            Route(
                *("GET", "/v1/me", self.me, "Show who is logged in", Access.LOGGING_IN),
                answer=person,
            ),
            Route(
                *("POST", "/v1/password", self.change_password, "Change the password"),
                access=Access.USER,
                body=PasswordChange,
                answer=person,
            ),
        ]

    async def log_in(self, call: Call) -> web.Response:
        """POST /v1/login."""
        if "Origin" in call.request.headers:
            self._logins.authentication.proxy.check_origin(call.request)
        asked: Login = call.body
        user = await self._logins.by_password(
            call, asked.user, asked.password, asked.code, asked.passkey
        )
        if user is None:
            raise ApiError(Code.WRONG_PASSWORD)
        return await self._logins.logged_in(user)

    async def log_out(self, call: Call) -> web.Response:
        """POST /v1/logout. The browser forgets its cookie even if the exchange does not answer."""
        authentication = self._logins.authentication
        identity = authentication.identify(call.request) or NOBODY  # also a pending login
        if identity.claims is None and identity is not NOBODY:
            detail = "an API key has no login to end: revoke it on the page, under Account"
            raise ApiError(Code.INVALID_FIELD, detail)
        response = web.Response(status=204)
        if identity.claims is not None:
            try:
                await self._directory.end_login(identity.user, identity.claims.login)
            except ApiError as error:
                response = problem_response(error)
        return self._logins.without_login(response)

    async def me(self, call: Call) -> Struct:
        """GET /v1/me."""
        return self._logins.person_of(call.identity)

    async def change_password(self, call: Call) -> web.Response:
        """POST /v1/password. All logins and tokens of the user end, and the caller gets a new
        login."""
        asked: PasswordChange = call.body
        name = call.identity.user.name
        check_new_password("newPassword", asked.newPassword, name)
        user = await self._logins.by_password(call, name, asked.password, asked.code, asked.passkey)
        if user is None:
            raise ApiError(Code.NOT_THE_PASSWORD)
        async with self._hashing:  # a hash occupies a core for 50 ms
            if not self._directory.is_current(user):
                raise ApiError(Code.NOT_THE_PASSWORD)
            hashed = await asyncio.to_thread(hash_user_password, asked.newPassword)
        changed = await self._directory.change_password(user, str(hashed))
        if changed is None:
            raise ApiError(Code.NOT_THE_PASSWORD)
        return await self._logins.logged_in(changed)
