"""The safety rules between the network and pysyncobj.

pysyncobj 0.3.17 has faults that lose acknowledged entries; docs/consensus.md lists them as A1, A2
and so on. Every message to or from it passes these rules. They are pure functions that do not
change their arguments, so each can be tested, simulated and removed alone. Each docstring describes
the failure that its rule prevents.
"""

from __future__ import annotations

from typing import NamedTuple

from cluster.runtime import Message
from cluster.storage.journal import Journal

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
    """Decide on an append_entries before pysyncobj sees it.

    A2: a message without prevLogIdx is pysyncobj's way to send a snapshot. Story: (1) entries 6-7
    of a leader that is gone are in our log, never committed; (2) the new one sends a piece of its
    snapshot, and its commit index 7 with it; (3) we apply the old 6-7. So it is refused: snapshots
    travel beside pysyncobj.

    A18: an append_entries of our own term while we lead. Story: (1) a disk has lost a vote, and its
    node votes twice in a term; (2) both candidates lead; (3) each commits a 9 of its own. Stop.

    C2: an append_entries of a lower term. Story: (1) a leader is cut off, and another elected; (2)
    it comes back, and its messages get no answer; (3) it never learns of its end, and its clients
    wait for it. So it is told the term.

    C7: the commit index is limited. Story: (1) a member was away for an hour; (2) the leader's
    commit index lets it apply that hour in one tick; (3) it answers nobody for seconds, and does
    not hear that the leader dies.

    Without room (`has_room`: our disk does not keep up) entries are taken for lost on their way. We
    ask for them when there is room, and not before, or they would come again with each heartbeat.
    """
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
    """How many of the entries, from the first on, the log has already.

    A19: a conflict at or below the commit index. Story: (1) 9 is committed and the client told; (2)
    a leader without it, which there must not be, sends another 9; (3) pysyncobj logs a line and
    replaces it. Stop.
    """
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
    """Deliver the entries but for the first `known`, and a commit index of `commit_limit` at most.

    A1: pysyncobj deletes everything after prevLogIdx on every append_entries, also when the
    entries match. Story: (1) the leader sends [3-4] [5-6], the link breaks, and after two resets it
    sends [3-4] [5-6] again; (2) the follower has acknowledged 3-6, and 5-6 are committed by that;
    (3) the second [3-4] arrives and cuts 5-6 off; (4) the leader dies before [5-6] arrives again;
    (5) the follower, being one of two, elects itself without 5-6, which clients were told. So only
    what is new, or really conflicts, is delivered, and the answer vouches only for what this
    message vouched for.
    """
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
    """Let pysyncobj note the leader (an empty message about our own last entry), and answer with
    the place from which the leader should send; it does so if it is to `reset`.

    C5: a conflict. Story: (1) a leader that was cut off has appended 5,000 entries; (2) it follows
    again, and the new one steps back by one of them in each round trip; (3) for seconds one more
    lost node is a lost majority. So the answer names the first index of the conflicting term.
    """
    next_index = min(log.last_index + 1, message["prevLogIdx"])
    if known_term is not None:
        if next_index <= commit_index:
            raise SafetyViolation(
                f"A19: entry {next_index} is committed with term {known_term}, "
                f"the leader of term {message['term']} has term {message['prevLogTerm']} for it"
            )
        while next_index - 1 > commit_index and log.term_at(next_index - 1) == known_term:
            next_index -= 1
    # The leader has all that is committed. An old message about entries that our journal has
    # forgotten must not send it back behind that, to a snapshot that nobody needs.
    next_index = max(next_index, commit_index + 1, log.first_index + 1)
    return Delivery(_heartbeat(message, log, 0), reply=answer(next_index, reset=reset))


class Offer(NamedTuple):
    """What to do with a snapshot that a peer offers: `reply` to it, and take it if `wanted`."""

    wanted: bool
    reply: Message


def check_snapshot_offer(
    message: Message, log: Journal, *, current_term: int, commit_index: int, is_leader: bool
) -> Offer:
    """Decide on a leader's offer of a snapshot, which it makes when it no longer has the entries
    that it thinks we need.

    A12: an older snapshot would roll our state back. Story: (1) a slow answer of ours makes the
    leader believe that we need entry 5, which it no longer has; (2) meanwhile we have applied up to
    100 and acknowledged it; (3) the snapshot after entry 50 replaces state and log: what we vouched
    for is gone. So nothing is taken that we have applied, or hold with the same term; the answer
    names the entry after it, which the leader has. (The end of our log would be no answer: with a
    conflict between the two the leader would go back to the snapshot for ever.)

    An offer that is wanted is answered as well, with nothing new, so that the leader knows that a
    majority hears it.

    A18 and C2 as for append_entries.
    """
    term = message["term"]
    if term < current_term:
        return Offer(False, {"type": "higher_term", "term": current_term})
    if term == current_term and is_leader:
        raise SafetyViolation(f"A18: a second leader in term {term} offered a snapshot")
    index = message["index"]
    wanted = index > commit_index and log.term_at(index) != message["snapshot_term"]
    return Offer(wanted, answer(max(commit_index, index) + 1, reset=not wanted))


def acknowledgement_counts(message: Message, *, current_term: int, epoch: int) -> bool:
    """A4: an acknowledgement carries no term in pysyncobj. Story: (1) a leader of term 2 sends 5,
    the answer stays on the way; (2) it is deposed, 5 is replaced by another 5 of term 3, and it is
    elected again in term 4; (3) the old answer arrives, and the new 5 counts as held by a node that
    holds nothing of it. So an answer counts only in its own term and on its own connection."""
    return bool(message["term"] == current_term and message["epoch"] == epoch)


def mask_non_voter(message: Message, *, may_vote: bool) -> Message:
    """A20: pysyncobj counts what any member acknowledges. Story: (1) node 2 leads term 1 and is cut
    off with entry 4 on itself only; (2) node 3 votes for node 1 in term 2, and acknowledges the
    entry 4 of that term, which is committed; (3) node 3 loses its disk, and with it what it has
    promised; (4) it hears node 2 again, takes the entry 4 of term 1, and its acknowledgement makes
    a majority: two entries 4 are committed. So what a member says that may not vote counts as a
    sign of life and for nothing else, until it has heard every other member and has caught up."""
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


def needs_durable_log(message: Message, *, acknowledgements_wait: bool) -> bool:
    """Whether a message out promises something about our disk: votes always do, acknowledgements
    of entries unless the cluster runs in a weaker durability mode. pysyncobj sends both before any
    write. Story: (1) we vote for node 2, and lose power before the vote is written; (2) we come
    back, and vote for node 3 in the same term; (3) both lead."""
    kind = message["type"]
    if kind in ("request_vote", "response_vote"):
        return True
    return acknowledgements_wait and kind == "next_node_idx" and bool(message["success"])


def deposes_leader(message: Message, *, current_term: int, is_leader: bool) -> bool:
    """C2, the leader's end: whether a higher_term message ends this node's leadership."""
    return is_leader and message["term"] > current_term
