"""Subscriptions over FIX without I/O: a state machine, its feed, and clients that apply W and X."""

from __future__ import annotations

import random

import pytest
from random_commands import LOAD, OPEN_MARKET, RandomCommands

from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.harness.fix_subscriber import Replicas, subscription
from replicated_exchange.marketdata import instrument_details
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.marketdata.fix import market, refreshes, subscriptions
from replicated_exchange.marketdata.fix.market import Market
from replicated_exchange.marketdata.fix.subscriptions import Subscriptions
from replicated_exchange.marketdata.instrument_details import details_page
from replicated_exchange.marketdata.instrument_facts import statistics_of_today
from replicated_exchange.matching.types import Side
from replicated_exchange.oms import commands as c
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.events.codes import DELISTING_REASON
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.queries.indices import index_levels
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.protocols.fix import FixEncoder, parse_message
from replicated_exchange.protocols.fix_dictionary import FIX42, FIX44, FIX50SP2

NOW_NS = 1_704_187_800_000_000_000
NOW = "20240102-09:30:00.000"
END_DAY = c.EndDay(Kind.END_DAY)
every_version = pytest.mark.parametrize("version", [FIX42, FIX44, FIX50SP2], ids=lambda d: d.name)


def state(trading_state, symbol="", reason=""):
    return c.SetTradingState(Kind.SET_TRADING_STATE, symbol, int(trading_state), reason)


def listing(*symbols):
    rows = tuple((symbol, 100, 5, 25_0000, 1_000, 1_000) for symbol in symbols)
    return c.AddReferenceData(Kind.ADD_REFERENCE_DATA, rows, (), ())


class Client:
    """A peer whose dictionary must accept all that it is sent."""

    def __init__(self, venue, dictionary):
        self.dictionary = dictionary
        self.has_room = self.has_extension_packs = True
        self.books = Replicas()
        self.said = []
        self.logout = None
        self._venue = venue
        self._encoder = FixEncoder(dictionary.begin_string, "A", "B")
        self.conversation = venue.hub.open(self)

    def _checked(self, msg_type, body):
        message = parse_message(self._encoder.encode(msg_type, body, 1, NOW))
        assert self.dictionary.validate(message) is None, message
        return message

    def send(self, msg_type, body, sending_time):
        assert self.logout is None
        self.books.take(self._checked(msg_type, body).fields)
        self.said.append(f"35={msg_type}|{body[:-1]}".replace("\x01", "|"))

    def flush(self):
        pass

    def reject(self, message, seq, reason, text):
        self.said.append(f"35=j|380={reason}|58={text}")

    def log_out(self, text):
        self.logout = text
        self.conversation.close()

    def request(self, text):
        msg_type, _, body = text.removeprefix("35=").partition("|")
        self.conversation.receive(self._checked(msg_type, f"{body}|".replace("|", "\x01")), 2)

    def news(self):
        """What has arrived since the last call."""
        self._venue.settle()
        said, self.said = self.said, []
        return said

    def ask(self, text):
        self.request(text)
        return self.news()

    def resume(self):
        self.has_room = True
        self.conversation.on_room()


