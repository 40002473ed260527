"""short-codes: the identities behind the numbers that members put on their orders."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, Final

import click

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Text
from replicated_exchange.exchange.commands import options
from replicated_exchange.exchange.commands.compliance.reference import identifiers_of_nodes
from replicated_exchange.exchange.commands.dates import (
    DATE_OF_RULES,
    local_calendar,
    trade_calendar,
)
from replicated_exchange.exchange.commands.nodes import act_or_fail
from replicated_exchange.exchange.commands.options import (
    FILE,
    ExitWith,
    Failed,
    Function,
    acting_verb,
    cli,
    config_verb,
    confirm,
    reraised,
)
from replicated_exchange.exchange.commands.parameters import selection_argument
from replicated_exchange.exchange.commands.records.report import Reading
from replicated_exchange.exchange.config.csv_file import read_csv_members
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config, read_table
from replicated_exchange.exchange.config.keys import LABEL
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.folders.data_at_rest import check_encrypted
from replicated_exchange.exchange.terminal.output import (
    Table,
    counted,
    listed,
    report,
    time_text,
    warn,
)
from replicated_exchange.oms.commands import CommandKind, NoteIdentities
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.oms.state.identifiers import Identifiers
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.exports.code_changes import (
    Change,
    Intent,
    change_for,
    used_codes,
)
from replicated_exchange.posttrade.exports.national_ids import fails_check
from replicated_exchange.posttrade.exports.short_codes import (
    ERASED,
    FILE_NAME,
    KINDS,
    Entry,
    ShortCodes,
    open_short_codes,
)
from replicated_exchange.posttrade.reports.selection import Selection

_NAMES_IN_A_NOTE: Final = 8
"""A note has at most 1,024 characters."""
register_option: Final = click.option(
    "--short-codes",
    "register",
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="The register of short codes.  [default: DATA/short-codes/short-codes.db]",
)


@dataclass(frozen=True, slots=True)
class _Line:
    code: Annotated[str, Text(40, "4711")] = ""
    kind: Annotated[str, LABEL] = ""
    identity: Annotated[str, LABEL] = ""


@contextmanager
def opened_register(config: Config, path: Path | None, *, writes: bool) -> Iterator[ShortCodes]:
    """Raises ExitWith. It makes no data folder, which would change what `exchange config apply`
    does."""
    if path is None and writes and not config.data_dir.is_dir():
        raise Failed(
            f"the data folder {config.data_dir} is not on this machine: name the register with "
            "--short-codes FILE, here and in `exchange compliance export rts24`"
        )
    if path is not None and not writes and not path.exists():
        raise Failed(
            f"there is no register {path}: `exchange compliance short-codes import` makes one"
        )
    own = config.data_dir / FILE_NAME
    is_shared = (path or own).resolve() == own.resolve()
    if config.sites.of_nodes and writes and not (is_shared and config.processes(POST_TRADE)):
        warn("no post-trade process copies this register: make the same change at the other site")
    with (
        reraised(Unavailable, Failed),
        open_short_codes(path or own, writes=writes) as register,
    ):
        yield register


def note_identities(
    config: Config, command: str, names: Sequence[str], before: str = "", after: str = ""
) -> None:
    """Put a command into the audit list, in as many rows as its `names` need. Raises ExitWith."""
    for first in range(0, len(names), _NAMES_IN_A_NOTE):
        words = " ".join(filter(None, (before, *names[first : first + _NAMES_IN_A_NOTE], after)))
        act_or_fail(config, NoteIdentities(CommandKind.NOTE_IDENTITIES, command, words))


@cli.group(
    "compliance short-codes",
    epilog="Example: exchange compliance short-codes import FIRM1 codes.csv",
)
def short_codes() -> None:
    """Keep the identities behind the members' short codes.

    Orders name clients, traders and algorithms by codes. The identities are personal data: they
    stay in a file of this machine and of a second site. Only `exchange compliance export rts24`
    reads them.
    """


def _change_options(function: Function) -> Function:
    for option in (
        register_option,
        click.option(
            "--new-holder",
            is_flag=True,
            help="The code passes to this identity now. Earlier orders keep the earlier one.",
        ),
        click.option(
            "--correct",
            is_flag=True,
            help="The registered identity is wrong. Replace it in earlier orders too: in all, or "
            "in those since --from.",
        ),
        click.option(
            "--from",
            "start",
            type=DATE_OF_RULES,
            help="The first day on which the identity holds; it may be in the past.  "
            "[default: today]",
        ),
    ):
        function = option(function)
    return function


@acting_verb(short_codes, "add", "exchange compliance short-codes add FIRM1 77 algorithm VWAP-2")
@click.argument("firm")
@click.argument("code")
@click.argument("kind", type=click.Choice(KINDS), metavar="KIND")
@click.argument("identity", default="")
@_change_options
def add(config: Config, firm: str, code: str, kind: str, identity: str, **how: Any) -> None:
    """Register one short code of a firm.

    KIND is lei, national_id, passport, concat or algorithm. The kind retired has no IDENTITY, and
    ends the use of a code. Earlier days keep the earlier identity. To change an identity that
    orders have used, add --correct or --new-holder.
    """
    entry = Entry(firm, code, how["start"] or 0, kind, identity)
    if problem := entry.problem():
        raise click.UsageError(problem)
    _add(config, "add", [entry], **how)


@acting_verb(short_codes, "import", "exchange compliance short-codes import FIRM1 codes.csv")
@click.argument("firm")
@click.argument("file", type=FILE)
@_change_options
@options.column_option
def import_codes(
    config: Config, firm: str, file: Path, columns: tuple[str, ...], **how: Any
) -> None:
    """Register the short codes in a firm's file.

    FILE is CSV with the columns code, kind and identity. One wrong line refuses the whole file. To
    change identities that orders have used, add --correct or --new-holder.
    """
    entries = dict[str, Entry]()
    for place, table in read_csv_members(file, _Line, "code", columns, warn):
        line = read_table(place, _Line, table)
        entry = Entry(firm, line.code, how["start"] or 0, line.kind.lower(), line.identity)
        if problem := entry.problem() or "the code appears twice" * (line.code in entries):
            raise ConfigError(place, problem, "77,algorithm,VWAP-2")
        entries[line.code] = entry
    _add(config, "import", list(entries.values()), **how)


def _add(
    config: Config,
    verb: str,
    entries: list[Entry],
    *,
    start: int | None,
    correct: bool,
    new_holder: bool,
    register: Path | None,
) -> None:
    if new_holder and (correct or start):
        raise click.UsageError("--new-holder holds from now on: leave out --correct and --from")
    check_encrypted(config, [register or config.data_dir])
    intent = Intent.CORRECTION if correct else Intent.NEW_HOLDER if new_holder else Intent.UNSTATED
    firm, now_ns = entries[0].firm, system.time_ns()
    now = trade_calendar(config).date_of(now_ns), now_ns
    with opened_register(config, register, writes=True) as codes:
        changes = [change_for(codes, each, intent, now) for each in entries]
        changed = [each.code for each in changes if each.period]
        if intent:
            since = f" --from {date_text(start)}" if start else ""
            note_identities(config, f"compliance short-codes {verb}", changed, firm, intent + since)
        elif begun := [each for each in changes if each.period and each.period[0] <= now]:
            _refuse_used(config, firm, begun)
        codes.add(entry for each in changes for entry in each.entries)
    if all(account.firm != firm for account in config.accounts):
        warn(f"no configured account has the firm {firm}: check its spelling")
    date = date_text(start or now[0])
    lines = [f"{firm}: {counted(len(entries), 'short code', 'is', 'are')} registered from {date}"]
    if changed:
        effect = "also in earlier orders" if correct else "earlier orders keep the earlier one"
        lines.append(f"another identity: {listed(changed)}; {effect}")
    report({"firm": firm, "codes": len(entries), "from": date, "changed": changed}, *lines)


def _refuse_used(config: Config, firm: str, changes: list[Change]) -> None:
    """Raise Failed unless the store shows that no order has used the identities that change."""
    first = min(each.period[0][0] for each in changes if each.period)
    from_ns, _ = trade_calendar(config).bounds(first)
    used: list[str] = []
    try:
        reading = Reading(config, Selection(from_ns))
        uses = list(reading.open("named_parties", firm=firm, from_date=first))
        if reading.has_nodes:
            known = identifiers_of_nodes(config)
        else:
            known = Identifiers(reading.open("identifiers"))
        doubts = reading.gaps()
    except (ExitWith, ConfigError) as error:
        doubts = [str(error)]
    else:
        used = used_codes(changes, uses, lambda *of: known.value("session", *of))
    if used or doubts:
        names = listed(used or [each.code for each in changes])
        have_used = "have used" if used else f"may have used ({doubts[0]})"
        raise Failed(
            f"nothing was registered: {firm} has another identity for code {names}, which orders "
            f"{have_used}. Add --correct to replace it in these orders too, or --new-holder to "
            "change it from now on"
        )


@config_verb(short_codes, "list", "exchange compliance short-codes list FIRM1")
@selection_argument("firm", default="")
@selection_argument("code", default="")
@click.option("--history", is_flag=True, help="Also show replaced and erased entries.")
@register_option
def list_codes(config: Config, firm: str, code: str, history: bool, register: Path | None) -> None:
    """Show the identities of all codes, of a firm's, or of one."""
    with opened_register(config, register, writes=False) as codes:
        entries = list(codes.entries(firm, code))
    counting = {*{each.key[:4]: each for each in entries}.values()}
    chosen = [each for each in entries if history or (each in counting and each.kind != ERASED)]
    rows = [
        each._asdict()
        | {"from_date": date_text(each.from_date), "is_replaced": each not in counting}
        | {"from_ns": each.from_ns or None, "recorded_ns": each.recorded_ns or None}
        for each in chosen
    ]
    failing = (e for e in counting if e.kind == "national_id" and fails_check(e.identity))
    if names := sorted({f"{each.firm} {each.code}" for each in failing}):
        warn(f"the national id of {listed(names)} fails its check: replace it with --correct")
    zone = local_calendar(config).zone
    shown = [
        row
        | {"from_time": time_text(each.from_ns, zone) if each.from_ns else ""}
        | {"recorded": time_text(each.recorded_ns, zone) if each.recorded_ns else ""}
        | {"replaced": "yes" if row["is_replaced"] else ""}
        for each, row in zip(chosen, rows, strict=True)
    ]
    more = ["from_time"] * any(each.from_ns for each in chosen) + ["recorded", "replaced"] * history
    report(rows, Table("short codes", shown, [*Entry._fields[:5], *more]))


