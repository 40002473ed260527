"""bust, market protect, emergency-close and split: operator commands on orders and prices."""

from __future__ import annotations

import asyncio
from typing import Any

import click

from exchange.commands.acting import Completion, act, acting_option, proposals_in, proposed, reason
from exchange.commands.market import CANCEL_TIMEOUT_S
from exchange.commands.options import (
    EXIT_PROBLEM,
    ExitWith,
    check_symbol,
    json_option,
    verb,
)
from exchange.config.file import Config
from exchange.config.protection import protection_command
from exchange.config.settings import client_tls, node_addresses
from exchange.node_queries import read_events
from exchange.output import LONGEST_LIST, listed, print_json
from exchange.trade_history import TradeHistory
from oms.commands import BustTrade, CommandKind, SetTradingState, SplitShares
from oms.events import (
    BustRefusal,
    BustRefused,
    CancelReason,
    Event,
    EventKind,
    OrderCanceled,
    OrdersCanceled,
    PriceBandSet,
    TradeBusted,
    TradingAction,
    TradingState,
)
from oms.events.codes import EMERGENCY_REASON
from oms.handlers.corporate_actions import MOST_SHARES
from oms.price import format_price

_WHY_NOT = {
    BustRefusal.UNKNOWN_TRADE: (
        "is unknown: it does not exist or is older than the previous trading day"
    ),
    BustRefusal.BUSTED_ALREADY: "is already busted",
}


class _Trades(click.ParamType[range]):
    """Match numbers: 4711, or 4711-4720."""

    name = "match"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> range:
        """Parse a number or range; the error says where to find match numbers."""
        if isinstance(value, range):
            return value
        first, dash, last = str(value).partition("-")
        numbers = [first, last] if dash else [first]
        if all(each.isascii() and each.isdigit() and len(each) < 20 for each in numbers):
            found = range(int(numbers[0]), int(numbers[-1]) + 1)
            if found and found[0] > 0 and found[-1] < 2**63:
                return found
        self.fail(
            f"{value!r} is not a match number, such as 4711, or a range, such as 4711-4720: FIX "
            "has it in TrdMatchID(880), OUCH and ITCH in Match Number",
            param,
            ctx,
        )


def register(cli: click.Group) -> None:
    """Add the verbs of this file; the group `market` must exist."""
    market = cli.commands["market"]
    assert isinstance(market, click.Group)
    _add_emergency_close(market)
    _add_protect(market)
    _add_split(market)
    _add_bust(cli)


def _add_emergency_close(market: click.Group) -> None:
    @verb(market, "emergency-close", "exchange market emergency-close --yes")
    @click.argument("symbol", default="", metavar="[SYMBOL]")
    @click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
    @acting_option
    @json_option
    def emergency_close(config: Config, as_json: bool, symbol: str, yes: bool) -> None:
        """Close at once and cancel every order.

        Applies to all instruments, or to SYMBOL. An auction in progress does not trade. New orders
        are rejected with a specific reason, also after restarts and on later days. Only `market
        open`, `resume` or another market command ends this state; the schedule does not.
        """
        if symbol:
            check_symbol(symbol, [instrument.symbol for instrument in config.instruments])
        question = f"close {symbol or 'every instrument'} and cancel all its open orders?"
        if not yes and not click.confirm(question, err=True):
            raise ExitWith(EXIT_PROBLEM, "nothing was closed")
        state = int(TradingState.EMERGENCY_CLOSED)
        kind = CommandKind.SET_TRADING_STATE
        command = SetTradingState(kind, symbol, state, EMERGENCY_REASON)
        events = act(
            config,
            command,
            timeout_s=CANCEL_TIMEOUT_S,
            is_done=Completion(_is_emergency, _is_answer_for_all).is_done,
        )
        closed = [TradingAction(*e).symbol for e in events if e[0] == EventKind.TRADING_ACTION]
        canceled = sum(OrdersCanceled(*e).canceled for e in events if _is_answer_for_all(e))
        if as_json:
            print_json({"closed": closed, "canceled": canceled})
        else:
            what = listed(closed) if closed else "nothing, all were already closed"
            click.echo(f"closed in an emergency: {what}; {canceled} orders canceled")


def _is_emergency(event: Event) -> bool:
    return bool(event[0] == EventKind.EMERGENCY_CLOSED)


def _is_answer_for_all(event: Event) -> bool:
    return bool(event[:2] == (EventKind.ORDERS_CANCELED, ""))


def _is_canceled_by_a_split(event: Event) -> bool:
    is_cancel = event[0] == EventKind.ORDER_CANCELED
    return is_cancel and OrderCanceled(*event).reason == CancelReason.CORPORATE_ACTION


def _add_protect(market: click.Group) -> None:
    @verb(market, "protect", "exchange market protect --config my-exchange/exchange.toml")
    @acting_option
    @json_option
    def protect(config: Config, as_json: bool) -> None:
        """Apply the price protection in the file.

        [protection] and the instruments' luld_bps, volatility_bps and index_weight replace the
        current values. Resting orders outside a changed band are canceled.
        """
        events = act(config, protection_command(config.protection, config.instruments))
        bands = [PriceBandSet(*e) for e in events if e[0] == EventKind.PRICE_BAND_SET]
        canceled = sum(e[0] == EventKind.ORDER_CANCELED for e in events)
        rows = {
            band.symbol: [format_price(band.band_low), format_price(band.band_high)]
            if band.reference_price
            else None
            for band in bands
        }
        if as_json:
            print_json({"bands": rows, "canceled": canceled})
            return
        for symbol, edges in list(rows.items())[:LONGEST_LIST]:
            click.echo(f"{symbol}: {'no band' if edges is None else ' to '.join(edges)}")
        if len(rows) > LONGEST_LIST:
            click.echo(f"and {len(rows) - LONGEST_LIST:,} more; see --json")
        click.echo(f"protected as configured; {canceled} orders canceled")


