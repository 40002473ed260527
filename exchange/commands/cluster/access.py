"""access: the roles of client certificates on the nodes."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import click

from replicated_exchange.cluster.codec import GRANT
from replicated_exchange.cluster.members.access import EVERYBODY, Grant, Role, narrowed
from replicated_exchange.cluster.server.tls import client_name
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.commands.nodes import (
    act,
    act_or_fail,
    end_if_waiting,
    on_nodes,
    proposals_in,
)
from replicated_exchange.exchange.commands.options import (
    Failed,
    acting_verb,
    cli,
    config_verb,
    reraised,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.settings import first_grants
from replicated_exchange.exchange.terminal.output import Table, listed, program, report, say
from replicated_exchange.oms.commands import GrantRole

ROLES = [str(role) for role in Role if role is not Role.NOBODY]


@cli.group("cluster access", epilog="Example: exchange cluster access list")
def access() -> None:
    """Show or change what each client certificate permits.

    Roles apply if the nodes use TLS and exchange.toml has tls.roles = true. A change takes effect
    on all nodes and survives restarts. With four-eyes approval, it waits for a second operator.
    """


@config_verb(access, "list", "exchange cluster access list")
def list_grants(config: Config) -> None:
    """Show each name, its role and its sessions.

    The name is that of the certificate client-NAME.
    """
    grants = on_nodes(config, admin.grants)
    rows = [
        {"name": name, **one, "sessions": listed(one["sessions"])} for name, one in grants.items()
    ]
    report(grants, Table("access", rows))


@acting_verb(access, "add", "exchange cluster access add ann --reason 'joins the desk'")
@click.argument("name")
def add(config: Config, name: str) -> None:
    """Make NAME an operator with a personal certificate.

    The new folder operators/NAME, beside exchange.toml, has everything needed to run these commands
    and no passwords of members. Give it only to that person.
    """
    from replicated_exchange.exchange.folders.operators import check_name, make_operator_folder

    if config.tls.authority is None:
        problem = "without tls.authority there are no certificates, and every client is an operator"
        raise Failed(f"{problem}: exchange init other-folder --tls creates certificates")
    if not config.tls.roles:
        problem = "tls.roles is false, so roles are not enforced and cannot be revoked"
        raise Failed(f"{problem}: set it to true on all nodes, and restart them")
    with reraised(ValueError, click.UsageError):
        check_name(config, name)
    granted = on_nodes(config, admin.grants).get(name)
    role = Role.OPERATOR if granted is None else granted["role"]
    if role == Role.NOBODY:
        raise Failed(
            f"the role of {name} was revoked, and this would make the old certificate valid "
            f"again: choose another name, such as {name}-2. If only {name} has that certificate: "
            f"exchange cluster access grant {name} --role operator"
        )
    if role != Role.OPERATOR:
        raise Failed(f"{name} already has the role {role}: choose another name")
    command = GrantRole(GRANT, name, str(Role.OPERATOR), ())
    waiting: list[int] = []
    with _making_certificate(name):
        folder = make_operator_folder(
            config, name, lambda: waiting.extend(proposals_in(act(config, command)))
        )
    end_if_waiting(waiting, f"; then give {name} the folder {folder}", folder=str(folder))
    report(
        {"name": name, "role": Role.OPERATOR, "folder": str(folder)},
        f"{name} is now an operator. Give {name} the folder {folder}, and run there:",
        f"{program()} market status",
    )


@acting_verb(
    access, "grant", "exchange cluster access grant fix-2 --role gateway --session CLIENT7"
)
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
    help="Also make client-NAME.pem and .key, with the development certificate authority of "
    "`init --tls`.",
)
def grant(
    config: Config, name: str, role: str, sessions: tuple[str, ...], certificate: bool
) -> None:
    """Give NAME a role, replacing its current one.

    A gateway enters orders for its sessions, a reader receives their reports, and an operator runs
    these commands under the name in tls.operator. The roles web and page are those of a web gateway
    and of the operations page, and take no sessions. A recorder is a reader that also receives the
    commands of operators, as the post-trade process does.
    """
    if sessions and role in (Role.WEB, Role.PAGE):
        raise click.UsageError(f"the role {role} takes no sessions: leave out --session")
    role, sessions = narrowed(Grant(role, sessions), first_grants(config).get(name))
    if role != Role.OPERATOR:
        _check_operator_left(on_nodes(config, admin.grants), name)
    if certificate:
        from replicated_exchange.exchange.folders.certificates import add_certificate

        with _making_certificate(name):
            path = add_certificate(config.tls.certificates, client_name(name))
        say(f"made {path}")
    act_or_fail(config, GrantRole(GRANT, name, str(role), sessions))
    of = f" of {listed(sessions)}" if sessions else ""
    report({"name": name, "role": role, "sessions": sessions}, f"{name} is {role}{of}")


@acting_verb(access, "revoke", "exchange cluster access revoke alice")
@click.argument("name")
def revoke(config: Config, name: str) -> None:
    """Revoke the role of NAME and close its connections."""
    grants = on_nodes(config, admin.grants)
    if name not in grants:
        raise Failed(f"{name} has no role: `exchange cluster access list` shows all roles")
    _check_operator_left(grants, name)
    act_or_fail(config, GrantRole(GRANT, name, str(Role.NOBODY), ()))
    facts = {"name": name, "role": Role.NOBODY, "sessions": []}
    report(facts, f"{name} has no role now, and its connections are closed")


def _check_operator_left(grants: dict[str, admin.GrantFacts], name: str) -> None:
    if [each for each, one in grants.items() if one["role"] == Role.OPERATOR] == [name]:
        raise Failed(
            f"{name} is the only operator, so no roles could be granted afterwards. Add another "
            "operator first: exchange cluster access grant NAME --role operator"
        )


@contextmanager
def _making_certificate(name: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        problem = f"no certificate was created for {name}: {error.strerror} ({error.filename})"
        if isinstance(error, FileNotFoundError):
            problem += (
                f". Sign a certificate for the DNS name {client_name(name)} with the key "
                f"of the certificate authority, then run: exchange cluster access grant {name} "
                "--role operator"
            )
        raise Failed(problem) from error
