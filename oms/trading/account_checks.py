"""Account checks: cash, margin, shares, limits and rates. They are the last checks of an order.

An accepted order is tied to its position, which then holds the order's possible cost. Only
increases are checked, so an account above a limit can always reduce. See
docs/rules/risk-limits.md.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.matching.types import BUY, FOR_AUCTIONS, MARKET, SELL
from replicated_exchange.oms.accounts.ledger import AccountState, Position, SessionGuard
from replicated_exchange.oms.accounts.limit_sums import DaySums
from replicated_exchange.oms.accounts.limits import AccountType, Scope, Status
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.events import RejectReason
from replicated_exchange.oms.events.kyc import KycState
from replicated_exchange.oms.price import BASIS_POINTS, format_amount
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS
from replicated_exchange.oms.state.sessions import Mandate, Session
from replicated_exchange.oms.state.trading_state import TRADING, Listing
from replicated_exchange.oms.trading.fees import late_text, refusal_of_fees
from replicated_exchange.oms.trading.margin_checks import (
    credit_of,
    loss_of_order,
    need_of,
    refusal_of_margin,
)
from replicated_exchange.oms.trading.partition_cash_shortfall import note_refusal
from replicated_exchange.oms.trading.risk import Refusal, price_to_hold, rests_at_midpoint
from replicated_exchange.oms.trading.settlement_fails import refusal_by_fail
from replicated_exchange.oms.trading.settlement_late_cash import late_cash, late_for_purchase
from replicated_exchange.oms.version import CURRENT_RULES, Rules

_CASH: Final = int(AccountType.CASH)
_MARGIN: Final = int(AccountType.MARGIN)
_HOUSE: Final = int(AccountType.HOUSE)


def refusal_of_account(session: Session, account: str) -> Refusal | None:
    """Reject a request that names an account for which the session does not trade."""
    if not account or session.trades_for(account):
        return None
    return (
        RejectReason.UNKNOWN_ACCOUNT,
        account,
        "" if session.mandates else session.account.account,
    )


def refusal_of_session(
    state: ExchangeState,
    session: Session,
    mandate: Mandate,
    symbol: str,
    side: int,
    more: int,
    lowers: bool = False,
) -> Refusal | None:
    """Return why a restricted session or mandate rejects an order or a replace that adds `more`
    shares, or None. `lowers` marks a pure quantity decrease."""
    refusal, guard = (
        _refusal_of_owner(state, session, mandate, symbol, side, more, lowers),
        mandate.guard,
    )
    if refusal is None and guard is not None and state.clearing.fails:
        refusal = refusal_by_fail(state, guard.account, symbol, side, more)
    if refusal is None and session.is_short_of_disk and not lowers:
        return RejectReason.DISK_NEARLY_FULL, "", ""
    if refusal is None and state.partitions.comparing and not lowers:
        return RejectReason.EXCHANGE_WAS_AWAY, "", ""
    if refusal is None and state.partitions.returned_ns and not lowers:
        partitions = state.partitions
        return RejectReason.PARTITION_AWAY, min(partitions.unread or partitions.peers), ""
    if refusal is None and state.lost_history.uncompared and not lowers:
        needs_cash = guard is not None and guard.account.account_type != _HOUSE
        if needs_cash and not _reduces(guard, symbol, side, more):
            return RejectReason.EXCHANGE_WAS_AWAY, "", ""  # another partition may have that cash
    return refusal


def _refusal_of_owner(
    state: ExchangeState,
    session: Session,
    mandate: Mandate,
    symbol: str,
    side: int,
    more: int,
    lowers: bool,
) -> Refusal | None:
    if session.is_locked:
        return RejectReason.UNKNOWN_SESSION, session.name, ""
    if not session.order_entry_enabled:
        return RejectReason.ORDER_ENTRY_DISABLED, session.name, ""
    account = mandate.account
    if mandate.has_ended:
        return refusal_of_account(session, account.account)
    status, party = state.statuses.strictest(account.firm, account.account, session.name, symbol)
    if (kyc := state.kyc.of(account.account)).shown != KycState.ACTIVE and not lowers:
        return RejectReason.ACCOUNT_NOT_ACTIVE, account.account, KycState(kyc.shown).name
    if status == Status.ACTIVE and kyc.status == Status.REDUCING:  # it must not reveal the review
        status, party = int(Status.REDUCING), Party(int(Scope.ACCOUNT), account.account, "")
    if status == Status.ACTIVE or (lowers and status != Status.HALTED):
        return None
    if status == Status.REDUCING:
        if _reduces(mandate.guard, symbol, side, more):
            return None
        return RejectReason.STATUS_REDUCING, party.describe(), status
    if status == Status.SUSPENDED and party.symbol:
        return RejectReason.RESTRICTED, party.describe(), status
    return RejectReason.STATUS_SUSPENDED, party.describe(), status


def _reduces(guard: SessionGuard | None, symbol: str, side: int, more: int) -> bool:
    """Whether the position would be closer to zero after all open orders and these shares. Without
    a ledger this is never known."""
    if guard is None:
        return False
    position = guard.account.positions.get(symbol)
    if position is None:  # same result as for an empty position, which a restart drops
        return more <= 0
    return only_closes(position, side, more)


def only_closes(position: Position, side: int, more: int) -> bool:
    """Whether all open orders of a side, with `more` shares, at most bring a position to zero."""
    if side == BUY:
        return position.open_buy + more <= -position.quantity
    return position.open_sell + more <= position.quantity


def _is_exempt(position: Position, side: int, more: int, rules: Rules) -> bool:
    """Whether an order passes the limits of the day, because it only closes a position. It still
    counts for them, so it leaves no room for an order that opens one."""
    return rules.closing_passes_limits and only_closes(position, side, more)


def refusal_of_entry_by_account(
    state: ExchangeState, guard: SessionGuard, order: Order, listing: Listing
) -> Refusal | None:
    """Check a new order that has passed all other checks. If it passes, tie it to its position and
    return None."""
    account = guard.account
    firm = account.firm
    position = account.positions.get(order.symbol)
    if position is None:
        position = account.position_in(guard.ledger.securities[order.symbol])
    quantity, side, rules = order.quantity, order.side, state.rules
    price = (side == BUY and order.price) or price_to_hold(order, listing, rules)
    refusal = None
    if (
        account.is_paced
        or account.order_count >= account.most_orders
        or firm.order_count >= firm.most_orders
    ):
        refusal = _refusal_of_number(state, guard, order, position)
    if refusal is None:
        refusal = refusal_of_more(state, position, side, quantity, quantity * price)
    if refusal is None and account.tracks_margin:
        loss = loss_of_order(position, order, quantity, price, listing)
        refusal = refusal_of_margin(state, position, side, quantity, quantity * price, loss)
    if refusal is not None:
        reason = refusal[0]
        if state.partitions.attempt:
            refusal = note_lack_of_entry(state, refusal, position, order, price, listing)
        price = _best_price_for(order, listing) if rules.market_orders_use_all_funds else 0
        if reason != RejectReason.BUYING_POWER or not price:
            return refusal
        if at_best := refusal_at_price(state, position, side, quantity, price):
            return refusal if state.partitions.attempt else at_best
    order.position = position
    order.held_price = price
    return None


def refusal_of_hold(
    state: ExchangeState, position: Position, side: int, shares: int, price: int, worst_price: int
) -> Refusal | None:
    """`refusal_of_entry_by_account` for the compiled core, which has made no Order. With None,
    Python must judge the order: it may pass, or count for a limit on orders, or wait for the cash
    of another partition."""
    account, firm = position.account, position.account.firm
    if account.order_count >= account.most_orders or firm.order_count >= firm.most_orders:
        return None
    if account.is_paced or state.partitions.peers:
        return None
    refusal = refusal_of_more(state, position, side, shares, shares * price)
    if refusal is None and account.tracks_margin:
        loss = shares * position.loss_per_share(worst_price)
        return refusal_of_margin(state, position, side, shares, shares * price, loss)
    return refusal


def _best_price_for(order: Order, listing: Listing) -> int:
    """The price at which a market order can expect to start trading, or 0. Its turn or its auction
    checks all worse prices (oms.trading.holds)."""
    if order.order_type != MARKET or rests_at_midpoint(order):
        return 0
    if waits_for_auction(listing, order.time_in_force):
        return listing.auction_reference
    price = best_price(listing, order.side)
    lowest = 1 if order.side == BUY else listing.band_low
    return price if lowest <= price < listing.band_high else 0


def waits_for_auction(listing: Listing, time_in_force: int) -> bool:
    return listing.trading_state != TRADING or time_in_force in FOR_AUCTIONS


def best_price(listing: Listing, side: int) -> int:
    """The best displayed or protected price for an order of this side, or 0."""
    if side == BUY:
        return min(filter(None, (listing.book.best_ask, listing.away_ask)), default=0)
    return max(listing.book.best_bid or 0, listing.away_bid)


def refusal_at_price(
    state: ExchangeState, position: Position, side: int, shares: int, price: int
) -> Refusal | None:
    """Check that an account can trade so many more shares at exactly this price."""
    refusal = refusal_of_more(state, position, side, shares, shares * price)
    if refusal is None and position.account.tracks_margin:
        loss = shares * position.loss_per_share(price if side == BUY else -price)
        refusal = refusal_of_margin(state, position, side, shares, shares * price, loss)
    return refusal


def note_lack_of_entry(
    state: ExchangeState,
    refusal: Refusal,
    position: Position,
    order: Order,
    price: int,
    listing: Listing,
) -> Refusal:
    """`note_refusal` for a new order."""
    quantity = order.quantity
    loss = loss_of_order(position, order, quantity, price, listing)
    return note_refusal(state, refusal, position, order.side, quantity, quantity * price, loss)


def refusal_of_funds(
    state: ExchangeState, position: Position, order: Order, price: int, listing: Listing
) -> Refusal | None:
    """Check that an account can hold the rest of an order, which holds nothing, at this price."""
    quantity, side = order.leaves_qty, order.side
    refusal = refusal_of_more(state, position, side, quantity, quantity * price)
    if refusal is None and position.account.tracks_margin:
        loss = loss_of_order(position, order, quantity, price, listing)
        refusal = refusal_of_margin(state, position, side, quantity, quantity * price, loss)
    return refusal


def refusal_of_replace_by_account(
    state: ExchangeState,
    guard: SessionGuard,
    order: Order,
    changed: Order,
    listing: Listing,
    is_free: bool,
) -> Refusal | None:
    """Check a replace that has passed all other checks. `order` would become `changed`. `is_free`
    says that it needs no cover at any price."""
    position = order.position
    assert position is not None, f"order {order.order_id} has no position"
    account, now_ns, rules = guard.account, state.last_time_ns, state.rules
    if account.limits.max_orders_per_s and (refusal := _refusal_of_rate(guard, now_ns)):
        return refusal
    if is_free or not order.held_qty:
        return None  # an exit that holds nothing is checked when it starts to hold
    quantity = changed.quantity - order.cum_qty
    price = price_to_hold(changed, listing, rules)
    more_value = quantity * price - order.held_qty * order.held_price
    more = quantity - order.held_qty
    refusal = None
    if more > 0 and rules.closing_passes_limits and not only_closes(position, changed.side, more):
        refusal = _refusal_of_count(account, 0)  # the order may have been let in to close
    refusal = refusal or refusal_of_more(state, position, changed.side, more, more_value)
    loss = 0
    if account.tracks_margin:
        loss = loss_of_order(position, changed, quantity, price, listing)
        loss -= order.held_qty * position.loss_per_share(order.worst_price)
        change = changed.side, more, more_value, loss
        refusal = refusal or refusal_of_margin(state, position, *change)
    if refusal is not None and state.partitions.attempt:
        return note_refusal(state, refusal, position, changed.side, more, more_value, loss)
    return refusal or refusal_of_mark(order, changed.side, more)


def refusal_of_mark(order: Order, side: int, more: int) -> Refusal | None:
    """Reject marking a short sale as a long sale if the account lacks the shares. `more` is the
    signed change of the order's quantity."""
    position = order.position
    if position is None or side != SELL or order.side == SELL:
        return None
    if position.account.account_type == _HOUSE:
        return None
    return _refusal_of_long_sale(position, more)


