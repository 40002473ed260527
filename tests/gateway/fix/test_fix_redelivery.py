"""After a reset that the exchange demands, a FIX client gets the reports that it may lack."""

import asyncio
import shutil
from contextlib import asynccontextmanager

import pytest
from fix_socket import COMP_IDS, settings_for
from support.drop_copy_reader import READER
from support.embedded import embedded_exchange
from support.fake_cluster import FakeCluster
from support.resetting_client import ResettingClient

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.fix import redelivery
from replicated_exchange.gateway.fix.receipts import Receipt, ReceiptFile
from replicated_exchange.gateway.fix.restores import mark_as_moved
from replicated_exchange.gateway.fix.server import FixGateway
from replicated_exchange.gateway.fix.session_layer.schedule import SessionSchedule
from replicated_exchange.gateway.fix.session_layer.store import SessionStore
from replicated_exchange.oms.events import EventKind, SessionRestored

pytestmark = pytest.mark.embedded

ACCEPTED, FILL = ("buy", "0", "0", "Y"), ("buy", "1", "20", "Y")


@asynccontextmanager
async def running(folder, cluster, **changes):
    gateway = FixGateway(settings_for(folder, **changes), cluster=cluster.client)
    await gateway.start()
    try:
        yield gateway
    finally:
        await gateway.close()


def new_cluster():
    return FakeCluster(COMP_IDS, clock_ns=system.time_ns, is_automatic=True)


async def miss_fills(address, count=1, version="FIX.4.4"):
    """CLIENT1 enters an order and leaves. Returns the ExecID of its acknowledgement."""
    buyer = await ResettingClient("CLIENT1", version).log_on(address)
    await buyer.order("buy", "1", 20 * count + 30)
    await buyer.drop()
    seller = await ResettingClient("CLIENT2").log_on(address)
    for number in range(count):
        await seller.order(f"sell-{number}", "2", 20)
    await seller.drop()
    return buyer.exec_ids[0]


async def moved_after_fills(folder, count=1):
    cluster = new_cluster()
    async with running(folder, cluster) as gateway:
        exec_id = await miss_fills(gateway.address, count)
    mark_as_moved(folder / "CLIENT1.store", is_planned=True)
    return cluster, exec_id


@pytest.mark.parametrize("version", ["FIX.4.2", "FIX.4.4", "FIX.5.0SP2"])
async def test_the_reports_follow_in_the_version_of_the_logon(tmp_path, version):
    cluster, exec_id = await moved_after_fills(tmp_path)
    async with running(tmp_path, cluster) as gateway:
        client = await ResettingClient("CLIENT1", version).log_on(gateway.address)
        assert await client.everything() == [ACCEPTED, FILL]
        assert [each.msg_type for each in client.messages] == [*"AB8810"]
        assert client.messages[0].get(141) == "Y"
        assert client.exec_ids[0] == exec_id
        match_number = [tag for tag in (527, 880) if client.reports[1].get(tag)]
        assert match_number == {"FIX.4.2": [], "FIX.4.4": [527], "FIX.5.0SP2": [880]}[version]


async def test_they_follow_each_reset_until_the_client_has_answered(tmp_path):
    cluster, _ = await moved_after_fills(tmp_path)
    async with running(tmp_path, cluster) as gateway:
        deaf = await ResettingClient("CLIENT1", answers=False).log_on(gateway.address)
        await deaf.drop()
        gateway._fix.abandon()
    async with running(tmp_path, cluster) as gateway:
        second = await ResettingClient("CLIENT1").log_on(gateway.address)
        assert await second.everything() == [ACCEPTED, FILL]
        assert "moved to this site" in second.news[0]
        await second.drop()
        seller = await ResettingClient("CLIENT2").log_on(gateway.address)
        await seller.order("later", "2", 5)
        chosen = await ResettingClient("CLIENT1").log_on(gateway.address)
        assert (await chosen.everything(), chosen.news) == ([], [])


