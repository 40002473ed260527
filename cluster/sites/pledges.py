"""The leader's pledges to the witness: which site may promote itself, and which must not be
promoted at all.

The waiting site cannot tell from its own log that it has every acknowledged order. It may have been
cut off, and an operator may then have ended the waiting. So the witness decides. The leader pledges
that it commits nothing without that site, and stops waiting only when the witness has stored that
the pledge is withdrawn. The witness takes no withdrawal once it is sealed, so either the promotion
or the withdrawal wins.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

from msgspec.structs import replace

from replicated_exchange.cluster.codec import MEMBERS, batch_payload, decode_batch, unpack_commands
from replicated_exchange.cluster.core import NodeCore
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.membership import Membership, membership_of
from replicated_exchange.cluster.sites.messages import Facts, Pledge

logger = system.logger(__name__)


def is_armed(membership: Membership) -> bool:
    """Whether automatic promotion is on, and the waiting is in force."""
    return membership.is_level and any(each.is_automatic for each in membership.safety[-1:])


def unapplied_memberships(core: NodeCore) -> Iterator[tuple[int, Membership]]:
    """Yield the memberships at the end of the log with their entries, the latest first."""
    journal = core.raft.journal
    for index in range(journal.last_index, core.raft.applied_index, -1):
        if (payload := batch_payload(journal.entry(index)[0])) is None:
            continue
        for frame in decode_batch(payload, type(core.service)).frames:
            command = () if frame.client_id else unpack_commands(frame.commands)[0]
            if command and command[0] == MEMBERS:
                yield index, membership_of(command[1])


class _Withdrawal(NamedTuple):
    """It lasts until the term or the membership changes."""

    term: int = 0
    serial: int = 0
    reading_site: str | None = None


class Pledges:
    """`ask_witness()` lets the next question to the witness leave at once."""

    def __init__(self, core: NodeCore, ask_witness: Callable[[], object]) -> None:
        self._core, self._ask_witness = core, ask_witness
        self._last = self._stored = Pledge()
        self._withdrawal = _Withdrawal()
        self._released_term = self._searched_term = 0
        self._inherited: list[int] = []

    @property
    def is_binding(self) -> bool:
        """Whether the witness may hold a pledge of this leader, or of an earlier one."""
        return is_armed(self._core.members.current) and self._released_term != self._core.term

    def limit(self, index: int) -> int:
        """Return how far the leader may commit, up to `index`.

        S10: a leader applies an inherited entry that arms the promotion before it commits later
        ones. Story: (1) the nodes restart, and forget that this entry is committed; (2) the next
        leader obeys the settings before it, and commits its whole log without the waiting site; (3)
        that site promotes itself on the pledge of the former leader."""
        core = self._core
        if self._searched_term != core.term:
            self._searched_term = core.term
            self._inherited = [at for at, each in unapplied_memberships(core) if is_armed(each)]
        while self._inherited and self._inherited[-1] <= core.raft.applied_index:
            self._inherited.pop()
        return min(index, self._inherited[-1]) if self._inherited else index

    def latest(self, awaited_site: str | None, reading_site: str) -> Pledge | None:
        """Return what this node reports to the witness. `awaited_site` is "" if the leader waits
        for no site, and None if that site still lacks committed entries.

        A leader that takes no orders makes no pledge, so that of its predecessor outlasts a cut
        link between the sites."""
        core, now, last = self._core, self._core.members.current, self._last
        if not core.raft.is_leader:
            return None
        if self._withdrawal[:2] == (core.term, now.serial):
            site, barred = "", self._withdrawal.reading_site
        elif core.is_ready and (awaited_site is not None or not is_armed(now)):
            site, barred = (awaited_site or "") * is_armed(now), reading_site
        else:
            return last if last.term == core.term else None
        epoch = now.promotions[-1].epoch if now.promotions else 0
        new = Pledge(epoch, core.term, last.number, now.serial, site, barred, last.log_index)
        if site:
            self._released_term = 0
        log_index = core.raft.commit_index if site else 0
        self._last = replace(new, number=last.number + (new != last), log_index=log_index)
        return self._last

    def answered(self, witness: Facts) -> None:
        """Take an answer of the witness."""
        if witness.pledge.order == self._last.order:
            self._stored = self._last
            if not self._last.site:
                self._released_term = self._last.term

    def withdraw(self, reading_site: str | None = None) -> bool:
        """Withdraw the pledge, and with `reading_site` also bar that site from every promotion.
        Return whether the witness has stored it; call again until it has."""
        wanted = _Withdrawal(self._core.term, self._core.members.current.serial, reading_site)
        is_covered = reading_site is None and wanted[:2] == self._withdrawal[:2]
        if wanted != self._withdrawal and not is_covered:
            self._withdrawal = wanted
            self._ask_witness()
        stored = self._stored
        is_latest = stored.order == self._last.order and not stored.site
        return is_latest and (stored.term, stored.serial, stored.reading_site) == self._withdrawal

    def waive(self) -> None:
        """An operator has stated that the waiting site is switched off."""
        if self.is_binding:
            logger.warning("an operator ends the waiting, although the witness does not know it")
            self.withdraw()
            self._released_term = self._core.term
