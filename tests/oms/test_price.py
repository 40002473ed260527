"""Decimal text to Price(4) and back."""

from __future__ import annotations

from decimal import Decimal
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given
from hypothesis import strategies as st

from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.price import (
    HIGHEST_PRICE,
    asset_text,
    decimal_text,
    format_cents,
    format_due,
    format_price,
    money_text,
    parse_amount,
    parse_price,
)


@pytest.mark.parametrize(
    ("text", "price"),
    [
        ("187.25", 1_872_500),
        ("187.2505", 1_872_505),
        ("187", 1_870_000),
        ("0", 0),
        ("0.0001", 1),
        ("00187.2500", 1_872_500),
        ("187.250000", 1_872_500),  # what printf("%f") writes
        ("1.15", 11_500),
        ("199999.9900", HIGHEST_PRICE),
    ],
)
def test_a_price_is_read_exactly(text, price):
    assert parse_price(text) == price
    assert parse_price(text.encode()) == price


@pytest.mark.parametrize(
    "text",
    [
        "187.25555",
        "187.25001",
        "-1",
        "+1",
        "1e3",
        "1E3",
        "NaN",
        "Infinity",
        "",
        ".",
        " 1",
        "1 ",
        "1.",
        ".5",
        "1.2.3",
        "1,5",
        "1_000",
        "0x10",
        "1\n",
        "1\x00",
        "\u0661",  # a digit, but not an ASCII one
        "\u00b2",
        "199999.9901",
        "200000",
        "9" * 32,
        "9" * 10_000,  # int() itself would raise
        "0" * 33,
    ],
)
def test_what_is_no_price_is_none(text):
    assert parse_price(text) is None
    assert parse_price(text.encode("utf-8")) is None


@pytest.mark.parametrize(
    ("price", "text"),
    [
        (0, "0.00"),
        (1, "0.0001"),
        (10, "0.001"),
        (100, "0.01"),
        (1_000, "0.10"),
        (10_000, "1.00"),
        (1_872_500, "187.25"),
        (1_872_550, "187.255"),
        (1_872_505, "187.2505"),
        (HIGHEST_PRICE, "199999.99"),
    ],
)
def test_a_price_is_written_with_at_least_two_decimals(price, text):
    assert format_price(price) == text


@given(st.integers(0, HIGHEST_PRICE))
def test_a_price_survives_the_way_there_and_back(price):
    text = format_price(price)
    assert parse_price(text) == price
    assert Decimal(text) * 10_000 == price


@given(st.text(alphabet="0123456789.+-e _", max_size=12))
def test_a_text_that_is_read_means_what_decimal_says(text):
    price = parse_price(text)
    if price is not None:
        assert Decimal(text) * 10_000 == price


@given(st.binary(max_size=40) | st.text(max_size=40))
def test_no_text_raises(text):
    price = parse_price(text)
    assert price is None or 0 <= price <= HIGHEST_PRICE


def test_a_negative_price_cannot_be_written():
    with pytest.raises(AssertionError, match="-1 is negative"):
        format_price(-1)


@pytest.mark.parametrize(
    ("text", "amount"),
    [
        ("250000.50", 250_000_5000),
        ("1,250,000", 1_250_000_0000),
        *((text, None) for text in ("250000,00", "1,5", "0,500", "1.000,00", "1.000", "1e3", "0")),
    ],
)
def test_an_amount_with_a_decimal_comma_is_not_read_as_a_larger_one(text, amount):
    assert parse_amount(text) == amount


@pytest.mark.parametrize(
    ("text", "amount"),
    [("99.703", 99_7030), ("0.0001", 1), ("2.5000", 2_5000), ("2.500", None), ("1.00001", None)],
)
def test_a_payment_has_up_to_four_decimals(text, amount):
    assert parse_amount(text, 4) == amount
    assert parse_amount(text) is None


@pytest.mark.parametrize(
    ("amount", "nearest", "due"),
    [(935_3470, "935.35", "935.35"), (1, "0.00", "0.01"), (5_0000, "5.00", "5.00")],
)
def test_a_balance_is_rounded_to_the_nearest_cent_and_a_debt_up(amount, nearest, due):
    assert (format_cents(amount), format_due(amount)) == (nearest, due)
    assert format_cents(-amount) == (f"-{nearest}" if amount > 1 else nearest)


@given(st.integers(-(10**18), 10**18))
def test_an_amount_is_written_with_its_sign_and_all_its_digits(amount):
    assert money_text(amount) == decimal_text(amount, 4)
    assert money_text(amount) == "-" * (amount < 0) + format_price(abs(amount))


def test_decimals_end_at_the_last_digit_that_counts():
    assert decimal_text(-12_345_000, 4, grouping=",") == "-1,234.50"
    assert [decimal_text(each, 6, 4) for each in (0, 3_000, -25)] == [
        "0.0000",
        "0.0030",
        "-0.000025",
    ]


def test_an_asset_is_written_as_shares_or_as_cash():
    assert (asset_text("AAPL", -12_001), asset_text("", -12_001)) == ("-12,001", "-1.2001")


def test_a_time_is_written_with_nanoseconds_and_its_zone():
    assert time_text(1_000_000_007) == "1970-01-01T00:00:01.000000007Z"
    assert time_text(7, ZoneInfo("America/New_York")) == "1969-12-31T19:00:00.000000007-05:00"
