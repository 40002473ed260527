"""Fills the charts of a new exchange with the trades of the offline market."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import closing

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.config.file import Config, reference_data
from replicated_exchange.exchange.config.process_table import MARKET_DATA
from replicated_exchange.market.history import history
from replicated_exchange.market.messages import SECOND_NS, Trade
from replicated_exchange.market.population import REALISTIC_PACE
from replicated_exchange.marketdata.candles.aggregation import MINUTE_S, Candle, join
from replicated_exchange.marketdata.candles.store import CandleStore, Minute, file_name


def write_past(config: Config, seed: int, seconds: int) -> None:
    """Store candles that end before the present minute, at the reference prices. Raises ValueError
    if the exchange has ever been started."""
    if any(config.data_dir.iterdir()):
        raise ValueError(
            f"{config.data_dir} is not empty: historical data can only be generated for a new "
            "exchange"
        )
    end_ns = int(system.time()) // MINUTE_S * MINUTE_S * SECOND_NS
    instruments, _, _ = reference_data(config)
    minutes = minutes_of(history(instruments, seed, end_ns, seconds, REALISTIC_PACE))
    for process in config.processes(MARKET_DATA):
        path = config.data_dir / process.name / file_name(config.marketdata.feed_session)
        with closing(CandleStore(path, config.trading_day.time_zone)) as store:
            store.add_past(minutes)


def minutes_of(trades: Iterable[Trade]) -> dict[Minute, Candle]:
    """The trades are numbered up to -1, so that each message of the feed comes after them."""
    trades = list(trades)
    minutes: dict[Minute, Candle] = {}
    for number, (time_ns, symbol, shares, price, *_) in enumerate(trades, -len(trades)):
        minute = (symbol, time_ns // SECOND_NS // MINUTE_S * MINUTE_S)
        candle = Candle(number, number, *(price, price, price, price), shares, 1, price * shares)
        minutes[minute] = join(minutes[minute], candle) if minute in minutes else candle
    return minutes
