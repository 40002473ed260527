"""The single faults of a run. In fault_scenarios.py several follow each other."""

from __future__ import annotations

import contextlib
import errno
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from replicated_exchange.harness.simulation.checks import Checks
from replicated_exchange.harness.simulation.clocks import has_wrong_clocks
from replicated_exchange.harness.simulation.disk import PowerLoss
from replicated_exchange.harness.simulation.gateway import Gateway
from replicated_exchange.harness.simulation.member import SimulatedNode
from replicated_exchange.harness.simulation.network import Fabric
from replicated_exchange.harness.simulation.world import World


@dataclass
class Nemesis:
    """Injects faults. Each ends by itself or in heal()."""

    world: World
    fabric: Fabric
    checks: Checks
    members: list[SimulatedNode]
    gateways: list[Gateway]

    def by_chance(self, weights: list[int]) -> None:
        """One of FAULT_KINDS, at one node."""
        rng = self.world.rng
        kind = rng.choices(list(FAULT_KINDS), weights)[0]
        member = rng.choice(self.members)
        self.world.count(f"fault: {kind}")
        self.world.note("fault: %s (node %d)", kind, member.node_id)
        FAULT_KINDS[kind](self, member)

    def heal(self) -> None:
        """Start every node and repair every link and disk; one disk may continue to hang."""
        self.fabric.faults.end()
        for member in self.members:
            self.let_clients_reach(member)
            member.disk.heal()
            member.slow_disk_until_s = 0.0
            member.start()
        if not all(member.is_up and member.is_voter for member in self.members):
            for member in self.members:  # a node that lost its disk needs all the others
                member.disk_hangs = False
        self.fabric.heal()

    # --- who is who ---

    @property
    def leader(self) -> SimulatedNode | None:
        """The leader that takes orders; if two do, the one of the later term."""
        leaders = [member for member in self.members if member.is_leader]
        return max(leaders, key=lambda member: member.core.term if member.core else 0, default=None)

    def others(self, *members: SimulatedNode) -> list[SimulatedNode]:
        """All but these."""
        return [other for other in self.members if other not in members]

    def _peer(self, member: SimulatedNode) -> int:
        return self.world.rng.choice(self.others(member)).node_id

    # --- processes ---

    def crash(self, member: SimulatedNode, *, power_loss: bool) -> None:
        """It starts again after a while."""
        if member.is_up:
            member.crash(power_loss=power_loss)
            member.start_after(self.world.rng.uniform(0.01, 0.5))

    def _kill(self, member: SimulatedNode) -> None:
        self.crash(member, power_loss=self.world.rng.random() < 0.3)

    def _power_loss_of_all(self, _: SimulatedNode) -> None:
        for member in self.members:
            self.crash(member, power_loss=True)

    def _power_loss_in_a_call(self, member: SimulatedNode) -> None:
        """Cut the power in a disk call, possibly one of the next start."""
        rng = self.world.rng
        if member.is_up and rng.random() < 0.5:
            self.crash(member, power_loss=rng.random() < 0.5)
        member.disk.failure = PowerLoss()
        member.disk.fail_in = rng.randrange(12)

    def _crash_twice(self, member: SimulatedNode) -> None:
        """The second crash must not lose what the first restart recovered."""
        rng = self.world.rng
        if not member.is_up:
            return
        member.crash(power_loss=rng.random() < 0.5)
        self.world.after(rng.uniform(0.001, 0.05), member.start)
        self.world.after(0.05 + 0.03 * rng.random(), lambda: self.crash(member, power_loss=True))

    def _pause(self, member: SimulatedNode) -> None:
        if member.runtime is not None and member.is_up:
            member.runtime.pause(self.world.rng.choice((0.01, 0.1, 0.3, 1.0)))

    def _jump_clock(self, member: SimulatedNode) -> None:
        """Set any member's clock by some seconds. In runs with a clock limit, clocks.py sets one
        clock."""
        offset_ns = self.world.rng.randrange(-(10**10), 10**10)
        if not has_wrong_clocks(self.world.seed):
            member.clock_offset_ns += offset_ns

    def transfer(self, to: SimulatedNode | None) -> bool:
        """Make the leader hand over, if possible; return whether it tries."""
        if self.leader is not None and self.leader.core is not None:
            with contextlib.suppress(ValueError):  # refused, for example without a connected peer
                self.leader.core.transfer(None if to is None else to.node_id)
                self.world.count("transfers")
                return True
        return False

    # --- links ---

    def cut(
        self, some: list[SimulatedNode], others: list[SimulatedNode], *, both: bool = True
    ) -> None:
        """Block traffic from one group to the other, and back if `both`."""
        for one in some:
            for other in others:
                self.fabric.block(one.node_id, other.node_id)
                if both:
                    self.fabric.block(other.node_id, one.node_id)

    def _cut(self, member: SimulatedNode, *, both: bool) -> None:
        rng = self.world.rng
        self.cut([member], [m for m in self.others(member) if rng.random() < 0.8], both=both)
        if both and rng.random() < 0.5:
            Gateway.unreachable[member.node_id] = None
        self.world.after(rng.choice((0.05, 0.2, 0.7)) * (0.5 + rng.random()), self.join, member)

    def join(self, member: SimulatedNode) -> None:
        """Everything reaches a node again."""
        self.let_clients_reach(member)
        self.fabric.pass_again(member.node_id)

    def let_clients_reach(self, member: SimulatedNode) -> None:
        """Close stalled client connections and dial them again."""
        if member.node_id in Gateway.unreachable:
            del Gateway.unreachable[member.node_id]
            for gateway in self.gateways:
                gateway.reset_stalled(member.node_id)

    def _break_link(self, member: SimulatedNode) -> None:
        self.fabric.break_link(member.node_id, self._peer(member))

    def _hold_link(self, member: SimulatedNode) -> None:
        rng, sender, receiver = self.world.rng, member.node_id, self._peer(member)
        self.fabric.hold(sender, receiver)
        self.world.after(rng.choice((0.02, 0.1, 0.5)), self.fabric.release, sender, receiver)

    def _bridge(self, member: SimulatedNode) -> None:
        """Split the cluster into two halves that share one node."""
        others = self.others(member)
        half = len(others) // 2
        self.cut(others[:half], others[half:])
        for other in others[:half]:
            self.world.after(self.world.rng.uniform(0.05, 0.8), self.join, other)

    def _flap(self, member: SimulatedNode) -> None:
        peer, at_s = self._peer(member), 0.0
        for _ in range(6):
            self.world.after(at_s, self.fabric.break_link, member.node_id, peer)
            at_s += self.world.rng.uniform(0.0, 0.07)

    # --- disks ---

    def _slow_disk(self, member: SimulatedNode) -> None:
        member.slow_disk_until_s = self.world.now_s + self.world.rng.uniform(0.1, 0.7)

    def _fail_disk(self, member: SimulatedNode, code: int, call: str | None) -> None:
        """One of the next calls fails, and all after it, until the node has stopped."""
        if not member.is_up:
            return
        member.disk.failure = OSError(code, "simulated")
        member.disk.failing_call = call
        member.disk.fail_in = self.world.rng.randrange(8)

        def restart_when_down() -> None:
            if member.is_up:
                member.disk.heal()
            else:
                member.start()

        self.world.after(self.world.rng.uniform(0.1, 0.4), restart_when_down)

    def _hang_disk(self, member: SimulatedNode) -> None:
        """Hang one disk at a time; it may continue to hang after everything else is healed."""
        if any(each.disk_hangs for each in self.members):
            return
        member.disk_hangs = True
        if self.world.rng.random() < 0.7:
            self.world.after(self.world.rng.uniform(0.2, 2.0), setattr, member, "disk_hangs", False)

    def may_lose_disk(self, member: SimulatedNode) -> bool:
        """Whether a disk may be lost: only a minority may be without the right to vote. None may
        while a node has another exchange's folder, unless both exchanges have an id by which an
        empty node can tell them apart."""
        if member.own_disk is not None:
            return False  # it is another exchange's
        if self.fabric.strangers and not member.settings.cluster_id:
            return False
        if not all(self.fabric.strangers.values()):
            return False
        replaced = [
            other
            for other in self.others(member)
            if not other.is_voter or other.flipped or other.own_disk is not None
        ]
        return len(replaced) + 1 <= (len(self.members) - 1) // 2

    def wipe(self, member: SimulatedNode) -> bool:
        """Remove a disk unless that could lose committed entries; return whether it was done."""
        if may_lose := self.may_lose_disk(member):
            member.wipe()
        return may_lose

    def put_backup_back(self, member: SimulatedNode, random: Random) -> bool:
        """The same, but last night's backup takes the place of the disk, if there is one."""
        if member.backup is None or not self.may_lose_disk(member):
            return False
        disk, log = member.backup
        member.crash(power_loss=False)
        self.checks.put_back(member, log)
        member.disk = disk.copy(Random(random.random()))
        return True

    def _lose_disk(self, member: SimulatedNode) -> None:
        if self.wipe(member):
            member.start_after(self.world.rng.uniform(0.01, 0.3))

    def _flip_bit(self, member: SimulatedNode) -> None:
        """Before the first commit, a node cannot know that its damaged journal was empty. It then
        waits for an operator (rule R2)."""
        if member.flipped or not self.may_lose_disk(member) or self.checks.newest_committed < 2:
            return
        if member.is_up:
            member.crash(power_loss=self.world.rng.random() < 0.5)
        member.flip_bit()
        member.start_after(self.world.rng.uniform(0.01, 0.3))


