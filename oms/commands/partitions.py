"""Commands of an exchange with several partitions (docs/operate/partitions.md)."""

from __future__ import annotations

from typing import Annotated, Final, NamedTuple

from replicated_exchange.oms.commands.bounds import AtMost

PARTITIONS_MAX: Final = 8
HOME: Final = 0
"""The partition that owns members, users and common rules."""


class SetPartitions(NamedTuple):
    """The leader's command: this log is that of partition `number`, and there are `count` in all.
    The count only rises. `is_new` marks the first commands of a log."""

    kind: int
    number: int
    count: int  # type: ignore[assignment]
    is_new: bool


class TakeMessages(NamedTuple):
    """A relay brings a page of the outbox of partition `source`. `session` is OF_THE_RELAY.

    `since_ns` names the source's history, and `known_since_ns` is the history of this partition as
    the source knows it. `messages` are (version, Topic, name, value) after the version `after`.
    `is_last` says that the source has no more. A repeated or late page changes nothing."""

    kind: int
    session: str
    source: int
    since_ns: int
    known_since_ns: int
    after: int
    is_last: bool
    messages: tuple[tuple[int, int, str, Annotated[bytes, AtMost(1 << 22)]], ...]


class CatchUp(NamedTuple):
    """Match nothing until the outboxes of all other partitions have been read again. The leader
    gives it after an outage, and an operator if no relay delivers the close of the market."""

    kind: int


class KeepCash(NamedTuple):
    """Operator command: this partition fetches `amount` of an account's cash, and does not give it
    to orders in other partitions. 0 ends that."""

    kind: int
    account: str
    amount: int


class ReleasePartition(NamedTuple):
    """Operator command: take orders and pay out, although the totals of moved cash have not been
    compared with all other partitions since a restore."""

    kind: int


class SetLimitShares(NamedTuple):
    """Operator command: from the next day on, divide the limits on gross value and on orders in
    these proportions. `weights` has one for each partition."""

    kind: int
    weights: tuple[int, ...]
