"""One node: the core, with a journal on disk, an event store, a client port and HTTP around it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from replicated_exchange import native
from replicated_exchange.cluster.client_port.claims import last_holders
from replicated_exchange.cluster.client_port.long_answers import Steps
from replicated_exchange.cluster.client_port.port import ClientPort
from replicated_exchange.cluster.clocks.guarded_clock import current_guard
from replicated_exchange.cluster.codec import safe_repr
from replicated_exchange.cluster.core import NodeCore, SitePart
from replicated_exchange.cluster.errors import EntryFailed, NodeRemoved, Superseded
from replicated_exchange.cluster.gaps import UNHELD
from replicated_exchange.cluster.interface import EventSink, LeaderTask, NodeRole
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.garbage import IncrementalGc, no_collection
from replicated_exchange.cluster.members.access import (
    ARCHIVE_QUERY,
    HOLD_QUERY,
    operators_among,
    recorders_among,
)
from replicated_exchange.cluster.monitoring import process_metrics
from replicated_exchange.cluster.monitoring.availability import Objective
from replicated_exchange.cluster.monitoring.elections import ELECTIONS_QUERY
from replicated_exchange.cluster.monitoring.status import Condition, Progress, status_of
from replicated_exchange.cluster.network.directory import Learned, keep_in_background
from replicated_exchange.cluster.network.transport import IGNORE_S_MAX, PeerNetwork
from replicated_exchange.cluster.node.fast_path_parts import add_fast_path
from replicated_exchange.cluster.node.http import NodeHttp
from replicated_exchange.cluster.node.shared_runtime import SharedRuntime
from replicated_exchange.cluster.node_status import (
    ArchiveFacts,
    ConditionFacts,
    LogTail,
    LossFacts,
    MemberFacts,
    NodeStatus,
    ObserverLag,
    SignerFacts,
    SiteFacts,
    StartFacts,
)
from replicated_exchange.cluster.recovery.failed_entry import OF_THE_MACHINE, cause_of, failed_entry
from replicated_exchange.cluster.repair.evidence import open_repaired
from replicated_exchange.cluster.repair.node_repair import StatesDiffer
from replicated_exchange.cluster.repair.pace import ON_SUSPICION, RepairPace
from replicated_exchange.cluster.replication.confirmed_losses import losses_of, unheld_loss
from replicated_exchange.cluster.replication.member_view import configured_membership
from replicated_exchange.cluster.replication.traces import TRACES_QUERY, NodeTrace
from replicated_exchange.cluster.retention.disk_space import DiskSpace
from replicated_exchange.cluster.retention.feed import Feed
from replicated_exchange.cluster.retention.holds import Holds
from replicated_exchange.cluster.runtime import LiveRuntime
from replicated_exchange.cluster.server.failures import handle_failures
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.cluster.service import Service
from replicated_exchange.cluster.settings import NodeSettings
from replicated_exchange.cluster.snapshots.node_storage import NodeFolders, NodeStorage
from replicated_exchange.cluster.snapshots.replay_process import ReplayProcess
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.event_store import EventStore, EventStoreError

if TYPE_CHECKING:
    from replicated_exchange.cluster.retention.keeper import Keeper
    from replicated_exchange.cluster.retention.source import ArchiveSource

logger = system.logger(__name__)
_TAIL_ENTRIES: Final = 50
_of_queries = LimitedLog(logger)


class NodeFailed(Exception):
    """The node had to stop. The text names the log index and where the journal is."""


class Node:
    """One member of the cluster, with the consumers of its events.

    It replicates a `service`. `sinks` get every batch, and answer queries under their names ("itch"
    ...). `scheduled_commands` is asked at each tick of the leader's clock. `queries` replace the
    service's queries of the same names, for answers that depend on this node's configuration.
    A node with an archive needs `feed`, which is one of the sinks.
    """

    def __init__(
        self,
        settings: NodeSettings,
        service: type[Service],
        sinks: dict[str, EventSink],
        scheduled_commands: LeaderTask | None = None,
        queries: Mapping[str, Callable[..., Any]] | None = None,
        feed: Feed | None = None,
        trace: NodeTrace | None = None,
        objective: Objective | None = None,
    ) -> None:
        self._trace = trace
        self._objective = objective
        self._feed = feed
        self._keeper: Keeper | None = None
        self._archive_source: ArchiveSource | None = None
        self.settings = settings
        self.node_id = settings.node_id
        self.core: NodeCore
        self.events: EventStore
        self._service = service
        self._sinks = sinks
        self._scheduled_commands = scheduled_commands
        self._queries = {**service.queries, **service.operator_queries, **(queries or {})}
        self._started_s = system.monotonic()
        self._start_facts: StartFacts = {"load_s": 0.0, "replay_s": 0.0, "replayed_commands": 0}
        self._has_replayed = False
        self._stopped: asyncio.Future[None]

    # --- life ---

    async def start(self) -> None:
        """Open the journal, replay, listen. Raises JournalError, OSError (port taken),
        TlsError."""
        loop = asyncio.get_running_loop()
        handle_failures(loop, self._fatal)
        self._stopped = loop.create_future()
        with no_collection():
            await self._open_and_replay()
        await self._port.start()
        logger.info("node %d is up, data in %s", self.node_id, self.settings.data_dir)
        if not native.IS_COMPILED:
            logger.info("orders are matched in plain Python, which is slower: %s", native.WHY_NOT)

    async def _open_and_replay(self) -> None:
        begun_s = system.monotonic()
        folders = NodeFolders(
            self.settings.data_dir,
            {name: sink.day_files()[0] for name, sink in self._sinks.items()},
        )
        disk = RealDisk()
        open_storage = partial(
            NodeStorage,
            self._service,
            disk,
            folders,
            segment_bytes=self.settings.segment_bytes,
            day_files_bytes=self.settings.day_files_bytes,
            has_archive=self.settings.archive_warn_after_s is not None,
            has_readers=bool(self.settings.holding_readers),
            node_id=self.node_id,
            configured=self.settings.identity,
            shard=self.settings.shard,
        )
        storage = open_repaired(open_storage, disk, folders, self.node_id, self.settings.identity)
        self._start_facts["load_s"] = round(system.monotonic() - begun_s, 3)
        self.events = storage.events
        for name, sink in self._sinks.items():
            sink.restore(None if storage.base is None else storage.base.derived[name])
        self._replay = ReplayProcess(self._service, folders)
        runtime = LiveRuntime() if system.owns_process() else SharedRuntime()
        self._forks = runtime.forks
        self._holds = Holds(self.events, runtime, self.settings.holding_readers)
        self._keeper = self._make_keeper(storage, runtime)
        self.core = NodeCore(
            self.settings,
            self._sinks,
            storage,
            runtime,
            replay=self._replay.run,
            restart=self._restart,
            on_fatal=self._fatal,
            on_removed=self._removed,
            scheduled_commands=self._scheduled_commands,
            collect_garbage=IncrementalGc().collect,
            wall_clock_ns=system.direct(system.time_ns),
            steady_clock_ns=system.direct(system.steady_ns),
            cpu_clock_ns=system.direct(system.thread_time_ns),
            keeper=self._keeper,
            trace=self._trace,
            objective=self._objective,
            records_elections=True,
            make_site=partial(_site_member, storage, runtime),
            repair_pace=RepairPace() if system.owns_process() else ON_SUSPICION,
        )
        self.core.members.listen(lambda before, now: self._keep_members())
        self._space = DiskSpace(self.core, storage, runtime)
        self._port = ClientPort(
            self.core,
            self.events,
            self.answer,
            self.settings.client_bind,
            runtime,
            self.settings.tls,
        )
        add_fast_path(self.core, self._port, runtime, is_live=system.owns_process())
        self._http = NodeHttp(self, self.settings.http_bind, self.settings.http_names)
        for sink in self._sinks.values():
            await sink.start()
        await self._http.start()
        begun_s, loaded_commands = system.monotonic(), storage.replica.applied_commands
        day_files = [] if self._feed is None else [self._feed.message_files]
        day_files += [] if self._keeper is None else [self._keeper.commands.files]
        try:
            await self.core.start(self._port, day_files)
        except Exception as error:
            if failure := self._entry_failure(error):
                raise failure from error
            raise
        self._has_replayed = True
        self._keep_members()
        self._space.start()
        self._holds.start(self._space)
        if self._keeper is not None:
            from replicated_exchange.cluster.retention.source import ArchiveSource  # noqa: PLC0415

            self._keeper.start(self._space.reserve)
            self._archive_source = ArchiveSource(self.core, storage, self._keeper, runtime)
        self._start_facts["replay_s"] = round(system.monotonic() - begun_s, 3)
        replayed = storage.replica.applied_commands - loaded_commands
        self._start_facts["replayed_commands"] = replayed
        self._http.tell_condition()

    def _make_keeper(self, storage: NodeStorage, runtime: LiveRuntime) -> Keeper | None:
        if (warn_after_s := self.settings.archive_warn_after_s) is None:
            storage.drop_files_for_archive()
            return None
        from replicated_exchange.cluster.retention.keeper import Keeper  # noqa: PLC0415

        assert self._feed is not None, "an archive includes the feed"
        return Keeper(storage, self._holds, self._feed, runtime, warn_after_s)

    @property
    def role(self) -> NodeRole:
        """Leader, standby or follower."""
        return self.core.role

    async def run(self) -> None:
        """Serve until stop() is called, or until the node must be recreated on its folder.
        Raises EntryFailed or NodeFailed on a fatal error."""
        await asyncio.shield(self._stopped)

    def stop(self) -> None:
        """End run()."""
        if not self._stopped.done():
            self._stopped.set_result(None)

    async def close(self) -> None:
        """Close everything that start() opened."""
        self._replay.stop()
        self._space.close()
        self._holds.close()
        self.core.availability.end()  # the gateways are not the cause of what follows
        await self._port.close()
        await self.core.close()
        self._forks.kill_all()
        if self._keeper is not None:
            self._keeper.close()
        for sink in self._sinks.values():
            await sink.close()
        self._http.close()
        self.events.close()

    def _restart(self, why: str) -> None:
        logger.info("node %d starts again: %s", self.node_id, why)
        self.stop()

    def _keep_members(self) -> None:
        """Let the other processes of this machine know the nodes at their next start. The copy in
        this node's folder stands in for a damaged file."""
        if self._has_replayed and (membership := self.core.replica.membership) is not None:
            for folder in (self.settings.data_dir.parent, self.settings.data_dir):
                keep_in_background(folder, Learned(self.core.cluster_id, membership))

    def _removed(self, why: str) -> None:
        if not self._stopped.done():
            self._stopped.set_exception(NodeRemoved(why))

    def _entry_failure(self, error: BaseException) -> EntryFailed | None:
        """Log the trace, and name the entry, if the error has interrupted one."""
        if isinstance(error, OF_THE_MACHINE) or not hasattr(self, "core"):
            return None
        raft, index = self.core.raft, self.core.replica.log_index
        if index != raft.applied_index + 1:
            return None
        logger.critical("log entry %d has failed", index, exc_info=error)
        failed = failed_entry(self._service, raft.journal.entry(index), cause_of(error))
        return EntryFailed(failed.with_advice())

    def _fatal(self, error: BaseException) -> None:
        if isinstance(error, Superseded | StatesDiffer):
            if not self._stopped.done():
                self._stopped.set_exception(error)
            return
        if of_entry := self._entry_failure(error):
            if not self._stopped.done():
                self._stopped.set_exception(of_entry)
            self.core.raft.fail(error)  # a second attempt would take its commands for duplicates
            return
        index = self.core.raft.applied_index if hasattr(self, "core") else 0
        wal = Path(self.settings.data_dir) / "wal"
        text = (
            f"node {self.node_id} stops at log index {index}: {type(error).__name__}: {error}. "
            f"The journal is kept in {wal}; check it with: exchange recovery verify {wal.parent}"
        )
        logger.critical(text, exc_info=error)
        if not self._stopped.done():
            failure = NodeFailed(text)
            failure.__cause__ = error
            self._stopped.set_exception(failure)

    # --- reads ---

    def answer(self, sink: str, request: Any) -> Any:
        """Answer a query. Raises ValueError with the reason for an invalid one.

        A bug in a read changes nothing and does not stop the node: otherwise a client could stop
        all nodes by asking each in turn."""
        if sink == "node" and type(request) is tuple and request[:1] in _REQUESTS:
            return self._carry_out(request)
        with _bugs_as_refusals(sink):
            answer = self._read(sink, request)
        return _guarded(answer) if isinstance(answer, Generator) else answer

    def _carry_out(self, request: tuple[Any, ...]) -> int | str:
        if request == ("bootstrap",):
            return self.core.bootstrap()
        if request == ("accept_clock",):
            return 0 if (guard := current_guard()) is None else guard.accept()
        if request == ("snapshot",):
            return self.core.snapshots.take()
        if request == ("check",):
            return self.core.raft.snapshots.check.begin()
        if request[0] == "ignore":
            return self._ignore(*request[1:])
        if request[0] != "transfer" or len(request) != 2:
            raise ValueError(f"unknown node query {request[0]!r} with {len(request) - 1} values")
        if request[1] is not None and type(request[1]) is not int:
            raise ValueError("a transfer takes a node number or no value")
        return self.core.transfer(request[1])

    def _ignore(self, seconds: Any = None, *peer_ids: Any) -> int:
        """Cut links for a drill, which has no other way to do that without root."""
        links = self.core.raft.links
        assert isinstance(links, PeerNetwork), "a node has a real network"
        are_numbers = all(type(each) is int for each in (seconds, *peer_ids))
        if not (are_numbers and 0 <= seconds <= IGNORE_S_MAX):
            raise ValueError(f"ignore takes 0 to {IGNORE_S_MAX} seconds, and then node numbers")
        links.ignore(peer_ids, seconds)
        return len(peer_ids)

    def _age_ns(self, position: int) -> int:
        """The age of the event that follows a position; 0 if none does. Raises ValueError."""
        try:
            record = next(self.events.records_from(self.core.gaps.number_after(position)), None)
        except EventStoreError as error:
            raise ValueError(str(error)) from error
        return max(self.core.clock.cluster_time_ns - record.time_ns, 0) if record else 0

    def _read(self, sink: str, request: Any) -> Any:
        if sink != "node":
            if sink not in self._sinks:
                raise ValueError(f"no sink {sink!r}; this node has {sorted(self._sinks)}")
            return self._sinks[sink].query(request, self.state)
        if not (type(request) is tuple and request and type(request[0]) is str):
            known = known_queries(self._service)
            raise ValueError(f"a node query is an array that starts with one of {known}")
        kind, *values = request
        if kind == "mark" and len(values) == 1 and type(values[0]) is str:
            mark = self.core.hashes.get(values[0])
            return None if mark is None else (mark.event_seq, mark.log_index, mark.state_hash)
        if kind == "age" and [*map(type, values)] == [int]:
            return self._age_ns(values[0])
        if kind == ARCHIVE_QUERY:
            if self._archive_source is None:
                raise ValueError(
                    f"node {self.node_id} keeps nothing for an archive: give it the table "
                    "[archive] of exchange.toml, and restart it"
                )
            return self._archive_source.answer(tuple(values))
        if kind == HOLD_QUERY and values == ["restate"]:
            return self.core.restate()
        if kind == HOLD_QUERY and values == ["lag"]:
            return self.core.leadership.records_lag()
        if kind == HOLD_QUERY and [*map(type, values)] == [str, int]:
            return self._holds.hear(values[0], values[1], self.core.gaps)
        if kind == "change_nodes":
            return self.core.changes.answer(tuple(values))
        if kind == TRACES_QUERY and len(values) == 1:
            return None if self._trace is None else self._trace.page(values[0])
        if not values and kind in _READS:
            return _READS[kind](self)
        if kind in self._queries and all(type(value) in (int, str) for value in values):
            query = self._queries[kind]
            return getattr(query, "steps", query)(self.state, *values)
        raise ValueError(
            f"unknown node query {safe_repr(kind)} with {len(values)} values; the known queries "
            f"are {known_queries(self._service)}"
        )

    @property
    def state(self) -> Any:
        """The service's state after the last applied entry. Read only."""
        return self.core.service.state

    def status(self) -> NodeStatus:
        """Facts for `exchange status` and /status."""
        return status_of(
            Progress(*self.progress()), self.condition(), self.core.timings, self.core.raft.pauses
        )

    def progress(self) -> tuple[Any, ...]:
        """Return the values of a Progress; a plain tuple is quicker to build."""
        core = self.core
        raft, journal, replica = core.raft, core.raft.journal, core.replica
        return (
            str(core.role),
            raft.is_ready,
            raft.observer is None and raft.elections.may_vote,
            raft.term,
            raft.leader_id,
            raft.commit_index,
            raft.applied_index,
            raft.behind_leader,
            journal.last_index,
            journal.durable_index,
            replica.next_event_seq - 1,
            replica.applied_commands,
            raft.network.connected,
        )

    def condition(self) -> Condition:
        """Collect the slowly changing part of the status."""
        core, raft, journal = self.core, self.core.raft, self.core.raft.journal
        replica, clock, peers = core.replica, core.clock, raft.network.connected
        mark, keeper, guard = core.hashes.latest, self._keeper, current_guard()
        jump_ns, wait_ns = (0, None) if guard is None else guard.report()
        unheld = unheld_loss(replica, system.time_ns())
        loss: LossFacts = {"unheld_loss": (unheld.kept, unheld.resumed)} if unheld else {}
        archive: ArchiveFacts = {} if keeper is None else {"archive": keeper.status()}
        archive_warning = None if keeper is None else keeper.warning
        site: SiteFacts = {} if core.site is None else core.site.status()
        signer: SignerFacts = {}  # a subclass that signs adds them
        status: ConditionFacts = {
            "node_id": self.node_id,
            "journal_bytes": journal.bytes_on_disk,
            "first_log_index": journal.first_index,
            "fsyncs": journal.fsync_count,
            **core.snapshots.status(),
            **raft.snapshots.check.status(),
            **core.repair.status(),
            "hashes_running": core.hashes.running,
            "forks": self._forks.count,
            "longest_fork_ms": round(1000 * self._forks.longest_pause_s, 1),
            "replaying": not self._has_replayed,
            "cpu_of_snapshots_s": round(self._forks.cpu_s["snapshot"], 3),
            "cpu_of_hashes_s": round(self._forks.cpu_s["hash"], 3),
            "executed_commands": replica.executed_commands,
            "python_commands": replica.python_commands,
            "steady_entry_count": raft.fast_path.entries,
            "service_metrics": replica.service.metrics(),
            "duplicate_commands": replica.duplicate_commands,
            "fenced_frames": replica.fenced_frames,
            "event_gaps": replica.gaps.rows(),
            **loss,
            "state_hash": None if mark is None else mark.state_hash,
            "state_hash_event_seq": None if mark is None else mark.event_seq,
            "state_hash_log_index": None if mark is None else mark.log_index,
            "cluster_id": core.membership.cluster_id,
            **site,
            "durability": str(self.settings.durability),
            **core.upgrades.status(),
            **core.availability.status(),
            "elections": raft.elections.campaigns,
            "compiled": native.IS_COMPILED,
            "leader_changes": raft.leader_changes,
            "disk_free_bytes": self._space.free_bytes,
            "disk_reserve_bytes": self._space.reserve.bytes,
            "disk_warning": self._space.warning,
            **archive,
            "holds": self._holds.status(),
            "first_event_seq": self.events.first_event_seq,
            **observer_facts(core),
            "short_disks": list(core.service.short_disks()),
            **core.service.status(),
            "clients": self._port.clients,
            "clients_with_spare": self._port.claims.names_with_spare,
            "batches": core.sequencer.batches,
            "clock_error_ms": clock.error_ms,
            "cluster_time_ns": clock.cluster_time_ns,
            "clock_jump_ns": jump_ns,
            "clock_wait_ns": wait_ns,
            "clock_warning": "" if guard is None else guard.warning,
            "monitoring_answers": self._http.answers,
            "monitoring_s": round(self._http.used_s, 6),
            "waits_for": core.waits_for,
            "can_bootstrap": core.can_bootstrap,
            "warnings": [
                *filter(None, [core.waits_for, self._space.refusal, archive_warning]),
                *([UNHELD] if unheld else ()),
                *self._holds.warnings,
                *clock.warnings,
                *(() if core.site is None else core.site.warnings()),
                *core.membership.warnings,
                *core.service.warnings(system.time_ns()),
            ],
            **self._start_facts,
            **signer,
        }
        return Condition(
            status=status,
            started_s=self._started_s,
            lags=[(peer, raft.lag(peer)) for peer in peers] if raft.is_leader else [],
            clock_offsets_ns=[*clock.offsets_ns.items()],
            refusals=[*raft.links.refusals.items()],
            stages={name: timings.counted for name, timings in core.timings.items()},
            pauses=raft.pauses.counted,
            process_metrics=process_metrics.page(),
        )


