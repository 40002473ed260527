"""BinaryFILE, the framing of ITCH in files: MoldUDP64's blocks, then a length of 0. Pure."""

from __future__ import annotations

from replicated_exchange.protocols.moldudp64 import BlockError, frame, unframe

__all__ = ["END", "BinaryFileError", "BinaryFileReader", "frame", "unframe"]

BinaryFileError = BlockError
END = b"\x00\x00"
"""Follows the last message of a complete file."""


class BinaryFileReader:
    """Takes a file in pieces and returns whole messages.

    `at_end` becomes True at the zero length; bytes after it are an error. `pending` is the size of
    an incomplete message: more than 0 at the end means that the file is truncated.
    """

    def __init__(self) -> None:
        self._buffer = b""
        self.at_end = False

    @property
    def pending(self) -> int:
        return len(self._buffer)

    def receive_data(self, data: bytes) -> list[bytes]:
        """Messages completed by `data`. Raises BinaryFileError for bytes after the end."""
        buffer = self._buffer + data
        messages: list[bytes] = []
        offset, end = 0, len(buffer)
        while offset + 2 <= end and not self.at_end:
            length = buffer[offset] << 8 | buffer[offset + 1]
            if length == 0:
                self.at_end = True
                offset += 2
            elif offset + 2 + length > end:
                break
            else:
                messages.append(buffer[offset + 2 : offset + 2 + length])
                offset += 2 + length
        self._buffer = buffer[offset:]
        if self.at_end and self._buffer:
            raise BinaryFileError(f"{len(self._buffer)} bytes after the end of the file")
        return messages
