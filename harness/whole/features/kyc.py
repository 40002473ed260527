"""A KYC provider whose deliveries arrive late, twice and in any order."""

from __future__ import annotations

import asyncio
import json
from contextlib import suppress
from random import Random
from typing import Any, Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.whole.client import Rows
from replicated_exchange.harness.whole.draw import Draw
from replicated_exchange.harness.whole.registry import files, operation, settings, view
from replicated_exchange.harness.whole.world import BETWEEN_S, NO_ANSWER, PATIENCE_S, World
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.state.kyc_findings import PROVIDER
from replicated_exchange.protocols.standard_webhooks import secret_of, signed_headers

_KEY: Final = bytes(32)
_ACCOUNT: Final = "ACC3"


@files
def kyc_secret() -> dict[str, str]:
    return {"kyc.secret": secret_of(_KEY)}


@settings
def kyc_provider(draw: Draw) -> dict[str, Any]:
    return {"kyc.webhook_secret_file": "kyc.secret"}


async def _deliver(world: World, chance: Random, name: str, status: str, time_ns: int) -> None:
    """Repeat a delivery until any gateway has taken it."""
    data = {"account": _ACCOUNT, "status": status}
    body = json.dumps({"type": "kyc.updated", "timestamp": time_text(time_ns), "data": data})
    async with asyncio.timeout(PATIENCE_S):
        while True:
            url = world.url("/v1/kyc/webhook", chance.randint(1, 2))
            headers = signed_headers([_KEY], name, int(system.time()), body.encode())
            with suppress(*NO_ANSWER):
                async with world.http.post(url, data=body, headers=headers) as response:
                    if response.status == 204:
                        return
                    assert response.status >= 500, await response.text()
            await asyncio.sleep(0.3)


@operation
async def review_an_account(world: World, chance: Random) -> None:
    """The finding is older than a routine result. After an operator has ended the review, all
    findings come again."""
    world.counts["KYC findings"] += 1
    last, now_ns = world.counts["KYC findings"], system.time_ns()
    deliveries = [
        (f"finding-{last}", "AML_REVIEW", now_ns - 10**10),
        (f"ok-{last}", "ACTIVE", now_ns),
    ]
    for delivery in chance.sample(deliveries * 2, 4):
        await _deliver(world, chance, *delivery)
    facts = await world.ask_nodes("account", _ACCOUNT)
    assert (facts.get("kyc"), facts["payouts"]) == ("AML_REVIEW", "blocked"), facts
    await asyncio.sleep(BETWEEN_S)
    await world.operate(f"compliance kyc set {_ACCOUNT} active")
    for number in range(1, last + 1):
        await _deliver(world, chance, f"finding-{number}", "AML_REVIEW", now_ns)


@view
async def kyc_findings(world: World) -> Rows:
    """Each has one row in the audit list and one alert, and no replay has started a review."""
    reasons = [each[2] for each in await world.ask_nodes("audit") if each[1] == PROVIDER]
    alerts = json.loads(await world.operate("compliance alerts list --rule kyc_finding --json"))
    state = (await world.ask_nodes("kyc_of", _ACCOUNT))["state"]
    count = world.counts["KYC findings"]
    expected = [f"delivery finding-{number}" for number in range(1, count + 1)]
    return [*reasons, alerts["total"], state], [*expected, count, "ACTIVE"]
