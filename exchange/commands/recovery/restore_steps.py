"""The steps of `exchange restore`. Everything that can refuse comes before the question."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack, suppress
from datetime import datetime
from pathlib import Path
from typing import Final, NamedTuple, NoReturn

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.small_files import PRIVATE, write_file
from replicated_exchange.exchange.backups import replacing
from replicated_exchange.exchange.backups.destinations import announce_takeover, takeover_of
from replicated_exchange.exchange.backups.holdings import answering_nodes
from replicated_exchange.exchange.backups.later_history import lost_by_restore, told_by_witness
from replicated_exchange.exchange.backups.manifest import NODE as NODE_FOLDER
from replicated_exchange.exchange.backups.manifest import BackupError, Manifest, load_state
from replicated_exchange.exchange.backups.partitions import backups_for, restoring_together
from replicated_exchange.exchange.backups.process_folders import (
    check_movable,
    check_processes,
    folders_of_processes,
    follows_the_log,
    ledger_warnings,
    restore_processes,
    restored_folders,
    sources,
)
from replicated_exchange.exchange.backups.restore import (
    bytes_needed,
    check_files,
    obstacle_in,
    restore,
    restored_identity,
    running_processes,
)
from replicated_exchange.exchange.backups.undone import undone_facts, undone_warning, warnings_of
from replicated_exchange.exchange.backups.volumes import ComposeStep, Volumes
from replicated_exchange.exchange.commands.down import stop_exchange
from replicated_exchange.exchange.commands.options import ExitWith, Failed, confirm, named_partition
from replicated_exchange.exchange.commands.partition_turns import facts_of_each, home_last
from replicated_exchange.exchange.commands.recovery.confirm_restore import end_replaced_credentials
from replicated_exchange.exchange.commands.recovery.copies import (
    check_copy,
    check_is_real,
    marking_copy,
)
from replicated_exchange.exchange.commands.recovery.point_in_time import LATEST, Wish, source_of
from replicated_exchange.exchange.commands.run import start_recovered
from replicated_exchange.exchange.config import added_sessions
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import FILE_NAME, Config, load
from replicated_exchange.exchange.config.process_table import NODE
from replicated_exchange.exchange.folders.erasure import restore_warnings
from replicated_exchange.exchange.lost_events.listing import undone_after
from replicated_exchange.exchange.records.archive_flush import flush_briefly
from replicated_exchange.exchange.records.archive_location import open_archive
from replicated_exchange.exchange.supervision import lifecycle
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import (
    config_words,
    joined,
    program,
    report,
    say,
    tell,
    wants_json,
)

STOP_S: Final = 60
_OTHER_NODES: Final = (
    "That needs this release on every node. Beside a node of release 0.4 or earlier, the market "
    "trades at once, so update all nodes before you start the first"
)


class Request(NamedTuple):
    """The options of the command."""

    backup: Path
    nodes: list[int]
    has_gateways: bool
    processes: list[str]
    key: Path | None
    wish: Wish | None
    as_copy: bool
    take_over: bool
    force: bool
    replace: bool
    may_offer: bool
    """A person answers the question, so it may include the replacement of an exchange."""
    start: bool | None
    step: ComposeStep | None
    yes: bool


def restore_from(config: Config, root: Path, request: Request) -> None:
    """`root` is the backup as a folder. Raises BackupError and ExitWith."""
    is_empty = config.source is None and not any(config.data_dir.glob("node-*"))
    if is_empty and not request.as_copy and (root / FILE_NAME).is_file():
        _put_file_back(root / FILE_NAME)
    chosen = backups_for(home_last(config), root)
    for own, folder, manifest in chosen:
        if manifest.is_partial:
            raise BackupError(
                f"{request.backup}: a partial backup. Restore the backup that has included it, "
                f"with --process {next(iter(manifest.processes), 'NAME')}"
            )
        if added_sessions.NAME_IN_BACKUP in request.processes:
            if len(request.processes) > 1:
                raise Failed(f"give --process {added_sessions.NAME_IN_BACKUP} a command of its own")
            check_files(folder, manifest)
            names = _put_sessions_back(config, root)
            report(
                {"sessions": names}, f"added sessions that were put back: {joined(names) or 'none'}"
            )
            return
        if request.processes:
            _restore_processes(own, folder, manifest, request)
            return
    with ExitStack() as stack:
        _restore_all(config, root, [_Restore(*each, request, stack) for each in chosen], request)


def _put_file_back(saved: Path) -> NoReturn:
    """The built-in settings have other ports and sessions, and no archive."""
    try:
        write_file(target := Path.cwd() / FILE_NAME, saved.read_bytes(), PRIVATE)
    except OSError as error:
        raise Failed(f"there is no {FILE_NAME} here: select one with --config ({error})") from error
    raise Failed(
        f"there was no {FILE_NAME} here, so that of the backup is now {target}. Nothing else was "
        "created. Check its addresses and paths, add your CSV files, put the keys back with "
        "`exchange recovery restore-keys FILE`, and repeat this command"
    )


def _put_sessions_back(config: Config, root: Path) -> list[str]:
    """Give the configuration the sessions of `exchange sessions add` that only the backup has, and
    return their names. Raises ExitWith."""
    saved = added_sessions.read_file(root / added_sessions.NAME_IN_BACKUP)
    names = [
        each["comp_id"] for each in saved.fix_sessions if each["comp_id"] not in config.sessions
    ]
    if not names or config.source is None:
        return []
    folder = config.source.resolve().parent
    both = added_sessions.read(folder).joined(saved)
    load(config.source, both)  # it must fit the present file
    try:
        added_sessions.write(config.source, both)
    except OSError as error:
        raise Failed(
            f"{added_sessions.path_in(folder)} cannot be written ({error.strerror}). Repeat the "
            f"restore with only --process {added_sessions.NAME_IN_BACKUP}, as a user who may write "
            "there, or in the container cli"
        ) from error
    return names


def _restore_all(
    config: Config, root: Path, restores: Sequence[_Restore], request: Request
) -> None:
    partitions = [each.present for each in restores]
    replaces = request.replace or any(each.is_occupied for each in restores)
    is_running = any(each.is_running for each in restores)
    starts, stopped = request.start, [] if named_partition() is None else stopped_beside(config)
    if starts is None:
        can_start = system.owns_process() and replacing.has_one_machine(partitions)
        starts = replaces and can_start and not stopped
    if starts and not system.owns_process():
        raise Failed("--up: an embedded exchange is started by its program. Leave it out")
    if replaces:
        replacing.check_room("restore", [size for each in restores for size in each.sizes()])
    _announce(restores, is_repeated=request.step is ComposeStep.APPLY)
    whose = "" if named_partition() is None else f"partition {config.partition} of "
    place = "the volumes" if request.step else config.data_dir
    subject = f"{whose}exchange {restores[-1].identity.cluster_id} in {place}"
    question = f"Restore {subject}"
    if is_running:
        question = f"STOP {subject}, set its data aside, and restore it"
    elif replaces:
        question = f"Set the data of {subject} aside, and restore it"
    confirm(request.yes, f"{question}{', then start it' * starts}?", "nothing was created")
    if request.step is ComposeStep.CHECK:
        return

    restarts = any("--restart" in lifecycle.supervisor_words(each) for each in partitions)
    if replaces:
        if not request.step:
            stop_exchange(config, partitions, STOP_S)
        for each in restores:
            each.after_stop()
    with (
        marking_copy(config, is_copy=request.as_copy),
        restoring_together([one for each in restores for one in each.folders()], replaces=replaces),
    ):
        done = {each.config.partition: each.carry_out(replaces) for each in restores}
    try:
        if request.has_gateways and (names := _put_sessions_back(config, root)):
            say(f"added sessions that were put back: {joined(names)}")
            config = config.reloaded()
    except (ExitWith, ConfigError) as error:
        say(f"warning: the sessions of `exchange sessions add` were not put back: {error}")
    if not wants_json():  # before the start, which may fail
        for line in (line for _, lines in done.values() for line in lines):
            tell(line)
    if starts:
        try:
            start_recovered(config.as_written(), named_partition(), restarts=restarts)
        except ExitWith as error:
            problem = f"the restore is complete, so continue with {starting(config)}, but {error}"
            raise ExitWith(error.code, problem) from error
        if not request.as_copy:
            end_replaced_credentials(config)
    facts = facts_of_each(config, {number: facts for number, (facts, _) in done.items()})
    lines = [] if request.step else [next_step(config, stopped, has_started=starts)]
    if lines and not starts and (request.nodes or not replacing.has_one_machine(partitions)):
        lines.append(_OTHER_NODES)
    report({**facts, "started": starts}, *lines)


def stopped_beside(config: Config) -> list[int]:
    """The other partitions of which no node answers. This one cannot become ready without them."""
    others = (each for each in config.all_partitions() if each.partition != config.partition)
    return [each.partition for each in others if not answering_nodes(each)]


def _announce(restores: Sequence[_Restore], *, is_repeated: bool) -> None:
    """The losses of all partitions come first. Raises ExitWith if the exchange runs elsewhere."""
    losses = [line for each in reversed(restores) for line in each.losses()]
    details = dict.fromkeys(line for each in reversed(restores) for line in each.details())
    if not is_repeated:
        streams.echo("\n".join([*losses, *details]), err=wants_json())
        for line in dict.fromkeys(line for each in restores for line in each.notes):
            say(line)
    if any(each.needs_force for each in restores):
        raise Failed(
            "nothing was created: the exchange is still running elsewhere, and two copies of "
            "it would trade. Stop it, or use --as-copy for a rehearsal. If it cannot be "
            "stopped, repeat with --force"
        )


def next_step(config: Config, stopped: Sequence[int], *, has_started: bool) -> str:
    """The last line of a restore or a rescue. `stopped` are other partitions."""
    confirming = f"`{program()} recovery confirm-restore{config_words(config)}`"
    held = f"stays halted, and pays nothing out, until you run {confirming}"
    if config.partitions and named_partition() == 0:
        held += ". The markets of the other partitions halt with it"
    if has_started:
        return f"It runs now, but {held}"
    if stopped:
        return (
            f"No node of partition {joined(stopped)} answers. Restore each partition that still "
            f"needs it, and then start them, as with `{program()} up --detach"
            f"{config_words(config)}`. This one {held}"
        )
    return f"Start it, as with {starting(config)}. It {held}"


def starting(config: Config) -> str:
    """The command that starts what has been recovered."""
    only = "" if named_partition() is None else f" --partition {config.partition}"
    return f"`{program()} up --detach{only}{config_words(config)}`"


class _Restore:
    """The restore of one partition. The constructor checks it, and `stack` keeps the folder of a
    later moment. All methods raise BackupError."""

    def __init__(
        self, present: Config, folder: Path, manifest: Manifest, request: Request, stack: ExitStack
    ) -> None:
        self.present = present
        self.config = config = present.as_written()  # the file names the restored nodes
        self._request, self._backup = request, (folder, manifest)
        self._scratch = stack.enter_context(ExitStack())
        self._nodes = request.nodes or [
            one.number for one in config.local_processes() if one.kind is NODE
        ]
        self.identity = restored_identity(config, manifest, as_copy=request.as_copy)
        if request.as_copy:
            is_whole = request.has_gateways and not request.nodes
            check_copy(config, folder, manifest, is_whole=is_whole)
        self._volumes = volumes = Volumes(config, request.step)
        if not (request.as_copy or request.take_over):
            check_is_real(config, folder, manifest, volumes.others)
        running = self._running()
        obstacles = (
            obstacle_in(each, running, self._nodes, with_gateways=request.has_gateways)
            for each in volumes.all
        )
        obstacle = next(filter(None, obstacles), "")
        self.is_running, self.is_occupied = bool(running), bool(obstacle)
        if obstacle and not (request.replace or request.may_offer):
            raise BackupError(obstacle)
        for each in volumes.all if obstacle else ():
            replacing.check_same_exchange(each, self.identity.cluster_id)
        if obstacle and request.step is not ComposeStep.CHECK:
            replacing.check_can_stop(present, running)
        check_files(folder, manifest)
        self.notes = ledger_warnings(config, manifest)
        self._gateways = self._folders(self.notes, after_reset=self.is_occupied or request.replace)
        for own, names in volumes.divided(self._names()):
            old = replacing.old_data(own, names) if obstacle or request.replace else []
            check_movable(own.data_dir, [*old, *(own.data_dir / name for name in names)])
        for path, text in manifest.lacks(None if request.has_gateways else [NODE_FOLDER]):
            self.notes.append(f"{config.full_name(path)} {text}")
        if running and request.wish:  # the moment may be in the segment that is not yet written
            with suppress(ConfigError):
                system.run(flush_briefly(present))
        self._find_source()
        if obstacle:
            load_state(*self._source[:2])
        self.needs_force = False
        self._facts: dict[str, object] = {}

    def _running(self) -> list[str]:
        found = *running_processes(self.present), *self._volumes.running_in_containers()
        return list(dict.fromkeys(found))

    def _folders(self, notes: list[str], *, after_reset: bool) -> list[str]:
        if not self._request.has_gateways:
            return []
        manifest, as_copy = self._backup[1], self._request.as_copy
        return restored_folders(
            self.config,
            manifest,
            notes.append,
            as_copy=as_copy,
            after_reset=after_reset,
            volumes=self._volumes,
        )

    def _find_source(self) -> None:
        request = self._request
        self._scratch.close()
        self._source = self._scratch.enter_context(
            source_of(self.config, *self._backup, request.wish, request.key, self._nodes)
        )

    def _names(self) -> list[str]:
        return [*(f"node-{each}" for each in self._nodes), *self._gateways]

    def folders(self) -> list[Config]:
        """The configuration with each data folder that the restore changes."""
        return [own for own, _ in self._volumes.divided(self._names())]

    def sizes(self) -> list[tuple[Path, int]]:
        return [
            (self._volumes.folder(name), bytes_needed(self.config, self._source.manifest, name))
            for name in self._names()
        ]

    def losses(self) -> list[str]:
        config, request, manifest = self.config, self._request, self._source.manifest
        lines = [config.labelled(self._source.lost)]
        if request.as_copy:
            return lines
        kept_ns = int(datetime.fromisoformat(manifest.event_time).timestamp()) * 10**9
        undone = undone_after(
            config, manifest.exchange_id, manifest.event_seq, kept_ns, self._volumes.others
        )
        self._facts.update(undone.facts())
        lines += undone.lines(config.trading_day.time_zone)
        later = lost_by_restore(
            config,
            manifest,
            lambda: None if request.wish else open_archive(config),
            is_running=self.is_running,
            others=self._volumes.others,
        )
        told, has_lease = told_by_witness(config, manifest.exchange_id, manifest.event_seq)
        self.needs_force = has_lease and not request.force
        return [*lines, *told, *later]

    def details(self) -> list[str]:
        config, request, source = self.config, self._request, self._source
        undone = source.since, "Restore a backup", self._names(), config.partition
        has_persons = not (request.as_copy or config.partition)
        erasures = restore_warnings(config, source.manifest.event_time) if has_persons else []
        self.notes += (f"warning: {line}" for line in erasures)
        outside, taken = takeover_of(config, as_copy=request.as_copy)
        self._facts |= outside | {"erasures": erasures} | undone_facts(*undone)
        described = self._backup[1].describe(config.trading_day.time_zone)
        lines = [] if request.as_copy else undone_warning(*undone).splitlines()
        return [*lines, f"{request.backup}: {described}.", *source.before, *taken]

    def after_stop(self) -> None:
        """The archive and PostgreSQL have got further events since the checks."""
        try:
            if names := joined(map(self.config.full_name, self._running())):
                raise BackupError(f"{names}: started again by another program. Stop it there")
            self._gateways = self._folders([], after_reset=True)
            if self.is_running and self._request.wish and self._request.wish.time == LATEST:
                self._find_source()
        except (BackupError, ExitWith) as error:
            state = "The exchange was stopped, but nothing was moved: `exchange up` starts it"
            raise BackupError(f"{error}. {state}") from error

    def carry_out(self, replaces: bool) -> tuple[dict[str, object], list[str]]:
        """Create the folders, and return the facts and the lines of the result."""
        config, identity, source, names = self.config, self.identity, self._source, self._names()
        shares = self._volumes.divided(names) if replaces else []
        places = [place for each in shares if (place := replacing.set_data_aside(*each))]
        if aside := next(iter(places), None):
            more = ", and likewise in each other volume" * bool(places[1:])
            say(config.labelled(f"moved the old data to {aside}{more}"))
        term = restore(config, *source[:2], identity, self._volumes, names)
        made = {"made": names, "term": term, "exchange_id": identity.cluster_id, "aside": aside}
        done = config.labelled(f"created {joined(names)}, as of event {source.manifest.event_seq}")
        facts = {**source.manifest.facts(), **made, **source.facts, **self._facts}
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


def _restore_processes(config: Config, folder: Path, manifest: Manifest, request: Request) -> None:
    names, as_copy = request.processes, request.as_copy
    for warning in ledger_warnings(config, manifest):
        say(warning)
    exchange_id = restored_identity(config, manifest, as_copy=as_copy).cluster_id
    if as_copy:
        check_copy(config, folder, manifest, is_whole=False)
    elif not (request.take_over or running_processes(config)):
        check_is_real(config, folder, manifest)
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
    outside = {} if is_repair else announce_takeover(config, names, as_copy=as_copy)
    question = f"Create {joined(names)} in {config.data_dir}, as of event {manifest.event_seq}?"
    confirm(request.yes, question, "nothing was created")
    restore_processes(config, folder, manifest, exchange_id, names, is_repair=is_repair)
    made = {"made": names, "exchange_id": exchange_id} | outside
    report(manifest.facts() | made, f"created {joined(names)}, as of event {manifest.event_seq}")
