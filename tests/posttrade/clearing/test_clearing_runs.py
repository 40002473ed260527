"""Seeded runs of 12 trading days through the real state machine. `make test-clearing` plays 200."""

from __future__ import annotations

import os
from collections import Counter
from functools import partial
from itertools import groupby
from random import Random

import pytest
from clearing_lab import Database, Lab
from clearing_play import Play

from replicated_exchange.oms.events import BookingReason, EventKind
from replicated_exchange.oms.state import work
from replicated_exchange.posttrade.clearing.ledger import Code, Kind

FIRST_SEED = int(os.environ.get("CLEARING_SEED", "1"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("CLEARING_SEEDS", "4")))


def check_linked_groups(transfers) -> Counter:
    """Check the invariants after each group from the transfers alone. Return their sums."""
    balances: Counter = Counter()
    for _, group in groupby(transfers, lambda each: (each.event_seq, each.link)):
        books: Counter = Counter()
        for each in group:
            assert each.amount > 0
            for book, amount in ((each.debit, -each.amount), (each.credit, each.amount)):
                key = *book, "" if book.is_common else each.account
                balances[key] += amount
                books[book] += amount
                assert balances[key] >= 0 or book.kind != Kind.HELD or not book.asset, each
        balanced = Kind.DUE, Kind.OPEN, Kind.LOAN, Kind.CCP
        assert not any(total for book, total in books.items() if book.kind in balanced)
    return balances


def replay_with_kills(lab: Lab, random: Random) -> tuple[Database, int]:
    """Save after random events and steps, and lose the rest at others. The reader then starts a
    little before its saved position. Return the rows, and the kills during a run."""
    database, kills, log = Database(), 0, lab.log
    house, place = database.load(), 0
    while place < len(log) or house.is_settling:
        was_settling = house.is_settling
        if was_settling:
            house.step()
        else:
            place += 1
            house.take(place, log[place - 1], lab.times[place - 1])
        chance = random.random() * (1 if was_settling else 12)
        if chance < 0.4:
            database.save(house)
        elif chance < 0.45:
            house, kills = database.load(), kills + was_settling
            place = max(house.state.ledger.event_seq - 3, 0)
    database.save(house)
    return database, kills


@pytest.mark.slow
def test_ledger_state_machine_and_model_agree(monkeypatch):
    seen: Counter = Counter()
    whole_budget = work.UNITS_TOGETHER
    for seed in SEEDS:
        print("seed", seed)
        # With a small budget, actions and statements of balances take many log entries.
        monkeypatch.setattr(work, "UNITS_TOGETHER", whole_budget if seed % 2 else 40)
        old_days = (10, 0, 0, 5)[seed % 4]
        play, database = Play(seed, partial(Lab, version=6) if old_days else Lab), Database()
        play.run(upgrade_on=old_days)
        database.save(play.lab.house)
        sums = check_linked_groups(database.transfers.values())
        saved = {key: row[-1] for key, row in database.tables["balances"].items()}
        assert {key: amount for key, amount in sums.items() if amount} == saved
        again, kills = replay_with_kills(play.lab, Random(seed))
        assert list(again.transfers.values()) == list(database.transfers.values())
        assert again.tables == database.tables
        seen.update(each.code for each in database.transfers.values())
        seen["kills during a run"] += kills
        seen["busts of settled trades"] += (
            sum(
                each.code == Code.BUST
                and each.asset == ""
                and (Kind.DUE, 0) in (each[6:9:2], each[9:12:2])
                for each in database.transfers.values()
            )
            // 2
        )
        seen["trades"] += play.lab.machine.state.match_numbers.last
        seen["busts"] += sum(each[0] == EventKind.TRADE_BUSTED for each in play.lab.log)
    print(
        {
            key: seen[key]
            for key in ("trades", "busts", "busts of settled trades", "kills during a run")
        }
    )
    reasons = "SPLIT", "DIVIDEND", "MERGER", "SPIN_OFF", "CASH_IN_LIEU", "BUST_ADJUSTMENT"
    wanted = {*Code, "kills during a run", *(Code.BOOKING + BookingReason[n] for n in reasons)}
    wanted.add("busts of settled trades")
    wanted.remove(Code.WITH_VENUE)  # these runs route no order; test_fills_elsewhere.py does
    if len(SEEDS) >= 4:
        assert wanted - set(+seen) == {Code.OPENING, Code.BOOKING}, "the runs were too idle"
