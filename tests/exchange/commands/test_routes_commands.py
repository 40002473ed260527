"""`exchange market routes`, with a stand-in for the router."""

import json

import pytest
from support.embedded import embedded_exchange, verb
from support.router_stand_in import children_after

from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.terms import Instruction, Terms

pytestmark = pytest.mark.embedded

AT_B = OF_THE_ROUTER, "B"


async def test_an_operator_lists_corrects_and_busts_a_fill(tmp_path):
    async with embedded_exchange(tmp_path) as home:
        routable = tuple(Terms(instructions=int(Instruction.ROUTABLE)))
        (child,) = await children_after(
            home.config,
            (Kind.SET_ROUTING, False, 5_000, (("B", 0, 0),)),
            (Kind.REPORT_VENUE, *AT_B, True, 0, (("AAPL", 0, 0, 100_0100, 90),)),
            (Kind.ENTER_ORDER, "CLIENT1", 0, "", "A1", "AAPL", 1, 2, 3, 60, 100_0100, routable),
        )
        fill = Kind.FILL_CHILD, *AT_B, child.child_id, "E1", 60, 100_0100, 60
        await children_after(home.config, fill)
        for group in (["routes"], ["market", "routes"]):
            shown = verb(*group, "--config", home.config.source, "--json")
            assert json.loads(shown.stdout)["venues"][0]["venue"] == "B"

        async def fills():
            rows = (await home.verb("market", "routes", "fills", child.child_id))["fills"]
            return [(each["fill_number"], each["quantity"], each["price"]) for each in rows]

        routes = "market", "routes"
        assert "--price" in await home.refusal(*routes, "correct", 1, code=2)
        assert "there is no fill 9" in await home.refusal(*routes, "correct", 9, "--price", "1")
        await home.verb(*routes, "correct", 1, "--price", "100.00")
        await home.verb(*routes, "correct", 1, "--quantity", 30)
        assert await fills() == [(1, 30, 100_0000)]
        assert "buy 30 AAPL at 100.00" in await home.output(*routes, "fills")
        await home.verb(*routes, "bust", 1, "--reason", "agreed with B")
        assert await fills() == [(1, 0, 0)]
        audit = await home.output("audit", "list")
        assert "routes bust 1" in audit
        assert "agreed with B" in audit