async def test_a_client_that_continues_after_a_kill_requests_them(tmp_path):
    cluster, _ = await moved_after_fills(tmp_path)
    async with running(tmp_path, cluster) as gateway:
        await (await ResettingClient("CLIENT1", answers=False).log_on(gateway.address)).drop()
        gateway._fix.abandon()
    async with running(tmp_path, cluster) as gateway:
        client = ResettingClient("CLIENT1")
        client.next_out = 2
        await client.log_on(gateway.address, (789, 2), resets=False)
        await client.until(lambda: len(client.reports) == 2)
        assert [(each.get(39), each.get(43)) for each in client.reports] == [("0", "Y"), ("1", "Y")]


async def test_a_client_that_starts_at_1_without_the_flag_gets_them_too(tmp_path):
    cluster = new_cluster()
    async with running(tmp_path / "east", cluster) as gateway:
        await miss_fills(gateway.address)
    (tmp_path / "west").mkdir()
    mark_as_moved(tmp_path / "west" / "CLIENT1.store", is_planned=True)
    async with running(tmp_path / "west", cluster) as gateway:
        client = await ResettingClient("CLIENT1").log_on(gateway.address, resets=False)
        assert await client.everything() == [ACCEPTED, FILL]
        assert client.messages[0].get(141) is None


@pytest.mark.parametrize("resets", [True, False])
async def test_a_new_day_keeps_what_is_owed_and_adds_nothing_that_has_a_receipt(tmp_path, resets):
    cluster, exec_id = await moved_after_fills(tmp_path)
    file = ReceiptFile(tmp_path, sync=False)
    file.of("CLIENT1").confirm(int(exec_id))
    file.write()
    for _ in range(3):
        async with running(tmp_path, cluster, schedule=SessionSchedule(reset_daily=True)):
            pass
        await asyncio.sleep(86_400)
    async with running(tmp_path, cluster, schedule=SessionSchedule(reset_daily=True)) as gateway:
        assert gateway._fix.sessions["CLIENT1"].store.resets == 4
        client = await ResettingClient("CLIENT1").log_on(gateway.address, resets=resets)
        assert await client.everything() == [FILL]


async def test_a_long_redelivery_is_bounded_and_lets_others_trade(tmp_path, monkeypatch):
    monkeypatch.setattr(redelivery, "_PIECE", 1)
    cluster, _ = await moved_after_fills(tmp_path, 40)
    async with running(tmp_path, cluster, max_backlog_messages=30) as gateway:
        seller = await ResettingClient("CLIENT2").log_on(gateway.address)
        session, client = gateway._fix.sessions["CLIENT1"], ResettingClient("CLIENT1")
        logon = asyncio.create_task(client.log_on(gateway.address))
        while session.redelivery is None:  # noqa: ASYNC110
            await asyncio.sleep(0)
        stored = session.store.last_event_seq
        selling = asyncio.create_task(seller.order("meanwhile", "2", 1))
        while session.store.last_event_seq == stored:  # noqa: ASYNC110
            await asyncio.sleep(0)
        assert session.redelivery.left
        await asyncio.gather(logon, selling)
        filled = [int(cum_qty) for _, _, cum_qty, _ in await client.everything()]
        assert filled == [*range(220, 801, 20), 801]
        assert "cannot be sent again" in client.news[1]
    assert not list(tmp_path.glob("*.tmp"))


@pytest.mark.parametrize("complains_by", ["789", "Logout"])
async def test_numbers_that_have_fallen_back_demand_a_reset_too(tmp_path, complains_by):
    async with running(tmp_path, new_cluster()) as gateway:
        await miss_fills(gateway.address)
        ahead = ResettingClient("CLIENT1", answers=False)
        ahead.next_out = 3
        await ahead.log_on(gateway.address, *[(789, 50)] * (complains_by == "789"), resets=False)
        if complains_by == "Logout":
            ahead.send("5", (58, "MsgSeqNum too low, expecting 50 but received 4"))
        await ahead.until(lambda: ahead.messages[-1].msg_type == "5")
        await ahead.drop()
        client = await ResettingClient("CLIENT1").log_on(gateway.address)
        assert await client.everything() == [ACCEPTED, FILL]


