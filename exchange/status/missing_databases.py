"""The databases that the processes of a data folder have had, and that are gone."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.storage.damage import clear_damage
from replicated_exchange.cluster.storage.database import MISSING, damage_of, mark_damaged, part_of
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import MARKET_DATA, POST_TRADE, WEB, Process
from replicated_exchange.exchange.data_files import (
    ALERTS_FILE,
    HISTORY_FILE,
    NOTIFICATIONS_FILE,
    SHORT_CODES_FILE,
    SPARE_RECORDS,
    STORE_FILE,
)
from replicated_exchange.exchange.folders.own_disks import is_taken
from replicated_exchange.exchange.machine.processes import has_started, running_pid
from replicated_exchange.marketdata.candles.store import file_name

_JOURNAL: Final = "events.db"


def note_missing_databases(config: Config) -> list[Path]:
    """Leave a note of damage for each, and return them. A process that has never started here has
    no folder, and neither has one whose folder was set aside. Raises OSError."""
    expected = (*_journals(config), *_candles(config), *_records(config))
    missing = [path for path in expected if not path.exists()]
    for path in (path for path in missing if damage_of(path) is None):
        mark_damaged(path, MISSING)
        if path.exists():  # a first start or a repair has just created it
            clear_damage(RealDisk(), path.parent, part_of(path))
    return [path for path in missing if not path.exists()]


def _has_files(folder: Path) -> bool:
    return is_taken(folder) and any(folder.glob("*"))


def _runs(config: Config, process: Process) -> bool:
    pid = running_pid(config, process.name)
    return pid is not None and has_started(config, process.name, pid)


def _journals(config: Config) -> Iterator[Path]:
    for gateway in config.of_partition(0).processes(WEB):
        folder = config.data_dir / gateway.name
        # The outdated journal of a gateway that is scaled away is removed on purpose.
        was_used = not gateway.is_optional and _has_files(folder)
        if was_used or (not config.partition and _runs(config, gateway)):
            yield folder / _JOURNAL


def _candles(config: Config) -> Iterator[Path]:
    for process in config.processes(MARKET_DATA):
        folder = config.data_dir / process.name
        # A stopped process may not have seen the present session of the feed.
        has_none = _has_files(folder) and not any(folder.glob(file_name("*")))
        if has_none or _runs(config, process):
            yield folder / file_name(config.marketdata.feed_session)


def _records(config: Config) -> Iterator[Path]:
    is_written = {
        STORE_FILE: config.store.enabled and not config.store.postgres,
        HISTORY_FILE: config.history.enabled,
        ALERTS_FILE: config.surveillance.enabled,
        NOTIFICATIONS_FILE: config.notifications.is_enabled,
    }
    paths = [config.data_dir / SHORT_CODES_FILE]
    for process in config.processes(POST_TRADE):
        root = config.data_dir / SPARE_RECORDS if process.is_spare else config.data_dir
        paths += (root / name for name, is_on in is_written.items() if is_on)
    # The writer creates such a folder together with its database.
    return (path for path in paths if is_taken(path.parent))
