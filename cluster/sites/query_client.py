"""The client of a process that serves at the reading site."""

from __future__ import annotations

from replicated_exchange.cluster.client import ClusterClient, NodeLink


class QueryClient(ClusterClient):
    """Only asks its nodes, which are observers. It never opens its name at the leader, so it does
    not displace the process of that name at the active site. `start` returns when a node is
    connected, and a query for the leader goes to the node that has been connected longest."""

    __slots__ = ()

    def _hello(self, link: NodeLink) -> None:
        if self._first_leader is not None and not self._first_leader.done():
            self._first_leader.set_result(None)