def refusal_of_more(
    state: ExchangeState,
    position: Position,
    side: int,
    shares: int,
    value: int,
    is_open: bool = False,
) -> Refusal | None:
    """Check a signed change in the shares and value of open orders. Changes nothing. `is_open` is
    that of `refusal_of_margin`."""
    account, rules = position.account, state.rules
    firm = account.firm
    if (
        account.gross_value + value > account.most_gross_value
        or firm.gross_value + value > firm.most_gross_value
    ) and (refusal := _refusal_of_gross_value(position, side, shares, value, rules)):
        return refusal
    if side == BUY and account.account_type == _CASH:
        late, ledger = account.late_cash, state.ledger
        if late or (ledger is not None and ledger.has_cycles) or state.partitions.peers:
            late = late_for_purchase(state, position, shares, is_open)
        if value > 0 and account.held_buys + value > account.cash - late:
            facts = f"{format_amount(account.held_buys)} held for open orders"
            found = f"{account.name}: {facts}, {format_amount(value)} more{late_text(late)}"
            cash = max(account.cash - late, 0) if late else account.cash
            return RejectReason.BUYING_POWER, found, format_amount(cash)
        if account.tariff is not None and (
            refusal := refusal_of_fees(account, shares, value, late)
        ):
            return refusal
    if shares <= 0:
        return None
    if side == BUY:
        used, most = position.quantity + position.open_buy, account.most_long
    else:
        is_checked = account.account_type != _HOUSE
        if is_checked and (refusal := _refusal_of_sale(position, side, shares, rules)):
            return refusal
        used, most = position.open_sell - position.quantity, account.most_short
    if account.split_limits:
        most = account.share_limits(position.security.symbol)[side != BUY]
    if used + shares > most:
        facts = f"{_where(position)}: {used:,} held and open, {shares:,} more"
        return RejectReason.POSITION_LIMIT, facts, f"{most:,}"
    return _refusal_of_share(position, side, shares, rules) if account.is_measured else None


