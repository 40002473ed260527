"""Docker Compose. The host has neither the certificates nor the network of the nodes, so the steps
run as `exchange cluster roll` in the container of a node that stays up."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from typing import Any, Final

from replicated_exchange.exchange.roll.platform import (
    CommandFailed,
    RollStopped,
    ask_program,
    output_of,
)
from replicated_exchange.exchange.terminal.output import joined

_COMMAND_S: Final = 120.0
_NODE: Final = r"(p\d-)?node-?\d+"


class Compose:
    """The project that `docker compose` finds here, or by COMPOSE_FILE and COMPOSE_PROJECT_NAME.
    Each container is created again, so it gets the image that has the name now. `partition`
    limits the plan."""

    def __init__(self, timeout_s: float, partition: int | None = None) -> None:
        self._timeout_s = timeout_s
        self._only = [] if partition is None else ["--partition", str(partition)]
        self._compose = ["docker", "compose"]
        try:
            self._run("version")
        except RollStopped:
            self._compose = ["docker-compose"]
        self._services = self._run("config", "--services").split()

    def plan(self, names: Sequence[str], *, has_all: bool) -> list[str]:
        options = ["--dry-run", *self._only, *["--all"] * has_all, "--", *names]
        planned: list[str] = self._step("", *options)["planned"]
        for name in planned:
            self._service(name)
        return planned

    def check_program(self, name: str) -> None:
        service = self._service(name)
        start = [*self._compose, "run", "--rm", "--no-deps", "-T", service]
        ask_program(f"the image of {service}", start, _COMMAND_S)

    def remedy(self, name: str) -> str:
        return f"`{' '.join(self._compose)} logs {self._service(name)}` shows its log"

    def prepare(self, name: str) -> int | None:
        new_leader: int | None = self._step(name, "--prepare", name)["new_leader"]
        return new_leader

    def restart(self, name: str) -> None:
        self._run(
            "up", "--detach", "--no-deps", "--no-build", "--force-recreate", self._service(name)
        )

    def wait_for(self, name: str) -> None:
        self._step(name, "--wait-for", name)

    def _run(self, *words: str) -> str:
        return output_of([*self._compose, *words], self._timeout_s + _COMMAND_S)

    def _service(self, name: str) -> str:
        """node-1 is the service node1, partition-1/node-1 is p1-node1, and gateway-ouch-1 may be
        gateway-ouch."""
        name = re.sub(r"^partition-(\d)/", r"p\1-", name)
        spellings = dict.fromkeys((name, re.sub(r"-(\d+)$", r"\1", name), name.removesuffix("-1")))
        for service in spellings:
            if service in self._services:
                return service
        raise RollStopped(f"the compose file has no service for {name}: {joined(spellings)}")

    def _step(self, without: str, *words: str) -> Any:
        running = self._run("ps", "--services", "--filter", "status=running").split()
        others = set(running) - ({self._service(without)} if without else set())
        nodes = sorted(service for service in others if re.fullmatch(_NODE, service))
        if not nodes:
            raise RollStopped(
                "no container of a node runs in this compose project: change to the folder of "
                "docker-compose.yml, or set COMPOSE_FILE and COMPOSE_PROJECT_NAME"
            )
        verb = ("exchange", "roll", "--json", "--timeout", f"{self._timeout_s:g}")
        try:
            return json.loads(self._run("exec", "-T", nodes[0], *verb, *words))
        except CommandFailed as error:
            raise RollStopped(f"in the container {nodes[0]}: {error.said or error}") from error