class Venue:
    """A node, and a gateway that gets its messages and details when the test says so."""

    def __init__(self, max_waiting_trades=100_000):
        self.machine, self.feed = ExchangeStateMachine(), ItchFeed()
        self.market = Market(MarketDepth(1))
        self.turns = []
        self.hub = Subscriptions(self.market, max_waiting_trades, lambda: NOW_NS, self.turns.append)
        self.depth = MarketDepth(100_000)
        """Of one who has read what the gateway has."""
        self.undelivered = []
        self._now_ns, self._orders = NOW_NS, 0

        self.apply(LOAD, OPEN_MARKET, c.OpenSession(Kind.OPEN_SESSION, "S2", "fix", False, False))
        self.settle()

    def apply(self, *commands):
        for first in commands:
            command = first
            while command is not None:
                self._now_ns += 1
                events = self.machine.apply(command, self._now_ns)
                revisions = self.feed.revisions
                self.undelivered += self.feed.messages(AppliedBatch(0, 0, self._now_ns, 0, events))
                if command[0] >= Kind.LOAD_REFERENCE_DATA or revisions != self.feed.revisions:
                    self.market.outdate_details()
                command = self.machine.continuation()

    def order(self, side, quantity, price, symbol="AAPL", time_in_force=0):
        self._orders += 1
        head = (Kind.ENTER_ORDER, "S2", 0, "ACC2", f"n{self._orders}", symbol, side, 2)
        self.apply(c.EnterOrder(*head, time_in_force, quantity, round(price * 10_000)))

    def trade(self, quantity, price, symbol="AAPL"):
        self.order(Side.SELL, quantity, price, symbol)
        self.order(Side.BUY, quantity, price, symbol)

    def wait(self, seconds):
        self._now_ns += seconds * 1_000_000_000
        self.apply(c.ClockTick(Kind.CLOCK_TICK))

    def deliver(self, count=None):
        messages = self.undelivered[:count]
        del self.undelivered[:count]
        self.depth.apply(messages)
        self.market.apply(messages)
        self.hub.wake()

    def read_page(self, meanwhile=lambda: None):
        with self.market.awaiting_page() as index:
            asked_at = self.depth.next_sequence_number
            page = details_page(self.machine.state, index, self.feed.next_sequence_number)
            meanwhile()
            self.deliver()
            if not self.market.take_page(index, page, asked_at):
                self.market.miss_page(index)

    def serve(self):
        while self.turns:
            self.turns.pop()()

    def settle(self):
        self.deliver()
        while self.market.stale_pages:
            self.read_page()
        self.serve()

    def client(self, dictionary=FIX44):
        return Client(self, dictionary)


@pytest.fixture
def venue():
    return Venue()


def levels_of(depth, symbol, side, most):
    book = depth.book(symbol)
    levels = book.levels(side, most or None) if book else []
    return [(format_price(price), shares, orders) for price, shares, orders in levels]


