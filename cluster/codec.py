"""The cluster's wire and log formats, all msgpack.

* frames on a TCP connection (between nodes, and between a client and a node): a big-endian u32
  length, then one msgpack array whose first element is a FrameKind or a raft message code;
* the payload of a log entry: one batch of client frames with one time stamp;
* commands and events, which are tuples and travel as msgpack arrays.

All input may be hostile: a decoder returns values of the declared types or raises CodecError with
the reason. Nothing is unpickled.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from enum import IntEnum, StrEnum
from typing import Any, Final, NamedTuple

import msgpack
import msgspec

from replicated_exchange.cluster.service import Command, Service
from replicated_exchange.native.events import NumberedEvents

PROTOCOL_VERSION: Final = 1
BATCH_VERSION: Final = 2
MAX_FRAME_BYTES: Final = 64 << 20
MAX_CLIENT_FRAME_BYTES: Final = 1 << 20
COMMANDS_PER_FRAME: Final = 1000
MAX_NAME_LENGTH: Final = 64
MAX_OWNERS: Final = 10_000
"""Bounds the time that a node takes to subscribe or unsubscribe one connection."""
TOOL_PREFIX: Final = "admin-"
"""Prefix of the names of short-lived clients."""
TEMPORARY: Final = -1
"""Replaces the term in a REFUSED frame when one node refuses a connection temporarily. Clients that
do not know this value ignore the frame, as they do a former leader's refusal."""
MARK_STATE: Final = 0
"""Kind of the cluster command (MARK_STATE, mark_id): every node computes its state hash at this
position of the log (cluster/replication/hash_points.py)."""

IDENTIFY: Final = -1
"""Kind of the cluster command (IDENTIFY, cluster_id, members), with which the first leader records
the exchange that the log belongs to. Only the first one takes effect."""

GRANT: Final = -2
"""Kind of the cluster command (GRANT, name, role, sessions), which sets the permissions of a client
name (cluster/members/access.py)."""

OPERATE: Final = -3
"""Kind of the cluster command (OPERATE, operator, reason, command): an operator's command with the
operator's name and reason. With TLS the leader appends the name in the sender's certificate."""

RENUMBER: Final = -4
"""Kind of the cluster command (RENUMBER, ..., loss), the first one after a loss of history: all
numbers jump ahead (cluster/replication/new_history.py). Only a leader makes it."""

MEMBERS: Final = -5
"""Kind of the cluster command (MEMBERS, membership, operator, reason, certificate), which replaces
the list of nodes (cluster/members/membership.py). Only a leader makes it."""

STOP: Final = -6
"""Kind of the cluster command with the fields of MEMBERS that ends an epoch. It is alone in its
log entry (cluster/storage/epoch_entries.py)."""

START_SHARD: Final = -7
"""Kind of the cluster command (START_SHARD, shard), the first one in the log of a shard above 0:
all numbers start at the base of that shard (cluster/gaps.py). Only a leader makes it."""

REASON_LENGTH: Final = 1_024
"""Maximum length of a reason, in characters."""

_LENGTH = struct.Struct(">I")

# Produces the same bytes as msgpack.packb, faster: every node packs every event.
_encode = msgspec.msgpack.Encoder().encode
_decode_items = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode

Packed = msgspec.Raw
"""A value that is packed already. `pack` copies its bytes."""


class CodecError(Exception):
    """Received bytes do not match the format."""


class FrameKind(IntEnum):
    """First element of a frame between a client and a node."""

    HELLO = 1
    SUBMIT = 2
    QUERY = 3
    READ = 4
    NEXT = 5
    WELCOME = 11
    NOT_LEADER = 12
    EVENTS = 13
    ANSWER = 14
    REFUSED = 15
    UNKNOWN = 16
    PIECE = 17
    MEMBERS = 18
    STANDS_BY = 19
    INVALID = 20


pack: Final[Callable[[Any], bytes]] = _encode
"""msgpack bytes of plain values; tuples and named tuples become arrays."""


def array_head(count: int) -> bytes:
    """The bytes before the items of a msgpack array of up to 65,535."""
    return bytes((0x90 | count,)) if count < 16 else b"\xdc" + count.to_bytes(2, "big")


