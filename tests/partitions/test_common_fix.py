"""One FIX session for all partitions. Home has AAPL, and partition 1 has NVDA."""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from contextlib import asynccontextmanager, suppress

import pytest
from support.drop_copy_reader import READER, Reader
from support.embedded import (
    EmbeddedExchange,
    embedded_exchange,
    new_embedded_exchange,
    started,
)
from support.lost_history import resumed
from support.resetting_client import ResettingClient
from trading_parts import trade

from replicated_exchange import native
from replicated_exchange.clients.fix_client import FixClient, FixClientError, new_order_single
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.config.file import load
from replicated_exchange.gateway.fix.partitions import joins
from replicated_exchange.harness.fix_subscriber import FixSubscriber
from replicated_exchange.harness.local import WITH_FIX_MARKET_DATA
from replicated_exchange.oms.handlers import queries
from replicated_exchange.protocols.fix import format_utc_timestamp
from replicated_exchange.protocols.fix_dictionary import FIX44, FIX50SP2
from replicated_exchange.protocols.ouch50 import decode_outbound
from replicated_exchange.protocols.ouch50_codes import RejectReason
from replicated_exchange.protocols.ouch50_messages import EnterOrder

pytestmark = pytest.mark.embedded

GATEWAY = "gateway-fix"
BASE = 10**15


class Member:
    """A client that keeps its numbers, reconnects and resends."""

    def __init__(self, exchange, name="CLIENT1", **options):
        self.exchange, self.name, self.messages = exchange, name, []
        address = exchange.config.fix_address(name)
        self.client = FixClient(address, name, lambda m, _: self.messages.append(m), **options)

    def order(self, name, symbol, side=1, price="100"):
        return self.client.send("D", new_order_single(name, symbol, side, 10, price))

    def told(self, name, *tags):
        """The messages about a request, as MsgType and these fields."""
        about = (m for m in self.messages if name in map(m.get, (11, 379, 584, 320, 710, 909, 335)))
        return [(each.msg_type, *map(each.get, tags)) for each in about]

    async def ask(self, msg_type, *fields):
        """The messages that follow a request, when the exchange is quiet again."""
        before = len(self.messages)
        self.client.send(msg_type, fields)
        await until(lambda: len(self.messages) > before)
        await asyncio.sleep(0.2)
        return self.messages[before:]

    async def rest(self, *orders):
        for name, symbol in orders:
            self.order(name, symbol)
        await until(lambda: all(self.told(name) for name, _ in orders))
        assert [self.told(name, 150, 58) for name, _ in orders] == [[("8", "0", None)]] * len(
            orders
        )

    @property
    def news(self):
        return [each.get(148) for each in self.messages if each.msg_type == "B"]


async def until(fact):
    async with asyncio.timeout(30):
        while not fact():  # noqa: ASYNC110
            await asyncio.sleep(0.01)


@asynccontextmanager
async def trading(folder, changes=None, **options):
    async with embedded_exchange(folder, changes, partitions=2, **options) as exchange:
        await exchange.catch_up()
        member = Member(exchange)
        await member.client.start()
        try:
            yield exchange, member
        finally:
            await member.client.stop()
    assert not [problem for each in member.messages if (problem := FIX44.validate(each))]


def nodes(exchange, number):
    config = exchange.partitions[number].config
    return [config.full_name(f"node-{each}") for each in config.node_ids]


async def lose(exchange, number):
    for name in nodes(exchange, number):
        await exchange.kill(name)


async def bring_back(exchange, number):
    for name in nodes(exchange, number):
        exchange.spawn(name)
    await exchange.partitions[number].leading_node()


def open_orders(exchange, number, name="CLIENT1"):
    session = exchange.partitions[number].leader_now().state.sessions[name]
    return sorted(order.cl_ord_id for order in session.open_orders.values())


def entry(exchange):
    return exchange.running[GATEWAY].service._fix


def now():
    return 60, format_utc_timestamp(system.time_ns())


def values(messages, *tags):
    return [(each.msg_type, *map(each.get, tags)) for each in messages]


