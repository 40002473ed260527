"""Commands for customers who register themselves (docs/use/signup.md). None has a mail
address or an invitation code: they carry digests."""

from __future__ import annotations

from typing import (
    NamedTuple,
)

from replicated_exchange.oms.named_tuples import Fields, named_tuple


class SetSignupRules(NamedTuple):
    """Operator command: say who may sign up (SignupMode), and what a new account gets. With the
    `firm` "", each account is a firm of its own. `limits` are the values of Limits. Answered by no
    event of its own, or by CommandRefused."""

    kind: int
    mode: int
    max_accounts: int
    account_type: int
    cash: int
    allows_payouts: bool
    firm: str
    max_order_quantity: int
    max_order_value: int
    limits: tuple[int, ...]


@named_tuple
class AddInvitations(Fields):
    """Operator command: let each of some codes be used `uses` times until `end_s`, in s since 1970.
    `codes` are rows of (digest of the code, account of a team or ""). Answered by no event of its
    own, or by CommandRefused."""

    kind: int
    codes: tuple[tuple[bytes, str], ...]
    uses: int
    end_s: int
    note: str


@named_tuple
class FullAddInvitations(AddInvitations):
    """With `has_ranking`, the customers of each code get a ranking."""

    has_ranking: bool = False


class RevokeInvitation(NamedTuple):
    """Operator command: end an invitation code. Answered by no event of its own, or by
    CommandRefused."""

    kind: int
    invitation_id: str


class SignUp(NamedTuple):
    """A web gateway has seen the proof of a mail address. Open the account `name` by the rules of
    SetSignupRules, with a trader of that name in small letters. An invitation of a team adds only
    the trader, to the team's account.

    `address` and `mailbox` are the digests of the address, and of its form without a tag. `key_id`
    names their key. `invitation` is the digest of a code, or empty. Answered by the events of a new
    account, and by UsersReported with `attempt_id` as its `request_id`. A refusal has no event: the
    query "signup" gives the cause."""

    kind: int
    session: str
    attempt_id: str
    name: str
    key_id: str
    address: bytes
    mailbox: bytes
    invitation: bytes
    password: str


class SetUserAddress(NamedTuple):
    """Operator command: let a user of the web gateways log in with a mail address, and reset the
    password through it. `addresses` are `address` and `mailbox` of SignUp. Another `key_id` than
    before ends the addresses of all other users, and needs `is_new_key`. Answered by no event of
    its own, or by CommandRefused."""

    kind: int
    name: str
    key_id: str
    addresses: tuple[bytes, bytes]
    is_new_key: bool
