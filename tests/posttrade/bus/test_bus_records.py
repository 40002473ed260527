"""The records of the bridge, its bookmark and its settings, without a broker."""

from __future__ import annotations

import json
import sys
from base64 import b64decode
from collections import Counter
from decimal import Decimal
from typing import get_type_hints

import pytest
from bus_lab import (
    ROOMY,
    START_NS,
    accounts_of,
    check_records,
    random_history,
    seen,
    validate,
    validator,
)

from replicated_exchange.cluster.codec import unpack
from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.exposure import findings
from replicated_exchange.exchange.config.file import parse
from replicated_exchange.oms import events as e
from replicated_exchange.oms.commands import QueryBook
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import Category, kinds_of
from replicated_exchange.oms.handlers.queries import query_book
from replicated_exchange.oms.queries.standing import session_accounts
from replicated_exchange.oms.terms import Terms
from replicated_exchange.posttrade.bus import bookmark as bookmarks
from replicated_exchange.posttrade.bus.bookmark import Bookmark
from replicated_exchange.posttrade.bus.bridge import Bridge
from replicated_exchange.posttrade.bus.formats import RECORDS, Topic, json_schema
from replicated_exchange.posttrade.bus.records import (
    KINDS,
    OVERHEAD_BYTES,
    SMALLEST_LIMIT_BYTES,
    FirstSide,
    Recorder,
)
from replicated_exchange.posttrade.bus.settings import BusSettings
from replicated_exchange.posttrade.consumer import Unavailable

ACCEPTED = e.OrderAccepted(
    1, "C1", "a", 7, "ACC1", "AAPL", 1, 2, 0, 100, 1_000_500, 0, 100, 0, 0, 7
)
BOUGHT = e.OrderExecuted(2, *ACCEPTED[1:16], 100, 1_000_500, 9, 1, (), -205)
SOLD = BOUGHT._replace(owner="C2", account="ACC2", side=5, liquidity=2, fee=3_000)
RESTORED = e.ExchangeRestored(EventKind.EXCHANGE_RESTORED, "", False, 5, 0, 0)


def batch(*events, first=1, epoch=1):
    numbered = list(enumerate(events, first))
    return ReadBatch(0, START_NS + first, numbered, Position(0, epoch, numbered[-1][0]), 0)


def values(*events, recorder=None):
    records = seen([batch(*events)], recorder)
    validate(records)
    return [record.value for record in records]


@pytest.mark.parametrize("topic", Topic)
def test_the_schemas_in_the_manual_are_those_of_the_program(topic):
    advice = f"exchange records events schema --topic {topic} > docs/schemas/{topic}.v1.json"
    assert validator(topic).schema == json_schema(topic), advice


@pytest.mark.slow
@pytest.mark.parametrize("seed", [3, 4])
def test_records_have_the_values_of_their_events_and_fit_their_schemas(seed):
    batches, machine = random_history(seed, 700)

    def account_of(session):
        return dict(session_accounts(machine.state, "*", session)).get(session, "")

    records = seen(batches, Recorder(ROOMY, dict, None, account_of))
    check_records(records, batches, accounts=accounts_of(machine))
    validate(records)
    types = {record.value["type"] for record in records}
    assert types >= {"Trade", "TradePrinted", "TradeBusted", "OrderRejected", "BookReplaced"}


def test_every_market_event_has_a_record_and_no_answer_or_secret_has_one():
    assert kinds_of([Category.MARKET]) <= KINDS
    assert KINDS.isdisjoint(kinds_of([Category.ANSWER, Category.SECRET]))


def test_every_type_of_record_can_be_made():
    """Random runs do not meet the rare ones."""
    samples = {int: 1, str: "X", bool: True, bytes: b"", int | str: 1}
    events = []
    for name in sorted({name for types in RECORDS.values() for name in types}):
        if event_class := getattr(e, name, None):
            hints = list(get_type_hints(event_class).values())[1:]
            kind = next(kind for kind in EventKind if kind.name.title().replace("_", "") == name)
            events.append((int(kind), *(samples.get(hint, ()) for hint in hints)))
    batches = [batch((20, "", "X", 1, 1, 1, 1), *events)]
    records = seen(batches, Recorder(ROOMY, lambda: {1: "X"}))
    check_records(records, batches)
    validate(records)
    assert {record.value["type"] for record in records} >= RECORDS[Topic.TICKS].keys()


