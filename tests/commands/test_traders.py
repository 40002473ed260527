"""`exchange sim traders` on a running exchange, and as a process of `exchange up --traders`."""

from __future__ import annotations

import asyncio
import os
import signal

import pytest
from support.embedded import embedded_exchange, new_embedded_exchange, started
from support.traders_lab import books, books_trade, open_orders
from support.verb_process import verb, verb_of

from replicated_exchange.exchange.config.simulated_traders import ACCOUNTS
from replicated_exchange.exchange.folders.new_folder import SAMPLE_PRICES
from replicated_exchange.exchange.status.traders_status import read_status
from replicated_exchange.harness.local import new_local_exchange, wait_for

ENDLESS_HALT = '[[event]]\nkind = "halt"\nat = "0s"\nsymbols = ["INTC"]\nlasts = "1h"\n'
QUICK = ("--pace", "10", "--seed", "7")


@pytest.mark.long
@pytest.mark.processes
async def test_a_start_cleans_up_after_a_killed_process_and_sigterm_leaves_no_order(tmp_path):
    exchange = new_local_exchange(tmp_path, with_prices=True)
    exchange.up_options = ["--traders"]
    config = exchange.config
    market_data = config.addresses.marketdata_http[0]

    async def state_of_intc_is(state):
        return (await books(market_data, depth=1))["INTC"]["tradingState"] == state

    async def is_empty():
        return not await open_orders(market_data)

    try:
        await exchange.start()
        await wait_for(lambda: open_orders(market_data), "the traders quote", 30.0)
        status, second = await asyncio.gather(
            verb_of(config.source, "status"), verb("traders", "--config", str(config.source))
        )
        pid = status["traders"]["pid"]
        assert (second.returncode, f"running already, as pid {pid}" in second.stderr) == (1, True)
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
        traders.terminate()
        assert await traders.wait() == 0
        await wait_for(is_empty, "the traders have canceled their orders", 10.0)
    finally:
        await exchange.stop()


@pytest.mark.quick
@pytest.mark.embedded
async def test_the_traders_keep_a_market_through_faults_and_changes(tmp_path):
    async with embedded_exchange(tmp_path, with_prices=True) as exchange:
        config, prices = exchange.config, dict(SAMPLE_PRICES)
        market_data = config.addresses.marketdata_http[0]
        traders = await exchange.start_traders(*QUICK)
        await books_trade(market_data, prices)
        await exchange.kill(f"node-{await exchange.leader()}")
        await books_trade(market_data, prices)

        for name in ("gateway-ouch-1", "marketdata"):
            await exchange.kill(name)
            await exchange.restart(name)
        await books_trade(market_data, prices)

        listing = ("NEWCO", "--reference-price", "33", "--tick-size", "0.05", "--lot-size", "100")
        await exchange.verb("market", "end-day")
        await exchange.verb("instruments", "add", *listing)
        await exchange.verb("market", "split", "MSFT", "4", "1")
        await exchange.verb("instruments", "delist", "ZVZZT")
        await exchange.verb("market", "open")
        del prices["ZVZZT"]
        await books_trade(market_data, prices | {"MSFT": 105, "NEWCO": 33})

        assert "removed" not in await exchange.output("apply")
        accounts = (await exchange.verb("accounts", "list"))["accounts"]
        cash = {row["account"]: row["cash"] for row in accounts}
        assert {cash[each.account] for each in config.accounts} == {1_000_000 * 10_000}
        assert cash.keys() >= ACCOUNTS
        await exchange.settle()
        status = (await exchange.verb("status"))["traders"]
        assert "ZVZZT" not in status["symbols"]
        assert not status["rejected"].keys() & {"invalid price", "invalid quantity"}

        traders.interrupt()
        assert (await traders.outcome()).returncode == 0
        await exchange.settle()
        assert await open_orders(market_data) == 0


@pytest.mark.slow
@pytest.mark.processes
@pytest.mark.embedded
async def test_an_exchange_with_tls_gets_simulated_money_only_on_request(tmp_path):
    exchange = new_embedded_exchange(tmp_path, tls=True, for_members=True)
    up = await verb("up", "--traders", "--config", str(exchange.config.source))
    assert (up.returncode, "uses TLS" in up.stderr) == (2, True)
    async with started(exchange):
        assert "traders --add-accounts" in await exchange.refusal("traders")
        traders = await exchange.start_traders("--add-accounts", "--symbols", "AAPL", *QUICK)
        await books_trade(exchange.config.addresses.marketdata_http[0], {"AAPL": 100})
        traders.interrupt()
        await traders.outcome()

        assert len((await exchange.verb("traders", "--remove"))["removed"]) == len(ACCOUNTS)
        await exchange.verb("approvals", "require", "2")
        waiting = await exchange.verb("traders", "--add-accounts")
        assert len(waiting["waits_for_approval"]) == 1
        assert not list(exchange.config.data_dir.glob("*/traders.password"))
