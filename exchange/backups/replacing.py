"""A restore or a rescue of an exchange that runs or has data. The functions raise BackupError."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from replicated_exchange.exchange.backups.manifest import BackupError
from replicated_exchange.exchange.backups.process_folders import in_the_way, set_aside, to_be_reset
from replicated_exchange.exchange.config.file import Config, is_loopback
from replicated_exchange.exchange.folders.exchange_ids import configured_exchange
from replicated_exchange.exchange.folders.own_disks import shortages
from replicated_exchange.exchange.machine.processes import unfinished_restore
from replicated_exchange.exchange.supervision import lifecycle
from replicated_exchange.exchange.terminal.output import joined


def check_same_exchange(config: Config, exchange_id: str) -> None:
    """Only data of the same exchange is replaced."""
    of_folders = configured_exchange(replace(config, cluster=replace(config.cluster, id="")))
    if of_folders not in ("", exchange_id):
        raise BackupError(
            f"{config.data_dir} has the data of exchange {of_folders}, but the restore creates "
            f"exchange {exchange_id}. Check the backup and data_dir, or run `exchange reset` first"
        )


def check_can_stop(config: Config, running: Sequence[str]) -> None:
    """Only `exchange up` is stopped, because a service manager would start its processes again in
    the middle of the work."""
    own = lifecycle.own_pids(config) if lifecycle.is_started_by_hand(config) else {}
    if others := [config.full_name(name) for name in running if name not in own]:
        raise BackupError(
            f"{joined(others)}: still running, and not under an `exchange up` that was typed on "
            "this machine. Nothing was stopped. Stop each where it was started, as with "
            "`systemctl stop` or `exchange down`, and repeat with --no-up. For Docker Compose, "
            "use deploy/recover"
        )


def check_room(command: str, sizes: Iterable[tuple[Path, int]]) -> None:
    """`sizes` are those of the new folders. The old data stays on its disk, so it makes no room."""
    for shortage in shortages(sizes):
        raise BackupError(
            f"nothing was changed: the {command} {shortage}. Free some disk space, and repeat the "
            f"{command}"
        )


def has_one_machine(partitions: Sequence[Config]) -> bool:
    """Whether `exchange up` can start everything, without a step on another machine."""
    hosts = {one.http.host for each in partitions for one in each.as_written().processes()}
    return not partitions[0].sites.of_nodes and sum(not is_loopback(each) for each in hosts) <= 1


def old_data(config: Config, made: Sequence[str]) -> list[Path]:
    """What `exchange reset --for-restore` moves, and the folders that give way to those of `made`.
    The mark of the unfinished restore and the scratch folders stay."""
    of_reset = to_be_reset(config.data_dir, for_restore=True)
    of_processes = (each for each in of_reset if each.suffix != ".partial")
    return sorted({*of_processes, *in_the_way(config, made)})


def set_data_aside(config: Config, made: Sequence[str]) -> Path | None:
    """Move the old data, and the work of an interrupted restore, into one folder."""
    paths = [*old_data(config, made), *unfinished_restore(config).glob("*")]
    try:
        return set_aside(config.data_dir, paths, keeps_folders=True) if paths else None
    except OSError as error:
        raise BackupError(f"the old data cannot be set aside: {error}") from error
