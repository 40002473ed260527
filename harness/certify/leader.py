"""How a certification ends a leader, and sees that another node has taken over."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.http_client import leader_of, node_statuses
from replicated_exchange.exchange.machine.processes import embedding_pid, running_pid
from replicated_exchange.exchange.supervision.lifecycle import supervisor_pid
from replicated_exchange.harness.certify.result import NotJudged
from replicated_exchange.harness.drill.control import ControlError, LocalControl

_RETURN_S: Final = 60
_POLL_S: Final = 0.05


class Failover:
    """The end of the node that leads now."""

    def __init__(self, config: Config, *, is_manual: bool) -> None:
        """With `is_manual` the user kills the node. Raises NotJudged if the cluster could not
        survive its end."""
        self._config, self._is_manual = config, is_manual
        statuses = self._statuses(timeout_s=10.0)
        leader = leader_of(statuses)
        if len(config.voter_ids) < 3:
            raise NotJudged("a failover needs three nodes, as `exchange init` configures them")
        if leader is None or not statuses.keys() >= {*config.voter_ids}:
            raise NotJudged("not all nodes are up: start those that `exchange status` names")
        self.node, self._term = leader, statuses[leader]["term"]
        self._name = f"node-{leader}"
        self._has_ended = False
        self._may_kill = (
            supervisor_pid(config) is not None
            and running_pid(config, self._name) is not None
            and embedding_pid(config, self._name) is None
        )

    @property
    def prompt(self) -> str:
        """Asks the user to kill the node."""
        if (pid := running_pid(self._config, self._name)) and self._may_kill:
            return f"Kill node {self.node}, and start it again afterwards: kill -9 {pid}"
        service = self._config.flat_name(f"node{self.node}")
        return (
            f"Kill node {self.node}, and start it again afterwards. For the containers, type on "
            f"their host: docker kill $(docker compose ps -q {service})"
        )

    @property
    def description(self) -> str:
        if self._is_manual:
            return f"node {self.node} was to be killed by hand"
        if self._may_kill:
            return f"node {self.node} was killed"
        return f"node {self.node} was cut off, because this command cannot kill it from here"

    @contextmanager
    def broken(self, leftovers: list[str]) -> Iterator[None]:
        """Kill the node, or else cut its links, and repair that afterwards. A repair that fails
        adds a sentence to `leftovers`. Raises NotJudged."""
        control, name, node = LocalControl(self._config), self._name, self.node
        try:
            system.run(control.kill(name) if self._may_kill else control.disconnect(node))
            self._has_ended = True
            yield
        except ControlError as error:
            raise NotJudged(f"the leader could not be ended: {error}") from error
        finally:
            try:
                system.run(control.start(name) if self._may_kill else control.connect(node))
                self._await_return()
            except ControlError as error:
                leftovers.append(f"node {node} is not repaired: {error}")

    def _await_return(self) -> None:
        """Raises ControlError."""
        deadline_s = system.monotonic() + _RETURN_S
        while self.node not in self._statuses(timeout_s=1.0):
            if system.monotonic() > deadline_s:
                raise ControlError(f"it has not answered for {_RETURN_S} s: see `exchange status`")
            system.sleep(_POLL_S)

    def change(self) -> str:
        """The old and the new leader; "" until the old one has ended and another node leads. A
        handover between running nodes does not count."""
        statuses = self._statuses(timeout_s=1.0)
        self._has_ended |= self.node not in statuses
        new = leader_of(statuses)
        if new is None or new == self.node or not self._has_ended:
            return ""
        return f"leader {self.node} (term {self._term}) -> {new} (term {statuses[new]['term']})"

    def _statuses(self, timeout_s: float) -> dict[int, NodeStatus]:
        return system.run(node_statuses(self._config.node_addresses("node_http"), timeout_s))
