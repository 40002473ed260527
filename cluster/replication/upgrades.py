"""The rules version under which a cluster runs while its nodes have different programs. Pure.

A program can run a cluster under a range of versions. The log names the active one, and every
leader proposes under it, so all programs that know it reach the same state. `Upgrades.finish`
raises it once every node knows a newer one. It never goes down.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence

from replicated_exchange import native
from replicated_exchange.cluster.codec import (
    OPERATE,
    given_command,
    holds_commands,
    pack_commands,
    unpack_commands,
)
from replicated_exchange.cluster.members.identity import Introductions
from replicated_exchange.cluster.members.membership import Membership, change_command
from replicated_exchange.cluster.node_status import RulesFacts
from replicated_exchange.cluster.replication.new_history import renumbering
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.service import Command, Loss, NewCommand


class TooNew(Exception):
    """The active rules do not know a command. The text says what to do."""


class Upgrades:
    """One node's view. `members` returns the present membership."""

    __slots__ = native.slots_of("Upgrades")

    def __init__(
        self, replica: Replica, introductions: Introductions, members: Callable[[], Membership]
    ) -> None:
        self._replica = replica
        self._introductions = introductions
        self._members = members
        self._new_commands = replica.service.new_commands
        self.oldest = replica.service.oldest_shared_rules()
        self.newest = replica.service.rules_version
        self.admits_all = max([self.oldest, *(each.since for each in self._new_commands.values())])
        """The first version that knows every command of this program."""
        self._first = 0, 0
        """A term in which this node has led an empty log, and the rules that it chose."""

    @property
    def active(self) -> int:
        """The version in force. A log that is older than this program's range continues under the
        oldest version of the range: no program that knows only older ones is admitted."""
        return max(self._replica.rules, self.oldest)

    def status(self) -> RulesFacts:
        """Facts for the status of the node."""
        return {
            "active_rules": self.active,
            "oldest_rules": self.oldest,
            "newest_rules": self.newest,
        }

    def proposed(self, term: int) -> int:
        """The version of the leader's next entry. A new exchange starts under the newest one that
        all its nodes know. The leader keeps that choice, since it proposes the second entry before
        it applies the first."""
        if self._replica.rules:
            return self.active
        if self._first[0] != term:
            met, voters = self._introductions.met, self._members().voter_ids
            has_met_voters = len(met.keys() & voters) + 1 == len(voters)
            known = min([self.newest, *(theirs.rules for theirs in met.values())])
            self._first = term, max(known, self.oldest) if has_met_voters else self.oldest
        return self._first[1]

    def finish(
        self, rules: int, leader_id: int, connected: Collection[int], *recorded: str
    ) -> Command | None:
        """On the leader: return the command that makes `rules` the active version, or None if it is
        active. `recorded` are operator, reason and certificate. Raises ValueError."""
        if rules <= self.active:
            return None
        members, problems = self._members(), []
        for node in (member.id for member in members.nodes):
            if node != leader_id and node not in connected:
                problems.append(f"node {node} is not connected to the leader")
                continue
            newest = self.newest if node == leader_id else self._introductions.met[node].rules
            if newest < rules:
                problems.append(f"the program of node {node} knows rules up to {newest}")
        if problems:
            raise ValueError(
                f"rules {rules} cannot start, because {', and '.join(problems)}. Every voter and "
                "observer must run a program that knows them"
            )
        return change_command(members.changed(rules=rules), *recorded)

    def recording(self, loss: Loss, *, holds: bool = True) -> Command:
        """The command that records a loss, in a form that every node met so far can apply."""
        since, met = self._replica.service.holding_rules_version, self._introductions.met
        is_known = self.active >= since or all(each.rules >= since for each in met.values())
        return renumbering(loss, holds=holds and is_known)

    def admitted(self, commands: bytes, term: int) -> bytes:
        """On the leader: return a client's packed commands as every program of the active rules can
        apply them. A newer one is replaced by its substitute. Raises TooNew if it has none."""
        if (rules := self.proposed(term)) >= self.admits_all:
            return commands
        if not holds_commands(commands, frozenset((OPERATE, *self._new_commands))):
            return commands
        return pack_commands([self._admitted(each, rules) for each in unpack_commands(commands)])

    def known_among(self, commands: Sequence[Command], term: int) -> list[Command]:
        """Return those of the leader's own commands that the active rules know."""
        return [each for each in commands if not self._newer(each, self.proposed(term))]

    def _newer(self, command: Command, rules: int) -> NewCommand | None:
        given = given_command(command)
        new = self._new_commands.get(given[0])
        while new is not None and new.before is not None and len(given) <= new.earlier_fields:
            new = new.before
        if new is None or new.since <= rules:
            return None
        if len(given) <= new.earlier_fields:
            return new._replace(since=new.earlier_since) if rules < new.earlier_since else None
        return None if new.is_known(self._replica.service) else new

    def _admitted(self, command: Command, rules: int) -> Command:
        if (new := self._newer(command, rules)) is None:
            return command
        if new.substitute is None or command[0] == OPERATE:
            raise TooNew(
                f"the command needs rules {new.since}, and the exchange runs under rules {rules}: "
                "run `exchange cluster upgrade --finish` first"
            )
        return self._admitted(new.substitute(command), rules)
