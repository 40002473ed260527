"""Whether the folders with data lie on encrypted storage, and the refusal of those that do not.

The platform encrypts the files. This module only asks the kernel, with no privilege and without
/dev, so it also works in a container or a sandbox of systemd. In doubt a folder counts as plain.
"""

from __future__ import annotations

import errno
import os
import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.exchange.config.errors import ConfigError, several
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import POST_TRADE, Process

_FS_IOC_GET_ENCRYPTION_POLICY_EX: Final = 0xC0096616
_POLICY_BYTES: Final = 64
_CIPHERS: Final = ("CRYPT-LUKS", "CRYPT-PLAIN-", "CRYPT-TCRYPT-", "CRYPT-BITLK-")
"""The UUIDs that cryptsetup gives. CRYPT-INTEGRITY and CRYPT-VERITY devices encrypt nothing."""


class _Mount(NamedTuple):
    device: str
    """MAJOR:MINOR. All bind mounts and subvolumes of one file system have the same."""
    point: Path
    kind: str
    source: str


def temporary_folders(environment: Mapping[str, str] = os.environ) -> list[Path]:
    """Where Python puts scratch files, and where SQLite puts a sort that outgrows its cache. Both
    pass over a locked folder, but it counts here, because the remedy is to unlock it."""

    def is_meant(folder: str) -> bool:
        return os.access(folder, os.W_OK | os.X_OK) or bool(locked_around(Path(folder)))

    get = environment.get
    of_python = get("TMPDIR"), get("TEMP"), get("TMP"), "/tmp", "/var/tmp", "/usr/tmp", "."
    of_sqlite = get("SQLITE_TMPDIR"), get("TMPDIR"), "/var/tmp", "/usr/tmp", "/tmp", "."
    found = (next(filter(is_meant, filter(None, each)), "") for each in (of_python, of_sqlite))
    return [Path(each).absolute() for each in dict.fromkeys(found) if each]


def folders_of(config: Config, processes: Iterable[Process]) -> list[Path]:
    """The folders into which these processes write plaintext, apart from temporary files."""
    archive = None if config.archive.key else config.archive.folder
    archives = [archive for each in processes if archive and each.kind is POST_TRADE]
    return [config.data_dir, *archives]


def locked_around(path: Path) -> Path | None:
    """The folder of fscrypt that must be unlocked before this path can be used, if there is one."""
    if sys.platform == "linux" and _has_fscrypt(folder := _existing(path)):
        try:
            os.close(os.open(folder, os.O_TMPFILE | os.O_WRONLY, 0o600))
        except OSError as error:
            if error.errno == errno.ENOKEY:
                return next(filter(_has_fscrypt, reversed(folder.parents)), folder)
    return None


def check_unlocked(folders: Iterable[Path]) -> None:
    """Raise ConfigError for a locked folder, whose files would otherwise seem to be missing."""
    for locked in filter(None, map(locked_around, folders)):
        problem = f"the folder is encrypted and locked: run `fscrypt unlock {locked}`"
        raise ConfigError(str(locked), problem)


class PlainTemporaryFolder(ConfigError):
    """The folders without encryption include a temporary one, which the environment names."""


def check_encrypted(
    config: Config, folders: Iterable[Path], environment: Mapping[str, str] = os.environ
) -> None:
    """Raise ConfigError if the file requires encryption, and one of these folders lacks it or is
    locked. `environment` is that of the process that would write there."""
    if config.require_encryption:
        storage = Storage(config, environment=environment)
        check_unlocked(surveyed := storage.survey(folders))
        if plain := [path for path, how in surveyed.items() if not how]:
            found = several([storage.describe(path, "") for path in plain], "; ")
            refusal = PlainTemporaryFolder if any(map(storage.is_temporary, plain)) else ConfigError
            raise refusal("require_encryption", f"{found}. {storage.remedy(plain)}")


def check_start(config: Config, processes: Iterable[Process]) -> None:
    """The same for all folders of these processes. A locked data folder is always refused."""
    check_unlocked([config.data_dir])
    if config.require_encryption:
        check_encrypted(config, [*folders_of(config, processes), *temporary_folders()])


