"""A new listing and a new member while everybody trades."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from harness.local import LocalExchange, local_exchange, wait_for
from protocols.fix import FixMessage
from replicated_exchange.clients.fix_client import FixClient, new_order_single

NEW: str = """
[[instruments]]
symbol = "NEWCO"
reference_price = "25.00"

[[accounts]]
account = "ACC77"
firm = "NEWFIRM"

[[fix_sessions]]
comp_id = "MEMBER77"
account = "ACC77"

[[ouch_users]]
username = "OUCH77"
account = "ACC77"
"""


async def exchange(source: Path, *arguments: str) -> Any:
    """What a verb prints with --json; a refusal is an error."""
    command = [sys.executable, "-m", "exchange", *arguments, "--config", str(source), "--json"]
    done = await asyncio.to_thread(
        subprocess.run, command, capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


async def reports_of_a_trade(local: LocalExchange) -> list[tuple[str | None, str | None]]:
    """ExecType(150) and OrdStatus(39) that the new member hears when it trades with itself."""
    reports: list[FixMessage] = []
    address = local.config.addresses.fix[0]
    client = FixClient(address, "MEMBER77", lambda message, _: reports.append(message))
    await client.start()
    for side in ("1", "2"):
        client.send("D", new_order_single(f"N{side}", "NEWCO", side, 100, price="25.00"))
    await wait_for(lambda: len(reports) >= 4, "both orders are filled", 20)
    await client.stop()
    return [(report.get(150), report.get(39)) for report in reports]


@pytest.mark.long_variants
@pytest.mark.processes
@pytest.mark.parametrize("tls", [False, True], ids=["plain", "with roles"])
def test_what_is_new_in_the_file_takes_part_at_once(tls: bool, tmp_path: Path) -> None:
    async def run() -> None:
        async with local_exchange(tmp_path / "x", tls=tls) as local:
            assert local.config.tls.roles is tls
            source = local.config.source
            assert source is not None
            nothing = await exchange(source, "apply")
            assert not any(any(each.values()) for each in nothing.pop("gateways").values())
            assert nothing == {"instruments": [], "accounts": [], "sessions": []}
            source.write_text(source.read_text() + NEW)
            added = await exchange(source, "apply", "--reason", "an IPO")
            gateways = added.pop("gateways")
            assert gateways["gateway-fix"]["added"] == ["MEMBER77"]
            assert gateways["gateway-ouch-1"]["added"] == ["OUCH77"]
            assert not any(each["needs_restart"] for each in gateways.values())
            assert added == {
                "instruments": ["NEWCO"],
                "accounts": ["ACC77"],
                "sessions": ["MEMBER77", "OUCH77"],
            }
            again = await exchange(source, "sessions", "--reload")
            assert not any(any(each.values()) for each in again["gateways"].values())
            done = await exchange(source, "audit", "list")
            assert "apply" in [row["action"] for row in done if row["reason"] == "an IPO"]
            await exchange(source, "market", "open", "NEWCO")
            reports = await reports_of_a_trade(local)
            assert sorted(reports) == [("0", "0"), ("0", "0"), ("F", "2"), ("F", "2")]
            with pytest.raises(AssertionError, match="NEWCO must be closed"):
                await exchange(source, "market", "split", "NEWCO", "5", "1")
            await exchange(source, "market", "end-day")
            split = await exchange(source, "market", "split", "NEWCO", "5", "1")
            assert (split["symbol"], split["canceled"]) == ("NEWCO", 0)

    asyncio.run(run())
