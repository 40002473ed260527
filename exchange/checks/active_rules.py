"""Whether this program knows the rules under which the exchange runs.

A node finds them in its log. Any other process asks the leader, because it could misread the events
of newer rules.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from replicated_exchange.cluster.network.resolver import Resolver
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.checks.machine_clock import hear_leader
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.partitions import check_against_node
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.folders.exchange_ids import configured_exchange
from replicated_exchange.oms.version import RULES_VERSION

_ANSWER_S: Final = 0.5
"""Nodes that do not answer delay the start of a process by this time."""
_LATE_ANSWER_S: Final = 5.0
_POLL_S: Final = 1.0
_LONGEST_POLL_S: Final = 15.0
"""Each question costs a node a TLS handshake, and overload may be why none leads."""


class OldProgram(Exception):
    """The exchange runs under rules that this program does not know. The text says what to do."""


def require_known(rules: int) -> None:
    """Raise OldProgram if these active rules are newer than this program."""
    if rules > RULES_VERSION:
        raise OldProgram(
            f"the exchange runs under rules {rules}, and this program knows rules up to "
            f"{RULES_VERSION}: use the release that the nodes run"
        )


class RulesCheck:
    """The check of one process. Only a leader's answer counts: a node that waits for the others to
    be upgraded reports the rules of its own program."""

    def __init__(self, config: Config, process: Process) -> None:
        self._config, self._tls = config, Nodes(config, process).tls
        self._cluster_id = configured_exchange(config)
        self._resolver = Resolver()
        self._questions: list[asyncio.Task[int | None]] = []
        """They run to their end, because a node warns about a TLS handshake that is broken off."""
        self._has_passed = False

    async def ask(self, *, is_patient: bool = False) -> None:
        """Ask the nodes once. Raises OldProgram, or ConfigError if the file lacks a partition.
        Without a leader it does nothing."""
        nodes = Nodes(self._config).addresses.items()  # the process may have learned of new ones
        self._questions = [asyncio.create_task(self._rules_at(*node)) for node in nodes]
        timeout_s = None if is_patient else _ANSWER_S
        with suppress(TimeoutError):
            for answer in asyncio.as_completed(self._questions, timeout=timeout_s):
                if (rules := await answer) is not None:
                    require_known(rules)
                    self._has_passed = True
                    return

    async def until_answered(self) -> None:
        """Ask until a leader has answered, since a process may start before the nodes. Raises
        OldProgram."""
        pause_s = _POLL_S
        while not self._has_passed:
            await asyncio.tasks.sleep(pause_s)
            pause_s = min(2 * pause_s, _LONGEST_POLL_S)
            await self.ask(is_patient=True)

    async def _rules_at(self, node: int, address: Address) -> int | None:
        """None unless the node leads this exchange; 0 if its release does not report its rules."""
        with suppress(OSError, ValueError):
            async with asyncio.timeout(_LATE_ANSWER_S):
                status = await self._status(node, address)
            if status is None or not status.get("ready"):
                return None
            if self._cluster_id in ("", status.get("cluster_id")):
                check_against_node(self._config, status)
                hear_leader(status)
                return int(status.get("active_rules", 0))
        return None

    async def _status(self, node: int, address: Address) -> NodeStatus | None:
        for host in await self._resolver.addresses(address.host):
            with suppress(admin.Unreachable):
                found = Address(host, address.port)
                return await admin.status(found, _LATE_ANSWER_S, node_id=node, tls=self._tls)
        return None
