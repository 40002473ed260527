"""The web API, FIX, the command line and the operations page show the same sum of an account."""

from __future__ import annotations

import asyncio
from decimal import Decimal

import pytest
from support.operations_lab import operations_lab
from trading_parts import enter, trade

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.oms.queries import partition_sums

UNIT = 10_000
ON_THE_WEB = {
    "cash": "cashBalance",
    "equity": "totalValue",
    "margin": "initialMargin",
    "buying_power": "buyingPower",
    "withdrawable": "withdrawable",
}


async def collateral(exchange):
    messages = asyncio.Queue()
    address = exchange.config.fix_address("CLIENT1")
    client = FixClient(address, "CLIENT1", lambda m, _: messages.put_nowait(m), reset_numbers=True)
    await client.start()
    try:
        client.send("BB", [(909, "B")])
        while (message := await messages.get()).msg_type != "BA":
            assert message.msg_type != "j", message
    finally:
        await client.stop()
    return message


async def agreed(lab, user):
    """The amounts of ACC1, which all interfaces must show."""
    exchange = lab.web.exchange
    portfolio = (await lab.web.ask(user, "GET", "/v1/portfolio")).body
    amounts = {name: Decimal(portfolio[key]) for name, key in ON_THE_WEB.items()}
    shown = await exchange.verb("accounts", "show", "ACC1")
    page = (await lab.ask("olga", "GET", "/v1/accounts/ACC1")).body
    for facts in (shown, page):
        assert {name: Decimal(facts[name]) / UNIT for name in amounts} == amounts
    listed = (await exchange.verb("accounts", "list"))["accounts"][0]
    assert listed == {name: shown[name] for name in listed}
    excess = min(shown["available"], shown["equity"] - shown["margin"])
    report = await collateral(exchange)
    by_fix = [Decimal(report.get(tag)) * UNIT for tag in (901, 900, 899)]
    assert by_fix == [shown["cash"], shown["equity"], excess]
    return amounts


async def margin_account(lab):
    """ACC1 has 100,000, and has bought 100 NVDA in partition 1."""
    exchange = lab.web.exchange
    await exchange.verb("accounts", "type", "ACC2", "house")
    await exchange.verb("accounts", "type", "ACC1", "margin")
    await exchange.verb("accounts", "withdraw", "ACC1", 900_000, "--yes")
    user = await lab.web.add_user("ann")
    await trade(exchange, 1, 2, 100, "NVDA", 100, 1)
    return user


@pytest.mark.slow
@pytest.mark.embedded
async def test_a_call_leaves_nothing_to_spend_in_any_interface(tmp_path):
    async with operations_lab(tmp_path, {"risk.liquidate": "false"}, partitions=2) as lab:
        exchange, user = lab.web.exchange, await margin_account(lab)
        await trade(exchange, 1, 2, 800, "NVDA", 100, 2)
        before = await agreed(lab, user)
        assert before["buying_power"] > before["withdrawable"] > 0
        await exchange.kill("relay")
        await exchange.kill("partition-1/relay")
        await exchange.verb("risk", "set-mark", "NVDA", "50.00", "--force")
        await asyncio.sleep(12)
        sound = await agreed(lab, user)
        assert (sound["equity"], sound["buying_power"]) == (55_000, 65_000)
        await exchange.start_only("relay", "partition-1/relay")
        await exchange.verb("accounts", "margin", "ACC1", "--maintenance-bps", 13_000, "--force")
        await asyncio.sleep(6)
        called = await agreed(lab, user)
        assert (called["equity"], called["buying_power"], called["withdrawable"]) == (55_000, 0, 0)
        (call,) = (await exchange.verb("risk", "calls"))["calls"]
        assert (call["equity"], call["maintenance"]) == (55_000 * UNIT, 58_500 * UNIT)


@pytest.mark.slow
@pytest.mark.embedded
async def test_cash_in_transit_counts_in_every_interface(tmp_path):
    async with operations_lab(tmp_path, partitions=2) as lab:
        exchange, user = lab.web.exchange, await margin_account(lab)
        before = await agreed(lab, user)
        await exchange.kill("relay")  # home cannot learn of what partition 1 sends
        await enter(exchange, 1, 1, 2_500, "AAPL", 100 * UNIT, "X", settles=False)
        await asyncio.sleep(12)
        assert sum(e.leader_now().state.partitions.moved("ACC1") for e in exchange.partitions) < 0
        assert await agreed(lab, user) == before


def test_without_a_partition_nothing_is_in_transit_or_withdrawable():
    part = {"cash": 70, "available": 70, "withdrawable": 70, "moved": -30}
    assert set(partition_sums.account([part, None]).values()) == {100}
    lacking = partition_sums.account([part], is_whole=False)
    assert lacking == {"cash": 70, "available": 70, "withdrawable": 0}


def test_unlimited_credit_stays_unlimited_with_cash_in_transit():
    parts = [{"available": -1, "buying_power": -1, "moved": moved} for moved in (-30, 0)]
    assert partition_sums.account(parts) == {"available": -1, "buying_power": -1}
