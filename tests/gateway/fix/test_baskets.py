"""Baskets at their bounds and at a spare. The stories of baskets.txt have the messages."""

from collections import Counter

import pytest
from fix_script import ScriptPlayer
from support.spare_lab import GATEWAYS, spare_lab

from replicated_exchange.gateway.fix.application.baskets import MAX_ORDERS
from replicated_exchange.gateway.fix.spare import recording
from replicated_exchange.oms.commands import CommandKind

LOGON = "-> 35=A|34=1|98=0|108=30"


def basket(seq, count):
    orders = "|".join(f"11={seq}-{n}|67={n}|55=AAPL|54=1|38=1|40=2|44=99" for n in range(count))
    return f"-> 35=E|34={seq}|66=B{seq}|394=3|68={count}|73={count}|{orders}"


def count(lines, text):
    return sum(text in line for line in lines if line.startswith("<-"))


def test_the_orders_of_one_message_are_bounded_and_carry_their_list_id(tmp_path):
    player = ScriptPlayer(tmp_path)
    output = player.play([LOGON, basket(2, MAX_ORDERS + 1), basket(3, MAX_ORDERS)])
    assert count(output, "NoOrders(73) is 101, and 1 to 100 are allowed") == 1
    assert count(output, "|150=0|") == MAX_ORDERS
    entered = [each for each in player.cluster.commands if each[0] == CommandKind.ENTER_ORDER]
    assert {each[-1] for each in entered} == {b"F66=B3\x01"}


def test_baskets_behind_a_gap_cannot_overflow_the_queue(tmp_path):
    early = [basket(seq, MAX_ORDERS) for seq in range(3, 8)]
    gap_fill = "-> 35=4|34=2|43=Y|122=20240102-09:30:00|123=Y|36=3"
    lines = ["set max_pending 200", LOGON, *early, gap_fill, basket(8, 2)]
    output = ScriptPlayer(tmp_path).play(lines)
    assert count(output, "|150=0|") == 300 + 2
    assert count(output, "Too many requests are waiting") == 200


@pytest.mark.embedded
@pytest.mark.parametrize("arriving", range(5))
async def test_a_spare_completes_a_basket_whose_gateway_has_died_in_it(
    tmp_path, monkeypatch, arriving
):
    """The commands are the records of the ListStatus and of a rejection, and two orders."""
    async with spare_lab(tmp_path, {}, *GATEWAYS) as lab:
        member = await lab.member(heartbeat_s=30)
        await lab.answered(member, member.order("1"))
        await lab.check_stores()
        queue, seen = lab.exchange.running[lab.serving()].service.gateway._fix.queue, []

        def lossy(submit):
            def lose_the_rest(command):
                seen.append(command)
                return submit(command) if len(seen) <= arriving else 1 << 40

            return lose_the_rest

        monkeypatch.setattr(recording.LogRecorder, "on_time", lambda self: None)
        monkeypatch.setattr(queue, "submit", lossy(queue.submit))
        monkeypatch.setattr(queue, "submit_all", lossy(queue.submit_all))
        prices = {"a": "99", "b": "99.00001", "c": "98"}
        orders = [
            field
            for place, (name, price) in enumerate(prices.items(), 1)
            for field in (
                (11, name),
                (67, place),
                (55, "AAPL"),
                (54, 1),
                (38, 1),
                (40, 2),
                (44, price),
            )
        ]
        member.client.send("E", [(66, "B"), (394, 3), (68, 3), (73, 3), *orders])
        await lab.until(lambda: len(seen) >= 4 and not queue.pending)
        await lab.lose_machine()

        def reports(exec_type):
            return Counter(e.get(11) for e in member.messages if e.get(150) == exec_type)

        await lab.until(lambda: reports("0")["c"] and reports("8")["b"])
        assert reports("0") == Counter([*member.requests, "a", "c"])
        assert set(reports("8")) == {"b"}
        firsts = [e for e in member.messages if e.get(97) is None and e.get(66) == "B"]
        assert sum(e.msg_type == "N" for e in firsts) <= 1
