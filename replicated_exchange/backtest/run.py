"""One backtest: builds the offline market, adds the strategy, and lets the time pass."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import date, tzinfo
from pathlib import Path
from typing import Final
from zoneinfo import ZoneInfo

from replicated_exchange.arguments import UNIT, price_units
from replicated_exchange.backtest.bar_market import BarMarket, bar_instruments
from replicated_exchange.backtest.bar_result import BarRecorder
from replicated_exchange.backtest.bar_run import BarDesk, BarRun
from replicated_exchange.backtest.desk import ACCOUNT, Desk, StrategyError
from replicated_exchange.backtest.market import BacktestMarket
from replicated_exchange.backtest.played import Played, When
from replicated_exchange.backtest.recorded import RecordedFlow
from replicated_exchange.backtest.recorded_market import RecordedMarket, unpriced_instruments
from replicated_exchange.backtest.result import Recorder, Result
from replicated_exchange.backtest.strategy import (
    Strategy,
    attach,
    check_new,
    warn_of_unknown_events,
)
from replicated_exchange.backtest.trade_bars import TradeBars, check_interval
from replicated_exchange.backtest.views import MIDNIGHT_NS, Timeline, fill_view, moment_of
from replicated_exchange.bars.reading import BarsSource, read_bars
from replicated_exchange.bars.series import Series
from replicated_exchange.market.messages import MILLISECOND_NS, SECOND_NS, Report, ReportKind
from replicated_exchange.market.offline import START_NS, Funds, usual_instruments
from replicated_exchange.market.population import REALISTIC_PACE, populate
from replicated_exchange.market.scenario import load_scenario
from replicated_exchange.oms.accounts.fee_rates import LIQUIDITIES, RateRow, parse_rate
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.accounts.margin import US_RULES, MarginRules
from replicated_exchange.oms.commands import CommandKind, SetMarginRules
from replicated_exchange.oms.events import (
    CancelRejected,
    Event,
    EventKind,
    OrderExecuted,
    OrderRejected,
    RejectReason,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.linked_orders import Link
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.reference_data import Instrument
from replicated_exchange.play.files import FlowFile
from replicated_exchange.play.survey import survey_of
from replicated_exchange.protocols.web_reject_texts import reject_text

__all__ = ["Settings", "StrategyError", "backtest", "result_of"]

MOST_SYMBOLS: Final = 100
MOST_LEVELS: Final = 100
LONGEST_MINUTES: Final = 870
"""From 09:30 until midnight."""
_DEFAULT_MINUTES: Final = 10
_CENT: Final = 100
_STEP_NS: Final = 10 * SECOND_NS
_RULES_OF_A_DAY: Final = US_RULES._replace(liquidates=0)
_RULES_OF_BARS: Final = US_RULES._replace(short_minimum=0, low_price_minimum=0, call_deadline_s=0)
"""A margin per share has no meaning for adjusted prices."""


@dataclass(frozen=True, kw_only=True)
class Settings:
    """The market and the account; the options of `exchange backtest` have the same meaning."""

    symbols: Sequence[str] | Mapping[str, float | None] = ()
    """The instruments, or each with its first price. Default: AAPL, or all of `flow`."""
    minutes: float | None = None
    """Default: 10, or until the end of `flow`."""
    seed: int = 1
    pace: float = REALISTIC_PACE
    scenario: str | Path | None = None
    flow: str | Path | None = None
    """A file of LOBSTER, ITCH or Databento that takes the place of the simulated traders."""
    orderbook: str | Path | bool = True
    """LOBSTER's orderbook file for `flow`. True: the one beside it, if there is one."""
    start: float | When = None
    """Seconds since midnight at which the strategy joins `flow`, or its first date in `bars`."""
    cash: float = 100_000
    margin: bool = True
    delay_ms: float = 1
    """The time of a message in each direction."""
    add_fee: str = "-0.0020"
    remove_fee: str = "0.0030"
    bars: BarsSource | None = None
    """Files or DataFrames of candles that the market follows."""
    end: When = None
    """The last date of `bars`."""
    time_zone: str | tzinfo | None = None
    """The zone of the market of `bars`, as with --bars-time-zone."""
    dates: str | None = None
    """How `bars` write 03/04/2024: "day-first" or "month-first"."""
    splits: str | Sequence[str] | None = None
    """Splits that `bars` are not adjusted for, as with --split."""
    interval: str | None = None
    """Without `bars`: the length of the bars for `on_bar`, such as "1m"."""

    @property
    def has_bars(self) -> bool:
        return self.bars is not None or self.interval is not None


