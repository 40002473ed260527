"""The requests of `exchange dev bench web`, and the checks of their answers."""

import json
from collections import Counter

import pytest

from replicated_exchange.harness.bench.flow import CYCLE
from replicated_exchange.harness.bench.web_flow import Mix, WebRequest


def right_answer(number: int, request: WebRequest) -> tuple[str, bytes]:
    quantity = json.loads(request.body)["quantity"] if request.body else 100
    state = "CANCELLED" if request.action == "cancel" else "FILLED" if quantity == 300 else "OPEN"
    order = {"orderId": request.order_id or str(number + 1), "quantity": quantity, "status": state}
    body = json.dumps(order, separators=(",", ":")).encode()
    return "201" if request.action == "enter" else "200", body


def test_a_cycle_of_the_market_flow_has_the_usual_mix_and_leaves_no_order():
    flow, counts, canceled = Mix(is_real=True), Counter[str](), set[str]()
    for number in range(2 * CYCLE):
        assert all(earlier < number for earlier in flow.needs(number))
        request = flow.request(number)
        order = json.loads(request.body or "{}")
        counts.update(filter(None, (request.action, order.get("type"), order.get("timeInForce"))))
        assert request.order_id not in canceled
        if request.action == "cancel":
            canceled.add(request.order_id)
        assert flow.check(number, *right_answer(number, request)) == ""
    percent = {name: 100 * count / (2 * CYCLE) for name, count in counts.items()}
    assert percent == {"enter": 55, "cancel": 35, "replace": 10, "GTD": 10, "STOP_LIMIT": 5}
    assert flow.open_orders == 0


@pytest.mark.parametrize(("right", "wrong"), [(b"OPEN", b"REJECTED"), (b"100", b"99")])
def test_an_answer_with_another_state_of_the_order_is_a_fault(right: bytes, wrong: bytes):
    flow = Mix(is_real=False)
    status, body = right_answer(0, flow.request(0))
    assert flow.check(0, status, body.replace(right, wrong))
    assert flow.check(0, "429", b"{}")
    assert not flow.check(0, status, body)
