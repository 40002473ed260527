"""The last state of a gateway's folder that the log is known to have.

A gateway writes its stores before the records of their changes are committed, and a takeover drops
those that are not. So each start cuts the stores back to the checkpoint, and reads the rest from
the log. A store that is replaced keeps its file as NAME.RESETS-FIRST.kept until a later checkpoint.

The file is the line "FIXCHECKPOINT VERSION CRC32C" and msgpack.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Mapping
from contextlib import closing
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from replicated_exchange.cluster.machine import write_behind
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.gateway.fix.checksum_line import checked, with_checksum
from replicated_exchange.gateway.fix.session_layer import closed_files
from replicated_exchange.gateway.fix.session_layer.store import (
    PROGRESS_FILE,
    NextFile,
    Numbering,
    Reports,
    SessionStore,
    StoreError,
    store_path,
)
from replicated_exchange.gateway.fix.spare.logins import Logins
from replicated_exchange.gateway.fix.spare.records import Client, Counts

FILE_NAME: Final = "checkpoint"
ASIDE: Final = "before-rebuild"
_MAGIC: Final = b"FIXCHECKPOINT 1"


class Place(NamedTuple):
    """A file of a store, and its size."""

    resets: int
    first_seq: int
    size: int


class Checkpoint(msgspec.Struct, array_like=True, frozen=True):
    """The folder at the Progress with this id. `doubted` are the sessions whose count differs."""

    record_id: int
    through: int
    clients: dict[str, Client]
    places: dict[str, Place]
    doubted: tuple[str, ...] = ()
    logins: Logins | None = None


def encoded(checkpoint: Checkpoint) -> bytes:
    return with_checksum(_MAGIC, msgspec.msgpack.encode(checkpoint))


def decoded(data: bytes) -> Checkpoint:
    """Raises ValueError."""
    return msgspec.msgpack.decode(checked(_MAGIC, data), type=Checkpoint)


def _kept_path(store: Path, place: Place) -> Path:
    return store.with_suffix(f".{place.resets}-{place.first_seq}.kept")


class KeptStore(SessionStore):
    """A store that can return to each of its places since the last `release`."""

    _kept: tuple[Place, ...] = ()

    @property
    def place(self) -> Place:
        """The present end. Its bytes are in the file."""
        self.flush()
        return Place(self.resets, self._first_seq, self.size)

    def release(self, place: Place) -> None:
        """A checkpoint has this place, so the files before it are no longer needed."""
        for kept in self._kept:
            if kept[:2] < place[:2]:
                write_behind.remove(_kept_path(self.path, kept), missing_ok=True)
        self._kept = tuple(kept for kept in self._kept if kept[:2] >= place[:2])

    def _keep(self) -> None:
        place = Place(self.resets, self._first_seq, self.size)
        _kept_path(self.path, place).unlink(missing_ok=True)
        os.link(self.path, _kept_path(self.path, place))
        self._kept += (place,)

    def skip_to(self, next_out: int) -> None:
        self._keep()
        super().skip_to(next_out)

    def reset(self, event_seq: int, numbering: Numbering, reports: Reports = ()) -> None:
        self._keep()
        super().reset(event_seq, numbering, reports)

    def continue_in(self, file: NextFile, event_seq: int, numbering: Numbering) -> None:
        self._keep()
        super().continue_in(file, event_seq, numbering)

    def tidy(self, kept_days: int, needed_from: int) -> bool:
        return not self._kept and super().tidy(kept_days, needed_from)

    def start_at(self, counts: Counts) -> None:
        """Discard all messages, and continue at this position."""
        self.release(self.place._replace(resets=self.resets + 1))
        for file in closed_files.files_of(self.path):
            closed_files.remove(self.path, file)
        self._create(counts.resets, counts.last_event_seq, Numbering())
        self._open_again()
        self._load()
        if counts.next_out > 1:
            super().skip_to(counts.next_out)


def write(
    folder: Path, checkpoint: Checkpoint, stores: Mapping[str, KeptStore], sync: bool
) -> None:
    """Make this the checkpoint. Raises OSError."""
    write_file(folder / FILE_NAME, encoded(checkpoint), is_synced=sync)
    for name, place in checkpoint.places.items():
        stores[name].release(place)


def cut_back(folder: Path, clock_ns: Callable[[], int]) -> Checkpoint | None:
    """Return the stores to the checkpoint, if there is one. Raises StoreError if they cannot."""
    try:
        checkpoint = decoded((folder / FILE_NAME).read_bytes())
    except FileNotFoundError:
        return None
    except ValueError as error:
        raise StoreError(f"{folder / FILE_NAME}: {error}") from error
    for name, place in checkpoint.places.items():
        path = store_path(folder, name)
        if (kept := _kept_path(path, place)).exists():
            kept.replace(path)
        if not path.exists() or path.stat().st_size < place.size:
            raise StoreError(f"{path} ends before its checkpoint")
        with closing(SessionStore(path, clock_ns=clock_ns, is_read_only=True)) as store:
            if (store.resets, store.first_seq) != place[:2] or store.size < place.size:
                raise StoreError(f"{path} is not the file of its checkpoint")
        os.truncate(path, place.size)
    for kept in folder.glob("*.kept"):
        kept.unlink()
    return checkpoint


def remove(folder: Path) -> None:
    """Leave the stores to a gateway without a spare."""
    for path in (folder / FILE_NAME, *folder.glob("*.kept")):
        path.unlink(missing_ok=True)


def set_aside(folder: Path) -> None:
    """Move the stores into the folder ASIDE, in place of those that it has. The checkpoint goes
    last, so a process that is killed meanwhile does not take the rest for whole."""
    found = [each for each in folder.iterdir() if each.suffix in (".store", ".sent", ".kept")]
    write_file(folder / FILE_NAME, b"")
    if found:
        shutil.rmtree(folder / ASIDE, ignore_errors=True)
        (folder / ASIDE).mkdir(mode=0o700)
    for path in found:
        path.rename(folder / ASIDE / path.name)
    (folder / PROGRESS_FILE).unlink(missing_ok=True)
    (folder / FILE_NAME).unlink()