def backtest(
    strategy: Strategy,
    settings: Settings | None = None,
    on_progress: Callable[[float], None] | None = None,
) -> Result:
    """Run a new instance of a strategy. `on_progress` gets the share of the time that has passed.

    It runs in the caller's process and resets nothing there: class attributes, globals and the
    generators of `random` and numpy keep what earlier runs have left in them.

    Raises StrategyError for an exception of the strategy, ValueError for wrong settings,
    ScenarioError and FlowError for their files.
    """
    settings = settings or Settings()
    warn_of_unknown_events(type(strategy), settings.has_bars)
    return result_of(strategy, settings, on_progress)


def result_of(
    strategy: Strategy, settings: Settings, on_progress: Callable[[float], None] | None
) -> Result:
    """`backtest` without its warnings."""
    _check(strategy, settings)
    if settings.bars is not None:
        return _on_bars(strategy, settings, on_progress)
    market, flow, start_ns, end_ns = (_recorded if settings.flow else _simulated)(settings)
    first_ns = market.floor.now_ns

    def run_until(until_ns: int) -> None:
        for time_ns in (*range(market.floor.now_ns + _STEP_NS, until_ns, _STEP_NS), until_ns):
            market.run(time_ns)
            if on_progress is not None:
                on_progress((time_ns - first_ns) / (end_ns - first_ns))

    run_until(start_ns)
    cash, delay_ns = round(float(settings.cash) * UNIT), round(settings.delay_ms * MILLISECOND_NS)
    recorder = Recorder(market.floor, market.others, market.displayed, delay_ns)
    events = _OwnEvents(recorder, market.touched)
    market.observers.append(events.read)
    answers = events.reason_of, lambda: cash + recorder.seen_profit()
    timeline = Timeline(moment_of(START_NS, ZoneInfo("America/New_York")))
    account = market.floor, strategy, cash, delay_ns, strategy.depth
    desk = Desk(*account, *answers, timeline, has_bars=settings.has_bars)
    if settings.interval:
        TradeBars(desk, settings.interval)
    attach(strategy, desk, end_ns, settings.seed)
    run_until(end_ns)
    desk.stop()
    facts = flow.facts if flow else None
    return recorder.result(settings.seed, desk, cash + recorder.proceeds, facts)


def bars_of(settings: Settings) -> dict[str, Series]:
    """Read the bars that the settings name. Raises BarsError."""
    assert settings.bars is not None, "only a backtest on bars has any"
    return read_bars(
        settings.bars,
        list(settings.symbols),
        time_zone=settings.time_zone,
        dates=settings.dates,
        splits=settings.splits,
    )


def _on_bars(
    strategy: Strategy,
    settings: Settings,
    on_progress: Callable[[float], None] | None,
) -> Result:
    if isinstance(settings.start, int | float):
        raise ValueError("the start of bars is a date, such as 2020-01-31 or 2020-01-31T10:00")
    series = bars_of(settings)
    if len(series) > MOST_SYMBOLS:
        raise ValueError(f"the bars have {len(series):,} symbols: select at most {MOST_SYMBOLS}")
    played, cash = Played(series, settings.start, settings.end), round(float(settings.cash) * UNIT)
    market = _market(BarMarket, bar_instruments(series), settings, played.start_ns, _RULES_OF_BARS)
    recorder = BarRecorder(market, cash)
    events = _OwnEvents(recorder, {})
    market.observers.append(events.read)
    answers = events.reason_of, lambda: cash + recorder.seen_profit()
    account = market.floor, strategy, cash, 0, strategy.depth
    desk = BarDesk(played, market.books, *account, *answers, played.timeline, has_bars=True)
    market.adopt = desk.adopt
    attach(strategy, desk, played.end_ns, settings.seed)
    BarRun(played, market, recorder, desk, strategy).run(on_progress)
    desk.stop()
    result = recorder.result(settings.seed, desk, cash + recorder.proceeds, None)
    caveats = [caveat for each in played.series.values() for caveat in each.caveats]
    return recorder.dated(result, desk, played.length_s, caveats)


