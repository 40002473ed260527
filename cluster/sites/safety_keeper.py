"""A node's part in the safety settings: those in force, their change, and files that differ.

The first leader under new enough rules writes the values of its file into the log. Until then each
node obeys its own file. safety.py has the rules of a change.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple, Protocol

from replicated_exchange.cluster.codec import ClientFrame, encode_batch, pack_commands
from replicated_exchange.cluster.core import NodeCore
from replicated_exchange.cluster.errors import NOT_LEADING
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.identity import listed
from replicated_exchange.cluster.members.membership import (
    Member,
    Membership,
    Safety,
    change_command,
)
from replicated_exchange.cluster.node_status import SiteSettings
from replicated_exchange.cluster.replication.new_history import unrecorded_loss
from replicated_exchange.cluster.service import Command
from replicated_exchange.cluster.settings import WaitForDisk
from replicated_exchange.cluster.sites import safety
from replicated_exchange.cluster.sites.fence import WITNESS
from replicated_exchange.cluster.sites.messages import Facts, SetSafety
from replicated_exchange.cluster.sites.pledges import Pledges
from replicated_exchange.cluster.sites.second_disks import SecondDisks

_UNDER_OLD_RULES: Final = (
    "the values in exchange.toml apply until `exchange cluster upgrade --finish`: change the files "
    "of both sites and of the witness, and restart their processes"
)

logger = system.logger(__name__)


class Site(Protocol):
    """SiteMember, as far as the keeper needs it."""

    active_site: str
    waiting_site: str
    reading_site: str
    disks: SecondDisks | None
    pledges: Pledges

    @property
    def heard(self) -> Mapping[int, Facts]: ...
    @property
    def has_stored_members(self) -> bool: ...
    @property
    def has_taken_orders(self) -> bool: ...
    @property
    def is_doubted(self) -> bool: ...
    def site_of(self, member: Member) -> str: ...
    def rival(self) -> Facts | None: ...
    def lacks_lease(self) -> bool: ...
    def absence(self) -> str: ...
    def swap_problem(self, name: str) -> str | None: ...


class _Order(NamedTuple):
    """An operator's change that the leader of `term` has accepted."""

    term: int
    question: SetSafety
    certificate: str
    is_forced: bool


def _configured(core: NodeCore) -> Safety:
    return core.settings.site_rules.safety(core.settings.witness)


def values_of(core: NodeCore) -> safety.Values:
    """Return the values that a node obeys."""
    return core.members.current.safety or (_configured(core),)