def _site_member(storage: NodeStorage, runtime: LiveRuntime, core: NodeCore) -> SitePart:
    from replicated_exchange.cluster.sites.member import SiteMember, links_of  # noqa: PLC0415

    return SiteMember(core, storage, runtime, links_of(core))


_REQUESTS: Final = tuple(
    (name,) for name in ("snapshot", "check", "transfer", "bootstrap", "accept_clock", "ignore")
)
"""Queries that start something."""


@contextmanager
def _bugs_as_refusals(sink: str) -> Iterator[None]:
    try:
        yield
    except ValueError:
        raise
    except Exception as error:
        _of_queries.warning("a query of %r failed", sink, exc_info=error)
        text = f"the query failed: {type(error).__name__}; the node's log has the traceback"
        raise ValueError(text) from error


def _guarded(steps: Steps) -> Steps:
    with _bugs_as_refusals("node"):
        return (yield from steps)


_READS: Final[dict[str, Callable[[Node], Any]]] = {
    "ping": lambda node: "pong",
    "exchange": lambda node: node.core.cluster_id,
    "status": lambda node: node.status(),
    "nodes": lambda node: node.core.changes.describe(),
    "grants": lambda node: [(name, *grant) for name, grant in node.core.grants.items()],
    "operators": lambda node: operators_among(node.core.grants),
    "recorders": lambda node: recorders_among(node.core.grants),
    "audit": lambda node: node.core.replica.audit(),
    "losses": lambda node: losses_of(node.core.replica.membership, node.core.replica.actions),
    "holders": lambda node: last_holders(node.core.replica.clients),
    "timings": lambda node: {name: each.counted[1] for name, each in node.core.timings.items()},
    ELECTIONS_QUERY: lambda node: node.core.election_record and node.core.election_record.packed(),
    "log_tail": lambda node: log_tail(node.core),
    "commits": lambda node: list(node.core.applier.recent_commits),
    "cpu": lambda node: list(node.core.leadership.recent_cpu),
}
"""Queries without values; cluster/members/access.py says who may ask them."""


