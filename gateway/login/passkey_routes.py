"""The routes with which a person logs in with a passkey, and lists, adds, names or removes one."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any, Final

from msgspec import Meta, Struct

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.gateway.http.access_log import NOTE
from replicated_exchange.gateway.http.amounts import NS_PER_S
from replicated_exchange.gateway.http.authentication import NOBODY
from replicated_exchange.gateway.http.endpoint import Access, Call, Route, json_response
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.login.codes import new_recovery_codes
from replicated_exchange.gateway.login.factor_routes import (
    EnrolmentRequest,
    OneCode,
    confirmed,
    person_in,
    proven,
)
from replicated_exchange.gateway.login.logins import Logins
from replicated_exchange.gateway.login.passkey_json import Assertion, Attestation
from replicated_exchange.oms.commands import AddPasskey, CommandKind, RemovePasskey, RenamePasskey
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.state.users import PASSKEYS_PER_USER_MAX, Passkey, User

if TYPE_CHECKING:
    from replicated_exchange.gateway.login.passkeys import Passkeys

_SINCE_RULES: Final = 6
_PATH: Final = "/v1/passkeys"
_ONE: Final = _PATH + "/{passkeyId}"
_Label = Annotated[str, Meta(max_length=60, description="Printable characters.")]
_Options = dict[str, Any]


class PasskeyLogin(Struct, forbid_unknown_fields=True):
    """The answer of a passkey to a challenge of `POST /v1/login/challenge`."""

    passkey: Assertion


class NewPasskey(Struct, forbid_unknown_fields=True):
    """The answer of the browser to the options of `POST /v1/passkeys/enrolment`."""

    credential: Attestation
    label: _Label = ""


class AddedPasskey(Struct):
    """A user's first second factor comes with recovery codes, which only this answer shows."""

    passkeyId: str
    recoveryCodes: list[str]


class PasskeyLabel(Struct, forbid_unknown_fields=True):
    """The name by which a person knows a passkey."""

    label: _Label


class ListedPasskey(Struct):
    """`isSynced`: a password manager may copy it to other devices. `logsInAlone` is false for the
    user of a provider, and from a new password or a restore until the passkey's next use."""

    passkeyId: str
    label: str
    added: str
    lastUsed: str | None
    isSynced: bool
    logsInAlone: bool


class PasskeyList(Struct):
    """The passkeys of a user, oldest first."""

    passkeys: list[ListedPasskey]


