"""backup, backup-key, restore, reset: copy a whole exchange, recreate it, and start again."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import click

from replicated_exchange.cluster.machine import priority, system
from replicated_exchange.exchange import streams
from replicated_exchange.exchange.backups.destinations import announce_takeover
from replicated_exchange.exchange.backups.undone import undone_facts, undone_warning, warnings_of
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
from replicated_exchange.exchange.commands.recovery.point_in_time import (
    Source,
    Wish,
    recovery_options,
    source_of,
    wish_of,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import NODE
from replicated_exchange.exchange.output import first_lines, joined, report, say, wants_json, warn

if TYPE_CHECKING:
    from replicated_exchange.exchange.backups.encryption import Keys
    from replicated_exchange.exchange.backups.manifest import Manifest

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
    "--node", type=int, help="Copy this node's folder.  [default: a local observer or follower]"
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
    restores it. Exit 1 if a database was left out or cannot catch up. See
    docs/reference/backups.md.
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
            "Everything else can be restored. See "
            "'A database is damaged' in docs/operate/runbooks.md"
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


@options.config_verb(cli, "restore", "exchange restore /backups/2026-10-01")
@click.argument("backup", metavar="DIR", type=EXISTING)
@click.option(
    "--node",
    type=int,
    multiple=True,
    help="Restore only this node; repeatable.  [default: all nodes of this site]",
)
@click.option(
    "--gateways/--no-gateways",
    default=True,
    show_default=True,
    help="Also restore gateways, market data and the post-trade process.",
)
@click.option(
    "--process",
    multiple=True,
    metavar="NAME",
    help="Restore only this process, such as gateway-web-1 or posttrade; repeatable.",
)
@key_option
@recovery_options
@click.option(
    "--as-copy",
    is_flag=True,
    help="Create another exchange, with the cluster.id and feed_session of exchange.toml.",
)
@click.option(
    "--force",
    is_flag=True,
    help="Restore even if the witness reports that the exchange is running.",
)
@options.yes_option
def restore_backup(
    config: Config,
    backup: Path,
    node: tuple[int, ...],
    gateways: bool,
    process: tuple[str, ...],
    key: Path | None,
    as_copy: bool,
    force: bool,
    yes: bool,
    **moment: Any,
) -> None:
    """Restore an exchange from a backup.

    DIR is a backup. Stop every process, and set the old folders aside with
    `exchange reset --for-restore`: nothing is overwritten. Everything after the backup is lost,
    also revocations, kill switches and lowered limits. exchange.toml sets the number of nodes,
    which may differ from the backup's. Read "Restore a backup" in docs/operate/runbooks.md first.

    With --time or --at, the archived commands continue the backup up to that moment, and only what
    follows it is lost. `--time latest` is the end of the archive.
    """
    from replicated_exchange.exchange.backups.containers import as_folder
    from replicated_exchange.exchange.backups.manifest import BackupError
    from replicated_exchange.exchange.backups.partitions import backups_for, restoring_together
    from replicated_exchange.exchange.backups.process_folders import warn_without_ledger

    moments = {f"--{name.replace('_', '-')}": value for name, value in moment.items()}
    check_one_partition(config, {"--node": node, "--process": process, **moments})
    check_nodes(config.as_written(), "--node", *node)
    if process and (node or not gateways):
        raise click.UsageError("--process excludes --node and --no-gateways: run two commands")
    wish = wish_of(moment, has_nodes=not process)
    order = _Order(backup, sorted(set(node)), gateways, key, wish, as_copy, force)
    with reraised(BackupError, Failed), ExitStack() as stack:
        root = stack.enter_context(as_folder(backup, keys_in(key), config.data_dir))
        chosen = backups_for(home_last(config), root)
        for own, folder, manifest in chosen:
            if manifest.is_partial:
                raise BackupError(
                    f"{backup}: a partial backup. Restore the backup that has included it, with "
                    f"--process {next(iter(manifest.processes), 'NAME')}"
                )
            warn_without_ledger(own, manifest)
            if process:
                _restore_processes(own, folder, manifest, sorted(set(process)), as_copy, yes)
                return
        restores = [_Restore(*each, order) for each in chosen]
        questions = [each.announce(stack) for each in restores]
        confirm(yes, f"Create {', and '.join(questions)}?", "nothing was created")
        with restoring_together([own for own, _, _ in chosen]):
            done = {each.config.partition: each.carry_out() for each in restores}
    facts = facts_of_each(config, {number: facts for number, (facts, _) in done.items()})
    lines = [line for _, own_lines in done.values() for line in own_lines]
    report(facts, *lines)


class _Order(NamedTuple):
    """The options of a restore with nodes."""

    backup: Path
    nodes: list[int]
    has_gateways: bool
    key: Path | None
    wish: Wish | None
    as_copy: bool
    force: bool


class _Restore:
    """The restore of one partition. The constructor checks it. All methods raise BackupError."""

    def __init__(self, running: Config, folder: Path, manifest: Manifest, order: _Order) -> None:
        from replicated_exchange.exchange.backups.manifest import BackupError
        from replicated_exchange.exchange.backups.process_folders import restored_folders
        from replicated_exchange.exchange.backups.restore import (
            check_files,
            check_target,
            restored_identity,
        )
        from replicated_exchange.exchange.records.outside_records import archive_owner

        self.config = config = running.as_written()  # the file names the restored nodes
        self._order, as_copy = order, order.as_copy
        self._nodes = order.nodes or [
            one.number for one in config.local_processes() if one.kind is NODE
        ]
        self._identity = restored_identity(config, manifest, as_copy=as_copy)
        if as_copy and archive_owner(config) == manifest.exchange_id:
            raise BackupError(
                f"--as-copy: {config.archive.s3 or config.archive.folder} is the archive of the "
                "real exchange. Give the copy an empty location in [archive]. To recover from the "
                "real archive, name it with --archive"
            )
        check_target(running, self._nodes, with_gateways=order.has_gateways)
        check_files(folder, manifest)
        self._gateways = (
            restored_folders(config, manifest, as_copy=as_copy) if order.has_gateways else []
        )
        self._names = [*(f"node-{each}" for each in self._nodes), *self._gateways]
        self._source = Source(folder, manifest, "", [], [], {})
        self._facts: dict[str, Any] = {}

    def announce(self, stack: ExitStack) -> str:
        """Print what is lost, and return what would be created. `stack` keeps a later moment."""
        from replicated_exchange.exchange.erasure import restore_warnings

        config, order, (folder, manifest, *_) = self.config, self._order, self._source
        self._source = source = stack.enter_context(
            source_of(config, folder, manifest, order.wish, order.key, self._nodes)
        )
        undone = source.since, "Restore a backup", self._names, config.partition
        described = manifest.describe(config.trading_day.time_zone)
        lines = f"{order.backup}: {described}.", *source.before, undone_warning(*undone)
        streams.echo("\n".join(lines), err=wants_json())
        manifest, has_persons = source.manifest, not (order.as_copy or config.partition)
        erasures = restore_warnings(config, manifest.event_time) if has_persons else []
        for line in erasures:
            warn(line)
        outside = announce_takeover(config, as_copy=order.as_copy)
        self._facts = outside | {"erasures": erasures} | undone_facts(*undone)
        if not order.as_copy:
            _announce_loss(config, manifest, reads_archive=order.wish is None, force=order.force)
        for path, text in manifest.lacks() if order.has_gateways else ():
            say(f"{config.full_name(path)} {text}")
        return f"{joined(self._names)} of exchange {self._identity.cluster_id} in {config.data_dir}"

    def carry_out(self) -> tuple[dict[str, Any], list[str]]:
        """Create the folders, and return the facts and the lines of the result."""
        from replicated_exchange.exchange.backups.restore import restore

        config, identity, source = self.config, self._identity, self._source
        term = restore(config, *source[:2], identity, self._nodes, self._gateways)
        made = {"made": self._names, "term": term, "exchange_id": identity.cluster_id}
        done = config.labelled(f"created {joined(self._names)}, starting in term {term}")
        facts = source.manifest.facts() | made | source.facts | self._facts
        return facts, [done, *source.after, *_steps_of_sites(config)]


def _steps_of_sites(config: Config) -> list[str]:
    """The site of node 1 is active in a restored log wherever it is restored. Otherwise a restore
    at each site would make both active."""
    here, first = config.sites.here, config.node_sites.get(1)
    if here in ("", first):
        return []
    return [
        f"Site {first} is the active one in a restored log. To trade at site {here}, reset site "
        f"{first} and the witness, start the witness and these nodes, and run "
        "`exchange site promote --halt` here"
    ]


def _announce_loss(config: Config, manifest: Manifest, *, reads_archive: bool, force: bool) -> None:
    from replicated_exchange.exchange.backups.later_history import lost_by_restore, told_by_witness
    from replicated_exchange.exchange.records.archive_location import open_archive

    told, is_running = told_by_witness(config, manifest.exchange_id, manifest.event_seq)
    lost = lost_by_restore(
        config, manifest, lambda: open_archive(config) if reads_archive else None
    )
    for line in (*lost, *told):
        streams.echo(line, err=wants_json())
    if is_running and not force:
        raise Failed(
            "nothing was created: the exchange is still running elsewhere, and two copies of "
            "it would trade. Stop it, or use --as-copy for a rehearsal. If it cannot be "
            "stopped, repeat with --force"
        )


def _restore_processes(
    config: Config, folder: Path, manifest: Manifest, names: list[str], as_copy: bool, yes: bool
) -> None:
    from replicated_exchange.exchange.backups.process_folders import (
        check_processes,
        folders_of_processes,
        follows_the_log,
        restore_processes,
        sources,
    )
    from replicated_exchange.exchange.backups.restore import (
        check_files,
        restored_identity,
        running_processes,
    )

    exchange_id = restored_identity(config, manifest, as_copy=as_copy).cluster_id
    names = folders_of_processes(config, manifest, names, as_copy=as_copy)
    check_processes(config, manifest, names, as_copy=as_copy)
    check_files(folder, manifest)
    for path, text in manifest.lacks(names):
        say(f"{path} {text}")
    fix = (name for name in names if name.startswith(("gateway-fix", "gateway-drop-copy")))
    if not all(follows_the_log(manifest, sources(config, manifest)[name]) for name in fix):
        say("FIX clients that were connected since the backup must log on with 141=Y")
    for warning in warnings_of(names):
        say(warning)
    is_repair = bool(running_processes(config))
    outside = {} if is_repair else announce_takeover(config, as_copy=as_copy)
    question = f"Create {joined(names)} in {config.data_dir}, as of event {manifest.event_seq}?"
    confirm(yes, question, "nothing was created")
    restore_processes(config, folder, manifest, exchange_id, names, is_repair=is_repair)
    made = {"made": names, "exchange_id": exchange_id} | outside
    report(manifest.facts() | made, f"created {joined(names)}, as of event {manifest.event_seq}")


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
    "Reset the exchange" in docs/operate/runbooks.md first.
    """
    from replicated_exchange.exchange.backups.later_history import extent_of_reset
    from replicated_exchange.exchange.backups.process_folders import own_archive, to_be_reset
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
    facts: dict[int, dict[str, Any]] = {e.partition: {"moved": [], "to": None} for e in chosen}
    work, what, lines = [], [], list[str]()
    for each in chosen:
        paths = to_be_reset(each.data_dir, for_restore=for_restore)
        archive = None if for_restore else own_archive(each)
        if paths or archive:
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


def _reset(
    config: Config, paths: list[Path], archive: Path | None, *, for_restore: bool
) -> tuple[str | None, str | None, list[str]]:
    """Return the new places of the folders and of the archive, and the lines of the result."""
    from replicated_exchange.exchange.backups.process_folders import set_archive_aside, set_aside
    from replicated_exchange.exchange.exchange_ids import has_own_archive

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
