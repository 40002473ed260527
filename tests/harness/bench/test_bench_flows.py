"""The flows with special orders: their shares, their effect on the books, and their audit."""

from __future__ import annotations

import asyncio
import gc
import random
from array import array
from collections import Counter
from types import SimpleNamespace

import pytest
from support.seeds import seeds

from replicated_exchange import native
from replicated_exchange.cluster.settings import Address
from replicated_exchange.harness.bench import state_machine_load
from replicated_exchange.harness.bench.audit import Audit
from replicated_exchange.harness.bench.drop_copy import DropCopy
from replicated_exchange.harness.bench.fix_load import FlowScanner, fix_answers, fix_name
from replicated_exchange.harness.bench.flow import (
    BUY,
    CYCLE,
    MIDDLE_PRICE,
    MIX,
    STYLES,
    TICK,
    Answer,
    Flow,
    Kind,
    Sweeps,
)
from replicated_exchange.harness.bench.load import Market
from replicated_exchange.harness.bench.standing_orders import KEEPER, Keeper, standing_orders
from replicated_exchange.oms.events import EventKind
from replicated_exchange.protocols.fix import FixDecoder, encode

SYMBOLS = ("AAPL", "MSFT", "NVDA")
MIXED = STYLES["mixed"]


def orders_of(flow):
    return [step for step in flow.steps if step.kind in (Kind.NEW, Kind.CROSS)]


def test_the_mixed_flow_has_its_shares():
    flow = Flow("1", SYMBOLS, MIXED)
    orders = orders_of(flow)
    limits = [step for step in orders if step.price]
    assert Counter(step.kind.value for step in flow.steps) == {k: n * CYCLE for k, n in MIX.items()}
    assert len(orders) - len(limits) == 0.02 * CYCLE
    assert sum(0 < step.display_qty < step.quantity for step in orders) == 0.02 * CYCLE
    assert sum(step.is_post_only for step in orders) == 0.3 * len(limits)
    assert sum(step.self_trade_group > 0 for step in orders) == 0.5 * len(orders)


def test_the_self_trade_flow_is_the_plain_one_with_a_group_on_every_order():
    steps = Flow("1", SYMBOLS, STYLES["self-trade"]).steps
    assert all(step.self_trade_group for step in steps)
    assert [step._replace(self_trade_group=0) for step in steps] == Flow("1", SYMBOLS).steps


@pytest.mark.parametrize("seed", seeds(range(3)))
def test_mixed_crossing_orders_find_their_shares_however_sessions_are_mixed(seed):
    chooser = random.Random(seed)
    flows = [iter(Flow(f"{seed}/{n}", SYMBOLS, MIXED).steps) for n in range(3)]
    near = Counter()
    for flow in chooser.sample(flows * CYCLE, 3 * CYCLE):
        step = next(flow)
        is_near = abs(step.price - MIDDLE_PRICE) <= MIXED.near_ticks * TICK
        if step.kind is Kind.CROSS:
            near[step.symbol, step.side != BUY] -= step.quantity
            assert near[step.symbol, step.side != BUY] >= 0
        elif is_near:
            assert step.kind is Kind.NEW, "an order that may trade is never canceled or replaced"
            near[step.symbol, step.side == BUY] += step.quantity
    assert not any(near.values())


@pytest.mark.slow
@pytest.mark.parametrize("entry", ["fix", "ouch"])
def test_the_mixed_flow_trades_prevents_refills_and_moves_the_pegs(entry):
    node = state_machine_load.Node(Market(entry=entry, clients=2, symbols=5, flow="mixed"))
    state = node.machine.state
    pegs = [order for order in state.sessions[KEEPER].open_orders.values() if order.terms.peg]
    peg_ids = [order.order_id for order in pegs]
    del pegs
    prices = set()
    for _ in range(20):
        node.play(500)
        orders = state.sessions[KEEPER].open_orders
        prices |= {(order_id, orders[order_id].price) for order_id in peg_ids}
    node.machine.check_invariants()
    assert len(state.sessions[KEEPER].open_orders) == 15
    assert len(prices) >= 2 * len(peg_ids) == 10
    assert node.events[EventKind.ORDER_EXECUTED] > 2_000
    assert node.events[EventKind.ORDER_RESTATED] > 50
    assert node.events[EventKind.ORDER_REDUCED] > 50  # by self-trade prevention
    assert node.events[EventKind.ORDER_REJECTED] + node.events[EventKind.NUMBER_REJECTED] == 0


@pytest.mark.slow
def test_a_flow_is_measured_with_its_share_in_python():
    try:
        facts = state_machine_load.measure_flow("plain", "ouch", 1_000, clients=1)
    finally:
        gc.enable()
    assert facts["us_per_command"] > 0
    assert facts["executions"] > 0
    assert facts["python_share"] == (0 if native.IS_COMPILED else 1)
    assert sum(facts["python_by_kind"].values()) == pytest.approx(facts["python_share"])


def test_a_sweep_trades_the_orders_of_its_round():
    flow, first, sizes = Sweeps("AAPL"), 0, Counter()
    while first < 2 * CYCLE:
        *sales, purchase = map(flow.step, range(first, first + flow.round_at(first)))
        assert {(step.kind, step.quantity) for step in sales} == {(Kind.NEW, 1)}
        assert (purchase.kind, purchase.quantity) == (Kind.CROSS, len(sales))
        sizes[len(sales)] += 1
        first += len(sales) + 1
    assert sizes == {100: 98, 50: 2}


