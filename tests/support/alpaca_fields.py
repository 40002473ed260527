"""Each field and parameter that Alpaca defines for the routes of `/v2`, and what happens to it.

tests/gateway/web/test_alpaca_fields.py sends each of them. tests/interop/test_alpaca_models.py
checks that the table has all fields of alpaca-py's requests.
"""

from __future__ import annotations

from typing import Any, NamedTuple


class Case(NamedTuple):
    """A request that succeeds with the fields `base`. One more value from `followed` changes its
    answer, one from `refused` gets 422, and one from `ignored` changes nothing. A text in braces
    stands for a value that the test makes."""

    method: str
    path: str
    base: dict[str, Any] = {}
    followed: dict[str, Any] = {}
    refused: dict[str, Any] = {}
    ignored: dict[str, Any] = {}

    @property
    def names(self) -> set[str]:
        return {*self.base, *self.followed, *self.refused, *self.ignored}


PAST, FUTURE = "2020-01-02T00:00:00Z", "2200-01-02T00:00:00Z"
_ORDER = {"symbol": "NVDA", "side": "buy", "qty": 1, "time_in_force": "day"}
_EXITS = {"stop_loss": {"stop_price": 90}, "take_profit": {"limit_price": 110}}
_SOURCE = {"feed": "delayed_sip", "currency": "EUR"}
_BARS = Case(
    "GET",
    "/v2/stocks/{symbol}/bars",
    {"timeframe": "1Min", "start": PAST},
    followed={"timeframe": "12Month", "start": FUTURE, "end": PAST, "adjustment": "split"}
    | {"page_token": "ZZZ@0"},
    refused=_SOURCE,
    ignored={"asof": "2020-01-02"},
)
_ACTIVITIES = Case(
    "GET",
    "/v2/account/activities",
    followed={"date": "2020-01-02", "after": FUTURE, "until": PAST, "direction": "asc"}
    | {"page_size": 1, "page_token": "{fill_id}"},
    refused={"activity_types": "FILL,GIFT", "category": "other_activity"},
)
_OF_BOTH = {"symbols": "AAPL,MSFT"}
_LATEST = ("bars/latest", "quotes/latest", "trades/latest")

