"""Each step of a story on one, two and three partitions. One partition is the oracle."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from datetime import datetime
from decimal import Decimal
from enum import StrEnum
from typing import Any, Final

from replicated_exchange.clients.errors import Rejected
from replicated_exchange.clients.orders import Order
from replicated_exchange.clients.values import Portfolio, portfolio_of
from replicated_exchange.embedded.exchange import CommandFailed, Exchange
from replicated_exchange.harness.honest.partitions.exchanges import Ended, Seed

_FIGURES: Final = (
    *("equity", "day_pnl", "settled_cash", "buying_power"),
    *("initial_margin", "maintenance_margin"),
)
_SUMMED: Final = ("quantity", "amount", "fee", "unsettled_quantity")
_INCIDENTAL: Final = ("time_ns", "reference", "note")


LATER_S: Final = 3


class Difference(StrEnum):
    """The rows of "Differences from one partition" in docs/reference/partitions.md that a story
    can meet."""

    LATER = "the time of a call"
    FAILS = "the fails of a defaulter"
    DEBT = "the amount of a debt"
    HELD = "held gains"


class Comparison:
    """`exchanges` has one partition, two, and so on."""

    def __init__(self, seed: Seed, exchanges: Sequence[Exchange]) -> None:
        self.seed, self.exchanges, self.oracle = seed, exchanges, exchanges[0]
        self._open: list[tuple[str, list[Order]]] = []
        self._sent_at: list[datetime] = []
        """The second of the last order, by the clock of each exchange."""

    def same(self, subject: str, of: str, values: Sequence[object]) -> bool:
        """Complain unless all exchanges have the value of the oracle."""
        self.seed.counts[f"comparisons of {subject}"] += 1
        for count, value in enumerate(values, 1):
            if value != values[0]:
                self.seed.complaints.append(
                    f"{subject} of {of} on {self.oracle.now:%a %H:%M}: {count} partitions have "
                    f"{value}, and one has {values[0]}"
                )
                return False
        return True

    def _allow(
        self, difference: Difference, values: list[Any], fits: Callable[[int], bool]
    ) -> None:
        """Count each value whose place `fits` a difference, and replace it by the oracle's."""
        for place, value in enumerate(values):
            if value != values[0] and fits(place):
                self.seed.note(f"allowed differences ({difference})", f"{value}, not {values[0]}")
                values[place] = values[0]

    def everywhere(self, act: Callable[[Exchange], object]) -> None:
        for each in self.exchanges:
            act(each)

    def run(self, command: str) -> None:
        self.seed.note("commands", command)
        self.everywhere(lambda each: each.run(command))

    def pay(self, verb: str, account: str, amount: Decimal | int) -> bool:
        """Returns whether it was booked."""
        self.seed.note("payments", line := f"accounts {verb} {account} {amount}")
        refusals = []
        for each in self.exchanges:
            try:
                each.run(line, "--reference", self.seed.counts["payments"])
                refusals.append("")
            except CommandFailed as error:
                refusals.append(str(error))
        if not self.same("refusals", f"`{line}` ({max(refusals)})", [*map(bool, refusals)]):
            raise Ended
        return not refusals[0]

    def send(
        self, account: str, symbol: str, shares: int, price: Decimal | str, **terms: Any
    ) -> None:
        """Buy, or with shares below 0 sell."""
        if not shares:
            return
        self.seed.note("orders", text := f"{account} {shares:+} {symbol} at {price} {terms or ''}")

        def attempt(exchange: Exchange) -> Order | Rejected:
            trader = exchange.trader(account)
            try:
                return (trader.buy if shares > 0 else trader.sell)(
                    symbol, abs(shares), price, **terms
                )
            except Rejected as error:
                return error

        answers = [*map(attempt, self.exchanges)]
        self._sent_at = [each.now.replace(microsecond=0) for each in self.exchanges]
        reasons = [each.reason if isinstance(each, Rejected) else None for each in answers]
        if not self.same("rejections", f"{text} {answers}", reasons):
            raise Ended
        if orders := [each for each in answers if isinstance(each, Order)]:
            self._open.append((text, orders))
        else:
            self.seed.note(f"rejections ({reasons[0]})", answers[0])

    def compare_orders(self) -> None:
        for text, orders in self._open:
            self.same(
                "fills", text, [(e.status, e.reason, e.filled, e.average_price) for e in orders]
            )
            self.seed.counts["triggered stops"] += orders[0].triggered
        self._open = [each for each in self._open if each[1][0].is_open]

    def portfolio(self, account: str) -> Portfolio:
        """Compare it, and return that of the oracle."""
        found = [each.trader(account).get("/v1/portfolio") for each in self.exchanges]
        views = [*map(portfolio_of, found)]
        held = [
            (each.cash, {s: (p.quantity, p.mark) for s, p in each.positions.items()})
            for each in views
        ]
        if not self.same("cash and positions", account, held):
            raise Ended
        self.same("calls", account, [each["call"] and each["call"]["reason"] for each in found])
        due = [Decimal(each["call"]["amount"] if each["call"] else 0) for each in found]
        if found[0]["call"] and found[0]["call"]["reason"] == "DEBT":
            lacking = -(views[0].settled_cash or Decimal())
            self._allow(Difference.DEBT, due, lambda n: due[0] < due[n] <= lacking)
        self.same("amounts of calls", account, due)
        for name in _FIGURES:
            self.same(name, account, [getattr(each, name) for each in views])
        self.same(
            "withdrawable",
            account,
            [
                (e["withdrawable"], [(x["reason"], x["amount"]) for x in e["withheld"]])
                for e in found
            ],
        )
        return views[0]

    def compare_time_of_call(self, account: str) -> None:
        """For a call that the last order has caused."""
        calls = [each.trader(account).get("/v1/portfolio")["call"] for each in self.exchanges]
        if all(calls):
            pairs = zip(calls, self._sent_at, strict=True)
            delays = [(datetime.fromisoformat(call["since"]) - at).seconds for call, at in pairs]
            self._allow(Difference.LATER, delays, lambda n: 0 < delays[n] - delays[0] <= LATER_S)
            self.same("seconds until the call", account, delays)

    def compare_statements(self, account: str, month: str) -> None:
        """They have each fill with the day on which it has settled, and the fails of each run."""
        line = f"accounts statement {account} --month {month}"
        rows = [each.run(line)["rows"] for each in self.exchanges]
        for row in rows[0]:
            self.seed.counts["fails"] += row["section"] == "fails"
            self.seed.counts["liquidations"] += (row.get("note") or "").startswith("LIQ")
        found = [*map(_sums, rows)]
        common = set.intersection(*found)
        self.same("statements", account, [sorted(each - common) for each in found])


def _sums(rows: list[dict[str, Any]]) -> set[str]:
    sums: dict[str, Counter[str]] = {}
    for row in rows:
        key = " ".join(str(row[name]) for name in row if name not in (*_SUMMED, *_INCIDENTAL))
        sums.setdefault(key, Counter()).update(
            {name: row[name] for name in _SUMMED if row.get(name)}
        )
    return {f"{key} {dict(amounts)}" for key, amounts in sums.items()}
