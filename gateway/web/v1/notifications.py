"""A user's notifications over `/v1`. The post-trade process keeps and sends them."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Annotated, Any, Final, Literal

import msgspec
from msgspec import Meta, Raw, Struct

from replicated_exchange.gateway.http import fields
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.price_texts import price_text
from replicated_exchange.gateway.web.instruments import Instruments
from replicated_exchange.gateway.web.market_data import MarketData, path_of
from replicated_exchange.gateway.web.post_trade import NotServed, PostTrade
from replicated_exchange.oms.price import parse_price

Channel = Literal["WEBHOOK", "MAIL", "PUSH"]
Topic = Literal["FILLS", "MARGIN_CALLS", "PRICE_ALERTS"]
Topics = Annotated[list[Topic], Meta(min_length=1, max_length=3)]
Direction = Literal["ABOVE", "BELOW"]

_ROOT: Final = "/v1/notifications"
_ONE: Final = f"{_ROOT}/destinations/{{destinationId}}"
_ALL_TOPICS: Final[list[Topic]] = ["FILLS", "MARGIN_CALLS", "PRICE_ALERTS"]


class PushKeys(Struct, forbid_unknown_fields=True):
    """The `keys` of a browser's push subscription, in base64url."""

    p256dh: Annotated[str, Meta(max_length=88)]
    auth: Annotated[str, Meta(max_length=24)]


class NewDestination(Struct, forbid_unknown_fields=True):
    """`address` is a URL, a mail address, or the endpoint of a push subscription, which also needs
    `keys`. Without `topics` it gets all three."""

    channel: Channel
    address: Annotated[str, Meta(min_length=1, max_length=1_000)]
    topics: Topics | None = None
    keys: PushKeys | None = None


class DestinationChange(Struct, forbid_unknown_fields=True):
    """A paused destination gets nothing, and what waits for it has failed."""

    topics: Topics | None = None
    status: Literal["ACTIVE", "PAUSED"] | None = None


class Confirmation(Struct, forbid_unknown_fields=True):
    """The code of the latest mail."""

    code: Annotated[str, Meta(min_length=1, max_length=32)]


class Destination(Struct, omit_defaults=True):
    """A webhook, a mail address or a device. `keyId` is the API key that has added it. `secret`
    signs a webhook, and is shown only in the answer that creates or renews it."""

    destinationId: str
    channel: Channel
    address: str
    topics: list[Topic]
    status: Literal["UNCONFIRMED", "ACTIVE", "PAUSED"]
    created: str
    keyId: str | None
    waiting: int
    failed: int
    lastSent: str | None
    lastError: str | None
    nextAttempt: str | None
    secret: str = ""


class NewPriceAlert(Struct, forbid_unknown_fields=True):
    """The first trade at or beyond `price` triggers it, once."""

    symbol: Annotated[str, Meta(min_length=1, max_length=32)]
    direction: Direction
    price: fields.Amount
    note: Annotated[str, Meta(max_length=200)] = ""


class PriceAlert(Struct):
    """A split adjusts `price`. ENDED: the instrument is no longer listed."""

    alertId: str
    symbol: str
    direction: Direction
    price: str
    note: str
    status: Literal["ACTIVE", "TRIGGERED", "ENDED"]
    created: str
    ended: str | None
    tradePrice: str | None


class Notifications(Struct, omit_defaults=True):
    """What the exchange offers, and what the user has set up, the newest first. `channels` is empty
    if the exchange sends no notifications. `pushKey` is the `applicationServerKey` with which a
    browser subscribes."""

    channels: list[Channel]
    webhookHosts: list[str]
    maxDestinations: int
    maxAlerts: int
    destinations: list[Destination]
    alerts: list[PriceAlert]
    pushKey: str = ""


class QueuedTest(Struct):
    """The test gets one attempt. If that fails, it is in the list of failures."""

    notificationId: str


class FailuresQuery(Struct, forbid_unknown_fields=True):
    """A page of failures."""

    limit: Annotated[int, Meta(ge=1, le=500)] = 100
    cursor: Annotated[str, Meta(pattern=r"^[0-9]{1,18}$")] | None = None


class FailedNotification(Struct):
    """`payload` is the body of the webhook."""

    notificationId: str
    destinationId: str
    address: str
    failed: str
    attempts: int
    error: str
    payload: dict[str, Any]


class FailureList(Struct):
    """Notifications that have failed for good, the newest first."""

    failures: list[FailedNotification]
    nextCursor: str | None


class ResendQuery(Struct, forbid_unknown_fields=True):
    """One failure; without it all of the destination."""

    notificationId: Annotated[str, Meta(max_length=200)] | None = None


class Resent(Struct):
    """`failed` notifications remain in the list."""

    queued: int
    failed: int


