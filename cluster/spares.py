"""A process and its spare share one name at the nodes. The one that holds it serves.

Both start by waiting, and claim the name when they are able to serve. The leader grants it to one
of them (cluster/client_port/claims.py). A process that has lost it starts again by waiting.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.codec import Claim
from replicated_exchange.cluster.server.readiness import IS_READY, RAN_ALONE, WAITS

_POLL_S: Final = 0.1
_AGAIN_S: Final = 1.0
_METRICS: Final = b"""\
# HELP exchange_spare_ready The process waits as a spare; 1: it is ready to take over
# TYPE exchange_spare_ready gauge
exchange_spare_ready %d
"""


class NameClaim:
    """One claim. `make_client` takes the keyword arguments of ClusterClient. `is_spare`: this is
    the second of the two processes, which leaves the name to the first when both start.

    After `granted`, the service gets `client` by ClusterClient.hand_to. That client is refused with
    Refusal.TAKEN_OVER when the name is lost.
    """

    def __init__(self, make_client: Callable[..., ClusterClient], *, is_spare: bool) -> None:
        claim = Claim.DEFERS if is_spare else Claim.IF_FREE
        self.client = make_client(on_batch=lambda batch: None, from_event_seq=0, claim=claim)
        self.problem = "it is starting"
        """Why the process does not claim the name yet. Its owner sets this."""
        self._is_spare = is_spare

    @property
    def follows_single(self) -> bool:
        """Whether the process before may have run without a spare."""
        return self.client.claim is Claim.AFTER_ANY

    async def granted(self) -> None:
        """Claim the name, and wait until the log has given it to this process. Raises
        ClientRefused."""
        self.problem, client = "", self.client
        starting = asyncio.ensure_future(client.start())
        try:
            while not (await asyncio.wait([starting], timeout=_POLL_S))[0]:
                if client.may_follow is False and self._is_spare:
                    await asyncio.tasks.sleep(_AGAIN_S)
                    client.claim_again(client.claim)
                elif client.may_follow is False and not self.follows_single:
                    client.claim_again(Claim.AFTER_ANY)
            starting.result()
        finally:
            starting.cancel()

    @property
    def is_ready(self) -> bool:
        return not self.problem and self.client.may_follow is True

    def sentence(self) -> str:
        """The answer of /readyz."""
        if self.is_ready:
            return IS_READY
        reason = self.problem or self.client.refusal or "it waits for the leader"
        if not self.problem and self.client.may_follow is False:
            reason = RAN_ALONE
        return f"{WAITS}cannot take over, because {reason}"

    def metrics(self) -> bytes:
        return _METRICS % self.is_ready
