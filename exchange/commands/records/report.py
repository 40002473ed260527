"""report: lists and sums from the reporting store."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterator, Sequence
from datetime import date
from functools import partial
from itertools import chain, islice
from pathlib import Path
from typing import Any, BinaryIO, Final, NotRequired, TypedDict, Unpack

import click

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, UnknownName, Unreachable
from replicated_exchange.cluster.machine import disk_steps, system
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.exchange.commands.dates import (
    LOCAL_DATE,
    local_calendar,
    month_option,
    names_date,
    time_option,
    time_range_options,
    today,
)
from replicated_exchange.exchange.commands.nodes import concerned
from replicated_exchange.exchange.commands.options import (
    EXIT_USAGE,
    ExitWith,
    Failed,
    Function,
    cli,
    config_verb,
    reraised,
)
from replicated_exchange.exchange.commands.records.events import event_reader
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.records.all_stores import naming
from replicated_exchange.exchange.records.store_reader import StoreReader
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import (
    counted,
    say,
    tell,
    time_text,
    wants_json,
    warn,
)
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.posttrade import tables
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.missed_events import touching
from replicated_exchange.posttrade.reports import lists, sums
from replicated_exchange.posttrade.reports.selection import NEVER_NS, SIDES, Selection
from replicated_exchange.posttrade.tables import Column, Kind

TABLE_ROWS: Final = 100
_SUFFIXES: Final = (".csv", ".json", ".parquet", ".txt")
_NOT_IN_TABLES: Final = """
    event_seq firm first_name filled_value last_time buy_firm buy_session buy_fee sell_firm
    sell_session sell_fee gateway source_address user book
