"""[routing] and [[venues]] of exchange.toml, and who may speak for the router."""

from __future__ import annotations

import re
import tomllib
from contextlib import nullcontext
from pathlib import Path

import pytest

from replicated_exchange.cluster.client_port.submissions import reader_of
from replicated_exchange.cluster.codec import (
    OPERATE,
    ClientFrame,
    encode_batch,
    pack_commands,
    unpack_commands,
)
from replicated_exchange.cluster.members.access import Denied, Grant, Role, check_submission
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.replication.upgrades import TooNew, Upgrades
from replicated_exchange.exchange.config.differences import has_other_routing
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.exposure import findings
from replicated_exchange.exchange.config.file import parse
from replicated_exchange.exchange.config.routing import routing_command
from replicated_exchange.exchange.config.settings import first_commands, first_grants
from replicated_exchange.exchange.config.warnings import exchange_warnings
from replicated_exchange.exchange.service.replicated import ExchangeService as Service
from replicated_exchange.exchange.service.user_access import UserAccess
from replicated_exchange.oms.commands import CommandKind, FullCorrectChildFill
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.operators.routing import routing_facts, routing_metrics
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.replicated_configuration import replicated_configuration
from replicated_exchange.oms.state_machine import ExchangeStateMachine

FILE = """
[addresses]
router_http = "127.0.0.1:9206"
[routing]
protection = true
[[venues]]
name = "B"
address = "127.0.0.1:9001"
fee = "-0.002"
"""


def config_of(text: str):
    return parse(tomllib.loads(text))


def test_the_exchange_accepts_the_venues_of_a_file():
    config = config_of(FILE)
    events = ExchangeStateMachine().apply(routing_command(config.routing, config.venues), 1)
    assert events == [(EventKind.ROUTING_SET, "", True, 5_000, (("B", -2_000, 0),))]


def test_round_lots_reach_the_exchange_and_a_file_without_any_is_warned():
    keys = 'true\nround_lot = 100\nround_lots = {MSFT = 40, "BRK.A" = 1}'
    old, new, machine = (
        config_of(FILE),
        config_of(FILE.replace("true", keys)),
        ExchangeStateMachine(),
    )
    machine.apply((CommandKind.LOAD_REFERENCE_DATA, (), (), ()), 1)
    machine.apply(routing_command(new.routing, new.venues), 1)
    assert machine.state.routing.round_lots == {"": 100, "BRK.A": 1, "MSFT": 40}
    facts = routing_facts(machine.state, "")
    assert facts["default_round_lot_qty"] == 100
    assert facts["round_lot_qty"] == {"BRK.A": 1, "MSFT": 40}
    held = replicated_configuration(machine.state)
    assert [has_other_routing(each, held) for each in (old, new)] == [True, False]
    assert ["round_lot" in " ".join(exchange_warnings(each)) for each in (old, new)] == [
        True,
        False,
    ]


@pytest.mark.parametrize(("rules", "round_lots"), [(5, {}), (6, {"": 100})])
def test_a_new_exchange_with_a_round_lot_has_its_venues_under_both_rules(rules, round_lots):
    config, replica = config_of(FILE.replace("true", "true\nround_lot = 100")), Replica(Service())
    replica.apply(1, 1, encode_batch(1, [], rules))
    upgrades = Upgrades(replica, None, None)
    known = upgrades.known_among(replica.service.first_commands([*first_commands(config)], 2), 1)
    replica.apply(2, 1, encode_batch(2, [ClientFrame("", 0, 0, pack_commands(known))], rules))
    routing = replica.service.state.routing
    assert (list(routing.venues), routing.protects, routing.round_lots) == (["B"], True, round_lots)
    given = pack_commands([(OPERATE, "ann", "", routing_command(config.routing, config.venues))])
    with pytest.raises(TooNew, match="upgrade --finish") if rules == 5 else nullcontext():
        upgrades.admitted(given, 1)


@pytest.mark.parametrize(
    ("rules", "kind", "length"),
    [
        (5, CommandKind.FILL_CHILD, 7),
        (7, CommandKind.CORRECT_CHILD_FILL, 8),
        (8, CommandKind.CORRECT_CHILD_FILL, 10),
    ],
)
def test_a_venues_bust_enters_the_log_in_a_form_that_all_nodes_know(rules, kind, length):
    replica = Replica(Service())
    replica.apply(1, 1, encode_batch(1, [], rules))
    bust = FullCorrectChildFill(
        CommandKind.CORRECT_CHILD_FILL, "router=venues", "B", 1, "X2", "X1", 0, 0, 20, 40
    )
    sent = pack_commands([bust])
    reader_of(Service)(sent)
    [logged] = unpack_commands(Upgrades(replica, None, None).admitted(sent, 1))
    assert (logged[0], len(logged)) == (kind, length)


