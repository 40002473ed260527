"""The flow `market` has the traits that it claims, and its audit finds what is wrong."""

import json
import uuid
from collections import Counter
from contextlib import closing
from itertools import islice

import pytest
from click.testing import CliRunner

from replicated_exchange.harness.bench import market_flow
from replicated_exchange.harness.bench.flow import MIX, Kind
from replicated_exchange.harness.bench.load import Market
from replicated_exchange.harness.bench.market_audit import MarketAudit
from replicated_exchange.harness.bench.market_flow import (
    ALL_PROPERTIES,
    NAMES_PER_REQUEST,
    MarketFlow,
    Note,
    Population,
    Property,
)
from replicated_exchange.harness.bench.market_load import LABELS, Members, Tape
from replicated_exchange.harness.bench.state_machine_load import Node
from replicated_exchange.harness.commands.bench import bench
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.state.trading_state import TRADING
from replicated_exchange.protocols.fix import FixDecoder, FixEncoder, encode_body

NOW_NS = 1_700_000_000 * 10**9
COUNT = 20_000


@pytest.fixture(autouse=True)
def small_books(monkeypatch):
    monkeypatch.setattr(market_flow, "DEEP_BOOKS", 2_000)


def requests_of(*properties: Property, seed: int = 1):
    flow = MarketFlow(Population(frozenset(properties), 20, 100), seed, NOW_NS)
    return list(islice(flow, flow.opening, flow.opening + COUNT))


def test_without_properties_the_flow_has_the_plain_mix():
    kinds = Counter(each.kind.value for each in requests_of())
    assert {kind: count / COUNT for kind, count in kinds.items()} == pytest.approx(MIX, abs=0.01)


def test_a_seed_makes_the_same_requests():
    assert requests_of(*Property) == requests_of(*Property) != requests_of(*Property, seed=2)


def test_the_special_requests_have_their_shares():
    requests = requests_of(*Property)
    orders = Counter(each.note for each in requests if each.kind in (Kind.NEW, Kind.CROSS))
    valid = orders.total() - orders[Note.REJECTED]
    assert orders[Note.GTD] / valid == pytest.approx(0.10, abs=0.01)
    assert (orders[Note.STOP] + orders[Note.BRACKET]) / valid == pytest.approx(0.05, abs=0.006)
    refused = sum(each.note in market_flow.REFUSED for each in requests)
    assert refused / COUNT == pytest.approx(0.03, abs=0.004)
    assert any(each.note is Note.FIRST for each in requests[-100:])


def test_no_cash_account_sends_the_oversized_sale_because_it_may_come_to_own_the_shares():
    population = Population(ALL_PROPERTIES, 20, 100)
    sales = [each.body for each in requests_of(*Property) if each.quantity == 400_000]
    accounts = {int(body.split("\x011=BENCH")[1].split("\x01")[0]) - 1 for body in sales}
    assert len(accounts) > 20
    assert not any(map(population.is_cash, accounts))


@pytest.mark.parametrize(
    ("trait", "text"),
    [("accounts", "\x011="), ("parties", "453="), ("gtd", "126="), ("stops", "\x0199=")],
)
def test_a_field_comes_only_with_its_property(trait, text):
    assert any(text in each.body for each in requests_of(Property(trait)))
    assert not any(text in each.body for each in requests_of(*ALL_PROPERTIES - {trait}))


def test_a_uuid_is_scattered_and_names_its_request():
    population = Population(ALL_PROPERTIES, 20, 100)
    names = [population.name(key) for key in range(1_000)]
    assert {uuid.UUID(name).version for name in names} == {4}
    assert len({name[:2] for name in names}) == 256
    assert [*map(population.key_of, names)] == [*range(1_000)]


def test_prepared_messages_are_those_made_on_demand_and_are_valid_fix():
    def taken(prepared: int) -> list[tuple[int, bytes]]:
        flow = MarketFlow(Population(ALL_PROPERTIES, 2, 100), 1, NOW_NS)
        with closing(Tape(flow, ["A", "B"])) as tape:
            tape.prepare(prepared)
            return [each for count in (1, 700, 2_299) for each in tape.take(count, NOW_NS)]

    messages = taken(0)
    assert taken(1_200) == messages
    stream = b"".join(data for session, data in messages if session == 1)
    numbers = [int(each.get(34)) for each in FixDecoder().feed(stream)]
    assert numbers == [*range(2, 2 + sum(session for session, _ in messages))]


