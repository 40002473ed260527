"""The snapshot rows of the state that corporate actions and busts need. Each row starts with a
word that says what it holds."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionPrices, ActionTerms
from replicated_exchange.oms.accounts.cost import Holding
from replicated_exchange.oms.accounts.ledger import Ledger
from replicated_exchange.oms.accounts.limits import stored
from replicated_exchange.oms.state.corporate_actions import AppliedAction, Rights
from replicated_exchange.oms.state.exchange_state import ExchangeState


def action_rows(state: ExchangeState) -> Iterator[tuple[Any, ...]]:
    """Yield the rows in an order that the log determines. A row has at most 17 kB."""
    recent = state.recent_actions
    for each in recent.applied:
        moment = each.day, each.last_match_number, each.trades_before
        unpaid = (each.payment_date,) if each.payment_date else ()
        of_dividend = (each.payment_date, each.dividend) if each.dividend else unpaid
        yield "action", tuple(each.terms), tuple(each.prices), *moment, *of_dividend
        for whose, held in sorted(each.holdings.items()):
            yield "holding", *whose, stored(held.quantity), stored(held.cost), bytes(held.history)
    for symbol, rights in recent.rights.items():
        yield "rights", symbol, rights.symbol, *map(stored, rights[1:])
    for symbol in sorted(state.ended):
        yield "ended", symbol
    for whose, match_number in recent.exercised.items():
        yield "exercised", *whose, match_number
    for account in () if state.ledger is None else state.ledger.roster:
        name = account.name
        for symbol, limits in account.split_limits.items():
            yield "limits", name, symbol, *limits
        for symbol in sorted(account.positions):
            if (history := account.positions[symbol].history) is not None:
                yield "history", name, symbol, bytes(history)


def restore_action_rows(state: ExchangeState, rows: Iterable[Sequence[Any]]) -> None:
    """Restore the result of `action_rows`. The ledger must be restored already."""
    recent = state.recent_actions
    for row in rows:
        match row:
            case "action", terms, prices, *moment:
                action = AppliedAction(ActionTerms(*terms), ActionPrices(*prices), *moment)
                recent.applied.append(action)
            case "holding", name, symbol, quantity, cost, history:
                held = Holding(int(quantity), int(cost), bytearray(history))
                recent.applied[-1].holdings[name, symbol] = held
            case "rights", symbol, buys, *numbers:
                recent.rights[symbol] = Rights(buys, *map(int, numbers))
            case "ended", symbol:
                state.ended.add(symbol)
                if state.ledger is not None:
                    security = state.ledger.securities[symbol]
                    security.has_ended = True
                    security.rates = security.derived_rates()
                    security.update_positions()
            case "exercised", name, symbol, match_number:
                recent.exercised[name, symbol] = match_number
            case _:
                assert state.ledger is not None, f"{row[0]} without a ledger"
                _restore_of_account(state.ledger, *row)


def _restore_of_account(ledger: Ledger, what: str, name: str, symbol: str, *values: Any) -> None:
    account = ledger.accounts[name]
    if what == "limits":
        most_long, most_short = values
        account.split_limits[symbol] = most_long, most_short
    else:
        assert what == "history", f"a row holds {what}"
        account.position_in(ledger.securities[symbol]).history = bytearray(*values)
