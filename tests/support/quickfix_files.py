"""The files of a QuickFIX client, made with the commands that its user types."""

from __future__ import annotations

import re
import shlex

from click.testing import CliRunner

from replicated_exchange.exchange.command_line.command_tree import cli


def printed(source, *words):
    """The output of `exchange sessions ...` for an exchange.toml."""
    result = CliRunner().invoke(cli, ["sessions", *words, "--config", str(source)])
    assert result.exit_code == 0, (result.output, result.exception)
    return result.stdout


def write_client_files(source, folder, name, *options):
    """Write quickfix.cfg, and run the commands that its comments give for the dictionaries."""
    settings = printed(source, "quickfix", name, *options)
    folder.mkdir(parents=True, exist_ok=True)
    for words, file in re.findall(r"^# exchange sessions (.*) > (\S+)$", settings, re.MULTILINE):
        (folder / file).write_text(printed(source, *shlex.split(words)))
    path = folder / "quickfix.cfg"
    path.write_text(settings)
    return path
