"""`exchange cluster access` keeps an operator, and refuses to revoke a name that has no role."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result
from support.edited_files import set_key

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.folders import exchange_ids
from replicated_exchange.exchange.folders.certificates import certificates_of
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder

GRANTS = {
    "bob": {"role": "nobody", "sessions": []},
    "operator": {"role": "operator", "sessions": []},
    "alice": {"role": "reader", "sessions": ["*"]},
}
RUNNING = {"cluster.id": '"0af1"'}


@pytest.fixture
def submitted(monkeypatch: pytest.MonkeyPatch, tmp_path: Any) -> list[Any]:
    """Commands that the verbs put through the log of an exchange with one operator."""
    commands: list[Any] = []

    async def submit(addresses: Any, command: Any, **_: Any) -> list[Any]:
        commands.append(command)
        return []

    async def grants(*_: Any, **__: Any) -> dict[str, Any]:
        return GRANTS

    async def running(*_: Any) -> dict[int, str]:
        return {1: "0af1"}

    monkeypatch.setattr(exchange_ids, "running_exchanges", running)
    monkeypatch.setattr(admin, "submit_operator_command", submit)
    monkeypatch.setattr(admin, "grants", grants)
    monkeypatch.chdir(tmp_path)
    return commands


def run(*words: str) -> Result:
    return CliRunner().invoke(cli, ["access", *words])


@pytest.mark.parametrize(
    ("words", "problem"),
    [
        (("revoke", "operator"), "operator is the only operator"),
        (("grant", "operator", "--role", "gateway"), "operator is the only operator"),
        (("revoke", "alise"), "alise has no role"),
    ],
)
def test_a_mistake_changes_nothing(
    submitted: list[Any], words: tuple[str, ...], problem: str
) -> None:
    result = run(*words)
    assert isinstance(result.exception, ExitWith)
    assert problem in str(result.exception)
    assert submitted == []


def test_others_get_and_lose_roles(submitted: list[Any]) -> None:
    assert run("grant", "alice", "--role", "operator").exit_code == 0
    assert run("grant", "operator", "--role", "operator").exit_code == 0
    assert run("revoke", "alice").exit_code == 0
    assert [command[1:3] for command in submitted] == [
        ("alice", "operator"),
        ("operator", "operator"),
        ("alice", "nobody"),
    ]


def test_a_person_is_added_with_all_that_is_needed(submitted: list[Any], tmp_path: Path) -> None:
    changes = RUNNING | {"marketdata.glimpse_password": '"secret"'}
    write_exchange_folder(tmp_path, tls=True, changes=changes)
    assert run("add", "ann").exit_code == 0
    assert [command[1:3] for command in submitted] == [("ann", "operator")]
    folder = tmp_path / "operators" / "ann"
    files = [path for path in folder.rglob("*") if path.is_file() and path.suffix != ".pem"]
    assert {path.stat().st_mode & 0o077 for path in (*files, folder)} == {0}
    hers, ours = load(folder / "exchange.toml"), load(tmp_path / "exchange.toml")
    assert certificates_of(hers, "operator")[0].name == "client-ann"
    assert (hers.addresses, hers.cluster.id) == (ours.addresses, ours.cluster.id)
    assert (hers.instruments, hers.protection) == (ours.instruments, ours.protection)
    assert "secret" not in (folder / "exchange.toml").read_text()


@pytest.mark.parametrize(
    ("name", "problem"),
    [
        ("ann smith", "is not valid in a certificate"),
        ("../ann", "is not valid in a certificate"),
        ("fix-1", "is the name of gateway-fix"),
        ("alice", "alice already has the role reader"),
        ("bob", "the role of bob was revoked, and this would make the old certificate valid again"),
        ("ann", "Sign a certificate for the DNS name client-ann"),
    ],
)
def test_whoever_cannot_be_added_changes_nothing(
    submitted: list[Any], tmp_path: Path, name: str, problem: str
) -> None:
    write_exchange_folder(tmp_path, tls=True, changes=RUNNING)
    (tmp_path / "tls" / "ca.key").unlink()
    result = run("add", name)
    assert problem in f"{result.exception} {result.stderr}"
    assert submitted == []
    assert not (tmp_path / "operators" / name).exists()


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"tls.authority": '""'}, "exchange init other-folder --tls"),
        ({"tls.roles": "false"}, "set it to true on all nodes"),
    ],
)
def test_nobody_is_added_where_roles_do_not_count(
    submitted: list[Any], tmp_path: Path, changes: dict[str, str], problem: str
) -> None:
    path = write_exchange_folder(tmp_path, tls=True, changes=RUNNING)
    for key, value in changes.items():
        set_key(path, key, value)
    assert problem in str(run("add", "ann").exception)
    assert submitted == []
