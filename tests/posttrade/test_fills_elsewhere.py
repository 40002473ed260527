"""Fills at other venues in all that reads the events after a trade (docs/rules/routing.md)."""

import json
from contextlib import closing
from random import Random

import pytest
from bus_lab import check_records, seen, validate
from clearing_lab import Database, money, write_ledger
from export_lab import ISIN, read_rts24
from papers_lab import MONDAY, TUESDAY, WEDNESDAY, Papers
from store_lab import events_of, select
from support.seeds import seeds
from support.store_check import assert_equals_events
from surveillance_lab import DAY_S, Market

from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.exchange.lost_events.effects import items_in, matters
from replicated_exchange.exchange.lost_events.items import Found
from replicated_exchange.gateway.records.store_search import _order
from replicated_exchange.matching.types import BUY, SELL, OrderType, Side, TimeInForce
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.accounts.statement import Statement
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state.identifiers import Identifiers
from replicated_exchange.oms.terms import Instruction, Terms
from replicated_exchange.posttrade.clearing.fails import absent_shares, open_fails
from replicated_exchange.posttrade.clearing.inputs import SetCredit
from replicated_exchange.posttrade.clearing.ledger import CASH, Code, Kind, Transfer
from replicated_exchange.posttrade.exports.cat import Cat
from replicated_exchange.posttrade.exports.parties import Directory
from replicated_exchange.posttrade.exports.records import Record
from replicated_exchange.posttrade.exports.rts24 import Rts24
from replicated_exchange.posttrade.ledger.fail_statements import rows_of
from replicated_exchange.posttrade.notifications import messages
from replicated_exchange.posttrade.reports import lists
from replicated_exchange.posttrade.reports.selection import NEVER_NS, Selection
from replicated_exchange.posttrade.store import upkeep
from replicated_exchange.posttrade.store.connect import connect
from replicated_exchange.posttrade.store.lost_rows import outside_events

ROUTABLE = int(Instruction.ROUTABLE)
VENUES = CommandKind.SET_ROUTING, False, 5_000, (("NORTH", 3_000, 0), ("SOUTH", -1_000, 0))
NORTH = "venue=NORTH"


def quote(venue, symbol, side, shares, price):
    row = (0, 0, price, shares) if side == BUY else (price, shares, 0, 0)
    return CommandKind.REPORT_VENUE, OF_THE_ROUTER, venue, True, 100, ((symbol, *row),)


def answers(child, filled):
    head = OF_THE_ROUTER, child.venue, child.child_id
    fills = [(CommandKind.FILL_CHILD, *head, "X1", filled, child.price)] * bool(filled)
    return [*fills, (CommandKind.END_CHILD, *head, filled, 0)]


class Routing(Papers):
    def __init__(self, location):
        super().__init__(location)
        self.do(*VENUES)

    def away(
        self, account, side, quantity, price, filled=None, venue="NORTH", lasts=TimeInForce.IOC
    ):
        """An order with the name R, for which the venue displays all shares."""
        self.do(*quote(venue, "ACME", side, quantity, money(price)))
        if side == SELL and self.as_traded(account).get("ACME", 0) < quantity:
            side = Side.SELL_SHORT
        number = next(self._numbers)
        order = "ACME", side, OrderType.LIMIT, lasts, quantity, money(price)
        head = CommandKind.ENTER_ORDER, account, number, account, f"R{number}"
        events = self.do(*head, *order, tuple(Terms(instructions=ROUTABLE)))
        for child in (each for each in events if each.kind == EventKind.ORDER_ROUTED):
            for command in answers(child, quantity if filled is None else filled):
                self.do(*command)
        self.do(*quote(venue, "ACME", side, 0, 0))

    def listed(self, question, columns, **selection):
        rows = self.ask(question, selection=Selection(**selection))
        return [dict(zip((each.name for each in columns), row, strict=True)) for row in rows]


@pytest.fixture
def lab(in_sqlite):
    return Routing(in_sqlite())


def monday(lab):
    """B buys 60 of 100 at NORTH and then 10 here, and A sells 20 at SOUTH."""
    lab.give("A", 100)
    lab.open(MONDAY)
    lab.away("B", BUY, 100, "10.01", filled=60)
    lab.trade("A", "B", 10, "10.00")
    lab.away("A", SELL, 20, "9.99", venue="SOUTH")
    return lab


