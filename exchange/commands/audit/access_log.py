"""audit calls: the access log of the web gateways and of the operations page."""

from __future__ import annotations

import csv
from collections.abc import Iterator
from datetime import datetime, tzinfo
from itertools import islice
from typing import Any, Final

import click

from replicated_exchange.cluster.server.plain_text import no_formula
from replicated_exchange.exchange.commands.audit.audit import audit
from replicated_exchange.exchange.commands.dates import local_calendar, time_option
from replicated_exchange.exchange.commands.options import Failed, config_verb
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import Table, report, wants_json, warn
from replicated_exchange.gateway.http import access_files

_SHOWN_MAX: Final = 100_000
_CHANGES = ("POST", "PUT", "PATCH", "DELETE", "enter", "replace", "cancel")
_FIELDS: Final = (
    *("time", "process", "event", "user", "role", "account", "key", "claimed", "address"),
    *("method", "route", "path", "action", "status", "code", "order", "aborted", "duration_us"),
    "close_code",
)


@config_verb(audit, "calls", "exchange audit calls --from 10:03 --to 10:04")
@click.option(
    "--from", "start", metavar="TIME", default="15m", help="The earliest time.  [default: 15m]"
)
@click.option("--to", "end", metavar="TIME", help="The last day, or the end time (exclusive).")
@click.option("--user", help="Only this user, and attempts to log in as this user.")
@click.option("--address", help="Only this IP address.")
@click.option(
    "--changes",
    is_flag=True,
    help="Only POST, PUT, PATCH and DELETE, and their forms on the stream.",
)
@click.option("--csv", "as_csv", is_flag=True, help="Print CSV on stdout, with all fields.")
def calls(config: Config, start: str, end: str | None, as_csv: bool, **wanted: Any) -> None:
    """Show the API calls of the access log, oldest first.

    It reads the files of the web gateways and operations pages on this machine, and needs no
    running process. It warns of each gap since --from, and ends with 1 if a file is damaged.
    """
    if as_csv and wants_json():
        raise click.UsageError("choose --csv or --json")
    calendar, damage = local_calendar(config), list[str]()
    first = access_files.moment(time_option("--from", start, calendar))
    last = access_files.moment(time_option("--to", end, calendar)) if end else "9999"
    if last <= first:
        raise click.UsageError("--to must be later than --from, which is 15m ago by default")
    try:
        lines = access_files.read(config.data_dir, first, last, damage.append)
    except OSError as error:
        remedy = "run this command on the machine of a web gateway or operations page, as its user"
        if not config.access_log.enabled:
            remedy = "set access_log.enabled = true in exchange.toml, and restart the exchange"
        raise Failed(f"{error.filename}: {error.strerror}: {remedy}") from error
    rows = _rows(lines, calendar.zone, **wanted)
    if as_csv:
        writer = csv.writer(streams.stdout(), lineterminator="\n")
        writer.writerow(_FIELDS)
        writer.writerows([_cell(value) for value in row.values()] for row in rows)
    elif len(shown := list(islice(rows, _SHOWN_MAX + 1))) > _SHOWN_MAX:
        raise Failed(f"there are more than {_SHOWN_MAX:,} calls: choose fewer, or add --csv")
    else:
        title = f"API calls, times in {calendar.zone}"
        report(shown, Table(title, map(_table_row, shown)) if shown else "no call is on record")
    if damage:
        raise Failed("; ".join(damage))


def _rows(
    lines: Iterator[access_files.ReadLine], zone: tzinfo, user: str, address: str, changes: bool
) -> Iterator[dict[str, Any]]:
    for line in lines:
        time = datetime.fromisoformat(line["time"]).astimezone(zone).isoformat("T", "milliseconds")
        row: dict[str, Any] = {name: line.get(name) for name in _FIELDS} | {"time": time}
        if row["event"] == "lost":
            warn(f"{row['process']} has lost {line['count']:,} lines before {time}")
        elif row["event"] == "removed":
            warn(f"{row['process']} has removed {line['file']} at {time}, before its time")
        elif (
            (not user or user in (row["user"], row["claimed"]))
            and (not address or address in (row["address"], str(row["address"]).rpartition(":")[0]))
            and (not changes or row["method"] in _CHANGES or row["action"] in _CHANGES)
        ):
            yield row | {"aborted": bool(row["aborted"])}


def _cell(value: object) -> str:
    return "" if value is None else no_formula(str(value))


def _table_row(row: dict[str, Any]) -> dict[str, str]:
    is_call = row["event"] == "call"
    request = row["method"] if is_call else row["event"], row["path"], row["action"]
    order = row["order"] and f"order {row['order']}"
    has_status = is_call or row["event"] == "message"
    result = has_status and row["status"], row["code"], order, row["aborted"] and "aborted"
    closed = row["close_code"] and f"close code {row['close_code']}"
    claimed = row["claimed"] or (row["key"] and f"key {row['key']}")
    return {
        "time": row["time"][: len("2030-01-31T14:30:00.000")].replace("T", " "),
        "user": row["user"] or (f"({claimed})" if claimed else ""),
        "address": row["address"] or "",
        "process": row["process"],
        "request": " ".join(filter(None, request)) or "not HTTP",
        "result": " ".join(map(str, filter(None, (*result, closed)))),
    }
