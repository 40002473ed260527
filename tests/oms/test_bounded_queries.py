"""Long answers come in pieces or count as work, and none is cut short without a sign."""

import pytest
from cancel_lab import MassCancels
from support.driver import CONTINUE, of_kind

from replicated_exchange.gateway.fix.application.accounts import positions
from replicated_exchange.gateway.http.user_directory import has_last_users
from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.events.users import TO_OPERATIONS_PAGES, TO_WEB_GATEWAYS, UserRole
from replicated_exchange.oms.handlers import accounts as account_commands
from replicated_exchange.oms.handlers import queries as query_commands
from replicated_exchange.oms.handlers import users as user_commands
from replicated_exchange.oms.queries.accounts import status_rows
from replicated_exchange.oms.queries.market_status import market_status
from replicated_exchange.oms.state import work
from replicated_exchange.oms.state.replicated_configuration import replicated_configuration


@pytest.mark.parametrize(("symbol", "side"), [("", 0), ("MSFT", 0), ("", SELL), ("AAPL", BUY)])
def test_pages_of_orders_count_all_that_fit(monkeypatch, symbol, side):
    monkeypatch.setattr(query_commands, "ORDERS_PER_PAGE", 70)
    market = MassCancels()
    for _ in range(3):
        for where in (("AAPL", BUY), ("MSFT", SELL), ("AAPL", SELL)):
            market.rest("A", 80, *where)
    orders = market.state.sessions["A"].open_orders.values()
    expected = [o.order_id for o in orders if symbol in ("", o.symbol) and side in (0, o.side)]
    listed, after = [], -5
    while not listed or listed[-1].remaining:
        listed += map(decode, market.apply((Kind.QUERY_ORDERS, "A", 1, "Q", symbol, side, after)))
        after = listed[-1].order_id
    assert [each.order_id for each in listed] == expected
    assert [each.remaining for each in listed] == list(reversed(range(len(expected))))
    assert {each.total for each in listed} == {len(expected)}


def test_a_query_that_finds_nothing_among_many_orders_counts_as_work():
    market = MassCancels()
    market.rest("A", 6_000)
    (nothing,) = market.apply((Kind.QUERY_ORDERS, "A", 1, "Q", "", SELL, 0))
    assert (decode(nothing).total, market.state.work.spent(market.now_ns)) == (0, 240)


@pytest.mark.parametrize(("most", "omitted"), [(1, 1), (2, 0)])
def test_a_list_of_positions_says_how_many_it_omits(monkeypatch, most, omitted):
    monkeypatch.setattr(account_commands, "POSITIONS_LISTED", most)
    market = MassCancels()
    market.apply((Kind.SET_TRADING_STATE, "", 0, ""), (Kind.START_LEDGER, 10**9, ()))
    market.apply((Kind.ADJUST_POSITIONS, [("A", "MSFT", 5, 0), ("A", "AAPL", 7, 0)]))
    head, *listed = market.apply((Kind.QUERY_POSITIONS, "A", 1, "Q", ""))
    assert (decode(head).omitted, len(listed)) == (omitted, most)
    _, fields = positions(decode(head), 1, "20270104")
    assert f"729={omitted}\x01" in fields
    assert ("58=The first 1 of 2 positions follow" in fields) is bool(omitted)
    assert decode(market.apply((Kind.QUERY_POSITIONS, "A", 1, "Q", "MSFT"))[1]).quantity == 5


@pytest.mark.parametrize("owner", [TO_WEB_GATEWAYS, TO_OPERATIONS_PAGES, ""])
def test_many_users_are_listed_in_pieces(monkeypatch, owner):
    market = MassCancels()
    for number in range(40):
        account, role = ("A", UserRole.TRADER) if number < 30 else ("", UserRole.OPERATOR)
        market.apply((Kind.ADD_USER, f"user{number}", account, int(role), ("hash", "", bytes(32))))
    whole = decode(market.apply((Kind.QUERY_USERS, owner, "whole"))[0]).users
    monkeypatch.setattr(user_commands, "USERS_LISTED_AT_ONCE", 10)
    monkeypatch.setattr(work, "UNITS_TOGETHER", 20)
    entries = [market.apply(*[(Kind.QUERY_USERS, owner, name) for name in ("first", "second")])]
    while market.state.work.waiting:
        market.restart()
        entries.append(market.apply(CONTINUE))
    answers = [decode(e) for each in entries for e in of_kind(each, EventKind.USERS_REPORTED)]
    assert max(len(each.users) for each in answers) <= 7
    for name in ("first", "second"):
        parts = [each for each in answers if each.request_id == name]
        assert tuple(user for each in parts for user in each.users) == whole != ()
        assert [has_last_users([each], name) for each in parts][::-1] == [
            place == 0 for place in range(len(parts))
        ]


@pytest.mark.parametrize("read", [replicated_configuration, market_status, status_rows])
def test_a_long_read_has_steps_between_which_the_state_may_change(read):
    market = MassCancels([f"S{number}" for number in range(300)])
    for number in range(5):
        market.apply((Kind.SET_STATUS, Scope.ACCOUNT, f"S{number}", "", Status.SUSPENDED))
    before, steps, count = read(market.state), read.steps(market.state), 0
    try:
        while True:
            next(steps)
            count += 1
            new = f"NEW{count}"
            added = [(new, 100, 1, 100_0000, 5_000, 10**6)], [(new, new, 9, 9)], [(new, new)]
            market.apply((Kind.ADD_REFERENCE_DATA, *added))
            market.apply((Kind.SET_STATUS, Scope.ACCOUNT, new, "", Status.SUSPENDED))
    except StopIteration as end:
        answer = end.value
    assert count >= 2
    assert read(market.state) != before
    if read is market_status:
        answer, before = answer["instruments"], before["instruments"]
    assert answer == before
