"""Delays and batches, and the commands that wait for them: a part of naive_exchange.py.

A delayed order is a live one whose `where` says so. All waiting commands are in one list, which is
searched from its start for the next one that may run.
"""

from __future__ import annotations

from copy import deepcopy
from hashlib import sha256
from unittest.mock import patch

OF_SESSIONS = (*range(1, 12), *range(13, 20), 21, 22, 23, 53, 59)
MILLISECOND = 1_000_000


class NaiveFairAccess:
    """`access` has (delay, batch) by symbol, `queued` the (time, command) that wait, and `early`
    the number of orders that were canceled ahead of a mass cancel."""

    requested = None
    """The order that the current command has entered or replaced."""

    def set_access(self, rows):
        for symbol, *times in rows:
            self.access[symbol] = tuple(times)
        return [(238, "", *row) for row in rows]

    def delayed(self, symbol=None):
        found = [o for o in self.live if o["where"] == "delayed" and symbol in (None, o["symbol"])]
        return sorted(found, key=lambda order: order["rank"])

    def has_access_rule(self, symbol):
        return any(self.access.get(symbol, ()))

    def firm_of(self, order):
        return self.accounts[order["account"]]["firm"]

    def own_takers(self, order, price):
        """The delayed orders of its firm that reach an order at this price, the furthest first."""
        sign = -1 if order["side"] == 1 else 1
        found = [
            other
            for other in self.delayed(order["symbol"])
            if other["firm"] == self.firm_of(order) and (other["side"] == 1) != (order["side"] == 1)
            if sign * other["granted"] >= sign * price
        ]
        return sorted(found, key=lambda other: (-sign * other["granted"], other["id"]))

    def halt_reports(self, account, symbol, until):
        """One for each instrument in which the account has orders, and its firm delayed ones."""
        firm = self.accounts[account]["firm"]
        waits = {order["symbol"] for order in self.delayed(symbol or None) if order["firm"] == firm}
        has = {order["symbol"] for order in self.live if order["account"] == account}
        return [(239, "", each, firm, until) for each in sorted(waits & has)]

    def stands_still(self, order):
        instrument = self.instruments[order["symbol"]]
        if order["where"] != "book" or not self.own_takers(order, order["price"]):
            return False
        is_outside = self.is_outside(instrument, order["side"], order["price"])
        return not (instrument["luld"] and is_outside)

    def only_posts(self, order):
        return self.term(order, "bits") & 2 and not self.is_conditional(order)

    def must_wait(self, order, limit):
        if not self.has_access_rule(order["symbol"]) or limit <= 0:
            return False
        if self.own_takers(order, limit):
            return True
        firms = {other["firm"] for other in self.delayed(order["symbol"])}
        if self.only_posts(order) and self.firm_of(order) not in firms:
            return False
        return any(self.leaves(order) >= self.least(o) for o in self.opponents(order, limit))

    def could_trade(self, order):
        limit = order["price"]
        if order["kind"] in (1, 3):
            limit = self.band(self.instruments[order["symbol"]])[order["side"] == 1]
        return not self.term(order, "bits") & 2 and self.opponents(order, limit) != []

    def arrive(self, order, events, old=None):
        """A member has entered or replaced an order."""
        self.requested = order
        self.place(order, events, old)

    def delay(self, order, granted, uncovered, events):
        delay, batch = self.access[order["symbol"]]
        others, firm = self.delayed(order["symbol"]), self.firm_of(order)
        is_full = sum(other["firm"] == firm for other in others) >= self.delayed_per_firm
        if is_full and order is self.requested and not self.may_wait(order):
            self.out(order, 47, self.leaves(order), events)
            return
        due = max([self.now + (delay + batch) * MILLISECOND, *(other["due"] for other in others)])
        if batch and others and others[-1]["undrawn"] and others[-1]["due"] > self.now:
            due = others[-1]["due"]
        self.time += 1
        order.update(where="delayed", came=self.now, due=due, undrawn=batch > 0, firm=firm)
        order.update(rank=self.time, granted=granted, uncovered=uncovered)
        order["claims"] = self.leaves(order) * self.may_wait(order)
        events.append((236, *self.fields(order), due, batch > 0, *self.lasting(order)))

    def acts_for_its_owner(self, order):
        return order["kind"] in (3, 4, 80)

    def end_delayed(self, symbol, events):
        for order in self.delayed(symbol):
            if self.acts_for_its_owner(order) and (self.may_rest(order) or order["kind"] == 3):
                self.end_wait(order, events)
                self.wait_for_reopening(order)
                events += [self.adjusted(order, 1)] * self.may_wait(order)
            else:
                events += self.take_out(order, order["name"], "", 46)

    def release_orders(self, number, is_new_leader):
        for order in self.delayed() if is_new_leader else ():
            wait = sum(self.access[order["symbol"]]) * MILLISECOND
            order["due"] = max(order["due"], self.now + wait)
        events = []
        for _, symbol in sorted({(o["due"], o["symbol"]) for o in self.delayed()}):
            while (waiting := self.delayed(symbol)) and waiting[0]["due"] <= self.now:
                if waiting[0]["undrawn"]:
                    self.draw([o for o in waiting if o["undrawn"]], number)
                order = self.delayed(symbol)[0]
                is_awaited = any(each["after"] is order for each in self.queued)
                events += self.conclude(self.release(order))
                events += self.serve(100) if is_awaited else []
        return events + self.serve(100) if events else []

    def draw(self, undrawn, number):
        batch = [order for order in undrawn if order["due"] == undrawn[0]["due"]]

        def place(order):
            earlier = [o for o in batch if o["firm"] == order["firm"] and o["rank"] < order["rank"]]
            lot = sha256(number + f"{order['symbol']}\0{order['firm']}".encode()).hexdigest()
            return len(earlier), lot

        ranks = [order["rank"] for order in batch]
        for order, rank in zip(sorted(batch, key=place), ranks, strict=True):
            order.update(rank=rank, undrawn=False)

    def end_wait(self, order, events):
        self.last_number += 1
        order.update(ref=self.last_number, where="nowhere")
        wait = order["came"], order["due"], order["firm"], self.could_trade(order)
        events.append((237, *self.fields(order), *wait, *self.lasting(order)))

    def release(self, order):
        instrument, events = self.instruments[order["symbol"]], []
        self.end_wait(order, events)
        if order["kind"] == 80:
            self.keep_peg_passive(order)
        elif self.acts_for_its_owner(order) and not self.may_wait(order):
            self.bring_into_band(order)
        has_limit = order["price"] and order["kind"] != 80 and not self.may_wait(order)
        if has_limit and self.is_outside(instrument, order["side"], order["price"]):
            self.out(order, 22, self.leaves(order), events)
        elif self.only_posts(order) and self.post_only_refusal(order):
            self.out(order, 26, self.leaves(order), events)
        elif order["kind"] == 80 and not order["price"]:
            order["where"] = "parked"
        else:
            self.turn(order, events, is_released=True)
        self.settle(order["symbol"], events)
        return events

    def keep_peg_passive(self, order):
        instrument, (bid, ask) = self.instruments[order["symbol"]], self.displayed(order["symbol"])
        low, high = instrument["band"] if instrument["luld"] else (0, 2**62)
        if order["side"] == 1:
            order["price"] = max(min(order["price"], high, (ask or 2**62) - instrument["tick"]), 0)
        else:
            order["price"] = max(order["price"], low, bid + instrument["tick"] if bid else 0)

    def hold_after_wait(self, order, limit):
        """What the account covered at the start stands. Only a band that has moved adds to it."""
        tighter, looser = (min, max) if order["side"] == 1 else (max, min)
        covered, reason = 0, order["uncovered"]
        if not reason:
            covered, reason = self.hold_for_turn(order, limit, has_waited=True)
        granted = tighter(limit, order["granted"])
        covered = looser(granted, covered or granted)
        return covered, 0 if covered == limit else reason

    def following(self, symbol):
        """The pegged orders that follow prices."""
        there = [o for o in self.live if o["symbol"] == symbol and o["where"] != "delayed"]
        return [order for order in there if order["kind"] == 80]

    # Commands that wait

    def named_by(self, command):
        """The live order that a command would change, if any."""
        kind, owner = command[:2]
        name = command[4] if kind in (2, 3) else None
        if kind in (6, 7, 8):
            return self.numbered(owner, command[2] % 256, command[3])
        return next((o for o in self.live if (o["owner"], o["name"]) == (owner, name)), None)

    def awaited(self, command, time=None):
        """The delayed order for which a command of this time must wait, if any."""
        kind, owner = command[:2]
        earlier = [o for o in self.delayed() if time is None or o["came"] <= time]
        own = [o for o in self.delayed() if o["kind"] != 80 or o in earlier]
        own = [order for order in own if order["owner"] == owner]
        if kind in (9, 15) or (kind == 11 and self.sessions[owner]["cod"]):
            symbol = "" if kind == 11 else command[4]
            found = [order for order in own if symbol in ("", order["symbol"])]
            mine = next((order for order in self.live if order["owner"] == owner), None)
            if mine and not found:
                for each in self.instruments if not symbol else [symbol]:
                    for side, price in ((1, 2**62), (2, 0)):
                        takers = self.own_takers(mine | {"symbol": each, "side": side}, price)
                        found += [order for order in takers if order in earlier][:1]
            return max(found, key=lambda order: order["id"], default=None)
        order = self.named_by(command)
        if order is not None and order["where"] == "book":
            return next((o for o in self.own_takers(order, order["price"]) if o in earlier), None)
        return order if order in own else None

    def queue_of(self, owner):
        return [each for each in self.queued if each["command"][1] == owner]

    def wait_if_needed(self, command):
        """The events of a command that waits; None if it runs now."""
        if command[0] == 12:
            events = []
            for owner in list(self.queue_owners):
                events += self.queue((11, owner, command[1]))
            return events + self.conclude(self.carry_out(command)) if self.queued else None
        if command[0] not in OF_SESSIONS or command[1] not in self.sessions:
            return None
        if self.awaited(command) is None:
            order = self.named_by(command)
            is_cancel = order and (
                (command[0] == 3 and command[5] == order["symbol"]) or command[::4] == (7, 0)
            )
            if is_cancel or not self.queue_of(command[1]):
                return None
        return self.queue(command) + self.serve(100)

    def queue(self, command):
        owner = command[1]
        is_told = [each["time"] for each in self.queue_of(owner)][-1:] == [self.now]
        self.queued.append({"time": self.now, "command": command, "after": self.awaited(command)})
        self.queue_owners[owner] = None
        return ([] if is_told else [(140, owner)]) + self.conclude(self.cancel_early(command))

    def cancel_early(self, command):
        """Find out by a dry run what a command would cancel, and cancel that now."""
        kind, owner = command[:2]
        has_logon = any(each["command"][0] == 10 for each in self.queue_of(owner))
        if kind not in (9, 11, 15) or (kind == 11 and has_logon):
            return []
        before = deepcopy(self.sessions[owner])
        with patch.object(self, "begin_cancel", return_value=[]) as dry:
            self.carry_out(command)
        self.sessions[owner].update(before)
        if not dry.called:
            return []
        reason, _, fits = dry.call_args.args
        chosen = [o for o in self.live if o["owner"] == owner and o["where"] != "delayed"]
        fixed = [o for o in chosen if o["where"] == "book" and self.own_takers(o, o["price"])]
        chosen = [order for order in chosen if fits(order) and order not in fixed]
        if kind != 11:
            self.early[owner, command[4]] += len(chosen)
        return self.take_out_all(chosen, reason)

    def may_run(self, each):
        if each is not self.queue_of(each["command"][1])[0]:
            return False
        if each["after"] is not None and each["after"]["where"] == "delayed":
            return False
        awaited = self.awaited(each["command"], each["time"])
        each["after"] = awaited or each["after"]
        return awaited is None

    def serve(self, most):
        events = []
        while most and (each := next(filter(self.may_run, self.queued), None)):
            most, command = most - 1, each["command"]
            self.queued = [other for other in self.queued if other is not each]
            events += self.conclude(self.with_early(command, self.carry_out(command)))
            if not self.queue_of(command[1]):
                del self.queue_owners[command[1]]
                events.append((141, command[1]))
        return events

    def with_early(self, command, events):
        """The answer to a mass cancel counts the orders that went ahead."""
        if not events or not (events[0][0] == 14 or events[0][::6] == (17, 0)):
            return events
        answer = events[0]
        count = answer[5] + self.early.pop((command[1], command[4]), 0)
        return [(*answer[:5], count, *answer[6:]), *events[1:]]