@pytest.mark.parametrize(
    "change", [{"price": 100.05}, {"price": "1e3"}, {"quantity": "100"}, {"side": 1}]
)
def test_the_schema_refuses_other_forms(change):
    (value,) = values(ACCEPTED)
    assert not validator("orders").is_valid(value | change)


@pytest.mark.parametrize("number", range(5, 9))
def test_the_ticks_rebuild_the_displayed_books(number):
    batches, machine = random_history(number, 600, hostile=0)
    orders = {}
    for topic, _, tick, *_ in seen(batches):
        kind, number = tick["type"], tick.get("order_reference_number")
        if topic != "ticks":
            continue
        if kind == "BookAdded":
            orders[number] = [tick["symbol"], tick["side"], tick["price"], tick["quantity"]]
        elif kind == "BookReplaced":
            place = orders.pop(tick["original_reference_number"])[:2]
            orders[tick["new_reference_number"]] = [*place, tick["price"], tick["quantity"]]
        elif kind == "BookDeleted":
            del orders[number]
        elif number:
            orders[number][3] -= tick.get("canceled_qty", tick.get("quantity"))
    levels = Counter()
    for symbol, side, price, quantity in orders.values():
        levels[symbol, side == "buy", Decimal(price) * 10_000] += quantity
    expected, session = Counter(), next(iter(machine.state.sessions))
    for symbol in machine.state.listings:
        (book,) = query_book(machine.state, QueryBook(0, session, 0, "r", symbol, 0))
        for is_buy, side in ((True, book[6]), (False, book[7])):
            expected.update({(symbol, is_buy, price): shares for price, shares, _ in side})
    assert +levels == expected
    assert len(orders) > 3


def test_ticks_name_no_member_and_no_hidden_order():
    private = {"session", "account", "cl_ord_id", "order_id", "fee", "buy", "sell", "paid"}
    assert all(private.isdisjoint(fields) for fields in RECORDS[Topic.TICKS].values())
    events = [
        e.InstrumentAdded(20, "", "AAPL", 1, 1, 100, 1_000_000),
        e.BookAdded(30, "", 1, 7, 5, 100, 1_000_000),
        BOUGHT._replace(liquidity=int(e.Liquidity.ADDED_HIDDEN)),
        SOLD,
        e.TradeBusted(63, "", 1, "AAPL", 9, 100, 1_000_500, "error of ACC1"),
        e.TradingAction(21, "", "AAPL", 1, 1, "ACC1"),
        e.TradingAction(21, "", "AAPL", 1, 1, "t1"),
    ]
    ticks = [record.value for record in seen([batch(*events)]) if record.topic == "ticks"]
    assert "ACC" not in json.dumps(ticks)
    assert (ticks[1]["side"], ticks[2]["order_reference_number"]) == ("sell", 0)
    assert [tick["reason"] for tick in ticks[-2:]] == ["", "T1"]


def test_an_order_has_its_terms_and_parties_and_prices_are_exact():
    terms = Terms(stop_price=1, instructions=3, peg=1, peg_offset=-150, expire_time_ns=START_NS)
    memo = b"F528=A\x01448=DESK\x01447=D\x01452=3"
    (value,) = values(ACCEPTED._replace(price=2**63 - 1, terms=tuple(terms), memo=memo))
    assert value["price"] == "922337203685477.5807"
    assert value["terms"] == {
        "stop_price": "0.0001",
        "instructions": ["hidden", "post_only"],
        "peg": "primary",
        "peg_offset": "-0.015",
        "expire_time": "2027-01-15T08:00:00.123456789Z",
    }
    assert value["capacity"] == "agency"
    assert value["parties"] == [{"id": "DESK", "source": "D", "role": 3, "sub_ids": []}]


