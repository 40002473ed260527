"""With the default settings, a power failure of a FIX gateway hides no report."""

import asyncio
from contextlib import closing
from types import SimpleNamespace

import pytest
from support.embedded import embedded_exchange
from support.resetting_client import ResettingClient

from replicated_exchange.gateway.fix.power_failures import FILE_NAME, open_folder
from replicated_exchange.gateway.fix.session_layer.store import SessionStore

pytestmark = pytest.mark.embedded

GATEWAY = "gateway-fix"
FILLS = [("buy", "1", str(shares)) for shares in (1, 2, 3)]


async def after_trades(exchange):
    """CLIENT1 rests an order and gets two heartbeats. It misses three fills. `early` is its store
    from before the heartbeats."""
    address = exchange.config.fix_address("CLIENT1")
    store = exchange.config.data_dir / GATEWAY / "CLIENT1.store"
    buyer = await ResettingClient("CLIENT1").log_on(address)
    await buyer.order("buy", "1", 10)
    early = store.read_bytes()
    for _ in range(2):
        await buyer.everything()
    await buyer.drop()
    seller = await ResettingClient("CLIENT2").log_on(address)
    for number in range(3):
        await seller.order(f"sell-{number}", "2", 1)
    await asyncio.sleep(2)  # the position is written
    return SimpleNamespace(address=address, store=store, early=early, buyer=buyer, seller=seller)


async def start_again(exchange, *, boots):
    exchange.spawn(GATEWAY).host.boots = boots
    await exchange.until_ready(GATEWAY)


async def continued(name, earlier, address):
    client = ResettingClient(name)
    client.next_out = earlier.next_out
    return await client.log_on(address, resets=False)


@pytest.mark.parametrize("keeps_position", [True, False])
async def test_a_client_resets_and_gets_the_fills_that_the_store_has_lost(tmp_path, keeps_position):
    """The position alone would skip them. Without it they would get the heartbeats' numbers."""
    async with embedded_exchange(tmp_path) as exchange:
        day = await after_trades(exchange)
        await exchange.kill(GATEWAY)
        day.store.write_bytes(day.early)
        if not keeps_position:
            day.store.with_name("progress").write_bytes(b"")
        await start_again(exchange, boots=1)
        await exchange.terminate(GATEWAY)  # the cause outlasts further starts
        await start_again(exchange, boots=1)
        refused = await continued("CLIENT1", day.buyer, day.address)
        assert "machine has failed. Log on with ResetSeqNumFlag" in refused.messages[0].get(58)
        await refused.drop()
        client = await ResettingClient("CLIENT1").log_on(day.address)
        assert await client.everything() == [(*each, "Y") for each in [("buy", "0", "0"), *FILLS]]
        assert client.news == ["The gateway's machine has failed"]
        await exchange.kill(GATEWAY)
        await start_again(exchange, boots=1)
        assert (await continued("CLIENT1", client, day.address)).messages[0].msg_type == "A"


async def test_a_client_that_had_left_keeps_its_numbers_and_a_new_one_hears_nothing(tmp_path):
    async with embedded_exchange(tmp_path) as exchange:
        day = await after_trades(exchange)
        await exchange.kill(GATEWAY)
        await start_again(exchange, boots=1)
        client = await continued("CLIENT1", day.buyer, day.address)
        client.send("2", (7, len(day.buyer.messages) + 1), (16, 0))
        await client.until(lambda: len(client.reports) >= 3)
        assert [(each.get(11), each.get(39), each.get(14)) for each in client.reports] == FILLS
        new = await ResettingClient("CLIENT3").log_on(day.address, resets=False)
        assert await new.everything() == new.news == []


@pytest.mark.parametrize(
    ("ending", "boots", "syncs"),
    [("kill", 0, "false"), ("terminate", 1, "false"), ("kill", 1, "true")],
)
async def test_a_gateway_that_has_lost_no_write_demands_nothing(tmp_path, ending, boots, syncs):
    async with embedded_exchange(tmp_path, {"fix.store_sync": syncs}) as exchange:
        day = await after_trades(exchange)
        await getattr(exchange, ending)(GATEWAY)
        await start_again(exchange, boots=boots)
        client = await continued("CLIENT2", day.seller, day.address)
        await asyncio.sleep(0.5)
        assert (client.messages[0].msg_type, client.news) == ("A", [])


@pytest.mark.parametrize(
    ("place", "damage", "kept"),
    [
        (2, lambda data: data, 30),
        (2, lambda data: data[:1024] + bytes(512) + data[1536:], 22),
        (2, lambda data: bytes(len(data)), 20),
        (1, lambda data: data[:1024], 12),
        (1, lambda data: b"", 10),
    ],
)
def test_a_store_continues_before_its_first_lost_write(tmp_path, place, damage, kept):
    path = tmp_path / "CLIENT1.store"
    with closing(SessionStore(path)) as store:
        for seq in range(1, 31):
            store.append_sent(seq, b"x" * 350, event_seq=seq, answered_seq=0, is_admin=False)
            if seq in (10, 20):
                store.skip_to(seq + 1)
    file = [*sorted(tmp_path.glob("*/*.messages")), path][place]
    file.write_bytes(damage(file.read_bytes()))
    (tmp_path / FILE_NAME).write_bytes(b"of an earlier boot")
    assert open_folder(tmp_path, [path], syncs=False)
    with closing(SessionStore(path)) as store:
        assert (store.next_out, store.last_event_seq) == (kept + 1, kept)
        assert [each.event_seq for each in store.read_sent(1, kept)] == [*range(1, kept + 1)]
