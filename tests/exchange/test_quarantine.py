"""The runbook "A command stops all nodes", with injected bugs."""

import asyncio
import json
import re
import time
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from pathlib import Path

import pytest
from support import node_bugs
from support.embedded import embedded_exchange, new_embedded_exchange, started
from support.node_bugs import UNLUCKY, in_the_publisher, in_the_rules, is_unlucky
from support.spare_lab import GATEWAYS, NODES, Member, SpareLab, spare_lab
from support.verb_process import verb
from support.web_lab import web_lab

from replicated_exchange import native
from replicated_exchange.clients.fix_client import new_order_single
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.errors import RUNBOOK, EntryFailed
from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.connections.http_client import get_text
from replicated_exchange.exchange.status.failed_nodes import rehearsal_of
from replicated_exchange.harness.local import (
    WITH_OBSERVER,
    WITH_POST_TRADE,
    new_local_exchange,
    wait_for,
)
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.protocols import ouch50
from replicated_exchange.protocols.ouch50_messages import EnterOrder

RECORDS = WITH_POST_TRADE | {"archive.folder": '"archive"', "audit.checkpoint_s": "3600"}
ORDER = "EnterOrder (limit) in AAPL of session CLIENT1"
QUARANTINE = "recovery", "quarantine", "--yes"


@asynccontextmanager
async def trading(folder, changes=None, *more):
    """Nodes and a FIX gateway, and two members who have traded."""
    exchange = new_embedded_exchange(folder, changes)
    async with started(exchange, *NODES, "gateway-fix", *more), AsyncExitStack() as stack:
        lab = SpareLab(exchange)
        for name in ("CLIENT1", "CLIENT2"):
            stack.push_async_callback((await lab.member(name)).client.stop)
        await trade(lab)
        yield lab, exchange, lab.members[0]


async def trade(lab):
    buyer, seller = lab.members
    await lab.answered(seller, seller.order("2", 10, "101"))
    name = buyer.order("1", 10, "101")
    await lab.until(lambda: len(buyer.answers(name)) == 2, "the order has traded")


async def stopped(exchange, names=NODES):
    """Wait until most nodes have failed, and stop the others. Return the failures."""
    nodes = [exchange.all_running()[name] for name in names]
    await exchange.until(lambda: sum(each.ended.done() for each in nodes) > 1, "the nodes stop")
    await asyncio.gather(*(each.stop() for each in nodes))
    errors = [each.error for each in nodes if each.error]
    for each in nodes:
        each.error = None
    assert {type(each) for each in errors} == {EntryFailed}
    return [*map(str, errors)]


async def recover(exchange, *options, names=NODES):
    await stopped(exchange, names)
    (entry,) = (await exchange.verb(*QUARANTINE, *options))["entries"]
    await exchange.start_only(*names)
    await asyncio.sleep(2)  # the gateways connect again
    return entry["effects"]


async def check_members(lab):
    for member in lab.members:
        await lab.check_member(member)
    await trade(lab)


@contextmanager
def elsewhere(exchange, *names):
    """These folders are on other machines."""
    data = exchange.config.data_dir
    moved = [(data / name).rename(data.parent / name) for name in names]
    yield
    for each in moved:
        each.rename(data / each.name)


@pytest.mark.embedded
@pytest.mark.parametrize("bug", [in_the_rules, in_the_publisher])
async def test_members_and_records_continue_after_the_runbook(tmp_path, monkeypatch, bug):
    bug(monkeypatch.setattr)
    nodes = (*NODES, "node-4")
    lab_of = trading(tmp_path, RECORDS | WITH_OBSERVER, "node-4", "posttrade")
    async with lab_of as (lab, exchange, member):
        await exchange.verb("cluster", "snapshot")
        names = [member.order("1", quantity) for quantity in (10, UNLUCKY, 20)]
        lab.members[1].order("1")
        (effect,) = await recover(exchange, names=nodes)
        assert effect.startswith(f"REJECT: {ORDER} (buy 667 at ")
        assert effect.endswith(f", client order ID {names[1]}), and each repetition")
        assert "node_quarantined_commands 1" in await get_text(exchange.node_http[1], "/metrics")
        names.append(member.order("1", UNLUCKY))
        await check_members(lab)
        assert [member.answers(each)[0].get(150) for each in names] == ["0", "8", "0", "8"]
        assert "quarantined" in member.answers(names[1])[0].get(58)
        assert (await exchange.verb("cluster", "hash"))["equal"]
        await exchange.verb("records", "archive", "flush")
        await exchange.verb("records", "archive", "verify")
        assert (await exchange.verb("recovery", "replay", tmp_path / "archive"))["open_orders"] == 3
        warnings = re.findall("WARNING: (.*)", await exchange.output("status"))
        assert [each.partition(".")[0] for each in warnings] == [f"quarantined: a certain {ORDER}"]

        monkeypatch.undo()
        await exchange.verb("recovery", "end-quarantine", "--yes")
        assert (await lab.answered(member, member.order("1", UNLUCKY))).get(150) == "0"
        assert "no command is" in await exchange.refusal("recovery", "end-quarantine", "--yes")


