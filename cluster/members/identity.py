"""The identity of an exchange, and the introduction that its members exchange. Pure.

The first leader writes the cluster's id and the numbers of its members into the log. So every node,
snapshot and copy of a folder carries both, and no configuration file can change them. Members that
do not belong together refuse each other with a text that names both sides.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from random import Random
from typing import Any, Final, NamedTuple, Protocol

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.checksum import crc32c

ID_LENGTH_MAX: Final = 32


class Identity(NamedTuple):
    """The id of an exchange and the numbers of its members. Both are empty until the first leader
    has written them, and in folders of releases without ids."""

    cluster_id: str = ""
    members: tuple[int, ...] = ()


class PeerMismatch(Exception):
    """A peer must be refused; the text names both sides."""


class PeerRemoved(PeerMismatch):
    """The peer is no longer a member, and must stop."""


def new_cluster_id(rng: Random | None = None) -> str:
    """An id that no other exchange has."""
    return f"{(rng or system.chance()).getrandbits(64):016x}"


NO_IDENTITY: Final = Identity()

Position = tuple[int, int]
"""(term, index) of a log entry; the greater one is the more complete log."""
Landmark = tuple[int, int, int]
"""(index, term, checksum) of a log entry; zeros for none."""


class Introduction(NamedTuple):
    """A member's description of itself for a peer.

    `committed` is the last entry that it knows to be committed, `last` the end of the log on its
    disk, and `remembered` the last entry that the peer has acknowledged to it.
    """

    cluster_id: str
    members: tuple[int, ...]
    rules: int
    durability: str
    committed: Landmark
    last: Landmark
    remembered: Position
    oldest_rules: int = 0
    """Its program runs a cluster under the versions from this one to `rules`; 0: only `rules`."""
    logged_rules: int = 0
    """The newest version in its log; 0 while that is empty."""
    serial: int = 0
    """That of the latest membership that it knows."""
    epoch: int = 0
    """The epoch to which the end of its log belongs."""
    records_elections: bool = False
    """Whether its program knows the messages of cluster/monitoring/election_record.py."""
    repairs: bool = False
    """Whether its program knows the messages of cluster/repair."""


_TYPES: Final = (str, tuple, int, str, tuple, tuple, tuple, int, int, int, int, bool, bool)
_RELEASED_FIELDS: Final = 7
_LENGTHS: Final = {"committed": 3, "last": 3, "remembered": 2}


def read_introduction(value: Any) -> Introduction:
    """Parse a received introduction. Raises PeerMismatch if it is malformed. Fields that only a
    later release knows are ignored."""
    known = value[: len(_TYPES)] if type(value) is tuple else ()
    if tuple(map(type, known)) != _TYPES[: max(len(known), _RELEASED_FIELDS)]:
        raise PeerMismatch("its handshake has unexpected fields: run the same release on all nodes")
    read = Introduction(*known)
    numbers = [*read.members, *read.committed, *read.last, *read.remembered]
    fits = all(len(getattr(read, name)) == length for name, length in _LENGTHS.items())
    if not fits or any(type(number) is not int for number in numbers):
        raise PeerMismatch("its handshake is malformed")
    return read


class Nodes(Protocol):
    """The part of a cluster.membership.Membership that the checks read."""

    @property
    def serial(self) -> int: ...
    @property
    def last_id(self) -> int: ...
    def has_removed(self, node_id: int) -> bool: ...


class Log(Protocol):
    """The part of the journal that the checks read."""

    @property
    def commit_index(self) -> int: ...
    @property
    def durable_index(self) -> int: ...
    def term_at(self, index: int) -> int | None: ...
    def entry(self, index: int) -> tuple[bytes, int, int]: ...


@dataclass
class Introductions:
    """One member's introduction, its checks of peers, and its memory of their acknowledgements."""

    configured: Identity
    durability: str
    log: Log
    identity: Callable[[], Identity]
    """Returns the identity in the log; while that is empty, `configured` applies."""
    rules_version: int
    """The newest that this program knows."""
    oldest_rules: int = 0
    logged_rules: Callable[[], int] = int
    """As in Introduction."""
    nodes: Callable[[], Nodes] | None = None
    """Returns the latest membership that this node knows."""
    epoch: Callable[[], int] = int
    is_void: Callable[[int], bool] = lambda index: False
    """See cluster/storage/epoch_entries.py."""
    on_removed: Callable[[str], None] = lambda why: None
    """Called when a peer answers that this node is no longer a member."""

    def __post_init__(self) -> None:
        self._remembered: dict[int, Position] = {}
        self.met: dict[int, Introduction] = {}
        """The latest introduction of each peer."""

    @property
    def cluster_id(self) -> str:
        """Id of this exchange; "" until the log or the configuration names it."""
        return self.identity().cluster_id or self.configured.cluster_id

    def introduction(self, peer_id: int) -> Introduction:
        """Return the introduction for a peer."""
        return Introduction(
            self.cluster_id,
            self.configured.members,
            self.rules_version,
            self.durability,
            self._landmark(self.log.commit_index),
            self._landmark(self.log.durable_index),
            self._remembered.get(peer_id, (0, 0)),
            oldest_rules=self.oldest_rules,
            logged_rules=self.logged_rules(),
            serial=0 if self.nodes is None else self.nodes().serial,
            epoch=self.epoch(),
            records_elections=True,
            repairs=True,
        )

    def is_new_node(self, peer_id: int, theirs: Introduction) -> bool:
        """Whether a peer of this exchange was added by a change that this node has missed. It may
        be the only source of that change. Raises PeerRemoved."""
        if self.nodes is None or self.cluster_id not in ("", theirs.cluster_id or self.cluster_id):
            return False
        nodes = self.nodes()
        if nodes.has_removed(peer_id) and theirs.serial < nodes.serial:
            raise PeerRemoved(f"node {peer_id} has been removed from the exchange")
        return theirs.serial > nodes.serial and peer_id > nodes.last_id

    def check(self, peer_id: int, theirs: Introduction) -> None:
        """Raise PeerMismatch if a peer belongs to another cluster or has other settings."""
        ours = self.cluster_id
        if ours and theirs.cluster_id and ours != theirs.cluster_id:
            raise PeerMismatch(
                f"it belongs to exchange {theirs.cluster_id}, this node to exchange {ours}: see "
                "cluster.id and addresses.node_raft in exchange.toml, and the data folders"
            )
        if theirs.members != self.configured.members:
            raise PeerMismatch(
                f"its members are nodes {listed(theirs.members)}, this node's are nodes "
                f"{listed(self.configured.members)}: give all nodes the same addresses.node_raft"
            )
        self._check_rules(theirs)
        if not self.is_void(theirs.committed[0]) or theirs.epoch == self.epoch():
            self._check_history(theirs.committed, is_committed=True)
        if theirs.epoch == self.epoch():
            self._check_history(theirs.last, is_committed=False)
        self.met[peer_id] = theirs

    def _check_rules(self, theirs: Introduction) -> None:
        """Both programs must know the newest rules in either log, and as leaders both must
        propose under the same version (cluster/replication/upgrades.py)."""
        logged = max(self.logged_rules(), theirs.logged_rules)
        ours = self.oldest_rules or self.rules_version, self.rules_version
        its = theirs.oldest_rules or theirs.rules, theirs.rules
        if logged > min(ours[1], its[1]):
            advice = f"the exchange runs under rules {logged}, so upgrade the older program"
        elif max(logged, ours[0]) != max(logged, its[0]):
            advice = "run the same release on all nodes, and finish each upgrade before the next"
        else:
            return
        raise PeerMismatch(
            f"its program has rules {rules_text(*its)}, this node's has rules "
            f"{rules_text(*ours)}: {advice}"
        )

    def _landmark(self, index: int) -> Landmark:
        term = self.log.term_at(index)
        return (0, 0, 0) if term is None else (index, term, crc32c(self.log.entry(index)[0]))

    def _check_history(self, landmark: Landmark, *, is_committed: bool) -> None:
        """Two logs of one cluster have the same entry wherever the terms are equal or both know it
        to be committed. This detects folders with the same id that have diverged, such as a copy of
        the exchange that was traded on."""
        index, term, checksum = landmark
        our_term = self.log.term_at(index) if index else None
        if our_term is None:
            return
        differs = our_term != term and is_committed and index <= self.log.commit_index
        if differs or (our_term == term and crc32c(self.log.entry(index)[0]) != checksum):
            raise PeerMismatch(
                f"it has a different log entry {index} than this node (term {term} there, term "
                f"{our_term} here): one of the two folders belongs to another exchange, or is a "
                "copy that was traded on. `exchange recovery verify` on both shows where they "
                "diverge. If only one of them has had `exchange recovery quarantine`, run it for "
                "the other too"
            )

    def has_other_history(self, peer_id: int) -> bool:
        """Whether this log has since committed another entry than a peer had when they met."""
        if (theirs := self.met.get(peer_id)) is None or self.is_void(theirs.committed[0]):
            return False
        try:
            self._check_history(theirs.committed, is_committed=True)
        except PeerMismatch:
            return True
        return False

    @property
    def warnings(self) -> list[str]:
        """Settings that differ between peers but are allowed."""
        return [
            f"node {peer} runs with cluster.durability = {theirs.durability}, this node with "
            f"{self.durability}: the weaker of the two applies to acknowledgements"
            for peer, theirs in sorted(self.met.items())
            if theirs.durability != self.durability
        ]

    # --- acknowledgements that somebody has forgotten ---

    def remember(self, peer_id: int, acknowledged: Position) -> None:
        """Record the last entry on the disk of a peer that has disconnected."""
        if acknowledged > self._remembered.get(peer_id, (0, 0)):
            self._remembered[peer_id] = acknowledged

    def has_forgotten(self, peer_id: int) -> bool:
        """Whether a peer remembers an acknowledgement for an entry that this node's disk lacks: the
        disk was put back to an earlier state."""
        index = self.log.durable_index
        last = self.log.term_at(index) or 0, index
        theirs = self.met.get(peer_id)
        return theirs is not None and theirs.epoch == self.epoch() and theirs.remembered > last

    def forget_acknowledgements(self) -> None:
        """An epoch has ended, and its last acknowledgements may be those of void entries."""
        self._remembered.clear()


