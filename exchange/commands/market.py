"""market: show and change the trading state."""

from __future__ import annotations

import contextlib
from datetime import datetime
from typing import Any, Final

import click

from cluster import admin
from exchange.commands.acting import Completion, act, acting_option
from exchange.commands.options import (
    EXIT_PROBLEM,
    ExitWith,
    check_symbol,
    config_option,
    json_option,
    verb,
)
from exchange.commands.reading import ask
from exchange.config.file import Config
from exchange.output import listed, print_json, print_table
from matching.types import TimeInForce
from oms.commands import (
    CommandKind,
    EndDay,
    PostponePhases,
    ResumeTrading,
    SetTradingState,
)
from oms.events import (
    CancelReason,
    Event,
    EventKind,
    OrderCanceled,
    SystemEventCode,
    TradingAction,
    TradingState,
)
from oms.events.codes import HALT_REASON
from oms.price import format_price

_SECOND_NS: Final = 1_000_000_000
_TRADING: Final = TradingState.TRADING.name
_SYSTEM_HOURS: Final = (EventKind.SYSTEM_EVENT, "", SystemEventCode.START_OF_SYSTEM_HOURS)
_END_OF_SYSTEM_HOURS: Final = (EventKind.SYSTEM_EVENT, "", SystemEventCode.END_OF_SYSTEM_HOURS)
CANCEL_TIMEOUT_S: Final = 60.0
"""Long enough to cancel hundreds of thousands of orders."""

_STATES: Final = (
    ("open", TradingState.TRADING, "", "Open continuous trading, regardless of the schedule."),
    (
        "halt",
        TradingState.HALTED,
        HALT_REASON,
        "Halt trading. Open orders remain and new ones are rejected. Only `resume` ends a halt, "
        "not the schedule.",
    ),
    (
        "close",
        TradingState.CLOSED,
        "",
        "Close trading for the rest of the day. Orders remain until the day ends.",
    ),
    ("pre-open", TradingState.PRE_OPEN, "", "Collect orders for an auction."),
    (
        "opening-auction",
        TradingState.OPENING_AUCTION,
        "",
        "Collect orders for the opening auction. The feed indicates its result; it trades at "
        "`open`.",
    ),
    (
        "auction",
        TradingState.AUCTION_CALL,
        "",
        "Collect orders for an auction, as after a halt. It trades at `resume`.",
    ),
    (
        "closing-auction",
        TradingState.CLOSING_AUCTION,
        "",
        "Collect orders for the closing auction. It trades at `close`.",
    ),
)


def register(cli: click.Group) -> None:
    """Add the verbs of this file."""

    @cli.group(epilog="Example: exchange market halt AAPL")
    def market() -> None:
        """Show, open, halt, resume or close trading.

        Commands pass through the log like orders, so every node applies them at the same position.
        """

    for name, state, reason, help_text in _STATES:
        kind = CommandKind.SET_TRADING_STATE
        _add_change(market, name, SetTradingState(kind, "", int(state), reason), help_text)
    _add_change(
        market,
        "resume",
        ResumeTrading(CommandKind.RESUME_TRADING, "", ""),
        "Resume trading. Instruments return to the current phase of the schedule, or without a "
        "schedule to continuous trading.",
    )
    _add_postpone_close(market)
    _add_end_day(market)
    _add_status(market)


def _add_change(
    market: click.Group, name: str, command: SetTradingState | ResumeTrading, help_text: str
) -> None:
    """Add a verb that changes the state of instruments; `command` addresses all of them."""

    def change(config: Config, symbol: str, as_json: bool) -> None:
        if symbol:
            check_symbol(symbol, [instrument.symbol for instrument in config.instruments])
        events = act(config, command._replace(symbol=symbol))
        actions: dict[str, TradingAction] = {}  # the first of each: trading may pause at once
        for event in events:
            if event[0] == EventKind.TRADING_ACTION:
                actions.setdefault(event[2], TradingAction(*event))
        wanted = next((action.trading_state for action in actions.values()), None)
        if isinstance(command, SetTradingState):
            wanted = command.trading_state
        changed = [symbol for symbol, one in actions.items() if one.trading_state == wanted]
        state = None if wanted is None else TradingState(wanted).name.lower()
        held = [] if symbol else [each for each in _held(config) if each not in changed]
        begins_day = _SYSTEM_HOURS in [event[:3] for event in events]
        if as_json:
            result = {"trading_state": state, "changed": changed, "held": held}
            print_json(result | {"begins_day": begins_day})
            return
        if begins_day:
            click.echo("a new trading day has started for all instruments and sessions")
        if symbol and not actions and symbol not in _listed(config):
            raise ExitWith(
                EXIT_PROBLEM,
                f"the exchange does not list {symbol}: `exchange apply` adds new instruments from "
                "exchange.toml",
            )
        what = listed(changed) if changed else "nothing changed"
        click.echo(f"{_words(state) if state else name}: {what}")
        if held:
            click.echo(
                "unchanged, because an operator halted or closed them individually: "
                f"{listed(held)}; to change one: exchange market {name} {held[0]}"
            )

    change.__doc__ = f"{help_text} Applies to all instruments, or to SYMBOL."
    decorated = acting_option(json_option(change))
    decorated = click.argument("symbol", default="", metavar="[SYMBOL]")(decorated)
    verb(market, name, f"exchange market {name} AAPL")(decorated)


