"""The special orders that stay in each book during a mixed flow: an iceberg and a stop order far
from the market, and a pegged order that follows it. One FIX session keeps them in every run,
because OUCH has no stop orders."""

from __future__ import annotations

import ssl
import time
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from replicated_exchange.clients.fix_client import Fields, FixClient, order_cancel_request
from replicated_exchange.cluster.settings import Address
from replicated_exchange.harness.bench.flow import (
    BUY,
    QUANTITY,
    SELL,
    TICK,
    Style,
    opposite,
    priced,
)
from replicated_exchange.harness.bench.session import SERVER_NAME
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.price import format_price
from replicated_exchange.protocols.fix import FixMessage, format_utc_timestamp

KEEPER: Final = "KEEPER"
"""The session, and its account."""
_FAR_TICKS: Final = 300
_TIMEOUT_S: Final = scaled(30.0)


class StandingOrder(NamedTuple):
    """A NewOrderSingle(D); `terms` are its fields from OrdType(40) on."""

    name: str
    symbol: str
    side: str
    terms: Fields

    def fields(self) -> Fields:
        now = format_utc_timestamp(time.time_ns())
        head: Fields = [(11, self.name), (55, self.symbol), (54, self.side), (60, now)]
        return [*head, (38, 10 * QUANTITY), *self.terms]


def standing_orders(style: Style, symbols: Sequence[str]) -> Iterator[StandingOrder]:
    """Yield the standing orders of a style. They buy in every other book and sell in the rest."""
    for place, symbol in enumerate(symbols if style.has_standing_orders else ()):
        side = (BUY, SELL)[place % 2]
        limit, stop = (format_price(priced(each, _FAR_TICKS)) for each in (side, opposite(side)))
        # Behind every price that trades, whichever of them is the best.
        offset = ("-" if side == BUY else "") + format_price(style.near_ticks * TICK)
        kinds: dict[str, Fields] = {
            "iceberg": [(40, 2), (44, limit), (111, QUANTITY)],
            "stop": [(40, 3), (99, stop)],
            "peg": [(40, "P"), (18, "R"), (211, offset)],
        }
        for kind, terms in kinds.items():
            yield StandingOrder(f"{kind}-{symbol}", symbol, side, terms)


class Keeper:
    """Enters the standing orders before a load, and proves afterwards that they were open."""

    def __init__(
        self,
        address: Address,
        tls: ssl.SSLContext | None,
        orders: Sequence[StandingOrder],
        name: str = KEEPER,
    ) -> None:
        self.orders = orders
        self._reports: list[FixMessage] = []
        self.client = FixClient(
            address,
            name,
            lambda message, _: self._reports.append(message),
            tls=tls,
            server_hostname=None if tls is None else SERVER_NAME,
        )

    async def enter(self) -> None:
        """Log on and enter the orders. Raises LocalExchangeError."""
        await self.client.start()
        for order in self.orders:
            self.client.send("D", order.fields())
        await self._reported(len(self.orders))

    async def cancel(self) -> list[str]:
        """Cancel the orders. Returns a problem if any was refused, traded, triggered or ended.
        Raises LocalExchangeError."""
        for name, symbol, side, _ in self.orders:
            self.client.send("F", order_cancel_request(f"end-{name}", name, symbol, side))
        await self._reported(2 * len(self.orders))
        expected = ["0"] * len(self.orders) + ["4"] * len(self.orders)
        for report, exec_type in zip(self._reports, expected, strict=False):
            if report.get(150) != exec_type or report.get(378):
                return [f"a standing order did not stay open: {report!r}"]
        return []

    def mark(self, name: str) -> None:
        """Cause a report with this ClOrdID behind all earlier reports: a cancel that is refused."""
        self.client.send("F", order_cancel_request(name, "none", "none", BUY))

    async def _reported(self, count: int) -> None:
        what = "the requests for the standing orders are answered"
        await wait_for(lambda: len(self._reports) >= count, what, _TIMEOUT_S)
