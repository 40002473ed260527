"""EventReader and the nodes' end of it, over real sockets."""

from __future__ import annotations

import asyncio
import random
from contextlib import aclosing

import pytest
from client_port_lab import Client, Lab
from local_cluster import until
from port_lab import port_lab
from support.odd_nodes import ODD_ANSWERS, odd_node
from support.seeds import seeds
from tls_lab import Certificates

from replicated_exchange import native
from replicated_exchange.cluster import reader as reader_module
from replicated_exchange.cluster.client_port.readers import PIECE_EVENTS, PIECE_RECORDS
from replicated_exchange.cluster.client_port.slots import SAME_READER_MAX
from replicated_exchange.cluster.codec import FrameKind, Refusal
from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.members.access import Grant, Role
from replicated_exchange.cluster.reader import Extent, Position
from replicated_exchange.cluster.server.tls import client_context
from replicated_exchange.cluster.storage.event_store import EventStoreError
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import Category, kinds_of

ACCEPTED = (int(EventKind.ORDER_ACCEPTED), "A", "order")
EXECUTED = (int(EventKind.ORDER_EXECUTED), "B", b"bytes", (1, (2,)))
ADDED = (int(EventKind.BOOK_ADDED), "", 1)
LISTED = (int(EventKind.ORDER_LISTED), "A", 2)
SECRET = (int(EventKind.USERS_REPORTED), "web=users", "hash")
OF_NO_CATEGORY = (max(EventKind) + 1, "A", "hash")
ALL = (ACCEPTED, EXECUTED, ADDED, LISTED, SECRET, OF_NO_CATEGORY)


async def read(reader, after=None, until=None):
    """All batches up to `until`, by default the present end."""
    until = until or (await reader.extent()).end
    return [batch async for batch in reader.batches(after, until)]


def events_of(batches):
    return [numbered for batch in batches for numbered in batch.events]


async def refusal_of(work):
    with pytest.raises(ClientRefused) as caught:
        await work
    return caught.value.code


class Following:
    """A reader that follows the log in a task."""

    def __init__(self, lab, after=None, **options):
        self.lab, self.events = lab, []
        self.reader = lab.reader(**options)
        self.task = asyncio.create_task(self._run(after))

    async def _run(self, after):
        async for batch in self.reader.batches(after):
            self.events += batch.events

    async def has_all(self):
        await until(lambda: self.task.done() or self.events == self.lab.log, "all events are read")
        assert not self.task.done(), self.task.exception()

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        self.task.cancel()
        await asyncio.gather(self.task, return_exceptions=True)


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(4), in_ci=2))
async def test_any_part_of_the_log_comes_with_its_entries_and_filtered(seed):
    chance = random.Random(seed)
    async with port_lab() as lab:
        for term in range(1, 400):
            count = 9_000 if term == 200 else chance.choice([1, 1, 2, 30])
            lab.commit(*chance.choices(chance.choice([ALL, ALL[:3]]), k=count), term=term)
        for _ in range(8):
            owners = chance.choice([None, None, ["A"], ["", "B"], ["web=users"], []])
            categories = chance.choice([None, ["business"], ["market", "answer"], []])
            kinds = chance.choice([None, None, [event[0] for event in chance.sample(ALL, 3)]])
            after, last = sorted(chance.sample(range(len(lab.log) + 1), 2))
            reader = lab.reader(owners=owners, categories=categories, kinds=kinds)
            batches = await read(reader, Position(number=after), Position(number=last))
            names = ["business", "market", "answer"] if categories is None else categories
            assert events_of(batches) == [
                (number, event)
                for number, event in lab.log[after:last]
                if event[0] in kinds_of(map(Category, names))
                and (owners is None or event[1] in owners)
                and (kinds is None or event[0] in kinds)
            ]
            assert batches[-1].position.number == last
            for batch in batches:
                entry = lab.entries[batch.log_index - 1]
                assert (batch.time_ns, batch.position.epoch) == (entry.time_ns, entry.term)
                assert batch.behind == len(lab.log) - batch.position.number
                for number, event in batch.events:
                    assert entry.events[number - entry.first_event_seq] == event
            assert reader.node_id != 1


async def test_no_reader_gets_a_secret():
    async with port_lab() as lab:
        lab.commit(SECRET, ACCEPTED, OF_NO_CATEGORY)
        assert events_of(await read(lab.reader())) == [(2, ACCEPTED)]
        assert events_of(await read(lab.reader(owners=["web=users"], kinds=[SECRET[0]]))) == []
        for categories in (["secret"], ["business", "secret"], ["other"]):
            assert await refusal_of(read(lab.reader(categories=categories))) is Refusal.DENIED


