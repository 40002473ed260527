"""The work and the memory of a web gateway do not depend on its idle customers."""

from __future__ import annotations

import asyncio

import pytest
from order_lab import BID, in_lab, over_fix

from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.gateway.http import user_table
from replicated_exchange.gateway.web import journal
from replicated_exchange.gateway.web.journal_queries import OPEN, OrderFilter, Span
from replicated_exchange.matching.types import SELL, TimeInForce
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.users import ALL_WEB_SESSIONS, TO_WEB_GATEWAYS, UserRole
from replicated_exchange.oms.queries import users as user_queries
from replicated_exchange.oms.state.users import User
from replicated_exchange.oms.version import CURRENT_RULES, RULES

EVERY_GATEWAY = [TO_WEB_GATEWAYS, ALL_WEB_SESSIONS, "FIX1"]


def add_customers(nodes, numbers):
    names = [f"C{number}" for number in numbers]
    accounts = [(name, "RETAIL", 10**6, 10**15) for name in names]
    nodes.apply((Kind.ADD_REFERENCE_DATA, (), accounts, ()))
    for name in names:
        key = f"key {name}", bytes(32)
        nodes.apply((Kind.ADD_USER, name.lower(), name, UserRole.TRADER, ("hash", *key)))
    return names


async def open_orders(gateway, account):
    return (await gateway.lookup.orders(account, OrderFilter(OPEN), Span())).rows


def test_idle_and_new_customers_cost_no_command_and_no_account(tmp_path, monkeypatch):
    monkeypatch.setattr(user_queries, "USERS_PER_PAGE", 64)

    async def test(lab):
        add_customers(lab.nodes, range(300))
        before = len(lab.nodes.commands)
        gateway = await lab.start()
        assert {command[1] for command in lab.nodes.commands[before:]} == {"web-ACC1"}
        sent, owners = len(lab.nodes.submitted_bytes), gateway.client._owners
        add_customers(lab.nodes, range(300, 400))
        lab.next_day()
        await asyncio.sleep(0.01)
        assert (len(lab.nodes.submitted_bytes), gateway.client._owners) == (sent, EVERY_GATEWAY)
        assert gateway.client._owners is owners
        assert [*gateway.journal.orders.accounts] == ["ACC1"]
        assert [*gateway.users.users] == [*lab.nodes.machine.state.users]
        for account in ("C7", "C399"):
            order = (await gateway.trading.enter(account, BID, None)).order
            assert await open_orders(gateway, account) == [order]

    in_lab(tmp_path, test)


def test_the_first_user_of_an_account_sees_its_orders_over_fix(tmp_path):
    async def test(lab):
        gateway = await lab.start()
        lab.nodes.apply(over_fix(session="FIX2", name="before"))
        lab.nodes.apply((Kind.ADD_USER, "bob", "ACC2", UserRole.TRADER, ("", "", b"")))
        await gateway.entry.catch_up("ACC1")
        assert gateway.client._owners == [*EVERY_GATEWAY, "FIX2"]
        lab.nodes.apply(over_fix(session="FIX2", name="after"))
        names = {order.client_id for order in await open_orders(gateway, "ACC2")}
        assert names == {"before", "after"}

    in_lab(tmp_path, test)


@pytest.mark.slow
def test_an_account_that_has_left_the_memory_returns_as_it_was(tmp_path, monkeypatch):
    monkeypatch.setattr(journal, "IDLE_ACCOUNTS", 5)

    async def test(lab):
        names = add_customers(lab.nodes, range(60))
        small, large = await lab.start("small"), await lab.start("large")
        resting = (await small.trading.enter("C0", BID._replace(symbol="MSFT"), "rests")).order
        for _ in range(2):
            for name in names[1:]:
                lab.nodes.apply((Kind.ADJUST_CASH, name, 1_0000))
                lab.nodes.apply(over_fix(BID._replace(side=SELL), "FIX2"))
                await small.trading.enter(name, BID, None)
                await small.accounts.ready(name)
                await small.journal.read(name, lambda _: None)
                small.journal.forget_idle({"C1"})
                assert len(small.journal.orders.accounts) < 25
        assert {"C0", "C1"} <= small.journal.orders.accounts.keys()
        assert len(large.journal.orders.accounts) > 60
        for name in ("C2", "C30", "C59"):
            views = [
                (await each.lookup.fills(name, Span()), await each.lookup.statement(name, Span()))
                for each in (small, large)
            ]
            assert views[0] == views[1]
            assert [len(views[0][0].rows), len(views[0][1][1].rows)] == [2, 4]
            assert small.journal.orders.accounts[name].listed_seq
        assert [*(await lab.start("small")).journal.orders.accounts["C0"].open_orders] == [
            resting.key
        ]

    in_lab(tmp_path, test)


