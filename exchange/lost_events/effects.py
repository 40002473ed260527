"""Lists the lost events that have had an effect outside the exchange, and how each is repeated. See
"What was undone" in docs/reference/recovery.md.

The numbers of events rise with time over all histories of an exchange (cluster/gaps.py). So the
events of several lost histories and of the present one can be read as one sequence.

This file selects the events, finds the lost accounts, and joins the list. The other rows come from
payments.py, corporate_actions.py, restrictions.py and logins.py. None of them does I/O.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from replicated_exchange.exchange.lost_events.booking_reasons import TREATMENTS, Treatment
from replicated_exchange.exchange.lost_events.corporate_actions import actions_in
from replicated_exchange.exchange.lost_events.decisions import (
    Decision,
    carried_out,
    left_out_in,
    record_of,
    unless_left_out,
)
from replicated_exchange.exchange.lost_events.items import Found, IsLost, Item, Subject, is_of_home
from replicated_exchange.exchange.lost_events.logins import grants_in
from replicated_exchange.exchange.lost_events.payments import payments_in
from replicated_exchange.exchange.lost_events.restrictions import cancels_in, restrictions_in
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.paper_notes import note_and_mark
from replicated_exchange.oms.commands import BlockPayouts, CommandKind, FullAddReferenceData
from replicated_exchange.oms.events import (
    AccountBooked,
    AccountsDefined,
    BookingReason,
    Event,
    EventKind,
    StatusSet,
)
from replicated_exchange.oms.events.users import UsersReported
from replicated_exchange.oms.handlers.signup import CUSTOMER_NAME
from replicated_exchange.oms.operators.accounts import type_text
from replicated_exchange.oms.state.paper_accounts import CLOSING_NOTE, RESET_NOTE
from replicated_exchange.oms.state.signups import BLOCK_NOTE
from replicated_exchange.oms.trading.competition import START_NOTE

KINDS: Final = frozenset(
    int(kind)
    for kind in (
        EventKind.EXCHANGE_RESTORED,
        # accounts, payments and fills at other venues
        EventKind.ACCOUNTS_DEFINED,
        EventKind.ACCOUNT_BOOKED,
        EventKind.CORPORATE_ACTION_APPLIED,
        EventKind.DIVIDEND_CORRECTED,
        EventKind.RIGHTS_EXERCISED,
        EventKind.ORDER_ROUTED,
        EventKind.ORDER_EXECUTED_AWAY,
        EventKind.EXECUTION_BUSTED,
        # the commands of operators, and their outcomes
        EventKind.OPERATOR_ACTED,
        EventKind.COMMAND_REFUSED,
        EventKind.CHANGE_PROPOSED,
        EventKind.CHANGE_ENDED,
        EventKind.TASK_PROGRESSED,
        # restrictions
        EventKind.STATUS_SET,
        EventKind.TRADING_ACTION,
        EventKind.EMERGENCY_CLOSED,
        EventKind.PAYOUTS_BLOCKED,
        EventKind.KYC_STATE_SET,
        EventKind.KYC_FINDING_REPORTED,
    )
)
"""The events that are read from the present history."""
IN_COPIES: Final = KINDS | {int(EventKind.USERS_REPORTED)}
"""The events that are read from the copies of a lost history. The nodes send an operator no reports
of users, because those have hashes."""
_ABANDONED: Final = (
    "an earlier history went on after it, as after a rehearsal: leave it out, and repeat it by "
    "hand only if it was real"
)


def matters(event: Event) -> bool:
    """Whether the list needs this event of IN_COPIES. Readers drop the others at once, so that they
    need not keep the booking of a dividend for each holder."""
    match event[0]:
        case EventKind.USERS_REPORTED:
            # A change reports one user. More are the answer to a query.
            return len(wire.read(UsersReported, event).users) == 1
        case EventKind.STATUS_SET:
            # Each affected session gets a copy of the event.
            return not wire.read(StatusSet, event).owner
        case EventKind.ACCOUNT_BOOKED:
            return _is_payment(wire.read(AccountBooked, event))
    return True


def _is_payment(booked: AccountBooked) -> bool:
    if booked.reason == BookingReason.OPENING_CASH:
        return True
    # No bank takes part when a competition starts, or when a paper account is reset or closed.
    note, _ = note_and_mark(booked.note)
    is_play_money = booked.note.startswith(START_NOTE) or note in (RESET_NOTE, CLOSING_NOTE)
    return TREATMENTS[booked.reason] is Treatment.REPEATED and not is_play_money


def items_in(
    events: Sequence[Found], is_lost: IsLost, abandoned: Container[int] = ()
) -> list[Item]:
    """The list for the events of one partition, which ascend. Those of the present history show
    what operators have decided since. The `abandoned` ones are listed, but decide nothing."""
    real_events = [found for found in events if found.event_seq not in abandoned]
    abandoned_events = [found for found in events if found.event_seq in abandoned]
    items = _items_of(real_events, is_lost)
    for item in _items_of(abandoned_events, is_lost):
        # If a rehearsal has booked a real payment again, the item has the event of the real one.
        if item.event_seq in abandoned:
            items.append(item.with_standing(_ABANDONED))
    left_out = left_out_in(real_events, is_lost)
    items = [unless_left_out(item, left_out) for item in items]
    subjects = list(Subject)
    return sorted(items, key=lambda item: (subjects.index(item.subject), item.event_seq))


def _items_of(events: Sequence[Found], is_lost: IsLost) -> list[Item]:
    decisions = carried_out(events, is_lost)
    payments = payments_in(events, is_lost)
    restrictions = restrictions_in(events, decisions, is_lost)
    items = [
        *_accounts_in(events, is_lost),
        *payments,
        *actions_in(events, is_lost),
        *restrictions,
        *cancels_in(events, restrictions, is_lost),
        *grants_in(decisions, is_lost),
    ]
    # No bank has paid the opening cash of a sign-up or a team, and their owners start again. So
    # only another payment makes such an account necessary.
    unneeded = _of_signups_and_teams(events, decisions) - _with_other_payments(payments)
    return [item for item in items if _opened_by(item) not in unneeded]


# --- accounts -------------------------------------------------------------------------------------


class _Definition(NamedTuple):
    """A row of AccountsDefined."""

    account: str
    firm: str
    account_type: int
    max_order_quantity: int
    max_order_value: int


def opened_account(found: Found) -> str:
    """The account whose first booking this is, or "". Further partitions get theirs from home."""
    if found.event[0] != EventKind.ACCOUNT_BOOKED or not is_of_home(found.event_seq):
        return ""
    booked = wire.read(AccountBooked, found.event)
    return booked.account if booked.reason == BookingReason.OPENING_CASH else ""


def _accounts_in(events: Iterable[Found], is_lost: IsLost) -> Iterator[Item]:
    """The lost accounts with their last terms. Each has the event of its first deposit, so both are
    left out together."""
    definitions: dict[str, _Definition] = {}
    defined_ns: dict[str, int] = {}
    openings: dict[str, list[Found]] = {}
    for found in events:
        if not is_lost(found.event_seq):
            continue
        if found.event[0] == EventKind.ACCOUNTS_DEFINED:
            for row in wire.read(AccountsDefined, found.event).accounts:
                definition = _Definition(*row)
                definitions[definition.account] = definition
                defined_ns[definition.account] = found.time_ns
            continue
        # A change also defines an account, and the start of the ledger also books opening cash.
        # Only a new account has both events in one log entry.
        account = opened_account(found)
        if defined_ns.get(account) == found.time_ns:
            openings.setdefault(account, []).append(found)
    for account, opened in openings.items():
        item = _account_item(opened[0], definitions[account])
        yield item._replace(last_booked_seq=opened[-1].event_seq)


def _account_item(found: Found, definition: _Definition) -> Item:
    account, firm, account_type, max_order_quantity, max_order_value = definition
    command = FullAddReferenceData(
        CommandKind.ADD_REFERENCE_DATA,
        instruments=(),
        accounts=((account, firm, max_order_quantity, max_order_value),),
        sessions=(),
        funds=((account, account_type, 0),),  # its opening cash is repeated as a payment
    )
    text = f"accounts add {account} --firm {firm} --type {type_text(account_type)}"
    return Item.of(found, Subject.ACCOUNT, text, command=wire.trimmed(command))


def _of_signups_and_teams(events: Iterable[Found], decisions: Iterable[Decision]) -> set[str]:
    """The accounts that a sign-up or a competition has opened."""
    commands = {(found.time_ns, command[0]) for found, command in decisions}
    accounts: set[str] = set()
    for found in events:
        account = opened_account(found)
        # An operator may have chosen a name that looks like that of a sign-up.
        if not account or (found.time_ns, CommandKind.ADD_REFERENCE_DATA) in commands:
            continue
        is_team = (found.time_ns, CommandKind.ADD_TEAMS) in commands
        if is_team or CUSTOMER_NAME.fullmatch(account):
            accounts.add(account)
    return accounts


def _with_other_payments(items: Iterable[Item]) -> set[str]:
    """The accounts that a payment other than a first deposit involves."""
    accounts: set[str] = set()
    for item in items:
        if item.payment and not item.payment.is_first_deposit:
            accounts |= {item.payment.account, item.payment.target}
    return accounts


def _opened_by(item: Item) -> str:
    """The account to whose opening the item belongs, or ""."""
    if item.payment and item.payment.is_first_deposit:
        return item.payment.account
    command = record_of(item.command)
    if isinstance(command, BlockPayouts) and command.note == BLOCK_NOTE:  # by a sign-up
        return command.account
    return item.new_account
