"""`exchange cluster elections` after each kind of fault, in virtual time."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

import pytest
from support.drop_copy_reader import order
from support.embedded import embedded_exchange, new_embedded_exchange, started

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.identity import Introductions
from replicated_exchange.cluster.monitoring import elections
from replicated_exchange.cluster.monitoring.election_record import ElectionRecord
from replicated_exchange.cluster.monitoring.elections import ELECTIONS_KEPT, Entry, merged
from replicated_exchange.cluster.node import node
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.file import with_learned
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.status.elections import recent_elections

pytestmark = pytest.mark.embedded
NODES = "node-1", "node-2", "node-3"
TIMEOUT_MS = 400
HEARTBEAT_MS = 100
SPREAD_S = 1.0
"""Virtual time in which every node gets and writes the record."""


def nodes_only(folder, **options):
    return started(new_embedded_exchange(folder, **options), *NODES)


async def listed(exchange):
    await exchange.leading_node()
    await asyncio.sleep(SPREAD_S)
    return await recent_elections(exchange.config)


async def successor_of(exchange, old):
    def find():
        nodes = (exchange.service(each).service for each in others(old) if exchange.runs(each))
        return next((each.core for each in nodes if each.core.is_ready), None)

    await exchange.until(find, "another node leads")
    return find()


def others(node_id):
    return [each for each in NODES if each != f"node-{node_id}"]


def stop_bytes(exchange, senders, receivers):
    def delay_s(sender, receiver):
        is_cut = sender is not None and sender.name in senders and receiver.name in receivers
        return 1e6 if is_cut else 0.0

    exchange.loop.delay_delivery(delay_s)


@asynccontextmanager
async def orders_in_vain(exchange, fault, count):
    """Send orders right after a fault. The block ends when all are answered."""
    reports, address = [], exchange.config.fix_address("CLIENT1")
    client = FixClient(address, "CLIENT1", lambda message, _: reports.append(message))
    await client.start()
    fault()
    for number in range(count):
        client.send("D", order(f"order-{number}", 1))
    await asyncio.sleep(0.005)
    yield
    await exchange.until(
        lambda: sum(each.msg_type == "8" for each in reports) == count, "all are answered"
    )
    await client.stop()


async def test_the_first_start_has_no_old_leader_and_no_pause(tmp_path):
    async with nodes_only(tmp_path) as exchange:
        (first,) = await listed(exchange)
        leader = await exchange.leading_node()
        assert (first.old_leader, first.new_leader) == (None, leader.node_id)
        assert (first.term, first.cause, first.pause_ms) == (leader.core.term, "first start", None)
        assert (first.resent_commands, first.votes) == (0, (1, 2, 3))


@pytest.mark.parametrize(
    ("fault", "count", "cause", "least_ms"),
    [
        ("kill", 7, "the connection to node {} was closed", 0),
        ("freeze", 3, "node {} was silent for ", TIMEOUT_MS),
        ("cut", 5, "node {} was silent for ", TIMEOUT_MS),
        ("handover", 2, "node {} handed over", 0),
    ],
)
async def test_a_fault_is_listed_with_its_cause_pause_and_resent_commands(
    tmp_path, fault, count, cause, least_ms
):
    async with embedded_exchange(tmp_path) as exchange:
        leader = await exchange.leading_node()
        old, name = leader.node_id, f"node-{leader.node_id}"
        begin = {
            "kill": lambda: exchange.pause(name),
            "freeze": lambda: exchange.pause(name),
            "cut": lambda: stop_bytes(exchange, [name], others(old)),
            "handover": lambda: stop_bytes(exchange, ["gateway-fix"], [name]),
        }
        async with orders_in_vain(exchange, begin[fault], count):
            fault_ns = system.time_ns()
            if fault == "kill":
                await exchange.kill(name)
            elif fault == "handover":
                await Nodes(exchange.config).call(admin.transfer, None)
            winner = await successor_of(exchange, old)
            seen_ms = (system.time_ns() - fault_ns) / 1e6
        _, found = await recent_elections(exchange.config)
        assert (found.old_leader, found.new_leader) == (old, winner.node_id)
        assert (found.term, found.resent_commands) == (winner.term, count)
        assert found.cause.startswith(cause.format(old))
        assert 0 <= (found.time_ns - fault_ns) / 1e6 <= seen_ms
        since_fault_ms = (found.time_ns - fault_ns) / 1e6
        assert max(least_ms, since_fault_ms - 2) <= found.pause_ms
        assert found.pause_ms <= since_fault_ms + HEARTBEAT_MS + 10
        voters = {1, 2, 3} if fault == "handover" else {1, 2, 3} - {old}
        assert set(found.votes) == voters

        exchange.loop.delay_delivery(None)
        if fault == "freeze":
            exchange.resume(name)
        assert (await listed(exchange))[1:] == [found], "the old leader's return changes nothing"


async def test_a_leader_that_is_heard_but_hears_nobody_has_paused_since_then(tmp_path):
    async with nodes_only(tmp_path) as exchange:
        old = (await exchange.leading_node()).node_id
        cut_ns = system.time_ns()
        stop_bytes(exchange, others(old), [f"node-{old}"])
        await successor_of(exchange, old)
        exchange.loop.delay_delivery(None)
        found = (await listed(exchange))[-1]
        assert (found.old_leader, found.cause) == (old, f"node {old} lost its majority")
        assert found.pause_ms > 2 * TIMEOUT_MS
        assert found.pause_ms == pytest.approx((found.time_ns - cut_ns) / 1e6, abs=2 * HEARTBEAT_MS)


@pytest.mark.parametrize("survivor", ["leader", "follower"])
@pytest.mark.parametrize("returning", [1, 2])
async def test_the_node_that_has_survived_knows_the_pause(tmp_path, survivor, returning):
    async with nodes_only(tmp_path) as exchange:
        old = (await exchange.leading_node()).node_id
        lost = others(old) if survivor == "leader" else [f"node-{old}", others(old)[0]]
        await asyncio.sleep(SPREAD_S)
        killed_ns = system.time_ns()
        await asyncio.gather(*map(exchange.kill, lost))
        await asyncio.sleep(10)
        await exchange.start_only(*lost[:returning])
        found = (await listed(exchange))[-1]
        cause = "node {} lost its majority" if survivor == "leader" else "the connection to node {}"
        assert found.old_leader == old
        assert found.cause.startswith(cause.format(old))
        assert found.pause_ms == pytest.approx((found.time_ns - killed_ns) / 1e6, abs=250)


@pytest.mark.parametrize("end", ["kill", "terminate"])
async def test_the_record_outlasts_all_nodes_and_each_node_has_all_of_it(tmp_path, end):
    async with nodes_only(tmp_path) as exchange:
        await exchange.verb("cluster", "transfer-leader")
        before = await listed(exchange)
        await asyncio.gather(*map(getattr(exchange, end), NODES))
        assert "exchange up" in await exchange.refusal("cluster", "elections", code=3)
        for name in NODES:
            await exchange.restart(name)
            await exchange.until(lambda name=name: exchange.service(name).has_started, "it listens")
            assert await recent_elections(exchange.config) == before
            await exchange.kill(name)
        await exchange.start_only(*NODES)
        *earlier, last = await listed(exchange)
        assert earlier == before
        assert (last.old_leader, last.pause_ms) == (before[-1].new_leader, None)
        assert last.cause == "the nodes were restarted"


@pytest.mark.parametrize("damage", [b"", b"\xff" * 40, None], ids=["empty", "garbage", "one bit"])
async def test_a_damaged_file_is_replaced_by_the_record_of_the_others(tmp_path, damage):
    async with nodes_only(tmp_path) as exchange:
        before = await listed(exchange)
        name, *rest = [*others(before[0].new_leader), f"node-{before[0].new_leader}"]
        await exchange.kill(name)
        path = exchange.config.data_dir / name / "elections"
        path.write_bytes(
            path.read_bytes().replace(b"first", b"girst") if damage is None else damage
        )
        await exchange.start_only(name)
        await asyncio.sleep(SPREAD_S)
        await asyncio.gather(*map(exchange.kill, rest))
        assert await recent_elections(exchange.config) == before
        assert b"first start" in path.read_bytes()
        assert "elections is damaged" in exchange.log_tails(99)


async def test_the_command_prints_a_table_and_json_while_a_node_is_down(tmp_path):
    async with nodes_only(tmp_path, tls=True) as exchange:
        old = (await listed(exchange))[0].new_leader
        await exchange.kill(f"node-{old}")
        found = (await listed(exchange))[-1]
        outcome = await exchange.command("cluster", "elections")
        assert (outcome.returncode, f"node {old} does not answer" in outcome.stderr) == (0, True)
        _, heading, _, first, second = outcome.stdout.splitlines()
        assert (
            " ".join(heading.split()) == "time term old leader new leader votes pause resent cause"
        )
        assert first.split()[-4:] == ["-", "0", "first", "start"]
        assert second.split()[2:5] == [str(found.term), str(old), str(found.new_leader)]
        row = (await exchange.verb("cluster", "elections"))["elections"][-1]
        assert row.pop("time").startswith("2027-03-01T15:00:")
        assert row == {
            "time_ns": found.time_ns,
            "term": found.term,
            "old_leader_id": old,
            "new_leader_id": found.new_leader,
            "cause": f"the connection to node {old} was closed",
            "pause_ms": found.pause_ms,
            "resent_count": 0,
            "voter_ids": sorted({1, 2, 3} - {old}),
        }


async def test_each_partition_has_its_own_elections(tmp_path):
    async with embedded_exchange(tmp_path, partitions=2) as exchange:
        await exchange.verb("cluster", "transfer-leader", "--partition", 1)
        rows = (await exchange.verb("cluster", "elections"))["elections"]
        assert [(each["partition"], each["cause"][-5:]) for each in rows] == [
            *((0, "start"), (1, "start"), (1, " over")),
        ]
        assert await exchange.verb("cluster", "elections", "--partition", 1) == {
            "elections": rows[1:]
        }


async def test_the_voters_note_the_election_of_a_node_of_an_earlier_release(tmp_path, monkeypatch):
    """Node 2 stands in for it. It must get none of the new messages."""
    introduction, received, changed = (
        Introductions.introduction,
        ElectionRecord.received,
        ElectionRecord.role_changed,
    )
    read, receivers = node._READS["elections"], set()

    def introduced(self, peer_id):
        is_old = system.current().name == "node-2"
        return introduction(self, peer_id)._replace(records_elections=not is_old)

    def answer(asked):
        if asked.node_id == 2:
            raise ValueError("unknown node query 'elections' with 0 values")
        return read(asked)

    def receive(self, message):
        receivers.add(self._node_id)
        received(self, message)

    monkeypatch.setattr(Introductions, "introduction", introduced)
    monkeypatch.setattr(ElectionRecord, "received", receive)
    monkeypatch.setattr(
        ElectionRecord, "role_changed", lambda self, **k: self._node_id == 2 or changed(self, **k)
    )
    monkeypatch.setitem(node._READS, "elections", answer)
    async with nodes_only(tmp_path) as exchange:
        for target in (3, 1, 2):
            if (await exchange.leading_node()).node_id != target:
                await exchange.verb("cluster", "transfer-leader", "--to", target)
            await asyncio.sleep(SPREAD_S)
        outcome = await exchange.command("cluster", "elections", as_json=True)
        row = outcome.json()["elections"][-1]
        assert (row["old_leader_id"], row["new_leader_id"]) == (1, 2)
        assert row["term"] == await exchange.term()
        assert row["cause"] in ("node 1 handed over", "node 1 stepped down")
        assert (row["pause_ms"], row["resent_count"], row["voter_ids"]) == (None, None, [])
        assert "node 2 runs a release without this record" in outcome.stderr
        assert receivers == {1, 3}
        await asyncio.gather(*map(exchange.kill, others(2)))
        assert "upgrade it" in await exchange.refusal("cluster", "elections", code=3)


async def test_a_change_of_the_voters_is_a_cause(tmp_path):
    async with nodes_only(tmp_path) as exchange:
        old = (await listed(exchange))[0].new_leader
        replaced = others(old)[0]
        await exchange.verb("cluster", "nodes", "replace", replaced[-1], "127.0.0.1", "--wait", 0)
        exchange.config = with_learned(exchange.config)
        exchange.spawn("node-4")
        assert await exchange.ended(replaced) == 0
        found = (await listed(exchange))[-1]
        assert (found.old_leader, found.cause) == (old, "the voters have changed")
        assert found.pause_ms < TIMEOUT_MS


def entry(term, **values):
    usual = {"time_ns": 5, "old_leader": 1, "new_leader": 2, "cause": "", "epoch": 0}
    return Entry(term=term, **usual | values)


def test_the_record_keeps_the_latest_revision_of_the_most_recent_terms():
    noted, early, revised = entry(500), entry(500, time_ns=4), entry(500, time_ns=9, revision=2)
    assert merged([early, noted]) == merged([noted, early]) == [early]
    assert merged([revised, early, entry(500, revision=1)]) == [revised]
    of_next_epoch = entry(3, epoch=1)
    kept = merged([of_next_epoch, *map(entry, range(300))])
    assert (len(kept), kept[0].term, kept[-1]) == (ELECTIONS_KEPT, 201, of_next_epoch)


@pytest.mark.parametrize(
    "packed", [None, "text", b"", b"\x82\xa7entries\x90\xa7version\x02", b"\x81\xa7entries\x91\x80"]
)
def test_a_malformed_or_newer_record_is_not_read(packed):
    assert elections.entries_in(b"\x82\xa7entries\x90\xa7version\x01") == []
    assert elections.entries_in(packed) is None
