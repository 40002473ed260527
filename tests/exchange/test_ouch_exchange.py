"""OUCH on a running exchange: two gateways, clients that move between them, kills in the middle."""

from __future__ import annotations

import asyncio
from collections import Counter
from pathlib import Path

import pytest
from support.embedded import EmbeddedExchange, embedded_exchange
from support.ouch_trader import OuchTrader

from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.codec import batch_payload
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.replay import recover
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.exchange.folders.journals import read_journals
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.gateway.ouch.outbound import Outbound
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.state.cancels import CANCELED_TOGETHER
from replicated_exchange.protocols import ouch50
from replicated_exchange.protocols.ouch50_codes import NS_PER_DAY
from replicated_exchange.protocols.ouch50_messages import (
    AccountQuery,
    AccountQueryResponse,
    EnterOrder,
    MassCancel,
    MassCancelResponse,
    OrderAccepted,
    OrderCanceled,
    OrderExecuted,
)

pytestmark = pytest.mark.embedded

ORDERS = 2_500
UNANSWERED_MAX = 300
DELAY_S = 0.002
"""Of each delivery, so that every fault finds orders on their way."""
PRICE = 100_0000
GATEWAYS = ("gateway-ouch-1", "gateway-ouch-2")


def two_gateways() -> dict[str, str]:
    """Changes of the configuration."""
    return {
        "addresses.ouch": '["127.0.0.1:9101", "127.0.0.1:9102"]',
        "addresses.ouch_http": '["127.0.0.1:9202", "127.0.0.1:9205"]',
    }


class Trader(OuchTrader):
    """Sends orders as fast as they are answered."""

    next_number = None
    allowed = 0

    def handle(self, message):
        super().handle(message)
        if isinstance(message, AccountQueryResponse):
            self.next_number = message.next_user_ref_num
            self.client.answered("query")

    async def trade(self, orders):
        """Send orders, in bursts, as fast as they are answered."""

        def may_send():
            return self.sent < self.allowed and self.client.unanswered <= UNANSWERED_MAX

        while self.sent < orders:
            await wait_for(may_send, "orders are answered", 30, 0.001)
            for _ in range(50):
                self.sent += 1
                time_in_force = "3" if self.sent % 10 == 0 else "0"
                order = EnterOrder(
                    self.sent, self._side, 1 + self.sent % 5, "AAPL", PRICE, time_in_force,
                    "Y", "P", "N", "N", f"order {self.sent}",
                )  # fmt: skip
                self.client.send(order, until=self.sent)
            await asyncio.sleep(DELAY_S)


async def fault_after_fault(exchange: EmbeddedExchange, traders: list[Trader]) -> None:
    """What happens while both send; the first one's progress says when."""
    first, second = traders

    async def reach(eighths: int) -> None:
        """The traders keep the orders after the next eighth for the faults that follow."""
        first.allowed = second.allowed = (eighths + 1) * ORDERS // 8
        await wait_for(
            lambda: len(first.accepted) >= eighths * ORDERS // 8 and first.client.unanswered,
            f"{eighths} eighths are accepted, and further orders are on their way",
            30,
            0.001,
        )

    await reach(1)
    first.client.move()
    await reach(2)
    first.client.move()
    second.client.move()
    await reach(3)
    await exchange.kill(GATEWAYS[0])
    await reach(4)
    leader = f"node-{await exchange.leader()}"
    await exchange.kill(leader)
    await exchange.restart(GATEWAYS[0])
    await reach(5)
    await exchange.restart(leader)
    second.client.move()
    await reach(6)
    for trader in traders:
        trader.client.move()
    await reach(7)
    await exchange.kill(GATEWAYS[1])
    await exchange.restart(GATEWAYS[1])


async def read_again(exchange: EmbeddedExchange, number: int, trader: Trader) -> list[bytes]:
    """What a login from 1 at one gateway brings, up to the message that is the last one."""
    messages: list[bytes] = []
    address = exchange.config.addresses.ouch[number]
    client = OuchClient(
        [address], trader.client.username, lambda _, message: messages.append(message)
    )
    await client.start()
    wanted = len(trader.messages)
    await wait_for(lambda: len(messages) >= wanted, "all messages are there again", 20)
    facts = await get_json(exchange.config.addresses.ouch_http[number], "/sessions")
    (mine,) = [fact for fact in facts if fact["username"] == trader.client.username]
    assert mine["next_out"] == wanted + 1
    await client.stop()
    return messages


async def two_traders(exchange: EmbeddedExchange) -> list[Trader]:
    """Trade while everything goes wrong, and log in again at each gateway."""
    one, two = exchange.config.addresses.ouch
    traders = [Trader([one, two], "OUCH1", "B"), Trader([two, one], "OUCH2", "S")]
    for trader in traders:
        await trader.client.start()
    await asyncio.gather(
        fault_after_fault(exchange, traders),
        *(trader.trade(ORDERS) for trader in traders),
    )
    for trader in traders:
        await wait_for(lambda t=trader: not t.client.unanswered, "everything is answered", 30)
    for trader in traders:  # nothing trades any more: the answer to this is the last message
        trader.client.send(AccountQuery(), until="query")
        await wait_for(lambda t=trader: t.next_number, "the last answer", 10)
        await trader.client.stop()
    for trader in traders:
        for number in range(len(GATEWAYS)):
            assert await read_again(exchange, number, trader) == trader.messages
    await exchange.wait_until_level()
    return traders


