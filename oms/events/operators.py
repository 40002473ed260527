"""Events about the commands of operators, their approval, roles and the nodes."""

from __future__ import annotations

from typing import (
    Any,
    NamedTuple,
)


class OperatorActed(NamedTuple):
    """An operator submitted a command, whose events follow. In `command`, each table, such as the
    sessions of a role, is replaced by its length. `certificate` is the name in the sender's
    certificate, such as that of the operations page; it is missing without TLS. For the action of a
    firm's risk user it is `risk user of FIRM`."""

    kind: int
    owner: str
    operator: str
    reason: str
    command: tuple[Any, ...]
    certificate: str = ""


class CommandRefused(NamedTuple):
    """An operator command had no effect. The text gives the reason."""

    kind: int
    owner: str
    problem: str


class ChangeProposed(NamedTuple):
    """An operator command awaits approval by a second operator (ApproveChange)."""

    kind: int
    owner: str
    number: int
    operator: str


class ChangeEnded(NamedTuple):
    """A proposal no longer awaits approval. `ending` is a ChangeEnding. The OperatorActed before it
    names the operator who has ended it. A proposal that expires has no such event."""

    kind: int
    owner: str
    number: int
    proposed_by: str
    ending: int


class OpeningHeld(NamedTuple):
    """An instrument has not opened, because its corporate action awaits approval as change
    `number`."""

    kind: int
    owner: str
    symbol: str
    number: int


class ApprovalsSet(NamedTuple):
    """The number of operators now required for a command that is subject to four-eyes approval."""

    kind: int
    owner: str
    approvals: int


class RoleGranted(NamedTuple):
    """A certificate has a new role; `nobody` revokes it."""

    kind: int
    owner: str
    name: str
    role: str
    sessions: tuple[str, ...]


class NodesChangeStarted(NamedTuple):
    """The cluster starts to add and remove these nodes; with neither, it ends the change under way.
    A row of `added` is (id, host, port for nodes, port for clients, HTTP port, site)."""

    kind: int
    owner: str
    added: tuple[tuple[int, str, int, int, int, str], ...]
    removed: tuple[int, ...]
    vote: bool