class NotificationHandlers:
    """Every user with an account has notifications of their own, whether trader or viewer."""

    def __init__(
        self, post_trade: PostTrade, instruments: Instruments, market_data: MarketData
    ) -> None:
        self._post_trade, self._instruments = post_trade, instruments
        self._market_data = market_data

    def routes(self) -> list[Route]:
        """The routes of this file."""
        one = partial(Route, access=Access.VIEWER, answer=Destination)

        def passing(action: str) -> Any:
            return partial(self._of_destination, action)

        return [
            Route(
                *("GET", _ROOT, self.overview, "Show destinations and alerts", Access.VIEWER),
                answer=Notifications,
            ),
            one(
                *("POST", f"{_ROOT}/destinations", self.add, "Add a destination"),
                body=NewDestination,
                status=201,
            ),
            one("GET", _ONE, passing("show_destination"), "Show a destination"),
            one(
                *("PATCH", _ONE, passing("change_destination"), "Change or pause a destination"),
                body=DestinationChange,
            ),
            Route(
                *("DELETE", _ONE, passing("delete_destination"), "Erase a destination"),
                Access.VIEWER,
                status=204,
            ),
            one(
                *("POST", f"{_ONE}/confirm", passing("confirm"), "Confirm an email address"),
                body=Confirmation,
            ),
            one("POST", f"{_ONE}/code", passing("send_code"), "Send a new code", status=202),
            one("POST", f"{_ONE}/secret", passing("renew_secret"), "Renew a webhook's secret"),
            Route(
                *("POST", f"{_ONE}/test", passing("send_test"), "Send a test", Access.VIEWER),
                answer=QueuedTest,
                status=202,
            ),
            Route(
                *("POST", f"{_ONE}/resend", self.resend, "Send failed notifications again"),
                Access.VIEWER,
                query=ResendQuery,
                answer=Resent,
                status=202,
            ),
            Route(
                *(
                    "GET",
                    f"{_ROOT}/failures",
                    self.failures,
                    "List permanently failed notifications",
                ),
                Access.VIEWER,
                query=FailuresQuery,
                answer=FailureList,
            ),
            Route(
                *("POST", f"{_ROOT}/alerts", self.add_alert, "Add a price alert", Access.VIEWER),
                body=NewPriceAlert,
                answer=PriceAlert,
                status=201,
            ),
            Route(
                *("DELETE", f"{_ROOT}/alerts/{{alertId}}", self.delete_alert),
                "Delete a price alert",
                Access.VIEWER,
                status=204,
            ),
        ]

    async def overview(self, call: Call) -> Notifications | Raw:
        """GET /v1/notifications."""
        with suppress(NotServed):
            return await self._ask(call, "overview")
        return Notifications([], [], 0, 0, [], [])

    async def add(self, call: Call) -> Raw:
        """POST /v1/notifications/destinations."""
        asked = msgspec.to_builtins(call.body) | {"topics": call.body.topics or _ALL_TOPICS}
        if (call.body.channel == "PUSH") != (call.body.keys is not None):
            raise ApiError(Code.INVALID_FIELD, "give keys for the channel PUSH, and for no other")
        if call.body.keys is None:
            del asked["keys"]  # a post-trade process of release 0.3 refuses the argument
        return await self._ask(call, "add_destination", **asked, key_id=call.identity.key_id)

    async def resend(self, call: Call) -> Raw:
        """POST /v1/notifications/destinations/{destinationId}/resend."""
        destination, notice = _named(call, "destinationId"), call.query.notificationId
        return await self._ask(call, "resend", destination=destination, notice=notice)

    async def failures(self, call: Call) -> Raw:
        """GET /v1/notifications/failures."""
        before = int(call.query.cursor or 0)
        return await self._ask(call, "failures", limit=call.query.limit, before=before)

    async def add_alert(self, call: Call) -> Raw:
        """POST /v1/notifications/alerts."""
        asked: NewPriceAlert = call.body
        symbol, price = asked.symbol, fields.price("price", asked.price)
        if not price:
            raise ApiError(Code.INVALID_FIELD, "price must be above 0")
        if not asked.note.isprintable():
            raise ApiError(Code.INVALID_FIELD, "note must be one line of printable characters")
        if symbol not in (await self._instruments.resolve([symbol]))[0]:
            raise ApiError(Code.INVALID_FIELD, f"unknown symbol {symbol!r}")
        last = await self._last_price(symbol)
        if last and (last >= price if asked.direction == "ABOVE" else last <= price):
            way = asked.direction.lower()
            detail = f"{symbol} has last traded at {price_text(last)}: choose a price {way} that"
            raise ApiError(Code.INVALID_FIELD, detail)
        terms = {"symbol": symbol, "direction": asked.direction, "price": price, "note": asked.note}
        return await self._ask(call, "add_alert", **terms)

    async def delete_alert(self, call: Call) -> Raw:
        """DELETE /v1/notifications/alerts/{alertId}."""
        return await self._ask(call, "delete_alert", alert=_named(call, "alertId"))

    async def _last_price(self, symbol: str) -> int | None:
        try:
            last = (await self._market_data.read(path_of("/v1/quotes", symbol), {}))["last"]
        except ApiError as error:
            if error.code is not Code.NOT_FOUND:  # the feed has not named the instrument yet
                raise
            return None
        return parse_price(last) if last else None

    async def _of_destination(self, action: str, call: Call) -> Raw:
        asked = {} if call.body is None else msgspec.structs.asdict(call.body)
        return await self._ask(call, action, destination=_named(call, "destinationId"), **asked)

    async def _ask(self, call: Call, action: str, **arguments: Any) -> Raw:
        user = call.identity.user
        body = {"user": user.name, "account": user.account, "generation": user.generation}
        path = f"/notifications/{action}"
        return Raw(await self._post_trade.call("POST", path, body=body | {"arguments": arguments}))


def _named(call: Call, name: str) -> str:
    """A path may have bytes that are not UTF-8, which JSON cannot carry."""
    return call.path(name)[:100].encode(errors="replace").decode()
