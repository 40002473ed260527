"""Each kind of process starts with an empty folder on an exchange whose oldest events are gone."""

from __future__ import annotations

import json

import pytest
from support.drop_copy_reader import READER, Reader
from support.old_exchange import WITH_PAGES, delete_events, next_day, old_exchange, start_again
from support.ouch_trader import OuchTrader, trade

from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.harness.local import wait_for

pytestmark = pytest.mark.embedded

NEW_MEMBERS = """
[[ouch_users]]
username = "NEW{0}"
account = "ACC7"

[[fix_sessions]]
comp_id = "NEWFIX{0}"
account = "ACC8"
"""


async def add_members(local, number):
    with local.config.source.open("a") as file:
        file.write(NEW_MEMBERS.format(number))
    local.config = load(local.config.source)
    await local.output("apply")


@pytest.mark.parametrize("kept_days", [2, 0])
async def test_new_processes_and_members_need_no_first_event(tmp_path, kept_days):
    async with old_exchange(tmp_path, WITH_PAGES, kept_days=kept_days, more=READER) as local:
        day = 2 + kept_days
        others = {one.name: one for one in local.config.processes() if "node" not in one.name}
        assert len(others) == 6, "FIX, drop copy, OUCH, web, market data, operations"
        ouch, fix = others["gateway-ouch-1"], others["gateway-fix"]

        await add_members(local, 1)  # running gateways take them
        await local.output("sessions", "--reload")
        await trade(local, "NEW1", "NEWFIX1", day)

        await add_members(local, 2)  # restarted gateways take them
        for process in (ouch, fix):
            await start_again(local, process, is_new=False)
        messages = await trade(local, "NEW2", "NEWFIX2", day)

        for process in others.values():
            await start_again(local, process, is_new=True)
        copies = Reader(local)
        await copies.client.start()
        await trade(local, "OUCH1", "CLIENT1", day)
        await wait_for(lambda: len(copies.told("CLIENT1")) == 2, "the reports are copied", 30)
        await copies.client.stop()
        book = await get_json(local.config.addresses.marketdata_http[0], "/book/AAPL")
        assert book["last_price"] == "100.00"
        busted = json.loads(await local.output("bust", "1-2", "--json"))["busted"]
        assert [row["match_number"] for row in busted] == [1, 2]

        again = OuchTrader(local.config.addresses.ouch, "NEW2", "S")
        if not kept_days:  # the new gateway cannot know whether it has all messages of today
            with pytest.raises(TimeoutError):
                await again.client.start(timeout_s=0.5)
            await again.client.stop()
            assert again.client.rejections
            await next_day(local)
            await trade(local, "NEW2", "CLIENT2", day + 1)
        else:
            await again.client.start()
            await wait_for(lambda: len(again.messages) == 4, "the day and the bust are read", 30)
            await again.client.stop()
            assert again.messages[:3] == messages


async def test_gateways_take_from_a_follower_what_the_leader_has_lost(tmp_path):
    async with old_exchange(tmp_path, kept_days=1) as local:
        (ouch,) = (one for one in local.config.processes() if one.name == "gateway-ouch-1")
        messages = await trade(local, "OUCH1", "CLIENT1", 3)
        await delete_events(local, [1])
        if await local.leader() != 1:
            await local.output("transfer", "--to", "1")
        await start_again(local, ouch, is_new=True)
        again = OuchTrader(local.config.addresses.ouch, "OUCH1", "S")
        await again.client.start()
        await wait_for(lambda: again.messages == messages, "the day is read", 30)
        await again.client.stop()
