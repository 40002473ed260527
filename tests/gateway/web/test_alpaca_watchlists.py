"""Watchlists over `/v2` at two gateways. tests/oms/test_watchlists.py has their rules."""

from __future__ import annotations

import asyncio

from support.alpaca_lab import Desk
from support.web_lab import Site


def symbols(watchlist) -> list[str]:
    return [asset["symbol"] for asset in watchlist["assets"]]


async def test_every_gateway_has_the_same_lists_also_after_a_kill(site: Site) -> None:
    lab, first, second = site.lab, Desk(site.lab, site.ann), Desk(site.lab, site.ann, 2)
    made = await first.ok("POST", "/v2/watchlists", {"name": "Büro", "symbols": ["MSFT"]})
    path = f"/v2/watchlists/{made['id']}"
    assert await second.get(path) == made == await second.get("/v2/watchlists:by_name?name=Büro")
    assert made["assets"] == [await first.get("/v2/assets/MSFT")]
    await asyncio.gather(
        first.ok("POST", path, {"symbol": "AAPL"}),
        second.ok("POST", "/v2/watchlists:by_name?name=Büro", {"symbol": "NVDA"}),
    )
    assert sorted(symbols(await second.ok("DELETE", f"{path}/MSFT"))) == ["AAPL", "NVDA"]
    changed = await first.ok("PUT", path, {"name": "desk", "symbols": ["TSLA", "AAPL"]})
    assert (changed["created_at"], symbols(changed)) == (made["created_at"], ["TSLA", "AAPL"])
    assert changed["updated_at"] > made["updated_at"]
    await lab.exchange.kill("gateway-web-1")
    assert await second.get(path) == changed
    await lab.exchange.restart("gateway-web-1")
    changed.pop("assets")
    assert await first.until("/v2/watchlists", bool) == [changed]
    assert (await first.ask("DELETE", "/v2/watchlists:by_name?name=desk")).status == 204
    assert (await second.ask("GET", path)).status == 404


async def test_a_viewer_reads_the_lists_and_another_account_does_not_find_them(site: Site) -> None:
    ann, bob, eve = (Desk(site.lab, key) for key in (site.ann, site.bob, site.eve))
    made = await ann.ok("POST", "/v2/watchlists", {"name": "shared", "symbols": ["AAPL"]})
    path = f"/v2/watchlists/{made['id']}"
    assert await eve.get(path) == made
    for method, tail in (("PUT", ""), ("POST", ""), ("DELETE", "/AAPL"), ("DELETE", "")):
        body = {"PUT": {"name": "taken"}, "POST": {"symbol": "MSFT"}}.get(method)
        assert (await eve.ask(method, path + tail, body)).status == 403
        assert (await bob.ask(method, path + tail, body)).status == 404
    assert (await bob.get("/v2/watchlists"), await ann.get(path)) == ([], made)
    assert "another name" in await ann.refusal("POST", "/v2/watchlists", {"name": "shared"})
    assert "NOPE is not listed" in await ann.refusal("POST", path, {"symbol": "NOPE"})
    for wrong in (f"{path}/MSFT", f"{path}/%ff", "/v2/watchlists/1"):
        assert (await ann.ask("DELETE", wrong)).status == 404