def _add_split(market: click.Group) -> None:
    @verb(market, "split", "exchange market split AAPL 4 1 --reason 'four for one'")
    @click.argument("symbol", metavar="SYMBOL")
    @click.argument("new_shares", metavar="NEW", type=click.IntRange(1, MOST_SHARES))
    @click.argument("old_shares", metavar="OLD", type=click.IntRange(1, MOST_SHARES))
    @acting_option
    @json_option
    def split(config: Config, as_json: bool, symbol: str, new_shares: int, old_shares: int) -> None:
        """Split OLD shares into NEW shares.

        SYMBOL must be closed, as it is after the trading day. Its open orders are canceled. Its
        last price, previous close and reference price are adjusted, so that the price band and the
        circuit breakers see no decline.
        """
        canceling = Completion(_is_canceled_by_a_split, _is_answer_for_all)
        events = act(
            config,
            SplitShares(CommandKind.SPLIT_SHARES, symbol, new_shares, old_shares),
            timeout_s=CANCEL_TIMEOUT_S,
            # The answer precedes the last cancellations.
            is_done=lambda events: canceling.is_done(sorted(events, key=_is_answer_for_all)),
        )
        if numbers := proposals_in(events):
            raise proposed(numbers)
        answers = [OrdersCanceled(*event) for event in events if _is_answer_for_all(event)]
        if not answers:
            problem = f"{symbol} is not closed, or unknown: exchange market status {symbol}"
            raise ExitWith(EXIT_PROBLEM, problem)
        canceled = answers[0].canceled
        if as_json:
            print_json({"symbol": symbol, "canceled": canceled})
        else:
            click.echo(f"{symbol}: {new_shares} for {old_shares}; {canceled} orders canceled")


def _add_bust(cli: click.Group) -> None:
    @verb(cli, "bust", "exchange bust 4711 4720-4731 --reason 'clearly erroneous'")
    @click.argument("trades", metavar="MATCH...", nargs=-1, required=True, type=_Trades())
    @acting_option
    @json_option
    def bust(config: Config, as_json: bool, trades: tuple[range, ...]) -> None:
        """Declare trades void.

        MATCH is a match number: TrdMatchID(880) or SecondaryExecID(527) in FIX, Match Number in
        OUCH and ITCH; a range of them, such as 4711-4720; or the number of an auction, in ITCH's
        Cross Trade (Q), for all its trades. Both sides get a report, their orders do not regain the
        quantity, and the day's statistics exclude the trade. Trades of today and the previous
        trading day can be busted, each once.
        """
        events: list[Any] = []
        is_one = len(trades) == 1 and len(trades[0]) == 1
        if is_one:
            events = act(config, BustTrade(CommandKind.BUST_TRADE, trades[0][0], reason()))
            events = [e for e in events if e[0] in (EventKind.BUST_REFUSED, EventKind.TRADE_BUSTED)]
        if not is_one or events[0][3] == BustRefusal.UNKNOWN_TRADE:
            events = _bust_out_of_history(config, trades)
        busted = [TradeBusted(*e) for e in events if e[0] == EventKind.TRADE_BUSTED]
        refused = [BustRefused(*e) for e in events if e[0] == EventKind.BUST_REFUSED]
        if not busted:
            why = refused[0].refusal if refused else BustRefusal.UNKNOWN_TRADE
            what = f"trade {trades[0][0]}" if is_one else "none of these trades can be busted: each"
            raise ExitWith(EXIT_PROBLEM, f"{what} {_WHY_NOT[BustRefusal(why)]}")
        rows = [
            {
                "match_number": trade.match_number,
                "symbol": trade.symbol,
                "quantity": trade.quantity,
                "price": format_price(trade.price),
            }
            for trade in busted
        ]
        if as_json:
            several = {"busted": rows, "refused": [each.match_number for each in refused]}
            print_json(rows[0] if is_one and len(rows) == 1 else several)
            return
        for row in rows[:LONGEST_LIST]:
            what = f"{row['quantity']} {row['symbol']} at {row['price']}"
            click.echo(f"busted {row['match_number']}: {what}")
        if len(rows) > LONGEST_LIST:
            click.echo(f"and {len(rows) - LONGEST_LIST:,} more; see --json")
        for each in refused[:LONGEST_LIST]:
            click.echo(f"trade {each.match_number} {_WHY_NOT[BustRefusal(each.refusal)]}")


def _bust_out_of_history(config: Config, trades: tuple[range, ...]) -> list[Any]:
    """Find trades in the nodes' event history and bust them."""
    numbers = {number for each in trades for number in (each if len(each) == 1 else ())}
    history = TradeHistory(_AnyOf(trades), auctions=numbers)
    addresses, tls = node_addresses(config), client_tls(config)
    asyncio.run(read_events(addresses, history.take, tls=tls))
    return [event for command in history.commands(reason()) for event in act(config, command)]


class _AnyOf:
    """The numbers in any of some ranges."""

    def __init__(self, ranges: tuple[range, ...]) -> None:
        self._ranges = ranges

    def __contains__(self, number: object) -> bool:
        return any(number in each for each in self._ranges)
