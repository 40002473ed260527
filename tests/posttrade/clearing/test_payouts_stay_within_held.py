"""Seeded days in which accounts take out all that the nodes allow. The ledger's statements come
seldom, late, twice and in parts."""

from __future__ import annotations

from collections import Counter

import pytest
from clearing_lab import MARGIN
from clearing_play import ACCOUNTS, Play
from payout_lab import PayoutLab, refusal
from support.seeds import seeds

from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.settlement_dates import plus_days
from replicated_exchange.oms.state.clearing import SETTLED
from replicated_exchange.oms.trading.settlement_receivables import awaited
from replicated_exchange.posttrade.clearing.ledger import CASH, Kind
from replicated_exchange.posttrade.ledger import receivables

pytestmark = pytest.mark.slow

WITHOUT_MARGIN = [name for name, (kind, _) in ACCOUNTS.items() if kind != MARGIN]


class Payouts(Play):
    def __init__(self, seed: int) -> None:
        super().__init__(seed, PayoutLab)
        self.earlier, self.counts = self.lab.statement(), Counter()
        self.pause = 0

    def compare(self) -> None:
        """Play calls it after each move but a trade."""
        lab, random = self.lab, self.random
        for name in WITHOUT_MARGIN:
            assert lab.withdrawable(name) <= max(lab.held(name), 0), name
            for symbol in lab.as_traded(name).keys() - {CASH}:
                if lab.as_traded(name)[symbol] > lab.held(name, symbol):
                    assert lab.take_out(name, lab.held(name, symbol) + 1, symbol), (name, symbol)
                    self.counts["shares refused"] += 1
        if random.random() < 0.15:
            self.pay_out(random.choice(WITHOUT_MARGIN))
        if random.random() < 0.02:
            lab.restart()
        self.pause -= 1
        if random.random() < 0.3:
            lab.confirm(self.earlier[: random.randint(1, 4)])
        elif self.pause < 0:
            self.earlier = lab.statement()
            if random.random() < 0.8:
                lab.confirm(self.earlier)
            self.pause = random.choice((0, 0, 0, 0, 0, 0, 3, 10, 60))

    def pay_out(self, name: str) -> None:
        lab, symbol = self.lab, self.symbol()
        borrowed = lab.book(Kind.BORROWED, symbol).get(name, 0)
        if (shares := lab.removable(name, symbol)) and not lab.take_out(name, shares, symbol):
            assert lab.book(Kind.BORROWED, symbol).get(name, 0) >= borrowed
            self.counts["shares left"] += 1
        if (amount := lab.withdrawable(name)) and not refusal(
            lab.do(CommandKind.ADJUST_CASH, name, -amount)
        ):
            assert lab.held(name) >= 0
            self.counts["cash left"] += 1
            if self.random.random() < 0.7:
                lab.do(CommandKind.ADJUST_CASH, name, amount)

    def close_out(self) -> None:
        self.lab.confirm()  # the nodes check a buy-in against the fails that they know
        super().close_out()

    def settle_all(self) -> None:
        for days in range(10):
            if self.model.settles_on(date := plus_days(self.date, days)):
                self.lab.settle(date)
        self.lab.confirm()


@pytest.mark.parametrize("seed", seeds(range(12), in_ci=2))
def test_no_payout_takes_more_than_the_ledger_holds(seed, monkeypatch):
    monkeypatch.setattr(receivables, "ROWS_TOGETHER", 3)
    play = Payouts(seed)
    play.run()
    assert min(play.counts[each] for each in ("cash left", "shares left", "shares refused")) > 0

    play.settle_all()  # nothing stays withheld that the ledger has not open
    state, books = play.lab.machine.state, play.lab.house.state.ledger
    is_open = {
        name
        for book in books.books(*set(Kind) - {Kind.HELD, Kind.PENALTY})
        for name in book.balances
    }
    for name in ACCOUNTS:
        account = state.ledger.accounts[name]
        for asset in (CASH, *state.listings):
            waiting = awaited(state, account, asset)
            assert waiting.keys() <= {SETTLED}
            assert name in is_open or not waiting


class Corrections(Payouts):
    """Operators also change the amounts and the dates of dividends. The model does not follow."""

    def compare(self) -> None:
        lab, random = self.lab, self.random
        if (kept := list(lab.machine.state.dividends.kept.values())) and random.random() < 0.2:
            one, cash = random.choice(kept[-3:]), random.choice((None, 0, 7_654_321, 10**8))
            date = random.choice((0, plus_days(self.date, random.randint(0, 5))))
            terms = one.symbol, one.number, cash, 0, date, True
            self.counts["corrected"] += not refusal(lab.do(CommandKind.CORRECT_DIVIDEND, *terms))
            lab.check()
            lab.machine.check_invariants()
        super().compare()


@pytest.mark.parametrize("seed", seeds(range(12), in_ci=2))
def test_the_correction_of_a_dividend_frees_no_more_either(seed):
    play = Corrections(seed)
    play.run()
    play.settle_all()
    assert play.counts["corrected"] > 0
    assert list(play.lab.house.state.dividends) == []
    assert play.lab.book(Kind.DIVIDEND_CLAIM, CASH) == {}
