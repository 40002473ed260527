"""audit: who did what to the exchange, and why."""

from __future__ import annotations

import csv
import shutil
import textwrap
from itertools import starmap
from pathlib import Path
from typing import Any, Final, NamedTuple, NotRequired

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.replication.replica import ACTIONS_MAX, Action
from replicated_exchange.cluster.server.plain_text import no_formula
from replicated_exchange.exchange.commands.dates import local_calendar, time_option
from replicated_exchange.exchange.commands.nodes import ask, concerned, of_those_there
from replicated_exchange.exchange.commands.options import Failed, cli, config_verb, reraised
from replicated_exchange.exchange.commands.records.archive import archive_key_option, opened
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import (
    Table,
    report,
    shown_zone,
    tell,
    time_text,
    wants_json,
)
from replicated_exchange.exchange.terminal.table_style import Styled, styled
from replicated_exchange.gateway.operations.described import (
    DescribedAction,
    described,
    outcome_text,
)
from replicated_exchange.oms.queries import catalog

_LAST: Final = 50
_ALL: Final = 1 << 63
_COLUMNS: Final = ("time", "operator", "certificate", "action", "reason", "outcome")


class _Row(DescribedAction):
    time: str
    partition: NotRequired[int]


@cli.group(epilog="Example: exchange audit list")
def audit() -> None:
    """Show who changed the exchange, and prove its events."""


@config_verb(audit, "list", "exchange audit list --last 20")
@click.option(
    "--last",
    type=click.IntRange(1),
    help=f"Number of commands to show.  [default: {_LAST}; with --from, all]",
)
@click.option("--all", "wants_all", is_flag=True, help="Show all commands.")
@click.option("--from", "start", metavar="TIME", help="The first day, or the earliest time.")
@click.option("--to", "end", metavar="TIME", help="The last day, or the end time (exclusive).")
@click.option("--archive", metavar="ARCHIVE", help="Read only this archive, and ask no node.")
@archive_key_option
@click.option("--csv", "as_csv", is_flag=True, help="Print CSV on stdout, with the details.")
def list_actions(config: Config, last: int | None, wants_all: bool, **options: Any) -> None:
    """Show the commands of operators, oldest first.

    Each has the time, the person who gave it, the certificate with which it came, the --reason, and
    its outcome: carried out, refused or proposed. A command that still waits for its result, as
    `exchange clearing lend` waits for the ledger, is shown as "under way". An approval names who
    proposed the change and who approved it. With tls.roles the nodes have checked that the person
    is the certificate's owner, or a user of the operations page.

    The nodes remember the latest 1,000 commands. Earlier ones come from the archive and from the
    events that the nodes keep.
    """
    if last and wants_all:
        raise click.UsageError("choose --last or --all")
    if options["as_csv"] and wants_json():
        raise click.UsageError("choose --csv or --json")
    calendar = local_calendar(config)
    from_ns = time_option("--from", options["start"], calendar) if options["start"] else 0
    to_ns = time_option("--to", options["end"], calendar) if options["end"] else _ALL
    count = last or (_ALL if wants_all or from_ns else _LAST)
    source = _Source(options["archive"], options["key"])
    places = [config] if source.archive else concerned(config)
    lists = of_those_there(places, lambda each: _actions(each, count, from_ns, to_ns, source))
    found = [(one, each) for each, actions in lists for one in actions]
    if places[1:]:
        found = sorted(found, key=lambda pair: pair[0].time_ns)[-count:]
    rows: list[_Row] = []
    for action, place in found:
        time = time_text(action.time_ns, calendar.zone)
        row: _Row = {"time": time, **described(action), "partition": place.partition}
        if len(places) == 1:
            del row["partition"]
        rows.append(row)
    if options["as_csv"]:
        _print_csv(rows, has_partitions=bool(places[1:]))
    elif wants_json():
        report(rows)
    else:
        _print_list([_table_row(row) for row in rows])


class _Source(NamedTuple):
    """The values of --archive and --key."""

    archive: str | None
    key: Path | None