def statistics_of(machine, symbol):
    one = machine.state.listings[symbol]
    day = statistics_of_today(machine.state, one)
    prices = {"5": one.previous_close}
    if day.volume:
        prices |= {"4": day.open_price, "7": day.high_price, "8": day.low_price}
        prices["9"] = day.value // day.volume
    values = {kind: {270: format_price(price)} for kind, price in prices.items()}
    return values | ({"B": {271: str(day.volume)}} if day.volume else {})


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_a_client_always_has_the_best_levels_and_all_trades(seed, monkeypatch):
    """Orders of all types, auctions, halts, busts, splits, new instruments and days. The clients
    pause, lose messages and subscribe at random, and details arrive late."""
    monkeypatch.setattr(instrument_details, "PAGE_INSTRUMENTS", 2)
    monkeypatch.setattr(market, "PAGE_INSTRUMENTS", 2)
    monkeypatch.setattr(refreshes, "PRINTS_PER_MESSAGE", 2)
    monkeypatch.setattr(subscriptions, "PRINTS_PER_MESSAGE", 2)
    chance, commands, venue = random.Random(seed), RandomCommands(seed, hostile=0), Venue()
    clients = [venue.client(version) for version in (FIX42, FIX44, FIX44, FIX50SP2)]
    wishes = {"deep": (0, 1), "top": (1, 1), "three": (3, 1), "full": (2, 0)}

    def subscribe(client, name):
        depth, update_type = wishes[name]
        types = "01245789" + ("" if client.dictionary is FIX42 else "AB")
        client.request(subscription(name, ["*"], types, depth, f"263=1|265={update_type}"))

    def trade():
        venue.apply(*(commands.next() for _ in range(chance.randrange(8))))

    for client in clients:
        for name in wishes:
            subscribe(client, name)
    venue.serve()
    for step in range(300):
        trade()
        if step in (100, 200):
            venue.apply(listing(f"NEW{step}"))
        venue.deliver(chance.randrange(20))
        if venue.market.stale_pages and chance.random() < 0.5:
            venue.read_page(trade)
        client = chance.choice(clients[2:])
        if chance.random() < 0.3:
            client.has_room = False
        else:
            client.resume()
        if chance.random() < 0.03:
            client.conversation.on_loss()
        elif chance.random() < 0.03:
            client.request(subscription("three", ["*"], kind="263=2"))
            subscribe(client, "three")
        venue.serve()
        if step % 20 == 19:
            venue.settle()
        for client in (each for each in clients if each.has_room):
            for (name, symbol), book in client.books.items():
                most = wishes[name][0]
                assert book.levels("0") == levels_of(venue.depth, symbol, "B", most), step
                assert book.levels("1") == levels_of(venue.depth, symbol, "S", most), step
                assert not most or book.most_levels <= most
                if step % 20 == 19:
                    wanted = statistics_of(venue.machine, symbol)
                    if client.dictionary is FIX42:
                        wanted.pop("B", None)
                    assert {k: v for k, v in book.values.items() if k != "A"} == wanted, step
                    last_price = venue.machine.state.listings[symbol].last_price
                    assert not last_price or book.last_price == format_price(last_price), step
    for client in clients:
        client.resume()
    venue.settle()
    for symbol in ("AAPL", "INTC", "ZVZZT"):
        first = clients[0].books["deep", symbol]
        standing = [
            (*sold, number)
            for sold, number in zip(first.trades, first.match_numbers, strict=True)
            if number not in first.busts
        ]
        prints = reversed(venue.depth.book(symbol).trades())
        assert standing == [(format_price(one.price), *one[2:]) for one in prints]
        for client in clients:
            for name in ("deep", "top", "full"):
                assert client.books[name, symbol].trades == first.trades
            assert {symbol for _, symbol in client.books} == set(venue.machine.state.listings)
    assert sum(len(book.trades) for book in clients[0].books.values()) > 100
    assert not any(client.conversation.waiting_trades for client in clients)


def test_a_level_that_leaves_the_best_is_deleted_and_the_next_one_added(venue):
    client = venue.client()
    assert client.ask(subscription("a", ["AAPL"], depth=1)) == ["35=W|262=a|55=AAPL|268=0"]
    venue.order(Side.BUY, 100, 99.98)
    assert client.news() == ["35=X|262=a|268=1|279=0|269=0|55=AAPL|270=99.98|271=100|346=1"]
    venue.order(Side.BUY, 50, 99.97)
    assert client.news() == []
    venue.order(Side.SELL, 30, 99.98)
    trade = "55=AAPL|270=99.98|271={}|272=20240102|273=09:30:00.000"
    assert client.news() == [
        f"35=X|262=a|268=2|279=0|269=2|278=1|{trade.format(30)}"
        "|279=1|269=0|55=AAPL|270=99.98|271=70|346=1"
    ]
    venue.order(Side.SELL, 70, 99.98)
    assert client.news() == [
        f"35=X|262=a|268=3|279=0|269=2|278=2|{trade.format(70)}"
        "|279=2|269=0|55=AAPL|270=99.98|279=0|269=0|55=AAPL|270=99.97|271=50|346=1"
    ]
    assert client.ask(subscription("a", ["AAPL"], kind="263=2")) == []
    venue.order(Side.BUY, 50, 99.99)
    assert client.news() == []
    assert venue.market.listed["AAPL"].prints is None


@pytest.mark.parametrize(
    ("version", "head"), [(FIX42, "387=7|"), (FIX44, ""), (FIX50SP2, f"779={NOW}|")]
)
def test_a_snapshot_starts_no_subscription(venue, version, head):
    venue.trade(7, 100.01)
    venue.order(Side.SELL, 5, 100.02)
    client = venue.client(version)
    assert client.ask(subscription("a", ["AAPL"], kind="263=0")) == [
        f"35=W|262=a|55=AAPL|{head}268=2|269=1|270=100.02|271=5|346=1|290=1|269=2|270=100.01"
    ]
    venue.trade(1, 100.01)
    assert client.news() == []


