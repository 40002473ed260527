"""Writes a small file so that it is whole after a crash: with its old content or with its new one.

A node writes its own files through cluster/storage/disk.py, whose failures the simulation injects.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine import disk_steps, system, write_behind
from replicated_exchange.cluster.machine.disk_steps import STEP_BYTES
from replicated_exchange.cluster.server.disk_reserve import new_file

PRIVATE: Final = 0o600
"""The mode of a file with secrets."""


def write_file(
    path: Path,
    content: bytes | Iterable[bytes],
    mode: int | None = None,
    *,
    is_new: bool = False,
    is_synced: bool = True,
) -> None:
    """Create or replace a file atomically and durably. Raises OSError, and then leaves the earlier
    file as it was, unless only the sync of the folder failed.

    * `mode` is exact, whatever the umask; None: the umask decides.
    * `is_new`: raise FileExistsError instead of replacing a file.
    * `is_synced=False` saves both syncs. A power failure may then leave the earlier file, an empty
      one or a damaged one, and the reader must cope with that.
    """
    # A file that is replaced has one writer, so its next attempt removes what a crash has left.
    temporary = path.with_name(f"{path.name}.{system.token_hex(4) if is_new else 'tmp'}")
    temporary.unlink(missing_ok=True)
    try:
        with new_file(temporary, 0o666 if mode is None else mode) as file:
            if mode is not None:
                os.fchmod(file.fileno(), mode)
            file.writelines((content,) if isinstance(content, bytes) else content)
            file.flush()
            if is_synced:
                for offset in range(0, file.tell() - STEP_BYTES, STEP_BYTES):
                    disk_steps.write_back(file.fileno(), offset, STEP_BYTES)
                system.sync(file.fileno())
            else:
                write_behind.send_rest(file.fileno())
        if is_new:
            os.link(temporary, path)
        else:
            temporary.replace(path)
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from error
    finally:
        temporary.unlink(missing_ok=True)
    if is_synced:
        system.sync_path(path.parent)


def is_missing_or_empty(path: Path) -> bool:
    """Whether a file has no content. A power failure can leave an unsynced file empty."""
    try:
        return path.stat().st_size == 0
    except FileNotFoundError:
        return True
