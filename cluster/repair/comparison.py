"""The nodes compare their states at marks that the leader puts into the log.

Each node sends its hash of a mark to all others, and judges only its own state. So a node with a
wrong state, even the leader, cannot make a healthy one stop.

R3: a node gives its state up only if a majority of the voters agrees on another one. Story: (1)
node 3 is down, and the state of node 2 is wrong; (2) node 1 sees that they differ, and sets its
files aside; (3) it copies the state of node 2, and both outvote node 3.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from enum import Enum, auto
from typing import Final, NamedTuple

from replicated_exchange.cluster.members.identity import nodes_text
from replicated_exchange.cluster.repair.items import Peers
from replicated_exchange.cluster.replication.replica import StateMark
from replicated_exchange.cluster.runtime import Message

_MARKS_MAX: Final = 8
_HASH_SHOWN: Final = 16


class Verdict(Enum):
    """What the hashes of one mark say about a node's state."""

    CONFIRMED = auto()
    OUTVOTED = auto()
    UNDECIDED = auto()
    """It differs from another one, and the voters that would decide have not answered."""
    NO_MAJORITY = auto()
    """All voters have answered, and no state has a majority."""


class Digest(NamedTuple):
    event_seq: int
    state_hash: str


def judge(node_id: int, digests: Mapping[int, Digest], voters: Collection[int]) -> Verdict | None:
    """Return None while nothing is known about the node's state."""
    if node_id not in digests:
        return None
    counts = Counter(digest for node, digest in digests.items() if node in voters)
    for digest, count in counts.items():
        if 2 * count > len(voters):
            return Verdict.CONFIRMED if digest == digests[node_id] else Verdict.OUTVOTED
    if counts.total() == len(voters):
        return Verdict.NO_MAJORITY
    return Verdict.UNDECIDED if counts.keys() - {digests[node_id]} else None


class Comparison:
    """The hashes that one node knows. `on_verdict(verdict, log_index, finding)` follows each."""

    def __init__(
        self,
        node_id: int,
        program: int,
        voters: Callable[[], Collection[int]],
        peers: Peers,
        on_verdict: Callable[[Verdict, int, str], None],
    ) -> None:
        """`program` is the newest rules version of this program. Another release may hash the same
        state differently."""
        self._node_id, self._program = node_id, program
        self._voters, self._peers, self._on_verdict = voters, peers, on_verdict
        self._marks: dict[tuple[int, int], dict[int, Digest]] = {}
        """By the log index and the commands up to the mark."""

    def hashed(self, mark: StateMark, commands: int) -> None:
        """Take this node's own hash."""
        message: Message = {
            "type": "state_hash",
            "commands": commands,
            "index": mark.log_index,
            "event_seq": mark.event_seq,
            "hash": mark.state_hash,
            "program": self._program,
        }
        for peer_id in self._peers.reachable:
            self._peers.send(peer_id, message)
        self.handle(self._node_id, message)

    def handle(self, node_id: int, message: Message) -> None:
        """Take a node's hash."""
        if message["program"] != self._program:
            return
        digests = self._marks.setdefault((message["index"], message["commands"]), {})
        digests[node_id] = Digest(message["event_seq"], message["hash"])
        if len(self._marks) > _MARKS_MAX:
            del self._marks[min(self._marks)]
        if (verdict := judge(self._node_id, digests, self._voters())) is not None:
            own = digests[self._node_id]
            others = [node for node, digest in digests.items() if digest != own]
            self._on_verdict(
                verdict,
                message["index"],
                f"at entry {message['index']} (event {own.event_seq}) this node's state was "
                f"{own.state_hash[:_HASH_SHOWN]}, which differs from that of {nodes_text(others)}",
            )
