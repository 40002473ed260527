"""access: the roles of client certificates on the nodes."""

from __future__ import annotations

import asyncio
from typing import Any

import click

from cluster import admin
from cluster.access import EVERYBODY, Role
from cluster.codec import GRANT
from cluster.tls import client_name
from exchange.commands.acting import act, acting_option
from exchange.commands.options import (
    EXIT_PROBLEM,
    ExitWith,
    config_option,
    json_option,
    verb,
)
from exchange.config.file import Config
from exchange.config.settings import client_tls, node_addresses
from exchange.output import listed, print_json, print_table, program

ROLES = [str(role) for role in Role if role is not Role.NOBODY]


def register(cli: click.Group) -> None:
    """Add the verbs of this file."""

    @cli.group(epilog="Example: exchange access list")
    def access() -> None:
        """Show or change what each client certificate permits.

        Roles apply if the nodes use TLS and exchange.toml has tls.roles = true. A change takes
        effect at once on all nodes and survives restarts.
        """

    @verb(access, "list", "exchange access list")
    @config_option
    @json_option
    def list_command(config: Config, as_json: bool) -> None:
        """Show each name, its role and its sessions.

        The name is that of the certificate client-NAME.
        """
        grants = asyncio.run(_grants(config))
        if as_json:
            print_json(grants)
            return
        rows = [[name, one["role"], listed(one["sessions"])] for name, one in grants.items()]
        print_table("access", ["name", "role", "sessions"], rows)

    @verb(access, "add", "exchange access add ann --reason 'joins the desk'")
    @click.argument("name")
    @acting_option
    @json_option
    def add(config: Config, as_json: bool, name: str) -> None:
        """Make NAME an operator with a personal certificate.

        The new folder operators/NAME, beside exchange.toml, has everything needed to run these
        commands and no passwords of members. Give it only to that person.
        """
        from exchange.operators import make_operator_folder

        _check_new(config, name)
        try:
            folder = make_operator_folder(
                config, name, lambda: _set(config, name, Role.OPERATOR, ())
            )
        except OSError as error:
            raise _no_certificate(name, error) from error
        if as_json:
            print_json({"name": name, "role": Role.OPERATOR, "folder": str(folder)})
            return
        click.echo(f"{name} is now an operator. Give {name} the folder {folder}, and run there:")
        click.echo(f"{program()} market status")

    @verb(access, "grant", "exchange access grant fix-2 --role gateway --session CLIENT7")
    @click.argument("name")
    @click.option("--role", type=click.Choice(ROLES), required=True, help="The role of NAME.")
    @click.option(
        "--session",
        "sessions",
        multiple=True,
        help=f"FIX session or OUCH user of a gateway or reader; repeatable; {EVERYBODY} means all.",
    )
    @click.option(
        "--certificate",
        is_flag=True,
        help="Also make client-NAME.pem and .key, with the development authority of `init --tls`.",
    )
    @acting_option
    @json_option
    def grant(
        config: Config,
        as_json: bool,
        name: str,
        role: str,
        sessions: tuple[str, ...],
        certificate: bool,
    ) -> None:
        """Give NAME a role, replacing its current one.

        A gateway enters orders for its sessions, a reader receives their reports, and an operator
        runs these commands under the name in tls.operator.
        """
        if role != Role.OPERATOR:
            _check_operator_left(asyncio.run(_grants(config)), name)
        if certificate:
            _make_certificate(config, name)
        _set(config, name, role, sessions)
        if as_json:
            print_json({"name": name, "role": role, "sessions": sessions})
        else:
            of = f" of {listed(sessions)}" if sessions else ""
            click.echo(f"{name} is {role}{of}")

    @verb(access, "revoke", "exchange access revoke alice")
    @click.argument("name")
    @acting_option
    @json_option
    def revoke(config: Config, as_json: bool, name: str) -> None:
        """Revoke the role of NAME and close its connections."""
        grants = asyncio.run(_grants(config))
        if name not in grants:
            sentence = f"{name} has no role: `exchange access list` shows all roles"
            raise ExitWith(EXIT_PROBLEM, sentence)
        _check_operator_left(grants, name)
        _set(config, name, Role.NOBODY, ())
        if as_json:
            print_json({"name": name, "role": Role.NOBODY, "sessions": []})
        else:
            click.echo(f"{name} has no role now, and its connections are closed")


def _check_operator_left(grants: dict[str, dict[str, Any]], name: str) -> None:
    """Raise ExitWith if `name` is the only operator."""
    operators = [each for each, one in grants.items() if one["role"] == Role.OPERATOR]
    if operators == [name]:
        raise ExitWith(
            EXIT_PROBLEM,
            f"{name} is the only operator, so no roles could be granted afterwards. Add another "
            "operator first: exchange access grant NAME --role operator",
        )


def _check_new(config: Config, name: str) -> None:
    """Raise UsageError or ExitWith unless a person of this name can be added."""
    from exchange.operators import check_name

    if config.tls.authority is None:
        problem = "without tls.authority there are no certificates, and every client is an operator"
        raise ExitWith(
            EXIT_PROBLEM, f"{problem}: exchange init other-folder --tls creates certificates"
        )
    if not config.tls.roles:
        problem = "tls.roles is false, so roles are not enforced and cannot be revoked"
        raise ExitWith(EXIT_PROBLEM, f"{problem}: set it to true on all nodes, and restart them")
    try:
        check_name(config, name)
    except ValueError as error:
        raise click.UsageError(str(error)) from error
    role = asyncio.run(_grants(config)).get(name, {}).get("role", Role.OPERATOR)
    if role == Role.NOBODY:
        raise ExitWith(
            EXIT_PROBLEM,
            f"the role of {name} was revoked, and this would make the old certificate valid "
            f"again: choose another name, such as {name}-2. If only {name} has that certificate: "
            f"exchange access grant {name} --role operator",
        )
    if role != Role.OPERATOR:
        raise ExitWith(EXIT_PROBLEM, f"{name} already has the role {role}: choose another name")


def _make_certificate(config: Config, name: str) -> None:
    from exchange.certificates import add_certificate

    try:
        path = add_certificate(config.tls.certificates, client_name(name))
    except OSError as error:
        raise _no_certificate(name, error) from error
    click.echo(f"made {path}", err=True)


def _no_certificate(name: str, error: OSError) -> ExitWith:
    problem = f"no certificate was created for {name}: {error.strerror} ({error.filename})"
    if isinstance(error, FileNotFoundError):
        problem += (
            f". Sign a certificate for the DNS name {client_name(name)} with the authority's key, "
            f"then run: exchange access grant {name} --role operator"
        )
    return ExitWith(EXIT_PROBLEM, problem)


async def _grants(config: Config) -> dict[str, dict[str, Any]]:
    return await admin.grants(node_addresses(config), tls=client_tls(config))


def _set(config: Config, name: str, role: str, sessions: tuple[str, ...]) -> None:
    act(config, (GRANT, name, str(role), sessions))
