"""An operator follows "Restore a backup" and "Quorum lost permanently" of docs/operate/runbooks.md,
with clients of every kind that have seen the lost part, and others that have not."""

import asyncio
import shutil
from pathlib import Path

import pytest
from support.embedded import new_embedded_exchange
from support.lost_history import reopened
from support.old_exchange import next_day
from support.web_lab import WebLab

from replicated_exchange.clients.fix_client import FixClient, FixClientError
from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.reader import EventReader, Position
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.exchange.config.settings import line_settings, node_addresses
from replicated_exchange.exchange.connections.http_client import get_json, is_ready
from replicated_exchange.gateway.http.errors import Code
from replicated_exchange.gateway.web.alpaca.ids import order_uuid
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import WITH_WEB, wait_for
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.marketdata.receiver import FeedReceiver
from replicated_exchange.oms.events import EventKind
from replicated_exchange.protocols import soupbintcp

RUNBOOKS = (Path(__file__).parents[3] / "docs/operate/restore.md").read_text()
UNDONE = [
    *("payments", "venue_fills"),
    *("revocations", "kill_switches", "statuses", "lowered_limits", "password_changes"),
    *("kyc_states", "erasures"),
]
DROP_COPY = '\n[[drop_copy_sessions]]\ncomp_id = "RISK1"\nsessions = ["CLIENT1", "CLIENT2"]\n'


class Venue(WebLab):
    """An exchange whose processes an operator starts one by one, and its clients."""

    def __init__(self, exchange, http):
        super().__init__(exchange, http)
        self.config, self.data = exchange.config, exchange.config.data_dir
        self.reader = EventReader("test", node_addresses(self.config), patience_s=scaled(30))
        self.names = [process.name for process in self.config.processes()]

    async def start(self, *names):
        await asyncio.gather(*map(self.exchange.restart, names))
        for process in self.config.processes():
            if process.name in names and not process.name.startswith("node"):
                await wait_for(lambda p=process: is_ready(p.http), f"{process.name} is ready", 60)
        await self.reader.extent()

    async def stop(self):
        await self.exchange.stop()
        self.exchange.check()

    def move_away(self, folder, *patterns):
        folder.mkdir(exist_ok=True)
        for path in [path for pattern in patterns for path in self.data.glob(pattern)]:
            path.rename(folder / path.name)

    async def enter(self, user, side, price, status=201):
        order = {"symbol": "AAPL", "side": side, "quantity": 10, "price": price}
        reply = await self.ask(user, "POST", "/v1/orders", order)
        assert reply.status == status, reply.body
        return reply.body

    async def last_event(self):
        return (await self.reader.extent()).end.number

    async def resumes(self, user, after):
        """The first ORDER_UPDATE after a number, or the code with which the stream closes."""
        async with self.http.ws_connect(self.url("/v1/stream"), headers=user.headers) as socket:
            await socket.send_json({"action": "subscribe", "orders": {"after": after}})
            async with asyncio.timeout(scaled(30)):
                async for message in socket:
                    if (update := message.json())["type"] == "ORDER_UPDATE":
                        return update
            return socket.close_code

    async def fix(self, name, numbers=None, **options):
        """A client that has logged on, with these next numbers. `told` has its messages."""
        address = self.config.addresses.drop_copy
        address = address if name == "RISK1" else self.config.fix_address(name)
        told = []
        client = FixClient(address, name, lambda m, _: told.append(m), reconnect=False, **options)
        client.told, client.ledger = told, Ledger(name)
        client.ledger.attach(client)
        if numbers is not None:
            client.next_in, client.next_out = numbers
        await client.start(scaled(30))
        return client

    async def ouch(self, session, number):
        """The Login Accepted, or None."""
        reader, writer = await asyncio.open_connection(*self.config.addresses.ouch[0])
        writer.write(soupbintcp.encode_login_request("OUCH1", "password", session, number))
        packets = soupbintcp.PacketReader(soupbintcp.Direction.SERVER_TO_CLIENT)
        try:
            while data := await asyncio.wait_for(reader.read(1 << 16), scaled(30)):
                for kind, payload in packets.feed(data):
                    if kind == soupbintcp.LOGIN_ACCEPTED:
                        return soupbintcp.decode_login_accepted(payload)
        finally:
            writer.close()

    async def feed_position(self):
        return (await get_json(self.config.addresses.marketdata_http[0], "/status"))["sequence"]

    async def feed_after(self, position):
        """The number of the message that a receiver gets next, or its failure."""
        firsts = []
        receiver = FeedReceiver(
            line_settings(self.config),
            on_messages=lambda first, _: firsts.append(first),
            rerequest=self.config.addresses.rerequest[0],
            start_at=position + 1,
        )
        await receiver.start()
        try:
            await wait_for(lambda: firsts or receiver.failure, "the receiver has an answer", 30)
        finally:
            await receiver.close()
        return receiver.failure or firsts[0]

    async def has_volume(self, shares):
        async def is_reached():
            path = "/v1/history/AAPL?interval=1d"
            candles = (await get_json(self.config.addresses.marketdata_http[0], path))["candles"]
            return sum(candle["volume"] for candle in candles) == shares

        await wait_for(is_reached, f"the candles have {shares} shares", 30, 0.1)

    async def refuses_reader(self, position):
        with pytest.raises(ClientRefused) as refused:
            await anext(self.reader.batches(Position(number=position)))
        return refused.value