def test_a_rejection_has_the_account_of_its_session_and_decimal_prices():
    rejected = e.OrderRejected(
        5, *ACCEPTED._replace(order_id=0, account="")[1:16], 11, 345_050, 100
    )
    events = [
        rejected,
        rejected._replace(account="OTHER", reason=12, limit="900000-1100000"),
        rejected._replace(reason=40, found="trail_amount -5"),
        e.CancelRejected(6, "C1", "b", "a", 0, "", "AAPL", 8, 1, 16, "17", ""),
        rejected._replace(owner="NONE", reason=20, found="NONE", limit=""),
    ]
    answers = {"C1": "ACC1"}  # it is asked once
    records = seen([batch(*events)], Recorder(ROOMY, dict, None, answers.pop))
    assert [(key, v["account"], v["found"], v["limit"]) for _, key, v, *_ in records] == [
        (b"ACC1", "ACC1", "34.505", "0.01"),
        (b"ACC1", "ACC1", "34.505", "90.00-110.00"),
        (b"ACC1", "ACC1", "trail_amount -0.0005", "0.01"),
        (b"ACC1", "ACC1", "17", ""),
        (b"NONE", "", "NONE", ""),
    ]


def test_fields_and_codes_of_a_newer_node_do_not_stop_a_record():
    (value,) = values((*ACCEPTED._replace(order_type=99), "a new field"))
    assert value["order_type"] == "99"


def test_a_trade_survives_a_restart_between_its_executions():
    recorder = Recorder(ROOMY, dict)
    first, second = batch(BOUGHT), batch(SOLD, first=2)
    records = seen([first], recorder)
    stored = bookmarks.encode(Bookmark("x").advanced([first], recorder.first_side, 0))
    records += seen([second], Recorder(ROOMY, dict, bookmarks.decode(stored).first_side))
    check_records(records, [first, second])
    assert (records[-1].value["buy"]["fee"], records[-1].value["sell"]["fee"]) == (
        "-0.0205",
        "0.30",
    )


@pytest.mark.parametrize(
    ("event", "topic", "reason"),
    [
        (ACCEPTED._replace(cl_ord_id="x" * 900), "orders", "max.message.bytes of the topic is 999"),
        (ACCEPTED._replace(price="high"), "orders", "malformed"),
        (ACCEPTED[:9], "orders", "only 9 fields"),
        ((32, "", 5, 7), "ticks", "stock locate 5"),
    ],
)
def test_an_event_without_a_record_becomes_a_dead_letter(event, topic, reason):
    recorder = Recorder(ROOMY | {Topic.ORDERS: 999}, dict)
    letter, following = values(event, ACCEPTED, recorder=recorder)
    assert (letter["type"], letter["event_seq"], letter["topic"]) == ("DeadLetter", 1, topic)
    assert reason in letter["reason"]
    assert unpack(b64decode(letter["event"])) == tuple(event)
    assert following["type"] == "OrderAccepted"


@pytest.mark.parametrize("name", ["x" * 5_000, "\ud800"])
def test_a_dead_letter_that_cannot_hold_its_event_has_its_number(name):
    recorder = Recorder(dict.fromkeys(Topic, SMALLEST_LIMIT_BYTES), dict)
    (letter,) = values(ACCEPTED._replace(cl_ord_id=name), recorder=recorder)
    assert (letter["event_seq"], letter["event"]) == (1, None)


def test_half_a_trade_at_the_start_is_a_dead_letter():
    found = values(SOLD._replace(match_number=8), BOUGHT, SOLD)
    assert [(v["type"], v["event_seq"]) for v in found if v["type"] in ("Trade", "DeadLetter")] == [
        ("DeadLetter", 1),
        ("Trade", 3),
    ]


def test_symbols_are_asked_for_once_and_again_after_a_restore():
    answers = [{5: "OLD"}, {5: "NEW"}]
    recorder = Recorder(ROOMY, lambda: answers.pop(0))
    deleted = (32, "", 5, 7)
    found = values(deleted, deleted, RESTORED, deleted, recorder=recorder)
    assert [value["symbol"] for value in found if "symbol" in value] == ["OLD", "OLD", "NEW"]


def test_nodes_that_are_away_cause_no_dead_letter():
    def away():
        raise Unavailable("no node answers")

    with pytest.raises(Unavailable):
        values((32, "", 5, 7), recorder=Recorder(ROOMY, away))


# --- the bookmark ---------------------------------------------------------------------------------


