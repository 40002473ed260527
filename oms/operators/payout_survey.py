"""Before cash or shares leave an account, its partition asks all others about their sub-accounts.

The question is the survey of the operator's command. By its end the other sub-accounts have sent
the cash that the payout needs, and have stated their figures, so the usual checks judge the whole
account.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from functools import wraps
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.oms.accounts.corporate_action_entitlements import CASH_PER_UNIT
from replicated_exchange.oms.accounts.ledger import AccountState, Ledger
from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE, AccountType
from replicated_exchange.oms.commands import (
    AdjustCash,
    AdjustPositions,
    ExerciseRights,
    FullAdjustCash,
    FullAdjustPositions,
    FullTransferAssets,
    ReverseBooking,
    SellOut,
    TransferAssets,
)
from replicated_exchange.oms.handlers.accounts import refuse_if
from replicated_exchange.oms.handlers.bookings import halves_of
from replicated_exchange.oms.operators.declaration import C
from replicated_exchange.oms.price import format_amount, format_due, format_exactly
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.operator_tasks import Findings
from replicated_exchange.oms.state.partitions import Purpose, Standing, Topic
from replicated_exchange.oms.trading.account_figures import whole_figures
from replicated_exchange.oms.trading.credit_old_rules import surplus
from replicated_exchange.oms.trading.partition_cash import may_decide, standing_of
from replicated_exchange.oms.trading.partition_cash_shortfall import free_cash
from replicated_exchange.oms.trading.payments import refusal_by_reference

_MayPayOut: TypeAlias = (
    FullAdjustCash | FullTransferAssets | FullAdjustPositions | ReverseBooking | ExerciseRights
)

_UNITS: Final = 20
_ASKED: Final = ("asked",)


class _Payout(NamedTuple):
    account: AccountState
    cash: int
    value: int  # with the shares, at their marks


def _leaving(state: ExchangeState, command: _MayPayOut) -> Iterator[tuple[str, str, int]]:
    """Yield (account, symbol or "" for cash, amount) for all that a command may take out."""
    match command:
        case AdjustCash():
            yield command.account, "", -command.amount
        case TransferAssets():
            moved = command.quantity if command.symbol else command.amount
            yield command.source, command.symbol, moved
        case AdjustPositions():
            for name, symbol, quantity, _ in command.positions:
                yield name, symbol, -quantity
        case ReverseBooking() if not command.force:
            for half in halves_of(state, command.number):
                yield half.account, half.symbol, half.quantity or half.amount
        case ExerciseRights():
            if rights := state.recent_actions.rights.get(command.symbol):
                shares = command.quantity // rights.old_shares * rights.new_shares
                yield command.account, "", -(-shares * rights.price // CASH_PER_UNIT)


def _payouts(state: ExchangeState, ledger: Ledger, command: _MayPayOut) -> list[_Payout]:
    cash, values = Counter[str](), Counter[str]()
    for name, symbol, amount in _leaving(state, command):
        if amount > 0 and name in state.accounts and (not symbol or symbol in ledger.securities):
            cash[name] += 0 if symbol else amount
            values[name] += amount * (ledger.securities[symbol].mark if symbol else 1)
    return [
        _Payout(ledger.accounts[name], min(cash[name], HIGHEST_VALUE), value)
        for name, value in values.items()
    ]


def survey_payouts(
    state: ExchangeState, command: _MayPayOut, findings: Findings, room: int
) -> tuple[Findings, int, bool]:
    """The findings of a complete survey are () or the refusal."""
    partitions, wants = state.partitions, state.partitions.wants[Purpose.PAYOUT]
    if not partitions.peers or state.ledger is None or refusal_by_reference(state, command):
        return (), 0, True
    payouts = _payouts(state, state.ledger, command)
    if payouts and partitions.comparing:
        return (standing_of(state, None).problem,), 0, True
    if payouts and not findings:
        for each in payouts:
            account, cash, lacking = each.account, each.cash, _lack(state, each)
            wants.pop(account.name, None)  # that of a proposal which was dropped meanwhile
            partitions.want(Purpose.PAYOUT, account.name, lacking, state.last_time_ns).payout = cash
        return _ASKED, _UNITS * len(payouts), False
    asking = (each.account.name for each in payouts if each.account.name in wants)
    if not all(may_decide(state, Purpose.PAYOUT, name) for name in asking):
        return _ASKED, 0, False
    problems = [_refusal(state, each) for each in payouts]
    return tuple(filter(None, problems))[:1], _UNITS * len(payouts), True


def _lack(state: ExchangeState, payout: _Payout) -> int:
    """The cash that this sub-account must fetch to bear a payout by itself."""
    account = payout.account
    if not state.is_divided:
        return max(payout.cash - surplus(state, account), 0) if payout.cash else 0
    needed = payout.value if account.account_type == AccountType.MARGIN else payout.cash
    if needed and account.account_type == AccountType.HOUSE:
        needed += state.settlement_credit(account.name)
    return max(needed - free_cash(state, account), 0) if needed else 0


def _refusal(state: ExchangeState, payout: _Payout) -> str:
    name = payout.account.name
    want = state.partitions.wants[Purpose.PAYOUT].pop(name, None)
    if state.is_divided:
        state.partitions.post(Topic.CASH, name)
    if want is None:
        return (
            f"not every partition has answered in time, so nothing can leave {name}: repeat the "
            "command when `exchange partitions check` finds them all"
        )
    standings: list[Standing] = [each for _, each in want.standings]
    if problem := next(filter(None, (each.problem for each in standings)), ""):
        return problem
    if not state.is_divided:
        return _refusal_by_old_rules(state, payout, standings)
    if _lack(state, payout) and state.partitions.spendable_elsewhere(name):
        return f"orders in other partitions are using the cash of {name}: repeat the command"
    return ""


def _refusal_by_old_rules(state: ExchangeState, payout: _Payout, standings: list[Standing]) -> str:
    """Each figure less the cash that has moved sums to that of the whole account, whenever each
    sub-account was read."""
    account, name = payout.account, payout.account.name
    own = standing_of(state, account)
    others = sum(each.surplus - each.moved for each in standings) - own.moved
    may_owe = account.account_type == AccountType.HOUSE and not payout.cash
    if others < 0 and own.surplus + others < payout.cash and not may_owe:
        spare = f"has {format_exactly(max(own.surplus + others, 0))} to spare"
        return (
            f"{name} {spare}, because its parts in other partitions lack {format_due(-others)} for "
            "margin, for the gains of the day or for proceeds that have not settled: wait for the "
            "settlement, or deposit that"
        )
    worth = own.firm_worth + sum(each.firm_worth for each in standings)
    if worth < payout.value and any(each.firm_has_debts for each in standings):
        return (
            f"accounts of firm {account.firm.name} have debts in another partition, and all are "
            f"worth {format_amount(worth)} together: {format_exactly(payout.value)} cannot leave. "
            "`exchange risk calls` lists the debts"
        )
    return ""


def survey_sell_out(
    state: ExchangeState, command: SellOut, findings: Findings, room: int
) -> tuple[Findings, int, bool]:
    """The debtor may have paid in another partition. A block of payouts does not matter here."""
    partitions, name = state.partitions, command.account
    wants = partitions.wants[Purpose.PAYOUT]
    if not state.is_divided or state.ledger is None or name not in state.accounts:
        return (), 0, True
    if not findings:
        wants.pop(name, None)
        partitions.want(Purpose.PAYOUT, name, 0, state.last_time_ns)
        return _ASKED, _UNITS, False
    if name in wants and not may_decide(state, Purpose.PAYOUT, name):
        return _ASKED, 0, False
    partitions.post(Topic.CASH, name)
    if wants.pop(name, None) is None:
        problem = (
            f"not every partition has answered in time, and {name} may have paid in one of them: "
            "repeat the command when `exchange partitions check` finds them all"
        )
        return (problem,), _UNITS, True
    whole = whole_figures(state, state.ledger.accounts[name])
    if whole.debt and whole.means >= whole.unsettled:
        problem = f"{name} has the cash for its debt by now: see `exchange clearing debts`"
        return (problem,), _UNITS, True
    return (), _UNITS, True


def after_survey(
    check: Callable[[ExchangeState, C], object],
) -> Callable[[ExchangeState, C], object]:
    """The check of a command that one of these surveys has preceded."""

    @wraps(check)
    def check_both(state: ExchangeState, command: C) -> object:
        refuse_if(next(iter(state.findings), ""))
        return check(state, command)

    return check_both