@pytest.mark.slow
@pytest.mark.parametrize("properties", [(), ("drift",), ("gtd",), ("accounts", "drift", "gtd")])
def test_the_model_predicts_the_books_of_the_exchange(properties):
    """In one process no request overtakes another, so none is refused."""
    chosen = frozenset(map(Property, properties))
    node = Node(Market(entry="fix", clients=20, symbols=10, flow="market", properties=chosen))
    node.play(COUNT)
    assert node.events[EventKind.ORDER_REJECTED] == node.events[EventKind.CANCEL_REJECTED] == 0
    assert node.events[EventKind.ORDER_EXECUTED] > COUNT / 5
    listings = node.machine.state.listing_list[-10:]
    assert {each.trading_state for each in listings} == {TRADING}
    moves = [abs(each.last_price - each.instrument.reference_price) for each in listings]
    assert (max(moves) > 500) == ("drift" in properties)


class Recorded:
    """A load whose reports a test writes."""

    def __init__(self, folder, *properties: Property) -> None:
        self.members = Members(Population(frozenset(properties), 2, 5), ["A", "B"], folder, 1)
        self.tape = self.members.tape
        self.members.opening, self.members.sent = 0, 1_000
        self.members.sent_ns.extend(range(1_000))
        self.tape.take(1_000, NOW_NS)
        self.reports = [self.answer(number) for number in range(1_000)]

    def answer(self, number: int) -> dict:
        kind, note = LABELS[self.tape.labels[number]]
        by_kind = {Kind.CANCEL: {150: "4", 41: "X"}, Kind.REPLACE: {150: "5", 41: "X"}}
        return {
            56: "AB"[self.tape.sessions[number]],
            11: self.members.population.name(number * NAMES_PER_REQUEST),
            38: self.tape.quantities[number],
            **by_kind.get(kind, {150: "8" if note is Note.REJECTED else "0"}),
        }

    def trade(self, number: int, side: int, shares: int = 100) -> None:
        fields = {150: "F", 54: side, 55: "S1", 32: shares, 31: 1, 527: 1}
        self.reports.append(self.answer(number) | fields)

    def problems(self) -> str:
        for report in self.reports:
            encoder = FixEncoder("FIX.4.4", "EXCHANGE", report[56])
            body = encode_body([each for each in report.items() if each[0] != 56])
            self.members.recording.add(encoder.encode("8", body, 1, "20240102-09:30:00"))
        audit = MarketAudit(self.members, 0, 1 << 62)
        return " ".join(audit.problems) + "twice" * audit.duplicated


def refuse(load: Recorded, count: int) -> None:
    for report in load.reports[:count]:
        report[150] = "8"


def accept_a_mistake(load: Recorded) -> None:
    next(each for each in load.reports if each[150] == "8")[150] = "0"


@pytest.mark.parametrize(
    ("spoil", "problem"),
    [
        (lambda load: (load.trade(0, 1), load.trade(1, 5), refuse(load, 20)), ""),
        (lambda load: refuse(load, 21), "21 correct requests were refused"),
        (lambda load: load.reports.pop(), "1 requests without an answer"),
        (lambda load: load.reports.append(load.reports[0]), "twice"),
        (lambda load: load.reports[0].update({56: "C"}), "matches no request"),
        (lambda load: load.reports[0].update({38: 7}), "other terms"),
        (lambda load: load.trade(0, 1), "only one side"),
        (lambda load: (load.trade(0, 2), load.trade(1, 5)), "the sides differ"),
        (lambda load: (load.trade(0, 1, 101), load.trade(1, 2, 101)), "is filled with 101"),
        (accept_a_mistake, "was answered"),
    ],
)
def test_the_audit(tmp_path, spoil, problem):
    load = Recorded(tmp_path, Property.REJECTIONS)
    with closing(load.members):
        spoil(load)
        found = load.problems()
    assert problem in found
    assert bool(found) == bool(problem)


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ("--properties gtd", "--properties needs --flow market"),
        ("--clients 65", "more than 64 clients need --flow market"),
        ("--flow market --entry ouch", "uses FIX.4.4"),
        ("--flow market --properties gtd,fast", "there is no property 'fast'"),
    ],
)
def test_options_that_do_not_fit_the_flow(options, text):
    result = CliRunner().invoke(bench, ["throughput", *options.split()])
    assert (result.exit_code, text in result.output) == (2, True)


@pytest.mark.processes
@pytest.mark.parametrize("clients", [20, 2_000])
def test_a_load_reconciles(clients):
    options = f"--flow market --clients {clients} --rate 2000 --seconds 2 --warm-up 0 --json"
    result = CliRunner().invoke(bench, ["throughput", *options.split()])
    facts = json.loads(result.stdout)
    assert (facts["problems"], facts["lost"], facts["duplicated"]) == ([], 0, 0)
    assert facts["executions"] > 0 < facts["shares"]["triggered"]
