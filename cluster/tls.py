"""The public name of the function that makes `tls` for ClusterClient and EventReader."""

from replicated_exchange.cluster.server.tls import client_context

__all__ = ["client_context"]