async def test_an_empty_log_has_an_end():
    async with port_lab() as lab:
        assert await lab.reader().extent() == Extent(1, Position(0, 0, 0))
        assert await read(lab.reader()) == []
        async with Following(lab) as following:
            await until(lambda: following.reader.node_id, "the reader waits at a node")
            lab.commit(ACCEPTED)
            await following.has_all()


async def test_the_end_is_the_leaders_and_a_follower_is_awaited():
    async with port_lab() as lab:
        lab.commit(ACCEPTED)
        lab.commit(ADDED, term=4, on=[1])
        reader = lab.reader()
        assert await reader.extent() == Extent(1, Position(0, 4, 2))
        position, answer = await reader.ask("market", "AAPL")
        assert (position, answer) == (Position(0, 4, 2), ("market", "AAPL"))
        with pytest.raises(ValueError, match="unknown node query log"):
            await reader.ask("log", "log")
        async with Following(lab, position) as following:
            await until(lambda: any(node.readers for node in lab.nodes.values()), "it has asked")
            lab.commit(EXECUTED)
            await until(lambda: following.events == [(3, EXECUTED)], "it reads on")


async def test_a_leader_that_has_a_successor_does_not_name_the_end():
    async with port_lab() as lab:
        lab.commit(ACCEPTED)
        lab.commit(ADDED, term=2, on=[2, 3])
        lab.nodes[2].term = lab.nodes[3].term = 2
        with pytest.raises(NoQuorum):
            await lab.reader(patience_s=0.2).extent()
        lab.nodes[3].is_ready = True
        assert (await lab.reader().extent()).end.number == 2


async def test_without_a_leader_a_reader_at_the_end_only_asks_where_the_nodes_are(monkeypatch):
    async with port_lab() as lab:
        lab.commit(ACCEPTED)
        for node in lab.nodes.values():
            node.is_ready, node.behind_leader = False, None
        reader = lab.reader(patience_s=0.2)
        monkeypatch.setattr(reader, "_read_at", None)
        with pytest.raises(NoQuorum, match="node 3: it has no leader"):
            await read(reader, Position(number=1), Position(number=2))


@pytest.mark.parametrize("fault", ["dies", "is silent", "is cut off", "lags", "leads"])
async def test_a_reader_continues_at_the_other_follower(fault, monkeypatch):
    monkeypatch.setattr(reader_module, "_STAY_S", 0.1)
    async with port_lab() as lab, Following(lab) as following:
        lab.commit(ACCEPTED, ADDED)
        await following.has_all()
        node = lab.nodes[following.reader.node_id]
        other = 5 - node.node_id
        if fault == "dies":
            await node.port.close()
        elif fault == "is silent":
            monkeypatch.setattr(node.port.readers, "_serve", lambda *_: None)
            monkeypatch.setattr(node.port.readers, "facts", lambda: None)
        elif fault == "leads":
            lab.nodes[1].is_ready, lab.nodes[1].behind_leader, node.is_ready = False, None, True
            await until(lambda: following.reader.node_id == other, "it leaves the leader")
        else:
            node.behind_leader = None if fault == "is cut off" else 500
        lab.commit(EXECUTED, on=[1, other])
        await following.has_all()
        assert following.reader.node_id == other
        assert not lab.nodes[1].readers


async def test_the_leader_serves_only_while_no_follower_can(monkeypatch):
    monkeypatch.setattr(reader_module, "_STAY_S", 0.1)
    async with port_lab() as lab:
        lab.nodes[2].behind_leader = lab.nodes[3].behind_leader = 500
        lab.commit(ACCEPTED, on=[1])
        async with Following(lab) as following:
            await following.has_all()
            assert following.reader.node_id == 1
            lab.commit(ADDED)
            lab.nodes[3].behind_leader = 0
            await until(lambda: following.reader.node_id == 3, "it returns to a follower")
            await following.has_all()


async def test_events_come_from_the_one_node_that_has_them(monkeypatch):
    def damaged(*_):
        raise EventStoreError("the checksum is wrong")

    async with port_lab(firsts=(1, 3, 1)) as lab:
        for _ in range(4):
            lab.commit(ACCEPTED)
        for method in ("records_from", "stored_from"):
            monkeypatch.setattr(lab.nodes[3].events, method, damaged)
        reader = lab.reader()
        assert events_of(await read(reader, Position())) == lab.log
        assert reader.node_id == 1


