"""The verbs of corporate actions and busts on an exchange that runs, and what the web shows."""

from __future__ import annotations

import json
import shlex

import click
import pytest
from click.testing import CliRunner
from support.web_lab import WebLab, web_lab

from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.harness.local import wait_for


class Desk:
    """An operator, and a web user for each of ACC1 and ACC2."""

    def __init__(self, lab: WebLab, keys: list) -> None:
        self.lab, self.keys = lab, keys

    async def type(self, line: str, name: str = "ann") -> str:
        """What a verb prints. It raises what ends it with an error."""
        words = [*shlex.split(line), "--config", str(self.lab.exchange.config.source)]
        result = CliRunner(env={"LOGNAME": name}).invoke(cli, words, standalone_mode=False)
        print(f"$ exchange {line}\n{result.stdout}{result.exception or ''}")  # shown on a failure
        if result.exception is not None:
            raise result.exception
        return result.stdout

    async def facts(self, line: str):
        return json.loads(await self.type(f"{line} --json"))

    async def get(self, path: str):
        async def answer():
            reply = await self.lab.ask(self.keys[0], "GET", path)
            return [reply.body] if reply.status == 200 else None

        return (await wait_for(answer, f"{path} is answered", 30))[0]

    async def trade(self, side: str, quantity: int, price: str, symbol: str = "AAPL") -> None:
        """ACC1 buys or sells, and ACC2 has the other side."""
        other = "SELL" if side == "BUY" else "BUY"
        for key, its_side in ((self.keys[1], other), (self.keys[0], side)):
            order = {"symbol": symbol, "side": its_side, "quantity": quantity, "price": price}
            assert (await self.lab.ask(key, "POST", "/v1/orders", order)).status == 201

    async def holdings(self) -> dict[str, tuple[int, float]]:
        """(shares, average cost) of ACC1 by symbol, on which both web interfaces agree."""
        portfolio, positions = await self.get("/v1/portfolio"), await self.get("/v2/positions")
        found = {e["symbol"]: (e["quantity"], float(e["avgPrice"])) for e in portfolio["holdings"]}
        assert found == {
            e["symbol"]: (int(e["qty"]), float(e["avg_entry_price"])) for e in positions
        }
        return found

    async def cash(self) -> int:
        return (await self.facts("accounts show ACC1"))["cash"]


async def a_bust_restores_the_cost(desk: Desk) -> None:
    await desk.trade("BUY", 100, "100.00")
    await desk.trade("BUY", 100, "110.00")
    assert await desk.holdings() == {"AAPL": (200, 105)}
    assert (await desk.facts("bust 2"))["in_breach"] == []
    assert await desk.holdings() == {"AAPL": (100, 100)}
    assert (await desk.get("/v2/positions/AAPL"))["cost_basis"] == "10000.00"


async def an_action_shows_its_effect_first(desk: Desk) -> None:
    cash = await desk.cash()
    printed = await desk.type("instruments dividend AAPL 25 --dry-run")
    for part in (
        "2,500.00",
        "from 100.00 to 75.00",
        "needs --force",
        "must be closed",
        "nothing was",
    ):
        assert part in printed
    with pytest.raises(ExitWith, match="AAPL must be closed"):
        await desk.type("market split AAPL 3 2")
    await desk.type("market end-day")
    for line, problem in (
        ("instruments dividend AAPL 25", "a quarter of its price"),
        ("instruments convert AAPL MSFT 1000 1 --keep --force", "more than it is worth"),
        ("market split NONE 2 1 --dry-run", "there is no instrument NONE"),
    ):
        with pytest.raises(ExitWith, match=problem):
            await desk.type(line)
    for wrong in ("0", "0,25", "1e3", "0.123456789", "200000"):
        with pytest.raises(click.BadParameter):
            await desk.type(f"instruments dividend AAPL {wrong}")
    assert await desk.cash() == cash
    printed = await desk.type("instruments dividend AAPL 0.13125")
    assert printed.index("holders get 0.13125 per share") < printed.index("2 positions")
    with pytest.raises(ExitWith, match="has had the same action"):
        await desk.type("instruments dividend AAPL 0.13125")
    assert (await desk.facts("instruments dividend AAPL 0.13125 --force"))["positions"] == 2
    assert await desk.cash() == cash + 2 * 13_1250


async def a_bust_follows_the_shares_after_a_failover(desk: Desk, cash: int) -> None:
    await desk.type("risk set ACC1 --max-long 1000")
    await desk.type("instruments add WBD --reference-price 24.43")
    await desk.type("instruments convert AAPL WBD 0.241917 1 --keep")
    await desk.type("market split AAPL 1.5 1")
    limits = (await desk.facts("risk show ACC1"))["limits_after_splits"]
    assert limits == [{"symbol": "AAPL", "max_long": 1_500, "max_short": None}]
    assert {name: row[0] for name, row in (await desk.holdings()).items()} == {
        "AAPL": 150,
        "WBD": 24,
    }
    await desk.type("market open")
    exchange = desk.lab.exchange
    await exchange.kill(f"node-{await exchange.leader()}")
    await desk.holdings()
    assert "ACC1: " in await desk.type("bust 1")
    assert (await desk.holdings(), await desk.cash()) == ({}, cash)


async def a_bust_names_a_breach_and_exercised_rights(desk: Desk) -> None:
    await desk.type("accounts type ACC1 cash")
    await desk.trade("BUY", 10, "100.00", "MSFT")
    await desk.trade("SELL", 10, "100.00", "MSFT")
    printed = await desk.type("bust 3 999")
    assert "ACC1 is in breach, and can only reduce positions: it lacks shares" in printed
    assert "trade 999 is unknown" in printed
    await desk.type("bust 4")
    await desk.trade("BUY", 100, "100.00", "MSFT")
    await desk.type("market end-day")
    await desk.type("instruments add MSFTR --reference-price 4.00")
    await desk.type("instruments rights MSFT MSFTR 1 4 --price 80.00")
    assert "for 25 MSFT" in await desk.type("instruments exercise ACC1 MSFTR 100")
    assert await desk.holdings() == {"MSFT": (125, 96)}
    with pytest.raises(ExitWith, match="has since exercised rights"):
        await desk.type("bust 5")


async def a_bust_waits_for_the_second_operator(desk: Desk) -> None:
    await desk.type("market open")
    await desk.trade("BUY", 10, "100.00", "NVDA")
    await desk.type("approvals require 2")
    for number, change in ((5, 1), (6, 2)):
        with pytest.raises(ExitWith, match=f"approvals approve {change}"):
            await desk.type(f"bust {number}")
    assert "NVDA" in await desk.holdings()
    with pytest.raises(ExitWith, match="rights exercised"):
        await desk.type("approvals approve 1", "bob")
    await desk.type("approvals approve 2", "bob")
    assert "NVDA" not in await desk.holdings()


@pytest.mark.quick
@pytest.mark.embedded
async def test_an_operator_applies_actions_and_busts_trades(tmp_path):
    async with web_lab(tmp_path) as lab:
        desk = Desk(lab, [await lab.add_user("ann", "ACC1"), await lab.add_user("bob", "ACC2")])
        cash = await desk.cash()
        await a_bust_restores_the_cost(desk)
        await an_action_shows_its_effect_first(desk)
        await a_bust_follows_the_shares_after_a_failover(desk, cash)
        await a_bust_names_a_breach_and_exercised_rights(desk)
        await a_bust_waits_for_the_second_operator(desk)
