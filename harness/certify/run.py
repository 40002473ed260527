"""One certification: runs its checks in turn, and leaves no fault and no order behind."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.options import Failed
from replicated_exchange.harness.certify.checks import CHECKS, Check
from replicated_exchange.harness.certify.dialogue import (
    MESSAGES_MAX,
    Dialogue,
    Interrupted,
    Misunderstood,
    Run,
)
from replicated_exchange.harness.certify.result import (
    CheckFailed,
    NotJudged,
    Outcome,
    Result,
    Verdict,
)
from replicated_exchange.harness.certify.stage import EXCHANGE_ERRORS

ATTEMPTS: Final = 3
"""A check starts again after a request that differs from its instruction."""
_SETTLE_S: Final = 10.0
_POLL_S: Final = 0.02
_INTERRUPTIONS: Final = (Interrupted, asyncio.CancelledError)
"""The second is the Ctrl-C of an embedded exchange."""
_WAS_INTERRUPTED: Final = "the certification was interrupted"


def certify(run: Run, checks: Sequence[Check]) -> Result:
    """Raises Interrupted and the errors of a Stage only before the first check."""
    stage = run.stage
    if problem := _await_logon(run):
        raise Failed(f"{problem}: start your engine, or wait longer with --timeout")
    if not _settle(run):
        raise Failed(
            f"the message log on this machine lacks the latest messages of {stage.session}, so "
            "nothing could be judged: `exchange logs gateway-fix` may show why"
        )
    result = Result(stage.session, stage.instrument.symbol, system.time_ns(), len(CHECKS))
    result.version, result.leftovers = stage.facts()["version"] or "", run.leftovers
    obstacle = ""
    for number, check in enumerate(checks, 1):
        run.transcript.restart()
        verdict, seen = Verdict.NOT_JUDGED, obstacle
        if not obstacle:
            run.tell(f"[{number}/{len(checks)}] {check.name}: {check.fault}")
            try:
                verdict, seen = _attempts(run, check)
            except _INTERRUPTIONS:
                result.is_interrupted = True
                seen = obstacle = _WAS_INTERRUPTED
            except _Gone as gone:
                seen = obstacle = str(gone)
            run.tell(f"  {verdict}: {seen}")
        messages = run.transcript.entries[:MESSAGES_MAX]
        result.outcomes.append(
            Outcome(check.name, check.fault, check.expected, verdict, seen, messages)
        )
    return result


class _Gone(Exception):
    """No further check can run, because the client or the gateway is away."""


def _attempts(run: Run, check: Check) -> tuple[Verdict, str]:
    attempts = 0
    while True:
        attempts += 1
        try:
            if problem := _await_logon(run):
                raise _Gone(problem)
            _settle(run)
            run.stage.cancel_orders()  # an order may have followed its instruction too late
        except EXCHANGE_ERRORS as error:
            raise _Gone(str(error)) from error
        try:
            return Verdict.PASSED, check.run(Dialogue(run))
        except CheckFailed as failure:
            return Verdict.FAILED, str(failure)
        except (NotJudged, *EXCHANGE_ERRORS) as error:
            if attempts == ATTEMPTS or not isinstance(error, Misunderstood):
                return Verdict.NOT_JUDGED, str(error)
            run.tell(f"  {error}, so the check starts again")
        finally:
            _clean_up(run)


def _await_logon(run: Run) -> str:
    """A sentence if the client does not log on in time."""
    session = run.stage.session
    is_there = run.until(run.stage.is_logged_on, f"{session} to log on", run.timeout_s)
    return "" if is_there else f"{session} has not logged on within {run.timeout_s:,} s"


def _settle(run: Run) -> bool:
    """Wait until all requests have arrived and are answered. Returns whether the log has all
    messages to a connected client. Ctrl-C does not end this wait, because the clean-up needs it."""
    transcript, deadline_s = run.transcript, system.monotonic() + _SETTLE_S
    while True:
        facts = run.stage.facts()
        transcript.read()
        is_away = facts["peer"] is None
        is_read = is_away or transcript.last_out_seq >= facts["next_out"] - 1
        has_all = is_away or transcript.last_in_seq < facts["next_in"]
        if (is_read and has_all and not facts["unanswered"]) or system.monotonic() > deadline_s:
            return is_read
        system.sleep(_POLL_S)


def _clean_up(run: Run) -> None:
    stage = run.stage
    try:
        stage.clear_faults()
        _settle(run)
        stage.cancel_orders()
        _settle(run)
    except EXCHANGE_ERRORS as error:
        clear = stage.command(f"sim provoke clear {stage.session}")
        sentence = (
            f"faults or orders of {stage.session} may be left ({error}): type `{clear}`, and "
            f"cancel its orders in {stage.instrument.symbol}"
        )
        if sentence not in run.leftovers:
            run.leftovers.append(sentence)