@pytest.mark.parametrize(
    ("right", "wrong", "key"),
    [
        ('router_http = "127.0.0.1:9206"', "", "addresses.router_http"),
        ('"B"', '"b/.."', "name"),
        ("protection = true", "round_lot = 1001", "routing.round_lot"),
        ("protection = true", "round_lots = {AAPL = 0}", "routing.round_lots"),
        ("protection = true", "round_lots = {BRK.A = 1}", "routing.round_lots"),
        ("protection = true", 'round_lots = {"" = 1}', "routing.round_lots"),
        ("protection = true", "round_lots = 100", "routing.round_lots"),
        ('address = "127.0.0.1:9001"', "", "venues.B.address"),
        ('"-0.002"', '"0,002"', "fee"),
        ('"-0.002"', '"6%"', "fee"),
        ('fee = "-0.002"', 'tls_certificate = "own.pem"', "venues.B.tls_authority"),
    ],
)
def test_a_wrong_venue_is_refused_with_its_key(right, wrong, key):
    with pytest.raises(ConfigError, match=f"{key}: "):
        config_of(FILE.replace(right, wrong))


def test_a_venue_has_its_own_symbols_and_tags():
    more = 'symbol_map = ["BRK.B=BRK 65=B", "BF.B=BF B"]\norder_tags = ["453=1", "448=A=B"]'
    (venue,) = config_of(FILE + more).venues
    assert venue.symbol_map == (("BRK.B", "BRK", "B"), ("BF.B", "BF B", ""))
    assert venue.order_tags == ((453, "1"), (448, "A=B"))


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        ('symbol_map = ["META"]', "'META' is not OURS=THEIRS"),
        ('symbol_map = ["A=X", "A=Y"]', "our symbol A stands for two"),
        ('symbol_map = ["A=X"]\nsymbols = ["A", "X"]', "the venue's symbol X stands for two"),
        ('symbol_map = ["A=X"]\nsymbols = ["C"]', "A is not in venues.B.symbols"),
        ('order_tags = ["9303"]', "'9303' is not TAG=VALUE"),
        ('order_tags = ["38=1"]', "tag 38 is set by the router"),
        ('order_tags = ["528=A"]', "set capacity instead"),
        ('logon_tags = ["115=F"]', "move it to header_tags"),
        ('header_tags = ["18=6"]', "is no header field"),
        ('capacity = "A"', 'is not one of "agency"'),
    ],
)
def test_wrong_symbols_and_tags_are_refused_with_the_remedy(line, problem):
    with pytest.raises(ConfigError, match=re.escape(problem)):
        config_of(FILE + line)


def test_a_venue_on_another_machine_needs_tls():
    found = findings(config_of(FILE.replace("127.0.0.1:9001", "venue.example:9001")))
    assert ["venues.B.tls_authority" in each.text for each in found if each.is_unsafe] == [True]


def test_only_a_grant_that_names_the_router_may_report_fills():
    access = UserAccess(ExchangeState())
    check_submission("router", first_grants(config_of(FILE))["router"], {OF_THE_ROUTER}, access)
    for role in (Role.GATEWAY, Role.RECORDER, Role.WEB, Role.OPERATOR):
        with pytest.raises(Denied):
            check_submission("other", Grant(role, ("*",)), {OF_THE_ROUTER}, access)


def test_the_end_of_a_child_and_the_bust_of_its_fill_take_two_operators():
    machine, router = ExchangeStateMachine(), (OF_THE_ROUTER, "B")
    routable = 0, 0, 0, 0, 0, 32
    listed = (("AAPL", 1, 100, 1, 100_0000, 1_000, 999),)
    for command in (
        (CommandKind.LOAD_REFERENCE_DATA, listed, (("A", "F", 999, 10**15),), (("S", "A"),)),
        (CommandKind.SET_ROUTING, False, 100, (("B", 0, 0),)),
        (CommandKind.RESUME_TRADING, "", ""),
        (CommandKind.SET_APPROVALS, 2),
        (CommandKind.REPORT_VENUE, *router, True, 0, (("AAPL", 0, 0, 100_0000, 10),)),
        (CommandKind.ENTER_ORDER, "S", 1, "", "A1", "AAPL", 1, 2, 3, 10, 100_0000, routable),
    ):
        machine.apply(command, 1)
    for operator, command, open_children in (
        ("ann", (CommandKind.RESOLVE_CHILD, 2, 4, 100_0000), [2]),
        ("ann", (CommandKind.APPROVE_CHANGE, 1, True), [2]),
        ("bob", (CommandKind.APPROVE_CHANGE, 1, True), []),
    ):
        machine.state.operator = operator
        machine.apply(command, 10**9)
        assert list(machine.state.routing.children) == open_children
    for operator, command, shares in (
        ("ann", (CommandKind.CORRECT_FILL, 1, 0, 0), 4),
        ("ann", (CommandKind.APPROVE_CHANGE, 2, True), 4),
        ("bob", (CommandKind.APPROVE_CHANGE, 2, True), 0),
    ):
        machine.state.operator = operator
        machine.apply(command, 10**9)
        assert machine.state.venue_fills.by_number[1].quantity == shares


def test_the_nodes_have_the_metrics_of_the_alerts_only_while_there_are_venues():
    rules = (Path(__file__).parents[3] / "deploy/monitoring/exchange-rules.yml").read_text()
    used = set(re.findall(r"exchange_node_(\w*(?:children|venue)\w*)", rules))
    machine = ExchangeStateMachine()
    for venues, names in (((), set()), ((("B", 0, 0),), {"open_children", *used}), ((), set())):
        machine.apply((CommandKind.SET_ROUTING, False, 5_000, venues), 1)
        assert {name for name, *_ in routing_metrics(machine.state)} == names
