"""A session that lacks its grant waits alone, and trades once it is granted."""

from __future__ import annotations

import asyncio

import pytest
from support.drop_copy_reader import READER, Reader
from support.embedded import embedded_exchange, new_embedded_exchange, started
from support.new_members import NEW, reports_of_a_trade
from support.ouch_trader import OuchTrader, trade
from support.spare_lab import COPIES, GATEWAYS, NODES, Member, spare_lab

from replicated_exchange.clients.fix_client import FixClientError, new_order_single
from replicated_exchange.cluster import client
from replicated_exchange.cluster.client_port import port
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.process_table import DROP_COPY, FIX, OUCH, WEB
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.connections.http_client import _get, get_json
from replicated_exchange.gateway import reload
from replicated_exchange.gateway.fix.session_layer.store import StoreError
from replicated_exchange.gateway.fix.waiting_positions import WaitingPositions
from replicated_exchange.protocols.ouch50_messages import EnterOrder

pytestmark = pytest.mark.embedded

READS_ALL = '\n[[drop_copy_sessions]]\ncomp_id = "RISK1"\nsessions = ["*"]\n'
READS_NEW = '\n[[drop_copy_sessions]]\ncomp_id = "RISK2"\nsessions = ["MEMBER77"]\n'


def edit(exchange, more=NEW):
    """The processes that start afterwards read it."""
    source = exchange.config.source
    source.write_text(source.read_text() + more)
    exchange.config = exchange.config.reloaded()


async def crash(exchange, *names):
    for name in names:
        await exchange.kill(name)
    await exchange.start_only(*names)


def log_of(exchange, name):
    return (exchange.config.data_dir / "log" / f"{name}.log").read_text()


async def served(exchange, kind):
    rows = await get_json(exchange.config.process(kind).http, "/sessions")
    return {row.get("comp_id") or row["username"]: row for row in rows}


@pytest.mark.parametrize("has_query", [True, False], ids=["", "nodes of release 0.5"])
async def test_an_edit_that_is_not_applied_locks_nobody_out(tmp_path, monkeypatch, has_query):
    if not has_query:
        monkeypatch.setattr(port, "UNGRANTED_QUERY", "unknown to the nodes")
    async with embedded_exchange(tmp_path, tls=True, more=READS_ALL, with_pages=True) as exchange:
        edit(exchange, NEW + READS_NEW)
        names = "gateway-fix", "gateway-ouch-1", "gateway-drop-copy"
        await crash(exchange, *names, "gateway-web-1")
        reader = Reader(exchange)
        await reader.client.start()
        await trade(exchange, "OUCH1", "CLIENT2", 1)
        await exchange.until(lambda: len(reader.told("CLIENT2")) == 2, "the desk has the copies")
        for name, lacking in zip(names, ("MEMBER77", "OUCH77", "MEMBER77, OUCH77"), strict=True):
            log = log_of(exchange, name)
            assert f"has no grant for {lacking}, and serves only its other sessions: run " in log
            assert "`exchange config apply`" in log
            assert "waits for a leader" not in log
        assert "RISK2" not in await served(exchange, DROP_COPY)
        with pytest.raises((FixClientError, TimeoutError)):
            await Member(exchange.config, "MEMBER77", reconnect=False).client.start(3)

        await exchange.verb("config", "apply")
        await exchange.verb("market", "open", "NEWCO")
        assert len(await reports_of_a_trade(exchange)) == 4
        await exchange.until(lambda: len(reader.told("MEMBER77")) == 4, "the desk has the copies")
        await trade(exchange, "OUCH77", "CLIENT3", 1)
        assert "RISK2" in await served(exchange, DROP_COPY)
        await reader.client.stop()


