"""Seeded traders: each one drives a session and reacts to its reports, as a client would."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Mapping, Sequence

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.clients.tasks import cancel
from replicated_exchange.cluster.settings import Address
from replicated_exchange.harness.trading.ledger import Ledger, Report
from replicated_exchange.harness.trading.ouch_ledger import OuchLedger
from replicated_exchange.harness.trading.reconcile import WORKING
from replicated_exchange.oms.price import format_price

TURN_S = 0.01
MIDDLE_PRICE = 1_000_000
TICK = 100
UNANSWERED_MAX = 500


class Trader:
    """One FIX client that sends seeded random requests.

    Of its messages about 60 % are new limit orders on both sides of a slowly moving middle, 10 %
    immediate-or-cancel or market orders, 15 % cancels and 15 % replaces of its open orders.
    `rate_per_s` is what it sends while fewer than UNANSWERED_MAX messages wait for an answer.
    """

    def __init__(
        self,
        comp_id: str,
        address: Address,
        seed: int,
        symbols: Sequence[str],
        *,
        rate_per_s: float = 60.0,
        turn_s: float = TURN_S,
        middles: Mapping[str, int] | None = None,
        spare: Address | None = None,
    ) -> None:
        """`middles` has the price of each symbol; None: MIDDLE_PRICE. `spare` is the second address
        of a FIX client."""
        self.comp_id, self._spare = comp_id, spare
        self.ledger, self.client = self._connect(address)
        self._random = random.Random(f"{seed}/{comp_id}")
        self._symbols = symbols
        self._middles = middles or dict.fromkeys(symbols, MIDDLE_PRICE)
        self._rate_per_s = rate_per_s
        self._turn_s = turn_s
        self.prefix = f"{comp_id}-{seed}-"
        """Starts each ClOrdID."""
        self._count = 0
        self._open: dict[str, Report] = {}  # by ClOrdID
        self._task: asyncio.Task[None] | None = None

    def _connect(self, address: Address) -> tuple[Ledger, FixClient | OuchClient]:
        ledger = Ledger(self.comp_id, self._on_report)
        client = FixClient(address, self.comp_id, ledger.receive, spare=self._spare)
        ledger.attach(client)
        return ledger, client

    async def start(self) -> None:
        """Log on and start trading."""
        await self.client.start()
        self.start_trading()

    def start_trading(self) -> None:
        """The client must have logged on."""
        self._task = asyncio.create_task(self._trade(), name=f"trader-{self.comp_id}")

    async def stop_trading(self) -> None:
        """Stop sending but stay logged on. Raises any error of the trading task."""
        task, self._task = self._task, None
        if error := await cancel(task):
            raise error

    def cancel_all(self) -> None:
        """Cancel all open orders; trading must have stopped."""
        for cl_ord_id, order in self._open.items():
            self.ledger.cancel(self._next_name(), cl_ord_id, order.symbol, order.side)
        self._open.clear()

    async def stop(self) -> None:
        """Log out."""
        await self.stop_trading()
        await self.client.stop()

    async def _trade(self) -> None:
        loop = asyncio.get_running_loop()
        due = 0.0
        last_s = loop.time()
        while True:
            await asyncio.sleep(self._turn_s)
            now_s = loop.time()
            # Time spent waiting for answers is not made up for by a burst.
            due = min(due + (now_s - last_s) * self._rate_per_s, 0.1 * self._rate_per_s + 1)
            last_s = now_s
            while due >= 1 and len(self.ledger.unanswered) < UNANSWERED_MAX:
                self._send_something()
                due -= 1

    def _next_name(self) -> str:
        self._count += 1
        return f"{self.prefix}{self._count}"

    def _send_something(self) -> None:
        choice = self._random.random()
        if choice >= 0.70 and self._open:
            cl_ord_id = self._random.choice(list(self._open))
            order = self._open.pop(cl_ord_id)
            if choice >= 0.85:
                self.ledger.cancel(self._next_name(), cl_ord_id, order.symbol, order.side)
            else:
                self._replace(order)
            return
        symbol = self._random.choice(self._symbols)
        side = self._random.choice("12")
        quantity = self._random.randrange(1, 11) * 100
        price = None if choice < 0.05 else self._price(symbol, side)
        time_in_force = "3" if 0.05 <= choice < 0.10 else "0"
        self.ledger.enter(self._next_name(), symbol, side, quantity, price, time_in_force)

    def _replace(self, order: Report) -> None:
        quantity = max(order.cum_qty + 1, order.quantity + self._random.choice((-100, 0, 100)))
        price = self._price(order.symbol, order.side)
        self.ledger.replace(
            self._next_name(), order.cl_ord_id, order.symbol, order.side, quantity, price
        )

    def _price(self, symbol: str, side: str) -> str:
        """Mostly a little behind the middle, sometimes beyond it, so that orders meet."""
        distance = self._random.randrange(-12, 30) * TICK
        middle = self._middles[symbol]
        return format_price(middle - distance if side == "1" else middle + distance)

    def _on_report(self, report: Report) -> None:
        if report.msg_type == "9":
            return
        if report.ord_status in WORKING:
            if report.cl_ord_id not in self._open:
                self._open.pop(report.orig_cl_ord_id, None)
            # A fill must not reopen an order whose cancel or replace is on its way.
            if report.exec_type in "05" or report.cl_ord_id in self._open:
                self._open[report.cl_ord_id] = report
        else:
            self._open.pop(report.cl_ord_id, None)
            self._open.pop(report.orig_cl_ord_id, None)


class OuchTrader(Trader):
    """The same over OUCH."""

    ledger: OuchLedger

    def _connect(self, address: Address) -> tuple[OuchLedger, OuchClient]:
        ledger = OuchLedger(self.comp_id, self._on_report)
        client = OuchClient([address], self.comp_id, ledger.receive_ouch)
        ledger.use(client)
        return ledger, client

    def _next_name(self) -> str:
        self._count += 1
        return str(self._count)

    async def stop_trading(self) -> None:
        """Stop sending, except for a final query that is answered last."""
        was_trading = self._task is not None
        await super().stop_trading()
        if was_trading:
            self.ledger.ask_for_the_end()
