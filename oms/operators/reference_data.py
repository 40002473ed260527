"""Operator commands that add and change instruments, accounts and sessions."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import Any, Final

from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE, AccountType
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    ChangeAccounts,
    ChangeInstruments,
    CommandKind,
    FullAddReferenceData,
    SetSecurities,
)
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.handlers import corporate_actions, reference_data
from replicated_exchange.oms.handlers.accounts import RefusedError, find, set_securities
from replicated_exchange.oms.operators.accounts import ledger_of, type_text
from replicated_exchange.oms.operators.declaration import ByValues, OperatorCommand
from replicated_exchange.oms.operators.margin_effects import (
    effect_lines,
    liquidates_at_once,
    survey_margins,
)
from replicated_exchange.oms.operators.settings import (
    Field,
    Setting,
    higher_is_safer,
    lower_is_safer,
    lower_limit_is_safer,
    never_safer,
    options_text,
    row_settings,
    rows_of,
    table_text,
)
from replicated_exchange.oms.price import format_exactly, money_text
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.name_spellings import Spellings
from replicated_exchange.oms.state.reference_data import (
    Account,
    Instrument,
    account_problems,
    instrument_problems,
)
from replicated_exchange.oms.trading.payments import refusal_by_total

_ORDER_LIMITS: Final = (
    Field("max_order_quantity", lower_is_safer),
    Field("max_order_value", lower_is_safer, format_exactly),
)
_RULES: Final = (
    Field("tick_size", never_safer, money_text),
    Field("lot_size"),
    Field("price_band_bps"),
    Field("max_quantity", lower_is_safer),
)
_TERMS: Final = (
    Field("sector", never_safer, repr),
    Field("margin_bps", higher_is_safer),
    Field("average_volume", lower_limit_is_safer),
    Field("hard_to_borrow", higher_is_safer, lambda is_hard: "yes" if is_hard else "no"),
)
_order_limits_of: Final = attrgetter(*(field.name for field in _ORDER_LIMITS))
_rules_of: Final = attrgetter(*(field.name for field in _RULES))
_terms_of: Final = attrgetter("sector", "rate_bps", "volume", "is_hard_to_borrow")


def _order_limits(state: ExchangeState, command: ChangeAccounts) -> Iterator[Setting]:
    def now(name: str) -> Any:
        return _order_limits_of(find("account", name, state.accounts))

    return row_settings(command, "accounts", "account", _ORDER_LIMITS, now)


def _rules(state: ExchangeState, command: ChangeInstruments) -> Iterator[Setting]:
    def now(symbol: str) -> Any:
        return _rules_of(find("instrument", symbol, state.listings).instrument)

    return row_settings(command, "instruments", "instrument", _RULES, now)


def _terms(state: ExchangeState, command: SetSecurities) -> Iterator[Setting]:
    def now(symbol: str) -> Any:
        return _terms_of(find("instrument", symbol, ledger_of(state).securities))

    return row_settings(command, "securities", "instrument", _TERMS, now)


def _change_text(verb: str, fields: Sequence[Field], rows: Sequence[object]) -> str:
    def row_text(name: str, *values: object) -> str:
        return name + options_text(fields, values)

    return table_text(verb, rows, row_text)


def _terms_text(command: SetSecurities) -> str:
    rows = rows_of(command.securities)
    if rows is None or len(rows) != 1:
        return table_text("instruments import-risk", command.securities, str)
    [(symbol, *values, is_hard)] = rows
    borrow = "" if is_hard is None else f" --{'hard' if is_hard else 'easy'}-to-borrow"
    return f"instruments change {symbol}{options_text(_TERMS, values)}{borrow}"


def _additions_text(command: FullAddReferenceData) -> str:
    funds = rows_of(command.funds)
    if funds is None or len(funds) != 1:
        return "apply"
    [(name, account_type, cash)] = funds
    return f"apply {name} {type_text(account_type)} with {format_exactly(cash)}"


def addition_lines(command: FullAddReferenceData) -> Iterator[str]:
    """One line for each instrument, account and session of an AddReferenceData."""
    for symbol, tick_size, lot_size, price, *more in command.instruments:
        rules = options_text(_RULES, (tick_size, lot_size, *more))
        yield f"instrument {symbol} --reference-price {money_text(price)}{rules}"
    funds_of = {name: (account_type, cash) for name, account_type, cash in command.funds}
    for name, firm, *limits in command.accounts:
        account_type, cash = funds_of.get(name, (AccountType.HOUSE, 0))
        money = f"--type {type_text(account_type)} --cash {format_exactly(cash)}"
        yield f"account {name} --firm {firm} {money}{options_text(_ORDER_LIMITS, limits)}"
    for name, account in command.sessions:
        yield f"session {name} of account {account}"


def check_additions(state: ExchangeState, command: FullAddReferenceData) -> None:
    """Refuse an entry that the handler would skip, unless the exchange has exactly that entry."""
    accounts = command.accounts
    tables = {"instrument": command.instruments, "account": accounts, "session": command.sessions}
    for what, rows in (*tables.items(), ("the cash of account", command.funds)):
        for name, count in Counter(row[0] for row in rows).items():
            _refuse([f"{what} {name} is named {count} times: name it once"] * (count > 1))
    for what, names, existing in (
        ("instrument", (row[0] for row in command.instruments), state.listings),
        ("account", (row[0] for row in accounts), state.accounts),
        ("firm", (row[1] for row in accounts), state.accounts_of),
        ("session", (row[0] for row in command.sessions), state.sessions),
    ):
        if problem := state.spellings[what].problem(what, names, existing):
            raise RefusedError(problem)
    stock_locate = len(state.listings)
    for symbol, *terms in command.instruments:
        if symbol in state.listings:
            _check_same("instrument", symbol, state.listings[symbol].instrument[2:], terms)
        else:
            stock_locate += 1
            _refuse(instrument_problems(Instrument(symbol, stock_locate, *terms), stock_locate))
    for account in map(Account._make, accounts):
        _refuse(account_problems(account))
        if account.account in state.accounts:
            _check_same("account", account.account, state.accounts[account.account], account)
    new = {row[0] for row in accounts if row[0] not in state.accounts}
    for name, account_type, cash in command.funds:
        if name not in new:
            raise RefusedError(
                f"{name} is not a new account: `exchange accounts deposit` adds cash"
            )
        if account_type not in tuple(AccountType) or abs(cash) > HIGHEST_VALUE:
            raise RefusedError(f"account {name}: type {account_type} or its cash is out of range")
    cash = 0 if state.ledger is None else sum(row[2] for row in command.funds)
    if problem := refusal_by_total(state, "", cash):
        raise RefusedError(problem)
    for name, account_name in command.sessions:
        _refuse(["a session needs a name"] * (not name))
        if name in state.sessions and not state.sessions[name].is_removed:
            _check_same("session", name, state.sessions[name].account[:1], [account_name])


def _check_sectors(state: ExchangeState, command: SetSecurities) -> None:
    """Two spellings of one sector would each have the whole limit. O(instruments)."""
    sectors = {each.sector for each in ledger_of(state).securities.values()}
    named = (sector for _, sector, *_ in command.securities if sector)
    if problem := Spellings(sectors).problem("sector", named, sectors):
        raise RefusedError(problem)


def _check_same(what: str, name: str, known: Sequence[Any], wanted: Sequence[Any]) -> None:
    if tuple(known) != tuple(wanted):
        raise RefusedError(f"the exchange has {what} {name} already, with other values")


def _refuse(problems: Sequence[str]) -> None:
    if problems:
        raise RefusedError("; ".join(problems))


def _add(state: ExchangeState, command: FullAddReferenceData) -> list[Event]:
    """The account of a session is checked only now, because it may wait in an earlier proposal."""
    new = {row[0] for row in command.accounts}
    for _, account in command.sessions if state.rules.lists_what_passes_alone else ():
        if account not in new:
            find("account", account, state.accounts)
    return reference_data.add_reference_data(state, command)


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.ADD_REFERENCE_DATA,
        handler=_add,
        text=_additions_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=check_additions,
        rows=lambda _, command: addition_lines(command),
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.CHANGE_ACCOUNTS,
        handler=reference_data.change_accounts,
        text=lambda command: _change_text("accounts change", _ORDER_LIMITS, command.accounts),
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        settings=_order_limits,
    ),
    OperatorCommand(
        kind=CommandKind.CHANGE_INSTRUMENTS,
        handler=corporate_actions.change_instruments,
        text=lambda command: _change_text("instruments change", _RULES, command.instruments),
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        settings=_rules,
    ),
    OperatorCommand(
        kind=CommandKind.SET_SECURITIES,
        handler=set_securities,
        text=_terms_text,
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        check=_check_sectors,
        makes_trades=liquidates_at_once,
        survey=survey_margins,
        effects=effect_lines,
        settings=_terms,
    ),
)
