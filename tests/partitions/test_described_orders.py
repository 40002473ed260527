"""An order's ISIN and own fields on a common session. Home has AAPL, and partition 1 has NVDA."""

import pytest
from support.drop_copy_reader import READER, Reader
from support.embedded import embedded_exchange
from test_common_fix import GATEWAY, Member, entry, now, open_orders, trading, until

pytestmark = pytest.mark.embedded

AAPL, NVDA = "XX0000000010", "XX0000000028"


async def set_isins(exchange):
    for symbol, isin in (("AAPL", AAPL), ("NVDA", NVDA)):
        await exchange.output("compliance", "reference", "instrument", symbol, "--isin", isin)
    await until(lambda: len(entry(exchange).isins.symbols) == 2)


def terms(symbol, isin):
    return [(55, symbol), (48, isin), (22, 4), (54, 1), (38, 30), (40, 2), (44, 100), now()]


async def test_an_isin_names_the_instrument_of_any_partition(tmp_path):
    async with trading(tmp_path) as (exchange, member):
        await set_isins(exchange)
        [wrong] = await member.ask("D", (11, "wrong"), *terms("NVDA", AAPL))
        assert (wrong.get(150), wrong.get(103)) == ("8", "1")
        assert wrong.get(58).startswith(f"The ISIN of NVDA is {NVDA}, not {AAPL!r}")
        await member.ask("D", (11, "both"), *terms("NVDA", NVDA))
        await member.ask("D", (11, "alone"), *terms("[N/A]", NVDA))
        basket = [(66, "B"), (394, 3), (68, 2), (73, 2)]
        for place, isin in enumerate((AAPL, NVDA), 1):
            basket += [(11, f"b{place}"), (67, place), *terms("[N/A]", isin)[:-1]]
        member.client.send("E", basket)
        await until(lambda: member.told("b1") and member.told("b2"))
        assert member.told("alone", 150, 55, 48) == [("8", "0", "NVDA", NVDA)]
        assert (open_orders(exchange, 0), open_orders(exchange, 1)) == (
            ["b1"],
            ["alone", "b2", "both"],
        )


async def test_a_linked_list_and_a_mass_cancel_reach_the_partition_of_their_isin(tmp_path):
    async with trading(tmp_path) as (exchange, member):
        await set_isins(exchange)
        await member.ask("D", (11, "home"), *terms("AAPL", AAPL))
        pair = [(66, "L"), (394, 3), (1385, 2), (68, 2), (73, 2)]
        for side, price in ((1, 99), (2, 105)):
            pair += [(11, f"l{side}"), (67, side), (55, "[N/A]"), (48, NVDA), (22, 4), (54, side)]
            pair += [(38, 30), (40, 2), (44, price)]
        member.client.send("E", pair)
        await until(lambda: member.told("l1") and member.told("l2"))
        assert open_orders(exchange, 1) == ["l1", "l2"]
        await member.ask("q", (11, "all"), (530, 1), (55, "[N/A]"), (48, NVDA), (22, 4), now())
        await until(lambda: open_orders(exchange, 1) == [])
        assert open_orders(exchange, 0) == ["home"]


async def test_the_fields_of_an_order_outlive_the_leader_and_the_gateway(tmp_path):
    async with embedded_exchange(tmp_path, partitions=2, more=READER) as exchange:
        await exchange.catch_up()
        desk, member, seller = Reader(exchange), Member(exchange), Member(exchange, "CLIENT2")
        for each in (desk, member, seller):
            await each.client.start()
        own = [(526, "second"), (77, "O"), (5001, "strategy 7")]
        await member.ask("D", (11, "a"), *terms("NVDA", NVDA), *own)

        def fills():
            return [each for each in member.told("a", 150, 526, 77, 5001) if each[1] == "F"]

        leader = exchange.partitions[1].leader_now()
        await exchange.kill(exchange.partitions[1].config.full_name(f"node-{leader.node_id}"))
        seller.order("s1", "NVDA", side=2)
        await until(lambda: len(fills()) == 1)
        await exchange.kill(GATEWAY)
        await exchange.restart(GATEWAY)
        seller.order("s2", "NVDA", side=2)
        await until(lambda: len(fills()) == 2 and len(desk.told("CLIENT1")) == 3)
        assert fills() == [("8", "F", "second", "O", "strategy 7")] * 2
        copies = [each for each in desk.copies if each.get(115) == "CLIENT1"]
        assert [(each.get(526), each.get(77)) for each in copies] == [("second", "O")] * 3
        for each in (desk, member, seller):
            await each.client.stop()
