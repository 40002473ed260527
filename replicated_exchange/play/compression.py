"""The content of a stored file in pieces. The first bytes decide its compression."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import re
import zlib
from collections.abc import Iterator
from typing import Final

import zstandard

PIECE_BYTES: Final = 1 << 15
"""Read at a time. A piece takes about two milliseconds, during which the player sends nothing."""
_HEAD_BYTES: Final = 512
_ZSTD_BYTES: Final = 512
"""Unpacked at a time. They give at most 16 MB."""
_GZIP, _XZ, _BZIP2 = rb"\x1f\x8b", rb"\xfd7zXZ\x00", rb"BZh[1-9]"
_ZSTD: Final = rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18"
COMPRESSED: Final = b"|".join((_GZIP, _XZ, _BZIP2, _ZSTD))
SUFFIXES: Final = (".gz", ".xz", ".zst", ".bz2")


class Damaged(Exception):
    """The text says how the compressed data is damaged."""


def content_of(stored: io.BufferedReader) -> Iterator[bytes]:
    """Yield pieces, of which the first is long enough to show the format; it is empty for an empty
    file. Raises Damaged and OSError."""
    pieces, head = _pieces(stored), b""
    try:
        while len(head) < _HEAD_BYTES and (data := next(pieces, b"")):
            head += data
        yield head
        yield from pieces
    except EOFError as error:
        raise Damaged("the compressed data is truncated") from error
    except (OSError, zlib.error, lzma.LZMAError, zstandard.ZstdError) as error:
        if isinstance(error, OSError) and error.errno:  # gzip and bz2 raise it without a number
            raise
        raise Damaged(f"the compressed data is damaged ({error})") from error


def _pieces(stored: io.BufferedReader) -> Iterator[bytes]:
    magic = stored.peek(6)
    if re.match(_ZSTD, magic):
        return _zstd_pieces(stored)
    content: io.BufferedIOBase = stored
    if re.match(_GZIP, magic):
        content = gzip.GzipFile(fileobj=stored)
    elif re.match(_XZ, magic):
        content = lzma.LZMAFile(stored)  # noqa: SIM115  it holds no descriptor of its own
    elif re.match(_BZIP2, magic):
        content = bz2.BZ2File(stored)
    return iter(lambda: content.read1(PIECE_BYTES), b"")


def _zstd_pieces(stored: io.BufferedReader) -> Iterator[bytes]:
    """The library's readers take a truncated file for a whole one."""
    library = zstandard.ZstdDecompressor()
    frame, rest = library.decompressobj(), b""
    while data := rest or stored.read(_ZSTD_BYTES):
        if frame.eof:
            frame = library.decompressobj()
        content = frame.decompress(data)
        rest = frame.unused_data
        for at in range(0, len(content), PIECE_BYTES):
            yield content[at : at + PIECE_BYTES]
    if not frame.eof:
        raise EOFError
