"""/v1/listings: the terms of instruments that the feed does not carry, such as the tick size."""

from __future__ import annotations

from cluster.server.http_library import web
from marketdata.http.bar_pages import symbols_of
from marketdata.nodes import Nodes
from oms.accounts.limits import Status
from oms.price import format_price


async def listings_page(nodes: Nodes, request: web.Request) -> web.Response:
    """The named instruments that exist, as the leader has them now."""
    listings = await nodes.listings(list(symbols_of(request)))
    if listings is None:
        raise web.HTTPServiceUnavailable(text="The nodes do not answer; try again.")
    rows = [
        {
            "symbol": each.symbol,
            "tickSize": format_price(each.tick_size),
            "lotSize": each.lot_size,
            "maxQuantity": each.max_quantity,
            "priceBandBps": each.price_band_bps,
            "status": Status(each.status).name,
            "previousClose": format_price(each.previous_close),
            "adjustedThrough": each.adjusted_through,
        }
        for each in listings
    ]
    return web.json_response({"listings": rows})