async def test_one_session_trades_in_both_partitions_and_the_drop_copy_sees_it(tmp_path):
    async with trading(tmp_path, more=READER) as (exchange, member):
        reader, seller = Reader(exchange), Member(exchange, "CLIENT2")
        await asyncio.gather(reader.client.start(), seller.client.start())
        await member.rest(("N1", "NVDA"), ("A1", "AAPL"), ("N2", "NVDA"), ("A2", "AAPL"))
        assert [int(member.told(n, 37)[0][1]) for n in ("A1", "N1")] == [1, BASE + 1]
        seller.order("S1", "NVDA", side=2)
        await until(lambda: member.told("N1", 150) == [("8", "0"), ("8", "F")])
        [canceled] = await member.ask("F", (11, "C"), (41, "N2"), (55, "NVDA"), (54, 1), now())
        assert canceled.get(150) == "4"
        [unknown] = await member.ask("D", *new_order_single("U", "XXXX", 1, 1, "1"))
        assert unknown.get(58) == "Symbol(55) XXXX is not listed here"
        counters = entry(exchange).counters
        assert not native.IS_COMPILED or (counters.compiled_in, counters.compiled_out) >= (6, 6)

        await exchange.kill("gateway-drop-copy")
        await member.rest(("N3", "NVDA"), ("A3", "AAPL"))
        await exchange.restart("gateway-drop-copy")
        await until(lambda: len(reader.told("CLIENT1")) >= len(member.messages))
        copied = sorted(each[0] for each in reader.told("CLIENT1"))
        assert copied == sorted(each.get(17) for each in member.messages)

        await exchange.verb("risk", "kill-switch", "--account", "ACC1", "--status", "suspended")
        await exchange.catch_up()
        await asyncio.sleep(0.5)
        assert member.news == ["The exchange has set account ACC1 to suspended"]
        assert [each.msg_type for each in reader.copies].count("B") == 1
        await asyncio.gather(reader.client.stop(), seller.client.stop())


