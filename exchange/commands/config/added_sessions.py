"""sessions add, sessions remove: FIX clients that need no edit of exchange.toml."""

from __future__ import annotations

import contextlib
import string
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.passwords import hash_password
from replicated_exchange.exchange.commands.accounts.members import remove_sessions
from replicated_exchange.exchange.commands.config.apply import (
    account_lists,
    add_rows,
    check_taken,
    elsewhere_lines,
    let_gateways_serve,
    present_configuration,
)
from replicated_exchange.exchange.commands.nodes import (
    act,
    end_if_waiting,
    held_configuration,
    proposals_in,
)
from replicated_exchange.exchange.commands.options import Failed, acting_verb, confirm, yes_option
from replicated_exchange.exchange.commands.users.sessions import (
    check_reloaded,
    reload_gateways,
    sessions,
)
from replicated_exchange.exchange.config import added_sessions
from replicated_exchange.exchange.config.added_sessions import Added
from replicated_exchange.exchange.config.exposure import findings
from replicated_exchange.exchange.config.file import (
    FILE_NAME,
    Config,
    load,
    read_table,
    reference_data,
)
from replicated_exchange.exchange.config.members import AccountSection
from replicated_exchange.exchange.config.process_table import DROP_COPY, FIX
from replicated_exchange.exchange.machine.volumes import check_present
from replicated_exchange.exchange.terminal.output import report, say
from replicated_exchange.gateway.fix.session_layer.settings import FixSessionSettings
from replicated_exchange.oms.commands import CommandKind, SetSessionAccounts
from replicated_exchange.oms.price import format_exactly
from replicated_exchange.oms.state.reference_data import Account
from replicated_exchange.oms.state.users import web_session

_PASSWORD_LENGTH: Final = 20


@acting_verb(sessions, "add", "exchange sessions add BANZAI")
@click.argument("comp_id")
@click.option("--account", help="The account of its orders without Account(1).  [default: COMP_ID]")
@click.option("--firm", help="The firm of a new account.  [default: the account's name]")
@click.option(
    "--accounts",
    metavar="A,B",
    default="",
    help="Further accounts of its firm that its orders may name in Account(1), or '*' for all.",
)
def add(config: Config, comp_id: str, account: str | None, firm: str | None, accounts: str) -> None:
    """Add a FIX session, and its account, while others trade.

    COMP_ID is the client's SenderCompID(49). The client can log on at once. A new account is a
    house account, which trades without cash and shares. For another type, first run `exchange
    accounts add`. If all other FIX sessions have a password, or the port is open to a network, the
    session gets one too, which is shown once. If they all tolerate all custom tags, so does it.

    The session is kept in added/sessions beside exchange.toml, and in backups. To give it further
    settings, write a [[fix_sessions]] table with its name into exchange.toml, which then counts
    instead.
    """
    folder, account = _folder_of(config), comp_id if account is None else account
    if not (comp_id and account):
        raise click.UsageError("a name is empty: type, for example, exchange sessions add BANZAI")
    read_table("sessions add", FixSessionSettings, {"comp_id": comp_id})
    read_table("--account", AccountSection, {"account": account})
    read_table("--firm", AccountSection, {"firm": firm or account})
    before = added_sessions.read(folder)
    held = present_configuration(config)
    own = dict(held.sessions).get(comp_id) or config.sessions.get(comp_id)
    if own not in (None, account) or comp_id in config.by_name("ouch_users"):
        raise Failed(f"there is a session {comp_id} already, of account {own}: choose another name")
    found = held_configuration(config, [account], of_leader=True)
    known = next((each for each in (found or held).accounts if each.account == account), None)
    written = known or config.by_name("accounts").get(account)
    if written is not None and firm not in (None, written.firm):
        raise Failed(f"{account} belongs to {written.firm}: leave out --firm")

    session: dict[str, Any] = {"comp_id": comp_id, "account": account}
    password, further = None, [each.strip() for each in accounts.split(",")] if accounts else []
    if further:
        session["accounts"] = further
    if config.fix_sessions and all("*" in each.custom_tags for each in config.fix_sessions):
        session["custom_tags"] = ["*"]
    if (
        comp_id in config.sessions
        and set(further) != set(config.session_accounts.get(comp_id, ()))
        and further
    ):
        raise Failed(
            f"there is a session {comp_id} already, with other accounts: choose another name"
        )
    is_listed = account in config.by_name("accounts")
    tables: tuple[dict[str, Any], ...]
    tables = () if is_listed else (_account_table(account, firm or account, known),)
    tables += _tables_of_unlisted(config, [each for each in further if each != account])
    now = config
    if comp_id not in config.sessions:
        now = load(config.source, before.joined(Added(tables, (session,))))
        if _needs_password(config, now):
            letters = string.ascii_letters + string.digits
            password = "".join(system.chance().choice(letters) for _ in range(_PASSWORD_LENGTH))
            session["password_hash"] = str(hash_password(password, is_caseless=False))
        _write(config, before.joined(Added(tables, (session,))))
        now = load(config.source)

    with _naming_password(password):
        lines = _enter(now, comp_id, is_new_account=known is None)
    facts = {
        "session": comp_id,
        "account": account,
        "is_new_account": known is None,
        "target_comp_id": now.fix.comp_id,
        "port": now.fix_address(comp_id).port,
        "password": password,
    }
    report(
        facts,
        f"{comp_id} trades for {'the new house account' if known is None else 'account'} {account}"
        + (
            f", and for {'all accounts of its firm' if further == ['*'] else ', '.join(further)}"
            if further
            else ""
        ),
        f"log on at port {facts['port']} with SenderCompID {comp_id} and TargetCompID "
        f"{now.fix.comp_id}",
        *([f"its Password(554) is shown once: {password}"] if password else []),
        *lines,
    )