@pytest.mark.parametrize(
    ("after", "code"),
    [
        (Position(0, 0, 1), Refusal.NOT_KEPT),
        (Position(0, 7, 6), Refusal.NOT_YET),
        (Position(0, 6, 4), Refusal.OTHER_HISTORY),
        (Position(0, 8, 5), Refusal.OTHER_HISTORY),
        (Position(1, 7, 4), Refusal.OTHER_EXCHANGE),
        (Position(0, 0, -5), Refusal.BAD_REQUEST),
        (Position(0, 7, 4), None),
        (Position(0, 0, 4), None),
        (Position(0, 1, 2), None),
    ],
)
async def test_a_position_must_be_of_this_log(after, code):
    async with port_lab(firsts=(3, 3, 3)) as lab:
        for _ in range(5):
            lab.commit(ACCEPTED, term=7)
        async with aclosing(lab.reader().batches(after)) as batches:
            if code is None:
                assert (await anext(batches)).events == [(after.number + 1, ACCEPTED)]
            else:
                assert await refusal_of(anext(batches)) is code


async def test_followers_that_lag_cannot_declare_a_position_wrong():
    async with port_lab() as lab:
        lab.commit(ACCEPTED, on=[1])
        await lab.nodes[1].port.close()
        lab.nodes[2].behind_leader = lab.nodes[3].behind_leader = None
        with pytest.raises(NoQuorum, match="event 1 has not happened here"):
            await read(lab.reader(patience_s=0.3), Position(number=1), Position(number=2))
        for node_id in (2, 3):
            await lab.nodes[node_id].port.close()
        with pytest.raises(Unreachable, match="no node answers"):
            await lab.reader(patience_s=0.1).extent()


@pytest.mark.parametrize("answer", ODD_ANSWERS.values(), ids=ODD_ANSWERS)
async def test_one_odd_node_does_not_matter(answer):
    async with port_lab() as lab, odd_node(answer) as lab.addresses[2]:
        lab.commit(ACCEPTED, ADDED)
        assert events_of(await read(lab.reader())) == lab.log


@pytest.mark.parametrize("cluster_id", ["", "prod"])
async def test_a_node_of_another_exchange_is_never_used(cluster_id):
    async with port_lab() as lab:
        lab.commit(ACCEPTED, on=[1])
        lab.nodes[3].behind_leader, lab.nodes[2].cluster_id = 500, "test"
        lab.nodes[2].events.append(lab.entries[0]._replace(events=[ADDED, ADDED]))
        assert events_of(await read(lab.reader(cluster_id=cluster_id))) == lab.log
        assert await refusal_of(read(lab.reader(cluster_id="test"))) is Refusal.OTHER_EXCHANGE


async def test_a_consumer_that_pauses_stops_the_node_and_loses_nothing():
    async with port_lab() as lab:
        for _ in range(100):
            lab.commit(*[ACCEPTED] * 125)
        reader = lab.reader()
        async with aclosing(reader.batches(until=Position(number=len(lab.log)))) as batches:
            first = await anext(batches)
            (connection,) = lab.nodes[reader.node_id].readers
            await until(lambda: connection.reading.next_event_seq > 2 * PIECE_EVENTS, "it is asked")
            await read(lab.reader("other"))  # takes many more turns than a further piece would
            assert connection.reading.next_event_seq == 2 * PIECE_EVENTS + 1
            connection.abort()  # as after 10 s of silence
            assert events_of([first, *[batch async for batch in batches]]) == lab.log


async def test_a_reader_that_gathers_gets_new_events_together_and_may_keep_them_packed(monkeypatch):
    sleep, may_ask = asyncio.sleep, asyncio.Event()
    monkeypatch.setattr(asyncio.tasks, "sleep", lambda s: may_ask.wait() if s == 77 else sleep(s))
    async with port_lab() as lab:
        lab.commit(ACCEPTED, ADDED)
        async with aclosing(lab.reader(gather_s=77, keeps_packed=True).batches()) as batches:
            first, waiting = await anext(batches), asyncio.ensure_future(anext(batches))
            for event in (EXECUTED, ADDED):
                lab.commit(event)
                await read(lab.reader("other"))  # takes many more turns than a piece would
            assert not waiting.done()
            may_ask.set()
            second, third = await waiting, await anext(batches)
        assert (second.behind, third.behind) == (1, 0)
        assert events_of([first, second, third]) == lab.log
        assert isinstance(first.events, list) != native.IS_COMPILED


