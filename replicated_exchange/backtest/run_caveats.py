"""States what a run has changed or assumed, with the number of cases and the remedy."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from replicated_exchange.backtest.bar_book import BarBook
from replicated_exchange.backtest.bar_market import BarMarket
from replicated_exchange.backtest.desk import Desk
from replicated_exchange.backtest.round_trips import RoundTrip
from replicated_exchange.backtest.views import Fill, Timeline, clock
from replicated_exchange.bars.caveats import Caveat
from replicated_exchange.bars.series import DAY_S

INVENTED_PATH: Final = Caveat(
    "invented_path",
    "",
    0,
    "The path within each bar is invented: it runs straight from the open through both extremes "
    "to the close. The spread and the depth are estimated from the volume.",
)
_HIGH_FEES: Final = 0.001
_CHEAP_PRICE: Final = 3
_SHORT_MINIMUM_BELOW: Final = 16.67
"""Where 5.00 a share is more than the maintenance margin of 30 %."""
_ENDED_NS: Final = 2 * DAY_S * 10**9


def _warning(kind: str, cases: int, text: str, symbol: str = "") -> Iterator[Caveat]:
    if cases:
        yield Caveat(kind, symbol, cases, text, is_warning=True)


def _note(kind: str, cases: int, text: str, symbol: str = "") -> Iterator[Caveat]:
    if cases:
        yield Caveat(kind, symbol, cases, text)


def of_strategy(desk: Desk) -> Iterator[Caveat]:
    """The caveats that any run can have, also on a running exchange."""
    events, targets = desk.bar_events, desk.targets
    for symbol, bars in events.withheld.items():
        if symbol in events.warming_up:
            text = (
                f"An indicator of {symbol} has no value in any of the {bars:,} bars, so on_bar has "
                "got none of them. Shorten its window, or give more bars."
            )
            yield from _warning("indicator_without_value", bars, text, symbol)
        else:
            text = (
                f"The strategy has waited {bars:,} bar{'s' * (bars > 1)} for the first values of "
                "its indicators. To compare it with buy-and-hold over the same time, start later "
                "with --from (in Python: start)."
            )
            yield from _note("warm_up", bars, text, symbol)
    if not desk.order_count and not targets.tiny:
        text = (
            "The strategy has sent no order. Check its conditions, and that its methods have the "
            "names of the event handlers, such as on_bar."
        )
        yield Caveat("no_orders", "", 0, text, is_warning=True)
    yield from _note(
        "empty_orders",
        desk.empty_orders,
        f"{desk.empty_orders:,} of the orders had the quantity 0, and were not sent. Quantities "
        "are whole shares, so a small amount of money may buy none.",
    )
    yield from _note(
        "unpriced_targets",
        targets.unpriced,
        f"{targets.unpriced:,} of the target weights were left out, because their instrument had "
        "no price yet. Give weights only to instruments that have bars.",
    )
    yield from _warning(
        "tiny_targets",
        targets.tiny,
        f"{targets.tiny:,} of the target weights are worth less than one share, so they give no "
        "position. Quantities are whole shares: give more cash, or a larger weight.",
    )
    yield from _warning(
        "unlinked_exits",
        targets.exits.unlinked,
        f"In {targets.exits.unlinked:,} of the cases, a target could not add its take_profit to "
        "shares that have only a stop. Their stop stays. Give both exits when the shares are "
        "bought or sold short, and move them later.",
    )
    yield from _warning(
        "unfunded_targets",
        targets.unfunded,
        f"{targets.unfunded:,} of the purchases for a target have lacked over a tenth of their "
        "cash, and got only what the cash could buy. If the sale of another target was late, the "
        "rest was sent again with it. Otherwise, lower the other positions, or keep more cash.",
    )
    yield from _note(
        "fitted_targets",
        targets.fitted,
        f"{targets.fitted:,} of the purchases for a target cost more than the cash. Each was "
        "rejected, and sent again for the cash that was left. To avoid that, keep some cash.",
    )


def of_market(
    market: BarMarket,
    desk: Desk,
    timeline: Timeline,
    fills: Sequence[Fill],
    trips: Sequence[RoundTrip],
) -> Iterator[Caveat]:
    """The caveats of the market of a backtest on bars."""
    yield from _warning(
        "rejected_orders",
        desk.rejected_orders,
        f"{desk.rejected_orders:,} of the orders were rejected, so the strategy has not traded as "
        f"it was written. The first reason was: {desk.first_rejection.rstrip('.')}.",
    )
    if times := market.liquidations:
        text = (
            f"Margin calls have made the exchange close positions with {len(times):,} of the "
            f"orders, for the first time at {clock(timeline.moment(times[0]))}. Hold smaller "
            "positions, or give more cash."
        )
        yield from _warning("liquidations", len(times), text)
    yield from _warning(
        "expired_exits",
        market.expired_exits,
        f"A stop_loss or take_profit has expired with its day in {market.expired_exits:,} of the "
        'orders, while its position stayed open. To keep exits overnight, add time_in_force="gtc" '
        "to their order.",
    )
    yield from _warning(
        "guessed_exits",
        market.guessed_exits,
        f"{market.guessed_exits:,} of the entries filled within a bar that also has the price of "
        "their exit. The bar does not say which came first, so their profit is a guess. Use "
        "shorter bars or wider exits.",
    )
    yield from _warning(
        "guessed_cancels",
        market.guessed_cancels,
        f"{market.guessed_cancels:,} of the orders were canceled within a bar that has their "
        "price. The bar does not say whether they had traded by then, so the profit is a guess. "
        "Use shorter bars.",
    )
    yield from _warning(
        "unsent_orders",
        market.unsent_orders,
        f"{market.unsent_orders:,} of the Day orders have expired on a date on which only other "
        'instruments have bars. To keep such orders, add time_in_force="gtc". A target is sent '
        "again by itself, after the next bar of its instrument.",
    )
    for book in market.books.values():
        yield from _of_book(book, market.floor.now_ns)
    shorts = sum(x.side == "short" and x.entry_price < _SHORT_MINIMUM_BELOW for x in trips)
    yield from _note(
        "cheap_short_sales",
        shorts,
        f"{shorts:,} of the short positions were opened below {_SHORT_MINIMUM_BELOW}. There, US "
        "rules demand a margin per share, which the backtest leaves out because prices may be "
        "adjusted. If these prices are real, a broker allows smaller positions.",
    )
    cheap = [x for x in fills if x.price < _CHEAP_PRICE and x.fee]
    if costly := sum(abs(x.fee) > _HIGH_FEES * x.quantity * x.price for x in cheap):
        text = (
            f"Shares have traded for as little as {min(x.price for x in cheap):.4f}, so the fee "
            f"per share exceeds {_HIGH_FEES:.1%} in {costly:,} of the fills. For adjusted prices, "
            "give the fees as percentages."
        )
        yield from _warning("high_fees", costly, text)


def _of_book(book: BarBook, end_ns: int) -> Iterator[Caveat]:
    symbol, counts = book.symbol, book.counts
    yield from _warning(
        "cut_orders",
        counts.cut_orders,
        f"The estimated depth of {symbol} has cut {counts.cut_orders:,} of the orders, and "
        f"{counts.cut_shares:,} of their {counts.cut_orders_shares:,} shares were canceled. An "
        "order gets at most a quarter of the usual daily volume. Trade fewer shares, or use "
        "target_position, target_weight or close_position, which send the rest after each bar.",
        symbol,
    )
    idle = f"{counts.idle_bars:,} of the bars of {symbol} have no volume, and so fill no order."
    remedy = "If their volumes are only missing, remove the column of volumes."
    if met := counts.idle_bars_with_orders:
        text = (
            f"{idle} The strategy had orders in {met:,} of them, which have canceled "
            f"{counts.idle_cancels:,}. A target such as close_position is sent again. {remedy}"
        )
        yield from _warning("bars_without_volume", counts.idle_bars, text, symbol)
    else:
        yield from _note("bars_without_volume", counts.idle_bars, f"{idle} {remedy}", symbol)
    yield from _warning(
        "assumed_depth",
        counts.assumed_bars,
        f"In {counts.assumed_bars:,} of the bars of {symbol}, the strategy has traded after a long "
        "time without volumes, so the depth of the market is assumed. If the instrument was "
        "suspended, test another period.",
        symbol,
    )
    yield from _warning(
        "thin_bars",
        counts.thin_bars,
        f"In {counts.thin_bars:,} of the bars of {symbol}, the strategy has traded more than their "
        "whole volume. The real market would have given worse prices. Trade fewer shares.",
        symbol,
    )
    if book.holding.position and book.opened_ns < end_ns - _ENDED_NS:
        text = (
            f"The bars of {symbol} end before the run. Its position could not be closed after "
            "that, and counts at the last close. To leave that time out, end the run earlier."
        )
        yield from _warning("ended_bars", 1, text, symbol)
