"""Operator commands of clearing and settlement."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any, Final

from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import Command, CommandKind, NoteClearing, SetClearingRules
from replicated_exchange.oms.handlers import arrears
from replicated_exchange.oms.handlers import clearing as handlers
from replicated_exchange.oms.operators.declaration import WARNING, ByValues, OperatorCommand, Sender
from replicated_exchange.oms.operators.payout_survey import after_survey, survey_sell_out
from replicated_exchange.oms.operators.settings import (
    Field,
    Setting,
    lower_is_safer,
    options_text,
    settings_at,
)
from replicated_exchange.oms.price import format_exactly, money_text
from replicated_exchange.oms.settlement_dates import WEEKDAYS, date_text, is_date
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.dates import current_date
from replicated_exchange.oms.trading.dividends import doubts_about_dates

ACCEPTS_GAP: Final = '{"version": 1, "type": "accept_gap", '
"""The start of the note with which operators accept that the ledger lacks events."""
GAP_WAITS_SINCE: Final = 6
"""From this version of the rules on, that note waits for a second operator."""


def _yes_or_no(value: bool) -> str:
    return "yes" if value else "no"


_OF_A_MEMBER: Final = (
    Field("credit", lower_is_safer, format_exactly),
    Field("market_maker", lower_is_safer, _yes_or_no),
    Field("allocates", lower_is_safer, _yes_or_no),
)
_SWITCHES: Final = tuple(Field(name, shown=_yes_or_no) for name in SetClearingRules._fields[-3:])


def _rule_lines(rules: SetClearingRules) -> Iterator[str]:
    """The verbs that have the effect of the command."""
    for symbol, date, days in rules.cycles:
        start = f" --from {date_text(date)}" if date else ""
        yield f"clearing cycle T+{days}{symbol and f' --symbol {symbol}'}{start}"
    options = [f" --holiday {date_text(date)}" for date in rules.holidays]
    options += [f" --no-holiday {date_text(date)}" for date in rules.no_holidays]
    if rules.weekend is not None:
        options.append(f" --weekend {','.join(WEEKDAYS[day] for day in rules.weekend) or 'none'}")
    for at in range(0, len(options), 8):
        yield "clearing calendar" + "".join(options[at : at + 8])
    for symbol, ppm in rules.penalty_rates:
        yield f"clearing penalty-rate {ppm / 100:g}{symbol and f' --symbol {symbol}'}"
    if switches := options_text(_SWITCHES, rules[-3:]):
        yield f"clearing set{switches}"


def _rules_text(*fields: Any) -> str:
    """The record of an action has the lengths of the tables. Its events then have the rows."""
    rules = SetClearingRules(CommandKind.SET_CLEARING_RULES, *fields)
    tables = dict(zip(("cycles", "holidays", "ordinary days"), fields, strict=False))
    tables |= {"weekend days": rules.weekend or (), "penalty rates": rules.penalty_rates}
    if not any(isinstance(rows, int) for rows in tables.values()):
        lines = list(_rule_lines(rules))
        if len(lines) == 1:
            return lines[0]
    counts = {what: rows if isinstance(rows, int) else len(rows) for what, rows in tables.items()}
    listed = ", ".join(f"{what}: {count:,}" for what, count in counts.items() if count)
    return f"clearing set{options_text(_SWITCHES, rules[-3:])}{listed and f' ({listed})'}"


def _rule_keys(rules: SetClearingRules) -> set[tuple[Any, ...]]:
    keys: set[tuple[Any, ...]] = {("cycle", *row[:2]) for row in rules.cycles}
    keys |= {("date", date) for date in (*rules.holidays, *rules.no_holidays)}
    keys |= {("rate", symbol) for symbol, _ in rules.penalty_rates}
    named = "weekend", *SetClearingRules._fields[-3:]
    return keys | {(name,) for name in named if getattr(rules, name) is not None}


def _overtakes_rules(done: Command, waiting: Command) -> bool:
    """Whether both commands set the same rule."""
    return waiting[0] == done[0] and not _rule_keys(SetClearingRules(*done)).isdisjoint(
        _rule_keys(SetClearingRules(*waiting))
    )


def _only_tightens(state: ExchangeState, command: Command) -> bool:
    """Whether the command does nothing but turn on settled cash or the restriction."""
    rules = SetClearingRules(*command)
    is_safe = rules.settled_cash is not False and rules.restrict_fails is not False
    return is_safe and _rule_keys(rules) <= {("settled_cash",), ("restrict_fails",)}


def _member_settings(state: ExchangeState, command: Command) -> Iterator[Setting]:
    name = command[1]
    return settings_at((2,), f"account {name}", _OF_A_MEMBER, handlers.member_of(state, name))


def _reference_text(reference: str) -> str:
    return f" --reference {reference!r}" if reference else ""


def _dividend_text(symbol: str, record_date: int, payment_date: int) -> str:
    dates = f"--record-date {date_text(record_date)} --payment-date {date_text(payment_date)}"
    return f"clearing announce {symbol} {dates}"


def _date_warnings(state: ExchangeState, command: Command) -> Iterator[str]:
    if state.rules.keeps_dividends and all(map(is_date, command[2:])):
        yield from (
            WARNING + each for each in doubts_about_dates(current_date(state), *command[2:])
        )


def _loan_text(lender: str, borrower: str, symbol: str, quantity: int, reference: str) -> str:
    return f"clearing lend {lender} {borrower} {symbol} {quantity}{_reference_text(reference)}"


def _close_out_text(
    verb: str, account: str, symbol: str, quantity: int, price: int, reference: str
) -> str:
    traded = f"{account} {symbol} {quantity} --price {money_text(price)}"
    return f"clearing {verb} {traded}{_reference_text(reference)}"


def _close_out_warning(state: ExchangeState, command: Command) -> Iterator[str]:
    """The account may have closed out its fail itself while the proposal has waited."""
    kind, name, symbol, quantity, *_ = command
    account = state.ledger.accounts.get(name) if state.ledger else None
    position = account.positions.get(symbol) if account else None
    held = position.quantity if position else 0
    after = held + (quantity if kind == CommandKind.BUY_IN else -quantity)
    if state.rules.guards_payments and after * (after - held) > 0:
        side = "long" if after > 0 else "short"
        facts = f"{name} will be {side} {abs(after):,} {symbol}"
        yield f"{WARNING}{facts}: see whether `exchange clearing fails` has shares under way"


def _collect_text(rows: Any, reference: str) -> str:
    count = rows if isinstance(rows, int) else len(rows)
    return f"clearing collect{_reference_text(reference)} (accounts: {count:,})"


def movement_text(account: str, asset: str, amount: int) -> str:
    """The amount is added to the account. The asset "" is cash.

    >>> movement_text("A", "", -5_7201), movement_text("A", "AAPL", 3)
    ('A pays 5.7201', 'A gets 3 AAPL')
    """
    verb = "gets" if amount >= 0 else "gives" if asset else "pays"
    moved = f"{abs(amount):,} {asset}" if asset else format_exactly(abs(amount))
    return f"{account} {verb} {moved}"


def _note_text(subject: str, _: Any, account: str, asset: str, amount: int, *__: Any) -> str:
    if not amount:
        return f"clearing note {subject!r}"
    moved = movement_text(account, asset, amount)
    return f"clearing correct {account} {asset or 'cash'}: {moved} ({subject!r})"


def _is_plain_note(state: ExchangeState, command: Command) -> bool:
    """The acceptance of a gap releases money. No release has given one, so it needs no rule, but
    the nodes of a release, which may run beside this one, take it for a plain note."""
    note = NoteClearing(*command)
    releases = note.text[0].startswith(ACCEPTS_GAP) and state.rules.version >= GAP_WAITS_SINCE
    return not (note.amount or releases)


def is_correction_of(waiting: Command, balances: Iterable[tuple[str, str]]) -> bool:
    """Whether a proposal closes a break in one of these pairs of account and asset; cash is "".
    A booking to that balance may have removed the difference."""
    if waiting[0] != CommandKind.NOTE_CLEARING:
        return False
    note = NoteClearing(*waiting)
    return (note.account, note.asset) in balances


def corrects_shares_of(waiting: Command, *symbols: str) -> bool:
    """Whether a proposal closes a break in one of these instruments."""
    is_note = waiting[0] == CommandKind.NOTE_CLEARING
    return is_note and NoteClearing(*waiting).asset in filter(None, symbols)


def _overtakes_corrections(done: Command, waiting: Command) -> bool:
    """The reference of a statement is the start of those of its source's corrections."""
    note = NoteClearing(*done)
    if note.amount:
        return is_correction_of(waiting, [(note.account, note.asset)])
    is_correction = waiting[0] == CommandKind.NOTE_CLEARING and bool(note.reference)
    return is_correction and NoteClearing(*waiting).reference.startswith(note.reference)


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SETTLE,
        handler=handlers.settle,
        text=lambda date: f"clearing settle{f' {date_text(date)}' if date else ''}",
        alone=False,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE | Sender.LEADER,
        check=handlers.date_to_settle,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.SET_CLEARING_RULES,
        handler=handlers.set_rules,
        text=_rules_text,
        alone=_only_tightens,
        audience=Audience.ALL_ROLES,
        check=handlers.check_rules,
        rows=lambda _, command: _rule_lines(SetClearingRules(*command)),
        overtakes=_overtakes_rules,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.EXPECT_LEDGER,
        handler=handlers.expect_ledger,
        text=lambda runs: f"clearing set --ledger {_yes_or_no(runs)}",
        alone=lambda _, command: bool(command[1]),
        audience=Audience.ALL_ROLES,
        overtakes=lambda command, waiting: waiting[0] == command[0],
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.SET_CLEARING_MEMBER,
        handler=handlers.set_member,
        text=lambda name, *values: f"clearing member {name}{options_text(_OF_A_MEMBER, values)}",
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        check=handlers.check_member,
        settings=_member_settings,
    ),
    OperatorCommand(
        kind=CommandKind.ANNOUNCE_DIVIDEND,
        handler=handlers.announce_dividend,
        text=_dividend_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=handlers.check_dividend,
        rows=_date_warnings,
        overtakes=lambda command, waiting: tuple(waiting[:2]) == tuple(command[:2]),
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.LEND_SHARES,
        handler=handlers.lend,
        text=_loan_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=handlers.check_loan,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.BUY_IN,
        handler=handlers.buy_in,
        text=partial(_close_out_text, "buy-in"),
        alone=False,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
        check=handlers.check_buy_in,
        rows=_close_out_warning,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.SELL_OUT,
        handler=arrears.sell_out,
        text=partial(_close_out_text, "sell-out"),
        alone=False,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
        check=after_survey(arrears.check_sell_out),
        survey=survey_sell_out,
        rows=_close_out_warning,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.COLLECT_PENALTIES,
        handler=handlers.collect_penalties,
        text=_collect_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=handlers.check_penalties,
        rows=lambda _, command: (movement_text(name, "", n) for name, n in command[1]),
        overtakes=lambda command, waiting: (
            waiting[0] == command[0] and bool(dict(command[1]).keys() & dict(waiting[1]).keys())
        ),
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.NOTE_CLEARING,
        handler=handlers.note_clearing,
        text=_note_text,
        alone=_is_plain_note,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
        check=handlers.check_note,
        overtakes=_overtakes_corrections,
        is_idempotent=True,
    ),
)
