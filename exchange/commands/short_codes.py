"""short-codes: the identities behind the numbers that members put on their orders."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

import click

from cluster.settings import Text
from exchange.commands import options
from exchange.commands.options import FILE, ExitWith, Failed, cli, config_verb, confirm, reraised
from exchange.commands.parameters import selection_argument
from exchange.commands.reference import from_option
from exchange.config.csv_file import read_csv_members
from exchange.config.file import Config, read_table
from exchange.config.keys import LABEL, ConfigError
from exchange.config.process_table import POST_TRADE
from exchange.output import Table, counted, report, warn
from oms.settlement_dates import date_text
from posttrade.consumer import Unavailable
from posttrade.exports.short_codes import FILE_NAME, KINDS, Entry, ShortCodes, open_short_codes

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
    is_shared = bool(config.sites.of_nodes) and (path or own).resolve() == own.resolve()
    if config.sites.of_nodes and writes and not (is_shared and config.processes(POST_TRADE)):
        warn("no post-trade process copies this register: make the same change at the other site")
    with (
        reraised(Unavailable, Failed),
        open_short_codes(path or own, writes=writes, is_shared=is_shared) as register,
    ):
        yield register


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


@config_verb(short_codes, "add", "exchange compliance short-codes add FIRM1 77 algorithm VWAP-2")
@click.argument("firm")
@click.argument("code")
@click.argument("kind", type=click.Choice(KINDS), metavar="KIND")
@click.argument("identity", default="")
@from_option
@register_option
def add(
    config: Config,
    firm: str,
    code: str,
    kind: str,
    identity: str,
    start: int,
    register: Path | None,
) -> None:
    """Register one short code of a firm.

    KIND is lei, national_id, passport, concat or algorithm. The kind retired has no IDENTITY, and
    ends the use of a code. Earlier days keep the earlier identity.
    """
    entry = Entry(firm, code, start, kind, identity)
    if problem := entry.problem():
        raise click.UsageError(problem)
    _add(config, register, [entry])


@config_verb(short_codes, "import", "exchange compliance short-codes import FIRM1 codes.csv")
@click.argument("firm")
@click.argument("file", type=FILE)
@from_option
@register_option
@options.column_option
def import_codes(
    config: Config,
    firm: str,
    file: Path,
    start: int,
    register: Path | None,
    columns: tuple[str, ...],
) -> None:
    """Register the short codes in a firm's file.

    FILE is CSV with the columns code, kind and identity. One wrong line refuses the whole file.
    """
    date, entries = start, dict[str, Entry]()
    for place, table in read_csv_members(file, _Line, "code", columns, warn):
        line = read_table(place, _Line, table)
        entry = Entry(firm, line.code, date, line.kind.lower(), line.identity)
        if problem := entry.problem() or "the code appears twice" * (line.code in entries):
            raise ConfigError(place, problem, "77,algorithm,VWAP-2")
        entries[line.code] = entry
    _add(config, register, list(entries.values()))


def _add(config: Config, path: Path | None, entries: list[Entry]) -> None:
    with opened_register(config, path, writes=True) as register:
        register.add(entries)
    firm, date = entries[0].firm, date_text(entries[0].from_date)
    if all(account.firm != firm for account in config.accounts):
        warn(f"no configured account has the firm {firm}: check its spelling")
    sentence = f"{firm}: {counted(len(entries), 'short code', 'is', 'are')} registered from {date}"
    report({"firm": firm, "codes": len(entries), "from": date}, sentence)


@config_verb(short_codes, "list", "exchange compliance short-codes list FIRM1")
@selection_argument("firm", default="")
@selection_argument("code", default="")
@register_option
def list_codes(config: Config, firm: str, code: str, register: Path | None) -> None:
    """Show the identities of all codes, of a firm's, or of one."""
    with opened_register(config, register, writes=False) as codes:
        rows = [
            each._asdict() | {"from_date": date_text(each.from_date)}
            for each in codes.entries(firm, code)
        ]
    report(rows, Table("short codes", rows))


@config_verb(short_codes, "erase", "exchange compliance short-codes erase FIRM1 4711")
@click.argument("firm")
@click.argument("code")
@register_option
@options.yes_option
def erase(config: Config, firm: str, code: str, register: Path | None, yes: bool) -> None:
    """Erase the identities of a code for all days.

    Exports then lack this party. Backups and earlier exports still have it.
    """
    with opened_register(config, register, writes=False) as codes:
        if not firm or not code or not list(codes.entries(firm, code)):
            raise Failed(
                f"{firm} has no short code {code}: see `exchange compliance short-codes list`"
            )
    try:
        confirm(yes, f"Erase short code {code} of {firm} for all days?", "nothing was erased")
    except ExitWith as refusal:  # scripts know this exit code for the answer no
        raise ExitWith(130, str(refusal)) from None
    with opened_register(config, register, writes=True) as codes:
        count = codes.erase(firm, code)
    report({"erased": count}, f"short code {code} of {firm} is erased")
