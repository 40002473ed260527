"""Rules taken out one at a time: the simulation must notice, or the rule is not tested.

Each mutation replaces one function of the real code in this process and puts it back. Most of them
are edits of its source, so they say what is missing and nothing else. The nodes then run without
the fast path, which has its own copy of some rules. A mutation of that copy edits the C source.
"""

from __future__ import annotations

import contextlib
import inspect
import textwrap
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any, NamedTuple

from replicated_exchange import native
from replicated_exchange.cluster import core
from replicated_exchange.cluster.codec import ClientFrame
from replicated_exchange.cluster.consensus import guard, observer
from replicated_exchange.cluster.consensus import member as consensus
from replicated_exchange.cluster.consensus.disk_gate import DiskGate
from replicated_exchange.cluster.consensus.election import Elections
from replicated_exchange.cluster.consensus.epochs import Epochs
from replicated_exchange.cluster.consensus.founding import Founding
from replicated_exchange.cluster.consensus.guard import Delivery, VoteCount
from replicated_exchange.cluster.consensus.log_feed import LogFeed
from replicated_exchange.cluster.consensus.observer import Observer
from replicated_exchange.cluster.consensus.raft import RaftCore
from replicated_exchange.cluster.leader.leadership import Leadership
from replicated_exchange.cluster.members.identity import Introductions
from replicated_exchange.cluster.repair import comparison, evidence, items
from replicated_exchange.cluster.repair.node_repair import NodeRepair
from replicated_exchange.cluster.repair.scrub import Scrub
from replicated_exchange.cluster.replication.clock import ClockComparison, NodeClock
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.replication.upgrades import Upgrades
from replicated_exchange.cluster.sites import automatic, promotion, safety, second_disks, witness
from replicated_exchange.cluster.sites import member as site_member
from replicated_exchange.cluster.sites.activity import ActiveSite
from replicated_exchange.cluster.sites.doubt import Doubt
from replicated_exchange.cluster.sites.fence import Grantor, Lease
from replicated_exchange.cluster.sites.member import SiteMember
from replicated_exchange.cluster.sites.pledges import Pledges
from replicated_exchange.cluster.sites.safety_keeper import SafetyKeeper
from replicated_exchange.cluster.sites.second_disks import SecondDisks
from replicated_exchange.cluster.sites.witness import Witness
from replicated_exchange.cluster.snapshots import node_storage
from replicated_exchange.cluster.snapshots import receiver as snapshot_receiver
from replicated_exchange.cluster.snapshots.keeper import SnapshotKeeper
from replicated_exchange.cluster.snapshots.store import SnapshotStore
from replicated_exchange.cluster.storage import journal, segment
from replicated_exchange.cluster.storage.journal import Journal
from replicated_exchange.cluster.storage.segment import SegmentWriter
from replicated_exchange.harness.campaigns import Outcome
from replicated_exchange.harness.simulation.automatic import is_automatic
from replicated_exchange.harness.simulation.checks import Checks
from replicated_exchange.harness.simulation.damage import has_damage
from replicated_exchange.harness.simulation.member import SimulatedNode
from replicated_exchange.harness.simulation.mutants import fast_path_without
from replicated_exchange.harness.simulation.run import fast_path_class, run_seed
from replicated_exchange.harness.simulation.sites import has_sites

Without = Callable[[Any], Any]


class Mutation(NamedTuple):
    """A rule, the failure without it, the function that implements it, and its replacement.

    `also` lists further changes as (owner, name, replacement). `noticed_by` must occur in the
    violation; it is for rules that stop a node only after another rule is broken. `unneeded` gives
    the reason why no seed has to detect the removal. Only the seeds that it `suits` are
    tried. With `is_steady`, the nodes have the fast path.
    """

    rule: str
    story: str
    owner: Any
    name: str
    without: Without
    also: tuple[tuple[Any, str, Without], ...] = ()
    noticed_by: str = ""
    unneeded: str = ""
    suits: Callable[[int], bool] = lambda seed: True
    is_steady: bool = False


def _is_twin(function: object) -> bool:
    """The edited method replaces its twin, which would otherwise do the usual case unchanged."""
    return native.IS_COMPILED and isinstance(function, native.core.Twin)


def edited(old: str, new: str = "pass") -> Without:
    """The function with every line that is `old` (or the one place that reads so) replaced."""

    def edit(function: Any) -> Any:
        function = function.__wrapped__ if _is_twin(function) else function
        source = textwrap.dedent(inspect.getsource(function)).removeprefix("@native.twin\n")
        lines = source.splitlines()
        if any(line.strip() == old for line in lines):
            lines = [line.replace(old, new) if line.strip() == old else line for line in lines]
            source = "\n".join(lines)
        else:
            assert source.count(old) == 1, f"{function.__qualname__}: {source.count(old)} x {old}"
            source = source.replace(old, new)
        names: dict[str, Any] = {}
        exec(  # noqa: S102  our own source
            compile(source, f"<{function.__qualname__}, mutated>", "exec"),
            function.__globals__,
            names,
        )
        return names[function.__name__]

    return edit


