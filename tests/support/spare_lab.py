"""A FIX gateway and a drop copy with their spares on an embedded exchange, and clients of both."""

import asyncio
import shutil
from collections import Counter
from contextlib import asynccontextmanager, closing
from random import Random

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.exchange.config.process_table import DROP_COPY, FIX
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.gateway.fix.application.reports import ORDER_REPORTS
from replicated_exchange.gateway.fix.session_layer.store import SessionStore
from replicated_exchange.harness.local import WITH_FIX_SPARES
from replicated_exchange.harness.whole.network import Network
from support.embedded import new_embedded_exchange, started

NODES = ("node-1", "node-2", "node-3")
GATEWAYS = ("gateway-fix", "gateway-fix-spare")
COPIES = ("gateway-drop-copy", "gateway-drop-copy-spare")
RISK_DESK = '[[drop_copy_sessions]]\ncomp_id = "RISK1"\n'


class Member:
    """A client with both addresses. `requests` are the names of all that it has sent."""

    def __init__(self, config, comp_id, kind=FIX, **options):
        first, *spare = (each.addresses[kind.ports[0]] for each in config.processes(kind))
        self.messages, self.requests = [], []
        options = {"heartbeat_s": 1, "spare": next(iter(spare), None)} | options
        self.client = FixClient(first, comp_id, lambda one, _: self.messages.append(one), **options)

    def order(self, side, quantity=10, price="100", *more):
        name = f"{self.client.comp_id}-{len(self.requests)}"
        self.requests.append(name)
        self.client.send("D", [*new_order_single(name, "AAPL", side, quantity, price), *more])
        return name

    def refused_order(self):
        """One that the gateway rejects without asking the nodes."""
        return self.order("1", 10, "100.00001")

    def answers(self, name):
        return [each for each in self.messages if each.get(11) == name]

    @property
    def exec_ids(self):
        """Those of the reports that come from events."""
        return [int(each.get(17)) for each in self.messages if (each.get(17) or "").isdigit()]

    @property
    def news(self):
        return [each.get(148) for each in self.messages if each.msg_type == "B"]


class SpareLab:
    def __init__(self, exchange):
        self.exchange, self.members = exchange, []

    def serving(self, pair=GATEWAYS):
        """The name of the process whose port is open, or None."""
        running = (self.exchange.running.get(name) for name in pair)
        awake = (each for each in running if each and each.runs and not each.host.is_paused)
        return next((each.process.name for each in awake if each.has_started), None)

    def waiting(self, pair=GATEWAYS):
        return next(name for name in pair if name != self.serving(pair))

    def folder(self, name):
        return self.exchange.config.data_dir / name

    async def member(self, comp_id="CLIENT1", kind=FIX, **options):
        member = Member(self.exchange.config, comp_id, kind, **options)
        self.members.append(member)
        await member.client.start()
        return member

    async def until(self, fact, what="the client has its messages"):
        await self.exchange.until(fact, what)

    async def answered(self, member, name):
        await self.until(lambda: member.answers(name))
        return member.answers(name)[0]

    async def lose_machine(self, pair=GATEWAYS):
        """Kill the process that serves, delete its folder, and wait for the other. Returns its
        name."""
        lost = self.serving(pair)
        await self.exchange.kill(lost)
        shutil.rmtree(self.folder(lost))
        await self.until(lambda: self.serving(pair), "the spare serves")
        return lost

    async def replace_machine(self, pair=GATEWAYS):
        await self.exchange.start_only(await self.lose_machine(pair))

    async def report_events(self, *owners):
        """The numbers of all events in the log that are reports about orders of these sessions."""
        config = self.exchange.config
        reader = EventReader(
            "admin-lab", node_addresses(config), owners=owners, tls=client_tls(config)
        )
        batches = reader.batches(None, (await reader.extent()).end)
        return [
            seq async for each in batches for seq, event in each.events if event[0] in ORDER_REPORTS
        ]

    def stored(self, name, comp_id):
        """The count of resets, and for each message its event or else its bytes."""
        with closing(
            SessionStore(self.folder(name) / f"{comp_id}.store", is_read_only=True)
        ) as store:
            messages = store.read_sent(1, store.next_out - 1) if store.next_out > 1 else ()
            return (
                store.resets,
                store.numbering,
                [each.event_seq or each.frame for each in messages],
            )

    async def check_stores(self, comp_id="CLIENT1", pair=GATEWAYS):
        """Both processes come to have the same messages."""
        await self.until(lambda: self.stored(pair[0], comp_id) == self.stored(pair[1], comp_id))

    async def check_member(self, member, *owners):
        """It has each report once and in order, and one first answer to each request."""
        await member.client.wait_logged_on()
        await self.until(lambda: all(map(member.answers, member.requests)), "all are answered")
        expected = await self.report_events(*owners or [member.client.comp_id])
        await self.until(lambda: len(member.exec_ids) >= len(expected), "all reports are there")
        assert member.exec_ids == expected
        firsts = Counter(each.get(11) for each in member.messages if each.get(150) in ("0", "8"))
        assert owners or firsts == Counter(member.requests)


