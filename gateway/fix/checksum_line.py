"""The line "FORMAT VERSION CRC32C" that starts the small files of a gateway."""

from __future__ import annotations

from crc32c import crc32c


def with_checksum(magic: bytes, content: bytes) -> bytes:
    return b"%s %d\n%s" % (magic, crc32c(content), content)


def checked(magic: bytes, data: bytes) -> bytes:
    """Return the content behind the line. Raises ValueError."""
    content = data.partition(b"\n")[2]
    if data != with_checksum(magic, content):
        raise ValueError("it is damaged, or a later release has written it")
    return content