def test_after_a_restore_the_bookmark_is_at_the_last_event_that_both_sides_have():
    batches = [batch(ACCEPTED, first=n, epoch=1 + n // 5) for n in range(1, 13)]
    bookmark = Bookmark("x").advanced(batches, FirstSide(12, BOUGHT), 0)
    assert bookmark.rewound(7).cursor == Position(0, 2, 7)
    assert bookmark.rewound(7).first_side is None
    # A second restore, of a later backup, brings back events that the topics have given up.
    again = bookmark.rewound(5).advanced([batch(RESTORED, first=10**12, epoch=2)], None, 0)
    assert again.rewound(11).cursor == Position(0, 2, 5)


def test_a_bookmark_stays_small_and_refuses_a_changed_record():
    batches = [batch(ACCEPTED, first=2**53 - 999 + n, epoch=10**6 + n) for n in range(999)]
    side = FirstSide(2**53, BOUGHT._replace(cl_ord_id="x" * 256, terms=(2**62,) * 11))
    bookmark = Bookmark("x" * 32, "y" * 16).advanced(batches, side, 10**9)
    data = bookmarks.encode(bookmark)
    assert len(data) + OVERHEAD_BYTES < SMALLEST_LIMIT_BYTES
    assert bookmarks.decode(data) == bookmark
    for changed, text in [
        (data.replace(b"yy", b"yz"), "checksum"),
        (data.replace(b'"version":1', b'"version":2'), "later release"),
        (b"\xff", "not written by the Kafka bridge"),
        (b"{}", "not written by the Kafka bridge"),
    ]:
        with pytest.raises(ValueError, match=text):
            bookmarks.decode(changed)


# --- settings -------------------------------------------------------------------------------------


def configured(**kafka):
    addresses = {"posttrade": "127.0.0.1:8095"}
    return parse({"addresses": addresses, "kafka": {"brokers": ["127.0.0.1:9092"]} | kafka})


@pytest.mark.parametrize(
    ("keys", "named"),
    [
        ({"brokers": ["kafka"]}, "kafka.brokers"),
        ({"brokers": ["a:1,b:2"]}, "kafka.brokers"),
        ({"brokers": ["a:70000"]}, "kafka.brokers"),
        ({"topic_prefix": "a b"}, "kafka.topic_prefix"),
        ({"authority": "ca.pem"}, "kafka.tls"),
        ({"tls": True, "certificate": "a.pem"}, "kafka.private_key"),
        ({"sasl": "plain", "user": "a"}, "kafka.password_file"),
        ({"user": "a", "password_file": "p"}, "kafka.sasl"),
    ],
)
def test_wrong_settings_are_refused(keys, named):
    with pytest.raises(ConfigError, match=f"^{named}"):
        configured(**keys)


def test_the_bridge_needs_its_process():
    with pytest.raises(ConfigError, match=r"^addresses\.posttrade"):
        parse({"kafka": {"brokers": ["127.0.0.1:9092"]}})


@pytest.mark.parametrize(
    ("broker", "tls", "is_unsafe"),
    [
        ("kafka.example:9092", False, True),
        ("kafka.example:9092", True, False),
        ("[::1]:1", False, False),
    ],
)
def test_orders_leave_the_machine_only_with_tls(broker, tls, is_unsafe):
    found = findings(configured(brokers=[broker], tls=tls))
    assert any(each.is_unsafe and "kafka.tls" in each.text for each in found) is is_unsafe


def test_a_password_file_must_exist_and_be_private(tmp_path):
    path = tmp_path / "password"
    settings = BusSettings(("127.0.0.1:9092",), sasl="plain", user="a", password_file=path)
    with pytest.raises(Unavailable, match=r"cannot be read.*kafka\.password_file"):
        settings.client_options()
    path.write_text("two words \r\n")
    path.chmod(0o644)
    with pytest.raises(Unavailable, match="chmod 600"):
        settings.client_options()
    path.chmod(0o600)
    assert settings.client_options()["sasl.password"] == "two words "


def test_a_missing_extra_is_named(monkeypatch):
    monkeypatch.setitem(sys.modules, "confluent_kafka", None)
    monkeypatch.delitem(sys.modules, "replicated_exchange.posttrade.bus.broker", raising=False)
    with pytest.raises(Unavailable, match=r"Install it with: .*confluent-kafka"):
        Bridge(BusSettings(("127.0.0.1:9092",)), nodes=None).open()
