"""A command that no node takes fails at once, and costs no other command."""

from __future__ import annotations

from contextlib import asynccontextmanager

import pytest
from support.embedded import new_embedded_exchange, started

from replicated_exchange.cluster.client import ClusterClient, ConnectionState
from replicated_exchange.cluster.codec import COMMANDS_PER_FRAME, Packed, Refusal
from replicated_exchange.cluster.errors import InvalidCommand
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.version import RULES_VERSION, SHARED_RULES_VERSION

NODES = "node-1", "node-2", "node-3"


def order(name, quantity=1, memo=b""):
    return (
        CommandKind.ENTER_ORDER,
        "CLIENT1",
        1,
        "",
        name,
        "AAPL",
        1,
        2,
        0,
        quantity,
        99_0000,
        None,
        memo,
    )


class Gateway:
    def __init__(self, exchange):
        self.exchange, self.states, self.accepted, self.invalid = exchange, [], [], []
        self.client = ClusterClient(
            "fix-1",
            node_addresses(exchange.config),
            on_batch=self._take,
            on_state=self.states.append,
            owners=["CLIENT1"],
        )
        self.client.on_invalid = lambda *facts: self.invalid.append(facts)

    def _take(self, batch):
        self.accepted += [one[2] for _, one in batch.events if one[0] == EventKind.ORDER_ACCEPTED]

    async def submit(self, *commands):
        self.client.submit_all(commands)
        await self.exchange.until(lambda: not self.client.pending, "all commands are answered")


@asynccontextmanager
async def connected(folder):
    async with started(new_embedded_exchange(folder), *NODES) as exchange:
        gateway = Gateway(exchange)
        await gateway.client.start()
        try:
            yield gateway
        finally:
            await gateway.client.close()


@pytest.mark.embedded
async def test_a_verb_names_the_value_that_no_node_takes(tmp_path, monkeypatch):
    async with started(new_embedded_exchange(tmp_path), *NODES) as exchange:
        refusal = await exchange.refusal("users", "add", "x" * 1_100, "--account=ACC1", code=2)
        assert refusal == "exchange: invalid command: `name` may have at most 1,024 characters\n"
        for login, problem in (("x" * 65, "`operator` may have at most 64"), ("j\udcf6", "utf-8")):
            monkeypatch.setenv("LOGNAME", login)
            assert problem in await exchange.refusal("market", "halt", "AAPL", code=2)
        monkeypatch.setenv("LOGNAME", "x" * 64)
        await exchange.verb("market", "halt", "AAPL", "--reason", "Störung 🔥")
        assert "Störung 🔥" in str(await exchange.verb("audit", "list"))


@pytest.mark.embedded
async def test_a_gateway_keeps_its_connection_and_its_other_commands(tmp_path, bug):
    bug.expect(InvalidCommand)
    async with connected(tmp_path) as gateway:
        wrong = order("x" * 1_025), order("half", 0.5), order(Packed(b"\xa1\xf6")), order("cut")[:5]
        await gateway.submit(order("before"), *wrong, order("after"))
        await gateway.submit(wrong[0])
        await gateway.submit(order("later"))
        assert gateway.accepted == ["before", "after", "later"]
        assert gateway.states == [ConnectionState.READY]
        assert [number for number, _ in gateway.invalid] == [2, 3, 4, 5, 7]
        assert "`quantity` of EnterOrder" in gateway.invalid[1][1]
        assert len(bug.reported) == 5
        assert (await gateway.exchange.verb("cluster", "hash"))["equal"]

        gateway.client.submit((CommandKind.GATEWAY_LOST, "fix-2"))
        await gateway.exchange.until(lambda: gateway.client.refusal, "the client is refused")
        assert gateway.client.state is ConnectionState.REFUSED
        assert gateway.client.refusal_code is Refusal.BAD_REQUEST


@pytest.mark.embedded
async def test_only_a_single_command_can_be_too_long_for_a_frame(tmp_path):
    async with connected(tmp_path) as gateway:
        with pytest.raises(ValueError, match="are allowed"):
            await gateway.submit(order("short"), order("long", memo=bytes(1 << 20)))
        names = [f"order {number}" for number in range(COMMANDS_PER_FRAME)]
        await gateway.submit(*(order(name, memo=bytes(1_024)) for name in names))
        assert gateway.accepted == names


@pytest.mark.parametrize("rules", range(SHARED_RULES_VERSION, RULES_VERSION + 1))
def test_the_void_command_changes_nothing(rules):
    service = ExchangeService()
    service.follow_rules(rules)
    service.apply([(CommandKind.LOAD_REFERENCE_DATA, (), [("A", "F", 1, 1)], [("S", "A")])], 1, 1)
    before = service.state_hash()
    assert service.apply([service.void_command], 1, 1) == []
    assert service.state_hash() == before
