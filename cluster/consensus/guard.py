"""The safety rules between the network and pysyncobj.

pysyncobj 0.3.17 has faults that lose acknowledged entries; docs/internals/safety-rules.md lists
them as A1, A2 and so on. Every message to or from it passes these rules. They are pure functions
that do not change their arguments, so each can be tested, simulated and removed alone. Each
docstring describes the failure that its rule prevents.
"""

from __future__ import annotations

from typing import NamedTuple

from replicated_exchange.cluster.runtime import Message
from replicated_exchange.cluster.storage.journal import Journal

MAX_APPLY_AHEAD = 512
"""C7: how many entries one message may let a follower apply in one go."""


class SafetyViolation(Exception):
    """A Raft invariant was about to be broken. The process stops and leaves the journal as is."""


class Delivery(NamedTuple):
    """The verdict on an append_entries: `message` goes to pysyncobj unless it is None."""

    message: Message | None
    next_index_cap: int | None = None
    reply: Message | None = None

    def corrected(self, stock_answer: Message) -> Message:
        """Replace pysyncobj's answer by `reply`, or lower it to `next_index_cap`."""
        cap = self.next_index_cap
        if cap is not None and cap < stock_answer["next_node_idx"]:
            return stock_answer | {"next_node_idx": cap}
        return self.reply or stock_answer


def answer(index: int, *, success: bool = False, reset: bool = False) -> Message:
    """Return a follower's answer: `success` acknowledges the log before `index`, `reset` asks the
    leader to continue there."""
    return {"type": "next_node_idx", "next_node_idx": index, "reset": reset, "success": success}


def check_append_entries(
    message: Message,
    log: Journal,
    *,
    current_term: int,
    commit_index: int,
    applied_index: int,
    is_leader: bool,
    has_room: bool = True,
) -> Delivery:
    """Check an append_entries before pysyncobj sees it.

    A2: pysyncobj sends snapshots as messages without prevLogIdx. Story: (1) a follower has entries
    6-7 of an old leader, never committed; (2) the new leader sends a piece of its snapshot with
    commit index 7; (3) the follower applies the old 6-7. Such a message is dropped: snapshots
    bypass pysyncobj.

    A18: a leader receives an append_entries of its own term. Story: (1) a disk loses a vote, and
    its node votes twice in a term; (2) both candidates lead; (3) each commits its own entry 9. The
    node stops.

    C2: an append_entries of a lower term. Story: (1) a leader is cut off, and another is elected;
    (2) it returns, and its messages get no answer; (3) it never steps down, and its clients wait.
    The answer names the current term.

    C7: the commit index is limited. Story: (1) a member was away for an hour; (2) the leader's
    commit index lets it apply that hour in one tick; (3) it answers no peer for seconds and misses
    the leader's death.

    Without `has_room` (the disk is behind) entries are treated as lost. They are requested only
    when there is room, or they would be sent again with each heartbeat."""
    term = message["term"]
    if term < current_term:
        return Delivery(None, reply={"type": "higher_term", "term": current_term})
    if term == current_term and is_leader:
        raise SafetyViolation(f"A18: a second leader in term {term} sent append_entries")
    if "prevLogIdx" not in message or "serialized" in message or "transmission" in message:
        return Delivery(None)

    if not has_room:
        message = message | {"entries": ()}
    known_term = log.term_at(message["prevLogIdx"])
    if known_term != message["prevLogTerm"]:
        # pysyncobj answers with a reset and takes nothing. It would step back one index at a time.
        return _refuse_previous(message, log, known_term, commit_index, reset=has_room)
    known = _count_known(message, log, commit_index)
    return _deliver_new(message, log, known, commit_limit=applied_index + MAX_APPLY_AHEAD)


def _count_known(message: Message, log: Journal, commit_index: int) -> int:
    """Return the number of leading entries that the log already has.

    A19: a conflict at or below the commit index. Story: (1) 9 is committed and reported; (2) a
    leader without it, which must not exist, sends another 9; (3) pysyncobj logs a line and replaces
    it. The node stops."""
    known = 0
    for _, index, entry_term in message["entries"]:
        existing = log.term_at(index)
        if existing is None:
            break
        if existing != entry_term:
            if index <= commit_index:
                raise SafetyViolation(
                    f"A19: entry {index} is committed with term {existing}, "
                    f"the leader of term {message['term']} sends term {entry_term} for it"
                )
            break
        known += 1
    return known


def _deliver_new(message: Message, log: Journal, known: int, *, commit_limit: int) -> Delivery:
    """Deliver the entries after the first `known`, with a commit index of at most `commit_limit`.

    A1: pysyncobj deletes everything after prevLogIdx on every append_entries, even when the entries
    match. Story: (1) the leader sends [3-4] [5-6], the link breaks, and after two resets it sends
    both again; (2) the follower has acknowledged 3-6, which commits 5-6; (3) the second [3-4]
    arrives and deletes 5-6; (4) the leader dies before [5-6] arrives again; (5) the follower is
    elected without 5-6, which clients have seen. So only new or conflicting entries are delivered,
    and the answer acknowledges no more than this message has matched."""
    entries = message["entries"]
    matched_index = entries[-1][1] if entries else message["prevLogIdx"]
    commit_index = min(message["commit_index"], matched_index, commit_limit)
    if known == len(entries):
        return Delivery(_heartbeat(message, log, commit_index), next_index_cap=matched_index + 1)
    before = entries[known - 1][2] if known else message["prevLogTerm"]
    previous = {"prevLogIdx": entries[known][1] - 1, "prevLogTerm": before}
    return Delivery(message | previous | {"entries": entries[known:], "commit_index": commit_index})


