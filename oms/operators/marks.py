"""The operator commands about marks and credit values. See docs/rules/marks.md."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    CommandKind,
    SetMark,
    SetMarkRules,
    SetPriceRules,
)
from replicated_exchange.oms.events import Event, EventKind, MarkRulesSet, MarkSet, PriceRulesSet
from replicated_exchange.oms.handlers.accounts import RefusedError, find
from replicated_exchange.oms.operators.accounts import ledger_of
from replicated_exchange.oms.operators.declaration import ByValues, OperatorCommand
from replicated_exchange.oms.operators.settings import (
    Field,
    Setting,
    lower_is_safer,
    never_safer,
    options_text,
    settings_of,
)
from replicated_exchange.oms.price import BASIS_POINTS, HIGHEST_PRICE, format_exactly, format_price
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.margin_restatement import restate_positions
from replicated_exchange.oms.trading.mark_quotes import QUOTE_S_MAX
from replicated_exchange.oms.trading.marks import FAR_BPS

# A lower value makes marks cheaper to move, and a higher one delays margin calls.
_FIELDS: Final = (Field("min_value", never_safer, format_exactly),)
_PRICE_FIELDS: Final = (Field("quote_s"), Field("credit_step_bps", lower_is_safer))


def _check(state: ExchangeState, command: SetMarkRules) -> None:
    ledger_of(state)
    if not 0 <= command.min_value <= HIGHEST_VALUE:
        raise RefusedError(
            f"the minimum value {format_exactly(command.min_value)} is not between 0 and "
            f"{format_exactly(HIGHEST_VALUE)}: 0 lets every trade between two firms move a mark"
        )


def _set_mark_rules(state: ExchangeState, command: SetMarkRules) -> list[Event]:
    _check(state, command)
    state.mark_rules.min_value = command.min_value
    return [wire.whole(MarkRulesSet(EventKind.MARK_RULES_SET, "", state.mark_rules.min_value))]


def _settings(state: ExchangeState, command: SetMarkRules) -> Iterator[Setting]:
    return settings_of(("min_value",), "marks", _FIELDS, (state.mark_rules.min_value,))


def _checked_price_rules(state: ExchangeState, command: SetPriceRules) -> tuple[int, int]:
    ledger_of(state)
    rules = state.mark_rules
    quote_s = rules.quote_s if command.quote_s is None else command.quote_s
    step_bps = rules.credit_step_bps if command.credit_step_bps is None else command.credit_step_bps
    if not 0 <= quote_s <= QUOTE_S_MAX:
        raise RefusedError(
            f"quotes cannot count for {quote_s} seconds: give 1 to {QUOTE_S_MAX}, or 0 to let "
            "trades alone set marks"
        )
    if not 0 < step_bps <= BASIS_POINTS:
        raise RefusedError(
            f"a step of {step_bps} basis points is impossible: give 1 to {BASIS_POINTS}, "
            "such as 1000 for 10 % a day"
        )
    return quote_s, step_bps


def _set_price_rules(state: ExchangeState, command: SetPriceRules) -> list[Event]:
    quote_s, credit_step_bps = _checked_price_rules(state, command)
    state.mark_rules.quote_s = quote_s
    state.mark_rules.credit_step_bps = credit_step_bps
    return [wire.whole(PriceRulesSet(EventKind.PRICE_RULES_SET, "", quote_s, credit_step_bps))]


def _price_settings(state: ExchangeState, command: SetPriceRules) -> Iterator[Setting]:
    now = state.mark_rules.quote_s, state.mark_rules.credit_step_bps
    return settings_of(("quote_s", "credit_step_bps"), "marks", _PRICE_FIELDS, now)


def _price_text(command: SetPriceRules) -> str:
    return "risk marks" + options_text(_PRICE_FIELDS, (command.quote_s, command.credit_step_bps))


def _check_mark(state: ExchangeState, command: SetMark) -> None:
    find("instrument", command.symbol, ledger_of(state).securities)
    if not 0 < command.price <= HIGHEST_PRICE:
        raise RefusedError(f"a mark is above 0 and at most {format_price(HIGHEST_PRICE)}")
    last = state.listings[command.symbol].auction_reference
    if abs(command.price - last) * BASIS_POINTS > last * FAR_BPS and not command.force:
        raise RefusedError(
            f"{format_price(command.price)} is more than {FAR_BPS // 100} % from the last price of "
            f"{command.symbol}, {format_price(last)}. Check it, and add --force if it is right"
        )


def _set_mark(state: ExchangeState, command: SetMark) -> list[Event]:
    """The change is a result of the day, like any move of the mark."""
    _check_mark(state, command)
    price = command.price
    ledger = ledger_of(state)
    security, listing = ledger.securities[command.symbol], state.listings[command.symbol]
    listing.restart_mark(price)
    listing.replaced_close = listing.replaced_close or security.close
    ledger.keep_terms(security)
    security.mark, security.marked_ns = price, state.last_time_ns
    security.close = security.long_limit = security.short_limit = price
    restate_positions(state)
    return [wire.whole(MarkSet(EventKind.MARK_SET, "", command.symbol, price))]


def _mark_text(command: SetMark) -> str:
    force = " --force" if command.force else ""
    return f"risk set-mark {command.symbol} {format_exactly(command.price)}{force}"


def _mark_rows(state: ExchangeState, command: SetMark) -> Iterator[str]:
    symbol = command.symbol
    if state.ledger is not None and (each := state.ledger.securities.get(symbol)):
        prices = state.listings[symbol].auction_reference, each.mark, each.long_value
        last, mark, long, short = map(format_price, (*prices, each.short_value))
        yield f"{symbol}: last price {last}, mark {mark}, credit values {long} and {short}"


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SET_PRICE_RULES,
        handler=_set_price_rules,
        text=_price_text,
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        check=_checked_price_rules,
        settings=_price_settings,
    ),
    OperatorCommand(
        kind=CommandKind.SET_MARK,
        handler=_set_mark,
        text=_mark_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check_mark,
        rows=_mark_rows,
    ),
    OperatorCommand(
        kind=CommandKind.SET_MARK_RULES,
        handler=_set_mark_rules,
        text=lambda command: "risk marks" + options_text(_FIELDS, (command.min_value,)),
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        check=_check,
        settings=_settings,
    ),
)
