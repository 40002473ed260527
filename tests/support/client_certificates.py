"""Certificates of a port of clients, and of clients that connect to it."""

from __future__ import annotations

import ssl
from dataclasses import replace
from pathlib import Path

from replicated_exchange.cluster.server.admission.tls import ListenerTls
from replicated_exchange.exchange.folders.certificates import issue, make_authority, save

NAME = "node-1"  # `issue` lets certificates of nodes serve


class ClientCertificates:
    """An authority that both sides know, and another one. Clients may show "client-1", "client-2"
    or "stranger"."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        authority, stranger = make_authority(), make_authority()
        save(authority, folder, "ca")
        for name in (NAME, "client-1", "client-2"):
            save(issue(authority, name), folder, name)
        save(issue(stranger, "client-1"), folder, "stranger")

    @property
    def tls(self) -> ListenerTls:
        """Clients need no certificate."""
        return ListenerTls(self.folder / f"{NAME}.pem", self.folder / f"{NAME}.key")

    @property
    def mutual(self) -> ListenerTls:
        """Clients need one."""
        return replace(self.tls, client_authority=self.folder / "ca.pem")

    def client(self, certificate: str | None = None) -> ssl.SSLContext:
        """What a client connects with, to server_hostname NAME."""
        context = ssl.create_default_context(cafile=self.folder / "ca.pem")
        if certificate is not None:
            pair = [self.folder / f"{certificate}.{ending}" for ending in ("pem", "key")]
            context.load_cert_chain(*pair)
        return context
