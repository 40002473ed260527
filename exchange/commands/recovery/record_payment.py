"""record-payment: book a payment of a lost period, of which no copy of the events is left."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

import click

from replicated_exchange.cluster.errors import Unreachable
from replicated_exchange.exchange.commands.amounts import amount_of, price_of
from replicated_exchange.exchange.commands.nodes import (
    act,
    ask_one,
    end_if_waiting,
    partition_with,
    proposals_in,
)
from replicated_exchange.exchange.commands.options import Failed, acting_verb, cli
from replicated_exchange.exchange.commands.payments import (
    ask_about,
    payment_facts,
    payment_options,
    repetition_in,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import report
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    AdjustPositions,
    CommandKind,
    FullAdjustCash,
    RecordPayment,
)
from replicated_exchange.oms.events import BookingReason
from replicated_exchange.oms.operators.lost_payments import CLOSE_OUTS, LostPayment
from replicated_exchange.oms.operators.recorded_payments import KINDS, OF_CASH, payment_of
from replicated_exchange.oms.price import PAYMENT_DECIMALS
from replicated_exchange.oms.queries import catalog

_REASONS: Final = {word: BookingReason(reason) for reason, word in KINDS.items()}


@acting_verb(
    cli,
    "recovery record-payment",
    "exchange recovery record-payment withdrawal ACC1 4000.00 --reference W-3",
)
@click.argument("kind", type=click.Choice(list(_REASONS)))
@click.argument("account")
@click.argument("amount")
@click.option("--symbol", default="", help="The instrument of a delivery, buy-in or sell-out.")
@click.option("--price", help="The price of one of its shares.")
@payment_options
def record_payment(
    config: Config,
    kind: str,
    account: str,
    amount: str,
    symbol: str,
    price: str | None,
    reference: str,
    force: bool,
    yes: bool,
) -> None:
    """Book a payment that was made before a restore, and is in no copy.

    Use it for each line of the bank's or the depository's statement after the time in the warning
    NO COPY. It pays nothing, so it works before `exchange recovery confirm-restore`, and regardless
    of blocks and funds. AMOUNT is the cash, or the number of shares. --reference is required: give
    the one with which the payment was first booked, so that nothing books it a second time.
    """
    reason = _REASONS[kind]
    if not reference:
        raise click.UsageError("--reference is required, so that the payment is booked only once")
    if reason in OF_CASH:
        if symbol or price:
            raise click.UsageError(f"a {kind} has no --symbol and no --price")
        size, place = amount_of(amount, decimals=PAYMENT_DECIMALS), config.of_partition(0)
    else:
        if not (symbol and price):
            raise click.UsageError(f"a {kind} needs --symbol and --price")
        if not re.fullmatch("[1-9][0-9]{0,11}", amount):
            raise click.BadParameter(f"{amount[:40]!r} is not a number of shares, such as 200")
        size, place = int(amount), partition_with(config, symbol)
    command = RecordPayment(
        CommandKind.RECORD_PAYMENT,
        reason=int(reason),
        account=account,
        size=size,
        symbol=symbol,
        price=price_of(price) if price else 0,
        reference=reference,
    )
    payment = payment_of(command)
    if max(abs(payment.amount), abs(payment.cost)) >= 2**63:
        raise click.UsageError("these shares are worth more than can be counted: check the values")
    if reason in CLOSE_OUTS:
        warnings = _close_out_warnings(place, command)
    else:
        warnings = _payment_warnings(place, payment, force=force)
    ask_about(warnings, "Book it anyway?", "nothing was booked", yes=yes or force)
    events = act(config, command, only=place.partition)
    if not (repeated := repetition_in(events)):
        end_if_waiting(proposals_in(events))
    facts = {"account": account, "amount": payment.amount, "symbol": symbol}
    facts |= {"quantity": payment.quantity, "reference": reference, "is_repeated": bool(repeated)}
    report(facts, repeated or f"recorded the {payment.describe()}")


def _close_out_warnings(config: Config, command: RecordPayment) -> Sequence[str]:
    try:
        warning = ask_one(config, catalog.CLOSE_OUT_WARNING, *wire.whole(command))
    except Unreachable:  # the nodes of release 0.5 have no such query, and refuse the command
        return []
    return [warning] if warning else []


def _payment_warnings(config: Config, payment: LostPayment, *, force: bool) -> Sequence[str]:
    """The amount is typed, and no check of funds would catch a zero too many."""
    usual: FullAdjustCash | AdjustPositions
    if payment.symbol:
        row = payment.account, payment.symbol, payment.quantity, payment.cost
        usual = AdjustPositions(CommandKind.ADJUST_POSITIONS, (row,))
    else:
        usual = FullAdjustCash(CommandKind.ADJUST_CASH, payment.account, payment.amount)
    facts = payment_facts(config, usual, payment.reference)
    if facts["by_limit"] and not force:
        raise Failed(facts["by_limit"])
    return facts["warnings"]