def array_length(blob: bytes) -> int:
    """The number of items in a packed array."""
    if blob[0] <= 0x9F:
        return blob[0] - 0x90
    return int.from_bytes(blob[1 : 3 if blob[0] == 0xDC else 5])


def split_array(blob: bytes) -> list[Packed]:
    """The items of a packed array, which stay packed."""
    return _decode_items(blob)


def unpack(data: bytes | memoryview) -> Any:
    """Plain values of msgpack bytes; arrays become tuples. Raises CodecError."""
    try:
        return msgpack.unpackb(data, use_list=False, raw=False, strict_map_key=True)
    except (ValueError, TypeError, msgpack.UnpackException, RecursionError) as error:
        raise CodecError(f"not msgpack: {error}") from error


def safe_repr(value: Any) -> str:
    """Format a value for a message. Plain repr raises on deeply nested arrays."""
    return repr(value) if isinstance(value, int | str | bytes) else f"a {type(value).__name__}"


def frame(value: Any) -> bytes:
    """One frame, length included."""
    body = _encode(value)
    return _LENGTH.pack(len(body)) + body


PING: Final = frame((FrameKind.QUERY, 0, "node", ("ping",)))
PONG: Final = frame((FrameKind.ANSWER, 0, True, "pong"))
"""The frames of an idle client and its nodes. Both ends recognize them without decoding."""
PING_BODY: Final = PING[_LENGTH.size :]
PONG_BODY: Final = PONG[_LENGTH.size :]


class FrameReader:
    """Splits a byte stream into frames. Sans-I/O; holds at most one frame of the allowed size."""

    __slots__ = ("_buffer", "_max_bytes", "_wanted")

    def __init__(self, max_bytes: int) -> None:
        self._buffer = bytearray()
        self._max_bytes = max_bytes
        self._wanted = 0

    def allow(self, max_bytes: int) -> None:
        """Raise the limit once the peer is identified."""
        self._max_bytes = max_bytes

    def feed(self, data: bytes) -> Iterator[bytes]:
        """Yield the bodies of the frames that `data` completes. Raises CodecError on a length of 0
        or above the limit; the connection must then be closed."""
        if self._buffer:
            self._buffer += data
            if len(self._buffer) < self._wanted:
                return
            source = bytes(self._buffer)
        else:
            source = data
        at, end = 0, len(source)
        while end - at >= 4:
            (length,) = _LENGTH.unpack_from(source, at)
            if not 0 < length <= self._max_bytes:
                raise CodecError(f"a frame of {length} bytes; 1 to {self._max_bytes} are allowed")
            if end - at - 4 < length:
                self._wanted = 4 + length
                break
            yield source[at + 4 : at + 4 + length]
            at += 4 + length
            self._wanted = 0
        if at == end:
            self._buffer.clear()
        elif at or source is data:
            self._buffer = bytearray(source[at:])


# --- commands -------------------------------------------------------------------------------------


def pack_commands(commands: list[Command]) -> bytes:
    """Pack commands for the wire and the log."""
    return pack(commands)


def unpack_commands(blob: bytes) -> tuple[Command, ...]:
    """Unpack commands from the log; they were validated on submission."""
    commands: tuple[Command, ...] = msgpack.unpackb(blob, use_list=False, raw=False)
    return commands


def count_service_commands(blob: bytes) -> int:
    """Return the number of commands if the first bytes show that they are service commands, and 0
    if undecided. (A cluster command is alone in its frame.)"""
    head = blob[0]
    if head == 0xDC:
        count = blob[1] << 8 | blob[2]
        return count if count > 1 else 0
    if head == 0x91:
        return int(0x90 < blob[1] <= 0x9F and MARK_STATE < blob[2] < 0x80)
    return head - 0x90 if 0x90 < head <= 0x9F else 0


class _CommandHead(msgspec.Struct, array_like=True, gc=False):
    kind: int


_command_heads = msgspec.msgpack.Decoder(list[_CommandHead]).decode


def holds_commands(blob: bytes, kinds: frozenset[int]) -> bool:
    """Whether packed commands include one of these kinds. No other field is unpacked."""
    return not kinds.isdisjoint([head.kind for head in _command_heads(blob)])


