"""market: show and change the trading state and the price protection."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final, TypedDict

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.commands import payments
from replicated_exchange.exchange.commands.dates import local_calendar
from replicated_exchange.exchange.commands.nodes import (
    act,
    act_or_fail,
    ask,
    ask_one,
    concerned,
    end_if_waiting,
    held_configuration,
    proposals_in,
)
from replicated_exchange.exchange.commands.options import (
    Failed,
    acting_verb,
    check_symbol,
    cli,
    config_verb,
    confirm,
    named_partition,
    yes_option,
)
from replicated_exchange.exchange.commands.parameters import selection_argument
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.protection import protection_command
from replicated_exchange.exchange.terminal.output import (
    Cells,
    Table,
    counted,
    first_lines,
    listed,
    report,
    say,
    tell,
    time_text,
    wants_json,
)
from replicated_exchange.matching.types import TimeInForce
from replicated_exchange.oms import commands, wire
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import (
    CancelReason,
    Event,
    EventKind,
    OpeningHeld,
    OrderCanceled,
    OrdersCanceled,
    PriceBandSet,
    SystemEvent,
    SystemEventCode,
    TradingAction,
    TradingState,
)
from replicated_exchange.oms.events.codes import LOSS_REASON
from replicated_exchange.oms.operators.market import state_change
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.settlement_dates import date_text

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_SECOND_NS: Final = 1_000_000_000
_POLL_S: Final = 0.05
_CANCEL_TIMEOUT_S: Final = 60.0
"""Long enough to cancel hundreds of thousands of orders."""

_symbols_argument = selection_argument("symbols", nargs=-1, metavar="[SYMBOL]...")


@cli.group(epilog="Example: exchange market halt AAPL")
def market() -> None:
    """Show, open, halt, resume or close trading.

    Commands pass through the log like orders, so every node applies them at the same position.
    """


def _add_change(name: str, state: TradingState | None, help_text: str) -> None:
    """Add a verb that sets the state of instruments; None resumes trading."""
    help_text += " Applies to all instruments, or to each SYMBOL."
    opens = state == TradingState.TRADING

    @acting_verb(market, name, f"exchange market {name} AAPL", help_text)
    @_symbols_argument
    def change(config: Config, symbols: tuple[str, ...], yes: bool = False) -> None:
        _check_known(config, symbols)
        if opens and not yes and payments.is_terminal():
            doubts = [one for each in concerned(config) for one in _skipped_calls(each, symbols)]
            payments.ask_about(doubts, "Open anyway?", "nothing was changed", yes=False)
        events = _change_each(config, symbols, state)
        states: dict[str, int] = {}  # the first of each: trading may pause at once
        for action in _actions(events):
            if not symbols or action.symbol in symbols:  # others may change during a long auction
                states.setdefault(action.symbol, action.trading_state)
                if action.trading_state == state:  # an earlier change may have been under way
                    states[action.symbol] = action.trading_state
        all_held, ended = ([], []) if symbols else _held_and_ended(config)
        resumed = (states[each] for each in states if each not in ended)
        wanted = next(resumed, None) if state is None else state
        calls, takes_any = _reopening_calls(events), symbols and state is None
        changed = [each for each in states if states[each] == wanted or each in calls or takes_any]
        now = None if wanted is None else TradingState(wanted).name.lower()
        held = [each for each in all_held if each not in changed]
        ended = [each for each in ended if each not in changed]
        begins_day = any(_is_system_event(e, SystemEventCode.START_OF_SYSTEM_HOURS) for e in events)
        waiting = [
            wire.read(OpeningHeld, e).symbol for e in events if e[0] == EventKind.OPENING_HELD
        ]
        if wants_json():
            facts = {"trading_state": now, "changed": changed, "held": held, "ended": ended}
            report(facts | {"begins_day": begins_day, "kept_closed": waiting})
            return
        if begins_day:
            tell("a new trading day has started for all instruments and sessions")
        for reached in dict.fromkeys(states[each] for each in changed):
            names = [each for each in changed if states[each] == reached]
            tell(f"{_words(TradingState(reached).name.lower())}: {listed(names)}")
        if calls:
            tell(
                "history was lost, so members can first cancel their orders in this call; it ends "
                "by itself, or with a further `exchange market open`"
            )
        if not changed:
            tell(f"{_words(now or name)}: nothing changed")
        if ended:
            tell(f"ended by a delisting, merger or expiry: {listed(ended)}")
        if held := [each for each in held if each not in ended]:
            tell(
                "unchanged, because an operator halted or closed them individually: "
                f"{listed(held)}; to change one: exchange market {name} {held[0]}"
            )

    if opens:
        yes_option(change)


def _skipped_calls(config: Config, symbols: Sequence[str]) -> Iterator[str]:
    """Warnings about the instruments of one partition that `open` would let trade before members
    can cancel or quote. A partition that is away gives none, so that the others can still open."""
    try:
        facts = ask_one(config, catalog.MARKET)
        has_night_orders = config.trading_day.night_orders and _has_open_orders(config)
    except admin.Unreachable, admin.NoQuorum:
        return
    rows = facts["instruments"]
    if symbols:
        rows = [one for one in rows if one["symbol"] in symbols]
    else:  # those that are held individually stay as they are
        rows = [one for one in rows if not one["is_held"]] or rows
    # After a loss of history, `open` starts a call by itself.
    rows = [one for one in rows if one["reason"] != LOSS_REASON and not one.get("has_ended")]
    if halted := [one["symbol"] for one in rows if one["trading_state"] == "HALTED"]:
        yield (
            f"the halt of {listed(halted)} would end without an auction call, and orders that "
            "cross would trade at once. `exchange market auction` starts a call"
        )
    closed = [one["symbol"] for one in rows if one["trading_state"] == "CLOSED"]
    if closed and has_night_orders:
        yield (
            f"{listed(closed)} would open before market makers can quote. Market orders that have "
            "waited would be canceled, and limit orders could trade at their limits, far from the "
            "market. `exchange market pre-open` collects orders for an opening auction first"
        )
    crossed = [one["symbol"] for one in rows if one["auction"] and one["auction"]["paired_qty"]]
    if crossed and facts["postponed"] and facts["phase"] != "TRADING":
        yield (
            f"the auction of {listed(crossed)} is postponed, and would trade at once. "
            "`exchange market status` shows when it trades by itself"
        )


def _has_open_orders(config: Config) -> bool:
    return bool(ask_one(config, catalog.OPEN_ORDERS, "", "", "", "", 0, "", 0, 1)["orders"])


_add_change(
    "open",
    TradingState.TRADING,
    "Open continuous trading, regardless of the schedule. At a terminal it asks before it ends a "
    "halt or a postponed auction, or leaves out the auction for orders of the night.",
)
_add_change(
    "halt",
    TradingState.HALTED,
    "Halt trading. Open orders remain and new ones are rejected. Only `resume` ends a halt, not "
    "the schedule.",
)
_add_change(
    "close",
    TradingState.CLOSED,
    "Close trading for the rest of the day. Orders remain until the day ends.",
)
_add_change("pre-open", TradingState.PRE_OPEN, "Collect orders for an auction.")
_add_change(
    "opening-auction",
    TradingState.OPENING_AUCTION,
    "Collect orders for the opening auction. The feed indicates its result; it trades at `open`.",
)
_add_change(
    "auction",
    TradingState.AUCTION_CALL,
    "Collect orders for an auction, as after a halt. It trades at `resume`.",
)
_add_change(
    "closing-auction",
    TradingState.CLOSING_AUCTION,
    "Collect orders for the closing auction. It trades at `close`.",
)
_add_change(
    "resume",
    None,
    "Resume trading. Instruments return to the current phase of the schedule, or without a "
    "schedule to continuous trading.",
)


def _change_each(
    config: Config, symbols: Sequence[str], state: TradingState | None, **options: Any
) -> list[Any]:
    """Give one command for each symbol, or one for all instruments, and return all their events."""
    events: list[Event] = []
    done: list[str] = []
    waiting: list[int] = []
    for symbol in dict.fromkeys(symbols or [""]):
        answer = act(config, state_change(symbol, state), **options)
        waiting += proposals_in(answer, f"it was accepted for {listed(done)}" if done else "")
        events += answer
        done.append(symbol)
    end_if_waiting(waiting)
    return events


def _check_known(config: Config, symbols: Sequence[str]) -> None:
    """Raise UsageError for a symbol that neither the file nor the running exchange has."""
    known = [instrument.symbol for instrument in (config.whole or config).instruments]
    if not {*symbols} <= {*known}:
        with contextlib.suppress(admin.Unreachable, admin.NoQuorum):
            known = list(dict.fromkeys([*known, *_by_symbol(ask(config, catalog.MARKET))]))
        for symbol in symbols:
            check_symbol(symbol, known)


def _actions(events: list[Event]) -> list[TradingAction]:
    return [
        wire.read(TradingAction, event) for event in events if event[0] == EventKind.TRADING_ACTION
    ]


def _reopening_calls(events: list[Event]) -> set[str]:
    call = TradingState.AUCTION_CALL, LOSS_REASON
    return {each.symbol for each in _actions(events) if (each.trading_state, each.reason) == call}


def _by_symbol(facts: answers.Market) -> dict[str, answers.InstrumentStatus]:
    """The instruments of the exchange, which need not be those of the file."""
    return {one["symbol"]: one for one in facts["instruments"]}


def _held_and_ended(config: Config) -> tuple[list[str], list[str]]:
    """The instruments that an operator holds, and those that have ended; none if no node answers.
    The command has succeeded by then and must not look like a failure."""
    with contextlib.suppress(admin.Unreachable, admin.NoQuorum):
        known = _by_symbol(ask(config, catalog.MARKET))
        held = [symbol for symbol, one in known.items() if one["is_held"]]
        return held, [symbol for symbol, one in known.items() if one.get("has_ended")]
    return [], []


def _words(state: str) -> str:
    """A state as it is spelled in the verbs."""
    return state.replace("_", "-")


@acting_verb(market, "postpone-close", "exchange market postpone-close 17:00")
@click.argument("close", metavar="HH:MM", type=click.DateTime(("%H:%M", "%H:%M:%S")))
def postpone_close(config: Config, close: datetime) -> None:
    """Postpone the close of the current trading day.

    HH:MM is in the market's time zone and later than today's close. The closing auction is
    postponed equally and keeps its length. Day orders stay valid until then; the next day is
    unchanged.
    """
    facts, zone = ask(config, catalog.MARKET), config.trading_day.time_zone
    if facts["phase"] is None:
        raise Failed("no trading day is running, so there is no close to postpone")
    phases = facts["to_come"]
    _, closes_ns, _ = phases[-1]
    is_now = datetime.fromtimestamp(closes_ns // _SECOND_NS, zone)
    wanted = is_now.replace(hour=close.hour, minute=close.minute, second=close.second)
    later_ns = round(wanted.timestamp()) * _SECOND_NS - closes_ns
    if later_ns <= 0:
        problem = f"the close is at {is_now:%H:%M:%S} ({zone}); it can only be postponed"
        raise Failed(f"{problem}. To close sooner: exchange market end-day")
    # All phases after the last continuous trading move too.
    trading = TradingState.TRADING.name
    after = max((n for n, (_, _, name) in enumerate(phases, 1) if name == trading), default=0)
    moved = tuple((number, begins_ns + later_ns) for number, begins_ns, _ in phases[after:])
    act_or_fail(
        config, commands.PostponePhases(CommandKind.POSTPONE_PHASES, facts["date"], moved, False)
    )
    old, new = is_now.isoformat(), wanted.isoformat()
    report({"closes": new, "postponed_from": old}, f"the close is at {new}, postponed from {old}")


class _Completion:
    """Detects the end of a command whose work spans several log entries. The work is open from an
    event that `begins` it until one that `ends` it."""

    def __init__(self, begins: Callable[[Event], bool], ends: Callable[[Event], bool]) -> None:
        self._begins = begins
        self._ends = ends
        self._goes_on = False

    def is_done(self, events: list[Event]) -> bool:
        """Call it with the events of each entry, in order."""
        for event in events:
            self._goes_on = not self._ends(event) and (self._goes_on or self._begins(event))
        return not self._goes_on


def _is_canceled(event: Event, reason: CancelReason) -> bool:
    return event[0] == EventKind.ORDER_CANCELED and wire.read(OrderCanceled, event).reason == reason


def _has_expired_with_the_day(event: Event) -> bool:
    has_expired = _is_canceled(event, CancelReason.EXPIRED)
    return has_expired and wire.read(OrderCanceled, event).time_in_force != TimeInForce.GTD


def _is_answer_for_all(event: Event) -> bool:
    return event[0] == EventKind.ORDERS_CANCELED and not wire.read(OrdersCanceled, event).owner


def _is_system_event(event: Event, code: SystemEventCode) -> bool:
    return event[0] == EventKind.SYSTEM_EVENT and wire.read(SystemEvent, event).code == code


@acting_verb(market, "end-day", "exchange market end-day")
def end_day(config: Config) -> None:
    """End the trading day now.

    A closing auction that is in progress trades, every instrument closes, and day orders expire.
    The remaining phases of the day are skipped; the next day starts as scheduled.
    """
    end = SystemEventCode.END_OF_SYSTEM_HOURS
    expiry = _Completion(_has_expired_with_the_day, lambda event: _is_system_event(event, end))
    command = commands.EndDay(CommandKind.END_DAY)
    events = act_or_fail(config, command, timeout_s=_CANCEL_TIMEOUT_S, is_done=expiry.is_done)
    closed = [action.symbol for action in _actions(events)]
    expired = sum(_is_canceled(event, CancelReason.EXPIRED) for event in events)
    what = f"closed {listed(closed)}" if closed else "every instrument was already closed"
    orders = "1 order" if expired == 1 else f"{expired} orders"
    sentence = f"the trading day is over: {what}; {orders} expired"
    report({"closed": closed, "expired": expired}, sentence)


@acting_verb(market, "time-zone", "exchange market time-zone")
def time_zone(config: Config) -> None:
    """Take trade dates from the time zone in exchange.toml.

    From now on the trade date changes at midnight in trading_day.time_zone. An exchange of an
    earlier release then also closes its books and settles by itself. Earlier trades and records
    keep their dates, and open orders stay.
    """
    zone = str(config.trading_day.time_zone)
    act_or_fail(config, commands.SetTimeZone(CommandKind.SET_TIME_ZONE, zone))
    deadline_s = system.monotonic() + _CANCEL_TIMEOUT_S
    while (facts := ask(config, catalog.MARKET))[
        "is_changing_date"
    ] and system.monotonic() < deadline_s:
        system.sleep(_POLL_S)
    if facts["time_zone"] != zone:
        advice = "the leader's log says why. Update the package tzdata if it does not know the zone"
        raise Failed(f"the exchange has not moved to {zone}: {advice}")
    date, ends = date_text(facts["trade_date"]), facts["date_ends_ns"]
    until = time_text(ends, config.trading_day.time_zone)
    report(
        {"time_zone": zone, "trade_date": date, "ends": until},
        f"trade dates are those of {zone}; it is {date} until {until}",
    )


@acting_verb(market, "emergency-close", "exchange market emergency-close --yes")
@_symbols_argument
@yes_option
def emergency_close(config: Config, symbols: tuple[str, ...], yes: bool) -> None:
    """Close at once and cancel every order.

    Applies to all instruments, or to each SYMBOL. An auction in progress does not trade. New orders
    are rejected with a specific reason, also after restarts and on later days. Only `market open`,
    `resume` or another market command ends this state; the schedule does not.
    """
    _check_known(config, symbols)
    question = f"close {listed(symbols) or 'every instrument'} and cancel all its open orders?"
    confirm(yes, question, "nothing was closed")
    closing = _Completion(lambda event: event[0] == EventKind.EMERGENCY_CLOSED, _is_answer_for_all)
    events = _change_each(
        config,
        symbols,
        TradingState.EMERGENCY_CLOSED,
        timeout_s=_CANCEL_TIMEOUT_S,
        is_done=closing.is_done,
    )
    closed = [action.symbol for action in _actions(events)]
    canceled = sum(wire.read(OrdersCanceled, e).canceled for e in events if _is_answer_for_all(e))
    what = listed(closed) or "nothing, all were already closed"
    sentence = f"closed in an emergency: {what}; {counted(canceled, 'order')} canceled"
    if any(wire.read(OrdersCanceled, e).reason for e in events if _is_answer_for_all(e)):
        raise Failed(f"{sentence}. The other cancels were given up: see `exchange orders`")
    report({"closed": closed, "canceled": canceled}, sentence)


@acting_verb(market, "protect", "exchange market protect --config my-exchange/exchange.toml")
def protect(config: Config) -> None:
    """Apply the price protection in exchange.toml.

    [protection] and the instruments' luld_bps, volatility_bps and index_weight replace the current
    values. Instruments that the file does not name keep theirs. Resting orders outside a changed
    band are canceled.
    """
    held, named = held_configuration(config), (config.whole or config).by_name("instruments")
    others = [row for row in held.instrument_protections if row.symbol not in named] if held else []
    if (
        held
        and named_partition() is None
        and (unlisted := sorted(named.keys() - {row.symbol for row in held.instruments}))
    ):
        say(
            f"not listed yet, so no price protection is set: {listed(unlisted)}; type `exchange "
            "config apply` first"
        )
    rows = [*named.values(), *others]
    if held and config.partitions:  # under --partition, the others keep theirs
        own = {row.symbol for row in held.instruments}
        rows = [row for row in rows if row.symbol in own]
    events = act_or_fail(config, protection_command(config.protection, rows))
    canceled = sum(e[0] == EventKind.ORDER_CANCELED for e in events)
    bands = {}
    for band in (wire.read(PriceBandSet, e) for e in events if e[0] == EventKind.PRICE_BAND_SET):
        edges = [format_price(band.band_low), format_price(band.band_high)]
        bands[band.symbol] = edges if band.reference_price else None
    lines = [f"{name}: {' to '.join(each) if each else 'no band'}" for name, each in bands.items()]
    sentence = f"price protection is set as configured; {counted(canceled, 'order')} canceled"
    report({"bands": bands, "canceled": canceled}, *first_lines(lines), sentence)


@config_verb(market, "status", "exchange market status AAPL MSFT")
@_symbols_argument
def status(config: Config, symbols: tuple[str, ...]) -> None:
    """Show the trading day and the state of each instrument.

    With SYMBOL, only these instruments are shown. `held` means that an operator halted or closed
    the instrument, and the schedule does not change that. `ended` means that it is delisted, merged
    or expired. high, low, average (weighted by shares) and volume are those of
    the day. In an auction, the table has the price at which it would trade now, the shares that
    would trade (paired), and those left over (imbalance; below 0 on the sell side). reason is that
    of ITCH: T1 halted by an operator, T5 and LUDP paused for its price, MWC1 to MWC3 halted with
    the whole market.
    """
    facts, zone = ask(config, catalog.MARKET), local_calendar(config).zone
    known = _by_symbol(facts)
    for symbol in symbols:
        check_symbol(symbol, list(known))
    instruments = [known[symbol] for symbol in dict.fromkeys(symbols or known)]
    coming: _NextPhase | None = None
    if facts["next_phase"]:
        time_ns, phase = facts["next_phase"]
        scheduled_ns, awaits_gateways = facts.get("postponed") or (time_ns, False)
        coming = {
            "phase": phase.lower(),
            "begins": time_text(time_ns, zone),
            "scheduled": time_text(scheduled_ns, zone),
            "awaits_gateways": awaits_gateways,
        }
    date = str(facts["date"])
    described: _MarketFacts = {
        "trading_day": f"{date[:4]}-{date[4:6]}-{date[6:]}" if facts["date"] else None,
        "trade_date": date_text(facts["trade_date"]) if facts.get("trade_date") else None,
        "time_zone": facts.get("time_zone") or None,
        "phase": facts["phase"] and facts["phase"].lower(),
        "is_over": facts["is_over"],
        "next_phase": coming,
        "instruments": [*map(_described, instruments)],
    }
    report(described, Table(_title(described), map(_row, instruments)))


class _NextPhase(TypedDict):
    phase: str
    begins: str
    scheduled: str
    awaits_gateways: bool


class _MarketFacts(TypedDict):
    """The JSON of `exchange market status`."""

    trading_day: str | None
    trade_date: str | None
    time_zone: str | None
    phase: str | None
    is_over: bool
    next_phase: _NextPhase | None
    instruments: list[Mapping[str, object]]


def _described(one: answers.InstrumentStatus) -> Mapping[str, object]:
    """The facts of an instrument, with its prices as text."""
    day, auction = one["day"], one["auction"]
    return {
        **one,
        "last_price": _price_text(one["last_price"]),
        "trading_state": one["trading_state"].lower(),
        "day": {
            **day,
            "open": _price_text(day["open"]),
            "high": _price_text(day["high"]),
            "low": _price_text(day["low"]),
            "average": _price_text(day["average"]),
        },
        "auction": auction
        and {
            **auction,
            "price": _price_text(auction["price"]),
            "reference_price": _price_text(auction["reference_price"]),
        },
    }


def _price_text(price: int) -> str | None:
    return format_price(price) if price else None


def _title(facts: _MarketFacts) -> str:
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
    return title


def _row(one: answers.InstrumentStatus) -> Cells:
    day, auction = one["day"], one["auction"]
    return {
        "symbol": one["symbol"],
        "state": _words(one["trading_state"].lower()),
        "reason": one["reason"],
        "": "ended" if one.get("has_ended") else "held" if one["is_held"] else "",
        "last": _price_text(one["last_price"]),
        "high": _price_text(day["high"]),
        "low": _price_text(day["low"]),
        "average": _price_text(day["average"]),
        "volume": day["volume"],
        "auction price": _price_text(auction["price"]) if auction else None,
        "paired": auction["paired_qty"] if auction else None,
        "imbalance": auction["imbalance_qty"] if auction else None,
    }
