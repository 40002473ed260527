"""One node that is old, foreign or broken does not end a ClusterClient that a majority serves."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

import pytest
from local_cluster import until
from port_lab import port_lab
from support.odd_nodes import ODD_ANSWERS, odd_node

from replicated_exchange.cluster.client import ClientRefused, ClusterClient, ConnectionState
from replicated_exchange.cluster.codec import NOT_KEPT, NOT_YET, Refusal, refusal_of
from replicated_exchange.cluster.storage.event_store import EventStoreError

EVENT = (1, "A", "order")


@asynccontextmanager
async def gateway(lab, **options):
    """Yield a client that is not started, and the list of its events."""
    events = []
    client = ClusterClient(
        "fix-1",
        lab.addresses,
        on_batch=lambda batch: events.extend(batch.events),
        owners=["A"],
        incarnation=7,
        cluster_id="prod",
        **options,
    )
    try:
        yield client, events
    finally:
        await client.close()


@pytest.mark.parametrize("answer", ODD_ANSWERS.values(), ids=ODD_ANSWERS)
async def test_a_client_waits_for_the_leader_whatever_another_node_says(answer):
    failures = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(context))
    async with (
        port_lab() as lab,
        odd_node(answer) as lab.addresses[3],
        gateway(lab) as (client, events),
    ):
        lab.nodes[1].is_ready = False
        starting = asyncio.create_task(client.start())
        assert not (await asyncio.wait([starting], timeout=0.1))[0]
        lab.nodes[1].is_ready = True
        lab.nodes[1].port.became_ready()
        await starting
        lab.commit(EVENT)
        await until(lambda: events == lab.log, "the event arrives")
        assert (client.state, client.refusal_code) == (ConnectionState.READY, None)
    assert failures == []


async def test_a_majority_of_older_nodes_is_named():
    older = ODD_ANSWERS["older"]
    async with (
        port_lab() as lab,
        odd_node(older) as lab.addresses[1],
        odd_node(older) as lab.addresses[3],
        gateway(lab) as (client, _),
    ):
        with pytest.raises(ClientRefused, match=r"nodes 1, 3: .* an older program") as caught:
            await client.start()
        assert caught.value.code is client.refusal_code is Refusal.OLD_NODE


@pytest.mark.parametrize("fault", ["deleted", "damaged"])
async def test_followers_supply_the_events_that_the_leader_lacks(fault, monkeypatch):
    def damaged(*_):
        raise EventStoreError("the checksum is wrong")

    async with (
        port_lab(firsts=(2_001 if fault == "deleted" else 1, 1, 1)) as lab,
        gateway(lab, fills_gaps=True) as (client, events),
    ):
        for _ in range(3_000):
            lab.commit(EVENT)
        if fault == "damaged":
            monkeypatch.setattr(lab.nodes[1].events, "read_from", damaged)
        await client.start()
        await until(lambda: len(events) >= 3_000, "the gap is filled")
        await until(lambda: client.state is ConnectionState.READY, "the leader serves the client")
        lab.commit(EVENT)
        await until(lambda: len(events) > 3_000, "the next event arrives")
        assert events == lab.log


@pytest.mark.parametrize(("firsts", "fills_gaps"), [((3, 3, 3), True), ((3, 1, 1), False)])
async def test_events_that_cannot_be_supplied_end_the_client(firsts, fills_gaps):
    async with port_lab(firsts) as lab, gateway(lab, fills_gaps=fills_gaps) as (client, events):
        for _ in range(4):
            lab.commit(EVENT)
        await client.start()
        await until(lambda: client.state is ConnectionState.REFUSED, "the client is refused")
        assert (client.refusal_code, events) == (Refusal.NOT_KEPT, [])


@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("event 1 is not kept here any more, the oldest one is 9", Refusal.NOT_KEPT),
        ("event 9 has not happened here, the last one is 1", Refusal.NOT_YET),
        ("another process with the name 'fix-1' has taken over", Refusal.TAKEN_OVER),
        ("something else", Refusal.OTHER),
    ],
)
def test_refusals_of_released_nodes_get_their_codes(text, code):
    assert refusal_of(text) is code
    assert refusal_of(text, "denied") is Refusal.DENIED


def test_released_gateways_still_find_their_words():
    assert (NOT_KEPT, NOT_YET) == ("is not kept here any more", "has not happened here")