def _where(position: Position) -> str:
    return f"{position.account.name} in {position.security.symbol}"


def _refusal_of_gross_value(
    position: Position, side: int, shares: int, value: int, rules: Rules
) -> Refusal | None:
    """Judge a change after which the account or its firm is above its gross value. More shares at a
    lower price count as an increase: they could turn a closing order into one that opens."""
    increases = value > 0 or (shares > 0 and rules.closing_passes_limits)
    if not increases or _is_exempt(position, side, shares, rules):
        return None
    account = position.account
    if account.gross_value + value > account.most_gross_value:
        return _value_refused(account, account.name, value)
    return _value_refused(account.firm, f"firm {account.firm.name}", value)


def _in_part(share: int, limit: int) -> str:
    return " in this partition" if share < limit else ""


def _value_refused(sums: DaySums, whose: str, more: int) -> Refusal:
    used = f"{format_amount(sums.gross_value)} traded today and open"
    whose += _in_part(sums.most_gross_value, sums.limits.max_gross_value)
    facts = f"{whose}: {used}, {format_amount(more)} more"
    return RejectReason.GROSS_VALUE_LIMIT, facts, format_amount(sums.most_gross_value)


def _refusal_of_sale(position: Position, side: int, shares: int, rules: Rules) -> Refusal | None:
    """Reject a sale of shares that the account does not hold, unless it is marked short, the
    account may sell short, and any required locate exists."""
    if side == SELL:
        return _refusal_of_long_sale(position, shares)
    if position.account.account_type == _CASH:
        in_exits = _shares_in_the_way(position, shares) if rules.names_exits_of_a_sale else 0
        limit = f"{in_exits:,}" if in_exits else ""
        return RejectReason.SHORT_SALE_NOT_ALLOWED, _where(position), limit
    if not position.security.is_hard_to_borrow:
        return None
    most = max(position.quantity + position.located, 0)
    if rules.sales_use_up_locates:
        most = max(position.quantity, 0) + max(position.located - position.sold_short, 0)
    if position.open_sell + shares <= most:
        return None
    return RejectReason.SHARES_NOT_LOCATED, _open_sales(position, shares), f"{most:,}"


