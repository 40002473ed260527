"""The two forms of a backup: a folder, and one encrypted file with a tar archive of that folder."""

from __future__ import annotations

import hashlib
import shutil
import tarfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import BinaryIO, Final, Protocol

from replicated_exchange.cluster.machine import disk_steps, system
from replicated_exchange.cluster.storage.copying import Copied, copy_file, describe_file
from replicated_exchange.cluster.storage.disk import (
    DiskFile,
    RealDisk,
    write_in_steps,
)
from replicated_exchange.cluster.tools.rescue import appearing_whole, partial_of
from replicated_exchange.exchange.backups.encryption import (
    Keys,
    decrypting,
    encrypting,
    is_encrypted,
)
from replicated_exchange.exchange.backups.manifest import BackupError
from replicated_exchange.exchange.backups.scratch import scratch_folder

_PIECE_BYTES: Final = 1 << 20
_DISK: Final = RealDisk()


class Container(Protocol):
    """A backup that is being written. The methods raise OSError."""

    scratch: Path
    """A private folder for files that must be complete before they are added."""

    def copy(self, source: Path, name: str, size: int | None = None) -> Copied:
        """Add the first `size` bytes of a file; None: its current size."""

    def move(self, source: Path, name: str) -> Copied:
        """Add a file of `scratch`, and remove it there."""


@contextmanager
def new_folder(target: Path) -> Iterator[Container]:
    """A backup that appears as the folder `target` when all of it is on the disk."""
    partial_of(target).mkdir(mode=0o700)
    with appearing_whole(target) as root:
        with scratch_folder(root) as scratch:
            yield _Folder(root, scratch)
        for folder in (root, *(path for path in root.rglob("*") if path.is_dir())):
            _DISK.sync_directory(folder)


@contextmanager
def new_archive(target: Path, keys: Keys, data: Path) -> Iterator[Container]:
    """The same for an encrypted file. Its disk gets no plaintext: `scratch` lies in `data`."""
    partial = partial_of(target)
    partial.touch(0o600, exist_ok=False)
    try:
        with closing(_DISK.open(partial)) as file, scratch_folder(data) as scratch:
            output = _Appender(file)
            with (
                encrypting(output.write, keys) as plain,
                tarfile.open(fileobj=plain, mode="w|") as archive,
            ):
                yield _Archive(archive, scratch)
            file.sync_data()
        _DISK.rename(partial, target)
    finally:
        partial.unlink(missing_ok=True)
    _DISK.sync_directory(target.parent)


@contextmanager
def as_folder(backup: Path, keys: Keys | None, parent: Path | None) -> Iterator[Path]:
    """Yield a folder as it is, and an encrypted backup as a scratch folder in `parent`. Raises
    BackupError."""
    if backup.is_dir():
        yield backup
        return
    with ExitStack() as stack:
        try:
            if not is_encrypted(backup):
                raise BackupError(
                    f"{backup}: neither a folder nor an encrypted backup, or its start is damaged"
                )
            if keys is None:
                raise BackupError(f"{backup}: is encrypted. Name its secret key with --key FILE")
            if parent is not None:
                _DISK.make_directory(parent)
            folder = stack.enter_context(scratch_folder(parent))
            free, needed = _DISK.free_bytes(folder), backup.stat().st_size
            if free < needed:
                remedy = "Free some" if parent else "Set TMPDIR to another folder"
                raise BackupError(
                    f"not enough space to decrypt {backup}: {folder.parent} has {free:,} bytes "
                    f"free, {needed:,} are needed. {remedy}"
                )
            with decrypting(backup, keys) as plain:
                _unpack(plain, folder)
        except tarfile.TarError as error:
            raise BackupError(f"{backup}: does not contain a backup: {error}") from error
        except OSError as error:
            raise BackupError(f"{backup}: cannot be decrypted: {error}") from error
        try:
            yield folder
        except BackupError as error:
            raise BackupError(str(error).replace(str(folder), str(backup))) from error


def _unpack(plain: BinaryIO, folder: Path) -> None:
    """Anybody with the public key can write an archive, so only plain files inside are taken."""
    with tarfile.open(fileobj=plain, mode="r|") as archive:
        for member in archive:
            name = Path(member.name)
            if member.isdir():
                continue
            if not member.isreg() or member.issparse() or name.is_absolute() or ".." in name.parts:
                raise tarfile.TarError(f"{member.name!r} is not a plain file inside the archive")
            content = archive.extractfile(member)
            assert content is not None, "it is a plain file"
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            with disk_steps.open_file(folder / name, "x") as file:
                shutil.copyfileobj(content, file, _PIECE_BYTES)


class Subfolder:
    """A folder in a backup that is being written."""

    def __init__(self, whole: Container, name: str) -> None:
        self._whole, self._name = whole, name
        self.scratch = whole.scratch

    def copy(self, source: Path, name: str, size: int | None = None) -> Copied:
        return self._whole.copy(source, f"{self._name}/{name}", size)

    def move(self, source: Path, name: str) -> Copied:
        return self._whole.move(source, f"{self._name}/{name}")


class _Folder:
    def __init__(self, root: Path, scratch: Path) -> None:
        self._root = root
        self.scratch = scratch

    def copy(self, source: Path, name: str, size: int | None = None) -> Copied:
        return copy_file(_DISK, source, self._place(name), size=size)

    def move(self, source: Path, name: str) -> Copied:
        with closing(_DISK.open(source)) as file:
            file.sync_data()
        source.chmod(0o600)
        return describe_file(source.rename(self._place(name)))

    def _place(self, name: str) -> Path:
        (self._root / name).parent.mkdir(parents=True, exist_ok=True)
        return self._root / name


class _Archive:
    def __init__(self, archive: tarfile.TarFile, scratch: Path) -> None:
        self._archive = archive
        self.scratch = scratch

    def copy(self, source: Path, name: str, size: int | None = None) -> Copied:
        with source.open("rb") as file:
            member = tarfile.TarInfo(name)
            member.size = file.seek(0, 2) if size is None else size
            member.mode, member.mtime = 0o600, int(system.time())
            file.seek(0)
            reader = _DigestingReader(file)
            self._archive.addfile(member, reader)
        return Copied(member.size, reader.digest.hexdigest())

    def move(self, source: Path, name: str) -> Copied:
        copied = self.copy(source, name)
        disk_steps.remove(source)
        return copied


class _DigestingReader:
    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self.digest = hashlib.sha256()

    def read(self, size: int = -1) -> bytes:
        data = self._file.read(size)
        self.digest.update(data)
        return data


class _Appender:
    """Hands its data to the disk piece by piece, as copy_file does."""

    def __init__(self, file: DiskFile) -> None:
        self._file = file
        self._size = 0

    def write(self, data: bytes) -> None:
        write_in_steps(self._file, self._size, data)
        self._size += len(data)
