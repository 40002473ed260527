"""Blocking a firm, an account, a session or all participants, in one instrument or in all; and the
actions that follow when trades take an account above a limit.

A block takes effect with its command. The open orders of halted sessions are canceled in parts,
like those of any mass cancel (oms.trading.cancels), and none of them trades meanwhile.
"""

from __future__ import annotations

from itertools import compress
from operator import attrgetter
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.ledger import AccountState, Ledger
from replicated_exchange.oms.accounts.limit_sums import CHECKED_AFTERWARDS, DAY_LOSS, DaySums, Meter
from replicated_exchange.oms.accounts.limits import BreachAction, Scope, Status, clamped
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.events import Event, EventKind, LimitNeared, StatusSet
from replicated_exchange.oms.state.customers_idle import if_awake
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import halt_name
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.trading.cancels import continue_cancels, queue_halts
from replicated_exchange.oms.trading.exit_fitting import fit_exits
from replicated_exchange.oms.trading.fair_access_commitments import report_breach
from replicated_exchange.oms.trading.margin_calls import count_prices, review
from replicated_exchange.oms.trading.margin_restatement import restate_positions

_STATUS_OF: Final = {
    int(BreachAction.BLOCK): int(Status.REDUCING),
    int(BreachAction.KILL): int(Status.HALTED),
}

_name: Final = attrgetter("name")


def sessions_of(state: ExchangeState, party: Party) -> list[Session]:
    """The sessions that a status applies to, in definition order. An idle customer gets that of
    its firm or of everybody when it wakes."""
    scope, name, _ = party
    if scope == Scope.SESSION:
        return [state.sessions[name]] if name in state.sessions else []
    if scope == Scope.EVERYBODY:
        return list(state.sessions.values())
    if scope == Scope.ACCOUNT:
        found = (state.sessions[each] for each in state.sessions_trading_for(name))
        return sorted(found, key=attrgetter("place"))
    accounts = state.accounts_of.get(name, [])
    if len(accounts) > len(state.sessions):
        return [each for each in state.sessions.values() if each.account.firm == name]
    names = (each for account in accounts for each in if_awake(state.sessions_of, account) or ())
    return sorted((state.sessions[each] for each in names), key=attrgetter("place"))


def put_status(
    state: ExchangeState, party: Party, status: int, *, by_firm: bool = False
) -> list[Event]:
    """Set a status of the exchange, or of the firm: StatusSet for subscribers of all events and for
    each affected session, then, for a halt, the first part of the cancels."""
    state.statuses.set(party, status, by_firm=by_firm)
    if party.scope == Scope.EVERYBODY and party.symbol in state.ended and status != Status.HALTED:
        state.set_ended(party.symbol, False)
        restate_positions(state)
    if state.ledger is not None and party.scope == Scope.ACCOUNT and not by_firm:
        state.ledger.frozen.pop((party.name, party.symbol), None)
    events = announce_status(state, party, status, sessions_of(state, party), by_firm=by_firm)
    return events + continue_cancels(state)


def put_ordered_status(
    state: ExchangeState, party: Party, status: int, *, by_firm: bool = False
) -> list[Event]:
    """The same for a command. Its sender gives a halt to all partitions, and a relay may have
    brought it first, so the sessions do not hear of it again."""
    is_halt = state.partitions.peers and status and not party.symbol
    is_known = is_halt and state.statuses.of(party, by_firm=by_firm) == status
    events = put_status(state, party, status, by_firm=by_firm)
    return [each for each in events if not _is_status_of_a_session(each)] if is_known else events


def _is_status_of_a_session(event: Event) -> bool:
    return event[0] == EventKind.STATUS_SET and bool(wire.read(StatusSet, event).owner)


def announce_status(
    state: ExchangeState,
    party: Party,
    status: int,
    sessions: list[Session],
    *,
    by_firm: bool = False,
) -> list[Event]:
    """Subject these sessions to a status that is set already. Return StatusSet for subscribers of
    all events, and then for each session. `continue_cancels` must follow."""
    for session in sessions:
        state.note_status(session, party.account)
    counts = [0] * len(sessions)
    if status == Status.HALTED:
        counts = withdraw_orders(state, sessions, party.symbol, party.account)
    of_firm = state.statuses.of(party, by_firm=True)

    def event(owner: str, of_exchange: int, count: int) -> Event:
        is_the_firms = of_firm > of_exchange or (by_firm and of_firm == of_exchange)
        strictest = max(of_exchange, of_firm)
        stated = StatusSet(EventKind.STATUS_SET, owner, *party, strictest, count, is_the_firms)
        return wire.trimmed(stated)

    shown = status_for_members(state, party)
    own = (event(each.name, shown, count) for each, count in zip(sessions, counts, strict=True))
    return [event("", state.statuses.of(party), sum(counts)), *own]


def status_for_members(state: ExchangeState, party: Party) -> int:
    """The status of the exchange for exactly this party. A KYC review counts as REDUCING."""
    status = state.statuses.of(party)
    is_account = party.scope == Scope.ACCOUNT and not party.symbol
    is_review = is_account and state.kyc.of(party.name).status == Status.REDUCING
    if is_review and state.rules.reviews_count_as_statuses:
        return max(status, int(Status.REDUCING))
    return status