def _shares_in_the_way(position: Position, shares: int) -> int:
    """The shares that exits hold, if a sale is short only because of them; otherwise 0."""
    in_exits = position.exits.shares[False] if position.exits else 0
    excess = position.open_sell + shares - position.quantity
    return in_exits if 0 < excess <= in_exits else 0


def _refusal_of_long_sale(position: Position, shares: int) -> Refusal | None:
    if position.open_sell + shares <= position.quantity:
        return None
    most = max(position.quantity, 0)
    return RejectReason.SHORT_SALE_NOT_MARKED, _open_sales(position, shares), f"{most:,}"


def _open_sales(position: Position, shares: int) -> str:
    return f"{_where(position)}: {position.open_sell:,} in open sales, {shares:,} more"


def _refusal_of_share(position: Position, side: int, shares: int, rules: Rules) -> Refusal | None:
    """Reject an excessive share of the volume."""
    account, security = position.account, position.security
    limits = account.limits
    if limits.max_volume_bps and security.volume:
        used = position.traded_qty + position.open_buy + position.open_sell
        most = security.volume * limits.max_volume_bps // BASIS_POINTS
        if used + shares > most and not _is_exempt(position, side, shares, rules):
            facts = f"{_where(position)}: {used:,} traded today and open, {shares:,} more"
            return RejectReason.VOLUME_LIMIT, facts, f"{most:,}"
    return None