async def test_a_grant_from_another_machine_needs_no_reload(tmp_path):
    async with embedded_exchange(tmp_path, tls=True) as exchange:
        edit(exchange, NEW + '[[fix_sessions]]\ncomp_id = "LATER"\naccount = "ACC1"\n')
        await crash(exchange, "gateway-fix")
        before = [*await served(exchange, FIX)]
        options = [f"--session={name}" for name in (*before, "MEMBER77")]
        await exchange.verb("cluster", "access", "grant", "fix-1", "--role=gateway", *options)
        await exchange.until(
            lambda: "added ['MEMBER77']" in log_of(exchange, "gateway-fix"), "it is taken"
        )
        assert [*await served(exchange, FIX)] == [*before, "MEMBER77"]


async def test_a_session_that_loses_its_grant_waits_alone_and_misses_no_report(tmp_path):
    async with embedded_exchange(tmp_path, tls=True) as exchange:
        await exchange.verb("sessions", "add", "BANZAI")
        buyer, seller = (Member(exchange.config, name) for name in ("CLIENT1", "BANZAI"))
        for member in (buyer, seller):
            await member.client.start()
        bid = buyer.order("1")
        await exchange.until(lambda: buyer.answers(bid), "the bid rests")
        await exchange.verb("access", "grant", "fix-1", "--role=gateway", "--session=BANZAI")
        await exchange.until(lambda: not seller.client.is_logged_on, "the gateway is cut off")
        await seller.client.wait_logged_on()
        offer = seller.order("2")
        await exchange.until(lambda: len(seller.answers(offer)) == 2, "they have traded")
        assert not buyer.client.is_logged_on
        await exchange.terminate("gateway-fix")
        await exchange.start_only("gateway-fix")

        await exchange.verb("config", "apply")
        await exchange.until(lambda: len(buyer.answers(bid)) > 1, "the buyer has its fill")
        assert [each.get(150) for each in buyer.answers(bid)] == ["0", "F"]
        for member in (buyer, seller):
            await member.client.stop()


async def test_a_gateway_that_is_cut_off_does_not_flood_the_nodes(tmp_path, monkeypatch):
    attempts, link = [], client.NodeLink

    def counted_link(*arguments):
        attempts.append(link(*arguments))
        return attempts[-1]

    async with embedded_exchange(tmp_path, tls=True) as exchange:
        monkeypatch.setattr(client, "NodeLink", counted_link)
        await withdraw(exchange, FIX, "CLIENT1")
        assert 3 < len(attempts) < 100
        await trade(exchange, "OUCH1", "CLIENT2", 1)


async def test_a_gateway_that_is_cut_off_finds_a_new_leader_and_its_grant(tmp_path):
    """Its pauses have grown when the leader dies."""
    async with embedded_exchange(tmp_path, tls=True) as exchange:
        await exchange.verb("access", "grant", "fix-1", "--role=gateway", "--session=CLIENT2")
        await asyncio.sleep(0.5)
        assert "listens on" not in log_of(exchange, "gateway-fix").partition("listens on")[2]
        await exchange.kill(f"node-{await exchange.leader()}")
        await exchange.until(
            lambda: log_of(exchange, "gateway-fix").count("listens on") == 2, "it serves the others"
        )
        await trade(exchange, "OUCH1", "CLIENT2", 1)
        await exchange.verb("config", "apply")
        member = Member(exchange.config, "CLIENT1")
        await member.client.start()
        bid = member.order("1")
        await exchange.until(lambda: member.answers(bid), "the bid is answered")
        assert member.answers(bid)[0].get(150) == "0"
        await member.client.stop()


async def withdraw(exchange, kind, session):
    """Take one session out of a gateway's grant, and wait until it serves the others again."""
    process = exchange.config.process(kind)
    role = (await exchange.verb("cluster", "access", "list"))[process.client_id]
    granted = [name for name in role["sessions"] if name not in (session, "*")]
    options = (f"--session={name}" for name in granted or ["CLIENT2"])
    await exchange.verb("access", "grant", process.client_id, "--role", role["role"], *options)
    await exchange.until(
        lambda: log_of(exchange, process.name).count("listens on") == 2, "it serves the others"
    )
    return process.name


