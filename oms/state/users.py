"""Users of the web interfaces and their API keys. The state has hashes only."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.commands.kinds import as_tuples
from replicated_exchange.oms.events.users import TO_OPERATIONS_PAGES, TO_WEB_GATEWAYS, UserRole
from replicated_exchange.oms.state.big_dict import BigDict
from replicated_exchange.oms.state.name_spellings import Spellings
from replicated_exchange.oms.version import Rules

KEYS_PER_USER_MAX: Final = 10
LAST_KEY_END_S: Final = 7_258_118_400  # the year 2200
ENDED_LOGINS_MAX: Final = 32
LONGEST_NAME: Final = 64
DIGEST_BYTES: Final = 32
RECOVERY_CODES: Final = 10
PASSKEYS_PER_USER_MAX: Final = 10
STEP_S: Final = 30
"""An authenticator shows one code for each step of this length since 1970 (RFC 6238)."""
STEPS_OF_DRIFT: Final = 1
"""A code may be of so many steps before or after the present one."""
LONGEST_SUBJECT: Final = 255
SUBJECT_DIGEST: Final = "digest$"
"""The start of a subject that is stored as a digest (gateway/login/subjects.py)."""
RATE_CLASS: Final = re.compile("[a-z][a-z0-9_-]{0,15}")
STAFF_ROLES: Final = (UserRole.OPERATOR, UserRole.COMPLIANCE)
"""The roles that can change something on the operations page."""


def web_session(account: str) -> str:
    """The trading session through which all users of an account trade."""
    return f"web-{account}"


class Passkey(NamedTuple):
    """A passkey of a user. Only gateways read `credential`, which has the credential ID and the
    public key, and `label`, which is encrypted. Challenges up to `challenge_ns` are used.

    `needs_password`: a new password or a restore has come since its last use, so it counts only as
    a second factor until the next one. Its holder may be the reason for that password, and the lost
    part of a restore may have removed it."""

    passkey_id: str
    credential: str
    label: str
    is_synced: bool
    added_s: int
    counter: int
    used_s: int = 0
    challenge_ns: int = 0
    needs_password: bool = False


class User(NamedTuple):
    """A user. `account` is "" for risk users and for users of the operations page. `password` is
    the password hash, or "". `keys` are (id, SHA-256 of the secret). `generation` increases
    whenever all logins must end.

    `ended_logins` are the highest numbers of the logins that have ended one by one, ascending. A
    later login has a higher number. Once the tuple is full, all logins below it have ended, too.

    `secret` is that of the second factor, encrypted with a key that the nodes do not have, or "".
    Codes up to `last_step` are used. `recovery` has the SHA-256 of each unused recovery code.
    """

    name: str
    account: str
    role: int
    generation: int
    password: str
    keys: tuple[tuple[str, bytes], ...]
    ended_logins: tuple[int, ...] = ()
    firm: str = ""  # of a risk user
    secret: str = ""
    last_step: int = 0
    recovery: tuple[bytes, ...] = ()
    subject: tuple[str, ...] = ()  # (issuer, subject) at an OpenID provider, instead of a password
    rate_class: str = ""
    key_ends: tuple[tuple[str, int], ...] = ()  # (id, s since 1970) of the keys that expire
    passkeys: tuple[tuple[Any, ...], ...] = ()  # the values of Passkey

    @property
    def owner(self) -> str:
        """The owner of the events about this user: the kind of process at which it logs in."""
        return TO_WEB_GATEWAYS if self.account or self.firm else TO_OPERATIONS_PAGES

    @property
    def rights(self) -> tuple[int, str, str]:
        """All that decides what the user may see and do."""
        return self.role, self.account, self.firm

    def end_of(self, key_id: str) -> int:
        """When a key expires, in s since 1970; 0: never."""
        return dict(self.key_ends).get(key_id, 0) if self.key_ends else 0

    def with_key(self, key_id: str, digest: bytes, end_s: int = 0) -> User:
        """The user with one more key."""
        ends = (*self.key_ends, (key_id, end_s)) if end_s else self.key_ends
        return self._replace(keys=(*self.keys, (key_id, digest)), key_ends=ends)

    def without_key(self, key_id: str) -> User:
        """The user with one key less."""
        return self._replace(
            keys=tuple(each for each in self.keys if each[0] != key_id),
            key_ends=tuple(each for each in self.key_ends if each[0] != key_id),
        )

    @property
    def has_factor(self) -> bool:
        """Whether the password alone is not enough."""
        return bool(self.secret or self.passkeys)

    def all_passkeys(self) -> list[Passkey]:
        """The passkeys in the order added."""
        return [Passkey(*each) for each in self.passkeys]

    def passkey(self, passkey_id: str) -> Passkey | None:
        """The passkey with this id."""
        return next((each for each in self.all_passkeys() if each.passkey_id == passkey_id), None)

    def logs_in_alone(self, passkey: Passkey) -> bool:
        """Whether a passkey needs no password. It never replaces the login at a provider."""
        return not (passkey.needs_password or self.subject)

    def with_passkey(self, changed: Passkey) -> User:
        """The user with new values for one of its passkeys."""
        new = tuple(changed)
        return self._replace(passkeys=tuple(new if p[0] == new[0] else p for p in self.passkeys))

    def with_passkeys_in_doubt(self, challenge_ns: int = 0) -> User:
        """The user whose passkeys need the password, and have used all challenges up to a time."""
        doubted = (
            each._replace(needs_password=True, challenge_ns=max(each.challenge_ns, challenge_ns))
            for each in self.all_passkeys()
        )
        return self._replace(passkeys=tuple(map(tuple, doubted)))

    def with_password(self, password: str) -> User:
        """The user with another password hash."""
        return self._replace(password=password).with_passkeys_in_doubt()

    def has_ended(self, login: int) -> bool:
        """Whether a login of this generation has ended."""
        ended = self.ended_logins
        return login in ended or (len(ended) == ENDED_LOGINS_MAX and login < ended[0])

    def row(self) -> tuple[Any, ...]:
        """The values for events and snapshots, without the last ones that are empty."""
        length = len(self)
        while length > _ALWAYS_IN_A_ROW and not self[length - 1]:
            length -= 1
        return self[:length]


_ALWAYS_IN_A_ROW: Final = len(User._fields) - len(User._field_defaults)


class Users:
    """All users in the order added, and the owner of each key."""

    __slots__ = ("_by_name", "_keys", "_places", "_spellings", "_subjects", "names", "staff_names")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from `rows`. Lists are accepted for tuples."""
        self.names: list[str] = []
        """In the order added, so that a page of users is a slice."""
        self.staff_names: list[str] = []
        """Those who have, or have had, a user of the operations page. A name may appear twice."""
        self._by_name: BigDict[str, User] = BigDict()
        self._places: BigDict[str, int] = BigDict()
        """In `names`, of all users who are not named after their account, as a customer is."""
        self._keys: dict[str, tuple[User, bytes]] = {}
        self._spellings = Spellings()
        self._subjects: dict[tuple[str, ...], User] = {}
        for row in rows:
            self.put(User(*as_tuples(row)))

    def __len__(self) -> int:
        return len(self._by_name)

    def __iter__(self) -> Iterator[User]:
        return iter(self._by_name.values())

    def get(self, name: str) -> User | None:
        """The user with this name, even if revoked."""
        return self._by_name.get(name)

    def problem_of_name(self, name: str) -> str:
        """Why a new user with this name could be mistaken for another, or ""."""
        return self._spellings.problem("user", [name], self._by_name)

    def firm_of(self, name: str, generation: int) -> str:
        """The firm of a risk user who still has this generation; otherwise ""."""
        user = self._by_name.get(name)
        is_valid = user and (user.role, user.generation) == (UserRole.RISK, generation)
        return user.firm if user and is_valid else ""

    def of(self, account: str = "", firm: str = "") -> list[User]:
        """The users of an account, or the risk users of a firm, also revoked ones. The one who is
        named after the account comes first, and the others in the order added. O(those others)."""
        own = account.lower()
        others = (
            name for name, _ in sorted(self._places.items(), key=itemgetter(1)) if name != own
        )
        users = filter(None, map(self._by_name.get, (own, *others)))
        return [user for user in users if (user.account, user.firm) == (account, firm)]

    def owner_of(self, key_id: str) -> User | None:
        """The owner of a key; None if it is unknown or revoked."""
        return self._keys[key_id][0] if key_id in self._keys else None

    def key(self, key_id: str) -> tuple[User, bytes] | None:
        """The owner of a key and the digest of its secret."""
        return self._keys.get(key_id)

    def with_subject(self, owner: str, issuer: str, subject: str) -> User | None:
        """The user as whom a provider's subject logs in at this kind of process."""
        return self._subjects.get((owner, issuer, subject))

    def put(self, user: User) -> None:
        """Replace the user of the same name, or append `user`."""
        before = self._by_name.get(user.name)
        if before is None:
            self.names.append(user.name)
        if user.name != user.account.lower() and user.name not in self._places:
            last = len(self.names) - 1
            self._places[user.name] = last if before is None else self.names.index(user.name)
        if user.owner == TO_OPERATIONS_PAGES and (before is None or before.owner != user.owner):
            self.staff_names.append(user.name)
        for key_id, _ in () if before is None else before.keys:
            del self._keys[key_id]
        # A copy that is read again may meet the new user of a subject before the earlier one.
        if before is not None and self._subjects.get((before.owner, *before.subject)) is before:
            del self._subjects[before.owner, *before.subject]
        if user.subject:
            self._subjects[user.owner, *user.subject] = user
        self._by_name[user.name] = user
        self._spellings.add(user.name)
        for key_id, digest in user.keys:
            assert key_id not in self._keys, f"key {key_id} has two owners"
            self._keys[key_id] = user, digest

    def rows(self) -> tuple[tuple[Any, ...], ...]:
        return tuple(map(User.row, self))


