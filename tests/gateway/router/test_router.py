"""The router without sockets (router_lab.py). tests/interop/test_routing_among_venues.py has
processes."""

from __future__ import annotations

from itertools import count

import pytest
from router_lab import Lab

from replicated_exchange.gateway.router.children import PRICE_WITHIN_NS
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import OrdStatus
from replicated_exchange.oms.operators.routing import routing_metrics


@pytest.fixture
def lab(tmp_path):
    yield (made := Lab(tmp_path / "router"))
    made.close()


def metric(lab: Lab, name: str) -> int:
    return next(value for each, _, _, value in routing_metrics(lab.machine.state) if each == name)


def without_leader(lab: Lab) -> None:
    lab.has_leader = False
    lab.run(1)
    lab.has_leader = True


def without_leader_then_router(lab: Lab) -> None:
    """Reports that the router has read never reach the log."""
    without_leader(lab)
    lab.kill_router()


FAULTS = {
    "router": Lab.kill_router,
    "router and its store": lambda lab: lab.kill_router(loses_store=True),
    "connection": Lab.reconnect,
    "venue in an order": lambda lab: setattr(lab.venue, "dies_in_next_order", True),
    "leader": without_leader,
    "leader, then router": without_leader_then_router,
}


@pytest.mark.parametrize("fault", FAULTS)
def test_a_fault_at_any_step_books_exactly_what_the_venue_has_filled(tmp_path, fault):
    filled = set()
    for steps in count():
        lab = Lab(tmp_path / str(steps))
        lab.buy(100)
        is_last = not all(lab.step() for _ in range(steps))
        FAULTS[fault](lab)
        lab.run(3)
        (child,) = lab.of_type("OrderRouted")
        at_the_venue = lab.venue.filled.total()
        assert at_the_venue in (0, 50), f"the child was sent twice after {steps} steps"
        if fault == "router and its store" and not at_the_venue:
            lab.run(3)  # nobody can know whether the venue has forgotten the child
            assert metric(lab, "overdue_children") == 1
            lab.apply((Kind.RESOLVE_CHILD, child.child_id, 0, 0))
        (canceled,) = lab.of_type("OrderCanceled")
        assert canceled.cum_qty == at_the_venue, f"after {steps} steps"
        assert not lab.of_type("VenueReportRefused")
        filled.add(at_the_venue)
        lab.close()
        if is_last:
            break
    assert steps > 8
    assert 50 in filled


def test_a_recalled_child_is_not_sent(lab):
    lab.buy(100)
    lab.apply((Kind.CANCEL_ORDER, "S", 2, "C1", "A1", "AAPL", 1))
    lab.kill_router()
    lab.run(1)
    assert "D" not in lab.venue.received
    assert lab.of_type("OrderCanceled")[0].cl_ord_id == "C1"


def test_a_mute_venue_gets_the_cancel_and_questions_and_the_child_waits(lab):
    lab.venue.is_mute = True
    lab.buy(100)
    lab.run(1)
    lab.apply((Kind.SET_STATUS, 0, "", "", 3))
    lab.run(6)
    assert lab.venue.received.count("D") == lab.venue.received.count("F") == 1
    assert lab.venue.received.count("H") > 3
    assert (metric(lab, "overdue_children"), metric(lab, "unusable_venues")) == (1, 1)
    assert not lab.of_type("OrderCanceled")


@pytest.mark.parametrize(
    "wrong",
    [((32, 61),), ((32, "many"),), ((31, "100.02"),), ((55, "MSFT"),), ((54, 2),), ((150, "H"),)],
)
def test_a_wrong_fill_is_not_booked_and_keeps_the_shares_out(lab, wrong):
    lab.venue.is_mute = True
    lab.buy(60)
    lab.run(1)
    name = f"exchange-{lab.of_type('OrderRouted')[0].child_id}"
    lab.venue.report(name, "F", "1", lab.now_ns, (32, 10), (31, "100.01"), *wrong)
    lab.venue.report(name, "4", "4", lab.now_ns)
    lab.venue.report("of-another-client", "4", "4", lab.now_ns)
    lab.run(1)
    assert not lab.of_type("OrderExecutedAway") + lab.of_type("OrderCanceled")
    assert (metric(lab, "overdue_children"), metric(lab, "refused_venue_reports_total")) == (1, 1)


