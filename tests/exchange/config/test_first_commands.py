"""A new exchange carries out all of its first commands, whose answers nobody else reads."""

from __future__ import annotations

import pytest
from support.partitioned import START_NS, plain

from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.instrument_names import first_name_commands, names_in
from replicated_exchange.exchange.config.settings import first_commands
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.service.partitions import with_names
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind

SHAPES = {
    "plain": ({}, ""),
    "without balances": ({"risk.enabled": "false"}, ""),
    "with a schedule": ({"trading_day.enabled": "true"}, ""),
    "with rules for single instruments": (
        {
            "clearing.cycles": "{AAPL = 0, TSLA = 2}",
            "clearing.penalties_bps": "{AAPL = 2, TSLA = 3}",
        },
        '\n[[instruments]]\nsymbol = "WXYZ"\nname = "Wxyz"\nreference_price = "10"\n',
    ),
}


def started(config, without=None):
    service, commands = ExchangeService(), [x for x in first_commands(config) if x[0] != without]
    events = [*service.apply(plain(service.first_commands(commands, START_NS)), START_NS, 1)]
    while command := service.continuation():
        events += service.apply([command], START_NS, len(events) + 1)
    assert not [each for each in events if each[0] == EventKind.COMMAND_REFUSED]
    return service


def names_of(*services):
    return {row[1]: row[4] for each in services for row in each.state.identifiers.rows()}


@pytest.mark.parametrize("count", [1, 2, 3])
@pytest.mark.parametrize("shape", SHAPES)
def test_no_first_command_is_refused_and_the_log_has_all_names(tmp_path, shape, count):
    changes, more = SHAPES[shape]
    path = write_exchange_folder(tmp_path, 0, changes, partitions=count)
    path.write_text(path.read_text() + more)
    config = load(path)
    services = [started(config.of_partition(number)) for number in range(count)]
    assert names_of(*services) == names_in(config) != {}


def test_a_leader_adds_the_names_only_to_a_partition_that_has_none(tmp_path):
    config = load(write_exchange_folder(tmp_path, 0, {}, partitions=2)).of_partition(1)
    old, guarded = (started(config, without=CommandKind.SET_IDENTIFIERS) for _ in range(2))
    guarded.state.proposals.approvals = 2

    def due(service):
        return with_names([*first_name_commands(config)], lambda *_: ())(service.state, 0, ())

    old.apply(plain(due(old)), START_NS, 1_000)
    assert names_of(old) == names_of(started(config)) != {}
    assert due(old) == due(guarded) == []
