"""Invitation codes and the customers who have signed up. See docs/use/signup.md.

Mail addresses are personal data. Only the staff gets them, by routes of their own, so the access
log shows who has read them. No address is part of a URL.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Annotated, Any, Final, Literal, NamedTuple, TypedDict, Unpack

import msgspec
from msgspec import Meta, Struct

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.operations.actions import Actions, Outcome, Reason
from replicated_exchange.gateway.operations.facts import Facts, PageQuery
from replicated_exchange.gateway.web.signup.digests import code_digest, new_code
from replicated_exchange.oms import answers, wire
from replicated_exchange.oms.commands import (
    CommandKind,
    FullAddInvitations,
    RevokeInvitation,
)
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.competition import TEAMS_MAX
from replicated_exchange.oms.state.signups import SignupRules, invitation_id
from replicated_exchange.oms.trading.payments import LONGEST_NOTE
from replicated_exchange.protocols.mail_addresses import ONE_ADDRESS, bare_address

_AT: Final = "/v1/signups"
_DAY_S: Final = 86_400
_CodeId = Annotated[str, Meta(pattern=r"^[0-9a-f]{10}\Z")]

logger = system.logger(__name__)


class AddressQuestion(TypedDict, total=False):
    """Asks for the addresses of `digests`, which are by user, or for the digest of `address`."""

    key_id: str
    digests: dict[str, str]
    address: str


class SignupState(answers.Invitations):
    mode: str
    accounts: int
    max_accounts: int
    cash: int


class CustomerList(TypedDict):
    """A row is an answers.Customer with `email` in place of `digest`."""

    total: int
    can_rank: bool
    customers: list[dict[str, object]]


class NewInvitation(Outcome, kw_only=True):
    """The outcome, with the code that nobody can read again."""

    id: str
    code: str
    link: str


class SignupSite(NamedTuple):
    """`public_url` is that of the trading page. `ask_addresses` asks the post-trade process, and
    raises ConnectionError."""

    public_url: str
    ask_addresses: Callable[[AddressQuestion], Awaitable[Mapping[str, Any]]]


class CustomersQuery(PageQuery):
    """With `code_id`, only the customers of that code. The order `result` needs it."""

    code_id: _CodeId | None = None
    order: Literal["newest", "result"] = "newest"


class Search(Struct, forbid_unknown_fields=True):
    """A whole mail address."""

    email: Annotated[str, Meta(max_length=300)]


class NewCode(Struct, forbid_unknown_fields=True):
    """As the options of `exchange users signup invite`."""

    reason: Reason
    uses: Annotated[int, Meta(ge=1, le=10**6)] = 1
    days: Annotated[int, Meta(ge=1, le=3_650)] = 30
    note: Annotated[str, Meta(max_length=LONGEST_NOTE)] = ""
    ranking: bool = False


class Revocation(Struct, forbid_unknown_fields=True):
    """The code that ends."""

    id: _CodeId
    reason: Reason


class Signups:
    """`facts` asks the home partition. `site` is None while sign-up is off."""

    def __init__(self, facts: Facts, actions: Actions, site: SignupSite | None) -> None:
        self._facts, self._actions, self._site = facts, actions, site

    def routes(self) -> list[Route]:
        """The routes of this file."""
        viewer, staff, operator = Access.VIEWER, Access.STAFF, Access.OPERATOR
        return [
            Route("GET", _AT, self._show, "Show sign-up and its codes", viewer, query=PageQuery),
            Route(
                *("GET", f"{_AT}/customers", self._customers, "List customers", viewer),
                query=CustomersQuery,
            ),
            Route(
                *("GET", f"{_AT}/addresses", self._addresses, "List them with addresses", staff),
                query=CustomersQuery,
            ),
            Route("POST", f"{_AT}/search", self._search, "Find a customer", staff, Search),
            Route("POST", f"{_AT}/codes", self._invite, "Make a code", operator, NewCode),
            Route(
                *("POST", f"{_AT}/revocations", self._revoke, "Revoke a code", operator),
                body=Revocation,
                answer=Outcome,
            ),
        ]

    async def _show(self, call: Call) -> SignupState:
        facts = await self._facts.ask(catalog.SIGNUPS)
        rules = SignupRules(*facts["rules"])
        invitations = await self._facts.ask(catalog.INVITATIONS, call.query.first)
        return {
            "mode": facts["mode"] if self._site else "off",
            "accounts": facts["accounts"],
            "max_accounts": rules.max_accounts,
            "cash": rules.cash,
            **invitations,
        }

    async def _page(self, call: Call) -> answers.Customers:
        asked: CustomersQuery = call.query
        code_id = asked.code_id or ""
        page = await self._facts.ask(catalog.CUSTOMERS, code_id, "", asked.first, asked.order)
        if asked.order == "result" and page["total"] and not page["can_rank"]:
            raise ApiError(
                Code.INVALID_FIELD,
                f"order=result needs the code_id of at most {TEAMS_MAX:,} customers, and an "
                "exchange with one partition: use order=newest",
            )
        return page

    async def _customers(self, call: Call) -> CustomerList:
        return _shown(await self._page(call), {})

    async def _addresses(self, call: Call) -> CustomerList:
        page = await self._page(call)
        if not (digests := {each["user"]: each["digest"] for each in page["customers"]}):
            return _shown(page, {})
        logger.info("%r reads the addresses of %d customers", call.identity.user.name, len(digests))
        return _shown(page, (await self._ask(key_id=page["key_id"], digests=digests))["addresses"])

    async def _search(self, call: Call) -> CustomerList:
        if (address := bare_address(call.body.email.strip())) is None:
            raise ApiError(Code.INVALID_FIELD, f"email is not valid: {ONE_ADDRESS}")
        logger.info("%r searches for the address of a customer", call.identity.user.name)
        if not (key_id := (await self._facts.ask(catalog.SIGNUPS))["key_id"]):
            return {"total": 0, "can_rank": False, "customers": []}
        if not (digest := (await self._ask(key_id=key_id, address=address))["digest"]):
            raise ApiError(
                Code.NO_POST_TRADE,
                "the post-trade process lacks the key of the addresses until the next sign-up: use "
                "`exchange users signup find`",
            )
        page = await self._facts.ask(catalog.CUSTOMERS, "", digest, 0, "newest")
        return _shown(page, {each["user"]: address.lower() for each in page["customers"]})

    async def _invite(self, call: Call) -> NewInvitation:
        """A code that waits for a second operator is shown too, because nobody can do so later."""
        asked: NewCode = call.body
        url, code = self._enabled().public_url, new_code()
        digest, end_s = code_digest(code), int(system.time()) + asked.days * _DAY_S
        command = FullAddInvitations(
            CommandKind.ADD_INVITATIONS,
            codes=((digest, ""),),
            uses=asked.uses,
            end_s=end_s,
            note=asked.note.strip(),
            has_ranking=asked.ranking,
        )
        code_id = invitation_id(digest)
        outcome = await self._actions.give(
            call, wire.trimmed(command), lambda _: f"code {code_id} is made"
        )
        link = f"{url}/#invitation={code}"
        return NewInvitation(**msgspec.structs.asdict(outcome), id=code_id, code=code, link=link)

    async def _revoke(self, call: Call) -> Outcome:
        command = RevokeInvitation(CommandKind.REVOKE_INVITATION, call.body.id)
        return await self._actions.give(call, command, lambda _: f"code {call.body.id} is revoked")

    async def _ask(self, **question: Unpack[AddressQuestion]) -> Mapping[str, Any]:
        try:
            return await self._enabled().ask_addresses(question)
        except ConnectionError as error:
            raise ApiError(Code.NO_POST_TRADE, str(error)) from error

    def _enabled(self) -> SignupSite:
        if self._site is None:
            detail = "sign-up is off: set signup.mode in exchange.toml, and restart this page"
            raise ApiError(Code.NOT_FOUND, detail)
        return self._site


def _shown(page: answers.Customers, addresses: Mapping[str, str]) -> CustomerList:
    rows = [
        {key: value for key, value in each.items() if key != "digest"}
        | {"email": addresses.get(each["user"])}
        for each in page["customers"]
    ]
    return {"total": page["total"], "can_rank": page["can_rank"], "customers": rows}
