"""`python -m replicated_exchange.harness.order_path`: the source files that one FIX order runs
through, per process.

The tool starts `exchange up` with a profile hook in every process and sends orders one at a time.
The hook notes each file in which a function is called between the bytes of an order and its first
report. Timers also run in that interval, so a file counts only if it ran for most of the orders.
Compiled modules are invisible to the hook.
"""

from __future__ import annotations

import asyncio
import mmap
import os
import sys
import tempfile
import threading
from collections import defaultdict
from pathlib import Path
from types import FrameType
from unittest.mock import patch

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import local_exchange
from replicated_exchange.protocols.fix import FixMessage

ROOT = Path(__file__).parents[1]
PACKAGES = (
    "native",
    "matching",
    "oms",
    "protocols",
    "cluster",
    "gateway",
    "marketdata",
    "exchange",
)
ORDERS = 40
"""At most 255: the number of the order under way is one shared byte."""
SHARE_OF_ORDERS = 0.75
PAUSE_S = 0.05
REPORT_TIMEOUT_S = scaled(10.0)


def install_hook(folder: Path) -> None:
    """Write "order path" to FOLDER/PID.calls for each file that runs during an order."""
    with (folder / "order").open("rb") as file:
        under_way = mmap.mmap(file.fileno(), 1, access=mmap.ACCESS_READ)
    calls = (folder / f"{os.getpid()}.calls").open("a", buffering=1)
    seen: set[tuple[int, str]] = set()

    def hook(frame: FrameType, event: str, _argument: object) -> None:
        if event == "call" and (order := under_way[0]):
            path = frame.f_code.co_filename
            if (order, path) not in seen:
                seen.add((order, path))
                calls.write(f"{order} {path}\n")

    threading.setprofile(hook)
    sys.setprofile(hook)


def files_of_most_orders(calls: Path, orders: int) -> list[str]:
    """The product files in one process's notes that count, in the order of their first call."""
    orders_by_file: dict[str, set[str]] = defaultdict(set)
    for line in calls.read_text().splitlines():
        order, _, path = line.partition(" ")
        if any(Path(path).is_relative_to(ROOT / package) for package in PACKAGES):
            orders_by_file[str(Path(path).relative_to(ROOT))].add(order)
    return [name for name, seen in orders_by_file.items() if len(seen) >= SHARE_OF_ORDERS * orders]


async def trace(folder: Path, *, trading: bool, orders: int = ORDERS) -> dict[str, list[str]]:
    """Files by process for limit orders that trade at once, or for ones that rest."""
    (folder / "order").write_bytes(b"\0")
    (folder / "sitecustomize.py").write_text(
        "from pathlib import Path\n"
        "from replicated_exchange.harness.order_path import install_hook\n"
        "install_hook(Path(__file__).parent)\n"
    )
    with patch.dict(os.environ, PYTHONPATH=f"{folder}{os.pathsep}{ROOT.parent}"):
        async with local_exchange(folder / "exchange") as exchange:
            client_address = exchange.config.addresses.fix[0]
            with (folder / "order").open("r+b") as file, mmap.mmap(file.fileno(), 1) as under_way:
                reported = asyncio.Event()

                def on_report(report: FixMessage, _received_ns: int) -> None:
                    under_way[0] = 0
                    assert report.get(39) != "8", f"the order was rejected: {report.get(58)}"
                    reported.set()

                async def send(number: int, name: str, side: str, quantity: int) -> None:
                    reported.clear()
                    under_way[0] = number
                    client.send("D", new_order_single(name, "AAPL", side, quantity, "100.00"))
                    await asyncio.wait_for(reported.wait(), REPORT_TIMEOUT_S)
                    await asyncio.sleep(PAUSE_S)

                client = FixClient(client_address, "CLIENT1", on_report)
                await client.start()
                await send(0, "first", "2" if trading else "1", orders + 1)
                for number in range(1, orders + 1):
                    await send(number, f"order-{number}", "1", 1)
                await client.stop()
            pids = exchange.ready["pids"].items()
            return {n: files_of_most_orders(folder / f"{pid}.calls", orders) for n, pid in pids}


def main() -> None:
    """Print the files of both kinds of order."""
    for trading, kind in ((False, "rests"), (True, "trades")):
        with tempfile.TemporaryDirectory() as folder:
            by_process = asyncio.run(trace(Path(folder), trading=trading))
        total = len({name for files in by_process.values() for name in files})
        print(f"An order that {kind}: {total} files in all processes")
        for process, files in by_process.items():
            if files:
                print(f"  {process}: {len(files)}", *files, sep="\n    ")


if __name__ == "__main__":
    main()