@acting_verb(short_codes, "erase", "exchange compliance short-codes erase FIRM1 4711")
@click.argument("firm")
@click.argument("code")
@register_option
@options.yes_option
def erase(config: Config, firm: str, code: str, register: Path | None, yes: bool) -> None:
    """Erase the identities of a code for all days.

    Exports then lack this party. Backups and earlier exports still have it. To erase a person, use
    `exchange compliance erase-person`.
    """
    from replicated_exchange.exchange.folders.erasure import Erasure, leave_mark

    with opened_register(config, register, writes=False) as codes:
        keys = tuple(each.key for each in codes.entries(firm, code) if each.kind != ERASED)
    if not (firm and code and keys):
        raise Failed(f"{firm} has no short code {code}: see `exchange compliance short-codes list`")
    try:
        confirm(yes, f"Erase short code {code} of {firm} for all days?", "nothing was erased")
    except ExitWith as refusal:  # scripts know this exit code for the answer no
        raise ExitWith(130, str(refusal)) from None
    with opened_register(config, register, writes=True) as codes:
        try:
            note_identities(config, "compliance short-codes erase", [code], firm)
        except (ClientRefused, NoQuorum, Unreachable) as error:
            warn(f"the audit list may lack this erasure: {error}")
        with reraised(OSError, Failed):
            leave_mark(config, Erasure(system.time_ns(), (), (), keys))
        codes.erase_code(firm, code)
    sentence = f"short code {code} of {firm} is erased from the register"
    report(
        {"erased": len(keys)}, f"{sentence}; earlier backups and exports still have its identities"
    )
