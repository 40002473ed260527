"""`Strategy.buy` takes what `Trader.buy` takes, and means the same by it."""

import json
from datetime import UTC, datetime
from decimal import Decimal

import msgspec
import pytest

from replicated_exchange.backtest import tickets
from replicated_exchange.backtest.views import ns_of
from replicated_exchange.clients.order_fields import OrderOptions, new_order
from replicated_exchange.gateway.web.v1.models import NewOrder
from replicated_exchange.gateway.web.v1.orders import request_of
from replicated_exchange.oms.commands import Leg
from replicated_exchange.oms.terms import NO_TERMS

ORDERS = [
    (5, Decimal("99.10"), {"time_in_force": "gtc", "client_order_id": "a", "short": "exempt"}),
    (5, "99.10", {"expire_time": datetime(2030, 1, 1, tzinfo=UTC), "post_only": True}),
    (5, 99, {"stop_price": 98, "display": 2, "display_range": 1, "hidden": None}),
    (5, "market", {"trail_amount": 0.5}),
    (5, "market", {"trail_percent": "2.5"}),
    (5, "market", {"peg": "primary", "peg_offset": -0.02, "hidden": True, "min_quantity": 2}),
    (5, "market_to_limit", {"all_or_none": True, "routable": True, "intermarket_sweep": True}),
    (5, "market", {"book": "midpoint"}),
    (5, "market", {"reduce_only": True}),
    (None, "market", {"notional": 1_000_000.5}),
    (5, 99, {"take_profit": 90, "self_trade_group": 3, "self_trade_action": "decrement"}),
    (5, 99, {"take_profit": 90, "stop_loss": 110, "stop_loss_limit": 111}),
    (5, 110, {"stop_loss": 90, "oco": True}),
    (5, 99, {"client_order_id": "a", "first_sent": "2030-01-31T16:00:00Z"}),
]


def entry(quantity, price, options, is_buy=False, tick=1):
    return tickets.entry("A", "XYZ", is_buy, quantity, price, options, tick, ns_of)


def test_each_option_means_what_it_means_at_the_web_gateway():
    assert {name for *_, each in ORDERS for name in each} == OrderOptions.__annotations__.keys()
    for order in ORDERS:
        body = json.dumps(new_order("XYZ", False, *order))
        wanted, ours = request_of(msgspec.json.decode(body, type=NewOrder)), entry(*order)
        first = Leg("", "", *wanted[:6], wanted.terms, b"")
        assert [each[3:9] for each in (wanted.exits.legs(first) if wanted.exits else [first])] == [
            (x.side, x.order_type, x.time_in_force, x.quantity, x.price, x.terms or NO_TERMS)
            for x in (ours, *ours.ticket.exits)
        ]
        assert ours.ticket.notional == wanted.notional
        assert ours.ticket.order_class == (wanted.exits.order_class if wanted.exits else 0)


@pytest.mark.parametrize(
    ("is_buy", "options", "expected"),
    [
        (True, {"take_profit": 105.555, "stop_loss": 95.555}, [99.55, 105.56, 95.55]),
        (False, {"take_profit": 95.555, "stop_loss": 105.555}, [99.56, 95.55, 105.56]),
        (False, {"stop_loss": 95.555, "oco": True}, [99.56, 95.55]),
    ],
)
def test_prices_are_rounded_away_from_the_market(is_buy, options, expected):
    first = entry(5, 99.555, options, is_buy, tick=100)
    assert [(x.price or x.terms.stop_price) / 1e4 for x in (first, *first.ticket.exits)] == expected


@pytest.mark.parametrize(
    ("options", "sentence"),
    [
        ({"oco": True}, "oco needs stop_loss"),
        ({"notional": 5}, "None as the quantity"),
        ({"reduce_only": True}, 'the price "market"'),
        ({"trail_amount": 1, "trail_percent": 1}, "not both"),
        ({"stop_loss": float("nan")}, "stop_loss is nan"),
        ({"expire_time": "soon"}, "write it as"),
        ({"self_trade_group": "a"}, "1 to 65,535"),
        ({"client_order_id": "ü"}, "ASCII"),
    ],
)
def test_wrong_options(options, sentence):
    with pytest.raises(ValueError, match=sentence):
        entry(5, 99, options)
