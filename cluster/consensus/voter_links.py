"""The part of a node's connections that leads to voters."""

from __future__ import annotations

from replicated_exchange import native
from replicated_exchange.cluster.runtime import Message, Network


class VoterLinks:
    """A view of `links` for elections, clocks and hand-overs, in which observers do not exist."""

    __slots__ = native.slots_of("VoterLinks")

    def __init__(self, links: Network) -> None:
        self.ids: set[int] = set()
        """The connected voters. Consensus maintains them."""
        self.era: int | None = None
        self._links = links
        self.send, self.epoch, self.backlog = links.send, links.epoch, links.backlog

    def stamp(self, era: int) -> None:
        """Add the epoch of the membership to every further message."""
        last: list[Message] = [{}, {}]  # an entry goes to every follower, and is packed once

        def send(peer_id: int, message: Message) -> None:
            if message is not last[0]:
                last[:] = message, message | {"era": era}
            self._links.send(peer_id, last[1])

        self.send, self.era = send, era

    @property
    def connected(self) -> list[int]:
        return sorted(self.ids)
