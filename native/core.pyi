"""The module that native/src is compiled to."""

from array import array
from collections.abc import Callable, Sequence
from sqlite3 import Connection
from typing import Any, Self, overload

RULES_VERSION: int
"""The version of the rules that Store.apply carries out."""

class Events:
    """Events as msgpack, one behind the other."""

    def __len__(self) -> int: ...
    def add_packed(self, array: bytes, /) -> None:
        """Append the items of a msgpack array."""

    def packed(self, start: int, stop: int, /) -> bytes:
        """A slice as a msgpack array."""

    def number(self, place: int, /) -> int:
        """The event_seq of an event that came in a frame."""

    def kinds(self) -> bytes:
        """The kind of each event; 0 for one that does not fit into a byte."""

    def has_kind(self, flags: bytes, /) -> bool:
        """Whether the byte of one of `kinds()` is set among these 256."""

    def deliver[Reader, Part: Events](
        self,
        first_number: int,
        by_owner: dict[str, list[Reader]],
        of_all: list[Reader],
        part_class: type[Part],
        /,
    ) -> dict[Reader, Part]:
        """The numbered events of each receiver that gets any. Those in `of_all` get every event.
        Events that came in a frame keep their numbers."""

    def frame(
        self, kind: int, time_ns: int, last_event_seq: int, answered: int, start: int, stop: int, /
    ) -> bytes:
        """A slice of numbered events as the frame that `of_frame` reads, behind its length."""

    @classmethod
    def of_frame(cls, body: bytes, kind: int, /) -> tuple[int, int, int, int, Self] | None:
        """(kind, time_ns, last_event_seq, answered, events) of a frame of this kind, else None."""

def make_piece(
    stored: tuple[bytes, ...],
    next_event_seq: int,
    kinds: frozenset[int],
    hidden_kinds: frozenset[int],
    wants_owner: Callable[[str], bool] | None,
    /,
) -> tuple[bytes, int] | None:
    """cluster.client_port.readers.Reading.piece_of, and the next event; None if the piece is left
    to Python."""

def kinds_in(*arrays: bytes) -> bytes | None:
    """native.events.kinds_in; None if the arrays are left to Python."""

def record_history(
    orders: FeedOrders,
    names: tuple[dict[int, bytes], dict[str, int]],
    states: bytes,
    batches: list[Any],
    place: int,
    times_ns: tuple[int, int, int, int],
    number: int,
    /,
) -> tuple[int, int, int, int, int, bytes, bytes, list[tuple[int, bytes, bytes]]]:
    """Apply batches of frequent events from `place` on, after message `number`, and return the
    fields of posttrade.history.recorder._Run. `states` has the trading state of each stock locate.
    The times are the latest one so far, the one at which to stop, the one of timestamp 0, and the
    least timestamp."""

def places_by_rank(entries: list[Any], /) -> list[int] | None:
    """surveillance.memory._places_by_rank for activities or pairs; None for other entries."""

def count_past_orders(activities: list[Any], /) -> int:
    """surveillance.memory._past_orders."""

def replay_book(
    levels: bytes, entries: bytes, first_seq: int, start_ns: int, last_ns: int, shown: int, /
) -> tuple[bytes, bytes, bytes, bytes] | None:
    """posttrade.surveillance.books.Book._replayed on arrays "q"; None if it is left to Python."""

def read_piece[Part: Events](
    body: bytes, kind: int, part_class: type[Part], /
) -> tuple[int, int, list[tuple[int, int, int, int, int, Part]]] | None:
    """The standing, the last event and the records (cluster.reader._numbered) of a frame of this
    kind; None if the frame is left to Python."""