@asynccontextmanager
async def spare_lab(folder, changes=None, *names, more="", **options):
    """Runs the nodes and these processes; without names, both pairs."""
    exchange = new_embedded_exchange(
        folder, WITH_FIX_SPARES | (changes or {}), more=RISK_DESK + more, **options
    )
    async with started(exchange, *NODES, *(names or (*GATEWAYS, *COPIES))):
        lab = SpareLab(exchange)
        try:
            yield lab
        finally:
            for member in lab.members:
                await member.client.stop()


# --- a seeded drill -------------------------------------------------------------------------------


async def _trade(member, chance):
    while True:
        await asyncio.sleep(chance.expovariate(25))
        for _ in range(chance.randint(1, 3) * member.client.is_logged_on):
            if chance.random() < 0.3:
                member.refused_order()
            else:
                member.order(chance.choice("12"), chance.randint(1, 20))


async def _take_over(lab, network, chance):
    """One fault of the process that serves, and its return as the spare."""
    exchange, pair = lab.exchange, chance.choice((GATEWAYS, GATEWAYS, GATEWAYS, COPIES))
    name, how = lab.serving(pair), chance.choice(("kill", "delete", "freeze", "cut", "stop"))
    host, other = exchange.running[name].host, exchange.running[lab.waiting(pair)]
    leader = f"node-{(await exchange.leading_node()).node_id}" * (chance.random() < 0.3)

    def is_cut(*ends):
        return host in ends and any(each and each.name in NODES for each in ends)

    if how in ("kill", "delete", "cut"):
        # The last commands do not arrive, whereas the clients get what the gateway sends.
        cut_s = 3 if how == "cut" else chance.uniform(0, 0.1)
        cutting = asyncio.create_task(network.cut(is_cut, cut_s))
        await asyncio.sleep(0 if how == "cut" else 0.99 * cut_s)
    if leader:
        await exchange.kill(leader)
    if how == "freeze":
        exchange.pause(name)
    elif how == "stop":
        await exchange.terminate(name)
    elif how != "cut":
        await exchange.kill(name)
    await lab.until(lambda: other.has_started, "the spare serves")
    if how == "freeze":
        exchange.resume(name)
    elif how == "cut":
        await cutting
    elif how == "delete":
        shutil.rmtree(lab.folder(name))
    await lab.until(lambda: not exchange.running[name].has_started or not exchange.runs(name))
    for each in filter(None, (leader, name)):
        if not exchange.runs(each):
            exchange.spawn(each)
        await exchange.until_ready(each)
    await exchange.wait_until_whole()


async def drill(folder, seed, takeovers):
    """Two members trade and a risk desk watches, while the gateways fail in every way."""
    chance = Random(seed)
    async with spare_lab(folder) as lab:
        traders = [await lab.member(name) for name in ("CLIENT1", "CLIENT2")]
        desk = await lab.member("RISK1", DROP_COPY)
        network = Network(system.CURRENT.get()._loop, chance, Counter())
        trading = [asyncio.create_task(_trade(each, chance)) for each in traders]
        try:
            with network.rough():
                for _ in range(takeovers):
                    for each in lab.members:
                        await each.client.wait_logged_on()
                    await asyncio.sleep(chance.uniform(0.2, 1.2))
                    await _take_over(lab, network, chance)
        finally:
            for task in trading:
                task.cancel()
        for each in traders:
            await lab.check_member(each)
            await lab.check_stores(each.client.comp_id)
        await lab.check_member(desk, "CLIENT1", "CLIENT2")
        await lab.check_stores("RISK1", COPIES)
        assert {lab.stored(GATEWAYS[0], each.client.comp_id)[0] for each in traders} == {0}
