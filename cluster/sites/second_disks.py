"""The leader's wait for the disks of the second site (sites.wait_for_disk).

An entry that a majority of the voters has stored is *agreed*: no later leader can replace it. The
leader sends it to the second site, and commits it once that site has stored it too. So no follower
applies it earlier, and no reader or receiver of the feed sees an event that a disaster could lose.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final

from replicated_exchange.cluster.core import NodeCore
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.membership import change_command
from replicated_exchange.cluster.settings import WaitForDisk
from replicated_exchange.cluster.sites.fence import quorum_of
from replicated_exchange.cluster.sites.pledges import Pledges, unapplied_memberships

PATIENCE_S: Final = 1.0
"""The second site counts as disconnected when an entry has waited this long."""

logger = system.logger(__name__)


class SecondDisks:
    """`nodes()` returns those of the second site.

    A leader waits only once that site has caught up, which it records in the log for its
    successors. A new exchange and a promoted site could not trade otherwise."""

    def __init__(
        self,
        core: NodeCore,
        mode: WaitForDisk,
        nodes: Callable[[], Collection[int]],
        pledges: Pledges,
        time: Callable[[], float],
    ) -> None:
        self._pledges = pledges
        self._core, self.mode, self._nodes, self._time = core, mode, nodes, time
        self._decided: tuple[int, bool] | None = None
        """Term and decision of this leader, which the log may not have yet."""
        self._stored_index = 0
        """The last entry that the second site is known to have on its disks."""
        self._waiting_since_s: float | None = None
        self._commit_before = 0
        self._submitted = self._searched = (0, 0)
        self._is_ended = False

    @property
    def is_awaited(self) -> bool:
        """S9: a leader waits until the witness has stored that its pledge is withdrawn. Story: (1)
        the link is cut, and an operator ends the waiting by force; (2) the leader takes orders, and
        its site is lost; (3) the second site still has `always` in its log, and promotes itself."""
        decided = self._decided
        if decided is not None and decided[0] == self._core.term and not self._pledges.is_binding:
            return decided[1]
        return self._core.members.current.is_level and bool(self._nodes())

    @property
    def is_stalled(self) -> bool:
        since_s = self._waiting_since_s
        return since_s is not None and self._time() - since_s > PATIENCE_S

    @property
    def permits_orders(self) -> bool:
        """A new leader may learn only from its backlog that it has to wait. It then reports nothing
        before the second site has all that it has applied."""
        if not self.is_awaited:
            return True
        return not self.is_stalled and self._stored() >= self._core.raft.applied_index

    @property
    def has_all(self) -> bool:
        """Whether the second site has every committed entry."""
        return self._stored() >= self._core.raft.commit_index

    def limit(self, agreed_index: int) -> int:
        """Return the entry up to which the leader may commit."""
        if not self.is_awaited or (stored := self._stored()) >= agreed_index:
            self._waiting_since_s = None
            return agreed_index
        if self._waiting_since_s is None or stored > self._core.raft.commit_index:
            self._waiting_since_s = self._time()
        return stored

    def _stored(self) -> int:
        reports, nodes = self._core.raft.feed.reports, self._nodes()
        held = sorted(
            (reports[node].durable_index for node in nodes if node in reports), reverse=True
        )
        if len(held) >= (needed := quorum_of(nodes)):
            self._stored_index = max(self._stored_index, held[needed - 1])
        return self._stored_index

    def stalled(self, late_s: float) -> None:
        """Do not count a stall of this node as silence of the second site."""
        if self._waiting_since_s is not None:
            self._waiting_since_s += late_s

    def tick(self) -> None:
        """Start or end the waiting."""
        core, raft = self._core, self._core.raft
        before, self._commit_before = self._commit_before, raft.commit_index
        if not raft.is_leader:
            self._waiting_since_s = None
        elif self.is_stalled and (self.mode is WaitForDisk.WHILE_CONNECTED or self._has_ended()):
            self.give_up()
        elif core.is_ready and not self.is_awaited and self._has_caught_up(before):
            logger.info("the second site has caught up: orders wait for its disks")
            self._decided = core.term, True
        current = core.members.current
        attempt = core.term, current.serial
        if core.is_ready and current.is_level != self.is_awaited and attempt != self._submitted:
            self._submitted = attempt
            reason = f"orders {'' if self.is_awaited else 'do not '}wait for the second site"
            core.submit_own(
                change_command(current.changed(is_level=self.is_awaited), reason=reason)
            )

    def give_up(self) -> None:
        """On the leader: commit without the second site, until that has caught up again. Call it
        again while `is_awaited`: the witness may have to answer first."""
        if self._pledges.is_binding:
            self._pledges.withdraw()
        elif self.is_awaited:
            logger.error("the second site does not answer: trading continues without its disks")
            self._decided, self._waiting_since_s = (self._core.term, False), None
            self._core.raft.advance()

    def _has_ended(self) -> bool:
        """Whether the entries that this leader has not applied end the waiting. Story: (1) an
        operator ends it by force; (2) the nodes are killed, and forget that this entry is
        committed; (3) the next leader waits for the second site before it commits the entry."""
        core, journal = self._core, self._core.raft.journal
        if self._searched != (position := (core.term, journal.last_index)):
            now = core.members.current
            last = next((each for _, each in unapplied_memberships(core)), now)
            self._searched = position
            self._is_ended = last is not now and (
                not last.is_level or last.reading_site not in ("", now.reading_site)
            )
        return self._is_ended

    def _has_caught_up(self, index: int) -> bool:
        reports, nodes = self._core.raft.feed.reports, self._nodes()
        since_s = self._time() - PATIENCE_S / 2
        heard = sum(node in reports and reports[node].heard_s > since_s for node in nodes)
        return heard >= quorum_of(nodes) and 0 < index <= self._stored()