async def test_requests_without_a_symbol_get_one_answer(tmp_path, monkeypatch):
    monkeypatch.setattr(queries, "ORDERS_PER_PAGE", 2)
    monkeypatch.setattr(joins, "ORDERS_PER_PAGE", 2)
    async with trading(tmp_path) as (exchange, member):
        await exchange.verb("accounts", "type", "ACC1", "cash")
        await exchange.catch_up()
        await member.rest(*((f"{s[0]}{n}", s) for s in ("AAPL", "NVDA") for n in range(4)))
        seller = Member(exchange, "CLIENT2")
        await seller.client.start()
        seller.order("S1", "NVDA", side=2)
        seller.order("S2", "AAPL", side=2)
        await until(lambda: len(member.told("N0")) == len(member.told("A0")) == 2)
        await seller.client.stop()

        listed = await member.ask("AF", (584, "L"), (585, 7))
        assert values(listed, 584, 911, 912) == [("8", "L", "6", last) for last in "NNNNNY"]
        assert sorted(each.get(11) for each in listed) == ["A1", "A2", "A3", "N1", "N2", "N3"]
        securities = await member.ask("x", (320, "X"), (559, 4))
        assert values(securities, 320, 393, 893, 58) == [
            ("y", "X", "8", "N", "tick 0.01, partition 0"),
            ("y", "X", "8", "Y", "tick 0.01, partition 1"),
        ]
        asked = (710, "P"), (724, 0), (1, "ACC1"), (581, 1), (715, "20270301"), now()
        parties = (453, 1), (448, "F"), (447, "D"), (452, 1)
        assert values(await member.ask("AN", *asked, *parties), 710, 727, 55) == [
            ("AO", "P", "2", None),
            ("AP", "P", "2", "AAPL"),
            ("AP", "P", "2", "NVDA"),
        ]
        [cash] = await member.ask("BB", (909, "B"))
        assert (cash.get(909), float(cash.get(901)), float(cash.get(900))) == ("B", 998_000, 1e6)
        [status] = await member.ask("g", (335, "G"), (263, 0))
        assert status.get(58).startswith("8 symbols trade")
        books = (262, "V"), (263, 0), (264, 1), (267, 1), (269, 0), (146, 2)
        answers = await member.ask("V", *books, (55, "NVDA"), (55, "AAPL"))
        assert sorted(values(answers, 55, 271)) == [("W", "AAPL", "30"), ("W", "NVDA", "30")]

        def oco(name, *symbols):
            head = (66, name), (394, 3), (1385, 1), (68, 2), (73, 2)
            terms = ((40, 2), (44, "101")), ((40, 3), (99, "99"))
            orders = (
                ((11, f"{name}-{n}"), (67, n), (55, symbol), (54, 2), (38, 1), *its)
                for n, symbol, its in zip((1, 2), symbols, terms, strict=True)
            )
            return member.ask("E", *head, *(field for order in orders for field in order))

        [refused] = await oco("MIXED", "AAPL", "NVDA")
        assert "different partitions" in refused.get(58)
        await oco("OCO", "NVDA", "NVDA")
        assert values(await member.ask("M", (66, "OCO")), 431) == [("N", "3")]
        assert values(await member.ask("M", (66, "NONE")), 380) == [("j", "1")]
        ended = await member.ask("K", (66, "OCO"), now())
        assert [each.msg_type for each in ended] == ["8", "8", "N"]

        head = (70, "J"), (71, 0), (626, 2), (857, 1), (73, 1), (11, "A0"), (37, 1), (54, 1)
        block = (55, "NVDA"), (53, 10), (6, 100), (75, "20270301"), (78, 1), (79, "ACC2"), (80, 10)
        [refused] = await member.ask("J", *head, *block)
        assert (refused.get(87), "different partitions" in refused.get(58)) == ("1", True)

        canceled = await member.ask("q", (11, "Q"), (530, 7), now())
        assert member.told("Q", 531, 533) == [("r", "7", "6")]
        assert len(canceled) == 7
        assert values(await member.ask("AF", (584, "M"), (585, 7)), 911, 912) == [("8", "0", "Y")]
        assert not any(each.startswith("Booking") for each in member.news)  # cash has moved


@pytest.mark.parametrize(
    ("lost", "there", "here"),
    [(1, "NVDA", "AAPL"), (0, "AAPL", "NVDA")],
)
async def test_the_others_trade_while_a_partition_is_down(tmp_path, lost, there, here):
    async with trading(tmp_path) as (exchange, member):
        await member.rest(("T1", there), ("H1", here))
        await lose(exchange, lost)
        member.order("EARLY", there)
        await member.rest(("H2", here))
        assert not member.news
        down = f"Partition {lost} is temporarily unavailable"
        await until(lambda: member.news == [down])
        member.order("T2", there)
        await member.rest(("H3", here))
        assert member.told("T2", 380) == [("j", "4")]

        listed = await member.ask("AF", (584, "L"), (585, 7))
        assert values(listed, 911, 912, 380) == [
            *[("8", None, "N", None)] * 3,
            ("j", None, None, "4"),
        ]
        assert values(await member.ask("BB", (909, "B")), 380) == [("j", "4")]
        assert values(await member.ask("x", (320, "X"), (559, 4)), 893) == [("y", "N"), ("j", None)]
        await member.ask("q", (11, "Q"), (530, 7), now())
        [(_, response, count, text)] = member.told("Q", 531, 533, 58)
        assert (response, count, text.startswith(down)) == ("0", "3", True)

        await exchange.kill(GATEWAY)  # it starts again without the partition
        await exchange.restart(GATEWAY)
        await until(lambda: member.news == [down, down])
        await member.rest(("H4", here))
        assert not member.told("EARLY")
        await bring_back(exchange, lost)
        await until(lambda: member.told("EARLY"))
        await member.rest(("T3", there))
        assert open_orders(exchange, lost) == ["EARLY", "T1", "T3"]
        assert open_orders(exchange, 1 - lost) == ["H4"]
        assert [len(member.told(name)) for name in ("EARLY", "T2", "Q", "H2")] == [1, 1, 1, 3]


