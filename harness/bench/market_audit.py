"""The audit of the flow `market`, whose requests may be refused and whose trades are not fixed."""

from __future__ import annotations

from array import array
from collections import Counter
from typing import Final

from replicated_exchange.harness.bench.audit import ANSWER_TO, ANSWERED_OFTEN, Audit
from replicated_exchange.harness.bench.figures import Facts
from replicated_exchange.harness.bench.fix_load import fix_messages, kind_of
from replicated_exchange.harness.bench.market_flow import NAMES_PER_REQUEST, REFUSED, Note
from replicated_exchange.harness.bench.market_load import LABELS, Members
from replicated_exchange.oms.price import parse_price
from replicated_exchange.protocols.fix import FixMessage

OVERTAKEN_MAX: Final = 0.02
"""The share of the requests that may be refused only because others have overtaken them."""


class MarketAudit(Audit):
    """Each request needs exactly one answer, in its own session. An order with a mistake must be
    rejected, no order may be overfilled, and each trade needs two sides."""

    def __init__(self, members: Members, begun_ns: int, ended_ns: int) -> None:
        super().__init__((), begun_ns, ended_ns)
        self._members = members
        self._tape = tape = members.tape
        self._answers = bytearray(tape.taken)
        self._filled = array("I", bytes(4 * tape.taken))
        self._filled_exits: Counter[int] = Counter()
        self._counts: Counter[str] = Counter()
        self._overtaken: Counter[str] = Counter()
        """By the start of their Text(58)."""
        for time_ns, message in fix_messages(members.recording):
            self._read(message, time_ns)
        self._check_trades()
        self.lost = self._answers.count(0)
        self.duplicated += sum(self._answers) - (tape.taken - self.lost)
        if self.lost:
            first = self._answers.index(0)
            self._problem(f"{self.lost} requests without an answer, first {self._describe(first)}")
        if self._overtaken.total() > OVERTAKEN_MAX * tape.taken:
            reasons = self._overtaken.most_common(3)
            self._problem(f"{self._overtaken.total()} correct requests were refused: {reasons}")
        for label, count in Counter(tape.labels[members.opening : tape.taken]).items():
            kind, note = LABELS[label]
            self.mix[kind.value] += count
            if note and kind.value in ("new", "cross"):
                self._counts[f"{note.name.lower()}_orders"] += count

    def shares(self) -> Facts:
        """What has happened, as shares of the requests after the opening."""
        counts = {**self._counts, "overtaken": self._overtaken.total()}
        return {
            name: round(counts[name] / max(1, self._members.sent), 4) for name in sorted(counts)
        }

    def _describe(self, number: int) -> str:
        kind, note = LABELS[self._tape.labels[number]]
        session = self._members.names[self._tape.sessions[number]]
        return f"request {number} of {session} ({kind.value} {note})"

    def _read(self, message: FixMessage, time_ns: int) -> None:
        get, kind = message.get, kind_of(message)
        session, exec_type = get(56) or "", get(150)
        if kind is None:
            if self.all_answered:  # the opening is over
                self._counts["expired"] += exec_type == "C"
                self._counts["triggered"] += get(636) == "Y" and get(99) is not None
            return
        self.reports[session, kind] += 1
        try:
            key = self._members.population.key_of(get(11) or "")
        except ValueError:
            key = -1
        number, leg = divmod(key, NAMES_PER_REQUEST)
        is_known = 0 <= number < self._tape.taken
        if not is_known or self._members.names[self._tape.sessions[number]] != session:
            self._problem(f"{session}: {message!r} matches no request")
        elif kind == "executed":
            self._trade(message, key)
        elif not leg and (get(41) or exec_type in ("0", "8")):
            self._check_answer(message, kind, number)
            if (measured := number - self._members.opening) >= 0:
                self._counts["refused"] += kind == "rejected"
                self.all_answered += 1
                self._time(self._members.sent_ns[measured], time_ns)

    def _check_answer(self, message: FixMessage, answer: str, number: int) -> None:
        self._answers[number] = min(ANSWERED_OFTEN, self._answers[number] + 1)
        kind, note = LABELS[self._tape.labels[number]]
        quantity = self._tape.quantities[number]
        if answer == "rejected":
            if note not in REFUSED:
                self._overtaken[(message.get(58) or "")[:20]] += 1
        elif answer != ANSWER_TO[kind] or note is Note.REJECTED:
            self._problem(f"{self._describe(number)} was answered {message!r}")
        elif quantity and int(message.get(38) or 0) != quantity:
            self._problem(f"{self._describe(number)}: other terms in {message!r}")

    def _trade(self, message: FixMessage, key: int) -> None:
        get = message.get
        self.executions += 1
        number, leg = divmod(key, NAMES_PER_REQUEST)
        filled = self._filled_exits if leg else self._filled
        shares = int(get(32) or 0)
        filled[number] += shares
        if shares < 1 or filled[number] > self._tape.quantities[number]:
            self._problem(f"{self._describe(number)} is filled with {filled[number]}")
        side = "1" if get(54) == "1" else "2"
        price = parse_price(get(31) or "") or 0
        self._pair(int(get(527) or 0), (side, get(55) or "", shares, price))
