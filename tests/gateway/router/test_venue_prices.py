"""The forms of FIX market data that venues send, and the router's doubts about their prices."""

from __future__ import annotations

from random import Random

import pytest
from router_lab import Lab, fields_of

from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.gateway.router.prices import DEPTH_EVERY_NS, PAUSE_NS
from replicated_exchange.gateway.router.subscriptions import REQUESTS_PER_S, RETRY_NS
from replicated_exchange.gateway.router.venue_book import (
    ENTRIES_KEPT,
    OFFER,
    NotUnderstood,
    VenueBook,
)
from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.state.routing import NEXT_PRICE_NS
from replicated_exchange.protocols.fix_dictionary import VERSIONS

TOP = "269=1|270=100.00|271=100"
THREE = f"{TOP}; 269=1|270=100.01|271=200; 269=1|270=100.03|271=300"
ORDERS = (
    "269=1|278=a|270=100.00|271=60; 269=1|278=b|270=100.00|271=40; 269=1|278=c|270=100.01|271=200"
)


@pytest.fixture
def lab(tmp_path):
    lab = Lab(tmp_path / "router")
    yield lab
    lab.close()


def group(entries: str) -> str:
    return "|".join((f"268={len(entries.split('; '))}", *entries.split("; ")))


def send(lab: Lab, msg_type: str, text: str) -> None:
    lab.venue.send(msg_type, fields_of(text), lab.now_ns)
    lab.deliver()


def show(lab: Lab, entries: str) -> None:
    """The venue has this book, and says so."""
    lab.venue.snapshot = f"55=AAPL|{group(entries)}"
    send(lab, "W", lab.venue.snapshot)


def wait(lab: Lab, time_ns: int) -> None:
    lab.now_ns += time_ns
    lab.router.on_time(lab.now_ns)
    lab.deliver()


def offers(lab: Lab) -> str:
    quote = lab.machine.state.routing.venues["B"].quotes.get("AAPL")
    levels = quote.levels(BUY) if quote else ()
    return ", ".join(f"{shares} at {format_price(price)}" for price, shares in levels)


def subscriptions(lab: Lab) -> list[tuple[str, str]]:
    return [(each.get(264), each.get(265)) for each in lab.venue.requests if each.get(263) == "1"]


def children(lab: Lab) -> list[tuple[int, int]]:
    return [(each.quantity, each.price) for each in lab.of_type("OrderRouted")]


