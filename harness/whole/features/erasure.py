"""A person is erased while the leader is killed. Then the nodes lose their power."""

from __future__ import annotations

import asyncio
import json
from typing import Final

from replicated_exchange.harness.whole.registry import after_rounds
from replicated_exchange.harness.whole.world import World

_USER: Final = "leaver"
_MISTYPED, _ERASED, _KEPT = "DE19700101ZEBULQUXU#", "DE19700101ZEBULQUUX#", "PL44051401359"
_CODES: Final = "compliance short-codes"
_ERASURE_S: Final = 0.002
"""About as long as the command takes in virtual time."""


def _files_with(world: World, text: str) -> list[str]:
    files = (each for each in world.config.data_dir.rglob("*") if each.is_file())
    return [each.name for each in files if text.encode() in each.read_bytes()]


@after_rounds
async def erase_a_person(world: World) -> None:
    """No file keeps the identity, no login returns, and the audit list has the changes."""
    world.counts["erased persons"] = world.draw.pick("erasure", 1, 0, 0)
    if not world.counts["erased persons"]:
        return
    chance = world.draw.chance("erasure")
    await world.operate_once(f"users add {_USER} --role operator")
    await world.operate(f"{_CODES} add FIRM1 12 concat {_MISTYPED}")
    await world.operate(f"{_CODES} add FIRM1 12 concat {_ERASED} --correct")
    await world.operate(f"{_CODES} add FIRM1 13 national_id {_KEPT}")
    assert _files_with(world, _ERASED)

    async def kill_the_leader() -> None:
        leader = await world.leader()
        await asyncio.sleep(chance.uniform(0, _ERASURE_S))
        await world.kill(leader, power=chance)
        await world.restart(leader)

    erase = f"compliance erase-person --user {_USER} --short-code FIRM1 12 --yes"
    await asyncio.gather(world.operate(erase), kill_the_leader())
    killed = "posttrade", *(name for name in world.exchange.running if name.startswith("node-"))
    await world.kill(*killed, power=chance)
    await world.restart(*killed)

    holders = _files_with(world, _ERASED) + _files_with(world, _MISTYPED)
    assert not holders, f"{holders} have an erased identity"
    codes = json.loads(await world.operate(f"{_CODES} list --json"))
    assert [each["identity"] for each in codes] == [_KEPT], codes
    users = json.loads(await world.operate("users list --json"))
    assert [(e["role"], e["keys"]) for e in users if e["name"] == _USER] == [("nobody", [])], users
    audit = str(await world.ask_nodes("audit"))
    for words in ("FIRM1 12 --correct", f"--user {_USER} --short-code FIRM1 12"):
        assert words in audit, f"the audit list lacks `{words}`"