@pytest.mark.parametrize("is_in_log", [False, True])
async def test_after_a_crash_only_the_message_that_its_partition_lacks_is_submitted(
    tmp_path, is_in_log
):
    async with trading(tmp_path) as (exchange, member):
        await member.rest(*((f"R{n}", "AAPL") for n in range(5)))
        leaders = [exchange.partitions[n].leader_now().node_id for n in range(2)]
        followers = [n for p in range(2) for n in nodes(exchange, p) if n[-1] != str(leaders[p])]
        followers = followers[: 4 if is_in_log else 2]
        if not is_in_log:
            await lose(exchange, 1)
        for name in followers:  # the leaders cannot answer
            exchange.pause(name)
        assert [
            member.order(*each) for each in zip("ABC", ("AAPL", "NVDA", "AAPL"), strict=True)
        ] == [7, 8, 9]
        await asyncio.sleep(0.05)
        await exchange.kill(GATEWAY)
        for name in followers:
            exchange.resume(name)
        await asyncio.sleep(0.2)
        if is_in_log:
            assert open_orders(exchange, 1) == ["B"]
            await lose(exchange, 1)
        assert open_orders(exchange, 0)[:2] == ["A", "C"]
        await exchange.restart(GATEWAY)
        await until(lambda: member.client.traffic.resent >= 3)
        await member.rest(("D", "AAPL"))
        assert not member.told("B")  # it may be in that log
        await bring_back(exchange, 1)
        await until(lambda: member.told("B"))
        await exchange.settle()
        assert [member.told(name, 150) for name in "ABC"] == [[("8", "0")]] * 3
        assert entry(exchange).counters.commands == 2 - is_in_log
        assert (
            entry(exchange).sessions["CLIENT1"].store.received_through == member.client.next_out - 1
        )


async def test_nothing_is_lost_or_doubled_whenever_the_gateway_is_killed(tmp_path):
    chance, names = random.Random(5), []
    async with trading(tmp_path) as (exchange, member):
        for turn in range(12):
            if turn == 6:
                await lose(exchange, 1)
            elif turn == 8:
                await bring_back(exchange, 1)
            await member.client.wait_logged_on()
            for _ in range(10):
                names.append(name := f"O{len(names)}")
                if chance.random() < 0.2:
                    member.client.send("q", [(11, name), (530, 7), now()])
                else:
                    member.order(name, chance.choice(("AAPL", "NVDA")))
                await asyncio.sleep(chance.choice((0, 0, 0.0005)))
            for _ in range(chance.randrange(12)):
                await asyncio.sleep(0)
            await exchange.kill(GATEWAY)
            await exchange.restart(GATEWAY)
        await until(lambda: all(map(member.told, names)))
        await exchange.settle()
        await asyncio.sleep(0.5)
        answers = Counter(m.get(11) or m.get(379) for m in member.messages if m.get(150) != "4")
        assert {answers[name] for name in names} == {1}
        assert not any("already" in (each.get(58) or "") for each in member.messages)
        ends = Counter(m.get(11) for m in member.messages if m.get(150) == "4")
        accepted = {m.get(11) for m in member.messages if m.get(150) == "0"}
        assert set(ends.values()) == {1}
        assert sorted(accepted - set(ends)) == sorted(
            open_orders(exchange, 0) + open_orders(exchange, 1)
        )
        assert sum(int(m.get(533) or 0) for m in member.messages) <= len(ends)
        assert all(m.get(533) for m in member.messages if m.get(531) == "7")


