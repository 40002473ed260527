"""Elections: when a member stands, whom it votes for, and whether it may vote.

pysyncobj starts an election only when this module asks for one:

* The connection to the leader broke (its process died): at once, staggered by rank, so that the
  members do not split their votes. A member does not wait for one that cannot win.
* The leader is connected but silent for `suspect_after_s` (it hangs, or the network is cut). The
  timeout grows up to eightfold where pauses are usual, as on an overloaded machine.
* There has been no leader since the start.

An election raises the term and so deposes a healthy leader. Therefore a member first asks for
pre-votes (Ongaro, "Consensus: bridging theory and practice", 9.6). A member that hears its leader,
or has a longer log, denies the pre-vote.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Final, NamedTuple

from replicated_exchange import native
from replicated_exchange.cluster.consensus import guard
from replicated_exchange.cluster.consensus.disk_gate import DiskGate
from replicated_exchange.cluster.consensus.founding import Founding
from replicated_exchange.cluster.consensus.raft import RaftCore
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.identity import Position
from replicated_exchange.cluster.replication.clock import NodeClock
from replicated_exchange.cluster.runtime import Message, Network
from replicated_exchange.cluster.storage.journal import Journal

STAGGER_S: Final = 0.015
"""Time between the attempts of members of consecutive rank."""
GRANT_S: Final = 0.060
"""A member that granted a pre-vote does not stand for this long. The time doubles with each of its
own rounds since the last stable leader: with slow disks an election takes longer, and a member that
stands during it deposes the winner."""
STALL_S: Final = 0.020
"""An event loop that is late by more than this has stalled."""
OTHERS_GO_FIRST_S: Final = 0.5
"""A member with a wrong clock stands after a majority has had no leader for this long: it may be
the only one with the last entries, and then no other member can win."""
_RETRY_AFTER_DENIAL_S: Final = 0.008
"""A member denies until it notices that the leader is gone, so the question is repeated soon."""
_TIMEOUT_PAUSES: Final = 2.0
_TIMEOUT_FACTOR_MAX: Final = 8.0
"""The timeout is twice the leader's longest recent pause, at most eight times `suspect_after_s`."""
_STALLS_DISCOUNTED: Final = 2.0
"""A message that arrives during a stall is read after it, or one turn of the loop later."""
_PAUSE_MEMORY_S: Final = 10.0
_CAMPAIGN_DOUBLINGS_MAX: Final = 5
_ROUND_DOUBLINGS_MAX: Final = 4

NO_LEADER_YET: Final = "there was no leader"
VOTERS_CHANGED: Final = "the voters have changed"

logger = system.logger(__name__)


class EndedTerm(NamedTuple):
    """The end of a term that had a leader, as one member has seen it (election_record.py)."""

    term: int
    leader_id: int
    until_s: float
    """When this member last heard the leader, or as the leader last heard a majority."""
    cause: str
    lacked_majority: bool = False
    """This member was the leader, and has stepped down because no majority answered."""