# fmt: off
FORMS = {
    "a change replaces the top": (TOP, "279=1|269=1|55=AAPL|270=100.50|271=200", "200 at 100.50"),
    "so does a new entry": (TOP, "279=0|269=1|270=100.50|271=200", "200 at 100.50"),
    "the top is deleted without a price": (TOP, "279=2|269=1", ""),
    "only the size changes": (TOP, "279=1|269=1|271=5.50", "5 at 100.00"),
    "each maker has a top": (
        f"{TOP}|282=M1; 269=1|270=100.02|271=7|282=M2", "279=0|269=1|270=100.02|271=1|282=M1",
        "8 at 100.02",
    ),
    "by price": (
        THREE, "279=2|269=1|270=100.00; 279=0|269=1|270=100.02|271=5; 279=1|269=1|270=100.03|271=0",
        "200 at 100.01, 5 at 100.02",
    ),
    "a first book as new entries": (
        "269=J", "279=0|269=1|270=100.00|271=1; 279=0|269=1|270=100.01|271=2",
        "1 at 100.00, 2 at 100.01",
    ),
    "deleted by ID alone": (ORDERS, "279=2|278=a", "40 at 100.00, 200 at 100.01"),
    "renamed": (
        ORDERS, "279=1|278=d|280=c|270=99.99; 279=1|278=d|271=9", "9 at 99.99, 100 at 100.00",
    ),
    "a new order": (ORDERS, "279=0|269=1|278=d|270=100.01|271=1", "100 at 100.00, 201 at 100.01"),
    "named by its first change": (
        TOP, "279=1|269=1|278=a|270=100.00|271=9; 279=1|278=a|271=8", "8 at 100.00",
    ),
    "by level": (
        THREE, "279=2|269=1|1023=1; 279=1|269=1|1023=2|271=9; 279=0|269=1|1023=2|270=100.02|271=5",
        "200 at 100.01, 5 at 100.02, 9 at 100.03",
    ),
    "orders by position": (
        THREE, "279=0|269=1|290=2|270=100.00|271=5; 279=2|269=1|290=1; 279=2|269=1|290=3",
        "5 at 100.00, 200 at 100.01",
    ),
    "a position within a level": (ORDERS, "279=2|269=1|1023=2|290=1", "100 at 100.00"),
    "a new first level behind the old one": (
        THREE, "279=0|269=1|1023=1|270=100.01|271=5", "5 at 100.01, 300 at 100.03",
    ),
    "DeleteThru": (THREE, "279=3|269=1|1023=2", "300 at 100.03"),
    "DeleteThru a price": (THREE, "279=3|269=1|270=100.02", "300 at 100.03"),
    "DeleteThru a side": (THREE, "279=3|269=1", ""),
    "DeleteFrom": (THREE, "279=4|269=1|1023=2", "100 at 100.00"),
    "Overlay": (TOP, "279=5|269=1|1023=1|270=100.07|271=7", "7 at 100.07"),
    "an empty book": (THREE, "279=0|269=J", ""),
    "a trade": (TOP, "279=0|269=2|270=100.00|271=9; 279=2|269=2|278=7", "100 at 100.00"),
    "not firm": (
        ORDERS, "279=1|278=a|276=A I; 279=1|278=a|271=9; 279=1|278=c|1070=0", "40 at 100.00",
    ),
    "firm again": (f"{TOP}|276=I", "279=1|269=1|270=100.00|271=9", "9 at 100.00"),
    "all or none": (f"{TOP}|18=G; 269=1|270=100.01|271=9|110=5", "279=0|269=0|270=1|271=1", ""),
    "the symbol of the entry before": (
        TOP, "279=0|269=1|55=MSFT|270=50|271=1; 279=2|269=1", "100 at 100.00",
    ),
    "an ID outweighs that symbol": (
        ORDERS, "279=0|269=1|55=MSFT|270=50|271=1; 279=2|278=c", "100 at 100.00",
    ),
}
NONSENSE = {
    "an unknown ID": (TOP, "268=1|279=2|278=x"),
    "an unknown ID in a named instrument": (ORDERS, "268=1|279=2|278=x|55=AAPL"),
    "an unknown action": (TOP, "262=PAAPL|268=1|279=9|269=1|270=100.00"),
    "an unknown price": (TOP, "262=PAAPL|268=1|279=2|269=1|270=100.07"),
    "a change of no level": (THREE, "262=PAAPL|268=1|279=1|269=1|270=100.50|271=1"),
    "an unknown position": (THREE, "262=PAAPL|268=1|279=1|269=1|1023=5|271=1"),
    "a position with another price": (THREE, "262=PAAPL|268=1|279=2|269=1|1023=1|270=100.01"),
    "no number": (TOP, "262=PAAPL|268=1|279=1|269=1|270=1e2|271=1"),
    "a wrong count": (TOP, "262=PAAPL|268=2|279=1|269=1|271=1"),
}
# fmt: on


@pytest.mark.parametrize("form", FORMS)
def test_the_standard_forms_of_updates(lab, form, caplog):
    book, update, expected = FORMS[form]
    show(lab, book)
    lab.venue.snapshot = ""
    send(lab, "X", f"262=PAAPL|{group(update)}")
    wait(lab, DEPTH_EVERY_NS)
    assert (offers(lab), caplog.text) == (expected, "")


@pytest.mark.parametrize("form", NONSENSE)
def test_an_update_that_is_not_understood_is_replaced_by_a_snapshot(lab, form, caplog):
    book, update = NONSENSE[form]
    show(lab, book)
    lab.venue.snapshot = ""
    send(lab, "X", update)
    assert offers(lab) == ""
    assert "B as ROUTER drops the prices of AAPL and fetches a snapshot: " in caplog.text
    assert [each.get(263) for each in lab.venue.requests] == ["1", "2", "1"]
    show(lab, TOP)
    assert offers(lab) == "100 at 100.00"


def test_snapshots_have_a_bounded_rate_and_end_in_full_refreshes(lab, caplog):
    for _ in range(25):
        send(lab, "X", "268=1|279=2|278=x|55=AAPL")
        wait(lab, 10**8)
    assert subscriptions(lab) == [("10", "1")] * 3 + [("10", "0")]
    assert len(caplog.records) == 4


def test_a_venue_gets_only_so_many_requests_a_second(tmp_path):
    lab = Lab(tmp_path / "router", ("*",))
    send(lab, "X", group("; ".join(f"279=9|269=1|55=S{each}" for each in range(70))))
    assert sum(each.get(263) != "2" for each in lab.venue.requests) == 1 + REQUESTS_PER_S
    lab.run(1)
    snapshots = [each.get(55) for each in lab.venue.requests if each.get(263) == "0"]
    assert snapshots == [f"S{each}" for each in range(70)]
    lab.close()


