"""The market of `Exchange(bars=...)`: its instruments, its history and its jumps."""

from __future__ import annotations

import asyncio
import contextlib
import warnings
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from itertools import islice
from operator import attrgetter
from pathlib import Path
from typing import Any, Final

from replicated_exchange.bars.reading import BarsSource, for_an_exchange, read_bars
from replicated_exchange.bars.series import DAY_S, Bar
from replicated_exchange.cluster.machine import system
from replicated_exchange.embedded.bar_jumps import ALWAYS_OPEN, Phases, plan_jump
from replicated_exchange.embedded.commands import Command
from replicated_exchange.embedded.configuration import Members
from replicated_exchange.embedded.services import Services
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import MARKET_DATA
from replicated_exchange.exchange.config.settings import trading_days
from replicated_exchange.exchange.config.simulated_traders import ACCOUNTS
from replicated_exchange.exchange.terminal.output import listed
from replicated_exchange.market.live.bar_desk import BarDesk, Play
from replicated_exchange.market.live.bar_history import at_own_times, store_past
from replicated_exchange.market.live.bar_path import on_tick
from replicated_exchange.market.live.bar_set_up import EMBEDDED_PLAY, terms_of
from replicated_exchange.market.live.bar_times import OwnTimes, ended_by, started_before
from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.local_time import local_date, local_time_ns
from replicated_exchange.oms.price import format_price, parse_price
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.trading_state import COLLECTING

_EARLIEST_NS: Final = int(datetime(1980, 1, 2, tzinfo=UTC).timestamp()) * SECOND_NS
_MINUTE_NS: Final = 60 * SECOND_NS
_DAY: Final = timedelta(days=1)
_POLL_S: Final = 0.05
_POLLS: Final = 200
_PACKAGE: Final = str(Path(__file__).parents[1])