def test_a_bust_deletes_the_trade_and_corrects_the_statistics(venue):
    venue.trade(10, 100.00)
    client = venue.client()
    client.ask(subscription("a", ["AAPL"], "27B"))
    venue.trade(5, 101.00)
    client.news()
    venue.apply(c.BustTrade(Kind.BUST_TRADE, 2, ""))
    assert client.news() == [
        "35=X|262=a|268=4|279=2|285=0|269=2|278=2|55=AAPL|279=1|269=2|55=AAPL|270=100.00"
        "|279=1|269=7|55=AAPL|270=100.00|279=1|269=B|55=AAPL|271=10"
    ]


def test_a_split_and_the_next_day_change_the_book_and_the_prices(venue):
    venue.trade(10, 100.00)
    venue.order(Side.BUY, 10, 99.00, time_in_force=1)
    venue.order(Side.BUY, 10, 98.00)
    client = venue.client()
    client.ask(subscription("a", ["AAPL"], "025B"))
    book = client.books["a", "AAPL"]
    venue.apply(END_DAY, state(TradingState.TRADING))
    venue.settle()
    assert (book.levels("0"), book.values) == ([("99.00", 10, 1)], {"5": {270: "100.00"}})
    venue.apply(END_DAY, c.SplitShares(Kind.SPLIT_SHARES, "AAPL", 4, 1))
    venue.apply(state(TradingState.TRADING))
    venue.settle()
    assert book.levels("0") == levels_of(venue.depth, "AAPL", "B", 0) != [("99.00", 10, 1)]
    assert (book.last_price, book.values, book.trades) == ("25.00", {"5": {270: "25.00"}}, [])


def test_an_auction_has_an_imbalance_and_is_one_trade(venue):
    client = venue.client()
    client.ask(subscription("a", ["AAPL"], "2A"))
    book = client.books["a", "AAPL"]
    venue.apply(state(TradingState.PRE_OPEN))
    for side, quantity in ((Side.BUY, 100), (Side.SELL, 30), (Side.SELL, 40)):
        venue.order(side, quantity, 100.00)
    venue.apply(state(TradingState.OPENING_AUCTION))
    venue.wait(10)
    venue.settle()
    assert book.values == {"A": {270: "100.00", 271: "30", 277: "P"}}
    venue.apply(state(TradingState.TRADING))
    venue.settle()
    assert (book.values, book.trades) == ({}, [("100.00", 70)])


@every_version
@pytest.mark.parametrize(
    ("request_", "reason", "text"),
    [
        (subscription("b", ["AAPL", "NONE"]), "281=0|", "'NONE' is not listed"),
        (subscription("b", []), "281=0|", "no Symbol(55)"),
        (subscription("a", ["INTC"]), "281=1|", "end it with 263=2"),
        (subscription("a", ["INTC"], kind="263=0"), "281=1|", "end it with 263=2"),
        (subscription("b", ["AAPL"], depth=-1), "281=5|", "MarketDepth(264) -1"),
        (subscription("b", ["AAPL"], kind="263=1"), "281=6|", "needs MDUpdateType(265)"),
        (subscription("b", ["AAPL"], kind="263=0|266=N"), "281=7|", "individual orders"),
        (subscription("b", ["AAPL"], "06"), "281=8|", "may be 0 (bid)"),
        (subscription("b", ["AAPL"], ""), "281=8|", "may be 0 (bid)"),
        (subscription("b", ["AAPL"], kind="263=2"), "", "matches no active subscription"),
    ],
)
def test_a_wrong_request_is_rejected_as_a_whole(venue, version, request_, reason, text):
    client = venue.client(version)
    client.ask(subscription("a", ["AAPL"]))
    (answer,) = client.ask(request_)
    assert answer.startswith(f"35=Y|{request_.split('|')[1]}|{reason}58=")
    assert text in answer
    assert client.conversation.subscriptions == 1


