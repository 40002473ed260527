"""The order in which requests may be sent, and the counts of their answers."""

from __future__ import annotations

import pytest

from replicated_exchange.play.player import RateLimit
from replicated_exchange.play.rows import Row, RowKind
from replicated_exchange.play.sequencer import WINDOW, Sequencer


def sequencer_of(text, has_two_sessions=True, reduction_renames=True):
    """Rows such as "ADD 7 100, EXECUTE 7 40": the kind, the order and the shares."""
    sequencer = Sequencer(has_two_sessions=has_two_sessions, reduction_renames=reduction_renames)
    for number, words in enumerate(text.split(", "), 1):
        kind, order_id, shares = [*words.split(), 0, 0][:3]
        terms = (int(order_id), True, int(shares), 500 + number, int(order_id) + 100)
        sequencer.rows.append(Row(number, 0, RowKind[kind], "A", *terms))
    return sequencer


def sent(sequencer):
    """Send all that may go: the action, the name, and the name of the changed order."""
    messages = []
    while (request := sequencer.peek()) and sequencer.may_send(request):
        if message := sequencer.send():
            name, original, _ = message
            messages.append(f"{request.action.name} {name}" + f" of {original}" * bool(original))
    return messages


def test_a_session_waits_until_the_other_one_has_all_answers():
    sequencer = sequencer_of("ADD 1 100, ADD 2 100, EXECUTE 1 10, EXECUTE 1 10, DELETE 2")
    assert sent(sequencer) == ["ENTER 1", "ENTER 2"]
    sequencer.accepted(1)
    assert sent(sequencer) == []
    sequencer.accepted(2)
    assert sent(sequencer) == ["TAKE 3", "TAKE 4"]
    sequencer.accepted(3)
    assert sent(sequencer) == []
    sequencer.accepted(4)
    assert sent(sequencer) == ["CANCEL 5 of 2"]


def test_one_session_waits_only_for_an_operator_and_for_the_window():
    sequencer = sequencer_of("ADD 1 100, EXECUTE 1 10, DELETE 1, HALT", has_two_sessions=False)
    assert sent(sequencer) == ["ENTER 1", "TAKE 2", "CANCEL 3 of 1"]
    many = sequencer_of(", ".join(f"ADD {number} 1" for number in range(2 * WINDOW)))
    assert len(sent(many)) == WINDOW
    many.accepted(1)
    assert sent(many) == [f"ENTER {WINDOW + 1}"]


@pytest.mark.parametrize(("renames", "is_accepted", "name"), [(1, 1, 2), (1, 0, 1), (0, 1, 1)])
def test_the_answer_to_a_reduction_decides_the_name_of_the_order(renames, is_accepted, name):
    sequencer = sequencer_of("ADD 1 100, REDUCE 1 10, DELETE 1", reduction_renames=renames)
    assert sent(sequencer) == ["ENTER 1", "REDUCE 2 of 1"]
    sequencer.accepted(1)
    if is_accepted:
        sequencer.changed(1)
    else:
        sequencer.rejected(2, "halted")
    assert sent(sequencer) == [f"CANCEL 3 of {name}"]


@pytest.mark.parametrize(
    ("is_fix", "halts", "expected"),
    [(1, 1, "HALT RESUME 70"), (1, 0, "HALT 90 70 RESUME"), (0, 1, "HALT 90 70 RESUME")],
)
def test_only_a_reduction_that_a_halt_would_reject_waits_for_its_end(is_fix, halts, expected):
    rows = "ADD 1 100, HALT, REDUCE 1 10, REDUCE 1 20, RESUME"
    sequencer, done = sequencer_of(rows, reduction_renames=is_fix), []
    sent(sequencer)
    sequencer.accepted(1)
    while request := sequencer.peek():
        if request.action.name != "REDUCE":
            sequencer.operated(has_changed=halts)
            done.append(request.action.name)
        elif message := sequencer.send():
            sequencer.changed(message.original)
            done.append(str(request.quantity))
    assert done == expected.split()