def in_its_code(function: Any, old: str, new: str) -> tuple[Any, str, Without]:
    """For a function that a table or another module refers to."""
    return function, "__code__", lambda _: edited(old, new)(function).__code__


def always(value: Any) -> Without:
    """A function that answers the same to everything."""
    return lambda _: lambda *_, **__: value


def _without_a1(real: Callable[..., Delivery]) -> Callable[..., Delivery]:
    def check(message: dict[str, Any], log: Any, **facts: Any) -> Delivery:
        delivery = real(message, log, **facts)
        if delivery.message is None or delivery.reply is not None:
            return delivery
        return Delivery(message)

    return check


def _without_next_index_cap(real: Callable[..., Delivery]) -> Callable[..., Delivery]:
    def check(message: dict[str, Any], log: Any, **facts: Any) -> Delivery:
        return real(message, log, **facts)._replace(next_index_cap=None)

    return check


def _without_suppression(real: object) -> Callable[[Replica, ClientFrame, int], int]:
    return lambda replica, frame, count: count


_VOTES_ARE_COUNTED = (VoteCount, "counts", always(True))
_BLIND_TO_TWO_LEADERS = (
    Checks,
    "sent",
    edited("raise Violation(f\"nodes {leader} and {node} both lead in term {message['term']}\")"),
)
_NO_PROMISE_WAITS = (guard, "needs_durable_log", always(False))
_BLIND_TO_LOST_ENTRIES = (
    (
        Checks,
        "_commit_next",
        edited("if len(holders) < self._majority and index > 1:", "if False:"),
    ),
    (Checks, "_elected", edited("if in_term < term and journal", "if False and journal")),
    (Checks, "_newest_leader_holds", always(None)),
    (Checks, "applied", edited("elif known != batch:", "elif False:")),
)

GUARD = (
    Mutation(
        "A1",
        "entries that match are cut off and come again; a crash in between loses them",
        guard,
        "check_append_entries",
        _without_a1,
    ),
    Mutation(
        "A1 cap",
        "an answer acknowledges all that the follower has, an old leader's entries included",
        guard,
        "check_append_entries",
        _without_next_index_cap,
    ),
    Mutation(
        "A4",
        "an answer to an earlier leadership counts for the entries of this one",
        guard,
        "acknowledgement_counts",
        always(True),
    ),
    Mutation(
        "A5",
        "the leader counts itself before its disk, and loses the entry with its power",
        RaftCore,
        "advance",
        edited(
            "min(durable_index, held[self._others_needed - 1])", "held[self._others_needed - 1]"
        ),
    ),
    Mutation(
        "A3",
        "a snapshot that cannot be read counts as received",
        snapshot_receiver,
        "check_received",
        always(None),
    ),
    Mutation(
        "A9 - A11, begin anew",
        "a log that does not go on from the snapshot is kept beside it",
        node_storage,
        "log_fits_snapshot",
        always(True),
    ),
    Mutation(
        "A9 - A11, keep",
        "a log that goes on from the snapshot is thrown away with what was acknowledged",
        node_storage,
        "log_fits_snapshot",
        always(False),
    ),
    Mutation(
        "A12",
        "an older snapshot replaces what has been applied since",
        guard,
        "check_snapshot_offer",
        edited('index > commit_index and log.term_at(index) != message["snapshot_term"]', "True"),
    ),
    Mutation(
        "A13",
        "a vote that comes twice counts twice: two leaders in a term",
        *_VOTES_ARE_COUNTED,
    ),
    Mutation(
        "A18, with A13 out",
        "two leaders in a term meet; only the nodes' own check is active",
        *_VOTES_ARE_COUNTED,
        also=(_BLIND_TO_TWO_LEADERS,),
        noticed_by="A18",
    ),
    Mutation(
        "A19, with disk first out",
        "an entry that was committed is replaced; only the node's own check is active",
        *_NO_PROMISE_WAITS,
        also=_BLIND_TO_LOST_ENTRIES,
        noticed_by="A19",
    ),
    Mutation(
        "C2",
        "a node that has reached a higher term alone follows no leader",
        guard,
        "check_append_entries",
        edited(
            'return Delivery(None, reply={"type": "higher_term", "term": current_term})',
            "return Delivery(None)",
        ),
    ),
    Mutation(
        "C5",
        "one entry is taken back per round trip",
        guard,
        "_refuse_previous",
        edited("next_index -= 1", "break"),
        unneeded="one batch is in flight at a time, so a log that is in doubt has one entry a term",
    ),
    Mutation(
        "C6",
        "a peer that does not read is sent more and more",
        RaftCore,
        "send_entries",
        edited("if self._network.backlog(peer_id) <= _BACKLOG_BYTES_MAX:", "if True:"),
    ),
    Mutation(
        "C7",
        "a backlog is applied in one turn of the loop",
        RaftCore,
        "apply_committed",
        edited("min(self.commit_index, first + _APPLY_ENTRIES - 1)", "self.commit_index"),
    ),
)