def check_identity(known: Identity, configured: Identity, where: object) -> str | None:
    """Return why the folder `where`, which belongs to `known`, does not fit the `configured`
    identity; None if it fits. An empty value fits everything."""
    if known.cluster_id and configured.cluster_id not in ("", known.cluster_id):
        return (
            f"{where} belongs to exchange {known.cluster_id}, but exchange.toml is for exchange "
            f"{configured.cluster_id} (cluster.id). Nothing was changed. Put the right folder "
            "there, or start this one with its own exchange.toml"
        )
    if known.members and configured.members not in ((), known.members):
        return (
            f"{where} belongs to a cluster of nodes {listed(known.members)}, and exchange.toml "
            f"names nodes {listed(configured.members)} (addresses.node_raft). Nothing was changed. "
            "The file must keep the nodes with which the exchange started, because two different "
            "majorities could lose orders. Change the nodes with `exchange cluster nodes` "
            "(docs/operate/upgrade.md)"
        )
    return None


def rules_text(oldest: int, newest: int) -> str:
    """A program's range of rules versions in a sentence."""
    return str(newest) if oldest == newest else f"{oldest} to {newest}"


def listed(members: tuple[int, ...]) -> str:
    """Numbers of nodes in a sentence."""
    return ", ".join(map(str, members))


def nodes_text(nodes: Collection[int]) -> str:
    """The same with the noun: "node 4", "nodes 4, 5"."""
    return f"node{'s' * (len(nodes) > 1)} {listed(tuple(sorted(nodes)))}"