def given_command(command: Command) -> Command:
    """Unwrap an OPERATE command; return other commands unchanged."""
    given: Command = command[3] if command[0] == OPERATE else command
    return given


# --- events that stay packed ----------------------------------------------------------------------


class EventHead(msgspec.Struct, array_like=True, gc=False):
    """The first fields of an event."""

    kind: int
    owner: str


event_heads: Final = msgspec.msgpack.Decoder(list[EventHead]).decode
"""Reads a msgpack array of events, and skips all their other fields."""
embedded: Final = msgspec.Raw
"""Wraps msgpack bytes, so that `pack` and `frame` include them unchanged."""
_split = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode


def some_events(packed: bytes, places: list[int]) -> bytes:
    """Return the msgpack array of the events at these places of another one."""
    events: list[Any] = _split(packed) if places else []
    return b"".join([array_head(len(places)), *(events[place] for place in places)])


# --- batches: the payload of a log entry ----------------------------------------------------------


class ClientFrame(NamedTuple):
    """Commands of one client, numbered from `first_number`. `incarnation` is a random number that a
    client process draws at its start. With `first_number` 0 the frame opens the incarnation, and
    `commands` is its first number, packed. client_id "" is the leader, whose commands are not
    numbered."""

    client_id: str
    incarnation: int
    first_number: int
    commands: bytes


_decode_batch = msgspec.msgpack.Decoder(tuple[int, int, int, tuple[ClientFrame, ...]]).decode


def opening_frame(client_id: str, incarnation: int, first_number: int) -> ClientFrame:
    """The frame that makes an incarnation the current one of its client."""
    return ClientFrame(client_id, incarnation, 0, pack(first_number))


def opening_number(frame_: ClientFrame) -> int:
    """The number that the first command of an opened incarnation will have."""
    number: int = unpack(frame_.commands)
    return number


class Batch(NamedTuple):
    """The content of one log entry. `time_ns` is the leader's clock when it made the batch, `rules`
    the version under which the entry was proposed."""

    time_ns: int
    frames: tuple[ClientFrame, ...]
    rules: int


def encode_batch(time_ns: int, frames: list[ClientFrame], rules_version: int) -> bytes:
    """Payload of a log entry: (format version, rules version, time, frames)."""
    return pack((BATCH_VERSION, rules_version, time_ns, frames))


def decode_batch(payload: bytes, service: type[Service]) -> Batch:
    """Decode a log entry. Raises CodecError, also for an unsupported format or rules version: a
    node must stop rather than skip an entry or apply it differently."""
    try:
        version, rules, time_ns, frames = _decode_batch(payload)
    except (msgspec.MsgspecError, ValueError) as error:
        value = unpack(payload)
        if type(value) is tuple and len(value) > 1:
            _check_versions(value[0], value[1], service)  # another program may have other fields
        raise CodecError(f"a log entry must be (version, rules, time, frames): {error}") from error
    _check_versions(version, rules, service)
    return Batch(time_ns, frames, rules)


def batch_time_ns(payload: bytes) -> int:
    """Return the time of a log entry, under whatever rules it was written."""
    return int(unpack(payload)[2])


def _check_versions(version: Any, rules: Any, service: type[Service]) -> None:
    if version != BATCH_VERSION:
        raise _of_another_program("format", version, BATCH_VERSION)
    if type(rules) is int:
        check_rules(rules, service)


def check_rules(rules: int, service: type[Service]) -> None:
    """Raise CodecError unless this program knows the rules that a log entry names."""
    if not service.oldest_rules_version <= rules <= service.rules_version:
        raise _of_another_program("rules", rules, service.rules_version)


def _of_another_program(what: str, found: Any, known: int) -> CodecError:
    advice = "update this node"
    if type(found) is int and found < known:
        advice = (
            "apply it with the program that wrote it, up to "
            "a snapshot (docs/operate/runbooks-nodes.md, Upgrade)"
        )
    return CodecError(
        f"log entry with {what} {safe_repr(found)}; this program has {known}: {advice}"
    )