NEXT_ENTRY = (
    Mutation(
        "next entry",
        "an entry of the leader goes behind one of another leader's",
        RaftCore,
        "follows",
        edited('and message["prevLogTerm"] == journal.last_term', ""),
    ),
    Mutation(
        "next entry, own term",
        "entries of an earlier term count as committed, and a later leader replaces them",
        RaftCore,
        "advance",
        edited(" or self._journal.term_at(index) != self.term", ""),
    ),
)

PROMISES = (
    Mutation(
        "room before the disk",
        "a follower whose disk hangs keeps more and more in its memory",
        DiskGate,
        "has_room",
        always(True),
    ),
    Mutation(
        "disk first",
        "votes and acknowledgements leave before the disk has what they promise",
        *_NO_PROMISE_WAITS,
    ),
    Mutation(
        "disk first, vote",
        "a node with an empty disk votes at once, and has forgotten its acknowledgements",
        core,
        "counts_as_voter",
        always(True),
    ),
    Mutation(
        "disk first, hear all",
        "a node that lost its disk votes after hearing one member, which may know as little",
        Elections,
        "seek_vote",
        edited(
            "self._covers_all(durable_last)",
            "self._positions and all(durable_last >= end for _, end in self._positions.values())",
        ),
    ),
    Mutation(
        "disk first, abstain",
        "a node that lost its disk votes again in a term in which it may have voted",
        Elections,
        "seek_vote",
        edited("self._core.abstain(self._highest_term())"),
    ),
    Mutation(
        "A20",
        "a node that lost its disk acknowledges entries of a leader that it helped to depose",
        guard,
        "mask_non_voter",
        edited('if may_vote or not message["success"]:', "if True:"),
    ),
    Mutation(
        "disk first, match",
        "what was acknowledged before a disk was lost still counts",
        RaftCore,
        "disconnected",
        edited("self.match_indexes.pop(peer_id, None)"),
    ),
    Mutation(
        "duplicates",
        "commands that are sent again take effect again",
        Replica,
        "_take_new",
        _without_suppression,
    ),
)

JOURNAL = (
    Mutation(
        "group commit",
        "a flush counts as done before it is synced",
        SegmentWriter,
        "append",
        edited("self._file.sync_data()"),
    ),
    Mutation(
        "torn tail",
        "a torn record is taken for a whole one",
        segment,
        "_records",
        edited("!= crc:", "!= crc and False:"),
    ),
    Mutation(
        "dirty end",
        "a torn record is rewritten with the rest, and hides what comes after it",
        journal,
        "recover",
        edited("data[: scan.end]", "data[: scan.dirty_end]"),
    ),
    Mutation(
        "sync marks",
        "damage to what was synced is taken for a torn tail",
        segment,
        "_mark_behind",
        always(None),
    ),
    Mutation(
        "written anew",
        "what a start found, and builds on, is only in the memory of the kernel: a sync had failed",
        SegmentWriter,
        "resume",
        edited(
            "self._create(last.path, last.reserved_bytes, content)",
            "self._file = self._disk.open(last.path)\n"
            "    self._file.write_at(0, content)\n"
            "    self._file.sync_data()",
        ),
    ),
    Mutation(
        "sync before a new segment",
        "the last mark of a segment that is full may be torn",
        SegmentWriter,
        "_begin_segment",
        edited("self._file.sync_data()"),
    ),
    Mutation(
        "sync before rename",
        "a segment has its name and not its content",
        SegmentWriter,
        "_create",
        edited("self._file.sync_data()"),
    ),
    Mutation(
        "sync of the folder",
        "a segment is synced and has no name",
        SegmentWriter,
        "_create",
        edited("self._disk.sync_directory(self._directory)"),
    ),
    Mutation(
        "removed in order",
        "an old segment comes back and its successor does not",
        SegmentWriter,
        "remove_below",
        edited("self._disk.sync_directory(self._directory)"),
    ),
    Mutation(
        "TRUNCATE record",
        "entries that were replaced come back",
        Journal,
        "deleteEntriesFrom",
        edited("self._note(RecordKind.TRUNCATE, index, 0)"),
    ),
    Mutation(
        "VOTE record",
        "a vote is forgotten, and given again",
        Journal,
        "setCurrentTerm",
        edited("self._note(RecordKind.VOTE, 0 if votedForNodeId is None else 1, term, voted_for)"),
    ),
    Mutation(
        "durable_index goes back",
        "new entries count as durable because others of their indexes were",
        Journal,
        "_note_truncation",
        always(None),
    ),
    Mutation(
        "voter's marker is synced",
        "the marker has its name and not its content",
        core,
        "write_marker",
        edited("file.sync_data()"),
    ),
)