def test_subscriptions_and_waiting_requests_are_bounded(venue, monkeypatch):
    monkeypatch.setattr(subscriptions, "MAX_SUBSCRIPTIONS", 10)
    monkeypatch.setattr(subscriptions, "MAX_WAITING_REQUESTS", 3)
    client = venue.client()
    answers = [client.ask(subscription(f"r{n}", ["AAPL"]))[0] for n in range(9)]
    assert [each[:4] for each in answers] == ["35=W"] * 8 + ["35=Y"]
    assert "281=2|58=This session has 8 subscriptions to AAPL" in answers[-1]
    assert "at most 10" in client.ask("35=e|324=s|55=*|263=1")[0]
    client.ask(subscription("r0", ["AAPL"], kind="263=2"))
    assert client.ask(subscription("r0", ["AAPL"]))[0].startswith("35=W")
    assert "more than 64 bytes" in client.ask(subscription("n" * 65, ["AAPL"]))[0]
    assert "accepts V e x c g" in client.ask("35=M|66=a")[0]
    client.has_room = False
    for _ in range(4):
        client.request("35=e|324=s|55=AAPL|263=0")
    assert [each[:26] for each in client.news()] == ["35=j|380=0|58=3 requests a"]
    client.resume()
    assert [each[:4] for each in client.news()] == ["35=f"] * 3


def test_a_slow_reader_gets_one_state_and_all_trades_or_a_logout():
    venue = Venue(max_waiting_trades=150)
    slow, stalled, fast = clients = [venue.client() for _ in range(3)]
    for client in clients:
        client.ask(subscription("a", ["AAPL"]))
    slow.has_room = stalled.has_room = False
    for number in range(151):
        venue.trade(1 + number, 100.00)
        venue.order(Side.BUY, 1, 99.00)
        venue.settle()
        if number == 149:
            slow.resume()
            assert len(slow.news()) == 2
            assert stalled.logout is None
    assert stalled.logout == "The client reads too slowly: 151 trades are queued for it"
    assert (len(fast.said), stalled.said) == (151, [])
    assert slow.books["a", "AAPL"] == fast.books["a", "AAPL"]
    assert [shares for _, shares in slow.books["a", "AAPL"].trades] == list(range(1, 152))


@pytest.mark.slow
def test_a_subscriber_to_thousands_of_instruments_does_not_hold_up_another(venue):
    venue.apply(listing(*(f"S{number}" for number in range(2_000))))
    large, small = venue.client(), venue.client()
    small.ask(subscription("a", ["AAPL"]))
    large.request(subscription("a", ["*"]))
    venue.turns.pop()()
    venue.order(Side.BUY, 1, 99.00)
    venue.deliver()
    venue.turns.pop()()
    assert len(small.said) == 1
    assert 0 < len(large.said) < 1_000
    venue.serve()
    assert len(large.books) == 2_003
    assert large.books["a", "AAPL"].levels("0") == [("99.00", 1, 1)]


def test_equal_subscriptions_are_encoded_once(venue, monkeypatch):
    clients = [venue.client() for _ in range(20)]
    for number, client in enumerate(clients):
        client.ask(subscription(f"r{number}", ["AAPL"], depth=5 + number % 2))
    made, make = [], refreshes.Topic._make
    monkeypatch.setattr(refreshes.Topic, "_make", lambda *all_: made.append(1) or make(*all_))
    venue.trade(1, 100.00)
    assert [len(client.news()) for client in clients] == [1] * 20
    assert len(made) == 2


