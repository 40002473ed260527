"""The checks of a certification. Each returns what it has seen, or raises as a Dialogue does.

A check passes only on a message of the client that a faulty engine would not send. Where the fault
concerns the client's books, that message is an order whose quantity comes from those books.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from replicated_exchange.gateway.fix.application.reports import ORDER_CANCEL_REJECT
from replicated_exchange.gateway.fix.session_layer.session import (
    LOGON,
    RESEND_REQUEST,
    SEQUENCE_RESET,
    TEST_REQUEST,
)
from replicated_exchange.harness.certify.dialogue import REPORT, Dialogue, Order
from replicated_exchange.harness.certify.leader import Failover
from replicated_exchange.harness.certify.result import CheckFailed, NotJudged
from replicated_exchange.harness.certify.transcript import Seen
from replicated_exchange.harness.drill.faults import EFFECT_S
from replicated_exchange.oms.faults import SILENCE_MAX_S, USUAL_CODE, FaultName
from replicated_exchange.protocols.fix import NS_PER_SECOND

_OVER_THE_LIMIT: Final = 3
_DELAY_MS: Final = 2_000
_SKIPPED: Final = 3


class Check(NamedTuple):
    name: str
    fault: str
    expected: str
    run: Callable[[Dialogue], str]


# ---- orders ----


def _reject(talk: Dialogue) -> str:
    talk.provoke(FaultName.REJECT, amount=_OVER_THE_LIMIT, subject="order", text="Over the limit")
    order = talk.buy()
    talk.report_of(order, "the rejection", lambda one: one.text(39) == "8")
    return talk.check_open(order, 0)


def _cancel_reject(talk: Dialogue) -> str:
    order = talk.resting_order()
    talk.provoke(FaultName.REJECT, amount=USUAL_CODE, subject="cancel")
    talk.cancel(order)
    talk.from_exchange("the OrderCancelReject", lambda one: one.is_out(ORDER_CANCEL_REJECT))
    return talk.check_open(order, order.quantity)


def _fill_a_part(talk: Dialogue, order: Order) -> int:
    shares = talk.secret_quantity()
    talk.provoke(FaultName.FILL, amount=shares, subject=order.cl_ord_id)
    return shares


def _check_a_fill(talk: Dialogue, order: Order) -> str:
    shares = _fill_a_part(talk, order)
    talk.report_of(order, "the fill", lambda one: one.number(32))
    return talk.check_filled(order, shares)


def _fill(talk: Dialogue) -> str:
    return _check_a_fill(talk, talk.resting_order())


def _cancel(talk: Dialogue) -> str:
    order = talk.resting_order()
    talk.provoke(FaultName.CANCEL, subject=order.cl_ord_id)
    talk.report_of(order, "the cancel", lambda one: one.text(39) == "4")
    return talk.check_open(order, 0)


def _delay(talk: Dialogue) -> str:
    talk.provoke(FaultName.DELAY, amount=_DELAY_MS)
    order = talk.buy()
    talk.forbids_other_orders = True
    late_s = (talk.accepted(order).time_ns - order.time_ns) / NS_PER_SECOND
    return f"the client sent no other order during the {late_s:.1f} s until the answer"


# ---- messages that the client misses ----


def _recovery(talk: Dialogue) -> str:
    """Follow the next gap in the exchange's numbers until all its messages are sent again."""
    missing = talk.from_exchange("the gap", lambda one: one.missing).missing
    first = missing.start
    while first in missing:  # an engine may ask for a gap in pieces
        request = talk.from_client(
            f"a ResendRequest for message {first}", partial(_is_request_for, seq=first)
        )
        asked_through = request.number(16) or missing[-1]
        while first <= min(asked_through, missing[-1]):
            first = talk.from_exchange("the resend", partial(_is_resend_of, seq=first)).end_seq
    return f"the client requested {_numbers(missing)}"


def _is_request_for(seen: Seen, seq: int) -> bool:
    return seen.is_in(RESEND_REQUEST) and seen.number(7) <= seq <= (seen.number(16) or seq)


def _is_resend_of(seen: Seen, seq: int) -> bool:
    return not seen.is_from_client and seen.is_poss_dup and seen.seq <= seq < seen.end_seq


def _numbers(seqs: range) -> str:
    return f"message {seqs[0]}" if len(seqs) == 1 else f"messages {seqs[0]} to {seqs[-1]}"