async def test_a_partition_that_was_away_learns_of_a_reset_and_of_a_disconnect(tmp_path):
    async with trading(tmp_path) as (exchange, member):
        await member.rest(*((f"N{n}", "NVDA") for n in range(8)), ("A", "AAPL"))
        await member.client.stop()
        await lose(exchange, 1)
        address = exchange.config.fix_address("CLIENT1")
        client = await ResettingClient("CLIENT1").log_on(address, (8013, "Y"))
        await exchange.kill(GATEWAY)
        await client.drop()
        await exchange.restart(GATEWAY)
        await until(lambda: not open_orders(exchange, 0))
        await bring_back(exchange, 1)
        await until(lambda: not open_orders(exchange, 1))

        again = Member(exchange)
        again.client.next_out = client.next_out
        assert again.order("SENT-OFFLINE", "NVDA") < 8  # the earlier numbers would cover it
        await again.client.start()
        await until(lambda: again.told("SENT-OFFLINE", 150) == [("8", "0")])
        assert [each.get(150) for each in again.messages].count("4") == 9
        await again.client.stop()


async def test_a_power_failure_of_the_gateway_hides_no_report_of_any_partition(tmp_path):
    async with trading(tmp_path) as (exchange, member):
        store = exchange.config.data_dir / GATEWAY / "CLIENT1.store"
        await member.rest(("EARLY", "NVDA"))
        on_disk = store.read_bytes()
        await member.rest(("A", "AAPL"), ("N", "NVDA"))
        await member.client.stop()
        await asyncio.sleep(2)  # the positions are written
        await exchange.kill(GATEWAY)
        store.write_bytes(on_disk)
        exchange.spawn(GATEWAY).host.boots = 1
        await exchange.until_ready(GATEWAY)
        client = await ResettingClient("CLIENT1").log_on(exchange.config.fix_address("CLIENT1"))
        again = await client.everything()
        assert sorted(again) == [(name, "0", "0", "Y") for name in ("A", "EARLY", "N")]
        await client.drop()


async def restore(exchange, number, backup):
    own, only = exchange.partitions[number], ("--partition", number, "--yes")
    for name, service in sorted(own.running.items(), key=lambda e: e[0].startswith("node")):
        if service.runs:
            await own.terminate(name)
    await exchange.verb("reset", "--for-restore", *only)
    await exchange.verb("restore", backup, *only)
    await exchange.start_only(*(own.config.full_name(e.name) for e in own.config.processes()))
    await exchange.settle()
    await resumed(exchange)
    await exchange.settle()


@pytest.mark.parametrize("lost", [1, 0])
async def test_the_restore_of_one_partition_repeats_no_order_and_loses_no_other(tmp_path, lost):
    there, here = ("AAPL", "NVDA")[lost], ("NVDA", "AAPL")[lost]
    async with trading(tmp_path / "x") as (exchange, member):
        idle = Member(exchange, "CLIENT2")
        await idle.client.start()
        await member.rest(("KEPT", there), ("H1", here))
        await exchange.verb("backup", tmp_path / "backup")
        await member.rest(("LOST", there), ("H2", here))
        gateway = exchange.running[GATEWAY].service
        await restore(exchange, lost, tmp_path / "backup")
        if lost:  # a client that has lost nothing only gets News
            await until(lambda: any("was restored" in each for each in idle.news))
            await asyncio.sleep(2)  # an outage is only announced if it lasts a second
            outages = [each for each in idle.news if "available" in each]
            assert outages[-1:] in ([], ["Partition 1 is available again"])
            await idle.rest(("I", there))
            assert (idle.client.disconnects, exchange.running[GATEWAY].service) == (0, gateway)
        await idle.client.stop()
        await until(lambda: not member.client.is_logged_on)
        with suppress(FixClientError):
            await member.client.stop()

        address = exchange.config.fix_address("CLIENT1")
        client = await ResettingClient("CLIENT1").log_on(address)
        again = await client.everything()
        assert sorted(again) == [(name, "0", "0", "Y") for name in ("H1", "H2", "KEPT")]
        assert "was restored" in client.news[0]
        for name, symbol in ("T", there), ("H3", here):
            client.send("D", *new_order_single(name, symbol, 1, 10, "100"))
        await client.until(lambda: len(client.reports) == 5)
        assert open_orders(exchange, lost) == ["KEPT", "T"]
        assert open_orders(exchange, 1 - lost) == ["H1", "H2", "H3"]
        await client.drop()
        await asyncio.sleep(1.5)  # the gateway stores the receipt
        await exchange.kill(GATEWAY)
        await exchange.restart(GATEWAY)
        client = await ResettingClient("CLIENT1").log_on(address)
        assert (await client.everything(), client.news) == ([], [])
        await client.drop()


