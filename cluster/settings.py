"""The settings of a node and of its clients. Built by exchange/config/settings.py."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Final, NamedTuple

from msgspec import Meta

from replicated_exchange.cluster.machine.address import Address as Address  # noqa: PLC0414  its public name is here
from replicated_exchange.cluster.members.access import Grant
from replicated_exchange.cluster.members.identity import Identity
from replicated_exchange.cluster.members.membership import Membership, Safety
from replicated_exchange.cluster.members.membership import WaitForDisk as WaitForDisk  # noqa: PLC0414
from replicated_exchange.cluster.service import Command

HTTP_IDLE_S: Final = 15.0
"""An idle HTTP connection is closed after this time, because it uses a file descriptor."""

# Annotations of the settings that are keys of exchange.toml; exchange/config/keys.py reads them.
SECRET: Final = "secret"
"""The value is never shown."""
CASELESS: Final = "caseless"
"""The hash of a password of SoupBinTCP."""
BY_NAME: Final = "by name"
"""The file has the lower-case name of the Enum's member, instead of its value."""
NO_KEY: Final = "no key"
"""The field is not a key of the file."""

OUTAGE_S: Final = 3.0
"""A cluster that has had no leader for longer was away (cluster/replication/outages.py)."""


class Text(NamedTuple):
    """Annotates a key that is printable ASCII without `=`, which is valid in any message."""

    longest: int
    example: str
    may_be_empty: bool = False


class Durability(StrEnum):
    """The guarantee of an acknowledgement; docs/internals/consensus.md lists what each mode
    survives."""

    MAJORITY_DISK = "majority-disk"
    LEADER_DISK = "leader-disk"
    MEMORY = "memory"


@dataclass(frozen=True, slots=True)
class TlsSettings:
    """The certificate and key of a process, and the authority that it trusts. PEM files.

    The certificate names its owner in a subjectAltName: DNS `node-N` for a node, `client-NAME` for
    the client with client_id NAME (cluster/server/tls.py). The authority signs these certificates
    and no others, and is the only one trusted.
    """

    certificate: Path
    private_key: Path
    authority: Path
    has_roles: bool = False
    """Whether the client port limits each name to its role (cluster/members/access.py)."""


@dataclass(frozen=True)
class ReplicationSettings:
    """The keys of [cluster] in exchange.toml that a node reads."""

    durability: Durability = Durability.MAJORITY_DISK
    """Where an order is stored before it is acknowledged: majority-disk (on the disks of a majority
    of the nodes), leader-disk (on the leader's disk and in the memory of a majority), memory (in
    the memory of a majority)."""
    heartbeat_ms: Annotated[int, Meta(ge=1, le=1_000)] = 10
    """Interval of the leader's heartbeats to the followers. After a second without a log entry it
    is 33 % of suspect_after_ms, or 50 ms if that is less, but never below this value."""
    suspect_after_ms: Annotated[int, Meta(ge=10, le=10_000)] = 100
    """Followers start an election when the leader has been silent for this long. They wait up to
    eight times as long if the leader is often silent, as on an overloaded machine."""
    gateway_grace_ms: Annotated[int, Meta(ge=100, le=3_600_000)] = 5_000
    """How long a gateway may be disconnected before its sessions count as closed, and orders with
    cancel on disconnect are canceled."""
    max_batch_bytes: Annotated[int, Meta(ge=4_096, le=16 << 20)] = 1 << 20
    """Largest batch of commands in one log entry."""
    max_pending_bytes: Annotated[int, Meta(ge=1 << 16, le=1 << 30)] = 64 << 20
    """Total size of the commands that may wait on the leader. Above this size, it stops reading
    from gateways."""
    segment_bytes: Annotated[int, Meta(ge=1 << 16, le=1 << 30)] = 64 << 20
    """Size of a journal segment file."""
    snapshot_after_bytes: Annotated[int, Meta(ge=1 << 16, le=1 << 40)] = 128 << 20
    """A node takes a snapshot when its journal has grown by this much since the last one. A restart
    replays up to this much; memory and disk hold up to three times as much. It also takes one after
    a minute of applying entries, or a minute for each 128 MiB of a larger value."""
    replay_check_interval_s: Annotated[int, Meta(ge=0, le=31 * 86_400)] = 3_600
    """How often each node replays its journal in a second process and compares the result with its
    state. The nodes take turns, and a node that differs stops. 0: only for `exchange cluster
    snapshot
    --check`."""
    day_files_bytes: Annotated[int, Meta(ge=1 << 28, le=1 << 44)] = 16 << 30
    """Size of the events that a node keeps on disk. It also keeps this much of ITCH messages. The
    oldest are removed first, and requests for removed ones are refused. An archive and
    store.holds_events delay the removal."""
    disk_reserve_segments: Annotated[int, Meta(ge=0, le=100_000)] = 4
    """The exchange refuses new orders while the disk of a node has no room for this many journal
    segments (at least 16 MiB) and one snapshot. 0: it never does."""
    clock_tick_ms: Annotated[int, Meta(ge=0, le=3_600_000)] = 1_000
    """How often the leader checks whether something is due: the expiry of an order, an auction
    indication, or the next phase of the day. 0: never."""
    max_clock_difference_ms: Annotated[int, Meta(ge=10, le=3_600_000)] = 1_000
    """A node whose clock differs by more than this from that of the majority does not lead while
    another node can; `exchange status` shows a warning."""


