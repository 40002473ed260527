"""The files of a gateway's message log. Nothing in the exchange depends on their content.

    messages/CLIENT1.log/NUMBER-TIME-POSITION   the connections on which a session has logged on
    messages/refused/NUMBER-TIME-POSITION       all other connections

    file    HEADER, blocks
    block   u32 length, u32 CRC-32, entries, as a Zstandard frame if Python has that module
    entry   u8 Kind, u64 time in ns, u32 length, bytes

Numbers are little-endian. TIME is the second at which the file was started, and POSITION counts the
bytes of all earlier files, as far as known before their compression. A process never continues the
file of an earlier one, so only the last block of a file can be torn.
"""

from __future__ import annotations

import os
import re
import struct
import zlib
from collections.abc import Iterator
from enum import IntEnum
from functools import cache
from pathlib import Path
from typing import Final, Literal, NamedTuple
from urllib.parse import quote

from replicated_exchange.protocols.fix import NS_PER_SECOND

try:
    from compression import zstd
except ImportError:  # a Python that was built without libzstd
    _HAS_ZSTD = False
else:
    _HAS_ZSTD = True

FOLDER: Final = "messages"
HEADER: Final = b"FIX message log 1\n"
ENTRY: Final = struct.Struct("<BQI")
"""native/src/fix/fix_twins.c writes it, too."""
_BLOCK: Final = struct.Struct("<II")
_ZSTD_MAGIC: Final = b"\x28\xb5\x2f\xfd"
_FILE_NAME: Final = re.compile("([0-9]+)-([0-9]+)-([0-9]+)")
_FRAME: Final = re.compile(
    rb".+?(?:\x0110=[0-9]{3}\x01|(?=8=FIX[^\x01]{0,10}\x019=[0-9])|\Z)", re.DOTALL
)


class Kind(IntEnum):
    IN = 0
    """Received messages, or bytes that are none."""
    OUT = 1
    NOTE = 2
    SENDER = 3
    """The SenderCompID(49) that the refused connection of the following entries has named."""


class LoggedMessage(NamedTuple):
    """A message as it crossed the wire, which may be garbled, or a note about the connection.

    Each byte of a password is `*`, and CheckSum(10) has changed by the same amount.
    """

    time_ns: int
    direction: Literal["in", "out", "note"]
    frame: bytes
    note: str


class LogFile(NamedTuple):
    number: int
    started_s: int
    position: int
    path: Path


def session_folder(data_dir: Path, comp_id: str) -> Path:
    """The folder of a session's messages in the folder of its gateway."""
    return data_dir / FOLDER / f"{quote(comp_id, safe='')}.log"


def refused_folder(data_dir: Path) -> Path:
    return data_dir / FOLDER / "refused"


def files_in(folder: Path) -> list[LogFile]:
    """Oldest first. Raises OSError."""
    try:
        names = filter(None, map(_FILE_NAME.fullmatch, os.listdir(folder)))
    except FileNotFoundError, NotADirectoryError:
        return []
    return sorted(
        LogFile(int(name[1]), int(name[2]), int(name[3]), folder / name[0]) for name in names
    )


def frames_in(data: bytes) -> list[bytes]:
    """Cut behind each trailer and before each message. BodyLength(9) may be wrong."""
    return _FRAME.findall(data)


def entry(kind: Kind, time_ns: int, data: bytes) -> bytes:
    return ENTRY.pack(kind, time_ns, len(data)) + data


@cache
def _compressor() -> zstd.ZstdCompressor:
    """A new one for each block would cost fresh pages of memory. FIX repeats itself within a few
    messages, so a small table of matches finds as much as a large one, in less time."""
    option = zstd.CompressionParameter
    return zstd.ZstdCompressor(options={option.compression_level: 1, option.hash_log: 11})


def block(entries: bytes) -> bytes:
    """The stores have each report already, and without compression the log would double the
    gateway's writes."""
    packed = (
        _compressor().compress(entries, zstd.ZstdCompressor.FLUSH_FRAME) if _HAS_ZSTD else entries
    )
    return _BLOCK.pack(len(packed), zlib.crc32(packed)) + packed


class FolderReader:
    """Reads one folder while a gateway writes it."""

    def __init__(self, folder: Path, sender: str | None = None) -> None:
        """With `sender`, it skips the refused connections that have named another CompID."""
        self._folder = folder
        self._sender = None if sender is None else sender.encode()
        self._file: LogFile | None = None
        self._offset: int | None = 0
        """Of the next block in `_file`; None: its rest cannot be read."""
        self._time_ns = 0

    def poll(self) -> list[LoggedMessage]:
        """The entries since the last call. Raises OSError."""
        found: list[LoggedMessage] = []
        for file in files_in(self._folder):
            if self._file is not None and file < self._file:
                continue
            if file != self._file:
                self._time_ns = max(self._time_ns, file.started_s * NS_PER_SECOND)
                if self._file is not None and file.number > self._file.number + 1:
                    found.append(self._note("messages were removed before they could be shown"))
                self._file, self._offset = file, 0
            found += self._read(file.path)
        return found

    def _read(self, path: Path) -> Iterator[LoggedMessage]:
        if self._offset is None:
            return
        try:
            with path.open("rb") as file:
                file.seek(self._offset)
                data = file.read()
        except FileNotFoundError:  # the gateway has just removed it
            return
        at = 0
        if self._offset == 0:
            if len(data) < len(HEADER):
                return
            if not data.startswith(HEADER):
                self._offset = None
                yield self._note(f"{path} is damaged, or a later release has written it")
                return
            at = len(HEADER)
        while at + _BLOCK.size <= len(data):
            length, checksum = _BLOCK.unpack_from(data, at)
            packed = data[at + _BLOCK.size : at + _BLOCK.size + length]
            if len(packed) < length:
                break  # it is being written, or the gateway was killed meanwhile
            if not packed or zlib.crc32(packed) != checksum:
                self._offset = None
                yield self._note(f"{path} is damaged, and its further messages cannot be shown")
                return
            is_compressed = packed.startswith(_ZSTD_MAGIC)
            if is_compressed and not _HAS_ZSTD:
                self._offset = None
                yield self._note(f"{path} needs a Python with the module compression.zstd")
                return
            yield from self._messages(zstd.decompress(packed) if is_compressed else packed)
            at += _BLOCK.size + length
        self._offset += at

    def _messages(self, entries: bytes) -> Iterator[LoggedMessage]:
        at, is_wanted = 0, True
        while at < len(entries):
            kind, time_ns, length = ENTRY.unpack_from(entries, at)
            at += ENTRY.size + length
            data, self._time_ns = entries[at - length : at], time_ns
            if kind == Kind.SENDER:
                is_wanted = self._sender in (None, data)
            elif is_wanted and kind == Kind.NOTE:
                yield self._note(data.decode(errors="replace"))
            elif is_wanted:
                for frame in frames_in(data):
                    yield LoggedMessage(time_ns, "in" if kind == Kind.IN else "out", frame, "")

    def _note(self, text: str) -> LoggedMessage:
        return LoggedMessage(self._time_ns, "note", b"", text)
