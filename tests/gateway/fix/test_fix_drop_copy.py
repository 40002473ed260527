"""Drop copy: who may watch a session reads every report of it, from the first event on, once."""

from __future__ import annotations

import asyncio
import contextlib
import time
from dataclasses import replace
from ipaddress import ip_network

import pytest
import simplefix
from drop_copy_lab import SECRET, TRADERS, Reader, drop_copy_settings, reported
from fix_socket import Trader, burst, kill, settings_for, until
from support.client_certificates import NAME
from support.fake_cluster import FakeCluster

from replicated_exchange.clients.fix_client import FixClient, FixClientError
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.passwords import hash_password
from replicated_exchange.gateway.fix.server import FixGateway, Purpose
from replicated_exchange.gateway.ouch.translate import translate
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.protocols import ouch50
from replicated_exchange.protocols.ouch50_messages import CancelOrder, EnterOrder, ReplaceOrder

pytestmark = pytest.mark.embedded


@contextlib.asynccontextmanager
async def a_market(tmp_path):
    """A cluster, its FIX gateway with two traders, and a drop copy gateway."""
    cluster = FakeCluster((*TRADERS, SECRET), clock_ns=system.time_ns, is_automatic=True)
    gateway = FixGateway(settings_for(tmp_path / "fix"), cluster=cluster.client)
    await gateway.start()
    copying = FixGateway(
        drop_copy_settings(tmp_path / "copy"), cluster=cluster.client, purpose=Purpose.DROP_COPY
    )
    await copying.start()
    traders = [Trader(gateway.address, comp_id) for comp_id in TRADERS]
    for trader in traders:
        await trader.client.start()
    yield cluster, copying, traders
    for trader in traders:
        await trader.client.stop()
    await gateway.close()
    await copying.close()


async def test_a_copy_says_whose_it_is_and_all_that_the_report_says(tmp_path):
    async with a_market(tmp_path) as (cluster, copying, (first, second)):
        reader = Reader(copying.address, "RISK")
        await reader.client.start()
        first.enter("AAPL", 1, 10, "100.00")
        await until(lambda: len(first.reports) == 1, "accepted")
        second.enter("AAPL", 2, 4, "100.00")
        await until(lambda: len(reader.copies) == 4, "four copies")
        assert [copy.get(115) for copy in reader.copies] == [
            "CLIENT1",
            "CLIENT2",
            "CLIENT1",
            "CLIENT2",
        ]
        assert all(copy.get(797) == "Y" for copy in reader.copies)
        await until(lambda: len(first.reports) == len(second.reports) == 2, "filled")
        original = {report.get(17): report for report in (*first.reports, *second.reports)}
        told_otherwise = {8, 9, 10, 34, 49, 52, 56, 115, 797}
        for copy in reader.copies:
            fields = [field for field in copy.fields if field[0] not in told_otherwise]
            report = original[copy.get(17)]
            assert fields == [field for field in report.fields if field[0] not in told_otherwise]
        await reader.client.stop()
        assert not [command for command in cluster.commands if "RISK" in command]


async def test_orders_of_all_types_are_copied(tmp_path):
    async with a_market(tmp_path) as (cluster, copying, (first, second)):
        reader = Reader(copying.address, "RISK")
        await reader.client.start()
        first.enter("AAPL", 2, 30, "100.00", (111, 10))
        first.enter("AAPL", 1, 5, None, (40, 3), (99, "100.00"))
        await until(lambda: len(first.reports) == 2, "accepted")
        second.enter("AAPL", 1, 10, "100.00", (2362, 7), (2964, 2))
        await until(lambda: len(reader.copies) == 9, "nine copies")
        assert [copy.get(150) for copy in reader.copies] == [*"000FFDDFF"]
        assert reader.exec_ids == reported(cluster, TRADERS)
        iceberg, stop, _, _, _, next_part, triggered, *_ = reader.copies
        assert (iceberg.get(111), stop.get(99), stop.get(636)) == ("10", "100.00", "N")
        assert (next_part.get(378), triggered.get(636)) == ("8", "Y")
        await reader.client.stop()


async def test_a_reader_sees_only_the_sessions_that_it_may_watch(tmp_path):
    async with a_market(tmp_path) as (cluster, copying, traders):
        await burst(traders, 1, 60)
        reader = Reader(copying.address, "CLEAR2")
        await reader.client.start()
        reader.client.send("H", [(11, "CLIENT2-1"), (55, "AAPL"), (54, 1)])
        for trader in traders:
            await until(lambda trader=trader: trader.answered >= set(trader.asked), "all answered")
        traders[1].enter("AAPL", 1, 1, "99.00")
        await until(
            lambda: reader.exec_ids == reported(cluster, ("CLIENT2",)), "all reports are copied"
        )
        assert {copy.get(115) for copy in reader.copies} == {"CLIENT2"}
        await until(lambda: reader.others, "the question is refused")
        (refusal,) = reader.others
        assert (refusal.msg_type, refusal.get(380)) == ("j", "6")
        await reader.client.stop()


