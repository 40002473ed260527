"""What an account can buy, and what may leave it. Orders get credit at the marks, and payouts only
at the credit values. See docs/reference/margin.md."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from replicated_exchange.oms.accounts.ledger import AccountState, Position
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.accounts.payout_texts import withheld_rows
from replicated_exchange.oms.price import (
    BASIS_POINTS,
    format_amount,
    format_due,
    format_exactly,
    format_price,
)
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading import credit_old_rules as old_rules
from replicated_exchange.oms.trading.account_checks import available_cash, available_to_buy
from replicated_exchange.oms.trading.gain_holds import cover_of, gain_of_the_day, held_gains
from replicated_exchange.oms.trading.margin_checks import borrows_shares, credit_of, unborrowed_cash
from replicated_exchange.oms.trading.settlement_pending import (
    refusal_of_cash,
    refusal_of_shares,
    unsettled_cash,
)
from replicated_exchange.oms.trading.settlement_receivables import (
    credit_of_awaited_shares,
    follows_ledger,
)

_CASH: Final = int(AccountType.CASH)
_MARGIN: Final = int(AccountType.MARGIN)
_PLENTY: Final = 2**96


def buying_power(state: ExchangeState, account: AccountState) -> int:
    """The value that an account can buy at the usual rate; -1 if it is not checked."""
    ledger, rules = state.ledger, state.rules
    assert ledger is not None, "nobody counts"
    is_called = account.is_called and account.account_type == _CASH and account.lends_at_marks
    if is_called or _has_margin_call(account):
        return 0
    available = available_to_buy(state, account)
    if account.account_type != _MARGIN:
        return available
    rates = ledger.usual_rates(account)
    power = available * BASIS_POINTS // rates.initial_long_bps
    if credit_of(account, rules) < rates.min_equity:
        power = min(power, max(account.cash - account.held_buys - account.held_fees(), 0))
    return max(power, unborrowed_cash(account)) if account.lends_at_marks else power


def _worth(account: AccountState) -> int:
    """Cash plus positions at their payout prices. O(positions)."""
    held = account.positions.values()
    return account.cash + sum(each.quantity * each.payout_price for each in held)


def _counted(position: Position, price: int) -> int:
    """The value of a position at this price, less the margin that a payout leaves for it."""
    shares, rates = position.quantity, position.rates
    if position.account.account_type != _MARGIN:
        return cover_of(position, price)
    if shares < 0:
        return shares * price - rates.initial_short(-shares, -shares * price)
    return shares * price - rates.initial_long(shares * price)


def _lag(position: Position) -> int:
    """How much less a position counts for a payout than it would at its mark."""
    if not position.quantity or (price := position.payout_price) == position.mark:
        return 0
    return max(_counted(position, position.mark) - _counted(position, price), 0)


def _withheld(state: ExchangeState, account: AccountState) -> tuple[int, int, int]:
    """The gain of the day, the lag of the credit values, and the held gains. O(positions)."""
    lag = sum(map(_lag, account.positions.values()))
    return gain_of_the_day(account), lag, held_gains(state, account.name)


def _real_part(account: AccountState, gain: int) -> int:
    """The rest of a gain of the day exists only at the credit values."""
    return sorted((0, account.equity - account.equity_before, gain))[1]


def withheld(state: ExchangeState, account: AccountState) -> tuple[int, ...]:
    """`AccountReported.withheld`: by how much each cause lowers `withdrawable`. The cause that
    lasts longest counts first."""
    if not account.lends_at_marks or _has_margin_call(account):
        return ()
    gain, lag, held = _withheld(state, account)
    if not (gain or lag or held):
        return ()
    steps = (0, 0, 0), (0, 0, held), (gain - _real_part(account, gain), lag, held)
    whole, unheld, confirmed = (_free_cash(state, account, *each) for each in steps)
    amounts = confirmed - withdrawable(state, account), unheld - confirmed, whole - unheld
    return amounts if any(amounts) else ()


def _excess(account: AccountState) -> int:
    """The equity beyond the margin, at the marks."""
    if account.account_type == _MARGIN:
        return account.equity - account.need - account.held_fees()
    return account.cash + sum(cover_of(each, each.mark) for each in account.positions.values())


def _above_minimum(state: ExchangeState, account: AccountState) -> int:
    assert state.ledger is not None, "nobody counts"
    return _worth(account) - state.ledger.usual_rates(account).min_equity


def _free_cash(state: ExchangeState, account: AccountState, gain: int, lag: int, held: int) -> int:
    own = account.cash - account.held_buys - account.held_fees()
    if account.account_type == _MARGIN:
        most = max(_above_minimum(state, account), 0 if borrows_shares(account) else own)
    elif account.account_type == _CASH:  # after a bust it may owe shares, which its cash covers
        most = own + _owed_shares(account) - gain
    else:
        most = account.cash - gain
    return max(min(most, _excess(account) - gain - lag - held), 0)


def withdrawable(state: ExchangeState, account: AccountState) -> int:
    """The cash that an account does not need, and that is not withheld. O(positions)."""
    if _has_margin_call(account):
        return 0
    if not account.lends_at_marks:
        return old_rules.withdrawable(state, account)
    free = min(
        _free_cash(state, account, *_withheld(state, account)), max(account.equity_before, 0)
    )
    return min(free, available_cash(account)) if account.account_type == _MARGIN else free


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
    return account.cash + _owed_shares(account)


def _owed_shares(account: AccountState) -> int:
    """The value of the short positions for a payout, which is below 0."""
    owed = (each for each in account.positions.values() if each.quantity < 0)
    if account.lends_at_marks:
        return sum(each.quantity * each.payout_price for each in owed)
    return sum(map(old_rules.value_of, owed))


def _has_margin_call(account: AccountState) -> bool:
    """A call lasts until the equity is well above the margin. Until then nothing is spare."""
    return account.is_called and account.account_type == _MARGIN


def _refusal_by_the_call(account: AccountState) -> str:
    return f"{account.name} has a call, so assets cannot be withdrawn: see `exchange risk calls`"


def refusal_of_payout(state: ExchangeState, account: AccountState, amount: int) -> str:
    """Return why `amount`, which is above 0, cannot leave an account, or ""."""
    ledger, rules = state.ledger, state.rules
    assert ledger is not None, "nobody counts"
    free = withdrawable(state, account)
    unsettled = unsettled_cash(state, account)
    settled = settled_part(state, account, free, unsettled)
    is_all_cash = rules.pays_out_at_cost and unsettled and settled == account.cash - unsettled
    may_fail = rules.guarantees_settlement and account.account_type == AccountType.HOUSE
    needs_proceeds = may_fail and unsettled and amount > account.cash - unsettled
    if settled < (amount if is_all_cash or needs_proceeds else min(amount, free)):
        return refusal_of_cash(state, account, amount, settled)
    if amount <= free:
        return old_rules.refusal_by_the_firm(ledger, account, amount, rules)
    if _has_margin_call(account):
        return _refusal_by_the_call(account)
    text = format_exactly if rules.withholds_gains else format_amount
    problem = (
        f"{account.name} has {text(free)} that no open order and no position needs: "
        f"{text(amount)} cannot be withdrawn"
    )
    if state.partitions.peers and state.clearing.switches.settled_cash:
        problem += ". Proceeds in other partitions count when they have settled"
    if account.lends_at_marks:
        return problem + _causes(state, account, withheld(state, account))
    return old_rules.with_cause(state, account, amount, problem)


def _lagging(position: Position) -> tuple[int, str, int, int]:
    """The lag of a position or else of its trades of the day, the symbol, and both prices."""
    lag, price = _lag(position), position.payout_price
    if not lag:
        shares, _ = position.day_trades()
        price = position.security.credit_values_for(position.account)[shares > 0]
        lag = shares * (price - position.mark)
    return lag, position.security.symbol, price, position.mark


def _causes(state: ExchangeState, account: AccountState, amounts: tuple[int, ...]) -> str:
    """The sentences about withheld amounts, with the credit value that lags most."""
    text = "".join(f". {sentence}" for _, _, sentence in withheld_rows(amounts))
    if amounts and amounts[1] and (most := max(map(_lagging, account.positions.values())))[0] > 0:
        _, symbol, price, mark = most
        text += (
            f". {symbol} counts at {format_price(price)} instead of "
            f"{format_price(mark)}, and a step is "
            f"{format_amount(state.mark_rules.credit_step_bps * 100)} %"
        )
    return text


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
    be free and settled, and leave enough for the margin and for all that is withheld."""
    ledger, rules = state.ledger, state.rules
    assert ledger is not None, "nobody counts"
    position = account.positions.get(symbol)
    free = 0 if position is None else max(position.quantity - position.open_sell, 0)
    if position is None or shares > free:
        return f"{account.name} has {free:,} {symbol} that no open sale holds, not {shares:,}"
    if problem := refusal_of_shares(state, position, shares):
        return problem
    is_margin = account.account_type == _MARGIN
    if not is_margin and (problem := _refusal_until_paid(state, account, account.cash)):
        return problem
    if account.lends_at_marks:
        with without_shares(position, shares):
            problem, spare = _judge_rest(state, account, f"without {shares:,} {symbol}")
    else:
        problem, spare = old_rules.judge_removal(ledger, position, shares, rules)
    if problem:
        return problem
    if _has_margin_call(account):
        return _refusal_by_the_call(account)
    if is_margin and rules.pays_out_at_cost:
        means = max(_own_cash(state, account), spare - credit_of_awaited_shares(state, account))
        problem = _refusal_until_paid(state, account, means)
    return problem or old_rules.refusal_of_shares_by_the_firm(ledger, position, shares, rules)


@contextmanager
def without_shares(position: Position, shares: int) -> Iterator[None]:
    """Count an account as if so many shares had left it."""

    def add(more: int) -> None:
        position.quantity += more
        position.shift_base(more, 0)
        position.account.equity += more * position.mark
        if position.account.tracks_margin:
            position.update_margin()

    add(-shares)
    try:
        yield
    finally:
        add(shares)


def _judge_rest(state: ExchangeState, account: AccountState, head: str) -> tuple[str, int]:
    """Return why an account has too little after shares have left, or "", and what it can spare."""
    gain, lag, held = _withheld(state, account)
    real = _real_part(account, gain)
    amounts = real, lag + gain - real, held
    spare = _excess(account) - sum(amounts)
    borrows = account.held_buys > account.cash or borrows_shares(account)
    if account.account_type == _MARGIN and borrows:
        spare = min(spare, _above_minimum(state, account))
    if spare >= 0:
        return "", spare
    problem = f"{account.name} lacks {format_due(-spare)}: move fewer shares, or deposit that"
    return f"{head}, {problem}{_causes(state, account, amounts)}", spare
