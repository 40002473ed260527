"""The account's own fee schedule over `/v1`."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web.order_entry import WebOrderEntry, new_name
from replicated_exchange.oms.commands import CommandKind, QueryFees
from replicated_exchange.oms.events import FeesReported, Liquidity
from replicated_exchange.oms.price import decimal_text, money_text
from replicated_exchange.oms.state.users import web_session


class FeeRate(Struct):
    """The fee of an execution is quantity x `perShare` plus `percentOfValue` of its value, rounded
    up to 0.0001. Rebates are below 0."""

    perShare: str
    percentOfValue: str


class FeeSchedule(Struct):
    """The rates of a tier by kind of liquidity, for prices from 1.00 on and for those below."""

    tier: str
    rates: dict[str, FeeRate]
    ratesBelowOne: dict[str, FeeRate]


class Fees(Struct):
    """`next` applies from the next trading day on, and is null if nothing changes. `paidToday` and
    `paidTotal` are fees less rebates. Open purchases hold `held` for their fees."""

    account: str
    current: FeeSchedule
    next: FeeSchedule | None
    paidToday: str
    paidTotal: str
    held: str


class FeeHandlers:
    """Rates and sums of fees."""

    def __init__(self, entry: WebOrderEntry) -> None:
        self._entry = entry

    def routes(self) -> list[Route]:
        """The routes of this file."""
        return [
            Route(
                "GET", "/v1/fees", self.fees, "Show rates and fees paid", Access.VIEWER, answer=Fees
            )
        ]

    async def fees(self, call: Call) -> Fees:
        """GET /v1/fees."""
        account = call.identity.user.account
        report = await self.report(account)
        current = _schedule(report.tier, report.rates)
        later = _schedule(report.next_tier, report.next_rates)
        sums = map(money_text, (report.today, report.total, report.held))
        return Fees(account, current, None if later == current else later, *sums)

    async def report(self, account: str) -> FeesReported:
        query = QueryFees(int(CommandKind.QUERY_FEES), web_session(account), 0, new_name())
        for _, event in await self._entry.ask(query, query.request_id):
            if isinstance(event, FeesReported):
                return event
        raise ApiError(Code.NOT_FOUND, f"the exchange has no account {account}")


def _schedule(tier: str, rows: Iterable[tuple[int, bool, int, int]]) -> FeeSchedule:
    schedule = FeeSchedule(tier, {}, {})
    for liquidity, is_low, per_share, per_value in rows:
        rates = schedule.ratesBelowOne if is_low else schedule.rates
        rate = FeeRate(decimal_text(per_share, 6, 4), decimal_text(per_value, 4, 2))
        rates[Liquidity(liquidity).name] = rate
    return schedule
