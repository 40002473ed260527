"""Operators' mistakes: the wrong folder, an old one, a copy, other settings.

Each mistake is corrected after a while. No acknowledged entry may be lost meanwhile: an affected
node must take no part, or regain its right to vote first.
"""

from __future__ import annotations

from random import Random
from typing import Final

from replicated_exchange.cluster.codec import IDENTIFY, ClientFrame, encode_batch, pack_commands
from replicated_exchange.cluster.members.identity import Identity
from replicated_exchange.cluster.storage.journal import Journal
from replicated_exchange.cluster.storage.marker import write_marker
from replicated_exchange.harness.simulation.disk import SimulatedDisk
from replicated_exchange.harness.simulation.faults import Nemesis
from replicated_exchange.harness.simulation.member import SimulatedNode
from replicated_exchange.harness.simulation.options import FOLDERS, REFERENCE_DATA, with_members
from replicated_exchange.harness.simulation.world import EPOCH_NS, Violation
from replicated_exchange.oms.commands import ClockTick, Command, CommandKind, LoadReferenceData
from replicated_exchange.oms.version import RULES_VERSION

FEWER_MEMBERS: Final = (1, 2, 3)


class Operator:
    """Makes mistakes at random times until end(). Has its own random generator, so that it does not
    change the rest of the run."""

    def __init__(self, nemesis: Nemesis, random: Random, *, keeps_logs: bool) -> None:
        """`keeps_logs`: no node shortens its log in this run. Without ids only logs can tell two
        exchanges apart."""
        self._nemesis = nemesis
        self._world = nemesis.world
        self._random = random
        self._is_over = False
        self._keeps_logs = keeps_logs
        for member in nemesis.members:
            member.keeps_backups = True
        self._wait()

    def _wait(self) -> None:
        self._world.after(self._random.uniform(0.1, 0.5), self._make_mistake)

    def _make_mistake(self) -> None:
        if self._is_over:
            return
        kind, member = (
            self._random.choice(list(MISTAKES)),
            self._random.choice(self._nemesis.members),
        )
        if not (member.flipped or member.is_mistaken):
            MISTAKES[kind](self, member)
        self._wait()

    def end(self) -> None:
        """Put everything right that is still wrong."""
        self._is_over = True
        for member in self._nemesis.members:
            self._put_right(member)

    def _note(self, kind: str, member: SimulatedNode) -> None:
        self._world.count(f"mistake: {kind}")
        self._world.note("mistake: %s (node %d)", kind, member.node_id)

    def _start_soon(self, member: SimulatedNode) -> None:
        member.start_after(self._random.uniform(0.001, 0.1))

    def _put_right_later(self, member: SimulatedNode) -> None:
        self._world.after(self._random.uniform(0.1, 0.6), self._put_right, member)

    def _put_right(self, member: SimulatedNode) -> None:
        """The node's own folder and settings again."""
        if not member.is_mistaken:
            return
        member.crash(power_loss=False)
        member.take_back_what_is_its_own()
        self._nemesis.fabric.strangers.pop(member.node_id, None)
        self._start_soon(member)

    # --- folders ---

    def _put_foreign_folder(self, member: SimulatedNode) -> None:
        """The volume of the test system, or of another market."""
        nemesis = self._nemesis
        others = [each.journal for each in nemesis.others(member) if each.journal is not None]
        if not others or not nemesis.may_lose_disk(member):
            return
        has_id = not self._keeps_logs or self._random.random() < 0.5
        are_named = has_id and member.settings.cluster_id != ""
        if not are_named and not all(map(_knows_its_own, nemesis.others(member))):
            return  # see may_lose_disk
        member.crash(power_loss=False)
        begin = others[0].entry(1)[0] if others[0].first_index == 1 else b"\0"
        member.put_foreign_disk(self._foreign_disk(member, begin, "another" if has_id else ""))
        nemesis.fabric.strangers[member.node_id] = has_id
        self._note("wrong folder", member)
        self._start_soon(member)
        self._put_right_later(member)

    def _foreign_disk(self, member: SimulatedNode, begin: bytes, cluster_id: str) -> SimulatedDisk:
        """The folder of the same node of another exchange, which has its own history."""
        random, disk = self._random, SimulatedDisk(Random(self._random.random()))
        members = member.settings.identity.members
        commands: list[Command] = [
            LoadReferenceData(CommandKind.LOAD_REFERENCE_DATA, *REFERENCE_DATA),
            *[ClockTick(CommandKind.CLOCK_TICK)] * random.randrange(3, 60),
        ]
        if cluster_id:
            commands.insert(0, (IDENTIFY, cluster_id, members))
        journal = Journal(FOLDERS.wal, segment_bytes=4 << 10, disk=disk)
        journal.add(begin, 1, 0)
        term = 1
        for index, command in enumerate(commands, start=2):
            term += random.random() < 0.1
            frame = ClientFrame("", 0, 0, pack_commands([command]))
            journal.add(b"\0" + encode_batch(EPOCH_NS + index, [frame], RULES_VERSION), index, term)
        journal.setCurrentTerm(term, str(random.choice(members)))
        journal.setRaftCommitIndex(journal.last_index - random.randrange(2))
        journal._destroy()
        write_marker(disk, FOLDERS.wal, member.node_id, Identity(cluster_id, members))
        return disk

    def _put_old_folder(self, member: SimulatedNode) -> None:
        if self._nemesis.put_backup_back(member, self._random):
            self._note("old folder", member)
            self._start_soon(member)

    def _copy_folders(self, member: SimulatedNode) -> None:
        """To a new disk, of one node or of all of them."""
        copied = self._nemesis.members if self._random.random() < 0.3 else [member]
        for each in copied:
            if each.is_mistaken or each.flipped:
                continue
            each.crash(power_loss=False)
            each.disk = each.disk.copy(Random(self._random.random()))
            self._note("copied folder", each)
            self._start_soon(each)

    # --- settings ---

    def _set_other_members(self, member: SimulatedNode) -> None:
        """A configuration that names three of five nodes, on a minority of them."""
        nemesis = self._nemesis
        wrong = [each for each in nemesis.members if each.own_settings is not None]
        if len(nemesis.members) < 5 or member.node_id not in FEWER_MEMBERS or len(wrong) > 1:
            return
        member.crash(power_loss=False)
        knows_members = member.is_voter
        member.own_settings = member.settings
        member.settings = with_members(member.settings, FEWER_MEMBERS)
        self._note("other members", member)
        member.start()
        if member.is_up and knows_members:
            raise Violation(
                f"node {member.node_id} of {len(nemesis.members)} starts with {FEWER_MEMBERS}"
            )
        self._put_right_later(member)


MISTAKES: Final = {
    "wrong folder": Operator._put_foreign_folder,
    "old folder": Operator._put_old_folder,
    "copied folder": Operator._copy_folders,
    "other members": Operator._set_other_members,
}


def _knows_its_own(member: SimulatedNode) -> bool:
    """Whether a node has enough committed entries to recognise another exchange; the first ones are
    the same everywhere. Only those on its disk count, because it may restart. A node with a damaged
    disk will restart with an empty one."""
    if member.flipped or not member.is_voter or member.journal is None:
        return False
    return min(member.journal.commit_index, member.journal.durable_index) > 6
