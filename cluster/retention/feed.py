"""What the archive needs of the market data publisher."""

from __future__ import annotations

from typing import Protocol

from replicated_exchange.cluster.storage.day_files import DayFiles


class Feed(Protocol):
    """A sink whose numbered messages go into the archive, too."""

    @property
    def next_message(self) -> int:
        """The number of the first message of the next batch."""

    @property
    def message_files(self) -> DayFiles:
        """Available once the sink has started."""
