"""What an account can buy, and what may leave it. Gains of the day stay in the account until the
close confirms them. See docs/reference/margin.md."""

from __future__ import annotations

from itertools import chain
from typing import Final

from replicated_exchange.oms.accounts.cost import share
from replicated_exchange.oms.accounts.ledger import AccountState, Ledger, Position
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.price import BASIS_POINTS, format_amount, format_due, format_exactly
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.account_checks import available_cash, available_to_buy
from replicated_exchange.oms.trading.margin_checks import credit_of
from replicated_exchange.oms.trading.payout_values import credit_beyond_cost, value_of, worth_of
from replicated_exchange.oms.trading.settlement_pending import (
    refusal_of_cash,
    refusal_of_shares,
    unsettled_cash,
)
from replicated_exchange.oms.trading.settlement_receivables import (
    credit_of_awaited_shares,
    follows_ledger,
)
from replicated_exchange.oms.version import Rules

_CASH: Final = int(AccountType.CASH)
_MARGIN: Final = int(AccountType.MARGIN)
_HOUSE: Final = int(AccountType.HOUSE)
_PLENTY: Final = 2**96


def buying_power(state: ExchangeState, account: AccountState) -> int:
    """The value that an account can buy at the usual rate; -1 if it is not checked."""
    ledger, rules = state.ledger, state.rules
    assert ledger is not None, "nobody counts"
    if _has_margin_call(account):
        return 0
    available = available_to_buy(state, account)
    if account.account_type != _MARGIN:
        return available
    rates = ledger.usual_rates(account)
    power = available * BASIS_POINTS // rates.initial_long_bps
    if credit_of(account, rules) < rates.min_equity:
        return min(power, max(account.cash - account.held_buys - account.held_fees(), 0))
    return power


def worth_at_the_close(account: AccountState) -> int:
    """Cash plus today's positions at their credit values. O(positions)."""
    held = account.positions.values()
    return account.cash + sum(each.quantity * each.credit_value for each in held)


def _cautious_equity(account: AccountState) -> int:
    """Cash plus positions at the worse of mark and previous close. O(positions)."""
    return account.equity - sum(each.unconfirmed_gain() for each in account.positions.values())


def _gain_of_the_day(state: ExchangeState, account: AccountState) -> int:
    """The gain that an account without margin must keep. A rise of held shares is no part of it,
    whether trades have caused it or an operator's mark. O(positions)."""
    gain = _cautious_equity(account) - account.equity_before
    for symbol, each in account.positions.items():
        if each.quantity > 0 and (close := state.listings[symbol].replaced_close):
            gain -= each.quantity * max(each.low - close, 0)
    return max(gain, 0)


def withdrawable(state: ExchangeState, account: AccountState) -> int:
    """The cash that an account does not need, and has not gained today. O(positions)."""
    ledger, rules = state.ledger, state.rules
    assert ledger is not None, "nobody counts"
    if _has_margin_call(account):
        return 0
    free, at_cost = available_cash(account, rules), rules.pays_out_at_cost
    held = account.positions.values()
    is_house = account.account_type == _HOUSE
    if is_house:  # it may spend freely, but can withdraw only its cash
        free = max(account.cash, 0)
    if account.account_type != _MARGIN:
        if not rules.withholds_gains:
            return free
        gain = _gain_of_the_day(state, account)
        if is_house:
            most = min(worth_of(account), account.equity_before) if at_cost else free
        else:  # after a bust it may owe shares, which its cash covers
            owed = [each for each in held if each.quantity < 0]
            most = free + sum(map(value_of, owed)) if at_cost else free
            free += sum(each.quantity * each.high for each in owed)
        return max(min(free - gain, most), 0)
    credit = credit_of(account, rules)
    if at_cost:
        needed = account.need + account.held_fees() + sum(map(credit_beyond_cost, held))
        free = min(free, max(_cautious_equity(account) - needed, 0))
        credit = min(credit, worth_of(account))
    above_minimum = credit - ledger.usual_rates(account).min_equity
    own = 0 if _borrows_shares(account) else account.cash - account.held_buys - account.held_fees()
    return min(free, max(above_minimum, own, 0))


def settled_part(state: ExchangeState, account: AccountState, free: int, unsettled: int) -> int:
    """The part of `withdrawable` that remains without the money that has not settled. A margin
    account may borrow beyond its cash, but not against that money or what it awaits for nothing."""
    if account.account_type == _CASH and account.held_buys:  # they need cash that is in time
        free = min(free, available_to_buy(state, account))
    means = _own_cash(state, account)
    if free > means:
        means = max(means, free - credit_of_awaited_shares(state, account))
    return min(free, max(means - unsettled, 0))