class ElectionTimer:
    """Timeouts and pre-vote rounds of one member. Pure; times are seconds of a monotonic clock."""

    __slots__ = native.slots_of("ElectionTimer")

    def __init__(
        self,
        node_id: int,
        members: tuple[int, ...],
        *,
        suspect_after_s: float,
        now_s: float,
        rng: random.Random,
    ) -> None:
        self.leader_id: int | None = None
        self.others = [member for member in members if member != node_id]
        self.majority = len(members) // 2 + 1
        self.voter_count = len(members)
        self.rank = members.index(node_id) if node_id in members else 0
        self.round = 0
        self.cause = NO_LEADER_YET
        """Reason for the latest round, for the log and the record of elections."""
        self.led_until_s = now_s
        """When this member last heard a leader or led."""
        self._node_id = node_id
        self._members = members
        self._suspect_after_s = self._timeout_s = suspect_after_s
        self._timeout_max_s = _TIMEOUT_FACTOR_MAX * suspect_after_s
        self._rng = rng
        self._deadline_s = now_s + suspect_after_s * (1 + rng.random())
        self._leader_since_s = now_s
        self._last_heard_s = float("-inf")
        self._longest_pause_s = 0.0
        """The longest recent silence of the leader. It fades within `_PAUSE_MEMORY_S`."""
        self._longest_stall_s = self._discounted_s = 0.0
        """This member's own stalls since it last heard the leader; see `stalled`."""
        self._busy_until_s = 0.0
        self._may_be_busy = False
        """Whether `expect_silence` has not been used since the leader's last message."""
        self._is_asking = False
        self._awaits_turn = False
        """The leader's connection has broken, and members of a lower rank stand first."""
        self._granted: set[int] = set()
        self._grants_end_s = 0.0
        self._round_doublings = self._campaign_doublings = 0

    def heard_leader(self, leader_id: int, now_s: float) -> None:
        """Restart the timeout: the leader of the current term has sent a message."""
        if leader_id == self.leader_id:
            pause_s = now_s - self._last_heard_s
            kept = max(0.0, 1.0 - pause_s / _PAUSE_MEMORY_S)
            self._longest_pause_s = max(pause_s, self._longest_pause_s * kept)
            usual_s = min(_TIMEOUT_PAUSES * self._longest_pause_s, self._timeout_max_s)
            self._timeout_s = max(self._suspect_after_s, usual_s)
        self._follow(leader_id, now_s)
        self._last_heard_s = now_s
        self._may_be_busy = True
        self._deadline_s = max(now_s + self._timeout_s + self._stagger_s(), self._busy_until_s)

    def leads(self, now_s: float) -> None:
        """Restart the timeout: this member is the leader."""
        self._follow(self._node_id, now_s)
        self._deadline_s = now_s + self._suspect_after_s

    def _follow(self, leader_id: int, now_s: float) -> None:
        """Only a stable leader resets the doublings, which exist for leaders that are deposed right
        after their election. `expect_silence` does not carry over to another leader."""
        self.led_until_s = now_s
        self._is_asking = self._awaits_turn = False
        self._longest_stall_s = self._discounted_s = 0.0
        if leader_id != self.leader_id:
            self.leader_id, self._leader_since_s = leader_id, now_s
            self._busy_until_s = 0.0
        elif now_s - self._leader_since_s > self._suspect_after_s:
            self._campaign_doublings = self._round_doublings = 0

    def lost_connection(self, peer_id: int, now_s: float) -> None:
        """If the broken connection was the leader's, do not wait for the timeout."""
        if peer_id == self.leader_id:
            self._deadline_s = min(self._deadline_s, now_s + self._stagger_s())
            self.leader_id = None
            self._awaits_turn = True
            self._busy_until_s = 0.0
            self.cause = f"the connection to node {peer_id} was closed"

    def stepped_down(self, now_s: float) -> None:
        """This member no longer leads: let the others stand first."""
        if self.leader_id == self._node_id:
            self.leader_id = None
            self.cause = f"node {self._node_id} stepped down"
            self._deadline_s = now_s + self._suspect_after_s

    def new_epoch(self, first_id: int, now_s: float) -> None:
        """The voters have changed: stand without a timeout, after node `first_id`."""
        order = sorted(self._members, key=lambda member: member != first_id)
        self._deadline_s = now_s + order.index(self._node_id) * STAGGER_S
        self.cause = VOTERS_CHANGED

    @property
    def deadline_s(self) -> float:
        """When this member starts its next round, unless it hears a leader."""
        return self._deadline_s

    @property
    def is_asking(self) -> bool:
        """Whether a round of pre-votes is open."""
        return self._is_asking

    def stalled(self, late_s: float) -> None:
        """Do not count a stall of this member as silence of the leader. The discount is limited,
        because a live leader is heard after a stall.

        Story: (1) a member that was away applies 500 entries, a few per turn of the loop; (2) the
        leader hangs; (3) if every turn were discounted, the third member would be denied its
        pre-vote until the last entry is applied."""
        self._deadline_s += late_s
        self._longest_stall_s = max(self._longest_stall_s, late_s)
        limit_s = max(_STALLS_DISCOUNTED * self._longest_stall_s, self._timeout_max_s)
        discount_s = min(late_s, limit_s - self._discounted_s)
        self._discounted_s += discount_s
        self._last_heard_s += discount_s

    def expect_silence(self, until_s: float) -> None:
        """The leader may be busy until then: only a broken connection starts an election. Counts
        once per message of the leader, which finished the later parts of a backlog long ago."""
        if self.leader_id is not None and self._may_be_busy:
            self._may_be_busy = False
            self._busy_until_s = until_s
            self._deadline_s = max(self._deadline_s, until_s)

    def starts_round(self, now_s: float) -> bool:
        """Start a round of pre-votes if the timeout has expired. Each round lasts twice as long as
        the last: on a slow network, rounds that end before their answers would repeat for ever."""
        if now_s < self._deadline_s:
            return False
        self.round += 1
        self._note_silence(now_s)
        self._granted = {self._node_id}
        self._is_asking = True
        self._awaits_turn = False
        factor = 1 << self._round_doublings
        self._round_doublings = min(self._round_doublings + 1, _ROUND_DOUBLINGS_MAX)
        self._grants_end_s = now_s + GRANT_S * factor
        # The random part keeps two members from colliding in every round.
        round_s = (0.030 + 0.030 * self._rng.random()) * factor
        self._deadline_s = now_s + round_s + self._stagger_s()
        return True

    def other_stands(self, now_s: float) -> None:
        """Note the cause of another member's election. While the leader is heard, pre-votes are
        denied, so the leader itself has asked for that election."""
        if self.leader_id is not None and now_s - self._last_heard_s < self._suspect_after_s:
            self.cause = f"node {self.leader_id} handed over"
        else:
            self._note_silence(now_s)

    def _note_silence(self, now_s: float) -> None:
        if self.leader_id not in (None, self._node_id):
            silence_ms = 1000 * (now_s - self._last_heard_s)
            self.cause = f"node {self.leader_id} was silent for {silence_ms:,.0f} ms"

    def grants(
        self, peer_id: int, message: Message, *, now_s: float, term: int, last: Position
    ) -> bool:
        """Whether this member, whose log ends at `last`, grants a pre-vote. If so, it leaves the
        sender time to win. Of two members with equal logs that ask each other, the lower id goes
        first: two elections in one term would split the votes and cost a whole round."""
        hears_leader = self.leader_id is not None and (
            now_s - self._last_heard_s < self._timeout_s or now_s < self._busy_until_s
        )
        if self.leader_id == self._node_id or hears_leader:
            return False
        theirs = _log_end(message)
        needs_every_survivor = self.majority == len(self.others)
        if theirs < last and self._awaits_turn and needs_every_survivor:
            # The sender cannot win without this member's vote, so waiting for it would be in vain.
            self._deadline_s = now_s
        if theirs < last or message["term"] <= term:
            return False
        if self._is_asking and theirs == last and self._node_id < peer_id:
            return False
        self._is_asking = self._awaits_turn = False
        self._deadline_s = max(self._deadline_s, now_s + GRANT_S * (1 << self._round_doublings))
        return True

    def wins_round(self, peer_id: int, message: Message, now_s: float) -> bool:
        """Count an answer to a pre-vote; return whether it completes a majority.

        Grants expire. Story: (1) the others grant; (2) the member is suspended before it reads the
        grants; (3) another member leads for a minute; (4) the old grants depose that leader.

        The wait for the real votes doubles after each failed election: each vote waits for two
        disks, and with slow disks terms that end before their votes would repeat for ever."""
        if not self._is_asking or message["round"] != self.round or now_s > self._grants_end_s:
            return False
        if not message["granted"]:
            self._deadline_s = min(self._deadline_s, now_s + _RETRY_AFTER_DENIAL_S)
            return False
        self._granted.add(peer_id)
        if len(self._granted) < self.majority:
            return False
        self._is_asking = False
        wait_s = (0.1 + 0.1 * self._rng.random()) * (1 << self._campaign_doublings)
        self._campaign_doublings = min(self._campaign_doublings + 1, _CAMPAIGN_DOUBLINGS_MAX)
        self._deadline_s = now_s + wait_s
        return True

    def _stagger_s(self) -> float:
        """Return this member's delay, by its rank among the members other than the leader."""
        rank = self._members.index(self._node_id)
        if self.leader_id is not None and self.leader_id < self._node_id:
            rank -= 1
        return rank * STAGGER_S


