"""The part of a node that leads: it queues commands, proposes batches and serves clients.

A command passes `submit`, the Sequencer and `Consensus.propose`. One batch is in flight at a time.
Commands that arrive meanwhile form the next batch, which leaves when the previous one is committed
and is replicated while that one is applied.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, Protocol

from replicated_exchange import native
from replicated_exchange.cluster.applier import RECENT_COMMITS, Applier
from replicated_exchange.cluster.codec import (
    GRANT,
    IDENTIFY,
    START_SHARD,
    STOP,
    ClientFrame,
    pack_commands,
)
from replicated_exchange.cluster.consensus.member import Consensus
from replicated_exchange.cluster.errors import NOT_LEADING
from replicated_exchange.cluster.interface import AppliedBatch, LeaderTask
from replicated_exchange.cluster.leader.pace import Pace
from replicated_exchange.cluster.leader.sequencer import Sequencer
from replicated_exchange.cluster.leader.service_timer import ServiceTimer
from replicated_exchange.cluster.leader.spacing import Spacing
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.cores import core_times
from replicated_exchange.cluster.machine.timings import Timings
from replicated_exchange.cluster.members.identity import new_cluster_id
from replicated_exchange.cluster.members.membership import Membership, change_command, membership_of
from replicated_exchange.cluster.replication.clock import LeaderClock, about_long_stop
from replicated_exchange.cluster.replication.hash_points import MarkGate, StateHashes
from replicated_exchange.cluster.replication.new_history import unrecorded_loss
from replicated_exchange.cluster.replication.traces import NodeTrace
from replicated_exchange.cluster.replication.upgrades import Upgrades
from replicated_exchange.cluster.runtime import Runtime, Timer
from replicated_exchange.cluster.service import Command
from replicated_exchange.cluster.settings import NodeSettings

_SLOWNESS_KNOWN_FOR: Final = 2_000
"""Commands that are applied before `Service.may_take_long` is asked again."""
_TRANSFER_STEP_S: Final = 0.002
_TRANSFER_TIMEOUT_S: Final = 1.0
_LOOK_FOR_SUCCESSOR_S: Final = 0.05
_NEXT_SUCCESSOR_S: Final = 5.0
_SUCCESSOR_LAG_MAX: Final = 100
"""Entries that the successor of a leader with a wrong clock may lack. Clients wait for them."""

logger = system.logger(__name__)


class Clients(Protocol):
    """The client port, as far as a node needs it."""

    @property
    def clients(self) -> list[str]: ...
    @property
    def silences_s(self) -> dict[str, float]: ...
    def publish(self, batch: AppliedBatch, client_ids: list[str]) -> None: ...
    def cut(self, client_id: str) -> None: ...
    def became_ready(self) -> None: ...
    def lost_leadership(self) -> None: ...
    def resume_reading(self) -> None: ...
    def access_changed(self) -> None: ...
    def members_changed(self) -> None: ...


class Leadership:
    """Active between `begin` and `end`. NodeCore describes the arguments."""

    __slots__ = native.slots_of("Leadership")

    clients: Clients
    """Set when the node starts: the port needs the node."""

    def __init__(
        self,
        settings: NodeSettings,
        raft: Consensus,
        applier: Applier,
        hashes: StateHashes,
        runtime: Runtime,
        *,
        upgrades: Upgrades,
        rng: random.Random,
        scheduled_commands: LeaderTask | None,
        cpu_clock_ns: Callable[[], int],
        trace: NodeTrace | None,
    ) -> None:
        self.settings = settings
        self.raft = raft
        self.replica = applier.replica
        self.service = self.replica.service
        self.timings = {name: Timings() for name in ("batch_wait", "replicate", "apply", "egress")}
        self.recent_cpu: deque[tuple[int, int]] = deque(maxlen=RECENT_COMMITS)
        """Time stamp of a batch, and the leader's `cpu_clock_ns` once it had published it."""
        self.sequencer = Sequencer(
            settings.max_batch_bytes, settings.max_pending_bytes, self.service.rules_version
        )
        self._applier = applier
        self._upgrades = upgrades
        self._runtime = runtime
        self._rng = rng
        self._scheduled_commands = scheduled_commands
        self._cpu_clock_ns = cpu_clock_ns
        self._trace = trace
        self._mark_gate = MarkGate(hashes, runtime, self._queue)
        self._ticks = LeaderClock(
            runtime, raft.clock.now_ns, settings.clock_tick_ms, self._submit_due
        )
        self._timer = ServiceTimer(
            self.service,
            runtime,
            raft.clock.now_ns,
            rng,
            lambda: self.clients.clients,
            self._propose_next,
        )
        self._pace = Pace(self.service, runtime, self.submit_own, self._after_rest)
        self._spacing = Spacing(runtime, self._switch_spacing, self._propose_next, core_times)
        self._in_flight = self._is_quick = self._propose_scheduled = self._is_spaced = False
        self._first_waiting_s = self._proposed_s = 0.0
        self._counted_s = 0.0
        """When the batch in flight was committed; 0.0 once it is being applied."""
        self._counted_proposed_s = 0.0
        """When that batch was proposed."""
        self._service_is_slow = True
        self._ask_service_at = 0
        self._renumbers_at = 0
        self._grace: dict[str, Timer] = {}
        self._stop: Command | None = None
        """The command that ends the epoch, until it is proposed."""
        self._transfer_to: int | None = None
        self._transfer_deadline_s = 0.0
        self._successor_timer: Timer | None = None

    # --- commands in ---

    @property
    def is_renumbering(self) -> bool:
        """Whether this leader has submitted RENUMBER or START_SHARD and has not applied it yet."""
        return self._renumbers_at == self.replica.next_event_seq

    def submit(self, client_frame: ClientFrame) -> None:
        """Queue commands for the log. All that arrive in one turn of the loop share a batch."""
        if not self._mark_gate.holds(client_frame):
            self._queue(client_frame)

    def _queue(self, client_frame: ClientFrame) -> None:
        if not self.sequencer.pending_bytes:
            self._first_waiting_s = system.monotonic()
        if self._trace is not None:
            _, incarnation, first_number, _ = client_frame
            self._trace.arrivals.append((incarnation, first_number, system.monotonic()))
        self.sequencer.add(client_frame)
        if not self._propose_scheduled:
            self._propose_scheduled = True
            self._runtime.call_soon(self._propose_turn)

    def submit_own(self, *commands: Command) -> None:
        """Queue commands of the node itself. They have no numbers and are never sent again.
        Commands that the active rules do not know are dropped."""
        if known := self._upgrades.known_among(commands, self.raft.term):
            self.submit(ClientFrame("", 0, 0, pack_commands(known)))

    def finish_upgrade(self, rules: int, *recorded: str) -> int:
        """Propose that `rules` become active, and return the version that is active now.
        `recorded` are operator, reason and certificate. Raises ValueError with the reason."""
        node_id, connected = self.settings.node_id, self.raft.links.connected
        if not self.raft.is_ready:
            raise ValueError(f"node {node_id} {NOT_LEADING}: repeat the command")
        if command := self._upgrades.finish(rules, node_id, connected, *recorded):
            logger.info("all nodes know rules %d: finishing the upgrade", rules)
            self.submit_own(command)
        return self._upgrades.active

    def _submit_due(self) -> None:
        """Queue the commands that are due by time."""
        now_ns = self.raft.clock.now_ns()
        commands: Sequence[Command] = ()
        if self._scheduled_commands is not None:
            commands = self._scheduled_commands(self.service.state, now_ns, self.clients.clients)
        commands = commands or self.service.due_commands(now_ns)
        commands = () if self.sequencer.is_full else commands
        self._pace.ticked(self.sequencer.batches, commands)
        if not commands and self.service.urgent_command(now_ns) is not None:
            self._propose_next()
        elif not commands and self.service.seeks_due_commands():
            self._ticks.repeat_soon()

    def records_lag(self) -> None:
        """Take a report of the post-trade process. Only a leader uses it."""
        if self.raft.is_ready:
            self._spacing.records_lag()

    def _switch_spacing(self, is_on: bool) -> None:
        self._is_spaced = is_on  # the compiled core reads it

    def _propose_turn(self) -> None:
        self._propose_scheduled = False
        self._propose_next()

    def _propose_next(self) -> None:
        if self._in_flight or self._transfer_to is not None or not self.raft.is_ready:
            return
        if self.raft.has_stopped or (self._stop is not None and self._propose_stop(self._stop)):
            return
        now_ns, head = self.raft.clock.now_ns(), None
        if (urgent := self.service.urgent_command(now_ns)) is not None:
            self._propose_urgent(urgent, now_ns)
            return
        has_others = self.sequencer.pending_bytes > 0
        if self.service.has_timer() and not self.is_renumbering:
            is_behind = self.raft.applied_index < self.raft.journal.last_index
            head = self._timer.head(now_ns, has_others=has_others, is_behind=is_behind)
        elif self._is_spaced and self._spacing.delays_entry():
            return
        self.sequencer.rules_version = self._upgrades.proposed(self.raft.term)
        payload = self.sequencer.take_batch(now_ns, head)
        if payload is None:
            return
        self._in_flight = True
        self._proposed_s = system.monotonic()
        if has_others:
            self.timings["batch_wait"].add(self._proposed_s - self._first_waiting_s)
        self._first_waiting_s = self._proposed_s
        if self._is_spaced:
            self._spacing.proposed(has_backlog=self.sequencer.pending_bytes > 0)
        self.raft.propose(payload)
        if self.sequencer.has_room_again:
            self.clients.resume_reading()

    def _propose_urgent(self, command: Command, now_ns: int) -> None:
        """The command follows from the state, so the leader applies all entries first. Only the
        jump of the numbers after a restore goes ahead of it."""
        if self.raft.applied_index < self.raft.journal.last_index:
            self._runtime.call_soon(self._propose_next)
            return
        self.sequencer.rules_version = self._upgrades.proposed(self.raft.term)
        self._in_flight, self._proposed_s = True, system.monotonic()
        if self.is_renumbering:
            self.raft.propose(self.sequencer.take_own(now_ns))
        else:
            frame = ClientFrame("", 0, 0, pack_commands([command]))
            self.raft.propose(self.sequencer.batch_of(frame, now_ns))

    # --- the end of an epoch ---

    @property
    def is_ending_epoch(self) -> bool:
        return self._stop is not None or self.raft.has_stopped

    def end_epoch(self, new: Membership, *recorded: str) -> None:
        """Propose the stop entry for `new` as the next entry, and nothing after it. Clients send
        their waiting commands again to the next leader. `recorded` are operator, reason and
        certificate. Raises ValueError if the epoch is ending already."""
        if self.is_ending_epoch:
            raise ValueError("the set of voting nodes is being changed: repeat the command")
        self._stop = (STOP, *change_command(new, *recorded)[1:])
        self._runtime.call_soon(self._propose_next)

    def _propose_stop(self, stop: Command) -> bool:
        """Return False if another change has come first. A stop entry must take effect, so the
        leader applies all entries before it proposes one."""
        if self.raft.applied_index < self.raft.journal.last_index:
            self._runtime.call_soon(self._propose_next)
            return True
        self._stop, recorded = None, self.replica.membership
        if membership_of(stop[1]).serial != (recorded.serial if recorded else 0) + 1:
            return False
        frame = ClientFrame("", 0, 0, pack_commands([stop]))
        self._in_flight, self._proposed_s = True, system.monotonic()
        self.raft.propose(self.sequencer.batch_of(frame, self.raft.clock.now_ns()), is_stop=True)
        return True

    # --- the log ---

    @property
    def uncommitted_s(self) -> float:
        """The age of the batch in flight; 0 without one."""
        return system.monotonic() - self._proposed_s if self._in_flight else 0.0

    def committed(self) -> None:
        """On the leader: the batch in flight is committed. The next one leaves now, announces that
        commit, and travels to the disks while all nodes apply this one."""
        self._is_quick = self._in_flight and self.sequencer.is_quick
        if self._in_flight:
            committed, last = self.raft.commit_index, self.raft.journal.last_index
            assert committed == last, f"entry {last} is in flight, {committed} is committed"
            self._in_flight = False
            self._counted_s, self._counted_proposed_s = system.monotonic(), self._proposed_s
            self.timings["replicate"].add(self._counted_s - self._proposed_s)
            self._propose_next()

    def may_take_long(self) -> bool:
        """Whether the committed batch may take long to apply: it has many commands, or one that is
        not a client's, or the service expects it."""
        applied = self.replica.applied_commands
        if applied >= self._ask_service_at:
            self._ask_service_at = applied + _SLOWNESS_KNOWN_FOR
            self._service_is_slow = self.service.may_take_long()
        return self._service_is_slow or not self._is_quick

    def apply_and_publish(self, index: int, term: int, payload: bytes) -> None:
        """Apply a committed batch, and send its events to the clients."""
        begun_s, cpu_clock_ns = system.monotonic(), self._cpu_clock_ns
        begun_cpu_ns = cpu_clock_ns()
        committed_s, self._counted_s = self._counted_s, 0.0
        batch = self._applier.apply(
            index, term, payload, cpu_clock_ns, self._counted_proposed_s, committed_s
        )
        self.raft.clock.log_reached(batch.time_ns)
        applied_s = system.monotonic()
        self.timings["apply"].add(applied_s - begun_s)
        self.clients.publish(batch, self.replica.last_client_ids)
        for client_id in self.replica.last_gaps:
            self.clients.cut(client_id)  # it says hello again, and sends again what is missing
        cpu_ns = cpu_clock_ns()
        self.sequencer.measured(self.replica.last_costs, cpu_ns - begun_cpu_ns)
        self.recent_cpu.append((batch.time_ns, cpu_ns))
        self.continue_service(batch.time_ns, cpu_ns - begun_cpu_ns)
        self.timings["egress"].add(system.monotonic() - applied_s)

    def continue_service(self, time_ns: int, took_ns: int) -> None:
        """After an entry: queue the service's next step behind what clients have sent meanwhile."""
        if self.service.urgent_command(time_ns) is not None:
            self._runtime.call_soon(self._propose_next)
        elif (more := self.service.continuation()) is not None and not self.sequencer.is_full:
            self._pace.continued(more, took_ns)
        self._timer.arm()

    def _after_rest(self) -> None:
        self.continue_service(self.replica.last_time_ns, 0)

    # --- the term ---

    def begin(self) -> None:
        """Start to lead: submit the first commands of the term, and call the clients."""
        logger.info("taking orders as leader of term %d", self.raft.term)
        # A new log continues from this time, even if the clocks split now.
        passed_ns = self.raft.clock.now_ns() - self.replica.last_time_ns
        if self.replica.last_time_ns and (warning := about_long_stop(passed_ns)):
            logger.warning("%s", warning)
        self._in_flight = False
        service, outages = self.service, self.raft.outages
        outages.led(self._runtime.time(), by_this_node=True)
        service.follows_outage = lambda ns: outages.is_first_entry(self._runtime.time(), ns)
        if self.settings.shard and self.replica.is_blank():
            self._renumbers_at = self.replica.next_event_seq
            self.submit_own((START_SHARD, self.settings.shard))
        if (loss := unrecorded_loss(self.raft.journal, self.raft.term)) is not None:
            logger.warning("first leader after a %s: all numbers jump ahead", loss.name.lower())
            self._renumbers_at = self.replica.next_event_seq
            self.submit_own(self._upgrades.recording(loss))
        if not self.replica.identity.cluster_id:
            cluster_id = self.settings.cluster_id or new_cluster_id(self._rng)
            self.submit_own((IDENTIFY, cluster_id, self.settings.identity.members))
        for name, grant in self.settings.grants.items():
            if name not in self.replica.grants:
                self.submit_own((GRANT, name, *grant))
        if service.is_new() and self.settings.first_commands:
            now_ns = self.raft.clock.now_ns()
            self.submit_own(*service.first_commands(self.settings.first_commands, now_ns))
        if (more := service.continuation()) is not None:
            self.submit_own(more)
        self._ticks.start()
        self._timer.begin()
        served = self.clients.clients
        for client_id in service.clients_in_use():
            if client_id not in served:
                self.client_left(client_id)
        self.clients.became_ready()

    def end(self) -> None:
        """Stop leading: drop the queue, and send the clients away."""
        self.stop_timers()
        self._in_flight = False
        self._counted_s = 0.0
        self._transfer_to = self._stop = None
        self.sequencer.clear()
        self.clients.lost_leadership()

    def stop_timers(self) -> None:
        """Cancel everything that is due later."""
        self._ticks.stop()
        self._timer.stop()
        self._pace.stop()
        self._spacing.stop()
        self._mark_gate.clear()
        for timer in (self._successor_timer, *self._grace.values()):
            if timer is not None:
                timer.cancel()
        self._successor_timer = None
        self._grace.clear()

    # --- planned transfer ---

    def transfer(self, to: int | None = None) -> int:
        """Hand leadership to a peer, by default the one with the longest log; return its id.

        New batches wait while the last one commits and the peer catches up. If the peer does not
        lead within a second, this node continues. Raises ValueError with the reason."""
        if not self.raft.is_ready:
            node_id, leader_id = self.settings.node_id, self.raft.leader_id
            raise ValueError(f"node {node_id} {NOT_LEADING}; node {leader_id} is")
        if to == self.settings.node_id:
            raise ValueError(f"node {to} is already the leader")
        target, connected = self._best_peer() if to is None else to, self.raft.network.connected
        if target is None or target not in connected:
            raise ValueError(
                f"node {target} is not connected to the leader; connected nodes: {connected}"
            )
        if not self.raft.clock.may_lead(target):
            raise ValueError(f"the clock of node {target} is wrong: see exchange status")
        if self._transfer_to is not None:
            raise ValueError(f"a transfer to node {self._transfer_to} is under way")
        logger.info("handing over to node %d", target)
        self._transfer_to = target
        self._transfer_deadline_s = self._runtime.time() + _TRANSFER_TIMEOUT_S
        self._transfer_step()
        return target

    def _best_peer(self) -> int | None:
        """Return the connected peer with the longest log, preferring those with a right clock."""
        peers = self.raft.network.connected
        on_time = [peer for peer in peers if self.raft.clock.may_lead(peer)]
        return min(on_time or peers, key=self.raft.lag, default=None)

    def _transfer_step(self) -> None:
        """Ask the peer to stand without a pre-vote (TimeoutNow, Ongaro 3.10). It can win only when
        it has the whole log."""
        target = self._transfer_to
        if target is None:
            return
        if self._runtime.time() > self._transfer_deadline_s:
            logger.warning("node %d did not take over: continuing as leader", target)
            self._transfer_to = None
            self._propose_next()
        elif self._in_flight or not self.raft.is_leader or self.raft.lag(target) > 0:
            self._runtime.call_later(_TRANSFER_STEP_S, self._transfer_step)
        else:
            self.raft.network.send(target, {"type": "campaign_now", "term": self.raft.term})
            self._runtime.call_later(0.1, self._transfer_step)  # time for the election

    def check_own_clock(self) -> None:
        """Call when the role or the verdict on this node's clock has changed."""
        if self._successor_timer is None:
            self._look_for_successor()

    def _look_for_successor(self) -> None:
        """A leader with a wrong clock hands over as soon as a member with a right clock has nearly
        the whole log. Until then it writes the cluster's time instead of its own."""
        self._successor_timer = None
        if not self.raft.is_ready or not self.raft.clock.is_wrong:
            return
        wait_s, successor = _LOOK_FOR_SUCCESSOR_S, self._best_peer()
        if (
            successor is not None
            and self._transfer_to is None
            and self.raft.clock.may_lead(successor)
            and self.raft.lag(successor) <= _SUCCESSOR_LAG_MAX
        ):
            wait_s = _NEXT_SUCCESSOR_S
            self.transfer(successor)
        self._successor_timer = self._runtime.call_later(wait_s, self._look_for_successor)

    # --- disconnected gateways ---

    def client_joined(self, client_id: str) -> None:
        """Cancel the grace period of a client that has connected again."""
        timer = self._grace.pop(client_id, None)
        if timer is not None:
            timer.cancel()

    def client_left(self, client_id: str) -> None:
        """Start the grace period of a client whose connection has ended."""
        if self.raft.is_ready and client_id not in self._grace:
            self._grace[client_id] = self._runtime.call_later(
                self.settings.gateway_grace_ms / 1000, lambda: self._grace_over(client_id)
            )

    def _grace_over(self, client_id: str) -> None:
        self._grace.pop(client_id, None)
        if not self.raft.is_ready or client_id in self.clients.clients:
            return
        if self.sequencer.has_frames_of(client_id):  # its loss must not overtake them
            self.client_left(client_id)
            return
        commands = self.service.lost_client_commands(client_id)
        if commands:
            logger.warning("client %s did not reconnect in time", client_id)
            self.submit_own(*commands)
