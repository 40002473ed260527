"""Prepares a running exchange for bars: instruments, history, and the place in the file."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from datetime import datetime
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.bars.series import DAY_S, Series
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.exchange.commands.dates import is_date_alone, time_option, trade_calendar
from replicated_exchange.exchange.commands.nodes import act_or_fail, ask, partition_with
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.members import InstrumentSection
from replicated_exchange.exchange.terminal.output import counted
from replicated_exchange.market.live.bar_desk import Play
from replicated_exchange.market.live.bar_history import before_slot, candle_files, store_past
from replicated_exchange.market.live.bar_path import LOW_PRICE, on_tick
from replicated_exchange.market.live.bar_times import (
    SHORTEST_NS,
    PacedTimes,
    Position,
    Slots,
    ended_by,
    started_before,
)
from replicated_exchange.market.live.blotter import CannotTrade
from replicated_exchange.market.live.set_up import POSITION_FILE, held_by, local_gateways
from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.marketdata.candles.history import INTERVAL_S
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.commands import AddReferenceData, CommandKind, ResumeTrading
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.queries import catalog

EMBEDDED_PLAY: Final = ContextVar[Play | None]("play", default=None)
"""The bars that an embedded exchange gives to its traders, in place of files."""
USUAL_HISTORY: Final = 250
_STARTING_NS: Final = 5 * SECOND_NS
_VERSION: Final = 1
_DEFAULTS: Final = InstrumentSection()


def terms_of(series: Series, file_ns: int) -> tuple[int, int]:
    """Tick size and reference price of a new instrument: the close of the date before."""
    calendar = Calendar(series.zone)
    ended = ended_by(series, calendar.bounds(calendar.date_of(file_ns))[0])
    lowest = min(bar.low for bar in islice(series, max(ended - 1, 0), None))
    tick = 1 if lowest < LOW_PRICE else _DEFAULTS.tick_size
    return tick, on_tick(series[ended - 1].close if ended else series[0].open, tick)


def _time_text(series: Series, time_ns: int) -> str:
    moment = datetime.fromtimestamp(time_ns // SECOND_NS, series.zone)
    return f"{moment:%Y-%m-%d}" if series.length_s >= DAY_S else f"{moment:%Y-%m-%d %H:%M}"


class Choice(NamedTuple):
    """The bars from `first_ns` of the file on are played, each in `length_s`."""

    series: Mapping[str, Series]
    first_ns: int
    length_s: int

    @classmethod
    def of(cls, series: Mapping[str, Series], start: str | None, length_s: int) -> Choice:
        """Raises ValueError and UsageError."""
        one = max(series.values(), key=lambda each: each[0].start_ns)
        for other in series.values():
            if other.length_s != one.length_s:
                raise ValueError(
                    f"the bars of {one.symbol} and {other.symbol} have different lengths: give "
                    "files of one length"
                )
            if other.zone != one.zone and one.length_s >= DAY_S:
                raise ValueError(
                    f"the days of {one.symbol} and {other.symbol} are in different time zones: "
                    "choose one with --bars-time-zone"
                )
        if one.length_s < DAY_S <= length_s:
            raise ValueError("--bar-length 1d needs daily bars: choose a shorter length")
        if start is None:
            return cls(series, one[min(len(one) // 2, USUAL_HISTORY)].start_ns, length_s)
        calendar = Calendar(one.zone)
        first_ns = time_option("--first-bar", start, calendar, calendar.date_of(one[0].start_ns))
        if is_date_alone(start):  # it stands for the end of its date
            first_ns, _ = calendar.bounds(calendar.date_of(first_ns - 1))
        if first_ns > (last_ns := max(each[-1].start_ns for each in series.values())):
            raise ValueError(
                f"--first-bar is after the last bar: give {_time_text(one, last_ns)} or earlier"
            )
        return cls(series, max(first_ns, min(e[0].start_ns for e in series.values())), length_s)


def prepare(config: Config, choice: Choice, say: Callable[[str], None]) -> Play:
    """Continue the play of the same choice, or start one. Raises CannotTrade and ExitWith."""
    series, day = choice.series, config.trading_day
    known = {each.symbol: each for each in held_by(config).instruments}
    ticks = {symbol: each.tick_size for symbol, each in known.items()}
    for symbol in sorted(series.keys() - ticks.keys()):
        ticks[symbol], price = terms_of(series[symbol], choice.first_ns)
        _list(config, symbol, ticks[symbol], price)
        say(f"added the instrument {symbol}")
    slots = Slots(choice.length_s, trade_calendar(config), (day.continuous, day.close))
    partition, gateway = local_gateways(config)[0]
    path = partition.data_dir / gateway.name / POSITION_FILE
    firsts = {symbol: list(each[0]) for symbol, each in series.items()}
    key = [_VERSION, firsts, choice.first_ns, choice.length_s]

    def save(position: Position) -> None:
        with contextlib.suppress(OSError):  # a full disk does not stop the traders
            write_file(path, json.dumps([key, position]).encode())

    if (position := _saved(path, key)) is None:
        system.sleep(1.5 * INTERVAL_S)  # until the candles have the latest trades
        slot_ns = slots.at(system.time_ns() + SHORTEST_NS + _STARTING_NS).start
        for symbol, past in before_slot(series, choice.first_ns, slots, slot_ns):
            if not candle_files(own := partition_with(config, symbol)):
                say(f"{symbol} gets no history: {own.data_dir} has no candles of market data")
            store_past(own, symbol, ticks[symbol], past, replaces=True)
            _, price = terms_of(series[symbol], choice.first_ns)
            if symbol in known and known[symbol].reference_price != price:
                say(
                    f"{symbol} is listed already: until the exchange's next close, its change of "
                    f"the day does not count from the file's close of {format_price(price)}"
                )
        save(position := Position(choice.first_ns - 1, slot_ns, slot_ns))
    for symbol, each in series.items():
        is_running = system.time_ns() in range(position.start_ns, position.end_ns)
        if (over := started_before(each, position.file_ns + (not is_running))) < len(each):
            say(
                f"{symbol}: playing {counted(len(each) - over, 'bar')} from "
                f"{_time_text(each, each[over].start_ns)}, after {counted(over, 'earlier bar')}"
            )
    return Play(series, PacedTimes(series, slots, position, save))


def _saved(path: Path, key: object) -> Position | None:
    try:
        found, position = json.loads(path.read_bytes())
        return Position(*map(int, position)) if found == key else None
    except FileNotFoundError:
        return None
    except (OSError, ValueError, TypeError) as error:
        raise CannotTrade(
            f"{path} cannot be read ({error}): delete it, and choose the next bar with --first-bar"
        ) from error


def _list(config: Config, symbol: str, tick: int, price: int) -> None:
    """Add an instrument, and open it if the market trades."""
    row = (symbol, tick, 1, price, _DEFAULTS.price_band_bps, _DEFAULTS.max_quantity)
    then = f"; then run `exchange market open {symbol}`, and start the traders again"
    act_or_fail(config, AddReferenceData(CommandKind.ADD_REFERENCE_DATA, (row,), (), ()), then)
    others = ask(config, catalog.MARKET)["instruments"]
    if any(each["trading_state"] == TradingState.TRADING.name for each in others):
        resume = ResumeTrading(CommandKind.RESUME_TRADING, symbol, "")
        act_or_fail(config, resume, "; then start the traders again")
