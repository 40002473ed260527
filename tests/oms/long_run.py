"""As many random commands as one likes against the oracle.

    PYTHONPATH=.:tests python tests/oms/long_run.py [accounts] FIRST_SEED LAST_SEED COMMANDS
        [HOSTILE] [--check-each=N]

Each seed is an exchange of its own, with another share of special orders, and every other one has
more of the clock and of protection. With `accounts` it counts cash and positions, and has limits
and statuses. After each command the events of engine and oracle are compared. The invariants, which
take three quarters of the time, are checked after each command too, or after every N. After every
100 commands all sums of accounts are compared, and the engine is restored from a snapshot. Prints
the first difference, and how to see it again; exit code 1. The suite (test_random_runs.py) runs a
share of this.
"""

from __future__ import annotations

import sys

from agreement import first_difference
from naive_links import NaiveLinks
from random_accounts import account_commands
from random_commands import RandomCommands, timed_commands

from replicated_exchange.oms.handlers import market as market_commands
from replicated_exchange.oms.state import cancels, price_protection, sessions, trades, work
from replicated_exchange.oms.state_machine import ExchangeStateMachine

CLOSED_KEPT = 20
INTERVAL = 20
REFERENCE_HOLDS = 30
EVENTS_KEPT = 200
TOGETHER = 4
SPECIAL = (0.4, 0.8, 0.15)
PROTECTED = (1, 8)


def run(seed: int, count: int, hostile: float, has_accounts: bool, check_each: int = 1) -> str:
    """Run one exchange; return the first difference, or nothing."""
    special, protected = SPECIAL[seed % len(SPECIAL)], PROTECTED[seed % len(PROTECTED)]
    source = (
        account_commands(seed, hostile)
        if has_accounts
        else RandomCommands(seed, hostile, special, protected)
    )
    # Commands are so far apart: an interval is as many of them.
    interval, holds = INTERVAL * source.step_ns, REFERENCE_HOLDS * source.step_ns
    market_commands.INDICATION_INTERVAL_NS = interval
    price_protection.REFERENCE_HOLDS_NS = holds
    cancels.CANCELED_TOGETHER = TOGETHER if has_accounts else 200  # so that halts have many parts
    oracle = NaiveLinks(
        CLOSED_KEPT,
        interval=interval,
        hold=holds,
        kept=EVENTS_KEPT,
        together=cancels.CANCELED_TOGETHER,
    )
    script = timed_commands(source, count, has_history=has_accounts)
    difference = first_difference(ExchangeStateMachine(), oracle, script, check_each)
    return f"seed {seed}, {difference}" if difference else ""


def main() -> None:
    words = sys.argv[1:]
    has_option = words[-1].startswith("--check-each=")
    check_each = int(words.pop().partition("=")[2]) if has_option else 1
    has_accounts = words[0] == "accounts"
    first, last, count = map(int, words[has_accounts:][:3])
    hostile = float(words[-1]) if len(words) > 3 + has_accounts else 0.01
    sessions.CLOSED_ORDERS_KEPT = CLOSED_KEPT  # forgotten early, so that runs get to see it
    trades.EVENTS_KEPT = EVENTS_KEPT
    work.UNITS_TOGETHER = 10**9  # the oracle has no budget
    for seed in range(first, last + 1):
        difference = run(seed, count, hostile, has_accounts, check_each)
        if difference:
            sys.exit(difference)
    print(f"{(last - first + 1) * count} commands, no difference")


if __name__ == "__main__":
    main()
