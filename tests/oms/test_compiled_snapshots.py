"""Snapshots with and without the compiled core: the same bytes, the same refusals, no objects.

d73f73d-states.msgpack.xz holds (state hash, parts) of random states, as that release made them.
"""

from __future__ import annotations

import lzma
from contextlib import nullcontext
from pathlib import Path
from random import Random

import pytest
from support.seeds import seeds
from support.twins import Twins, in_a_log, python_only
from twin_runs import script_of

from replicated_exchange import native
from replicated_exchange.cluster.codec import pack, unpack
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.native.events import PackedEvents
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.state.name_parts import pack_names, unpack_names
from replicated_exchange.oms.state.snapshots import snapshot
from replicated_exchange.oms.state.snapshots.order_parts import OrderLoader, Row
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.terms import Instruction, Terms
from replicated_exchange.oms.version import CURRENT_RULES, RULES_VERSION

with_core = pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)

PRICE = 100_0000
START = (
    (
        int(CommandKind.LOAD_REFERENCE_DATA),
        (("AAPL", 1, 100, 1, PRICE, 5_000, 10**6), ("INTC", 2, 100, 1, PRICE, 5_000, 10**6)),
        (("A", "F", 10**6, 10**14), ("B", "G", 10**6, 10**14)),
        (("S", "A"), ("T", "B")),
    ),
    (int(CommandKind.START_LEDGER), 10**9, (("A", 2, 10**14), ("B", 3, 0))),
    (int(CommandKind.SET_TRADING_STATE), "", 2, ""),
)


@pytest.fixture(params=["compiled", "python"])
def either(request):
    with python_only() if request.param == "python" else nullcontext():
        yield


def enter(name, side=1, price=PRICE, terms=(), session="S", order_type=2, tif=0):
    command = (
        CommandKind.ENTER_ORDER,
        session,
        1,
        "",
        name,
        "AAPL",
        side,
        order_type,
        tif,
        100,
        price,
    )
    return (*command, tuple(terms)) if terms else command


def machine_after(*commands):
    machine = ExchangeStateMachine()
    if native.IS_COMPILED:
        machine.apply_packed(pack((*START, *commands)), 1, 1, PackedEvents())
    else:
        machine.apply_all(unpack(pack((*START, *commands))), 1)
    return machine


def rows_of(part):
    """The rows of a part of orders; () for any other part."""
    is_packed = len(part) == 1 and type(part[0]) is bytes
    return [Row(*row) for row in unpack(part[0])] if is_packed else ()


def is_of_names(part):
    return [type(each) for each in part] == [bytes, bytes]


def test_snapshots_of_a_release_keep_their_hash_also_in_the_new_format(either):
    stored = Path(__file__).with_name("d73f73d-states.msgpack.xz").read_bytes()
    used_places = set()
    for state_hash, parts in unpack(lzma.decompress(stored)):
        machine = ExchangeStateMachine.restore(parts)
        machine.check_invariants()
        assert machine.state_hash() == state_hash
        header_hash, again = ExchangeService(machine).hashed_parts()
        again = ExchangeStateMachine.restore(unpack(pack(list(again))))
        again.check_invariants()
        assert again.state_hash() == header_hash == state_hash
        again.state.rules = CURRENT_RULES
        assert again.state_hash() != state_hash
        for listing in again.state.listings.values():
            used_places |= {place for place, orders in enumerate(listing.places()) if len(orders)}
    assert used_places == {0, 1, 2, 3, 5, 6}


def test_the_hash_that_comes_with_the_parts_is_the_state_hash(either):
    service = ExchangeService(machine_after(enter("A1"), enter("B1", side=2, session="T")))
    state_hash, parts = service.hashed_parts()
    assert (state_hash, list(parts)) == (service.state_hash(), list(service.snapshot_parts()))


def test_a_newer_version_and_newer_rules_are_refused_by_name():
    (version, (_, *counters), *head), *rest = machine_after().snapshot_parts()
    with pytest.raises(ValueError, match="it has version 6; this program reads 4 and 5"):
        ExchangeStateMachine.restore([(version + 1, "unknown"), *rest])
    newer = RULES_VERSION + 1
    with pytest.raises(ValueError, match=f"it has rules {newer}; this program has rules"):
        ExchangeStateMachine.restore([(version, (newer, *counters), *head), *rest])


