"""Baskets and trade capture on a common session. Home has AAPL, and partition 1 has NVDA."""

import pytest
from support.drop_copy_reader import READER, Reader
from test_common_fix import GATEWAY, Member, bring_back, entry, lose, open_orders, trading, until

pytestmark = pytest.mark.embedded


def send_basket(member, list_id, **symbols):
    fields = [(66, list_id), (394, 3), (68, len(symbols)), (73, len(symbols))]
    for place, (name, symbol) in enumerate(symbols.items(), 1):
        fields += [(11, name), (67, place), (55, symbol), (54, 1), (38, 10), (40, 2), (44, 100)]
    member.client.send("E", fields)


def reports(member, name):
    return [exec_type for kind, exec_type in member.told(name, 150) if kind == "8"]


def of_type(messages, msg_type, request_id):
    return [each for each in messages if (each.msg_type, each.get(568)) == (msg_type, request_id)]


async def test_a_basket_spans_partitions_and_is_entered_once(tmp_path):
    async with trading(tmp_path) as (exchange, member):
        send_basket(member, "B1", a="AAPL", b="NVDA")
        send_basket(member, "B2", b="AAPL", c="NVDA")
        await until(lambda: reports(member, "c") and len(reports(member, "b")) == 2)
        assert [reports(member, name) for name in "abc"] == [["0"], ["0", "8"], ["0"]]

        # The gateway dies with the second order for partition 1 in its memory.
        client = entry(exchange).backend.links[1].client
        submit = client.submit
        client.submit = lambda command: 1 << 40 if "f" in command else submit(command)
        send_basket(member, "B3", d="AAPL", e="NVDA", f="NVDA")
        await until(lambda: reports(member, "d") and reports(member, "e"))
        await exchange.kill(GATEWAY)
        exchange.spawn(GATEWAY)
        await until(lambda: reports(member, "f") and len(reports(member, "d")) == 2)
        assert [reports(member, name) for name in "def"] == [["0", "I"], ["0", "I"], ["0"]]
        assert (open_orders(exchange, 0), open_orders(exchange, 1)) == ([*"ad"], [*"bcef"])

        await lose(exchange, 1)
        await until(lambda: member.news)
        send_basket(member, "B4", g="NVDA", h="AAPL")
        await until(lambda: reports(member, "h"))
        assert (reports(member, "g"), reports(member, "h")) == (["8"], ["0"])


async def test_trades_of_all_partitions_are_captured_or_said_to_be_missing(tmp_path):
    async with trading(tmp_path, more=READER) as (exchange, member):
        desk, seller = Reader(exchange), Member(exchange, "CLIENT2")
        await desk.client.start()
        await seller.client.start()

        async def trade(name, symbol):
            member.order(name, symbol)
            seller.order(name, symbol, side=2)
            await until(lambda: "F" in reports(member, name))

        def captured(messages, request_id):
            return [each.get(11) for each in of_type(messages, "AE", request_id)]

        await trade("a", "AAPL")
        await trade("b", "NVDA")
        for client, messages in ((member.client, member.messages), (desk.client, desk.copies)):
            client.send("AD", [(568, "s"), (569, 0), (263, 1)])
            await until(lambda found=messages: len(of_type(found, "AQ", "s")) == 2)

        await lose(exchange, 1)
        await trade("c", "AAPL")
        member.client.send("AD", [(568, "part"), (569, 0)])
        await until(lambda: len(of_type(member.messages, "AQ", "part")) == 2)
        _, end = of_type(member.messages, "AQ", "part")
        assert (end.get(750), captured(member.messages, "part")) == ("2", ["a", "c"])
        assert end.get(58).startswith("The trades in partition 1 cannot be read")

        await bring_back(exchange, 1)
        await until(lambda: len(member.news) == len(seller.news) == 2)
        await trade("d", "NVDA")
        await until(lambda: len(captured(desk.copies, "s")) == 8)
        await until(lambda: len(captured(member.messages, "s")) == 4)
        assert captured(member.messages, "s") == [*"abcd"]
        assert captured(desk.copies, "s") == [*"aabbccdd"]
        await desk.client.stop()
        await seller.client.stop()