@pytest.mark.embedded
@pytest.mark.parametrize("bug", [in_the_rules, in_the_publisher, node_bugs.in_the_core])
async def test_every_recovery_command_works_on_the_folder(tmp_path, monkeypatch, bug):
    crashes = bug is node_bugs.in_the_core
    if crashes and not native.IS_COMPILED:
        pytest.skip("it needs the compiled core")
    (in_the_rules if crashes else bug)(monkeypatch.setattr)  # these nodes share the test's process
    async with trading(tmp_path / "x") as (_, exchange, member):
        data = exchange.config.data_dir
        await exchange.verb("backup", tmp_path / "backup")
        last = (await exchange.statuses())[await exchange.leader()]
        member.order("1", UNLUCKY)
        failures = await stopped(exchange)
        await exchange.terminate("gateway-fix")
        monkeypatch.undo()
        bug(monkeypatch.setattr)
        for name in NODES:
            if not crashes or (data / "log" / f"{name}.crash").exists():
                exchange.spawn(name)
        failures += await stopped(exchange)
        logs = [each.read_text().splitlines()[-1] for each in data.glob("log/node-?.log")]
        verified = await exchange.command("recovery", "verify", str(data))
        assert verified.returncode == 1
        status = await exchange.command("status")
        for text in (*failures, str(logs), verified.stdout, status.stdout):
            assert f"log entry {last['applied_index'] + 1} cannot be applied" in text
            assert ORDER in text
            assert RUNBOOK in text
        replayed = await exchange.verb("recovery", "replay", data / "node-1")
        assert (
            replayed["event_seq"] == last["event_seq"] or bug is in_the_publisher
        )  # it has no feed
        await exchange.verb("config", "check")
        await exchange.verb("recovery", "set-aside", "node-3", "--yes")
        await exchange.verb("recovery", "rescue", data / "node-1", "--as", 3, "--yes")
        await exchange.verb("reset", "--yes", *["--for-restore"] * (not crashes))
        await exchange.verb("restore", tmp_path / "backup", "--yes")
        await exchange.start_only(*NODES)


@pytest.mark.quick
@pytest.mark.embedded
async def test_a_fix_spare_continues_the_sessions(tmp_path, monkeypatch):
    in_the_rules(monkeypatch.setattr)
    async with spare_lab(tmp_path, None, *GATEWAYS) as lab:
        member, _ = await lab.member(), await lab.member("CLIENT2")
        name, serving = member.order("1", UNLUCKY), lab.serving()
        await asyncio.sleep(0.2)
        await lab.exchange.kill(serving)
        member.order("1", UNLUCKY)  # it arrives as a PossDup
        await recover(lab.exchange)
        await check_members(lab)
        assert "quarantined" in member.answers(name)[0].get(58)


@pytest.mark.embedded
async def test_the_resends_of_ouch_and_rest_clients_are_harmless(tmp_path, monkeypatch):
    in_the_rules(monkeypatch.setattr)
    async with web_lab(tmp_path) as lab, AsyncExitStack() as stack:
        exchange, answers, ann = lab.exchange, [], await lab.add_user("ann")
        ouch = OuchClient(
            exchange.config.addresses.ouch, "OUCH2", lambda _, one: answers.append(one)
        )
        await ouch.start()
        stack.push_async_callback(ouch.stop)
        bad = EnterOrder(1, "B", UNLUCKY, "AAPL", 95_0000, "0", "Y", "P", "N", "N", "a")
        ouch.send(bad, until=1)
        await recover(exchange)
        ouch.send(bad, until=1)
        ouch.send(bad._replace(user_ref_num=2, quantity=10), until=2)
        await exchange.until(lambda: answers[-1][:1] == b"A", "the second order is accepted")
        kinds = [type(ouch50.decode_outbound(each)).__name__ for each in answers]
        assert [each for each in kinds if each != "SystemEvent"] == ["Rejected", "OrderAccepted"]

        order = {"symbol": "AAPL", "side": "BUY", "type": "LIMIT", "price": "95.00"}
        bad = order | {"quantity": UNLUCKY, "clientOrderId": "a"}
        first = asyncio.create_task(lab.ask(ann, "POST", "/v1/orders", bad))
        await recover(exchange)
        await first
        for again in (bad, bad | {"clientOrderId": "b"}):
            assert "QUARANTINED" in str((await lab.ask(ann, "POST", "/v1/orders", again)).body)
        assert (await lab.ask(ann, "POST", "/v1/orders", order | {"quantity": 10})).status == 201


