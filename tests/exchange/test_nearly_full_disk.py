"""A node on a small file system that fills up: orders are refused in time, and cancels accepted."""

from __future__ import annotations

from contextlib import AsyncExitStack

import pytest
from support.operations_lab import ADDRESS, OperationsLab
from support.small_disks import MIB, leave_free, needs_mounts, small_disk
from support.verb_process import verb
from support.web_lab import WebLab

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.harness.local import WITH_WEB, new_local_exchange, wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.harness.users import add_user
from replicated_exchange.protocols import ouch50
from replicated_exchange.protocols.ouch50_codes import RejectReason
from replicated_exchange.protocols.ouch50_messages import (
    CancelOrder,
    EnterOrder,
    OrderAccepted,
    OrderCanceled,
)

ORDER = {"symbol": "AAPL", "side": "BUY", "type": "LIMIT", "quantity": 10, "price": "95.00"}
REFUSAL = "new orders are refused, because the disk of node 3 is nearly full"


class Members:
    """A client of each protocol."""

    def __init__(self, lab, key):
        self.lab, self.key, self.number = lab, key, 0
        addresses = lab.exchange.config.addresses
        self.fix, self.of_ouch = Ledger("CLIENT1"), []
        self.fix_client = FixClient(addresses.fix[0], "CLIENT1", self.fix.receive)
        self.fix.attach(self.fix_client)
        self.ouch = OuchClient(addresses.ouch, "OUCH2", lambda _, data: self.of_ouch.append(data))

    async def _ouch_answer(self, message):
        before = len(self.of_ouch)
        self.ouch.send(message)
        await wait_for(lambda: len(self.of_ouch) > before, "OUCH answers", 20)
        return ouch50.decode_outbound(self.of_ouch[-1])

    async def fix_order(self):
        self.number += 1
        self.fix.enter(f"n{self.number}", "AAPL", "1", 10, "95.00")
        await settle([self.fix], 20)
        return self.fix.reports[-1]

    async def enter(self):
        fix = await self.fix_order()
        order = EnterOrder(self.number, "B", 10, "AAPL", 95_0000, "0", "Y", "P", "N", "N", "a")
        ouch = await self._ouch_answer(order)
        return fix, ouch, await self.lab.ask(self.key, "POST", "/v1/orders", ORDER)

    async def cancel(self, fix, ouch, rest):
        self.fix.cancel("cancel", fix.cl_ord_id, "AAPL", "1")
        await settle([self.fix], 20)
        canceled = await self._ouch_answer(CancelOrder(ouch.user_ref_num, 0))
        reply = await self.lab.ask(self.key, "DELETE", f"/v1/orders/{rest.body['orderId']}")
        return self.fix.reports[-1].exec_type, type(canceled), reply.body["status"]


async def until_short(local, nodes):
    async def agree():
        statuses = (await local.statuses()).values()
        return statuses and all(each["short_disks"] == nodes for each in statuses)

    await wait_for(agree, f"the short disks are {nodes}", 30)


async def lead(local, node):
    async def leads():
        if (leader := await local.leader()) != node:
            await verb("transfer", "--to", str(node), "--config", str(local.config.source))
        return leader == node

    await wait_for(leads, f"node {node} leads", 30)


async def operators_see_it(lab):
    local = lab.exchange
    status = await verb("status", "--config", str(local.config.source))
    assert REFUSAL in status.stdout
    assert "Make room until 24 MiB are free" in status.stdout
    async with lab.http.get(f"http://{local.node_http[2]}/metrics") as metrics:
        assert "\nexchange_node_short_disks 1\n" in await metrics.text()
    page = OperationsLab(lab, {"olga": (await add_user(local, "olga", "")).password})

    async def is_shown():
        return (await page.log_in("olga")).status == 200 and REFUSAL in str(await page.overview())

    await wait_for(is_shown, "the operations page shows it", 30, poll_s=0.5)
    assert REFUSAL in (local.config.data_dir / "log" / "node-2.log").read_text()


@pytest.mark.long
@pytest.mark.processes
@needs_mounts
async def test_orders_are_refused_while_the_disk_of_any_node_is_nearly_full(tmp_path):
    local = new_local_exchange(tmp_path / "x", WITH_WEB | ADDRESS)
    folder = local.config.data_dir / "node-3"
    async with AsyncExitStack() as stack:
        stack.enter_context(small_disk(folder, 48))
        stack.push_async_callback(local.stop)
        await local.start()
        await lead(local, 1)
        lab = WebLab(local, await stack.enter_async_context(aiohttp.ClientSession()))
        ann = await lab.add_user("ann", "ACC3")
        members = Members(lab, ann)
        for client in (members.fix_client, members.ouch):
            await client.start()
            stack.push_async_callback(client.stop)
        resting = await members.enter()
        assert (resting[0].exec_type, type(resting[1])) == ("0", OrderAccepted)

        leave_free(folder, 12)  # a follower's disk
        await until_short(local, [3])
        fix, ouch, rest = await members.enter()
        assert (fix.exec_type, "disk is nearly full" in fix.text) == ("8", True)
        assert ouch.reason == RejectReason.PROCESSING_ERROR
        assert "DISK_NEARLY_FULL" in str(rest.body)
        assert (await lab.ask(ann, "GET", "/v1/trading-status")).body["isDiskNearlyFull"]
        assert await members.cancel(*resting) == ("4", OrderCanceled, "CANCELLED")
        await operators_see_it(lab)

        leave_free(folder, 20)  # above the reserve, but not enough

        async def is_measured():
            return (await local.statuses())[3]["disk_free_bytes"] > 18 * MIB

        await wait_for(is_measured, "node 3 has measured again", 20)
        await lead(local, 3)
        assert (await members.fix_order()).exec_type == "8"
        leave_free(folder, 30)
        await until_short(local, [])
        assert (await members.fix_order()).exec_type == "0"

        leave_free(folder, 12)  # the leader's disk
        await until_short(local, [3])
        await local.kill("node-3")
        await until_short(local, [])
        assert (await members.fix_order()).exec_type == "0"
        await local.restart("node-3")
        await until_short(local, [3])
        assert len(set((await local.state_hashes()).values())) == 1