def test_after_deleted_events_an_idle_account_is_compared_again(tmp_path):
    async def test(lab):
        add_customers(lab.nodes, range(1))
        assert await open_orders(await lab.start(), "C0") == []
        lab.stop()
        lab.nodes.apply(over_fix(BID._replace(time_in_force=TimeInForce.GTC), "web-C0", "unseen"))
        lab.nodes.delete_events()
        await lab.start()
        (order,) = await open_orders(await lab.start(), "C0")
        assert (order.client_id, order.is_adopted) == ("unseen", True)

    in_lab(tmp_path, test)


def test_without_a_majority_the_first_request_of_an_account_gets_a_stale_list(
    tmp_path, monkeypatch
):
    monkeypatch.setattr("replicated_exchange.gateway.web.order_entry.DOUBT_S", 0.01)

    async def test(lab):
        add_customers(lab.nodes, range(1))
        one, two = await lab.start("one"), await lab.start("two")
        order = (await one.trading.enter("C0", BID, None)).order
        await two.entry.catch_up("ACC1")
        two.client.is_cut_off = True
        page = await two.lookup.orders("C0", OrderFilter(), Span())
        assert (page.rows, page.is_stale) == ([order], True)

    in_lab(tmp_path, test)


def test_under_rules_5_a_gateway_names_the_sessions_until_the_upgrade_is_finished(
    tmp_path, monkeypatch
):
    def unknown(*_):
        raise ValueError("unknown node query")

    async def test(lab):
        lab.nodes.machine.state.rules = RULES[5]
        add_customers(lab.nodes, range(1))
        with monkeypatch.context() as release:
            for query in ("credentials", "shown_sessions"):
                release.setitem(ExchangeService.queries, query, unknown)
            gateway = await lab.start()
        assert [user.name for user in gateway.users.users] == ["ann", "c0"]
        lab.nodes.apply((Kind.ADD_USER, "bob", "ACC2", UserRole.TRADER, ("", "", b"")))
        await asyncio.sleep(0.01)
        await gateway.accounts.ready("ACC2")
        web = {"web-ACC1", "web-C0", "web-ACC2"}
        assert {*gateway.client._owners} == {TO_WEB_GATEWAYS, *web, "FIX1", "FIX2"}
        lab.nodes.machine.state.rules = CURRENT_RULES
        add_customers(lab.nodes, [1])
        await asyncio.sleep(0.01)
        assert gateway.client._owners == [*EVERY_GATEWAY, "FIX2"]

    in_lab(tmp_path, test)


def test_a_page_of_users_does_not_undo_a_revocation_that_has_overtaken_it(tmp_path, monkeypatch):
    async def test(lab):
        def overtaken(state, *values):
            page = user_queries.credentials_page(state, *values)
            lab.nodes.apply((Kind.REVOKE_USER, "c0"), (Kind.REVOKE_USER_KEY, "key C1"))
            lab.nodes.run()
            return page

        add_customers(lab.nodes, range(3))
        monkeypatch.setitem(ExchangeService.queries, "credentials", overtaken)
        users = (await lab.start()).users.users
        assert users.get("c0").role == UserRole.NOBODY
        assert [users.key(f"key C{n}") for n in range(3)] == [None, None, ("c2", bytes(32))]

    in_lab(tmp_path, test)


@pytest.mark.parametrize("order", [1, -1], ids=["in order", "the new owner first"])
def test_a_key_and_a_subject_belong_to_the_user_who_has_them_last(order, monkeypatch):
    monkeypatch.setattr(user_table, "_UNPACKED_MAX", 1)
    table, subject = user_table.UserTable(), ("issuer", "7")
    ann = User("ann", "ACC1", UserRole.TRADER, 1, "", (("K", b"a"),), subject=subject)
    bob = ann._replace(name="bob", keys=(("K", b"b"),))
    table.put(ann)
    for user in (ann._replace(keys=(), subject=()), bob)[::order]:
        table.put(user)
    assert (table.key("K"), table.with_subject(TO_WEB_GATEWAYS, *subject)) == (("bob", b"b"), bob)
