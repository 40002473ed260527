"""CRC-32C for the modules that every command imports. Most commands never compute one, and the
library takes 20 ms to load."""

from __future__ import annotations


def crc32c(data: bytes) -> int:
    import crc32c as library  # noqa: PLC0415

    return int(library.crc32c(data))
