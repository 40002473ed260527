"""A FIX session continues at the spare of its gateway."""

import asyncio
import shutil
from contextlib import closing

import pytest
from crc32c import crc32c
from support.resetting_client import ResettingClient
from support.spare_lab import COPIES, GATEWAYS, NODES, Member, spare_lab

from replicated_exchange.clients.fix_client import FixClientError, new_order_single
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.readiness import IS_READY
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.process_table import DROP_COPY
from replicated_exchange.exchange.connections.http_client import get_text, readiness, reload_gateway
from replicated_exchange.gateway.fix.application.reports import REPORTED_KINDS
from replicated_exchange.gateway.fix.drop_copy import COPIED_KINDS
from replicated_exchange.gateway.fix.restores import MUST_RESET
from replicated_exchange.gateway.fix.session_layer.store import SessionStore
from replicated_exchange.gateway.fix.spare import checkpoint, records
from replicated_exchange.gateway.fix.spare.session_copy import SessionCopy
from replicated_exchange.harness.local import WITH_FIX_SPARES
from replicated_exchange.harness.old_events import delete_events

pytestmark = pytest.mark.embedded
FIRST, SPARE = GATEWAYS


def process_of(lab, name):
    return lab.exchange.running[name].process


async def why_not_ready(lab, name):
    return (await readiness(process_of(lab, name).http)).reason


def edit_file(lab, change):
    path = lab.exchange.config.source
    path.write_text(change(path.read_text()))
    lab.exchange.config = load(path)


def without_spares(text):
    keys = tuple(key.removeprefix("addresses.") + " " for key in WITH_FIX_SPARES)
    return "".join(line for line in text.splitlines(True) if not line.startswith(keys))


async def test_a_client_continues_with_its_numbers_and_gets_the_fill_that_it_missed(tmp_path):
    async with spare_lab(tmp_path, {}, *GATEWAYS) as lab:
        assert (lab.serving(), await why_not_ready(lab, SPARE)) == (FIRST, IS_READY)
        assert (await lab.exchange.leading_node()).status()["clients_with_spare"] == ["fix-1"]
        seller, buyer = await lab.member("CLIENT1"), await lab.member("CLIENT2")
        await lab.answered(seller, seller.order("2"))
        await lab.answered(seller, seller.refused_order())
        await seller.client.stop()
        await lab.answered(buyer, buyer.order("1"))

        lost_s = system.monotonic()
        await lab.lose_machine()
        assert system.monotonic() - lost_s < 1
        await seller.client.start()

        await lab.check_member(seller)
        await lab.check_member(buyer)
        assert [each.get(150) for each in seller.messages] == ["0", "8", "F"]
        assert (await lab.exchange.leading_node()).status()["clients_with_spare"] == []


async def test_the_spare_has_the_answers_that_depend_on_their_requests(tmp_path):
    async with spare_lab(tmp_path, {}, *GATEWAYS) as lab:
        member = await lab.member()
        name = member.order("1")
        await lab.answered(member, name)
        member.client.send("D", [(97, "Y"), *new_order_single(name, "AAPL", "1", 10, "100")])
        member.client.send("H", [(11, name), (790, "asked"), (55, "AAPL"), (54, "1")])
        await lab.until(lambda: len(member.answers(name)) == 3)
        await lab.check_stores()

        with closing(SessionStore(lab.folder(SPARE) / "CLIENT1.store", is_read_only=True)) as store:
            frames = [each.frame for each in store.read_sent(1, store.next_out - 1)]
        _, of_copy, of_query = (each for each in frames if name.encode() in each)
        assert b"\x01150=I\x01" in of_copy
        assert b"\x01790=asked\x01" in of_query

        await lab.lose_machine()
        await lab.answered(member, member.order("1"))
        assert [each.get(150) for each in member.messages] == ["0", "I", "I", "0"]


async def test_orders_with_cancel_on_disconnect_are_canceled_at_a_takeover(tmp_path):
    more = '[[fix_sessions]]\ncomp_id = "COD"\naccount = "ACC1"\ncancel_on_disconnect = true\n'
    async with spare_lab(tmp_path, {}, *GATEWAYS, more=more) as lab:
        member = await lab.member("COD")
        name = member.order("1")
        await lab.answered(member, name)
        await lab.lose_machine()
        await lab.until(lambda: len(member.answers(name)) == 2)
        assert member.answers(name)[1].get(39) == "4"