class OrderRows:
    """Makes rows of the store from the frequent events about orders
    (native/src/records/order_rows.c). `answer` is Mapper._answer. It leaves all events of the
    `orders_of_python` to Python."""

    def __new__(
        cls, answer: Callable[[bytes], bytes], orders_of_python: dict[int, Any], /
    ) -> Self: ...
    def take(
        self, events: Events, place: int, time_ns: int, day: int, first_order_id: int, /
    ) -> int:
        """Take numbered events from `place` on, and return the place of the first one that is left
        to Python. `first_order_id` is that of the first order of `day`."""

    def forget(self) -> None:
        """Ask all questions again."""

    def finish(self) -> list[bytes]:
        """The rows of each of mapping._PACKED_TABLES, and then the earlier orders; b"" for none."""

def count_business(counts: array[int], events: Events, place: int, /) -> int:
    """Add events from `place` on to BusinessCounter._of_core, and return the place of the first
    one that is left to Python."""

def are_rows(rows: bytes, width: int, /) -> bool:
    """Whether this is a msgpack array of arrays of `width` texts and signed integers of 64 bits."""

def copy_data(rows: bytes, /) -> bytes:
    """Such rows in the binary format of PostgreSQL's COPY."""

def connect_sqlite(module_path: str | None, connect: Callable[[], Connection], /) -> Connection:
    """Call `connect`. Its connection gets the table packed_rows and the function run_for_rows
    (native/src/records/sql_rows.c), if the core finds the library of the module _sqlite3. The path
    is None if that is built in."""

def step_sqlite(module_path: str | None, step_bytes: int, sync_bytes: int, /) -> bool:
    """Make all connections of the process write in steps (native/src/records/sqlite_steps.c), and
    return whether that is possible. The sizes of the first call stay."""

class Blocks(Sequence[bytes]):
    """Messages in one buffer, each behind its length (native/src/codecs/blocks.h)."""

    def __len__(self) -> int: ...
    @overload
    def __getitem__(self, place: int, /) -> bytes: ...
    @overload
    def __getitem__(self, place: slice, /) -> Blocks: ...
    def append(self, message: bytes, /) -> None: ...

def revalue_account(account: Any, units_each: int, symbols: set[str] | None, /) -> tuple[int, bool]:
    """As `_revalue_account` in oms/trading/margin_revaluation.py."""

def learn_classes(
    classes: dict[str, type], gross_value: str, net_value: str, day_loss: str, /
) -> None:
    """Find the fields that native/src/base/objects.h names. Called before the first Store is
    made."""

def learn_surveillance(
    classes: dict[str, type],
    *,
    attribution: Callable[[bytes], tuple[bool, bool, str]],
    take_trade: Callable[..., None],
    judge_pair: Callable[..., None],
    take_match: Callable[..., None],
    means: dict[int, str | None],
    replace: str,
    reduction: str,
    blank_activity: object,
    blank_pair: object,
) -> None:
    """Find the fields that native/src/surveillance/surveillance.h names, and keep the functions and
    texts of posttrade.surveillance. `means` has the reasons of the cancels that the core takes."""

def watch(judge: object, events_per_cut: int, events: Events, place: int, /) -> int:
    """Monitor.take for numbered events from a place on. Returns the place of the first one that is
    left to Python. Raises what the rules raise; the judge's memory is then unusable."""