@pytest.mark.embedded
async def test_an_operators_command_is_refused_also_when_it_is_typed_again(tmp_path, monkeypatch):
    async with trading(tmp_path) as (_, exchange, _):
        in_the_rules(monkeypatch.setattr, lambda command: command[1:2] == ("MSFT",))
        first = await exchange.start_command("market", "halt", "MSFT")
        assert await recover(exchange) == ["REJECT: SetTradingState in MSFT, and each repetition"]
        assert (await first.outcome()).returncode
        assert "quarantined" in await exchange.refusal("market", "halt", "MSFT")
        assert "quarantined" in str(await exchange.verb("audit", "list"))
        await exchange.verb("market", "halt", "AAPL")


@pytest.mark.embedded
async def test_a_resting_order_is_canceled_on_request(tmp_path, monkeypatch):
    executed = EventKind.ORDER_EXECUTED
    in_the_publisher(monkeypatch.setattr, lambda event: event[0] == executed and is_unlucky(event))
    async with trading(tmp_path) as (lab, exchange, member):
        await lab.answered(member, name := member.order("1", UNLUCKY))
        lab.members[1].order("2")
        (effect,) = await recover(exchange, "--resting")
        assert re.match(rf"CANCEL: order \d+ \({name}\) of session CLIENT1", effect)
        await check_members(lab)
        assert member.answers(name)[-1].get(150) == "4"


@pytest.mark.embedded
async def test_the_market_opens_without_the_order_that_makes_it_fail(tmp_path, monkeypatch):
    async with trading(tmp_path) as (lab, exchange, member):
        member.client.send("D", new_order_single("gtc", "AAPL", "2", 700, "101", time_in_force="1"))
        await lab.answered(member, "gtc")
        await lab.answered(lab.members[1], lab.members[1].order("1", 700 - UNLUCKY, "101"))
        await exchange.verb("market", "end-day")
        in_the_publisher(monkeypatch.setattr)
        opening = await exchange.start_command("market", "open")
        (effect,) = await recover(exchange)
        assert re.match(r"CANCEL: order \d+ \(gtc\) of session CLIENT1, with 667 open", effect)
        await opening.outcome()
        await trade(lab)


@pytest.mark.embedded
async def test_a_rehearsal_after_a_snapshot_logs_nothing(tmp_path, monkeypatch):
    async with trading(tmp_path) as (_, exchange, _):
        await exchange.verb("cluster", "snapshot")
        await exchange.terminate("node-1")
        monkeypatch.delattr("replicated_exchange.cluster.storage.day_files.logger")
        with rehearsal_of(exchange.config.data_dir / "node-1") as rehearsal:
            assert rehearsal.first_failure() is None


@pytest.mark.embedded
async def test_an_order_that_one_node_has_acknowledged_is_never_rejected(tmp_path, monkeypatch):
    async with trading(tmp_path) as (lab, exchange, member):
        leader = f"node-{await exchange.leader()}"
        others, host = [each for each in NODES if each != leader], exchange.running[leader].host
        in_the_rules(
            monkeypatch.setattr, lambda one: is_unlucky(one) and system.current() is not host
        )
        await lab.answered(member, name := member.order("1", UNLUCKY))
        await stopped(exchange, others)
        with elsewhere(exchange, leader, "gateway-fix"):
            assert f"node {leader[-1]} is at entry" in await exchange.refusal(*QUARANTINE)
        assert "its node is running" in await exchange.refusal(*QUARANTINE)
        await exchange.terminate(leader)
        assert f"{leader} has event" in await exchange.refusal(*QUARANTINE)
        with elsewhere(exchange, leader):
            assert "gateway-fix has event" in await exchange.refusal(*QUARANTINE)
        with elsewhere(exchange, leader, "gateway-fix"):
            await exchange.verb(*QUARANTINE)

        monkeypatch.undo()
        for each in NODES:
            exchange.spawn(each)
        await asyncio.sleep(5)
        status = await exchange.command("status")
        assert (status.returncode, f"start node {leader[-1]}" in status.stdout) == (4, True)
        for each in NODES:
            await exchange.terminate(each)
        assert len((await exchange.verb(*QUARANTINE, "--undo"))["nodes"]) == 2
        assert "no entry fails" in await exchange.output(*QUARANTINE)
        await exchange.start_only(*NODES)
        await asyncio.sleep(2)
        await check_members(lab)
        assert member.answers(name)[0].get(150) == "0"


