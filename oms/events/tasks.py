"""The event about an operator's command that does not end in its own log entry."""

from __future__ import annotations

from enum import IntEnum
from typing import NamedTuple


class TaskStage(IntEnum):
    """How far an operator's command has come."""

    CONTINUES = 1
    STARTS = 2
    ENDED = 3


class TaskProgressed(NamedTuple):
    """An operator's command takes more than one log entry, and is task `number` meanwhile. `stage`
    is 1 after the events of its own entry. It is 2 when a command that had to wait is carried out,
    and the events of the command follow. It is 3 when all its work is done."""

    kind: int
    owner: str
    number: int
    stage: int
