"""LOBSTER's files with few levels, made from a full one, and a backtest's market beside them."""

from __future__ import annotations

from collections import Counter
from statistics import median

from replicated_exchange.backtest import Settings, Strategy, backtest


def with_levels(lines, levels):
    """The lines of a message file and of an orderbook file. Orders that `lines` never adds are
    left out."""
    sides, known, messages, orderbook = {"-1": Counter(), "1": Counter()}, set(), [], []

    def view():
        best = [
            sorted(sides[side].items(), reverse=side == "1")[:levels]
            + [(-9_999_999_999 * int(side), 0)] * levels
            for side in sides
        ]
        return ",".join(
            f"{a[0]},{a[1]},{b[0]},{b[1]}" for a, b in list(zip(*best, strict=False))[:levels]
        )

    shown = view()
    for line in lines:
        _, kind, order, shares, price, side = line.split(",")
        if kind == "1":
            known.add(order)
        before = shown
        if kind < "5" and order in known:
            sides[side][int(price)] += int(shares) if kind == "1" else -int(shares)
            if not sides[side][int(price)]:
                del sides[side][int(price)]
            shown = view()
        if kind >= "5" or shown != before:
            messages.append(line)
            orderbook.append(shown)
    return messages, orderbook


def write_pair(folder, messages, orderbook):
    """Both files under LOBSTER's names; returns that of the messages."""
    levels = (orderbook[0].count(",") + 1) // 4
    for kind, lines in (("orderbook", orderbook), ("message", messages)):
        path = folder / f"XYZ_2012-06-21_34200000_57600000_{kind}_{levels}.csv"
        path.write_text("".join(f"{line}\n" for line in lines))
    return path


class Watcher(Strategy):
    """Keeps the exchange's last quote of each second, and counts all trades."""

    def __init__(self):
        self.quotes, self.volume = {}, 0

    def on_start(self):
        self.on_quote(self.quote(self.symbols[0]))

    def on_quote(self, quote):
        prices = (round((price or 0) * 10_000) for price in (quote.ask, quote.bid))
        self.quotes[int(quote.time)] = (*prices, quote.ask_size, quote.bid_size)

    def on_trade(self, trade):
        self.volume += trade.quantity


def compared(path, messages, orderbook, /, **settings):
    """The market of a backtest without orders, against the lines of the two files."""
    watcher, recorded, volume = Watcher(), {}, 0
    flow = backtest(watcher, Settings(flow=path, delay_ms=0.01, **settings)).flow
    for message, levels in zip(messages, orderbook, strict=True):
        time, kind, _, shares = message.split(",")[:4]
        ask, ask_size, bid, bid_size = map(int, levels.split(",", 4)[:4])
        recorded[int(float(time))] = ask * bool(ask_size), bid * bool(bid_size), ask_size, bid_size
        volume += int(shares) * (kind in "45")
    pairs, ours, theirs = [], (0,) * 4, None
    for second in range(min(recorded), max(recorded)):  # the run ends within the last one
        ours, theirs = watcher.quotes.get(second, ours), recorded.get(second, theirs)
        pairs.append((ours, theirs))
    spreads = [median(a - b for a, b, *_ in each if a and b) for each in zip(*pairs, strict=True)]
    return flow | {
        "equal_prices": sum(ours[:2] == theirs[:2] for ours, theirs in pairs) / len(pairs),
        "equal_sizes": sum(ours == theirs for ours, theirs in pairs) / len(pairs),
        "volumes": (watcher.volume, volume),
        "spreads": tuple(spreads),
    }
