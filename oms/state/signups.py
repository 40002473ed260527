"""The replicated state of sign-up: its rules, the invitation codes, and the digests by which a mail
address leads to its user. See docs/use/signup.md."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum, StrEnum
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.accounts.limits import NO_LIMITS, AccountType
from replicated_exchange.oms.commands.kinds import as_tuples
from replicated_exchange.oms.state.big_dict import BigDict

DIGEST_BYTES: Final = 16
"""Of an address and of an invitation code."""
INVITATIONS_MAX: Final = 10_000
BLOCK_NOTE: Final = "opened with cash by a sign-up"
"""Of the block on the payouts of a new account."""
_ID_BYTES: Final = 5


class SignupMode(IntEnum):
    """The persons who may sign up. A higher mode admits more of them."""

    CLOSED = 0
    INVITATION = 1
    OPEN = 2


class SignupRefusal(StrEnum):
    """Why a sign-up has no effect."""

    CLOSED = "closed"
    NEEDS_CODE = "needs code"
    WRONG_CODE = "wrong code"
    FULL = "full"
    OTHER_KEY = "other key"
    ADDRESS_TAKEN = "address taken"
    NAME_TAKEN = "name taken"


class SignupRules(NamedTuple):
    """The fields of SetSignupRules."""

    mode: int = int(SignupMode.CLOSED)
    max_accounts: int = 0
    account_type: int = int(AccountType.CASH)
    cash: int = 0
    allows_payouts: bool = False
    firm: str = ""
    max_order_quantity: int = 0
    max_order_value: int = 0
    limits: tuple[int, ...] = tuple(NO_LIMITS)


class Invitation(NamedTuple):
    """`team` is the account that the code joins, or "" if it opens a new one."""

    digest: bytes
    team: str
    uses: int
    used: int
    end_s: int
    note: str
    has_ranking: bool = False

    def is_usable(self, now_ns: int) -> bool:
        return self.used < self.uses and now_ns < self.end_s * 10**9


def invitation_id(digest: bytes) -> str:
    """The name of a code in lists and commands. A sign-up needs the whole digest."""
    return digest[:_ID_BYTES].hex()


class Signups:
    """`accounts` counts the accounts that sign-ups have opened. `key_id` names the key of all
    digests of addresses, which the nodes do not have."""

    __slots__ = ("_digests", "_mailboxes", "_users", "accounts", "invitations", "key_id", "rules")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start closed, or restore from the result of `rows`."""
        rest = iter(rows)
        rules, accounts, key_id, invitations = as_tuples(next(rest, ((), 0, "", 0)))
        self.rules = SignupRules(*rules)
        self.accounts: int = accounts
        self.key_id: str = key_id
        self.invitations: dict[str, Invitation] = {}
        for _ in range(invitations):
            self.put_invitation(Invitation(*next(rest)))
        self._digests: BigDict[str, bytes] = BigDict(map(tuple, rest))
        """By user: the digest of the address, followed by that of the mailbox if it differs."""
        stored = self._digests.items()
        self._users = BigDict((digests[:DIGEST_BYTES], name) for name, digests in stored)
        mailboxes = filter(None, (digests[DIGEST_BYTES:] for _, digests in stored))
        self._mailboxes = BigDict((each, True) for each in mailboxes)
        """Those that differ from their address."""

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.rules != SignupRules() or self.key_id or self.invitations:
            yield tuple(self.rules), self.accounts, self.key_id, len(self.invitations)
            for each in self.invitations.values():  # the nodes of rules 6 know no ranking
                yield tuple(each) if each.has_ranking else each[:-1]
            yield from self._digests.items()

    def put_invitation(self, invitation: Invitation) -> None:
        self.invitations[invitation_id(invitation.digest)] = invitation

    def invitation(self, digest: bytes) -> Invitation | None:
        found = self.invitations.get(invitation_id(digest))
        return found if found is not None and found.digest == digest else None

    @property
    def addresses(self) -> int:
        """The number of users who have an address."""
        return len(self._digests)

    @property
    def digests(self) -> BigDict[str, bytes]:
        """By user, to be read only."""
        return self._digests

    def address_digest(self, name: str) -> bytes:
        """Empty for a user without an address."""
        return self._digests.get(name, b"")[:DIGEST_BYTES]

    def takes_key(self, key_id: str) -> bool:
        """Whether digests of this key can be compared with the stored ones."""
        return key_id == self.key_id or not self._digests

    def user_at(self, address: bytes) -> str:
        """The user with exactly this address, or ""."""
        return self._users.get(address, "")

    def is_taken(self, address: bytes, mailbox: bytes, other_than: str = "") -> bool:
        """Whether a user has this address, or another one of its mailbox."""
        own = self._digests.get(other_than, b"")
        others = {address, mailbox} - {own[:DIGEST_BYTES], own[DIGEST_BYTES:]}
        return any(each in self._users or each in self._mailboxes for each in others)

    def put_address(self, name: str, address: bytes, mailbox: bytes) -> None:
        """Neither digest may belong to another user. A known user keeps its place in `digests`."""
        self._release(self._digests.get(name, b""))
        self._users[address] = name
        self._digests[name] = address if address == mailbox else address + mailbox
        if address != mailbox:
            self._mailboxes[mailbox] = True

    def forget(self, name: str) -> None:
        """Remove the address of a user, if it has one."""
        self._release(self._digests.pop(name, b""))

    def _release(self, digests: bytes) -> None:
        if digests:
            del self._users[digests[:DIGEST_BYTES]]
            self._mailboxes.pop(digests[DIGEST_BYTES:], False)

    def forget_all(self) -> None:
        self._digests, self._users, self._mailboxes = BigDict(), BigDict(), BigDict()
