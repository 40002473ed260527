"""Orders over /v1 against a running exchange."""

from __future__ import annotations

import asyncio
import itertools
from typing import Any

import pytest
from support.web_lab import Site

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.harness.local import wait_for

_names = itertools.count(1)


def order(**fields: Any) -> dict[str, Any]:
    """A buy order that nothing trades with, with a name of its own."""
    plain = {"symbol": "AAPL", "side": "BUY", "quantity": 100, "price": "90.05"}
    return plain | {"clientOrderId": f"n{next(_names)}"} | fields


@pytest.mark.quick
async def test_an_order_is_entered_found_changed_and_canceled(site: Site) -> None:
    lab, ann = site.lab, site.ann
    entered = await lab.ask(ann, "POST", "/v1/orders", order())
    assert entered.status == 201
    made = entered.body
    assert (made["status"], made["price"], made["filledQty"]) == ("OPEN", "90.05", 0)
    path = f"/v1/orders/{made['orderId']}"
    assert (await lab.ask(site.eve, "GET", path)).body == made
    assert (await lab.ask(site.bob, "GET", path)).status == 404
    changed = await lab.ask(ann, "PATCH", path, {"quantity": 60})
    assert (changed.status, changed.body["quantity"]) == (200, 60)
    assert changed.body["orderId"] == made["orderId"]
    listed = await lab.ask(ann, "GET", "/v1/orders?status=OPEN&symbol=AAPL")
    assert [each["quantity"] for each in listed.body["orders"]] == [60]
    canceled = await lab.ask(ann, "DELETE", path)
    assert (canceled.status, canceled.body["status"]) == (200, "CANCELLED")
    again = await lab.ask(ann, "DELETE", path)
    assert again.body == canceled.body
    refused = await lab.ask(ann, "PATCH", path, {"quantity": 50})
    assert (refused.status, refused.body["code"]) == (422, 42210000)


async def test_the_answer_has_the_fills(site: Site) -> None:
    lab = site.lab
    first = await lab.ask(site.bob, "POST", "/v1/orders", order(side="SELL", price=100.01))
    crossing = order(price=100.02, quantity="130")
    second = await lab.ask(site.ann, "POST", "/v1/orders", crossing)
    facts = ("status", "filledQty", "avgPrice", "quantity")
    assert [second.body[fact] for fact in facts] == ["PARTIALLY_FILLED", 100, "100.01", 130]
    path = f"/v1/orders/{first.body['orderId']}"
    filled = await lab.ask(site.bob, "GET", path, headers={"Exchange-Sequence": "1"})
    assert filled.body["status"] == "FILLED"
    refused = await lab.ask(site.bob, "DELETE", path)
    assert (refused.status, refused.body["code"]) == (422, 42210000)
    trades = await lab.ask(site.ann, "GET", "/v1/portfolio/history")
    (trade,) = trades.body["trades"]
    assert (trade["quantity"], trade["price"], trade["side"]) == (100, "100.01", "BUY")
    assert trades.body["nextCursor"] is None
    assert (await lab.ask(site.ann, "DELETE", "/v1/orders")).body == {"canceled": 1}


async def test_a_copy_is_answered_with_the_first_order_at_any_gateway(site: Site) -> None:
    lab, ann = site.lab, site.ann
    wanted = order()
    answers = await asyncio.gather(
        *(lab.ask(ann, "POST", "/v1/orders", wanted, gateway=1 + n % 2) for n in range(6))
    )
    statuses = [answer.status for answer in answers]
    assert set(statuses) == {200, 201}
    assert statuses.count(201) <= 2, "one of each gateway"
    assert len({answer.body["orderId"] for answer in answers}) == 1
    other = await lab.ask(ann, "POST", "/v1/orders", wanted | {"quantity": 7}, gateway=2)
    assert (other.status, other.body["code"]) == (422, 42210002)
    gone = await lab.ask(ann, "DELETE", f"/v1/orders/{answers[0].body['orderId']}")
    known = {"Exchange-Sequence": gone.headers["Exchange-Sequence"]}
    later = await lab.ask(ann, "POST", "/v1/orders", wanted, gateway=2, headers=known)
    assert (later.status, later.body["status"]) == (200, "CANCELLED")


async def test_a_rejection_is_a_sentence_and_a_copy_gets_it_again(site: Site) -> None:
    lab, ann = site.lab, site.ann
    wanted = order(price="90.0501")
    for gateway in (1, 2, 1):
        refused = await lab.ask(ann, "POST", "/v1/orders", wanted, gateway=gateway)
        assert (refused.status, refused.body["code"]) == (422, 42210003)
        assert refused.body["detail"] == "price 90.0501 must be a multiple of 0.01"
        assert refused.headers["Content-Type"].startswith("application/problem+json")
    path = f"/v1/orders/{refused.body['orderId']}"
    assert (await lab.ask(ann, "GET", path)).body["status"] == "REJECTED"


