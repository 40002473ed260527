"""The personal data of the owners of accounts, outside the log (docs/records/personal-data.md).

Each account has a record, encrypted with a key of its own. The data folder and each mirror hold
both. Backups get only the records, so the destruction of a key also erases the record in every
backup. The key's file then becomes a mark of the erasure, which outranks any older copy of the key.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server.small_files import PRIVATE, write_file

RECORDS: Final = "personal-data"
KEYS: Final = "personal-keys"
FORMAT: Final = 1
_NONCE_BYTES: Final = 12
_REPAIR: Final = "`exchange compliance kyc repair` copies it from the other folders"


class PersonalDataError(Exception):
    """The text says what was found and what to do, and has no personal data."""


class Key(msgspec.Struct, frozen=True):
    """The key of an account. `generation` rises when data is stored again after an erasure.
    Without a `secret` it is the mark of an erasure."""

    account: str
    generation: int
    secret: bytes
    erased_at: str = ""
    erased_by: str = ""

    @property
    def rank(self) -> tuple[int, int]:
        return self.generation, not self.secret


class Record(msgspec.Struct, frozen=True):
    """`sealed` is the nonce and the AES-GCM of the fields as JSON."""

    account: str
    generation: int
    revision: int
    sealed: bytes

    @property
    def rank(self) -> tuple[int, int]:
        return self.generation, self.revision


def _name(account: str) -> str:
    """Names of accounts may have slashes, or differ only in case."""
    return hashlib.sha256(account.encode(errors="replace")).hexdigest()[:32]


def _path(folder: Path, kind: type[Key | Record], name: str) -> Path:
    return folder / KEYS / f"{name}.key" if kind is Key else folder / RECORDS / f"{name}.record"


def _encoded(value: Key | Record) -> bytes:
    body = msgspec.json.encode(value)
    return b"%d %s\n%s" % (FORMAT, hashlib.sha256(body).hexdigest().encode(), body)


def read_file[File: (Key, Record)](path: Path, kind: type[File]) -> File:
    """Raises OSError, also for a damaged file, and PersonalDataError for one of a later release."""
    return _decoded(path.read_bytes(), path, kind)


def _decoded[File: (Key, Record)](content: bytes, path: Path, kind: type[File]) -> File:
    head, _, body = content.partition(b"\n")
    version, _, digest = head.partition(b" ")
    is_whole = digest == hashlib.sha256(body).hexdigest().encode()
    if is_whole and version.isdigit() and int(version) > FORMAT:
        raise PersonalDataError(f"{path} has format {int(version)}: update this program")
    with suppress(msgspec.DecodeError):
        if is_whole and _name((found := msgspec.json.decode(body, type=kind)).account) == path.stem:
            return found
    raise OSError(f"{path}: damaged: its checksum is wrong. {_REPAIR}")


def _generation(key: Key | None, record: Record | None) -> int:
    return max((each.generation for each in (key, record) if each), default=0)


def _bound_to(account: str, generation: int, revision: int) -> bytes:
    return msgspec.json.encode((account, generation, revision))


def _opened(key: Key, record: Record) -> dict[str, str]:
    nonce, text = record.sealed[:_NONCE_BYTES], record.sealed[_NONCE_BYTES:]
    try:
        plain = AESGCM(key.secret).decrypt(nonce, text, _bound_to(record.account, *record.rank))
    except InvalidTag:
        raise PersonalDataError(
            f"the key of {key.account} does not decrypt its record: check that kyc.mirrors names "
            "only folders of this exchange"
        ) from None
    return msgspec.json.decode(plain, type=dict[str, str])


class Person(NamedTuple):
    """The fields of an account's owner, which are empty after an erasure."""

    fields: dict[str, str]
    erased_at: str = ""
    erased_by: str = ""