class PasskeyHandlers:
    """Adding or removing a passkey ends all logins of the user, and gives the caller a new one."""

    def __init__(self, logins: Logins, passkeys: Passkeys, person: type[Struct]) -> None:
        self._logins = logins
        self._directory = logins.directory
        self._passkeys = passkeys
        self._person = person

    def routes(self) -> list[Route]:
        """The routes of this file."""
        public, pending, user = Access.PUBLIC, Access.LOGGING_IN, Access.USER
        return [
            Route(
                *("POST", "/v1/login/challenge", self.challenge_anybody),
                *("Get a challenge for any passkey", public),
                answer=_Options,
            ),
            Route(
                *("POST", "/v1/login/passkey", self.log_in, "Log in with a passkey", public),
                body=PasskeyLogin,
                answer=self._person,
            ),
            Route("GET", _PATH, self.show, "List the passkeys", user, answer=PasskeyList),
            Route(
                *("POST", f"{_PATH}/challenge", self.challenge_user),
                *("Get a challenge for the user's passkeys", pending),
                answer=_Options,
            ),
            Route(
                *("POST", f"{_PATH}/enrolment", self.enrol, "Start to add a passkey", pending),
                body=EnrolmentRequest,
                answer=_Options,
            ),
            Route(
                *("POST", _PATH, self.add, "Add a passkey", pending),
                body=NewPasskey,
                answer=AddedPasskey,
            ),
            Route(
                *("PATCH", _ONE, self.rename, "Name a passkey", user),
                body=PasskeyLabel,
                answer=ListedPasskey,
            ),
            Route(
                *("POST", f"{_ONE}/removal", self.remove, "Remove a passkey", user),
                body=OneCode,
                status=204,
            ),
        ]

    async def challenge_anybody(self, call: Call) -> _Options:
        """POST /v1/login/challenge."""
        return self._passkeys.request_options(self._passkeys.origin_of(call.request), NOBODY.user)

    async def challenge_user(self, call: Call) -> _Options:
        """POST /v1/passkeys/challenge. It also serves a provider's login that waits for a code."""
        user = person_in(call, may_lack_code=True)
        return self._passkeys.request_options(self._passkeys.origin_of(call.request), user)

    async def log_in(self, call: Call) -> web.Response:
        """POST /v1/login/passkey. Nobody can guess a signature, so a refusal delays nobody."""
        origin, assertion = self._passkeys.origin_of(call.request), call.body.passkey
        user = self._passkeys.claimed(self._directory.users, assertion) or NOBODY.user
        call.request[NOTE].claimed = user.name
        signed = self._passkeys.check(origin, user, assertion)
        if signed is not None and not user.logs_in_alone(signed.passkey):
            by_provider = f"log in with {self._logins.settings.provider_name} first"
            raise ApiError(Code.PASSKEY_NOT_ENOUGH, by_provider if user.subject else "")
        found = await self._logins.use(user, signed, is_alone=True)
        if found is None:
            raise ApiError(Code.WRONG_PASSKEY)
        return await self._logins.logged_in(found)

    async def show(self, call: Call) -> PasskeyList:
        """GET /v1/passkeys."""
        user = person_in(call)
        return PasskeyList([self._listed(user, each) for each in user.all_passkeys()])

    async def enrol(self, call: Call) -> _Options:
        """POST /v1/passkeys/enrolment."""
        user, origin = person_in(call), self._passkeys.origin_of(call.request)
        if len(user.passkeys) >= PASSKEYS_PER_USER_MAX:
            detail = f"you have {PASSKEYS_PER_USER_MAX} passkeys, the most that are allowed"
            raise ApiError(Code.NOT_ALLOWED, f"{detail}: remove one first")
        # A leader of rules 5 disconnects a gateway for each attempt to submit AddPasskey.
        if await self._directory.active_rules() < _SINCE_RULES:
            detail = "passkeys can be added once the operator has finished the exchange's upgrade"
            raise ApiError(Code.NOT_ALLOWED, detail)
        user, mail = await confirmed(self._logins, call), self._logins.mail
        address = await mail.address_of(user.name) if mail else ""
        return self._passkeys.creation_options(origin, user, address)

    async def add(self, call: Call) -> web.Response:
        """POST /v1/passkeys."""
        user, origin = person_in(call), self._passkeys.origin_of(call.request)
        asked: NewPasskey = call.body
        created = self._passkeys.created(origin, user, asked.credential)
        label = self._sealed(user, asked.label)
        recovery = {} if user.has_factor else new_recovery_codes()
        head = self._directory.head(CommandKind.ADD_PASSKEY, user)
        changed = await self._change(AddPasskey(*head, *created, label, (*recovery.values(),)))
        if self._logins.mail:
            await self._logins.mail.report("passkey", user.name)
        answer = json_response(AddedPasskey(created.passkey_id, [*recovery]))
        return self._logins.with_login(answer, changed)

    async def rename(self, call: Call) -> ListedPasskey:
        """PATCH /v1/passkeys/{passkeyId}."""
        user = person_in(call)
        passkey, label = _named(call, user), self._sealed(user, call.body.label)
        head = self._directory.head(CommandKind.RENAME_PASSKEY, user)
        changed = await self._change(RenamePasskey(*head, passkey.passkey_id, label))
        return self._listed(changed, _named(call, changed))

    async def remove(self, call: Call) -> web.Response:
        """POST /v1/passkeys/{passkeyId}/removal."""
        user, logins = person_in(call), self._logins
        passkey = _named(call, user)
        if len(user.passkeys) == 1 and not user.secret and await logins.needs_factor(user):
            detail = "2FA is required for your user: add another passkey or an authenticator first"
            raise ApiError(Code.NOT_ALLOWED, detail)
        head = self._directory.head(CommandKind.REMOVE_PASSKEY, await proven(logins, call))
        changed = await self._change(RemovePasskey(*head, passkey.passkey_id))
        return logins.with_login(web.Response(status=204), changed)

    async def _change(self, command: AddPasskey | RenamePasskey | RemovePasskey) -> User:
        changed = await self._directory.request(command)
        if changed is None:
            detail = (
                "nothing was changed, because another change of your user came first or the "
                "exchange is being upgraded: start again"
            )
            raise ApiError(Code.NOT_ALLOWED, detail)
        return changed

    def _sealed(self, user: User, label: str) -> str:
        if not label.isprintable():
            raise ApiError(Code.INVALID_FIELD, "label must consist of printable characters")
        return self._logins.codes.sealed_label(user.name, label.strip())

    def _listed(self, user: User, passkey: Passkey) -> ListedPasskey:
        return ListedPasskey(
            passkey.passkey_id,
            self._logins.codes.label_in(user.name, passkey.label),
            time_text(passkey.added_s * NS_PER_S),
            time_text(passkey.used_s * NS_PER_S) if passkey.used_s else None,
            passkey.is_synced,
            user.logs_in_alone(passkey),
        )


def _named(call: Call, user: User) -> Passkey:
    passkey = user.passkey(call.path("passkeyId"))
    if passkey is None:
        raise ApiError(Code.NOT_FOUND, f"you have no passkey with this id: GET {_PATH} lists them")
    return passkey