async def test_a_session_that_the_spares_file_lacks_is_closed_and_can_be_added_again(tmp_path):
    more = '[[fix_sessions]]\ncomp_id = "COD"\naccount = "ACC1"\ncancel_on_disconnect = true\n'
    async with spare_lab(tmp_path, {}, *GATEWAYS, more=more) as lab:
        member, other = await lab.member("COD"), await lab.member("CLIENT2")
        name = member.order("1")
        await lab.answered(member, name)
        edit_file(lab, lambda text: text.replace(more, ""))
        await lab.replace_machine()
        await other.client.wait_logged_on()
        await lab.answered(other, other.order("2"))

        edit_file(lab, lambda text: text + more)
        await reload_gateway(lab.folder(SPARE))
        await lab.check_member(member)
        assert [each.get(39) for each in member.answers(name)] == ["0", "4"]
        await lab.check_member(other)
        await lab.exchange.whole_pair(FIRST)
        await lab.lose_machine()
        await lab.answered(member, member.order("1", 10, "90"))
        await lab.check_member(member)


async def test_a_silent_gateway_is_replaced_within_three_seconds_also_with_the_leader(tmp_path):
    async with spare_lab(tmp_path, {}, *GATEWAYS) as lab:
        member, leader = await lab.member(), await lab.exchange.leading_node()
        lost_s = system.monotonic()
        lab.exchange.pause(FIRST)
        lab.exchange.pause(f"node-{leader.node_id}")
        await lab.until(lab.serving, "the spare serves")
        assert 2 <= system.monotonic() - lost_s < 3
        lab.exchange.resume(FIRST)
        await lab.answered(member, member.order("1"))
        await lab.until(lambda: not lab.exchange.running[FIRST].has_started, "it has given up")
        await lab.exchange.until_ready(FIRST)
        assert (lab.serving(), await why_not_ready(lab, FIRST)) == (SPARE, IS_READY)


async def test_a_gateway_that_only_reconnects_keeps_its_name_and_its_clients(tmp_path):
    async with spare_lab(tmp_path, {}, *GATEWAYS) as lab:
        member, host = await lab.member(), lab.exchange.running[FIRST].host
        lab.exchange.loop.break_links(lambda one, other: one is host and other.name in NODES)
        await asyncio.sleep(3)
        await lab.exchange.kill(f"node-{(await lab.exchange.leading_node()).node_id}")
        await asyncio.sleep(3)
        assert (lab.serving(), member.client.disconnects) == (FIRST, 0)


async def test_without_a_leader_the_port_closes_and_later_the_session_continues(tmp_path):
    async with spare_lab(tmp_path, {}, *GATEWAYS) as lab:
        member = await lab.member()
        for name in NODES[:2]:
            await lab.exchange.kill(name)
        member.order("1")
        await asyncio.sleep(3)
        assert lab.serving() is None
        assert not member.client.is_logged_on
        assert "waits for a leader" in await why_not_ready(lab, FIRST)
        await lab.exchange.start_only(*NODES[:2])
        await lab.check_member(member)


async def test_resets_and_the_reports_that_they_carry_over_reach_the_spare(tmp_path):
    async with spare_lab(tmp_path, {"fix.reset_daily": "true"}, *GATEWAYS) as lab:
        seller = await lab.member("CLIENT1", reset_numbers=True)
        buyer = await lab.member("CLIENT2")
        await lab.answered(seller, seller.order("2"))
        await seller.client.stop()
        await lab.answered(buyer, buyer.order("1"))
        await buyer.client.stop()
        await lab.exchange.jump_to(system.time_ns() + 86_400 * 10**9)
        await lab.check_stores()
        await lab.lose_machine()

        tomorrow = await lab.member("CLIENT1")
        await lab.until(lambda: tomorrow.messages)
        assert [(each.get(34), each.get(150), each.get(97)) for each in tomorrow.messages] == [
            ("1", "F", "Y")
        ]
        assert lab.stored(SPARE, "CLIENT1")[0] == 2


async def test_a_reset_that_the_log_lacks_is_undone_when_the_process_returns(tmp_path):
    async with spare_lab(tmp_path, {}, *GATEWAYS) as lab:
        member = await lab.member()
        await lab.answered(member, member.order("1"))
        await member.client.stop()
        await lab.check_stores()
        before = lab.stored(FIRST, "CLIENT1")
        lab.exchange.running[FIRST].service.gateway._fix.reset("CLIENT1")
        await lab.exchange.kill(FIRST)
        assert lab.stored(FIRST, "CLIENT1") != before
        await lab.until(lab.serving, "the spare serves")

        await lab.exchange.start_only(FIRST)
        assert lab.stored(FIRST, "CLIENT1") == before
        assert not (lab.folder(FIRST) / checkpoint.ASIDE).exists()
        await lab.lose_machine()
        await member.client.start()
        await lab.check_member(member)