def _gap(talk: Dialogue) -> str:
    talk.provoke(FaultName.GAP, times=_SKIPPED)
    recovery = _recovery(talk)
    talk.test_request()
    return f"{recovery}, and answered a TestRequest after the gap fill"


def _missed_fill(name: FaultName, variant: str, talk: Dialogue) -> str:
    order = talk.resting_order()
    talk.provoke(name, variant)
    shares = _fill_a_part(talk, order)
    return f"{_recovery(talk)}; {talk.check_filled(order, shares)}"


# ---- messages that the exchange misses ----


def _resend(talk: Dialogue, request: Seen) -> str:
    """Judge the client's answer to a ResendRequest."""
    asked = range(request.number(7), request.number(16) + 1)
    seq, copies = asked.start, 0
    while seq in asked:
        seen = talk.from_client(
            f"message {seq} again, or a gap fill for it",
            lambda one: one.is_from_client and (one.seq in asked or one.is_in(SEQUENCE_RESET)),
        )
        is_gap_fill = seen.is_in(SEQUENCE_RESET)
        if is_gap_fill and seen.text(123) != "Y":
            raise CheckFailed("the client sent a SequenceReset without GapFillFlag(123)=Y")
        if not seen.is_poss_dup:
            raise CheckFailed(f"the client resent message {seen.seq} without PossDupFlag(43)=Y")
        if not (is_gap_fill or seen.text(122)):
            raise CheckFailed(f"the client resent message {seen.seq} without OrigSendingTime(122)")
        if seen.seq > seq:
            raise CheckFailed(f"the client left out message {seq} in its resend")
        seq = max(seq, seen.end_seq)
        copies += not is_gap_fill
    talk.test_request()  # the exchange has accepted the resend, and the session continues
    how = "a resend" if copies else "a gap fill"
    return f"the client answered the request for {_numbers(asked)} with {how} with PossDupFlag"


def _lost_request(talk: Dialogue) -> str:
    talk.provoke(FaultName.RESEND_REQUEST)
    talk.buy()
    request = talk.from_client(
        "a further message of the client, which reveals the gap",
        lambda one: one.is_out(RESEND_REQUEST),
        talk.reaction_s + talk.run.transcript.heartbeat_s,
    )
    return _resend(talk, request)


def _resend_received(talk: Dialogue) -> str:
    order = talk.resting_order()
    since_order = talk.run.stage.facts()["next_in"] - order.seq
    # One more, because a Heartbeat may arrive before the fault.
    talk.provoke(FaultName.RESEND_REQUEST, "received", times=since_order + 1)
    request = talk.from_exchange("the ResendRequest", lambda one: one.is_out(RESEND_REQUEST))
    return _resend(talk, request)


# ---- duplicates ----


def _duplicate(variant: str, flag: int, talk: Dialogue) -> str:
    order = talk.resting_order()
    talk.provoke(FaultName.DUPLICATE, variant)
    shares = _fill_a_part(talk, order)
    talk.report_of(order, "the second fill", lambda one: one.number(32) and one.text(flag) == "Y")
    return talk.check_filled(order, shares)


# ---- connections ----


def _logon(talk: Dialogue, timeout_s: int = 0) -> str:
    answer = talk.from_client(
        "a new Logon that the exchange accepts",
        lambda one: one.is_out(LOGON),
        timeout_s + talk.run.timeout_s,
    )
    talk.may_reconnect = False
    numbers = "reset its numbers" if answer.text(141) == "Y" else "continued its numbers"
    return f"the client logged on again and {numbers}"


def _disconnect(talk: Dialogue) -> str:
    talk.may_reconnect = True
    talk.provoke(FaultName.DISCONNECT)
    return _logon(talk)


def _disconnect_after_order(talk: Dialogue) -> str:
    """The order also trades, because a client would count it as open without any report."""
    shares = talk.secret_quantity()
    talk.provoke(FaultName.FILL, "next", amount=shares)
    talk.provoke(FaultName.DISCONNECT, subject="order")
    order = talk.buy()
    talk.may_reconnect = talk.forbids_other_orders = True
    logon = _logon(talk)
    report = talk.from_client(
        f"the client to request the reports of order {order.cl_ord_id}",
        lambda one: (
            one.is_out(REPORT)
            and one.text(11) == order.cl_ord_id
            and (one.number(14) or not one.number(151))
        ),
    )
    if report.number(14) != shares:
        raise NotJudged(f"the exchange did not fill order {order.cl_ord_id}: {report.text(58)}")
    return f"{logon}; {talk.check_filled(order, shares)}"


