"""The reports about whole lists, against a model that reads only the events of their orders."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from random_commands import INSTRUMENTS
from random_lists import script_of
from random_routing import VENUES, WEB, Machine, around_lists
from support.driver import Driver
from support.seeds import seeds
from support.twins import in_a_log

from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind, OrdStatus
from replicated_exchange.oms.events.linked_orders import ListMember, ListOccasion
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.linked_orders import Link
from replicated_exchange.oms.state import linked_orders as order_lists
from replicated_exchange.oms.state import work

START = (
    (Kind.LOAD_REFERENCE_DATA, INSTRUMENTS[:1], (("A", "F", 999, 10**15),), ((WEB, "A"),)),
    (Kind.RESUME_TRADING, "", ""),
)


def check_reports(events: list) -> Counter:
    """Each report has the last state of each order, and each list that has ended says so once."""
    lists, ended, seen = {}, [], Counter()
    for event in map(decode, events):
        if getattr(event, "link", ()) and event.order_id:
            orders = lists.setdefault((event.owner, Link(*event.link).list_id), {})
            orders[event.order_id] = event.ord_status, event.cum_qty, event.leaves_qty
        elif event.kind == EventKind.LIST_REPORTED and event.orders and event[1:3] in lists:
            members = map(ListMember._make, event.orders)
            reported = [(each.ord_status, each.cum_qty, each.leaves_qty) for each in members]
            assert reported == list(lists[event[1:3]].values()), event
            ended += [event[1:3]] * (event.occasion == ListOccasion.ENDED)
            seen[event.occasion] += 1
    done = [key for key, orders in lists.items() if not any(row[2] for row in orders.values())]
    assert sorted(ended) == sorted(done)
    return seen


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(8), in_ci=2))
def test_each_report_agrees_with_the_orders_of_its_list(seed, monkeypatch):
    """Even seeds route under protection. Odd ones have all other commands."""
    monkeypatch.setattr(work, "FEW_ORDERS", 1)
    monkeypatch.setattr(work, "UNITS_TOGETHER", 40)
    random, machine, events, known = Random(seed), Machine(), [], []
    if seed % 2:
        script = script_of(seed // 2 + 11, 900)
    else:
        machine.apply_all((*START, (Kind.SET_ROUTING, True, 5_000, VENUES)), 1)
        script = ((at, around_lists(random, machine.state, at)) for at in range(2, 500))
    for number, (now_ns, command) in enumerate(script):
        commands = [command, (Kind.CONTINUE_WORK,)]
        if command[0] == Kind.ENTER_LINKED_ORDERS:
            commands[0] = (*command, True)
            known.append(command[1:4])
        if known and random.random() < 0.2:
            kind = random.choice((Kind.QUERY_LIST, Kind.QUERY_LIST, Kind.CANCEL_LIST))
            commands.append((kind, *random.choice(known[-20:])))
        events += machine.apply_all([*map(in_a_log, commands)], now_ns, len(events) + 1)
        if number % 100 == 0:
            machine.check_invariants()
            machine = Machine.restore(list(machine.snapshot_parts()))
    assert set(check_reports(events)) >= {ListOccasion.ENDED, ListOccasion.QUERIED}


class ListReports(Driver):
    """Shares are offered at 100.00."""

    def __init__(self) -> None:
        super().__init__(now_ns=1, step_ns=10**6)
        self.entry(*START)
        self.do(Kind.ENTER_ORDER, WEB, 0, "", "offer", "AAPL", 2, 2, 1, 900, 100_0000)

    def do(self, *command) -> list[tuple[str, ...]]:
        """The occasion of each report, and the statuses of its orders."""
        events = super().do(*command)
        return [
            (ListOccasion(each.occasion).name, *(OrdStatus(row[1]).name for row in each.orders))
            for each in events
            if each.kind == EventKind.LIST_REPORTED
        ]

    def oto(self, list_id: str) -> list[tuple[str, ...]]:
        legs = tuple(
            (f"{self.now_ns}-{side}", "", "AAPL", side, 2, 1, 10, price, (), b"")
            for side, price in ((1, 100_0000), (2, 101_0000))
        )
        return self.do(Kind.ENTER_LINKED_ORDERS, WEB, 0, list_id, 3, legs, 0, True)


def test_the_next_day_frees_the_ids_of_ended_lists_only(monkeypatch):
    monkeypatch.setattr(order_lists, "ENDED_LISTS_KEPT", 1)
    lab = ListReports()
    lab.oto("open")
    for name in ("old", "recent"):
        lab.oto(name)
        assert lab.do(Kind.CANCEL_LIST, WEB, 0, name) == [("ENDED", "FILLED", "CANCELED")]
    assert lab.oto("old") == [("REPEATED",)]
    lab.do(Kind.END_DAY)
    lab.do(*START[1])
    assert lab.oto("open") == [("REPEATED", "FILLED", "NEW")]
    assert lab.oto("old") == lab.oto("recent") == [("ENTERED", "NEW", "NEW")]


def test_the_cancel_of_a_list_cannot_withdraw_its_delayed_entry():
    lab = ListReports()
    lab.do(Kind.SET_ACCESS_RULES, (("AAPL", 2, 0),))
    lab.oto("L")
    assert lab.do(Kind.CANCEL_LIST, WEB, 0, "L") == []
    assert lab.do(Kind.RELEASE_ORDERS, b"", False) == [("ENDED", "FILLED", "CANCELED")]