@pytest.mark.embedded
async def test_machines_are_amended_one_by_one_and_one_may_be_lost(tmp_path, monkeypatch):
    in_the_rules(monkeypatch.setattr)
    async with trading(tmp_path) as (lab, exchange, member):
        member.order("1", UNLUCKY)
        await stopped(exchange)
        for other in NODES[:2]:
            with elsewhere(exchange, other, "node-3"):
                await exchange.verb(*QUARANTINE)
                await exchange.verb(*QUARANTINE, "--force")
        await exchange.start_only(*NODES[:2])
        await asyncio.sleep(2)
        await check_members(lab)
        await exchange.verb("recovery", "set-aside", "node-3", "--yes")
        await exchange.start_only("node-3")
        assert (await exchange.verb("cluster", "hash"))["equal"]


@pytest.mark.embedded
async def test_the_messages_of_a_relay_wait_until_the_quarantine_ends(tmp_path, monkeypatch):
    async with embedded_exchange(tmp_path, partitions=2) as exchange:
        in_the_rules(
            monkeypatch.setattr,
            lambda command: command[0] == Kind.TAKE_MESSAGES and "UNLUCKY" in str(command),
        )
        adding = await exchange.start_command("accounts", "add", "UNLUCKY", "--firm", "FIRM1")
        names = [f"partition-1/{each}" for each in NODES]
        (effect,) = await recover(exchange, "--partition", 1, names=names)
        assert effect.startswith("REJECT: TakeMessages")
        await adding.outcome()
        await exchange.command("accounts", "add", "OTHER", "--firm", "FIRM1")
        assert "end-quarantine --partition 1" in await exchange.output("status")
        monkeypatch.undo()
        await exchange.verb("recovery", "end-quarantine", "--partition", 1, "--yes")
        state = exchange.service(names[0]).service.state
        await exchange.until(lambda: {"UNLUCKY", "OTHER"} <= set(state.accounts), "both arrive")


def commands_of_the_runbook():
    page = (Path(__file__).parents[2] / "docs/operate/runbooks-outages.md").read_text()
    case = page.split("\n## A command stops all nodes\n")[1].partition("\n## ")[0]
    return [line.split() for line in re.findall(r"(?m)^    \$ exchange (.*)", case)]


@pytest.mark.processes
@pytest.mark.parametrize("bug", ["in_the_rules", "in_the_core"][: 1 + native.IS_COMPILED])
async def test_the_runbook_restores_trading_with_all_trades(tmp_path, monkeypatch, bug):
    (tmp_path / "sitecustomize.py").write_text(
        "import runpy, sys\n"
        "if {'node', 'recovery'} & {word.partition('-')[0] for word in sys.orig_argv}:\n"
        f"    runpy.run_path({node_bugs.__file__!r})[{bug!r}](setattr)\n"
    )
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=":")
    local = new_local_exchange(tmp_path / "x", WITH_POST_TRADE)

    async def typed(*words):
        return await verb(*words, "--config", str(local.config.source))

    async def trade_up_to(count):
        for _ in range(count - len(fills(buyer))):
            seller.order("2"), buyer.order("1")
        await wait_for(lambda: len(fills(buyer)) == len(fills(seller)) == count, "all trade", 60)

    def fills(member):
        return [each for each in member.messages if each.get(150) == "F"]

    async with AsyncExitStack() as stack:
        stack.push_async_callback(local.stop)
        stack.push_async_callback(typed, "down")
        await local.start()
        buyer, seller = (Member(local.config, f"CLIENT{n}", heartbeat_s=30) for n in (1, 2))
        for member in (buyer, seller):
            await member.client.start()
            stack.push_async_callback(member.client.stop)
        await trade_up_to(50)
        name = buyer.order("1", UNLUCKY)
        await wait_for(lambda: len(local.exited) > 1, "the nodes stop", 60)
        again = await typed("run", "node", "--id", local.exited[0]["process"][-1])
        assert (again.returncode, ORDER in again.stderr.splitlines()[-1]) == (70, True)

        begun_s = time.monotonic()
        assert RUNBOOK in (await typed("status")).stdout
        for words in commands_of_the_runbook():
            done = await typed(*words, *["--yes"] * ("quarantine" in words))
            assert done.returncode == 0, done
        for member in (buyer, seller):
            await member.client.wait_logged_on()
        await trade_up_to(51)
        print(f"the runbook has taken {time.monotonic() - begun_s:.1f} s")
        assert [each.get(150) for each in buyer.answers(name)] == ["8"]
        assert len(set(buyer.exec_ids)) == len(buyer.exec_ids)

        async def has_all_trades():
            done = await typed("report", "trades", "--json")
            return not done.returncode and len(json.loads(done.stdout)["trades"]) == 51

        await wait_for(has_all_trades, "the store has all trades", 60)