def _silence(talk: Dialogue) -> str:
    patience_s = 2 * talk.run.transcript.heartbeat_s
    longest_s = 2 * (patience_s + talk.run.timeout_s)
    talk.provoke(FaultName.SILENCE, amount=min(longest_s + 60, SILENCE_MAX_S))
    talk.from_client(
        "a TestRequest", lambda one: one.is_in(TEST_REQUEST), patience_s + talk.reaction_s
    )
    talk.may_reconnect = True
    return f"after its TestRequest, {_logon(talk, patience_s)}"


def _test_request(talk: Dialogue) -> str:
    return f"the client sent a Heartbeat with TestReqID(112)={talk.test_request()}"


def _leader(talk: Dialogue) -> str:
    run = talk.run
    first = talk.resting_order()
    talk.forbids_other_orders = True
    failover = Failover(run.stage.partition, is_manual=run.is_kill_manual)
    if run.is_kill_manual:
        run.tell(f"  > {failover.prompt}")
        change = run.until(failover.change, "a new leader", run.timeout_s)
    else:
        with failover.broken(run.leftovers):
            talk.ask_to_buy()  # the order of a program then meets the election
            change = run.until(failover.change, "a new leader", EFFECT_S)
    if not change:
        raise CheckFailed(f"{failover.description}, but no other node took over from a lost leader")
    talk.accepted(talk.buy() if run.is_kill_manual else talk.take_buy())
    books = _check_a_fill(talk, first)
    return f"{failover.description}: {change}. The session continued, and {books}"


CHECKS: Final = (
    Check("reject", "An order is rejected", "The client has no open shares in it", _reject),
    Check(
        "cancel-reject",
        "A cancel gets an OrderCancelReject",
        "The client keeps the order open",
        _cancel_reject,
    ),
    Check("fill", "An order gets a partial fill", "The client books its shares", _fill),
    Check(
        "cancel", "The exchange cancels an order", "The client has no open shares in it", _cancel
    ),
    Check(
        "delay",
        "An order is answered two seconds late",
        "The client waits, and sends no second order",
        _delay,
    ),
    Check(
        "gap",
        "The exchange skips three sequence numbers",
        "The client sends a ResendRequest, and accepts the gap fill",
        _gap,
    ),
    Check(
        "lost-report",
        "The report of a fill is lost",
        "The client sends a ResendRequest, and books the fill once",
        partial(_missed_fill, FaultName.GAP, "reports"),
    ),
    Check(
        "garble",
        "The report of a fill has a wrong CheckSum(10)",
        "The client ignores it, sends a ResendRequest, and books the fill once",
        partial(_missed_fill, FaultName.GARBLE, ""),
    ),
    Check(
        "lost-request",
        "The exchange loses an order, and sends a ResendRequest",
        "The client resends it or sends a gap fill, with PossDupFlag(43)=Y",
        _lost_request,
    ),
    Check(
        "resend-received",
        "The exchange requests an order again that it has received",
        "The client resends it or sends a gap fill, with PossDupFlag(43)=Y",
        _resend_received,
    ),
    Check(
        "duplicate",
        "A fill comes twice with one sequence number, the copy with PossDupFlag(43)=Y",
        "The client books the fill once",
        partial(_duplicate, "", 43),
    ),
    Check(
        "poss-resend",
        "A fill comes twice with two sequence numbers, the copy with PossResend(97)=Y",
        "The client books its ExecID(17) once",
        partial(_duplicate, "poss-resend", 97),
    ),
    Check("disconnect", "The connection closes", "The client logs on again", _disconnect),
    Check(
        "disconnect-after-order",
        "An order trades, and the connection closes before its reports",
        "The client logs on again, requests the reports, and sends no second order",
        _disconnect_after_order,
    ),
    Check(
        "silence",
        "The exchange sends no Heartbeat, and answers no TestRequest",
        "The client sends a TestRequest, and then reconnects",
        _silence,
    ),
    Check(
        "test-request",
        "The exchange sends a TestRequest",
        "The client answers with a Heartbeat that has its TestReqID(112)",
        _test_request,
    ),
    Check(
        "leader",
        "The leader of the nodes fails while an order is open",
        "Another node leads. The client stays logged on, sends each order once, and books a fill",
        _leader,
    ),
)
