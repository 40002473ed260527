"""exchange.toml: how clients of OUCH and GLIMPSE show who they are."""

from __future__ import annotations

import tomllib
from ipaddress import ip_network
from pathlib import Path

import pytest

from replicated_exchange.cluster.server.admission.passwords import hash_password
from replicated_exchange.cluster.server.admission.tls import ListenerTls
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config, parse, resolved
from replicated_exchange.exchange.config.settings import marketdata_settings, ouch_gateway_settings

PLAIN = str(hash_password("secret"))
CASELESS = str(hash_password("secret", is_caseless=True))
USER = '[[ouch_users]]\nusername = "OUCH1"\naccount = "ACC1"\n'


def read(text: str) -> Config:
    return parse(tomllib.loads(text))


@pytest.mark.parametrize(
    ("text", "parts"),
    [
        (f'{USER}password_hash = "{PLAIN}"', ["ouch_users[1].password_hash", "--ouch"]),
        (
            f'{USER}password = "mine"\npassword_hash = "{CASELESS}"',
            ["ouch_users.OUCH1.password", "is set together with password_hash"],
        ),
        (f'{USER}certificate_name = "a.example"', ["OUCH1.certificate_name", "ouch.tls_client"]),
        (f'{USER}allowed_addresses = ["10.0.0.1/8"]', ["allowed_addresses", "10.0.0.1/8"]),
        (f'[marketdata]\nglimpse_password_hash = "{PLAIN}"', ["glimpse_password_hash", "--ouch"]),
        ('[ouch]\ntls_certificate = "a.pem"', ["ouch.tls_key", "is missing"]),
        ('[ouch]\ntls_client_authority = "a.pem"', ["ouch.tls_client_authority", "ouch.tls_key"]),
        (
            '[marketdata]\nglimpse_tls_key = "a.key"',
            ["marketdata.glimpse_tls_certificate", "is missing"],
        ),
    ],
)
def test_a_mistake_names_the_key_and_what_is_allowed(text: str, parts: list[str]) -> None:
    with pytest.raises(ConfigError) as raised:
        read(text)
    for part in parts:
        assert part in str(raised.value)


def test_the_gateway_gets_certificate_hash_and_addresses_of_its_clients() -> None:
    document = tomllib.loads(
        '[ouch]\ntls_certificate = "o.pem"\ntls_key = "o.key"\ntls_client_authority = "ca.pem"\n'
        f'{USER}password_hash = "{CASELESS}"\nallowed_addresses = ["10.0.0.0/8"]\n'
        'certificate_name = "a.example"\n'
    )
    settings = ouch_gateway_settings(resolved(document, Path("/etc/exchange")), 1)
    folder = Path("/etc/exchange")
    assert settings.tls == ListenerTls(folder / "o.pem", folder / "o.key", folder / "ca.pem")
    user = settings.users["OUCH1"]
    assert user.password_hash is not None
    assert user.password_hash.fits("Secret ")
    assert user.allowed_addresses == (ip_network("10.0.0.0/8"),)
    assert user.certificate_name == "a.example"


def test_glimpse_gets_its_own() -> None:
    document = tomllib.loads(
        '[marketdata]\nglimpse_tls_certificate = "g.pem"\nglimpse_tls_key = "/keys/g.key"\n'
        f'glimpse_password_hash = "{CASELESS}"\nglimpse_allowed_addresses = ["192.0.2.7"]\n'
    )
    settings = marketdata_settings(resolved(document, Path("/etc/exchange")))
    assert settings.glimpse_tls == ListenerTls(Path("/etc/exchange/g.pem"), Path("/keys/g.key"))
    assert str(settings.glimpse_password_hash) == CASELESS
    assert settings.glimpse_allowed_addresses == (ip_network("192.0.2.7"),)


def test_without_these_keys_clients_log_in_as_before() -> None:
    user = ouch_gateway_settings(read(USER), 1).users["OUCH1"]
    assert (user.password, user.password_hash, user.allowed_addresses) == ("password", None, ())
    settings = marketdata_settings(read(""))
    assert (settings.glimpse_password, settings.glimpse_password_hash) == ("password", None)
    assert settings.glimpse_tls is None