def batch_payload(command: bytes) -> bytes | None:
    """Return the batch in a journal command; None for the empty entry that starts a leader's term.
    pysyncobj writes a command's kind as its first byte, 0 for a proposed command."""
    return command[1:] if command[:1] == b"\0" else None


# --- client frames --------------------------------------------------------------------------------


FROM_OLDEST_EVENT: Final = -1
"""Instead of an event number: the oldest event that the node still has."""
THE_OLDEST: Final = FROM_OLDEST_EVENT
"""An alias that programs of users may name."""

NO_HASH: Final = "no state hash at this mark"
"""Starts the refusal of a query for a mark that a node has passed over."""
NO_ROOM: Final = "no room for a snapshot"
"""Part of a node's error text when its disk is too full for a snapshot."""


NO_ROLES_YET: Final = "the exchange has no roles yet; its first leader assigns them"
"""The text of a refusal that belongs to each first start."""


class Refusal(StrEnum):
    """Why a node refuses a client or a reader: the last field of a REFUSED frame."""

    BAD_REQUEST = "bad_request"
    """The node cannot read the request, or the certificate does not carry the client's name."""
    OLD_NODE = "old_node"
    """The node runs a release that does not know the request."""
    OTHER_EXCHANGE = "other_exchange"
    """The node belongs to another exchange."""
    DENIED = "denied"
    """The role of the client does not allow the request."""
    UNAVAILABLE = "unavailable"
    """The node has no free connection slot, or the exchange has no roles yet."""
    TAKEN_OVER = "taken_over"
    """Another process with the same name has connected."""
    NOT_KEPT = "not_kept"
    """The first event wanted is deleted."""
    NOT_YET = "not_yet"
    """The client has seen more events than the exchange has."""
    OTHER_HISTORY = "other_history"
    """The event at the client's position is lost: the exchange was restored or rescued since."""
    UNREADABLE = "unreadable"
    """A file of events is damaged."""
    OUTCOME_UNKNOWN = "outcome_unknown"
    """The cluster has dropped the record of a client that had unanswered commands."""
    OTHER = "other"
    """The node has sent no code, or one that this program does not know."""


OLDER_PROGRAM: Final = (
    "the node runs an older program, which does not know this request: upgrade it "
    "(docs/operate/runbooks-nodes.md, Upgrade)"
)
"""The text of Refusal.OLD_NODE."""

# Nodes of the first two releases send no codes, and their gateways search for these words.
NOT_KEPT: Final = "is not kept here any more"
NOT_YET: Final = "has not happened here"
TAKEN_OVER: Final = "has taken over"
_CODES_BY_WORDS: Final = {
    NOT_KEPT: Refusal.NOT_KEPT,
    NOT_YET: Refusal.NOT_YET,
    TAKEN_OVER: Refusal.TAKEN_OVER,
    "or make another node the leader": Refusal.UNREADABLE,
    "exchange cluster access grant": Refusal.DENIED,
    "this is a node of exchange": Refusal.OTHER_EXCHANGE,
    "with fields of types": Refusal.OLD_NODE,
}


def refusal_of(text: str, code: str | None = None) -> Refusal:
    """Return the code of a REFUSED frame with this text, and this last field if it has one."""
    if code is None:
        found = (known for words, known in _CODES_BY_WORDS.items() if words in text)
        return next(found, Refusal.OTHER)
    return Refusal(code) if code in tuple(Refusal) else Refusal.OTHER


class Claim(IntEnum):
    """When a client takes its name (cluster/client_port/claims.py)."""

    AT_ONCE = 0
    """It has no spare, and displaces any other process."""
    IF_FREE = 1
    """When the name is free, and if the process before has also claimed it."""
    DEFERS = 2
    """The same, but it leaves a free name to another claimant for two seconds."""
    AFTER_ANY = 3
    """When the name is free, also after a process that has taken it at once."""


CLAIMED: Final = 1 << 62
"""This bit is set in the incarnation of a process that claims its name."""


