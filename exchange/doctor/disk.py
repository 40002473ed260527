"""The disk of the data folder: its kind, its encryption, its free space and the time of a flush."""

from __future__ import annotations

import contextlib
import math
import os
import re
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.retention.disk_space import Reserve
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.doctor.check import Check, Fault, of_faults, size_text, skipped
from replicated_exchange.exchange.doctor.machine import Machine
from replicated_exchange.exchange.folders.data_at_rest import (
    Storage,
    folders_of,
    locked_around,
    temporary_folders,
)
from replicated_exchange.exchange.folders.exchange_ids import has_own_archive
from replicated_exchange.exchange.supervision.lifecycle import supervisor_environment

FLUSHES: Final = 200
FLUSH_S_MAX: Final = 0.002
_PROBE_S_MAX: Final = 5.0
_BLOCK_BYTES: Final = 4096
_JOURNALS: Final = 4
_FREE_INODES_MIN: Final = 1_000
_IN_MEMORY: Final = ("tmpfs", "ramfs")
_REMOTE: Final = ("nfs", "nfs4", "cifs", "smb3", "9p", "fuse.sshfs")


def checks(machine: Machine) -> Iterator[Check]:
    """All checks of the group. A node's folder may be a disk of its own."""
    data = machine.config.data_dir
    wanted = [data, *(data / node.name / "wal" for node in machine.nodes)]
    yield of_faults("disk.writable", _unwritable(machine), f"{data} can be written")
    disks = {folder.stat().st_dev: folder for folder in map(_existing, reversed(wanted))}
    yield _file_systems(machine, list(disks.values()))
    yield _encryption(machine)
    yield _space(machine, disks)
    yield _flushes(machine, list(disks.values()))
    yield _archive(machine)


def _archive(machine: Machine) -> Check:
    """It only warns, because the archive of `exchange init` is enough for a first exchange."""
    name, config = "disk.archive", machine.config
    folder = config.archive.folder
    if folder is None or all(each.kind is not POST_TRADE for each in machine.processes):
        return skipped(name, "no process of this machine writes an archive into a folder")
    if not has_own_archive(config):
        disks = {_existing(each).stat().st_dev for each in (config.data_dir, machine.root)}
        if _existing(folder).stat().st_dev not in disks:
            return Check(name, True, f"the archive {folder} has a file system of its own")
        found = (
            f"the archive {folder} is on the file system of the data folder or of the system. If "
            "its disk is not mounted, stop the post-trade process, mount the disk, and move any "
            "files onto it"
        )
        return Check(name, True, found, warns=True)
    if config.sites.of_nodes:
        found = (
            f"each site has its own archive in {folder}, so a disaster destroys the days of the "
            "lost site. Set archive.s3, or an archive.folder that both sites reach"
        )
        return Check(name, True, found, warns=True)
    return Check(name, True, f"the archive {folder} is beside exchange.toml")


def _existing(path: Path) -> Path:
    """The folder itself, or the one in which a process would create it."""
    return next(each for each in (path, *path.parents) if os.path.exists(each))


def _locked(*folders: Path) -> list[Fault]:
    return [
        Fault(f"{each} is encrypted and locked", f"Run `fscrypt unlock {each}`.")
        for each in dict.fromkeys(filter(None, map(locked_around, folders)))
    ]


def _unwritable(machine: Machine) -> Iterator[Fault]:
    names = ("", "log", "run", *(each.name for each in machine.processes))
    for folder in dict.fromkeys(_existing(machine.config.data_dir / name) for name in names):
        try:
            tempfile.TemporaryFile(dir=folder).close()
        except OSError as error:
            yield from _locked(folder) or [
                Fault(
                    f"{folder} cannot be written ({error.strerror})",
                    "Run the exchange and this command as the owner of the data folder, on a disk "
                    "that is mounted for writing, or correct data_dir.",
                )
            ]


def _file_systems(machine: Machine, folders: list[Path]) -> Check:
    name, mounts = "disk.file_system", {}
    for line in (machine.text("proc/self/mounts") or "").splitlines():
        _, escaped, kind, flags, *_ = line.split(" ")
        path = re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), escaped)
        mounts[Path(path)] = kind, flags.split(",")
    faults, found = [], []
    local = "Put data_dir on a local SSD with ext4 or XFS."
    for folder in folders:
        real = folder.resolve()
        if point := next((each for each in (real, *real.parents) if each in mounts), None):
            kind, options = mounts[point]
            found.append(text := f"{folder} is on {kind}")
            if kind in _IN_MEMORY:
                faults.append(Fault(f"{text}, which a reboot empties", local))
            elif kind in _REMOTE:
                faults.append(Fault(f"{text}, so flushes and locks depend on a server", local))
            elif {"nobarrier", "barrier=0"} & {*options}:
                remedy = f"Mount {point} with barriers, or a power failure can lose orders."
                faults.append(Fault(f"{text} without write barriers", remedy))
    if not found:
        return skipped(name, "the kernel does not show the mount of the data folder")
    return of_faults(name, faults, "; ".join(found))


