"""One seed of the comparison, or one with outages."""

from __future__ import annotations

import gc
import time
import traceback
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Any, Final
from unittest.mock import patch

from replicated_exchange.cluster import client
from replicated_exchange.cluster.server.admission import passwords
from replicated_exchange.exchange.config import file
from replicated_exchange.harness.campaigns import Outcome
from replicated_exchange.harness.honest.partitions import outages, story
from replicated_exchange.harness.honest.partitions.bank import Bank
from replicated_exchange.harness.honest.partitions.comparison import Comparison
from replicated_exchange.harness.honest.partitions.exchanges import Ended, Seed, running
from replicated_exchange.harness.honest.partitions.members import Members

_LINES_SHOWN: Final = 40
_COMPLAINTS_SHOWN: Final = 8


def compare(number: int, rounds: int = 2) -> Outcome:
    """Each round is a trading day. One more day has the last settlement."""

    def play(seed: Seed) -> None:
        with ExitStack() as stack, patch.object(file, "resolved", _parsing_once()):
            exchanges = [
                stack.enter_context(running(seed, count, story.ACCOUNTS, story.POSITIONS))
                for count in (1, 2, 3)
            ]
            story.Story(Comparison(seed, exchanges)).play(rounds)

    return _outcome(Seed(number), play)


def with_outages(number: int, rounds: int = 2) -> Outcome:
    """Each round is a day with an outage. Each fourth seed has three partitions."""

    def play(seed: Seed) -> None:
        positions = outages.positions_of(seed)
        with running(seed, 2 if number % 4 else 3, outages.ACCOUNTS, positions) as exchange:
            outages.Outages(Members(seed, exchange, Bank(positions))).play(rounds)

    return _outcome(Seed(number), play)


def _parsing_once() -> Callable[..., file.Config]:
    """Each command reads exchange.toml, which takes a third of its time."""
    resolved, known = file.resolved, dict[str, file.Config]()

    def once(*arguments: Any) -> file.Config:
        if (key := repr(arguments)) not in known:
            known[key] = resolved(*arguments)
        return known[key]

    return once


def _outcome(seed: Seed, play: Callable[[Seed], None]) -> Outcome:
    begun_s = time.process_time()
    # Hashes of passwords, and dialing lost nodes 50 times a second, would take much of the time.
    with (
        patch.object(passwords, "_N", 16),
        patch.multiple(client, _FIRST_PAUSE_S=0.25, _LONGEST_PAUSE_S=0.4),
    ):
        gc.disable()  # when it runs depends on earlier seeds of this process
        try:
            with suppress(Ended):
                play(seed)
        except Exception:  # the seed fails, and a campaign goes on
            seed.complaints.append(traceback.format_exc())
        finally:
            gc.enable()
    failure, cpu_s = "\n".join(seed.complaints[:_COMPLAINTS_SHOWN]), time.process_time() - begun_s
    return Outcome(seed.number, failure, seed.log[-_LINES_SHOWN:], dict(seed.counts), {}, cpu_s)
