"""The texts in the tables of `exchange orders`."""

from datetime import UTC

from replicated_exchange.exchange.commands.records.orders_and_trades import _cells


def test_instructions_are_shown_by_name():
    cells = _cells({"terms": {"instructions": 33, "min_qty": 5}}, UTC)
    assert cells["terms"] == "hidden routable min_qty=5"
