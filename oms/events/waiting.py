"""The events with which a gateway learns that a session's commands wait in the state machine."""

from __future__ import annotations

from typing import NamedTuple


class SessionWaits(NamedTuple):
    """A command of the session is in the log, but waits for a busy instrument or for its turn, or
    has not finished. It is not answered before SessionContinues. The event is repeated in each log
    entry that adds such a command."""

    kind: int
    owner: str


class SessionContinues(NamedTuple):
    """All waiting commands of the session have been carried out."""

    kind: int
    owner: str


class LogonPassed(NamedTuple):
    """The session's latest OpenSession has been answered, although earlier commands still wait."""

    kind: int
    owner: str
