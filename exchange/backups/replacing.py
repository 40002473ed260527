"""A restore over an exchange that runs or has data. The functions raise BackupError."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.exchange.backups.manifest import BackupError
from replicated_exchange.exchange.backups.process_folders import in_the_way, set_aside, to_be_reset
from replicated_exchange.exchange.config.file import Config, is_loopback
from replicated_exchange.exchange.folders.exchange_ids import configured_exchange
from replicated_exchange.exchange.machine.processes import unfinished_restore
from replicated_exchange.exchange.supervision import lifecycle
from replicated_exchange.exchange.terminal.output import joined


def check_can_replace(config: Config, running: Sequence[str], exchange_id: str) -> None:
    """Only data of the same exchange is replaced. Only `exchange up` is stopped, because a service
    manager would start its processes again in the middle of the restore."""
    of_folders = configured_exchange(replace(config, cluster=replace(config.cluster, id="")))
    if of_folders not in ("", exchange_id):
        raise BackupError(
            f"{config.data_dir} has the data of exchange {of_folders}, but the restore creates "
            f"exchange {exchange_id}. Check the backup and data_dir, or run `exchange reset` first"
        )
    own = lifecycle.own_pids(config) if lifecycle.is_started_by_hand(config) else {}
    if others := [config.full_name(name) for name in running if name not in own]:
        raise BackupError(
            f"{joined(others)}: still running, and not under an `exchange up` that was typed on "
            "this machine. Nothing was stopped. Stop each where it was started, as with "
            "`systemctl stop`, `docker compose stop` or `exchange down`, and repeat with --no-up"
        )


def check_room(config: Config, needed: int) -> None:
    """The old data stays on the disk, so it makes no room."""
    if config.data_dir.is_dir() and (free := RealDisk().free_bytes(config.data_dir)) < needed:
        raise BackupError(
            f"nothing was changed: the restore needs about {needed:,} bytes in {config.data_dir}, "
            f"and {free:,} are free. Free some disk space, and repeat the restore"
        )


def has_one_machine(partitions: Sequence[Config]) -> bool:
    """Whether `exchange up` can start everything, without a step on another machine."""
    hosts = {one.http.host for each in partitions for one in each.as_written().processes()}
    return not partitions[0].sites.of_nodes and sum(not is_loopback(each) for each in hosts) <= 1


def set_data_aside(config: Config, made: Sequence[str]) -> Path | None:
    """Move what `exchange reset --for-restore` moves, and the folders that give way to those of
    `made`, into one folder. The mark of the unfinished restore and the scratch folders stay."""
    data = config.data_dir
    of_reset = (each for each in to_be_reset(data, for_restore=True) if each.suffix != ".partial")
    paths = sorted({*of_reset, *in_the_way(config, made), *unfinished_restore(config).glob("*")})
    try:
        return set_aside(data, paths, keeps_folders=True) if paths else None
    except OSError as error:
        raise BackupError(f"the old data cannot be set aside: {error}") from error
