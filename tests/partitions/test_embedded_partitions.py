"""The nodes and relays of several partitions, on the embedded exchange."""

from __future__ import annotations

import pytest
from support.embedded import embedded_exchange

from replicated_exchange.clients.errors import OutcomeUnknown
from replicated_exchange.cluster.tools import admin
from replicated_exchange.embedded.exchange import Exchange
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.oms.commands import CommandKind as Kind

pytestmark = pytest.mark.embedded


@pytest.mark.quick
async def test_an_order_gets_the_cash_of_home_through_the_relays(tmp_path):
    async with embedded_exchange(tmp_path, partitions=2, with_pages=True) as exchange:
        await exchange.verb("accounts", "type", "ACC1", "cash")
        await exchange.catch_up()
        other = exchange.partitions[1]
        order = Kind.ENTER_ORDER, "CLIENT1", 1, "", "A", "NVDA", 1, 2, 0, 30, 100_0000
        await admin.submit(node_addresses(other.config), order, tls=client_tls(other.config))
        await exchange.settle()
        part = other.leader_now().state.ledger.accounts["ACC1"]
        assert (part.cash, part.held_buys) == (500_000_0000, 3_000_0000)
        await exchange.verb("accounts", "withdraw", "ACC1", "997000")
        assert part.cash == 3_000_0000


@pytest.mark.slow
def test_the_order_of_a_user_that_no_relay_has_brought_names_the_partition():
    with Exchange(instruments={"AAA": "10", "ZZZ": "10"}, partitions=2) as exchange:
        exchange.kill("partition-1/relay")
        trader = exchange.trader("ACC1")
        with pytest.raises(OutcomeUnknown, match="partition 1: the web session of ACC1"):
            trader.buy("ZZZ", 1, "10.00", client_order_id="A")
        exchange.restart("partition-1/relay")
        trader.buy("ZZZ", 1, "10.00", client_order_id="A")
        assert len(trader.open_orders()) == 1
