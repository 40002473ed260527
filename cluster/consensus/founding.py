"""Whether voters that have lost their right to vote may elect a leader among themselves. Pure.

A node with an empty or copied folder normally follows a leader that the others have elected, and
then gets its vote back (election.py). If it hears no leader, most voters may be in its state. They
cannot tell a new exchange from the loss of their disks, so they look at what the others know:

* F1: an exchange is founded only if every observer and the witness have answered, and neither they
  nor the folders on this machine know a log. Story: (1) all voters return with empty disks; (2)
  they open the market, and give order 1 again; (3) the only copy of the log is at the observers.
* F2: empty folders never continue a log, because the lost disks may have had more of it. Story:
  (1) nodes 1 and 2 acknowledge entry 8, and lose their disks; (2) they copy the log of node 3 or of
  an observer, which ends with 7; (3) the next order gets the numbers of entry 8. A rescue, a
  restore and a promotion continue a log, and make the numbers jump.
* F3: copied folders continue their log only if no observer has more of it.
* R2: a node that has set its damaged log aside lets no exchange be founded. Story: (1) the journals
  of all voters are damaged; (2) each starts without its journal; (3) they give order 1 again.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.identity import Introductions, Position, nodes_text
from replicated_exchange.cluster.replication.member_view import MemberView
from replicated_exchange.cluster.replication.new_history import loss_between
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.server.lasting import LastingWarning
from replicated_exchange.cluster.settings import NodeSettings

_REPORT_AFTER_S: Final = 1.0
"""A node usually hears a leader within this time, and then has nothing to report."""
NOT_CREATED: Final = "a new exchange is not created"
_NEW_EXCHANGE: Final = (
    "For a new exchange instead, stop all processes, and run `exchange reset` on every machine"
)
_NO_LOG_LEFT: Final = (
    "the log of every voter is damaged or lost. Restore a backup with `exchange restore`. "
    + _NEW_EXCHANGE
)

Answers = Mapping[int, tuple[int, Position]]
"""The term and the end of the log of each other voter that has answered."""

logger = system.logger(__name__)


class Founding:
    """The rules F1 to F3 for one node. `is_copy`: its folder is a copy of a voter's.
    `had_log`: it has set a damaged log aside, and has not had a vote since."""

    def __init__(
        self,
        settings: NodeSettings,
        members: MemberView,
        replica: Replica,
        introductions: Introductions,
        *,
        is_copy: bool,
        had_log: bool = False,
    ) -> None:
        self.ask_witness: Callable[[], str | None] = lambda: ""
        """Returns what the witness knows of a log, as the end of a sentence; "" if it knows none
        or there is no witness, and None while it has not answered."""
        self.waits_for = ""
        """Why this node has neither a vote nor a leader, for operators."""
        self._settings, self._members, self._replica = settings, members, replica
        self._introductions, self._is_copy = introductions, is_copy
        self._had_log = had_log
        self._waived_epoch: int | None = None
        self._silent: list[str] = []
        self._since_s: float | None = None
        self._log_seen_s: float | None = None
        self._warning = LastingWarning(logger)

    @property
    def alone_knows_of_log(self) -> bool:
        """R2: whether this node has lost its log, and has met no node that has an entry. Then it
        withholds its position, without which no other empty node votes."""
        met = self._introductions.met.values()
        return self._had_log and not any(term for _, term, _ in (each.last for each in met))

    def obstacle(self, last: Position, answers: Answers) -> str:
        """Return why a log that ends at `last` must not lead by the votes of nodes such as this
        one; "" if it may."""
        self._silent, current = [], self._members.current
        if last[0] and any(end == last and loss_between(end[0], t) for t, end in answers.values()):
            return ""  # its leader will make the numbers jump
        ends = self._committed_ends()
        if self._is_copy:
            if ahead := [node for node in current.observer_ids if ends.get(node, last) > last]:
                found = (
                    f"the voters' folders are copies, and older than the log of {nodes_text(ahead)}"
                )
                return f"{found}. {self._remedy(ahead)}"
        elif ends:
            found = f"the exchange has a log on {nodes_text(ends)}"
            return (
                f"{found}, so voters with empty folders must not start trading. "
                f"{self._remedy(ends)}"
            )
        elif self.alone_knows_of_log:
            return _NO_LOG_LEFT
        elif current.epoch:
            return ""  # the voters have just changed, and have promised nothing yet
        elif self._settings.local_log:
            return f"{NOT_CREATED}, because {self._settings.local_log}. {_NEW_EXCHANGE}"
        elif known := self.ask_witness():
            return (
                f"{NOT_CREATED}, because the witness knows {known}. Start the "
                f"nodes that have this log, or restore a backup. {_NEW_EXCHANGE}, also on that of "
                "the witness"
            )
        return self._silence()

    def _committed_ends(self) -> dict[int, Position]:
        """The nodes with an entry that a leader of this epoch has committed, and their last one."""
        current, own = self._members.current, self._introductions
        first_index = self._replica.membership_index + 1
        ends = {}
        for node, each in {**own.met, self._settings.node_id: own.introduction(0)}.items():
            index, term, _ = each.last if node in current.observer_ids else each.committed
            if each.epoch >= current.epoch and index > first_index:
                ends[node] = term, index
        return ends

    def _silence(self) -> str:
        current, met = self._members.current, self._introductions.met
        if self._waived_epoch == current.epoch:
            return ""
        if observers := [node for node in current.observer_ids if node not in met]:
            self._silent.append(nodes_text(observers))
        if not self._is_copy and self.ask_witness() is None:
            self._silent.append("the witness")
        if not self._silent:
            return ""
        state = "are copies" if self._is_copy else "are empty"
        return (
            f"the voters' folders {state}, and they wait for {' and '.join(self._silent)}, which "
            "may have later data of this exchange. Start them, and check the links. If you are "
            "sure that they have no later data, `exchange cluster bootstrap` starts without them"
        )

    def _remedy(self, holders: Collection[int]) -> str:
        sites = {each.id: each.site for each in self._members.current.nodes}
        own_site = sites.get(self._settings.node_id, "")
        way = (
            "`exchange recovery rescue` (docs/operate/runbooks-outages.md, Quorum lost permanently)"
        )
        if others := {sites.get(node, "") for node in holders} - {"", own_site}:
            way = f"`exchange site promote` at site {min(others)}"
        elif self._settings.sites:
            way = (
                "`exchange site promote` at the site with the longer log, with --force at this one"
            )
        return (
            "Keep those folders: they may be the only copy. Unless most voters get their disks "
            f"back, continue with {way}"
        )

    @property
    def can_be_waived(self) -> bool:
        """Whether this node waits only for observers or a witness that are silent."""
        return bool(self._silent)

    def waive(self) -> str:
        """Stop waiting for observers and a witness that are silent; return their names. This lasts
        until the process ends. Raises ValueError if the node waits for anything else."""
        if not self.can_be_waived:
            raise ValueError(self.waits_for or "it is not waiting for an observer or a witness")
        self._waived_epoch, silent = self._members.current.epoch, " and ".join(self._silent)
        logger.warning("an operator has ended the wait for %s", silent)
        return silent

    def note(self, last: Position, answers: Answers | None, now_s: float) -> None:
        """Keep `waits_for` up to date. `answers` is None if this node needs no permission."""
        if answers is None:
            self.waits_for, self._since_s, self._silent = "", None, []
            self._log_seen_s = None
            self._warning.end()
            return
        self._since_s = now_s if self._since_s is None else self._since_s
        if self._log_seen_s is None and not self._is_copy and self._committed_ends():
            # It may be the log of a first leader that this node is about to hear.
            self._since_s = self._log_seen_s = now_s
        if now_s - self._since_s < _REPORT_AFTER_S:
            return
        others = set(self._members.current.voter_ids) - {self._settings.node_id}
        if self.alone_knows_of_log and others <= self._introductions.met.keys():
            text = _NO_LOG_LEFT
        elif missing := others - answers.keys():
            self._silent = []
            cause = "a copied folder or a new quarantine" if self._is_copy else "an empty folder"
            text = (
                f"a node with {cause} votes only after all voters have answered: "
                f"start {nodes_text(missing)}"
            )
        else:
            text = self.obstacle(max(last, *(end for _, end in answers.values())), answers)
        if text:
            self._warning.note(f"no election: {text}")
        self.waits_for = text
