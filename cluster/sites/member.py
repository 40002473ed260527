"""A node's part in an exchange with two sites. docs/operate/disaster-recovery.md describes the
whole.

* A voter renews its lease, and leads only while it has one (fence.py).
* An observer of the second site grants leases, until a promotion seals it (promotion.py).
* Each node reports its log to the witness, and none leads on a log that is known to be outdated.
* A node exchanges Raft messages only with nodes behind the same fence.
* A node of the waiting site may promote that site (automatic.py), on the leader's pledge.
* A node of a third site, the reading one, only observes, and publishes the feed there.
* A node that learns of a promotion which has left its log behind records the loss and stops.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec

from replicated_exchange.cluster.codec import (
    TOOL_PREFIX,
    ClientFrame,
    encode_batch,
    pack_commands,
)
from replicated_exchange.cluster.core import NodeCore
from replicated_exchange.cluster.errors import Superseded
from replicated_exchange.cluster.interface import NodeRole
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import Denied, Names, Role, grant_of, names_in
from replicated_exchange.cluster.members.membership import (
    Member,
    Membership,
    Promotion,
    change_command,
)
from replicated_exchange.cluster.node_status import SiteFacts
from replicated_exchange.cluster.replication.clock import MESSAGES as CLOCK_MESSAGES
from replicated_exchange.cluster.replication.new_history import is_restored, unrecorded_loss
from replicated_exchange.cluster.runtime import Message, Runtime, Timer
from replicated_exchange.cluster.server.tls import client_context, is_client, is_node
from replicated_exchange.cluster.service import Loss
from replicated_exchange.cluster.settings import Address, WaitForDisk
from replicated_exchange.cluster.sites import doubt, waiting_nodes
from replicated_exchange.cluster.sites.automatic import AutomaticPromotion
from replicated_exchange.cluster.sites.fence import (
    FORMER_WITNESS,
    WITNESS,
    Fence,
    Grantor,
    Lease,
    quorum_of,
)
from replicated_exchange.cluster.sites.later_history import (
    activity_of,
    later_events,
    later_site,
    named_site,
    utc_text,
)
from replicated_exchange.cluster.sites.link import Answer, Asker, Links
from replicated_exchange.cluster.sites.losses import read_loss, record_loss
from replicated_exchange.cluster.sites.messages import (
    ONLY_NODES,
    Activity,
    AnyQuestion,
    Facts,
    HandOver,
    Look,
    Pledge,
    Promote,
    Renew,
    Seal,
    SetSafety,
    check_exchange,
    is_for_nodes,
    question_of,
)
from replicated_exchange.cluster.sites.pledges import Pledges
from replicated_exchange.cluster.sites.safety import depends_on_other_site, witnesses_of
from replicated_exchange.cluster.sites.safety_keeper import SafetyKeeper, values_of
from replicated_exchange.cluster.sites.second_disks import SecondDisks
from replicated_exchange.cluster.sites.witness import reading_text
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage

_TICK_S: Final = 0.1
_RENEWALS: Final = 10
"""Questions in the length of a lease."""
_RENEWAL_S_MAX: Final = 1.0
_YIELD_AFTER_S: Final = 0.5
"""A leader without a lease steps down after this time, if another voter has one."""
_NO_LEASE: Final = "grants no lease on its port for clients"
_NODES_CHANGE: Final = "a change of the nodes is under way: see `exchange cluster nodes list`"
_OF_ANY_HISTORY: Final = frozenset({"era", *CLOCK_MESSAGES})

logger = system.logger(__name__)


def links_of(core: NodeCore) -> Links:
    """The connections of a live node. Raises TlsError."""
    tls = core.settings.tls

    def address_of(target: int) -> Address:
        if target in (WITNESS, FORMER_WITNESS):
            return witnesses_of(values_of(core))[target]
        return {each.id: each.client for each in core.members.known.nodes}[target]

    return Links(address_of, None if tls is None else client_context(tls))


class _Peer(NamedTuple):
    """The epochs of a connected node's fence, and of the latest promotion in its log."""

    fence: int = 0
    promotion: int = 0


