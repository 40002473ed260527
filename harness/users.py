"""Users of the web gateway for the tools."""

from __future__ import annotations

import secrets
from typing import NamedTuple

from replicated_exchange.cluster.server.admission.passwords import hash_password
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.gateway.http.api_keys import NewKey, new_key
from replicated_exchange.harness.local import LocalExchange
from replicated_exchange.oms.commands import AddUser, CommandKind
from replicated_exchange.oms.events.users import UserRole


class WebUser(NamedTuple):
    """A trader of an account."""

    name: str
    password: str
    key: NewKey


async def add_user(exchange: LocalExchange, name: str, account: str) -> WebUser:
    """Make a trader with a password and a key; without an account, an operator with a password."""
    user = WebUser(name, secrets.token_urlsafe(9), new_key())
    hashed = str(hash_password(user.password))
    credentials = (hashed, user.key.key_id, user.key.digest) if account else (hashed, "", b"")
    role = UserRole.TRADER if account else UserRole.OPERATOR
    command = AddUser(CommandKind.ADD_USER, name, account, int(role), credentials)
    addresses = node_addresses(exchange.config)
    await admin.submit_operator_command(addresses, command, operator="harness")
    return user
