"""Each field and parameter of `/v2` is followed, refused or without effect, as the table says."""

from __future__ import annotations

from typing import Any
from urllib.parse import urlencode

import pytest
from support.alpaca_fields import CASES, Case, defined
from support.alpaca_lab import Desk
from support.web_lab import Site

STOP = {"type": "stop_limit", "stop_price": 104}


@pytest.fixture(scope="module")
def values(site: Site, embedded_loop) -> dict[str, str]:
    """ann has bought AAPL before a split, and MSFT. Returns the values that the table names."""

    async def run() -> dict[str, str]:
        ann, bob = Desk(site.lab, site.ann), Desk(site.lab, site.bob)
        for symbol in ("AAPL", "MSFT"):
            await bob.order(symbol, "sell", 10, "100.00")
            order = await ann.order(symbol, "buy", 10, "100.00", client_order_id=symbol)
        await ann.order("MSFT", "buy", 1, "91.00", order_class="oto", stop_loss={"stop_price": 90})
        await ann.until("/v2/stocks/MSFT/bars/latest", bool)
        await site.lab.verb("market", "close", "AAPL")
        await site.lab.verb("market", "split", "AAPL", "2", "1")
        fill = (await ann.get("/v2/account/activities/FILL"))[0]
        ids = {"filled_id": order["id"], "fill_id": fill["id"]}
        return ids | {"symbol": "AAPL", "activity_type": "FILL"}

    return embedded_loop.run(run())


async def prepared(site: Site, case: Case) -> dict[str, str]:
    """Make the order, watchlist or position that a request changes, the same each time."""
    ann, bob = Desk(site.lab, site.ann), Desk(site.lab, site.bob)
    if "{order_id}" in case.path:
        return {"order_id": (await ann.order("NVDA", "buy", 1, "105.00", **STOP))["id"]}
    if "watchlists" in case.path:
        for each in await ann.get("/v2/watchlists"):
            await ann.ok("DELETE", f"/v2/watchlists/{each['id']}")
        return {"watchlist_id": (await ann.ok("POST", "/v2/watchlists", {"name": "old"}))["id"]}
    if "positions" in case.path:
        await ann.ok("DELETE", "/v2/orders")
        await bob.ok("DELETE", "/v2/orders")
        held = await ann.ask("GET", "/v2/positions/INTC")
        if missing := 10 - int(held.body.get("qty", 0)):
            await ann.buys_from(bob, "INTC", missing, "100.00")
        if "{symbol}" not in case.path:
            await ann.order("INTC", "sell", 1, "105.00")
        return {"symbol": "INTC"}
    return {}


def lasting(value: Any, fields: dict[str, Any]) -> Any:
    """An answer without the ids and times that differ between equal requests."""
    if isinstance(value, list):
        return [lasting(each, fields) for each in value]
    if not isinstance(value, dict):
        return value
    return {
        name: lasting(each, fields)
        for name, each in value.items()
        if name in fields or not name.endswith(("id", "_at", "replaces"))
    }


@pytest.mark.parametrize("case", CASES, ids=lambda case: f"{case.method} {case.path}")
async def test_each_field_is_followed_refused_or_without_effect(
    site: Site, values: dict[str, str], case: Case
) -> None:
    async def send(more: dict[str, Any]) -> tuple[int, Any]:
        known, fields = values | await prepared(site, case), case.base | more
        path, body = case.path.format_map(known), fields
        if case.method in ("GET", "DELETE"):
            query = {name: str(value).format_map(known) for name, value in fields.items()}
            path, body = f"{path}?{urlencode(query)}", None
        reply = await Desk(site.lab, site.ann).ask(case.method, path, body)
        return reply.status, lasting(reply.body, fields)

    status, plain = await send({})
    assert status < 300, plain
    found_status, found = await send({"no_field_of_alpaca": 1})
    if case.method == "GET":
        assert (found_status, found) == (status, plain)
    else:
        assert (found_status, "no_field_of_alpaca" in found["message"]) == (422, True)
    for name, value in case.followed.items():
        found_status, found = await send({name: value})
        assert (found_status, found != plain) == (status, True), (name, found)
    for name, value in case.refused.items():
        found_status, found = await send({name: value})
        named = name.removesuffix("s").replace("_type", " type")
        assert found_status == 422, (name, found)
        assert any(each in found["message"] for each in (name, named, str(value))), name
    for name, value in case.ignored.items():
        assert await send({name: value}) == (status, plain), name


async def test_the_table_has_each_field_of_each_route(site: Site) -> None:
    """A watchlist that is named in the query has the same body as one that is named in the path."""
    document = (await site.lab.ask(None, "GET", "/v2/openapi.json")).body
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            names = {
                each["name"] for each in operation.get("parameters", ()) if each["in"] == "query"
            }
            for content in operation.get("requestBody", {}).get("content", {}).values():
                schema = document["components"]["schemas"][content["schema"]["$ref"].split("/")[-1]]
                names |= set(schema["properties"])
            if path != "/v2/watchlists:by_name":
                assert names == defined(method.upper(), path), (method, path)