class Hello(NamedTuple):
    """A client's identification.

    * `opens_at`: makes this incarnation current, with commands numbered from there; 0 if it is
      current already.
    * `owners`: None means all events, () none.
    * `from_event_seq`: first event to receive, 0 for new events only, or FROM_OLDEST_EVENT.
    * `cluster_id`: the client's exchange, "" if unknown. None: the client neither sends nor expects
      an exchange id.
    * `claim`: when `opens_at` takes effect. Until then the leader may send (STANDS_BY, whether the
      last holder has also claimed the name).
    """

    client_id: str
    incarnation: int
    opens_at: int
    owners: tuple[str, ...] | None
    from_event_seq: int
    cluster_id: str | None = None
    claim: int = Claim.AT_ONCE


class Submit(NamedTuple):
    """Commands numbered from `first_number`."""

    first_number: int
    commands: bytes


class Query(NamedTuple):
    """A read of a sink ("itch") or of the node itself ("node")."""

    query_id: int
    sink: str
    request: Any


class Position(NamedTuple):
    """The place after event `number`, where a reader continues. Store all three values.

    `epoch` is the term of that event's log entry. A node refuses a position in the part that a
    restore or a rescue has lost (cluster/gaps.py), and one whose event has another epoch there.
    With epoch 0 it checks only the first. `shard` is the partition whose log has the event. The
    number names it too, so `Position(number=n)` is valid in every partition.
    """

    shard: int = 0
    epoch: int = 0
    number: int = 0


class Standing(IntEnum):
    """How well a node suits a reader, best first."""

    FOLLOWS = 0
    LEADS = 1
    BEHIND = 2
    """The node is far behind the leader, or has none."""


class LogFacts(NamedTuple):
    """A node's answer to the query ("log",). It has the events `first` to `last`, and `epoch` is
    that of the last one. `gaps` are the rows of a cluster.gaps.Gaps."""

    cluster_id: str
    term: int
    standing: Standing
    first: int
    epoch: int
    last: int
    gaps: tuple[tuple[int, int], ...] = ()


class Read(NamedTuple):
    """A reader's request; cluster.reader.EventReader describes the fields.

    The node answers it, and each NEXT frame, with (PIECE, Standing, its last event, records). A
    record is (log index, epoch, time, last event, numbers, events). `numbers` are those of the
    events, or empty if no event of the record is left out.
    """

    name: str
    cluster_id: str
    owners: tuple[str, ...] | None
    categories: tuple[str, ...] | None
    kinds: tuple[int, ...] | None
    after: Position | None


class Next(NamedTuple):
    """A reader's request for its next piece."""


def decode_log_answer(answer: Any) -> tuple[LogFacts, Any]:
    """Decode a node's answer to ("log", ...): its facts, and its answer to the rest of the query.
    Raises CodecError."""
    try:
        return msgspec.convert(answer, tuple[LogFacts, Any])
    except msgspec.ValidationError as error:
        raise CodecError(f"the node has described its log wrongly: {error}") from error


def _read_request(fields: list[Any]) -> Read:
    if fields[:1] != [PROTOCOL_VERSION]:
        raise CodecError(f"a reader must speak protocol version {PROTOCOL_VERSION}")
    try:
        request = msgspec.convert(fields[1:], Read)
    except msgspec.ValidationError as error:
        raise CodecError(f"a reader's request is invalid: {error}") from error
    if not (0 < len(request.name) <= MAX_NAME_LENGTH and request.name.isprintable()):
        raise CodecError(f"a reader's name has 1 to {MAX_NAME_LENGTH} printable characters")
    if any(len(each or ()) > MAX_OWNERS for each in request[2:5]):
        raise CodecError(f"a reader may name at most {MAX_OWNERS} sessions, categories or kinds")
    if request.after is not None and min(request.after) < 0:
        raise CodecError(f"a position has no negative values, unlike {tuple(request.after)}")
    return request