def known_queries(service: type[Service]) -> list[str]:
    """Return the names of all queries to a node."""
    of_service = (*service.queries, *service.operator_queries)
    return [*_READS, *of_service, "mark", "change_nodes", *(name for (name,) in _REQUESTS)]


def log_tail(core: NodeCore) -> LogTail:
    """Return a node's place in Raft, and its last log entries without their content. The empty
    entry with which a leader starts its term has the size 0."""
    raft, journal, mark = core.raft, core.raft.journal, core.hashes.latest
    first = max(journal.first_index, journal.last_index - _TAIL_ENTRIES + 1)
    voted_for = journal.durable_term_vote[1] if journal.durable_term_vote[0] == raft.term else None
    return {
        "role": str(core.role),
        "term": raft.term,
        "leader_id": raft.leader_id,
        "voted_for": int(voted_for) if voted_for and voted_for.isdigit() else None,
        "commit_index": raft.commit_index,
        "applied_index": raft.applied_index,
        "last_log_index": journal.last_index,
        "state_hash": None if mark is None else mark.state_hash,
        "state_hash_log_index": None if mark is None else mark.log_index,
        "entries": [
            {"index": index, "term": term, "bytes": len(command) - 1 if command[:1] == b"\0" else 0}
            for command, index, term in map(journal.entry, range(first, journal.last_index + 1))
        ],
    }


