"""How a drill breaks and repairs processes: by itself after `exchange up`, and through the script
deploy/drill for containers. Each repair does nothing to a process that does not need it."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Collection, Mapping
from contextlib import closing
from typing import Final, Protocol

from replicated_exchange.cluster.network.transport import IGNORE_S_MAX
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.machine.processes import running_pid
from replicated_exchange.exchange.roll.control import SupervisorLink
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.gateway.control import Refused
from replicated_exchange.harness.local import LocalExchangeError, wait_for

_START_S: Final = 60.0


class ControlError(Exception):
    """A process could not be broken or repaired. The text has the reason."""


class Control(Protocol):
    """`process` is a name as Config.named takes it. All methods raise ControlError."""

    async def kill(self, process: str) -> None: ...
    async def start(self, process: str) -> None: ...
    async def freeze(self, process: str) -> None: ...
    async def thaw(self, process: str) -> None: ...
    async def disconnect(self, node: int) -> None: ...
    async def connect(self, node: int) -> None: ...


async def ignore(config: Config, peers_by_node: Mapping[int, Collection[int]]) -> None:
    """Make each of these nodes ignore the messages of its peers here, and hear all others. A node
    ends that by itself after IGNORE_S_MAX. Raises ControlError."""
    nodes = Nodes(config)

    async def ask(node: int, peers: Collection[int]) -> str:
        request = ("ignore", IGNORE_S_MAX, *peers)
        try:
            await admin.query(nodes.addresses[node], "node", request, node_id=node, tls=nodes.tls)
        except admin.Unreachable as error:
            return str(error)
        except ValueError as error:
            return f"node {node} refuses to cut its links, which needs release 0.6: {error}"
        return ""

    problems = await asyncio.gather(*(ask(*each) for each in peers_by_node.items()))
    if any(problems):
        raise ControlError("; ".join(filter(None, problems)))


class LocalControl:
    """The processes of an `exchange up` on this machine."""

    def __init__(self, config: Config) -> None:
        self._config = config

    async def kill(self, process: str) -> None:
        config, name = self._config.named(process)
        pid = self._signal(process, signal.SIGKILL)
        try:
            await wait_for(lambda: running_pid(config, name) != pid, f"{name} has ended", _START_S)
        except LocalExchangeError as error:
            raise ControlError(str(error)) from error

    async def start(self, process: str) -> None:
        config, name = self._config.named(process)

        def ask_supervisor() -> None:
            with closing(SupervisorLink(config.data_dir, _START_S)) as link:
                link.restart(name, "")

        if running_pid(config, name) is None:  # `up --restart` may have started it
            try:
                await asyncio.to_thread(ask_supervisor)
            except (Refused, OSError) as error:
                raise ControlError(f"`exchange up` has not started {process}: {error}") from error

    async def freeze(self, process: str) -> None:
        self._signal(process, signal.SIGSTOP)

    async def thaw(self, process: str) -> None:
        self._signal(process, signal.SIGCONT)

    async def disconnect(self, node: int) -> None:
        """Only root could change the network of the machine, so the nodes cut their own links."""
        others = [each for each in self._config.node_ids if each != node]
        await ignore(self._config, {node: others} | {each: [node] for each in others})

    async def connect(self, node: int) -> None:
        await ignore(self._config, dict.fromkeys(self._config.node_ids, ()))

    def _signal(self, process: str, number: signal.Signals) -> int:
        if (pid := running_pid(*self._config.named(process))) is None:
            raise ControlError(f"{process} is not running")
        try:
            os.kill(pid, number)
        except OSError as error:
            raise ControlError(f"{number.name} to {process}: {error.strerror}") from error
        return pid


class HostControl:
    """Containers. No container may reach Docker, so the script on the host carries out each request
    that it reads on this process's stdout, and answers on stdin with "ok" or with a reason."""

    def __init__(self, config: Config) -> None:
        self._config = config

    def answer_to(self, *words: str) -> str:
        """Block until the host has answered; "" if it has ended."""
        try:
            streams.echo(" ".join(["@host", *words]))
            return streams.stdin().readline().strip()
        except OSError:
            return ""

    def request(self, *words: str) -> None:
        """The same for an action. Raises ControlError."""
        if (answer := self.answer_to(*words)) != "ok":
            raise ControlError(answer or "the script deploy/drill has ended")

    async def kill(self, process: str) -> None:
        await self._do("kill", process)

    async def start(self, process: str) -> None:
        await self._do("start", process)

    async def freeze(self, process: str) -> None:
        await self._do("freeze", process)

    async def thaw(self, process: str) -> None:
        await self._do("thaw", process)

    async def disconnect(self, node: int) -> None:
        await self._do("disconnect", f"node-{node}")

    async def connect(self, node: int) -> None:
        await self._do("connect", f"node-{node}")

    async def _do(self, action: str, process: str) -> None:
        config, name = self._config.named(process)
        service = config.flat_name(name.replace("node-", "node"))
        await asyncio.to_thread(self.request, action, service)
