"""Operator commands of clearing and settlement."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    AnnounceDividend,
    BuyIn,
    CollectPenalties,
    CommandKind,
    LendShares,
    NoteClearing,
    SellOut,
    SetClearingMember,
    SetClearingRules,
    Settle,
)
from replicated_exchange.oms.handlers import arrears
from replicated_exchange.oms.handlers import clearing as handlers
from replicated_exchange.oms.operators.declaration import (
    WARNING,
    ByValues,
    OperatorCommand,
    Sender,
    is_same_kind,
)
from replicated_exchange.oms.operators.payout_survey import after_survey, survey_sell_out
from replicated_exchange.oms.operators.settings import (
    Field,
    Setting,
    lower_is_safer,
    options_text,
    row_count,
    rows_of,
    settings_of,
)
from replicated_exchange.oms.price import format_exactly, money_text
from replicated_exchange.oms.settlement_dates import WEEKDAYS, date_text, is_date
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.dates import current_date
from replicated_exchange.oms.trading.dividends import doubts_about_dates
from replicated_exchange.oms.wire import Record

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
_SWITCHES: Final = tuple(
    Field(name, shown=_yes_or_no) for name in ("settled_cash", "automatic", "restrict_fails")
)


def _switches_text(rules: SetClearingRules) -> str:
    return options_text(_SWITCHES, (rules.settled_cash, rules.automatic, rules.restrict_fails))


def _settle_text(command: Settle) -> str:
    return f"clearing settle {date_text(command.date)}" if command.date else "clearing settle"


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
    if switches := _switches_text(rules):
        yield f"clearing set{switches}"


def _rules_text(command: SetClearingRules) -> str:
    """The record of an action has the lengths of the tables. Its events then have the rows."""
    tables: dict[str, Sequence[object]] = {
        "cycles": command.cycles,
        "holidays": command.holidays,
        "ordinary days": command.no_holidays,
        "weekend days": command.weekend or (),
        "penalty rates": command.penalty_rates,
    }
    if all(rows_of(table) is not None for table in tables.values()):
        lines = list(_rule_lines(command))
        if len(lines) == 1:
            return lines[0]
    counts = {what: row_count(table) for what, table in tables.items()}
    listed = ", ".join(f"{what}: {count:,}" for what, count in counts.items() if count)
    return f"clearing set{_switches_text(command)}{listed and f' ({listed})'}"


def _rule_keys(rules: SetClearingRules) -> set[tuple[Any, ...]]:
    keys: set[tuple[Any, ...]] = {("cycle", symbol, date) for symbol, date, _ in rules.cycles}
    keys |= {("date", date) for date in (*rules.holidays, *rules.no_holidays)}
    keys |= {("rate", symbol) for symbol, _ in rules.penalty_rates}
    named = "weekend", *(switch.name for switch in _SWITCHES)
    return keys | {(name,) for name in named if getattr(rules, name) is not None}


def _overtakes_rules(done: SetClearingRules, waiting: Record) -> bool:
    """Whether both commands set the same rule."""
    return isinstance(waiting, SetClearingRules) and bool(_rule_keys(done) & _rule_keys(waiting))


def _only_tightens(state: ExchangeState, command: SetClearingRules) -> bool:
    """Whether the command does nothing but turn on settled cash or the restriction."""
    is_safe = command.settled_cash is not False and command.restrict_fails is not False
    return is_safe and _rule_keys(command) <= {("settled_cash",), ("restrict_fails",)}


def _member_settings(state: ExchangeState, command: SetClearingMember) -> Iterator[Setting]:
    now = handlers.member_of(state, command.account)
    names = "credit", "is_market_maker", "allocates"
    return settings_of(names, f"account {command.account}", _OF_A_MEMBER, now)


def _member_text(command: SetClearingMember) -> str:
    values = command.credit, command.is_market_maker, command.allocates
    return f"clearing member {command.account}{options_text(_OF_A_MEMBER, values)}"


def _reference_text(reference: str) -> str:
    return f" --reference {reference!r}" if reference else ""


def _dividend_text(command: AnnounceDividend) -> str:
    record_date = command.record_date
    payment_date = command.payment_date
    dates = f"--record-date {date_text(record_date)} --payment-date {date_text(payment_date)}"
    return f"clearing announce {command.symbol} {dates}"


def _date_warnings(state: ExchangeState, command: AnnounceDividend) -> Iterator[str]:
    dates = command.record_date, command.payment_date
    if state.rules.keeps_dividends and all(map(is_date, dates)):
        yield from (WARNING + each for each in doubts_about_dates(current_date(state), *dates))


def _loan_text(command: LendShares) -> str:
    loan = f"{command.lender} {command.borrower} {command.symbol} {command.quantity}"
    return f"clearing lend {loan}{_reference_text(command.reference)}"


def _close_out_text(command: BuyIn | SellOut) -> str:
    verb = "buy-in" if isinstance(command, BuyIn) else "sell-out"
    shares = f"{command.account} {command.symbol} {command.quantity}"
    options = f"--price {money_text(command.price)}{_reference_text(command.reference)}"
    return f"clearing {verb} {shares} {options}"


def _close_out_warning(state: ExchangeState, command: BuyIn | SellOut) -> Iterator[str]:
    """The account may have closed out its fail itself while the proposal has waited."""
    account = state.ledger.accounts.get(command.account) if state.ledger else None
    position = account.positions.get(command.symbol) if account else None
    held = position.quantity if position else 0
    after = held + (command.quantity if isinstance(command, BuyIn) else -command.quantity)
    if state.rules.guards_payments and after * (after - held) > 0:
        side = "long" if after > 0 else "short"
        facts = f"{command.account} will be {side} {abs(after):,} {command.symbol}"
        yield f"{WARNING}{facts}: see whether `exchange clearing fails` has shares under way"


def _collect_text(command: CollectPenalties) -> str:
    count = row_count(command.amounts)
    return f"clearing collect{_reference_text(command.reference)} (accounts: {count:,})"


def _overtakes_penalties(done: CollectPenalties, waiting: Record) -> bool:
    """Whether both commands collect from the same account."""
    if not isinstance(waiting, CollectPenalties):
        return False
    return bool(dict(done.amounts).keys() & dict(waiting.amounts).keys())


def movement_text(account: str, asset: str, amount: int) -> str:
    """The amount is added to the account. The asset "" is cash.

    >>> movement_text("A", "", -5_7201), movement_text("A", "AAPL", 3)
    ('A pays 5.7201', 'A gets 3 AAPL')
    """
    verb = "gets" if amount >= 0 else "gives" if asset else "pays"
    moved = f"{abs(amount):,} {asset}" if asset else format_exactly(abs(amount))
    return f"{account} {verb} {moved}"


def _note_text(command: NoteClearing) -> str:
    if not command.amount:
        return f"clearing note {command.subject!r}"
    balance = f"{command.account} {command.asset or 'cash'}"
    moved = movement_text(command.account, command.asset, command.amount)
    return f"clearing correct {balance}: {moved} ({command.subject!r})"


def _is_plain_note(state: ExchangeState, command: NoteClearing) -> bool:
    """The acceptance of a gap releases money. No release has given one, so it needs no rule, but
    the nodes of a release, which may run beside this one, take it for a plain note."""
    releases = command.text[0].startswith(ACCEPTS_GAP) and state.rules.version >= GAP_WAITS_SINCE
    return not (command.amount or releases)


def is_correction_of(waiting: Record, balances: Iterable[tuple[str, str]]) -> bool:
    """Whether a proposal closes a break in one of these pairs of account and asset; cash is "".
    A booking to that balance may have removed the difference."""
    return isinstance(waiting, NoteClearing) and (waiting.account, waiting.asset) in balances


def corrects_shares_of(waiting: Record, *symbols: str) -> bool:
    """Whether a proposal closes a break in one of these instruments."""
    return isinstance(waiting, NoteClearing) and waiting.asset in filter(None, symbols)


def _overtakes_corrections(done: NoteClearing, waiting: Record) -> bool:
    """The reference of a statement is the start of those of its source's corrections."""
    if done.amount:
        return is_correction_of(waiting, [(done.account, done.asset)])
    if not (done.reference and isinstance(waiting, NoteClearing)):
        return False
    return waiting.reference.startswith(done.reference)


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SETTLE,
        handler=handlers.settle,
        text=_settle_text,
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
        rows=lambda _, command: _rule_lines(command),
        overtakes=_overtakes_rules,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.EXPECT_LEDGER,
        handler=handlers.expect_ledger,
        text=lambda command: f"clearing set --ledger {_yes_or_no(command.runs)}",
        alone=lambda _, command: bool(command.runs),
        audience=Audience.ALL_ROLES,
        overtakes=is_same_kind,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.SET_CLEARING_MEMBER,
        handler=handlers.set_member,
        text=_member_text,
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
        subject=lambda command: command.symbol,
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
        text=_close_out_text,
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
        text=_close_out_text,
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
        rows=lambda _, command: (movement_text(name, "", n) for name, n in command.amounts),
        overtakes=_overtakes_penalties,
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
