"""Operator commands that remove sessions, and that move an account to another firm."""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limit_sums import DAY_LOSS, EVERY_ACCOUNT, DaySums
from replicated_exchange.oms.accounts.limits import NO_LIMITS, Scope, Setter, Status, limit_text
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.commands import (
    CommandKind,
    FullAddUser,
    MoveAccount,
    RemoveSessions,
    RevokeUser,
    SetLimits,
)
from replicated_exchange.oms.events import (
    AccountMoved,
    ChangeEnded,
    Event,
    EventKind,
    SessionClosed,
    SessionRemoved,
)
from replicated_exchange.oms.events.codes import ChangeEnding
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.handlers.accounts import (
    RefusedError,
    find,
    refusal_by_orders,
    set_limits,
)
from replicated_exchange.oms.handlers.session_accounts import follow_lists, put_list
from replicated_exchange.oms.handlers.users import revoke_user
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import SpecialOrder
from replicated_exchange.oms.state.partitions import Canceled
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.oms.trading.cancels import continue_cancels
from replicated_exchange.oms.trading.kill_switch import (
    announce_status,
    raise_status,
    withdraw_orders,
)
from replicated_exchange.oms.trading.records import define_accounts
from replicated_exchange.oms.trading.special_trading import SpecialTrading

_LONGEST_FIRM: Final = 12


def check_removal(state: ExchangeState, command: RemoveSessions) -> list[Session]:
    """The sessions that a RemoveSessions names."""
    sessions = [find("session", name, state.sessions) for name in dict.fromkeys(command.sessions)]
    for session in sessions:
        if session.is_removed:
            raise RefusedError(f"session {session.name} is removed already")
        if session.name == web_session(session.account.account):
            raise RefusedError(
                f"{session.name} is the session of web users: `exchange users revoke` removes those"
            )
    if not sessions:
        raise RefusedError("the command names no session")
    return sessions


def remove_sessions(state: ExchangeState, command: RemoveSessions) -> list[Event]:
    """The first cancels precede SessionRemoved, so that a client gets them before its logout."""
    sessions = check_removal(state, command)
    counts = withdraw_orders(state, sessions, "")
    ends = [event for each in sessions for event in put_list(state, each, ())]
    for session, count in zip(sessions, counts, strict=True):
        ends.append(
            wire.whole(SessionRemoved(EventKind.SESSION_REMOVED, session.name, orders=count))
        )
        if session.is_open:
            ends.append(
                wire.whole(
                    SessionClosed(
                        EventKind.SESSION_CLOSED, session.name, session.gateway_id, canceled=count
                    )
                )
            )
        session.remove()
        if state.partitions.is_home:
            state.share_cancel(Canceled.SESSION, session.name)
    state.choose_warned_sessions(sessions)
    return continue_cancels(state) + ends


def check_move(state: ExchangeState, command: MoveAccount) -> None:
    """Refuse a wrong MoveAccount, and one that would take either firm to one of its limits."""
    name = command.account
    firm = command.firm
    old_firm = find("account", name, state.accounts).firm
    if firm == old_firm:
        raise RefusedError(f"{name} belongs to firm {firm} already")
    if not (0 < len(firm) <= _LONGEST_FIRM and firm.isascii() and firm.isprintable()):
        raise RefusedError(f"the name of a firm has 1 to {_LONGEST_FIRM} ASCII characters")
    if problem := state.spellings["firm"].problem("firm", [firm], state.accounts_of):
        raise RefusedError(problem)
    if firm not in state.accounts_of and not command.is_new_firm:
        raise RefusedError(
            f"there is no firm {firm}: `exchange accounts list` shows those there are, and "
            "--new-firm starts one"
        )
    if problem := refusal_by_orders(state, name, "can move"):
        raise RefusedError(problem)
    ledger = state.ledger
    if ledger is None:
        return
    account = ledger.accounts[name]
    for sums, sign in ((account.firm, -1), (ledger.firms.get(firm), 1)):
        if sums is None:
            continue
        after = DaySums(sums.scope, sums.name)
        after.add(sums, 1)
        after.add(account, sign)
        after.day_result += sign * (account.equity - account.equity_before - account.day_result)
        for meter in sums.meters:
            if meter.control == DAY_LOSS and sums.watched_below != EVERY_ACCOUNT:
                continue  # the firm's loss is not added up yet
            limit, used = f"max_{meter.control.replace(' ', '_')}", after.used(meter.control)
            if used >= meter.most and used > sums.used(meter.control):
                raise RefusedError(
                    f"{'with' if sign > 0 else 'without'} {name}, firm {sums.name} would have used "
                    f"{limit_text(limit, used)} of its {limit} {limit_text(limit, meter.most)}: "
                    "raise the limit, or move the account before it trades on the next day"
                )


def move_account(state: ExchangeState, command: MoveAccount) -> list[Event]:
    check_move(state, command)
    return carry_out_move(state, command.account, command.firm)