SNAPSHOTS = (
    Mutation(
        "snapshot is synced",
        "a snapshot has its name and not its content, and the log before it is gone",
        SnapshotStore,
        "write_draft",
        edited("file.sync_data()"),
    ),
    Mutation(
        "snapshot's folder is synced",
        "a snapshot has no name, and the log before it is gone",
        SnapshotStore,
        "publish",
        edited("self._disk.sync_directory(self.directory)"),
    ),
    Mutation(
        "snapshot waits for the journal",
        "a snapshot is ahead of the log, the term and the vote on its disk",
        SnapshotKeeper,
        "_publish_when_durable",
        edited("if self.storage.journal.durable_index < index:", "if False:"),
    ),
    Mutation(
        "snapshot is loaded first",
        "a snapshot that does not load replaces the older ones, and the log before it is gone",
        SnapshotKeeper,
        "_drafted",
        edited("elif draft.unloadable:", "elif False:"),
    ),
    Mutation(
        "day files are synced once",
        "a sync of day files that failed is tried again, and the log before it is gone",
        SnapshotKeeper,
        "_drafted",
        edited("self.on_fatal(UnsyncedDayFiles(draft.unsynced))", "self._failed(index, error)"),
    ),
)

_NOBODY_HANDS_OVER = (Leadership, "_look_for_successor", always(None))
_MAY_STAND = "leaderless_s >= OTHERS_GO_FIRST_S"

CLOCKS = (
    Mutation(
        "clock: jumps",
        "the leader's clock is set by hours, and the log has that time",
        NodeClock,
        "now_ns",
        edited("-self._limit_ns <= offset_ns - self._offset_ns <= self._limit_ns", "True"),
    ),
    Mutation(
        "clock: the time that counts, with hand over out",
        "a node that must lead with a wrong clock writes its own time",
        NodeClock,
        "_compare",
        edited("self._offset_ns = right.middle_ns"),
        also=(_NOBODY_HANDS_OVER,),
        noticed_by="writes a time",
    ),
    Mutation(
        "clock: the earlier of two",
        "of two clocks that are known the one that is ahead counts",
        ClockComparison,
        "right",
        edited("len(self._readings) // 2", "(len(self._readings) + 1) // 2"),
    ),
    Mutation(
        "clock: the first time",
        "a new log starts with the earlier of two clocks, which may be days behind",
        ClockComparison,
        "split_ns",
        always(0),
    ),
    Mutation(
        "clock: time goes on",
        "a log that is ahead of the clocks waits until they have reached it",
        NodeClock,
        "now_ns",
        edited("now_ns if now_ns > least_ns else least_ns", "now_ns"),
    ),
    Mutation(
        "clock: others go first",
        "a node with a wrong clock stands for election like the others",
        Elections,
        "_may_stand",
        edited(_MAY_STAND, "True"),
    ),
    Mutation(
        "clock: but not for ever",
        "a node with a wrong clock never stands, though only it has the last entry",
        Elections,
        "_may_stand",
        edited(_MAY_STAND, "False"),
    ),
    Mutation(
        "clock: hand over",
        "a leader whose clock is wrong continues to lead",
        *_NOBODY_HANDS_OVER,
    ),
)

FOLDERS = (
    Mutation(
        "strangers",
        "a node with the folder of another exchange is accepted as a member",
        Introductions,
        "check",
        always(None),
    ),
    Mutation(
        "copies",
        "last night's backup votes, and has forgotten its acknowledgements",
        core,
        "counts_as_voter",
        edited("marker is not None and not marker.is_copy", "marker is not None"),
    ),
    Mutation(
        "copies of all folders",
        "no node may vote, so no node leads",
        Elections,
        "_may_elect",
        edited("self._covers_all(_log_end(request))", "False"),
    ),
    Mutation(
        "members",
        "a minority is started with a shorter list of members, and is a majority of that",
        node_storage,
        "check_identity",
        always(None),
        also=((core, "check_identity", always(None)), (evidence, "check_identity", always(None))),
    ),
)

