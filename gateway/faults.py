"""The faults of one FIX or web session of a test exchange: those that wait, and the latest that
have ended. Pure."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from replicated_exchange.gateway.session_facts import FaultFacts
from replicated_exchange.oms.events import OrderProvoked
from replicated_exchange.oms.faults import Fault, FaultName, fault_text
from replicated_exchange.oms.price import format_price

PENDING_MAX: Final = 100
ENDED_KEPT: Final = 20


class State(StrEnum):
    """The word for a fault in `exchange sim provoke list`."""

    PENDING = "pending"
    SUBMITTED = "submitted"  # the state machine has not answered yet
    DONE = "done"
    REFUSED = "refused"
    CLEARED = "cleared"


@dataclass(slots=True, eq=False)
class Entry:
    """One fault. `number` is that of its FaultOrdered event, and `left` counts the messages that it
    has still to affect. `until_ns` is the end of a silence."""

    number: int
    fault: Fault
    left: int
    state: State = State.PENDING
    result: str = ""
    until_ns: int = 0


class FaultList:
    """Faults of the same kind take effect in the order in which they were given."""

    def __init__(self, session: str) -> None:
        self.session = session
        self.open: list[Entry] = []
        self._ended: deque[Entry] = deque(maxlen=ENDED_KEPT)

    def add(self, number: int, fault: Fault) -> Entry:
        """Take a fault. It is refused if too many are open."""
        entry = Entry(number, fault, fault.times)
        self.open.append(entry)
        if len(self.open) > PENDING_MAX and fault.name != FaultName.CLEAR:
            text = f"{PENDING_MAX} faults are pending: `exchange sim provoke clear` removes them"
            self.end(entry, State.REFUSED, text)
        return entry

    def first(self, *names: str, subject: str | None = None) -> Entry | None:
        """The oldest pending fault with one of these names, and with this subject if one is
        given."""
        for entry in self.open:
            fault = entry.fault
            is_meant = fault.name in names and subject in (None, fault.subject)
            if is_meant and entry.state is State.PENDING:
                return entry
        return None

    def count(self, entry: Entry, result: str) -> bool:
        """Note that a fault has affected a message. Returns whether that was its last."""
        entry.left -= 1
        entry.result = result
        if not entry.left:
            self.end(entry, State.DONE, result)
        return not entry.left

    def end(self, entry: Entry, state: State, result: str) -> None:
        """Move a fault to those that have ended."""
        self.open.remove(entry)
        entry.state, entry.result = state, result
        if state is State.DONE:
            entry.left = 0
        self._ended.append(entry)

    def clear(self, entry: Entry) -> None:
        """Carry out the fault `clear`, which is the newest."""
        cleared = [each for each in self.open[:-1] if each.state is State.PENDING]
        for each in cleared:
            self.end(each, State.CLEARED, each.result)
        self.end(entry, State.DONE, f"pending faults removed: {len(cleared)}")

    def note_answer(self, answer: OrderProvoked) -> None:
        """End the fill or cancel that the state machine has answered."""
        for entry in [each for each in self.open if each.number == answer.fault_number]:
            shares = f"{answer.quantity:,} shares of order {answer.cl_ord_id} are"
            if answer.problem:
                self.end(entry, State.REFUSED, answer.problem)
            elif entry.fault.name == FaultName.CANCEL:
                self.end(entry, State.DONE, f"{shares} canceled")
            else:
                self.end(entry, State.DONE, f"{shares} filled at {format_price(answer.price)}")

    def facts(self) -> list[FaultFacts]:
        """The rows of `exchange sim provoke list`, oldest first."""
        return [
            {
                "number": each.number,
                "name": each.fault.name,
                "fault": fault_text(self.session, each.fault),
                "state": str(each.state),
                "left": each.left,
                "result": each.result,
            }
            for each in sorted([*self._ended, *self.open], key=lambda each: each.number)
        ]
