"""The keys of the status of a node, which /status and the query "status" answer with.

Each part of a node reports one of these dictionaries, and NodeStatus is their union. A key is
optional if only some nodes have it, or if a node of an earlier release may lack it. A sequence is a
tuple or a list, depending on the way that the status has come.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NotRequired, TypedDict


class ProgressFacts(TypedDict):
    """The node's position in the log and in the cluster."""

    role: str
    ready: bool
    """The node leads, and takes commands."""
    may_vote: bool
    term: int
    leader_id: int | None
    commit_index: int
    applied_index: int
    last_log_index: int
    durable_index: int
    event_seq: int
    applied_commands: int
    peers_connected: Sequence[int]


class SnapshotFacts(TypedDict):
    """The newest snapshot. Its size and duration are known only if this run has made it."""

    snapshot_index: int
    snapshot_bytes: int | None
    snapshot_seconds: float | None
    snapshot_problem: str | None
    snapshot_unloadable: bool
    snapshot_running: bool


class SnapshotKeeperFacts(SnapshotFacts):
    snapshots_taken: int
    snapshots_failed: int
    journal_bytes_since_snapshot: int


class ReplayCheckFacts(TypedDict, total=False):
    replay_check_index: int
    replay_check_running: bool
    replay_check_problem: str | None
    replay_checks_passed: int
    replay_checks_failed: int


class RepairFacts(TypedDict, total=False):
    """A node of an earlier release has none of these."""

    damage: dict[str, str]
    """For each part of the node: a sentence while it is not whole, else ""."""
    scrub_pass_count: int
    confirmed_state_count: int


class RulesFacts(TypedDict, total=False):
    """The rules version under which the cluster runs, and those that the node's program knows."""

    active_rules: int
    oldest_rules: int
    newest_rules: int


class CountedTime(TypedDict):
    trading_s: float
    outage_s: dict[str, float]
    """By cause."""
    uncounted_s: float
    """The trading time for which the node has heard of no leader."""


class AvailabilityFacts(TypedDict, total=False):
    availability: CountedTime


class Backlog(TypedDict):
    """The data that a node keeps for the archive, or for another reader."""

    event_seq: int
    """The last event that the reader has reported."""
    backlog_bytes: int
    silent_s: float
    warning: str | None


class HoldBacklog(Backlog):
    has_lost: bool


class ObserverLag(TypedDict):
    """An observer, as a voter sees it. The lags are None until the observer has reported, and while
    it has other entries."""

    connected: bool
    durable_index: int | None
    lag_entries: int | None
    """Entries that are committed on the voter, and were not on the observer's disk."""
    lag_s: float | None
    """The age of the oldest of them."""
    has_other_entries: NotRequired[bool]
    """It has entries that the voter lacks and gets from no leader."""


class MemberFacts(TypedDict, total=False):
    epoch: int
    voters: Sequence[int]
    observer_ids: Sequence[int]
    source_id: int | None
    """On an observer: the node that it follows."""
    observers: dict[str, ObserverLag]
    """On a voter whose cluster has any, by node ID."""


class SafetySettings(TypedDict):
    """The settings that keep two sites from taking orders at once (cluster/sites/safety.py)."""

    witness: str | None
    lease_s: int
    wait_for_disk: str
    automatic_promotion: bool


class SiteSettings(SafetySettings):
    in_log: bool


class WitnessFacts(TypedDict):
    reachable: bool
    site: str
    """The site that the witness names as the active one."""
    silent_s: float
    later_site: NotRequired[str]
    """A site that has taken over, which this node's log does not know."""
    event_seq: NotRequired[int]
    """The last event that the witness knows, while the node waits for a later log."""


class SiteFacts(TypedDict, total=False):
    """Only a cluster with sites has these."""

    site: str
    sites: dict[str, list[int]]
    active_site: str
    promotion_epoch: int
    site_settings: SiteSettings
    files_that_differ: Sequence[str]
    reading_site: str
    promotion_obstacle: str
    """At the waiting site, with automatic promotion; "" if the site is ready."""
    waits_for_second_site: bool
    witness: WitnessFacts
    lease_s: float


class ServiceFacts(TypedDict):
    """The keys that the replicated service adds. The cluster does not know them: for an exchange,
    oms/queries/node_facts.py reads them from a status."""


class SignerFacts(TypedDict, total=False):
    """Only a node that signs checkpoints of its events has these."""

    signed_event_seq: int
    hashed_event_seq: int
    signer_warning: str


class LossFacts(TypedDict, total=False):
    unheld_loss: tuple[int, int]
    """A Gap; see cluster/replication/confirmed_losses.py."""


class ArchiveFacts(TypedDict, total=False):
    archive: Backlog


class StartFacts(TypedDict):
    load_s: float
    replay_s: float
    replayed_commands: int


class ConditionFacts(
    SnapshotKeeperFacts,
    ReplayCheckFacts,
    RepairFacts,
    RulesFacts,
    AvailabilityFacts,
    MemberFacts,
    SiteFacts,
    ServiceFacts,
    SignerFacts,
    LossFacts,
    ArchiveFacts,
    StartFacts,
):
    """The facts that change slowly."""

    node_id: int
    journal_bytes: int
    first_log_index: int
    fsyncs: int
    hashes_running: NotRequired[int]
    forks: int
    longest_fork_ms: float
    replaying: NotRequired[bool]
    cpu_of_snapshots_s: float
    cpu_of_hashes_s: float
    executed_commands: int
    python_commands: int
    steady_entry_count: int
    """Log entries that the fast path has applied."""
    service_metrics: NotRequired[Sequence[tuple[str, str, str, int]]]
    """Name, help, type and value."""
    duplicate_commands: int
    fenced_frames: int
    event_gaps: NotRequired[Sequence[tuple[int, int]]]
    state_hash: str | None
    state_hash_event_seq: int | None
    state_hash_log_index: int | None
    cluster_id: NotRequired[str]
    durability: str
    elections: int
    compiled: NotRequired[bool]
    leader_changes: int
    disk_free_bytes: int
    disk_reserve_bytes: int
    disk_warning: str | None
    holds: NotRequired[dict[str, HoldBacklog]]
    first_event_seq: NotRequired[int]
    short_disks: Sequence[int]
    clients: Sequence[str]
    clients_with_spare: NotRequired[Sequence[str]]
    batches: int
    clock_error_ms: float
    cluster_time_ns: int
    clock_jump_ns: NotRequired[int]
    clock_wait_ns: NotRequired[int | None]
    clock_warning: NotRequired[str]
    monitoring_answers: int
    monitoring_s: float
    waits_for: NotRequired[str]
    can_bootstrap: NotRequired[bool]
    warnings: Sequence[str]


class NodeStatus(ProgressFacts, ConditionFacts):
    """The whole status. The dictionaries about peers have the node ID, as text, for their key."""

    peer_lag_entries: dict[str, int]
    peers_refused: NotRequired[dict[str, str]]
    clock_offset_ms: dict[str, float]
    stages_us: dict[str, dict[str, float]]
    pauses_longer_than_ms: dict[str, int]
    longest_pause_ms: float
    uptime_s: float


class LogEntrySize(TypedDict):
    index: int
    term: int
    bytes: int


class LogTail(TypedDict):
    """The answer to the query "log_tail": a node's place in Raft, and its last log entries."""

    role: str
    term: int
    leader_id: int | None
    voted_for: int | None
    commit_index: int
    applied_index: int
    last_log_index: int
    state_hash: str | None
    state_hash_log_index: int | None
    entries: Sequence[LogEntrySize]