@pytest.mark.parametrize("damaged", ["checkpoint", "CLIENT1.store"])
async def test_a_folder_that_a_power_failure_has_cut_is_built_again(tmp_path, damaged):
    async with spare_lab(tmp_path, {}, *GATEWAYS) as lab:
        member = await lab.member()
        await lab.answered(member, member.order("1"))
        await asyncio.sleep(2)
        for name in GATEWAYS:
            await lab.exchange.kill(name)
            path = lab.folder(name) / damaged
            path.write_bytes(path.read_bytes()[:40])
        await lab.exchange.start_only(*GATEWAYS)
        await lab.answered(member, member.order("1"))
        await lab.check_member(member)
        assert (lab.folder(FIRST) / checkpoint.ASIDE / "CLIENT1.store").exists()


@pytest.mark.parametrize("is_copied", [True, False])
async def test_an_existing_gateway_gets_a_spare_and_later_runs_alone_again(tmp_path, is_copied):
    async with spare_lab(tmp_path, {}, "gateway-ouch-1") as lab:
        with_spares = lab.exchange.config.source.read_text()
        edit_file(lab, without_spares)
        await lab.exchange.start_only(FIRST)
        member = await lab.member()
        await lab.answered(member, member.order("1"))
        await member.client.stop()
        await lab.exchange.terminate(FIRST)
        assert not (lab.folder(FIRST) / checkpoint.FILE_NAME).exists()
        if is_copied:
            shutil.copytree(lab.folder(FIRST), lab.folder(SPARE))

        edit_file(lab, lambda _: with_spares)
        lab.exchange.spawn(SPARE)
        await asyncio.sleep(5)
        assert "start the first process" in await why_not_ready(lab, SPARE)
        await lab.exchange.start_only(FIRST)
        await lab.exchange.until_ready(SPARE)
        await lab.exchange.terminate(FIRST)
        await lab.until(lab.serving, "the spare serves")
        again = Member(lab.exchange.config, "CLIENT1")  # it requests all messages again
        again.client.next_out, again.requests = member.client.next_out, member.requests
        lab.members.append(again)
        await again.client.start()
        await lab.until(lambda: again.messages)
        assert again.exec_ids == member.exec_ids * is_copied
        assert again.news == ["Some earlier messages cannot be sent again"] * (not is_copied)
        await lab.answered(again, again.order("1"))

        await lab.exchange.kill(SPARE)
        edit_file(lab, without_spares)
        await lab.exchange.start_only(FIRST)
        await lab.answered(again, again.order("1"))
        assert again.exec_ids[-2:] == (await lab.report_events("CLIENT1"))[-2:]
        assert not (lab.folder(FIRST) / checkpoint.FILE_NAME).exists()

        await lab.exchange.kill(FIRST)
        edit_file(lab, lambda _: with_spares)
        lab.exchange.spawn(SPARE)
        await asyncio.sleep(5)
        assert "has run without a spare" in await why_not_ready(lab, SPARE)


async def test_a_spare_whose_count_differs_reports_it_and_demands_a_reset(tmp_path, monkeypatch):
    async with spare_lab(tmp_path, {}, *GATEWAYS) as lab:
        first, spare = (process_of(lab, name) for name in GATEWAYS)
        member = await lab.member()
        with monkeypatch.context() as patch:
            patch.setattr(SessionCopy, "_report", lambda *_: None)
            await lab.answered(member, member.order("1"))
            await asyncio.sleep(2)
        await lab.answered(member, member.order("1"))
        assert "exchange_spare_doubted_sessions 1" in await get_text(spare.http, "/metrics")

        await lab.replace_machine()
        with pytest.raises(FixClientError):
            await member.client.wait_logged_on()
        assert member.client.last_logout_text == MUST_RESET
        lab.members.remove(member)
        again = await ResettingClient("CLIENT1").log_on(spare.addresses["fix"])
        assert await again.everything() == [("CLIENT1-1", "0", "0", "Y")]
        await asyncio.sleep(1)
        assert "exchange_spare_doubted_sessions 0" in await get_text(first.http, "/metrics")


async def test_a_new_spare_starts_when_the_oldest_events_are_deleted(tmp_path):
    async with spare_lab(tmp_path, {}, FIRST) as lab:
        member = await lab.member(heartbeat_s=30)
        await lab.answered(member, member.order("1"))
        await delete_events(lab.exchange)
        await lab.answered(member, member.order("1"))
        lab.exchange.spawn(SPARE)
        await asyncio.sleep(5)
        assert "no state of the sessions yet" in await why_not_ready(lab, SPARE)
        lab.exchange.running[
            FIRST
        ].service.gateway._fix.recorder._ticks = -1  # the next record is full
        await lab.exchange.until_ready(SPARE)
        await lab.lose_machine()
        await lab.answered(member, member.order("1"))
        assert len(set(member.exec_ids)) == len(member.exec_ids) == 3


