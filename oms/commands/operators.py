"""Commands for approvals by a second operator, the roles of certificates and the nodes."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class SetApprovals(NamedTuple):
    """Operator command: set how many operators, 1 or 2, must agree to a command that may not
    pass alone. Lowering the number is one. Answered by ApprovalsSet or CommandRefused."""

    kind: int
    approvals: int


class ApproveChange(NamedTuple):
    """Operator command: approve or drop a command that another operator has proposed. Answered by
    the events of that command and ChangeEnded, or by CommandRefused."""

    kind: int
    number: int
    is_approved: bool


class GrantRole(NamedTuple):
    """Operator command: give a certificate a role. Clients submit the cluster's own command for it
    (cluster.codec.GRANT), which arrives here in this form. Answered by RoleGranted or
    CommandRefused."""

    kind: int
    name: str
    role: str
    sessions: tuple[str, ...]


class ChangeNodes(NamedTuple):
    """Operator command: add and remove nodes, or with neither, end the change under way. `serial`
    is that of the membership which the operator has seen. Answered by NodesChangeStarted or
    CommandRefused."""

    kind: int
    serial: int
    added: tuple[tuple[int, str, int, int, int, str], ...]
    """(id, host, port for nodes, port for clients, HTTP port, site)."""
    removed: tuple[int, ...]
    vote: bool
    """Whether the added nodes become voters."""
