"""Accounts, limits and statuses, as plainly as they can be said: a part of naive_exchange.py.

There is a list of all that ever changed a position, and one of all cash that came or went. Each sum
is added up over these lists, and over all orders, whenever somebody asks for it.
"""

from __future__ import annotations

from collections import Counter
from fractions import Fraction
from math import trunc

from naive_numbers import LIVE

SECOND = 10**9
ACTIVE, REDUCING, SUSPENDED, HALTED = range(4)
CASH, MARGIN, HOUSE = 1, 2, 3
LIMITS = (
    "long",
    "short",
    "gross",
    "net",
    "orders",
    "rate",
    "repeats",
    "volume",
    "concentration",
    "sector",
    "action",
)
OF_FIRMS = ("gross", "net", "orders", "action")
CONTROLS = {"gross": "gross value", "net": "net value", "orders": "orders"}
MOST = 2**62


class NaiveAccounts:
    """What accounts have and may do; NaiveExchange has all the rest."""

    def without_ledger(self):
        self.without_calls()
        self.revalue = None  # how often marks are taken, once accounts are counted
        self.entries: list[dict] = []  # all that changed positions
        self.actions: list[dict] = []  # corporate ones
        self.replayed: dict = {}  # the last result of `replay`, by account
        self.split_limits: dict = {}  # by account, symbol, and "long" or "short"
        self.cash_moves: list[tuple] = []  # (account, amount) besides trades
        self.equities: dict = {}  # of accounts, at the end of the day before
        self.results: dict = {}  # of the last day, which accounts see during the night
        self.evenings: list = []  # (last match number, [last price, mark] by symbol) of closes
        self.overnight: Counter = Counter()  # the shares in `equities`, by account and symbol
        self.ended: set = set()  # instruments, since the last close
        self.set_limits: dict = {}  # by setter, scope and name
        self.set_statuses: dict = {}  # by scope, name and symbol
        self.locates: list[tuple] = []  # (account, symbol, day, shares) that may be sold short
        self.sold_short: dict = {}  # of hard-to-borrow shares, by account, symbol and day
        self.told_limits: set = set()  # (scope, name, control, percent)
        self.nets: dict = {}  # net values after the command before, by scope and name
        self.guards: dict = {}  # rules of market makers and their trades, by account and symbol
        self.pauses: dict = {}  # [end, status after it], by account and symbol

    # What accounts have

    def book(self, events):
        """Keep what trades and busts have changed."""
        self.entries[:] = [entry for entry in self.entries if "is_draft" not in entry]
        first = None
        for event in events:
            if event[0] in (2, 64):
                buys = (event[6] == 1) == (event[0] == 2)
                day = self.days - (event[0] == 64 and event[20:21] == (1,))
                shares = event[16]
                for action in self.actions:  # a trade from before a split counts in new shares
                    is_later = action["symbol"] == event[5] and action["last"] >= event[18]
                    if event[0] == 64 and is_later and action["kind"] == 1:
                        shares = trunc(shares * action["ratio"])
                entry = {
                    "what": "trade" if event[0] == 2 else "bust",
                    "account": event[4],
                    "symbol": event[5],
                    "buys": buys,
                    "quantity": shares,
                    "value": event[16] * event[17],
                    "day": day,
                    "match": event[18],
                }
                accounts = self.accounts if event[0] == 64 and self.revalue is not None else ()
                gained = {account: self.replay(account)[1] for account in accounts}
                is_old = event[0] != 2 and self.evenings and entry["match"] <= self.evenings[-1][0]
                had = {account: self.without_endings(account) for account in accounts if is_old}
                self.entries.append(entry)
                for account, before in gained.items():
                    if not is_old:
                        self.equities[account] += self.replay(account)[1] - before
                        continue
                    change = self.without_endings(account)
                    change.subtract(had[account])
                    worth = change.pop("")
                    for symbol, more in change.items():
                        worth += more * self.closing_mark(symbol)
                        self.overnight[account, symbol] += more
                    self.correct_evening(account, worth)
                sides = self.entries[-2:]
                if (
                    self.revalue is not None
                    and sides[:-1]
                    and all(sides[0].get(key) == entry[key] for key in ("what", "match"))
                ):
                    (self.note_partners if event[0] == 2 else self.note_partners_of_bust)(sides)
                if event[0] == 2 and first:
                    self.use_locates(first, event)
                first = event if event[0] == 2 and not first else None
                for (account, symbol), guard in self.guards.items():
                    if event[0] == 2 and account == event[4] and symbol in ("", event[5]):
                        guard["trades"].append((self.now, shares, entry["value"]))

    def position(self, account, symbol):
        """(shares, what they have cost, paid less received) after all that happened."""
        return tuple(self.replay(account)[0][symbol])

    def shares(self, account, symbol):
        return self.position(account, symbol)[0]

    def cash(self, account):
        moved = sum(amount for name, amount in self.cash_moves if name == account)
        paid = 0
        for symbol in self.instruments:
            paid += self.position(account, symbol)[2]
        return moved - paid

    def equity(self, account):
        worth = sum(self.shares(account, s) * each["mark"] for s, each in self.instruments.items())
        return self.cash(account) + worth

    def today(self, accounts, buys):
        """The value that accounts have bought or sold today; busted trades are none."""
        value = 0
        for entry in self.entries:
            if entry["account"] not in accounts or entry["day"] != self.days:
                continue
            if entry["what"] == "trade" and entry["buys"] == buys:
                value += entry["value"]
            if entry["what"] == "bust" and entry["buys"] != buys:
                value -= entry["value"]
        return value

    def shares_traded(self, account, symbol):
        """Shares of an instrument that an account has traded today, in shares as they are now."""
        shares = 0
        for entry in self.entries:
            if entry["symbol"] == symbol and entry.get("kind") == 1:
                shares = trunc(shares * entry["ratio"])
            elif (entry["account"], entry["symbol"], entry["day"]) == (account, symbol, self.days):
                shares += {"trade": 1, "bust": -1}.get(entry["what"], 0) * entry["quantity"]
        return shares

    # What open orders hold

    def open_orders(self, accounts, buys, symbol=None):
        """(shares, value) of what accounts have open on a side."""
        shares = value = 0
        for order in self.live:
            if order["account"] not in accounts or order["status"] not in LIVE:
                continue
            if not self.holds(order):
                continue
            if (order["side"] == 1) == buys and symbol in (None, order["symbol"]):
                shares += self.leaves(order)
                value += self.leaves(order) * order["held"]
        return shares, value

    # Limits

    def limit(self, scope, name, what):
        """The lowest that anybody has set; 0: none. The strictest action."""
        values = [
            self.set_limits[setter, scope, name][LIMITS.index(what)]
            for setter in (1, 2, 3)
            if (setter, scope, name) in self.set_limits
        ]
        if what == "action":
            return max(values, default=0)
        return min([value for value in values if value], default=0)

    def parties(self, account):
        """Account and firm, each with its accounts."""
        firm = self.accounts[account]["firm"]
        return [
            (2, account, [account]),
            (1, firm, [name for name, each in self.accounts.items() if each["firm"] == firm]),
        ]

    def accepted_today(self, accounts):
        """Orders of the day; not those that OUCH accepts and cancels because they would trade."""
        mine = [order for order in self.past + self.orders if order["account"] in accounts]
        mine = [order for order in mine if order["id"] > self.before_ledger]
        return sum(order["day"] == self.days and not order["dies"] for order in mine)

    def gross(self, accounts):
        sides = (True, False)
        traded = sum(self.today(accounts, buys) for buys in sides)
        return traded + sum(self.open_orders(accounts, buys)[1] for buys in sides)

    def net(self, accounts):
        return abs(self.today(accounts, True) - self.today(accounts, False))

    # Checks

    def account_refusal(self, order, before=None):
        """Why an order, or what `before` is to become, may not be."""
        if self.revalue is None:
            return None
        more = order["quantity"] - sum(quantity for quantity, _ in order["fills"])
        value = more * self.price_to_hold(order)
        if before is not None:
            more -= self.leaves(before)
            value -= self.leaves(before) * before["held"]
        reason = self.limit_refusal(order, more, value, before is None)
        reason = reason or self.margin_refusal(order, before)
        instrument = self.instruments[order["symbol"]]
        trades_now = instrument["state"] == 2 and order["tif"] not in (2, 7)
        if reason == 50 and order["kind"] == 1 and before is None:
            best = self.displayed(order["symbol"])[order["side"] == 1] or 0
            low, high = self.band(instrument)
            best = best if trades_now else instrument["last"] or instrument["reference"]
            if not trades_now or (1 if order["side"] == 1 else low) <= best < high:
                order["at_best"] = best
                reason = self.money_refusal(order, more, more * best)
                reason = reason or self.margin_refusal(order, None)
        if reason is None and before is not None and self.lacks_shares(before, order["side"], more):
            reason = 59
        return None if reason is None else (reason, "?", "?")

    def lacks_shares(self, order, side, more):
        """Whether a short sale would become one of shares that the account does not have."""
        account, symbol = order["account"], order["symbol"]
        if self.revalue is None or self.accounts[account]["type"] == HOUSE:
            return False
        there = self.open_orders([account], False, symbol)[0] + more
        return side == 2 and order["side"] in (5, 6) and there > self.shares(account, symbol)

    def status(self, owner, symbol):
        """The strictest one that applies."""
        return max(status for status, _ in self.statuses_of(owner, symbol))

    def statuses_of(self, owner, symbol):
        """(status, its instrument) of all that apply, from everybody's to the session's."""
        account = self.sessions[owner]["account"]
        whose = [(0, ""), (1, self.accounts[account]["firm"]), (2, account), (3, owner)]
        return [
            (self.set_statuses.get((*who, where), ACTIVE), where)
            for who in whose
            for where in ("", symbol)
        ] + [(REDUCING, "")] * (account in self.calls)

    def status_refusal(self, owner, symbol, side, more, only_less=False):
        """Why a session may not have so many more shares in an instrument."""
        status = self.status(owner, symbol)
        if status == ACTIVE or (only_less and status != HALTED):
            return None
        if status != REDUCING:
            where = next(where for each, where in self.statuses_of(owner, symbol) if each == status)
            return (64 if status == SUSPENDED and where else 62, "?", "?")
        account, buys = self.sessions[owner]["account"], side == 1
        shares = self.shares(account, symbol)
        there = self.open_orders([account], buys, symbol)[0] + more
        return None if there <= (-shares if buys else shares) else (63, "?", "?")

    def limit_refusal(self, order, more, value, is_new):
        """The table of docs/rules/accounts.md from top to bottom."""
        account, session = order["account"], self.sessions[order["owner"]]
        if self.is_too_fast(session, self.limit(2, account, "rate")):
            return 56
        for scope, name, accounts in self.parties(account):
            most = self.limit(scope, name, "orders")
            too_many = most and self.accepted_today(accounts) + is_new > most
            if too_many and more > 0 and not self.only_closes(order, more):
                return 55
        if is_new and self.repeats(session, order, self.limit(2, account, "repeats")):
            return 58
        return self.money_refusal(order, more, value)

    def money_refusal(self, order, more, value):
        """The checks that an order also passes when it is held at a higher price."""
        account, symbol, buys = order["account"], order["symbol"], order["side"] == 1
        kind, instrument = self.accounts[account]["type"], self.instruments[symbol]
        me, closes = [account], self.only_closes(order, more)
        for scope, name, accounts in self.parties(account):
            most = self.limit(scope, name, "gross")
            if (
                max(value, more) > 0
                and not closes
                and self.gross(accounts) + value > (most or MOST)
            ):
                return 54
        there = self.open_orders(me, buys, symbol)[0] + more
        shares = self.shares(account, symbol)
        pays = value > 0 and kind == CASH and buys
        if pays and self.open_orders(me, True)[1] + value > self.cash(account):
            return 50
        if more <= 0:
            return None
        if order["side"] == 2 and kind != HOUSE and there > shares:
            return 59
        if order["side"] in (5, 6) and kind != HOUSE:
            if kind == CASH:
                return 60
            if instrument["hard"] and there - max(shares, 0) > self.located(account, symbol):
                return 61
        most = self.most_shares(account, symbol, "long" if buys else "short")
        if most is not None and there + (shares if buys else -shares) > most:
            return 51
        part = self.limit(2, account, "volume")
        if part and instrument["volume"] and not closes:
            used = self.shares_traded(account, symbol)
            used += sum(self.open_orders(me, side, symbol)[0] for side in (True, False))
            if (used + more) * 10_000 > instrument["volume"] * part:
                return 57
        return None

    def is_too_fast(self, session, most):
        """A second's worth of orders may come at once, then one each part of a second."""
        if not most:
            return False
        free = 0  # when nothing is used up any more
        for time, part in [*session["sent"], (self.now, Fraction(SECOND, most))]:
            free = max(free, time) + part
        if free - self.now > SECOND:
            return True
        session["sent"].append((self.now, Fraction(SECOND, most)))
        return False

    def repeats(self, session, order, most):
        """Whether the session has said the same too often in a row."""
        if not most:
            return False
        said = tuple(order[word] for word in ("symbol", "side", "kind", "quantity", "price"))
        session["said"].append((self.now, said))
        first, count = None, 0
        for time, words in session["said"]:
            if first is None or first[1] != words or time - first[0] >= SECOND:
                first, count = (time, words), 0
            count += 1
        return count > most

    def located(self, account, symbol):
        """What was said last for this day, or in the night before, less what is used."""
        said = [row[3] for row in self.locates if row[:3] == (account, symbol, self.days)]
        used = self.sold_short.get((account, symbol, self.days), 0)
        return max(said[-1] - used, 0) if said else 0

    # After a command

    def watch_use(self, events):
        """Tell who has used most of a limit; stop who has traded too much. First come accounts,
        then firms, by name."""
        told = []
        if self.revalue is None:
            return told
        if any(event[0] == 50 for event in events):  # another day begins
            self.told_limits = set()
        parties = {party[:2]: party[2] for name in self.accounts for party in self.parties(name)}
        for (scope, name), accounts in sorted(
            parties.items(), key=lambda each: (-each[0][0], each)
        ):
            for what in CONTROLS:
                most = self.limit(scope, name, what)
                if most:
                    told += self.booked(self.watch_one(scope, name, accounts, what, most))
        for account in sorted(self.accounts):
            told += self.booked(self.review(account))
            for (name, symbol), guard in self.guards.items():
                if name == account:
                    told += self.booked(self.watch_quotes(account, symbol, guard))
        has_halted = any(event[0] in (3, 84) for event in told)
        return told + (self.watch_use([]) if has_halted else [])

    def booked(self, events):
        """The cancels of a halt move pegged orders, which may trade."""
        self.book(events)
        return events

    def watch_quotes(self, account, symbol, guard):
        """Too much in this tenth of the window and the nine before it halts a market maker."""
        window, most_shares, most_value, pause = guard["rules"]
        tenth = window // 10 or 1
        recent = [each for each in guard["trades"] if self.now // tenth - each[0] // tenth < 10]
        shares, value = (sum(each[place] for each in recent) for place in (1, 2))
        if shares <= (most_shares or MOST) and value <= (most_value or MOST):
            return []
        guard["trades"] = []
        before = self.set_statuses.get((2, account, symbol), ACTIVE)
        if before == HALTED:
            return []
        reports = self.halt_reports(account, symbol, pause and self.now + pause)
        events = self.put_status(2, account, symbol, HALTED) + reports
        if pause:
            self.pauses[account, symbol] = [self.now + pause, before]
        return events

    def end_pauses(self):
        events = []
        for (account, symbol), (end, status) in list(self.pauses.items()):
            if self.now >= end:
                events += self.put_status(2, account, symbol, status)
        return events

    def watch_one(self, scope, name, accounts, what, most):
        used = {"gross": self.gross, "net": self.net, "orders": self.accepted_today}[what](accounts)
        reached = [percent for percent in (50, 75, 90, 100) if used * 100 >= percent * most]
        key = (scope, name, what)
        self.told_limits = {
            (*whose, percent)
            for *whose, percent in self.told_limits
            if tuple(whose) != key or used * 100 >= (percent - 5) * most
        }
        is_new = bool(reached) and (*key, reached[-1]) not in self.told_limits
        events = []
        if is_new:
            self.told_limits |= {(*key, percent) for percent in reached}
            for owner, each in self.sessions.items():
                if each["account"] in accounts:
                    events.append((85, owner, scope, name, CONTROLS[what], used, most, reached[-1]))
        if what != "net":
            return events
        has_risen = used > self.nets.get((scope, name), 0)
        self.nets[scope, name] = used
        action = self.limit(scope, name, "action")
        if used >= most and (is_new or has_risen) and action > 1:
            status = REDUCING if action == 2 else HALTED
            if scope == 2 and (name, "") in self.pauses:
                self.pauses[name, ""][1] = max(self.pauses[name, ""][1], status)
            if status > self.set_statuses.get((scope, name, ""), ACTIVE):
                events += self.put_status(scope, name, "", status)
        return events

    # Commands

    def start_ledger(self, revalue, rows):
        if self.revalue is not None or any(row[0] not in self.accounts for row in rows):
            return [(86, "", "?")]
        if not self.loaded:
            return []
        if any(each["state"] not in (0, 7) for each in self.instruments.values()):
            return [(86, "", "?")]
        self.revalue, self.before_ledger = revalue, self.last_number
        self.entries = []
        for account in self.accounts.values():
            account["type"] = HOUSE
        for account, kind, cash in rows:
            if account in self.accounts:
                self.accounts[account]["type"] = kind
                self.cash_moves.append((account, cash))
        for order in self.live:
            found = order["limit"] if order["kind"] == 80 else order["price"]  # as it is by now
            order["held"] = max(self.price_to_hold(order | {"limit": found}), order["price"])
        for instrument in self.instruments.values():
            instrument.update(mark=instrument["last"] or instrument["reference"], marked_at=0)
        self.note_equities()
        self.after_marks(is_close=True)
        return []

    def take_marks(self, at_least):
        """Let positions count at the last prices, where they did not for so long."""
        for instrument in self.instruments.values():
            price = self.mark_price(instrument)
            is_due = self.now - instrument["marked_at"] >= at_least
            if (
                self.revalue is not None
                and is_due
                and (not at_least or price != instrument["mark"])
            ):
                instrument.update(mark=price, marked_at=self.now)
        if self.revalue is not None:
            self.after_marks(is_close=not at_least)

    def correct_evening(self, account, change):
        self.equities[account] += change
        if change:
            self.results.pop(account, None)

    def note_equities(self):
        if self.revalue is not None:
            self.results = {name: self.equity(name) - was for name, was in self.equities.items()}
            self.equities = {account: self.equity(account) for account in self.accounts}

    def borrows(self, account):
        """Whether an account lacks cash or shares, if its open orders trade."""
        return self.open_orders([account], True)[1] > self.cash(account) or any(
            self.open_orders([account], False, symbol)[0] > self.shares(account, symbol)
            for symbol in self.instruments
        )

    def may_deliver(self, rows):
        """Only a cash account cannot be made short. A margin account gives one instrument."""
        given, leaving = [], {row[0]: {} for row in rows}
        for account, symbol in dict.fromkeys(row[:2] for row in rows):
            shares = -sum(row[2] for row in rows if row[:2] == (account, symbol))
            kind = self.accounts[account]["type"]
            if kind != CASH:
                shares = min(shares, self.shares(account, symbol))
            if shares > 0:
                leaving[account][symbol] = shares
                if not self.may_remove(account, leaving[account]):
                    return False
            given += [account] if shares > 0 and kind == MARGIN else []
        return len(given) == len(set(given))

    def set_types(self, rows):
        for account, kind in rows:
            if self.revalue is None or account not in self.accounts or kind not in (1, 2, 3):
                return [(86, "", "?")]
            if kind == CASH != self.accounts[account]["type"] and self.borrows(account):
                return [(86, "", "?")]
        for account, kind in rows:
            self.accounts[account]["type"] = kind
        return []

    def available(self, account):
        """What may be spent, or withdrawn; -1: all that one likes."""
        kind = self.accounts[account]["type"]
        if kind == CASH:
            return max(self.cash(account) - self.open_orders([account], True)[1], 0)
        if kind == MARGIN:
            return max(self.equity(account) - self.margin(account), 0)
        return -1

    def adjust_cash(self, account, amount):
        if self.revalue is None or account not in self.accounts:
            return [(86, "", "?")]
        if abs(self.cash(account) + amount) > MOST:
            return [(86, "", "?")]
        if amount < 0 and -amount > self.withdrawable(account):
            return [(86, "", "?")]
        self.cash_moves.append((account, amount))
        self.equities[account] += amount
        return [(81, "", account, amount, self.cash(account))]

    def adjust_positions(self, rows):
        known = all(row[0] in self.accounts and row[1] in self.instruments for row in rows)
        if self.revalue is None or not known:
            return [(86, "", "?")]
        for _, symbol, quantity, cost in rows:
            if max(abs(quantity * self.instruments[symbol]["mark"]), abs(cost)) > 10**16:
                return [(86, "", "?")]
        if not self.may_deliver(rows):
            return [(86, "", "?")]
        for account, symbol, quantity, cost in rows:
            whose = {"account": account, "symbol": symbol, "day": self.days}
            size = {"buys": True, "quantity": quantity, "value": cost}
            self.entries.append({"what": "moved", **whose, **size})
            self.cash_moves.append((account, cost))  # nobody here has paid it
            self.equities[account] += quantity * self.instruments[symbol]["mark"]
            self.note_delivery(account, symbol, quantity)
        return [(82, "", len(rows))]

    def limits(self, setter, scope, name, limits):
        if len(limits) != len(LIMITS):
            return [(86, "", "?")]
        said = dict(zip(LIMITS, limits, strict=True))
        firms = [each["firm"] for each in self.accounts.values()]
        is_wrong = (
            self.revalue is None
            or setter not in (1, 2, 3)
            or name not in {1: firms, 2: self.accounts}.get(scope, ())
            or any(not 0 <= value <= MOST for value in limits)
            or said["action"] > 3
            or said["rate"] > 1_000_000
            or (scope == 1 and any(said[what] for what in LIMITS if what not in OF_FIRMS))
        )
        if is_wrong:
            return [(86, "", "?")]
        before = {what: self.limit(2, name, what) for what in ("long", "short")}
        self.set_limits[setter, scope, name] = limits
        self.follow_limits(name, before)
        self.told_limits = {key for key in self.told_limits if key[:2] != (scope, name)}
        return [(83, "", scope, name, tuple(self.limit(scope, name, what) for what in LIMITS))]

    def set_status(self, scope, name, symbol, status):
        firms = [each["firm"] for each in self.accounts.values()]
        names = {0: ("",), 1: firms, 2: self.accounts, 3: self.sessions}.get(scope, ())
        if name not in names or symbol not in ("", *self.instruments) or status not in range(4):
            return [(86, "", "?")]
        if status == REDUCING and self.revalue is None:
            return [(86, "", "?")]
        return self.put_status(scope, name, symbol, status)

    def put_status(self, scope, name, symbol, status):
        self.set_statuses[scope, name, symbol] = status
        if scope == 0 and symbol and status != HALTED:
            self.instruments[symbol]["ended"] = False
        if scope == 2:
            self.pauses.pop((name, symbol), None)
        concerned = []
        for owner, session in self.sessions.items():
            account = session["account"]
            who = ["", self.accounts[account]["firm"], account, owner]
            if who[scope] == name:
                concerned.append(owner)

        def is_out(order):
            return status == HALTED and symbol in ("", order["symbol"])

        out = [o["owner"] for o in self.live if o["owner"] in concerned and is_out(o)]
        events = [(84, "", scope, name, symbol, status, len(out))]
        for owner in concerned:
            events.append((84, owner, scope, name, symbol, status, out.count(owner)))
        for owner in reversed(concerned):
            if owner in out:
                self.put_first(self.request(30, [owner], is_out, symbol=symbol))
        return events + self.more()

    def securities(self, rows):
        for symbol, *_ in rows:
            if self.revalue is None or symbol not in self.instruments:
                return [(86, "", "?")]
        for symbol, sector, margin, volume, hard in rows:
            what = {"sector": sector, "margin": margin, "volume": volume, "hard": hard}
            self.instruments[symbol].update(what)
        return []

    def protect_quotes(self, account, symbol, rules):
        known = account in self.accounts and symbol in ("", *self.instruments)
        if self.revalue is None or not known or len(rules) not in (0, 4):
            return [(86, "", "?")]
        if rules:
            window, *most, pause = rules
            is_in_time = 0 < window <= 3_600 * SECOND and 0 <= pause <= 86_400 * SECOND
            if not is_in_time or min(most) < 0 or not any(most):
                return [(86, "", "?")]
            self.guards[account, symbol] = {"rules": rules, "trades": []}
        else:
            self.guards.pop((account, symbol), None)
        return []

    def sums(self):
        """All sums of each account and firm, as agreement.py takes them from the engine."""
        if self.revalue is None:
            return {}
        found = {}
        for account in self.accounts:
            for scope, name, accounts in self.parties(account):
                if (scope, name) not in found:
                    values = [self.today(accounts, buys) for buys in (True, False)]
                    day = (self.gross(accounts), self.accepted_today(accounts))
                    found[scope, name] = (*values, *day)
            money = (self.cash(account), self.equity(account), self.equities[account])
            found["money", account] = (*money, self.available(account))
            for symbol in self.instruments:
                held = [self.open_orders([account], buys, symbol)[0] for buys in (True, False)]
                row = (*self.position(account, symbol), *held, self.shares_traded(account, symbol))
                if any(row):
                    found[account, symbol] = row
        return found

    def locate(self, account, symbol, quantity):
        known = account in self.accounts and symbol in self.instruments
        if self.revalue is None or not known or not 0 <= quantity <= MOST:
            return [(86, "", "?")]
        self.locates.append((account, symbol, self.days + self.night, quantity))
        return []

    def query_account(self, owner, seq, request):
        if not self.heard(owner, seq):
            return []
        account = self.sessions[owner]["account"]
        me, firm = [account], self.accounts[account]["firm"]
        status = self.status(owner, "")
        who = (owner, request, account, firm)
        if self.revalue is None:
            return [(80, *who, HOUSE, status, False, 0, -1, *[0] * 7, ())]
        kind, cash = self.accounts[account]["type"], self.cash(account)
        margin = self.margin(account) if kind == MARGIN else 0
        rows = []
        for symbol, instrument in sorted(self.instruments.items()):
            sides = (True, False)
            held = [self.open_orders(me, buys, symbol)[0] for buys in sides]
            traded = self.shares_traded(account, symbol)
            row = (*self.position(account, symbol), instrument["mark"], *held, traded)
            if any(row[:3] + row[4:]):
                rows.append((symbol, *row))
        values = [self.today(me, buys) for buys in (True, False)]
        before = self.equities[account] - self.night * self.results.get(account, 0)
        money = (cash, self.available(account), self.equity(account), before)
        sums = (*money, margin, *values, self.accepted_today(me))
        return [(80, *who, kind, status, True, *sums, 0, tuple(rows), *self.credit_facts(account))]

    def query_positions(self, owner, seq, request, symbol):
        if not self.heard(owner, seq):
            return []
        account = self.sessions[owner]["account"]
        who = (79, owner, request, account, self.accounts[account]["firm"])
        if self.revalue is None:
            return [(*who, HOUSE, "", 0, 0, 0, 0, -1, 0)]
        who = (*who, self.accounts[account]["type"])
        rows = []
        for name, instrument in sorted(self.instruments.items()):
            shares, cost, _ = self.position(account, name)
            if symbol in ("", name) and shares:
                close = self.closing_mark(name) if self.evenings else None
                rows.append((name, shares, cost, instrument["mark"], close or instrument["close"]))
        total = len(rows)
        events = [(*who, *row, total, total - place) for place, row in enumerate(rows, 1)]
        return [(*who, "", 0, 0, 0, 0, total, total), *events]