def _refusal_of_number(
    state: ExchangeState, guard: SessionGuard, order: Order, position: Position
) -> Refusal | None:
    """Reject orders that exceed the limits on count, rate or repeats."""
    limits, now_ns = guard.account.limits, state.last_time_ns
    if limits.max_orders_per_s and (refusal := _refusal_of_rate(guard, now_ns)):
        return refusal
    refusal = _refusal_of_count(guard.account, 1)
    if refusal and not _is_exempt(position, order.side, order.quantity, state.rules):
        return refusal
    return _refusal_of_repetition(guard, order, now_ns) if limits.max_repeats else None


def _refusal_of_count(account: AccountState, more: int) -> Refusal | None:
    """Reject a request if the account or its firm, with `more` orders, has too many today."""
    firm = account.firm
    for name, sums in ((account.name, account), (f"firm {firm.name}", firm)):
        count, most = sums.order_count, sums.most_orders
        if count + more > most:
            facts = f"{name}{_in_part(most, sums.limits.max_orders)}: {count:,} orders today"
            return RejectReason.ORDER_COUNT_LIMIT, facts, f"{most:,}"
    return None


def _refusal_of_rate(guard: SessionGuard, now_ns: int) -> Refusal | None:
    """Count an order or replace against a session's rate. A burst of one second's quota passes."""
    most = guard.account.limits.max_orders_per_s
    interval_ns = SECOND_NS // most
    free_ns = max(guard.free_ns, now_ns) + interval_ns
    if free_ns - now_ns > interval_ns * most:
        return RejectReason.ORDER_RATE_LIMIT, guard.account.name, f"{most:,}"
    guard.free_ns = free_ns
    return None


def _refusal_of_repetition(guard: SessionGuard, order: Order, now_ns: int) -> Refusal | None:
    most = guard.account.limits.max_repeats
    terms = (order.symbol, order.side, order.order_type, order.quantity, order.price)
    if terms != guard.last_order or now_ns - guard.repeated_ns >= SECOND_NS:
        guard.last_order = (order.symbol, *(int(value) for value in terms[1:]))
        guard.repeated_ns = now_ns
        guard.repeats = 0
    guard.repeats += 1
    if guard.repeats <= most:
        return None
    return RejectReason.DUPLICATE_ORDER, f"{guard.account.name} in {order.symbol}", f"{most:,}"


def available_cash(account: AccountState, rules: Rules = CURRENT_RULES) -> int:
    """The cash or credit that no order and no position needs; -1 if it is not checked."""
    if account.account_type == _CASH:
        return max(account.cash - account.held_buys - account.held_fees(), 0)
    if account.account_type == _MARGIN:
        return max(credit_of(account, rules) - need_of(account, rules) - account.held_fees(), 0)
    return -1


def available_to_buy(state: ExchangeState, account: AccountState, *symbols: str) -> int:
    """The part of `available_cash` that pays for a purchase of these instruments, or of any."""
    available = available_cash(account, state.rules)
    if account.account_type != _CASH:
        return available
    return max(available - late_cash(state, account, symbols), 0)
