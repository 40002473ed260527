"""The witness without its sockets: it grants leases, and stores which site is active."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.sites.activity import ActiveSite
from replicated_exchange.cluster.sites.fence import Fence, Grantor
from replicated_exchange.cluster.sites.messages import (
    AnyQuestion,
    Facts,
    Look,
    Renew,
    Seal,
    check_exchange,
)
from replicated_exchange.cluster.storage.disk import Disk
from replicated_exchange.cluster.storage.segment import JournalError

logger = system.logger(__name__)


def is_under_way(witness: Facts, site: str) -> bool:
    """Whether the witness has let a site promote itself, and has not heard its leader yet."""
    pledge = witness.pledge
    return pledge.site == site == witness.fence_site and witness.fence_epoch > pledge.epoch


def pledge_problem(witness: Facts, site: str) -> str:
    """Return why the witness would not let a site promote itself, even if it heard no other."""
    pledge = witness.pledge
    if is_under_way(witness, site) or (pledge.site, pledge.epoch) == (site, witness.fence_epoch):
        return ""
    if witness.activity and witness.fence_epoch > witness.activity.promotion_epoch:
        return f"an operator has started a promotion of site {witness.fence_site}"
    return (
        f"the witness cannot confirm that orders wait for site {site}: the waiting is suspended or "
        "has not started, or the witness has heard no leader since it was down"
    )


def reading_text(site: str) -> str:
    """Return why the reading site is not promoted."""
    return (
        f"site {site} only reads, and its promotion would not stop the other two. Make it the "
        f"waiting site with `exchange site set --waiting-site {site}`. If both other sites are "
        "lost, ensure that they stay off, and promote it with --force --other-site-is-off"
    )


class Witness:
    """Raises JournalError if a file is damaged or belongs to another exchange.

    A witness without a file may have lost it. So it grants nothing for the length of a lease, and
    then only once it knows the active site (doubt.py)."""

    def __init__(
        self,
        disk: Disk,
        directory: Path,
        cluster_id: str,
        lease_s: float,
        time: Callable[[], float],
        wall_clock_ns: Callable[[], int] = system.time_ns,
    ) -> None:
        disk.make_directory(directory)
        self.grantor = Grantor(disk, directory, Fence(cluster_id), lease_s, time)
        self.leases = self.refusals = 0
        self._cluster_id = cluster_id
        self._written_s, self._has_warned = lease_s, False
        if (stored := self.grantor.fence.cluster_id) != cluster_id:
            raise JournalError(
                f"{directory} belongs to exchange {stored}, but exchange.toml is for exchange "
                f"{cluster_id} (cluster.id). Give each exchange its own witness"
            )
        self.active = ActiveSite(disk, directory, self.grantor.fence, lease_s, time, wall_clock_ns)

    @property
    def wait_s(self) -> float:
        """The time until it grants leases."""
        return max(self.grantor.wait_s, self.active.listens_s)

    def answer(self, question: AnyQuestion) -> Facts:
        """Raises ValueError with the reason of a refusal, and JournalError."""
        check_exchange(question, self._cluster_id)
        granted_s = 0.0
        if isinstance(question, Renew | Seal):
            self._allow(question.logged_lease_s)
        if isinstance(question, Renew):
            granted_s = self._grant(question)
            self.active.write_if_due()
        elif isinstance(question, Seal):
            self._seal(question)
        elif not isinstance(question, Look):
            raise ValueError("this is the witness, not a node: see [addresses] in exchange.toml")
        return self._facts(granted_s)

    def _facts(self, granted_s: float = 0.0) -> Facts:
        grantor, fence = self.grantor, self.grantor.fence
        leases = grantor.wait_s, granted_s, self.active.now, grantor.lease_left_s
        return Facts(
            self._cluster_id, fence.epoch, fence.site, *leases, self.active.doubt is not None
        )

    def _seal(self, question: Seal) -> None:
        site, facts = question.site, self._facts()
        if question.is_automatic:
            if problem := pledge_problem(facts, site):
                raise ValueError(problem)
            if facts.lease_left_s and not is_under_way(facts, site):
                raise ValueError("it still hears the active site")
        elif site == facts.pledge.reading_site and not question.may_be_reading:
            raise ValueError(reading_text(site))
        self.grantor.seal(self._cluster_id, question.epoch, site)
        if not question.is_automatic:
            self.active.void_pledge()  # the nodes must not finish it with other options
            self.active.end_doubt()
        logger.warning("site %s is recorded as the active site of epoch %d", site, question.epoch)

    def _allow(self, lease_s: float) -> None:
        """Follow the lease of the log; 0 if that has none."""
        self.grantor.allow(lease_s)
        self.active.allow(lease_s)
        if lease_s not in (0, self._written_s) and not self._has_warned:
            self._has_warned = True
            logger.warning(
                "exchange.toml has sites.lease_s = %g, but the log has %g. The value in the log "
                "applies: correct the file, or change the log with `exchange site set`",
                self._written_s,
                lease_s,
            )

    def _grant(self, question: Renew) -> float:
        promotion, granted_s = (self._cluster_id, question.epoch, question.site), 0.0
        self.grantor.learn(*promotion)
        self.active.learn(question)
        self.active.weigh(question)
        if question.pledge is not None and question.epoch == self.grantor.fence.epoch:
            self.active.take_pledge(question.pledge)
        if not question.lease_s:
            return 0.0
        # A witness that has forgotten a promotion may have given its epoch to another site too.
        if self.active.permits(question) and not self._is_of_rival(question):
            granted_s = self.grantor.grant(*promotion, question.lease_s)
        if granted_s:
            self.active.granted(question, granted_s)
        self.leases += bool(granted_s)
        self.refusals += not granted_s
        return granted_s

    def _is_of_rival(self, question: Renew) -> bool:
        fence = self.grantor.fence
        return 0 < question.epoch == fence.epoch and question.site != fence.site
