"""The nodes of a cluster as replicated state: who votes, who observes, and where they listen. Pure.

An exchange starts with the nodes of its configuration. From the first MEMBERS entry on, the log
decides. Each such entry raises `serial`; one that changes the voters also starts a new `epoch`.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from enum import Enum, StrEnum
from typing import Any, Final, NamedTuple, TypedDict

import msgspec

from replicated_exchange.cluster.codec import MEMBERS
from replicated_exchange.cluster.machine.address import Address
from replicated_exchange.cluster.members.identity import listed
from replicated_exchange.cluster.service import Command

_RELEASED_FIELDS: Final = 13
"""Programs of rules 5 refuse a membership with more fields."""


class Member(NamedTuple):
    """A voter or an observer, with the addresses at which the others reach it."""

    id: int
    raft: Address
    client: Address
    http: Address
    site: str = ""


class Promotion(NamedTuple):
    """After a disaster, `site` has continued the log behind entry `kept_index`, with an entry of
    `term` that starts `epoch`."""

    epoch: int
    site: str
    term: int
    kept_index: int
    kept_term: int
    kept_event_seq: int


class WaitForDisk(StrEnum):
    """When a leader waits for the disks of the second site."""

    NEVER = "never"
    WHILE_CONNECTED = "while-connected"
    ALWAYS = "always"


class Safety(NamedTuple):
    """The settings that keep two sites from taking orders at once, and from losing any."""

    witness: Address | None
    lease_s: int
    wait_for_disk: WaitForDisk
    is_forced: bool = False
    """Whether it applies although the other site may rely on another witness."""
    is_automatic: bool = False
    """Whether the waiting site promotes itself."""

    @property
    def plain(self) -> Safety:
        """Only the settings."""
        return self._replace(is_forced=False)

    def __str__(self) -> str:
        witness = f"witness {self.witness}" if self.witness else "no witness"
        text = f"{witness}, lease_s {self.lease_s}, wait_for_disk {self.wait_for_disk}"
        return text + ", automatic promotion" * self.is_automatic

    @property
    def lacks(self) -> str:
        """What automatic promotion needs and these settings do not have; "" if it is off."""
        if self.is_automatic and self.wait_for_disk is not WaitForDisk.ALWAYS:
            return 'wait_for_disk = "always"'
        return "a witness" if self.is_automatic and self.witness is None else ""


class Membership(NamedTuple):
    """The nodes of a cluster, each list in ascending order of ids."""

    serial: int = 0
    """The number of changes so far; 0 for the value of a configuration."""
    epoch: int = 0
    """The number of changes of the voters so far."""
    voters: tuple[Member, ...] = ()
    observers: tuple[Member, ...] = ()
    site: str = ""
    """The site that takes orders."""
    rules: int = 0
    """The rules version under which a leader proposes; 0 until an entry names one."""
    wanted: tuple[int, ...] = ()
    """The voters of the next epoch, which the leader starts once they have caught up."""
    last_id: int = 0
    """The highest id that a node has ever had. No id is given twice."""
    leaving: tuple[int, ...] = ()
    """Nodes that the leader removes once they no longer vote, and none is joining."""
    tokens: tuple[int, ...] = ()
    """Those of the new voters' processes when their epoch was proposed (consensus/epochs.py)."""
    site_epoch: int = 0
    """The epoch since which `site` takes orders."""
    promotions: tuple[Promotion, ...] = ()
    """All so far, oldest first."""
    is_level: bool = False
    """Whether a leader that is set to wait for the disks of the second site does so."""
    safety: tuple[Safety, ...] = ()
    """The last value is the one that is wanted (sites/safety.py); (): each node's file decides."""
    joining: tuple[int, ...] = ()
    """New observers that count for nothing until they have caught up."""
    reading_site: str = ""
    """A third site, whose nodes only observe. The remaining one is the waiting site."""

    @property
    def is_changing(self) -> bool:
        """Whether a change of the nodes is under way."""
        return bool(self.wanted or self.joining or self.leaving)

    @property
    def voter_ids(self) -> tuple[int, ...]:
        return tuple(member.id for member in self.voters)

    @property
    def observer_ids(self) -> tuple[int, ...]:
        return tuple(member.id for member in self.observers)

    @property
    def nodes(self) -> tuple[Member, ...]:
        """Voters and observers."""
        return tuple(sorted(self.voters + self.observers))

    def find(self, node_id: int) -> Member | None:
        """Return the voter or observer with this id."""
        return next((each for each in self.voters + self.observers if each.id == node_id), None)

    def has_removed(self, node_id: int) -> bool:
        """Whether a node has been one of these, and is no longer."""
        return self.serial > 0 and 0 < node_id <= self.last_id and self.find(node_id) is None

    def changed(self, **fields: Any) -> Membership:
        """Return the next value, which has these fields. Other voters start the next epoch."""
        new = self._replace(**fields)
        new = new._replace(
            serial=self.serial + 1,
            voters=tuple(sorted(new.voters)),
            observers=tuple(sorted(new.observers)),
            last_id=max(self.last_id, *(member.id for member in self.nodes + new.nodes)),
        )
        if new.voter_ids != self.voter_ids and "epoch" not in fields:
            return new._replace(epoch=self.epoch + 1)
        return new

    def with_voters(self, ids: Collection[int], **fields: Any) -> Membership:
        """Return the next value, in which these nodes vote and all others observe."""
        voters = tuple(member for member in self.nodes if member.id in ids)
        assert len(voters) == len(ids), f"{sorted(ids)} are not all among the nodes"
        observers = tuple(member for member in self.nodes if member.id not in ids)
        return self.changed(voters=voters, observers=observers, wanted=(), **fields)

    def row(self) -> tuple[Any, ...]:
        """Return the value as plain tuples, for the log, a snapshot or an answer. It has the
        newer fields only if they are in use."""
        row: tuple[Any, ...] = _plain(self)
        return row if any(row[_RELEASED_FIELDS:]) else row[:_RELEASED_FIELDS]

    def directory_row(self) -> tuple[Any, ...]:
        """Return the part of `row()` that says where the nodes are. Every release can read it."""
        return self.row()[:_RELEASED_FIELDS]