async def dispute(address, next_out=3):
    ahead = ResettingClient("CLIENT1", answers=False)
    ahead.next_out = next_out
    await ahead.log_on(address, (789, 50), resets=False)
    assert "(789) 50 is not between" in ahead.messages[0].get(58)
    await ahead.drop()


async def test_a_dispute_about_the_numbers_outlasts_a_kill(tmp_path):
    cluster = new_cluster()
    async with running(tmp_path, cluster) as gateway:
        await miss_fills(gateway.address)
        await dispute(gateway.address)
        gateway._fix.abandon()
    async with running(tmp_path, cluster) as gateway:
        client = await ResettingClient("CLIENT1").log_on(gateway.address)
        assert await client.everything() == [ACCEPTED, FILL]


async def test_a_logon_that_continues_the_numbers_ends_the_dispute(tmp_path):
    async with running(tmp_path, new_cluster()) as gateway:
        await miss_fills(gateway.address)
        await dispute(gateway.address)
        corrected = ResettingClient("CLIENT1", answers=False)
        corrected.next_out = 3
        await corrected.log_on(gateway.address, (789, 5), resets=False)
        assert corrected.messages[0].msg_type == "A"
        await corrected.drop()
        client = await ResettingClient("CLIENT1").log_on(gateway.address)
        assert await client.everything() == []


async def test_reports_of_a_service_pack_are_made_again_for_fix_5_0(tmp_path):
    cluster = new_cluster()
    async with running(tmp_path, cluster) as gateway:
        await miss_fills(gateway.address, version="FIX.5.0SP2")
    mark_as_moved(tmp_path / "CLIENT1.store", is_planned=True)
    async with running(tmp_path, cluster) as gateway:
        client = await ResettingClient("CLIENT1", "FIX.5.0").log_on(gateway.address)
        assert await client.everything() == [ACCEPTED, FILL]
        assert (client.reports[1].get(527), client.reports[1].get(880)) == ("1", None)


async def test_reports_of_lost_events_are_not_sent(tmp_path):
    cluster = new_cluster()
    async with running(tmp_path, cluster) as gateway:
        kept = int(await miss_fills(gateway.address))
        restored = SessionRestored(EventKind.SESSION_RESTORED, "CLIENT1", True, kept, 10**13, 7, 0)
        gateway._fix.logons.on_restore(gateway._fix.sessions["CLIENT1"], restored)
        gateway._fix.abandon()
    async with running(tmp_path, cluster) as gateway:
        client = await ResettingClient("CLIENT1").log_on(gateway.address)
        assert await client.everything() == [ACCEPTED]


async def test_only_an_answer_behind_all_earlier_messages_is_a_receipt():
    receipt = Receipt(is_owed=True)
    receipt.logged_on("FIX.4.4", before_logon=40, now_ns=0)
    receipt.take_answer("RECEIPT-50", unsent_from=9)  # nothing was asked
    request = receipt.ask(50, seq=8, now_ns=0)
    receipt.take_answer(request, unsent_from=3)  # a resend is under way
    receipt.take_answer("RECEIPT-x", unsent_from=9)
    receipt.before_logout = 50
    receipt.take_logout()  # the gap before the Logon may be open
    assert (receipt.event_seq, receipt.is_owed) == (0, True)
    receipt.take_answer("RECEIPT-99", unsent_from=9)
    assert (receipt.event_seq, receipt.is_owed) == (50, False)


