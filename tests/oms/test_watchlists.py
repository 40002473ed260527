"""Watchlists: whose they are, their limits, and that they survive a snapshot."""

from __future__ import annotations

import pytest
from support.driver import Check, Driver

from replicated_exchange.oms.commands import (
    ChangeWatchlist,
    CommandKind,
    QueryWatchlists,
    WatchlistAction,
)
from replicated_exchange.oms.state.watchlists import (
    SYMBOLS_PER_WATCHLIST,
    WATCHLISTS_PER_ACCOUNT,
    Watchlist,
)

pytestmark = pytest.mark.slow

CREATE, UPDATE, ADD, REMOVE, DELETE = map(int, WatchlistAction)
MANY = tuple(f"S{number}" for number in range(SYMBOLS_PER_WATCHLIST + 1))


class Watchlists(Driver):
    """After each command it continues from its own snapshot, and must equal a machine that does
    not. Sessions A and A2 share an account."""

    def __init__(self):
        super().__init__(twins=False, check=Check.RESTART)
        self.steady = Driver(twins=False)
        instruments = tuple((each, n, 100, 1, 100, 1_000, 1_000) for n, each in enumerate(MANY, 1))
        accounts = (("ACC1", "FIRM1", 1_000, 10**12), ("ACC2", "FIRM1", 1_000, 10**12))
        self.load(instruments, accounts, (("A", "ACC1"), ("A2", "ACC1"), ("B", "ACC2")))

    def do(self, *command):
        events = super().do(*command)
        assert events == self.steady.do(*command)
        assert self.machine.state_hash() == self.steady.machine.state_hash()
        return events

    def change(self, action, number=0, new_name=None, symbols=None, name="", session="A"):
        fields = (session, "R", action, number, name, new_name, symbols)
        (event,) = self.do(*ChangeWatchlist(CommandKind.CHANGE_WATCHLIST, *fields))
        return event

    def lists(self, number=0, name="", session="A"):
        (event,) = self.do(
            *QueryWatchlists(CommandKind.QUERY_WATCHLISTS, session, "R", number, name)
        )
        return [Watchlist(*row) for row in event.watchlists]


def test_a_list_is_changed_by_number_or_by_name_and_keeps_the_order_of_its_symbols():
    exchange = Watchlists()
    exchange.change(CREATE, new_name="tech", symbols=("S2", "S1", "S2"))
    exchange.change(ADD, 1, symbols=("S0",), session="A2")
    exchange.change(ADD, name="tech", symbols=("S2",))
    assert exchange.lists(1) == [Watchlist(1, "ACC1", "tech", 2, 4, "S2 S1 S0")]
    exchange.change(REMOVE, 1, symbols=("S1",))
    exchange.change(UPDATE, 1, new_name="chips")
    assert [each.symbols for each in exchange.lists(name="chips")] == ["S2 S0"]
    exchange.change(UPDATE, name="chips", symbols=())
    assert [(each.name, each.symbols) for each in exchange.lists(1)] == [("chips", "")]


def test_a_number_is_never_used_again_and_an_account_has_only_its_own_lists():
    exchange = Watchlists()
    exchange.change(CREATE, new_name="mine")
    exchange.change(CREATE, new_name="mine", session="B")
    assert exchange.lists(1, session="B") == []
    assert exchange.change(DELETE, 1, session="B").is_unknown
    exchange.change(DELETE, 1)
    exchange.change(CREATE, new_name="next")
    assert [each.number for each in exchange.lists()] == [3]
    exchange.change(DELETE, 3)
    exchange.change(DELETE, 2, session="B")
    assert exchange.change(CREATE, new_name="last").watchlists[0][0] == 4


@pytest.mark.parametrize(
    ("change", "text", "is_unknown"),
    [
        ((CREATE, 0, "one"), "a watchlist called one", False),
        ((UPDATE, 2, "one"), "a watchlist called one", False),
        ((CREATE, 0, None), "1 to 64 characters", False),
        ((UPDATE, 1, "x" * 65), "1 to 64 characters", False),
        ((UPDATE, 1, "new", ("S1", "NOPE")), "NOPE is not listed", False),
        ((CREATE, 0, "big", MANY), "201 symbols", False),
        ((ADD, 2, None, MANY[-1:]), "201 symbols", False),
        ((REMOVE, 1, None, ("S5",)), "S5 is not on the watchlist", True),
        ((ADD, 9, None, ("S1",)), "no such watchlist", True),
        ((77, 1, "new"), "action 77", False),
    ],
)
def test_a_refused_change_changes_nothing(change, text, is_unknown):
    exchange = Watchlists()
    exchange.change(CREATE, new_name="one", symbols=("S0",))
    exchange.change(CREATE, new_name="full", symbols=MANY[:-1])
    before = list(exchange.steady.state.watchlists.rows())
    answer = exchange.change(*change)
    assert text in answer.problem
    assert (answer.is_unknown, list(exchange.steady.state.watchlists.rows())) == (
        is_unknown,
        before,
    )


def test_the_number_of_lists_is_limited_for_each_account():
    exchange = Watchlists()
    for number in range(WATCHLISTS_PER_ACCOUNT):
        assert exchange.change(CREATE, new_name=str(number)).problem == ""
    assert "delete one first" in exchange.change(CREATE, new_name="more").problem
    assert exchange.change(CREATE, new_name="more", session="B").problem == ""


def test_the_state_hash_covers_the_lists():
    hashes = set()
    for symbols in (("S1",), ("S2",)):
        exchange = Watchlists()
        exchange.change(CREATE, new_name="one", symbols=symbols)
        hashes.add(exchange.steady.machine.state_hash())
    assert len(hashes) == 2
