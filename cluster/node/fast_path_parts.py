"""Gives the compiled core the parts of a node, and the constants of their rules.

native/src/node/fast_path.h lists what it needs.
"""

from __future__ import annotations

import functools
from typing import Any, Final

from crc32c import crc32c

from replicated_exchange import native
from replicated_exchange.cluster import codec
from replicated_exchange.cluster.applier import Applier
from replicated_exchange.cluster.client_port import event_frames
from replicated_exchange.cluster.client_port.event_stream import EventStream, Subscriptions
from replicated_exchange.cluster.client_port.port import ClientConnection, ClientPort
from replicated_exchange.cluster.client_port.slots import ClientSlots
from replicated_exchange.cluster.consensus import disk_gate, election, member, raft
from replicated_exchange.cluster.consensus.epochs import Epochs
from replicated_exchange.cluster.consensus.log_feed import LogFeed
from replicated_exchange.cluster.consensus.voter_links import VoterLinks
from replicated_exchange.cluster.core import NodeCore
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.leader import sequencer
from replicated_exchange.cluster.leader.leadership import Leadership
from replicated_exchange.cluster.leader.service_timer import ServiceTimer
from replicated_exchange.cluster.machine import system, timings
from replicated_exchange.cluster.members.access import EventFilter
from replicated_exchange.cluster.network.transport import PeerLink, _Link
from replicated_exchange.cluster.replication import clock
from replicated_exchange.cluster.replication.replica import ClientRecord, Replica
from replicated_exchange.cluster.replication.traces import NodeTrace
from replicated_exchange.cluster.replication.upgrades import Upgrades
from replicated_exchange.cluster.runtime import Runtime
from replicated_exchange.cluster.settings import Durability
from replicated_exchange.cluster.storage import event_store, journal, segment
from replicated_exchange.cluster.storage.disk import RealDiskFile
from replicated_exchange.native.events import NumberedEvents, PackedEvents

_CLASSES: Final = (
    *(Applier, AppliedBatch, ClientConnection, ClientPort, ClientRecord, ClientSlots, Epochs),
    *(EventFilter, EventStream, Leadership, LogFeed, NodeTrace, NumberedEvents, PackedEvents),
    *(PeerLink, RealDiskFile, Replica, ServiceTimer, Subscriptions, Upgrades, VoterLinks, _Link),
    *(clock.NodeClock, codec.ClientFrame, codec.FrameReader, codec.Hello, disk_gate.DiskGate),
    *(election.ElectionTimer, event_store.EventStore, journal.FlushJob, journal.Journal),
    *(member.Consensus, raft.RaftCore, segment.LogState, segment.SegmentFile),
    *(segment.SegmentWriter, sequencer.Sequencer, sequencer._Client, sequencer._Waiting),
    timings.Timings,
)
_CONSTANTS: Final = {
    "announce_after_s": member._ANNOUNCE_AFTER_S,
    "announcing_bytes_max": raft._ANNOUNCING_BYTES_MAX,
    "batch_version": codec.BATCH_VERSION,
    "cheapest_command_ns": sequencer._CHEAPEST_COMMAND_NS,
    "entry_ns": sequencer.ENTRY_NS,
    "events_per_frame": event_frames.EVENTS_PER_FRAME,
    "events_per_record": event_store._EVENTS_PER_RECORD,
    "few_bytes": journal.FEW_BYTES,
    "fixed_ns": sequencer._FIXED_NS,
    "frame_overhead_bytes": sequencer._FRAME_OVERHEAD_BYTES,
    "joined_commands_max": sequencer.JOINED_COMMANDS_MAX,
    "pause_memory_s": election._PAUSE_MEMORY_S,
    "quick_bytes": sequencer._QUICK_BYTES,
    "remembered_ns": sequencer._REMEMBERED_NS,
    "slower": clock._SLOWER,
    "stagger_s": election.STAGGER_S,
    "stall_s": election.STALL_S,
    "timeout_pauses": election._TIMEOUT_PAUSES,
    "timing_edges_s": timings._EDGES_S,
    "tool_prefix": codec.TOOL_PREFIX,
    "unknown_command_ns": sequencer.UNKNOWN_COMMAND_NS,
    "weight_of_the_past": sequencer._WEIGHT_OF_THE_PAST,
}


def add_fast_path(
    core: NodeCore,
    port: ClientPort,
    runtime: Runtime,
    *,
    is_live: bool = False,
    watch: object = None,
    kind: Any = None,
) -> None:
    """Let the compiled core take the normal case of a node that has not started, if there is one.

    With `is_live` it writes and syncs the journal itself, and proposes at the end of a read instead
    of in the next turn of the loop. The simulation gives a `watch` for the steps that pass no
    Python code, and the `kind` of a build that lacks a rule."""
    if not native.IS_COMPILED:
        return
    consensus, stages = core.raft, core.leadership.timings
    parts = (
        *(consensus, consensus._core, consensus._gate, consensus._timer, consensus.epochs),
        *(consensus.feed, consensus.network, consensus.journal, consensus.journal._writer),
        *(core.applier, core.clock, core.events, core.replica, core.sequencer, core.upgrades),
        *(core.leadership, core.leadership._timer, port, port.slots, port.subscriptions),
    )
    fast_path = _with_classes(kind or native.core.FastPath)(
        **{type(part).__name__: part for part in map(native.with_all_slots, parts)},
        **_CONSTANTS,
        node_id=core.node_id,
        in_memory=core.settings.durability is Durability.MEMORY,
        is_live=is_live,
        slow_s=disk_gate._SLOW_S,
        watch=watch,
        links=consensus.links.by_peer,
        service=core.service,
        apply_packed=core.service.apply_packed,
        announce_commit=consensus._announce_commit,
        call_soon=runtime.call_soon,
        call_later=runtime.call_later,
        loop_time=runtime.time,
        monotonic=system.direct(system.monotonic),
        raft_time=system.direct(raft.clock_in_use()),
        wait_timings=stages["batch_wait"],
        replicate_timings=stages["replicate"],
        apply_timings=stages["apply"],
        egress_timings=stages["egress"],
        crc32c=crc32c,
        pack=codec._encode,
        decode_batch=codec._decode_batch,
        submitted_sessions=native.core.submitted_sessions,
        shapes=port.read_commands._shapes,
    )
    consensus.fast_path = consensus.links.fast_path = consensus._gate.fast_path = fast_path
    port.fast_path = fast_path


@functools.cache
def _with_classes(kind: Any) -> Any:
    kind.learn_classes({each.__name__: each for each in _CLASSES})
    return kind