def decode_client_frame(body: bytes) -> Hello | Submit | Query | Read | Next:
    """Decode a frame from a client. Raises CodecError."""
    value = unpack(body)
    if type(value) is not tuple or not value:
        raise CodecError("a frame must be a non-empty array")
    kind, *fields = value
    types = tuple(map(type, fields))
    if kind == FrameKind.SUBMIT and types == (int, bytes):
        if fields[0] < 1:
            raise CodecError(f"commands are numbered from 1, not {fields[0]}")
        return Submit(*fields)
    if kind == FrameKind.QUERY and types[:2] == (int, str) and len(fields) == 3:
        return Query(*fields)
    if kind == FrameKind.NEXT and not fields:
        return Next()
    if kind == FrameKind.READ:
        return _read_request(fields)
    if kind == FrameKind.HELLO and types[:4] == (int, str, int, int) and 6 <= len(fields) <= 8:
        version, client_id, incarnation, opens_at, owners, from_event_seq, *more = fields
        if version != PROTOCOL_VERSION:
            raise CodecError(f"protocol version {version}; this node speaks {PROTOCOL_VERSION}")
        if not (0 < len(client_id) <= MAX_NAME_LENGTH and client_id.isprintable()):
            raise CodecError(f"a client_id has 1 to {MAX_NAME_LENGTH} printable characters")
        if owners is not None and not (
            type(owners) is tuple and all(type(owner) is str for owner in owners)
        ):
            raise CodecError("owners must be null or an array of names")
        if owners is not None and len(owners) > MAX_OWNERS:
            raise CodecError(
                f"{len(owners)} sessions on one connection; {MAX_OWNERS} are allowed: divide them "
                "among more gateways"
            )
        if type(from_event_seq) is not int or from_event_seq < FROM_OLDEST_EVENT:
            raise CodecError(
                "events are numbered from 1 (0: from now on, -1: from the oldest on), not "
                f"{safe_repr(from_event_seq)}"
            )
        if not 0 <= opens_at < 1 << 62:
            raise CodecError(f"commands are numbered from 1, not {opens_at}")
        if more and type(more[0]) is not str:
            raise CodecError(f"the id of an exchange must be a string, not {safe_repr(more[0])}")
        if more[1:] and (type(more[1]) is not int or more[1] not in tuple(Claim)):
            raise CodecError(f"a claim is a number from 0 to {max(Claim)}")
        return Hello(client_id, incarnation, opens_at, owners, from_event_seq, *more)
    raise CodecError(
        f"frame kind {safe_repr(kind)} with fields of types {[t.__name__ for t in types]}"
    )


_NODE_FIELDS: Final[dict[int, tuple[int, tuple[Any, ...]]]] = {
    FrameKind.EVENTS: (4, (int, int, int, tuple)),
    FrameKind.WELCOME: (4, (int, int, int, int, str, int)),
    FrameKind.NOT_LEADER: (1, (int | None,)),
    FrameKind.ANSWER: (3, (int, bool, object)),
    FrameKind.REFUSED: (2, (str, int, str)),
    FrameKind.UNKNOWN: (1, (int,)),
    FrameKind.PIECE: (3, (int, int, tuple)),
    FrameKind.MEMBERS: (2, (str, tuple)),
    FrameKind.STANDS_BY: (1, (bool,)),
    FrameKind.INVALID: (2, (int, str)),
}
"""By the kind of a node's frame: how many fields it must have, and the types of all known ones."""


def decode_node_frame(body: bytes, keeps_packed: bool = False) -> tuple[Any, ...]:
    """Decode a frame from a node to (FrameKind, ...), without the fields that only a newer program
    knows. Raises CodecError. With `keeps_packed`, which needs the compiled core, events are
    NumberedEvents."""
    if keeps_packed and (events := NumberedEvents.of_frame(body, FrameKind.EVENTS)):
        return events
    value = unpack(body)
    if type(value) is not tuple or not value or type(value[0]) is not int:
        raise CodecError("a frame must be an array that begins with its kind")
    required, types = _NODE_FIELDS.get(value[0], (0, ()))
    if len(value) <= required or not all(map(isinstance, value[1:], types, strict=False)):
        found = [type(field).__name__ for field in value[1:]]
        raise CodecError(f"frame kind {value[0]} has fields of the wrong types: {found}")
    return value[: 1 + len(types)]


# --- raft messages --------------------------------------------------------------------------------

_ENTRY_TYPES: Final = (bytes, int, int)
_FILE_TYPES: Final = (str, str, int)