def _plain(value: Any) -> Any:
    if isinstance(value, Enum):
        return value.value
    return tuple(map(_plain, value)) if isinstance(value, tuple) else value


def membership_of(row: Any) -> Membership:
    """Rebuild a value from the result of `row()`. Raises ValueError."""
    try:
        return msgspec.convert(row, Membership)
    except msgspec.ValidationError as error:
        raise ValueError(f"the list of nodes is malformed: {error}") from error


def with_addresses(membership: Membership, configured: Sequence[Member]) -> Membership:
    """Replace the addresses of those nodes that the configuration names. So a node can move
    between two starts, and each machine can reach it under a name of its own."""
    known = {member.id: member for member in configured}

    def moved(members: tuple[Member, ...]) -> tuple[Member, ...]:
        return tuple(known.get(each.id, each)._replace(site=each.site) for each in members)

    return membership._replace(
        voters=moved(membership.voters), observers=moved(membership.observers)
    )


def change_command(
    new: Membership, operator: str = "", reason: str = "", certificate: str = ""
) -> Command:
    """Return the leader's command that makes `new` the membership. It has no effect if another
    change has come first."""
    return (MEMBERS, new.row(), operator, reason, certificate)


def summary_of(new: Membership, before: Membership) -> Command:
    """Return the form in which the audit list keeps a change."""
    summary: Command = (MEMBERS, new.epoch, new.voter_ids, new.observer_ids, new.site, new.rules)
    if new.reading_site not in ("", before.reading_site):
        summary += (f"site {new.reading_site} only reads",)
    return summary if new.safety == before.safety else (*summary, *map(str, new.safety[-1:]))


def change_text(summary: Command) -> str:
    """Describe the result of `summary_of`."""
    _, epoch, voters, observers, site, rules, *safety = summary
    facts = {"voters": listed(voters), "observers": listed(observers), "site": site, "rules": rules}
    named = (f"{key} {value}" for key, value in facts.items() if value)
    return "; ".join([*(f"sites: {each}" for each in safety), f"nodes: epoch {epoch}", *named])


class NodesAnswer(TypedDict):
    """The leader's answer to the query "nodes". The rows are those of Membership.row."""

    cluster_id: str
    leader: int
    membership: tuple[Any, ...]
    recorded: tuple[Any, ...] | None
    """The membership in the log, if it has one."""
    faults: Sequence[tuple[int, str]]
    waits_for: str | None
    """The obstacle to the next step of a change."""
