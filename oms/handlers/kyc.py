"""Commands that set KYC states: those of operators, and the reports of a provider."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.commands import (
    FullSetKycStates,
    NotePersonalData,
    ReportKyc,
    SetKycRules,
)
from replicated_exchange.oms.events import (
    Event,
    EventKind,
    KycFindingReported,
    KycReportAnswered,
    KycRulesSet,
    KycStateSet,
    OperatorActed,
    StatusSet,
)
from replicated_exchange.oms.events.kyc import (
    ADVERSE_STATES,
    CLOCK_TOLERANCE_S,
    LONGEST_ACCOUNT,
    LONGEST_DELIVERY_ID,
    NO_ACCOUNT,
    ROWS_MAX,
    DataChange,
    KycRefusal,
    KycState,
)
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.handlers.accounts import RefusedError, find
from replicated_exchange.oms.refusals import refusal_event
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.kyc import ENDED_STATES, FINAL_STATES, KycRecord
from replicated_exchange.oms.state.kyc_findings import KycFinding
from replicated_exchange.oms.state.partitions import Canceled
from replicated_exchange.oms.trading.cancels import continue_cancels
from replicated_exchange.oms.trading.kill_switch import (
    announce_status,
    sessions_of,
    withdraw_orders,
)

DELIVERIES_AT_ONE_TIME_MAX: Final = 16
REPORTED_STATES: Final = tuple(each for each in KycState if each != KycState.ACCOUNT_CLOSED)


def check_states(state: ExchangeState, command: FullSetKycStates) -> None:
    rows = command.rows
    if not 1 <= len(rows) <= ROWS_MAX:
        raise RefusedError(f"one command sets the KYC state of 1 to {ROWS_MAX} accounts")
    for name, kyc_state in rows:
        find("account", name, state.accounts)
        if kyc_state not in tuple(KycState):
            raise RefusedError(f"there is no KYC state {kyc_state}")
    if not command.last_findings:
        return
    if len(command.last_findings) != len(rows):
        raise RefusedError("name the last finding of each account, or of none")
    last = state.kyc_findings.last_by_account()
    for (name, kyc_state), known in zip(rows, command.last_findings, strict=True):
        if kyc_state != KycState.AML_REVIEW and last.get(name, known) != known:
            raise RefusedError(
                f"the KYC provider has a new finding about {name} ({last[name]}): read it, and "
                "decide again"
            )


def set_kyc_states(state: ExchangeState, command: FullSetKycStates) -> list[Event]:
    """The first commands of an exchange name no operator, and overrule no report."""
    events: list[Event] = []
    for name, kyc_state in command.rows:
        record = state.kyc.of(name).with_state(int(kyc_state), state.last_time_ns)
        if state.operator:
            record = record._replace(decided_ns=state.last_time_ns)
        events += put_record(state, name, record)
    return events + continue_cancels(state)


def set_kyc_rules(state: ExchangeState, command: SetKycRules) -> list[Event]:
    kyc = state.kyc
    kyc.is_required = bool(command.is_required)
    kyc.has_provider = bool(command.has_provider)
    return [wire.whole(KycRulesSet(EventKind.KYC_RULES_SET, "", kyc.is_required, kyc.has_provider))]


def note_personal_data(state: ExchangeState, command: NotePersonalData) -> list[Event]:
    """An unknown account passes, because personal data outlasts a reset of the exchange."""
    name = command.account
    if command.change not in tuple(DataChange):
        raise RefusedError(f"there is no change {command.change} of personal data")
    kyc_state = state.kyc.of(name).state
    if (
        command.change == DataChange.ERASE
        and name in state.accounts
        and kyc_state not in ENDED_STATES
    ):
        raise RefusedError(
            f"{name} is {KycState(kyc_state).name}, and its owner must stay known: "
            f"`exchange compliance kyc set {name} account-closed` comes first"
        )
    return []


def submit_new_accounts(state: ExchangeState, names: Iterable[str]) -> list[Event]:
    """Give accounts that have no session yet their first state, with the findings that have arrived
    before them."""
    now_ns, is_required = state.last_time_ns, state.kyc.is_required
    first = KycRecord().with_state(int(KycState.SUBMITTED), now_ns) if is_required else KycRecord()
    records = dict.fromkeys(names, first)
    for each in state.kyc_findings:
        if each.account in records:
            records[each.account] = records[each.account].with_result(each.kyc_state, now_ns)
    restricted = ((name, one) for name, one in records.items() if one.state != KycState.ACTIVE)
    return [event for name, record in restricted for event in put_record(state, name, record)]


def report_kyc(state: ExchangeState, report: ReportKyc) -> list[Event]:
    if report.session != TO_WEB_GATEWAYS:
        return []
    if not state.kyc.has_provider:
        return [_answer(report, KycRefusal.NO_PROVIDER)]
    if report.kyc_state in ADVERSE_STATES and state.rules.keeps_kyc_findings:
        return _take_finding(state, report)
    if refusal := _refusal_of(state, report):
        return [_answer(report, refusal)]
    record, now_ns = state.kyc.of(report.account), state.last_time_ns
    earlier = record.deliveries if record.reported_ns >= min(report.time_ns, now_ns) else ()
    record = record.with_result(int(report.kyc_state), now_ns)._replace(
        reported_ns=max(report.time_ns, record.reported_ns),
        deliveries=(*earlier, report.delivery_id)[-DELIVERIES_AT_ONE_TIME_MAX:],
        received_ns=now_ns,
    )
    events = put_record(state, report.account, record, report.delivery_id, int(report.kyc_state))
    return [_answer(report), *events, *continue_cancels(state)]


def _answer(report: ReportKyc, refusal: int = 0) -> Event:
    kind = EventKind.KYC_REPORT_ANSWERED
    return wire.whole(KycReportAnswered(kind, TO_WEB_GATEWAYS, report.report_id, int(refusal)))


def _take_finding(state: ExchangeState, report: ReportKyc) -> list[Event]:
    """No time makes a finding outdated: a later result does not end it, and an operator who has
    decided before its arrival has not seen it."""
    delivery_id = report.delivery_id
    name = report.account
    result_ns = report.time_ns
    if not (0 < len(delivery_id) <= LONGEST_DELIVERY_ID and 0 < len(name) <= LONGEST_ACCOUNT):
        return [_answer(report, KycRefusal.INVALID)]
    record, has_account = state.kyc.of(name), name in state.accounts
    what = delivery_id, name, int(report.kyc_state)
    finding = KycFinding(*what, state.last_time_ns, result_ns, has_account)
    # Under rules 5 the record has kept the ids of findings, too.
    is_old = delivery_id in record.deliveries and result_ns <= record.reported_ns
    if is_old or not state.kyc_findings.add(finding):
        return [_answer(report, KycRefusal.REPLAYED)]
    acted = wire.trimmed(OperatorActed(EventKind.OPERATOR_ACTED, "", *finding.action))
    reported = wire.whole(
        KycFindingReported(
            EventKind.KYC_FINDING_REPORTED,
            "",
            name,
            finding.kyc_state,
            delivery_id,
            result_ns,
            state_before=record.state if has_account else NO_ACCOUNT,
            decided_ns=record.decided_ns,
        )
    )
    if not has_account:  # only a command with an effect comes first: see with_overtaking
        return [_answer(report), acted, reported, refusal_event(state.rules, finding.problem)]
    record = record.with_result(finding.kyc_state, state.last_time_ns)
    events = put_record(state, name, record, delivery_id, finding.kyc_state)
    return [acted, reported, *events, _answer(report), *continue_cancels(state)]


def _refusal_of(state: ExchangeState, report: ReportKyc) -> KycRefusal | None:
    if report.account not in state.accounts:
        return KycRefusal.UNKNOWN_ACCOUNT
    if not (
        report.kyc_state in REPORTED_STATES
        and 0 < report.time_ns <= state.last_time_ns + CLOCK_TOLERANCE_S * 10**9
        and 0 < len(report.delivery_id) <= LONGEST_DELIVERY_ID
    ):
        return KycRefusal.INVALID
    record = state.kyc.of(report.account)
    if report.delivery_id in record.deliveries:
        return KycRefusal.REPLAYED
    is_full = len(record.deliveries) == DELIVERIES_AT_ONE_TIME_MAX
    latest_ns = record.reported_ns
    if report.kyc_state in ADVERSE_STATES:  # rules 5: a result that was dated ahead blocks none
        latest_ns = min(latest_ns, record.received_ns)
    if report.time_ns < latest_ns + is_full or report.time_ns <= record.decided_ns:
        return KycRefusal.OUTDATED
    present = record.shown if state.rules.keeps_kyc_findings else record.state
    return KycRefusal.RESERVED if present in FINAL_STATES else None


def put_record(
    state: ExchangeState,
    name: str,
    record: KycRecord,
    delivery_id: str = "",
    result: int | None = None,
) -> list[Event]:
    """Store a record, and cancel the open orders if it is stricter. The sessions are told of a
    review as they are of an operator's status REDUCING, and of its cancels as of a kill switch
    before that. `continue_cancels` must follow."""
    before, party = state.kyc.of(name), Party(int(Scope.ACCOUNT), name, "")
    state.kyc.records[name] = record
    sessions = sessions_of(state, party)
    for session in sessions:
        state.note_status(session, name)
    is_stricter = record.status > before.status
    counts = withdraw_orders(state, sessions, "", name) if is_stricter else [0] * len(sessions)
    if is_stricter and sessions and state.partitions.is_home:
        state.share_cancel(Canceled.ACCOUNT, name)
    stated = KycStateSet(EventKind.KYC_STATE_SET, "", name, record.state, delivery_id, sum(counts))
    if result is not None and result != record.state:
        stated = stated._replace(reported_state=result)
    events = [wire.trimmed(stated)]
    is_review = {before.status, record.status} == {Status.ACTIVE, Status.REDUCING}

    def told(status: Status) -> list[Event]:
        return [
            wire.trimmed(StatusSet(EventKind.STATUS_SET, session.name, *party, int(status), count))
            for session, count in zip(sessions, counts, strict=True)
        ]

    if is_review and state.rules.reviews_count_as_statuses:
        if any(counts):
            events += told(Status.HALTED) + continue_cancels(state)
        if any(counts) or state.statuses.in_force(party) == Status.ACTIVE:
            events += announce_status(state, party, int(record.status), sessions)[1:]
    elif is_review and state.statuses.in_force(party) == Status.ACTIVE:
        events += told(record.status)
    return events
