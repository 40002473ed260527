"""instruments: what is listed, its rules, and what happens to its shares."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypedDict

import click

from replicated_exchange.exchange.commands import options
from replicated_exchange.exchange.commands.accounts.accounts import check_counted, check_known
from replicated_exchange.exchange.commands.amounts import price_of
from replicated_exchange.exchange.commands.breaches import breach_lines, breaches, reporting_calls
from replicated_exchange.exchange.commands.compliance.reference import (
    field_options,
    names_of_nodes,
    set_rows,
    take_rows,
)
from replicated_exchange.exchange.commands.dates import today, trade_calendar
from replicated_exchange.exchange.commands.nodes import (
    act,
    act_in_parts,
    act_or_fail,
    ask_all,
    end_if_waiting,
    proposals_in,
)
from replicated_exchange.exchange.commands.options import (
    COUNT,
    FILE,
    Failed,
    Function,
    acting_verb,
    check_symbol,
    cli,
)
from replicated_exchange.exchange.commands.parameters import emptiable_option
from replicated_exchange.exchange.commands.rates import BasisPoints, ask_about_rates
from replicated_exchange.exchange.commands.risk.limits import check_restrictable, set_restricted
from replicated_exchange.exchange.config.csv_file import read_csv_members
from replicated_exchange.exchange.config.differences import (
    INSTRUMENT_RULES,
    OLD_IN_FILE,
    not_routed,
)
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config, read_table
from replicated_exchange.exchange.config.instrument_names import names_in
from replicated_exchange.exchange.config.members import LARGEST_QUANTITY, InstrumentSection
from replicated_exchange.exchange.config.risk import SecurityRow
from replicated_exchange.exchange.terminal.output import Table, counted, joined, report, warn
from replicated_exchange.oms import commands, wire
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import CommandKind, SetStatus, SetTradingState
from replicated_exchange.oms.events import EventKind, TradingAction, TradingState
from replicated_exchange.oms.events.codes import DELISTING_REASON
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.operators.market import state_change
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.reference_data import HIGHEST_STOCK_LOCATE

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_TOGETHER: Final = 100
"""Rows in one command: orders of others must not wait for 8,000 instruments."""
_TERMS: Final = ("sector", "margin_bps", "average_volume", "hard_to_borrow")
"""The fields of SetSecurities, after the symbol."""
_MIDPOINT_BOOK: Final = "midpoint_book"
_RATES: Final = ("initial_bps", "short_bps")
"""The same of SetMarginRates."""


class Terms(TypedDict, total=False):
    """The values of an instrument that can change while it trades. An absent one stays as it is."""

    sector: str
    margin_bps: int
    average_volume: int
    hard_to_borrow: bool
    initial_bps: int
    short_bps: int
    restricted: bool
    midpoint_book: bool


@cli.group(epilog="Example: exchange instruments list")
def instruments() -> None:
    """Show and change what is listed; corporate actions.

    To add many instruments, put them into exchange.toml and run exchange config apply. Corporate
    actions apply to closed instruments, between two trading days.
    """


@options.config_verb(instruments, "list", "exchange instruments list")
def list_instruments(config: Config) -> None:
    """Show the name and the rules of each instrument."""
    names = names_in(config) | names_of_nodes(config)
    found = _by_symbol(config).values()
    rows = [{**each, "name": names.get(each["symbol"], "")} for each in found]
    shown = (
        "symbol",
        *(["name"] if any(names.values()) else []),
        *INSTRUMENT_RULES,
        *_TERMS,
        *_RATES,
        *([_MIDPOINT_BOOK] if any(row[_MIDPOINT_BOOK] for row in rows) else []),
        "status",
    )
    columns = [name for name in shown if rows and name in rows[0]]
    table = [
        row | {"tick_size": format_price(each["tick_size"])}
        for each, row in zip(found, rows, strict=True)
    ]
    report(rows, Table("instruments", table, columns))


def _by_symbol(config: Config) -> dict[str, answers.Instrument]:
    rows = ask_all(config, catalog.INSTRUMENTS)["instruments"]
    return {row["symbol"]: {**row, "midpoint_book": "midpoint_book" in row} for row in rows}


def _with_values(function: Function) -> Function:
    """The options that say rules and terms of an instrument; None for those that are not given."""
    quantity, option = click.IntRange(1, LARGEST_QUANTITY), partial(click.option, default=None)
    values = (
        option("--tick-size", help="Prices are multiples of it."),
        option("--lot-size", type=quantity, help="Quantities are multiples of it."),
        option("--price-band-bps", type=BasisPoints(1, 1_000_000), help="See [[instruments]]."),
        option("--max-quantity", type=quantity, help="Largest quantity of one order."),
        emptiable_option("--sector", help='The sector, for concentration limits; "" removes it.'),
        option("--margin-bps", type=BasisPoints(0, 1_000_000), help="Margin in 1/100 percent."),
        option("--initial-bps", type=BasisPoints(0, 1_000_000), help="0: that of the exchange."),
        option("--short-bps", type=BasisPoints(0, 1_000_000), help="0: that of the exchange."),
        option("--average-volume", type=COUNT, help="Average daily volume in shares; 0: unknown."),
        option("--hard-to-borrow/--easy-to-borrow", help="Whether short sales need a locate."),
        option(
            "--restricted/--not-restricted", help="Whether everybody's new orders are rejected."
        ),
        option(
            "--midpoint-book/--no-midpoint-book",
            help="Whether orders can choose a midpoint book. Removing it cancels its orders.",
        ),
    )
    for decorate in reversed(values):
        function = decorate(function)
    return function


def _terms_in(checked: Any) -> Terms:
    """The values of options or of a file's line, once SecurityRow has checked them."""
    terms: Terms = checked
    return terms


