"""The manifest of a segment, and the names of the archive's objects. Pure.

    manifests/00000012.json                          written after the files: commits the segment
    days/2030-01-31/00000012-events-1f2e3d4c.zst     the name has the start of the file's SHA-256
    checksums/00000012.sha256                        written last, in the format of sha256sum

Each manifest has the SHA-256 of the one before it, so the last one fixes the whole archive.
"""

from __future__ import annotations

import dataclasses
import hashlib
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from replicated_exchange.cluster.gaps import Gap, Gaps
from replicated_exchange.posttrade.consumer import Unavailable

FORMAT_VERSION: Final = 1
MANIFESTS: Final = "manifests/"
CHECKSUMS: Final = "checksums/"
DAYS: Final = "days/"

EVENTS: Final = "events"
"""Frames of (log index, epoch, time, first event number, events)."""
COMMANDS: Final = "commands"
"""Frames of (log index, term, log entry)."""
SNAPSHOT: Final = "snapshot"
"""A file of cluster/snapshots/store.py."""
MESSAGES: Final = "itch"
"""Frames of (first message number, messages)."""
ACTIONS: Final = "actions"
"""Frames of (event number, cluster.replica.Action)."""
OWN_FILES: Final = (EVENTS, COMMANDS, SNAPSHOT, MESSAGES, ACTIONS)

_NUMBER: Final = re.compile(r"(?:manifests|checksums|days/[0-9-]+)/([0-9]{8,})[-.][^/]+")


class Damaged(Unavailable):
    """An object of the archive is missing or was changed."""


class Stored(NamedTuple):
    """One file of a segment. `size` and `sha256` are those of the stored bytes, and `version` is
    the object's version in a bucket."""

    key: str
    size: int
    sha256: str
    plain_size: int
    version: str = ""


@dataclass(frozen=True, kw_only=True)
class Manifest:
    """One segment: the events of whole log entries of one day, and what belongs to them."""

    number: int
    previous: str
    """The SHA-256 of the previous manifest; "" for the first."""
    previous_kept_until_s: int
    exchange_id: str
    made_s: int
    kept_until_s: int
    day: str
    """The date of the events in `time_zone`."""
    time_zone: str
    ends_day: bool
    """Whether the last log entry has ended a trading day."""
    after_event: int
    """The archived event that precedes `first_event`. Earlier segments count only up to it."""
    first_event: int
    last_event: int
    first_time_ns: int
    last_time_ns: int
    epochs: tuple[tuple[int, int], ...]
    """(first event, epoch) of each run of events with one epoch."""
    gaps: tuple[tuple[int, int], ...]
    """The numbers that restores and rescues had skipped when the segment was made."""
    last_index: int
    commands_after: int | None = None
    """The commands are those after this log entry, up to `last_index`. None: there are none."""
    starts_replay: bool = False
    """Whether the segment has the state at `commands_after`: a snapshot, or at 0 the empty state.
    Otherwise its commands continue those of the previous segment."""
    replay_bytes: int = 0
    """The size of the commands since that state, including those of earlier segments."""
    feed_session: str = ""
    messages: int = 0
    next_message: int = 0
    actions: int = 0
    lacks: tuple[str, ...] = ()
    """A sentence for everything but events that the nodes no longer had."""
    is_encrypted: bool = False
    files: dict[str, Stored] = field(default_factory=dict)

    @property
    def size(self) -> int:
        return sum(file.size for file in self.files.values())

    @property
    def follows_loss(self) -> bool:
        """Whether the segment starts with the first event after a restore or a rescue."""
        return Gap(self.after_event, self.first_event) in list(Gaps(self.gaps))

    @property
    def missing_events(self) -> range:
        """The events before this segment that no node had any more."""
        follows = self.follows_loss or self.number == 1
        return range(0) if follows else range(self.after_event + 1, self.first_event)

    def epoch_of(self, event_seq: int) -> int:
        return max(run for run in self.epochs if run[0] <= event_seq)[1]

    def encode(self) -> bytes:
        facts = {"format": FORMAT_VERSION, **dataclasses.asdict(self)}
        return _encode(facts | {"files": {name: one._asdict() for name, one in self.files.items()}})

    @property
    def sha256(self) -> str:
        return hashlib.sha256(self.encode()).hexdigest()

    def checksums(self) -> bytes:
        """The input of `sha256sum --check`, in the archive's folder."""
        pairs = [(one.sha256, one.key) for one in self.files.values()]
        pairs.append((self.sha256, manifest_key(self.number)))
        return "".join(f"{digest}  {key}\n" for digest, key in pairs).encode()


def _encode(facts: Mapping[str, object]) -> bytes:
    digest = hashlib.sha256(json.dumps(facts).encode()).hexdigest()
    return json.dumps({"part": facts, "sha256": digest}, indent=1).encode() + b"\n"


def decode_manifest(data: bytes, key: str) -> Manifest:
    """Raises Damaged, or Unavailable for the manifest of a newer program."""
    try:
        facts = json.loads(data)["part"]
        if _encode(facts) != data:
            raise ValueError("wrong checksum")
        if (version := facts.pop("format")) != FORMAT_VERSION:
            raise Unavailable(
                f"{key} has format {version}, but this program reads format {FORMAT_VERSION}: "
                "update the program"
            )
        files = {name: Stored(**file) for name, file in facts["files"].items()}
        pairs = {name: tuple(map(tuple, facts[name])) for name in ("epochs", "gaps")}
        manifest = Manifest(**facts | pairs | {"files": files, "lacks": tuple(facts["lacks"])})
        if any(number_in(file.key) != manifest.number for file in files.values()):
            raise ValueError("a file of another segment")
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
        raise Damaged(f"{key} was changed: it does not match its own checksum") from error
    return manifest


def manifest_key(number: int) -> str:
    return f"{MANIFESTS}{number:08d}.json"


def checksums_key(number: int) -> str:
    return f"{CHECKSUMS}{number:08d}.sha256"


def file_key(manifest: Manifest, name: str, sha256: str) -> str:
    """A draft that was lost during its upload leaves files that its successor does not meet."""
    suffix = ".zst.age" if manifest.is_encrypted else ".zst"
    flat = re.sub(r"[^a-z0-9._-]", "_", name)
    return f"{DAYS}{manifest.day}/{manifest.number:08d}-{flat}-{sha256[:8]}{suffix}"


def number_in(key: str) -> int | None:
    """The segment to which an object belongs; None for a foreign name."""
    return int(found[1]) if (found := _NUMBER.fullmatch(key)) else None
