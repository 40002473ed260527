"""Opens the archive that the configuration or an argument names, and makes its writer."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final

from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.exchange.config.archive import (
    BUCKET_URL,
    ArchiveSection,
    check_bucket_keys,
)
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import POST_TRADE, Process
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.folders.exchange_ids import configured_exchange, has_own_archive
from replicated_exchange.oms.events.table import Category, kinds_of
from replicated_exchange.posttrade.consumer import EventSource, Unavailable

if TYPE_CHECKING:
    from replicated_exchange.cluster.retention.client import ArchiveClient
    from replicated_exchange.posttrade.archive.archiver import Archiver, Supplement
    from replicated_exchange.posttrade.archive.reading import Archive
    from replicated_exchange.posttrade.restore_confirmation import Takeover

_PATIENCE_S: Final = 5.0
_ATTEMPTS: Final = 6
FEW_ATTEMPTS: Final = 2
"""For a caller that starts again by itself, or can do without the archive."""


class _Age:
    """The cipher of encrypted backups, as a posttrade.archive.reading.Cipher."""

    def __init__(self, path: Path) -> None:
        from replicated_exchange.exchange.backups.encryption import read_keys

        with self._errors():
            self._keys = read_keys(path)

    @contextmanager
    def _errors(self, instead: str = "") -> Iterator[None]:
        from replicated_exchange.exchange.backups.manifest import BackupError

        try:
            yield
        except BackupError as error:
            raise Unavailable(instead or str(error).replace("backups", "archives")) from error

    @property
    def can_read(self) -> bool:
        return bool(self._keys.secret)

    @contextmanager
    def writing(self, write: Callable[[bytes], object]) -> Iterator[BinaryIO]:
        from replicated_exchange.exchange.backups.encryption import encrypting

        with encrypting(write, self._keys) as file:
            yield file

    @contextmanager
    def reading(self, path: Path) -> Iterator[BinaryIO]:
        from replicated_exchange.exchange.backups.encryption import decrypting

        # The file has passed its checksum, so only the key can be wrong.
        wrong = f"the archive has a segment that was not encrypted for a key in {self._keys.path}"
        remedy = "add the secret key with which it was written to that file"
        with self._errors(f"{wrong}: {remedy}"), decrypting(path, self._keys) as file:
            yield file


def open_archive(
    config: Config | None, location: str = "", key: Path | None = None, attempts: int = _ATTEMPTS
) -> Archive | None:
    """Return the archive in a folder or at s3://BUCKET/PREFIX, by default the configured one; None
    if there is none. Raises ConfigError and Unavailable."""
    section = ArchiveSection() if config is None else config.archive
    return _open(section, attempts, location, key) if location or section.is_configured else None


def _open(
    section: ArchiveSection,
    attempts: int,
    location: str = "",
    key: Path | None = None,
    scratch: Path | None = None,
) -> Archive:
    from replicated_exchange.posttrade.archive.bucket import Bucket, BucketSettings
    from replicated_exchange.posttrade.archive.reading import Archive
    from replicated_exchange.posttrade.archive.storage import Folder

    location, key = location or section.s3 or str(section.folder), key or section.key
    cipher = None if key is None else _Age(key)
    if not location.startswith("s3://"):
        return Archive(Folder(Path(location)), cipher)
    bucket = BucketSettings(
        BUCKET_URL.value_of("ARCHIVE", location),
        section.s3_endpoint,
        section.s3_region,
        section.s3_access_key,
        check_bucket_keys(section),
        section.s3_authority,
        section.s3_lock,
        attempts,
    )
    return Archive(Bucket(bucket, scratch), cipher)


def _work_folder(config: Config) -> Path:
    return config.records_dir / POST_TRADE.name / "archive"


def _opener(config: Config) -> Callable[[], Archive]:
    """For the post-trade process, whose downloads pass through its own folder."""
    folder = config.archive.folder
    if folder is not None and folder.is_relative_to(config.data_dir):
        problem = "it is in the data folder, which a restore or a reset sets aside"
        raise ConfigError("archive.folder", problem, '"archive"')
    make_folder(_work_folder(config))
    return partial(_open, config.archive, FEW_ATTEMPTS, scratch=_work_folder(config))


def first_archived(config: Config) -> int:
    """The first event of the archive, for the post-trade process; 0 without one. It blocks, and
    raises Unavailable and OSError."""
    if not config.archive.is_configured:
        return 0
    archive = _opener(config)()
    return archive.segment(numbers[0]).first_event if (numbers := archive.numbers()) else 0


def event_source(
    config: Config,
    reader: EventReader,
    categories: Collection[str],
    kinds: Collection[int] | None = None,
) -> EventSource:
    """Return a reader of these events of all sessions with the archive, if any, behind it."""
    if not config.archive.is_configured:
        return reader
    from replicated_exchange.posttrade.archive.source import ArchiveThenNodes

    wanted = kinds_of(map(Category, categories)) - kinds_of([Category.SECRET])
    return ArchiveThenNodes(_opener(config), reader, wanted if kinds is None else wanted & {*kinds})


def archive_client(config: Config, process: Process | None = None) -> ArchiveClient:
    """A client with the certificate of a process, or else of the operator."""
    from replicated_exchange.cluster.retention.client import ArchiveClient

    nodes = Nodes(config, process) if process else Nodes(config)
    return ArchiveClient(
        nodes.client_id(),
        nodes.addresses,
        tls=nodes.tls,
        cluster_id=configured_exchange(config),
        patience_s=_PATIENCE_S,
    )


async def check_is_shared(config: Config, process: Process) -> None:
    """Raise Unavailable or OSError unless the archive, as this machine sees it, has all events that
    its writer has reported to the nodes."""

    def last_event() -> int:
        archive = _open(config.archive, FEW_ATTEMPTS)
        numbers = archive.numbers()
        return archive.segment(numbers[-1]).last_event if numbers else 0

    nodes = archive_client(config, process)
    reported = await nodes.archived()
    if (found := await asyncio.to_thread(last_event)) < reported:
        raise Unavailable(
            f"the archive {config.archive.folder} ends at event {found} on this machine, and at "
            f"{reported} on the other: mount one folder on both, or keep the archive in a bucket"
        )


def archiver(
    config: Config, process: Process, supplements: Sequence[Supplement], takeover: Takeover
) -> Archiver:
    """The part of the post-trade process. The configuration must have an archive."""
    from replicated_exchange.posttrade.archive.archiver import Archiver, ArchiverSettings

    own = config.archive
    limits = own.part_bytes, own.part_after_s, own.retention_days, has_own_archive(config)
    archiving = ArchiverSettings(_work_folder(config), config.trading_day.time_zone, *limits)
    nodes = archive_client(config, process)
    return Archiver(archiving, _opener(config), nodes, supplements, takeover)