async def numbers_at_logout(client):
    await client.stop(scaled(10))
    return client.next_in, client.next_out


async def ask_for_orders(client):
    client.send("AF", [(584, "all"), (585, 7)])
    await wait_for(lambda: any(each.msg_type != "B" for each in client.told), "it is answered", 30)


async def restore_and_rescue(venue, folder):
    nodes = [name for name in venue.names if name.startswith("node")]
    others = [name for name in venue.names if name not in nodes]
    await venue.start(*venue.names)
    ann, bob = await venue.add_user("ann", "ACC1"), await venue.add_user("bob", "ACC2")
    eve = await venue.add_user("eve", "ACC1")
    resting = await venue.enter(ann, "BUY", "99.00")
    absent = await numbers_at_logout(await venue.fix("CLIENT2"))
    client1, copy = await venue.fix("CLIENT1"), await venue.fix("RISK1")
    old_session = await venue.ouch("", 0)
    backup = await venue.exchange.verb("backup", folder / "backup")
    kept, kept_message = backup["event_seq"], backup["feed_message"]

    # The lost part.
    client1.ledger.enter("lost", "AAPL", "2", 10, "101.00")
    await wait_for(lambda: client1.told, "the order is answered", 30)
    lost_order = await venue.enter(ann, "BUY", "101.00")
    await venue.has_volume(10)
    await venue.exchange.verb("users", "revoke", "eve")
    lost, lost_message = await venue.last_event(), await venue.feed_position()
    ahead = {each.comp_id: await numbers_at_logout(each) for each in (client1, copy)}
    await venue.stop()

    # Restore a backup.
    before = Path((await venue.exchange.verb("reset", "--yes"))["to"])
    restored = await venue.exchange.verb("restore", folder / "backup", "--yes")
    assert restored["undone"] == UNDONE
    assert '"Restore a backup" in docs/operate/runbooks.md' in restored["warning"]
    assert [each["subject"] for each in restored["lost"]] == ["revocation"]
    await venue.start(*venue.names)
    assert "`exchange recovery confirm-restore --list`" in RUNBOOKS
    assert "eve" in (await venue.exchange.output("recovery", "confirm-restore", "--list")).split()
    await reopened(venue.exchange)

    await venue.enter(eve, "BUY", "98.00", status=401)
    seller = await venue.enter(bob, "SELL", "99.00")
    assert int(seller["orderId"]) > int(lost_order["orderId"]) + 10**12
    fill = await venue.resumes(ann, kept)
    assert (fill["event"], fill["orderId"]) == ("EXECUTED", resting["orderId"])
    assert lost < fill["sequence"] < 2**53
    for position in (kept + 1, lost, 2**53):
        assert await venue.resumes(ann, position) == 4410
        for path in ("orders?cursor=", "portfolio/history?cursor=", "statement?cursor="):
            reply = await venue.ask(ann, "GET", f"/v1/{path}{position}")
            assert (reply.status, reply.body["code"]) == (410, Code.CURSOR_GONE)
        path = f"/v2/account/activities?page_token={order_uuid(position)}"
        assert (await venue.ask(ann, "GET", path)).status == 410
    assert (await venue.ask(ann, "GET", f"/v1/orders/{lost_order['orderId']}")).status == 404
    page = await venue.ask(ann, "GET", f"/v1/orders?cursor={fill['sequence']}")
    assert [order["orderId"] for order in page.body["orders"]] == [resting["orderId"]]

    (gap,) = await venue.reader.gaps()
    end = (await venue.reader.extent()).end
    batches = [each async for each in venue.reader.batches(Position(number=kept), end)]
    seq, event = batches[0].events[0]
    assert (gap, event[0]) == ((kept, seq), EventKind.EXCHANGE_RESTORED)
    refused = await venue.refuses_reader(lost)
    assert refused.code is Refusal.OTHER_HISTORY
    assert f"of the events after {kept}" in str(refused)

    assert await venue.feed_after(kept_message) == gap.resumed
    assert f"messages {kept_message + 1} to {lost_message}" in await venue.feed_after(lost_message)
    await venue.has_volume(10)

    for name, numbers in ahead.items():
        with pytest.raises(FixClientError, match="was restored and has lost messages"):
            await venue.fix(name, numbers)
        again = await venue.fix(name, reset_numbers=True)
        await wait_for(lambda client=again: client.told, "News arrives", 30)
        assert "was restored" in again.told[0].get(148)
        ahead[name] = await numbers_at_logout(again)
    for has_news, continues in ((True, False), (True, True), (False, True)):
        client2 = await venue.fix("CLIENT2", absent)
        if continues:
            await ask_for_orders(client2)
        absent = await numbers_at_logout(client2)
        assert any("was restored" in (each.get(148) or "") for each in client2.told) is has_news

    # Only the folder of the FIX gateway is restored, while the exchange runs.
    # A backup takes a snapshot. Node 3 must have none, because it later rebuilds its events.
    await venue.exchange.verb("backup", folder / "second", "--node", 1)
    client2 = await venue.fix("CLIENT2", absent)
    await ask_for_orders(client2)
    absent = await numbers_at_logout(client2)
    await venue.exchange.terminate("gateway-fix")
    venue.move_away(folder / "repaired", "gateway-fix")
    await venue.exchange.verb("restore", folder / "second", "--process", "gateway-fix", "--yes")
    await venue.start("gateway-fix")
    with pytest.raises(FixClientError, match="was restored and has lost messages"):
        await venue.fix("CLIENT2", absent)
    client2 = await venue.fix("CLIENT2", reset_numbers=True)
    absent = await numbers_at_logout(client2)
    assert "were restored from a backup" in client2.told[0].get(148)

    name, number = old_session
    new_session = await venue.ouch(name, number)
    assert (new_session.session != name, new_session.sequence_number) == (True, number)
    assert await venue.ouch(name, number + 1) is None

    # Quorum lost permanently: node 3 has missed a trade, and is the survivor.
    await venue.exchange.terminate("gateway-drop-copy")
    await venue.exchange.wait_until_level()
    await venue.exchange.terminate("node-3")
    await venue.enter(bob, "SELL", "102.00")
    lost_order = await venue.enter(ann, "BUY", "102.00")
    await venue.ouch("", 0)
    await venue.has_volume(20)
    lost = await venue.last_event()
    await venue.stop()
    venue.move_away(folder / "destroyed", "node-1", "node-2")
    for path in (*venue.data.glob("node-3/events/*"), *venue.data.glob("node-3/itch/*")):
        path.unlink()  # as on an old exchange; the oldest file then begins with the first gap
    rescued = await venue.exchange.verb("rescue", venue.data / "node-3", "--as", "2", "--yes")
    assert rescued["undone"] == UNDONE
    await venue.start("node-2", "node-3")
    assert [each.kept for each in await venue.reader.gaps()] == [kept, rescued["event_seq"]]
    assert (await venue.refuses_reader(lost)).code is Refusal.OTHER_HISTORY
    gateways = [name for name in others if name.startswith("gateway")]
    shutil.rmtree(venue.data / "gateway-fix")
    (before / "gateway-fix").rename(venue.data / "gateway-fix")  # of the first lost part
    stale = [name for name in gateways if name != "gateway-drop-copy"]
    for name in stale:
        venue.exchange.spawn(name)
    for name in stale:
        assert await venue.exchange.ended(name) != 0
        log = (venue.data / f"log/{name}.log").read_text()
        assert "is lost: the exchange was restored or rescued" in log
        assert "is newer than the data of the nodes" in log
    venue.move_away(folder / "destroyed", *stale)
    await venue.start("marketdata", *gateways)
    await venue.has_volume(10)
    await reopened(venue.exchange)
    order = await venue.enter(ann, "BUY", "97.00")
    assert int(order["orderId"]) > int(lost_order["orderId"]) + 1_000
    assert await venue.resumes(ann, lost) == 4410
    with pytest.raises(FixClientError, match="was restored and has lost messages"):
        await venue.fix("CLIENT2", absent)
    await venue.exchange.terminate("gateway-fix")
    venue.move_away(folder / "empty", "gateway-fix")
    await venue.exchange.verb("restore", folder / "second", "--process", "gateway-fix", "--yes")
    await venue.start("gateway-fix")
    with pytest.raises(FixClientError, match="was restored and has lost messages"):
        await venue.fix("CLIENT2", (1, 99))  # its lost orders must not be requested again
    copy = await venue.fix("RISK1", ahead["RISK1"])  # its gateway has kept its folder
    await numbers_at_logout(copy)
    assert any("was restored" in (each.get(148) or "") for each in copy.told)
    assert (await venue.reader.extent()).first == kept + 1
    await next_day(venue.exchange)
    login = await wait_for(lambda: venue.ouch("", 1), "OUCH1 logs in on the next day", 30, 0.1)
    assert login.session[:7] not in (old_session.session[:7], new_session.session[:7])
    statement = await venue.exchange.verb("accounts", "statement", "ACC1", "--from", "2099-01-01")
    assert {line["reason"] for line in statement["lines"]} == {"opening_balance"}


@pytest.mark.embedded
async def test_clients_are_told_of_a_restore_and_of_a_rescue_after_it(tmp_path):
    changes = WITH_WEB | {"addresses.operations": "[]"}
    exchange = new_embedded_exchange(tmp_path / "x", changes, more=DROP_COPY)
    async with aiohttp.ClientSession() as http:
        venue = Venue(exchange, http)
        try:
            await restore_and_rescue(venue, tmp_path)
        finally:
            await venue.stop()
