"""The notes that `exchange records archive verify` leaves for `exchange status`.

An archive may be read-only, so they are in the data folder. Each check of the command is a part of
its own, and a note stays until a later run has passed that check.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.storage.damage import (
    Damage,
    clear_damage,
    note_damage,
    noted_damage,
)
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.data_files import ARCHIVE_NOTES

REMEDY: Final = (
    "Replace the damaged files with those of a second copy of the archive, and repeat the check. "
    "Without a copy, make a backup at once. See 'The archive is damaged' in "
    "docs/operate/runbooks-records.md"
)
CHAIN: Final = "archive"
SIGNATURES: Final = "archive-signatures"
_DAY: Final = "archive-day-"
_REPLAY: Final = "archive-replay-"
_DISK: Final = RealDisk()


def part_of_day(day: str, *, is_replay: bool = False) -> str:
    """The name of the check of one day's files, or of their replay."""
    return (_REPLAY if is_replay else _DAY) + day


def keep_findings(
    config: Config, checked: Mapping[str, Sequence[str]], days: Sequence[str]
) -> None:
    """`checked` has the problems of each part that was checked, and `days` are all days of the
    archive. Raises OSError."""
    folder = config.data_dir / ARCHIVE_NOTES
    for part, problems in checked.items():
        if problems:
            make_folder(folder)
            option = " --replay" * part.startswith(_REPLAY)
            cause = f"`exchange records archive verify{option}` has found: {problems[0]}"
            note_damage(_DISK, folder, Damage(part, cause, REMEDY))
        else:
            clear_damage(_DISK, folder, part)
    if not checked[CHAIN]:  # so a day that is gone has expired
        for part in noted_damage(_DISK, folder):
            if part.startswith((_DAY, _REPLAY)) and not part.endswith(tuple(days)):
                clear_damage(_DISK, folder, part)


def archive_warnings(config: Config) -> list[str]:
    """A sentence for each note."""
    notes = noted_damage(_DISK, config.data_dir / ARCHIVE_NOTES)
    return [notes[part].sentence() for part in sorted(notes) if config.archive.is_configured]
