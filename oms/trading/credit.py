"""What an account can buy, and what may leave it. Gains of the day stay in the account until the
close confirms them. See docs/margin.md."""

from __future__ import annotations

from itertools import chain
from typing import Final

from oms.accounts.ledger import AccountState, Ledger, Position
from oms.accounts.limits import AccountType
from oms.price import BASIS_POINTS, format_amount, format_due, format_exactly
from oms.settlement_dates import date_text
from oms.state.clearing import NEXT_RUN
from oms.state.exchange_state import ExchangeState
from oms.trading.account_checks import available_cash
from oms.trading.margin_checks import credit_of
from oms.trading.settled_cash import absent_shares, unsettled_cash, unsettled_purchases
from oms.version import Rules

_MARGIN: Final = int(AccountType.MARGIN)
_HOUSE: Final = int(AccountType.HOUSE)


def buying_power(ledger: Ledger, account: AccountState, rules: Rules) -> int:
    """The value that an account can buy at the usual rate; -1 if it is not checked."""
    if _has_margin_call(account):
        return 0
    available = available_cash(account, rules)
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


def withdrawable(ledger: Ledger, account: AccountState, rules: Rules) -> int:
    """The cash that an account does not need, and has not gained today. O(positions)."""
    if _has_margin_call(account):
        return 0
    free = available_cash(account, rules)
    if account.account_type == _HOUSE:  # it may spend freely, but can withdraw only its cash
        free = max(account.cash, 0)
    if account.account_type != _MARGIN:
        if not rules.withholds_gains:
            return free
        equity = _cautious_equity(account)
        if account.account_type != _HOUSE:  # after a bust it may owe shares, which its cash covers
            held = account.positions.values()
            free += sum(each.quantity * each.high for each in held if each.quantity < 0)
        return max(free - max(equity - account.equity_before, 0), 0)
    above_minimum = credit_of(account, rules) - ledger.usual_rates(account).min_equity
    own = 0 if _borrows_shares(account) else account.cash - account.held_buys - account.held_fees()
    return min(free, max(above_minimum, own, 0))


def settled_part(account: AccountState, free: int, unsettled: int) -> int:
    """The part of `withdrawable` that remains without the money that has not settled. A margin
    account may borrow beyond its cash, but not against that money."""
    return min(free, max(max(account.cash, free) - unsettled, 0))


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
    free = withdrawable(ledger, account, rules)
    unsettled = unsettled_cash(state, account)
    if (settled := settled_part(account, free, unsettled)) < min(amount, free):
        return _refusal_until_settled(state, account, amount, settled, unsettled)
    if amount <= free:
        return _refusal_by_the_firm(ledger, account, amount, rules)
    if _has_margin_call(account):
        return _refusal_by_the_call(account)
    text = format_exactly if rules.withholds_gains else format_amount
    problem = (
        f"{account.name} has {text(free)} that no open order and no position needs: "
        f"{text(amount)} cannot be withdrawn"
    )
    if rules.withholds_gains and account.equity > min(
        _cautious_equity(account), account.equity_before
    ):
        return f"{problem}. Gains of the day can be withdrawn after the close"
    return problem


def _refusal_until_settled(
    state: ExchangeState, account: AccountState, amount: int, settled: int, unsettled: int
) -> str:
    clearing = state.clearing
    dates = (date for date, due in clearing.unsettled.items() if due.get(account.name, 0) > 0)
    last = max(dates, default=NEXT_RUN)
    advice = _how_to_settle(state)
    if last > max(clearing.due_dates, default=NEXT_RUN):  # a dividend, which outlasts all trades
        advice = f"Some of them settle in the run of {date_text(last)}"
    return (
        f"{account.name} has {format_exactly(settled)} of settled cash to spare, and "
        f"{format_exactly(unsettled)} of its proceeds have not settled: {format_exactly(amount)} "
        f"cannot be withdrawn. {advice}"
    )


def _how_to_settle(state: ExchangeState) -> str:
    if state.clearing.switches.automatic and (state.trading_day.date or state.dates.date):
        return "Wait for the settlement date"
    return "After the close, settle them with `exchange clearing settle`"


def _refusal_until_paid(state: ExchangeState, position: Position, shares: int) -> str:
    """Shares leave only after their purchase has settled, and was paid with settled cash."""
    account, symbol = position.account, position.security.symbol
    due = unsettled_purchases(state, position)
    if shares > (settled := max(position.quantity - position.open_sell - due, 0)):
        return (
            f"{account.name} has {settled:,} settled {symbol} to spare, and purchases of {due:,} "
            f"have not settled: {shares:,} cannot leave. {_how_to_settle(state)}"
        )
    if shares > settled - (absent := absent_shares(state, position)):
        return (
            f"{account.name} has {max(settled - absent, 0):,} settled {symbol} to spare, and "
            f"{absent:,} are lent or not delivered: {shares:,} cannot leave. "
            f"`exchange clearing balances {account.name}` shows where they are"
        )
    unsettled = 0 if account.account_type == _MARGIN else unsettled_cash(state, account)
    if (spent := min(unsettled, unsettled - account.cash)) > 0:
        return (
            f"{account.name} has spent {format_exactly(spent)} of proceeds that have not settled: "
            "no shares can leave until these settle, or a deposit replaces them"
        )
    return ""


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
    if problem := _refusal_until_paid(state, position, shares):
        return problem
    if account.account_type == _HOUSE:
        return ""
    value = shares * position.close
    credit = account.equity
    if rules.withholds_gains:
        confirmed = _cautious_equity(account) - shares * position.low
        credit = min(confirmed, account.equity_before - shares * max(position.mark, position.high))
    else:
        credit -= shares * position.mark
    need = 0
    if account.account_type == _MARGIN:
        rates = position.rates
        freed = position.outcome(True)[1] - rates.initial_long(shares * position.mark)
        sold_short = position.outcome(False)[1]
        need = account.need - position.need + max(freed, sold_short) + account.held_fees()
        if account.held_buys > account.cash or _borrows_shares(account):
            need = max(need, ledger.usual_rates(account).min_equity)
    if credit < need:
        return (
            f"without {shares:,} {symbol}, {account.name} has {format_amount(credit)} of equity "
            f"apart from the gains of the day, and needs {format_due(need)}: move fewer shares, "
            "or wait for the close"
        )
    if _has_margin_call(account):
        return _refusal_by_the_call(account)
    return _refusal_by_the_firm(ledger, account, value, rules)


def _refusal_by_the_firm(ledger: Ledger, account: AccountState, value: int, rules: Rules) -> str:
    """Keep in a firm what covers the debts of its accounts. Otherwise one account could lose to
    another on purpose, and leave the debt behind. O(calls), and with a debt O(its accounts)."""
    if not rules.withholds_gains or account.account_type == _HOUSE:
        return ""
    firm, calls = account.firm, ledger.calls
    in_doubt = (ledger.accounts[name] for name in chain(calls.open, calls.unconfirmed))
    worths = (worth_at_the_close(each) for each in in_doubt if each.firm is firm)
    debts = -sum(worth for worth in worths if worth < 0)
    if not debts:
        return ""
    cover = 0
    for each in ledger.accounts_in(firm):
        if each.account_type != _HOUSE:
            cover += max(worth_at_the_close(each), 0)
            if cover >= debts + value:
                return ""
    return (
        f"accounts of firm {firm.name} owe {format_due(debts)}, and its other accounts are "
        f"worth {format_amount(cover)}: {format_exactly(value)} cannot leave. "
        "`exchange risk calls` lists the debts"
    )