def test_a_snapshot_shows_whether_a_new_entry_was_a_second_level(lab):
    lab.venue.snapshot = "55=AAPL|" + group("269=1|270=100.01|271=60; 269=1|270=100.02|271=5")
    send(lab, "X", "268=1|279=0|269=1|55=AAPL|270=100.02|271=5")
    send(lab, "X", "268=2|279=2|269=1|55=AAPL|270=100.02|279=0|269=1|270=100.03|271=7")
    assert offers(lab) == "60 at 100.01, 7 at 100.03"


@pytest.mark.parametrize(
    ("refused", "asked"),
    [
        ({264: ("10", 5)}, [("10", "1"), ("0", "1")]),
        ({264: ("10 0", 5), 265: ("1", 6)}, [("10", "1"), ("0", "1"), ("1", "1"), ("1", "0")]),
        ({265: ("1", None)}, [("10", "1"), ("10", "0")]),
        ({262: ("PAAPL", 1)}, [("10", "1"), ("10", "1")]),
    ],
)
def test_the_subscription_adapts_to_the_venue(lab, refused, asked, caplog):
    def refusal(request):
        for tag, (values, reason) in refused.items():
            if request.get(tag) in values.split():
                return [(281, reason)] if reason else []
        return None

    lab.venue.refusal, lab.venue.requests = refusal, []
    lab.reconnect()
    lab.run(2)
    assert (subscriptions(lab)[-len(asked) :], offers(lab)) == (asked, "60 at 100.01")
    assert "no prices" not in caplog.text


def test_a_crossed_book_is_fetched_again(lab):
    send(lab, "X", "268=1|279=0|269=0|55=AAPL|270=100.02|271=5")
    assert (offers(lab), len(subscriptions(lab))) == ("60 at 100.01", 2)


def test_the_updates_of_a_replaced_subscription_are_ignored(lab):
    send(lab, "Y", "262=PAAPL|281=1")
    lab.run(1)
    send(lab, "X", "262=PAAPL|268=1|279=2|269=1|55=AAPL")
    assert offers(lab) == "60 at 100.01"


