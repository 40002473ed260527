"""The recent elections of a running exchange, from the records of its nodes."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, NamedTuple

from replicated_exchange.cluster.errors import UnknownQuery, Unreachable, no_node_answers
from replicated_exchange.cluster.monitoring.elections import (
    ELECTIONS_QUERY,
    Entry,
    entries_in,
    merged,
)
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.nodes import Nodes

_TIMEOUTS_S: Final = (0.5, 3.0)
"""A frozen node costs the first one. The second is for a machine on which all nodes are slow."""


@dataclass(frozen=True)
class Election:
    """One election that had a winner."""

    time_ns: int
    """The winner's wall clock when it started to take orders."""
    term: int
    old_leader: int | None
    new_leader: int
    cause: str
    pause_ms: float | None
    """From the last sign of the old leader's work until `time_ns`. None if no node has run
    throughout that time, or if the winner has left no record."""
    resent_commands: int
    """It rises for some milliseconds after `time_ns`, as the gateways find the new leader."""
    votes: tuple[int, ...] = ()
    """The nodes whose votes the winner has received. Empty if the winner has left no record, and
    then `resent_commands` is unknown too."""


class Findings(NamedTuple):
    """The elections, the oldest first, and by node the reason why its record is missing."""

    elections: list[Election]
    missing: dict[int, str]


async def recent_elections(config: Config) -> list[Election]:
    """The elections of the partition of `config`, the oldest first. Raises Unreachable if no node
    gives its record."""
    return (await read_elections(Nodes(config))).elections


async def read_elections(nodes: Nodes) -> Findings:
    """Merge the records of the nodes that answer. Raises Unreachable if there is none."""
    for timeout_s in _TIMEOUTS_S:
        answers = await admin.ask_each(nodes.addresses, ELECTIONS_QUERY, timeout_s, nodes.tls)
        if not all(isinstance(each, Unreachable) for each in answers.values()):
            break
    else:
        raise Unreachable(no_node_answers(answers.values()))
    entries, missing = list[Entry](), dict[int, str]()
    for node_id, answer in answers.items():
        if (found := entries_in(answer)) is None:
            missing[node_id] = _problem(node_id, answer)
        else:
            entries += found
    if len(missing) == len(answers):
        raise Unreachable(f"no node gives its record of elections: {'; '.join(missing.values())}")
    return Findings([*map(_election, merged(entries))], missing)


def _problem(node_id: int, answer: object) -> str:
    if isinstance(answer, Unreachable):
        return f"node {node_id} does not answer"
    if not isinstance(answer, Exception):
        return f"node {node_id} has a record of a newer format: use the program of that node"
    if isinstance(answer, UnknownQuery):
        return f"node {node_id} runs a release without this record: upgrade it"
    return f"node {node_id} refuses: {answer}"


def _election(entry: Entry) -> Election:
    return Election(
        time_ns=entry.time_ns,
        term=entry.term,
        old_leader=entry.old_leader,
        new_leader=entry.new_leader,
        cause=entry.cause,
        pause_ms=entry.pause_ms,
        resent_commands=entry.resent_commands,
        votes=entry.votes,
    )
