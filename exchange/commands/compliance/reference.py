"""reference: the identifiers of the exchange, its instruments and its members, for regulators."""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Final, TypeAlias

import click

from replicated_exchange.exchange.commands import options
from replicated_exchange.exchange.commands.dates import DATE_OF_RULES, today, trade_calendar
from replicated_exchange.exchange.commands.nodes import act_in_parts, ask_all, end_if_waiting
from replicated_exchange.exchange.commands.options import (
    FILE,
    Function,
    acting_verb,
    cli,
    config_verb,
)
from replicated_exchange.exchange.commands.parameters import emptiable_option
from replicated_exchange.exchange.config.csv_file import read_csv_members
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config, read_table
from replicated_exchange.exchange.config.instrument_names import FROM_THE_START, name_rows, names_in
from replicated_exchange.exchange.config.keys import LABEL, SYMBOL
from replicated_exchange.exchange.terminal.output import (
    Table,
    counted,
    joined,
    listed,
    report,
    warn,
)
from replicated_exchange.oms.commands import CommandKind, SetIdentifiers
from replicated_exchange.oms.identifiers import (
    CAPACITIES,
    FIELDS,
    INSTRUMENT_KINDS,
    ROWS_MAX,
    value_problem,
)
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.oms.state.identifiers import Identifiers

Row: TypeAlias = tuple[str, str, str, str]

_HELP: Final = {
    "mic": "Market identifier code (ISO 10383).",
    "currency": "The one currency of all prices (ISO 4217). Nothing is converted.",
    "imid": "For CAT: CRD number and ID, as in 123:ABCD.",
    "name": "Name of the instrument, for the pages, REST, FIX and exports.",
    "kind": f"One of {', '.join(INSTRUMENT_KINDS)}.",
    "isin": "ISIN; its check digit is verified.",
    "lei": "Legal entity identifier; its check digits are verified.",
    "capacity": f"One of {', '.join(CAPACITIES)}.",
    "client": "Short code of the client; 0: none, 1: several, 2: not yet allocated.",
    "decision": "Short code of the person or algorithm that decides to invest.",
    "execution": "Short code of the person or algorithm that executes; 3: the client.",
    "direct_access": "yes or no: direct electronic access.",
    "market_making": "yes or no: liquidity provision.",
}
_RESERVED_FOR_OTHER_ROLES: Final = {
    "client": ("3",),
    "decision": ("1", "2", "3"),
    "execution": ("1", "2"),
}
from_option: Final = click.option(
    "--from",
    "start",
    default="today",
    type=DATE_OF_RULES,
    help="The first day on which the value applies; it may be in the past.  [default: today]",
)


@dataclass(frozen=True, slots=True)
class _Line:
    symbol: Annotated[str, SYMBOL] = ""
    name: Annotated[str, LABEL] = ""
    kind: Annotated[str, LABEL] = ""
    isin: Annotated[str, LABEL] = ""


def field_options(scope: str) -> Callable[[Function], Function]:
    """An option for each field of a scope; None if it is not given."""

    def decorate(function: Function) -> Function:
        for field in reversed(list(FIELDS[scope])):
            about = f'{_HELP[field]} "" removes it.'
            function = emptiable_option(f"--{field.replace('_', '-')}", help=about)(function)
        return function

    return decorate


def take_rows(scope: str, name: str, said: dict[str, str | None]) -> list[Row]:
    """Remove the values of `field_options` from `said`, and check them. Raises UsageError."""
    values = {field: said.pop(field) for field in FIELDS[scope]}
    rows = [(scope, name, field, value) for field, value in values.items() if value is not None]
    for _, _, field, value in rows:
        if problem := value_problem(scope, field, value):
            raise click.UsageError(problem)
        if value in _RESERVED_FOR_OTHER_ROLES.get(field, ()):
            problem = f"{field} cannot be {value}: that short code is reserved for another role"
            raise click.UsageError(problem)
    return rows


def set_rows(config: Config, rows: Sequence[Row], date: int) -> list[int]:
    """Return the numbers of the changes that wait for a second operator. Raises ExitWith."""
    command = partial(SetIdentifiers, CommandKind.SET_IDENTIFIERS, date)
    return act_in_parts(config, rows, ROWS_MAX, command)


