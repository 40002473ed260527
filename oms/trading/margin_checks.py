"""The checks of an order against the credit of its account: margin, concentration and sector.

An order counts at the worst price at which it can trade. See docs/rules/margin.md.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.accounts.figures import NOTHING, Figures, added
from replicated_exchange.oms.accounts.ledger import AccountState, Position
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.events import RejectReason
from replicated_exchange.oms.price import BASIS_POINTS, format_amount, format_price
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order, limit_of, terms_of
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.trading import margin_old_rules as old_rules
from replicated_exchange.oms.trading.margin_refusals import margin_refused, refusal_of_exposure
from replicated_exchange.oms.trading.risk import Refusal
from replicated_exchange.oms.version import Rules

_MARGIN: Final = int(AccountType.MARGIN)


def credit_of(account: AccountState, rules: Rules, rest: Figures = NOTHING) -> int:
    """The equity that new orders can draw on, together with these other sub-accounts."""
    if account.lends_at_credit_values or not rules.withholds_gains:
        return account.equity + rest.equity
    return old_rules.credit_without_gains(account, rest)


def borrows_shares(account: AccountState) -> bool:
    return any(each.open_sell > each.quantity for each in account.positions.values())


def cash_for_shorts(account: AccountState) -> int:
    """The cash of a margin account that its short sales need. With the rest it can buy without a
    loan. A fall since the close frees none. O(positions)."""
    cash = 0
    for each in account.positions.values():
        if each.open_sell > each.quantity:
            cash += each.outcome(False)[1] - min(each.quantity, 0) * max(each.mark, each.close)
    return cash


def need_of(account: AccountState, rules: Rules) -> int:
    """The initial margin of all positions and open orders."""
    return account.need if rules.margin_at_worst_price else old_rules.need_at_the_mark(account)


def loss_of_order(
    position: Position, order: Order, shares: int, held_price: int, listing: Listing
) -> int:
    """The credit that so many shares of an arriving order can cost at once, by their price. A sale
    without a limit counts at the lower edge of the band, or at its stop price if that is lower."""
    if order.side == BUY:
        return shares * position.loss_per_share(held_price)
    lowest = limit_of(order)
    if not lowest:
        lowest = listing.auction_collar[0] if listing.collects else listing.band_low
        lowest = max(min(lowest, terms_of(order).stop_price or lowest), 1)
    return shares * position.loss_per_share(-lowest)


def refusal_of_margin(
    state: ExchangeState,
    position: Position,
    side: int,
    shares: int,
    value: int,
    loss: int,
    is_open: bool = False,
    beside: tuple[Figures, int | None] | None = None,
) -> Refusal | None:
    """Check a signed change in the shares, the value and the loss of open orders. It passes if the
    orders of its side only close the position.

    `is_open` marks an order that was accepted earlier, and cannot wait for other partitions.
    `beside` has other sub-accounts that count too, and how much of their cash they may still spend
    themselves. That is None if they are not the whole rest of the account."""
    rules = state.rules
    if not rules.margin_at_worst_price:
        return old_rules.refusal_at_the_mark(position, side, shares)
    account, is_buy = position.account, side == BUY
    if position.only_closes(is_buy, shares) or max(shares, value, loss) <= 0:
        return None
    if beside is None and state.partitions.peers and rules.judges_whole_accounts:
        return _refusal_in_a_partition(state, position, (side, shares, value, loss), is_open)
    rest, spendable = beside or (NOTHING, 0)
    exposure, need = position.outcome(is_buy, shares, value, loss)
    other_exposure, other_need = position.outcome(not is_buy)
    own_credit, credit = credit_of(account, rules), credit_of(account, rules, rest)
    if account.account_type == _MARGIN:
        total = account.need - position.need + max(need, other_need)
        fees = account.held_fees(shares, value) if is_buy else account.held_fees()
        total += fees
        rises = total > account.need + account.held_fees()
        kept = spendable if spendable and total > own_credit else 0
        total += rest.need + rest.held_fees
        if is_buy and account.tariff is not None and account.lends_at_credit_values:
            total -= _loan_for_fees(position, shares, value, loss)
        left = account.cash - account.held_buys - value - fees
        left += rest.cash - rest.held_buys - rest.held_fees - kept
        if total > credit - kept and (rises or (shares > 0 and need > 0)):
            may_pay = is_buy and account.lends_at_marks and spendable is not None and left >= 0
            if not (may_pay and left >= cash_for_shorts(account) + rest.cash_for_shorts):
                cause = _cause_of_house_margin(position, is_buy, shares, value, loss)
                return margin_refused(account, total, credit - kept, cause)
        least = position.rates.min_equity
        if least and credit < least and not (is_buy and left >= 0) and (shares > 0 or is_buy):
            facts = f"{account.name}: {format_amount(least)} of equity needed to borrow"
            return RejectReason.BUYING_POWER, facts, format_amount(credit)
    exposure = max(exposure, other_exposure)
    if exposure <= position.exposure:
        return None
    of_sector = account.sectors.get(position.sector, 0) - position.exposure
    for sector, amount in rest.sectors:
        of_sector += amount if sector == position.sector else 0
    return refusal_of_exposure(position, exposure, of_sector + exposure, credit)


def _refusal_in_a_partition(
    state: ExchangeState, position: Position, change: tuple[int, int, int, int], is_open: bool
) -> Refusal | None:
    """A sub-account accepts by itself what it covers, also beside those that rely on it. Anything
    more needs the whole account."""
    partitions, name = state.partitions, position.account.name
    refusal = refusal_of_margin(state, position, *change, beside=(NOTHING, None))
    if refusal is None and not is_open and (dependents := partitions.dependents(name)):
        refusal = refusal_of_margin(state, position, *change, beside=(added(dependents), None))
    if refusal is None or not (is_open or partitions.has_all_answers(name)):
        return refusal
    if is_open:
        rest = partitions.rest_for_open_orders(name, state.last_time_ns), 0
    else:
        rest = partitions.rest_of(name), partitions.spendable_elsewhere(name)
    return refusal_of_margin(state, position, *change, beside=rest)


def _loan_for_fees(position: Position, shares: int, value: int, loss: int) -> int:
    """The buying power pays for fees as it does for shares, as far as the house margin allows."""
    account = position.account
    fees = account.held_fees(shares, value) - account.held_fees()
    _, at_the_rate, of_the_house = position.margins(True, shares, value, loss)
    loan = fees - fees * position.rates.initial_long_bps // BASIS_POINTS
    return max(min(loan, at_the_rate - of_the_house), 0)


def _cause_of_house_margin(position: Position, is_buy: bool, *change: int) -> str:
    _, at_the_rate, of_the_house = position.margins(is_buy, *change)
    if of_the_house <= at_the_rate:
        return ""
    price = position.low if is_buy else position.high
    name = "mark" if price == position.mark else "credit value"
    return f", as {position.security.symbol} counts at its {name} {format_price(price)}"
