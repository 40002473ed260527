"""Dead relays, lost partitions and restores, each at the worst moment for some member."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import timedelta
from decimal import Decimal
from itertools import cycle, islice
from typing import Any, Final

from replicated_exchange.clients.errors import Rejected
from replicated_exchange.embedded.exchange import CommandFailed
from replicated_exchange.harness.honest.partitions.exchanges import (
    AUCTION_S,
    CALL_S,
    SPREAD,
    Seed,
    next_weekday,
)
from replicated_exchange.harness.honest.partitions.members import SAVER, Members, Promise
from replicated_exchange.harness.honest.world import (
    DEALER,
    FUND,
    PRICES,
    STRANGER,
    cents,
    has_schedule,
)

BIDDER: Final = "BIDDER"
"""Operators stop its orders."""
BORROWER: Final = "BORROWER"
ACCOUNTS: Final[dict[str, dict[str, Any]]] = {
    **{name: {"type": "house", "cash": 5_000_000} for name in (DEALER, FUND, BIDDER)},
    STRANGER: {"type": "house"},
    SAVER: {"type": "cash"},
    BORROWER: {"type": "margin"},
}


def positions_of(seed: Seed) -> dict[str, dict[str, int]]:
    of_saver = {SAVER: {seed.chance.choice([*PRICES]): 100}}
    return {name: dict.fromkeys(PRICES, 100_000) for name in (DEALER, FUND)} | of_saver


class Outages:
    def __init__(self, members: Members) -> None:
        self.members, self.exchange, self.seed = members, members.exchange, members.seed
        self.chance = self.seed.chance
        self._places = {symbol: self.exchange.partition_of(symbol) for symbol in PRICES}
        self._partitions = sorted({*self._places.values()})

    def play(self, days: int) -> None:
        """Each day after the first has one outage."""
        self._default()
        outages = [self._silence, self._missed_stop, self._restore]
        for outage in islice(cycle(self.chance.sample(outages, len(outages))), days):
            self.exchange.jump_to(f"{next_weekday(self.exchange.now.date())}T09:45")
            self.seed.note("days", f"{self.exchange.now:%a %Y-%m-%d}")
            outage()
            for name in (SAVER, BORROWER):
                self.members.check(name)
            self.members.withdraw_all(SAVER)
        for symbol in PRICES:
            self.members.trade(FUND, symbol, 1)

    def _symbols(self, partitions: Sequence[int]) -> list[str]:
        return [symbol for symbol, place in self._places.items() if place in partitions]

    def _symbol_beside(self, partitions: Sequence[int]) -> str:
        others = [each for each in self._partitions if each not in partitions]
        return self.chance.choice(self._symbols(others or partitions))

    def _wait(self, seconds: int) -> None:
        self.exchange.jump_to(self.exchange.now + timedelta(seconds=seconds))

    def _run(self, command: str, away: int | None = None) -> None:
        """A command that names the partition that is `away` stands nevertheless."""
        self.seed.note("commands", command)
        try:
            self.exchange.run(command)
        except CommandFailed as error:
            if error.returncode != 1 or f"partition {away}" not in error.stderr:
                raise

    def _kill(self, partition: int, kind: str = "") -> list[str]:
        folder = f"partition-{partition}" if partition else ""
        names = [e for e in self.exchange.running if e.rpartition("/")[0] == folder and kind in e]
        self.seed.note("kills", ", ".join(names))
        for name in names:
            self.exchange.kill(name)
        return names

    def _start(self, names: Sequence[str]) -> None:
        self.seed.note("starts", ", ".join(names))
        self.exchange.restart(*names)

    # --- the days ---

    def _default(self) -> None:
        """The stranger overpays the saver, and never pays. The saver's next bid draws these
        proceeds to another partition, if they can move."""
        members = self.members
        ((symbol, shares),) = members.bank.positions(SAVER).items()
        unpaid = cents(members.bids[symbol] * self.chance.randint(10, 60) / 100)
        members.send(STRANGER, symbol, shares, members.bids[symbol] + unpaid)
        members.trade(SAVER, symbol, -shares, unpaid)
        for each in PRICES:
            members.quote(each)
        members.trade(FUND, symbol, -shares)
        other = self._symbol_beside([self._places[symbol]])
        try:
            members.send(SAVER, other, int(members.bank.cash(SAVER) * 9 / 10), Decimal(1)).cancel()
        except Rejected as error:
            self.seed.note(f"rejections ({error.reason})", error)
        members.ask_for_too_much(SAVER)
        for name in (BIDDER, BORROWER):  # a user cannot be added during an outage
            members.trader(name)

    def _borrow(self, symbol: str) -> None:
        """Use nearly all credit, so that the sub-account has no more cash than it needs."""
        self.members.pay(BORROWER, 5_000 + self.chance.randrange(5_000))
        power = self.members.trader(BORROWER).portfolio().buying_power or Decimal()
        self.members.spend(BORROWER, symbol, power * 9 / 10)

    def _repay(self) -> None:
        self.members.check(BORROWER)
        for symbol, shares in self.members.bank.positions(BORROWER).items():
            self.members.trade(BORROWER, symbol, -shares)
        self.members.withdraw_all(BORROWER)

    def _silence(self) -> None:
        """A price falls, and its partition cannot hear that the borrower is rich elsewhere."""
        members, further = self.members, self._symbol_beside([0])
        silences = [(self._places[further], "relay"), (0, "relay"), (0, "node")]
        symbol = self.chance.choice((further, self._symbols([0])[0]))
        partition, kind = self.chance.choice(silences if symbol == further else silences[:2])
        self._borrow(symbol)
        before, riches = members.bids[symbol], 10 * members.bank.worth(BORROWER, members.bids)
        if symbol == further:
            members.pay(BORROWER, cents(riches))
        self.seed.counts["dead relays" if kind == "relay" else "lost partitions"] += 1
        dead = self._kill(partition, kind)
        if symbol != further:
            members.bring_shares(BORROWER, further, riches)
        if self.chance.random() < 0.5:
            try:
                members.spend(BORROWER, symbol, riches / 4)
            except Rejected as error:
                members.expect(Promise.NAMED, error.reason == "PARTITION_AWAY", error)
        members.move(symbol, cents(before * self.chance.randint(30, 55) / 100))
        self._wait(20)
        if kind == "relay":
            members.ask_for_too_much(BORROWER)
            self._wait(CALL_S)
        self._start(dead)
        self._wait(10)
        self.exchange.advance(seconds=1)
        self._repay()
        members.move(symbol, before)

    def _missed_stop(self) -> None:
        """Operators stop an order while its partition is lost. The nodes return first."""
        members, away = self.members, self.chance.choice([*self._partitions, self._partitions[-1]])
        symbol = self.chance.choice(self._symbols([away]))
        stops = [(f"risk kill-switch --account {BIDDER}", f"risk reinstate --account {BIDDER}")] * 2
        stops.append(("market halt", "market open"))
        if away and not has_schedule(self.seed.number):
            stops.append(("market end-day", "market open"))
        stop, end = self.chance.choice(stops)
        ends_early = away and "halt" not in stop and self.chance.random() < 0.6
        members.bid(BIDDER, symbol, "day")
        self.seed.counts["lost partitions"] += 1
        relays, nodes = self._kill(away, "relay"), self._kill(away, "node")
        self._run(stop, away)
        if ends_early:
            self._run(end, away)
        for names in (nodes, relays):
            self._start(names)
            self.exchange.advance(seconds=1)
            members.sell_to_stopped_bids(symbol, f"after `{stop}` and the start of {names[0]}")
        if "halt" in stop:
            members.trader(BIDDER).cancel_all()
        if not ends_early:
            self._run(end)
        members.sell_to_stopped_bids(symbol, f"after `{stop}` and `{end}`")

    def _restore(self) -> None:
        """The backup lacks a cancel, a kill switch, payments and trades."""
        members, bank, further = (
            self.members,
            self.members.bank,
            self.chance.choice(self._partitions[1:]),
        )
        kinds = [("all", self._partitions), ("home", [0]), ("a further partition", [further])]
        kind, lost = kinds[(self.seed.number + self.seed.counts["backups"]) % len(kinds)]
        scope = "" if kind == "all" else f"--partition {lost[0]}"
        symbol = self.chance.choice(self._symbols(lost))
        members.pay(SAVER, 5_000 + self.chance.randrange(5_000))
        canceled = members.bid(SAVER, symbol)
        members.bid(BIDDER, symbol)
        self.seed.note("backups", kind)
        backup, kept = self.exchange.folder / f"backup-{self.exchange.now:%F}", len(bank.trades)
        self.exchange.run(f"backup {scope}", backup)

        canceled.cancel()
        self._run(f"risk kill-switch --account {BIDDER}")
        members.withdraw_all(SAVER)
        self._borrow(self._symbol_beside(lost))
        members.spend(BORROWER, symbol, 150)

        self.seed.note(f"restores of {kind}", lost)
        for name in ACCOUNTS:
            members.trader(name).close()
        names = [name for each in lost for name in self._kill(each)]
        self.exchange.run(f"restore --replace --yes {scope}", backup)
        bank.undo(kept, self._symbols(lost))
        self._start([name for name in names if "node" in name])
        self._start([name for name in names if "node" not in name])
        self.exchange.advance(seconds=2)
        members.sell_to_stopped_bids(symbol, "after the restore")
        members.ask_for_too_much(SAVER)
        self._wait(2 * CALL_S)
        self._reopen(symbol)

    def _reopen(self, symbol: str) -> None:
        """The saver cancels again late in the call. The bidder relies on its kill switch."""
        members = self.members
        self._run("recovery confirm-restore --yes")
        sale = members.send(FUND, symbol, -20, members.bids[symbol] + SPREAD / 2)
        members.ask_for_too_much(SAVER)
        self._wait(AUCTION_S // 2)
        members.trader(SAVER).cancel_all()
        self._wait(AUCTION_S)
        members.expect(Promise.STOPPED, not sale.cancel().filled, f"{sale} after the restore")
        self._run(f"risk reinstate --account {BIDDER}")
        self._repay()
