"""The history of a drill as JSON lines, for other checkers (docs/operate/drill.md)."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator
from dataclasses import asdict
from typing import Any, Final

from replicated_exchange.harness.drill.result import Result
from replicated_exchange.harness.trading.ledger import Report, Request
from replicated_exchange.oms.price import format_price

VERSION: Final = 1

Record = dict[str, Any]


def history_lines(result: Result) -> Iterator[str]:
    """A header, all records in the order of their times, and the verdict. The last line has the
    SHA-256 of all earlier ones."""
    facts, checksum = result.facts(), hashlib.sha256()
    header = {"type": "drill", "version": VERSION, "time_ns": facts["time_ns"]}
    records = sorted(_records(result), key=lambda each: each["time_ns"])
    for record in (header | {"symbol": result.symbol}, *records):
        line = json.dumps(record) + "\n"
        checksum.update(line.encode())
        yield line
    end = {key: facts[key] for key in ("ok", "verdict", "checks", "sessions")}
    yield json.dumps({"type": "verdict", **end, "sha256": checksum.hexdigest()}) + "\n"


def _records(result: Result) -> Iterator[Record]:
    def record(kind: str, time_ns: int, **values: Any) -> Record:
        return {"type": kind, "time_ns": result.wall_ns(time_ns), **values}

    for ledger in result.ledgers:
        session = ledger.comp_id
        for request in (*ledger.requests.values(), *(each.request for each in ledger.refused)):
            yield record("request", request.sent_ns, session=session, **_of_request(request))
        for request, received_ns in ledger.refused:
            yield record("refusal", received_ns, session=session, cl_ord_id=request.cl_ord_id)
        for report in ledger.reports:
            yield record("report", report.received_ns, session=session, **_of_report(report))
    for change in result.roles:
        yield record("role", change.time_ns, node=change.node, role=change.role, term=change.term)
    yield from ({"type": "fault", **result.fault_facts(each)} for each in result.incidents)
    yield from ({"type": "election", **asdict(each)} for each in result.elections)


def _of_request(request: Request) -> Record:
    values = request._asdict()
    del values["sent_ns"]
    return values


def _of_report(report: Report) -> Record:
    values = report._asdict()
    del values["received_ns"]
    return values | {"last_price": format_price(report.last_price) if report.last_qty else None}