class Elections:
    """The election messages of one member, and its right to vote.

    A node that lost its disk has forgotten its votes and acknowledgements. Story: (1) leader N and
    follower W have entry 5 on disk, so it is committed; (2) W loses its disk and starts empty; (3)
    N is cut off; (4) the third node, which never had 5, gets W's vote: 5 is lost. Or W votes for X,
    forgets it, and votes for Y in the same term. A backup or any other copy has the same defect.

    So a node without its own voter's marker (storage/marker.py) asks every other member for its
    position. It becomes a voter when its disk has every entry that any of them had, and it has
    given up its vote in every term that any of them had seen. Unless it has heard a leader, it also
    needs the permission of `founding`, as the members of a new cluster do. `set_voter(may_vote)`
    durably writes or removes the marker, and `site_may_lead()` is False while an election is of no
    use.
    """

    def __init__(
        self,
        timer: ElectionTimer,
        journal: Journal,
        core: RaftCore,
        gate: DiskGate,
        network: Network,
        clock: NodeClock,
        *,
        may_vote: bool,
        set_voter: Callable[[bool], None],
        schedule_tick: Callable[[], None],
        founding: Founding | None = None,
        site_may_lead: Callable[[], bool] = lambda: True,
    ) -> None:
        self.may_vote = may_vote
        self.campaigns = 0
        self.asked_term = 0
        """The latest term in which a candidate has asked for this member's vote."""
        self._timer = timer
        self._journal = journal
        self._core = core
        self._gate = gate
        self._network = network
        self._clock = clock
        self._set_voter = set_voter
        self._schedule_tick = schedule_tick
        self._founding = founding
        self._site_may_lead = site_may_lead
        self._has_heard_leader = False
        self._votes = guard.VoteCount()
        self._positions: dict[int, tuple[int, Position]] = {}
        """Without the right to vote: term and end of log of each member that has answered."""
        self._abstained_at: int | None = None
        """The ticket of the flush that makes the abstention durable."""
        self._cut_off_until_s = 0.0
        """When too few members were last connected for any of them to win."""
        self._denied: tuple[int, Message, float] | None = None
        """The last pre-vote, if it was denied: the sender, the question, and when it arrived."""

    def lost_connection(self, peer_id: int, now_s: float) -> None:
        """A leader's connections break one after another. If this member has just denied a pre-vote
        because its own was still open, it answers again, so the sender need not ask again."""
        was_leader = peer_id == self._timer.leader_id
        self._timer.lost_connection(peer_id, now_s)
        if was_leader and self._denied is not None:
            sender_id, question, asked_s = self._denied
            if sender_id != peer_id and now_s - asked_s < GRANT_S:
                self._answer_pre_vote(sender_id, question, now_s)
        self.stand_if_due(now_s)

    def stand_if_due(self, now_s: float) -> None:
        """Ask for pre-votes if the timeout has expired and the disk can store this node's vote."""
        if len(self._network.connected) + 1 < self._timer.majority:
            self._cut_off_until_s = now_s
        if self._gate.hangs or self._gate.holds_vote_request or not self._may_stand(now_s):
            return
        if self._site_may_lead() and self._timer.starts_round(now_s):
            question = self._position("pre_vote", self._core.term + 1)
            for peer_id in self._network.connected:
                self._clock.ask(peer_id)  # the peer's time arrives before its pre-vote
                self._network.send(peer_id, question | {"round": self._timer.round})

    def ask_again(self, peer_id: int) -> None:
        """A voter has just entered this epoch, and has dropped an earlier question."""
        if self._timer.is_asking and peer_id in self._network.connected:
            question = self._position("pre_vote", self._core.term + 1)
            self._network.send(peer_id, question | {"round": self._timer.round})

    def _may_stand(self, now_s: float) -> bool:
        leaderless_s = now_s - max(self._timer.led_until_s, self._cut_off_until_s)
        return self.may_vote and (self._clock.agrees or leaderless_s >= OTHERS_GO_FIRST_S)

    def handle(self, peer_id: int, message: Message, now_s: float) -> None:
        """Process a message about elections. An exception must stop the node."""
        core = self._core
        timer = self._timer
        match message["type"]:
            case "pre_vote":
                self._answer_pre_vote(peer_id, message, now_s)
                if timer.leader_id is None:
                    self.stand_if_due(now_s)
            case "response_pre_vote":
                if not message["granted"] and message["term"] > core.term and not core.is_leader:
                    core.adopt_term(peer_id, message["term"])  # or it would be denied for ever
                if timer.wins_round(peer_id, message, now_s):
                    self._campaign(now_s)
            case "campaign_now":
                if message["term"] == core.term and peer_id == timer.leader_id:
                    timer.cause = f"node {peer_id} handed over"
                    self._campaign(now_s)
            case "request_vote":
                self.asked_term = message["term"]
                timer.other_stands(now_s)
                if self._may_elect(message) and self._gate.has_room():  # a vote is written, too
                    core.deliver(peer_id, message)
            case "response_vote":
                is_current = self.may_vote and message["term"] == core.term
                if is_current and self._votes.counts(core.term, peer_id):  # A13
                    core.deliver(peer_id, message)
            case "position_request" if not self._hides_empty_log():
                self._network.send(peer_id, self._position("position", core.term))
            case "position" if not self.may_vote:
                # The first answer counts: later entries cannot rest on a forgotten promise.
                self._positions.setdefault(peer_id, (message["term"], _log_end(message)))

    def voters_in(self, term: int) -> list[int]:
        """The other members that have voted for this one in the current term."""
        return self._votes.voters_in(term)

    def _answer_pre_vote(self, peer_id: int, question: Message, now_s: float) -> None:
        term = self._core.term
        last = self._journal.last_term, self._journal.last_index
        granted = (
            self._may_elect(question)
            and not self._gate.hangs
            and self._timer.grants(peer_id, question, now_s=now_s, term=term, last=last)
        )
        self._denied = None if granted else (peer_id, question, now_s)
        answer = {"type": "response_pre_vote", "term": term, "granted": granted}
        self._network.send(peer_id, answer | {"round": question["round"]})

    def _campaign(self, now_s: float) -> None:
        if self._may_stand(now_s):
            self.campaigns += 1
            term = self._core.term + 1
            logger.info("standing for election in term %d: %s", term, self._timer.cause)
            self._core.campaign()
            self._schedule_tick()

    def _position(self, kind: str, term: int) -> Message:
        index, last_term = self._journal.last_index, self._journal.last_term
        return {"type": kind, "term": term, "last_log_index": index, "last_log_term": last_term}

    # --- the right to vote ---

    def ask_for_positions(self, now_s: float) -> None:
        """Without the right to vote: ask the members that have not answered yet."""
        if self._founding is not None:
            last = self._journal.last_term, self._journal.last_index
            is_free = self.may_vote or self._has_heard_leader
            self._founding.note(last, None if is_free else self._positions, now_s)
        for peer_id in self._timer.others:
            if not self.may_vote and peer_id not in self._positions:
                self._network.send(peer_id, {"type": "position_request"})

    def _hides_empty_log(self) -> bool:
        is_free = self.may_vote or self._has_heard_leader
        return not is_free and self._founding is not None and self._founding.alone_knows_of_log

    def _covers_all(self, last: Position) -> bool:
        """Whether all members have answered, and a log that ends at `last` has their entries."""
        heard = self._positions.values()
        covers = len(heard) == len(self._timer.others) and all(last >= end for _, end in heard)
        return covers and self._is_permitted(last)

    def _is_permitted(self, last: Position) -> bool:
        if self._has_heard_leader or self._founding is None:
            return True
        return not self._founding.obstacle(last, self._positions)

    def _may_elect(self, request: Message) -> bool:
        """A node without the right to vote still votes for a candidate that has every entry, in a
        term that no member had seen: that vote cannot lose an entry. So a cluster whose folders are
        all copies elects the member with the most complete log once all members are up."""
        return self.may_vote or (
            self._covers_all(_log_end(request)) and request["term"] > self._highest_term()
        )

    def _highest_term(self) -> int:
        return max(term for term, _ in self._positions.values())

    def seek_vote(self) -> None:
        """Take the next step towards the right to vote: catch up, abstain, write the marker."""
        if self.may_vote:
            return
        self._has_heard_leader |= self._timer.leader_id is not None
        durable_index = self._journal.durable_index
        durable_last = (self._journal.term_at(durable_index) or 0, durable_index)
        if self._abstained_at is not None:
            if self._gate.is_served(self._abstained_at):
                self._set_voter(True)
                self.may_vote = True
                logger.info("this node may vote")
        elif self._covers_all(durable_last):
            self._core.abstain(self._highest_term())
            self._abstained_at = self._gate.ticket
            self._gate.flush()

    def grant_vote(self) -> None:
        """Take the right to vote as a new voter, which has promised nothing in its epoch."""
        if not self.may_vote:
            self._set_voter(True)
            self.may_vote = True

    def revoke_vote(self) -> None:
        """Give up the right to vote and seek it again. A running campaign fails."""
        self._set_voter(False)
        self.may_vote = False
        self._positions = {}
        self._abstained_at = None
        self._has_heard_leader = False


def _log_end(message: Message) -> Position:
    return message["last_log_term"], message["last_log_index"]
