"""A copy (`exchange restore --as-copy`) reaches nothing of the real exchange, and a rehearsal
without that option is refused.

The exchange.toml in the backup shows what is real. backups/post_trade.py checks PostgreSQL.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.exchange.backups.destinations import shared_destinations
from replicated_exchange.exchange.backups.manifest import BackupError, Manifest
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import FILE_NAME, Config, read_table
from replicated_exchange.exchange.config.kafka import Kafka
from replicated_exchange.exchange.config.kyc import KycSection
from replicated_exchange.exchange.config.text_file import parse_toml, read_text_file
from replicated_exchange.exchange.data_files import NO_ROUTER
from replicated_exchange.exchange.folders.exchange_ids import has_had, has_own_archive
from replicated_exchange.exchange.folders.personal_data import KEYS
from replicated_exchange.exchange.records.outside_records import archive_owner

_MARK: Final = b"This exchange is a restored copy. It starts no router while this file exists.\n"


def check_copy(config: Config, backup: Path, manifest: Manifest, *, is_whole: bool) -> None:
    """Raise BackupError if the copy's exchange.toml names a destination of the real exchange."""
    problems = list(_shared(config, backup, manifest))
    if config.venues and not is_whole:
        problems.append(
            "a router on another machine cannot know that this is a copy. Remove [[venues]] and "
            "addresses.router_http from the copy's exchange.toml"
        )
    if problems:
        raise BackupError(f"--as-copy: {'. Also, '.join(problems)}")


def check_is_real(
    config: Config, backup: Path, manifest: Manifest, others: Sequence[Path] = ()
) -> None:
    """For a restore with neither --as-copy nor --take-over. Raises BackupError if it would use
    destinations outside, and neither the data folder nor the `others` show that this exchange has
    run here. Nothing else tells a rehearsal from a disaster."""
    folders = (config.whole or config).data_dir, config.data_dir, *others
    if not config.is_copy and any(has_had(each, manifest.exchange_id) for each in folders):
        return
    if shared := shared_destinations(config, has_own_archive=_has_own_archive(config, backup)):
        head = (
            f"nothing was restored: {config.data_dir} has no earlier data of exchange "
            f"{manifest.exchange_id}, so this may be a rehearsal, and it would write to"
        )
        raise BackupError(
            f"{head} these destinations: {'; '.join(shared)}. For a rehearsal, add --as-copy. If "
            "this is the real exchange, and it runs nowhere else, add --take-over"
        )


def _has_own_archive(config: Config, backup: Path) -> bool:
    """An archive beside exchange.toml belongs to the data folder that the file named beside it."""
    if config.source is None or not has_own_archive(config):
        return False
    named = config.source.resolve().parent / str(_real_file(backup).get("data_dir", "data"))
    is_its_folder = named.resolve() == (config.whole or config).data_dir.resolve()
    return is_its_folder or not archive_owner(config)


def _shared(config: Config, backup: Path, manifest: Manifest) -> Iterator[str]:
    if archive_owner(config) == manifest.exchange_id:
        yield (
            f"{config.archive.s3 or config.archive.folder} is the archive of the real exchange. "
            "Give the copy an empty location in [archive]. To recover from the real archive, name "
            "it with --archive"
        )
    whole, real = config.whole or config, _real(backup, "kafka", Kafka)
    if {*whole.kafka.brokers} & {*real.brokers} and whole.kafka.topic_prefix == real.topic_prefix:
        yield (
            f"the Kafka topics {real.topic_prefix}.* belong to the real exchange. Give the copy "
            "another kafka.topic_prefix"
        )
    mirrors = {e.resolve() for e in _real(backup, "kyc", KycSection).mirrors if e.is_absolute()}
    for mirror in filter(Path.exists, whole.kyc.mirrors):
        keys = (whole.data_dir / KEYS / each.name for each in mirror.glob(f"{KEYS}/*.key"))
        if mirror in mirrors or not all(map(Path.exists, keys)):
            yield (
                f"{mirror} is a mirror of real personal data, which the copy could read and erase. "
                "Give the copy an empty folder in kyc.mirrors"
            )


def _real[Section](backup: Path, name: str, section: type[Section]) -> Section:
    """One table of the backup's file. The whole file may need CSV files, which no backup has."""
    with suppress(ConfigError):
        return read_table(name, section, _real_file(backup).get(name, {}))
    return section()


def _real_file(backup: Path) -> dict[str, Any]:
    with suppress(ConfigError, ValueError):
        return parse_toml(read_text_file(backup / FILE_NAME, ""))
    return {}


@contextmanager
def marking_copy(config: Config, *, is_copy: bool) -> Iterator[None]:
    """Around a restore, so that the folders of a copy never exist without the mark. Raises
    BackupError."""
    path = (config.whole or config).data_dir / NO_ROUTER
    try:
        if is_copy:
            make_folder(path.parent)
            write_file(path, _MARK)
    except OSError as error:
        raise BackupError(f"nothing was restored: {error}") from error
    yield
    if not is_copy:
        path.unlink(missing_ok=True)
