"""Checks after a load that every request got exactly one correct answer and every trade two
sides, and that every crossing order took its shares."""

from __future__ import annotations

from array import array
from collections import Counter
from collections.abc import Iterable
from typing import Final

from replicated_exchange.harness.bench.flow import CYCLE, Answer, Kind, Step, Sweeps
from replicated_exchange.harness.bench.session import LoadSession

ANSWER_TO: Final = {
    Kind.NEW: "accepted",
    Kind.CROSS: "accepted",
    Kind.REPLACE: "replaced",
    Kind.CANCEL: "canceled",
}
PROBLEMS_SHOWN: Final = 20
ANSWERED_OFTEN: Final = 255
_Side = tuple[str, str, int, int]
"""Side, symbol, quantity and price in one report of a trade."""


class Audit:
    """The results and problems of a load. Times are from time.perf_counter_ns.

    Memory: 24 bytes per request, and a few dozen per trade of which one side was not read yet.
    """

    def __init__(self, sessions: Iterable[LoadSession], begun_ns: int, ended_ns: int) -> None:
        """Read all answers. The figures cover those sent, or answered, in [begun_ns, ended_ns).
        The requests of Sweeps are checked, but count in no rate, latency or mix."""
        self.latencies_ns = array("q")
        """Of the requests that were sent in that time."""
        self.sent_offsets_ns = array("q")
        """When each of these was sent, after `begun_ns`."""
        self.answered = 0
        """Requests that were answered in that time, whenever sent."""
        self.all_answered = 0
        self.sweeps = 0
        self.lost = 0
        self.duplicated = 0
        self.mix: Counter[str] = Counter()
        self.executions = 0
        self.prevented = 0
        """Reports of prevented self-trades. Like a trade, each has two."""
        self.reports: Counter[tuple[str, str]] = Counter()
        """By session and Answer.kind."""
        self.unfilled = 0
        """Crossing orders of which shares neither traded nor fell to self-trade prevention."""
        self.problems: list[str] = []
        self.problem_count = 0
        self._begun_ns = begun_ns
        self._ended_ns = ended_ns
        self._trades: dict[int, _Side | None] = {}
        """By match number: the first report; None after both."""
        self._unnumbered: list[tuple[int, _Side]] = []
        """Executions without a match number, with their ExecIDs."""
        for session in sessions:
            self._read_session(session)
        self._check_trades()

    def _check_trades(self) -> None:
        # The two reports of a trade are consecutive events.
        for place, (_, reported) in enumerate(sorted(self._unnumbered)):
            self._pair(place // 2 + 1, reported)
        for match_number, one_side in self._trades.items():
            if one_side is not None:
                self._problem(f"match {match_number}: only one side was reported: {one_side}")

    def _read_session(self, session: LoadSession) -> None:
        answers = bytearray(session.sent)
        filled = array("I", bytes(4 * session.sent))
        prevented_shares = {Kind.NEW: 0, Kind.CROSS: 0}
        for time_ns, answer in session.answers():
            number = answer.number
            self.reports[session.name, answer.kind] += 1
            if number is None or not 0 <= number < session.sent:
                self._problem(f"{session.name}: {answer} matches no request")
            elif answer.kind == "executed":
                self._execution(session, answer, number, filled)
            elif answer.kind == "prevented":
                self.prevented += 1
                step = self._take_shares(session, answer, number, filled)
                if step.self_trade_group and step.kind in prevented_shares:
                    prevented_shares[step.kind] += answer.quantity
                else:
                    self._problem(f"{session.name}: {step} cannot cause {answer}")
            else:
                answers[number] = min(ANSWERED_OFTEN, answers[number] + 1)
                self._answer(session, answer, number, time_ns)
        lost = answers.count(0)
        self.lost += lost
        if lost:
            first = answers.index(0)
            step = session.flow.step(first)
            self._problem(f"{session.name}: {lost} requests without an answer, first {step}")
        self.duplicated += sum(answers) - (session.sent - lost)
        resting, incoming = prevented_shares.values()
        if resting != incoming:
            self._problem(
                f"{session.name}: self-trade prevention took {resting} shares off resting orders "
                f"and {incoming} off incoming ones"
            )
        for place, step in enumerate(session.flow.steps):
            if not isinstance(session.flow, Sweeps):
                self.mix[step.kind.value] += len(range(place, session.sent, CYCLE))
            if step.kind is Kind.CROSS:
                self.unfilled += sum(shares < step.quantity for shares in filled[place::CYCLE])

    def _answer(self, session: LoadSession, answer: Answer, number: int, time_ns: int) -> None:
        step = session.flow.step(number)
        self.all_answered += 1
        if answer.kind != ANSWER_TO[step.kind]:
            self._problem(f"{session.name}: request {number}, {step}, was answered {answer}")
        elif step.quantity and answer.quantity != step.quantity:
            self._problem(f"{session.name}: request {number}, {step}: other terms in {answer}")
        if isinstance(session.flow, Sweeps):
            self.sweeps += step.kind is Kind.CROSS
            return
        self._time(session.sent_ns[number], time_ns)

    def _time(self, sent_ns: int, time_ns: int) -> None:
        if self._begun_ns <= time_ns < self._ended_ns:
            self.answered += 1
        if self._begun_ns <= sent_ns < self._ended_ns:
            self.latencies_ns.append(time_ns - sent_ns)
            self.sent_offsets_ns.append(sent_ns - self._begun_ns)

    def _take_shares(
        self, session: LoadSession, answer: Answer, number: int, filled: array[int]
    ) -> Step:
        step = session.flow.step(number)
        filled[number] += max(0, answer.quantity)
        if answer.quantity < 1 or filled[number] > step.quantity:
            self._problem(f"{session.name}: {step} is filled with {filled[number]} by {answer}")
        return step

    def _execution(
        self, session: LoadSession, answer: Answer, number: int, filled: array[int]
    ) -> None:
        self.executions += 1
        step = self._take_shares(session, answer, number, filled)
        reported = step.side, step.symbol, answer.quantity, answer.price
        if answer.exec_id:
            self._unnumbered.append((answer.exec_id, reported))
        else:
            self._pair(answer.match_number, reported)

    def _pair(self, match_number: int, reported: _Side) -> None:
        if match_number not in self._trades:
            self._trades[match_number] = reported
            return
        other = self._trades[match_number]
        if other is None:
            self.duplicated += 1
            self._problem(f"match {match_number} was reported to more than two sides")
        elif other[0] == reported[0] or other[1:] != reported[1:]:
            self._problem(f"match {match_number}: the sides differ: {other}, {reported}")
        self._trades[match_number] = None

    def _problem(self, text: str) -> None:
        self.problem_count += 1
        more = self.problem_count - PROBLEMS_SHOWN
        if more > 0:
            self.problems[PROBLEMS_SHOWN:] = [f"... and {more} more"]
        else:
            self.problems.append(text)
