"""The fast path of a batch, as the parts of a node see it (docs/internals/compiled-core.md).

The compiled core is offered each message and each finished flush first. It takes those of the
normal case, and works on the fields of the same objects as the Python code. What it does not take
has had no effect.
"""

from __future__ import annotations

from typing import Any, Final, Protocol


class FastPath(Protocol):
    """native.core.FastPath. An exception in it stops the node, through `Consensus.fail`."""

    @property
    def entries(self) -> int:
        """The log entries that it has applied."""

    def open(self) -> None:
        """Take messages from now on. `Consensus._review_fast_path` has the conditions."""

    def close(self) -> None:
        """Take nothing until the next `open`."""

    def peer_data(self, link: Any, data: bytes, /) -> bytes:
        """Take whole frames from the start of a read, and return the rest."""

    def peer_frame(self, peer_id: int, epoch: int, body: bytes, /) -> bool:
        """Take one frame, or return False."""

    def client_data(self, connection: Any, data: bytes, /) -> bytes:
        """The same two for the client port."""

    def client_frame(self, connection: Any, body: bytes, /) -> bool: ...

    def flushed(self, job: Any, /) -> bool:
        """Take a flush that has succeeded, or return False."""


class _NoFastPath:
    """That of a node without the compiled core."""

    entries = 0

    def open(self) -> None:
        pass

    close = open

    def peer_data(self, link: Any, data: bytes, /) -> bytes:
        return data

    client_data = peer_data

    def flushed(self, *offered: Any) -> bool:
        return False

    peer_frame = client_frame = flushed


NO_FAST_PATH: Final[FastPath] = _NoFastPath()
