"""The witness's record of the site that takes orders, and of how far that site has come.

The fence orders promotions (fence.py). This record orders the planned hand-overs between two of
them. Each node reports its log's active site with every question, and drops its leases when that
changes. So its first report after a hand-over releases them, and the new site need not wait.

    fence-activity   as the fence, with another magic; msgpack: the fields of Activity

The fence keeps its format, because the program of an earlier release may run on the folder again.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.sites.doubt import Doubt
from replicated_exchange.cluster.sites.fence import WAIT_FACTOR, Fence, SmallFile
from replicated_exchange.cluster.sites.messages import Activity, Pledge, Renew
from replicated_exchange.cluster.storage.disk import Disk

FILE: Final = SmallFile("fence-activity", b"EXCHACTV", Activity)
_WRITE_EVERY_S_MAX: Final = 1.0
_HOLDERS_MAX: Final = 1_024

logger = system.logger(__name__)


class ActiveSite:
    """`now` is the record. A method that writes raises JournalError, after which the process must
    stop."""

    def __init__(
        self,
        disk: Disk,
        directory: Path,
        fence: Fence,
        lease_s: float,
        time: Callable[[], float],
        wall_clock_ns: Callable[[], int],
    ) -> None:
        self._disk, self._directory = disk, directory
        self._time, self._wall_clock_ns = time, wall_clock_ns
        self._write_every_s = min(lease_s / 4, _WRITE_EVERY_S_MAX)
        self._written_s = self._listens_until_s = 0.0
        self._assumed_s: float | None = lease_s
        """The lease of the file, until a question has named that of the log."""
        self._holders: dict[str, tuple[int, float]] = {}
        """Of each process with a lease: the epoch of its site, and the end of the lease."""
        self.now = Activity()
        self.doubt: Doubt | None = Doubt(0, 0.0)
        """None once the record is known to name the active site."""
        if (found := FILE.read(disk, directory)) is not None:
            current_ns = found.current_ns if found.birthmark else found.renewed_ns
            if found.birthmark not in (b"", FILE.birthmark(disk, directory)):
                current_ns = 0
            self._write(replace(found, current_ns=current_ns, birthmark=b""))
            is_recent = current_ns and abs(wall_clock_ns() - current_ns) <= lease_s * 1e9
            self.doubt = None if is_recent else Doubt(current_ns, 2 * self._write_every_s)
            # An earlier process may have granted a lease just before this one started.
            until_s = time() + WAIT_FACTOR * lease_s
            self._holders[""] = found.site_epoch if found.is_settled else -1, until_s
            if abs(wall_clock_ns() - found.renewed_ns) > lease_s * 1e9:
                self._listens_until_s = until_s
                if fence.epoch <= found.pledge.epoch:  # it may have been withdrawn since
                    self.void_pledge()
        if fence.is_settled and fence.epoch > self.now.promotion_epoch:
            self._holders.clear()  # an earlier release has granted leases for this promotion
            self.now = Activity(fence.epoch, fence.epoch, fence.site, is_settled=True)

    @property
    def listens_s(self) -> float:
        """The time until an old record counts. It may have been put back, or may have missed a
        hand-over, so the sites first get the length of a lease to report a later one."""
        return max(0.0, self._listens_until_s - self._time())

    def allow(self, lease_s: float) -> None:
        """The log has leases of this length, so the waits after a start must cover one."""
        if self._assumed_s is None or not lease_s:
            return
        longer_s, self._assumed_s = WAIT_FACTOR * max(lease_s - self._assumed_s, 0), None
        if self._listens_until_s:
            self._listens_until_s += longer_s
        if (earlier := self._holders.get("")) is not None:
            self._holders[""] = earlier[0], earlier[1] + longer_s

    def learn(self, report: Renew) -> None:
        """Store a later change of the active site before any answer, and later events soon."""
        before, now_s = self.now, self._time()
        epochs = report.epoch, max(report.site_epoch, report.epoch)
        if epochs > (before.promotion_epoch, before.site_epoch):
            is_promotion = report.epoch > before.promotion_epoch
            if is_promotion:
                self._holders.clear()  # the fence waits for these leases
            site = report.active_site or report.site
            changed = Activity(*epochs, site, is_settled=is_promotion, pledge=before.pledge)
            self._write(replace(changed, current_ns=before.current_ns))
            logger.warning("site %s takes the orders from epoch %d on", site, epochs[1])
        if report.epoch == self.now.promotion_epoch and report.event_seq > self.now.event_seq:
            last = {"event_seq": report.event_seq, "event_ns": report.event_ns}
            self.now = replace(self.now, **last, site=self.now.site or report.active_site)
        self._holders = {
            holder: (epoch, until_s)
            for holder, (epoch, until_s) in self._holders.items()
            if until_s > now_s and not (holder == report.holder != "" and epoch < epochs[1])
        }

    def weigh(self, report: Renew) -> None:
        """End the doubt if a report allows that. Call `learn` first."""
        if self.doubt is not None and self.doubt.ends_with(report, self.now):
            self.end_doubt()

    def end_doubt(self) -> None:
        if self.doubt is not None:
            self.doubt = None
            self._write(self.now)

    def take_pledge(self, new: Pledge) -> None:
        """Store a leader's pledge before any answer, unless a later one is known."""
        old = self.now.pledge
        if new.order < old.order:
            return
        if new.reading_site is None:
            new = replace(new, reading_site=old.reading_site)
        self.now = replace(self.now, pledge=new)
        if (new.order, new.site) != (old.order, old.site):
            self._write(self.now)

    def void_pledge(self) -> None:
        """Let no site promote itself until a leader repeats its pledge."""
        if self.now.pledge.site:
            self._write(replace(self.now, pledge=replace(self.now.pledge, site="")))

    def permits(self, report: Renew) -> bool:
        """Whether no other site is active, or may still hold a lease. Call `learn` first."""
        if self.doubt is not None or self.listens_s or len(self._holders) >= _HOLDERS_MAX:
            return False
        if not report.holder or report.epoch != self.now.promotion_epoch:
            return True  # a node of an earlier release names no hand-overs; the fence decides
        if report.site_epoch < self.now.site_epoch:
            return False
        return all(epoch >= report.site_epoch for epoch, _ in self._holders.values())

    def granted(self, report: Renew, granted_s: float) -> None:
        """Record a lease. That of a node which lacks events does not show the site at work."""
        if report.holder:
            self._holders[report.holder] = report.site_epoch, self._time() + WAIT_FACTOR * granted_s
        if report.event_seq < self.now.event_seq or report.epoch != self.now.promotion_epoch:
            return
        now_ns = self._wall_clock_ns()
        self.now = replace(self.now, renewed_ns=now_ns, site=self.now.site or report.active_site)
        if not self.now.since_ns:
            first = {"since_ns": now_ns, "first_event_seq": report.event_seq}
            self._write(replace(self.now, **first, is_settled=True))

    def write_if_due(self) -> None:
        """Call it after each report, so that the file shows until when the witness has worked."""
        if self._time() - self._written_s >= self._write_every_s:
            self._write(self.now)

    def _write(self, activity: Activity) -> None:
        if self.doubt is None:
            activity = replace(activity, current_ns=self._wall_clock_ns())
        FILE.write_marked(self._disk, self._directory, lambda own: replace(activity, birthmark=own))
        self.now, self._written_s = activity, self._time()