async def test_the_whole_day_can_be_read_again_also_after_the_gateway_was_killed(tmp_path):
    async with a_market(tmp_path) as (cluster, copying, traders):
        reader = Reader(copying.address, "RISK")
        await reader.client.start()
        await burst(traders, 2, 80)
        kill(copying)
        await burst(traders, 3, 80)
        again = FixGateway(copying.settings, cluster=cluster.client, purpose=Purpose.DROP_COPY)
        await again.start()
        for trader in traders:
            await until(lambda trader=trader: trader.answered >= set(trader.asked), "all answered")
        expected = reported(cluster, TRADERS)
        await reader.client.wait_logged_on()
        await until(lambda: reader.exec_ids[-1:] == expected[-1:], "the last report is copied")
        assert reader.exec_ids == expected, "nothing is missing, nothing comes twice"

        await reader.client.stop()
        newcomer = Reader(again.address, "RISK")  # has lost its files: its numbers begin at 1
        newcomer.client.next_out = reader.client.next_out
        await newcomer.client.start()
        await until(lambda: newcomer.exec_ids[-1:] == expected[-1:], "the whole day once more")
        assert newcomer.exec_ids == expected
        assert all(copy.get(43) == "Y" for copy in newcomer.copies)
        await newcomer.client.stop()
        await again.close()


async def test_a_reader_that_is_away_when_its_numbers_begin_again_misses_no_copy(tmp_path):
    async with a_market(tmp_path) as (cluster, copying, traders):
        reader = Reader(copying.address, "RISK")
        await reader.client.start()
        traders[0].enter("AAPL", 1, 10, "100.00")
        await until(lambda: len(reader.copies) == 1, "the first copy")
        await reader.client.stop()
        traders[1].enter("AAPL", 2, 4, "100.00")
        await until(lambda: len(traders[0].reports) == 2, "filled")
        copying._fix.reset("RISK")
        traders[1].enter("AAPL", 2, 1, "100.00")
        await until(lambda: len(traders[0].reports) == 3, "filled again")
        newcomer = Reader(copying.address, "RISK")
        await newcomer.client.start()
        expected = reported(cluster, TRADERS)[1:]
        await until(lambda: newcomer.exec_ids == expected, "what was made meanwhile")
        assert [copy.get(97) for copy in newcomer.copies] == ["Y"] * 3 + [None] * 3
        await newcomer.client.stop()


async def test_numbered_orders_are_copied_too(tmp_path):
    async with a_market(tmp_path) as (cluster, copying, _):
        reader = Reader(copying.address, "RISK")
        await reader.client.start()
        order = EnterOrder(7, "B", 10, "AAPL", 990_000, "0", "Y", "P", "N", "N", "ALGO7-XYZ")
        replace = ReplaceOrder(7, 8, 10, 980_000, "0", "Y", "N", "ALGO7-2")
        bad = order._replace(user_ref_num=9, symbol="NONE")
        nameless = order._replace(user_ref_num=10, cl_ord_id="")
        for message in (order, replace, CancelOrder(8, 6), bad, nameless):
            cluster.apply(translate(ouch50.encode(message), SECRET, "", 0))
        cluster.run()
        await until(lambda: len(reader.copies) == 5, "five copies")
        told = [tuple(map(copy.get, (11, 150, 38, 526))) for copy in reader.copies]
        assert told == [
            ("7", "0", "10", "ALGO7-XYZ"),
            ("8", "5", "10", "ALGO7-2"),
            ("8", "5", "6", None),
            ("9", "8", "10", "ALGO7-XYZ"),
            ("10", "0", "10", None),
        ]
        await reader.client.stop()


async def test_a_logon_that_begins_the_numbers_anew_may_come_in_one_piece_with_others(tmp_path):
    def raw(msg_type, seq, *fields):
        message = simplefix.FixMessage()
        sent = time.strftime("%Y%m%d-%H:%M:%S", time.gmtime(system.time_ns() // 10**9))
        head = [(8, "FIX.4.4"), (35, msg_type), (49, "RISK"), (56, "EXCH"), (34, seq), (52, sent)]
        for tag, value in (*head, *fields):
            message.append_pair(tag, value)
        return message.encode()

    failures = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(context))
    logon = raw("A", 1, (98, 0), (108, 30), (141, "Y"))
    async with a_market(tmp_path) as (_, copying, _traders):
        reader, writer = await asyncio.open_connection(*copying.address)
        writer.write(logon)
        assert b"\x0135=A\x01" in await reader.read(1 << 16)
        writer.write(b"".join(raw("1", seq, (112, "x")) for seq in range(2, 602)) + logon)
        answers = b""
        while b"\x0135=A\x01" not in answers:
            data = await asyncio.wait_for(reader.read(1 << 16), scaled(5))
            assert data, answers[-300:]
            answers += data
        writer.close()
    assert not failures


async def test_a_reader_has_tls_a_hash_and_addresses_as_others_have(tmp_path, lab):
    """Whoever reads all firms shows who it is."""
    settings = drop_copy_settings(tmp_path)
    reader = replace(
        settings.sessions["RISK"],
        password_hash=hash_password("secret"),
        allowed_addresses=(ip_network("127.0.0.0/8"),),
        certificate_name="client-1",
    )
    settings = replace(settings, sessions={"RISK": reader}, tls=lab.mutual)
    gateway = FixGateway(
        settings, cluster=FakeCluster(is_automatic=True).client, purpose=Purpose.DROP_COPY
    )
    await gateway.start()
    try:
        for certificate, password, is_let_in in (
            ("client-1", "secret", True),
            ("client-2", "secret", False),
            ("client-1", "wrong", False),
        ):
            client = FixClient(
                gateway.address,
                "RISK",
                lambda message, received_ns: None,
                username="any",
                password=password,
                reset_numbers=True,
                reconnect=False,
                tls=lab.client(certificate),
                server_hostname=NAME,
            )
            if is_let_in:
                await client.start()
            else:
                with pytest.raises((FixClientError, TimeoutError)):
                    await client.start(timeout_s=20)
            await client.stop()
    finally:
        await gateway.close()