def messages_of_journal(folder: Path, usernames: list[str]) -> dict[str, list[bytes]]:
    """The OUCH messages that follow from the journal of one node alone."""
    replica = Replica(ExchangeService())
    outbound = {name: Outbound() for name in usernames}
    messages: dict[str, list[bytes]] = {name: [] for name in usernames}
    for entry, index, term in recover(RealDisk(), folder / "wal").replay.entries:
        if batch_payload(entry) is None:
            continue
        batch = replica.apply(index, term, entry[1:])
        for event in batch.events:
            if event[1] in outbound:
                message = outbound[event[1]].message(event, batch.time_ns % NS_PER_DAY)
                if message is not None:
                    messages[event[1]].append(message)
    return messages


def executions(trader: Trader) -> dict[int, tuple[int, int]]:
    """Quantity and price by match number."""
    decoded = map(ouch50.decode_outbound, trader.messages)
    found = [message for message in decoded if isinstance(message, OrderExecuted)]
    by_match = {message.match_number: (message.quantity, message.price) for message in found}
    assert len(by_match) == len(found), "a match is told once"
    return by_match


@pytest.mark.quick
async def test_nothing_is_lost_or_doubled_between_two_gateways_with_kills_in_the_middle(
    tmp_path: Path,
) -> None:
    async with embedded_exchange(tmp_path, two_gateways()) as exchange:
        exchange.loop.delay_delivery(lambda *_: DELAY_S)
        traders = await two_traders(exchange)
    for trader in traders:
        assert trader.accepted == Counter(range(1, ORDERS + 1)), "each number exactly once"
        assert trader.next_number == ORDERS + 1
        assert trader.client.logins >= 3, "it has moved"
    buyer, seller = map(executions, traders)
    assert buyer == seller
    assert len(buyer) > ORDERS / 10

    folders = [exchange.config.data_dir / f"node-{node_id}" for node_id in (1, 2, 3)]
    journals = read_journals(folders)
    assert journals.problems == []
    for replayed in journals.replayed.values():
        for trader in traders:
            name = trader.client.username
            accepted = {key: n for key, n in replayed.accepted.items() if key[0] == name}
            assert accepted == {(name, str(number)): 1 for number in range(1, ORDERS + 1)}
    usernames = [trader.client.username for trader in traders]
    assert messages_of_journal(folders[0], usernames) == {
        trader.client.username: trader.messages for trader in traders
    }


OPEN_ORDERS = 6_000
"""More than the events of one frame from a node (cluster/client_port/port.py)."""


async def test_a_mass_cancel_of_thousands_is_told_order_by_order(tmp_path: Path) -> None:
    told: list[ouch50.OutboundMessage] = []

    def count(kind: type) -> int:
        return sum(isinstance(message, kind) for message in told)

    async with embedded_exchange(tmp_path) as exchange:
        client = OuchClient(
            exchange.config.addresses.ouch,
            "OUCH1",
            lambda _, message: told.append(ouch50.decode_outbound(message)),
        )
        await client.start()
        for number in range(1, OPEN_ORDERS + 1):
            price = PRICE - 100 * (number % 500 + 1)
            client.send(EnterOrder(number, "B", 1, "AAPL", price, "0", *"YPNN", ""))
        await wait_for(lambda: count(OrderAccepted) == OPEN_ORDERS, "all rest", 60)
        client.send(MassCancel(OPEN_ORDERS + 1, "", ""))
        await wait_for(lambda: count(OrderCanceled) == OPEN_ORDERS, "all are out", 60)
        await client.stop()
        await exchange.wait_until_level()

    canceled = [message for message in told if isinstance(message, OrderCanceled)]
    assert [message.user_ref_num for message in canceled] == list(range(1, OPEN_ORDERS + 1))
    (place,) = [n for n, message in enumerate(told) if isinstance(message, MassCancelResponse)]
    assert 0 < len(told) - place - 1 <= CANCELED_TOGETHER, "the answer comes with the last part"


async def test_another_day_begins_with_number_1_also_at_a_gateway_that_was_killed(
    tmp_path: Path,
) -> None:
    async with embedded_exchange(tmp_path) as exchange:
        told: list[tuple[str, int, ouch50.OutboundMessage]] = []

        def keep(number: int, message: bytes) -> None:
            told.append((client.session, number, ouch50.decode_outbound(message)))

        def accepted() -> list[tuple[str, int, int]]:
            return [
                (session, number, message.user_ref_num)
                for session, number, message in told
                if isinstance(message, OrderAccepted)
            ]

        client = OuchClient(exchange.config.addresses.ouch, "OUCH1", keep)
        await client.start()
        expected = []
        for day in (1, 2, 3):
            client.send(EnterOrder(1, "B", 1, "AAPL", PRICE, "0", *"YPNN", ""))
            expected.append((f"EXCH00000{day}", 2, 1))
            await wait_for(lambda: accepted() == expected, f"the order of day {day}", 20)
            if day == 3:
                break
            await exchange.verb("market", "end-day")
            await exchange.verb("market", "open")
            await wait_for(
                lambda day=day: client.days_ended == day and client.logins == day + 1,
                f"the end of day {day}, and another login",
                20,
            )
        await exchange.kill(GATEWAYS[0])
        await exchange.restart(GATEWAYS[0])
        await wait_for(lambda: client.logins == 4, "a login after the kill", 20)
        client.send(EnterOrder(2, "B", 1, "AAPL", PRICE, "0", *"YPNN", ""))
        expected.append(("EXCH000003", 3, 2))
        await wait_for(lambda: accepted() == expected, "the order after the kill", 20)
        await client.stop()
        await exchange.wait_until_level()
