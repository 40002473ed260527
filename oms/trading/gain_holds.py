"""Gains stay in their account while an account that may have lost them is not covered. See
"Withdrawals" in docs/reference/margin.md.

At one price, the results of all trades in an instrument sum to 0. So whatever an account has lost
there at the credit values, the others who traded it on that day have gained. An account that passes
a held gain on is uncovered itself, which holds the gains of its partners.
"""

from __future__ import annotations

from collections import Counter
from operator import add
from typing import Final

from replicated_exchange.oms.accounts.ledger import AccountState, Position
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.gain_holds import GainHolds, Market, Stake
from replicated_exchange.oms.state.receivables import CASH
from replicated_exchange.oms.trading.settlement_receivables import follows_ledger, open_amounts
from replicated_exchange.oms.version import Rules

MARKETS_MAX: Final = 30
"""Of one instrument. Further days join the latest, which bounds the stakes of an account."""
_STAKE_UNITS: Final = 2


def follow_rules(state: ExchangeState, rules: Rules) -> None:
    """Apply the next commands under these rules. The first entry that lends at the mark costs
    O(positions), and all that is unsettled then counts as traded on that day."""
    state.rules, ledger = rules, state.ledger
    if ledger is None or ledger.lends_at_marks == rules.lends_at_marks:
        return
    ledger.set_lending(rules.lends_at_marks)
    state.gain_holds = GainHolds()
    for account in ledger.roster if follows_ledger(state) else ():
        for (_, symbol, asset), amount in open_amounts(state.receivables, account).items():
            if symbol in ledger.securities:
                position = account.position_in(ledger.securities[asset or symbol])
                position.shift_base(*((0, amount) if asset == CASH else (-amount, 0)))


def cover_of(position: Position, price: int) -> int:
    """The value of a position beyond its maintenance margin. Held shares are never a burden."""
    cover = position.quantity * price - position.rates.maintenance(position.quantity, price)
    return max(cover, 0) if position.quantity > 0 else cover


def gain_of_the_day(account: AccountState) -> int:
    """What the trades since the close have gained, after their fees. Shares that they have added to
    a position count as that position does. O(positions)."""
    gain = min(account.fees_before - account.fees_paid, 0)
    for each in account.positions.values():
        shares, money = each.day_trades()
        if shares:
            added = sorted((0, shares, each.quantity))[1]
            value = each.security.credit_values_for(account)[shares > 0]
            money += added * each.payout_price + (shares - added) * value
        gain += money
    return max(gain, 0)


def _held_in(holds: GainHolds, at: Market, stake: Stake, rise: int) -> int:
    return min(stake.gain + rise, holds.lacks[at[0]][at[1]] - stake.lack)


def held_gains(state: ExchangeState, name: str) -> int:
    """The gains of earlier days that an account must keep. O(its stakes)."""
    holds = state.gain_holds
    stakes, rise = holds.stakes_of(name), holds.rises.get(name, 0)
    gains = sum(each.gain for each in stakes.values()) + rise
    if state.ledger and state.ledger.sweep and state.ledger.sweep.closes:
        return gains  # the close has yet to find all uncovered accounts
    held = sum(_held_in(holds, *each, rise) for each in stakes.items())
    return min(held, gains, holds.total - holds.uncovered.get(name, 0))


def close_account(state: ExchangeState, account: AccountState) -> int:
    """Record what an account has gained today and what it leaves uncovered. The sweep of the close
    has revalued it, and has not yet passed it. Return the units of work."""
    holds, name = state.gain_holds, account.name
    stakes, rise = holds.stakes_of(name), holds.rises.pop(name, 0)
    holds.stakes.pop(name, None)
    cover, step, gains = _end_day(account)
    lack, was_uncovered = _lack(state, account, cover), name in holds.uncovered
    holds.set_uncovered(name, lack or 0)
    if not (stakes or gains):
        return 0
    rise = rise if stakes else 0
    stakes = {at: _revalued(state, account, at[0], each) for at, each in stakes.items()}
    kept = {at: _held_in(holds, at, each, rise) for at, each in stakes.items()}
    liable = {at for at, each in stakes.items() if each.lack}
    for symbol, today in sorted(gains):
        lacks = holds.lacks.setdefault(symbol, Counter())
        at = symbol, holds.closes if len(lacks) < MARKETS_MAX else max(lacks)
        stakes[at] = Stake(*map(add, stakes[at], today)) if at in stakes else today
        kept[at] = kept.get(at, 0) + today.gain
        liable.add(at)
    total = sum(kept.values())
    if was_uncovered or (lack is not None and lack + total > 0):
        rise += step
    for at, each in stakes.items():
        new = max(lack + total - kept[at], 0) if lack is not None and at in liable else 0
        holds.lacks[at[0]][at[1]] += new - each.lack
        if each.gain or new or rise:
            holds.stakes.setdefault(name, {})[at] = each._replace(lack=new)
    if rise:
        holds.rises[name] = rise
    return _STAKE_UNITS * len(stakes)


