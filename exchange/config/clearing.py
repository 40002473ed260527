"""The declaration of [clearing] in exchange.toml and of its CSV files, and the commands that set
these rules."""

from __future__ import annotations

import re
from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated, Any, Final, TypeAlias

from replicated_exchange.exchange.config.csv_dates import readings_of
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.keys import NAMES, SYMBOL, Kind, list_of, toml_text
from replicated_exchange.exchange.config.trading_day import read_date
from replicated_exchange.oms.commands.clearing import (
    ExpectLedger,
    SetClearingMember,
    SetClearingRules,
)
from replicated_exchange.oms.commands.kinds import Command, CommandKind
from replicated_exchange.oms.settlement_dates import (
    DEFAULT_CYCLE,
    DEFAULT_PENALTY_PPM,
    HIGHEST_PENALTY_PPM,
    LONGEST_CYCLE,
    MOST_HOLIDAYS,
    SATURDAY_AND_SUNDAY,
    WEEKDAYS,
    as_number,
    date_text,
    is_date,
)

BySymbol: TypeAlias = tuple[tuple[str, int], ...]

ROWS_TOGETHER: Final = 500
"""Cycles and rates in one command."""
_PPM_PER_BPS: Final = 100


def read_cycle(value: Any) -> int:
    """Read "T+1", or 1."""
    found = re.fullmatch(rf"(?:T ?\+ ?)?([0-{LONGEST_CYCLE}])", str(value), re.IGNORECASE)
    if found is None:
        raise ValueError
    return int(found[1])


def read_penalty(value: Any) -> int:
    """Read basis points with at most two decimals, or a percentage, as millionths."""
    text = str(value)
    if percent := re.fullmatch(r"([0-9]{1,2}(?:\.[0-9]{1,4})?) ?%", text):
        text = f"{Decimal(percent[1]) * 100:.2f}"
    found = re.fullmatch(r"([0-9]{1,3})(?:\.([0-9]{1,2}))?", text)
    if found is None:
        raise ValueError
    ppm = int(found[1]) * _PPM_PER_BPS + int((found[2] or "").ljust(2, "0"))
    if ppm > HIGHEST_PENALTY_PPM:
        raise ValueError
    return ppm


def penalty_text(ppm: int) -> str:
    return f"{ppm // _PPM_PER_BPS}.{ppm % _PPM_PER_BPS:02}"


def read_settlement_date(value: Any) -> int:
    """Read YYYY-MM-DD, as YYYYMMDD."""
    number = as_number(read_date(value))
    if not is_date(number):
        raise ValueError
    return number


def read_weekend(names: Any) -> tuple[int, ...]:
    """Read a list of names such as "Sat", as numbers from 1 for Monday."""
    known = list(WEEKDAYS.values())
    days = set(list_of(lambda name: known.index(str(name).strip().lower()) + 1)(names))
    if len(days) == len(known):
        raise ValueError
    return tuple(sorted(days))


def _by_symbol(kind: Kind) -> Kind:
    def read(table: Any) -> BySymbol:
        if not isinstance(table, dict):
            raise ValueError
        return tuple((SYMBOL.read(symbol), kind.read(value)) for symbol, value in table.items())

    def write(rows: BySymbol) -> str:
        pairs = ", ".join(f"{toml_text(symbol)} = {kind.write(value)}" for symbol, value in rows)
        return f"{{ {pairs} }}" if pairs else "{}"

    allowed = f"a table of symbols, each with {kind.allowed}"
    return Kind(read, allowed, f"{{ AAPL = {kind.example} }}", write)


CYCLE: Final = Kind(read_cycle, f"T+0 to T+{LONGEST_CYCLE}", '"T+2"', lambda days: f'"T+{days}"')
PENALTY: Final = Kind(
    read_penalty,
    f"basis points from 0 to {HIGHEST_PENALTY_PPM // _PPM_PER_BPS} with at most two decimals",
    '"0.50"',
    lambda ppm: toml_text(penalty_text(ppm)),
)
DATE: Final = Kind(read_settlement_date, "a date YYYY-MM-DD from 1970 to 2999", '"2027-10-11"')


def _read_date_in_a_file(cell: object) -> str:
    (day,) = readings_of(str(cell))  # raises ValueError unless the cell has exactly one meaning
    return day.isoformat()


_DATE_IN_A_FILE: Final = Kind(_read_date_in_a_file, "an unambiguous date", '"2027-10-11"')
WEEKEND: Final = Kind(
    read_weekend,
    "at most six of Mon, Tue, Wed, Thu, Fri, Sat and Sun, in a list",
    '["Fri", "Sat"]',
    lambda days: toml_text([WEEKDAYS[day].title() for day in days]),
)
_HOLIDAYS: Final = Kind(
    list_of(read_settlement_date, most=MOST_HOLIDAYS),
    f"a date YYYY-MM-DD, at most {MOST_HOLIDAYS:,} of them in a list",
    '["2027-10-11"]',
    lambda dates: toml_text([date_text(each) for each in dates]),
)


