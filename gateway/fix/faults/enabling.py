"""Why `exchange sim provoke enable` is refused. The command checks the file, and each gateway
checks the settings with which it runs."""

from __future__ import annotations

from typing import Final

from replicated_exchange.gateway.fix.session_layer.settings import FixGatewaySettings

HAS_SPARE: Final = (
    "a FIX gateway with a spare produces no faults: test your client on an exchange without "
    "spares, which `exchange init` makes"
)


def members_problem(settings: FixGatewaySettings) -> str:
    """A sentence if the gateway may have real members; "" if its clients need no credentials."""
    has_certificates = settings.tls is not None and settings.tls.client_authority is not None
    clients = (settings.sessions | settings.waiting).values()
    has_passwords = any(client.password or client.password_hash for client in clients)
    if settings.test_exchange or not (has_certificates or has_passwords):
        return ""
    return (
        f"FIX sessions log on with {'passwords' if has_passwords else 'certificates'}, so this "
        "exchange may have real members. If it is not used for real trading, set test_exchange = "
        "true under [fix] in exchange.toml and restart the FIX gateways"
    )
