"""The cash that a sub-account lacks. The checks decide whether it lacks any; these amounts
only size the request to the other partitions (partition_cash.py)."""

from __future__ import annotations

from typing import Final

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.accounts.ledger import AccountState, Position
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.events import RejectReason
from replicated_exchange.oms.price import BASIS_POINTS
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import Purpose
from replicated_exchange.oms.trading.margin_checks import credit_of
from replicated_exchange.oms.trading.risk import Refusal
from replicated_exchange.oms.trading.settlement_late_cash import late_for_purchase

_CURED_BY_CASH: Final = (
    *(RejectReason.BUYING_POWER, RejectReason.CONCENTRATION_LIMIT, RejectReason.SECTOR_LIMIT),
)


def note_refusal(
    state: ExchangeState, refusal: Refusal, position: Position, side: int, *change: int
) -> Refusal:
    """Raise CashLacking if an order that gets this refusal may wait for cash. Otherwise return the
    refusal, which says that its figures are those of a sub-account. `change` has the shares, the
    value and the loss that the order would add."""
    (reason, found, limit), partitions = refusal, state.partitions
    if not partitions.attempt or reason not in _CURED_BY_CASH:
        return refusal
    amount = max(_lack_of_order(state, position, side == BUY, *change), 1)
    partitions.note_lack(position.account.name, amount, state.last_time_ns)
    part = f"in partition {partitions.number}; the others can spare no more, or have not answered"
    return reason, found, f"{limit} {part}" if reason == RejectReason.BUYING_POWER else limit


def _lack_of_order(
    state: ExchangeState, position: Position, is_buy: bool, shares: int, value: int, loss: int
) -> int:
    account, lacks = position.account, [0]
    fees = account.held_fees(shares, value) if is_buy else account.held_fees()
    unpaid = account.held_buys + value + fees - account.cash
    if account.account_type == AccountType.CASH and is_buy:
        lacks.append(unpaid + late_for_purchase(state, position, shares))
    if account.tracks_margin:
        outcomes = position.outcome(is_buy, shares, value, loss), position.outcome(not is_buy)
        exposure, need = map(max, *outcomes)
        credit = credit_of(account, state.rules)
        of_sector = account.sectors.get(position.sector, 0) - position.exposure + exposure
        lacks.append(_credit_for(account, exposure, of_sector * bool(position.sector)) - credit)
        if account.account_type == AccountType.MARGIN:
            to_minimum = position.rates.min_equity - credit
            lacks.append(account.need - position.need + need + fees - credit)
            lacks.append(min(to_minimum, unpaid) if is_buy else to_minimum)
    return max(lacks)


def _credit_for(account: AccountState, exposure: int, of_sector: int) -> int:
    """The credit at which a position and a sector of these values just pass their limits."""
    limits = account.limits
    pairs = (exposure, limits.max_concentration_bps), (of_sector, limits.max_sector_bps)
    return max((-(-value * BASIS_POINTS // bps) for value, bps in pairs if bps), default=0)


def credit_of_limits(account: AccountState) -> int:
    """The credit that the present positions and orders need for the limits on concentration and
    sectors. O(positions)."""
    largest = max((each.exposure for each in account.positions.values()), default=0)
    return _credit_for(account, largest, max(account.sectors.values(), default=0))


def lack_of_margin(state: ExchangeState, account: AccountState) -> int:
    """The cash that would bring a sub-account to its initial margin; 0 or less if it has that."""
    return account.need + account.held_fees() - credit_of(account, state.rules)


def ask_for_margin(state: ExchangeState, account: AccountState, least: int = 0) -> bool:
    """Ask the other sub-accounts for what this one lacks, unless it has asked. Return whether it
    asks."""
    is_margin = account.account_type == AccountType.MARGIN
    amount = max(least, lack_of_margin(state, account) if is_margin else 0)
    asks = amount > 0 and account.name not in state.partitions.wants[Purpose.MARGIN]
    if asks:
        state.partitions.want(Purpose.MARGIN, account.name, amount, state.last_time_ns)
    return asks


def ask_for_settlement(state: ExchangeState, account: AccountState) -> bool:
    """The orders of a house account wait for no cash. So at the close it asks for the cash that
    pays for its purchases and secures its short sales. Return whether it asks. O(positions)."""
    if account.account_type != AccountType.HOUSE or not state.rules.guarantees_settlement:
        return False
    owed = sum(max(-each.quantity, 0) * each.mark for each in account.positions.values())
    uncovered = state.gain_holds.uncovered.get(account.name, 0)
    return ask_for_margin(state, account, max(-account.cash, owed - account.equity, uncovered))
