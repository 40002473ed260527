"""The one rule for damage: keep the file, leave a note, fetch a good copy, and remove the note.

Whoever finds damage writes a note into the folder of the copy. The note outlives the process, so
`exchange status` and the alerts report the damage until that copy is whole again.

    damage-PART   magic 8s | format version u32 | crc32c u32 (of the rest) | JSON of a Damage
"""

from __future__ import annotations

import json
import re
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.cluster.machine.checksum import crc32c
from replicated_exchange.cluster.storage.disk import Disk

NOTE_PREFIX: Final = "damage-"
_NAME: Final = re.compile(f"{NOTE_PREFIX}([A-Za-z0-9_-]+)")
_MAGIC: Final = b"EXCHDMGE"
_VERSION: Final = 1
_HEAD: Final = struct.Struct("<8sII")


class Damage(NamedTuple):
    """One damaged part of one copy."""

    part: str
    """Letters, digits and dashes, such as "journal" or "candles-FEED1"."""
    cause: str
    """What was found, as a sentence without its full stop."""
    remedy: str = ""
    """What the operator must do. It is empty while the process repairs the part by itself."""

    def sentence(self) -> str:
        """Return the warning for `exchange status` and the log."""
        advice = self.remedy or "The repair needs no operator"
        return f"damaged {self.part}: {self.cause}. {advice}"


def note_damage(disk: Disk, folder: Path, damage: Damage) -> None:
    """Durably write or replace the note of a part. Raises OSError."""
    body = json.dumps(damage._asdict()).encode()
    temporary = folder / f"new-{NOTE_PREFIX}{damage.part}.tmp"
    file = disk.create(temporary)
    try:
        file.write_at(0, _HEAD.pack(_MAGIC, _VERSION, crc32c(body)) + body)
        file.sync_data()
    finally:
        file.close()
    disk.rename(temporary, folder / f"{NOTE_PREFIX}{damage.part}")
    disk.sync_directory(folder)


def clear_damage(disk: Disk, folder: Path, part: str) -> None:
    """Durably remove the note of a part that is whole again, if there is one. Raises OSError."""
    if part in noted_damage(disk, folder):
        disk.remove(folder / f"{NOTE_PREFIX}{part}")
        disk.sync_directory(folder)


def noted_damage(disk: Disk, folder: Path) -> dict[str, Damage]:
    """Return the notes in a folder by their parts. A folder that is missing has none."""
    try:
        names = disk.list_directory(folder)
    except OSError:
        return {}
    parts = [found[1] for found in map(_NAME.fullmatch, names) if found]
    return {part: _read(disk, folder, part) for part in parts}


def _read(disk: Disk, folder: Path, part: str) -> Damage:
    with suppress(OSError, ValueError, KeyError, struct.error):
        data = disk.read(folder / f"{NOTE_PREFIX}{part}")
        body = data[_HEAD.size :]
        if _HEAD.unpack_from(data) == (_MAGIC, _VERSION, crc32c(body)):
            fields = json.loads(body)
            return Damage(part, fields["cause"], fields["remedy"])
    # The name of the note is enough for the repair, and a failing disk may spoil the note too.
    return Damage(part, "the note with the cause cannot be read")
