"""Finds the events that have had an effect outside the exchange, and how each is repeated. Pure.

The numbers of events rise with time over all histories of an exchange (cluster/gaps.py). So the
events of several lost histories and of the present one can be read as one sequence.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from enum import StrEnum
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.accounts.paper_notes import note_and_mark
from replicated_exchange.oms.commands import Command, CommandKind, as_tuples
from replicated_exchange.oms.events import (
    AccountBooked,
    BookingReason,
    ChangeEnding,
    Event,
    EventKind,
    OrderExecutedAway,
    TradingState,
)
from replicated_exchange.oms.events.kyc import NO_ACCOUNT, KycState
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.events.tasks import TaskStage
from replicated_exchange.oms.handlers.bookings import transfer_note
from replicated_exchange.oms.handlers.signup import CUSTOMER_NAME
from replicated_exchange.oms.operators.accounts import type_text
from replicated_exchange.oms.operators.lost_cancels import LostCancel
from replicated_exchange.oms.operators.lost_payments import (
    FIRST_DEPOSIT,
    REASONS,
    LostPayment,
    Standing,
    origin_in,
    transfer_in,
)
from replicated_exchange.oms.operators.table import command_text
from replicated_exchange.oms.price import format_exactly
from replicated_exchange.oms.state.kyc import FINAL_STATES
from replicated_exchange.oms.state.paper_accounts import CLOSING_NOTE, RESET_NOTE
from replicated_exchange.oms.state.signups import BLOCK_NOTE
from replicated_exchange.oms.state.users import User
from replicated_exchange.oms.trading.competition import START_NOTE
from replicated_exchange.oms.trading.payments import reference_in

KINDS: Final = frozenset(
    int(EventKind[name])
    for name in """
        ACCOUNT_BOOKED CORPORATE_ACTION_APPLIED EXCHANGE_RESTORED
        ORDER_ROUTED ORDER_EXECUTED_AWAY EXECUTION_BUSTED
        OPERATOR_ACTED COMMAND_REFUSED CHANGE_PROPOSED CHANGE_ENDED TASK_PROGRESSED
        TRADING_ACTION KYC_STATE_SET KYC_FINDING_REPORTED
        ACCOUNTS_DEFINED PAYOUTS_BLOCKED STATUS_SET EMERGENCY_CLOSED
    """.split()  # noqa: SIM905
)
IN_COPIES: Final = KINDS | {int(EventKind.USERS_REPORTED)}
"""The nodes send an operator no reports of users, because those have hashes."""
_HALTS: Final = TradingState.HALTED, TradingState.EMERGENCY_CLOSED
STATUS_COMMANDS: Final = CommandKind.SET_STATUS, CommandKind.SET_STATUS_AS_FIRM
_MARKET: Final = "market"
_ABANDONED: Final = (
    "an earlier history went on after it, as after a rehearsal: leave it out, and repeat it by "
    "hand only if it was real"
)
_IS_EQUAL: Final = (
    "is equal, and is taken for its repetition: if it is another payment, book this one by hand"
)
_NO_SECRET: Final = "the user has lost this access: give the command again"
_GRANTS: Final = frozenset(
    {
        CommandKind.ADD_USER,
        CommandKind.ADD_USER_KEY,
        CommandKind.SET_PASSWORD,
        CommandKind.LINK_USER,
        CommandKind.RESET_FACTOR,
        CommandKind.SET_USER_ROLE,
    }
)


class Subject(StrEnum):
    """In the order of the list."""

    ACCOUNT = "account"
    PAYMENT = "payment"
    FILL = "fill at a venue"
    STOP = "kill switch or halt"
    REVOCATION = "revocation"
    KYC = "KYC"
    ACCESS = "login or key"


class Found(NamedTuple):
    """An event of KINDS. It is not certain if no copy shows that a majority had stored it."""

    event_seq: int
    time_ns: int
    event: Event
    is_certain: bool = True


class Item(NamedTuple):
    """Something that was undone. Its `payment`, its `cancel` or its `command` repeats it."""

    event_seq: int
    time_ns: int
    subject: Subject
    text: str
    is_certain: bool
    payment: LostPayment | None = None
    command: Command = ()
    standing: str = Standing.OPEN
    cancel: LostCancel | None = None
    grant: Command = ()
    """The record of the command that has issued a login or key."""

    @property
    def lacks_access(self) -> bool:
        return self.standing == _NO_SECRET

    @property
    def new_account(self) -> str:
        return str(self.command[2][0][0]) if self.subject == Subject.ACCOUNT else ""

    @property
    def is_open(self) -> bool:
        return self.standing == Standing.OPEN

    @property
    def has_obstacle(self) -> bool:
        return self.standing not in tuple(Standing)

    @property
    def is_unbooked(self) -> bool:
        """Whether it is a payment that an obstacle keeps out of the balances."""
        is_missing = self.has_obstacle and not self.standing.endswith(_IS_EQUAL)
        return is_missing and self.subject == Subject.PAYMENT


def matters(event: Event) -> bool:
    """For an event of IN_COPIES. Nobody must keep the booking of a dividend for each holder."""
    if event[0] == EventKind.USERS_REPORTED:
        return len(event[4]) == 1  # more are the answer to a query
    if event[0] != EventKind.ACCOUNT_BOOKED:
        return event[0] != EventKind.STATUS_SET or not event[1]
    booked = AccountBooked(*event)
    if booked.reason == BookingReason.OPENING_CASH:
        return True
    note, _ = note_and_mark(booked.note)
    is_play = booked.note.startswith(START_NOTE) or note in (RESET_NOTE, CLOSING_NOTE)
    return booked.reason in REASONS and not is_play


def items_in(
    events: Sequence[Found], is_lost: Callable[[int], object], abandoned: Container[int] = ()
) -> list[Item]:
    """The list for the events of one partition, which ascend. Those of the present history show
    what operators have decided since. The `abandoned` ones are listed, but decide nothing."""
    items = _items_of([each for each in events if each.event_seq not in abandoned], is_lost)
    others = _items_of([each for each in events if each.event_seq in abandoned], is_lost)
    items += (each._replace(standing=_ABANDONED) for each in others if each.event_seq in abandoned)
    return sorted(items, key=lambda each: ([*Subject].index(each.subject), each.event_seq))


def _items_of(events: Sequence[Found], is_lost: Callable[[int], object]) -> list[Item]:
    payments = _Payments(is_lost)
    for each in events:
        payments.take(each)
    commands = [*_carried_out(events, is_lost)]
    controls = [*_controls(events, commands, is_lost)]
    items = [
        *_accounts(events, is_lost),
        *payments.items.values(),
        *controls,
        *_cancels(events, controls, is_lost),
        *_grants(commands, is_lost),
    ]
    unneeded = _given_away(events, commands) - {
        name
        for each in items
        if each.payment and not each.payment.is_first_deposit
        for name in (each.payment.account, each.payment.target)
    }
    return [each for each in items if _opened_by(each) not in unneeded]


def with_repetitions(items: Iterable[Item], present: Iterable[Found]) -> Iterator[Item]:
    """Hold back each open payment that an operator may have repeated in the present history. One
    booking there stands for at most one lost payment."""
    items, payments = list(items), _Payments(lambda _: True)
    for each in present:
        if each.event[0] != EventKind.ACCOUNT_BOOKED or not origin_in(each.event[-1]):
            payments.take(each)
    references = {each.payment.reference for each in items if each.payment} - {""}
    new: dict[Any, list[LostPayment]] = {}
    with_first = {
        one.payment.account for one in items if one.payment and one.payment.is_first_deposit
    }
    opened: dict[str, LostPayment] = {}
    for payment in (each.payment for each in payments.items.values()):
        if payment and payment.is_first_deposit and payment.account in with_first:
            opened[payment.account] = payment
        elif payment and not (payment.is_fill or payment.reverses):
            new.setdefault(payment.movement, []).append(payment)
    for item in items:
        lost, standing = item.payment, item.standing
        if lost and standing not in (Standing.DONE, Standing.LEFT_OUT):
            equal = new.get(lost.movement, [])
            possible = (
                each
                for each in equal
                if not each.reference or not (lost.reference or each.reference in references)
            )
            if lost.is_first_deposit and (again := opened.get(lost.account)):
                standing = Standing.DONE if again.amount == lost.amount else _other_cash(again)
            elif lost.reference and any(each.reference == lost.reference for each in equal):
                standing = Standing.DONE
            elif standing == Standing.OPEN and (same := next(possible, None)):
                equal.remove(same)
                standing = f"booking {same.number} {_IS_EQUAL}"
        yield item._replace(standing=standing)


def _other_cash(again: LostPayment) -> str:
    return (
        f"{again.account} was added again with {format_exactly(again.amount)}: leave this event "
        "out, and book by hand what its cash then lacks"
    )


class _Payments:
    """Collects payments and fills, each once, by the event of its first booking."""

    def __init__(self, is_lost: Callable[[int], object]) -> None:
        self._is_lost = is_lost
        self.items: dict[int, Item] = {}
        self._history = 0
        self._first_numbers: dict[int, int] = {}
        """For each booking that repeats another one."""
        self._named: dict[Any, tuple[int, int]] = {}
        """The history and the number of each payment with a reference, and of each reversal."""
        self._transfers: dict[str, tuple[str, str]] = {}
        """The reference and the note of each command, by the note of its booking."""
        self._first_deposits: dict[str, int] = {}
        """The event of the latest one, by account."""
        self._children: set[int] = set()
        self._converted: set[str] = set()
        self._previous: AccountBooked | None = None

    def take(self, found: Found) -> None:
        event, is_lost = decode(found.event), self._is_lost(found.event_seq)
        match event.kind:
            case EventKind.EXCHANGE_RESTORED:
                self._history = found.event_seq
                self._children.clear()
                self._converted.clear()
            case EventKind.CORPORATE_ACTION_APPLIED if event.action != ActionKind.DIVIDEND:
                self._converted.add(event.symbol)
                if not is_lost:
                    self.items = {n: self._unless_converted(one) for n, one in self.items.items()}
            case EventKind.OPERATOR_ACTED if event.command[0] == CommandKind.TRANSFER_ASSETS:
                note, reference = event.command[6], reference_in(event.command)
                words = transfer_note(f"to {event.command[2]}", reference, note)
                self._transfers[words] = reference, note
            case EventKind.ORDER_ROUTED if is_lost:
                self._children.add(event.child_id)
            case EventKind.ORDER_EXECUTED_AWAY if is_lost:
                self._take_fill(found, event)
            case EventKind.EXECUTION_BUSTED if is_lost and event.venue:
                if self.items.pop(event.execution_seq, None) is None:
                    text = f"bust of the fill of event {event.execution_seq} at {event.venue}"
                    remedy = "repeat it with `exchange market routes bust` or `correct`"
                    self.items[found.event_seq] = _item(found, Subject.FILL, text, standing=remedy)
            case EventKind.ACCOUNT_BOOKED if is_lost:
                if not self._is_second_half(event):
                    self._take_booking(found, event)
                self._previous = event

    def _is_second_half(self, booked: AccountBooked) -> bool:
        if booked.reason == BookingReason.TRANSFER:
            return booked.reference < booked.number
        first = self._previous
        return (
            first is not None
            and booked.reason == first.reason == BookingReason.REVERSAL
            and booked.account != first.account
            and (booked.number, booked.reference) == (first.number + 1, first.reference + 1)
            and (booked.amount, booked.quantity) == (-first.amount, -first.quantity)
        )

    def _take_booking(self, found: Found, booked: AccountBooked) -> None:
        note, event_seq, number = origin_in(booked.note) or (booked.note, found[0], booked.number)
        moved = booked.amount, booked.symbol, booked.quantity, booked.cost
        lost = LostPayment(event_seq, number, booked.reason, booked.account, *moved)
        if booked.reason == BookingReason.OPENING_CASH or note == FIRST_DEPOSIT != booked.note:
            if not booked.amount or event_seq > SHARD_NUMBERS:
                return
            reason = BookingReason.DEPOSIT if booked.amount > 0 else BookingReason.WITHDRAWAL
            lost = lost._replace(reason=int(reason), note=FIRST_DEPOSIT)
        elif booked.reason == BookingReason.REVERSAL:
            reverses = self._first_numbers.get(booked.reference, booked.reference)
            lost = lost._replace(reverses=reverses)
        elif booked.reason == BookingReason.TRANSFER:
            target, reference, own = transfer_in(note)
            reference, own = self._transfers.get(note, (reference, own))  # either may have a colon
            lost = lost._replace(target=target, reference=reference, note=own)
        elif booked.reason == BookingReason.CORRECTION:
            lost = lost._replace(note=note)
        else:
            lost = lost._replace(reference=note)
        history = self._history
        if name := lost.reference or lost.reverses or FIRST_DEPOSIT * lost.is_first_deposit:
            history, number = self._named.setdefault((name, lost.movement), (history, number))
        is_new = history == self._history
        self._first_numbers[booked.number] = lost.number if is_new else number
        if is_new and self._is_lost(event_seq):
            self._add(found, lost)
            if lost.is_first_deposit:
                earlier = self._first_deposits.get(lost.account, event_seq)
                self._first_deposits[lost.account] = event_seq
                if earlier != event_seq:
                    self.items[earlier] = self.items[earlier]._replace(standing=_other_cash(lost))

    def _take_fill(self, found: Found, fill: OrderExecutedAway) -> None:
        shares = fill.last_qty if fill.side == BUY else -fill.last_qty
        moved = -shares * fill.last_price - fill.fee, fill.symbol, shares
        note = f"fill of child order {fill.child_id} at {fill.venue}"
        reason = int(BookingReason.CORRECTION)
        lost = LostPayment(found.event_seq, 0, reason, fill.account, *moved, note=note)
        asked = (
            "the router asks the venue about a child order that the exchange still has: check it "
            "with `exchange market routes fills`"
        )
        self._add(found, lost, Standing.OPEN if fill.child_id in self._children else asked)

    def _add(self, found: Found, lost: LostPayment, standing: str = Standing.OPEN) -> None:
        subject = Subject.FILL if lost.is_fill else Subject.PAYMENT
        first = found._replace(event_seq=lost.event_seq)
        item = _item(first, subject, lost.describe(), payment=lost, standing=standing)
        self.items.setdefault(lost.event_seq, self._unless_converted(item))

    def _unless_converted(self, item: Item) -> Item:
        if item.payment is None or (symbol := item.payment.symbol) not in self._converted:
            return item
        problem = f"{symbol} has had a corporate action: book the shares by hand, as they are now"
        return item._replace(standing=problem)


def _item(found: Found, subject: Subject, text: str, **more: Any) -> Item:
    return Item(found.event_seq, found.time_ns, subject, text, found.is_certain, **more)


# --- accounts and users ---------------------------------------------------------------------------


def opened_account(found: Found) -> str:
    """The account whose first booking this is, or "". Further partitions get theirs from home."""
    if found.event[0] != EventKind.ACCOUNT_BOOKED or found.event_seq > SHARD_NUMBERS:
        return ""
    booked = AccountBooked(*found.event)
    return booked.account if booked.reason == BookingReason.OPENING_CASH else ""


def _accounts(events: Iterable[Found], is_lost: Callable[[int], object]) -> Iterator[Item]:
    """The lost accounts with their last terms, and without cash. Each has the event of its first
    deposit, so both are left out together."""
    terms: dict[str, tuple[int, Sequence[Any]]] = {}
    opened: dict[str, Found] = {}
    for found in (each for each in events if is_lost(each.event_seq)):
        if found.event[0] == EventKind.ACCOUNTS_DEFINED:
            terms |= {row[0]: (found.time_ns, row) for row in found.event[2]}
        elif (name := opened_account(found)) in terms and terms[name][0] == found.time_ns:
            opened.setdefault(name, found)
    for name, found in opened.items():
        _, firm, kind, *limits = terms[name][1]
        tables = (), ((name, firm, *limits),), (), ((name, kind, 0),)
        text = f"accounts add {name} --firm {firm} --type {type_text(kind)}"
        command = int(CommandKind.ADD_REFERENCE_DATA), *tables
        yield _item(found, Subject.ACCOUNT, text, command=command)


def _given_away(events: Iterable[Found], commands: Iterable[tuple[Found, Command]]) -> set[str]:
    """The accounts of sign-ups and teams. No bank has paid their first cash, and their owners start
    again, so only another payment makes them necessary."""
    given = {(found.time_ns, *command[:1]) for found, command in commands}
    return {
        name
        for found in events
        if (name := opened_account(found))
        and (found.time_ns, CommandKind.ADD_REFERENCE_DATA) not in given
        and (CUSTOMER_NAME.fullmatch(name) or (found.time_ns, CommandKind.ADD_TEAMS) in given)
    }


def _opened_by(item: Item) -> str:
    """The account to whose opening the item belongs, or ""."""
    if item.payment and item.payment.is_first_deposit:
        return item.payment.account
    is_block = item.command[:1] == (CommandKind.BLOCK_PAYOUTS,) and item.command[3] == BLOCK_NOTE
    return str(item.command[1]) if is_block else item.new_account


def _grants(
    commands: Iterable[tuple[Found, Command]], is_lost: Callable[[int], object]
) -> Iterable[Item]:
    """The lost users, keys and passwords. The records of their commands have no secrets."""
    items: dict[Command, Item] = {}
    for found, command in (each for each in commands if each[1]):
        kind, is_undone = command[0], is_lost(found.event_seq)
        if kind == CommandKind.REVOKE_USER and is_undone:
            for each in _GRANTS:
                items.pop((each, command[1]), None)
        elif kind in _GRANTS and is_undone:
            item = _item(found, Subject.ACCESS, command_text(command), grant=command)
            items[command[:2]] = item._replace(standing=_NO_SECRET)
        elif kind in _GRANTS:
            for each in _GRANTS if kind == CommandKind.ADD_USER else [kind]:
                if (key := (each, command[1])) in items:
                    items[key] = items[key]._replace(standing=Standing.DONE)
    return items.values()


def reported_users(events: Iterable[Found]) -> Iterator[tuple[Found, User]]:
    """The state of a user after each of its changes."""
    reports = (each for each in events if each.event[0] == EventKind.USERS_REPORTED)
    return ((each, User(*each.event[4][0])) for each in reports)


def own_changes(
    lost: Iterable[Found], present: Iterable[User], others: Iterable[Item]
) -> Iterable[Item]:
    """The users who may have changed their passwords themselves. No operator can compare the
    hashes, but such a change ends all logins. A generation from after the loss is higher than all
    lost ones, so a new password takes the user off the list."""
    generations = {user.name: user.generation for user in present}
    granted = {(each.time_ns, each.grant[1]) for each in others if each.grant}
    items: dict[str, Item] = {}
    for found, user in reported_users(lost):
        if not user.password:
            items.pop(user.name, None)
        elif user.generation > generations.get(user.name, user.generation):
            generations[user.name] = user.generation
            if (found.time_ns, user.name) not in granted:
                text = f"{user.name} has changed the password, a second factor or the address"
                remedy = (
                    f"the earlier one is valid again: run `exchange users password {user.name}`"
                )
                items[user.name] = _item(found, Subject.ACCESS, text, standing=remedy)
    return items.values()


# --- kill switches, halts, revocations and KYC states ---------------------------------------------


def _cancels(
    events: Iterable[Found], controls: Iterable[Item], is_lost: Callable[[int], object]
) -> Iterator[Item]:
    """The last lost halt of each party that was lifted again, and the emergency closes that none of
    the `controls` repeats. Their cancels were final."""
    closing = {
        each.command[1]
        for each in controls
        if each.is_open
        and each.command[0] == CommandKind.SET_TRADING_STATE
        and each.command[2] == TradingState.EMERGENCY_CLOSED
        and (each.command[1] or each.event_seq < SHARD_NUMBERS)  # home may have lifted it
    }
    halts: dict[Event, Found] = {}
    lifted: dict[Event, Found] = {}
    last_orders: dict[int, int] = {}
    for found in events:
        event = decode(found.event)
        if event.kind == EventKind.EXCHANGE_RESTORED and not is_lost(found.event_seq):
            last_orders[found.event_seq] = event.last_order_id
        elif event.kind == EventKind.EMERGENCY_CLOSED:
            if is_lost(found.event_seq) and event.symbol not in closing:
                lifted[int(Scope.EVERYBODY), "", event.symbol] = found
        elif event.kind == EventKind.STATUS_SET:
            party = event.scope, event.name, event.symbol
            if event.status != Status.HALTED and party in halts:
                lifted[party] = halts.pop(party)
            elif event.status == Status.HALTED and is_lost(found.event_seq):
                halts[party] = found
    for (scope, name, symbol), found in lifted.items():
        through = next((last for n, last in last_orders.items() if n > found.event_seq), 0)
        cancel = LostCancel(found.event_seq, scope, name, symbol, through)
        is_close = found.event[0] == EventKind.EMERGENCY_CLOSED
        cause = "an emergency close" if is_close else "a halt that was lifted again"
        yield _item(found, Subject.STOP, f"{cancel.describe()}, by {cause}", cancel=cancel)


def _controls(
    events: Sequence[Found],
    commands: Iterable[tuple[Found, Command]],
    is_lost: Callable[[int], object],
) -> Iterable[Item]:
    """The restrictions that were in force at the end. A later decision about the same thing in the
    present history stands, whether it repeats the restriction or ends it."""
    items: dict[tuple[Any, ...], Item] = {}
    decisions = [*commands, *_without_operator(events, is_lost)]
    decisions += _other_statuses([each for each in events if is_lost(each.event_seq)], decisions)
    for found, command in sorted(decisions, key=lambda each: each[0].event_seq):
        key, symbol, subject = _meaning(command)
        is_further = found.event_seq > SHARD_NUMBERS
        is_whole_market = key == (_MARKET, "")
        is_own = symbol or is_whole_market or (key and command[0] in STATUS_COMMANDS)
        if not key or (is_further and not is_own):
            continue  # a further partition gets it from home again
        for each in [k for k in items if k[0] == _MARKET] if is_whole_market else [key]:
            if each in items and not is_lost(found.event_seq):
                items[each] = items[each]._replace(standing=Standing.DONE)
            elif not (is_whole_market and subject):
                items.pop(each, None)
        if subject and is_lost(found.event_seq):
            items[key] = _item(found, subject, command_text(command), command=command)
    return items.values()


def concerns_the_market(command: Command) -> bool:
    """Whether it halts, opens, resumes or closes all instruments."""
    return _meaning(command)[0] == (_MARKET, "")


def market_decisions(events: Iterable[Found]) -> Iterator[int]:
    """The times at which such commands have taken effect."""
    done = _carried_out(events, lambda _: True)
    return (found.time_ns for found, command in done if concerns_the_market(command))


def _other_statuses(
    lost: Iterable[Found], commands: Iterable[tuple[Found, Command]]
) -> list[tuple[Found, Command]]:
    """The statuses that a breach or another partition has set. That of everybody in one instrument
    belongs to a corporate action."""
    given = {(f.time_ns, *one[1:4]) for f, one in commands if one and one[0] in STATUS_COMMANDS}
    others: list[tuple[Found, Command]] = []
    for found in (each for each in lost if each.event[0] == EventKind.STATUS_SET):
        event = decode(found.event)
        party = event.scope, event.name, event.symbol
        is_of_action = event.scope == Scope.EVERYBODY and event.symbol
        if (found.time_ns, *party) not in given and not is_of_action:
            kind = CommandKind.SET_STATUS_AS_FIRM if event.by_firm else CommandKind.SET_STATUS
            others.append((found, (int(kind), *party, event.status)))
    return others


def _meaning(command: Command) -> tuple[tuple[Any, ...], str, Subject | None]:
    """What a command decides about, its instrument, and a subject if it restricts."""
    match command:
        case CommandKind.SET_STATUS | CommandKind.SET_STATUS_AS_FIRM, _, _, symbol, status:
            return command[:4], symbol, Subject.STOP if status else None
        case CommandKind.SET_TRADING_STATE, symbol, trading_state, _:
            return (_MARKET, symbol), symbol, Subject.STOP if trading_state in _HALTS else None
        case CommandKind.RESUME_TRADING, symbol, _:
            return (_MARKET, symbol), symbol, None
        case CommandKind.BLOCK_PAYOUTS, _, is_blocked, _:
            return command[:2], "", Subject.STOP if is_blocked else None
        case CommandKind.REVOKE_USER | CommandKind.REVOKE_USER_KEY, _:
            return command, "", Subject.REVOCATION
        case CommandKind.SET_KYC_STATES, [[account, kyc_state]]:
            return (Subject.KYC, account), "", Subject.KYC if kyc_state in FINAL_STATES else None
    return (), "", None


def _carried_out(
    events: Iterable[Found], is_lost: Callable[[int], object]
) -> Iterable[tuple[Found, Command]]:
    """The commands of operators and risk users that have taken effect, at once or later."""
    done: dict[int, tuple[Found, Command]] = {}
    tasks: dict[int, int] = {}
    proposals: dict[int, Command] = {}
    current, current_ns = 0, 0
    for found in events:
        event = decode(found.event)
        current = current if found.time_ns == current_ns else 0
        current_ns = found.time_ns
        match event.kind:
            case EventKind.OPERATOR_ACTED:
                current = found.event_seq
                done[current] = found, as_tuples(event.command)
            case EventKind.TASK_PROGRESSED:
                if event.stage == TaskStage.CONTINUES:
                    tasks[event.number] = current
                current = tasks.get(event.number, 0) if event.stage == TaskStage.STARTS else 0
            case EventKind.COMMAND_REFUSED if current in done:
                # A user or a key that the present history lacks gives no access either.
                revokes = _meaning(done[current][1])[2] == Subject.REVOCATION
                if is_lost(current) or not (revokes and event.problem.startswith("there is no")):
                    del done[current]
            case EventKind.CHANGE_PROPOSED if current in done:
                proposals[event.number] = done.pop(current)[1]
            case EventKind.CHANGE_ENDED if event.ending == ChangeEnding.APPROVED:
                done[found.event_seq] = found, proposals.get(event.number, ())
    return (each for each in done.values() if each[1][:1] != (CommandKind.SET_KYC_STATES,))


def _without_operator(
    events: Iterable[Found], is_lost: Callable[[int], object]
) -> Iterator[tuple[Found, Command]]:
    """Decisions that only their effect shows. Neither a routine result of the KYC provider nor the
    first state of an account ends a finding."""
    for found in events:
        event, is_kyc = decode(found.event), False
        if event.kind == EventKind.KYC_STATE_SET:
            is_routine = event.delivery_id or event.kyc_state == KycState.SUBMITTED
            is_kyc = event.kyc_state in FINAL_STATES or not is_routine
        elif event.kind == EventKind.KYC_FINDING_REPORTED:
            is_kyc = event.state_before == NO_ACCOUNT
        elif event.kind == EventKind.PAYOUTS_BLOCKED and event.note == BLOCK_NOTE:
            block = event.account, event.is_blocked, event.note
            yield found, (int(CommandKind.BLOCK_PAYOUTS), *block)
        elif event.kind == EventKind.TRADING_ACTION:
            follows_home = found.event_seq > SHARD_NUMBERS
            if (
                follows_home
                and event.trading_state == TradingState.TRADING
                and is_lost(found.event_seq)
            ):
                yield found, (int(CommandKind.RESUME_TRADING), event.symbol, "")
        if is_kyc:
            yield found, (int(CommandKind.SET_KYC_STATES), ((event.account, event.kyc_state),))