FAULT_KINDS: dict[str, Callable[[Nemesis, SimulatedNode], object]] = {
    "kill": Nemesis._kill,
    "power loss": lambda nemesis, member: nemesis.crash(member, power_loss=True),
    "kill leader": lambda nemesis, member: nemesis._kill(nemesis.leader or member),
    "power loss of all": Nemesis._power_loss_of_all,
    "power loss in a call": Nemesis._power_loss_in_a_call,
    "crash twice": Nemesis._crash_twice,
    "pause": Nemesis._pause,
    "break link": Nemesis._break_link,
    "hold link": Nemesis._hold_link,
    "isolate": lambda nemesis, member: nemesis._cut(member, both=True),
    "one way": lambda nemesis, member: nemesis._cut(member, both=False),
    "bridge": Nemesis._bridge,
    "flapping": Nemesis._flap,
    "slow disk": Nemesis._slow_disk,
    "full disk": lambda nemesis, member: nemesis._fail_disk(member, errno.ENOSPC, None),
    "failing disk": lambda nemesis, member: nemesis._fail_disk(member, errno.EIO, "sync"),
    "hung disk": Nemesis._hang_disk,
    "lost disk": Nemesis._lose_disk,
    "flipped bit": Nemesis._flip_bit,
    "clock jump": Nemesis._jump_clock,
    "kill gateway": lambda nemesis, _: nemesis.world.rng.choice(nemesis.gateways).crash(),
    "transfer": lambda nemesis, _: nemesis.transfer(None),
}
"""The seeds depend on the order."""
