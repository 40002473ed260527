"""Every kind of file in the data folder, with its treatment in backup, restore, rescue and reset.

These commands and `exchange recovery verify` act by this table, and docs/reference/data-files.md
shows it. A process that writes a new kind of file needs a row here.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import Enum, auto
from fnmatch import fnmatchcase
from pathlib import Path, PurePath
from typing import Final, NamedTuple

ASIDE: Final = "aside"
"""The folder in DATA into which commands move what they replace. Nothing is deleted."""
STAGING: Final = "restore.partial"
"""The folder in DATA in which a restore builds folders. A folder with a disk of its own has both
this one and ASIDE inside it (folders/own_disks.py)."""
LOST_AND_FOUND: Final = "lost+found"
PARTITIONS: Final = "partition-[1-7]"
"""The folders in DATA, or in a backup, that each have the same layout for a further partition."""
STORE_FILE: Final = "store/store.db"
"""A backup has the store under this name, also if the exchange keeps it in PostgreSQL."""
POST_TRADE_FOLDERS: Final = ("store", "history", "surveillance", "notifications", "posttrade")
SPARE_RECORDS: Final = "posttrade-spare"
"""The folder in DATA in which the spare of the post-trade process has these folders."""
SERVED_MARK: Final = "posttrade/served"
"""A post-trade process with a spare keeps its token here until it sees that the other one serves.
Only its presence and its order among two count, so it has no checksum."""
NO_ROUTER: Final = "no-router"
"""A restored copy has this file. Only its presence counts, so it has no checksum."""
ARCHIVE_NOTES: Final = "archive-notes"
KEYS_SAVED: Final = "keys-saved"
_WRITERS: Final = {
    "node": ("node-", "audit-"),
    "witness": ("witness",),
    "FIX gateway": ("gateway-fix", "gateway-drop-copy", "gateway-market-data"),
    "OUCH gateway": ("gateway-ouch",),
    "web gateway": ("gateway-web",),
    "router": ("gateway-router",),
    "market data": ("marketdata",),
    "post-trade": POST_TRADE_FOLDERS,
}
"""By the starts of the names of their folders."""


class Backup(Enum):
    """How a file gets into a backup."""

    LEFT_OUT = "left out"
    OF_ONE_NODE = "of one node, up to the cursor"
    BEFORE = "copied before the cursor"
    """In the order of the table. The file is replaced atomically or only grows, or each of its
    records has a checksum."""
    DATABASE_BEFORE = "copied by SQLite before the cursor"
    DATABASE_CUT_BACK = "copied by SQLite, and cut back to the cursor"
    WITH_DATABASE = "part of the database's copy"


class Restore(Enum):
    """What a restore does about a file."""

    FROM_BACKUP = "from the backup"
    FROM_BACKUP_OR_CUT_BACK = "from the backup, or else cut back"
    REPLACED = "from the backup, or else kept"
    """The restore sets the whole folder aside, if the backup has its database."""
    WRITTEN = "written"
    ABSENT = "starts without it"
    SET_ASIDE = "set aside"
    KEPT = "kept"


class Rescue(Enum):
    """What a rescue does about a file of the survivor, or of another process on its machine."""

    COPIED = "copied"
    WRITTEN = "written"
    NOT_COPIED = "not copied"
    KEPT_UNLESS_AHEAD = "kept, unless it is ahead"
    CUT_BACK = "cut back"
    KEPT = "kept"


class Reset(Enum):
    """What a reset does about a file."""

    SET_ASIDE = "set aside"
    KEPT = "kept"


class Format(Enum):
    """Selects the function that opens a file for `exchange recovery verify`
    (backups/contents.py)."""

    UNCHECKED = auto()
    """No process relies on its content, or it is opened together with another file."""
    OF_NODE = auto()
    FIX_PROGRESS = auto()
    FIX_FURTHER_PROGRESS = auto()
    FIX_STORE = auto()
    OUCH_POSITIONS = auto()
    OUCH_SESSION = auto()
    WEB_JOURNAL = auto()
    CANDLES = auto()
    NOTIFICATIONS = auto()
    SHORT_CODES = auto()
    STORE = auto()
    HISTORY = auto()
    ALERTS = auto()
    EXCHANGE_ID = auto()
    LOGIN_KEY = auto()
    PERSONAL_RECORD = auto()
    PERSONAL_KEY = auto()


class Kind(NamedTuple):
    """One kind of file. A pattern is a path below DATA with the wildcards of a shell; `**` at its
    end stands for everything below a folder."""

    content: str
    patterns: tuple[str, ...]
    format: Format
    backup: Backup
    restore: Restore
    rescue: Rescue
    reset: Reset


_LOG: Final = Backup.OF_ONE_NODE, Restore.FROM_BACKUP, Rescue.COPIED, Reset.SET_ASIDE
_SESSIONS: Final = Backup.BEFORE, Restore.FROM_BACKUP, Rescue.KEPT_UNLESS_AHEAD, Reset.SET_ASIDE
_TRANSIENT: Final = Format.UNCHECKED, Backup.LEFT_OUT, Restore.ABSENT, Rescue.KEPT, Reset.SET_ASIDE
_OF_MACHINE: Final = Format.UNCHECKED, Backup.LEFT_OUT, Restore.KEPT, Rescue.KEPT, Reset.KEPT
_FIX: Final = ("gateway-fix*", "gateway-drop-copy*")
_OUCH: Final = "gateway-ouch-*/sessions"
_JOURNAL: Final = "gateway-web-*/events.db"
_CANDLES: Final = "marketdata*/candles-*.sqlite3"
NOTIFICATIONS_FILE: Final = "notifications/notifications.db"
SHORT_CODES_FILE: Final = "short-codes/short-codes.db"
HISTORY_FILE: Final = "history/days.db"
ALERTS_FILE: Final = "surveillance/alerts.db"
_RECORDS: Final = Restore.REPLACED, Rescue.KEPT, Reset.SET_ASIDE
"""After a rescue, the writers of these files undo the lost events themselves."""
_REPAIRED: Final = ("store", "history", "surveillance")
_WITH_DATABASES: Final = (
    "gateway-web-*",
    "marketdata*",
    "notifications",
    "short-codes",
    *_REPAIRED,
)
DATABASE_DAMAGE: Final = Kind(
    "the note of a damaged database",
    (
        *(f"{each}/*damage-*" for each in _WITH_DATABASES),
        f"{_JOURNAL}.damaged",
        f"{_CANDLES}.damaged",
    ),
    *_TRANSIENT,
)

KINDS: Final = (
    Kind(
        "a node's journal",
        ("node-*/wal/*.seg",),
        Format.OF_NODE,
        *(Backup.LEFT_OUT, Restore.WRITTEN, Rescue.COPIED, Reset.SET_ASIDE),
    ),
    Kind(
        "a node's right to vote",
        ("node-*/wal/voter",),
        Format.OF_NODE,
        *(Backup.LEFT_OUT, Restore.WRITTEN, Rescue.WRITTEN, Reset.SET_ASIDE),
    ),
    Kind(
        "how far a node's journal is synced",
        ("node-*/wal/synced",),
        Format.UNCHECKED,
        *(Backup.LEFT_OUT, Restore.ABSENT, Rescue.NOT_COPIED, Reset.SET_ASIDE),
    ),
    Kind(
        "the latest promotion that a node knows of, and the events that it has lost",
        ("node-*/wal/fence", "node-*/lost-events", "node-*/lost-events.tmp"),
        Format.UNCHECKED,
        *(Backup.LEFT_OUT, Restore.ABSENT, Rescue.NOT_COPIED, Reset.SET_ASIDE),
    ),
    Kind(
        "the trading time and the outages that the leaders have counted",
        ("node-*/availability",),
        Format.UNCHECKED,
        *(Backup.OF_ONE_NODE, Restore.WRITTEN, Rescue.COPIED, Reset.SET_ASIDE),
    ),
    Kind(
        "the record of recent elections",
        ("node-*/elections",),
        Format.UNCHECKED,
        *(Backup.LEFT_OUT, Restore.ABSENT, Rescue.COPIED, Reset.SET_ASIDE),
    ),
    Kind("the active site, as the witness knows it", ("witness/fence*",), *_TRANSIENT),
    Kind(
        "since when a FIX gateway's site takes orders",
        tuple(f"{folder}/site-epoch" for folder in _FIX),
        *_TRANSIENT,
    ),
    Kind(
        "the last clients in the log that the file of a FIX gateway with a spare has had",
        tuple(f"{folder}/agreed*" for folder in _FIX),
        *_TRANSIENT,
    ),
    Kind("snapshots", ("node-*/snapshots/*.snapshot",), Format.OF_NODE, *_LOG),
    Kind("events", ("node-*/events/events-*.evt",), Format.OF_NODE, *_LOG),
    Kind("feed messages", ("node-*/itch/itch-*.messages",), Format.OF_NODE, *_LOG),
    Kind("commands for the archive", ("node-*/events/commands-*.cmd",), Format.OF_NODE, *_LOG),
    Kind(
        "older snapshots for the archive",
        ("node-*/for-archive/*.snapshot",),
        Format.UNCHECKED,
        *(Backup.LEFT_OUT, Restore.ABSENT, Rescue.COPIED, Reset.SET_ASIDE),
    ),
    Kind(
        "a node's unfinished and damaged files",
        (
            *("node-*/incoming/*", "node-*/*/*.tmp", "node-*/snapshots/*.damaged"),
            *("node-*/damaged/**", "node-*/damage-*", "node-*/new-damage-*"),
        ),
        Format.UNCHECKED,
        *(Backup.LEFT_OUT, Restore.ABSENT, Rescue.NOT_COPIED, Reset.SET_ASIDE),
    ),
    # A position precedes the files that it describes: they may be ahead of it, but not behind.
    Kind(
        "the cursor from which a FIX gateway with a spare follows the log",
        tuple(f"{folder}/checkpoint" for folder in _FIX),
        Format.UNCHECKED,
        *_SESSIONS,
    ),
    Kind(
        "a FIX gateway's cursor",
        tuple(f"{folder}/progress" for folder in _FIX),
        Format.FIX_PROGRESS,
        *_SESSIONS,
    ),
    Kind(
        "a common FIX gateway's cursor in each further partition",
        tuple(f"{folder}/progress-[1-7]" for folder in _FIX),
        Format.FIX_FURTHER_PROGRESS,
        *_SESSIONS,
    ),
    Kind(
        "the cursors of FIX sessions that wait for their grant",
        tuple(f"{folder}/waiting" for folder in _FIX),
        Format.UNCHECKED,
        *_SESSIONS,
    ),
    Kind(
        "when a FIX gateway's trading day has started",
        tuple(f"{folder}/day-start" for folder in _FIX),
        Format.UNCHECKED,
        *_SESSIONS,
    ),
    Kind(
        "which reports FIX clients have received",
        tuple(f"{folder}/receipts" for folder in _FIX),
        Format.UNCHECKED,
        *_SESSIONS,
    ),
    Kind(
        "marks by which a FIX gateway notices a power failure",
        tuple(f"{folder}/{name}" for name in ("unsynced", "machine-failed") for folder in _FIX),
        *_TRANSIENT,
    ),
    Kind(
        "FIX sequence numbers and sent messages",
        tuple(f"{folder}/*.store" for folder in _FIX),
        Format.FIX_STORE,
        *_SESSIONS,
    ),
    Kind(
        "earlier sent FIX messages",
        tuple(f"{folder}/*.sent/*.messages" for folder in _FIX),
        Format.UNCHECKED,
        *_SESSIONS,
    ),
    Kind(
        "indexes of earlier FIX messages",
        tuple(f"{folder}/*.sent/*.index" for folder in _FIX),
        Format.UNCHECKED,
        *_SESSIONS,
    ),
    Kind(
        "the log of FIX messages in both directions",
        tuple(f"{folder}/messages/**" for folder in (*_FIX, "gateway-market-data*")),
        *_TRANSIENT,
    ),
    Kind(
        "earlier files of a FIX gateway with a spare",
        tuple(f"{folder}/{name}" for folder in _FIX for name in ("*.kept", "before-rebuild/**")),
        *_TRANSIENT,
    ),
    Kind("an OUCH gateway's cursors", (f"{_OUCH}/positions",), Format.OUCH_POSITIONS, *_SESSIONS),
    Kind("OUCH sessions", (f"{_OUCH}/*.session",), Format.OUCH_SESSION, *_SESSIONS),
    Kind(
        "OUCH messages of two days",
        (f"{_OUCH}/*.ends", f"{_OUCH}/*.messages"),
        Format.UNCHECKED,
        *_SESSIONS,
    ),
    Kind(
        "the password of the simulated traders, and their place in a file of bars",
        ("gateway-ouch-*/traders.password", "gateway-ouch-*/traders.bars"),
        Format.UNCHECKED,
        *_SESSIONS,
    ),
    Kind(
        "order history and statements",
        (_JOURNAL,),
        Format.WEB_JOURNAL,
        *(Backup.DATABASE_BEFORE, Restore.FROM_BACKUP, Rescue.KEPT_UNLESS_AHEAD, Reset.SET_ASIDE),
    ),
    Kind(
        "candles and recent trades",
        (_CANDLES,),
        Format.CANDLES,
        Backup.DATABASE_CUT_BACK,
        *(Restore.FROM_BACKUP_OR_CUT_BACK, Rescue.CUT_BACK, Reset.SET_ASIDE),
    ),
    Kind(
        "webhooks, mail addresses and price alerts",
        (NOTIFICATIONS_FILE,),
        Format.NOTIFICATIONS,
        *(Backup.DATABASE_BEFORE, Restore.FROM_BACKUP, Rescue.KEPT, Reset.SET_ASIDE),
    ),
    Kind(
        "the identities behind short codes",
        (SHORT_CODES_FILE,),
        Format.SHORT_CODES,
        *(Backup.DATABASE_BEFORE, Restore.FROM_BACKUP, Rescue.KEPT, Reset.SET_ASIDE),
    ),
    Kind(
        "personal data, encrypted",
        ("personal-data/*.record",),
        Format.PERSONAL_RECORD,
        *(Backup.BEFORE, Restore.FROM_BACKUP, Rescue.KEPT, Reset.KEPT),
    ),
    # A key in a backup, or among what is set aside, would outlast its erasure.
    Kind(
        "the keys of personal data",
        ("personal-keys/*.key",),
        Format.PERSONAL_KEY,
        *(Backup.LEFT_OUT, Restore.KEPT, Rescue.KEPT, Reset.KEPT),
    ),
    Kind("the marks of erasures, which a restore repeats", ("erasures/*",), *_OF_MACHINE),
    Kind("unfinished personal data", ("personal-*/*.tmp",), *_OF_MACHINE),
    Kind(
        "the latest transactions of a database",
        (f"{_JOURNAL}-*", f"{_CANDLES}-*", f"{NOTIFICATIONS_FILE}-*", f"{SHORT_CODES_FILE}-*"),
        Format.UNCHECKED,
        *(Backup.WITH_DATABASE, Restore.ABSENT, Rescue.KEPT, Reset.SET_ASIDE),
    ),
    DATABASE_DAMAGE,
    Kind(
        "the last damaged database, and the work of a repair",
        tuple(
            f"{top}/{name}" for top in _REPAIRED for name in ("damaged/**", "repair/**", "*.tmp")
        ),
        *_TRANSIENT,
    ),
    Kind(
        "the store, the ledger and reconciliation notes, also from PostgreSQL",
        (STORE_FILE,),
        Format.STORE,
        *(Backup.DATABASE_BEFORE, *_RECORDS),
    ),
    Kind(
        "historical market data",
        (HISTORY_FILE,),
        Format.HISTORY,
        *(Backup.DATABASE_BEFORE, *_RECORDS),
    ),
    Kind(
        "the alerts and checkpoints of surveillance",
        (ALERTS_FILE,),
        Format.ALERTS,
        *(Backup.DATABASE_BEFORE, *_RECORDS),
    ),
    Kind(
        "the latest transactions of these three",
        (f"{STORE_FILE}-*", f"{HISTORY_FILE}-*", f"{ALERTS_FILE}-*"),
        Format.UNCHECKED,
        *(Backup.WITH_DATABASE, *_RECORDS),
    ),
    Kind(
        "downloads of past days, which are made again from their database",
        ("history/files/**",),
        Format.UNCHECKED,
        *(Backup.LEFT_OUT, Restore.ABSENT, Rescue.KEPT, Reset.SET_ASIDE),
    ),
    Kind(
        "the next segment of the archive",
        ("posttrade/archive/*.*", "posttrade/archive/draft*/*"),
        Format.UNCHECKED,
        *(Backup.LEFT_OUT, Restore.KEPT, Rescue.KEPT, Reset.SET_ASIDE),
    ),
    Kind(
        "the notes of damage in the archive",
        (f"{ARCHIVE_NOTES}/*damage-*",),
        Format.UNCHECKED,
        *(Backup.LEFT_OUT, Restore.KEPT, Rescue.KEPT, Reset.SET_ASIDE),
    ),
    Kind(
        "the mark of the post-trade process that has served last",
        (SERVED_MARK, f"{SERVED_MARK}.tmp"),
        Format.UNCHECKED,
        *(Backup.LEFT_OUT, Restore.KEPT, Rescue.KEPT, Reset.SET_ASIDE),
    ),
    # An older copy would not show that a child has been sent.
    Kind(
        "the router's FIX sessions",
        ("gateway-router/*.store", "gateway-router/*.sent/*"),
        Format.UNCHECKED,
        *(Backup.LEFT_OUT, Restore.ABSENT, Rescue.KEPT, Reset.SET_ASIDE),
    ),
    Kind("feed messages for re-requests", ("marketdata*/itch-*.messages",), *_TRANSIENT),
    Kind(
        "the exchange of a folder",
        ("gateway-*/exchange-id", "operations*/exchange-id"),
        Format.EXCHANGE_ID,
        *(Backup.LEFT_OUT, Restore.WRITTEN, Rescue.KEPT, Reset.SET_ASIDE),
    ),
    Kind(
        "the nodes, once they have changed",
        ("nodes.json", "nodes.json.tmp"),
        Format.UNCHECKED,
        *(Backup.LEFT_OUT, Restore.SET_ASIDE, Rescue.KEPT, Reset.SET_ASIDE),
    ),
    Kind(
        "a node's copy of that list",
        ("node-*/nodes.json", "node-*/nodes.json.tmp"),
        Format.UNCHECKED,
        *(Backup.LEFT_OUT, Restore.ABSENT, Rescue.NOT_COPIED, Reset.SET_ASIDE),
    ),
    Kind(
        "a node's signing key, checkpoints and tiles",
        ("audit-*/**",),
        *_OF_MACHINE,
    ),
    Kind(
        "keys that sign logins",
        ("web-logins.key", "operations-logins.key"),
        Format.LOGIN_KEY,
        *(Backup.LEFT_OUT, Restore.SET_ASIDE, Rescue.KEPT, Reset.SET_ASIDE),
    ),
    # With these keys, a backup would have the secrets of all second factors.
    Kind(
        "keys that encrypt second factors",
        ("web-factors.key", "operations-factors.key"),
        Format.LOGIN_KEY,
        *(Backup.LEFT_OUT, Restore.KEPT, Rescue.KEPT, Reset.KEPT),
    ),
    Kind("the fingerprints of the keys that were saved", (f"{KEYS_SAVED}*",), *_OF_MACHINE),
    Kind(
        "the mark of a copy, which starts no router",
        (f"{NO_ROUTER}*",),
        Format.UNCHECKED,
        *(Backup.LEFT_OUT, Restore.WRITTEN, Rescue.KEPT, Reset.KEPT),
    ),
    Kind(
        "sockets, unfinished files, and files of earlier releases",
        (
            *("gateway-*/control.sock", "gateway-*/*.tmp", "gateway-*/*/*.tmp", "gateway-*/*.new"),
            *(
                "gateway-*/*.sent/*.tmp",
                "operations*/*.tmp",
                "marketdata*/*.tmp",
                "*.key.tmp",
                "gateway-ouch-*/day",
            ),
        ),
        *_TRANSIENT,
    ),
    Kind(
        "the work of a backup, restore or rescue",
        ("*.partial/**",),
        Format.UNCHECKED,
        *(Backup.LEFT_OUT, Restore.ABSENT, Rescue.KEPT, Reset.SET_ASIDE),
    ),
    Kind("temporary files, if TMPDIR names this folder", ("tmp/**",), *_OF_MACHINE),
    # A copy in a backup, or among what is set aside, would outlast its retention.
    Kind("the access log", ("access/*/*.jsonl", "access/*/*.gz", "access/*/*.tmp"), *_OF_MACHINE),
    Kind("logs and pid files", ("log/*", "run/*"), *_OF_MACHINE),
    Kind("what was set aside", (f"{ASIDE}/**",), *_OF_MACHINE),
)


def without_spare(name: PurePath) -> PurePath:
    """The name below DATA that a file of the post-trade spare would have at the first process."""
    is_of_spare = name.parts[:2] in [(SPARE_RECORDS, folder) for folder in POST_TRADE_FOLDERS]
    return name.relative_to(SPARE_RECORDS) if is_of_spare else name


def kind_of(name: PurePath | str) -> Kind | None:
    """The kind of a file, by its path below DATA; None if no process writes such a file."""
    parts = without_spare(PurePath(name)).parts
    if parts[0].endswith(".partial"):  # such as node-2.partial, which is no node's folder yet
        parts = (".partial", *parts[1:])
    elif of_disk := next((each for each in parts[1:-1] if each in (ASIDE, STAGING)), None):
        parts = parts if parts[0] == ASIDE else parts[parts.index(of_disk) :]
    return next((kind for kind in KINDS if any(_fits(parts, p) for p in kind.patterns)), None)


def _fits(parts: tuple[str, ...], pattern: str) -> bool:
    wanted = pattern.split("/")
    if wanted[-1] == "**":
        return len(parts) >= len(wanted) and all(map(fnmatchcase, parts, wanted[:-1], strict=False))
    return len(parts) == len(wanted) and all(map(fnmatchcase, parts, wanted, strict=False))


def is_top_name(name: str, kinds: Iterable[Kind] = KINDS) -> bool:
    """Whether an entry of DATA with this name is or holds files of these kinds."""
    tops = (each.split("/")[0] for kind in kinds for each in _patterns(kind))
    return any(fnmatchcase(name, top) for top in tops)


def _patterns(kind: Kind) -> Iterator[str]:
    for pattern in kind.patterns:
        yield pattern
        if pattern.split("/")[0] in POST_TRADE_FOLDERS:
            yield f"{SPARE_RECORDS}/{pattern}"


def process_of(folder: str) -> str:
    """The name under which `restore --process` knows the writer of an entry of DATA."""
    return "posttrade" if folder in POST_TRADE_FOLDERS else folder.partition("/")[0]


def files_of(kind: Kind, data: Path) -> Iterator[Path]:
    """The files of a kind in a data folder. Each pattern is looked up when its turn has come."""
    for pattern in _patterns(kind):
        for path in sorted(data.glob(f"{pattern}/*" if pattern.endswith("**") else pattern)):
            if not path.is_dir() and kind_of(path.relative_to(data)) is kind:
                yield path


def partition_folders(root: Path) -> dict[int, Path]:
    """The folders of further partitions in a data folder or a backup, by their numbers."""
    return {int(path.name[-1]): path for path in sorted(root.glob(PARTITIONS)) if path.is_dir()}


def unknown_files(data: Path) -> Iterator[Path]:
    """The files in a data folder that have no kind, apart from those of further partitions. A
    folder that no pattern leads into is reported as a whole. Raises OSError if a folder cannot be
    read."""

    def below(folder: Path) -> Iterator[Path]:
        try:
            paths = sorted(folder.iterdir())
        except FileNotFoundError:  # it has just been removed
            return
        for path in paths:
            name = path.relative_to(data)
            if not path.is_dir():
                if kind_of(name) is None:
                    yield path
            elif fnmatchcase(name.as_posix(), PARTITIONS) or path.name == LOST_AND_FOUND:
                continue
            elif _has_kinds(name.parts):
                yield from below(path)
            elif kind_of(name / "any") is None:
                yield path

    return below(data)


def _has_kinds(folder: tuple[str, ...]) -> bool:
    """Whether patterns name single files in or below a folder."""
    patterns = (each.split("/") for kind in KINDS for each in _patterns(kind) if "**" not in each)
    return any(
        len(wanted) > len(folder) and all(map(fnmatchcase, folder, wanted, strict=False))
        for wanted in patterns
    )


def _writer_of(top: str) -> str:
    """The kind of process that writes an entry of DATA; "" for commands, and for several kinds."""
    return next((name for name, tops in _WRITERS.items() if top.startswith(tops)), "")


def as_markdown() -> str:
    """The table for the manual."""
    lines = [
        "| content | process | below `DATA` | backup | restore | rescue | reset |",
        "|---" * 7 + "|",
    ]
    for kind in KINDS:
        treatments = (kind.backup.value, kind.restore.value, kind.rescue.value, kind.reset.value)
        patterns = ", ".join(f"`{each}`" for each in kind.patterns)
        writers = {_writer_of(each.split("/")[0]) for each in kind.patterns}
        process = writers.pop() if len(writers) == 1 else ""
        lines.append(f"| {' | '.join((kind.content, process, patterns, *treatments))} |")
    return "\n".join(lines) + "\n"