async def test_the_search_reads_little_of_a_long_store(tmp_path):
    store = SessionStore(tmp_path / "A.store")
    for seq in range(1, 3_001):  # every third message is a heartbeat
        event_seq = 10 * seq * bool(seq % 3)
        store.append_sent(seq, b"m", event_seq=event_seq, answered_seq=0, is_admin=not event_seq)
    assert redelivery.first_missing(store, Receipt(20_000), 5_000) == (2_001, True)
    assert redelivery.first_missing(store, Receipt(20_000), 100) == (2_901, False)
    assert redelivery.first_missing(store, Receipt(30_000), 100) == (3_001, True)
    store.close()


async def test_a_damaged_file_of_receipts_only_causes_repetitions(tmp_path, caplog):
    file = ReceiptFile(tmp_path, sync=False)
    file.of("A").confirm(123)
    file.write()
    assert ReceiptFile(tmp_path, sync=False).of("A").event_seq == 123
    path = tmp_path / "receipts"
    path.write_bytes(path.read_bytes().replace(b"123", b"923"))
    assert ReceiptFile(tmp_path, sync=False).of("A").event_seq == 0
    assert "receipts is not used" in caplog.text


@pytest.mark.parametrize("is_restored", [False, True], ids=["empty", "restore --process"])
async def test_a_gateway_that_has_lost_its_folder_repeats_only_what_has_no_receipt(
    tmp_path, is_restored
):
    names = ("gateway-fix", "gateway-drop-copy")
    async with embedded_exchange(tmp_path, more=READER) as exchange:
        ports = {"CLIENT1": exchange.config.fix_address("CLIENT1")}
        ports["RISK1"] = exchange.config.addresses.drop_copy
        buyer, reader = [await ResettingClient(name).log_on(at) for name, at in ports.items()]
        await buyer.order("buy", "1", 50)
        if is_restored:
            await exchange.output("backup", tmp_path / "backup")
        await asyncio.sleep(63)
        await asyncio.gather(buyer.drop(), reader.drop())
        seller = await ResettingClient("CLIENT2").log_on(ports["CLIENT1"])
        await seller.order("sell", "2", 20)
        for name in names:
            await exchange.kill(name)
            shutil.rmtree(exchange.config.data_dir / name)
            if is_restored:
                await exchange.output("restore", tmp_path / "backup", "--process", name, "--yes")
        await exchange.start_only(*names)

        continuing = ResettingClient("CLIENT1", answers=False)
        continuing.next_out = buyer.next_out
        await continuing.log_on(ports["CLIENT1"], resets=False)
        assert "ResetSeqNumFlag(141)=Y" in continuing.messages[0].get(58)
        await continuing.drop()
        buyer, reader = [await ResettingClient(name).log_on(at) for name, at in ports.items()]
        assert await buyer.everything() == [FILL]
        copies = [("sell", "0", "0", "Y"), ("sell", "2", "20", "Y"), FILL]
        assert sorted(await reader.everything()) == sorted(copies)


async def test_after_a_restore_the_kept_reports_follow_and_the_lost_ones_do_not(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        address = exchange.config.fix_address("CLIENT1")
        buyer = await ResettingClient("CLIENT1").log_on(address, (8013, "N"))
        await buyer.order("buy", "1", 50)
        await asyncio.sleep(63)
        await buyer.drop()
        seller = await ResettingClient("CLIENT2").log_on(address, (8013, "Y"))
        await seller.order("kept", "2", 20)
        await seller.order("resting", "2", 1, "105")
        await exchange.output("backup", tmp_path / "backup")
        await seller.order("lost", "2", 5)
        await exchange.stop()
        exchange.config.data_dir.rename(tmp_path / "lost")
        await exchange.output("restore", tmp_path / "backup", "--yes")
        await exchange.start()
        buyer, seller = [await ResettingClient(f"CLIENT{n}").log_on(address) for n in (1, 2)]
        assert await buyer.everything() == [FILL]
        statuses = [report[:2] for report in await seller.everything()]
        assert statuses == [("kept", "0"), ("kept", "2"), ("resting", "0"), ("resting", "4")]