@pytest.mark.slow
@pytest.mark.parametrize("entry", ["fix", "ouch"])
def test_under_rules_5_a_sweep_makes_the_other_clients_wait(entry):
    node = state_machine_load.Node(
        Market(entry=entry, clients=2, symbols=5, flow="sweeps"), rules=5
    )
    node.play(9_000)
    assert node.most_waiting == 0
    node.play(3_000)
    assert node.most_waiting > 100
    node.complete()
    assert node.machine.state.waiting.count == 0
    assert node.events[EventKind.ORDER_REJECTED] + node.events[EventKind.NUMBER_REJECTED] == 0


# ---- the audit ----


def report(*fields):
    header = {"begin_string": "FIX.4.4", "sender": "EXCH", "target": "LOAD1", "seq": 2}
    return encode("8", fields, sending_time="20260101-09:30:00.000", **header)


@pytest.fixture(scope="module")
def flow():
    return Flow("1", SYMBOLS[:1], STYLES["self-trade"])


def first_cross(flow):
    """The numbers of the first crossing order, and of a resting order on the other side."""
    cross = next(n for n, step in enumerate(flow.steps) if step.kind is Kind.CROSS)
    others = (n for n in range(cross) if flow.steps[n].side != flow.steps[cross].side)
    return cross, next(others)


def audit_of(flow, *further):
    """The audit of a session whose requests up to the first crossing order are all answered."""
    sent = first_cross(flow)[0] + 1
    kinds = {Kind.CANCEL: "canceled", Kind.REPLACE: "replaced"}
    steps = enumerate(flow.steps[:sent])
    answers = [Answer(kinds.get(step.kind, "accepted"), n, step.quantity) for n, step in steps]
    session = SimpleNamespace(name="LOAD1", flow=flow, sent=sent, sent_ns=array("q", range(sent)))
    session.answers = lambda: ((sent, answer) for answer in (*answers, *further))
    return Audit([session], 0, 1 << 62)


def test_a_crossing_order_must_lose_all_its_shares(flow):
    cross, resting = first_cross(flow)
    audit = audit_of(flow, Answer("prevented", cross, 100), Answer("prevented", resting, 100))
    assert (audit.prevented, audit.unfilled, audit.problems) == (2, 1, [])
    assert audit_of(flow, Answer("prevented", cross, 300)).unfilled == 0


def test_sweeps_are_reconciled_but_count_in_no_rate():
    audit = audit_of(Sweeps("AAPL"))
    assert (audit.all_answered, audit.sweeps, audit.unfilled) == (101, 1, 1)
    assert (audit.answered, len(audit.latencies_ns), audit.mix.total()) == (0, 0, 0)


def test_a_prevented_self_trade_needs_two_sides_with_a_group(flow):
    cross, _ = first_cross(flow)
    (problem,) = audit_of(flow, Answer("prevented", cross, 100)).problems
    assert "0 shares off resting orders and 100 off incoming" in problem
    (problem,) = audit_of(Flow("1", SYMBOLS[:1]), Answer("prevented", cross, 100)).problems
    assert "cannot cause" in problem


@pytest.mark.parametrize(("quantity", "problems"), [(100, 0), (99, 1)])
def test_trades_without_match_numbers_are_paired_by_exec_id(flow, quantity, problems):
    cross, resting = first_cross(flow)
    incoming = Answer("executed", cross, 100, MIDDLE_PRICE, exec_id=8)
    other = Answer("executed", resting, quantity, MIDDLE_PRICE, exec_id=7)
    assert len(audit_of(flow, incoming, other).problems) == problems
    assert "only one side" in audit_of(flow, incoming).problems[0]


def test_fix_reports_of_self_trade_prevention_answer_no_request(flow):
    cross, _ = first_cross(flow)
    name = (11, fix_name("LOAD1", cross))
    stream = report(name, (150, "D"), (378, 5), (14, 0), (151, 200))
    stream += report(name, (150, "4"), (378, 8), (14, 150), (151, 0))
    assert FlowScanner("LOAD1").feed(stream) == 0
    answers = [answer for _, answer in fix_answers([(0, stream)], "LOAD1", flow)]
    assert answers == [Answer("prevented", cross, 100), Answer("prevented", cross, 50)]


@pytest.mark.parametrize(("exec_ids", "problems"), [((1, 2), 0), ((1,), 1), ((1, 1), 1)])
def test_a_drop_copy_has_each_report_once(exec_ids, problems, tmp_path):
    reader = DropCopy(tmp_path, "FIX.4.4")
    for exec_id in exec_ids:
        reader.recording.add(report((115, "LOAD1"), (17, exec_id), (150, "0")))
    originals = SimpleNamespace(reports=Counter({("LOAD1", "accepted"): 2}))
    assert len(reader.audit(originals, 0, 1)["problems"]) == problems
    reader.close()


@pytest.mark.parametrize(("exec_types", "problems"), [("000444", 0), ("000F444", 1), ("008444", 1)])
def test_a_standing_order_that_traded_or_was_refused_is_a_problem(exec_types, problems):
    keeper = Keeper(Address("127.0.0.1", 1), None, list(standing_orders(MIXED, ["AAPL"])))
    keeper._reports += FixDecoder().feed(b"".join(report((150, each)) for each in exec_types))
    assert len(asyncio.run(keeper.cancel())) == problems
