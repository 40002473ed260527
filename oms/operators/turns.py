"""Operator commands that do not end in their own log entry. See docs/internals/state-machine.md.

Such a command is a task, which passes up to three steps:

1. It waits until it has what it needs (needs.py). Commands with a common need keep their order.
2. Its survey visits the accounts in pieces, if its checks depend on all of them.
3. It is checked, and proposed or carried out. The task lasts until the jobs of its handler end.

Most commands pass all steps at once. They are no task, and have no TaskProgressed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import ApproveChange, Command
from replicated_exchange.oms.events import CancelReason, Event, EventKind, TaskProgressed
from replicated_exchange.oms.events.tasks import TaskStage
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.approvals import (
    with_approval,
    without_approval,
)
from replicated_exchange.oms.operators.needs import needs_of
from replicated_exchange.oms.operators.outcomes import result_of
from replicated_exchange.oms.operators.table import DECLARED
from replicated_exchange.oms.refusals import refusal_event, worded
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.operator_tasks import TASKS_MAX, LedgerUse, Needs, Task
from replicated_exchange.oms.state.partitions import Purpose
from replicated_exchange.oms.state.work import OF_A_TASK, Cursor, JobKind
from replicated_exchange.oms.trading.dividend_orders import is_adjusting
from replicated_exchange.oms.trading.kill_switch import watch_limits
from replicated_exchange.oms.trading.market_changes import market_is_changing
from replicated_exchange.oms.trading.partition_cash import may_decide
from replicated_exchange.oms.trading.work import (
    Piece,
    has_needs,
    queue_job,
    require,
    room_of_a_command,
    spend,
    step_of,
)
from replicated_exchange.oms.version import Rules

_START_UNITS: Final = 1_000
"""The cost of carrying a command out, which may have many rows."""
_PROBLEM_KEPT: Final = 300
_NOTES_KEPT: Final = 10


def in_turn(state: ExchangeState, command: Command) -> list[Event]:
    """The handler of all operator commands."""
    if not state.rules.operates_in_pieces:
        return with_approval(DECLARED, state, command)
    wire.check_length(command)
    tasks = state.tasks
    needs = needs_of(state, wire.read_command(command))
    task = Task(state.operator, state.certificate, state.reason, needs, tuple(command))
    events: list[Event] = []
    is_ready = _is_free(
        state, needs, (each.needs for each in tasks.open.values() if _excludes(each))
    )
    if is_ready:
        task, units, is_ready = _survey(state, task, max(room_of_a_command(state) // 2, 1))
        if not is_ready:  # a command that is refused at once leaves no trace
            spend(state, units)
    if is_ready:
        events = _carry_out(state, task)
        task = task._replace(command=(), findings=())
        if (left := _needs_left(state, needs)) is None:
            return events
        task = task._replace(needs=left)
    elif len(tasks.open) >= TASKS_MAX:
        raise RefusedError(
            f"{TASKS_MAX} commands of operators wait for earlier ones, the most that are allowed: "
            "give this one again when `exchange audit list` shows fewer that are under way"
        )
    queue_job(state, JobKind.OPERATE, "", ())
    return [*events, _progress(tasks.add(task), TaskStage.CONTINUES)]


def follow(
    state: ExchangeState,
    command: Command,
    carry_out: Callable[[], list[Event]] | None = None,
    *,
    is_checked: bool = True,
) -> list[Event]:
    """Make a change that another partition has decided, by the handler of `command` or else by
    `carry_out`. Raises NotNow if the command would have to wait, and RefusedError."""
    declared = DECLARED[command[0]]
    record = wire.read_command(command)
    needs = needs_of(state, record)
    require(state, needs._replace(symbols=()) if needs.changes_market else needs)
    if carry_out is None and is_checked and declared.check is not None:
        declared.check(state, record)
    handle = carry_out or (lambda: declared.handler(state, record))
    events = without_approval(DECLARED, state, command, handle)
    if not needs.changes_market and (left := _needs_left(state, needs)) is not None:
        queue_job(state, JobKind.OPERATE, "", ())  # no operator's command may start a second sweep
        events.append(_progress(state.tasks.add(Task("", "", "", left, ())), TaskStage.CONTINUES))
    return events


@step_of(JobKind.OPERATE)
def _operate_some(state: ExchangeState, subject: str, cursor: Cursor, room: int) -> Piece:
    """End the tasks whose work is done, and advance the first one that has its needs."""
    tasks = state.tasks
    events: list[Event] = []
    earlier: dict[Needs, None] = {}
    for number in list(tasks.open):
        task = tasks.open[number]
        has_turn = bool(task.command) and _is_free(state, task.needs, earlier)
        if has_turn:
            task, units, is_ready = _survey(state, task, room)
            spend(state, units + len(tasks.open))
            if is_ready:
                events += _start(state, number, task)
                task = task._replace(command=(), findings=())
        needs = task.needs if task.command else _needs_left(state, task.needs)
        if needs is None:
            del tasks.open[number]
            events.append(_progress(number, TaskStage.ENDED))
        else:
            tasks.open[number] = task._replace(needs=needs)
            if _excludes(task):
                earlier[needs] = None
        if has_turn:
            if task.command and _only_awaits_partitions(state):
                return events, None
            break
    return events, () if tasks.open else None


def _only_awaits_partitions(state: ExchangeState) -> bool:
    """Whether the job can rest until the answers of other partitions, or their deadline, start it
    again."""
    payers = state.partitions.wants[Purpose.PAYOUT]
    is_asking = not all(may_decide(state, Purpose.PAYOUT, each) for each in payers)
    is_asking = is_asking or state.summaries.awaited_ns > 0
    return is_asking and not (state.work.waiting or state.cancels.waiting)


def _excludes(task: Task) -> bool:
    """Whether later commands must wait for what a task needs."""
    return bool(task.command) or not task.needs.changes_market


def _is_free(state: ExchangeState, needs: Needs, earlier: Iterable[Needs]) -> bool:
    return not any(map(needs.meets, earlier)) and has_needs(state, needs)


def _survey(state: ExchangeState, task: Task, room: int) -> tuple[Task, int, bool]:
    """Continue the survey of a command, or of the one that it approves. Return the task with the
    findings, the units that they have cost, and whether they are complete."""
    command = wire.read_command(task.command)
    if isinstance(command, ApproveChange) and command.is_approved:
        proposal = state.proposals.find(command.number, state.last_time_ns)
        command = command if proposal is None else wire.read_command(proposal.command)
    survey = DECLARED[command.kind].survey
    if survey is not None:
        with suppress(RefusedError):  # the check of the command reports the problem
            findings, units, is_done = survey(state, command, task.findings, room)
            return task._replace(findings=findings), units, is_done
    return task._replace(findings=()), 0, True


def _carry_out(state: ExchangeState, task: Task) -> list[Event]:
    state.findings = task.findings
    try:
        return with_approval(DECLARED, state, task.command)
    except RefusedError as problem:
        return [refusal_event(state.rules, str(problem))]
    finally:
        state.findings = ()


def _start(state: ExchangeState, number: int, task: Task) -> list[Event]:
    """Carry out a command that has waited, in the name of its operator, and keep its result."""
    author = state.operator, state.certificate, state.reason
    state.operator, state.certificate, state.reason = task.operator, task.certificate, task.reason
    events = _carry_out(state, task)
    state.operator, state.certificate, state.reason = author
    if state.ledger is not None:
        events += watch_limits(state)
    spend(state, _START_UNITS)
    state.tasks.keep_result(number, kept_result(state.rules, events))
    return [_progress(number, TaskStage.STARTS), *events]


def refuse_task(state: ExchangeState, number: int, sentence: str) -> list[Event]:
    """End a task whose command still waits."""
    del state.tasks.open[number]
    refusal = refusal_event(state.rules, sentence)
    state.tasks.keep_result(number, kept_result(state.rules, [refusal]))
    return [_progress(number, TaskStage.STARTS), refusal, _progress(number, TaskStage.ENDED)]


def kept_result(rules: Rules, events: list[Event]) -> tuple[str, str, int, str, tuple[str, ...]]:
    """The Result of a task, as the state keeps it."""
    outcome, problem, change, proposed_by, notes = result_of(events)
    notes = tuple(worded(rules, each) for each in notes[: _NOTES_KEPT + 1])
    return str(outcome), problem[:_PROBLEM_KEPT], change, proposed_by, notes


def _needs_left(state: ExchangeState, needs: Needs) -> Needs | None:
    """What a command that is carried out still needs for its jobs; None if it has ended. Only
    one task uses the ledger at a time, so all jobs of tasks are its own."""
    tasks = state.tasks
    if needs.changes_market:
        return needs if market_is_changing(state, *needs.symbols) else None
    if not needs.ledger:
        return None
    subjects = "", *needs.symbols
    if any(state.work.has(kind, subject) for kind in OF_A_TASK for subject in subjects):
        return needs
    if symbol := tasks.adjusted:
        is_canceling = state.cancels.waiting.in_lane(CancelReason.CORPORATE_ACTION, None, symbol)
        if state.rules.dividends_adjust_orders and is_adjusting(state, symbol):
            return Needs(int(LedgerUse.SOME_ACCOUNTS))
        if is_canceling or (symbol in state.ended and state.listings[symbol].order_count):
            return Needs(int(LedgerUse.SOME_ACCOUNTS))
    tasks.adjusted = ""
    return None


def _progress(number: int, stage: TaskStage) -> Event:
    return wire.whole(TaskProgressed(EventKind.TASK_PROGRESSED, "", number, int(stage)))
