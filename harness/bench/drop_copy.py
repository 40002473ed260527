"""A drop copy session that reads the reports of all clients of a load, and its audit."""

from __future__ import annotations

from collections import Counter
from pathlib import Path
from typing import Final

from replicated_exchange.harness.bench.audit import Audit
from replicated_exchange.harness.bench.figures import NS_PER_S, Facts
from replicated_exchange.harness.bench.fix_load import FixScanner, fix_messages, kind_of
from replicated_exchange.harness.bench.session import Connection, Recording
from replicated_exchange.harness.bench.standing_orders import KEEPER

READER: Final = "COPIES"
LAST_REPORT: Final = "END-OF-LOAD"
"""The ClOrdID in the copy that follows all those of the load."""


class _CopyScanner(FixScanner):
    def _count(self, messages: bytes) -> int:
        return 0


class DropCopy(Connection):
    """Records the copies."""

    scanner: FixScanner

    def __init__(self, folder: Path, fix_version: str) -> None:
        super().__init__(READER, _CopyScanner(READER, fix_version), Recording(folder))

    def audit(self, originals: Audit, begun_ns: int, ended_ns: int) -> Facts:
        """Compare the copies with the reports that the clients received. `copies_per_s` covers
        [begun_ns, ended_ns); `behind_s` is the time from its end to the last copy."""
        copies: Counter[tuple[str, str]] = Counter()
        in_time = out_of_order = last_exec_id = 0
        last_ns = ended_ns
        for time_ns, message in fix_messages(self.recording):
            session, kind = message.get(115) or "", kind_of(message)
            if session == KEEPER or kind is None:
                continue
            copies[session, kind] += 1
            in_time += begun_ns <= time_ns < ended_ns
            last_ns = max(last_ns, time_ns)
            if (exec_id := message.get(17) or "").isdecimal():
                out_of_order += int(exec_id) <= last_exec_id
                last_exec_id = int(exec_id)
        problems = [
            f"drop copy: {copies[key]} of {originals.reports[key]} reports ({', '.join(key)})"
            for key in sorted(copies | originals.reports)
            if copies[key] != originals.reports[key]
        ]
        if out_of_order:
            problems.append(f"drop copy: {out_of_order} copies came twice or out of order")
        return {
            "copies": copies.total(),
            "copies_per_s": round(in_time * NS_PER_S / (ended_ns - begun_ns)),
            "behind_s": round((last_ns - ended_ns) / NS_PER_S, 2),
            "problems": problems,
        }