def _encryption(machine: Machine) -> Check:
    name, config = "disk.encryption", machine.config
    environment = supervisor_environment(config) or os.environ  # the processes may have another
    storage = Storage(config, machine.root, environment)
    mirrors = filter(os.path.exists, config.kyc.mirrors)  # only one machine has them
    folders = storage.survey(
        [*folders_of(config, machine.processes), *temporary_folders(environment), *mirrors]
    )
    if locked := _locked(*folders):
        return of_faults(name, locked, "")
    found = "; ".join(storage.describe(*each) for each in folders.items())
    if not (plain := [path for path, protection in folders.items() if not protection]):
        return Check(name, True, found)
    if config.require_encryption:
        return Check(name, False, found, f"{storage.remedy(plain)}.")
    task = "Encrypt these folders before they hold real data: see docs/operate/encryption.md"
    return Check(name, True, f"{found}. {task}", warns=True)


def _space(machine: Machine, disks: dict[int, Path]) -> Check:
    cluster = machine.config.cluster
    reserve = Reserve(cluster.disk_reserve_segments, cluster.segment_bytes).enough_bytes
    needs = dict.fromkeys(disks, max(reserve, cluster.segment_bytes))
    journals = dict.fromkeys(disks, 0)
    for node in machine.nodes:
        wal = machine.config.data_dir / node.name / "wal"
        journals[_existing(wal).stat().st_dev] += max(_size(wal), cluster.segment_bytes)
    faults, found = [], []
    for device, folder in disks.items():
        facts = os.statvfs(folder)
        free, need = (
            facts.f_bavail * facts.f_frsize,
            max(needs[device], _JOURNALS * journals[device]),
        )
        found.append(text := f"{folder} has {size_text(free)} free and needs {size_text(need)}")
        if free < need:
            remedy = (
                "Enlarge the disk, or move backups and other files away (docs/operate/capacity.md)."
            )
            faults.append(Fault(text, remedy))
        if facts.f_files and facts.f_favail < _FREE_INODES_MIN:
            text = f"{folder} has room for only {facts.f_favail} more files"
            faults.append(Fault(text, "Remove small files of other programs: see `df -i`."))
    return of_faults("disk.space", faults, "; ".join(found))


def _size(folder: Path) -> int:
    total = 0
    with contextlib.suppress(OSError):
        for path in folder.iterdir():
            with contextlib.suppress(OSError):  # a running node deletes old segments
                total += path.stat().st_size
    return total


def _flushes(machine: Machine, folders: list[Path]) -> Check:
    name = "disk.flush"
    if not machine.nodes:
        return skipped(name, "this machine has no node")
    faults, found = [], []
    for folder in folders:
        try:
            times_s = sorted(_flush_times(folder))
        except OSError as error:
            text = f"a probe file in {folder} cannot be written ({error.strerror})"
            remedy = "Make room on the disk, and check its permissions and `dmesg`."
            faults += _locked(folder) or [Fault(text, remedy)]
            continue
        median_s, slow_s = (times_s[math.ceil(len(times_s) * part) - 1] for part in (0.5, 0.99))
        text = f"{len(times_s)} flushes: p50 {1000 * median_s:.2f} ms, p99 {1000 * slow_s:.2f} ms"
        found.append(text := f"{text} in {folder}" if len(folders) > 1 else text)
        if slow_s > FLUSH_S_MAX:
            remedy = (
                "Each acknowledgement waits for a flush, which should take at most 2 ms. Give the "
                "node a local NVMe disk that no other program writes to."
            )
            faults.append(Fault(text, remedy))
    return of_faults(name, faults, "; ".join(found))


def _flush_times(folder: Path) -> Iterator[float]:
    """Overwrite the blocks of a file without a name, so that even a kill leaves nothing behind."""
    with tempfile.TemporaryFile(dir=folder) as probe:
        probe.write(bytes(FLUSHES * _BLOCK_BYTES))
        probe.flush()
        os.fsync(probe.fileno())
        block, deadline_s = os.urandom(_BLOCK_BYTES), time.monotonic() + _PROBE_S_MAX
        for place in range(FLUSHES):
            os.pwrite(probe.fileno(), block, place * _BLOCK_BYTES)
            started_s = time.monotonic()
            os.fdatasync(probe.fileno())
            yield time.monotonic() - started_s
            if time.monotonic() > deadline_s:
                return