class PersonalData:
    """The copies in the data folder and its mirrors. The newest intact copy of each file counts.
    Methods raise PersonalDataError."""

    def __init__(self, data_dir: Path, mirrors: Sequence[Path]) -> None:
        self.folders = list(dict.fromkeys((data_dir, *mirrors)))

    def read(self, account: str) -> Person | None:
        """None if nothing was ever stored."""
        with self._locked():
            return self._person(*self._newest(_name(account)))

    def has_files(self, account: str) -> bool:
        """Whether a folder has a record, a key or the mark of an erasure."""
        return any(self._paths(_name(account)))

    def change(
        self,
        account: str,
        changes: Mapping[str, str],
        *,
        replaces: bool = False,
        announce: Callable[[], object] = lambda: None,
    ) -> dict[str, str]:
        """Set fields in all folders, and return all fields. "" removes one. `replaces` starts
        without fields and with a new key. `announce` runs as in `erase`."""
        if len(self.folders) == 1:
            raise PersonalDataError(
                "personal data needs a second copy, because no backup has its keys: name a folder "
                'on another disk in exchange.toml, as in [kyc] mirrors = ["/mnt/second-disk/kyc"]'
            )
        if not any((each / part).exists() for each in self.folders for part in (KEYS, RECORDS)):
            self._prepare()
        with self._locked():
            if absent := self._absent():
                raise PersonalDataError(f"nothing was stored: {absent[0]}")
            key, record = self._newest(_name(account))
            person = None if replaces else self._person(key, record)
            fields = {**(person.fields if person else {}), **changes}
            fields = {name: value for name, value in fields.items() if value}
            if key is None or not key.secret or replaces:
                key = Key(account, _generation(key, record) + 1, AESGCM.generate_key(256))
            rank = key.generation, record.revision + 1 if record else 1
            nonce, plain = system.token_bytes(_NONCE_BYTES), msgspec.json.encode(fields)
            sealed = AESGCM(key.secret).encrypt(nonce, plain, _bound_to(account, *rank))
            announce()
            self._spread(_name(account), key, Record(account, *rank, nonce + sealed))
            return fields

    def erase(
        self, account: str, operator: str, now: str, announce: Callable[[], object] = lambda: None
    ) -> bool:
        """Destroy the key and the record in all folders. False if nothing was ever stored.
        `announce` runs just before the first write; if it raises, nothing is erased."""
        with self._locked():
            if absent := self._absent():
                raise PersonalDataError(f"nothing was erased, as a key may remain: {absent[0]}")
            name = _name(account)
            if not any(self._paths(name)):
                return False
            key, record = self._newest(name)
            generation = max(_generation(key, record), 1)
            if key is None or key.secret or key.generation < generation:
                key = Key(account, generation, b"", now, operator)
            announce()
            self._spread(name, key, None)
            return True

    def check(self) -> tuple[int, list[str]]:
        """The number of accounts with readable data, and a sentence for each problem."""
        if not any((each / part).exists() for each in self.folders for part in (KEYS, RECORDS)):
            return 0, []
        with self._locked():
            count, problems = 0, self._absent()
            for name in self._names():
                key, record = self._newest(name)
                try:
                    person = self._person(key, record)
                except PersonalDataError as error:
                    problems.append(str(error))
                    continue
                if key is None:
                    problems.append(f"{next(self._paths(name))}: damaged, and no copy is intact")
                    continue
                count += bool(person and person.fields)
                for path, wanted in self._differing(name, key, record):
                    remedy = _REPAIR if wanted else "`exchange compliance kyc repair` removes it"
                    finding = (
                        "missing, damaged or outdated" if wanted else "left over from an erasure"
                    )
                    problems.append(f"{path} of {key.account}: {finding}. {remedy}")
            return count, problems

    def repair(self) -> int:
        """Give every folder the newest copy of each file, and complete erasures. Return the number
        of files that have changed."""
        self._prepare()
        with self._locked():
            changed = 0
            for name in self._names():
                key, record = self._newest(name)
                if key is not None:
                    changed += self._spread(name, key, record)
            return changed

    def key_files(self) -> dict[str, bytes]:
        """The newest key or mark of each account, by its path below a folder."""
        with self._locked():
            keys = {name: self._newest_of(Key, name) for name in self._names()}
        return {f"{KEYS}/{name}.key": _encoded(key) for name, key in keys.items() if key}

    def without_keys(self) -> int:
        """The number of records whose key is in none of the folders."""
        with self._locked():
            pairs = map(self._newest, self._names())
            return sum(_generation(key, None) < _generation(None, record) for key, record in pairs)

    def take_keys(self, files: Mapping[str, bytes]) -> list[str]:
        """Add those of some `key_files` that outrank the present ones, and return their names. So
        an erased key never returns. Also raises OSError."""
        if files:
            make_folder(self.folders[0] / KEYS, 0o700)
        taken = []
        with self._locked():
            for file, content in files.items():
                saved = _decoded(content, Path(file), Key)
                key, record = self._newest(name := _name(saved.account))
                if key is None or key.rank < saved.rank:
                    self._spread(name, saved, record)
                    taken.append(file)
        return taken

    def disks(self) -> int:
        """The number of file systems that hold a copy."""
        return len({each.stat().st_dev for each in self._present()})

    def _person(self, key: Key | None, record: Record | None) -> Person | None:
        if record is not None and (key is None or key.generation < record.generation):
            raise PersonalDataError(
                f"the key of {record.account} is in none of the folders, and no backup has it: "
                "bring back a mirror, run `exchange recovery restore-keys FILE`, or use `exchange "
                "compliance kyc store --replace`"
            )
        if key is None:
            return None
        if not key.secret:
            return Person({}, key.erased_at, key.erased_by)
        if record is None or record.generation < key.generation:
            raise PersonalDataError(
                f"the record of {key.account} is in none of the folders: `exchange restore BACKUP "
                f"--process {RECORDS}` brings it back. Or use `exchange compliance kyc store "
                "--replace`"
            )
        return Person(_opened(key, record))

    def _newest(self, name: str) -> tuple[Key | None, Record | None]:
        return self._newest_of(Key, name), self._newest_of(Record, name)

    def _newest_of[File: (Key, Record)](self, kind: type[File], name: str) -> File | None:
        found: list[File] = []
        for folder in self.folders:
            with suppress(OSError):
                found.append(read_file(_path(folder, kind, name), kind))
        return max(found, key=lambda each: each.rank, default=None)

    def _paths(self, name: str) -> Iterator[Path]:
        paths = (_path(folder, kind, name) for folder in self.folders for kind in (Key, Record))
        return filter(Path.exists, paths)

    def _names(self) -> list[str]:
        patterns = f"{KEYS}/*.key", f"{RECORDS}/*.record"
        return sorted({p.stem for each in self.folders for at in patterns for p in each.glob(at)})

    def _differing(
        self, name: str, key: Key, record: Record | None
    ) -> Iterator[tuple[Path, bytes | None]]:
        """Each file that differs, with its right content; None if it must not exist."""
        is_erased = record is None or (not key.secret and record.generation <= key.generation)
        of_record = None if is_erased or record is None else _encoded(record)
        for folder in self._present():
            for kind, wanted in ((Key, _encoded(key)), (Record, of_record)):
                path = _path(folder, kind, name)
                if (path.read_bytes() if path.exists() else None) != wanted:
                    yield path, wanted

    def _spread(self, name: str, key: Key, record: Record | None) -> int:
        differing = list(self._differing(name, key, record))
        for path, wanted in differing:
            path.parent.mkdir(0o700, exist_ok=True)
            if wanted is None:
                path.unlink()
            elif path.parent.name == KEYS and path.exists():
                with path.open("r+b") as old:  # its blocks outlast its name
                    write_file(path, wanted, PRIVATE)
                    old.write(bytes(os.fstat(old.fileno()).st_size))
                    old.flush()
                    system.sync(old.fileno())
            else:
                write_file(path, wanted, PRIVATE)
        return len(differing)

    def _present(self) -> list[Path]:
        return [each for each in self.folders if (each / KEYS).is_dir()]

    def _absent(self) -> list[str]:
        """The empty mount point of a disk must not pass for that disk."""
        present = self._present()
        return [
            f"{each / KEYS} is missing. Mount its disk, or after its loss run `exchange "
            "compliance kyc repair`"
            for each in self.folders
            if each not in present
        ]

    def _prepare(self) -> None:
        try:
            for folder in (each / part for each in self.folders for part in (KEYS, RECORDS)):
                make_folder(folder, 0o700)
                folder.chmod(0o700)
        except OSError as error:
            raise _not_usable(error) from error

    @contextmanager
    def _locked(self) -> Iterator[None]:
        """Two operators may run a verb at once."""
        descriptors: list[int] = []
        try:
            for folder in sorted(self._present()):
                descriptors.append(os.open(folder / KEYS, os.O_RDONLY | os.O_DIRECTORY))
                fcntl.flock(descriptors[-1], fcntl.LOCK_EX)
            yield
        except OSError as error:
            raise _not_usable(error) from error
        finally:
            for each in descriptors:
                os.close(each)


def _not_usable(error: OSError) -> PersonalDataError:
    return PersonalDataError(
        f"{error.filename}: {error.strerror}. Check its disk and its permissions, then repeat the "
        "command, and run `exchange compliance kyc check`"
    )
