"""Whether the ledger lacks events, and the note with which an operator accepts that.

Such a ledger takes the next stated balances as settled, so it does not know which fails and loans
were open. Its table of inputs has a row for each gap and for each acceptance. A gap is named by its
last event.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Final

from replicated_exchange.oms.operators.clearing import ACCEPTS_GAP
from replicated_exchange.posttrade.clearing.state import SKIPPED, Given
from replicated_exchange.posttrade.ledger import reading
from replicated_exchange.posttrade.store.database import Database

LATE_START: Final = "LateStart"
ACCEPTED: Final = "AcceptGap"
_NAMES: Final = (LATE_START, SKIPPED, ACCEPTED)


def open_gap(database: Database) -> int:
    """The latest gap, or 0 if there is none or an operator has accepted it."""
    latest = "WHERE name IN (?, ?, ?) ORDER BY event_seq DESC LIMIT 1"
    return gap_after(0, reading.rows_of(database, "inputs", latest, *_NAMES))


def gap_after(gap: int, inputs: Iterable[Given]) -> int:
    """The same after further inputs."""
    for each in inputs:
        if each.name in _NAMES:
            gap = 0 if each.name == ACCEPTED else each.event_seq
    return gap


def acceptance(gap: int) -> str:
    """The text of the NoteClearing that accepts the gaps up to this one."""
    return f'{ACCEPTS_GAP}"gap": {gap}}}'


def accepts(text: str, gap: int) -> bool:
    """Whether a note accepts a gap. An earlier note does not cover a later gap."""
    try:
        return text.startswith(ACCEPTS_GAP) and bool(json.loads(text)["gap"] >= gap)
    except ValueError, KeyError, TypeError, AttributeError, RecursionError:
        return False


def sentence(gap: int) -> str:
    """The alert for operators."""
    return (
        f"the ledger lacks events up to {gap}, and with them the fails, loans and penalties of "
        "that time. The nodes continue to withhold all cash and shares that they hold back for "
        "fails and loans: see 'The ledger lacks events' in docs/operate/runbooks-records.md"
    )
