"""The routes with which a person sets a second factor up, renews it and removes it."""

from __future__ import annotations

from typing import Final, Literal

from msgspec import Struct

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.gateway.http.authentication import Identity, Pending
from replicated_exchange.gateway.http.endpoint import Access, Call, Route, json_response
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.login import codes
from replicated_exchange.gateway.login.logins import PENDING_S, Logins
from replicated_exchange.gateway.login.passkey_json import Assertion
from replicated_exchange.gateway.login.password_routes import Text
from replicated_exchange.oms.state.users import User

_PATH: Final = "/v1/second-factor"
_Confirmation = Literal["nothing", "password", "code", "login"]


class SecondFactor(Struct):
    """The second factor of a user, and the number of unused recovery codes. `confirmWith` is what
    an enrolment needs now; "login" is a new login through the provider, and a passkey can stand in
    for "code". `isOn`: the user has an authenticator app or a passkey. `passkeys` is their number,
    or null if the exchange has none."""

    isOn: bool
    recoveryCodes: int
    confirmWith: _Confirmation
    hasApp: bool
    passkeys: int | None


class EnrolmentRequest(Struct, forbid_unknown_fields=True):
    """The password, or a present second factor, as `confirmWith` says."""

    password: Text = ""
    code: Text = ""
    passkey: Assertion | None = None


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
    """A code of the authenticator or a recovery code, or else the answer of a passkey."""

    code: Text = ""
    passkey: Assertion | None = None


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
        user = person_in(call)
        needed = _confirmation(call.identity)
        passkeys = len(user.passkeys) if self._logins.passkeys else None
        return SecondFactor(
            user.has_factor, len(user.recovery), needed, bool(user.secret), passkeys
        )

    async def enrol(self, call: Call) -> Enrolment:
        """POST /v1/second-factor/enrolment."""
        import segno  # noqa: PLC0415

        logins = self._logins
        user = await confirmed(logins, call)
        secret = system.token_bytes(codes.SECRET_BYTES)
        uri = codes.uri_of(secret, logins.settings.authenticator_name, user.name)
        rows = ["".join(map(str, row)) for row in segno.make_qr(uri, error="m").matrix]
        ticket = logins.tickets.make(secret, _purpose(user))
        return Enrolment(codes.secret_text(secret), uri, rows, ticket)

    async def confirm(self, call: Call) -> web.Response:
        """POST /v1/second-factor."""
        user = person_in(call)
        asked: FirstCode = call.body
        secret = self._logins.tickets.read(asked.ticket, _purpose(user))
        step = 0 if secret is None else codes.step_of(secret, asked.code, system.client_time())
        if secret is None or not step:
            raise ApiError(Code.WRONG_CODE)
        return await self._set(user, step, self._logins.codes.sealed(user.name, secret))

    async def renew(self, call: Call) -> web.Response:
        """POST /v1/second-factor/recovery-codes."""
        person_in(call)
        user = await proven(self._logins, call)
        return await self._set(user, user.last_step, user.secret)

    async def remove(self, call: Call) -> web.Response:
        """POST /v1/second-factor/removal."""
        user, logins = person_in(call), self._logins
        if user.passkeys and not (user.secret and logins.passkeys):
            detail = (
                "only passkeys would be left, which this exchange has turned off: ask an operator "
                "to reset your 2FA"
                if user.secret
                else "you have no authenticator app: remove your passkeys instead"
            )
            raise ApiError(Code.NOT_ALLOWED, detail)
        if not user.passkeys and await logins.needs_factor(user):
            detail = (
                "2FA is required for your user: you can replace the second factor, but not "
                "remove it"
            )
            raise ApiError(Code.NOT_ALLOWED, detail)
        changed = await logins.directory.set_factor(await proven(logins, call), 0, "", ())
        if changed is None:
            raise ApiError(Code.WRONG_CODE)
        return logins.with_login(web.Response(status=204), changed)

    async def complete(self, call: Call) -> web.Response:
        """POST /v1/login/code."""
        if call.identity.pending is not Pending.CODE:
            raise ApiError(
                Code.NOT_ALLOWED, "no single sign-on login is waiting for a code: log in again"
            )
        return await self._logins.logged_in(await proven(self._logins, call))

    async def _set(self, user: User, step: int, sealed: str) -> web.Response:
        recovery = codes.new_recovery_codes()
        changed = await self._logins.directory.set_factor(user, step, sealed, (*recovery.values(),))
        if changed is None:
            raise ApiError(Code.WRONG_CODE)
        return self._logins.with_login(json_response(RecoveryCodes([*recovery])), changed)


def person_in(call: Call, *, may_lack_code: bool = False) -> User:
    """The user of a login. An API key needs no second factor, and so must not change one."""
    if call.identity.key_id:
        raise ApiError(Code.NOT_ALLOWED, "an API key has no second factor: use POST /v1/login")
    if call.identity.pending is Pending.CODE and not may_lack_code:
        raise ApiError(Code.LOGIN_PENDING)
    return call.identity.user


async def proven(logins: Logins, call: Call) -> User:
    """The user of a request whose body has a right code or passkey. Raises ApiError."""
    asked: OneCode | EnrolmentRequest = call.body
    found = await logins.by_factor(call, call.identity.user, asked.code, asked.passkey)
    if found is None:
        refused = "the passkey is not accepted: try again, or use a code" if asked.passkey else ""
        raise ApiError(Code.WRONG_CODE, refused)
    return found


async def confirmed(logins: Logins, call: Call) -> User:
    """The user of an EnrolmentRequest. A stolen cookie must not be enough for an enrolment. Raises
    ApiError."""
    user, needed = person_in(call), _confirmation(call.identity)
    if needed == "code":
        return await proven(logins, call)
    if needed == "login":
        detail = "your login is older than ten minutes: log out, and log in again first"
        raise ApiError(Code.NOT_ALLOWED, detail)
    if needed != "nothing" and not await logins.by_password(
        call, user.name, call.body.password, ""
    ):
        raise ApiError(Code.NOT_THE_PASSWORD)
    return user


def _confirmation(identity: Identity) -> _Confirmation:
    if identity.user.has_factor:
        return "code"
    if identity.claims is not None and system.client_time() < identity.claims.iat + PENDING_S:
        return "nothing"
    return "login" if identity.user.subject else "password"


def _purpose(user: User) -> str:
    """A ticket is used once, because its use starts the next generation."""
    return f"enrolment {user.generation} {user.name}"
