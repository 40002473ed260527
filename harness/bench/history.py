"""The folders of nodes as a long day leaves them: a snapshot of many open orders, and more journal.

Everything is written by the code that writes it in a node: journal, events, feed and
snapshots. Only Raft is missing: the log is that of a leader who never had a rival.
"""

from __future__ import annotations

import asyncio
import gc
import random
import shutil
import time
from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.cluster.codec import (
    ClientFrame,
    encode_batch,
    opening_frame,
    pack_commands,
)
from replicated_exchange.cluster.settings import NodeSettings
from replicated_exchange.cluster.snapshots.maker import snapshot_bytes, write_draft
from replicated_exchange.cluster.snapshots.node_storage import NodeFolders, NodeStorage
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.marker import write_marker
from replicated_exchange.exchange.config import file as configuration
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.settings import feed_settings, node_settings
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.harness.bench.flow import MIDDLE_PRICE, QUANTITY, priced
from replicated_exchange.marketdata.publisher import SINK_NAME, ItchPublisher
from replicated_exchange.matching.types import OrderType, TimeInForce
from replicated_exchange.oms.commands import (
    CancelOrder,
    Command,
    CommandKind,
    EnterOrder,
    ReplaceOrder,
)
from replicated_exchange.oms.terms import Instruction, Terms
from replicated_exchange.oms.version import RULES_VERSION

