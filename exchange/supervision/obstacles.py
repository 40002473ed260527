"""The conditions under which a start does not end without an operator."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from replicated_exchange.cluster.consensus.founding import NOT_CREATED
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.storage.damage import noted_damage
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import NODE, POST_TRADE, WITNESS
from replicated_exchange.exchange.connections.http_client import (
    leader_of,
    node_statuses,
    readiness,
)
from replicated_exchange.exchange.data_files import POST_TRADE_FOLDERS
from replicated_exchange.exchange.roll.steps import statuses_of

_LASTING_S: Final = 3.0
"""A process that has just started may still report a wait that is about to end."""


class NoElection(Exception):
    """The nodes wait for an operator. The text has their advice."""

    def __init__(self, advice: str) -> None:
        super().__init__(f"the processes run, but there is NO QUORUM: {advice}")


class Lasting:
    """Notices that an obstacle stays. `find` returns its advice, or "" if there is none."""

    def __init__(self, find: Callable[[], str]) -> None:
        self._find, self._advice, self._since_s = find, "", 0.0

    def advice(self) -> str:
        """Look again. Return "" unless the advice has been the same for some time."""
        advice, now_s = self._find(), system.monotonic()
        if advice != self._advice:
            self._advice, self._since_s = advice, now_s
        return advice if now_s - self._since_s >= _LASTING_S else ""


def why_no_election(config: Config) -> str:
    """The advice of `exchange status` if most voters cannot vote, and they have heard from all
    nodes that run; else ""."""
    try:
        statuses = statuses_of(config)
    except admin.Unreachable, ConfigError:  # or this user has no certificate
        return ""
    voters = {node: each for node, each in statuses.items() if node in config.voter_ids}
    without_vote = sum(not each["may_vote"] for each in voters.values())
    if leader_of(statuses) is not None or 2 * without_vote < len(config.voter_ids):
        return ""
    for node, each in voters.items():
        if each.get("waits_for") and voters.keys() <= {node, *each["peers_connected"]}:
            return config.labelled(each["waits_for"])
    return ""


def why_no_first_election(config: Config) -> str:
    """The same while all processes start. The nodes also wait for one that is only slow."""
    nodes = {each.number: each.http for each in config.processes(NODE)}
    waits = [each.get("waits_for", "") for each in system.run(node_statuses(nodes)).values()]
    if len(waits) < len(nodes) or not any(waits):
        return ""
    if all(NOT_CREATED in each for each in waits):
        return ""  # `exchange up` then ends by itself
    if any(system.run(readiness(each.http)).is_silent for each in config.processes(WITNESS)):
        return ""
    return why_no_election(config)


def why_no_records(config: Config, name: str) -> str:
    """The advice of `exchange status` if this is a post-trade process of this machine that cannot
    repair a database, or cannot read its next event; else ""."""
    for process in (each for each in config.processes(POST_TRADE) if each.name == name):
        answer = system.run(readiness(process.http))
        if answer.is_well or answer.is_silent:  # a note may be that of an earlier run
            return ""
        root = replace(config, of_spare=process.is_spare).records_dir
        found = [
            f"{folder}: {damage.sentence()}"
            for folder in (root / each for each in POST_TRADE_FOLDERS)
            for damage in noted_damage(RealDisk(), folder).values()
            if damage.remedy
        ]
        if advice := ". ".join(found) or answer.reason * answer.needs_skip:
            return f"{config.full_name(name)} waits for an operator: {advice}"
    return ""
