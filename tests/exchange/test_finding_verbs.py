"""How people find a verb: groups, hints, help and completion."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from exchange import verb_index
from exchange.cli import cli


def output(*words: str) -> str:
    return CliRunner().invoke(cli, words, prog_name="exchange").output


def test_every_verb_has_a_group():
    groups = dict(verb_index.grouped(cli.list_commands(click.Context(cli))))
    assert "Other" not in groups, "add these verbs to GROUPS of exchange/verb_index.py"


def test_the_help_starts_with_the_verbs_of_the_first_hour():
    listed = output("--help").partition("Start:\n")[2]
    assert [line.split()[0] for line in listed.splitlines()[:3]] == ["demo", "init", "up"]


@pytest.mark.parametrize(
    ("typed", "answer"),
    [
        ("halt AAPL", "Did you mean `exchange market halt`?"),
        ("deposit ACC1 5", "Did you mean `exchange accounts deposit`?"),
        ("market dividend AAPL 1", "Did you mean `exchange instruments dividend`?"),
        ("instruments halt AAPL", "Did you mean `exchange market halt`?"),
        ("account list", "Did you mean `exchange accounts`?"),
        ("STATUS", "Did you mean `exchange status`?"),
        ("stauts", "Did you mean `exchange status`?"),
        ("market resme", "Did you mean `exchange market resume`?"),
        ("start", "Did you mean `exchange up`?"),
        ("symbols", "`exchange instruments list` or `exchange instruments add`?"),
        ("down", "Press Ctrl-C where `exchange up` runs"),
        ("xyzzy", "`exchange --help` lists the commands."),
        ("competition start", "`exchange competition --help` lists the commands."),
        ("fees xyzzy", "`exchange fees --help` lists the commands."),
        ("help hlat", "No such command 'hlat'."),
    ],
)
def test_a_guess_is_answered_with_what_to_type(typed, answer):
    result = CliRunner().invoke(cli, typed.split(), prog_name="exchange")
    assert result.exit_code == 2
    assert answer in result.output


@pytest.mark.parametrize("words", ["", "market", "market halt"])
def test_the_verb_help_prints_what_the_option_prints(words):
    assert output("help", *words.split()) == output(*words.split(), "--help")


def test_a_split_has_both_names():
    assert "Example: exchange market split" in output("market", "split", "--help")
    assert "Example: exchange instruments split" in output("instruments", "split", "--help")


@pytest.mark.skipif(not shutil.which("bash"), reason="needs bash")
@pytest.mark.parametrize(
    ("typed", "offered"),
    [("market ha", "halt"), ("kill-switch --status red", "reducing"), ("reinstate --fi", "--firm")],
)
def test_bash_completes_verbs_options_and_choices(typed, offered, tmp_path):
    """A damaged exchange.toml in the folder does not disturb it."""
    (tmp_path / "exchange.toml").write_text("[")
    script = output("completion", "bash") + (
        f"\nCOMP_WORDS=(exchange {typed}); COMP_CWORD={len(typed.split())}\n"
        '_exchange_completion exchange; echo "${COMPREPLY[@]}"'
    )
    path = {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    shown = subprocess.check_output(["bash", "-c", script], cwd=tmp_path, env=os.environ | path)
    assert shown.decode().split() == [offered]
