"""A new customer runs the program that the page shows with a key, against real processes."""

from __future__ import annotations

import asyncio

import pytest
from support.account_page import sign_up_and_trade
from support.browser_lab import opened
from support.signup_lab import signup_lab

pytestmark = pytest.mark.interop
pytest.importorskip("alpaca")


async def test_the_program_of_a_new_key_trades(tmp_path, capsys):
    async with signup_lab(tmp_path / "site") as site, opened(site.url) as page:

        async def run(program, key_id, secret):
            assert 'url_override="http://127.0.0.1:' in program
            await asyncio.to_thread(exec, program, {})
            assert "Order: filled\nShares bought: 1\nPrice: 100" in capsys.readouterr().out
            await asyncio.to_thread(exec, program, {})
            assert "Order: canceled\nShares bought: 0\nToo few" in capsys.readouterr().out

        await sign_up_and_trade(page, site, run)