def _heartbeat(message: Message, log: Journal, commit_index: int) -> Message:
    """Return the message without entries and placed at the end of the log: it deletes nothing."""
    previous = {"prevLogIdx": log.last_index, "prevLogTerm": log.last_term}
    return message | previous | {"entries": (), "commit_index": commit_index}


def _refuse_previous(
    message: Message, log: Journal, known_term: int | None, commit_index: int, *, reset: bool
) -> Delivery:
    """Let pysyncobj record the leader through a heartbeat, and answer with the index from which the
    leader should send if `reset` is set.

    C5: a conflict. Story: (1) a leader that was cut off has appended 5,000 entries; (2) it follows
    again, and the new leader steps back one entry per round trip; (3) for seconds, the loss of one
    more node loses the majority. So the answer names the first index of the conflicting term."""
    next_index = min(log.last_index + 1, message["prevLogIdx"])
    if known_term is not None:
        if next_index <= commit_index:
            raise SafetyViolation(
                f"A19: entry {next_index} is committed with term {known_term}, "
                f"the leader of term {message['term']} has term {message['prevLogTerm']} for it"
            )
        while next_index - 1 > commit_index and log.term_at(next_index - 1) == known_term:
            next_index -= 1
    # The leader has all committed entries. An old message about trimmed entries must not send it
    # back further, to an unnecessary snapshot.
    next_index = max(next_index, commit_index + 1, log.first_index + 1)
    return Delivery(_heartbeat(message, log, 0), reply=answer(next_index, reset=reset))


class Offer(NamedTuple):
    """The verdict on an offered snapshot: send `reply`, and fetch the snapshot if `wanted`."""

    wanted: bool
    reply: Message


def check_snapshot_offer(
    message: Message, log: Journal, *, current_term: int, commit_index: int, is_leader: bool
) -> Offer:
    """Check the offer of a snapshot, which a leader makes when it no longer has the entries that a
    follower seems to need. A18 and C2 apply as for append_entries.

    A12: an older snapshot would roll the state back. Story: (1) a delayed answer makes the leader
    believe that the follower needs entry 5, which is trimmed; (2) meanwhile the follower has
    applied and acknowledged 100; (3) the snapshot after entry 50 replaces state and log, and
    acknowledged entries are lost. So a snapshot is refused if its entry is committed here or held
    with the same term. The answer names the entry after it, which the leader has. (With the end of
    the log instead, a conflict between the two would send the leader back to the snapshot for
    ever.)

    A wanted offer is answered too, so that the leader knows that a majority hears it."""
    term = message["term"]
    if term < current_term:
        return Offer(False, {"type": "higher_term", "term": current_term})
    if term == current_term and is_leader:
        raise SafetyViolation(f"A18: a second leader in term {term} offered a snapshot")
    index = message["index"]
    wanted = index > commit_index and log.term_at(index) != message["snapshot_term"]
    return Offer(wanted, answer(max(commit_index, index) + 1, reset=not wanted))


def acknowledgement_counts(message: Message, *, current_term: int, epoch: int) -> bool:
    """A4: pysyncobj's acknowledgements carry no term. Story: (1) the leader of term 2 sends 5, and
    the answer is delayed; (2) it is deposed, 5 is replaced in term 3, and it is elected again in
    term 4; (3) the old answer arrives, and the new 5 counts for a node that does not have it. So an
    answer counts only in its own term and on its own connection."""
    return bool(message["term"] == current_term and message["epoch"] == epoch)


def mask_non_voter(message: Message, *, may_vote: bool) -> Message:
    """A20: pysyncobj counts the acknowledgements of any member. Story: (1) node 2 leads term 1 and
    is cut off as the only holder of entry 4; (2) node 3 votes for node 1 in term 2 and acknowledges
    that term's entry 4, which is committed; (3) node 3 loses its disk and its promises; (4) it
    hears node 2 again and acknowledges the entry 4 of term 1, which makes a majority: two entries 4
    are committed. So the answer of a member that may not vote counts only as a sign of life."""
    if may_vote or not message["success"]:
        return message
    return message | {"success": False}


class VoteCount:
    """A13: pysyncobj counts vote messages, not voters. Story: a vote is sent again after a
    reconnect; the candidate has its own vote and the same other one twice, three of five, and
    leads beside another leader. So the second vote of a voter in a term is dropped."""

    def __init__(self) -> None:
        self._last_terms: dict[int, int] = {}

    def counts(self, term: int, voter: int) -> bool:
        """Whether this is the first vote of `voter` in `term`, the current term."""
        is_first = self._last_terms.get(voter) != term
        self._last_terms[voter] = term
        return is_first

    def voters_in(self, term: int) -> list[int]:
        """The other members whose votes in the current term have arrived."""
        return [voter for voter, last in self._last_terms.items() if last == term]


def needs_durable_log(message: Message, *, acknowledgements_wait: bool) -> bool:
    """Whether an outgoing message promises something about the disk: votes always do, and
    acknowledgements do in the default durability mode. pysyncobj sends both before any write.
    Story: (1) a node votes for node 2 and loses power before the vote is written; (2) it restarts
    and votes for node 3 in the same term; (3) both lead."""
    kind = message["type"]
    if kind in ("request_vote", "response_vote"):
        return True
    return acknowledgements_wait and kind == "next_node_idx" and bool(message["success"])


def deposes_leader(message: Message, *, current_term: int, is_leader: bool) -> bool:
    """C2, the leader's end: whether a higher_term message ends this node's leadership."""
    return is_leader and message["term"] > current_term
