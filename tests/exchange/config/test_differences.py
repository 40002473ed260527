"""exchange.toml is edited, and the exchange goes on with what it holds: it says so."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest
from support.edited_files import set_key
from support.embedded import (
    EmbeddedExchange,
    embedded_exchange,
    started,
    verb,
)
from support.replayed_snapshots import make_snapshot

from replicated_exchange.cluster.codec import ClientFrame, encode_batch, pack_commands
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.journal import Journal
from replicated_exchange.exchange.checks.stored_configuration import stored_configuration
from replicated_exchange.exchange.config.differences import DIFFERS, differences, unknown_sessions
from replicated_exchange.exchange.config.file import Config, load, parse
from replicated_exchange.exchange.config.protection import Protection, protection_command
from replicated_exchange.exchange.config.routing import VenueSection
from replicated_exchange.exchange.config.settings import node_settings
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.state.replicated_configuration import (
    ReplicatedConfiguration,
    replicated_configuration,
)
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import RULES_VERSION

NEW = """
[[instruments]]
symbol = "NEWCO"
reference_price = "25.00"

[[fix_sessions]]
comp_id = "CLIENT10"
account = "ACC1"
"""


def edit(path: Path) -> None:
    """What an operator changes on the second day."""
    set_key(path, "instruments.AAPL.max_quantity", "40")
    set_key(path, "accounts.ACC2.max_order_quantity", "50")
    set_key(path, "protection.pause_s", "120")
    path.write_text(path.read_text() + NEW)


def held_by(config: Config, *later: Command) -> ReplicatedConfiguration:
    """What an exchange holds that began with a configuration."""
    machine = ExchangeStateMachine()
    machine.apply_all([*node_settings(config, 1).first_commands, *later], 1)
    held = replicated_configuration(machine.state)
    assert held is not None
    return held


SAID = [
    "instruments that are in the file but not on the exchange: NEWCO: they cannot be traded; "
    "`exchange config apply` adds what is new in the file",
    "instruments.max_quantity: AAPL 40 in the file, 999999 on the exchange; `exchange config apply "
    "--changes` applies the file",
    "accounts.max_order_quantity: ACC2 50 in the file, 999999 on the exchange; `exchange "
    "config apply --changes` applies the file",
    "fix_sessions that are in the file but not on the exchange: CLIENT10: they cannot log on; "
    "`exchange config apply` adds what is new in the file",
    "protection.pause_s: 120 in the file, 300 on the exchange; `exchange market protect` "
    "applies the file",
]


def test_each_difference_names_the_key_both_values_and_what_to_do(tmp_path: Path) -> None:
    path = write_exchange_folder(tmp_path)
    held = held_by(load(path))
    assert differences(load(path), held) == []
    edit(path)
    assert differences(load(path), held) == SAID
    assert unknown_sessions(load(path), held) == {"CLIENT10"}
    config = load(path)
    command = protection_command(config.protection, config.instruments)
    assert differences(config, held_by(load(path), command)) == []


@pytest.mark.slow
def test_thousands_of_differences_are_a_sentence_for_each_key() -> None:
    instruments = [{"symbol": f"S{n}"} for n in range(8_000)]
    held = held_by(parse({"instruments": instruments}))
    edited = [
        item | {"lot_size": 100, "luld_bps": 500, "tick_size": "0.05"} for item in instruments
    ]
    found = differences(parse({"instruments": edited}), held)
    assert [sentence.partition(":")[0] for sentence in found] == [
        "instruments.tick_size",
        "instruments.lot_size",
        "instruments.luld_bps",
    ]
    assert "S0 0.05 in the file, 0.01 on the exchange, S1" in found[0]
    assert "and 7,997 more" in found[0]


def test_what_commands_have_added_matters_only_to_a_router() -> None:
    config, rows = parse({}), (("NEWCO", 100, 1, 5_0000, 1_000, 999),)
    added = (CommandKind.ADD_REFERENCE_DATA, rows, (("BULLS", "BULLS", 9, 9),), ())
    held = held_by(config, added)
    assert (len(held.instruments), held.accounts[-1][0]) == (len(config.instruments) + 1, "BULLS")
    assert differences(config, held) == []
    venues = VenueSection(name="EAST"), VenueSection(name="WEST", symbols=("*",))
    found = differences(dataclasses.replace(config, venues=venues), held)
    assert found[0].startswith("the router has no prices of NEWCO from EAST: add")


def test_each_key_of_protection_is_compared_under_its_own_name() -> None:
    levels = {f"breaker_level_{n}_bps": 100 * n for n in (1, 2, 3)}
    others = {item.name: 7 for item in dataclasses.fields(Protection) if item.name not in levels}
    instruments = [{"symbol": "AAPL", "index_weight": 1}]
    config = parse({"instruments": instruments, "protection": levels | others})
    found = differences(config, held_by(parse({"instruments": instruments})))
    assert [sentence.partition(":")[0] for sentence in found] == [
        f"protection.{item.name}" for item in dataclasses.fields(Protection)
    ]


@pytest.mark.parametrize("has_snapshot", [False, True])
def test_the_folder_of_a_stopped_node_tells_what_it_holds(
    tmp_path: Path, has_snapshot: bool
) -> None:
    config = load(write_exchange_folder(tmp_path / "x"))
    protected = parse(
        {"protection": {"pause_s": 77}, "instruments": [{"symbol": "MSFT", "luld_bps": 5}]}
    )
    entries: list[list[Command]] = [
        [*node_settings(config, 1).first_commands],
        [protection_command(protected.protection, protected.instruments)],
    ]
    folder = tmp_path / "node-1"
    journal = Journal(folder / "wal", segment_bytes=1 << 16)
    journal.add(b"\1", 1, 1)
    for index, commands in enumerate(entries, 2):
        frame = ClientFrame("", 0, 0, pack_commands(commands))
        journal.add(b"\0" + encode_batch(index, [frame], RULES_VERSION), index, 1)
    journal.flush_sync()
    (folder / "snapshots").mkdir()
    if has_snapshot:
        make_snapshot(RealDisk(), folder / "wal", folder / "snapshots", 2)
        while journal.trim(2):
            pass
    journal.setRaftCommitIndex(3)
    journal._destroy()
    assert stored_configuration(folder) == held_by(config, *entries[1])


@pytest.mark.embedded
async def test_an_exchange_that_runs_and_one_that_is_stopped_are_compared(tmp_path: Path) -> None:
    source = tmp_path / "exchange.toml"

    def check_config() -> list[str]:
        done = verb("check-config", "--config", source)
        plain, *others = done.stderr.splitlines()
        assert done.returncode == 0
        assert plain.startswith("warning: the nodes use no TLS")
        return others

    async with embedded_exchange(tmp_path):
        assert check_config() == []
    edit(source)
    expected = [f"{DIFFERS}: {sentence}" for sentence in SAID]
    stopped = check_config()
    assert stopped == [f"warning: {sentence}" for sentence in expected]
    async with started(EmbeddedExchange(load(source))) as exchange:
        assert check_config() == stopped
        rows = {row["comp_id"]: row["state"] for row in await exchange.verb("sessions")}
        assert (rows["CLIENT10"], rows["CLIENT1"]) == ("unknown", "disconnected")
        for name in ("node-1", "gateway-fix", "gateway-ouch-1"):
            log = tmp_path / "data" / "log" / f"{name}.log"
            await exchange.until(
                lambda log=log: all(sentence in log.read_text() for sentence in expected),
                f"{name} has logged each difference",
            )
