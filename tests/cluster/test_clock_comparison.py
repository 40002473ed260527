"""Which clock is right, of those that a node has read."""

import random

from replicated_exchange.cluster.replication.clock import ClockComparison, Distance

S = 1_000_000_000
HOUR = 3600 * S


def compared(**seconds_ahead: float) -> ClockComparison:
    """Clocks that were read within a millisecond, at second 100 of the steady clock."""
    clocks = ClockComparison()
    for node, ahead_s in seconds_ahead.items():
        now_ns = 100 * S
        clocks.heard(
            int(node[1:]),
            asked_ns=now_ns - S // 1000,
            time_ns=now_ns + round(ahead_s * S),
            now_ns=now_ns,
        )
    return clocks


def right_s(clocks: ClockComparison, own_s: float) -> int:
    return round(clocks.right(round(own_s * S), 100 * S).middle_ns / S)


def test_alone_our_own_clock_is_right():
    assert right_s(compared(), 7200) == 7200


def test_of_two_the_earlier_one_counts():
    assert right_s(compared(n2=0), 7200) == 0
    assert right_s(compared(n2=0), -7200) == -7200


def test_of_three_the_middle_one_counts():
    assert right_s(compared(n2=0, n3=-7200), 60) == 0
    assert right_s(compared(n2=0, n3=7200), 60) == 60


def test_of_four_the_second_counts():
    assert right_s(compared(n2=0, n3=7200, n4=7200), 60) == 60


def test_an_answer_says_that_a_clock_was_read_between_question_and_answer():
    clocks = ClockComparison()
    clocks.heard(2, asked_ns=10 * S, time_ns=15 * S, now_ns=14 * S)
    assert clocks.distance(2, 14 * S) == Distance(S, 5 * S).widened(S // 500)


def test_a_quick_answer_is_not_forgotten_for_a_slow_one():
    clocks = ClockComparison()
    clocks.heard(2, asked_ns=10 * S, time_ns=10 * S + 1000, now_ns=10 * S + 2000)
    clocks.heard(2, asked_ns=11 * S, time_ns=12 * S, now_ns=13 * S)
    distance = clocks.distance(2, 13 * S)
    assert distance.high_ns - distance.low_ns < 5_000_000


def test_a_clock_that_was_set_shows_in_the_next_answer():
    clocks = compared(n2=0)
    clocks.heard(2, asked_ns=101 * S, time_ns=101 * S + HOUR, now_ns=101 * S + 1000)
    assert abs(clocks.distance(2, 101 * S).middle_ns - HOUR) < 1000


def test_the_clock_that_counts_is_always_between_the_two_ends():
    rng = random.Random(1)
    for _ in range(2_000):
        clocks, ahead = ClockComparison(), [rng.choice((0, 1, -3, 50)) * S + rng.randrange(S)]
        for node in range(2, rng.randrange(2, 7)):
            ahead.append(rng.choice((0, 1, -3, 50)) * S + rng.randrange(S))
            asked_ns = 100 * S - rng.randrange(10 * S)
            read_ns = rng.randrange(asked_ns, 100 * S)
            clocks.heard(node, asked_ns=asked_ns, time_ns=read_ns + ahead[-1], now_ns=100 * S)
        right = clocks.right(ahead[0], 100 * S)
        assert right.low_ns <= sorted(ahead)[(len(ahead) - 1) // 2] <= right.high_ns
