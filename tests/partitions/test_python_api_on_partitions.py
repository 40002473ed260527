"""The public `Exchange` with several partitions, and the help of --partition."""

from __future__ import annotations

import pytest
from click.testing import CliRunner

from exchange.command_tree import cli
from exchange.new_folder import write_exchange_folder
from replicated_exchange import Exchange


def test_the_methods_of_operators_reach_all_partitions():
    positions = {"ACC1": {"AAPL": 5, "NVDA": 7}}
    with Exchange(start="2027-03-01T10:00", partitions=2, positions=positions) as exchange:
        assert [*map(exchange.partition_of, ("AAPL", "NVDA"))] == [0, 1]
        with pytest.raises(ValueError, match="knows the instrument"):
            exchange.partition_of("NONE")
        held = exchange.run("accounts show ACC1")["positions"]
        assert {each["symbol"]: each["quantity"] for each in held} == positions["ACC1"]
        assert exchange.kill_leader(partition=1).startswith("partition-1/node-")
        assert exchange.run("market halt NVDA")["changed"] == ["NVDA"]
        assert "NVDA" in str(exchange.events(last=1, partition=1))
        assert exchange.run("book NVDA")["symbol"] == "NVDA"


@pytest.mark.parametrize("count", [1, 2])
def test_the_help_has_the_option_only_where_it_is_of_use(tmp_path, monkeypatch, count):
    write_exchange_folder(tmp_path, partitions=count)
    monkeypatch.chdir(tmp_path)
    for words, has_it in (("cluster snapshot", count > 1), ("users list", False)):
        shown = CliRunner().invoke(cli, [*words.split(), "--help"])
        assert (shown.exit_code, "--partition" in shown.output) == (0, has_it)
