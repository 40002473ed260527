"""The interface between a FIX acceptor that stores nothing and the application behind it.

gateway/fix/market_data has the acceptor, and marketdata/fix the application. These packages do not
import each other; exchange/wiring/services.py joins them. All calls run on one event loop.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Protocol

from replicated_exchange.protocols.fix import FixMessage
from replicated_exchange.protocols.fix_validation import FixDictionary


class Peer(Protocol):
    """A client from its Logon to the end of its session."""

    dictionary: FixDictionary
    has_extension_packs: bool
    """Whether its FIX.5.0SP2 includes them."""
    has_room: bool
    """False while the client is behind with reading. `Conversation.on_room` follows."""

    @property
    def send(self) -> Callable[[str, str, str], object]:
        """Numbers a message and keeps it for `flush`. It takes MsgType, body and SendingTime."""

    def flush(self) -> None:
        """Write the kept messages."""

    def reject(self, message: FixMessage, seq: int, reason: int, text: str) -> None:
        """Send a BusinessMessageReject(j) for a message with this MsgSeqNum."""

    def log_out(self, text: str) -> None:
        """End the session. `Conversation.close` is called before this returns."""


class Conversation(Protocol):
    """The application's state of one peer."""

    @property
    def subscriptions(self) -> int:
        """The number of its subscriptions, one for each request and instrument."""

    def receive(self, message: FixMessage, seq: int) -> None:
        """Take an application message that the peer's dictionary accepts."""

    def on_room(self) -> None:
        """The peer has room again."""

    def on_loss(self) -> None:
        """The peer has asked for messages again, and has got a gap fill."""

    def on_other_form(self) -> None:
        """The peer has rejected the full refreshes so far, and `has_extension_packs` has
        changed."""

    def close(self) -> None:
        """The session has ended."""


class Application(Protocol):
    """Serves all peers between `start` and `close`."""

    @property
    def is_open(self) -> bool:
        """Whether peers can log on."""

    @property
    def problem(self) -> str:
        """The reason why the process is not ready; "" if it is."""

    def gauges(self) -> Mapping[str, tuple[str, int]]:
        """The name of a metric -> its help text and its value."""

    async def start(self) -> None:
        """Open the sockets. Raises OSError."""

    def open(self, peer: Peer) -> Conversation:
        """Start serving a peer. Call it only while `is_open`."""

    async def close(self) -> None:
        """Stop. Idempotent."""
