"""users: who trades over the web interfaces, and their API keys."""

from __future__ import annotations

import asyncio
import secrets
import sys
from typing import Any

import click

from cluster import admin
from cluster.admission.passwords import hash_password
from exchange.commands.acting import act, act_or_fail, acting_option, proposals_in, proposed
from exchange.commands.options import config_option, json_option, verb
from exchange.config.file import Config
from exchange.config.settings import client_tls, node_addresses
from exchange.output import print_json, print_table
from gateway.web.api_keys import NewKey, new_key
from oms.commands import (
    AddUser,
    AddUserKey,
    Command,
    CommandKind,
    QueryUsers,
    RevokeUser,
    RevokeUserKey,
)
from oms.events import EventKind, UsersReported
from oms.events.users import UserRole

ROLES = {role.name.lower(): role for role in (UserRole.TRADER, UserRole.VIEWER, UserRole.OPERATOR)}
_PASSWORD_BYTES = 12


def register(cli: click.Group) -> None:
    """Add the verbs of this file."""

    @cli.group(epilog="Example: exchange users add ann --account ACC1")
    def users() -> None:
        """Show or change who uses REST, WebSocket and the pages.

        A change holds at once, at all gateways, and after every restart.
        """

    _register_add(users)
    _register_list(users)
    _register_key(users)
    _register_revoke(users)


def _register_add(users: click.Group) -> None:
    @verb(users, "add", "exchange users add ann --account ACC1 --reason 'joins the desk'")
    @click.argument("name")
    @click.option(
        "--account",
        default="",
        help="Account that the user trades for. Operators have none, nor have viewers of the "
        "operations page.",
    )
    @click.option(
        "--role",
        type=click.Choice(list(ROLES)),
        default="trader",
        show_default=True,
        help="A viewer sees the orders and positions of the account, and changes nothing. An "
        "operator runs the market on the operations page.",
    )
    @click.option(
        "--ask-password",
        is_flag=True,
        help="Ask for the password instead of drawing one; its line may come from a pipe.",
    )
    @acting_option
    @json_option
    def add(
        config: Config, as_json: bool, name: str, account: str, role: str, ask_password: bool
    ) -> None:
        """Make NAME a user, with a password and, for an account, an API key.

        Both are printed once; the exchange keeps only their hashes.
        """
        password = _asked_password() if ask_password else secrets.token_urlsafe(_PASSWORD_BYTES)
        try:
            hashed = str(hash_password(password))
        except ValueError as error:
            raise click.UsageError(str(error)) from error
        if role == "trader" and not account:
            raise click.UsageError("a trader needs an account: --account ACC1")
        key = new_key() if account else None
        credentials = (hashed, key.key_id, key.digest) if key is not None else (hashed, "", b"")
        events = act(config, AddUser(CommandKind.ADD_USER, name, account, ROLES[role], credentials))
        shown = {} if ask_password else {"password": password}
        if key is not None:
            shown |= _facts(key)
        if numbers := proposals_in(events):
            if not as_json and not ask_password:
                click.echo(f"the password of {name}, shown once: {password}")
            raise proposed(numbers, name=name, **shown)
        if as_json:
            print_json({"name": name, "account": account, "role": role, **shown})
            return
        of = f" of account {account}" if account else ", on the operations page"
        click.echo(f"{name} is {role}{of}. {'This is shown once:' if shown else ''}".strip())
        for what, value in shown.items():
            click.echo(f"  {what.replace('_', ' '):8} {value}")


def _register_list(users: click.Group) -> None:
    @verb(users, "list", "exchange users list")
    @config_option
    @json_option
    def list_command(config: Config, as_json: bool) -> None:
        """Show each user, the account, the role and the ids of the keys."""
        question = QueryUsers(CommandKind.QUERY_USERS, "", secrets.token_hex(8))
        events = asyncio.run(admin.ask(node_addresses(config), question, tls=client_tls(config)))
        rows: list[dict[str, Any]] = [
            {
                "name": name,
                "account": account,
                "role": UserRole(role).name.lower(),
                "keys": [key_id for key_id, _ in keys],
            }
            for event in events
            if event[0] == EventKind.USERS_REPORTED
            and UsersReported(*event).request_id == question.request_id
            for name, account, role, _, _, keys in UsersReported(*event).users
        ]
        if as_json:
            print_json(rows)
            return
        for row in rows:
            row["keys"] = " ".join(row["keys"])
        columns = ["name", "account", "role", "keys"]
        print_table("users", columns, [[*row.values()] for row in rows])


def _register_key(users: click.Group) -> None:
    @verb(users, "key", "exchange users key ann")
    @click.argument("name")
    @acting_option
    @json_option
    def key_command(config: Config, as_json: bool, name: str) -> None:
        """Give NAME one more API key; it is printed once.

        To change a key: make another one, let the program use it, revoke the old one.
        """
        key = new_key()
        act_or_fail(config, AddUserKey(CommandKind.ADD_USER_KEY, name, (key.key_id, key.digest)))
        if as_json:
            print_json({"name": name, **_facts(key)})
            return
        click.echo(f"another key of {name}. This is shown once:")
        for what, value in _facts(key).items():
            click.echo(f"  {what.replace('_', ' '):8} {value}")


def _register_revoke(users: click.Group) -> None:
    @verb(users, "revoke", "exchange users revoke ann")
    @click.argument("name", required=False)
    @click.option("--key", "key_id", help="Revoke only the key with this id.")
    @acting_option
    @json_option
    def revoke(config: Config, as_json: bool, name: str | None, key_id: str | None) -> None:
        """Take the password and all keys from NAME, or revoke one key.

        Connections of the user are closed. Open orders stay; another user of the account can cancel
        them.
        """
        if (name is None) is (key_id is None):
            raise click.UsageError("give a NAME, or --key ID for one key")
        command: Command = RevokeUser(CommandKind.REVOKE_USER, name or "")
        if key_id is not None:
            command = RevokeUserKey(CommandKind.REVOKE_USER_KEY, key_id)
        act_or_fail(config, command)
        if as_json:
            print_json({"revoked": name or key_id})
        else:
            click.echo(f"{name or key_id} is revoked")


def _facts(key: NewKey) -> dict[str, str]:
    return {"key_id": key.key_id, "secret": key.secret}


def _asked_password() -> str:
    if sys.stdin.isatty():
        asked: str = click.prompt("Password", hide_input=True, confirmation_prompt=True, err=True)
        return asked
    return sys.stdin.readline().rstrip("\r\n")
