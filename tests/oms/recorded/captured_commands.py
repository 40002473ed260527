"""Collects the commands that state machines get, as scripts that start at an empty exchange.

As a plugin of pytest, it writes the scripts of all tests to the file that `--scripts` names. Only
commands and times are kept, so whatever a test patches or asserts has no part in a recorded log.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from unittest.mock import patch

import msgpack
import pytest
from recorded_logs import GRANT, OPERATE

from replicated_exchange.cluster.codec import pack, unpack
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.state_machine import ExchangeStateMachine

Script = list[tuple[int, tuple[tuple, ...]]]
"""The time and the commands of each entry."""


@contextmanager
def capturing(most_commands: int | None = None) -> Iterator[list[Script]]:
    """Yield a list that has the scripts afterwards. A restored machine continues the script of the
    latest snapshot. A test is skipped once it has given `most_commands` to one machine."""
    machines: dict[ExchangeStateMachine, Script] = {}
    at_snapshot: Script = []
    real = dict(vars(ExchangeStateMachine))

    def note(machine, commands, now_ns) -> None:
        script = machines.setdefault(machine, [])
        count = len(commands) + (sum(len(each) for _, each in script) if most_commands else 0)
        if most_commands and count > most_commands:
            pytest.skip("the script is long enough")
        try:
            script.append((now_ns, unpack(pack([_as_logged(machine, each) for each in commands]))))
        except (OverflowError, TypeError, ValueError):
            return  # no log can hold these values

    def apply_all(machine, commands, now_ns, *more, **named):
        note(machine, commands := list(commands), now_ns)
        return real["apply_all"](machine, commands, now_ns, *more, **named)

    def apply_packed(machine, commands, now_ns, *more):
        note(machine, unpack(commands), now_ns)
        real["apply_packed"](machine, commands, now_ns, *more)

    def snapshot_parts(machine):
        at_snapshot[:] = machines.get(machine, ())
        return real["snapshot_parts"](machine)

    @classmethod
    def restore(cls, parts):
        machine = real["restore"].__func__(cls, parts)
        machines[machine] = list(at_snapshot)
        return machine

    def check_invariants(machine) -> None:
        """They take most of the time of a story."""

    scripts: list[Script] = []
    with ExitStack() as patches:
        for each in (apply_all, apply_packed, snapshot_parts, restore, check_invariants):
            if each.__name__ in real:
                patches.enter_context(patch.object(ExchangeStateMachine, each.__name__, each))
        try:
            yield scripts
        finally:
            for script in sorted(filter(None, machines.values()), key=len, reverse=True):
                if not any(longer[: len(script)] == script for longer in scripts):
                    scripts.append(script)


def _as_logged(machine: ExchangeStateMachine, command: tuple) -> tuple:
    """A test names an operator in the state, and a log names it around the command."""
    state = machine.state
    if command[0] == getattr(CommandKind, "GRANT_ROLE", None):
        command = GRANT, *command[1:]
    elif not getattr(state, "operator", ""):
        return command
    certificate = getattr(state, "certificate", "")
    operated = OPERATE, state.operator, getattr(state, "reason", ""), command
    return (*operated, certificate) if certificate else operated


_OF_ONE_FUNCTION = 8
"""Scripts that are kept of a test function with many variants. All stories are kept."""
_of_tests: dict[str, Script] = {}
_scripts_of: Counter[str] = Counter()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--scripts", type=Path, required=True)
    parser.addoption("--most-commands", type=int, required=True)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item):
    with capturing(item.config.getoption("--most-commands")) as scripts:
        result = yield
    name, function = f"{item.path.stem}::{item.name}", item.nodeid.partition("[")[0]
    for number, script in enumerate(scripts, 1):
        _scripts_of[function] += 1
        if _scripts_of[function] <= _OF_ONE_FUNCTION or "test_exchange_scripts" in function:
            _of_tests[name if number == 1 else f"{name} {number}"] = script
    return result


def pytest_sessionfinish(session: pytest.Session) -> None:
    session.config.getoption("--scripts").write_bytes(msgpack.packb(_of_tests))