@pytest.mark.parametrize("step", [1, -1], ids=["maker's reports first", "taker's reports first"])
@pytest.mark.parametrize(
    ("makers_fills", "reproduced", "with_others"),
    [([(1, 40, 1)], 1, 0), ([(2, 40, 1)], 0, 0), ([(2, 5, 1), (1, 35, 2)], 0, 0), ([], 0, 1)],
)
def test_an_execution_is_reproduced_if_all_shares_come_from_its_order(
    makers_fills, reproduced, with_others, step
):
    sequencer = sequencer_of("ADD 1 100, ADD 2 100, EXECUTE 1 40", has_two_sessions=False)
    sent(sequencer)
    takers_fills = [(3, shares, match) for _, shares, match in makers_fills] or [(3, 40, 1)]
    for fills in (makers_fills, takers_fills)[::step]:
        for fill in fills:
            sequencer.executed(*fill)
    assert (sequencer.reproduced, sequencer.trades_with_others) == (reproduced, with_others)


def test_requests_for_an_order_that_a_user_has_taken_need_no_answer():
    sequencer = sequencer_of("ADD 1 100, REDUCE 1 10, DELETE 1")
    sent(sequencer)
    sequencer.accepted(1)
    sequencer.executed(1, 100, 1)
    assert (sent(sequencer), sequencer.unanswered) == ([], {})
    sequencer.too_late(2)
    assert (sequencer.requests, sequencer.skipped) == (1, {"order_gone": 2})


def test_a_probe_ends_the_wait_for_a_silent_request():
    sequencer = sequencer_of("ADD 1 100, REDUCE 1 10, ADD 2 100")
    sent(sequencer)
    sequencer.accepted(1)
    sequencer.passed(2)
    assert (list(sequencer.unanswered), sequencer.skipped) == ([3], {"order_gone": 1})


def test_requests_that_met_an_outage_are_sent_again_in_their_order():
    sequencer = sequencer_of("ADD 1 100, ADD 2 100, DELETE 2, DELETE 1, REDUCE 9 1, ADD 3 1")
    assert len(sent(sequencer)) == 5
    sequencer.accepted(1)
    sequencer.defer(2)
    sequencer.too_late(3)  # the cancel has reached the log, but not its order
    sequencer.defer(4)
    sequencer.defer(5)
    sequencer.retry()
    assert sent(sequencer) == ["ENTER 6"]
    sequencer.accepted(6)
    assert sent(sequencer) == ["CANCEL 7 of 6", "CANCEL 8 of 1", "ENTER 9"]
    assert (sequencer.out_of_order, sequencer.skipped) == (0, {"order_never_added": 1})


def test_a_request_that_was_overtaken_is_counted():
    sequencer = sequencer_of("ADD 1 100, ADD 2 100")
    sent(sequencer)
    sequencer.defer(1)
    sequencer.accepted(2)
    sequencer.retry()
    assert sent(sequencer) == ["ENTER 3"]
    sequencer.accepted(3)
    assert (sequencer.requests, sequencer.out_of_order) == (2, 1)


def test_rejections_are_grouped_by_their_text_without_its_values():
    sequencer = sequencer_of("ADD 1 1, ADD 2 1, ADD 3 1, ADD 4 1")
    sent(sequencer)
    texts = ["Price(44) 1.00 is low", "Price(44) 20.50 is low", "limit (0x001E)", "limit (0x0020)"]
    for name, text in enumerate(texts, 1):
        sequencer.rejected(name, text)
    found = [(each.reason, each.first_row, each.count) for each in sequencer.rejections.values()]
    assert found == [(texts[0], 1, 2), (texts[2], 3, 1), (texts[3], 4, 1)]
    assert sequencer.open_orders == 0


@pytest.mark.parametrize("per_s", [1, 10, 5_000])
def test_no_second_has_more_requests_than_the_limit(per_s):
    limit, times_ms = RateLimit(per_s), []
    for now_ms in range(100_000, 110_000):
        while not limit.take(now_ms / 1000):
            times_ms.append(now_ms)
    assert len(times_ms) >= 8.9 * per_s
    assert all(
        late - early >= 1000 for early, late in zip(times_ms, times_ms[per_s:], strict=False)
    )
