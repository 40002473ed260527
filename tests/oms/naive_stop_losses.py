"""Triggered stop-losses that wait, as plainly as they can be said: a part of naive_exchange.py.

They stand among the collected orders. An instrument keeps for each side the edge up to which they
may go until the next auction, and the reach beyond which no auction at the band takes them.
"""

from __future__ import annotations

from naive_trading import LIVE

WAITS, ENTERS_BOOK = 1, 2


class NaiveStopLosses:
    def may_wait(self, order):
        return (order.get("role") == 3 or order.get("closes", False)) and order["triggered"]

    def edges(self, symbol):
        return self.instruments[symbol].setdefault("edges", {})

    def edge(self, symbol, buys):
        return self.band(self.instruments[symbol])[buys]

    def stop_reach(self, symbol):
        return self.instruments[symbol].setdefault("reach", {})

    def bands_from(self, symbol, buys, price, count):
        for _ in range(count):
            price = self.around(self.instruments[symbol] | {"last": price}, 1)[buys]
        return price

    def start_reach(self, symbol, buys, edge):
        if not self.instruments[symbol]["luld"]:
            self.stop_reach(symbol).setdefault(buys, self.bands_from(symbol, buys, edge, 2))

    def note_for_reach(self, one, other, quantity, price):
        symbol = one["symbol"]
        if one["account"] == other["account"] or self.may_wait(one) or self.may_wait(other):
            return
        if len({each["firm"] for each in self.accounts.values()}) > 1:
            if not self.are_two_firms(one["account"], other["account"]):
                return
        elif quantity * self.instruments[symbol]["mark"] < 1_000_0000:
            return
        if self.stop_reach(symbol) and (
            self.is_at_band(symbol) or any(self.first_waiting(symbol, b) for b in (True, False))
        ):
            self.instruments[symbol]["agreed"] = price

    def is_at_band(self, symbol):
        return (self.instruments[symbol]["state"], self.instruments[symbol]["why"]) == (6, "LUDP")

    def auction_limit(self, order):
        symbol, buys = order["symbol"], order["side"] == 1
        reach, tick = self.stop_reach(symbol).get(buys), self.instruments[symbol]["tick"]
        if not (reach and order["where"] == "collected" and self.may_wait(order)):
            return order["price"]
        reach += -(reach % tick) if buys else -reach % tick
        return (min if buys else max)(reach, order["price"] or reach)

    def limit_of_stop_loss(self, order):
        symbol, buys = order["symbol"], order["side"] == 1
        limits = self.edge(symbol, buys), self.edges(symbol).get(buys), order["price"]
        return (min if buys else max)(filter(None, (*limits, self.stop_reach(symbol).get(buys))))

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
            self.edges(order["symbol"])[order["side"] == 1] = limit
        self.start_reach(order["symbol"], order["side"] == 1, limit)
        self.set_aside(order, events)

    def first_waiting(self, symbol, buys):
        mine = [o for o in self.live if (o["symbol"], o["where"]) == (symbol, "collected")]
        mine = [o for o in mine if (o["side"] == 1) == buys]
        sign = -1 if buys else 1
        return min(mine, key=lambda o: (o["price"] > 0, sign * o["price"], o["time"]), default=None)

    def is_all_claimed(self, order, limit):
        """Whether the stop-losses that are delayed will take all that it could."""
        ahead = [
            o for o in self.delayed(order["symbol"]) if (o["side"] == 1) == (order["side"] == 1)
        ]
        claimed = sum(o["claims"] for o in ahead)
        there = [o for o in self.opponents(order, limit) if not self.is_conditional(o)]
        return claimed > 0 and claimed >= sum(map(self.leaves, there))

    def retry_stop_loss(self, symbol, events):
        """Whether one has had a turn."""
        for order in filter(None, (self.first_waiting(symbol, buys) for buys in (True, False))):
            limit = self.limit_of_stop_loss(order)
            if self.is_all_claimed(order, limit):
                continue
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
        instrument["edges"] = {
            buys: before.get(buys) or self.edge(symbol, buys)
            for buys in (True, False)
            if self.first_waiting(symbol, buys) or (buys in before and self.delayed(symbol))
            if not instrument["luld"]
        }
        reached, agreed = dict(self.stop_reach(symbol)), instrument.pop("agreed", None)
        for buys, edge in instrument["edges"].items():
            self.start_reach(symbol, buys, edge)
        will_wait = any((o["symbol"], o["where"]) == (symbol, "triggered") for o in self.live)
        for buys, old in [*self.stop_reach(symbol).items()]:
            if not (will_wait or buys in instrument["edges"]):
                del self.stop_reach(symbol)[buys]
            elif agreed:
                new = self.bands_from(symbol, buys, agreed, 3)
                self.stop_reach(symbol)[buys] = max(old, new) if buys else min(old, new)
        return (before, reached) != (instrument["edges"], self.stop_reach(symbol))

    def is_held_back(self, symbol, buys):
        order, price = self.first_waiting(symbol, buys), self.displayed(symbol)[buys]
        if order is None or price is None:
            return False
        reaches = not order["price"] or (order["price"] - price) * (1 if buys else -1) >= 0
        return reaches and self.is_outside(self.instruments[symbol], order["side"], price)
