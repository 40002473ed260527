"""/v1/indices: the levels, members and candles of indices as JSON."""

from __future__ import annotations

from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.marketdata.http.quotes import period_of, second_text
from replicated_exchange.marketdata.indices import index_as_json, series_of
from replicated_exchange.marketdata.live_books import LiveBooks
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.queries.indices import Composition, IndexFacts

_FRESH_S: Final = 1.0
_NO_ANSWER: Final = "The nodes do not answer; try again."


class IndexPages:
    """The handlers. However many clients ask, the leader answers once a second for each index."""

    def __init__(self, live: LiveBooks) -> None:
        self._live = live
        self._members: dict[str, tuple[float, int, Composition]] = {}

    async def indices(self, _: web.Request) -> web.Response:
        rows = [index_as_json(each) for each in self._known().values()]
        timestamp = time_text(self._live.indices.time_ns)
        return web.json_response({"indices": rows, "timestamp": timestamp})

    async def index(self, request: web.Request) -> web.Response:
        name, now_s = self._named(request).name, system.monotonic()
        self._members = {k: v for k, v in self._members.items() if now_s - v[0] < _FRESH_S}
        if (known := self._members.get(name)) is None:
            if not (found := await self._live.nodes.index(name)):
                raise web.HTTPServiceUnavailable(text=_NO_ANSWER)
            known = self._members[name] = now_s, system.time_ns(), found[0]
        _, time_ns, (facts, members) = known
        rows = [
            {
                "symbol": each.symbol,
                "shares": each.shares,
                "freeFloatBps": each.free_float_bps,
                "price": format_price(each.price),
                "weightPpm": each.weight_ppm,
            }
            for each in members
        ]
        page = {"members": rows, "timestamp": time_text(time_ns)}
        return web.json_response({**index_as_json(facts), **page})

    async def history(self, request: web.Request) -> web.Response:
        facts, period = self._named(request), period_of(request)
        series = series_of(facts)
        found = await self._live.history.read(lambda store: store.candles_of_index(series, *period))
        if found is None:
            raise web.HTTPServiceUnavailable(
                text="The candles are temporarily unavailable; see the log of the market-data "
                "process."
            )
        candles, following = found
        names = "open", "high", "low", "close"
        rows = [
            {"timestamp": second_text(start_s)}
            | dict(zip(names, map(format_price, levels), strict=True))
            for start_s, *levels in candles
        ]
        page = {"candles": rows, "next": None if following is None else second_text(following)}
        return web.json_response({"name": facts.name, "interval": period[0], **page})

    def _known(self) -> dict[str, IndexFacts]:
        if not self._live.indices.time_ns:
            raise web.HTTPServiceUnavailable(text=_NO_ANSWER)
        return self._live.indices.by_name

    def _named(self, request: web.Request) -> IndexFacts:
        name, known = request.match_info["name"], self._known()
        if name not in known:
            names = ", ".join(known) or "none"
            raise web.HTTPNotFound(text=f"Unknown index {name[:40]!r}; known indices: {names}.")
        return known[name]
