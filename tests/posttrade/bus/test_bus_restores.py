"""The bridge of a real exchange that is restored and then reset, and the manual's consumer."""

from __future__ import annotations

import subprocess
import sys
from collections import Counter

from bus_lab import ROOT, check_records, committed, validate, without_the_lost
from day_lab import PARTITIONS, a_day

from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import decode


def output_of_the_example(*arguments):
    line = [sys.executable, ROOT / "examples/kafka_volume.py", *arguments]
    return subprocess.run(line, stdout=subprocess.PIPE, check=True, timeout=scaled(60)).stdout


def traded(batches):
    """The lines that the manual's consumer must print."""
    volume = Counter()
    for event in (decode(event) for batch in batches for _, event in batch.events):
        if event.kind == EventKind.ORDER_EXECUTED and event.side == 1:
            volume[event.symbol] += event.last_qty
        elif event.kind == EventKind.TRADE_BUSTED:
            volume[event.symbol] -= event.quantity
    return [f"{symbol} {shares}" for symbol, shares in sorted(volume.items())]


async def test_a_restore_is_announced_and_a_reset_is_refused(tmp_path, kafka_server):
    prefix = kafka_server.new_prefix()
    async with a_day(tmp_path / "x", kafka_server, prefix, {"store.enabled": False}) as day:
        await day.trade(150)
        await day.operate("bust", 1)
        await day.operate("backup", tmp_path / "backup")
        await day.trade(100)
        await day.caught_up("kafka")
        await day.stop()
        await day.operate("reset", "--yes")
        await day.operate("restore", tmp_path / "backup", "--yes")
        before = len(committed(kafka_server.address, prefix))
        await day.start()
        await day.operate("market", "open")
        await day.operate("market", "open")  # ends the call
        await day.trade(100)
        await day.until("kafka", lambda status: "later_events" in status, "waits")
        assert len(committed(kafka_server.address, prefix)) == before
        await day.operate("confirm-restore", "--yes")
        await day.caught_up("kafka")
        batches, records = await day.batches(), committed(kafka_server.address, prefix)
        validate(records)
        check_records(without_the_lost(records), batches, PARTITIONS)
        assert len(records) > len(without_the_lost(records)) + 100

        lines = (
            output_of_the_example(kafka_server.address, f"{prefix}.trades").decode().splitlines()
        )
        assert lines == traded(batches)
        assert lines

        # A rehearsal waits even without later events. The real exchange voids a confirmed one.
        await day.operate("backup", tmp_path / "close")
        await day.caught_up("kafka")
        await day.stop()
        data = day.config.data_dir
        real = data.rename(tmp_path / "real")
        await day.operate("restore", tmp_path / "close", "--take-over", "--yes")
        before = len(committed(kafka_server.address, prefix))
        await day.start()
        await day.operate("market", "open")
        await day.operate("market", "open")
        await day.trade(50)
        await day.until("kafka", lambda status: "later_events" in status, "waits")
        assert len(committed(kafka_server.address, prefix)) == before
        await day.operate("confirm-restore", "--yes")
        await day.caught_up("kafka")
        await day.stop()
        data.rename(tmp_path / "rehearsed")
        real.rename(data)
        await day.start()
        await day.until("kafka", lambda status: "a restored copy" in status["problem"], "waits")
        await day.operate("confirm-restore", "--yes")
        await day.trade(50)
        await day.caught_up("kafka")
        records = committed(kafka_server.address, prefix)
        volume = traded(await day.batches())
        lines = output_of_the_example(kafka_server.address, f"{prefix}.trades").decode()
        assert lines.splitlines() == volume

        await day.stop()
        await day.operate("reset", "--yes")
        await day.start()
        await day.until("kafka", lambda status: "after a reset" in status["problem"], "refuses")
        assert len(committed(kafka_server.address, prefix)) == len(records)
