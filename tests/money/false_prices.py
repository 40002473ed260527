"""The search for free money with the real ledger (docs/internals/simulation-testing.md).

    PYTHONPATH=. python tests/money/false_prices.py FIRST_SEED SEEDS

prints each objection with the commands that led to it (exit code 1), and what has happened.
"""

from __future__ import annotations

import sys
from collections import Counter
from random import Random

from money_ring import Ring
from money_schemes import ALL, NIGHT, Schemes

from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.posttrade.clearing import views


def search(seed: int) -> Counter:
    """One group on a new exchange. The seed names its scheme. Every other round of the schemes has
    random moves between the steps, and every fourth has a second scheme in another instrument."""
    random, (round_, place) = Random(seed), divmod(seed, len(ALL))
    ring = Ring(random)
    chosen = [ALL[place], *[random.choice(ALL)] * (round_ % 4 == 3)]
    plans = [(each := Schemes(ring), scheme(each)) for scheme in chosen]
    try:
        while plans := [plan for plan in plans if _play_a_day(*plan, random, round_ % 2 * 0.4)]:
            ring.night()
        ring.wind_up()
        ring.pay_all_debts()
        assert views.broken_invariants(ring.venue.house.state) == []
        assert list(ring.venue.house.state.differences) == []
        ring.venue.machine.check_invariants()
    except Exception as error:
        error.add_note(f"seed {seed}, {[each.__name__ for each in chosen]}; the last commands:")
        for command in ring.venue.latest:
            error.add_note(f"  {CommandKind(command[0]).name} {command[1:]}")
        raise
    return ring.venue.seen


def _play_a_day(schemes: Schemes, steps, random: Random, chance: float) -> bool:
    """Return whether the scheme goes on."""
    for step in steps:
        while random.random() < chance:
            schemes.anything()
        if step == NIGHT:
            return True
    return False


def main() -> int:
    first, seeds = map(int, sys.argv[1:])
    seen, failures = Counter(), 0
    for seed in range(first, first + seeds):
        try:
            seen += search(seed)
        except AssertionError as error:
            failures += 1
            print(error, *getattr(error, "__notes__", ()), sep="\n", flush=True)
    for what, number in sorted(seen.items()):
        print(f"{number:>11,}  {what}")
    print(f"{seeds} seeds with the ledger: {failures} objections")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