def test_the_store_has_them_as_executions_and_not_as_trades(new_store):
    lab = monday(Routing(new_store()))
    rows = lab.listed("executions", lists.EXECUTION_COLUMNS)
    assert [(row["venue"], row["match_number"], row["quantity"], row["fee"]) for row in rows] == [
        ("NORTH", None, 60, money("0.18")),
        (None, 2, 10, 0),
        (None, 2, 10, 0),
        ("SOUTH", None, 20, money("-0.02")),
    ]
    assert_equals_events(lab.location, events_of(lab.batches()))
    rows = lab.listed("routes", lists.ROUTE_COLUMNS)
    names = "venue", "account", "side", "quantity", "filled", "filled_value", "status"
    assert [tuple(map(row.get, names)) for row in rows] == [
        ("NORTH", "B", "buy", 100, 60, money("600.60"), "partly_returned"),
        ("SOUTH", "A", "sell", 20, 20, money("199.80"), "filled"),
    ]
    assert lab.listed("routes", lists.ROUTE_COLUMNS, account="A", side="sell") == rows[1:]
    assert [row["fee"] for row in rows] == [money("0.18"), money("-0.02")]
    (volume,) = lab.ask("volume", selection=Selection(), by=["symbol"], time_zone="UTC")
    assert volume[:3] == ["ACME", 1, 10]
    assert len(lab.listed("trades", lists.TRADE_COLUMNS, account="B")) == 1
    search = {"selection": Selection(account="B"), "match_number": 0, "before": 0, "most": 9}
    assert [row["quantity"] for row in lab.ask("found_trades", sessions=["B"], **search)] == [10]
    assert len(lab.ask("order_records", selection=Selection(symbol="ACME", account="B"))) > 6

    with closing(connect(lab.location, writes=True)) as database:  # as after a restore
        database.begin()
        (kept,) = database.one("SELECT max(event_seq) FROM executions WHERE match_number = 2")
        upkeep.cut_back(database, database.state(), kept)
        database.commit()
    assert set(select(lab.location, "SELECT venue FROM routes_view")) == {("NORTH",)}


def test_lost_fills_are_booked_again_from_the_store_and_its_rows_aside(new_store, lab):
    lost = monday(Routing(new_store()))
    assert lost.listed("routes", lists.ROUTE_COLUMNS)
    with closing(connect(lost.location, writes=True)) as database:
        database.begin()
        (kept,) = database.one("SELECT max(event_seq) FROM executions WHERE match_number = 2")
        upkeep.cut_back(database, database.state(), kept)
        events = sorted(Found(*each) for each in outside_events(database, Gap(0, 10**9)))
    items = items_in([each for each in events if matters(each.event)], bool)
    fills = tuple(tuple(each.payment) for each in items if each.payment.is_fill and each.is_open)
    lab.give("A", 100)
    lab.open(MONDAY)
    lab.trade("A", "B", 10, "10.00")
    lab.machine.state.restores.restored_s = 1
    lab.do(CommandKind.BOOK_AGAIN, fills, ())
    assert [*map(lab.as_traded, "AB")] == [*map(lost.as_traded, "AB")]


def test_statements_histories_and_notifications_name_the_venue(lab):
    monday(lab)
    statement = Statement("B")
    lines = [line for event in events_of(lab.batches()) for line in statement.take(*event)]
    assert [(line.reason, line.amount, line.note) for line in lines[1:3]] == [
        ("buy", money("-600.60"), "R1 at NORTH"),
        ("fee", money("-0.18"), "R1 at NORTH"),
    ]
    assert {CASH: statement.cash, **statement.positions} == lab.as_traded("B")
    span = {"from_ns": 0, "to_ns": NEVER_NS, "before_seq": NEVER_NS, "limit": 9}
    (page,) = lab.ask("statement_page", account="B", **span)
    assert [tuple(line) for event in reversed(page["lines"]) for line in event] == lines
    assert "R1 at NORTH" in lab.file("B", "2024-05", "csv")

    fill = decode(next(each for each in lab.log if each[0] == EventKind.ORDER_EXECUTED_AWAY))
    asked = {"name": "", "sessions": None, "most": 9, "most_steps": 9}
    (found,) = lab.ask("found_orders", order_ids=[fill.order_id], **asked)
    step = _order(found, {})["history"][1]
    assert [step[name] for name in ("quantity", "match_number", "reason")] == [60, None, "at NORTH"]
    assert messages.fill(1, 0, fill).data["venue"] == "NORTH"


def test_a_fill_settles_with_the_trading_day_on_which_it_was_booked(lab):
    monday(lab).next_day(TUESDAY)
    lab.away("B", SELL, 5, "10.00")
    _, *records = lab.ask("confirmations", account="B")
    names = "venue", "quantity", "trade_date", "settlement_date", "status"
    assert [tuple(map(each.get, names)) for each in records] == [
        ("NORTH", -5, TUESDAY, WEDNESDAY, "PENDING"),
        ("", 10, MONDAY, TUESDAY, "SETTLED"),
        ("NORTH", 60, MONDAY, TUESDAY, "SETTLED"),
    ]


