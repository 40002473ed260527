"""Reconciliation: the clients' requests and reports, the feed and the journals must agree.

Each check returns one sentence per contradiction. The demo, the benchmarks, the chaos tests and the
container tests share them.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence

from replicated_exchange.harness.trading.ledger import Ledger, Report, answered_request

WORKING = frozenset("01")  # OrdStatus(39): new, partially filled
LONGEST_LIST = 20


def check_sessions(ledgers: Sequence[Ledger]) -> list[str]:
    """Every request answered exactly once, no ExecID twice, quantities consistent."""
    problems: list[str] = []
    for ledger in ledgers:
        problems += _check_answers(ledger) + _check_quantities(ledger)
    exec_ids = _exec_ids(ledgers).items()
    return problems + [f"ExecID {exec_id} came {n} times" for exec_id, n in exec_ids if n > 1]


def _exec_ids(ledgers: Sequence[Ledger]) -> Counter[str]:
    return Counter(r.exec_id for ledger in ledgers for r in ledger.reports if r.msg_type == "8")


def _answers(ledger: Ledger) -> Counter[str]:
    """How often each ClOrdID was answered."""
    return Counter(name for name in map(answered_request, ledger.reports) if name is not None)


def _check_answers(ledger: Ledger) -> list[str]:
    answers = _answers(ledger)
    problems = [f"refused as a message: {r.text}" for r in ledger.reports if r.msg_type in "3j"]
    for cl_ord_id, request in ledger.requests.items():
        if answers[cl_ord_id] != 1:
            what = "was never answered" if not answers[cl_ord_id] else "was answered twice"
            problems.append(f"{request.msg_type} {cl_ord_id} {what}")
    problems += [f"an answer to {n}, never sent" for n in answers if n not in ledger.requests]
    return [f"{ledger.comp_id}: {problem}" for problem in problems]


def _check_quantities(ledger: Ledger) -> list[str]:
    """CumQty is the sum of LastQty; LeavesQty is the rest while the order works, else 0."""
    problems = []
    cum_qty: dict[str, int] = defaultdict(int)
    for report in ledger.reports:
        if report.msg_type != "8" or report.exec_type in ("8", "I"):
            continue
        name = f"{ledger.comp_id}: order {report.order_id} ({report.cl_ord_id})"
        if report.exec_type == "F":
            cum_qty[report.order_id] += report.last_qty
            if report.last_qty <= 0:
                problems.append(f"{name}: a fill of {report.last_qty} shares")
        if report.cum_qty != cum_qty[report.order_id]:
            filled = cum_qty[report.order_id]
            problems.append(f"{name}: CumQty {report.cum_qty}, but the fills add up to {filled}")
        if report.ord_status in WORKING:
            if report.quantity != report.cum_qty + report.leaves_qty:
                problems.append(
                    f"{name}: OrderQty {report.quantity} is not CumQty {report.cum_qty} + "
                    f"LeavesQty {report.leaves_qty}"
                )
        elif report.leaves_qty != 0:
            problems.append(f"{name}: LeavesQty {report.leaves_qty} in status {report.ord_status}")
    return problems


def fills(ledgers: Iterable[Ledger]) -> dict[int, list[Report]]:
    """Fills of all sessions by match number."""
    by_match: dict[int, list[Report]] = defaultdict(list)
    for ledger in ledgers:
        for report in ledger.reports:
            if report.msg_type == "8" and report.exec_type == "F":
                by_match[report.match_number].append(report)
    return by_match


def check_trades(ledgers: Sequence[Ledger]) -> list[str]:
    """Every match number has a buyer and a seller with equal symbol, price and quantity.

    `ledgers` must include every session that traded.
    """
    problems = []
    for match_number, sides in fills(ledgers).items():
        if match_number == 0:
            problems.append(f"{len(sides)} fills without a match number")
            continue
        if len(sides) != 2 or {side.side == "1" for side in sides} != {True, False}:
            who = ", ".join(f"{side.cl_ord_id} side {side.side}" for side in sides)
            problems.append(f"match {match_number} is not one buyer and one seller: {who}")
        elif len({(side.symbol, side.last_qty, side.last_price) for side in sides}) != 1:
            facts = " / ".join(f"{s.symbol} {s.last_qty}@{s.last_price}" for s in sides)
            problems.append(f"match {match_number}: the sides differ: {facts}")
    return problems


def check_executions_on_feed(
    ledgers: Sequence[Ledger], executions: Sequence[tuple[int, int, int, str]]
) -> list[str]:
    """The feed's executions (match number, quantity, price, symbol) are the fills, one to one."""
    problems = []
    published: dict[int, tuple[int, int, str]] = {}
    for match_number, quantity, price, symbol in executions:
        if match_number in published:
            problems.append(f"match {match_number} is on the feed twice")
        published[match_number] = (quantity, price, symbol)
    reported = {
        match_number: (sides[0].last_qty, sides[0].last_price, sides[0].symbol)
        for match_number, sides in fills(ledgers).items()
    }
    for match_number in sorted(published.keys() | reported.keys()):
        on_feed, in_reports = published.get(match_number), reported.get(match_number)
        if on_feed != in_reports:
            problems.append(f"match {match_number}: feed {on_feed}, reports {in_reports}")
    return problems


def check_log(ledgers: Sequence[Ledger], accepted: Counter[tuple[str, str]]) -> list[str]:
    """Every acknowledged order is in the log exactly once.

    `accepted`: (session, ClOrdID) -> OrderAccepted events that the journal yields when replayed.
    """
    problems = []
    reported = {
        (ledger.comp_id, report.cl_ord_id)
        for ledger in ledgers
        for report in ledger.reports
        if report.msg_type == "8" and report.exec_type == "0"
    }
    for session, cl_ord_id in sorted(reported):
        times = accepted[(session, cl_ord_id)]
        if times != 1:
            problems.append(f"{session}: {cl_ord_id} was acknowledged; it is in the log {times} x")
    ours = {ledger.comp_id for ledger in ledgers}
    for session, cl_ord_id in sorted(accepted.keys() - reported):
        if session in ours:
            problems.append(f"{session}: {cl_ord_id} is live in the log, but was never reported")
    return problems


def check_hashes(hashes: Mapping[int, tuple[int, str] | None]) -> list[str]:
    """All nodes have the same (event_seq, state hash). None stands for a node that gave none."""
    counts = Counter(mark for mark in hashes.values() if mark is not None)
    problems = []
    for node, mark in hashes.items():
        if mark is None:
            problems.append(f"node {node} has given no state hash")
        elif len(counts) > 1 and 2 * counts[mark] <= counts.total():
            event_seq, state = mark
            problems.append(f"node {node} has another state: {state[:16]} after event {event_seq}")
    return problems


def lost_and_duplicated(ledgers: Sequence[Ledger]) -> tuple[int, int]:
    """The number of unanswered requests, and of duplicate answers or ExecIDs."""
    counts: list[int] = []
    for ledger in ledgers:
        answers = _answers(ledger)
        counts += [answers[cl_ord_id] for cl_ord_id in ledger.requests]
    return counts.count(0), sum(n - 1 for n in (*counts, *_exec_ids(ledgers).values()) if n)


def shortened(problems: Sequence[str]) -> list[str]:
    """The first problems, and how many there are."""
    more = len(problems) - LONGEST_LIST
    return [*problems[:LONGEST_LIST], *([f"... and {more} more"] if more > 0 else [])]
