"""The case of an alert: the steps of officers in the order of the log, and the state they lead to.

The nodes do not know the alerts, so they accept a step that another one has just made impossible.
Such a step stays in the history with its problem, and changes nothing.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable
from typing import Final, NamedTuple

from replicated_exchange.cluster.reader import ReadBatch
from replicated_exchange.native.events import batches_with, of_kinds
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import (
    CaseWorked,
    ChangeEnded,
    EventKind,
    KycStateSet,
    OperatorActed,
    SurveillanceNoted,
)
from replicated_exchange.oms.events.codes import ChangeEnding
from replicated_exchange.oms.events.kyc import KycState
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.operators.cases import CaseStep
from replicated_exchange.oms.operators.surveillance import CLOSE, RELATED
from replicated_exchange.oms.wire import EventRecord
from replicated_exchange.posttrade.surveillance.answers import AlertSummary, HistoryEntry

KINDS: Final = frozenset(
    int(kind)
    for kind in (
        *(EventKind.CASE_WORKED, EventKind.SURVEILLANCE_NOTED, EventKind.KYC_STATE_SET),
        *(EventKind.OPERATOR_ACTED, EventKind.CHANGE_ENDED),
    )
)
NOTES_MAX: Final = 1_000
REPEAT_NS: Final = 300 * 10**9
"""The same note of the same person within this time is a repeated request."""
PROVIDER: Final = "the KYC provider"
_KYC: Final = "kyc"
_KYC_RESULT: Final = "kyc-result"


class Work(NamedTuple):
    """One step, with the columns of its row."""

    event_seq: int
    time_ns: int
    alert: str
    step: str
    value: str
    text: str
    operator: str


class Case(NamedTuple):
    """`closing_seq` is the event of the closing that counts, or None while the case is open."""

    owner: str = ""
    closing_seq: int | None = None


class _AccountChange(NamedTuple):
    """A new KYC state or group of an account. It belongs to each case of that account."""

    event_seq: int
    account: str
    time_ns: int
    step: str
    value: str
    text: str
    operator: str
    approver: str = ""


def judged(db: sqlite3.Connection, work: Work) -> tuple[Case | None, str]:
    """The case after a step, and why the step has no effect. None: it is a repetition."""
    latest = "SELECT owner, closing_seq FROM steps WHERE alert = ? AND event_seq < ?"
    row = db.execute(f"{latest} ORDER BY event_seq DESC", (work.alert, work.event_seq)).fetchone()
    case, step = Case(*row or ()), work.step
    if step == CaseStep.EXPORT:
        return case, ""
    if step == CaseStep.NOTE:
        return _after_note(db, work, case)
    if step == CaseStep.REOPEN:
        is_open = case.closing_seq is None
        return case._replace(closing_seq=None), f"alert {work.alert} is open already" * is_open
    if case.closing_seq is not None:
        closing = "SELECT operator, text FROM steps WHERE event_seq = ?"
        closer, reason = db.execute(closing, (case.closing_seq,)).fetchone()
        return case, f"{closer} has closed alert {work.alert} already: {reason}"
    if step == CaseStep.CLOSE:
        return case._replace(closing_seq=work.event_seq), ""
    owner = work.operator if step == CaseStep.TAKE else work.value
    if owner == case.owner:
        return None, ""
    if step == CaseStep.TAKE and case.owner:
        return case, f"{case.owner} owns alert {work.alert} already: assign it to take it over"
    return case._replace(owner=owner), ""


def _after_note(db: sqlite3.Connection, work: Work, case: Case) -> tuple[Case | None, str]:
    count, is_repeat = db.execute(
        "SELECT count(*), max(operator = :operator AND text = :text AND time_ns > :since_ns) "
        "FROM steps WHERE alert = :alert AND step = :step AND event_seq < :event_seq",
        work._asdict() | {"since_ns": work.time_ns - REPEAT_NS},
    ).fetchone()
    if is_repeat:
        return None, ""
    full = f"alert {work.alert} has {NOTES_MAX:,} notes, the most that are allowed"
    return case, full * (count >= NOTES_MAX)


# --- writing --------------------------------------------------------------------------------------


def record(db: sqlite3.Connection, batches: Iterable[ReadBatch]) -> bool:
    """Store what these events add to cases, and return whether there is any. Events that are read
    again give the rows that the file has already."""
    found = [
        (batch.position.number, batch.time_ns, event_seq, event)
        for batch in batches_with(batches, KINDS)
        for event_seq, event in of_kinds(batch.events, KINDS)
    ]
    changes: list[_AccountChange] = []
    acted, acted_in, first_change, has_steps = _NOBODY, 0, 0, False
    for entry, time_ns, event_seq, values in found:
        event = decode(values)
        if entry != acted_in or isinstance(event, OperatorActed):
            acted = event if isinstance(event, OperatorActed) else _NOBODY
            acted_in, first_change = entry, len(changes)
        if work := _work_of(event_seq, time_ns, event):
            _add_step(db, work)
            has_steps = True
        elif isinstance(event, ChangeEnded) and event.ending == ChangeEnding.APPROVED:
            changes[first_change:] = (
                each._replace(operator=event.proposed_by, approver=acted.operator)
                for each in changes[first_change:]
            )
        else:
            changes += _changes_of(event_seq, time_ns, event, acted)
    db.executemany("INSERT OR IGNORE INTO account_changes VALUES (?,?,?,?,?,?,?,?)", changes)
    return has_steps


_NOBODY: Final = OperatorActed(EventKind.OPERATOR_ACTED, "", "", "", (0,))


def _work_of(event_seq: int, time_ns: int, event: EventRecord) -> Work | None:
    if isinstance(event, CaseWorked) and event.alert:
        return Work(
            event_seq, time_ns, event.alert, event.step, event.value, event.text, event.operator
        )
    if isinstance(event, SurveillanceNoted) and event.topic == CLOSE:
        return Work(
            event_seq, time_ns, event.subject, CaseStep.CLOSE, "", event.text, event.operator
        )
    return None


def _add_step(db: sqlite3.Connection, work: Work) -> None:
    case, problem = judged(db, work)
    if case is not None:
        db.execute(f"INSERT OR IGNORE INTO steps VALUES ({'?,' * 9}?)", (*work, problem, *case))


def _changes_of(
    event_seq: int, time_ns: int, event: EventRecord, acted: OperatorActed
) -> list[_AccountChange]:
    if isinstance(event, SurveillanceNoted) and event.topic == RELATED:
        facts = RELATED, f"{event.subject}: {event.text}", acted.reason, event.operator
        return [_AccountChange(event_seq, each, time_ns, *facts) for each in event.text.split()]
    if not isinstance(event, KycStateSet) or acted.command[0] == CommandKind.ADD_REFERENCE_DATA:
        return []
    facts = _KYC, KycState(event.kyc_state).name, acted.reason, acted.operator
    if event.delivery_id:
        continues = event.reported_state >= 0
        result = KycState(event.reported_state if continues else event.kyc_state).name
        text = f"delivery {event.delivery_id}" + "; the review continues" * continues
        facts = _KYC_RESULT, result, text, PROVIDER
    return [_AccountChange(event_seq, event.account, time_ns, *facts)]


# --- reading --------------------------------------------------------------------------------------


def history_of(db: sqlite3.Connection, alert: AlertSummary) -> list[HistoryEntry]:
    """The steps of a case, and the changes of its accounts since the pattern started."""
    columns = "event_seq, time_ns, step, value, text, operator"
    steps = f"SELECT {columns}, '', '', problem FROM steps WHERE alert = ?"
    rows = {row[0]: row for row in db.execute(steps, (alert["id"],))}
    changes = f"SELECT {columns}, approver, account, '' FROM account_changes WHERE account = ?"
    for account in alert["accounts"]:
        for row in db.execute(f"{changes} AND time_ns >= ?", (account, alert["start_ns"])):
            rows.setdefault(row[0], row)  # a group may name several of the accounts
    return [_entry_of(rows[event_seq]) for event_seq in sorted(rows)]


def _entry_of(row: tuple[int, int, str, str, str, str, str, str, str]) -> HistoryEntry:
    event_seq, time_ns, step, value, text, operator, approver, account, problem = row
    return {
        "event_seq": event_seq,
        "time_ns": time_ns,
        "step": step,
        "value": value or None,
        "text": text or None,
        "by": operator or None,
        "approved_by": approver or None,
        "account": account or None,
        "problem": problem or None,
        "summary": _summary(step, value, account),
    }


def _summary(step: str, value: str, account: str) -> str:
    return {
        CaseStep.TAKE: "took the case",
        CaseStep.ASSIGN: f"assigned the case to {value}" if value else "removed the owner",
        CaseStep.NOTE: "added a note",
        CaseStep.CLOSE: f"closed the case as {value}" if value else "closed the case",
        CaseStep.REOPEN: "reopened the case",
        CaseStep.EXPORT: f"exported the case as {value.upper()}",
        RELATED: f"related the accounts of {value}",
        _KYC: f"set {account} to {value}",
        _KYC_RESULT: f"reported {value} for {account}",
    }[step]
