"""Which process of a pair serves, and which process has no spare, for `exchange status` and
`exchange doctor`."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator, Sequence
from typing import Final, NamedTuple

from replicated_exchange.cluster.server.readiness import Readiness
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.connections.pairs import (
    doubted_sessions,
    pair_of,
    reasons_of,
)
from replicated_exchange.exchange.terminal.output import counted, joined

GUIDE: Final = "docs/operate/spares.md"


class PairStatus(NamedTuple):
    """A process that can have a spare. The fields are the keys in the JSON of `exchange status`."""

    process: str
    spare: str | None = None
    """None: the file gives it none, and nothing else is asked."""
    serves: str | None = None
    waits: str | None = None
    """The one that is ready to take over."""
    is_protected: bool = False
    """One is ready to take over, which the leader knows also if this machine reaches neither."""
    problem: str | None = None


async def pair_statuses(config: Config, names_with_spare: Collection[str]) -> list[PairStatus]:
    """Ask each pair of this site. `names_with_spare` are the client IDs that the leader reports."""

    async def ask(first: Process) -> PairStatus:
        if len(pair := pair_of(config, first)) == 1:
            return PairStatus(first.name)
        reasons = await reasons_of(config, pair)
        serves = next((name for name, why in reasons.items() if why.holds_name), None)
        ready = next((each for each in pair if reasons[each.name].can_take_over), None)
        is_protected = first.client_id in names_with_spare or bool(serves and ready)
        states = [_state(name, why) for name, why in reasons.items() if name != serves]
        problem = None
        if not is_protected and serves:
            problem = f"{serves} has no spare: {states[0]}"
        elif not is_protected:
            problem = f"neither {first.name} nor its spare serves: {'; '.join(states)}"
        elif ready and (doubted := await doubted_sessions(ready)):
            problem = (
                f"{ready.name} cannot prove the numbers of {counted(doubted, 'session')}, whose "
                f"clients would have to reset. Stop it, run `exchange recovery set-aside "
                f"{ready.name}`, and start it"
            )
        waits = ready.name if ready else None
        return PairStatus(first.name, pair[1].name, serves, waits, is_protected, problem)

    firsts = (each for each in config.processes() if each.kind.spare_ports and not each.is_spare)
    return await asyncio.gather(*map(ask, firsts))


def _state(name: str, answer: Readiness) -> str:
    if answer.can_take_over:
        return f"{name} is about to take over"
    if answer.is_spare:
        return f"{name} {answer.predicate}"
    if answer.is_silent:
        return f"{name} does not answer"
    return f"{name} serves too" if answer.serves else f"{name} reports: {answer.reason}"


def pair_lines(pairs: Sequence[PairStatus]) -> Iterator[str]:
    """The facts without the problems: a line for each protected pair, and one for all processes
    that the file gives no spare."""
    for pair in pairs:
        if pair.serves and pair.waits:
            yield f"{pair.serves} serves, and {pair.waits} is ready to take over"
        elif pair.is_protected:
            yield f"{pair.process} has a ready spare, as the leader reports"
    if single := [pair.process for pair in pairs if pair.spare is None]:
        yield f"no spare is configured for {joined(single)}"