def identifiers_of_nodes(config: Config) -> Identifiers:
    fields = ask_all(config, catalog.IDENTIFIERS)["identifiers"]
    return Identifiers((*key, *dated) for *key, values in fields for dated in values)


def names_of_nodes(config: Config) -> dict[str, str]:
    """Today's names of the instruments that have or had one on the exchange."""
    known, date = identifiers_of_nodes(config), today(trade_calendar(config))
    named = (name for _, name, field, start, _ in known.rows() if field == "name" and start <= date)
    return {symbol: known.value("instrument", symbol, "name", date) for symbol in named}


def apply_names(
    config: Config, symbols: Container[str], added: Container[str], *, changes: bool
) -> tuple[list[str], list[int]]:
    """Give the listed instruments the names of the file: those without a name, and with `changes`
    all. Return sentences, and the numbers of the changes that wait. The name of an instrument that
    was just `added` gets no sentence."""
    wanted = {symbol: name for symbol, name in names_in(config).items() if symbol in symbols}
    held = names_of_nodes(config) if wanted else {}
    new = {symbol: name for symbol, name in wanted.items() if symbol not in held}
    other = {symbol: name for symbol, name in wanted.items() if held.get(symbol, name) != name}
    waiting = set_rows(config, name_rows(new), FROM_THE_START)
    named = [symbol for symbol in new if symbol not in added]
    lines = [f"instruments that got their name from the file: {listed(named)}"] if named else []
    if other and changes:
        waiting += set_rows(config, name_rows(other), today(trade_calendar(config)))
        lines.append(f"renamed instruments: {listed(list(other))}")
    elif other:
        lines.append(f"the file has other names for {listed(list(other))}: --changes applies them")
    return lines, waiting


@cli.group(
    "compliance reference",
    epilog="Example: exchange compliance reference instrument AAPL --isin US0378331005",
)
def reference() -> None:
    """Show and set ISINs, LEIs, the MIC and the currency.

    The exports for regulators use the values that held on each day. A value holds from its date
    until the next date of the same field. An empty value removes a field.
    """


def _set(config: Config, scope: str, name: str, start: int, said: dict[str, str | None]) -> None:
    date, rows = start, take_rows(scope, name, said)
    if not rows:
        raise click.UsageError(f"name a value, such as --{next(iter(FIELDS[scope]))}")
    end_if_waiting(set_rows(config, rows, date))
    _warn_of_other_values(config, rows, date)
    values = {field: value for _, _, field, value in rows}
    text = ", ".join(f"{field} {value or 'none'}" for field, value in values.items())
    sentence = f"{name or 'the exchange'} has {text} from {date_text(date)}"
    report({"scope": scope, "subject": name, "from": date_text(date), **values}, sentence)


def _warn_of_other_values(config: Config, rows: Sequence[Row], date: int) -> None:
    known = identifiers_of_nodes(config)
    _warn_of_later_values(known, rows, date)
    _warn_of_shared_isins(known, rows, date)


def _warn_of_shared_isins(known: Identifiers, rows: Sequence[Row], date: int) -> None:
    """A copied ISIN has a right check digit. A renamed instrument shares one rightly."""
    symbols: dict[str, list[str]] = {value: [] for *_, field, value in rows if field == "isin"}
    for symbol in sorted({name for _, name, field, *_ in known.rows() if field == "isin"}):
        if (isin := known.value("instrument", symbol, "isin", date)) in symbols:
            symbols[isin].append(symbol)
    for isin, some in symbols.items():
        if isin and len(some) > 1:
            warn(f"{joined(some)} have the same ISIN {isin}: exports report them as one security")


def _warn_of_later_values(known: Identifiers, rows: Sequence[Row], date: int) -> None:
    """A correction of a past day does not replace a value of a later date."""
    for scope, name, field, value in rows:
        for later in sorted(each for each in known.dates(scope, name, field) if each > date):
            if (other := known.value(scope, name, field, later)) != value:
                whose = f"{name or 'the exchange'} keeps {field} {other or 'none'}"
                warn(f"{whose} from {date_text(later)}; that --from changes it")
                break