class SafetyKeeper:
    """Call `follow` when the log has changed them, and `tick` often."""

    def __init__(self, core: NodeCore, site: Site) -> None:
        self._core, self._site = core, site
        self.configured = _configured(core)
        self._order: _Order | None = None
        self._for_promotion: Safety | None = None
        """What an operator has set at the waiting site, for a promotion without the witness."""
        self._submitted = self._proposed = (0, 0)
        """Term and serial, or term and index, of this node's last own entry."""
        self._compared: tuple[object, ...] = ()
        self.follow()

    def follow(self) -> None:
        self.is_logged = bool(self._core.members.current.safety)
        self.values = values = values_of(self._core)
        self.wanted = values[-1]
        self.lease_s = min(each.lease_s for each in values)
        self.witnesses = safety.witnesses_of(values)

    # --- a promotion ---

    @property
    def reported(self) -> safety.Values:
        """The values with which this node would be promoted; () if the log has none."""
        if self._for_promotion is not None:
            return safety.changed(self.values, self._for_promotion, forces=True)
        return self.values if self.is_logged else ()

    def promoted(self, assumed: Safety | None) -> safety.Values:
        """Return the values of a promotion's entry. The lost site cannot confirm a change, so one
        that is under way becomes a forced one. Raises ValueError.

        S6: the promotion must have obeyed the whole log.
        Story: (1) this node has a change of the witness on its disk, and restarts before it
        applies it; (2) the promotion seals the former witness; (3) the old site continues with the
        leases of the new one."""
        values, self._for_promotion = self.reported, None
        if values and assumed not in (None, values[-1]):
            raise ValueError("the end of its log has changed the witness or the lease")
        return values and safety.changed(values, values[-1], forces=True)

    # --- a change ---

    def accept(self, question: SetSafety, certificate: str) -> None:
        """Start an operator's change. Raises ValueError with the reason."""
        core, new = self._core, question.after.plain
        if core.replica.rules < safety.SINCE_RULES:
            raise ValueError(_UNDER_OLD_RULES)
        if question.is_for_promotion:
            if core.node_id in core.members.current.voter_ids:
                raise ValueError("it is a voter of the active site")
            safety.changed(self.values, new, forces=True)
            self._for_promotion = new
            return
        if not core.raft.is_leader:
            raise ValueError(f"it {NOT_LEADING}")
        if self.wanted.plain not in (question.before.plain, new):
            raise ValueError("the settings have changed meanwhile: see `exchange site show`")
        if (rival := self._site.rival()) is not None:
            raise ValueError(safety.rival_text(rival.fence_site, rival.fence_epoch))
        if core.raft.applied_index == core.raft.journal.last_index and self._is_outdated:
            raise ValueError(core.waits_for)
        if swaps := self._swaps(question):
            self._check_swap(question)
        elif core.members.current.safety == (new,):
            return  # the command repeats its question until it sees the change
        obstacles = list(self._obstacles(new, swaps=swaps))
        is_unheard = self._site.pledges.is_binding and WITNESS not in self._site.heard
        if obstacles and is_unheard and not question.is_other_site_off:
            raise ValueError(
                f"the witness does not answer, so site {self._site.waiting_site} may have promoted "
                "itself, or may still do so. Restore the link to the witness. Or ensure that the "
                "nodes of that site stay off, and repeat with --force --other-site-is-off"
            )
        if obstacles and not question.forces:
            raise ValueError(f"{'. '.join(obstacles)}. To accept that, repeat with --force")
        values = safety.changed(self.values, new, forces=bool(obstacles))
        if swaps or values != core.members.current.safety:
            self._order = _Order(core.term, question, certificate, bool(obstacles))
            self.tick()

    @property
    def _is_outdated(self) -> bool:
        """A witness in doubt counts as one that does not answer: a forced change is possible."""
        return bool(self._core.waits_for) and not self._site.is_doubted

    def _swaps(self, question: SetSafety) -> bool:
        return question.waiting_site not in ("", self._site.waiting_site)

    def _check_swap(self, question: SetSafety) -> None:
        """The former waiting site may never learn of the change, so its witness must."""
        if problem := self._site.swap_problem(question.waiting_site):
            raise ValueError(problem)
        witness = self.wanted.witness
        if witness != question.after.witness or safety.depends_on_other_site(self.values):
            raise ValueError("the change of the witness must end before the waiting site changes")
        if witness is not None and WITNESS not in self._site.heard:
            raise ValueError("the witness does not answer, and must store the change. Start it")

    def _obstacles(self, new: Safety, *, swaps: bool) -> Iterator[str]:
        """Yield what prevents a safe change, each with what a forced one gives up."""
        disks, absence = self._site.disks, self._site.absence()
        waits = self.wanted.wait_for_disk is WaitForDisk.ALWAYS and disks and disks.is_awaited
        if waits and disks and (absence or disks.is_stalled):
            why = f"orders wait for the other site, but {absence or 'it does not store the log'}"
            if new.wait_for_disk is not WaitForDisk.ALWAYS:
                yield (
                    f"{why}. With this change, acknowledged orders are on the disks of one site "
                    "only, and a promotion of the other site loses them"
                )
            elif swaps:
                yield f"{why}. Until the new one has stored this change, orders wait for no site"
            else:
                raise ValueError(f"{why}. Add --wait-for-disk while-connected, or never")
        lacks_lease = self._site.lacks_lease()
        if (absence or lacks_lease) and safety.depends_on_other_site(
            safety.changed(self.values, new)
        ):
            yield (
                f"the other site cannot learn of the change: {absence or 'it grants no lease'}. If "
                "it has been promoted, or is promoted with the former witness, both sites may "
                "take orders. Ensure that nobody promotes it until it is connected again"
            )
        elif lacks_lease:
            yield (
                "this site has no lease, so the other one may have been promoted. This change "
                "would then be lost. It also does not restore the lease: only --witness or "
                "--no-witness can do that"
            )

    @property
    def permits_orders(self) -> bool:
        """False while an entry is under way that the leader has proposed before it took orders."""
        term, index = self._proposed
        return term != self._core.term or self._core.raft.applied_index >= index

    def tick(self) -> None:
        core, current = self._core, self._core.members.current
        if self._for_promotion and any(each.is_ready for each in self._site.heard.values()):
            self._for_promotion = None
        if self._order is not None:
            self._carry_out(self._order)
        elif not core.is_ready or self._submitted == (core.term, current.serial):
            pass
        elif not self.is_logged and core.replica.rules >= safety.SINCE_RULES:
            self._submit(self._with(self.values), reason="the first values, from exchange.toml")
        elif len(self.values) > 1 and self._site.has_stored_members:
            confirmed = self._with((self.wanted.plain,))
            self._submit(confirmed, reason="the other site has stored the change")
        self._warn_of_own_file()

    def _carry_out(self, order: _Order) -> None:
        core, raft, question = self._core, self._core.raft, order.question
        if order.term != core.term or not raft.is_leader or raft.has_stopped:
            self._order = None  # the command repeats its question
            return
        site, swaps = self._site, self._swaps(question)
        always = question.after.wait_for_disk is WaitForDisk.ALWAYS
        # S13: the nodes of the new waiting site grant leases that a promotion of the former one
        # would not end. So the witness must refuse that promotion first.
        if swaps and WITNESS in self.witnesses and not site.pledges.withdraw(site.waiting_site):
            return
        if order.is_forced and site.disks and (swaps or not always):
            if question.is_other_site_off:
                site.pledges.waive()
            site.disks.give_up()
            if site.disks and site.disks.is_awaited:
                return
        is_idle = raft.applied_index == raft.journal.last_index and core.clock.knows_time
        if not (core.is_ready or (is_idle and not self._site.has_taken_orders)):
            return
        self._order = None
        new = self._with(safety.changed(self.values, question.after, forces=order.is_forced))
        if swaps:
            new = new._replace(reading_site=site.waiting_site, is_level=always)
        reason = f"{question.reason} (forced)".lstrip() if order.is_forced else question.reason
        if core.is_ready:
            self._submit(new, question.operator, reason, order.certificate)
        elif not (raft.has_stopped or self._is_outdated):
            self._propose(change_command(new, question.operator, reason, order.certificate))

    def _with(self, values: safety.Values) -> Membership:
        """Return the next membership, which also names the site of each node."""
        current, site = self._core.members.current, self._site

        def placed(members: Sequence[Member]) -> tuple[Member, ...]:
            return tuple(one._replace(site=site.site_of(one)) for one in members)

        waits = values[-1].wait_for_disk is not WaitForDisk.NEVER
        return current.changed(
            voters=placed(current.voters),
            observers=placed(current.observers),
            site=site.active_site,
            reading_site=site.reading_site,
            safety=values,
            is_level=waits and site.disks is not None and site.disks.is_awaited,
        )

    def _submit(
        self, new: Membership, operator: str = "", reason: str = "", certificate: str = ""
    ) -> None:
        self._submitted = self._core.term, new.serial - 1
        self._core.submit_own(change_command(new, operator, reason, certificate))

    def _propose(self, command: Command) -> None:
        """Append an entry as a leader that takes no orders. It is the first one after a rescue if
        that site has had no lease since."""
        core, raft = self._core, self._core.raft
        loss = unrecorded_loss(raft.journal, core.term)
        commands = [command] if loss is None else [core.upgrades.recording(loss), command]
        frames = [ClientFrame("", 0, 0, pack_commands([each])) for each in commands]
        self._proposed = core.term, raft.journal.last_index + 1
        raft.propose(encode_batch(core.clock.now_ns(), frames, core.upgrades.active))

    # --- files that differ, and the status ---

    def _warn_of_own_file(self) -> None:
        if self._compared != (self.is_logged, self.wanted.plain):
            self._compared = self.is_logged, self.wanted.plain
            for text in self._differences({self._core.node_id: self.configured}):
                logger.warning("%s", text)

    def shown_settings(self) -> SiteSettings:
        return {**safety.facts_of(self.wanted), "in_log": self.is_logged}

    def warnings(self) -> list[str]:
        found = self.differences()
        if self.wanted.is_forced:
            found.append(
                "the witness was changed by force, and the other site has not stored the change: "
                "do not promote that site until it has"
            )
        return found

    def differences(self) -> list[str]:
        """Return a sentence for the files of this node and of the others, where they differ."""
        nodes = {each.id for each in self._core.members.current.nodes}
        heard = self._site.heard.items()
        files = {node: one.configured for node, one in heard if one.configured and node in nodes}
        return list(self._differences(files | {self._core.node_id: self.configured}))

    def _differences(self, files: Mapping[int, Safety]) -> Iterator[str]:
        nodes_by_file: dict[Safety, list[int]] = {}
        for node, file in sorted(files.items()):
            if file != self.wanted.plain:
                nodes_by_file.setdefault(file, []).append(node)
        for file, nodes in nodes_by_file.items():
            whose = f"the exchange.toml of node{'s' * (len(nodes) > 1)} {listed(tuple(nodes))}"
            if self.is_logged:
                yield safety.difference_text(whose, file, self.wanted)
                continue
            pairs = safety.differences(file, self.wanted)
            found = "; ".join(f"{theirs}, but this node has {ours}" for theirs, ours in pairs)
            yield (
                f"{whose} has {found}, so both sites could take orders. Give all nodes the same "
                "values. After `exchange cluster upgrade --finish`, `exchange site set` "
                "changes them"
            )
        own_id, written = self._core.node_id, self._core.settings.sites
        logged = {one.id: one.site for one in self._core.members.current.nodes if one.site}
        moved = [node for node, site in logged.items() if written.get(node, site) != site]
        if moved or (self.is_logged and not written and len({*logged.values()}) > 1):
            sites = ", ".join(f"{node} at {site}" for node, site in logged.items())
            yield (
                f"the exchange.toml of node {own_id} has other sites.of_nodes than the log, which "
                f"has the nodes {sites}. The values in the log apply: correct the file, or change "
                "the nodes with `exchange cluster nodes`"
            )
