"""A running exchange busts an allocated trade on the next morning."""

import pytest
from support.web_lab import web_lab

from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for


@pytest.mark.quick
@pytest.mark.embedded
async def test_the_bust_reaches_the_account_of_the_allocation(tmp_path):
    async with web_lab(tmp_path, WITH_POST_TRADE) as lab:
        users = {"ann": "ACC1", "bob": "ACC2", "fay": "ACC3"}
        ann, bob, fay = [await lab.add_user(name, account) for name, account in users.items()]
        await lab.verb("clearing", "member", "ACC1", "--allocates", "yes")
        before = (await lab.ask(fay, "GET", "/v1/portfolio")).body
        sale = {"symbol": "AAPL", "side": "SELL", "quantity": 30, "price": "100.00"}
        await lab.ask(bob, "POST", "/v1/orders", sale)
        order = (await lab.ask(ann, "POST", "/v1/orders", sale | {"side": "BUY"})).body
        shares = [{"account": "ACC3", "quantity": 30}]
        body = {"allocationId": "W1", "orderIds": [order["orderId"]], "shares": shares}
        assert (await lab.ask(ann, "POST", "/v1/allocations", body)).status == 201
        await lab.verb("market", "end-day")
        await lab.verb("market", "open")

        assert (await lab.exchange.output("bust", "1")).splitlines() == [
            "busted 1: 30 AAPL at 100.00",
            "ACC1: +30 shares and -3,000.00 in cash for allocations of AAPL",
            "ACC3: -30 shares and 3,000.00 in cash for allocations of AAPL",
        ]

        async def both_records():
            reply = await lab.ask(fay, "GET", "/v1/confirmations")
            return reply.status == 200 and reply.body["confirmations"][1:] and reply.body

        reversal, _ = (await wait_for(both_records, "fay has two records", 60))["confirmations"]
        assert (reversal["side"], reversal["tradeId"]) == ("SELL", "1")
        after = (await lab.ask(fay, "GET", "/v1/portfolio")).body
        assert (after["cashBalance"], after["holdings"]) == (before["cashBalance"], [])
