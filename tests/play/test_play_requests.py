"""Rows to requests, and the rules that an instrument needs for them."""

from __future__ import annotations

from replicated_exchange.play.requests import Translator
from replicated_exchange.play.rows import Row, RowKind
from replicated_exchange.play.survey import Survey


def add(order_id, shares=100, price=500, is_buy=True):
    return Row(1, 0, RowKind.ADD, "A", order_id, is_buy, shares, price)


def row(kind, order_id=0, shares=0, price=0, new_order_id=0):
    return Row(1, 0, RowKind[kind], "A", order_id, True, shares, price, new_order_id)


def translated(*rows):
    translator = Translator()
    requests = [
        f"{each.action.name} {each.order} {'buy' if each.is_buy else 'sell'} {each.quantity} at "
        f"{each.price}{' extra' * each.is_extra}"
        for one in rows
        for each in translator.translate(one)
    ]
    return requests, dict(translator.skipped)


def test_quantities_are_totals_that_include_executed_shares():
    rows = (add(7), row("EXECUTE", 7, 30), row("REDUCE", 7, 20), row("REPLACE", 7, 90, 400, 8))
    assert translated(*rows, row("DELETE", 8))[0] == [
        "ENTER 1 buy 100 at 500",
        "TAKE 1 sell 30 at 500",
        "REDUCE 1 buy 80 at 500",
        "REPLACE 1 buy 120 at 400",
        "CANCEL 1 buy 0 at 400",
    ]


def test_filled_orders_are_canceled_after_a_series_of_executions():
    rows = (add(1), add(2), row("EXECUTE", 1, 100), row("HIDDEN_EXECUTION"), row("EXECUTE", 2, 5))
    assert translated(*rows, row("DELETE", 2))[0][2:] == [
        "TAKE 1 sell 100 at 500",
        "TAKE 2 sell 5 at 500",
        "CANCEL 1 buy 0 at 500 extra",
        "CANCEL 2 buy 0 at 500",
    ]


def test_a_replace_that_only_lowers_the_quantity_loses_its_place():
    requests, _ = translated(add(1), row("REPLACE", 1, 60, 500, 2))
    assert requests[1:] == ["CANCEL 1 buy 0 at 500 extra", "ENTER 2 buy 60 at 500"]


def test_shares_of_a_cross_leave_the_book_without_a_trade():
    crosses = [row("EXECUTE_IN_CROSS", 1, 60), row("EXECUTE_IN_CROSS", 1, 40), row("CROSS")]
    requests, skipped = translated(add(1), *crosses)
    assert requests[1:] == ["REDUCE 1 buy 40 at 500 extra", "CANCEL 1 buy 0 at 500 extra"]
    assert skipped == {"cross": 3}


def test_rows_about_unknown_and_repeated_orders_are_skipped():
    unknown = [row(kind, 9, 1, 1) for kind in ("DELETE", "REDUCE", "EXECUTE", "REPLACE")]
    requests, skipped = translated(add(1), add(1), *unknown)
    assert requests[1:] == ["TAKE 0 sell 1 at 600"]  # only a user's better bid can meet it
    assert skipped == {"order_added_twice": 1, "order_never_added": 3}


def test_no_price_becomes_a_market_order():
    market = 2_000_000_000
    requests, skipped = translated(add(1, price=market), add(2), row("REPLACE", 2, 5, market, 3))
    assert requests == ["ENTER 1 buy 100 at 500", "CANCEL 1 buy 0 at 500 extra"]
    assert skipped == {"price_out_of_range": 2}


def test_only_changes_of_the_trading_state_are_requests():
    requests, skipped = translated(*map(row, ("RESUME", "HALT", "HALT", "QUOTE", "RESUME")))
    assert [each.split()[0] for each in requests] == ["HALT", "QUOTE", "RESUME"]
    assert skipped == {"state_unchanged": 2}


def profile_of(*rows):
    survey = Survey()
    survey.add(rows)
    return survey.profiles["A"]


def test_stub_quotes_decide_neither_price_nor_band():
    stubs = (add(1, price=100), add(2, price=1_999_999_900, is_buy=False))
    profile = profile_of(*stubs, add(3, 10, 200_050))
    assert (profile.opening_price, profile.price_step, profile.quantity_step) == (200_050, 50, 10)
    assert profile.band_bps_from(200_050) == profile.safe_band_bps == 0
    assert profile.band_bps_from(100_025) == 10_000


def test_the_band_follows_the_jumps_between_trades():
    rows = []
    for number, price in enumerate((1_000, 1_100, 1_320)):
        rows += [add(number, price=price, is_buy=False), row("EXECUTE", number, 100)]
    profile = profile_of(*rows)
    assert profile.opening_price == 1_000
    assert (profile.narrowest_band_bps, profile.safe_band_bps) == (2_000, 3_200)


def test_a_hidden_trade_behind_a_recorded_order_reaches_only_orders_ahead_of_it():
    requests, _ = translated(add(1, price=99_900), row("HIDDEN_EXECUTION", 0, 60, 99_000))
    assert requests[1:] == ["TAKE 0 sell 60 at 100000"]