@pytest.mark.usefixtures("reserved_growth")
async def test_a_session_keeps_its_numbers_and_messages_when_the_exchange_grows(tmp_path):
    async with embedded_exchange(tmp_path) as one:
        member = Member(one)
        await member.client.start()
        await member.rest(("OLD", "AAPL"))
        await one.verb("partitions", "add", "--yes", "--symbols", "N-Z")
    async with started(EmbeddedExchange(load(one.config.source))) as two:
        await member.client.wait_logged_on()
        await two.verb("instruments", "add", "NEWCO", "--reference-price", "100.00")
        await two.verb("market", "open", "NEWCO")
        await member.rest(("NEW", "NEWCO"), ("HOME", "AAPL"))
        assert (open_orders(two, 0), open_orders(two, 1)) == (["HOME", "OLD"], ["NEW"])
        await member.client.stop()
        again = Member(two)  # it has lost all messages
        again.client.next_out = member.client.next_out
        await again.client.start()
        await until(lambda: len(again.messages) == len(member.messages))
        assert values(again.messages, 34, 17) == values(member.messages, 34, 17)
        await again.client.stop()


async def test_other_clients_of_an_exchange_with_partitions(tmp_path):
    """Tied and added sessions, faults, an emergency, OUCH and market data."""
    changes = WITH_FIX_MARKET_DATA | {"fix.test_exchange": "true"}
    more = '\n[[market_data_sessions]]\ncomp_id = "MD1"\n'
    path = new_embedded_exchange(tmp_path, changes, more=more, partitions=2).config.source
    ties = {"number = 0  # home\n": "CLIENT2", "number = 1\n": "CLIENT3"}
    for line, name in ties.items():
        path.write_text(path.read_text().replace(line, f'{line}sessions = ["{name}"]\n'))
    async with started(EmbeddedExchange(load(path))) as exchange:
        with path.open("a") as file:
            file.write('\n[[fix_sessions]]\ncomp_id = "ADDED"\naccount = "ACC1"\n')
        await exchange.verb("config", "apply")
        exchange.config = load(path)
        members = [Member(exchange, name) for name in ("ADDED", "CLIENT2", "CLIENT3")]
        for member in members:
            await member.client.start()
            for symbol in "AAPL", "NVDA":
                member.order(symbol, symbol)
        await until(lambda: all(len(each.messages) == 2 for each in members))
        told = [[each.told(name, 150)[0][1] for name in ("AAPL", "NVDA")] for each in members]
        assert told == [["0", "0"], ["0", "8"], ["8", "0"]]

        await exchange.verb("sim", "provoke", "cancel", "ADDED", "--order", "NVDA")
        await until(lambda: members[0].told("NVDA", 150) == [("8", "0"), ("8", "4")])
        await exchange.verb("sim", "provoke", "cancel", "ADDED", "--order", "AAPL")

        answers = []
        ouch = OuchClient(exchange.config.addresses.ouch, "OUCH1", lambda _, m: answers.append(m))
        await ouch.start()
        ouch.send(EnterOrder(1, "B", 10, "NVDA", 100_0000, "0", "Y", "A", "N", "N", "a"))
        await until(lambda: answers and answers[-1][:1] == b"J")
        assert decode_outbound(answers[-1]).reason == RejectReason.INVALID_SYMBOL
        await ouch.stop()

        addresses = exchange.partitions[1].config.addresses, exchange.config.addresses
        for name, address in ("MD1", addresses[0].fix_market_data), ("CLIENT1", addresses[1].fix):
            reader = FixSubscriber(name, FIX50SP2)
            await reader.log_on(address[0])
            reader.send("35=x|320=X|559=4")
            await reader.hears("35=y|893=Y|55=NVDA|58=partition 1")
            assert not reader.problems
            reader.close()

        await exchange.verb("market", "emergency-close", "--yes")
        await exchange.settle()
        for member in members:
            await member.client.stop()
        assert members[0].news == members[1].news == ["Every symbol is closed in an emergency"]


