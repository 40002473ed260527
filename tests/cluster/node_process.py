"""A bare node in a process of its own:

python node_process.py NODE_ID PORT_OFFSET DATA_DIR [SNAPSHOT_AFTER_BYTES]

The file DATA_DIR/node-N.fault, while it exists, says what is wrong with this node: one of FAULTS.
"""

import asyncio
import errno
import logging
import os
import signal
import sys
import threading
import time
from functools import partial
from pathlib import Path
from typing import Any

import uvloop

from replicated_exchange.cluster.codec import pack
from replicated_exchange.cluster.node import node as node_module
from replicated_exchange.cluster.node.node import Node
from replicated_exchange.cluster.settings import Address, NodeSettings
from replicated_exchange.cluster.storage import disk
from replicated_exchange.cluster.storage.disk import RealDiskFile
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms.commands import CommandKind, LoadReferenceData, SetTradingState
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.state.reference_data import Account, Instrument, SessionDefinition
from replicated_exchange.oms.state_machine import ExchangeStateMachine

NODES = (1, 2, 3)
REFERENCE_DATA = (
    tuple(
        tuple(Instrument(symbol, locate, 100, 1, 1_000_000, 1000, 1_000_000))
        for locate, symbol in enumerate(("AAPL", "MSFT"), start=1)
    ),
    tuple(tuple(Account(f"ACC{i}", "FIRM1", 1_000_000, 10**15)) for i in range(1, 10)),
    tuple(tuple(SessionDefinition(f"CLIENT{i}", f"ACC{i}")) for i in range(1, 10)),
)


def address(port: int) -> Address:
    return Address("127.0.0.1", port)


def node_settings(
    node_id: int, offset: int, data_dir: Path, snapshot_after_bytes: int = 128 << 20
) -> NodeSettings:
    return NodeSettings(
        node_id=node_id,
        clock_tick_ms=0,
        raft_addresses={n: address(7000 + n + offset) for n in NODES},
        client_addresses={n: address(7100 + n + offset) for n in NODES},
        raft_bind=address(7000 + node_id + offset),
        client_bind=address(7100 + node_id + offset),
        http_bind=address(7200 + node_id + offset),
        data_dir=data_dir / f"node-{node_id}",
        gateway_grace_ms=1_000,
        segment_bytes=min(1 << 20, snapshot_after_bytes),
        snapshot_after_bytes=snapshot_after_bytes,
        first_commands=(
            LoadReferenceData(CommandKind.LOAD_REFERENCE_DATA, *REFERENCE_DATA),
            SetTradingState(CommandKind.SET_TRADING_STATE, "", int(TradingState.TRADING), ""),
        ),
    )


def fault_path(data_dir: Path, node_id: int) -> Path:
    return data_dir / f"node-{node_id}.fault"


LONG_ENTRY_MARK = "LONG"
LONG_ENTRY_S = {"long entry": 0.7, "longer entry": 2.1}
FAULTS = ("full", "fail", "hang", "slow hash", *LONG_ENTRY_S)


def install_faults(path: Path) -> None:
    """`full`: the disk takes nothing more. `fail`: a sync fails. `hang`: it does not return; one
    on the event loop is only slow, so that the next ones go to the thread (a loop that hangs is a
    stopped process).
    `slow hash`: a state hash does not return. `long entry`, `longer entry`: an entry that contains
    LONG_ENTRY_MARK blocks the event loop for LONG_ENTRY_S."""

    def has(fault: str) -> bool:
        try:
            return path.read_text() == fault
        except FileNotFoundError:
            return False

    class FaultyFile(RealDiskFile):
        """The fast path calls the methods of a subclass, instead of the system."""

        def write_at(self, offset: int, data: bytes) -> None:
            if has("full"):
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            super().write_at(offset, data)

        def sync_data(self) -> None:
            while has("hang"):
                time.sleep(0.01)
                if threading.current_thread() is threading.main_thread():
                    break
            if has("fail"):
                raise OSError(errno.EIO, os.strerror(errno.EIO))
            super().sync_data()

    def slowed(apply: Any) -> Any:
        def slow_apply(self: ExchangeStateMachine, commands: Any, *others: Any) -> Any:
            if LONG_ENTRY_MARK.encode() in pack(commands):
                time.sleep(sum(seconds for fault, seconds in LONG_ENTRY_S.items() if has(fault)))
            return apply(self, commands, *others)

        return slow_apply

    def slow_hash(self: ExchangeService, state_hash: Any = ExchangeService.state_hash) -> str:
        while has("slow hash"):
            time.sleep(0.01)
        return state_hash(self)

    ExchangeService.state_hash = slow_hash
    ExchangeStateMachine.apply_all = slowed(ExchangeStateMachine.apply_all)
    ExchangeStateMachine.apply_packed = slowed(ExchangeStateMachine.apply_packed)
    disk.RealDiskFile = FaultyFile


def flip_a_bit(node: Node) -> None:
    node.state.last_order_reference_number ^= 1 << 20


async def serve(settings: NodeSettings) -> None:
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    while not stopping.is_set():  # once more after a snapshot was received
        node = Node(settings, ExchangeService, {})
        await node.start()
        asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, flip_a_bit, node)
        ends = {asyncio.ensure_future(node.run()), asyncio.ensure_future(stopping.wait())}
        try:
            done, pending = await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            for future in pending:
                future.cancel()
            for future in done:
                future.result()
        finally:
            await node.close()


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(name)s %(message)s")
    node_id, offset, data_dir, *snapshot_after_bytes = sys.argv[1:]
    settings = node_settings(
        int(node_id), int(offset), Path(data_dir), *map(int, snapshot_after_bytes)
    )
    if seconds := os.environ.get("TEST_REPAIR_INTERVAL_S"):
        quick = {"compare_s": float(seconds), "scrub_rest_s": float(seconds)}
        node_module.RepairPace = partial(node_module.RepairPace, **quick)
    install_faults(fault_path(Path(data_dir), int(node_id)))
    uvloop.run(serve(settings))
