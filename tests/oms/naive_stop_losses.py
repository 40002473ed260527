"""Triggered stop-losses that wait, as plainly as they can be said: a part of naive_exchange.py.

They stand among the collected orders. An instrument keeps for each side the edge up to which they
may go until the next tick, and their reach with the price of the market that they have last seen.
"""

from __future__ import annotations

from naive_trading import LIVE

WAITS, ENTERS_BOOK = 1, 2


class NaiveStopLosses:
    def may_wait(self, order):
        return order.get("role") == 3 and order["triggered"]

    def edges(self, symbol):
        return self.instruments[symbol].setdefault("edges", {})

    def edge(self, symbol, buys):
        return self.band(self.instruments[symbol])[buys]

    def stop_reaches(self, symbol):
        return self.instruments[symbol].setdefault("reaches", {})

    def market_price(self, symbol):
        instrument, firms = self.instruments[symbol], {a["firm"] for a in self.accounts.values()}
        if self.revalue is not None and len(firms) > 1:
            return self.traded_price(instrument)
        return instrument["last"] or instrument["reference"]

    def reach_from(self, symbol, buys, price, bands):
        for _ in range(bands):
            price = self.around(self.instruments[symbol] | {"last": price}, 1)[buys]
        return price, self.market_price(symbol)

    def note_own_trades(self, order):
        reaches, buys = self.stop_reaches(order["symbol"]), order["side"] == 1
        if self.may_wait(order) and buys in reaches:
            reaches[buys] = reaches[buys][0], self.market_price(order["symbol"])

    def limit_of_stop_loss(self, order):
        symbol, buys = order["symbol"], order["side"] == 1
        reach, _ = self.stop_reaches(symbol).get(buys, (None, None))
        limits = self.edge(symbol, buys), self.edges(symbol).get(buys), reach, order["price"]
        return (min if buys else max)(filter(None, limits))

    def adjusted(self, order, cause):
        return (184, *self.fields(order), cause, *self.lasting(order))

    def set_aside(self, order, events):
        events.append(self.adjusted(order, WAITS))
        if order["where"] == "book":
            events.append((32, "", self.instruments[order["symbol"]]["locate"], order["ref"]))
        if order["where"] != "collected":
            self.collect(order)

    def keep_stop_loss(self, order, limit, events):
        if not self.instruments[order["symbol"]]["luld"]:
            symbol, buys = order["symbol"], order["side"] == 1
            self.edges(symbol).setdefault(buys, limit)
            self.stop_reaches(symbol).setdefault(buys, self.reach_from(symbol, buys, limit, 2))
        self.set_aside(order, events)

    def first_waiting(self, symbol, buys):
        mine = [o for o in self.live if (o["symbol"], o["where"]) == (symbol, "collected")]
        mine = [o for o in mine if (o["side"] == 1) == buys]
        sign = -1 if buys else 1
        return min(mine, key=lambda o: (o["price"] > 0, sign * o["price"], o["time"]), default=None)

    def retry_stop_loss(self, symbol, events):
        """Whether one has had a turn."""
        for order in filter(None, (self.first_waiting(symbol, buys) for buys in (True, False))):
            limit = self.limit_of_stop_loss(order)
            if limit == order["price"]:
                self.last_number += 1
                order["ref"] = self.last_number
                events.append(self.adjusted(order, ENTERS_BOOK))
            elif not any(self.meets(order, other) for other in self.opponents(order, limit)):
                continue
            order["where"] = "turn"
            self.cap(order, events)
            if order["status"] in LIVE:
                self.turn(order, events)
            return True
        return False

    def follow_band(self, symbol):
        """Whether that changes anything."""
        before, instrument = self.edges(symbol), self.instruments[symbol]
        sides = [
            b for b in (True, False) if self.first_waiting(symbol, b) and not instrument["luld"]
        ]
        instrument["edges"] = {buys: self.edge(symbol, buys) for buys in sides}
        reached, price = self.stop_reaches(symbol), self.market_price(symbol)
        instrument["reaches"] = {
            buys: self.reach_from(symbol, buys, self.edge(symbol, buys), 2) for buys in sides
        }
        for buys in reached.keys() & sides:
            is_same = reached[buys][1] == price
            moved = self.reach_from(symbol, buys, price, 3)
            instrument["reaches"][buys] = reached[buys] if is_same else moved
        return (before, reached) != (instrument["edges"], instrument["reaches"])

    def is_held_back(self, symbol, buys):
        order, price = self.first_waiting(symbol, buys), self.displayed(symbol)[buys]
        if order is None or price is None:
            return False
        reaches = not order["price"] or (order["price"] - price) * (1 if buys else -1) >= 0
        return reaches and self.is_outside(self.instruments[symbol], order["side"], price)