async def test_the_first_process_trusts_no_empty_folder_while_its_spare_serves(tmp_path):
    async with spare_lab(tmp_path, {}, *GATEWAYS) as lab:
        await lab.lose_machine()
        await asyncio.sleep(2)
        await delete_events(lab.exchange)
        lab.exchange.spawn(FIRST)
        await asyncio.sleep(5)
        assert "no state of the sessions yet" in await why_not_ready(lab, FIRST)
        await lab.exchange.kill(SPARE)
        await asyncio.sleep(5)
        assert lab.serving() is None


async def test_a_spare_that_cannot_read_a_record_withdraws_its_claim(tmp_path, monkeypatch):
    async with spare_lab(tmp_path, {}, *GATEWAYS) as lab:
        with monkeypatch.context() as patch:
            patch.setattr(records, "_encode", lambda record: b"\xc1")
            await lab.member()
        await asyncio.sleep(2)
        assert "a record of a later release" in await why_not_ready(lab, SPARE)
        assert (await lab.exchange.leading_node()).status()["clients_with_spare"] == []


async def test_a_session_that_a_reload_adds_reaches_the_spare(tmp_path):
    async with spare_lab(tmp_path) as lab:
        seller = await lab.member("CLIENT1")
        await lab.answered(seller, seller.order("2"))
        edit_file(
            lab,
            lambda text: text.replace('comp_id = "RISK1"', 'comp_id = "RISK2"\nsessions = ["*"]'),
        )
        await reload_gateway(lab.folder(COPIES[0]))
        desk = await lab.member("RISK2", DROP_COPY)
        await lab.answered(seller, seller.order("2"))
        await lab.check_stores("RISK2", COPIES)
        await lab.lose_machine(COPIES)
        await lab.answered(seller, seller.order("2"))
        await lab.until(lambda: seller.exec_ids[-1] in desk.exec_ids)
        assert desk.exec_ids == seller.exec_ids[1:]


async def test_the_late_copies_of_a_session_that_a_reload_adds_reach_the_spare(tmp_path):
    more = 'sessions = ["CLIENT1"]\n'
    async with spare_lab(tmp_path, more=more) as lab:
        desk = await lab.member("RISK1", DROP_COPY)
        members = [await lab.member(name) for name in ("CLIENT2", "CLIENT1")]
        for member in members:
            await lab.answered(member, member.order("2"))
        edit_file(lab, lambda text: text.replace(more, 'sessions = ["CLIENT1", "CLIENT2"]\n'))
        await reload_gateway(lab.folder(COPIES[0]))
        await lab.answered(members[0], members[0].order("2"))
        await lab.check_stores("RISK1", COPIES)
        await lab.lose_machine(COPIES)
        await lab.answered(members[0], members[0].order("2"))
        await lab.until(lambda: len(desk.exec_ids) == 4)
        assert desk.exec_ids == members[1].exec_ids + members[0].exec_ids


@pytest.mark.embedded
async def test_with_roles_both_pairs_may_record_and_a_stranger_writes_nothing(tmp_path):
    more = '[[fix_sessions]]\ncomp_id = "LOCKED"\naccount = "ACC1"\npassword = "right"\n'
    async with spare_lab(tmp_path, {"tls.roles": "true"}, tls=True, more=more) as lab:
        member, desk = await lab.member(), await lab.member("RISK1", DROP_COPY)
        stranger = Member(lab.exchange.config, "LOCKED", password="wrong", reconnect=False)
        with pytest.raises((FixClientError, TimeoutError)):
            await stranger.client.start(3)
        assert lab.stored(FIRST, "LOCKED")[2] == []
        await lab.lose_machine(COPIES)
        await lab.lose_machine()
        member.order("1")
        await lab.check_member(member)
        await lab.check_member(desk, "CLIENT1")


async def test_a_flood_of_long_answers_is_recorded_within_the_limit_of_its_session(tmp_path):
    async with spare_lab(tmp_path, {"fix.max_pending_per_session": "5"}, *GATEWAYS) as lab:
        client = await ResettingClient("CLIENT1").log_on(process_of(lab, FIRST).addresses["fix"])
        service, most = lab.exchange.running[FIRST].service, 0
        lab.exchange.loop.delay_delivery(lambda *_: 0.002)
        for number in range(100):
            client.send("1", (112, f"{number}-" + "x" * 3_000))
        while len(client.messages) < 101:
            most = max(most, service.pending)
            await asyncio.sleep(0.001)
        assert 0 < most < 12
        await client.everything()
        await lab.check_stores()


def test_programs_that_share_a_rules_version_number_the_same_events():
    """A spare of another release must count alike, so a change of these kinds needs a switch."""
    digests = [crc32c(bytes(sorted(kinds))) for kinds in (REPORTED_KINDS, COPIED_KINDS)]
    assert digests == [2603158941, 1549862777]
