"""A process of an old program does not run once the upgrade is finished."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.checks import active_rules
from replicated_exchange.exchange.checks.active_rules import OldProgram, RulesCheck
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.process_table import FIX
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.wiring import running as wiring
from replicated_exchange.exchange.wiring.failover.waiting import AtActiveSite
from replicated_exchange.oms.version import RULES_VERSION

REFUSAL = f"under rules {RULES_VERSION + 1}, and this program knows rules up to {RULES_VERSION}"


@pytest.fixture
def config(tmp_path: Path) -> Any:
    return load(write_exchange_folder(tmp_path))


@pytest.fixture
def leader(config, monkeypatch) -> dict[str, Any]:
    """The status of node 2, the only one that answers."""
    found = {"ready": True, "cluster_id": config.cluster.id, "active_rules": RULES_VERSION + 1}

    async def status(address, timeout_s, node_id, tls):
        if node_id != 2:
            raise admin.Unreachable("no answer")
        return found

    monkeypatch.setattr(admin, "status", status)
    monkeypatch.setattr(active_rules, "_POLL_S", 0)
    monkeypatch.setattr(active_rules, "_ANSWER_S", 600)
    monkeypatch.setattr(wiring, "_STOP", ())
    monkeypatch.setattr(wiring, "_REOPEN", ())
    return found


def no_service(_) -> Any:
    raise AssertionError("the service was made")


async def test_an_old_gateway_opens_nothing(config, leader):
    with pytest.raises(OldProgram, match=REFUSAL):
        await wiring.serve(config, config.process(FIX, 1), no_service)


async def test_an_old_gateway_that_starts_before_the_nodes_stops_when_one_leads(config, leader):
    class Gateway:
        async def start(self) -> None:
            leader["ready"] = True
            await asyncio.Event().wait()

    leader["ready"] = False
    with pytest.raises(OldProgram, match=REFUSAL):
        await wiring.serve(config, config.process(FIX, 1), Gateway)


async def test_an_old_gateway_that_has_waited_does_not_take_over(config, leader, monkeypatch):
    for step in ("_poll", "_wait"):
        monkeypatch.setattr(AtActiveSite, step, lambda *_: asyncio.sleep(0))
    with pytest.raises(OldProgram, match=REFUSAL):
        await AtActiveSite(config, config.process(FIX, 1), no_service).start()


@pytest.mark.parametrize(
    "facts", [{"active_rules": RULES_VERSION}, {"ready": False}, {"cluster_id": "another"}], ids=str
)
async def test_only_newer_rules_at_the_own_leader_count(config, leader, facts):
    leader |= facts
    await RulesCheck(config, config.process(FIX, 1)).ask()
