"""Operator commands as `exchange` command lines, for lists of past actions and of proposals."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from oms.accounts.limits import AccountType, BreachAction, Limits, Scope, Setter, Status
from oms.accounts.quote_guard import QuoteRules
from oms.commands import Command, CommandKind
from oms.events import TradingState
from oms.events.users import UserRole
from oms.price import format_amount, format_price

STATE_VERBS: Final = {
    TradingState.TRADING: "open",
    TradingState.HALTED: "halt",
    TradingState.CLOSED: "close",
    TradingState.PRE_OPEN: "pre-open",
    TradingState.OPENING_AUCTION: "opening-auction",
    TradingState.AUCTION_CALL: "auction",
    TradingState.CLOSING_AUCTION: "closing-auction",
    TradingState.EMERGENCY_CLOSED: "emergency-close",
}
"""`exchange market VERB` puts instruments into a state."""
_VERBS: Final = {
    CommandKind.END_DAY: "market end-day",
    CommandKind.POSTPONE_PHASES: "market postpone-close",
    CommandKind.ADD_REFERENCE_DATA: "apply",
    CommandKind.SET_PROTECTION: "market protect",
    CommandKind.CHANGE_ACCOUNTS: "accounts change",
    CommandKind.CHANGE_INSTRUMENTS: "instruments change",
    CommandKind.SET_SECURITIES: "instruments import-risk",
    CommandKind.START_LEDGER: "risk start",
    CommandKind.ADJUST_POSITIONS: "accounts import-positions",
    CommandKind.SET_ACCOUNT_TYPES: "accounts type",
}
"""Commands shown by their kind, followed by their rows if these are available."""
_VERBS_WITH_NAMES: Final = {
    CommandKind.RESUME_TRADING: "market resume",
    CommandKind.BUST_TRADE: "bust",
    CommandKind.ADD_USER: "users add",
    CommandKind.ADD_USER_KEY: "users key",
    CommandKind.REVOKE_USER: "users revoke",
    CommandKind.REVOKE_USER_KEY: "users revoke --key",
    CommandKind.SET_APPROVALS: "approvals require",
}
"""Commands shown with their first field only."""
_SETTERS: Final = {int(Setter.CLEARING_FIRM): " --as clearing-firm", int(Setter.FIRM): " --as firm"}
_TYPES: Final = {int(each): each.name.lower() for each in AccountType}
_WITHOUT_ROWS: Final = (CommandKind.SET_PROTECTION, CommandKind.START_LEDGER)
_ROWS_SHOWN: Final = 5
_MILLISECOND_NS: Final = 1_000_000


def _rows_text(command: Command) -> str:
    """The rows that a second operator must see."""
    kind = command[0]
    place = 4 if kind == CommandKind.ADD_REFERENCE_DATA else 1
    rows: Any = command[place] if place < len(command) and kind not in _WITHOUT_ROWS else ()
    if isinstance(rows, int) or not rows:
        return ""
    more = f"; and {len(rows) - _ROWS_SHOWN:,} more" if len(rows) > _ROWS_SHOWN else ""
    return " " + "; ".join(_row_text(kind, *row) for row in rows[:_ROWS_SHOWN]) + more


def _row_text(kind: int, name: str, *fields: Any) -> str:
    match kind, *fields:
        case CommandKind.ADD_REFERENCE_DATA, account_type, cash:
            return f"{name} {_TYPES.get(account_type, account_type)} with {format_amount(cash)}"
        case CommandKind.SET_ACCOUNT_TYPES, account_type:
            return f"{name} {_TYPES.get(account_type, account_type)}"
        case CommandKind.ADJUST_POSITIONS, symbol, quantity, _:
            return f"{name} {quantity:,} {symbol}"
        case CommandKind.CHANGE_ACCOUNTS, most, value:
            return f"{name} --max-order-quantity {most} --max-order-value {format_amount(value)}"
        case CommandKind.CHANGE_INSTRUMENTS, tick_size, lot_size, band_bps, most:
            sizes = f"--tick-size {format_price(abs(tick_size))} --lot-size {lot_size}"
            return f"{name} {sizes} --price-band-bps {band_bps} --max-quantity {most}"
    sector, margin_bps, volume, is_hard = fields
    risk = f"--sector {sector!r} --margin-bps {margin_bps} --average-volume {volume}"
    return f"{name} {risk} --{'hard' if is_hard else 'easy'}-to-borrow"


def _quotes_text(account: str, symbol: str, rules: Sequence[int] | int) -> str:
    text = f"risk protect-quotes {account}" + (f" --symbol {symbol}" if symbol else "")
    if isinstance(rules, int) or len(rules) != len(QuoteRules._fields):
        return text
    window_ns, shares, value, pause_ns = rules
    return (
        f"{text} --window-ms {window_ns // _MILLISECOND_NS} --shares {shares} "
        f"--value {format_amount(value)} --pause-ms {pause_ns // _MILLISECOND_NS}"
    )


def _conversion_text(symbol: str, into: str, new: int, old: int, cash: int, keeps: bool) -> str:
    if not new and keeps:
        return f"instruments dividend {symbol} {format_price(abs(cash))}"
    paid = f" --cash {format_price(abs(cash))}" if cash else ""
    if not new:
        return f"instruments expire {symbol}{paid}"
    return f"instruments convert {symbol} {into} {new} {old}{paid}{' --keep' if keeps else ''}"


def _limits_text(values: Sequence[int]) -> str:
    words = []
    for name, value in zip(Limits._fields, values, strict=True):
        if value:
            shown = format_amount(value) if name.endswith("_value") else str(value)
            if name == "breach_action":
                shown = BreachAction(value).name.lower()
            words.append(f" --{name.replace('_', '-')} {shown}")
    return "".join(words)


def command_text(command: Command) -> str:
    """Format an operator command as it would be typed. Its tables may have been replaced by their
    lengths."""
    kind = CommandKind(command[0])
    if kind == CommandKind.ADD_USER and command[3] == UserRole.OPERATOR:
        return f"users add {command[1]} --role operator"
    if kind in _VERBS_WITH_NAMES:
        return f"{_VERBS_WITH_NAMES[kind]} {command[1]}".strip()
    if kind == CommandKind.SET_TRADING_STATE:
        return f"market {STATE_VERBS[TradingState(command[2])]} {command[1]}".strip()
    if kind == CommandKind.BUST_TRADES:
        count = command[1] if isinstance(command[1], int) else len(command[1])
        return f"bust {count // 2} trades"
    if kind == CommandKind.SET_STATUS:
        _, scope, name, symbol, status = command
        where = f" --symbol {symbol}" if symbol else ""
        whom = f"{Scope(scope).name.lower()} {name}".strip()
        return f"kill-switch --{whom}{where} --status {Status(status).name.lower()}"
    if kind == CommandKind.ADJUST_CASH:
        _, account, amount = command
        verb = "deposit" if amount > 0 else "withdraw"
        return f"accounts {verb} {account} {format_price(abs(amount))}"
    if kind == CommandKind.SET_LIMITS:
        _, setter, scope, name, limits = command
        firm = " --firm" if scope == Scope.FIRM else ""
        return f"risk set {name}{firm}{_SETTERS.get(setter, '')}{_limits_text(limits)}"
    if kind == CommandKind.PROTECT_QUOTES:
        return _quotes_text(*command[1:])
    if kind == CommandKind.LOCATE_SHARES:
        return f"accounts locate {command[1]} {command[2]} {command[3]}"
    if kind == CommandKind.SPLIT_SHARES:
        return f"market split {command[1]} {command[2]} {command[3]}"
    if kind == CommandKind.CONVERT_SHARES:
        return _conversion_text(*command[1:])
    if kind == CommandKind.APPROVE_CHANGE:
        return f"approvals {'approve' if command[2] else 'reject'} {command[1]}"
    rows = _rows_text(command)
    if kind == CommandKind.SET_SECURITIES and rows and len(command[1]) == 1:
        return f"instruments change{rows}"
    return _VERBS[kind] + rows
