"""An officer works the case of an alert, while the leader and the post-trade process are killed."""

from __future__ import annotations

import json

from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.whole.registry import after_rounds
from replicated_exchange.harness.whole.world import PATIENCE_S, World

_ALERTS = "compliance alerts"


@after_rounds
async def work_a_case(world: World) -> None:
    async def raised() -> list[str]:
        found = await world.operate(f"{_ALERTS} list --rule structuring --account ACC1 --json")
        return [each["id"] for each in json.loads(found)["alerts"]]

    for amount in 9_500, 9_800, 9_900:
        await world.operate(f"accounts deposit ACC1 {amount} --yes")
    alert, *_ = await wait_for(raised, "the deposits raise an alert", PATIENCE_S, 0.5)
    await world.operate(f"{_ALERTS} take {alert}")
    killed = "posttrade", await world.leader()
    await world.kill(*killed)
    await world.operate(f"{_ALERTS} note {alert} 'asked the bank'")
    await world.restart(*killed)
    await world.operate_once(f"{_ALERTS} close {alert} --outcome reported --reason filed")

    async def has_all_steps() -> bool:
        history = json.loads(await world.operate(f"{_ALERTS} show {alert} --json"))["history"]
        steps = [each["step"] for each in history if not (each["account"] or each["problem"])]
        return steps == ["take", "note", "close"]

    await wait_for(has_all_steps, "the case has each step once", PATIENCE_S, 0.5)
