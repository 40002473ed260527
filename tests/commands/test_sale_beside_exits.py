"""A strategy in a cash account sells shares that exits hold."""

from pathlib import Path

import pytest

from replicated_exchange import read_bars
from replicated_exchange.backtest import Settings, Strategy, backtest


class Seller(Strategy):
    """Buys 100 shares with exits, and sells two bars later."""

    def __init__(self, exits: dict[str, int], shares: int) -> None:
        self.exits, self.shares, self.seen, self.reasons = exits, shares, 0, list[str]()

    def on_bar(self, bar) -> None:
        self.seen += 1
        if self.seen == 1:
            self.buy("XYZ", 100, "market", time_in_force="gtc", **self.exits)
        elif self.seen == 3:
            self.sell("XYZ", self.shares, "market")

    def on_reject(self, order, reason) -> None:
        self.reasons.append(reason)


@pytest.mark.parametrize(
    ("exits", "shares", "said"),
    [
        ({"take_profit": 120, "stop_loss": 80}, 100, "stop-loss orders) hold 100 of the shares"),
        ({"take_profit": 120}, 1, "cancel the exits"),
        ({"take_profit": 120}, 101, "cannot sell short"),
        ({}, 100, ""),
    ],
)
def test_the_rejection_names_the_exits(
    tmp_path: Path, exits: dict[str, int], shares: int, said: str
) -> None:
    rows = (f"2024-03-0{day},100,101,99,100,1000000" for day in range(4, 9))
    (path := tmp_path / "XYZ.csv").write_text("\n".join(["Date,Open,High,Low,Close,Volume", *rows]))
    backtest(seller := Seller(exits, shares), Settings(bars=read_bars(path), margin=False))
    assert [said in each for each in seller.reasons] == [True] * bool(said)