class Store:
    """Orders, names and books (native/src/order_store/store.h). `session` is a number from
    `add_session`. With a number `book` from `add_book`, the `pool` of the displayed orders is 2 *
    book, and that of the hidden ones follows it. `order_set` counts the special and the pegged
    orders in the same way. Orders are oms.state.order_state.Order."""

    def apply(
        self,
        state: Any,
        commands: bytes,
        events: Events,
        next_event_seq: int,
        bounds: tuple[int, ...],
        calls: tuple[
            Callable[[Any, int, bytes], None],
            Callable[[Any, int, bool], None],
            Callable[[Any, int, Any, Any, int], None],
            Callable[[Any, Any, int, int, int, int], tuple[int, Any, Any] | None],
        ],
        /,
    ) -> None:
        """Carry out a msgpack array of commands and append their events. `bounds` is the result of
        oms.compiled.core_bounds, and `calls` has four functions:

        `carry_out(events, event_seq, command)` gets each command that the core leaves to Python.
        `serve(events, event_seq, is_counted)` does the same for the oldest waiting command.
        `finish(events, place, session, listing, way)` ends a command after which a meter must be
        read, or its events count against the budget, or other orders of `listing` (else None) may
        take turns. Its events start at `place`.
        The last one is oms.trading.account_checks.refusal_of_hold.
        """

    def sweep(
        self,
        state: Any,
        events: Events,
        bounds: tuple[int, ...],
        order: Any,
        limit: int,
        most: int,
        now_ns: int,
        /,
    ) -> None:
        """See oms.compiled.sweep_in_core."""

    def add_session(self, session: Any, /) -> int: ...
    def add_mandate(self, session: int, mandate: Any, /) -> int: ...
    def remove_session(self, session: int, /) -> None:
        """Free a session without names and orders. It gets its number again if it returns."""

    def add_book(self, listing: Any, /) -> int: ...
    def count_from(self, base: int) -> None:
        """Before the first order: records hold order numbers as 48-bit offsets from `base`."""

    def compact(self) -> None:
        """Make all orders compact that a record can hold and Python does not."""

    def most_orders(self) -> int:
        """ExchangeStateMachine.most_orders_of_an_instrument"""

    def record_counts(self) -> tuple[int, int]:
        """How many orders there are, and how many of them are Python objects. O(orders)."""

    def use_name(self, session: int, name: str, /) -> bool:
        """False if it was used before."""

    def has_name(self, session: int, name: str, /) -> bool: ...
    def target(self, session: int, name: str, /) -> Any: ...
    def bind(self, session: int, name: str, target: Any, /) -> None: ...
    def name_count(self, session: int, /) -> int: ...
    def target_bytes(self, session: int, /) -> bytes: ...
    def names_part(self, session: int, place: int, most: int, /) -> tuple[bytes, bytes, int]:
        """Names and targets from a place on (0: the first) as oms.state.name_parts has them, and
        the place to go on from."""

    def last_names(self, session: int, most: int, /) -> tuple[bytes, bytes, int]:
        """The same for the latest names. It steps over all earlier ones."""

    def load_names_part(self, session: int, names: bytes, targets: bytes, /) -> None: ...
    def next_day(self, session: int, /) -> None:
        """Keep only the names of open orders, and no closed order."""

    def free_some_names(self) -> bool:
        """Free a part of the names of days that are over. False: none are left."""

    def open_order(self, session: int, order_id: int, /) -> Any: ...
    def set_open(self, session: int, order_id: int, order: Any, /) -> None: ...
    def pop_open(self, session: int, order_id: int, /) -> Any: ...
    def open_count(self, session: int, /) -> int: ...
    def open_ids(self, session: int, after: int, most: int, symbol: str, side: int, /) -> list[int]:
        """Rising order_ids above `after`; "" and 0 choose all symbols and sides."""

    def open_window(
        self,
        session: int,
        after: int,
        through: int,
        most: int,
        symbol: str,
        side: int,
        account: str,
        /,
    ) -> tuple[list[int], int, int]:
        """Session.look_through."""

    def count_open(
        self, session: int, after: int, through: int, symbol: str, side: int, account: str, /
    ) -> int:
        """Session.count_orders."""

    def close_open(self, session: int, order: Any, kept: int, /) -> None:
        """Session.close, which remembers so many closed orders."""

    def append_closed(self, session: int, order: Any, /) -> None: ...
    def closed_order(self, session: int, place: int, /) -> Any: ...
    def find_closed(self, session: int, order_id: int, /) -> Any: ...
    def pop_closed(self, session: int, /) -> Any: ...
    def closed_count(self, session: int, /) -> int: ...
    def note_expiry(self, order: Any, time_ns: int, /) -> None:
        """Let an open order expire at this time, or with 0 at none."""

    def next_expiry(self, time_ns: int, order_id: int, /) -> tuple[int, int, int] | None:
        """(expire time, order_id, session) of the first order that expires behind this one."""

    def expiry_count(self) -> int: ...
    def rest(self, pool: int, order: Any, /) -> None: ...
    def take_out(self, pool: int, order: Any, /) -> int: ...
    def lower(self, pool: int, order: Any, leaves_qty: int, /) -> None: ...
    def rests(self, pool: int, order: Any, /) -> bool: ...
    def group_sizes(self, pool: int, /) -> dict[tuple[int, tuple[str, int]], int]: ...
    def resting_count(self, pool: int, /) -> int: ...
    def best_price(self, pool: int, is_buy: bool, /) -> int | None: ...
    def shares_within(
        self, pool: int, is_buy: bool, limit: int, enough: int, /
    ) -> tuple[int, int]: ...
    def book_prices(self, first_book: int, marks: bytes, value: int, depth: int, /) -> bytes:
        """For each mark (array "Q"), the bid and the offer (array "I") up to which the first
        `depth` displayed levels of its book have shares of this value."""
    def level_behind(
        self, pool: int, is_buy: bool, price: int | None, /
    ) -> tuple[int, int, int] | None:
        """(price, quantity, orders) of the next worse level; of the best one for None."""

    def first_order(self, pool: int, is_buy: bool, price: int | None, /) -> Any:
        """The first order at a price or a worse one; of the side for None."""

    def order_behind(self, pool: int, order: Any, /) -> Any: ...
    def slots_by_arrival(self, pool: int, /) -> list[int]: ...
    def resting_order(self, pool: int, slot: int, /) -> Any: ...
    def join(self, order_set: int, order: Any, /) -> None: ...
    def leave(self, order_set: int, order: Any, /) -> None: ...
    def is_member(self, order_set: int, order: Any, /) -> bool: ...
    def members(self, order_set: int, with_booked: bool, /) -> list[Any]: ...
    def member_count(self, order_set: int, /) -> int: ...
    def resting_parts(
        self, pool: int, per_part: int, pack_order: Callable[[Any], bytes], /
    ) -> list[bytes]:
        """The orders as oms.state.snapshots.order_parts has them. `pack_order` packs those that are
        objects."""

    def closed_parts(
        self, session: int, per_part: int, pack_order: Callable[[Any], bytes], /
    ) -> list[bytes]: ...
    def load_resting(
        self, pool: int, rows: bytes, last_reference: int, load_order: Callable[[bytes], None], /
    ) -> int:
        """Load a part and return its number of rows. `load_order` gets each row that is wrong or
        that a record cannot hold. No order may be read before `end_load`."""

    def load_closed(
        self, session: int, rows: bytes, last_reference: int, load_order: Callable[[bytes], None], /
    ) -> int: ...
    def end_load(self) -> None:
        """Open the named orders that are not closed, and sort the sets by reference number."""
    def add_reserves(self, order_set: int, is_buy: bool, sums: dict[int, int], /) -> None: ...
    def member_count_of(self, order_set: int, account: str, /) -> int: ...
    def move_pegs(
        self, order_set: int, after: int, bid: int, ask: int, are_out: bool, most: int, /
    ) -> tuple[int, int]: ...
    def moving_pegs(self, order_set: int, after: int, bid: int, ask: int, /) -> list[Any]: ...