def surplus(state: ExchangeState, account: AccountState) -> int:
    """The settled cash that a sub-account can spare. Below 0, it lacks so
    much before it could spare any. Cash raises each bound of `withdrawable` by its amount, so this
    is the result with plenty of cash, less that cash."""
    account.pay(_PLENTY)
    try:
        free, unsettled = withdrawable(state, account), unsettled_cash(state, account)
        return free and settled_part(state, account, free, unsettled) - _PLENTY
    finally:
        account.pay(-_PLENTY)


def _own_cash(state: ExchangeState, account: AccountState) -> int:
    """The cash of a margin account beyond the shares that it owes. Otherwise a receivable could
    secure its short positions, while their proceeds leave."""
    if account.account_type != _MARGIN or not follows_ledger(state):
        return account.cash
    return account.cash + sum(min(value_of(each), 0) for each in account.positions.values())


def _has_margin_call(account: AccountState) -> bool:
    """A call lasts until the equity is well above the margin. Until then nothing is spare."""
    return account.is_called and account.account_type == _MARGIN


def _refusal_by_the_call(account: AccountState) -> str:
    return f"{account.name} has a call, so assets cannot be withdrawn: see `exchange risk calls`"


def _borrows_shares(account: AccountState) -> bool:
    return any(each.open_sell > each.quantity for each in account.positions.values())


def refusal_of_payout(state: ExchangeState, account: AccountState, amount: int) -> str:
    """Return why `amount`, which is above 0, cannot leave an account, or ""."""
    ledger, rules = state.ledger, state.rules
    assert ledger is not None, "nobody counts"
    free = withdrawable(state, account)
    unsettled = unsettled_cash(state, account)
    settled = settled_part(state, account, free, unsettled)
    is_all_cash = rules.pays_out_at_cost and unsettled and settled == account.cash - unsettled
    if settled < (amount if is_all_cash else min(amount, free)):
        return refusal_of_cash(state, account, amount, settled)
    if amount <= free:
        return _refusal_by_the_firm(ledger, account, amount, rules)
    if _has_margin_call(account):
        return _refusal_by_the_call(account)
    text = format_exactly if rules.withholds_gains else format_amount
    problem = (
        f"{account.name} has {text(free)} that no open order and no position needs: "
        f"{text(amount)} cannot be withdrawn"
    )
    if state.partitions.peers and state.clearing.switches.settled_cash:
        problem += ". Proceeds in other partitions count when they have settled"
    if rules.pays_out_at_cost and _is_held_by_cost(account, amount):
        return f"{problem}. A position counts at its cost until it is closed"
    has_gain = account.equity > min(_cautious_equity(account), account.equity_before)
    if rules.pays_out_at_cost and account.account_type != _MARGIN:
        has_gain = _gain_of_the_day(state, account) > 0
    if rules.withholds_gains and has_gain:
        return f"{problem}. Gains of the day can be withdrawn after the close"
    return problem


def _is_held_by_cost(account: AccountState, amount: int) -> bool:
    """Whether counting positions at their cost is a cause for which `amount` cannot leave."""
    if account.account_type == _MARGIN:
        return worth_of(account) < _cautious_equity(account)
    if account.account_type == _HOUSE:
        return worth_of(account) < min(amount, account.cash, _cautious_equity(account))
    owed = (each for each in account.positions.values() if each.quantity < 0)
    return any(value_of(each) < each.quantity * each.high for each in owed)


def _refusal_until_paid(state: ExchangeState, account: AccountState, means: int) -> str:
    """No shares leave while unsettled proceeds exceed an account's cash or spare credit."""
    unsettled = unsettled_cash(state, account)
    if (spent := min(unsettled, unsettled - means)) <= 0:
        return ""
    return (
        f"{account.name} has spent {format_exactly(spent)} of proceeds that have not settled: "
        "no shares can leave until these settle, or a deposit replaces them"
    )


