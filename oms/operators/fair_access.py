"""The operator command that sets delays and batches, and the query that shows them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import CommandKind, SetAccessRules
from replicated_exchange.oms.events import AccessRuleSet, Event, EventKind
from replicated_exchange.oms.handlers.accounts import RefusedError, find
from replicated_exchange.oms.operators.declaration import ByValues, OperatorCommand
from replicated_exchange.oms.operators.settings import (
    Field,
    Setting,
    options_text,
    row_settings,
    table_text,
)
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.fair_access import LONGEST_WAIT_MS, AccessRule
from replicated_exchange.oms.trading.fair_access_delays import set_rule

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

# Each change shifts an advantage from some members to others, so none is safer.
_FIELDS: Final = (Field("delay_ms"), Field("batch_ms"))


def _rules(state: ExchangeState, command: SetAccessRules) -> list[AccessRule]:
    rules = []
    for symbol, *values in command.rules:
        find("instrument", symbol, state.listings)
        present = state.fair_access.rule_of(symbol)[1:]
        times = [old if new is None else new for old, new in zip(present, values, strict=True)]
        if not all(0 <= each <= LONGEST_WAIT_MS for each in times):
            raise RefusedError(
                f"the delay or batch of {symbol} must be 1 to {LONGEST_WAIT_MS:,} ms, or 0 for none"
            )
        if all(times):
            raise RefusedError(f"{symbol} can have a delay or batches, not both: set one to 0")
        if any(times) and state.listings[symbol].midpoint is not None:
            raise RefusedError(
                f"{symbol} has a midpoint book, whose orders would avoid a delay or batches: first "
                f"type `exchange instruments change {symbol} --no-midpoint-book`"
            )
        rules.append(AccessRule(symbol, *times))
    return rules


def _set_access_rules(state: ExchangeState, command: SetAccessRules) -> list[Event]:
    rules = _rules(state, command)
    for rule in rules:
        set_rule(state, rule)
    return [
        wire.whole(
            AccessRuleSet(EventKind.ACCESS_RULE_SET, "", rule.symbol, rule.delay_ms, rule.batch_ms)
        )
        for rule in rules
    ]


def _settings(state: ExchangeState, command: SetAccessRules) -> Iterator[Setting]:
    def now(symbol: str) -> tuple[int, int]:
        find("instrument", symbol, state.listings)
        return state.fair_access.rule_of(symbol)[1:]

    return row_settings(command, "rules", "instrument", _FIELDS, now)


def _row_text(symbol: str, *times: Any) -> str:
    return symbol + options_text(_FIELDS, times)


def access_facts(state: ExchangeState) -> list[answers.AccessRule]:
    """The instruments with a rule, and the number of orders that wait in each."""
    return [
        {
            "symbol": access.rule.symbol,
            "delay_ms": access.rule.delay_ms,
            "batch_ms": access.rule.batch_ms,
            "waiting_orders": len(access.tickets),
        }
        for _, access in sorted(state.fair_access.instruments.items())
    ]


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SET_ACCESS_RULES,
        handler=_set_access_rules,
        text=lambda command: table_text("fair-access set", command.rules, _row_text),
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        check=_rules,
        settings=_settings,
    ),
)