async def grant_while_down(exchange, name, how):
    """The gateway restarts once without the grant, and is down when the grant returns."""
    await asyncio.sleep(1)  # its cursor passes the events
    await getattr(exchange, how)(name)
    await exchange.start_only(name)
    await asyncio.sleep(1)
    await getattr(exchange, how)(name)
    await exchange.verb("config", "apply")
    await exchange.start_only(name)


@pytest.mark.parametrize("how", ["terminate", "kill"])
@pytest.mark.parametrize(("partitions", "symbol"), [(1, "AAPL"), (2, "AAPL"), (2, "NVDA")])
@pytest.mark.parametrize("kind", [FIX, DROP_COPY], ids=lambda kind: kind.name)
async def test_a_grant_that_returns_while_the_gateway_is_down_brings_each_report_once(
    tmp_path, monkeypatch, kind, partitions, symbol, how
):
    monkeypatch.setattr(reload, "_MAX_PAST_EVENTS", 0)  # a start takes a past of any length
    options = {"tls": True, "more": READER, "partitions": partitions}
    async with embedded_exchange(tmp_path, **options) as exchange:
        buyer, seller = (Member(exchange.config, name) for name in ("CLIENT1", "CLIENT2"))
        desk = Member(exchange.config, "RISK1", DROP_COPY)
        members = buyer, seller, desk
        for member in members:
            await member.client.start()

        def states(member):
            return [each.get(150) for each in member.answers("bid")]

        async def sell(name):
            await seller.client.wait_logged_on()
            seller.client.send("D", new_order_single(name, symbol, "2", 1, "100"))
            await exchange.until(lambda: len(desk.answers(name)) == 2, "they have traded")

        buyer.client.send("D", new_order_single("bid", symbol, "1", 10, "100"))
        await exchange.until(lambda: states(buyer) and states(desk), "the bid rests")
        name = await withdraw(exchange, kind, "CLIENT1")
        await sell("first")
        await grant_while_down(exchange, name, how)
        await exchange.until(lambda: len(states(buyer)) > 1 < len(states(desk)), "both have it")
        assert not (exchange.config.data_dir / name / "waiting").exists()

        await crash(exchange, name)
        await sell("second")
        await exchange.until(lambda: len(states(buyer)) > 2 < len(states(desk)), "both have it")
        assert states(buyer) == states(desk) == ["0", "F", "F"]
        assert len(desk.exec_ids) == len(set(desk.exec_ids)) == 7
        for member in members:
            await member.client.stop()


@pytest.mark.parametrize("how", ["terminate", "kill"])
async def test_an_ouch_user_gets_the_fill_of_its_waiting_time(tmp_path, how):
    async with embedded_exchange(tmp_path, tls=True) as exchange:
        seller = OuchTrader(exchange.config.addresses.ouch, "OUCH1", "S")
        buyer = Member(exchange.config, "CLIENT1")
        for member in (seller, buyer):
            await member.client.start()
        seller.client.send(EnterOrder(1, "S", 10, "AAPL", 100_0000, "0", "Y", "P", "N", "N", "a"))
        await exchange.until(lambda: seller.accepted[1], "the offer rests")
        await seller.client.stop()  # it would give up at the first refused login
        name = await withdraw(exchange, OUCH, "OUCH1")
        bid = buyer.order("1")
        await exchange.until(lambda: len(buyer.answers(bid)) == 2, "they have traded")
        await grant_while_down(exchange, name, how)
        again = OuchTrader(exchange.config.addresses.ouch, "OUCH1", "S")
        await again.client.start()
        await exchange.until(lambda: len(again.messages) > len(seller.messages), "it has its fill")
        *earlier, fill = again.messages
        assert (earlier, fill[:1]) == (seller.messages, b"E")
        for member in (again, buyer):
            await member.client.stop()