class _OwnEvents:
    """Reads the fills and rejections of the strategy as they happen, before its delay."""

    _KINDS: Final = frozenset(
        {EventKind.ORDER_EXECUTED, EventKind.ORDER_REJECTED, EventKind.CANCEL_REJECTED}
    )

    def __init__(self, recorder: Recorder, touched: dict[str, None]) -> None:
        self._recorder, self._touched = recorder, touched
        self._rejections = deque[str]()
        self._rejected_changes = deque[tuple[int, str]]()

    def read(self, now_ns: int, events: Sequence[Event]) -> None:
        for event in (decode(each) for each in events if each[0] in self._KINDS):
            if event.owner != ACCOUNT:
                continue
            if isinstance(event, OrderExecuted):
                facts = event.side, event.last_qty, event.last_price, event.fee, event.liquidity
                fill = fill_view(now_ns, event.symbol, *facts)
                self._recorder.add_fill(fill, now_ns, event.order_id)
            elif isinstance(event, OrderRejected):
                self._rejected(event)
            elif isinstance(event, CancelRejected):
                self._rejected_changes.append((event.reason, reject_text(event)))
        while self._touched:
            self._recorder.revalue(self._touched.popitem()[0])

    def _rejected(self, event: OrderRejected) -> None:
        """A list counts once, and a post-only order that would trade is reported as canceled."""
        is_exit = event.link and not Link(*event.link).is_first
        if not is_exit and event.reason != RejectReason.POST_ONLY_WOULD_TRADE:
            self._rejections.append(reject_text(event))
            self._recorder.add_rejection(event.reason, self._rejections[-1])

    def reason_of(self, report: Report) -> str:
        """A report has only the code of a rejection. Reports arrive in the order of the events."""
        if report.kind is ReportKind.REJECTED:
            return self._rejections.popleft()
        while self._rejected_changes:  # the change of an order that has ended has no report
            code, sentence = self._rejected_changes.popleft()
            if code == report.code:
                return sentence
        return RejectReason(report.code).name.lower().replace("_", " ")


def _check(strategy: Strategy, settings: Settings) -> None:
    check_new(strategy, settings.has_bars)
    check_interval(settings.interval)
    ranges = (
        ("depth", strategy.depth, 0, MOST_LEVELS),
        (
            "minutes",
            _DEFAULT_MINUTES if settings.minutes is None else settings.minutes,
            0.01,
            LONGEST_MINUTES,
        ),
        ("pace", settings.pace, 0.01, 10),
        ("cash", settings.cash, 0, 10**10),
        ("the delay in ms", settings.delay_ms, 0.01, 60_000),
        ("the number of symbols", len(settings.symbols), 0, MOST_SYMBOLS),
    )
    for name, value, lowest, highest in ranges:
        if not lowest <= value <= highest:
            raise ValueError(f"{name} is {value:,}: give {lowest:,} to {highest:,}")
    if isinstance(settings.symbols, str):
        raise ValueError(f"symbols is a string: give a list, such as [{settings.symbols!r}]")
    if settings.bars is not None:
        _check_with_bars(settings)
        return
    if settings.time_zone or settings.dates or settings.splits:
        raise ValueError("time_zone, dates and splits describe bars: give bars, or leave them out")
    if settings.end is not None or isinstance(settings.start, str | date):
        raise ValueError("dates select a part of bars: give a file of bars, or leave them out")
    if settings.flow and (settings.scenario or settings.pace != REALISTIC_PACE):
        raise ValueError(
            "scenario and pace are for simulated traders: leave them out with recorded flow"
        )
    if settings.flow and any(_prices(settings).values()):
        raise ValueError("recorded flow has its own prices: name only the symbols")
    if not (settings.flow or isinstance(settings.orderbook, bool)):
        raise ValueError("an orderbook file needs recorded flow: give its message file as flow")
    if settings.start is not None and not settings.flow:
        raise ValueError("a start time needs recorded flow; the simulated market starts at 09:30")


def _check_with_bars(settings: Settings) -> None:
    reasons = {
        "flow scenario pace orderbook": "the bars are the market",
        "minutes": "give the first and the last date instead",
        "delay_ms": "each order arrives at the next open",
        "interval": "the strategy gets the bars as they are",
    }
    for names, why in reasons.items():
        for name in names.split():
            if getattr(settings, name) != getattr(Settings, name):
                raise ValueError(f"leave out {name} in a backtest on bars: {why}")
    if any(_prices(settings).values()):
        raise ValueError("bars have their own prices: name only the symbols")
    if settings.cash < 1:
        raise ValueError(f"cash is {settings.cash}: a return needs at least 1")


def _prices(settings: Settings) -> Mapping[str, float | None]:
    symbols = settings.symbols
    return symbols if isinstance(symbols, Mapping) else dict.fromkeys(symbols)