@pytest.mark.parametrize(
    ("fields", "shown"),
    [
        ({"type": "MARKET", "price": None}, {"type": "MARKET", "status": "CANCELLED"}),
        ({"type": "STOP", "price": None, "stopPrice": 105}, {"stopPrice": "105.00"}),
        (
            {"type": "TRAILING_STOP", "price": None, "side": "SELL", "trailAmount": "1.5"},
            {"type": "TRAILING_STOP", "trailAmount": "1.50"},
        ),
        ({"type": "STOP_LIMIT", "stopPrice": "104", "price": 105}, {"price": "105.00"}),
        ({"timeInForce": "IOC"}, {"status": "CANCELLED", "reason": "IMMEDIATE_OR_CANCEL"}),
        ({"displayQuantity": 10}, {"displayQuantity": 10}),
        ({"hidden": True}, {"hidden": True}),
        ({"postOnly": True}, {"postOnly": True}),
        ({"minQuantity": 50}, {"minQuantity": 50}),
        (
            {"timeInForce": "GTD", "expireTime": "2100-01-01T00:00:00Z"},
            {"expireTime": "2100-01-01T00:00:00.000000000Z"},
        ),
        ({"type": "PEGGED", "price": None, "peg": "PRIMARY"}, {"peg": "PRIMARY"}),
    ],
    ids=lambda value: "-".join(map(str, value)) if isinstance(value, dict) else None,
)
async def test_every_type_of_order(
    site: Site, fields: dict[str, Any], shown: dict[str, Any]
) -> None:
    lab, ann = site.lab, site.ann
    wanted = order(**fields)
    answer = await lab.ask(ann, "POST", "/v1/orders", wanted)
    assert answer.status == 201, answer.body
    copy = await lab.ask(ann, "POST", "/v1/orders", wanted, gateway=2)
    assert (copy.status, copy.body) == (200, answer.body)
    assert shown.items() <= answer.body.items()
    if answer.body["status"] == "OPEN":
        path = f"/v1/orders/{answer.body['orderId']}"
        smaller = await lab.ask(ann, "PATCH", path, {"quantity": 80})
        assert smaller.status == 200, smaller.body
        kept = {key: value for key, value in shown.items() if key != "status"}
        assert kept.items() <= smaller.body.items()
        assert (await lab.ask(ann, "DELETE", path)).body["status"] == "CANCELLED"


async def test_lists_have_pages(site: Site) -> None:
    lab, bob = site.lab, site.bob
    made = []
    for number in range(7):
        answer = await lab.ask(bob, "POST", "/v1/orders", order(symbol="MSFT", price=80 + number))
        made.append(answer.body["orderId"])
    await lab.ask(bob, "DELETE", f"/v1/orders/{made[3]}")
    for status, wanted in (("", made[::-1]), ("&status=OPEN", [*made[:3], *made[4:]][::-1])):
        found, cursor = [], ""
        while cursor is not None:
            path = f"/v1/orders?symbol=MSFT&limit=3{status}{cursor}"
            page = (await lab.ask(bob, "GET", path, gateway=2)).body
            found += [each["orderId"] for each in page["orders"]]
            cursor = page["nextCursor"] and f"&cursor={page['nextCursor']}"
        assert found == wanted
    assert (await lab.ask(bob, "DELETE", "/v1/orders?symbol=MSFT")).body == {"canceled": 6}
    assert (await lab.ask(bob, "DELETE", "/v1/orders?symbol=MSFT")).body == {"canceled": 0}


async def test_an_order_over_fix_is_shown_and_cannot_be_canceled_here(site: Site) -> None:
    lab, ann = site.lab, site.ann
    client = FixClient(lab.exchange.config.fix_address("CLIENT1"), "CLIENT1", lambda *_: None)
    await client.start()
    client.send("D", new_order_single("over-fix", "TSLA", "1", 30, "95.50"))

    async def listed() -> Any:
        return (await lab.ask(ann, "GET", "/v1/orders?status=OPEN&symbol=TSLA")).body["orders"]

    (found,) = await wait_for(listed, "the order is listed", 30)
    assert (found["session"], found["clientOrderId"]) == ("CLIENT1", "over-fix")
    assert (found["quantity"], found["price"]) == (30, "95.50")
    refused = await lab.ask(ann, "DELETE", f"/v1/orders/{found['orderId']}")
    assert (refused.status, "CLIENT1" in refused.body["detail"]) == (403, True)
    assert (await lab.ask(site.bob, "GET", f"/v1/orders/{found['orderId']}")).status == 404
    row = (await lab.ask(ann, "DELETE", "/v2/orders")).body[-1]
    assert (row["status"], "CLIENT1" in row["body"]["message"]) == (403, True)
    assert [each["id"] for each in (await lab.ask(ann, "GET", "/v2/orders")).body] == [row["id"]]
    await client.stop()