CASES = [
    Case(
        "POST",
        "/v2/orders",
        _ORDER | {"type": "stop_limit", "stop_price": 104, "limit_price": 105},
        followed={"symbol": "TSLA", "side": "sell", "qty": 2, "time_in_force": "gtc"}
        | {"stop_price": 103, "limit_price": 106, "client_order_id": "mine"},
        refused={"notional": 100, "trail_percent": 1, "order_class": "bracket"}
        | {"stop_loss": {"stop_price": 90}, "take_profit": {"limit_price": 110}}
        | {"legs": [{"symbol": "AAPL"}], "position_intent": "buy_to_close"}
        | {"advanced_instructions": {"algorithm": "TWAP"}, "type": "limit"},
        ignored={"extended_hours": True},
    ),
    Case(
        "POST",
        "/v2/orders",
        _ORDER | {"type": "trailing_stop", "trail_price": 1},
        followed={"trail_price": 2},
    ),
    Case(
        "POST",
        "/v2/orders",
        _ORDER | {"type": "trailing_stop", "trail_percent": 1, "qty": None, "notional": 500},
        followed={"trail_percent": 2, "notional": 700},
    ),
    Case(
        "POST",
        "/v2/orders",
        _ORDER | {"type": "limit", "limit_price": 95, "order_class": "bracket"} | _EXITS,
        followed={"stop_loss": {"stop_price": 91}, "take_profit": {"limit_price": 111}},
        refused={"order_class": "mleg"},
    ),
    Case(
        "PATCH",
        "/v2/orders/{order_id}",
        {"qty": 2},
        followed={"qty": 3, "limit_price": 106, "stop_price": 103, "time_in_force": "gtc"}
        | {"client_order_id": "other"},
        refused={"notional": 100, "advanced_instructions": {"algorithm": "TWAP"}, "trail": 1},
    ),
    Case(
        "GET",
        "/v2/orders",
        {"status": "all"},
        followed={"status": "open", "limit": 1, "after": FUTURE, "until": PAST, "side": "sell"}
        | {"direction": "asc", "symbols": "MSFT", "asset_class": "crypto"}
        | {"before_order_id": "{filled_id}", "after_order_id": "{filled_id}", "nested": "true"},
    ),
    Case("GET", "/v2/orders/{order_id}", ignored={"nested": "true"}),
    Case(
        "GET",
        "/v2/orders:by_client_order_id",
        {"client_order_id": "AAPL"},
        followed={"client_order_id": "MSFT"},
    ),
    Case(
        "DELETE",
        "/v2/positions/{symbol}",
        followed={"qty": 2, "percentage": 50, "client_order_id": "closing"},
    ),
    Case("DELETE", "/v2/positions", followed={"cancel_orders": "true"}),
    _ACTIVITIES,
    _ACTIVITIES._replace(path="/v2/account/activities/{activity_type}"),
    Case(
        "GET",
        "/v2/account/portfolio/history",
        refused={"period": "1M", "timeframe": "1H", "start": PAST, "end": PAST}
        | {"date_start": "2020-01-02", "date_end": "2020-01-02", "cashflow_types": "ALL"},
        ignored={"intraday_reporting": "continuous", "pnl_reset": "no_reset"}
        | {"extended_hours": "true"},
    ),
    Case(
        "GET",
        "/v2/assets",
        followed={"status": "inactive", "asset_class": "crypto", "exchange": "NYSE"}
        | {"attributes": "has_options"},
    ),
    Case(
        "GET",
        "/v2/calendar",
        followed={"start": "2200-01-02", "end": "2020-01-02", "date_type": "SETTLEMENT"},
    ),
    Case("POST", "/v2/watchlists", {"name": "new"}, {"name": "other", "symbols": ["MSFT"]}),
    Case("PUT", "/v2/watchlists/{watchlist_id}", followed={"name": "new", "symbols": ["MSFT"]}),
    Case("POST", "/v2/watchlists/{watchlist_id}", {"symbol": "MSFT"}, {"symbol": "NVDA"}),
    _BARS,
    _BARS._replace(
        path="/v2/stocks/bars",
        base=_BARS.base | _OF_BOTH,
        followed=_BARS.followed | {"symbols": "AAPL", "limit": 1},
    ),
    *(
        Case("GET", f"/v2/stocks/{path}", _OF_BOTH, {"symbols": "AAPL"}, _SOURCE)
        for path in (*_LATEST, "snapshots")
    ),
    *(
        Case("GET", f"/v2/stocks/{{symbol}}/{path}", refused=_SOURCE)
        for path in (*_LATEST, "snapshot")
    ),
]
NEED_SEVERAL_MINUTES = {"/v2/stocks/bars": {"sort"}, "/v2/stocks/{symbol}/bars": {"sort", "limit"}}
"""These change an answer only if an instrument has several bars: test_alpaca_market.py."""
_OF_TICKS = {"start", "end", "limit", "sort", "page_token", "asof", *_SOURCE}
NEED_HISTORY = {
    f"/v2/stocks/{middle}{kind}": _OF_TICKS | more
    for kind in ("trades", "quotes")
    for middle, more in (("", {"symbols"}), ("{symbol}/", set()))
}
"""These routes need the post-trade process: tests/posttrade/test_history_served.py."""


def defined(method: str, path: str) -> set[str]:
    """The names that the table has for a route."""
    cases = (case for case in CASES if (case.method, case.path) == (method, path))
    elsewhere = NEED_SEVERAL_MINUTES | NEED_HISTORY
    return set().union(*(case.names for case in cases), elsewhere.get(path, ()))
