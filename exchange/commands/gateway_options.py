"""How a command that trades finds the web gateways, their certificate and its API key."""

from __future__ import annotations

import ipaddress
import os
import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import Final
from urllib.parse import SplitResult, urlsplit

import click

from replicated_exchange.exchange.commands.options import FILE
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import WEB
from replicated_exchange.exchange.terminal.output import warn

_KEY: Final = {"APCA-API-KEY-ID": "APCA_API_KEY_ID", "APCA-API-SECRET-KEY": "APCA_API_SECRET_KEY"}
"""The variable of each header."""

url_option = click.option(
    "--url",
    "urls",
    multiple=True,
    help="A web gateway; repeatable.  [default: those of the configuration]",
)
cacert_option = click.option(
    "--cacert", type=FILE, help="The certificate authority of the gateways (PEM file)."
)


def gateways_of(
    config: Config, urls: Sequence[str], cacert: Path | None
) -> tuple[list[SplitResult], ssl.SSLContext]:
    """The addresses of --url or of the configuration, and the context that verifies them."""
    addresses = [*map(_url, urls)] or _configured_urls(config)
    return addresses, _trust(cacert, None if urls else config.web.tls_certificate)


def api_key() -> dict[str, str] | None:
    """The headers with the ID and the secret from the environment; None if they are not set."""
    key = {header: os.environ.get(variable, "") for header, variable in _KEY.items()}
    return key if all(value and _is_plain(value) for value in key.values()) else None


def warn_without_tls(urls: Sequence[SplitResult]) -> None:
    for url in urls:
        if url.scheme == "http" and not _is_loopback(url.hostname or ""):
            warn(f"{url.geturl()} has no TLS: others in the network can read the credentials")


def _url(text: str) -> SplitResult:
    try:
        url = urlsplit(text.rstrip("/"))
        is_valid = url.scheme in ("http", "https") and bool(url.hostname) and url.port != 0
        (url.hostname or "").encode("idna")
    except ValueError:
        is_valid = False
    if not is_valid or "@" in url.netloc or url.query or url.fragment or not _is_plain(text):
        raise click.UsageError("--url needs an address such as https://exchange.example:8080")
    return url


def _is_plain(text: str) -> bool:
    return text.isascii() and text.isprintable() and " " not in text


def _configured_urls(config: Config) -> list[SplitResult]:
    addresses = [each.addresses["web"] for each in config.processes(WEB)]
    if not addresses:
        problem = "names no web gateway, through which this command trades; or give --url"
        raise ConfigError("addresses.web", problem, '["127.0.0.1:8080"]')
    scheme = "http" if config.web.tls_certificate is None else "https"
    hosts = {"0.0.0.0": "127.0.0.1"}
    return [_url(f"{scheme}://{hosts.get(each.host, each.host)}:{each.port}") for each in addresses]


def _trust(authority: Path | None, own: Path | None) -> ssl.SSLContext:
    """Without an authority, the certificate that the configuration names is trusted, and no other.
    Without both, the system's authorities are."""
    try:
        if authority is not None or own is None:
            return ssl.create_default_context(cafile=authority)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname = False
        tls.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        first, end, _ = own.read_text().partition("-----END CERTIFICATE-----")
        tls.load_verify_locations(cadata=first + end)  # the rest are authorities
    except (OSError, ValueError) as error:
        problem = f"{authority or own} is not a readable PEM certificate ({error})"
        raise click.UsageError(
            f"{problem}: name the file of the certificate authority with --cacert"
        ) from error
    return tls


def _is_loopback(host: str) -> bool:
    try:
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
