"""What may leave an account, as plainly as it can be said: a part of naive_margin.py."""

from __future__ import annotations

CASH, MARGIN, HOUSE = 1, 2, 3


def rounded_up(value, rate_bps):
    return -(-value * rate_bps // 10_000)


class NaivePayouts:
    """The section "Withdrawals" of docs/reference/margin.md, without settled cash."""

    def without_gains(self):
        self.untraded: dict = {}  # (shares, paid) without today's trades, by account and symbol
        self.stakes: list[dict] = []  # an account's gain and lack in one instrument on one day
        self.uncovered: dict = {}  # these two: by account
        self.rises: dict = {}
        self.nights = 0

    def day_trades(self, account, symbol):
        shares, _, paid = self.position(account, symbol)
        before = self.untraded.get((account, symbol), (0, 0))
        return shares - before[0], before[1] - paid

    def set_day_trades(self, account, symbol, bought, money):
        shares, _, paid = self.position(account, symbol)
        self.untraded[account, symbol] = shares - bought, paid + money

    def best_result(self, account, symbol, values):
        bought, money = self.day_trades(account, symbol)
        return max(money + bought * price for price in values)

    def trades_after(self, action):
        """Of the day's trades in the instrument of an action, only their result stays."""
        trades = {(a, s): self.day_trades(a, s) for a in self.accounts for s in self.instruments}
        for (account, symbol), traded in trades.items():
            if symbol == action["symbol"] and any(traded):
                result = self.best_result(account, symbol, self.credit_values(symbol))
                trades[account, symbol] = 0, result or -1
        return trades

    def holdings(self, account):
        return {symbol: self.shares(account, symbol) for symbol in self.instruments}

    def cautious(self, symbol, shares):
        prices = self.instruments[symbol]["mark"], *self.credit_values(symbol)
        return min(shares * price for price in prices)

    def less_margin(self, account, symbol, value, is_initial):
        rate = self.rate_of(account, self.instruments[symbol], value > 0, is_initial)
        rest = value - rounded_up(abs(value), rate)
        return rest if is_initial or value < 0 else max(rest, 0)

    def held_for(self, stake):
        same = [each for each in self.stakes if each["at"] == stake["at"] and each is not stake]
        gain = stake["gain"] + self.rises.get(stake["account"], 0)
        return min(gain, sum(each["lack"] for each in same))

    def stakes_of(self, account):
        return [each for each in self.stakes if each["account"] == account]

    def withheld(self, account, holdings):
        """The gain of the day, the lag of the credit values, and the held gains."""
        is_margin, gain, lag = self.accounts[account]["type"] == MARGIN, 0, 0
        for symbol, shares in holdings.items():
            bought, money = self.day_trades(account, symbol)
            still = min(bought, shares, key=abs) if bought * shares > 0 else 0
            gain += money + self.cautious(symbol, still)
            gain += max((bought - still) * price for price in self.credit_values(symbol))
            values = shares * self.instruments[symbol]["mark"], self.cautious(symbol, shares)
            full, less = (self.less_margin(account, symbol, each, is_margin) for each in values)
            lag += max(full - less, 0)
        mine = self.stakes_of(account)
        held = min(
            sum(map(self.held_for, mine)),
            sum(each["gain"] for each in mine) + self.rises.get(account, 0),
            sum(lack for name, lack in self.uncovered.items() if name != account),
        )
        return max(gain, 0), lag, held

    def excess(self, account):
        if self.accounts[account]["type"] == MARGIN:
            return self.equity(account) - self.margin(account)
        return self.cash(account) + sum(
            self.less_margin(account, symbol, shares * self.instruments[symbol]["mark"], False)
            for symbol, shares in self.holdings(account).items()
        )

    def above_minimum(self, account):
        worth = sum(self.cautious(*each) for each in self.holdings(account).items())
        return self.cash(account) + worth - max(self.own(account)[3], 0)

    def free_cash(self, account, gain, lag, held):
        owed = sum(min(self.cautious(*each), 0) for each in self.holdings(account).items())
        unborrowed = 0 if self.borrows_shares(account) else self.spare_cash(account)
        most = {
            MARGIN: max(self.above_minimum(account), unborrowed),
            CASH: self.spare_cash(account) + owed - gain,
            HOUSE: self.cash(account) - gain,
        }[self.accounts[account]["type"]]
        return max(min(most, self.excess(account) - gain - lag - held, self.equities[account]), 0)

    def withdrawable(self, account):
        free = self.free_cash(account, *self.withheld(account, self.holdings(account)))
        if self.accounts[account]["type"] != MARGIN:
            return free
        return 0 if account in self.calls else min(free, self.available(account))

    def shown_as_withheld(self, account):
        gain, lag, held = self.withheld(account, self.holdings(account))
        without, with_lag = (self.free_cash(account, gain, each, held) for each in (0, lag))
        return gain, without - with_lag, held

    def may_remove(self, account, leaving):
        """Free shares can leave if the rest covers the margin and all that is withheld."""
        left = {symbol: self.shares(account, symbol) - n for symbol, n in leaving.items()}
        is_margin = self.accounts[account]["type"] == MARGIN
        if any(n < self.open_orders([account], False, symbol)[0] for symbol, n in left.items()):
            return False
        kept = sum(self.withheld(account, self.holdings(account) | left))
        gone = {"what": "moved", "account": account, "buys": False, "value": 0}
        self.entries += [gone | {"symbol": symbol, "quantity": n} for symbol, n in leaving.items()]
        passes = self.excess(account) >= kept
        if is_margin and self.borrows(account):
            passes &= self.above_minimum(account) >= 0
        del self.entries[-len(leaving) :]
        self.replayed.clear()
        return passes and not (is_margin and account in self.calls)

    def cover_with(self, account, deposit):
        self.uncovered[account] = max(self.uncovered.get(account, 0) - deposit, 0)
        for stake in self.stakes_of(account):
            stake["lack"] = max(stake["lack"] - deposit, 0)

    def hold_gains(self, old_values):
        """After a close, which has replaced these credit values."""
        self.nights += 1
        for account in self.accounts if self.revalue is not None else ():
            self.close_stakes(account, old_values)
        lacking = {each["at"] for each in self.stakes if each["lack"]}
        self.stakes = [each for each in self.stakes if each["at"] in lacking]
        if not any(self.uncovered.values()):
            self.stakes = []

    def close_stakes(self, account, old_values):
        lack, step = -self.cash(account), 0
        for each in self.stakes_of(account):
            symbol = each["at"][0]
            short = self.credit_values(symbol)[1]
            if each["value"] > 0 and not self.instruments[symbol].get("ended"):
                each["value"] = each["value"] * short // old_values[symbol][1]
                if short == self.closes[symbol]:
                    each["gain"] = min(each["gain"], max(each["value"] + each["money"], 0))
        kept = [(each, self.held_for(each), each["lack"]) for each in self.stakes_of(account)]
        rise = self.rises.get(account, 0) if kept else 0
        for symbol, shares in self.holdings(account).items():
            value = self.cautious(symbol, shares)
            lack -= self.less_margin(account, symbol, value, False)
            step += max(value - min(shares * price for price in old_values[symbol]), 0)
            if any(self.day_trades(account, symbol)):
                gain = max(self.best_result(account, symbol, old_values[symbol]), 0)
                self.stakes.append({"account": account, "at": (symbol, self.nights), "gain": gain})
                bought, money = self.day_trades(account, symbol)
                self.stakes[-1] |= {"value": bought * self.credit_values(symbol)[1], "money": money}
                kept.append((self.stakes[-1], gain, True))
            self.set_day_trades(account, symbol, 0, 0)
        counts = self.accounts[account]["type"] != HOUSE or len(self.parties(account)[1][2]) > 1
        owes = min(self.cash(account), *self.holdings(account).values()) < 0
        if owes and self.accounts[account]["type"] != MARGIN and self.uncovered.get(account):
            lack = max(lack, self.uncovered[account])
        total = sum(amount for _, amount, _ in kept)
        is_unpaid = self.uncovered.get(account, 0) > 0 or (counts and lack + total > 0)
        self.uncovered[account] = max(lack, 0) * counts
        self.rises[account] = rise + step * is_unpaid
        for stake, amount, is_liable in kept:
            stake["lack"] = max(lack + total - amount, 0) if counts and is_liable else 0
            if not (stake["gain"] or stake["lack"] or self.rises[account]):
                self.stakes.remove(stake)
