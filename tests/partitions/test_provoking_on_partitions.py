"""`exchange sim provoke` and the console on an exchange with two partitions."""

from __future__ import annotations

import pytest
from test_common_fix import open_orders, trading, until

from replicated_exchange.exchange.console.gateways import Gateways
from replicated_exchange.exchange.console.updates import Updates

BASE = 10**15


@pytest.mark.embedded
@pytest.mark.parametrize("test_exchange", ["true", "false"])
async def test_a_fault_finds_the_partition_of_its_order(tmp_path, test_exchange):
    async with trading(tmp_path, {"fix.test_exchange": test_exchange}) as (exchange, member):
        await member.rest(("N1", "NVDA"), ("N2", "TSLA"), ("A1", "AAPL"))
        provoke = "sim", "provoke"
        if test_exchange == "false":
            assert (await exchange.verb(*provoke, "enable"))["enabled"] == ["gateway-fix"]
        assert "partitions 0, 1" in await exchange.refusal(*provoke, "cancel", "CLIENT1")
        await exchange.verb(*provoke, "fill", "CLIENT1", "--order", "N1")
        await until(lambda: ("8", "F") in member.told("N1", 150))
        await exchange.verb(*provoke, "cancel", "CLIENT1", "--partition", 0)
        await exchange.verb(*provoke, "cancel", "CLIENT1")
        assert open_orders(exchange, 0) == open_orders(exchange, 1) == []


def test_the_console_resumes_its_updates_in_each_partition():
    updates = Updates(Gateways([], None), lambda update: None, lambda note: None)
    updates._take({"type": "SUBSCRIBED", "sequence": f"5,{BASE + 3}"})
    for sequence in (BASE + 9, 7):
        updates._take({"type": "ORDER_UPDATE", "sequence": sequence})
    assert updates._position == {"after": f"7,{BASE + 9}"}