def refusal_of_removal(
    state: ExchangeState, account: AccountState, symbol: str, shares: int
) -> str:
    """Return why so many shares of an instrument cannot move to another account, or "". They must
    be free and settled, and leave enough for the margin and for the gains of the day."""
    ledger, rules = state.ledger, state.rules
    assert ledger is not None, "nobody counts"
    position = account.positions.get(symbol)
    free = 0 if position is None else max(position.quantity - position.open_sell, 0)
    if position is None or shares > free:
        return f"{account.name} has {free:,} {symbol} that no open sale holds, not {shares:,}"
    if problem := refusal_of_shares(state, position, shares):
        return problem
    is_margin, at_cost = account.account_type == _MARGIN, rules.pays_out_at_cost
    if not is_margin and (problem := _refusal_until_paid(state, account, account.cash)):
        return problem
    if account.account_type == _HOUSE and not at_cost:
        return ""
    credit, need = _credit_without(ledger, position, shares, rules)
    if credit < need:
        return (
            f"without {shares:,} {symbol}, {account.name} has {format_amount(credit)} of equity "
            f"apart from the gains of the day, and needs {format_due(need)}: move fewer shares, "
            "or wait for the close"
        )
    if _has_margin_call(account):
        return _refusal_by_the_call(account)
    if not at_cost:
        return _refusal_by_the_firm(ledger, account, shares * position.close, rules)
    value = share(value_of(position), shares, position.quantity)
    spare = _spare_at_cost(ledger, position, shares, value)
    if spare < 0:
        return (
            f"without {shares:,} {symbol}, {account.name} lacks {format_due(-spare)}, because its "
            "positions count at no more than their cost: move fewer shares, or deposit that"
        )
    lent = min(spare, credit - need) - credit_of_awaited_shares(state, account)
    means = max(_own_cash(state, account), lent)
    problem = _refusal_until_paid(state, account, means) if is_margin else ""
    return problem or _refusal_by_the_firm(ledger, account, value, rules)


def _credit_without(
    ledger: Ledger, position: Position, shares: int, rules: Rules
) -> tuple[int, int]:
    """The credit of an account without so many shares, and the least that it needs."""
    account = position.account
    if account.account_type == _HOUSE:
        return 0, 0
    credit = account.equity - shares * position.mark
    if rules.withholds_gains:
        confirmed = _cautious_equity(account) - shares * position.low
        credit = min(confirmed, account.equity_before - shares * max(position.mark, position.high))
    return credit, max(_needs_without(ledger, position, shares))


def _needs_without(ledger: Ledger, position: Position, shares: int) -> tuple[int, int]:
    """The initial margin of an account without so many shares, and its minimum equity."""
    account = position.account
    if account.account_type != _MARGIN:
        return 0, 0
    freed = position.outcome(True)[1] - position.rates.initial_long(shares * position.mark)
    need = account.need - position.need + max(freed, position.outcome(False)[1])
    borrows = account.held_buys > account.cash or _borrows_shares(account)
    return need + account.held_fees(), ledger.usual_rates(account).min_equity if borrows else 0


def _spare_at_cost(ledger: Ledger, position: Position, shares: int, value: int) -> int:
    """What an account has beyond its needs without so many shares, which count for `value`."""
    account = position.account
    worth = worth_of(account) - value
    if account.account_type != _MARGIN:
        return worth
    need, minimum = _needs_without(ledger, position, shares)
    beyond = sum(map(credit_beyond_cost, account.positions.values()))
    beyond -= share(credit_beyond_cost(position), shares, position.quantity)
    spare = _cautious_equity(account) - shares * position.low - beyond - need
    return min(spare, worth - minimum) if minimum else spare


def _refusal_by_the_firm(ledger: Ledger, account: AccountState, value: int, rules: Rules) -> str:
    """Keep in a firm what covers the debts of its accounts. Otherwise one account could lose to
    another on purpose, and leave the debt behind. An account in debt has a call, unless it is a
    house account. O(calls + accounts of the firm), and the positions of those that it counts."""
    at_cost, firm, calls = rules.pays_out_at_cost, account.firm, ledger.calls
    if not rules.withholds_gains or (account.account_type == _HOUSE and not at_cost):
        return ""
    worth, members = worth_of if at_cost else worth_at_the_close, ledger.accounts_in(firm)
    in_doubt = [ledger.accounts[name] for name in chain(calls.open, calls.unconfirmed)]
    if at_cost:
        in_doubt = [*{*in_doubt, *(each for each in members if each.account_type == _HOUSE)}]
    debts = -sum(min(worth(each), 0) for each in in_doubt if each.firm is firm)
    if not debts:
        return ""
    cover = 0
    for each in members:
        if at_cost or each.account_type != _HOUSE:
            cover += max(worth(each), 0)
            if cover >= debts + value:
                return ""
    return (
        f"accounts of firm {firm.name} owe {format_due(debts)}, and its other accounts are "
        f"worth {format_amount(cover)}: {format_exactly(value)} cannot leave. "
        "`exchange risk calls` lists the debts"
    )
