"""Whether a witness that has started knows the active site. Pure.

An empty or old folder may lack a promotion or a hand-over, and the replaced site cannot report one.
So the witness grants no lease until one of these holds:

* W1: its record is no copy, and was current less than a lease ago.
* W2: its record is no copy, and ends when a running node last heard the witness. A record that was
  put back ends earlier.
* W3: most nodes of the waiting site have reported, and know no later change than the site that
  asks. Only that site can have replaced it, and most of its nodes would know.
* W4: an operator promotes a site, or has told the nodes not to wait for the other one.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.cluster.sites.messages import Activity, Renew

CAUSE: Final = (
    "the witness has an empty or copied folder, or was down for long, so it cannot know whether a "
    "site has been replaced"
)
_NODES_MAX: Final = 1_024


def remedy_text(waiting_site: str) -> str:
    """Return why the active site gets no lease, and what to do."""
    return (
        f"{CAUSE}. It grants no lease until most nodes of site {waiting_site} reach it: start "
        "them, and check their links. If you are sure that no other site has taken over, "
        "`exchange cluster bootstrap` continues without them"
    )


class Doubt:
    """W2 and W3 for a record that was current at `current_ns`, which is 0 for a copy. A node may
    have missed the writes of the last `unheard_s`."""

    def __init__(self, current_ns: int, unheard_s: float) -> None:
        self._last_ns = range(max(current_ns - int(unheard_s * 1e9), 1), current_ns + 1)
        self._reported: set[str] = set()

    def ends_with(self, report: Renew, known: Activity) -> bool:
        """`known` includes the report."""
        if len(self._reported) < _NODES_MAX:
            self._reported.add(report.holder.partition(" ")[0])
        if report.witness_ns in self._last_ns:
            return True
        is_replaced = bool(report.holder) and report.site_epoch < known.site_epoch
        if not report.lease_s or is_replaced or report.epoch < known.promotion_epoch:
            return False
        count = sum(str(node) in self._reported for node in report.waiting_nodes)
        return 2 * count > len(report.waiting_nodes) or not report.waiting_nodes
