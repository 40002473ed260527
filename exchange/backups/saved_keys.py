"""The keys that no backup has, and the one file in which they are saved.

Backups are kept for years and never change, so a key in one would outlast its erasure. This file
is replaced instead. It has three parts:

    VERSION SHA256      of all that follows this line
    the inventory       one line of JSON, which is never encrypted
    the keys            JSON, or that in the format of age

DATA/keys-saved is the same without the keys. The file has names and no paths: each key returns to
the place that the present exchange.toml gives it.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server.small_files import PRIVATE, is_missing_or_empty, write_file
from replicated_exchange.exchange.backups import encryption
from replicated_exchange.exchange.backups.manifest import BackupError, is_backup
from replicated_exchange.exchange.config.file import TABLES, Config
from replicated_exchange.exchange.config.keys import keys_of
from replicated_exchange.exchange.config.settings import OPERATIONS_FACTORS_KEY, WEB_FACTORS_KEY
from replicated_exchange.exchange.data_files import KEYS_SAVED
from replicated_exchange.exchange.folders.erasure import MARKS, repeat_erasures
from replicated_exchange.exchange.folders.exchange_ids import configured_exchange
from replicated_exchange.exchange.folders.personal_data import KEYS, PersonalData
from replicated_exchange.exchange.terminal.output import counted, joined

FORMAT: Final = 1
_FACTORS: Final = (WEB_FACTORS_KEY, OPERATIONS_FACTORS_KEY)
_UNIQUE_SETTINGS: Final = ("login.subject_key_file", "archive.key")
_CERTIFICATES: Final = "tls.certificates"
_INCLUDED: Final = "included"
_GROUPS: Final = {
    KEYS: "personal data key",
    MARKS: "erasure mark",
    _CERTIFICATES: "certificate file",
}


class Inventory(msgspec.Struct, frozen=True):
    """`fingerprints` has only the irreplaceable keys. They are random, so a digest reveals
    nothing."""

    exchange_id: str
    time_ns: int
    fingerprints: dict[str, str]


class _Key(NamedTuple):
    content: bytes
    mode: int = PRIVATE


class PutBack(NamedTuple):
    """`left_out` has the reason for each key that could not be put back."""

    written: list[str]
    left_out: dict[str, str]
    saved_ns: int


def is_irreplaceable(name: str) -> bool:
    """Whether data is lost with this key. Certificates and passwords can be issued again."""
    return name.partition("/")[0] in (KEYS, MARKS, _INCLUDED, *_FACTORS, *_UNIQUE_SETTINGS)


def summary(names: Sequence[str]) -> str:
    """The names for a sentence."""
    tops = [name.partition("/")[0] for name in names]
    single = (Path(name).name for name, top in zip(names, tops, strict=True) if top not in _GROUPS)
    groups = (counted(tops.count(top), noun) for top, noun in _GROUPS.items() if top in tops)
    return joined([*dict.fromkeys(single), *groups]) or "no key"


class MachineKeys:
    """The keys of this machine, with those in the `included` data folders of other containers.
    Methods raise BackupError, PersonalDataError and OSError."""

    def __init__(self, config: Config, included: Sequence[Path] = ()) -> None:
        self._config = config = config.of_partition(0)
        self._included = {each.resolve().name: each for each in included}
        if len(self._included) < len({each.resolve() for each in included}):
            raise BackupError("--include: two folders have the same name. Save each on its own")
        self._personal = PersonalData(config.data_dir, config.kyc.mirrors)
        self._files = dict(self._single_files())

    def _single_files(self) -> Iterator[tuple[str, Path]]:
        config = self._config
        for name in _FACTORS:
            yield name, config.data_dir / name
            for label, folder in self._included.items():
                yield f"{_INCLUDED}/{label}/{name}", folder / name
        sections = [(table, getattr(config, table)) for table in TABLES]
        sections += [(f"venues.{each.name}", each) for each in (config.whole or config).venues]
        base = config.source.parent if config.source else Path()
        for table, section in sections:
            for key in keys_of(type(section)):
                if isinstance(value := getattr(section, key), Path):
                    yield f"{table}.{key}", base / value

    def _read(self) -> tuple[dict[str, _Key], list[Path]]:
        """Also return the replaceable files that only another user can read."""
        tls, files = self._config.tls, dict(self._files)
        for folder in reversed(self._personal.folders):
            files |= {f"{MARKS}/{each.name}": each for each in folder.glob(f"{MARKS}/*.erasure")}
        if tls.authority is not None:
            files |= {f"{_CERTIFICATES}/{each.name}": each for each in tls.certificates.glob("*")}
        found = {name: _Key(content) for name, content in self._personal.key_files().items()}
        unreadable = []
        for name, path in sorted(files.items()):
            try:
                if path.is_file() and (content := path.read_bytes()):
                    found[name] = _Key(content, path.stat().st_mode & 0o644)
            except PermissionError:
                if is_irreplaceable(name):
                    raise
                unreadable.append(path)
        return found, unreadable

    def unsaved(self) -> tuple[Inventory | None, list[str]]:
        """The last save, and the irreplaceable keys that are new or changed since."""
        last = None
        with suppress(BackupError, FileNotFoundError):
            last, _ = _read_file(self._config.data_dir / KEYS_SAVED)
        saved = set(last.fingerprints.values() if last else ())
        return last, [
            name for name, it in _fingerprints(self._read()[0]).items() if it not in saved
        ]

    def save(self, target: Path, cipher: encryption.Keys | None) -> tuple[list[str], list[Path]]:
        """Create or replace the file. Returns the names in it, and the unreadable files."""
        config, target = self._config, target.resolve()
        if config.data_dir in target.parents or any(map(is_backup, target.parents)):
            raise BackupError(
                f"{target}: in the data folder the keys are lost with it, and in a backup they "
                "outlast an erasure. Name a file in another place"
            )
        keys, unreadable = self._read()
        inventory = Inventory(configured_exchange(config), system.time_ns(), _fingerprints(keys))
        if not is_missing_or_empty(target):
            self._check_replaces(target, inventory)
        body = msgspec.json.encode(keys)
        body = encryption.encrypted(body, cipher) if cipher else body
        write_file(target, _encoded(inventory, body), PRIVATE)
        self._note(inventory)
        return list(keys), unreadable

    def _check_replaces(self, target: Path, new: Inventory) -> None:
        """A nightly save on a machine that has lost its keys must not destroy their only copy. A
        personal data key may change, as in an erasure."""
        old, _ = self._open(target)
        lost = [
            name
            for name, digest in old.fingerprints.items()
            if new.fingerprints.get(name) != digest
            and not (name.startswith(KEYS) and name in new.fingerprints)
        ]
        if lost:
            raise BackupError(
                f"{target} is not replaced, because it has keys that this machine lacks: "
                f"{summary(lost)}. Put them back with `exchange recovery restore-keys`, or name "
                "a new file"
            )

    def _open(self, path: Path) -> tuple[Inventory, bytes]:
        inventory, body = _read_file(path)
        if (own := configured_exchange(self._config)) and inventory.exchange_id not in ("", own):
            raise BackupError(
                f"{path} has the keys of exchange {inventory.exchange_id}, but this is exchange "
                f"{own}. Name another file, or select the right exchange with --config"
            )
        return inventory, body

    def _note(self, inventory: Inventory) -> None:
        make_folder(self._config.data_dir)
        with_keys = (each for each in self._included.values() if any(each.glob("*-factors.key")))
        for folder in (self._config.data_dir, *with_keys):
            write_file(folder / KEYS_SAVED, _encoded(inventory, b""), PRIVATE)

    def put_back(self, source: Path, cipher: encryption.Keys | None) -> PutBack:
        """Write the keys that are missing. A file with other content stays."""
        inventory, body = self._open(source)
        if body.startswith(encryption.MAGIC):
            if cipher is None:
                raise BackupError(f"{source}: is encrypted. Name its secret key with --key FILE")
            body = encryption.decrypted(body, source, cipher)
        try:
            keys = msgspec.json.decode(body, type=dict[str, _Key])
        except msgspec.DecodeError:
            raise _not_saved_keys(source) from None
        personal = {name: key.content for name, key in keys.items() if name.startswith(KEYS)}
        written, left_out = self._personal.take_keys(personal), {}
        for name in sorted(keys.keys() - personal.keys()):
            try:
                if (path := self._place_of(name)) is None:
                    left_out[name] = "exchange.toml names no file for it. Add the setting"
                elif is_missing_or_empty(path):
                    make_folder(path.parent, 0o700)
                    write_file(path, keys[name].content, keys[name].mode & 0o644)
                    written.append(name)
                elif path.read_bytes() != keys[name].content:
                    left_out[name] = (
                        f"{path} has another key. For the saved one, {self._way_for(path)}"
                    )
            except OSError as error:
                left_out[name] = f"{error}. Run this command as a user who may write there"
        if any(name.startswith(MARKS) for name in keys):  # the restore may have come first
            repeat_erasures(self._config, self._config.data_dir)
        if not (self._config.data_dir / KEYS_SAVED).exists():
            self._note(inventory)
        return PutBack(written, left_out, inventory.time_ns)

    def _way_for(self, path: Path) -> str:
        if path.name in _FACTORS:
            return f"run `exchange recovery set-aside {path.name}` in that data folder"
        return "name another path in exchange.toml"

    def _place_of(self, name: str) -> Path | None:
        config, top, last = self._config, name.partition("/")[0], name.rpartition("/")[2]
        if top == _INCLUDED and name not in self._files:
            return self._files.get(last)
        folders = {MARKS: config.data_dir / MARKS, _CERTIFICATES: config.tls.certificates}
        return folders[top] / last if top in folders else self._files.get(name)


def _fingerprints(keys: dict[str, _Key]) -> dict[str, str]:
    return {
        name: hashlib.sha256(b"saved key\n" + key.content).hexdigest()[:32]
        for name, key in keys.items()
        if is_irreplaceable(name)
    }


def _encoded(inventory: Inventory, body: bytes) -> bytes:
    rest = b"%s\n%s" % (msgspec.json.encode(inventory), body)
    return b"%d %s\n%s" % (FORMAT, hashlib.sha256(rest).hexdigest().encode(), rest)


def _read_file(path: Path) -> tuple[Inventory, bytes]:
    with path.open("rb") as file:  # it may be a large file of another kind
        head = re.fullmatch(rb"(\d+) ([0-9a-f]{64})\n", file.readline(80))
        rest = file.read() if head else b""
    if head and head[2] == hashlib.sha256(rest).hexdigest().encode():
        if int(head[1]) > FORMAT:
            raise BackupError(f"{path} has format {int(head[1])}: update this program")
        line, _, body = rest.partition(b"\n")
        with suppress(msgspec.DecodeError):
            return msgspec.json.decode(line, type=Inventory), body
    raise _not_saved_keys(path)


def _not_saved_keys(path: Path) -> BackupError:
    return BackupError(
        f"{path}: damaged, or not written by `exchange recovery save-keys`. Name another file"
    )