OBSERVERS = (
    Mutation(
        "O1",
        "an observer gets an entry that is not committed",
        LogFeed,
        "_entries_from",
        edited("min(last, index", "min(journal.last_index, index"),
    ),
    Mutation(
        "O2",
        "a former leader observes, and applies its own entry in the place of the committed one",
        Observer,
        "_write",
        edited("journal.term_at(index) != term", "index > journal.last_index"),
    ),
    Mutation(
        "O3",
        "a voter observes, and removes entries that it has acknowledged",
        Observer,
        "_write",
        edited("journal.term_at(index) != term", "True"),
    ),
    Mutation(
        "O4",
        "an observer reports entries that are not yet on its disk",
        Observer,
        "durable_index",
        lambda _: property(lambda observer: observer._core.commit_index),
    ),
    Mutation(
        "O5",
        "a vote or an acknowledgement that waited for the disk leaves a node that observes",
        DiskGate,
        "drop_held",
        always(None),
    ),
)

UPGRADES = (
    Mutation(
        "upgrade: active rules",
        "a leader with the new program proposes entries that the others cannot apply",
        Upgrades,
        "proposed",
        edited("return self.active", "return self.newest"),
    ),
    Mutation(
        "upgrade: new exchange",
        "a new exchange starts under rules that only its first leader knows",
        Upgrades,
        "proposed",
        edited("max(known, self.oldest) if has_met_voters else self.oldest", "self.newest"),
    ),
    Mutation(
        "upgrade: all know the rules",
        "the upgrade is finished while a node runs the old program",
        Upgrades,
        "finish",
        edited("if newest < rules:", "if False:"),
    ),
    Mutation(
        "upgrade: all are connected",
        "the upgrade is finished while a node with the old program is down",
        Upgrades,
        "finish",
        edited('problems.append(f"node {node} is not connected to the leader")'),
    ),
    Mutation(
        "upgrade: commands of clients",
        "a new gateway's command enters the log, and stops the old programs",
        Upgrades,
        "admitted",
        lambda _: lambda upgrades, commands, term: commands,
    ),
    Mutation(
        "upgrade: commands of the leader",
        "a new leader's own command enters the log, and stops the old programs",
        Upgrades,
        "known_among",
        lambda _: lambda upgrades, commands, term: list(commands),
    ),
    Mutation(
        "upgrade: hello",
        "an old program joins after the finish, and counts for a majority until it stops",
        Introductions,
        "_check_rules",
        always(None),
    ),
    Mutation(
        "upgrade: the finish stops old programs",
        "an old program passes the finish, and could lead under rules that it does not know",
        Replica,
        "_change_members",
        edited("check_rules(new.rules, type(self.service))"),
    ),
    Mutation(
        "upgrade: snapshots keep the rules",
        "a node that starts on a snapshot forgets the finish",
        Replica,
        "_restore_rules",
        always(None),
    ),
)

EPOCHS = (
    Mutation(
        "E1",
        "Raft messages of another epoch count",
        Epochs,
        "admits",
        always(True),
    ),
    Mutation(
        "E2",
        "a leader that inherits a stop entry commits what follows it",
        RaftCore,
        "advance",
        edited("index = min(index, self.stop_index)"),
    ),
    Mutation(
        "E2 propose",
        "the leader proposes a batch after its stop entry",
        Leadership,
        "_propose_next",
        edited("self.raft.has_stopped or ", ""),
    ),
    Mutation(
        "E3",
        "void entries leave the disk before it has the commit index",
        Journal,
        "drop_uncommitted",
        edited("self._note_commit_index()"),
    ),
    Mutation(
        "E4",
        "a node votes in an epoch that its own log has left",
        Epochs,
        "settle",
        edited("has_backlog = raft.applied_index < raft.commit_index", "has_backlog = False"),
    ),
    Mutation(
        "E4 restart",
        "a node whose commit index was lost restarts in the epoch before",
        consensus,
        "proven_commit_index",
        always(0),
    ),
    Mutation(
        "E5",
        "a void entry is taken for that of the next epoch",
        observer,
        "is_void",
        always(False),
        also=((node_storage, "is_void", always(False)), (core, "is_void", always(False))),
        noticed_by="a different log entry",
    ),
    Mutation(
        "E6",
        "a new voter that has lost its disk votes again at once",
        Epochs,
        "_has_new_vote",
        always(True),
    ),
    Mutation(
        "E7",
        "the new voters reuse a term of the old ones",
        Observer,
        "_learn_term_of_source",
        always(None),
    ),
)

_of_sites = partial(Mutation, suits=has_sites)

