"""Checks the certificates that a process presents to nodes and to its clients."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cluster.admission.tls import ListenerTls
from cluster.tls import TlsError
from exchange.config.file import Config
from exchange.config.keys import ConfigError
from exchange.config.settings import certificate_names, listener_tls, tls_problem, tls_settings

if TYPE_CHECKING:
    from exchange.certificates import Found


def certificates_of(config: Config, process: str) -> list[Found]:
    """Check the certificate files of a process; none without TLS. Raises ConfigError, or KeyError
    for an unknown process."""
    name, settings = certificate_names(config)[process], tls_settings(config, process)
    kind = next((each.kind for each in config.processes() if each.name == process), None)
    listener = None if kind is None else listener_tls(config, kind)
    found = []
    if settings is not None:
        from exchange.certificates import check

        try:
            found.append(check(settings, name))
        except TlsError as error:
            raise tls_problem(error) from error
    if kind is not None and listener is not None:
        found.append(_check_listener(f"{kind.listener}certificate", listener))
    return found


def _check_listener(key: str, listener: ListenerTls) -> Found:
    from exchange.certificates import check_listener

    try:
        return check_listener(listener)
    except TlsError as error:
        raise ConfigError(key, str(error), '"tls/clients.pem"') from error