class SiteMember:
    """Raises Superseded if the folder is that of an old history, and JournalError."""

    def __init__(
        self,
        core: NodeCore,
        storage: NodeStorage,
        runtime: Runtime,
        asker: Asker,
        steady_clock_ns: Callable[[], int] = system.steady_ns,
    ) -> None:
        if (found := read_loss(storage.disk, storage.folders.wal.parent)) is not None:
            raise Superseded(found[0].sentence())
        self._core, self._storage, self._runtime, self._asker = core, storage, runtime, asker
        self._settings = settings = core.settings
        self._time: Callable[[], float] = lambda: steady_clock_ns() / 1e9
        self.safety = SafetyKeeper(core, self)
        absent, lease_s = Fence(is_settled=True), settings.site_rules.lease_s
        self.grantor = Grantor(storage.disk, storage.folders.wal, absent, lease_s, self._time)
        self.pledges = Pledges(core, lambda: self._asked_s.pop(WITNESS, None))
        self._automatic = AutomaticPromotion(core, self, runtime, asker, self._time)
        self._has_followed = False
        self._feed_role: NodeRole | None = None
        """The role as which this node publishes the feed at the reading site."""
        self.disks: SecondDisks | None = None
        self._follow_wait_for_disk()
        self._members_index = core.raft.applied_index
        """An entry up to which the log has the present membership."""
        self._fences: dict[int, Facts] = {}
        """The last facts from each target, which count although it has become silent."""
        self._known_event_seq = 0
        """The last event of this history that any target has reported."""
        self._lease = Lease()
        self._lease_until_s = 0.0
        self._permitted_term = self._revoked_term = 0
        self._stopped = False
        self._peers: dict[int, _Peer] = {}
        self._announced = _Peer()
        self._asking: set[int] = set()
        self._asked_s: dict[int, float] = {}
        self._answers: dict[int, Answer] = {}
        self._holder = f"{core.node_id} {steady_clock_ns()}"
        self._witness_ns = 0
        self._is_vouched_for = False
        """An operator has stated that no other site has taken over; until the next lease."""
        core.founding.ask_witness = self._log_at_witness
        self._heard_witness_s = self._tick_due_s = self._followed_s = self._time()
        self._timer: Timer | None = None
        self._note_sites(core.members.current)
        core.members.listen(self._members_changed)
        self._is_started = False

    def start(self) -> None:
        """Call after the replay."""
        self._is_started, self._tick_due_s = True, self._time()
        self._announce()
        self._tick()

    def close(self) -> None:
        self._stopped = True
        if self._timer is not None:
            self._timer.cancel()
        self._asker.close()

    # --- the sites ---

    def site_of(self, member: Member) -> str:
        """The log may have named the nodes before the exchange had sites."""
        return member.site or self._settings.sites.get(member.id, "")

    def _note_sites(self, membership: Membership) -> None:
        self.sites: dict[str, list[int]] = {}
        self.active_site = membership.site or self.site_of(membership.voters[0])
        self._placed = {one.id: self.site_of(one) or self.active_site for one in membership.nodes}
        for node, name in self._placed.items():
            if node not in membership.joining:
                self.sites.setdefault(name, []).append(node)
        node_id = self._core.node_id
        self.site = self._placed.get(node_id, self._settings.sites.get(node_id, ""))
        others = [name for name in dict.fromkeys(self._placed.values()) if name != self.active_site]
        # Until the log has the settings, the order of the file decides.
        first = "" if membership.safety or len(others) < 2 else others[1]
        self.reading_site = membership.reading_site or first
        self.waiting_site = next((name for name in others if name != self.reading_site), "")
        self.second_site: Sequence[int] = self.sites.get(self.waiting_site, ())
        self._promotions, self._site_epoch = membership.promotions, membership.site_epoch
        self._promotion_epoch = membership.promotions[-1].epoch if membership.promotions else 0

    def _members_changed(self, before: Membership, now: Membership) -> None:
        reading_site = self.reading_site
        self._note_sites(now)
        self._members_index = self._core.replica.log_index
        if self.waiting_site == reading_site != "":
            self.disks = None  # it has counted the disks of the former waiting site
            self._follow_wait_for_disk()
        if now.safety != before.safety:
            self._safety_changed()
        if now.site_epoch != before.site_epoch:
            self._lease = Lease()  # the next report to the witness releases them
            self._core.raft.feed.reports.clear()  # their senders may have voted since
        if now.promotions != before.promotions:
            self._announce()  # before any entry of the new history leaves this node
        self._note_lease()
        if now.epoch != before.epoch:
            self._asked_s.clear()
            self._runtime.call_soon(self._ask_all)

    def _safety_changed(self) -> None:
        safety = self.safety
        lease_s, witnesses = safety.lease_s, safety.witnesses
        safety.follow()
        self._follow_wait_for_disk()
        self._lease.shorten(max(lease_s - safety.lease_s, 0))
        if safety.witnesses.get(WITNESS) != witnesses.get(WITNESS) or depends_on_other_site(
            safety.values
        ):
            self._lease.forget(WITNESS)
        records: tuple[dict[int, Any], ...] = (self._answers, self._fences)
        for record in records:
            known = {at: record.pop(key) for key, at in witnesses.items() if key in record}
            record |= {key: known[at] for key, at in safety.witnesses.items() if at in known}
        self._asked_s.clear()

    def _follow_wait_for_disk(self) -> None:
        raft, mode = self._core.raft, self.safety.wanted.wait_for_disk
        if mode is WaitForDisk.NEVER:
            self.disks, raft.feed.on_report = None, lambda _: None
        elif self.disks is None:
            self.disks = SecondDisks(
                self._core, mode, lambda: self.second_site, self.pledges, self._time
            )
            raft.feed.on_report = lambda _: raft.advance()
        else:
            self.disks.mode = mode

    # --- the nodes of the waiting site, as the leader sees them ---

    @property
    def has_stored_members(self) -> bool:
        """Whether every promotion of the waiting site would have the present membership."""
        reports, nodes = self._core.raft.feed.reports, self.second_site
        held = (reports[node].durable_index for node in nodes if node in reports)
        return not nodes or sum(index >= self._members_index for index in held) >= quorum_of(nodes)

    def absence(self) -> str:
        """Return the faults of the waiting site's nodes if too few of them work; otherwise ""."""
        return waiting_nodes.absence(self.second_site, self._core.changes.all_faults())

    def lease_faults(self) -> dict[int, str]:
        waiting = (node for node, name in self._placed.items() if name == self.waiting_site)
        granting = {node for node, facts in self.heard.items() if facts.granted_s}
        return dict.fromkeys({*waiting} - granting if self.safety.witnesses else (), _NO_LEASE)

    def change_problem(self, new: Membership, faults: Mapping[int, str]) -> str | None:
        """Return why the nodes must not become those of `new`, without the ones that leave."""
        staying = [each for each in new.nodes if each.id not in new.leaving]
        others = "", self.active_site, new.reading_site or self.reading_site
        after = [each.id for each in staying if self.site_of(each) not in others]
        if len(names := {*map(self.site_of, new.nodes)} - {*others}) > 1:
            return (
                f"sites {' and '.join(sorted(names))} would both wait. An exchange has one waiting "
                "site, and since rules 6 one more that only reads"
            )
        is_needed = bool(self.safety.witnesses) or self.disks is not None
        return waiting_nodes.change_problem(self.second_site, after, faults, is_needed=is_needed)

    def swap_problem(self, name: str) -> str | None:
        """Return why a site cannot become the waiting one now."""
        if name == self.active_site:
            return f"site {name} is the active one. `exchange site promote --planned` hands over"
        if name != self.reading_site or name not in self.sites:
            found = f"site {self.reading_site}" if self.reading_site in self.sites else "none"
            return f"only a third site can become the waiting one, and this exchange has {found}"
        if self._core.members.current.is_changing:
            return _NODES_CHANGE
        faults = self._core.changes.faults()
        return waiting_nodes.change_problem((), self.sites[name], faults, is_needed=True)

    # --- fences ---

    @property
    def heard(self) -> dict[int, Facts]:
        """The facts of each target that has answered its last question."""
        return {target: one for target, one in self._answers.items() if type(one) is Facts}

    def rival(self) -> Facts | None:
        """Return the facts of a target that knows of a promotion which this node's log lacks."""
        return next((f for f in self._fences.values() if f.fence_epoch > self._fence_epoch), None)

    @property
    def _fence_epoch(self) -> int:
        return max(self.grantor.fence.epoch, self._promotion_epoch)

    @property
    def is_sealed(self) -> bool:
        """Whether this node waits for a promotion that its log does not have. It only observes."""
        return self.grantor.fence.epoch > self._promotion_epoch

    @property
    def is_awaited(self) -> bool:
        """Whether a leader may be waiting for this node's disk."""
        return self.disks is not None and self.site != self.active_site and not self._reads

    @property
    def _reads(self) -> bool:
        return self.site == self.reading_site != ""

    @property
    def _is_voter(self) -> bool:
        return self._core.node_id in self._core.members.current.voter_ids and not self.is_sealed

    # --- the right to take orders ---

    def may_stand(self) -> bool:
        """S8: a node asks the witness before it stands for election, and does not stand if its log
        lacks a hand-over. Story: (1) the folders from before the hand-over are put back; (2) their
        nodes elect a leader, whose first entry differs from the other site's; (3) they can never
        follow that site."""
        if any(each.promotion_epoch == self._promotion_epoch for each in self._later_sites()):
            return False
        return self._has_lease() or self.safety.witnesses.keys() <= self._answers.keys()

    def may_lead(self) -> bool:
        """On a leader that is otherwise ready. Once this turns False, it stays so for the term: the
        clients have missed the events that were applied meanwhile.

        S1: the clock is read each time. Story: (1) the leader is suspended for a minute; (2) the
        other site is promoted; (3) the leader reads an order before any timer has run."""
        term = self._core.term
        if term == self._permitted_term:
            if not self._has_lease():
                self._permitted_term, self._revoked_term = 0, term
        elif term != self._revoked_term and self._has_lease() and self._has_disks():
            self._permitted_term = 0 if self._lacks_events() else term
        return term == self._permitted_term

    def _lacks_events(self) -> str:
        """S7: a new leader has every event that others know, unless it is about to make the numbers
        jump. Story: (1) the disks of the site are put back in place, so its nodes keep their votes;
        (2) they have a lease, because the site is the active one; (3) they give numbers again."""
        core = self._core
        if unrecorded_loss(core.raft.journal, core.term) is not None:
            return ""
        return later_events(self._position(), self._fences)

    def _position(self) -> Facts:
        """The part of this node's facts that later_history.py reads."""
        replica = self._core.replica
        return Facts(
            site=self.site,
            site_epoch=self._site_epoch,
            promotions=self._promotions,
            event_seq=replica.next_event_seq - 1,
            time_ns=replica.last_time_ns,
        )

    def _log_at_witness(self) -> str | None:
        """See Founding.ask_witness."""
        if (facts := self._fences.get(WITNESS)) is None:
            return None if WITNESS in self.safety.witnesses else ""
        if (found := facts.activity) is not None and found.event_seq:
            return f"event {found.event_seq} of site {found.site}, of {utc_text(found.event_ns)}"
        return f"a promotion of site {facts.fence_site}" if facts.fence_epoch else ""

    @property
    def is_doubted(self) -> bool:
        """Whether this voter lacks a lease because the witness has not heard the other site."""
        if not self._is_voter or self._has_lease() or self._later_sites():
            return False
        return self.heard.get(WITNESS, Facts()).has_doubt

    def vouch(self) -> str:
        """Let the witness grant a lease without having heard the waiting site; return its name."""
        logger.warning("an operator has stated that no other site has taken over")
        self._is_vouched_for = True
        return f"site {self.waiting_site}"

    def _has_disks(self) -> bool:
        return self.safety.permits_orders and (self.disks is None or self.disks.permits_orders)

    @property
    def has_taken_orders(self) -> bool:
        """Whether this node may lead in the present term, or could at the last look."""
        return self._core.term == self._permitted_term

    def lacks_lease(self) -> bool:
        return bool(self.safety.witnesses) and not self._has_lease()

    def _has_lease(self) -> bool:
        return self._time() < self._lease_until_s

    def _note_lease(self) -> None:
        """Without a witness no lease is needed. A node then asks the other site once before it
        leads, in case that has been promoted meanwhile. After a forced change of the witness it
        also asks the former one."""
        wanted = self.safety.wanted
        needs_lease = wanted.witness is not None or depends_on_other_site(self.safety.values)
        self._lease_until_s = self._lease.until_s(self.second_site) if needs_lease else math.inf
        if wanted.is_forced or not needs_lease:
            asked = [*self.second_site, *self.safety.witnesses.keys() - {WITNESS}]
            fences = (self._fences[each].fence_epoch for each in asked if each in self._fences)
            if {*asked} - self._answers.keys() or max(fences, default=0) > self._fence_epoch:
                self._lease_until_s = 0.0
        if self._later_sites():
            self._lease_until_s = 0.0

    def _later_sites(self) -> list[Activity]:
        """The changes of the active site that others know, and this log lacks."""
        known = map(activity_of, self._fences.values())
        return [each for each in known if each.site_epoch > self._site_epoch]

    def _step_down_if_due(self) -> None:
        raft, term = self._core.raft, self._core.term
        if term == self._permitted_term and self.disks is not None and self.disks.is_stalled:
            self._permitted_term, self._revoked_term = 0, term
        if raft.is_leader and not raft.is_ready and term == self._revoked_term:
            logger.error(
                "no longer taking orders: %s", self.waits_for() or "; ".join(self.warnings())
            )
            raft.step_down()

    def commit_limit(self, agreed_index: int) -> int:
        """On the leader: return how many of the entries on a majority of disks it may commit."""
        index = agreed_index if self.disks is None else self.disks.limit(agreed_index)
        return self.pledges.limit(index)

    def _pledge(self) -> Pledge | None:
        awaited: str | None = ""
        if self._core.raft.is_leader and self.disks is not None and self.disks.is_awaited:
            awaited = self.waiting_site if self.disks.has_all else None
        return self.pledges.latest(awaited, self.reading_site)

    def _yield_to_a_peer(self) -> None:
        """Only this node may be cut off from the witness and the other site."""
        core, now_s = self._core, self._time()
        if not core.raft.is_leader or self._has_lease():
            self._followed_s = now_s
        elif now_s - self._followed_s > _YIELD_AFTER_S:
            answers = (self._answers.get(node) for node in core.raft.network.connected)
            if any(type(each) is Facts and each.may_lead for each in answers):
                core.raft.step_down()

    def _tick(self) -> None:
        if self._stopped or self._core.raft.is_closed:
            return
        now_s = self._time()
        late_s, self._tick_due_s = now_s - self._tick_due_s, now_s + _TICK_S
        self._timer = self._runtime.call_later(_TICK_S, self._tick)
        if (observer := self._core.raft.observer) is not None:
            observer.is_awaited = self.is_awaited
            self._has_followed = self._has_followed or observer.has_caught_up
        self._publish_feed()
        self.safety.tick()
        if self.disks is not None:
            self.disks.stalled(max(late_s, 0.0))
            self.disks.tick()
        self._ask_all()
        self._step_down_if_due()
        self._yield_to_a_peer()
        if self.safety.wanted.is_automatic and not (self._stopped or self._core.raft.is_closed):
            self._automatic.tick()

    def _publish_feed(self) -> None:
        """At the reading site, the first two nodes that answer each other publish lines A and B.
        Like a standby, each starts when it has caught up, and stops when it hears no leader."""
        core, role = self._core, None
        is_level = core.behind_leader == 0 or (self._feed_role and core.behind_leader is not None)
        if self._reads and is_level:
            heard = self.heard.items()
            before = sum(node < core.node_id for node, one in heard if one.site == self.site)
            role = {0: NodeRole.LEADER, 1: NodeRole.STANDBY}.get(before, NodeRole.OBSERVER)
        if role != self._feed_role:
            self._feed_role = role
            for sink in core.applier.sinks.values():
                sink.on_role(role or core.role)

    # --- questions of this node ---

    def _ask_all(self) -> None:
        """Every voter keeps a lease, so that a failover need not wait for one."""
        if self._stopped or not self._is_started:
            return
        now_s, core, safety = self._time(), self._core, self.safety
        period_s = min(safety.lease_s / _RENEWALS, _RENEWAL_S_MAX)
        if self._is_voter and not self._has_lease():
            period_s = min(period_s, 2 * _TICK_S)
        look, logged_s = Look(core.cluster_id), safety.lease_s * safety.is_logged
        site = self._promotions[-1].site if self._promotions else ""
        wanted_s = safety.lease_s if self._is_voter else 0
        log = core.replica.next_event_seq - 1, core.replica.last_time_ns
        # The waiting site does not know a witness that an operator has named by force.
        is_alone = self._is_vouched_for or safety.wanted.is_forced
        proofs = () if is_alone else tuple(self.second_site), self._witness_ns
        report = self._holder, self._site_epoch, self.active_site, *log, self._pledge(), *proofs
        renew = Renew(core.cluster_id, self._promotion_epoch, site, wanted_s, logged_s, *report)
        for target in (*safety.witnesses, *self._placed):
            is_due = now_s - self._asked_s.get(target, float("-inf")) >= period_s
            if is_due and target != core.node_id and target not in self._asking:
                is_grantor = self._placed.get(target) == self.waiting_site
                is_witness = target in safety.witnesses
                question = renew if is_witness or (is_grantor and self._is_voter) else look
                self._asking.add(target)
                self._asked_s[target] = now_s
                address = safety.witnesses.get(target)
                done = partial(self._answered, target, address, self._site_epoch, now_s)
                self._asker.ask_later(target, question, done)

    def _answered(
        self, target: int, address: Address | None, epoch: int, asked_s: float, answer: Answer
    ) -> None:
        """`address` is that of a witness when it was asked."""
        self._asking.discard(target)
        safety = self.safety
        if self._stopped or self._core.raft.is_closed or address != safety.witnesses.get(target):
            return
        self._answers[target] = answer
        if isinstance(answer, Facts):
            if target == WITNESS:
                self._heard_witness_s = self._time()
                self.pledges.answered(answer)
                if answer.activity is not None and not answer.has_doubt:
                    self._witness_ns, self._is_vouched_for = answer.activity.current_ns, False
            if answer.granted_s and self._has_lease():
                self._is_vouched_for = False
            self._fences[target] = answer
            if (found := activity_of(answer)).promotion_epoch == self._promotion_epoch:
                self._known_event_seq = max(self._known_event_seq, found.event_seq)
            counts = address is None or not depends_on_other_site(safety.values)
            if epoch == self._site_epoch and counts:
                self._lease.granted(target, asked_s, min(answer.granted_s, safety.lease_s))
            self._core.raft.or_fail(self._learn, answer.promotions)
        self._note_lease()

    # --- other histories ---

    def _announce(self) -> None:
        if (own := _Peer(self._fence_epoch, self._promotion_epoch)) != self._announced:
            self._announced = own
            for peer_id in self._core.raft.links.connected:
                self.connected(peer_id)

    def connected(self, peer_id: int) -> None:
        """Send this node's promotions, as the first message of a connection."""
        if self._fence_epoch:
            rows = msgspec.msgpack.encode(self._promotions)
            message = {"type": "promotions", "fence": self._fence_epoch, "rows": rows}
            self._core.raft.links.send(peer_id, message)

    def disconnected(self, peer_id: int) -> None:
        self._peers.pop(peer_id, None)

    def admits(self, peer_id: int, message: Message) -> bool:
        """Whether the consensus may handle a message. Raises Superseded, JournalError.

        S2: a sealed node takes no entries of the old site. Story: (1) its log is the longest, and
        it has said so; (2) the link returns, and it stores entry 8, which the old leader therefore
        reports; (3) another node continues the log after entry 7."""
        if message["type"] == "promotions":
            theirs = msgspec.msgpack.decode(message["rows"], type=tuple[Promotion, ...])
            self._peers[peer_id] = _Peer(message["fence"], theirs[-1].epoch if theirs else 0)
            self._learn(theirs)
            return False
        fence = self._fence_epoch
        peer = self._peers.get(peer_id)
        if peer is None and not fence:
            return True
        is_same = peer is not None and peer.fence == fence in (
            peer.promotion,
            self._promotion_epoch,
        )
        return is_same or message["type"] in _OF_ANY_HISTORY

    def _learn(self, theirs: Sequence[Promotion]) -> None:
        """Follow another node's promotions if this log leads to them. Raises Superseded."""
        own, raft = self._promotions, self._core.raft
        if not theirs or theirs[-1].epoch <= self._promotion_epoch:
            return
        common = sum(ours == other for ours, other in zip(own, theirs, strict=False))
        first, latest = theirs[common], theirs[-1]
        # S3: committed entries of the old history are never replaced or continued.
        has_more = raft.commit_index > first.kept_index
        has_diverged = has_more and raft.journal.term_at(first.kept_index + 1) != first.term
        # S4: the other entries of the old site may have been reported too, so they are listed.
        is_other = self.site != latest.site and not self._reads
        is_old_site = is_other and not self.is_sealed and raft.commit_index > 1
        if common < len(own) or has_diverged or is_old_site:
            cut = min((*own[common : common + 1], first), key=lambda each: each.kept_index)
            self._stop(cut._replace(epoch=latest.epoch, site=latest.site))
        self.grantor.learn(self._core.cluster_id, latest.epoch, latest.site)
        self._fence_raised()

    def _fence_raised(self) -> None:
        if self._fence_epoch != self._announced.fence:
            self._announce()
            self._core.raft.observe_again()

    def _stop(self, by: Promotion) -> None:
        core, raft = self._core, self._core.raft
        voters = core.members.current.voter_ids
        self.close()
        loss = record_loss(
            self._storage,
            core.node_id,
            by,
            voters,
            applied_index=raft.applied_index,
            commit_index=raft.commit_index,
            known_event_seq=self._known_event_seq,
            is_intact=raft.elections.may_vote or core.node_id not in voters,
        )
        raise Superseded(loss.sentence())

    # --- questions of others ---

    def answer_port(self, value: Any, names: Names | None, *, has_roles: bool) -> Facts:
        """Answer a query from the owner of a certificate. Everybody may look, only nodes get
        leases or promote automatically, and only operators do the rest. Raises ValueError."""
        question = question_of(value)
        if names is None or isinstance(question, Look):
            return self.answer(question)
        found = ", ".join(sorted(names))
        if is_for_nodes(question):
            if not is_node(names):
                raise Denied(f"{ONLY_NODES}, and the certificate is that of {found}")
        elif not is_client(names) or (
            has_roles and grant_of(self._core.grants, names, TOOL_PREFIX).role != Role.OPERATOR
        ):
            raise Denied(
                f"{found} may not promote a site or change its settings: that is for operators"
            )
        return self.answer(question, ", ".join(names_in(names)))

    def answer(self, question: AnyQuestion, certificate: str = "") -> Facts:
        """Raises ValueError with the reason of a refusal."""
        check_exchange(question, self._core.cluster_id)
        if self._stopped or self._core.raft.is_closed:
            raise ValueError("it is stopping")
        granted_s = 0.0
        try:
            if isinstance(question, Renew | Seal):
                self.grantor.allow(question.logged_lease_s)
            if isinstance(question, Renew):
                granted_s = self._grant(question)
            elif isinstance(question, Seal):
                self._seal(question)
            elif isinstance(question, Promote):
                self._promote(question, certificate)
            elif isinstance(question, HandOver):
                self._hand_over(question, certificate)
            elif isinstance(question, SetSafety):
                self.safety.accept(question, certificate)
        except ValueError:
            raise
        except Exception as error:  # the disk, or an entry that was half applied
            self._core.raft.fail(error)
            raise ValueError(f"it stops: {error}") from error
        return self._facts(granted_s)

    def _grant(self, question: Renew) -> float:
        """Only a node that follows the holder's history grants a lease."""
        if question.epoch != self._promotion_epoch or self.site != self.waiting_site:
            return 0.0
        if question.holder and question.site_epoch < self._site_epoch:
            return 0.0
        cluster_id = self._core.cluster_id
        return self.grantor.grant(cluster_id, question.epoch, question.site, question.lease_s)

    def _seal(self, question: Seal) -> None:
        if question.site != self.site:
            raise ValueError(f"it is a node of site {self.site}: see sites.of_nodes")
        if question.epoch <= self._core.members.current.epoch:
            raise ValueError("another promotion has started first")
        self.grantor.seal(self._core.cluster_id, question.epoch, question.site)
        logger.warning("sealed for the promotion of site %s in epoch %d", self.site, question.epoch)
        self._fence_raised()

    def _promote(self, question: Promote, certificate: str) -> None:
        """Take the whole log as committed, and append the first entry of the new history."""
        core, raft, journal = self._core, self._core.raft, self._core.raft.journal
        if not self.is_sealed or question.epoch != self.grantor.fence.epoch:
            raise ValueError("another promotion has started first")
        # S5: a power failure may have shortened the log that was the longest.
        if question.term <= core.term or journal.last_index < question.last_index:
            raise ValueError("its log has changed since it was sealed")
        raft.commit_alone()
        if not self.is_sealed or len(ids := self.sites.get(self.site, ())) < 3:
            raise ValueError(f"site {self.site} needs at least three nodes")
        if self._reads and not question.may_be_reading:
            raise ValueError(reading_text(self.site))
        is_pledged = question.pledged_serial in (0, core.members.current.serial)
        if not is_pledged and self.site != self.active_site:
            raise ValueError("the end of its log has changed the settings or the nodes")
        # Without a gap, the entry also counts as a hand-over: clients are treated as after one.
        epoch = question.epoch + question.continues_numbers
        kept = journal.last_index, journal.last_term, core.replica.next_event_seq - 1
        record = Promotion(question.epoch, self.site, question.term, *kept)
        new = core.members.current.with_voters(
            ids,
            epoch=epoch,
            site=self.site,
            site_epoch=epoch,
            reading_site=self.waiting_site if self._reads else core.members.current.reading_site,
            promotions=(*self._promotions, record),
            is_level=False,
            safety=self.safety.promoted(question.safety),
            leaving=(),
            tokens=question.tokens,
        )
        # A log that was just restored must not reopen by itself. An automatic promotion has every
        # acknowledged command, even if its numbers jump.
        loss = Loss.RESCUE if is_restored(record.kept_term) else Loss.PROMOTION
        jump = core.upgrades.recording(loss, holds=not question.is_automatic)
        commands = (
            *([] if question.continues_numbers else [jump]),
            *core.service.reopening_commands(question.call_s),
            change_command(new, question.operator, question.reason, certificate),
        )
        frames = [ClientFrame("", 0, 0, pack_commands([command])) for command in commands]
        rules = max(core.replica.rules, core.service.oldest_shared_rules())
        logger.warning("promoted: the log continues after entry %d, event %d", kept[0], kept[2])
        raft.commit_alone(encode_batch(core.clock.now_ns(), frames, rules), question.term)

    def _hand_over(self, question: HandOver, certificate: str) -> None:
        core, ids = self._core, self.sites.get(question.site, ())
        if question.site == self.active_site or len(ids) < 3:
            raise ValueError(f"site {question.site} is active already, or has too few nodes")
        current = core.members.current
        if current.is_changing:
            raise ValueError(_NODES_CHANGE)
        if question.site == self.reading_site:
            raise ValueError(
                f"site {question.site} only reads: first run `exchange site set --waiting-site "
                f"{question.site}`. Nothing was changed"
            )
        if WITNESS in self.safety.witnesses and WITNESS not in self.heard:
            raise ValueError(
                "the witness does not answer, and must store the hand-over. Start it, or replace "
                "it with `exchange site set`. Nothing was changed"
            )
        new = current.with_voters(ids, site=question.site, site_epoch=current.epoch + 1)
        try:
            core.changes.begin(new, question.operator, question.reason, certificate)
        except ValueError as error:
            raise ValueError(f"{error}. Nothing was changed") from error

    def _facts(self, granted_s: float) -> Facts:
        core, journal, fence = self._core, self._core.raft.journal, self.grantor.fence
        membership = core.members.current
        return Facts(
            core.cluster_id,
            self._fence_epoch,
            fence.site,
            self.grantor.wait_s,
            granted_s,
            lease_left_s=self.grantor.lease_left_s,
            site=self.site,
            site_nodes=tuple(self.sites.get(self.site, ())),
            active_site=self.active_site,
            epoch=membership.epoch,
            site_epoch=membership.site_epoch,
            promotions=self._promotions,
            is_voter=self._is_voter,
            may_lead=self._is_voter and self._has_lease(),
            is_ready=core.is_ready,
            token=core.raft.epochs.token if self.is_sealed else 0,
            term=core.term,
            last_term=journal.last_term,
            last_index=journal.last_index,
            event_seq=core.replica.next_event_seq - 1,
            time_ns=core.replica.last_time_ns,
            is_leader=core.raft.is_leader,
            serial=membership.serial,
            safety=self.safety.reported,
            configured=self.safety.configured,
            waits_for=core.waits_for,
            waiting_site=self.waiting_site,
            reading_site=self.reading_site,
            has_followed=self._has_followed,
        )

    # --- status ---

    def waits_for(self) -> str:
        """Why this voter's log is outdated, and the remedy; "" if nothing shows that it is."""
        if not self._is_voter or self._core.is_ready:
            return ""
        if found := later_site(self._position(), self._fences):
            remedy = (
                "Start the other site and restore the link: these nodes then follow that site, or "
                "stop and list the events that were lost"
            )
            if unrecorded_loss(self._core.raft.journal, self._core.term) is Loss.RESTORE:
                remedy = (
                    "They were restored from a backup. If the backup should replace the exchange, "
                    "run `exchange reset` at the witness and at the other site, and restart these "
                    "nodes"
                )
            return f"{found}. These nodes take no orders. {remedy}"
        if self._core.raft.is_leader and self._has_lease() and (found := self._lacks_events()):
            return (
                f"{found}. The voters' disks may have been rolled back, so they take no orders. "
                "Bring back their newer disks, or run `exchange site promote` at the other site"
            )
        return doubt.remedy_text(self.waiting_site) if self.is_doubted else ""

    def status(self) -> SiteFacts:
        facts: SiteFacts = {
            "site": self.site,
            "sites": self.sites,
            "active_site": self.active_site,
            "promotion_epoch": self._promotion_epoch,
            "site_settings": self.safety.shown_settings(),
            "files_that_differ": self.safety.differences(),
        }
        if self.reading_site in self.sites:
            facts["reading_site"] = self.reading_site
        if self.safety.wanted.is_automatic and self._automatic.obstacle is not None:
            facts["promotion_obstacle"] = self._automatic.obstacle
        if self.disks is not None:
            facts["waits_for_second_site"] = self.disks.is_awaited
        if WITNESS in self.safety.witnesses:
            answer, now_s = self._answers.get(WITNESS), self._time()
            facts["witness"] = {
                "reachable": isinstance(answer, Facts),
                "site": named_site(answer) if isinstance(answer, Facts) else "",
                "silent_s": round(now_s - self._heard_witness_s, 1),
            }
            found = answer.activity if isinstance(answer, Facts) else None
            if found and found.site_epoch > self._site_epoch and found.site != self.active_site:
                facts["witness"]["later_site"] = found.site
            if found and self._core.waits_for and found.promotion_epoch == self._promotion_epoch:
                facts["witness"]["event_seq"] = found.event_seq
            if self._is_voter:
                facts["lease_s"] = round(max(self._lease_until_s - now_s, 0.0), 1)
        return facts

    def warnings(self) -> list[str]:
        found, witness = self.safety.warnings(), self._answers.get(WITNESS)
        if isinstance(witness, Exception):
            found.append(f"{witness}; a site that does not reach it cannot be promoted")
        elif witness is not None and witness.has_doubt and self._core.is_ready:
            found.append(f"{doubt.CAUSE}: let the nodes of site {self.waiting_site} reach it")
        if self.is_sealed:
            fence = self.grantor.fence
            found.append(
                f"this node waits for the log of site {fence.site} in epoch {fence.epoch}. If "
                "`exchange site promote` was interrupted, run it again"
            )
        if not self._is_voter or later_site(self._position(), self._fences):
            return found
        if (latest := self.rival()) is not None:
            found.append(
                f"a promotion of site {latest.fence_site} has started in epoch "
                f"{latest.fence_epoch}, so this node's lease is not renewed"
            )
        elif self.lacks_lease():
            found.append("this node has no lease from the witness or the other site")
        if self.disks is not None and self._core.raft.is_leader:
            if self.disks.is_stalled:
                found.append(
                    "the other site does not store the log (sites.wait_for_disk). To trade without "
                    "it: exchange site set --wait-for-disk while-connected"
                    f"{' --automatic-promotion off' * self.safety.wanted.is_automatic} --force"
                )
            elif not self.disks.is_awaited:
                found.append("orders do not wait for the other site, because it is behind")
        return found
