"""`exchange traders` and `exchange up --traders` against real processes."""

from __future__ import annotations

import asyncio
import json
import os
import signal

import pytest
from support.traders_lab import books, books_trade, open_orders

from cluster.build import run_module
from exchange.config.file import load
from exchange.config.simulated_traders import ACCOUNTS
from exchange.new_folder import SAMPLE_PRICES, write_exchange_folder
from exchange.traders_status import read_status
from harness.deadlines import scaled
from harness.local import COMMON_CHANGES, LocalExchange, new_local_exchange, wait_for
from replicated_exchange.embedded.ports import free_base_port

pytestmark = pytest.mark.processes

ENDLESS_HALT = '[[event]]\nkind = "halt"\nat = "0s"\nsymbols = ["INTC"]\nlasts = "1h"\n'
QUICK = ("--pace", "10", "--seed", "7")


async def run(exchange, *words, code=0):
    """The stdout and stderr of a verb."""
    line = (*run_module("exchange"), *words, "--config", str(exchange.config.source))
    pipe = asyncio.subprocess.PIPE
    child = await asyncio.create_subprocess_exec(*line, stdout=pipe, stderr=pipe)
    out, err = await asyncio.wait_for(child.communicate(), scaled(60))
    assert child.returncode == code, err.decode()
    return out.decode(), err.decode()


@pytest.mark.long
async def test_the_traders_keep_a_market_through_faults_and_changes(tmp_path):
    exchange = new_local_exchange(tmp_path, with_prices=True)
    exchange.up_options = ["--traders"]
    config = exchange.config
    market_data = config.addresses.marketdata_http

    async def state_of_intc_is(state):
        return (await books(market_data, depth=1))["INTC"]["tradingState"] == state

    async def has_orders():
        return await open_orders(market_data) > 0

    try:
        await exchange.start()
        await wait_for(has_orders, "the traders quote", 30.0)
        (status, _), (_, refusal) = await asyncio.gather(
            run(exchange, "status", "--json"), run(exchange, "traders", code=1)
        )
        pid = json.loads(status)["traders"]["pid"]
        assert f"running already, as pid {pid}" in refusal
        os.kill(pid, signal.SIGKILL)
        await wait_for(lambda: exchange.exited, "`exchange up` reports the end", 10.0)
        assert (exchange.exited[0]["process"], read_status(config)) == ("traders", None)

        # The next start cancels the orphans, also in instruments that it does not trade.
        (scenario := tmp_path / "halt.toml").write_text(ENDLESS_HALT)
        killed = await exchange.start_traders("--symbols", "INTC", "--scenario", str(scenario))
        await wait_for(lambda: state_of_intc_is("HALTED"), "the scenario halts INTC", 20.0)
        others = [book for book in (await books(market_data)).values() if book["symbol"] != "INTC"]
        assert not any(book["bids"] or book["asks"] for book in others)
        killed.kill()
        await killed.wait()

        traders = await exchange.start_traders(*QUICK)
        await books_trade(market_data, {"INTC": 24})  # it is resumed
        await exchange.kill(f"node-{await exchange.leader()}")
        await books_trade(market_data, SAMPLE_PRICES)

        for name in ("gateway-ouch-1", "marketdata"):
            await exchange.kill(name)
            await exchange.restart(name)
        await books_trade(market_data, {"AAPL": 100})

        listing = ("NEWCO", "--reference-price", "33", "--tick-size", "0.05", "--lot-size", "100")
        await asyncio.gather(
            run(exchange, "market", "end-day"), run(exchange, "instruments", "add", *listing)
        )
        await asyncio.gather(
            run(exchange, "market", "split", "MSFT", "4", "1"),
            run(exchange, "instruments", "delist", "ZVZZT"),
        )
        await run(exchange, "market", "open")
        await books_trade(market_data, {"MSFT": 105, "NEWCO": 33})

        (applied, _), (accounts, _) = await asyncio.gather(
            run(exchange, "apply"), run(exchange, "accounts", "list", "--json")
        )
        assert "removed" not in applied
        cash = {row["account"]: row["cash"] for row in json.loads(accounts)["accounts"]}
        assert {cash[each.account] for each in config.accounts} == {1_000_000 * 10_000}
        assert cash.keys() >= ACCOUNTS
        assert "ZVZZT" not in read_status(config)["symbols"]
        assert not read_status(config)["rejected"].keys() & {"invalid price", "invalid quantity"}

        traders.terminate()
        assert await traders.wait() == 0

        async def is_empty():
            return not await has_orders()

        await wait_for(is_empty, "the traders have canceled their orders", 10.0)
    finally:
        await exchange.stop()


@pytest.mark.long
async def test_an_exchange_with_tls_gets_simulated_money_only_on_request(tmp_path):
    path = write_exchange_folder(
        tmp_path, free_base_port(), COMMON_CHANGES, tls=True, for_members=True
    )
    exchange = LocalExchange(load(path))
    _, refusal = await run(exchange, "up", "--traders", code=2)
    assert "uses TLS" in refusal
    try:
        await exchange.start()
        _, refusal = await run(exchange, "traders", code=1)
        assert "traders --add-accounts" in refusal
        traders = await exchange.start_traders("--add-accounts", "--symbols", "AAPL", *QUICK)
        await books_trade(exchange.config.addresses.marketdata_http, {"AAPL": 100})
        traders.terminate()
        await traders.wait()

        removed, _ = await run(exchange, "traders", "--remove", "--json")
        assert len(json.loads(removed)["removed"]) == len(ACCOUNTS)
        await run(exchange, "approvals", "require", "2")
        waiting, _ = await run(exchange, "traders", "--add-accounts", "--json")
        assert len(json.loads(waiting)["waits_for_approval"]) == 1
        assert not list(exchange.config.data_dir.glob("*/traders.password"))
    finally:
        await exchange.stop()
