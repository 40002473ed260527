"""Allocations over `/v1` (docs/records/allocations.md)."""

from __future__ import annotations

from datetime import date
from typing import Annotated, Final

from msgspec import Meta, Struct

from replicated_exchange.gateway.average_price import StatedPrice, stated_price
from replicated_exchange.gateway.http import fields
from replicated_exchange.gateway.http.endpoint import Access, Answer, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.price_texts import average_text
from replicated_exchange.gateway.web.order_entry import Unanswered, WebOrderEntry, allocation_name
from replicated_exchange.gateway.web.v1.models import SIDE_NAMES, ClientOrderId
from replicated_exchange.oms.commands import AllocateShares, CommandKind
from replicated_exchange.oms.events import AllocationAnswered
from replicated_exchange.oms.events.clearing import AllocationRefusal
from replicated_exchange.oms.price import money_text
from replicated_exchange.oms.state.users import web_session

_CODES: Final[dict[int, Code]] = {
    AllocationRefusal.NOT_PERMITTED: Code.NOT_ALLOWED,
    AllocationRefusal.UNKNOWN_ORDER: Code.NOT_FOUND,
    AllocationRefusal.UNKNOWN_ALLOCATION: Code.NOT_FOUND,
}
_ADVICE: Final = "send the same request again; it cannot be booked twice"


OrderId = Annotated[str, Meta(pattern="^[1-9][0-9]{0,17}$(?!\\n)")]


class AccountShares(Struct, forbid_unknown_fields=True):
    account: Annotated[str, Meta(min_length=1, max_length=16, pattern="^[ -~]+$(?!\\n)")]
    quantity: Annotated[int, Meta(ge=1, le=fields.HIGHEST_QUANTITY)]


class NewAllocation(Struct, forbid_unknown_fields=True, kw_only=True):
    """Divides all executed shares of orders among accounts of the firm, at their average price.
    `replaces` names an earlier allocation, which this one reverses; with empty `shares` that is a
    cancel, and needs no orders. `averagePrice` and `tradeDate` are compared if they are given."""

    allocationId: ClientOrderId
    shares: Annotated[list[AccountShares], Meta(max_length=100)]
    orderIds: Annotated[list[OrderId], Meta(max_length=100)] = []
    replaces: ClientOrderId | None = None
    averagePrice: fields.AmountOrNull = fields.MISSING
    tradeDate: date | None = None


class AllocatedShares(Struct):
    """`value` is the price of all these shares. The last account takes the rounding."""

    account: str
    quantity: int
    value: str


class Allocation(Struct):
    """A cancel has no `shares` and no `averagePrice`."""

    allocationId: str
    replaces: str | None
    tradeDate: date | None
    symbol: str | None
    side: str | None
    averagePrice: str | None
    shares: list[AllocatedShares]


class AllocationHandlers:
    """The state machine recognises a request that it has seen, so the gateway keeps nothing."""

    def __init__(self, entry: WebOrderEntry) -> None:
        self._entry = entry

    def routes(self) -> list[Route]:
        """The routes of this file."""
        summary = "Allocate the shares of orders, or replace or cancel an allocation"
        head = "POST", "/v1/allocations", self.allocate, summary, Access.TRADER
        again = {200: "A retry: the allocation that was booked under this allocationId"}
        return [
            Route(*head, body=NewAllocation, answer=Allocation, status=201, other_statuses=again)
        ]

    async def allocate(self, call: Call) -> Answer:
        """POST /v1/allocations."""
        command = _command(web_session(call.identity.user.account), call.body)
        answer = await self.answer(command)
        if answer.refusal:
            code = _CODES.get(answer.refusal, Code.ALLOCATION_REFUSED)
            raise ApiError(code, answer.text, reason=AllocationRefusal(answer.refusal).name)
        rows = answer.shares if command.shares else ()
        quantity, value = sum(row[1] for row in rows), sum(row[2] for row in rows)
        allocation = Allocation(
            allocationId=answer.alloc_id,
            replaces=command.replaces or None,
            tradeDate=date.fromisoformat(str(answer.trade_date)) if answer.trade_date else None,
            symbol=answer.symbol or None,
            side=SIDE_NAMES.get(answer.side),
            averagePrice=average_text(value, quantity) if quantity else None,
            shares=[AllocatedShares(row[0], row[1], money_text(row[2])) for row in rows],
        )
        return Answer(allocation, 200 if answer.is_repeated else 201)

    async def answer(self, command: AllocateShares) -> AllocationAnswered:
        entry, name = self._entry, allocation_name(command.alloc_id)
        while (earlier := entry.under_way(command.session, name)) is not None:
            if not await entry.answer(earlier):
                raise Unanswered(command.alloc_id, _ADVICE)
        request = entry.send(command, name)
        if not await entry.answer(request):
            raise Unanswered(command.alloc_id, _ADVICE)
        # Another gateway may have sent other shares under the same name meanwhile.
        answers = [each for _, each in request.events if isinstance(each, AllocationAnswered)]
        for each in answers:
            if (
                not each.refusal
                and tuple((row[0], row[1]) for row in each.shares) == command.shares
            ):
                return each
        if not answers:
            raise ApiError(Code.NOT_FOUND, "the exchange does not know this account")
        return next((each for each in answers if each.refusal), answers[-1])


def _command(session: str, body: NewAllocation) -> AllocateShares:
    if not body.shares and body.replaces is None:
        detail = (
            "shares is empty: list the accounts, or set replaces to the allocation that you want "
            "to cancel"
        )
        raise ApiError(Code.INVALID_FIELD, detail)
    if body.shares and not body.orderIds:
        raise ApiError(Code.INVALID_FIELD, "orderIds is empty: list the orders to allocate")
    price: StatedPrice | None = StatedPrice()
    if fields.is_given(body.averagePrice):
        price = stated_price(bytes(body.averagePrice).strip(b'"').decode("latin-1"))
    if price is None:
        raise ApiError(Code.INVALID_FIELD, "averagePrice must be a price without an exponent")
    avg_price, tolerance = price
    day = body.tradeDate
    return AllocateShares(
        int(CommandKind.ALLOCATE_SHARES),
        session,
        msg_seq_num=0,
        alloc_id=body.allocationId,
        replaces=body.replaces or "",
        orders=tuple((int(each), "") for each in body.orderIds),
        shares=tuple((each.account, each.quantity) for each in body.shares),
        avg_price=avg_price,
        tolerance=tolerance,
        trade_date=day.year * 10_000 + day.month * 100 + day.day if day else 0,
    )
