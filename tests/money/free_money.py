"""The search for free money (docs/internals/simulation-testing.md).

    PYTHONPATH=. python tests/money/free_money.py FIRST_SEED SEEDS

plays each seed in Python and with the compiled core. It prints each objection with the commands
that led to it (exit code 1), and what has happened in all runs.
"""

from __future__ import annotations

import sys
from collections import Counter, deque
from hashlib import sha256
from itertools import islice
from random import Random
from typing import NamedTuple
from unittest.mock import patch

from money_broker import PartnersBroker
from money_members import FIRM_LIMITS, MEMBERS
from money_players import Players

from replicated_exchange import native
from replicated_exchange.cluster.codec import pack
from replicated_exchange.native.events import PackedEvents
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.handlers.fair_access import next_release_ns
from replicated_exchange.oms.state import work
from replicated_exchange.oms.state_machine import ExchangeStateMachine

COMMANDS = 5_000
"""Of one seed: about twenty trading days."""
TINY_BUDGET = 40
"""Of an entry, for the even seeds: corporate actions and revaluations then take many pieces."""
DELAYS_EVERY = 250
"""Commands after which the instruments get other rules of fair access, in every fourth seed."""
START_NS = 1_800_000_000 * 10**9
OF_INTEREST = (EventKind.ORDER_ACCEPTED, EventKind.INSTRUMENT_ADDED, EventKind.ORDER_ROUTED)


class Outcome(NamedTuple):
    digest: str  # of all events
    seen: Counter


def with_delays(commands, machine: ExchangeStateMachine, random: Random):
    """Add rules of fair access and the leader's releases. An order waits for up to ten commands,
    so prices, cash and limits change meanwhile."""
    for number, command in enumerate(commands, 1):
        if number % DELAYS_EVERY == 0:
            wait_ms = random.randint(1, 10) * 10
            rules = (wait_ms, 0), (0, wait_ms), (0, 0)
            rows = tuple((symbol, *random.choice(rules)) for symbol in machine.state.listings)
            listings = machine.state.listings
            ruled = (symbol for symbol, *times in rows if any(times))
            if books := [(each, False) for each in ruled if listings[each].midpoint is not None]:
                yield CommandKind.SET_MIDPOINT_BOOKS, tuple(books)
            yield CommandKind.SET_ACCESS_RULES, rows
        due_ns = next_release_ns(machine.state)
        if due_ns is not None and due_ns <= machine.last_time_ns + 2 * 10**7:
            yield CommandKind.RELEASE_ORDERS, random.randbytes(8), False
        yield command


def search(seed: int, is_compiled: bool, checks_invariants: bool = True) -> Outcome:
    """Raises an Objection, or another error of the state machine, with the last commands."""
    with patch.object(native, "IS_COMPILED", is_compiled):
        machine = ExchangeStateMachine()
    broker, digest = PartnersBroker(MEMBERS, FIRM_LIMITS), sha256()
    players, latest = Players(seed, broker), deque(maxlen=8)
    now_ns, event_seq = START_NS, 1
    commands = players.commands()
    if seed % 4 == 3:
        commands = with_delays(commands, machine, Random(seed))
    try:
        for number, given in enumerate(islice(commands, COMMANDS)):
            command = given
            now_ns += 10**9 if command[0] == CommandKind.CLOCK_TICK else 10**7
            events = []
            while command is not None:
                latest.append((number, command))
                packed = PackedEvents()
                machine.apply_packed(pack([command]), now_ns, event_seq + len(events), packed)
                digest.update(packed.packed(0, len(packed)))
                events += packed
                command = machine.continuation()
                now_ns += command is not None  # each entry has its own budget
            broker.take(event_seq, now_ns, events, machine.state.ledger)
            event_seq += len(events)
            for event in events:
                if event[0] in OF_INTEREST:
                    players.saw(decode(event))
            if checks_invariants and number % 1_000 == 999:
                machine.check_invariants()
    except Exception as error:
        error.add_note(
            f"seed {seed}, {'compiled' if is_compiled else 'Python'}; the last commands:"
        )
        for number, command in latest:
            error.add_note(f"  {number}: {CommandKind(command[0]).name} {command[1:]}")
        raise
    return Outcome(digest.hexdigest(), broker.seen + Counter(commands=COMMANDS, days=broker.day))


def search_both(seed: int) -> Counter:
    outcome = search(seed, is_compiled=False)
    if native.IS_COMPILED:
        assert search(seed, is_compiled=True).digest == outcome.digest, f"seed {seed}: other events"
    return outcome.seen


def main() -> int:
    first, seeds = map(int, sys.argv[1:])
    seen, failures = Counter(), 0
    for seed in range(first, first + seeds):
        try:
            units = work.UNITS_TOGETHER if seed % 2 else TINY_BUDGET
            with patch.object(work, "UNITS_TOGETHER", units):
                seen += search_both(seed)
        except AssertionError as error:
            failures += 1
            print(error, *getattr(error, "__notes__", ()), sep="\n", flush=True)
    for what, number in sorted(seen.items()):
        print(f"{number:>11,}  {what}")
    cores = "with and without the compiled core" if native.IS_COMPILED else "in Python"
    print(f"{seeds} seeds, {cores}: {failures} objections")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