def carry_out_move(state: ExchangeState, name: str, firm: str) -> list[Event]:
    """O(open orders of the account), and O(users who are no customers) if a firm ends."""
    old_firm = state.accounts[name].firm
    sessions = [state.sessions[each] for each in state.sessions_of.get(name, ())]
    kept, revoked = kept_statuses(state, name), revoked_users(state, name)
    for party in kept:  # only an operator lifts them from now on
        if state.statuses.of(party, by_firm=True):
            state.statuses.set(party, int(Status.ACTIVE), by_firm=True)
    # A list must not follow its session to another firm, whose accounts "*" would cover.
    of_mandates = [event for each in sessions for event in put_list(state, each, ())]
    state.move_account(name, firm)
    of_mandates += follow_lists(state, [name])
    if state.rules.still_pegs_are_not_behind:
        for symbol in state.fair_access.waiting:  # its pegged orders may have stood still
            state.listings[symbol].pegged_to = None
    symbols = _regroup_orders(state, name, firm)
    orders = sum(session.count_of(name) for session in sessions)
    rows = tuple((*party, status) for party, status in kept.items())
    # This event always has `revoked`, even if it is empty.
    events: list[Event] = [
        wire.whole(
            AccountMoved(EventKind.ACCOUNT_MOVED, "", name, old_firm, firm, orders, rows, revoked)
        )
    ]
    events += define_accounts(state, [name]) + of_mandates
    for symbol, status, _ in state.statuses.rows_of(int(Scope.FIRM), firm):
        party = Party(int(Scope.FIRM), firm, symbol)
        events += announce_status(state, party, status, sessions)[1:]
        if status == Status.HALTED and not symbol and state.partitions.is_home:
            state.share_cancel(Canceled.ACCOUNT, name)
    for party, status in kept.items():
        events += raise_status(state, party, status)
    if old_firm not in state.accounts_of:
        events += _end_firm(state, old_firm, revoked)
    events += continue_cancels(state)
    for symbol in symbols:  # orders that the old firm's orders have kept from trading
        if not state.listings[symbol].is_plain:
            events += SpecialTrading(state, state.listings[symbol]).settle()
    return events


def revoked_users(state: ExchangeState, account: str) -> tuple[str, ...]:
    """The risk users that a move of the account revokes, because it is the last of their firm."""
    firm = state.accounts[account].firm
    if len(state.accounts_of[firm]) > 1:
        return ()
    return tuple(u.name for u in state.users.of(firm=firm) if u.role == UserRole.RISK)


def _end_firm(state: ExchangeState, firm: str, users: tuple[str, ...]) -> list[Event]:
    """Remove the risk users of a firm without accounts, those who wait for an approval, and the
    firm's own statuses and limits. None of them may bind a later firm of the same name."""
    events: list[Event] = []
    for user in users:
        events += revoke_user(state, RevokeUser(CommandKind.REVOKE_USER, user))
    for number, proposal in state.proposals.pending(state.last_time_ns):
        waiting = wire.read_command(proposal.command)
        if isinstance(waiting, FullAddUser) and waiting.firm == firm:
            del state.proposals.waiting[number]
            ending = int(ChangeEnding.OVERTAKEN)
            events.append(
                wire.whole(
                    ChangeEnded(
                        EventKind.CHANGE_ENDED,
                        "",
                        number,
                        proposed_by=proposal.operator,
                        ending=ending,
                    )
                )
            )
    whose = int(Scope.FIRM), firm
    for symbol, _, by_firm in state.statuses.rows_of(*whose):
        if by_firm:
            party = Party(*whose, symbol)
            state.statuses.set(party, int(Status.ACTIVE), by_firm=True)
            events += announce_status(state, party, int(Status.ACTIVE), [], by_firm=True)
    by_setter = {} if state.ledger is None else state.ledger.limits.get(whose, {})
    if by_setter.get(Setter.FIRM, NO_LIMITS) != NO_LIMITS:
        removal = SetLimits(CommandKind.SET_LIMITS, int(Setter.FIRM), *whose, tuple(NO_LIMITS))
        events += set_limits(state, removal)
    return events


def kept_statuses(state: ExchangeState, account: str) -> dict[Party, int]:
    """Return the statuses that the account and its sessions need, so that a move escapes none of
    the present firm. Those that its risk users have set for them are among the result."""
    old_firm, sessions = state.accounts[account].firm, state.sessions_of.get(account, ())
    statuses, kept = state.statuses, dict[Party, int]()
    of_account = int(Scope.ACCOUNT), account
    for symbol, status, _ in statuses.rows_of(int(Scope.FIRM), old_firm):
        party = Party(*of_account, symbol)
        kept[party] = max(status, kept.get(party, 0))
    for whose in (of_account, *((int(Scope.SESSION), each) for each in sessions)):
        for symbol, status, by_firm in statuses.rows_of(*whose):
            if by_firm:
                party = Party(*whose, symbol)
                kept[party] = max(status, kept.get(party, 0))
    return kept


def _regroup_orders(state: ExchangeState, account: str, firm: str) -> list[str]:
    """Put the open orders into the self-trade groups of the firm. Return their symbols."""
    symbols: dict[str, None] = {}
    for session in state.sessions_with_orders_of(account):
        for order in session.open_orders_after(0, "", account):
            if isinstance(order, SpecialOrder) and order.terms.self_trade_group:
                order.self_trade_group = firm, order.terms.self_trade_group
                symbols[order.symbol] = None
    for symbol in symbols:
        books = state.listings[symbol].books
        books.groups.forget()
        books.invalidate_search()
    return list(symbols)
