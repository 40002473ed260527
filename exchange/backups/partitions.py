"""Which partitions of a backup a restore takes, and how it keeps them from starting one by one."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.exchange.backups.manifest import BackupError, Manifest, read_manifests
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.machine.processes import unfinished_restore
from replicated_exchange.exchange.terminal.output import joined

_DISK: Final = RealDisk()


def backups_for(configs: Sequence[Config], folder: Path) -> list[tuple[Config, Path, Manifest]]:
    """Each of these partitions with its backup in `folder`. Raises BackupError."""
    found, count = read_manifests(folder), len(configs[0].partitions)
    if (had := max(manifest.partition_count for _, manifest in found.values())) > count:
        raise BackupError(
            f"the backup is from an exchange with {had} partitions, but exchange.toml has "
            f"{count or 'no [[partitions]]'}. Use a file with all of them, such as the "
            "exchange.toml in the backup"
        )
    if not (missing := [each.partition for each in configs if each.partition not in found]):
        return [(each, *found[each.partition]) for each in configs]
    lack = f"the backup lacks partition {joined(sorted(missing))}"
    each_alone = " and ".join(f"--partition {number}" for number in sorted(found))
    if min(missing) >= max(had, 1):
        raise BackupError(
            f"{lack}, because it is older. Restore what it has with {each_alone}. A later "
            "partition keeps its data, or starts empty after `exchange reset --partition N`"
        )
    raise BackupError(
        f"{lack}, and has only partition {joined(sorted(found))}. Name the right backup, or "
        f"restore what it has with {each_alone}"
    )


@contextmanager
def restoring_together(configs: Sequence[Config], *, replaces: bool) -> Iterator[None]:
    """Mark the restores in these data folders as unfinished before the first one starts. Otherwise
    one whose turn has not come, or whose data has been set aside, could start empty. Raises
    BackupError."""
    marked = configs if replaces or configs[1:] else ()

    def mark() -> None:
        for each in marked:
            _DISK.make_directory(unfinished_restore(each))

    try:
        mark()
    except OSError as error:
        raise BackupError(f"nothing was restored: {error}") from error
    try:
        yield
    except BaseException as error:
        with suppress(OSError):
            mark()
        if marked and isinstance(error, BackupError):
            remedy = "Repeat it with --replace, or after `exchange reset --for-restore`"
            raise BackupError(f"{error}. {remedy}") from error
        raise