class Storage:
    """The file systems that this process sees. `root` is the folder that holds proc and sys."""

    def __init__(
        self, config: Config, root: Path = Path("/"), environment: Mapping[str, str] = os.environ
    ) -> None:
        self._data, self._declared = config.data_dir, config.encrypted_volumes
        self._archive = config.archive.folder
        of_sqlite = Path(environment.get("SQLITE_TMPDIR") or os.devnull).absolute()
        self._temporary = {
            folder: "SQLITE_TMPDIR" if folder == of_sqlite else "TMPDIR"
            for folder in temporary_folders(environment)
        }
        self._sys = root / "sys"
        self._mounts: dict[str, _Mount] = {}
        for line in filter(None, _text(root / "proc/self/mountinfo").split("\n")):
            head, _, tail = line.partition(" - ")
            number, _, device, _, point, *_ = map(_unescaped, head.split(" "))
            kind, source, *_ = map(_unescaped, tail.split(" "))
            self._mounts[number] = _Mount(device, Path(point), kind, source)

    def survey(self, folders: Iterable[Path]) -> dict[Path, str]:
        """The protection of each folder, and of each link or mount that leads out of one."""
        waiting, found = [*folders], {}
        shared = {*self._temporary} - {self._data}  # their links belong to other programs
        while waiting:
            if (path := waiting.pop(0)) not in found:
                found[path] = self.protection(path)
                if path not in shared:
                    waiting += self._exits(_real(path))
        return found

    def protection(self, path: Path) -> str:
        """What protects a file or folder, or will once it exists; "" if nothing is known to."""
        if (mount := self._mount_of(path)) is None:
            return ""
        if _has_fscrypt(_existing(path)):
            return "fscrypt"
        if _are_encrypted(self._devices(mount)):
            return "dm-crypt"
        if mount.kind in ("tmpfs", "ramfs"):
            return "a file system in memory"
        if any(own and own.device == mount.device for own in map(self._volume, self._declared)):
            return "a volume that is declared encrypted"
        return ""

    def describe(self, path: Path, protection: str) -> str:
        """One entry of `survey` as a clause."""
        if protection:
            return f"{path} is on {protection}"
        mount = self._mount_of(path)
        where = f" ({mount.kind} mounted at {mount.point})" if mount else ""
        return f"{path} is on storage without known encryption{where}"

    def is_temporary(self, folder: Path) -> bool:
        return folder in self._temporary

    def remedy(self, plain: list[Path]) -> str:
        """The sentences for these folders without protection."""
        sentences = [
            f"encrypted_volumes has {each}, but no volume is mounted there"
            for each in self._declared
            if not self._volume(each)
        ]
        sentences.append("Data must lie on dm-crypt or fscrypt: see docs/operate/encryption.md")
        if self._archive in plain:
            sentences.append(
                "Move the archive to such a folder beside the data folder and set archive.folder, "
                "or encrypt its files with archive.key"
            )
        for name in sorted({self._temporary[each] for each in plain if each in self._temporary}):
            sentences.append(f"For temporary files, set {name} to an encrypted folder that exists")
        sentences.append(
            "If the platform encrypts a volume, add its mount point to encrypted_volumes"
        )
        return ". ".join(sentences)

    def _exits(self, folder: Path) -> list[Path]:
        points = (each.point for each in self._mounts.values())
        inside = [point for point in points if folder in point.parents]
        return sorted({*inside, *(to for to in _links(folder) if not to.is_relative_to(folder))})

    def _mount_of(self, path: Path) -> _Mount | None:
        """The kernel names it, because a later mount can hide one with a longer path."""
        with suppress(OSError, AttributeError), _opened(_existing(path), os.O_PATH) as descriptor:
            if found := re.search(
                r"mnt_id:\s*(\d+)", _text(Path(f"/proc/self/fdinfo/{descriptor}"))
            ):
                return self._mounts.get(found[1])
        return None

    def _volume(self, point: Path) -> _Mount | None:
        """An empty mount point lies on another disk, of which the operator has said nothing."""
        mount = self._mount_of(point)
        return mount if mount and mount.point == _real(point) else None

    def _devices(self, mount: _Mount) -> list[Path]:
        """Btrfs has no device number, and its mount names only one of its disks."""
        if mount.kind != "btrfs":
            return [self._sys / "dev/block" / mount.device]
        for file_system in self._sys.glob("fs/btrfs/*/devices"):
            disks = [*file_system.iterdir()]
            for disk in disks:
                if mount.source in (f"/dev/{disk.name}", f"/dev/mapper/{_text(disk / 'dm/name')}"):
                    return disks
        return []


def _are_encrypted(devices: list[Path]) -> bool:
    """Whether each way from these block devices down to a disk passes dm-crypt."""
    for device in map(_real, devices):
        below = [device.parent] if _text(device / "partition") else [*device.glob("slaves/*")]
        if not (_text(device / "dm/uuid").startswith(_CIPHERS) or _are_encrypted(below)):
            return False
    return bool(devices)


def _has_fscrypt(path: Path) -> bool:
    import fcntl  # noqa: PLC0415  `exchange backtest` loads this file on Windows too

    request = _POLICY_BYTES.to_bytes(8, sys.byteorder) + bytes(_POLICY_BYTES)
    with suppress(OSError), _opened(path, os.O_RDONLY | os.O_NONBLOCK) as descriptor:
        fcntl.ioctl(descriptor, _FS_IOC_GET_ENCRYPTION_POLICY_EX, request)
        return True
    return False


def _links(folder: Path) -> Iterator[Path]:
    """The targets of the links below a folder. A device, such as /dev/null, stores nothing."""
    with suppress(OSError), os.scandir(folder) as entries:
        for entry in entries:
            if entry.is_dir(follow_symlinks=False):
                yield from _links(Path(entry))
            elif entry.is_symlink() and not os.readlink(entry).startswith("/dev/"):
                yield _real(Path(entry))


@contextmanager
def _opened(path: Path, flags: int) -> Iterator[int]:
    descriptor = os.open(path, flags)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _real(path: Path) -> Path:
    return Path(os.path.realpath(path))  # unlike Path.resolve, it accepts a loop of links


def _existing(path: Path) -> Path:
    """The path itself, or the folder in which it would be created."""
    real = _real(path)
    return next(each for each in (real, *real.parents) if os.path.exists(each))


def _text(path: Path) -> str:
    try:
        return os.fsdecode(path.read_bytes()).strip()
    except OSError:
        return ""


def _unescaped(field: str) -> str:
    return re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), field)
