"""The routes with which customers manage their API keys, their mail address and their account.

The nodes decide each request, and their query "customer" has the sentence of a refusal.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Annotated, Any, Final

from msgspec import Meta, Struct

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.gateway.http.amounts import NS_PER_S
from replicated_exchange.gateway.http.api_keys import new_key
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.rate_limit import RateLimit
from replicated_exchange.gateway.http.user_directory import CONFIRMATION_S
from replicated_exchange.gateway.login.factor_routes import EnrolmentRequest, confirmed
from replicated_exchange.gateway.login.logins import Logins
from replicated_exchange.gateway.web.post_trade import PostTrade
from replicated_exchange.gateway.web.signup.links import Email, Links, LinkToken, MailRequested
from replicated_exchange.gateway.web.signup.registry import Registry
from replicated_exchange.gateway.web.v1 import logins as v1
from replicated_exchange.oms.commands import (
    AddOwnKey,
    ChangeOwnAddress,
    CloseOwnAccount,
    CommandKind,
    ResetOwnAccount,
    RevokeOwnKey,
)
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.price import money_text
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.paper_accounts import RESETS_MAX
from replicated_exchange.oms.state.users import User

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_PURPOSE: Final = "new address"
_FIRST_RULES: Final = 7
_DAY_S: Final = 86_400
_PAUSE_S: Final = 0.1
_CHANGES_PER_MINUTE: Final = 30
"""Of one user. Each change is an entry of the log."""


class Refusals(Struct):
    """For each request, the reason why it would be refused now, or null."""

    key: str | None
    email: str | None
    reset: str | None
    close: str | None


class Customer(Struct):
    """`resets` has the time of each reset, and `resetCash` is the cash after the next one. `email`
    is null for an API key, and if the address is not stored or cannot be read now."""

    account: str
    email: str | None
    isPaper: bool
    isClosed: bool
    resets: list[str]
    maxResets: int
    resetCash: str
    refusals: Refusals


class ApiKey(Struct):
    """`expires` is null for a key without an end."""

    keyId: str
    expires: str | None


class ApiKeyList(Struct):
    """The user's keys, the oldest first."""

    keys: list[ApiKey]


class NewApiKey(ApiKey):
    """Only this answer has the secret."""

    secret: str


class KeyRequest(EnrolmentRequest, forbid_unknown_fields=True):
    """The key expires after `days`. The exchange's login.key_days is their default and their limit.
    The other fields prove a fresh login, as `confirmWith` of GET /v1/second-factor says."""

    days: Annotated[int, Meta(ge=1, le=3_650)] | None = None


class AddressRequest(EnrolmentRequest, forbid_unknown_fields=True, kw_only=True):
    """The new address gets a link. The other fields prove a fresh login."""

    email: Email


class AccountReset(Struct, forbid_unknown_fields=True):
    """`number` is 1 for the first reset. A repeated request therefore resets only once."""

    number: Annotated[int, Meta(ge=1, le=RESETS_MAX + 1)]


class AccountClosing(EnrolmentRequest, forbid_unknown_fields=True, kw_only=True):
    """`account` is the name of the user's account. The other fields prove a fresh login."""

    account: Annotated[str, Meta(max_length=64)]


def _refuse_if(sentence: str) -> None:
    if sentence:
        raise ApiError(Code.CUSTOMER_REFUSED, sentence)


def _away() -> ApiError:
    return ApiError(Code.EXCHANGE_AWAY, headers={"Retry-After": "1"})


def _end_text(end_s: int) -> str | None:
    return time_text(end_s * NS_PER_S) if end_s else None


def _person(call: Call) -> User:
    if call.identity.key_id:
        detail = "an API key cannot do this: log in on the page, or with POST /v1/login"
        raise ApiError(Code.NOT_ALLOWED, detail)
    return call.identity.user


