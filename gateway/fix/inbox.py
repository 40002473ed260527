"""The messages that a connection has received and its endpoint has not taken yet."""

from __future__ import annotations

from collections import deque

from replicated_exchange.protocols.fix import FixMessage, Frames


class Inbox(deque[FixMessage | Frames]):
    """Messages in order of arrival. All came with the same read, at `received_ns`.

    A message stays in its bytes until Python asks for it, so the compiled core can take it first.
    """

    received_ns = 0

    def first(self) -> FixMessage:
        """The next message, which stays in the inbox."""
        part = self[0]
        return part.first() if isinstance(part, Frames) else part

    def remove_first(self) -> None:
        """Remove the next message."""
        part = self[0]
        if isinstance(part, Frames):
            part.start = part.end_of_first()
            if part.start < part.stop:
                return
        self.popleft()