@pytest.mark.parametrize(
    ("version", "pre_open", "text"),
    [(FIX42, 5, ""), (FIX44, 21, "|58=T1"), (FIX50SP2, 21, "|58=T1")],
)
def test_each_change_of_state_is_reported_once(venue, version, pre_open, text):
    client = venue.client(version)
    head = "35=f|324=s|55=AAPL|325="
    assert client.ask("35=e|324=s|55=AAPL|263=1") == [f"{head}N|326=17|60={NOW}"]
    for command, status, more in [
        (state(TradingState.HALTED, "AAPL", "T1"), 2, text),
        (state(TradingState.TRADING, "AAPL"), 17, ""),
        (END_DAY, 18, ""),
        (state(TradingState.PRE_OPEN), pre_open, ""),
    ]:
        venue.apply(command)
        venue.deliver()
        venue.serve()
        assert client.news() == [f"{head}Y|326={status}|60={NOW}{more}"]
    assert client.ask("35=e|324=s|55=AAPL|263=2") == []
    venue.apply(state(TradingState.TRADING))
    assert client.news() == []
    assert client.ask("35=e|324=s|55=NONE|263=1")[0].startswith("35=f|324=s|55=NONE|326=20")


@pytest.mark.parametrize("version", [FIX42, FIX44, FIX50SP2])
def test_the_status_of_the_market_is_reported_when_it_changes(venue, version):
    client, head = venue.client(version), "35=h|335=m|336=1|325="
    is_open = f"{head}N|340=2|58=3 symbols trade, 0 are halted, 0 closed"
    assert client.ask("35=g|335=m|263=0") == client.ask("35=g|335=m|336=1|263=1") == [is_open]
    venue.apply(state(TradingState.HALTED, "AAPL", "T1"))
    assert client.news() == []  # the market is still open
    for command, status in [(END_DAY, 3), (state(TradingState.TRADING), 2)]:
        venue.apply(command)
        assert [each.partition("|58")[0] for each in client.news()] == [f"{head}Y|340={status}"]
    client.conversation.on_loss()
    assert [each.partition("|58")[0] for each in client.news()] == [f"{head}Y|340=2"]
    assert client.ask("35=g|335=m|263=2") == []
    venue.apply(END_DAY)
    assert client.news() == []
    assert "there is only 1" in client.ask("35=g|335=m|336=2|263=0")[0]
    answers = [client.ask(f"35=g|335={number}|263=1")[0][:4] for number in range(9)]
    assert answers == ["35=h"] * 8 + ["35=j"]


def test_a_halt_is_reported_when_no_node_answers(venue):
    client = venue.client()
    client.ask("35=e|324=s|55=AAPL|263=1")
    venue.apply(state(TradingState.HALTED, "AAPL"))
    venue.deliver()
    with venue.market.awaiting_page() as index:
        venue.market.miss_page(index)
    venue.serve()
    assert client.said == [f"35=f|324=s|55=AAPL|325=Y|326=2|60={NOW}"]


@pytest.mark.parametrize(("version", "ended"), [(FIX44, "0.01, ended"), (FIX50SP2, "965=5")])
def test_a_list_comes_in_fragments_and_follows_new_and_ended_instruments(venue, version, ended):
    venue.apply(listing(*(f"S{number}" for number in range(100))))
    client = venue.client(version)
    fragments = client.ask("35=x|320=l|559=4|263=1")
    assert [each.split("|")[3:7] for each in fragments] == [
        ["560=0", "393=103", f"893={last}", f"146={count}"]
        for last, count in (("N", 50), ("N", 50), ("Y", 3))
    ]
    venue.apply(END_DAY, listing("NEWCO"))  # the feed names it only on the next day
    (added,) = client.news()
    assert "|393=1|893=Y|146=1|55=NEWCO|" in added
    assert client.ask(subscription("a", ["NEWCO"], "01"))[0].endswith("268=0")
    venue.apply(state(TradingState.TRADING))
    venue.order(Side.BUY, 5, 25.00, "NEWCO")
    assert [each[:4] for each in client.news()] == ["35=X"]
    venue.apply(c.SetStatus(Kind.SET_STATUS, 0, "", "AAPL", 3))
    venue.apply(state(TradingState.HALTED, "AAPL", DELISTING_REASON))
    (changed,) = client.news()
    assert "|146=1|55=AAPL|" in changed
    assert ended in changed
    assert "|326=18|" in client.ask("35=e|324=s|55=AAPL|263=0")[0]
    assert client.ask("35=x|320=m|559=0|55=NONE")[0].endswith("|560=2")
    assert client.ask("35=x|320=m|559=1")[0].endswith("|560=1")
    assert "end it with 263=2" in client.ask("35=x|320=l|559=4")[0]


