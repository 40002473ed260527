"""Where the configuration puts the sources of proofs: the nodes and the archive. Also the keys
that the user trusts."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from replicated_exchange.cluster.members.access import OPERATOR
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.folders.exchange_ids import configured_exchange
from replicated_exchange.exchange.records.archive_location import open_archive
from replicated_exchange.exchange.records.own_records import confirm_archive
from replicated_exchange.posttrade.archive.history import counting
from replicated_exchange.posttrade.audit.archived import ArchivedSegment
from replicated_exchange.posttrade.audit.notes import Invalid, Key
from replicated_exchange.posttrade.audit.questions import NodeClient
from replicated_exchange.posttrade.audit.witnesses import Witnesses

if TYPE_CHECKING:
    from replicated_exchange.posttrade.archive.manifest import Manifest
    from replicated_exchange.posttrade.archive.reading import Archive

_KEYS_BYTES_MAX: Final = 1 << 20


def witnesses(config: Config, process: str = OPERATOR) -> Witnesses:
    """The nodes, asked with the certificate of a process. Raises ConfigError."""
    if not config.audit.checkpoint_s:
        problem = "is 0, so the nodes sign nothing. Change it, and restart them one at a time"
        raise ConfigError("audit.checkpoint_s", problem, "60")
    nodes = Nodes(config, process)
    client = NodeClient(nodes.addresses, nodes.tls)
    return Witnesses(client, configured_exchange(config))


def configured_parts(config: Config, key: Path | None) -> list[ArchivedSegment]:
    """The parts of the configured archive, if there is one. Raises Unavailable and OSError."""
    archive = open_archive(config, key=key)
    if archive is None:
        return []
    confirm_archive(config, archive.location, archive.segments())
    return all_parts(archive)


def all_parts(archive: Archive) -> list[ArchivedSegment]:
    """Raises Unavailable and OSError."""
    parts = archive.segments()
    ends = counting(parts)
    return [
        one._replace(lost=range(ends[part.number] + 1, part.last_event + 1))
        for part, one in zip(parts, archived_parts(archive, parts), strict=True)
    ]


def archived_parts(archive: Archive, parts: Iterable[Manifest]) -> list[ArchivedSegment]:
    return [
        ArchivedSegment(
            f"{part.day}, segment {part.number}",
            part.first_event,
            part.last_event,
            list(part.files),
            partial(archive.read, part),
            partial(archive.events, part),
        )
        for part in parts
    ]


def read_keys(given: Sequence[str]) -> list[Key]:
    """The keys in texts and files. Raises UsageError."""
    keys = []
    for each in given:
        lines = [each]
        try:
            with Path(each).open("rb") as file:
                lines = file.read(_KEYS_BYTES_MAX).decode("utf-8-sig", "replace").splitlines()
        except OSError as error:
            if "+" not in each:
                raise click.UsageError(
                    f"{each} is neither a key nor a file: {error.strerror}"
                ) from None
        try:
            found = [Key.parse(line) for line in map(str.strip, lines) if line[:1] not in ("", "#")]
        except Invalid as why:
            raise click.UsageError(str(why)) from None
        if not found:
            raise click.UsageError(f"{each} has no key: `exchange audit keys` prints them")
        keys += found
    return keys