class BarMarket:
    """Raises ValueError for wrong bars."""

    def __init__(self, source: BarsSource, instruments: Members | None) -> None:
        names = [*instruments] if isinstance(instruments, list | tuple | dict) else []
        is_named = isinstance(source, Mapping | list | tuple) or len(names) != 1
        found = for_an_exchange(read_bars(source, () if is_named else names))
        for caveat in (x for each in found.values() for x in each.caveats if x.is_warning):
            warnings.warn(f"{caveat.symbol}: {caveat.text}", skip_file_prefixes=(_PACKAGE,))
        self.play = Play(found, OwnTimes())
        self._series = self.play.series
        self._first = min(self._series.values(), key=lambda each: each[0].start_ns)
        self.zone = self._first.zone

    @property
    def usual_start(self) -> datetime:
        """The start of the first bar that the exchange's clock can show."""
        place = min(started_before(self._first, _EARLIEST_NS), len(self._first) - 1)
        return datetime.fromtimestamp(self._first[place].start_ns // SECOND_NS, self.zone)

    def instruments(self, given: Members | None, start_ns: int) -> Members:
        """The instruments of the bars, and the given ones, whose values take precedence."""
        if isinstance(given, str) or not isinstance(given, Sequence | Mapping | None):
            return given
        found: dict[str, Any] = {}
        for symbol in dict.fromkeys([*self._series, *(given or ())]):
            value = given.get(symbol, {}) if isinstance(given, Mapping) else {}
            keys = value if isinstance(value, Mapping) else {"reference_price": str(value)}
            found[symbol] = keys
            if series := self._series.get(symbol):
                tick, price = terms_of(series, start_ns)
                tick = parse_price(str(keys.get("tick_size", 0))) or tick
                texts = map(format_price, (tick, on_tick(price, tick)))
                found[symbol] = {
                    **dict(zip(("tick_size", "reference_price"), texts, strict=True)),
                    **keys,
                }
        return found

    def dates_without_bars(self, zone: tzinfo) -> list[date]:
        """Between the first bar and the last one. Bars of several days show no such dates."""
        if self._first.length_s > DAY_S:
            return []
        all_series, found = self._series.values(), []
        day = local_date(self._first[0].start_ns, zone)
        last = local_date(max(each[-1].start_ns for each in all_series), zone)
        while (day := day + _DAY) < last:
            start_ns, end_ns = (local_time_ns(each, time(), zone) for each in (day, day + _DAY))
            if all(ended_by(each, start_ns) == started_before(each, end_ns) for each in all_series):
                found.append(day)
        return found

    def give_to(self, traders: Command) -> None:
        """Make a command `sim traders` follow the bars, before it has had a turn."""
        traders.variables[EMBEDDED_PLAY] = self.play

    async def store_history(self, services: Services) -> None:
        """Store the bars that have ended. Raises ValueError if an instrument is not listed."""
        known = {one.symbol for each in services.partitions for one in each.config.instruments}
        if missing := sorted(self._series.keys() - known):
            raise ValueError(
                f"there are bars of {listed(missing)}, but the instruments are "
                f'{listed(sorted(known))}: name the instrument, as in bars={{"AAPL": "prices.csv"}}'
            )
        for symbol, series in self._series.items():
            self._store(services, symbol, islice(series, ended_by(series, system.time_ns())))

    def _store(self, services: Services, symbol: str, bars: Iterable[Bar]) -> None:
        for partition in services.partitions:
            if instrument := partition.config.by_name("instruments").get(symbol):
                past = at_own_times(self._series[symbol], bars)
                store_past(partition.config, symbol, instrument.tick_size, past, replaces=False)
                for each in partition.running.values():
                    if each.process.kind is MARKET_DATA and each.runs and each.has_started:
                        each.service.books.history.version += 1

    async def catch_up(self, services: Services) -> None:
        """Return when the books and the candles show the present."""
        await self._play(services, dict.fromkeys(self._series, 0))
        await services.settle()

    async def jump_to(self, services: Services, end_ns: int) -> None:
        """As Services.jump_to, with stops at which the bars on the way trade."""
        paced, zone = services.loop.paced, services.config.trading_day.time_zone
        skipped: dict[str, list[Bar]] = defaultdict(list)
        self.play.is_jumping = True
        try:
            with paced.jumping() if paced else contextlib.nullcontext():
                while (now_ns := system.time_ns()) < end_ns:
                    tomorrow = local_date(now_ns, zone) + _DAY
                    until_ns = min(local_time_ns(tomorrow, time(), zone), end_ns)
                    stops = self._stops(services, range(now_ns, until_ns), skipped)
                    for stop_ns in sorted(stops):
                        await self._store_before(services, skipped, stop_ns)
                        await services.jump_to(stop_ns)
                        await self._play(services, stops[stop_ns])
                    await self._store_before(services, skipped, until_ns)
                    await services.jump_to(until_ns, is_quiet=True)
                await self.catch_up(services)
                await self._store_before(services, skipped, end_ns + _MINUTE_NS)
        finally:
            self.play.is_jumping = False

    async def _store_before(
        self, services: Services, skipped: Mapping[str, list[Bar]], time_ns: int
    ) -> None:
        """Move the skipped bars before the minute of a time to the history. A stream reads each
        minute once, so they must be there before the clock passes them."""
        minute_ns, start_of = time_ns - time_ns % _MINUTE_NS, attrgetter("start_ns")
        due = {name: bisect_left(bars, minute_ns, key=start_of) for name, bars in skipped.items()}
        if any(due.values()):
            await services.settle()  # a stored bar takes its place after the preceding trade
        for symbol, count in due.items():
            if count:
                self._store(services, symbol, skipped[symbol][:count])
                del skipped[symbol][:count]

    def _stops(
        self, services: Services, span: range, skipped: dict[str, list[Bar]]
    ) -> dict[int, dict[str, int]]:
        """The stops within one date, each with the times up to which instruments then play. Adds
        the bars without a stop to `skipped`."""
        stops: dict[int, dict[str, int]] = defaultdict(dict)
        phases, has_orders = _phases(services.config, span.start), _users_have_orders(services)
        for symbol, desk in self.play.desks.items():
            plan = plan_jump(desk, span, phases, has_orders)
            skipped[symbol] += plan.skipped
            for time_ns, until_ns in plan.stops.items():
                stops[time_ns][symbol] = until_ns
        return stops

    async def _play(self, services: Services, until_ns: Mapping[str, int]) -> None:
        desks = self.play.desks
        for _ in range(_POLLS):
            if all(_sees_state(services, desks[each]) for each in until_ns if each in desks):
                break
            await asyncio.tasks.sleep(_POLL_S)
        has_strides = _users_have_orders(services)
        await asyncio.gather(
            *(
                desks[symbol].catch_up(time_ns, has_strides=has_strides)
                for symbol, time_ns in until_ns.items()
                if symbol in desks
            )
        )


def _phases(config: Config, now_ns: int) -> Phases:
    """Those of the running or the next trading day."""
    if (days := trading_days(config)) is None:
        return ALWAYS_OPEN
    schedule = days.schedule_at(now_ns)
    return schedule.phases if schedule else ()


def _states(services: Services) -> list[ExchangeState]:
    return [node.state for each in services.partitions if (node := each.leader_now())]


def _users_have_orders(services: Services) -> bool:
    sessions = (each for state in _states(services) for each in state.sessions.values())
    return any(each.open_orders and each.account.account not in ACCOUNTS for each in sessions)


def _sees_state(services: Services, desk: BarDesk) -> bool:
    """Whether a desk is connected, and knows of a phase that has just started."""
    for state in _states(services):
        if listing := state.listings.get(desk.series.symbol):
            is_call = listing.trading_state in COLLECTING
            real = TradingState.AUCTION_CALL if is_call else listing.trading_state
            is_open = is_call or real == TradingState.TRADING
            return not is_open or ((tick := desk.tick()) is not None and tick.state == real)
    return True