@with_core
def test_records_become_no_objects_on_the_way_out_or_in(monkeypatch):
    kinds = (
        {},
        {"terms": Terms(display_qty=10, self_trade_group=7, self_trade_action=1)},
        {"terms": Terms(instructions=int(Instruction.HIDDEN))},
        {"terms": Terms(peg=1, peg_offset=-100), "order_type": ord("P")},
        {"tif": 3},
    )
    orders = [enter(f"N{n}", price=PRICE - n % 7 * 100, **kinds[n % 5]) for n in range(200)]
    machine = machine_after(*orders, enter("sale", side=2, session="T"))
    machine.state.store.compact()
    parts, state_hash = list(machine.snapshot_parts()), machine.state_hash()
    assert machine.state.store.record_counts() == (201, 0)
    monkeypatch.delattr(OrderLoader, "_named_order")
    restored = ExchangeStateMachine.restore(parts)
    assert restored.state.store.record_counts() == (201, 0)
    assert restored.state_hash() == state_hash
    held = list(restored.state.sessions["S"].open_orders.values())
    assert restored.state.store.record_counts()[1] == len(held) > 150
    assert list(restored.snapshot_parts()) == parts
    restored.check_invariants()


@with_core
@pytest.mark.parametrize("per_part", [1, 3, 17, 2_000])
def test_names_of_any_form_come_back(monkeypatch, per_part):
    monkeypatch.setattr(snapshot, "ROWS_PER_PART", per_part)
    names = [
        "a",
        "",
        "b",
        "c",
        "ab",
        "a\x7f",
        "a\0",
        "\u00e9",
        "\u00e8",
        "\u00e8a",
        "\u00e8b",
        "\ud800",
    ]
    names += [size * "x" + last for size in (62, 63, 64, 254, 70_000) for last in "12"]
    names += [f"3:{number}" for number in range(95, 135)]
    assert unpack_names(pack_names(names)) == names
    twins = Twins()
    twins.apply_all(START, 1)
    for machine in (twins.compiled, twins.reference):
        assert all(machine.state.sessions["S"].names.use(name) is not None for name in names)
    parts = twins.snapshot_parts()
    assert max(len(part[1]) for part in parts if is_of_names(part)) <= per_part
    again = Twins.restore(parts)
    assert again.snapshot_parts() == parts
    assert list(again.compiled.state.sessions["S"].names) == names


def test_counted_names_take_less_than_three_bytes():
    assert len(pack_names(f"CLIENT-{number}" for number in range(10**6, 10**6 + 1_000))) < 3_000


@pytest.mark.parametrize(
    ("name", "change", "why"),
    [
        (b"bid2", {"name": b"bid1"}, "has no name of its own"),
        (b"bid2", {"name": b"unused"}, "has no name of its own"),
        (b"bid2", {"session": 1}, "has no name of its own"),
        (b"bid2", {"session": 2}, "out of range"),
        (b"bid2", {"listing": 1}, "is not for AAPL"),
        (b"bid2", {"order_id": 1}, "same number|already in the book"),
        (b"bid1", {"renumbered": 1}, "same number|already in the book"),
        (b"bid2", {"order_id": 99}, "has a wrong number"),
        (b"bid2", {"side": 3}, "unknown kind"),
        (b"bid2", {"leaves_qty": 99}, "is not open"),
        (b"bid2", {"ord_status": 4}, "is not open"),
        (b"bid2", {"price": 0}, "price"),
        (b"bid2", {"quantity": -1}, "Expected `int` >= 0"),
        (b"bid2", {"special": (tuple(Terms(display_qty=5)), 0, 101, 0, False)}, "a wrong part"),
        (b"bid2", {"special": (tuple(Terms(instructions=1)), 0, 0, 0, False)}, "and displayed"),
        (b"ask", {"price": 2**32}, "too large for a book"),
        (b"ask", {"quantity": 2**32, "leaves_qty": 2**32}, "too large for a book"),
        (b"ask", {"price": PRICE}, "crosses the best opposite price"),
        (b"ioc", {"ord_status": 0}, "is not closed"),
        (b"ioc", {"leaves_qty": 1}, "is not closed"),
    ],
)
def test_an_order_that_contradicts_the_rest_is_refused(either, name, change, why):
    ask = enter("ask", side=2, price=PRICE + 100, session="T")
    machine = machine_after(enter("bid1"), enter("bid2"), ask, enter("ioc", tif=3))
    parts = [
        (pack([row._replace(**change) if row.name == name else row for row in rows]),)
        if (rows := rows_of(part))
        else part
        for part in machine.snapshot_parts()
    ]
    with pytest.raises(ValueError, match=why):
        ExchangeStateMachine.restore(parts)


