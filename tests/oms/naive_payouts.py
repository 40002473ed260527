"""What may leave an account, as plainly as it can be said: a part of naive_margin.py."""

from __future__ import annotations

CASH, MARGIN, HOUSE = 1, 2, 3
PARTS = 10**6  # of a share


def rounded_up(value, rate_bps):
    return -(-value * rate_bps // 10_000)


class NaivePayouts:
    """The section "Withdrawals" of docs/rules/margin.md, without settled cash."""

    def without_gains(self):
        self.untraded: dict = {}  # (shares, paid) without today's trades, by account and symbol
        self.stakes: list[dict] = []  # an account's gain and lack in one instrument on one day
        self.uncovered: dict = {}  # these two: by account
        self.rises: dict = {}
        self.nights = 0
        self.ratios: dict = {}  # of today's actions, by symbol
        self.spreads: dict = {}  # best less worst result before them, by account and symbol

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

    def trades_after(self, action, worth):
        """Of the day's trades in the instrument of an action, only their result stays."""
        trades = {(a, s): self.day_trades(a, s) for a in self.accounts for s in self.instruments}
        for (account, symbol), traded in trades.items():
            if symbol == action["symbol"] and any(traded):
                result = self.best_result(account, symbol, self.credit_values(symbol))
                trades[account, symbol] = 0, result or -1
                long, short = self.credit_values(symbol)
                spread = self.spreads.get((account, symbol), 0) + abs(traded[0]) * (short - long)
                self.spreads[account, symbol] = spread
        ratio = self.ratios.get(action["symbol"], PARTS)
        self.ratios[action["symbol"]] = ratio * worth // action["after"]
        return trades

    def prices_now(self):
        return dict(self.closes), {
            name: each.get("mark") for name, each in self.instruments.items()
        }

    def use_prices(self, closes, marks):
        self.closes = closes
        for symbol, mark in marks.items():
            self.instruments[symbol]["mark"] = mark

    def leave_out_bust(self, sides):
        """Of an earlier day, if both accounts are covered before the prices are corrected."""
        symbol, match = sides[0]["symbol"], sides[0]["match"]
        if any(each["symbol"] == symbol and each["last"] >= match for each in self.actions):
            return
        untraded, corrected = dict(self.untraded), self.prices_now()
        self.use_prices(*self.prices_at_bust)
        for side in sides:
            (bought, money), sign = self.day_trades(side["account"], symbol), 2 * side["buys"] - 1
            rest = bought - sign * side["quantity"], money + sign * side["value"]
            self.set_day_trades(side["account"], symbol, *rest)
        for account in (side["account"] for side in sides):
            gain, _, held = self.withheld(account, self.holdings(account))
            if self.cover_of(account) < gain + held:
                self.untraded = untraded
        self.use_prices(*corrected)

    def cover_of(self, account):
        return self.cash(account) + sum(
            self.less_margin(account, symbol, self.cautious(symbol, shares), False)
            for symbol, shares in self.holdings(account).items()
        )

    def holdings(self, account):
        return {symbol: self.shares(account, symbol) for symbol in self.instruments}

    def cautious(self, symbol, shares):
        prices = self.instruments[symbol]["mark"], *self.credit_values(symbol)
        return min(shares * price for price in prices)

    def less_margin(self, account, symbol, value, is_initial):
        rate = self.rate_of(account, self.instruments[symbol], value > 0, is_initial)
        rest = value - rounded_up(abs(value), rate)
        return rest if is_initial or value < 0 else max(rest, 0)

    def payable(self, stake):
        return stake["gain"] - stake["in shares"] - stake["gone"]

    def held_for(self, stake):
        same = [each for each in self.stakes if each["at"] == stake["at"]]
        claim, lack = (sum(each[what] for each in same) for what in ("claim", "lack"))
        held = self.payable(stake) - sum(stake["ranks"])
        for rank, mine in enumerate(stake["ranks"]):
            left = max(claim - sum(sum(each["ranks"][:rank]) for each in same), 0)
            held += mine and min(mine, -(-mine * left // sum(each["ranks"][rank] for each in same)))
        held = min(held, claim - stake["claim"]) + self.rises.get(stake["account"], 0)
        return min(held, lack - stake["lack"])

    def stakes_now(self, account, holdings, new=()):
        """Copies, with the part of each gain that these holdings still contain."""
        stakes = [
            each | {"shares": each["shares"] * self.ratios.get(each["at"][0], PARTS) // PARTS}
            for each in self.stakes_of(account)
        ] + list(new)
        left = {symbol: shares * PARTS for symbol, shares in holdings.items()}
        for each in (each for each in stakes if each["in shares"]):
            symbol, shares = each["at"][0], each["shares"]
            still = min(shares, left[symbol], key=abs) if shares * left[symbol] > 0 else 0
            left[symbol] -= still
            least = each["money"] + min(shares * p for p in self.credit_values(symbol)) // PARTS
            part = still and max((each["gain"] - least) * still // shares, 0)
            each["in shares"] = min(each["in shares"], part)
        return stakes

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
        mine = self.stakes_now(account, holdings)
        held = min(
            sum(map(self.held_for, mine)),
            sum(map(self.payable, mine)) + self.rises.get(account, 0),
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
        return max(min(most, self.excess(account) - gain - lag - held), 0)

    def withdrawable(self, account):
        free = self.free_cash(account, *self.withheld(account, self.holdings(account)))
        free = max(min(free, self.equities[account]), 0)
        if self.accounts[account]["type"] != MARGIN:
            return free
        return 0 if account in self.calls else min(free, self.available(account))

    def shown_as_withheld(self, account):
        gain, lag, held = self.withheld(account, self.holdings(account))
        is_called = account in self.calls and self.accounts[account]["type"] == MARGIN
        if is_called or not gain + lag + held:
            return ()
        unreal = max(gain - max(self.equity(account) - self.equities[account], 0), 0)
        return (
            self.free_cash(account, unreal, lag, held) - self.withdrawable(account),
            self.free_cash(account, 0, 0, held) - self.free_cash(account, unreal, lag, held),
            self.free_cash(account, 0, 0, 0) - self.free_cash(account, 0, 0, held),
        )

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
            stake["claim"] = min(stake["claim"], stake["lack"])

    def hold_gains(self, old_values):
        """After a close, which has replaced these credit values."""
        self.nights += 1
        accounts = self.accounts if self.revalue is not None else ()
        self.stakes = [each for name in accounts for each in self.close_stakes(name, old_values)]
        self.ratios, self.spreads = {}, {}
        lacking = {each["at"] for each in self.stakes if each["lack"]}
        self.stakes = [each for each in self.stakes if each["at"] in lacking]
        if not any(self.uncovered.values()):
            self.stakes = []

    def new_stakes(self, account, old_values):
        for symbol in sorted(self.instruments):
            bought, money = self.day_trades(account, symbol)
            self.set_day_trades(account, symbol, 0, 0)
            if bought or money:
                worst, best = sorted(money + bought * price for price in old_values[symbol])
                spread = self.spreads.get((account, symbol), 0)
                stake = {"account": account, "at": (symbol, self.nights), "money": money, "gone": 0}
                stake |= {"shares": 0 if spread else bought * PARTS, "loss": max(spread - worst, 0)}
                yield stake | dict.fromkeys(("gain", "in shares", "unconfirmed"), max(best, 0))

    def confirm_stake(self, stake):
        symbol, shares = stake["at"][0], stake["shares"]
        worst, best = sorted(shares * price for price in self.credit_values(symbol))
        value = shares * self.closes[symbol]
        result = stake["money"] + value // PARTS
        if shares and best == value:
            stake["unconfirmed"] = min(stake["unconfirmed"], max(result, 0))
        if shares and worst == value:
            stake["loss"] = min(stake["loss"], max(-result, 0))

    def close_stakes(self, account, old_values):
        lack, holdings = -self.cover_of(account), self.holdings(account)
        kept = [
            (each, self.held_for(each), each["lack"])
            if "lack" in each
            else (each, self.payable(each), True)
            for each in self.stakes_now(account, holdings, self.new_stakes(account, old_values))
        ]
        rise = self.rises.get(account, 0) if self.stakes_of(account) else 0
        step = sum(
            max(self.cautious(symbol, shares) - min(shares * p for p in old_values[symbol]), 0)
            for symbol, shares in holdings.items()
            if self.accounts[account]["type"] != MARGIN
        )
        counts = self.accounts[account]["type"] != HOUSE or len(self.parties(account)[1][2]) > 1
        owes = min(self.cash(account), *self.holdings(account).values()) < 0
        if owes and self.accounts[account]["type"] != MARGIN and self.uncovered.get(account):
            lack = max(lack, self.uncovered[account])
        total = sum(amount for _, amount, _ in kept)
        is_unpaid = self.uncovered.get(account, 0) > 0 or (counts and lack + total > 0)
        self.uncovered[account] = max(lack, 0) * counts
        self.rises[account] = rise + step * is_unpaid
        spare = -lack - total
        for stake, amount, is_liable in kept:
            stake["lack"] = max(lack + total - amount, 0) if counts and is_liable else 0
            self.confirm_stake(stake)
            stake["claim"] = min(stake["lack"], stake["loss"])
            there = max(min(self.payable(stake), amount + spare), 0)
            spare -= max(there - amount, 0)
            stake["gone"] += max(self.payable(stake) - max(there, amount), 0)
            shares, _, paid = self.position(account, stake["at"][0])
            doubtful = min(there, stake["unconfirmed"])
            profit = min(max(shares * self.closes[stake["at"][0]] - paid, 0), doubtful)
            stake["ranks"] = profit, doubtful - profit, there - doubtful
            if stake["gain"] or stake["lack"] or self.rises[account]:
                yield stake