NODE_SLOTS: tuple[tuple[str, str], ...]
"""(class, field) of all that FastPath reads and writes in the objects of a node."""

class FastPath:
    """cluster.fast_path.FastPath. cluster/node/fast_path_parts.py gives the keywords."""

    @classmethod
    def learn_classes(cls, classes: dict[str, type], /) -> None: ...
    def __new__(cls, **given: Any) -> Self: ...
    @property
    def is_open(self) -> bool: ...
    @property
    def entries(self) -> int: ...
    def open(self) -> None: ...
    def close(self) -> None: ...
    def peer_data(self, link: Any, data: bytes, /) -> bytes: ...
    def peer_frame(self, peer_id: int, epoch: int, body: bytes, /) -> bool: ...
    def client_data(self, connection: Any, data: bytes, /) -> bytes: ...
    def client_frame(self, connection: Any, body: bytes, /) -> bool: ...
    def flushed(self, job: Any, /) -> bool: ...
    def propose_turn(self) -> None:
        """Leadership._propose_turn"""

    def write(self, job: Any, /) -> None:
        """Journal.flush_run, for the running job if it only writes."""

class FeedOrders:
    """marketdata.feed_orders.FeedOrders"""

    def __init__(self, error: type[Exception], /) -> None: ...
    def __len__(self) -> int: ...
    def apply_frequent(self, messages: Sequence[bytes], place: int, first: int, /) -> int: ...
    def apply_quoted(self, messages: Sequence[bytes], place: int, changed: set[int], /) -> int: ...
    def quote(self, locate: int, /) -> tuple[int, int, int, int]: ...
    def add_side(self, side: int, stock: bytes, trades: bytearray, /) -> None: ...
    def enter(self, side: int, reference: int, shares: int, price: int, /) -> None: ...
    def remove(self, locate: int, reference: int, /) -> int: ...
    def take_off(self, locate: int, reference: int, shares: int, /) -> int: ...
    def find(self, reference: int, /) -> tuple[int, int, int, int] | None: ...
    def move_last(self, reference: int, /) -> None: ...
    def in_sequence(self, side: int = -1, /) -> list[tuple[int, int, int, int]]: ...
    def levels(self, side: int, depth: int | None, /) -> list[tuple[int, int, int]]: ...
    def clear(self) -> None: ...