SITES = (
    _of_sites(
        "S1",
        "a leader that was suspended takes orders before it looks at its lease",
        SiteMember,
        "may_lead",
        edited(
            "if not self._has_lease():",
            "if not self._has_lease() and self._tick_due_s > self._time():",
        ),
    ),
    _of_sites(
        "S2",
        "a sealed node goes on storing the entries of the old site",
        SiteMember,
        "admits",
        edited('return is_same or message["type"] in _OF_ANY_HISTORY', "return True"),
    ),
    _of_sites(
        "S3",
        "a node of the promoted site that has more of the old log continues it",
        SiteMember,
        "_learn",
        edited("or has_diverged or", "or"),
    ),
    _of_sites(
        "S4",
        "a node of the old site follows the new one without listing its entries",
        SiteMember,
        "_learn",
        edited(" or is_old_site:", ":"),
    ),
    _of_sites(
        "S5",
        "a node is promoted although a power failure has shortened its log",
        SiteMember,
        "_promote",
        edited(" or journal.last_index < question.last_index", ""),
    ),
    _of_sites(
        "S7",
        "a site whose disks were put back gives numbers again",
        SiteMember,
        "_lacks_events",
        always(""),
    ),
    _of_sites(
        "S8",
        "nodes on folders from before a hand-over elect a leader, and can never follow",
        SiteMember,
        "may_stand",
        always(True),
    ),
    _of_sites(
        "F1 to F3",
        "voters with empty or old folders start a history of their own",
        Founding,
        "obstacle",
        always(""),
        also=((SiteMember, "_lacks_events", always("")),),
    ),
    _of_sites(
        "sites: the witness stores hand-overs",
        "the site that has handed over gets a lease on its old folders",
        Witness,
        "_grant",
        edited("self.active.learn(question)"),
    ),
    _of_sites(
        "sites: an old witness listens",
        "a witness whose folder was put back gives the old site a lease",
        ActiveSite,
        "__init__",
        edited("self._listens_until_s = until_s"),
        also=((Doubt, "ends_with", always(True)),),
    ),
    _of_sites(
        "sites: a later history needs force",
        "a plain promotion of the replaced site undoes the trades of the other one",
        promotion,
        "_later_history",
        always(""),
    ),
    _of_sites(
        "sites: the fence",
        "a lease is granted for an epoch below the fence",
        Grantor,
        "grant",
        edited("epoch < self.fence.epoch or ", ""),
    ),
    _of_sites(
        "sites: the fence is stored",
        "the witness forgets a promotion with its power",
        Grantor,
        "_write",
        edited("write_fence(", "fence.epoch or write_fence("),
        also=(
            (ActiveSite, "__init__", edited("FILE.read(disk, directory)", "None")),
            (Doubt, "ends_with", always(True)),
        ),
    ),
    _of_sites(
        "sites: an epoch is given once",
        "two operators promote two nodes in the same epoch",
        Grantor,
        "seal",
        edited("epoch < self.fence.epoch + EPOCH_STEP", "epoch < self.fence.epoch"),
    ),
    _of_sites(
        "sites: the promotion waits",
        "a lease that the promoted site has granted is still valid",
        promotion,
        "seal_site",
        edited("yield wait_s"),
    ),
    _of_sites(
        "sites: leases before a restart",
        "a grantor that has restarted forgets the leases that it has granted",
        Grantor,
        "__init__",
        edited("time() + WAIT_FACTOR * lease_s", "0.0"),
    ),
    _of_sites(
        "sites: an empty witness waits",
        "a witness that has lost its disk gives the old site a lease",
        Witness,
        "__init__",
        edited("Fence(cluster_id)", "Fence(cluster_id, is_settled=True)"),
        also=((Doubt, "ends_with", always(True)),),
    ),
    _of_sites(
        "sites: a lease counts from the question",
        "an answer that was under way for long extends a lease",
        SiteMember,
        "_answered",
        edited("granted(target, asked_s,", "granted(target, self._time(),"),
    ),
    _of_sites(
        "sites: one node grants no lease",
        "a node that the promotion has not reached keeps the old site's lease valid",
        Lease,
        "until_s",
        edited("quorum_of(second_site) - 1", "0"),
    ),
    _of_sites(
        "sites: without a witness, ask first",
        "the old site returns, and takes orders before it hears of the promotion",
        SiteMember,
        "__init__",
        edited("_until_s = 0.0", "_until_s = 0.0 if settings.witness else math.inf"),
        also=((SiteMember, "_note_lease", edited("{*asked} - self._answers.keys() or ", "")),),
    ),
    _of_sites(
        "sites: the longest log",
        "a node that lacks acknowledged entries is promoted",
        promotion,
        "start_history",
        edited("longest = max(", "longest = min("),
    ),
    _of_sites(
        "sites: wait for the disks",
        "the leader reports an entry that the second site does not have",
        SecondDisks,
        "limit",
        edited("return stored", "return agreed_index"),
    ),
    _of_sites(
        "sites: one disk is not enough",
        "the only node that has an acknowledged entry is not reached by the promotion",
        second_disks,
        "quorum_of",
        always(1),
    ),
    _of_sites(
        "sites: a new witness counts later",
        "the old site has leases of a witness that the promoted site does not know",
        site_member,
        "depends_on_other_site",
        always(False),
        also=((SiteMember, "_later_sites", always([])), (Doubt, "ends_with", always(True))),
    ),
    _of_sites(
        "sites: a longer lease counts later",
        "the old site has a longer lease than the promoted site waits for",
        SafetyKeeper,
        "follow",
        edited("min(each.lease_s for each in values)", "self.wanted.lease_s"),
    ),
    _of_sites(
        "sites: the promotion waits for the log's lease",
        "a witness that has restarted waits only for the lease of its file",
        Grantor,
        "allow",
        edited("self._started_s + WAIT_FACTOR * lease_s", "0.0"),
    ),
    _of_sites(
        "sites: the former witness is asked",
        "a site that has dropped its witness by force misses a promotion",
        safety,
        "witnesses_of",
        edited("former.witness if former else None", "None"),
    ),
    _of_sites(
        "sites: the numbers jump",
        "the promoted site uses the numbers of lost events again",
        SiteMember,
        "_promote",
        edited("[jump]", "[]"),
    ),
    _of_sites(
        "sites: the auction",
        "orders trade at once after a loss",
        SiteMember,
        "_promote",
        edited("*core.service.reopening_commands(question.call_s),", ""),
    ),
)


