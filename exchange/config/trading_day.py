"""The declaration of [trading_day] in exchange.toml."""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import date, datetime, time, tzinfo
from itertools import pairwise
from typing import Annotated, Any, Final
from zoneinfo import ZoneInfo

from msgspec import Meta

from replicated_exchange.exchange.config import keys
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.keys import Kind, list_of, matching, read_time, toml_text
from replicated_exchange.exchange.service.trading_day import Phase
from replicated_exchange.oms.events.codes import TradingState

CALLS_MAX: Final = 24
_WEEKDAYS: Final = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")


def read_date(value: Any) -> date:
    if type(value) is date:  # TOML's own local date
        return value
    if not isinstance(value, str) or len(value) != len("YYYY-MM-DD"):
        raise ValueError
    return datetime.strptime(value, "%Y-%m-%d").date()


def _read_call(text: str) -> tuple[time, time]:
    begins, ends = text.split("-")
    return read_time(begins), read_time(ends)


_DATES = Kind(list_of(read_date), "a date YYYY-MM-DD, in a list", '["2026-12-25"]')
_TIME_OR_NOTHING = Kind(keys.or_nothing(read_time), f'{keys.TIME.allowed}, or ""', '"09:28:00"')
_CALLS = Kind(
    list_of(matching(".+", _read_call), most=CALLS_MAX),
    f"HH:MM:SS-HH:MM:SS, at most {CALLS_MAX} of them in a list",
    '["12:00:00-12:02:00"]',
    lambda calls: toml_text([f"{begins}-{ends}" for begins, ends in calls]),
)
_WEEKDAY_NAMES = Kind(
    list_of(_WEEKDAYS.index, least=1),
    f"{', '.join(_WEEKDAYS)}, in a list of at least one",
    '["Mon", "Fri"]',
    lambda days: toml_text([_WEEKDAYS[day] for day in days]),
)


@dataclass(frozen=True, slots=True)
class TradingDaySection:
    """Schedule of the trading day. Without it operators open and close the market."""

    enabled: bool = False
    """true: the exchange follows this schedule. false: trading opens at the start, and operators
    control it (`exchange market --help`)."""
    time_zone: tzinfo = ZoneInfo("America/New_York")
    """Time zone of the trade dates, and of all times in this section. After a change,
    `exchange market time-zone` applies it to the trade dates."""
    weekdays: Annotated[tuple[int, ...], _WEEKDAY_NAMES] = (0, 1, 2, 3, 4)
    """Days of the week with trading."""
    holidays: Annotated[tuple[date, ...], _DATES] = ()
    """Dates without trading, such as 2026-12-25."""
    pre_open: Annotated[time | None, _TIME_OR_NOTHING] = time(7)
    """Orders are collected from this time on; "": not before the next phase."""
    opening_auction: Annotated[time | None, _TIME_OR_NOTHING] = time(9, 28)
    """From this time on the feed indicates the result of the opening auction, which trades at
    `continuous`. "": no indication; there is still an auction if there is a pre-open."""
    continuous: time = time(9, 30)
    """Continuous trading starts."""
    auction_calls: Annotated[tuple[tuple[time, time], ...], _CALLS] = ()
    """Auctions during the day, such as "12:00:00-12:02:00": orders are collected from the first
    time on, and trade at the second."""
    closing_auction: Annotated[time | None, _TIME_OR_NOTHING] = time(15, 50)
    """Orders are collected for the closing auction, which trades at `close`; "": there is none."""
    close: time = time(16)
    """The day ends: day orders expire, and the statistics of the day are published."""
    early_closes: Annotated[tuple[date, ...], _DATES] = ()
    """Dates on which trading ends at `early_close`, such as 2026-12-24."""
    early_close: time = time(13)
    """End of trading on these dates. The closing auction is as long as on other days."""
    night_orders: bool = False
    """true: between the end of a trading day and the next opening, REST, WebSocket and Alpaca's API
    [accept orders](../rules/trading-day.md#orders-while-the-market-is-closed), which wait for that
    opening. It also applies without a schedule. `exchange init` writes true."""
    call_after_outage_s: Annotated[int, Meta(ge=0, le=86_400)] = 120
    """After an outage during an auction call, the call continues for this long once gateways are
    connected, so that clients can cancel before the auction trades. This includes the call after a
    pause, also without a schedule. 0: an auction whose time has passed trades at once."""


def early_closing(day: TradingDaySection) -> TradingDaySection:
    """A day that ends early: without the auction calls that would not be over by then."""
    some_day = date(2000, 1, 1)
    earlier = datetime.combine(some_day, day.close) - datetime.combine(some_day, day.early_close)
    closing_auction = day.closing_auction
    if closing_auction is not None:
        closing_auction = (datetime.combine(some_day, closing_auction) - earlier).time()
    end = closing_auction or day.early_close
    calls = tuple(call for call in day.auction_calls if call[1] < end)
    return replace(day, closing_auction=closing_auction, close=day.early_close, auction_calls=calls)


def _named_phases(day: TradingDaySection) -> list[tuple[str, Phase]]:
    """The phases of a day with their keys, in the required order."""
    named: list[tuple[str, time | None, TradingState]] = [
        ("pre_open", day.pre_open, TradingState.PRE_OPEN),
        ("opening_auction", day.opening_auction, TradingState.OPENING_AUCTION),
        ("continuous", day.continuous, TradingState.TRADING),
    ]
    for begins, ends in day.auction_calls:
        named.append(("auction_calls", begins, TradingState.AUCTION_CALL))
        named.append(("auction_calls", ends, TradingState.TRADING))
    named.append(("closing_auction", day.closing_auction, TradingState.CLOSING_AUCTION))
    named.append(("close", day.close, TradingState.CLOSED))
    return [(name, Phase(begins, state)) for name, begins, state in named if begins is not None]


def phases(day: TradingDaySection) -> list[Phase]:
    """The phases of a day, one after the other."""
    return [phase for _, phase in _named_phases(day)]


def check_trading_day(day: TradingDaySection, clock_tick_ms: int) -> None:
    """Check that the phases are in order and the clock ticks. Raises ConfigError."""
    example = '"09:30:00", in the order of the keys'
    for (before, first), (name, second) in pairwise(_named_phases(day)):
        if second.begins <= first.begins:
            problem = f"{second.begins} is not after {first.begins} (trading_day.{before})"
            raise ConfigError(f"trading_day.{name}", problem, example)
    short = phases(early_closing(day))
    if day.early_closes and any(b.begins <= a.begins for a, b in pairwise(short)):
        problem = f"{day.early_close} leaves no time for continuous trading and the closing auction"
        raise ConfigError("trading_day.early_close", problem, '"13:00:00"')
    if day.enabled and clock_tick_ms == 0:
        problem = "is 0, but trading_day.enabled requires clock ticks"
        raise ConfigError("cluster.clock_tick_ms", problem, "1_000")
