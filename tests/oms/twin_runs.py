"""Random runs of the compiled core and the Python reference side by side.

    PYTHONPATH=.:tests python tests/oms/twin_runs.py FIRST_SEED LAST_SEED COMMANDS

plays so many random commands for each seed, and prints the first difference (exit code 1) or how
many commands the core has carried out itself.
"""

from __future__ import annotations

import sys
from itertools import islice
from random import Random

from further_accounts import with_further_accounts
from member_commands import MemberCommands, sometimes_by_id
from mixed_commands import MixedCommands
from plain_commands import PlainCommands
from random_accounts import account_commands
from random_commands import RandomCommands, timed_commands
from support.twins import Twins, in_a_log, python_only

from replicated_exchange.oms.state import sessions, trades
from replicated_exchange.oms.state.exchange_state import PARTITION_NUMBERS


def script_of(seed: int, count: int) -> list[tuple[int, tuple]]:
    """Commands of all kinds, commands about accounts, nearly only plain ones, the core's own mix,
    or those of a real market, by the seed. With each fifth seed, the sessions trade for several
    accounts."""
    script = _of_single_accounts(seed, count)
    return with_further_accounts(script, seed) if seed % 5 == 4 else script


def _of_single_accounts(seed: int, count: int) -> list[tuple[int, tuple]]:
    with python_only():
        if seed % 8 == 0:
            return timed_commands(RandomCommands(seed, 0.01, Random(seed).random() / 4, 4), count)
        if seed % 8 == 1:
            return timed_commands(account_commands(seed, 0.002), count, has_history=True)
    source = PlainCommands if seed % 8 < 4 else MixedCommands if seed % 8 < 6 else MemberCommands
    return list(islice(source(seed), count))


def play(seed: int, count: int, script=None, base: int = 0) -> tuple[int, int]:
    """Play a script in batches of random size. Now and then the states are compared, and sometimes
    both go on from the core's snapshot. Returns how many commands there were, and how many of them
    the core has left to Python. The numbers count from `base`."""
    random, script = Random(seed), script or script_of(seed, count)
    twins, event_seq, at, left = Twins(), base + 1, 0, 0
    twins.count_from(base)
    while at < len(script):
        batch = script[at : at + random.choice((1, 1, 2, 5, 20, 70))]
        at += len(batch)
        commands = [each for _, each in batch]
        if seed % 8 >= 6 and twins.state.is_loaded:
            commands = [sometimes_by_id(each, twins.state, random) for each in commands]
        event_seq += len(twins.apply_all([*map(in_a_log, commands)], batch[0][0], event_seq))
        if random.random() < 0.05:
            twins.check_invariants()
        if random.random() < 0.01:
            left += twins.compiled.python_commands
            twins = Twins.restore(twins.snapshot_parts())
    twins.check_invariants()
    return len(script), left + twins.compiled.python_commands


def main() -> None:
    first, last, count = map(int, sys.argv[1:])
    sessions.CLOSED_ORDERS_KEPT, trades.EVENTS_KEPT = 20, 200
    total = left = 0
    for seed in range(first, last + 1):
        try:
            played, of_python = play(seed, count, base=seed % 3 * 3 * PARTITION_NUMBERS)
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
        total, left = total + played, left + of_python
    print(f"{total} commands, {total - left} of them in the core: no difference")


if __name__ == "__main__":
    main()