""".split()  # noqa: SIM905
"""Only files have these columns of the lists, which would not fit a terminal."""


@cli.group(epilog="Example: exchange report volume --month 2030-01 --by firm")
def report() -> None:
    """List and sum the orders and trades of any period.

    Reports come from the reporting store, and also work while the nodes are stopped.
    """


class _Ends(TypedDict):
    event_seq: int
    event_seqs: NotRequired[list[int]]


class Reading:
    """Asks the stores of the partitions that a verb concerns about one selection, and collects what
    the operator must know of the answer. Raises ExitWith."""

    def __init__(self, config: Config, selection: Selection) -> None:
        self._parts = [_Part(each, selection) for each in concerned(config)]

    @property
    def state(self) -> dict[str, Any]:
        """That of the first store at its first answer."""
        return self._parts[0].state

    @property
    def ends(self) -> _Ends:
        """The last event of the answer, and that of each partition if it has several."""
        numbers = [each.state["event_seq"] for each in self._parts]
        ends = _Ends(event_seq=numbers[0])
        if len(numbers) > 1:
            ends["event_seqs"] = numbers
        return ends

    @property
    def has_nodes(self) -> bool:
        """Whether the nodes have answered."""
        return all(each.has_nodes for each in self._parts)

    def open(self, question: str, **values: Any) -> Iterator[Any]:
        """The items of an answer."""
        if len(self._parts) == 1:
            return self._parts[0].open(question, **values)
        items = self._merged(question, values)
        return chain(list(islice(items, 1)), items)  # every store has then given its state

    def _merged(self, question: str, values: dict[str, object]) -> Iterator[Any]:
        from replicated_exchange.posttrade.merged.answers import merged

        with reraised(Unavailable, Failed):
            yield from merged([each.open for each in self._parts], question, **values)

    def lag(self) -> list[str]:
        """A sentence for each store that may lack the latest rows of the period."""
        return [each.config.labelled(text) for each in self._parts for text in each.lag()]

    def gaps(self) -> list[str]:
        """A sentence for each reason for which a store may lack rows of the period."""
        return [each.config.labelled(text) for each in self._parts for text in each.gaps()]

    def refuse_unknown_names(self) -> None:
        """A misspelled name must not look like a member who has not traded."""
        problems = [each.unknown_name() for each in self._parts]
        if all(problems):
            raise Failed(next((p for p in problems if "instrument" not in p), problems[0]))


class _Part:
    """The same for one partition."""

    def __init__(self, config: Config, selection: Selection) -> None:
        if not config.has_store:
            key = "addresses.posttrade" if config.store.enabled else "store.enabled"
            example = '"127.0.0.1:8095"' if config.store.enabled else "true"
            raise ConfigError(key, "reports need the store of the post-trade process", example)
        self.state: dict[str, Any] = {}
        self.config, self._selection = config, selection
        self._store = StoreReader(config)
        self._end_seq = self._ask_nodes(_end_of)

    @property
    def has_nodes(self) -> bool:
        """Whether the nodes have answered."""
        return self._end_seq is not None

    def _ask_nodes(self, ask: Callable[[EventReader], Any]) -> Any:
        """None if they do not answer at once."""
        with contextlib.suppress(ClientRefused, NoQuorum, Unreachable, ConfigError):
            nodes = event_reader(self.config, None, kinds=())
            nodes.patience_s = 0
            return system.run(ask(nodes))
        return None

    def open(self, question: str, **values: Any) -> Iterator[Any]:
        """The items of an answer. `state` is that of the store at the first answer."""
        if not self.state and self._end_seq:
            values["at_least"] = self._end_seq
        items = self._items(question, values)
        state = next(items)
        self.state = self.state or state
        return items

    def _items(self, question: str, values: dict[str, object]) -> Iterator[Any]:
        with (
            reraised(Unavailable, Failed),
            reraised(ValueError, click.UsageError),
            naming(self.config),
        ):
            yield from self._store.answer(question, values)

    def lag(self) -> list[str]:
        """A sentence if the store may lack the latest rows of the period."""
        state, selection, zone = self.state, self._selection, local_calendar(self.config).zone
        found, until = [], time_text(state["time_ns"], zone)
        if not state["event_seq"]:
            return ["the store has no events yet: see `exchange status`"]
        if state["time_ns"] < selection.to_ns and self._end_seq is None:
            found.append(f"the store ends at {until}; the nodes do not say whether more follows")
        elif state["time_ns"] < selection.to_ns and state["event_seq"] < self._end_seq:
            found.append(
                f"the store is behind the exchange, and ends at {until}: see `exchange status`"
            )
        return found

    def gaps(self) -> list[str]:
        """A sentence for each reason for which the store may lack rows of the period."""
        state, selection, zone = self.state, self._selection, local_calendar(self.config).zone
        found = self.lag()
        if not state["event_seq"]:
            return found
        if state["first_event_seq"] > 1 and selection.from_ns < state["first_time_ns"]:
            since = time_text(state["first_time_ns"], zone)
            found.append(f"the store starts at {since}, and lacks the earlier events")
        for gap in touching(state.get("gaps", ()), selection.from_ns, selection.to_ns):
            found.append(gap.sentence("the store is", zone))
        for time_ns in self.open("restores", selection=selection):
            found.append(
                f"the restore or rescue of {time_text(time_ns, zone)} may have lost earlier events"
            )
        return found

    def unknown_name(self) -> str:
        selection = self._selection
        names = selection.firm, selection.account, selection.session, selection.symbol
        try:
            if any(names):
                self._ask_nodes(lambda nodes: catalog.SELECTED_SESSIONS.read(nodes.ask, *names))
        except UnknownName as error:
            return str(error)
        except ValueError:
            pass  # this certificate may not ask
        return ""


async def _end_of(nodes: EventReader) -> int:
    return (await nodes.extent()).end.number


# --- options --------------------------------------------------------------------------------------


class Filters(TypedDict):
    """The values of `filter_options`, and of the two filters that only some reports have."""

    day: int | None
    month: str | None
    start: str | None
    end: str | None
    firm: str
    account: str
    session: str
    symbol: str
    side: str | None
    order: int | None
    status: NotRequired[str | None]
    name: NotRequired[str]


class _Options(Filters):
    limit: int | None
    wants_all: bool
    as_csv: bool
    parquet: Path | None
    output: Path | None


def filter_options() -> list[Callable[[Function], Function]]:
    """The options of a period, a member, an instrument and an order."""
    name_option = partial(click.option, default="", metavar="NAME")
    return [
        click.option("--day", type=LOCAL_DATE, help="2030-01-31, or yesterday.  [default: today]"),
        click.option("--month", metavar="MONTH", help="2030-01, this or last."),
        time_range_options,
        name_option("--firm", help="Only those of this firm."),
        name_option("--account", help="Only those of this account."),
        name_option("--session", help="Only those of this session."),
        click.option("--symbol", default="", help="Only those in this instrument."),
        click.option("--side", type=click.Choice([*SIDES]), help="sell includes short sales."),
        click.option(
            "--order", type=click.IntRange(1, NEVER_NS), metavar="N", help="Only this order."
        ),
    ]


def _options(statuses: Sequence[str], about_status: str) -> Callable[[Function], Function]:
    options = [
        *filter_options(),
        click.option(
            "--name", default="", metavar="NAME", help="Only orders with this client order ID."
        ),
        click.option(
            "--limit",
            type=click.IntRange(1, 10**15),
            metavar="N",
            help=f"At most N rows.  [default: all; {TABLE_ROWS} in the table of a list]",
        ),
        click.option("--all", "wants_all", is_flag=True, help="All rows, also in a table."),
        click.option("--csv", "as_csv", is_flag=True, help="Print CSV for a spreadsheet."),
        click.option("--parquet", type=_FILE, metavar="FILE", help="Write a Parquet file."),
        click.option("--output", type=_FILE, metavar="FILE", help=f"Write {', '.join(_SUFFIXES)}."),
    ]
    if statuses:
        options.insert(8, click.option("--status", type=click.Choice(statuses), help=about_status))

    def decorate(function: Function) -> Function:
        for option in reversed(options):
            function = option(function)
        return function

    return decorate


_FILE: Final = click.Path(path_type=Path, dir_okay=False)
_of_orders = _options([*lists.ORDER_STATUSES], "Only orders that have this status now.")
_of_trades = _options([*lists.TRADE_STATUSES], "Whether busted.  [default: standing]")


def _by(groups: Sequence[str], default: str) -> Callable[[Function], Function]:
    def read(ctx: click.Context, param: click.Parameter, texts: Sequence[str]) -> list[str]:
        names = [name.strip().replace("-", "_") for text in texts for name in text.split(",")]
        if unknown := [name for name in names if name not in (*groups, "none")]:
            raise click.BadParameter(f"{unknown[0]!r} is not one of {', '.join(groups)}, none")
        if len(set(names) & sums.PERIODS.keys()) > 1:
            raise click.BadParameter(f"choose one of {', '.join(sums.PERIODS)}")
        return [name for name in names if name != "none"]

    text = f"{', '.join(groups)}, or none; several with commas.  [default: {default}]"
    return click.option(
        "--by", multiple=True, default=[default], metavar="GROUP", callback=read, help=text
    )


def _period(options: Filters, calendar: Calendar) -> tuple[int, int]:
    day, month = options["day"], options["month"]
    start, end = options["start"], options["end"]
    if month and (day or start or end):
        raise click.UsageError("choose --month, or --day, --from and --to")
    first = day or today(calendar)
    dates = month_option(month, calendar) if month else (first, first)
    from_ns, to_ns = calendar.bounds(dates[0])[0], calendar.bounds(dates[1])[1]
    if any(names_date(text) for text in (start, end) if text):
        if day:
            raise click.UsageError("with --day, --from and --to take times such as 09:30")
        from_ns, to_ns = 0, NEVER_NS
    elif not (day or month or start or end) and (options["order"] or options.get("name")):
        from_ns, to_ns = 0, NEVER_NS
    from_ns = time_option("--from", start, calendar, first) if start else from_ns
    to_ns = time_option("--to", end, calendar, first) if end else to_ns
    if to_ns <= from_ns:
        raise click.UsageError(
            f"--to {end} is not after {f'--from {start}' if start else 'midnight'}"
        )
    return from_ns, to_ns


def selection_of(options: Filters, calendar: Calendar) -> Selection:
    from_ns, to_ns = _period(options, calendar)
    return Selection(
        from_ns=from_ns,
        to_ns=to_ns,
        firm=options["firm"],
        account=options["account"],
        session=options["session"],
        symbol=options["symbol"],
        side=options["side"] or "",
        status=options.get("status") or "",
        order_id=options["order"] or 0,
        name=options.get("name", ""),
    )


def _destination(options: _Options) -> tuple[str, Path | None]:
    """The suffix of the format, and the file."""
    asked = {".csv": options["as_csv"], ".json": wants_json(), ".parquet": options["parquet"]}
    formats, path = [suffix for suffix, is_asked in asked.items() if is_asked], options["output"]
    if len(formats) > 1 or (path and options["parquet"]):
        raise click.UsageError("choose one of --csv, --json and --parquet, and one file")
    if options["limit"] and options["wants_all"]:
        raise click.UsageError("choose --limit or --all")
    if path and not formats and path.suffix.lower() not in _SUFFIXES:
        raise click.UsageError(f"end the name of --output with one of {', '.join(_SUFFIXES)}")
    suffix = formats[0] if formats else path.suffix.lower() if path else ".txt"
    if suffix == ".parquet":
        with reraised(tables.MissingExtra, lambda sentence: ExitWith(EXIT_USAGE, sentence)):
            tables.require_parquet()
    return suffix, path or options["parquet"]


# --- output ---------------------------------------------------------------------------------------


@contextlib.contextmanager
def opened(path: Path | None) -> Iterator[BinaryIO]:
    """A file appears whole or not at all."""
    if path is None:
        streams.stdout().flush()
        yield streams.stdout().buffer
        streams.stdout().buffer.flush()
        return
    if path.exists() and not path.is_file():  # a pipe or a device
        with path.open("wb") as file:
            yield file
        return
    if not path.parent.is_dir():
        raise click.UsageError(f"the folder {path.parent} does not exist: create it first")
    target = path.resolve()
    unfinished = target.with_name(f".{target.name[:100]}.{os.getpid()}.part")
    try:
        with disk_steps.open_file(unfinished) as file:
            yield file
        unfinished.replace(target)
    finally:
        unfinished.unlink(missing_ok=True)


def _title(question: str, selection: Selection, calendar: Calendar) -> str:
    def text(time_ns: int, *, is_end: bool) -> str:
        day = calendar.date_of(time_ns - is_end)
        if calendar.bounds(day)[is_end] == time_ns:
            return date_text(day)
        return time_text(time_ns, zone)[:19].replace("T", " ")

    zone = calendar.zone
    start, end = text(selection.from_ns, is_end=False), text(selection.to_ns, is_end=True)
    period = f" from {start}" * (selection.from_ns > 0) + f" to {end}" * (
        selection.to_ns < NEVER_NS
    )
    return (
        f"{question.replace('_', ' ')}{f' of {start}' if start == end else period}; times in {zone}"
    )


def _write(
    config: Config, question: str, columns: Sequence[Column], options: _Options, **values: Any
) -> None:
    calendar = local_calendar(config)
    selection, (suffix, path) = selection_of(options, calendar), _destination(options)
    is_list, is_shown = "by" not in values, suffix == ".txt" and path is None
    most = options["limit"] or (
        TABLE_ROWS if is_list and is_shown and not options["wants_all"] else None
    )
    reading = Reading(config, selection)
    items = reading.open(question, selection=selection, **values)
    first = list(islice(items, 1))
    if first and (lacking := (None,) * (len(columns) - len(first[0]))):  # from an earlier release
        first, items = [(*first[0], *lacking)], ((*row, *lacking) for row in items)
    if not first:
        reading.refuse_unknown_names()
    warnings = reading.gaps()
    mixes_shares = not values.get("is_adjusted", True) and not {*values["by"]} & {
        "day",
        "hour",
        "minute",
    }
    notes = _splits(reading, selection, calendar) if mixes_shares else []
    is_cut = False

    def rows() -> Iterator[Sequence[Any]]:
        nonlocal is_cut
        has_days = columns[0].kind is Kind.DAY
        for part in (first, islice(items, most and most - 1)):
            yield from (
                ((date.fromisoformat(row[0]), *row[1:]) for row in part) if has_days else part
            )
        is_cut = next(items, None) is not None

    def facts() -> dict[str, object]:
        period = selection.from_ns, selection.to_ns if selection.to_ns < NEVER_NS else None
        found = {"from_ns": period[0], "to_ns": period[1], **reading.ends}
        return found | {"is_complete": not (warnings or is_cut), "warnings": warnings}

    if is_shown:
        tell(_title(question, selection, calendar) + ("" if first else ": none"))
    with opened(path) as file:
        if suffix == ".csv":
            count = tables.write_csv(file, columns, rows(), calendar.zone)
        elif suffix == ".json":
            count = tables.write_json(file, columns, rows(), question, facts)
        elif suffix == ".parquet":
            ends = {name: str(value) for name, value in reading.ends.items()}
            count = tables.write_parquet(
                file, columns, rows(), ends | {"warnings": "; ".join(warnings)}
            )
        else:
            kept = [
                n for n, each in enumerate(columns) if not (is_list and each.name in _NOT_IN_TABLES)
            ]
            narrow = ([row[n] for n in kept] for row in rows())
            count = tables.write_text(file, [columns[n] for n in kept], narrow, calendar.zone)
    if path is not None:
        notes.append(f"wrote {counted(count, 'row')} to {path}")
    if is_cut:
        notes.append(f"the list ends after the first {counted(count, 'row')}; --all lists all")
    for note in notes:
        say(note)
    for sentence in warnings:
        warn(sentence)


def _splits(reading: Reading, selection: Selection, calendar: Calendar) -> list[str]:
    found = list(reading.open("splits", selection=selection))
    named = ", ".join(
        f"{symbol} on {date_text(calendar.date_of(at))}" for at, symbol, *_ in found[:5]
    )
    return [f"shares count as traded; --adjusted converts them for the splits of {named}"][
        : len(found)
    ]


# --- verbs ----------------------------------------------------------------------------------------


@config_verb(report, "orders", "exchange report orders --account ACC1 --day 2030-01-31 --csv")
@_of_orders
def orders(config: Config, **options: Unpack[_Options]) -> None:
    """List the orders that were entered in a period.

    Each order has one row with its latest state, also a rejected one.
    """
    _write(config, "orders", lists.ORDER_COLUMNS, options)


@config_verb(report, "trades", "exchange report trades --symbol AAPL --from 09:30 --to 09:35")
@_of_trades
def trades(config: Config, **options: Unpack[_Options]) -> None:
    """List trades with their buyers and sellers.

    A trade is listed if one of its sides fits all filters.
    """
    _write(config, "trades", lists.TRADE_COLUMNS, options)


@config_verb(report, "executions", "exchange report executions --firm FIRM1 --month last --csv")
@_of_trades
def executions(config: Config, **options: Unpack[_Options]) -> None:
    """List executions (one side of a trade each), with liquidity and fee.

    No row names the other side, so a member may get the report of its firm.
    """
    _write(config, "executions", lists.EXECUTION_COLUMNS, options)


@config_verb(report, "routes", "exchange report routes --account ACC1 --day 2030-01-02")
@_options([], "")
def routes(config: Config, **options: Unpack[_Options]) -> None:
    """List the child orders that were sent to other venues.

    Each row has the shares that the venue has filled until now, their value and the venue's fee.
    """
    _write(config, "routes", lists.ROUTE_COLUMNS, options)


@config_verb(report, "volume", "exchange report volume --month 2030-01 --by firm,symbol")
@_by(sums.VOLUME_GROUPS, "symbol")
@click.option(
    "--adjusted", is_flag=True, help="Adjust share counts for later splits in the period."
)
@_options((), "")
def volume(config: Config, by: list[str], adjusted: bool, **options: Unpack[_Options]) -> None:
    """Sum trades, shares, value and fees.

    Busted trades count only in their own columns. A trade counts once, unless a filter or a group
    separates buyer and seller: each side then counts for itself. Fills at other venues and their
    fees are left out: `exchange report routes` lists them.
    """
    columns = (*sums.group_columns(by), *sums.VOLUME_COLUMNS)
    zone = str(config.trading_day.time_zone)
    _write(config, "volume", columns, options, by=by, time_zone=zone, is_adjusted=adjusted)


@config_verb(report, "fill-rate", "exchange report fill-rate --firm FIRM1 --by session")
@_by(sums.FILL_RATE_GROUPS, "account")
@_of_orders
def fill_rate(config: Config, by: list[str], **options: Unpack[_Options]) -> None:
    """Show how much of the entered orders has traded.

    fill_rate is the part of the shares that have traded, and order_fill_rate the part of the orders
    that have traded at all. Rejected orders count in neither. The shares of a busted trade count as
    ordered and not filled.
    """
    columns = (*sums.group_columns(by), *sums.FILL_RATE_COLUMNS)
    _write(
        config, "fill_rate", columns, options, by=by, time_zone=str(config.trading_day.time_zone)
    )


@config_verb(report, "quality", "exchange report quality --month 2030-01 --by symbol,type")
@_by(("day", "symbol", "firm", "account", "type"), "symbol")
@_options((), "")
def quality(config: Config, by: list[str], **options: Unpack[_Options]) -> None:
    """Show spreads, price improvement, fill rate and speed.

    The report counts the orders that were entered in the period. Spreads compare each trade of an
    arriving order with the best displayed prices before its arrival.
    """
    from replicated_exchange.posttrade.exports.quality import COLUMNS

    _write(config, "execution_quality", (*sums.group_columns(by), *COLUMNS), options, by=by)
