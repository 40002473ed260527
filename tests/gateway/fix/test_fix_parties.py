"""The capacity and the parties of orders reach the events, with and without the compiled core."""

from __future__ import annotations

from random import Random

import pytest
from fix_random import RandomClient, frame
from fix_twins import Twins
from jsonschema import Draft202012Validator
from support.fake_cluster import START_NS

from replicated_exchange import native
from replicated_exchange.gateway.ouch.translate import translate
from replicated_exchange.oms.attribution import Attribution, attribution_of
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.schema import as_json, json_schema
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.protocols import ouch50
from replicated_exchange.protocols.ouch50_messages import EnterOrder

pytestmark = pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)

CLIENT = [(448, "C-4711"), (447, "D"), (452, 3), (802, 1), (523, "desk 4"), (803, 24)]
ALGORITHM = [(448, "VWAP"), (447, "D"), (452, 12)]


def enter(tmp_path, version, *orders):
    """The JSON of the orders' first events, the gateway's counters, and its stored messages."""
    twins, client = Twins(tmp_path, {}), RandomClient(Random(1), 1, version)
    twins.connect("CLIENT1")
    twins.send("CLIENT1", [frame(client.logon(1, START_NS))])
    twins.run()
    for seq, more in enumerate(orders, 2):
        order = [(11, f"n{seq}"), (21, 1), (55, "AAPL"), (54, 1), (60, "20240102-09:30:00")]
        order += [(38, 100), (40, 2), (44, "99.00"), *more]
        twins.send("CLIENT1", [frame(client.message("D", order, seq, START_NS))])
        twins.run()
    first = (EventKind.ORDER_ACCEPTED, EventKind.ORDER_REJECTED)
    found = [as_json(event) for event in twins.core.cluster.events if event[0] in first]
    for each in found[:3]:
        Draft202012Validator(json_schema()).validate(each)
    return found, twins.finish(), b"".join(twins.core.stores().values())


@pytest.mark.parametrize("version", ["FIX.4.4", "FIX.5.0SP2"])
def test_capacity_and_parties_are_recorded(tmp_path, version):
    said = [(453, 2), *CLIENT, *ALGORITHM, (528, "A"), (529, "5")]
    (order, plain, rejected), _, _ = enter(tmp_path, version, said, [], [(1, "OTHER"), (528, "P")])
    assert (order["capacity"], order["restrictions"]) == ("agency", "5")
    assert order["parties"] == [
        {"id": "C-4711", "source": "D", "role": 3, "sub_ids": [["desk 4", 24]]},
        {"id": "VWAP", "source": "D", "role": 12, "sub_ids": []},
    ]
    assert not {"capacity", "parties"} & plain.keys()
    assert (rejected["type"], rejected["capacity"]) == ("OrderRejected", "principal")


def test_the_fields_of_fix_42_become_parties(tmp_path):
    said = [(47, "P"), (109, "C-1"), (439, "CLEAR")]
    (order, other), _, _ = enter(tmp_path, "FIX.4.2", said, [(47, "S")])
    assert (order["capacity"], other["capacity"]) == ("principal", "rule80a_S")
    assert [(each["id"], each["role"]) for each in order["parties"]] == [("C-1", 3), ("CLEAR", 4)]


@pytest.mark.slow
def test_orders_of_many_clients_stay_in_the_core(tmp_path):
    clients = [f"client {number}" * (1 + number % 30) for number in range(520)]
    orders = [[(453, 1), (448, name), (447, "D"), (452, 3)] for name in clients]
    found, counters, _ = enter(tmp_path, "FIX.4.4", *orders)
    assert [each["parties"][0]["id"] for each in found] == clients
    assert counters["compiled_in"] == len(clients)
    assert counters["compiled_out"] > 0.99 * counters["reports"] > len(clients)


def test_a_replace_and_a_cancel_record_their_own_parties_in_the_core(tmp_path):
    twins, client = Twins(tmp_path, {}), RandomClient(Random(1), 1, "FIX.4.4")
    twins.connect("CLIENT1")
    twins.send("CLIENT1", [frame(client.logon(1, START_NS))])
    twins.run()
    names = [*(f"trader{number}" for number in range(90)), *["x" * 1_024] * 3]
    for at, name in enumerate(names):
        msg_type = "DGF"[at % 3]
        earlier = [(41, f"n{at - 1 - (at == 92)}")] * (msg_type != "D")
        body = [(11, f"n{at}"), *earlier, (55, "AAPL"), (54, 1), (60, "20240102-09:30:00"), (38, 9)]
        body += [(40, 2), (44, "99.00")] * (msg_type != "F")
        body += [(453, 1), (448, name), (447, "P"), (452, 12)] * (msg_type != "D")
        twins.send("CLIENT1", [frame(client.message(msg_type, body, at + 2, START_NS))])
        twins.run()
    changes = (EventKind.ORDER_REPLACED, EventKind.ORDER_CANCELED)
    *answers, last = (decode(each) for each in twins.core.cluster.events if each[0] in changes)
    assert [attribution_of(each.memo).parties[0].id for each in answers] == [
        name for at, name in enumerate(names[:90]) if at % 3
    ]
    assert (last.kind, last.memo) == (EventKind.ORDER_CANCELED, b"")
    counters = twins.finish()
    assert min(counters["compiled_in"], counters["compiled_out"]) >= 90
    assert b"that describe the order take" in b"".join(twins.core.stores().values())


def test_the_parties_have_a_limit(tmp_path):
    room = 1_024 - len("F453=1|448=|447=D|452=3|")
    orders = ([(453, 1), (448, "x" * size), (447, "D"), (452, 3)] for size in (room, room + 1))
    found, _, sent = enter(tmp_path, "FIX.4.4", *orders)
    assert [len(each["parties"][0]["id"]) for each in found] == [room]
    assert b"take 1,025 bytes, and at most 1,024 are allowed" in sent


@pytest.mark.parametrize(("code", "name"), [("A", "agency"), ("R", "riskless_principal")])
def test_the_capacity_of_an_ouch_order_is_recorded(code, name):
    machine = ExchangeStateMachine()
    listed = (("AAPL", 1, 100, 1, 100_0000, 1_000, 1_000),)
    machine.apply(
        (CommandKind.LOAD_REFERENCE_DATA, listed, (("A", "F", 1_000, 10**12),), (("U", "A"),)), 1
    )
    machine.apply((CommandKind.SET_TRADING_STATE, "", 2, ""), 2)
    message = ouch50.encode(EnterOrder(1, "B", 100, "AAPL", 99_0000, "0", "Y", code, "N", "N", ""))
    accepted = as_json(machine.apply(translate(message, "U", ""), 3)[0])
    assert (accepted["type"], accepted["capacity"]) == ("OrderAccepted", name)


@pytest.mark.parametrize("memo", [b"", b"O", b"F", b"F=\x01803=1\x01x", b"U528=A", b"F\xb2=1"])
def test_any_other_memo_has_none(memo):
    assert attribution_of(memo) == Attribution()


@pytest.mark.parametrize("version", ["FIX.4.4", "FIX.5.0SP2"])
def test_the_origination_and_the_attributes_of_an_order_are_recorded(tmp_path, version):
    def said(market_making):
        return [(1724, 5), (2593, 2), (2594, 2), (2595, market_making), (2594, 4), (2595, "Y")]

    found, _, _ = enter(tmp_path, version, said("Y"), said("Y"), said("N"), [(1724, 1)])
    assert [(each["origination"], each.get("attributes")) for each in found] == [
        *((5, [2, 4]), (5, [2, 4]), (5, [4]), (1, None))
    ]
