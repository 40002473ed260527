"""One member's consensus: propose(payload) on the leader, apply(index, term, payload) on all.

The normal case takes the direct path:
1. Leader, `propose`: the entry goes to the followers and to the disk.
2. Follower, `_take_next_entry`: it writes the entry and acknowledges it after the sync.
3. Leader, `_advance`: a majority has the entry, so the leader commits and applies it.
All other messages take the general path: `_handle` passes them through guard.py to pysyncobj.
While `_review_way` allows it, the compiled core takes the direct path in the place of this file.

When the leader is killed, its successor goes through this file and election.py:
1. `_disconnected` calls `Elections.lost_connection`, which asks for pre-votes at once.
2. `Elections.handle` counts a majority; the next `_tick` raises the term and asks for votes.
3. `Elections.handle` passes the votes to pysyncobj, which appends the empty entry of the new term.
4. `_advance` commits that entry, and `_note_changes` reports `is_ready`: the node takes orders.

A node that is not a voter takes no part in this. Its entries come from observer.py.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from replicated_exchange import native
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

logger = system.logger(__name__)


class Consensus:
    """One member of the cluster. All methods and callbacks run on the event loop.

    * `apply(index, term, payload)`: once per committed batch, in order.
    * `on_commit()`: on the leader, between commit and apply; the time to propose the next batch.
    * `may_take_long()`: whether applying the committed batch may outlast the followers' timeout.
    * `on_change()`: role, term, leader, standby or the verdict on this node's clock has changed.
    * `on_fatal(error)`: the process must stop: a broken disk, a violated safety rule, or a bug.
    * `on_connected(peer_id)`, `on_tally(packed)`: for availability.py.
    * `on_connected(peer_id)`, `on_record(message)`: for election_record.py.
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
        on_tally: Callable[[bytes], None],
        on_record: Callable[[Message], None],
        may_vote: bool,
        founding: Founding,
        set_voter: Callable[[bool], None],
        derived: Callable[[], dict[str, Any]],
        replay: Replay,
        day_files: DayFiles,
        on_snapshot_received: Callable[[int], None],
        wall_clock_ns: Callable[[], int],
        steady_clock_ns: Callable[[], int],
        rng: random.Random,
    ) -> None:
        node_id, voters = settings.node_id, settings.identity.members
        if len(voters) < 3 or (members.known.find(node_id) is None and not members.known.serial):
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
        self.steady = NO_FAST_PATH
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
        self._on_connected, self._on_tally = on_connected, on_tally
        self._on_record = on_record
        self._acknowledgements_wait = settings.durability is Durability.MAJORITY_DISK
        self._delivery: guard.Delivery | None = None
        """The append_entries that pysyncobj is answering at this moment."""
        self._leader_position = (0, 0, 0.0)
        """Term and commit index of the leader, and when it sent them."""
        self._followed_id = 0
        """The leader that has sent them."""
        self._last_view: tuple[Any, ...] = ()
        self._last_leader: int | None = None
        self._led_term = 0
        self._stall_level = StallLevel()
        """The term that this node led at the last `_note_changes`; 0 if it did not lead."""
        self._beat_due_s = self._busy_s = self._time()
        self._beat_index = 0
        self._idle_beat: Timer | None = None
        """The next beat, if it is later than `heartbeat_ms`."""
        self._was_ready = self._tick_scheduled = self._skips_answer = False
        self._announcement: Timer | None = None
        self._ticking = self._failed = self._stopped = False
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
        self._rng, self._set_voter, self._founding = rng, set_voter, founding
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
            on_fatal=on_fatal,
        )
        self._gate = DiskGate(
            journal, runtime, network, on_durable=self._durable, on_error=self._fail
        )
        self.elections = self._new_elections(may_vote)
        self.feed = LogFeed(self, runtime.time)
        self.epochs: Epochs = Epochs(self, node_id, members, storage.replica, rng)
        self._members = members
        members.listen(self._members_changed)
        if node_id not in voters:
            self.observer = self._new_observer()

    def _new_timer(self) -> ElectionTimer:
        node_id, timeout_s = self._settings.node_id, self._settings.suspect_after_ms / 1000
        return ElectionTimer(
            node_id, self.voters, suspect_after_s=timeout_s, now_s=self._time(), rng=self._rng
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
        old, campaigns = self._core, self.elections.campaigns
        self._cancel_announcement()
        self._end_idleness()
        self._gate.drop_held()
        self._note_end_of_term()
        has_other_voters = voters != self.voters and bool(self.links.connected)  # not at a start
        self.voters, self._leader_position = voters, (0, 0, 0.0)
        self._core = self._new_core(voters=voters, base_index=old.applied_index)
        self._core.commit(old.commit_index)
        self._timer = self._new_timer()
        if has_other_voters:
            self._timer.cause = VOTERS_CHANGED
            self.ended_term = self.ended_term and self.ended_term._replace(cause=VOTERS_CHANGED)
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
        if not self._is_replaying:
            self._runtime.call_soon(self._follow_members)

    def _follow_members(self) -> None:
        if not self._stopped:
            self.links.follow({member.id: member.raft for member in self._members.known.nodes})
            self._or_fail(self.epochs.settle)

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
        if (proven := proven_commit_index(self.journal, known)) > known:
            known = proven
            self.journal.setRaftCommitIndex(proven)
        started_s, reported_s, first = self._time(), self._time(), self.applied_index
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
        self._stopped = True
        self.steady.close()
        if self.observer is not None:
            self.observer.stop()
        self.snapshots.stop()
        await self.links.close()
        self.snapshots.receiver.close()
        self._gate.close(flush=not self._failed)
        self._core.destroy()

    def _fail(self, error: BaseException) -> None:
        if not self._failed:
            self._failed = self._stopped = True
            self.steady.close()
            self._on_fatal(error)

    def _or_fail(self, step: Callable[..., None], *arguments: Any) -> None:
        try:
            step(*arguments)
        except Exception as error:
            self._fail(error)

    # --- state ---

    @property
    def is_ready(self) -> bool:
        """Whether this node leads, has applied all that earlier leaders committed, and knows which
        time to write."""
        core = self._core
        noop = core.noop_index
        has_applied = core.is_leader and noop is not None and core.applied_index >= noop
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
        return self._leader_position[0], self._leader_position[2]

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

    fail, or_fail = _fail, _or_fail

    # --- the direct path ---

    def _review_way(self) -> None:
        """Open the fast path for a voter whose role is settled, and close it for any other node.
        All code that may change one of these conditions closes the way first."""
        is_calm = not (self._stopped or self._is_replaying or self._ticking or self._tick_scheduled)
        votes = self.observer is None and self.elections.may_vote  # A20
        has_role = self._was_ready and self.is_ready if self.is_leader else not self._was_ready
        if is_calm and votes and has_role and self.site is None:
            self.steady.open()
        else:
            self.steady.close()

    def propose(self, payload: bytes, *, is_stop: bool = False) -> None:
        """On the leader: append one batch to the log. It may be lost with the leadership."""
        assert self._core.is_leader, "only the leader proposes"
        if is_stop:
            self._core.stop_index = self.journal.last_index + 1
        self._core.append(payload)
        self._cancel_announcement()  # the entry has announced the commit index
        # The answers to a committed batch must not wait for the sync of the next one.
        if not (self._gate.would_block and self.applied_index < self.commit_index):
            self._gate.flush(at_once=True)

    def _received(self, peer_id: int, epoch: int, message: Message) -> None:
        if self._stopped:
            return
        self.steady.close()
        kind, epochs = message["type"], self.epochs
        try:
            if self.site is not None and not self.site.admits(peer_id, message):
                return
            is_usual = message.get("era", 0) == epochs.current and kind != "era"
            if not (is_usual or epochs.admits(peer_id, message)):
                return
            core = self._core
            if kind == "availability":
                self._on_tally(message["tally"])
            elif kind in ("elections", "ended_term"):
                self._on_record(message)
            elif self.observer is not None or peer_id not in self.network.ids:
                self._handle_without_vote(peer_id, message)
            elif kind == "next_node_idx":
                counts = guard.acknowledgement_counts(message, current_term=core.term, epoch=epoch)
                if counts and core.is_leader:
                    core.acknowledged(peer_id, message)
                    self._advance()
            elif kind != "append_entries" or not self._take_next_entry(peer_id, message):
                self._handle(peer_id, message)
        except Exception as error:
            self._fail(error)
        self._review_way()

    def _take_next_entry(self, peer_id: int, message: Message) -> bool:
        """Take an append_entries that continues the log, or return False. A new commit index
        without an entry needs no answer."""
        core, entries, commit_index = self._core, message["entries"], message["commit_index"]
        commits = commit_index > core.commit_index
        is_usual = (entries or commits or self._is_idle()) and core.follows(peer_id, message)
        if not (is_usual and self._gate.has_room()):
            return False
        if not (entries or commits):
            self._take_idle_heartbeat(peer_id, message)
            return True
        self._heard_leader(peer_id, message)
        for entry in entries:
            self.journal.add(*entry)
            self._acknowledge(peer_id, guard.answer(entry[1] + 1, success=True))
            self._gate.flush(at_once=True)
        if commits:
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
        self._skips_answer, now_s = not self._skips_answer, self._time()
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
        now_s, standby = self._time(), message.get("standby", "")
        self._leader_position = message["term"], message["commit_index"], now_s
        self._timer.heard_leader(peer_id, now_s)
        self._core.standby_id = int(standby) if standby.isdigit() else None

    def _acknowledge(self, peer_id: int, message: Message, *, is_heartbeat: bool = False) -> None:
        """Answer the leader, with term and connection (A4), once the disk has the entries."""
        epoch, gate = self.network.epoch(peer_id), self._gate
        if epoch is None:
            return
        message = message | {"term": self._core.term, "epoch": epoch}
        message = guard.mask_non_voter(message, may_vote=self.elections.may_vote)
        waits = guard.needs_durable_log(message, acknowledgements_wait=self._acknowledgements_wait)
        if not waits or gate.is_served(gate.ticket):
            self.network.send(peer_id, message)
        elif is_heartbeat:  # a slow disk must not look like silence: acknowledge the durable part
            durable = min(message["next_node_idx"], self.journal.durable_index + 1)
            self.network.send(peer_id, message | {"next_node_idx": durable})
        else:
            gate.hold(peer_id, epoch, message)

    def _durable(self) -> None:
        if not self._stopped:
            self._gate.flush()
            if self._core.is_leader:
                self._advance()
            elif self.observer is not None:
                self.observer.flushed()

    def _advance(self) -> None:
        """Commit and apply what a peer's answer or this node's own flush has completed."""
        in_memory = self._settings.durability is Durability.MEMORY
        own_index = self.journal.last_index if in_memory else self.journal.durable_index
        if self._core.advance(own_index, None if self.site is None else self.site.commit_limit):
            self._apply()
        elif self.site is not None and self.feed.waiting:
            self.feed.serve()

    def _apply(self) -> None:
        if self._ticking or self._failed:
            return
        self.steady.close()
        core, started_s = self._core, self._time()
        core.apply_committed()
        self._discount_apply(self._time() - started_s)
        if core.is_leader:
            self._gate.flush(at_once=True)  # the batch that was proposed meanwhile
        if self.feed.waiting:
            self.feed.serve()
        is_chosen = core.standby_id == self._settings.node_id
        awaits_role = not self._was_ready if core.is_leader else is_chosen != self.is_standby
        if awaits_role or core.applied_index < core.commit_index:
            self._schedule_tick()
        if core.has_unannounced_commit:
            self._cancel_announcement()
            self._announcement = self._runtime.call_later(_ANNOUNCE_AFTER_S, self._announce_commit)
        self._review_way()

    def _cancel_announcement(self) -> None:
        if self._announcement is not None:
            self._announcement.cancel()
            self._announcement = None

    def _announce_commit(self) -> None:
        if self._core.has_unannounced_commit and not self._stopped:
            self._core.send_entries()

    # --- the general path ---

    def _handle(self, peer_id: int, message: Message) -> None:
        kind, core = message["type"], self._core
        if kind == "disk":
            self.disk_reports[peer_id] = message["is_short"]
            return
        if kind in CLOCK_MESSAGES:
            self.clock.handle(peer_id, message)
            if self.is_ready and not self._was_ready:
                self._schedule_tick()
            return
        if kind == "append_entries":
            self._append_entries(peer_id, message)
        elif self.feed.handle(peer_id, message):
            pass  # the peer is a voter that observes for a while
        elif kind.startswith("snapshot_"):
            self.snapshots.handle(peer_id, message)
        elif kind != "higher_term":
            if kind == "campaign_now" and message["term"] == core.term:
                self.outages.handed_over(self._time())
            self.elections.handle(peer_id, message, self._time())
        elif guard.deposes_leader(message, current_term=core.term, is_leader=core.is_leader):
            core.adopt_term(peer_id, message["term"])
        if kind != "append_entries" or self._has_work():
            self._schedule_tick()

    def _handle_without_vote(self, peer_id: int, message: Message) -> None:
        """Process a message from or to an observer. None reaches Raft or an election."""
        if message["type"] in CLOCK_MESSAGES:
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
            self._delivery = delivery
            self._core.deliver(peer_id, delivery.message)
            self._delivery = None
            if message["term"] != self._leader_position[0]:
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
        if self._acknowledgements_wait and self._membership.has_forgotten(peer_id) and may_vote:
            # For example by a snapshot of a virtual machine. Votes may be lost as well.
            logger.error(
                "this node's disk was rolled back to an earlier state: entries that it "
                "acknowledged to node %d are missing. It votes again once every other member has "
                "answered and it has all their entries",
                peer_id,
            )
            if self.is_leader:
                self._core.step_down()
            self._or_fail(self.elections.revoke_vote)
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
            self._or_fail(self.elections.lost_connection, peer_id, self._time())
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
        self._plan_beat(now_s, idle_period_s := self._idle_period_s(now_s))
        self.clock.beat(is_idle=idle_period_s > 0 and self._is_idle())
        if self.epochs.is_unsettled:
            self._or_fail(self.epochs.settle)
        if self.is_leader and self._gate.hangs:
            logger.error("a write to the journal hangs: no longer leading")
            self._core.step_down()
        if self.is_leader:
            self._timer.leads(now_s)
            self.outages.led(now_s, by_this_node=True)
        elif self.observer is None:
            if self._leader_position[0]:
                self.outages.led(self._leader_position[2], by_this_node=False)
            self._or_fail(self.elections.stand_if_due, now_s)
        if self.observer is None:
            self.elections.ask_for_positions(now_s)
        else:
            self._founding.note((0, 0), None, now_s)
            self._or_fail(self.observer.beat)
        has_work = self._has_work()
        if self.is_leader and not has_work:
            if idle_period_s and self._is_idle():
                self._or_fail(self._core.send_entries)
            else:
                has_work = bool(self.feed.waiting) or not self._core.is_kept_busy()
        if has_work:
            self._tick()
            return
        self._note_changes()

    def _plan_beat(self, now_s: float, idle_period_s: float = 0.0) -> None:
        usual_s = self._settings.heartbeat_ms / 1000
        period_s = max(usual_s, min(idle_period_s, _IDLE_PERIOD_S_MAX))
        self._beat_due_s = now_s + period_s
        timer = self._runtime.call_later(period_s, self._beat)
        self._idle_beat = timer if period_s > usual_s else None

    def _idle_period_s(self, now_s: float) -> float:
        """The time for which the next beat can wait without delaying a timeout; 0 while there is
        work. A follower looks again halfway to its deadline, so it notices a silent leader as early
        as ever. A leader waits only while every peer has all entries and answers."""
        core, last_index = self._core, self.journal.last_index
        is_level = self._beat_index == last_index == core.applied_index
        if not is_level or self.epochs.is_unsettled or self._has_work():
            self._beat_index, self._busy_s = last_index, now_s
        if now_s - self._busy_s < _IDLE_AFTER_S or self.observer is not None:
            return 0.0
        if not core.is_leader:
            return 0.0 if self.leader_id is None else (self._timer.deadline_s - now_s) / 2
        timeout_ms, peers = self._settings.suspect_after_ms, self.network.connected
        if any(map(self.lag, peers)) or max(core.silences_ms) > timeout_ms:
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
        self.steady.close()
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
        self.steady.close()
        try:
            self._discount_lateness()
            self._gate.flush()  # the disk works while entries are applied
            started_s = self._time()
            self._core.doTick(0)
            self._discount_apply(self._time() - started_s)
            self._gate.flush()
            if self.observer is None:
                self.elections.seek_vote()
            else:
                self.observer.ask()
            if self.feed.waiting:
                self.feed.serve()
            if self.applied_index < self.commit_index:
                self._schedule_tick()  # a backlog takes several ticks
        except Exception as error:
            self._fail(error)
        self._ticking = False
        if not self._failed:
            self._note_changes()

    def _note_changes(self) -> None:
        core, leader_id, is_ready = self._core, self.leader_id, self.is_ready
        self._update_standby()
        standby = core.standby_id, self.is_standby, self.observer is None
        view = (core.state, core.term, leader_id, standby, is_ready, self.clock.is_wrong)
        if view == self._last_view:
            self._review_way()
            return
        self.steady.close()
        if self._led_term and not core.is_leader:
            for peer_id in self.network.connected:
                self._remember_acknowledged(peer_id)
            self._timer.stepped_down(self._time())
            self._note_end_of_own_term()
            text = "no longer the leader (term %d); the others were last heard %s ms ago"
            logger.log(
                self._stall_level(), text, core.term, [max(ms, 0) for ms in core.silences_ms]
            )
        elif core.is_leader and not self._led_term:
            self._note_end_of_term()
            self._timer.leads(self._time())
            logger.info("leader of term %d", core.term)
        if self.leader_id not in (None, self._last_leader):
            self._last_leader = self.leader_id
            self.leader_changes += 1
        self._last_view, self._was_ready = view, is_ready
        self._led_term = core.term if core.is_leader else 0
        self._or_fail(self._on_change)
        self._review_way()

    def _note_end_of_term(self) -> None:
        """Call before this node forgets the leader that it has followed."""
        term, _, heard_s = self._leader_position
        if term and (self.ended_term is None or term >= self.ended_term.term):
            self.ended_term = EndedTerm(term, self._followed_id, heard_s, self._timer.cause)

    def _note_end_of_own_term(self) -> None:
        node_id, silence_s = self._settings.node_id, max(self.majority_silence_s, 0.0)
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
            self.is_standby = self._time() - self._leader_position[2] <= _LEADER_SILENCE_S
        else:
            self.is_standby = self.behind_leader == 0

    # --- stalls ---

    def _discount_lateness(self) -> None:
        now_s = self._time()
        if (late_s := now_s - self._beat_due_s) > STALL_S:
            self._beat_due_s = now_s
            self._discount(late_s)

    def _discount_apply(self, took_s: float) -> None:
        """Loading 100,000 accounts keeps every member busy for a second, and for longer on a
        slower machine or on the leader, which has clients to serve."""
        if took_s > STALL_S:
            self._beat_due_s += took_s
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
