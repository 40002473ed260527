"""A new listing and a new member while everybody trades."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.embedded import embedded_exchange
from support.new_members import NEW, reports_of_a_trade


@pytest.mark.embedded
@pytest.mark.parametrize("tls", [False, True], ids=["plain", "with roles"])
async def test_what_is_new_in_the_file_takes_part_at_once(tls: bool, tmp_path: Path) -> None:
    async with embedded_exchange(tmp_path / "x", tls=tls) as local:
        assert local.config.tls.roles is tls
        source = local.config.source
        nothing = await local.verb("apply")
        assert not any(any(each.values()) for each in nothing.pop("gateways").values())
        assert nothing == {"instruments": [], "accounts": [], "sessions": []}
        source.write_text(source.read_text() + NEW)
        added = await local.verb("apply", "--reason", "an IPO")
        gateways = added.pop("gateways")
        assert gateways["gateway-fix"]["added"] == ["MEMBER77"]
        assert gateways["gateway-ouch-1"]["added"] == ["OUCH77"]
        assert not any(each["needs_restart"] for each in gateways.values())
        assert added == {
            "instruments": ["NEWCO"],
            "accounts": ["ACC77"],
            "sessions": ["MEMBER77", "OUCH77"],
        }
        again = await local.verb("sessions", "--reload")
        assert not any(any(each.values()) for each in again["gateways"].values())
        done = await local.verb("audit", "list")
        assert "apply" in [row["action"] for row in done if row["reason"] == "an IPO"]
        await local.verb("market", "open", "NEWCO")
        reports = await reports_of_a_trade(local)
        assert sorted(reports) == [("0", "0"), ("0", "0"), ("F", "2"), ("F", "2")]
        assert "NEWCO must be closed" in await local.refusal("market", "split", "NEWCO", "5", "1")
        await local.verb("market", "end-day")
        split = await local.verb("market", "split", "NEWCO", "5", "1")
        assert (split["symbol"], split["canceled"]) == ("NEWCO", 0)


@pytest.mark.embedded
async def test_on_a_machine_without_an_operator_it_reloads_the_gateways(tmp_path):
    async with embedded_exchange(tmp_path, tls=True) as local:
        config, client = local.config, 'comp_id = "CLIENT2"'
        text = config.source.read_text()
        config.source.write_text(text.replace(client, f'password = "new"\n{client}'))
        (config.tls.certificates / f"client-{config.tls.operator}.key").unlink()
        done = await local.command("config", "apply")
        assert (done.returncode, "gateway-fix has changed CLIENT2" in done.stdout) == (0, True)
        assert "only this machine's gateways" in done.stderr
        await local.refusal("config", "apply", "--changes", code=2)