@acting_verb(sessions, "remove", "exchange sessions remove BANZAI")
@click.argument("comp_id")
@yes_option
def remove(config: Config, comp_id: str, yes: bool) -> None:
    """Remove a FIX session that `exchange sessions add` has added.

    The client is logged out, and all its open orders are canceled. Its account stays.
    """
    folder = _folder_of(config)
    before = added_sessions.read(folder)
    rest = Added(before.accounts, tuple(t for t in before.fix_sessions if t["comp_id"] != comp_id))
    if comp_id in load(config.source, rest).sessions:
        raise Failed(
            f"{comp_id} is in {FILE_NAME}: take its table out, and run `exchange config apply`"
        )
    if rest == before:
        raise Failed(f"no session {comp_id} was added: `exchange sessions` shows all sessions")
    is_held = comp_id in dict(present_configuration(config).sessions)
    confirm(yes, f"Log {comp_id} out, and cancel its open orders?", "nothing was changed")
    orders = remove_sessions(config, [comp_id]) if is_held else 0
    _write(config, rest)
    gateways = reload_gateways(config, only_removes=True)
    report(
        {"session": comp_id, "canceled_orders": orders},
        f"{comp_id} is removed; open orders canceled: {orders:,}",
        *elsewhere_lines(config, gateways, FIX),
    )
    check_reloaded(gateways)


def _folder_of(config: Config) -> Path:
    if config.source is None:
        raise Failed(
            f"there is no {FILE_NAME} here: select it with --config, or run `exchange init`"
        )
    check_present(config)
    return config.source.resolve().parent


def _account_table(account: str, firm: str, known: Account | None) -> dict[str, Any]:
    """An account that only the exchange has keeps its firm and its limits."""
    if known is None:
        return {"account": account, "firm": firm}
    table = {"account": account, "firm": known.firm, "max_order_quantity": known.max_order_quantity}
    if known.max_order_value != AccountSection().max_order_value:
        table["order_value_limit"] = format_exactly(known.max_order_value)
    return table


def _needs_password(before: Config, now: Config) -> bool:
    """The new session must not be the only one without, or keep the gateway from starting."""
    have_one = [bool(each.password or each.password_hash) for each in before.fix_sessions]
    return (bool(have_one) and all(have_one)) or bool(_dangers(now) - _dangers(before))


def _dangers(config: Config) -> set[str]:
    names = {process.name for process in config.processes(FIX)}
    return {finding.text for finding in findings(config, names) if finding.is_unsafe}


def _write(config: Config, added: Added) -> None:
    assert config.source is not None, "_folder_of() has refused that"
    try:
        added_sessions.write(config.source, added)
    except OSError as error:
        raise Failed(
            f"{added_sessions.NAME} cannot be written ({error.strerror}). Under Docker "
            f"Compose, run this command in the container cli. Elsewhere, edit {FILE_NAME} and run "
            "`exchange config apply`"
        ) from error


@contextlib.contextmanager
def _naming_password(password: str | None) -> Iterator[None]:
    """The file has its hash already, so a step that fails or waits must not lose it."""
    try:
        yield
    except Exception:
        if password:
            say(f"the session's Password(554) is shown once: {password}")
        raise


def _tables_of_unlisted(config: Config, names: list[str]) -> tuple[dict[str, Any], ...]:
    """The tables of those of these accounts that only the running exchange has."""
    unlisted = [each for each in names if each not in config.by_name("accounts")]
    held = held_configuration(config, unlisted, of_leader=True) if unlisted else None
    found = (each for each in (held.accounts if held else ()) if each.account in unlisted)
    return tuple(_account_table(each.account, each.firm, each) for each in found)


def _enter(config: Config, comp_id: str, *, is_new_account: bool) -> list[str]:
    """The steps of `exchange config apply` for one session, without other edits of the file."""
    _, accounts, definitions = reference_data(config.whole or config)
    account, held = config.sessions[comp_id], present_configuration(config)
    new_accounts = [row for row in accounts if row.account == account and is_new_account]
    new_sessions = [
        row for row in definitions if row.session == comp_id and row not in held.sessions
    ]
    waiting = add_rows(config, [], new_accounts, new_sessions)
    for name, further in (
        ()
        if waiting or comp_id not in config.session_accounts
        else account_lists(config, is_trusted=False)
    ):
        if name == comp_id:
            command = SetSessionAccounts(CommandKind.SET_SESSION_ACCOUNTS, name, further)
            waiting += proposals_in(act(config, command))
    if config.tls.roles:
        waiting += let_gateways_serve(config, only={comp_id, web_session(account)})
    end_if_waiting(waiting, "; then type this command again")
    check_taken(config, {"accounts": new_accounts, "sessions": new_sessions})
    gateways = reload_gateways(config)
    check_reloaded(gateways)
    return elsewhere_lines(config, gateways, FIX, DROP_COPY)