def test_the_venue_delivers_and_is_paid_and_is_not_reconciled(lab):
    monday(lab).close()
    assert lab.book(Kind.DUE)[NORTH] == -60
    assert lab.book(Kind.FEES, CASH) == {}
    assert {row[0] for row in lab.ask("custody_holdings", date=MONDAY)} == {"A", "B", "C"}
    assert lab.ask("custody_state")[0]["accounts"] == ["A", "B", "C"]
    lab.settle(TUESDAY)
    assert lab.book(Kind.HELD) == {"A": 70, "B": 70}
    ledger = lab.house.state.ledger
    moved = (each for each in map(Transfer._make, ledger.take_transfers()) if each.account == NORTH)
    assert [(each.asset, each.amount) for each in moved if each.code == Code.WITH_VENUE] == [
        (CASH, money("600.78")),
        ("ACME", 60),
    ]
    assert not [each for each in ledger.balances() if each.account.startswith("venue=")]


def test_a_venue_does_not_wait_for_an_account_that_fails(lab):
    lab.open(MONDAY)
    lab.away("A", BUY, 20_000, "10.00")  # the house account has cash for half of them
    lab.next_day(TUESDAY)
    fails = open_fails(lab.house.state)
    assert [(each.account, each.lacking > 0) for each in fails] == [("A", True)]
    assert rows_of(fails, absent_shares(lab.house.state)) == [
        ("A", "ACME", 0, 0, 0, fails[0].quantity)
    ]
    lab.must(SetCredit("A", money(200_000)))
    lab.next_day(WEDNESDAY)
    assert (lab.book(Kind.HELD), open_fails(lab.house.state)) == ({"A": 20_000}, [])


@pytest.mark.parametrize("seed", seeds(range(3)))
def test_the_ledger_equals_the_accounts_among_actions_fails_and_restarts(lab, seed):
    chance, saved = Random(seed), Database()
    for date in (*range(MONDAY, MONDAY + 5), *range(MONDAY + 7, MONDAY + 10)):
        lab.open(date)
        if date > MONDAY:
            lab.settle(date)
        price = f"{lab.machine.state.listings['ACME'].auction_reference / 10_000:.2f}"
        for _ in range(6):
            account, side = chance.choice("ABC"), chance.choice((BUY, SELL))
            shares, venue = chance.randint(1, 99), chance.choice(("NORTH", "SOUTH"))
            lab.away(account, side, shares, price, chance.randint(0, shares), venue)
        lab.trade("A", "B", 7, price)
        lab.close()
        split, dividend = (ActionKind.SPLIT, 3, 2), (ActionKind.DIVIDEND, 0, 1, "", "0.05")
        assert lab.action(*chance.choice((split, dividend)))
        lab.check()
        saved.save(lab.house)
        lab.house = saved.load()
    assert sum(each[0] == EventKind.ORDER_EXECUTED_AWAY for each in lab.log) > 20
    write_ledger(lab.location, lab)


def test_the_exports_have_the_routes_and_only_the_trades_of_this_exchange(lab):
    records = [*map(Record.from_json, monday(lab).ask("order_records", selection=Selection()))]
    rows = [("exchange", "", "mic", 1, "XMPL"), ("instrument", "ACME", "isin", 1, ISIN)]
    directory = Directory(Identifiers(rows), lambda *_: None)
    events = [json.loads(line) for line in Cat(directory).lines(records)]
    assert [(each["type"], each.get("destination"), each["quantity"]) for each in events] == [
        *(("MEOA", None, 100), ("MEOR", "NORTH", 100)),
        *(("MEOA", None, 10), ("MEOA", None, 10), ("MEOT", None, 10)),
        *(("MEOA", None, 20), ("MEOR", "SOUTH", 20)),
    ]
    file = Rts24(directory)
    body = "".join(file.lines(records))
    found, _ = read_rts24(file.head(0, 10**18, 0) + body + file.tail(0, []))
    types = [value for each in found for name, value in each.items() if "EvtTp/" in name]
    assert [each for each in types if each != "XMPL"][:5] == "NEWO ROUT RFIL REND EXPI".split()  # noqa: SIM905
    assert body.count("<TxData>") == 2


def test_kafka_has_them_among_the_orders_only(lab):
    batches = monday(lab).batches()
    records = seen(batches)
    check_records(records, batches)
    validate(records)
    with_venue = [(each.topic, each.value["type"]) for each in records if "venue" in each.value]
    assert with_venue == [("orders", "OrderRouted"), ("orders", "OrderExecutedAway")] * 2


@pytest.mark.parametrize("filled", [0, 90])
def test_trades_at_other_venues_explain_a_deposit_that_is_withdrawn(filled):
    market = Market()
    market.apply(VENUES)
    market.pay("ANN", 20_000)
    for side in (BUY, SELL):
        market.apply(quote("NORTH", "ACME", side, 90, money(100)))
        if filled or side == BUY:
            market.enter("ANN", side, 90, 100.00, TimeInForce.IOC, instructions=ROUTABLE)
            (child,) = market.machine.state.routing.children.values()
            for command in answers(child, filled):
                market.apply(command)
    market.wait(DAY_S)
    market.pay("ANN", -19_900)
    assert len(market.found()) == (0 if filled else 1)
