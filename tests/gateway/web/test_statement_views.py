"""One account's statement on a running exchange: the verbs, FIX, both REST interfaces, and a web
gateway that is killed or has lost its journal."""

from __future__ import annotations

import asyncio
import csv
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path

import pytest
from support.web_lab import web_lab

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.commands import CommandKind as Kind

FEES = """
[[fees]]
tier = "standard"
rates = { add = "-0.0020", remove = "0.0030" }
"""
REASONS = [
    "buy",
    "fee",
    "buy",
    "fee",
    "bust",
    "fee",
    "transfer",
    "transfer",
    "reversal",
    "dividend",
]


@pytest.mark.embedded
async def test_every_view_shows_the_same_statement(tmp_path: Path) -> None:
    async with web_lab(tmp_path, more=FEES) as lab:
        exchange, messages = lab.exchange, []
        ann, bob = await lab.add_user("ann", "ACC1"), await lab.add_user("bob", "ACC2")
        address = exchange.config.fix_address("CLIENT1")
        client = FixClient(address, "CLIENT1", lambda message, _: messages.append(message))
        await client.start()

        async def get(path):
            async def answer():
                if not await lab.listens():
                    return None
                reply = await lab.ask(ann, "GET", path)
                return [reply.body] if reply.status == 200 else None

            return (await wait_for(answer, f"{path} is answered", 30))[0]

        assert (await get("/v1/statement"))["since"]
        sale = {"symbol": "AAPL", "side": "SELL", "quantity": 110, "price": "100.00"}
        assert (await lab.ask(bob, "POST", "/v1/orders", sale)).status == 201
        for name, quantity in (("=1+1", 100), ("second", 10)):
            client.send("D", new_order_single(name, "AAPL", "1", quantity, "100.00"))
        await wait_for(lambda: sum(each.get(39) == "2" for each in messages) == 2, "fills", 30)
        await lab.act((Kind.BUST_TRADE, 2, ""))
        await lab.verb("accounts", "transfer", "ACC1", "ACC2", "--shares", "40", "AAPL")
        paid = await lab.verb("accounts", "transfer", "ACC2", "ACC1", "--cash", "94.99")
        await lab.verb("accounts", "reverse", str(paid["bookings"][0]["number"]))
        await lab.act((Kind.END_DAY,))
        await lab.act((Kind.CONVERT_SHARES, "AAPL", "", 0, 1, 2_500, True))

        whole, table, wrong, past = await asyncio.gather(
            lab.verb("accounts", "statement", "ACC1"),
            exchange.command("accounts", "statement", "ACC1", "--csv", "--from", "2020-01-01"),
            exchange.command("accounts", "transfer", "ACC1", "ACC2", "--cash", "94,99"),
            lab.verb("accounts", "statement", "ACC1", "--from", "2200-01-01"),
        )
        first, *lines = whole["lines"]
        assert [line["reason"] for line in whole["lines"]] == ["opening_cash", *REASONS]
        assert whole["cash"] == first["cash"] - 10_000_3000 + 15_0000
        assert whole["positions"] == past["positions"] == {"AAPL": 60}
        assert (past["cash"], len(past["lines"])) == (whole["cash"], 2)
        cash = Decimal((await get("/v1/portfolio"))["cashBalance"])
        total = Decimal((await get("/v1/portfolio"))["totalValue"])
        assert (whole["total_value"], past["total_value"]) == (total * 10**4, None)
        rows = list(csv.DictReader(table.stdout.splitlines()))
        assert sum(Decimal(row["amount"]) for row in rows) == cash == Decimal(whole["cash"]) / 10**4
        assert rows[1]["note"] == "'=1+1"
        assert "reaches back to" in table.stderr
        assert (wrong.returncode, "'94,99' is not an amount" in wrong.stderr) == (2, True)

        def news():
            return [each for each in messages if (each.get(148) or "").startswith("Booking")]

        await wait_for(lambda: len(news()) == 4, "FIX has all bookings", 30)
        said = dict(value.split("=", 1) for tag, value in news()[-1].fields if tag == 58)
        assert (said["reason"], said["amount"], said["position"]) == ("DIVIDEND", "15.00", "60")

        async def check_rest(expected):
            found, cursor = [], ""
            while cursor is not None:
                page = await get(f"/v1/statement?limit=3{cursor and f'&cursor={cursor}'}")
                found, cursor = found + page["lines"], page["nextCursor"]
            assert Decimal(page["cashBalance"]) == cash
            assert [
                (
                    each["reason"].lower(),
                    Decimal(each["cashBalance"]) * 10**4,
                    each["position"] or 0,
                )
                for each in reversed(found)
            ] == [(line["reason"], line["cash"], line["position"]) for line in expected]

        await check_rest(lines)
        zone = exchange.config.trading_day.time_zone
        since, until = (
            datetime.fromtimestamp(lines[at]["time_ns"] // 10**9, zone).date() for at in (0, -1)
        )
        assert len((await get(f"/v1/statement?from={since}&to={until}"))["lines"]) == len(lines)
        for query in (f"to={since - timedelta(days=1)}", f"from={until + timedelta(days=1)}"):
            assert (await get(f"/v1/statement?{query}"))["lines"] == []
        types = ["FILL", "FEE", "JNLS", "JNLC", "JNLC", "DIV"]
        for direction, expected in (("asc", types), ("desc", types[::-1])):
            path, found = f"/v2/account/activities?direction={direction}&page_size=1", []
            while page := await get(f"{path}&page_token={found[-1]['id'] if found else ''}"):
                found += page
            assert [each["activity_type"] for each in found] == expected
        assert [each["net_amount"] for each in found[:5]] == [
            *("15.00", "-94.99", "94.99", "0.00", "-0.30")
        ]
        assert await get("/v2/account/activities/DIV") == found[:1]
        assert await get("/v2/account/activities?category=non_trade_activity") == found[:5]
        assert await get("/v2/account/activities/INT") == []

        for loses_journal in (False, True):
            await exchange.kill("gateway-web-1")
            for file in (exchange.config.data_dir / "gateway-web-1").glob("events.db*"):
                if loses_journal:
                    file.unlink()
            await exchange.restart("gateway-web-1")
            # A new journal reads the events from before the account had a user, too.
            await check_rest([first | {"reason": "opening_balance"}] * loses_journal + lines)
        await client.stop()