def _actions(config: Config, count: int, from_ns: int, to_ns: int, source: _Source) -> list[Action]:
    """Those of one partition."""
    of_nodes = [] if source.archive else list(starmap(Action, ask(config, catalog.AUDIT)))
    actions = [one for one in of_nodes if from_ns <= one.time_ns < to_ns][-count:]
    # Only the archive has commands that a restore has lost. The latest few need neither.
    is_whole = len(of_nodes) < ACTIONS_MAX and not config.archive.is_configured
    is_recent = count <= ACTIONS_MAX and (from_ns, to_ns) == (0, _ALL)
    if source.archive or not (is_whole or is_recent):
        actions = _reaching_back(config, (count, from_ns, to_ns), of_nodes, source)
    return actions


def _print_csv(rows: list[_Row], *, has_partitions: bool) -> None:
    writer = csv.writer(streams.stdout(), lineterminator="\n")
    writer.writerow((*_COLUMNS, *["partition"] * has_partitions, "details"))
    for row in rows:
        cells = (*_table_row(row).values(), "; ".join(row["details"]))
        writer.writerow(no_formula(cell or "") for cell in cells)


def _print_list(rows: list[dict[str, str]]) -> None:
    """A table without its empty columns, or paragraphs if the terminal is too narrow for it."""
    columns = [name for name in (*_COLUMNS, "partition") if any(row.get(name) for row in rows)]
    if rows and streams.stdout().isatty():
        cells = [[row[name] for name in columns] for row in rows]
        shown = styled("operators", columns, cells, shown_zone)
        width = shutil.get_terminal_size().columns
        if not shown.plain_lines(width):
            for line in paragraphs(shown, width):
                tell(line)
            return
    report(rows, Table("operators", rows, columns))


def paragraphs(table: Styled, width: int) -> list[str]:
    """For each row, a line with the time, the person and the outcome, and below it the action."""
    lines = [table.title]
    wrapped = textwrap.TextWrapper(
        max(width, 20), subsequent_indent=" " * 6, break_on_hyphens=False
    )
    for cells in table.rows:
        row = dict.fromkeys(_COLUMNS, "") | dict(zip(table.headings, cells, strict=True))
        certificate = row["certificate"] and f"certificate {row['certificate']}"
        place = f"partition {row['partition']}" if "partition" in row else ""
        facts = row["time"], row["operator"], certificate, row["outcome"], place
        head = "  ".join(filter(None, facts))
        reason = row["reason"] and f"    reason: {row['reason']}"
        for text in (head, f"    {row['action']}", reason):
            lines += wrapped.wrap(text)
    return lines


def _reaching_back(
    config: Config, selection: tuple[int, int, int], of_nodes: list[Action], source: _Source
) -> list[Action]:
    from replicated_exchange.cluster.errors import ClientRefused
    from replicated_exchange.cluster.gaps import Gaps
    from replicated_exchange.exchange.commands.records.events import event_reader
    from replicated_exchange.exchange.records.audit_list import (
        KINDS,
        Selection,
        archived_actions,
        end_of,
        recent_actions,
    )
    from replicated_exchange.exchange.records.own_records import confirm_archive
    from replicated_exchange.posttrade.archive.actions import with_details

    wanted, location = Selection(*selection), source.archive
    if location:
        with opened(config, location, source.key) as archive:
            return wanted.of([one.action for one in archived_actions(archive, wanted, Gaps())])
    reader, found, after = event_reader(config, None, kinds=KINDS), [], 0
    with reraised(ClientRefused, Failed):
        if config.archive.is_configured:
            gaps = system.run(reader.gaps())
            with opened(config, "", source.key) as archive:
                confirm_archive(config, archive.location, archive.segments())
                after = end_of(archive.segments(), gaps)
                found = archived_actions(archive, wanted, gaps)
            found = [one for one in found if one.event_seq <= after or gaps.around(one.event_seq)]
        found += system.run(recent_actions(reader, after))
    return wanted.of([one.action for one in with_details(found, of_nodes)])


def _table_row(row: _Row) -> dict[str, str]:
    added_by = f" (added by {row['added_by']})" if row["added_by"] else ""
    return {
        "time": row["time"],
        "operator": row["operator"] + added_by,
        "certificate": row["certificate"],
        "action": row["summary"],
        "reason": row["reason"],
        "outcome": outcome_text(row),
        **({"partition": str(row["partition"])} if "partition" in row else {}),
    }