async def test_a_reader_gathers_longer_after_a_large_piece(monkeypatch):
    sleep, waits = asyncio.sleep, []
    monkeypatch.setattr(
        asyncio.tasks, "sleep", lambda s: sleep(s if s < 77 else waits.append(s) or 0)
    )
    async with port_lab() as lab:
        lab.commit(ACCEPTED)
        async with aclosing(lab.reader(gather_s=77).batches()) as batches:
            for count in (199, 200, 1, 1):
                await anext(batches)
                lab.commit(*[ADDED] * count)
    assert waits == [77, 77, 5 * 77]


@pytest.mark.slow
async def test_roles_apply_to_readers(tmp_path):
    certificates = Certificates(tmp_path)
    async with port_lab(certificates=certificates) as lab:
        lab.commit(ACCEPTED, EXECUTED, ADDED)

        def grant(role, *sessions):
            for node in lab.nodes.values():
                node.port.has_roles, node.grants = True, {"fix-1": Grant(role, sessions)}
                node.port.access_changed()

        def reader(name="fix-1", **options):
            return lab.reader(name, tls=client_context(certificates.of("client-fix-1")), **options)

        grant(Role.READER, "A")
        assert events_of(await read(reader(owners=["A"]))) == [(1, ACCEPTED)]
        assert events_of(await read(reader(categories=["market"]))) == [(3, ADDED)]
        for options in ({}, {"owners": ["A", "B"]}, {"owners": [""]}, {"name": "admin-1"}):
            assert await refusal_of(read(reader(**options))) is Refusal.DENIED
        assert await refusal_of(read(reader("fix-2", owners=["A"]))) is Refusal.BAD_REQUEST
        async with aclosing(reader(owners=["A"]).batches()) as batches:
            await anext(batches)
            grant(Role.NOBODY)
            lab.commit(ACCEPTED)
            assert await refusal_of(anext(batches)) is Refusal.DENIED
        assert await refusal_of(read(reader(categories=["market"]))) is Refusal.DENIED
        with pytest.raises(ValueError, match="fix-1 has no role"):
            await reader().ask("market")


# --- the node alone -------------------------------------------------------------------------------


def request(name="reader", **changes):
    fields = {"cluster_id": "", "owners": None, "categories": None, "kinds": None, "after": None}
    return (FrameKind.READ, 1, name, *(fields | changes).values())


def test_a_node_makes_one_piece_in_a_turn_and_rests_as_long_as_it_works(monkeypatch):
    lab = Lab(events=20 * PIECE_RECORDS)
    stored_from, work_s = lab.store.stored_from, 0.003

    def slow(*asked):
        lab.runtime.world.busy_s += work_s
        return stored_from(*asked)

    monkeypatch.setattr(lab.store, "stored_from", slow)
    readers = [Client(lab.port) for _ in range(10)]
    for number, client in enumerate(readers):
        client.say(request(f"reader-{number}"), *[(FrameKind.NEXT,)] * 50)
    started_s = lab.runtime.time()
    for turn in range(1, 11):
        lab.turn()
        assert sum(len(client.heard(FrameKind.PIECE)) for client in readers) == turn
    assert lab.runtime.time() - started_s > 2 * 9 * work_s - 1e-6
    lab.runtime.advance(5)
    pieces = [client.heard(FrameKind.PIECE) for client in readers]
    assert {len(records) for ((_, _, records),) in pieces} == {PIECE_RECORDS}


@pytest.mark.parametrize(
    "frames",
    [
        [(FrameKind.NEXT,)],
        [(FrameKind.READ,)],
        [(FrameKind.READ, 2, *request()[2:])],
        [request("")],
        [request("a\n")],
        [request(owners="A")],
        [request(owners=["A"] * 10_001)],
        [request(categories=[1])],
        [request(kinds=["1"])],
        [request(after=(0, 0, "1"))],
        [request(after=7)],
        [request(), request()],
        [request(), (FrameKind.HELLO, 1, "reader", 7, 0, None, 1)],
        [(FrameKind.HELLO, 1, "reader", 7, 0, (), 0), request()],
    ],
    ids=lambda frames: str(frames)[:70],
)
def test_a_wrong_request_ends_only_its_connection(frames):
    lab = Lab(events=3)
    client = Client(lab.port)
    client.say(*frames)
    lab.runtime.advance(1)
    assert client.is_gone
    assert not client.heard(FrameKind.PIECE)


def test_readers_do_not_displace_the_gateway_of_their_name():
    lab = Lab(events=3)
    (gateway,) = lab.connect("fix-1")
    readers = [Client(lab.port) for _ in range(SAME_READER_MAX + 16)]
    for client in readers:
        client.say(request("fix-1"))
    lab.runtime.advance(1)
    assert not gateway.is_gone
    assert sum(not client.is_gone for client in readers) == SAME_READER_MAX
