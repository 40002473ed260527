"""The routes with which a person sets a second factor up, renews it and removes it."""

from __future__ import annotations

from typing import Final, Literal

from msgspec import Struct

from cluster import system
from cluster.server.http_library import web
from gateway.http.authentication import Identity, Pending
from gateway.http.endpoint import Access, Call, Route, json_response
from gateway.http.errors import ApiError, Code
from gateway.login import codes
from gateway.login.logins import PENDING_S, Logins
from gateway.login.password_routes import Text
from oms.state.users import User

_PATH: Final = "/v1/second-factor"
_Confirmation = Literal["nothing", "password", "code", "login"]


class SecondFactor(Struct):
    """The second factor of a user, and the number of unused recovery codes. `confirmWith` is what
    an enrolment needs now; "login" is a new login through the provider."""

    isOn: bool
    recoveryCodes: int
    confirmWith: _Confirmation


class EnrolmentRequest(Struct, forbid_unknown_fields=True):
    """The password, or a code of the present factor, as `confirmWith` says."""

    password: Text = ""
    code: Text = ""


class Enrolment(Struct):
    """A new secret as text, as a URI, and as the rows of a QR code, in which 1 is dark. It takes
    effect when `ticket` is returned with a code, within ten minutes."""

    secret: str
    uri: str
    qrCode: list[str]
    ticket: str


class FirstCode(Struct, forbid_unknown_fields=True):
    """The ticket of an enrolment, and a code of its secret."""

    ticket: Text
    code: Text


class OneCode(Struct, forbid_unknown_fields=True):
    """A code of the authenticator, or a recovery code."""

    code: Text


class RecoveryCodes(Struct):
    """Each replaces the authenticator once. They are shown only in this answer."""

    recoveryCodes: list[str]


class FactorHandlers:
    """Each change ends all logins of the user, and gives the caller a new one."""

    def __init__(self, logins: Logins, person: type[Struct]) -> None:
        self._logins = logins
        self._person = person

    def routes(self) -> list[Route]:
        """The routes of this file."""
        pending, user = Access.LOGGING_IN, Access.USER
        return [
            Route("GET", _PATH, self.show, "Show the second factor", pending, answer=SecondFactor),
            Route(
                *("POST", f"{_PATH}/enrolment", self.enrol, "Get a new secret", pending),
                body=EnrolmentRequest,
                answer=Enrolment,
            ),
            Route(
                *("POST", _PATH, self.confirm, "Turn the second factor on", pending),
                body=FirstCode,
                answer=RecoveryCodes,
            ),
            Route(
                *("POST", f"{_PATH}/recovery-codes", self.renew, "Get new recovery codes", user),
                body=OneCode,
                answer=RecoveryCodes,
            ),
            Route(
                *("POST", f"{_PATH}/removal", self.remove, "Turn the second factor off", user),
                body=OneCode,
                status=204,
            ),
            Route(
                *("POST", "/v1/login/code", self.complete, "Complete a provider's login", pending),
                body=OneCode,
                answer=self._person,
            ),
        ]

    async def show(self, call: Call) -> SecondFactor:
        """GET /v1/second-factor."""
        user = _person(call)
        return SecondFactor(bool(user.secret), len(user.recovery), _confirmation(call.identity))

    async def enrol(self, call: Call) -> Enrolment:
        """POST /v1/second-factor/enrolment. A stolen cookie must not be enough for this."""
        import segno  # noqa: PLC0415

        user, logins, needed = _person(call), self._logins, _confirmation(call.identity)
        asked: EnrolmentRequest = call.body
        if needed == "code":
            await self._use(user, asked.code)
        elif needed == "login":
            detail = "your login is older than ten minutes: log out, and log in again first"
            raise ApiError(Code.NOT_ALLOWED, detail)
        elif needed != "nothing" and not await logins.by_password(
            call, user.name, asked.password, ""
        ):
            raise ApiError(Code.NOT_THE_PASSWORD)
        secret = system.token_bytes(codes.SECRET_BYTES)
        uri = codes.uri_of(secret, logins.settings.authenticator_name, user.name)
        rows = ["".join(map(str, row)) for row in segno.make_qr(uri, error="m").matrix]
        ticket = logins.tickets.make(secret, _purpose(user))
        return Enrolment(codes.secret_text(secret), uri, rows, ticket)

    async def confirm(self, call: Call) -> web.Response:
        """POST /v1/second-factor."""
        user = _person(call)
        asked: FirstCode = call.body
        secret = self._logins.tickets.read(asked.ticket, _purpose(user))
        step = 0 if secret is None else codes.step_of(secret, asked.code, system.time())
        if secret is None or not step:
            raise ApiError(Code.WRONG_CODE)
        return await self._set(user, step, self._logins.codes.sealed(user.name, secret))

    async def renew(self, call: Call) -> web.Response:
        """POST /v1/second-factor/recovery-codes."""
        user = await self._use(_person(call), call.body.code)
        return await self._set(user, user.last_step, user.secret)

    async def remove(self, call: Call) -> web.Response:
        """POST /v1/second-factor/removal."""
        user, logins = _person(call), self._logins
        if await logins.needs_factor(user):
            detail = (
                "2FA is required for your user: you can replace the second factor, but not "
                "remove it"
            )
            raise ApiError(Code.NOT_ALLOWED, detail)
        changed = await logins.directory.set_factor(
            await self._use(user, call.body.code), 0, "", ()
        )
        if changed is None:
            raise ApiError(Code.WRONG_CODE)
        return logins.with_login(web.Response(status=204), changed)

    async def complete(self, call: Call) -> web.Response:
        """POST /v1/login/code."""
        if call.identity.pending is not Pending.CODE:
            raise ApiError(
                Code.NOT_ALLOWED, "no single sign-on login is waiting for a code: log in again"
            )
        return await self._logins.logged_in(await self._use(call.identity.user, call.body.code))

    async def _use(self, user: User, code: str) -> User:
        found = await self._logins.by_code(user, code)
        if found is None:
            raise ApiError(Code.WRONG_CODE)
        return found

    async def _set(self, user: User, step: int, sealed: str) -> web.Response:
        recovery = codes.new_recovery_codes()
        changed = await self._logins.directory.set_factor(user, step, sealed, (*recovery.values(),))
        if changed is None:
            raise ApiError(Code.WRONG_CODE)
        return self._logins.with_login(json_response(RecoveryCodes([*recovery])), changed)


def _person(call: Call) -> User:
    """The user of a login. An API key needs no second factor, and so must not change one."""
    if call.identity.key_id:
        raise ApiError(Code.NOT_ALLOWED, "an API key has no second factor: use POST /v1/login")
    if call.identity.pending is Pending.CODE:
        raise ApiError(Code.LOGIN_PENDING)
    return call.identity.user


def _confirmation(identity: Identity) -> _Confirmation:
    if identity.user.secret:
        return "code"
    if identity.claims is not None and system.time() < identity.claims.iat + PENDING_S:
        return "nothing"
    return "login" if identity.user.subject else "password"


def _purpose(user: User) -> str:
    """A ticket is used once, because its use starts the next generation."""
    return f"enrolment {user.generation} {user.name}"