def test_a_damaged_file_of_waiting_sessions_is_refused_with_a_remedy(tmp_path):
    (tmp_path / "waiting").write_bytes(b'FIXWAIT 1 0\n[["CLIENT1", "CLIENT1", 0, 7]]')
    with pytest.raises(StoreError, match=r"damaged.*exchange recovery set-aside"):
        WaitingPositions(tmp_path)


async def test_a_reload_takes_a_new_password_beside_a_session_that_waits(tmp_path):
    async with embedded_exchange(tmp_path, tls=True) as exchange:
        source, client = exchange.config.source, 'comp_id = "CLIENT2"'
        source.write_text(source.read_text().replace(client, f'password = "new"\n{client}') + NEW)
        done = (await exchange.verb("sessions", "--reload"))["gateways"]["gateway-fix"]
        assert (done["added"], done["changed"]) == ([], ["CLIENT2"])
        assert "has no grant for MEMBER77" in log_of(exchange, "gateway-fix")


async def test_spares_take_over_beside_a_session_that_waits(tmp_path):
    async with spare_lab(tmp_path, tls=True) as lab:
        member, desk = await lab.member(), await lab.member("RISK1", DROP_COPY)
        edit(lab.exchange)
        for pair in (GATEWAYS, COPIES, GATEWAYS):  # the last has an empty folder and the new file
            await lab.replace_machine(pair)
            await member.client.wait_logged_on()
            await lab.answered(member, member.order("1"))
        await lab.check_member(desk, "CLIENT1")
        await lab.exchange.verb("config", "apply")
        new = await lab.member("MEMBER77")
        await lab.lose_machine()
        await new.client.wait_logged_on()
        new.order("1")
        await lab.check_member(new)


async def test_a_gateway_learns_only_of_its_own_grant(tmp_path):
    async with embedded_exchange(tmp_path, tls=True) as exchange:
        nodes, tls = node_addresses(exchange.config), client_tls(exchange.config, "gateway-fix")
        found = await admin.ask_leader(nodes, "ungranted", "CLIENT1", "OUCH1", "NONE", tls=tls)
        assert [*found] == ["OUCH1", "NONE"]
        with pytest.raises(admin.Unreachable, match="names sessions"):
            await admin.ask_leader(nodes, "ungranted", 7, tls=tls)


async def health(process, query="?serving"):
    answer = await _get(process.http, f"/healthz{query}", 1.0, False)
    return answer.status, answer.text


@pytest.mark.parametrize("kind", [FIX, OUCH, WEB], ids=lambda kind: kind.name)
async def test_a_gateway_is_healthy_only_while_it_accepts_clients(tmp_path, kind):
    exchange = new_embedded_exchange(tmp_path, tls=True, with_pages=True)
    process = exchange.config.process(kind)
    async with started(exchange, *NODES):
        role = (await exchange.verb("cluster", "access", "list"))[process.client_id]
        await exchange.verb("cluster", "access", "revoke", process.client_id)
        await exchange.restart(process.name)
        await exchange.until(lambda: "has no role" in log_of(exchange, process.name), "it says so")
        assert "waits for a leader" not in log_of(exchange, process.name)
        assert (await health(process))[0] == 503
        assert await health(process, "") == (200, "ok\n"), "Kubernetes must not restart it"

        sessions = (f"--session={name}" for name in role["sessions"])
        await exchange.verb("access", "grant", process.client_id, "--role", role["role"], *sessions)
        await exchange.until_ready(process.name)
        assert await health(process) == (200, "ok\n")
        for node in NODES[:2]:
            await exchange.kill(node)
        await exchange.until(
            lambda: log_of(exchange, process.name).rstrip().endswith("searching"), "none leads"
        )
        assert await health(process) == (200, "ok\n")


async def test_a_waiting_spare_is_healthy(tmp_path):
    async with spare_lab(tmp_path, None, *GATEWAYS) as lab:
        assert [(await health(one))[0] for one in lab.exchange.config.processes(FIX)] == [200, 200]