_RAFT_FIELDS: Final[dict[str, dict[str, type]]] = {
    "append_entries": {
        "term": int,
        "commit_index": int,
        "entries": tuple,
        "prevLogIdx": int,
        "prevLogTerm": int,
    },
    "next_node_idx": {
        "next_node_idx": int,
        "reset": bool,
        "success": bool,
        "term": int,
        "epoch": int,
    },
    "request_vote": {"term": int, "last_log_index": int, "last_log_term": int},
    "response_vote": {"term": int},
    "pre_vote": {"term": int, "last_log_index": int, "last_log_term": int, "round": int},
    "response_pre_vote": {"term": int, "round": int, "granted": bool},
    "higher_term": {"term": int},
    "campaign_now": {"term": int},
    "snapshot_offer": {"term": int, "source": int, "index": int, "snapshot_term": int},
    "snapshot_request": {"term": int, "source": int, "index": int, "file": int, "offset": int},
    "snapshot_files": {"source": int, "index": int, "files": tuple},
    "snapshot_chunk": {
        "source": int,
        "index": int,
        "file": int,
        "offset": int,
        "crc": int,
        "data": bytes,
    },
    "snapshot_damaged": {"index": int},
    "items_request": {"kind": str, "first": int},
    "items": {"kind": str, "first": int, "blocks": bytes, "whole_from": int},
    "state_hash": {"index": int, "commands": int, "event_seq": int, "hash": str, "program": int},
    "observer_position": {"round": int, "durable_index": int, "applied_index": int},
    "node_position": {
        "round": int,
        "votes": bool,
        "term": int,
        "leader": int,
        "commit_index": int,
        "leader_commit_index": int,
    },
    "entries_request": {"index": int},
    "committed_entries": {"entries": tuple, "prevLogIdx": int, "prevLogTerm": int},
    "era": {"token": int},
    "promotions": {"fence": int, "rows": bytes},
    "position_request": {},
    "position": {"term": int, "last_log_index": int, "last_log_term": int},
    "disk": {"is_short": bool},
    "availability": {"tally": bytes},
    "elections": {"record": bytes},
    "ended_term": {
        "term": int,
        "leader": int,
        "age_us": int,
        "cause": str,
        "lacked_majority": bool,
    },
    "clock_request": {"asked_ns": int},
    "clock": {"asked_ns": int, "time_ns": int, "agrees": bool},
}
"""Messages that a peer may send, with the types of their fields. The names are pysyncobj's."""
_OPTIONAL_NUMBERS: Final = ("era", "source_term")
"""The sender's epoch unless it is the first, and its term in a message for an observer."""


def decode_raft_message(body: bytes) -> dict[str, Any]:
    """Decode a message from a peer and validate every field. Raises CodecError."""
    message = unpack(body)
    if type(message) is not dict:
        raise CodecError("a raft message must be a map")
    kind = message.get("type")
    if type(kind) is not str or kind not in _RAFT_FIELDS:
        raise CodecError(f"raft message type {safe_repr(kind)} is not allowed")
    found, fields = dict(zip(message, map(type, message.values()), strict=True)), _RAFT_FIELDS[kind]
    del found["type"]
    if kind == "append_entries" and found.get("standby") is str:
        del found["standby"]
    if found != fields:
        found = {n: t for n, t in found.items() if n not in _OPTIONAL_NUMBERS or t is not int}
    if found != fields:
        wrong = [f"field {n!r} is {t.__name__}" for n, t in found.items() if fields.get(n) is not t]
        raise CodecError(f"raft message {kind}: {wrong[0] if wrong else 'a field is missing'}")
    for offered in message.get("files", ()):
        if type(offered) is not tuple or tuple(map(type, offered)) != _FILE_TYPES:
            raise CodecError("raft message snapshot_files: a file is not (folder, name, size)")
    for place, entry in enumerate(message.get("entries", ()), start=1):
        if type(entry) is not tuple or tuple(map(type, entry)) != _ENTRY_TYPES:
            raise CodecError(f"raft message {kind}: an entry is not (bytes, index, term)")
        if entry[1] != message["prevLogIdx"] + place:
            raise CodecError(f"raft message {kind}: the entries are not consecutive")
    return message