def _revalued(state: ExchangeState, account: AccountState, symbol: str, stake: Stake) -> Stake:
    """A buyer has gained nothing from a fall that lasts. So its shares count at the short value
    again once that has reached the close. A ratio of two values is not changed by a split."""
    assert state.ledger is not None, "nobody counts"
    security = state.ledger.securities[symbol]
    if not stake.value or security.has_ended:
        return stake
    value = stake.value * security.short_value // max(security.credit_values_for(account)[1], 1)
    most = max(stake.rest + value, 0) if security.short_value == security.close else stake.gain
    return stake._replace(gain=min(stake.gain, most), value=value)


def _end_day(account: AccountState) -> tuple[int, int, list[tuple[str, Stake]]]:
    """Return the cover at the new credit values, what their step adds to the positions, and the
    stake in each instrument that the account has traded."""
    cover, step, gains = account.cash, 0, []
    for symbol, each in account.positions.items():
        security = each.security
        if each.quantity:
            price = security.long_value if each.quantity > 0 else security.short_value
            cover += cover_of(each, price)
            step += max(each.quantity * (price - each.credit_value), 0)
        shares, money = each.day_trades()
        if shares or money:
            gain = max(each.end_trades(security.credit_values_for(account)), 0)
            parts = (shares * security.short_value, money) if shares > 0 and gain else (0, gain)
            gains.append((symbol, Stake(gain, 0, *parts)))
    return cover, step, gains


def _lack(state: ExchangeState, account: AccountState, cover: int) -> int | None:
    """The deposit that would cover an account; below 0, it has so much more. Without settled cash,
    a house account that is a whole firm clears its trades elsewhere, and has None."""
    is_member = account.account_type == AccountType.HOUSE
    is_member = is_member and len(state.accounts_of[account.firm.name]) == 1
    if is_member and not state.clearing.switches.settled_cash:
        return None
    member = state.clearing.members.get(account.name)
    credit = member.credit if member else 0
    before = state.gain_holds.uncovered.get(account.name)
    if before and account.account_type != AccountType.MARGIN:
        is_short = any(each.quantity < 0 for each in account.positions.values())
        if is_short or account.cash + credit < 0:  # nobody has lent it this, so no price covers it
            return max(-cover - credit, before)
    return -cover - credit


def end_close(state: ExchangeState) -> None:
    """End the markets in which all accounts are covered. O(markets)."""
    holds = state.gain_holds
    if holds.total:
        holds.closes += 1
        holds.lacks = {symbol: left for symbol, each in holds.lacks.items() if (left := +each)}
    else:
        state.gain_holds = GainHolds()


def debtors_behind_holds(state: ExchangeState) -> list[str]:
    """The uncovered accounts for which gains of others wait, and which need an operator. A margin
    account with equity is covered by time or by its liquidation. O(stakes) while there are any."""
    holds, accounts = state.gain_holds, state.ledger.accounts if state.ledger else {}
    uncovered = (accounts[name] for name in holds.uncovered)
    debtors = [
        each.name
        for each in uncovered
        if each.equity < 0 or each.account_type != AccountType.MARGIN
    ]
    waiting = {
        at
        for name in (holds.stakes if debtors else ())
        for at, each in holds.stakes_of(name).items()
        if _held_in(holds, at, each, holds.rises.get(name, 0))
    }
    return [
        name
        for name in debtors
        if any(each.lack and at in waiting for at, each in holds.stakes_of(name).items())
    ]