async def test_a_session_is_tied_only_without_orders_in_other_partitions(tmp_path):
    async with embedded_exchange(tmp_path, partitions=2) as exchange:
        member, other = Member(exchange), Member(exchange, "CLIENT2")
        for each in member, other:
            await each.client.start()
            await each.rest(("A", "AAPL"), ("N", "NVDA"))
        path, line = exchange.config.source, "number = 0  # home\n"
        path.write_text(path.read_text().replace(line, f'{line}sessions = ["CLIENT1"]\n'))
        sentence = "CLIENT1 is tied to partition 0, but has open orders in partition 1"
        assert sentence in await exchange.refusal("config", "apply")
        assert sentence in await exchange.output("status")
        await member.ask("F", (11, "X"), (41, "N"), (55, "NVDA"), (54, 1), now())
        for each in member, other:
            await each.client.stop()
        await exchange.verb("config", "apply")
        assert "is tied" not in await exchange.output("status")


async def test_a_tied_session_beside_common_ones_takes_the_core_and_outlasts_a_crash(tmp_path):
    path = new_embedded_exchange(tmp_path, partitions=2).config.source
    line = "number = 0  # home\n"
    path.write_text(path.read_text().replace(line, f'{line}sessions = ["CLIENT1"]\n'))
    async with started(EmbeddedExchange(load(path))) as exchange:
        member = Member(exchange)
        await member.client.start()
        await member.rest(*((f"R{n}", "AAPL") for n in range(5)))
        before = entry(exchange).counters.compiled_in
        leader = str(exchange.partitions[0].leader_now().node_id)
        for name in (followers := [each for each in nodes(exchange, 0) if each[-1] != leader]):
            exchange.pause(name)
        for each in zip("ABC", ("AAPL", "NVDA", "AAPL"), strict=True):
            member.order(*each)
        await asyncio.sleep(0.05)
        assert entry(exchange).counters.compiled_in - before == 3 * native.IS_COMPILED
        assert entry(exchange).sessions["CLIENT1"].unprocessed_from == 7
        await exchange.kill(GATEWAY)
        for name in followers:
            exchange.resume(name)
        await exchange.restart(GATEWAY)
        await until(lambda: member.told("C"))
        await exchange.settle()
        await member.client.stop()
        assert [member.told(name, 150) for name in "AC"] == [[("8", "0")]] * 2
        assert member.told("B", 58) == [("8", "Symbol(55) NVDA is not listed here")]


async def test_a_session_that_the_operator_removes_is_logged_out_once(tmp_path):
    more = '\n[[fix_sessions]]\ncomp_id = "GONE"\naccount = "ACC1"\n'
    async with embedded_exchange(tmp_path, more=more, partitions=2) as exchange:
        member, path = Member(exchange, "GONE", reconnect=False), exchange.config.source
        await member.client.start()
        await member.rest(("N", "NVDA"))
        path.write_text(path.read_text().replace(more, ""))
        await exchange.verb("config", "apply")
        await exchange.settle()
        assert not member.client.is_logged_on
        assert member.news == ["The exchange operator has removed this session"]
        assert not open_orders(exchange, 1, "GONE")


@pytest.mark.slow
async def test_a_call_of_all_partitions_gives_one_news_at_each_end(tmp_path):
    async with trading(tmp_path, {"risk.liquidate": "false"}) as (exchange, member):
        await exchange.verb("accounts", "type", "ACC1", "margin")
        await exchange.verb("accounts", "withdraw", "ACC1", 995_000, "--yes")
        await trade(exchange, 1, 2, 100, "NVDA", 100, 1)
        before = len(member.news)
        for mark in ("60.00", "100.00") * 2:
            await exchange.verb("risk", "set-mark", "NVDA", mark, "--force")
            await asyncio.sleep(1)
        assert ["has ended" in each for each in member.news[before:]] == [False, True] * 2
