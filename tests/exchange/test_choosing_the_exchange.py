"""All commands choose their exchange in one way (docs/reference/command-line.md)."""

from __future__ import annotations

import os

import click
import pytest
from support.all_commands import all_parameters, chosen

from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands import options
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.terminal.output import config_words


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "day1" / "data" / "log").mkdir(parents=True)
    (tmp_path / "day1" / "exchange.toml").write_text("base_port = 14000\n")
    return tmp_path / "day1"


def test_each_command_has_the_one_option_under_both_names(folder, monkeypatch):
    monkeypatch.setattr(options, "_chosen", lambda path: path)
    found = [each for each in all_parameters() if "--config" in each[2].opts]
    assert len(found) > 150
    for name, command, parameter in found:
        assert parameter.opts == ["--config"], name
        for option in ("--config", "--dir"):
            assert chosen(command, option, folder)["config"] == folder, name


def test_a_folder_stands_for_its_file(folder):
    assert load(folder).source == load(folder / "exchange.toml").source == folder / "exchange.toml"
    with pytest.raises(ConfigError, match=r"data/exchange\.toml: cannot be read"):
        load(folder / "data")  # a name is never the start of a search


def test_up_takes_the_folder_as_an_argument_but_not_twice(folder):
    up = cli.get_command(click.Context(cli), "up")
    assert chosen(up, folder)["config"].base_port == 14000
    for words, names in ((["--dir", "a"], "--config and --dir"), (["a"], "--config and DIR")):
        with pytest.raises(click.UsageError, match=f"{names} exclude each other"):
            up.make_context("up", ["--config", str(folder), *words])


def test_the_nearest_parent_decides_and_is_named(folder, monkeypatch, capsys):
    (folder.parent / "exchange.toml").write_text("base_port = 15000\n")
    monkeypatch.chdir(folder / "data" / "log")
    config = chosen(cli.get_command(click.Context(cli), "status"))["config"]
    assert (config.base_port, config.data_dir) == (14000, folder / "data")
    assert capsys.readouterr().err == f"using {folder / 'exchange.toml'}\n"
    assert config_words(config) == ""


def test_an_exchange_with_built_in_defaults_ends_the_search(folder, monkeypatch):
    (folder / "old" / "data" / "node-1" / "wal").mkdir(parents=True)
    for place in (folder / "old", folder / "old" / "data"):
        monkeypatch.chdir(place)
        assert (load(None).source, load(None).data_dir) == (None, folder / "old" / "data")


def test_a_link_to_nothing_is_not_passed_over(folder, monkeypatch):
    (folder / "data" / "exchange.toml").symlink_to("missing.toml")
    monkeypatch.chdir(folder / "data")
    with pytest.raises(ConfigError, match="cannot be read"):
        load(None)


def test_the_file_of_another_user_in_a_parent_must_be_named(folder, monkeypatch):
    if os.geteuid() == 0:
        os.chown(folder / "exchange.toml", 4242, -1)
    monkeypatch.setattr(os, "geteuid", lambda: 4243)
    monkeypatch.chdir(folder / "data")
    with pytest.raises(ConfigError, match=f"belongs to another user.*--config {folder}"):
        load(None)
    assert load(folder).base_port == 14000
    monkeypatch.chdir(folder)
    assert load(None).base_port == 14000
