"""Members can cancel while another program keeps the disk of the gateways full."""

import errno
import os
from contextlib import suppress

import pytest
from support.ouch_trader import OuchTrader
from support.small_disks import needs_mounts, small_disk
from support.spare_lab import Member
from support.web_lab import web_lab

from replicated_exchange.clients.fix_client import order_cancel_request
from replicated_exchange.cluster.server.disk_reserve import MOST_BYTES, DiskReserve
from replicated_exchange.exchange.connections.http_client import get_text
from replicated_exchange.harness.local import WITH_WEB, wait_for
from replicated_exchange.protocols.ouch50_messages import CancelOrder, EnterOrder

ORDERS = 150
WEB_ORDER = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": 99}


def fill(folder):
    with (folder / "of somebody else").open("ab", buffering=0) as file, suppress(OSError):
        while file.write(bytes(1 << 20)):
            pass


def ouch_order(number):
    return EnterOrder(number, "B", 1, "AAPL", 99_0000, "0", "Y", "P", "N", "N", "a")


async def story(exchange, lab):
    config, ann = exchange.config, await lab.add_user("ann")
    fix, ouch = Member(config, "CLIENT1"), OuchTrader(config.addresses.ouch, "OUCH1", "B")
    await fix.client.start()
    await ouch.client.start()
    for number in range(1, ORDERS + 1):
        fix.order("1")
        ouch.client.send(ouch_order(number))
    await lab.ask(ann, "POST", "/v1/orders", WEB_ORDER)
    await wait_for(lambda: len(fix.messages) == len(ouch.accepted) == ORDERS, "all rest", 120)
    await fix.client.stop()

    async def are_full(flag):
        ports = (each.http for each in config.processes() if each.kind.takes_orders)
        pages = [await get_text(port, "/metrics", 60) for port in ports]
        return all(f"\nexchange_gateway_disk_full {flag}" in page for page in pages)

    assert await are_full(0)
    fill(config.data_dir)
    again, before = Member(config, "CLIENT1", reset_numbers=True), len(ouch.messages)
    await again.client.start()
    for number, name in enumerate(fix.requests, 1):
        fill(config.data_dir)
        again.client.send("F", order_cancel_request(f"c{number}", name, "AAPL", "1"))
        ouch.client.send(CancelOrder(number, 0))
        await wait_for(
            lambda n=number: len(again.messages) == len(ouch.messages) - before == n,
            "an answer",
            120,
        )
    assert {each.get(150) for each in again.messages} == {"4"}
    assert (await lab.ask(ann, "DELETE", "/v1/orders")).status == 200
    assert (await lab.ask(ann, "GET", "/v1/orders")).status == 200
    # A gateway may have found the few pages that it needed, because another had just freed them.
    for first in range(ORDERS + 1, 20 * ORDERS, ORDERS):
        if await are_full(1):
            break
        fill(config.data_dir)
        answers = len(ouch.messages) + ORDERS
        await lab.ask(ann, "POST", "/v1/orders", WEB_ORDER)
        for number in range(first, first + ORDERS):
            again.refused_order()
            ouch.client.send(ouch_order(number))
        await wait_for(lambda n=answers: len(ouch.messages) == n, "the answers", 120)
    assert exchange.exited == []
    assert await are_full(1)
    (config.data_dir / "of somebody else").unlink()
    await wait_for(lambda: are_full(0), "the gateways have noticed the room", 120)
    await again.client.stop()
    await ouch.client.stop()


@needs_mounts
@pytest.mark.processes
async def test_each_gateway_takes_cancels(tmp_path):
    changes = WITH_WEB | {"cluster.segment_bytes": str(8 << 20)}
    with small_disk(tmp_path / "x", 200):
        async with web_lab(tmp_path, changes) as lab:
            await story(lab.exchange, lab)


@pytest.mark.parametrize(("code", "left"), [(errno.ENOSPC, 0), (errno.EIO, MOST_BYTES)])
def test_a_write_that_room_does_not_help_raises(tmp_path, code, left):
    def write():
        raise OSError(code, os.strerror(code))

    reserve = DiskReserve()
    reserve.fill(tmp_path)
    with pytest.raises(OSError, match=os.strerror(code)):
        reserve.write(write)
    assert os.fstat(reserve._file).st_size == left
    assert not list(tmp_path.iterdir())
    os.close(reserve._file)
