"""A partition returns to the backup of an earlier day, while the other has traded and settled."""

from __future__ import annotations

import pytest
from support.embedded import embedded_exchange
from support.lost_history import reopened
from trading_parts import trade

from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.local import WITH_POST_TRADE

pytestmark = pytest.mark.embedded(start="2027-03-01T10:00:00-05:00")

UNIT, DAY_NS = 10_000, 86_400 * 10**9
SYMBOLS = "AAPL", "NVDA"


async def pass_a_night(exchange):
    if not exchange.config.trading_day.enabled:
        await exchange.verb("market", "end-day")
    await exchange.jump_to(system.time_ns() + DAY_NS)
    if not exchange.config.trading_day.enabled:
        await exchange.verb("market", "resume")
    await exchange.settle()


async def buy_in_both(exchange, shares, name):
    for symbol in SYMBOLS:
        await trade(exchange, 1, 2, shares, symbol, 100, f"{name}{symbol}")


async def restore(exchange, number, backup):
    own, only = exchange.partitions[number], ("--partition", number, "--yes")
    for name in [*own.running]:
        await own.kill(name)
    await exchange.verb("reset", "--for-restore", *only)
    await exchange.verb("restore", backup, *only)
    await exchange.start_only(*(own.config.full_name(x.name) for x in own.config.processes()))
    await exchange.settle()
    await reopened(exchange)
    await exchange.settle()


@pytest.mark.parametrize("has_schedule", ["true", "false"])
@pytest.mark.parametrize("lost", [0, 1])
async def test_both_trade_on_the_same_day_with_the_right_cash(tmp_path, lost, has_schedule):
    changes = WITH_POST_TRADE | {
        "trading_day.enabled": has_schedule,
        "trading_day.call_after_outage_s": "0",  # a jump is no outage
        "trading_day.time_zone": '"America/New_York"',
    }
    async with embedded_exchange(tmp_path / "x", changes, partitions=2) as exchange:
        await exchange.verb("accounts", "type", "ACC1", "cash")
        rows = "".join(f"ACC2,{symbol},9000,100\n" for symbol in SYMBOLS)
        (shares := tmp_path / "shares.csv").write_text(f"account,symbol,quantity,price\n{rows}")
        await exchange.verb("accounts", "import-positions", shares, "--yes")
        await buy_in_both(exchange, 10, "kept")
        await exchange.verb("backup", tmp_path / "backup")
        for day in range(2):
            await pass_a_night(exchange)
            await buy_in_both(exchange, 2_000, f"day{day}")
        await restore(exchange, lost, tmp_path / "backup")
        await buy_in_both(exchange, 1, "after")
        await pass_a_night(exchange)
        await buy_in_both(exchange, 1, "next")

        shown = await exchange.verb("accounts", "show", "ACC1")
        held = {each["symbol"]: each["quantity"] for each in shown["positions"]}
        assert held == {SYMBOLS[lost]: 12, SYMBOLS[1 - lost]: 4_012}
        assert shown["cash"] == (1_000_000 - 100 * 4_024) * UNIT
        await exchange.verb("partitions", "check")
        cash = (await exchange.verb("clearing", "check"))["cash"]
        assert (cash["under_way"], cash["in_accounts"]) == (0, cash["from_banks"])
        for words, bought in ((("--day", "2027-03-03"), 4_022), (("--month", "2027-03"), 4_024)):
            facts = await exchange.verb("accounts", "statement", "ACC1", *words)
            closing = next(row for row in facts["rows"] if row["item"] == "closing")
            assert closing["amount"] == (1_000_000 - 100 * bought) * UNIT
        await exchange.verb("accounts", "withdraw", "ACC1", "500000")
        risk = await exchange.verb("clearing", "risk", "--account", "ACC1")
        assert (risk["date"], risk["portfolios"][0]["long"]) == ("2027-03-03", 402_200 * UNIT)
        assert risk["portfolios"][0]["equity"] == 1_000_000 * UNIT
        await exchange.verb("clearing", "risk", "--backtest", "--account", "ACC1")
