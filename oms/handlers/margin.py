"""Operator commands for margin rules and rates."""

from __future__ import annotations

from collections.abc import Iterable

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.ledger import AccountState, Security
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.accounts.margin import (
    HIGHEST_RATE_BPS,
    MarginRules,
    OwnMargin,
    rule_problems,
)
from replicated_exchange.oms.commands import (
    SetAccountMargin,
    SetMarginRates,
    SetMarginRules,
)
from replicated_exchange.oms.events import (
    AccountMarginSet,
    Event,
    EventKind,
    MarginRatesSet,
    MarginRulesSet,
)
from replicated_exchange.oms.handlers.accounts import RefusedError, find, ledger_of
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.margin_restatement import restate_positions


def rules_in(command: SetMarginRules) -> list[int | None]:
    """The values of the command in the order of MarginRules, whose fields have the same names."""
    return [getattr(command, name) for name in MarginRules._fields]


def own_margin_in(command: SetAccountMargin) -> list[int | None]:
    """The same for OwnMargin."""
    return [getattr(command, name) for name in OwnMargin._fields]


def checked_rules(state: ExchangeState, command: SetMarginRules) -> MarginRules:
    """The rules after a SetMarginRules, or RefusedError."""
    rules = MarginRules(*_filled(rules_in(command), ledger_of(state).margin_rules))
    if problems := rule_problems(rules):
        raise RefusedError("; ".join(problems))
    return rules


def set_margin_rules(state: ExchangeState, command: SetMarginRules) -> list[Event]:
    rules = checked_rules(state, command)
    ledger = ledger_of(state)
    ledger.margin_rules = rules
    for security in ledger.securities.values():
        security.rules = rules
        ledger.change_terms(security, security.sector)
    restate_positions(state)
    return [wire.whole(MarginRulesSet(EventKind.MARGIN_RULES_SET, "", *rules))]


def checked_rates(state: ExchangeState, command: SetMarginRates) -> list[tuple[Security, int, int]]:
    """The instruments of a SetMarginRates with their new rates, or RefusedError."""
    securities = ledger_of(state).securities
    changes = []
    for symbol, *said in command.rates:
        security = find("instrument", symbol, securities)
        initial_bps, short_bps = _filled(said, (security.initial_bps, security.short_bps))
        for name, rate_bps in (("initial_bps", initial_bps), ("short_bps", short_bps)):
            if not 0 <= rate_bps <= HIGHEST_RATE_BPS:
                raise RefusedError(f"{symbol}: {name} {rate_bps} is not in 0..{HIGHEST_RATE_BPS}")
        changes.append((security, initial_bps, short_bps))
    return changes


def set_margin_rates(state: ExchangeState, command: SetMarginRates) -> list[Event]:
    events: list[Event] = []
    for security, initial_bps, short_bps in checked_rates(state, command):
        security.initial_bps, security.short_bps = initial_bps, short_bps
        ledger_of(state).change_terms(security, security.sector)
        events.append(
            wire.whole(
                MarginRatesSet(
                    EventKind.MARGIN_RATES_SET, "", security.symbol, initial_bps, short_bps
                )
            )
        )
    restate_positions(state)
    return events


def checked_own_margin(
    state: ExchangeState, command: SetAccountMargin
) -> tuple[AccountState, OwnMargin]:
    """The account of a SetAccountMargin with its new values, or RefusedError."""
    name = command.account
    account = find("account", name, ledger_of(state).accounts)
    own = OwnMargin(*_filled(own_margin_in(command), account.own_margin or OwnMargin()))
    if problems := own.problems():
        raise RefusedError("; ".join(problems))
    if account.account_type != AccountType.MARGIN and own != OwnMargin():
        raise RefusedError(
            f"{name} is a {AccountType(account.account_type).name.lower()} account, which has no "
            f"margin: first run `exchange accounts type {name} margin`"
        )
    return account, own


def set_account_margin(state: ExchangeState, command: SetAccountMargin) -> list[Event]:
    account, own = checked_own_margin(state, command)
    ledger_of(state).set_own_margin(account, own)
    account.review()
    return [wire.whole(AccountMarginSet(EventKind.ACCOUNT_MARGIN_SET, "", account.name, *own))]


def _filled(said: Iterable[int | None], present: Iterable[int]) -> list[int]:
    return [now if value is None else int(value) for value, now in zip(said, present, strict=True)]
