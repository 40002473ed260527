"""clearing: the verbs that show and change the rules of settlement."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from replicated_exchange.exchange.commands.amounts import amount_of
from replicated_exchange.exchange.commands.clearing.clearing import clearing
from replicated_exchange.exchange.commands.clearing.settlement import read_as
from replicated_exchange.exchange.commands.dates import DATE_OF_RULES
from replicated_exchange.exchange.commands.nodes import act_in_parts, ask, ask_all, end_if_waiting
from replicated_exchange.exchange.commands.options import Function, acting_verb, config_verb
from replicated_exchange.exchange.config.clearing import (
    CYCLE,
    DATE,
    PENALTY,
    WEEKEND,
    HolidayRow,
    InstrumentRow,
    clearing_commands,
    penalty_text,
    rules_in_parts,
)
from replicated_exchange.exchange.config.csv_file import read_csv_members
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config, read_table
from replicated_exchange.exchange.terminal.output import Table, listed, report, warn
from replicated_exchange.oms.commands import (
    Command,
    CommandKind,
    ExpectLedger,
    SetClearingMember,
    SetClearingRules,
)
from replicated_exchange.oms.price import format_exactly
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.query import Query
from replicated_exchange.oms.settlement_dates import FIRST_DATE, WEEKDAYS, date_text

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_rules: Final = partial(SetClearingRules, CommandKind.SET_CLEARING_RULES)
_FILE: Final = click.Path(dir_okay=False, path_type=Path)
_symbol_option = click.option("--symbol", default="", help="Set it for this instrument only.")


def _yes_or_no(name: str, about: str) -> Callable[[Function], Function]:
    return click.option(name, type=click.BOOL, metavar="yes|no", help=about)


def _word(value: bool) -> str:
    return "yes" if value else "no"


def _change(config: Config, commands: Iterable[Command]) -> None:
    """Give the commands, and show the rules."""
    end_if_waiting(act_in_parts(config, list(commands), 1, lambda part: part[0]))
    _show(ask(config, catalog.CLEARING))


def _rows(facts: Mapping[str, Any], name: str, keys: str) -> list[dict[str, Any]]:
    return [dict(zip(keys.split(), row, strict=True)) for row in facts.get(name, ())]


def _show(facts: answers.Clearing) -> None:
    cycles = _rows(facts, "cycles", "symbol first_date days")
    rates = _rows(facts, "penalty_rates", "symbol ppm")
    members = _rows(facts, "members", "account credit is_market_maker allocates")
    close_outs = _rows(facts, "close_outs", "account symbol lacking close_out_date is_restricted")
    announced = _rows(facts, "announcements", "symbol record_date payment_date")
    coming = [date_text(each) for each in facts["holidays"] if each >= facts["today"]]
    automatic = _word(facts["automatic"])
    if facts["automatic"] and not (facts["has_schedule"] or facts.get("has_time_zone")):
        automatic = "only after `exchange market time-zone`"
    general = {
        "cycle": f"T+{facts['cycle']}",
        "weekend": ", ".join(WEEKDAYS[day].title() for day in facts["weekend"]) or "none",
        "next holidays": listed(coming) if coming else "none",
        "penalty": f"{penalty_text(rates[0]['ppm'])} bps a day",
        "only settled cash leaves": _word(facts["settled_cash"]),
        "payouts wait for the ledger": _word(
            facts["settled_cash"] and facts.get("has_ledger", False)
        ),
        "settles by itself": automatic,
        "fails restrict short sales": _word(facts["restrict_fails"]),
        "last run": date_text(facts["last_run"]) if facts["last_run"] else "none",
    }
    shown = {
        "Cycles": [
            {
                "symbol": each["symbol"] or "all others",
                "cycle": f"T+{each['days']}",
                "from": date_text(each["first_date"]) if each["first_date"] > FIRST_DATE else "",
            }
            for each in cycles
        ],
        "Penalties": [
            {"symbol": each["symbol"], "bps a day": penalty_text(each["ppm"])} for each in rates[1:]
        ],
        "Accounts": [
            {
                "account": each["account"],
                "credit": format_exactly(each["credit"]),
                "market maker": _word(each["is_market_maker"]),
                "allocates": _word(each["allocates"]),
            }
            for each in members
        ],
        "Dates of the next dividends": [
            {
                "symbol": each["symbol"],
                "record date": date_text(each["record_date"]) if each["record_date"] else "",
                "payment date": date_text(each["payment_date"]),
            }
            for each in announced
        ],
        "Close-outs": [
            {
                "account": each["account"],
                "symbol": each["symbol"],
                "lacking": f"{each['lacking']:,}",
                "by the opening of": date_text(each["close_out_date"]),
                "restricted": _word(each["is_restricted"]),
            }
            for each in close_outs
        ],
    }
    if not facts["is_whole"]:
        warn("a list is too long, and has only its first rows")
    lists = {"cycles": cycles, "penalty_rates": rates, "members": members, "close_outs": close_outs}
    lists["announcements"] = announced
    tables = (Table(title, rows) for title, rows in shown.items() if rows)
    report(facts | lists, Table.of_values("Rules of settlement", general), *tables)


@config_verb(clearing, "rules", "exchange clearing rules")
def rules(config: Config) -> None:
    """Show cycles, calendar, penalties and restricted accounts."""
    facts, section = ask(config, catalog.CLEARING), config.clearing
    agrees = {
        "settled_cash": section.settled_cash == facts["settled_cash"],
        "cycle": section.cycle == facts["cycle"],
        "weekend": set(section.weekend) == set(facts["weekend"]),
        "holidays": set(section.holidays) <= set(facts["holidays"]),
    }
    if config.source and (keys := [key for key, is_same in agrees.items() if not is_same]):
        remedy = "`exchange clearing set --from-file` applies the file"
        warn(f"[clearing] differs from the exchange in {listed(keys)}: {remedy}")
    _show(facts)


@acting_verb(clearing, "set", "exchange clearing set --settled-cash yes")
@_yes_or_no("--settled-cash", "Let only settled cash be withdrawn.")
@_yes_or_no("--automatic", "Settle each date after its close, or at its midnight.")
@_yes_or_no("--restrict-fails", "Require a locate after a missed close-out.")
@_yes_or_no("--ledger", "Whether a ledger runs, which must confirm settled cash.")
@click.option("--from-file", is_flag=True, help="Apply all that [clearing] in exchange.toml has.")
def set_switches(config: Config, from_file: bool, **switches: Any) -> None:
    """Turn settlement options on or off.

    Settled cash counts the trades from the current trading day on.
    """
    if from_file == any(value is not None for value in switches.values()):
        raise click.UsageError("give --from-file, or else at least one of the other options")
    if not from_file:
        runs = switches.pop("ledger")
        commands: list[Command] = []
        if runs is not None:
            commands.append(ExpectLedger(CommandKind.EXPECT_LEDGER, runs))
        if any(value is not None for value in switches.values()):
            commands.append(_rules(**switches))
        _change(config, commands)
        return
    section = (config.whole or config).clearing
    symbols = [symbol for symbol, _ in (*section.cycles, *section.penalties_bps)]
    named: list[tuple[Query[Any, int], str, list[str]]] = [
        (catalog.INSTRUMENTS, "symbol", symbols),
        (catalog.ACCOUNTS, "account", [*section.market_makers, *section.allocators]),
    ]
    for query, key, names in named:
        known = {each[key] for each in ask_all(config, query)[query.name]} if names else set()
        if unknown := [name for name in names if name not in known]:
            problem = f"the exchange does not have {listed(unknown)} yet"
            raise ConfigError("clearing", problem, "exchange config apply")
    _change(config, clearing_commands(section, has_ledger=config.has_store, is_new=False))


@acting_verb(clearing, "cycle", "exchange clearing cycle T+1 --from 2027-10-11")
@click.argument("days", metavar="CYCLE", callback=read_as(CYCLE))
@_symbol_option
@click.option(
    "--from",
    "first_date",
    type=DATE_OF_RULES,
    help="The first trade date.  [default: the day that has not ended]",
)
def cycle(config: Config, days: int, symbol: str, first_date: int | None) -> None:
    """Set the settlement cycle: T+0, T+1 or T+2."""
    _change(config, [_rules(cycles=((symbol, first_date or 0, days),))])


@acting_verb(clearing, "penalty-rate", "exchange clearing penalty-rate 0.5 --symbol ZVZZT")
@click.argument("ppm", metavar="BPS", callback=read_as(PENALTY))
@_symbol_option
def penalty_rate(config: Config, ppm: int, symbol: str) -> None:
    """Set the penalty of a fail, in basis points of its value a day."""
    _change(config, [_rules(penalty_rates=((symbol, ppm),))])


def _lines(file: Path, row_class: Any, identity: str) -> Iterator[tuple[str, Any]]:
    """Each line of a CSV file with its place. Raises ConfigError."""
    for place, table in read_csv_members(file, row_class, identity, (), warn):
        yield place, read_table(place, row_class, table)


@acting_verb(clearing, "calendar", "exchange clearing calendar --holiday 2027-10-11")
@click.option(
    "--holiday",
    "added",
    multiple=True,
    type=DATE_OF_RULES,
    help="Nothing settles on this date.",
)
@click.option(
    "--no-holiday",
    "removed",
    multiple=True,
    type=DATE_OF_RULES,
    help="This date is an ordinary day again.",
)
@click.option("--file", type=_FILE, help="Add the holidays in the column `date` of a CSV file.")
@click.option("--weekend", metavar="DAYS", help="Such as Fri,Sat, or none.")
def calendar(
    config: Config,
    added: Sequence[int],
    removed: Sequence[int],
    file: Path | None,
    weekend: str | None,
) -> None:
    """Change the days on which nothing settles.

    Trades of days that have ended keep their settlement dates.
    """
    if not (added or removed or file or weekend is not None):
        raise click.UsageError("give --holiday, --no-holiday, --file or --weekend")
    days = None
    try:
        if weekend is not None:
            days = WEEKEND.read([] if weekend == "none" else weekend.split(","))
    except ValueError as error:
        allowed = "at most six of Mon to Sun with commas, or none"
        raise click.BadParameter(f"{weekend!r} is not {allowed}", param_hint="--weekend") from error
    in_file = [DATE.read(row.date) for _, row in _lines(file, HolidayRow, "date")] if file else []
    holidays = tuple(dict.fromkeys((*added, *in_file)))
    _change(config, [_rules(holidays=holidays, no_holidays=tuple(removed), weekend=days)])


@acting_verb(clearing, "import", "exchange clearing import cycles.csv")
@click.argument("file", type=_FILE)
def import_rules(config: Config, file: Path) -> None:
    """Set the cycles and penalties of many instruments.

    FILE is a CSV file with the column symbol, and any of cycle, first_date and penalty_bps. An
    empty cell changes nothing. If a line is wrong, no line is applied.
    """
    symbols = {each["symbol"] for each in ask_all(config, catalog.INSTRUMENTS)["instruments"]}
    last_date = ask(config, catalog.CLEARING)["last_trade_date"]
    cycles: dict[tuple[str, int], int] = {}
    rates: dict[str, int] = {}
    for place, row in _lines(file, InstrumentRow, "symbol"):
        first_date = DATE.read(row.first_date) if row.first_date else 0
        problem = ""
        if row.symbol not in symbols:
            problem = f"the exchange has no instrument {row.symbol!r}"
        elif not (row.cycle or row.penalty_bps) or (first_date and not row.cycle):
            problem = "it needs a cycle, or a penalty_bps without a first_date"
        elif 0 < first_date < last_date:
            problem = f"trades up to {date_text(last_date)} have their settlement dates"
        elif (row.cycle and (row.symbol, first_date) in cycles) or (
            row.penalty_bps and row.symbol in rates
        ):
            problem = f"an earlier line sets the same for {row.symbol}"
        if problem:
            raise ConfigError(place, problem, "AAPL,T+1,2027-10-11,1.00")
        if row.cycle:
            cycles[row.symbol, first_date] = CYCLE.read(row.cycle)
        if row.penalty_bps:
            rates[row.symbol] = PENALTY.read(row.penalty_bps)
    _change(
        config, rules_in_parts([(*key, days) for key, days in cycles.items()], [*rates.items()])
    )


@acting_verb(clearing, "member", "exchange clearing member ACC1 --credit 50000 --allocates yes")
@click.argument("account")
@click.option(
    "--credit",
    metavar="AMOUNT",
    help="Credit limit: its purchases settle until it owes this amount.",
)
@_yes_or_no("--market-maker", "It has three settlement days to close out a fail.")
@_yes_or_no("--allocates", "It may allocate its orders to other accounts of its firm.")
def member(
    config: Config,
    account: str,
    credit: str | None,
    market_maker: bool | None,
    allocates: bool | None,
) -> None:
    """Set an account's credit, close-out period and right to allocate."""
    values = (
        None if credit is None else amount_of(credit, may_be_zero=True),
        market_maker,
        allocates,
    )
    if values == (None, None, None):
        raise click.UsageError("give --credit, --market-maker or --allocates")
    _change(config, [SetClearingMember(CommandKind.SET_CLEARING_MEMBER, account, *values)])