def itch_messages(
    time_ns: int,
    stocks: dict[int, bytes],
    locates: dict[str, int],
    messages: Blocks,
    events: Events,
    place: int,
    /,
) -> int:
    """Append the ITCH messages of the events from `place` on. Returns where it has stopped."""

def cut_datagrams(
    session: bytes, first: int, messages: Blocks, max_payload: int, /
) -> list[bytes] | None:
    """protocols.moldudp64.encode_data. None if a message does not fit."""

def receive_datagrams(
    descriptor: int, most: int, session: bytes, lengths: bytes, /
) -> tuple[int, int, Blocks, bytes | None]:
    """Read up to `most` datagrams that wait at a socket, while they are consecutive data packets of
    this session. `lengths` has the length of a message by its first byte. Returns their count, the
    number of their first message, their messages, and the datagram that has ended the run."""

def submitted_sessions(commands: bytes, shapes: tuple[Any, ...], /) -> set[str] | None:
    """The sessions of a msgpack array of commands that are all valid, else None. The last item of
    `shapes` returns the session of a command that has no shape there, or None."""

def frame_blocks(messages: Sequence[bytes], prefix: bytes, /) -> bytes | None:
    """Length, prefix and message of each. None for anything but a list of bytes that fit, or
    Blocks without a prefix."""

def split_blocks(data: bytes, offset: int, /) -> list[bytes] | None:
    """The messages of the blocks that fill `data` from `offset`, else None."""

def split_packets(
    data: bytes, packet_type: bytes, longest: int, packets: list[tuple[bytes, bytes]], /
) -> int:
    """Append the whole packets of this type with which `data` starts. Returns their bytes."""

class Twin:
    """The C function for the method `name`, or else the method itself: see `native.twin`.
    `constants` are the globals of its module, and `switches` those of `native`."""

    def __new__(
        cls,
        name: str,
        method: Callable[..., Any],
        constants: dict[str, Any],
        switches: dict[str, Any],
        /,
    ) -> Self: ...
    def __call__(self, *arguments: Any, **options: Any) -> Any: ...

class Templates:
    """A cache of at most `capacity` templates (gateway/templates.py). `learn(message, variables)`
    returns the Lesson for a new key; `variables` has a bit for each slot in use."""

    def __new__(cls, learn: Callable[[bytes, int], Any], capacity: int, /) -> Self: ...
    def __len__(self) -> int: ...

def fix_frames(data: bytes, start: int, longest: int, /) -> tuple[int, int]:
    """The end and the number of the intact FIX frames that follow each other from `start` on."""