@dataclass(frozen=True, slots=True)
class ClearingSection:
    """The [rules of settlement](../rules/clearing.md#end-of-day-settlement-runs) with which a new
    exchange starts. On an existing exchange, `exchange clearing set --from-file` applies them."""

    settled_cash: bool = False
    """Whether only settled cash can be withdrawn. `exchange init` turns it on."""
    automatic: bool = True
    """Whether an exchange with a store settles each date by itself."""
    restrict_fails: bool = True
    """Whether an account that does not close out a fail needs a locate for further short sales,
    and whether a debt from settlement restricts its debtor."""
    cycle: Annotated[int, CYCLE] = DEFAULT_CYCLE
    """Settlement days from a trade to its settlement."""
    cycles: Annotated[BySymbol, _by_symbol(CYCLE)] = ()
    """Settlement cycles of individual instruments, which replace `cycle`."""
    weekend: Annotated[tuple[int, ...], WEEKEND] = tuple(sorted(SATURDAY_AND_SUNDAY))
    """Days of the week on which nothing settles."""
    holidays: Annotated[tuple[int, ...], _HOLIDAYS] = ()
    """Dates on which nothing settles. `trading_day.holidays` lists the dates without trading."""
    penalty_bps: Annotated[int, PENALTY] = DEFAULT_PENALTY_PPM
    """Penalty for each day of a fail, in 1/100 percent of its value."""
    penalties_bps: Annotated[BySymbol, _by_symbol(PENALTY)] = ()
    """Penalties of individual instruments, which replace `penalty_bps`."""
    market_makers: Annotated[tuple[str, ...], NAMES] = ()
    """Accounts that have three settlement days to close out a fail."""
    allocators: Annotated[tuple[str, ...], NAMES] = ()
    """Accounts that may allocate their orders to other accounts of their firm."""


def _as_text(kind: Kind) -> Kind:
    """A cell that keeps its text, so that an empty one differs from every value."""
    return kind._replace(read=lambda cell: (kind.read(cell), str(cell))[1], write=toml_text)


@dataclass(frozen=True, slots=True)
class InstrumentRow:
    """A line of a file of settlement rules."""

    symbol: Annotated[str, SYMBOL] = ""
    cycle: Annotated[str, _as_text(CYCLE)] = ""
    """Settlement days from a trade to its settlement."""
    first_date: Annotated[str, _DATE_IN_A_FILE] = ""
    """First trade date of that cycle."""
    penalty_bps: Annotated[str, _as_text(PENALTY)] = ""
    """Penalty for each day of a fail."""


@dataclass(frozen=True, slots=True)
class HolidayRow:
    """A line of a file of settlement holidays."""

    date: Annotated[str, _DATE_IN_A_FILE] = ""


def check_clearing(
    section: ClearingSection, symbols: Container[str], accounts: Container[str], is_counted: bool
) -> None:
    """Raise ConfigError for rules that the exchange would refuse."""
    for key in ("cycles", "penalties_bps"):
        for symbol, _ in getattr(section, key):
            if symbol not in symbols:
                problem = f"{symbol!r} is not one of [[instruments]]"
                raise ConfigError(f"clearing.{key}", problem, '{ AAPL = "T+2" }')
    for key in ("market_makers", "allocators"):
        for name in getattr(section, key):
            if name not in accounts:
                problem = f"{name!r} is not one of [[accounts]]"
                raise ConfigError(f"clearing.{key}", problem, '["ACC1"]')
    if section.allocators and not is_counted:
        problem = "allocations move cash and positions, but this exchange does not track balances"
        raise ConfigError("clearing.allocators", problem, "risk.enabled = true")


def rules_in_parts(
    cycles: Sequence[tuple[str, int, int]], rates: Sequence[tuple[str, int]]
) -> Iterator[SetClearingRules]:
    for at in range(0, max(len(cycles), len(rates)), ROWS_TOGETHER):
        part = slice(at, at + ROWS_TOGETHER)
        kind = CommandKind.SET_CLEARING_RULES
        yield SetClearingRules(kind, tuple(cycles[part]), penalty_rates=tuple(rates[part]))


def clearing_commands(section: ClearingSection, *, has_ledger: bool, is_new: bool) -> list[Command]:
    """The commands that give an exchange these rules. For a new one they leave out what it has
    anyway. Runs and restrictions need the ledger of the post-trade process."""
    usual = ClearingSection() if is_new else None
    automatic, restricts = has_ledger and section.automatic, has_ledger and section.restrict_fails
    general = SetClearingRules(CommandKind.SET_CLEARING_RULES, holidays=section.holidays)
    if not usual or section.cycle != usual.cycle:
        general = general._replace(cycles=(("", 0, section.cycle),))
    if not usual or section.weekend != usual.weekend:
        general = general._replace(weekend=section.weekend)
    if not usual or section.penalty_bps != usual.penalty_bps:
        general = general._replace(penalty_rates=(("", section.penalty_bps),))
    if not usual or section.settled_cash or automatic or restricts:
        general = general._replace(
            settled_cash=section.settled_cash, automatic=automatic, restrict_fails=restricts
        )
    states_ledger = is_new and has_ledger and section.settled_cash
    cycles = [(symbol, 0, days) for symbol, days in section.cycles]
    return [
        *([ExpectLedger(CommandKind.EXPECT_LEDGER, has_ledger)] if states_ledger else ()),
        *([general] if general != SetClearingRules(general.kind) else ()),
        *rules_in_parts(cycles, section.penalties_bps),
        *(
            SetClearingMember(
                CommandKind.SET_CLEARING_MEMBER,
                name,
                None,
                name in section.market_makers or None,
                name in section.allocators or None,
            )
            for name in dict.fromkeys((*section.market_makers, *section.allocators))
        ),
    ]
