"""The bounds of the orders that leave the book for a venue. venue_moves.txt has the rules."""

from __future__ import annotations

from exchange_script import ScriptPlayer


def children_in(lines: list[str]) -> int:
    return sum(
        " goes to B" in line for line in ScriptPlayer().play(["venues B; protected", *lines])
    )


def test_an_order_stays_once_a_venue_has_returned_it_32_times():
    lines = ["CLIENT1 sell 10 AAPL at 101.00 as A1 routable"]
    for child in range(2, 80, 2):
        lines += "B quotes AAPL: bid 10 at 103.00", f"B ends child {child} with 0"
    assert children_in([*lines[:40], "restart", *lines[40:]]) == 32


def test_the_next_tick_routes_the_orders_that_were_too_many():
    lines = [f"CLIENT1 sell 1 AAPL at 101.00 as A{each} routable" for each in range(40)]
    lines.append("B quotes AAPL: bid 100 at 103.00")
    assert (children_in(lines), children_in([*lines, "tick 1"])) == (32, 40)
