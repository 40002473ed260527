"""backup, backup-key, reset: copy a whole exchange, and start again."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final, NotRequired, TypedDict

import click

from replicated_exchange.cluster.machine import priority, system
from replicated_exchange.exchange.commands import options
from replicated_exchange.exchange.commands.options import (
    PATH,
    Failed,
    check_nodes,
    cli,
    confirm,
    reraised,
)
from replicated_exchange.exchange.commands.partition_turns import (
    check_one_partition,
    facts_of_each,
    home_last,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.folders.data_at_rest import Storage, check_unlocked
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import (
    first_lines,
    joined,
    report,
    say,
    wants_json,
)

if TYPE_CHECKING:
    from replicated_exchange.exchange.backups.encryption import Keys

EXISTING: Final = click.Path(path_type=Path, exists=True)
key_option = click.option(
    "--key",
    type=PATH,
    metavar="FILE",
    envvar="EXCHANGE_BACKUP_KEY_FILE",
    show_envvar=True,
    help="The file with the key of an encrypted backup.",
)


def keys_in(path: Path | None) -> Keys | None:
    """The content of the file that --key names. Raises UsageError."""
    from replicated_exchange.exchange.backups.encryption import read_keys
    from replicated_exchange.exchange.backups.manifest import BackupError

    with reraised(BackupError, click.UsageError):
        return None if path is None else read_keys(path)


@options.changing_verb(cli, "backup", "exchange backup /backups/2026-10-01")
@click.argument("target", metavar="DIR", type=PATH)
@click.option(
    "--node", type=int, help="Read only this node's folder.  [default: any local one that is whole]"
)
@click.option(
    "--no-node", is_flag=True, help="Make a partial backup: all processes except the nodes."
)
@click.option(
    "--include",
    type=EXISTING,
    multiple=True,
    metavar="PART",
    envvar="EXCHANGE_BACKUP_INCLUDE",
    show_envvar=True,
    help="Add a partial backup from another machine, or another data folder; repeatable.",
)
@click.option("--encrypt", is_flag=True, help="Create one file, encrypted for --key.")
@key_option
def backup(
    config: Config,
    target: Path,
    node: int | None,
    no_node: bool,
    include: tuple[Path, ...],
    encrypt: bool,
    key: Path | None,
) -> None:
    """Back up the exchange while it trades.

    Creates DIR with the state, events and feed messages of one node, the store with the ledger, and
    the files of the other processes on this machine. It contains everything acknowledged before
    the command started. `exchange recovery verify DIR` checks it and `exchange restore DIR`
    restores it. Each part comes from a copy that has all of it. Exit 1 if the backup lacks events,
    feed messages or a database, or a database cannot catch up. See docs/operate/backup.md.
    """
    from replicated_exchange.exchange.backups.make import make_backup
    from replicated_exchange.exchange.backups.manifest import BackupError

    check_one_partition(config, {"--node": node})
    check_nodes(config, "--node", node)
    if no_node and node is not None:
        raise click.UsageError("--node and --no-node exclude each other")
    if encrypt and key is None:
        raise click.UsageError(
            "--encrypt needs --key FILE. `exchange config backup-key FILE` makes a key"
        )
    if key is not None and not encrypt:
        raise click.UsageError(
            "a key is named, but --encrypt is missing: nothing would be encrypted"
        )
    check_unlocked([config.data_dir, target])
    if config.require_encryption and not (encrypt or Storage(config).protection(target)):
        say(f"warning: {target} gets plaintext on storage without known encryption: add --encrypt")
    keys = keys_in(key)
    if system.owns_process():
        priority.give_way()
    begun_s = system.monotonic()
    *others, first = home_last(config)
    with reraised(BackupError, Failed):
        made = make_backup(
            first, target, node, has_node=not no_node, included=include, keys=keys, others=others
        )
    seconds, facts, lines, damaged = system.monotonic() - begun_s, {}, [], list[str]()
    for one in (made, *made.others):
        manifest, own = one.manifest, config.of_partition(one.manifest.partition)
        for warning in first_lines(list(one.warnings())):
            say(own.labelled(warning))
        damaged += map(own.labelled, one.damaged)
        facts[own.partition] = {
            **{"backup": str(target), "seconds": round(seconds, 3), **manifest.facts()},
            **{"encrypted": encrypt, "unknown": one.unknown, "damaged": one.damaged},
            "elsewhere": one.elsewhere,
        }
        size = f"{len(manifest.files)} files, {manifest.size:,} bytes"
        lines.append(f"{target}: {manifest.describe(config.trading_day.time_zone)}; {size}")
    report(facts_of_each(config, facts), *lines[:-1], f"{lines[-1]}, {seconds:.1f} s")
    if damaged:
        remedy = (
            "Everything else can be restored. See 'Rules for backups' in docs/reference/recovery.md"
        )
        raise Failed(". ".join([*damaged, remedy]))


@options.verb(cli, "config backup-key", "exchange config backup-key backup.key")
@click.argument("path", metavar="FILE", type=PATH)
@options.report_option
def backup_key(path: Path) -> None:
    """Make a key for encrypted backups.

    Writes the secret key to FILE and the public key to FILE.pub, in the format of age. A backup
    needs only the public key. Keep the secret key elsewhere: without it no backup can be read.
    """
    from replicated_exchange.exchange.backups.encryption import make_keys
    from replicated_exchange.exchange.backups.manifest import BackupError

    with reraised(BackupError, Failed):
        public = make_keys(path)
    text = f"created {path} (secret: for verify and restore) and {public} (public: for backup)"
    report({"secret_key": str(path), "public_key": str(public)}, text)


@options.config_verb(cli, "reset", "exchange reset")
@click.option(
    "--for-restore",
    is_flag=True,
    help="Keep the reporting store, historical data and alerts, which the restore replaces if "
    "its backup has them, and the register of short codes.",
)
@options.yes_option
def reset(config: Config, for_restore: bool, yes: bool) -> None:
    """Set all data aside, so the exchange starts empty.

    Moves the folders of all processes on this machine, and the keys of logins, into a new folder
    below DATA/aside. An archive beside exchange.toml gets a new name. Nothing is deleted. Read
    "Reset the exchange" in docs/operate/restore.md first.
    """
    from replicated_exchange.exchange.backups.later_history import extent_of_reset
    from replicated_exchange.exchange.backups.manifest import BackupError
    from replicated_exchange.exchange.backups.process_folders import (
        check_movable,
        own_archive,
        to_be_reset,
    )
    from replicated_exchange.exchange.backups.restore import running_processes

    chosen = home_last(config)
    if running := [
        each.full_name(name)
        for each in chosen
        for name in _without_active_site(each, running_processes(each))
    ]:
        raise Failed(
            f"{joined(running)}: still running. Stop every process first, on one machine with "
            "`exchange down`"
        )
    facts = {each.partition: _ResetFacts(moved=[], to=None) for each in chosen}
    work, what, lines = [], [], list[str]()
    for each in chosen:
        paths = to_be_reset(each.data_dir, for_restore=for_restore)
        archive = None if for_restore else own_archive(each)
        if paths or archive:
            with reraised(BackupError, Failed):
                check_movable(each.data_dir, paths)
            extent = extent_of_reset(paths, config.trading_day.time_zone)
            if not (yes and wants_json()):
                streams.echo(each.labelled(extent), err=wants_json())
            what += [each.full_name(path.name) for path in paths]
            what += [f"the archive {archive}"] * bool(archive)
            work.append((each, paths, archive, extent))
    if not work:
        report(facts_of_each(config, facts), f"{config.data_dir} has no data of an exchange")
        return
    whose = f"Partition {config.partition}" if config.partitions[len(chosen) :] else "The exchange"
    question = f"{whose} loses ALL orders, accounts and trades. Set {joined(what)} aside?"
    confirm(yes, question, "nothing was moved")
    for each, paths, archive, extent in work:
        folder, renamed, said = _reset(each, paths, archive, for_restore=for_restore)
        moved = [path.name for path in paths]
        facts[each.partition] = {
            "moved": moved,
            "to": folder,
            "history": extent,
            "archive": renamed,
        }
        lines += map(each.labelled, said)
    report(facts_of_each(config, facts), *lines)


class _ResetFacts(TypedDict):
    """The JSON of `exchange reset` for one partition."""

    moved: list[str]
    to: str | None
    history: NotRequired[str]
    archive: NotRequired[str | None]


def _reset(
    config: Config, paths: list[Path], archive: Path | None, *, for_restore: bool
) -> tuple[str | None, str | None, list[str]]:
    """Return the new places of the folders and of the archive, and the lines of the result."""
    from replicated_exchange.exchange.backups.process_folders import set_archive_aside, set_aside
    from replicated_exchange.exchange.folders.exchange_ids import has_own_archive

    names = [path.name for path in paths]
    try:
        folder = str(set_aside(config.data_dir, paths)) if paths else None
        renamed = str(set_archive_aside(archive)) if archive else None
    except OSError as error:
        raise Failed(f"the reset is not complete: {error}. Repeat it before any start") from error
    lines = [f"moved {joined(names)} to {folder}"] * bool(paths)
    if renamed:
        lines.append(f"the old archive is now {renamed}, and the next start creates a new one")
    elif config.archive.is_configured and not (for_restore or has_own_archive(config)):
        lines.append(
            "the archive still holds the old exchange's data: set a new location in [archive]"
        )
    unsaved = [name for name in names if name in ("history", "store", "surveillance")]
    if unsaved and not config.partition:
        lines.append(
            f"only if you now restore a backup of release 0.3 or earlier: move {joined(unsaved)} "
            "back first, because such a backup does not contain that data"
        )
    return folder, renamed, lines


def _without_active_site(config: Config, running: list[str]) -> list[str]:
    """The waiting site may be reset while the other one takes orders: it copies the log again."""
    from replicated_exchange.exchange.backups.holdings import answering_nodes

    here = config.sites.here
    others = {node for node, site in config.node_sites.items() if here and site != here}
    nodes = answering_nodes(config, config.cluster.id) if others and running else {}
    if not any(status["role"] == "leader" for node, status in nodes.items() if node in others):
        return running
    return [name for name in running if name not in {f"node-{node}" for node in others}]