_of_automatic = partial(Mutation, suits=is_automatic)

AUTOMATIC = (
    _of_automatic(
        "S9",
        "the leader ends the waiting before the witness knows it",
        Pledges,
        "is_binding",
        lambda _: property(lambda self: False),
    ),
    _of_automatic(
        "S10",
        "a new leader commits its log under the settings before the pledge",
        Pledges,
        "limit",
        edited("if is_armed(each)]", "if False]"),
    ),
    _of_automatic(
        "S11",
        "a node that has lost its disk counts towards the majority",
        automatic,
        "readiness_problem",
        edited(" if one.has_followed}", "}"),
    ),
    _of_automatic(
        "S12",
        "the numbers continue although a node that is down has applied more",
        automatic,
        "continues_numbers",
        always(True),
    ),
    _of_automatic(
        "automatic: the pledge",
        "a site promotes itself after the other one has traded alone",
        automatic,
        "readiness_problem",
        always(""),
        also=(
            (witness, "pledge_problem", always("")),
            (automatic, "log_problem", always("")),
            (SiteMember, "_promote", edited("if not is_pledged and", "if False and")),
        ),
    ),
    _of_automatic(
        "automatic: the end of the log",
        "a site promotes itself on a log that is known to be too short",
        automatic,
        "log_problem",
        always(""),
    ),
    _of_automatic(
        "automatic: the witness is heard",
        "a site promotes itself when only the link between the sites is cut",
        Witness,
        "_facts",
        edited("grantor.lease_left_s", "0.0"),
    ),
)


def _in_core(rule: str, story: str, file_name: str, old: str, new: str, **more: Any) -> Mutation:
    def build(_: object) -> Any:
        return fast_path_without(f"{file_name}.c", old, new)

    return Mutation(
        f"core: {rule}", story, SimulatedNode, "fast_path_class", build, is_steady=True, **more
    )


_OPENS_EARLY = (consensus.Consensus, "_review_fast_path", edited(" and has_role", ""))
"""The way opens only after the leader has committed an entry of its term, which hides two rules."""

STEADY = (
    _in_core(
        "A4, opened early",
        "an answer to an earlier leadership counts for the entries of this one",
        "raft",
        "message->term == current_term(way) && message->epoch == epoch",
        "true",
        also=(_OPENS_EARLY,),
        noticed_by="counts, but only",
    ),
    _in_core(
        "A5",
        "the leader counts itself before its disk",
        "raft",
        "Py_MIN(own_index, held_by_peers(way))",
        "held_by_peers(way)",
    ),
    _in_core("majority", "two of five disks commit an entry", "raft", "holders >= needed", "true"),
    _in_core(
        "own term, opened early",
        "entries of an earlier term count as committed",
        "raft",
        " || term_at(way, index) != current_term(way)",
        "",
        also=(_OPENS_EARLY,),
        noticed_by="was committed there",
    ),
    _in_core(
        "next entry",
        "an entry of the leader goes behind one of another leader's",
        "raft",
        "message->previous_term == term_at(way, last_index(way))",
        "true",
    ),
    _in_core(
        "no gap",
        "an entry goes into the log although the one before it is missing",
        "raft",
        "message->previous_index == last_index(way)",
        "true",
    ),
    _in_core(
        "commit within the log",
        "a follower commits entries that it does not have",
        "raft",
        "Py_MIN(message->commit_index, last_index(way))",
        "message->commit_index",
    ),
    _in_core(
        "disk first",
        "an acknowledgement leaves before the disk has the entry",
        "raft",
        "is_true(MY(Consensus, _acknowledgements_wait))",
        "false",
    ),
    _in_core(
        "room before the disk",
        "a follower whose disk hangs keeps more and more in its memory",
        "raft",
        " || !disk_is_idle(way)",
        "",
    ),
    _in_core(
        "group commit", "a flush counts as done before it is synced", "shell", "sync_data(way);", ""
    ),
    _in_core(
        "C6",
        "a peer that does not read is sent more and more",
        "shell",
        "get_write_buffer_size)) == 0",
        "get_write_buffer_size)) >= 0",
    ),
    _in_core(
        "duplicates",
        "commands that are sent again take effect again",
        "apply",
        "PyUnicode_GET_LENGTH(client_id) == 0",
        "true",
    ),
    _in_core(
        "clock: jumps",
        "the leader's clock is set by hours, and the log has that time",
        "queue",
        "Py_ABS(wall_ns - steady_ns - offset_ns) <= whole(MY(NodeClock, _limit_ns))",
        "true",
    ),
    _in_core(
        "upgrade: commands of clients",
        "a new gateway's command enters the log, and stops the old programs",
        "queue",
        "whole(MY(Replica, rules)) < whole(MY(Upgrades, admits_all))",
        "false",
    ),
    Mutation(
        "core: A20",
        "the way opens for a node that lost its disk, and acknowledges entries",
        consensus.Consensus,
        "_review_fast_path",
        edited(" and self.elections.may_vote", ""),
        is_steady=True,
    ),
)

