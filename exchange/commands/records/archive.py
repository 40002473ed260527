"""archive: list, verify and complete the archive. Also the work of `exchange recovery replay
ARCHIVE`."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict
from datetime import tzinfo
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypedDict

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.dates import LOCAL_DATE, is_date_alone, time_option
from replicated_exchange.exchange.commands.options import (
    EXIT_OK,
    EXIT_PROBLEM,
    PATH,
    Failed,
    changing_verb,
    cli,
    config_verb,
    reraised,
)
from replicated_exchange.exchange.commands.partition_turns import in_each_partition
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import (
    Cells,
    Table,
    counted,
    first_lines,
    report,
    say,
    time_text,
    warn,
)
from replicated_exchange.oms.calendar import Calendar, zone_named
from replicated_exchange.oms.settlement_dates import date_text

if TYPE_CHECKING:
    from replicated_exchange.exchange.folders.journals import StateFacts
    from replicated_exchange.posttrade.archive.history import Day
    from replicated_exchange.posttrade.archive.manifest import Manifest
    from replicated_exchange.posttrade.archive.reading import Archive
    from replicated_exchange.posttrade.archive.verify import Verifier
    from replicated_exchange.posttrade.audit.notes import Key

_LOOK_EVERY_S: Final = 0.1
_FLUSH_S: Final = 120
_QUIET_S: Final = 5
_SILENCE_S: Final = 10
"""A flush waits so long for a post-trade process that does not answer, because it may restart."""

location_argument = click.argument("location", metavar="[ARCHIVE]", default="")
archive_key_option = click.option(
    "--key",
    type=PATH,
    metavar="FILE",
    help="The file with the secret key of an encrypted archive.  [default: archive.key]",
)
signatures_option = click.option(
    "--signatures",
    type=click.IntRange(1),
    help="How many of these nodes must have signed.  [default: a majority]",
)


@contextmanager
def opened(config: Config | None, location: str, key: Path | None) -> Iterator[Archive]:
    """Yield the archive of an argument, or else the configured one. Its errors end the verb."""
    from replicated_exchange.exchange.records.archive_location import open_archive
    from replicated_exchange.posttrade.consumer import Unavailable

    if location and not location.startswith("s3://") and not is_archive(Path(location)):
        raise click.UsageError(f"{location}: not an archive: it has no folder manifests/")
    with reraised(Unavailable, Failed):
        if (found := open_archive(config, location, key)) is None:
            raise click.UsageError(
                "no archive is configured: name a folder or s3://BUCKET/PREFIX, or add [archive] "
                "to exchange.toml (docs/records/archive.md)"
            )
        yield found


def is_archive(folder: Path) -> bool:
    return any((folder / name).is_dir() for name in ("manifests", "checksums", "days"))


def zone_of(part: Manifest) -> tzinfo:
    return zone_named(part.time_zone)


@cli.group("records archive", epilog="Example: exchange records archive list")
def archive() -> None:
    """List and check the archived days."""


# --- list -----------------------------------------------------------------------------------------


@config_verb(archive, "list", "exchange records archive list /mnt/archive --day 2030-01-31")
@location_argument
@click.option("--day", type=LOCAL_DATE, help="Show the segments of this day, or of today.")
@in_each_partition
def list_days(config: Config, location: str, day: int | None) -> None:
    """List the days of an archive.

    ARCHIVE is a folder or s3://BUCKET/PREFIX; the default is that of exchange.toml. The command
    reads only the manifests, and needs neither a key nor a running exchange.
    """
    from replicated_exchange.posttrade.archive.history import counting, days_of

    with opened(config, location, None) as found:
        parts = found.segments()
    ends = counting(parts)
    days = [_day_facts(one, ends) for one in days_of(parts) if _is_of(one.date, day, day)]
    if day and not days:
        raise Failed(
            f"{found.location} has no day {date_text(day)}: `exchange records archive list` "
            "shows all"
        )
    facts = {
        "archive": found.location,
        "exchange_id": parts[-1].exchange_id if parts else None,
        "head": parts[-1].sha256 if parts else None,
        "days": days,
    }
    rows = [_row("part", one["number"], one) for each in days for one in each["parts"]]
    rows = rows if day else [_row("day", each["day"], each) for each in days]
    empty = (
        f"{found.location} has no day yet; `exchange records archive flush` archives all events now"
    )
    report(facts, Table(found.location, rows) if days else empty)


def _is_of(date: str, first: int | None, last: int | None) -> bool:
    return (not first or date >= date_text(first)) and (not last or date <= date_text(last))


# "from" is a keyword, so it cannot be declared in a class.
_Period = TypedDict("_Period", {"from": str, "to": str})


class _Extent(_Period):
    """The keys that a segment and a day have in the JSON of `exchange records archive list`."""

    first_event: int
    last_event: int
    events: int
    lost_events: int
    missing_events: int
    messages: int
    size: int
    can_be_replayed: bool
    is_encrypted: bool
    kept_until: str


class _PartFacts(_Extent):
    number: int
    files: Mapping[str, Mapping[str, object]]


class _DayFacts(_Extent):
    day: str
    is_complete: bool
    parts: list[_PartFacts]


def _part_facts(part: Manifest, last_counting: int) -> _PartFacts:
    return {
        "number": part.number,
        "first_event": part.first_event,
        "last_event": part.last_event,
        "events": part.last_event - part.first_event + 1,
        "lost_events": part.last_event - last_counting,
        "missing_events": len(part.missing_events),
        "messages": part.messages,
        "from": time_text(part.first_time_ns, zone_of(part)),
        "to": time_text(part.last_time_ns, zone_of(part)),
        "size": part.size,
        "can_be_replayed": part.commands_after is not None,
        "is_encrypted": part.is_encrypted,
        "kept_until": time_text(part.kept_until_s * 10**9),
        "files": {name: file._asdict() for name, file in part.files.items()},
    }


def _day_facts(day: Day, ends: dict[int, int]) -> _DayFacts:
    parts = [_part_facts(part, ends[part.number]) for part in day.segments]
    first, last = parts[0], parts[-1]
    return {
        "day": day.date,
        "is_complete": day.is_complete,
        "first_event": first["first_event"],
        "from": first["from"],
        "kept_until": first["kept_until"],
        "last_event": last["last_event"],
        "to": last["to"],
        "events": sum(part["events"] for part in parts),
        "lost_events": sum(part["lost_events"] for part in parts),
        "missing_events": sum(part["missing_events"] for part in parts),
        "messages": sum(part["messages"] for part in parts),
        "size": sum(part["size"] for part in parts),
        "can_be_replayed": all(part["can_be_replayed"] for part in parts),
        "is_encrypted": all(part["is_encrypted"] for part in parts),
        "parts": parts,
    }


def _row(title: str, name: object, facts: _PartFacts | _DayFacts) -> Cells:
    remarks = {
        "open": not facts.get("is_complete", True),
        "encrypted": facts["is_encrypted"],
        "has events without commands": not facts["can_be_replayed"],
        f"{counted(facts['lost_events'], 'event')} lost in a restore": facts["lost_events"],
        f"{counted(facts['missing_events'], 'event')} MISSING": facts["missing_events"],
    }
    return {
        title: name,
        **({"parts": len(parts)} if isinstance(parts := facts.get("parts"), list) else {}),
        "time": f"{facts['from'][11:19]} to {facts['to'][11:19]}",
        "events": f"{facts['first_event']} to {facts['last_event']}",
        "bytes": f"{facts['size']:,}",
        "kept until": facts["kept_until"][:10],
        "note": ", ".join(remark for remark, applies in remarks.items() if applies),
    }


# --- verify ---------------------------------------------------------------------------------------


@config_verb(archive, "verify", "exchange records archive verify /mnt/archive --replay")
@location_argument
@click.option("--from", "first", type=LOCAL_DATE, help="Read files from this day on.")
@click.option("--to", "last", type=LOCAL_DATE, help="Read files up to this day.")
@click.option("--replay", is_flag=True, help="Also replay the commands and compare their events.")
@click.option(
    "--head", default="", metavar="SHA256", help="The head hash that an earlier check printed."
)
@archive_key_option
@click.option(
    "--node-key",
    "node_keys",
    multiple=True,
    metavar="KEY",
    help="A node's public key, or a file of `exchange audit keys`: every segment must be signed "
    "with these. Repeatable.  [default: the keys that each segment names]",
)
@signatures_option
@in_each_partition
def verify(config: Config, location: str, key: Path | None, **options: Any) -> int:
    """Check every byte of an archive, and that no file or day is missing.

    ARCHIVE is a folder or s3://BUCKET/PREFIX; the default is that of exchange.toml. The command
    needs no running exchange. Without the secret key it checks the encrypted bytes. Keep the head
    hash that it prints in another place: with --head, a later check also finds an archive that was
    rewritten or cut short as a whole. The events are hashed again and compared with the checkpoints
    that the nodes have signed. Exit code 1 means a problem, and 3 a bucket that cannot be read.
    After damage in the archive of exchange.toml, `exchange status` warns on this machine until that
    part has passed a later check.
    """
    from replicated_exchange.exchange.records.audit_sources import read_keys
    from replicated_exchange.exchange.service.replicated import ExchangeService
    from replicated_exchange.exchange.status import archive_damage
    from replicated_exchange.posttrade.archive.verify import Verifier

    first, last = options["first"], options["last"]
    node_keys = [read_keys([each]) for each in options["node_keys"]]
    with opened(config, location, key) as found:
        verifier = Verifier(found, ExchangeService if options["replay"] else None)
        parts = verifier.check_chain(int(system.time()), options["head"].lower())
        of_chain, all_days = [*verifier.findings.problems], [part.day for part in parts]
        parts = [part for part in parts if _is_of(part.day, first, last)]
        closed = sum(not found.can_read(part) for part in parts)
        if closed and (options["replay"] or node_keys):
            option = "--replay" if options["replay"] else "--node-key"
            raise click.UsageError(f"{option} needs the secret key of this archive: add --key FILE")
        for part in parts:
            verifier.check_segment(part)
        known = len(verifier.findings.problems)
        signed = _check_signed(found, verifier, node_keys, options["signatures"] or 0)
    results = {archive_damage.CHAIN: of_chain}
    of_signatures = verifier.findings.problems[known:]
    if of_signatures or len(verifier.readable) == len(all_days):
        results[archive_damage.SIGNATURES] = of_signatures
    _keep_findings(config, location, verifier, results, all_days)
    remedy = [archive_damage.REMEDY] * bool(verifier.findings.problems)
    findings, days = verifier.findings, len({part.day for part in parts})
    if not parts:
        findings.problems.append(f"{found.location} has no day to check")
    if closed:
        some = counted(closed, "segment")
        findings.notes.append(f"{some} checked only as stored, without the secret key")
    amounts = (days, "day"), (findings.parts, "segment"), (findings.files, "file")
    checked = ", ".join(counted(*each) for each in (*amounts, (findings.size, "byte")))
    if signed:
        checked += f", {counted(signed, 'signed checkpoint')}"
    if options["replay"]:
        checked += f"; the replay gave the same {counted(findings.replayed_events, 'event')}"
    result = counted(len(findings.problems), "problem") if findings.problems else "intact"
    report(
        {"archive": found.location, "ok": not findings.problems, "days": days}
        | {"checkpoints": signed, **asdict(findings)},
        *first_lines([f"note: {each}" for each in findings.notes]),
        *(f"PROBLEM: {each}" for each in findings.problems),
        f"{found.location}: {result}: {checked}",
        *(remedy if findings.problems else [f"head: {findings.head}"]),
    )
    return EXIT_PROBLEM if findings.problems else EXIT_OK


def _keep_findings(
    config: Config,
    location: str,
    verifier: Verifier,
    results: dict[str, list[str]],
    days: list[str],
) -> None:
    """Leave and remove the notes, unless `location` is another archive, such as a copy."""
    from replicated_exchange.exchange.status.archive_damage import keep_findings, part_of_day

    own = config.archive
    is_own_bucket = location.rstrip("/") == (own.s3 or "").rstrip("/")
    is_own_folder = own.folder is not None and own.folder.resolve() == Path(location).resolve()
    if location and not (is_own_bucket or is_own_folder):
        return
    results = results | {part_of_day(day): each for day, each in verifier.damaged.items()}
    results |= {part_of_day(day, is_replay=True): each for day, each in verifier.differing.items()}
    try:
        keep_findings(config, results, days)
    except OSError as error:
        warn(f"`exchange status` will not show this result ({error}): check the data folder")


def _check_signed(found: Archive, verifier: Verifier, lists: list[list[Key]], needed: int) -> int:
    """Add the findings about the trees, and return the number of checkpoints that hold. With
    keys, a part without a checkpoint is a problem: anybody can remove all of them."""
    from replicated_exchange.exchange.records.audit_sources import archived_parts
    from replicated_exchange.posttrade.audit.archive_check import check_segments

    findings, keys = verifier.findings, [key for one in lists for key in one]
    parts = archived_parts(found, verifier.readable)
    signed, problems, unsigned = check_segments(parts, keys, needed, lists)
    findings.problems += problems
    remarks = findings.problems if keys else findings.notes
    remarks += [f"{title}: it has events that no checkpoint covers" for title in unsigned]
    if signed and not keys:
        findings.notes.append(
            "the signatures were checked with the keys in the archive; --node-key takes your own"
        )
    return signed


# --- flush ----------------------------------------------------------------------------------------


@changing_verb(archive, "flush", "exchange records archive flush")
@click.option(
    "--timeout",
    type=click.IntRange(1),
    metavar="SECONDS",
    help=f"How long to wait for the archive.  [default: {_FLUSH_S}; {_SILENCE_S} if the "
    "post-trade process does not answer]",
)
@in_each_partition
def flush(config: Config, timeout: int | None) -> None:
    """Archive all events now, and wait until that is done.

    Run it before a reset, or before the exchange stops for good.
    """
    from replicated_exchange.cluster.errors import ClientRefused
    from replicated_exchange.cluster.retention.client import NodeFailure

    if not config.archive.is_configured:
        raise click.UsageError("no archive is configured: add [archive] to exchange.toml")
    with reraised(NodeFailure, Failed), reraised(ClientRefused, Failed):
        event_seq = system.run(_flush(config, timeout))
    report({"event_seq": event_seq}, f"the archive has all events up to {event_seq}")


async def _flush(config: Config, timeout_s: int | None) -> int:
    from replicated_exchange.exchange.records.archive_location import archive_client
    from replicated_exchange.exchange.records.posttrade_status import (
        post_trade_status,
        why_it_waits,
    )

    # The process of the active site writes the archive, and this file lacks its address.
    watched = None if timeout_s or await why_it_waits(config) else config.addresses.posttrade
    timeout_s, answered_s = timeout_s or _FLUSH_S, system.monotonic()
    nodes, deadline_s = archive_client(config), answered_s + timeout_s
    progress_s = answered_s + _QUIET_S
    wanted = (await nodes.holdings())[0].last
    while (archived := await nodes.flush(wanted)) < wanted:
        if system.monotonic() > deadline_s:
            raise Failed(
                f"after {timeout_s} s the nodes report that the archive ends at event "
                f"{archived} of {wanted}. `exchange status` shows whether the post-trade "
                "process waits"
            )
        status = None if watched is None else await post_trade_status(config, wanted)
        part = status["parts"].get("archive") if status else None
        if part and "later_events" in part:
            raise Failed(part["problem"])
        if system.monotonic() > progress_s:
            progress_s = float("inf")
            say(f"waiting for the events up to {wanted}; the archive has those up to {archived}")
        if status is None or status["reachable"]:
            answered_s = system.monotonic()
        elif system.monotonic() - answered_s >= _SILENCE_S:
            raise Failed(
                f"the post-trade process, which writes the archive, does not answer at "
                f"{watched}, and the archive ends at event {archived} of {wanted}: start the "
                "process, or wait with --timeout if it runs where this machine cannot reach it"
            )
        await asyncio.tasks.sleep(_LOOK_EVERY_S)
    return wanted


# --- replay ---------------------------------------------------------------------------------------


def replayed(found: Archive, at: int | None, moment: str | None) -> StateFacts:
    """The facts of `exchange recovery replay` at an event, at a time, or else at the archive's
    end."""
    from replicated_exchange.exchange.folders.journals import describe
    from replicated_exchange.exchange.service.replicated import ExchangeService
    from replicated_exchange.posttrade.archive.history import counting
    from replicated_exchange.posttrade.archive.replay import NEVER, replay

    if not (parts := found.segments()):
        raise Failed(f"{found.location} has no day yet")
    time_ns, end = NEVER, len(parts)
    if moment is not None:
        time_ns = moment_ns(moment, zone_of(parts[-1]))
        end = _parts_up_to_time(parts, time_ns)
    elif at is not None:
        end = _parts_up_to_event(parts, at)
    facts = describe(replay(ExchangeService, found, parts[:end], at or NEVER, time_ns))
    part = parts[end - 1]
    is_lost = facts["event_seq"] > counting(parts)[part.number]
    if is_lost:
        warn("this is the state at that moment, but a later restore has lost its last events")
    return facts | {"day": part.day, "part": part.number, "is_lost": is_lost}


def moment_ns(text: str, zone: tzinfo) -> int:
    """The time of the option --time. A date stands for the last moment of that day."""
    return time_option("--time", text, Calendar(zone)) - is_date_alone(text)


def _parts_up_to_event(parts: Sequence[Manifest], event_seq: int) -> int:
    for count in range(len(parts), 0, -1):
        if parts[count - 1].first_event <= event_seq <= parts[count - 1].last_event:
            return count
    raise Failed(
        f"the archive has no event {event_seq}. It reaches from event {parts[0].first_event} to "
        f"event {parts[-1].last_event}, and `exchange records archive list` shows each day's "
        "numbers"
    )


def _parts_up_to_time(parts: Sequence[Manifest], time_ns: int) -> int:
    last, zone = parts[-1], zone_of(parts[-1])
    count = max((at for at, one in enumerate(parts, 1) if one.first_time_ns <= time_ns), default=0)
    reach = (
        f"from {time_text(parts[0].first_time_ns, zone)} to {time_text(last.last_time_ns, zone)}"
    )
    if not count or date_text(Calendar(zone).date_of(time_ns)) > last.day:
        raise Failed(f"{time_text(time_ns, zone)} is not in the archive, which reaches {reach}")
    if time_ns > parts[count - 1].last_time_ns:
        if count == len(parts):
            warn(f"the archive reaches {reach}; later events may be only on the nodes")
        elif parts[count].missing_events:
            raise Failed(f"the archive lacks the events around {time_text(time_ns, zone)}")
    return count