def observer_facts(core: NodeCore) -> MemberFacts:
    """Return the epoch and its nodes; also `source_id` on an observer, and `observers` on a voter
    whose cluster has any."""
    members = core.replica.membership or configured_membership(core.settings)
    facts: MemberFacts = {
        "epoch": members.epoch,
        "voters": members.voter_ids,
        "observer_ids": members.observer_ids,
    }
    if core.raft.observer is not None:
        facts["source_id"] = core.raft.observer.source
    elif members.observer_ids:
        facts["observers"] = {str(node): _lag_of(core, node) for node in members.observer_ids}
    return facts


def _lag_of(core: NodeCore, observer_id: int) -> ObserverLag:
    raft = core.raft
    report = raft.feed.reports.get(observer_id)
    lag_s = raft.feed.lag_s(observer_id, core.clock.log_time_ns)
    has_more = report is not None and report.durable_index > raft.journal.last_index
    # A follower may be behind the observer, and will get those entries from its leader.
    follows = raft.leader_id not in (None, core.node_id)
    differs = (has_more and not follows) or core.membership.has_other_history(observer_id)
    lag: ObserverLag = {
        "connected": observer_id in raft.links.connected,
        "durable_index": None if report is None else report.durable_index,
        "lag_entries": None if differs else raft.feed.lag(observer_id),
        "lag_s": None if differs or lag_s is None else round(lag_s, 3),
    }
    if differs:
        lag["has_other_entries"] = True
    return lag
