"""Finds the lost kill switches, halts, blocks on payouts, revocations and KYC states.

A restriction that was in force at the end of the lost history is set again. One that was lifted
again is not, but the orders that it has canceled must stay canceled.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from enum import Enum, auto
from typing import Final, NamedTuple

from replicated_exchange.exchange.lost_events.decisions import Decision, carried_out, record_of
from replicated_exchange.exchange.lost_events.items import Found, IsLost, Item, Subject, is_of_home
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.commands import (
    BlockPayouts,
    Command,
    CommandKind,
    ResumeTrading,
    RevokeUser,
    RevokeUserKey,
    SetKycStates,
    SetStatus,
    SetStatusAsFirm,
    SetTradingState,
)
from replicated_exchange.oms.events import (
    EmergencyClosed,
    EventKind,
    ExchangeRestored,
    PayoutsBlocked,
    StatusSet,
    TradingAction,
    TradingState,
)
from replicated_exchange.oms.events.kyc import NO_ACCOUNT, KycFindingReported, KycState, KycStateSet
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.operators.lost_cancels import LostCancel
from replicated_exchange.oms.operators.lost_payments import Standing
from replicated_exchange.oms.operators.table import command_text
from replicated_exchange.oms.state.kyc import FINAL_STATES
from replicated_exchange.oms.state.signups import BLOCK_NOTE

_HALTS: Final = TradingState.HALTED, TradingState.EMERGENCY_CLOSED


class _Control(Enum):
    STATUS = auto()
    STATUS_BY_FIRM = auto()
    """The exchange and a firm each have their own status of a party."""
    TRADING_STATE = auto()
    PAYOUTS = auto()
    USER = auto()
    KEY = auto()
    KYC_STATE = auto()


class _Target(NamedTuple):
    """The thing that a command decides about. A later decision about it replaces an earlier one."""

    control: _Control
    name: Party | str


_WHOLE_MARKET: Final = _Target(_Control.TRADING_STATE, "")
_OF_EACH_PARTITION: Final = _Control.STATUS, _Control.STATUS_BY_FIRM, _Control.TRADING_STATE
"""A further partition gets the other controls from home again, so only home repeats those."""


class _Meaning(NamedTuple):
    target: _Target
    subject: Subject | None
    """None if the command lifts a restriction."""


def _meaning_of(command: Command) -> _Meaning | None:
    """Return None for a command that neither sets nor lifts a restriction."""
    subject: Subject | None
    match record := record_of(command):
        case SetStatus():
            target = _Target(_Control.STATUS, party_in(record))
            subject = Subject.STOP if record.status != Status.ACTIVE else None
        case SetStatusAsFirm():
            target = _Target(_Control.STATUS_BY_FIRM, party_in(record))
            subject = Subject.STOP if record.status != Status.ACTIVE else None
        case SetTradingState():
            target = _Target(_Control.TRADING_STATE, record.symbol)
            subject = Subject.STOP if record.trading_state in _HALTS else None
        case ResumeTrading():
            target = _Target(_Control.TRADING_STATE, record.symbol)
            subject = None
        case BlockPayouts():
            target = _Target(_Control.PAYOUTS, record.account)
            subject = Subject.STOP if record.is_blocked else None
        case RevokeUser():
            target = _Target(_Control.USER, record.name)
            subject = Subject.REVOCATION
        case RevokeUserKey():
            target = _Target(_Control.KEY, record.key_id)
            subject = Subject.REVOCATION
        case SetKycStates(rows=[(account, kyc_state)]):
            target = _Target(_Control.KYC_STATE, account)
            subject = Subject.KYC if kyc_state in FINAL_STATES else None
        case _:
            return None
    return _Meaning(target, subject)


def party_in(record: SetStatus | SetStatusAsFirm | StatusSet) -> Party:
    return Party(record.scope, record.name, record.symbol)


def party_of(command: Command) -> Party | None:
    """The party whose status the command sets; None for all other commands."""
    record = record_of(command)
    return party_in(record) if isinstance(record, SetStatus | SetStatusAsFirm) else None


def concerns_the_market(command: Command) -> bool:
    """Whether it halts, opens, resumes or closes all instruments."""
    meaning = _meaning_of(command)
    return meaning is not None and meaning.target == _WHOLE_MARKET


def market_decisions(events: Iterable[Found]) -> Iterator[int]:
    """The times at which such commands have taken effect."""
    decisions = carried_out(events, is_lost=lambda _: True)
    return (found.time_ns for found, command in decisions if concerns_the_market(command))


# --- restrictions that were in force at the end ---------------------------------------------------


def restrictions_in(
    events: Sequence[Found], commands: Iterable[Decision], is_lost: IsLost
) -> list[Item]:
    """The restrictions that were in force at the end. A later decision about the same thing in the
    present history stands, whether it repeats the restriction or ends it."""
    lost_events = [found for found in events if is_lost(found.event_seq)]
    decisions = [*commands, *_implied_decisions(events, is_lost)]
    decisions += _statuses_without_command(lost_events, decisions)
    decisions.sort(key=lambda decision: decision.found.event_seq)

    items: dict[_Target, Item] = {}
    for found, command in decisions:
        if (meaning := _meaning_of(command)) is None:
            continue
        target, subject = meaning
        if not is_of_home(found.event_seq) and target.control not in _OF_EACH_PARTITION:
            continue
        covered = _covered_by(target, items)
        if not is_lost(found.event_seq):
            for each in covered:
                items[each] = items[each].with_standing(Standing.DONE)
            continue
        # A halt of the whole market leaves those of single instruments in force.
        if target != _WHOLE_MARKET or subject is None:
            for each in covered:
                del items[each]
        if subject is not None:
            items[target] = Item.of(found, subject, command_text(command), command=command)
    return list(items.values())


def _covered_by(target: _Target, listed: dict[_Target, Item]) -> list[_Target]:
    """Those of the listed targets that a decision about `target` also decides about."""
    if target == _WHOLE_MARKET:
        return [each for each in listed if each.control == _Control.TRADING_STATE]
    return [target] if target in listed else []


def _implied_decisions(events: Iterable[Found], is_lost: IsLost) -> Iterator[Decision]:
    """The decisions that only their effect shows, each with the command that would repeat it."""
    for found in events:
        command: wire.Record
        match event := decode(found.event):
            case KycStateSet() if _sets_or_ends_a_finding(event):
                command = _kyc_command(event)
            case KycFindingReported() if event.state_before == NO_ACCOUNT:
                # The finding takes effect when its account is added, so no KycStateSet follows yet.
                command = _kyc_command(event)
            case PayoutsBlocked() if event.note == BLOCK_NOTE:  # by a sign-up
                command = BlockPayouts(
                    CommandKind.BLOCK_PAYOUTS, event.account, event.is_blocked, event.note
                )
            case TradingAction(trading_state=TradingState.TRADING):
                # A further partition also resumes because home does, without a command of its own.
                if is_of_home(found.event_seq) or not is_lost(found.event_seq):
                    continue
                command = ResumeTrading(CommandKind.RESUME_TRADING, event.symbol, reason="")
            case _:
                continue
        yield Decision(found, wire.trimmed(command))


def _sets_or_ends_a_finding(event: KycStateSet) -> bool:
    """Neither a routine result of the KYC provider nor the first state of an account ends one."""
    if event.kyc_state in FINAL_STATES:
        return True
    is_from_provider = bool(event.delivery_id)
    return not is_from_provider and event.kyc_state != KycState.SUBMITTED


def _kyc_command(event: KycStateSet | KycFindingReported) -> SetKycStates:
    return SetKycStates(CommandKind.SET_KYC_STATES, rows=((event.account, event.kyc_state),))


def _statuses_without_command(
    lost_events: Iterable[Found], decisions: Iterable[Decision]
) -> list[Decision]:
    """The statuses that the breach of a limit or another partition has set."""
    commanded = {(found.time_ns, party_of(command)) for found, command in decisions}
    others: list[Decision] = []
    for found in lost_events:
        if found.event[0] != EventKind.STATUS_SET:
            continue
        event = wire.read(StatusSet, found.event)
        party = party_in(event)
        is_of_corporate_action = party.scope == Scope.EVERYBODY and party.symbol != ""
        if is_of_corporate_action or (found.time_ns, party) in commanded:
            continue
        command: wire.Record
        if event.by_firm:
            command = SetStatusAsFirm(CommandKind.SET_STATUS_AS_FIRM, *party, event.status)
        else:
            command = SetStatus(CommandKind.SET_STATUS, *party, event.status)
        others.append(Decision(found, wire.trimmed(command)))
    return others


# --- the cancels of restrictions that were lifted again -------------------------------------------


def cancels_in(
    events: Iterable[Found], restrictions: Iterable[Item], is_lost: IsLost
) -> Iterator[Item]:
    """The last lost halt of each party that was lifted again, and the emergency closes that none of
    the `restrictions` repeats. Their cancels were final."""
    closed_again = set(_symbols_closed_by(restrictions))
    halts_in_force: dict[Party, Found] = {}
    lifted: dict[Party, Found] = {}
    last_kept_orders: dict[int, int] = {}  # by the event of each restore in the present history
    for found in events:
        is_event_lost = is_lost(found.event_seq)
        match event := decode(found.event):
            case ExchangeRestored() if not is_event_lost:
                last_kept_orders[found.event_seq] = event.last_order_id
            case EmergencyClosed() if is_event_lost and event.symbol not in closed_again:
                lifted[Party(int(Scope.EVERYBODY), "", event.symbol)] = found
            case StatusSet(status=Status.HALTED):
                if is_event_lost:
                    halts_in_force[party_in(event)] = found
            case StatusSet():
                if halt := halts_in_force.pop(party_in(event), None):
                    lifted[party_in(event)] = halt

    for party, found in lifted.items():
        # Only the orders that the next restore has brought back are canceled. Newer ones stay.
        later = (order for restore, order in last_kept_orders.items() if restore > found.event_seq)
        cancel = LostCancel(found.event_seq, *party, through=next(later, 0))
        is_close = found.event[0] == EventKind.EMERGENCY_CLOSED
        cause = "an emergency close" if is_close else "a halt that was lifted again"
        yield Item.of(found, Subject.STOP, f"{cancel.describe()}, by {cause}", cancel=cancel)


def _symbols_closed_by(restrictions: Iterable[Item]) -> Iterator[str]:
    """The symbols ("": all) of the emergency closes that the confirmation will repeat."""
    for item in restrictions:
        match record_of(item.command):
            case SetTradingState(symbol=symbol, trading_state=TradingState.EMERGENCY_CLOSED):
                # A further partition cannot rely on the close of all: home may have lifted it.
                if item.is_open and (symbol or is_of_home(item.event_seq)):
                    yield symbol
