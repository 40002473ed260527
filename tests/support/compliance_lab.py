"""An exchange with TLS roles and surveillance, on which accounts have raised three alerts."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.codes import TradingState
from replicated_exchange.oms.operators.market import state_change
from support.operations_lab import OperationsLab, operations_lab
from support.web_lab import Key

ALERTS = "/v1/compliance/alerts"
CERTIFICATE = {
    "operations.tls_certificate": '"tls/client-operations.pem"',
    "operations.tls_key": '"tls/client-operations.key"',
}


async def _play(lab: OperationsLab, pause_s: float) -> None:
    """ACC2 layers in AAPL, ACC3 trades MSFT with itself, and ACC1 splits a deposit."""
    web = lab.web
    ann, bob, cy = [await web.add_user(f"of-{each}", each) for each in ("ACC1", "ACC2", "ACC3")]

    async def enter(
        user: Key, side: str, quantity: int, *prices: str, symbol: str = "AAPL"
    ) -> None:
        for price in prices:
            order = {"symbol": symbol, "side": side, "quantity": quantity, "price": price}
            reply = await web.ask(user, "POST", "/v1/orders", order)
            assert reply.status < 300, reply.body
            await asyncio.sleep(pause_s)

    await enter(ann, "BUY", 200, "99.97", "99.98", "99.99")
    await enter(ann, "SELL", 60, "100.07", "100.06", "100.05")
    await enter(cy, "BUY", 20, "100.05")
    await enter(bob, "BUY", 50, "100.00")
    await enter(bob, "SELL", 400, "100.04", "100.03", "100.02")
    await enter(ann, "SELL", 50, "100.00")
    assert (await web.ask(bob, "DELETE", "/v1/orders")).status < 300
    for side in ("BUY", "SELL") * 3:
        await enter(cy, side, 50, "100.00", symbol="MSFT")
    for amount in 9_500, 9_800, 9_900:
        await lab.web.act((Kind.ADJUST_CASH, "ACC1", amount * 10_000))
    await lab.web.act((Kind.END_DAY,))
    await lab.web.act(state_change("", TradingState.TRADING))


@asynccontextmanager
async def compliance_lab(
    folder: Path, pause_s: float = 0.0
) -> AsyncIterator[tuple[OperationsLab, dict[str, str]]]:
    """The exchange on its next trading day, and the ids of the alerts by their rules. `pause_s`
    passes between two orders."""
    changes = WITH_POST_TRADE | CERTIFICATE | {"surveillance.enabled": "true"}
    async with operations_lab(folder, changes=changes, tls=True) as lab:
        for name, value in ("cancel_ms", "60000"), ("window_s", "300"):  # for a slow machine
            await lab.web.act((Kind.NOTE_SURVEILLANCE, "parameter", f"layering.{name}", value))
        await _play(lab, pause_s)

        async def has_all() -> dict[str, str]:
            alerts = (await lab.ask("cleo", "GET", ALERTS)).body.get("alerts", [])
            return {each["rule"]: each["id"] for each in alerts} if len(alerts) >= 3 else {}

        yield lab, await wait_for(has_all, "surveillance has raised three alerts", 60, 0.2)