def _given(said: dict[str, Any]) -> tuple[dict[str, Any], Terms]:
    """(rules, terms) that the options name. Raises BadParameter, ConfigError."""
    given = {name: value for name, value in said.items() if value is not None}
    if "tick_size" in given:
        given["tick_size"] = price_of(given["tick_size"])
    rules: dict[str, Any] = {name: given.pop(name) for name in INSTRUMENT_RULES if name in given}
    read_table("instruments", SecurityRow, {k: v for k, v in given.items() if k != _MIDPOINT_BOOK})
    return rules, _terms_in(given)


@acting_verb(instruments, "add", "exchange instruments add NEWCO --reference-price 25.00")
@click.argument("symbol")
@click.option("--reference-price", required=True, help="Middle of the first price band.")
@_with_values
@field_options("instrument")
@click.option("--open", "opens", is_flag=True, help="Open it for continuous trading at once.")
@options.yes_option
def add(
    config: Config, symbol: str, reference_price: str, opens: bool, yes: bool, **said: Any
) -> None:
    """List an instrument while the exchange trades.

    Without --open it is closed until the schedule or `exchange market open SYMBOL` opens it. To add
    many instruments, put them into exchange.toml and run `exchange config apply`.
    """
    identifiers = take_rows("instrument", symbol, said)
    rules, terms = _given(said)
    named = read_table("instruments add", InstrumentSection, {"symbol": symbol})
    new = replace(named, reference_price=price_of(reference_price), **rules)
    known = _by_symbol(config)
    if symbol in known:
        raise Failed(f"{symbol} is listed already: `exchange instruments change` changes it")
    if len(known) >= HIGHEST_STOCK_LOCATE:
        raise Failed(f"the feed cannot number more than {len(known):,} symbols")
    _check_terms(config, {symbol: terms}, yes=yes)
    prices = (new.tick_size, new.lot_size, new.reference_price)
    row = (symbol, *prices, new.price_band_bps, new.max_quantity)
    command = commands.AddReferenceData(CommandKind.ADD_REFERENCE_DATA, (row,), (), ())
    later = [*terms, *(row[2] for row in identifiers)]
    then = f"; then set {joined(later)} with exchange instruments change {symbol}" if later else ""
    opening = f"; then type exchange market open {symbol}" * opens
    act_or_fail(config, command, then + opening)
    waiting = set_rows(config, identifiers, today(trade_calendar(config)))
    end_if_waiting(waiting + _set_terms(config, _by_symbol(config), {symbol: terms}), opening)
    sentence = (
        f"{symbol} is listed, and closed until the schedule or `exchange market open {symbol}` "
        "opens it"
    )
    if opens:
        sentence = _open(config, symbol)
    for warning in not_routed(config.whole or config, [symbol]):
        warn(warning)
    report(_by_symbol(config)[symbol], sentence)