@pytest.mark.parametrize(
    ("names", "targets"),
    [
        ([b"x", b"x"], b"\0\0"),
        ([b"x", ord("x")], b"\0\0"),
        ([ord("x"), b"y"], b"\0\0"),
        ([b"x", b"\xff"], b"\0\0"),
        (["\u00e9".encode(), ord("x")], b"\0\0"),
        ([65 * b"x", ord("y")], b"\0\0"),
        ([b"x", "y"], b"\0\0"),
        ([b"x", b"y"], b"\0\3"),
        ([b"x", b"y"], b"\0\1"),
        ([b"x"], b"\0\0"),
        ([b"x", b"y", b"z"], b"\0\0"),
    ],
)
def test_wrong_names_are_refused(either, names, targets):
    machine = machine_after()
    for name in "xy":
        machine.state.sessions["S"].names.use(name)
    parts = list(machine.snapshot_parts())
    wrong = [(pack(names), targets) if is_of_names(part) else part for part in parts]
    with pytest.raises(ValueError, match="the snapshot cannot be restored"):
        ExchangeStateMachine.restore(wrong)


def damaged(part, random):
    """A part of orders or names with another field, or with other bytes."""
    rows = rows_of(part)
    if rows and random.random() < 0.6:
        place = random.randrange(len(rows))
        rows[place] = changed(tuple(rows[place]), random)
        return (pack(rows),)
    place = random.randrange(len(part))
    data = bytearray(part[place])
    at = random.randrange(len(data))
    data[at : at + random.choice((1, 1, 1, 0, 99))] = random.randbytes(random.choice((1, 1, 0)))
    return (*part[:place], bytes(data), *part[place + 1 :])


def changed(value, random):
    if type(value) is tuple and value:
        is_nested = type(value[-1]) is tuple and value[-1] and random.random() < 0.3
        place = len(value) - 1 if is_nested else random.randrange(len(value))
        return (*value[:place], changed(value[place], random), *value[place + 1 :])
    near = (value - 1, value + 1) if type(value) is int else ()
    return random.choice((*near, *near, 0, 1, 2, -1, 255, 2**16, 2**32, 2**48, 2**64 - 1, (), ""))


def loaded(parts):
    try:
        return list(ExchangeStateMachine.restore(parts).snapshot_parts())
    except ValueError:
        return None


@with_core
@pytest.mark.parametrize("seed", seeds([0, 1, 3, 4, 5, 6]))
def test_the_core_and_python_refuse_the_same_damage_and_load_the_rest_alike(seed):
    random, machine = Random(seed), ExchangeStateMachine()
    for now_ns, command in script_of(seed, 200):
        machine.apply(in_a_log(command), now_ns)
    parts = list(machine.snapshot_parts())
    packed = [place for place, part in enumerate(parts) if rows_of(part) or is_of_names(part)]
    refused = 0
    for _ in range(100):
        place = random.choice(packed)
        wrong = [*parts[:place], damaged(parts[place], random), *parts[place + 1 :]]
        with python_only():
            expected = loaded(wrong)
        assert loaded(wrong) == expected, (rows_of(parts[place]), wrong[place])
        refused += expected is None
    assert 50 < refused < 100
