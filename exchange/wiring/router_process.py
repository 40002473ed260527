"""The settings of the router process, from exchange.toml."""

from __future__ import annotations

import ssl
from pathlib import Path

from replicated_exchange.cluster.server.tls import (
    TlsError,
    check_private,
    load_authority,
    load_pair,
)
from replicated_exchange.exchange.config import settings
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.gateway.router.settings import RouterSettings, VenueSettings


def router_settings(config: Config, process: Process) -> RouterSettings:
    """Raises ConfigError for a venue's certificate that cannot be used."""
    listed = tuple(each.symbol for each in config.instruments)
    folder = Path() if config.source is None else config.source.parent
    return RouterSettings(
        client_id=process.client_id,
        nodes=Nodes(config).addresses,
        http_bind=config.bind("router_http"),
        data_dir=config.data_dir / process.name,
        venues=config.venues,
        symbols={each.name: each.symbols or listed for each in config.venues},
        answer_ms=config.routing.answer_ms,
        tls={each.name: tls for each in config.venues if (tls := _tls(each, folder))},
        http_names=settings.http_names(config),
    )


def _tls(venue: VenueSettings, folder: Path) -> ssl.SSLContext | None:
    """The venue's certificate must have the host name of its address."""
    if venue.tls_authority is None:
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        load_authority(context, folder / venue.tls_authority)
        if venue.tls_certificate is not None:
            check_private(pair := folder / venue.tls_certificate)
            load_pair(context, pair, pair)
    except TlsError as error:
        example = 'tls_authority = "tls/venue-ca.pem"'
        raise ConfigError(f"venues.{venue.name}", str(error), example) from error
    return context
