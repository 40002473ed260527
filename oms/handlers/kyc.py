"""Commands that set KYC states: those of operators, and the reports of a provider."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from oms.accounts.limits import Scope, Status
from oms.accounts.statuses import Party
from oms.commands import Command, ReportKyc
from oms.events import Event, EventKind
from oms.events.kyc import (
    CLOCK_TOLERANCE_S,
    LONGEST_DELIVERY_ID,
    ROWS_MAX,
    DataChange,
    KycRefusal,
    KycState,
)
from oms.events.users import TO_WEB_GATEWAYS
from oms.handlers.accounts import RefusedError, find
from oms.state.exchange_state import ExchangeState
from oms.state.kyc import ENDED_STATES, FINAL_STATES, KycRecord
from oms.trading.cancels import continue_cancels
from oms.trading.kill_switch import sessions_of, withdraw_orders

DELIVERIES_AT_ONE_TIME_MAX: Final = 16
REPORTED_STATES: Final = tuple(each for each in KycState if each != KycState.ACCOUNT_CLOSED)


def check_states(state: ExchangeState, command: Command) -> None:
    _, rows = command
    if not 1 <= len(rows) <= ROWS_MAX:
        raise RefusedError(f"one command sets the KYC state of 1 to {ROWS_MAX} accounts")
    for name, kyc_state in rows:
        find("account", name, state.accounts)
        if kyc_state not in tuple(KycState):
            raise RefusedError(f"there is no KYC state {kyc_state}")


def set_kyc_states(state: ExchangeState, command: Command) -> list[Event]:
    """The first commands of an exchange name no operator, and overrule no report."""
    events: list[Event] = []
    for name, kyc_state in command[1]:
        record = state.kyc.of(name).with_state(int(kyc_state), state.last_time_ns)
        if state.operator:
            record = record._replace(decided_ns=state.last_time_ns)
        events += _put(state, name, record)
    return events + continue_cancels(state)


def set_kyc_rules(state: ExchangeState, command: Command) -> list[Event]:
    kyc = state.kyc
    kyc.is_required, kyc.has_provider = map(bool, command[1:])
    return [(int(EventKind.KYC_RULES_SET), "", kyc.is_required, kyc.has_provider)]


def note_personal_data(state: ExchangeState, command: Command) -> list[Event]:
    """An unknown account passes, because personal data outlasts a reset of the exchange."""
    _, name, change = command
    if change not in tuple(DataChange):
        raise RefusedError(f"there is no change {change} of personal data")
    kyc_state = state.kyc.of(name).state
    if change == DataChange.ERASE and name in state.accounts and kyc_state not in ENDED_STATES:
        raise RefusedError(
            f"{name} is {KycState(kyc_state).name}, and its owner must stay known: "
            f"`exchange compliance kyc set {name} account-closed` comes first"
        )
    return []


def submit_new_accounts(state: ExchangeState, names: Iterable[str]) -> list[Event]:
    """Give accounts that have no session yet their first state."""
    first = KycRecord().with_state(int(KycState.SUBMITTED), state.last_time_ns)
    unverified = names if state.kyc.is_required else ()
    return [event for name in unverified for event in _put(state, name, first)]


def report_kyc(state: ExchangeState, command: Command) -> list[Event]:
    _, session, report_id, delivery_id, name, kyc_state, time_ns = command
    if session != TO_WEB_GATEWAYS:
        return []
    answer = int(EventKind.KYC_REPORT_ANSWERED), TO_WEB_GATEWAYS, report_id
    if refusal := _refusal_of(state, ReportKyc(*command)):
        return [(*answer, int(refusal))]
    record = state.kyc.of(name)
    earlier = record.deliveries if record.reported_ns >= min(time_ns, state.last_time_ns) else ()
    record = record.with_state(int(kyc_state), state.last_time_ns)._replace(
        reported_ns=max(time_ns, record.reported_ns),
        deliveries=(*earlier, delivery_id)[-DELIVERIES_AT_ONE_TIME_MAX:],
        received_ns=state.last_time_ns,
    )
    events = _put(state, name, record, delivery_id)
    return [(*answer, 0), *events, *continue_cancels(state)]


def _refusal_of(state: ExchangeState, report: ReportKyc) -> KycRefusal | None:
    if not state.kyc.has_provider:
        return KycRefusal.NO_PROVIDER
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
    if report.kyc_state in FINAL_STATES:  # a result that was dated ahead must not block these
        latest_ns = min(latest_ns, record.received_ns)
    if report.time_ns < latest_ns + is_full or report.time_ns <= record.decided_ns:
        return KycRefusal.OUTDATED
    return KycRefusal.RESERVED if record.state in FINAL_STATES else None


def _put(state: ExchangeState, name: str, record: KycRecord, delivery_id: str = "") -> list[Event]:
    """Store a record, and cancel the open orders if it is stricter. The sessions are told of a
    review as they are of an operator's status REDUCING. `continue_cancels` must follow."""
    before, party = state.kyc.of(name), Party(int(Scope.ACCOUNT), name, "")
    state.kyc.records[name] = record
    sessions = sessions_of(state, party)
    for session in sessions:
        state.note_status(session)
    is_stricter = record.status > before.status
    counts = withdraw_orders(state, sessions, "") if is_stricter else [0] * len(sessions)
    facts = name, record.state, delivery_id, sum(counts)
    events: list[Event] = [(int(EventKind.KYC_STATE_SET), "", *facts)]
    is_review = {before.status, record.status} == {Status.ACTIVE, Status.REDUCING}
    if is_review and state.statuses.in_force(party) == Status.ACTIVE:
        events += (
            (int(EventKind.STATUS_SET), session.name, *party, int(record.status), count)
            for session, count in zip(sessions, counts, strict=True)
        )
    return events