def _add_postpone_close(market: click.Group) -> None:
    @verb(market, "postpone-close", "exchange market postpone-close 17:00")
    @click.argument("close", metavar="HH:MM", type=click.DateTime(("%H:%M", "%H:%M:%S")))
    @acting_option
    @json_option
    def postpone_close(config: Config, as_json: bool, close: datetime) -> None:
        """Postpone the close of the current trading day.

        HH:MM is in the market's time zone and later than today's close. The closing auction is
        postponed equally and keeps its length. Day orders stay valid until then; the next day is
        unchanged.
        """
        facts = ask(config, "market")
        zone = config.trading_day.time_zone
        if facts["phase"] is None:
            raise ExitWith(
                EXIT_PROBLEM, "no trading day is running, so there is no close to postpone"
            )
        phases = facts["to_come"]
        _, closes_ns, _ = phases[-1]
        is_now = datetime.fromtimestamp(closes_ns // _SECOND_NS, zone)
        wanted = is_now.replace(hour=close.hour, minute=close.minute, second=close.second)
        later_ns = round(wanted.timestamp()) * _SECOND_NS - closes_ns
        if later_ns <= 0:
            problem = f"the close is at {is_now:%H:%M:%S} ({zone}); it can only be postponed"
            raise ExitWith(EXIT_PROBLEM, f"{problem}. To close sooner: exchange market end-day")
        # All phases after the last continuous trading move too.
        after = max((n for n, (_, _, name) in enumerate(phases, 1) if name == _TRADING), default=0)
        postponed = tuple((number, begins_ns + later_ns) for number, begins_ns, _ in phases[after:])
        kind = CommandKind.POSTPONE_PHASES
        act(config, PostponePhases(kind, facts["date"], postponed, False))
        if as_json:
            print_json({"closes": wanted.isoformat(), "postponed_from": is_now.isoformat()})
        else:
            click.echo(f"the close is at {wanted.isoformat()}, postponed from {is_now.isoformat()}")


def _add_end_day(market: click.Group) -> None:
    @verb(market, "end-day", "exchange market end-day")
    @acting_option
    @json_option
    def end_day(config: Config, as_json: bool) -> None:
        """End the trading day now.

        A closing auction that is in progress trades, every instrument closes, and day orders
        expire. The remaining phases of the day are skipped; the next day starts as scheduled.
        """
        events = act(
            config,
            EndDay(CommandKind.END_DAY),
            timeout_s=CANCEL_TIMEOUT_S,
            is_done=Completion(_has_expired_with_the_day, _is_end_of_day).is_done,
        )
        closed = [TradingAction(*e).symbol for e in events if e[0] == EventKind.TRADING_ACTION]
        expired = sum(map(_has_expired, events))
        if as_json:
            print_json({"closed": closed, "expired": expired})
        else:
            what = f"closed {listed(closed)}" if closed else "every instrument was already closed"
            orders = "1 order" if expired == 1 else f"{expired} orders"
            click.echo(f"the trading day is over: {what}; {orders} expired")


def _has_expired(event: Event) -> bool:
    is_cancel = event[0] == EventKind.ORDER_CANCELED
    return is_cancel and OrderCanceled(*event).reason == CancelReason.EXPIRED


def _has_expired_with_the_day(event: Event) -> bool:
    return _has_expired(event) and OrderCanceled(*event).time_in_force != TimeInForce.GTD


def _is_end_of_day(event: Event) -> bool:
    return event[:3] == _END_OF_SYSTEM_HOURS


def _held(config: Config) -> list[str]:
    """The instruments that an operator holds; none if no node answers. The command has succeeded by
    then and must not look like a failure."""
    with contextlib.suppress(admin.Unreachable, admin.NoQuorum):
        return [one["symbol"] for one in _instruments(config) if one["is_held"]]
    return []


def _listed(config: Config) -> list[str]:
    """The instruments of the exchange, which need not be those of the file."""
    return [one["symbol"] for one in _instruments(config)]


def _instruments(config: Config) -> list[dict[str, Any]]:
    facts = ask(config, "market")
    instruments: list[dict[str, Any]] = facts["instruments"]
    return instruments


def _words(state: str) -> str:
    """A state as it is spelled in the verbs."""
    return state.replace("_", "-")


def _add_status(market: click.Group) -> None:
    @verb(market, "status", "exchange market status AAPL MSFT")
    @click.argument("symbols", nargs=-1, metavar="[SYMBOL]...")
    @config_option
    @json_option
    def status(config: Config, as_json: bool, symbols: tuple[str, ...]) -> None:
        """Show the day and each instrument.

        With SYMBOL only these instruments. held: an operator halted or closed the instrument, and
        the schedule does not change that. high, low, average (weighted by shares) and volume are
        those of the day. In an auction: the price at which it would trade now, the shares that
        would trade (paired), and those left over (imbalance; below 0 on the sell side). reason is
        that of ITCH: T1 halted by an operator, T5 and LUDP paused for its price, MWC1 to MWC3
        halted with the whole market.
        """
        facts = ask(config, "market")
        if symbols:
            by_symbol = {one["symbol"]: one for one in facts["instruments"]}
            for symbol in symbols:
                check_symbol(symbol, list(by_symbol))
            facts["instruments"] = [by_symbol[symbol] for symbol in dict.fromkeys(symbols)]
        described = _described(config, facts)
        if as_json:
            print_json(described)
        else:
            _print_status(described)


def _described(config: Config, facts: dict[str, Any]) -> dict[str, Any]:
    """The facts with times, dates and prices as text; None for missing values."""
    zone = config.trading_day.time_zone
    coming = None
    if facts["next_phase"]:
        time_ns, phase = facts["next_phase"]
        scheduled_ns, awaits_gateways = facts.get("postponed") or (time_ns, False)
        begins, scheduled = (
            datetime.fromtimestamp(each_ns // 1_000_000_000, zone).isoformat()
            for each_ns in (time_ns, scheduled_ns)
        )
        coming = {
            "phase": phase.lower(),
            "begins": begins,
            "scheduled": scheduled,
            "awaits_gateways": awaits_gateways,
        }
    instruments = []
    for instrument in facts["instruments"]:
        auction = instrument["auction"]
        if auction is not None:
            prices = {name: _price(auction[name]) for name in ("price", "reference_price")}
            auction = auction | prices
        day = instrument["day"]
        instruments.append(
            instrument
            | {
                "trading_state": instrument["trading_state"].lower(),
                "last_price": _price(instrument["last_price"]),
                "day": day
                | {name: _price(day[name]) for name in ("open", "high", "low", "average")},
                "auction": auction,
            }
        )
    date = str(facts["date"])
    return {
        "trading_day": f"{date[:4]}-{date[4:6]}-{date[6:]}" if facts["date"] else None,
        "phase": facts["phase"] and facts["phase"].lower(),
        "is_over": facts["is_over"],
        "next_phase": coming,
        "instruments": instruments,
    }


def _price(price: int) -> str | None:
    return format_price(price) if price else None


def _print_status(facts: dict[str, Any]) -> None:
    day, phase, coming = facts["trading_day"], facts["phase"], facts["next_phase"]
    if day is None:
        title = "no schedule: operators open and close the market"
        if facts["is_over"]:
            title += "; the day is over, and `exchange market open` starts the next one"
    else:
        stands = _words(phase) if phase else "over" if coming is None else "not started"
        title = f"trading day {day}: {stands}"
    if coming is not None:
        title += f"; {_words(coming['phase'])} at {coming['begins']}"
        if coming["scheduled"] != coming["begins"]:
            title += f", postponed from {coming['scheduled']}"
        if coming["awaits_gateways"]:
            title += "; waiting for gateways to connect"
    rows = []
    for one in facts["instruments"]:
        auction, day = one["auction"] or {}, one["day"]
        rows.append(
            [
                one["symbol"],
                _words(one["trading_state"]),
                one["reason"],
                "held" if one["is_held"] else "",
                one["last_price"],
                *(day[name] for name in ("high", "low", "average", "volume")),
                auction.get("price"),
                auction.get("paired_qty"),
                auction.get("imbalance_qty"),
            ]
        )
    traded = ["last", "high", "low", "average", "volume"]
    columns = ["symbol", "state", "reason", "", *traded, "auction price", "paired", "imbalance"]
    print_table(title, columns, rows)
