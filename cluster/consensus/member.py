"""One member's consensus: propose(payload) on the leader, apply(index, term, payload) on all.

The normal case takes the direct path:
1. Leader, `propose`: the entry goes to the followers and to the disk.
2. Follower, `_take_next_entry`: it writes the entry and acknowledges it after the sync.
3. Leader, `_advance`: a majority has the entry, so the leader commits and applies it.
All other messages take the general path: `_handle` passes them through guard.py to pysyncobj.
The *fast path* is the same three steps in the compiled core. It runs in the place of this file
while `_review_fast_path` allows it, and works on the fields of the same objects.

When the leader is killed, its successor goes through this file and election.py:
1. `_disconnected` calls `Elections.lost_connection`, which asks for pre-votes at once.
2. `Elections.handle` counts a majority; the next `_tick` raises the term and asks for votes.
3. `Elections.handle` passes the votes to pysyncobj, which appends the empty entry of the new term.
4. `_advance` commits that entry, and `_note_changes` reports `is_ready`: the node takes orders.

A node that is not a voter takes no part in this. Its entries come from observer.py.

A *beat* is this node's periodic look at its timeouts. A *tick* lets pysyncobj act, and runs only if
there is work. An `epoch` that comes with a peer numbers the connection to that peer. The epoch of
the voters has the key "era" in messages (epochs.py). docs/internals/safety-rules.md lists the
safety rules, such as A4.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from replicated_exchange import native
from replicated_exchange.cluster.clocks.routine import heartbeat_timers
from replicated_exchange.cluster.consensus import guard
from replicated_exchange.cluster.consensus.disk_gate import DiskGate
from replicated_exchange.cluster.consensus.election import (
    STALL_S,
    VOTERS_CHANGED,
    Elections,
    ElectionTimer,
    EndedTerm,
)
from replicated_exchange.cluster.consensus.epochs import Epochs, Site
from replicated_exchange.cluster.consensus.founding import Founding
from replicated_exchange.cluster.consensus.log_feed import LogFeed
from replicated_exchange.cluster.consensus.observer import Observer
from replicated_exchange.cluster.consensus.raft import RaftCore
from replicated_exchange.cluster.consensus.snapshot_link import SnapshotLink
from replicated_exchange.cluster.consensus.voter_links import VoterLinks
from replicated_exchange.cluster.fast_path import NO_FAST_PATH
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.timings import PEER_STALL_FACTOR, Pauses
from replicated_exchange.cluster.members.identity import Introductions
from replicated_exchange.cluster.members.membership import Membership
from replicated_exchange.cluster.replication.clock import MESSAGES as CLOCK_MESSAGES
from replicated_exchange.cluster.replication.clock import NodeClock
from replicated_exchange.cluster.replication.member_view import MemberView
from replicated_exchange.cluster.replication.outages import Outages
from replicated_exchange.cluster.runtime import Message, Runtime, Timer
from replicated_exchange.cluster.server.lasting import StallLevel
from replicated_exchange.cluster.settings import Durability, NodeSettings
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage
from replicated_exchange.cluster.snapshots.replay_check import Replay
from replicated_exchange.cluster.snapshots.transfer import DayFiles
from replicated_exchange.cluster.storage.epoch_entries import proven_commit_index

_REPLAY_ENTRIES_PER_TURN: Final = 10
"""Few, so that the node answers for its status also if each entry is full of long work."""
_LEADER_SILENCE_S: Final = 1.0
_ANNOUNCE_AFTER_S: Final = 0.002
"""The leader waits this long for a next batch, which announces the commit index at no cost."""
_STANDBY_LAG_MAX: Final = 100
"""Entries that a new standby may lack. It publishes once it has applied them."""
_IDLE_AFTER_S: Final = 1.0
"""A member beats less often once its log has not changed for this long."""
_IDLE_HEARTBEAT: Final = 0.33
"""An idle leader's interval, as a share of the followers' timeout: they still hear three."""
_IDLE_PERIOD_S_MAX: Final = 0.05
_OF_OTHER_PARTS: Final = frozenset(
    {"availability", "elections", "ended_term", "items_request", "items", "state_hash"}
)

logger = system.logger(__name__)


class Consensus:
    """One member of the cluster. All methods and callbacks run on the event loop.

    * `apply(index, term, payload)`: once per committed batch, in order.
    * `on_commit()`: on the leader, between commit and apply; the time to propose the next batch.
    * `may_take_long()`: whether applying the committed batch may outlast the followers' timeout.
    * `on_change()`: role, term, leader, standby or the verdict on this node's clock has changed.
    * `on_fatal(error)`: the process must stop: a broken disk, a violated safety rule, or a bug.
    * `on_connected(peer_id)`, `on_other(peer_id, message)`: for the parts of a node that talk to
      their peers beside the consensus.
    """

    __slots__ = native.slots_of("Consensus")

    def __init__(
        self,
        settings: NodeSettings,
        storage: NodeStorage,
        runtime: Runtime,
        membership: Introductions,
        *,
        members: MemberView,
        apply: Callable[[int, int, bytes], None],
        on_commit: Callable[[], None],
        may_take_long: Callable[[], bool],
        on_change: Callable[[], None],
        on_fatal: Callable[[BaseException], None],
        on_connected: Callable[[int], None],
        on_other: Callable[[int, Message], None],
        may_vote: bool,
        founding: Founding,
        set_voter: Callable[[bool], None],
        derived: Callable[[], dict[str, object]],
        replay: Replay,
        day_files: DayFiles,
        on_snapshot_received: Callable[[int], None],
        on_diverged: Callable[[str], None],
        wall_clock_ns: Callable[[], int],
        steady_clock_ns: Callable[[], int],
        rng: random.Random,
    ) -> None:
        node_id = settings.node_id
        voters = settings.identity.members
        # Once the members have changed through the log, this node may be one that has yet to join.
        is_stranger = members.known.find(node_id) is None and not members.known.serial
        if len(voters) < 3 or is_stranger:
            raise ValueError(
                f"nodes: {sorted(settings.raft_addresses)}; a cluster has at least 3 members, "
                f"this one (node {node_id}) among them"
            )
        self.journal = journal = storage.journal
        self.voters = voters
        self.observer: Observer | None = None
        """Set while this node observes."""
        self.site: Site | None = None
        """Set before the start if there are two sites."""
        self.fast_path = NO_FAST_PATH
        self.pauses = Pauses()
        self.is_standby = False
        self.leader_changes = 0
        self.ended_term: EndedTerm | None = None
        """The last leader that this process has followed or been, before the present one."""
        self.disk_reports: dict[int, bool] = {}
        """Whether each connected peer is short of room, once it has said so (disk_space.py)."""
        self._settings = settings
        self._runtime = runtime
        self._time = runtime.time
        self._membership = membership
        self._on_change = on_change
        self._on_fatal = on_fatal
        self._on_connected = on_connected
        self._on_other = on_other
        self._acknowledgements_wait = settings.durability is Durability.MAJORITY_DISK
        self._delivery: guard.Delivery | None = None
        """The append_entries that pysyncobj is answering at this moment."""
        self._leader_position = (0, 0, 0.0)
        """Term and commit index of the leader, and when it sent them. The fast path writes this
        plain tuple, too."""
        self._followed_id = 0
        """The leader that has sent them."""
        self._last_view: tuple[Any, ...] = ()
        """The values that `_note_changes` has last reported."""
        self._last_leader: int | None = None
        self._led_term = 0
        """The term that this node led at the last `_note_changes`; 0 if it did not lead."""
        self._was_ready = False
        """`is_ready` at the last `_note_changes`."""
        self._stall_level = StallLevel()
        self._beat_due_s = self._time()
        self._busy_s = self._beat_due_s
        """When this node last had work. It is idle from `_IDLE_AFTER_S` later."""
        self._beat_index = 0
        """The end of the log at the last beat that has found work."""
        self._idle_beat: Timer | None = None
        """The next beat, if it is later than `heartbeat_ms`."""
        self._skips_answer = False
        """Whether the last heartbeat of an idle leader was left unanswered."""
        self._announcement: Timer | None = None
        """Sends the commit index, unless a next batch does so first."""
        self._tick_scheduled = False
        self._ticking = False
        self._failed = False
        self._stopped = False
        self._is_replaying = True
        self.links = runtime.network(
            settings,
            membership,
            on_message=self._received,
            on_connected=self._connected,
            on_disconnected=self._disconnected,
        )
        """The connections to all nodes. `network` has those to voters."""
        self.network = network = VoterLinks(self.links)
        self.clock = NodeClock(
            node_id, settings.max_clock_difference_ms, network, wall_clock_ns, steady_clock_ns
        )
        self.clock.log_reached(storage.replica.last_time_ns)
        self.outages = Outages(storage.replica, self.clock)
        self._new_core = partial(
            RaftCore,
            settings,
            journal,
            network,
            apply=apply,
            on_commit=on_commit,
            may_take_long=may_take_long,
            reply=self._reply,
            offer_snapshot=self._offer_snapshot,
        )
        self._core: RaftCore = self._new_core(voters=voters, base_index=storage.base_index)
        self._rng = rng
        self._set_voter = set_voter
        self._founding = founding
        self._timer = self._new_timer()
        self.snapshots: SnapshotLink = SnapshotLink(
            settings,
            storage,
            runtime,
            network,
            self._core,
            self._timer,
            derived=derived,
            replay=replay,
            wall_clock_ns=wall_clock_ns,
            day_files=day_files,
            on_received=on_snapshot_received,
            on_diverged=on_diverged,
            on_fatal=on_fatal,
        )
        self._gate = DiskGate(
            journal, runtime, network, on_durable=self._durable, on_error=self.fail
        )
        self.elections = self._new_elections(may_vote)
        self.feed = LogFeed(self, runtime.time)
        self.epochs: Epochs = Epochs(self, node_id, members, storage.replica, rng)
        self._members = members
        members.listen(self._members_changed)
        if node_id not in voters:
            self.observer = self._new_observer()

    def _new_timer(self) -> ElectionTimer:
        return ElectionTimer(
            self._settings.node_id,
            self.voters,
            suspect_after_s=self._settings.suspect_after_ms / 1000,
            now_s=self._time(),
            rng=self._rng,
        )

    def _new_elections(self, may_vote: bool) -> Elections:
        return Elections(
            self._timer,
            self.journal,
            self._core,
            self._gate,
            self.network,
            self.clock,
            may_vote=may_vote,
            set_voter=self._set_voter,
            schedule_tick=self._schedule_tick,
            founding=self._founding,
            site_may_lead=lambda: self.site is None or self.site.may_stand(),
        )

    def _new_observer(self) -> Observer:
        observer = Observer(
            self._settings.node_id,
            self.journal,
            self._core,
            self._gate,
            self.links,
            self.snapshots,
            self._runtime,
            self._apply,
        )
        observer.is_awaited = self.site is not None and self.site.is_awaited
        return observer

    def reconfigure(self, voters: tuple[int, ...], *, observes: bool = False) -> None:
        """Continue among these voters, with the same journal, state and connections. A leader steps
        down. This node observes if it is not one of them, or if `observes` is set.

        The caller ensures that the old and the new voters cannot both commit. It must not call this
        from `apply` or another callback."""
        assert not self._ticking, "other voters inside a tick"
        if self.is_leader:
            self._core.step_down()
            self._note_changes()
        if self.observer is not None:
            self.observer.stop()
        old_core = self._core
        campaigns = self.elections.campaigns
        self._cancel_announcement()
        self._end_idleness()
        self._gate.drop_held()  # O5
        self._note_end_of_term()
        # A node without connections is starting, and only finds its voters in its log.
        has_other_voters = voters != self.voters and bool(self.links.connected)
        self.voters = voters
        self._leader_position = (0, 0, 0.0)
        # A RaftCore and a timer have fixed members, so each epoch needs new ones.
        self._core = self._new_core(voters=voters, base_index=old_core.applied_index)
        self._core.commit(old_core.commit_index)
        self._timer = self._new_timer()
        if has_other_voters:
            self._timer.cause = VOTERS_CHANGED
            if self.ended_term is not None:
                self.ended_term = self.ended_term._replace(cause=VOTERS_CHANGED)
        self.snapshots.rebind(self._core, self._timer)
        self.elections = self._new_elections(self.elections.may_vote)
        self.elections.campaigns = campaigns
        is_voter = self._settings.node_id in voters and not observes
        self.observer = None if is_voter else self._new_observer()
        for peer_id in self.links.connected:
            if self._is_voter(peer_id):
                self._voter_connected(peer_id)
            elif peer_id in self.network.ids:
                self._voter_left(peer_id)
        self._tick()

    def _members_changed(self, before: Membership, now: Membership) -> None:
        # An entry is being applied, and the voters must not change inside that callback. After a
        # replay, `start` follows only the last membership.
        if not self._is_replaying:
            self._runtime.call_soon(self._follow_members)

    def _follow_members(self) -> None:
        if not self._stopped:
            self.links.follow({member.id: member.raft for member in self._members.known.nodes})
            self.or_fail(self.epochs.settle)

    def end_epoch(self) -> None:
        """Send the last commit index of this epoch, and forget what was promised in it."""
        self._announce_commit()
        if self.is_leader:
            self._core.step_down()
            self._note_changes()
        self._gate.drop_held()
        self._membership.forget_acknowledgements()

    def elect_now(self, first_id: int) -> None:
        """Start the first election of an epoch. Node `first_id` stands first."""
        self._end_idleness()
        self._timer.new_epoch(first_id, self._time())
        self.elections.stand_if_due(self._time())

    async def start(self) -> None:
        """Replay the committed entries, then connect to the peers."""
        self._core.doTick(0)  # pysyncobj expects no message before its first tick
        await self._replay()
        self._is_replaying = False
        if self._members.known.serial or self.site is not None:
            self._follow_members()
        await self.links.start()
        self._beat_due_s = self._time()
        self._beat()
        self.snapshots.start()

    async def _replay(self) -> None:
        known = min(self.journal.recovered_commit_index, self.journal.last_index)
        # E4: the stored commit index may lag, but the first entry of an epoch proves that the stop
        # entry before it is committed.
        if (proven := proven_commit_index(self.journal, known)) > known:
            known = proven
            self.journal.setRaftCommitIndex(proven)
        first = self.applied_index
        started_s = reported_s = self._time()
        while self.applied_index < known:
            self._core.apply_recovered(min(self.applied_index + _REPLAY_ENTRIES_PER_TURN, known))
            if self._time() - reported_s > 1:
                reported_s = self._time()
                logger.info("replay: log entry %d of %d", self.applied_index, known)
            await asyncio.tasks.sleep(0)
        replayed = self.applied_index - first
        logger.info("replayed %d log entries in %.2f s", replayed, self._time() - started_s)

    async def close(self) -> None:
        """Leave the cluster. If this node leads, the others elect a new leader."""
        self.halt()
        if self.observer is not None:
            self.observer.stop()
        self.snapshots.stop()
        await self.links.close()
        self.snapshots.receiver.close()
        self._gate.close(flush=not self._failed)
        self._core.destroy()

    def halt(self) -> None:
        """Take no further part. The connections stay open until `close`."""
        self._stopped = True
        self.fast_path.close()

    def fail(self, error: BaseException) -> None:
        if not self._failed:
            self._failed = self._stopped = True
            self.fast_path.close()
            self._on_fatal(error)

    def or_fail(self, step: Callable[..., None], *arguments: Any) -> None:
        try:
            step(*arguments)
        except Exception as error:
            self.fail(error)

    # --- state ---

    @property
    def is_ready(self) -> bool:
        """Whether this node leads, has applied all that earlier leaders committed, and knows which
        time to write."""
        core = self._core
        # The entries of earlier leaders all precede the empty entry that starts this term.
        first = core.noop_index
        has_applied = core.is_leader and first is not None and core.applied_index >= first
        return has_applied and self.clock.knows_time and (not self.site or self.site.may_lead())

    @property
    def is_leader(self) -> bool:
        return self._core.is_leader

    @property
    def leader_id(self) -> int | None:
        if self.observer is not None:
            return self.observer.leader_id
        return self._settings.node_id if self._core.is_leader else self._timer.leader_id

    @property
    def term(self) -> int:
        return self._core.term

    @property
    def commit_index(self) -> int:
        return self._core.commit_index

    @property
    def applied_index(self) -> int:
        return self._core.applied_index

    @property
    def behind_leader(self) -> int | None:
        """Entries that the leader has committed and this node has not applied; None if unknown.
        A follower's own commit index cannot show this: it ends with the follower's log."""
        core = self._core
        if core.is_leader:
            return core.commit_index - core.applied_index if self.is_ready else None
        if self.observer is not None:
            return self.observer.behind_leader
        term, commit_index, heard_s = self._leader_position
        if term != core.term or self._time() - heard_s > _LEADER_SILENCE_S:
            return None
        return max(0, commit_index - core.applied_index)

    @property
    def leader_contact(self) -> tuple[int, float]:
        """The term of the last leader that this node has followed, and when it was last heard."""
        term, _, heard_s = self._leader_position
        return term, heard_s

    @property
    def election_cause(self) -> str:
        return self._timer.cause

    @property
    def majority_silence_s(self) -> float:
        return self._core.majority_silence_s

    @property
    def has_stopped(self) -> bool:
        """On the leader: whether its log has a stop entry, after which it must propose nothing."""
        return bool(self._core.stop_index)

    def has_acknowledged(self, peer_id: int) -> bool:
        """On the leader: whether a peer has answered as a voter on its present connection."""
        return peer_id in self._core.match_indexes

    def lag(self, peer_id: int) -> int:
        """On the leader: return the number of entries that are not yet on a peer's disk."""
        return self.journal.last_index - self._core.match_indexes.get(peer_id, 0)

    # --- for cluster/sites; none of these may be called from a callback ---

    @property
    def is_closed(self) -> bool:
        return self._stopped

    def served_index(self, peer_id: int) -> int:
        """Return the last entry that an observer may have."""
        # The commit may wait for the second site's disks, so that site gets entries before it.
        if self.site is not None and peer_id in self.site.second_site:
            return max(self._core.agreed_index, self._core.commit_index)
        return self._core.commit_index

    def advance(self) -> None:
        """On the leader: commit what the second site has stored meanwhile."""
        if self._core.is_leader and not self._stopped:
            self._advance()

    def step_down(self) -> None:
        self._core.step_down()
        self._note_changes()

    def observe_again(self) -> None:
        """Forget the leader, or the source and its positions, and observe."""
        self.reconfigure(self.voters, observes=True)
        self.epochs.is_unsettled = True

    def commit_alone(self, payload: bytes | None = None, term: int = 0) -> None:
        """On a sealed node: append a batch, if one is given, and commit and apply the whole log."""
        assert self.observer is not None, "only an observer is promoted"
        if payload is not None:
            self._core.learn_term(term)
            self._core.append_alone(payload)
        self._core.commit(self.journal.last_index)
        while self.applied_index < self.commit_index:
            self._core.apply_committed()
        self._schedule_tick()

    # --- the direct path ---

    def _review_fast_path(self) -> None:
        """Open the fast path for an established leader or follower, and close it for any other
        node. All code that may change one of these conditions closes the fast path first."""
        is_running = not (self._stopped or self._is_replaying)
        has_tick = self._ticking or self._tick_scheduled
        # A20: the fast path does not mask the acknowledgements of a node that has lost its disk.
        votes = self.observer is None and self.elections.may_vote
        # The rest of the node must have heard of the role, which `_note_changes` reports.
        has_role = (self._was_ready and self.is_ready) if self.is_leader else not self._was_ready
        if is_running and not has_tick and votes and has_role and self.site is None:
            self.fast_path.open()
        else:
            self.fast_path.close()

    def propose(self, payload: bytes, *, is_stop: bool = False) -> None:
        """On the leader: append one batch to the log. It may be lost with the leadership."""
        assert self._core.is_leader, "only the leader proposes"
        if is_stop:
            self._core.stop_index = self.journal.last_index + 1
        self._core.append(payload)
        self._cancel_announcement()  # the entry has announced the commit index
        # The answers to a committed batch must not wait for the sync of the next one.
        # In that case `_apply` starts the flush.
        would_delay_answers = self._gate.would_block and self.applied_index < self.commit_index
        if not would_delay_answers:
            self._gate.flush(at_once=True)

    def _received(self, peer_id: int, epoch: int, message: Message) -> None:
        """Process a message that the fast path has not taken."""
        if self._stopped:
            return
        self.fast_path.close()
        kind = message["type"]
        try:
            if self.site is not None and not self.site.admits(peer_id, message):
                return
            # E1: Raft messages count only within one epoch of the voters.
            is_of_this_epoch = message.get("era", 0) == self.epochs.current and kind != "era"
            if not is_of_this_epoch and not self.epochs.admits(peer_id, message):
                return
            core = self._core  # only now, because `admits` may have started another epoch
            if kind in _OF_OTHER_PARTS:
                self._on_other(peer_id, message)
            elif self.observer is not None or peer_id not in self.network.ids:
                self._handle_without_vote(peer_id, message)
            elif kind == "next_node_idx":  # pysyncobj's name for an acknowledgement
                counts = guard.acknowledgement_counts(message, current_term=core.term, epoch=epoch)
                if counts and core.is_leader:
                    core.acknowledged(peer_id, message)
                    self._advance()
            else:
                is_taken = kind == "append_entries" and self._take_next_entry(peer_id, message)
                if not is_taken:
                    self._handle(peer_id, message)
        except Exception as error:
            self.fail(error)
        self._review_fast_path()

    def _take_next_entry(self, peer_id: int, message: Message) -> bool:
        """Take an append_entries that continues the log, or return False. A new commit index
        without an entry needs no answer."""
        core = self._core
        entries = message["entries"]
        commit_index = message["commit_index"]
        commits = commit_index > core.commit_index
        is_heartbeat = not (entries or commits)
        if is_heartbeat and not self._is_idle():
            return False
        if not core.follows(peer_id, message) or not self._gate.has_room():
            return False
        if is_heartbeat:
            self._take_idle_heartbeat(peer_id, message)
            return True
        self._heard_leader(peer_id, message)
        for payload, index, term in entries:
            self.journal.add(payload, index, term)
            # The acknowledgement waits in the gate, so it must be there before the flush ends.
            self._acknowledge(peer_id, guard.answer(index + 1, success=True))
            self._gate.flush(at_once=True)
        if commits:
            # The leader may have committed entries that have not arrived here yet.
            core.commit(min(commit_index, self.journal.last_index))
            self._apply()
        return True

    def _take_idle_heartbeat(self, peer_id: int, message: Message) -> None:
        """Every second answer suffices, because the leader waits twice as long as a follower. The
        heartbeat also replaces this member's timer, so that it wakes only once."""
        if self._idle_beat is None:  # heartbeat_ms is too long to leave anything out
            self._heard_leader(peer_id, message)
            self._answer_heartbeat(peer_id)
            return
        self._idle_beat.cancel()
        self._discount_lateness()
        self._heard_leader(peer_id, message)
        self._skips_answer = not self._skips_answer
        now_s = self._time()
        if self._skips_answer:
            self._plan_beat(now_s, (self._timer.deadline_s - now_s) / 2)
        else:
            self._answer_heartbeat(peer_id)
            self._beat_due_s = min(self._beat_due_s, now_s)
            self._beat()

    def _answer_heartbeat(self, peer_id: int) -> None:
        answer = guard.answer(self.journal.last_index + 1, success=True)
        self._acknowledge(peer_id, answer, is_heartbeat=True)

    def _heard_leader(self, peer_id: int, message: Message) -> None:
        now_s = self._time()
        self._leader_position = message["term"], message["commit_index"], now_s
        self._timer.heard_leader(peer_id, now_s)
        standby = message.get("standby", "")
        self._core.standby_id = int(standby) if standby.isdigit() else None

    def _acknowledge(self, peer_id: int, message: Message, *, is_heartbeat: bool = False) -> None:
        """Answer the leader, with term and connection (A4), once the disk has the entries."""
        gate = self._gate
        epoch = self.network.epoch(peer_id)
        if epoch is None:  # the connection has broken
            return
        message = message | {"term": self._core.term, "epoch": epoch}
        message = guard.mask_non_voter(message, may_vote=self.elections.may_vote)  # A20
        waits = guard.needs_durable_log(message, acknowledgements_wait=self._acknowledgements_wait)
        if not waits or gate.is_served(gate.ticket):
            self.network.send(peer_id, message)
        elif is_heartbeat:  # a slow disk must not look like silence: acknowledge the durable part
            durable = min(message["next_node_idx"], self.journal.durable_index + 1)
            self.network.send(peer_id, message | {"next_node_idx": durable})
        else:
            gate.hold(peer_id, epoch, message)

    def _durable(self) -> None:
        """A flush has ended."""
        if not self._stopped:
            self._gate.flush()  # the entries that have arrived during it
            if self._core.is_leader:
                self._advance()
            elif self.observer is not None:
                self.observer.flushed()

    def _advance(self) -> None:
        """Commit and apply what a peer's answer or this node's own flush has completed."""
        in_memory = self._settings.durability is Durability.MEMORY
        own_index = self.journal.last_index if in_memory else self.journal.durable_index
        limit = None if self.site is None else self.site.commit_limit
        if self._core.advance(own_index, limit):
            self._apply()
        elif self.site is not None and self.feed.waiting:
            # The commit may be waiting for the second site, which must get the entries first.
            self.feed.serve()

    def _apply(self) -> None:
        """Apply the committed entries, or the first part of a backlog."""
        if self._ticking or self._failed:  # a tick applies them itself
            return
        self.fast_path.close()
        core = self._core
        started_s = self._time()
        core.apply_committed()
        self._discount_apply(self._time() - started_s)
        if core.is_leader:
            self._gate.flush(at_once=True)  # the batch that was proposed meanwhile
        if self.feed.waiting:
            self.feed.serve()
        # These entries may have made a new leader ready, or a standby level. A tick reports that.
        if core.is_leader:
            awaits_role = not self._was_ready
        else:
            is_chosen_as_standby = core.standby_id == self._settings.node_id
            awaits_role = is_chosen_as_standby != self.is_standby
        has_backlog = core.applied_index < core.commit_index
        if awaits_role or has_backlog:
            self._schedule_tick()
        if core.has_unannounced_commit:
            self._cancel_announcement()
            self._announcement = self._runtime.call_later(_ANNOUNCE_AFTER_S, self._announce_commit)
        self._review_fast_path()

    def _cancel_announcement(self) -> None:
        if self._announcement is not None:
            self._announcement.cancel()
            self._announcement = None

    def _announce_commit(self) -> None:
        if self._core.has_unannounced_commit and not self._stopped:
            self._core.send_entries()

    # --- the general path ---

    def _handle(self, peer_id: int, message: Message) -> None:
        """Process a voter's message that is not of the normal case."""
        kind = message["type"]
        core = self._core
        if kind == "disk":
            self.disk_reports[peer_id] = message["is_short"]
            return
        if kind in CLOCK_MESSAGES:
            self.clock.handle(peer_id, message)
            if self.is_ready and not self._was_ready:  # a new leader has waited only for the time
                self._schedule_tick()
            return
        if kind == "append_entries":
            self._append_entries(peer_id, message)
            if self._has_work():
                self._schedule_tick()
            return
        if self.feed.handle(peer_id, message):
            pass  # the peer is a voter that observes for a while
        elif kind.startswith("snapshot_"):
            self.snapshots.handle(peer_id, message)
        elif kind == "higher_term":  # C2
            if guard.deposes_leader(message, current_term=core.term, is_leader=core.is_leader):
                core.adopt_term(peer_id, message["term"])
        else:
            if kind == "campaign_now" and message["term"] == core.term:
                self.outages.handed_over(self._time())
            self.elections.handle(peer_id, message, self._time())
        self._schedule_tick()

    def _handle_without_vote(self, peer_id: int, message: Message) -> None:
        """Process a message from or to an observer. None reaches Raft or an election."""
        if message["type"] in CLOCK_MESSAGES:
            # Any node may ask for the time, but only the clocks of voters count.
            if message["type"] == "clock_request" or peer_id in self.network.ids:
                self.clock.handle(peer_id, message)
        elif not self.feed.handle(peer_id, message) and self.observer is not None:
            self.observer.handle(peer_id, message)

    def _append_entries(self, peer_id: int, message: Message) -> None:
        delivery = guard.check_append_entries(
            message,
            self.journal,
            current_term=self.term,
            commit_index=self.commit_index,
            applied_index=self.applied_index,
            is_leader=self.is_leader,
            has_room=self._gate.has_room(),
        )
        if delivery.message is not None:
            self._delivery = delivery  # pysyncobj calls `_reply` before `deliver` returns
            self._core.deliver(peer_id, delivery.message)
            self._delivery = None
            followed_term, _, _ = self._leader_position
            if message["term"] != followed_term:
                # This may be the first sign of an election, whose cause the record still needs.
                self._timer.other_stands(self._time())
                self._note_end_of_term()
            self._followed_id = peer_id
            self._heard_leader(peer_id, message)
        elif delivery.reply is not None:
            self.network.send(peer_id, delivery.reply)

    def _reply(self, peer_id: int, message: Message) -> None:
        """Send an answer or a vote message that pysyncobj has created."""
        if message["type"] == "next_node_idx":
            delivery = self._delivery
            assert delivery is not None, "pysyncobj answers only during a delivery"
            is_heartbeat = delivery.message is not None and not delivery.message["entries"]
            self._acknowledge(peer_id, delivery.corrected(message), is_heartbeat=is_heartbeat)
        elif message["type"] in ("request_vote", "response_vote"):
            # Votes are synced in every mode of durability.
            waits = guard.needs_durable_log(message, acknowledgements_wait=False)
            if waits and not self._gate.is_served(self._gate.ticket):
                self._gate.hold(peer_id, None, message)
            else:
                self.network.send(peer_id, message)

    def _offer_snapshot(self, peer_id: int) -> None:
        self.snapshots.offer(peer_id)  # the link needs the core, so it is created after it

    # --- connections ---

    def _connected(self, peer_id: int, epoch: int) -> None:
        logger.info("node %d connected", peer_id)
        if self.site is not None:
            self.site.connected(peer_id)
        self._on_connected(peer_id)
        self.epochs.connected(peer_id)
        if self._is_voter(peer_id):
            self._voter_connected(peer_id)
        if self.observer is not None:
            self.observer.connected(peer_id)

    def _is_voter(self, peer_id: int) -> bool:
        """Whether the connection to a node carries Raft, if this node votes."""
        return peer_id in self.voters

    def _voter_connected(self, peer_id: int) -> None:
        self.network.ids.add(peer_id)
        self.clock.ask(peer_id)
        may_vote = self.elections.may_vote
        # In the weaker modes of durability, a power failure may lose acknowledged entries.
        has_forgotten = self._acknowledgements_wait and self._membership.has_forgotten(peer_id)
        if has_forgotten and may_vote:
            # For example by a snapshot of a virtual machine. Votes may be lost as well.
            logger.error(
                "this node's disk was rolled back to an earlier state: entries that it "
                "acknowledged to node %d are missing. It votes again once every other member has "
                "answered and it has all their entries",
                peer_id,
            )
            if self.is_leader:
                self._core.step_down()
            self.or_fail(self.elections.revoke_vote)
            self.epochs.forget_token()
        if self.observer is None:
            self._core.connected(peer_id)
        self._schedule_tick()

    def _disconnected(self, peer_id: int, epoch: int) -> None:
        logger.info("node %d disconnected", peer_id)
        self.feed.left(peer_id)
        if self.site is not None:
            self.site.disconnected(peer_id)
        self.epochs.disconnected(peer_id)
        if self.observer is not None:
            self.observer.disconnected(peer_id)
        if peer_id not in self.network.ids:
            return
        self._voter_left(peer_id)
        if self.observer is not None:
            return
        if self.is_leader or self._led_term:
            self._remember_acknowledged(peer_id)
        self._core.disconnected(peer_id)
        if not self.is_leader and not self._stopped:
            self.or_fail(self.elections.lost_connection, peer_id, self._time())
        self._schedule_tick()

    def _voter_left(self, peer_id: int) -> None:
        self.network.ids.discard(peer_id)
        self.clock.left(peer_id)
        self.disk_reports.pop(peer_id, None)

    def _remember_acknowledged(self, peer_id: int) -> None:
        """Record a peer's last acknowledgement, to detect later that its disk was put back. Also
        needed after stepping down, which happens before a lost host is noticed. An entry that a
        later leader has written since was not acknowledged to this node."""
        index = self._core.match_indexes.get(peer_id, 0)
        term = self.journal.term_at(index) or 0
        if term <= (self.term if self.is_leader else self._led_term):
            self._membership.remember(peer_id, (term, index))

    # --- ticks ---

    def _beat(self) -> None:
        """Send heartbeats and check timeouts."""
        if self._stopped:
            return
        self._discount_lateness()
        now_s = self._time()
        self.pauses.add(now_s - self._beat_due_s)
        idle_period_s = self._idle_period_s(now_s)
        self._plan_beat(now_s, idle_period_s)
        self.clock.beat(is_idle=idle_period_s > 0 and self._is_idle())
        if self.epochs.is_unsettled:
            self.or_fail(self.epochs.settle)
        if self.is_leader and self._gate.hangs:
            # Its heartbeats would prevent an election, although it can commit nothing.
            logger.error("a write to the journal hangs: no longer leading")
            self._core.step_down()
        if self.is_leader:
            self._timer.leads(now_s)
            self.outages.led(now_s, by_this_node=True)
        elif self.observer is None:
            followed_term, _, heard_s = self._leader_position
            if followed_term:
                self.outages.led(heard_s, by_this_node=False)
            self.or_fail(self.elections.stand_if_due, now_s)
        if self.observer is None:
            self.elections.ask_for_positions(now_s)
        else:
            self._founding.note((0, 0), None, now_s)  # an observer never waits to found
            self.or_fail(self.observer.beat)
        needs_tick = self._has_work()
        if self.is_leader and not needs_tick:
            if idle_period_s and self._is_idle():
                # Every peer answers, so only the heartbeat is due, and that is cheaper than a tick.
                self.or_fail(self._core.send_entries)
            else:
                needs_tick = bool(self.feed.waiting) or not self._core.is_kept_busy()
        if needs_tick:
            self._tick()
        else:
            self._note_changes()

    def _plan_beat(self, now_s: float, idle_period_s: float = 0.0) -> None:
        usual_s = self._settings.heartbeat_ms / 1000
        period_s = max(usual_s, min(idle_period_s, _IDLE_PERIOD_S_MAX))
        self._beat_due_s = now_s + period_s
        timer = heartbeat_timers(self._runtime).call_later(period_s, self._beat)
        self._idle_beat = timer if period_s > usual_s else None

    def _idle_period_s(self, now_s: float) -> float:
        """The time for which the next beat can wait without delaying a timeout; 0 while there is
        work. A follower looks again halfway to its deadline, so it notices a silent leader as early
        as ever. A leader waits only while every peer has all entries and answers."""
        core = self._core
        last_index = self.journal.last_index
        # The fast path does not set `_busy_s`, so only the growth of the log shows its work.
        has_rested = self._beat_index == last_index == core.applied_index
        if not has_rested or self.epochs.is_unsettled or self._has_work():
            self._beat_index = last_index
            self._busy_s = now_s
        if now_s - self._busy_s < _IDLE_AFTER_S or self.observer is not None:
            return 0.0
        if not core.is_leader:
            return 0.0 if self.leader_id is None else (self._timer.deadline_s - now_s) / 2
        timeout_ms = self._settings.suspect_after_ms
        has_lagging_peer = any(map(self.lag, self.network.connected))
        if has_lagging_peer or max(core.silences_ms) > timeout_ms:
            return 0.0
        return _IDLE_HEARTBEAT * timeout_ms / 1000

    def _is_idle(self) -> bool:
        """Whether the log has rested. A long `heartbeat_ms` stays the interval even then."""
        if self._settings.heartbeat_ms / 1000 <= _IDLE_PERIOD_S_MAX:
            return self._idle_beat is not None
        return self._time() - self._busy_s >= _IDLE_AFTER_S and not self._has_work()

    def _end_idleness(self) -> None:
        """An election or a connection may have moved a deadline."""
        if self._idle_beat is not None:
            self._idle_beat.cancel()
            self._discount_lateness()
            self._busy_s = now_s = self._time()
            self._plan_beat(now_s)

    def _has_work(self) -> bool:
        """Whether a follower needs a tick. Skipping the others keeps an idle cluster cheap."""
        is_behind = self.applied_index < self.commit_index
        seeks_vote = self.observer is None and not self.elections.may_vote
        return is_behind or self.journal.needs_sync() or seeks_vote

    def _schedule_tick(self) -> None:
        self.fast_path.close()
        self._end_idleness()
        if not self._tick_scheduled and not self._stopped:
            self._tick_scheduled = True
            self._runtime.call_soon(self._tick)

    def _tick(self) -> None:
        """Let pysyncobj act: start a campaign, step down, apply, send entries or heartbeats."""
        self._tick_scheduled = False
        if self._stopped:
            return
        assert not self._ticking, "a tick inside a tick"
        self._ticking = True
        self.fast_path.close()
        try:
            self._discount_lateness()
            self._gate.flush()  # the disk works while entries are applied
            started_s = self._time()
            self._core.doTick(0)
            self._discount_apply(self._time() - started_s)
            self._gate.flush()  # the term, the vote or the entry that the tick has added
            if self.observer is None:
                self.elections.seek_vote()
            else:
                self.observer.ask()
            if self.feed.waiting:
                self.feed.serve()
            if self.applied_index < self.commit_index:
                self._schedule_tick()  # a backlog takes several ticks
        except Exception as error:
            self.fail(error)
        self._ticking = False
        if not self._failed:
            self._note_changes()

    def _note_changes(self) -> None:
        """Call `on_change` if role, term, leader, standby or the clock's verdict has changed."""
        core = self._core
        leader_id = self.leader_id
        is_ready = self.is_ready
        self._update_standby()
        standby = core.standby_id, self.is_standby, self.observer is None
        view = (core.state, core.term, leader_id, standby, is_ready, self.clock.is_wrong)
        if view == self._last_view:
            self._review_fast_path()
            return
        self.fast_path.close()
        if self._led_term and not core.is_leader:
            self._stopped_leading()
        elif core.is_leader and not self._led_term:
            self._started_leading()
        if self.leader_id not in (None, self._last_leader):
            self._last_leader = self.leader_id
            self.leader_changes += 1
        self._last_view = view
        self._was_ready = is_ready
        self._led_term = core.term if core.is_leader else 0
        self.or_fail(self._on_change)
        self._review_fast_path()

    def _started_leading(self) -> None:
        self._note_end_of_term()
        self._timer.leads(self._time())
        logger.info("leader of term %d", self._core.term)

    def _stopped_leading(self) -> None:
        for peer_id in self.network.connected:
            self._remember_acknowledged(peer_id)
        self._timer.stepped_down(self._time())
        self._note_end_of_own_term()
        logger.log(
            self._stall_level(),
            "no longer the leader (term %d); the others were last heard %s ms ago",
            self._core.term,
            # After `expect_silence`, a peer counts as heard in the future.
            [max(ms, 0) for ms in self._core.silences_ms],
        )

    def _note_end_of_term(self) -> None:
        """Call before this node forgets the leader that it has followed."""
        term, _, heard_s = self._leader_position
        if term and (self.ended_term is None or term >= self.ended_term.term):
            self.ended_term = EndedTerm(term, self._followed_id, heard_s, self._timer.cause)

    def _note_end_of_own_term(self) -> None:
        node_id = self._settings.node_id
        silence_s = max(self.majority_silence_s, 0.0)
        lacked_majority = silence_s > self._settings.suspect_after_ms / 1000
        if lacked_majority:
            self._timer.cause = f"node {node_id} lost its majority"
        self.ended_term = EndedTerm(
            self._led_term, node_id, self._time() - silence_s, self._timer.cause, lacked_majority
        )

    def _update_standby(self) -> None:
        """The leader keeps its standby while it is connected: each change repeats or omits messages
        on line B. A standby starts to publish once it has caught up, which may take hours. It stops
        when it hears no leader, because that leader has chosen another standby by then."""
        core = self._core
        if self.is_ready and core.standby_id not in (peers := self.network.connected):
            level = (peer for peer in peers if self.lag(peer) <= _STANDBY_LAG_MAX)
            core.standby_id = next(level, None)
        if core.standby_id != self._settings.node_id:
            self.is_standby = False
        elif self.is_standby:
            _, _, heard_s = self._leader_position
            self.is_standby = self._time() - heard_s <= _LEADER_SILENCE_S
        else:
            self.is_standby = self.behind_leader == 0

    # --- stalls ---

    def _discount_lateness(self) -> None:
        """A beat that is overdue shows that the event loop of this node has stalled."""
        now_s = self._time()
        if (late_s := now_s - self._beat_due_s) > STALL_S:
            self._beat_due_s = now_s  # so that this stall is discounted only once
            self._discount(late_s)

    def _discount_apply(self, took_s: float) -> None:
        """Loading 100,000 accounts keeps every member busy for a second, and for longer on a
        slower machine or on the leader, which has clients to serve."""
        if took_s > STALL_S:
            self._beat_due_s += took_s  # so that the next beat does not discount it again
            self._discount(took_s)
            self._timer.expect_silence(self._time() + PEER_STALL_FACTOR * took_s)
            self._core.expect_silence(PEER_STALL_FACTOR * took_s)

    def _discount(self, late_s: float) -> None:
        """Do not count this node's own stall against the timeouts of its leader, its followers or
        its disk. If another node leads by now, the first answer shows it."""
        self.pauses.add(late_s)
        self._timer.stalled(late_s)
        self._core.stalled(late_s)
        self._gate.stalled(late_s)
        if self.observer is not None:
            self.observer.stalled(late_s)