def test_the_rejection_of_a_child_returns_its_shares(lab):
    lab.venue.is_mute = True
    lab.buy(60)
    lab.run(1)
    lab.venue.report(f"exchange-{lab.of_type('OrderRouted')[0].child_id}", "8", "8", lab.now_ns)
    lab.run(1)
    assert lab.of_type("OrderCanceled")[0].ord_status == OrdStatus.CANCELED


def test_the_router_follows_a_venue_that_restarts_its_numbers(lab):
    lab.venue.store.restart()
    lab.venue.session.restart_numbers()
    lab.reconnect()
    lab.run(1)
    lab.buy(50)
    lab.run(1)
    assert lab.of_type("OrderExecutedAway")[-1].ord_status == OrdStatus.FILLED


def test_a_subscription_that_the_venue_drops_with_a_gap_is_resent(lab):
    store = lab.own.children.store
    lab.buy(50)
    lab.run(1)
    lab.reconnect()
    lab.run(1)
    resent = [each.frame for each in store.read_sent(1, store.next_out - 1) if not each.is_admin]
    assert [frame.split(b"\x01")[2] for frame in resent] == [b"35=V", b"35=e"]


def test_prices_follow_increments_and_halts(lab):
    def quote_after(msg_type, *fields):
        lab.venue.send(msg_type, fields, lab.now_ns)
        lab.run(1)
        quote = lab.machine.state.routing.venues["B"].quotes.get("AAPL")
        return quote and quote.values()

    gone = (279, 2), (269, 1), (55, "AAPL"), (270, "100.01")
    offer, bid = ((279, 0), (269, 1), (270, "100.02"), (271, 5)), ((279, 0), (269, 0), (270, "99"))
    assert quote_after("X", (268, 3), *gone, *offer, *bid, (271, 7)) == (99_0000, 7, 100_0200, 5)
    assert quote_after("f", (55, "AAPL"), (326, 2)) is None
    assert quote_after("f", (55, "AAPL"), (326, 17)) == (99_0000, 7, 100_0200, 5)


def offer(lab: Lab, shares: int, price: str) -> None:
    lab.venue.send("W", ((55, "AAPL"), (268, 1), (269, 1), (270, price), (271, shares)), lab.now_ns)
    lab.deliver()


def take_the_offer(lab: Lab) -> None:
    lab.venue.is_mute = True
    lab.buy(100, 101_0000)
    lab.deliver()


def end_first_child(lab: Lab, filled: int) -> None:
    name = f"exchange-{lab.of_type('OrderRouted')[0].child_id}"
    lab.venue.filled[name] = filled
    if filled:
        status = "2" if filled == 60 else "1"
        lab.venue.report(name, "F", status, lab.now_ns, (32, filled), (31, "100.01"))
    if filled < 60:
        lab.venue.report(name, "4", "4", lab.now_ns)
    lab.deliver()


def children(lab: Lab) -> list[tuple[int, int]]:
    return [(each.quantity, each.price) for each in lab.of_type("OrderRouted")]


@pytest.mark.parametrize("filled", [60, 20, 0])
@pytest.mark.parametrize("first", ["report", "price", "price behind an unanswered one"])
def test_an_order_goes_on_to_the_next_price_whichever_message_is_first(lab, first, filled):
    take_the_offer(lab)
    if first == "report":
        end_first_child(lab, filled)
    elif first != "price":
        lab.has_leader = False
        offer(lab, 10, "100.01")
    offer(lab, 1_000, "100.02")
    if first != "report":
        end_first_child(lab, filled)
    lab.has_leader = True
    lab.deliver()
    assert children(lab) == [(60, 100_0100), (100 - filled, 100_0200)]


def test_a_price_that_a_fill_does_not_change_counts_again_after_the_wait(lab):
    take_the_offer(lab)
    end_first_child(lab, 60)
    assert not lab.of_type("OrderExecutedAway")
    lab.now_ns += PRICE_WITHIN_NS
    lab.deliver()
    assert children(lab) == [(60, 100_0100), (40, 100_0100)]


def test_the_next_router_gets_a_report_that_has_waited_for_a_price(lab):
    take_the_offer(lab)
    end_first_child(lab, 60)
    lab.router.on_time(lab.now_ns)
    lab.deliver()
    lab.kill_router()
    lab.run(1)
    assert [each.last_qty for each in lab.of_type("OrderExecutedAway")] == [60]
