"""A backup of the first site, continued by the archive that both sites have written."""

from __future__ import annotations

import asyncio
import json

import pytest
from embedded_sites import EmbeddedNetwork, embedded_sites
from support.embedded import new_embedded_exchange, started

from replicated_exchange.harness.local import wait_for


@pytest.mark.embedded
async def test_a_recovery_leaves_out_what_a_promotion_has_lost(tmp_path, embedded_loop):
    net, archive = EmbeddedNetwork(embedded_loop), tmp_path / "archive"
    changes = {"sites.lease_s": "4", "archive.folder": json.dumps(str(archive))}

    async def types(site, *words):
        async def succeeds():
            return (await site.verb(*map(str, words))).returncode == 0

        await wait_for(succeeds, f"`exchange {words[0]}` succeeds at {site.name}", 90, poll_s=1)

    async with embedded_sites(tmp_path, net, changes) as places:
        east, west = places["east"], places["west"]
        await types(east, "backup", tmp_path / "backup")
        await types(east, "market", "halt", "AAPL", "--reason", "kept")
        await asyncio.sleep(3)
        net.cut(("east", "west"))
        await types(east, "market", "halt", "MSFT", "--reason", "lost")
        await types(east, "archive", "flush")
        await east.destroy()
        await types(west, "promote", "--yes")
        await types(west, "market", "halt", "NVDA", "--reason", "later")
        await types(west, "archive", "flush")
        original = (await west.verb("events", "read")).stdout

    copy = new_embedded_exchange(tmp_path / "copy", {"marketdata.feed_session": '"COPY"'})
    archived = await copy.verb("audit", "list", "--all", "--archive", archive)
    marks = [(one["reason"], bool(one["notes"])) for one in archived if one["reason"].isalpha()]
    assert marks == [("kept", False), ("lost", True), ("later", False)]  # nobody has confirmed it
    words = "--archive", archive, "--time", "latest", "--as-copy", "--yes"
    facts = await copy.verb("restore", tmp_path / "backup", *words)
    assert facts["state_hash"] == (await copy.verb("replay", archive))["state_hash"]
    async with started(copy):
        reasons = [each["reason"] for each in await copy.verb("audit", "list")]
        assert [each for each in reasons if each in ("kept", "lost", "later")] == ["kept", "later"]
        recovered = (await copy.output("events", "read")).splitlines()
    count = sum(json.loads(line)["event_seq"] <= facts["event_seq"] for line in recovered)
    assert recovered[:count] == original.splitlines()[:count]
