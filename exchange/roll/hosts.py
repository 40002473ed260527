"""The platforms from which the verb reaches the nodes itself."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.machine.processes import find_process, has_started
from replicated_exchange.exchange.roll.control import SupervisorLink
from replicated_exchange.exchange.roll.platform import (
    NotRestarted,
    RollStopped,
    ask_program,
    output_of,
)
from replicated_exchange.exchange.roll.steps import Steps
from replicated_exchange.gateway.control import Refused

_RESTART_S: Final = 60.0
"""`exchange up` kills a child long before."""


class _Direct:
    def __init__(self, config: Config, timeout_s: float, *, is_local: bool = False) -> None:
        self._config = config
        self._steps = Steps(config, timeout_s, is_local=is_local)
        self.plan, self.prepare = self._steps.plan, self._steps.prepare
        self._file = [] if config.source is None else ["--config", str(config.source)]


class Supervised(_Direct):
    """The children of `exchange up` on this machine. With `program`, they are started by that
    command of another installation from now on."""

    def __init__(self, config: Config, timeout_s: float, program: Path | None) -> None:
        super().__init__(config, timeout_s, is_local=True)
        self._program = "" if program is None else str(program.absolute())
        self._pid = 0
        try:
            self._link = SupervisorLink(config.data_dir, _RESTART_S)
        except Refused as refusal:
            raise RollStopped(str(refusal)) from refusal
        except OSError as error:
            raise RollStopped(
                f"no `exchange up` of this release answers in {config.data_dir / 'run'} "
                f"({error.strerror}). Run the roll as its user, or say how processes are "
                "restarted: --systemd, --command, --compose or --kubernetes"
            ) from error

    def close(self) -> None:
        """Let another roll start."""
        self._link.close()

    def check_program(self, name: str) -> None:
        if self._program:
            output_of([self._program, "check-config", *self._file], _RESTART_S)
            ask_program(self._program, [self._program], _RESTART_S, *self._file)

    def remedy(self, name: str) -> str:
        return (
            f"`exchange up` keeps the last program of {name}: remove the cause, or name another "
            "program with --program"
        )

    def restart(self, name: str) -> None:
        try:
            self._pid = self._link.restart(name, self._program)
        except Refused as error:
            raise NotRestarted(f"{name} was not restarted: {error}") from error
        except OSError as error:
            raise RollStopped(f"`exchange up` does not answer: {error}") from error

    def wait_for(self, name: str) -> None:
        def not_restarted(status: NodeStatus | None) -> str:
            if not Path(f"/proc/{self._pid}").exists():
                log = self._config.data_dir / "log" / f"{name}.log"
                raise RollStopped(
                    f"{name} has ended after its start: see {log} and the output of `exchange up`"
                )
            if self._config.spare_of(find_process(self._config, name)):
                return ""  # a process that waits has no mark
            return "" if has_started(self._config, name, self._pid) else "it is still starting"

        self._steps.wait_for(name, not_restarted)


class Commanded(_Direct):
    """Processes that a command restarts. In its words, {name} stands for the name of the process,
    as in p1-node-2, {id} for its number, {host} for the host of its address, and {partition}."""

    def __init__(self, config: Config, timeout_s: float, words: Sequence[str]) -> None:
        super().__init__(config, timeout_s)
        self._words = words
        self._begun_s = 0.0

    def check_program(self, name: str) -> None:
        """Only the command knows which program it starts."""

    def remedy(self, name: str) -> str:
        log = self._config.full_name(f"log/{name}.log")
        return f"Check the command, and read {log} in the data folder of its machine"

    def restart(self, name: str) -> None:
        process, words = find_process(self._config, name), list(self._words)
        values = {"name": self._config.flat_name(name), "partition": self._config.partition}
        for key, value in (values | {"id": process.number, "host": process.http.host}).items():
            words = [word.replace(f"{{{key}}}", str(value)) for word in words]
        self._begun_s = system.monotonic()
        output_of(words, self._steps.timeout_s)

    def wait_for(self, name: str) -> None:
        def not_restarted(status: NodeStatus | None) -> str:
            if status and status.get("uptime_s", 0.0) > system.monotonic() - self._begun_s:
                return "the old process still runs, so the command has not restarted it"
            return ""

        self._steps.wait_for(name, not_restarted)


class Systemd(Commanded):
    """The units exchange@NAME of this machine."""

    def __init__(self, config: Config, timeout_s: float) -> None:
        super().__init__(config, timeout_s, ("systemctl", "restart", "exchange@{name}"))

    def check_program(self, name: str) -> None:
        """A unit that starts `exchange` through another program is not checked."""
        unit = f"exchange@{self._config.flat_name(name)}"
        line = ("systemctl", "show", "--property=ExecStart", unit)
        if found := re.search(r" path=([^;]*/exchange) ;", output_of(line, _RESTART_S)):
            ask_program(found[1], [found[1]], _RESTART_S, *self._file)

    def remedy(self, name: str) -> str:
        return f"`journalctl -u exchange@{self._config.flat_name(name)}` shows its log"