def fix_commands(
    translator: tuple[Templates, bytes, str, str, dict[str, str]],
    data: bytes,
    start: int,
    stop: int,
    most: int,
    allowance: tuple[int, int, int, int, int],
    /,
) -> tuple[int, int, int, bytes]:
    """Translate at most `most` of the frames that `fix_frames` has found. Returns where it has
    stopped, the number of commands, that of the cancels among them, and the packed commands."""

def fix_routed_commands(
    translator: tuple[Templates, bytes, str, str, dict[str, str]],
    data: bytes,
    start: int,
    stop: int,
    placement: dict[str, int],
    rooms: list[int],
    ids: list[list[IdSet]] | None,
    allowance: tuple[int, int, int, int, int],
    /,
) -> tuple[int, int, int, list[tuple[int, int, bytes]]]:
    """The same for a common session. It stops at a list, and at a symbol that `placement` lacks or
    whose partition has got as many commands as `rooms` allows. The last value has a row for each
    partition: the number of commands, the MsgSeqNum of the first, and the packed commands.

    `ids` has sets for each partition. A ClOrdID is added to the first set of its partition, and the
    function stops at one that is in a set of another."""

def fix_reports(
    templates: Templates,
    events: Events,
    place: int,
    time_ns: int,
    now_ns: int,
    header: tuple[str, str],
    last_event_seq: int,
    next_out: int,
    store_size: int,
    room: int,
    /,
) -> tuple[int, int, bytes, bytes, bytes]:
    """Report the events from `place` on, except those up to `last_event_seq`. Returns where it has
    stopped, the last event reported, the records for the store, their positions in its file (as an
    array "Q"), and the first `room` messages."""

def fix_stored_frames(records: bytes, count: int, /) -> bytes | None:
    """The first `count` messages in records of a FIX store; None if they are not intact."""

def use_sha256(path: str | None, sha256: Callable[[bytes], object], /) -> bool:
    """Let the next three functions hash with the libcrypto of this loaded module (None: of the
    program), or else by calls of `sha256`. Returns whether they use the library."""

def leaf_hashes(
    salt_key: bytes, first_event_seq: int, time_ns: int, packed: bytes, blank_kinds: bytes, /
) -> bytes | None:
    """The leaf hashes of a msgpack array of events. `blank_kinds` has a flag for each kind. None
    for anything else."""

def block_hashes(
    salt_key: bytes, first: int, end: int, payload: bytes, blank_kinds: bytes, /
) -> bytes | None:
    """The same for the records in a block of the event files."""

def tile_root(tile: bytes, /) -> bytes | None:
    """The root over 1, 2, 4 and so on up to 256 hashes; None for anything else."""

class IdSet:
    """The part of a set of texts that gateway.fix.partitions.used_ids needs. It takes about a third
    of the memory, and grows without pauses."""

    def add(self, name: str, /) -> None: ...
    def __contains__(self, name: str, /) -> bool: ...
    def __len__(self) -> int: ...

class OuchOrders:
    """The part of a dict from names to tails that gateway.ouch.outbound.Outbound uses."""

    def __contains__(self, name: str, /) -> bool: ...
    def __getitem__(self, name: str, /) -> bytes: ...
    def __setitem__(self, name: str, tail: bytes, /) -> None: ...
    def pop(self, name: str, otherwise: None, /) -> bytes | None: ...
    def marshalled(self) -> bytes:
        """The dict in version 2 of marshal's format."""

def ouch_commands(
    templates: Templates, data: bytes, start: int, most: int, longest: int, days_before: int, /
) -> tuple[int, int, bytes]:
    """Translate at most `most` packets from `start` on, with messages of up to `longest` bytes.
    Returns where it has stopped, the number of commands, and the packed commands."""

def ouch_answers(
    codes: bytes,
    orders: OuchOrders,
    time_ns: int,
    events: Events,
    place: int,
    message_bytes: int,
    /,
) -> tuple[int, bytes, bytes]:
    """Make the messages of one session's events from `place` on. Returns where it has stopped,
    their packets, and an array "Q" with their ends in a stream that had `message_bytes`."""
