"""How far a gateway reads from a session whose commands wait in the state machine.

Such commands are in the log already, and delay no other session. The state machine lets a cancel
pass them (oms/handlers/early_cancels.py), but only if the gateway reads that far. The gateway
itself changes no order of requests, so one number still says which of them a client must resend.
"""

from __future__ import annotations

from typing import Final

SESSION_MAX = 10_000
"""Further requests of one session, from the start of its wait to the end."""
GATEWAY_MAX = 50_000
"""The same for all sessions together. It keeps the nodes far below their own WAITING_MAX."""
_STEP: Final = 500


class ReadAhead:
    """Gives the sessions of one gateway room beyond their usual limit, in steps."""

    def __init__(self) -> None:
        self._granted: dict[object, int] = {}
        self._total = 0

    def granted(self, session: object) -> int:
        """The further room of a session."""
        return self._granted.get(session, 0)

    def extend(self, session: object) -> int:
        """Add to the room of a session, and return the addition. It is 0 at either bound."""
        more = min(_STEP, SESSION_MAX - self.granted(session), GATEWAY_MAX - self._total)
        self._granted[session] = self.granted(session) + more
        self._total += more
        return more

    def end(self, session: object) -> None:
        """No command of the session waits any more."""
        self._total -= self._granted.pop(session, 0)
