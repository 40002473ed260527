"""What the certificates of a web gateway, the operations page and a reader open."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from typing import Any

import pytest
from support.embedded import entered
from support.operations_lab import OperationsLab, operations_lab

from replicated_exchange.cluster.client import ClientRefused, ClusterClient
from replicated_exchange.cluster.codec import FROM_OLDEST_EVENT, GRANT
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.commands import (
    AddUser,
    CommandKind,
    EnterOrder,
    QueryUsers,
    RevokeUser,
    SetTradingState,
)
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.users import (
    ALL_WEB_SESSIONS,
    TO_OPERATIONS_PAGES,
    TO_WEB_GATEWAYS,
)

pytestmark = pytest.mark.embedded


HALT = SetTradingState(CommandKind.SET_TRADING_STATE, "MSFT", 3, "")
NOT_HALTED = iter(("ZVZZT", "NVDA", "TSLA", "AMZN", "GOOG", "INTC"))


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory, embedded_loop) -> Iterator[OperationsLab]:
    """ann trades for ACC1. The log gives the gateway and the page all sessions, as releases did."""
    context = operations_lab(tmp_path_factory.mktemp("rights"), tls=True)
    with entered(embedded_loop, context) as found:
        for name, role in (("web-1", "gateway"), ("operations", "operator")):
            embedded_loop.run(give(found, "operator", "operator", (GRANT, name, role, ("*",))))
        embedded_loop.run(found.web.add_user("ann"))
        yield found


def certificate(lab: OperationsLab, name: str) -> Any:
    config = lab.web.exchange.config
    return client_tls(replace(config, tls=replace(config.tls, operator=name)))


async def give(lab: OperationsLab, name: str, person: str, command: Any) -> list[Any]:
    """Send a command of a person with the certificate of `name`."""
    nodes = node_addresses(lab.web.exchange.config)
    return await admin.submit_operator_command(
        nodes, command, operator=person, tls=certificate(lab, name), owners=("",)
    )


@asynccontextmanager
async def connected(
    lab: OperationsLab, name: str, owners: list[str] | None
) -> AsyncIterator[tuple[ClusterClient, list[Any]]]:
    """A client with a certificate, and all events that it has received since the first one."""
    events: list[Any] = []
    client = ClusterClient(
        "admin-test" if name == "operator" else name,
        node_addresses(lab.web.exchange.config),
        on_batch=lambda batch: events.extend(event for _, event in batch.events),
        owners=owners,
        from_event_seq=FROM_OLDEST_EVENT,
        tls=certificate(lab, name),
    )
    starting = asyncio.create_task(client.start())
    try:
        await wait_for(lambda: client.is_level or client.denial, "the leader has answered", 10)
        yield client, events
    finally:
        starting.cancel()
        await asyncio.gather(starting, return_exceptions=True)
        await client.close()


def order(session: str) -> EnterOrder:
    return EnterOrder(CommandKind.ENTER_ORDER, session, 0, "", "A", "AAPL", 1, 2, 0, 1, 990_000)


async def test_grants_of_all_sessions_mean_the_narrow_roles(lab: OperationsLab) -> None:
    grants = await lab.web.verb("access", "list")
    assert grants["web-1"] == {"role": "web", "sessions": []}
    assert grants["operations"] == {"role": "page", "sessions": []}
    again = ("access", "grant", "web-1", "--role", "gateway", "--session", "*")
    assert (await lab.web.verb(*again))["role"] == "web"


async def test_the_page_gives_only_its_own_commands_and_only_for_its_operators(
    lab: OperationsLab,
) -> None:
    await lab.web.act(RevokeUser(CommandKind.REVOKE_USER, "otto"))
    add_user = AddUser(CommandKind.ADD_USER, "mal", "ACC2", 2, ("", "", b""))
    for person, command, why_not in (
        ("olga", (GRANT, "zed", "operator", ()), "only the commands of that page"),
        ("olga", add_user, "only the commands of that page"),
        *((person, HALT, "not one of its operators") for person in ("nina", "vera", "otto", "ann")),
        ("operations", HALT, "not one of its operators"),
    ):
        with pytest.raises(admin.Unreachable, match=why_not):
            await give(lab, "operations", person, command)
    await give(lab, "operations", "olga", HALT)
    last = await lab.web.verb("audit", "list", "--last", "2")
    assert [(one["operator"], one["certificate"]) for one in last] == [
        ("operator", "operator"),
        ("olga", "operations"),
    ]
    assert (await lab.overview())["audit"][0]["certificate"] == "operations"


async def test_the_page_reads_the_events_of_orders_and_no_others(lab: OperationsLab) -> None:
    async def read(name: str, kinds: Any) -> None:
        nodes = node_addresses(lab.web.exchange.config)
        reader = EventReader(name, nodes, kinds=kinds, tls=certificate(lab, name), patience_s=20)
        async for _ in reader.batches(None, (await reader.extent()).end):
            pass

    for path in ("/v1/trades", "/v1/orders", "/v1/orders/history?name=A", "/v1/history"):
        assert (await lab.ask("vera", "GET", path)).status == 200, path
    refused = await lab.ask("olga", "POST", "/v1/busts", {"match": 99, "reason": "wrong"})
    assert "trade 99 is unknown" in refused.body["detail"]
    orders = [EventKind.ORDER_ACCEPTED]
    await read("operations", orders)
    for name, kinds in (
        ("operations", None),
        ("operations", [*orders, EventKind.ACCOUNT_BOOKED]),
        ("web-1", orders),
    ):
        with pytest.raises(ClientRefused, match="may not receive"):
            await read(name, kinds)


async def test_a_web_gateway_trades_for_web_sessions_and_reads_accounts_with_users(lab) -> None:
    await lab.web.verb("access", "grant", "web-9", "--role", "web", "--certificate")
    for owners in (None, [""], ["CLIENT2"], ["web-ACC2"], [TO_OPERATIONS_PAGES]):
        async with connected(lab, "web-9", owners) as (client, events):
            assert ("may not receive" in client.denial, events) == (True, []), owners
    for session in ("CLIENT1", "OUCH1", "web-ACC2", TO_OPERATIONS_PAGES):
        async with connected(lab, "web-9", ["CLIENT1", "web-ACC1"]) as (client, events):
            client.submit(order(session))
            await wait_for(lambda client=client: client.denial, f"{session} is denied", 10)
            assert f"may not submit commands of session {session}" in client.refusal
    async with connected(lab, "web-9", ["web-ACC1", TO_WEB_GATEWAYS]) as (client, events):
        client.submit(order("web-ACC1"))
        client.submit(QueryUsers(CommandKind.QUERY_USERS, TO_WEB_GATEWAYS, "Q"))
        await wait_for(lambda: not client.pending, "both are answered", 10)
    assert EventKind.ORDER_ACCEPTED in [event[0] for event in events]
    users = [event[4] for event in events if event[0] == EventKind.USERS_REPORTED]
    assert {row[0] for rows in users for row in rows} == {"ann"}


async def test_the_name_of_all_web_sessions_covers_later_ones_and_no_other_session(lab) -> None:
    await lab.web.verb("access", "grant", "web-8", "--role", "web", "--certificate")
    await lab.web.verb("access", "grant", "md-8", "--role", "reader", "--certificate")
    async with connected(lab, "md-8", [ALL_WEB_SESSIONS]) as (client, _):
        assert "may not receive" in client.denial
    rows = [(name, name, 100, 10**12) for name in ("NEW", "OTHER")]
    async with connected(lab, "web-8", [ALL_WEB_SESSIONS]) as (client, live):
        await lab.web.act((CommandKind.ADD_REFERENCE_DATA, (), rows, [("web-FIX", "OTHER")]))
        await lab.web.add_user("newcomer", "NEW")
        for account in ("OTHER", "ACC1", "NEW"):
            await lab.web.act((CommandKind.ADJUST_CASH, account, 1))
        await wait_for(lambda: live and live[-1][1] == "web-NEW", "the last booking", 10)
        reader = client.reader(owners=[ALL_WEB_SESSIONS])
        batches = reader.batches(until=(await reader.extent()).end)
        read = [event async for batch in batches for _, event in batch.events]
    async with connected(lab, "web-8", [ALL_WEB_SESSIONS]) as (_, stored):
        for events in (live, stored, read):
            assert {event[1] for event in events} == {"web-ACC1", "web-NEW"}


async def test_each_process_reads_only_the_credentials_of_its_own_users(lab) -> None:
    async def ask(name: str, *question: Any) -> Any:
        nodes = node_addresses(lab.web.exchange.config)
        return await admin.ask_leader(nodes, *question, tls=certificate(lab, name))

    own = {"web-1": TO_WEB_GATEWAYS, "operations": TO_OPERATIONS_PAGES, "operator": None}
    for name, its_owner in own.items():
        for owner, user in ((TO_WEB_GATEWAYS, "ann"), (TO_OPERATIONS_PAGES, "olga")):
            if owner == its_owner:
                names = {row[0] for row in (await ask(name, "credentials", owner, 0))[0]}
                assert names & {"ann", "olga"} == {user}
                continue
            with pytest.raises(admin.Unreachable, match="may not receive credentials"):
                await ask(name, "credentials", owner, 0)
    with pytest.raises(admin.Unreachable, match="users log in at"):
        await ask("operations", "credentials", "", 0)
    for question in (("users", "", 0), ("named_users", "ann")):
        listed = repr(await ask("operator", *question))
        assert ("'ann'" in listed, "scrypt" in listed) == (True, False)
        for name in ("web-1", "operations"):
            with pytest.raises(admin.Unreachable, match="that is for operators"):
                await ask(name, *question)


@pytest.mark.parametrize("role", ["reader", "gateway", "operator"])
async def test_all_sessions_include_no_credentials(lab: OperationsLab, role: str) -> None:
    name = "operator" if role == "operator" else f"all-{role}"
    if role != "operator":
        await lab.web.verb(
            "access", "grant", name, "--role", role, "--session", "*", "--certificate"
        )
    for owner in (TO_WEB_GATEWAYS, TO_OPERATIONS_PAGES):
        async with connected(lab, name, [owner]) as (client, _):
            assert "may not receive credentials" in client.denial
    for owners in (None, [""]):
        async with connected(lab, name, owners) as (_, events):  # stored events, then live ones
            stored = len(events)
            await lab.web.add_user(f"{role}-{owners is None}")
            nodes, tls = node_addresses(lab.web.exchange.config), certificate(lab, "operator")
            listed = await admin.submit(
                nodes, QueryUsers(CommandKind.QUERY_USERS, "", "Q"), tls=tls
            )
            assert "olga" in repr(listed)
            symbol = next(NOT_HALTED)
            await lab.web.act(HALT._replace(symbol=symbol))
            await wait_for(
                lambda e=events, n=stored, s=symbol: any(
                    one[0] == EventKind.TRADING_ACTION and s in one for one in e[n:]
                ),
                "the halt has arrived",
                10,
            )
        assert "scrypt" not in repr(events)
        for part in (events[:stored], events[stored:]):
            kinds = {event[0] for event in part}
            assert EventKind.TRADING_ACTION in kinds
            assert (EventKind.OPERATOR_ACTED in kinds) is (role == "operator")
            assert role == "operator" or EventKind.USERS_REPORTED not in kinds


@pytest.mark.parametrize("owners", [None, [""]])
async def test_only_operators_read_the_record_of_operators_from_any_node(
    lab: OperationsLab, owners: list[str] | None
) -> None:
    async def kinds_for(name: str) -> set[int]:
        nodes = node_addresses(lab.web.exchange.config)
        client_id = admin.tool_name() if name == "operator" else name
        reader = EventReader(client_id, nodes, owners=owners, tls=certificate(lab, name))
        batches = reader.batches(until=(await reader.extent()).end)
        return {event[0] async for batch in batches for _, event in batch.events}

    await give(lab, "operator", "operator", (GRANT, "md-1", "reader", ("*",)))

    async def is_granted() -> bool:  # a follower may apply the grant a moment later
        with suppress(ClientRefused):
            return bool(await kinds_for("md-1"))
        return False

    await wait_for(is_granted, "the nodes serve the reader", 10)
    of_reader, of_operator = await kinds_for("md-1"), await kinds_for("operator")
    assert EventKind.INSTRUMENT_ADDED in of_reader
    assert EventKind.OPERATOR_ACTED in of_operator - of_reader
    assert EventKind.USERS_REPORTED not in of_operator | of_reader