def test_a_subscription_that_the_venue_ends_leaves_no_price_and_is_tried_again(lab, caplog):
    send(lab, "Y", "262=PAAPL|281=2|58=too slow")
    lab.run(2)
    assert (offers(lab), len(subscriptions(lab))) == ("", 1)
    assert "gets no prices for AAPL: 'too slow'" in caplog.text
    for _ in range(RETRY_NS // 10**9):
        wait(lab, 10**9)
    assert offers(lab) == "60 at 100.01"


def test_only_a_status_without_trading_is_a_halt_and_a_notice_ends_none(lab):
    known = {int(each) for one in VERSIONS.values() for each in one.enumerations.get(326, ())}
    halts, resumes = [], []
    for status in sorted(known | set(range(1, 28))):
        for before, found in ((17, halts), (2, resumes)):
            send(lab, "f", f"324=SAAPL|326={before}")
            old = offers(lab)
            send(lab, "f", f"55=AAPL|326={status}")
            found.extend([status] * (offers(lab) != old))
    assert (halts, resumes) == ([1, 2, 4, 5, 14, 18, 19, 21, 22, 26], [3, 17, 23])


def test_changes_behind_the_best_round_lot_are_collected(lab):
    show(lab, f"269=1|270=99.99|271=7; {THREE}")
    before = lab._submitted
    for shares in range(1, 30):
        send(lab, "X", f"268=1|279=1|269=1|55=AAPL|270=100.03|271={shares}")
    assert lab._submitted == before
    wait(lab, DEPTH_EVERY_NS)
    assert offers(lab).endswith("29 at 100.03")
    send(lab, "X", "268=1|279=2|269=1|55=AAPL|270=100.00")
    assert offers(lab) == "7 at 99.99, 200 at 100.01, 29 at 100.03"


def test_a_router_sends_no_depth_before_the_rules_know_it(lab, monkeypatch):
    monkeypatch.setattr(type(lab.router), "report_depth", lambda router: None)
    lab.kill_router()
    lab.run(1)
    show(lab, THREE)
    assert offers(lab) == "100 at 100.00"


def end(lab: Lab, number: int, status: str, *more) -> None:
    name = f"exchange-{lab.of_type('OrderRouted')[number].child_id}"
    lab.venue.report(name, status, status, lab.now_ns, *more)
    lab.deliver()


def test_a_price_at_which_a_child_fails_is_dropped_and_the_order_gets_the_snapshot(lab, caplog):
    lab.venue.is_mute = True
    show(lab, TOP)
    lab.venue.snapshot = "55=AAPL|" + group("269=1|270=100.50|271=200")
    lab.buy(50, 101_0000)
    lab.deliver()
    end(lab, 0, "4")
    assert (offers(lab), len(children(lab))) == ("", 1)
    wait(lab, 10**8)
    assert "drops the price 100.00 of AAPL and fetches a snapshot" in caplog.text
    assert children(lab) == [(50, 100_0000), (50, 100_5000)]


def test_an_update_that_explains_the_failure_saves_the_snapshot(lab, caplog):
    lab.venue.is_mute = True
    show(lab, THREE)
    lab.buy(50, 101_0000)
    lab.deliver()
    end(lab, 0, "4")
    send(lab, "X", "268=1|279=2|269=1|55=AAPL|1023=1")
    wait(lab, 10**8)
    assert children(lab) == [(50, 100_0000), (50, 100_0100)]
    assert (len(lab.venue.requests), caplog.text) == (1, "")


@pytest.mark.parametrize(("reason", "counts"), [(3, False), (0, False), (2, False), (18, True)])
def test_a_venue_that_rejects_a_child_is_not_protected_for_a_while(lab, reason, counts):
    lab.apply((Kind.SET_ROUTING, True, 5_000, (("B", 0, 0),)))
    lab.venue.is_mute = True
    lab.buy(50)
    lab.deliver()
    end(lab, 0, "8", (103, reason))
    lab.run(2)
    lab.apply((Kind.ENTER_ORDER, "S", 2, "", "A2", "AAPL", 1, 2, 0, 10, 100_2000))
    assert bool(lab.of_type("BookAdded")) != counts
    lab.run(PAUSE_NS // 10**9)
    assert offers(lab) == "60 at 100.01"


@pytest.mark.parametrize("form", ["ID", "position", "level", "price"])
def test_a_book_follows_random_updates(form):
    """The venue shows five levels, and deletes none that a new level pushes out."""
    random, book, orders, shown = Random(form), VenueBook("AAPL", {}, 5), [], []
    for number in range(400):
        if len(orders) > random.randint(0, 14):
            orders.pop(random.randrange(len(orders)))
        else:
            orders.append((random.randint(1, 9), number, random.randint(1, 9)))
        prices = sorted({price for price, _, _ in orders})[:5]
        levels = [(each, 0, sum(o[2] for o in orders if o[0] == each)) for each in prices]
        new = levels if form in ("level", "price") else sorted(o for o in orders if o[0] in prices)
        gone = [each for each in shown if each not in new]
        if form == "level":
            gone = [each for each in gone if len(prices) < 5 or each[0] <= prices[-1]]
        for action, entry in [(2, e) for e in gone] + [(0, e) for e in new if e not in shown]:
            shown = sorted([*shown, entry]) if action == 0 else shown
            place = shown.index(entry) + 1
            key = {"ID": f"278={entry[1]}", "position": f"290={place}", "level": f"1023={place}"}
            text = f"279={action}|269=1|{key.get(form, f'270={entry[0]}')}"
            text += f"|270={entry[0]}|271={entry[2]}" * (action == 0)
            book.apply(dict(fields_of(text)), is_by_price=True)
            if action == 2:
                shown.remove(entry)
        book.trim()
        shown = new
        assert book.levels(OFFER) == tuple((10_000 * price, size) for price, _, size in levels)


def test_any_entry_is_taken_or_not_understood_and_a_book_is_bounded():
    random, homes = Random(1), {}
    book = VenueBook("AAPL", homes, 3)
    values = {279: "0000123459", 269: "00112J", 270: "0123x", 271: "012-", 278: "abc", 280: "ab"}
    values |= {290: "0123x", 1023: "01239", 282: "MN"}
    for _ in range(5_000):
        tags = [tag for tag in values if random.random() < (0.9 if tag in (279, 269) else 0.4)]
        try:
            book.apply({tag: random.choice(values[tag]) for tag in tags}, is_by_price=len(tags) > 4)
        except NotUnderstood:
            book.trim()
    book.replace({269: "1", 278: f"{each}", 270: f"{each}", 271: "1"} for each in range(1, 1_100))
    assert len(homes) == len(book.levels(OFFER)) == ENTRIES_KEPT


def test_the_leader_ticks_when_an_order_has_waited_in_vain(lab):
    service, lab.venue.is_mute = ExchangeService(lab.machine), True
    lab.apply((Kind.ENTER_ORDER, "S", 2, "", "A2", "AAPL", 2, 2, 0, 40, 101_0000))
    lab.buy(100, 101_0000)
    lab.deliver()
    lab.apply((Kind.CLOCK_TICK,))
    assert not service.due_commands(lab.now_ns + NEXT_PRICE_NS - 1)
    lab.now_ns += NEXT_PRICE_NS
    assert not lab.of_type("OrderExecuted")
    lab.apply(*service.due_commands(lab.now_ns))
    assert [each.last_qty for each in lab.of_type("OrderExecuted")] == [40, 40]
    assert not service.due_commands(lab.now_ns)
