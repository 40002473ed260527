"""Events about the users of the web interfaces."""

from __future__ import annotations

from enum import IntEnum
from typing import Any, Final, NamedTuple

TO_WEB_GATEWAYS: Final = "web=users"
"""The owner of the events about users with an account or a firm. It cannot collide with a session,
because session names in exchange.toml have no equals sign."""
TO_OPERATIONS_PAGES: Final = "operations=users"
"""The owner of the events about all other users."""
ALL_WEB_SESSIONS: Final = "web=sessions"
"""A client that follows this name gets the events of every web session, also of later ones."""


class UserRole(IntEnum):
    """The permissions of a user."""

    NOBODY = 0  # a revoked user
    VIEWER = 1  # sees orders and positions of the account
    TRADER = 2  # enters, changes and cancels orders as well
    OPERATOR = 3
    """Runs the market from the operations page and has no account. A viewer without an account has
    read-only access to that page."""
    RISK = 4
    """Sees the accounts of a firm, sets the firm's own limits and uses its kill switch. Has no
    account, and logs in at the web gateways."""
    COMPLIANCE = 5
    """Sees what a viewer of the operations page sees, and is the only role that sees and closes
    alerts there. Has no account, and cannot run the market."""


class UsersReported(NamedTuple):
    """The current state of users: one user changed by a command (`request_id` is that of the
    command, or ""), or part of the answer to QueryUsers, with at most `remaining` users in later
    events. The last part has 0, and may come in a later log entry.

    `users` are rows of oms.state.users.User. If `owner` is "", their hashes are empty.
    """

    kind: int
    owner: str
    request_id: str
    remaining: int
    users: tuple[tuple[Any, ...], ...]


class UserRevoked(NamedTuple):
    """A user of this account is revoked, or has left the account. With the account "", a user is
    no longer a compliance officer. A later user with the same name counts as a different person."""

    kind: int
    owner: str
    name: str
    account: str
