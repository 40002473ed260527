"""elections: who has led, why that has changed, and how long trading has paused."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import TypedDict

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.nodes import concerned, of_those_there
from replicated_exchange.exchange.commands.options import cli, config_verb
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.status.elections import Election, read_elections
from replicated_exchange.exchange.terminal.output import Cells, Table, joined, report, say


@config_verb(cli, "cluster elections", "exchange cluster elections")
def list_elections(config: Config) -> None:
    """List the recent elections, with their causes and pauses.

    The pause lasts from the last sign of the old leader's work until the new one takes orders.
    Resent commands are those that gateways had sent to the old leader in vain. Each node keeps the
    last 100 elections, and one node that answers is enough.
    """
    found = of_those_there(concerned(config), lambda each: system.run(read_elections(Nodes(each))))
    facts: list[Mapping[str, object]] = []
    tables = []
    for each, (elections, missing) in found:
        where = f" of partition {each.partition}" if config.partitions else ""
        label = {"partition": each.partition} if config.partitions else {}
        facts += [{**label, **_facts(election)} for election in elections]
        tables.append(Table(f"Elections{where}", map(_shown, elections)))
        for problem in missing.values():
            say(f"the list{where} is that of the other nodes, because {problem}")
    report({"elections": facts}, *tables)


class _ElectionFacts(TypedDict):
    time: str
    time_ns: int
    term: int
    old_leader_id: int | None
    new_leader_id: int
    voter_ids: Sequence[int]
    pause_ms: float | None
    resent_count: int | None
    cause: str


def _facts(election: Election) -> _ElectionFacts:
    moment = datetime.fromtimestamp(election.time_ns / 1e9, UTC)
    return {
        "time": moment.isoformat(timespec="milliseconds"),
        "time_ns": election.time_ns,
        "term": election.term,
        "old_leader_id": election.old_leader,
        "new_leader_id": election.new_leader,
        "voter_ids": election.votes,
        "pause_ms": election.pause_ms,
        "resent_count": election.resent_commands if election.votes else None,
        "cause": election.cause,
    }


def _shown(election: Election) -> Cells:
    return {
        "time": _facts(election)["time"],
        "term": election.term,
        "old leader": "-" if election.old_leader is None else election.old_leader,
        "new leader": election.new_leader,
        "votes": joined(election.votes) or "-",
        "pause": "-" if election.pause_ms is None else f"{election.pause_ms:,.0f} ms",
        "resent": election.resent_commands if election.votes else "-",
        "cause": election.cause,
    }
