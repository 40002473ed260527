"""instruments: the verbs that apply corporate actions, and those that correct a dividend."""

from __future__ import annotations

import re
from fractions import Fraction
from typing import TYPE_CHECKING, Any, Final

import click

from replicated_exchange.exchange.commands.breaches import breach_lines, breaches
from replicated_exchange.exchange.commands.dates import DATE_OF_RULES
from replicated_exchange.exchange.commands.market.instruments import instruments
from replicated_exchange.exchange.commands.market.market import market
from replicated_exchange.exchange.commands.nodes import act_or_fail, ask, ask_all
from replicated_exchange.exchange.commands.options import (
    COUNT,
    Failed,
    Function,
    acting_verb,
    config_verb,
    second_name,
)
from replicated_exchange.exchange.commands.parameters import plain_price, selection_argument
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import (
    Table,
    counted,
    first_lines,
    report,
    wants_json,
)
from replicated_exchange.oms.accounts.corporate_action_entitlements import (
    CASH_DECIMALS,
    CASH_PER_UNIT,
    ActionKind,
    ActionTerms,
)
from replicated_exchange.oms.commands import (
    ApplyCorporateAction,
    CommandKind,
    CorrectDividend,
    ExerciseRights,
)
from replicated_exchange.oms.events import (
    AccountBooked,
    BookingReason,
    CorporateActionApplied,
    DividendCorrected,
    OrdersCanceled,
    RightsExercised,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.price import HIGHEST_PRICE, decimal_text, format_exactly, format_price
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.oms.trading.corporate_action_checks import HIGHEST_RATIO_TERM

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_NUMBER: Final = re.compile(r"[0-9]{1,13}(\.[0-9]{1,30})?")
_SHARE_DECIMALS: Final = 9
_MONEY: Final = ("cash", "cash_for_fractions", "value_before", "value_after")


def _shares(text: str) -> Fraction:
    """One side of a ratio."""
    number = Fraction(plain if _NUMBER.fullmatch(plain := plain_price(text)) else 0)
    if not number or (number * 10**_SHARE_DECIMALS).denominator > 1:
        raise click.BadParameter(
            f"{text!r} is not a number of shares above 0 with at most {_SHARE_DECIMALS} decimals, "
            "such as 4 or 0.241917"
        )
    return number


def _cash(text: str) -> int:
    """The cash for a share, in 1/100,000,000."""
    cash = Fraction(plain if _NUMBER.fullmatch(plain := plain_price(text)) else -1)
    cash *= 10**CASH_DECIMALS
    if cash.denominator > 1 or not 0 <= cash <= HIGHEST_PRICE * CASH_PER_UNIT:
        raise click.BadParameter(
            f"{text!r} is not an amount up to {format_price(HIGHEST_PRICE)} with a point and at "
            f"most {CASH_DECIMALS} decimals, such as 0.25 or 0.13125"
        )
    return int(cash)


def _ratio(new: Fraction, old: Fraction) -> tuple[int, int]:
    """Both sides as whole numbers with the digits that were typed, which an approver recognizes."""
    while new.denominator > 1 or old.denominator > 1:
        new, old = new * 10, old * 10
    if max(new, old) > HIGHEST_RATIO_TERM:
        raise click.BadParameter("the ratio has more than 13 digits on one side: round it")
    return int(new), int(old)


def _with_guards(function: Function) -> Function:
    dry_run = click.option("--dry-run", is_flag=True, help="Print the effect, and change nothing.")
    force = click.option("--force", is_flag=True, help="Apply an implausible or repeated action.")
    return dry_run(force(function))


@acting_verb(instruments, "split", "exchange instruments split AAPL 4 1 --reason 'four for one'")
@click.argument("symbol")
@click.argument("new", type=_shares)
@click.argument("old", type=_shares)
@_with_guards
def split(config: Config, symbol: str, new: Fraction, old: Fraction, **guards: bool) -> None:
    """Split OLD shares into NEW shares.

    SYMBOL must be closed, as it is after the trading day. Positions, position limits and all
    reference prices are converted, so that the price band and the circuit breakers see no decline.
    Fractions of a share are paid in cash. A stock dividend of 5 % is a split of 1.05 for 1.

    GTC and GTD orders are converted, too. Day orders and pegged orders are canceled, and a reverse
    split cancels all orders.
    """
    _apply(config, ActionTerms(symbol, int(ActionKind.SPLIT), "", *_ratio(new, old), 0), **guards)


second_name(split, market, "exchange market split AAPL 4 1")


@acting_verb(instruments, "dividend", "exchange instruments dividend AAPL 0.25")
@click.argument("symbol")
@click.argument("amount", type=_cash)
@_with_guards
def dividend(config: Config, symbol: str, amount: int, **guards: bool) -> None:
    """Pay AMOUNT per share to the holders of SYMBOL; short positions pay it.

    Its reference prices fall by the amount, and so do the prices of GTC and GTD orders that buy
    with a limit or sell with a stop. Day orders and pegged orders are canceled.
    """
    if not amount:
        raise click.BadParameter("a dividend must be above 0, such as 0.25", param_hint="AMOUNT")
    _apply(config, ActionTerms(symbol, int(ActionKind.DIVIDEND), "", 0, 1, amount), **guards)


@config_verb(instruments, "dividends", "exchange instruments dividends AAPL")
@selection_argument("symbol", default="")
def dividends(config: Config, symbol: str) -> None:
    """List the dividends that can be corrected."""
    found = ask_all(config, catalog.DIVIDENDS, symbol)["dividends"]
    rows = (
        {
            "number": each["number"],
            "symbol": each["symbol"],
            "applied": date_text(each["date"]),
            "per share": decimal_text(each["cash"], CASH_DECIMALS) if each["cash"] else "reversed",
            "record date": date_text(each["record_date"]) if each["record_date"] else "",
            "payment": date_text(each["payment_date"]) if each["payment_date"] else "paid",
        }
        for each in found
    )
    report({"dividends": found}, Table("dividends", rows))


@acting_verb(instruments, "correct-dividend", "exchange instruments correct-dividend AAPL 0.25")
@click.argument("symbol")
@click.argument("amount", required=False, type=_cash)
@click.option(
    "--number", type=COUNT, help="Its number in `instruments dividends`.  [default: the latest]"
)
@click.option("--record-date", type=DATE_OF_RULES, help="The correct record date.")
@click.option("--payment-date", type=DATE_OF_RULES, help="The correct payment date.")
@click.option("--force", is_flag=True, help="Accept an implausible amount or date.")
def correct_dividend(
    config: Config,
    symbol: str,
    amount: int | None,
    number: int | None,
    record_date: int | None,
    payment_date: int | None,
    force: bool,
) -> None:
    """Correct the AMOUNT per share or the dates of a dividend.

    An AMOUNT of 0 reverses it. The accounts that got or paid the dividend get the difference,
    whatever they hold now. If SYMBOL has not traded since, its prices follow.
    """
    if amount is None and not (record_date or payment_date):
        raise click.UsageError("give AMOUNT, --record-date or --payment-date")
    if not number:
        if not (known := ask_all(config, catalog.DIVIDENDS, symbol)["dividends"]):
            raise Failed(f"{symbol} has no dividend that can be corrected: check the symbol")
        number = int(known[-1]["number"])
    terms = amount, record_date or 0, payment_date or 0, force
    command = CorrectDividend(CommandKind.CORRECT_DIVIDEND, symbol, number, *terms)
    events = [decode(event) for event in act_or_fail(config, command)]
    corrections = (each for each in events if isinstance(each, DividendCorrected))
    done = next(each for each in corrections if each.number == number)
    old, new = (decimal_text(each, CASH_DECIMALS) for each in (done.cash_before, done.cash))
    lines = []
    if old != new:
        lines.append(f"dividend {number} of {symbol} is {new} per share instead of {old}")
        positions = counted(done.positions, "position")
        lines.append(f"{positions}; {format_exactly(done.paid)} paid, net of short positions")
    if done.price_after != done.price_before:
        before, after = format_price(done.price_before), format_price(done.price_after)
        lines.append(f"the price of {symbol} goes from {before} to {after}")
    if done.payment_date and (done.cash or old == new):
        lines.append(f"dividend {number} is paid on {date_text(done.payment_date)}")
    calls = breaches(config, events)
    facts = _facts_of(done)
    report(facts | {"in_breach": calls}, *lines, *breach_lines(calls))


@acting_verb(instruments, "convert", "exchange instruments convert OLDCO NEWCO 1 2 --cash 3.50")
@click.argument("symbol")
@click.argument("into")
@click.argument("new_shares", type=_shares)
@click.argument("old_shares", type=_shares)
@click.option(
    "--cash",
    default="0",
    type=_cash,
    metavar="AMOUNT",
    help="Cash that is also paid per old share.",
)
@click.option("--keep", is_flag=True, help="Holders keep SYMBOL: a spin-off.")
@_with_guards
def convert(config: Config, symbol: str, into: str, cash: int, keep: bool, **more: Any) -> None:
    """Give holders NEW_SHARES of INTO for OLD_SHARES of SYMBOL.

    After a merger SYMBOL is not traded any more. INTO must be listed already, at its expected
    price: exchange instruments add. `exchange market split` gives shares of the same instrument.
    """
    action = ActionKind.SPIN_OFF if keep else ActionKind.MERGER
    ratio = _ratio(more.pop("new_shares"), more.pop("old_shares"))
    _apply(config, ActionTerms(symbol, int(action), into, *ratio, cash), **more)


@acting_verb(instruments, "expire", "exchange instruments expire OLDCO --cash 54.20")
@click.argument("symbol")
@click.option(
    "--cash",
    default="0",
    type=_cash,
    metavar="AMOUNT",
    help="Cash paid per share; short positions pay it.",
)
@_with_guards
def expire(config: Config, symbol: str, cash: int, **guards: bool) -> None:
    """Expire an instrument, and remove all positions in it.

    For rights that have expired, worthless shares, and with --cash a takeover for cash.
    """
    _apply(config, ActionTerms(symbol, int(ActionKind.EXPIRY), "", 0, 1, cash), **guards)


@acting_verb(instruments, "rights", "exchange instruments rights AAPL AAPLR 1 4 --price 80.00")
@click.argument("symbol")
@click.argument("rights")
@click.argument("new_shares", type=_shares)
@click.argument("for_rights", type=_shares)
@click.option(
    "--price", required=True, type=_cash, metavar="AMOUNT", help="Price of one new share."
)
@_with_guards
def give_rights(config: Config, symbol: str, rights: str, price: int, **more: Any) -> None:
    """Give holders one of RIGHTS for each share of SYMBOL.

    FOR_RIGHTS of them buy NEW_SHARES of SYMBOL: exchange instruments exercise. RIGHTS must be
    listed already, at the value of one right: exchange instruments add. They trade like shares
    until `exchange instruments expire` ends them.
    """
    ratio = _ratio(more.pop("new_shares"), more.pop("for_rights"))
    _apply(config, ActionTerms(symbol, int(ActionKind.RIGHTS), rights, *ratio, price), **more)


@acting_verb(instruments, "exercise", "exchange instruments exercise ACC1 AAPLR 100")
@click.argument("account")
@click.argument("rights")
@click.argument("quantity", type=click.IntRange(1, 2**62))
def exercise(config: Config, account: str, rights: str, quantity: int) -> None:
    """Exercise QUANTITY of the RIGHTS that ACCOUNT holds.

    The account pays the price of the rights issue, and receives the new shares at once. Accounts
    that are short of the rights deliver them, and the issuer delivers the rest.
    """
    command = ExerciseRights(CommandKind.EXERCISE_RIGHTS, account, rights, quantity)
    events = [decode(event) for event in act_or_fail(config, command)]
    exercises = (each for each in events if isinstance(each, RightsExercised))
    done = next(
        each
        for each in exercises
        if (each.account, each.symbol, each.quantity) == (account, rights, quantity)
    )
    assigned = {
        each.account: each.quantity
        for each in events
        if isinstance(each, AccountBooked)
        and (each.reason, each.symbol) == (BookingReason.RIGHTS_ASSIGNMENT, rights)
    }
    lines = [
        f"{name} is short, and is assigned {count:,} {rights}" for name, count in assigned.items()
    ]
    calls = breaches(config, events)
    facts = _facts_of(done)
    report(
        facts | {"assigned": assigned, "in_breach": calls},
        f"{account} has paid {quantity:,} {rights} and {format_exactly(done.paid)} for "
        f"{done.shares:,} {done.into}",
        *first_lines(lines),
        *breach_lines(calls),
    )


def _effect_of(config: Config, terms: ActionTerms) -> answers.ActionEffect:
    effect = ask(config, catalog.ACTION_EFFECT, *terms)
    while "continue_with" in effect:
        effect = ask(config, catalog.ACTION_EFFECT, *terms, effect["continue_with"])
    return effect


def _facts_of(done: DividendCorrected | RightsExercised) -> dict[str, object]:
    """The fields of an event, without the two that all events have."""
    return {name: value for name, value in done._asdict().items() if name not in ("kind", "owner")}


def _apply(config: Config, terms: ActionTerms, *, dry_run: bool, force: bool) -> None:
    """Print the effect of an action, and apply it. The nodes decide whether it needs `force`."""
    symbol, effect = terms.symbol, _effect_of(config, terms)
    if problem := effect.get("problem") or (not dry_run and effect["not_yet"]):
        raise Failed(problem)
    if dry_run:
        remarks = [f"needs --force: {doubt}" for doubt in effect["doubts"]]
        remarks += [effect["not_yet"]] if effect["not_yet"] else []
        facts = {"symbol": symbol, "dry_run": True, "effect": effect}
        report(facts, *_effect_parts(terms, effect), *remarks, "nothing was changed")
        return
    if not wants_json():
        report(None, *_effect_parts(terms, effect))
    command = ApplyCorporateAction(CommandKind.APPLY_CORPORATE_ACTION, *terms, force)
    events = [decode(event) for event in act_or_fail(config, command)]
    actions = (each for each in events if isinstance(each, CorporateActionApplied))
    done = next(each for each in actions if each.symbol == symbol)
    # The answer to a member's mass cancel has an owner and a client order ID.
    counts = (
        each.canceled
        for each in events
        if isinstance(each, OrdersCanceled)
        and (each.owner, each.cl_ord_id, each.symbol) == ("", "", symbol)
    )
    if (canceled := next(counts, None)) is None:
        canceled = effect["open_orders"]
        if _keeps_orders(terms):  # the smallest dividend is possible at any price
            probe = ActionTerms(symbol, int(ActionKind.DIVIDEND), "", 0, 1, 1)
            canceled -= _effect_of(config, probe).get("open_orders", 0)
    positions = counted(done.positions, "position")
    sentence = f"{positions}; {format_exactly(done.paid)} paid, net of short positions"
    if terms.action == ActionKind.SPLIT:
        sentence = (
            f"{symbol}: {terms.new_shares} for {terms.old_shares}; "
            f"{counted(canceled, 'order')} canceled"
        )
    facts = {"symbol": symbol, "positions": done.positions, "paid": done.paid, "canceled": canceled}
    calls = breaches(config, events)
    report(facts | {"effect": effect, "in_breach": calls}, sentence, *breach_lines(calls))


def _keeps_orders(terms: ActionTerms) -> bool:
    return terms.action == ActionKind.DIVIDEND or terms.is_forward_split


def _effect_parts(terms: ActionTerms, effect: answers.ActionEffect) -> list[str | Table]:
    before, after = format_price(effect["price_before"]), format_price(effect["price_after"])
    prices = f"{terms.symbol} ends at {before}"
    if not terms.ends_instrument:
        prices = f"the price of {terms.symbol} goes from {before} to {after}"
    if terms.into:
        prices += f"; {terms.into} is valued at {format_price(effect['into_price'])}"
    rows = [
        {"what": name.replace("_", " ")}
        | {
            side: format_exactly(effect[side][name])
            if name in _MONEY
            else f"{effect[side][name]:,}"
            for side in ("long", "short")
        }
        for name in effect["long"]
        if terms.into or name != "shares_received"
    ]
    what = "keep, adjust or cancel" if _keeps_orders(terms) else "cancel"
    orders = f"open orders to {what}: {effect['open_orders']:,}"
    return [Table(f"holders get {terms.describe()}", rows), prices, orders]
