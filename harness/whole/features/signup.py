"""Customers sign up, each twice, while a trading day ends and the leader loses its power.
They reset and close their accounts in the same conditions."""

from __future__ import annotations

import asyncio
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.passwords import NOBODYS_HASH
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.whole.registry import after_rounds
from replicated_exchange.harness.whole.world import PATIENCE_S, World
from replicated_exchange.oms.accounts.limits import Limits
from replicated_exchange.oms.commands import (
    CloseOwnAccount,
    CommandKind,
    ResetOwnAccount,
    SetMaxResets,
    SetSignupRules,
    SignUp,
)
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.state.signups import DIGEST_BYTES, SignupMode, SignupRules
from replicated_exchange.posttrade.store.connect import read_store

_CASH: Final = 2_500_0000
_NAMES: Final = [f"C{number:09}" for number in range(4)]
_RULES: Final = SignupRules(
    mode=int(SignupMode.OPEN),
    max_accounts=len(_NAMES) - 1,
    cash=_CASH,
    max_order_quantity=100,
    max_order_value=_CASH,
    limits=tuple(Limits(max_long=100)),
)


@after_rounds
async def sign_customers_up(world: World) -> None:
    """Each account within the limit is opened once, in the nodes and in the ledger."""
    world.counts["sign-ups"] = world.draw.pick("sign-up", _RULES.max_accounts, 0, 0)
    if not world.counts["sign-ups"]:
        return
    chance = world.draw.chance("sign-up")
    rules = SetSignupRules(CommandKind.SET_SIGNUP_RULES, *_RULES)
    await admin.submit_operator_command(node_addresses(world.config), rules, operator="operator")

    async def sign_up() -> None:
        for name in _NAMES * 2:
            digest = name.encode().ljust(DIGEST_BYTES)
            head = CommandKind.SIGN_UP, TO_WEB_GATEWAYS, system.token_hex(4), name
            world.nodes.submit(SignUp(*head, "key", digest, digest, b"", str(NOBODYS_HASH)))
            await asyncio.sleep(chance.uniform(0, 0.004))

    async def kill_the_leader() -> None:
        leader = await world.leader()
        await asyncio.sleep(chance.uniform(0, 0.01))
        await world.kill(leader, power=chance)
        await world.restart(leader)

    await asyncio.gather(sign_up(), kill_the_leader(), world.operate_once("market end-day"))
    await wait_for(lambda: not world.nodes.pending, "all sign-ups are answered", PATIENCE_S)
    expected = [(name, _CASH) for name in _NAMES[:-1]]

    def in_the_ledger() -> bool:
        sums = "SELECT account, sum(amount) FROM clearing_balances WHERE account LIKE 'C0%' AND "
        with read_store(store_location(world.config)) as store:
            return sorted(store.rows(f"{sums} kind < 20 GROUP BY 1")) == expected

    held = [(name, (await world.ask_nodes("account", name))["cash"]) for name, _ in expected]
    assert (held, (await world.ask_nodes("signups"))["accounts"]) == (expected, len(expected)), held
    await wait_for(in_the_ledger, "the ledger has the opening cash", PATIENCE_S)
    await world.operate("clearing check")

    for command in (rules._replace(cash=2 * _CASH), SetMaxResets(CommandKind.SET_MAX_RESETS, 3)):
        await admin.submit_operator_command(
            node_addresses(world.config), command, operator="operator"
        )
    expected = [(_NAMES[0], 2 * _CASH), (_NAMES[2], _CASH)]

    async def reset_and_close() -> bool:
        """As a gateway does, repeat both until they have taken effect."""
        names = [each.lower() for each in _NAMES[:2]]
        users = await world.ask_nodes("active_users", "*", *names)
        first, second = ((TO_WEB_GATEWAYS, name, int(number), "R") for name, _, number in users)
        for _ in range(2):
            world.nodes.submit(ResetOwnAccount(CommandKind.RESET_OWN_ACCOUNT, *first, 1))
            world.nodes.submit(CloseOwnAccount(CommandKind.CLOSE_OWN_ACCOUNT, *second))
        await wait_for(lambda: not world.nodes.pending, "both are answered", PATIENCE_S)
        return in_the_ledger()

    await asyncio.gather(
        wait_for(reset_and_close, "the ledger has the reset and the closing", PATIENCE_S),
        kill_the_leader(),
    )
    facts = await world.ask_nodes("customer", TO_WEB_GATEWAYS, _NAMES[0].lower())
    assert len(facts["resets_ns"]) == 1, facts
    await world.operate("clearing check")
