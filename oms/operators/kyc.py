"""Operator commands for the KYC states of accounts, and the answers to questions about them."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import TYPE_CHECKING, Final

from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    CommandKind,
    FullSetKycStates,
    NotePersonalData,
    SetKycRules,
)
from replicated_exchange.oms.events.kyc import STATE_NAMES, DataChange, KycState
from replicated_exchange.oms.handlers import kyc
from replicated_exchange.oms.handlers.accounts import find
from replicated_exchange.oms.operators.declaration import ByValues, OperatorCommand, Sender
from replicated_exchange.oms.operators.settings import (
    Field,
    Setting,
    higher_is_safer,
    lower_is_safer,
    options_text,
    row_settings,
    settings_of,
    table_text,
)
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.kyc import ENDED_STATES, FINAL_STATES
from replicated_exchange.oms.state.read_steps import Steps, Stepwise, found_in

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

ACCOUNTS_PER_PAGE: Final = 500


def _state_text(kyc_state: int) -> str:
    return STATE_NAMES.get(kyc_state, str(kyc_state))


def _states_text(command: FullSetKycStates) -> str:
    return table_text("kyc set", command.rows, lambda name, to: f"{name} {_state_text(to)}")


def _change_text(command: NotePersonalData) -> str:
    change = command.change
    if change == DataChange.ERASE:
        return f"kyc erase {command.account}"
    return f"kyc store {command.account}{' --replace' if change == DataChange.REPLACE else ''}"


def _is_safer(old: int, new: int) -> bool:
    """The personal data of an ended account can be erased, and a closed one can be paid out. A
    provider can approve an account that leaves a final state."""
    if new == KycState.AML_REVIEW:
        return True
    return old not in FINAL_STATES and new not in (KycState.ACTIVE, *ENDED_STATES)


def _yes_or_no(value: bool) -> str:
    return "yes" if value else "no"


_STATE: Final = Field("KYC state", _is_safer, _state_text)
_RULES: Final = (
    Field("required", higher_is_safer, _yes_or_no),
    Field("provider", lower_is_safer, _yes_or_no),
)


def _states(state: ExchangeState, command: FullSetKycStates) -> Iterator[Setting]:
    def now(name: str) -> list[int]:
        find("account", name, state.accounts)
        return [state.kyc.of(name).state]

    return row_settings(command, "rows", "account", [_STATE], now)


def _rules(state: ExchangeState, command: SetKycRules) -> Iterator[Setting]:
    now = state.kyc.is_required, state.kyc.has_provider
    return settings_of(("is_required", "has_provider"), "KYC", _RULES, now)


def _rules_text(command: SetKycRules) -> str:
    return "apply [kyc]" + options_text(_RULES, (command.is_required, command.has_provider))


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SET_KYC_STATES,
        handler=kyc.set_kyc_states,
        text=_states_text,
        alone=ByValues,
        audience=Audience.STAFF,
        senders=Sender.VERBS | Sender.PAGE | Sender.COMPLIANCE,
        check=kyc.check_states,
        settings=_states,
    ),
    OperatorCommand(
        kind=CommandKind.SET_KYC_RULES,
        handler=kyc.set_kyc_rules,
        text=_rules_text,
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        settings=_rules,
    ),
    OperatorCommand(
        kind=CommandKind.NOTE_PERSONAL_DATA,
        handler=kyc.note_personal_data,
        text=_change_text,
        alone=True,  # an erasure follows the end of the account, which takes two operators
        audience=Audience.STAFF,
    ),
)


def kyc_facts(state: ExchangeState, name: str) -> answers.KycRecord | None:
    """The record of one account with its findings; None for an unknown name."""
    if name not in state.accounts:
        return None
    findings: list[answers.KycFinding] = [
        {
            "state": KycState(each.kyc_state).name,
            "delivery_id": each.delivery_id,
            "result_ns": each.result_ns,
            "received_ns": each.time_ns,
        }
        for each in state.kyc_findings
        if each.account == name
    ]
    return {**_row(state, name, state.kyc_findings.last_by_account()), "findings": findings}


def _row(state: ExchangeState, name: str, last_findings: dict[str, str]) -> answers.KycRow:
    """`last_finding` is None while the nodes keep no findings."""
    record = state.kyc.of(name)
    return {
        "account": name,
        "firm": state.accounts[name].firm,
        "state": KycState(record.state).name,
        "shown_to_member": KycState(record.shown).name,
        "changed_ns": record.changed_ns or None,
        "decided_ns": record.decided_ns or None,
        "reported_ns": record.reported_ns or None,
        "delivery_id": record.deliveries[-1] if record.deliveries else None,
        "last_finding": last_findings.get(name, "") if state.rules.keeps_kyc_findings else None,
    }


@Stepwise
def kyc_page(state: ExchangeState, wanted: str, first: int, place: int = 0) -> Steps[answers.Kyc]:
    """The rules, and a page of the accounts in definition order. `wanted` has the names of their
    states, with blanks between them."""
    states = [each for each in KycState if each.name in wanted.split()]
    if len(states) == len(KycState):
        some = list(islice(state.accounts.values_from(first), ACCOUNTS_PER_PAGE))
        total = len(state.accounts)
        more: answers.Continued = {}
    else:
        found, more = yield from found_in(
            state.accounts, lambda one: state.kyc.of(one[0]).state in states, place
        )
        some, total = found[first : first + ACCOUNTS_PER_PAGE], len(found)
    last = state.kyc_findings.last_by_account()
    return {
        "required": state.kyc.is_required,
        "provider": state.kyc.has_provider,
        "total": total,
        **more,
        "kyc": [_row(state, each.account, last) for each in some],
    }