REPAIRS = tuple(
    mutation._replace(suits=has_damage)
    for mutation in (
        Mutation(
            "R1",
            "a node without its journal votes for one that lacks a committed entry",
            *in_its_code(
                evidence.open_repaired,
                "    evidence.set_aside()\n    return",
                "    evidence.set_aside()\n    storage = open_storage()\n"
                "    marker.write_marker(disk, folders.wal, node_id)\n    return storage or",
            ),
            noticed_by="was committed there",
        ),
        Mutation(
            "R2",
            "voters that have all set their journals aside found a new exchange",
            Founding,
            "alone_knows_of_log",
            lambda _: False,
        ),
        Mutation(
            "R3",
            "a node gives its state up although no majority has another one",
            *in_its_code(comparison.judge, "Verdict.UNDECIDED", "Verdict.OUTVOTED"),
            noticed_by="a state that is right",
        ),
        Mutation(
            "R4",
            "an outvoted node starts again on the snapshots of its wrong state",
            NodeRepair,
            "_judged",
            edited("Scope.ALL", "Scope.RECENT_EVENTS"),
        ),
        Mutation(
            "R5",
            "nodes with three different states continue to trade",
            NodeRepair,
            "_halt",
            always(None),
        ),
        Mutation(
            "R6",
            "a repaired file has the messages of a peer's block under other numbers",
            *in_its_code(items._readable, "first - block.first", "0"),
            noticed_by="other messages",
        ),
        Mutation(
            "files are read in the background",
            "damage in a file that nobody reads is never repaired",
            Scrub,
            "_rest",
            always(None),
        ),
    )
)

MUTATIONS = (
    *REPAIRS,
    *STEADY,
    *SITES,
    *AUTOMATIC,
    *EPOCHS,
    *OBSERVERS,
    *GUARD,
    *NEXT_ENTRY,
    *PROMISES,
    *JOURNAL,
    *SNAPSHOTS,
    *FOLDERS,
    *CLOCKS,
    *UPGRADES,
)


@contextlib.contextmanager
def without(mutation: Mutation) -> Iterator[None]:
    """The real code without one rule."""
    with contextlib.ExitStack() as undo:
        if not mutation.is_steady:
            undo.enter_context(fast_path_class(None))
        places = ((mutation.owner, mutation.name, mutation.without), *mutation.also)
        for owner, name, replacement in places:
            real = getattr(owner, name)
            undo.callback(setattr, owner, name, real)
            setattr(owner, name, replacement(real))
        yield


def notice(mutation: Mutation, seed: int) -> str | None:
    """Return this seed's violation without the rule; None if it detects nothing. The fast path
    must also give the same trace as Python."""
    with without(mutation):
        outcome = run_seed(seed)
    if (violation := outcome.violation) is None and mutation.is_steady:
        with fast_path_class(None):
            violation = None if run_seed(seed) == outcome else "the trace differs from Python's"
    return violation if violation is not None and mutation.noticed_by in violation else None


def search(
    mistake: Mutation, seeds: Iterable[int], play: Callable[[int], Outcome]
) -> tuple[int | None, int, str]:
    """Play seeds of an embedded exchange with a mistake. Returns the seed that finds it or None,
    how many were tried, and the failure."""
    order = dict.fromkeys(seeds)
    with without(mistake):
        for tried, seed in enumerate(order, 1):
            if (failure := play(seed).failure) and mistake.noticed_by in failure:
                return seed, tried, failure
    return None, len(order), ""
