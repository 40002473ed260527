"""The routes with which a person gets an account.

The password is chosen with the link, so nobody can prepare an account for another person's address.
Until then nothing is submitted to the log.
"""

from __future__ import annotations

from typing import Annotated, Final, NamedTuple

from msgspec import Meta, Struct

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.login.logins import Logins
from replicated_exchange.gateway.login.password_routes import NewPassword, check_new_password
from replicated_exchange.gateway.web.signup.digests import AddressDigests, code_digest
from replicated_exchange.gateway.web.signup.links import (
    Email,
    Links,
    LinkToken,
    MailRequested,
    Token,
)
from replicated_exchange.gateway.web.signup.registry import Facts, Registry
from replicated_exchange.gateway.web.signup_settings import Mode
from replicated_exchange.gateway.web.v1.logins import User
from replicated_exchange.oms.commands import CommandKind, SignUp
from replicated_exchange.oms.price import money_text
from replicated_exchange.oms.state.signups import SignupMode, SignupRefusal

_PURPOSE: Final = "sign-up"
_NAME_LETTERS: Final = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
_OPTIONS_S: Final = 1.0
"""Every visit of the login form asks for the options, so the nodes' answer is kept this long."""
_REFUSALS: Final[dict[str, tuple[Code, str]]] = {
    SignupRefusal.CLOSED: (Code.SIGNUP_REFUSED, "this exchange takes no new customers at present"),
    SignupRefusal.NEEDS_CODE: (
        Code.SIGNUP_REFUSED,
        "this exchange needs an invitation code: ask its operator for one",
    ),
    SignupRefusal.WRONG_CODE: (
        Code.SIGNUP_REFUSED,
        "the invitation code is mistyped, used up or no longer valid: check it, or ask for another",
    ),
    SignupRefusal.FULL: (
        Code.SIGNUP_REFUSED,
        "this exchange has reached its limit of customers: ask its operator",
    ),
    SignupRefusal.ADDRESS_TAKEN: (
        Code.LINK_ENDED,
        "your mailbox has an account already: log in, or reset your password",
    ),
    SignupRefusal.NAME_TAKEN: (Code.LINK_ENDED, "the link has been used: ask for a new one"),
}


class SignupOptions(Struct):
    """With the `mode` "off" there is neither sign-up nor password reset. `cash` is the opening
    cash. If `mailDomains` has entries, an address needs one of them. `kycUrl` starts the check of
    the provider, once `{account}` is replaced."""

    mode: Mode
    cash: str | None = None
    needsKyc: bool = False
    kycUrl: str | None = None
    mailDomains: tuple[str, ...] = ()


class SignupRequest(Struct, forbid_unknown_fields=True):
    """The address gets a link. The password is chosen with that link."""

    email: Email
    invitation: Annotated[str, Meta(max_length=64)] = ""


class SignupLink(Struct):
    """The address that the link confirms, and the team that it joins, if any."""

    email: str
    team: str | None


class SignupConfirmation(Struct, forbid_unknown_fields=True):
    """The same request can be sent again. It then logs in to the account that it has made."""

    token: Token
    password: NewPassword


class _Applicant(NamedTuple):
    """The content of a link. `invitation` is the digest of the code, as hexadecimal text."""

    address: str
    name: str
    invitation: str


def _refusal(cause: str) -> ApiError:
    return ApiError(*_REFUSALS[cause], reason=SignupRefusal(cause).name)


