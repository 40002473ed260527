"""For the tests of the bridge: histories of events, a reader of topics, and a model of the records
that shares no code with posttrade/bus."""

from __future__ import annotations

import json
import re
import sys
from collections import defaultdict
from datetime import datetime
from decimal import Decimal
from functools import cache
from pathlib import Path
from typing import NamedTuple

import msgspec
from jsonschema import Draft202012Validator

from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.matching.types import OrderType, Side, TimeInForce
from replicated_exchange.oms import events as e
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.events.table import EVENT_TYPES, decode
from replicated_exchange.oms.linked_orders import Link, LinkRole, OrderClass
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.posttrade.bus.formats import Topic
from replicated_exchange.posttrade.bus.records import Recorder

sys.path.append(str(Path(__file__).parents[1] / "oms"))  # random_commands.py

ROOT = Path(__file__).parents[2]
TOPICS = ("orders", "trades", "ticks", "dead-letters")
START_NS = 1_800_000_000_123_456_789
_OF_ORDERS = """OrderAccepted OrderExecuted OrderCanceled OrderReplaced OrderRejected CancelRejected
    OrderReduced OrderModified OrderTriggered OrderActivated OrderRestated OrderAdjusted
    OrderDelayed OrderReleased ExecutionBusted OrderRouted OrderExecutedAway"""
_CODES = {
    "side": Side,
    "order_type": OrderType,
    "time_in_force": TimeInForce,
    "ord_status": e.OrdStatus,
    "liquidity": e.Liquidity,
    "response_to": e.CancelRejectedResponseTo,
    "auction": e.TradingState,
    "trading_state": e.TradingState,
    "code": e.SystemEventCode,
    "action": ActionKind,
    "order_class": OrderClass,
    "role": LinkRole,
    "cause": e.AdjustmentCause,
}
_ABOUT_PRICES = {10, 11, 12, 13, 31, 40}
_MADE_OF_OTHERS = {"terms", "capacity", "restrictions", "parties", "origination", "attributes"}


class Seen(NamedTuple):
    """A record in a topic."""

    topic: str
    key: bytes | None
    value: dict
    partition: int = 0
    headers: dict | None = None


