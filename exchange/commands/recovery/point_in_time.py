"""The options and the texts of `exchange restore` for a recovery to a point in time."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from datetime import datetime, tzinfo
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import click

from replicated_exchange.cluster.gaps import ORIGIN_NS, PER_MS, Gap, base_of
from replicated_exchange.exchange.commands.options import PATH
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import counted, listed, say, time_text, warn

if TYPE_CHECKING:
    from replicated_exchange.exchange.backups.archived_moments import ArchivedMoments
    from replicated_exchange.exchange.backups.manifest import Manifest
    from replicated_exchange.exchange.backups.recovery import Recovered
    from replicated_exchange.posttrade.archive.history import Span

LATEST: Final = "latest"
_NOT_IN_COMMANDS: Final = (
    "NOT in the archive: FIX sequence numbers (clients log on with 141=Y), webhooks, mail "
    "addresses, price alerts, personal data, short codes, and notes on alerts and breaks. In the "
    "restored folders they are as of the backup, and later notifications are sent again."
)


class Wish(NamedTuple):
    """The options as typed. One of `time` and `at` is set."""

    archive: str | None
    time: str | None
    at: int | None
    archive_key: Path | None


class Source(NamedTuple):
    """The backup that is restored, the sentences before the question and after the work, and
    further facts for --json."""

    folder: Path
    manifest: Manifest
    since: str
    lost: str
    before: list[str]
    after: list[str]
    facts: Mapping[str, object]


_OPTIONS: Final = (
    click.option(
        "--time",
        metavar="TIME|latest",
        help="Continue the backup with the archive up to this time, in the exchange's time zone.",
    ),
    click.option(
        "--at",
        type=click.IntRange(1),
        metavar="EVENT",
        help="Continue the backup up to the log entry with this event.",
    ),
    click.option(
        "--archive",
        metavar="PLACE",
        help="The archive's folder or s3://BUCKET/PREFIX.  [default: that of exchange.toml]",
    ),
    click.option(
        "--archive-key",
        type=PATH,
        metavar="FILE",
        help="The file with the secret key of an encrypted archive.  [default: archive.key if it "
        "is a secret key, or else --key]",
    ),
)


def recovery_options(verb: Callable[..., None]) -> Callable[..., None]:
    """Add an option for each field of Wish."""
    for add_to in reversed(_OPTIONS):
        verb = add_to(verb)
    return verb


def wish_of(options: dict[str, Any], *, has_nodes: bool) -> Wish | None:
    """None for the restore of a backup alone. Raises UsageError."""
    if all(value is None for value in options.values()):
        return None
    wish = Wish(**options)
    if (wish.time is None) == (wish.at is None):
        raise click.UsageError(
            "give exactly one point in time: --time TIME, --time latest or --at EVENT"
        )
    if not has_nodes:
        raise click.UsageError(
            "--process takes no point in time: its folders catch up from the restored nodes. "
            "Leave out --archive, --time and --at"
        )
    return wish


@contextmanager
def source_of(
    config: Config,
    backup: Path,
    manifest: Manifest,
    wish: Wish | None,
    key: Path | None,
    nodes: Collection[int],
) -> Iterator[Source]:
    """Yield a verified backup as it is, or continued as far as wished. `key` is that of --key, and
    `nodes` are restored here. Raises BackupError."""
    if wish is None:
        yield Source(backup, manifest, "the backup", _lost(config, manifest), [], [], {})
        return
    from replicated_exchange.exchange.backups.archived_moments import ArchivedMoments
    from replicated_exchange.exchange.backups.manifest import BackupError
    from replicated_exchange.exchange.backups.recovery import recovered
    from replicated_exchange.exchange.commands.records.archive import opened

    with ExitStack() as stack:
        with opened(config, wish.archive or "", _archive_key(config, wish, key)) as archive:
            moments = ArchivedMoments(archive, manifest.exchange_id)
            moment = _moment(moments, wish, manifest)
            if wish.time == LATEST and len(nodes) < len(config.node_ids):
                fixed = f"--at {moment.last_event}"
                raise BackupError(
                    "--time latest can change between two machines, and all nodes must return to "
                    "the same moment. Restore each of them "
                    + (f"with {fixed}" if moment.last_event > manifest.event_seq else "without it")
                )
            if moments.unreadable:
                numbers = listed([*map(str, moments.unreadable)])
                warn(f"the manifests of these segments are missing or changed: {numbers}")
            if moment.last_event > manifest.event_seq:
                say(f"replaying the commands from event {manifest.event_seq} on")
            result = stack.enter_context(
                recovered(backup, manifest, moments, moment, config.data_dir)
            )
        source = _described(config, result, moments)
        del result  # the restore loads the state again
        yield source


def _lost(config: Config, manifest: Manifest) -> str:
    from replicated_exchange.exchange.backups.manifest import in_zone

    when = in_zone(manifest.event_time, config.trading_day.time_zone)
    return f"LOST, even if acknowledged: everything after event {manifest.event_seq} of {when}."


def _archive_key(config: Config, wish: Wish, key: Path | None) -> Path | None:
    from replicated_exchange.exchange.backups.encryption import read_keys

    own = config.archive.key
    return wish.archive_key or (own if own and own.is_file() and read_keys(own).secret else key)


def _moment(moments: ArchivedMoments, wish: Wish, backup: Manifest) -> Span:
    """Only `latest` can be before the backup, which then is the latest moment itself."""
    from replicated_exchange.exchange.backups.manifest import BackupError, in_zone
    from replicated_exchange.exchange.commands.records.archive import moment_ns

    if wish.time == LATEST:
        return moments.latest()
    zone = moments.zone
    if wish.time is None:
        assert wish.at is not None
        name = f"event {wish.at}"
        moment = moments.at_event(wish.at)
    else:
        time_ns = moment_ns(wish.time, zone)
        name = time_text(time_ns, zone)
        moment = moments.at_time(time_ns, name)
    if moment.last_event < backup.event_seq:
        raise BackupError(
            f"{name} is before the backup, which ends with event {backup.event_seq} of "
            f"{in_zone(backup.event_time, zone)}. Use an earlier backup"
        )
    return moment


def _exact_time(time_ns: int, zone: tzinfo) -> str:
    whole = datetime.fromtimestamp(time_ns // 10**9, zone)
    return whole.replace(microsecond=time_ns // 1000 % 10**6).isoformat(timespec="microseconds")


def _crossing(gap: Gap, state: str, zone: tzinfo) -> str:
    what = "a promotion" if state == "promotion" else "a restore or rescue"
    when = time_text(ORIGIN_NS + (gap.resumed - base_of(gap.kept)) // PER_MS * 10**6, zone)
    text = f"CROSSED: {what} of {when}, which resumed after event {gap.kept}."
    if state == "unconfirmed":
        return (
            f"{text} It was NOT confirmed up to this moment. If it was a rehearsal, its commands "
            f"would become real: use --at {gap.kept} or a time before it."
        )
    return f"{text} An operator confirmed it." if state == "confirmed" else text


def _described(config: Config, result: Recovered, moments: ArchivedMoments) -> Source:
    from replicated_exchange.exchange.backups.lost_secrets import lost_secrets

    manifest, place, zone = result.manifest, moments.archive.location, moments.zone
    changes = moments.changes(result.gaps, manifest.event_seq)
    secrets, when = lost_secrets(result.state, result.time_ns), _exact_time(result.time_ns, zone)
    before = [f"{place} adds nothing: the moment is the backup's."]
    if result.events:
        before = [
            f"{place} continues it up to event {manifest.event_seq} of {when}, state "
            f"{manifest.state_hash}. The replay gave the same {counted(result.events, 'event')}."
        ]
    later = "The archive has nothing later."
    if changes.lost_events:
        until = time_text(changes.lost_until_ns, zone)
        later = f"The archive has {counted(changes.lost_events, 'such event')}, until {until}."
    elif moments.unreadable and moments.unreadable[-1] > moments.segments[-1].number:
        later = "The archive has later segments, which cannot be read."
    lost = f"{_lost(config, manifest)} {later}"
    if changes.returning_events:
        some = counted(changes.returning_events, "event")
        before.append(f"BACK: {some} that an earlier restore or rescue had lost.")
    before += (_crossing(gap, state, zone) for gap, state in result.crossed.items())
    if result.has_long_work:
        before.append(
            "Long work is under way at this moment, such as an auction or a mass cancel. The nodes "
            "finish it when they start."
        )
    if result.day_files_bytes > config.cluster.day_files_bytes:
        before.append(
            f"Raise cluster.day_files_bytes above {result.day_files_bytes:,} before the nodes "
            "start, or they delete events that the gateways need to catch up."
        )
    after = []
    if result.events:
        before.append(_NOT_IN_COMMANDS)
    if secrets:
        names = listed([*dict.fromkeys(each.user or each.what for each in secrets)])
        before.append(
            f"INVALID: the passwords, keys and 2FA secrets set since the backup, of {names}."
        )
        after = ["Once the nodes run, replace the credentials that were set since the backup:"]
        after += [f"  {command}" for each in secrets for command in each.commands]
    facts = {
        "archive": place,
        "time": when,
        "replayed_events": result.events,
        "lost_events": changes.lost_events,
        "returning_events": changes.returning_events,
        "crossed_restores": [gap._asdict() | {"state": how} for gap, how in result.crossed.items()],
        "has_long_work": result.has_long_work,
        "lost_secrets": [each._asdict() for each in secrets],
    }
    return Source(result.folder, manifest, "this moment", lost, before, after, {"recovery": facts})
