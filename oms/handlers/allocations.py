"""The allocation of a day's orders to other accounts of the firm, at their average price. See
docs/rules/clearing.md."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

from replicated_exchange.matching.types import BUY, SELL, Side
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.ledger import Ledger, Position
from replicated_exchange.oms.accounts.limits import AccountType, Scope, Status
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.commands import AllocateShares
from replicated_exchange.oms.events import AllocationAnswered, Event, EventKind, RejectReason
from replicated_exchange.oms.events.clearing import AllocationRefusal as Why
from replicated_exchange.oms.handlers.queries import charge
from replicated_exchange.oms.price import format_exactly, format_price
from replicated_exchange.oms.settlement_dates import date_text, is_date
from replicated_exchange.oms.state.clearing import Allocation, ClearingTerms
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.partitions import Attempt, CashLacking, Purpose
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.trading.account_checks import (
    available_to_buy,
    only_closes,
    refusal_of_more,
)
from replicated_exchange.oms.trading.allocations import (
    Rows,
    at_average_price,
    book_allocation,
    changes,
)
from replicated_exchange.oms.trading.dates import current_date
from replicated_exchange.oms.trading.mandates import account_of_allocation
from replicated_exchange.oms.trading.margin_checks import refusal_of_margin
from replicated_exchange.oms.trading.partition_cash_shortfall import note_refusal
from replicated_exchange.oms.trading.payments import digest_of, note_problem
from replicated_exchange.oms.trading.payouts import are_payouts_blocked
from replicated_exchange.oms.trading.settlement_fails import refusal_by_fail

MOST_ROWS: Final = 100
"""Most orders, and most accounts, in one allocation."""
MOST_OF_A_DAY: Final = 2_000
"""Most allocations of one account on a trading day."""
_ROW_UNITS: Final = 40
_HISTORY_PER_UNIT: Final = 64  # bytes


class _RefusedError(Exception):
    def __init__(self, refusal: Why, text: str) -> None:
        super().__init__(text)
        self.refusal = refusal


def symbol_of_allocation(state: ExchangeState, session: Session, asked: AllocateShares) -> str:
    """The instrument for which the command must wait, as far as it is known without a search."""
    named = session.names.target(asked.orders[0][1]) if asked.orders else None
    return named.symbol if isinstance(named, Order) else asked.symbol


def allocate_shares(state: ExchangeState, asked: AllocateShares) -> list[Event]:
    session = state.session_that_asks(asked.session, asked.msg_seq_num)
    if session is None:
        return []
    digest = _digest_of(asked)
    name = account_of_allocation(state, session, asked)
    known = state.clearing.allocations.get(name, {}).get(asked.alloc_id)
    events: list[Event] = []
    try:
        if known is None:
            allocation, events = _allocate(state, session, name, asked, digest)
        elif known.digest == digest:
            allocation = known
        else:
            text = f"the id {asked.alloc_id} belongs to another allocation: choose a new one"
            raise _RefusedError(Why.DUPLICATE_ID, text)
    except _RefusedError as error:
        return [refused(state, asked, error.refusal, str(error))]
    answer = AllocationAnswered(
        EventKind.ALLOCATION_ANSWERED,
        asked.session,
        asked.alloc_id,
        refusal=0,
        text="",
        is_repeated=known is not None,
        trade_date=current_date(state),
        symbol=allocation.symbol,
        side=allocation.side,
        avg_price=allocation.avg_price,
        shares=allocation.shares,
    )
    return [*events, wire.whole(answer)]


def refused(state: ExchangeState, asked: AllocateShares, why: Why, text: str) -> Event:
    answer = AllocationAnswered(
        EventKind.ALLOCATION_ANSWERED,
        asked.session,
        asked.alloc_id,
        refusal=int(why),
        text=text,
        is_repeated=False,
        trade_date=state.dates.date,
        symbol="",
        side=0,
        avg_price=0,
        shares=(),
    )
    return wire.whole(answer)


def _digest_of(asked: AllocateShares) -> bytes:
    """A repetition may come from another session of the account, and has a new message number."""
    of_the_attempt = "kind", "session", "msg_seq_num"
    return digest_of(*(v for name, v in asked._asdict().items() if name not in of_the_attempt))


def _allocate(
    state: ExchangeState, session: Session, name: str, asked: AllocateShares, digest: bytes
) -> tuple[Allocation, list[Event]]:
    """`name` is the account that has the shares."""
    clearing = state.clearing
    ledger = _check_permission(state, session, name, asked)
    earlier = clearing.allocations.get(name, {}).get(asked.replaces)
    if asked.replaces and (text := _refusal_of_reversal(clearing.allocations.get(name, {}), asked)):
        raise _RefusedError(Why.UNKNOWN_ALLOCATION, text)
    if earlier is not None and not asked.shares:
        new = earlier._replace(digest=digest, order_ids=(), shares=(), left=None)
    else:
        new = _new_allocation(state, session, name, asked, digest)
    if earlier is not None and earlier.symbol != new.symbol:
        text = f"allocation {asked.replaces} is in {earlier.symbol}, and the orders in {new.symbol}"
        raise _RefusedError(Why.MISMATCH, text)
    _check_instrument(state, new.symbol)
    steps = [] if earlier is None else [(asked.replaces, earlier, -1)]
    steps.append((asked.alloc_id, new, 1))
    _check_accounts(state, ledger, name, new, [changes(name, *step[1:]) for step in steps])

    if earlier is not None:
        clearing.keep_allocation(name, asked.replaces, earlier._replace(ended_by=asked.alloc_id))
        for order_id in earlier.order_ids:
            del clearing.allocated_orders[order_id]
    clearing.keep_allocation(name, asked.alloc_id, new)
    charge(state, _ROW_UNITS * sum(len(step[1].shares) for step in steps))
    if earlier is not None and earlier.last_match_number:  # the reversal replays their histories
        held = (ledger.accounts[row[0]].positions.get(new.symbol) for row in earlier.standing)
        charge(state, sum(len(each.history or b"") for each in held if each) // _HISTORY_PER_UNIT)
    return new, [event for step in steps for event in book_allocation(state, name, *step)]


def _refusal_of_reversal(allocations: dict[str, Allocation], asked: AllocateShares) -> str:
    earlier, label = allocations.get(asked.replaces), f"allocation {asked.replaces}"
    if earlier is None:
        return f"the account has no {label} on this trading day"
    if not earlier.shares:
        return f"{label} is a cancel, which cannot be reversed: send a new allocation"
    if not earlier.ended_by:
        return ""
    if allocations[earlier.ended_by].shares:
        return f"{label} was replaced by {earlier.ended_by}: name that one"
    return f"{label} was canceled by {earlier.ended_by}: send a new allocation"


def _check_permission(
    state: ExchangeState, session: Session, name: str, asked: AllocateShares
) -> Ledger:
    clearing = state.clearing
    if not session.trades_for(name):
        raise _RefusedError(Why.NOT_PERMITTED, f"the session no longer trades for account {name}")
    if state.ledger is None:
        raise _RefusedError(Why.NOT_PERMITTED, "this exchange does not count cash and positions")
    if session.is_removed or not clearing.members.get(name, ClearingTerms()).allocates:
        verb = f"`exchange clearing member {name} --allocates yes`"
        text = f"account {name} may not allocate: ask operators for {verb}"
        raise _RefusedError(Why.NOT_PERMITTED, text)
    if not asked.alloc_id or note_problem(asked.alloc_id):
        text = note_problem("\n").replace("a note", "the id of an allocation")
        raise _RefusedError(Why.MISMATCH, text)
    if len(clearing.allocations.get(name, ())) >= MOST_OF_A_DAY:
        text = f"account {name} has made {MOST_OF_A_DAY:,} allocations, the most on a trading day"
        raise _RefusedError(Why.NOT_PERMITTED, text)
    return state.ledger


def _check_instrument(state: ExchangeState, symbol: str) -> None:
    actions = state.recent_actions.since(state.trades.last_numbers[1] + 1)
    if any(action.terms.symbol == symbol for action in actions):
        raise _RefusedError(
            Why.TOO_LATE, f"{symbol} has had a corporate action since today's trades"
        )
    if state.tasks.adjusted and state.listings[symbol].is_busy:
        text = f"a corporate action in {symbol} is under way: send the allocation again"
        raise _RefusedError(Why.TOO_LATE, text)


def _orders(state: ExchangeState, session: Session, asked: AllocateShares) -> Iterator[Order]:
    ids = {order_id for order_id, _ in asked.orders if 0 < order_id < 2**63}
    closed = {each.order_id: each for each in session.closed_orders} if ids else {}
    charge(state, len(closed))
    for order_id, cl_ord_id in asked.orders:
        found: object = None if order_id else session.names.target(cl_ord_id)
        if order_id in ids:
            found = closed.get(order_id) or session.open_orders.get(order_id)
        label = f"order {order_id or cl_ord_id}"
        if not isinstance(found, Order):
            text = f"{label} is not among the session's latest orders of this trading day"
            raise _RefusedError(Why.UNKNOWN_ORDER, text)
        if found.order_id <= state.clearing.progress.last_order_id:
            raise _RefusedError(Why.TOO_LATE, f"{label} was entered on an earlier trading day")
        if found.order_id in session.open_orders:
            text = f"{label} is still open: wait until it is filled, or cancel the rest"
            raise _RefusedError(Why.WRONG_QUANTITY, text)
        other = state.clearing.allocated_orders.get(found.order_id, asked.replaces)
        if other != asked.replaces:
            text = f"{label} is allocated already by {other}: replace or cancel that allocation"
            raise _RefusedError(Why.WRONG_QUANTITY, text)
        yield found


def _new_allocation(
    state: ExchangeState, session: Session, name: str, asked: AllocateShares, digest: bytes
) -> Allocation:
    if not (0 < len(asked.orders) <= MOST_ROWS and 0 < len(asked.shares) <= MOST_ROWS):
        text = f"an allocation has 1 to {MOST_ROWS} orders and 1 to {MOST_ROWS} accounts"
        raise _RefusedError(Why.WRONG_QUANTITY, text)
    orders = list(_orders(state, session, asked))
    order_ids, first = tuple(each.order_id for each in orders), orders[0]
    if len(set(order_ids)) < len(orders):
        raise _RefusedError(Why.MISMATCH, "an order is named twice: name each once")
    if any(each.account != name for each in orders):
        raise _RefusedError(Why.MISMATCH, f"all orders must be for one account, here {name}")
    kinds = {(each.symbol, each.side == BUY) for each in orders}
    kinds.add((asked.symbol or first.symbol, (asked.side or first.side) == BUY))
    if len(kinds) > 1:
        what = f"{'buy' if first.side == BUY else 'sell'} {first.symbol}"
        raise _RefusedError(Why.MISMATCH, f"the allocation and all its orders must {what}")
    if asked.trade_date not in (0, date := current_date(state)):
        stated = date_text(asked.trade_date) if is_date(asked.trade_date) else asked.trade_date
        text = f"the trade date is {date_text(date)}, not {stated}"
        raise _RefusedError(Why.MISMATCH, text)
    total, value = (sum(each.cum_qty for each in orders), sum(each.cum_value for each in orders))
    _check_shares(state, session, asked, total)
    avg_price = (2 * value + total) // (2 * total)
    if asked.avg_price and abs(asked.avg_price - avg_price) > asked.tolerance:
        raise _RefusedError(Why.WRONG_PRICE, f"the average price is {format_price(avg_price)}")
    rows = at_average_price(asked.shares, value)
    side = SELL if any(each.side == SELL for each in orders) else int(first.side)
    new = Allocation(digest, order_ids, first.symbol, side, avg_price, rows)
    if not state.rules.busts_follow_allocations:
        return new
    return new._replace(
        last_match_number=state.match_numbers.last, last_close=state.closes.last_number
    )


def _check_shares(
    state: ExchangeState, session: Session, asked: AllocateShares, total: int
) -> None:
    firm = session.account.firm
    for name, count in Counter(name for name, _ in asked.shares).items():
        if name not in state.accounts or state.accounts[name].firm != firm:
            raise _RefusedError(Why.UNKNOWN_ACCOUNT, f"firm {firm} has no account {name}")
        if count > 1:
            raise _RefusedError(
                Why.MISMATCH, f"account {name} is named {count} times: name it once"
            )
    quantities = [quantity for _, quantity in asked.shares]
    if min(quantities) <= 0:
        raise _RefusedError(Why.WRONG_QUANTITY, "each account gets at least 1 share")
    for stated in (sum(quantities), asked.quantity or total):
        if stated != total:
            text = f"the orders have executed {total:,} shares, and the allocation has {stated:,}"
            raise _RefusedError(Why.WRONG_QUANTITY, text)


def _check_accounts(
    state: ExchangeState, ledger: Ledger, source: str, new: Allocation, steps: list[Rows]
) -> None:
    """Each account must pass the checks of an order for its net change. Only a sale that is marked
    short may make another account short. The source returns to the position of its other trades."""
    is_short_sale = new.side not in (BUY, SELL)
    shares: Counter[str] = Counter({source: 0})
    cash: Counter[str] = Counter()
    for name, quantity, amount in (row for rows in steps for row in rows):
        shares[name] += quantity
        cash[name] += amount
    lacks: list[CashLacking] = []
    for name in shares:
        account = ledger.accounts[name]
        if account.firm is not ledger.accounts[source].firm:
            raise _RefusedError(Why.UNKNOWN_ACCOUNT, f"account {name} has left the firm")
        if are_payouts_blocked(state, name):
            raise _RefusedError(Why.NOT_PERMITTED, f"payouts of {name} are blocked")
        position = account.position_in(ledger.securities[new.symbol])
        may_be_short = is_short_sale or name == source
        try:
            if text := _refusal_of_change(state, position, shares[name], cash[name], may_be_short):
                raise _RefusedError(Why.NOT_COVERED, text)
        except CashLacking as lack:
            lacks.append(lack)
    if lacks:  # the answers keep their order, so the allocation waits only for the last one
        for each in lacks[:-1]:
            state.partitions.want(Purpose.ORDER, each.account, each.amount, state.last_time_ns)
        raise lacks[-1]


def _refusal_of_change(
    state: ExchangeState, position: Position, shares: int, cash: int, may_be_short: bool
) -> str:
    account, symbol = position.account, position.security.symbol
    has_waited = state.partitions.attempt == Attempt.LAST and not state.partitions.mute
    is_margin = account.account_type == AccountType.MARGIN
    is_buy = shares > 0 or (shares == 0 and cash <= 0)
    side = BUY if is_buy else int(Side.SELL_SHORT) if is_margin and may_be_short else SELL
    quantity, value = abs(shares), max(-cash if is_buy else cash, 0)
    status, party = state.statuses.strictest(account.firm.name, account.name, "", symbol)
    if (of_kyc := state.kyc.of(account.name).status) > status:
        status, party = of_kyc, Party(int(Scope.ACCOUNT), account.name, "")
    may_close = status == Status.REDUCING and only_closes(position, side, quantity)
    if status != Status.ACTIVE and not may_close:
        return f"{party.describe()} is {Status(status).name.lower()}"
    refusal = refusal_by_fail(state, account, symbol, side, quantity)
    refusal = refusal or refusal_of_more(state, position, side, quantity, value, has_waited)
    loss = max(-cash - shares * (position.low if is_buy else position.high), 0)
    if refusal is None and account.tracks_margin:
        refusal = refusal_of_margin(state, position, side, quantity, value, loss, has_waited)
    if refusal is None:
        return ""
    reason, found, limit = note_refusal(state, refusal, position, side, quantity, value, loss)
    if reason == RejectReason.PARTITION_AWAY:
        return f"partition {found} does not answer about account {account.name}: try again later"
    if reason == RejectReason.SHORT_SALE_NOT_MARKED:
        return _lacks_shares(position, quantity)
    if reason == RejectReason.BUYING_POWER and not is_margin:
        free = format_exactly(available_to_buy(state, account, symbol))
        facts = f"has {free} that no open order holds, and must pay {format_exactly(value)}"
        return f"account {account.name} {facts}: give it fewer shares, or deposit the rest"
    words = RejectReason(reason).name.lower().replace("_", " ")
    return f"{words}: {found}{f', and the limit is {limit}' if limit != '' else ''}"


def _lacks_shares(position: Position, quantity: int) -> str:
    account, held = position.account, max(position.quantity, 0)
    facts = f"account {account.name} has {held:,} {position.security.symbol}"
    if quantity <= held:
        sales = f"open sales hold {position.open_sell:,}"
        return f"{facts}, of which {sales}: cancel them, so that it can give {quantity:,}"
    rule = "a cash account cannot be short"
    if account.account_type == AccountType.MARGIN:
        rule = "only a sale that is marked short can make it short"
    return f"{facts}, and would give {quantity:,}: {rule}"