class SignupHandlers:
    """Any gateway can take any step."""

    def __init__(self, links: Links, registry: Registry, logins: Logins) -> None:
        self._links, self._registry, self._logins = links, registry, logins
        self._settings = links.settings
        self._options, self._options_s = SignupOptions(Mode.OFF), float("-inf")

    def routes(self) -> list[Route]:
        """The routes of this file."""
        public = Access.PUBLIC
        return [
            Route(
                *("GET", "/v1/signup", self.options, "Show who may sign up", public),
                answer=SignupOptions,
            ),
            Route(
                *("POST", "/v1/signup", self.sign_up, "Ask for the mail that opens an account"),
                access=public,
                body=SignupRequest,
                answer=MailRequested,
                status=202,
            ),
            Route(
                *("POST", "/v1/signup/link", self.show_link, "Show the link of a sign-up", public),
                body=LinkToken,
                answer=SignupLink,
            ),
            Route(
                *("POST", "/v1/signup/confirm", self.confirm, "Open the account, and log in"),
                access=public,
                body=SignupConfirmation,
                answer=User,
            ),
        ]

    async def options(self, call: Call) -> SignupOptions:
        """GET /v1/signup."""
        settings = self._settings
        if settings.is_enabled and system.monotonic() - self._options_s >= _OPTIONS_S:
            rules = await self._registry.rules()
            self._options_s = system.monotonic()
            self._options = SignupOptions(
                mode=Mode[SignupMode(rules.mode).name],
                cash=money_text(rules.cash),
                needsKyc=rules.needs_kyc,
                kycUrl=settings.kyc_url or None,
                mailDomains=settings.mail_domains,
            )
        return self._options

    async def sign_up(self, call: Call) -> MailRequested:
        """POST /v1/signup. Only the text of the mail depends on whether the address is known."""
        code = code_digest(call.body.invitation)
        async with self._links.request(call, _PURPOSE, has_code=bool(code)) as address:
            domains = self._settings.mail_domains
            if domains and address.partition("@")[2] not in domains:
                detail = f"email must be an address at {' or '.join(domains)}"
                raise ApiError(Code.INVALID_FIELD, detail)
            name = "C" + "".join(system.chance().choice(_NAME_LETTERS) for _ in range(9))
            applicant = _Applicant(address, name, code.hex())
            digests, facts = await self._look_up(applicant)
            if facts.of_entry:
                raise _refusal(facts.of_entry)
            letter = {"user": name.lower(), "token": self._links.token(_PURPOSE, *applicant)}
            kind = "registered" if facts.of_person == SignupRefusal.ADDRESS_TAKEN else "confirm"
            await self._links.mail(kind, address, counted_as=digests.mailbox.hex(), **letter)
        return MailRequested(self._settings.link_minutes)

    async def show_link(self, call: Call) -> SignupLink:
        """POST /v1/signup/link."""
        applicant = _Applicant(*self._links.values_of(call, _PURPOSE))
        _, facts = await self._look_up(applicant)
        if cause := facts.of_person or facts.of_entry:
            raise _refusal(cause)
        return SignupLink(applicant.address, facts.team or None)

    async def confirm(self, call: Call) -> web.Response:
        """POST /v1/signup/confirm."""
        applicant = _Applicant(*self._links.values_of(call, _PURPOSE))
        password, name, logins = call.body.password, applicant.name.lower(), self._logins
        check_new_password("password", password, name, applicant.address)
        digests, facts = await self._look_up(applicant)
        # The command also waits for the events of a copy that another gateway has submitted.
        is_unseen = facts.user == name and logins.directory.users.get(name) is None
        if is_unseen or not (facts.of_person or facts.of_entry):
            command = SignUp(
                CommandKind.SIGN_UP,
                logins.directory.owner,
                attempt_id=system.token_hex(8),
                name=applicant.name,
                key_id=digests.key_id,
                address=digests.address,
                mailbox=digests.mailbox,
                invitation=bytes.fromhex(applicant.invitation),
                password=await self._links.hashed(password),
            )
            if user := await logins.directory.request(command):
                await self._links.report_confirmation(applicant.address, name)
                return await logins.logged_in(user)
            _, facts = await self._look_up(applicant)
        if facts.user == name and (user := await logins.by_password(call, name, password, "")):
            return await logins.logged_in(user)
        if cause := facts.of_person or facts.of_entry:
            raise _refusal(cause)
        raise ApiError(Code.EXCHANGE_AWAY, headers={"Retry-After": "1"})  # the rules have changed

    async def _look_up(self, applicant: _Applicant) -> tuple[AddressDigests, Facts]:
        address, name, invitation = applicant
        return await self._registry.look_up(
            address, bytes.fromhex(invitation), name, makes_key=True
        )
