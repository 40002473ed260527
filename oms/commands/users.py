"""Commands for the users of the web interfaces, their keys and their logins."""

from __future__ import annotations

from typing import (
    NamedTuple,
)

from replicated_exchange.oms.named_tuples import Fields, named_tuple


@named_tuple
class AddUser(Fields):
    """Operator command: add a web user who trades for an account or views it (UserRole). The
    account's web session is created with its first user. A revoked user can be added again.
    Answered by UsersReported or CommandRefused.

    `credentials` are (password hash, API key id, SHA-256 of the key's secret), each empty if
    absent. They form a tuple because reports of operator actions show only the length of a
    tuple."""

    kind: int
    name: str
    account: str
    role: int
    credentials: tuple[str, str, bytes]


@named_tuple
class FullAddUser(AddUser):
    """`firm` is that of a risk user. `key_end_s` is as in FullAddUserKey."""

    firm: str = ""
    key_end_s: int = 0


@named_tuple
class AddUserKey(Fields):
    """Operator command: add an API key, (id, SHA-256 of the secret), to a user. Answered by
    UsersReported or CommandRefused."""

    kind: int
    name: str
    key: tuple[str, bytes]


@named_tuple
class FullAddUserKey(AddUserKey):
    """The key expires at `key_end_s`, in s since 1970, or with 0 never."""

    key_end_s: int = 0


class RevokeUser(NamedTuple):
    """Operator command: invalidate the password and all keys of a user. Open orders stay. Answered
    by UsersReported or CommandRefused."""

    kind: int
    name: str


class RevokeUserKey(NamedTuple):
    """Operator command: invalidate an API key. Answered by UsersReported or CommandRefused."""

    kind: int
    key_id: str


class QueryUsers(NamedTuple):
    """Ask for users. Answered by one or more UsersReported. `session` is TO_WEB_GATEWAYS or
    TO_OPERATIONS_PAGES for the users who log in there, or "" for all users without their hashes."""

    kind: int
    session: str
    request_id: str


class EndLogin(NamedTuple):
    """End one login of a user at all processes. `session` is the owner of the user's events.
    Answered by UsersReported, or by nothing if the login has ended already."""

    kind: int
    session: str
    name: str
    generation: int
    login: int


class ChangePassword(NamedTuple):
    """Give a user a new password hash, and end all logins. `session` is the owner of the user's
    events. Answered by UsersReported, or by nothing if `generation` is not the user's, because the
    password that the sender has checked is then out of date."""

    kind: int
    session: str
    name: str
    generation: int
    password: str


class SetPassword(NamedTuple):
    """Operator command: give a user a new password hash, and end all logins. The record of the
    command leaves the hash out, because it is in a tuple. Answered by UsersReported or
    CommandRefused."""

    kind: int
    name: str
    password: tuple[str]


class SetFactor(NamedTuple):
    """Give a user a second factor or new recovery codes, and end all logins. `secret` is encrypted,
    and "" removes the factor. `step` is that of the code which confirmed it, and `digests` are
    those of the recovery codes. Answered as UseCode is."""

    kind: int
    session: str
    name: str
    generation: int
    attempt_id: str
    step: int
    secret: str
    digests: tuple[bytes, ...]


class UseCode(NamedTuple):
    """Use up the code of a time step and all earlier ones, or the recovery code whose digest is
    `key`. Answered by UsersReported with `attempt_id` as its `request_id`, or by nothing if the
    code is used already or `generation` is not the user's."""

    kind: int
    session: str
    name: str
    generation: int
    attempt_id: str
    step: int
    key: bytes


class AddPasskey(NamedTuple):
    """Give a user one more passkey (oms.state.users.Passkey), and end all logins. `digests`, if
    there are any, replace the recovery codes. Answered as UseCode is."""

    kind: int
    session: str
    name: str
    generation: int
    attempt_id: str
    passkey_id: str
    is_synced: bool
    counter: int
    credential: str
    label: str
    digests: tuple[bytes, ...]


class UsePasskey(NamedTuple):
    """Use up the challenges of a passkey up to the time `challenge_ns`. `is_alone`: the person has
    shown nothing else. Answered as UseCode is."""

    kind: int
    session: str
    name: str
    generation: int
    attempt_id: str
    passkey_id: str
    challenge_ns: int
    counter: int
    is_alone: bool


class RenamePasskey(NamedTuple):
    """Give a passkey another encrypted label. Answered as UseCode is."""

    kind: int
    session: str
    name: str
    generation: int
    attempt_id: str
    passkey_id: str
    label: str


class RemovePasskey(NamedTuple):
    """Remove a passkey, and end all logins. Answered as UseCode is."""

    kind: int
    session: str
    name: str
    generation: int
    attempt_id: str
    passkey_id: str


class ResetFactor(NamedTuple):
    """Operator command: remove the second factor and the passkeys of a user, and end all logins.
    Answered by UsersReported or CommandRefused."""

    kind: int
    name: str


class LinkUser(NamedTuple):
    """Operator command: let a subject of an OpenID provider log in as a user, who loses the
    password and all logins. SetPassword undoes it. Answered by UsersReported or CommandRefused."""

    kind: int
    name: str
    issuer: str
    subject: str


class SetRateClass(NamedTuple):
    """Operator command: name the class whose rate limit the web gateways apply to a user; "" is
    the class of the user's role. Answered by UsersReported or CommandRefused."""

    kind: int
    name: str
    rate_class: str


class SetUserRole(NamedTuple):
    """Operator command: give a user another role on the same page, and end all logins. `account`
    and `firm` are as in AddUser; if both are "", they stay. Answered by UsersReported or
    CommandRefused."""

    kind: int
    name: str
    role: int
    account: str
    firm: str
