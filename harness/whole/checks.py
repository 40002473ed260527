"""Holds views against the truth."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import zip_longest
from math import inf
from typing import Any, Final, TypeAlias

from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.whole.client import Rows
from replicated_exchange.harness.whole.registry import market_view, web_view
from replicated_exchange.harness.whole.views import Gateway, MarketData
from replicated_exchange.harness.whole.world import NO_ANSWER, USERS, World

AGREEMENT_S: Final = 10.0
"""How long a view may lag behind. Candles and the list of instruments take a few seconds."""
_LAG_S: Final = 1.2
"""After this time most views are level, so few are read twice."""

Views: TypeAlias = dict[str, Callable[[], Awaitable[Rows]]]


class WrongViews(AssertionError):
    """The text has the name of each wrong view, and its first wrong row."""


def views_of(gateways: dict[str, Gateway], market_data: dict[str, MarketData]) -> Views:
    """The views of these processes, by name."""
    views: Views = {}
    for place, gateway in gateways.items():
        for one in web_view:
            views |= {f"{one.__name__} of {a} at {place}": partial(one, gateway, a) for a in USERS}
    for place, process in market_data.items():
        views |= {f"{one.__name__} at {place}": partial(one, process) for one in market_view}
    return views


def first_difference(seen: Sequence[Any], expected: Sequence[Any]) -> str:
    """The first wrong row; "" if there is none."""
    for place, (one, other) in enumerate(zip_longest(seen, expected)):
        if one != other:
            counts = f"it has {len(seen)} rows and should have {len(expected)}"
            return f"{counts}; row {place}\n    is        {one}\n    should be {other}"
    return ""


async def check(world: World, views: Views) -> dict[str, Sequence[Any]]:
    """Each view must agree with the nodes at one and the same event of an order. Returns the rows
    of each view; raises WrongViews."""
    rows: dict[str, Sequence[Any]] = {}
    wrong: dict[str, str] = {}
    checked_at, deadline_s = None, inf
    while True:
        await world.catch_up()
        if checked_at != len(world.truth.records):  # at first, and after a late request
            wrong, checked_at = dict.fromkeys(views, ""), len(world.truth.records)
            deadline_s = system.monotonic() + AGREEMENT_S
        elif not wrong:
            world.note(f"{len(views)} views agree")
            return rows
        elif system.monotonic() > deadline_s:
            raise WrongViews("\n".join(f"{name}: {text}" for name, text in wrong.items()))
        await asyncio.sleep(_LAG_S)
        if checked_at != len(world.truth.records):
            continue
        for name in wrong:
            try:
                rows[name], expected = await views[name]()
                wrong[name] = first_difference(rows[name], expected)
            except NO_ANSWER as error:
                wrong[name] = repr(error)
        wrong = {name: text for name, text in wrong.items() if text}