def withdraw_orders(
    state: ExchangeState, sessions: list[Session], symbol: str, account: str = ""
) -> list[int]:
    """Keep the open orders of these sessions for an instrument and an account ("": all) from
    trading, and queue their cancels. Return their number for each session. `continue_cancels` must
    follow."""
    through = state.last_order_reference_number
    counts = [
        session.count_orders(0, through, symbol, 0, account)
        if symbol
        else session.count_of(account)
        for session in sessions
    ]
    names = [session.name for session in compress(sessions, counts)]
    queue_halts(state, names, symbol, account=account)
    return counts


def warn_of_limit(
    state: ExchangeState, sums: DaySums, meter: Meter, used: int, level: int
) -> list[Event]:
    """A LimitNeared for each warned session. A drop copy may read any one of them."""
    neared = LimitNeared(
        EventKind.LIMIT_NEARED,
        "",
        sums.scope,
        sums.name,
        meter.control,
        used,
        limit=meter.most,
        percent=level,
    )
    return [wire.whole(neared._replace(owner=each)) for each in _warned(state, sums) or [""]]


def _warned(state: ExchangeState, sums: DaySums) -> list[str]:
    if not state.rules.warns_each_session:
        return [state.warned_session(sums)]
    is_firm = sums.scope == Scope.FIRM
    return [
        each.name
        for each in sessions_of(state, Party(sums.scope, sums.name, ""))
        if not (each.is_removed or (is_firm and state.is_of_a_customer(each)))
    ]


def watch_limits(state: ExchangeState) -> list[Event]:
    """Read the meters of the accounts that the last command touched, and emit LimitNeared for each
    newly reached level. The breach action runs when the net value or the loss reaches its limit and
    whenever it rises further. Accounts come first, then firms, each by name."""
    ledger = state.started_ledger
    events: list[Event] = []
    while ledger.touched:  # a halt gives turns to other orders, which may trade
        accounts = sorted(dict.fromkeys(ledger.touched), key=_name)
        ledger.touched.clear()
        for account in accounts:
            if account.excess_exits:
                events += fit_exits(state, account)
        for account in accounts:
            if account.has_loss_limit:
                account.count_result()
            if account.lacks_prices:
                count_prices(state, account)
        firms = sorted(dict.fromkeys(account.firm for account in accounts), key=_name)
        for sums in (*accounts, *firms):
            for meter in sums.meters:
                if meter.control == DAY_LOSS and not ledger.knows_loss_of(sums):
                    continue
                used = sums.used(meter.control)
                has_risen = used > meter.used
                level = meter.read(used)
                if level:
                    events += warn_of_limit(state, sums, meter, clamped(used), level)
                is_breach = meter.control in CHECKED_AFTERWARDS and used >= meter.most
                if is_breach and (level or has_risen):
                    events += act_on_breach(state, sums)
            sums.set_alert_bounds()
        for account in accounts:
            if account.needs_review:
                events += review(state, ledger, account)
            for symbol, guard in account.quotes.items():
                if guard.is_exceeded(state.last_time_ns):
                    events += _freeze(state, ledger, account, symbol, guard.rules.frozen_ns)
    return events


def _freeze(
    state: ExchangeState, ledger: Ledger, account: AccountState, symbol: str, frozen_ns: int
) -> list[Event]:
    """Cancel a market maker's quotes and block new ones for a time."""
    party = Party(int(Scope.ACCOUNT), account.name, symbol)
    before = state.statuses.of(party)
    if before == Status.HALTED:
        return []
    until_ns = frozen_ns and state.last_time_ns + frozen_ns
    reports = report_breach(state, party, sessions_of(state, party), until_ns)
    events = put_status(state, party, int(Status.HALTED))
    if until_ns:
        ledger.frozen[account.name, symbol] = until_ns, before
    return events + reports


def unfreeze_is_due(state: ExchangeState, now_ns: int) -> bool:
    ledger = state.ledger
    return ledger is not None and any(now_ns >= until for until, _ in ledger.frozen.values())


def unfreeze(state: ExchangeState) -> list[Event]:
    """Restore the underlying status of market makers whose pause has ended."""
    ledger = state.ledger
    if ledger is None:
        return []
    events: list[Event] = []
    for (name, symbol), (until_ns, status) in list(ledger.frozen.items()):
        if state.last_time_ns >= until_ns:
            events += put_status(state, Party(int(Scope.ACCOUNT), name, symbol), status)
    return events


def act_on_breach(state: ExchangeState, sums: DaySums) -> list[Event]:
    """Take the breach action of a firm or an account whose net value or loss is too high."""
    status = _STATUS_OF.get(sums.limits.breach_action)
    if status is None:
        return []
    party = Party(sums.scope, sums.name, "")
    halts = status == Status.HALTED and state.statuses.of(party) < status
    reports = report_breach(state, party, sessions_of(state, party)) if halts else []
    return raise_status(state, party, status) + reports


def raise_status(state: ExchangeState, party: Party, status: int) -> list[Event]:
    """Set a status of the exchange unless the party has a stricter one. It outlasts the pause of a
    market maker."""
    frozen, whose = {} if state.ledger is None else state.ledger.frozen, (party.name, party.symbol)
    if party.scope == Scope.ACCOUNT and whose in frozen:
        until_ns, after = frozen[whose]
        frozen[whose] = until_ns, max(after, status)
    partitions, name = state.partitions, halt_name(party.scope, party.name, False)
    if not party.symbol and partitions.peers and partitions.level_of(name) < status:
        cancels = status == Status.HALTED and state.rules.learns_missed_halts
        partitions.note_halt(name, status, state.last_time_ns, cancels=cancels)
    return put_status(state, party, status) if state.statuses.of(party) < status else []