@acting_verb(
    reference, "exchange", "exchange compliance reference exchange --mic XMPL --currency EUR"
)
@field_options("exchange")
@from_option
def of_exchange(config: Config, start: int, **said: Any) -> None:
    """Set the MIC and the currency of the exchange."""
    _set(config, "exchange", "", start, said)


@acting_verb(
    reference, "instrument", "exchange compliance reference instrument AAPL --isin US0378331005"
)
@click.argument("symbol")
@field_options("instrument")
@from_option
def of_instrument(config: Config, symbol: str, start: int, **said: Any) -> None:
    """Set the name, the kind and the ISIN of an instrument."""
    _set(config, "instrument", symbol, start, said)


@acting_verb(
    reference, "firm", "exchange compliance reference firm FIRM1 --lei 00000000000FIRM00132"
)
@click.argument("firm")
@field_options("firm")
@from_option
def of_firm(config: Config, firm: str, start: int, **said: Any) -> None:
    """Set the LEI of a member firm."""
    _set(config, "firm", firm, start, said)


@acting_verb(
    reference, "session", "exchange compliance reference session OUCH1 --client 0 --execution 77"
)
@click.argument("session")
@field_options("session")
@from_option
def of_session(config: Config, session: str, start: int, **said: Any) -> None:
    """Set the default regulatory fields of a session's orders.

    SESSION is a FIX session, an OUCH user, or web-ACCOUNT for the web users of an account.
    """
    _set(config, "session", session, start, said)


@acting_verb(reference, "import", "exchange compliance reference import instruments.csv")
@click.argument("file", type=FILE)
@from_option
@options.column_option
def import_instruments(config: Config, file: Path, start: int, columns: tuple[str, ...]) -> None:
    """Set the names, kinds and ISINs of many instruments.

    FILE is CSV with the column symbol and any of name, kind and isin. An empty cell leaves a value
    as it is. One wrong line refuses the whole file.
    """
    from replicated_exchange.exchange.commands.accounts.accounts import check_known

    date, lines = start, dict[str, list[Row]]()
    symbols = {row["symbol"]: row for row in ask_all(config, catalog.INSTRUMENTS)["instruments"]}
    for place, table in read_csv_members(file, _Line, "symbol", columns, warn):
        line = read_table(place, _Line, table)
        check_known(place, "instrument", line.symbol, symbols)
        if line.symbol in lines:
            raise ConfigError(place, f"{line.symbol} appears twice", "one line for each")
        values = {"name": line.name, "kind": line.kind.lower(), "isin": line.isin}
        lines[line.symbol] = [("instrument", line.symbol, *v) for v in values.items() if v[1]]
        for scope, _, field, value in lines[line.symbol]:
            if problem := value_problem(scope, field, value):
                raise ConfigError(place, problem, "AAPL,Apple Inc.,share,US0378331005")
    known, rows = identifiers_of_nodes(config), [row for some in lines.values() for row in some]
    new = [row for row in rows if known.value(*row[:3], date) != row[3]]
    end_if_waiting(set_rows(config, new, date))
    _warn_of_other_values(config, new, date)
    sentence = f"{counted(len(new), 'value', 'is', 'are')} new from {date_text(date)}"
    report({"instruments": len(lines), "new_values": len(new)}, sentence)


@config_verb(reference, "list", "exchange compliance reference list --day 2030-01-31")
@click.option(
    "--day", default="today", type=DATE_OF_RULES, help="The values of this day.  [default: today]"
)
@click.option("--history", is_flag=True, help="All values, each with its first day.")
def list_values(config: Config, day: int, history: bool) -> None:
    """Show the reference data of a day, or its history."""
    date, known = day, identifiers_of_nodes(config)
    if history:
        rows = [
            {"scope": scope, "subject": name, "field": field, "from": date_text(at), "value": value}
            for scope, name, field, at, value in sorted(known.rows())
        ]
        report(rows, Table("reference data", rows))
        return
    facts: Mapping[str, list[dict[str, str]]] = {scope: [] for scope in FIELDS}
    for scope, name in sorted({row[:2] for row in known.rows()}):
        values = {field: known.value(scope, name, field, date) for field in FIELDS[scope]}
        if any(values.values()):
            facts[scope].append(({scope: name} if name else {}) | values)
    report(facts, *(Table(f"{scope} on {date_text(date)}", some) for scope, some in facts.items()))