@cache
def random_history(seed, count, hostile=0.02):
    """A batch for each of so many random commands, and the machine after them."""
    from random_commands import commands  # noqa: PLC0415

    machine, batches, last = ExchangeStateMachine(), [], 0
    for now_ns, command in enumerate(commands(seed, count, hostile, protected=2, has_history=True)):
        if "\\ud800" in ascii(command):  # no such text can enter the log
            continue
        events = list(enumerate(map(tuple, machine.apply(command, now_ns)), last + 1))
        if events:
            last += len(events)
            position = Position(0, 1 + now_ns // 100, last)
            batches.append(ReadBatch(now_ns, START_NS + now_ns, events, position, 0))
    return batches, machine


@cache
def validator(topic):
    """Of the schema that users get."""
    schema = json.loads((ROOT / "docs" / "schemas" / f"{topic}.v1.json").read_text())
    Draft202012Validator.check_schema(schema)
    return Draft202012Validator(schema)


def validate(records):
    for record in records:
        assert record.value["type"] in validator(record.topic).schema["$defs"]
        validator(record.topic).validate(record.value)


def committed(address, prefix, isolation="read_committed"):
    """All records of the four topics, each partition in its order."""
    from confluent_kafka import Consumer, KafkaError, TopicPartition  # noqa: PLC0415  an extra

    options = {"bootstrap.servers": address, "group.id": "tests", "isolation.level": isolation}
    options |= {"enable.partition.eof": True, "enable.auto.commit": False, "log_level": 0}
    consumer, records, shared = Consumer(options | {"fetch.wait.max.ms": 10}), [], {}
    try:
        topics = consumer.list_topics(timeout=scaled(20)).topics
        names = [f"{prefix}.{topic}" for topic in TOPICS]
        left = {(name, partition) for name in names for partition in topics[name].partitions}
        consumer.assign([TopicPartition(name, partition, 0) for name, partition in left])
        while left:
            message = consumer.poll(scaled(20))
            assert message is not None, f"{left} have no end"
            if message.error():
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                left.discard((message.topic(), message.partition()))
                continue
            topic, headers = message.topic().removeprefix(f"{prefix}."), dict(message.headers())
            value = msgspec.json.decode(message.value())  # it shares the keys of all values
            assert headers.pop("type").decode() == value["type"]
            assert int(headers.pop("event_seq")) == value["event_seq"]
            headers = shared.setdefault(tuple(headers.items()), headers)
            records.append(Seen(topic, message.key(), value, message.partition(), headers))
    finally:
        consumer.close()
    return records


def accounts_of(machine):
    return {name: session.account.account for name, session in machine.state.sessions.items()}


def _defined_accounts(batches):
    events = (event for batch in batches for _, event in batch.events)
    return dict(row for one in events if one[0] == e.EventKind.SESSIONS_DEFINED for row in one[2])


def _expected(batches, accounts):
    """(topic, type, event_seq) -> time, key, and the fields as the events have them."""
    expected, symbols, sides = {}, {}, {}
    for batch in batches:
        for event_seq, plain in batch.events:
            row, event = EVENT_TYPES[plain[0]], decode(plain)
            fields = {"session": event.owner, "event_seq": event_seq} | event._asdict()
            made = []
            if row.name == "InstrumentAdded":
                symbols[event.stock_locate] = event.symbol
            if row.name in _OF_ORDERS.split():
                if "Rejected" in row.name and event.reason != e.RejectReason.UNKNOWN_SESSION:
                    fields["account"] = accounts.get(event.owner, event.account)
                made.append(("orders", row.name, fields["account"] or event.owner or "?", fields))
            elif row.name == "ExchangeRestored":
                made += [(topic, row.name, None, fields) for topic in TOPICS[:3]]
            elif row.category == "market" or row.name in (
                "CorporateActionApplied",
                "DividendCorrected",
            ):
                symbol = fields.get("symbol") or symbols.get(fields.get("stock_locate"))
                side = {"side": min(event.side, Side.SELL)} if "side" in fields else {}
                made.append(("ticks", row.name, symbol, fields | side | {"symbol": symbol}))
            if row.name == "TradeBusted":
                made.append(("trades", row.name, event.symbol, fields))
            if row.name == "OrderExecuted":
                trade = fields | {"quantity": event.last_qty, "price": event.last_price}
                both = sides.setdefault(event.match_number, {})
                both["buy" if event.side == Side.BUY else "sell"] = fields
                if len(both) == 2:
                    del sides[event.match_number]
                    made.append(("trades", "Trade", event.symbol, trade | both))
                if (liquidity := e.Liquidity(event.liquidity).name).startswith("ADDED"):
                    hidden = {} if liquidity == "ADDED" else {"order_reference_number": 0}
                    made.append(("ticks", "TradePrinted", event.symbol, trade | hidden))
            for topic, name, key, values in made:
                expected[topic, name, event_seq] = batch.time_ns, key and key.encode(), values
    return expected


def _check_fields(value, fields):
    for name, found in value.items():
        if name in ("type", "time") or name in _MADE_OF_OTHERS:
            continue
        wanted, kind = fields[name], value.get("type")
        codes = _CODES.get(name)
        if name == "reason" and kind == "TradingAction":
            assert found in ("", wanted.upper())
            continue
        if name == "reason" and kind == "OrderReduced":
            assert found == (e.CancelReason(wanted).name.lower() if wanted else "")
            continue
        if name == "reason" and type(wanted) is not str:
            codes = e.CancelReason if kind == "OrderCanceled" else e.RejectReason
        if isinstance(found, dict):
            _check_fields(found, Link(*wanted)._asdict() if name == "link" else wanted)
        elif codes is not None:
            assert (codes[found.upper()] if found[0].isalpha() else int(found)) == wanted
        elif name in ("found", "limit") and fields["reason"] in _ABOUT_PRICES:
            units = re.sub(r"\d+\.\d+", lambda at: format(Decimal(at[0] + "e4"), ".0f"), found)
            assert units == str(wanted)
        elif name in ("found", "limit"):
            assert found == str(wanted)
        elif isinstance(found, str) and not isinstance(wanted, str):
            assert Decimal(found).scaleb(8 if name.startswith("cash") else 4) == wanted, (
                name,
                value,
            )
        else:
            assert found == wanted, (name, value)


def check_records(records, batches, partitions=1, accounts=None):
    """The records are those of the events, each once and with the event's values. Each key has one
    partition, and each partition is in the order of the events. `accounts` has that of each
    session, unless the events define them."""
    expected = _expected(batches, accounts or _defined_accounts(batches))
    places = defaultdict(list)
    last, partition_of = {}, {}
    for topic, key, value, partition, _ in records:
        name = topic, value["type"], value["event_seq"]
        assert name in expected, value
        time_ns, wanted_key, fields = expected[name]
        assert key == wanted_key, value
        second, nanoseconds = value["time"][:19] + value["time"][29:], value["time"][20:29]
        assert int(datetime.fromisoformat(second).timestamp()) * 10**9 + int(nanoseconds) == time_ns
        _check_fields(value, fields)
        places[name].append(partition)
        assert last.get((topic, partition), 0) < value["event_seq"], f"{value} is late or a copy"
        last[topic, partition] = value["event_seq"]
        assert key is None or partition_of.setdefault((topic, key), partition) == partition
    assert not sorted(expected.keys() - places.keys())[:10], "these records are missing"
    for name, found in places.items():
        assert len(found) == (partitions if expected[name][1] is None else 1), name


ROOMY = dict.fromkeys(Topic, 1 << 20)


def seen(batches, recorder=None):
    records = (recorder or Recorder(ROOMY, dict)).records(batches)
    return [Seen(str(each.topic), each.key, json.loads(each.value)) for each in records]


def without_the_lost(records):
    """The rule of the manual, for each partition."""
    kept = defaultdict(list)
    for record in records:
        earlier = kept[record.topic, record.partition]
        if last := record.value.get("last_event_seq"):
            earlier[:] = [each for each in earlier if each.value["event_seq"] <= last]
        earlier.append(record)
    return [record for partition in kept.values() for record in partition]
