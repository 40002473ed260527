"""Takeovers of every kind under load, and each invariant of docs/internals/spares.md taken out."""

import asyncio
from functools import partial

import pytest
from support.embedded import own_loop
from support.seeds import seeds
from support.spare_lab import drill

from replicated_exchange.clients.fix_client import FixClientError
from replicated_exchange.cluster import client
from replicated_exchange.embedded.services import EmbeddedError
from replicated_exchange.gateway.fix.spare.follower import Follower
from replicated_exchange.gateway.fix.spare.holding import HeldOutput
from replicated_exchange.gateway.fix.spare.recording import LogRecorder
from replicated_exchange.harness.simulation.mutations import Mutation, always, edited, without


def play(folder, seed, takeovers=6):
    with own_loop(seed=seed) as loop:
        loop.run(drill(folder / str(seed), seed, takeovers))


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(1, 9), in_ci=1))
def test_no_report_is_lost_or_doubled_and_no_sequence_is_reset(tmp_path, seed):
    play(tmp_path, seed)


def recorded_later(record_change):
    def later(recorder, session, *change):
        if session.connection is not None:
            session.connection.output.hold(session.connection, 1 << 60)
        held = session.connection and session.connection.output

        def record():
            if not recorder._entry.is_abandoned:
                record_change(recorder, session, *change)
                if held is not None:
                    number = recorder._uncommitted[-1].number
                    held._held = type(held._held)((min(n, number), data) for n, data in held._held)

        asyncio.get_running_loop().call_later(0.05, record)

    return later


INVARIANTS = (
    Mutation(
        "record at once",
        "a later order is in the log, and the rejection before it is not",
        LogRecorder,
        "_record_change",
        recorded_later,
    ),
    Mutation(
        "hold until committed",
        "the client has a number that the spare uses again",
        HeldOutput,
        "hold",
        always(None),
    ),
    Mutation(
        "the spare stays behind",
        "the spare numbers a report before a message that precedes it",
        Follower,
        "_take_progress",
        edited(
            "await self._report_through(record.through)",
            "await self._report_through((await self._reader().extent()).end.number)",
        ),
    ),
    Mutation(
        "one writer",
        "both processes count as one, and both number messages",
        client.ClusterClient,
        "__init__",
        edited("self._incarnation |= CLAIMED if claim else 0", "self._incarnation = CLAIMED"),
    ),
)


@pytest.mark.mutation
@pytest.mark.parametrize("invariant", INVARIANTS, ids=lambda each: each.rule)
def test_a_drill_fails_without_an_invariant(tmp_path, invariant):
    with (
        without(invariant),
        pytest.raises((AssertionError, EmbeddedError, FixClientError)) as found,
    ):
        [*map(partial(play, tmp_path), range(1, 9))]
    print(found.value)
