"""Commands with which customers look after their own user and account, and those of operators for
paper accounts. See docs/use/signup.md.

A customer's command starts with the fields of SetFactor. If it takes effect, it is answered by
UsersReported with `attempt_id` as its `request_id`. A refusal has no event: the query "customer"
gives the cause."""

from __future__ import annotations

from typing import NamedTuple


class AddOwnKey(NamedTuple):
    """Give a customer an API key that expires at `end_s`, or with 0 never. `key` is the SHA-256 of
    its secret."""

    kind: int
    session: str
    name: str
    generation: int
    attempt_id: str
    key_id: str
    end_s: int
    key: bytes


class RevokeOwnKey(NamedTuple):
    """End an API key of the user. It is also recorded by OperatorActed."""

    kind: int
    session: str
    name: str
    generation: int
    attempt_id: str
    key_id: str


class ChangeOwnAddress(NamedTuple):
    """Replace the user's mail address, which is given as in SignUp. All logins end."""

    kind: int
    session: str
    name: str
    generation: int
    attempt_id: str
    key_id: str
    address: bytes
    mailbox: bytes


class ResetOwnAccount(NamedTuple):
    """Cancel the orders of a paper account, and give it the opening cash and no shares. `number`
    counts its resets from 1. If cancels or other work must end first, the sender repeats it."""

    kind: int
    session: str
    name: str
    generation: int
    attempt_id: str
    number: int


class CloseOwnAccount(NamedTuple):
    """A CloseAccount by the account's only trader."""

    kind: int
    session: str
    name: str
    generation: int
    attempt_id: str


class CloseAccount(NamedTuple):
    """Operator command: close an empty account or a paper account, cancel its orders, end its API
    keys, and write off its play money. If cancels or other work delay the last step, a repetition
    takes it. Answered by the events of these steps, or by CommandRefused."""

    kind: int
    account: str


class SetMaxResets(NamedTuple):
    """Operator command: say how often each paper account can be reset. Answered by no event of its
    own, or by CommandRefused."""

    kind: int
    max_resets: int
