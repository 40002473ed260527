"""Finds out at a start whether the machine has failed under stores that were not synced.

Each file may then have lost another part of its end. The position in the events may be ahead of a
store, and a MsgSeqNum that the client has already seen could go to a new report. Either would hide
reports. So the gateway reads the events again, and treats its stores as old copies (restores.py).

The file `unsynced` exists while the folder may have writes that are not on the disk. It has the
line "FIXBOOT VERSION CRC32C" and the kernel's boot id. A killed process loses no write, and its
successor finds the same id. `machine-failed` has the same format and stays, so that a client who
returns after further starts still learns the cause. A restored folder has neither file.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.gateway.fix.checksum_line import with_checksum
from replicated_exchange.gateway.fix.restores import mark_as_copy
from replicated_exchange.gateway.fix.session_layer import closed_files
from replicated_exchange.gateway.fix.session_layer.store import PROGRESS_FILE, cut_to_intact_part

FILE_NAME: Final = "unsynced"
_CAUSE: Final = "machine-failed"
_MAGIC: Final = b"FIXBOOT 1"

logger = system.logger(__name__)


def open_folder(folder: Path, stores: list[Path], *, syncs: bool) -> bool:
    """Call it before the stores are opened. Returns whether this folder has ever been through a
    failure of the machine. Raises OSError."""
    make_folder(folder)
    mark, content = folder / FILE_NAME, with_checksum(_MAGIC, system.current().boot_id().encode())
    if has_failed := mark.exists() and mark.read_bytes() != content:
        logger.warning(
            "the machine has stopped without stopping this gateway, which now reads the events "
            "again. Clients that were logged on must log on with ResetSeqNumFlag(141)=Y"
        )
        for path in filter(Path.exists, stores):
            _cut_back(path)
            mark_as_copy(path, unless_unused=True)
        (folder / PROGRESS_FILE).unlink(missing_ok=True)
        write_file(folder / _CAUSE, content)
    if syncs:
        close_folder(folder)
    elif has_failed or not mark.exists():
        write_file(mark, content)
    return (folder / _CAUSE).exists()


def _cut_back(store: Path) -> None:
    """Make a store end before its first lost write, which may be in a file that was just closed."""
    cut_to_intact_part(store)
    for file in reversed(closed_files.files_of(store)):
        path = store.with_suffix(closed_files.FOLDER_SUFFIX) / file.name
        if cut_to_intact_part(path) == file.last_seq:
            break
        path.replace(store)
        closed_files.remove(store, file)


def close_folder(folder: Path) -> None:
    """Put all writes on the disk, and remove the mark. Raises OSError."""
    if (mark := folder / FILE_NAME).exists():
        for path in (*sorted(folder.rglob("*")), folder):
            if not path.is_socket():
                system.sync_path(path)
        mark.unlink()
        system.sync_path(folder)