def _open(config: Config, symbol: str) -> str:
    """Open a new instrument, and return a sentence about it."""
    events = act_or_fail(config, state_change(symbol, TradingState.TRADING))
    actions = (
        wire.read(TradingAction, each) for each in events if each[0] == EventKind.TRADING_ACTION
    )
    if any((one.symbol, one.trading_state) == (symbol, TradingState.TRADING) for one in actions):
        return f"{symbol} is listed, and open for trading"
    return f"{symbol} is listed, but does not trade yet: `exchange market status` shows why"


@acting_verb(instruments, "change", "exchange instruments change AAPL --margin-bps 5000")
@click.argument("symbol")
@_with_values
@field_options("instrument")
@options.yes_option
def change(config: Config, symbol: str, yes: bool, **said: Any) -> None:
    """Change the values of an instrument; those that are not named stay.

    Tick size, lot size, price band and largest quantity change only while it is closed, and
    another tick size cancels its open orders. All other values change at any time.
    """
    identifiers = take_rows("instrument", symbol, said)
    rules, terms = _given(said)
    if not (rules or terms or identifiers):
        raise click.UsageError("name a value, such as --tick-size 0.05 or --margin-bps 5000")
    known = _by_symbol(config)
    check_symbol(symbol, list(known))
    _check_terms(config, {symbol: terms}, yes=yes)
    waiting = []
    if rules:
        row: Any = (symbol, *map(rules.get, INSTRUMENT_RULES))
        command = commands.ChangeInstruments(CommandKind.CHANGE_INSTRUMENTS, (row,))
        waiting = proposals_in(act(config, command))
    waiting += set_rows(config, identifiers, today(trade_calendar(config)))
    end_if_waiting(waiting + _set_terms(config, known, {symbol: terms}))
    is_in_file = symbol in (config.whole or config).by_name("instruments")
    hint = OLD_IN_FILE if is_in_file and (rules or _MIDPOINT_BOOK in terms) else ""
    now = _by_symbol(config)[symbol]
    names = (*rules, *terms, "status")
    if not identifiers and all(now.get(name) == known[symbol].get(name) for name in names):
        report(now, f"{symbol} has these values already: nothing is changed")
    else:
        report(now, f"{symbol} is changed{hint}")


def _check_terms(config: Config, wanted: dict[str, Terms], *, yes: bool) -> None:
    """Raise ExitWith for terms that mean nothing to an exchange that does not count, or that cannot
    take effect. Ask about a margin rate that is probably mistyped."""
    if restricted := _restrictions(wanted):
        check_restrictable(config, Scope.EVERYBODY, "", restricted)
    if any(name in terms for terms in wanted.values() for name in (*_TERMS, *_RATES)):
        check_counted(config)
    ask_about_rates(wanted, yes=yes)


def _set_terms(
    config: Config, known: dict[str, answers.Instrument], wanted: dict[str, Terms]
) -> list[int]:
    """Give instruments the terms that are named, by symbol; they keep all others. Return the
    numbers of the changes that wait for a second operator. Raises ExitWith."""
    rows = [
        (
            symbol,
            terms.get("sector"),
            terms.get("margin_bps"),
            terms.get("average_volume"),
            terms.get("hard_to_borrow"),
        )
        for symbol, terms in wanted.items()
        if _differ(terms, known.get(symbol, {}), _TERMS)
    ]
    command = partial(commands.SetSecurities, CommandKind.SET_SECURITIES)
    rates = [
        (symbol, terms.get("initial_bps"), terms.get("short_bps"))
        for symbol, terms in wanted.items()
        if _differ(terms, known.get(symbol, {}), _RATES)
    ]
    set_rates = partial(commands.SetMarginRates, CommandKind.SET_MARGIN_RATES)
    waiting: list[int] = []
    if rows or rates:
        with reporting_calls(config) as waiting:
            waiting.extend(act_in_parts(config, rows, _TOGETHER, command))
            waiting.extend(act_in_parts(config, rates, _TOGETHER, set_rates))
    books = [
        (symbol, terms[_MIDPOINT_BOOK])
        for symbol, terms in wanted.items()
        if _MIDPOINT_BOOK in terms
    ]
    set_books = partial(commands.SetMidpointBooks, CommandKind.SET_MIDPOINT_BOOKS)
    waiting += act_in_parts(config, books, _TOGETHER, set_books)
    if restricted := _restrictions(wanted):
        waiting += set_restricted(config, Scope.EVERYBODY, "", restricted)
    return waiting


