"""The public `Exchange` with several partitions, and the help of --partition."""

from __future__ import annotations

import pytest
from click.testing import CliRunner

from replicated_exchange import Exchange
from replicated_exchange.exchange.command_line.command_tree import cli
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.terminal.partition_remedies import with_partition

pytestmark = pytest.mark.slow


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


def test_a_trader_starts_and_reads_a_position_while_a_partition_is_away():
    positions = {"ACC1": {"AAPL": 5, "NVDA": 7}}
    with Exchange(start="2027-03-01T10:00", partitions=2, positions=positions) as exchange:
        assert exchange.trader().position("NVDA") == 7
        for name in ("relay", "node-1", "node-2"):
            exchange.kill(f"partition-1/{name}")
        assert [exchange.trader(name).position("AAPL") for name in ("ACC1", "ACC2")] == [5, 0]


@pytest.mark.parametrize(
    ("text", "ending"),
    [
        ("Run `exchange reset` here", "reset --partition 2` here"),
        ("Run `exchange restore BACKUP --process store`", "store --partition 2`"),
        ("/d/partition-1/x is damaged: `exchange recovery set-aside x`", "x --partition 1`"),
        ("Run `exchange reset --partition 1`", "reset --partition 1`"),
        ("partition 0 has lost events: `exchange recovery confirm-restore`", "--partition 0`"),
        ("See `exchange status`", "status`"),
    ],
)
def test_a_remedy_names_the_partition_that_it_changes(text, ending):
    assert with_partition(2, text).endswith(ending)


@pytest.mark.parametrize("count", [1, 2])
def test_the_help_has_the_option_only_where_it_is_of_use(tmp_path, monkeypatch, count):
    write_exchange_folder(tmp_path, partitions=count)
    monkeypatch.chdir(tmp_path)
    for words, has_it in (("cluster snapshot", count > 1), ("users list", False)):
        shown = CliRunner().invoke(cli, [*words.split(), "--help"])
        assert (shown.exit_code, "--partition" in shown.output) == (0, has_it)