SEED: Final = 11
CLIENT: Final = "history"
_NEW, _CANCEL = 0.8, 0.1
"""Parts of a mixed flow; the rest are replaces."""
DAY_LIMIT: Final = (int(OrderType.LIMIT), int(TimeInForce.DAY))
_ICEBERG: Final = Terms(display_qty=QUANTITY // 10)
_HIDDEN: Final = Terms(instructions=int(Instruction.HIDDEN))
_ENTRIES_PER_FLUSH: Final = 500
_TERM: Final = 1
_INCARNATION: Final = 1
_NEW_TERM: Final = b"\x01"
"""The empty entry that a leader begins with: see codec.batch_payload."""


class History(NamedTuple):
    """The data to recover, which is the same in all folders."""

    snapshot_index: int
    snapshot_bytes: int
    last_index: int
    event_seq: int


class OrderFlow:
    """Commands of several sessions, numbered from 1; the same seed makes the same ones."""

    def __init__(self, sessions: list[str], symbols: list[str], special_percent: int = 0) -> None:
        self._special_percent = special_percent
        self._chooser = random.Random(SEED)
        self._sessions = sessions
        self._symbols = symbols
        self._numbers = count(1)
        self._latest: list[EnterOrder] = []

    def resting(self) -> Command:
        """An order that meets no other one: they stand 10 to 900 ticks beside the middle."""
        order = self._new(10, 900)
        if not self._special_percent or self._chooser.randrange(100) >= self._special_percent:
            return order
        terms = self._chooser.choice((_ICEBERG, _HIDDEN, None))
        if terms is None:
            price = 2 * MIDDLE_PRICE - order.price
            order = order._replace(order_type=int(OrderType.STOP_LIMIT), price=price)
        return (*order, terms or Terms(stop_price=order.price))

    def passing(self) -> Command:
        """An order that is canceled at once, and leaves only its name."""
        return self._new(10, 900)._replace(time_in_force=int(TimeInForce.IOC))

    def mixed(self) -> Command:
        """80 % new orders close to the middle, so that half of them trade; cancels and replaces of
        late orders, some of them too late."""
        kind = self._chooser.random()
        if kind < _NEW or not self._latest:
            order = self._new(-4, 9)
            self._latest.append(order)
            del self._latest[:-50]
            return order
        late = self._latest.pop(self._chooser.randrange(len(self._latest)))
        number = next(self._numbers)
        head = (late.session, number, f"H{number}", late.cl_ord_id, late.symbol, late.side)
        if kind < _NEW + _CANCEL:
            return CancelOrder(CommandKind.CANCEL_ORDER, *head)
        return ReplaceOrder(CommandKind.REPLACE_ORDER, *head, *DAY_LIMIT, 2 * QUANTITY, late.price)

    def _new(self, nearest_ticks: int, beyond_ticks: int) -> EnterOrder:
        side = self._chooser.choice("12")
        price = priced(side, self._chooser.randrange(nearest_ticks, beyond_ticks))
        session, symbol = self._chooser.choice(self._sessions), self._chooser.choice(self._symbols)
        number = next(self._numbers)
        head = (session, number, "", f"H{number}", symbol, int(side))
        return EnterOrder(CommandKind.ENTER_ORDER, *head, *DAY_LIMIT, QUANTITY, price)


class Log:
    """Appends entries to a node's journal, and lets the node's other files follow."""

    def __init__(self, storage: NodeStorage, sink: ItchPublisher, node_id: int) -> None:
        self.last_index = 1
        self.service = storage.replica.service
        self._storage = storage
        self._sink = sink
        self._next_number = 1
        self._time_ns = time.time_ns()
        storage.journal.setCurrentTerm(_TERM, str(node_id))
        storage.journal.add(_NEW_TERM, self.last_index, _TERM)

    def append(self, frame: ClientFrame, *, is_applied: bool) -> None:
        """One entry of one frame."""
        self.last_index += 1
        self._time_ns += 1_000_000
        payload = encode_batch(self._time_ns, [frame], RULES_VERSION)
        self._storage.journal.add(b"\0" + payload, self.last_index, _TERM)
        if is_applied:
            batch = self._storage.replica.apply(self.last_index, _TERM, payload)
            self._storage.events.append(batch)
            self._sink.on_batch(batch)
        if self.last_index % _ENTRIES_PER_FLUSH == 0:
            self.flush()

    def append_commands(
        self, total: int, per_entry: int, next_command: Callable[[], Command], *, is_applied: bool
    ) -> None:
        """So many commands of the one client that there is."""
        for first in range(0, total, per_entry):
            size = min(per_entry, total - first)
            blob = pack_commands([next_command() for _ in range(size)])
            frame = ClientFrame(CLIENT, _INCARNATION, self._next_number, blob)
            self.append(frame, is_applied=is_applied)
            self._next_number += size

    def flush(self) -> None:
        """Everything is committed, and on disk."""
        self._storage.journal.setRaftCommitIndex(self.last_index)
        self._storage.journal.flush_sync()
        self._storage.events.flush()
        self._sink.day_files()


def write_history(
    config_file: Path,
    open_orders: int,
    commands: int,
    per_entry: int = 100,
    special_percent: int = 0,
    names: int = 0,
) -> History:
    """Make the folders of all nodes: a snapshot of `open_orders`, `commands` in the journal after
    it, `per_entry` of them together. The snapshot also has the `names` of closed orders, and
    `special_percent` of its open ones are icebergs, hidden or stop orders. The last session of the
    configuration takes no part, and has used no name."""
    config = configuration.load(config_file)
    flow = OrderFlow(
        [item.comp_id for item in config.fix_sessions][:-1],
        [item.symbol for item in config.instruments],
        special_percent,
    )

    def before(log: Log) -> None:
        log.append_commands(open_orders, per_entry, flow.resting, is_applied=True)
        log.append_commands(names, per_entry, flow.passing, is_applied=True)

    def after(log: Log) -> None:
        log.append_commands(commands, per_entry, flow.mixed, is_applied=False)

    return write_folders(config, before, after)


def write_folders(
    config: Config, before: Callable[[Log], None], after: Callable[[Log], None] | None = None
) -> History:
    """Make the folders of all nodes of a new exchange, which has one snapshot. The two functions
    write the log before and after it."""
    gc.disable()  # nothing here is garbage before the process ends
    first, *others = (node_settings(config, node_id) for node_id in config.node_ids)
    sink = ItchPublisher(feed_settings(config, first.node_id))
    history = asyncio.run(_write(first, sink, before, after))
    for settings in (first, *others):
        if settings is not first:
            shutil.copytree(first.data_dir, settings.data_dir)
        write_marker(RealDisk(), settings.data_dir / "wal", settings.node_id)
    return history


async def _write(
    settings: NodeSettings,
    sink: ItchPublisher,
    before: Callable[[Log], None],
    after: Callable[[Log], None] | None,
) -> History:
    folders = NodeFolders(settings.data_dir, {SINK_NAME: sink.day_files()[0]})
    storage = NodeStorage(
        ExchangeService, RealDisk(), folders, segment_bytes=settings.segment_bytes
    )
    sink.restore(None)
    await sink.start()
    try:
        log = Log(storage, sink, settings.node_id)
        own = pack_commands([*log.service.first_commands(settings.first_commands, time.time_ns())])
        log.append(ClientFrame("", 0, 0, own), is_applied=True)
        while (following := storage.replica.service.continuation()) is not None:  # the opening
            log.append(ClientFrame("", 0, 0, pack_commands([following])), is_applied=True)
        log.append(opening_frame(CLIENT, _INCARNATION, 1), is_applied=True)
        before(log)
        log.flush()
        index, event_seq = log.last_index, storage.replica.next_event_seq - 1
        derived = {SINK_NAME: sink.snapshot()}
        pieces = snapshot_bytes(storage.replica, storage.journal.entry(index), derived)
        size = write_draft(storage, index, pieces).size
        storage.snapshots.publish(index)
        while storage.journal.trim(log.last_index):
            pass
        if after is not None:
            after(log)
        log.flush()
        return History(index, size, log.last_index, event_seq)
    finally:
        storage.close()
        await sink.close()
