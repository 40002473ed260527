"""Auctions beyond the band, as plainly as they can be said: a part of naive_exchange.py."""

from __future__ import annotations

from fractions import Fraction
from math import ceil

from naive_trading import ALL_OR_NONE, POST_ONLY


class NaiveBandPauses:
    repeat_from = 5 * 10**9

    def without_stubs(self, symbol):
        last = self.instruments[symbol]["last"] or self.instruments[symbol]["reference"]
        return ceil(Fraction(last, 5)), 5 * last

    def crosses_beyond(self, order, edge):
        symbol = order["symbol"]
        if self.instruments[symbol]["state"] != 2 or self.delayed(symbol):
            return False
        if not all(map(self.is_conditional, self.opponents(order, edge))):
            return False
        met = self.opponents(
            order, order["price"] or self.without_stubs(symbol)[order["side"] == 1]
        )
        if self.may_wait(order):
            reached = self.opponents(order, self.stop_reach(symbol)[order["side"] == 1])
            met = [o for o in met if o in reached]
        return any(o["account"] != order["account"] and not self.is_hidden(o) for o in met)

    def insists(self, order):
        who = order["account"], order["side"] == 1
        edge = self.edge(order["symbol"], order["side"] == 1)
        if order["kind"] not in (1, 2) or order["tif"] not in (0, 1, 6):
            return False
        if self.term(order, "min") or self.term(order, "bits") & (POST_ONLY | ALL_OR_NONE):
            return False
        if not self.crosses_beyond(order, edge):
            return False
        attempts = self.instruments[order["symbol"]].setdefault("attempts", {})
        time, its_edge = attempts.get(who, (0, None))
        if its_edge != edge or self.now > time + 600 * 10**9:
            attempts[who] = self.now, edge
        return self.now >= attempts[who][0] + self.repeat_from

    def call_if_it_insists(self, order, events):
        if self.insists(order):
            del self.instruments[order["symbol"]]["attempts"][order["account"], order["side"] == 1]
            self.start_call(order["symbol"], events)

    def start_call(self, symbol, events):
        instrument = self.instruments[symbol]
        for buys in (True, False):
            self.start_reach(symbol, buys, self.edge(symbol, buys))
        instrument.update(
            state=6, why="LUDP", until=self.now + self.rules["call"], held=(6, "LUDP")
        )
        events += [(21, "", symbol, instrument["locate"], 6, "LUDP"), self.collar_set(symbol)]

    def watch_stop_losses(self, symbol, events):
        instrument, has_moved = self.instruments[symbol], self.follow_band(symbol)
        is_held_back = not instrument["luld"] and any(
            self.crosses_beyond(o, self.limit_of_stop_loss(o))
            for o in self.live
            if (o["symbol"], o["where"]) == (symbol, "collected")
            if o["price"] == self.first_waiting(symbol, o["side"] == 1)["price"]
        )
        if not is_held_back:
            instrument.pop("held_back", None)
        elif self.now >= instrument.setdefault("held_back", self.now) + self.rules["limit_state"]:
            self.start_call(symbol, events)
        if has_moved or instrument["edges"]:
            self.settle(symbol, events)

    def widen_closing_collar(self, symbol):
        instrument = self.instruments[symbol]
        if instrument["state"] != 5 or not self.to_come:
            return []
        mine = [o for o in self.live if o["symbol"] == symbol and o["price"]]
        mine.sort(key=lambda o: (self.limit_rank(o), o["where"], o["time"]))
        mine = [
            o
            for o in mine
            if o["where"] == "collected" or (o["where"] == "book" and not self.is_hidden(o))
        ]
        bid, offer = (next((o for o in mine if (o["side"] == 1) == b), None) for b in (True, False))
        if not (bid and offer) or self.now + self.rules["call"] > self.to_come[0][0]:
            return []
        before = instrument["extended"]
        agree = bid["price"] >= offer["price"] and bid["account"] != offer["account"]
        met = bid if bid["price"] < (instrument["last"] or instrument["reference"]) else offer
        least, most = self.without_stubs(symbol)
        is_narrow = 1 - Fraction(bid["price"], offer["price"]) <= Fraction(instrument["bps"], 10**4)
        is_wanted = any(
            (o["side"] == 1) == (met is offer) and o["account"] != met["account"]
            for o in self.live
            if (o["symbol"], o["where"], o["price"]) == (symbol, "collected", 0)
        )
        while agree or (is_narrow and is_wanted and least <= met["price"] <= most):
            low, high = self.collar(instrument)
            if (bid["price"] >= low and offer["price"] <= high) or instrument["extended"] == 10_000:
                break
            instrument["extended"] += 1
        return [self.collar_set(symbol)] * (instrument["extended"] > before)
