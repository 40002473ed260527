"""A trading day that is the same on an exchange with one partition or with two."""

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.oms.commands import CommandKind as Kind

BASE = 10**15
DAY = "2027-03-01"
OWN_TO_A_LOG = {"event_seq", "event_seqs", "time_ns", "last_time_ns", "since_ns", "partition"}
OWN_TO_A_LOG |= {
    "order_id",
    "buy_order_id",
    "sell_order_id",
    "match_number",
    "reference",
    "booking",
}


async def enter(exchange, client, side, quantity, symbol, price, name, *, settles=True):
    config = exchange.config.of_partition(exchange.config.partition_of(symbol))
    order = Kind.ENTER_ORDER, f"CLIENT{client}", 0, "", name, symbol, side, 2, 0, quantity, price
    await admin.submit(node_addresses(config), order, tls=client_tls(config))
    if settles:
        await exchange.settle()


async def trade(exchange, buyer, seller, quantity, symbol, price, name):
    await enter(exchange, seller, 2, quantity, symbol, price * 10_000, f"S{name}")
    await enter(exchange, buyer, 1, quantity, symbol, price * 10_000, f"B{name}")


async def play(exchange):
    """ACC1 buys in both partitions, with cash that must move. The day then ends."""
    await exchange.verb("accounts", "type", "ACC1", "cash")
    await exchange.verb("accounts", "deposit", "ACC1", "2500", "--yes")
    for name, symbol in enumerate(("NVDA", "AAPL", "MSFT", "AAPL", "NVDA")):
        await trade(exchange, 1, 2, 10 + name, symbol, 100 + name, name)
    await trade(exchange, 3, 1, 4, "NVDA", 103, 5)
    await exchange.verb("market", "end-day")
    await exchange.verb("market", "resume")
    await exchange.settle()
    await trade(exchange, 1, 2, 7, "MSFT", 102, 6)
    for name, symbol in enumerate(("TSLA", "AAPL", "NVDA")):
        await enter(exchange, 2, 1, 1, symbol, 99_0000, f"O{name}")


def comparable(value):
    if isinstance(value, dict):
        return {key: comparable(each) for key, each in value.items() if key not in OWN_TO_A_LOG}
    return [*map(comparable, value)] if isinstance(value, list) else value
