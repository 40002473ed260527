"""Brackets, OCOs and OTOs, as plainly as they can be said: naive_exchange.py with lists.

Each order of a list has the whole list. An exit is "waiting" until its entry is filled, and then
stands among the triggered orders. Whether it holds anything is worked out from the list each time.
"""

from __future__ import annotations

from naive_exchange import NaiveExchange
from naive_trading import LIVE, TERMS, as_terms

BRACKET, OCO, OTO = 1, 2, 3
ENTRY, PROFIT, LOSS = 1, 2, 3
LINKED, BROKEN_RULE = 55, (100, "?", "?")


class TermsOfALeg(tuple):
    """Terms that remember the link of their order, which follows them in an event."""

    link: tuple
    is_waiting_stop_loss = False


class NaiveLinks(NaiveExchange):
    """Also takes the command 180."""

    reason_of_lists = LINKED
    asks_account = True
    replacing = filled_by_replace = None

    def apply(self, command, now=0):
        return [self.with_link(event) for event in super().apply(command, now)]

    def with_link(self, event):
        if not isinstance(event[-1], TermsOfALeg):
            return event
        waits = [1] * (event[0] in (7, 18) and event[-1].is_waiting_stop_loss)
        return (*event, *[0] * (event[0] in (2, 64)), event[-1].link, *waits)

    def carry_out(self, command):
        return self.enter_list(*command[1:]) if command[0] == 180 else super().carry_out(command)

    # What a linked order is

    def terms_now(self, order):
        if "list" not in order:
            return super().terms_now(order)
        terms = TermsOfALeg(super().terms_now(order))
        terms.link = (*order["class"], order["role"], order["list"][0]["id"], order["is_held"])
        is_open_stop = order["role"] == LOSS and order["status"] in LIVE
        terms.is_waiting_stop_loss = is_open_stop and not order["triggered"]
        return terms

    def lasting_of(self, terms, *between):
        is_linked = isinstance(terms, TermsOfALeg)
        return (*between, terms) if is_linked else super().lasting_of(terms, *between)

    def others(self, order):
        return [o for o in order.get("list", ()) if o is not order and o["status"] in LIVE]

    def holds(self, order):
        is_second = order.get("role") == LOSS and self.others(order)
        return not (order.get("is_held") or is_second or order.get("asks"))

    # Entry

    def enter_list(self, owner, seq, list_id, order_class, legs, is_late):
        roles = {BRACKET: [ENTRY, PROFIT, LOSS], OCO: [PROFIT, LOSS]}.get(order_class)
        roles = roles or [ENTRY, PROFIT if legs[1][4] == 2 else LOSS]

        def refuse(*refusal):
            events = []
            for (name, account, *asked, terms, _), role in zip(legs, roles, strict=True):
                said = TermsOfALeg(as_terms(terms).values())
                said.link = list_id, order_class, role, 0, 0
                events.append(
                    (5, owner, name, 0, account, *asked, 0, 0, 0, 8, 0, *refusal, b"", said)
                )
            return events

        session = self.sessions[owner]
        session["seq"] = max(seq, session["seq"])
        assert not {leg[0] for leg in legs} & set(session["used"]), "the stories have duplicates"
        session["used"] += [leg[0] for leg in legs]
        if is_late:
            return refuse(46, "", "")
        orders = [self.new_order(owner, leg[0], *leg[2:8], 0, leg[8]) for leg in legs]
        first = orders[0]
        for order, role in zip(orders, roles, strict=True):
            order.update(role=role, is_held=int(order_class != OCO and role != ENTRY))
        refusal = self.session_refusal(owner, first["symbol"], first["side"], first["quantity"])
        if any(order["tif"] not in (0, 1) for order in orders):
            refusal = refusal or BROKEN_RULE
        self.asks_account = False
        for leg in legs:
            refusal = refusal or self.entry_refusal(owner, *leg[2:9])
        self.asks_account = True
        refusal = refusal or self.list_refusal(orders) or self.account_refusal(first)
        if not refusal and order_class == OCO:
            reason = self.funds_refusal(orders[1], self.price_to_hold(orders[1]))
            refusal = reason and (reason, "?", "?")
        if refusal:
            return refuse(*refusal)
        events = []
        for order in orders:
            self.last_number += 1
            order.update(id=self.last_number, ref=self.last_number, list=orders)
            order.update({"class": (list_id, order_class), "dies": order is not first})
            self.take_first_prices(order)
            self.orders.append(order)
            self.live.append(order)
            events.append((1, *self.fields(order), *self.end(order, None)))
        for order in (*orders[1:], first):
            self.place(order, events)
        self.settle(first["symbol"], events)
        return events

    def account_refusal(self, order, before=None):
        if before is not None and self.revalue is not None and not self.holds(before):
            session, most = self.sessions[order["owner"]], self.limit(2, order["account"], "rate")
            return (56, "?", "?") if self.is_too_fast(session, most) else None
        return super().account_refusal(order, before) if self.asks_account else None

    def funds_refusal(self, order, price):
        if self.revalue is None:
            return None
        left, _, lowest = self.arriving_row(order)
        reason = self.money_refusal(order, left, left * price)
        return reason or self.margin_refusal(order, None, (left, price, lowest))

    def list_refusal(self, orders):
        first, instrument = orders[0], self.instruments[orders[0]["symbol"]]
        exits = [order for order in orders if order["role"] != ENTRY]
        bounds = [instrument["last"] or instrument["reference"]]
        side = first["side"]
        if first["role"] == ENTRY:
            side = 2 if first["side"] == 1 else 1
            bounds = [self.term(first, "stop") or bounds[0]]
            has = 0 if self.revalue is None else self.shares(first["account"], first["symbol"])
            if has * (1 if first["side"] == 1 else -1) < 0:
                return BROKEN_RULE
        unwanted = [name for name in TERMS if name not in ("stop", "group", "action")]
        fits = (
            self.profit_fits(orders)
            and all(o[w] == first[w] for o in orders for w in ("symbol", "tif", "quantity"))
            and all(o["side"] == side for o in exits)
            and all(o["kind"] in ((2,) if o["role"] == PROFIT else (3, 4)) for o in exits)
            and not any(self.term(o, name) for o in exits for name in unwanted)
        )
        return None if fits and self.stop_fits(orders, bounds) else BROKEN_RULE

    def profit_fits(self, orders):
        """An entry that is filled at its limit gains at that of its take-profit."""
        paid = [
            self.limit_in(o) * (1 if o["side"] == 1 else -1) for o in orders if o["role"] != LOSS
        ]
        return len(paid) < 2 or 0 in paid or sum(paid) < 0

    def limit_in(self, order):
        return order["limit"] if order["kind"] == 80 else order["price"]

    def stop_fits(self, orders, bounds):
        """A stop that sells lies below the limits of the others and these prices."""
        limits = [self.limit_in(o) for o in orders if o["role"] != LOSS]
        return all(
            (self.term(o, "stop") - bound) * (1 if o["side"] == 1 else -1) > 0
            for o in orders
            for bound in bounds + limits
            if bound and o["role"] == LOSS
        )

    # Replaces

    def change_refusal(self, order, quantity, price, terms):
        if "list" not in order:
            return super().change_refusal(order, quantity, price, terms)
        if self.only_shrinks(order, quantity, price, terms):
            return super().change_refusal(order, quantity, price, terms) or self.link_refusal(
                order, quantity, price, terms
            )
        self.replacing = order, quantity, price, terms
        refusal = super().change_refusal(order, quantity, price, terms)
        self.replacing = None
        return refusal

    def small_display_refusal(self, order):
        """The rules of a list come between those of the terms and those of the arrival."""
        refusal = self.replacing and self.link_refusal(*self.replacing)
        return refusal or super().small_display_refusal(order)

    def link_refusal(self, order, quantity, price, terms):
        said = order["terms"] if terms is None else as_terms(terms)
        is_alike = all(said[name] == order["terms"][name] for name in TERMS[1:])
        changed = order | {"price": price, "limit": price, "terms": said}
        fits = quantity <= order["quantity"] and is_alike
        if order["role"] != LOSS and price != self.limit_in(order):
            fits = fits and self.profit_fits([changed, *self.others(order)])
        return None if fits and self.stop_fits([changed, *self.others(order)], []) else BROKEN_RULE

    def place(self, order, events, old=None):
        if order.pop("is_renewed", False):
            self.follow(order, events)
        if not order.get("is_held"):
            super().place(order, events, old)
        elif order["list"][0]["status"] in LIVE:
            order["where"] = "waiting"
        else:
            self.trigger(order)

    def renew(self, order, name, quantity, price, terms, *more):
        order["is_renewed"] = not self.only_shrinks(order, quantity, price, terms)
        return super().renew(order, name, quantity, price, terms, *more)

    def fill_by_replace(self, order, name, orig):
        self.filled_by_replace = order
        return super().fill_by_replace(order, name, orig)

    def settle(self, symbol, events, reduced=None):
        filled, self.filled_by_replace = self.filled_by_replace, None
        self.follow(reduced or filled or {}, events)
        if filled is not None and "list" in filled:
            self.collect_triggered(symbol, events)
        super().settle(symbol, events, reduced)

    # One order follows another

    def follow(self, order, events):
        is_entry = order.get("role") == ENTRY
        is_released = is_entry and order["status"] == "FILLED"
        for other in self.others(order):
            if order["status"] not in LIVE and not is_released:
                events += super().take_out(other, other["name"], "", self.reason_of_lists)
                continue
            too_many = self.leaves(other) - (order["quantity"] if is_entry else self.leaves(order))
            if other["role"] != ENTRY and too_many > 0:
                self.lower_exit(other, too_many, events)
            if is_released:
                self.trigger(other)

    def take_out(self, order, name, orig, reason):
        events = super().take_out(order, name, orig, reason)
        self.follow(order, events)
        return events

    def take_out_all(self, orders, reason):
        events, self.reason_of_lists = [], reason
        for order in orders:
            if order["status"] in LIVE:
                events += self.take_out(order, order["name"], "", reason)
        self.reason_of_lists = LINKED
        for symbol in dict.fromkeys(order["symbol"] for order in orders):
            self.settle(symbol, events)
        return events

    def count_of(self, chosen):
        return len({each["id"] for order in chosen for each in (order, *self.others(order))})

    def out(self, order, reason, left, events, prevented=()):
        super().out(order, reason, left, events, prevented)
        if not prevented:
            self.follow(order, events)

    def prevent(self, order, other, events):
        super().prevent(order, other, events)
        self.after_trade((other, order), events)

    def after_trade(self, parties, events):
        for party in parties:
            self.follow(party, events)

    def bust(self, *asked):
        return self.after_busts(super().bust(*asked))

    def bust_many(self, *asked):
        return self.after_busts(super().bust_many(*asked))

    def after_busts(self, events):
        symbols = {}
        for busted in [event for event in events if event[0] == 64]:
            entry = next(o for o in self.orders + self.past if o["id"] == busted[3])
            if entry.get("role") != ENTRY or not (exits := self.others(entry)):
                continue
            symbols[entry["symbol"]] = None
            if entry["status"] in LIVE:
                self.follow(entry, events)
            elif self.leaves(exits[0]) <= busted[16]:
                events += self.take_out(exits[0], exits[0]["name"], "", LINKED)
            else:
                for each in exits:
                    self.lower_exit(each, busted[16], events)
        for symbol in symbols:
            self.settle(symbol, events)
        return events

    def lower_exit(self, order, shares, events):
        unshown = self.shorten(order, shares)
        events.append((8, *self.fields(order), shares, *self.lasting(order, ())))
        locate = self.instruments[order["symbol"]]["locate"]
        events += [(31, "", locate, order["ref"], unshown)] * (unshown > 0)

    # Activation

    def may_begin(self, order, events):
        if order.get("is_held"):
            return self.activate(order, events)
        if not self.holds(order):
            for other in self.others(order):
                events += super().take_out(other, other["name"], "", LINKED)
            if not self.start_holding(order, events):
                return False
        return super().may_begin(order, events)

    def activate(self, order, events):
        if order["role"] == PROFIT:
            self.bring_into_band(order)
            order["limit"] = order["price"]
        is_second = order["role"] == LOSS and self.others(order)
        if not is_second and not self.start_holding(order, events):
            return False
        self.last_number += 1
        order.update(is_held=0, ref=self.last_number, where="stop")
        events.append((180, *self.fields(order), *self.lasting(order)))
        last = self.instruments[order["symbol"]]["last"]
        if order["role"] == LOSS and last and self.is_reached(order, last):
            self.trigger(order)
        return order["role"] == PROFIT

    def start_holding(self, order, events):
        order["asks"] = True
        reason = self.funds_refusal(order, order["held"])
        order["asks"] = False
        if reason:
            self.out(order, 35 if reason == 50 else 36, self.leaves(order), events)
        return not reason