def _simulated(settings: Settings) -> tuple[BacktestMarket, RecordedFlow | None, int, int]:
    prices = _prices(settings) or {"AAPL": 100}
    instruments = [
        each if (price := prices[each.symbol]) is None else _at_price(each, price)
        for each in usual_instruments(prices)
    ]
    scenario = load_scenario(settings.scenario, prices) if settings.scenario else ()
    market = _market(BacktestMarket, instruments, settings, START_NS)
    market.follow(populate(market.floor, settings.seed, settings.pace, scenario))
    duration_ns = round((settings.minutes or _DEFAULT_MINUTES) * 60 * SECOND_NS)
    if scenario and scenario[0].at_ns >= duration_ns:
        first = f"{scenario[0].at_ns // SECOND_NS:,} s"
        raise ValueError(
            f"the scenario's first event is at {first}, after the end: give more minutes"
        )
    return market, None, market.floor.now_ns, START_NS + duration_ns


def _at_price(instrument: Instrument, price: float) -> Instrument:
    units = price_units(f"the price of {instrument.symbol}", price)
    return instrument._replace(reference_price=units, tick_size=_CENT if units >= UNIT else 1)


def _recorded(settings: Settings) -> tuple[BacktestMarket, RecordedFlow | None, int, int]:
    path, symbols = Path(settings.flow or ""), list(_prices(settings))
    file = FlowFile(path, symbols, orderbook=settings.orderbook)
    survey = survey_of(file)
    if "" in survey.profiles:
        raise ValueError(f"the name of {path} has no symbol: give exactly one symbol")
    if len(survey.profiles) > MOST_SYMBOLS:
        found = f"{path} has {len(survey.profiles):,} symbols"
        raise ValueError(f"{found}: select at most {MOST_SYMBOLS} of them")
    assert not isinstance(settings.start, str | date), "_check refuses it"
    start_ns = survey.first_ns if settings.start is None else round(settings.start * SECOND_NS)
    end_ns = survey.last_ns + 1
    if start_ns >= end_ns:
        raise ValueError(f"{path} ends at {file.clock_text(survey.last_ns)}: start earlier")
    if settings.minutes is not None:
        end_ns = min(end_ns, start_ns + round(settings.minutes * 60 * SECOND_NS))
    instruments = unpriced_instruments(survey.profiles)
    first_ns = MIDNIGHT_NS + min(survey.first_ns, start_ns)
    market = _market(RecordedMarket, instruments, settings, first_ns)
    file = FlowFile(path, symbols, end_ns, settings.orderbook)
    flow = RecordedFlow(market.floor, file, start_ns, market.hides_at)
    return market, flow, MIDNIGHT_NS + start_ns, MIDNIGHT_NS + end_ns


def _market[M: BacktestMarket](
    market: type[M],
    instruments: Sequence[Instrument],
    settings: Settings,
    start_ns: int,
    rules: MarginRules = _RULES_OF_A_DAY,
) -> M:
    kind = AccountType.MARGIN if settings.margin else AccountType.CASH
    funds = {ACCOUNT: Funds(kind, round(float(settings.cash) * UNIT))}
    margin = SetMarginRules(CommandKind.SET_MARGIN_RULES, *rules)
    return market(instruments, funds, _fee_rates(settings), [margin], start_ns)


def _fee_rates(settings: Settings) -> Sequence[RateRow]:
    rates = []
    for name, text in (("add", settings.add_fee), ("remove", settings.remove_fee)):
        if (rate := parse_rate(str(text))) is None:
            raise ValueError(
                f"the {name} fee {text!r} is not a rate: write 0.0030 for an amount per share, "
                "0.30% for a percentage of the value, and a minus sign for a rebate"
            )
        rates.append((name, rate))
    if any(sum(rate.of_a_share(price) for _, rate in rates) < 0 for price in (1, HIGHEST_PRICE)):
        name, rebate = min(rates, key=lambda each: min(each[1]))
        raise ValueError(
            f"the fees {settings.add_fee} to add and {settings.remove_fee} to remove are below 0 "
            "together at some prices, so a strategy could earn by trading with itself: replace the "
            f"rebate {rebate} with --{name}-fee 0, or with a smaller one in the other fee's unit"
        )
    if settings.bars is not None:  # a commission is due on each trade
        rates.append(("auction", next(rate for _, rate in rates[::-1] if min(rate) >= 0)))
    return tuple(("standard", int(LIQUIDITIES[name]), False, *rate) for name, rate in rates)