def _differ(terms: Terms, present: Mapping[str, object], names: Sequence[str]) -> bool:
    return any(terms.get(name) != present.get(name) for name in names if name in terms)


def _restrictions(wanted: dict[str, Terms]) -> dict[str, bool]:
    return {name: each["restricted"] for name, each in wanted.items() if "restricted" in each}


def read_securities(file: Path, columns: Sequence[str] = ()) -> dict[str, tuple[str, Terms]]:
    """(place, the terms that its line names) by symbol. Raises ConfigError."""
    found: dict[str, tuple[str, Terms]] = {}
    for place, table in read_csv_members(file, SecurityRow, "symbol", columns, warn):
        row = read_table(place, SecurityRow, table)
        if not row.symbol:
            raise ConfigError(f"{place}.symbol", "is missing", "AAPL")
        if row.symbol in found:
            problem = f"{row.symbol!r} appears twice, first in {found[row.symbol][0]}"
            raise ConfigError(f"{place}.symbol", problem, "one line for each instrument")
        found[row.symbol] = (
            place,
            _terms_in({name: getattr(row, name) for name in table if name != "symbol"}),
        )
    return found


@acting_verb(instruments, "import-risk", "exchange instruments import-risk securities.csv")
@click.argument("file", type=FILE)
@options.column_option
@options.yes_option
def import_risk(config: Config, file: Path, columns: tuple[str, ...], yes: bool) -> None:
    """Set sector, margin and average volume of instruments.

    FILE is CSV as spreadsheets save it, with the column symbol and any of sector, margin_bps,
    initial_bps, short_bps, average_volume, hard_to_borrow and restricted. A column that is missing
    and an empty cell leave the value as it is.
    """
    lines, known = read_securities(file, columns), _by_symbol(config)
    for symbol, (place, _) in lines.items():
        check_known(place, "instrument", symbol, known)
    wanted = {symbol: terms for symbol, (_, terms) in lines.items()}
    _check_terms(config, wanted, yes=yes)
    end_if_waiting(_set_terms(config, known, wanted))
    report({"instruments": len(lines)}, f"{counted(len(lines), 'instrument', 'is', 'are')} set")


@acting_verb(instruments, "delist", "exchange instruments delist OLDCO --reason 'bankruptcy'")
@click.argument("symbol")
def delist(config: Config, symbol: str) -> None:
    """Delist an instrument, and cancel its open orders.

    Positions stay but no longer count as collateral, and the feed shows a halt. To list it again,
    type `exchange risk kill-switch --everybody --symbol SYMBOL --status active`, then `exchange
    market resume SYMBOL`.
    """
    check_symbol(symbol, list(_by_symbol(config)))
    everybody, halted = int(Scope.EVERYBODY), int(Status.HALTED)
    act_or_fail(config, SetStatus(CommandKind.SET_STATUS, everybody, "", symbol, halted))
    state = int(TradingState.HALTED)
    command = SetTradingState(CommandKind.SET_TRADING_STATE, symbol, state, DELISTING_REASON)
    calls = breaches(config, map(decode, act_or_fail(config, command)))
    sentence = f"{symbol} is delisted: it cannot be traded, and no longer counts as collateral"
    report({"symbol": symbol, "in_breach": calls}, sentence, *breach_lines(calls))
