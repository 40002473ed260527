"""The common data of an exchange: what home states, and how another partition follows it.

The same messages bring a change, fill a new partition, and repair one that was restored. A
partition compares each value with its own, and carries out the command that has the difference. It
cannot refuse: a sub-account that misfits its new account type gets a call.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.fee_rates import RateRow, Schedule, row_problem
from replicated_exchange.oms.accounts.fees import Fees
from replicated_exchange.oms.accounts.ledger import Ledger
from replicated_exchange.oms.accounts.limits import NO_LIMITS, AccountType, Limits, Scope, Setter
from replicated_exchange.oms.accounts.margin import ONE_RATE, MarginRules, OwnMargin
from replicated_exchange.oms.commands import (
    AddReferenceData,
    BlockPayouts,
    ChangeAccounts,
    FullAddReferenceData,
    GrantRole,
    MoveAccount,
    ProtectQuotes,
    RemoveSessions,
    RevokeUser,
    SetApprovals,
    SetClearingMember,
    SetClearingRules,
    SetFees,
    SetLimits,
    SetMarginRules,
    SetMarkRules,
    SetPaymentLimit,
    SetPriceRules,
    SetSessionAccounts,
    SetTimeZone,
    StartLedger,
)
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import AccountMarginSet, Event, EventKind
from replicated_exchange.oms.events.kyc import KycState
from replicated_exchange.oms.handlers import accounts, kyc, members
from replicated_exchange.oms.handlers.session_accounts import put_list
from replicated_exchange.oms.operators.turns import follow
from replicated_exchange.oms.partitions.topics import SOME_ACCOUNTS, Messages, Number
from replicated_exchange.oms.state.clearing import ClearingTerms, Switches
from replicated_exchange.oms.state.customers_idle import add_customer
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import Topic
from replicated_exchange.oms.state.reference_data import Account
from replicated_exchange.oms.state.users import User
from replicated_exchange.oms.trading.cancels import continue_cancels
from replicated_exchange.oms.trading.fee_changes import changes_of, put_in_force
from replicated_exchange.oms.trading.kill_switch import withdraw_orders
from replicated_exchange.oms.trading.partition_cash import book_unbooked
from replicated_exchange.oms.trading.records import define_accounts
from replicated_exchange.oms.trading.work import require, spend

_TIERS_PER_UNIT: Final = 50

_AllLimits: TypeAlias = tuple[Limits, Limits, Limits]
"""Of each Setter."""


class CommonRules(NamedTuple):
    revalue_ns: Number | None  # None without a ledger
    approvals: Number
    time_zone: str
    payment_limit: Number
    mark_value: Number
    price_rules: tuple[Number, Number]
    margin_rules: MarginRules
    switches: Switches
    holidays: tuple[Number, ...]
    weekend: tuple[Number, ...]
    cycles: tuple[tuple[Number, Number], ...]
    penalty_rate: Number | None
    fee_rates: tuple[tuple[RateRow, ...], tuple[RateRow, ...]]  # of today, and of the next day


class CommonFirm(NamedTuple):
    revalue_ns: Number | None  # each message works alone, so it may have to start the ledger
    limits: _AllLimits


class CommonAccount(NamedTuple):
    revalue_ns: Number | None
    account: Account
    is_customer: bool
    account_type: int
    own_margin: OwnMargin
    limits: _AllLimits
    kyc: tuple[int, int]  # the state, and the state that the member sees
    fee_tiers: tuple[str, str]
    clearing: ClearingTerms
    block: str | None
    quote_rules: tuple[Number, ...]
    sessions: tuple[tuple[str, bool], ...]  # with whether each is removed
    account_lists: tuple[tuple[str, tuple[str, ...]], ...] = ()  # of those sessions that have one


class CommonUser(NamedTuple):
    """It has no credentials. The other partitions need it for the roles of the operations page."""

    account: str
    role: int
    generation: Number
    firm: str
    holder: str  # see Proposals.holders


def _revalue_ns(state: ExchangeState) -> int | None:
    return None if state.ledger is None else state.ledger.revalue_ns


def _schedules(state: ExchangeState) -> tuple[Schedule, Schedule]:
    fees = Fees() if state.ledger is None else state.ledger.fees
    return fees.schedule, fees.next_schedule or fees.schedule


def _limits_of(state: ExchangeState, scope: int, name: str) -> _AllLimits:
    by_setter = {} if state.ledger is None else state.ledger.limits.get((int(scope), name), {})
    first, second, third = (by_setter.get(setter, NO_LIMITS) for setter in Setter)
    return first, second, third


def _ledger(state: ExchangeState, revalue_ns: int | None) -> Iterator[Event]:
    if state.ledger is None and revalue_ns is not None:
        command = StartLedger(Kind.START_LEDGER, revalue_ns, accounts=())
        yield from follow(state, wire.whole(command), lambda: accounts.open_ledger(state, command))


def _follow_if(state: ExchangeState, differs: bool, command: wire.Record) -> list[Event]:
    return follow(state, wire.whole(command)) if differs else []


def _follow_limits(
    state: ExchangeState, scope: int, name: str, all_limits: _AllLimits
) -> Iterator[Event]:
    for setter, ours, limits in zip(
        Setter, _limits_of(state, scope, name), all_limits, strict=True
    ):
        command = SetLimits(Kind.SET_LIMITS, int(setter), int(scope), name, tuple(limits))
        yield from _follow_if(state, ours != limits, command)


def _follow_fees(
    state: ExchangeState, today: Schedule, tomorrow: Schedule, *named: str
) -> list[Event]:
    """Home has checked the schedules as a whole, and they arrive in pieces."""

    def change() -> list[Event]:
        assert state.ledger is not None, "fees need a ledger"
        spend(state, (len(today.tiers) + len(tomorrow.tiers)) // _TIERS_PER_UNIT)
        before = _schedules(state)[1]
        events = put_in_force(state, today, named) if today != state.ledger.fees.schedule else []
        state.ledger.fees.next_schedule = None if tomorrow == today else tomorrow
        return events + changes_of(before, tomorrow, named, is_in_force=False)

    command = SetFees(Kind.SET_FEES, cleared=(), rates=(), tiers=(), at_once=True)
    return follow(state, wire.whole(command), change)


# --- rules ----------------------------------------------------------------------------------------


def read_rules(state: ExchangeState, target: int = 0, name: str = "") -> CommonRules:
    clearing, marks, (today, tomorrow) = state.clearing, state.mark_rules, _schedules(state)
    return CommonRules(
        _revalue_ns(state),
        state.proposals.approvals,
        state.dates.wanted_zone or state.dates.zone,
        state.payments.limit,
        marks.min_value,
        (marks.quote_s, marks.credit_step_bps),
        ONE_RATE if state.ledger is None else state.ledger.margin_rules,
        clearing.switches,
        tuple(sorted(clearing.calendar.holidays)),
        tuple(sorted(clearing.calendar.weekend)),
        tuple(sorted(clearing.cycles.get("", {}).items())),
        clearing.penalty_rates.get(""),
        (tuple(sorted(today.rate_rows())), tuple(sorted(tomorrow.rate_rows()))),
    )


def _take_rules(
    state: ExchangeState, source: int, name: str, rules: CommonRules
) -> Iterator[Event]:
    yield from _ledger(state, rules.revalue_ns)
    ours = read_rules(state)
    zone = rules.time_zone or ours.time_zone
    changes: dict[str, wire.Record] = {
        "approvals": SetApprovals(Kind.SET_APPROVALS, rules.approvals),
        "time_zone": SetTimeZone(Kind.SET_TIME_ZONE, zone),
        "payment_limit": SetPaymentLimit(Kind.SET_PAYMENT_LIMIT, rules.payment_limit),
        "mark_value": SetMarkRules(Kind.SET_MARK_RULES, rules.mark_value),
        "price_rules": SetPriceRules(Kind.SET_PRICE_RULES, *rules.price_rules),
        "margin_rules": SetMarginRules(Kind.SET_MARGIN_RULES, *rules.margin_rules),
    }
    for field, change in changes.items():
        yield from _follow_if(state, getattr(ours, field) != getattr(rules, field), change)
    clearing = _clearing_change(ours, rules)
    if clearing != SetClearingRules(Kind.SET_CLEARING_RULES):
        yield from follow(state, wire.whole(clearing), is_checked=False)
    if ours.fee_rates != rules.fee_rates and state.ledger is not None:
        if problem := next(filter(None, map(row_problem, sum(rules.fee_rates, ()))), ""):
            raise ValueError(problem)
        today, tomorrow = (
            replace(Schedule().changed((), rates, ()), tiers=schedule.tiers)
            for schedule, rates in zip(_schedules(state), rules.fee_rates, strict=True)
        )
        yield from _follow_fees(state, today, tomorrow)


def _clearing_change(ours: CommonRules, rules: CommonRules) -> SetClearingRules:
    has_rate = rules.penalty_rate not in (None, ours.penalty_rate)
    command = SetClearingRules(
        int(Kind.SET_CLEARING_RULES),
        tuple(("", *each) for each in rules.cycles if each not in ours.cycles),
        tuple(sorted({*rules.holidays} - {*ours.holidays})),
        tuple(sorted({*ours.holidays} - {*rules.holidays})),
        None if ours.weekend == rules.weekend else rules.weekend,
        (("", rules.penalty_rate or 0),) if has_rate else (),
    )
    if ours.switches == rules.switches:
        return command
    settled_cash, automatic, restrict_fails = rules.switches
    return command._replace(
        settled_cash=settled_cash, automatic=automatic, restrict_fails=restrict_fails
    )


# --- firms and accounts ---------------------------------------------------------------------------


def read_firm(state: ExchangeState, target: int, name: str) -> CommonFirm:
    return CommonFirm(_revalue_ns(state), _limits_of(state, Scope.FIRM, name))


def _take_firm(state: ExchangeState, source: int, name: str, firm: CommonFirm) -> Iterator[Event]:
    yield from _ledger(state, firm.revalue_ns)
    if state.ledger is not None and firm.limits != _limits_of(state, Scope.FIRM, name):
        if name not in state.ledger.firms:
            state.ledger.firm_named(name)  # its accounts may follow later
        yield from _follow_limits(state, Scope.FIRM, name, firm.limits)


def read_account(state: ExchangeState, target: int, name: str) -> CommonAccount:
    sub_account = None if state.ledger is None else state.ledger.accounts[name]
    guard, record = sub_account and sub_account.quotes.get(""), state.kyc.of(name)
    today, tomorrow = _schedules(state)
    sessions = sorted(state.sessions_of.get(name, ()))
    return CommonAccount(
        _revalue_ns(state),
        state.accounts[name],
        name in state.customers.accounts,
        int(AccountType.HOUSE if sub_account is None else sub_account.account_type),
        (sub_account and sub_account.own_margin) or OwnMargin(),
        _limits_of(state, Scope.ACCOUNT, name),
        (record.state, record.shown),
        (today.tier_of(name), tomorrow.tier_of(name)),
        state.clearing.members.get(name, ClearingTerms()),
        state.bookings.blocks.get(name),
        tuple(guard.rules) if guard else (),
        tuple((each, state.sessions[each].is_removed) for each in sessions),
        tuple(
            (each, (*listed,)) for each in sessions if (listed := state.sessions[each].account_list)
        ),
    )


def _account_to_send(common: CommonAccount) -> tuple[Any, ...]:
    """Programs of release 1652e47a fail on `account_lists`, which is empty beside them."""
    return common if common.account_lists else common[:-1]


def _take_account(
    state: ExchangeState, source: int, name: str, common: CommonAccount
) -> Iterator[Event]:
    account, is_new = common.account, name not in state.accounts
    is_kyc = all(each in tuple(KycState) for each in common.kyc)
    if account.account != name or common.account_type not in tuple(AccountType) or not is_kyc:
        raise ValueError(f"{common} is no account {name}")
    require(state, SOME_ACCOUNTS)
    for session, _ in common.sessions:
        state.lost_history.unlisted.pop(session, None)
    yield from _ledger(state, common.revalue_ns)
    if is_new:
        added = FullAddReferenceData(
            Kind.ADD_REFERENCE_DATA,
            instruments=(),
            accounts=(account,),
            sessions=(),
            funds=((name, common.account_type, 0),),
        )
        yield from follow(state, wire.whole(added), is_checked=False)
        accounts.find("account", name, state.accounts)
    ours = read_account(state, source, name)
    if ours.account.firm != account.firm:
        move = wire.whole(MoveAccount(Kind.MOVE_ACCOUNT, name, account.firm, is_new_firm=True))
        yield from follow(state, move, lambda: members.carry_out_move(state, name, account.firm))
    limits = ChangeAccounts(Kind.CHANGE_ACCOUNTS, ((name, *account[2:]),))
    yield from _follow_if(state, ours.account[2:] != account[2:], limits)
    if ours.kyc != common.kyc:
        record = state.kyc.of(name).with_state(common.kyc[0], state.last_time_ns)
        yield from kyc.put_record(state, name, record._replace(shown=common.kyc[1]))
        yield from continue_cancels(state)
    member = SetClearingMember(Kind.SET_CLEARING_MEMBER, name, *common.clearing)
    yield from _follow_if(state, ours.clearing != common.clearing, member)
    if state.ledger is not None:
        yield from _take_sub_account(state, state.ledger, ours, common)
    yield from _take_sessions(state, ours, common)
    yield from _take_account_lists(state, common)
    yield from book_unbooked(state, name)
    if is_new and common.is_customer:
        add_customer(state, name)


def _take_sub_account(
    state: ExchangeState, ledger: Ledger, ours: CommonAccount, common: CommonAccount
) -> Iterator[Event]:
    name = common.account.account
    sub_account = ledger.accounts[name]
    if ours.account_type != common.account_type:
        sub_account.set_type(common.account_type)
        sub_account.review()
        yield from define_accounts(state, [name])
    if ours.own_margin != common.own_margin and not common.own_margin.problems():
        ledger.set_own_margin(sub_account, common.own_margin)
        sub_account.review()
        yield wire.whole(
            AccountMarginSet(EventKind.ACCOUNT_MARGIN_SET, "", name, *common.own_margin)
        )
    yield from _follow_limits(state, Scope.ACCOUNT, name, common.limits)
    block = BlockPayouts(Kind.BLOCK_PAYOUTS, name, common.block is not None, common.block or "")
    yield from _follow_if(state, ours.block != common.block, block)
    quotes = ProtectQuotes(Kind.PROTECT_QUOTES, name, symbol="", rules=common.quote_rules)
    yield from _follow_if(state, ours.quote_rules != common.quote_rules, quotes)
    if ours.fee_tiers != common.fee_tiers:
        today, tomorrow = (
            schedule.changed((), (), [(name, tier)])
            for schedule, tier in zip(_schedules(state), common.fee_tiers, strict=True)
        )
        yield from _follow_fees(state, today, tomorrow, name)


def _take_sessions(
    state: ExchangeState, ours: CommonAccount, common: CommonAccount
) -> Iterator[Event]:
    name, known = common.account.account, dict(ours.sessions)
    changed = [(each, removed) for each, removed in common.sessions if known.get(each) != removed]
    # A restored home may give a name to a second account. Here that session must not trade.
    misplaced = {each for each, _ in changed if each in state.sessions and each not in known}
    changed = [(each, removed) for each, removed in changed if each not in misplaced]
    stopped = tuple(each for each in sorted(misplaced) if not state.sessions[each].is_removed)
    yield from _follow_if(state, bool(stopped), RemoveSessions(Kind.REMOVE_SESSIONS, stopped))
    if added := tuple((each, name) for each, removed in changed if not (removed and each in known)):
        new = AddReferenceData(Kind.ADD_REFERENCE_DATA, instruments=(), accounts=(), sessions=added)
        yield from follow(state, wire.whole(new), is_checked=False)
    removed = tuple(each for each, removed in changed if removed)
    yield from _follow_if(state, bool(removed), RemoveSessions(Kind.REMOVE_SESSIONS, removed))


def _take_account_lists(state: ExchangeState, common: CommonAccount) -> Iterator[Event]:
    """A list may name accounts that arrive later. Their mandates start then."""
    lists = dict(common.account_lists)
    for name in state.sessions_of.get(common.account.account, ()):
        session, accounts = state.sessions[name], lists.get(name, ())
        if accounts != tuple(session.account_list) and not session.is_removed:
            command = wire.whole(SetSessionAccounts(Kind.SET_SESSION_ACCOUNTS, name, accounts))
            yield from follow(state, command, partial(put_list, state, session, accounts))
            yield from continue_cancels(state)


def doubt_sessions(state: ExchangeState) -> None:
    """Home was restored or released, and may lack any session. A mere start with empty disks is no
    such loss, because a restore may still bring everything back. O(sessions)."""
    names = (each.name for each in state.sessions.values() if each.open_orders)
    state.lost_history.unlisted = dict.fromkeys(sorted(names))


def cancel_for_lost_sessions(state: ExchangeState) -> list[Event]:
    """Call it at the end of home's outbox. The owner of a session that it has not named cannot log
    on to cancel."""
    names, state.lost_history.unlisted = state.lost_history.unlisted, {}
    sessions = [state.sessions[each] for each in names if each in state.sessions]
    return continue_cancels(state) if sessions and any(withdraw_orders(state, sessions, "")) else []


# --- users and roles ------------------------------------------------------------------------------


def read_user(state: ExchangeState, target: int, name: str) -> CommonUser:
    user = state.users.get(name)
    assert user is not None, f"there is no user {name}"
    holder = state.proposals.holders.get(name, "")
    return CommonUser(user.account, user.role, user.generation, user.firm, holder)


def _take_user(state: ExchangeState, source: int, name: str, user: CommonUser) -> list[Event]:
    """A user who loses a role loses the proposals of this partition, as at home."""
    before, holders = state.users.get(name), state.proposals.holders

    def put() -> list[Event]:
        state.users.put(User(name, *user[:3], "", (), firm=user.firm))
        holders.update({name: user.holder}) if user.holder else holders.pop(name, None)
        return []

    if before is None or before.role == user.role:
        return put()
    return follow(state, wire.whole(RevokeUser(Kind.REVOKE_USER, name)), put)


_Role: TypeAlias = tuple[str, tuple[str, ...]]


def read_role(state: ExchangeState, target: int, name: str) -> _Role:
    role, sessions = state.roles.get(name, ("nobody", ()))
    return str(role), tuple(sessions)


def _take_role(state: ExchangeState, source: int, name: str, role: _Role) -> list[Event]:
    if read_role(state, source, name) == role:
        return []
    events = follow(state, wire.whole(GrantRole(Kind.GRANT_ROLE, name, *role)), is_checked=False)
    state.grant(name, *role)
    return events


COMMON: Final = (
    Messages(Topic.RULES, CommonRules, read_rules, _take_rules, is_of_home=True),
    Messages(Topic.FIRM, CommonFirm, read_firm, _take_firm, is_of_home=True),
    Messages(
        Topic.ACCOUNT,
        CommonAccount,
        read_account,
        _take_account,
        is_of_home=True,
        to_send=_account_to_send,
    ),
    Messages(Topic.USER, CommonUser, read_user, _take_user, is_of_home=True),
    Messages(Topic.ROLE, _Role, read_role, _take_role, is_of_home=True),
)


def common_names(state: ExchangeState, topic: int) -> Iterator[str]:
    """The names that this partition has in a topic of COMMON."""
    match topic:
        case Topic.RULES:
            return iter([""])
        case Topic.FIRM:
            return iter(state.accounts_of)
        case Topic.ACCOUNT:
            return iter(state.accounts)
        case Topic.USER:
            return iter(state.users.names)
    return iter(state.roles)
