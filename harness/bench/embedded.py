"""The CPU time that an embedded exchange needs."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from statistics import median
from typing import Any, Final

from replicated_exchange.embedded.exchange import Exchange

_CASH: Final = 100_000
_START_MINUTES: Final = 2
"""In these, the services store the reference data and sign the first checkpoints."""
_IDLE_MINUTES: Final = 10
_DAY_MINUTES: Final = 390


def measure_embedded(runs: int) -> dict[str, Any]:
    """The facts of `exchange dev bench embedded`."""
    used_s: defaultdict[str, list[float]] = defaultdict(list)

    @contextmanager
    def timed(name: str, repeats: int = 1) -> Iterator[None]:
        begun_s = time.process_time()
        yield
        used_s[name].append((time.process_time() - begun_s) / repeats)

    _week()  # imports all services and commands
    for _ in range(runs):
        with timed("ready_cpu_s"):
            exchange = Exchange()
        exchange.close()
        with Exchange(start="2027-03-01T10:00") as exchange:
            exchange.advance(minutes=_START_MINUTES)
            with timed("idle_minute_cpu_s", _IDLE_MINUTES):
                for _ in range(_IDLE_MINUTES):
                    exchange.advance(minutes=1)
        with timed("week_cpu_s"):
            _week()
    # One day is enough, because it is the sum of hundreds of equal minutes.
    with Exchange(start="2027-03-01T09:30") as exchange, timed("day_cpu_s"):
        _day(exchange)
    return {"runs": runs} | {name: round(median(each), 3) for name, each in used_s.items()}


def _day(exchange: Exchange) -> None:
    trader = exchange.trader()
    for _ in range(_DAY_MINUTES):
        order = trader.buy("AAPL", 1, "90.00")
        assert order.is_open, f"the exchange has not accepted {order}"
        exchange.advance(minutes=1)


def _week() -> None:
    with Exchange(
        start="2027-03-01T09:00",
        settings={"trading_day.enabled": True},
        accounts={"ANN": _CASH, "HOUSE": {}},
        positions={"HOUSE": {"AAPL": 200}},
    ) as exchange:
        for _ in range(5):
            for hour in ("10:00", "11:30", "13:00", "15:00"):
                exchange.jump_to(hour)
                exchange.trader("HOUSE").sell("AAPL", 10, "100.00")
                exchange.trader("ANN").buy("AAPL", 10, "100.00")
        exchange.jump_to("2027-03-09T09:00")
        settled = exchange.trader("ANN").portfolio().settled_cash
        assert settled == _CASH - 20 * 1_000, f"twenty trades have left {settled} of settled cash"