class CustomerHandlers:
    """Any gateway can take any step. All methods raise ApiError."""

    def __init__(
        self,
        links: Links,
        registry: Registry,
        logins: Logins,
        post_trade: PostTrade,
        ask_home: Callable[[tuple[Any, ...]], Awaitable[Any]],
    ) -> None:
        self._links, self._registry, self._logins = links, registry, logins
        self._directory, self._post_trade, self._ask_home = logins.directory, post_trade, ask_home
        self._changes = RateLimit(_CHANGES_PER_MINUTE, _CHANGES_PER_MINUTE)

    def routes(self) -> list[Route]:
        """The routes of this file."""
        path, keys, viewer, trader = "/v1/customer", "/v1/keys", Access.VIEWER, Access.TRADER
        return [
            Route("GET", path, self.show, "Show what the customer can do", viewer, answer=Customer),
            Route("GET", keys, self.list_keys, "List the API keys", viewer, answer=ApiKeyList),
            Route(
                *("POST", keys, self.make_key, "Make an API key", viewer),
                body=KeyRequest,
                answer=NewApiKey,
                status=201,
            ),
            Route(
                *("DELETE", f"{keys}/{{keyId}}", self.revoke_key, "Revoke an API key", viewer),
                status=204,
            ),
            Route(
                *("POST", f"{path}/email", self.ask_for_link, "Ask for a new mail address", viewer),
                body=AddressRequest,
                answer=MailRequested,
                status=202,
            ),
            Route(
                *("POST", f"{path}/email/confirm", self.confirm, "Confirm the new address", viewer),
                body=LinkToken,
                answer=v1.User,
            ),
            Route(
                *("POST", f"{path}/reset", self.reset, "Reset the paper account", trader),
                body=AccountReset,
                answer=Customer,
            ),
            Route(
                *("POST", f"{path}/close", self.close, "Close the account", trader),
                body=AccountClosing,
                answer=Customer,
            ),
        ]

    async def show(self, call: Call) -> Customer:
        """GET /v1/customer."""
        await self._check_rules()
        return await self._customer(call, await self._facts(call.identity.user))

    # --- API keys ---

    async def list_keys(self, call: Call) -> ApiKeyList:
        """GET /v1/keys."""
        user = _person(call)
        return ApiKeyList([ApiKey(each, _end_text(user.end_of(each))) for each, _ in user.keys])

    async def make_key(self, call: Call) -> NewApiKey:
        """POST /v1/keys."""
        user, settings = await self._admit(call), self._logins.settings
        _refuse_if((await self._facts(user))["of_key"])
        if settings.key_problem(user.role, True):
            _refuse_if("this exchange allows no API keys for your role: ask its operator")
        days = call.body.days or settings.key_days
        if days > settings.key_days > 0:
            raise ApiError(Code.INVALID_FIELD, f"days must be at most {settings.key_days}")
        if settings.key_problem(user.role, days > 0):
            raise ApiError(Code.INVALID_FIELD, "keys must expire on this exchange: give the days")
        head = self._directory.head(CommandKind.ADD_OWN_KEY, await self._fresh(call))
        key, end_s = new_key(), days and int(system.time()) + days * _DAY_S
        if await self._directory.request(AddOwnKey(*head, key.key_id, end_s, key.digest)) is None:
            _refuse_if((await self._facts(user))["of_key"])
            raise _away()
        await self._report("key", user)
        return NewApiKey(key.key_id, _end_text(end_s), key.secret)

    async def revoke_key(self, call: Call) -> None:
        """DELETE /v1/keys/{keyId}. Only the nodes know a key that another gateway has just made."""
        user, key_id = await self._admit(call), call.path("keyId")
        command = RevokeOwnKey(*self._directory.head(CommandKind.REVOKE_OWN_KEY, user), key_id)
        if not (key_id.isascii() and len(key_id) <= 64 and await self._directory.request(command)):
            self._check_login(user)
            raise ApiError(Code.NOT_FOUND, "you have no such key: GET /v1/keys lists yours")

    # --- the mail address ---

    async def ask_for_link(self, call: Call) -> MailRequested:
        """POST /v1/customer/email. Only the link reveals that another user has the address."""
        user, settings = await self._admit(call), self._links.settings
        _refuse_if((await self._facts(user))["of_address"])
        async with self._links.request(call, f"{_PURPOSE} {user.name}") as address:
            if settings.mail_domains and address.partition("@")[2] not in settings.mail_domains:
                detail = f"email must be an address at {' or '.join(settings.mail_domains)}"
                raise ApiError(Code.INVALID_FIELD, detail)
            if (await self._registry.look_up(address))[1].user == user.name:
                raise ApiError(Code.INVALID_FIELD, "email is your present address: give a new one")
            await self._fresh(call)
            token = self._links.token(_PURPOSE, address, user.name, user.generation)
            await self._links.mail("new address", address, user=user.name, token=token)
        return MailRequested(settings.link_minutes)

    async def confirm(self, call: Call) -> web.Response:
        """POST /v1/customer/email/confirm. It needs the user's login too, or a mistyped address
        would hand the account to a stranger."""
        user = await self._admit(call)
        address, name, generation = self._links.values_of(call, _PURPOSE)
        if name != user.name:
            raise ApiError(Code.NOT_ALLOWED, "the link is for another user: log in as that one")
        if generation != user.generation:
            detail = "the link has been used, or your credentials have changed: ask for a new one"
            raise ApiError(Code.LINK_ENDED, detail)
        digests, _ = await self._registry.look_up(address)
        move = {"user": name, "address": address}
        await self._post_trade.call("POST", "/addresses/move", body=move)
        head = self._directory.head(CommandKind.CHANGE_OWN_ADDRESS, user)
        if (changed := await self._directory.request(ChangeOwnAddress(*head, *digests))) is None:
            _refuse_if((await self._facts(user))["of_address"])
            raise ApiError(Code.CUSTOMER_REFUSED, "this mailbox has an account: use another one")
        with suppress(ApiError):  # that process then finds the change by itself
            await self._post_trade.call("POST", "/addresses/move", body=move)
        return await self._logins.logged_in(changed)

    # --- the account ---

    async def reset(self, call: Call) -> Customer:
        """POST /v1/customer/reset."""
        user, number = await self._admit(call), call.body.number

        def is_done(facts: answers.SelfService) -> bool:
            if number <= (count := len(facts["resets_ns"])):
                return True
            _refuse_if(facts["of_reset"])
            if number > count + 1:
                raise ApiError(Code.INVALID_FIELD, f"number must be {count + 1} for the next reset")
            return False

        head = self._directory.head(CommandKind.RESET_OWN_ACCOUNT, user)
        facts = await self._repeat(user, ResetOwnAccount(*head, number), is_done)
        return await self._customer(call, facts)

    async def close(self, call: Call) -> Customer:
        """POST /v1/customer/close."""
        user = await self._admit(call)
        if call.body.account != user.account:
            detail = f"account must be {user.account}, the name of the account that you close"
            raise ApiError(Code.INVALID_FIELD, detail)

        def is_done(facts: answers.SelfService) -> bool:
            if facts["is_closed"] and not facts["awaits_write_off"]:
                return True
            _refuse_if(facts["of_closing"])
            return False

        is_done(before := await self._facts(user))  # a refusal must not use a code up
        head = self._directory.head(CommandKind.CLOSE_OWN_ACCOUNT, await self._fresh(call))
        facts = await self._repeat(user, CloseOwnAccount(*head), is_done)
        if not before["is_closed"] or before["awaits_write_off"]:
            await self._report("closed", user)
        return await self._customer(call, facts)

    async def _repeat(
        self,
        user: User,
        command: ResetOwnAccount | CloseOwnAccount,
        is_done: Callable[[answers.SelfService], bool],
    ) -> answers.SelfService:
        """The nodes book only once the last order is canceled."""
        end_s, pause_s = system.monotonic() + CONFIRMATION_S, 0.0
        facts = await self._facts(user)
        detail = "the exchange has not finished this yet: send the same request again"
        while not is_done(facts):
            if system.monotonic() > end_s:
                raise ApiError(Code.OUTCOME_UNKNOWN, detail)
            await asyncio.tasks.sleep(pause_s)
            try:
                await self._directory.request(command)
                facts, pause_s = await self._facts(user), _PAUSE_S
            except ApiError as error:
                raise ApiError(Code.OUTCOME_UNKNOWN, detail) from error
        return facts

    # --- common steps ---

    async def _customer(self, call: Call, facts: answers.SelfService) -> Customer:
        user, mail = call.identity.user, self._logins.mail
        address = await mail.address_of(user.name) if mail and not call.identity.key_id else ""
        refusals = facts["of_key"], facts["of_address"], facts["of_reset"], facts["of_closing"]
        return Customer(
            account=user.account,
            email=address or None,
            isPaper=facts["is_paper"],
            isClosed=facts["is_closed"],
            resets=[*map(time_text, facts["resets_ns"])],
            maxResets=facts["max_resets"],
            resetCash=money_text(facts["cash"]),
            refusals=Refusals(*(each or None for each in refusals)),
        )

    async def _report(self, kind: str, user: User) -> None:
        if self._logins.mail:
            await self._logins.mail.report(kind, user.name)

    async def _admit(self, call: Call) -> User:
        """The user of a request that changes something."""
        user = _person(call)
        if wait_s := self._changes.take(user.name, system.time()).wait_s:
            detail = f"you have asked for too many changes: wait {wait_s} s"
            raise ApiError(Code.TOO_MANY_REQUESTS, detail, headers={"Retry-After": str(wait_s)})
        await self._check_rules()
        return user

    async def _fresh(self, call: Call) -> User:
        try:
            return await confirmed(self._logins, call)
        except ApiError as error:
            asked: EnrolmentRequest = call.body
            is_wrong = error.code in (Code.NOT_THE_PASSWORD, Code.WRONG_CODE)
            if not is_wrong or asked.password or asked.code or asked.passkey:
                raise
            proof = "a code or a passkey" if call.identity.user.has_factor else "your password"
            raise ApiError(error.code, f"this needs a fresh login: send {proof} with it") from None

    async def _check_rules(self) -> None:
        if await self._directory.active_rules() < _FIRST_RULES:
            _refuse_if("this works once the exchange's operator has finished its upgrade")

    def _check_login(self, user: User) -> None:
        if not self._directory.is_current(user):
            raise ApiError(Code.NOT_AUTHENTICATED, "your login has ended: log in again")

    async def _facts(self, user: User) -> answers.SelfService:
        self._check_login(user)
        try:
            facts = await catalog.CUSTOMER.send(self._ask_home, self._directory.owner, user.name)
        except (TimeoutError, ValueError) as error:
            raise _away() from error
        if facts is None:  # this node is behind
            raise _away()
        return facts
