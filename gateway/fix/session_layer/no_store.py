"""The store of a session whose numbers restart with each Logon."""

from __future__ import annotations

from collections.abc import Iterator

from replicated_exchange.gateway.fix.session_layer.records import StoredMessage


class NoStore:
    """A MessageStore that keeps messages until they are written. A resend finds none, so the
    session answers with one gap fill."""

    def __init__(self) -> None:
        self.next_out = 1
        self.was_asked_again = False
        self.unwritten: list[bytes] = []

    @property
    def oldest_seq(self) -> int:
        return self.next_out

    def append_sent(
        self, seq: int, frame: bytes, *, event_seq: int, answered_seq: int, is_admin: bool
    ) -> None:
        self.unwritten.append(frame)
        self.next_out = seq + 1

    def read_sent(self, first_seq: int, last_seq: int) -> Iterator[StoredMessage]:
        """The ends of the range, as messages that are never resent."""
        self.was_asked_again = True
        return (StoredMessage(seq, True, b"") for seq in (first_seq, last_seq))

    def read_frames(self, first_seq: int, last_seq: int) -> bytes:
        first_unwritten = self.next_out - len(self.unwritten)
        assert first_seq >= first_unwritten, f"message {first_seq} was written already"
        return b"".join(
            self.unwritten[first_seq - first_unwritten : last_seq - first_unwritten + 1]
        )
