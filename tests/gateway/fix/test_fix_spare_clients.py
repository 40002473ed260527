"""A spare serves only with the present clients."""

import asyncio
import shutil
from contextlib import closing
from itertools import batched

import pytest
from support.spare_lab import COPIES, GATEWAYS, NODES, spare_lab

from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.process_table import DROP_COPY
from replicated_exchange.exchange.connections.http_client import reload_gateway
from replicated_exchange.gateway.fix.session_layer.store import SessionStore
from replicated_exchange.protocols.fix import parse_message

pytestmark = pytest.mark.embedded
FIRST, SPARE = GATEWAYS
LOCKED = '[[fix_sessions]]\ncomp_id = "LOCKED"\naccount = "ACC1"\npassword = "leaked"\n'
DESK = '[[drop_copy_sessions]]\ncomp_id = "DESK"\nsessions = ["CLIENT1", "CLIENT2"]\n'


def edit(lab, old, new):
    path = lab.exchange.config.source
    path.write_text(path.read_text().replace(old, new))
    lab.exchange.config = load(path)


async def start_with_own_file(lab, name):
    source = lab.exchange.config.source
    shutil.copy(source, own := source.with_name("of the spare.toml"))
    lab.exchange.spawn(name, load(own))
    await lab.exchange.until_ready(name)
    return own


async def change_and_fail(lab, pair, old, new):
    """Return the status after the gateway is lost right behind a reload."""
    edit(lab, old, new)
    await reload_gateway(lab.folder(pair[0]), only_removes=not new)
    await lab.exchange.kill(pair[0])
    await asyncio.sleep(4)
    assert lab.serving(pair) is None
    return await lab.exchange.output("status")


async def test_a_spare_with_an_old_password_waits_for_the_present_file(tmp_path):
    async with spare_lab(tmp_path, {}, FIRST, more=LOCKED) as lab:
        own = await start_with_own_file(lab, SPARE)
        assert "served, in LOCKED" in await change_and_fail(lab, GATEWAYS, "leaked", "new")
        own.write_text(own.read_text().replace("CLIENT9", "OTHER"))
        await lab.exchange.kill(SPARE)
        lab.exchange.spawn(SPARE, load(own))
        await asyncio.sleep(4)
        assert lab.serving() is None, "neither another edit nor a restart makes the file current"
        shutil.copy(lab.exchange.config.source, own)
        await lab.until(lab.serving)
        await lab.member("LOCKED", password="new")


@pytest.mark.parametrize(("old", "new"), [(DESK, ""), (', "CLIENT2"]', "]")], ids=["all", "one"])
async def test_only_an_operator_gives_a_drop_copy_back_the_sessions_it_has_lost(tmp_path, old, new):
    async with spare_lab(tmp_path, {}, COPIES[0], more=DESK) as lab:
        await start_with_own_file(lab, COPIES[1])
        command = "recovery", "take-over", COPIES[1]
        assert f"{COPIES[0]} serves" in await lab.exchange.refusal(*command, "--yes")
        assert " ".join(command) in await change_and_fail(lab, COPIES, old, new)
        await lab.exchange.verb(*command, "--yes")
        await lab.member("DESK", DROP_COPY)


async def test_an_edit_counts_but_an_earlier_file_only_where_the_gateway_has_served(tmp_path):
    async with spare_lab(tmp_path, {}, *GATEWAYS, more=LOCKED) as lab:
        edit(lab, "leaked", "renewed")
        await lab.replace_machine()
        await (await lab.member("LOCKED", password="renewed")).client.stop()
        edit(lab, "renewed", "leaked")
        await lab.exchange.kill(SPARE)
        await asyncio.sleep(4)
        assert lab.serving() is None
        await lab.exchange.start_only(SPARE)
        assert await lab.exchange.whole_pair(FIRST) == (SPARE, FIRST)


async def test_a_spare_follows_each_change_of_custom_tags(tmp_path):
    """Its copies of the reports have the tags that the session tolerated at their time."""
    session = '[[fix_sessions]]\ncomp_id = "TAGS"\naccount = "ACC1"\n'
    async with spare_lab(tmp_path, {}, *GATEWAYS, more=f"{session}custom_tags = [9001]\n") as lab:
        member, seller = await lab.member("TAGS"), await lab.member("CLIENT2")

        async def allow(old, new):
            edit(lab, f"custom_tags = {old}", f"custom_tags = {new}")
            await reload_gateway(lab.folder(lab.serving()), only_removes=False)

        async def fill():
            count = len(member.messages)
            seller.order("2", 1)
            await lab.until(lambda: len(member.messages) > count)

        await lab.answered(member, member.order("1", 10, "100", (9001, "a")))
        await allow([9001], [9002])
        await fill()
        await lab.answered(member, member.order("1", 10, "99", (9002, "b")))
        await allow([9002], [9001, 9002])
        await fill()
        await lab.check_stores("TAGS")
        await lab.lose_machine()
        await asyncio.gather(member.client.wait_logged_on(), seller.client.wait_logged_on())
        await fill()
        expected = [("a", None), (None, None), (None, "b"), ("a", None), ("a", None)]
        with closing(SessionStore(lab.folder(SPARE) / "TAGS.store", is_read_only=True)) as store:
            stored = [parse_message(each.frame) for each in store.read_sent(1, store.next_out - 1)]
        for messages in (member.messages, stored):
            reports = [each for each in messages if each.msg_type == "8"]
            assert [(each.get(9001), each.get(9002)) for each in reports] == expected


async def test_a_drop_copy_and_its_spare_leave_out_only_a_group_of_custom_tags(tmp_path):
    every_tag = 'custom_tags = ["*"]\n'
    more = f'[[fix_sessions]]\ncomp_id = "TAGS"\naccount = "ACC1"\n{every_tag}'
    more += f'[[drop_copy_sessions]]\ncomp_id = "DESK"\nsessions = ["TAGS"]\n{every_tag}'
    async with spare_lab(tmp_path, {}, FIRST, *COPIES, more=more) as lab:
        member, desk = await lab.member("TAGS"), await lab.member("DESK", DROP_COPY)
        names = [
            member.order("1", 1, "100", (9001, "a"), (second, "b")) for second in (9001, 9002) * 3
        ]
        await lab.answered(desk, names[-1])
        await lab.lose_machine(COPIES)
        (await lab.member("CLIENT2")).order("2", 6)
        await lab.until(lambda: len(desk.answers(names[-1])) == len(member.answers(names[-1])) == 2)

        def custom(reader, name):
            return [[tag for tag in each.tags if tag > 9000] for each in reader.answers(name)]

        for grouped, single in batched(names, 2, strict=True):
            assert (custom(member, grouped), custom(desk, grouped)) == ([[9001] * 2] * 2, [[]] * 2)
            assert custom(member, single) == custom(desk, single) == [[9001, 9002]] * 2


async def test_a_restored_pair_serves_with_a_file_that_is_later_than_the_backup(tmp_path):
    async with spare_lab(tmp_path / "x", {}, *GATEWAYS, more=LOCKED) as lab:
        await lab.exchange.verb("backup", tmp_path / "backup")
        edit(lab, "leaked", "new")
        for name in (*GATEWAYS, *NODES):
            await lab.exchange.terminate(name)
        await lab.exchange.verb("reset", "--for-restore", "--yes")
        await lab.exchange.verb("restore", tmp_path / "backup", "--yes")
        await lab.exchange.start_only(*NODES, *GATEWAYS)
        await lab.member("LOCKED", password="new", reset_numbers=True)
