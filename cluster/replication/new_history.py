"""How a leader learns that it is the first one after a restore or a rescue. Pure.

That leader appends RENUMBER before any other command (cluster/gaps.py). The evidence must reach it
whichever folder it runs on, and a rescue does not change the survivor's folder. Terms reach every
node, so they carry the evidence, in their remainder modulo SECOND:

* A restore gives the backup's log entry a term with remainder 0.
* A rescue starts a node at least TERM_STEP above the survivor, with a remainder in the upper half.
* A restore starts its nodes with a remainder in the lower half. So a node that is restored or
  started after the others raises the term, but does not pass for a rescued one.

The first batch of the new history has the new term, which removes the evidence.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from replicated_exchange.cluster.codec import RENUMBER, batch_payload
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.service import Command, Loss
from replicated_exchange.cluster.storage.journal import Journal

SECOND: Final = 1 << 20
"""Terms per second of the clock: see exchange/backups/restore.py."""
TERM_STEP: Final = 1_000_000
"""A rescued node starts one to two such steps above the survivor's term. Each election raises the
term by one, so the lost nodes cannot have reached it."""
_HALF: Final = SECOND // 2
_ELECTIONS: Final = 1 << 16
"""The end of each half is left for elections."""
_HOLDS: Final = "a newer program has recorded this loss of history: update this node"
"""It stands where a program without Service.hold expects the loss. Such a program then stops with
these words, instead of trading on while the other nodes wait."""


def renumbering(loss: Loss, *, holds: bool = True) -> Command:
    """The command that records a loss. With `holds` the service waits for an operator."""
    return (RENUMBER, _HOLDS, int(loss)) if holds else (RENUMBER, int(loss))


def loss_in(command: Command) -> tuple[Loss, bool]:
    """The arguments of `renumbering`."""
    return Loss(command[-1]), len(command) > 2


def term_of_restored_entry(least: int) -> int:
    """The term of a backup's log entry in restored folders. It is the same on every machine."""
    return -(-least // SECOND) * SECOND


def is_restored(entry_term: int) -> bool:
    """Whether this is the term of a backup's log entry."""
    return entry_term > 0 and entry_term % SECOND == 0


def term_after_restore(entry_term: int, now_s: int) -> int:
    """A random term in which a restored node starts."""
    return max(entry_term, now_s * SECOND) + 1 + system.chance().randrange(_HALF - _ELECTIONS)


def term_after_rescue(survivor_term: int, randbelow: Callable[[int], int] | None = None) -> int:
    """A random term in which a rescued node or a promoted site starts."""
    randbelow = randbelow or system.chance().randrange
    while True:
        term = survivor_term + TERM_STEP + randbelow(TERM_STEP)
        if _HALF <= term % SECOND < SECOND - _ELECTIONS:
            return term


def unrecorded_loss(journal: Journal, term: int) -> Loss | None:
    """Return the loss that the leader of `term` must record, if any."""
    index = journal.last_index
    while index > journal.first_index and batch_payload(journal.entry(index)[0]) is None:
        index -= 1
    return loss_between(journal.term_at(index) or 0, term)


def loss_between(last_term: int, term: int) -> Loss | None:
    """Return the loss that a node of `term` proves, whose last batch is of `last_term`."""
    if is_restored(last_term):
        return Loss.RESTORE
    if term - last_term >= TERM_STEP and term % SECOND >= _HALF:
        return Loss.RESCUE
    return None
