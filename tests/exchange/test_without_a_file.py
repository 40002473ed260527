"""Verbs in a folder without exchange.toml say which exchange they start or change.

Nothing here connects anywhere: the built-in defaults may be the addresses of somebody's exchange.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.folders import exchange_ids
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.supervision import supervisor


@pytest.fixture
def submitted(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> list[Any]:
    """Operator commands that verbs put through the log; the current folder is an empty one."""
    commands: list[Any] = []

    async def submit(addresses: Any, command: Any, **_: Any) -> list[Any]:
        commands.append(command)
        return []

    async def market(*_: Any, **__: Any) -> dict[str, Any]:
        return {"instruments": [{"symbol": "AAPL", "is_held": False}]}

    async def no_configuration(*_: Any, **__: Any) -> None:
        return None

    async def running(*_: Any) -> dict[int, str]:
        return {1: "0af1", 2: "0af1", 3: ""}

    monkeypatch.setattr(exchange_ids, "running_exchanges", running)
    monkeypatch.setattr(admin, "submit_operator_command", submit)
    monkeypatch.setattr(admin, "ask_leader", market)
    monkeypatch.setattr(admin, "ask_follower", no_configuration)
    monkeypatch.chdir(tmp_path)
    return commands


def run(*words: str) -> Result:
    return CliRunner().invoke(cli, list(words))


@pytest.mark.parametrize(
    "words",
    [("halt", "AAPL"), ("open",), ("resume",), ("end-day",), ("protect",), ("emergency-close",)],
    ids=" ".join,
)
def test_a_verb_that_changes_something_names_the_exchange(
    submitted: list[Any], words: tuple[str, ...]
) -> None:
    more = ["--yes"] if words == ("emergency-close",) else []
    result = run("market", *words, *more)
    assert "no ./exchange.toml: this changes exchange 0af1, whose nodes are at" in result.stderr
    assert "127.0.0.1:7101, 127.0.0.1:7102, 127.0.0.1:7103" in result.stderr
    assert len(submitted) == 1


def test_with_a_file_there_is_nothing_to_say(submitted: list[Any], tmp_path: Path) -> None:
    write_exchange_folder(tmp_path, changes={"cluster.id": '"0af1"'})
    assert run("market", "halt", "AAPL").stderr == ""
    assert len(submitted) == 1


def test_a_verb_changes_no_other_exchange_than_that_of_its_file(
    submitted: list[Any], tmp_path: Path
) -> None:
    write_exchange_folder(tmp_path, changes={"cluster.id": '"nyc-production"'})
    result = run("market", "halt", "AAPL")
    assert isinstance(result.exception, ExitWith)
    assert "belongs to exchange 0af1, but" in str(result.exception)
    assert "is of exchange nyc-production: nothing was changed" in str(result.exception)
    assert submitted == []


def test_up_says_that_it_starts_a_new_exchange(
    submitted: list[Any], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def run_nothing(self: supervisor.Supervisor) -> int:
        return 0

    monkeypatch.setattr(supervisor.Supervisor, "run", run_nothing)
    first = run("up")
    assert f"starts a NEW exchange in {tmp_path / 'data'}" in first.stderr
    assert "8 instruments, 9 FIX sessions without a password" in first.stderr
    (tmp_path / "data" / "node-1").mkdir(parents=True)
    assert f"continues the exchange in {tmp_path / 'data'}" in run("up").stderr
    write_exchange_folder(tmp_path)
    (note,) = run("up").stderr.splitlines()
    assert note.startswith("note: the nodes use no TLS")
