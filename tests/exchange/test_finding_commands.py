"""How people find a command: groups, old names, hints, help and completion."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.command_line import command_index, command_reference
from replicated_exchange.exchange.command_line.command_tree import all_commands
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder


def output(*words: str) -> str:
    return CliRunner().invoke(cli, words, prog_name="exchange").output


def test_the_generated_files_are_up_to_date():
    for path, text in command_reference.files().items():
        assert path.read_text() == text, (
            "run: python -m replicated_exchange.exchange.command_line.command_reference"
        )


def test_the_help_fits_one_screen_and_names_every_command():
    lines = output("--help").splitlines()
    assert len(lines) < 24  # the prompt needs a line, too
    assert max(map(len, lines)) <= 80
    listed = [*command_index.FIRST_COMMANDS, *" ".join(command_index.SUBJECTS.values()).split()]
    assert sorted(listed) == [name for name in all_commands() if " " not in name]
    assert set(listed) <= set(" ".join(lines).split())


@pytest.mark.parametrize(("old", "new"), command_index.OLD_NAMES.items())
def test_an_old_name_is_the_new_command(old, new):
    assert output(*old.split(), "--help").startswith(f"Usage: exchange {new} ")
    assert old not in all_commands()


def test_the_first_word_of_an_old_name_kills_nothing():
    assert CliRunner().invoke(cli, ["kill"]).exit_code == 2
    assert output("kill", "--help") == output("cluster", "kill-leader", "--help")


@pytest.mark.slow
def test_no_help_says_verb():
    texts = {name: output(*name.split(), "--help").lower() for name in all_commands()}
    assert [name for name, text in texts.items() if re.search(r"\bverbs?\b", text)] == []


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
        ("stop", "`exchange down` stops the exchange"),
        ("kill", "`exchange cluster kill-leader`, `exchange risk kill-switch` or"),
        ("check-cofnig", "Did you mean `exchange config check`?"),
        ("cluster node", "Did you mean `exchange cluster nodes`?"),
        ("records alerts", "Did you mean `exchange compliance alerts`"),
        ("bots", "Did you mean `exchange sim traders` or `exchange backtest`?"),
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


def test_each_synonym_names_commands():
    named = {name for names in command_index._SYNONYMS.values() for name in names}
    assert named <= set(all_commands())


@pytest.mark.parametrize("words", ["", "market", "market halt", "nodes list", "kill leader"])
def test_the_command_help_prints_what_the_option_prints(words):
    assert output("help", *words.split()) == output(*words.split(), "--help")


def test_a_split_has_both_names():
    assert "Example: exchange market split" in output("market", "split", "--help")
    assert "Example: exchange instruments split" in output("instruments", "split", "--help")


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("bash"), reason="needs bash")
@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ("market ha", "halt"),
        ("kill-switch --status red", "reducing"),
        ("risk reinstate --fi", "--firm"),
    ],
)
def test_bash_completes_commands_options_and_choices(typed, offered, tmp_path):
    """A damaged exchange.toml in the folder does not disturb it."""
    (tmp_path / "exchange.toml").write_text("[")
    script = output("completion", "bash") + (
        f"\nCOMP_WORDS=(exchange {typed}); COMP_CWORD={len(typed.split())}\n"
        '_exchange_completion exchange; echo "${COMPREPLY[@]}"'
    )
    path = {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    shown = subprocess.check_output(["bash", "-c", script], cwd=tmp_path, env=os.environ | path)
    assert shown.decode().split() == [offered]


_LOADS = """
import contextlib, io, json, os, sys
from replicated_exchange.exchange.exit_codes import exit_code_of

loaded = {}
for words, typed in json.load(sys.stdin):
    if typed is not None:
        os.environ.update(_EXCHANGE_COMPLETE="bash_complete", COMP_WORDS=f"exchange {typed}")
        os.environ["COMP_CWORD"] = str(len(typed.split()) + 1)
    with contextlib.redirect_stdout(io.TextIOWrapper(io.BytesIO())) as stdout:
        with contextlib.suppress(SystemExit):
            exit_code_of(words)
        stdout.flush()
        assert stdout.buffer.getvalue().strip(), (words, typed)
    os.environ.pop("_EXCHANGE_COMPLETE", None)
    for name in sys.modules:
        loaded.setdefault(name, " ".join(words) or f"completion of {typed!r}")
print(json.dumps(loaded))
"""
_HEAVY = {"aiohttp", "rich", "cryptography", "textual", "numpy", "matplotlib", "pyarrow", "boto3"}
_HEAVY |= {
    "psycopg",
    "pysyncobj",
    "joserfc",
    "confluent_kafka",
    "replicated_exchange.oms.state_machine",
}


def loaded_by(*commands, completions=(), folder=None):
    """The modules of a new process, each with the first of these commands that has loaded it."""
    runs = [(each.split(), None) for each in commands] + [([], each) for each in completions]
    line = [sys.executable, "-c", _LOADS]
    return json.loads(subprocess.check_output(line, input=json.dumps(runs), text=True, cwd=folder))


def among(loaded, names):
    return {name: loaded[name] for name in names if name in loaded}


def test_help_version_and_the_completion_of_names_load_no_command():
    groups = [name for name, each in all_commands().items() if isinstance(each, click.Group)]
    helps = [f"{name} --help" for name in command_index.GROUPS]
    loaded = loaded_by("--help", "--version", *helps, completions=["", *groups])
    ours = ("cluster", "oms", "exchange.commands", "commands", "harness")
    assert not among(loaded, {*_HEAVY, "asyncio", *(f"replicated_exchange.{n}" for n in ours)})


@pytest.mark.slow
def test_the_help_of_a_command_loads_no_heavy_library():
    assert not among(loaded_by(*(f"{name} --help" for name in all_commands())), _HEAVY)


@pytest.mark.slow
def test_status_loads_little(tmp_path):
    """The configuration imports commands and events from their own modules (oms/exports.py)."""
    write_exchange_folder(tmp_path, base_port=free_base_port())
    slow = {
        "replicated_exchange.oms.commands.all_names",
        "replicated_exchange.oms.events.all_names",
        "replicated_exchange.oms.accounts.ledger",
        "crc32c",
    }
    loaded = loaded_by("status", folder=tmp_path)
    assert "replicated_exchange.exchange.commands.status" in loaded
    assert not among(
        loaded, {*_HEAVY, *slow, "replicated_exchange.exchange.commands.market.market"}
    )


def test_a_module_of_commands_or_events_can_be_imported_first():
    """One that needed its whole package would be exported before it has defined its names."""
    program = (
        "import replicated_exchange.oms.commands.all_names\n"
        "import replicated_exchange.oms.events.all_names\n"
        "assert '__getattr__' in vars(replicated_exchange.oms.commands)\n"
        "assert '__getattr__' in vars(replicated_exchange.oms.events)"
    )
    subprocess.run([sys.executable, "-c", program], check=True)