@dataclass(frozen=True)
class SiteRules:
    """The keys of [sites] in exchange.toml that a node reads."""

    lease_s: Annotated[int, Meta(ge=1, le=3_600)] = 10
    """With a witness, a site takes orders only while the witness or the other site has answered
    within this time. A promotion waits for 1.2 times as long. This is the initial value; `exchange
    site set` changes it."""
    wait_for_disk: WaitForDisk = WaitForDisk.NEVER
    """Whether an order is also on the disks of the second site before it is acknowledged: never,
    always (trading stops while that site does not answer), while-connected (trading continues
    without it after a second). This is the initial value; `exchange site set` changes it."""
    automatic_promotion: bool = False
    """Whether the waiting site promotes itself when the active one is lost and the witness agrees.
    It needs a witness and wait_for_disk = "always". This is the initial value; `exchange site set`
    changes it."""
    reopening_call_s: Annotated[int, Meta(ge=1, le=86_400)] = 10
    """After a disaster, orders are collected for this long, and an auction reopens the market."""

    def safety(self, witness: Address | None) -> Safety:
        """Return the values that the log takes from the file."""
        return Safety(
            witness, self.lease_s, self.wait_for_disk, is_automatic=self.automatic_promotion
        )


@dataclass(frozen=True, kw_only=True)
class NodeSettings(ReplicationSettings):
    """One node. `raft_addresses` and `client_addresses` name all members, this one included, as
    the others reach them; the bind addresses are where this node listens."""

    node_id: int
    raft_addresses: dict[int, Address]
    client_addresses: dict[int, Address]
    raft_bind: Address
    client_bind: Address
    http_bind: Address
    data_dir: Path
    """DATA/node-N: wal/, events/ and snapshots/ are made below it."""
    http_addresses: dict[int, Address] = field(default_factory=dict)
    """Where the nodes serve their pages."""
    observer_ids: tuple[int, ...] = ()
    """The nodes that follow the log without a vote."""
    sites: dict[int, str] = field(default_factory=dict)
    """The name of each node's site, if the exchange has more than one."""
    learned: Membership | None = None
    """The nodes as this machine has last heard of them. The addresses above name only the nodes
    with which the exchange has started."""
    site_rules: SiteRules = SiteRules()
    witness: Address | None = None
    http_names: tuple[str, ...] = ()
    """Host names under which HTTP is asked: see cluster/server/known_hosts.py."""
    cluster_id: str = ""
    """Id of the exchange; "": that of the data folder, or one that a new cluster gives itself."""
    shard: int = 0
    """The partition that the cluster holds. The first leader writes it into the log."""
    local_log: str = ""
    """What else on this machine knows a log of the exchange, as a clause; see Founding."""
    snapshot_chunk_bytes: int = 256 << 10
    """Size of the pieces in which a snapshot goes to another node."""
    grants: dict[str, Grant] = field(default_factory=dict)
    """Initial grants by name, for names that the cluster does not know yet."""
    first_commands: tuple[Command, ...] = ()
    """The service's commands with which the first leader of a new cluster starts the log."""
    archive_warn_after_s: int | None = None
    """The node warns when the archive has been silent for this long. None: there is no archive."""
    holding_readers: tuple[str, ...] = ()
    """The parts of the post-trade process whose next events the node does not delete."""
    tls: TlsSettings | None = None
    """None: Raft and client protocol are plain TCP."""

    @property
    def identity(self) -> Identity:
        """The exchange and the voters that the configuration names."""
        voters = self.raft_addresses.keys() - self.observer_ids
        return Identity(self.cluster_id, tuple(sorted(voters)))
