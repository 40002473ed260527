"""The membership as one node sees it: from its configuration, and then from the log."""

from __future__ import annotations

from collections.abc import Callable

from replicated_exchange.cluster.members.membership import Member, Membership, with_addresses
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.settings import Address, NodeSettings


def configured_membership(settings: NodeSettings) -> Membership:
    """Return the nodes that the configuration names."""
    voting = settings.identity.members
    nodes = [_configured(settings, node_id) for node_id in sorted(settings.raft_addresses)]
    voters = tuple(member for member in nodes if member.id in voting)
    observers = tuple(member for member in nodes if member.id not in voting)
    return Membership(voters=voters, observers=observers, site=voters[0].site, last_id=nodes[-1].id)


def _configured(settings: NodeSettings, node_id: int) -> Member:
    raft = settings.raft_addresses[node_id]
    return Member(
        node_id,
        raft,
        settings.client_addresses[node_id],
        settings.http_addresses.get(node_id, Address(raft.host, 0)),
        settings.sites.get(node_id, ""),
    )


class MemberView:
    """The membership as one node uses it: that of the log, or else that of the configuration."""

    def __init__(self, settings: NodeSettings, replica: Replica) -> None:
        self._configured = configured_membership(settings)
        self._learned = self._configured
        if settings.learned is not None:
            self._learned = with_addresses(settings.learned, self._configured.nodes)
        self._listeners: list[Callable[[Membership, Membership], None]] = []
        self.current = self._configured
        if replica.membership is not None:
            self._changed(replica.membership)
        replica.on_membership = self._changed

    @property
    def known(self) -> Membership:
        """The latest membership that this node has heard of, which says where the others are. A
        node that is still copying the log has it from DATA/nodes.json."""
        return self._learned if self._learned.serial > self.current.serial else self.current

    def listen(self, callback: Callable[[Membership, Membership], None]) -> None:
        """Call callback(before, now) at each change. It runs in the middle of a log entry, also
        during the replay at a start, so it must only take note or schedule its work."""
        self._listeners.append(callback)

    def _changed(self, membership: Membership) -> None:
        before, self.current = self.current, with_addresses(membership, self._configured.nodes)
        for callback in self._listeners:
            callback(before, self.current)
