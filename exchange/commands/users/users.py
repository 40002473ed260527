"""users: who trades over the web interfaces, and their API keys."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from datetime import datetime
from functools import partial
from itertools import starmap
from typing import Any, NotRequired, TypedDict

import click

from replicated_exchange.cluster.errors import Unreachable
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.passwords import hash_user_password
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.commands.nodes import (
    act,
    act_or_fail,
    ask,
    end_if_waiting,
    on_nodes,
    proposals_in,
)
from replicated_exchange.exchange.commands.options import (
    Failed,
    acting_verb,
    cli,
    config_verb,
    read_password,
    reraised,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.login import KEY_DAYS_MAX
from replicated_exchange.exchange.connections.node_queries import is_refusal
from replicated_exchange.exchange.terminal.output import Table, report, tell, wants_json, warn
from replicated_exchange.gateway.http.api_keys import NewKey, new_key
from replicated_exchange.gateway.http.user_directory import has_last_users
from replicated_exchange.gateway.login.subjects import forms_of
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    Command,
    CommandKind,
    FullAddUser,
    FullAddUserKey,
    LinkUser,
    QueryUsers,
    ResetFactor,
    RevokeUser,
    RevokeUserKey,
    SetPassword,
    SetRateClass,
    SetUserRole,
)
from replicated_exchange.oms.events import EventKind, UsersReported
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.users import LONGEST_SUBJECT, User

_ROLES = (UserRole.TRADER, UserRole.VIEWER, UserRole.RISK, UserRole.OPERATOR, UserRole.COMPLIANCE)
ROLES = {role.name.lower(): role for role in _ROLES}
_PASSWORD_BYTES = 12
_DAY_S = 86_400
_OPTIONAL_COLUMNS = (
    *("second_factor", "passkey_count", "recovery_codes"),
    *("subject", "rate_class", "keys_expire"),
)

_ask_password_option = click.option(
    "--ask-password",
    is_flag=True,
    help="Ask for the password instead of generating one. It may also come from a pipe.",
)
_key_days_option = click.option(
    "--key-days",
    type=click.IntRange(0, KEY_DAYS_MAX),
    help="The API key expires after so many days; 0: never.  [default: login.key_days]",
)


@cli.group(epilog="Example: exchange users add ann --account ACC1")
def users() -> None:
    """Show or change who uses REST, WebSocket and the pages.

    A change applies at once, at all gateways, and after every restart.
    """


@acting_verb(users, "add", "exchange users add ann --account ACC1 --reason 'joins the desk'")
@click.argument("name")
@click.option(
    "--account",
    default="",
    help="Account that the user trades for. Users of the operations page have none.",
)
@click.option("--firm", default="", help="Firm of a user with the role risk.")
@click.option(
    "--role",
    type=click.Choice(list(ROLES)),
    default="trader",
    show_default=True,
    help="A viewer sees the orders and positions of the account, and changes nothing. A risk user "
    "sees the accounts of a firm, and has its limits and its kill switch. An operator runs the "
    "market on the operations page. A compliance officer sees that page.",
)
@_ask_password_option
@click.option("--no-key", is_flag=True, help="Make no API key, for a person who uses the page.")
@_key_days_option
def add(config: Config, name: str, account: str, firm: str, role: str, **options: Any) -> None:
    """Make NAME a user, with a password and, for an account or a firm, an API key.

    Both are printed once; the exchange keeps only their hashes. An API key needs no second factor.
    None is made if [login] in exchange.toml does not allow it.
    """
    hashed, shown = _new_password(options["ask_password"])
    if (role == "risk") != bool(firm) or (firm and account):
        raise click.UsageError("--role risk needs --firm FIRM1, and neither goes with --account")
    if role == "trader" and not account:
        raise click.UsageError("a trader needs an account: --account ACC1")
    wants_key, days = bool(account or firm) and not options["no_key"], options["key_days"]
    if days is not None and not wants_key:
        raise click.UsageError("--key-days needs --account or --firm, and excludes --no-key")
    end_s = _key_end_s(config, days)
    problem = config.login.key_problem(ROLES[role], end_s > 0) if wants_key else ""
    if problem and days is not None:
        raise click.UsageError(f"the gateways would refuse the key: {problem}")
    credentials = (hashed, "", b"")
    if wants_key and not problem:
        key = new_key()
        credentials = (hashed, key.key_id, key.digest)
        shown |= _key_facts(config, key, end_s)
    if problem:
        warn(f"{name} gets no API key: {problem}")
    key_end_s = end_s if "expires" in shown else 0
    command = FullAddUser(
        CommandKind.ADD_USER, name, account, ROLES[role], credentials, firm, key_end_s
    )
    _act_with_secrets(config, wire.trimmed(command), name, shown)
    of = f" of account {account}" if account else ", on the operations page"
    of = f" user of firm {firm}" if firm else of
    sentence = f"{name} is {role}{of}.{' This is shown once:' if shown else ''}"
    facts = {"name": name, "account": account, "role": role} | ({"firm": firm} if firm else {})
    report(facts | shown, sentence, *_lines(shown))


def _key_end_s(config: Config, days: int | None) -> int:
    days = config.login.key_days if days is None else days
    return int(system.time()) + days * _DAY_S if days else 0


def _key_facts(config: Config, key: NewKey, end_s: int) -> dict[str, str]:
    facts = {"key_id": key.key_id, "secret": key.secret}
    return facts | ({"expires": _end_text(config, end_s)} if end_s else {})


def _end_text(config: Config, end_s: int) -> str:
    return datetime.fromtimestamp(end_s, config.trading_day.time_zone).isoformat()


def _new_password(is_asked: bool) -> tuple[str, dict[str, str]]:
    """The hash of a password that is typed or drawn, and the values to print."""
    password = read_password() if is_asked else system.token_urlsafe(_PASSWORD_BYTES)
    with reraised(ValueError, click.UsageError):
        return str(hash_user_password(password)), {} if is_asked else {"password": password}


def _act_with_secrets(config: Config, command: Command, name: str, shown: dict[str, str]) -> None:
    """`act_or_fail` for new credentials. If they wait, it prints them, because nobody can later."""
    waiting = proposals_in(act(config, command))
    if waiting and shown and not wants_json():
        for line in (f"valid for {name} after the approval. This is shown once:", *_lines(shown)):
            tell(line)
    end_if_waiting(waiting, name=name, **shown)


def _lines(shown: dict[str, str]) -> list[str]:
    return [f"  {what.replace('_', ' '):8} {value}" for what, value in shown.items()]


@config_verb(users, "list", "exchange users list")
@click.option("--find", default="", help="Only users with this text in name, account or firm.")
def list_users(config: Config, find: str) -> None:
    """Show each user, the account or firm, the role, the IDs of the keys, and how it logs in."""
    rows = user_rows(config, find)
    shown = [row | {"firm": row.get("firm", ""), "keys": " ".join(row["keys"])} for row in rows]
    for row, cells in zip(rows, shown, strict=True):
        if ends := row.get("keys_expire"):
            cells["keys_expire"] = " ".join(ends.get(key, "never") for key in row["keys"])
    used = [key for key in _OPTIONAL_COLUMNS if any(key in row for row in rows)]
    shown = [dict.fromkeys(used, "") | row for row in shown]
    report(rows, Table("users", shown, ["name", "account", "firm", "role", "keys", *used]))


class UserRow(TypedDict):
    """A user as --json prints it."""

    name: str
    account: str
    role: str
    keys: list[str]
    firm: NotRequired[str]
    second_factor: NotRequired[str]
    recovery_codes: NotRequired[int]
    passkey_count: NotRequired[int]
    issuer: NotRequired[str]
    subject: NotRequired[str]
    rate_class: NotRequired[str]
    keys_expire: NotRequired[dict[str, str]]


def user_rows(config: Config, text: str = "") -> list[UserRow]:
    """The users whose name, account or firm contains a text in any case, also revoked ones."""

    def fits(user: User) -> bool:
        return any(text.upper() in each.upper() for each in (user.name, user.account, user.firm))

    async def read(nodes: admin.Addresses, tls: admin.Tls) -> list[Any]:
        rows, place = await catalog.USERS.ask(partial(admin.ask_leader, nodes, tls=tls), text, 0)
        found = [*rows]
        while place:
            rows, place = await catalog.USERS.ask(
                partial(admin.ask_leader, nodes, tls=tls), text, place
            )
            found += rows
        return found

    return _rows_of(config, lambda: on_nodes(config, read), fits)


def named_rows(config: Config, *names: str) -> list[UserRow]:
    """Those of these users who exist."""
    read = partial(ask, config, catalog.NAMED_USERS, *names)
    return _rows_of(config, read, lambda user: user.name in names)


def _rows_of(
    config: Config, read: Callable[[], Iterable[Any]], fits: Callable[[User], bool]
) -> list[UserRow]:
    """A node of release 21407493 refuses to `read`, and lists all its users among the events."""
    try:
        rows = read()
    except Unreachable as error:
        if not is_refusal(error):
            raise
        question = QueryUsers(CommandKind.QUERY_USERS, "", system.token_hex(8))
        is_done = partial(has_last_users, request_id=question.request_id)
        events = on_nodes(config, partial(admin.submit, is_done=is_done), question)
        answers = (wire.read(UsersReported, e) for e in events if e[0] == EventKind.USERS_REPORTED)
        rows = [
            row for one in answers if one.request_id == question.request_id for row in one.users
        ]
    return [_row_of(config, user) for user in filter(fits, starmap(User, rows))]


def _row_of(config: Config, user: User) -> UserRow:
    row = UserRow(
        name=user.name,
        account=user.account,
        role=UserRole(user.role).name.lower(),
        keys=[key_id for key_id, _ in user.keys],
    )
    if user.firm:
        row["firm"] = user.firm
    if user.has_factor:
        row["second_factor"] = "totp" if user.secret else "passkey"
        row["recovery_codes"] = len(user.recovery)
        if user.passkeys:
            row["passkey_count"] = len(user.passkeys)
    if user.subject:
        row["issuer"], row["subject"] = user.subject[:2]
    if user.rate_class:
        row["rate_class"] = user.rate_class
    if user.key_ends:
        row["keys_expire"] = _ends(config, user)
    return row


def _ends(config: Config, user: User) -> dict[str, str]:
    return {key_id: _end_text(config, end_s) for key_id, end_s in user.key_ends}


@acting_verb(users, "role", "exchange users role ann viewer --reason 'moves to research'")
@click.argument("name")
@click.argument("role", type=click.Choice(list(ROLES)), metavar="ROLE")
@click.option("--account", default="", help="Another account, for a trader or a viewer.")
@click.option("--firm", default="", help="The firm, for the role risk.")
def set_role(config: Config, name: str, role: str, account: str, firm: str) -> None:
    """Give NAME another role, and keep password, 2FA and single sign-on.

    ROLE is trader, viewer or risk for a user of the trading page, and operator, compliance or
    viewer for a user of the operations page. All logins and streams of the user end. API keys get
    the new role; with another account or firm they are revoked. Open orders stay.
    """
    if (role == "risk") != bool(firm) or (firm and account):
        raise click.UsageError("the role risk needs --firm FIRM1, and neither goes with --account")
    before = named_rows(config, name) if account or firm else []
    act_or_fail(config, SetUserRole(CommandKind.SET_USER_ROLE, name, ROLES[role], account, firm))
    facts: dict[str, str | list[str]] = {"name": name, "role": role}
    lines = [f"{name} has the role {role}, and must log in again"]
    for row in (row for row in before if (row["account"], row.get("firm", "")) != (account, firm)):
        facts |= {"account": account, "firm": firm, "revoked_keys": row["keys"]}
        old = f"account {row['account']}" if row["account"] else f"firm {row.get('firm')}"
        new = f"account {account}" if account else f"firm {firm}"
        lines.append(f"{name} has moved from {old} to {new}")
        if row["keys"]:
            lines.append(f"revoked API keys: {' '.join(row['keys'])}")
        if row["account"] and config.notifications.is_enabled:
            lines.append(f"the mail addresses, webhooks and price alerts of {name} are deleted")
    report(facts, *lines)


@acting_verb(users, "password", "exchange users password ann")
@click.argument("name")
@_ask_password_option
def set_password(config: Config, name: str, ask_password: bool) -> None:
    """Give NAME a new password; it is printed once.

    All logins of the user end. API keys, 2FA and open orders stay, and each passkey needs the new
    password once. A user who logged in through the provider no longer does.
    """
    hashed, shown = _new_password(ask_password)
    _act_with_secrets(config, SetPassword(CommandKind.SET_PASSWORD, name, (hashed,)), name, shown)
    sentence = f"{name} has a new password.{' This is shown once:' if shown else ''}"
    report({"name": name, **shown}, sentence, *_lines(shown))


@acting_verb(users, "reset-factor", "exchange users reset-factor ann --reason 'lost her phone'")
@click.argument("name")
def reset_factor(config: Config, name: str) -> None:
    """Reset the 2FA of NAME, who has lost the second factor.

    The authenticator app, all passkeys and the recovery codes are removed, and all logins of the
    user end. Make sure that the request comes from that person.
    """
    act_or_fail(config, ResetFactor(CommandKind.RESET_FACTOR, name))
    report({"name": name}, f"{name} has no second factor, and can set one up at the next login")


@acting_verb(users, "link", "exchange users link ann 248289761001")
@click.argument("name")
@click.argument("subject")
@click.option("--issuer", help="The provider's issuer.  [default: login.provider_issuer]")
def link(config: Config, name: str, subject: str, issuer: str | None) -> None:
    """Let NAME log in through the OpenID provider, which knows the person as SUBJECT.

    SUBJECT is the claim `sub` of the provider's tokens. The log gets only a digest of it. The
    password and all logins of the user end; `exchange users password` undoes this.
    """
    issuer = issuer or config.login.provider_issuer
    if not issuer:
        raise click.UsageError("exchange.toml has no login.provider_issuer: set it first")
    if not (len(subject) <= LONGEST_SUBJECT and subject.isascii() and subject.isprintable()):
        raise Failed(f"a subject has 1 to {LONGEST_SUBJECT} printable ASCII characters")
    with reraised(ValueError, Failed):
        forms = forms_of(subject, issuer, config.login.subject_key_file)
    _refuse_second_link(config, name, issuer, forms)
    if config.login.subject_key_file is None:
        warn(
            "the subject's digest has no key, so a guess can be tested: set login.subject_key_file"
        )
    act_or_fail(config, LinkUser(CommandKind.LINK_USER, name, issuer, forms[0]))
    facts = {"name": name, "issuer": issuer, "subject": subject}
    report(facts, f"{name} logs in through {issuer}, and has no password")


def _refuse_second_link(config: Config, name: str, issuer: str, forms: list[str]) -> None:
    """The nodes see only that two digests are equal, not that two forms have one subject."""
    rows = named_rows(config, name)
    for form in forms:
        read = partial(ask, config, catalog.LINKED_USERS, issuer, form)
        rows += _rows_of(config, read, lambda user: bool(user.subject))
    is_member = {row["name"]: bool(row["account"] or row.get("firm")) for row in rows}
    for row in rows:
        is_same = row.get("issuer") == issuer and row["subject"] in forms
        if is_same and row["name"] != name and is_member[row["name"]] == is_member.get(name):
            other = row["name"]
            raise Failed(
                f"this subject logs in as {other} already: `exchange users password {other}` ends "
                "that"
            )


@acting_verb(users, "class", "exchange users class ann market-maker")
@click.argument("name")
@click.argument("rate_class", metavar="[CLASS]", default="")
@click.option("--of-role", is_flag=True, help="Return to the limit of the user's role.")
def set_class(config: Config, name: str, rate_class: str, of_role: bool) -> None:
    """Give NAME the rate limit of CLASS, one of the rate_classes in exchange.toml."""
    if bool(rate_class) == of_role:
        raise click.UsageError("give a CLASS, or --of-role")
    if rate_class and rate_class not in (known := config.by_name("rate_classes")):
        listed = ", ".join(known) or "none"
        raise click.UsageError(f"{rate_class} is not among the [[rate_classes]]: they are {listed}")
    act_or_fail(config, SetRateClass(CommandKind.SET_RATE_CLASS, name, rate_class))
    whose = f"class {rate_class}" if rate_class else "the role"
    report({"name": name, "rate_class": rate_class}, f"{name} has the rate limit of {whose}")


@acting_verb(users, "key", "exchange users key ann")
@click.argument("name")
@_key_days_option
def add_key(config: Config, name: str, key_days: int | None) -> None:
    """Give NAME one more API key; it is printed once.

    To change a key: make another one, let the program use it, revoke the old one.
    """
    key, end_s, login = new_key(), _key_end_s(config, key_days), config.login
    refused = {name: login.key_problem(role, end_s > 0) for name, role in ROLES.items()}
    for row in named_rows(config, name) if any(refused.values()) else ():
        if problem := refused.get(row["role"]):
            raise click.UsageError(f"the gateways would refuse the key: {problem}")
    shown = _key_facts(config, key, end_s)
    command = FullAddUserKey(CommandKind.ADD_USER_KEY, name, (key.key_id, key.digest), end_s)
    _act_with_secrets(config, wire.trimmed(command), name, shown)
    report({"name": name, **shown}, f"another key of {name}. This is shown once:", *_lines(shown))


@acting_verb(users, "revoke", "exchange users revoke ann")
@click.argument("name", required=False)
@click.option("--key", "key_id", help="Revoke only the key with this id.")
def revoke(config: Config, name: str | None, key_id: str | None) -> None:
    """Revoke the password and all keys of NAME, or one key.

    Connections of the user are closed. Open orders stay; another user of the account can cancel
    them.
    """
    if name is not None and key_id is None:
        act_or_fail(config, RevokeUser(CommandKind.REVOKE_USER, name))
    elif name is None and key_id is not None:
        act_or_fail(config, RevokeUserKey(CommandKind.REVOKE_USER_KEY, key_id))
    else:
        raise click.UsageError("give a NAME, or --key ID for one key")
    report({"revoked": name or key_id}, f"{name or key_id} is revoked")