def user_problem(user: User, rules: Rules) -> str:
    """Return a sentence that describes the error in a user, or ""."""
    name = user.name
    if not (1 <= len(name) <= LONGEST_NAME and name.isascii() and name.isprintable()):
        return f"a user name has 1 to {LONGEST_NAME} printable ASCII characters"
    first_roles = UserRole.VIEWER, UserRole.TRADER, UserRole.OPERATOR
    if user.role not in first_roles and not rules.has_risk_and_compliance_users:
        return f"role {user.role} is unknown: 1 is a viewer, 2 a trader, 3 an operator"
    if user.role == UserRole.RISK:
        if user.account or not user.firm:
            return f"{name} is a risk user, who needs a firm and has no account to trade for"
    elif user.firm:
        return f"only a risk user belongs to a firm, and {name} is none"
    elif user.role not in (UserRole.VIEWER, UserRole.TRADER, *STAFF_ROLES):
        known = "1 is a viewer, 2 a trader, 3 an operator, 4 risk, 5 compliance"
        return f"role {user.role} is unknown: {known}"
    if user.role == UserRole.TRADER and not user.account:
        return f"{name} is a trader and needs an account to trade for"
    if user.role == UserRole.OPERATOR and user.account:
        return f"{name} is an operator, who has no account to trade for"
    if user.role == UserRole.COMPLIANCE and user.account:
        return f"{name} is a compliance officer, who has no account to trade for"
    if len(user.keys) > KEYS_PER_USER_MAX:
        return f"{name} has {KEYS_PER_USER_MAX} keys, the most that are allowed: revoke one first"
    if any(not key_id or len(digest) != DIGEST_BYTES for key_id, digest in user.keys):
        return f"a key has an id, and the SHA-256 of its secret: {DIGEST_BYTES} bytes"
    if any(not 0 < end_s < LAST_KEY_END_S for _, end_s in user.key_ends):
        return "a key must expire before the year 2200, or never"
    return ""