@pytest.mark.parametrize(
    ("version", "one", "listed"),
    [
        (FIX42, "323=1|393=1|55=INTC|58=tick 0.05, lot 10", "323=4|393=3|"),
        (FIX44, "323=1|55=INTC|58=tick 0.05, lot 10|561=10", "323=1|"),
        (FIX50SP2, "323=1|55=INTC|969=0.05|58=tick 0.05, lot 10", "323=4|"),
    ],
)
def test_definitions_of_one_instrument_and_of_all(venue, version, one, listed):
    client = venue.client(version)
    assert client.ask("35=c|320=d|321=0|55=INTC") == [f"35=d|320=d|322=1|{one}"]
    answers = client.ask("35=c|320=d|321=3")
    assert len(answers) == 3
    for answer, symbol in zip(answers, ("AAPL", "INTC", "ZVZZT"), strict=True):
        assert f"|{listed}55={symbol}|" in answer
    assert "|323=6|" in client.ask("35=c|320=d|321=0|55=NONE")[0]
    assert "|323=5|" in client.ask("35=c|320=d|321=2")[0]


def test_clients_are_informed_of_a_delay_and_of_its_end(venue):
    early = venue.client()
    venue.hub.set_delay("message 7 of the feed is missing")
    late = venue.client()
    for client in (early, late):
        assert client.news() == [
            "35=B|148=Market data is delayed|33=1"
            "|58=Books may be out of date: message 7 of the feed is missing"
        ]
    venue.hub.set_delay("")
    assert [each.split("|")[1] for each in early.news()] == ["148=Market data is current again"]


def test_a_stale_index_keeps_its_last_complete_level_and_time(venue):
    venue.apply((Kind.ADD_INDEX, "ONE", "", 1, False, 500_0000, (("AAPL", 0, 0),)))
    (facts,) = index_levels(venue.machine.state).indices
    venue.market.take_levels([facts], NOW_NS)
    venue.market.take_levels([facts._replace(level=1, silent=(1,))], NOW_NS + 10**9)
    index = venue.market.indices["ONE"]
    assert (index.level, index.level_ns) == (500_0000, NOW_NS)


@every_version
def test_levels_of_indices_go_out_each_second(venue, version):
    def second(number):
        venue.market.take_levels(index_levels(venue.machine.state).indices, NOW_NS + number * 10**9)
        venue.hub.wake()

    def add(name):
        venue.apply((Kind.ADD_INDEX, name, "", 1, False, 500_0000, (("AAPL", 0, 0),)))

    named, of_all, of_books = (venue.client(version) for _ in range(3))
    of_books.ask(subscription("b", ["*"], "01"))
    add("ONE")
    second(0)
    (full,) = named.ask(subscription("n", ["ONE"], "35"))
    assert full.endswith("|268=2|269=3|270=500.00|272=20240102|273=09:30:00.000|269=5|270=500.00")
    (full,) = of_all.ask(subscription("a", ["*"], "3"))
    assert full.startswith("35=W|262=a|55=ONE|")
    add("TWO")
    second(1)
    update = "268=1|279=1|269=3|55=ONE|270=500.00|272=20240102|273=09:30:01.000"
    assert named.news() == [f"35=X|262=n|{update}"]
    assert [each[:17] for each in of_all.news()] == ["35=X|262=a|268=1|", "35=W|262=a|55=TWO"]
    venue.apply((Kind.REMOVE_INDEX, "ONE"))
    second(2)
    assert named.news() == ["35=X|262=n|268=1|279=2|269=3|55=ONE"]
    assert "281=0" in named.ask(subscription("m", ["ONE"], "3"))[0]
    assert of_books.news() == []
